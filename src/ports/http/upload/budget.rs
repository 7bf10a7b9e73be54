//! The memory that the bodies of one port share.
//!
//! **Problem.** Thousands of connections may each send megabytes at once, so their memory needs a bound. A body counts
//! with the bytes that have arrived: a slow upload must not keep others waiting for memory that it doesn't use. But then
//! the budget can fill with bodies that are all half read, or that have stalled.
//!
//! **Method.** A body gets room in one of three ways:
//!
//! - A *promise* lets it be read to its end, even if the budget fills meanwhile. So later uploads that stall can't hold it
//!   up. Promises go to the oldest bodies, as long as their whole lengths together are at most [`BUDGET_BYTES`].
//! - Any other body takes free bytes of the *budget* as they arrive, the oldest body first.
//! - The *lane* lets one more body at a time be read to its end. It takes the newest that waits, which so overtakes those
//!   that have stalled. It passes on when that request is answered, or after the time that the rest of the body needs at
//!   [`LANE_BYTES_PER_SECOND`], or after [`MAX_LANE_TIME`].
//!
//! **Bound.** Promises may add as much again to the budget. A body that has had the lane never waits again, and so ends
//! within 30 s. Those that have outstayed the lane add about 30 MiB, or 30 bodies if these are larger than 1 MiB.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use roundtable_core::sync::lock;

/// With so many bytes of larger bodies in memory, further ones wait.
pub(super) const BUDGET_BYTES: usize = 32 * 1024 * 1024;
/// The rate at which the lane lets in uploads that are slow or stall.
const LANE_BYTES_PER_SECOND: u32 = 1024 * 1024;
/// The longest that one body keeps the lane from others.
const MAX_LANE_TIME: Duration = Duration::from_secs(1);

/// The memory for the bodies of one port.
#[derive(Debug, Default)]
pub(in crate::http) struct UploadBudget(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    // Invariant: the sum of `Room::counted`.
    used: usize,
    // Invariant: the sum of `Room::promised`, and at most `BUDGET_BYTES`.
    promised: usize,
    /// The number of the newest body.
    last_number: u64,
    /// The number of the body that has the lane, and until when.
    lane: Option<(u64, Instant)>,
    /// The bodies that wait, by their numbers. Only the oldest and the newest can get room.
    waiting: BTreeMap<u64, Arc<Notify>>,
}

/// Memory for one body, until it is dropped.
#[derive(Debug)]
pub(super) struct Room<'a> {
    budget: &'a UploadBudget,
    number: u64,
    /// Its bytes that have arrived.
    counted: usize,
    /// Its greatest length, if it has a promise.
    promised: usize,
    has_waited: bool,
    has_had_lane: bool,
}

impl UploadBudget {
    /// Room for a new body, without any bytes yet.
    pub(super) fn room(&self) -> Room<'_> {
        let mut state = lock(&self.0);
        state.last_number += 1;
        Room {
            budget: self,
            number: state.last_number,
            counted: 0,
            promised: 0,
            has_waited: false,
            has_had_lane: false,
        }
    }

    #[cfg(test)]
    pub(super) fn is_unused(&self) -> bool {
        let state = lock(&self.0);
        state.used == 0 && state.promised == 0 && state.lane.is_none() && state.waiting.is_empty()
    }
}

impl State {
    /// Takes a body out of the queue, and lets those look again that may be next.
    fn leave_queue(&mut self, number: u64) {
        self.waiting.remove(&number);
        for (_, next) in self.waiting.first_key_value().into_iter().chain(self.waiting.last_key_value()) {
            next.notify_one();
        }
    }
}

impl Room<'_> {
    pub(super) fn has_waited(&self) -> bool {
        self.has_waited
    }

    /// Waits until the body may have so many `bytes`, of at most `most`.
    pub(super) async fn grow_to(&mut self, bytes: usize, most: usize) {
        loop {
            let (turn, lane_ends) = {
                let state = &mut *lock(&self.budget.0);
                if self.may_have(state, bytes, most) {
                    state.used += bytes - self.counted;
                    self.counted = bytes;
                    return state.leave_queue(self.number);
                }
                let turn = Arc::clone(state.waiting.entry(self.number).or_default());
                (turn, state.lane.map(|(_, until)| until).filter(|_| self.is_newest(state)))
            };
            self.has_waited = true;
            match lane_ends {
                Some(until) => drop(timeout_at(until, turn.notified()).await),
                None => turn.notified().await,
            }
        }
    }

    fn may_have(&mut self, state: &mut State, bytes: usize, most: usize) -> bool {
        if self.promised > 0 || self.has_had_lane {
            return true;
        }
        let is_oldest = state.waiting.first_key_value().is_none_or(|(first, _)| *first >= self.number);
        if is_oldest && state.promised + most <= BUDGET_BYTES {
            state.promised += most;
            self.promised = most;
            return true;
        }
        (is_oldest && state.used - self.counted + bytes <= BUDGET_BYTES) || self.take_lane(state, most)
    }

    fn take_lane(&mut self, state: &mut State, most: usize) -> bool {
        let now = Instant::now();
        self.has_had_lane = self.is_newest(state) && state.lane.is_none_or(|(_, until)| until <= now);
        if self.has_had_lane {
            let time = Duration::from_secs((most - self.counted) as u64) / LANE_BYTES_PER_SECOND;
            state.lane = Some((self.number, now + time.min(MAX_LANE_TIME)));
        }
        self.has_had_lane
    }

    fn is_newest(&self, state: &State) -> bool {
        state.waiting.last_key_value().is_none_or(|(last, _)| *last <= self.number)
    }
}

impl Drop for Room<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.budget.0);
        debug_assert!(self.counted <= state.used && (self.promised..=BUDGET_BYTES).contains(&state.promised));
        state.used -= self.counted;
        state.promised -= self.promised;
        state.lane.take_if(|(number, _)| *number == self.number);
        state.leave_queue(self.number);
    }
}
