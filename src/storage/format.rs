//! The file formats of a swarm's directory, described in `src/docs/storage.md`.

use std::collections::BTreeMap;
use std::io;

use bincode::config::{self, Configuration, Limit, LittleEndian, Varint};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::segment::WriteError;
use roundtable_core::id::{PartitionId, ReplicaId};
use roundtable_replication::{HardState, Write};
use roundtable_wire::raft::LogEntry;

/// Maximum length of a record's body. Up to this length (2^31 bits), CRC-32C finds every error of three bits.
pub(super) const MAX_BODY_BYTES: usize = 256 * 1024 * 1024;
/// Length of a record's header.
pub(super) const HEAD_BYTES: usize = 32;
/// Records begin at multiples of this.
pub(super) const ALIGN_BYTES: usize = 8;
/// First bytes of a snapshot file.
const STATE_MAGIC: [u8; 8] = *b"RTSTATE\x01";
/// Length of a snapshot file's header, without the description.
const STATE_HEAD_BYTES: usize = 32;

const CONFIG: Configuration<LittleEndian, Varint, Limit<MAX_BODY_BYTES>> =
    config::standard().with_limit::<MAX_BODY_BYTES>();

/// Kind of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordKind {
    /// The writes of one group commit. Has its own sequence number.
    Data = 1,
    /// Everything about the replicas except entries and snapshots. Has the sequence number of the next data record.
    Summary = 2,
    /// The segment is finished and the next one has begun. Has the sequence number of the next data record.
    End = 3,
}

/// A record in a segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct LogRecord<'a> {
    pub(super) kind: RecordKind,
    pub(super) sequence: u64,
    pub(super) body: &'a [u8],
    /// End of the body. Zeros follow up to the next aligned offset.
    pub(super) end: usize,
}

/// Distinguishes this segment's records from all other bytes: old records in a reused file, and records that a client
/// wrote into a value.
pub(super) fn mark(log: u64, segment: u64) -> u64 {
    // The finalizer of SplitMix64, so that the marks of consecutive segments are unrelated.
    let mut mixed = log ^ segment.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Replaces the contents of the buffer with a record. Fails if that is longer than [`MAX_BODY_BYTES`].
pub(super) fn encode<T: Serialize>(
    buffer: &mut Vec<u8>,
    mark: u64,
    sequence: u64,
    kind: RecordKind,
    body: &T,
) -> Result<(), WriteError> {
    let too_long = || WriteError::Failed(io::Error::other("a record of the log exceeds the maximum length"));
    buffer.clear();
    buffer.resize(HEAD_BYTES, 0);
    bincode::serde::encode_into_std_write(body, buffer, config::standard()).map_err(|_| too_long())?;
    let length = u32::try_from(buffer.len() - HEAD_BYTES).ok();
    let length = length.filter(|length| *length as usize <= MAX_BODY_BYTES).ok_or_else(too_long)?;
    let (head, rest) = buffer.split_at_mut(HEAD_BYTES);
    head[..8].copy_from_slice(&mark.to_le_bytes());
    head[8..16].copy_from_slice(&sequence.to_le_bytes());
    head[16..20].copy_from_slice(&length.to_le_bytes());
    head[20..24].copy_from_slice(&(kind as u32).to_le_bytes());
    head[24..28].copy_from_slice(&crc32c::crc32c(rest).to_le_bytes());
    let checksum = crc32c::crc32c(&head[..28]);
    head[28..].copy_from_slice(&checksum.to_le_bytes());
    buffer.resize(buffer.len().next_multiple_of(ALIGN_BYTES), 0);
    Ok(())
}

/// The record at an offset, if it is valid.
pub(super) fn record_at(segment: &[u8], at: usize, mark: u64) -> Option<LogRecord<'_>> {
    let (head, rest) = segment.get(at..)?.split_first_chunk::<HEAD_BYTES>()?;
    if head[..8] != mark.to_le_bytes() || crc32c::crc32c(&head[..28]) != u32_at(head, 28) {
        return None;
    }
    let kind = match u32_at(head, 20) {
        1 => RecordKind::Data,
        2 => RecordKind::Summary,
        3 => RecordKind::End,
        _ => return None,
    };
    let length = u32_at(head, 16) as usize;
    // A record without its final zeros was not finished.
    let body = rest.get(..length.next_multiple_of(ALIGN_BYTES))?.get(..length)?;
    if crc32c::crc32c(body) != u32_at(head, 24) {
        return None;
    }
    let sequence = u64::from_le_bytes(*head[8..].first_chunk()?);
    let end = at + HEAD_BYTES + length;
    Some(LogRecord { kind, sequence, body, end })
}

/// Finds the next valid record from an offset on, and returns where it begins.
pub(super) fn next_record(segment: &[u8], from: usize, mark: u64) -> Option<(usize, LogRecord<'_>)> {
    let wanted = mark.to_le_bytes();
    let mut at = from.next_multiple_of(ALIGN_BYTES);
    while let Some(word) = segment.get(at..at + ALIGN_BYTES) {
        if word == wanted
            && let Some(record) = record_at(segment, at, mark)
        {
            return Some((at, record));
        }
        at += ALIGN_BYTES;
    }
    None
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    bytes.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |word| u32::from_le_bytes(*word))
}

/// Decodes the body of a record.
pub(super) fn decode<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Option<T> {
    let (value, read) = bincode::serde::borrow_decode_from_slice(body, CONFIG).ok()?;
    (read == body.len()).then_some(value)
}

/// Body of [`RecordKind::Data`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Data<'a> {
    /// How often a replica had been added or removed before this record.
    pub(super) table: u64,
    /// For each partition in this record, the number of earlier writes.
    pub(super) counts: BTreeMap<PartitionId, u64>,
    /// Present in some records: the summary of everything before this record.
    pub(super) summary: Option<Summary>,
    /// The writes, in order.
    #[serde(borrow)]
    pub(super) writes: Vec<LoggedWrite<'a>>,
}

/// One write.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum LoggedWrite<'a> {
    Append {
        partition: PartitionId,
        replica: ReplicaId,
        first: u64,
        #[serde(borrow)]
        entries: Vec<LoggedEntry<'a>>,
    },
    HardState {
        partition: PartitionId,
        replica: ReplicaId,
        term: u64,
        vote: u64,
        commit: u64,
    },
    State {
        partition: PartitionId,
        replica: ReplicaId,
        replaces_log: bool,
        file: SnapshotFile,
    },
    Destroy {
        partition: PartitionId,
        replica: ReplicaId,
    },
}

/// A log entry.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LoggedEntry<'a> {
    term: u64,
    config: bool,
    #[serde(borrow, with = "serde_bytes")]
    data: &'a [u8],
    #[serde(borrow, with = "serde_bytes")]
    context: &'a [u8],
}

impl<'a> From<&'a LogEntry> for LoggedEntry<'a> {
    fn from(entry: &'a LogEntry) -> Self {
        Self { term: entry.term, config: entry.config, data: &entry.data, context: &entry.context }
    }
}

impl LoggedEntry<'_> {
    /// Converts it to the driver's type; `keep` copies its bytes.
    pub(super) fn kept(&self, mut keep: impl FnMut(&[u8]) -> Bytes) -> LogEntry {
        LogEntry { term: self.term, config: self.config, data: keep(self.data), context: keep(self.context) }
    }
}

impl<'a> LoggedWrite<'a> {
    /// The format of a write; `file` is the file of its snapshot. `None`: the write has a snapshot, but `file` is
    /// missing.
    pub(super) fn of(write: &'a Write, file: Option<SnapshotFile>) -> Option<Self> {
        Some(match write {
            Write::Append { partition, replica, first, entries } => Self::Append {
                partition: *partition,
                replica: *replica,
                first: *first,
                entries: entries.iter().map(LoggedEntry::from).collect(),
            },
            Write::HardState { partition, replica, state } => {
                let HardState { term, vote, commit } = *state;
                Self::HardState { partition: *partition, replica: *replica, term, vote, commit }
            }
            Write::State { partition, replica, replaces_log, .. }
            | Write::Saved { partition, replica, replaces_log, .. } => Self::State {
                partition: *partition,
                replica: *replica,
                replaces_log: *replaces_log,
                file: file?,
            },
            Write::Destroy { partition, replica } => {
                Self::Destroy { partition: *partition, replica: *replica }
            }
        })
    }

    pub(super) fn partition(&self) -> PartitionId {
        match self {
            Self::Append { partition, .. }
            | Self::HardState { partition, .. }
            | Self::State { partition, .. }
            | Self::Destroy { partition, .. } => *partition,
        }
    }
}

/// Identifies and verifies a snapshot file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SnapshotFile {
    /// Index and term of the last applied entry.
    pub(super) index: u64,
    pub(super) term: u64,
    /// So that two snapshots at one index have two files: the sequence number of the first record that names the file
    /// or, if the file was written beside the log, a random number.
    pub(super) sequence: u64,
    /// Length of the file.
    pub(super) bytes: u64,
    /// The checksum in its header, which covers the whole file.
    pub(super) checksum: u32,
}

impl SnapshotFile {
    /// Its name in the swarm's directory.
    pub(super) fn name(&self, partition: PartitionId, replica: ReplicaId) -> String {
        format!("{partition}-{}-{}-{}.state", replica.0, self.index, self.sequence)
    }
}

/// Body of [`RecordKind::Summary`]: everything about the replicas except entries and snapshots.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Summary {
    /// The log's id, as in the file `log`.
    pub(super) log: u64,
    /// How often a replica was added or removed.
    pub(super) table: u64,
    /// For each partition that ever had a replica here, the number of writes.
    pub(super) counts: BTreeMap<PartitionId, u64>,
    /// For each partition, the highest destroyed replica.
    pub(super) destroyed: BTreeMap<PartitionId, ReplicaId>,
    pub(super) replicas: BTreeMap<PartitionId, ReplicaOutline>,
}

/// A replica without its entries and its snapshot's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReplicaOutline {
    pub(super) replica: ReplicaId,
    pub(super) term: u64,
    pub(super) vote: u64,
    pub(super) commit: u64,
    pub(super) state: Option<SnapshotFile>,
    /// Index of the first stored entry; `last + 1` if there is none.
    pub(super) first: u64,
    pub(super) last: u64,
    /// Part of its data was lost.
    pub(super) damaged: bool,
}

impl ReplicaOutline {
    pub(super) fn new(replica: ReplicaId) -> Self {
        Self { replica, term: 0, vote: 0, commit: 0, state: None, first: 1, last: 0, damaged: false }
    }

    /// This outline, marked as damaged if `damaged` is true.
    pub(super) fn or_damaged(self, damaged: bool) -> Self {
        Self { damaged: self.damaged || damaged, ..self }
    }

    pub(super) fn hard_state(&self) -> HardState {
        HardState { term: self.term, vote: self.vote, commit: self.commit }
    }
}

/// Body of [`RecordKind::End`].
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct End {
    /// Number of the next segment.
    pub(super) next: u64,
}

/// Description in a snapshot file.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StateDescription<'a> {
    pub(super) partition: PartitionId,
    pub(super) replica: ReplicaId,
    pub(super) index: u64,
    pub(super) term: u64,
    #[serde(borrow, with = "serde_bytes")]
    pub(super) header: &'a [u8],
}

/// Encodes the description in a snapshot file.
pub(super) fn encode_description(description: &StateDescription<'_>) -> Vec<u8> {
    bincode::serde::encode_to_vec(description, config::standard()).expect("our own types encode")
}

/// Length of everything before the data in a snapshot file with this description.
pub(super) fn state_head_bytes(description: &[u8]) -> u64 {
    (STATE_HEAD_BYTES + description.len()) as u64
}

/// Everything before the data in a snapshot file, and the file's checksum. `bytes` and `data_checksum` are the length and
/// the CRC-32C of the data.
pub(super) fn state_head(description: &[u8], bytes: u64, data_checksum: u32) -> (Vec<u8>, u32) {
    let mut head = Vec::with_capacity(STATE_HEAD_BYTES + description.len());
    head.extend_from_slice(&STATE_MAGIC);
    head.extend_from_slice(&(description.len() as u64).to_le_bytes());
    head.extend_from_slice(&bytes.to_le_bytes());
    head.extend_from_slice(&data_checksum.to_le_bytes());
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&head), description);
    head.extend_from_slice(&checksum.to_le_bytes());
    head.extend_from_slice(description);
    (head, checksum)
}

/// Parses a snapshot file and returns where the data begins; `None` unless it is valid and the expected one.
pub(super) fn read_state<'a>(
    file: &'a [u8],
    expected: &SnapshotFile,
) -> Option<(StateDescription<'a>, usize)> {
    let (head, rest) = file.split_first_chunk::<STATE_HEAD_BYTES>()?;
    let described = usize::try_from(u64::from_le_bytes(*head[8..].first_chunk()?)).ok()?;
    let (described, data) = rest.split_at_checked(described)?;
    let length = u64::from_le_bytes(*head[16..].first_chunk()?);
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&head[..28]), described);
    let sound = head[..8] == STATE_MAGIC
        && checksum == u32_at(head, 28)
        && checksum == expected.checksum
        && data.len() as u64 == length
        && crc32c::crc32c(data) == u32_at(head, 24);
    if !sound {
        return None;
    }
    Some((decode(described)?, file.len() - data.len()))
}

/// First bytes of the small files, which are always replaced whole.
const FILE_MAGIC: [u8; 8] = *b"RTFILE\0\x01";
const FILE_HEAD_BYTES: usize = 12;

/// Adds the checksum to a small file's contents.
pub(super) fn wrap(contents: &[u8]) -> Vec<u8> {
    let mut file = Vec::with_capacity(FILE_HEAD_BYTES + contents.len());
    file.extend_from_slice(&FILE_MAGIC);
    file.extend_from_slice(&crc32c::crc32c(contents).to_le_bytes());
    file.extend_from_slice(contents);
    file
}

/// The contents of a small file, if it is valid.
pub(super) fn unwrap(file: &[u8]) -> Option<&[u8]> {
    let (head, contents) = file.split_first_chunk::<FILE_HEAD_BYTES>()?;
    (head[..8] == FILE_MAGIC && crc32c::crc32c(contents) == u32_at(head, 8)).then_some(contents)
}
