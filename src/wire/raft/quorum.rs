//! Which nodes a partition needs, for everything that counts voters outside a group: reports, checks and recovery.
//!
//! While its voters change, a group is *joint*: it needs a majority of the old voters, and one of the new (Ongaro,
//! *Consensus*, 4.3). One majority of all of them is not enough.
//!
//! The status that a node reports for a partition has only two lists, of voters and of learners. They encode a joint
//! group like this: a node that gains or loses its vote is in both lists. The voters begin with those that gain it, and
//! end with those that lose it. The leader that proposed the change is listed between the two kinds.

use roundtable_core::id::NodeId;
use roundtable_core::mutation::{Mutation, planted};

/// The voters and learners of a partition, as one of its replicas knows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// The voters after the change.
    new: Vec<NodeId>,
    /// The voters before it. Without a change, the same nodes.
    old: Vec<NodeId>,
    // Invariant: none of them is in `new` or `old`.
    learners: Vec<NodeId>,
}

impl Quorum {
    /// `old` is empty unless the voters are changing.
    pub fn new(new: Vec<NodeId>, old: Vec<NodeId>, learners: Vec<NodeId>) -> Self {
        let is_simple = old.is_empty() || planted(Mutation::JointTakenForSimple);
        Self { old: if is_simple { new.clone() } else { old }, new, learners }
    }

    /// Reads the two lists of a status.
    pub fn of_lists(voters: &[NodeId], learners: &[NodeId]) -> Self {
        let promoted = voters.iter().take_while(|node| learners.contains(node)).count();
        let demoted = voters[promoted..].iter().rev().take_while(|node| learners.contains(node)).count();
        Self {
            new: voters[..voters.len() - demoted].to_vec(),
            old: voters[promoted..].to_vec(),
            learners: learners.iter().copied().filter(|node| !voters.contains(node)).collect(),
        }
    }

    /// The voters and the learners for a status.
    pub fn to_lists(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        let changing = self.voters().filter(|node| !self.has_firm_vote(*node));
        (self.voters().collect(), self.learners.iter().copied().chain(changing).collect())
    }

    /// All nodes with a vote: first those that gain it, last those that lose it.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> {
        let promoted = self.new.iter().filter(|node| !self.old.contains(node));
        let staying = self.new.iter().filter(|node| self.old.contains(node));
        let demoted = self.old.iter().filter(|node| !self.new.contains(node));
        promoted.chain(staying).chain(demoted).copied()
    }

    /// The nodes that have a replica without any vote.
    pub fn learners(&self) -> &[NodeId] {
        &self.learners
    }

    /// Whether a node votes before the change, or after it.
    pub fn votes(&self, node: NodeId) -> bool {
        self.new.contains(&node) || self.old.contains(&node)
    }

    /// Whether a node votes both before the change and after it.
    pub fn has_firm_vote(&self, node: NodeId) -> bool {
        self.new.contains(&node) && self.old.contains(&node)
    }

    /// Whether the voters are changing.
    pub fn is_joint(&self) -> bool {
        self.voters().any(|node| !self.has_firm_vote(node))
    }

    /// Whether the nodes that are `up` can elect a leader and commit a write.
    pub fn is_met_by(&self, up: impl Fn(NodeId) -> bool) -> bool {
        self.margin(up).is_some()
    }

    /// How many of the nodes that are `up` may fail, whichever they are. `None`: they are no quorum.
    pub fn margin(&self, up: impl Fn(NodeId) -> bool) -> Option<usize> {
        let margin =
            |half: &[NodeId]| half.iter().filter(|node| up(**node)).count().checked_sub(half.len() / 2 + 1);
        margin(&self.new).min(margin(&self.old))
    }

    /// How many voters may fail, whichever they are.
    pub fn tolerated(&self) -> usize {
        self.margin(|_| true).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes whose bits are set.
    fn nodes(bits: u8) -> Vec<NodeId> {
        (0..5).filter(|bit| bits >> bit & 1 == 1).map(|bit| NodeId::from_public_key([bit; 32])).collect()
    }

    #[test]
    fn a_status_tells_both_majorities_of_every_change() {
        let changes = (1..32u8).flat_map(|new| (1..32u8).map(move |old| (new, old)));
        for (new, old) in changes.filter(|(new, old)| new & old != 0) {
            let (voters, learners) = Quorum::new(nodes(new), nodes(old), nodes(!(new | old))).to_lists();
            let quorum = Quorum::of_lists(&voters, &learners);
            assert_eq!(voters.len(), nodes(new | old).len());
            assert_eq!((quorum.is_joint(), quorum.learners()), (new != old, &nodes(!(new | old))[..]));
            for up in 0..32u8 {
                let is_majority = |half: u8| 2 * (half & up).count_ones() > half.count_ones();
                let is_met = quorum.is_met_by(|node| nodes(up).contains(&node));
                assert_eq!(is_met, is_majority(new) && is_majority(old), "{old:b} to {new:b}, up: {up:b}");
            }
        }
    }

    #[test]
    fn a_change_tolerates_as_few_failures_as_its_weaker_half() {
        let tolerated = |new, old| Quorum::new(nodes(new), nodes(old), Vec::new()).tolerated();
        assert_eq!([tolerated(0b111, 0), tolerated(0b111, 0b11), tolerated(0b1_1111, 0b111)], [1, 0, 1]);
        assert_eq!(tolerated(0, 0), 0);
    }
}
