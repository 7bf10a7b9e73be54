//! Locks in swarms of older levels.
//!
//! **Below level 6** there is no lock delay. A client that follows its swarm into a restored one waits for a lease by itself.
//!
//! **Below level 5** a waiter's queue position has the lease of holding. A named claim must not queue there. Its
//! request may not withdraw it, so it would get the lock after its client has given up, and block it for a whole lease.
//! It tries again whenever the holders change instead, which is safe but not fair.

use std::time::Duration;

use super::{CLOCK_SLICE, ClaimTerms, Client, Error, LOCK_DELAY, LockError, ttl_ms};
use roundtable_core::state_machine::{LockMode, LockView, Operation, Reply, Watch};
use roundtable_core::time::Timestamp;
use tracing::warn;

impl Client {
    /// For how long a holder in the lost swarm may still trust its lock. It is likely to have the same lease.
    pub(super) fn lost_lease(&self, lease: Duration) -> Duration {
        self.shared.router.own.lost_at().map_or(Duration::ZERO, |at| (at + lease).since(self.now()))
    }

    /// Waits for the end of [`Client::lost_lease`], at most until `until`.
    pub(super) async fn outwait_lost_lease(
        &self,
        lease: Duration,
        until: Timestamp,
    ) -> Result<(), LockError> {
        if self.now() < until {
            warn!(left = ?self.lost_lease(lease), "{LOCK_DELAY}");
        }
        while !self.lost_lease(lease).is_zero() {
            self.check_open()?;
            if self.now() >= until {
                return Err(LockError::NotAcquired { ahead: 0 });
            }
            tokio::time::sleep(self.lost_lease(lease).min(until.since(self.now())).min(CLOCK_SLICE)).await;
        }
        Ok(())
    }

    /// Writes an operation of level 5. `None`: the swarm has a lower level, and nothing changed.
    pub(super) async fn write_if_known(&self, operation: Operation) -> Option<Result<Reply, Error>> {
        match self.clone().telling_unfinished().write(operation).await {
            // A binary of level 1 has no refusal of its own for this.
            Err(Error::Unfinished | Error::Refused(_)) => None,
            result => Some(result),
        }
    }

    /// Requests a lock once. A named claim first waits for a change of the holders, at most until `until`.
    pub(super) async fn acquire_without_queue_lease(
        &self,
        terms: &ClaimTerms,
        until: Timestamp,
    ) -> Result<Reply, Error> {
        let ClaimTerms { name, claim, mode, lease, note, is_own, .. } = terms.clone();
        if mode != LockMode::Exclusive {
            return Err(self.options.unfinished());
        }
        let mut lease_ms = ttl_ms(lease);
        let left_ms = |lock: &LockView| Some(lock.holders.iter().find(|it| it.claim == claim)?.lease_ms);
        if !is_own && let Some(lock) = self.lock_state(name.clone()).await? {
            if left_ms(&lock).is_some() {
                // `Acquire` sets the length of the lease anew, and a late request must not shorten it.
                self.renew_claim(&name, claim).await?;
                let renewed = self.lock_state(name.clone()).await?;
                lease_ms = lease_ms.max(renewed.as_ref().and_then(left_ms).unwrap_or(0));
            } else {
                let watch = Watch::Lock { name: name.clone(), seen: Some(lock.version) };
                self.await_change(watch, until.since(self.now())).await;
            }
        }
        let wait = is_own && self.now() < until;
        match self.write(Operation::Acquire { name, claim, mode, lease_ms, wait, note }).await? {
            // An older node has queued the claim.
            Reply::Queued { ahead } if !wait => Ok(Reply::NotAcquired { ahead }),
            reply => Ok(reply),
        }
    }
}
