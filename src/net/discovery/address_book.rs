//! The address book: which nodes to dial, where, and when to retry. It does no I/O: time and randomness are arguments.
//!
//! **Problem.** libp2p forgets an address after one failed dial and never dials by itself, so a swarm that was split
//! would stay split.
//!
//! **Method.** The address book has a *dial request* for each node or address, until the request is withdrawn or
//! expires. A request is idle while its node is linked. Otherwise it is retried, with exponential backoff and jitter.
//! Requests have four sources:
//!
//! - A *kept* node is a member with which this process always wants a link.
//! - A *wanted* node is one that a caller needs now. It is dialled for ten seconds.
//! - A *hint* is an address from multicast DNS, which may be of any swarm.
//! - An address from a user is idle while the node that responded there is linked. When that node is gone, another one
//!   may respond. A host name is resolved, and each of its addresses gets a request of its own.
//!
//! In a large swarm, most members are *spare*: the address book knows their addresses, and dials them only when they
//! are wanted. As long as any member is linked, hints and addresses from a user don't bring their links back.
//!
//! If two nodes dialled each other at the same time, they would have to drop one connection. So the one with the
//! smaller id dials at once, and the other one a little later. This only saves work: if both dial, authentication keeps
//! one connection.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use libp2p::Multiaddr;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use super::redial::Redial;
use crate::RedialState;
use crate::address::ip_of;
use roundtable_core::backoff::Backoff;
use roundtable_core::id::NodeId;

/// The backoff after the first failed dial. It doubles with each further failure.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
/// The maximum backoff between dials of a node or address that was recently requested or reachable.
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// How slowly the backoff for a kept node grows. After a time `t` without a link it is `t / 30`, so it exceeds
/// [`MAX_BACKOFF`] after a minute.
const BACKOFF_DIVISOR: u32 = 30;
/// Maximum backoff for a kept node, however long it has been unreachable.
const MAX_KEPT_BACKOFF: Duration = Duration::from_secs(30);
/// Maximum backoff for an address that doesn't respond, while any member is linked.
const MAX_ADDRESS_BACKOFF: Duration = Duration::from_secs(30);
/// Maximum backoff for a node that is known only from discovery, and is of another swarm or doesn't respond.
const MAX_STRANGER_BACKOFF: Duration = Duration::from_secs(60);
/// The first backoff for a discovered node that has proved to be of another swarm.
const FIRST_STRANGER_BACKOFF: Duration = Duration::from_secs(4);
/// The delay of the first dial if this node has the larger id of the two, so that their dials rarely cross.
const LARGER_ID_DELAY: Duration = Duration::from_millis(500);
/// The delay of the first dial of a discovered node in a large swarm. By then, gossip says whether its link is needed.
const GOSSIP_DELAY: Duration = Duration::from_secs(3);
/// How long [`request_link`](AddressBook::request_link) keeps dialling a node.
const LINK_REQUEST_LIMIT: Duration = Duration::from_secs(10);
/// The time after which a dial no longer counts towards the limit of dials in flight. A node that hangs must not delay
/// the dials of all others until its handshake times out.
const SLOW_DIAL: Duration = Duration::from_secs(3);
/// As [`SLOW_DIAL`], for a discovered node that has not even accepted the connection: a firewall probably drops it.
const UNACCEPTED_DIAL: Duration = Duration::from_millis(200);
/// All dials in flight, including the slow ones, are limited to this many times the usual limit.
const SLOW_DIAL_FACTOR: usize = 4;
/// How long a process with a single link waits for a second one. After that, it may be behind a tunnel, where dials
/// only time out.
const SECOND_LINK_LIMIT: Duration = Duration::from_millis(200);
/// Maximum number of dial requests.
const MAX_REQUESTS: usize = 4096;
/// Maximum number of nodes known from discovery, so that a flood of them leaves room for other dial requests.
const MAX_HINTED: usize = 1024;
/// How long the dials of a discovered node fail before the user is told. Meanwhile, that node may dial this one.
const UNREACHED_AFTER: Duration = Duration::from_secs(1);
/// The maximum number of discovered but unreachable nodes that are reported to the user.
const MAX_UNREACHED: usize = 3;
/// Maximum number of addresses per request.
const MAX_ADDRESSES: usize = 16;

/// What a dial should reach: a certain node, or whichever node is at an address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DialTarget {
    /// A node with a known id.
    Node(NodeId),
    /// Whichever node responds at an address that a user gave.
    Address(Multiaddr),
}

/// Why a dial failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DialFailure {
    /// The dialled node is too busy to accept a link, or the connection broke. The dial should be retried soon.
    Unreachable,
    /// No process accepted a connection at the dialled addresses.
    NoAnswer,
    /// The process that responded to the dial doesn't belong to this swarm. If only discovery has found it, and neither
    /// a user nor the swarm has named it, it will probably never join.
    Stranger,
    /// The process that responded to the dial doesn't accept this process's secret, so it certainly doesn't belong to
    /// this swarm.
    Rejected,
}

impl DialFailure {
    pub(crate) fn is_stranger(self) -> bool {
        matches!(self, Self::Stranger | Self::Rejected)
    }
}

/// Counts of the nodes in the address book. They decide when multicast DNS sends a query.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PeerCounts {
    /// The number of members with which this process has a link.
    pub(crate) linked: usize,
    /// The number of nodes that multicast DNS has found and with which this process has no link, such as nodes of other
    /// swarms.
    pub(crate) strangers: usize,
    /// Whether this process is failing to dial at least one member with which it should always have a link.
    pub(crate) misses_member: bool,
    /// The number of members that multicast DNS has found, plus one for this node. The other members may be on another
    /// network, or use no multicast.
    pub(crate) nearby: usize,
    /// How many of the members that multicast DNS has found have a smaller id than this node. The members take turns to
    /// send multicast queries, and this number decides which turn is this node's.
    pub(crate) rank: usize,
}

/// A request to dial one node or address: why it is dialled, at which addresses, and how its dials have failed.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct DialRequest {
    /// Whether this process always wants a link with the node or address, and so dials it whenever there is none. This
    /// lasts until the dial request is withdrawn.
    kept: bool,
    /// If the target is an address, the node that last responded there.
    last_node: Option<NodeId>,
    /// If the dialled address comes from resolving a host name that a user gave, that host name. `None`: no host name
    /// is involved.
    name: Option<Multiaddr>,
    /// Since when this process has been waiting for a link with the node, because a request needs one.
    wanted_since: Option<Instant>,
    /// Until when this process keeps dialling the node because a request needs a link with it.
    wanted_until: Option<Instant>,
    /// The target's addresses, as a user gave them or the swarm announced them.
    addresses: Vec<Multiaddr>,
    /// The addresses that multicast DNS has found for the node to dial.
    hints: BTreeSet<Multiaddr>,
    /// Whether the swarm has forgotten the dialled node, which was a member. If so, the addresses that multicast DNS
    /// has found for that node are dropped at the next failed dial.
    is_forgotten: bool,
    /// The number of failed dials in a row.
    failures: u32,
    /// When the current series of failed dials began.
    failing_since: Option<Instant>,
    /// If the latest dials all failed because the other end doesn't accept this process's secret
    /// ([`DialFailure::Rejected`]), the times of the first and the last of those failures.
    rejected: Option<(Instant, Instant)>,
    /// Whether a dial has shown what is at the dialled node or address: a member, a node of another swarm, or nothing
    /// that responds. A dial shows nothing if its connection breaks, or if the other end dials this process at the same
    /// time.
    is_tried: bool,
    /// Whether the user needs no warning that the dialled node is unreachable. That is the case once the node has
    /// accepted a connection or been linked, or once the warning was given.
    needs_no_report: bool,
    next_dial: Option<Instant>,
    dialling: Option<Dialling>,
    redial: Option<Box<Redial>>,
}

/// A dial in flight.
#[derive(Debug, Clone, Copy)]
struct Dialling {
    since: Instant,
    /// How long after its start this dial stops counting towards the limit on concurrent dials, so that a slow dial
    /// doesn't block others. The dial itself continues.
    soft_timeout: Duration,
}

impl DialRequest {
    /// Whether there is still any reason to dial the target.
    fn is_live(&self, now: Instant) -> bool {
        self.is_requested(now) || !self.hints.is_empty()
    }

    /// Whether a user or the swarm has requested the target. Otherwise, it is known only from discovery.
    fn is_requested(&self, now: Instant) -> bool {
        self.kept || self.wanted_until.is_some_and(|until| now < until)
    }
}

/// The nodes and addresses that this process should dial, and when each is dialled next.
#[derive(Debug)]
pub(crate) struct AddressBook {
    us: NodeId,
    rng: StdRng,
    requests: BTreeMap<DialTarget, DialRequest>,
    /// The members with which this process has a link.
    linked: BTreeSet<NodeId>,
    /// The members of a large swarm that are dialled only when a request needs them, each with its addresses.
    spare: BTreeMap<NodeId, Vec<Multiaddr>>,
    /// Whether one link with any member is enough, so that the addresses that a user gave are dialled only while this
    /// process has no link. This is true for a client.
    one_is_enough: bool,
    /// The number of discovered nodes that were reported to the user as unreachable.
    unreached: usize,
}

impl AddressBook {
    pub(crate) fn new(us: NodeId, seed: u64) -> Self {
        Self {
            us,
            rng: StdRng::seed_from_u64(seed),
            requests: BTreeMap::new(),
            linked: BTreeSet::new(),
            spare: BTreeMap::new(),
            one_is_enough: false,
            unreached: 0,
        }
    }

    /// The address book of a client: it dials addresses from a user only while no member is linked.
    pub(crate) fn of_client(us: NodeId, seed: u64) -> Self {
        Self { one_is_enough: true, ..Self::new(us, seed) }
    }

    /// Keeps a link to `node`.
    pub(crate) fn keep(&mut self, node: NodeId, addresses: Vec<Multiaddr>, now: Instant) {
        self.spare.remove(&node);
        let first = self.first_dial(node, now);
        if let Some(request) = self.request(DialTarget::Node(node)) {
            let is_news = !request.kept || request.addresses != addresses;
            request.kept = true;
            request.is_forgotten = false;
            request.set_addresses(addresses);
            if is_news {
                request.dial_by(first);
            }
        }
    }

    /// Dials `node` only for [`request_link`](Self::request_link), until it is kept or forgotten.
    pub(crate) fn spare(&mut self, node: NodeId, addresses: Vec<Multiaddr>) {
        if let Some(request) = self.requests.get_mut(&DialTarget::Node(node)) {
            request.kept = false;
            request.is_forgotten = false;
            request.set_addresses(addresses.clone());
        }
        self.spare.insert(node, addresses);
    }

    pub(crate) fn is_spare(&self, node: NodeId) -> bool {
        self.spare.contains_key(&node)
    }

    /// Whether the last dial of `node` has failed, and the next one has not begun.
    pub(crate) fn has_failed(&self, node: NodeId, now: Instant) -> bool {
        self.requests.get(&DialTarget::Node(node)).is_none_or(|request| {
            request.failures > 0 && request.dialling.is_none() && request.next_dial.is_none_or(|at| now < at)
        })
    }

    /// Whether a requested link with `node` is not to be expected soon.
    pub(crate) fn is_out_of_reach(&self, node: NodeId, now: Instant) -> bool {
        self.requests.get(&DialTarget::Node(node)).is_some_and(|request| {
            let is_late = request.wanted_since.is_some_and(|since| since + SECOND_LINK_LIMIT <= now);
            request.failures > 0 || is_late && self.linked.len() == 1
        })
    }

    /// Tries to link with `node` for a while.
    pub(crate) fn request_link(&mut self, node: NodeId, addresses: Vec<Multiaddr>, now: Instant) {
        let addresses = self.spare.get(&node).cloned().unwrap_or(addresses);
        if let Some(request) = self.request(DialTarget::Node(node)) {
            request.wanted_since.get_or_insert(now);
            request.wanted_until = Some(now + LINK_REQUEST_LIMIT);
            if !addresses.is_empty() {
                request.set_addresses(addresses);
            }
            // Keep the backoff after failures, however often callers ask.
            let soon = if request.failures == 0 { now } else { now + MAX_BACKOFF };
            request.dial_by(soon);
        }
    }

    /// [`request_link`](Self::request_link) with a new dial, which waits neither for a backoff nor for a dial that hangs.
    pub(crate) fn redial(&mut self, node: NodeId, addresses: Vec<Multiaddr>, now: Instant) {
        let given = self.reached().filter(|(_, answered)| *answered == node);
        let also_at = given.map(|(address, _)| address.clone()).take(MAX_ADDRESSES).collect();
        self.request_link(node, addresses, now);
        if let Some(request) = self.requests.get_mut(&DialTarget::Node(node)) {
            request.redial = Some(Box::new(Redial::new(also_at)));
            request.dialling = None;
            request.dial_by(now);
        }
    }

    /// The result so far of the last [`redial`](Self::redial).
    pub(crate) fn redial_state(&self, node: NodeId) -> RedialState {
        let redial = self.requests.get(&DialTarget::Node(node)).and_then(|request| request.redial.as_deref());
        redial.map_or(RedialState::Queued, Redial::state)
    }

    /// Ends [`keep`](Self::keep) and [`request_link`](Self::request_link). Discovery reports each address only once, so
    /// hints stay until a dial fails. A node that returns later finds this one by itself.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.spare.remove(&node);
        if let Some(request) = self.requests.get_mut(&DialTarget::Node(node)) {
            request.kept = false;
            request.is_forgotten = true;
            request.wanted_until = None;
            request.addresses.clear();
        }
    }

    /// Dials an address whenever the node there is not linked.
    pub(crate) fn dial(&mut self, address: Multiaddr, now: Instant) {
        if let Some(request) = self.request(DialTarget::Address(address.clone())) {
            request.kept = true;
            request.name = None;
            request.addresses = vec![address];
            request.reset_failures();
            request.next_dial = Some(now);
        }
    }

    /// Stops dialling an address that was given to [`dial`](Self::dial).
    pub(crate) fn undial(&mut self, address: &Multiaddr) {
        self.requests.remove(&DialTarget::Address(address.clone()));
        self.requests.retain(|_, request| request.name.as_ref() != Some(address));
    }

    /// Notes the addresses that a host name has resolved to, and drops its earlier ones.
    pub(crate) fn resolved(&mut self, name: &Multiaddr, found: &[Multiaddr], now: Instant) {
        let target = DialTarget::Address(name.clone());
        if !self.requests.contains_key(&target) {
            return;
        }
        self.requests.retain(|_, request| {
            request.name.as_ref() != Some(name) || request.addresses.iter().any(|it| found.contains(it))
        });
        for address in found {
            if let Some(request) = self.request(DialTarget::Address(address.clone()))
                && !request.kept
            {
                request.kept = true;
                request.name = Some(name.clone());
                request.addresses = vec![address.clone()];
                request.next_dial = Some(now);
            }
        }
        // A name that doesn't resolve backs off like an address that doesn't respond.
        self.failed(&target, DialFailure::Unreachable, now);
    }

    /// The address as the user gave it: the host name that resolved to it, or else the address itself.
    pub(crate) fn as_given(&self, address: &Multiaddr) -> Multiaddr {
        let request = self.requests.get(&DialTarget::Address(address.clone()));
        request.and_then(|request| request.name.as_ref()).unwrap_or(address).clone()
    }

    /// The requests for the addresses that a user gave, and for the addresses that their host names resolve to.
    fn given(&self) -> impl Iterator<Item = (&Multiaddr, &DialRequest)> {
        self.requests.iter().filter_map(|(target, request)| match target {
            DialTarget::Address(address) => Some((address, request)),
            DialTarget::Node(_) => None,
        })
    }

    /// The addresses that a user gave and at which another node has responded, each with the node that responded last.
    pub(crate) fn reached(&self) -> impl Iterator<Item = (&Multiaddr, NodeId)> {
        let answered = self.given().filter_map(|(address, request)| Some((address, request.last_node?)));
        answered.filter(|(_, node)| *node != self.us)
    }

    /// One of the addresses that a user gave, if all of them lead to this process itself.
    pub(crate) fn only_own_address(&self) -> Option<Multiaddr> {
        let is_us = |request: &DialRequest| request.last_node == Some(self.us);
        let own = self.given().filter(|(_, request)| is_us(request));
        let own: Vec<Multiaddr> = own.map(|(address, _)| self.as_given(address)).collect();
        let may_lead_elsewhere = |(address, request): (&Multiaddr, &DialRequest)| match request.name {
            None => !own.contains(address),
            // `localhost` also stands for an address of IPv6, where the node doesn't listen.
            Some(_) if request.last_node.is_none() => !ip_of(address).is_some_and(|ip| ip.is_loopback()),
            Some(_) => !is_us(request),
        };
        own.first().filter(|_| !self.given().any(may_lead_elsewhere)).cloned()
    }

    /// Adds an address of `node` from discovery.
    pub(crate) fn hint(&mut self, node: NodeId, address: Multiaddr, now: Instant) {
        if node == self.us {
            return;
        }
        let is_new = !self.requests.contains_key(&DialTarget::Node(node));
        if is_new && self.requests.values().filter(|request| !request.hints.is_empty()).count() >= MAX_HINTED
        {
            return;
        }
        let is_kept = self.requests.get(&DialTarget::Node(node)).is_some_and(|request| request.kept);
        let first =
            if self.spare.is_empty() || is_kept { self.first_dial(node, now) } else { now + GOSSIP_DELAY };
        if let Some(request) = self.request(DialTarget::Node(node))
            && request.hints.len() < MAX_ADDRESSES
            && request.hints.insert(address)
        {
            request.is_forgotten = false;
            request.reset_failures();
            request.dial_by(first);
        }
    }

    /// Notes that `node` has responded to a dial that was meant for another node. It is dialled at that address if it
    /// is kept, or if it is of our swarm (`is_ours`) and no member is linked.
    pub(crate) fn found_elsewhere(&mut self, node: NodeId, address: Multiaddr, is_ours: bool, now: Instant) {
        let is_kept = self.requests.get(&DialTarget::Node(node)).is_some_and(|request| request.kept);
        if (is_kept && !self.linked.contains(&node) || is_ours && self.is_isolated())
            && let Some(request) = self.request(DialTarget::Node(node))
            && !request.addresses.contains(&address)
        {
            request.set_addresses([&[address], &request.addresses[..]].concat());
            request.wanted_until = Some(now + LINK_REQUEST_LIMIT);
            request.dial_by(now);
        }
    }

    /// Notes that an address of `node` has accepted the connection, so that the handshake begins.
    pub(crate) fn connection_accepted(&mut self, node: NodeId, address: Multiaddr) {
        let Some(request) = self.requests.get_mut(&DialTarget::Node(node)) else { return };
        request.needs_no_report = true;
        if let Some(dial) = &mut request.dialling {
            dial.soft_timeout = SLOW_DIAL;
        }
        if let Some(redial) = &mut request.redial {
            redial.accepted(address);
        }
    }

    /// Notes that the dial of one address of `node` has ended. The process there `may_be_node` if the handshake has
    /// shown that id, or has timed out.
    pub(crate) fn address_ended(&mut self, node: NodeId, address: &Multiaddr, may_be_node: bool) {
        if let Some(redial) = self.requests.get_mut(&DialTarget::Node(node)).and_then(|it| it.redial.as_mut())
        {
            redial.ended(address, may_be_node);
        }
    }

    /// Whether to tell the user now that `node` is known only from discovery, and has never accepted a connection.
    pub(crate) fn take_unreached(&mut self, node: NodeId, now: Instant) -> bool {
        let Some(request) = self.requests.get_mut(&DialTarget::Node(node)) else { return false };
        let is_member = self.linked.contains(&node) || self.spare.contains_key(&node) || request.is_forgotten;
        let is_due = !(is_member || request.is_requested(now) || request.needs_no_report)
            && request.failing_since.is_some_and(|since| since + UNREACHED_AFTER <= now)
            && self.unreached < MAX_UNREACHED;
        request.needs_no_report |= is_due;
        self.unreached += usize::from(is_due);
        is_due
    }

    /// The requests for nodes without a link.
    fn unlinked(&self) -> impl Iterator<Item = &DialRequest> {
        let is_unlinked =
            |target: &DialTarget| matches!(target, DialTarget::Node(node) if !self.linked.contains(node));
        self.requests.iter().filter(move |(target, _)| is_unlinked(target)).map(|(_, request)| request)
    }

    /// Whether discovery has found a node that no dial has linked or ruled out yet.
    pub(crate) fn has_untried(&self) -> bool {
        self.unlinked().any(|request| !request.hints.is_empty() && !request.is_tried)
    }

    pub(crate) fn peer_counts(&self) -> PeerCounts {
        let misses_member = self.unlinked().any(|request| request.kept && request.failures > 0);
        let strangers = self.unlinked().filter(|request| !request.hints.is_empty()).count();
        let mut nearby = 1;
        let mut rank = 0;
        for (target, request) in &self.requests {
            if let DialTarget::Node(node) = target
                && !request.hints.is_empty()
                && (self.linked.contains(node) || self.is_spare(*node))
            {
                nearby += 1;
                rank += usize::from(*node < self.us);
            }
        }
        PeerCounts { linked: self.linked.len(), strangers, misses_member, nearby, rank }
    }

    /// Removes an address that discovery reports as expired.
    pub(crate) fn unhint(&mut self, node: NodeId, address: &Multiaddr) {
        if let Some(request) = self.requests.get_mut(&DialTarget::Node(node)) {
            request.hints.remove(address);
        }
    }

    /// Removes all hints, because discovery restarts.
    pub(crate) fn unhint_all(&mut self) {
        for request in self.requests.values_mut() {
            request.hints.clear();
        }
    }

    /// Handles a new link: `node` needs no dial while it is up.
    pub(crate) fn link_up(&mut self, node: NodeId, is_member: bool, now: Instant) {
        if is_member {
            self.linked.insert(node);
        }
        let mut is_return = false;
        if let Some(request) = self.requests.get_mut(&DialTarget::Node(node)) {
            is_return = is_member && request.kept && request.max_backoff(now) > MAX_BACKOFF;
            request.reset_failures();
            request.is_tried = true;
            request.needs_no_report = true;
            request.wanted_since = None;
            request.next_dial = None;
        }
        if is_return {
            // If a node is back after a long time, a network partition may have healed: try the others too.
            self.dial_kept_soon(now);
        }
    }

    /// Dials all kept targets soon.
    fn dial_kept_soon(&mut self, now: Instant) {
        for request in
            self.requests.values_mut().filter(|request| request.kept && request.next_dial.is_some())
        {
            request.dial_by(now + MAX_BACKOFF);
        }
    }

    /// Handles a broken link: dials again if there is a request for it.
    pub(crate) fn link_down(&mut self, node: NodeId, now: Instant) {
        self.linked.remove(&node);
        let first = self.first_dial(node, now);
        if let Some(request) = self.requests.get_mut(&DialTarget::Node(node)) {
            request.dial_by(first);
        }
        for request in self.requests.values_mut().filter(|request| request.last_node == Some(node)) {
            // A request for the node itself goes first.
            request.dial_by(now + MAX_BACKOFF);
        }
        if self.is_isolated() {
            self.dial_kept_soon(now);
        }
    }

    /// Notes that a dial has led to a link with `node`, a new or an existing one.
    pub(crate) fn succeeded(&mut self, target: &DialTarget, node: NodeId, now: Instant) {
        let is_linked = self.linked.contains(&node);
        if let Some(request) = self.requests.get_mut(target) {
            request.dialling = None;
            if matches!(target, DialTarget::Address(_)) {
                request.last_node = Some(node);
                request.reset_failures();
                if !is_linked {
                    request.dial_by(now + MAX_BACKOFF);
                }
            }
        }
    }

    /// Notes that a dial has led to this process itself. If the target is an address, it is not dialled again.
    pub(crate) fn reached_ourselves(&mut self, target: &DialTarget, now: Instant) {
        match target {
            // The request stays, without a dial, so that the next lookup of a name doesn't add it again.
            DialTarget::Address(_) => {
                if let Some(request) = self.requests.get_mut(target) {
                    request.dialling = None;
                    request.last_node = Some(self.us);
                }
            }
            DialTarget::Node(_) => self.failed(target, DialFailure::Stranger, now),
        }
    }

    /// Whether the user should learn that an address doesn't respond. If it ever led to a link, it was correct, and
    /// there is nothing to fix. For a host name, only its first address is reported, and only once all have failed.
    pub(crate) fn is_worth_reporting(&self, address: &Multiaddr) -> bool {
        let typed = self.as_given(address);
        let is_meant =
            |request: &&DialRequest| request.name.as_ref().or(request.addresses.first()) == Some(&typed);
        let meant: Vec<_> = self.given().map(|(_, request)| request).filter(is_meant).collect();
        let first = meant.iter().find(|request| request.name.is_some());
        meant.iter().all(|request| request.last_node.is_none() && request.failures > 0)
            && first.is_none_or(|first| first.addresses.contains(address))
    }

    /// Notes that a dial has failed, and schedules the next one after a backoff.
    pub(crate) fn failed(&mut self, target: &DialTarget, failure: DialFailure, now: Instant) {
        let jitter = self.rng.random_range(0.75..1.25);
        let is_isolated = self.is_isolated();
        if let Some(request) = self.requests.get_mut(target) {
            request.dialling = None;
            if request.is_forgotten {
                request.hints.clear();
            }
            request.is_tried |= failure != DialFailure::Unreachable;
            let failing = now.duration_since(*request.failing_since.get_or_insert(now));
            let is_stranger = failure.is_stranger();
            let is_discovered = !request.is_requested(now);
            let first_rejection = request.rejected.map_or(now, |(first, _)| first);
            request.rejected = (failure == DialFailure::Rejected).then_some((first_rejection, now));
            let most = match target {
                DialTarget::Address(_) if !is_isolated => MAX_ADDRESS_BACKOFF,
                DialTarget::Node(_) if is_stranger && !request.kept => MAX_STRANGER_BACKOFF,
                DialTarget::Node(_) if request.kept => request.max_backoff(now),
                _ if is_discovered && failure == DialFailure::NoAnswer => {
                    (failing / 2).clamp(MAX_BACKOFF, MAX_STRANGER_BACKOFF)
                }
                _ => MAX_BACKOFF,
            };
            let first = if is_stranger && is_discovered { FIRST_STRANGER_BACKOFF } else { FIRST_BACKOFF };
            let backoff = Backoff::new(first, most).after(request.failures);
            request.failures += 1;
            request.next_dial = Some(now + backoff.mul_f64(jitter));
        }
    }

    /// For how long every target has done nothing but reject this process's secret.
    pub(crate) fn rejected_for(&self, now: Instant) -> Duration {
        let names: BTreeSet<_> = self.requests.values().filter_map(|request| request.name.as_ref()).collect();
        // A host name is not dialled itself: only its addresses count.
        let is_dialled = |(target, request): &(&DialTarget, &DialRequest)| {
            request.is_live(now) && !matches!(target, DialTarget::Address(name) if names.contains(name))
        };
        let rejections = self.requests.iter().filter(is_dialled).map(|(_, request)| request.rejected);
        let common = rejections.reduce(|a, b| a.zip(b).map(|(a, b)| (a.0.max(b.0), a.1.min(b.1)))).flatten();
        common.filter(|_| self.is_isolated()).map_or(Duration::ZERO, |(first, last)| last - first.min(last))
    }

    /// Takes the dials that are due, so that at most `most` are in flight. Nodes that are known only from discovery get
    /// at most half of those, because any process on the network can announce them. Report the result of each with
    /// [`succeeded`](Self::succeeded) or [`failed`](Self::failed).
    pub(crate) fn due(&mut self, now: Instant, most: usize) -> Vec<(DialTarget, Vec<Multiaddr>)> {
        self.requests.retain(|_, request| {
            request.wanted_until.take_if(|until| *until <= now);
            request.dialling.is_some() || request.is_live(now)
        });
        let mut free = self.free_slots(most, now, |_| true);
        let mut free_for_discovered =
            self.free_slots(most.div_ceil(2), now, |request| !request.is_requested(now));
        let mut waiting: Vec<_> = self
            .requests
            .iter_mut()
            .filter(|(target, request)| {
                request.dialling.is_none()
                    && !request.is_fulfilled(target, &self.linked, &self.spare, self.one_is_enough)
            })
            .filter_map(|(target, request)| {
                Some((request.next_dial.filter(|at| *at <= now)?, target, request))
            })
            .collect();
        // The dials that have waited longest go first, but discovered nodes get a second try only after all others.
        waiting.sort_by_key(|(at, _, request)| (request.failures > 0 && !request.is_requested(now), *at));
        let mut due = Vec::new();
        for (_, target, request) in waiting {
            let is_discovered = !request.is_requested(now);
            if free == 0 || (is_discovered && free_for_discovered == 0) {
                continue;
            }
            let mut addresses = request.addresses.clone();
            addresses.extend(request.hints.iter().filter(|hint| !request.addresses.contains(hint)).cloned());
            if let Some(redial) = &mut request.redial {
                redial.has_begun = true;
                addresses.extend(redial.also_at.iter().filter(|it| !request.addresses.contains(it)).cloned());
            }
            request.next_dial = None;
            if !addresses.is_empty() {
                free -= 1;
                free_for_discovered -= usize::from(is_discovered);
                let soft_timeout = if is_discovered { UNACCEPTED_DIAL } else { SLOW_DIAL };
                request.dialling = Some(Dialling { since: now, soft_timeout });
                due.push((target.clone(), addresses));
            }
        }
        due
    }

    /// How many more dials may start for the requests that `which` selects, if `most` of them may be in flight.
    fn free_slots(&self, most: usize, now: Instant, which: impl Fn(&DialRequest) -> bool) -> usize {
        let dialling = self.requests.values().filter(|request| which(request));
        let dials: Vec<Dialling> = dialling.filter_map(|request| request.dialling).collect();
        let recent = dials.iter().filter(|dial| now < dial.since + dial.soft_timeout).count();
        most.saturating_sub(recent).min((most * SLOW_DIAL_FACTOR).saturating_sub(dials.len()))
    }

    /// When the next dial is due.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.requests
            .iter()
            .filter(|(target, request)| {
                request.dialling.is_none()
                    && !request.is_fulfilled(target, &self.linked, &self.spare, self.one_is_enough)
            })
            .filter_map(|(_, request)| request.next_dial)
            .min()
    }

    /// Whether no member is linked.
    fn is_isolated(&self) -> bool {
        self.linked.is_empty()
    }

    /// When to dial a node first: at once if this node has the smaller id.
    fn first_dial(&self, node: NodeId, now: Instant) -> Instant {
        if self.us < node { now } else { now + LARGER_ID_DELAY }
    }

    /// The request for a target; `None` if the address book is full, or the target is this process.
    fn request(&mut self, target: DialTarget) -> Option<&mut DialRequest> {
        let is_full = self.requests.len() >= MAX_REQUESTS && !self.requests.contains_key(&target);
        (!is_full && target != DialTarget::Node(self.us)).then(|| self.requests.entry(target).or_default())
    }
}

impl DialRequest {
    /// Whether the request needs no dial now, because its node is linked or spare.
    fn is_fulfilled(
        &self,
        target: &DialTarget,
        linked: &BTreeSet<NodeId>,
        spare: &BTreeMap<NodeId, Vec<Multiaddr>>,
        one_is_enough: bool,
    ) -> bool {
        let node = match target {
            DialTarget::Node(node) => Some(node),
            DialTarget::Address(_) if one_is_enough => return !linked.is_empty(),
            DialTarget::Address(_) => self.last_node.as_ref(),
        };
        let may_wait = self.wanted_until.is_none() && !linked.is_empty();
        node.is_some_and(|node| linked.contains(node) || may_wait && spare.contains_key(node))
    }

    fn reset_failures(&mut self) {
        self.failures = 0;
        self.failing_since = None;
        self.rejected = None;
    }

    /// The longest backoff for a kept node, which grows while its dials fail.
    fn max_backoff(&self, now: Instant) -> Duration {
        let failing = self.failing_since.map_or(Duration::ZERO, |since| now.duration_since(since));
        (failing / BACKOFF_DIVISOR).clamp(MAX_BACKOFF, MAX_KEPT_BACKOFF)
    }

    fn set_addresses(&mut self, mut addresses: Vec<Multiaddr>) {
        addresses.truncate(MAX_ADDRESSES);
        self.addresses = addresses;
    }

    /// Schedules the next dial for `at`, unless it is scheduled earlier.
    fn dial_by(&mut self, at: Instant) {
        self.next_dial = Some(self.next_dial.map_or(at, |planned| planned.min(at)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(seed: u8) -> NodeId {
        NodeId::from_public_key([seed; 32])
    }

    fn address(port: u16) -> Multiaddr {
        format!("/ip4/127.0.0.1/tcp/{port}").parse().unwrap()
    }

    fn millis(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    fn start() -> Instant {
        Instant::now()
    }

    #[test]
    fn a_few_discovered_nodes_that_never_answer_are_reported_once() {
        let (now, mut book) = (start(), AddressBook::new(node(0), 0));
        for number in 1..=9 {
            book.hint(node(number), address(7400), now);
        }
        book.connection_accepted(node(1), address(7400));
        book.link_up(node(2), true, now);
        book.link_down(node(2), now);
        book.keep(node(3), vec![address(7400)], now);
        book.spare(node(4), vec![address(7400)]);
        for number in 1..=9 {
            book.failed(&DialTarget::Node(node(number)), DialFailure::NoAnswer, now);
        }
        let mut reported = |at| {
            [1, 2, 3, 4, 5, 5, 6, 7, 8]
                .into_iter()
                .filter(|it| book.take_unreached(node(*it), at))
                .collect::<Vec<u8>>()
        };
        assert_eq!(reported(now), [0; 0]);
        assert_eq!(reported(now + UNREACHED_AFTER), [5, 6, 7]);
    }

    #[test]
    fn a_secret_counts_as_rejected_only_while_every_target_rejects_it() {
        let (now, mut book) = (start(), AddressBook::of_client(node(0), 0));
        let at = |seconds| now + Duration::from_secs(seconds);
        let name: Multiaddr = "/dns/oak/tcp/1".parse().unwrap();
        book.dial(name.clone(), now);
        book.resolved(&name, &[address(1)], now);
        book.keep(node(2), vec![address(2)], now);
        let (first, second) = (DialTarget::Address(address(1)), DialTarget::Node(node(2)));
        for (seconds, of_second, rejected_for) in [
            (0, DialFailure::NoAnswer, 0),
            (10, DialFailure::Stranger, 0),
            (20, DialFailure::Rejected, 0),
            (30, DialFailure::Rejected, 10),
            (40, DialFailure::Unreachable, 0),
            (50, DialFailure::Rejected, 0),
            (55, DialFailure::Rejected, 5),
        ] {
            book.failed(&first, DialFailure::Rejected, at(seconds));
            book.failed(&second, of_second, at(seconds));
            assert_eq!(book.rejected_for(at(seconds + 3)).as_secs(), rejected_for, "after {seconds} s");
        }
        book.link_up(node(3), true, at(60));
        assert_eq!(book.rejected_for(at(60)), Duration::ZERO);
    }

    #[test]
    fn a_redial_begins_at_once_and_counts_only_what_follows() {
        let (now, mut book) = (start(), AddressBook::of_client(node(0), 0));
        let (target, tunnel) = (DialTarget::Node(node(1)), DialTarget::Address(address(9)));
        book.dial(address(9), now);
        book.succeeded(&tunnel, node(1), now);
        // A link with another node, so the tunnel is not dialled by itself.
        book.link_up(node(2), true, now);
        book.request_link(node(1), vec![address(1)], now);
        assert_eq!(book.due(now, 8), [(target.clone(), vec![address(1)])]);
        book.connection_accepted(node(1), address(1));
        book.redial(node(1), vec![address(1)], now);
        book.address_ended(node(1), &address(1), true);
        assert_eq!(book.redial_state(node(1)), RedialState::Queued);
        assert_eq!(book.due(now, 8), [(target, vec![address(1), address(9)])]);
        for (is_accepted, may_be_node, expected) in [
            (false, true, RedialState::Unanswered),
            (true, false, RedialState::Unanswered),
            (true, true, RedialState::Answered),
        ] {
            if is_accepted {
                book.connection_accepted(node(1), address(1));
                assert_eq!(book.redial_state(node(1)), RedialState::InHandshake);
            }
            book.address_ended(node(1), &address(1), may_be_node);
            assert_eq!(book.redial_state(node(1)), expected);
        }
    }

    #[test]
    fn the_smaller_node_dials_first() {
        let now = start();
        for (us, them, expected) in [(1, 2, now), (2, 1, now + LARGER_ID_DELAY)] {
            let mut book = AddressBook::new(node(us), 0);
            book.keep(node(them), vec![address(1)], now);
            assert_eq!(book.next_deadline(), Some(expected));
        }
    }

    #[test]
    fn a_spare_member_is_dialled_only_for_a_request_or_when_no_link_is_left() {
        let now = start();
        let mut book = AddressBook::new(node(1), 0);
        book.link_up(node(3), true, now);
        // It is kept, discovered, and at an address from the user.
        book.keep(node(2), vec![address(2)], now);
        book.hint(node(2), address(2), now);
        book.dial(address(2), now);
        book.succeeded(&DialTarget::Address(address(2)), node(2), now);
        book.spare(node(2), vec![address(2)]);
        assert_eq!(book.next_deadline(), None);

        book.request_link(node(2), Vec::new(), now);
        assert_eq!(book.due(now, 8), [(DialTarget::Node(node(2)), vec![address(2)])]);
        assert!(!book.has_failed(node(2), now));
        book.failed(&DialTarget::Node(node(2)), DialFailure::Unreachable, now);
        assert!(book.has_failed(node(2), now));
        let later = now + LINK_REQUEST_LIMIT;
        assert_eq!((book.due(later, 8), book.next_deadline()), (Vec::new(), None));

        book.link_down(node(3), later);
        assert_eq!(book.due(later, 8).len(), 2);
    }

    #[test]
    fn a_kept_node_is_dialled_for_ever_with_a_bounded_backoff() {
        let mut now = start();
        let mut book = AddressBook::new(node(1), 0);
        book.keep(node(2), vec![address(1)], now);
        let (begin, mut dials) = (now, 0);
        while now < begin + Duration::from_secs(3600) {
            let due = book.due(now, 100);
            assert_eq!(due.len(), 1);
            assert!(book.due(now + MAX_KEPT_BACKOFF * 10, 100).is_empty(), "one dial at a time");
            book.failed(&due[0].0, DialFailure::Stranger, now);
            let next = book.next_deadline().unwrap();
            let is_news = now < begin + Duration::from_secs(60);
            let most = if is_news { MAX_BACKOFF } else { MAX_KEPT_BACKOFF };
            assert!(next > now && next <= now + most.mul_f64(1.25));
            (now, dials) = (next, dials + 1);
        }
        // A dial every two seconds would make 1800.
        assert!(dials > 120 && dials < 260, "{dials} dials in an hour");
        book.forget(node(2));
        assert!(book.due(now + MAX_KEPT_BACKOFF * 2, 100).is_empty());
    }

    #[test]
    fn a_returning_node_or_a_new_hint_shortens_the_backoff() {
        let mut now = start();
        let mut book = AddressBook::new(node(1), 0);
        let is_far = |book: &AddressBook, now| book.next_deadline().unwrap() > now + MAX_BACKOFF;
        for away in [2, 3] {
            book.keep(node(away), vec![address(1)], now);
        }
        for _ in 0..200 {
            for (target, _) in book.due(now, 100) {
                book.failed(&target, DialFailure::Unreachable, now);
            }
            now = book.next_deadline().unwrap();
        }
        for (target, _) in book.due(now, 100) {
            book.failed(&target, DialFailure::Unreachable, now);
        }
        now = book.next_deadline().unwrap() - millis(3000);
        assert!(is_far(&book, now));
        book.link_up(node(2), true, now);
        assert!(!is_far(&book, now));
        book.hint(node(3), address(2), now);
        assert_eq!(book.due(now + LARGER_ID_DELAY, 100).len(), 1);
        // The backoff starts again.
        book.failed(&DialTarget::Node(node(3)), DialFailure::Unreachable, now);
        assert!(!is_far(&book, now));
    }

    #[test]
    fn only_members_that_answer_by_multicast_get_a_turn_to_ask() {
        let (mut book, now) = (AddressBook::new(node(5), 0), start());
        let [linked, without_multicast, stranger, spare] = [1, 2, 3, 7].map(node);
        for found in [linked, stranger, spare] {
            book.hint(found, address(1), now);
        }
        for member in [linked, without_multicast] {
            book.keep(member, vec![address(1)], now);
            book.link_up(member, true, now);
        }
        book.spare(spare, vec![address(1)]);
        assert_eq!((book.peer_counts().nearby, book.peer_counts().rank), (3, 1));
    }

    #[test]
    fn a_forgotten_node_is_dialled_once_more_where_it_was_discovered() {
        let mut now = start();
        let mut book = AddressBook::new(node(1), 0);
        for peer in [2, 3] {
            book.hint(node(peer), address(peer.into()), now);
            book.keep(node(peer), vec![address(peer.into())], now);
            book.link_up(node(peer), true, now);
            book.forget(node(peer));
            book.link_down(node(peer), now);
        }
        // Node 3 is a member again.
        book.keep(node(3), Vec::new(), now);
        for dialled in [&[2, 3][..], &[3], &[3]] {
            let due: Vec<_> = book.due(now, 8).into_iter().map(|(target, _)| target).collect();
            assert_eq!(due, dialled.iter().map(|peer| DialTarget::Node(node(*peer))).collect::<Vec<_>>());
            for target in due {
                book.failed(&target, DialFailure::Unreachable, now);
            }
            now += MAX_BACKOFF;
        }
        assert_eq!(book.requests.len(), 1);
    }

    #[test]
    fn a_linked_node_is_not_dialled_until_the_link_breaks() {
        let now = start();
        let mut book = AddressBook::new(node(1), 0);
        book.keep(node(2), vec![address(1)], now);
        book.link_up(node(2), true, now);
        assert!(book.due(now + millis(9000), 100).is_empty());
        book.link_down(node(2), now);
        assert_eq!(book.due(now, 100).len(), 1);
    }

    #[test]
    fn a_wanted_node_is_dialled_for_a_limited_time() {
        let now = start();
        let mut book = AddressBook::new(node(9), 0);
        book.request_link(node(2), vec![address(1)], now);
        let (target, _) = book.due(now, 100).remove(0);
        book.failed(&target, DialFailure::Unreachable, now);
        assert_eq!(book.due(now + millis(5000), 100).len(), 1);
        book.failed(&target, DialFailure::Unreachable, now + millis(5000));
        assert!(book.due(now + LINK_REQUEST_LIMIT, 100).is_empty());
        assert_eq!(book.next_deadline(), None);
    }

    #[test]
    fn repeated_requests_do_not_shorten_the_backoff() {
        let mut now = start();
        let mut book = AddressBook::new(node(1), 0);
        let mut dials = 0;
        for _ in 0..1000 {
            book.request_link(node(2), vec![address(1)], now);
            for (target, _) in book.due(now, 100) {
                dials += 1;
                book.failed(&target, DialFailure::Unreachable, now);
            }
            now += millis(10);
        }
        assert!(dials < 15, "{dials} dials in 10 s");
    }

    #[test]
    fn a_users_address_is_dialled_while_its_node_is_not_linked() {
        let now = start();
        let mut book = AddressBook::new(node(1), 0);
        book.dial(address(1), now);
        let (target, _) = book.due(now, 100).remove(0);
        book.failed(&target, DialFailure::Unreachable, now);
        let later = now + MAX_BACKOFF;
        assert_eq!(book.due(later, 100).len(), 1);
        book.link_up(node(2), true, now);
        book.succeeded(&target, node(2), later);
        assert!(book.due(later + MAX_BACKOFF, 100).is_empty());
        assert_eq!(book.next_deadline(), None);
        book.link_down(node(2), later);
        assert_eq!(book.due(later + MAX_BACKOFF, 100).len(), 1);
        // The link broke before the dial was reported as successful.
        book.succeeded(&target, node(2), later);
        assert_eq!(book.due(later + MAX_BACKOFF, 100).len(), 1);
        // Another node answers there now.
        book.link_up(node(3), true, now);
        book.succeeded(&target, node(3), later);
        book.link_down(node(2), later);
        assert!(book.due(later + MAX_BACKOFF, 100).is_empty());
    }

    /// The number of dials of an address that no longer answers.
    fn dials_of_a_dead_address(is_alone: bool, during: Duration) -> usize {
        let mut now = start();
        let end = now + during;
        let mut book = AddressBook::new(node(1), 0);
        book.dial(address(1), now);
        let (target, _) = book.due(now, 100).remove(0);
        book.link_up(node(2), true, now);
        book.succeeded(&target, node(2), now);
        book.link_up(node(3), !is_alone, now);
        book.link_down(node(2), now);
        let mut dials = 0;
        while now < end {
            for (target, _) in book.due(now, 100) {
                dials += 1;
                book.failed(&target, DialFailure::Unreachable, now);
            }
            now = book.next_deadline().unwrap();
        }
        dials
    }

    #[test]
    fn a_dead_address_is_dialled_rarely_unless_the_node_is_isolated() {
        let hour = Duration::from_secs(3600);
        let with_others = dials_of_a_dead_address(false, hour);
        assert!(with_others < 160, "{with_others}");
        let alone = dials_of_a_dead_address(true, hour);
        assert!(alone > 1400, "{alone}");
    }

    #[test]
    fn losing_the_last_link_shortens_the_backoff() {
        let mut now = start();
        let mut book = AddressBook::new(node(1), 0);
        book.dial(address(1), now);
        book.link_up(node(2), true, now);
        for _ in 0..20 {
            let (target, _) = book.due(now, 100).remove(0);
            book.failed(&target, DialFailure::Unreachable, now);
            now = book.next_deadline().unwrap();
        }
        let (target, _) = book.due(now, 100).remove(0);
        book.failed(&target, DialFailure::Unreachable, now);
        assert!(book.next_deadline().unwrap() > now + MAX_BACKOFF * 5);
        book.link_down(node(2), now);
        assert!(book.next_deadline().unwrap() <= now + MAX_BACKOFF);
    }

    #[test]
    fn a_name_stands_for_all_the_addresses_that_it_has_now() {
        let mut now = start();
        let mut book = AddressBook::new(node(1), 0);
        let name: Multiaddr = "/dns/seeds/tcp/7400".parse().unwrap();
        let target = |port| DialTarget::Address(address(port));
        book.dial(name.clone(), now);
        // Looks the name up, and returns the addresses that are due then.
        let mut round = |book: &mut AddressBook, ports: &[u16]| {
            now += MAX_ADDRESS_BACKOFF * 2;
            assert!(
                book.due(now, 100).iter().any(|(target, _)| *target == DialTarget::Address(name.clone()))
            );
            book.resolved(&name, &ports.iter().copied().map(address).collect::<Vec<_>>(), now);
            (book.due(now, 100).into_iter().map(|(target, _)| target).collect::<Vec<_>>(), now)
        };
        let (due, now) = round(&mut book, &[1, 2]);
        assert_eq!(due, [target(1), target(2)]);
        book.failed(&target(1), DialFailure::Unreachable, now);
        assert!(!book.is_worth_reporting(&address(1)), "the other one may answer");
        book.failed(&target(2), DialFailure::Unreachable, now);
        assert!(book.is_worth_reporting(&address(1)) && !book.is_worth_reporting(&address(2)));
        book.reached_ourselves(&target(1), now);
        assert_eq!(round(&mut book, &[1, 3]).0, [target(3)]);
        assert_eq!((book.as_given(&address(3)), book.as_given(&address(2))), (name.clone(), address(2)));
        book.undial(&name);
        assert!(book.requests.is_empty());
    }

    #[test]
    fn our_own_address_is_dropped() {
        let now = start();
        let mut book = AddressBook::new(node(1), 0);
        book.dial(address(1), now);
        let (target, _) = book.due(now, 100).remove(0);
        book.reached_ourselves(&target, now);
        assert!(book.due(now + MAX_BACKOFF * 10, 100).is_empty());
    }

    #[test]
    fn given_addresses_are_only_our_own_if_none_may_lead_elsewhere() {
        let now = start();
        let [name, own, other, loopback]: [Multiaddr; 4] =
            ["/dns/seeds/tcp/1", "/ip4/10.0.0.1/tcp/1", "/ip4/10.0.0.2/tcp/1", "/ip6/::1/tcp/1"]
                .map(|text| text.parse().unwrap());
        for (given, found, expected) in [
            (vec![&own], vec![], Some(&own)),
            (vec![&own, &other], vec![], None),
            (vec![&own, &loopback], vec![], None),
            (vec![&own, &name], vec![], None),
            (vec![&name], vec![&own], Some(&name)),
            (vec![&name], vec![&own, &loopback], Some(&name)),
            (vec![&name], vec![&own, &other], None),
        ] {
            let mut book = AddressBook::new(node(1), 0);
            for address in &given {
                book.dial((*address).clone(), now);
            }
            book.resolved(&name, &found.iter().copied().cloned().collect::<Vec<_>>(), now);
            assert_eq!(book.only_own_address(), None);
            book.reached_ourselves(&DialTarget::Address(own.clone()), now);
            assert_eq!(book.only_own_address().as_ref(), expected, "{given:?} {found:?}");
            assert_eq!(book.reached().count(), 0);
        }
    }

    #[test]
    fn strangers_found_by_discovery_are_dialled_rarely() {
        for (failure, most) in [(DialFailure::Stranger, 17), (DialFailure::NoAnswer, 26)] {
            let mut now = start();
            let end = now + Duration::from_secs(600);
            let mut book = AddressBook::new(node(1), 0);
            let mut dials = 0;
            book.hint(node(2), address(1), now);
            while now < end {
                let (target, _) = book.due(now, 100).remove(0);
                dials += 1;
                book.hint(node(2), address(1), now);
                book.failed(&target, failure, now);
                now = book.next_deadline().unwrap();
            }
            assert!(dials < most, "{dials} dials in 10 min");
        }
    }

    #[test]
    fn we_do_not_dial_ourselves() {
        let now = start();
        let mut book = AddressBook::new(node(1), 0);
        book.keep(node(1), vec![address(1)], now);
        book.hint(node(1), address(1), now);
        assert!(book.due(now, 100).is_empty());
    }

    #[test]
    fn a_client_dials_other_addresses_only_while_it_has_no_link() {
        let now = start();
        let mut book = AddressBook::of_client(node(1), 0);
        book.dial(address(1), now);
        let (target, _) = book.due(now, 100).remove(0);
        book.link_up(node(2), true, now);
        book.succeeded(&target, node(2), now);
        book.dial(address(2), now);
        assert_eq!((book.due(now, 100), book.next_deadline()), (Vec::new(), None));
        book.link_down(node(2), now);
        assert_eq!(book.due(now + MAX_BACKOFF, 100).len(), 2);
    }

    #[test]
    fn nodes_that_hang_delay_other_dials_only_for_a_moment() {
        let now = start();
        let mut book = AddressBook::new(node(0), 0);
        for peer in 1..=100 {
            book.keep(node(peer), vec![address(u16::from(peer))], now);
        }
        let now = now + LARGER_ID_DELAY;
        assert_eq!(book.due(now, 8).len(), 8);
        assert_eq!(book.due(now + SLOW_DIAL / 2, 8), []);
        // None of them ever ends.
        let dials = (1..10).map(|tries| book.due(now + SLOW_DIAL * tries, 8).len());
        assert_eq!(dials.collect::<Vec<_>>(), [8, 8, 8, 0, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn discovered_nodes_leave_half_of_the_dials_to_others() {
        let now = start();
        let mut book = AddressBook::new(node(0), 0);
        for peer in 1..=100 {
            book.hint(node(peer), address(u16::from(peer)), now);
        }
        let now = now + LARGER_ID_DELAY;
        let later = now + SLOW_DIAL * 10;
        assert_eq!(book.due(now, 8).len(), 4);
        book.request_link(node(200), vec![address(200)], now);
        assert_eq!(book.due(now, 8), [(DialTarget::Node(node(200)), vec![address(200)])]);
        while !book.due(later, 8).is_empty() {}
        book.request_link(node(201), vec![address(201)], later);
        assert_eq!(book.due(later, 8), [(DialTarget::Node(node(201)), vec![address(201)])]);
    }

    #[test]
    fn of_many_due_dials_the_oldest_go_first() {
        let now = start();
        let mut book = AddressBook::new(node(1), 0);
        for (late, port) in (1..=4).rev().enumerate() {
            book.dial(address(port), now + millis(late as u64));
        }
        let first: Vec<DialTarget> =
            book.due(now + millis(9), 3).into_iter().map(|(target, _)| target).collect();
        assert_eq!(first, [4, 3, 2].map(|port| DialTarget::Address(address(port))));
        assert_eq!(book.due(now + millis(9), 3), []);
        assert_eq!(book.due(now + millis(9), 4).len(), 1);
    }

    #[test]
    fn discovered_nodes_behind_firewalls_delay_others_only_for_a_moment() {
        let now = start();
        let mut book = AddressBook::new(node(0), 0);
        for peer in 1..=13 {
            book.hint(node(peer), address(peer.into()), now);
        }
        let mut dials = book.due(now, 8);
        book.connection_accepted(node(1), address(7400));
        for round in 1..=3 {
            dials.extend(book.due(now + UNACCEPTED_DIAL * round, 8));
            assert_eq!(dials.len(), 4 + 3 * round as usize, "only the handshake keeps its slot");
        }
        for (target, _) in dials {
            book.failed(&target, DialFailure::Unreachable, now);
            assert!(book.has_untried());
            book.failed(&target, DialFailure::NoAnswer, now);
        }
        assert!(!book.has_untried());
    }

    #[test]
    fn a_member_is_dialled_where_it_has_answered_for_another() {
        let now = start();
        let mut book = AddressBook::new(node(1), 0);
        book.keep(node(2), vec![address(2)], now);
        for (peer, is_ours) in [(2, false), (3, false), (4, true)] {
            book.found_elsewhere(node(peer), address(9), is_ours, now);
        }
        let expected = [(2, vec![address(9), address(2)]), (4, vec![address(9)])];
        assert_eq!(book.due(now, 8), expected.map(|(peer, at)| (DialTarget::Node(node(peer)), at)));
    }
}
