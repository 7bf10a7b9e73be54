//! Reads and writes of single keys, and scans.

use std::time::Duration;

use futures::stream::BoxStream;

use super::listing::{self, ListOptions};
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::handle::{Client, Error, failure, ttl_ms, version};
use crate::routing::call::{Action, Call, Wait};
use roundtable_core::id::Version;
use roundtable_state_machine::{Entry, Operation, Query, Reply, Watch};

/// The keys and entries of a [`Client::scan`].
pub type Entries = BoxStream<'static, Result<(Vec<u8>, Entry), Error>>;

/// # Keys
impl Client {
    /// Reads a key; `None` if it is absent.
    ///
    /// # Errors
    /// If no answer came before the deadline. [`Error::Refused`] if it holds a list, a set, a sorted set, a stream, or a
    /// hash of more than 1 MiB. Scans and watches pass over such keys; [`Client::values`] shows them.
    pub async fn get<K>(&self, key: impl IntoBytes<K>) -> Result<Option<Entry>, Error> {
        let key: Vec<u8> = bytes_of(key);
        if let Some(cache) = self.cache_for(&key) {
            return self.get_through(cache, &key.into(), |key| Query::Get { key: key.name }).await;
        }
        let query = Query::Get { key };
        query.check()?;
        Call::new(self, Action::read(query)).run().await?.entry()
    }

    /// Reads a key from any replica: [`Client::stale`] for one read.
    ///
    /// # Errors
    /// If no replica answered before the deadline.
    pub async fn get_stale<K>(&self, key: impl IntoBytes<K>) -> Result<Option<Entry>, Error> {
        self.stale().get(key).await
    }

    /// Sets a key; it stays until it is deleted. Returns the key's new version.
    ///
    /// # Errors
    /// [`Error::outcome`] says whether the write may have been applied.
    pub async fn put<K, V>(
        &self,
        key: impl IntoBytes<K>,
        value: impl IntoBytes<V>,
    ) -> Result<Version, Error> {
        self.put_for(bytes_of(key), bytes_of(value), None).await
    }

    /// Sets a key that expires after `ttl` (rounded up to a millisecond). Returns the key's new version.
    ///
    /// # Errors
    /// [`Error::outcome`] says whether the write may have been applied.
    pub async fn put_with_ttl<K, V>(
        &self,
        key: impl IntoBytes<K>,
        value: impl IntoBytes<V>,
        ttl: Duration,
    ) -> Result<Version, Error> {
        self.put_for(bytes_of(key), bytes_of(value), Some(ttl)).await
    }

    async fn put_for(&self, key: Vec<u8>, value: Vec<u8>, ttl: Option<Duration>) -> Result<Version, Error> {
        let ttl_ms = ttl.map(ttl_ms);
        self.internal().write(Operation::Put { key, value, ttl_ms }).await.and_then(version)
    }

    /// Deletes a key. Returns whether it existed.
    ///
    /// # Errors
    /// [`Error::outcome`] says whether the delete may have been applied.
    pub async fn delete<K>(&self, key: impl IntoBytes<K>) -> Result<bool, Error> {
        let key = bytes_of(key);
        match self.internal().write(Operation::Delete { key }).await? {
            Reply::Deleted { existed } => Ok(existed),
            other => Err(failure(&other)),
        }
    }

    /// Sets a key if it is at the `expected` version (`None`: if it is absent). Returns the key's new version.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the key is at another version; otherwise as [`Client::put`].
    pub async fn compare_and_swap<K, V>(
        &self,
        key: impl IntoBytes<K>,
        expected: Option<Version>,
        value: impl IntoBytes<V>,
    ) -> Result<Version, Error> {
        self.swap(bytes_of(key), expected, bytes_of(value), None).await
    }

    /// [`Client::compare_and_swap`] to a value that expires after `ttl`.
    ///
    /// # Errors
    /// As [`Client::compare_and_swap`].
    pub async fn compare_and_swap_with_ttl<K, V>(
        &self,
        key: impl IntoBytes<K>,
        expected: Option<Version>,
        value: impl IntoBytes<V>,
        ttl: Duration,
    ) -> Result<Version, Error> {
        self.swap(bytes_of(key), expected, bytes_of(value), Some(ttl)).await
    }

    async fn swap(
        &self,
        key: Vec<u8>,
        expected: Option<Version>,
        value: Vec<u8>,
        ttl: Option<Duration>,
    ) -> Result<Version, Error> {
        let operation = Operation::CompareAndSwap { key, expected, value, ttl_ms: ttl.map(ttl_ms) };
        self.internal().write(operation).await.and_then(version)
    }

    /// Changes the value of a key if it is at the `expected` version. Keeps the key's time to live. Returns its new
    /// version.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the key is at another version or absent; otherwise as [`Client::put`].
    pub async fn compare_and_replace<K, V>(
        &self,
        key: impl IntoBytes<K>,
        expected: Version,
        value: impl IntoBytes<V>,
    ) -> Result<Version, Error> {
        let operation = Operation::CompareAndReplace { key: bytes_of(key), expected, value: bytes_of(value) };
        self.internal().write(operation).await.and_then(version)
    }

    /// Deletes a key if it is at the `expected` version.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the key is at another version or absent; otherwise as [`Client::delete`].
    pub async fn compare_and_delete<K>(
        &self,
        key: impl IntoBytes<K>,
        expected: Version,
    ) -> Result<(), Error> {
        let key = bytes_of(key);
        match self.internal().write(Operation::CompareAndDelete { key, expected }).await? {
            Reply::Deleted { .. } => Ok(()),
            other => Err(failure(&other)),
        }
    }

    /// Adds to a key that holds a decimal integer (absent: 0) and returns the sum. Keeps the key's time to live.
    ///
    /// # Errors
    /// [`Error::NotAnInteger`] if the key holds something else; otherwise as [`Client::put`].
    pub async fn increment<K>(&self, key: impl IntoBytes<K>, by: i64) -> Result<i64, Error> {
        let key = bytes_of(key);
        match self.internal().write(Operation::Increment { key, by }).await? {
            Reply::Incremented { value, .. } => Ok(value),
            other => Err(failure(&other)),
        }
    }

    /// Sets a key to expire after `ttl`, or never. Returns the key's new version.
    ///
    /// # Errors
    /// [`Error::NotFound`] if the key is absent; otherwise as [`Client::put`].
    pub async fn expire<K>(&self, key: impl IntoBytes<K>, ttl: Option<Duration>) -> Result<Version, Error> {
        let key = bytes_of(key);
        let ttl_ms = ttl.map(ttl_ms);
        self.internal().write(Operation::Expire { key, ttl_ms }).await.and_then(version)
    }

    /// Streams all keys that begin with `prefix` (empty: all), in byte order.
    ///
    /// A scan is not a snapshot: each page of each partition is linearizable by itself. A key that exists during the
    /// whole scan is returned exactly once. The deadline applies to each page. The stream ends after its first error.
    /// It fetches little at first, and more the longer you read. [`Client::scan_atomic`] reads at one moment.
    pub fn scan<P>(&self, prefix: impl IntoBytes<P>) -> Entries {
        self.scan_after(prefix, Vec::new())
    }

    /// [`Client::scan`], but only the keys after `after`: continues a scan that has ended there.
    pub fn scan_after<P, A>(&self, prefix: impl IntoBytes<P>, after: impl IntoBytes<A>) -> Entries {
        listing::sorted(
            self.clone(),
            bytes_of(prefix),
            ListOptions { after: bytes_of(after), ..ListOptions::default() },
        )
    }

    /// Waits until a key exists in a version other than `seen` (`None`: until it exists) and returns it, or `None` at
    /// the deadline. A delete alone does not end the wait. It is cancel safe.
    ///
    /// # Errors
    /// If no node could be asked.
    pub async fn wait_for_change<K>(
        &self,
        key: impl IntoBytes<K>,
        seen: Option<Version>,
    ) -> Result<Option<Entry>, Error> {
        let key = bytes_of(key);
        let begun = self.internal().now();
        let first = self.wait_once(key.clone(), seen).await?;
        let left = self.options.deadline.saturating_sub(self.internal().now().since(begun));
        match (first, seen) {
            // Deleted: any new version is a change.
            (None, Some(_)) if !left.is_zero() => self.with_deadline(left).wait_once(key, None).await,
            (first, _) => Ok(first),
        }
    }

    async fn wait_once(&self, key: Vec<u8>, seen: Option<Version>) -> Result<Option<Entry>, Error> {
        let watch = Watch::Key { key, seen };
        watch.check()?;
        Wait::new(self, watch).run().await?.entry()
    }
}
