//! Computes the difference between two rings: which replicas have to move.

use super::ring::Ring;
use roundtable_core::id::{NodeId, PartitionId};

/// The change to one partition between two rings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The partition whose replicas or owner change.
    pub partition: PartitionId,
    /// The members that hold the partition only in the new ring, in the new ring's order.
    pub add: Vec<NodeId>,
    /// The members that hold the partition only in the old ring, in the old ring's order.
    pub remove: Vec<NodeId>,
    /// Whether the new ring wants another member to lead the partition.
    pub owner_changed: bool,
}

/// The moves that turn `old` into `new`, by partition, without unchanged partitions. A partition that one of the rings
/// does not have has no members there.
pub fn plan(old: &Ring, new: &Ring) -> Vec<Move> {
    old.partitions()
        .max(new.partitions())
        .iter()
        .filter_map(|partition| {
            let before = old.replicas(partition);
            let after = new.replicas(partition);
            let only_in = |these: &[NodeId], others: &[NodeId]| -> Vec<NodeId> {
                these.iter().filter(|node| !others.contains(node)).copied().collect()
            };
            let change = Move {
                partition,
                add: only_in(after, before),
                remove: only_in(before, after),
                owner_changed: before.first() != after.first(),
            };
            let unchanged = change.add.is_empty() && change.remove.is_empty() && !change.owner_changed;
            (!unchanged).then_some(change)
        })
        .collect()
}
