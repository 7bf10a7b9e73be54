//! A socket whose writes time out, and whose requests can see whether the client has closed it.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use roundtable_core::sync::lock;
use roundtable_net::tcp;

/// A client that takes no byte of its answers for this long is cut off.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The client's end of a [`Socket`].
#[derive(Debug, Default)]
pub(super) struct ClientEnd(OnceLock<Weak<Mutex<TcpStream>>>);

impl ClientEnd {
    /// Whether the client's FIN or reset has arrived.
    pub(super) async fn has_closed(&self) -> bool {
        // The runtime takes the system's latest events meanwhile.
        tokio::task::yield_now().await;
        self.0.get().and_then(Weak::upgrade).is_some_and(|stream| tcp::is_closed_by_peer(&lock(&stream)))
    }
}

#[derive(Debug)]
pub(super) struct Socket {
    stream: Arc<Mutex<TcpStream>>,
    /// Runs while the client takes nothing.
    stalled: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl Socket {
    pub(super) fn new(stream: TcpStream, client: &ClientEnd) -> Self {
        let stream = Arc::new(Mutex::new(stream));
        client.0.get_or_init(|| Arc::downgrade(&stream));
        Self { stream, stalled: None }
    }

    /// Fails if the client has taken nothing for too long.
    fn check<T>(&mut self, written: Poll<io::Result<T>>, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stalled = None;
            return written;
        }
        let timer = self.stalled.get_or_insert_with(|| Box::pin(tokio::time::sleep(WRITE_TIMEOUT)));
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
