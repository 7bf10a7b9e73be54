//! Failure detection for neighbours that cannot dial each other, such as containers without a published port.
//!
//! A missing link with a neighbour that cannot be dialled says nothing about its health. So a node sends a list of the
//! living neighbours that it cannot reach to the members that it is linked with, its *witnesses*. Each witness responds
//! with the listed neighbours that it has a link with, and the node doesn't suspect those neighbours. For a while, the
//! node and the witness also *stand in* as each other's neighbours: they keep their link, watch it, and pass changes
//! on. So every member is watched by one that can reach it.
//!
//! In a small swarm, all members are neighbours. SWIM's indirect probes don't help there, because they go to random
//! members, which may be out of reach too. So a probe of a member without a link counts for nothing.
//!
//! A node sends these messages only from [level](roundtable_core::level) 6 of the swarm's protocol.

use std::time::Duration;

use foca::Timer;

use super::Membership;
use super::sparse::LINK_LIMIT;
use crate::identity::{Gossip, Identity};
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;

/// How long a neighbour has no link before this node asks its witnesses whether they reach that neighbour, and the time
/// between two of those requests. Two responses may be lost within [`LINK_LIMIT`].
const ASK_INTERVAL: Duration = Duration::from_secs(3);

/// The state of this node's requests to *witnesses* in a large swarm: linked members that it asks whether they can
/// reach the neighbours that it cannot.
#[derive(Debug, Default)]
pub(super) struct Witnesses {
    /// The members that this node temporarily treats as gossip neighbours, each with the time at which that ends. A
    /// member is added when it asks this node, or responds to this node's question, about links with neighbours that
    /// the asking node cannot reach.
    stand_ins: VecMap<NodeId, Timestamp>,
    /// When this node last asked its linked members whether they can reach the gossip neighbours that it cannot reach
    /// itself. `None`: there is no unreachable neighbour to ask about.
    asked: Option<Timestamp>,
}

impl Witnesses {
    pub(super) fn stand_ins(&self) -> impl Iterator<Item = NodeId> {
        self.stand_ins.keys().copied()
    }

    pub(super) fn stands_in(&self, node: NodeId) -> bool {
        self.stand_ins.contains_key(&node)
    }
}

impl Membership {
    /// Whether this node has neighbours that it cannot reach, and so needs links with others.
    pub fn needs_witnesses(&self) -> bool {
        self.sparse.as_ref().is_some_and(|sparse| sparse.witnesses.asked.is_some())
    }

    fn has_witnesses(&self) -> bool {
        self.level.has_witnesses() && !self.is_listening() && !planted(Mutation::UnreachedAccused)
    }

    /// Whether this timer would continue the probe of a member without a link. Without it, foca drops that probe.
    pub(super) fn probes_unreached(&self, timer: &Timer<Identity>) -> bool {
        matches!(timer, Timer::SendIndirectProbe { probed_id, .. } if !self.links.contains(&probed_id.node))
            && self.has_witnesses()
    }

    /// Asks the witnesses about the neighbours without a link, if that is due.
    pub(super) fn ask_witnesses(&mut self, now: Timestamp) {
        if !self.has_witnesses() {
            return;
        }
        let (unreached, witnesses) = match self.sparse {
            Some(_) => (self.unreached_neighbours(now), self.listeners()),
            None => (self.unreached_members(now), self.links.iter().copied().collect()),
        };
        if !unreached.is_empty() {
            let question = Gossip::Unreached(unreached);
            for witness in witnesses {
                self.send(witness, &question);
            }
        }
    }

    /// The members of a small swarm about which this node should now ask its witnesses. Each member without a link
    /// becomes suspect unless a witness reports in time that it reaches the member.
    fn unreached_members(&mut self, now: Timestamp) -> Vec<NodeId> {
        let unlinked: Vec<NodeId> = self.others_present().filter(|node| !self.links.contains(node)).collect();
        self.suspect_at.retain(|node, _| unlinked.contains(node));
        let mut unreached = Vec::new();
        let mut is_due = false;
        for node in unlinked {
            let left = self.suspect_at.entry(node).or_insert(now + LINK_LIMIT).since(now);
            // A link that has just broken is evidence, and a witness may not have noticed the end of its own yet.
            if left > self.config.probe_rtt {
                unreached.push(node);
                is_due |= left + ASK_INTERVAL <= LINK_LIMIT;
            }
        }
        if is_due { unreached } else { Vec::new() }
    }

    /// The neighbours in a large swarm about which this node should now ask its witnesses, because it has no link with
    /// them.
    fn unreached_neighbours(&mut self, now: Timestamp) -> Vec<NodeId> {
        let Some(sparse) = &mut self.sparse else { return Vec::new() };
        let state = |node: &NodeId| self.records.get(node).map(|record| record.member.state);
        sparse
            .witnesses
            .stand_ins
            .retain(|node, until| now < *until && state(node).is_some_and(MemberState::is_present));
        if sparse.witnesses.asked.is_some_and(|asked| now.since(asked) < ASK_INTERVAL) {
            return Vec::new();
        }
        let is_unreached = |(node, since): &(&NodeId, &Timestamp)| {
            !self.links.contains(node)
                && now.since(**since) >= ASK_INTERVAL
                && state(node) == Some(MemberState::Alive)
        };
        let unreached: Vec<NodeId> =
            sparse.neighbours.iter().filter(is_unreached).map(|(node, _)| *node).collect();
        sparse.witnesses.asked = (!unreached.is_empty()).then_some(now);
        unreached
    }

    /// Acts as a witness: responds with those of the sender's `unreached` members that this node has a link with.
    pub(super) fn handle_unreached(&mut self, from: NodeId, mut unreached: Vec<NodeId>, now: Timestamp) {
        self.stand_in(from, now);
        unreached.retain(|node| self.links.contains(node));
        self.send(from, &Gossip::Reached(unreached));
    }

    /// Handles a witness's response: postpones the accusation of the members that it has `reached`.
    pub(super) fn handle_reached(&mut self, from: NodeId, reached: &[NodeId], now: Timestamp) {
        self.stand_in(from, now);
        for (_, accuse_at) in self.suspect_at.iter_mut().filter(|(node, _)| reached.contains(node)) {
            *accuse_at = (*accuse_at).max(now + LINK_LIMIT);
        }
        if self.sparse.is_none() {
            // Gossip goes to random members, so a node with few links misses some of it.
            self.compare(from, true);
        }
    }

    /// Treats `node` as a neighbour for a while.
    fn stand_in(&mut self, node: NodeId, now: Timestamp) {
        let is_member = self.is_present(node);
        if let Some(sparse) = self.sparse.as_mut().filter(|_| is_member) {
            sparse.witnesses.stand_ins.insert(node, now + LINK_LIMIT + ASK_INTERVAL);
        }
    }
}
