//! Which voters a partition can count on. Readiness, `members`, `status` and `stop` all go by this.
//!
//! The leader says who votes. A voter counts only if it could accept a write now: it follows the leader, is not far
//! behind, has a disk that works, and is linked with the other voters.

use std::collections::BTreeSet;

use super::health_report::refuses_writes;
use super::replicas::Replicas;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::vec_map::VecMap;
use roundtable_wire::raft::Quorum;
use roundtable_wire::{NodeStatus, PartitionStatus, SwarmState};

/// What the members that have answered say about all partitions.
#[derive(Debug)]
pub struct SwarmVotes<'a> {
    pub(super) statuses: VecMap<NodeId, &'a NodeStatus>,
    held: VecMap<PartitionId, Replicas<'a>>,
    /// The voters that a further look has found behind, each with the partition.
    behind: BTreeSet<(NodeId, PartitionId)>,
}

/// The voters of a partition that has a leader.
#[derive(Debug)]
pub(super) struct PartitionVotes<'a> {
    pub(super) leader: &'a PartitionStatus,
    pub(super) quorum: Quorum,
    /// The voters that follow the leader and can store a write, and the others.
    pub(super) present: Vec<NodeId>,
    pub(super) absent: Vec<NodeId>,
    /// Those of the present voters that could not take over yet.
    pub(super) behind: Vec<NodeId>,
    /// The pairs of present voters without a link.
    pub(super) unlinked: Vec<[NodeId; 2]>,
}

impl PartitionVotes<'_> {
    pub(super) fn counts(&self, node: NodeId) -> bool {
        self.present.contains(&node) && !self.behind.contains(&node)
    }

    /// Whether the partition goes on if this node fails.
    pub(super) fn survives(&self, node: NodeId) -> bool {
        self.quorum.is_met_by(|voter| voter != node && self.counts(voter))
    }
}

impl<'a> SwarmVotes<'a> {
    pub fn new(swarm: SwarmId, statuses: &'a [NodeStatus]) -> Self {
        let members = statuses
            .iter()
            .filter(|it| matches!(it.state, SwarmState::Created { swarm: id, .. } if id == swarm));
        Self {
            statuses: members.clone().map(|status| (status.node, status)).collect(),
            held: Replicas::by_partition(members),
            behind: BTreeSet::new(),
        }
    }

    /// The nodes that a further look has found behind in some partition.
    pub(super) fn nodes_behind(&self) -> Vec<NodeId> {
        let nodes: BTreeSet<NodeId> = self.behind.iter().map(|(node, _)| *node).collect();
        nodes.into_iter().collect()
    }

    pub(super) fn with_behind(self, behind: BTreeSet<(NodeId, PartitionId)>) -> Self {
        Self { behind, ..self }
    }

    fn can_store(&self, node: NodeId, replicas: &Replicas<'_>) -> bool {
        replicas.on(node).is_some_and(|replica| !replica.damaged) && !refuses_writes(self.statuses[&node])
    }

    /// `None`: no node that has answered leads the partition with a quorum.
    pub(super) fn of(&self, partition: PartitionId) -> Option<PartitionVotes<'a>> {
        let replicas = self.held.get(&partition)?;
        let leader = replicas.leader()?;
        let quorum = leader.quorum();
        let serves =
            |node| self.can_store(node, replicas) && replicas.on(node).is_some_and(|it| it.has_quorum);
        let (present, absent): (Vec<NodeId>, Vec<NodeId>) = quorum.voters().partition(|node| serves(*node));
        let pairs = present.iter().flat_map(|one| present.iter().map(move |other| [*one, *other]));
        let unlinked =
            pairs.filter(|[one, other]| one != other && !self.statuses[one].links.contains(other)).collect();
        // If the leader stopped now, a follower would go by the voters that it knows.
        let is_behind = |replica: &PartitionStatus| {
            needs_snapshot(replica, leader)
                || lacks_term(replica, leader)
                || replica.quorum().margin(serves) < quorum.margin(serves)
        };
        let lags = |node: &NodeId| {
            self.behind.contains(&(*node, partition)) || replicas.on(*node).is_some_and(is_behind)
        };
        let behind = present.iter().copied().filter(lags).collect();
        Some(PartitionVotes { leader, quorum, present, absent, behind, unlinked })
    }

    /// The partitions in which a node votes, unless it `hands_over` its vote to the other one of two voters.
    fn voted_by(
        &self,
        node: NodeId,
        hands_over: bool,
    ) -> impl Iterator<Item = (&PartitionId, &Replicas<'a>)> {
        let can_go_on =
            |voter| self.statuses.get(&voter).is_some_and(|it| it.storage.is_some() && !it.leaving);
        let is_pair = move |votes: PartitionVotes<'_>| {
            !votes.quorum.is_joint()
                && votes.quorum.voters().count() == 2
                && votes.quorum.voters().all(|voter| votes.counts(voter) && can_go_on(voter))
        };
        self.held.iter().filter(move |(partition, replicas)| {
            replicas.quorum().votes(node) && !(hands_over && self.of(**partition).is_some_and(is_pair))
        })
    }

    /// How many partitions are not known to go on if this node stops now.
    pub fn at_risk_without(&self, node: NodeId, hands_over: bool) -> usize {
        let is_safe = |votes: PartitionVotes<'_>| {
            votes.survives(node) && votes.unlinked.iter().all(|pair| pair.contains(&node))
        };
        self.voted_by(node, hands_over)
            .filter(|(partition, _)| !self.of(**partition).is_some_and(is_safe))
            .count()
    }

    /// In how many partitions the other nodes have a quorum only with this one. Leaders don't matter for that: they
    /// change while a node stops.
    pub fn lost_without(&self, node: NodeId, hands_over: bool) -> usize {
        // A node that has a link is there, even if it is too busy to answer.
        let linked = self.statuses.get(&node).into_iter().flat_map(|status| &status.links);
        let busy: BTreeSet<NodeId> =
            linked.copied().filter(|other| !self.statuses.contains_key(other)).collect();
        let needs_it = |replicas: &Replicas<'_>| {
            let quorum = replicas.quorum();
            let is_up = |voter| busy.contains(&voter) || self.can_store(voter, replicas);
            let has_others = self.statuses.len() > 1 || quorum.voters().any(|voter| busy.contains(&voter));
            has_others && quorum.is_met_by(is_up) && !quorum.is_met_by(|voter| voter != node && is_up(voter))
        };
        self.voted_by(node, hands_over).filter(|(_, replicas)| needs_it(replicas)).count()
    }
}

/// Whether a replica lacks more than its leader's log has. Both must say so: they were asked at different moments, and
/// the leader's `lag` may be that of a learner.
fn needs_snapshot(replica: &PartitionStatus, leader: &PartitionStatus) -> bool {
    leader.lag.min(leader.last.0.saturating_sub(replica.last.0)) > leader.log_entries
}

/// Whether a replica follows a leader, but has taken none of its entries. One whose log has forked never will.
fn lacks_term(replica: &PartitionStatus, leader: &PartitionStatus) -> bool {
    replica.term == leader.term && replica.last.1 < leader.last.1 && leader.lag > 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::testing::{node, replica, status};
    use roundtable_wire::StorageStatus;

    /// Whether one partition is lost, and at risk, without node 1.
    fn without_first(running: &[u8], voters: &[u8], has_quorum: bool, hands_over: bool) -> (usize, usize) {
        let held = PartitionStatus { has_quorum, leader: Some(node(1)), ..replica(0, voters, (9, 1)) };
        let status = |number: &u8| NodeStatus {
            links: running.iter().copied().map(node).collect(),
            storage: Some(StorageStatus::default()),
            ..status(*number, vec![held.clone()])
        };
        let statuses: Vec<_> = running.iter().map(status).collect();
        let votes = SwarmVotes::new(SwarmId(7), &statuses);
        (votes.lost_without(node(1), hands_over), votes.at_risk_without(node(1), hands_over))
    }

    #[test]
    fn a_node_is_needed_if_others_have_no_quorum_without_it() {
        assert_eq!(without_first(&[1, 2, 3], &[1, 2, 3], true, true), (0, 0));
        assert_eq!(without_first(&[1, 2], &[1, 2, 3], true, true), (1, 1));
        assert_eq!(without_first(&[1, 2], &[1, 2, 3], false, true), (1, 1), "the leader is changing");
        assert_eq!(without_first(&[1, 2], &[1, 3, 4], false, true), (0, 1), "the quorum is gone already");
        assert_eq!(without_first(&[1], &[1], true, true), (0, 1));
    }

    #[test]
    fn one_of_two_may_stop_if_it_can_hand_over_its_vote() {
        assert_eq!(without_first(&[1, 2], &[1, 2], true, true), (0, 0));
        assert_eq!(without_first(&[1, 2], &[1, 2], true, false), (1, 1));
        assert_eq!(without_first(&[1, 2], &[1], true, true), (1, 1), "the other has no vote yet");
    }
}
