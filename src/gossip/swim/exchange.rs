//! Compares the lists of members of two nodes, and exchanges the lists only if they differ.
//!
//! **Problem.** Gossip repeats each change a limited number of times, so a node that was cut off or is new needs the
//! whole list. If all pairs of neighbours exchanged their lists, a start of n nodes would cost n^3 entries.
//!
//! **Method.** On a new link, each side sends its own entry and a [`Fingerprint`] of what it knows about all other
//! members. If the fingerprints differ, the node that knows fewer members offers its list to the other one and gets the
//! other list in return, but it makes only [`MAX_OFFERS`] offers in each announce period. After a few exchanges it
//! knows what most other nodes know, and the next comparison with them finds no difference. A lost message delays this
//! by one period.
//!
//! Two things need no list, because each neighbour's own entry shows them at once: which neighbours are alive, and that
//! a node which is listed as dead is running.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Membership, as_millis, log_refused};
use crate::MembershipError;
use crate::identity::{Entry, Fingerprint, Gossip, Identity, MAX_ENTRIES_PER_EXCHANGE, SwimState};
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;

/// The most nodes to which a node sends its whole list unasked, in each announce period. After that many exchanges, its
/// list of members equals the lists of most other nodes.
pub(super) const MAX_OFFERS: usize = 3;

/// The most times that a node compares its list of members with that of a new neighbour. It compares once in each
/// announce period, until the lists are equal.
pub(super) const MAX_COMPARISONS: u8 = 5;

/// The age up to which a member's death or leave is spread as gossip. An older departure is spread only in exchanges of
/// lists.
const GOSSIP_DEPARTURES_FOR: Duration = Duration::from_secs(60);

impl Membership {
    /// Introduces this node to `node`, with a fingerprint by which `node` can tell whether their lists of members
    /// differ.
    pub(super) fn compare(&mut self, node: NodeId, reply: bool) {
        self.ask_for_first_list(node);
        let others = self.fingerprint_without(node);
        self.send(node, &Gossip::Comparison { sender: self.entry_of_me(), others, reply });
    }

    /// The fingerprint of all members but this node and `node`.
    fn fingerprint_without(&self, node: NodeId) -> Fingerprint {
        let mut others = self.fingerprint;
        for member in [self.me, node].iter().filter_map(|node| self.member(*node)) {
            others.remove(Fingerprint::of(member));
        }
        others
    }

    /// Applies a list of members, and responds with this node's list if the sender asks for a `reply`.
    pub(super) fn handle_exchange(
        &mut self,
        from: NodeId,
        entries: &[Entry],
        reply: bool,
        now: Timestamp,
    ) -> Result<(), MembershipError> {
        match self.learn(from, entries, now)? && reply {
            true if self.is_listening() => self.pass_list_on(from, now),
            true => self.send_exchange(from, &self.all_entries(now), false),
            false => {}
        }
        Ok(())
    }

    /// Compares the sender's fingerprint with this node's. If they differ, the node that knows fewer members sends its
    /// list, and gets the other list in response. So a new node asks a few members, instead of being told by all of
    /// them.
    pub(super) fn handle_comparison(
        &mut self,
        from: NodeId,
        sender: &Entry,
        theirs: Fingerprint,
        reply: bool,
        now: Timestamp,
    ) -> Result<(), MembershipError> {
        let claimed = sender.identity.node;
        if claimed != from {
            return Err(MembershipError::NotTheSender { claimed, from });
        }
        let is_new = theirs.count() == 0 && !self.is_present(from);
        if !self.learn(from, std::slice::from_ref(sender), now)? {
            return Ok(());
        }
        if is_new && self.sparse.is_none() {
            // A joiner knows only this node. Rounds of gossip would take a second to tell all members of it.
            for node in self.links.clone().into_iter().filter(|node| *node != from) {
                self.send_exchange(node, std::slice::from_ref(sender), false);
            }
        }
        let ours = self.fingerprint_without(from);
        if self.is_listening() {
            self.handle_introduction(from, theirs, ours != theirs);
        } else if ours == theirs {
            self.differing.remove(&from);
        } else if (ours, self.me) < (theirs, from) && self.offers > 0 {
            self.offers -= 1;
            self.send_exchange(from, &self.all_entries(now), true);
        }
        if reply {
            self.compare(from, false);
        }
        Ok(())
    }

    /// Applies the entries of a received list of members that are new. Returns `false` if this node has left, in which
    /// case it only tells the sender that it has.
    fn learn(&mut self, from: NodeId, entries: &[Entry], now: Timestamp) -> Result<bool, MembershipError> {
        let named: Vec<Identity> = entries.iter().map(|entry| entry.identity.clone()).collect();
        self.check_member_limit(&named)?;
        if self.has_left() {
            // The sender may have missed the announcement.
            self.send_exchange(from, &[self.entry_of_me()], false);
            return Ok(false);
        }
        let incarnation = self.foca.identity().incarnation;
        self.override_rumours(&named);
        self.refute(entries);
        let living = entries.iter().filter(|entry| entry.swim_state != SwimState::Down);
        self.restore_departures(living.map(|entry| &entry.identity), now);
        self.report_conflict(from, entries, now);
        self.correct_suspicions(from, entries, now);
        let news = entries.iter().filter(|entry| self.is_news(entry));
        let (reported_deaths, entries): (Vec<&Entry>, Vec<&Entry>) =
            news.partition(|entry| self.is_reported_death(from, &entry.to_update()));
        for report in reported_deaths {
            self.handle_reported_death(&report.to_update(), now);
        }
        if entries.is_empty() && self.foca.identity().incarnation == incarnation {
            return Ok(true);
        }
        let remember =
            |entry: &Entry| Duration::from_millis(entry.remember_ms).min(self.retention(&entry.identity));
        let down = |entry: &&Entry| entry.swim_state == SwimState::Down;
        let forget_at: BTreeMap<NodeId, Timestamp> = entries
            .iter()
            .copied()
            .filter(down)
            .map(|entry| (entry.identity.node, now + remember(entry)))
            .collect();
        let min_remembered = self.config.remember_departed.saturating_sub(GOSSIP_DEPARTURES_FOR);
        // The sender's own departure is new, however briefly it is remembered, and no other member may have heard it.
        let is_old =
            |entry: &&Entry| down(entry) && entry.identity.node != from && remember(entry) < min_remembered;
        let (old, news): (Vec<&Entry>, Vec<&Entry>) = entries.into_iter().partition(is_old);
        let news = news.into_iter().map(Entry::to_update);
        let result = self.foca.apply_many(news, self.sparse.is_none(), &mut self.effects);
        log_refused("exchange", result);
        let old = old.into_iter().filter(|entry| entry.remember_ms > 0).map(Entry::to_update);
        let result = self.foca.apply_many(old, false, &mut self.effects);
        log_refused("exchange", result);
        self.process_effects(&forget_at, now);
        Ok(true)
    }

    /// Sends `from` the entry that this node has for it, if that conflicts with what `from` says of itself: it is
    /// accused here, or its incarnation is known with other data. Only `from` can resolve the conflict, by taking a
    /// higher incarnation.
    fn report_conflict(&mut self, from: NodeId, entries: &[Entry], now: Timestamp) {
        let own = |entry: &&Entry| entry.identity.node == from && entry.swim_state != SwimState::Down;
        let Some(said) = entries.iter().find(own).map(|entry| &entry.identity) else {
            return;
        };
        let known = self.foca.iter_membership_state().find(|member| member.id().node == from);
        let is_contradiction = |member: &&foca::Member<Identity>| {
            let known = member.id();
            let is_accused = match member.state() {
                foca::State::Alive => false,
                // In a small swarm, `notify_suspects` tells it.
                foca::State::Suspect => self.sparse.is_some(),
                foca::State::Down => true,
            };
            (known == said && !known.has_same_data(said))
                || (known.incarnation >= said.incarnation && is_accused)
        };
        if let Some(known) = known.filter(is_contradiction) {
            let entry = self.entry_of(known, now);
            self.send_exchange(from, &[entry], false);
        }
    }

    pub(super) fn entry_of_me(&self) -> Entry {
        Entry {
            identity: self.foca.identity().clone(),
            // foca doesn't expose the current value, so send the lowest. Each of foca's packets has the current one.
            refutation: 0,
            swim_state: if self.has_left() { SwimState::Down } else { SwimState::Alive },
            remember_ms: as_millis(self.config.remember_departed),
        }
    }

    pub(super) fn entry_of(&self, member: &foca::Member<Identity>, now: Timestamp) -> Entry {
        let forget_at = self.records.get(&member.id().node).map_or(now, |record| record.forget_at);
        Entry {
            identity: member.id().clone(),
            refutation: member.incarnation(),
            swim_state: member.state().into(),
            remember_ms: as_millis(forget_at.since(now)),
        }
    }

    fn all_entries(&self, now: Timestamp) -> Vec<Entry> {
        let others = self.foca.iter_membership_state().filter(|member| member.id().node != self.me);
        let mut entries = vec![self.entry_of_me()];
        entries.extend(others.map(|member| self.entry_of(member, now)));
        entries
    }

    /// Sends entries in as many messages as they need. Only the last one asks for a `reply`.
    pub(super) fn send_exchange(&mut self, to: NodeId, entries: &[Entry], reply: bool) {
        let parts = entries.chunks(MAX_ENTRIES_PER_EXCHANGE);
        let last = parts.len().saturating_sub(1);
        for (part, entries) in parts.enumerate() {
            let reply = reply && part == last;
            self.send(to, &Gossip::Exchange { entries: entries.to_vec(), reply });
        }
    }
}
