//! Bounds the memory of all downloads of datasets, without letting slow clients keep others waiting for long.
//!
//! A download needs room for the block that its client is reading, and takes it anew for each block. While it waits for
//! room, it ends the connections that have paused longest. A small response needs no room.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use hyper::body::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::connections::Connections;
use roundtable_client::datasets::SMALL_BLOCK_BYTES;
use roundtable_client::{DatasetError, DatasetReader};
use roundtable_core::sync::lock;

/// The most blocks that clients are reading, each of up to 1 MiB.
const MAX_BLOCKS: usize = 256;
/// How long a download waits for room before it looks for a client that pauses.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The memory of a server's downloads.
#[derive(Debug, Clone)]
pub(super) struct Downloads {
    blocks: Arc<Semaphore>,
    connections: Arc<Mutex<Connections>>,
}

/// A block that keeps its room until it has been sent.
struct Held {
    block: Bytes,
    _room: Option<OwnedSemaphorePermit>,
}

impl Downloads {
    pub(super) fn new(connections: Arc<Mutex<Connections>>) -> Self {
        Self { blocks: Arc::new(Semaphore::new(MAX_BLOCKS)), connections }
    }

    /// The blocks of a response.
    pub(super) fn blocks(&self, reader: DatasetReader) -> BoxStream<'static, Result<Bytes, DatasetError>> {
        if reader.summary().bytes <= SMALL_BLOCK_BYTES as u64 {
            return reader.blocks().boxed();
        }
        let next =
            async |(downloads, mut blocks): (Self, BoxStream<'static, Result<Bytes, DatasetError>>)| {
                let room = downloads.room().await;
                let block = blocks.next().await?.map(|block| Bytes::from_owner(Held { block, _room: room }));
                Some((block, (downloads, blocks)))
            };
        stream::unfold((self.clone(), reader.blocks().boxed()), next).boxed()
    }

    async fn room(&self) -> Option<OwnedSemaphorePermit> {
        let mut room = pin!(Arc::clone(&self.blocks).acquire_owned());
        loop {
            match timeout(LOOK_INTERVAL, &mut room).await {
                Ok(room) => return room.ok(),
                Err(_) => lock(&self.connections).cut_longest_pause(),
            }
        }
    }
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.block
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_download_without_room_cuts_off_a_client_that_has_paused_long() {
    use futures::future::join_all;

    let connections = Arc::new(Mutex::new(Connections::new(16)));
    let downloads = Downloads::new(Arc::clone(&connections));
    let stalled = lock(&connections).admit(std::net::Ipv4Addr::LOCALHOST.into());
    stalled.client_end.note_write(false);
    tokio::time::sleep(Duration::from_secs(20)).await;
    let mut held = join_all((0..MAX_BLOCKS).map(|_| downloads.room())).await;
    let began = tokio::time::Instant::now();
    let end = async {
        stalled.cut.cancelled().await;
        held.pop();
    };
    tokio::join!(biased; downloads.room(), end);
    assert_eq!(began.elapsed(), Duration::from_secs(10));
}
