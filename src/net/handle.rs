//! [`Net`], the handle of a process's network, and the state that it shares with the network's tasks.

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

use crate::address::{self, dialable};
use crate::auth::access::Access;
use crate::auth::{self, LocalNode};
use crate::discovery;
use crate::discovery::address_book::AddressBook;
use crate::link::outbox::QueueBudget;
use crate::link::registry::Registry;
use crate::link::{self, BLOCKED, Link, exchange};
use crate::transport::DIAL_LIMIT;
use crate::{
    AddressError, CallError, Cause, Heartbeat, Inbound, LinkInfo, NetConfig, NetError, NetEvent, Rejections,
    Responder, Role, SendError, swarm,
};
use crate::{RedialState, Rpc};
use roundtable_core::codec::encode_into;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::level::Level;
use roundtable_core::sync::lock;
use roundtable_wire::{Message, Refusal, Request, Response, RpcError};

/// Maximum number of unread events. Further ones are dropped: they only inform.
const MAX_WAITING_EVENTS: usize = 256;
/// Maximum number of refusals and failures that are remembered in order to report each once.
const MAX_REMEMBERED_REPORTS: usize = 1024;
/// How long [`Net::cut_all`] waits for the links to end, which needs no I/O.
const CUT_LIMIT: Duration = Duration::from_secs(1);
/// How long [`Net::shutdown`] waits for the tasks to end.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(3);

/// The network of a process. Cheap to clone; dropping the last clone cuts all connections.
///
/// [`dial`](Self::dial), [`keep`](Self::keep) and [`request_link`](Self::request_link) return at once; the resulting
/// links are reported to [`Inbound::link_up`]. [`call`](Self::call) and [`send`](Self::send) use existing links.
///
/// An [`Inbound`] that holds a `Net` keeps itself alive: stop it with [`shutdown`](Self::shutdown).
#[derive(Clone)]
pub struct Net {
    pub(crate) shared: Arc<NetState>,
    /// Cuts all connections when the last handle is dropped.
    _alive: Arc<DropGuard>,
}

/// State shared by handles and tasks.
pub(crate) struct NetState {
    pub(crate) us: LocalNode,
    /// The lowest level of a member that this process links with.
    pub(crate) lowest: Mutex<Level>,
    pub(crate) access: Access,
    /// The nodes that a test has cut off.
    pub(crate) blocked: Mutex<BTreeSet<NodeId>>,
    pub(crate) inbound: Arc<dyn Inbound>,
    pub(crate) heartbeat: Heartbeat,
    pub(crate) registry: Arc<Registry>,
    /// What waits for clients.
    pub(crate) client_queues: Arc<QueueBudget>,
    pub(crate) book: Mutex<AddressBook>,
    pub(crate) book_changed: Notify,
    pub(crate) relays: Mutex<link::relay::Relays>,
    /// Members, and where nodes of this machine have reached them.
    pub(crate) reached_nearby: Mutex<BTreeSet<(NodeId, Multiaddr)>>,
    /// The last address of another machine at which a dial has met the id of this process.
    pub(crate) own_id_at: Mutex<Option<String>>,
    /// Set by [`Net::allow_ipv6`].
    pub(crate) allows_ipv6: OnceLock<()>,
    /// A link is up, or a dial has failed.
    pub(crate) dial_ended: Notify,
    pub(crate) listening: RwLock<BTreeSet<Multiaddr>>,
    pub(crate) announced: Mutex<discovery::announce::Announced>,
    pub(crate) last_hosts: Mutex<link::moves::LastHosts>,
    pub(crate) events: mpsc::Sender<NetEvent>,
    /// The last report about each address, so that it is not repeated.
    pub(crate) reported: Mutex<HashMap<String, String>>,
    /// The most helpful cause of all failed dials.
    pub(crate) cause: Mutex<Option<Cause>>,
    pub(crate) rejections: Mutex<auth::rejections::RejectionLog>,
    /// Set when a member says that this process's ticket was revoked.
    pub(crate) revoked: OnceLock<()>,
    /// Close everything gracefully.
    pub(crate) stop: CancellationToken,
    /// Drop everything at once.
    pub(crate) kill: CancellationToken,
    pub(crate) tasks: TaskTracker,
    /// Where those tasks run.
    pub(crate) runtime: tokio::runtime::Handle,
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
            lowest: Level::FLOOR,
            highest: config.level,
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
                Role::Member => AddressBook::new(us.node, rand::random()),
                Role::Client => AddressBook::of_client(us.node, rand::random()),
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
            tracing::warn!("a link does not end");
        }
    }

    /// Cuts the links with these nodes, and makes none with them until the next call.
    pub async fn block(&self, nodes: BTreeSet<NodeId>) {
        lock(&self.shared.blocked).clone_from(&nodes);
        for link in nodes.into_iter().filter_map(|node| self.link(node)) {
            link.cut(BLOCKED);
            drop(tokio::time::timeout(CUT_LIMIT, link.ended.cancelled()).await);
        }
    }

    /// From now on, links only with members of at least this level. Clients may have any.
    pub fn require(&self, lowest: Level) {
        *lock(&self.shared.lowest) = lowest;
        for link in self.shared.registry.links() {
            if link.role == Role::Member && link.peer.level < lowest {
                link.close("the versions of the two programs differ, and the swarm's upgrade is finished");
            }
        }
    }

    /// Closes the links with all members, for this reason.
    pub fn close_member_links(&self, reason: &'static str) {
        for link in self.shared.registry.links().iter().filter(|link| link.role == Role::Member) {
            link.close(reason);
        }
    }

    /// Takes the last address at which another process seemed to have the id of this one.
    pub fn take_suspected_twin(&self) -> Option<String> {
        lock(&self.shared.own_id_at).take()
    }

    /// Why dials have failed: the most helpful cause since the start.
    pub fn dial_failure(&self) -> Option<Cause> {
        lock(&self.shared.cause).clone()
    }

    /// For how long every address that this process dials has rejected its secret. A closed port rejects nothing.
    pub fn rejected_for(&self) -> Duration {
        lock(&self.shared.book).rejected_for(Instant::now())
    }

    /// The refusals that have gone on for at least `time`, without any link meanwhile.
    pub fn rejections(&self, time: Duration) -> Rejections {
        let lasting = lock(&self.shared.rejections).lasting(time, Instant::now());
        if self.shared.registry.links().is_empty() { lasting } else { Rejections::default() }
    }

    /// Whether discovery has found a node that no dial has linked or ruled out yet.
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
        self.member(to).ok_or(CallError::NotSent("no link"))?.call(&body.into(), timeout, timeout, None).await
    }

    /// The link with a member. Clients answer no requests, and must not see those for members.
    pub(crate) fn member(&self, node: NodeId) -> Option<Arc<Link>> {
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
    pub fn ask<'a>(
        &'a self,
        to: NodeId,
        request: &Request,
        (soft_timeout, limit): (Duration, Duration),
        forwards: Option<&'a Responder>,
    ) -> impl Future<Output = Result<Response, RpcError>> + use<'a> {
        // Outside the future, which then holds the value only once.
        let body = request.encoded();
        let level = request.level();
        let may_be_relayed = self.shared.us.role == Role::Client && request.may_be_relayed();
        async move {
            let link = match self.member(to) {
                Some(link) => link,
                // Boxed: every request would otherwise copy its space.
                None if may_be_relayed => {
                    return Box::pin(self.ask_by_relay(to, body.joined(), (soft_timeout, limit))).await;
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
    pub fn tasks(&self) -> TaskTracker {
        self.shared.tasks.clone()
    }

    pub(crate) fn link(&self, node: NodeId) -> Option<Arc<Link>> {
        self.shared.registry.link(node)
    }
}

impl fmt::Debug for Net {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Net({:?})", self.node_id())
    }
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

    fn call_with_soft_timeout(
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

    fn is_sending_to(&self, node: NodeId) -> bool {
        self.link(node).is_some_and(|link| link.has_waiting_bulk())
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

    fn redial_state(&self, node: NodeId) -> RedialState {
        if self.is_linked(node) { RedialState::Answered } else { lock(&self.shared.book).redial_state(node) }
    }
}

impl NetState {
    pub(crate) fn emit(&self, event: NetEvent) {
        if self.events.try_send(event).is_err() {
            tracing::debug!("the queue of network events is full: one is dropped");
        }
    }

    /// Reports an event about an address unless the last report had the same reason.
    pub(crate) fn emit_once(
        &self,
        address: &str,
        reason: &str,
        event: impl FnOnce(String, String) -> NetEvent,
    ) {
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

    pub(crate) fn note_cause(&self, cause: Cause) {
        let mut best = lock(&self.cause);
        *best = best.take().into_iter().chain([cause]).min();
    }

    pub(crate) fn forget_report(&self, address: &str) {
        lock(&self.reported).remove(address);
    }

    pub(crate) fn refused(&self, address: &str, reason: &str) {
        self.emit_once(address, reason, |address, reason| NetEvent::Refused { address, reason });
    }
}
