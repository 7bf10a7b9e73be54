//! Writes a large file without holding up a node on the same disk.
//!
//! Left alone, the system collects a gigabyte and then writes it at once. The node's log would wait for all of it.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::fs::File;
use tokio::io::AsyncWrite;
use tokio::task::{JoinHandle, spawn_blocking};

use roundtable_core::os::{evict, or_plain_sync};
use roundtable_storage::SYNC_BYTES;

/// Syncs a file after every [`SYNC_BYTES`]. The caller syncs the rest.
pub(crate) struct SyncingWriter<'a> {
    file: &'a mut File,
    /// The same file, for the thread that syncs it.
    twin: Arc<std::fs::File>,
    unsynced: u64,
    syncing: Option<JoinHandle<io::Result<()>>>,
}

impl<'a> SyncingWriter<'a> {
    pub(crate) async fn new(file: &'a mut File) -> io::Result<Self> {
        let twin = Arc::new(file.try_clone().await?.into_std().await);
        Ok(Self { file, twin, unsynced: 0, syncing: None })
    }

    fn poll_sync(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut *self.file).poll_flush(context))?;
        let syncing = self.syncing.get_or_insert_with(|| {
            let file = Arc::clone(&self.twin);
            spawn_blocking(move || or_plain_sync(&file, file.sync_data()).map(|()| evict(&file)))
        });
        let synced = ready!(Pin::new(syncing).poll(context));
        self.syncing = None;
        self.unsynced = 0;
        Poll::Ready(synced?)
    }
}

impl AsyncWrite for SyncingWriter<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.unsynced >= SYNC_BYTES {
            ready!(self.poll_sync(context))?;
        }
        let written = ready!(Pin::new(&mut *self.file).poll_write(context, bytes))?;
        self.unsynced += written as u64;
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.file).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn everything_is_written_in_order() {
        let named = tempfile::NamedTempFile::new().unwrap();
        let bytes = b"seven b".repeat(usize::try_from(SYNC_BYTES / 2).unwrap());
        let mut file = File::create(&named).await.unwrap();
        let mut writer = SyncingWriter::new(&mut file).await.unwrap();
        writer.write_all(&bytes).await.unwrap();
        writer.flush().await.unwrap();
        assert!(std::fs::read(&named).unwrap() == bytes);
    }

    /// The system reports a failed sync once: the last sync would succeed, although data is lost.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_sync_on_the_way_that_fails_is_reported() {
        // It takes any write, and no sync.
        let mut file = File::create("/dev/null").await.unwrap();
        let mut writer = SyncingWriter::new(&mut file).await.unwrap();
        writer.write_all(&vec![7; usize::try_from(SYNC_BYTES).unwrap()]).await.unwrap();
        writer.write_all(b"more").await.unwrap_err();
    }
}
