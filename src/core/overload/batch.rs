//! How many bytes a caller should move at a time, if they must arrive within a deadline.
//!
//! Listings and Redis pipelines are fastest in large batches, which would time out on a slow link. So their window starts
//! small, and follows the delivery rate: the bytes that arrived during a batch, divided by its time.

use std::time::Duration;

use crate::time::Timestamp;

/// The first window, and the smallest: a quarter of a second at 4 Mbit/s.
const MIN_BYTES: usize = 128 * 1024;
/// How much longer than the fastest one a batch should take: half of the time after which a request is sent again.
const TARGET: Duration = Duration::from_millis(500);
/// A window has at most so many times the bytes that its rate was measured with.
const MAX_GROWTH: usize = 16;

/// The window of batches that share a path. They may overlap.
#[derive(Debug)]
pub struct BatchWindow {
    bytes: usize,
    /// The bytes of all batches so far. It wraps around.
    delivered: usize,
    shortest: Duration,
}

/// The start of one batch.
#[derive(Debug, Clone, Copy)]
pub struct BatchStart {
    at: Timestamp,
    delivered: usize,
}

impl Default for BatchWindow {
    fn default() -> Self {
        Self { bytes: MIN_BYTES, delivered: 0, shortest: Duration::MAX }
    }
}

impl BatchWindow {
    /// The bytes that may be under way.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn begin(&self, now: Timestamp) -> BatchStart {
        BatchStart { at: now, delivered: self.delivered }
    }

    /// A batch of this size has arrived.
    pub fn finish(&mut self, start: BatchStart, bytes: usize, now: Timestamp) {
        let took = now.since(start.at);
        self.delivered = self.delivered.wrapping_add(bytes);
        self.shortest = self.shortest.min(took);
        let (delivered, target) =
            (self.delivered.wrapping_sub(start.delivered), TARGET + self.shortest.min(TARGET));
        let fits = usize::try_from(delivered as u128 * target.as_micros() / took.as_micros().max(1));
        let fits = fits.unwrap_or(usize::MAX).min(delivered.saturating_mul(MAX_GROWTH));
        // A batch that was in time may just have been small.
        self.bytes = fits.max(if took <= target { self.bytes } else { MIN_BYTES });
    }
}

#[cfg(test)]
#[test]
fn batches_follow_the_rate_of_their_path() {
    let (mut window, mut now) = (BatchWindow::default(), Timestamp::ZERO);
    for bytes_per_ms in [500, 100_000, 1_000] {
        let mut took = Duration::ZERO;
        for _ in 0..5 {
            let start = window.begin(now);
            took = Duration::from_millis(20 + window.bytes() as u64 / bytes_per_ms);
            now = now + took;
            window.finish(start, window.bytes(), now);
        }
        assert!((400..1000).contains(&took.as_millis()), "{bytes_per_ms}: {took:?}");
    }
}
