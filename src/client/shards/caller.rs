//! Sends a request to the owner of its key, and looks for the owner again while it is certain that none has got it.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::error::{FAILED, is_final};
use super::member::DEFAULT_HANDOVER;
use super::owner::RUNNING;
use super::pool::{Owner, Pool, shard_of};
use super::{MAX_SHARD_BODY_BYTES, ShardError, Shards, millis};
use crate::handle::Error;
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::kv::values::exact_json;
use crate::routing::burst::unconstrained_after_yield;
use crate::routing::call::{CallOutcome, Wait};
use roundtable_core::backoff::Backoff;
use roundtable_core::id::{NodeId, Version};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc as _;
use roundtable_net::future::boxed;
use roundtable_ring::PartitionCount;
use roundtable_state_machine::{LimitError, MAX_KEY_BYTES, Watch};
use roundtable_wire::{CallResult, Refusal, Response, RpcError, ShardCall, ShardMessage, ShardResponse};

/// The most owners that a client remembers, of all pools.
const MAX_KNOWN_OWNERS: usize = 65_536;
/// The first and the longest pause before a refused request is sent again. A new owner ends the pause.
const PAUSES: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(500));
/// A request that a busy owner has refused waits one more pause for each so many bytes. Large ones would otherwise fill the
/// way to the member's other shards.
const BYTES_PER_PAUSE: usize = 8 * 1024;
/// The end of the deadline is left for a refusal to come back: a quarter, but at most this.
const MAX_MARGIN: Duration = Duration::from_millis(250);
/// While a request has no answer, its caller checks this often whether the owner still has the shard.
const OWNER_CHECK: Duration = Duration::from_millis(500);

/// What a client remembers of pools, by their prefixes. It uses an owner until that refuses.
#[derive(Debug, Default)]
pub(crate) struct KnownPools(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    pools: BTreeMap<Bytes, (PartitionCount, BTreeMap<u32, Arc<Owner>>)>,
    /// Owners added since `pools` was empty.
    added: usize,
}

impl KnownPools {
    /// The number of shards, and the owner of the key.
    fn get(&self, pool: &[u8], key: &[u8]) -> Option<(PartitionCount, Option<Arc<Owner>>)> {
        let known = lock(&self.0);
        let (count, owners) = known.pools.get(pool)?;
        Some((*count, owners.get(&shard_of(key, *count)).cloned()))
    }

    fn add(&self, pool: &Bytes, owner: &Arc<Owner>) {
        let mut known = lock(&self.0);
        known.added += 1;
        if known.added > MAX_KNOWN_OWNERS {
            *known = Known::default();
        }
        let (count, owners) = known.pools.entry(pool.clone()).or_insert((owner.note.count, BTreeMap::new()));
        *count = owner.note.count;
        owners.insert(owner.shard(), Arc::clone(owner));
    }

    fn forget(&self, pool: &[u8], shard: u32) {
        if let Some((_, owners)) = lock(&self.0).pools.get_mut(pool) {
            owners.remove(&shard);
        }
    }

    /// Forgets the owners at a node that ends, so that no further request is on its way there when it does.
    fn forget_node(&self, node: NodeId) {
        for (_, owners) in lock(&self.0).pools.values_mut() {
            owners.retain(|_, owner| owner.note.node != Some(node));
        }
    }
}

impl Shards {
    /// Sends at most 1 MiB to the owner of the key's shard, and returns its answer. The request is handled at most once.
    ///
    /// While the shard moves or has no owner, the request waits, until the client's deadline. Unless you have set that, a
    /// handover extends it by up to 10 s. To wait out the crash of a member, it must be longer than the member's lease. If
    /// you cancel the future, the request may still be handled.
    ///
    /// # Errors
    /// [`ShardError::outcome`] says whether the request may have been handled.
    pub async fn request<B>(
        &self,
        key: impl AsRef<[u8]>,
        body: impl IntoBytes<B>,
    ) -> Result<Vec<u8>, ShardError> {
        boxed(self.pool.ask(key.as_ref(), bytes_of(body))).await.map(Vec::from)
    }

    /// [`Shards::request`] with values of your types, as JSON. The owner uses [`Shard::next_json`](super::Shard::next_json).
    ///
    /// # Errors
    /// As [`Shards::request`].
    pub async fn request_json<A: DeserializeOwned>(
        &self,
        key: impl AsRef<[u8]>,
        body: &impl Serialize,
    ) -> Result<A, ShardError> {
        let body = exact_json(body);
        let body = body.map_err(|error| ShardError::Invalid(format!("the request has no JSON: {error}")))?;
        let answer = self.request(key, body).await?;
        serde_json::from_slice(&answer).map_err(|error| ShardError::BadAnswer(error.to_string()))
    }
}

/// The state of one request.
struct Asking<'a> {
    pool: &'a Pool,
    key: Bytes,
    body: Bytes,
    deadline: Timestamp,
    /// A handover may move the deadline up to this time.
    last_deadline: Timestamp,
    /// The shard and the version of its lock, if the last attempt has read them.
    seen: Option<(u32, Option<Version>)>,
}

impl Pool {
    async fn ask(&self, key: &[u8], body: Vec<u8>) -> Result<Bytes, ShardError> {
        for (what, size, limit) in
            [("key", key.len(), MAX_KEY_BYTES), ("request", body.len(), MAX_SHARD_BODY_BYTES)]
        {
            if size > limit {
                return Err(Error::Limit(LimitError::TooLarge { what, size, limit }).into());
            }
        }
        // A node lets its own client do everything, also on behalf of an HTTP client.
        self.client.check_rights(&self.request(ShardMessage::Close { secret: 0 }))?;
        let deadline = self.client.internal().now() + self.client.internal().deadline();
        let last_deadline =
            if self.client.options.is_deadline_firm { deadline } else { deadline + DEFAULT_HANDOVER };
        let key = Bytes::copy_from_slice(key);
        let body = body.into();
        let asking = Asking { pool: self, key, body, deadline, last_deadline, seen: None };
        unconstrained_after_yield(pin!(asking.run())).await
    }
}

impl Asking<'_> {
    fn known(&self) -> &KnownPools {
        &self.pool.client.shared.pools
    }

    /// The time in which the request may still begin.
    fn left(&self) -> Duration {
        let client = &self.pool.client;
        (self.deadline - (client.internal().deadline() / 4).min(MAX_MARGIN)).since(client.internal().now())
    }

    async fn run(mut self) -> Result<Bytes, ShardError> {
        let mut backoff = Backoff::new(PAUSES.0, PAUSES.1);
        let mut earlier = None;
        loop {
            self.pool.client.check_open()?;
            let error = match self.attempt().await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let error = match error {
                ShardError::NoPool | ShardError::NoOwner(_) | ShardError::Busy(_) => error,
                ShardError::Unanswered(_) if planted(Mutation::ShardRequestRepeated) => ShardError::NoPool,
                // The last look had too little time: the refusal before it says more.
                ShardError::Store(Error::TimedOut | Error::Unreachable) if self.left().is_zero() => {
                    return Err(earlier.unwrap_or(error));
                }
                ShardError::Store(ref cause) if !is_final(cause) => error,
                _ => return Err(error),
            };
            if matches!(error, ShardError::Busy(_)) {
                let pauses = u32::try_from(self.body.len() / BYTES_PER_PAUSE).unwrap_or(u32::MAX);
                boxed(sleep((backoff.pause() * pauses).min(self.left() / 2))).await;
            }
            let has_changed = boxed(self.wait(backoff.advance().min(self.left()))).await;
            if has_changed {
                backoff.reset();
            }
            if self.left() < PAUSES.0 {
                return Err(error);
            }
            earlier = Some(error);
        }
    }

    /// Pauses, or waits for another owner. Returns whether the shard's lock has changed.
    async fn wait(&mut self, pause: Duration) -> bool {
        let until = Instant::now() + pause;
        if let Some((shard, seen)) = self.seen.take() {
            let change = Watch::Lock { name: self.pool.shard_lock(shard), seen };
            let client = self.pool.client.with_deadline(pause);
            if let Ok(CallOutcome::Answer(_)) = Wait::new(&client, change).run().await {
                return true;
            }
        }
        sleep_until(until).await;
        false
    }

    async fn attempt(&mut self) -> Result<Bytes, ShardError> {
        let owner = match self.known().get(&self.pool.prefix, &self.key) {
            Some((_, Some(owner))) => owner,
            known => boxed(self.look_up(known.map(|(count, _)| count))).await?,
        };
        let shard = owner.shard();
        if RUNNING.try_with(|running| *running == (owner.note.member, shard)).unwrap_or(false) {
            return Err(ShardError::OwnShard(shard));
        }
        let node = owner.note.node.ok_or(ShardError::NoRequests(shard))?;
        let result = tokio::select! {
            biased;
            result = self.call(node, &owner) => result,
            () = self.replaced(&owner) => Err(ShardError::Unanswered("its owner is gone".to_owned())),
        };
        if !matches!(
            result,
            Ok(_) | Err(ShardError::Busy(_) | ShardError::Invalid(_) | ShardError::Failed(_))
        ) {
            self.known().forget(&self.pool.prefix, shard);
        }
        result
    }

    /// Reads the owner from the shard's lock. It reads the number of shards only if the `known` one may be wrong: the pool
    /// may have been deleted and created again.
    async fn look_up(&mut self, mut known: Option<PartitionCount>) -> Result<Arc<Owner>, ShardError> {
        loop {
            let pool = Pool { client: self.pool.client.with_deadline(self.left()), ..self.pool.clone() };
            let count = match known {
                Some(count) => count,
                None => pool.count().await?.ok_or(ShardError::NoPool)?,
            };
            let shard = shard_of(&self.key, count);
            let lock = pool.client.with_deadline(self.left()).lock_state(pool.shard_lock(shard)).await?;
            self.seen = Some((shard, lock.as_ref().map(|lock| lock.version)));
            if lock.as_ref().is_some_and(|lock| !lock.waiters.is_empty()) {
                // A successor waits, so the shard is being handed over.
                self.deadline = self
                    .last_deadline
                    .min(pool.client.internal().now() + self.pool.client.internal().deadline());
            }
            match lock.and_then(|lock| Owner::of(shard, &lock)).map(Arc::new) {
                Some(owner) if owner.note.count == count => {
                    if owner.note.node.is_some() {
                        self.known().add(&pool.prefix, &owner);
                    }
                    return Ok(owner);
                }
                _ if known.take().is_some() => {}
                _ => return Err(ShardError::NoOwner(shard)),
            }
        }
    }

    async fn call(&self, node: NodeId, owner: &Owner) -> Result<Bytes, ShardError> {
        let client = &self.pool.client;
        let shard = owner.shard();
        #[expect(clippy::cast_possible_truncation, reason = "any 64 bits of a random number will do")]
        let call = ShardCall {
            id: self.pool.random() as u64,
            token: owner.token().0,
            timeout_ms: millis(self.left()),
            key: self.key.clone(),
            body: self.body.clone(),
        };
        let request = self.pool.request(ShardMessage::Call { member: owner.note.member, call });
        Err(
            match client
                .internal()
                .rpc()
                .call(node, request, self.deadline.since(client.internal().now()))
                .await
            {
                Ok(Response::Shards(ShardResponse::Ended(result))) => match result {
                    CallResult::Answered(answer) => return Ok(answer),
                    CallResult::NotOwner => ShardError::NoOwner(shard),
                    CallResult::Busy => ShardError::Busy(shard),
                    CallResult::Invalid(why) => ShardError::Invalid(why),
                    CallResult::Unanswered(why) => match why.strip_prefix(FAILED) {
                        Some(error) => ShardError::Failed(error.to_owned()),
                        None => ShardError::Unanswered(why),
                    },
                },
                Ok(Response::Refused(Refusal::Overloaded)) => ShardError::Busy(shard),
                Ok(Response::Refused(Refusal::Denied(rights))) => Error::Denied(rights).into(),
                Ok(Response::Refused(Refusal::BadRequest(why))) => Error::Refused(why).into(),
                Ok(Response::Refused(_)) => {
                    self.known().forget_node(node);
                    ShardError::NoOwner(shard)
                }
                Ok(_) => ShardError::Unanswered("the node sent an unexpected answer".to_owned()),
                Err(RpcError::Lost(why)) => ShardError::Unanswered(format!("no answer came ({why})")),
                Err(RpcError::NotSent(_)) => {
                    // Boxed: every request would otherwise copy its space.
                    drop(boxed(timeout(self.left(), self.dial(node))).await);
                    ShardError::NoOwner(shard)
                }
            },
        )
    }

    async fn dial(&self, node: NodeId) {
        let client = &self.pool.client;
        if let Ok(map) = client.internal().map().await
            && let Some(member) = map.view.members.iter().find(|member| member.node == node)
        {
            client.internal().rpc().request_link(node, &member.addresses);
        }
    }

    /// Waits until the owner has lost the shard, and an answer that it sent before would have arrived. So a request to a
    /// dead owner doesn't wait for a long deadline.
    async fn replaced(&self, owner: &Owner) {
        loop {
            sleep(OWNER_CHECK).await;
            let now = boxed(self.pool.owner(owner.shard())).await;
            if now.is_ok_and(|now| now.is_none_or(|now| now.token() != owner.token())) {
                return sleep(2 * OWNER_CHECK).await;
            }
        }
    }
}
