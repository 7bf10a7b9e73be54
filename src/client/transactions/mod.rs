//! Transactions over any keys of the swarm.
//!
//! [`Transaction`] and [`Client::transact`] are callers of the `engine`, as the Redis port is. The engine ends each attempt
//! with a `commit`, or with a second look at what it has read (`stamps`).

mod commit;
mod coordinator;
mod edits;
mod engine;
mod grant;
pub(super) mod key_leases;
mod optimistic;
mod stamps;
pub mod steps;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

pub(super) use commit::HomeClocks;
pub use coordinator::{Coordinator, Next, Parts};
pub(super) use engine::ContendedKeys;
pub use engine::{Basis, Draft, Engine};
pub use grant::LockGrant;
pub use optimistic::Attempt;

use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::handle::{Client, Error, KeyError, KeyErrorKind, Outcome, ttl_ms};
use commit::check_size;
use roundtable_core::id::{FencingToken, Version};
use roundtable_net::future::{ALL_AT_ONCE, Boxed, boxed, try_join_all};
use roundtable_state_machine::collection::AnyEntry;
use roundtable_state_machine::{Change, Condition, Key, QueryResult, logged};
use roundtable_state_machine::{Entry, Kind};

/// Why a transaction changed nothing, or may have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionError {
    /// A condition does not hold. Nothing changed.
    #[error("conflict: condition {} does not hold, the key is {}", number + 1, crate::handle::error::at(*found))]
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
    /// A key doesn't hold what the function of [`Client::transact`] expects there. Nothing changed.
    #[error(transparent)]
    Key(Box<KeyError>),
}

impl TransactionError {
    /// Whether the transaction may have committed.
    pub fn outcome(&self) -> Outcome {
        if let Self::Store(error) = self { error.outcome() } else { Outcome::NotApplied }
    }

    /// As [`Error::is_retryable`].
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Store(error) => error.is_retryable(),
            other => matches!(other, Self::Contended),
        }
    }
}

impl From<KeyError> for TransactionError {
    fn from(error: KeyError) -> Self {
        match error.kind {
            KeyErrorKind::Store(error) => Self::Store(error),
            _ => Self::Key(Box::new(error)),
        }
    }
}

/// Several conditions, reads and changes that happen at one moment, or not at all. If what you write depends on what you
/// read, use [`Client::transact`].
///
/// Add them in any order, then [`commit`](Transaction::commit). Conditions and reads see the store as it was before the
/// changes. Each key can be changed once.
///
/// ```no_run
/// # use roundtable_client::{Client, Condition, TransactionError};
/// # async fn example(client: Client) -> Result<(), TransactionError> {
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
pub struct Transaction {
    client: Client,
    conditions: Vec<(Key, Condition)>,
    reads: Vec<Vec<u8>>,
    changes: Vec<(Key, logged::Change)>,
    pub(crate) grant: Option<Arc<LockGrant>>,
}

/// The results of a committed transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Committed {
    reads: Entries,
    results: BTreeMap<Key, i64>,
}

impl Committed {
    /// The entry of a key that the transaction read; `None`: it was absent.
    pub fn entry(&self, key: impl AsRef<[u8]>) -> Option<&Entry> {
        self.reads.get(key.as_ref())?.as_ref()
    }

    #[doc(hidden)]
    pub fn any_entry(&self, key: &[u8]) -> Option<AnyEntry> {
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

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction")
            .field("conditions", &self.conditions)
            .field("reads", &self.reads)
            .field("changes", &self.changes)
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Starts a transaction: nothing is sent before it is committed.
    pub fn transaction(&self) -> Transaction {
        Transaction {
            client: self.clone(),
            conditions: Vec::new(),
            reads: Vec::new(),
            changes: Vec::new(),
            grant: None,
        }
    }
}

impl Transaction {
    /// Commits only if this holds.
    pub fn require<K>(mut self, key: impl IntoBytes<K>, condition: Condition) -> Self {
        self.conditions.push((Key::from(bytes_of(key)), condition));
        self
    }

    /// Reads a key.
    pub fn get<K>(mut self, key: impl IntoBytes<K>) -> Self {
        self.reads.push(bytes_of(key));
        self
    }

    /// Sets a key; it stays until it is deleted.
    pub fn put<K, V>(self, key: impl IntoBytes<K>, value: impl IntoBytes<V>) -> Self {
        self.change(key, Change::Put { value: bytes_of(value), ttl_ms: None, token: None })
    }

    /// Sets a key that expires after `ttl`.
    pub fn put_with_ttl<K, V>(self, key: impl IntoBytes<K>, value: impl IntoBytes<V>, ttl: Duration) -> Self {
        self.change(key, Change::Put { value: bytes_of(value), ttl_ms: Some(ttl_ms(ttl)), token: None })
    }

    /// Sets a key, unless it was written with a higher token: the write is protected by a lock.
    pub fn put_fenced<K, V>(
        self,
        key: impl IntoBytes<K>,
        value: impl IntoBytes<V>,
        token: FencingToken,
    ) -> Self {
        self.change(key, Change::Put { value: bytes_of(value), ttl_ms: None, token: Some(token) })
    }

    /// Deletes a key.
    pub fn delete<K>(self, key: impl IntoBytes<K>) -> Self {
        self.change(key, Change::Delete { token: None })
    }

    /// Adds to a key that holds a decimal integer; an absent key counts as 0.
    pub fn increment<K>(self, key: impl IntoBytes<K>, by: i64) -> Self {
        self.change(key, Change::Increment { by })
    }

    /// Changes a key.
    pub fn change<K>(self, key: impl IntoBytes<K>, change: Change) -> Self {
        self.change_any(bytes_of(key), change.into())
    }

    /// As [`Transaction::change`], for every change that the log knows.
    pub(crate) fn change_any(mut self, key: Vec<u8>, change: logged::Change) -> Self {
        self.changes.push((Key::from(key), change));
        self
    }

    /// Does all of it at one moment, or nothing.
    ///
    /// A transaction that meets others is tried again until the client's deadline. A cancelled one may still commit.
    ///
    /// # Errors
    /// Nothing changed, except after [`Error::Unknown`].
    pub async fn commit(self) -> Result<Committed, TransactionError> {
        let Self { client, conditions, reads, changes, grant } = self;
        Transaction { client: client.clone(), conditions, reads, changes, grant }.run().await
    }
}

impl Transaction {
    fn run(mut self) -> Boxed<'static, Result<Committed, TransactionError>> {
        boxed(async move {
            self.reads.sort_unstable();
            self.reads.dedup();
            check_size(self.conditions.len() + self.reads.len() + self.changes.len()).map_err(Error::from)?;
            let (reads, results) = Engine::new(&self.client).run(|client| self.draft(client)).await?;
            Ok(Committed { reads, results: results? })
        })
    }

    async fn draft(&self, client: Client) -> Result<(Entries, Draft), TransactionError> {
        let keys: Vec<_> = self.reads.iter().cloned().map(Key::from).collect();
        let found = client.internal().read_batch(&Vec::from_iter(&keys), true).await;
        let client = &client;
        let read = |(key, found): (Key, Option<QueryResult>)| async move {
            let entry = match found {
                // A batch shows collections in another form.
                Some(QueryResult::Entry(entry))
                    if entry.as_ref().is_none_or(|it| it.kind == Kind::String) =>
                {
                    entry
                }
                _ => client.get(key.name.clone()).await?,
            };
            Ok::<_, Error>((key.name, entry))
        };
        let reads =
            try_join_all(ALL_AT_ONCE, keys.into_iter().zip(found).map(read)).await?.into_iter().collect();
        let draft = draft_of(self.conditions.clone(), &reads, self.changes.clone());
        Ok((reads, Draft { grant: self.grant.clone(), ..draft }))
    }
}

/// What a transaction has read; `None`: the key was absent.
type Entries = BTreeMap<Vec<u8>, Option<Entry>>;

/// Makes the changes if the user's conditions hold, and what was read is still so.
fn draft_of(
    mut conditions: Vec<(Key, Condition)>,
    read: &Entries,
    changes: Vec<(Key, logged::Change)>,
) -> Draft {
    let required = conditions.len();
    conditions.extend(read.iter().map(|(key, entry)| {
        (
            key.clone().into(),
            entry.as_ref().map_or(Condition::Absent, |entry| Condition::Version(entry.version)),
        )
    }));
    // A key whose time is over stays until the next entry of the log.
    let is_due = read.values().flatten().any(|entry| entry.ttl_ms == Some(0));
    let basis = match read.len() {
        _ if required > 0 || is_due => Basis::Unread,
        1 => Basis::OneRead,
        _ => Basis::Reads,
    };
    Draft { conditions, required, changes, basis, ..Draft::default() }
}
