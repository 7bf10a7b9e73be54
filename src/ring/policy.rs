//! What operators have decided about placement: the number of replicas, and which nodes are removed.
//!
//! Any member may take a decision, and members merge what they hear. A merge gives the same result in any order, so all
//! members end up with the same policy. Like the list of members, the policy only proposes where replicas go.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::DEFAULT_REPLICAS;
use roundtable_core::codec::at_most;
use roundtable_core::id::NodeId;

/// The most removed nodes that a swarm remembers. If a node that was removed even earlier returns, it keeps its id, and
/// gets new replicas.
const MAX_REMOVED: usize = 128;

/// How many replicas each partition and each dataset block has, provided that the swarm has that many members.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ReplicaCount {
    /// Three replicas, so any one member may fail.
    #[default]
    Three,
    /// Five replicas, so any two members may fail.
    Five,
}

impl ReplicaCount {
    /// The count as a number.
    pub const fn get(self) -> usize {
        match self {
            Self::Three => DEFAULT_REPLICAS,
            Self::Five => 5,
        }
    }

    /// How many of the replicas may fail.
    #[doc(hidden)]
    pub const fn minority(self) -> usize {
        self.get() / 2
    }
}

/// One decision of an operator about the placement of replicas. Applying the same decision twice has no further effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyChange {
    /// Keep this many replicas of each partition and dataset block.
    Replicas(ReplicaCount),
    /// Place no replica on the given node, and never wait for that node to return.
    Remove(NodeId),
}

/// All decisions of operators about placement that a member knows. Each decision has a sequence number that is higher
/// than those of earlier decisions of its kind, so members can merge their policies in any order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementPolicy {
    /// The sequence number of the latest decision about the replica count, and that count.
    replicas: (u64, ReplicaCount),
    /// The nodes that operators have removed, each with the sequence number of its removal, the latest first.
    #[serde(deserialize_with = "at_most::<_, _, MAX_REMOVED>")]
    removed: Vec<(u64, NodeId)>,
}

impl PlacementPolicy {
    /// The number of replicas.
    pub fn replicas(&self) -> ReplicaCount {
        self.replicas.1
    }

    /// Whether an operator has removed this node.
    pub fn has_removed(&self, node: NodeId) -> bool {
        self.removed.iter().any(|(_, removed)| *removed == node)
    }

    /// Whether nothing was ever decided. A blank policy is neither sent nor stored.
    pub fn is_blank(&self) -> bool {
        *self == Self::default()
    }

    /// The policy that results from applying one more decision to this one.
    #[must_use]
    pub fn with(&self, change: PolicyChange) -> Self {
        let mut news = Self::default();
        match change {
            PolicyChange::Replicas(count) if count != self.replicas() => {
                news.replicas = (self.replicas.0.saturating_add(1), count);
            }
            PolicyChange::Remove(node) if !self.has_removed(node) => {
                let number = self.removed.first().map_or(0, |(last, _)| last.saturating_add(1));
                news.removed.push((number, node));
            }
            PolicyChange::Replicas(_) | PolicyChange::Remove(_) => {}
        }
        self.merged(&news)
    }

    /// The decisions of both policies together.
    #[must_use]
    pub fn merged(&self, other: &Self) -> Self {
        let removed: BTreeSet<_> = self.removed.iter().chain(&other.removed).copied().collect();
        Self {
            replicas: self.replicas.max(other.replicas),
            removed: removed.into_iter().rev().take(MAX_REMOVED).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PolicyChange::{Remove, Replicas};
    use super::*;

    fn node(number: u8) -> NodeId {
        NodeId::from_public_key([number; 32])
    }

    #[test]
    fn decisions_on_two_sides_of_a_network_partition_merge_alike_on_both() {
        let before = PlacementPolicy::default().with(Replicas(ReplicaCount::Five));
        let left = before.with(Remove(node(1)));
        let right = before.with(Remove(node(2))).with(Replicas(ReplicaCount::Three));
        let merged = left.merged(&right);
        assert_eq!(merged, right.merged(&left));
        assert_eq!(merged.replicas(), ReplicaCount::Three);
        assert_eq!([1, 2, 3].map(|number| merged.has_removed(node(number))), [true, true, false]);
        assert_eq!(merged.with(Remove(node(1))).with(Replicas(ReplicaCount::Three)), merged);
    }

    #[test]
    fn the_earliest_removals_are_forgotten_for_good() {
        let first = PlacementPolicy::default().with(Remove(node(255)));
        let last = (0..200).fold(first.clone(), |policy, number| policy.with(Remove(node(number))));
        assert_eq!((last.removed.len(), &last.merged(&first)), (MAX_REMOVED, &last));
        assert!(last.has_removed(node(199)) && !last.has_removed(node(255)));
    }
}
