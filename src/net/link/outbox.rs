//! Frames that wait to be written on one substream, and how much memory they take.
//!
//! **Problem.** A client may request large values and not read them. Each link has a limit, but a node may have thousands
//! of clients.
//!
//! **Method.** The links with clients share a budget. Each may use as much of it as is still free. So a few clients that
//! don't read can't take all of it: the first gets half, the next one a quarter, and others still get a share.
//!
//! A frame on an idle substream doesn't wait for the writer's task: the caller writes it (see `batching`).

use std::pin::Pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};

use futures::AsyncWrite;
use tokio::sync::Notify;

use super::batching::Batching;
use super::bulk::{Bulk, Flow};
use super::frame::{self, FrameKind, MAX_BODY_BYTES};
use super::frames_out::{Body, FramesOut};
use roundtable_core::congestion::SMALL_BYTES;
use roundtable_core::sync::lock;
use roundtable_core::time::Clock;
use roundtable_wire::RpcError;

/// Maximum number of queued bytes per substream. As many may wait as bulk, and be in the batch that is
/// being written.
const MAX_QUEUED_BYTES: usize = 2 * MAX_BODY_BYTES;
/// Maximum number of bytes of refusals and heartbeats above [`MAX_QUEUED_BYTES`], per substream. A peer that exceeds it
/// sends requests without reading the responses, and the link is closed.
const MAX_QUEUED_CONTROL_BYTES: usize = 256 * 1024;

/// The writing half of a substream. The writer's task owns it.
pub(crate) type Sink = Mutex<Box<dyn AsyncWrite + Send + Unpin>>;

/// Frames to be written, as one batch.
#[derive(Debug)]
pub(crate) struct Outbox {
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
    bytes: FramesOut,
    /// `None`: all frames go whole and in order.
    bulk: Option<Box<Bulk>>,
    closed: bool,
    batching: Batching,
    /// Number of batches so far, with those that callers have written.
    writes: u64,
    /// Empty while the writer has a batch, which no frame may overtake.
    lent: Weak<Sink>,
}

impl Queue {
    fn held(&self) -> usize {
        self.bytes.len() + self.bulk.as_ref().map_or(0, |bulk| bulk.waiting_bytes())
    }

    fn append(&mut self, limit: usize, kind: FrameKind, id: u64, body: Body<'_>) -> Result<(), PushError> {
        if self.closed {
            return Err(PushError::Closed);
        }
        if self.bytes.len() + frame::FRAME_OVERHEAD_BYTES + body.len() > limit {
            return Err(PushError::Full);
        }
        self.bytes.append(kind, id, body);
        Ok(())
    }

    /// Writes what an idle substream takes without waiting, and returns the number of bytes. The writer finds the rest,
    /// and any error. Yamux sends what it has taken without a flush.
    fn write_at_once(&mut self) -> Option<usize> {
        let bytes = self.bytes.if_small().filter(|_| self.batching.is_idle())?;
        let sink = self.lent.upgrade()?;
        let mut context = Context::from_waker(Waker::noop());
        let Poll::Ready(Ok(written)) = Pin::new(&mut *lock(&sink)).poll_write(&mut context, bytes) else {
            return None;
        };
        bytes.drain(..written);
        self.writes += 1;
        Some(written)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PushError {
    Full,
    Closed,
}

impl PushError {
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Self::Full => RpcError::QUEUE_FULL,
            Self::Closed => "the link is down",
        }
    }
}

impl Outbox {
    /// `budget` is the common one of several, if any.
    pub(crate) fn new(budget: Option<Arc<QueueBudget>>) -> Self {
        Self {
            queue: Mutex::new(Queue {
                bytes: FramesOut::default(),
                bulk: Some(Box::new(Bulk::new())),
                closed: false,
                batching: Batching::default(),
                writes: 0,
                lent: Weak::new(),
            }),
            filled: Notify::new(),
            waiting: AtomicUsize::new(0),
            written: AtomicU64::new(0),
            budget,
        }
    }

    /// Queues a frame. Large requests and responses are bulk.
    pub(crate) fn push(&self, kind: FrameKind, id: u64, body: Body<'_>) -> Result<(), PushError> {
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

    /// Queues a short frame, and leaves it to the writer, which sends it with those that follow at once.
    pub(crate) fn push_for_writer(&self, kind: FrameKind, id: u64, body: Body<'_>) -> Result<(), PushError> {
        self.change(|queue| {
            queue.lent = Weak::new();
            queue.append(MAX_QUEUED_BYTES, kind, id, body)
        })
    }

    /// Queues a frame as bulk.
    pub(crate) fn push_bulk(
        &self,
        kind: FrameKind,
        id: u64,
        body: Body<'_>,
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
    pub(crate) fn push_control(&self, kind: FrameKind, id: u64, body: Body<'_>) -> Result<(), PushError> {
        self.change(|queue| queue.append(MAX_QUEUED_BYTES + MAX_QUEUED_CONTROL_BYTES, kind, id, body))
    }

    /// Lets `work` use the bulk and the queued bytes. `None`: this substream has no bulk, or is closed.
    pub(crate) fn with_bulk<T>(&self, work: impl FnOnce(&mut Bulk, &mut FramesOut) -> T) -> Option<T> {
        self.change(|queue| Some(work(queue.bulk.as_mut().filter(|_| !queue.closed)?, &mut queue.bytes)))
    }

    /// Queues all bulk, and treats no later frame as bulk.
    pub(crate) fn flush_bulk(&self) {
        self.change(|queue| queue.bulk.take().map(|bulk| bulk.flush(&mut queue.bytes)));
    }

    /// Changes the queue, counts its bytes, and writes them or wakes the writer.
    fn change<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = lock(&self.queue);
        let queued = queue.bytes.len();
        let before = queue.held();
        let result = change(&mut queue);
        // Wraps around if there are fewer now.
        let more = queue.held().wrapping_sub(before);
        self.waiting.fetch_add(more, Ordering::Relaxed);
        if let Some(budget) = &self.budget {
            budget.used.fetch_add(more, Ordering::Relaxed);
        }
        if queue.bytes.len() > queued {
            queue.batching.note(queued == 0);
            if let Some(written) = queue.write_at_once() {
                self.note_written(written);
            }
        }
        let is_filled = queued == 0 && !queue.bytes.is_empty();
        drop(queue);
        if is_filled {
            self.filled.notify_one();
        }
        result
    }

    /// Waits for bytes, and lends `sink` to callers meanwhile. `false`: the queue is closed and empty.
    pub(crate) async fn wait(&self, sink: &Arc<Sink>) -> bool {
        loop {
            {
                let mut queue = lock(&self.queue);
                if !queue.bytes.is_empty() {
                    return true;
                }
                if queue.closed {
                    return false;
                }
                queue.lent = Arc::downgrade(sink);
            }
            self.filled.notified().await;
        }
    }

    /// Swaps the queued bytes with the empty `batch`. Report with [`note_written`](Self::note_written) when they are
    /// written.
    pub(crate) fn take(&self, batch: &mut FramesOut) {
        let mut queue = lock(&self.queue);
        std::mem::swap(&mut queue.bytes, batch);
        queue.writes += 1;
        queue.lent = Weak::new();
    }

    /// Number of batches so far.
    pub(crate) fn writes(&self) -> u64 {
        lock(&self.queue).writes
    }

    /// Some of the bytes are written.
    pub(crate) fn note_written(&self, bytes: usize) {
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
    pub(crate) fn progress(&self) -> Option<u64> {
        let confirmed = lock(&self.queue).bulk.as_ref().and_then(|bulk| bulk.progress());
        let is_waiting = self.waiting.load(Ordering::Relaxed) > 0;
        confirmed.or_else(|| is_waiting.then(|| self.written.load(Ordering::Relaxed)))
    }

    /// Adds no more frames. Queued ones are still written.
    pub(crate) fn close(&self) {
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
pub(crate) struct QueueBudget {
    limit: usize,
    used: AtomicUsize,
}

impl QueueBudget {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, used: AtomicUsize::new(0) })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, DuplexStream};
    use tokio_util::compat::TokioAsyncWriteCompatExt as _;

    use super::*;
    use crate::link::batching::ROW;
    use crate::link::frame::FRAME_OVERHEAD_BYTES;

    const KIB: usize = 1024;

    /// An outbox whose writer the test plays, on a substream that takes 1 KiB.
    struct Substream {
        outbox: Outbox,
        sink: Arc<Sink>,
        other_end: DuplexStream,
    }

    impl Substream {
        fn idle() -> Self {
            let (ours, other_end) = tokio::io::duplex(KIB);
            let sink: Arc<Sink> = Arc::new(Mutex::new(Box::new(ours.compat_write())));
            let mut substream = Self { outbox: Outbox::new(None), sink, other_end };
            for _ in 0..ROW {
                assert_eq!(substream.burst(1), (0, 1));
            }
            substream
        }

        fn push(&self, bytes: usize) {
            self.outbox
                .push(FrameKind::Request, 1, vec![0; bytes - FRAME_OVERHEAD_BYTES][..].into())
                .unwrap();
        }

        fn writer_waits(&self) {
            assert_eq!(self.outbox.wait(&self.sink).now_or_never(), None);
        }

        /// The bytes that callers have written, and those that the writer takes now.
        fn written(&mut self) -> (usize, usize) {
            let mut batch = FramesOut::default();
            self.outbox.take(&mut batch);
            self.outbox.note_written(batch.len());
            (self.other_end.read(&mut [0; KIB]).now_or_never().map_or(0, Result::unwrap), batch.len())
        }

        /// As [`written`](Self::written), in frames, after some that come together.
        fn burst(&mut self, frames: usize) -> (usize, usize) {
            self.writer_waits();
            (0..frames).for_each(|_| self.push(20));
            let (by_callers, by_writer) = self.written();
            (by_callers / 20, by_writer / 20)
        }
    }

    #[test]
    fn single_frames_go_at_once_until_others_come_with_them() {
        for frames in 2..ROW as usize {
            let mut substream = Substream::idle();
            let at_once: usize = (0..10 * ROW).map(|_| substream.burst(1).0).sum();
            assert_eq!(at_once, 10 * (ROW as usize - 1));
            assert_eq!(substream.outbox.progress(), None);
            for _ in 0..2 * ROW {
                substream.burst(frames);
            }
            assert_eq!(substream.burst(frames), (0, frames));
        }
    }

    #[test]
    fn no_frame_overtakes_a_batch_or_the_rest_of_a_frame() {
        let mut substream = Substream::idle();
        // The writer has not come back from its last batch.
        substream.push(20);
        assert_eq!(substream.written(), (0, 20));
        substream.writer_waits();
        substream.push(KIB + 100);
        assert_eq!(substream.other_end.read(&mut [0; KIB]).now_or_never().unwrap().unwrap(), KIB);
        substream.push(20);
        assert_eq!(substream.written(), (0, 120));
    }

    #[test]
    fn frames_for_the_writer_go_together_on_an_idle_substream() {
        let mut substream = Substream::idle();
        substream.writer_waits();
        substream
            .outbox
            .push_for_writer(FrameKind::Request, 1, [0; 20 - FRAME_OVERHEAD_BYTES][..].into())
            .unwrap();
        substream.push(20);
        assert_eq!(substream.written(), (0, 40));
    }

    #[test]
    fn the_substream_ends_with_its_writer() {
        let mut substream = Substream::idle();
        substream.writer_waits();
        drop(substream.sink);
        assert_eq!(substream.other_end.read(&mut [0]).now_or_never().unwrap().unwrap(), 0);
    }

    #[test]
    fn clients_that_do_not_read_leave_memory_to_others() {
        let budget = QueueBudget::new(1024 * KIB);
        let outboxes: Vec<_> = (0..5).map(|_| Outbox::new(Some(Arc::clone(&budget)))).collect();
        let body = vec![0; KIB];
        let queued = outboxes.iter().map(|outbox| {
            let frames =
                (0..10_000).take_while(|_| outbox.push(FrameKind::Response, 1, body[..].into()).is_ok());
            frames.count()
        });
        let queued: Vec<_> = queued.collect();
        for (frames, share) in queued.iter().zip([512, 256, 128, 64, 32]) {
            assert!((share * 9 / 10..=share).contains(frames), "{queued:?}");
        }
        outboxes[0].push_control(FrameKind::NotServed, 1, Body::EMPTY).unwrap();
        drop(outboxes);
        assert_eq!(budget.used.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn written_bytes_are_free_again() {
        let budget = QueueBudget::new(100 * KIB);
        let outbox = Outbox::new(Some(Arc::clone(&budget)));
        let mut batch = FramesOut::default();
        assert_eq!(outbox.progress(), None);
        for round in 0..1000 {
            outbox.push(FrameKind::Response, 1, [0; KIB][..].into()).unwrap();
            outbox.take(&mut batch);
            assert_eq!(outbox.progress(), Some(round * batch.len() as u64));
            outbox.note_written(batch.len());
            batch.clear();
        }
        assert_eq!((outbox.progress(), budget.used.load(Ordering::Relaxed)), (None, 0));
    }
}
