//! The disk in memory, with Windows' rules for files and with a virus scanner.
//!
//! Where versions of Windows differ, the strictest rule holds: an open file can be neither replaced nor removed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use super::memory::MemoryDisk;
use crate::disk::{Disk, File, Lock};
use roundtable_core::os::Patience;

pub(super) const ACCESS_DENIED: i32 = 5;
pub(super) const SHARING_VIOLATION: i32 = 32;
pub(super) const LOCK_VIOLATION: i32 = 33;
const DIR_NOT_EMPTY: i32 = 145;

/// Clones are the same disk.
#[derive(Debug, Clone)]
pub(super) struct WindowsDisk {
    pub(super) memory: MemoryDisk,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The path of each open file, once for each handle.
    open: Vec<PathBuf>,
    locked: BTreeSet<PathBuf>,
    /// The scanner holds each file that gets a new name, until it has caused this many refusals.
    scan_length: u32,
    /// The files that the scanner holds, with the refusals that are left.
    scanned: BTreeMap<PathBuf, u32>,
    refusals: u32,
}

/// An open file or a lock.
#[derive(Debug)]
struct Handle<T> {
    inner: T,
    disk: WindowsDisk,
    path: PathBuf,
    is_lock: bool,
}

impl WindowsDisk {
    pub(super) fn new(memory: MemoryDisk) -> Self {
        Self { memory, state: Arc::default() }
    }

    /// Lets the scanner hold each new file for this many refusals, and closes those that it holds now.
    pub(super) fn scan_for(&self, refusals: u32) {
        let mut state = self.state();
        state.scan_length = refusals;
        state.scanned.clear();
    }

    /// How often the scanner has made an operation fail.
    pub(super) fn refusals(&self) -> u32 {
        self.state().refusals
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn scan(&self, path: &Path) {
        let mut state = self.state();
        let refusals = state.scan_length;
        state.scanned.insert(path.to_owned(), refusals);
    }

    /// Fails if the scanner holds this file, or one in this directory.
    fn unless_scanned(&self, path: &Path, code: i32) -> io::Result<()> {
        let mut state = self.state();
        let mut is_held = false;
        for (_, left) in state.scanned.iter_mut().filter(|(held, left)| held.starts_with(path) && **left > 0)
        {
            *left -= 1;
            is_held = true;
        }
        state.refusals += u32::from(is_held);
        refuse_if(is_held, code)
    }

    /// Fails if any program has this file open, or one in this directory.
    fn unless_open(&self, path: &Path, code: i32) -> io::Result<()> {
        refuse_if(self.state().open.iter().any(|open| open.starts_with(path)), code)?;
        self.unless_scanned(path, code)
    }

    fn handle<T>(&self, inner: T, path: &Path, is_lock: bool) -> Handle<T> {
        let mut state = self.state();
        state.open.push(path.to_owned());
        state.locked.extend(is_lock.then(|| path.to_owned()));
        Handle { inner, disk: self.clone(), path: path.to_owned(), is_lock }
    }
}

fn refuse_if(is_refused: bool, code: i32) -> io::Result<()> {
    if is_refused { Err(io::Error::from_raw_os_error(code)) } else { Ok(()) }
}

impl Disk for WindowsDisk {
    fn make_dir(&self, path: &Path) -> io::Result<()> {
        self.memory.make_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.memory.list(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.unless_scanned(path, SHARING_VIOLATION)?;
        let file = self.memory.create(path)?;
        self.scan(path);
        Ok(Box::new(self.handle(file, path, false)))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.unless_scanned(path, SHARING_VIOLATION)?;
        Ok(Box::new(self.handle(self.memory.open(path)?, path, false)))
    }

    fn open_durable(&self, _path: &Path) -> Option<Box<dyn File>> {
        None
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let is_dir = self.memory.list(from).is_ok();
        self.unless_open(from, if is_dir { ACCESS_DENIED } else { SHARING_VIOLATION })?;
        self.unless_open(to, ACCESS_DENIED)?;
        self.memory.rename(from, to)?;
        self.scan(to);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.unless_open(path, SHARING_VIOLATION)?;
        self.memory.remove(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.unless_open(path, DIR_NOT_EMPTY)?;
        self.memory.remove_dir(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.memory.sync_dir(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Lock>>> {
        self.unless_scanned(path, SHARING_VIOLATION)?;
        let lock = self.memory.lock(path)?;
        self.scan(path);
        Ok(lock.map(|lock| Box::new(self.handle(lock, path, true)) as Box<dyn Lock>))
    }

    /// The scanner counts refusals instead of time.
    fn patience(&self) -> Patience {
        Patience { pause: Duration::ZERO, ..Patience::WINDOWS }
    }
}

impl<T> Drop for Handle<T> {
    fn drop(&mut self) {
        let mut state = self.disk.state();
        let at = state.open.iter().position(|open| *open == self.path).unwrap();
        state.open.swap_remove(at);
        if self.is_lock {
            state.locked.remove(&self.path);
        }
    }
}

impl Lock for Handle<Box<dyn Lock>> {}

impl File for Handle<Box<dyn File>> {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        refuse_if(self.disk.state().locked.contains(&self.path), LOCK_VIOLATION)?;
        self.inner.read_at(buffer, at)
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize> {
        refuse_if(self.disk.state().locked.contains(&self.path), LOCK_VIOLATION)?;
        self.inner.write_at(bytes, at)
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        self.inner.set_size(size)
    }

    fn sync(&self) -> io::Result<()> {
        self.inner.sync()
    }
}
