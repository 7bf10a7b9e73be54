//! The standing problems of a swarm, each with its advice. Every command and page that shows them prints from this list.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;

use super::blocks::BlockHealth;
use super::health_report::{HealthReport, refuses_writes};
use super::inbound::CURE;
use super::may_stop::{MayStop, Obstacle, blocks_text};
use super::replicas::Replicas;
use super::scope::Asked;
use crate::report::plural::counted;
use crate::report::rivals;
use crate::report::units::{first_few, partitions};
use crate::report::view::{alive, missing_text, name};
use roundtable_core::id::NodeId;
use roundtable_core::member::{MemberState, SMALL_SWARM};
use roundtable_wire::{BlockRefusal, Diagnosis, NodeStatus, SwarmView};

/// Something that stays wrong until a user acts. It serialises as the JSON of all answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Problem {
    pub kind: ProblemKind,
    pub text: String,
    #[serde(rename = "fix")]
    pub advice: String,
    /// The members on whose machines the cause lies, if it is known.
    #[serde(skip)]
    pub nodes: BTreeSet<NodeId>,
}

/// The gravest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(into = "&'static str")]
pub enum ProblemKind {
    /// A second swarm, or a twin of a node.
    Rival,
    /// Partitions have no quorum, and it is more than an election.
    NoQuorum,
    /// The replicas of a partition differ.
    Differing,
    /// Datasets have a block that no running member holds.
    LostDataset,
    /// The disk of a member is full or hangs, or its data directory is gone.
    Disk,
    /// A member has reached its memory limit.
    Memory,
    /// A member can't store the blocks of datasets that belong there, so these lack copies.
    Blocks,
    /// Members are dead.
    Missing,
    /// Members lack a link that they need.
    Unlinked,
    /// A member is unsteady or far, or has a slow disk.
    Weak,
    /// Other machines cannot dial a member that holds data.
    OnlyDialsOut,
    /// A node has no swarm, and no member answers at the addresses that it joins.
    NoMember,
}

/// The name in JSON and in metrics.
impl From<ProblemKind> for &'static str {
    fn from(kind: ProblemKind) -> Self {
        match kind {
            ProblemKind::Rival => "rival",
            ProblemKind::NoQuorum => "no_quorum",
            ProblemKind::Differing => "differing",
            ProblemKind::LostDataset => "lost_dataset",
            ProblemKind::Disk => "disk",
            ProblemKind::Memory => "memory",
            ProblemKind::Blocks => "blocks",
            ProblemKind::Missing => "missing",
            ProblemKind::Unlinked => "unlinked",
            ProblemKind::Weak => "weak",
            ProblemKind::OnlyDialsOut => "only_dials_out",
            ProblemKind::NoMember => "no_member",
        }
    }
}

impl Problem {
    pub fn new(kind: ProblemKind, text: String, advice: &str) -> Self {
        Self { kind, text, advice: advice.to_owned(), nodes: BTreeSet::new() }
    }

    fn on(self, nodes: impl IntoIterator<Item = NodeId>) -> Self {
        Self { nodes: nodes.into_iter().collect(), ..self }
    }

    /// The problems of a node's diagnosis. Without a `view`, the node has no swarm or has not told.
    pub fn of_rivals(diagnosis: &Diagnosis, view: Option<&SwarmView>) -> Vec<Self> {
        let problem = |rival| Self::new(ProblemKind::Rival, rivals::cause(rival), &rivals::cure(rival, view));
        diagnosis.rivals.iter().map(problem).collect()
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, text, advice, .. } = self;
        match kind {
            ProblemKind::Rival => write!(f, "WARNING: {text}. {advice}"),
            ProblemKind::Differing => write!(f, "WARNING: {text}; {advice}"),
            ProblemKind::NoMember => write!(f, "{text}; {advice}"),
            _ => write!(f, "{text}: {advice}"),
        }
    }
}

/// Why a voter can't store a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Unwritable {
    /// Its disk is full or hangs.
    Full,
    Damaged,
    Dead,
    /// It has no link with any other voter that can store one.
    Unlinked,
}

impl HealthReport {
    /// The problems that follow from the facts, the gravest first.
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Problem::of_rivals(&self.diagnosis, Some(&self.view));
        let verdict = self.health().node;
        let of_swarm = [self.no_quorum(&verdict), self.differing(), self.dead(&verdict), self.apart()];
        problems.extend(of_swarm.into_iter().flatten());
        problems.extend(self.of_datasets());
        for status in &self.statuses {
            problems.extend(self.disk(status));
            problems.extend(memory(status));
        }
        for node in self.view.holders().map(|member| member.node) {
            let health = self.peers.of(node);
            if let Some((trouble, advice)) = health.trouble() {
                problems.push(
                    Problem::new(ProblemKind::Weak, format!("{} {trouble}", name(node)), advice).on([node]),
                );
            }
            if health.can_be_dialled == Some(false) {
                let text = format!("other machines cannot dial {}", name(node));
                problems.push(Problem::new(ProblemKind::OnlyDialsOut, text, CURE).on([node]));
            }
        }
        problems.sort_by_key(|problem| problem.kind);
        problems
    }

    /// How many partitions have too few voters that can store a write, because a disk is full or hangs.
    pub fn partitions_without_room(&self) -> usize {
        self.without_room().count()
    }

    /// Why those partitions take no writes.
    pub fn causes_without_room(&self) -> String {
        let causes: BTreeSet<_> = self.without_room().flatten().collect();
        let nodes = |cause| {
            let nodes: Vec<_> =
                causes.iter().filter(|(it, _)| *it == cause).map(|(_, node)| name(*node)).collect();
            (!nodes.is_empty()).then(|| first_few(nodes.into_iter()).join(", "))
        };
        let texts = [
            nodes(Unwritable::Full).map(|nodes| format!("the disk is full or hangs on {nodes}")),
            nodes(Unwritable::Damaged).map(|nodes| format!("data is damaged on {nodes}")),
            nodes(Unwritable::Dead).map(|nodes| format!("{nodes} is down")),
            nodes(Unwritable::Unlinked).map(|nodes| format!("{nodes} have no link with each other")),
        ];
        texts.into_iter().flatten().collect::<Vec<_>>().join(", and ")
    }

    /// For each of those partitions, the voters that can't store a write. One that has only not answered in time can.
    fn without_room(&self) -> impl Iterator<Item = Vec<(Unwritable, NodeId)>> {
        let held: Vec<_> = Replicas::by_partition(&self.statuses).into_values().collect();
        let apart = unlinked(&self.view, &self.statuses);
        held.into_iter().filter_map(move |replicas| {
            let own_cause = |voter: NodeId| {
                if self.statuses.iter().any(|status| status.node == voter && refuses_writes(status)) {
                    Some(Unwritable::Full)
                } else if replicas.on(voter).is_some_and(|replica| replica.damaged) {
                    Some(Unwritable::Damaged)
                } else {
                    let mut members = self.view.members.iter();
                    members
                        .any(|it| it.node == voter && it.state == MemberState::Dead)
                        .then_some(Unwritable::Dead)
                }
            };
            let quorum = replicas.quorum();
            let is_cut_off = |voter: NodeId| {
                let mut others =
                    quorum.voters().filter(|it| *it != voter && own_cause(*it).is_none()).peekable();
                others.peek().is_some()
                    && others.all(|other| apart.contains(&[voter.min(other), voter.max(other)]))
            };
            let cause =
                |voter| own_cause(voter).or_else(|| is_cut_off(voter).then_some(Unwritable::Unlinked));
            let causes: Vec<_> = quorum.voters().filter_map(|voter| Some((cause(voter)?, voter))).collect();
            let has_full_disk = causes.iter().any(|(cause, _)| *cause == Unwritable::Full);
            (has_full_disk && !quorum.is_met_by(|voter| cause(voter).is_none())).then_some(causes)
        })
    }

    fn no_quorum(&self, verdict: &MayStop) -> Option<Problem> {
        let MayStop::Needed(Obstacle::NoQuorum(count)) = verdict else { return None };
        let loss = self.quorum_loss();
        let text = format!("{} without a quorum", partitions(*count));
        if loss.missing().is_empty() {
            return self.lost_to_damage();
        }
        Some(Problem::new(ProblemKind::NoQuorum, text, &loss.advice()))
    }

    /// The partitions that no election brings back, because too few of their replicas are sound.
    fn lost_to_damage(&self) -> Option<Problem> {
        if self.asked != Asked::All {
            return None;
        }
        let mut count = 0;
        let mut nodes = BTreeSet::new();
        for replicas in Replicas::by_partition(&self.statuses).values() {
            if replicas.damaged().next().is_some() && !replicas.is_served() && !replicas.can_elect() {
                count += 1;
                nodes.extend(replicas.damaged());
            }
        }
        let names = first_few(nodes.iter().map(|node| name(*node))).join(", ");
        let text = format!("{} without a quorum, because data is damaged on {names}", partitions(count));
        let advice = "too few replicas are sound for a rebuild; `roundtable recover` shows what is left";
        (count > 0).then(|| Problem::new(ProblemKind::NoQuorum, text, advice).on(nodes))
    }

    fn differing(&self) -> Option<Problem> {
        let count = Some(self.differences.count()).filter(|count| *count > 0)?;
        let text = format!("the replicas of {} differ, so writes may be lost", partitions(count));
        let advice = "`roundtable verify` shows which, and what to do";
        Some(Problem::new(ProblemKind::Differing, text, advice).on(self.differences.nodes()))
    }

    fn of_datasets(&self) -> Vec<Problem> {
        let BlockHealth { refusing, troubles, datasets, .. } = &self.blocks;
        let mut problems = Vec::new();
        if datasets.unreadable > 0 {
            let text = format!("{} can't be read", counted(datasets.unreadable, "dataset"));
            let advice = "no running node has some of the blocks; `roundtable doctor` names each dataset";
            problems.push(Problem::new(ProblemKind::LostDataset, text, advice));
        }
        for (node, trouble) in troubles {
            let text = format!("{} stores no blocks of datasets, because {trouble}", name(*node));
            let advice =
                "give it a directory `blocks` of its own in its data directory, which it can read and write";
            problems.push(Problem::new(ProblemKind::Blocks, text, advice).on([*node]));
        }
        for (node, (count, refusal)) in refusing.iter().filter(|(node, _)| !troubles.contains_key(node)) {
            let text =
                format!("{}, and lacks its copy of {}", refusal_text(*node, refusal), blocks_text(*count));
            problems.push(Problem::new(ProblemKind::Blocks, text, refusal_advice(refusal)).on([*node]));
        }
        problems
    }

    fn disk(&self, status: &NodeStatus) -> Option<Problem> {
        let node = refuses_writes(status).then_some(status.node)?;
        if let Some(path) = status.storage.as_ref().and_then(|storage| storage.displaced_from()) {
            let text = format!(
                "the data directory of {} was deleted or moved, so that node stores no writes",
                name(node)
            );
            let advice = format!(
                "move it back to {path}, or save the keys with `roundtable backup FILE` before you stop the node"
            );
            return Some(Problem::new(ProblemKind::Disk, text, &advice).on([node]));
        }
        let (state, advice) = match self.hangs.get(&node) {
            Some(false) => ("is full", "free space there, or delete datasets"),
            Some(true) => ("hangs", "check the disk and the kernel's log there"),
            None => ("is full or hangs", "`roundtable members` says which. If it is full, free space there"),
        };
        let text = format!("the disk of {} {state}, so that node stores no writes", name(node));
        Some(Problem::new(ProblemKind::Disk, text, advice).on([node]))
    }

    /// A member without data may end at any time.
    fn dead(&self, verdict: &MayStop) -> Option<Problem> {
        let members = &self.view.members;
        let dead: Vec<_> = members.iter().filter(|member| member.is_dead_with_data()).collect();
        let text = first_few(dead.iter().map(|member| missing_text(member.node, members))).join(", ");
        let first = name(dead.first()?.node);
        let (which, removed) = if dead.len() > 1 { ("one", "NAME") } else { ("it", first.as_str()) };
        let start = match dead.iter().filter(|member| self.layout.may_return(member.node)).count() {
            0 => "a node in memory can't return from a crash; check the network",
            count if count < dead.len() => "start those with data on disk again",
            1 => "start it again",
            _ => "start them again",
        };
        let advice =
            if matches!(verdict, MayStop::Needed(Obstacle::NoQuorum(_))) || self.partitions_down() > 0 {
                start.to_owned()
            } else {
                format!("{start}. If {which} is gone for good, run `roundtable remove {removed}`")
            };
        Some(Problem::new(ProblemKind::Missing, text, &advice))
    }

    fn apart(&self) -> Option<Problem> {
        // A member that nobody reaches has just ended, and gossip will soon say so.
        let runs = |node: &NodeId| self.statuses.iter().any(|it| it.node == *node || it.links.contains(node));
        let mut pairs = unlinked(&self.view, &self.statuses);
        pairs.retain(|pair| self.asked != Asked::All || pair.iter().all(runs));
        let [one, other] = pairs.first()?;
        let more = if pairs.len() > 1 { format!(" ({} such pairs)", pairs.len()) } else { String::new() };
        Some(Problem::new(
            ProblemKind::Unlinked,
            format!("no link between {} and {}{more}", name(*one), name(*other)),
            "a firewall or their network keeps them apart, or a node behind a forwarded port needs --announce; \
             `roundtable doctor` there tells more",
        ))
    }
}

/// Why a node gets no copies of blocks.
pub fn refusal_text(node: NodeId, refusal: &BlockRefusal) -> String {
    match refusal {
        BlockRefusal::Full { .. } => format!("{} is too full for more blocks", name(node)),
        BlockRefusal::Disk(why) => format!("{} can't store blocks ({why})", name(node)),
        other => format!("{} refuses blocks ({other})", name(node)),
    }
}

/// What to do about a node that gets no copies of blocks.
pub fn refusal_advice(refusal: &BlockRefusal) -> &'static str {
    match refusal {
        BlockRefusal::Full { .. } => "delete datasets, or free disk space or raise --data-limit there",
        _ => "check the directory `blocks` in its data directory",
    }
}

fn memory(status: &NodeStatus) -> Option<Problem> {
    let node = status.memory.full.then_some(status.node)?;
    let text =
        format!("the memory of {} is full, so its partitions refuse writes that need more", name(node));
    let advice = "delete keys, add a node, or raise --memory-limit there";
    Some(Problem::new(ProblemKind::Memory, text, advice).on([node]))
}

/// Whether a node should be linked with another member. In a large swarm, that is known only of those that share a
/// partition with it.
pub fn needs_link(view: &SwarmView, status: &NodeStatus) -> impl Fn(NodeId) -> bool {
    let is_small = alive(view) <= SMALL_SWARM;
    move |other| is_small || status.replicas.iter().any(|replica| replica.voters.contains(&other))
}

/// The pairs of living members that lack a link, as far as one of the two has answered.
pub fn unlinked(view: &SwarmView, statuses: &[NodeStatus]) -> BTreeSet<[NodeId; 2]> {
    let alive: Vec<NodeId> =
        view.holders().filter(|it| it.state == MemberState::Alive).map(|member| member.node).collect();
    let mut pairs = BTreeSet::new();
    for status @ NodeStatus { node, links, .. } in
        statuses.iter().filter(|status| alive.contains(&status.node))
    {
        let is_needed = needs_link(view, status);
        let others =
            alive.iter().filter(|other| *other != node && is_needed(**other) && !links.contains(other));
        pairs.extend(others.map(|other| [*node.min(other), *node.max(other)]));
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::differences::Differences;
    use crate::health::peers::PeerHealth;
    use crate::layout::Layout;
    use crate::report::testing::{member, node, replica, status, view};
    use roundtable_wire::{PartitionStatus, StorageStatus};

    fn kinds(view: &SwarmView, links: [&[u8]; 3], hidden: &[u8]) -> Vec<ProblemKind> {
        let linked = |(number, links): (u8, &[u8])| NodeStatus {
            links: links.iter().copied().map(node).collect(),
            ..status(number, Vec::new())
        };
        let statuses: Vec<_> = (1..).zip(links).map(linked).collect();
        let mut peers = PeerHealth::default();
        peers.note_dials(&hidden.iter().map(|number| (node(*number), false)).collect::<Vec<_>>());
        let mut checkup = HealthReport::of(view.clone(), statuses, Layout::default(), Differences::default());
        checkup.peers = peers;
        checkup.problems().iter().map(|it| it.kind).collect()
    }

    #[test]
    fn members_behind_firewalls_are_a_problem_only_if_they_hold_data() {
        let (mut view, apart): (_, [&[u8]; 3]) = (view(3), [&[2, 3], &[1], &[1]]);
        assert_eq!(kinds(&view, [&[2, 3], &[1, 3], &[1, 2]], &[]), []);
        assert_eq!(kinds(&view, apart, &[3]), [ProblemKind::Unlinked, ProblemKind::OnlyDialsOut]);
        view.members[2].weight = 0;
        assert_eq!(kinds(&view, apart, &[3]), []);
    }

    #[test]
    fn a_dead_member_is_named_if_it_has_data() {
        let mut view = view(3);
        (view.members[0].state, view.members[0].weight) = (MemberState::Dead, 0);
        view.members[1].state = MemberState::Dead;
        let found = HealthReport::of(view, Vec::new(), Layout::default(), Differences::default()).problems();
        assert!(matches!(&found[..], [one] if one.text.starts_with(&name(node(2)))), "{found:?}");
    }

    /// Three nodes with one partition, which node 1 leads if it has a quorum.
    fn of_three(has_quorum: bool) -> HealthReport {
        let held = PartitionStatus { leader: Some(node(1)), has_quorum, ..replica(0, &[1, 2, 3], (9, 1)) };
        let of =
            |number| NodeStatus { links: (1..=3).map(node).collect(), ..status(number, vec![held.clone()]) };
        let view = SwarmView { partitions: 1, ..view(3) };
        HealthReport::of(view, (1..=3).map(of).collect(), Layout::default(), Differences::default())
    }

    #[test]
    fn damage_is_a_lost_quorum_only_if_the_sound_replicas_cannot_elect() {
        for (damaged, asked, is_lost) in [
            (0, Asked::All, false),
            (1, Asked::All, false),
            (2, Asked::All, true),
            (2, Asked::OwnNode, false),
        ] {
            let mut checkup = of_three(false);
            checkup.asked = asked;
            for status in &mut checkup.statuses[..damaged] {
                status.replicas[0].damaged = true;
            }
            let kinds: Vec<_> = checkup.problems().iter().map(|problem| problem.kind).collect();
            assert_eq!(
                kinds,
                Vec::from_iter(is_lost.then_some(ProblemKind::NoQuorum)),
                "{damaged}, {asked:?}"
            );
        }
    }

    #[test]
    fn a_full_disk_stops_writes_beside_a_dead_damaged_or_unlinked_voter_but_not_a_late_one() {
        let with = |change: fn(&mut HealthReport)| {
            let mut checkup = of_three(true);
            checkup.statuses[1].storage = Some(StorageStatus { full: true, ..StorageStatus::default() });
            change(&mut checkup);
            (checkup.partitions_without_room(), checkup.causes_without_room())
        };
        let [full, third] = [2, 3].map(|number| name(node(number)));
        assert_eq!(with(|_| {}).0, 0);
        assert_eq!(with(|it| drop(it.statuses.pop())).0, 0);
        assert_eq!(with(|it| it.statuses[0].links.retain(|other| *other != node(2))).0, 0);
        let (count, causes) = with(|it| it.statuses[0].links.retain(|other| *other != node(3)));
        assert!(count == 1 && causes.ends_with("have no link with each other"), "{causes}");
        let dead = with(|it| it.view.members[2].state = MemberState::Dead);
        assert_eq!(dead, (1, format!("the disk is full or hangs on {full}, and {third} is down")));
        assert!(
            with(|it| it.statuses[2].replicas[0].damaged = true).1.ends_with(&format!("damaged on {third}"))
        );
    }

    #[test]
    fn the_removal_of_a_dead_member_is_advised_only_with_a_quorum() {
        for has_quorum in [true, false] {
            let mut checkup = of_three(has_quorum);
            checkup.view.members[2].state = MemberState::Dead;
            checkup.statuses.pop();
            let dead = checkup.problems().into_iter().find(|it| it.kind == ProblemKind::Missing).unwrap();
            assert!(dead.advice.starts_with("start it again"), "{dead}");
            assert_eq!(dead.advice.contains(&format!("`roundtable remove {}`", name(node(3)))), has_quorum);
        }
    }

    #[test]
    fn a_large_swarm_lacks_only_the_links_within_a_partition() {
        let swarm = |members| SwarmView { members: (1..=members).map(member).collect(), ..view(1) };
        let statuses =
            [NodeStatus { links: vec![node(2)], ..status(1, vec![replica(0, &[1, 2, 3], (1, 1))]) }];
        assert_eq!(unlinked(&swarm(16), &statuses).len(), 14);
        assert_eq!(unlinked(&swarm(17), &statuses), [[node(1), node(3)]].into());
    }
}
