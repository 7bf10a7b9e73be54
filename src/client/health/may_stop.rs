//! Tells how many nodes may stop now: what an operator needs to know before a restart or an upgrade.
//!
//! A node may stop if each partition keeps a majority of its voters without it, and each of its blocks has a copy on
//! another running node. `votes` says which voters count, and `blocks` which copies.

use std::collections::BTreeSet;
use std::mem::discriminant;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};

use super::blocks::BlockHealth;
use super::health_report::refuses_writes;
use super::votes::{PartitionVotes, SwarmVotes};
use crate::handle::Client;
use crate::report::units;
use crate::report::view::{alive, missing_text, name};
use roundtable_core::id::NodeId;
use roundtable_ring::ReplicaCount;
use roundtable_wire::{NodeStatus, PartitionStatus, SwarmView};

/// How long a member has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// Whether any one node may stop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MayStop {
    /// Every partition has all its replicas, and any nodes may stop, up to this many.
    Any(usize),
    /// The swarm keeps five replicas. Any one node may stop, but not two, for this reason.
    OnlyOne(Obstacle),
    /// Some node is needed, for this reason.
    Needed(Obstacle),
    /// These members (as text) did not answer.
    Unknown(String),
    /// The swarm is too large for each member to ask all others.
    Unasked,
}

/// Why some node must not stop now; the most serious reason is reported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// This many partitions have no quorum already.
    NoQuorum(usize),
    /// This many partitions have lost a replica already, on these nodes (as text).
    Missing(usize, String),
    /// Partitions lack a replica only because the disks of these nodes (as text) are full or hang.
    Disks(String),
    /// Two voters of a partition have no link with each other: these nodes (as text).
    Unlinked(String),
    /// This many partitions have fewer replicas than there are nodes to hold them.
    Copying(usize),
    /// This many partitions lack a replica, and these nodes (as text) have no room for it.
    TooLarge(usize, String),
    /// The only voter goes on without these nodes (as text), which have stopped.
    OneDisk(String),
    /// There are only this many nodes with data. The words say so, if other members run too.
    Few(usize, &'static str),
    /// The replicas of this many partitions differ.
    Differing(usize),
    /// These nodes (as text) need more than a second to get what their leaders have.
    Behind(String),
    /// This many blocks of datasets have too few copies beyond these nodes (as text).
    Blocks(u64, String),
    /// These nodes (as text) have not counted their blocks of datasets.
    Uncounted(String),
}

/// The statuses of all present members with data that answer.
pub async fn statuses(client: &Client, view: &SwarmView) -> Vec<NodeStatus> {
    client.internal().statuses(view, ANSWER_LIMIT).await
}

impl MayStop {
    /// What one node's status tells in a swarm that is too large to ask all members.
    pub(super) fn judge_alone(own: Option<&NodeStatus>) -> Self {
        match own.iter().flat_map(|status| &status.replicas).filter(|replica| !replica.has_quorum).count() {
            0 => Self::Unasked,
            count => Self::Needed(Obstacle::NoQuorum(count)),
        }
    }

    /// Combines a node's view of the swarm with the statuses of its members.
    pub(super) fn judge(view: &SwarmView, votes: &SwarmVotes<'_>, wanted: ReplicaCount) -> Self {
        let statuses = &votes.statuses;
        let there: BTreeSet<NodeId> = view.holders().map(|member| member.node).collect();
        let silent: Vec<NodeId> = there.iter().copied().filter(|node| !statuses.contains_key(node)).collect();
        let named = |nodes: &[NodeId]| {
            let text = |node: &NodeId| {
                if statuses.contains_key(node) { name(*node) } else { missing_text(*node, &view.members) }
            };
            units::first_few(nodes.iter().map(text)).join(", ")
        };
        if let Some(stopped) = statuses.values().find_map(|status| stopped_beside(status, view)) {
            return Self::Needed(Obstacle::OneDisk(named(stopped)));
        }
        if !silent.is_empty() {
            return Self::Unknown(named(&silent));
        }

        let mut without_quorum = 0;
        let mut short = 0;
        let mut copying = 0;
        let mut too_large = 0;
        let mut few = 0;
        let mut missing = BTreeSet::new();
        let mut too_small = BTreeSet::new();
        let mut unlinked = None;
        let mut one_may_stop = wanted.minority() > 1;
        for partition in NodeStatus::partitions(view.partitions, statuses.values().copied()) {
            let Some(PartitionVotes { leader: latest, quorum, present, absent, behind, unlinked: pairs }) =
                votes.of(partition)
            else {
                without_quorum += 1;
                continue;
            };
            unlinked = unlinked.or(pairs.first().copied());
            // Voters beyond the wanted ones are about to go.
            let may_fail = quorum.tolerated().min(wanted.minority());
            one_may_stop &= absent.len() + behind.len() < may_fail;
            if (!absent.is_empty() || present.len() < wanted.get()) && !latest.too_large_for.is_empty() {
                too_large += 1;
                too_small.extend(&latest.too_large_for);
            } else if !absent.is_empty() {
                short += 1;
                missing.extend(absent);
            } else if !behind.is_empty() {
                copying += 1;
            } else if may_fail == wanted.minority() {
                // The partition has all its replicas.
            } else if latest.voters.len() < there.len() || quorum.is_joint() {
                copying += 1;
            } else {
                few += 1;
            }
        }
        let obstacle = if without_quorum > 0 {
            return Self::Needed(Obstacle::NoQuorum(without_quorum));
        } else if too_large > 0 {
            Obstacle::TooLarge(too_large, named(&too_small.into_iter().collect::<Vec<_>>()))
        } else if short > 0
            && missing.iter().all(|node| statuses.get(node).is_some_and(|it| refuses_writes(it)))
        {
            Obstacle::Disks(named(&missing.into_iter().collect::<Vec<_>>()))
        } else if short > 0 {
            Obstacle::Missing(short, named(&missing.into_iter().collect::<Vec<_>>()))
        } else if let Some([one, other]) = unlinked {
            Obstacle::Unlinked(format!("{} and {}", name(one), name(other)))
        } else if copying > 0 {
            let behind = votes.nodes_behind();
            if behind.is_empty() { Obstacle::Copying(copying) } else { Obstacle::Behind(named(&behind)) }
        } else if few > 0 {
            Obstacle::Few(there.len(), which_count(view))
        } else {
            return Self::Any(wanted.minority());
        };
        if one_may_stop && unlinked.is_none() { Self::OnlyOne(obstacle) } else { Self::Needed(obstacle) }
    }

    /// Lowers the verdict until each block of a dataset keeps a copy.
    pub(super) fn with_blocks(self, blocks: &BlockHealth) -> Self {
        let obstacle = |at_once| {
            let at_risk = blocks.at_risk(at_once, |node| node);
            let count = at_risk.iter().map(|(_, blocks)| blocks).sum::<u64>().div_ceil(at_once as u64);
            (count > 0).then(|| Obstacle::Blocks(count, names(at_risk.iter().map(|(node, _)| *node))))
        };
        match self.at_once() {
            0 => self,
            _ if let Some(why) = obstacle(1) => Self::Needed(why),
            _ if !blocks.uncounted.is_empty() => {
                Self::Needed(Obstacle::Uncounted(names(blocks.uncounted.iter().copied())))
            }
            2.. => obstacle(2).map_or(self, Self::OnlyOne),
            1 => self,
        }
    }

    /// How many nodes are known to be free to stop at once, whichever they are.
    pub fn at_once(&self) -> usize {
        match self {
            Self::Any(count) => *count,
            Self::OnlyOne(_) => 1,
            Self::Needed(_) | Self::Unknown(_) | Self::Unasked => 0,
        }
    }

    /// Whether the answer stays the same until the membership changes.
    pub(super) fn is_settled(&self) -> bool {
        match self {
            Self::Any(_) | Self::Unasked => true,
            Self::Needed(why) | Self::OnlyOne(why) => matches!(why, Obstacle::Few(..) | Obstacle::OneDisk(_)),
            Self::Unknown(_) => false,
        }
    }

    /// Whether both differ at most in numbers and times.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Needed(why), Self::Needed(other)) | (Self::OnlyOne(why), Self::OnlyOne(other)) => {
                discriminant(why) == discriminant(other)
            }
            _ => discriminant(self) == discriminant(other) && self.at_once() == other.at_once(),
        }
    }

    /// The answer as one line of text.
    pub fn text(&self) -> String {
        match self {
            Self::Any(count) => {
                format!("any {} may stop now: every partition keeps a quorum", one_or_two(*count, "node"))
            }
            Self::OnlyOne(Obstacle::Few(count, which)) => {
                format!("{}: there are only {count}{which}; with 5, any two may stop", self.short())
            }
            Self::OnlyOne(why) => format!("{}: {}", self.short(), why.text()),
            Self::Unasked => "`roundtable members` says whether a node may stop".to_owned(),
            Self::Needed(why) => format!("do not stop a node now: {}", why.text()),
            Self::Unknown(silent) => {
                format!("do not stop a node now: no answer from {silent}, so other nodes may be needed")
            }
        }
    }

    /// The answer in at most 80 columns, without the names of nodes.
    pub fn short(&self) -> String {
        let why = match self {
            Self::Any(_) | Self::Unasked => return self.text(),
            Self::OnlyOne(_) => return "any one node may stop now, but not two".to_owned(),
            Self::Needed(Obstacle::NoQuorum(count)) => {
                format!("{} without a quorum", units::partitions(*count))
            }
            Self::Needed(Obstacle::Missing(count, _)) => {
                format!("{} would lose the quorum", units::partitions(*count))
            }
            Self::Needed(Obstacle::Copying(count)) => {
                format!("{} still to be copied", units::partitions(*count))
            }
            Self::Needed(Obstacle::TooLarge(count, _)) => {
                format!("no room for a replica of {}", units::partitions(*count))
            }
            Self::Needed(Obstacle::OneDisk(_)) => "writes are on one disk until the other is back".to_owned(),
            Self::Needed(Obstacle::Behind(_)) => "replicas are far behind".to_owned(),
            Self::Needed(Obstacle::Blocks(count, _)) => format!("{} with only one copy", blocks_text(*count)),
            Self::Needed(Obstacle::Uncounted(_)) => "the blocks of datasets are not counted yet".to_owned(),
            Self::Needed(Obstacle::Disks(_)) => "a disk is full or hangs".to_owned(),
            Self::Needed(Obstacle::Unlinked(_)) => "two nodes have no link with each other".to_owned(),
            Self::Needed(why @ (Obstacle::Few(..) | Obstacle::Differing(_))) => why.text(),
            Self::Unknown(_) => "not every node answers".to_owned(),
        };
        format!("do not stop a node now: {why}")
    }

    /// The answer as JSON; `may_stop` is `null` if it is unknown.
    pub fn json(&self) -> Value {
        let may_stop = match self {
            Self::Any(_) | Self::OnlyOne(_) => Some(true),
            Self::Needed(_) => Some(false),
            Self::Unknown(_) | Self::Unasked => None,
        };
        json!(MayStopJson { may_stop, reason: &self.text() })
    }
}

/// Whether any one node, machine or zone may stop; `None`: not known.
#[derive(Serialize)]
pub(super) struct MayStopJson<'a> {
    pub(super) may_stop: Option<bool>,
    pub(super) reason: &'a str,
}

/// The words after a count of nodes with data, if that is lower than the count of living members.
pub(super) fn which_count(view: &SwarmView) -> &'static str {
    if alive(view) > view.holders().count() { " with data" } else { "" }
}

/// `3 blocks of datasets`.
pub fn blocks_text(count: u64) -> String {
    if count == 1 {
        "1 block of a dataset".to_owned()
    } else {
        format!("{} blocks of datasets", units::count(count))
    }
}

/// The names of the first few nodes.
pub(super) fn names(nodes: impl ExactSizeIterator<Item = NodeId>) -> String {
    units::first_few(nodes.map(name)).join(", ")
}

/// `one node`, or `two nodes`.
pub fn one_or_two(count: usize, word: &str) -> String {
    if count > 1 { format!("two {word}s") } else { format!("one {word}") }
}

/// The learners that a node waits for, if it serves all partitions as their only voter.
fn stopped_beside<'a>(status: &'a NodeStatus, view: &SwarmView) -> Option<&'a [NodeId]> {
    let is_alone = |replica: &&PartitionStatus| replica.has_quorum && replica.voters == [status.node];
    let learners = &status.replicas.first()?.learners;
    let are_away = !learners.is_empty() && learners.iter().all(|node| !status.links.contains(node));
    let serves_all = status.replicas.iter().filter(is_alone).count() >= view.partitions as usize;
    (are_away && serves_all && status.storage.is_some()).then_some(learners)
}

impl Obstacle {
    fn text(&self) -> String {
        match self {
            Self::NoQuorum(count) => {
                format!("{} without a quorum; `roundtable status` shows why", units::partitions(*count))
            }
            Self::Missing(count, nodes) => format!(
                "{} would lose the quorum, because a replica is missing or refuses writes on {nodes}",
                units::partitions(*count)
            ),
            Self::Disks(nodes) => format!("the disk is full or hangs on {nodes}"),
            Self::Unlinked(nodes) => {
                format!("{nodes} have no link with each other; run `roundtable doctor` there")
            }
            Self::Copying(count) => {
                format!("{} not copied to enough nodes yet; wait until they are", units::partitions(*count))
            }
            Self::TooLarge(count, nodes) => format!(
                "{} not copied to enough nodes, because there is no room on {nodes}; raise --memory-limit there, or \
                 start another node",
                units::partitions(*count)
            ),
            Self::Behind(nodes) => {
                format!("the replicas on {nodes} are far behind; wait until they catch up")
            }
            Self::Blocks(count, nodes) => {
                format!(
                    "{} on {nodes} not copied to enough nodes yet; wait until they are",
                    blocks_text(*count)
                )
            }
            Self::Uncounted(nodes) => {
                format!("the blocks of datasets on {nodes} are not counted yet; try again")
            }
            Self::OneDisk(nodes) => format!("writes are on one disk until {nodes} is back"),
            Self::Differing(count) => format!("the replicas of {} differ", units::partitions(*count)),
            Self::Few(1, which) => format!("there is only one{which}; with 3, any one may stop"),
            Self::Few(count, which) => format!("there are only {count}{which}; with 3, any one may stop"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::testing::{joint_replica, member, node, replica, status, view};
    use roundtable_core::member::MemberState;
    use roundtable_wire::StorageStatus;

    /// A swarm of two partitions with these voters.
    fn swarm(members: &[u8], voters: [&[u8]; 2]) -> (SwarmView, Vec<NodeStatus>) {
        let led = |partition: u32, voters: &[u8]| PartitionStatus {
            leader: Some(node(voters[0])),
            has_quorum: true,
            ..replica(partition, voters, (9, 1))
        };
        let status = |number: &u8| {
            let held = (0..).zip(voters).filter(|(_, voters)| voters.contains(number));
            let held = held.map(|(partition, voters)| led(partition, voters)).collect();
            NodeStatus {
                links: members.iter().map(|number| node(*number)).collect(),
                ..status(*number, held)
            }
        };
        let view = SwarmView {
            partitions: 2,
            node: node(members[0]),
            members: members.iter().map(|number| member(*number)).collect(),
            ..view(1)
        };
        (view, members.iter().map(status).collect())
    }

    fn judge((view, statuses): &(SwarmView, Vec<NodeStatus>)) -> MayStop {
        MayStop::judge(view, &SwarmVotes::new(view.swarm, statuses), ReplicaCount::Three)
    }

    #[test]
    fn with_three_copies_of_everything_any_one_may_stop() {
        assert_eq!(judge(&swarm(&[1, 2, 3], [&[1, 2, 3], &[3, 1, 2]])), MayStop::Any(1));
        assert_eq!(judge(&swarm(&[1, 2, 3, 4], [&[1, 2, 3], &[2, 3, 4]])), MayStop::Any(1));
    }

    #[test]
    fn with_five_replicas_each_missing_one_takes_one_node_from_those_that_may_stop() {
        let judge = |(view, statuses): &(SwarmView, Vec<_>)| {
            MayStop::judge(view, &SwarmVotes::new(view.swarm, statuses), ReplicaCount::Five)
        };
        let all = [1, 2, 3, 4, 5];
        let mut five = swarm(&all, [&all, &all]);
        assert_eq!(judge(&five).text(), "any two nodes may stop now: every partition keeps a quorum");
        for left in [1, 0] {
            five.1.pop();
            five.0.members[five.1.len()].state = MemberState::Dead;
            assert_eq!(judge(&five).at_once(), left);
            assert!(judge(&five).text().contains("a replica is missing"));
        }
        assert_eq!(judge(&swarm(&all, [&all, &all[..3]])), MayStop::OnlyOne(Obstacle::Copying(1)));
        assert_eq!(judge(&swarm(&all[..4], [&all[..4]; 2])), MayStop::OnlyOne(Obstacle::Few(4, "")));
        assert_eq!(judge(&swarm(&all[..2], [&all[..2]; 2])), MayStop::Needed(Obstacle::Few(2, "")));
    }

    #[test]
    fn three_nodes_with_two_copies_of_something_look_healthy_and_are_not() {
        let verdict = judge(&swarm(&[1, 2, 3], [&[1, 2, 3], &[1, 2]]));
        assert_eq!(verdict, MayStop::Needed(Obstacle::Copying(1)));
        assert!(verdict.text().contains("1 partition not copied"), "{}", verdict.text());
        assert_eq!((&verdict.json()["may_stop"], verdict.is_settled()), (&json!(false), false));
    }

    #[test]
    fn no_node_may_stop_until_every_voter_knows_that_a_weak_quorum_has_ended() {
        // Node 3 is added to two voters, or takes the place of the dead node 4.
        for (old, knows_it) in [(&[1, 2][..], 0), (&[1, 2], 1), (&[1, 2, 4], 2)] {
            let mut swarm = swarm(&[1, 2, 3], [&[1, 2, 3], &[1, 2, 3]]);
            let PartitionStatus { voters, learners, .. } = joint_replica(0, old, &[1, 2, 3], (9, 1));
            let replica = &mut swarm.1[knows_it].replicas[0];
            (replica.voters, replica.learners) = (voters, learners);
            assert_eq!(judge(&swarm), MayStop::Needed(Obstacle::Copying(1)), "{old:?}");
        }
    }

    #[test]
    fn a_partition_that_is_too_large_for_a_node_is_not_merely_being_copied() {
        let mut swarm = swarm(&[1, 2, 3], [&[1, 2], &[1, 2]]);
        for replica in &mut swarm.1[0].replicas {
            replica.too_large_for.push(node(3));
        }
        let verdict = judge(&swarm);
        assert!(matches!(verdict, MayStop::Needed(Obstacle::TooLarge(2, _))), "{verdict:?}");
        assert!(verdict.text().contains("--memory-limit"), "{}", verdict.text());
    }

    #[test]
    fn a_dead_voter_that_finds_no_room_elsewhere_is_reported_with_the_cure() {
        let mut swarm = swarm(&[1, 2, 3, 4], [&[1, 2, 3], &[1, 2, 4]]);
        swarm.0.members[2].state = MemberState::Dead;
        swarm.1.remove(2);
        swarm.1[0].replicas[0].too_large_for.push(node(4));
        assert_eq!(judge(&swarm), MayStop::Needed(Obstacle::TooLarge(1, name(node(4)))));
    }

    #[test]
    fn members_without_data_count_for_nothing() {
        let mut swarm = swarm(&[1, 2], [&[1, 2], &[1, 2]]);
        swarm.0.members.push(roundtable_wire::MemberView { weight: 0, on_ring: false, ..member(3) });
        assert_eq!(judge(&swarm), MayStop::Needed(Obstacle::Few(2, " with data")));
        let text = judge(&swarm).short();
        assert!(text.contains("there are only 2 with data") && text.len() <= 80, "{text}");
    }

    #[test]
    fn one_or_two_nodes_are_all_needed() {
        assert_eq!(judge(&swarm(&[1], [&[1], &[1]])), MayStop::Needed(Obstacle::Few(1, "")));
        assert_eq!(judge(&swarm(&[1, 2], [&[1, 2], &[1, 2]])), MayStop::Needed(Obstacle::Few(2, "")));
    }

    #[test]
    fn a_replica_that_is_missing_or_refuses_writes_does_not_count() {
        let healthy = || swarm(&[1, 2, 3], [&[1, 2, 3], &[1, 2, 3]]);
        let short = |verdict: MayStop| matches!(verdict, MayStop::Needed(Obstacle::Missing(_, _)));
        let mut dead = healthy();
        dead.0.members[2].state = MemberState::Dead;
        dead.1.pop();
        let text = judge(&dead).text();
        assert!(text.contains("2 partitions would lose") && text.contains("down for 1"), "{text}");
        assert_eq!(judge(&dead).short(), "do not stop a node now: 2 partitions would lose the quorum");
        let mut damaged = healthy();
        damaged.1[1].replicas[0].damaged = true;
        damaged.1[1].replicas[0].has_quorum = false;
        assert!(short(judge(&damaged)));
        let mut full = healthy();
        full.1[1].storage = Some(StorageStatus { full: true, ..StorageStatus::default() });
        assert_eq!(judge(&full), MayStop::Needed(Obstacle::Disks(name(node(2)))));
        full.1[2].replicas[0].has_quorum = false;
        assert!(short(judge(&full)), "a disk is not the only reason");
    }

    #[test]
    fn a_voter_that_could_not_take_over_does_not_count() {
        let healthy = || swarm(&[1, 2, 3], [&[1, 2, 3], &[1, 2, 3]]);
        let mut deaf = healthy();
        deaf.1[2].replicas[0].has_quorum = false;
        assert!(matches!(judge(&deaf), MayStop::Needed(Obstacle::Missing(1, _))));
        let mut behind = healthy();
        behind.1[0].replicas[0].last.0 = 500;
        behind.1[1].replicas[0].last.0 = 500;
        assert_eq!(judge(&behind), MayStop::Any(1), "node 3 was asked earlier");
        behind.1[0].replicas[0].lag = 491;
        assert_eq!(judge(&behind), MayStop::Needed(Obstacle::Copying(1)));
        let mut forked = healthy();
        (forked.1[0].replicas[0].lag, forked.1[0].replicas[0].last) = (1, (10, 2));
        forked.1[1].replicas[0].last = (10, 2);
        assert_eq!(judge(&forked), MayStop::Needed(Obstacle::Copying(1)));
        let mut apart = healthy();
        apart.1[1].links.retain(|other| *other != node(3));
        let text = judge(&apart).text();
        assert!(text.contains(&format!("{} and {} have no link", name(node(2)), name(node(3)))), "{text}");
    }

    #[test]
    fn a_partition_without_a_quorum_is_the_gravest_reason() {
        let mut swarm = swarm(&[1, 2, 3], [&[1, 2, 3], &[1, 2]]);
        for status in &mut swarm.1 {
            status.replicas[0].has_quorum = false;
        }
        assert_eq!(judge(&swarm), MayStop::Needed(Obstacle::NoQuorum(1)));
    }

    #[test]
    fn a_node_that_does_not_answer_counts_neither_as_healthy_nor_as_gone() {
        let mut swarm = swarm(&[1, 2, 3], [&[1, 2, 3], &[1, 2, 3]]);
        swarm.1.pop();
        let verdict = judge(&swarm);
        assert!(matches!(verdict, MayStop::Unknown(_)), "{verdict:?}");
        assert_eq!(verdict.json()["may_stop"], Value::Null);
    }
}
