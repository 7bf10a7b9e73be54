//! Writes a dataset.

use std::convert::Infallible;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use tokio::task::JoinSet;

use super::sealing::keep_alive;
use super::{BlockTransfer, DatasetError, give_up};
use crate::handle::{Client, Error, Via};
use crate::routing::any_rpc::AnyRpc;
use roundtable_core::batch::dataset::{
    Block, BlockId, BlockInfo, Cutter, DatasetSummary, Format, MAX_BLOCKS, MAX_RECORD_BYTES, Manifest,
};
use roundtable_core::id::DatasetId;
use roundtable_core::wire::Rpc;

/// Blocks that one writer sends in parallel.
const MAX_UNDER_WAY: usize = 4;

/// Writes a dataset; created by [`Dataset::create`](super::Dataset::create).
///
/// At most four blocks of 1 MiB and the one being filled are in memory. The dataset is not visible before
/// [`finish`](Self::finish) succeeds. The nodes keep its blocks while the writer exists, however long it pauses. Call
/// [`abort`](Self::abort) to give it up; if the writer is only dropped, they delete the blocks a quarter of an hour later.
pub struct DatasetWriter<R = AnyRpc> {
    transfer: Arc<BlockTransfer>,
    name: Arc<[u8]>,
    id: DatasetId,
    format: Format,
    cutter: Cutter,
    /// Reused between calls.
    full: Vec<Block>,
    under_way: JoinSet<Result<BlockInfo, DatasetError>>,
    kept: Vec<BlockInfo>,
    /// The task that tells the nodes that this writer is alive.
    _keeping: JoinSet<Infallible>,
    next: u32,
    rpc: Via<R>,
}

impl<R: Rpc> DatasetWriter<R> {
    pub(super) async fn begin(
        client: Client,
        name: Vec<u8>,
        id: DatasetId,
        format: Format,
    ) -> Result<Self, DatasetError> {
        let mut keeping = JoinSet::new();
        client.spawn_in(&mut keeping, keep_alive(client.clone(), id));
        Ok(Self {
            _keeping: keeping,
            transfer: BlockTransfer::new(client).await?,
            name: name.into(),
            id,
            format,
            cutter: Cutter::new(format),
            full: Vec::new(),
            under_way: JoinSet::new(),
            kept: Vec::new(),
            next: 0,
            rpc: PhantomData,
        })
    }

    /// Writes the next bytes, cut anywhere. Waits while four blocks are being sent.
    ///
    /// # Errors
    /// No dataset is created then, and its blocks are given up.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), DatasetError> {
        let result = self.try_write(bytes).await;
        if result.is_err() {
            self.break_off().await;
        }
        result
    }

    async fn try_write(&mut self, bytes: &[u8]) -> Result<(), DatasetError> {
        let mut full = std::mem::take(&mut self.full);
        let cut = self.cutter.push(bytes, &mut full);
        for block in full.drain(..) {
            self.send(block).await?;
        }
        self.full = full;
        Ok(cut?)
    }

    /// Writes the next record, without its terminator.
    ///
    /// # Errors
    /// [`DatasetError::Record`] if the record is not valid in this format; otherwise as [`write`](Self::write).
    pub async fn write_record(&mut self, content: &[u8]) -> Result<(), DatasetError> {
        let mut record = Vec::with_capacity(content.len() + 4);
        self.format.append(&mut record, content);
        let is_one = self.format.records(&record).eq([content]);
        if !is_one || record.len() > MAX_RECORD_BYTES {
            return Err(DatasetError::Record(self.format));
        }
        self.write(&record).await
    }

    /// Bytes that the swarm has stored so far.
    pub fn kept_bytes(&self) -> u64 {
        self.kept.iter().map(|block| u64::from(block.length)).sum()
    }

    /// Ends the data, confirms that a majority of the replicas still has each block, and publishes the dataset under its
    /// name.
    ///
    /// # Errors
    /// No dataset is created then, and its blocks are given up, unless the error is [`DatasetError::Store`] with
    /// [`Error::Unknown`]: then the complete dataset may exist.
    pub async fn finish(mut self) -> Result<DatasetSummary, DatasetError> {
        let result = self.end().await;
        if !matches!(result, Ok(_) | Err(DatasetError::Store(Error::Unknown))) {
            self.break_off().await;
        }
        result
    }

    async fn end(&mut self) -> Result<DatasetSummary, DatasetError> {
        let cutter = std::mem::replace(&mut self.cutter, Cutter::new(self.format));
        let mut full = Vec::new();
        cutter.finish(&mut full)?;
        for block in full {
            self.send(block).await?;
        }
        while self.take_one().await? {}
        self.kept.sort_unstable_by_key(|block| block.number);
        let blocks = std::mem::take(&mut self.kept);
        let manifest = Manifest { id: self.id, format: self.format, blocks };
        let summary = manifest.summary();
        self.transfer.seal(&self.name, manifest).await?;
        Ok(summary)
    }

    /// Gives up the dataset: the reachable nodes delete its blocks.
    pub async fn abort(mut self) {
        self.break_off().await;
    }

    async fn break_off(&mut self) {
        self.under_way.shutdown().await;
        give_up(&self.transfer.client, self.id).await;
    }

    async fn send(&mut self, block: Block) -> Result<(), DatasetError> {
        while self.under_way.len() >= MAX_UNDER_WAY {
            self.take_one().await?;
        }
        let number = self.next;
        if number as usize >= MAX_BLOCKS {
            return Err(DatasetError::TooLong);
        }
        self.next += 1;
        let transfer = Arc::clone(&self.transfer);
        let name = Arc::clone(&self.name);
        let id = BlockId { dataset: self.id, number };
        let write = async move { transfer.write(id, &name, block).await };
        self.transfer.client.spawn_in(&mut self.under_way, write);
        Ok(())
    }

    /// Waits until a block is stored; `false`: none is being sent.
    async fn take_one(&mut self) -> Result<bool, DatasetError> {
        match self.under_way.join_next().await {
            None => Ok(false),
            Some(Ok(kept)) => {
                self.kept.push(kept?);
                Ok(true)
            }
            Some(Err(error)) => match error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                // Only `break_off` cancels them.
                Err(_) => Err(Error::Unreachable.into()),
            },
        }
    }
}

impl BlockTransfer {
    /// Stores a new block of the dataset that will have this name.
    ///
    /// # Errors
    /// If too few nodes take the block.
    pub async fn write(&self, id: BlockId, name: &[u8], block: Block) -> Result<BlockInfo, DatasetError> {
        let Block { bytes, records } = block;
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        let checksum = crc32c::crc32c(&bytes);
        let bytes = Bytes::from(bytes);
        self.put(id, name, checksum, &bytes).await?;
        Ok(BlockInfo { number: id.number, length, records, checksum })
    }
}

impl<R> fmt::Debug for DatasetWriter<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DatasetWriter")
            .field("id", &self.id)
            .field("next", &self.next)
            .finish_non_exhaustive()
    }
}
