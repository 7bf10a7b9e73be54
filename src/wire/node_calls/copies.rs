//! Reading a node's own replicas, for a backup without a quorum.

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall};
use crate::Refusal;
use crate::raft::ReplicaCopy;
use roundtable_core::codec::at_most;
use roundtable_core::id::{PartitionId, SwarmId};
use roundtable_core::time::Timestamp;
use roundtable_ring::MAX_PARTITIONS;

/// Which replicas the node has, and how fresh they are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListCopies {
    /// The swarm whose replicas are meant.
    pub swarm: SwarmId,
}

/// The answer to [`ListCopies`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaCopies(
    #[serde(deserialize_with = "at_most::<_, _, { MAX_PARTITIONS as usize }>")] pub Vec<ReplicaCopy>,
);

impl NodeCall for ListCopies {
    type Output = ReplicaCopies;

    fn answer(self, member: &mut impl Member, _: Timestamp) -> Result<ReplicaCopies, Refusal> {
        member.copies(self.swarm)
    }
}

/// Export a partition as one of the node's replicas has it. The answer is the export's number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportCopy {
    /// The swarm that has the partition.
    pub swarm: SwarmId,
    /// The partition to export.
    pub partition: PartitionId,
    /// The partition's depth.
    pub depth: u8,
    /// The replica to export from: that of the partition itself, or of an ancestor from before a split.
    pub from: PartitionId,
}

impl NodeCall for ExportCopy {
    type Output = u64;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<u64, Refusal> {
        member.export_copy(self, now)
    }
}
