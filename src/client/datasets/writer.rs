//! Writes a dataset.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use tokio::io::AsyncWrite;
use tokio::task::{JoinError, JoinSet};

use super::sealing::{Confirmed, keep_alive};
use super::{BlockTransfer, DatasetError, give_up};
use crate::handle::{Client, Error};
use roundtable_core::buffers;
use roundtable_core::dataset::{
    Block, BlockId, BlockInfo, Cutter, DatasetSummary, Format, MAX_BLOCK_BYTES, MAX_BLOCKS, MAX_RECORD_BYTES,
    Manifest,
};
use roundtable_core::id::{DatasetId, Version};
use roundtable_state_machine::Replaces;

/// Blocks that one writer sends in parallel.
const MAX_UNDER_WAY: usize = 4;

/// Writes a dataset; created by [`Dataset::create`](super::Dataset::create) or
/// [`Dataset::replace`](super::Dataset::replace).
///
/// At most four blocks of 1 MiB and the next two are in memory. The dataset is not visible before
/// [`finish`](Self::finish) succeeds. The nodes keep its blocks while the writer exists, however long it pauses. Call
/// [`abort`](Self::abort) to give it up; if the writer is only dropped, they delete the blocks a quarter of an hour later.
///
/// It is an [`AsyncWrite`], so [`tokio::io::copy`] fills it from a file. An I/O error then holds a [`DatasetError`].
/// Neither a flush nor a shutdown publishes the dataset: call [`finish`](Self::finish) afterwards.
pub struct DatasetWriter {
    transfer: Arc<BlockTransfer>,
    name: Arc<[u8]>,
    id: DatasetId,
    /// `None`: the name must be free.
    replaces: Option<Replaces>,
    cutter: Cutter,
    /// The blocks that wait to be sent.
    full: Vec<Block>,
    under_way: JoinSet<Result<BlockInfo, DatasetError>>,
    kept: Vec<BlockInfo>,
    /// After a failure, data is missing, so every later call fails too.
    failure: Option<DatasetError>,
    /// The task that tells the nodes that this writer is alive.
    _keeping: JoinSet<Infallible>,
    next: u32,
}

impl DatasetWriter {
    pub(super) async fn begin(
        client: Client,
        name: Vec<u8>,
        id: DatasetId,
        format: Format,
        replaces: Option<Replaces>,
    ) -> Result<Self, DatasetError> {
        let mut keeping = JoinSet::new();
        client.spawn_in(&mut keeping, keep_alive(client.clone(), id));
        Ok(Self {
            _keeping: keeping,
            transfer: BlockTransfer::new(client).await?,
            name: name.into(),
            id,
            replaces,
            cutter: Cutter::new(format),
            full: Vec::new(),
            under_way: JoinSet::new(),
            kept: Vec::new(),
            failure: None,
            next: 0,
        })
    }

    /// If a record turns out too long, the dataset gets [`Format::Bytes`] instead of failing.
    #[must_use]
    pub fn or_bytes(mut self) -> Self {
        self.cutter.fall_back_to_bytes();
        self
    }

    /// Writes the next bytes, cut anywhere. Waits while four blocks are being sent.
    ///
    /// # Errors
    /// No dataset is created then, and its blocks are given up.
    pub async fn write(&mut self, mut bytes: &[u8]) -> Result<(), DatasetError> {
        let written = poll_fn(|context| {
            while !bytes.is_empty() {
                bytes = &bytes[ready!(self.poll_push(context, bytes))?..];
            }
            self.poll_send(context, MAX_UNDER_WAY)
        });
        let result = written.await;
        if result.is_err() {
            self.break_off().await;
        }
        result
    }

    /// Writes the next record, without its terminator.
    ///
    /// # Errors
    /// [`DatasetError::Record`] if the record is not valid in this format; otherwise as [`write`](Self::write).
    pub async fn write_record(&mut self, content: &[u8]) -> Result<(), DatasetError> {
        let format = self.cutter.format();
        let mut record = Vec::with_capacity(content.len() + 4);
        format.append(&mut record, content);
        let is_one = format != Format::Bytes && format.records(&record).eq([content]);
        if !is_one || record.len() > MAX_RECORD_BYTES {
            return Err(DatasetError::Record(format));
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
    /// No dataset is created or replaced then, and the new blocks are given up, unless the error is
    /// [`DatasetError::Store`] with [`Error::Unknown`]: then the complete dataset may exist.
    pub async fn finish(mut self) -> Result<DatasetSummary, DatasetError> {
        let stored = self.store_all().await?;
        Ok(self.publish(stored, |_| false).await?.1)
    }

    /// The first half of [`finish`](Self::finish): ends the data, and stores and confirms all blocks. It publishes
    /// nothing, so a caller may drop the future, and [`abort`](Self::abort).
    #[doc(hidden)]
    pub async fn store_all(&mut self) -> Result<Confirmed, DatasetError> {
        let result = self.end().await;
        if result.is_err() {
            self.break_off().await;
        }
        result
    }

    /// The second half of [`finish`](Self::finish): writes the manifest. If a replacement finds another version than it
    /// expects, it replaces that one if `accepts` says so.
    #[doc(hidden)]
    pub async fn publish(
        mut self,
        mut stored: Confirmed,
        accepts: impl Fn(Option<Version>) -> bool + Send,
    ) -> Result<(Version, DatasetSummary), DatasetError> {
        let summary = stored.manifest.summary();
        let result = match self.replaces {
            None => self.transfer.create(&self.name, stored).await,
            Some(mut replaces) => loop {
                match self.transfer.replace(&self.name, &mut stored, replaces).await {
                    Err(DatasetError::Conflict { version }) if accepts(version) => {
                        replaces = Replaces::Version(version);
                    }
                    result => break result,
                }
            },
        };
        if !matches!(result, Ok(_) | Err(DatasetError::Store(Error::Unknown))) {
            self.break_off().await;
        }
        Ok((result?, summary))
    }

    async fn end(&mut self) -> Result<Confirmed, DatasetError> {
        self.failure.clone().map_or(Ok(()), Err)?;
        let format = self.cutter.format();
        std::mem::replace(&mut self.cutter, Cutter::new(format)).finish(&mut self.full)?;
        poll_fn(|context| self.poll_send(context, 0)).await?;
        let mut blocks = std::mem::take(&mut self.kept);
        blocks.sort_unstable_by_key(|block| block.number);
        if format == Format::Bytes {
            // Its first blocks may have been cut as lines.
            for block in &mut blocks {
                block.records = 0;
            }
        }
        self.transfer.confirm(&self.name, Manifest { id: self.id, format, blocks }).await
    }

    /// Gives up the dataset: the reachable nodes delete its blocks.
    pub async fn abort(mut self) {
        self.break_off().await;
    }

    async fn break_off(&mut self) {
        self.under_way.shutdown().await;
        give_up(&self.transfer.client, self.id).await;
    }

    /// Takes some of the bytes, and returns their number.
    fn poll_push(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize, DatasetError>> {
        ready!(self.poll_send(context, MAX_UNDER_WAY))?;
        let bytes = &bytes[..bytes.len().min(MAX_BLOCK_BYTES)];
        self.failure = self.cutter.push(bytes, &mut self.full).err().map(DatasetError::from);
        Poll::Ready(self.failure.clone().map_or(Ok(bytes.len()), Err))
    }

    /// Sends all full blocks, and waits until at most `most` of them are not stored yet.
    fn poll_send(&mut self, context: &mut Context<'_>, most: usize) -> Poll<Result<(), DatasetError>> {
        while self.failure.is_none() {
            let step = if !self.full.is_empty() && self.under_way.len() < MAX_UNDER_WAY {
                self.send_next()
            } else if !self.full.is_empty() || self.under_way.len() > most {
                let stored = ready!(self.under_way.poll_join_next(context));
                stored.map_or(Err(Error::Closed.into()), joined).map(|block| self.kept.push(block))
            } else {
                break;
            };
            self.failure = step.err();
        }
        Poll::Ready(self.failure.clone().map_or(Ok(()), Err))
    }

    fn send_next(&mut self) -> Result<(), DatasetError> {
        let id = BlockId { dataset: self.id, number: self.next };
        if id.number as usize >= MAX_BLOCKS {
            return Err(DatasetError::TooLong);
        }
        self.next += 1;
        let (transfer, name, block) =
            (Arc::clone(&self.transfer), Arc::clone(&self.name), self.full.remove(0));
        let tasks = self.under_way.len();
        self.transfer
            .client
            .spawn_in(&mut self.under_way, async move { transfer.write(id, &name, block).await });
        // Without a runtime, no task has started.
        if self.under_way.len() > tasks { Ok(()) } else { Err(Error::Closed.into()) }
    }
}

/// The result of a task that moves a block.
pub(super) fn joined<T>(task: Result<Result<T, DatasetError>, JoinError>) -> Result<T, DatasetError> {
    task.unwrap_or_else(|error| match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        // Its runtime has ended.
        Err(_) => Err(Error::Unreachable.into()),
    })
}

impl AsyncWrite for DatasetWriter {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().poll_push(context, bytes).map_err(io::Error::other)
    }

    /// Starts to send the full blocks. It doesn't wait for them, because `copy` flushes whenever its reader pauses.
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().poll_send(context, MAX_UNDER_WAY).map_err(io::Error::other)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(context)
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
        let bytes = buffers::share(bytes);
        self.put(id, name, checksum, &bytes).await?;
        Ok(BlockInfo { number: id.number, length, records, checksum })
    }
}

impl fmt::Debug for DatasetWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DatasetWriter")
            .field("id", &self.id)
            .field("next", &self.next)
            .finish_non_exhaustive()
    }
}
