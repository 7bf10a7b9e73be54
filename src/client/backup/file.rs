//! The format of a backup file.
//!
//! ```text
//! "roundtable backup\n" | format u16 | length u32, header
//! any number of (length u32, section), then a length of 0
//! SHA-256 over everything before
//! ```
//!
//! Each [`Section`] is written as it arrives, perhaps to a pipe. So the snapshot and the log of a partition are spread
//! over the file, and the reader notes where.
//!
//! The backup of a swarm of level 7 has format 6. Below that level, it has format 5, which lacks [`Origin`], or if the swarm
//! is open, format 4, which also lacks tickets. Earlier formats are only read. Format 3 lacks
//! [`BackupContents`]. Format 2 has only snapshots: of each partition, from the first to the last, any number of
//! (length u64, piece), then [`END`]. [`AGAIN`] in the place of a length takes back the pieces of a snapshot that could
//! not be fetched to its end.
//!
//! Little endian; header and sections are bincode. Nothing follows the checksum. The reader treats the file as
//! hostile: it allocates memory for bytes that exist, not for a length that the file claims.

use std::io;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::original::{Origin, Preamble};
use roundtable_core::access::SavedTickets;
use roundtable_core::codec::{self, at_most};
use roundtable_core::dataset::Format;
use roundtable_core::id::{PartitionId, SwarmId};
use roundtable_core::time::Clock;
use roundtable_ring::MAX_PARTITIONS;
use roundtable_wire::SwarmView;

/// First bytes of every backup.
pub const MAGIC: &[u8; 18] = b"roundtable backup\n";
/// The latest format.
pub(super) const FORMAT_WITH_ORIGIN: u16 = 6;
/// The first format with a [`Preamble`].
pub(super) const FORMAT_WITH_TICKETS: u16 = 5;
/// The format of a backup whose preamble is empty.
pub(super) const FORMAT: u16 = 4;
/// The last format without sections.
pub(super) const FORMAT_WITHOUT_SECTIONS: u16 = 2;
/// The format in which each snapshot is one piece without [`END`].
pub(super) const FORMAT_WITHOUT_PIECES: u16 = 1;
/// Written instead of a piece's length: the partition is complete.
pub(super) const END: u64 = 0;
/// Written instead of a piece's length: discard the partition's earlier pieces.
pub(super) const AGAIN: u64 = u64::MAX;

/// A part of the file.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Section {
    /// Takes back all earlier sections of the partition.
    Again(PartitionId),
    /// The next piece of a partition's snapshot.
    Piece(PartitionId, #[serde(with = "codec::bytes")] Vec<u8>),
    /// The next commands of its log. They begin before the snapshot's end, and end after the cut.
    Log(PartitionId, #[serde(with = "codec::bytes")] Vec<u8>),
    /// The index up to which the log counts.
    Cut(PartitionId, u64),
    /// Begins a dataset of this name. It counts only if its blocks and its end follow.
    Dataset(#[serde(with = "codec::bytes")] Vec<u8>, Format),
    Block(#[serde(with = "codec::bytes")] Vec<u8>),
    EndOfDataset,
    /// How often the partitions had been split; none: never.
    Depth(u8),
    /// Follows the partitions.
    Contents(BackupContents),
    Tickets(SavedTickets),
    Origin(Origin),
}

/// How the partitions of a backup fit together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupMethod {
    /// Each is a snapshot from its leader.
    Snapshots,
    /// The partitions' logs end so that transactions are whole: see `cut`.
    Causes,
    /// The partitions' logs end at one moment.
    Moment,
    /// Each is a snapshot from any replica.
    Stale,
}

impl BackupMethod {
    pub fn has_logs(self) -> bool {
        matches!(self, Self::Causes | Self::Moment)
    }
}

/// Which partitions a backup has, and from when.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BackupContents {
    /// In Unix time. `None`: the file has an older format.
    pub taken_ms: Option<u64>,
    pub method: BackupMethod,
    /// The partitions in ring order, so that a home precedes its participants. In a growing swarm, depths differ.
    #[serde(deserialize_with = "at_most::<_, _, { MAX_PARTITIONS as usize }>")]
    pub(super) order: Vec<PartitionId>,
    /// The numbers of the partitions of which no copy was found.
    #[serde(deserialize_with = "at_most::<_, _, { MAX_PARTITIONS as usize }>")]
    pub missing: Vec<PartitionId>,
}

impl BackupContents {
    /// The contents of a backup that is taken now.
    pub(super) fn new(method: BackupMethod) -> Self {
        Self { taken_ms: Some(Clock::unix_ms()), method, order: Vec::new(), missing: Vec::new() }
    }
}

/// The swarm, when its backup began.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    pub swarm: SwarmId,
    pub name: String,
    pub(super) partitions: u32,
}

impl Header {
    pub fn new(swarm: SwarmId, name: &str, partitions: u32) -> Self {
        Self { swarm, name: name.to_owned(), partitions }
    }

    pub(super) fn of(view: &SwarmView) -> Self {
        Self::new(view.swarm, &view.name, view.partitions)
    }
}

/// Why a file cannot be restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// The file cannot be read.
    #[error("the file cannot be read: {0}")]
    Io(#[from] io::Error),
    /// The file is something else.
    #[error("the file is not a backup")]
    NotABackup,
    /// A later version of Roundtable wrote the file.
    #[error(
        "the backup has format {0}, but this version reads format {FORMAT_WITH_ORIGIN}. Use a later version."
    )]
    Format(u16),
    /// The file differs from what was written.
    #[error("the backup is damaged: {0}")]
    Damaged(&'static str),
}

/// Writes a backup.
pub(crate) struct Writer<'a, W> {
    inner: &'a mut W,
    hash: Sha256,
    bytes: u64,
}

impl<'a, W: AsyncWrite + Unpin> Writer<'a, W> {
    async fn begin(inner: &'a mut W, header: &Header, format: u16) -> io::Result<Self> {
        let mut writer = Self { inner, hash: Sha256::new(), bytes: 0 };
        let header = codec::encode(header);
        let length = u32::try_from(header.len()).map_err(io::Error::other)?;
        writer.put(MAGIC).await?;
        writer.put(&format.to_le_bytes()).await?;
        writer.put(&length.to_le_bytes()).await?;
        writer.put(&header).await?;
        Ok(writer)
    }

    /// Begins a file, in the lowest format that can hold its preamble.
    pub(super) async fn begin_with(
        inner: &'a mut W,
        header: &Header,
        Preamble { tickets, origin }: Preamble,
    ) -> io::Result<Self> {
        let format = match (&tickets, &origin) {
            (_, Some(_)) => FORMAT_WITH_ORIGIN,
            (Some(_), None) => FORMAT_WITH_TICKETS,
            (None, None) => FORMAT,
        };
        let mut writer = Self::begin(inner, header, format).await?;
        for section in tickets.map(Section::Tickets).into_iter().chain(origin.map(Section::Origin)) {
            writer.section(&section).await?;
        }
        Ok(writer)
    }

    /// Adds a section.
    pub(crate) async fn section(&mut self, section: &Section) -> io::Result<()> {
        let bytes = codec::encode(section);
        self.put(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_le_bytes()).await?;
        self.put(&bytes).await
    }

    /// Adds a piece of a partition's snapshot. It must not be empty, and must be valid as far as it goes.
    pub(super) async fn piece(&mut self, partition: PartitionId, piece: Vec<u8>) -> io::Result<()> {
        self.section(&Section::Piece(partition, piece)).await
    }

    /// Takes back what was written of the partition.
    pub(super) async fn begin_again(&mut self, partition: PartitionId) -> io::Result<()> {
        self.section(&Section::Again(partition)).await
    }

    /// Bytes written so far.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Ends the file. Returns its length in bytes.
    pub(crate) async fn end(mut self) -> io::Result<u64> {
        self.put(&0_u32.to_le_bytes()).await?;
        let checksum = std::mem::take(&mut self.hash).finalize();
        self.put(&checksum).await?;
        self.inner.flush().await?;
        Ok(self.bytes)
    }

    async fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hash.update(bytes);
        self.bytes += bytes.len() as u64;
        self.inner.write_all(bytes).await
    }
}
