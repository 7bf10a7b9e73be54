//! Shares the node's task between large entries and everything else.
//!
//! **Problem.** While the task applies entries, the node serves no request and sends no heartbeat. One entry can expire
//! a million keys or trim a huge collection, and all partitions may have a large entry at once.
//!
//! **Method.** The node applies large entries for one *slice* of time, and then handles its inputs. Groups queue for the
//! next slices (`group::committed`). Keys expire a slice at a time ahead of their entry, and long computations on
//! collections run in the background. Times are estimated, not measured, so a simulation can be repeated.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::{Outcome, Refusal};
use roundtable_core::id::PartitionId;
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{QueryResult, SLICE_US};

/// The shortest time from one slice to the next.
const INTERVAL: Duration = Duration::from_millis(1);
/// An entry that needs at most this fraction (1/32) of a slice waits for one only in a backlog.
const SMALL: usize = 32;
/// Microseconds that the smallest entry takes.
const ENTRY_US: usize = 3;
/// Maximum number of a node's queries that are answered in the background.
const MAX_QUERIES: usize = 64;

/// How a node does its long work.
#[derive(Debug, Clone, Copy)]
pub struct SliceConfig {
    /// The length of a slice.
    pub slice_us: usize,
    /// Runs a function in the background.
    pub spawn: fn(Box<dyn FnOnce() + Send>),
}

impl Default for SliceConfig {
    /// Without threads: functions run at once.
    fn default() -> Self {
        Self { slice_us: SLICE_US, spawn: |work| work() }
    }
}

/// The result of a function that runs in the background.
#[derive(Debug)]
pub(super) struct Background<T>(Arc<OnceLock<T>>);

impl<T> Background<T> {
    pub(super) fn has_ended(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    /// `None`: the function has not returned.
    pub(super) fn result(self) -> Option<T> {
        Arc::into_inner(self.0)?.into_inner()
    }
}

/// The slices of one node.
#[derive(Debug, Default)]
pub(super) struct TimeSlicer {
    pub(super) config: SliceConfig,
    /// Microseconds of this slice that groups have already been granted.
    used_us: usize,
    /// The groups that wait, each with the microseconds that it needs.
    queue: VecDeque<(PartitionId, usize)>,
    /// Each with its request id.
    queries: Vec<(u64, Background<QueryResult>)>,
    /// `None`: nothing is used, and nothing waits.
    next_slice: Option<Timestamp>,
}

impl TimeSlicer {
    pub(super) fn next_deadline(&self) -> Timestamp {
        self.next_slice.unwrap_or(Timestamp::NEVER)
    }

    /// Takes time for an entry from this slice. `false`: it is used up.
    pub(super) fn take(&mut self, micros: usize, is_backlog: bool, now: Timestamp) -> bool {
        if !is_backlog && micros <= self.config.slice_us / SMALL {
            return true;
        }
        self.next_slice.get_or_insert(now + INTERVAL);
        let has_room = self.used_us < self.config.slice_us;
        self.used_us += micros.max(ENTRY_US);
        has_room
    }

    /// Lets a group wait for a later slice.
    pub(super) fn enqueue(&mut self, partition: PartitionId, micros: usize, now: Timestamp) {
        self.next_slice.get_or_insert(now + INTERVAL);
        self.queue.push_back((partition, micros));
    }

    /// Begins a slice. Returns the groups that get time in it.
    pub(super) fn begin_slice(&mut self, now: Timestamp) -> Vec<PartitionId> {
        self.used_us = 0;
        self.next_slice = (!self.queue.is_empty() || !self.queries.is_empty()).then_some(now + INTERVAL);
        let mut admitted = Vec::new();
        while self.used_us < self.config.slice_us
            && let Some((partition, micros)) = self.queue.pop_front()
        {
            self.used_us += micros;
            admitted.push(partition);
        }
        admitted
    }

    pub(super) fn spawn<T: Send + Sync + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Background<T> {
        let result = Arc::new(OnceLock::new());
        let background = Background(Arc::clone(&result));
        (self.config.spawn)(Box::new(move || drop(result.set(work()))));
        background
    }

    /// Answers a query in the background.
    pub(super) fn spawn_query(
        &mut self,
        request: u64,
        answer: impl FnOnce() -> QueryResult + Send + 'static,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        if self.queries.len() >= MAX_QUERIES {
            return Err(Refusal::Overloaded);
        }
        self.next_slice.get_or_insert(now + INTERVAL);
        self.queries.push((request, self.spawn(answer)));
        Ok(())
    }

    /// Takes the outcomes of the queries that have ended, or of `all`.
    pub(super) fn outcomes(&mut self, all: bool) -> Vec<(u64, Outcome)> {
        let outcome = |(request, query): (u64, Background<QueryResult>)| match query.result() {
            Some(answer) => (request, Outcome::Answer { answer, stale: false }),
            None => (request, Outcome::Refused(Refusal::NoReplica)),
        };
        self.queries.extract_if(.., |(_, query)| all || query.has_ended()).map(outcome).collect()
    }
}
