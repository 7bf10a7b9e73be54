//! The records for a command: those of a dataset, or a temporary copy of a file or a pipe.
//!
//! Their number and their checksum are known before the first one runs, so that a journal can be checked against them.

use std::io::{self, Read as _, Write as _};
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;

use crate::datasets::BlockTransfer;
use crate::jobs::JobError;
use roundtable_compute::table::Cells;
use roundtable_core::codec;
use roundtable_core::dataset::{BlockId, Format, Manifest};
use roundtable_core::os::FileAt;
use roundtable_net::future::spawn_blocking;

/// The input of a command.
#[expect(missing_debug_implementations, reason = "only the other crates of the workspace use it")]
pub struct CommandInput {
    /// The number of records.
    pub records: u64,
    /// How a record is divided into cells.
    pub cells: Cells,
    pub(super) bytes: u64,
    pub(super) format: Format,
    pub(super) checksum: Sha256,
    pub(super) blocks: BoxStream<'static, Result<Vec<Bytes>, JobError>>,
}

impl CommandInput {
    /// Copies pieces of whole records to a temporary file.
    ///
    /// # Errors
    /// If the file can't be created or written.
    pub async fn copy(format: Format, mut pieces: mpsc::Receiver<Vec<u8>>) -> io::Result<Self> {
        let file = Arc::new(tempfile::tempfile()?);
        let mut records = 0;
        let mut bytes = 0;
        let mut checksum = Sha256::new();
        let mut extents = Vec::new();
        while let Some(piece) = pieces.recv().await {
            let file = Arc::clone(&file);
            let start = bytes;
            extents.push((start, piece.len()));
            records += format.records(&piece).count() as u64;
            bytes += piece.len() as u64;
            checksum.update(&piece);
            spawn_blocking(move || FileAt(&file, start).write_all(&piece)).await??;
        }
        let blocks = stream::iter(extents).then(move |(start, length)| {
            let file = Arc::clone(&file);
            let mut piece = vec![0; length];
            async move {
                let read =
                    spawn_blocking(move || FileAt(&file, start).read_exact(&mut piece).map(|()| piece));
                let piece = Bytes::from(read.await.map_err(JobError::spool)?.map_err(JobError::spool)?);
                Ok(format.records(&piece).map(|record| piece.slice_ref(record)).collect())
            }
        });
        Ok(Self { records, cells: Cells::of(format), bytes, format, checksum, blocks: blocks.boxed() })
    }

    pub(in crate::jobs) fn of_dataset(transfer: Arc<BlockTransfer>, manifest: Manifest) -> Self {
        let records = manifest.records();
        let bytes = manifest.bytes();
        let Manifest { id: dataset, format, blocks } = manifest;
        let checksum = Sha256::new_with_prefix(codec::encode(&blocks));
        let blocks = stream::iter(blocks).then(move |info| {
            let transfer = Arc::clone(&transfer);
            async move {
                let block = transfer.get(BlockId { dataset, number: info.number }, info).await?;
                let records: Vec<_> =
                    format.counted(&block, info.records).map(|it| block.slice_ref(it)).collect();
                if records.len() != info.records as usize {
                    return Err(JobError::Wrong("a block does not hold the records that its dataset lists"));
                }
                Ok(records)
            }
        });
        Self { records, cells: Cells::of(format), bytes, format, checksum, blocks: blocks.boxed() }
    }
}
