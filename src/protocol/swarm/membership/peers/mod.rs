//! Records what this node itself has observed about each peer: whether the peer is linked, can be dialled or is about
//! to stop, its round-trip time, and how often its link has stalled or broken. `choice` chooses leaders by these
//! records.
//!
//! **Method.** Nodes that share a partition are *replica peers*. With Raft's heartbeats, one of two replica peers pings
//! the other: a leader in the packet that it sends anyway, and of two followers the one with the lower id. A late
//! response is a *stall*, and a link with many recent stalls or breaks is *unsteady*. Each ping also names its sender's
//! poor links, so a leader knows the links between its followers too. A node reports a slow disk as a poor link with
//! itself.
//!
//! **Cost.** An idle leader and its follower exchange three packets every 400 ms: the heartbeats of all their
//! partitions, the responses, and TCP's acknowledgement. Pings and repeated hellos travel in these, and the link needs
//! no heartbeat of its own. Two followers exchange as many for their pings, so that a network partition between them
//! shows within 2 s. In a small swarm, members that share no partition leave failure detection to SWIM, until they use
//! their link or suspect each other.

mod choice;
mod record;

use std::collections::BTreeSet;
use std::time::Duration;

use record::{BaseRoundTrip, FaultHistory, RoundTrips, SAMPLES, SyncTimes};
use roundtable_core::congestion::{SMALL_BYTES, allowance};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_replication::GroupStatus;
use roundtable_wire::raft::GroupMessage;
use roundtable_wire::{LinkQuality, MAX_POOR_LINKS, PeerView, Ping};

/// A delay of this length is a stall. TCP takes at least 200 ms to repeat a lost packet.
const STALL: Duration = Duration::from_millis(180);
/// The delay that is a stall while the node is busy. It is well above the queueing delay that bulk transfers may cause
/// on a slow link.
const BUSY_STALL: Duration = Duration::from_millis(750);
/// A node is busy for this long after it has replicated more than a slow link carries.
const BUSY_FOR: Duration = Duration::from_secs(2);
/// Shorter round trips count as no distance.
const NEAR: Duration = Duration::from_millis(10);
/// The number of round trips on a new link that give a first estimate of its distance.
const FEW_SAMPLES: usize = 4;
/// Up to this round-trip time in milliseconds, no voter counts as far away.
const FAR_MS: u16 = 20;
/// A node reports the sync time that its disk has reached in at least this many seconds, unless that time is below
/// [`FAR_MS`].
const SLOW_SECONDS: u8 = 3;
/// Two nodes that lead each other both ping, so each does it only with every fourth heartbeat.
const MUTUAL_PINGS: Duration = Duration::from_millis(1400);
/// Interval between the pings of a link that are only for reports.
const RARE_PINGS: Duration = Duration::from_secs(60);
/// How long the result of a test whether a peer can be dialled stays valid. A peer that can't be dialled asks for
/// another test sooner.
const DIAL_COUNTS_FOR: Duration = Duration::from_secs(90);

/// A node's links that are unsteady or slow, each with the peer at its other end. See [`Ping::poor_links`].
type PoorLinks = Vec<(NodeId, LinkQuality)>;

/// What this node has observed about the members that it is linked with, or whose link recently broke.
#[derive(Debug)]
pub(crate) struct Peers {
    me: NodeId,
    records: VecMap<NodeId, Peer>,
    /// How long this node's recent syncs to disk took. A leader with a much slower disk than the other voters hands
    /// over its leadership. No times are recorded here until the swarm's protocol level supports that rule.
    syncs: SyncTimes,
    /// How long this node's recent syncs to disk took, recorded whatever the swarm's protocol level is. The times are
    /// used to estimate how long a commit takes.
    all_syncs: SyncTimes,
    /// The nodes that share a partition with this node. Each has the minimum interval at which this node pings it while
    /// their link works well.
    replica_nodes: VecMap<NodeId, Duration>,
    /// The sum of the configuration numbers of this node's Raft groups. It changes whenever the replicas of any group
    /// change. The next field, `settled_beats`, counts the heartbeats since the last change.
    configs: u64,
    settled_beats: usize,
    /// The distinct sets of voters of the Raft groups that this node leads.
    led_voters: BTreeSet<Vec<NodeId>>,
    /// Whether this node pings all nodes that share a partition with it at its next Raft heartbeat, even if no ping is
    /// due. It is set when writes wait, because a round trip may have become longer.
    pings_soon: bool,
    /// This node's unsteady or slow links, as it reports them in its pings. The node also chooses leaders by this list,
    /// so that all nodes decide from the same data.
    poor_links: PoorLinks,
    /// Whether the leaders of partitions should be chosen again, because a link has become unreliable or reliable, or a
    /// sync to this node's disk was slow. [`Peers::take_change`] resets it.
    has_changed: bool,
    /// An estimate of when a slow link would finish sending all the Raft messages that this node has sent so far. If
    /// that time is far ahead, this node counts as busy, and allows its peers more time to respond to pings.
    drained_at: Timestamp,
    busy_until: Timestamp,
    unsent: Vec<(NodeId, Ping)>,
}

#[derive(Debug, Default)]
struct Peer {
    history: FaultHistory,
    link: Option<PeerLink>,
}

/// The part of a peer's record that is dropped when the link with that peer closes.
#[derive(Debug, Default)]
struct PeerLink {
    round_trips: RoundTrips,
    base_round_trip: BaseRoundTrip,
    pinged_at: Timestamp,
    /// When this node sent the last ping that got a response. This stays `None` if the peer runs a version without
    /// pings.
    answered_ping: Option<Timestamp>,
    /// Whether the peer has announced a stop.
    is_stopping: bool,
    /// When this node last tested whether the peer can be dialled, and whether the peer responded.
    dialled: Option<(Timestamp, bool)>,
    /// The peer's own unsteady or slow links, as its last ping reported them.
    poor_links: PoorLinks,
    /// Whether this node last told the network layer to send heartbeats on the link with the peer, so that the link
    /// closes soon after the peer falls silent. `None`: the network layer has not been told either way. See
    /// [`Peers::watch`].
    is_watched: Option<bool>,
}

impl Peers {
    pub(crate) fn new(me: NodeId) -> Self {
        Self {
            me,
            records: VecMap::new(),
            syncs: SyncTimes::default(),
            all_syncs: SyncTimes::default(),
            replica_nodes: VecMap::new(),
            configs: 0,
            settled_beats: 0,
            led_voters: BTreeSet::new(),
            pings_soon: false,
            poor_links: Vec::new(),
            has_changed: false,
            drained_at: Timestamp::ZERO,
            busy_until: Timestamp::ZERO,
            unsent: Vec::new(),
        }
    }

    pub(crate) fn is_linked(&self, node: NodeId) -> bool {
        self.link(node).is_some()
    }

    /// The linked members, by id.
    pub(crate) fn linked(&self) -> impl Iterator<Item = NodeId> {
        self.records.iter().filter(|(_, peer)| peer.link.is_some()).map(|(node, _)| *node)
    }

    /// Whether this node sends a member a ping or a response to a ping every few heartbeats.
    pub(crate) fn exchanges_pings(&self, node: NodeId) -> bool {
        self.replica_nodes.contains_key(&node) && self.samples(node) > 0
    }

    pub(crate) fn is_stopping(&self, node: NodeId) -> bool {
        self.link(node).is_some_and(|link| link.is_stopping)
    }

    /// The linked members that are about to stop.
    pub(crate) fn stopping(&self) -> BTreeSet<NodeId> {
        self.linked().filter(|node| self.is_stopping(*node)).collect()
    }

    pub(crate) fn note_stopping(&mut self, node: NodeId) {
        if let Some(Peer { link: Some(link), .. }) = self.records.get_mut(&node) {
            link.is_stopping = true;
        }
    }

    pub(crate) fn note_dial_back(&mut self, node: NodeId, has_answered: bool, now: Timestamp) {
        if let Some(Peer { link: Some(link), .. }) = self.records.get_mut(&node) {
            link.dialled = Some((now, has_answered));
        }
    }

    /// Whether the link with a replica peer is down, or either end finds it unsteady.
    fn is_unsteady(&self, node: NodeId) -> bool {
        self.between(self.me, node).is_unsteady
    }

    fn link(&self, node: NodeId) -> Option<&PeerLink> {
        self.records.get(&node)?.link.as_ref()
    }

    /// The number of round trips that this node knows of a link.
    fn samples(&self, node: NodeId) -> usize {
        self.link(node).map_or(0, |link| link.round_trips.count())
    }

    /// The quality that the node `by` has reported for its link with `of`. `None`: `by` is not linked with this node.
    fn told(&self, by: NodeId, of: NodeId) -> Option<LinkQuality> {
        let links = if by == self.me { &self.poor_links } else { &self.link(by)?.poor_links };
        Some(links.iter().find(|(node, _)| *node == of).map_or_default(|(_, quality)| *quality))
    }

    /// Records how long this node's disk took to sync a small write.
    pub(crate) fn note_sync(&mut self, took: Duration, level: Level, now: Timestamp) {
        self.all_syncs.note(took, now);
        // An older binary would give the lead back to a slow disk.
        if level.avoids_slow_disks() {
            self.syncs.note(took, now);
            self.has_changed |= took >= STALL;
        }
    }

    /// The quality of the link between two replica peers: in each respect, the worse of what its two ends have
    /// reported.
    fn between(&self, one: NodeId, other: NodeId) -> LinkQuality {
        let [one, other] = [self.told(one, other), self.told(other, one)].map(Option::unwrap_or_default);
        LinkQuality {
            is_unsteady: one.is_unsteady || other.is_unsteady,
            faults: one.faults.max(other.faults),
            distance_ms: one.distance_ms.max(other.distance_ms),
        }
    }

    pub(crate) fn link_up(&mut self, node: NodeId, now: Timestamp) {
        let peer = self.records.entry(node).or_default();
        peer.history.note_return(now);
        peer.link = Some(PeerLink::default());
        if self.replica_nodes.contains_key(&node) {
            self.syncs.restart();
        }
        self.review(now);
        self.ping(node, now);
    }

    /// Handles the end of a link. It counts as a break, unless the peer has announced a stop or shares no partition
    /// with this node.
    pub(crate) fn link_down(&mut self, node: NodeId, now: Timestamp) {
        if let Some(peer) = self.records.get_mut(&node)
            && peer.link.take().is_some_and(|link| !link.is_stopping)
            && self.replica_nodes.contains_key(&node)
        {
            peer.history.note_break(now);
        }
        self.review(now);
    }

    /// Updates the replica peers from the Raft groups in which this node now has a replica.
    pub(crate) fn set_groups(&mut self, groups: impl Iterator<Item = GroupStatus>) {
        let mut roles: VecMap<NodeId, (bool, bool)> = VecMap::new();
        let before = std::mem::take(&mut self.configs);
        self.led_voters.clear();
        for group in groups {
            if group.leader == Some(self.me) {
                self.led_voters.insert(group.voters.clone());
            }
            self.configs = self.configs.wrapping_add(group.config);
            for node in group.voters.iter().chain(&group.outgoing).chain(&group.learners) {
                let (follows, leads) = roles.entry(*node).or_default();
                *follows |= group.leader == Some(self.me);
                *leads |= group.leader == Some(*node);
            }
        }
        if self.configs != before {
            self.settled_beats = 0;
        }
        roles.remove(&self.me);
        if roles.keys().any(|node| !self.replica_nodes.contains_key(node)) {
            self.syncs.restart();
        }
        let interval = |node: NodeId, role: (bool, bool)| match role {
            (true, true) => MUTUAL_PINGS,
            (true, false) => Duration::ZERO,
            (false, false) if self.me < node => Duration::ZERO,
            (false, _) => RARE_PINGS,
        };
        self.replica_nodes = roles.into_iter().map(|(node, role)| (node, interval(node, role))).collect();
    }

    /// The longest time that a commit led by this node should take, given the round-trip times and the latest syncs.
    pub(crate) fn commit_time(&self) -> Duration {
        self.led_voters.iter().map(|voters| self.commit_time_of(voters)).max().unwrap_or_default()
    }

    /// Pings all replica peers with the next heartbeat. Call it when writes wait, because a network path may have
    /// become longer.
    pub(crate) fn ping_replica_peers_soon(&mut self) {
        self.pings_soon = true;
    }

    /// The time until a majority of these voters has a write on disk. It is zero if this node reaches no majority.
    fn commit_time_of(&self, voters: &[NodeId]) -> Duration {
        let own_sync = self.all_syncs.latest();
        let through = |node: &NodeId| {
            // A replica peer tells of its disk only after some seconds. Until then, it is taken to be like this node's.
            let sync = self.told(*node, *node).map_or(0, |disk| disk.distance_ms);
            Some(self.link(*node)?.base_round_trip.get() + own_sync.max(Duration::from_millis(sync.into())))
        };
        let mut times: Vec<_> = voters.iter().filter_map(through).chain([own_sync]).collect();
        times.sort_unstable();
        times.get(voters.len() / 2).copied().unwrap_or_default()
    }

    /// Records Raft messages that this node has sent or received, to tell whether it is busy.
    pub(crate) fn note_load(&mut self, messages: &[GroupMessage], now: Timestamp) {
        let bytes = messages.iter().map(GroupMessage::payload_bytes).sum();
        self.drained_at = (self.drained_at.max(now) + allowance(bytes)).min(now + BUSY_FOR);
        if self.drained_at.since(now) > allowance(SMALL_BYTES) {
            self.busy_until = self.drained_at + BUSY_FOR;
        }
    }

    /// Sends the pings that go with Raft's heartbeats, which were scheduled for `due`. If this node is late itself, all
    /// its links count as stalled.
    pub(crate) fn beat(&mut self, due: Timestamp, now: Timestamp) {
        self.settled_beats += 1;
        self.syncs.expire(now);
        self.records.retain(|_, peer| peer.link.is_some() || !peer.history.is_forgotten(now));
        if is_stall(now.since(due), now < self.busy_until) {
            for (_, peer) in self.records.iter_mut().filter(|(node, _)| self.replica_nodes.contains_key(node))
            {
                peer.history.note_stall(due, now);
            }
        }
        self.review(now);
        for node in self.linked().filter(|node| self.is_ping_due(*node, now)).collect::<Vec<_>>() {
            self.ping(node, now);
        }
        self.pings_soon = false;
    }

    fn is_ping_due(&self, node: NodeId, now: Timestamp) -> bool {
        let Some(link) = self.link(node) else { return false };
        let trips = &link.round_trips;
        let since = now.since(link.pinged_at);
        let Some(interval) = self.replica_nodes.get(&node) else {
            return trips.count() < FEW_SAMPLES || since >= RARE_PINGS;
        };
        // A link that may cost either end the lead is measured with every heartbeat.
        since >= *interval
            || self.pings_soon
            || trips.count() < SAMPLES
            || trips.latest() > Some(Duration::from_millis(FAR_MS.into()))
            || trips.longest() >= Some(STALL)
            || self.is_unsteady(node)
            || self.between(self.me, node).distance_ms > FAR_MS
    }

    pub(crate) fn receive(&mut self, from: NodeId, ping: Ping, now: Timestamp) {
        let Some(Peer { history, link: Some(link) }) = self.records.get_mut(&from) else { return };
        self.has_changed |= !unsteady(&link.poor_links).eq(unsteady(&ping.poor_links));
        link.poor_links = ping.poor_links;
        let sent = Timestamp::from_micros(ping.sent_us);
        if !ping.is_answer {
            return self.send(from, sent, true, now);
        }
        let took = now.since(sent);
        let is_busy = ping.is_busy || now < self.busy_until;
        let delay = took.saturating_sub(link.round_trips.shortest().unwrap_or(took));
        link.round_trips.note(took, is_busy);
        link.base_round_trip.note(took, is_busy);
        link.answered_ping = Some(sent);
        // Only the response to the latest ping counts, so that pings don't multiply.
        let may_be_longer = sent == link.pinged_at
            && took > link.base_round_trip.get() + Duration::from_millis(FAR_MS.into());
        if is_stall(delay, is_busy) && self.replica_nodes.contains_key(&from) && history.note_stall(sent, now)
        {
            if !history.is_unsteady(now) {
                // A lossy link soon shows its next stall.
                self.ping(from, now);
            }
            self.review(now);
        } else if may_be_longer && self.pings_soon {
            // Writes wait, and three heartbeats would take half of their deadline.
            self.ping(from, now);
        }
    }

    /// Updates `poor_links` from the state of this node's disk and of its links with all replica peers.
    fn review(&mut self, now: Timestamp) {
        let unknown = Peer::default();
        let judge = |node: &NodeId| (*node, self.records.get(node).unwrap_or(&unknown).quality(now));
        let poor =
            self.replica_nodes.keys().map(judge).filter(|(_, quality)| *quality != LinkQuality::default());
        let disk = LinkQuality {
            is_unsteady: false,
            faults: self.syncs.seconds().try_into().unwrap_or(u8::MAX),
            distance_ms: whole_ms(self.syncs.reached_in(SLOW_SECONDS.into())),
        };
        let disk = (disk.distance_ms >= FAR_MS).then_some((self.me, disk));
        let poor: PoorLinks = disk.into_iter().chain(poor).take(MAX_POOR_LINKS).collect();
        self.has_changed |= !unsteady(&poor).eq(unsteady(&self.poor_links));
        self.poor_links = poor;
    }

    /// Whether a linked member has yet to respond to a ping that was sent at `since` or later. Sends a ping if needed.
    pub(crate) fn awaits_answer(&mut self, node: NodeId, since: Timestamp, now: Timestamp) -> bool {
        let Some(link) = self.link(node) else { return false };
        let is_awaited = link.answered_ping.is_some_and(|sent| sent < since);
        if is_awaited && link.pinged_at < since {
            self.ping(node, now);
        }
        is_awaited
    }

    fn ping(&mut self, to: NodeId, now: Timestamp) {
        if let Some(Peer { link: Some(link), .. }) = self.records.get_mut(&to) {
            link.pinged_at = now;
            self.send(to, now, false, now);
        }
    }

    fn send(&mut self, to: NodeId, sent: Timestamp, is_answer: bool, now: Timestamp) {
        let sent_us = sent.as_micros();
        let is_busy = now < self.busy_until;
        let poor_links = self.poor_links.clone();
        self.unsent.push((to, Ping { sent_us, is_answer, is_busy, poor_links }));
    }

    /// The pings to send, each with its receiver.
    pub(crate) fn take_pings(&mut self) -> impl Iterator<Item = (NodeId, Ping)> {
        self.unsent.drain(..)
    }

    /// Whether leaders should be chosen again.
    pub(crate) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Decides which links need heartbeats, and returns those for which that has changed. A link with a member that is no
    /// replica peer needs none if gossip `vouches` for it, unless this node has lost a replica peer, and so may be cut
    /// off itself.
    pub(crate) fn watch(&mut self, vouches: impl Fn(NodeId) -> bool) -> impl Iterator<Item = (NodeId, bool)> {
        let is_calm =
            !self.replica_nodes.is_empty() && self.replica_nodes.keys().all(|node| self.is_linked(*node));
        let replica_peers = &self.replica_nodes;
        self.records.iter_mut().filter_map(move |(node, peer)| {
            let is_watched = !is_calm || replica_peers.contains_key(node) || !vouches(*node);
            let before = peer.link.as_mut()?.is_watched.replace(is_watched);
            (before != Some(is_watched)).then_some((*node, is_watched))
        })
    }

    /// A report on every peer. `led` has the owner and the voters of each partition that this node leads.
    pub(crate) fn report(&self, led: &[(NodeId, Vec<NodeId>)], now: Timestamp) -> Vec<PeerView> {
        let view = |(&node, peer): (_, &Peer)| {
            let is_linked = peer.link.is_some();
            let is_unsteady = if is_linked { self.is_unsteady(node) } else { peer.history.is_unsteady(now) };
            let mut owned = led.iter().filter(|(owner, voters)| *owner == node && voters.contains(owner));
            PeerView {
                node,
                round_trip_us: peer.round_trip().map(|it| it.as_micros().try_into().unwrap_or(u32::MAX)),
                is_unsteady: self.replica_nodes.contains_key(&node).then_some(is_unsteady),
                can_be_dialled: peer.can_be_dialled(now),
                passed_over: owned
                    .find_map(|(_, voters)| self.handicap(node, voters))
                    .filter(|_| is_linked || is_unsteady),
            }
        };
        self.records.iter().map(view).collect()
    }
}

impl Peer {
    fn round_trip(&self) -> Option<Duration> {
        self.link.as_ref()?.round_trips.shortest()
    }

    fn can_be_dialled(&self, now: Timestamp) -> Option<bool> {
        let (at, has_answered) = self.link.as_ref()?.dialled?;
        (now.since(at) < DIAL_COUNTS_FOR).then_some(has_answered)
    }

    fn quality(&self, now: Timestamp) -> LinkQuality {
        let distance = self.round_trip().filter(|took| *took >= NEAR).unwrap_or_default();
        LinkQuality {
            is_unsteady: self.link.is_none() || self.history.is_unsteady(now),
            faults: self.history.recent(now).try_into().unwrap_or(u8::MAX),
            distance_ms: whole_ms(distance),
        }
    }
}

fn whole_ms(time: Duration) -> u16 {
    time.as_millis().try_into().unwrap_or(u16::MAX)
}

fn unsteady(links: &PoorLinks) -> impl Iterator<Item = NodeId> {
    links.iter().filter(|(_, link)| link.is_unsteady).map(|(node, _)| *node)
}

fn is_stall(delay: Duration, is_busy: bool) -> bool {
    delay >= if is_busy { BUSY_STALL } else { STALL }
}
