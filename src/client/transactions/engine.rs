//! Reads, computes, commits, and tries again: the one loop of all transactions.
//!
//! The caller's function reads keys and returns a [`Draft`]. The engine commits that if nothing that was read has
//! changed. Otherwise it takes key leases on the draft's keys, and calls the function again. So a transaction that
//! meets no other pays nothing for leases, and one that does mostly succeeds at its second attempt.
//!
//! The engine returns when it holds no key lease and no lock, so the process may end then. If its future is dropped, a
//! task releases them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rand::RngExt as _;

use super::commit::Results;
use super::key_leases::KeyLeases;
use super::{LockGrant, TransactionError};
use crate::handle::{Client, Error, InternalClient};
use roundtable_core::backoff::Backoff;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::future::{Boxed, Yielder, boxed};
use roundtable_state_machine::{Condition, Key, LeaseMode, logged};
use roundtable_wire::Consistency;

/// First pause after an attempt that failed in spite of its key leases; doubles up to [`MAX_PAUSE`].
const MIN_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(100);
/// No further attempt begins in this last part of the deadline: it would end as unknown.
const RESERVE_SHARE: u32 = 20;
/// A key lease lasts this long, and twice as long as the last attempt on top of that.
const MIN_KEY_LEASE: Duration = Duration::from_millis(500);
/// A leader grants a key lease for 5 s at most. A longer one is renewed this often.
const RENEWAL: Duration = Duration::from_secs(2);
/// Without key leases, a second look may take this much longer than the reads: some key of many may always be locked.
const LOOK_SLACK: Duration = Duration::from_millis(250);
/// After this many conflicts, a read-only transaction goes through the log instead of reading its keys a second time.
/// For an absent key, that second look can fail because other keys were created.
const MAX_LOOKS: u32 = 3;
/// Number of marks in [`ContendedKeys`].
const MARKS: usize = 256;
/// How long a client remembers a conflict at a key.
const MARKED: Duration = Duration::from_millis(500);

/// What one attempt wants to commit.
#[derive(Debug, Default)]
pub struct Draft {
    /// What must hold for the commit.
    pub conditions: Vec<(Key, Condition)>,
    /// The number of conditions, from the first on, that are the user's: if one fails, so does the transaction. The
    /// others check what was read, and only cause a retry.
    pub required: usize,
    /// What the commit does to each key.
    pub changes: Vec<(Key, logged::Change)>,
    /// Where the conditions come from.
    pub basis: Basis,
    /// Time that it gets beyond the deadline, for its size.
    pub extra_time: Duration,
    /// It commits only while this grant holds its lock.
    pub grant: Option<Arc<LockGrant>>,
}

/// Where the conditions of a draft come from.
#[derive(Debug, Default, PartialEq, Eq)]
pub enum Basis {
    /// Some are not from a read, so only the log can check them.
    #[default]
    Unread,
    /// All are from reads.
    Reads,
    /// From a single read in this attempt, so they held at one moment.
    OneRead,
    /// The key of this name changed while it was read. The draft is incomplete.
    Outdated(Vec<u8>),
}

impl Draft {
    fn keys(&self) -> impl Iterator<Item = (&[u8], LeaseMode)> {
        let changed = self.changes.iter().map(|(key, _)| (&key.name[..], LeaseMode::Exclusive));
        changed.chain(self.conditions.iter().map(|(key, _)| (&key.name[..], LeaseMode::Shared)))
    }
}

/// The attempts at one transaction.
#[expect(missing_debug_implementations, reason = "only the other crates of the workspace use it")]
pub struct Engine {
    client: Client,
    deadline: Timestamp,
    extra_time: Duration,
    max_attempts: u32,
    /// Longest wait for the key leases of an attempt.
    lease_timeout: Duration,
    may_stage: bool,
    key_leases: KeyLeases,
    /// The keys on which the next attempt needs key leases.
    wanted: BTreeMap<Vec<u8>, LeaseMode>,
    /// How long the last attempt wanted them.
    lease_time: Duration,
    /// The next attempt has its key leases.
    has_key_leases: bool,
    /// Attempts that other clients have spoilt.
    lost: u32,
    /// When the last attempt began.
    began: Timestamp,
}

impl Engine {
    /// Tries until the client's deadline.
    pub fn new(client: &Client) -> Self {
        let client = client.with(|options| options.consistency = Consistency::Linearizable);
        Self {
            deadline: client.internal().now() + client.internal().deadline(),
            extra_time: Duration::ZERO,
            max_attempts: u32::MAX,
            lease_timeout: Duration::MAX,
            may_stage: false,
            key_leases: KeyLeases::new(&client),
            wanted: BTreeMap::new(),
            lease_time: Duration::ZERO,
            has_key_leases: false,
            lost: 0,
            began: client.internal().now(),
            client,
        }
    }

    /// Gives up after so many attempts.
    #[must_use]
    pub fn with_attempts(self, max_attempts: u32) -> Self {
        Self { max_attempts, ..self }
    }

    /// Gives up if it must wait longer than this for key leases.
    #[must_use]
    pub fn with_lease_timeout(self, lease_timeout: Duration) -> Self {
        Self { lease_timeout, ..self }
    }

    /// Sends a transaction in pieces if it exceeds the limits of one log entry.
    #[must_use]
    pub fn staging(self) -> Self {
        Self { may_stage: true, ..self }
    }

    /// Takes key leases on these keys for all further attempts.
    pub fn lease_keys<'k>(&mut self, keys: impl IntoIterator<Item = (&'k [u8], LeaseMode)>) {
        for (name, mode) in keys {
            let wanted = self.wanted.entry(name.to_vec()).or_insert(mode);
            *wanted = mode.max(*wanted);
        }
    }

    /// Whether another client has spoilt an attempt.
    pub fn has_lost(&self) -> bool {
        self.lost > 0
    }

    /// Returns the value of the last attempt, with the outcome of its commit.
    ///
    /// # Errors
    /// The function's, or why no further attempt could begin. Nothing has changed then.
    pub async fn run<T, E, F>(
        &mut self,
        mut compute: impl FnMut(Client) -> F,
    ) -> Result<(T, Result<Results, TransactionError>), E>
    where
        E: From<TransactionError>,
        F: Future<Output = Result<(T, Draft), E>>,
    {
        let result = loop {
            if let Err(error) = self.begin().await {
                break Err(error.into());
            }
            self.has_key_leases = false;
            let must_renew = self.lease_time > RENEWAL;
            let computed = tokio::select! {
                biased;
                computed = compute(self.client()) => computed,
                never = async { self.renew_key_leases().await }, if must_renew => match never {},
            };
            let (value, draft) = match computed {
                Ok(computed) => computed,
                Err(error) => break Err(error),
            };
            if let Some(outcome) = self.finish(draft).await {
                break Ok((value, outcome));
            }
        };
        if !self.key_leases.is_empty() {
            self.key_leases.end().await;
        }
        result
    }

    fn left(&self) -> Duration {
        (self.deadline + self.extra_time).since(self.client.internal().now())
    }

    fn client(&self) -> Client {
        self.client.with_deadline(self.left()).with(|options| {
            options.lease_holder = self.key_leases.holder();
            options.holds_keys = !self.key_leases.is_empty();
        })
    }

    /// Waits until the next attempt may begin.
    pub fn begin(&mut self) -> Boxed<'_, Result<(), TransactionError>> {
        boxed(async move {
            if self.wanted.is_empty() || self.has_key_leases {
                return Ok(());
            }
            self.lease_time = MIN_KEY_LEASE + self.client.internal().now().since(self.began) * 2;
            if self.lost >= self.max_attempts {
                return Err(TransactionError::Contended);
            }
            if self.lost > 1 {
                let pause = Backoff::new(MIN_PAUSE, MAX_PAUSE).after(self.lost - 2);
                let share = lock(&self.client.shared.router.rng).random_range(0.2..1.0);
                tokio::time::sleep(pause.mul_f64(share).min(self.left())).await;
            }
            let limit = self
                .left()
                .saturating_sub(self.client.internal().deadline() / RESERVE_SHARE)
                .min(self.lease_timeout);
            if limit.is_zero() {
                return Err(TransactionError::Contended);
            }
            match tokio::time::timeout(limit, self.key_leases.take(&self.wanted, self.lease_time)).await {
                Err(_) => return Err(TransactionError::Contended),
                Ok(Err(Error::NoQuorum)) => return Err(Error::NoQuorum.into()),
                // The attempt may succeed without key leases, or fail with an error of its own.
                Ok(_) => {
                    self.began = self.client.internal().now();
                    self.has_key_leases = true;
                }
            }
            Ok(())
        })
    }

    /// Keeps the key leases for as long as the attempt wanted them.
    fn renew_key_leases(&mut self) -> Boxed<'_, Infallible> {
        boxed(async move {
            while self.client.internal().now() + RENEWAL < self.began + self.lease_time {
                tokio::time::sleep(RENEWAL).await;
                // The attempt may succeed without them.
                drop(self.key_leases.take(&self.wanted, self.lease_time).await);
            }
            std::future::pending().await
        })
    }

    /// Commits a draft. `None`: nothing has changed, and another attempt is due.
    fn finish(&mut self, draft: Draft) -> Boxed<'_, Option<Result<Results, TransactionError>>> {
        boxed(async move {
            self.extra_time = self.extra_time.max(draft.extra_time);
            let first = draft.changes.first().map(|(key, _)| &key.name[..]);
            // The commit would probably fail, and its locks would hold up the holders of key leases.
            let queues = self.wanted.is_empty()
                && self.max_attempts > 1
                && first.is_some_and(|key| self.client.internal().is_contended(key));
            if let Basis::Outdated(name) = &draft.basis {
                self.lease_keys([(&name[..], LeaseMode::Exclusive)]);
                self.lost += 1;
            } else if !queues {
                match self.commit(&draft).await {
                    Err(TransactionError::Contended) => {}
                    Err(TransactionError::Condition { number, .. }) if number >= draft.required => {}
                    outcome => return Some(outcome),
                }
                self.lost += 1;
                if let Some(key) = first {
                    self.client.internal().note_contended(key);
                }
            }
            let mut yielder = Yielder::default();
            for (name, mode) in draft.keys().collect::<Vec<_>>() {
                self.lease_keys([(name, mode)]);
                yielder.after(name.len()).await;
            }
            None
        })
    }

    /// Ends a draft that changes nothing, and whose reads are confirmed. A grant that holds now also held during them.
    async fn end_reads(&self, draft: &Draft) -> Result<Results, TransactionError> {
        if let Some(grant) = &draft.grant {
            boxed(grant.check(&self.client())).await?;
        }
        Ok(Results::new())
    }

    async fn commit(&mut self, draft: &Draft) -> Result<Results, TransactionError> {
        let only_reads = draft.changes.is_empty();
        if only_reads && (draft.conditions.is_empty() || draft.basis == Basis::OneRead) {
            return self.end_reads(draft).await;
        }
        if only_reads && draft.basis == Basis::Reads && self.lost < MAX_LOOKS {
            let client = self.client();
            let limit =
                if self.wanted.is_empty() { client.internal().now().since(self.began) } else { self.left() };
            let confirmed = tokio::time::timeout(limit + LOOK_SLACK, client.confirm(&draft.conditions)).await;
            confirmed.map_err(|_| TransactionError::Contended)??;
            return self.end_reads(draft).await;
        }
        match self.client().commit(draft, self.may_stage).await {
            Ok((results, written)) => {
                self.key_leases.note_ended(&written);
                Ok(results)
            }
            // Nothing can have changed. Earlier attempts may have used up most of the time.
            Err(TransactionError::Store(Error::Unknown | Error::TimedOut)) if only_reads => {
                Err(if self.has_lost() { TransactionError::Contended } else { Error::TimedOut.into() })
            }
            Err(error) => Err(error),
        }
    }
}

/// When a client last had a conflict at each key, by the key's hash. A collision only costs a needless key lease.
pub(crate) struct ContendedKeys([AtomicU64; MARKS]);

impl Default for ContendedKeys {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

impl ContendedKeys {
    fn mark(&self, key: &[u8]) -> &AtomicU64 {
        &self.0[crc32c::crc32c(key) as usize % MARKS]
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// Whether this client has lately lost to others at a key.
    pub fn is_contended(self, key: &[u8]) -> bool {
        let mark = self.client.shared.contended.mark(key).load(Ordering::Relaxed);
        mark != 0 && self.now().as_micros() < mark
    }

    pub fn note_contended(self, key: &[u8]) {
        self.client.shared.contended.mark(key).store((self.now() + MARKED).as_micros(), Ordering::Relaxed);
    }
}
