//! The typed API: every operation on the store, the same for a member and an outside client.
//!
//! **Guarantee.** Operations on a key are linearizable. A write that succeeds was applied exactly once, however often
//! it was sent. One that fails says whether it may have been applied ([`Error::outcome`]).
//!
//! **Method.** A [`Client`] sends each operation directly to the leader of the key's partition, follows redirects, and
//! retries until the operation's deadline. Writes carry a session and a sequence number, by which a partition
//! recognises a retry.

pub(super) mod background;
mod ending;
pub(super) mod error;
pub(crate) mod into_bytes;
pub(super) mod key_error;
pub(crate) mod outage;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub(super) mod watchdog;

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng as _};

pub use error::{Error, Outcome};
pub use key_error::{KeyError, KeyErrorKind};

use crate::kv::cache;
use crate::routing::any_rpc::AnyRpc;
use crate::routing::block_traffic::BlockTraffic;
use crate::routing::map::{Map, PartitionRef};
use crate::{locks, shards, transactions};
use roundtable_core::access::Rights;
use roundtable_core::id::{NodeId, SessionId, SwarmId, Version};
use roundtable_net::future::{Boxed, boxed};
use roundtable_state_machine::{MAX_DEADLINE, Operation, Query, QueryResult, Reply};

use crate::routing::ask_node::ask;
use crate::routing::call::{Action, Call, Lanes, unexpected};
use crate::routing::driven::driven;
use crate::routing::router::Router;
use crate::routing::session::Session;
use background::Background;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc;
use roundtable_wire::{Consistency, Listed, Names, Request, Routes, SwarmView, View};

/// Default deadline of an operation.
pub const DEFAULT_DEADLINE: Duration = Duration::from_secs(5);
/// Default of [`Client::with_quorum_wait`]: well above the duration of a failover, so that the crash of one node is
/// only a pause, and well below [`DEFAULT_DEADLINE`].
pub const DEFAULT_TIMEOUT: Duration = Duration::from_millis(1500);

/// Reads the time. The clock must go on while the machine is suspended, see [`MAX_DEADLINE`].
pub type Clock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// A client of a swarm. Cheap to clone. All clients of one node or connection share a session and a view of the swarm.
///
/// Most programs need [`get`](Self::get), [`put`](Self::put), [`watch`](Self::watch) and [`lock`](Self::lock):
///
/// ```no_run
/// # async fn example(client: roundtable_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use futures::TryStreamExt as _;
///
/// let yesterday = client.get("menu/today").await?.map(|entry| entry.value);
/// client.put("menu/today", "soup").await?;
///
/// let mut changes = client.watch("menu/");
/// println!("{:?}", changes.try_next().await?);
///
/// let guard = client.lock("kitchen").acquire().await?;
/// guard.held().put("menu/tomorrow", "salad").await?;
/// guard.release().await?;
/// # Ok(())
/// # }
/// ```
///
/// [`json`](Self::json) stores your own types, and [`transact`](Self::transact) changes several keys at one moment. The
/// methods below are grouped by task, with the operators' last.
///
/// # In a struct
///
/// A node and a connection give the same type of client. A program doesn't use the machine's login: give it a ticket from
/// `roundtable ticket --rights write`.
///
/// ```no_run
/// # use roundtable_client::Client;
/// #[derive(Clone)]
/// struct Shop {
///     client: Client,
/// }
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// // `node.client()` works too, for as long as you keep the node.
/// let shop = Shop { client: Client::connect(std::env::var("TICKET")?).await? };
/// # Ok(())
/// # }
/// ```
///
/// # Without async
///
/// Keep a runtime with a worker thread, which renews your locks between the calls. A current-thread runtime runs only during
/// `block_on`, so it loses them.
///
/// ```no_run
/// # use roundtable_client::Client;
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
/// let client = runtime.block_on(Client::connect(std::env::var("TICKET")?))?;
/// let guard = runtime.block_on(client.lock("report").acquire())?;
/// std::thread::sleep(std::time::Duration::from_secs(60));
/// runtime.block_on(guard.release())?;
/// # Ok(())
/// # }
/// ```
///
/// # Cancel safety
///
/// Cancelling a read or a wait, as `select!` and `timeout` do, has no effect. A cancelled write, transaction or request to a
/// shard may still be applied, once and as a whole. Calls that differ from this say so.
///
/// # Outages
///
/// A failover is only a pause for every call. If the swarm is away for longer, the calls differ:
///
/// | call | during an outage |
/// |---|---|
/// | reads, writes, transactions, scans and `try_acquire` | fail, at the [deadline](Self::with_deadline) at the latest |
/// | a lock's `acquire`, and `campaign` | wait, without a limit unless you give `.wait()` |
/// | the start of a [mirror](Self::mirror) or a [registration](Self::register) | fails at the deadline, unless you give `.wait()` |
/// | a mirror or a registration that has begun | goes on afterwards, without an error |
/// | [`watch`](Self::watch) and [`Election::observe`](crate::Election::observe) | give one retryable error, and then go on with the latest state |
///
/// # Overload
///
/// Start as many writes at once as you like. The client sends them as fast as the swarm answers, and renewals and releases
/// first. A write that can't be sent within its deadline fails with [`Error::Overloaded`], and is not applied. Each
/// `client()` of a node or a connection has its own queue, which its clones share. A write that you stop polling holds
/// up no other.
///
/// # Blocking
///
/// Renewals run on the Tokio runtime that started the node or the connection. A task that blocks for most of a lease may
/// hold them up, even while other workers are free. The guard then tells of its loss. Move such work to
/// [`tokio::task::spawn_blocking`], together with its guard: the closure may outlive the task that has started it.
///
/// # The end of a client
///
/// A client ends when its connection is closed, or its node ends. It also ends with the runtime that started them, so
/// each `#[tokio::test]` needs a client of its own.
///
/// An orderly end waits up to 5 s for the releases
/// of dropped guards, and a return from `main` up to 1 s. A guard that still exists learns that its lock is
/// [lost](crate::LockGuard::lost), and others wait for its lease. Afterwards every call and wait fails with
/// [`Error::Closed`]; a write in flight may fail with [`Error::Unknown`].
#[derive(Clone)]
pub struct Client {
    pub(crate) shared: Arc<ClientState>,
    pub(crate) options: CallOptions,
}

/// The subscriptions of all clones. Only `channels`, a layer above, knows their type.
type SubscribersSlot = Mutex<Option<Arc<dyn Any + Send + Sync>>>;

/// What the clones of a client share.
pub(crate) struct ClientState {
    pub(crate) router: Router,
    pub(crate) session: Arc<Session>,
    pub(crate) lanes: Lanes,
    /// What the client has logged, once, about a partition with too many clients.
    pub(crate) sessions_warning: OnceLock<String>,
    pub(crate) clock: Clock,
    pub(crate) background: Background,
    pub(crate) ending: ending::Ending,
    pub(crate) keeper: Arc<locks::LeaseRenewer>,
    pub(crate) releases: locks::Releases,
    pub(crate) subscribers: SubscribersSlot,
    pub(crate) publishes_at: Mutex<Option<NodeId>>,
    pub(crate) home_clocks: Mutex<transactions::HomeClocks>,
    pub(crate) contended: transactions::ContendedKeys,
    pub(crate) pools: shards::KnownPools,
    pub(crate) blocks: BlockTraffic,
    /// The reads that any of its caches has answered.
    pub(crate) cache_hits: Arc<std::sync::atomic::AtomicU64>,
}

impl ClientState {
    pub(crate) fn new(rpc: AnyRpc, clock: Clock, mut rng: StdRng) -> Arc<Self> {
        let keeper = Arc::default();
        Arc::new(Self {
            session: Arc::new(Session::new(SessionId(rng.random()))),
            lanes: Lanes::new(Arc::clone(&clock), SessionId(rng.random())),
            sessions_warning: OnceLock::new(),
            background: Background::new(&rpc),
            ending: ending::Ending::default(),
            router: Router::new(rpc, Arc::clone(&clock), rng, Arc::clone(&keeper)),
            clock,
            keeper,
            releases: locks::Releases::default(),
            cache_hits: Arc::default(),
            subscribers: Mutex::default(),
            publishes_at: Mutex::default(),
            home_clocks: Mutex::default(),
            contended: transactions::ContendedKeys::default(),
            pools: shards::KnownPools::default(),
            blocks: BlockTraffic::default(),
        })
    }

    pub(crate) fn now(&self) -> Timestamp {
        (self.clock)()
    }

    /// [`Router::refresh`] in a task, because other calls wait for it.
    pub(crate) fn refresh_view(self: &Arc<Self>) -> Boxed<'static, Option<Arc<Map>>> {
        let shared = Arc::clone(self);
        boxed(async { driven(boxed(async move { shared.router.refresh().await })).await.flatten() })
    }
}

/// What each clone of a client has for itself.
#[derive(Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub(crate) struct CallOptions {
    pub(crate) deadline: Duration,
    /// The application has chosen the deadline, so no request may extend it.
    pub(crate) is_deadline_firm: bool,
    /// The swarm that has granted the lock under which the calls run. Another one may give the same token to another holder.
    pub(crate) granted_by: Option<SwarmId>,
    pub(crate) timeout: Duration,
    pub(crate) consistency: Consistency,
    /// The client's number as the holder of key leases; 0: it doesn't recompute a refused write.
    pub(crate) lease_holder: u32,
    /// The holder has key leases, so others wait for its write.
    pub(crate) holds_keys: bool,
    /// Identifies one `client()` with its clones, or one connection of a port. Each has its own queue in a send window.
    pub(crate) caller: u64,
    /// The requests are part of a long transfer, which should slow down rather than fail: see `InternalClient::for_bulk`.
    pub(crate) is_bulk: bool,
    /// The rights of the Redis or HTTP client that this client works for.
    pub(crate) rights: Rights,
    /// The caller can handle entries that are envelopes of collections.
    pub(crate) takes_envelopes: bool,
    /// The calls go on while the client ends.
    pub(crate) cleans_up: bool,
    pub(crate) cache: Option<cache::SharedCache>,
    /// A restore doesn't count the time since its backup.
    pub(crate) ignores_time_off: bool,
}

impl CallOptions {
    pub(crate) const DEFAULT: Self = Self {
        deadline: DEFAULT_DEADLINE,
        is_deadline_firm: false,
        granted_by: None,
        timeout: DEFAULT_TIMEOUT,
        consistency: Consistency::Linearizable,
        lease_holder: 0,
        holds_keys: false,
        caller: 0,
        is_bulk: false,
        rights: Rights::Member,
        takes_envelopes: false,
        cleans_up: false,
        cache: None,
        ignores_time_off: false,
    };

    pub(crate) fn check_rights(&self, request: &Request) -> Result<(), Error> {
        if request.is_allowed(&self.rights) { Ok(()) } else { Err(Error::Denied(self.rights.clone())) }
    }
}

/// Creates a client over a network. `rng` draws the session id, which must be unique in the life of a swarm: seed it from
/// the system, except in tests.
pub fn client_over(rpc: impl Rpc, clock: Clock, rng: StdRng) -> Client {
    Client { shared: ClientState::new(AnyRpc::new(rpc), clock, rng), options: CallOptions::DEFAULT }
}

/// What the other crates of Roundtable may do with a [`Client`], beyond its documented methods.
#[derive(Debug, Clone, Copy)]
pub struct InternalClient<'a> {
    pub(crate) client: &'a Client,
}

/// # Options and members
impl Client {
    /// The methods for the other crates of Roundtable. They may change in any release.
    #[doc(hidden)]
    pub fn internal(&self) -> InternalClient<'_> {
        InternalClient { client: self }
    }

    /// A new client with these options, which takes whichever swarm answers.
    pub(crate) fn for_any_swarm(&self) -> Client {
        let rng = StdRng::from_rng(&mut *lock(&self.shared.router.rng));
        Client {
            options: self.options.clone(),
            ..client_over(self.internal().rpc().clone(), self.internal().clock(), rng)
        }
    }

    /// A clone with other options.
    pub(crate) fn with(&self, change: impl FnOnce(&mut CallOptions)) -> Self {
        let mut client = self.clone();
        change(&mut client.options);
        client
    }

    /// A clone whose operations take at most `deadline`, capped at [`MAX_DEADLINE`]. For a listing, it counts from the
    /// last page, and a page that a node has begun to send may take up to [`MAX_DEADLINE`].
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        self.with(|options| {
            options.deadline = deadline.min(MAX_DEADLINE);
            options.is_deadline_firm = true;
        })
    }

    /// A clone that waits for `wait` while a partition has no quorum, before it returns [`Error::NoQuorum`]. With
    /// less than a failover takes (typically 0.18 s, rarely a second), every crash of a node causes errors; more than the
    /// deadline has no effect.
    #[must_use]
    pub fn with_quorum_wait(&self, wait: Duration) -> Self {
        self.with(|options| options.timeout = wait)
    }

    /// A clone that waits for a quorum until its deadline.
    pub(crate) fn with_full_quorum_wait(&self) -> Self {
        self.with_quorum_wait(self.internal().deadline())
    }

    /// A clone whose reads any replica may answer from its own copy, even without a quorum. They may return old data.
    /// Writes are not affected. A [mirror](Client::mirror) takes such data only to begin without a quorum.
    #[must_use]
    pub fn stale(&self) -> Self {
        self.with(|options| options.consistency = Consistency::Stale)
    }

    /// The swarm as a linked node sees it.
    ///
    /// # Errors
    /// If no node answered before the deadline.
    pub async fn view(&self) -> Result<SwarmView, Error> {
        Ok(self.internal().map().await?.view.clone())
    }

    /// The swarm as `node` sees it.
    ///
    /// # Errors
    /// If the node did not answer before the deadline.
    pub async fn view_of(&self, node: NodeId) -> Result<SwarmView, Error> {
        self.internal().ask(node, View).await
    }

    /// The names of the members that have one, as a linked node knows them. Replaced members that it still dials count
    /// too, so several nodes may have one name.
    ///
    /// # Errors
    /// If no node answered before the deadline. [`Error::Refused`] if the node runs a binary without names.
    pub async fn node_names(&self) -> Result<BTreeMap<NodeId, String>, Error> {
        let names = ask(self, None, Names).await?.0;
        Ok(names.into_iter().map(|(node, name)| (node, name.into())).collect())
    }

    /// Tells all linked nodes something about the swarm. Waits for each at most `limit`.
    pub(crate) async fn tell_linked(&self, limit: Duration, request: impl FnOnce(SwarmId) -> Request) {
        self.shared.router.tell_linked(limit, request).await;
    }

    pub(crate) fn subscribers(&self) -> &SubscribersSlot {
        &self.shared.subscribers
    }
}

#[doc(hidden)]
impl<'a> InternalClient<'a> {
    /// A clone for a long transfer. The time for which overload holds a write back doesn't count towards its deadline, nor does
    /// the time in which a large answer is on its way. Both end at [`MAX_DEADLINE`]. Its writes of keys yield to other clients.
    #[must_use]
    pub fn for_bulk(self) -> Client {
        self.client.with(|options| options.is_bulk = true)
    }

    /// Calls `note` for each write that this client or a clone refuses as overloaded, without sending it.
    pub fn note_refusals(self, note: impl Fn() + Send + Sync + 'static) {
        self.client.shared.lanes.windows.on_refusal.get_or_init(|| Box::new(note));
    }

    /// A clone whose writes take turns with those of the others.
    #[must_use]
    pub fn for_new_caller(self) -> Client {
        self.client.with(|options| options.caller = lock(&self.client.shared.router.rng).random())
    }

    /// [`Client::view`], with what else the client needs to route by it.
    pub async fn map(self) -> Result<Arc<Map>, Error> {
        let (view, growth) = ask(self.client, None, Routes).await?;
        let router = &self.client.shared.router;
        let map = router.note(Map::new(view, growth).ok_or_else(unexpected)?);
        if router.cached().is_none_or(|known| known.swarm != map.swarm) {
            self.client.shared.refresh_view().await;
        }
        router.own.replacement_error().map_or(Ok(map), Err)
    }

    /// Sends a request to one node.
    ///
    /// # Errors
    /// If the node refused, or did not answer before the deadline. [`Error::Unknown`]: a change may have been made.
    pub async fn ask<A: Listed>(self, node: NodeId, request: A) -> Result<A::Output, Error> {
        ask(self.client, Some(node), request).await
    }

    /// Writes to the partition of the operation's key.
    pub async fn write(self, mut operation: Operation) -> Result<Reply, Error> {
        operation.check()?;
        let put =
            self.client.options.cache.as_ref().and_then(|cache| cache::OwnPut::begin(cache, &mut operation));
        let reply = Call::new(self.client, Action::Write(operation)).run().await?.reply()?;
        if let (Some(put), Reply::Written { version }) = (put, &reply) {
            put.finish(*version);
        }
        Ok(reply)
    }

    /// Sends a write of several keys or locks to their partition. After [`Error::Split`], the caller must group them by
    /// partition again.
    pub async fn write_within(self, partition: PartitionRef, operation: Operation) -> Result<Reply, Error> {
        operation.check()?;
        Call::new(self.client, Action::Write(operation)).within(partition).run().await?.reply()
    }

    /// Queries the partition of the query's key.
    pub async fn read(self, query: Query) -> Result<QueryResult, Error> {
        query.check()?;
        Call::new(self.client, Action::read(query)).run().await?.answer()
    }

    /// Queries the given partition.
    pub async fn read_at(self, partition: PartitionRef, query: Query) -> Result<QueryResult, Error> {
        Call::new(self.client, Action::read_at(partition, query)).run().await?.answer()
    }

    /// The network.
    pub fn rpc(self) -> &'a AnyRpc {
        &self.client.shared.router.rpc
    }

    /// The deadline of an operation.
    pub fn deadline(self) -> Duration {
        self.client.options.deadline
    }

    /// The view by which the client routes operations.
    pub async fn known_view(self) -> Result<Arc<Map>, Error> {
        self.client.check_open()?;
        match self.client.shared.router.cached() {
            Some(view) => Ok(view),
            None => self.map().await,
        }
    }

    /// Requests a new view, if the client has one.
    pub async fn update_view(self) {
        if self.client.shared.router.cached().is_some() {
            self.client.shared.router.fetch().await;
        }
    }

    /// The client's clock.
    pub fn clock(self) -> Clock {
        Arc::clone(&self.client.shared.clock)
    }

    /// The time, by the client's clock.
    pub fn now(self) -> Timestamp {
        self.client.shared.now()
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("session", &self.shared.session)
            .field("deadline", &self.options.deadline)
            .field("timeout", &self.options.timeout)
            .field("consistency", &self.options.consistency)
            .finish_non_exhaustive()
    }
}

pub(crate) fn version(reply: Reply) -> Result<Version, Error> {
    match reply {
        Reply::Written { version } => Ok(version),
        other => Err(failure(&other)),
    }
}

/// Converts a reply that reports a failure.
pub fn failure(reply: &Reply) -> Error {
    match reply {
        Reply::Conflict { version } => Error::Conflict { version: *version },
        Reply::NotFound => Error::NotFound,
        Reply::NotAnInteger => Error::NotAnInteger,
        Reply::Fenced { current } => Error::Fenced { current: *current },
        Reply::TokenTooOld { oldest } => Error::TokenTooOld { oldest: *oldest },
        _ => unexpected(),
    }
}

/// Rounds up, to at least 1 ms: a key that is to expire at once still has to expire.
pub(crate) fn ttl_ms(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX).max(1)
}
