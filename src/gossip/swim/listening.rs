//! Lets a node learn the swarm's members without becoming a member itself.
//!
//! A joining node may need to know the swarm before it can choose its weight, and binaries below level 3 must never
//! hear of a member of weight 0: they would give it replicas. So the joining node first only *listens*. It sends
//! nothing about itself, probes nobody and accuses nobody. Members introduce themselves to it every second, as to any
//! linked node that they don't know, and it asks for their list if the fingerprints differ. All released binaries
//! respond to that request.

use foca::Foca;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::{Membership, log_refused, swim_config};
use crate::identity::{Fingerprint, Gossip, Identity, MAX_ENTRIES_PER_EXCHANGE, PacketCodec};
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_core::time::Timestamp;

/// The state of a node that only listens to gossip: it learns the members, but has not announced itself as one.
#[derive(Debug, Default)]
pub(super) struct Listening {
    /// How many members the swarm has besides this node and one other member, according to the last summary of its
    /// member list that the other member sent. It tells this node when it has heard of all members. `None`: no member
    /// has sent a summary yet.
    others: Option<usize>,
}

impl Membership {
    /// Makes this node only listen to gossip, with the weight 0 and without becoming a member. Call it before the first
    /// link.
    pub fn listen(&mut self, now: Timestamp) {
        debug_assert!(self.links.is_empty(), "no member has heard of this node");
        self.listening = Some(Listening::default());
        self.accuses_from = Timestamp::NEVER;
        self.begin_with(0, now);
    }

    /// Stops listening, and becomes a member of this weight.
    pub fn announce(&mut self, weight: u32, now: Timestamp) {
        self.listening = None;
        self.accuses_from = now;
        self.suspect_at.clear();
        self.begin_with(weight, now);
        for node in self.links.clone() {
            self.link_up(node);
        }
    }

    /// Whether the node only listens, and is no member yet.
    pub fn is_listening(&self) -> bool {
        self.listening.is_some()
    }

    /// Whether this node only listens to gossip, and already knows as many members as the last member that introduced
    /// itself.
    pub fn has_heard_all(&self) -> bool {
        let others = self.listening.as_ref().and_then(|listening| listening.others);
        others.is_some_and(|others| self.records.len() >= others + 2)
    }

    /// Gives this node a weight, by restarting foca with the same members. A change of identity in foca would gossip
    /// the old one as dead.
    fn begin_with(&mut self, weight: u32, now: Timestamp) {
        let identity = Identity { weight, ..self.foca.identity().clone() };
        let fresh =
            Foca::new(identity, swim_config(&self.config), StdRng::from_rng(&mut self.rng), PacketCodec);
        let before = std::mem::replace(&mut self.foca, fresh);
        self.timers.clear();
        let result = self.foca.apply_many(before.iter_membership_state().cloned(), false, &mut self.effects);
        log_refused("new weight", result);
        if let Some(record) = self.records.remove(&self.me) {
            self.fingerprint.remove(Fingerprint::of(&record.member));
        }
        self.process_effects(&std::collections::BTreeMap::new(), now);
    }

    /// Asks `node` for its list, if this node listens and no member has introduced itself yet. `node` may be listening
    /// too, and still know a member.
    pub(super) fn ask_for_first_list(&mut self, node: NodeId) {
        if self.listening.as_ref().is_some_and(|listening| listening.others.is_none()) {
            self.ask_for_list(node);
        }
    }

    /// Handles the introduction of a member: asks for its list if its fingerprint `differs`. It also asks while any
    /// member is suspect, because only a list shows the end of a suspicion.
    pub(super) fn handle_introduction(&mut self, from: NodeId, theirs: Fingerprint, differs: bool) {
        self.listening = Some(Listening { others: Some(theirs.count()) });
        let has_suspects = self.members().any(|member| member.state == MemberState::Suspect);
        if (differs || has_suspects) && self.offers > 0 {
            self.offers -= 1;
            self.ask_for_list(from);
        }
    }

    fn ask_for_list(&mut self, node: NodeId) {
        self.transmit(node, &Gossip::Exchange { entries: Vec::new(), reply: true });
    }

    /// Sends the members that this node knows to another node that listens.
    pub(super) fn pass_list_on(&mut self, to: NodeId, now: Timestamp) {
        let others = self.foca.iter_members().take(MAX_ENTRIES_PER_EXCHANGE);
        let entries = others.map(|member| self.entry_of(member, now)).collect();
        self.transmit(to, &Gossip::Exchange { entries, reply: false });
    }
}
