//! The retries of one request: its deadline, its backoff, and the error with which it ends.
//!
//! The error says whether the request may have been applied. Once the response to one attempt is lost, no later refusal
//! can rule that out.

use std::time::Duration;

use rand::RngExt;

use super::router::Router;
use crate::handle::Error;
use roundtable_core::backoff::Backoff;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;

/// The backoff before the first retry. It doubles up to [`MAX_BACKOFF`].
const MIN_BACKOFF: Duration = Duration::from_millis(5);
/// The longest backoff before a retry.
pub(super) const MAX_BACKOFF: Duration = Duration::from_millis(200);

/// The state of a request's retries: its deadline, its backoff, and what earlier attempts have shown.
pub(super) struct Retries {
    pub(super) deadline: Timestamp,
    /// How long an attempt waits for its response, so that a silent node doesn't use up the whole deadline.
    pub(super) attempt_timeout: Duration,
    pub(super) backoff: Backoff,
    /// Why the last attempt failed.
    pub(super) last_error: Error,
    /// Whether the request may have been applied, because an attempt that changes something was sent and got no
    /// response.
    pub(super) maybe_applied: bool,
}

impl Retries {
    pub(super) fn new(deadline: Timestamp, attempt_timeout: Duration) -> Self {
        Self {
            deadline,
            attempt_timeout,
            backoff: Backoff::new(MIN_BACKOFF, MAX_BACKOFF),
            last_error: Error::Unreachable,
            maybe_applied: false,
        }
    }

    /// The error to report after a final refusal: the refusal's own, unless an earlier attempt may have been applied.
    pub(super) fn failure(&self, refusal: Error) -> Error {
        if self.maybe_applied { Error::Unknown } else { refusal }
    }

    /// The error to report when the time for retries is over. If another swarm has replaced the client's own, the
    /// `replacement_error` says so.
    pub(super) fn give_up(&self, replacement_error: Option<Error>) -> Error {
        self.failure(replacement_error.unwrap_or_else(|| self.last_error.clone()))
    }

    /// How long to sleep before the next attempt: the backoff less a random part, and no more than is `remaining`.
    pub(super) fn next_delay(&mut self, router: &Router, remaining: Duration) -> Duration {
        let jitter = lock(&router.rng).random_range(0.5..1.0);
        self.backoff.advance().mul_f64(jitter).min(remaining)
    }
}
