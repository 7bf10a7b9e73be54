//! Frames that wait to be written on one substream, and how much memory they take.
//!
//! **Problem.** A client may request large values and not read them. Each link has a limit, but a node may have thousands
//! of clients.
//!
//! **Method.** The links with clients share a budget. Each may use as much of it as is still free. So a few clients that
//! don't read can't take all of it: the first gets half, the next one a quarter, and others still have their turn.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use super::bulk::{Bulk, Flow};
use super::frame::{self, FrameKind, MAX_BODY_BYTES};
use roundtable_core::pace::SMALL_BYTES;
use roundtable_core::sync::lock;
use roundtable_core::time::Clock;

/// Maximum number of queued bytes per substream. As many may wait as bulk, and be in the batch that is
/// being written.
const MAX_QUEUED_BYTES: usize = 2 * MAX_BODY_BYTES;
/// Maximum number of bytes of refusals and heartbeats above [`MAX_QUEUED_BYTES`], per substream. A peer that exceeds it
/// sends requests without reading the responses, and the link is closed.
const MAX_QUEUED_CONTROL_BYTES: usize = 256 * 1024;

/// Frames to be written, as one buffer.
#[derive(Debug)]
pub(super) struct Outbox {
    queue: Mutex<Queue>,
    filled: Notify,
    /// Bytes that are queued or being written.
    waiting: AtomicUsize,
    /// Number of bytes written so far.
    written: AtomicU64,
    budget: Option<Arc<QueueBudget>>,
}

#[derive(Debug)]
struct Queue {
    // Invariant: self.held() <= 2 * MAX_QUEUED_BYTES + MAX_QUEUED_CONTROL_BYTES, and the headers of pieces.
    bytes: Vec<u8>,
    /// `None`: all frames go whole and in order.
    bulk: Option<Box<Bulk>>,
    closed: bool,
}

impl Queue {
    fn held(&self) -> usize {
        self.bytes.len() + self.bulk.as_ref().map_or(0, |bulk| bulk.waiting_bytes())
    }

    fn append(&mut self, limit: usize, kind: FrameKind, id: u64, body: &[u8]) -> Result<(), PushError> {
        if self.closed {
            return Err(PushError::Closed);
        }
        if self.bytes.len() + frame::FRAME_OVERHEAD_BYTES + body.len() > limit {
            return Err(PushError::Full);
        }
        frame::append(&mut self.bytes, kind, id, body);
        Ok(())
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum PushError {
    Full,
    Closed,
}

impl PushError {
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Self::Full => "the send queue is full",
            Self::Closed => "the link is down",
        }
    }
}

impl Outbox {
    /// `budget` is the common one of several, if any. `is_paced`: the other end knows pieces and marks.
    pub(super) fn new(budget: Option<Arc<QueueBudget>>, is_paced: bool) -> Self {
        let bulk = is_paced.then(|| Box::new(Bulk::new()));
        Self {
            queue: Mutex::new(Queue { bytes: Vec::new(), bulk, closed: false }),
            filled: Notify::new(),
            waiting: AtomicUsize::new(0),
            written: AtomicU64::new(0),
            budget,
        }
    }

    /// Queues a frame. Large requests and responses are bulk.
    pub(super) fn push(&self, kind: FrameKind, id: u64, body: &[u8]) -> Result<(), PushError> {
        let has_share = |budget: &QueueBudget| {
            let bytes = self.waiting.load(Ordering::Relaxed) + body.len();
            bytes <= budget.limit.saturating_sub(budget.used.load(Ordering::Relaxed))
        };
        if !self.budget.as_deref().is_none_or(has_share) {
            return Err(PushError::Full);
        }
        if kind != FrameKind::Message && body.len() > SMALL_BYTES {
            return self.push_bulk(kind, id, body, None);
        }
        self.change(|queue| queue.append(MAX_QUEUED_BYTES, kind, id, body))
    }

    /// Queues a frame as bulk.
    pub(super) fn push_bulk(
        &self,
        kind: FrameKind,
        id: u64,
        body: &[u8],
        flow: Option<Flow>,
    ) -> Result<(), PushError> {
        self.change(|queue| match &mut queue.bulk {
            Some(bulk) if !queue.closed => {
                let is_taken =
                    bulk.push((kind, id, body), flow, MAX_QUEUED_BYTES, &mut queue.bytes, Clock.now());
                if is_taken { Ok(()) } else { Err(PushError::Full) }
            }
            _ => queue.append(MAX_QUEUED_BYTES, kind, id, body),
        })
    }

    /// Queues a short frame, even above the normal limits.
    pub(super) fn push_control(&self, kind: FrameKind, id: u64, body: &[u8]) -> Result<(), PushError> {
        self.change(|queue| queue.append(MAX_QUEUED_BYTES + MAX_QUEUED_CONTROL_BYTES, kind, id, body))
    }

    /// Lets `work` use the bulk and the queued bytes. `None`: this substream has no bulk, or is closed.
    pub(super) fn with_bulk<T>(&self, work: impl FnOnce(&mut Bulk, &mut Vec<u8>) -> T) -> Option<T> {
        self.change(|queue| Some(work(queue.bulk.as_mut().filter(|_| !queue.closed)?, &mut queue.bytes)))
    }

    /// Queues all bulk, and treats no later frame as bulk.
    pub(super) fn flush_bulk(&self) {
        self.change(|queue| queue.bulk.take().map(|bulk| bulk.flush(&mut queue.bytes)));
    }

    /// Changes the queue, counts its bytes, and wakes the writer.
    fn change<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = lock(&self.queue);
        let (was_empty, before) = (queue.bytes.is_empty(), queue.held());
        let result = change(&mut queue);
        // Wraps around if there are fewer now.
        let more = queue.held().wrapping_sub(before);
        self.waiting.fetch_add(more, Ordering::Relaxed);
        if let Some(budget) = &self.budget {
            budget.used.fetch_add(more, Ordering::Relaxed);
        }
        let is_filled = was_empty && !queue.bytes.is_empty();
        drop(queue);
        if is_filled {
            self.filled.notify_one();
        }
        result
    }

    /// Waits for bytes. `false`: the queue is closed and empty.
    pub(super) async fn wait(&self) -> bool {
        loop {
            {
                let queue = lock(&self.queue);
                if !queue.bytes.is_empty() {
                    return true;
                }
                if queue.closed {
                    return false;
                }
            }
            self.filled.notified().await;
        }
    }

    /// Swaps the queued bytes with the empty `batch`. Report with [`note_written`](Self::note_written) when they are
    /// written.
    pub(super) fn take(&self, batch: &mut Vec<u8>) {
        std::mem::swap(&mut lock(&self.queue).bytes, batch);
    }

    /// Some of the bytes are written.
    pub(super) fn note_written(&self, bytes: usize) {
        self.written.fetch_add(bytes as u64, Ordering::Relaxed);
        self.free(bytes);
    }

    fn free(&self, bytes: usize) {
        self.waiting.fetch_sub(bytes, Ordering::Relaxed);
        if let Some(budget) = &self.budget {
            budget.used.fetch_sub(bytes, Ordering::Relaxed);
        }
    }

    /// A count that grows as long as the other end reads; `None`: there is nothing to write.
    pub(super) fn progress(&self) -> Option<u64> {
        let confirmed = lock(&self.queue).bulk.as_ref().and_then(|bulk| bulk.progress());
        let is_waiting = self.waiting.load(Ordering::Relaxed) > 0;
        confirmed.or_else(|| is_waiting.then(|| self.written.load(Ordering::Relaxed)))
    }

    /// Adds no more frames. Queued ones are still written.
    pub(super) fn close(&self) {
        lock(&self.queue).closed = true;
        self.filled.notify_one();
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.free(self.waiting.load(Ordering::Relaxed));
    }
}

/// The memory for frames that clients have not read yet.
#[derive(Debug)]
pub(super) struct QueueBudget {
    limit: usize,
    used: AtomicUsize,
}

impl QueueBudget {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, used: AtomicUsize::new(0) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: usize = 1024;

    #[test]
    fn clients_that_do_not_read_leave_memory_to_others() {
        let budget = QueueBudget::new(1024 * KIB);
        let outboxes: Vec<_> = (0..5).map(|_| Outbox::new(Some(Arc::clone(&budget)), true)).collect();
        let body = vec![0; KIB];
        let queued = outboxes.iter().map(|outbox| {
            let frames = (0..10_000).take_while(|_| outbox.push(FrameKind::Response, 1, &body).is_ok());
            frames.count()
        });
        let queued: Vec<_> = queued.collect();
        for (frames, share) in queued.iter().zip([512, 256, 128, 64, 32]) {
            assert!((share * 9 / 10..=share).contains(frames), "{queued:?}");
        }
        outboxes[0].push_control(FrameKind::NotServed, 1, &[]).unwrap();
        drop(outboxes);
        assert_eq!(budget.used.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn written_bytes_are_free_again() {
        let budget = QueueBudget::new(100 * KIB);
        let outbox = Outbox::new(Some(Arc::clone(&budget)), true);
        let mut batch = Vec::new();
        assert_eq!(outbox.progress(), None);
        for round in 0..1000 {
            outbox.push(FrameKind::Response, 1, &[0; KIB]).unwrap();
            outbox.take(&mut batch);
            assert_eq!(outbox.progress(), Some(round * batch.len() as u64));
            outbox.note_written(batch.len());
            batch.clear();
        }
        assert_eq!((outbox.progress(), budget.used.load(Ordering::Relaxed)), (None, 0));
    }
}
