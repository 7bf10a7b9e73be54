//! The standing problems of a swarm, each with its advice. Every command and page that shows them prints from this list.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;

use super::checkup::{Checkup, refuses_writes};
use super::inbound::CURE;
use super::may_stop::{MayStop, Obstacle};
use crate::report::rivals;
use crate::report::units::{first_few, partitions};
use crate::report::view::{alive, missing_text, name};
use roundtable_core::gossip::{MemberState, SMALL_SWARM};
use roundtable_core::id::NodeId;
use roundtable_core::wire::{Diagnosis, NodeStatus, SwarmView};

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
    /// The disk of a member is full or hangs.
    Disk,
    /// A member has reached its memory limit.
    Memory,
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
            ProblemKind::Disk => "disk",
            ProblemKind::Memory => "memory",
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

impl Checkup {
    /// The problems that follow from the facts, the gravest first.
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Problem::of_rivals(&self.diagnosis, Some(&self.view));
        problems
            .extend([self.no_quorum(), self.differing(), self.dead(), self.apart()].into_iter().flatten());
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

    /// How many partitions have a leader, but too few voters whose disks take writes.
    pub fn partitions_without_room(&self) -> usize {
        let is_full = |node| self.statuses.iter().any(|status| status.node == node && refuses_writes(status));
        let led = self.statuses.iter().flat_map(NodeStatus::led);
        led.filter(|replica| !replica.quorum().is_met_by(|voter| !is_full(voter))).count()
    }

    fn no_quorum(&self) -> Option<Problem> {
        let MayStop::Needed(Obstacle::NoQuorum(count)) = self.health().node else { return None };
        let (loss, text) = (self.quorum_loss(), format!("{} without a quorum", partitions(count)));
        (!loss.missing().is_empty()).then(|| Problem::new(ProblemKind::NoQuorum, text, &loss.advice()))
    }

    fn differing(&self) -> Option<Problem> {
        let count = Some(self.differences.count()).filter(|count| *count > 0)?;
        let text = format!("the replicas of {} differ, so writes may be lost", partitions(count));
        let advice = "`roundtable verify` shows which, and what to do";
        Some(Problem::new(ProblemKind::Differing, text, advice).on(self.differences.nodes()))
    }

    fn disk(&self, status: &NodeStatus) -> Option<Problem> {
        let node = refuses_writes(status).then_some(status.node)?;
        let (state, advice) = match self.hangs.get(&node) {
            Some(false) => ("is full", "free space there"),
            Some(true) => ("hangs", "check the disk and the kernel's log there"),
            None => ("is full or hangs", "`roundtable members` says which. If it is full, free space there"),
        };
        let text = format!("the disk of {} {state}, so that node stores no writes", name(node));
        Some(Problem::new(ProblemKind::Disk, text, advice).on([node]))
    }

    /// A member without data may end at any time.
    fn dead(&self) -> Option<Problem> {
        let members = &self.view.members;
        let dead: Vec<_> = members
            .iter()
            .filter(|member| member.state == MemberState::Dead && member.holds_data())
            .collect();
        let text = first_few(dead.iter().map(|member| missing_text(member.node, members))).join(", ");
        let advice = "`roundtable members` shows the state of each";
        (!dead.is_empty()).then(|| Problem::new(ProblemKind::Missing, text, advice))
    }

    fn apart(&self) -> Option<Problem> {
        let pairs = unlinked(&self.view, &self.statuses);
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
    use crate::health::layout::Layout;
    use crate::health::peers::PeerHealth;
    use crate::report::testing::{member, node, replica, status, view};

    fn kinds(view: &SwarmView, links: [&[u8]; 3], hidden: &[u8]) -> Vec<ProblemKind> {
        let linked = |(number, links): (u8, &[u8])| NodeStatus {
            links: links.iter().copied().map(node).collect(),
            ..status(number, Vec::new())
        };
        let statuses: Vec<_> = (1..).zip(links).map(linked).collect();
        let mut peers = PeerHealth::default();
        peers.note_dials(&hidden.iter().map(|number| (node(*number), false)).collect::<Vec<_>>());
        let checkup = Checkup::of(view.clone(), statuses, Layout::default(), Differences::default());
        Checkup { peers, ..checkup }.problems().iter().map(|it| it.kind).collect()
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
        let found = Checkup::of(view, Vec::new(), Layout::default(), Differences::default()).problems();
        assert!(matches!(&found[..], [one] if one.text.starts_with(&name(node(2)))), "{found:?}");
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
