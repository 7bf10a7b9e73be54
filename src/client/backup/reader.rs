//! Reads a backup of any format: first all of it, for its checksum and an index, then partition by partition.

use std::collections::VecDeque;
use std::io::{self, SeekFrom};
use std::ops::Range;

use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncSeek, AsyncSeekExt};

use super::cut::Completion;
use super::file::{
    AGAIN, BackupContents, BackupMethod, END, FORMAT, FORMAT_WITH_ORIGIN, FORMAT_WITH_TICKETS,
    FORMAT_WITHOUT_PIECES, FORMAT_WITHOUT_SECTIONS, FileError, Header, MAGIC, Section,
};
use super::original::{Original, Preamble};
use roundtable_core::codec;
use roundtable_core::id::{PartitionId, SwarmId};
use roundtable_core::vec_map::VecMap;
use roundtable_ring::{Division, MAX_PARTITIONS, PartitionCount, Span};
use roundtable_state_machine::{Excerpt, Restoring, StateMachine};
use roundtable_wire::MAX_PIECE_BYTES;

/// Longest header, in bytes.
const MAX_HEADER_BYTES: u32 = 4096;
const CHECKSUM_BYTES: usize = 32;
/// The most sections of a file: enough for terabytes.
const MAX_SECTIONS: usize = 1 << 24;
/// What a damaged partition, or a section in the wrong place, is reported as.
const NOT_AS_WRITTEN: FileError = FileError::Damaged("a partition is not what was written");
const TOO_MANY_SECTIONS: FileError = FileError::Damaged("it has too many sections");

/// Where the parts of a file are, counted from its first byte.
#[derive(Debug, Default)]
pub struct Index {
    partitions: VecMap<PartitionId, PartitionIndex>,
    depth: u8,
    /// The first section of each complete dataset.
    pub datasets: Vec<u64>,
    pub(super) preamble: Preamble,
}

#[derive(Debug, Clone, Default)]
struct PartitionIndex {
    pieces: VecDeque<Range<u64>>,
    log: Vec<Range<u64>>,
    cut: Option<u64>,
}

impl Index {
    fn of(&mut self, partition: PartitionId) -> Result<&mut PartitionIndex, FileError> {
        if partition.0 < MAX_PARTITIONS {
            Ok(self.partitions.entry(partition).or_default())
        } else {
            Err(NOT_AS_WRITTEN)
        }
    }
}

/// A partition in the second pass of its [`Excerpt`].
struct SecondPass {
    excerpt: Excerpt,
    end: StateMachine,
    restoring: Restoring,
    pieces: VecDeque<Range<u64>>,
}

/// Reads a backup: [`verify`](Self::verify) it, then read it partition by partition, as often as needed.
#[expect(missing_debug_implementations, reason = "only the other crates of the workspace use it")]
pub struct BackupReader<'a, R> {
    inner: &'a mut R,
    /// Where the backup begins in the file, and how far it is read from there.
    begin: u64,
    position: u64,
    /// `None`: the checksum is verified.
    hash: Option<Sha256>,
    format: u16,
    header: Header,
    contents: BackupContents,
    pub index: Index,
    next: usize,
    second_pass: Option<Box<SecondPass>>,
    completion: Completion,
}

impl<'a, R: AsyncRead + AsyncSeek + Unpin> BackupReader<'a, R> {
    pub async fn begin(inner: &'a mut R) -> Result<Self, FileError> {
        let mut reader = Self {
            begin: inner.stream_position().await?,
            inner,
            position: MAGIC.len() as u64,
            hash: Some(Sha256::new_with_prefix(MAGIC)),
            format: FORMAT,
            header: Header { swarm: SwarmId(0), name: String::new(), partitions: 0 },
            contents: BackupContents {
                taken_ms: None,
                method: BackupMethod::Snapshots,
                order: Vec::new(),
                missing: Vec::new(),
            },
            second_pass: None,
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
        if !(FORMAT_WITHOUT_PIECES..=FORMAT_WITH_ORIGIN).contains(&reader.format) {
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

    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The swarm that has made the backup. Known when the file is verified.
    pub(crate) fn original(&self) -> Original {
        Original::of(&self.header, &self.index.preamble)
    }

    /// The swarm that has made the backup, if the file is sound. Reads only the file's beginning.
    pub async fn claimed_original(mut self) -> Result<Original, FileError> {
        for _ in FORMAT_WITH_TICKETS..=self.format {
            match self.section().await? {
                Some(Section::Tickets(tickets)) => self.index.preamble.tickets = Some(tickets),
                Some(Section::Origin(origin)) => self.index.preamble.origin = Some(origin),
                _ => {}
            }
        }
        Ok(self.original())
    }

    /// Known when the file is verified.
    pub fn contents(&self) -> &BackupContents {
        &self.contents
    }

    /// Reads the whole file, and returns its checksum. Calls `progress` with the bytes that it has read.
    pub async fn verify(&mut self, progress: impl FnMut(u64)) -> Result<[u8; CHECKSUM_BYTES], FileError> {
        if self.format > FORMAT_WITHOUT_SECTIONS {
            self.contents.method = BackupMethod::Causes;
            self.index_sections(progress).await?;
        } else {
            self.index_snapshots(progress).await?;
        }
        let checksum = self.end().await?;
        if self.contents.order.is_empty() {
            let division =
                Division::of(self.header.partitions, self.index.depth).filter(|_| self.format < FORMAT);
            self.contents.order = division.ok_or(NOT_AS_WRITTEN)?.spans().map(Span::id).collect();
        }
        Ok(checksum)
    }

    /// [`verify`](Self::verify), which returns the id by which a restore knows the backup.
    pub async fn identify(&mut self, progress: impl FnMut(u64)) -> Result<u128, FileError> {
        let checksum = self.verify(progress).await?;
        Ok(u128::from_le_bytes(std::array::from_fn(|at| checksum[at])))
    }

    /// What [`identify`](Self::identify) returns if the file is sound. Reads only the checksum at its end.
    pub async fn claimed_id(mut self) -> Result<u128, FileError> {
        let end = self.inner.seek(SeekFrom::End(0)).await?;
        self.inner.seek(SeekFrom::Start(end.saturating_sub(CHECKSUM_BYTES as u64))).await?;
        self.array().await.map(u128::from_le_bytes)
    }

    async fn index_sections(&mut self, mut progress: impl FnMut(u64)) -> Result<(), FileError> {
        let mut dataset = None;
        for _ in 0..MAX_SECTIONS {
            let at = self.position;
            let Some(section) = self.section().await? else { return Ok(()) };
            // A section ends with its bytes.
            let extent = |bytes: &[u8]| self.position - bytes.len() as u64..self.position;
            match section {
                Section::Again(partition) => *self.index.of(partition)? = PartitionIndex::default(),
                Section::Piece(partition, piece) => {
                    self.index.of(partition)?.pieces.push_back(extent(&piece));
                }
                Section::Log(partition, commands) => self.index.of(partition)?.log.push(extent(&commands)),
                Section::Cut(partition, cut) => self.index.of(partition)?.cut = Some(cut),
                Section::Dataset(..) => dataset = Some(at),
                Section::Block(_) => {}
                Section::Depth(depth) => self.index.depth = depth,
                Section::EndOfDataset => self.index.datasets.extend(dataset.take()),
                Section::Contents(contents) => self.contents = contents,
                Section::Tickets(tickets) => self.index.preamble.tickets = Some(tickets),
                Section::Origin(origin) => self.index.preamble.origin = Some(origin),
            }
            progress(self.position);
        }
        Err(TOO_MANY_SECTIONS)
    }

    async fn index_snapshots(&mut self, mut progress: impl FnMut(u64)) -> Result<(), FileError> {
        let mut partition = PartitionId(0);
        for _ in 0..MAX_SECTIONS {
            match u64::from_le_bytes(self.array().await?) {
                END => partition.0 += 1,
                AGAIN => self.index.of(partition)?.pieces.clear(),
                length => {
                    for read in (0..length).step_by(MAX_PIECE_BYTES) {
                        let at = self.position;
                        self.take((length - read).min(MAX_PIECE_BYTES as u64)).await?;
                        self.index.of(partition)?.pieces.push_back(at..self.position);
                        progress(self.position);
                    }
                    partition.0 += u32::from(self.format == FORMAT_WITHOUT_PIECES);
                }
            }
            if partition.0 == self.header.partitions {
                return Ok(());
            }
        }
        Err(TOO_MANY_SECTIONS)
    }

    /// Goes back to the first partition.
    pub(super) fn rewind(&mut self) {
        self.next = 0;
        self.completion = Completion::default();
        self.second_pass = None;
    }

    fn next_partition(&mut self) -> Option<(PartitionId, PartitionIndex)> {
        let partition = *self.contents.order.get(self.next)?;
        self.next += 1;
        Some((partition, self.index.partitions.get(&partition).cloned().unwrap_or_default()))
    }

    /// The next partition; `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<StateMachine>, FileError> {
        let Some((partition, index)) = self.next_partition() else { return Ok(None) };
        let state = self.snapshot(&index, None).await?;
        self.at_cut(partition, &index, state).await.map(Some)
    }

    /// A state with the next few keys that have a prefix; `None` after the last. Needs memory for one collection, and
    /// for the keys of one partition that were written during the backup.
    pub async fn next_keys(&mut self, prefix: &[u8]) -> Result<Option<StateMachine>, FileError> {
        if let Some(mut pass) = self.second_pass.take()
            && let Some(piece) = pass.pieces.pop_front()
        {
            pass.restoring.push(&self.bytes_at(&piece).await?).map_err(|_| NOT_AS_WRITTEN)?;
            let keys = pass.excerpt.unchanged(&mut pass.restoring, &pass.end, prefix);
            self.second_pass = Some(pass);
            return Ok(Some(keys));
        }
        let Some((partition, index)) = self.next_partition() else { return Ok(None) };
        let mut excerpt = Excerpt::default();
        for page in &index.log {
            excerpt.note(&self.bytes_at(page).await?).map_err(|_| NOT_AS_WRITTEN)?;
        }
        let state = loop {
            let state = self.snapshot(&index, Some(&mut excerpt)).await?;
            if let Some(state) = excerpt.fill(state) {
                break state;
            }
        };
        let end = self.at_cut(partition, &index, state).await?;
        let keys = Excerpt::changed(&end, prefix);
        self.second_pass = Some(Box::new(SecondPass {
            excerpt,
            end,
            restoring: Restoring::default(),
            pieces: index.pieces,
        }));
        Ok(Some(keys))
    }

    async fn snapshot(
        &mut self,
        index: &PartitionIndex,
        mut excerpt: Option<&mut Excerpt>,
    ) -> Result<StateMachine, FileError> {
        let mut restoring = Restoring::default();
        for piece in &index.pieces {
            restoring.push(&self.bytes_at(piece).await?).map_err(|_| NOT_AS_WRITTEN)?;
            if let Some(excerpt) = &mut excerpt {
                excerpt.collect(&mut restoring);
            }
        }
        restoring.finish().map_err(|_| NOT_AS_WRITTEN)
    }

    async fn at_cut(
        &mut self,
        partition: PartitionId,
        index: &PartitionIndex,
        mut state: StateMachine,
    ) -> Result<StateMachine, FileError> {
        let cut = match self.contents.method {
            BackupMethod::Snapshots => {
                state.finish_decided();
                return Ok(state);
            }
            BackupMethod::Stale => state.applied(),
            BackupMethod::Causes | BackupMethod::Moment => index.cut.ok_or(NOT_AS_WRITTEN)?,
        };
        for page in &index.log {
            state.follow(&self.bytes_at(page).await?, cut).map_err(|_| NOT_AS_WRITTEN)?;
        }
        self.completion.complete(partition, &mut state, cut);
        Ok(state)
    }

    async fn bytes_at(&mut self, extent: &Range<u64>) -> Result<Vec<u8>, FileError> {
        self.seek(extent.start).await?;
        self.take(extent.end - extent.start).await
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
