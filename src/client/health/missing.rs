//! What helps when voters are missing.

use std::collections::BTreeSet;
use std::time::Duration;

use super::replicas::Replicas;
use super::rivals::objection;
use crate::handle::Client;
use crate::layout::Layout;
use crate::report::units::first_few;
use crate::report::view::name;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::member::MemberState;
use roundtable_wire::{Diagnosis, MemberView, NodeStatus, SwarmView};

/// The voters that a node has no link with, in its partitions without a quorum.
pub fn voters(status: &NodeStatus) -> BTreeSet<NodeId> {
    let stuck = status.replicas.iter().filter(|replica| !replica.has_quorum);
    let voters = stuck.flat_map(|replica| replica.voters.iter().copied());
    voters.filter(|node| *node != status.node && !status.links.contains(node)).collect()
}

/// The next step without these voters. It never advises to restart a node in memory: that would be a new one.
pub fn advice(missing: &BTreeSet<NodeId>, layout: &Layout) -> String {
    let (returning, in_memory): (Vec<_>, Vec<_>) = missing.iter().partition(|node| layout.may_return(**node));
    match (names(returning).as_str(), names(in_memory).as_str()) {
        ("", "") => "a new leader is being elected".to_owned(),
        ("", in_memory) => format!(
            "{in_memory} kept the data in memory, and can't return from a crash. Unless only the network has \
             failed, `roundtable recover` shows what is left"
        ),
        (returning, _) => {
            format!(
                "check the network, or start {returning} again. If that is impossible, `roundtable recover` shows \
                 what is left"
            )
        }
    }
}

fn names<'a>(nodes: impl IntoIterator<Item = &'a NodeId, IntoIter: ExactSizeIterator>) -> String {
    first_few(nodes.into_iter().map(|node| name(*node))).join(", ")
}

/// What is known while partitions have no quorum.
#[derive(Debug, Clone, Copy)]
pub struct QuorumLoss<'a> {
    pub members: &'a [MemberView],
    /// The statuses of the nodes that answer.
    pub statuses: &'a [NodeStatus],
    pub layout: &'a Layout,
    pub diagnosis: &'a Diagnosis,
}

impl QuorumLoss<'_> {
    /// The voters that are missed. If no replica without a quorum names any, the dead members with data.
    pub fn missing(&self) -> BTreeSet<NodeId> {
        let mut replicas = self.statuses.iter().flat_map(|status| &status.replicas);
        if replicas.any(|replica| !replica.has_quorum && !replica.voters.is_empty()) {
            return self.statuses.iter().flat_map(voters).collect();
        }
        let dead = self.members.iter().filter(|it| it.is_dead_with_data());
        dead.map(|member| member.node).collect()
    }

    /// Whether it helps to start this node.
    pub fn may_start(&self, node: NodeId) -> bool {
        self.layout.may_return(node)
            && !self.is_out(node)
            && !self.answers(node)
            && objection(self.diagnosis).is_none()
    }

    fn is_out(&self, node: NodeId) -> bool {
        self.diagnosis.expelled.contains(&node)
            || self.members.iter().any(|member| member.node == node && member.state == MemberState::Left)
    }

    fn answers(&self, node: NodeId) -> bool {
        self.statuses.iter().any(|status| status.node == node)
    }

    /// The cause, and then the steps: first the one that loses nothing.
    pub fn advice(&self) -> String {
        if let Some(cause) = objection(self.diagnosis) {
            return format!("{cause}. Don't run `roundtable recover` here");
        }
        let (out, missing): (BTreeSet<_>, BTreeSet<_>) =
            self.missing().into_iter().partition(|node| self.is_out(*node));
        let (running, silent): (BTreeSet<_>, BTreeSet<_>) =
            missing.into_iter().partition(|node| self.answers(*node));
        let damaged = self.statuses.iter().filter(|status| status.replicas.iter().any(|it| it.damaged));
        let damaged = names(damaged.map(|status| &status.node).collect::<Vec<_>>());
        if !running.is_empty() {
            format!(
                "links are missing between nodes that run. `roundtable doctor` on {} checks the network",
                names(&running)
            )
        } else if !silent.is_empty() {
            advice(&silent, self.layout)
        } else if !out.is_empty() {
            format!(
                "{} can't return after `expel` or `leave`. `roundtable recover` shows what is left",
                names(&out)
            )
        } else if !damaged.is_empty() {
            format!(
                "data is damaged on {damaged}. Wait for the rebuild. Without one, `roundtable recover` shows what \
                 is left"
            )
        } else if self.layout.disk_hangs {
            "the disk of this node hangs: it goes on when the disk answers".to_owned()
        } else {
            advice(&silent, self.layout)
        }
    }
}

/// The partitions in which these nodes can't elect a leader.
pub fn without_majority(view: &SwarmView, statuses: &[NodeStatus]) -> BTreeSet<PartitionId> {
    let replicas = Replicas::by_partition(statuses);
    let mut stuck = NodeStatus::partitions(view.partitions, statuses);
    stuck.retain(|partition| !replicas.get(partition).is_some_and(Replicas::can_elect));
    stuck
}

/// Counts the partitions [`without_majority`] that a second look confirms. That asks all members but `absent`, and waits
/// `limit` for them.
///
/// Nodes answer at different moments. If a replica moves in between, neither its old node nor its new one reports it.
pub async fn count_without_majority(
    client: &Client,
    view: &SwarmView,
    statuses: &[NodeStatus],
    absent: Option<NodeId>,
    limit: Duration,
) -> usize {
    let first = without_majority(view, statuses);
    if first.is_empty() {
        return 0;
    }
    let Ok(mut later) = client.view().await else { return first.len() };
    later.members.retain(|member| Some(member.node) != absent);
    let second = without_majority(&later, &client.internal().statuses(&later, limit).await);
    // A growth gives the partitions other numbers.
    if later.partitions == view.partitions { second.intersection(&first).count() } else { second.len() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::testing::{client_of, joint_replica, member, node, replica, status, view};
    use roundtable_ring::Host;
    use roundtable_wire::{ConflictKind, PartitionStatus, SwarmConflict};

    #[test]
    fn each_outage_is_named_by_its_cause() {
        let members = [member(1), MemberView { state: MemberState::Dead, ..member(2) }];
        let stuck = |number| status(number, vec![replica(0, &[1, 2], (9, 1))]);
        let linked = NodeStatus { links: vec![node(2)], ..stuck(1) };
        let damaged = status(1, vec![PartitionStatus { damaged: true, ..replica(0, &[1], (9, 1)) }]);
        let none = Diagnosis::default;
        let refused = SwarmConflict { kind: ConflictKind::NewerSecret, host: None, prevails: true };
        for (statuses, diagnosis, part, advises_start) in [
            (vec![stuck(1)], none(), "check the network", true),
            (vec![status(1, Vec::new())], none(), "check the network", true),
            (vec![stuck(1), stuck(2)], none(), "links are missing", false),
            (vec![stuck(1)], Diagnosis { expelled: vec![node(2)], ..none() }, "can't return", false),
            (vec![stuck(1)], Diagnosis { rivals: vec![refused], ..none() }, "newer secret", false),
            (vec![damaged], none(), "damaged", false),
            (vec![linked], none(), "being elected", false),
        ] {
            let layout = Layout::default();
            let text =
                QuorumLoss { members: &members, statuses: &statuses, layout: &layout, diagnosis: &diagnosis }
                    .advice();
            assert!(text.contains(part) && text.contains("start") == advises_start, "{part}: {text}");
        }
    }

    #[test]
    fn a_change_of_voters_needs_a_majority_of_the_old_ones_too() {
        let view = SwarmView { partitions: 1, ..view(3) };
        let without = |numbers: [u8; 2]| {
            let held = || vec![joint_replica(0, &[1, 2], &[1, 2, 3], (9, 1))];
            without_majority(&view, &numbers.map(|number| status(number, held()))).len()
        };
        assert_eq!([without([1, 2]), without([1, 3])], [0, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_that_moves_between_two_answers_is_not_missing() {
        // Node 3 is dead. Node 1 has answered before node 4 took the place of node 2, and node 2 afterwards.
        let torn = [status(1, vec![replica(0, &[1, 2, 3], (9, 1))]), status(2, Vec::new())];
        let moved = || [1, 4].map(|number| status(number, vec![replica(0, &[1, 3, 4], (12, 1))])).to_vec();
        let of = |members| SwarmView { partitions: 1, leaders: vec![None], ..view(members) };
        let (client, before) = (client_of(of(4), Duration::ZERO, moved), of(3));
        let without = |number| {
            count_without_majority(&client, &before, &torn, Some(node(number)), Duration::from_secs(5))
        };
        assert_eq!([without(3).await, without(4).await], [0, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_takes_more_than_a_second_for_each_answer_is_not_missing() {
        let client = client_of(view(1), Duration::from_millis(1_500), || vec![status(1, Vec::new())]);
        assert_eq!(client.internal().statuses(&view(1), Duration::from_secs(5)).await.len(), 1);
    }

    #[test]
    fn only_nodes_with_a_disk_are_to_be_started_again() {
        let hosts = [(node(1), Host { durable: true, ..Host::default() }), (node(2), Host::default())].into();
        let layout = Layout { hosts, ..Layout::default() };
        let both = advice(&[node(1), node(2)].into(), &layout);
        assert!(both.starts_with(&format!("check the network, or start {} again.", name(node(1)))), "{both}");
        let in_memory = advice(&[node(2)].into(), &layout);
        assert!(!in_memory.contains("start") && in_memory.contains("roundtable recover"), "{in_memory}");
    }
}
