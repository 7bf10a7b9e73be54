//! Writes the log of one swarm. Has one caller and no thread of its own.
//!
//! For each record:
//!
//! 1. The store's thread takes the waiting batches.
//! 2. It writes their snapshots to files, syncs and renames them, and syncs the directory.
//! 3. It writes one record and syncs it. Only then does the node answer.
//! 4. It deletes replaced snapshot files, and the oldest segments once snapshots cover all their entries.
//! 5. If the log exceeds [`StoreConfig::log_bytes`] and twice the size of the snapshots, it asks for new snapshots of
//!    the partitions that need the oldest segment.
//!
//! **Invariants.**
//!
//! 1. A record is written when all records before it are on disk, as are the snapshot files that it names.
//! 2. What was reported as written is on disk. What a valid record says was true when it was written.
//! 3. Each sound segment begins with a summary.
//! 4. Every entry of a sound replica above its snapshot is in a segment that is kept.
//! 5. The last snapshot file that a kept record names for a replica exists.
//! 6. A damaged replica is marked in every later summary until it is removed.
//!
//! **Large snapshots** would delay the writes of all other partitions, so another thread writes them. A batch refers to
//! such a file only when it is synced.
//!
//! The thread keeps a *reserve* of zeros written ahead of the log, because syncing a file that grows must wait for the
//! file system's journal.
//!
//! **Disk full.** The node reports a full disk as soon as it can't refill the reserve, and repeats the write until
//! there is space. The reserve still takes votes, deletions, and the entries that a new leader must commit.
//!
//! **A deleted or moved directory** counts as a full disk. Writes to the open files would succeed, but no restart would
//! find them.
//!
//! **Any other error**, such as a failed sync, stops the node before it writes anything else.

use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::dir::{self, SET_ASIDE};
use super::disk::{BLOCK_BYTES, Disk};
use super::end::LogEnd;
use super::format::{self, Data, End, LoggedWrite, RecordKind, SnapshotFile, StateDescription, Summary};
use super::index::SegmentIndex;
use super::names::{is_snapshot, is_unfinished_of_swarm};
use super::reader::FileReader;
use super::replay::{Finding, Forgotten, Replay, SegmentScan};
use super::segment::{CHUNK_BYTES, OpenSegment, Segment, WriteError, segment_name, segment_number, zeros};
use super::snapshot::write_snapshot;
use super::tail::DirectWriter;
use super::{StoreConfig, StoreStats};
use roundtable_core::data_dir::FileError;
use roundtable_core::data_dir::is_full;
use roundtable_core::data_dir::{Progress, StoreError};
use roundtable_core::id::PartitionId;
use roundtable_core::vec_map::VecMap;
use roundtable_replication::{Stored, StoredSnapshot, Write};

/// The log's id, and whether the log has begun.
pub(super) const LOG_FILE: &str = "log";
/// An old segment, kept for its allocated blocks.
pub(super) const RECYCLED_FILE: &str = "spare";
/// After this many bytes of records, one includes a summary, which shows whether earlier damage has lost anything.
const SUMMARY_EVERY_BYTES: u64 = 1024 * 1024;
/// Reserved at the end of a segment for the note that another one has begun.
const END_BYTES: u64 = 64;
/// Number of partitions asked for a snapshot at a time: writing a small one blocks all other writes.
const STATES_AT_A_TIME: usize = 1;

/// The log of one swarm, and the snapshots beside it.
#[derive(Debug)]
pub(super) struct LogWriter {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    config: StoreConfig,
    log: u64,
    index: SegmentIndex,
    /// The segments before the current one, in order.
    segments: VecDeque<Segment>,
    current: OpenSegment,
    /// Length of the recycled segment, if there is one.
    recycled: Option<u64>,
    /// Number of the next data record.
    sequence: u64,
    /// That number in the [`LogEnd`] on disk, if there is one.
    saved_end: Option<u64>,
    buffer: Vec<u8>,
    /// Bytes of records since the last summary.
    since_summary: u64,
    /// The last record is a summary, which proves that all earlier ones were on disk.
    has_proof: bool,
    /// The result of the last [`check_place`](Self::check_place).
    is_displaced: bool,
    requested: RequestedSnapshots,
    stats: StoreStats,
}

/// Snapshots requested from partitions.
#[derive(Debug, Default)]
struct RequestedSnapshots {
    /// Requested, but not yet written.
    open: BTreeSet<PartitionId>,
    /// For each partition, the segment that was current at the last request: at most one request per segment.
    asked: VecMap<PartitionId, u64>,
}

/// The writes of one pass of the driver.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) number: u64,
    pub(super) writes: Vec<Write>,
    pub(super) bytes: usize,
    /// The files of its [`Write::Saved`], by the ids of their snapshots.
    pub(super) saved: VecMap<u64, SnapshotFile>,
}

/// The result of [`LogWriter::open`].
#[derive(Debug)]
pub(super) struct OpenedLog {
    pub(super) writer: LogWriter,
    pub(super) stored: Stored,
    pub(super) findings: Vec<Finding>,
    /// The disk was too full for this process's first record.
    pub(super) full: bool,
}

impl LogWriter {
    /// Reads the existing log, makes its end durable, and continues it. With `needs_end`, a log without a
    /// [`LogEnd`] is damaged.
    pub(super) fn open(
        disk: &Arc<dyn Disk>,
        path: &Path,
        config: StoreConfig,
        new_log: u64,
        needs_end: bool,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<OpenedLog, StoreError> {
        let io = |source| StoreError::Io { path: path.to_owned(), source };
        disk.make_dir(path).map_err(io)?;
        if let Some(parent) = path.parent() {
            disk.sync_dir(parent).map_err(io)?;
        }
        let names = disk.list(path).map_err(io)?;
        let mut numbers: Vec<u64> = names.iter().filter_map(|name| segment_number(name)).collect();
        numbers.sort_unstable();
        // A new log would name none of these snapshots, and so delete them.
        if numbers.is_empty() && names.iter().any(|name| is_snapshot(name)) {
            return Err(StoreError::Forgotten { path: path.to_owned() });
        }
        let (log, begun) = log_id(&**disk, path, &numbers, new_log)?;

        let mut reader = FileReader::new(&**disk, path, progress);
        reader.measure(&names).map_err(io)?;
        let mut replay = Replay::new();
        let mut last: Option<(Segment, SegmentScan)> = None;
        let mut segments = VecDeque::new();
        for &number in &numbers {
            reader.read(&segment_name(number), &mut replay.findings).map_err(io)?;
            let read = replay.segment(number, format::mark(log, number), &reader.buffer);
            // A segment without a valid record was unfinished when the process ended, or else the later segments show
            // what it lost.
            if read.end.is_some() {
                let segment =
                    Segment { number, bytes: reader.buffer.len() as u64, has_summary: read.has_summary };
                segments.extend(last.replace((segment, read)).map(|(segment, _)| segment));
            }
        }
        let end = LogEnd::load(&**disk, path, log)?;
        match &end {
            Some(end) => replay.reach(end),
            None if needs_end => replay.doubt_end(),
            None => {}
        }
        if last.is_some() || begun {
            replay.finish().map_err(|Forgotten| {
                report(&replay.findings);
                StoreError::Forgotten { path: path.to_owned() }
            })?;
        }
        reader.states(&mut replay).map_err(io)?;
        report(&replay.findings);

        let mut stats = StoreStats::default();
        let current = match last {
            Some((segment, read)) => {
                let end = read.end.unwrap_or(0);
                OpenSegment::resume(&**disk, path, segment, end, &mut reader.buffer, &mut stats)
            }
            None => OpenSegment::empty(&**disk, path, numbers.last().map_or(1, |number| number + 1)),
        };
        let mut writer = Self {
            current: current.map_err(io)?,
            sequence: replay.next_sequence().unwrap_or(1),
            saved_end: end.map(|end| end.sequence),
            index: replay.index,
            disk: Arc::clone(disk),
            path: path.to_owned(),
            config,
            log,
            segments,
            recycled: None,
            buffer: Vec::new(),
            since_summary: 0,
            has_proof: false,
            is_displaced: false,
            requested: RequestedSnapshots::default(),
            stats,
        };
        let full = writer.begin(&names, begun, &replay.findings).map_err(io)?;
        Ok(OpenedLog { writer, stored: replay.stored, findings: replay.findings, full })
    }

    /// Writes the first records of this process and removes unused files. Returns whether the disk was too full for the
    /// records.
    fn begin(&mut self, names: &[String], begun: bool, findings: &[Finding]) -> io::Result<bool> {
        let is_damaged = !findings.iter().all(Finding::is_harmless);
        self.index.take_obsolete();
        self.index.summary.log = self.log;
        let new = self.current.offset == 0;
        let full = match self.write_proof() {
            // The summary would add nothing, so a full disk does not prevent opening.
            Err(WriteError::Full(_)) if begun && !is_damaged => true,
            result => {
                result.map_err(WriteError::into_error)?;
                false
            }
        };
        if new {
            self.current.begin = self.current.offset;
            self.current.has_summary = true;
        }
        self.disk.sync_dir(&self.path)?;
        if !begun {
            let log_id = format::wrap(&roundtable_core::codec::encode(&(self.log, true)));
            dir::replace(&*self.disk, &self.path, LOG_FILE, &log_id)?;
        }
        let used: BTreeSet<String> = self.index.state_files().collect();
        let live: BTreeSet<u64> = self.segments.iter().map(|segment| segment.number).collect();
        for name in names {
            let unused = is_unfinished_of_swarm(name)
                || (is_snapshot(name) && !used.contains(name))
                || segment_number(name)
                    .is_some_and(|number| number != self.current.number && !live.contains(&number));
            let is_unread =
                |finding: &Finding| matches!(finding, Finding::Unreadable { file, .. } if file == name);
            if unused && findings.iter().any(is_unread) {
                // The error may pass, and the file may have the last copy of some writes.
                let kept = self.path.join(format!("{name}{SET_ASIDE}"));
                self.disk.rename(&self.path.join(name), &kept)?;
                tracing::warn!("a file of the log cannot be read, and is kept as {}", kept.display());
            } else if unused {
                self.disk.remove(&self.path.join(name))?;
            } else if name == RECYCLED_FILE {
                self.recycled = Some(self.disk.open(&self.path.join(name))?.size()?);
            }
        }
        match self.save_end() {
            Err(WriteError::Failed(error)) => Err(error),
            // `maintain` tries again if there is no earlier file.
            Ok(()) | Err(WriteError::Full(_)) => Ok(full),
        }
    }

    /// Records outside the log how far it goes.
    pub(super) fn save_end(&mut self) -> Result<(), WriteError> {
        if self.saved_end != Some(self.sequence) {
            LogEnd { sequence: self.sequence, summary: self.index.summary.clone() }
                .save(&*self.disk, &self.path)?;
            self.saved_end = Some(self.sequence);
        }
        Ok(())
    }

    /// Fails as a full disk does if a restart would not find the current segment.
    pub(super) fn check_place(&mut self) -> Result<(), WriteError> {
        let is_displaced = self.current.file.is_displaced_from(&self.current.path);
        if is_displaced && !self.is_displaced {
            tracing::warn!(
                "{} was deleted or moved, so this node stores no more writes, as with a full disk. Move it back, or save \
                 the swarm's keys with `roundtable backup FILE` before you stop the node.",
                self.path.display()
            );
        }
        self.is_displaced = is_displaced;
        if is_displaced { Err(WriteError::Full(io::ErrorKind::NotFound.into())) } else { Ok(()) }
    }

    /// Writes the batches as one record. When it returns, they are on disk.
    pub(super) fn commit(&mut self, batches: &[Batch]) -> Result<(), WriteError> {
        let files = self.write_states(batches)?;
        let mut data = self.data(items(batches, &files).collect());
        self.encode(&data)?;
        if !self.make_room(self.current.offset)? {
            self.roll()?;
            data = self.data(data.writes);
            self.encode(&data)?;
        }
        self.write_record()?;
        self.sequence += 1;
        let before = if data.summary.is_some() { 0 } else { self.since_summary };
        self.since_summary = before + self.buffer.len() as u64;
        self.has_proof = false;
        for item in &data.writes {
            self.index.apply(item, self.current.number);
        }
        let oldest = self.oldest();
        self.requested.open.retain(|partition| self.index.holds(*partition, oldest));
        Ok(())
    }

    /// Prepares the current segment for the buffered record at this offset. `false`: the record belongs into the next one.
    fn make_room(&mut self, at: u64) -> Result<bool, WriteError> {
        if !self.fits(at) {
            return Ok(false);
        }
        let missing = (at + self.buffer.len() as u64 + END_BYTES).saturating_sub(self.current.allocated);
        if missing == 0 || self.recycled.is_none() {
            return Ok(true);
        }
        // The reserve is in the recycled segment, so the current one ends early if it can't grow.
        match self.current.fill(missing.max(CHUNK_BYTES as u64), self.config.segment_bytes) {
            Ok(written) => {
                self.current.file.sync().map_err(WriteError::Failed)?;
                self.stats.fsyncs += 1;
                self.stats.bytes_written += written;
                Ok(true)
            }
            Err(error) if is_full(&error) => self.current.trim().map(|()| false),
            Err(error) => Err(WriteError::Failed(error)),
        }
    }

    /// Whether the buffered record fits into the current segment at this offset. A record longer than a segment gets
    /// its own.
    fn fits(&self, at: u64) -> bool {
        // An earlier process may have had longer segments, and what it has allocated is the reserve.
        let segment_bytes = self.config.segment_bytes.max(self.current.allocated);
        at + self.buffer.len() as u64 + END_BYTES <= segment_bytes
            || self.current.offset <= self.current.begin
    }

    /// The body of a record with these writes.
    fn data<'a>(&self, writes: Vec<LoggedWrite<'a>>) -> Data<'a> {
        let summary = (self.since_summary >= SUMMARY_EVERY_BYTES).then(|| self.index.summary.clone());
        let counts = writes
            .iter()
            .map(LoggedWrite::partition)
            .map(|partition| (partition, self.index.count(partition)));
        Data { table: self.index.summary.table, counts: counts.collect(), summary, writes }
    }

    /// Encodes a record into the buffer.
    fn encode(&mut self, data: &Data<'_>) -> Result<(), WriteError> {
        let mark = format::mark(self.log, self.current.number);
        format::encode(&mut self.buffer, mark, self.sequence, RecordKind::Data, data)
    }

    /// Encodes a summary for this segment into the buffer.
    fn encode_summary(&mut self, segment: u64) -> Result<(), WriteError> {
        let mark = format::mark(self.log, segment);
        format::encode(&mut self.buffer, mark, self.sequence, RecordKind::Summary, &self.index.summary)
    }

    /// Appends the buffered record and waits until it is on disk.
    fn write_record(&mut self) -> Result<(), WriteError> {
        let current = &mut self.current;
        if let Err(error) = current.write(&self.buffer) {
            if matches!(error, WriteError::Full(_)) {
                current.trim()?;
            }
            return Err(error);
        }
        self.stats.fsyncs += 1;
        self.stats.bytes_written += self.buffer.len() as u64;
        Ok(())
    }

    /// Writes each snapshot in the batches to its own file, and returns the files of all snapshots, in order.
    fn write_states(&mut self, batches: &[Batch]) -> Result<Vec<SnapshotFile>, WriteError> {
        let mut files = Vec::new();
        let mut is_new = false;
        for (batch, write) in
            batches.iter().flat_map(|batch| batch.writes.iter().map(move |write| (batch, write)))
        {
            match write {
                Write::State { partition, replica, state, .. } => {
                    let StoredSnapshot { index, term, header, data } = state;
                    let partition = *partition;
                    let replica = *replica;
                    let index = *index;
                    let term = *term;
                    let description = StateDescription { partition, replica, index, term, header };
                    let mut data = Some(Cow::Borrowed(data.as_slice()));
                    let disk = &*self.disk;
                    let stats = &mut self.stats;
                    let next = || data.take();
                    let file = write_snapshot(disk, &self.path, &description, self.sequence, stats, next)?;
                    files.push(file);
                    is_new = true;
                }
                Write::Saved { id, .. } => files.push(*batch.saved.get(id).ok_or_else(|| {
                    WriteError::Failed(io::Error::other("a write refers to a snapshot that was not saved"))
                })?),
                _ => {}
            }
        }
        if is_new {
            self.sync_dir()?;
        }
        Ok(files)
    }

    fn sync_dir(&mut self) -> Result<(), WriteError> {
        self.disk.sync_dir(&self.path).map_err(WriteError::Failed)?;
        self.stats.fsyncs += 1;
        Ok(())
    }

    /// Begins the next segment.
    fn roll(&mut self) -> Result<(), WriteError> {
        let number = self.current.number + 1;
        let path = self.path.join(segment_name(number));
        match self.begin_segment(number, &path) {
            Ok(next) => {
                self.end_segment(number)?;
                let before = std::mem::replace(&mut self.current, next);
                let OpenSegment { number, allocated, has_summary, .. } = before;
                self.segments.push_back(Segment { number, bytes: allocated, has_summary });
                self.since_summary = 0;
                // Partitions that have not answered may be asked again.
                self.requested.open.clear();
                Ok(())
            }
            Err(WriteError::Full(error)) => {
                match self.disk.remove(&path) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
                        return Err(WriteError::Failed(error));
                    }
                    _ => {}
                }
                Err(WriteError::Full(error))
            }
            Err(error) => Err(error),
        }
    }

    fn begin_segment(&mut self, number: u64, path: &Path) -> Result<OpenSegment, WriteError> {
        let (file, allocated) = if let Some(size) = self.recycled.take() {
            self.disk.rename(&self.path.join(RECYCLED_FILE), path).map_err(WriteError::of)?;
            (self.disk.open(path).map_err(WriteError::of)?, size)
        } else {
            (self.disk.create(path).map_err(WriteError::of)?, 0)
        };
        self.encode_summary(number)?;
        file.write_all_at(&self.buffer, 0).map_err(WriteError::of)?;
        let begin = self.buffer.len() as u64;
        let allocated = allocated.max(begin);
        let mut current = OpenSegment {
            number,
            path: path.to_owned(),
            file,
            offset: begin,
            allocated,
            begin,
            has_summary: true,
            tail: None,
        };
        let room = match current.fill(CHUNK_BYTES as u64, self.config.segment_bytes) {
            // The recycled segment's blocks are the reserve for this case.
            Err(error) if is_full(&error) => {
                current.trim()?;
                0
            }
            room => room.map_err(WriteError::of)?,
        };
        current.file.sync().map_err(WriteError::Failed)?;
        self.stats.fsyncs += 1;
        self.stats.bytes_written += begin + room;
        self.sync_dir()?;
        current.tail = DirectWriter::open(&*self.disk, path, &*current.file, begin);
        Ok(current)
    }

    /// Writes to the finished segment that another one has begun.
    fn end_segment(&mut self, next: u64) -> Result<(), WriteError> {
        let mark = format::mark(self.log, self.current.number);
        format::encode(&mut self.buffer, mark, self.sequence, RecordKind::End, &End { next })?;
        match self.write_record() {
            // Without the note, only a missing next segment would go unnoticed.
            Err(WriteError::Full(_)) => Ok(()),
            result => result,
        }
    }

    /// Writes a summary, which proves that all earlier records were on disk. Call it when idle.
    pub(super) fn write_proof(&mut self) -> Result<(), WriteError> {
        if self.has_proof || self.is_displaced {
            return Ok(());
        }
        self.encode_summary(self.current.number)?;
        // Start in another block, so that damage to one block cannot hit both the last record and its proof.
        let at = self.current.offset.next_multiple_of(BLOCK_BYTES as u64);
        if !self.make_room(at)? {
            // The next segment begins with a summary.
            self.roll()?;
            self.has_proof = true;
            return Ok(());
        }
        let gap = usize::try_from(at - self.current.offset).unwrap_or(0);
        self.buffer.splice(0..0, std::iter::repeat_n(0, gap));
        self.write_record()?;
        self.has_proof = true;
        self.since_summary = 0;
        Ok(())
    }

    /// Whether [`maintain`](Self::maintain) would do more than check the log's place.
    pub(super) fn needs_maintenance(&self) -> bool {
        self.index.has_obsolete()
            || self.first_kept_segment().is_some()
            || self.saved_end.is_none()
            || self.reserve_bytes() < self.config.reserve_bytes
    }

    /// One step of background work. Returns whether there may be more.
    pub(super) fn maintain(&mut self) -> Result<bool, WriteError> {
        self.check_place()?;
        self.remove_obsolete()?;
        self.remove_old_segments()?;
        if self.saved_end.is_none() {
            self.save_end()?;
        }
        self.fill()
    }

    fn remove_obsolete(&mut self) -> Result<(), WriteError> {
        for name in self.index.take_obsolete() {
            match self.disk.remove(&self.path.join(name)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(WriteError::of(error)),
                _ => {}
            }
        }
        Ok(())
    }

    /// The first segment that must stay, if there are older ones.
    fn first_kept_segment(&self) -> Option<u64> {
        let oldest = self.segments.front()?.number;
        let needed = self.index.oldest_needed(self.is_long()).unwrap_or(self.current.number);
        // The remaining log must begin with a summary.
        let has_summary = self.segments.iter().map(|segment| (segment.number, segment.has_summary));
        let keep_from = has_summary
            .chain([(self.current.number, self.current.has_summary)])
            .rfind(|(number, has_summary)| *number <= needed && *has_summary);
        keep_from.map(|(number, _)| number).filter(|number| oldest < *number)
    }

    /// Deletes the oldest segments if no replica needs them.
    fn remove_old_segments(&mut self) -> Result<(), WriteError> {
        let Some(keep_from) = self.first_kept_segment() else { return Ok(()) };
        while let Some(oldest) = self.segments.front().filter(|segment| segment.number < keep_from).copied() {
            let path = self.path.join(segment_name(oldest.number));
            if oldest.bytes == self.config.segment_bytes
                && self.recycled.is_none_or(|size| size < oldest.bytes)
            {
                self.disk.rename(&path, &self.path.join(RECYCLED_FILE)).map_err(WriteError::of)?;
                self.recycled = Some(oldest.bytes);
            } else {
                self.disk.remove(&path).map_err(WriteError::of)?;
            }
            self.segments.pop_front();
            // Sync before the file is reused under another name, and before a later segment is removed.
            self.sync_dir()?;
        }
        Ok(())
    }

    /// Allocates blocks ahead of the log's end, so that a sync only writes the record, and as a reserve for a full
    /// disk. Returns whether there is more to do.
    fn fill(&mut self) -> Result<bool, WriteError> {
        if self.reserve_bytes() >= self.config.reserve_bytes {
            return Ok(false);
        }
        let written = if self.current.allocated < self.config.segment_bytes {
            let written =
                self.current.fill(CHUNK_BYTES as u64, self.config.segment_bytes).map_err(WriteError::of)?;
            self.current.file.sync().map_err(WriteError::Failed)?;
            written
        } else {
            let path = self.path.join(RECYCLED_FILE);
            let (file, size) = match self.recycled {
                Some(size) => (self.disk.open(&path), size),
                None => (self.disk.create(&path), 0),
            };
            let file = file.map_err(WriteError::of)?;
            self.recycled = Some(size);
            let written = (CHUNK_BYTES as u64).min(self.config.segment_bytes.saturating_sub(size));
            zeros(&*file, size, written).map_err(WriteError::of)?;
            file.sync().map_err(WriteError::Failed)?;
            self.recycled = Some(size + written);
            written
        };
        self.stats.fsyncs += 1;
        self.stats.bytes_written += written;
        Ok(written > 0)
    }

    fn reserve_bytes(&self) -> u64 {
        self.current.allocated.saturating_sub(self.current.offset) + self.recycled.unwrap_or(0)
    }

    /// The partitions that should write a snapshot now, so that old segments can be deleted. Returns each once.
    pub(super) fn request_snapshots(&mut self) -> Vec<PartitionId> {
        if !self.is_long() || !self.requested.open.is_empty() || self.segments.is_empty() {
            return Vec::new();
        }
        let now = self.current.number;
        let oldest = self.oldest();
        let requested = &mut self.requested;
        let last_asked = |partition: &PartitionId| requested.asked.get(partition).copied();
        let mut ask: Vec<_> = self.index.holders(oldest).filter(|p| last_asked(p) != Some(now)).collect();
        // Ask first those that were asked longest ago: one that did not help must not keep others waiting.
        ask.sort_by_key(last_asked);
        ask.truncate(STATES_AT_A_TIME);
        requested.asked.extend(ask.iter().map(|partition| (*partition, now)));
        requested.open.extend(&ask);
        ask
    }

    /// Whether the log is long enough to delete old segments.
    fn is_long(&self) -> bool {
        let stats = self.stats();
        stats.log_bytes > self.config.log_bytes.max(2 * stats.snapshot_bytes).min(self.config.most_log_bytes)
    }

    fn oldest(&self) -> u64 {
        self.segments.front().map_or(self.current.number, |segment| segment.number)
    }

    /// Statistics.
    pub(super) fn stats(&self) -> StoreStats {
        let before: u64 = self.segments.iter().map(|segment| segment.bytes).sum();
        let (log_bytes, snapshot_bytes) = (before + self.current.offset, self.index.snapshot_bytes());
        StoreStats {
            log_bytes,
            snapshot_bytes,
            log_growth_bytes: (2 * snapshot_bytes).min(self.config.most_log_bytes).saturating_sub(log_bytes),
            reserve_bytes: if self.is_displaced { 0 } else { self.reserve_bytes() },
            is_displaced: self.is_displaced,
            ..self.stats
        }
    }
}

/// Converts the writes of all batches; `files` are the files of their snapshots, in order.
fn items<'a>(batches: &'a [Batch], files: &'a [SnapshotFile]) -> impl Iterator<Item = LoggedWrite<'a>> {
    let mut files = files.iter();
    let writes = batches.iter().flat_map(|batch| &batch.writes);
    writes
        .filter_map(move |write| match write {
            Write::State { .. } | Write::Saved { .. } => {
                files.next().map(|file| LoggedWrite::of(write, Some(*file)))
            }
            _ => Some(LoggedWrite::of(write, None)),
        })
        .flatten()
}

fn report(findings: &[Finding]) {
    for finding in findings {
        if matches!(finding, Finding::Torn { .. }) {
            // Normal after a crash.
            tracing::info!("{finding}");
        } else {
            tracing::warn!("{finding}");
        }
    }
}

/// The log's id, and whether the log has begun. If the file is lost, the id is read from the log.
fn log_id(disk: &dyn Disk, path: &Path, segments: &[u64], new: u64) -> Result<(u64, bool), StoreError> {
    let file = path.join(LOG_FILE);
    match dir::load(disk, &file) {
        Ok(Some(contents)) => {
            if let Ok(log_id) = roundtable_core::codec::decode(&contents) {
                return Ok(log_id);
            }
        }
        Ok(None) if segments.is_empty() => {
            let io = |source| StoreError::Io { path: file.clone(), source };
            let contents = format::wrap(&roundtable_core::codec::encode(&(new, false)));
            dir::replace(disk, path, LOG_FILE, &contents).map_err(io)?;
            return Ok((new, false));
        }
        Ok(None) | Err(FileError::Damaged { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    tracing::warn!("{} is missing or damaged", file.display());
    let found = segments.iter().find_map(|number| {
        let file = disk.open(&path.join(segment_name(*number))).ok()?;
        let mut bytes = vec![0; CHUNK_BYTES];
        let read = file.read_full_at(&mut bytes, 0).ok()?;
        let mark = u64::from_le_bytes(*bytes.first_chunk()?);
        let record = format::record_at(bytes.get(..read)?, 0, mark)?;
        let summary: Summary = format::decode(record.body)?;
        (format::mark(summary.log, *number) == mark).then_some(summary.log)
    });
    // `begin` writes the file again.
    found.map(|log| (log, false)).ok_or_else(|| StoreError::Forgotten { path: path.to_owned() })
}
