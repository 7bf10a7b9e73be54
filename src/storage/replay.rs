//! Replays the log when a store is opened, and finds damage.
//!
//! **Problem.** A crash may leave a half-written record at the end of the log; a bad disk may change bytes anywhere.
//! The first is normal and loses no acknowledged write. The second must be detected, and the store must know which
//! replicas lost data: those must not take part in their groups, and all others must continue.
//!
//! **Method.** A record is written only when the previous one is on disk. So a bad record is torn only if no valid
//! record follows. If one does, the bytes between them are damaged, and the sequence numbers of the two tell how many
//! data records were lost. From then on all replicas are *in doubt*, until a record has the number of earlier writes of
//! their partition: if that number matches, the partition lost nothing. A *summary* has this number for all partitions,
//! and everything about the replicas except their entries and snapshots. It restores a replica that lost data, but the
//! entries up to there remain *unproven*, and placeholders stand for the missing ones. If a later snapshot covers them
//! all, nothing is lost; otherwise the replica is damaged.
//!
//! **Memory.** Most entries are freed as soon as they are applied, while the state machine grows and stays. Entries
//! allocated one by one would leave gaps between long-lived data. So they are in a few large [`Arena`]s, which an
//! allocator maps one by one and returns to the system whole.

use std::collections::BTreeSet;
use std::fmt;

use bytes::{Bytes, BytesMut};

use super::end::LogEnd;
use super::format::{
    self, ALIGN_BYTES, Data, End, LogRecord, LoggedWrite, RecordKind, ReplicaOutline, Summary,
};
use super::index::SegmentIndex;
use roundtable_core::id::PartitionId;
use roundtable_core::vec_map::VecMap;
use roundtable_replication::{Stored, StoredReplica, StoredSnapshot, Write};
use roundtable_wire::raft::LogEntry;

/// Something unexpected in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Finding {
    /// The last record is unfinished: the process or the machine stopped while writing it. It was never reported as
    /// persisted, and is cut off.
    Torn {
        /// The segment.
        segment: u64,
        /// Its offset, in bytes.
        offset: u64,
    },
    /// Bytes in the middle of the log have changed.
    Corrupt {
        /// The segment.
        segment: u64,
        /// Where the damage begins, in bytes.
        offset: u64,
        /// Number of lost data records.
        lost: u64,
    },
    /// Invalid bytes between two records, but no data is missing. Causes: an interrupted write, a damaged summary, or
    /// changed padding.
    Debris {
        /// The segment.
        segment: u64,
        /// Their offset, in bytes.
        offset: u64,
    },
    /// A whole segment is missing or unreadable.
    Missing {
        /// The missing segment.
        segment: u64,
    },
    /// The disk cannot read a part of a file, which then counts as zeros.
    Unreadable {
        /// The file.
        file: String,
        /// Its offset, in bytes.
        offset: u64,
    },
    /// The snapshot of a replica is missing or damaged.
    State {
        /// The partition.
        partition: PartitionId,
        /// The file.
        file: String,
    },
    /// A replica may have lost acknowledged data: it is [`damaged`](StoredReplica::damaged).
    Damaged {
        /// The partition.
        partition: PartitionId,
    },
    /// The log is shorter than it was at the last start or orderly stop.
    Short {
        /// Number of lost data records.
        lost: u64,
    },
    /// The file that says how far the log goes is missing or damaged, so no replica is proven intact.
    EndUnknown,
}

impl Finding {
    /// Whether no acknowledged data is lost.
    pub fn is_harmless(&self) -> bool {
        matches!(self, Self::Torn { .. } | Self::Debris { .. })
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Torn { segment, offset } => {
                write!(f, "log segment {segment}: the record at {offset} was not finished and is cut off")
            }
            Self::Corrupt { segment, offset, lost } => {
                write!(f, "log segment {segment}: damaged at {offset}; records lost: {lost}")
            }
            Self::Debris { segment, offset } => {
                write!(f, "log segment {segment}: invalid bytes at {offset}; no data is missing")
            }
            Self::Short { lost } => {
                write!(f, "the log has lost its end, as after an interrupted copy; records lost: {lost}")
            }
            Self::EndUnknown => {
                write!(f, "the file `end` is missing or damaged, so the log may be incomplete")
            }
            Self::Missing { segment } => write!(f, "log segment {segment} is missing or unreadable"),
            Self::Unreadable { file, offset } => write!(f, "{file}: the disk cannot read it at {offset}"),
            Self::State { partition, file } => {
                write!(f, "the snapshot of partition {partition} in {file} is missing or damaged")
            }
            Self::Damaged { partition } => {
                write!(f, "the replica of partition {partition} has lost data and must be rebuilt")
            }
        }
    }
}

/// Whether the list of replicas is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReplicaList {
    Known,
    /// Records were lost, perhaps with a replica added or removed.
    InDoubt,
    /// A replica was added or removed in a lost record.
    Lost,
}

/// The result of the segments read so far.
#[derive(Debug)]
pub(super) struct Replay {
    pub(super) stored: Stored,
    pub(super) index: SegmentIndex,
    pub(super) findings: Vec<Finding>,
    /// Number of the next data record; `None` before the first record.
    expected: Option<u64>,
    table: ReplicaList,
    /// Replicas that may have lost data.
    doubt: BTreeSet<PartitionId>,
    /// The segment that must follow.
    next_segment: Option<u64>,
    /// The last segment with a valid record, and the end of its last one.
    last_valid: Option<(u64, u64)>,
    /// For each replica that lost data, the index up to which its entries may be outdated.
    unproven: VecMap<PartitionId, u64>,
    arena: Arena,
}

/// Size of an arena: larger than any block that an allocator keeps for itself (glibc: 32 MiB). Its unused part is never
/// touched and takes no memory.
const ARENA_BYTES: usize = 64 * 1024 * 1024;

/// A buffer that holds many entries back to back. It lives as long as any of them.
#[derive(Debug, Default)]
struct Arena(BytesMut);

impl Arena {
    fn keep(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.is_empty() {
            return Bytes::new();
        }
        if self.0.capacity() < bytes.len() {
            self.0 = BytesMut::with_capacity(ARENA_BYTES.max(bytes.len()));
        }
        self.0.extend_from_slice(bytes);
        self.0.split().freeze()
    }
}

/// The valid part of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SegmentScan {
    /// End of its last valid record; `None`: there is none.
    pub(super) end: Option<u64>,
    /// Whether it says that another segment follows.
    pub(super) continued: bool,
    /// Whether it begins with a valid summary, so that it can be read without earlier segments.
    pub(super) has_summary: bool,
}

impl Replay {
    pub(super) fn new() -> Self {
        Self {
            stored: Stored::default(),
            index: SegmentIndex::default(),
            findings: Vec::new(),
            expected: None,
            table: ReplicaList::InDoubt,
            doubt: BTreeSet::new(),
            next_segment: None,
            last_valid: None,
            unproven: VecMap::new(),
            arena: Arena::default(),
        }
    }

    /// Number of the next data record.
    pub(super) fn next_sequence(&self) -> Option<u64> {
        self.expected
    }

    /// Replays the next segment, in order.
    pub(super) fn segment(&mut self, number: u64, mark: u64, bytes: &[u8]) -> SegmentScan {
        let mut read = SegmentScan { end: None, continued: false, has_summary: false };
        // `at` is the end of the last valid record, `next` the end of its padding.
        let mut at = 0;
        let mut next = 0;
        while !read.continued {
            let Some((found, record)) = format::next_record(bytes, at, mark) else { break };
            if read.end.is_none() {
                self.enter_segment(number);
                read.has_summary = found == 0 && record.kind == RecordKind::Summary;
            }
            let lost = self.expected.map_or(0, |expected| record.sequence.saturating_sub(expected));
            self.record(&record, number);
            if lost > 0 {
                let (segment, offset) = self.last_valid.unwrap_or((number, 0));
                self.findings.push(Finding::Corrupt { segment, offset, lost });
            } else if bytes[at..found].iter().any(|byte| *byte != 0) {
                self.findings.push(Finding::Debris { segment: number, offset: at as u64 });
            }
            read.continued = record.kind == RecordKind::End;
            at = record.end;
            next = at.next_multiple_of(ALIGN_BYTES);
            read.end = Some(next as u64);
            self.last_valid = Some((number, next as u64));
        }
        if !read.continued && read.end.is_some() && bytes[next..].starts_with(&mark.to_le_bytes()) {
            self.findings.push(Finding::Torn { segment: number, offset: next as u64 });
        }
        read
    }

    /// Handles the first valid record of another segment.
    fn enter_segment(&mut self, segment: u64) {
        if let Some(next_segment) = self.next_segment.take().filter(|next_segment| *next_segment != segment) {
            self.findings.push(Finding::Missing { segment: next_segment });
        }
        // What looked torn at the end of the previous segment is the note that this one has begun. It adds nothing,
        // unless data records are missing.
        self.findings.pop_if(|finding| matches!(finding, Finding::Torn { .. }));
    }

    fn record(&mut self, record: &LogRecord<'_>, segment: u64) {
        if self.expected.is_some_and(|expected| record.sequence < expected) {
            // This version never writes such a record.
            return;
        }
        if self.expected != Some(record.sequence) {
            self.doubt = self.stored.replicas.keys().copied().collect();
            if self.table == ReplicaList::Known {
                self.table = ReplicaList::InDoubt;
            }
        }
        self.expected = Some(record.sequence);
        match record.kind {
            RecordKind::Data => {
                if let Some(data) = format::decode::<Data<'_>>(record.body) {
                    self.expected = Some(record.sequence + 1);
                    self.data(&data, segment);
                }
            }
            RecordKind::Summary => {
                if let Some(summary) = format::decode::<Summary>(record.body) {
                    self.summary(&summary);
                }
            }
            RecordKind::End => self.next_segment = format::decode::<End>(record.body).map(|end| end.next),
        }
    }

    fn data(&mut self, data: &Data<'_>, segment: u64) {
        if let Some(summary) = &data.summary {
            self.summary(summary);
        }
        self.table = match self.table {
            ReplicaList::Known | ReplicaList::InDoubt if data.table == self.index.summary.table => {
                ReplicaList::Known
            }
            _ => ReplicaList::Lost,
        };
        let mut lost = Vec::new();
        for (&partition, &count) in &data.counts {
            self.doubt.remove(&partition);
            if count != self.index.count(partition) {
                self.index.summary.counts.insert(partition, count);
                lost.push(partition);
            }
        }
        for item in &data.writes {
            let partition = item.partition();
            let before = self.stored.replicas.get(&partition).map(|replica| replica.replica);
            // `apply` marks the replica as damaged if the write leaves a gap.
            let _gap = self.stored.apply(to_write(item, &mut self.arena));
            self.index.apply(item, segment);
            if self.stored.replicas.get(&partition).map(|replica| replica.replica) != before {
                self.unproven.remove(&partition);
            } else if let LoggedWrite::Append { first, .. } = item
                && let Some(unproven) = self.unproven.get_mut(&partition)
            {
                *unproven = (*unproven).min(first.saturating_sub(1));
            }
        }
        for partition in lost {
            self.mark_damaged(partition);
        }
    }

    pub(super) fn mark_damaged(&mut self, partition: PartitionId) {
        if let Some(replica) = self.stored.replicas.get_mut(&partition) {
            replica.damaged = true;
        }
        self.index.mark_damaged(partition);
    }

    fn summary(&mut self, summary: &Summary) {
        self.stored.replicas.retain(|partition, _| summary.replicas.contains_key(partition));
        self.stored.destroyed.clone_from(&summary.destroyed);
        let before = std::mem::take(&mut self.index.summary);
        for (&partition, outline) in &summary.replicas {
            let known = before.replicas.get(&partition);
            let proven = known.is_some_and(|known| known.or_damaged(outline.damaged) == *outline)
                && before.counts.get(&partition) == summary.counts.get(&partition);
            if proven {
                if let Some(replica) = self.stored.replicas.get_mut(&partition) {
                    replica.damaged = outline.damaged;
                }
            } else {
                let replica = from_outline(outline, self.stored.replicas.remove(&partition));
                self.stored.replicas.insert(partition, replica);
                self.index.forget_extents(partition);
                self.unproven.insert(partition, outline.last);
            }
        }
        self.index.retain(&summary.replicas);
        self.index.summary = summary.clone();
        self.doubt.clear();
        self.table = ReplicaList::Known;
    }

    /// Call after the last segment: whatever the log lacks up to its recorded end is damage, and no torn write.
    pub(super) fn reach(&mut self, end: &LogEnd) {
        if let Some(read) = self.expected.filter(|read| *read < end.sequence) {
            self.findings.pop_if(|finding| matches!(finding, Finding::Torn { .. }));
            self.findings.push(Finding::Short { lost: end.sequence - read });
            self.expected = Some(end.sequence);
            self.summary(&end.summary);
        }
    }

    /// Call after the last segment if the recorded end is lost.
    pub(super) fn doubt_end(&mut self) {
        self.doubt = self.stored.replicas.keys().copied().collect();
        if !self.doubt.is_empty() {
            self.findings.push(Finding::EndUnknown);
        }
    }

    /// Finishes the log, and marks the replicas that cannot be proven intact.
    ///
    /// # Errors
    /// If the list of replicas is lost.
    pub(super) fn finish(&mut self) -> Result<(), Forgotten> {
        if let Some(segment) = self.next_segment {
            self.findings.push(Finding::Missing { segment });
            return Err(Forgotten);
        }
        if self.table != ReplicaList::Known {
            return Err(Forgotten);
        }
        for partition in std::mem::take(&mut self.doubt) {
            self.mark_damaged(partition);
        }
        let lacking = |(partition, replica): (&PartitionId, &StoredReplica)| {
            let unproven = self.unproven.get(partition).is_some_and(|until| replica.first <= *until);
            (unproven || !replica.is_whole()).then_some(*partition)
        };
        let damaged: Vec<_> = self.stored.replicas.iter().filter_map(lacking).collect();
        for partition in damaged {
            self.mark_damaged(partition);
        }
        Ok(())
    }

    /// Call after reading the snapshots: removes from damaged replicas all entries that don't follow their snapshot.
    pub(super) fn strip_damaged(&mut self) {
        for (partition, replica) in &mut self.stored.replicas {
            if !replica.damaged {
                continue;
            }
            self.findings.push(Finding::Damaged { partition: *partition });
            let next = replica.state.as_ref().map_or(0, |state| state.index) + 1;
            let usable = replica.entries.iter().take_while(|entry| !is_placeholder(entry)).count();
            replica.entries.truncate(if replica.first == next { usable } else { 0 });
            replica.first = next;
        }
    }
}

/// The list of replicas is lost.
#[derive(Debug)]
pub(super) struct Forgotten;

/// Stands for a missing entry. Real entries never have term 0.
fn placeholder() -> LogEntry {
    LogEntry { term: 0, config: false, data: Bytes::new(), context: Bytes::new() }
}

fn is_placeholder(entry: &LogEntry) -> bool {
    entry.term == 0
}

/// Restores a replica from a summary, with those of its entries that were already read.
fn from_outline(outline: &ReplicaOutline, read: Option<StoredReplica>) -> StoredReplica {
    let mut read = read.filter(|read| read.replica == outline.replica);
    let entry = |index: u64| {
        let read = read.as_mut()?;
        let at = usize::try_from(index.checked_sub(read.first)?).ok()?;
        Some(std::mem::replace(read.entries.get_mut(at)?, placeholder()))
    };
    StoredReplica {
        replica: outline.replica,
        hard_state: outline.hard_state(),
        state: outline.state.map(|file| unread(file.index, file.term)),
        first: outline.first,
        entries: (outline.first..=outline.last)
            .map(entry)
            .map(|entry| entry.unwrap_or_else(placeholder))
            .collect(),
        damaged: outline.damaged,
    }
}

/// A snapshot whose file is read after the log.
fn unread(index: u64, term: u64) -> StoredSnapshot {
    StoredSnapshot { index, term, header: Vec::new(), data: Vec::new() }
}

fn to_write(item: &LoggedWrite<'_>, arena: &mut Arena) -> Write {
    match item {
        LoggedWrite::Append { partition, replica, first, entries } => Write::Append {
            partition: *partition,
            replica: *replica,
            first: *first,
            entries: entries.iter().map(|entry| entry.kept(|bytes| arena.keep(bytes))).collect(),
        },
        LoggedWrite::HardState { partition, replica, term, vote, commit } => Write::HardState {
            partition: *partition,
            replica: *replica,
            state: roundtable_replication::HardState { term: *term, vote: *vote, commit: *commit },
        },
        LoggedWrite::State { partition, replica, replaces_log, file } => Write::State {
            partition: *partition,
            replica: *replica,
            replaces_log: *replaces_log,
            state: unread(file.index, file.term),
        },
        LoggedWrite::Destroy { partition, replica } => {
            Write::Destroy { partition: *partition, replica: *replica }
        }
    }
}
