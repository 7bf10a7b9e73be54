//! The network: transports bytes between processes with the same swarm name and secret. Only this crate uses libp2p.
//! It knows nothing about creating swarms, about membership or about the meaning of the bytes.
//!
//! **Guarantees.** A process has at most one link with a node. For each node, calls of [`Inbound::link_up`] and
//! [`Inbound::link_down`] alternate strictly, and requests and messages arrive only in between. The messages of a link
//! arrive in order, or the link goes down; only the entries of a node's logs may be overtaken (`bulk`).
//! A call ends within its timeout: with its response, with
//! [`CallError::NotSent`] (it did not reach a handler) or with [`CallError::Lost`] (it may have). A target of
//! [`keep`](Net::keep) or [`dial`](Net::dial) is dialled whenever it is not linked, without a time limit.
//!
//! **Method.** One task owns the libp2p swarm, and only dials, listens and reports. Each connection has two substreams
//! with their own tasks (`link`), so no data passes through the swarm task. A connection is accepted in three steps:
//! the Noise handshake over a hash of name and secret (`identity`), a mutual proof (`auth`), and one link per node
//! (`registry`). Which node to dial and when is a pure function of time (`book`): libp2p doesn't reconnect by itself.
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable` or `roundtable-client`.

#![forbid(unsafe_code)]
#![cfg_attr(doc, doc(hidden))]

mod address;
mod auth;
mod date;
mod discovery;
mod identity;
mod interfaces;
mod link;
mod os;
mod swarm;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
mod transport;

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, OnceLock, RwLock};
use std::time::Duration;

use bytes::Bytes;
use libp2p::Multiaddr;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

pub use address::{AddressError, DEFAULT_PORT};
pub use address::{canonical, has_usual_port, ip_in, port_in};
pub use auth::access::SecretSource;
pub use auth::budget::LinkBudget;
pub use auth::refusals::ClientPort;
pub use auth::rejections::Rejections;
pub use auth::ticket::{Ticket, TicketError, is_loopback};
pub use discovery::claims::claims_of;
pub use discovery::listener::hear_own;
pub use discovery::mdns::{addresses_with_peer, discovered, nearby};
pub use identity::Identity;
pub use interfaces::Interfaces;
pub use link::batching::{Batching, stand_back};
pub use link::spare::UNUSED_AFTER;
pub use link::{Heartbeat, Responder, Unhandled};
pub use roundtable_core::access::{Secret, SecretError};
pub use transport::cause::{Cause, STRANGER};
pub use transport::guest::{GuestStream, Guests, visit};
pub use transport::names::UnknownHost;
#[doc(hidden)]
pub use {discovery::rendezvous, transport::older as protocol_6};

use auth::LocalNode;
use auth::access::Access;
use discovery::book::Book;
use link::Link;
use link::outbox::QueueBudget;
use link::registry::Registry;
use roundtable_core::access::AccessList;
use roundtable_core::codec::encode_into;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::level::Level;
use roundtable_core::sync::lock;
use roundtable_core::wire::{
    self, Message, PROTOCOL_VERSION, Refusal, Request, Response, Rival, Rpc, RpcError,
};

/// Maximum number of unread events. Further ones are dropped: they only inform.
const MAX_WAITING_EVENTS: usize = 256;
/// Maximum number of refusals and failures that are remembered in order to report each once.
const MAX_REMEMBERED_REPORTS: usize = 1024;
/// The usual limit of open files, assumed unless the caller has looked it up.
const DEFAULT_OPEN_FILES: u64 = 1024;
/// The default of [`NetConfig::client_queues`].
const DEFAULT_CLIENT_QUEUES: usize = 64 << 20;
/// Time limit for the connection of a dial, before its handshake.
const DIAL_LIMIT: Duration = Duration::from_secs(2);
/// How long [`Net::cut_all`] waits for the links to end, which needs no I/O.
const CUT_LIMIT: Duration = Duration::from_secs(1);
/// Why [`Net::block`] ends a link.
const BLOCKED: &str = "a test has cut it off";
/// How long [`Net::shutdown`] waits for the tasks to end.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(3);

/// Whether a process is a member of the swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Role {
    /// It serves requests.
    Member = 1,
    /// It only sends requests, and doesn't listen.
    Client = 2,
}

impl Role {
    fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Member),
            2 => Some(Self::Client),
            _ => None,
        }
    }
}

/// The port of a listen address without one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortPolicy {
    /// This port; 0 lets the system choose.
    Exact(u16),
    /// The first free port from `base` on, so that several nodes can start on one machine without options.
    CountUp {
        /// The first port.
        base: u16,
        /// Number of ports to try. At least 1.
        tries: u16,
    },
}

impl Default for PortPolicy {
    fn default() -> Self {
        Self::CountUp { base: DEFAULT_PORT, tries: 1000 }
    }
}

/// Configuration of a [`Net`].
#[derive(Debug, Clone)]
pub struct NetConfig {
    /// The identity of this process. No other running process may have the same.
    pub identity: Identity,
    /// The swarm's name. Processes with another name are refused.
    pub swarm_name: String,
    /// The swarm's secret. Processes with another secret are refused. `None`: any process with the name may join.
    pub secret: Option<Secret>,
    /// Who else may connect, if a member knows that from its last run. Its secret must be `secret`.
    pub access: Option<AccessList>,
    /// Where a client finds later secrets of the swarm.
    pub secret_source: Option<Arc<dyn SecretSource>>,
    /// Whether this process is a member.
    pub role: Role,
    /// IP addresses to listen on, as `ip`, `ip:port` or multiaddress. `0.0.0.0`: all interfaces. Empty for a client.
    pub listen: Vec<String>,
    /// The port of listen addresses without one. All of them get the same.
    pub port: PortPolicy,
    /// Find other nodes on the local network, and be found by them. Needs a listen address that is not loopback.
    pub mdns: bool,
    /// Detection of silent links. Must be the same in the whole swarm.
    pub heartbeat: Heartbeat,
    /// The most links and connections.
    pub budget: LinkBudget,
    /// The most memory, in bytes, for what clients have requested and not read yet, all together.
    pub client_queues: usize,
    /// Talks to processes that don't know the secret yet. `None`: they are refused.
    pub guests: Option<Arc<dyn Guests>>,
    /// The highest protocol version. Differs from [`PROTOCOL_VERSION`] only in tests.
    pub protocol_version: u8,
}

impl NetConfig {
    /// The configuration of a member of an open swarm, still without listen addresses.
    pub fn new(identity: Identity, swarm_name: impl Into<String>) -> Self {
        Self {
            identity,
            swarm_name: swarm_name.into(),
            secret: None,
            access: None,
            secret_source: None,
            role: Role::Member,
            listen: Vec::new(),
            port: PortPolicy::default(),
            mdns: false,
            heartbeat: Heartbeat::default(),
            budget: LinkBudget::of(DEFAULT_OPEN_FILES),
            client_queues: DEFAULT_CLIENT_QUEUES,
            guests: None,
            protocol_version: PROTOCOL_VERSION,
        }
    }
}

/// Handles links, requests and messages. The link's tasks call it: it must return soon and must not block.
pub trait Inbound: Send + Sync + 'static {
    /// A link is up. Its requests and messages arrive after this returns.
    fn link_up(&self, link: &LinkInfo);
    /// The link with `node` is down, for this reason. Its pending calls have failed, and nothing more arrives from it.
    fn link_down(&self, node: NodeId, reason: &str);
    /// A request. Respond through `respond`, now or later.
    fn request(&self, from: NodeId, body: Bytes, respond: Responder, unhandled: Unhandled);
    /// A one-way message.
    fn message(&self, from: NodeId, body: Bytes, unhandled: Unhandled);
    /// Whether this process restores a backup, and takes no link until that is complete.
    #[doc(hidden)]
    fn is_restoring(&self) -> bool {
        false
    }
}

/// A snapshot of a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkInfo {
    /// The other end.
    pub node: NodeId,
    /// Whether the other end is a member.
    pub role: Role,
    /// The address that we dialled, or from which the other end dialled.
    pub address: String,
    /// Whether the other end dialled.
    pub inbound: bool,
    /// How long the link has been up.
    pub age: Duration,
    /// The highest level that both ends know.
    pub level: Level,
}

/// An event to report to the user.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum NetEvent {
    /// An address given to [`Net::dial`] belongs to this node, which is linked now.
    Reached {
        /// The address.
        address: String,
        /// The node that answers there.
        node: NodeId,
    },
    /// An address given to [`Net::dial`] could not be reached. Reported once per address and reason; dialling
    /// continues.
    DialFailed {
        /// The address.
        address: String,
        /// The reason, in words for users.
        reason: String,
    },
    /// Multicast DNS has found a node that accepts no connection. Reported once, for a few nodes; dialling continues.
    Unreached {
        /// One of its addresses.
        address: String,
        /// The reason, in words for users.
        reason: String,
    },
    /// A node accepted a connection, and the handshake has begun. A link, [`Busy`](Self::Busy) or
    /// [`NotLinked`](Self::NotLinked) follows. Not reported for nodes that are known only by an address.
    Answered {
        /// The node.
        node: NodeId,
    },
    /// A dial of this node ended without a link. Dialling continues.
    NotLinked {
        /// The node.
        node: NodeId,
    },
    /// A node answered at this address, but there is no link: it has too many, or is too busy to finish. Reported each
    /// time; dialling continues.
    Busy {
        /// The node.
        node: NodeId,
        /// The address.
        address: String,
        /// The reason, in words for users.
        reason: String,
        /// Whether it has proved that it knows the swarm's name and secret.
        is_proven: bool,
    },
    /// A process that doesn't belong to the swarm was refused, or refused us. Reported once per address and reason.
    Refused {
        /// The address.
        address: String,
        /// The reason, in words for users.
        reason: String,
    },
    /// A member says that this node was expelled.
    Expelled,
    /// A connection was refused because of a rival: a swarm with a newer secret, or a twin. Reported each time.
    Rival {
        /// The other end of the connection.
        peer: NodeId,
        /// That swarm or twin.
        rival: Rival,
    },
    /// This process can now be reached at this address too.
    NewListenAddress(String),
    /// This process can no longer be reached at this address.
    ListenAddressGone(String),
    /// The order of [`Net::listen_addresses`] may have changed.
    AddressesRanked,
    /// A kept node is linked from a host that it doesn't announce, and its addresses lead elsewhere. Reported once.
    Unannounced {
        /// The node.
        node: NodeId,
        /// The IP address of its end of the link.
        host: String,
    },
    /// The link with a member has come back over another network than before, and stays there until it breaks.
    LinkMoved {
        /// The member.
        node: NodeId,
        /// The address of its end of the link.
        host: std::net::IpAddr,
        /// The address of its end of the link before.
        before: std::net::IpAddr,
    },
    /// A dial of this node failed, and its machine said that no process listens on the port. Reported each time.
    PortClosed {
        /// The node.
        node: NodeId,
    },
    /// An address given to [`Net::dial`] leads to this process, and is not dialled again.
    #[doc(hidden)]
    ReachedItself,
}

/// Why a [`Net`] did not start. No task is left running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NetError {
    /// A listen address is invalid.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// Another process uses the port.
    #[error(
        "port {port} of {ip} is in use by another program. Choose another port, or omit it to use the next free \
         one."
    )]
    PortInUse {
        /// The IP address.
        ip: std::net::IpAddr,
        /// The port.
        port: u16,
    },
    /// All ports of [`PortPolicy::CountUp`] are in use.
    #[error("ports {first} to {last} are all in use")]
    AllPortsInUse {
        /// The first port tried.
        first: u16,
        /// The last port tried.
        last: u16,
    },
    /// The system refuses to listen on this address.
    #[error("cannot listen at {address}: {reason}")]
    Listen {
        /// The address.
        address: String,
        /// The cause.
        reason: String,
    },
    /// Discovery on the local network cannot start.
    #[error("cannot start mDNS discovery: {0}")]
    Mdns(std::io::Error),
    /// The handshake's keys could not be created.
    #[error("cannot prepare the encrypted transport: {0}")]
    Transport(String),
}

/// Why a call got no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The request did not reach a handler: it was not applied.
    #[error("not sent: {0}")]
    NotSent(&'static str),
    /// The request was sent, but there was no response: it may have been applied.
    #[error("no response: {0}")]
    Lost(&'static str),
}

/// Why a message was not sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// There is no link to the node.
    #[error("no link")]
    NoLink,
    /// The send queue is full.
    #[error("the send queue is full")]
    Full,
    /// The message exceeds [`MAX_MESSAGE_BYTES`](roundtable_core::codec::MAX_MESSAGE_BYTES).
    #[error("the message is too large")]
    TooLarge,
}

/// The network of a process. Cheap to clone; dropping the last clone cuts all connections.
///
/// [`dial`](Self::dial), [`keep`](Self::keep) and [`request_link`](Self::request_link) return at once; the resulting
/// links are reported to [`Inbound::link_up`]. [`call`](Self::call) and [`send`](Self::send) use existing links.
///
/// An [`Inbound`] that holds a `Net` keeps itself alive: stop it with [`shutdown`](Self::shutdown).
#[derive(Clone)]
pub struct Net {
    shared: Arc<NetState>,
    /// Cuts all connections when the last handle is dropped.
    _alive: Arc<DropGuard>,
}

/// State shared by handles and tasks.
struct NetState {
    us: LocalNode,
    /// The lowest level of a member that this process links with.
    lowest: Mutex<Level>,
    access: Access,
    /// The nodes that a test has cut off.
    blocked: Mutex<BTreeSet<NodeId>>,
    inbound: Arc<dyn Inbound>,
    heartbeat: Heartbeat,
    registry: Arc<Registry>,
    /// What waits for clients.
    client_queues: Arc<QueueBudget>,
    book: Mutex<Book>,
    book_changed: Notify,
    relays: Mutex<link::relay::Relays>,
    /// Members, and where nodes of this machine have reached them.
    reached_nearby: Mutex<BTreeSet<(NodeId, Multiaddr)>>,
    /// The last address of another machine at which a dial has met the id of this process.
    own_id_at: Mutex<Option<String>>,
    /// Set by [`Net::allow_ipv6`].
    allows_ipv6: OnceLock<()>,
    /// A link is up, or a dial has failed.
    dial_ended: Notify,
    listening: RwLock<BTreeSet<Multiaddr>>,
    announced: Mutex<discovery::announce::Announced>,
    last_hosts: Mutex<link::moves::LastHosts>,
    events: mpsc::Sender<NetEvent>,
    /// The last report about each address, so that it is not repeated.
    reported: Mutex<HashMap<String, String>>,
    /// The most helpful cause of all failed dials.
    cause: Mutex<Option<Cause>>,
    rejections: Mutex<auth::rejections::RejectionLog>,
    /// Set when a member says that this process's ticket was revoked.
    revoked: OnceLock<()>,
    /// Close everything gracefully.
    stop: CancellationToken,
    /// Drop everything at once.
    kill: CancellationToken,
    tasks: TaskTracker,
    /// Where those tasks run.
    runtime: tokio::runtime::Handle,
}

#[doc(hidden)]
impl Net {
    /// Starts to listen and to connect. `inbound` handles everything that arrives.
    ///
    /// # Errors
    /// If it cannot listen on the configured addresses.
    pub async fn start(
        config: NetConfig,
        inbound: Arc<dyn Inbound>,
    ) -> Result<(Self, mpsc::Receiver<NetEvent>), NetError> {
        let (events, receiver) = mpsc::channel(MAX_WAITING_EVENTS);
        let us = LocalNode {
            node: config.identity.node_id(),
            instance: rand::random(),
            role: config.role,
            version: config.protocol_version,
            lowest: Level::ONE,
        };
        let kill = CancellationToken::new();
        let alive = Arc::new(kill.clone().drop_guard());
        let shared = Arc::new(NetState {
            lowest: Mutex::new(us.lowest),
            access: Access::new(&config),
            blocked: Mutex::default(),
            inbound,
            heartbeat: config.heartbeat,
            registry: Registry::new(us.node, config.heartbeat, config.budget),
            client_queues: QueueBudget::new(config.client_queues),
            book: Mutex::new(match config.role {
                Role::Member => Book::new(us.node, rand::random()),
                Role::Client => Book::of_client(us.node, rand::random()),
            }),
            book_changed: Notify::new(),
            relays: Mutex::default(),
            reached_nearby: Mutex::default(),
            own_id_at: Mutex::default(),
            allows_ipv6: OnceLock::new(),
            dial_ended: Notify::new(),
            listening: RwLock::default(),
            announced: Mutex::default(),
            last_hosts: Mutex::default(),
            events,
            rejections: Mutex::default(),
            revoked: OnceLock::new(),
            reported: Mutex::default(),
            cause: Mutex::default(),
            stop: CancellationToken::new(),
            kill,
            tasks: TaskTracker::new(),
            runtime: tokio::runtime::Handle::current(),
            us,
        });
        swarm::start(&config, Arc::clone(&shared)).await?;
        let net = Self { shared, _alive: alive };
        Ok((net, receiver))
    }

    /// The id of this process.
    pub fn node_id(&self) -> NodeId {
        self.shared.us.node
    }

    /// Dials an address whenever the node there is not linked, until [`undial`](Self::undial). Accepts `host:port`,
    /// `ip:port`, a host or IP alone, or a multiaddress. A name stands for all its addresses, and is looked up again
    /// from time to time. Reports [`NetEvent::Reached`] or [`NetEvent::DialFailed`].
    ///
    /// # Errors
    /// If the address cannot be dialled.
    pub fn dial(&self, address: &str) -> Result<(), AddressError> {
        let address = address::parse(address)?;
        self.shared.forget_report(&address.to_string());
        lock(&self.shared.book).dial(address, Instant::now());
        self.shared.book_changed.notify_one();
        Ok(())
    }

    /// Lets this process listen on all IPv6 addresses too, once a name that it dials has no others.
    #[doc(hidden)]
    pub fn allow_ipv6(&self) {
        self.shared.allows_ipv6.get_or_init(|| ());
    }

    /// Ends [`dial`](Self::dial) of the same address.
    ///
    /// # Errors
    /// If the address is invalid.
    pub fn undial(&self, address: &str) -> Result<(), AddressError> {
        lock(&self.shared.book).undial(&address::parse(address)?);
        Ok(())
    }

    /// Keeps a link to `node`, which listens on `addresses`, until [`forget`](Self::forget). Invalid addresses are
    /// ignored. Another call replaces the addresses.
    #[expect(clippy::needless_pass_by_value, reason = "callers have made it for this")]
    pub fn keep(&self, node: NodeId, addresses: Vec<String>) {
        let addresses = dialable(&addresses);
        self.check_announced(node, &addresses);
        lock(&self.shared.book).keep(node, addresses, Instant::now());
        self.shared.book_changed.notify_one();
    }

    /// Tries for ten seconds to link with `node`, which listens on `addresses`. May be called again at any time. An
    /// existing link counts as used: a client closes unused ones.
    #[expect(clippy::needless_pass_by_value, reason = "callers have made it for this")]
    pub fn request_link(&self, node: NodeId, addresses: Vec<String>) {
        if let Some(link) = self.link(node) {
            link.note_use();
            return;
        }
        lock(&self.shared.book).request_link(node, dialable(&addresses), Instant::now());
        self.shared.book_changed.notify_one();
    }

    /// Ends [`keep`](Self::keep) and [`request_link`](Self::request_link). An existing link stays up.
    pub fn forget(&self, node: NodeId) {
        lock(&self.shared.book).forget(node);
        // Discovery or an address from a user may still ask for it.
        self.shared.book_changed.notify_one();
    }

    /// Closes the link with `node`, if there is one, and sends it the reason. If the node is kept, it is dialled again.
    pub fn close(&self, node: NodeId, why: &str) {
        if let Some(link) = self.link(node) {
            link.close(why);
        }
    }

    /// Cuts all links without a goodbye, and returns when nothing more arrives from them.
    pub async fn cut_all(&self, why: &str) {
        let links = self.shared.registry.links();
        for link in &links {
            link.abort(why);
        }
        let all_ended = async {
            for link in &links {
                link.ended.cancelled().await;
            }
        };
        if tokio::time::timeout(CUT_LIMIT, all_ended).await.is_err() {
            roundtable_core::log::warn!("a link does not end");
        }
    }

    /// Cuts the links with these nodes, and makes none with them until the next call.
    #[doc(hidden)]
    pub async fn block(&self, nodes: BTreeSet<NodeId>) {
        lock(&self.shared.blocked).clone_from(&nodes);
        for link in nodes.into_iter().filter_map(|node| self.link(node)) {
            link.cut(BLOCKED);
            drop(tokio::time::timeout(CUT_LIMIT, link.ended.cancelled()).await);
        }
    }

    /// From now on, links only with members of at least this level. Clients may have any.
    #[doc(hidden)]
    pub fn require(&self, lowest: Level) {
        *lock(&self.shared.lowest) = lowest;
        for link in self.shared.registry.links() {
            if link.role == Role::Member && link.peer.level < lowest {
                link.close("the versions of the two programs differ, and the swarm's upgrade is finished");
            }
        }
    }

    /// Takes the last address at which another process seemed to have the id of this one.
    #[doc(hidden)]
    pub fn take_suspected_twin(&self) -> Option<String> {
        lock(&self.shared.own_id_at).take()
    }

    /// Why dials have failed: the most helpful cause since the start.
    #[doc(hidden)]
    pub fn dial_failure(&self) -> Option<Cause> {
        lock(&self.shared.cause).clone()
    }

    /// For how long every address that this process dials has rejected its secret. A closed port rejects nothing.
    #[doc(hidden)]
    pub fn rejected_for(&self) -> Duration {
        lock(&self.shared.book).rejected_for(Instant::now())
    }

    /// The refusals that have gone on for at least `time`, without any link meanwhile.
    #[doc(hidden)]
    pub fn rejections(&self, time: Duration) -> Rejections {
        let lasting = lock(&self.shared.rejections).lasting(time, Instant::now());
        if self.shared.registry.links().is_empty() { lasting } else { Rejections::default() }
    }

    /// Whether discovery has found a node that no dial has linked or ruled out yet.
    #[doc(hidden)]
    pub fn has_untried(&self) -> bool {
        lock(&self.shared.book).has_untried()
    }

    /// Whether `node` is linked.
    pub fn is_linked(&self, node: NodeId) -> bool {
        self.link(node).is_some()
    }

    /// All links, by node.
    pub fn links(&self) -> Vec<LinkInfo> {
        let mut links: Vec<_> = self.shared.registry.links().iter().map(|link| link.info()).collect();
        links.sort_by_key(|link| link.node);
        links
    }

    /// Sends a request and waits at most `timeout` for the response. Needs a link.
    ///
    /// # Errors
    /// [`CallError`] says whether the request may have been applied.
    pub async fn call(&self, to: NodeId, body: Vec<u8>, timeout: Duration) -> Result<Bytes, CallError> {
        self.member(to).ok_or(CallError::NotSent("no link"))?.call(&body, timeout, timeout, None).await
    }

    /// The link with a member. Clients answer no requests, and must not see those for members.
    fn member(&self, node: NodeId) -> Option<Arc<Link>> {
        self.link(node).filter(|link| link.role == Role::Member)
    }

    /// Queues a one-way message. It arrives after all earlier ones, or never if the link goes down.
    ///
    /// # Errors
    /// If there is no link or its queue is full. The message is dropped.
    pub fn send(&self, to: NodeId, body: impl AsRef<[u8]>) -> Result<(), SendError> {
        self.link(to).ok_or(SendError::NoLink)?.send(body.as_ref())
    }

    /// Queues a message of the node. Entries of logs are bulk: each group's keep their order, and other messages may
    /// overtake them. `encoded` is a buffer.
    #[doc(hidden)]
    pub fn send_message(&self, to: NodeId, message: Message, encoded: &mut Vec<u8>) -> Result<(), SendError> {
        let link = self.link(to).ok_or(SendError::NoLink)?;
        let mut send = |message: &Message, flow: Option<PartitionId>| {
            encoded.clear();
            encode_into(message, encoded);
            if message.has_appends() {
                link.send_bulk(encoded, flow.map(|it| it.0))
            } else {
                link.send_message(encoded, matches!(message, Message::Ping { .. }))
            }
        };
        if !message.has_appends() || message.weight() <= link.room() {
            return send(&message, None);
        }
        // One refusal must not keep the other parts back.
        message.into_flows().map(|(flow, part)| send(&part, flow)).fold(Ok(()), Result::and)
    }

    /// As [`Rpc::call_with_soft_timeout`]. If the request `forwards` another one, its caller waits for a large response
    /// too.
    #[doc(hidden)]
    pub fn ask<'a>(
        &'a self,
        to: NodeId,
        request: &Request,
        (soft_timeout, limit): (Duration, Duration),
        forwards: Option<&'a Responder>,
    ) -> impl Future<Output = Result<Response, RpcError>> + use<'a> {
        // Outside the future, which then holds the value only once.
        let (body, level) = (wire::encode(request), request.level());
        let may_be_relayed = self.shared.us.role == Role::Client && request.may_be_relayed();
        async move {
            let link = match self.member(to) {
                Some(link) => link,
                // Boxed: every request would otherwise copy its space.
                None if may_be_relayed => {
                    return Box::pin(self.ask_by_relay(to, body, (soft_timeout, limit))).await;
                }
                None => Box::pin(self.dial_spare(to, soft_timeout.min(DIAL_LIMIT)))
                    .await
                    .ok_or(RpcError::NotSent("no link"))?,
            };
            if level > link.peer.level {
                return Ok(Response::Refused(Refusal::Unfinished));
            }
            exchange(&link, &body, (soft_timeout, limit), forwards).await
        }
    }

    /// Writes all queues, closes all links and listeners, and waits a few seconds at most for the tasks to end.
    pub async fn shutdown(&self) {
        self.shared.stop.cancel();
        self.shared.tasks.close();
        let _ = tokio::time::timeout(SHUTDOWN_LIMIT, self.shared.tasks.wait()).await;
        self.shared.kill.cancel();
    }

    /// Cuts everything immediately, as if the process had crashed.
    pub fn abort(&self) {
        self.shared.kill.cancel();
    }

    /// Its tasks. They hold its ports.
    #[doc(hidden)]
    pub fn tasks(&self) -> TaskTracker {
        self.shared.tasks.clone()
    }

    fn link(&self, node: NodeId) -> Option<Arc<Link>> {
        self.shared.registry.link(node)
    }
}

impl fmt::Debug for Net {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Net({:?})", self.node_id())
    }
}

/// Sends an encoded request over a link, and decodes the response.
async fn exchange(
    link: &Link,
    body: &[u8],
    (soft_timeout, limit): (Duration, Duration),
    forwards: Option<&Responder>,
) -> Result<Response, RpcError> {
    let response = link.call(body, soft_timeout, limit, forwards).await.map_err(|error| match error {
        CallError::NotSent(why) => RpcError::NotSent(why),
        CallError::Lost(why) => RpcError::Lost(why),
    })?;
    let response: Response =
        wire::decode(&response).map_err(|_| RpcError::Lost("the response is malformed"))?;
    Ok(response.received_at(link.peer.level))
}

fn dialable(addresses: &[String]) -> Vec<Multiaddr> {
    addresses.iter().filter_map(|text| address::parse(text).ok()).collect()
}

impl Rpc for Net {
    fn call(
        &self,
        to: NodeId,
        request: Request,
        timeout: Duration,
    ) -> impl Future<Output = Result<Response, RpcError>> {
        self.ask(to, &request, (timeout, timeout), None)
    }

    fn call_patiently(
        &self,
        to: NodeId,
        request: Request,
        soft_timeout: Duration,
        limit: Duration,
    ) -> impl Future<Output = Result<Response, RpcError>> {
        self.ask(to, &request, (soft_timeout, limit), None)
    }

    /// Members only: clients answer no requests.
    fn linked(&self) -> Vec<NodeId> {
        let links = self.shared.registry.links().into_iter();
        let mut members: Vec<_> =
            links.filter(|link| link.role == Role::Member).map(|link| link.node).collect();
        members.sort_unstable();
        members
    }

    fn is_linked(&self, node: NodeId) -> bool {
        self.shared.registry.role_of(node) == Some(Role::Member)
    }

    fn is_revoked(&self) -> bool {
        self.shared.revoked.get().is_some() && self.shared.registry.links().is_empty()
    }

    fn runtime(&self) -> Option<tokio::runtime::Handle> {
        Some(self.shared.runtime.clone())
    }

    fn request_link(&self, node: NodeId, addresses: &[String]) {
        Net::request_link(self, node, addresses.to_vec());
    }

    fn redial(&self, node: NodeId, addresses: &[String]) {
        lock(&self.shared.book).redial(node, dialable(addresses), Instant::now());
        self.shared.book_changed.notify_one();
    }

    fn redial_state(&self, node: NodeId) -> wire::RedialState {
        if self.is_linked(node) {
            wire::RedialState::Answered
        } else {
            lock(&self.shared.book).redial_state(node)
        }
    }
}

impl NetState {
    fn emit(&self, event: NetEvent) {
        if self.events.try_send(event).is_err() {
            roundtable_core::log::debug!("the queue of network events is full: one is dropped");
        }
    }

    /// Reports an event about an address unless the last report had the same reason.
    fn emit_once(&self, address: &str, reason: &str, event: impl FnOnce(String, String) -> NetEvent) {
        let mut reported = lock(&self.reported);
        if reported.get(address).is_some_and(|last| last == reason) {
            return;
        }
        if reported.len() >= MAX_REMEMBERED_REPORTS {
            reported.clear();
        }
        reported.insert(address.to_owned(), reason.to_owned());
        drop(reported);
        self.emit(event(address.to_owned(), reason.to_owned()));
    }

    fn note_cause(&self, cause: Cause) {
        let mut best = lock(&self.cause);
        *best = best.take().into_iter().chain([cause]).min();
    }

    fn forget_report(&self, address: &str) {
        lock(&self.reported).remove(address);
    }

    fn refused(&self, address: &str, reason: &str) {
        self.emit_once(address, reason, |address, reason| NetEvent::Refused { address, reason });
    }
}
