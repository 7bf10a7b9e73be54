//! Reads a dataset.

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use bytes::Bytes;
use futures::{Stream, stream};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;

use super::fetch::Reading;
use super::writer::joined;
use super::{BlockTransfer, DatasetError};
use crate::handle::Error;
use roundtable_core::dataset::{BlockId, BlockInfo, DatasetSummary, Manifest};
use roundtable_core::id::Version;

/// Blocks that one reader fetches in parallel, if the client has room for them.
const READ_AHEAD: usize = 4;

/// Reads a dataset; created by [`Dataset::read`](super::Dataset::read).
///
/// It is an [`AsyncRead`], so [`tokio::io::copy`] writes it to a file. An I/O error then holds a [`DatasetError`].
pub struct DatasetReader {
    transfer: Arc<BlockTransfer>,
    reading: Arc<Reading>,
    version: Version,
    summary: DatasetSummary,
    /// The blocks that are not asked for yet, each with the part that is wanted.
    wanted: VecDeque<(BlockInfo, Range<usize>)>,
    /// The blocks that are asked for, in order.
    fetching: VecDeque<Asked>,
    /// The rest of the block that [`AsyncRead`] has begun.
    unread: Bytes,
    failure: Option<DatasetError>,
}

struct Asked {
    task: JoinSet<Result<Bytes, DatasetError>>,
    /// `None`: the reader was already waiting for the block.
    _read_ahead: Option<OwnedSemaphorePermit>,
}

impl DatasetReader {
    pub(super) fn new(
        transfer: Arc<BlockTransfer>,
        name: Vec<u8>,
        version: Version,
        manifest: &Manifest,
    ) -> Self {
        Self {
            transfer,
            reading: Arc::new(Reading { name, is_small: manifest.blocks.len() <= READ_AHEAD }),
            version,
            summary: manifest.summary(),
            wanted: manifest.blocks.iter().map(|block| (*block, 0..block.length as usize)).collect(),
            fetching: VecDeque::new(),
            unread: Bytes::new(),
            failure: None,
        }
    }

    /// The dataset that is read.
    pub fn summary(&self) -> DatasetSummary {
        self.summary
    }

    /// Its version, for [`Dataset::replace_if_version`](super::Dataset::replace_if_version).
    pub fn version(&self) -> Version {
        self.version
    }

    /// Limits a new reader to these bytes.
    #[doc(hidden)]
    #[must_use]
    pub fn within(mut self, range: &Range<u64>) -> Self {
        let mut start = 0;
        self.wanted.retain_mut(|(block, part)| {
            let inside =
                |at: u64| usize::try_from(at.saturating_sub(start)).map_or(part.end, |at| at.min(part.end));
            *part = inside(range.start)..inside(range.end);
            start += u64::from(block.length);
            part.start < part.end
        });
        self
    }

    /// Streams the blocks in order. Each is verified and contains whole records, if the format has any; together they
    /// are the written data, byte for byte. At most four blocks of 1 MiB are in memory. If one replica does not return a
    /// block, the next one is asked. The stream ends after its first error.
    pub fn blocks(mut self) -> impl Stream<Item = Result<Bytes, DatasetError>> + Send + 'static {
        stream::poll_fn(
            move |context| {
                if self.failure.is_some() { Poll::Ready(None) } else { self.poll_block(context) }
            },
        )
    }

    fn poll_block(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, DatasetError>>> {
        if let Some(failure) = &self.failure {
            return Poll::Ready(Some(Err(failure.clone())));
        }
        if !self.unread.is_empty() {
            return Poll::Ready(Some(Ok(std::mem::take(&mut self.unread))));
        }
        while self.fetching.len() < READ_AHEAD {
            let is_ahead = !self.fetching.is_empty();
            let room = is_ahead.then(|| self.transfer.client.shared.blocks.read_ahead()).flatten();
            let Some((info, part)) = self.wanted.pop_front_if(|_| !is_ahead || room.is_some()) else { break };
            let (transfer, reading) = (Arc::clone(&self.transfer), Arc::clone(&self.reading));
            let block = BlockId { dataset: self.summary.id, number: info.number };
            let fetched = async move { Ok(transfer.get_of(Some(&reading), block, info).await?.slice(part)) };
            let asked = self.fetching.push_back_mut(Asked { task: JoinSet::new(), _read_ahead: room });
            self.transfer.client.spawn_in(&mut asked.task, fetched);
        }
        let Some(next) = self.fetching.front_mut() else { return Poll::Ready(None) };
        let block = ready!(next.task.poll_join_next(context)).map_or(Err(Error::Closed.into()), joined);
        self.fetching.pop_front();
        if let Err(error) = &block {
            self.failure = Some(error.clone());
            self.fetching.clear();
        }
        Poll::Ready(Some(block))
    }
}

impl AsyncRead for DatasetReader {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if let Some(block) = ready!(this.poll_block(context)) {
            this.unread = block.map_err(io::Error::other)?;
            into.put_slice(&this.unread.split_to(into.remaining().min(this.unread.len())));
        }
        Poll::Ready(Ok(()))
    }
}

impl fmt::Debug for DatasetReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DatasetReader").field("dataset", &self.summary.id).finish_non_exhaustive()
    }
}
