//! Keeps no more bytes of a job under way than its link carries in about half a second. On a slow link, further batches and
//! pages would wait beyond their deadline.

use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::Notify;

use roundtable_core::future::{Boxed, boxed, join_all};
use roundtable_core::overload::{BatchLimits, BatchStart, BatchWindow};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;

/// Partitions that a job works on at the same time.
pub(super) const CONCURRENT_PARTITIONS: usize = 64;
const LIMITS: BatchLimits = BatchLimits {
    // Half a second at 512 kbit/s.
    floor: 32 * 1024,
    // A disk that takes longer for a sync counts as a slow link.
    longest_path: Duration::from_secs(2),
    // A shaper may let the first window pass at once.
    max_growth: 4,
    grows_without_queue: true,
};

#[derive(Debug)]
pub(super) struct JobLink {
    state: Mutex<LinkState>,
    has_room: Notify,
}

#[derive(Debug)]
struct LinkState {
    window: BatchWindow,
    // Invariant: the sum of the bytes of all `Transfer`s.
    used: usize,
    /// The partitions whose work has not ended.
    partitions: usize,
}

/// One request's part of the window, until it is dropped.
pub(super) struct Transfer<'a> {
    link: &'a JobLink,
    bytes: usize,
    start: BatchStart,
}

impl JobLink {
    pub(super) fn new() -> Self {
        let state = LinkState { window: BatchWindow::new(LIMITS), used: 0, partitions: 0 };
        Self { state: Mutex::new(state), has_room: Notify::new() }
    }

    /// Runs the work of each partition. They share the window equally.
    pub(super) async fn share(&self, each: Vec<Boxed<'_, ()>>) {
        lock(&self.state).partitions = each.len();
        let mut counted = Vec::new();
        for work in each {
            counted.push(boxed(async {
                work.await;
                lock(&self.state).partitions -= 1;
            }));
        }
        join_all(CONCURRENT_PARTITIONS, counted).await;
    }

    /// Waits for room, which a single large value may have taken. Returns a partition's share of the window.
    pub(super) async fn room(&self) -> usize {
        loop {
            if let LinkState { window, used, partitions } = &*lock(&self.state)
                && *used < window.bytes()
            {
                self.has_room.notify_one();
                return window.bytes() / CONCURRENT_PARTITIONS.min(*partitions);
            }
            self.has_room.notified().await;
        }
    }

    pub(super) fn begin(&self, bytes: usize, now: Timestamp) -> Transfer<'_> {
        let mut state = lock(&self.state);
        state.used += bytes;
        Transfer { link: self, bytes, start: state.window.begin(now) }
    }
}

impl Transfer<'_> {
    /// So many bytes have arrived, on a path that takes a lone request this time.
    pub(super) fn finish(self, bytes: usize, path: Duration, now: Timestamp) {
        let window = &mut lock(&self.link.state).window;
        window.note_path(path);
        window.finish(self.start, bytes, now);
    }
}

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        lock(&self.link.state).used -= self.bytes;
        self.link.has_room.notify_one();
    }
}
