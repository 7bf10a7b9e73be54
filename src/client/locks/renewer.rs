//! Renews all locks that a client holds, its queue positions and its registered keys, in one task.
//!
//! When a third of a claim's lease is over, one message to the node that leads its partition renews all the claims that
//! this node knows, partition by partition; the answer says which are alive. A holder relies on its claim for one
//! lease, less a margin for clocks that run at different rates, from just before the last answered request was sent.
//! After that the claim is lost for good: a later answer does not bring it back, because the holder may have been told.
//!
//! A waiter relies on nothing yet, so its claim is renewed until the partition says that it is gone: a waiter does not
//! lose its position only because no node was reachable. A grant counts only while the last answered request is less
//! than a lease old.
//!
//! The task ends with the last clone of the client. If its runtime ends first, all claims are lost at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::{Notify, watch};

use super::{CLOCK_SLICE, LockSession, MAX_QUEUE_LEASE, Subject};
use crate::handle::watchdog::{Watchdog, free_woken_task};
use crate::handle::{CallOptions, Client, ClientState, Error};
use crate::routing::call::{Action, Call, CallOutcome};
use crate::routing::map::PartitionRef;
use crate::routing::renewal_outbox::RenewalOutbox;
use roundtable_core::id::{FencingToken, NodeId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_net::Rpc as _;
use roundtable_state_machine::{MAX_RENEWED, Operation, Reply};

/// A failed renewal is retried after this part of the lease.
const RETRY_SHARE: u32 = 10;
/// A lease is renewed when this part of it is over.
const RENEW_SHARE: u32 = 3;
/// After this part of the time until its next renewal, a claim is renewed early if others are due. So locks taken at
/// different times are soon renewed together.
const EARLY_SHARE: u32 = 2;
/// Shortest deadline of a renewal, and of one attempt.
const MIN_DEADLINE: Duration = Duration::from_millis(50);
/// The part of a renewal's deadline that its first attempt may take: a silent node must not use it all up.
const ATTEMPT_SHARE: u32 = 3;
/// Longest first attempt.
const MAX_ATTEMPT: Duration = Duration::from_secs(1);
/// The part of a lease that holders do not rely on, for clocks that run at different rates.
const MARGIN_SHARE: u32 = 10;
/// Least margin, for the granularity of timers.
const MIN_MARGIN: Duration = Duration::from_millis(10);
/// A registered key excludes no other client, and its lease stands still without a leader. So the client goes on renewing
/// it for this long after the lease.
const FAILOVER: Duration = Duration::from_secs(5);

/// What the holder of a claim can rely on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaseView {
    /// The token of the grant, if the claim holds the lock.
    pub(super) token: Option<FencingToken>,
    /// A holder loses the lock at this time of the client's clock; a waiter loses nothing.
    pub(super) until: Timestamp,
    /// The claim is lost, whatever the clock says.
    pub(super) lost: bool,
    /// From this time on, the lease may be over at the partition.
    lapses: Timestamp,
}

impl LeaseView {
    const NEW: Self = Self { token: None, until: Timestamp::NEVER, lost: false, lapses: Timestamp::NEVER };

    /// Whether no renewal was answered for a lease. A claim that was lost before that has not lapsed: a write ended it.
    pub(super) fn has_lapsed(&self, now: Timestamp) -> bool {
        now >= self.lapses
    }

    fn lose(&mut self, now: Timestamp) {
        self.lost = true;
        if !self.has_lapsed(now) {
            self.lapses = Timestamp::NEVER;
        }
    }

    /// Whether the claim holds the lock or waits for it, as far as is known.
    pub(super) fn is_alive(&self, now: Timestamp) -> bool {
        !self.lost && (self.token.is_none() || now < self.until)
    }
}

/// A claim that is renewed.
#[derive(Debug)]
struct RenewedClaim {
    subject: Subject,
    name: Vec<u8>,
    /// The lease that it has: at first that of its queue position, if it waits.
    lease: Duration,
    /// The lease that a renewal gives a holder.
    full_lease: Duration,
    /// A watch has reported its grant, so a renewal that finds it waiting is outdated.
    is_granted: bool,
    /// The time of the next renewal.
    next: Timestamp,
    /// When the partition last confirmed a write of the claim. An earlier renewal may not have found it.
    written: Timestamp,
}

#[derive(Debug, Default)]
struct Claims {
    next_number: u64,
    kept: BTreeMap<u64, RenewedClaim>,
    trust: BTreeMap<u64, watch::Sender<LeaseView>>,
    /// When the task next checks the claims; never, while there are none.
    wake: Timestamp,
    renewing: bool,
    /// Only while there are claims: it wakes the runtime all the time.
    watchdog: Option<Watchdog>,
}

/// Renews a client's claims.
#[derive(Debug, Default)]
pub(crate) struct LeaseRenewer {
    claims: Mutex<Claims>,
    /// Notified when a claim needs attention before `wake`.
    news: Arc<Notify>,
}

impl LeaseRenewer {
    /// Assigns a number to a new claim, and returns the channel for its lease.
    pub(super) fn begin(&self) -> (u64, watch::Receiver<LeaseView>) {
        let mut claims = lock(&self.claims);
        let number = claims.next_number;
        claims.next_number += 1;
        let (sender, receiver) = watch::channel(LeaseView::NEW);
        claims.trust.insert(number, sender);
        (number, receiver)
    }

    /// Starts to renew a claim that the partition knows since a request sent at `sent`. Returns whether the claim now
    /// holds the lock; a grant that came too late to be relied on is confirmed by a renewal.
    pub(super) fn keep(
        &self,
        session: &LockSession,
        sent: Timestamp,
        token: Option<FencingToken>,
        now: Timestamp,
    ) -> bool {
        let number = session.claim.number;
        let lease = if token.is_some() { session.lease } else { session.lease.min(MAX_QUEUE_LEASE) };
        let until = trusted_until(sent, lease, session.subject);
        let token = token.filter(|_| now < until);
        let mut claims = lock(&self.claims);
        let Claims { kept, trust, .. } = &mut *claims;
        let Some(trust) = trust.get(&number) else { return false };
        if session.client.shared.ending.has_ended() {
            trust.send_modify(|trust| trust.lose(now));
            return false;
        }
        trust.send_replace(LeaseView { token, until, lost: false, lapses: lapses_at(sent, lease) });
        let next = sent + lease / RENEW_SHARE;
        kept.insert(
            number,
            RenewedClaim {
                subject: session.subject,
                name: session.name.clone(),
                lease,
                full_lease: session.lease,
                is_granted: false,
                next,
                written: now,
            },
        );
        // Most locks are released long before: don't wake the task for each.
        let is_news = next < claims.wake;
        let is_first = !std::mem::replace(&mut claims.renewing, true);
        if claims.watchdog.is_none() {
            claims.watchdog = session.client.shared.router.rpc.runtime().map(Watchdog::of);
        }
        drop(claims);
        if is_first {
            let renewer = Renewer(Arc::downgrade(&session.client.shared));
            session.client.internal().spawn(renew(renewer, Arc::clone(&self.news)));
        }
        if is_news {
            self.news.notify_one();
            free_woken_task();
        }
        token.is_some()
    }

    /// Records that a waiter was granted the lock. Returns whether it can rely on that; if not, a renewal is sent at
    /// once.
    pub(super) fn granted(&self, number: u64, token: FencingToken, now: Timestamp) -> bool {
        let mut claims = lock(&self.claims);
        let Claims { kept, trust, .. } = &mut *claims;
        let Some(trust) = trust.get(&number) else { return false };
        let has_full_lease = kept.get(&number).is_some_and(|one| one.lease == one.full_lease);
        let trusted = has_full_lease && now < trust.borrow().until;
        if trusted {
            trust.send_modify(|trust| trust.token = Some(token));
        } else if let Some(one) = kept.get_mut(&number) {
            one.next = now;
            one.is_granted = true;
            self.news.notify_one();
        }
        trusted
    }

    /// The partition has said that a claim is gone.
    pub(super) fn lose(&self, number: u64, now: Timestamp) {
        if let Some(trust) = lock(&self.claims).trust.get(&number) {
            trust.send_modify(|trust| trust.lose(now));
        }
    }

    /// The swarm that knew the claims is gone, or the client ends. They count as lapsed, so registered keys come back.
    pub(crate) fn lose_all(&self, now: Timestamp) {
        let Claims { kept, trust, .. } = &mut *lock(&self.claims);
        for trust in std::mem::take(kept).keys().filter_map(|number| trust.get(number)) {
            trust.send_modify(|trust| {
                trust.lost = true;
                trust.lapses = now;
            });
        }
    }

    /// Whether any guard or waiter exists.
    pub(crate) fn has_claims(&self) -> bool {
        !lock(&self.claims).trust.is_empty()
    }

    /// Stops renewing a claim.
    pub(super) fn forget(&self, number: u64) {
        let mut claims = lock(&self.claims);
        claims.kept.remove(&number);
        claims.trust.remove(&number);
    }

    /// The renewals to send now, and how long to sleep after them; `None`: until there is news.
    fn plan(
        &self,
        now: Timestamp,
        under_way: &BTreeSet<ClaimPartition>,
        locate: impl Fn(&[u8]) -> (ClaimPartition, Option<NodeId>),
    ) -> (Vec<ClaimBatch>, Option<Duration>) {
        let mut claims = lock(&self.claims);
        let Claims { kept, trust, .. } = &mut *claims;
        // First mark the claims whose time is over as lost.
        kept.retain(|number, _| {
            trust.get(number).is_some_and(|trust| {
                let over = !trust.borrow().is_alive(now);
                if over {
                    trust.send_modify(|trust| trust.lose(now));
                }
                !over
            })
        });
        let mut due = BTreeSet::new();
        let mut soon = BTreeMap::new();
        let mut wake = Timestamp::NEVER;
        for (number, one) in &*kept {
            let (partition, leader) = locate(&one.name);
            if !under_way.contains(&partition) {
                if one.next <= now {
                    due.insert(leader);
                } else {
                    wake = wake.min(one.next);
                }
                if one.next - one.lease / RENEW_SHARE / EARLY_SHARE <= now {
                    soon.insert(partition, leader);
                }
            }
            if let Some(trust) = trust.get(number).map(|trust| *trust.borrow())
                && trust.token.is_some()
            {
                wake = wake.min(trust.until);
            }
        }
        soon.retain(|_, leader| due.contains(leader));
        let mut batches: VecMap<ClaimPartition, Vec<ClaimBatch>> = VecMap::new();
        for (number, one) in kept {
            let (partition, _) = locate(&one.name);
            if !soon.contains_key(&partition) {
                continue;
            }
            let batches = batches.entry(partition).or_default();
            match batches.last_mut() {
                Some(batch) if batch.numbers.len() < MAX_RENEWED => {
                    batch.numbers.push(*number);
                    batch.lease = batch.lease.min(one.lease);
                }
                _ => batches.push(ClaimBatch {
                    partition,
                    name: one.name.clone(),
                    numbers: vec![*number],
                    lease: one.lease,
                }),
            }
        }
        if claims.kept.is_empty() {
            claims.watchdog = None;
        }
        let pause = (wake < Timestamp::NEVER).then(|| wake.since(now).min(CLOCK_SLICE));
        claims.wake = pause.map_or(Timestamp::NEVER, |pause| now + pause);
        (batches.into_values().flatten().collect(), pause)
    }

    /// Processes the answer to a renewal that was sent at `sent`.
    fn renewed(&self, batch: &ClaimBatch, sent: Timestamp, answer: Result<Reply, Error>, now: Timestamp) {
        let mut claims = lock(&self.claims);
        let Claims { kept, trust, .. } = &mut *claims;
        let alive: Option<BTreeMap<u64, Option<FencingToken>>> = match answer {
            // The claims are still due, and the next plan groups them by the halves.
            Err(Error::Split) => return,
            Ok(Reply::Renewed { alive }) => Some(alive.into_iter().collect()),
            _ => None,
        };
        for number in &batch.numbers {
            let (Some(one), Some(trust)) = (kept.get_mut(number), trust.get(number)) else {
                continue;
            };
            let Some(alive) = &alive else {
                one.next = now + one.lease / RETRY_SHARE;
                continue;
            };
            let known = *trust.borrow();
            match alive.get(number) {
                Some(None) if std::mem::take(&mut one.is_granted) => {}
                Some(token) if known.is_alive(now) => {
                    if token.is_some() {
                        one.lease = one.full_lease;
                    }
                    one.next = sent + one.lease / RENEW_SHARE;
                    let until = trusted_until(sent, one.lease, one.subject).max(known.until);
                    trust.send_modify(|trust| {
                        trust.until = until;
                        trust.lapses = trust.lapses.max(lapses_at(sent, one.lease));
                        trust.token = trust.token.or(token.filter(|_| now < until));
                    });
                }
                None if sent < one.written => {}
                _ => {
                    trust.send_modify(|trust| trust.lose(now));
                    kept.remove(number);
                }
            }
        }
    }
}

/// The partition of a claim; `None` while the client has no view.
type ClaimPartition = Option<PartitionRef>;

/// One renewal: claims of one partition.
#[derive(Debug)]
struct ClaimBatch {
    partition: ClaimPartition,
    /// The name of any of the locks, for routing.
    name: Vec<u8>,
    numbers: Vec<u64>,
    /// The shortest lease of them.
    lease: Duration,
}

fn trusted_until(sent: Timestamp, lease: Duration, subject: Subject) -> Timestamp {
    match subject {
        Subject::Lock => lapses_at(sent, lease),
        Subject::Key => sent + lease + FAILOVER,
    }
}

/// The earliest end of a lease that a request has renewed.
fn lapses_at(sent: Timestamp, lease: Duration) -> Timestamp {
    sent + lease.saturating_sub((lease / MARGIN_SHARE).max(MIN_MARGIN))
}

/// The task that renews holds this. Once it is dropped, no guard claims anything, and the next claim starts another task.
struct Renewer(Weak<ClientState>);

impl Drop for Renewer {
    fn drop(&mut self) {
        let Some(shared) = self.0.upgrade() else { return };
        let mut claims = lock(&shared.keeper.claims);
        claims.renewing = false;
        claims.watchdog = None;
        for number in std::mem::take(&mut claims.kept).keys() {
            if let Some(trust) = claims.trust.get(number) {
                trust.send_modify(|trust| trust.lose(shared.now()));
            }
        }
    }
}

async fn renew(renewer: Renewer, news: Arc<Notify>) {
    let shared = &renewer.0;
    let outbox = Arc::new(RenewalOutbox::default());
    let mut under_way: VecMap<ClaimPartition, usize> = VecMap::new();
    let mut renewals: FuturesUnordered<BoxFuture<'static, ClaimPartition>> = FuturesUnordered::new();
    let mut deliveries: FuturesUnordered<BoxFuture<'static, ()>> = FuturesUnordered::new();
    loop {
        let pause = {
            let Some(shared) = shared.upgrade() else { return };
            let view = shared.router.cached();
            let locate = |name: &[u8]| {
                let partition = view.as_ref().map(|view| view.partition_of(name));
                (partition, partition.and_then(|partition| shared.router.leader(partition.span.id())))
            };
            let busy: BTreeSet<ClaimPartition> = under_way.keys().copied().collect();
            let (batches, pause) = shared.keeper.plan((shared.clock)(), &busy, locate);
            for batch in batches {
                *under_way.entry(batch.partition).or_default() += 1;
                renewals.push(Box::pin(renew_batch(Arc::clone(&shared), Arc::clone(&outbox), batch)));
            }
            pause
        };
        tokio::select! {
            // In this order, so that all renewals are in the outbox before it is emptied.
            biased;
            () = news.notified() => {}
            Some(partition) = renewals.next() => {
                if let Some(count) = under_way.get_mut(&partition) {
                    *count -= 1;
                    if *count == 0 {
                        under_way.remove(&partition);
                    }
                }
            }
            () = outbox.filled() => {
                let Some(shared) = shared.upgrade() else { return };
                for bundle in outbox.take() {
                    deliveries.push(Box::pin(bundle.deliver(shared.router.rpc.clone())));
                }
            }
            Some(()) = deliveries.next() => {}
            () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
        }
    }
}

async fn renew_batch(
    shared: Arc<ClientState>,
    outbox: Arc<RenewalOutbox>,
    batch: ClaimBatch,
) -> ClaimPartition {
    let options =
        CallOptions { deadline: (batch.lease / RENEW_SHARE).max(MIN_DEADLINE), ..CallOptions::DEFAULT };
    let client: Client = Client { shared, options };
    let operation = Operation::Renew {
        name: batch.name.clone(),
        session: client.shared.session.of_claims(),
        numbers: batch.numbers.clone(),
    };
    let attempt_timeout = (client.internal().deadline() / ATTEMPT_SHARE).clamp(MIN_DEADLINE, MAX_ATTEMPT);
    let sent = client.internal().now();
    let mut call = Call::new(&client, Action::Write(operation)).through(&outbox, attempt_timeout);
    if let Some(partition) = batch.partition.filter(|_| !planted(Mutation::RenewalsNotRegrouped)) {
        call = call.within(partition);
    }
    let answer = call.run().await.and_then(CallOutcome::reply);
    client.shared.keeper.renewed(&batch, sent, answer, client.internal().now());
    batch.partition
}
