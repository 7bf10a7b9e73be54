//! What the replicas of one partition say together: whether it serves, which nodes it needs, and what is left of it.

use std::cmp::Reverse;

use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::vec_map::VecMap;
use roundtable_wire::raft::Quorum;
use roundtable_wire::{NodeStatus, PartitionStatus};

/// The replicas of a partition on the nodes that answer.
// Invariant: the freshest comes first.
#[derive(Debug, Default)]
pub struct Replicas<'a>(Vec<(NodeId, &'a PartitionStatus)>);

/// Orders logs as an election does: by the term of the last entry, then by its index.
fn freshness(replica: &PartitionStatus) -> (u64, u64) {
    (replica.last.1, replica.last.0)
}

impl<'a> Replicas<'a> {
    /// The partitions of which these nodes have a replica.
    pub fn by_partition(statuses: impl IntoIterator<Item = &'a NodeStatus>) -> VecMap<PartitionId, Self> {
        let mut all: VecMap<PartitionId, Self> = VecMap::new();
        for status in statuses {
            for replica in &status.replicas {
                all.entry(replica.partition).or_default().0.push((status.node, replica));
            }
        }
        for Self(replicas) in all.values_mut() {
            replicas.sort_unstable_by_key(|(node, it)| (Reverse(freshness(it)), it.damaged, *node));
        }
        all
    }

    /// The replica on a node.
    pub fn on(&self, node: NodeId) -> Option<&'a PartitionStatus> {
        self.0.iter().find(|(holder, _)| *holder == node).map(|(_, replica)| *replica)
    }

    /// The replicas that have data, the freshest first.
    pub fn copies(&self) -> impl Iterator<Item = (NodeId, &'a PartitionStatus)> {
        self.0.iter().copied().filter(|(_, replica)| replica.has_state())
    }

    /// The nodes whose replicas have lost data on their disks.
    pub(super) fn damaged(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().filter(|(_, replica)| replica.damaged).map(|(node, _)| *node)
    }

    /// Whether a replica leads with a quorum, or hears from a leader.
    pub fn is_served(&self) -> bool {
        self.0.iter().any(|(_, replica)| replica.has_quorum)
    }

    /// The replica that leads with a quorum.
    pub fn leader(&self) -> Option<&'a PartitionStatus> {
        let leaders = self.0.iter().filter(|(node, it)| it.has_quorum && it.leader == Some(*node));
        leaders.map(|(_, replica)| *replica).max_by_key(|replica| replica.term)
    }

    /// The latest voters that a replica knows. Those of a damaged one may be outdated, so it counts last.
    pub fn quorum(&self) -> Quorum {
        let replicas = self.0.iter().map(|(_, replica)| replica);
        let latest = replicas.max_by_key(|it| (it.is_sound(), it.has_quorum, it.last.1, it.applied));
        latest.map_or_else(|| Quorum::of_lists(&[], &[]), |replica| replica.quorum())
    }

    /// Whether these replicas can elect a leader without any other. Each candidate goes by the voters that it knows, and
    /// gets no vote from a replica with a fresher log.
    pub fn can_elect(&self) -> bool {
        self.copies().filter(|(_, replica)| replica.is_sound()).any(|(node, candidate)| {
            let supports = |voter| {
                self.on(voter).is_some_and(|it| it.is_sound() && freshness(it) <= freshness(candidate))
            };
            let quorum = candidate.quorum();
            quorum.votes(node) && quorum.is_met_by(supports)
        })
    }

    /// Whether the freshest copy has every acknowledged write, because the other voters are no quorum by themselves.
    pub fn have_every_write(&self) -> bool {
        self.copies().next().is_some_and(|(_, freshest)| {
            let is_missing = |voter| !self.on(voter).is_some_and(PartitionStatus::is_sound);
            // An entry that is not applied may change the voters.
            freshest.is_sound()
                && freshest.applied == freshest.last.0
                && !freshest.quorum().is_met_by(is_missing)
        })
    }
}
