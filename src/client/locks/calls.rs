//! The client's calls that name a lock or a fencing token.

use std::sync::Arc;
use std::time::Duration;

use futures::Stream;

use super::{Lock, LockTerms};
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::handle::{Client, Error, InternalClient, ttl_ms, version};
use crate::routing::call::unexpected;
use roundtable_core::id::{FencingToken, Version};
use roundtable_net::future::boxed;
use roundtable_state_machine::{LockMode, LockView, MAX_LISTED, Operation, Query, QueryResult, Reply};

/// # Locks, elections and registered keys
impl Client {
    /// The lock of this name. Locks and keys have separate namespaces: a lock may have the name of a key.
    ///
    /// ```
    /// # use roundtable_client::LockError;
    /// # async fn example(client: roundtable_client::Client)
    /// # -> Result<(), LockError> {
    /// use std::time::Duration;
    ///
    /// let lock = client.lock("invoices").lease(Duration::from_secs(5)).wait(Duration::from_secs(30));
    /// let guard = lock.acquire().await?;
    /// guard.held().put("invoices/last", "1204").await?;
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn lock<N>(&self, name: impl IntoBytes<N>) -> Lock {
        let terms = LockTerms::new(bytes_of(name), LockMode::Exclusive);
        Lock { client: self.clone(), terms, reentrant: false, current: Arc::default() }
    }

    /// [`Client::put`], refused if the key was ever written with a higher token, that is, by a later holder of the
    /// lock. Writes without a token are not refused.
    ///
    /// Until the next holder has *written* the key, an earlier one still can, even after the next one has read it. So use
    /// [`LockGuard::held`](crate::LockGuard::held) if a write depends on a read.
    ///
    /// # Errors
    /// [`Error::Fenced`] if the key was written with a higher token. [`Error::TokenTooOld`] if the key does not exist
    /// and may have been. [`Error::UnknownToken`] if no lock has issued the token. Otherwise as [`Client::put`].
    pub async fn put_fenced<K, V>(
        &self,
        key: impl IntoBytes<K>,
        value: impl IntoBytes<V>,
        token: FencingToken,
    ) -> Result<Version, Error> {
        self.set_fenced(bytes_of(key), bytes_of(value), None, token).await
    }

    /// [`Client::put_fenced`] of a value that expires after `ttl`. The token is remembered after the key is gone.
    ///
    /// # Errors
    /// As [`Client::put_fenced`].
    pub async fn put_fenced_with_ttl<K, V>(
        &self,
        key: impl IntoBytes<K>,
        value: impl IntoBytes<V>,
        ttl: Duration,
        token: FencingToken,
    ) -> Result<Version, Error> {
        self.set_fenced(bytes_of(key), bytes_of(value), Some(ttl), token).await
    }

    async fn set_fenced(
        &self,
        key: Vec<u8>,
        value: Vec<u8>,
        ttl: Option<Duration>,
        token: FencingToken,
    ) -> Result<Version, Error> {
        let operation = Operation::PutFenced { key, value, ttl_ms: ttl.map(ttl_ms), token };
        self.internal().write(operation).await.and_then(version)
    }

    /// [`Client::delete`], refused like [`Client::put_fenced`]. The token is remembered after the key is gone.
    ///
    /// # Errors
    /// As [`Client::put_fenced`].
    pub async fn delete_fenced<K>(&self, key: impl IntoBytes<K>, token: FencingToken) -> Result<bool, Error> {
        match self.internal().write(Operation::DeleteFenced { key: bytes_of(key), token }).await? {
            Reply::Deleted { existed } => Ok(existed),
            other => Err(crate::handle::failure(&other)),
        }
    }

    /// The holders and waiters of a lock; `None` if it is free.
    ///
    /// # Errors
    /// If no answer came before the deadline.
    pub async fn lock_state<N>(&self, name: impl IntoBytes<N>) -> Result<Option<LockView>, Error> {
        let query = Query::Lock { name: bytes_of(name) };
        match self.internal().read(query).await? {
            QueryResult::Lock(view) => Ok(view),
            _ => Err(unexpected()),
        }
    }

    /// Streams all held locks, partition by partition, in byte order of their names within each. This is not a
    /// snapshot. The stream ends after its first error.
    pub fn locks(&self) -> impl Stream<Item = Result<(Vec<u8>, LockView), Error>> + Send + 'static {
        self.list_named(
            |after| Query::Locks { after, limit: MAX_LISTED },
            |answer| match answer {
                QueryResult::Locks { locks, more } => Some((locks, more)),
                _ => None,
            },
        )
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// As [`Client::lock_state`], but waits through outages, as a request for the lock does.
    ///
    /// # Errors
    /// If the client may not read the lock, or has ended.
    pub async fn lock_state_through_outages(self, name: &[u8]) -> Result<Option<LockView>, Error> {
        let client = self.client.clone();
        let read = |client: Client| boxed(async move { client.lock_state(name).await });
        client.through_outages(client.end_of(Duration::MAX), Error::is_outage, read).await
    }
}
