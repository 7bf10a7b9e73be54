//! The typed API: every operation on the store, the same for a member and an outside client.
//!
//! **Guarantee.** Operations on a key are linearizable. A write that succeeds was applied exactly once, however often
//! it was sent. One that fails says whether it may have been applied ([`Error::outcome`]).
//!
//! **Method.** A [`Client`] sends each operation directly to the leader of the key's partition, follows redirects, and
//! retries until the operation's deadline. Writes carry a session and a sequence number, by which a partition
//! recognises a retry.

mod access;
mod any_kind;
mod any_rpc;
mod background;
#[doc(hidden)]
pub mod backup;
mod batch_read;
mod cache;
mod call;
mod change_feed;
mod collections;
mod elements;
mod error;
mod grow;
mod key_error;
mod key_leases;
mod list;
mod lock;
mod map;
mod mirror;
mod renewal_outbox;
mod router;
mod scan;
mod session;
mod shards;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
mod transaction;
mod upgrade;
mod values;
mod watch;

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::stream::BoxStream;
use rand::RngExt;
use rand::rngs::StdRng;

#[doc(hidden)]
pub use crate::legacy::*;
pub use access::AccessChanged;
pub use access::Bearer;
pub use any_kind::AnyChange;
pub use any_rpc::{AnyRpc, Erasable};
pub use backup::{
    BackupError, BackupProgress, BackupSummary, FileError, RESTORE_LEAP, RestoreError, RestoreProgress,
    RestoreSummary,
};
pub use cache::CacheStats;
pub use call::unexpected;
pub use change_feed::ChangeFeeds;
pub use collections::{Database, Hash, List, Set, SortedSet, Take};
pub use error::{Error, Outcome};
pub use grow::GrowError;
pub use key_error::{KeyError, KeyErrorKind};
pub use lock::{ClaimTerms, claim_of};
pub use lock::{
    DEFAULT_LEASE, Election, Leader, Leadership, Lock, LockError, LockGuard, Registration,
    RegistrationBuilder, RwLock, Semaphore,
};
pub use map::{Map, PartitionRef};
pub use mirror::{Mirror, MirrorBuilder, MirrorChange};
pub use roundtable_core::access::Rights;
pub use roundtable_core::state_machine::{
    Change, Claim, ClaimView, Condition, Entry, Kind, LimitError, LockMode, LockView, MAX_DEADLINE,
};
pub use shards::{
    MAX_SHARD_BODY_BYTES, Owner, Serve, Shard, ShardError, ShardQueues, ShardRequest, ShardResult, Shards,
};
pub use transaction::{Attempt, Committed, Transaction, TransactionError};
pub use transaction::{Basis, Draft, Engine};
pub use transaction::{Coordinator, Next, Parts};
pub use upgrade::{NodeProgram, UpgradeError, UpgradeStatus};
pub use values::{Contents, Update, Values};
pub use watch::Watcher;
pub use watch::{Changes, KeyChange};

use roundtable_core::id::{NodeId, PartitionId, SessionId, SwarmId, Version};
use roundtable_core::level::UNFINISHED;
use roundtable_core::ring::Growth;
use roundtable_core::state_machine::{Answer, Operation, Query, Reply, Watch};

use background::Background;
use call::{Action, Call, ask};
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{
    Consistency, Discard, JoinTicket, Leave, Listed, Names, NodeStatus, Recover, Request, Routes, Rpc,
    Status, Stop, SwarmView, View,
};
use router::Router;
use session::Session;

/// Default deadline of an operation.
pub const DEFAULT_DEADLINE: Duration = Duration::from_secs(5);
/// Default of [`Client::with_quorum_wait`]: well above the duration of a failover, so that the crash of one node is
/// only a pause, and well below [`DEFAULT_DEADLINE`].
pub const DEFAULT_TIMEOUT: Duration = Duration::from_millis(1500);

/// Reads the time. The clock must go on while the machine is suspended, see [`MAX_DEADLINE`].
pub type Clock = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// The keys and entries of a [`Client::scan`].
pub type Entries = BoxStream<'static, Result<(Vec<u8>, Entry), Error>>;

/// A client of a swarm. Cheap to clone; clones share the session and the cached view of the swarm.
///
/// `R` says how it reaches the swarm. A plain `Client` may be of either kind, so keep that in your structs:
///
/// ```no_run
/// # use roundtable_client::{Client, ConnectError};
/// # async fn example() -> Result<(), ConnectError> {
/// // The same works for `node.client()`.
/// let client: Client = Client::connect("192.168.1.7:7400").await?.into();
/// # Ok(())
/// # }
/// ```
pub struct Client<R = AnyRpc> {
    shared: Arc<ClientState>,
    options: CallOptions,
    rpc: Via<R>,
}

/// Marks a public type with the network of its client. The client itself has that network as an [`AnyRpc`].
pub(crate) type Via<R> = PhantomData<fn() -> R>;

/// The subscriptions of all clones. Only `channels`, a layer above, knows their type.
type SubscribersSlot = Mutex<Option<Arc<dyn Any + Send + Sync>>>;

/// What the clones of a client share.
struct ClientState {
    router: Router,
    session: Arc<Session>,
    clock: Clock,
    background: Background,
    keeper: lock::Keeper,
    subscribers: SubscribersSlot,
    home_clocks: Mutex<transaction::HomeClocks>,
    contended: transaction::ContendedKeys,
    pools: shards::KnownPools,
}

impl ClientState {
    fn new(rpc: AnyRpc, clock: Clock, mut rng: StdRng) -> Arc<Self> {
        Arc::new(Self {
            session: Arc::new(Session::new(SessionId(rng.random()))),
            background: Background::new(&rpc),
            router: Router::new(rpc, Arc::clone(&clock), rng),
            clock,
            keeper: lock::Keeper::default(),
            subscribers: Mutex::default(),
            home_clocks: Mutex::default(),
            contended: transaction::ContendedKeys::default(),
            pools: shards::KnownPools::default(),
        })
    }

    fn now(&self) -> Timestamp {
        (self.clock)()
    }
}

/// What each clone of a client has for itself.
#[derive(Clone)]
struct CallOptions {
    deadline: Duration,
    timeout: Duration,
    consistency: Consistency,
    /// The client's number as the holder of key leases; 0: it doesn't recompute a refused write.
    turn: u32,
    /// The rights of the Redis or HTTP client that this client works for.
    rights: Rights,
    /// The caller can handle entries that are envelopes of collections.
    takes_envelopes: bool,
    /// The caller gets [`Error::Unfinished`].
    tells_unfinished: bool,
    cache: Option<cache::SharedCache>,
}

impl CallOptions {
    const DEFAULT: Self = Self {
        deadline: DEFAULT_DEADLINE,
        timeout: DEFAULT_TIMEOUT,
        consistency: Consistency::Linearizable,
        turn: 0,
        rights: Rights::Member,
        takes_envelopes: false,
        tells_unfinished: false,
        cache: None,
    };

    fn unfinished(&self) -> Error {
        if self.tells_unfinished { Error::Unfinished } else { Error::Refused(UNFINISHED.to_owned()) }
    }

    fn check_rights(&self, request: &Request) -> Result<(), Error> {
        if self.rights.allow(request) { Ok(()) } else { Err(Error::Denied(self.rights.clone())) }
    }
}

impl<R: Rpc> Client<R> {
    /// Creates a client over a network. `rng` draws the session id, which must be unique in the life of a swarm: seed
    /// it from the system, except in tests.
    #[doc(hidden)]
    pub fn new(rpc: R, clock: Clock, rng: StdRng) -> Self {
        let shared = ClientState::new(AnyRpc::new(rpc), clock, rng);
        Self { shared, options: CallOptions::DEFAULT, rpc: PhantomData }
    }

    /// A clone whose type doesn't name the network. Unlike `into`, this also works for an [`Rpc`] of your own.
    #[must_use]
    pub fn erased(&self) -> Client {
        Client { shared: Arc::clone(&self.shared), options: self.options.clone(), rpc: PhantomData }
    }

    /// A clone with other options.
    fn with(&self, change: impl FnOnce(&mut CallOptions)) -> Self {
        let mut client = self.clone();
        change(&mut client.options);
        client
    }

    /// A clone whose operations take at most `deadline`, capped at [`MAX_DEADLINE`].
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        self.with(|options| options.deadline = deadline.min(MAX_DEADLINE))
    }

    /// A clone that waits for `wait` while a partition has no quorum, before it returns [`Error::NoQuorum`]. With
    /// less than a failover takes (about half a second), every crash of a node causes errors; more than the deadline
    /// has no effect.
    #[must_use]
    pub fn with_quorum_wait(&self, wait: Duration) -> Self {
        self.with(|options| options.timeout = wait)
    }

    /// A clone that waits for a quorum until its deadline.
    fn patient(&self) -> Self {
        self.with_quorum_wait(self.deadline())
    }

    /// A clone whose reads any replica may answer from its own copy, even without a quorum. They may return old data.
    /// Writes are not affected.
    #[must_use]
    pub fn stale(&self) -> Self {
        self.with(|options| options.consistency = Consistency::Stale)
    }

    /// Reads a key; `None` if it is absent.
    ///
    /// # Errors
    /// If no answer came before the deadline. [`Error::Refused`] if it holds a list, a set, a sorted set, a stream, or a
    /// hash of more than 1 MiB. Scans and watches pass over such keys; [`Client::values`] shows them.
    pub async fn get(&self, key: impl Into<Vec<u8>>) -> Result<Option<Entry>, Error> {
        let key: Vec<u8> = key.into();
        if let Some(cache) = self.cache_for(&key) {
            return self.get_through(cache, &key.into(), |key| Query::Get { key: key.name }).await;
        }
        let query = Query::Get { key };
        query.check()?;
        Call::new(self, Action::Ask { query }).run().await?.entry()
    }

    /// Reads a key from any replica: [`Client::stale`] for one read.
    ///
    /// # Errors
    /// If no replica answered before the deadline.
    pub async fn get_stale(&self, key: impl Into<Vec<u8>>) -> Result<Option<Entry>, Error> {
        self.stale().get(key).await
    }

    /// Sets a key; it stays until it is deleted. Returns the key's new version.
    ///
    /// # Errors
    /// [`Error::outcome`] says whether the write may have been applied.
    pub async fn put(&self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Result<Version, Error> {
        self.put_for(key.into(), value.into(), None).await
    }

    /// Sets a key that expires after `ttl` (rounded up to a millisecond). Returns the key's new version.
    ///
    /// # Errors
    /// [`Error::outcome`] says whether the write may have been applied.
    pub async fn put_with_ttl(
        &self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        ttl: Duration,
    ) -> Result<Version, Error> {
        self.put_for(key.into(), value.into(), Some(ttl)).await
    }

    async fn put_for(&self, key: Vec<u8>, value: Vec<u8>, ttl: Option<Duration>) -> Result<Version, Error> {
        let ttl_ms = ttl.map(ttl_ms);
        self.write(Operation::Put { key, value, ttl_ms }).await.and_then(version)
    }

    /// Deletes a key. Returns whether it existed.
    ///
    /// # Errors
    /// [`Error::outcome`] says whether the delete may have been applied.
    pub async fn delete(&self, key: impl Into<Vec<u8>>) -> Result<bool, Error> {
        let key = key.into();
        match self.write(Operation::Delete { key }).await? {
            Reply::Deleted { existed } => Ok(existed),
            other => Err(failure(&other)),
        }
    }

    /// Sets a key if it is at the `expected` version (`None`: if it is absent). Returns the key's new version.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the key is at another version; otherwise as [`Client::put`].
    pub async fn compare_and_swap(
        &self,
        key: impl Into<Vec<u8>>,
        expected: Option<Version>,
        value: impl Into<Vec<u8>>,
    ) -> Result<Version, Error> {
        self.swap(key.into(), expected, value.into(), None).await
    }

    /// [`Client::compare_and_swap`] to a value that expires after `ttl`.
    ///
    /// # Errors
    /// As [`Client::compare_and_swap`].
    pub async fn compare_and_swap_with_ttl(
        &self,
        key: impl Into<Vec<u8>>,
        expected: Option<Version>,
        value: impl Into<Vec<u8>>,
        ttl: Duration,
    ) -> Result<Version, Error> {
        self.swap(key.into(), expected, value.into(), Some(ttl)).await
    }

    async fn swap(
        &self,
        key: Vec<u8>,
        expected: Option<Version>,
        value: Vec<u8>,
        ttl: Option<Duration>,
    ) -> Result<Version, Error> {
        let operation = Operation::CompareAndSwap { key, expected, value, ttl_ms: ttl.map(ttl_ms) };
        self.write(operation).await.and_then(version)
    }

    /// Changes the value of a key if it is at the `expected` version. Keeps the key's time to live. Returns its new
    /// version.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the key is at another version or absent; otherwise as [`Client::put`].
    pub async fn compare_and_replace(
        &self,
        key: impl Into<Vec<u8>>,
        expected: Version,
        value: impl Into<Vec<u8>>,
    ) -> Result<Version, Error> {
        let operation = Operation::CompareAndReplace { key: key.into(), expected, value: value.into() };
        self.write(operation).await.and_then(version)
    }

    /// Deletes a key if it is at the `expected` version.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the key is at another version or absent; otherwise as [`Client::delete`].
    pub async fn compare_and_delete(&self, key: impl Into<Vec<u8>>, expected: Version) -> Result<(), Error> {
        let key = key.into();
        match self.write(Operation::CompareAndDelete { key, expected }).await? {
            Reply::Deleted { .. } => Ok(()),
            other => Err(failure(&other)),
        }
    }

    /// Adds to a key that holds a decimal integer (absent: 0) and returns the sum. Keeps the key's time to live.
    ///
    /// # Errors
    /// [`Error::NotAnInteger`] if the key holds something else; otherwise as [`Client::put`].
    pub async fn increment(&self, key: impl Into<Vec<u8>>, by: i64) -> Result<i64, Error> {
        let key = key.into();
        match self.write(Operation::Increment { key, by }).await? {
            Reply::Incremented { value, .. } => Ok(value),
            other => Err(failure(&other)),
        }
    }

    /// Sets a key to expire after `ttl`, or never. Returns the key's new version.
    ///
    /// # Errors
    /// [`Error::NotFound`] if the key is absent; otherwise as [`Client::put`].
    pub async fn expire(&self, key: impl Into<Vec<u8>>, ttl: Option<Duration>) -> Result<Version, Error> {
        let key = key.into();
        let ttl_ms = ttl.map(ttl_ms);
        self.write(Operation::Expire { key, ttl_ms }).await.and_then(version)
    }

    /// Streams all keys that begin with `prefix` (empty: all), in byte order.
    ///
    /// A scan is not a snapshot: each page of each partition is linearizable by itself. A key that exists during the
    /// whole scan is returned exactly once. The deadline applies to each page. The stream ends after its first error.
    pub fn scan(&self, prefix: impl Into<Vec<u8>>) -> Entries {
        self.scan_after(prefix, Vec::new())
    }

    /// [`Client::scan`], but only the keys after `after`: continues a scan that has ended there.
    pub fn scan_after(&self, prefix: impl Into<Vec<u8>>, after: impl Into<Vec<u8>>) -> Entries {
        scan::scan(self.erased(), prefix.into(), after.into())
    }

    /// Waits until a key exists in a version other than `seen` (`None`: until it exists) and returns it, or `None` at
    /// the deadline. A delete alone does not end the wait.
    ///
    /// # Errors
    /// If no node could be asked.
    pub async fn wait_for_change(
        &self,
        key: impl Into<Vec<u8>>,
        seen: Option<Version>,
    ) -> Result<Option<Entry>, Error> {
        let key = key.into();
        let begun = self.now();
        let first = self.wait_once(key.clone(), seen).await?;
        let left = self.options.deadline.saturating_sub(self.now().since(begun));
        match (first, seen) {
            // Deleted: any new version is a change.
            (None, Some(_)) if !left.is_zero() => self.with_deadline(left).wait_once(key, None).await,
            (first, _) => Ok(first),
        }
    }

    async fn wait_once(&self, key: Vec<u8>, seen: Option<Version>) -> Result<Option<Entry>, Error> {
        let watch = Watch::Key { key, seen };
        watch.check()?;
        Call::new(self, Action::Wait(watch)).run().await?.entry()
    }

    /// The swarm as a linked node sees it.
    ///
    /// # Errors
    /// If no node answered before the deadline.
    pub async fn view(&self) -> Result<SwarmView, Error> {
        Ok(self.map().await?.view.clone())
    }

    /// [`Client::view`], with what else the client needs to route by it.
    #[doc(hidden)]
    pub async fn map(&self) -> Result<Arc<Map>, Error> {
        let (view, growth) = match ask(self, None, Routes).await {
            // The node runs a program of level 1.
            Err(Error::Unfinished | Error::Refused(_)) => (ask(self, None, View).await?, Growth::default()),
            answer => answer?,
        };
        Ok(self.shared.router.note(Map::new(view, growth).ok_or_else(unexpected)?))
    }

    /// The swarm as `node` sees it.
    ///
    /// # Errors
    /// If the node did not answer before the deadline.
    pub async fn view_of(&self, node: NodeId) -> Result<SwarmView, Error> {
        self.ask(node, View).await
    }

    /// The names of the members that have one, as a linked node knows them.
    ///
    /// # Errors
    /// If no node answered before the deadline. [`Error::Refused`] if the node runs a program without names.
    pub async fn node_names(&self) -> Result<BTreeMap<NodeId, String>, Error> {
        let names = ask(self, None, Names).await?.0;
        Ok(names.into_iter().map(|(node, name)| (node, name.into())).collect())
    }

    /// Sends a request to one node.
    ///
    /// # Errors
    /// If the node refused, or did not answer before the deadline. [`Error::Unknown`]: a change may have been made.
    #[doc(hidden)]
    pub async fn ask<A: Listed>(&self, node: NodeId, request: A) -> Result<A::Answer, Error> {
        ask(self, Some(node), request).await
    }

    /// The status of a node.
    ///
    /// # Errors
    /// If the node did not answer before the deadline.
    pub async fn status(&self, node: NodeId) -> Result<NodeStatus, Error> {
        Ok(*self.ask(node, Status).await?)
    }

    /// A join ticket for another machine, from any linked node.
    ///
    /// # Errors
    /// If no node answered before the deadline.
    pub async fn ticket(&self) -> Result<String, Error> {
        Ok(ask(self, None, JoinTicket).await?.0)
    }

    /// Tells a node to move its data to other nodes and leave. Returns as soon as the node has begun. The node remains
    /// a member if no other node can later take over the rest.
    ///
    /// # Errors
    /// [`Error::Refused`] if the node has the only copy of some data, [`Error::NoQuorum`] if a partition has no quorum
    /// and may need this node for one: the node goes on as before. [`Error::Unknown`]: it may be leaving.
    pub async fn leave(&self, node: NodeId) -> Result<(), Error> {
        self.ask(node, Leave).await
    }

    /// Tells a node to move what it can to other nodes and leave. **Data that no other node can take over is deleted**,
    /// even the only copy.
    ///
    /// # Errors
    /// [`Error::Unknown`]: the node may be leaving.
    pub async fn leave_and_discard(&self, node: NodeId) -> Result<(), Error> {
        self.ask(node, Discard).await
    }

    /// Tells a node to hand over its leaderships and stop, so that it can restart from its disk. Returns as soon as the
    /// node has begun.
    ///
    /// # Errors
    /// If the node keeps nothing on disk, it refuses. [`Error::Unknown`]: it may be stopping.
    pub async fn stop(&self, node: NodeId) -> Result<(), Error> {
        self.ask(node, Stop).await
    }

    /// Makes `node`'s replica of a partition the first of a new generation of its group, after the majority was lost
    /// for good. With `empty`, the partition restarts without data, because no replica is left. **Acknowledged writes
    /// that never reached that replica are lost.** Versions and tokens leap above all that were issued.
    ///
    /// # Errors
    /// If the node refused: the partition has a quorum after all, or the node has no replica. [`Error::Unknown`]: the
    /// recovery may have taken place.
    pub async fn recover(&self, node: NodeId, partition: PartitionId, empty: bool) -> Result<(), Error> {
        self.recover_by(&*self.map().await?, node, partition, empty).await
    }

    /// [`Client::recover`] by the number that the partition has in this view.
    #[doc(hidden)]
    pub async fn recover_by(
        &self,
        view: &Map,
        node: NodeId,
        partition: PartitionId,
        empty: bool,
    ) -> Result<(), Error> {
        self.ask(node, Recover { swarm: view.swarm.at_depth(view.division().depth()), partition, empty })
            .await
    }

    /// Writes to the partition of the operation's key.
    #[doc(hidden)]
    pub async fn write(&self, mut operation: Operation) -> Result<Reply, Error> {
        operation.check()?;
        let put = self.options.cache.as_ref().and_then(|cache| cache::OwnPut::begin(cache, &mut operation));
        let reply = Call::new(self, Action::Write(operation)).run().await?.reply()?;
        if let (Some(put), Reply::Written { version }) = (put, &reply) {
            put.finish(*version);
        }
        Ok(reply)
    }

    /// Sends a write of several keys or locks to their partition. After [`Error::Split`], the caller must group them by
    /// partition again.
    #[doc(hidden)]
    pub async fn write_within(&self, place: PartitionRef, operation: Operation) -> Result<Reply, Error> {
        operation.check()?;
        Call::new(self, Action::Write(operation)).within(place).run().await?.reply()
    }

    /// Queries the partition of the query's key.
    #[doc(hidden)]
    pub async fn read(&self, query: Query) -> Result<Answer, Error> {
        query.check()?;
        Call::new(self, Action::Ask { query }).run().await?.answer()
    }

    /// Queries the given partition.
    #[doc(hidden)]
    pub async fn read_at(&self, place: PartitionRef, query: Query) -> Result<Answer, Error> {
        Call::new(self, Action::Scan { place, query }).run().await?.answer()
    }

    /// Tells all linked nodes something about the swarm. Waits for each at most `limit`.
    pub(crate) async fn tell_linked(&self, limit: Duration, request: impl FnOnce(SwarmId) -> Request) {
        self.shared.router.tell_linked(limit, request).await;
    }

    /// Lets this client fail with [`Error::Unfinished`], for a caller that has a way for older levels.
    #[doc(hidden)]
    #[must_use]
    pub fn telling_unfinished(mut self) -> Self {
        self.options.tells_unfinished = true;
        self
    }

    /// The network.
    #[doc(hidden)]
    pub fn rpc(&self) -> &AnyRpc {
        &self.shared.router.rpc
    }

    /// The deadline of an operation.
    #[doc(hidden)]
    pub fn deadline(&self) -> Duration {
        self.options.deadline
    }

    /// The view by which the client routes operations.
    #[doc(hidden)]
    pub async fn known_view(&self) -> Result<Arc<Map>, Error> {
        match self.shared.router.cached() {
            Some(view) => Ok(view),
            None => self.map().await,
        }
    }

    pub(crate) fn subscribers(&self) -> &SubscribersSlot {
        &self.shared.subscribers
    }

    /// The client's clock.
    pub(crate) fn clock(&self) -> Clock {
        Arc::clone(&self.shared.clock)
    }

    /// The time, by the client's clock.
    #[doc(hidden)]
    pub fn now(&self) -> Timestamp {
        self.shared.now()
    }
}

impl<R> Clone for Client<R> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), options: self.options.clone(), rpc: PhantomData }
    }
}

impl<R> fmt::Debug for Client<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("session", &self.shared.session)
            .field("deadline", &self.options.deadline)
            .field("timeout", &self.options.timeout)
            .field("consistency", &self.options.consistency)
            .finish_non_exhaustive()
    }
}

fn version(reply: Reply) -> Result<Version, Error> {
    match reply {
        Reply::Written { version } => Ok(version),
        other => Err(failure(&other)),
    }
}

/// Converts a reply that reports a failure.
#[doc(hidden)]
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
fn ttl_ms(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX).max(1)
}
