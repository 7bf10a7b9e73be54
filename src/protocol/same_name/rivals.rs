//! Keeps the evidence of each [`SwarmConflict`]. A conflict is with a *rival*, which is anything that clients could
//! mistake for this node's swarm: a second swarm with the same name, a restored copy, a swarm with a newer secret, or a
//! twin (a second process with a node's id). If the rival *prevails*, clients should use it instead.
//!
//! A swarm with a newer secret prevails, unless this swarm has a quorum and doesn't know the node that refuses the
//! connection: that node is in a second swarm or a copy.
//!
//! Evidence expires unless it is repeated, so a warning ends soon after its cause.
//!
//! **A node that yields to a rival refuses writes and locks.** For a second swarm, the refusal lasts as long as that
//! swarm's claims (`second_swarms`). A twin that has given way has an outdated copy of a disk, so it refuses until an operator reinstates
//! it.

use std::cmp::Reverse;
use std::time::Duration;

use crate::{Creation, HELLO_INTERVAL, NodeEvent, Output, Protocol, Stage};
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_wire::conflicts::{refusal, warning};
use roundtable_wire::{ConflictKind, MAX_RIVALS, Member as _, Request, SwarmConflict};

/// How long a conflicting swarm or twin is remembered after a report of it. Reports repeat with each hello.
pub(super) const SEEN_TTL: Duration = HELLO_INTERVAL.saturating_mul(3);
/// How long a refused connection counts: longer than the longest backoff between two dials.
const REFUSED_TTL: Duration = Duration::from_secs(90);

/// This node's evidence of conflicts with other swarms or processes that clients could mistake for its own swarm. It
/// has at most [`MAX_RIVALS`] entries, the latest last.
#[derive(Debug, Default)]
pub(super) struct KnownConflicts(Vec<Evidence>);

#[derive(Debug)]
struct Evidence {
    rival: SwarmConflict,
    /// If this node learned of the rival because a connection was refused, the node at the other end of that
    /// connection. A later link with that node shows that there is no conflict.
    peer: Option<NodeId>,
    until: Timestamp,
}

impl KnownConflicts {
    /// Records evidence of a conflict. Returns whether no conflict of that kind and outcome was known.
    fn note(&mut self, rival: SwarmConflict, peer: Option<NodeId>, now: Timestamp) -> bool {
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

    pub(super) fn forget(&mut self, kind: ConflictKind) {
        self.0.retain(|evidence| evidence.rival.kind != kind);
    }

    /// The current conflicts, one of each kind, and first those in which the rival prevails. `judged` gets each
    /// conflict with its peer, and returns the conflict as it counts now.
    fn current(
        &self,
        now: Timestamp,
        judged: impl Fn(SwarmConflict, Option<NodeId>) -> SwarmConflict,
    ) -> Vec<SwarmConflict> {
        let mut rivals: Vec<SwarmConflict> =
            self.0.iter().filter(|it| now < it.until).map(|it| judged(it.rival, it.peer)).collect();
        rivals.sort_by_key(|rival| (rival.kind, !rival.prevails, Reverse(rival.host)));
        rivals.dedup_by_key(|rival| rival.kind);
        rivals.sort_by_key(|rival| !rival.prevails);
        rivals
    }
}

impl Protocol {
    pub(crate) fn rivals(&self, now: Timestamp) -> Vec<SwarmConflict> {
        let mut rivals = self.same_name.rivals.current(now, |rival, peer| self.judged(rival, peer, now));
        if let Some(winner) = self.yields_to(now) {
            rivals.retain(|rival| rival.kind != winner.kind);
            rivals.insert(0, winner);
            rivals.truncate(MAX_RIVALS);
        }
        rivals
    }

    /// The twin or the other swarm because of which this node refuses writes and locks.
    fn yields_to(&self, now: Timestamp) -> Option<SwarmConflict> {
        self.same_name.given_way_to.or_else(|| self.same_name.second_swarms.yields_to(now))
    }

    /// The reason for refusing a write because this node yields to a twin or another swarm. `None`: the request may be
    /// served.
    pub(crate) fn refusal_of(&self, request: &Request, now: Timestamp) -> Option<String> {
        let rival = self.yields_to(now)?;
        let Request::Write { swarm, operation, .. } = request else { return None };
        // A client of the other swarm must hear that this is not its swarm, and so try another node.
        let is_ours = self.swarm_id().is_some_and(|ours| ours.depth_in(*swarm).is_some());
        (is_ours && operation.is_change_by_client()).then(|| refusal(&rival, |node| self.name_of(node)))
    }

    /// Restores, after a restart, that this node has given way to a twin: a second process with its id.
    pub fn resume_twin(&mut self, twin: Option<SwarmConflict>, now: Timestamp) {
        self.same_name.given_way_to = twin;
        if let Some(twin) = twin {
            self.report(twin, now);
        }
    }

    /// Lets a node that has given way to a twin serve again. Returns whether it had given way.
    pub(crate) fn forget_twin(&mut self) -> bool {
        let Some(twin) = self.same_name.given_way_to.take() else { return false };
        self.same_name.rivals.forget(twin.kind);
        self.outputs.push_back(Output::SaveTwin(None));
        true
    }

    /// Decides whether a swarm with a newer secret prevails. The evidence of a refused connection can outlast an
    /// outage, so each call decides again.
    fn judged(&self, rival: SwarmConflict, peer: Option<NodeId>, now: Timestamp) -> SwarmConflict {
        match (rival.kind, peer, &self.stage) {
            (ConflictKind::NewerSecret, Some(peer), Stage::Serving(swarm)) => {
                SwarmConflict { prevails: swarm.members().knows(peer) || self.is_cut_off(now), ..rival }
            }
            _ => rival,
        }
    }

    /// Records a conflict with another swarm or a twin. If the conflict caused a refused connection, `peer` is the node
    /// at its other end.
    pub fn note_rival(&mut self, rival: SwarmConflict, peer: Option<NodeId>, now: Timestamp) {
        if let Stage::Searching(search) = &mut self.stage
            && rival.kind == ConflictKind::NewerSecret
        {
            self.config.creation = Creation::Never;
            search.never_create();
        }
        let rival = self.judged(rival, peer, now);
        if rival.kind == ConflictKind::Twin(self.me) && self.same_name.given_way_to.is_some() {
            return;
        }
        if rival.kind == ConflictKind::Twin(self.me) && rival.prevails {
            self.same_name.given_way_to = Some(rival);
            self.outputs.push_back(Output::SaveTwin(Some(rival)));
        }
        if self.same_name.rivals.note(rival, peer, now) {
            self.report(rival, now);
        }
        if let (ConflictKind::NewerSecret, Some(peer)) = (rival.kind, peer) {
            self.note_outdated(peer, now);
        }
    }

    /// Describes a node for people: its name if that is known, and the end of its id.
    fn name_of(&self, node: NodeId) -> String {
        let name = self.names().into_iter().find(|(named, _)| *named == node);
        node.with_name(&name.map_or_default(|(_, name)| String::from(name)))
    }

    fn report(&mut self, rival: SwarmConflict, now: Timestamp) {
        let warning = warning(&rival, self.view(now).ok().as_ref(), |node| self.name_of(node));
        self.outputs.push_back(Output::Event(NodeEvent::Rival { warning, prevails: rival.prevails }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::id::SwarmId;

    fn node(number: u8) -> NodeId {
        NodeId::from_public_key([number; 32])
    }

    #[test]
    fn evidence_is_reported_once_and_ends_with_its_cause() {
        let (mut rivals, now) = (KnownConflicts::default(), Timestamp::ZERO);
        let swarm = SwarmConflict { kind: ConflictKind::Swarm(SwarmId(1)), host: None, prevails: false };
        let secret = SwarmConflict { kind: ConflictKind::NewerSecret, host: None, prevails: true };
        assert!(rivals.note(swarm, None, now) && rivals.note(secret, Some(node(1)), now));
        assert!(!rivals.note(secret, Some(node(2)), now));
        assert_eq!(rivals.current(now, |it, _| it), [secret, swarm]);
        rivals.link_up(node(1));
        assert_eq!(rivals.current(now + SEEN_TTL, |it, _| it), [secret]);
        rivals.link_up(node(2));
        assert_eq!(rivals.current(now, |it, _| it), [swarm]);
    }
}
