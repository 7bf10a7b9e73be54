//! Transactions over any keys of the swarm.

mod coordinator;
mod optimistic;
mod retry;
mod stamps;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use rand::RngExt as _;

pub(crate) use coordinator::{Coordinator, Next, Parts};
pub use optimistic::Attempt;
pub(super) use retry::Contended;
pub(crate) use retry::{MAX_TURNS, Retry};

use super::call::{self, Action, Call, unexpected};
use super::{AnyRpc, Client, Entry, Error, PartitionRef, ttl_ms};
use crate::future::{ALL_AT_ONCE, Boxed, boxed, join_all, try_join_all};
use crate::id::{FencingToken, PartitionId, SwarmId, Version};
use crate::mutation::{Mutation, planted};
use crate::ring::Span;
use crate::state_machine::collection::AnyEntry;
use crate::state_machine::{
    Abort, Answer, Change, Condition, HomeClock, Key, MAX_TRANSACTION_KEYS, Operation, PartitionTime, Query,
    Reply, Transacted, TransactionId, logged,
};
use crate::sync::lock;
use crate::time::Timestamp;
use crate::wire::Rpc;
use coordinator::results_by_key;

/// A transaction may reach its home this long after the client's deadline, by its home's time, which the client can only
/// estimate.
const EXPIRY_SLACK: Duration = Duration::from_secs(5);
/// For how long a client relies on its last reading of a home's time.
const CLOCK_FRESH: Duration = Duration::from_secs(30);
/// After a refusal, how long to wait for the other partitions, and then for them to release their keys. They would do
/// so by themselves, later.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// Why a transaction changed nothing, or may have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionError {
    /// A condition does not hold. Nothing changed.
    #[error("conflict: condition {} does not hold, the key is {}", number + 1, super::error::at(*found))]
    Condition {
        /// Which one, in the order in which they were added.
        number: usize,
        /// The key's version; `None`: absent.
        found: Option<Version>,
    },
    /// Until the deadline, other transactions or writes always came first. Or each attempt took more than a second, after
    /// which its keys are released. Nothing changed.
    #[error(
        "conflict: until the deadline, other clients kept changing the same keys, or the connection was too slow"
    )]
    Contended,
    /// [`Error::outcome`] says whether the changes may have happened.
    #[error(transparent)]
    Store(#[from] Error),
}

/// Several conditions, reads and changes that happen at one moment, or not at all. If what you write depends on what you
/// read, use [`Client::transact`].
///
/// Add them in any order, then [`commit`](Transaction::commit). Conditions and reads see the store as it was before the
/// changes. Each key can be changed once.
///
/// ```no_run
/// # use roundtable::client::{Client, Condition, TransactionError};
/// # async fn example(client: Client<impl roundtable::wire::Rpc>) -> Result<(), TransactionError> {
/// client
///     .transaction()
///     .require("seat-12", Condition::Absent)
///     .put("seat-12", "ada")
///     .increment("seats-sold", 1)
///     .commit()
///     .await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "a transaction does nothing until it is committed"]
pub struct Transaction<R = AnyRpc> {
    client: Client<R>,
    conditions: Vec<(Key, Condition)>,
    reads: Vec<Vec<u8>>,
    changes: Vec<(Key, logged::Change)>,
}

/// The results of a committed transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Committed {
    reads: BTreeMap<Vec<u8>, Option<Entry>>,
    results: BTreeMap<Key, i64>,
}

impl Committed {
    /// The entry of a key that the transaction read; `None`: it was absent.
    pub fn entry(&self, key: impl AsRef<[u8]>) -> Option<&Entry> {
        self.reads.get(key.as_ref())?.as_ref()
    }

    pub(crate) fn any_entry(&self, key: &[u8]) -> Option<AnyEntry> {
        self.entry(key).cloned().map(AnyEntry::from)
    }

    /// Whether a key existed that the transaction deleted.
    pub fn existed(&self, key: impl AsRef<[u8]>) -> bool {
        self.results.get(&key.as_ref().into()) == Some(&1)
    }

    /// The sum after an increment.
    pub fn sum(&self, key: impl AsRef<[u8]>) -> Option<i64> {
        self.results.get(&key.as_ref().into()).copied()
    }
}

impl<R> fmt::Debug for Transaction<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction")
            .field("conditions", &self.conditions)
            .field("reads", &self.reads)
            .field("changes", &self.changes)
            .finish_non_exhaustive()
    }
}

impl<R: Rpc> Client<R> {
    /// Starts a transaction: nothing is sent before it is committed.
    pub fn transaction(&self) -> Transaction<R> {
        Transaction { client: self.clone(), conditions: Vec::new(), reads: Vec::new(), changes: Vec::new() }
    }
}

impl<R: Rpc> Transaction<R> {
    /// Commits only if this holds.
    pub fn require(mut self, key: impl Into<Vec<u8>>, condition: Condition) -> Self {
        self.conditions.push((Key::from(key), condition));
        self
    }

    /// Reads a key.
    pub fn get(mut self, key: impl Into<Vec<u8>>) -> Self {
        self.reads.push(key.into());
        self
    }

    /// Sets a key; it stays until it is deleted.
    pub fn put(self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Self {
        self.change(key, Change::Put { value: value.into(), ttl_ms: None, token: None })
    }

    /// Sets a key that expires after `ttl`.
    pub fn put_with_ttl(self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>, ttl: Duration) -> Self {
        self.change(key, Change::Put { value: value.into(), ttl_ms: Some(ttl_ms(ttl)), token: None })
    }

    /// Sets a key, unless it was written with a higher token: the write is protected by a lock.
    pub fn put_fenced(self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>, token: FencingToken) -> Self {
        self.change(key, Change::Put { value: value.into(), ttl_ms: None, token: Some(token) })
    }

    /// Deletes a key.
    pub fn delete(self, key: impl Into<Vec<u8>>) -> Self {
        self.change(key, Change::Delete { token: None })
    }

    /// Adds to a key that holds a decimal integer; an absent key counts as 0.
    pub fn increment(self, key: impl Into<Vec<u8>>, by: i64) -> Self {
        self.change(key, Change::Increment { by })
    }

    /// Changes a key.
    pub fn change(self, key: impl Into<Vec<u8>>, change: Change) -> Self {
        self.change_any(key.into(), change.into())
    }

    /// As [`Transaction::change`], for every change that the log knows.
    pub(crate) fn change_any(mut self, key: Vec<u8>, change: logged::Change) -> Self {
        self.changes.push((Key::from(key), change));
        self
    }

    /// Does all of it at one moment, or nothing.
    ///
    /// A transaction that meets others is tried again until the client's deadline.
    ///
    /// # Errors
    /// Nothing changed, except after [`Error::Unknown`].
    pub async fn commit(self) -> Result<Committed, TransactionError> {
        let Self { client, conditions, reads, changes } = self;
        Transaction { client: client.erased(), conditions, reads, changes }.run().await
    }
}

impl Transaction {
    async fn run(self) -> Result<Committed, TransactionError> {
        let mut retry = Retry::new(&self.client);
        loop {
            let client = retry.client();
            match self.attempt(&client).await {
                Err(TransactionError::Contended) => {}
                // A key changed after this attempt had read it.
                Err(TransactionError::Condition { number, .. }) if number >= self.conditions.len() => {}
                Err(TransactionError::Store(Error::Unknown | Error::TimedOut)) if self.changes.is_empty() => {
                    // Nothing can have changed. Earlier attempts may have used up most of the time.
                    let is_late = client.deadline() < self.client.deadline() / 2;
                    return Err(if is_late { TransactionError::Contended } else { Error::TimedOut.into() });
                }
                result => return result,
            }
            retry.wait(self.keys()).await?;
        }
    }

    /// All keys that the transaction names.
    fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let conditions = self.conditions.iter().map(|(key, _)| &key.name);
        let changes = self.changes.iter().map(|(key, _)| &key.name);
        conditions.chain(&self.reads).chain(changes).map(Vec::as_slice)
    }

    async fn attempt(&self, client: &Client) -> Result<Committed, TransactionError> {
        let mut reads = BTreeMap::new();
        let mut conditions = self.conditions.clone();
        let until = client.now() + client.deadline();
        if !self.reads.is_empty() {
            let entries = try_join_all(ALL_AT_ONCE, self.reads.iter().map(|key| client.get(key.clone())));
            reads.extend(self.reads.iter().cloned().zip(entries.await?));
        }
        // What was read must still be so when the changes happen.
        conditions.extend(reads.iter().map(|(key, entry)| {
            let unchanged =
                entry.as_ref().map_or(Condition::Absent, |entry| Condition::Version(entry.version));
            (key.clone().into(), unchanged)
        }));
        if conditions.is_empty() && self.changes.is_empty() {
            return Ok(Committed::default());
        }
        check_size(conditions.len() + self.changes.len())?;
        let results = client.run_transaction(&conditions, &self.changes, until).await?;
        Ok(Committed { reads, results })
    }
}

fn check_size(keys: usize) -> Result<(), Error> {
    if keys > MAX_TRANSACTION_KEYS {
        return Err(crate::state_machine::LimitError::TransactionKeys.into());
    }
    Ok(())
}

/// Which conditions of a transaction went into each part, to say which one failed.
type Numbers = BTreeMap<Span, Vec<usize>>;

fn divide(
    conditions: &[(Key, Condition)],
    changes: &[(Key, logged::Change)],
    partition_of: impl Fn(&[u8]) -> Span,
) -> (Parts, Numbers) {
    let (mut parts, mut numbers) = (Parts::new(), Numbers::new());
    for (number, (key, condition)) in conditions.iter().enumerate() {
        let partition = partition_of(&key.name);
        parts.entry(partition).or_default().conditions.push((key.clone(), condition.clone().into()));
        numbers.entry(partition).or_default().push(number);
    }
    for (key, change) in changes {
        let part = parts.entry(partition_of(&key.name)).or_default();
        part.changes.push((key.clone(), change.clone()));
    }
    for part in parts.values_mut() {
        part.changes.sort_by(|(one, _), (other, _)| one.cmp(other));
    }
    (parts, numbers)
}

impl Client {
    /// A clone whose operations end at this time.
    fn until(&self, until: Timestamp) -> Self {
        self.with_deadline(until.since(self.now()))
    }

    /// [`Transaction::commit`] for keys of any database, but returns [`TransactionError::Contended`] as soon as it meets
    /// another transaction. A key can have a condition and a change and count once, except within one partition.
    pub(crate) async fn try_commit(
        &self,
        conditions: &[(Key, Condition)],
        changes: &[(Key, logged::Change)],
    ) -> Result<BTreeMap<Key, i64>, TransactionError> {
        check_size(conditions.len().max(changes.len()))?;
        self.run_transaction(conditions, changes, self.now() + self.deadline()).await
    }

    /// One attempt. Returns the results of deletes and increments by key.
    fn run_transaction<'a>(
        &'a self,
        conditions: &'a [(Key, Condition)],
        changes: &'a [(Key, logged::Change)],
        until: Timestamp,
    ) -> Boxed<'a, Result<BTreeMap<Key, i64>, TransactionError>> {
        boxed(async move {
            loop {
                match self.run_divided(conditions, changes, until).await {
                    Err(TransactionError::Store(Error::Split)) => {}
                    result => return result,
                }
            }
        })
    }

    /// One attempt, divided by the partitions that the client knows. Fails if one of them has been split.
    async fn run_divided(
        &self,
        conditions: &[(Key, Condition)],
        changes: &[(Key, logged::Change)],
        until: Timestamp,
    ) -> Result<BTreeMap<Key, i64>, TransactionError> {
        let view = self.known_view().await?;
        let (mut parts, numbers) = divide(conditions, changes, |key| view.place_of(key).span);
        for part in parts.values() {
            part.check().map_err(Error::from)?;
        }
        if parts.len() == 1
            && let Some((partition, part)) = parts.pop_first()
        {
            let place = PartitionRef { swarm: view.swarm, span: partition };
            return match self
                .until(until)
                .write_within(place, Operation::Transact { part: part.clone() })
                .await
            {
                Ok(Reply::Transaction(Transacted::Committed { results })) => {
                    Ok(results_by_key(part, results))
                }
                Ok(Reply::Transaction(Transacted::Aborted(abort))) => {
                    Err(failure(abort, partition, &numbers))
                }
                Ok(_) => Err(unexpected().into()),
                Err(Error::Locked) => Err(TransactionError::Contended),
                Err(error) => Err(error.into()),
            };
        }
        let Some(home) = Coordinator::home_of(&parts) else { return Ok(BTreeMap::new()) };
        let id = self.until(until).transaction_id(view.swarm, home).await?;
        self.coordinate(view.swarm, Coordinator::new(id, home, parts), &numbers, until).await
    }

    /// Lets all other partitions prepare, then the home decide.
    async fn coordinate(
        &self,
        swarm: SwarmId,
        mut coordinator: Coordinator,
        numbers: &Numbers,
        until: Timestamp,
    ) -> Result<BTreeMap<Key, i64>, TransactionError> {
        if let Err(refusal) = self.until(until).prepare(swarm, &mut coordinator, numbers).await {
            self.release(swarm, &coordinator).await;
            return Err(refusal);
        }
        let home = coordinator.home();
        let place = PartitionRef { swarm, span: home };
        let commit = Action::Commit { place, operation: coordinator.commit() };
        let refusal = match Call::new(&self.until(until), commit).run().await {
            Ok(call::CallOutcome::Reply(Reply::Transaction(reply))) => match reply {
                Transacted::Committed { results } => return Ok(coordinator.results(results)),
                Transacted::Aborted(abort) if abort != Abort::TooLate => failure(abort, home, numbers),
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

    async fn prepare(
        &self,
        swarm: SwarmId,
        coordinator: &mut Coordinator,
        numbers: &Numbers,
    ) -> Result<(), TransactionError> {
        let send = |(partition, operation)| async move {
            let place = PartitionRef { swarm, span: partition };
            (partition, self.write_partition(place, operation).await)
        };
        let mut replies: FuturesUnordered<_> =
            coordinator.prepares().collect::<Vec<_>>().into_iter().map(send).collect();
        while let Some((partition, reply)) = replies.next().await {
            let refusal = match reply {
                Ok(Reply::Transaction(reply)) => match coordinator.prepared(partition, reply) {
                    Next::Wait => continue,
                    Next::Commit => return Ok(()),
                    Next::Release(abort) => failure(abort, partition, numbers),
                },
                Ok(_) => unexpected().into(),
                Err(error) => error.into(),
            };
            // A request that arrives after the release would lock its keys again.
            let others = replies.for_each(async |_| {});
            drop(tokio::time::timeout(RELEASE_TIMEOUT, others).await);
            return Err(refusal);
        }
        Ok(())
    }

    /// Tells all partitions but the home that the transaction will not happen.
    async fn release(&self, swarm: SwarmId, coordinator: &Coordinator) {
        let client = &self.with_deadline(RELEASE_TIMEOUT);
        let releases = coordinator
            .release()
            .map(|(span, operation)| client.write_partition(PartitionRef { swarm, span }, operation));
        join_all(ALL_AT_ONCE, releases).await;
    }

    async fn write_partition(&self, place: PartitionRef, operation: Operation) -> Result<Reply, Error> {
        Call::new(self, Action::WritePartition { place, operation }).run().await?.reply()
    }

    /// A new id, which expires soon after the client's deadline.
    async fn transaction_id(&self, swarm: SwarmId, home: Span) -> Result<TransactionId, Error> {
        let place = PartitionRef { swarm, span: home };
        let known = lock(&self.shared.home_clocks).get(&(swarm, home.id())).copied();
        let fresh = known.filter(|(read_at, _)| self.now().since(*read_at) < CLOCK_FRESH);
        let (read_at, clock) = if let Some(fresh) = fresh {
            fresh
        } else {
            let read_at = self.now();
            let Answer::HomeClock(clock) = self.read_at(place, Query::HomeClock).await? else {
                return Err(unexpected());
            };
            lock(&self.shared.home_clocks).insert((swarm, home.id()), (read_at, clock));
            (read_at, clock)
        };
        let HomeClock { time, generation } = clock;
        let ahead = self.now().since(read_at) + self.deadline() + EXPIRY_SLACK;
        let expiry =
            PartitionTime(time.0.saturating_add(u64::try_from(ahead.as_millis()).unwrap_or(u64::MAX)));
        let random = lock(&self.shared.router.rng).random();
        Ok(TransactionId { expiry, home: home.id(), generation, random })
    }
}

/// The last reading of each home's clock.
pub(super) type HomeClocks = BTreeMap<(SwarmId, PartitionId), (Timestamp, HomeClock)>;

/// The error of an aborted part.
fn failure(abort: Abort, partition: Span, numbers: &Numbers) -> TransactionError {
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
        Abort::Unfit { .. } => {
            Error::Refused("a key is absent, or its value would be too long".to_owned()).into()
        }
    }
}
