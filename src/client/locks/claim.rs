//! Locks whose holder is not this process: it names its claim with each request, and keeps it alive itself.
//!
//! A [`Lock`](super::Lock) renews its lease as long as this process lives. Here the client of another protocol decides
//! how long, and each of its requests may come through another process.

use std::time::Duration;

use sha2::{Digest, Sha256};

use crate::handle::{Client, Error, ttl_ms};
use crate::routing::call::{Action, Call, CallOutcome, unexpected};
use roundtable_core::id::{FencingToken, SessionId};
use roundtable_core::state_machine::{Answer, Claim, ClaimState, LockMode, Operation, Reply, Watch};

/// A waiter renews its position after this part of its lease.
const RENEW_SHARE: u32 = 3;

/// The claim of an owner that calls itself `owner`. The lock's name is part of it: partitions take a claim for one lock
/// only.
#[doc(hidden)]
pub fn claim_of(name: &[u8], owner: &[u8]) -> Claim {
    let digest = Sha256::new().chain_update(Sha256::digest(name)).chain_update(owner).finalize();
    let (session, _) = digest.split_first_chunk().unwrap_or((&[0; 16], &[]));
    Claim { session: SessionId(u128::from_be_bytes(*session)), number: 0 }
}

/// A lock that is requested for someone else.
#[derive(Debug, Clone)]
#[doc(hidden)]
pub struct ClaimTerms {
    pub name: Vec<u8>,
    pub claim: Claim,
    pub lease: Duration,
    /// How long to wait for the lock.
    pub wait: Duration,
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
            self.client.write_later(release);
        }
    }
}

impl Client {
    /// Takes a lock exclusively. `None`: it was taken until the wait was over. A repeated request takes it once, and
    /// renews its lease.
    #[doc(hidden)]
    pub async fn claim(&self, terms: ClaimTerms) -> Result<Option<FencingToken>, Error> {
        let release = Operation::Release { name: terms.name.clone(), claim: terms.claim };
        let mut unanswered = Unanswered { client: self, release: terms.is_own.then_some(release) };
        let answer = self.claimed(terms).await;
        if answer.is_ok() {
            unanswered.release = None;
        }
        answer
    }

    async fn claimed(&self, terms: ClaimTerms) -> Result<Option<FencingToken>, Error> {
        let ClaimTerms { name, claim, lease, wait, note, is_own } = terms;
        let sent = self.now();
        let until = sent + wait;
        let reply = self
            .write(Operation::Acquire {
                name: name.clone(),
                claim,
                mode: LockMode::Exclusive,
                lease_ms: ttl_ms(lease),
                wait: !wait.is_zero(),
                note,
            })
            .await?;
        match reply {
            // The answer to an earlier attempt can be old.
            Reply::Granted { .. } | Reply::AlreadyHeld { .. }
                if self.now().since(sent) > lease / RENEW_SHARE =>
            {
                return self.renew_claim(&name, claim).await;
            }
            Reply::Granted { token } | Reply::AlreadyHeld { token } => return Ok(Some(token)),
            Reply::NotAcquired { .. } => return Ok(None),
            Reply::TooManyLocks => return Err(Error::Overloaded),
            Reply::Queued { .. } => {}
            _ => return Err(unexpected()),
        }
        loop {
            let remaining = until.since(self.now());
            if remaining.is_zero() {
                if let Some(Some(token)) = self.renewed(&name, claim).await? {
                    return Ok(Some(token));
                }
                // A named claim keeps its place: before a release arrives, a retry may have been given the lock.
                if is_own {
                    self.release_claim(name, claim).await?;
                }
                return Ok(None);
            }
            let client = self.with_deadline(remaining.min(lease / RENEW_SHARE));
            let watch = Watch::Claim { name: name.clone(), claim };
            match Call::new(&client, Action::Wait(watch)).run().await {
                Ok(CallOutcome::Answer(Answer::Claim(ClaimState::Held { token }))) => return Ok(Some(token)),
                Ok(CallOutcome::Answer(Answer::Claim(ClaimState::Gone))) => return Ok(None),
                // The claim still waits, or no answer came. The renewal tells which.
                _ => match self.renewed(&name, claim).await? {
                    None => return Ok(None),
                    Some(Some(token)) => return Ok(Some(token)),
                    Some(None) => {}
                },
            }
        }
    }

    /// Renews the lease of a lock to its full length. `None`: it is no longer held.
    #[doc(hidden)]
    pub async fn renew_claim(&self, name: &[u8], claim: Claim) -> Result<Option<FencingToken>, Error> {
        self.renewed(name, claim).await.map(Option::flatten)
    }

    /// Renews a claim, and returns its token. `None`: the claim is gone. `Some(None)`: it still waits.
    async fn renewed(&self, name: &[u8], claim: Claim) -> Result<Option<Option<FencingToken>>, Error> {
        let (name, session, numbers) = (name.to_vec(), claim.session, vec![claim.number]);
        match self.write(Operation::Renew { name, session, numbers }).await? {
            Reply::Renewed { alive } => Ok(alive.first().map(|(_, token)| *token)),
            _ => Err(unexpected()),
        }
    }

    /// Releases a lock, or leaves its queue. Returns whether it was held.
    #[doc(hidden)]
    pub async fn release_claim(&self, name: Vec<u8>, claim: Claim) -> Result<bool, Error> {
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
