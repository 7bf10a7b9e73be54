//! How many bytes a caller should move at a time, if they must arrive within a deadline.
//!
//! Listings and Redis pipelines are fastest in large batches, which would time out on a slow link. So their window starts
//! small, and follows the delivery rate: the bytes that arrived during a batch, divided by its time. A longer batch that
//! ends meanwhile has sent most of its bytes before, so the rate is at most the sum of the batches' own rates.

use std::time::Duration;

use super::ATTEMPT_TIMEOUT;
use roundtable_core::time::Timestamp;

/// How much longer than the fastest one a batch should take.
const TARGET: Duration = ATTEMPT_TIMEOUT.checked_div(2).unwrap();

/// What a [`BatchWindow`] may assume.
#[derive(Debug, Clone, Copy)]
pub struct BatchLimits {
    /// The first window, and the smallest, in bytes.
    pub floor: usize,
    /// The most that the target allows for the time of the fastest batch.
    pub longest_path: Duration,
    /// A window has at most so many times the bytes that its rate was measured with.
    pub max_growth: usize,
}

/// The window of batches that share a path. They may overlap.
#[derive(Debug)]
pub struct BatchWindow {
    bytes: usize,
    limits: BatchLimits,
    /// The bytes of all batches so far. It wraps around.
    delivered: usize,
    /// The sum of their rates, in bytes per second. It wraps around too.
    rates: u128,
    shortest: Duration,
}

/// The start of one batch.
#[derive(Debug, Clone, Copy)]
pub struct BatchStart {
    at: Timestamp,
    delivered: usize,
    rates: u128,
}

/// For listings and Redis pipelines. The floor takes a quarter of a second at 4 Mbit/s.
impl Default for BatchWindow {
    fn default() -> Self {
        Self::new(BatchLimits { floor: 128 * 1024, longest_path: TARGET, max_growth: 16 })
    }
}

impl BatchWindow {
    /// Begins with the smallest batch that the limits allow.
    pub fn new(limits: BatchLimits) -> Self {
        Self { bytes: limits.floor, limits, delivered: 0, rates: 0, shortest: Duration::MAX }
    }

    /// Another measurement has shown that no batch can be faster now, whatever earlier ones were.
    pub fn note_path(&mut self, time: Duration) {
        self.shortest = self.shortest.max(time);
    }

    /// The bytes that may be under way.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Notes the start of a batch, so that its end yields a rate.
    pub fn begin(&self, now: Timestamp) -> BatchStart {
        BatchStart { at: now, delivered: self.delivered, rates: self.rates }
    }

    /// A batch has ended, and so many of its bytes have arrived.
    pub fn finish(&mut self, start: BatchStart, bytes: usize, now: Timestamp) {
        let took = now.since(start.at);
        self.delivered = self.delivered.wrapping_add(bytes);
        let rate_of = |bytes: usize| bytes as u128 * 1_000_000 / took.as_micros().max(1);
        self.rates = self.rates.wrapping_add(rate_of(bytes));
        self.shortest = self.shortest.min(took);
        let delivered = self.delivered.wrapping_sub(start.delivered);
        let target = TARGET + self.shortest.min(self.limits.longest_path);
        let rate = rate_of(delivered).min(self.rates.wrapping_sub(start.rates));
        let fits = usize::try_from(rate * target.as_millis() / 1000);
        let fits = fits.unwrap_or(usize::MAX).min(delivered.saturating_mul(self.limits.max_growth));
        // A batch that was in time may just have been small.
        self.bytes = fits.max(if took <= target { self.bytes } else { self.limits.floor });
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

#[cfg(test)]
#[test]
fn a_short_batch_is_not_credited_with_the_bytes_of_a_long_one() {
    let at = |ms| Timestamp::ZERO + Duration::from_millis(ms);
    let mut window = BatchWindow::default();
    // The path carries 1,000 bytes in a millisecond.
    let long = window.begin(at(0));
    let short = window.begin(at(490));
    window.finish(long, 500_000, at(500));
    window.finish(short, 10_000, at(510));
    assert!(window.bytes() <= 1_000_000, "{window:?}");
}
