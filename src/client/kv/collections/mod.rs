//! Handles for the lists, sets, hashes and sorted sets that Redis clients use too.
//!
//! A change is one numbered write, so its retry is applied once. Only the move between two lists is a transaction. A handle
//! from an [`Attempt`] leaves its changes to that transaction.

#![expect(clippy::missing_errors_doc, reason = "`Database` describes the errors of all methods")]

mod hash;
mod list;
mod pop;
mod set;
mod sorted_set;
mod take;

use std::ops::{Bound, RangeBounds};

pub use hash::Hash;
pub use list::List;
pub use set::Set;
pub use sorted_set::SortedSet;
pub use take::Take;

use crate::handle::{Client, Error, KeyError, KeyErrorKind};
use crate::routing::call::unexpected;
use crate::transactions::Attempt;
use roundtable_net::future::boxed;
use roundtable_state_machine::collection::{Action, AnyEntry, Collection, Fault, Returned, Span};
use roundtable_state_machine::logged::{Change, Kind};
use roundtable_state_machine::{
    Edited, Edits, Key, Operation, Part, Query, QueryResult, Reply, Transacted, joined, strings,
};

impl Client {
    /// One of the 16 databases of Redis clients. All other methods use database 0.
    ///
    /// # Errors
    /// If the number is above 15.
    pub fn database(&self, number: u8) -> Result<Database, Error> {
        let missing = |_| Error::Refused(format!("there is no database {number}: choose one from 0 to 15"));
        Ok(Database { client: self.clone(), number: number.try_into().map_err(missing)? })
    }

    /// The list at this key.
    pub fn list(&self, key: impl AsRef<[u8]>) -> List {
        self.first_database().list(key)
    }

    /// The set at this key.
    pub fn set(&self, key: impl AsRef<[u8]>) -> Set {
        self.first_database().set(key)
    }

    /// The hash at this key.
    pub fn hash(&self, key: impl AsRef<[u8]>) -> Hash {
        self.first_database().hash(key)
    }

    /// The sorted set at this key.
    pub fn sorted_set(&self, key: impl AsRef<[u8]>) -> SortedSet {
        self.first_database().sorted_set(key)
    }

    fn first_database(&self) -> Database {
        Database { client: self.clone(), number: roundtable_state_machine::Database::FIRST }
    }
}

impl Attempt {
    /// The list at this key, within the transaction. Its methods see the attempt's own changes, and those happen when the
    /// function has returned. They can't [wait](Take::wait), or fill a key that the attempt has deleted.
    ///
    /// Each method reads the collection: the function runs again if another client changes any element meanwhile.
    pub fn list(&self, key: impl AsRef<[u8]>) -> List {
        List(self.handle(key.as_ref(), Kind::List))
    }

    /// The set at this key, within the transaction: see [`Attempt::list`].
    pub fn set(&self, key: impl AsRef<[u8]>) -> Set {
        Set(self.handle(key.as_ref(), Kind::Set))
    }

    /// The hash at this key, within the transaction: see [`Attempt::list`].
    pub fn hash(&self, key: impl AsRef<[u8]>) -> Hash {
        Hash(self.handle(key.as_ref(), Kind::Hash))
    }

    /// The sorted set at this key, within the transaction: see [`Attempt::list`].
    pub fn sorted_set(&self, key: impl AsRef<[u8]>) -> SortedSet {
        SortedSet(self.handle(key.as_ref(), Kind::SortedSet))
    }

    fn handle(&self, key: &[u8], kind: Kind) -> KeyHandle {
        KeyHandle { attempt: Some(self.clone()), ..self.client.first_database().handle(key, kind) }
    }
}

/// The strings and collections of one database, from [`Client::database`].
///
/// A collection exists while it has elements, and an absent key reads as an empty one. Each method of a database or a
/// collection takes effect at one moment, and once, however often the client has to send it.
///
/// # Errors
/// [`KeyErrorKind::WrongKind`] if the key holds another kind of value. Otherwise [`KeyError::outcome`] says whether a
/// change may have been applied. A read of more than 2 MiB takes several requests, and fails with [`Error::Locked`] if the
/// collection keeps changing until the deadline.
///
/// # Cancel safety
/// Cancelling a read has no effect. A cancelled change may still be applied, except for the [pop of a list](Take).
#[derive(Debug, Clone)]
pub struct Database {
    client: Client,
    number: roundtable_state_machine::Database,
}

impl Database {
    /// The list at this key.
    pub fn list(&self, key: impl AsRef<[u8]>) -> List {
        List(self.handle(key, Kind::List))
    }

    /// The set at this key.
    pub fn set(&self, key: impl AsRef<[u8]>) -> Set {
        Set(self.handle(key, Kind::Set))
    }

    /// The hash at this key.
    pub fn hash(&self, key: impl AsRef<[u8]>) -> Hash {
        Hash(self.handle(key, Kind::Hash))
    }

    /// The sorted set at this key.
    pub fn sorted_set(&self, key: impl AsRef<[u8]>) -> SortedSet {
        SortedSet(self.handle(key, Kind::SortedSet))
    }

    /// Reads a string; `None` if the key is absent.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, KeyError> {
        Ok(self.handle(key, Kind::String).entry().await?.map(|entry| entry.value))
    }

    /// Sets a key to a string.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), KeyError> {
        let put = Change::Put { value: value.as_ref().to_vec(), ttl_ms: None, token: None };
        self.change(key.as_ref(), put).await.map(drop)
    }

    /// Deletes a key of any kind. Returns whether it existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool, KeyError> {
        Ok(self.change(key.as_ref(), Change::Delete { token: None }).await? == [1])
    }

    async fn change(&self, key: &[u8], change: Change) -> Result<Vec<i64>, KeyError> {
        let part = Part { conditions: Vec::new(), changes: vec![(self.number.key(key), change)] };
        match self.client.internal().write(Operation::Transact { part }).await {
            Ok(Reply::Transaction(Transacted::Committed { results })) => Ok(results),
            other => Err(KeyError::new(key, other.err().unwrap_or_else(unexpected))),
        }
    }

    fn handle(&self, key: impl AsRef<[u8]>, kind: Kind) -> KeyHandle {
        KeyHandle {
            client: self.client.internal().of_all_kinds(),
            key: self.number.key(key.as_ref()),
            kind,
            attempt: None,
        }
    }
}

/// A key, and the kind of value that the caller expects there.
#[derive(Debug, Clone)]
struct KeyHandle {
    client: Client,
    key: Key,
    kind: Kind,
    /// The transaction that it belongs to.
    attempt: Option<Attempt>,
}

impl KeyHandle {
    fn failed(&self, kind: impl Into<KeyErrorKind>) -> KeyError {
        KeyError::new(&self.key.name, kind)
    }

    /// The key's entry, without the elements of a large collection.
    async fn entry(&self) -> Result<Option<AnyEntry>, KeyError> {
        match self.client.internal().read(Query::GetIn { key: self.key.clone() }).await {
            Ok(QueryResult::Entry(entry)) => match entry.map(AnyEntry::from) {
                Some(entry) if entry.kind != self.kind => Err(self.failed(KeyErrorKind::WrongKind)),
                entry => Ok(entry),
            },
            other => Err(self.failed(other.err().unwrap_or_else(unexpected))),
        }
    }

    async fn run(&self, action: Action<'_>) -> Result<Returned, KeyError> {
        let edits = Edits::of(self.kind, action);
        if let Some(attempt) = &self.attempt {
            let edited = boxed(attempt.edit(&self.key, self.kind, edits)).await;
            return self.returned(edited.map_err(|it| self.failed(it))?);
        }
        if action.verb().is_some() {
            return self.returned(
                self.client.internal().edit(self.key.clone(), edits).await.map_err(|it| self.failed(it))?,
            );
        }
        let returned = self.read(None, action).await?;
        returned.map_or_else(|| self.returned(Collection::default().run_all(&edits, usize::MAX)), Ok)
    }

    /// Runs an action that only reads. `None`: the key has expired, or changed since the entry that was `seen`.
    async fn read(&self, seen: Option<&AnyEntry>, action: Action<'_>) -> Result<Option<Returned>, KeyError> {
        let version = seen.map(|entry| entry.version);
        let each = vec![Edits::of(self.kind, action)];
        let tried = self.client.internal().try_edits(self.key.clone(), version, Edits::default(), each).await;
        tried.map_err(|error| self.failed(error))?.pop().map(|edited| self.returned(edited)).transpose()
    }

    fn returned(&self, edited: Edited) -> Result<Returned, KeyError> {
        edited.result.map_err(|fault| match fault {
            Fault::WrongKind => self.failed(KeyErrorKind::WrongKind),
            Fault::NotANumber => self.failed(KeyErrorKind::NotANumber),
            Fault::NotAnInteger | Fault::Overflow => self.failed(Error::NotAnInteger),
            _ => self.failed(unexpected()),
        })
    }

    /// Runs an action that returns a count.
    async fn count(&self, action: Action<'_>) -> Result<usize, KeyError> {
        let count = self.run(action).await?.number.and_then(|number| number.try_into().ok());
        count.ok_or_else(|| self.failed(unexpected()))
    }

    /// Adds or replaces an element. Returns whether its name is new.
    async fn insert(&self, element: &[u8]) -> Result<bool, KeyError> {
        Ok(self.count(Action::put(&joined([element]))).await? > 0)
    }

    async fn remove(&self, name: &[u8]) -> Result<bool, KeyError> {
        Ok(self.count(Action::Delete(&joined([name]))).await? > 0)
    }

    /// The value of a hash's field, or the score of a sorted set's member; empty for a set. `None`: the name is absent.
    async fn find(&self, name: &[u8]) -> Result<Option<Vec<u8>>, KeyError> {
        let found = self.run(Action::Find(&joined([name]))).await?.strings;
        Ok(strings(&found).next().and_then(|found| found.get(1..)).map(<[u8]>::to_vec))
    }

    /// Removes the first element, or the last.
    async fn pop(&self, reverse: bool) -> Result<Option<Vec<u8>>, KeyError> {
        let taken = self.run(Action::Take { reverse, count: 1 }).await?.strings;
        Ok(strings(&taken).next().map(<[u8]>::to_vec))
    }

    /// The elements of a span at one moment, as [`strings`].
    async fn range(&self, span: Span<'_>) -> Result<Vec<u8>, KeyError> {
        let until = self.client.internal().now() + self.client.internal().deadline();
        let rest = |skip| Action::Range { span, reverse: false, skip, limit: u64::MAX };
        if self.attempt.is_some() {
            // The attempt reads each page at the same version.
            let mut all = Vec::new();
            let mut skip = 0;
            loop {
                let page = self.run(rest(skip)).await?;
                all.extend(page.strings);
                let Some(count) = page.number else { return Ok(all) };
                skip += count.unsigned_abs();
            }
        }
        if let Returned { number: None, strings } = self.run(Action::range(span)).await? {
            return Ok(strings);
        }
        while let Some(seen) = self.entry().await? {
            let mut all = Vec::new();
            let mut skip = 0;
            while let Some(page) = self.read(Some(&seen), rest(skip)).await? {
                all.extend(page.strings);
                let Some(count) = page.number else { return Ok(all) };
                skip += count.unsigned_abs();
            }
            if self.client.internal().now() >= until {
                return Err(self.failed(Error::Locked));
            }
        }
        Ok(Vec::new())
    }
}

/// The span of these positions.
fn ranks(range: &impl RangeBounds<usize>) -> Span<'static> {
    let rank = |position: &usize| i64::try_from(*position).unwrap_or(i64::MAX);
    let first = match range.start_bound() {
        Bound::Included(first) => rank(first),
        Bound::Excluded(before) => rank(before).saturating_add(1),
        Bound::Unbounded => 0,
    };
    match range.end_bound() {
        Bound::Included(last) => Span::Ranks(first, rank(last)),
        Bound::Excluded(0) => Span::NONE,
        Bound::Excluded(end) => Span::Ranks(first, rank(end) - 1),
        Bound::Unbounded => Span::Ranks(first, -1),
    }
}
