//! One commit: divides a transaction by partition, and sends what its [`Coordinator`] says.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use rand::RngExt as _;

use super::coordinator::{Coordinator, Next, Parts, keys_with_results};
use super::{Draft, LockGrant, TransactionError};
use crate::handle::{Client, Error};
use crate::routing::call::{self, Action, Call, unexpected};
use crate::routing::map::{Map, PartitionRef};
use roundtable_core::id::{FencingToken, PartitionId, SwarmId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::{ALL_AT_ONCE, Yielder, boxed, finish_anyway, join_all};
use roundtable_ring::Span;
use roundtable_state_machine::{
    Abort, Condition, HomeClock, Key, LimitError, MAX_TRANSACTION_KEYS, Operation, Part, PartitionTime,
    Query, QueryResult, Reply, Transacted, TransactionId, logged,
};

/// A transaction may reach its home this long after the client's deadline, by its home's time, which the client can only
/// estimate.
const EXPIRY_SLACK: Duration = Duration::from_secs(5);
/// For how long a client relies on its last reading of a home's time.
const CLOCK_FRESH: Duration = Duration::from_secs(30);
/// After a refusal, how long to wait for the other partitions, and then for them to release their keys. They would do
/// so by themselves, later.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);
/// Bytes of the pieces that a large transaction sends at a time. A partition that gets no piece for a second asks the
/// home, which then aborts the transaction.
const ROUND_BYTES: usize = 1024 * 1024;
/// Conditions and changes that a large transaction sends at a time.
const ROUND_KEYS: usize = 4096;

/// A transaction with more bytes goes in pieces if it may, even if each part would fit one entry.
const MAX_UNSTAGED_BYTES: usize = 4 * 1024 * 1024;

/// The results of deletes, increments and edits, by key.
pub(super) type Results = BTreeMap<Key, i64>;

/// For each partition, the positions that its conditions have in the whole transaction: to report which one failed.
type Numbers = VecMap<Span, Vec<usize>>;

async fn divide(
    conditions: &[(Key, Condition)],
    changes: &[(Key, logged::Change)],
    view: &Map,
) -> (Parts, Numbers) {
    let mut parts = Parts::new();
    let mut numbers = Numbers::new();
    let mut yielder = Yielder::default();
    for (number, (key, condition)) in conditions.iter().enumerate() {
        let partition = view.partition_of(&key.name).span;
        parts.entry(partition).or_default().conditions.push((key.clone(), condition.clone().into()));
        numbers.entry(partition).or_default().push(number);
        yielder.after(key.name.len()).await;
    }
    for (key, change) in changes {
        let part = parts.entry(view.partition_of(&key.name).span).or_default();
        part.changes.push((key.clone(), change.clone()));
        yielder.after(key.name.len() + change.bytes()).await;
    }
    for part in parts.values_mut() {
        part.changes.sort_by(|(one, _), (other, _)| one.cmp(other));
    }
    (parts, numbers)
}

impl Client {
    /// A clone whose operations end at this time.
    fn until(&self, until: Timestamp) -> Self {
        self.with_deadline(until.since(self.internal().now()))
    }

    /// Fails with [`TransactionError::Contended`] as soon as it meets another transaction. Also returns the partitions in
    /// which its writes have ended the client's key leases.
    pub(super) async fn commit(
        &self,
        draft: &Draft,
        may_stage: bool,
    ) -> Result<(Results, Vec<PartitionRef>), TransactionError> {
        let Draft { conditions, changes, grant, .. } = draft;
        let grant = grant.as_ref().filter(|_| !planted(Mutation::LostHolderWrites));
        let until = self.internal().now() + self.internal().deadline();
        let fence = grant.map(|grant| grant.token).filter(|_| !changes.is_empty());
        loop {
            let view = self.internal().known_view().await?;
            let swarm = view.swarm;
            let client = self.until(until);
            let (mut parts, numbers) = divide(conditions, changes, &view).await;
            // A grant adds up to two conditions.
            let has_room = |part: &Part| check_size(part.conditions.len() + part.changes.len() + 2);
            let fits = check_size(conditions.len().max(changes.len()))
                .and_then(|()| parts.values().try_for_each(Part::check))
                .and_then(|()| parts.values().filter(|_| fence.is_some()).try_for_each(has_room));
            let bytes: usize = parts.values().map(Part::bytes).sum();
            let is_large = may_stage && (fits.is_err() || bytes > MAX_UNSTAGED_BYTES);
            let is_beside_keys = |grant: &LockGrant| parts.keys().eq([&view.partition_of(&grant.name).span]);
            let reads_grant = grant.is_some_and(|grant| !is_beside_keys(grant));
            let stages = is_large || (reads_grant && fits.is_ok());
            let partitions =
                parts.keys().filter(|_| !stages).map(|span| PartitionRef { swarm, span: *span }).collect();
            let result = match fits {
                _ if stages => {
                    let rounds = bytes
                        .div_ceil(ROUND_BYTES)
                        .max((conditions.len() + changes.len()).div_ceil(ROUND_KEYS));
                    if let Some(token) = fence {
                        parts.values_mut().for_each(|part| part.add_fence(token));
                    }
                    client.commit_in_steps(swarm, parts, numbers, Some(rounds), grant.cloned()).await
                }
                Ok(()) if parts.len() == 1 => client.commit_alone(swarm, parts, &numbers, grant, fence).await,
                Ok(()) => client.commit_in_steps(swarm, parts, numbers, None, None).await,
                Err(limit) => Err(Error::from(limit).into()),
            };
            match result {
                Err(TransactionError::Store(Error::Split)) => {}
                result => return Ok((result?, partitions)),
            }
        }
    }

    /// Commits a transaction of one part, with one log entry.
    async fn commit_alone(
        &self,
        swarm: SwarmId,
        mut parts: Parts,
        numbers: &Numbers,
        grant: Option<&Arc<LockGrant>>,
        fence: Option<FencingToken>,
    ) -> Result<Results, TransactionError> {
        let Some((span, mut part)) = parts.pop_first() else { return Ok(Results::new()) };
        let keys = keys_with_results(&part);
        let of_grant = part.conditions.len();
        part.conditions
            .extend(grant.map(|it| (it.name.clone().into(), logged::Condition::Holding(it.token))));
        if let Some(token) = fence {
            part.add_fence(token);
        }
        match self.internal().write_within(PartitionRef { swarm, span }, Operation::Transact { part }).await {
            Ok(Reply::Transaction(Transacted::Committed { results })) => {
                Ok(keys.into_iter().zip(results).collect())
            }
            Ok(Reply::Transaction(Transacted::Aborted(Abort::Condition { number, .. })))
                if number as usize == of_grant =>
            {
                Err(Error::NotHeld.into())
            }
            Ok(Reply::Transaction(Transacted::Aborted(abort))) => Err(failure(abort, span, numbers, false)),
            Ok(_) => Err(unexpected().into()),
            Err(Error::Locked) => Err(TransactionError::Contended),
            Err(error) => Err(error.into()),
        }
    }

    /// Commits a transaction of several parts, or in so many rounds of pieces. If the future is dropped, a task releases
    /// the keys, or finishes a commit that was sent.
    async fn commit_in_steps(
        &self,
        swarm: SwarmId,
        parts: Parts,
        numbers: Numbers,
        rounds: Option<usize>,
        grant: Option<Arc<LockGrant>>,
    ) -> Result<Results, TransactionError> {
        let until = self.internal().now() + self.internal().deadline();
        let Some(home) = Coordinator::home_of(&parts) else { return Ok(Results::new()) };
        let id = self.transaction_id(swarm, home).await?;
        let coordinator = match rounds {
            None => Coordinator::new(id, home, parts),
            Some(rounds) => Coordinator::staged(id, home, parts, rounds).map_err(Error::from)?,
        };
        let client = self.clone();
        let waiting = Arc::new(());
        let caller = Arc::downgrade(&waiting);
        finish_anyway(boxed(async move {
            client.coordinate(swarm, coordinator, &numbers, grant, until, &caller).await
        }))
        .await
    }

    /// Lets the partitions prepare, then the home decide, unless the caller is gone before.
    async fn coordinate(
        &self,
        swarm: SwarmId,
        mut coordinator: Coordinator,
        numbers: &Numbers,
        grant: Option<Arc<LockGrant>>,
        until: Timestamp,
        caller: &Weak<()>,
    ) -> Result<Results, TransactionError> {
        loop {
            let refusal = match self.until(until).prepare(swarm, &mut coordinator, numbers).await {
                Ok(_) if caller.strong_count() == 0 => TransactionError::Contended,
                Ok(Next::Commit) => break,
                Ok(_) => continue,
                Err(refusal) => refusal,
            };
            self.release(swarm, &coordinator).await;
            return Err(refusal);
        }
        if let Some(grant) = grant
            && let Err(error) = grant.check(&self.until(until)).await
        {
            self.release(swarm, &coordinator).await;
            return Err(error.into());
        }
        let home = coordinator.home();
        let partition = PartitionRef { swarm, span: home };
        let commit = Action::Commit { partition, operation: coordinator.commit() };
        let refusal = match Call::new(&self.until(until), commit).run().await {
            Ok(call::CallOutcome::Reply(Reply::Transaction(reply))) => match reply {
                Transacted::Committed { results } => return Ok(coordinator.results(results)),
                Transacted::Aborted(abort) if abort != Abort::TooLate => {
                    failure(abort, home, numbers, coordinator.is_staged())
                }
                // The id was of no use: the home's clock or generation is not what we believed.
                _ => {
                    lock(&self.shared.home_clocks).remove(&(swarm, home.id()));
                    TransactionError::Contended
                }
            },
            Ok(_) => unexpected().into(),
            // The home may have decided: only it can release the others.
            Err(Error::Unknown) if !planted(Mutation::ReleasedAfterCommit) => {
                return Err(Error::Unknown.into());
            }
            Err(error) => error.into(),
        };
        self.release(swarm, &coordinator).await;
        Err(refusal)
    }

    /// Sends one round of parts or pieces.
    async fn prepare(
        &self,
        swarm: SwarmId,
        coordinator: &mut Coordinator,
        numbers: &Numbers,
    ) -> Result<Next, TransactionError> {
        let send = |(span, operation)| async move {
            let partition = PartitionRef { swarm, span };
            (span, self.write_partition(partition, operation).await)
        };
        let mut replies: FuturesUnordered<_> = coordinator.prepares().into_iter().map(send).collect();
        while let Some((span, reply)) = replies.next().await {
            let refusal = match reply {
                Ok(Reply::Transaction(reply)) => match coordinator.prepared(span, reply) {
                    Next::Wait => continue,
                    next @ (Next::Prepare | Next::Commit) => return Ok(next),
                    Next::Release(abort) => failure(abort, span, numbers, coordinator.is_staged()),
                },
                Ok(_) => unexpected().into(),
                Err(error) => error.into(),
            };
            // A request that arrives after the release would lock its keys again.
            let others = replies.for_each(async |_| {});
            drop(tokio::time::timeout(RELEASE_TIMEOUT, others).await);
            return Err(refusal);
        }
        Err(unexpected().into())
    }

    /// Tells the partitions that may have prepared that the transaction will not happen.
    async fn release(&self, swarm: SwarmId, coordinator: &Coordinator) {
        let client = &self.with_deadline(RELEASE_TIMEOUT);
        let releases = coordinator
            .release()
            .map(|(span, operation)| client.write_partition(PartitionRef { swarm, span }, operation));
        join_all(ALL_AT_ONCE, releases).await;
    }

    async fn write_partition(&self, partition: PartitionRef, operation: Operation) -> Result<Reply, Error> {
        Call::new(self, Action::WritePartition { partition, operation }).run().await?.reply()
    }

    /// A new id, which expires soon after the client's deadline.
    async fn transaction_id(&self, swarm: SwarmId, home: Span) -> Result<TransactionId, Error> {
        let partition = PartitionRef { swarm, span: home };
        let known = lock(&self.shared.home_clocks).get(&(swarm, home.id())).copied();
        let fresh = known.filter(|(read_at, _)| self.internal().now().since(*read_at) < CLOCK_FRESH);
        let (read_at, clock) = if let Some(fresh) = fresh {
            fresh
        } else {
            let read_at = self.internal().now();
            let QueryResult::HomeClock(clock) = self.internal().read_at(partition, Query::HomeClock).await?
            else {
                return Err(unexpected());
            };
            lock(&self.shared.home_clocks).insert((swarm, home.id()), (read_at, clock));
            (read_at, clock)
        };
        let HomeClock { time, generation } = clock;
        let ahead = self.internal().now().since(read_at) + self.internal().deadline() + EXPIRY_SLACK;
        let expiry =
            PartitionTime(time.0.saturating_add(u64::try_from(ahead.as_millis()).unwrap_or(u64::MAX)));
        let random = lock(&self.shared.router.rng).random();
        Ok(TransactionId { expiry, home: home.id(), generation, random })
    }
}

/// The last reading of each home's clock.
pub(crate) type HomeClocks = BTreeMap<(SwarmId, PartitionId), (Timestamp, HomeClock)>;

/// The error of an aborted part.
fn failure(abort: Abort, partition: Span, numbers: &Numbers, is_staged: bool) -> TransactionError {
    match abort {
        Abort::Locked | Abort::TooLate => TransactionError::Contended,
        Abort::Condition { number, found } => {
            let numbers = numbers.get(&partition).map_or(&[][..], Vec::as_slice);
            let number = numbers.get(number as usize).copied().unwrap_or_default();
            TransactionError::Condition { number, found }
        }
        Abort::NotAnInteger { .. } => Error::NotAnInteger.into(),
        Abort::Fenced { current, .. } => Error::Fenced { current }.into(),
        Abort::TooMany => Error::Overloaded.into(),
        // A staged part's changes are checked before its conditions, so one may have met a key that has changed.
        Abort::Unfit { .. } if is_staged && !numbers.is_empty() => TransactionError::Contended,
        Abort::Unfit { .. } => {
            Error::Refused("a key is absent, or its value would be too long".to_owned()).into()
        }
    }
}

pub(super) fn check_size(keys: usize) -> Result<(), LimitError> {
    if keys > MAX_TRANSACTION_KEYS { Err(LimitError::TransactionKeys) } else { Ok(()) }
}
