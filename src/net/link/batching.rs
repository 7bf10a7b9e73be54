//! Decides whether a task waits for other tasks to add to its batch.
//!
//! **Problem.** Under load, that wait lets many requests share a system call. For a single request it gains nothing,
//! and on a runtime with several threads it wakes another thread.
//!
//! **Method.** After a row of batches with one item each, items go at once. Those never meet in a batch, so now and then
//! one still waits, and finds out whether the load has grown.

use std::future::poll_fn;
use std::task::Poll;

/// Batches of one item after which items go at once; then one item in this many waits. It is prime, so that it is not
/// always the last of a burst that waits.
pub(crate) const ROW: u32 = 17;

/// What a task knows about its latest batches.
#[derive(Debug, Default)]
pub struct Batching {
    /// Items that were alone in their batch, in a row.
    alone: u32,
}

impl Batching {
    /// Notes whether an item was alone in its batch.
    pub fn note(&mut self, is_alone: bool) {
        self.alone = if is_alone { self.alone.wrapping_add(1) } else { 0 };
    }

    /// Whether an item goes at once.
    pub fn is_idle(&self) -> bool {
        self.alone > ROW && !self.alone.is_multiple_of(ROW)
    }
}

/// Lets all ready tasks run first. Otherwise, a task woken by the current one would run next, before all others.
/// `tokio::task::yield_now` would also poll for I/O, which costs a system call and isn't needed here.
pub async fn stand_back() {
    let mut stood_back = false;
    poll_fn(|context| {
        if std::mem::replace(&mut stood_back, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
