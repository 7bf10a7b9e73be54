//! A socket whose writes time out, and whose requests can see whether the client has closed it.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;

use roundtable_core::dataset::REPLACED_TTL;
use roundtable_core::sync::lock;
use roundtable_net::tcp;

/// A client that takes no byte of its answers for this long is cut off.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The client's end of a [`Socket`].
#[derive(Debug, Default)]
pub(super) struct ClientEnd {
    stream: OnceLock<Weak<Mutex<TcpStream>>>,
    pause: Arc<Mutex<Pause>>,
}

/// The time in which a client takes nothing of its answer.
#[derive(Debug, Default)]
struct Pause {
    /// `None`: the last write has succeeded.
    since: Option<Instant>,
    /// The answer is a dataset. A slow reader of a long answer seems to pause, while it empties the system's buffers.
    is_download: bool,
}

impl Pause {
    /// Notes whether the client has taken anything. If it has not, returns when it is to be cut off.
    fn note_write(&mut self, is_taken: bool) -> Option<Instant> {
        self.since = (!is_taken).then(|| self.since.unwrap_or_else(Instant::now));
        Some(self.since? + if self.is_download { REPLACED_TTL } else { WRITE_TIMEOUT })
    }
}

impl ClientEnd {
    /// Sets whether the answer is a dataset, whose reader may pause for as long as the blocks of a replaced one stay.
    pub(super) fn set_download(&self, is_download: bool) {
        lock(&self.pause).is_download = is_download;
    }

    /// When the client's pause began, if it is longer by now than any answer but a download allows.
    pub(super) fn long_pause(&self) -> Option<Instant> {
        lock(&self.pause).since.filter(|since| since.elapsed() >= WRITE_TIMEOUT)
    }

    #[cfg(test)]
    pub(super) fn note_write(&self, is_taken: bool) -> Option<Instant> {
        lock(&self.pause).note_write(is_taken)
    }

    /// Whether the client's FIN or reset has arrived.
    pub(super) async fn has_closed(&self) -> bool {
        // The runtime takes the system's latest events meanwhile.
        tokio::task::yield_now().await;
        self.stream.get().and_then(Weak::upgrade).is_some_and(|stream| tcp::is_closed_by_peer(&lock(&stream)))
    }
}

#[derive(Debug)]
pub(super) struct Socket {
    stream: Arc<Mutex<TcpStream>>,
    pause: Arc<Mutex<Pause>>,
    /// Runs while the client takes nothing.
    stalled: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl Socket {
    pub(super) fn new(stream: TcpStream, client: &ClientEnd) -> Self {
        let stream = Arc::new(Mutex::new(stream));
        client.stream.get_or_init(|| Arc::downgrade(&stream));
        Self { stream, pause: Arc::clone(&client.pause), stalled: None }
    }

    /// Fails if the client has taken nothing for too long.
    fn check<T>(&mut self, written: Poll<io::Result<T>>, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        let Some(end) = lock(&self.pause).note_write(written.is_ready()) else {
            self.stalled = None;
            return written;
        };
        let timer = self.stalled.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(end)));
        ready!(timer.as_mut().poll(context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.stream)).poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut *lock(&self.stream)).poll_write(context, bytes);
        self.check(written, context)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.stream)).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.stream)).poll_shutdown(context)
    }

    fn is_write_vectored(&self) -> bool {
        lock(&self.stream).is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut *lock(&self.stream)).poll_write_vectored(context, slices);
        self.check(written, context)
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn only_the_reader_of_a_dataset_may_pause_for_minutes() {
    let (client, began) = (ClientEnd::default(), Instant::now());
    assert_eq!(client.note_write(false), Some(began + WRITE_TIMEOUT));
    client.set_download(true);
    tokio::time::sleep(WRITE_TIMEOUT).await;
    assert_eq!((client.note_write(false), client.long_pause()), (Some(began + REPLACED_TTL), Some(began)));
    assert_eq!((client.note_write(true), client.long_pause()), (None, None));
}
