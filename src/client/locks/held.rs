//! Keys and transactions for the holder of a lock.

use std::sync::Arc;
use std::time::Duration;

use super::{Client, Error, LockGuard, ttl_ms, unexpected};
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::transactions::{Attempt, LockGrant, Transaction, TransactionError};
use roundtable_core::id::FencingToken;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_state_machine::logged::{Change, Condition};
use roundtable_state_machine::{Entry, Operation, Part, Reply, Transacted};
use roundtable_wire::Consistency;

/// Writes that commit only while one grant holds its lock. So the next holder reads all of them, however long this process
/// was paused. Later ones fail with [`Error::NotHeld`], and change nothing. The next holder must read keys or scan:
/// a mirror or a watch may not show the last write yet. Each write also makes its key refuse [`Client::put_fenced`] with an
/// earlier token.
///
/// The keys may be anywhere. If they have the lock's tag, a write is one log entry; otherwise it costs as much as a
/// transaction over two partitions. The handle is cheap to clone, and doesn't keep the lock.
///
/// ```no_run
/// # async fn example(client: roundtable_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let guard = client.lock("{ada}").acquire().await?;
/// let held = guard.held();
/// if held.get("{ada}/paid").await?.is_none() {
///     held.transaction().increment("{ada}/balance", -100).put("{ada}/paid", "yes").commit().await?;
/// }
/// guard.release().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Held {
    client: Client,
    grant: Arc<LockGrant>,
}

impl Client {
    /// Writes for the holder of the lock `name` that has this token. That may be another process, such as the
    /// `roundtable lock` that has started this one.
    pub fn holding<N>(&self, name: impl IntoBytes<N>, token: FencingToken) -> Held {
        let client = self.with(|options| options.consistency = Consistency::Linearizable);
        Held { client, grant: Arc::new(LockGrant { name: bytes_of(name), token }) }
    }
}

impl LockGuard {
    /// Writes that commit only while this guard holds the lock.
    pub fn held(&self) -> Held {
        let client = self.session.client.with(|options| options.granted_by = *lock(&self.session.granted_by));
        client.holding(self.name(), self.token())
    }
}

impl Held {
    /// Reads a key, also after the lock is lost. The value is never stale.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn get<K>(&self, key: impl IntoBytes<K>) -> Result<Option<Entry>, Error> {
        self.reader().get(key).await
    }

    /// The client for reads, which don't depend on the grant.
    pub(crate) fn reader(&self) -> Client {
        self.client.with(|options| options.granted_by = None)
    }

    /// Sets a key.
    ///
    /// # Errors
    /// [`Error::NotHeld`], or as [`Client::put`].
    pub async fn put<K, V>(&self, key: impl IntoBytes<K>, value: impl IntoBytes<V>) -> Result<(), Error> {
        self.change(bytes_of(key), Change::Put { value: bytes_of(value), ttl_ms: None, token: None })
            .await
            .map(drop)
    }

    /// Sets a key that expires after `ttl`.
    ///
    /// # Errors
    /// As [`Held::put`].
    pub async fn put_with_ttl<K, V>(
        &self,
        key: impl IntoBytes<K>,
        value: impl IntoBytes<V>,
        ttl: Duration,
    ) -> Result<(), Error> {
        let put = Change::Put { value: bytes_of(value), ttl_ms: Some(ttl_ms(ttl)), token: None };
        self.change(bytes_of(key), put).await.map(drop)
    }

    /// Deletes a key. Returns whether it existed.
    ///
    /// # Errors
    /// As [`Held::put`].
    pub async fn delete<K>(&self, key: impl IntoBytes<K>) -> Result<bool, Error> {
        Ok(self.change(bytes_of(key), Change::Delete { token: None }).await? == Some(1))
    }

    /// Adds to a counter, and returns the sum.
    ///
    /// # Errors
    /// [`Error::NotHeld`], or as [`Client::increment`].
    pub async fn increment<K>(&self, key: impl IntoBytes<K>, by: i64) -> Result<i64, Error> {
        self.change(bytes_of(key), Change::Increment { by }).await?.ok_or_else(unexpected)
    }

    /// [`Client::transaction`] under the lock. One that only reads checks the lock too.
    pub fn transaction(&self) -> Transaction {
        let mut transaction = self.client.transaction();
        transaction.grant = Some(Arc::clone(&self.grant));
        transaction
    }

    /// [`Client::transact`] under the lock, also for collections.
    ///
    /// # Errors
    /// [`Error::NotHeld`], or as [`Client::transact`].
    pub async fn transact<T, E, F>(&self, work: impl FnMut(Attempt) -> F) -> Result<T, E>
    where
        E: From<TransactionError>,
        F: Future<Output = Result<T, E>>,
    {
        self.client.transact_holding(Some(Arc::clone(&self.grant)), work).await
    }

    /// Changes one key, and returns the change's result.
    async fn change(&self, key: Vec<u8>, change: Change) -> Result<Option<i64>, Error> {
        let view = self.client.internal().known_view().await?;
        let LockGrant { name, token } = &*self.grant;
        let partition = view.partition_of(name);
        // A shortcut past the engine of transactions, for the cost of a put.
        if partition == view.partition_of(&key) && !planted(Mutation::LostHolderWrites) {
            let conditions = vec![(name.clone().into(), Condition::Holding(*token))];
            let mut part = Part { conditions, changes: vec![(key.clone().into(), change.clone())] };
            part.add_fence(*token);
            match self.client.internal().write_within(partition, Operation::Transact { part }).await {
                Ok(Reply::Transaction(Transacted::Committed { mut results })) => return Ok(results.pop()),
                // Nothing changed. The engine finds another way, or names the reason.
                Ok(_) | Err(Error::Split) => {}
                Err(error) => return Err(error),
            }
        }
        match self.transaction().change_any(key.clone(), change).commit().await {
            Ok(committed) => Ok(committed.sum(key)),
            Err(TransactionError::Store(error)) => Err(error),
            Err(TransactionError::Contended) => Err(Error::Locked),
            Err(TransactionError::Condition { .. } | TransactionError::Key(_)) => Err(unexpected()),
        }
    }
}
