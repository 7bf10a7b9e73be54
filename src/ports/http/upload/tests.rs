use std::cell::Cell;
use std::convert::Infallible;
use std::task::{Context, Poll};

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::{self, LocalBoxStream};
use hyper::StatusCode;
use hyper::body::{Frame, SizeHint};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::budget::BUDGET_BYTES;
use super::*;
use crate::http::socket::Socket;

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
#[derive(Default)]
struct Port {
    budget: UploadBudget,
    client: ClientEnd,
    held: Cell<usize>,
    most_held: Cell<usize>,
}

impl Port {
    /// Sends `length` bytes, with a pause before the last piece. Returns how long the body took to be read.
    async fn put(&self, length: usize, in_chunks: bool, pause: Duration) -> Result<Duration, StatusCode> {
        self.send(length, in_chunks, MIB, (length / PIECE.len(), pause)).await
    }

    /// As [`put`](Self::put), to a route with this `limit`, and with the pause before the piece `late`.
    async fn send(
        &self,
        length: usize,
        in_chunks: bool,
        limit: usize,
        (late, pause): (usize, Duration),
    ) -> Result<Duration, StatusCode> {
        let (began, read, count) = (Instant::now(), &Cell::new(0), length / PIECE.len());
        let pieces = stream::iter(1..=count).then(|number| async move {
            if number == late && !pause.is_zero() {
                sleep(pause).await;
            }
            // Other uploads arrive at the same time.
            tokio::task::yield_now().await;
            read.update(|bytes| bytes + PIECE.len());
            self.held.update(|bytes| bytes + PIECE.len());
            self.most_held.update(|most| most.max(self.held.get()));
            Bytes::from_static(PIECE)
        });
        let sent = Sent { announced: (!in_chunks).then_some(length), pieces: pieces.boxed_local() };
        let mut upload = Upload::new(sent, &self.budget, &self.client);
        let body = upload.read(limit).await.map(|body| assert_eq!(body.len(), length));
        let took = began.elapsed();
        // The write.
        sleep(Duration::from_millis(20)).await;
        self.held.update(|bytes| bytes - read.get());
        body.map(|()| took).map_err(|problem| problem.answer().status())
    }

    /// Fills the budget and the lane.
    async fn fill(&self) -> [Room<'_>; 2] {
        let mut rooms = [self.budget.room(), self.budget.room()];
        for room in &mut rooms {
            room.grow_to(BUDGET_BYTES, BUDGET_BYTES).await;
        }
        rooms
    }
}

#[tokio::test(start_paused = true)]
async fn many_uploads_at_once_stay_within_the_budget_and_all_succeed() {
    for in_chunks in [false, true] {
        let port = Port::default();
        let results = join_all((0..100).map(|_| port.put(MIB, in_chunks, Duration::ZERO))).await;
        assert!(results.iter().all(Result::is_ok));
        assert!(port.most_held.get() <= 2 * BUDGET_BYTES + MIB + 100 * (OWN_BYTES + PIECE.len()));
        assert!(port.budget.is_unused());
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_uploads_have_a_bound_and_keep_nobody_out() {
    let port = Port::default();
    let others = async {
        sleep(Duration::from_millis(2_500)).await;
        for _ in 0..3 {
            for in_chunks in [false, true] {
                assert_eq!(port.put(OWN_BYTES, in_chunks, Duration::ZERO).await, Ok(Duration::ZERO));
                assert!(port.put(MIB, in_chunks, Duration::ZERO).await.unwrap() <= Duration::from_secs(1));
            }
        }
    };
    let (stalled, ()) = tokio::join!(biased; join_all((0..150).map(|_| port.put(MIB, false, NEVER))), others);
    assert!(stalled.iter().all(|result| *result == Err(StatusCode::REQUEST_TIMEOUT)));
    assert!(port.most_held.get() <= 2 * BUDGET_BYTES + 32 * MIB + 150 * (OWN_BYTES + PIECE.len()));
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_room_takes_no_time_from_a_slow_upload() {
    let (port, pause) = (Port::default(), BODY_TIMEOUT.saturating_sub(Duration::from_secs(1)));
    let results = join_all((0..100).map(|_| port.put(MIB, false, pause))).await;
    let longest = results.into_iter().map(Result::unwrap).max().unwrap();
    assert!(longest > BODY_TIMEOUT + pause / 2, "some have waited: {longest:?}");
}

#[tokio::test(start_paused = true)]
async fn a_body_that_announces_too_much_is_refused_without_a_wait_for_room() {
    let port = Port::default();
    let _full = port.fill().await;
    let refused = timeout(Duration::from_millis(500), port.put(2 * MIB, false, Duration::ZERO)).await;
    assert_eq!(refused, Ok(Err(StatusCode::PAYLOAD_TOO_LARGE)));
}

#[tokio::test(start_paused = true)]
async fn slow_uploads_count_only_with_the_bytes_that_have_arrived() {
    for (in_chunks, limit) in [(false, MIB), (true, MIB), (false, 4 * MIB), (true, 4 * MIB)] {
        let port = Port::default();
        let slow = (0..100).map(|_| port.send(limit, in_chunks, limit, (4, NEVER)));
        let other = async {
            sleep(Duration::from_millis(2_500)).await;
            port.put(MIB, false, Duration::ZERO).await
        };
        assert_eq!(tokio::join!(biased; join_all(slow), other).1, Ok(Duration::ZERO));
    }
}

#[tokio::test(start_paused = true)]
async fn later_uploads_that_stall_do_not_hold_up_one_that_is_under_way() {
    let (port, pause) = (Port::default(), Duration::from_secs(3));
    let stalled = async {
        sleep(Duration::from_secs(1)).await;
        join_all((0..100).map(|_| port.put(MIB, false, NEVER))).await
    };
    assert_eq!(tokio::join!(biased; port.put(MIB / 4, false, pause), stalled).0, Ok(pause));
}

#[tokio::test(start_paused = true)]
async fn large_transactions_that_stall_delay_others_by_a_second_at_most() {
    let port = Port::default();
    let stalled = (0..20).map(|_| port.send(4 * MIB, true, 4 * MIB, (4 * MIB / PIECE.len(), NEVER)));
    let other = async {
        sleep(Duration::from_millis(100)).await;
        port.put(MIB, false, Duration::ZERO).await.unwrap()
    };
    let (_, took) = tokio::join!(biased; join_all(stalled), other);
    assert!(!took.is_zero() && took <= Duration::from_secs(1), "{took:?}");
}

#[tokio::test]
async fn only_an_upload_that_has_waited_and_whose_client_has_closed_is_dropped() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    for (waits, closes) in [(true, true), (true, false), (false, true)] {
        let port = Port::default();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        let _open = if closes {
            drop(client);
            assert_eq!(accepted.peek(&mut [0]).await.unwrap(), 0);
            None
        } else {
            Some(client)
        };
        let _socket = Socket::new(accepted, &port.client);
        let full = if waits { Some(port.fill().await) } else { None };
        let put = port.put(3 * PIECE.len(), false, Duration::ZERO);
        let make_room = async {
            while port.held.get() <= OWN_BYTES {
                tokio::task::yield_now().await;
            }
            drop(full);
        };
        let (result, ()) = tokio::join!(biased; put, make_room);
        assert_eq!(result.err(), (waits && closes).then_some(StatusCode::BAD_REQUEST));
    }
}
