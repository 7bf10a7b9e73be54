//! Lets writes pass as fast as they finish, and decides whose write is next.
//!
//! **Problem.** A log has no priorities: a lock's renewal waits for all that was proposed before it. A limit in bytes
//! doesn't bound that wait, because the same bytes take milliseconds on one network and a minute on another.
//!
//! **Method.** A [`WriteQueue`] keeps only a *window* of writes under way, as many as finish within a target time. It
//! measures that time, so it needs no model of network, disk or processor (`window`). Other writes wait here, where they
//! can still be overtaken or refused:
//!
//! - Small writes with high priority go first. All others share the window fairly by bytes, so a client that asks for
//!   little precedes one that asks for much (self-clocked fair queueing: Golestani, 1994).
//! - Each `Class` has a reserve beside the window. So a large value blocks no small write, and passes although it exceeds
//!   the window.
//! - A partition may use as much of the window as is still free (Choudhury and Hahne, 1998). So one without a quorum
//!   leaves room for the others.
//!
//! A leader has one such queue before all its logs, and a client has one for each node. Time is an argument.

mod batch;
#[cfg(test)]
mod tests;
mod window;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::{Refusal, Response};
pub use batch::{BatchLimits, BatchStart, BatchWindow};
use roundtable_core::codec::encoded_bytes;
use roundtable_core::congestion::{SMALL_BYTES, allowance};
use roundtable_core::id::PartitionId;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_state_machine::Operation;
use window::Window;

/// A client sends a request again after this time without an answer. Large requests get more.
pub const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// What a write costs beside its bytes: its entry, its messages and its answer.
const WRITE_BYTES: usize = 256;
/// A node's time for one key of a batch, as the bytes of a value that take as long.
const KEY_BYTES: usize = 512;
/// A class with fewer bytes than this under way passes one more write, however full the window is.
const RESERVE_BYTES: usize = 16 * 1024;
/// The most bytes of other processes' writes that wait in one queue of a node.
pub const MAX_WAITING_BYTES: usize = 8 << 20;

/// The writes that share a reserve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    /// Small, and has high priority.
    Priority,
    Small,
    Large,
}

/// What a write asks of a queue.
#[derive(Debug, Clone, Copy)]
pub struct Demand {
    /// Identifies the sender.
    pub client: u128,
    /// See [`Operation::is_high_priority`].
    pub is_high_priority: bool,
    partition: PartitionId,
    cost: usize,
}

impl Demand {
    /// The demand of this client's write to a partition.
    pub fn new(client: u128, partition: PartitionId, operation: &Operation) -> Self {
        Self {
            client,
            is_high_priority: operation.is_high_priority(),
            partition,
            cost: Self::cost_of(operation),
        }
    }

    /// The bytes that an operation counts as.
    pub fn cost_of(operation: &Operation) -> usize {
        WRITE_BYTES + encoded_bytes(operation) + operation.held_bytes()
    }

    /// Counts the time for this many keys too. The narrowest window would otherwise hold thousands of short keys.
    #[must_use]
    pub fn with_keys(self, keys: usize) -> Self {
        Self { cost: self.cost + keys * KEY_BYTES, ..self }
    }

    /// The bytes that the write counts as.
    pub fn cost(&self) -> usize {
        self.cost
    }

    /// How long a node lets the write wait: half of the time after which its client sends it again.
    pub fn queue_timeout(&self) -> Duration {
        (ATTEMPT_TIMEOUT + allowance(self.cost)) / 2
    }

    fn lane(&self) -> Lane {
        let class = match self.cost {
            ..=SMALL_BYTES if self.is_high_priority => Class::Priority,
            ..=SMALL_BYTES => Class::Small,
            _ => Class::Large,
        };
        (class, self.partition)
    }

    /// A client's high-priority writes don't wait for its other writes.
    fn flow(&self) -> (u128, bool) {
        (self.client, self.is_high_priority)
    }
}

/// The writes of a lane pass on the same condition.
type Lane = (Class, PartitionId);

/// Where a write waits. The lowest position is next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueuePosition {
    is_low_priority: bool,
    /// The virtual finish time: the bytes that each busy client will have got when this write has passed.
    virtual_finish: u64,
    number: u64,
    lane: Lane,
}

/// A write's part of the window, until it is given to [`WriteQueue::finish`].
#[derive(Debug)]
#[must_use = "the window stays in use"]
pub struct Pass {
    lane: Lane,
    cost: usize,
    since: Timestamp,
    /// Little was under way, and nothing waited to follow: the write shares its sync with few others.
    is_alone: bool,
}

impl Pass {
    /// When the write passed.
    pub fn since(&self) -> Timestamp {
        self.since
    }
}

/// How a write has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteEnd {
    /// It went through the log, so its time says how long writes take.
    Applied,
    /// It was refused as overloaded, or got no answer in time.
    Overloaded,
    /// Its time says nothing about the load.
    Other,
}

impl WriteEnd {
    /// What a response says about the end of its write.
    pub fn of(response: &Response) -> Self {
        match response {
            Response::Reply(_) => Self::Applied,
            Response::Refused(Refusal::Overloaded) => Self::Overloaded,
            _ => Self::Other,
        }
    }
}

/// The limits of one queue.
#[derive(Debug, Clone, Copy)]
pub struct QueueLimits {
    /// How long a write under way should wait for others.
    pub target: Duration,
    /// The most writes in the window.
    pub writes: usize,
    /// Beyond this, [`WriteQueue::overflow`] takes waiting writes out.
    pub waiting_bytes: usize,
    /// The widest window for the time of a lone write. Such a window can't drive itself up. So it begins wide, takes the time
    /// of a probe as that of a lone write, and opens again if that has doubled, as with a disk that gets slow under load.
    pub widest: Option<fn(Duration) -> usize>,
}

/// The writes under way, and those that wait, each as a `T`.
///
/// A write either gets a [`Pass`] from [`try_pass`](Self::try_pass), or is [`push`](Self::push)ed. After a
/// [`finish`](Self::finish), call [`pop`](Self::pop) until it returns `None`: new writes would overtake otherwise.
#[derive(Debug)]
pub struct WriteQueue<T> {
    limits: QueueLimits,
    window: Window,
    /// The passes that are not finished.
    passes: usize,
    // Invariant: the costs of those passes, once by class and once by the id of their partition.
    by_class: [usize; 3],
    by_partition: Vec<usize>,
    // Invariant: no lane is empty.
    lanes: VecMap<Lane, BTreeMap<QueuePosition, (Demand, T)>>,
    // Invariant: the costs of the waiting writes by flow, without zeros, and their sum.
    backlogs: BTreeMap<(u128, bool), usize>,
    waiting_bytes: usize,
    /// No waiting write had an earlier `virtual_finish` at the last [`pop`](Self::pop).
    virtual_time: u64,
    next_number: u64,
}

impl<T> WriteQueue<T> {
    /// An empty queue.
    pub fn new(limits: QueueLimits) -> Self {
        Self {
            limits,
            window: Window::new(limits.target, limits.widest),
            passes: 0,
            by_class: [0; 3],
            by_partition: Vec::new(),
            lanes: VecMap::new(),
            backlogs: BTreeMap::new(),
            waiting_bytes: 0,
            virtual_time: 0,
            next_number: 0,
        }
    }

    /// Whether no write waits, and none is under way.
    pub fn is_idle(&self) -> bool {
        self.passes == 0 && self.lanes.is_empty()
    }

    /// The time of a write that waits for no other, as last measured.
    pub fn lone_time(&self) -> Duration {
        self.window.alone()
    }

    /// The cost of the writes that wait.
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Without any queue, some writes take this long, however fast the others are.
    pub fn set_commit_time(&mut self, time: Duration) {
        self.window.set_commit_time(time);
    }

    /// Lets a write pass if it need not wait.
    pub fn try_pass(&mut self, demand: &Demand, now: Timestamp) -> Option<Pass> {
        self.window.forget_unused(self.under_way(), !self.lanes.is_empty(), now);
        self.has_room(demand.lane()).then(|| self.pass(demand, now))
    }

    /// Lets a write wait.
    pub fn push(&mut self, demand: Demand, write: T) -> QueuePosition {
        let backlog = self.backlogs.entry(demand.flow()).or_default();
        *backlog += demand.cost;
        self.waiting_bytes += demand.cost;
        self.next_number += 1;
        let lane = demand.lane();
        let mut position = QueuePosition {
            is_low_priority: lane.0 != Class::Priority,
            virtual_finish: self.virtual_time + *backlog as u64,
            number: self.next_number,
            lane,
        };
        if planted(Mutation::WritesWaitInOneLine) {
            position.is_low_priority = true;
            position.virtual_finish = 0;
        }
        self.lanes.entry(lane).or_default().insert(position, (demand, write));
        position
    }

    /// The next waiting write that may pass now.
    pub fn pop(&mut self, now: Timestamp) -> Option<(Pass, T)> {
        self.window.end_overdue_probe(now);
        let firsts = || self.lanes.values().filter_map(|lane| lane.keys().next());
        let next = *firsts().filter(|position| self.has_room(position.lane)).min()?;
        self.virtual_time = firsts().map(|position| position.virtual_finish).min()?.max(self.virtual_time);
        let (demand, write) = self.take(next)?;
        Some((self.pass(&demand, now), write))
    }

    /// Takes a write out, if it still waits.
    pub fn withdraw(&mut self, position: QueuePosition) -> Option<T> {
        self.take(position).map(|(_, write)| write)
    }

    /// Takes out the write that would be last, while too much waits.
    pub fn overflow(&mut self) -> Option<T> {
        if self.waiting_bytes <= self.limits.waiting_bytes {
            return None;
        }
        self.withdraw_last()
    }

    /// Takes out the write that would be last.
    pub fn withdraw_last(&mut self) -> Option<T> {
        self.withdraw(*self.lanes.values().filter_map(|lane| lane.keys().next_back()).max()?)
    }

    /// A write is no longer under way.
    #[expect(clippy::needless_pass_by_value, reason = "a pass is finished once")]
    pub fn finish(&mut self, pass: Pass, end: WriteEnd, now: Timestamp) {
        let Pass { lane: (class, partition), cost, since, is_alone } = pass;
        self.passes -= 1;
        self.by_class[class as usize] -= cost;
        self.by_partition[partition.0 as usize] -= cost;
        match end {
            WriteEnd::Applied => {
                self.window.note_time(now.since(since), is_alone);
                self.window.probe(since, !self.lanes.is_empty(), now);
                let may_grow = !self.lanes.is_empty() && !self.window.was_drained(since);
                self.window.adapt(cost, now.since(since), may_grow);
            }
            WriteEnd::Overloaded => self.window.shrink(cost),
            WriteEnd::Other => {}
        }
    }

    fn under_way(&self) -> usize {
        self.by_class.iter().sum()
    }

    fn has_room(&self, (class, partition): Lane) -> bool {
        let own = self.by_partition.get(partition.0 as usize).copied().unwrap_or(0);
        self.by_class[class as usize] < RESERVE_BYTES
            || (self.under_way() + own < self.window.bytes() && self.passes < self.limits.writes)
            || planted(Mutation::WritesPassAtOnce)
    }

    fn pass(&mut self, demand: &Demand, now: Timestamp) -> Pass {
        let lane = demand.lane();
        let cost = demand.cost;
        let partition = demand.partition.0 as usize;
        self.by_partition.resize(self.by_partition.len().max(partition + 1), 0);
        self.passes += 1;
        self.by_class[lane.0 as usize] += cost;
        self.by_partition[partition] += cost;
        Pass { lane, cost, since: now, is_alone: self.under_way() <= SMALL_BYTES && self.lanes.is_empty() }
    }

    fn take(&mut self, position: QueuePosition) -> Option<(Demand, T)> {
        let lane = self.lanes.get_mut(&position.lane)?;
        let (demand, write) = lane.remove(&position)?;
        if lane.is_empty() {
            self.lanes.remove(&position.lane);
        }
        self.waiting_bytes -= demand.cost;
        let backlog = self.backlogs.entry(demand.flow()).or_default();
        *backlog -= demand.cost;
        if *backlog == 0 {
            self.backlogs.remove(&demand.flow());
        }
        Some((demand, write))
    }

    /// Reads the sums, but not each write.
    ///
    /// # Errors
    /// The first invariant that doesn't hold.
    pub fn check_invariants(&self) -> Checked {
        ensure!(self.under_way() == self.by_partition.iter().sum::<usize>());
        ensure!((self.passes == 0) == (self.under_way() == 0));
        ensure!(self.lanes.values().all(|lane| !lane.is_empty()));
        ensure!(self.waiting_bytes == self.backlogs.values().sum::<usize>());
        ensure!(self.lanes.is_empty() == self.backlogs.is_empty());
        Ok(())
    }
}
