//! Locks across the whole swarm: exclusive, shared, counted, and elections.
//!
//! **Guarantee.** The partition that owns an exclusive lock's name never grants it to two holders, and serves waiters
//! in the order in which they came. A holder learns of the loss ([`LockGuard::lost`]) *before* its lease can have run
//! out at the partition, by its own clock, which counts suspend. But a process can be paused between checking and
//! acting. So write keys through [`LockGuard::held`], and let any other resource refuse the
//! [`token`](LockGuard::token) of an earlier holder.
//!
//! **Method.** A grant is a write to the partition. A waiter asks its partition to report a change of its position, and
//! gets a message as soon as that change is applied. One task of the client renews all locks and queue positions, with
//! one message to each node that leads any of them ([`renewer`]). A lease counts from the moment *before* the last
//! acknowledged request was sent, so no delay on the way can make it too long.

mod calls;
mod claim;
mod delay;
mod election;
mod held;
mod registration;
mod releases;
mod renewer;
mod semaphore;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::watch;

pub use claim::{ClaimTerms, claim_of};
pub use delay::LOCK_DELAY;
pub use election::{Election, Leader, Leadership};
pub use held::Held;
pub use registration::{Registration, RegistrationBuilder};
pub use semaphore::{RwLock, Semaphore};

use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::handle::outage::OutageNotice;
use crate::handle::{Client, Error, Outcome, ttl_ms};
use crate::routing::call::{Action, Call, CallOutcome, Wait, unexpected};
pub(super) use releases::{Releases, TrackedRelease};
pub(super) use renewer::LeaseRenewer;
use renewer::LeaseView;
use roundtable_core::id::{FencingToken, SwarmId};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::future::boxed;
use roundtable_state_machine::{
    Claim, ClaimState, LockMode, MAX_CLAIMS, MAX_DEADLINE, MAX_WAITERS, Operation, QueryResult, Reply, Watch,
};
use tracing::warn;

/// The default lease of a lock: how long others wait after its holder has crashed.
pub const DEFAULT_LEASE: Duration = Duration::from_secs(10);

/// The longest lease of a waiter's queue position. A longer lease of holding begins with the first renewal after the
/// grant.
const MAX_QUEUE_LEASE: Duration = DEFAULT_LEASE;
/// A request for a lock is repeated after this part of its lease, but no sooner than [`MIN_ASK`]. Nothing renews its
/// queue position until it is answered, so three lost answers must fit into the lease.
const ASK_SHARE: u32 = 9;
const MIN_ASK: Duration = Duration::from_millis(200);
/// Pause before a failed watch is retried.
const WATCH_PAUSE: Duration = Duration::from_millis(50);
/// Time between two checks of the clock: the runtime's timers stand still while the machine sleeps, leases do not.
const CLOCK_SLICE: Duration = Duration::from_millis(250);

/// The parameters of a lock request.
#[derive(Debug, Clone)]
struct LockTerms {
    name: Vec<u8>,
    mode: LockMode,
    lease: Duration,
    wait: Option<Duration>,
    note: Vec<u8>,
}

impl LockTerms {
    fn new(name: Vec<u8>, mode: LockMode) -> Self {
        Self { name, mode, lease: DEFAULT_LEASE, wait: None, note: Vec::new() }
    }
}

/// A lock of the swarm, created by [`Client::lock`], which has an example.
///
/// Each `Lock` holds the lock at most once. Two of the same name exclude each other, also within one process. So
/// give each task its own, rather than sharing one as you would a `Mutex`.
pub struct Lock {
    client: Client,
    terms: LockTerms,
    reentrant: bool,
    /// The session that holds the lock or waits for it.
    current: Arc<Mutex<Weak<LockSession>>>,
}

impl Lock {
    /// Sets how long the lock stays taken after its holder falls silent. The client renews the lease after a third of
    /// it. A shorter lease frees the lock sooner after a crash; a longer one survives longer pauses of the holder or the
    /// network. A silent waiter keeps its queue position for as long, but at most for 10 s.
    /// From 100 ms to an hour; default [`DEFAULT_LEASE`].
    #[must_use]
    pub fn lease(mut self, lease: Duration) -> Self {
        self.terms.lease = lease;
        self
    }

    /// Sets how long to wait for the lock, also through an outage; by default without limit. The last answer may take 1 s
    /// more, or a fifth of a long deadline.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.terms.wait = Some(wait);
        self
    }

    /// Sets a note of at most 1 KiB that others see while this client holds the lock or waits for it.
    #[must_use]
    pub fn note<N>(mut self, note: impl IntoBytes<N>) -> Self {
        self.terms.note = bytes_of(note);
        self
    }

    /// Lets [`Lock::acquire`] succeed while this same `Lock` is held. Dropping the last guard releases the lock.
    ///
    /// This is for nested calls of one task. Tasks that share a reentrant `Lock` don't exclude each other.
    #[must_use]
    pub fn reentrant(mut self) -> Self {
        self.reentrant = true;
        self
    }

    /// Takes the lock after all earlier waiters have had it. The future doesn't borrow this `Lock`, so it can go into
    /// `select!` or `spawn`. It does nothing until it is polled.
    ///
    /// # Cancel safety
    /// Cancelling gives up the position in the queue, and releases a lock that was granted meanwhile.
    ///
    /// # Errors
    /// [`LockError::NotAcquired`] when the wait is over, or [`LockError::Store`] if it ends during an outage.
    /// [`LockError::Reentrant`] if this `Lock` is already held.
    pub fn acquire(&self) -> impl Future<Output = Result<LockGuard, LockError>> + Send + use<> {
        self.take(true)
    }

    /// Takes the lock if it is free. A guard that was dropped on this node or connection doesn't count as a holder.
    ///
    /// # Errors
    /// [`LockError::NotAcquired`] if the lock is taken; otherwise as [`Lock::acquire`].
    pub fn try_acquire(&self) -> impl Future<Output = Result<LockGuard, LockError>> + Send + use<> {
        self.take(false)
    }

    fn take(&self, wait: bool) -> impl Future<Output = Result<LockGuard, LockError>> + Send + use<> {
        let client = self.client.clone();
        let terms = self.terms.clone();
        let reentrant = self.reentrant;
        let current = Arc::clone(&self.current);
        async move {
            let begin = || {
                // Check and begin under one lock: two concurrent calls must not both find no session.
                let mut current = lock(&current);
                match current.upgrade().filter(|session| session.is_alive()) {
                    Some(session) if reentrant && session.token().is_some() => Ok(Begun::Held(session)),
                    Some(_) => Err(LockError::Reentrant),
                    None => {
                        let session = Arc::new(LockSession::begin(client.clone(), &terms));
                        *current = Arc::downgrade(&session);
                        Ok(Begun::New(session))
                    }
                }
            };
            take(&client, &terms, wait, &begin).await.map(LockGuard::new)
        }
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lock").field("terms", &self.terms).finish_non_exhaustive()
    }
}

/// The session that an acquire starts with.
enum Begun {
    New(Arc<LockSession>),
    /// The lock is already held, and reentrant.
    Held(Arc<LockSession>),
}

/// Takes a lock on these terms; each call is a separate holder.
async fn take_another(client: Client, terms: LockTerms, wait: bool) -> Result<LockGuard, LockError> {
    let begin = || Ok(Begun::New(Arc::new(LockSession::begin(client.clone(), &terms))));
    take(&client, &terms, wait, &begin).await.map(LockGuard::new)
}

/// Takes a lock on these terms. `begin` creates a session for each attempt.
async fn take(
    client: &Client,
    terms: &LockTerms,
    wait: bool,
    begin: &(dyn Fn() -> Result<Begun, LockError> + Sync),
) -> Result<Arc<LockSession>, LockError> {
    let Some(latest) = client.shared.releases.latest(&terms.name) else {
        return request(client, terms, wait, begin).await;
    };
    let end = terms.wait.filter(|_| wait).and_then(|wait| client.end_of(wait));
    let deadline = client.internal().now() + client.ending_at(end).internal().deadline();
    let left = || deadline.since(client.internal().now());
    let answer = request(client, terms, wait, begin).await;
    // The request may have overtaken the release of a dropped guard.
    if matches!(answer, Err(LockError::NotAcquired { .. }))
        && tokio::time::timeout(left(), client.shared.releases.ended(&terms.name, latest)).await.is_ok()
        && !left().is_zero()
    {
        return request(&client.with_deadline(left()), terms, false, begin).await;
    }
    answer
}

/// Asks for a lock until it is granted, or the wait is over.
async fn request(
    client: &Client,
    terms: &LockTerms,
    wait: bool,
    begin: &(dyn Fn() -> Result<Begun, LockError> + Sync),
) -> Result<Arc<LockSession>, LockError> {
    let end = client.end_of(if wait { terms.wait.unwrap_or(Duration::MAX) } else { Duration::ZERO });
    let until = end.unwrap_or_else(|| client.internal().now());
    let mut was_delayed = false;
    loop {
        let session = match begin()? {
            Begun::New(session) => session,
            Begun::Held(session) => return Ok(session),
        };
        // Each attempt names the same claim, so one whose answer was lost doesn't block the next.
        let is_outage = |error: &_| matches!(error, LockError::Store(cause) if cause.is_outage());
        let standing =
            client.through_outages(end, is_outage, |client| boxed(session.ask(client, terms, wait))).await?;
        if standing == Standing::Delayed && !std::mem::replace(&mut was_delayed, true) {
            warn!(lock = %terms.name.escape_ascii(), "{LOCK_DELAY}");
        }
        if let Some(ahead) = standing.ahead()
            && wait
            && let ClaimState::Waiting { .. } = session.wait(until).await
        {
            // Leave the queue, so that later waiters move up. If this fails, the lease still ends.
            return Err(match session.release(&client.ending_at(end)).await {
                Err(LockError::Store(Error::Unknown)) => Error::TimedOut.into(),
                Err(outage) if is_outage(&outage) => outage,
                _ => LockError::NotAcquired { ahead },
            });
        }
        // Read first: a claim is lost before the client routes to another swarm.
        *lock(&session.granted_by) = client.shared.router.cached().map(|view| view.swarm);
        if session.token().is_some() && session.is_alive() {
            return Ok(session);
        }
        client.check_open()?;
        // The position was lost during the wait, or the answer came too late to be of use: try again.
        if client.internal().now() >= until {
            return Err(if standing == Standing::Delayed {
                LockError::NotAcquired { ahead: 0 }
            } else {
                LockError::Lost
            });
        }
    }
}

/// Where a claim stands after its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    Granted,
    /// The grant came too late to be trusted. A renewal will tell whether it still holds.
    GrantedLate,
    /// It waits for the end of a lock delay.
    Delayed,
    /// It waits behind so many holders and waiters.
    Queued {
        ahead: u32,
    },
}

impl Standing {
    /// The number for [`LockError::NotAcquired`] if the wait ends now. `None`: the claim needn't wait.
    fn ahead(self) -> Option<u32> {
        match self {
            Self::Granted => None,
            // Another claim may hold the lock by now.
            Self::GrantedLate => Some(1),
            Self::Delayed => Some(0),
            Self::Queued { ahead } => Some(ahead),
        }
    }
}

/// What a claim is for.
#[derive(Debug, Clone, Copy)]
enum Subject {
    Lock,
    /// A registered key.
    Key,
}

/// One claim, from request to release. Dropping it releases it in the background.
struct LockSession {
    client: Client,
    subject: Subject,
    name: Vec<u8>,
    claim: Claim,
    lease: Duration,
    trust: watch::Receiver<LeaseView>,
    /// The partition does not have the claim, or has dropped it.
    over: Mutex<bool>,
    /// The swarm of the grant. A new swarm on disk may issue the same token again.
    granted_by: Mutex<Option<SwarmId>>,
}

impl LockSession {
    fn begin(client: Client, terms: &LockTerms) -> Self {
        Self::of(client, Subject::Lock, terms.name.clone(), terms.lease)
    }

    fn of(client: Client, subject: Subject, name: Vec<u8>, lease: Duration) -> Self {
        let shared = &client.shared;
        let (number, trust) = shared.keeper.begin();
        let claim = Claim { session: shared.session.of_claims(), number };
        Self {
            subject,
            name,
            claim,
            lease,
            trust,
            over: Mutex::new(true),
            granted_by: Mutex::default(),
            client,
        }
    }

    /// Whether the claim holds the lock or waits for it, as far as is known.
    fn is_alive(&self) -> bool {
        let trust = *self.trust.borrow();
        trust.is_alive(self.client.internal().now())
    }

    fn token(&self) -> Option<FencingToken> {
        self.trust.borrow().token
    }

    /// Waits until the claim is lost or forgotten.
    fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut trust = self.trust.clone();
        let clock = Arc::clone(&self.client.shared.clock);
        async move {
            loop {
                let LeaseView { until, lost, .. } = *trust.borrow_and_update();
                let left = until.since(clock());
                if lost || left.is_zero() {
                    return;
                }
                tokio::select! {
                    biased;
                    changed = trust.changed() => if changed.is_err() { return },
                    () = tokio::time::sleep(left.min(CLOCK_SLICE)) => {}
                }
            }
        }
    }

    /// The operation that ends the claim.
    fn ending(&self) -> Operation {
        let name = self.name.clone();
        let claim = self.claim;
        match self.subject {
            Subject::Lock => Operation::Release { name, claim },
            Subject::Key => Operation::Unregister { key: name, claim },
        }
    }

    /// Requests the lock.
    async fn ask(&self, client: Client, terms: &LockTerms, wait: bool) -> Result<Standing, LockError> {
        let operation = Operation::Acquire {
            name: self.name.clone(),
            claim: self.claim,
            mode: terms.mode,
            lease_ms: ttl_ms(self.lease),
            wait,
            note: terms.note.clone(),
        };
        operation.check().map_err(Error::from)?;
        let sent = self.client.internal().now();
        let write = std::pin::pin!(async {
            if let Some(reply) = self.ask_with_queue_lease(&client, terms, wait).await {
                return reply;
            }
            let limit = (self.lease / ASK_SHARE).max(MIN_ASK);
            let mut call = Call::new(&client, Action::Write(operation)).retrying_after(limit);
            call.run().await.and_then(CallOutcome::reply)
        });
        let reply = self.claiming(write).await;
        let keeper = &self.client.shared.keeper;
        match reply {
            Ok(Reply::Granted { token } | Reply::AlreadyHeld { token }) => {
                let trusted = keeper.keep(self, sent, Some(token), self.client.internal().now());
                Ok(if trusted { Standing::Granted } else { Standing::GrantedLate })
            }
            Ok(Reply::Queued { ahead }) => {
                keeper.keep(self, sent, None, self.client.internal().now());
                Ok(if ahead == 0 { Standing::Delayed } else { Standing::Queued { ahead } })
            }
            Ok(Reply::NotAcquired { ahead }) => {
                *lock(&self.over) = true;
                Err(LockError::NotAcquired { ahead })
            }
            Ok(Reply::TooManyLocks) => {
                *lock(&self.over) = true;
                Err(LockError::Full)
            }
            Ok(_) => Err(unexpected().into()),
            Err(error) => Err(error.into()),
        }
    }

    /// Requests the lock with a shorter lease while it queues. `None`: it needs none.
    async fn ask_with_queue_lease(
        &self,
        client: &Client,
        terms: &LockTerms,
        wait: bool,
    ) -> Option<Result<Reply, Error>> {
        if !wait || self.lease <= MAX_QUEUE_LEASE {
            return None;
        }
        let LockTerms { name, mode, note, .. } = terms.clone();
        let claim = self.claim;
        let lease_ms = ttl_ms(self.lease);
        let place_ms = short_ms(MAX_QUEUE_LEASE);
        let contend = Operation::AcquireQueued { name, claim, mode, lease_ms, place_ms, wait_ms: None, note };
        Some(Box::pin(client.internal().write(contend)).await)
    }

    /// Waits until the claim holds the lock or has lost its position, at most until `until`.
    async fn wait(&self, until: Timestamp) -> ClaimState {
        let mut trust = self.trust.clone();
        let mut notice = OutageNotice::default();
        loop {
            let remaining = until.since(self.client.internal().now());
            if remaining.is_zero() {
                return ClaimState::Waiting { ahead: 0 };
            }
            let client = self.client.with_deadline(remaining.min(MAX_DEADLINE));
            let watch = Watch::Claim { name: self.name.clone(), claim: self.claim };
            let told = tokio::select! {
                // In a fixed order, so that a simulated run can be repeated.
                biased;
                told = async { Wait::new(&client, watch).run().await } => told,
                // The renewals report the grant and the loss as well.
                state = changed(&mut trust) => return state,
                // The call gives a silent leader more time.
                () = tokio::time::sleep(remaining) => continue,
            };
            match told {
                Ok(CallOutcome::Answer(QueryResult::Claim(state @ ClaimState::Held { token }))) => {
                    if self.client.shared.keeper.granted(
                        self.claim.number,
                        token,
                        self.client.internal().now(),
                    ) {
                        return state;
                    }
                    // The client was out of touch for too long, or has only the lease of its queue position. A renewal
                    // is under way, and will tell whether the claim still holds.
                    let told = tokio::time::timeout(remaining, changed(&mut trust)).await;
                    return told.unwrap_or(ClaimState::Waiting { ahead: 0 });
                }
                // After such an error, the next request reports it.
                Ok(CallOutcome::Answer(QueryResult::Claim(ClaimState::Gone)))
                | Err(Error::Closed | Error::Revoked) => return ClaimState::Gone,
                // The partition replicates the queue, so a new leader knows the position while it is renewed.
                Ok(_) => {}
                Err(cause) => {
                    if matches!(cause, Error::NoQuorum | Error::Unreachable) {
                        notice.give(&cause);
                    }
                    tokio::time::sleep(WATCH_PAUSE.min(remaining)).await;
                }
            }
        }
    }

    /// Ends the claim in the background.
    fn abandon(&self) {
        let shared = &self.client.shared;
        let number = self.claim.number;
        // An end that no longer finds the claim must find its clean-up.
        let clean_up =
            (!std::mem::replace(&mut *lock(&self.over), true)).then(|| shared.ending.clean_ups.token());
        shared.keeper.forget(number);
        if clean_up.is_some() {
            // The end of the runtime may have marked the claim as lost, while its lease goes on.
            let has_lease = self.is_alive() || self.client.internal().now() < self.trust.borrow().until;
            self.client.release_later(self.ending(), has_lease.then_some(number));
        }
    }

    /// Runs a write that may create the claim, and notes whether it needs a release.
    async fn claiming(&self, write: impl Future<Output = Result<Reply, Error>>) -> Result<Reply, Error> {
        let was_over = std::mem::replace(&mut *lock(&self.over), false);
        write
            .await
            .inspect_err(|error| *lock(&self.over) = was_over && error.outcome() == Outcome::NotApplied)
    }

    async fn release(&self, client: &Client) -> Result<(), LockError> {
        if !self.is_alive() {
            // `drop` tells the partition in the background: a caller that lost its lock must not wait for an
            // unreachable partition.
            return Err(LockError::Lost);
        }
        self.client.shared.keeper.forget(self.claim.number);
        let reply = client.internal().write(self.ending()).await?;
        *lock(&self.over) = true;
        match reply {
            Reply::Released { held: true } => Ok(()),
            Reply::Released { .. } | Reply::NotHeld => Err(LockError::Lost),
            _ => Err(unexpected().into()),
        }
    }
}

fn short_ms(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

/// Waits until a waiting claim is granted or gone.
async fn changed(trust: &mut watch::Receiver<LeaseView>) -> ClaimState {
    match trust.wait_for(|trust| trust.lost || trust.token.is_some()).await.map(|trust| *trust) {
        Ok(LeaseView { lost: false, token: Some(token), .. }) => ClaimState::Held { token },
        _ => ClaimState::Gone,
    }
}

impl Drop for LockSession {
    fn drop(&mut self) {
        self.abandon();
    }
}

/// A held lock. Dropping it releases the lock in the background, on a best-effort basis; [`LockGuard::release`] reports
/// the result.
#[must_use = "dropping it releases the lock"]
pub struct LockGuard {
    session: Arc<LockSession>,
}

impl LockGuard {
    fn new(session: Arc<LockSession>) -> Self {
        Self { session }
    }

    /// The fencing token of this grant: higher than that of every earlier grant of the lock.
    pub fn token(&self) -> FencingToken {
        self.session.token().unwrap_or_default()
    }

    /// The lock's name.
    pub fn name(&self) -> &[u8] {
        &self.session.name
    }

    /// Identifies this holder in a [`Client::lock_state`]. Unlike a token, it is unique among all swarms.
    #[doc(hidden)]
    pub fn claim(&self) -> Claim {
        self.session.claim
    }

    /// Whether the lock is still held. That can change between this check and the next action: see
    /// [`LockGuard::held`].
    pub fn is_held(&self) -> bool {
        self.session.is_alive()
    }

    /// How long the lock remains held without another renewal.
    pub fn remaining(&self) -> Duration {
        let trust = *self.session.trust.borrow();
        if trust.lost { Duration::ZERO } else { trust.until.since(self.session.client.internal().now()) }
    }

    /// Waits until the lock is lost: renewals were not acknowledged for most of a lease, the machine slept or the
    /// process was paused for that long, or the partition reports that the lease is over. Resolves before another
    /// client can hold the lock, if this process runs at that time; otherwise as soon as it runs. Also resolves after a
    /// release, and when the client ends. The future does not keep the lock, and is cancel safe.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        self.session.lost()
    }

    /// Releases the lock to the next waiter; a reentrant lock only with its last guard. Cancelling the future is like
    /// dropping the guard.
    ///
    /// # Errors
    /// [`LockError::Lost`], at once, if the lock was already lost: another holder may have acted at the same time.
    pub async fn release(self) -> Result<(), LockError> {
        match Arc::try_unwrap(self.session) {
            Ok(session) => session.release(&session.client).await,
            Err(_) => Ok(()),
        }
    }
}

impl fmt::Debug for LockGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LockGuard")
            .field("name", &String::from_utf8_lossy(self.name()))
            .field("token", &self.token())
            .field("remaining", &self.remaining())
            .finish()
    }
}

/// Why a lock is not held.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// Others held the lock or were ahead until the end of the wait. The position in the queue is given up.
    #[error("not acquired: {}", why_not_acquired(*ahead))]
    NotAcquired {
        /// Holders and waiters ahead at the time of the request. 0: no lock is granted yet after a recovery or a restore.
        ahead: u32,
    },
    /// This [`Lock`] is already held or waiting.
    #[error(
        "not acquired: the same `Lock` already holds it or waits for it; give each task its own, from `client.lock`"
    )]
    Reentrant,
    /// The lease ended. Another holder may have acted at the same time.
    #[error("lost: the lease was over")]
    Lost,
    /// The lock, or its partition, has reached its limit of holders and waiters. Nothing changed.
    #[error(
        "not acquired: a lock has at most {MAX_WAITERS} waiters, and a partition {MAX_CLAIMS} holders and waiters"
    )]
    Full,
    /// The request to the store failed. A lock that may have been acquired is released.
    #[error(transparent)]
    Store(#[from] Error),
}

fn why_not_acquired(ahead: u32) -> String {
    if ahead == 0 { LOCK_DELAY.to_owned() } else { format!("others hold it or wait for it, {ahead} ahead") }
}

impl LockError {
    /// Whether the failed request may have been applied.
    pub fn outcome(&self) -> Outcome {
        if let Self::Store(error) = self { error.outcome() } else { Outcome::NotApplied }
    }

    /// As [`Error::is_retryable`].
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Store(error) => error.is_retryable(),
            other => matches!(other, Self::NotAcquired { .. } | Self::Full),
        }
    }
}
