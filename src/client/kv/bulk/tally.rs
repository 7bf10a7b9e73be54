//! Counts the keys that a call has written or deleted, and keeps its failure.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use super::batches::{BulkJob, BulkWrite, WriteOutcome};
use crate::handle::{Error, Outcome};
use crate::routing::call::unexpected;
use roundtable_core::sync::lock;
use roundtable_state_machine::Key;
use roundtable_state_machine::logged::Change;

/// A longer key is cut short in a message.
const MAX_SHOWN_BYTES: usize = 200;

/// Why [`Client::put_many`](crate::Client::put_many) or [`Client::delete_prefix`](crate::Client::delete_prefix) has
/// stopped, and how far it has come.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BulkError {
    /// How many pairs were certainly written, or how many keys deleted. They stay so.
    pub done: u64,
    /// The key that has failed. `None`: the failure isn't about one key.
    pub key: Option<Vec<u8>>,
    /// What went wrong. Where its documentation says "not applied", that is about the request that failed.
    pub cause: Error,
}

impl BulkError {
    /// Whether keys beyond [`done`](Self::done) may have been changed, or may still be. Otherwise that count is exact.
    pub fn may_have_done_more(&self) -> bool {
        self.cause.outcome() == Outcome::MayBeApplied
    }

    /// [`Outcome::NotApplied`] only if no key was changed, and none may still be.
    pub fn outcome(&self) -> Outcome {
        if self.done == 0 { self.cause.outcome() } else { Outcome::MayBeApplied }
    }

    /// As [`Error::is_retryable`]: nothing was changed, and the cause may pass. Otherwise a repeat writes some keys again,
    /// perhaps over what others have written since.
    pub fn is_retryable(&self) -> bool {
        self.outcome() == Outcome::NotApplied && self.cause.is_retryable()
    }

    fn shown_key(&self) -> Option<String> {
        Some(String::from_utf8_lossy(&shortened(self.key.as_ref()?)).into_owned())
    }
}

/// A key as a message shows it.
pub fn shortened(key: &[u8]) -> Vec<u8> {
    if key.len() > MAX_SHOWN_BYTES { [&key[..MAX_SHOWN_BYTES], b"..."].concat() } else { key.to_vec() }
}

/// Keeps a job's first failure, unless a later write may have been applied: the caller must learn of that one.
pub fn keep_failure<F>(kept: &mut Option<F>, failure: F, may_be_applied: bool) {
    if kept.is_none() || may_be_applied {
        *kept = Some(failure);
    }
}

impl fmt::Display for BulkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let done = self.done;
        let keys = if self.done == 1 { "key" } else { "keys" };
        let others =
            if self.may_have_done_more() { "others may be changed too" } else { "no other is changed" };
        write!(f, "stopped after {done} {keys}, and {others}: ")?;
        if let Some(key) = self.shown_key() {
            write!(f, "`{}`: ", key.escape_debug())?;
        }
        self.cause.fmt(f)
    }
}

impl fmt::Debug for BulkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BulkError")
            .field("done", &self.done)
            .field("key", &self.shown_key())
            .field("cause", &self.cause)
            .finish()
    }
}

impl std::error::Error for BulkError {}

/// A put or a delete without a condition.
pub(super) type KeyWrite = (Key, Change);

impl BulkWrite for KeyWrite {
    fn key(&self) -> &Key {
        &self.0
    }

    fn change(&self) -> &Change {
        &self.1
    }
}

/// The job of one call.
#[derive(Debug, Default)]
pub(super) struct KeyTally {
    done: AtomicU64,
    /// The key, if the failure is about one, and the cause.
    failure: Mutex<Option<(Option<Vec<u8>>, Error)>>,
}

impl KeyTally {
    pub(super) fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    pub(super) fn fail_at(&self, key: Option<Vec<u8>>, error: Error) {
        let may_be_applied = error.outcome() == Outcome::MayBeApplied;
        keep_failure(&mut lock(&self.failure), (key, error), may_be_applied);
    }

    pub(super) fn finish(self) -> Result<u64, BulkError> {
        let done = self.done();
        match self.failure.into_inner().unwrap_or_else(PoisonError::into_inner) {
            None => Ok(done),
            Some((key, cause)) => Err(BulkError { done, key, cause }),
        }
    }
}

impl BulkJob for KeyTally {
    type Write = KeyWrite;

    fn has_failed(&self) -> bool {
        lock(&self.failure).is_some()
    }

    fn record(&self, (key, _): &KeyWrite, outcome: WriteOutcome) {
        match outcome {
            WriteOutcome::Applied => _ = self.done.fetch_add(1, Ordering::Relaxed),
            WriteOutcome::WasAbsent | WriteOutcome::Unsent => {}
            WriteOutcome::Aborted(_) => self.fail_at(Some(key.name.clone()), unexpected()),
            WriteOutcome::Failed(error) => self.fail_at(Some(key.name.clone()), error),
        }
    }

    fn fail(&self, error: Error) {
        self.fail_at(None, error);
    }
}
