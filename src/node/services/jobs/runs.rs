//! The sorted runs that a member stores for jobs: files beside its blocks, which count towards the same limit.
//!
//! They are deleted when the job ends, or after a while without a request for the job: its coordinating process may be
//! gone.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::{Launcher, Offer};
use roundtable_compute::sort::{Run, RunPart};
use roundtable_core::data_dir::is_full;
use roundtable_core::id::JobId;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::future::spawn_blocking;
use roundtable_storage::BlockStore;
use roundtable_wire::{MAX_RUNS, WorkError};

/// Most jobs that a node stores runs for.
const MAX_JOBS: usize = 64;
/// How long a job is kept without a request.
const JOB_TTL: Duration = Duration::from_secs(300);
/// Size of the write buffer for a run, in bytes.
pub(super) const WRITE_BYTES: usize = 256 * 1024;
/// Bytes to reserve at once, from the limit for blocks, for a run of unknown length.
const RESERVED_BYTES: u64 = 1024 * 1024;

/// The runs of all jobs.
pub(super) struct Runs {
    store: Arc<BlockStore>,
    jobs: Mutex<BTreeMap<JobId, JobRuns>>,
    files: AtomicU64,
}

/// The state of one job.
struct JobRuns {
    used: Timestamp,
    ended: CancellationToken,
    /// Shared with all running tasks of the job.
    tasks: Arc<()>,
    runs: BTreeMap<u32, Arc<RunFile>>,
    /// By the names of their offers.
    launchers: BTreeMap<String, Arc<dyn Launcher>>,
}

/// A running task; it keeps its job from expiring.
pub(super) struct Opened {
    /// Cancelled when the job ends.
    pub(super) ended: CancellationToken,
    _task: Arc<()>,
}

/// A requested part of a run.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestedPart {
    pub(super) job: JobId,
    pub(super) task: u32,
    pub(super) range: u32,
    pub(super) offset: u64,
    pub(super) limit: u64,
}

impl Runs {
    /// Runs that share the limit of this store.
    pub(super) fn new(store: Arc<BlockStore>) -> Self {
        Self { store, jobs: Mutex::default(), files: AtomicU64::new(0) }
    }

    /// Registers a task with its job.
    pub(super) fn open(&self, job: JobId, now: Timestamp) -> Result<Opened, WorkError> {
        let mut jobs = lock(&self.jobs);
        if jobs.len() >= MAX_JOBS && !jobs.contains_key(&job) {
            return Err(WorkError::DiskFull);
        }
        let job = jobs.entry(job).or_insert_with(|| JobRuns {
            used: now,
            ended: CancellationToken::new(),
            tasks: Arc::default(),
            runs: BTreeMap::new(),
            launchers: BTreeMap::new(),
        });
        job.used = now;
        Ok(Opened { ended: job.ended.clone(), _task: Arc::clone(&job.tasks) })
    }

    /// What runs an offer for a job.
    pub(super) fn launcher(&self, job: JobId, offer: &Offer) -> Result<Arc<dyn Launcher>, WorkError> {
        let mut jobs = lock(&self.jobs);
        let launchers = &mut jobs.get_mut(&job).ok_or(WorkError::Ended)?.launchers;
        let new = || offer.launcher.for_job().unwrap_or_else(|| Arc::clone(&offer.launcher));
        Ok(Arc::clone(launchers.entry(offer.name.clone()).or_insert_with(new)))
    }

    /// Stores the run that a task has made.
    pub(super) fn keep(&self, job: JobId, task: u32, file: RunFile, now: Timestamp) -> Result<(), WorkError> {
        let mut jobs = lock(&self.jobs);
        let job = jobs.get_mut(&job).ok_or(WorkError::Ended)?;
        job.used = now;
        if job.runs.len() >= MAX_RUNS {
            return Err(WorkError::Limit);
        }
        let before = job.runs.insert(task, Arc::new(file));
        drop(jobs);
        drop(before);
        Ok(())
    }

    /// Ends a job and deletes its runs.
    pub(super) fn end(&self, job: JobId) {
        let ended = lock(&self.jobs).remove(&job);
        if let Some(job) = ended {
            job.ended.cancel();
        }
    }

    /// The time since the last request for a job.
    pub(super) fn idle(&self, job: JobId, now: Timestamp) -> Duration {
        lock(&self.jobs).get(&job).map_or(Duration::ZERO, |job| now.since(job.used))
    }

    /// Ends the jobs without recent requests.
    pub(super) fn expire(&self, now: Timestamp) {
        let is_over = |job: &JobRuns| now.since(job.used) >= JOB_TTL && Arc::strong_count(&job.tasks) == 1;
        let over: Vec<JobId> =
            lock(&self.jobs).iter().filter(|(_, job)| is_over(job)).map(|(id, _)| *id).collect();
        for job in over {
            self.end(job);
        }
    }

    /// The next bytes of one range of a run.
    pub(super) async fn part(&self, requested: RequestedPart, now: Timestamp) -> Result<Bytes, WorkError> {
        let run = {
            let mut jobs = lock(&self.jobs);
            let job = jobs.get_mut(&requested.job).ok_or(WorkError::NoRun)?;
            job.used = now;
            Arc::clone(job.runs.get(&requested.task).ok_or(WorkError::NoRun)?)
        };
        let range = requested.range as usize;
        let part = run.parts.get(range).ok_or(WorkError::NoRun)?;
        // An offset beyond the end returns no bytes.
        let offset = requested.offset.min(part.bytes);
        let start = run.parts[..range].iter().map(|part| part.bytes).sum::<u64>() + offset;
        let length = (part.bytes - offset).min(requested.limit);
        let read = move || -> io::Result<Bytes> {
            let mut bytes = Vec::with_capacity(usize::try_from(length).map_err(io::Error::other)?);
            let mut file = roundtable_core::os::open(&run.path)?;
            file.seek(SeekFrom::Start(start))?;
            if (file.take(length).read_to_end(&mut bytes)? as u64) < length {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            Ok(bytes.into())
        };
        match spawn_blocking(read).await {
            Ok(read) => read.map_err(|error| WorkError::Disk(error.to_string())),
            Err(_) => Err(WorkError::Ended),
        }
    }

    /// Writes a run of at most `most` bytes to a file. Blocks the thread.
    pub(super) fn write(
        &self,
        most: u64,
        sort: impl FnOnce(&mut BufWriter<File>) -> io::Result<Run>,
    ) -> Result<(RunFile, Run), WorkError> {
        let (mut file, out) = self.create()?;
        file.reserved.take(most).map_err(disk)?;
        let mut out = BufWriter::with_capacity(WRITE_BYTES, out);
        let run = sort(&mut out).map_err(disk)?;
        out.flush().map_err(disk)?;
        file.reserved.note_written();
        file.parts.clone_from(&run.parts);
        Ok((file, run))
    }

    /// Creates an empty run. Blocks the thread.
    pub(super) fn create(&self) -> Result<(RunFile, File), WorkError> {
        let number = self.files.fetch_add(1, Ordering::Relaxed);
        let path = self.store.scratch().map_err(disk)?.join(number.to_string());
        // From here on, dropping `file` deletes the file and releases its reservation.
        let file = RunFile { path, parts: Vec::new(), reserved: self.reserve_nothing() };
        let out = File::create(&file.path).map_err(disk)?;
        Ok((file, out))
    }

    /// An empty reservation from the limit for blocks.
    pub(super) fn reserve_nothing(&self) -> Reserved {
        Reserved { store: Arc::clone(&self.store), bytes: 0, used: 0, unwritten: 0 }
    }
}

/// A run on disk, deleted with its last reference.
pub(super) struct RunFile {
    path: PathBuf,
    parts: Vec<RunPart>,
    reserved: Reserved,
}

impl RunFile {
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Sets the parts of the written run, and the space reserved for it.
    pub(super) fn complete(&mut self, parts: Vec<RunPart>, reserved: Reserved) {
        self.parts = parts;
        self.reserved = reserved;
        self.reserved.note_written();
    }
}

impl Drop for RunFile {
    fn drop(&mut self) {
        // If this fails, the file is deleted with its directory.
        let _ = fs::remove_file(&self.path);
    }
}

/// Space reserved for a file from the node's limit for blocks; released on drop.
pub(super) struct Reserved {
    store: Arc<BlockStore>,
    bytes: u64,
    /// Reserved bytes that are in use.
    used: u64,
    /// Reserved bytes that may not be in the file yet.
    unwritten: u64,
}

impl Reserved {
    /// Uses `bytes` more, and reserves more space if needed.
    pub(super) fn take(&mut self, bytes: u64) -> io::Result<()> {
        let needed = (self.used + bytes).saturating_sub(self.bytes);
        if needed > 0 {
            self.note_written();
            let more = needed.max(RESERVED_BYTES);
            if !self.store.reserve(more) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.bytes += more;
            self.unwritten = more;
        }
        self.used += bytes;
        Ok(())
    }

    fn note_written(&mut self) {
        self.store.note_written(std::mem::take(&mut self.unwritten));
    }

    /// An empty reservation for another file.
    pub(super) fn another(&self) -> Self {
        Self { store: Arc::clone(&self.store), bytes: 0, used: 0, unwritten: 0 }
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.note_written();
        self.store.release(self.bytes);
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is handed to map_err")]
fn disk(error: io::Error) -> WorkError {
    if is_full(&error) { WorkError::DiskFull } else { WorkError::Disk(error.to_string()) }
}
