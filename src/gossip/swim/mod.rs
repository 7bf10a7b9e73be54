//! The state machine that keeps the list of members. It passes its inputs to foca, the SWIM library, and turns foca's
//! state into [`Member`] records.

mod evidence;
mod exchange;
mod listening;
mod sparse;
mod tombstones;
mod witnesses;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::mem::discriminant;
use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use foca::{Foca, NoCustomBroadcast, Notification, PeriodicParams, Runtime, Timer};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::identity::{self, Fingerprint, Gossip, Identity, Packet, PacketCodec};
use super::{Change, MAX_DEPARTED, MAX_GOSSIP_BYTES, Me, Member, MembershipConfig, MembershipError, Output};
use evidence::Refusals;
use exchange::{MAX_COMPARISONS, MAX_OFFERS};
use listening::Listening;
use roundtable_core::codec;
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::member::{MAX_MEMBERS, MemberState};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use sparse::Sparse;
pub use sparse::neighbours;
use tombstones::Tombstones;

/// How long a departed member without data is remembered. The time is short, because a test suite starts thousands.
const REMEMBER_WITHOUT_DATA: Duration = Duration::from_secs(20);

/// First byte of every gossip message.
const GOSSIP_VERSION: u8 = 1;

/// Maximum length of a SWIM packet, in bytes: a header and a few dozen members.
const MAX_PACKET_BYTES: NonZeroUsize = NonZeroUsize::new(16 * 1024).expect("not zero");

/// Number of members asked to probe one that did not respond, and number of members that get each round of gossip.
const FANOUT: NonZeroUsize = NonZeroUsize::new(3).expect("not zero");

/// How many times a node repeats a change: enough for a few thousand members.
const MAX_TRANSMISSIONS: NonZeroU8 = NonZeroU8::new(12).expect("not zero");

/// The members of the swarm, as this node knows them.
///
/// Inputs: [`handle_message`](Self::handle_message), [`link_up`](Self::link_up),
/// [`link_down`](Self::link_down), [`update_me`](Self::update_me), [`leave`](Self::leave), and
/// [`handle_deadline`](Self::handle_deadline) at [`next_deadline`](Self::next_deadline). After each input, drain
/// [`poll_output`](Self::poll_output). Result: [`members`](Self::members).
pub struct Membership {
    foca: Foca<Identity, PacketCodec, StdRng, NoCustomBroadcast>,
    effects: Effects,
    config: MembershipConfig,
    rng: StdRng,
    me: NodeId,
    /// All known members, including this node. Invariant: each of foca's members is here, with the same incarnation.
    /// After each deadline, at most `MAX_DEPARTED` are departed.
    records: BTreeMap<NodeId, Record>,
    // Invariant: the sum of Fingerprint::of over all records.
    fingerprint: Fingerprint,
    /// The members and joining nodes that have a link with this node.
    links: BTreeSet<NodeId>,
    /// The linked nodes whose list of members may differ from this node's list. Each has the number of times that this
    /// node will still compare the two lists.
    differing: BTreeMap<NodeId, u8>,
    /// How many more times this node may send its whole list of members to a node that has not asked for it. The
    /// allowance is renewed periodically, at each `announce_period` of the configuration.
    offers: usize,
    /// The members whose link broke, each with the time at which it becomes suspect if the link is not restored.
    suspect_at: BTreeMap<NodeId, Timestamp>,
    /// The members that this node suspects on its own evidence, rather than only from gossip.
    suspected: BTreeMap<NodeId, Suspicion>,
    /// For each member whose link with this node has just broken, the nodes that have since dialled that member and had
    /// their connection refused. Refused connections suggest that the member's process has exited.
    refusals: BTreeMap<NodeId, Refusals>,
    /// The timers that foca, the SWIM library, has set. The key is a timer's due time, and a sequence number that
    /// distinguishes equal times.
    timers: BTreeMap<(Timestamp, u64), Timer<Identity>>,
    timers_set: u64,
    next_announce: Timestamp,
    next_exchange: Timestamp,
    /// The swarm's level: the version of the protocol that all members use.
    level: Level,
    tombstones: Tombstones,
    /// The state of gossip in a large swarm. `None`: the swarm is small.
    sparse: Option<Sparse>,
    /// Set while this node only listens to gossip, and has not announced itself. `None`: the node is a member.
    listening: Option<Listening>,
    /// Before this time, this node neither suspects a member because of a missing link nor declares a member dead. The
    /// time is postponed when this node has itself been too slow, because the missing links are then probably its own
    /// fault.
    accuses_from: Timestamp,
    /// Before this time, this node starts no SWIM probe. Probes are postponed when a large swarm becomes small, so that
    /// links with all members can come up first.
    probes_from: Timestamp,
    outputs: VecDeque<Output>,
}

/// A member, and the time at which this node will forget it.
#[derive(Debug)]
struct Record {
    member: Member,
    /// When to forget a member that has died or left. This is `NEVER` while the member is alive or suspect.
    forget_at: Timestamp,
}

/// This node's own suspicion of a member.
#[derive(Clone, Copy)]
struct Suspicion {
    /// When this node declares the suspected member dead. The member can refute the suspicion before then, by
    /// announcing a higher incarnation number: either Roundtable's or SWIM's own.
    deadline: Timestamp,
    incarnation: u64,
    refutation: u16,
}

/// The packets to send and the timers to set that foca, the SWIM library, has asked for while it handled an input.
#[derive(Debug, Default)]
struct Effects {
    packets: Vec<(NodeId, Vec<u8>)>,
    timers: Vec<(Duration, Timer<Identity>)>,
}

impl Runtime<Identity> for Effects {
    /// Unused: foca's notifications don't include suspicion, so `update_records` compares the members instead.
    fn notify(&mut self, _: Notification<'_, Identity>) {}

    fn send_to(&mut self, to: Identity, data: &[u8]) {
        self.packets.push((to.node, data.to_vec()));
    }

    fn submit_after(&mut self, event: Timer<Identity>, after: Duration) {
        self.timers.push((after, event));
    }
}

impl Membership {
    /// Creates a swarm with only this node. `incarnation` must be higher than in all earlier runs of this node; 1 for a
    /// new node.
    pub fn new(me: Me, incarnation: u64, config: MembershipConfig, mut rng: StdRng, now: Timestamp) -> Self {
        let identity = Identity::new(me, incarnation);
        let mut this = Self {
            me: identity.node,
            foca: Foca::new(identity, swim_config(&config), StdRng::from_rng(&mut rng), PacketCodec),
            effects: Effects::default(),
            rng,
            records: BTreeMap::new(),
            fingerprint: Fingerprint::default(),
            links: BTreeSet::new(),
            differing: BTreeMap::new(),
            offers: MAX_OFFERS,
            suspect_at: BTreeMap::new(),
            suspected: BTreeMap::new(),
            refusals: BTreeMap::new(),
            timers: BTreeMap::new(),
            timers_set: 0,
            next_announce: now + config.announce_period,
            next_exchange: now + config.exchange_period,
            level: Level::ONE,
            tombstones: Tombstones::default(),
            sparse: None,
            listening: None,
            accuses_from: now,
            probes_from: now,
            outputs: VecDeque::new(),
            config,
        };
        this.process_effects(&BTreeMap::new(), now);
        this
    }

    /// This node's id.
    pub fn me(&self) -> NodeId {
        self.me
    }

    /// All known members by node, including this node and those that left or died recently.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.records.values().map(|record| &record.member)
    }

    /// A member, if it is known.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.records.get(&node).map(|record| &record.member)
    }

    /// The next output; `None`: nothing to do until the next input.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// The latest time for the next call of [`handle_deadline`](Self::handle_deadline).
    pub fn next_deadline(&self) -> Timestamp {
        if self.has_left() {
            return Timestamp::NEVER;
        }
        // A round of gossip without changes would only wake the node, so it waits for the next timer.
        let quiet = self.foca.updates_backlog() == 0;
        let timers =
            self.timers.iter().filter(|(_, timer)| !(quiet && matches!(timer, Timer::PeriodicGossip(_))));
        let swim = timers.map(|((at, _), timer)| self.due(*at, timer)).min().unwrap_or(Timestamp::NEVER);
        let links = self.next_accusation().max(self.accuses_from);
        let news = self.sparse.as_ref().map_or(Timestamp::NEVER, Sparse::next_deadline);
        swim.min(links).min(news).min(self.next_announce).min(self.next_exchange)
    }

    /// When the next member becomes suspect because of a missing link, or the next suspicion of this node expires.
    fn next_accusation(&self) -> Timestamp {
        let suspected = self.suspected.values().map(|suspicion| suspicion.deadline);
        self.suspect_at.values().copied().chain(suspected).min().unwrap_or(Timestamp::NEVER)
    }

    /// The time at which a timer of foca really fires, if it was set for `at`. Timers that pick random members never
    /// fire in a large swarm, as they need links with all.
    fn due(&self, at: Timestamp, timer: &Timer<Identity>) -> Timestamp {
        match timer {
            _ if self.is_listening() => Timestamp::NEVER,
            Timer::ProbeRandomMember(_) | Timer::PeriodicGossip(_) if self.sparse.is_some() => {
                Timestamp::NEVER
            }
            Timer::ProbeRandomMember(_) => at.max(self.probes_from),
            _ => at,
        }
    }

    /// Handles a new link to `node`, a member of our swarm or one that is joining, but not a client. Introduces this
    /// node to it, and repeats that every second until it is known as alive.
    pub fn link_up(&mut self, node: NodeId) {
        if node == self.me {
            return;
        }
        self.links.insert(node);
        self.refusals.remove(&node);
        self.suspect_at.remove(&node);
        if self.sparse.is_some() {
            self.suspected.remove(&node);
        }
        self.differing.insert(node, MAX_COMPARISONS);
        self.compare(node, false);
    }

    /// Handles a broken link. `node` becomes suspect unless the link is soon restored: so all peers notice a crash
    /// before the first probe fails. If it is alive, it refutes the suspicion through other members.
    pub fn link_down(&mut self, node: NodeId, now: Timestamp) {
        self.links.remove(&node);
        self.differing.remove(&node);
        let suspect_at = match &mut self.sparse {
            Some(sparse) if !planted(Mutation::IdleCloseIsBreak) => sparse.lose(node, now),
            _ => Some(now + self.config.probe_rtt),
        };
        if let Some(at) = suspect_at.filter(|_| self.is_present(node) && node != self.me) {
            self.suspect_at.entry(node).or_insert(at);
            self.refusals.insert(node, Refusals::until(now + self.config.suspect_after));
        }
    }

    /// Announces new data about this node to all members.
    pub fn update_me(&mut self, addresses: Vec<String>, draining: bool, now: Timestamp) {
        let addresses = identity::bounded(addresses);
        let me = self.foca.identity();
        if self.has_left() || (&me.addresses, me.draining) == (&addresses, draining) {
            return;
        }
        let incarnation = me.incarnation.saturating_add(1);
        let me = Identity { incarnation, addresses, draining, ..me.clone() };
        self.become_identity(me);
        self.process_effects(&BTreeMap::new(), now);
    }

    /// Announces to all members that this node leaves, and ends its part in gossip. Call it when all data is handed
    /// over, and give the messages time to be sent before you close the links.
    pub fn leave(&mut self, now: Timestamp) {
        if self.has_left() {
            return;
        }
        let me = self.foca.identity();
        let incarnation = me.incarnation.saturating_add(1);
        self.become_identity(Identity { incarnation, left: true, ..me.clone() });
        let result = self.foca.leave_cluster(&mut self.effects);
        log_refused("leave", result);
        // `process_effects` sends each new identity to the linked nodes.
        let unlinked: Vec<NodeId> = self.others_present().filter(|node| !self.links.contains(node)).collect();
        for node in unlinked {
            self.send_exchange(node, &[self.entry_of_me()], false);
        }
        self.process_effects(&BTreeMap::new(), now);
        self.timers.clear();
    }

    /// Handles a message from `from`.
    ///
    /// # Errors
    /// If it is refused; see [`MembershipError`]. A correct member of the same version never causes an error.
    pub fn handle_message(
        &mut self,
        from: NodeId,
        bytes: &[u8],
        now: Timestamp,
    ) -> Result<(), MembershipError> {
        if bytes.len() > MAX_GOSSIP_BYTES {
            return Err(MembershipError::TooLong);
        }
        let Some((&GOSSIP_VERSION, body)) = bytes.split_first() else {
            return Err(MembershipError::Version);
        };
        if from == self.me {
            return Err(MembershipError::NotTheSender { claimed: self.me, from });
        }
        let gossip: Gossip = codec::decode(body)?;
        gossip.check_bounds()?;
        match gossip {
            Gossip::Swim(packet) => self.handle_packet(from, &packet, now),
            Gossip::Exchange { entries, reply } => self.handle_exchange(from, &entries, reply, now),
            Gossip::Comparison { sender, others, reply } => {
                self.handle_comparison(from, &sender, others, reply, now)
            }
            Gossip::Unreached(nodes) => {
                self.handle_unreached(from, nodes, now);
                Ok(())
            }
            Gossip::Reached(nodes) => {
                self.handle_reached(from, &nodes, now);
                Ok(())
            }
        }
    }

    /// Fires the timers that are due: probes, suspicions and comparisons of the list of members.
    pub fn handle_deadline(&mut self, now: Timestamp) {
        if self.has_left() {
            return;
        }
        self.notice_lateness(now);
        while let Some(timer) = self.take_due_timer(now) {
            match self.foca.handle_timer(timer, &mut self.effects) {
                // This error is expected after `probes_unreached` has dropped a timer.
                Err(foca::Error::IncompleteProbeCycle) => {}
                result => log_refused("timer", result),
            }
            // Timers set by this one must run after those that are already due.
            self.process_effects(&BTreeMap::new(), now);
        }
        if self.accuses_from <= now {
            self.suspect_lost(now);
        }
        if self.next_announce <= now {
            self.next_announce = now + self.config.announce_period;
            self.forget_departed(now);
            self.refusals.retain(|_, refusals| now < refusals.until);
            self.offers = MAX_OFFERS;
            let unknown = self.links.iter().copied().filter(|node| !self.is_present(*node));
            let neighbours: BTreeSet<NodeId> = unknown.chain(self.differing.keys().copied()).collect();
            self.differing.retain(|_, comparisons| {
                *comparisons -= 1;
                *comparisons > 0
            });
            for node in neighbours {
                self.compare(node, true);
            }
            if self.sparse.is_none() {
                self.notify_suspects(now);
            } else {
                self.repeat_overdue_suspicions(now);
            }
            self.ask_witnesses(now);
        }
        if self.next_exchange <= now {
            self.next_exchange = now + self.config.exchange_period;
            let present: Vec<NodeId> =
                if self.sparse.is_some() { self.listeners() } else { self.others_present().collect() };
            if !present.is_empty() {
                let chosen = present[self.rng.random_range(0..present.len())];
                self.compare(chosen, true);
            }
        }
        if self.sparse.is_none() {
            self.process_effects(&BTreeMap::new(), now);
        }
        self.send_changes_if_due(now);
    }

    fn take_due_timer(&mut self, now: Timestamp) -> Option<Timer<Identity>> {
        let (key, _) = self.timers.iter().find(|((at, _), timer)| self.due(*at, timer) <= now)?;
        self.timers.remove(&{ *key })
    }

    /// Suspects members whose link was not restored, and declares those dead that did not refute it. foca does the same
    /// for members that don't respond to its probes, but has no function to start it.
    fn suspect_lost(&mut self, now: Timestamp) {
        let due: Vec<NodeId> =
            self.suspect_at.iter().filter(|(_, at)| **at <= now).map(|(node, _)| *node).collect();
        for node in due {
            match self.sparse.as_ref().and_then(|sparse| sparse.accuse_again_at(node, now)) {
                Some(again) => self.suspect_at.insert(node, again),
                None => self.suspect_at.remove(&node),
            };
            self.suspect(node, now + self.config.suspect_after, now);
        }
        let due: Vec<NodeId> =
            self.suspected.iter().filter(|(_, it)| it.deadline <= now).map(|(node, _)| *node).collect();
        for node in due {
            let Some(Suspicion { incarnation, refutation, .. }) = self.suspected.remove(&node) else {
                continue;
            };
            let unrefuted = self.foca.iter_members().find(|member| {
                *member.id() == Identity::named(node, incarnation)
                    && member.incarnation() == refutation
                    && member.state() == foca::State::Suspect
            });
            if let Some(identity) = unrefuted.map(|member| member.id().clone()) {
                self.apply_update(foca::Member::new(identity, refutation, foca::State::Down), now);
            }
        }
    }

    /// Tells each suspect member of the suspicion, so that it can refute it. Gossip may not reach it, and foca waits
    /// only for its own suspicions. The member's response to the announcement has the refutation.
    fn notify_suspects(&mut self, now: Timestamp) {
        let suspects: Vec<foca::Member<Identity>> = self
            .foca
            .iter_members()
            .filter(|member| member.state() == foca::State::Suspect)
            .cloned()
            .collect();
        for suspect in suspects {
            let entry = self.entry_of(&suspect, now);
            self.send_exchange(suspect.id().node, &[entry], false);
            let result = self.foca.announce(suspect.id().clone(), &mut self.effects);
            log_refused("notify suspects", result);
        }
    }

    /// Gives foca an update that this node has made itself.
    fn apply_update(&mut self, update: foca::Member<Identity>, now: Timestamp) {
        let result = self.foca.apply_many(std::iter::once(update), self.sparse.is_none(), &mut self.effects);
        log_refused("link", result);
        self.process_effects(&BTreeMap::new(), now);
    }

    /// Checks a SWIM packet, and gives it to foca without the updates that this node doesn't take on trust.
    fn handle_packet(&mut self, from: NodeId, bytes: &[u8], now: Timestamp) -> Result<(), MembershipError> {
        let mut packet = Packet::decode(bytes)?;
        let claimed = packet.header.src.node;
        let named = packet.named();
        if claimed != from {
            return Err(MembershipError::NotTheSender { claimed, from });
        }
        self.check_member_limit(&named)?;
        if self.has_left() {
            return Ok(());
        }
        if packet.header.dst.incarnation > self.foca.identity().incarnation {
            self.raise_incarnation_above(packet.header.dst.incarnation);
        }
        self.override_rumours(&named);
        let living = packet.updates.iter().filter(|update| update.state() != foca::State::Down);
        self.restore_departures(living.map(foca::Member::id).chain([&packet.header.src]), now);
        let count = packet.updates.len();
        packet.updates.retain(|update| !self.needs_age(update));
        let reported_deaths: Vec<_> =
            packet.updates.extract_if(.., |update| self.is_reported_death(from, update)).collect();
        let rest = if packet.updates.len() == count { bytes } else { &packet.encode()? };
        let result = self.foca.handle_data(rest, &mut self.effects);
        self.process_effects(&BTreeMap::new(), now);
        for report in &reported_deaths {
            self.handle_reported_death(report, now);
        }
        result.map_err(|error| MembershipError::Protocol(error.to_string()))
    }

    /// Whether this is the death of an unknown member with data. That update is dropped: the ring depends on the age of
    /// the death, which only an exchange of lists tells.
    fn needs_age(&self, update: &foca::Member<Identity>) -> bool {
        let said = update.id();
        update.state() == foca::State::Down
            && !said.left
            && said.weight > 0
            && !self.records.contains_key(&said.node)
    }

    /// Refuses a message if its new members would exceed the limit.
    fn check_member_limit(&self, named: &[Identity]) -> Result<(), MembershipError> {
        let nodes = named.iter().map(|identity| identity.node);
        let new: BTreeSet<NodeId> = nodes.filter(|node| !self.records.contains_key(node)).collect();
        if self.records.len() + new.len() > MAX_MEMBERS {
            return Err(MembershipError::TooManyMembers);
        }
        Ok(())
    }

    fn has_left(&self) -> bool {
        self.foca.identity().left
    }

    fn is_present(&self, node: NodeId) -> bool {
        self.member(node).is_some_and(|member| member.state.is_present())
    }

    fn others_present(&self) -> impl Iterator<Item = NodeId> {
        self.members()
            .filter(|member| member.state.is_present() && member.node != self.me)
            .map(|member| member.node)
    }

    /// Gives this node a new identity and continues with it.
    fn become_identity(&mut self, me: Identity) {
        let result = self.foca.change_identity(me, &mut self.effects);
        log_refused("change of identity", result);
    }

    /// Sends a message, unless the node only listens.
    fn send(&mut self, to: NodeId, gossip: &Gossip) {
        if !self.is_listening() {
            self.transmit(to, gossip);
        }
    }

    /// Sends a message, even if the node only listens.
    fn transmit(&mut self, to: NodeId, gossip: &Gossip) {
        let mut bytes = vec![GOSSIP_VERSION];
        bytes.extend(codec::encode(gossip));
        debug_assert!(bytes.len() <= MAX_GOSSIP_BYTES);
        self.outputs.push_back(Output::Send { to, bytes });
    }

    /// Sends foca's packets, stores its timers, and updates our records. Call it after each input to foca. `forget_at`
    /// says when to forget members that the input may have reported as departed.
    fn process_effects(&mut self, forget_at: &BTreeMap<NodeId, Timestamp>, now: Timestamp) {
        self.drop_rumours();
        let known = self.member(self.me).map(|member| member.incarnation);
        if known != Some(self.foca.identity().incarnation) {
            // foca would wait for a message to its new identity before it probes again. This call makes it continue
            // with the members that it knows.
            let result = self.foca.apply_many(std::iter::empty(), false, &mut self.effects);
            log_refused("new identity", result);
            for node in self.links.clone() {
                self.send_exchange(node, &[self.entry_of_me()], false);
            }
        }
        for (to, packet) in std::mem::take(&mut self.effects.packets) {
            self.send(to, &Gossip::Swim(packet));
        }
        for (after, timer) in std::mem::take(&mut self.effects.timers) {
            if self.probes_unreached(&timer) {
                continue;
            }
            if self.due(now, &timer) == Timestamp::NEVER {
                // This timer won't fire now, so drop the earlier ones of its kind, or they would pile up.
                self.timers.retain(|_, earlier| discriminant(earlier) != discriminant(&timer));
            }
            self.timers.insert((now + after, self.timers_set), timer);
            self.timers_set += 1;
        }
        let before = self.fingerprint;
        self.update_records(forget_at, now);
        if self.fingerprint != before {
            self.choose_neighbours(now);
        }
        self.drop_backlog();
        self.send_changes_if_due(now);
    }

    /// Takes a higher incarnation if a message has a *rumour* about this node: an identity with a higher incarnation,
    /// or with the same one and other data. A rumour is from an earlier run or a lie, and would win over the real
    /// identity everywhere.
    fn override_rumours(&mut self, named: &[Identity]) {
        let node = self.me;
        for rumour in named.iter().filter(|identity| identity.node == node) {
            let me = self.foca.identity();
            let above = rumour.incarnation > me.incarnation;
            if above || (rumour == me && !rumour.has_same_data(me)) {
                self.raise_incarnation_above(rumour.incarnation);
            }
        }
    }

    /// Takes a higher incarnation than `incarnation`, which an earlier run of this node had, unless the current one is
    /// higher already.
    pub fn outbid_earlier_run(&mut self, incarnation: u64, now: Timestamp) {
        if incarnation >= self.foca.identity().incarnation && !self.has_left() {
            self.raise_incarnation_above(incarnation);
            self.process_effects(&BTreeMap::new(), now);
        }
    }

    fn raise_incarnation_above(&mut self, incarnation: u64) {
        let incarnation = incarnation.saturating_add(1);
        self.become_identity(Identity { incarnation, ..self.foca.identity().clone() });
    }

    /// Removes the entries about this node from foca, which would treat them as other members.
    fn drop_rumours(&mut self) {
        let rumours: Vec<Identity> = self
            .foca
            .iter_membership_state()
            .filter(|member| member.id().node == self.me)
            .map(|member| member.id().clone())
            .collect();
        for rumour in rumours {
            let result = self.foca.handle_timer(Timer::RemoveDown(rumour), &mut self.effects);
            log_refused("rumour", result);
        }
    }

    /// Updates our records from foca's members, and reports the changes.
    fn update_records(&mut self, forget_at: &BTreeMap<NodeId, Timestamp>, now: Timestamp) {
        let me = self.foca.identity();
        let mine = (me, if me.left { MemberState::Left } else { MemberState::Alive });
        let others =
            self.foca.iter_membership_state().filter(|member| member.id().node != self.me).map(|member| {
                let state = match member.state() {
                    _ if member.id().left => MemberState::Left,
                    foca::State::Alive => MemberState::Alive,
                    foca::State::Suspect => MemberState::Suspect,
                    foca::State::Down => MemberState::Dead,
                };
                (member.id(), state)
            });
        for (identity, state) in std::iter::once(mine).chain(others) {
            let record = self.records.get_mut(&identity.node);
            let before = record.as_ref().map(|record| record.member.state);
            if let Some(record) = record
                && record.member.incarnation == identity.incarnation
                && before == Some(state)
            {
                continue;
            }
            let previous = self.records.get(&identity.node).map(|record| &record.member);
            let member = Member {
                node: identity.node,
                incarnation: identity.incarnation,
                addresses: identity.addresses.clone(),
                weight: identity.weight,
                draining: identity.draining,
                state,
                since: previous.filter(|member| member.state == state).map_or(now, |member| member.since),
            };
            let has_same_data = previous.is_some_and(|previous| {
                (&previous.addresses, previous.weight, previous.draining, previous.state)
                    == (&member.addresses, member.weight, member.draining, member.state)
            });
            let was_departed = before.is_some_and(|state| !state.is_present());
            let forget_at = match self.records.get(&identity.node) {
                _ if state.is_present() => Timestamp::NEVER,
                Some(record) if was_departed => record.forget_at,
                _ => forget_at.get(&identity.node).copied().unwrap_or(now + self.retention(identity)),
            };
            // For a member that departed before we heard of it, `forget_at` tells when that was.
            let member = match before {
                None if !state.is_present() => {
                    Member { since: forget_at - self.retention(identity), ..member }
                }
                _ => member,
            };
            if !has_same_data {
                self.outputs.push_back(Output::Changed(Change { member: member.clone(), before }));
            }
            if let Some(previous) = previous {
                self.fingerprint.remove(Fingerprint::of(previous));
            }
            self.fingerprint.add(Fingerprint::of(&member));
            if let Some(sparse) = &mut self.sparse {
                sparse.note(identity.node);
            }
            self.records.insert(identity.node, Record { member, forget_at });
        }
    }

    /// How long a member is remembered after it has died or left.
    fn retention(&self, member: &Identity) -> Duration {
        let most = if member.weight == 0 { REMEMBER_WITHOUT_DATA } else { Duration::MAX };
        self.config.remember_departed.min(most)
    }

    /// Forgets departed members that have expired, and the next ones if there are too many.
    fn forget_departed(&mut self, now: Timestamp) {
        let mut departed: Vec<(Timestamp, NodeId)> = self
            .records
            .iter()
            .filter(|(_, record)| record.forget_at < Timestamp::NEVER)
            .map(|(node, record)| (record.forget_at, *node))
            .collect();
        departed.sort_unstable();
        let surplus = departed.len().saturating_sub(MAX_DEPARTED);
        for (index, (forget_at, node)) in departed.into_iter().enumerate() {
            if index >= surplus && forget_at > now {
                break;
            }
            if let Some(record) = self.records.remove(&node) {
                self.fingerprint.remove(Fingerprint::of(&record.member));
                self.tombstones.add(&record.member);
                self.outputs.push_back(Output::Forgotten { node });
                let timer = Timer::RemoveDown(Identity::named(node, record.member.incarnation));
                let result = self.foca.handle_timer(timer, &mut self.effects);
                log_refused("forgetting", result);
            }
        }
    }
}

impl fmt::Debug for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Membership")
            .field("me", &self.me)
            .field("records", &self.records)
            .field("links", &self.links)
            .finish_non_exhaustive()
    }
}

fn swim_config(config: &MembershipConfig) -> foca::Config {
    foca::Config {
        probe_period: config.probe_period,
        probe_rtt: config.probe_rtt,
        num_indirect_probes: FANOUT,
        max_transmissions: MAX_TRANSMISSIONS,
        suspect_to_down_after: config.suspect_after,
        // `forget_departed` removes dead members.
        remove_down_after: None,
        max_packet_size: MAX_PACKET_BYTES,
        notify_down_members: true,
        // Our exchange of lists takes the place of foca's announcements.
        periodic_announce: None,
        periodic_announce_to_down_members: None,
        periodic_gossip: Some(PeriodicParams { frequency: config.gossip_period, num_members: FANOUT }),
    }
}

fn as_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Logs an error that foca has returned for an input of this node. The error doesn't stop foca, and the next exchange
/// of lists repairs its state.
fn log_refused(what: &str, result: Result<(), foca::Error>) {
    if let Err(error) = result {
        tracing::warn!(%error, "membership: {what}");
    }
}
