//! Admits clients' writes to the logs of all partitions that this node leads: see [`roundtable_wire::overload`].
//!
//! **Rules.** A write is refused as overloaded, and not applied, if it finds the queue full, or has waited for half of
//! the time after which its client would repeat it. A retry of a write that is queued or in flight adds no work: it
//! gets the same response.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roundtable_core::id::{SessionId, Version};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::request_map::RequestMap;
use roundtable_core::time::Timestamp;
use roundtable_ring::Span;
use roundtable_state_machine::{Operation, Origin, TransactionId};
use roundtable_wire::overload::{
    Demand, MAX_WAITING_BYTES, Pass, QueueLimits, QueuePosition, WriteEnd, WriteQueue,
};
use roundtable_wire::{NodeLoad, Request, Response};

/// The queueing delay that the node aims for in its partitions' logs. The node counts as overloaded if writes wait
/// longer than this for admission.
const TARGET: Duration = Duration::from_millis(100);
/// A report shows the delays and refusals of the last period of this length, and of the current one.
const PERIOD: Duration = Duration::from_secs(2);

/// The key by which a node recognises the retries of a write: the partition's range of key hashes, the write's size and
/// its id.
type WriteKey = (Span, usize, WriteId);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum WriteId {
    Numbered(SessionId, u64),
    Prepare(TransactionId),
    Stage(TransactionId, Option<Version>),
    Commit(TransactionId),
    Import(u128, u64),
}

impl WriteId {
    /// The id of a write. `None`: the write is small or rare, so its retries are not merged with it.
    fn of(origin: Origin, operation: &Operation) -> Option<Self> {
        match *operation {
            _ if planted(Mutation::RetryProposedAgain) => None,
            Operation::Prepare { id, .. } => Some(Self::Prepare(id)),
            Operation::Stage { id, after, .. } => Some(Self::Stage(id, after)),
            Operation::Commit { id, .. } => Some(Self::Commit(id)),
            Operation::Import { backup, number, .. } => Some(Self::Import(backup, number)),
            _ => (!operation.is_idempotent()).then_some(Self::Numbered(origin.session, origin.sequence)),
        }
    }
}

/// A client's write that is queued or in flight, and has no response yet.
#[derive(Debug)]
struct OpenWrite {
    key: Option<WriteKey>,
    /// The request ids of the write's retries, which get the same response as the first attempt.
    retries: Vec<u64>,
    arrived: Timestamp,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Waiting { position: QueuePosition, until: Timestamp },
    Admitted(Pass),
}

/// The admission control for clients' writes: it holds the writes to which this node has not responded yet, and decides
/// when each may enter a partition's log.
#[derive(Debug)]
pub struct WriteAdmission {
    /// The queue of writes that wait for admission, each with its request id.
    queue: WriteQueue<(u64, Box<Request>)>,
    open: RequestMap<OpenWrite>,
    // Invariant: by_key[k] == id exactly when open[id].key == Some(k).
    by_key: BTreeMap<WriteKey, u64>,
    // Invariant: has (until, id) exactly when open[id] waits until then.
    due: BTreeSet<(Timestamp, u64)>,
    meter: LoadMeter,
}

impl Default for WriteAdmission {
    fn default() -> Self {
        let limits = QueueLimits {
            target: TARGET,
            writes: usize::MAX,
            waiting_bytes: MAX_WAITING_BYTES,
            widest: None,
        };
        Self {
            queue: WriteQueue::new(limits),
            open: RequestMap::default(),
            by_key: BTreeMap::new(),
            due: BTreeSet::new(),
            meter: LoadMeter::default(),
        }
    }
}

impl WriteAdmission {
    /// Admits a request or queues it, and returns it if it may be served now. `holds_keys` tells whether a lease holder
    /// has key leases, in which case other clients wait for its write.
    pub(crate) fn enter(
        &mut self,
        request_id: u64,
        span: Span,
        request: Box<Request>,
        holds_keys: impl FnOnce(u32) -> bool,
        now: Timestamp,
    ) -> Option<Box<Request>> {
        let Request::Write { origin, turn, operation, .. } = &*request else { return Some(request) };
        if self.open.contains_key(&request_id) {
            return Some(request);
        }
        let mut demand = Demand::new(origin.session.0, span.id(), operation);
        demand.is_high_priority |= holds_keys(*turn);
        let key = WriteId::of(*origin, operation).map(|id| (span, demand.cost(), id));
        if let Some(key) = key
            && let Some(first) = self.open.get_mut(self.by_key.entry(key).or_insert(request_id))
        {
            first.retries.push(request_id);
            return None;
        }
        let (stage, admitted) = if let Some(pass) = self.queue.try_pass(&demand, now) {
            self.meter.note_delay(Duration::ZERO, now);
            (Stage::Admitted(pass), Some(request))
        } else {
            let until = now + demand.queue_timeout();
            self.due.insert((until, request_id));
            (Stage::Waiting { position: self.queue.push(demand, (request_id, request)), until }, None)
        };
        self.open.insert(request_id, OpenWrite { key, retries: Vec::new(), arrived: now, stage });
        admitted
    }

    /// The next write that has waited and may be served now. [`WriteAdmission::enter`] lets it through.
    pub(crate) fn pop_admitted(&mut self, now: Timestamp) -> Option<(u64, Box<Request>)> {
        let (pass, (request_id, request)) = self.queue.pop(now)?;
        let write = self.open.get_mut(&request_id).expect("a waiting write is open");
        if let Stage::Waiting { until, .. } = std::mem::replace(&mut write.stage, Stage::Admitted(pass)) {
            self.due.remove(&(until, request_id));
        }
        self.meter.note_delay(now.since(write.arrived), now);
        Some((request_id, request))
    }

    /// A waiting write that the caller must now refuse as overloaded.
    pub(crate) fn next_refused(&mut self, now: Timestamp) -> Option<u64> {
        let overdue = || self.due.first().filter(|(until, _)| *until <= now).map(|(_, id)| *id);
        overdue().or_else(|| Some(self.queue.overflow()?.0))
    }

    /// See [`WriteQueue::set_commit_time`].
    pub(crate) fn set_commit_time(&mut self, time: Duration) {
        self.queue.set_commit_time(time);
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.due.is_empty()
    }

    pub(crate) fn next_due(&self) -> Timestamp {
        self.due.first().map_or(Timestamp::NEVER, |(until, _)| *until)
    }

    /// Notes the response to any request. Returns the ids of the retries that get it too.
    pub(crate) fn answered(&mut self, request_id: u64, response: &Response, now: Timestamp) -> Vec<u64> {
        let end = WriteEnd::of(response);
        if end == WriteEnd::Overloaded {
            self.note_refusals(1, now);
        }
        let Some(write) = self.open.remove(&request_id) else { return Vec::new() };
        if let Some(key) = write.key {
            self.by_key.remove(&key);
        }
        match write.stage {
            Stage::Admitted(pass) => self.queue.finish(pass, end, now),
            Stage::Waiting { position, until } => {
                self.queue.withdraw(position);
                self.due.remove(&(until, request_id));
                self.meter.note_delay(now.since(write.arrived), now);
            }
        }
        write.retries
    }

    /// Counts requests that the node has refused as overloaded.
    pub fn note_refusals(&mut self, count: u64, now: Timestamp) {
        self.meter.totals.refused += count;
        self.meter.period(now).has_refusal = true;
    }

    pub(crate) fn load(&self, now: Timestamp) -> NodeLoad {
        NodeLoad { waiting: self.due.len() as u64, ..self.meter.report(now) }
    }

    pub(crate) fn check_invariants(&self) -> Checked {
        ensure!(self.by_key.len() <= self.open.len(), self.due.len() <= self.open.len());
        ensure!(self.open.is_empty() == self.queue.is_idle());
        self.queue.check_invariants()
    }
}

/// Measures how long writes wait for admission, and how many are refused as overloaded.
#[derive(Debug, Default)]
struct LoadMeter {
    totals: NodeLoad,
    /// How long writes waited for admission, and how many were refused, in the current and the previous period of 2 s.
    /// Periods are numbered: an even one is at index 0, and an odd one at index 1.
    periods: [Period; 2],
}

#[derive(Debug, Default)]
struct Period {
    number: u64,
    longest_delay: Duration,
    has_refusal: bool,
}

impl LoadMeter {
    fn period(&mut self, now: Timestamp) -> &mut Period {
        let number = period_at(now);
        let period = &mut self.periods[usize::from(number % 2 == 1)];
        if period.number != number {
            *period = Period { number, ..Period::default() };
        }
        period
    }

    fn note_delay(&mut self, delay: Duration, now: Timestamp) {
        self.totals.delays.add(delay);
        let period = self.period(now);
        period.longest_delay = period.longest_delay.max(delay);
    }

    fn report(&self, now: Timestamp) -> NodeLoad {
        let recent = || self.periods.iter().filter(|period| period.number + 1 >= period_at(now));
        let delay = recent().map(|period| period.longest_delay).max().unwrap_or_default();
        NodeLoad {
            is_overloaded: delay > TARGET || recent().any(|period| period.has_refusal),
            recent_delay_us: u64::try_from(delay.as_micros()).unwrap_or(u64::MAX),
            ..self.totals.clone()
        }
    }
}

fn period_at(now: Timestamp) -> u64 {
    now.as_millis() / 1000 / PERIOD.as_secs()
}
