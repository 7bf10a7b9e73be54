//! Lets a large transfer use few system calls, while small messages pass as if nothing were in between.
//!
//! libp2p's Noise reads its socket 8 KiB at a time, and Yamux flushes after each frame of at most 16 KiB. Neither can be
//! configured. So one adapter below Noise reads ahead, and one above it delays the flush after a full frame.

use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite};

/// The most bytes of one read from the socket.
const AHEAD_BYTES: usize = 256 * 1024;
/// A read of at least so many bytes shows that a transfer is in progress.
const LARGE_READ_BYTES: usize = 8 * 1024;
/// The data in a full frame of Yamux.
const FULL_FRAME_BYTES: usize = 16 * 1024;

/// A socket that reads ahead during a transfer. It has no buffer otherwise, because a node may have thousands of clients.
#[derive(Debug)]
pub(crate) struct ReadAhead<T> {
    socket: T,
    buffer: Vec<u8>,
    unread: Range<usize>,
    /// The bytes of the last read from the socket.
    last_read: usize,
}

impl<T> ReadAhead<T> {
    pub(crate) fn new(socket: T) -> Self {
        Self { socket, buffer: Vec::new(), unread: 0..0, last_read: 0 }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for ReadAhead<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.unread.is_empty() {
            if this.last_read < LARGE_READ_BYTES {
                this.buffer = Vec::new();
                this.last_read = ready!(Pin::new(&mut this.socket).poll_read(context, into))?;
                return Poll::Ready(Ok(this.last_read));
            }
            // The buffer grows only as fast as the peer fills it.
            let wanted = (2 * this.last_read).min(AHEAD_BYTES);
            if this.buffer.len() < wanted {
                this.buffer = vec![0; wanted];
            }
            this.last_read = ready!(Pin::new(&mut this.socket).poll_read(context, &mut this.buffer))?;
            this.unread = 0..this.last_read;
        }
        let count = into.len().min(this.unread.len());
        into[..count].copy_from_slice(&this.buffer[this.unread.start..][..count]);
        this.unread.start += count;
        Poll::Ready(Ok(count))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for ReadAhead<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_close(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_close(context)
    }
}

/// A stream whose flush after a full frame first yields to other tasks. Yamux writes further frames meanwhile, if it has any.
#[derive(Debug)]
pub(crate) struct LateFlush<T> {
    stream: T,
    /// The bytes since a flush was last polled.
    written: usize,
}

impl<T> LateFlush<T> {
    pub(crate) fn new(stream: T) -> Self {
        Self { stream, written: 0 }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for LateFlush<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for LateFlush<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut self.stream).poll_write(context, bytes))?;
        self.written += count;
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.written) >= FULL_FRAME_BYTES {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_close(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use futures::io::{BufWriter, Cursor};
    use futures::{AsyncReadExt as _, AsyncWriteExt as _, FutureExt as _};

    use super::*;

    #[test]
    fn a_transfer_is_read_ahead_and_its_buffer_goes_with_it() {
        let sent: Vec<u8> = (0..1_000_000_u32).flat_map(u32::to_le_bytes).collect();
        let mut reader = ReadAhead::new(Cursor::new(&sent));
        let (mut received, mut piece, mut largest) = (Vec::new(), [0; LARGE_READ_BYTES], 0);
        while let count @ 1.. = block_on(reader.read(&mut piece)).unwrap() {
            received.extend_from_slice(&piece[..count]);
            largest = largest.max(reader.last_read);
        }
        assert!(received == sent);
        assert_eq!(largest, AHEAD_BYTES);
        assert_eq!(block_on(reader.read(&mut piece)).unwrap(), 0);
        assert_eq!(reader.buffer.capacity(), 0);
    }

    #[test]
    fn only_the_flush_after_a_full_frame_yields_and_only_once() {
        let mut writer = LateFlush::new(BufWriter::with_capacity(1 << 20, Vec::new()));
        let mut flushes_after = |bytes| {
            block_on(writer.write_all(&vec![0; bytes])).unwrap();
            writer.flush().now_or_never().is_some() && writer.stream.buffer().is_empty()
        };
        let full = FULL_FRAME_BYTES;
        assert_eq!(
            [100, full, full, 100, full, 0].map(&mut flushes_after),
            [true, false, false, true, false, true]
        );
    }
}
