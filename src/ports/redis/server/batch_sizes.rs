//! How much of their pipelines the connections of a server may run at a time.
//!
//! The commands of a batch share their commit, and their deadline. So batches should be large, but all together no larger than
//! what the swarm commits in time. A batch always has one read of its socket; further ones need room in a common window.

use std::sync::Mutex;
use std::time::Duration;

use crate::redis::reply::Reply;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_wire::overload::{BatchStart, BatchWindow};

/// The most further bytes of one batch.
const MAX_BATCH_BYTES: usize = 1024 * 1024;
/// The same for all batches together, however fast the swarm has been.
const MAX_BYTES: usize = 4 * MAX_BATCH_BYTES;
/// After this time without use, the window starts small again: the swarm may be slower by now.
const UNUSED: Duration = Duration::from_secs(2);

/// The window of a server.
#[derive(Debug, Default)]
pub(in crate::redis) struct BatchSizes(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    window: BatchWindow,
    // Invariant: the sum of the bytes of all `BatchRoom`s.
    used: usize,
    used_at: Timestamp,
}

/// One batch's part of the window, until it is dropped.
pub(in crate::redis) struct BatchRoom<'a> {
    sizes: &'a BatchSizes,
    bytes: usize,
    start: Option<BatchStart>,
    answers: usize,
    errors: usize,
}

impl BatchSizes {
    pub(in crate::redis) fn room(&self) -> BatchRoom<'_> {
        BatchRoom { sizes: self, bytes: 0, start: None, answers: 0, errors: 0 }
    }
}

impl BatchRoom<'_> {
    /// Whether the batch may read on. It may have as much as is still free, so one that is stuck leaves room for others.
    pub(in crate::redis) fn may_grow(&self) -> bool {
        let state = lock(&self.sizes.0);
        self.bytes < MAX_BATCH_BYTES && state.used + self.bytes < state.window.bytes().min(MAX_BYTES)
    }

    pub(in crate::redis) fn grow(&mut self, bytes: usize, now: Timestamp) {
        let mut state = lock(&self.sizes.0);
        if now.since(std::mem::replace(&mut state.used_at, now)) >= UNUSED && state.used == 0 {
            state.window = BatchWindow::default();
        }
        self.start.get_or_insert_with(|| state.window.begin(now));
        state.used += bytes;
        self.bytes += bytes;
    }

    pub(in crate::redis) fn note_answer(&mut self, reply: &Reply) {
        self.answers += 1;
        self.errors += usize::from(matches!(reply, Reply::Error(_)));
    }

    /// The batch is answered. Commands that have failed don't count as delivered.
    pub(in crate::redis) fn finish(self, now: impl FnOnce() -> Timestamp) {
        if let Some(start) = self.start {
            let failed = self.bytes * self.errors / self.answers.max(1);
            lock(&self.sizes.0).window.finish(start, self.bytes - failed, now());
        }
    }
}

impl Drop for BatchRoom<'_> {
    fn drop(&mut self) {
        if self.bytes > 0 {
            lock(&self.sizes.0).used -= self.bytes;
        }
    }
}

#[cfg(test)]
#[test]
fn batches_grow_while_they_are_fast_and_start_small_after_a_rest() {
    let sizes = BatchSizes::default();
    let kib_at = |ms| {
        let (mut room, now) = (sizes.room(), Timestamp::ZERO + Duration::from_millis(ms));
        while room.may_grow() {
            room.grow(4096, now);
        }
        assert!(sizes.room().may_grow(), "another batch has room");
        let kib = room.bytes / 1024;
        room.finish(|| now + Duration::from_millis(10));
        kib
    };
    assert_eq!([0, 10, 20, 30, 5000].map(kib_at), [64, 512, 1024, 1024, 64]);
}

#[cfg(test)]
#[test]
fn a_failed_batch_does_not_widen_the_window() {
    for (reply, widens) in [(Reply::OK, true), (Reply::error("no quorum"), false)] {
        let sizes = BatchSizes::default();
        let mut room = sizes.room();
        room.grow(64 * 1024, Timestamp::ZERO);
        room.note_answer(&reply);
        room.finish(|| Timestamp::ZERO + Duration::from_millis(1));
        assert_eq!(lock(&sizes.0).window.bytes() > BatchWindow::default().bytes(), widens);
    }
}
