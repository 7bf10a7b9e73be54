//! Keeps the evidence of each [`Rival`]: a second swarm, a copy, a swarm with a newer secret, or a twin.
//!
//! A newer secret prevails, unless this swarm has a quorum and doesn't know the node that refuses: that node is in a
//! second swarm or a copy.
//!
//! Evidence expires unless it is repeated, so a warning ends soon after its cause.

use std::cmp::Reverse;
use std::time::Duration;

use crate::protocol::{Core, Creation, HELLO_INTERVAL, NodeEvent, Output, Stage};
use roundtable_client::report::rivals::warning;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{MAX_RIVALS, Member as _, Rival, RivalKind};

/// How long a rival is remembered after a report. Reports repeat with each hello.
const SEEN_TTL: Duration = HELLO_INTERVAL.saturating_mul(3);
/// How long a refused connection counts: longer than the longest pause between two dials.
const REFUSED_TTL: Duration = Duration::from_secs(90);

/// The evidence that a node has, the latest last; at most [`MAX_RIVALS`].
#[derive(Debug, Default)]
pub(super) struct Rivals(Vec<Evidence>);

#[derive(Debug)]
struct Evidence {
    rival: Rival,
    /// The other end of a refused connection. A link with it disproves the evidence.
    peer: Option<NodeId>,
    until: Timestamp,
}

impl Rivals {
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
        let mut rivals: Vec<Rival> =
            self.0.iter().filter(|it| now < it.until).map(|it| judged(it.rival, it.peer)).collect();
        rivals.sort_by_key(|rival| (rival.kind, !rival.prevails, Reverse(rival.host)));
        rivals.dedup_by_key(|rival| rival.kind);
        rivals.sort_by_key(|rival| !rival.prevails);
        rivals
    }
}

impl Core {
    pub(in crate::protocol) fn rivals(&self, now: Timestamp) -> Vec<Rival> {
        self.same_name.rivals.current(now, |rival, peer| self.judged(rival, peer, now))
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

    /// Notes a rival. `peer`: a connection with this node was refused because of it.
    pub(crate) fn note_rival(&mut self, rival: Rival, peer: Option<NodeId>, now: Timestamp) {
        if let Stage::Searching(search) = &mut self.stage
            && rival.kind == RivalKind::NewerSecret
        {
            self.config.creation = Creation::Never;
            search.never_create();
        }
        let rival = self.judged(rival, peer, now);
        if self.same_name.rivals.note(rival, peer, now) {
            let warning = warning(&rival, self.view(now).ok().as_ref());
            self.outputs.push_back(Output::Event(NodeEvent::Rival { warning, prevails: rival.prevails }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::node;
    use roundtable_core::id::SwarmId;

    #[test]
    fn evidence_is_reported_once_and_ends_with_its_cause() {
        let (mut rivals, now) = (Rivals::default(), Timestamp::ZERO);
        let swarm = Rival { kind: RivalKind::Swarm(SwarmId(1)), host: None, prevails: false };
        let secret = Rival { kind: RivalKind::NewerSecret, host: None, prevails: true };
        assert!(rivals.note(swarm, None, now) && rivals.note(secret, Some(node(1)), now));
        assert!(!rivals.note(secret, Some(node(2)), now));
        assert_eq!(rivals.current(now, |it, _| it), [secret, swarm]);
        rivals.link_up(node(1));
        assert_eq!(rivals.current(now + SEEN_TTL, |it, _| it), [secret]);
        rivals.link_up(node(2));
        assert_eq!(rivals.current(now, |it, _| it), [swarm]);
    }
}
