//! How many bytes of writes may be under way.
//!
//! As in `pace`, the window grows while writes finish sooner than a target, and shrinks while they take longer. A slow disk
//! or a far majority is no queue, so the target includes the time of a write that is alone. It includes it twice, because a
//! write may have to wait for the sync or the round trip before its own.

use std::time::Duration;

use crate::time::Timestamp;

/// The narrowest window, and the first: some 350 small writes. Two copies of it take 50 ms at 40 Mbit/s.
const MIN_BYTES: usize = 128 * 1024;
/// The widest window: twice what a link has on its way.
const MAX_BYTES: usize = 8 * 1024 * 1024;
/// A longer time of a lone write counts as this, so that the target stays below the timeout of a client's attempt.
const MAX_ALONE: Duration = Duration::from_millis(300);
/// After this time without a waiting write, the window is cut down to its use: the swarm may be slower by now.
const UNUSED: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Window {
    // Invariant: MIN_BYTES <= bytes <= MAX_BYTES.
    bytes: usize,
    /// How long a write should wait for others.
    target: Duration,
    /// The time of a write that waits for no other.
    alone: Duration,
    needed_at: Timestamp,
}

impl Window {
    pub(super) fn new(target: Duration) -> Self {
        Self { bytes: MIN_BYTES, target, alone: MAX_ALONE, needed_at: Timestamp::ZERO }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn forget_unused(&mut self, under_way: usize, is_needed: bool, now: Timestamp) {
        if is_needed {
            self.needed_at = now;
        } else if now.since(self.needed_at) >= UNUSED {
            self.bytes = self.bytes.min(4 * under_way).max(MIN_BYTES);
            self.needed_at = now;
        }
    }

    /// Any write can show that a lone one is faster than thought. Only a lone one can show that it is slower.
    pub(super) fn note_time(&mut self, took: Duration, is_alone: bool) {
        if took < self.alone {
            self.alone = took;
        } else if is_alone {
            self.alone = (self.alone * 7 + took.min(MAX_ALONE)) / 8;
        }
    }

    /// A write of this cost has taken so long. The window grows only while it `is_needed`: other writes wait.
    pub(super) fn adapt(&mut self, cost: usize, took: Duration, is_needed: bool) {
        let target = self.target + 2 * self.alone;
        let share = |part: Duration| {
            usize::try_from(cost as u128 * part.as_micros() / target.as_micros()).unwrap_or(cost)
        };
        if took > target {
            self.shrink(share(took.saturating_sub(target)).min(cost));
        } else if is_needed {
            self.bytes = (self.bytes + share(target.saturating_sub(took))).min(MAX_BYTES);
        }
    }

    /// If all writes of a window do this, it is halved.
    pub(super) fn shrink(&mut self, cost: usize) {
        self.bytes = self.bytes.saturating_sub(cost / 2).max(MIN_BYTES);
    }
}
