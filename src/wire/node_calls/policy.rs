//! The number of replicas, and the removal of nodes.

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall};
use crate::Refusal;
use roundtable_core::id::SwarmId;
use roundtable_core::time::Timestamp;
use roundtable_ring::{PlacementPolicy, PolicyChange};

/// Ask for the placement policy, as far as the node knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetPolicy;

impl NodeCall for GetPolicy {
    type Output = PlacementPolicy;

    fn answer(self, member: &mut impl Member, _now: Timestamp) -> Result<PlacementPolicy, Refusal> {
        member.policy()
    }
}

/// Change the placement policy. The node answers at once; it and the other members do the rest by themselves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangePolicy {
    /// The swarm.
    pub swarm: SwarmId,
    /// The change.
    pub change: PolicyChange,
}

impl NodeCall for ChangePolicy {
    type Output = ();
    const CHANGES: bool = true;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<(), Refusal> {
        member.change_policy(self.swarm, self.change, now)
    }
}
