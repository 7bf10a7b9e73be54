//! The state of a replica, taken out of its Raft group to be saved as a backup.

use super::Frozen;
use roundtable_core::id::PartitionId;

/// A replica's state in this process.
#[derive(Debug)]
pub struct LocalCopy {
    /// The partition.
    pub partition: PartitionId,
    /// The number by which users know the partition.
    pub number: PartitionId,
    /// Its keys, locks and datasets.
    pub state: Frozen,
}
