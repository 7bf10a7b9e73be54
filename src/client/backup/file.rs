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
//! A swarm of level 1 is written in format 2, which its older programs can restore. It has only snapshots: of each
//! partition, from the first to the last, any number of (length u64, piece), then [`END`]. [`AGAIN`] in the place of a
//! length takes back the pieces of a snapshot that could not be fetched to its end.
//!
//! Little endian; header and sections are bincode. Nothing follows the checksum. The reader treats the file as
//! hostile: it allocates memory for bytes that exist, not for a length that the file claims.

use std::io::{self, SeekFrom};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncSeek, AsyncSeekExt, AsyncWrite, AsyncWriteExt};

use super::cut::Completion;
use crate::codec;
use crate::dataset::Format;
use crate::id::{PartitionId, SwarmId};
use crate::ring::{Division, PartitionCount};
use crate::state_machine::{Restoring, StateMachine};
use crate::wire::MAX_PIECE_BYTES;

/// First bytes of every backup.
const MAGIC: &[u8; 18] = b"roundtable backup\n";
/// The latest format.
const FORMAT: u16 = 3;
/// The format for a swarm of level 1.
const FORMAT_WITHOUT_SECTIONS: u16 = 2;
/// This build also reads this one, in which each snapshot is one piece without [`END`].
const FORMAT_WITHOUT_PIECES: u16 = 1;
/// In the place of a length: the partition is complete.
const END: u64 = 0;
/// In the place of a length: the partition begins again.
const AGAIN: u64 = u64::MAX;
/// Longest header, in bytes.
const MAX_HEADER_BYTES: u32 = 4096;
const CHECKSUM_BYTES: usize = 32;
/// The most sections of a file: enough for terabytes.
const MAX_SECTIONS: usize = 1 << 24;
/// What a damaged partition, or a section in the wrong place, is reported as.
const NOT_AS_WRITTEN: FileError = FileError::Damaged("a partition is not what was written");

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
}

/// Where the sections of a file begin, counted from its first byte.
#[derive(Debug, Clone, Default)]
pub(crate) struct Index {
    partitions: Vec<PartitionIndex>,
    depth: u8,
    /// The first section of each complete dataset.
    pub(crate) datasets: Vec<u64>,
}

#[derive(Debug, Clone, Default)]
struct PartitionIndex {
    pieces: Vec<u64>,
    log: Vec<u64>,
    cut: Option<u64>,
}

impl Index {
    fn of(&mut self, partition: PartitionId) -> Result<&mut PartitionIndex, FileError> {
        self.partitions.get_mut(partition.0 as usize).ok_or(NOT_AS_WRITTEN)
    }
}

/// What the backup contains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) swarm: SwarmId,
    pub(super) name: String,
    pub(super) partitions: u32,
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
    /// A later version of this program wrote the file.
    #[error("the backup has format {0}, but this program reads format {FORMAT}: use a later version")]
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
    has_sections: bool,
}

impl<'a, W: AsyncWrite + Unpin> Writer<'a, W> {
    pub(super) async fn begin(inner: &'a mut W, header: &Header, has_sections: bool) -> io::Result<Self> {
        let mut writer = Self { inner, hash: Sha256::new(), bytes: 0, has_sections };
        let header = codec::encode(header);
        let length = u32::try_from(header.len()).map_err(io::Error::other)?;
        writer.put(MAGIC).await?;
        writer.put(&if has_sections { FORMAT } else { FORMAT_WITHOUT_SECTIONS }.to_le_bytes()).await?;
        writer.put(&length.to_le_bytes()).await?;
        writer.put(&header).await?;
        Ok(writer)
    }

    /// Adds a section. Only for a file that has them.
    pub(crate) async fn section(&mut self, section: &Section) -> io::Result<()> {
        let bytes = codec::encode(section);
        self.put(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_le_bytes()).await?;
        self.put(&bytes).await
    }

    /// Adds a piece of a partition's snapshot. It must not be empty, and must be valid as far as it goes.
    pub(super) async fn piece(&mut self, partition: PartitionId, piece: Vec<u8>) -> io::Result<()> {
        if self.has_sections {
            return self.section(&Section::Piece(partition, piece)).await;
        }
        self.put(&(piece.len() as u64).to_le_bytes()).await?;
        self.put(&piece).await
    }

    /// Takes back what was written of the partition.
    pub(super) async fn begin_again(&mut self, partition: PartitionId) -> io::Result<()> {
        if self.has_sections {
            self.section(&Section::Again(partition)).await
        } else {
            self.put(&AGAIN.to_le_bytes()).await
        }
    }

    pub(super) async fn end_snapshot(&mut self) -> io::Result<()> {
        if self.has_sections { Ok(()) } else { self.put(&END.to_le_bytes()).await }
    }

    /// Bytes written so far.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Ends the file. Returns its length in bytes.
    pub(crate) async fn end(mut self) -> io::Result<u64> {
        if self.has_sections {
            self.put(&0_u32.to_le_bytes()).await?;
        }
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

/// Reads a backup: [`verify`](Self::verify) it, then read it partition by partition, as often as needed.
pub(crate) struct Reader<'a, R> {
    inner: &'a mut R,
    /// Where the backup begins in the file, and how far it is read from there.
    begin: u64,
    position: u64,
    /// `None`: the checksum is verified.
    hash: Option<Sha256>,
    format: u16,
    header: Header,
    /// The position after the header.
    body: u64,
    pub(crate) index: Index,
    next: u32,
    completion: Completion,
}

impl<'a, R: AsyncRead + AsyncSeek + Unpin> Reader<'a, R> {
    pub(crate) async fn begin(inner: &'a mut R) -> Result<Self, FileError> {
        let mut reader = Self {
            begin: inner.stream_position().await?,
            inner,
            position: MAGIC.len() as u64,
            hash: Some(Sha256::new_with_prefix(MAGIC)),
            format: FORMAT,
            header: Header { swarm: SwarmId(0), name: String::new(), partitions: 0 },
            body: 0,
            index: Index::default(),
            next: 0,
            completion: Completion::default(),
        };
        let mut magic = Vec::new();
        (&mut *reader.inner).take(MAGIC.len() as u64).read_to_end(&mut magic).await?;
        if magic != MAGIC {
            return Err(FileError::NotABackup);
        }
        reader.format = u16::from_le_bytes(reader.array().await?);
        if !(FORMAT_WITHOUT_PIECES..=FORMAT).contains(&reader.format) {
            return Err(FileError::Format(reader.format));
        }
        let length = u32::from_le_bytes(reader.array().await?);
        if length > MAX_HEADER_BYTES {
            return Err(FileError::Damaged("its header is too long"));
        }
        let header = reader.take(u64::from(length)).await?;
        reader.header =
            codec::decode(&header).map_err(|_| FileError::Damaged("its header cannot be read"))?;
        if PartitionCount::new(reader.header.partitions).is_err() {
            return Err(FileError::Damaged("its number of partitions is impossible"));
        }
        reader.body = reader.position;
        Ok(reader)
    }

    pub(super) fn header(&self) -> &Header {
        &self.header
    }

    /// Reads the whole file, and shows each partition to `look`. Returns the file's checksum. Calls `progress` with the
    /// bytes that are verified.
    pub(super) async fn verify(
        &mut self,
        mut look: impl FnMut(&StateMachine),
        mut progress: impl FnMut(u64),
    ) -> Result<[u8; CHECKSUM_BYTES], FileError> {
        // Commands are applied only when they are known to be what was written.
        let mut checksum = None;
        if self.format > FORMAT_WITHOUT_SECTIONS {
            self.make_index(&mut progress).await?;
            checksum = Some(self.end().await?);
        }
        while let Some(state) = self.next().await? {
            look(&state);
            if checksum.is_none() {
                progress(self.position);
            }
        }
        let checksum = match checksum {
            Some(checksum) => checksum,
            None => self.end().await?,
        };
        (self.next, self.completion) = (0, Completion::default());
        self.seek(self.body).await?;
        Ok(checksum)
    }

    async fn make_index(&mut self, mut progress: impl FnMut(u64)) -> Result<(), FileError> {
        self.index.partitions.resize_with(self.header.partitions as usize, PartitionIndex::default);
        let mut dataset = None;
        for _ in 0..MAX_SECTIONS {
            let at = self.position;
            let Some(section) = self.section().await? else { return Ok(()) };
            match section {
                Section::Again(partition) => *self.index.of(partition)? = PartitionIndex::default(),
                Section::Piece(partition, _) => self.index.of(partition)?.pieces.push(at),
                Section::Log(partition, _) => self.index.of(partition)?.log.push(at),
                Section::Cut(partition, cut) => self.index.of(partition)?.cut = Some(cut),
                Section::Dataset(..) => dataset = Some(at),
                Section::Block(_) => {}
                Section::Depth(depth) => self.index.depth = depth,
                Section::EndOfDataset => self.index.datasets.extend(dataset.take()),
            }
            progress(self.position);
        }
        Err(FileError::Damaged("it has too many sections"))
    }

    /// The next partition; `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<StateMachine>, FileError> {
        if self.next == self.header.partitions {
            return Ok(None);
        }
        // Along the ring, so that a home comes before its participants.
        let division = Division::of(self.header.partitions, self.index.depth);
        let partition =
            division.and_then(|all| all.numbered(PartitionId(self.next))).ok_or(NOT_AS_WRITTEN)?.id();
        self.next += 1;
        if self.format > FORMAT_WITHOUT_SECTIONS {
            self.at_cut(partition).await
        } else {
            self.snapshot().await
        }
        .map(Some)
    }

    async fn at_cut(&mut self, partition: PartitionId) -> Result<StateMachine, FileError> {
        let PartitionIndex { pieces, log, cut } = self.index.of(partition)?.clone();
        let cut = cut.ok_or(NOT_AS_WRITTEN)?;
        let mut restoring = Restoring::default();
        for at in pieces {
            let Some(Section::Piece(_, piece)) = self.section_at(at).await? else {
                return Err(NOT_AS_WRITTEN);
            };
            restoring.push(&piece).map_err(|_| NOT_AS_WRITTEN)?;
        }
        let mut state = restoring.finish().map_err(|_| NOT_AS_WRITTEN)?;
        for at in log {
            let Some(Section::Log(_, commands)) = self.section_at(at).await? else {
                return Err(NOT_AS_WRITTEN);
            };
            state.follow(&commands, cut).map_err(|_| NOT_AS_WRITTEN)?;
        }
        self.completion.complete(partition, &mut state, cut);
        Ok(state)
    }

    /// The next partition of a file without sections.
    async fn snapshot(&mut self) -> Result<StateMachine, FileError> {
        let mut restoring = Restoring::default();
        loop {
            match u64::from_le_bytes(self.array().await?) {
                END => break,
                AGAIN => restoring = Restoring::default(),
                length => {
                    for read in (0..length).step_by(MAX_PIECE_BYTES) {
                        let piece = self.take((length - read).min(MAX_PIECE_BYTES as u64)).await?;
                        restoring.push(&piece).map_err(|_| NOT_AS_WRITTEN)?;
                    }
                }
            }
            if self.format == FORMAT_WITHOUT_PIECES {
                break;
            }
        }
        restoring.finish().map_err(|_| NOT_AS_WRITTEN)
    }

    pub(crate) async fn section_at(&mut self, at: u64) -> Result<Option<Section>, FileError> {
        self.seek(at).await?;
        self.section().await
    }

    /// The next section; `None` after the last.
    pub(crate) async fn section(&mut self) -> Result<Option<Section>, FileError> {
        let length = u32::from_le_bytes(self.array().await?);
        if length as usize > codec::MAX_MESSAGE_BYTES {
            return Err(FileError::Damaged("a section is too long"));
        }
        let bytes = self.take(u64::from(length)).await?;
        let section = (length > 0).then(|| codec::decode(&bytes)).transpose();
        section.map_err(|_| FileError::Damaged("a section cannot be read"))
    }

    async fn seek(&mut self, position: u64) -> io::Result<()> {
        if position != self.position {
            self.inner.seek(SeekFrom::Start(self.begin + position)).await?;
            self.position = position;
        }
        Ok(())
    }

    /// Verifies, at the end, that the whole file is what was written. Returns its checksum.
    async fn end(&mut self) -> Result<[u8; CHECKSUM_BYTES], FileError> {
        let expected: [u8; CHECKSUM_BYTES] = self.hash.take().unwrap_or_default().finalize().into();
        let found: [u8; CHECKSUM_BYTES] = self.array().await?;
        if found != expected {
            return Err(FileError::Damaged("its checksum is wrong"));
        }
        let mut rest = Vec::new();
        (&mut *self.inner).take(1).read_to_end(&mut rest).await?;
        if !rest.is_empty() {
            return Err(FileError::Damaged("something follows its end"));
        }
        Ok(expected)
    }

    async fn array<const N: usize>(&mut self) -> Result<[u8; N], FileError> {
        let bytes = self.take(N as u64).await?;
        bytes.try_into().map_err(|_| FileError::Damaged("it is cut short"))
    }

    async fn take(&mut self, length: u64) -> Result<Vec<u8>, FileError> {
        let mut bytes = Vec::new();
        (&mut *self.inner).take(length).read_to_end(&mut bytes).await?;
        if bytes.len() as u64 != length {
            return Err(FileError::Damaged("it is cut short"));
        }
        if let Some(hash) = &mut self.hash {
            hash.update(&bytes);
        }
        self.position += length;
        Ok(bytes)
    }
}
