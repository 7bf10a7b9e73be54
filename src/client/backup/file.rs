//! The format of a backup file.
//!
//! ```text
//! "roundtable backup\n" | format u16 | length u32, header
//! of each partition, from the first to the last: any number of (length u64, piece of its snapshot), then END
//! SHA-256 over everything before
//! ```
//!
//! Pieces are written as they arrive, perhaps to a pipe. So [`AGAIN`] in the place of a length takes back those of a
//! snapshot that could not be fetched to its end.
//!
//! Little endian; the header is bincode of [`Header`]. Nothing follows the checksum. The reader treats the file as
//! hostile: it allocates memory for bytes that exist, not for a length that the file claims.

use std::io;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::codec;
use crate::id::{PartitionId, SwarmId};
use crate::ring::PartitionCount;
use crate::state_machine::{Restoring, StateMachine};
use crate::wire::MAX_PIECE_BYTES;

/// First bytes of every backup.
const MAGIC: &[u8; 18] = b"roundtable backup\n";
/// The format that this build writes.
const FORMAT: u16 = 2;
/// It also reads this one, in which each snapshot is one piece without [`END`].
const FORMAT_WITHOUT_PIECES: u16 = 1;
/// In the place of a length: the partition is complete.
const END: u64 = 0;
/// In the place of a length: the partition begins again.
const AGAIN: u64 = u64::MAX;
/// Longest header, in bytes.
const MAX_HEADER_BYTES: u32 = 4096;
const CHECKSUM_BYTES: usize = 32;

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
pub(super) struct Writer<'a, W> {
    inner: &'a mut W,
    hash: Sha256,
    bytes: u64,
}

impl<'a, W: AsyncWrite + Unpin> Writer<'a, W> {
    pub(super) async fn begin(inner: &'a mut W, header: &Header) -> io::Result<Self> {
        let mut writer = Self { inner, hash: Sha256::new(), bytes: 0 };
        let header = codec::encode(header);
        let length = u32::try_from(header.len()).map_err(io::Error::other)?;
        writer.put(MAGIC).await?;
        writer.put(&FORMAT.to_le_bytes()).await?;
        writer.put(&length.to_le_bytes()).await?;
        writer.put(&header).await?;
        Ok(writer)
    }

    /// Adds a piece of the current partition's snapshot. It must not be empty, and must be valid as far as it goes.
    pub(super) async fn piece(&mut self, piece: &[u8]) -> io::Result<()> {
        self.put(&(piece.len() as u64).to_le_bytes()).await?;
        self.put(piece).await
    }

    /// Takes back the pieces of the current partition.
    pub(super) async fn begin_again(&mut self) -> io::Result<()> {
        self.put(&AGAIN.to_le_bytes()).await
    }

    pub(super) async fn end_partition(&mut self) -> io::Result<()> {
        self.put(&END.to_le_bytes()).await
    }

    /// Ends the file. Returns its length in bytes.
    pub(super) async fn end(mut self) -> io::Result<u64> {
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

/// Reads a backup, partition by partition.
pub(super) struct Reader<'a, R> {
    inner: &'a mut R,
    hash: Sha256,
    format: u16,
    header: Header,
    next: u32,
}

impl<'a, R: AsyncRead + Unpin> Reader<'a, R> {
    pub(super) async fn begin(inner: &'a mut R) -> Result<Self, FileError> {
        let header = Header { swarm: SwarmId(0), name: String::new(), partitions: 0 };
        let mut reader = Self { inner, hash: Sha256::new(), format: FORMAT, header, next: 0 };
        let mut magic = Vec::new();
        (&mut *reader.inner).take(MAGIC.len() as u64).read_to_end(&mut magic).await?;
        if magic != MAGIC {
            return Err(FileError::NotABackup);
        }
        reader.hash.update(&magic);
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
        Ok(reader)
    }

    pub(super) fn header(&self) -> &Header {
        &self.header
    }

    /// The next partition and the bytes of its pieces; `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<(PartitionId, StateMachine, u64)>, FileError> {
        if self.next == self.header.partitions {
            return Ok(None);
        }
        let partition = PartitionId(self.next);
        self.next += 1;
        let damaged = |_| FileError::Damaged("a partition is not what was written");
        let (mut restoring, mut bytes) = (Restoring::default(), 0);
        loop {
            match u64::from_le_bytes(self.array().await?) {
                END => break,
                AGAIN => restoring = Restoring::default(),
                length => {
                    for read in (0..length).step_by(MAX_PIECE_BYTES) {
                        let piece = self.take((length - read).min(MAX_PIECE_BYTES as u64)).await?;
                        restoring.push(&piece).map_err(damaged)?;
                    }
                    bytes += length;
                }
            }
            if self.format == FORMAT_WITHOUT_PIECES {
                break;
            }
        }
        Ok(Some((partition, restoring.finish().map_err(damaged)?, bytes)))
    }

    /// Verifies, after the last partition, that the whole file is what was written. Returns its checksum.
    pub(super) async fn end(mut self) -> Result<[u8; CHECKSUM_BYTES], FileError> {
        let expected: [u8; CHECKSUM_BYTES] = std::mem::take(&mut self.hash).finalize().into();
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
        self.hash.update(&bytes);
        Ok(bytes)
    }
}
