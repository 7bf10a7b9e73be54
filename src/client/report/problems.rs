//! The standing problems of a swarm, each with its advice. Every command that shows them prints from this list.

use std::collections::BTreeSet;
use std::fmt;

use super::inbound::CURE;
use super::peers::PeerHealth;
use super::rivals;
use super::units::first_few;
use super::view::{missing_text, name, needs_link};
use roundtable_core::gossip::MemberState;
use roundtable_core::id::NodeId;
use roundtable_core::wire::{Diagnosis, NodeStatus, SwarmView};

/// Something that stays wrong until a user acts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub kind: ProblemKind,
    pub text: String,
    pub advice: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProblemKind {
    /// A second swarm, or a twin of a node.
    Rival,
    /// Members are dead.
    Missing,
    /// Members lack a link that they need.
    Unlinked,
    /// A member is unsteady or far, or has a slow disk.
    Weak,
    /// Other machines cannot dial this member, which holds data.
    OnlyDialsOut(NodeId),
    /// A node has no swarm, and no member answers at the addresses that it joins.
    NoMember,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, text, advice } = self;
        match kind {
            ProblemKind::Rival => write!(f, "WARNING: {text}. {advice}"),
            ProblemKind::NoMember => write!(f, "{text}; {advice}"),
            _ => write!(f, "{text}: {advice}"),
        }
    }
}

/// The problems that follow from the answers to `Diagnose`, `Status` and `ListPeers`. Without a `view`, the node has no
/// swarm or has not told.
pub fn problems(
    diagnosis: &Diagnosis,
    view: Option<&SwarmView>,
    statuses: &[NodeStatus],
    peers: &PeerHealth,
) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |kind, text, advice: &str| problems.push(Problem { kind, text, advice: advice.to_owned() });
    if let Some(view) = view {
        let dead = view.members.iter().filter(|member| member.state == MemberState::Dead);
        let dead: Vec<_> = dead.map(|member| missing_text(member.node, &view.members)).collect();
        if !dead.is_empty() {
            let text = first_few(dead.into_iter()).join(", ");
            add(ProblemKind::Missing, text, "`roundtable members` shows the state of each");
        }
        let pairs = unlinked(view, statuses);
        if let Some([one, other]) = pairs.first() {
            let more = if pairs.len() > 1 { format!(" ({} such pairs)", pairs.len()) } else { String::new() };
            add(
                ProblemKind::Unlinked,
                format!("no link between {} and {}{more}", name(*one), name(*other)),
                "a firewall or their network keeps them apart, or a node behind a forwarded port needs --announce; \
                 `roundtable doctor` there tells more",
            );
        }
        for node in view.holders().map(|member| member.node) {
            let health = peers.of(node);
            if let Some((trouble, advice)) = health.trouble() {
                add(ProblemKind::Weak, format!("{} {trouble}", name(node)), advice);
            }
            if health.can_be_dialled == Some(false) {
                add(
                    ProblemKind::OnlyDialsOut(node),
                    format!("other machines cannot dial {}", name(node)),
                    CURE,
                );
            }
        }
    }
    for rival in &diagnosis.rivals {
        add(ProblemKind::Rival, rivals::cause(rival), &rivals::cure(rival, view));
    }
    problems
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
    use crate::report::testing::{member, node, replica, status, view};

    fn kinds(view: &SwarmView, links: [&[u8]; 3], hidden: &[u8]) -> Vec<ProblemKind> {
        let linked = |(number, links): (u8, &[u8])| NodeStatus {
            links: links.iter().copied().map(node).collect(),
            ..status(number, Vec::new())
        };
        let statuses: Vec<_> = (1..).zip(links).map(linked).collect();
        let mut peers = PeerHealth::default();
        peers.note_dials(&hidden.iter().map(|number| (node(*number), false)).collect::<Vec<_>>());
        problems(&Diagnosis::default(), Some(view), &statuses, &peers).iter().map(|it| it.kind).collect()
    }

    #[test]
    fn members_behind_firewalls_are_a_problem_only_if_they_hold_data() {
        let (mut view, apart): (_, [&[u8]; 3]) = (view(3), [&[2, 3], &[1], &[1]]);
        assert_eq!(kinds(&view, [&[2, 3], &[1, 3], &[1, 2]], &[]), []);
        assert_eq!(kinds(&view, apart, &[3]), [ProblemKind::Unlinked, ProblemKind::OnlyDialsOut(node(3))]);
        view.members[2].weight = 0;
        assert_eq!(kinds(&view, apart, &[3]), []);
    }

    #[test]
    fn a_dead_member_is_named() {
        let mut view = view(3);
        view.members[1].state = MemberState::Dead;
        let found = problems(&Diagnosis::default(), Some(&view), &[], &PeerHealth::default());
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
