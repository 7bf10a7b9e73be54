//! The task that owns the libp2p swarm: it dials, listens and reports, and sees no data.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::num::NonZeroU8;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLockWriteGuard};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt};
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, ListenerId, TransportError};
use libp2p::core::upgrade::Version;
use libp2p::core::{ConnectedPoint, Transport};
use libp2p::multiaddr::Protocol;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::{ConnectionId, DialError, ListenError, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, mdns, noise, tcp, yamux};
use socket2::Socket;
use tokio::time::Instant;

use super::address::{ip_of, parse_listen, port_of, tcp as tcp_address, without_peer};
use super::date::steady_date;
use super::discovery::address_book::{DialFailure, DialTarget};
use super::discovery::instance::Instance;
use super::discovery::mdns::{QuerySchedule, send_query};
use super::link::connection::{AUTH_LIMIT, Connection, host, serve};
use super::transport::arrivals::{Arrivals, Guarded, OnDialEnd};
use super::transport::behaviour::{Behaviour, BehaviourEvent, ChannelsEvent, NotOpened};
use super::transport::cause::{
    Cause, NotConnected, STRANGER, are_all_strangers, cause_of, into_io, most_informative, other_node,
};
use super::transport::guest::{Reception, WithGuests};
use super::transport::names;
use super::transport::noise::Noise;
use super::transport::wildcard::Wildcards;
use super::{Interfaces, NetConfig, NetError, NetEvent, PortPolicy, Role};
use crate::NetState;
use crate::future::boxed;
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;

/// Time limit for a dial with its handshake, and for an incoming handshake. Busy machines need long for it: to give up
/// early and begin again would make them even busier.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(30);
/// Maximum number of dials at the same time, except those that take long. Others wait: many handshakes at once take so
/// long on a busy machine that none of them ends in time.
const MAX_DIALS: usize = 8;
/// While dials are due, but too many are in progress, the task looks again after this time.
const DIALS_CHECK: Duration = Duration::from_millis(250);
/// Time limit for the system to report the addresses of a listener.
const LISTEN_LIMIT: Duration = Duration::from_secs(5);
/// Interval at which a node with multicast DNS checks whether an address has moved, or its network has only IPv6.
const NETWORK_CHECK: Duration = Duration::from_secs(5);
/// Time limit for all links to close gracefully.
const GOODBYE_LIMIT: Duration = Duration::from_secs(2);
/// If the other end of a connection to our own id doesn't appear in this process within this time, it is in another
/// process.
const SELF_DIAL_LIMIT: Duration = Duration::from_secs(1);
/// A client closes a link that it has not used for this time.
const UNUSED_LIMIT: Duration = Duration::from_secs(30);
/// A failed handshake is reported as a stranger's unless another incoming connection succeeds within this time.
const STRANGER_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of failed handshakes under consideration.
const MAX_STRANGERS: usize = 64;
/// Maximum number of substreams per connection: two, and a few more in case the peer counts them differently.
const MAX_SUBSTREAMS: usize = 8;
/// Maximum number of events per connection that wait for the swarm task.
const CONNECTION_EVENTS: usize = 64;
/// Maximum number of addresses of one node that are dialled at the same time.
const CONCURRENT_DIALS: NonZeroU8 = NonZeroU8::new(8).expect("8 is not 0");

/// Starts listening, then the swarm task.
pub(crate) async fn start(config: &NetConfig, shared: Arc<NetState>) -> Result<(), NetError> {
    let keypair = config.identity.keypair();
    let us = keypair.public().to_peer_id();
    let tasks = shared.tasks.clone();
    let kill = shared.kill.clone();
    let settings = libp2p::swarm::Config::with_executor(move |task| {
        let kill = kill.clone();
        tasks.spawn(boxed(async move { kill.run_until_cancelled(task).await }));
    })
    .with_per_connection_event_buffer_size(CONNECTION_EVENTS)
    .with_dial_concurrency_factor(CONCURRENT_DIALS)
    .with_max_negotiating_inbound_streams(MAX_SUBSTREAMS)
    .with_idle_connection_timeout(Duration::ZERO);
    let arrivals = Arrivals::new(config.budget.arrivals, rand::random());
    let has_moved = Arc::default();
    let transport = Wildcards::new(transport(config, &shared)?, Arc::clone(&has_moved)).boxed();
    let transport = Guarded {
        transport,
        arrivals: Arc::clone(&arrivals),
        limit: HANDSHAKE_LIMIT,
        has_accepted: false,
        on_dial_end: note_in_book(Arc::clone(&shared)),
    }
    .boxed();
    let swarm = Swarm::new(transport, Behaviour::new(arrivals, AUTH_LIMIT), us, settings);
    // Boxed: every future that starts a node or a client would hold it.
    let mut task = Box::new(SwarmTask {
        swarm,
        port_guards: Vec::new(),
        has_tried_ipv6: config.listen.iter().any(|text| parse_listen(text).is_ok_and(|(ip, _)| ip.is_ipv6())),
        network_check: config.mdns.then(|| (Instant::now() + NETWORK_CHECK, false)),
        has_secret: config.secret.is_some(),
        has_moved,
        discovery: None,
        queries: config.mdns.then(QuerySchedule::default),
        dials: HashMap::new(),
        lookups: FuturesUnordered::new(),
        connections: HashMap::new(),
        self_dialled: Vec::new(),
        self_accepted: Vec::new(),
        strangers: Vec::new(),
        hung_up: HashSet::new(),
        last_accepted: None,
        shared: Arc::clone(&shared),
    });
    task.listen(&config.listen, config.port).await?;
    if config.mdns {
        task.discover(Interfaces::read().is_ipv6_only()).map_err(NetError::Mdns)?;
    }
    shared.tasks.spawn(boxed(task.run()));
    if config.role == Role::Client {
        shared.tasks.clone().spawn(boxed(close_unused_links(shared)));
    }
    Ok(())
}

fn note_in_book(shared: Arc<NetState>) -> OnDialEnd {
    Arc::new(move |peer, address, error| {
        if let Some(node) = NodeId::from_peer_id_bytes(&peer.to_bytes()) {
            // A close shows nothing: a tunnel or proxy accepts and closes the connection when its node is gone.
            let may_be_node = error.is_none_or(|error| cause_of(error) == Cause::Slow);
            lock(&shared.book).address_ended(node, &without_peer(address), may_be_node);
        }
    })
}

/// Closes links that this client no longer uses, until it stops.
async fn close_unused_links(shared: Arc<NetState>) {
    loop {
        tokio::select! {
            () = tokio::time::sleep(UNUSED_LIMIT / 2) => shared.registry.close_unused(UNUSED_LIMIT),
            () = shared.stop.cancelled() => return,
            () = shared.kill.cancelled() => return,
        }
    }
}

fn transport(
    config: &NetConfig,
    shared: &Arc<NetState>,
) -> Result<Boxed<(PeerId, StreamMuxerBox)>, NetError> {
    let noise = noise::Config::new(&config.identity.keypair())
        .map_err(|error| NetError::Transport(error.to_string()))?;
    let noise = Noise { config: noise, prologue: shared.access.prologue.clone() };
    let mut yamux = yamux::Config::default();
    yamux.set_max_num_streams(MAX_SUBSTREAMS);
    let guests = config.guests.as_ref();
    let reception = guests.map(|guests| Reception::new(&config.identity, guests)).transpose();
    let reception = reception.map_err(|error| NetError::Transport(error.to_string()))?;
    let tcp = tcp::tokio::Transport::new(tcp::Config::new().nodelay(true));
    let shared = Arc::clone(shared);
    let tcp = WithGuests { transport: tcp, reception }.map_err(NotConnected).map(move |socket, point| {
        if let ConnectedPoint::Dialer { address, .. } = point
            && let Some(Protocol::P2p(peer)) = address.iter().last()
            && let Some(node) = NodeId::from_peer_id_bytes(&peer.to_bytes())
        {
            lock(&shared.book).connection_accepted(node, without_peer(&address));
            shared.emit(NetEvent::Answered { node });
        }
        socket
    });
    let negotiation = match config.role {
        // A client begins Noise and Yamux without waiting for their confirmation, which saves a round trip each.
        Role::Client => Version::V1Lazy,
        // A node that dials itself must complete both handshakes before either end notices and hangs up.
        Role::Member => Version::V1,
    };
    Ok(tcp.upgrade(negotiation).authenticate(noise).multiplex(yamux).boxed())
}

/// A dial without a connection yet.
struct Dial {
    target: DialTarget,
    /// Addresses of this machine, to dial if the others fail.
    later: Vec<Multiaddr>,
    /// Why the others failed.
    earlier: Option<DialError>,
}

/// A name that a user gave, and its addresses.
type Lookup = (Multiaddr, io::Result<Vec<SocketAddr>>);

struct SwarmTask {
    swarm: Swarm<Behaviour>,
    /// Dropped after the swarm.
    port_guards: Vec<Socket>,
    has_tried_ipv6: bool,
    /// When to check the network next, and whether it had only IPv6 at the last check. `None`: no need to.
    network_check: Option<(Instant, bool)>,
    /// Whether an address has moved since the last check.
    has_moved: Arc<AtomicBool>,
    has_secret: bool,
    /// Both are `None` if multicast DNS is off.
    discovery: Option<Instance>,
    queries: Option<QuerySchedule>,
    dials: HashMap<ConnectionId, Dial>,
    lookups: FuturesUnordered<BoxFuture<'static, Lookup>>,
    /// Connections without substreams yet.
    connections: HashMap<ConnectionId, Connection>,
    /// Connections to our own id whose other end has not appeared in this process yet, in each direction.
    self_dialled: Vec<(Instant, String)>,
    self_accepted: Vec<(Instant, String)>,
    /// Recently failed handshakes: time, address, reason.
    strangers: Vec<(Instant, String, &'static str)>,
    /// Hosts that hung up in their last handshake. At most [`MAX_STRANGERS`].
    hung_up: HashSet<String>,
    /// Time of the last successful incoming handshake.
    last_accepted: Option<Instant>,
    shared: Arc<NetState>,
}

impl SwarmTask {
    async fn run(mut self) {
        let kill = self.shared.kill.clone();
        kill.run_until_cancelled(async {
            let stop = self.shared.stop.clone();
            stop.run_until_cancelled(self.serve()).await;
            let registry = Arc::clone(&self.shared.registry);
            let drive = async {
                loop {
                    self.swarm.select_next_some().await;
                }
            };
            tokio::select! {
                () = drive => {}
                () = registry.emptied() => {}
                () = tokio::time::sleep(GOODBYE_LIMIT) => {}
            }
        })
        .await;
        for link in self.shared.registry.links() {
            link.abort("this process is stopping");
        }
    }

    async fn serve(&mut self) {
        let shared = Arc::clone(&self.shared);
        loop {
            self.dial_what_is_due();
            self.report_copies();
            self.report_strangers();
            self.check_network();
            self.ask_again();
            let deadline = self.next_deadline();
            tokio::select! {
                event = self.swarm.select_next_some() => self.handle(event),
                Some(event) = async { self.discovery.as_mut()?.next().await } => self.handle_discovery(event),
                Some(lookup) = self.lookups.next() => self.looked_up(lookup),
                () = shared.book_changed.notified() => {}
                () = sleep_until(deadline) => {}
            }
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        let copies = self.self_dialled.iter().chain(&self.self_accepted);
        let copies = copies.map(|(at, _)| *at + SELF_DIAL_LIMIT).min();
        let strangers = self.strangers.iter().map(|(at, ..)| *at + STRANGER_DELAY).min();
        let now = Instant::now();
        let dial = lock(&self.shared.book).next_deadline();
        let dial = dial.map(|at| if at > now { at } else { now + DIALS_CHECK });
        let query = self.queries.as_ref().and_then(QuerySchedule::next_deadline);
        copies
            .into_iter()
            .chain(strangers)
            .chain(dial)
            .chain(query)
            .chain(self.network_check.map(|(at, _)| at))
            .min()
    }

    /// Listens on all `addresses`, and returns when the system has reported the actual ones.
    async fn listen(&mut self, addresses: &[String], policy: PortPolicy) -> Result<(), NetError> {
        let parsed: Vec<_> = addresses.iter().map(|text| parse_listen(text)).collect::<Result<_, _>>()?;
        let (first, tries) = match policy {
            PortPolicy::Exact(port) => (port, 1),
            PortPolicy::CountUp { base, tries } => (base, tries.max(1)),
        };
        let last = first.saturating_add(tries - 1);
        let mut waiting = Vec::new();
        for port in first..=last {
            match self.bind(&parsed, port) {
                Ok(listeners) => {
                    waiting = listeners;
                    break;
                }
                Err(NetError::PortInUse { port: taken, .. }) if taken == port && tries > 1 => {
                    if port == last {
                        return Err(NetError::AllPortsInUse { first, last });
                    }
                }
                Err(error) => return Err(error),
            }
        }
        let deadline = Instant::now() + LISTEN_LIMIT;
        while !waiting.is_empty() {
            let event =
                tokio::time::timeout_at(deadline, self.swarm.select_next_some()).await.map_err(|_| {
                    NetError::Listen {
                        address: addresses.join(", "),
                        reason: "the system reports no address".to_owned(),
                    }
                })?;
            if let SwarmEvent::NewListenAddr { listener_id, .. } = &event {
                waiting.retain(|waiting| waiting != listener_id);
            }
            self.handle(event);
        }
        // A listener on all interfaces has its other addresses ready.
        while let Some(event) = self.swarm.select_next_some().now_or_never() {
            self.handle(event);
        }
        Ok(())
    }

    fn listening(&self) -> BTreeSet<Multiaddr> {
        self.shared.listening.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn listening_mut(&self) -> RwLockWriteGuard<'_, BTreeSet<Multiaddr>> {
        self.shared.listening.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Binds all addresses or none; those without a port to `port`.
    fn bind(&mut self, addresses: &[(IpAddr, Option<u16>)], port: u16) -> Result<Vec<ListenerId>, NetError> {
        let mut listeners = Vec::new();
        let mut guards = Vec::new();
        for &(ip, own_port) in addresses {
            let port = own_port.unwrap_or(port);
            // The system chooses a free port by itself.
            let guarded = (port != 0).then(|| crate::os::guard_port(ip, port)).transpose();
            let bound = guarded.and_then(|guard| {
                guards.extend(guard);
                self.swarm.listen_on(tcp_address(ip, port)).map_err(into_io)
            });
            match bound {
                Ok(listener) => listeners.push(listener),
                Err(error) => {
                    for listener in listeners {
                        self.swarm.remove_listener(listener);
                    }
                    return Err(if roundtable_core::os::is_port_taken(&error) {
                        NetError::PortInUse { ip, port }
                    } else {
                        NetError::Listen { address: format!("{ip} port {port}"), reason: error.to_string() }
                    });
                }
            }
        }
        self.port_guards.extend(guards);
        Ok(listeners)
    }

    fn dial_what_is_due(&mut self) {
        let due = lock(&self.shared.book).due(Instant::now(), MAX_DIALS);
        let interfaces = std::cell::LazyCell::new(Interfaces::read);
        for (target, addresses) in due {
            match target {
                DialTarget::Address(name) if ip_of(&name).is_none() => self.lookups.push(Box::pin(async {
                    let found = names::resolve(&name).await;
                    (name, found)
                })),
                target => {
                    let (first, later) = if addresses.len() > 1 {
                        interfaces.waves(addresses)
                    } else {
                        (addresses, Vec::new())
                    };
                    let (mut first, later) = if first.is_empty() { (later, first) } else { (first, later) };
                    if let DialTarget::Node(node) = target {
                        // These have worked, also one that is the near end of a tunnel.
                        first.splice(..0, self.shared.also_at(node));
                    }
                    self.dial(&first, Dial { target, later, earlier: None });
                }
            }
        }
    }

    /// Dials these addresses at the same time.
    fn dial(&mut self, addresses: &[Multiaddr], dial: Dial) {
        let opts = match &dial.target {
            DialTarget::Node(node) => match PeerId::from_bytes(&node.to_peer_id_bytes()) {
                Ok(peer) => DialOpts::peer_id(peer)
                    .condition(PeerCondition::Always)
                    .addresses(addresses.iter().map(without_peer).collect())
                    .build(),
                Err(_) => return,
            },
            DialTarget::Address(address) => DialOpts::unknown_peer_id().address(address.clone()).build(),
        };
        let id = opts.connection_id();
        match self.swarm.dial(opts) {
            Ok(()) => drop(self.dials.insert(id, dial)),
            Err(error) => self.wave_failed(dial, error),
        }
    }

    /// Goes on with the addresses of this machine. If these fail too, the others tell why: whatever answers here says
    /// nothing about a node elsewhere.
    fn wave_failed(&mut self, Dial { target, later, earlier }: Dial, error: DialError) {
        if let DialError::Transport(errors) = &error {
            self.note_other_nodes(errors);
        }
        if later.is_empty() {
            self.dial_failed(&target, &earlier.unwrap_or(error));
        } else {
            self.dial(&later, Dial { target, later: Vec::new(), earlier: Some(error) });
        }
    }

    /// The address of a node may lead to another one, since machines swap addresses. It may also lead to this node, which
    /// must not take itself for a copy.
    fn note_other_nodes(&mut self, errors: &[(Multiaddr, TransportError<io::Error>)]) {
        for (address, error) in errors {
            let TransportError::Other(error) = error else { continue };
            let Some(node) = other_node(error).and_then(|peer| NodeId::from_peer_id_bytes(&peer.to_bytes()))
            else {
                continue;
            };
            if node == self.shared.us.node {
                self.reached_ourselves(&without_peer(address));
            } else {
                // Without a secret, or at an address that every machine has, it may well be in another swarm.
                let is_ours = self.has_secret && !Interfaces::read().is_own(address);
                lock(&self.shared.book).found_elsewhere(node, without_peer(address), is_ours, Instant::now());
            }
        }
    }

    /// Repeats the query of multicast DNS, if it is time.
    fn ask_again(&mut self) {
        let Some(queries) = &mut self.queries else { return };
        let peers = lock(&self.shared.book).peer_counts();
        if queries.is_due(peers, Instant::now(), steady_date()) {
            send_query(self.discovers_by_ipv6());
        }
    }

    fn looked_up(&mut self, (name, found): Lookup) {
        match found {
            Ok(found) => {
                if found.iter().all(|to| to.is_ipv6() && !to.ip().is_loopback()) {
                    self.listen_on_ipv6();
                }
                // What follows the host is the port, and perhaps the node.
                let address = |to: SocketAddr| name.iter().skip(1).fold(to.ip().into(), Multiaddr::with);
                let found: Vec<Multiaddr> = found.into_iter().map(address).collect();
                lock(&self.shared.book).resolved(&name, &found, Instant::now());
            }
            Err(error) => {
                self.shared.note_cause(cause_of(&error));
                self.shared.failed(&DialTarget::Address(name.clone()), DialFailure::Unreachable);
                self.shared.dial_failed(&name, DialFailure::Unreachable, &error.to_string());
            }
        }
    }

    /// The other nodes of a name will dial this one by IPv6. The name may get its addresses long after the start.
    fn listen_on_ipv6(&mut self) {
        if self.shared.allows_ipv6.get().is_none() || std::mem::replace(&mut self.has_tried_ipv6, true) {
            return;
        }
        let port = self.swarm.listeners().find_map(port_of);
        if let Some(Err(error)) = port.map(|port| self.bind(&[(Ipv6Addr::UNSPECIFIED.into(), None)], port)) {
            tracing::warn!(%error, "other nodes cannot reach this one by IPv6");
        }
    }

    /// Follows a network that has only IPv6 at two checks in a row. For a moment, that is normal: DHCP takes longer.
    /// Discovery also begins anew after an address has moved, since libp2p has lost it then, and when it has gone deaf.
    fn check_network(&mut self) {
        let now = Instant::now();
        let Some((_, was_ipv6_only)) = self.network_check.filter(|(at, _)| *at <= now) else { return };
        let has_ipv6 = self.discovers_by_ipv6();
        let is_ipv6_only = !has_ipv6 && Interfaces::read().is_ipv6_only();
        self.network_check = Some((now + NETWORK_CHECK, is_ipv6_only));
        let needs_ipv6 = was_ipv6_only && is_ipv6_only;
        if needs_ipv6 {
            self.listen_on_ipv6();
        }
        let is_broken = self.discovery.as_ref().is_some_and(Instance::is_broken);
        if (self.has_moved.swap(false, Ordering::Relaxed) || needs_ipv6 || is_broken)
            && let Err(error) = self.discover(has_ipv6 || needs_ipv6)
        {
            tracing::warn!(%error, "cannot look for other nodes at this machine's new addresses yet");
            self.has_moved.store(true, Ordering::Relaxed);
        }
    }

    /// Starts multicast DNS, in place of the earlier one.
    fn discover(&mut self, also_by_ipv6: bool) -> io::Result<()> {
        self.discovery = Some(Instance::start(*self.swarm.local_peer_id(), self.listening(), also_by_ipv6)?);
        // Nothing would report that these expire.
        lock(&self.shared.book).unhint_all();
        Ok(())
    }

    fn discovers_by_ipv6(&self) -> bool {
        self.discovery.as_ref().is_some_and(|discovery| discovery.has_ipv6)
    }

    /// Tells the node and multicast DNS that the listen addresses have changed.
    fn report_listening(&self, event: NetEvent) {
        self.shared.emit(event);
        if let Some(discovery) = &self.discovery {
            discovery.announce(self.listening());
        }
    }

    fn handle(&mut self, event: SwarmEvent<BehaviourEvent>) {
        match event {
            SwarmEvent::Behaviour(BehaviourEvent::Channels(event)) => self.handle_channels(event),
            SwarmEvent::ConnectionEstablished {
                peer_id,
                connection_id,
                endpoint,
                concurrent_dial_errors,
                ..
            } => {
                self.note_other_nodes(&concurrent_dial_errors.unwrap_or_default());
                let (address, inbound) = match endpoint {
                    ConnectedPoint::Dialer { address, .. } => (without_peer(&address), false),
                    ConnectedPoint::Listener { send_back_addr, .. } => {
                        self.last_accepted = Some(Instant::now());
                        self.hung_up.remove(&host(&send_back_addr));
                        (send_back_addr, true)
                    }
                };
                let connection = Connection {
                    id: connection_id,
                    peer: peer_id,
                    address,
                    target: self.dials.remove(&connection_id).map(|dial| dial.target),
                    inbound,
                };
                self.connections.insert(connection_id, connection);
            }
            SwarmEvent::ConnectionClosed { connection_id, .. } => {
                if let Some(connection) = self.connections.remove(&connection_id) {
                    self.shared.busy(&connection, "it closed the connection right after the handshake");
                }
            }
            SwarmEvent::OutgoingConnectionError { connection_id, error, .. } => {
                if let Some(dial) = self.dials.remove(&connection_id) {
                    self.wave_failed(dial, error);
                }
            }
            SwarmEvent::IncomingConnectionError { send_back_addr, error, .. } => {
                self.handle_incoming_error(&send_back_addr, &error);
            }
            // To dial it takes the name of an interface, which a multiaddress doesn't have.
            SwarmEvent::NewListenAddr { address, .. } if matches!(ip_of(&address), Some(IpAddr::V6(ip)) if ip.is_unicast_link_local()) =>
                {}
            SwarmEvent::NewListenAddr { address, .. } => {
                tracing::debug!(%address, "listening");
                let is_new = self.listening_mut().insert(address.clone());
                if is_new {
                    self.report_listening(NetEvent::NewListenAddress(address.to_string()));
                }
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => {
                let was_known = self.listening_mut().remove(&address);
                if was_known {
                    self.report_listening(NetEvent::ListenAddressGone(address.to_string()));
                }
            }
            SwarmEvent::ListenerClosed { reason, .. } => {
                tracing::warn!(?reason, "a listener closed");
            }
            SwarmEvent::ListenerError { error, .. } => {
                tracing::warn!(%error, "a listener failed to accept");
            }
            _ => {}
        }
    }

    fn handle_channels(&mut self, event: ChannelsEvent) {
        let Some(connection) = self.connections.remove(&event.connection) else {
            return;
        };
        match event.outcome {
            Ok(opened) => {
                let served = serve(Arc::clone(&self.shared), connection, opened);
                self.shared.tasks.spawn(boxed(served));
            }
            Err(NotOpened::Stranger) => {
                self.shared.note_cause(Cause::NotRoundtable);
                self.shared.refuse(&connection, "it is a libp2p program, but not Roundtable");
            }
            Err(NotOpened::Busy(reason)) => self.shared.busy(&connection, &reason),
        }
    }

    fn handle_discovery(&mut self, event: mdns::Event) {
        let now = Instant::now();
        let mut book = lock(&self.shared.book);
        match event {
            mdns::Event::Discovered(found) => {
                for (peer, address) in found {
                    if let Some(node) = NodeId::from_peer_id_bytes(&peer.to_bytes()) {
                        book.hint(node, without_peer(&address), now);
                    }
                }
            }
            mdns::Event::Expired(gone) => {
                for (peer, address) in gone {
                    if let Some(node) = NodeId::from_peer_id_bytes(&peer.to_bytes()) {
                        book.unhint(node, &without_peer(&address));
                    }
                }
            }
        }
    }

    fn dial_failed(&mut self, target: &DialTarget, error: &DialError) {
        let (failure, address, reason) = match error {
            DialError::LocalPeerId { address } => {
                self.shared.dialled_ourselves(target);
                self.reached_ourselves(&without_peer(address));
                return;
            }
            // libp2p does not dial our own listen addresses.
            DialError::NoAddresses => {
                match target {
                    DialTarget::Address(_) => self.shared.dialled_ourselves(target),
                    DialTarget::Node(_) => self.shared.failed(target, DialFailure::NoAnswer),
                }
                return;
            }
            DialError::Transport(errors) => match most_informative(errors) {
                Some((address, cause)) => {
                    if let DialTarget::Node(node) = target
                        && cause.is_busy()
                    {
                        let address = without_peer(address).to_string();
                        let reason = cause.to_string();
                        self.shared.emit(NetEvent::Busy { node: *node, address, reason, is_proven: false });
                    }
                    if let (DialTarget::Node(node), Cause::PortClosed) = (target, &cause) {
                        self.shared.emit(NetEvent::PortClosed { node: *node });
                    }
                    self.shared.note_cause(cause.clone());
                    let failure =
                        if are_all_strangers(errors) { DialFailure::Rejected } else { cause.failure() };
                    (failure, Some(address), cause.to_string())
                }
                None => (DialFailure::Unreachable, None, "no address to dial".to_owned()),
            },
            DialError::Denied { .. } => (DialFailure::Unreachable, None, "too many connections".to_owned()),
            other => (DialFailure::Unreachable, None, other.to_string()),
        };
        tracing::debug!(?target, reason, ?error, "dial failed");
        self.shared.failed(target, failure);
        match (target, address.map(without_peer)) {
            (DialTarget::Address(typed), _) => self.shared.dial_failed(typed, failure, &reason),
            (DialTarget::Node(_), Some(address)) if failure.is_stranger() => {
                self.shared.refused(&address.to_string(), &reason);
            }
            (DialTarget::Node(node), Some(address)) if failure == DialFailure::NoAnswer => {
                self.shared.unreached(*node, address.to_string(), &reason);
            }
            _ => {}
        }
    }

    /// Handles an incoming connection that failed in the handshake.
    fn handle_incoming_error(&mut self, from: &Multiaddr, error: &ListenError) {
        match error {
            ListenError::LocalPeerId { .. } => {
                let now = Instant::now();
                if self.self_dialled.pop().is_none() {
                    self.self_accepted.push((now, host(from)));
                }
            }
            ListenError::Transport(TransportError::Other(error)) => match cause_of(error) {
                Cause::HungUp if self.is_first_hang_up(from) => {}
                Cause::Stranger | Cause::HungUp => self.note_stranger(from, STRANGER),
                Cause::NotRoundtable => self.note_stranger(from, "it does not speak Roundtable"),
                cause => {
                    tracing::debug!(%from, %cause, "an incoming handshake failed");
                }
            },
            other => {
                tracing::debug!(%from, error = %other, "an incoming connection was refused");
            }
        }
    }

    /// Whether a host hangs up for the first time. A stranger does so again and again; a member only when another address
    /// has answered first, or its process ends.
    fn is_first_hang_up(&mut self, from: &Multiaddr) -> bool {
        if self.hung_up.len() >= MAX_STRANGERS {
            self.hung_up.clear();
        }
        self.hung_up.insert(host(from))
    }

    /// A member that dials several of our addresses hangs up on all but one, perhaps during the handshake, and then
    /// looks like a stranger. So wait for a successful handshake before reporting it.
    fn note_stranger(&mut self, from: &Multiaddr, reason: &'static str) {
        if self.strangers.len() < MAX_STRANGERS {
            self.strangers.push((Instant::now(), host(from), reason));
        }
    }

    fn report_strangers(&mut self) {
        let now = Instant::now();
        let shared = &self.shared;
        let accepted = self.last_accepted;
        self.strangers.retain(|(since, from, reason)| {
            let is_over = now >= *since + STRANGER_DELAY;
            if is_over && accepted.is_none_or(|accepted| accepted + STRANGER_DELAY < *since) {
                shared.refused(from, reason);
            }
            !is_over
        });
    }

    /// A dial led to our own id: to this process, which also sees the incoming end, or to a copy of its identity.
    fn reached_ourselves(&mut self, address: &Multiaddr) {
        let listening = self.shared.listening.read().unwrap_or_else(PoisonError::into_inner);
        let is_us = listening.contains(address);
        drop(listening);
        if self.self_accepted.pop().is_none() {
            let address = if is_us { String::new() } else { address.to_string() };
            self.self_dialled.push((Instant::now(), address));
        }
    }

    fn report_copies(&mut self) {
        let now = Instant::now();
        let shared = &self.shared;
        for waiting in [&mut self.self_dialled, &mut self.self_accepted] {
            waiting.retain(|(since, address)| {
                let is_over = now >= *since + SELF_DIAL_LIMIT;
                if is_over && !address.is_empty() {
                    // The other end of an incoming connection has no port that listens.
                    if address.contains("/tcp/") {
                        *lock(&shared.own_id_at) = Some(address.clone());
                    }
                    shared.refused(
                        address,
                        "another process runs there with this node's identity: was its data directory copied?",
                    );
                }
                !is_over
            });
        }
    }
}

async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
