//! Continuing a partition that has lost its majority.

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall};
use crate::Refusal;
use roundtable_core::id::{PartitionId, SwarmId};
use roundtable_core::time::Timestamp;

/// Start a new generation of a partition's group, with the node's replica as its only one, because the majority is lost
/// for good.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recover {
    /// The partition's swarm.
    pub swarm: SwarmId,
    /// The partition.
    pub partition: PartitionId,
    /// Start without data, because no replica is left. Refused if the node has one.
    pub empty: bool,
}

impl NodeCall for Recover {
    type Output = ();
    const CHANGES: bool = true;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<(), Refusal> {
        member.recover(self.swarm, self.partition, self.empty, now)
    }
}
