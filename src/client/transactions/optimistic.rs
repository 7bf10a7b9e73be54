//! Transactions as a function that reads, computes and writes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::edits::EditedCollection;
use super::{Basis, Change, Draft, Engine, LockGrant, TransactionError, check_size, draft_of, ttl_ms};
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::handle::{Client, Error};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_state_machine::collection::AnyEntry;
use roundtable_state_machine::{Entry, Kind};

/// One run of the function given to [`Client::transact`]: what it reads and what it will write. Clones are the same run.
#[derive(Clone)]
pub struct Attempt {
    pub(crate) client: Client,
    /// The deadline of the whole transaction.
    until: Timestamp,
    pub(super) keys: Arc<Mutex<Keys>>,
    /// Held during each action on a collection: it builds on those before it.
    pub(super) acting: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug, Default)]
pub(super) struct Keys {
    pub(super) read: BTreeMap<Vec<u8>, Option<Entry>>,
    /// A change of a key replaces the edits of its collection.
    pub(super) changes: BTreeMap<Vec<u8>, Change>,
    pub(super) collections: BTreeMap<Vec<u8>, EditedCollection>,
    /// This key has changed since it was read, so the function must run again.
    pub(super) outdated: Option<Vec<u8>>,
    /// Moves between lists that have failed or were cancelled halfway.
    pub(super) unfinished_moves: usize,
    pub(super) is_over: bool,
}

/// # Transactions
impl Client {
    /// Runs a function that reads and writes keys, as if no other client did meanwhile.
    ///
    /// Its writes happen when it returns `Ok`, all at one moment, and only if nothing that it read has changed. Otherwise
    /// it runs again, until the client's deadline: so it must have no other effects. After an `Err` nothing is written.
    ///
    /// ```no_run
    /// # use roundtable_client::{Client, TransactionError};
    /// # async fn example(client: Client) -> Result<(), TransactionError> {
    /// client
    ///     .transact(async |t| {
    ///         let todo = t.get("todo").await?.unwrap_or_default();
    ///         t.put("done", todo);
    ///         t.delete("todo");
    ///         Ok::<_, TransactionError>(())
    ///     })
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// [`Attempt::list`] and its like use collections. This acknowledges a job and stores its result in one step:
    ///
    /// ```no_run
    /// # use roundtable_client::{Client, TransactionError};
    /// # async fn example(client: Client) -> Result<(), TransactionError> {
    /// client
    ///     .transact(async |t| {
    ///         if t.list("worker-1").remove("job-7").await? {
    ///             t.hash("results").insert("job-7", "done").await?;
    ///         }
    ///         Ok::<_, TransactionError>(())
    ///     })
    ///     .await
    /// # }
    /// ```
    ///
    /// An `async move` closure that owns a `String` doesn't compile here. Borrow the string, or clone it for each run:
    ///
    /// ```no_run
    /// # use roundtable_client::{Client, TransactionError};
    /// # async fn example(client: Client, key: String) -> Result<(), TransactionError> {
    /// client
    ///     .transact(move |t| {
    ///         let key = key.clone();
    ///         async move {
    ///             t.delete(key);
    ///             Ok::<_, TransactionError>(())
    ///         }
    ///     })
    ///     .await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of the function, and as [`Transaction::commit`](super::Transaction::commit).
    pub async fn transact<T, E, F>(&self, work: impl FnMut(Attempt) -> F) -> Result<T, E>
    where
        E: From<TransactionError>,
        F: Future<Output = Result<T, E>>,
    {
        self.transact_holding(None, work).await
    }

    /// [`Client::transact`], which commits only while the grant holds its lock.
    pub(crate) async fn transact_holding<T, E, F>(
        &self,
        grant: Option<Arc<LockGrant>>,
        mut work: impl FnMut(Attempt) -> F,
    ) -> Result<T, E>
    where
        E: From<TransactionError>,
        F: Future<Output = Result<T, E>>,
    {
        let compute = move |client: Client| {
            let until = client.internal().now() + client.internal().deadline();
            let attempt = Attempt { client, until, keys: Arc::default(), acting: Arc::default() };
            let running = work(attempt.clone());
            let grant = grant.clone();
            async move {
                let result = running.await;
                match attempt.draft(result.is_ok()) {
                    Ok(draft) => Ok((result, Draft { grant, ..draft })),
                    Err(error) => Err(result.err().unwrap_or_else(|| E::from(error))),
                }
            }
        };
        let (result, outcome) = Engine::new(self).run(compute).await?;
        let value = result?;
        outcome?;
        Ok(value)
    }
}

/// The value of a key that holds a string.
fn string(entry: Option<&Entry>) -> Result<Option<Vec<u8>>, TransactionError> {
    match entry {
        Some(entry) if entry.kind != Kind::String => {
            Err(no_string(AnyEntry::from(entry.clone()).kind.name()))
        }
        entry => Ok(entry.map(|entry| entry.value.clone())),
    }
}

fn no_string(kind: &str) -> TransactionError {
    Error::Refused(format!("the key holds a {kind}, not a string: nothing was changed")).into()
}

impl Attempt {
    /// Reads a string: what this attempt has written, otherwise what is stored. `None`: absent.
    ///
    /// # Errors
    /// If no answer came before the deadline, or the key holds a collection.
    pub async fn get<K>(&self, key: impl IntoBytes<K>) -> Result<Option<Vec<u8>>, TransactionError> {
        let key = bytes_of(key);
        {
            let keys = lock(&self.keys);
            match keys.changes.get(&key) {
                Some(Change::Put { value, .. }) => return Ok(Some(value.clone())),
                Some(_) => return Ok(None),
                None => {}
            }
            if let Some(edited) = keys.collections.get(&key).filter(|it| it.is_changed()) {
                return edited.kind().map_or(Ok(None), |kind| Err(no_string(kind.name())));
            }
            if let Some(known) = keys.read.get(&key) {
                return string(known.as_ref());
            }
        }
        let entry = self.client()?.get(key.as_slice()).await?;
        // Of two reads at the same time, both return what the first one saw: only that is checked.
        let mut keys = lock(&self.keys);
        let seen = keys.read.entry(key).or_insert(entry);
        string(seen.as_ref())
    }

    /// Sets a key when the function has returned.
    pub fn put<K, V>(&self, key: impl IntoBytes<K>, value: impl IntoBytes<V>) {
        self.change(bytes_of(key), Change::Put { value: bytes_of(value), ttl_ms: None, token: None });
    }

    /// Sets a key that expires after `ttl`.
    pub fn put_with_ttl<K, V>(&self, key: impl IntoBytes<K>, value: impl IntoBytes<V>, ttl: Duration) {
        self.change(
            bytes_of(key),
            Change::Put { value: bytes_of(value), ttl_ms: Some(ttl_ms(ttl)), token: None },
        );
    }

    /// Deletes a key when the function has returned.
    pub fn delete<K>(&self, key: impl IntoBytes<K>) {
        self.change(bytes_of(key), Change::Delete { token: None });
    }

    /// A client for the time that is left.
    pub(super) fn client(&self) -> Result<Client, Error> {
        let left = self.until.since(self.client.internal().now());
        if left.is_zero() { Err(Error::TimedOut) } else { Ok(self.client.with_deadline(left)) }
    }

    fn change(&self, key: Vec<u8>, change: Change) {
        lock(&self.keys).changes.insert(key, change);
    }

    /// The draft of this attempt. After an error of the function, `writes` is false, and the draft only checks the
    /// reads: the error may come from values that never existed together.
    fn draft(&self, writes: bool) -> Result<Draft, TransactionError> {
        let over = Keys { is_over: true, ..Keys::default() };
        let Keys { read, changes, mut collections, outdated, unfinished_moves, .. } =
            std::mem::replace(&mut *lock(&self.keys), over);
        if let Some(name) = outdated {
            return Ok(Draft { basis: Basis::Outdated(name), ..Draft::default() });
        }
        if writes && unfinished_moves > 0 {
            let why =
                "the function went on after a move between lists had stopped halfway: nothing was changed";
            return Err(Error::Refused(why.to_owned()).into());
        }
        collections.retain(|key, _| !changes.contains_key(key));
        let edits = collections.into_iter().filter_map(|(key, it)| Some((key.into(), it.into_change()?)));
        let changes = changes.into_iter().map(|(key, change)| (key.into(), change.into()));
        let changes: Vec<_> = changes.chain(edits).filter(|_| writes).collect();
        check_size(read.len() + changes.len()).map_err(Error::from)?;
        Ok(draft_of(Vec::new(), &read, changes))
    }
}

impl fmt::Debug for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attempt").field("keys", &self.keys).finish_non_exhaustive()
    }
}
