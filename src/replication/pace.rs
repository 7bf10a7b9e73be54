//! The pace of a snapshot transfer: how many bytes may be on their way.
//!
//! **Problem.** Pieces share their link with heartbeats, gossip and writes, in order. What the link can't carry yet waits
//! in queues, and everything else waits behind it: on a slow link for so long that living nodes look dead.
//!
//! **Method.** As in LEDBAT (RFC 6817), the window follows the delay. It doubles with each round trip that is much shorter
//! than a target, and shrinks while they are longer. All transfers through one bottleneck see the same queue, so together
//! they keep it that short, even those of different nodes.

use std::time::Duration;

/// Most bytes of one piece.
pub(super) const PIECE_BYTES: usize = 256 * 1024;
/// Pieces that a window is cut into.
const WINDOW_PIECES: usize = 4;
/// Bytes of the smallest window, and of the first. Eight of them take a quarter of a second at 4 Mbit/s.
const MIN_WINDOW_BYTES: usize = 16 * 1024;
/// The round trip of a piece that a transfer aims at: half the interval of heartbeats.
const TARGET: Duration = Duration::from_millis(200);
/// On a longer link, it aims at the shortest round trip and this much.
const MIN_QUEUE: Duration = Duration::from_millis(50);

/// The window of one transfer.
#[derive(Debug)]
pub(super) struct Pace {
    // Invariant: MIN_WINDOW_BYTES <= window <= WINDOW_PIECES * PIECE_BYTES.
    window: usize,
    shortest: Duration,
    latest: Duration,
}

impl Pace {
    pub(super) fn new() -> Self {
        Self { window: MIN_WINDOW_BYTES, shortest: Duration::MAX, latest: Duration::ZERO }
    }

    /// The size of the next piece, if it may follow these bytes that are not confirmed.
    pub(super) fn next_piece(&self, unconfirmed: usize) -> Option<usize> {
        let piece = self.window / WINDOW_PIECES;
        (unconfirmed + piece <= self.window).then_some(piece)
    }

    /// The last round trip.
    pub(super) fn round_trip(&self) -> Duration {
        self.latest
    }

    /// A piece of this size was confirmed, this long after it was first sent.
    pub(super) fn confirmed(&mut self, bytes: usize, took: Duration) {
        (self.shortest, self.latest) = (self.shortest.min(took), took);
        let target = TARGET.max(self.shortest + MIN_QUEUE);
        let share = |part: Duration| {
            usize::try_from(bytes as u128 * part.as_micros() / target.as_micros()).unwrap_or(bytes)
        };
        let (more, less) = (share(target.saturating_sub(took)), share(took.saturating_sub(target)));
        let window = (self.window + more).saturating_sub(less.min(bytes / 2));
        self.window = window.clamp(MIN_WINDOW_BYTES, WINDOW_PIECES * PIECE_BYTES);
    }
}
