//! Keeps track of conflicts ([`Rival`]): second swarms, and second processes with one node id.
//!
//! Nothing can merge them, so both sides report them, and one side stops being ready. Of two swarms, the one with more
//! members prevails, and only then the older one: a machine that boots with a new disk often has a wrong clock, and must
//! not take a whole swarm out of its load balancer. Only the `remains` of a lost swarm yield whatever their number.
//!
//! A newer secret prevails, unless this swarm has a quorum and doesn't know the node that refuses: that is another swarm.
//!
//! Evidence expires unless it is repeated, so a warning ends soon after its cause.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::time::Duration;

use super::remains::Relation;
use super::{Core, Creation, HELLO_INTERVAL, NodeEvent, Output, Stage};
use roundtable_client::net::ip_in;
use roundtable_client::report::rivals::warning;
use roundtable_core::gossip::MemberState;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{Hello, MAX_RIVALS, Member as _, Message, Rival, RivalKind};

/// How long a conflict is remembered after a report. Reports repeat with each hello.
const SEEN_TTL: Duration = HELLO_INTERVAL.saturating_mul(3);
/// How long a refused connection counts: longer than the longest pause between two dials.
const REFUSED_TTL: Duration = Duration::from_secs(90);

/// A [`Message::OtherSwarm`] and its sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SwarmReport {
    pub(super) from: NodeId,
    pub(super) swarm: SwarmId,
    pub(super) size: u32,
    pub(super) host: Option<IpAddr>,
}

/// The evidence that a node has, the latest last; at most [`MAX_RIVALS`].
#[derive(Debug, Default)]
pub(super) struct SwarmConflicts(Vec<Evidence>);

#[derive(Debug)]
struct Evidence {
    rival: Rival,
    /// The other end of a refused connection. A link with it disproves the evidence.
    peer: Option<NodeId>,
    until: Timestamp,
}

impl SwarmConflicts {
    /// Returns whether it is news.
    fn note(&mut self, rival: Rival, peer: Option<NodeId>, now: Timestamp) -> bool {
        self.0.retain(|old| now < old.until);
        let is_like = |old: &Evidence| (old.rival.kind, old.rival.prevails) == (rival.kind, rival.prevails);
        let is_news = !self.0.iter().any(is_like);
        self.0.retain(|old| (old.rival.kind, old.rival.host, old.peer) != (rival.kind, rival.host, peer));
        if self.0.len() >= MAX_RIVALS {
            self.0.remove(0);
        }
        self.0.push(Evidence {
            rival,
            peer,
            until: now + if peer.is_some() { REFUSED_TTL } else { SEEN_TTL },
        });
        is_news
    }

    pub(super) fn link_up(&mut self, node: NodeId) {
        self.0.retain(|evidence| evidence.peer != Some(node));
    }

    pub(super) fn forget(&mut self, kind: RivalKind) {
        self.0.retain(|evidence| evidence.rival.kind != kind);
    }

    /// One of each kind, those that prevail first. `judged` gets each with its peer, and says how it counts now.
    fn current(&self, now: Timestamp, judged: impl Fn(Rival, Option<NodeId>) -> Rival) -> Vec<Rival> {
        let mut conflicts: Vec<Rival> =
            self.0.iter().filter(|it| now < it.until).map(|it| judged(it.rival, it.peer)).collect();
        conflicts.sort_by_key(|rival| (rival.kind, !rival.prevails, Reverse(rival.host)));
        conflicts.dedup_by_key(|rival| rival.kind);
        conflicts.sort_by_key(|rival| !rival.prevails);
        conflicts
    }
}

/// Of two swarms, the one with the lower rank prevails.
fn rank(swarm: SwarmId, size: u32) -> impl Ord {
    (Reverse(size), swarm.date(), swarm)
}

impl Core {
    pub(super) fn conflicts(&self, now: Timestamp) -> Vec<Rival> {
        self.swarm_conflicts.current(now, |rival, peer| self.judged(rival, peer, now))
    }

    /// Decides whether a newer secret prevails. A refusal outlasts an outage, so each look decides anew.
    fn judged(&self, rival: Rival, peer: Option<NodeId>, now: Timestamp) -> Rival {
        match (rival.kind, peer, &self.stage) {
            (RivalKind::NewerSecret, Some(peer), Stage::Serving(swarm)) => {
                Rival { prevails: swarm.members().knows(peer) || self.is_cut_off(now), ..rival }
            }
            _ => rival,
        }
    }

    /// Notes a conflicting swarm or process. `peer`: a connection with this node was refused because of it.
    pub(crate) fn note_swarm_conflict(&mut self, rival: Rival, peer: Option<NodeId>, now: Timestamp) {
        if let Stage::Searching(search) = &mut self.stage
            && rival.kind == RivalKind::NewerSecret
        {
            self.config.creation = Creation::Never;
            search.never_create();
        }
        let rival = self.judged(rival, peer, now);
        if self.swarm_conflicts.note(rival, peer, now) {
            let warning = warning(&rival, self.view(now).ok().as_ref());
            self.outputs.push_back(Output::Event(NodeEvent::Rival { warning, prevails: rival.prevails }));
        }
    }

    /// Tells the linked nodes of other swarms about this one, if both hold data.
    pub(super) fn tell_other_swarms(&mut self, now: Timestamp) {
        let Some(swarm) = self.swarm_id().filter(|_| !self.empty) else { return };
        let theirs = |hello: &Hello| hello.swarm().filter(|theirs| *theirs != swarm && !hello.empty);
        let others = self.peers.iter().filter_map(|(node, hello)| Some((*node, theirs(hello.as_ref()?)?)));
        for (to, theirs) in others.collect::<Vec<_>>() {
            let size = if self.may_be_copy(theirs) && self.is_cut_off(now) { 0 } else { self.size(now) };
            let host = self.config.addresses.iter().find_map(|it| ip_in(it));
            if self.link_level(to).reports_other_swarms() {
                self.outputs
                    .push_back(Output::Send { to, message: Message::OtherSwarm { swarm, size, host } });
            } else {
                // A node below level 3 doesn't report its swarm's size.
                self.hear_of_swarm(SwarmReport { from: to, swarm: theirs, size: 0, host: None }, now);
            }
        }
    }

    /// Handles [`Message::OtherSwarm`].
    pub(super) fn hear_of_swarm(&mut self, report: SwarmReport, now: Timestamp) {
        let SwarmReport { from, swarm, size, host } = report;
        let Some(ours) = self.joined_swarm().filter(|ours| *ours != swarm) else { return };
        match self.relations.get_mut(&swarm) {
            Some(Relation::Unknown(waiting)) => return *waiting = Some(report),
            Some(Relation::Copy { size: known, .. }) => return *known = size,
            Some(Relation::Unrelated) | None => {}
        }
        let prevails = self.is_outranked_by(swarm, size, now);
        self.note_swarm_conflict(Rival { kind: RivalKind::Swarm(swarm), host, prevails }, None, now);
        // Pass on only first-hand reports, and only those of one member of that swarm, to avoid duplicates.
        if self.linked_members(swarm).first() == Some(&from) {
            for to in self.linked_members(ours) {
                self.outputs
                    .push_back(Output::Send { to, message: Message::OtherSwarm { swarm, size, host } });
            }
        }
    }

    pub(super) fn is_outranked_by(&self, theirs: SwarmId, size: u32, now: Timestamp) -> bool {
        self.joined_swarm().is_some_and(|ours| rank(theirs, size) < rank(ours, self.size(now)))
    }

    fn size(&self, now: Timestamp) -> u32 {
        let members = self.view(now).map(|view| view.members).unwrap_or_default();
        members.iter().map(|member| u32::from(member.holds_data() && member.state != MemberState::Left)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::node;
    use roundtable_core::id::KeyRule;

    #[test]
    fn the_larger_swarm_prevails_and_then_the_older() {
        let undated = SwarmId::new(u128::MAX);
        let (old, new) = (undated.dated(1_000), SwarmId::new(0).dated(2_000));
        assert_eq!((undated.date(), old.date(), old.key_rule()), (None, Some(1), KeyRule::Tag));
        assert!([rank(new, 3), rank(undated, 1), rank(old, 1), rank(new, 1)].is_sorted());
    }

    #[test]
    fn evidence_is_reported_once_and_ends_with_its_cause() {
        let (mut conflicts, now) = (SwarmConflicts::default(), Timestamp::ZERO);
        let swarm = Rival { kind: RivalKind::Swarm(SwarmId(1)), host: None, prevails: false };
        let secret = Rival { kind: RivalKind::NewerSecret, host: None, prevails: true };
        assert!(conflicts.note(swarm, None, now) && conflicts.note(secret, Some(node(1)), now));
        assert!(!conflicts.note(secret, Some(node(2)), now));
        assert_eq!(conflicts.current(now, |it, _| it), [secret, swarm]);
        conflicts.link_up(node(1));
        assert_eq!(conflicts.current(now + SEEN_TTL, |it, _| it), [secret]);
        conflicts.link_up(node(2));
        assert_eq!(conflicts.current(now, |it, _| it), [swarm]);
    }
}
