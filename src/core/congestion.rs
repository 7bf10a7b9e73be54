//! Congestion control for a transfer: how many bytes may be on their way. Snapshots and each link's bulk use it.
//!
//! **Problem.** Pieces share their link with heartbeats, gossip and writes, in order. What the link can't carry yet waits
//! in queues, and everything else waits behind it: on a slow link for so long that living nodes look dead.
//!
//! **Method.** As in LEDBAT (RFC 6817), the window follows the delay. It doubles with each round trip that is much shorter
//! than a target, and shrinks while they are longer. All transfers through one bottleneck see the same queue, so together
//! they keep it that short, even those of different nodes.

use std::time::Duration;

/// Most bytes of one piece.
pub const PIECE_BYTES: usize = 256 * 1024;
/// So many bytes need no congestion control: they take 33 ms at 4 Mbit/s. Also the smallest window, and the first.
pub const SMALL_BYTES: usize = 16 * 1024;
/// Pieces that a window is cut into, at least.
pub const WINDOW_PIECES: usize = 4;
/// The round trip of a piece that a transfer aims at: half the interval of heartbeats.
const TARGET: Duration = Duration::from_millis(200);
/// On a long link, it aims higher, up to this: the window grows only by the part of the target that is left.
const LONG_TARGET: Duration = Duration::from_millis(250);
/// It always aims at the shortest round trip and this much.
const MIN_QUEUE: Duration = Duration::from_millis(50);

/// The time that a request of this size may need on slow links: for three copies at 4 Mbit/s. A leader gets one and sends
/// two.
pub fn allowance(bytes: usize) -> Duration {
    Duration::from_micros(6 * bytes as u64)
}

/// The window of one transfer.
#[derive(Debug)]
pub struct CongestionWindow {
    // Invariant: SMALL_BYTES <= window <= widest.
    window: usize,
    widest: usize,
    shortest: Duration,
    latest: Duration,
}

impl CongestionWindow {
    /// The window grows to `widest` bytes at most.
    pub fn new(widest: usize) -> Self {
        Self { window: SMALL_BYTES, widest, shortest: Duration::MAX, latest: Duration::ZERO }
    }

    /// The most bytes that may be in flight.
    pub fn window(&self) -> usize {
        self.window
    }

    /// The size of a piece.
    pub fn piece(&self) -> usize {
        (self.window / WINDOW_PIECES).min(PIECE_BYTES)
    }

    /// The size of the next piece, if it may follow these bytes that are not confirmed.
    pub fn next_piece(&self, unconfirmed: usize) -> Option<usize> {
        (unconfirmed + self.piece() <= self.window).then_some(self.piece())
    }

    /// The last round trip.
    pub fn round_trip(&self) -> Duration {
        self.latest
    }

    /// A piece of this size was confirmed, this long after it was first sent.
    pub fn confirmed(&mut self, bytes: usize, took: Duration) {
        self.shortest = self.shortest.min(took);
        self.latest = took;
        let target =
            (self.shortest + 2 * MIN_QUEUE).clamp(TARGET, LONG_TARGET).max(self.shortest + MIN_QUEUE);
        let share = |part: Duration| {
            usize::try_from(bytes as u128 * part.as_micros() / target.as_micros()).unwrap_or(bytes)
        };
        let more = share(target.saturating_sub(took));
        let less = share(took.saturating_sub(target));
        let window = (self.window + more).saturating_sub(less.min(bytes / 2));
        self.window = window.clamp(SMALL_BYTES, self.widest);
    }

    /// Halves the window so many times.
    pub fn halve(&mut self, times: u32) {
        self.window = self.window.checked_shr(times).unwrap_or(0).max(SMALL_BYTES);
    }
}
