//! Writes large snapshots beside the log, so that no other write waits for them.
//!
//! A thread runs while there are snapshots to write. When one is on the disk, the store reports it, and a later record of
//! the log names its file. One that is discarded before that is deleted.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use super::StoreStats;
use super::disk::Disk;
use super::format::{SnapshotFile, StateDescription};
use super::segment::WriteError;
use super::snapshot::write_snapshot;
use super::store::SharedStore;
use roundtable_core::backoff::Backoff;
use roundtable_core::vec_map::VecMap;
use roundtable_replication::LargeSnapshot;

/// The longest pause between two attempts to write to a full disk: each may write a large part of the snapshot.
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// Bytes encoded at a time.
const PIECE_BYTES: usize = 256 * 1024;
/// An attempt that fails within this many pieces costs little, so the pause after it doesn't grow.
const CHEAP_PIECES: usize = 8;

/// The snapshots that are written beside the log.
#[derive(Debug, Default)]
pub(super) struct SaveQueue {
    waiting: VecDeque<SaveTask>,
    /// The snapshot that is being written; `None`: there is none, or it was discarded.
    current: Option<u64>,
    /// The snapshots that are on the disk, but that no record names yet.
    done: VecMap<u64, (String, SnapshotFile)>,
    /// Whether the thread runs.
    runs: bool,
    /// Whether the thread waits for free space.
    pub(super) full: bool,
    pub(super) stats: StoreStats,
}

#[derive(Debug)]
enum SaveTask {
    Write(LargeSnapshot),
    /// Deletes a file that no record names.
    Delete(String),
}

impl SaveQueue {
    /// Adds a snapshot to write. Returns whether the thread must be started.
    pub(super) fn add(&mut self, snapshot: LargeSnapshot) -> bool {
        self.waiting.push_back(SaveTask::Write(snapshot));
        !std::mem::replace(&mut self.runs, true)
    }

    /// The snapshot is not needed. Returns whether the thread must be started.
    pub(super) fn discard(&mut self, id: u64) -> bool {
        self.waiting.retain(|work| !matches!(work, SaveTask::Write(snapshot) if snapshot.id == id));
        self.current.take_if(|current| *current == id);
        let Some((name, _)) = self.done.remove(&id) else { return false };
        self.waiting.push_back(SaveTask::Delete(name));
        !std::mem::replace(&mut self.runs, true)
    }

    /// The file of a snapshot that a record is about to name.
    pub(super) fn take(&mut self, id: u64) -> Option<SnapshotFile> {
        self.done.remove(&id).map(|(_, file)| file)
    }
}

/// The state of the thread.
pub(super) struct Saver {
    pub(super) shared: Arc<SharedStore>,
    pub(super) disk: Arc<dyn Disk>,
    /// The swarm's directory.
    pub(super) path: PathBuf,
    /// Distinguishes the next file from all others.
    pub(super) sequence: u64,
    /// The first pause on a full disk. It doubles after each costly attempt.
    pub(super) retry_after: Duration,
}

impl Drop for Saver {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.shared.fail(io::Error::other("the thread that writes snapshots panicked"));
        }
    }
}

impl Saver {
    /// Runs until there is nothing left to write.
    pub(super) fn run(mut self) {
        while let Some(work) = self.next() {
            let result = match work {
                SaveTask::Write(snapshot) => self.save(&snapshot),
                SaveTask::Delete(name) => self.disk.remove(&self.path.join(name)),
            };
            if let Err(error) = result
                && !self.is_displaced()
            {
                return self.shared.fail(error);
            }
        }
    }

    fn next(&self) -> Option<SaveTask> {
        let mut state = self.shared.state();
        let work = if state.is_open() { state.saves.waiting.pop_front() } else { None };
        state.saves.runs = work.is_some();
        if let Some(SaveTask::Write(snapshot)) = &work {
            state.saves.current = Some(snapshot.id);
        }
        work
    }

    /// Whether the directory was deleted or moved. That counts as a full disk.
    fn is_displaced(&self) -> bool {
        self.disk.list(&self.path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    /// Whether the snapshot is still needed.
    fn is_needed(&self, id: u64) -> bool {
        let state = self.shared.state();
        state.is_open() && state.saves.current == Some(id)
    }

    fn save(&mut self, snapshot: &LargeSnapshot) -> io::Result<()> {
        let mut backoff = Backoff::new(self.retry_after, MAX_PAUSE);
        while self.is_needed(snapshot.id) {
            let mut pieces = 0;
            match self.write(snapshot, &mut pieces) {
                Ok(()) => break,
                Err(WriteError::Failed(error)) if !self.is_displaced() => return Err(error),
                Err(_) if pieces <= CHEAP_PIECES => self.wait_for_space(snapshot.id, self.retry_after),
                Err(_) => self.wait_for_space(snapshot.id, backoff.advance()),
            }
        }
        self.shared.change_full(|state| state.saves.full = false);
        Ok(())
    }

    /// Counts in `pieces` how far it gets.
    fn write(&mut self, snapshot: &LargeSnapshot, pieces: &mut usize) -> Result<(), WriteError> {
        let LargeSnapshot { id, partition, replica, index, term, .. } = *snapshot;
        let description = StateDescription { partition, replica, index, term, header: &snapshot.header };
        let mut rest = snapshot.state.clone();
        let next = || {
            *pieces += 1;
            let goes_on = !rest.is_finished() && self.is_needed(id);
            goes_on.then(|| Cow::Owned(rest.next_piece(PIECE_BYTES)))
        };
        let mut stats = StoreStats::default();
        let file = write_snapshot(&*self.disk, &self.path, &description, self.sequence, &mut stats, next)?;
        self.sequence = self.sequence.wrapping_add(1);
        self.disk.sync_dir(&self.path).map_err(WriteError::Failed)?;
        let name = file.name(partition, replica);
        let mut state = self.shared.state();
        state.saves.stats.fsyncs += stats.fsyncs + 1;
        state.saves.stats.bytes_written += stats.bytes_written;
        if state.saves.current.take_if(|current| *current == id).is_some() {
            state.saves.done.insert(id, (name, file));
            state.note_saved(id);
        } else {
            // It may be incomplete.
            state.saves.waiting.push_front(SaveTask::Delete(name));
        }
        drop(state);
        self.shared.notify_event();
        Ok(())
    }

    /// Waits before the next attempt to write to a full disk.
    fn wait_for_space(&self, id: u64, pause: Duration) {
        self.shared.change_full(|state| state.saves.full = true);
        let state = self.shared.state();
        let waits = self
            .shared
            .work_of_saver
            .wait_timeout_while(state, pause, |state| state.is_open() && state.saves.current == Some(id));
        drop(waits.unwrap_or_else(PoisonError::into_inner));
    }
}
