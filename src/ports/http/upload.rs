//! Reads the bodies of requests, within a budget of memory that all of them share.
//!
//! **Problem.** Thousands of connections may each send megabytes at once. A queue bounds their memory, but an upload that
//! stalls looks like one that is slow, which must succeed. So stalled uploads could hold the whole budget, and fill the
//! queue too.
//!
//! **Method.** The first [`OWN_BYTES`] of a body need no room, so small requests never wait. A larger body then waits for
//! room for its whole length. Once it has room, it never waits again, and keeps the room until its request is answered.
//! It takes whichever room comes first:
//!
//! - The *budget* serves the oldest upload first, so each gets its turn.
//! - The *lane* takes one upload at a time, the newest first, so it overtakes those that have stalled. It passes on when
//!   that request is answered, or after the time that the body needs at [`LANE_BYTES_PER_SECOND`].
//!
//! **Bound.** An upload with room ends within [`BODY_TIMEOUT`]. So those that have outstayed the lane hold about 30 MiB
//! beside the budget.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Body, Bytes, Incoming};
use tokio::sync::{Notify, Semaphore, SemaphorePermit, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use super::response::Problem;

/// Time in which a client must send the body of a request, without its wait for room.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes of each body that are read without room.
const OWN_BYTES: usize = 16 * 1024;
/// Bytes of the larger bodies that a port reads or handles at the same time.
const BUDGET_BYTES: usize = 32 * 1024 * 1024;
/// The rate at which the lane lets in uploads that are slow or stall.
const LANE_BYTES_PER_SECOND: u32 = 1024 * 1024;

/// The memory for the bodies of one port.
#[derive(Debug)]
pub(super) struct UploadBudget {
    free: Semaphore,
    /// Its one notification is the right to the lane.
    lane: Arc<Notify>,
}

/// Memory for one body, until it is dropped.
#[derive(Debug)]
enum Room<'a> {
    InBudget { _permit: SemaphorePermit<'a> },
    InLane { _until_answered: oneshot::Sender<()> },
}

impl UploadBudget {
    pub(super) fn new() -> Self {
        let lane = Arc::new(Notify::new());
        lane.notify_last();
        Self { free: Semaphore::new(BUDGET_BYTES), lane }
    }

    async fn room(&self, bytes: usize) -> Room<'_> {
        assert!(bytes <= BUDGET_BYTES, "the longest body fits into the budget");
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        tokio::select! {
            biased;
            Ok(permit) = self.free.acquire_many(bytes) => Room::InBudget { _permit: permit },
            () = self.lane.notified() => {
                let (lane, (until_answered, answered)) = (Arc::clone(&self.lane), oneshot::channel());
                #[expect(clippy::disallowed_methods, reason = "the task ends with its request at the latest")]
                tokio::spawn(async move {
                    drop(timeout(Duration::from_secs(bytes.into()) / LANE_BYTES_PER_SECOND, answered).await);
                    lane.notify_last();
                });
                Room::InLane { _until_answered: until_answered }
            }
        }
    }
}

/// The body of a request. It keeps its room until it is dropped, because the bytes live on in the write that they make.
#[derive(Debug)]
pub(super) struct Upload<'a, B = Incoming> {
    body: B,
    budget: &'a UploadBudget,
    room: Option<Room<'a>>,
}

impl<'a, B: Body<Data = Bytes, Error: std::fmt::Display> + Unpin> Upload<'a, B> {
    pub(super) fn new(body: B, budget: &'a UploadBudget) -> Self {
        Self { body, budget, room: None }
    }

    /// Whether the request has no body.
    pub(super) fn is_empty(&self) -> bool {
        self.body.is_end_stream()
    }

    /// Reads a body of at most `limit` bytes.
    pub(super) async fn read(&mut self, limit: usize) -> Result<Vec<u8>, Problem> {
        // A body in chunks doesn't say its length.
        let announced = self.body.size_hint().exact().map(|it| usize::try_from(it).unwrap_or(usize::MAX));
        let most = announced.unwrap_or(limit);
        let (mut bytes, mut length) = (Vec::new(), 0);
        let mut deadline = Instant::now() + BODY_TIMEOUT;
        while let Some(data) = self.next(deadline).await? {
            length += data.len();
            if length > limit {
                return Err(Problem::too_large(limit));
            }
            if most > limit {
                // It is read only so that a client which is still sending can get the refusal.
                continue;
            }
            if length > OWN_BYTES && self.room.is_none() {
                let began = Instant::now();
                self.room = Some(self.budget.room(most).await);
                deadline += began.elapsed();
                bytes.reserve_exact(announced.unwrap_or(0).saturating_sub(bytes.len()));
            }
            bytes.extend_from_slice(&data);
        }
        Ok(bytes)
    }

    async fn next(&mut self, deadline: Instant) -> Result<Option<Bytes>, Problem> {
        let frame =
            timeout_at(deadline, poll_fn(|context| Pin::new(&mut self.body).poll_frame(context))).await;
        let frame = frame.map_err(|_| Problem::too_slow(BODY_TIMEOUT))?.transpose();
        let frame = frame.map_err(|error| Problem::bad_request(format!("the body broke off: {error}")))?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::convert::Infallible;
    use std::task::{Context, Poll};

    use futures::StreamExt as _;
    use futures::future::join_all;
    use futures::stream::{self, LocalBoxStream};
    use hyper::StatusCode;
    use hyper::body::{Frame, SizeHint};
    use tokio::time::sleep;

    use super::*;

    const MIB: usize = 1024 * 1024;
    const PIECE: &[u8] = &[7; 8 * 1024];
    const NEVER: Duration = Duration::from_hours(24);

    /// What a client sends.
    struct Sent<'a> {
        announced: Option<usize>,
        pieces: LocalBoxStream<'a, Bytes>,
    }

    impl Body for Sent<'_> {
        type Data = Bytes;
        type Error = Infallible;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
            self.pieces.poll_next_unpin(context).map(|piece| piece.map(|piece| Ok(Frame::data(piece))))
        }

        fn size_hint(&self) -> SizeHint {
            self.announced.map_or_else(SizeHint::new, |length| SizeHint::with_exact(length as u64))
        }
    }

    /// A port that counts the bytes which it has read of unanswered requests.
    struct Port {
        budget: UploadBudget,
        held: Cell<usize>,
        most_held: Cell<usize>,
    }

    impl Port {
        fn new() -> Self {
            Self { budget: UploadBudget::new(), held: Cell::new(0), most_held: Cell::new(0) }
        }

        /// Sends `length` bytes, with a pause before the last piece. Returns how long the body took to be read.
        async fn put(&self, length: usize, in_chunks: bool, pause: Duration) -> Result<Duration, StatusCode> {
            let (began, read, count) = (Instant::now(), &Cell::new(0), length / PIECE.len());
            let pieces = stream::iter(1..=count).then(|number| async move {
                if number == count && !pause.is_zero() {
                    sleep(pause).await;
                }
                read.update(|bytes| bytes + PIECE.len());
                self.held.update(|bytes| bytes + PIECE.len());
                self.most_held.update(|most| most.max(self.held.get()));
                Bytes::from_static(PIECE)
            });
            let sent = Sent { announced: (!in_chunks).then_some(length), pieces: pieces.boxed_local() };
            let mut upload = Upload::new(sent, &self.budget);
            let body = upload.read(MIB).await.map(|body| assert_eq!(body.len(), length));
            let took = began.elapsed();
            // The write.
            sleep(Duration::from_millis(20)).await;
            self.held.update(|bytes| bytes - read.get());
            body.map(|()| took).map_err(|problem| problem.answer().status())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn many_uploads_at_once_stay_within_the_budget_and_all_succeed() {
        for in_chunks in [false, true] {
            let port = Port::new();
            let results = join_all((0..100).map(|_| port.put(MIB, in_chunks, Duration::ZERO))).await;
            assert!(results.iter().all(Result::is_ok));
            assert!(port.most_held.get() <= BUDGET_BYTES + MIB + 100 * (OWN_BYTES + PIECE.len()));
            assert_eq!(port.budget.free.available_permits(), BUDGET_BYTES);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_uploads_have_a_bound_and_keep_nobody_out() {
        let port = Port::new();
        let others = async {
            sleep(Duration::from_millis(2_500)).await;
            for _ in 0..3 {
                for in_chunks in [false, true] {
                    assert_eq!(port.put(OWN_BYTES, in_chunks, Duration::ZERO).await, Ok(Duration::ZERO));
                    assert!(
                        port.put(MIB, in_chunks, Duration::ZERO).await.unwrap() <= Duration::from_secs(1)
                    );
                }
            }
        };
        let (stalled, ()) =
            tokio::join!(biased; join_all((0..150).map(|_| port.put(MIB, false, NEVER))), others);
        assert!(stalled.iter().all(|result| *result == Err(StatusCode::REQUEST_TIMEOUT)));
        assert!(port.most_held.get() <= BUDGET_BYTES + 32 * MIB + 150 * (OWN_BYTES + PIECE.len()));
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_room_takes_no_time_from_a_slow_upload() {
        let (port, pause) = (Port::new(), BODY_TIMEOUT.saturating_sub(Duration::from_secs(1)));
        let results = join_all((0..100).map(|_| port.put(MIB, false, pause))).await;
        let longest = results.into_iter().map(Result::unwrap).max().unwrap();
        assert!(longest > BODY_TIMEOUT + pause / 2, "some have waited: {longest:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_announces_too_much_is_refused_without_a_wait_for_room() {
        let port = Port::new();
        let _full = (port.budget.room(BUDGET_BYTES).await, port.budget.room(BUDGET_BYTES).await);
        let refused = timeout(Duration::from_secs(1), port.put(2 * MIB, false, Duration::ZERO)).await;
        assert_eq!(refused, Ok(Err(StatusCode::PAYLOAD_TOO_LARGE)));
    }
}
