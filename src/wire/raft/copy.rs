//! Summaries of a replica: how fresh it is, for a backup without a quorum, and a digest that shows whether it equals
//! another.

use serde::{Deserialize, Serialize};

use roundtable_core::id::PartitionId;
use roundtable_ring::Span;

/// What a replica holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaCopy {
    /// The replica's partition.
    pub partition: PartitionId,
    /// How many times the partition has been split.
    pub depth: u8,
    /// Whether it still has the upper half of its last split.
    pub has_half: bool,
    /// The generation of the partition's Raft group.
    pub generation: u64,
    /// The term and the index of its last entry.
    pub last: (u64, u64),
}

impl ReplicaCopy {
    /// Whether this copy has all keys of `span`: it is that partition, or an ancestor that still has them.
    pub fn covers(self, span: Span) -> bool {
        let whole_at = self.depth.saturating_sub(self.has_half.into());
        self.depth <= span.depth() && span.before(whole_at).id() == self.partition
    }

    /// Orders the copies that cover a partition. A half that is kept doesn't change any more.
    pub fn freshness(self, span: Span) -> (u64, u8, bool, (u64, u64)) {
        (self.generation, self.depth, span.before(self.depth).id() == self.partition, self.last)
    }
}

/// A replica's state in brief. Replicas that have applied the same entries have the same digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateDigest {
    /// The checksum of its snapshot.
    pub checksum: [u8; 20],
    /// The number of keys.
    pub keys: u64,
}
