//! Reads a dataset.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use tokio::time::sleep;

use super::{BlockTransfer, Dataset, DatasetError};
use crate::handle::{Client, Via};
use crate::routing::any_rpc::AnyRpc;
use roundtable_core::batch::dataset::{BlockId, BlockInfo, DatasetSummary, Manifest};
use roundtable_core::wire::Rpc;

/// Blocks that one reader fetches in parallel.
const READ_AHEAD: usize = 4;
/// While a block is not found, the time between two checks that its dataset still exists.
const REMOVAL_INTERVAL: Duration = Duration::from_secs(1);

/// Reads a dataset; created by [`Dataset::read`](super::Dataset::read).
pub struct DatasetReader<R = AnyRpc> {
    transfer: Arc<BlockTransfer>,
    name: Vec<u8>,
    manifest: Manifest,
    rpc: Via<R>,
}

impl<R: Rpc> DatasetReader<R> {
    pub(super) async fn begin(
        client: Client,
        name: Vec<u8>,
        manifest: Manifest,
    ) -> Result<Self, DatasetError> {
        Ok(Self { transfer: BlockTransfer::new(client).await?, name, manifest, rpc: PhantomData })
    }

    /// The dataset that is read.
    pub fn summary(&self) -> DatasetSummary {
        self.manifest.summary()
    }

    /// Streams the blocks in order. Each is verified and contains whole records; together they are the written data,
    /// byte for byte. At most four blocks of 1 MiB are in memory. If one replica does not return a block, the next one
    /// is asked. The stream ends after its first error.
    pub fn blocks(self) -> impl Stream<Item = Result<Bytes, DatasetError>> + Send + 'static {
        let Self { transfer, name, manifest, .. } = self;
        let named = Arc::new(transfer.client.dataset(name));
        let Manifest { id: dataset, blocks, .. } = manifest;
        let mut failed = false;
        stream::iter(blocks)
            .map(move |info| {
                let transfer = Arc::clone(&transfer);
                let named = Arc::clone(&named);
                async move { fetch(&transfer, &named, BlockId { dataset, number: info.number }, info).await }
            })
            .buffered(READ_AHEAD)
            .take_while(move |block| std::future::ready(!std::mem::replace(&mut failed, block.is_err())))
    }
}

/// Fetches a block. If that fails or takes long, finds out whether its dataset has been removed.
async fn fetch(
    transfer: &BlockTransfer,
    dataset: &Dataset,
    block: BlockId,
    info: BlockInfo,
) -> Result<Bytes, DatasetError> {
    let is_removed = async || dataset.is_gone(block.dataset).await == Ok(true);
    let removal = async {
        sleep(REMOVAL_INTERVAL).await;
        while !is_removed().await {
            sleep(REMOVAL_INTERVAL).await;
        }
    };
    let fetched = tokio::select! {
        biased;
        fetched = transfer.get(block, info) => fetched,
        () = removal => return Err(DatasetError::Removed),
    };
    // A short deadline may pass before the first look.
    let is_unchecked = fetched.is_err() && transfer.client.deadline() < 2 * REMOVAL_INTERVAL;
    if is_unchecked && is_removed().await { Err(DatasetError::Removed) } else { fetched }
}

impl<R> fmt::Debug for DatasetReader<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DatasetReader").field("dataset", &self.manifest.id).finish_non_exhaustive()
    }
}
