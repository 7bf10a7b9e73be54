//! The maintenance lock, which lets only one `stop --when-safe`, `leave` or `remove` run at a time. Each checks the
//! swarm and then changes it, so two at once would both count on the node that the other takes away.
//!
//! It is an ordinary lock. So it works with the nodes of every release, and a command that is killed gives it up with
//! its lease.

use std::time::Duration;

use tokio::time::sleep;

use crate::connect::Client;
use crate::output::render::note;
use roundtable_client::{Error, LockError, LockGuard};

const LOCK: &str = "roundtable/maintenance";
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// What a command waits for while another has the lock.
pub(crate) const OTHER_MAINTENANCE: &str = "another `stop`, `leave` or `remove` is in progress";

#[must_use]
pub(crate) struct MaintenanceLock(Option<LockGuard>);

impl MaintenanceLock {
    /// No lock, for a command that needs none.
    pub(crate) fn none() -> Self {
        Self(None)
    }

    pub(crate) async fn try_take(client: &Client) -> Result<Self, LockError> {
        Ok(Self(Some(client.lock(LOCK).try_acquire().await?)))
    }

    /// Waits for other commands. `leave` and `remove` must also work in a swarm that grants no lock, and the members
    /// carry them out only as far as quorums allow. So they go on without the lock if they must.
    pub(crate) async fn take_if_possible(client: &Client) -> Self {
        let mut has_told = false;
        loop {
            match Self::try_take(client).await {
                Ok(lock) => return lock,
                Err(LockError::NotAcquired { ahead: 1.. }) => {}
                // No other command gets the lock either.
                Err(LockError::NotAcquired { ahead: 0 } | LockError::Store(Error::NoQuorum)) => {
                    return Self::none();
                }
                Err(error) => {
                    note(&format!("going on, although another node may stop or leave now (lock {error})"));
                    return Self::none();
                }
            }
            if !std::mem::replace(&mut has_told, true) {
                note(&format!("waiting: {OTHER_MAINTENANCE}"));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    pub(crate) fn is_held(&self) -> bool {
        self.0.as_ref().is_some_and(LockGuard::is_held)
    }

    pub(crate) async fn release(self) {
        if let Some(guard) = self.0 {
            // If that fails, the lock ends with its lease.
            let _ = guard.release().await;
        }
    }
}
