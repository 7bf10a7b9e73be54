//! Serves reads from the client's own memory. The module `caches` of `roundtable-replication` says why they are never
//! stale.
//!
//! A cache ignores a grant that arrives after its invalidation. A client's own put needs no invalidation only in
//! database 0 and without a time to live: the cache drops the key before it sends the put, and keeps the new value
//! unless an invalidation has arrived in between.
//!
//! `keys` and `leases` are pure. This module sends their requests over the network.

mod keys;
mod leases;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::RngExt as _;

use crate::handle::{Client, ClientState, Error, InternalClient};
use crate::routing::call::unexpected;
use keys::{CachedKeys, KeyCopy};
use leases::CacheLeases;
use roundtable_core::access::Need;
use roundtable_core::id::{NodeId, Version};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc;
use roundtable_net::future::{Boxed, boxed};
use roundtable_state_machine::Entry;
use roundtable_state_machine::{
    CacheRenewal, CacheRenewed, Key, KeyFingerprint, Kind, Operation, Query, QueryResult,
};
use roundtable_wire::{Consistency, Request, Response};

/// After this time without an answer, a cache gives up its leases at a node. They have lapsed long before.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(1);

/// What the cache of [`Client::cached`] has done so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CacheStats {
    /// Reads that it answered.
    pub hits: u64,
    /// Reads that went to a leader.
    pub misses: u64,
    /// How often a leader took back a key, or all keys of a partition.
    pub recalls: u64,
    /// The memory that it uses now.
    pub bytes: usize,
}

pub(crate) type SharedCache = Arc<Mutex<ReadCache>>;

pub(crate) struct ReadCache {
    holder: u64,
    keys: CachedKeys,
    leases: CacheLeases,
    stats: CacheStats,
}

/// How to answer a read.
enum CacheLookup {
    Hit(Option<Entry>),
    /// By this query, which asks for a grant.
    Ask(Query),
    Plain,
}

impl ReadCache {
    /// Returns how to answer a read, and the node at which renewals must begin, if any.
    fn look_up(&mut self, key: &Key, now: Timestamp) -> (CacheLookup, Option<NodeId>) {
        let id = KeyFingerprint::of(key);
        let found = self
            .keys
            .copy(id, key, now)
            .and_then(|copy| Some((copy, self.leases.note_use(&copy.grant, now)?)));
        if let Some((copy, (true, renew_at))) = found {
            self.stats.hits += 1;
            return (CacheLookup::Hit(copy.entry(now)), renew_at);
        }
        self.stats.misses += 1;
        if let Some((_, (_, renew_at))) = found {
            return (CacheLookup::Plain, renew_at);
        }
        let read = self.keys.expect_grant(id);
        self.evict();
        let ask = |read| CacheLookup::Ask(Query::GetCached { key: key.clone(), holder: self.holder, read });
        (read.map_or(CacheLookup::Plain, ask), None)
    }

    /// Learns from the answer to a read that began at `asked`, and had this number if it asked for a grant.
    fn note_answer(
        &mut self,
        key: &Key,
        read: Option<u64>,
        answer: QueryResult,
        asked: Timestamp,
    ) -> Result<Option<Entry>, Error> {
        let (entry, grant) = match answer {
            QueryResult::Entry(entry) => (entry, None),
            QueryResult::Granted(grant) => (grant.entry.clone(), Some(grant)),
            _ => return Err(unexpected()),
        };
        self.keys.note_read(key, entry.as_ref());
        if let Some((grant, read)) = grant.zip(read) {
            self.leases.note_grant(&grant, asked);
            self.keys.keep(key, read, *grant, asked);
        }
        self.evict();
        Ok(entry)
    }

    fn evict(&mut self) {
        while let Some(copy) = self.keys.evict() {
            self.leases.note_evicted(&copy);
        }
    }

    /// The invalidations and the leases take effect together, under the cache's lock.
    fn note_renewed(&mut self, node: NodeId, renewed: &CacheRenewed, now: Timestamp) {
        self.stats.recalls += renewed.recalls.len() as u64;
        renewed
            .recalls
            .iter()
            .filter_map(|invalidation| invalidation.key)
            .for_each(|key| self.keys.invalidate(key));
        self.leases.note_renewed(node, renewed, now);
    }
}

/// A put of a key that the writer's own cache has. The copy is out of the cache until the put has succeeded.
pub(crate) struct OwnPut<'a> {
    cache: &'a SharedCache,
    copy: Box<KeyCopy>,
    value: Vec<u8>,
}

impl<'a> OwnPut<'a> {
    /// If the operation is such a put, makes it tell the leader that this cache needs no invalidation.
    pub(crate) fn begin(cache: &'a SharedCache, operation: &mut Operation) -> Option<Self> {
        let Operation::Put { key, value, ttl_ms: None } = operation else { return None };
        let (holder, copy) = {
            let mut cache = lock(cache);
            (cache.holder, cache.keys.take_copy(key)?)
        };
        let key = std::mem::take(key);
        let value = std::mem::take(value);
        *operation = Operation::PutCached { key, value: value.clone(), holder, read: copy.read };
        Some(Self { cache, copy, value })
    }

    pub(crate) fn finish(self, version: Version) {
        let mut cache = lock(self.cache);
        cache
            .keys
            .put_back(&self.copy, Entry { value: self.value, kind: Kind::String, version, ttl_ms: None });
        cache.evict();
    }
}

/// # Caches, collections, mirrors and typed values
impl Client {
    /// A clone with a cache of at most `bytes`, which its own clones share; 0: without one. [`Client::get`] answers from it
    /// without a round trip, and is still linearizable.
    ///
    /// It keeps strings and absent keys that it reads several times for each change, and works while it gets some 40
    /// such reads a second for a node. A write of a cached key first takes it back: that costs a round trip, or up to
    /// 120 ms once if this process is paused or dead. A [`Client::put`] through this cache updates its copy instead. An
    /// idle cache sends nothing and delays nobody.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::Error> {
    /// let flags = client.cached(16 << 20);
    /// let is_on = flags.get("flags/new-checkout").await?.is_some();
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn cached(&self, bytes: usize) -> Self {
        let cache = ReadCache {
            holder: lock(&self.shared.router.rng).random(),
            keys: CachedKeys::new(bytes),
            leases: CacheLeases::default(),
            stats: CacheStats::default(),
        };
        self.with(|options| options.cache = (bytes > 0).then(|| Arc::new(Mutex::new(cache))))
    }

    /// What this client's cache has done; all 0 without one.
    pub fn cache_stats(&self) -> CacheStats {
        let cache = self.options.cache.as_ref().map(|cache| lock(cache));
        cache.map_or_default(|cache| CacheStats { bytes: cache.keys.bytes(), ..cache.stats })
    }

    /// The cache that may answer for this key.
    pub(crate) fn cache_for(&self, name: &[u8]) -> Option<&SharedCache> {
        self.options.cache.as_ref().filter(|_| {
            self.options.consistency == Consistency::Linearizable
                && self.options.rights.cover(Need::Read(name))
        })
    }

    /// Reads a key from the cache, or else as the query that `plain` makes.
    pub(crate) async fn get_through(
        &self,
        cache: &SharedCache,
        key: &Key,
        plain: fn(Key) -> Query,
    ) -> Result<Option<Entry>, Error> {
        // A loop of hits must let the renewals run.
        tokio::task::coop::consume_budget().await;
        let now = self.internal().now();
        let (lookup, renew_at) = lock(cache).look_up(key, now);
        if let Some(node) = renew_at {
            self.internal().spawn(renew_while_read(Arc::clone(&self.shared), Arc::clone(cache), node));
        }
        let asking = match lookup {
            CacheLookup::Hit(entry) => {
                self.shared.cache_hits.fetch_add(1, Ordering::Relaxed);
                return Ok(entry);
            }
            CacheLookup::Ask(query) => Some(query),
            CacheLookup::Plain => None,
        };
        self.clone().read_missed(cache, key, asking, plain, now).await
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// Counts the hits of the caches of all clients that share this one's session.
    pub fn cache_hits(self) -> Arc<AtomicU64> {
        Arc::clone(&self.client.shared.cache_hits)
    }
}

impl Client {
    fn read_missed<'a>(
        mut self,
        cache: &'a SharedCache,
        key: &'a Key,
        asking: Option<Query>,
        plain: fn(Key) -> Query,
        asked: Timestamp,
    ) -> Boxed<'a, Result<Option<Entry>, Error>> {
        boxed(async move {
            if let Some(query @ Query::GetCached { read, .. }) = asking {
                let answer = self.internal().of_all_kinds().internal().read(query).await?;
                let entry = lock(cache).note_answer(key, Some(read), answer, asked)?;
                // The queries differ in what they say of collections.
                if keys::is_plain(entry.as_ref()) {
                    return Ok(entry);
                }
                self.options.deadline = (asked + self.internal().deadline()).since(self.internal().now());
            }
            let answer = self.internal().read(plain(key.clone())).await?;
            lock(cache).note_answer(key, None, answer, asked)
        })
    }
}

/// Keeps one request at a node until the last lease there has lapsed.
fn renew_while_read(client: Arc<ClientState>, cache: SharedCache, node: NodeId) -> Boxed<'static, ()> {
    boxed(async move {
        let rpc = &client.router.rpc;
        let holder = lock(&cache).holder;
        loop {
            let Some(renewal) = lock(&cache).leases.next_renewal(node, client.now()) else { return };
            let renewal = Box::new(CacheRenewal { holder, ..renewal });
            let via = if rpc.is_linked(node) { None } else { rpc.linked().pop() };
            let request = Request::RenewCache { node, renewal, forwarded: false };
            let answer = rpc.call(via.unwrap_or(node), request, RENEWAL_TIMEOUT).await;
            let Ok(Response::Answer { answer: QueryResult::CacheRenewed(renewed), .. }) = answer else {
                return lock(&cache).leases.give_up(node);
            };
            lock(&cache).note_renewed(node, &renewed, client.now());
        }
    })
}
