//! Lists the keys with a prefix as they were at one moment. It writes nothing, and holds no writer back.
//!
//! **Method.** *Mark, list, check.* Every partition's leader begins to record its changes, as for a watch. When all have
//! answered, any listing runs, with linearizable reads. Then every leader says whether a key with the prefix has changed.
//!
//! **Proof.** Let T lie between the last mark and the first page. If no key has changed in a partition between its mark and
//! its check, its pages show it as it was at T. A transaction that was committed at T may have a part that is not applied
//! yet. That part holds its keys, also those that it will create, and a page waits for them. So the part is applied before
//! the check, which then fails. A new leader, a split, a flush and an overflow of the record fail the check too.
//!
//! **Exception.** Each partition expires keys by its own clock.

use std::fmt;
use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, join, select};
use futures::{Stream, TryStreamExt as _};
use rand::RngExt as _;
use tokio::time::sleep;

use super::watch::linearizable;
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::handle::{Client, Error, Outcome};
use crate::routing::call::{CallOutcome, Wait, unexpected};
use crate::routing::map::PartitionRef;
use roundtable_core::backoff::Backoff;
use roundtable_core::future::{boxed, try_join_all};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::state_machine::{Answer, Entry, PageSize, Position, Watch};
use roundtable_core::sync::lock;
use roundtable_core::wire::Rpc;

/// The most bytes of keys and values that an atomic scan keeps in memory.
pub const MAX_ATOMIC_SCAN_BYTES: usize = 64 * 1024 * 1024;
/// Partitions that are marked or checked at the same time.
const CONCURRENT_PARTITIONS: usize = 64;
/// A leader says that nothing has changed when a wait ends, so a check asks for this one first, which is sent as 0 ms.
const SHORTEST_WAIT: Duration = Duration::from_micros(500);
/// The longest wait that a request asks for. A mark is answered before its wait ends.
const LONGEST_WAIT: Duration = Duration::from_millis(250);
/// Time between two checks during a listing. A leader ends a record that nobody asks for, and forgets its oldest changes.
const RENEWAL: Duration = Duration::from_secs(2);
/// The pauses between attempts, less a random part.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(50));
/// Attempts that a scan makes even if they take longer than its deadline.
const MIN_ATTEMPTS: usize = 2;

/// Why [`Client::scan_atomic`] has no listing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScanError {
    /// No attempt found the prefix at rest before the deadline.
    #[error("conflict: the keys with this prefix kept changing")]
    KeptChanging,
    /// No key with the prefix is known to have changed, but no attempt could rule it out.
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

/// A [`ScanError`], with a key that has changed if the check has found one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanFailure {
    /// Why the scan has failed.
    pub error: ScanError,
    changed: Option<Vec<u8>>,
}

impl<E: Into<ScanError>> From<E> for ScanFailure {
    fn from(error: E) -> Self {
        Self { error: error.into(), changed: None }
    }
}

impl fmt::Display for ScanFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.changed {
            Some(key) => {
                write!(f, "{}, such as `{}`", self.error, String::from_utf8_lossy(key).escape_debug())
            }
            None => self.error.fmt(f),
        }
    }
}

/// # Listings of one moment
impl<R: Rpc> Client<R> {
    /// All keys that begin with `prefix` (empty: all), in byte order, as they were at one moment during the call. So it
    /// shows each transaction whole or not at all. Only keys that expire meanwhile may go at different moments.
    ///
    /// It lists the keys, and repeats that if one has changed meanwhile. It holds no writer back, so it needs a prefix that
    /// rests for as long as a [`Client::scan`] takes. It is linearizable even for a [stale](Client::stale) client.
    ///
    /// # Errors
    /// [`ScanError::KeptChanging`] at the deadline, but not before the second attempt. [`ScanError::TooLarge`] beyond
    /// 64 MiB.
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
        let client = self.erased();
        let prefix = bytes_of(prefix);
        let list = |reader: Client| collect_listing(reader.scan(&prefix), |entry: &Entry| entry.value.len());
        boxed(client.at_one_moment(&prefix, list)).await.map_err(|failure| failure.error)
    }
}

impl Client {
    /// Repeats a listing of this prefix until it is of one moment. `list` must read with the client that it gets.
    #[doc(hidden)]
    pub async fn at_one_moment<T, E: From<ScanFailure>, F: Future<Output = Result<T, E>>>(
        &self,
        prefix: &[u8],
        mut list: impl FnMut(Client) -> F,
    ) -> Result<T, E> {
        let reader = linearizable(self.clone());
        let until = self.now() + self.deadline();
        let mut pauses = PAUSES;
        let mut attempts = 0;
        let mut cause = ScanFailure::from(ScanError::Unconfirmed);
        loop {
            let marks = Marks::set(self, prefix);
            let (marks, listed) = if planted(Mutation::ListingBeforeLastMark) {
                let (marks, listed) = join(marks, list(reader.clone())).await;
                (marks.map_err(ScanFailure::from)?, Ok(listed))
            } else {
                let mut marks = marks.await.map_err(ScanFailure::from)?;
                let listed = marks.during(list(reader.clone())).await;
                (marks, listed)
            };
            let checked = match listed {
                Ok(listed) => {
                    let listed = listed?;
                    marks.check().await.map(|()| listed)
                }
                Err(doubt) => Err(doubt),
            };
            match checked {
                Ok(listed) => return Ok(listed),
                Err(failure) => match failure.error {
                    ScanError::KeptChanging => cause = failure,
                    ScanError::Unconfirmed => {}
                    _ => return Err(failure.into()),
                },
            }
            attempts += 1;
            if attempts >= MIN_ATTEMPTS && self.now() >= until {
                return Err(cause.into());
            }
            let jitter = lock(&self.shared.router.rng).random_range(0.5..1.0);
            sleep(pauses.advance().mul_f64(jitter)).await;
        }
    }
}

/// Keeps a listing in memory, up to [`MAX_ATOMIC_SCAN_BYTES`].
///
/// # Errors
/// If the listing fails, or is too large.
pub async fn collect_listing<V>(
    entries: impl Stream<Item = Result<(Vec<u8>, V), Error>>,
    value_bytes: fn(&V) -> usize,
) -> Result<Vec<(Vec<u8>, V)>, ScanFailure> {
    let mut entries = pin!(entries);
    let mut all = Vec::new();
    let mut bytes = 0;
    while let Some((key, value)) = entries.try_next().await? {
        bytes += PageSize::of_entry(&key, value_bytes(&value));
        if bytes > MAX_ATOMIC_SCAN_BYTES {
            return Err(ScanError::TooLarge.into());
        }
        all.push((key, value));
    }
    Ok(all)
}

/// The marks of one attempt.
#[derive(Debug)]
pub struct Marks {
    client: Client,
    prefix: Vec<u8>,
    /// In each partition, no key with the prefix has changed between its mark and this position.
    positions: Vec<(PartitionRef, Position)>,
}

impl Marks {
    /// Lets every partition record its changes. The listing may begin when this has returned.
    ///
    /// # Errors
    /// If a partition doesn't answer.
    pub async fn set(client: &Client, prefix: &[u8]) -> Result<Self, Error> {
        Watch::Prefix { prefix: prefix.to_vec(), after: None }.check()?;
        let client = linearizable(client.of_all_kinds());
        let mut marks = Self { client, prefix: prefix.to_vec(), positions: Vec::new() };
        marks.positions = marks.mark_all().await?;
        Ok(marks)
    }

    /// Runs the listing, and keeps the marks alive.
    ///
    /// # Errors
    /// As soon as the check is sure to fail. The listing is dropped then.
    pub async fn during<T>(&mut self, listing: impl Future<Output = T>) -> Result<T, ScanFailure> {
        let renew = async {
            loop {
                sleep(RENEWAL).await;
                match self.later_positions().await {
                    Ok(positions) => self.positions = positions,
                    // The pages may fill a slow link. The last check decides.
                    Err(ScanFailure { error: ScanError::Store(_), .. }) => {}
                    Err(doubt) => return doubt,
                }
            }
        };
        match select(pin!(listing), pin!(renew)).await {
            Either::Left((listed, _)) => Ok(listed),
            Either::Right((doubt, _)) => Err(doubt),
        }
    }

    /// Confirms that a listing that has ended by now is of one moment.
    ///
    /// # Errors
    /// If it may not be.
    pub async fn check(self) -> Result<(), ScanFailure> {
        self.later_positions().await.map(drop)
    }

    async fn mark_all(&self) -> Result<Vec<(PartitionRef, Position)>, Error> {
        let mark = |partition| async move {
            match self.ask(partition, None, LONGEST_WAIT).await {
                Ok(Answer::Changes { position, .. }) => Ok((partition, Some(position))),
                Ok(_) => Err(unexpected()),
                Err(Error::Split) => Ok((partition, None)),
                Err(error) => Err(error),
            }
        };
        let mut unmarked: Vec<_> = self.client.known_view().await?.partitions().collect();
        let mut positions = Vec::new();
        while !unmarked.is_empty() {
            let round = std::mem::take(&mut unmarked).into_iter().map(mark);
            for (partition, position) in try_join_all(CONCURRENT_PARTITIONS, round).await? {
                match position {
                    Some(position) => positions.push((partition, position)),
                    None => unmarked.extend(partition.halves()?),
                }
            }
        }
        Ok(positions)
    }

    /// The present position of each partition, if no key with the prefix has changed.
    async fn later_positions(&self) -> Result<Vec<(PartitionRef, Position)>, ScanFailure> {
        let check = |(partition, after)| async move {
            match self.ask(partition, Some(after), SHORTEST_WAIT).await {
                Ok(Answer::Changes { position, changes: Some(changes) }) => match changes.first() {
                    None => Ok((partition, position)),
                    Some((key, _)) => {
                        Err(ScanFailure { error: ScanError::KeptChanging, changed: Some(key.to_vec()) })
                    }
                },
                Ok(Answer::Changes { changes: None, .. }) | Err(Error::Split | Error::Dissolved) => {
                    Err(ScanError::Unconfirmed.into())
                }
                Ok(_) => Err(unexpected().into()),
                Err(error) => Err(error.into()),
            }
        };
        try_join_all(CONCURRENT_PARTITIONS, self.positions.iter().copied().map(check)).await
    }

    /// Asks for the changes after a position, until the leader answers. A wait that ends without an answer proves nothing:
    /// the leader may not have confirmed its lead yet, or may be between the pieces of a transaction.
    async fn ask(
        &self,
        partition: PartitionRef,
        after: Option<Position>,
        first_wait: Duration,
    ) -> Result<Answer, Error> {
        let watch = Watch::Prefix { prefix: self.prefix.clone(), after };
        let mut call = Wait::at(&self.client, partition, watch);
        let mut waits = Backoff::new(first_wait, LONGEST_WAIT);
        loop {
            match (call.run_slice(waits.advance()).await?, after) {
                (CallOutcome::Unchanged, Some(position)) if planted(Mutation::UnchangedIsClean) => {
                    return Ok(Answer::Changes { position, changes: Some(Vec::new()) });
                }
                (CallOutcome::Unchanged, _) => {}
                (outcome, _) => return outcome.answer(),
            }
        }
    }
}
