//! Reads a dataset.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};

use super::{BlockTransfer, DatasetError};
use crate::handle::{Client, Via};
use crate::routing::any_rpc::AnyRpc;
use roundtable_core::batch::dataset::{BlockId, DatasetSummary, Manifest};
use roundtable_core::wire::Rpc;

/// Blocks that one reader fetches in parallel.
const READ_AHEAD: usize = 4;

/// Reads a dataset; created by [`Dataset::read`](super::Dataset::read).
pub struct DatasetReader<R = AnyRpc> {
    transfer: Arc<BlockTransfer>,
    manifest: Manifest,
    rpc: Via<R>,
}

impl<R: Rpc> DatasetReader<R> {
    pub(super) async fn begin(client: Client, manifest: Manifest) -> Result<Self, DatasetError> {
        Ok(Self { transfer: BlockTransfer::new(client).await?, manifest, rpc: PhantomData })
    }

    /// The dataset that is read.
    pub fn summary(&self) -> DatasetSummary {
        self.manifest.summary()
    }

    /// Streams the blocks in order. Each is verified and contains whole records; together they are the written data,
    /// byte for byte. At most four blocks of 1 MiB are in memory. If one replica does not return a block, the next one
    /// is asked. The stream ends after its first error.
    pub fn blocks(self) -> impl Stream<Item = Result<Bytes, DatasetError>> + Send + 'static {
        let Self { transfer, manifest, .. } = self;
        let Manifest { id: dataset, blocks, .. } = manifest;
        let mut failed = false;
        stream::iter(blocks)
            .map(move |info| {
                let transfer = Arc::clone(&transfer);
                async move { transfer.get(BlockId { dataset, number: info.number }, info).await }
            })
            .buffered(READ_AHEAD)
            .take_while(move |block| std::future::ready(!std::mem::replace(&mut failed, block.is_err())))
    }
}

impl<R> fmt::Debug for DatasetReader<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DatasetReader").field("dataset", &self.manifest.id).finish_non_exhaustive()
    }
}
