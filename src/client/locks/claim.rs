//! Locks whose holder is not this process: it names its claim with each request, and keeps it alive itself.
//!
//! A [`Lock`](super::Lock) renews its lease as long as this process lives. Here the client of another protocol decides
//! how long, and each of its requests may come through another process.
//!
//! **Rule.** Only its owner or its lease ends a named claim. A request never cleans up after itself: a retry at another node
//! may rely on the claim by then.

use std::time::Duration;

use sha2::{Digest, Sha256};

use super::{DEFAULT_LEASE, short_ms};
use crate::handle::{Client, Error, InternalClient, ttl_ms};
use crate::routing::call::{Wait, unexpected};
use roundtable_core::id::{FencingToken, SessionId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{Claim, LockMode, Operation, Reply, Watch};

/// The lease of a waiter's queue position: how long a dead waiter can block a lock, and how soon a repeated request
/// must come.
const QUEUE_LEASE: Duration = Duration::from_secs(5);
/// A waiter renews its position after this part of its lease.
const RENEW_SHARE: u32 = 3;

/// The claim of an owner that calls itself `owner`. The lock's name is part of it: partitions take a claim for one lock
/// only.
pub fn claim_of(name: &[u8], owner: &[u8]) -> Claim {
    let digest = Sha256::new().chain_update(Sha256::digest(name)).chain_update(owner).finalize();
    let (session, _) = digest.split_first_chunk().unwrap_or((&[0; 16], &[]));
    Claim { session: SessionId(u128::from_be_bytes(*session)), number: 0 }
}

/// A lock that is requested for someone else.
#[derive(Debug, Clone)]
pub struct ClaimTerms {
    /// The name of the lock.
    pub name: Vec<u8>,
    /// The claim that is to hold it.
    pub claim: Claim,
    /// How the claim shares the lock with others.
    pub mode: LockMode,
    /// How long the claim lasts without a renewal.
    pub lease: Duration,
    /// How long to wait for the lock.
    pub wait: Duration,
    /// What others see beside the holder.
    pub note: Vec<u8>,
    /// No other client can name the claim: a request that is given up releases it. Otherwise a repeated request takes it
    /// over.
    pub is_own: bool,
}

/// Releases a claim in the background, unless the caller has got the answer.
struct Unanswered<'a> {
    client: &'a Client,
    release: Option<Operation>,
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(release) = self.release.take() {
            self.client.release_later(release, None);
        }
    }
}

impl Client {
    async fn claimed(&self, terms: &ClaimTerms) -> Result<Option<FencingToken>, Error> {
        let until = self.internal().now() + terms.wait;
        loop {
            let ClaimTerms { name, claim, mode, lease, note, .. } = terms.clone();
            let mut sent = self.internal().now();
            let wait = until.since(self.internal().now());
            let lease_ms = ttl_ms(lease);
            let place_ms = short_ms(QUEUE_LEASE);
            let wait_ms = Some(short_ms(wait));
            let contend = Operation::AcquireQueued { name, claim, mode, lease_ms, place_ms, wait_ms, note };
            let reply = self.internal().write(contend).await?;
            match reply {
                // The answer to an earlier attempt can be old.
                Reply::Granted { .. } | Reply::AlreadyHeld { .. }
                    if self.internal().now().since(sent) > lease / RENEW_SHARE =>
                {
                    return self.internal().renew_claim(&terms.name, claim).await;
                }
                Reply::Granted { token } | Reply::AlreadyHeld { token } => return Ok(Some(token)),
                Reply::NotAcquired { .. } if self.internal().now() < until => continue,
                Reply::NotAcquired { .. } => return Ok(None),
                Reply::TooManyLocks => return Err(Error::Overloaded),
                Reply::Conflict { .. } => {
                    return Err(Error::Refused(
                        "this claim has asked for the lock in another mode".to_owned(),
                    ));
                }
                Reply::Queued { .. } => {}
                _ => return Err(unexpected()),
            }
            // After a recovery or a restore, a long lease gets no position in the queue until it has been waited out.
            let may_be_deferred = reply == Reply::Queued { ahead: 0 } && lease > DEFAULT_LEASE;
            // The wait counts from the answer, so that it ends at the partition first, and no grant comes after it.
            let token = self.wait_in_queue(terms, self.internal().now() + wait, &mut sent).await?;
            // A claim that is gone before its lease could end was released by its owner, and must not come back.
            let may_have_lapsed = self.internal().now().since(sent) >= lease.min(QUEUE_LEASE);
            if token.is_some() || self.internal().now() >= until || !(may_have_lapsed || may_be_deferred) {
                return Ok(token);
            }
        }
    }

    /// Renews a queued claim until it holds the lock with its full lease, or is gone, or the wait is over. Keeps `renewed`
    /// at the start of the last request that found the claim.
    async fn wait_in_queue(
        &self,
        terms: &ClaimTerms,
        until: Timestamp,
        renewed: &mut Timestamp,
    ) -> Result<Option<FencingToken>, Error> {
        let name = &terms.name;
        let claim = terms.claim;
        loop {
            let slice = until.since(self.internal().now()).min(terms.lease.min(QUEUE_LEASE) / RENEW_SHARE);
            self.await_change(Watch::Claim { name: name.clone(), claim }, slice).await;
            let sent = self.internal().now();
            match self.renewed(name, claim).await? {
                Some(None) if sent < until => *renewed = sent,
                Some(None) if terms.is_own || planted(Mutation::EndedWaitReleases) => {
                    return self.internal().release_claim(name.clone(), claim).await.map(|_| None);
                }
                state => return Ok(state.flatten()),
            }
        }
    }

    /// Waits for a change, at most for `limit`. The caller's next request shows what has happened, or the failure.
    pub(super) async fn await_change(&self, watch: Watch, limit: Duration) {
        drop(Wait::new(&self.with_deadline(limit), watch).run().await);
    }

    /// Renews a claim, and returns its token. `None`: the claim is gone. `Some(None)`: it still waits.
    async fn renewed(&self, name: &[u8], claim: Claim) -> Result<Option<Option<FencingToken>>, Error> {
        let name = name.to_vec();
        let session = claim.session;
        let numbers = vec![claim.number];
        match self.internal().write(Operation::Renew { name, session, numbers }).await? {
            Reply::Renewed { alive } => Ok(alive.first().map(|(_, token)| *token)),
            _ => Err(unexpected()),
        }
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// Takes a lock. `None`: it was taken until the wait was over. A repeated request takes it once, and
    /// renews its lease.
    pub async fn claim(self, terms: ClaimTerms) -> Result<Option<FencingToken>, Error> {
        let release = Operation::Release { name: terms.name.clone(), claim: terms.claim };
        let mut unanswered = Unanswered { client: self.client, release: terms.is_own.then_some(release) };
        let answer = self.client.claimed(&terms).await;
        if answer.is_ok() {
            unanswered.release = None;
        }
        answer
    }

    /// Renews the lease of a lock to its full length. `None`: it is no longer held.
    pub async fn renew_claim(self, name: &[u8], claim: Claim) -> Result<Option<FencingToken>, Error> {
        self.client.renewed(name, claim).await.map(Option::flatten)
    }

    /// Releases a lock, or leaves its queue. Returns whether it was held.
    pub async fn release_claim(self, name: Vec<u8>, claim: Claim) -> Result<bool, Error> {
        match self.write(Operation::Release { name, claim }).await? {
            Reply::Released { held } => Ok(held),
            Reply::NotHeld => Ok(false),
            _ => Err(unexpected()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_is_for_one_lock() {
        assert_eq!(claim_of(b"a", b"me"), claim_of(b"a", b"me"));
        assert_ne!(claim_of(b"a", b"me"), claim_of(b"b", b"me"));
        assert_ne!(claim_of(b"a", b"me"), claim_of(b"a", b"you"));
    }
}
