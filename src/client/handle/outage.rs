//! Makes an outage part of a wait, and ends the wait in time.

use std::time::Duration;

use tokio::time::sleep;

use super::{Client, Error};
use roundtable_core::time::Timestamp;
use roundtable_net::future::Boxed;
use tracing::warn;

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// The last answer may come this long after the end of a wait.
const LATE: Duration = Duration::from_secs(1);
/// A long deadline tells of a slow link: then it may be late by the deadline divided by this.
const LATE_SHARE: u32 = 5;
/// However short a wait is, its first request has this long: the time in which a leader that hangs is replaced.
const FAILOVER: Duration = Duration::from_secs(3);

/// Tells the user once that a wait has met an outage.
#[derive(Default)]
pub(crate) struct OutageNotice {
    is_given: bool,
}

impl OutageNotice {
    pub(crate) fn give(&mut self, cause: &dyn std::fmt::Display) {
        if !std::mem::replace(&mut self.is_given, true) {
            warn!(%cause, "waiting until the swarm serves again");
        }
    }
}

/// Lets a stream give one error for each outage.
#[derive(Default)]
pub(crate) struct Outage {
    is_reported: bool,
}

impl Outage {
    /// The error for the caller, if this failure begins an outage. Otherwise it pauses before the next attempt.
    pub(crate) async fn report(&mut self, error: Error) -> Option<Error> {
        if std::mem::replace(&mut self.is_reported, true) {
            sleep(PAUSE).await;
            return None;
        }
        Some(if error.is_retryable() { error } else { Error::TimedOut })
    }

    /// The caller has the latest state again.
    pub(crate) fn end(&mut self) {
        self.is_reported = false;
    }
}

impl Client {
    /// The end of a wait that begins now. `None`: there is no wait, and a request has its usual deadline.
    pub(crate) fn end_of(&self, wait: Duration) -> Option<Timestamp> {
        (!wait.is_zero()).then(|| self.internal().now() + wait)
    }

    /// A clone whose next request ends soon after the [end of a wait](Self::end_of).
    pub(crate) fn ending_at(&self, end: Option<Timestamp>) -> Self {
        let Some(end) = end else { return self.clone() };
        let limit = end
            .since(self.internal().now())
            .saturating_add(LATE.max(self.internal().deadline() / LATE_SHARE));
        // A missing leader gets twice the quorum wait. The call must give up before its deadline, which could cut off an
        // answer, and so turn a refusal into an unknown outcome.
        self.with_deadline(limit.min(self.internal().deadline()))
            .with_quorum_wait(self.options.timeout.min(limit / 3))
    }

    /// Repeats an idempotent step while it fails with an outage, until the [end of a wait](Self::end_of). The step gets a
    /// client that keeps to that end, and is never cancelled, so the last failure names the cause.
    pub(crate) async fn through_outages<'a, T, E: std::fmt::Display>(
        &self,
        end: Option<Timestamp>,
        is_outage: fn(&E) -> bool,
        step: impl Fn(Self) -> Boxed<'a, Result<T, E>>,
    ) -> Result<T, E> {
        let mut notice = OutageNotice::default();
        let mut step_end = end.map(|end| end.max(self.internal().now() + FAILOVER - LATE));
        loop {
            match step(self.ending_at(std::mem::replace(&mut step_end, end))).await {
                Err(cause)
                    if is_outage(&cause) && end.is_some_and(|end| self.internal().now() + PAUSE < end) =>
                {
                    notice.give(&cause);
                }
                result => return result,
            }
            sleep(PAUSE).await;
        }
    }
}
