//! How large the pages of names are while a prefix is deleted.
//!
//! **Problem.** Full pages of all partitions have megabytes. On a slow link, the deletes and their answers would wait behind
//! them, or behind each other, beyond the deadline.
//!
//! **Method.** A partition's pages start small, and grow while neither a page nor its deletes meet a queue. Distance and slow
//! disks delay the fastest request too, so they don't count as a queue.

use std::sync::Mutex;
use std::time::Duration;

use roundtable_core::sync::lock;

/// Room for as many keys of 32 bytes as a page may have, or for some of the longest keys.
pub(super) const MAX_PAGE_BYTES: usize = 64 * 1024;
/// Such pages of 32 partitions take half a second at 256 kbit/s.
const MIN_PAGE_BYTES: usize = 512;
/// Half of the time after which a request is sent again.
const MAX_DELAY: Duration = Duration::from_millis(500);

/// The shortest time of one kind of request. `None`: no request has ended yet.
#[derive(Debug, Default)]
pub(super) struct FastestTime(Mutex<Option<Duration>>);

impl FastestTime {
    /// Notes the time of a request, and returns how much longer than the fastest one it took.
    pub(super) fn delay_of(&self, took: Duration) -> Duration {
        let mut fastest = lock(&self.0);
        let shortest = fastest.map_or(took, |before| before.min(took));
        *fastest = Some(shortest);
        took.saturating_sub(shortest)
    }
}

/// The size of a partition's next page, if its last page or the deletes of that page had this delay.
pub(super) fn next_page_bytes(last: usize, delay: Duration) -> usize {
    let next = if delay < MAX_DELAY / 8 {
        4 * last
    } else if delay < MAX_DELAY / 2 {
        2 * last
    } else if delay < MAX_DELAY {
        last
    } else {
        last / 2
    };
    next.clamp(MIN_PAGE_BYTES, MAX_PAGE_BYTES)
}
