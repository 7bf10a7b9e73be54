//! Contenders for locks, with the real client. Each acquires a lock, writes under its token when its section begins and
//! again when it ends, reads the queue in between, and releases the lock. It goes on if the lock is lost meanwhile: the
//! token must keep it from doing harm.
//!
//! **Property.** A claim is not lost while its lease runs. The client hides such a loss, because it queues again. So
//! each contender's link watches the answers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::checks::checker::locks::{Away, LockRequest, Queue, Section};
use crate::checks::invariants::Violation;
use crate::world::library::Seen;
use crate::world::rpc::SimulatedRpc;
use roundtable_client::{Client, Error, LockGuard};
use roundtable_core::id::{NodeId, PartitionId, Version};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc;
use roundtable_net::future::{ALL_AT_ONCE, try_join_all};
use roundtable_state_machine::{ClaimState, ClaimView, Operation, QueryResult, Reply, Watch};
use roundtable_wire::{Request, Response, RpcError};

/// Number of contenders, two for each lock.
const CONTENDERS: u32 = 4;
pub(crate) const LOCKS: u32 = 2;
const LEASE: Duration = Duration::from_millis(1500);
/// The part of a lease that a claim must last for: clocks run at different rates.
const TRUST: f64 = 0.9;

/// What all contenders saw. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contenders(Arc<Mutex<Results>>);

#[derive(Debug, Default)]
struct Results {
    sections: Vec<Section>,
    away: Vec<Away>,
    completed: u64,
}

impl Contenders {
    /// Runs all contenders, the first beside `anchor`. Returns how many of their operations were answered.
    pub(crate) async fn run(
        self,
        anchor: Option<NodeId>,
        rpc: SimulatedRpc,
        mut rng: StdRng,
        closing: CancellationToken,
    ) -> Seen {
        let contend = |process| {
            let link =
                WatchedLink { rpc: rpc.beside(anchor.filter(|_| process == 0)), claims: Arc::default() };
            let client = roundtable_client::internal::client_over(
                link.clone(),
                rpc.clock(0),
                StdRng::from_rng(&mut rng),
            );
            let (rng, lane) = (StdRng::from_rng(&mut rng), process % LOCKS);
            Contender { all: self.clone(), client, link, rng, process, lane }.run(closing.clone())
        };
        try_join_all(ALL_AT_ONCE, (0..CONTENDERS).map(contend)).await?;
        Ok(self.completed())
    }

    /// The number of operations that were answered.
    pub(crate) fn completed(&self) -> u64 {
        lock(&self.0).completed
    }

    /// The sections under all locks. The lane of each is its lock.
    pub(crate) fn sections(&self) -> Vec<Section> {
        lock(&self.0).sections.clone()
    }

    /// The times in which contenders could not renew their queue positions, because they had not heard of them.
    pub(crate) fn away(&self) -> Vec<Away> {
        lock(&self.0).away.clone()
    }

    fn count<T, E>(&self, result: Result<T, E>) -> Result<T, E> {
        lock(&self.0).completed += u64::from(result.is_ok());
        result
    }
}

struct Contender {
    all: Contenders,
    client: Client,
    link: WatchedLink,
    rng: StdRng,
    process: u32,
    /// The number of its lock.
    lane: u32,
}

impl Contender {
    async fn run(mut self, closing: CancellationToken) -> Result<(), Violation> {
        let note = LockRequest { process: self.process, lane: self.lane, number: 0 }.note();
        while !closing.is_cancelled() {
            let asked = self.now();
            let wanted = self.client.lock(format!("lock{}", self.lane)).lease(LEASE).note(note.clone());
            if let Ok(guard) = self.all.count(wanted.acquire().await) {
                let section = self.section(&guard, asked).await;
                lock(&self.all.0).sections.push(section);
                drop(self.all.count(guard.release().await));
            }
            let unanswered = std::mem::take(&mut lock(&self.link.claims).unanswered);
            let away = unanswered.into_iter().map(|[from, to]| Away { process: self.process, from, to });
            lock(&self.all.0).away.extend(away);
            if let Some(violation) = lock(&self.link.claims).violation.take() {
                return Err(violation);
            }
            self.pause(120).await;
        }
        Ok(())
    }

    async fn section(&mut self, guard: &LockGuard, asked: Duration) -> Section {
        let number = lock(&self.link.claims).latest;
        let mut section = Section {
            request: LockRequest { process: self.process, lane: self.lane, number: short(number) },
            token: guard.token(),
            asked,
            granted: self.now(),
            released: Duration::ZERO,
            entered: None,
            left: None,
            wrote_within: Duration::ZERO,
            queue: None,
            fenced: false,
            lost: false,
        };
        section.entered = self.write(&mut section).await;
        if section.entered.is_some() {
            self.pause(40).await;
            section.queue = self.queue(guard.name(), section.request).await;
            self.pause(40).await;
            let began = self.now();
            section.left = self.write(&mut section).await;
            section.wrote_within = self.now().saturating_sub(began);
        }
        Section { released: self.now(), lost: !guard.is_held(), ..section }
    }

    /// The first or last write of a section.
    async fn write(&self, section: &mut Section) -> Option<Version> {
        let key = format!("guarded{}", self.lane);
        let written =
            self.all.count(self.client.put_fenced(key, section.request.note(), section.token).await);
        section.fenced |= matches!(written, Err(Error::Fenced { .. }));
        written.ok()
    }

    /// The lock's queue, if this request holds the lock.
    async fn queue(&self, name: &[u8], request: LockRequest) -> Option<Queue> {
        let asked = self.now();
        let view = self.all.count(self.client.lock_state(name).await).ok()??;
        let holder = view.holders.iter().find(|holder| request_of(holder) == Some(request))?.arrival;
        let waiters = view.waiters.iter().filter_map(|waiter| Some((waiter.arrival, request_of(waiter)?)));
        Some(Queue { asked, answered: self.now(), holder, waiters: waiters.collect() })
    }

    async fn pause(&mut self, most_ms: u64) {
        sleep(Duration::from_millis(self.rng.random_range(1..=most_ms))).await;
    }

    fn now(&self) -> Duration {
        self.client.internal().now().since(Timestamp::ZERO)
    }
}

/// Each claim is a request of its own: a client that has lost its position queues again with the same note.
fn request_of(view: &ClaimView) -> Option<LockRequest> {
    Some(LockRequest { number: short(view.claim.number), ..LockRequest::of(&view.note)? })
}

fn short(number: u64) -> u32 {
    u32::try_from(number).expect("a run has few claims")
}

/// A contender's link, which notes what becomes of its claims.
#[derive(Clone)]
struct WatchedLink {
    rpc: SimulatedRpc,
    claims: Arc<Mutex<Claims>>,
}

#[derive(Default)]
struct Claims {
    /// The number of the last claim that was requested.
    latest: u64,
    /// When that claim was first requested.
    asks_since: Option<Timestamp>,
    /// From when to when a claim was requested in vain, if its lease may have ended meanwhile.
    unanswered: Vec<[Duration; 2]>,
    /// When each write was first sent, by its partition and sequence number. A retry may get the first attempt's answer.
    first_sent: BTreeMap<(PartitionId, u64), Timestamp>,
    /// For each claim that is not released: when the last acknowledged request that kept it was sent.
    kept: BTreeMap<u64, Timestamp>,
    violation: Option<Violation>,
}

impl Claims {
    /// Notes a request. Returns when it was first sent.
    fn sending(&mut self, request: &Request, now: Timestamp) -> Timestamp {
        let Request::Write { partition, origin, operation, .. } = request else { return now };
        match operation {
            Operation::Acquire { claim, .. } => self.asking(claim.number, now),
            Operation::Release { claim, .. } => _ = self.kept.remove(&claim.number),
            _ => {}
        }
        *self.first_sent.entry((*partition, origin.sequence)).or_insert(now)
    }

    fn asking(&mut self, number: u64, now: Timestamp) {
        if std::mem::replace(&mut self.latest, number) != number {
            self.asks_since = None;
        }
        let since = *self.asks_since.get_or_insert(now);
        if now.since(since) >= LEASE.mul_f64(TRUST) && !self.kept.contains_key(&number) {
            self.unanswered.push([since, now].map(|time| time.since(Timestamp::ZERO)));
        }
    }

    fn answered(&mut self, request: &Request, response: &Response, sent: Timestamp, now: Timestamp) {
        match (request, response) {
            (
                Request::Write { operation: Operation::Acquire { claim, .. }, .. },
                Response::Reply(Reply::Queued { .. } | Reply::Granted { .. } | Reply::AlreadyHeld { .. }),
            ) => _ = self.kept.insert(claim.number, sent),
            (
                Request::Write { operation: Operation::Renew { numbers, .. }, .. },
                Response::Reply(Reply::Renewed { alive }),
            ) => {
                for number in numbers {
                    if alive.iter().any(|(alive, _)| alive == number) {
                        self.kept.entry(*number).and_modify(|kept| *kept = sent.max(*kept));
                    } else {
                        self.gone(*number, now);
                    }
                }
            }
            (
                Request::Wait { watch: Watch::Claim { claim, .. }, .. },
                Response::Answer { answer: QueryResult::Claim(ClaimState::Gone), .. },
            ) => self.gone(claim.number, now),
            _ => {}
        }
    }

    fn gone(&mut self, number: u64, now: Timestamp) {
        let age = self.kept.remove(&number).map(|kept| now.since(kept));
        if let Some(age) = age.filter(|age| *age < LEASE.mul_f64(TRUST)) {
            let what = format!("at {now:?}, claim {number} was gone {age:?} into a lease of {LEASE:?}");
            self.violation.get_or_insert(Violation::new("leases are kept", what));
        }
    }
}

impl Rpc for WatchedLink {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        let sent = lock(&self.claims).sending(&request, self.rpc.now());
        let response = self.rpc.call(to, request.clone(), limit).await?;
        lock(&self.claims).answered(&request, &response, sent, self.rpc.now());
        Ok(response)
    }

    fn linked(&self) -> Vec<NodeId> {
        self.rpc.linked()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}

#[test]
fn only_a_claim_without_an_answer_for_a_lease_may_lose_its_position() {
    let (mut claims, at) = (Claims::default(), |seconds| Timestamp::ZERO + Duration::from_secs(seconds));
    claims.kept.insert(1, at(0));
    for (number, seconds) in [(1, 0), (1, 5), (2, 6), (2, 7), (2, 8)] {
        claims.asking(number, at(seconds));
    }
    assert_eq!(claims.unanswered, [[6, 8].map(Duration::from_secs)]);
}
