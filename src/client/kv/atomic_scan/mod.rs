//! Lists the keys with a prefix as they were at one moment, also while they change.
//!
//! **Method.** In a *round*, the reader asks every partition's leader which keys have changed since its previous
//! response, and gets their present state. The first round only lets the leaders begin a record. Then the reader lists
//! the keys once, and continues with rounds. A partition whose leader doesn't know the changes is listed again; that
//! follows a failover, a split, a flush or an overflow of the record. The listing ends with a *quiet* round: each
//! leader says that no key was written since its previous response, and that no prepared transaction would change one.
//! If a few rounds are not quiet, the reader takes a short lease that holds the writers back (`prefix_leases` in
//! `src/replication/group`).
//!
//! **Proof.** The reader's copy of a partition is its pages, overwritten by the changes that came later than the response
//! before the first page. After a response that follows the last page, the copy equals the state that the leader had
//! applied then: a key that has not changed since that earlier response is right in its page, and every other key has come
//! with its latest state.
//!
//! Let T be the moment at which the quiet round begins. Each leader's previous response lies before T, and its quiet one
//! is a linearizable read after T, in the same term. No key was written in between, so each copy is the partition's
//! applied state at T. It remains to show that no transaction is applied only in part at T. A part that is applied by T
//! belongs to a transaction that has committed by T, so all its other parts were prepared by then. If one of those changes
//! a listed key and is not applied at T, then it is either still prepared at its leader's quiet response, or was applied
//! in between. In both cases the response is not quiet. Nothing here depends on the lease.
//!
//! **Exception.** Each partition expires keys by its own clock, and an expiry doesn't keep a round from being quiet.
//!
//! - `attempt`: the rounds;
//! - `runs`: the reader's copy;
//! - `spool`: a place for a copy of any size.

mod attempt;
mod runs;
mod spool;

pub use runs::{Item, Listing, Storage};
pub use spool::{ListingError, ListingSpool};

use super::listing::ListBudget;
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::handle::{Client, Error, InternalClient, Outcome};
use attempt::{Attempt, Stop};
use roundtable_net::future::boxed;
use roundtable_state_machine::{Database, Entry, PageSize};

/// The most bytes of keys and values that [`Client::scan_atomic`] returns.
pub const MAX_ATOMIC_SCAN_BYTES: usize = 64 * 1024 * 1024;

/// Why [`Client::scan_atomic`] has no listing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScanError {
    /// The keys kept changing until the deadline: their writers could not be held back for long enough.
    #[error("conflict: the keys with this prefix kept changing")]
    KeptChanging,
    /// No key with the prefix is known to have changed, but the leaders kept losing their record of changes.
    #[error("no listing was confirmed: during each, a leader changed, or thousands of keys were written")]
    Unconfirmed,
    /// The keys and values take more than 64 MiB.
    #[error("the keys with this prefix are too large to be listed at one moment")]
    TooLarge,
    /// A request has failed.
    #[error(transparent)]
    Store(#[from] Error),
}

impl ScanError {
    /// Always [`Outcome::NotApplied`]: a scan changes nothing.
    pub fn outcome(&self) -> Outcome {
        Outcome::NotApplied
    }

    /// As [`Error::is_retryable`].
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::KeptChanging | Self::Unconfirmed => true,
            Self::TooLarge => false,
            Self::Store(error) => error.is_retryable(),
        }
    }
}

/// What a listing of one moment is to contain.
#[derive(Debug)]
pub struct Wanted {
    /// The common prefix of the keys.
    pub prefix: Vec<u8>,
    /// `None`: all databases.
    pub database: Option<Database>,
    /// The caller needs only the first so many keys of database 0. It may get more.
    pub limit: Option<usize>,
    /// Keys with the same [`Wanted::level_of`] count once towards the limit.
    pub separator: Option<Vec<u8>>,
    /// The caller needs no values.
    pub names_only: bool,
    /// The memory for pages in flight.
    pub budget: ListBudget,
}

impl Wanted {
    /// All keys of database 0 with a prefix, and their values.
    pub fn prefix(prefix: &[u8]) -> Self {
        Self {
            prefix: prefix.to_vec(),
            database: Some(Database::FIRST),
            limit: None,
            separator: None,
            names_only: false,
            budget: ListBudget::default(),
        }
    }

    /// A key up to the end of the first separator that follows the prefix.
    pub fn level_of<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        let Some(separator) = &self.separator else { return key };
        let found = key[self.prefix.len()..].windows(separator.len()).position(|part| part == separator);
        found.map_or(key, |at| &key[..self.prefix.len() + at + separator.len()])
    }
}

/// # Listings of one moment
impl Client {
    /// All keys that begin with `prefix` (empty: all), in byte order, as they were at one moment during the call. So it
    /// shows each transaction whole or not at all. Only keys that expire meanwhile may go at different moments.
    ///
    /// It lists the keys, and then fetches those that have changed meanwhile. If they keep changing, it holds their
    /// writers back for about two round trips. It is linearizable even for a [stale](Client::stale) client.
    ///
    /// # Errors
    /// [`ScanError::TooLarge`] beyond 64 MiB. [`ScanError::KeptChanging`] if the deadline passes once more after the keys
    /// were listed.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// for (key, entry) in client.scan_atomic("db/").await? {
    ///     println!("{} = {}", key.escape_ascii(), entry.value.escape_ascii());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn scan_atomic<P>(
        &self,
        prefix: impl IntoBytes<P>,
    ) -> Result<Vec<(Vec<u8>, Entry)>, ScanError> {
        let client = self.clone();
        let wanted = Wanted::prefix(&bytes_of(prefix));
        let listing = boxed(client.internal().list_at_one_moment(&wanted, InMemory::default)).await;
        let mut all = Vec::new();
        let mut bytes = 0;
        for found in listing? {
            let (key, entry) = found?;
            bytes += PageSize::of_entry(&key.name, entry.value.len());
            if bytes > MAX_ATOMIC_SCAN_BYTES {
                return Err(ScanError::TooLarge);
            }
            all.push((key.name, entry));
        }
        Ok(all)
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// Lists the keys that this client can show, as they were at one moment. `storage` makes an empty place for them.
    pub async fn list_at_one_moment<S: Storage>(
        self,
        wanted: &Wanted,
        storage: impl Fn() -> S,
    ) -> Result<Listing<S>, S::Error> {
        let mut limit = wanted.limit;
        loop {
            let attempt = Attempt::new(self.client, wanted, limit, storage()).await?;
            match boxed(attempt.run()).await {
                Ok(()) => return attempt.finish(),
                Err(Stop::TooFew { listed }) => limit = Some(listed.saturating_mul(2)),
                Err(Stop::Failed(error)) => return Err(error),
            }
        }
    }
}

/// Keeps the listing of [`Client::scan_atomic`].
#[derive(Debug, Default)]
struct InMemory {
    bytes: usize,
}

impl Storage for InMemory {
    type Block = Vec<Item>;
    type Error = ScanError;

    fn keep(&mut self, items: Vec<Item>, bytes: usize) -> Result<Vec<Item>, ScanError> {
        self.bytes += bytes;
        // The second half is for keys that are fetched again.
        if self.bytes > 2 * MAX_ATOMIC_SCAN_BYTES { Err(ScanError::TooLarge) } else { Ok(items) }
    }

    fn take(&mut self, block: Vec<Item>) -> Result<Vec<Item>, ScanError> {
        Ok(block)
    }
}
