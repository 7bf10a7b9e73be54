//! The interface of a swarm's store: a queue of batches, events, and the thread that writes.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use super::format::SnapshotFile;
use super::margin::space_at;
use super::saver::{SaveQueue, Saver};
use super::segment::WriteError;
use super::writer::{Batch, LogWriter, OpenedLog};
use super::{DataDir, Recovered, StoreConfig, StoreStats};
use roundtable_core::data_dir::{Progress, StoreError};
use roundtable_core::id::{PartitionId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::sync::lock;
use roundtable_core::vec_map::VecMap;
use roundtable_replication::{LargeSnapshot, Write};

/// Even a modest disk writes this fast.
const SLOW_BYTES_PER_US: u64 = 20;

/// How often an idle store checks that its directory still exists.
const PLACE_INTERVAL: Duration = Duration::from_secs(10);

/// Batches of up to this many bytes in total become one record. A longer batch gets its own.
const RECORD_BYTES: usize = 4 * 1024 * 1024;
/// A longer batch is written as several records, each with all writes of its partitions: a record has a maximum length,
/// but the writes of all groups in one pass don't.
const BATCH_BYTES: usize = 64 * 1024 * 1024;
/// A large snapshot is written again after this many times the pause between other attempts to write to a full disk.
const SAVE_RETRY_FACTOR: u32 = 10;
/// With less free space, a snapshot may not fit by the time that it is written.
const SHORT_SPACE_BYTES: u64 = 16 * 1024 * 1024;
/// Estimated size of a write without its data, in bytes.
const WRITE_OVERHEAD_BYTES: usize = 64;
/// Estimated size of an entry without its data, in bytes.
const ENTRY_OVERHEAD_BYTES: usize = 16;

/// What happened in a store.
#[derive(Debug, Clone)]
pub enum Event {
    /// This batch and all earlier ones are on disk. Only the latest is reported.
    Persisted(u64),
    /// The snapshot with this [`LargeSnapshot::id`] is on disk, and a [`Write::Saved`] may refer to it.
    Saved(u64),
    /// The disk is full, or the store is using its reserve: the node should accept no more data. The store keeps all
    /// submitted batches and retries.
    Full,
    /// The disk has space again.
    NotFull,
    /// To shorten the log, the store needs new snapshots of these partitions, with `replaces_log: false`. Entries after
    /// the snapshot still hold the log back: append them again, after the snapshot.
    SnapshotNeeded(Vec<PartitionId>),
    /// A write or sync failed, so the contents of the disk are unknown. The store accepts no more batches, and those
    /// not reported as persisted may or may not be on disk: the node must end.
    Failed(Arc<io::Error>),
}

/// Why a batch was not accepted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SubmitError {
    /// The queue is full: [`Store::can_accept`] returns false. Returns the writes.
    #[error("not written: the queue is full")]
    Busy(Vec<Write>),
    /// The store has failed or is closing. Batches not reported as persisted may or may not be on disk.
    #[error("not written: the store is closed")]
    Closed,
}

/// Writes a swarm's replicas to disk.
///
/// - [`open`](Self::open) reads the existing data (blocking).
/// - [`submit`](Self::submit) queues a batch and returns at once. Check [`can_accept`](Self::can_accept) before you let the
///   driver produce one.
/// - [`save`](Self::save) writes a large snapshot while batches are written.
/// - [`next_event`](Self::next_event) reports what is on disk.
/// - [`close`](Self::close) waits until all batches are on disk. Dropping a store finishes the current write (which may
///   block for one sync) and discards the queue, as a crash would.
#[derive(Debug)]
pub struct Store {
    shared: Arc<SharedStore>,
    config: StoreConfig,
    thread: Mutex<Option<JoinHandle<()>>>,
    /// The last thread that wrote large snapshots.
    saver: Mutex<Option<JoinHandle<()>>>,
    /// The swarm's directory.
    path: PathBuf,
    /// Keeps the data directory locked while the threads may write.
    dir: DataDir,
}

#[derive(Debug)]
pub(super) struct SharedStore {
    state: Mutex<StoreState>,
    /// Wakes the thread.
    work: Condvar,
    /// Wakes the thread that writes large snapshots.
    pub(super) work_of_saver: Condvar,
    /// Wakes [`Store::next_event`].
    event: Notify,
    /// Wakes [`Store::close`] when the thread has ended.
    ended: Notify,
}

#[derive(Debug, Default)]
pub(super) struct StoreState {
    phase: StorePhase,
    queue: VecDeque<Batch>,
    /// Batches and bytes that are submitted but not persisted, including those being written.
    waiting: usize,
    waiting_bytes: usize,
    full: bool,
    /// See [`Store::is_short_of_space`].
    is_short_of_space: bool,
    failed: Option<Arc<io::Error>>,
    stats: StoreStats,
    /// See [`Store::take_longest_sync`].
    longest_sync: Option<Duration>,
    pending: PendingEvents,
    pub(super) saves: SaveQueue,
}

/// Lifecycle of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum StorePhase {
    #[default]
    Open,
    /// Accepts no more batches, but writes the queue.
    Closing,
    /// Discards the queue.
    Abandoned,
    /// The thread has ended.
    Ended,
}

/// Events that were not reported yet.
#[derive(Debug, Default)]
struct PendingEvents {
    persisted: Option<u64>,
    saved: VecDeque<u64>,
    failed: Option<Arc<io::Error>>,
    full: Option<bool>,
    requested: Vec<PartitionId>,
}

impl StoreState {
    /// Whether snapshots are still needed.
    pub(super) fn is_open(&self) -> bool {
        self.phase == StorePhase::Open && self.failed.is_none()
    }

    /// Reports a snapshot that is on disk.
    pub(super) fn note_saved(&mut self, id: u64) {
        self.pending.saved.push_back(id);
    }
}

impl SharedStore {
    pub(super) fn state(&self) -> MutexGuard<'_, StoreState> {
        lock(&self.state)
    }

    pub(super) fn notify_event(&self) {
        self.event.notify_one();
    }

    /// Changes whether one of the threads finds the disk full, and reports it if that makes a difference.
    pub(super) fn change_full(&self, change: impl FnOnce(&mut StoreState)) {
        let mut state = self.state();
        let before = state.full || state.saves.full;
        change(&mut state);
        let full = state.full || state.saves.full;
        if full != before {
            state.pending.full = Some(full);
            drop(state);
            self.event.notify_one();
        }
    }

    /// Reports that the contents of the disk are unknown, and lets all threads end.
    pub(super) fn fail(&self, error: io::Error) {
        tracing::error!("the store has failed: {error}");
        let error = Arc::new(error);
        let mut state = self.state();
        state.phase = state.phase.max(StorePhase::Abandoned);
        state.failed = Some(Arc::clone(&error));
        state.pending.failed = Some(error);
        drop(state);
        self.work.notify_one();
        self.event.notify_one();
    }
}

impl Store {
    /// Opens the store of a swarm, creating it if it is missing, and reads its data. Blocks, and calls `progress` now
    /// and then.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub fn open(
        dir: &DataDir,
        swarm: SwarmId,
        config: StoreConfig,
        mut progress: impl FnMut(Progress),
    ) -> Result<(Self, Recovered), StoreError> {
        let path = dir.swarm_path(swarm);
        // Below that level, an older binary may have written the log.
        let needs_end = dir.level().is_ok_and(Level::marks_log_end);
        let OpenedLog { writer, stored, findings, full } =
            LogWriter::open(dir.disk(), &path, config.clone(), rand::random(), needs_end, &mut progress)?;
        let shared = Arc::new(SharedStore {
            state: Mutex::new(StoreState {
                stats: writer.stats(),
                longest_sync: None,
                full,
                pending: PendingEvents { full: full.then_some(true), ..PendingEvents::default() },
                ..StoreState::default()
            }),
            work: Condvar::new(),
            work_of_saver: Condvar::new(),
            event: Notify::new(),
            ended: Notify::new(),
        });
        let worker =
            WriterThread { shared: Arc::clone(&shared), writer, config: config.clone(), path: path.clone() };
        let thread = std::thread::Builder::new()
            .name("storage".to_owned())
            .spawn(move || worker.run())
            .map_err(|source| StoreError::Io { path: path.clone(), source })?;
        let thread = Mutex::new(Some(thread));
        let saver = Mutex::new(None);
        let store = Self { shared, config, thread, saver, path, dir: dir.clone() };
        Ok((store, Recovered { stored, findings }))
    }

    /// Queues a batch to be written after all earlier ones. Batch numbers must increase.
    ///
    /// # Errors
    /// If [`can_accept`](Self::can_accept) returns false, or the store has failed or is closed.
    pub fn submit(&self, batch: u64, writes: Vec<Write>) -> Result<(), SubmitError> {
        let mut state = self.shared.state();
        if state.phase > StorePhase::Open || state.failed.is_some() {
            return Err(SubmitError::Closed);
        }
        if !self.fits(&state) {
            return Err(SubmitError::Busy(writes));
        }
        let bytes = writes.iter().map(weight).sum();
        state.waiting_bytes += bytes;
        let mut saved = VecMap::new();
        for write in &writes {
            if let Write::Saved { id, .. } = write {
                saved.extend(state.saves.take(*id).map(|file| (*id, file)));
            }
        }
        if bytes > BATCH_BYTES {
            let parts = parts(batch, writes, &saved);
            state.waiting += parts.len();
            state.queue.extend(parts);
        } else {
            state.waiting += 1;
            state.queue.push_back(Batch { number: batch, writes, bytes, saved });
        }
        // Unlock before waking the thread, which would otherwise wait for the lock.
        drop(state);
        self.shared.work.notify_one();
        Ok(())
    }

    /// Writes a large snapshot while batches are written. [`Event::Saved`] reports when it is on disk.
    pub fn save(&self, snapshot: LargeSnapshot) {
        if self.shared.state().saves.add(snapshot) {
            self.start_saver();
        }
    }

    /// Deletes a snapshot that no write has referred to, or stops writing it.
    pub fn discard(&self, id: u64) {
        let must_start = self.shared.state().saves.discard(id);
        self.shared.work_of_saver.notify_one();
        if must_start {
            self.start_saver();
        }
    }

    fn start_saver(&self) {
        let saver = Saver {
            shared: Arc::clone(&self.shared),
            disk: Arc::clone(self.dir.disk()),
            path: self.path.clone(),
            sequence: rand::random(),
            retry_after: self.config.retry_after * SAVE_RETRY_FACTOR,
        };
        let thread = std::thread::Builder::new().name("snapshots".to_owned()).spawn(move || saver.run());
        match thread {
            // The thread before it has ended, or is about to.
            Ok(thread) => drop(lock(&self.saver).replace(thread).map(JoinHandle::join)),
            Err(error) => self.shared.fail(error),
        }
    }

    /// Whether the disk was nearly full at the last [`Event::SnapshotNeeded`]. Then [save](Self::save) even a small
    /// snapshot: as part of a batch it could wait for space, and all later votes and deletions would wait behind it.
    pub fn is_short_of_space(&self) -> bool {
        self.shared.state().is_short_of_space
    }

    /// Whether the store accepts another batch, of any size.
    pub fn can_accept(&self) -> bool {
        self.fits(&self.shared.state())
    }

    fn fits(&self, state: &StoreState) -> bool {
        state.waiting < self.config.queue_batches && state.waiting_bytes < self.config.queue_bytes
    }

    /// Waits for the next event. Dropping the future loses nothing. After [`Event::Failed`], or when the store is
    /// closed and has reported everything, it never resolves.
    pub async fn next_event(&self) -> Event {
        loop {
            let notified = self.shared.event.notified();
            if let Some(event) = self.shared.state().pending.next() {
                return event;
            }
            notified.await;
        }
    }

    /// The longest sync of the log since the last call, without the time that its bytes may take.
    pub fn take_longest_sync(&self) -> Option<Duration> {
        self.shared.state().longest_sync.take()
    }

    /// Statistics.
    pub fn stats(&self) -> StoreStats {
        let state = self.shared.state();
        StoreStats {
            fsyncs: state.stats.fsyncs + state.saves.stats.fsyncs,
            bytes_written: state.stats.bytes_written + state.saves.stats.bytes_written,
            reserve_bytes: state.stats.reserve_bytes.saturating_sub(state.waiting_bytes as u64),
            ..state.stats
        }
    }

    /// Accepts no more batches, waits until all submitted ones are on disk, and closes the files. You can still read
    /// the last events.
    ///
    /// # Errors
    /// If the disk failed or is full. Batches not reported as persisted may or may not be on disk.
    pub async fn close(&self) -> Result<(), Arc<io::Error>> {
        loop {
            let ended = self.shared.ended.notified();
            {
                let mut state = self.shared.state();
                state.phase = state.phase.max(StorePhase::Closing);
                self.shared.work.notify_one();
                if state.phase == StorePhase::Ended {
                    break;
                }
            }
            ended.await;
        }
        self.join();
        match &self.shared.state().failed {
            Some(error) => Err(Arc::clone(error)),
            None => Ok(()),
        }
    }

    fn join(&self) {
        self.shared.work_of_saver.notify_one();
        for thread in [&self.saver, &self.thread] {
            let thread = lock(thread).take();
            if let Some(thread) = thread
                && thread.join().is_err()
            {
                tracing::error!("a storage thread panicked");
            }
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        {
            let mut state = self.shared.state();
            state.phase = state.phase.max(StorePhase::Abandoned);
        }
        self.shared.work.notify_one();
        self.join();
    }
}

impl PendingEvents {
    fn next(&mut self) -> Option<Event> {
        let persisted = self.persisted.take().map(Event::Persisted);
        persisted
            .or_else(|| self.saved.pop_front().map(Event::Saved))
            .or_else(|| self.failed.take().map(Event::Failed))
            .or_else(|| self.full.take().map(|full| if full { Event::Full } else { Event::NotFull }))
            .or_else(|| {
                let requested = std::mem::take(&mut self.requested);
                (!requested.is_empty()).then_some(Event::SnapshotNeeded(requested))
            })
    }
}

/// Splits a long batch by partition. The batch is on disk only with its last part, so the parts before have the
/// previous batch's number.
fn parts(number: u64, writes: Vec<Write>, saved: &VecMap<u64, SnapshotFile>) -> Vec<Batch> {
    let mut partitions: VecMap<PartitionId, Vec<Write>> = VecMap::new();
    for write in writes {
        partitions.entry(write.partition()).or_default().push(write);
    }
    let mut parts: Vec<Batch> = Vec::new();
    for writes in partitions.into_values() {
        let bytes = writes.iter().map(weight).sum();
        if let Some(part) = parts.last_mut().filter(|part| part.bytes + bytes <= BATCH_BYTES) {
            part.writes.extend(writes);
            part.bytes += bytes;
        } else {
            let number = number.saturating_sub(1);
            let saved = saved.clone();
            parts.push(Batch { number, writes, bytes, saved });
        }
    }
    if let Some(last) = parts.last_mut() {
        last.number = number;
    }
    parts
}

/// Estimated size of a write.
fn weight(write: &Write) -> usize {
    WRITE_OVERHEAD_BYTES
        + match write {
            Write::Append { entries, .. } => {
                entries.iter().map(|entry| ENTRY_OVERHEAD_BYTES + entry.data_bytes()).sum()
            }
            Write::State { state, .. } => state.header.len() + state.data.len(),
            Write::HardState { .. } | Write::Saved { .. } | Write::Destroy { .. } => 0,
        }
}

/// The state of the writing thread.
struct WriterThread {
    shared: Arc<SharedStore>,
    writer: LogWriter,
    config: StoreConfig,
    /// The swarm's directory.
    path: PathBuf,
}

/// Reports the end of the thread, even after a panic.
struct EndGuard {
    shared: Arc<SharedStore>,
    failed: Option<io::Error>,
}

impl Drop for EndGuard {
    fn drop(&mut self) {
        let mut state = self.shared.state();
        if let Some(error) = self.failed.take() {
            tracing::error!("the store has failed: {error}");
            let error = Arc::new(error);
            state.failed = Some(Arc::clone(&error));
            state.pending.failed = Some(error);
        }
        state.queue.clear();
        state.phase = StorePhase::Ended;
        drop(state);
        self.shared.event.notify_one();
        self.shared.ended.notify_waiters();
    }
}

/// The thread's next step.
enum WriterStep {
    Write(Vec<Batch>),
    /// Nothing was submitted for a while.
    Idle,
    End,
}

impl WriterThread {
    fn run(mut self) {
        let mut end = EndGuard {
            shared: Arc::clone(&self.shared),
            failed: Some(io::Error::other("the storage thread panicked")),
        };
        end.failed = self.work().err();
        self.shared.state().stats = self.writer.stats();
        // Close the files before reporting the end.
        drop(self.writer);
        drop(end);
    }

    fn work(&mut self) -> io::Result<()> {
        let mut idle = false;
        loop {
            match self.next_step(idle) {
                WriterStep::End => return self.end(),
                WriterStep::Idle => idle = !self.work_while_idle()?,
                WriterStep::Write(batches) => {
                    idle = false;
                    if !self.write(&batches)? {
                        return Ok(());
                    }
                    if self.writer.needs_maintenance() {
                        self.maintain()?;
                    } else {
                        self.set_full(false);
                    }
                    self.request_snapshots();
                }
            }
        }
    }

    /// Waits for the next step. With `resting`, idle time only needs a check that the log is still in its place.
    fn next_step(&self, resting: bool) -> WriterStep {
        let mut state = self.shared.state();
        loop {
            if state.phase == StorePhase::Abandoned {
                return WriterStep::End;
            }
            if !state.queue.is_empty() {
                let mut batches = Vec::new();
                let mut bytes = 0;
                while let Some(batch) = state.queue.pop_front() {
                    bytes += batch.bytes;
                    batches.push(batch);
                    if state.queue.front().is_none_or(|next| bytes + next.bytes > RECORD_BYTES) {
                        break;
                    }
                }
                return WriterStep::Write(batches);
            }
            if state.phase == StorePhase::Closing {
                return WriterStep::End;
            }
            let wait = match resting {
                _ if state.full => self.config.retry_after,
                true => PLACE_INTERVAL,
                false => self.config.seal_after,
            };
            let (after, timeout) =
                self.shared.work.wait_timeout(state, wait).unwrap_or_else(PoisonError::into_inner);
            state = after;
            if timeout.timed_out() && state.queue.is_empty() && state.phase == StorePhase::Open {
                return WriterStep::Idle;
            }
        }
    }

    /// Writes batches, and retries while the disk is full. `false`: the store was dropped first.
    fn write(&mut self, batches: &[Batch]) -> io::Result<bool> {
        let commit = |writer: &mut LogWriter| {
            writer.check_place()?;
            #[expect(clippy::disallowed_methods, reason = "this thread measures the real disk")]
            let began = Instant::now();
            writer.commit(batches).map(|()| began.elapsed())
        };
        let Some(took) = self.retry_while_full(commit)? else { return Ok(false) };
        let stats = self.writer.stats();
        let bytes = batches.iter().map(|batch| batch.bytes).sum::<usize>();
        // A snapshot takes several syncs.
        let is_one_sync =
            !batches.iter().flat_map(|batch| &batch.writes).any(|it| matches!(it, Write::State { .. }));
        let sync =
            is_one_sync.then(|| took.saturating_sub(Duration::from_micros(bytes as u64 / SLOW_BYTES_PER_US)));
        let mut state = self.shared.state();
        state.longest_sync = state.longest_sync.max(sync);
        state.waiting -= batches.len();
        state.waiting_bytes -= bytes;
        state.pending.persisted = batches.last().map(|batch| batch.number);
        state.stats = stats;
        drop(state);
        self.shared.event.notify_one();
        Ok(true)
    }

    /// Repeats a step while the disk is full. `None`: the store was dropped first.
    fn retry_while_full<T>(
        &mut self,
        step: impl Fn(&mut LogWriter) -> Result<T, WriteError>,
    ) -> io::Result<Option<T>> {
        loop {
            match step(&mut self.writer) {
                Ok(result) => return Ok(Some(result)),
                Err(WriteError::Failed(error)) => return Err(error),
                Err(WriteError::Full(error)) if !self.wait_for_space(&error)? => return Ok(None),
                Err(WriteError::Full(_)) => {}
            }
        }
    }

    /// Waits before the next attempt to write to a full disk. `false`: the store was dropped.
    fn wait_for_space(&self, error: &io::Error) -> io::Result<bool> {
        self.shared.state().stats = StoreStats { reserve_bytes: 0, ..self.writer.stats() };
        self.set_full(true);
        let state = self.shared.state();
        if state.phase == StorePhase::Closing {
            return Err(io::Error::new(error.kind(), "the disk is full"));
        }
        let (state, _) = self
            .shared
            .work
            .wait_timeout_while(state, self.config.retry_after, |state| state.phase == StorePhase::Open)
            .unwrap_or_else(PoisonError::into_inner);
        Ok(state.phase != StorePhase::Abandoned)
    }

    fn set_full(&self, full: bool) {
        self.shared.change_full(|state| state.full = full);
    }

    /// One step of background work; returns whether there is more.
    fn maintain(&mut self) -> io::Result<bool> {
        let result = self.writer.maintain();
        self.shared.state().stats = self.writer.stats();
        match result {
            Ok(more) => {
                self.set_full(false);
                Ok(more)
            }
            Err(WriteError::Full(_)) => {
                self.set_full(true);
                Ok(false)
            }
            Err(WriteError::Failed(error)) => Err(error),
        }
    }

    /// Idle work: maintenance, and the proof that all records are on disk. Returns whether there is more.
    fn work_while_idle(&mut self) -> io::Result<bool> {
        let more = self.maintain()?;
        match self.writer.write_proof() {
            Err(WriteError::Failed(error)) => return Err(error),
            Err(WriteError::Full(_)) => self.set_full(true),
            Ok(()) => {}
        }
        self.shared.state().stats = self.writer.stats();
        // After a large delete, the log is too long although nobody writes.
        self.request_snapshots();
        Ok(more)
    }

    /// Call it after [`maintain`](Self::maintain), which finds out whether the disk is full.
    fn request_snapshots(&mut self) {
        let requested = self.writer.request_snapshots();
        if requested.is_empty() {
            return;
        }
        let is_short = space_at(&self.path).is_some_and(|space| space.free_bytes < SHORT_SPACE_BYTES);
        let mut state = self.shared.state();
        state.is_short_of_space = is_short || state.full;
        state.pending.requested.extend(requested);
        drop(state);
        self.shared.event.notify_one();
    }

    fn end(&mut self) -> io::Result<()> {
        if self.shared.state().phase == StorePhase::Abandoned {
            return Ok(());
        }
        let writer = &mut self.writer;
        match writer.check_place().and_then(|()| writer.write_proof()).and_then(|()| writer.save_end()) {
            // All submitted batches are on disk; only the proof of it is missing.
            Ok(()) | Err(WriteError::Full(_)) => Ok(()),
            Err(WriteError::Failed(error)) => Err(error),
        }
    }
}
