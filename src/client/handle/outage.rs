//! Makes an outage part of a wait.

use std::time::Duration;

use tokio::time::sleep;

use super::Client;
use roundtable_core::future::Boxed;
use roundtable_core::log::warn;
use roundtable_core::time::Timestamp;

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

impl Client {
    /// Repeats an idempotent step while it fails with an outage, and begins no attempt after `until`. Each attempt runs to
    /// its end, so the last failure names the cause.
    pub(crate) async fn through_outages<'a, T, E: std::fmt::Display>(
        &self,
        until: Timestamp,
        is_outage: fn(&E) -> bool,
        step: impl Fn() -> Boxed<'a, Result<T, E>>,
    ) -> Result<T, E> {
        let mut has_warned = false;
        loop {
            match step().await {
                Err(cause) if is_outage(&cause) && self.now() + PAUSE < until => {
                    if !std::mem::replace(&mut has_warned, true) {
                        warn!(%cause, "waiting until the swarm serves again");
                    }
                }
                result => return result,
            }
            sleep(PAUSE).await;
        }
    }
}
