//! Stores the blocks of datasets: one file each, written once, read whole and verified on every read.
//!
//! **Guarantee.** [`BlockStore::get`] returns exactly what [`BlockStore::put`] was given, or fails. With
//! [`BlockLocation::Kept`], a block is on disk when `put` returns, unless it belongs to a scratch dataset. The store never
//! deletes a block by itself, except a [spare](BlockStore::set_spare) one. After a failed read, the block only stops counting as held, until a read succeeds or the
//! block is stored again.
//!
//! **Room.** The blocks stay within their budget, and leave a [margin](super::margin) of free space for the keys.
//!
//! **Method.** The file `<swarm>/<dataset>/<number>` is written under a temporary name and renamed when complete. A lock
//! on `<swarm>/lock` keeps other nodes out. The [`BlockIndex`] lists the blocks in memory, and its mutex is never held
//! during I/O. `directory` has the files, and `file` the format of a block.

mod directory;
mod file;
mod index;
mod temporary;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;

pub use directory::{SwarmBlocks, swarms_with_blocks};
pub use index::{BlockIndex, Flaw, Header, StoredBlock, StoredDataset};

use super::margin::{margin_bytes, space_at};
use roundtable_core::data_dir::is_full;
use roundtable_core::dataset::{BlockId, MAX_BLOCK_BYTES};
use roundtable_core::id::{DatasetId, SwarmId};
use roundtable_core::os::DiskSpace;
use roundtable_core::private;
use roundtable_core::sync::lock;
use temporary::TemporaryDir;

/// The name of the directory of blocks in a data directory.
pub const BLOCKS_DIRECTORY: &str = "blocks";
/// The default limit for the size of all blocks.
pub const DEFAULT_BLOCK_BUDGET: u64 = 16 * 1024 * 1024 * 1024;

/// Where a node stores its blocks.
#[derive(Debug, Clone)]
pub enum BlockLocation {
    /// In this directory, across restarts. Each block is synced.
    Kept(PathBuf),
    /// In a temporary directory below this one, removed with the store.
    Temporary(PathBuf),
}

impl BlockLocation {
    fn path(&self) -> &Path {
        let (Self::Kept(path) | Self::Temporary(path)) = self;
        path
    }
}

/// The blocks of a node. The methods that can fail, and those that remove something, block the thread.
#[derive(Debug)]
pub struct BlockStore {
    location: BlockLocation,
    budget: u64,
    /// Measures the disk. Tests replace it.
    space_at: fn(&Path) -> Option<DiskSpace>,
    state: Mutex<State>,
    /// Shared while a block is written, and exclusive while the directory is opened or a file is deleted.
    files: RwLock<()>,
    scratch: Mutex<Option<TemporaryDir>>,
}

#[derive(Debug)]
struct State {
    swarm: Option<SwarmId>,
    directory: Option<Arc<SwarmBlocks>>,
    access: BlockAccess,
    index: BlockIndex,
    /// Bytes of the blocks that are being written, and of the node's other files.
    reserved: u64,
    /// The part of `reserved` that the disk may still count as free.
    unwritten: u64,
    /// See [`BlockStore::set_log_growth`].
    log_growth: u64,
    /// The size that the blocks could reach on their disk when it was last measured.
    disk_capacity: u64,
    /// The number of blocks that are being written.
    writing: usize,
    /// The datasets to delete if there is no room, in this order.
    spare: Arc<[DatasetId]>,
}

/// Whether a store can use its directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BlockAccess {
    /// It has not read the directory since it entered its swarm, so there may be any blocks.
    Unread,
    /// The index shows what the directory has.
    Open,
    /// Another running node uses the directory, so this one has no blocks. With the reason as text.
    Shared(Arc<str>),
    /// The directory can't be read, for this reason. It may have any blocks.
    Failed(Arc<str>),
}

/// Why a block was not stored or returned.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BlockError {
    /// The node is in no swarm, or in another one.
    #[error("the node is not in this swarm")]
    NoSwarm,
    /// The block is not stored here.
    #[error("no such block")]
    NotHeld,
    /// The block's file has wrong contents, as the text says.
    #[error("the block is damaged: {0}")]
    Damaged(String),
    /// The blocks have reached their limit, or the disk has no free space beyond its margin.
    #[error("not stored: the disk or its share for blocks is full")]
    Full,
    /// The bytes don't match the checksum, or another block has this id.
    #[error("not stored: the data does not match the block")]
    Mismatch,
    /// Another running node keeps its blocks in this directory.
    #[error("another running node keeps its blocks in {}", .0.display())]
    Shared(PathBuf),
    /// The disk failed.
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for BlockError {
    fn from(error: io::Error) -> Self {
        if is_full(&error) { Self::Full } else { Self::Io(error) }
    }
}

impl State {
    fn reserve(&mut self, bytes: u64) {
        self.reserved += bytes;
        self.unwritten += bytes;
    }

    fn reset(&mut self, access: BlockAccess) -> Option<Arc<SwarmBlocks>> {
        self.access = access;
        self.spare = Arc::default();
        self.index = BlockIndex::new(rand::random());
        self.directory.take()
    }
}

impl BlockStore {
    /// Creates a store. It does not access the disk before the node enters a swarm.
    pub fn new(location: BlockLocation, budget: u64) -> Self {
        let state = State {
            swarm: None,
            directory: None,
            access: BlockAccess::Unread,
            index: BlockIndex::new(rand::random()),
            reserved: 0,
            unwritten: 0,
            log_growth: 0,
            disk_capacity: u64::MAX,
            writing: 0,
            spare: Arc::default(),
        };
        Self {
            location,
            budget,
            space_at,
            state: Mutex::new(state),
            files: RwLock::default(),
            scratch: Mutex::default(),
        }
    }

    /// The limit for the size of all blocks.
    pub fn budget(&self) -> u64 {
        self.budget
    }

    /// Whether the store can use its directory, and the number of its blocks, including those being written.
    pub fn status(&self) -> (BlockAccess, usize) {
        let state = self.state();
        (state.access.clone(), state.index.count() + state.writing)
    }

    /// Size of all blocks, including those being written.
    pub fn used(&self) -> u64 {
        let state = self.state();
        state.index.bytes() + state.reserved
    }

    /// The bytes that can still be stored, also by deleting spare datasets. The disk counts as last
    /// [measured](Self::measure_disk).
    pub fn free(&self) -> u64 {
        let state = self.state();
        let spare = state.spare.iter().filter_map(|id| state.index.datasets().get(id));
        let spare: u64 = spare.flat_map(|dataset| dataset.blocks.values()).map(|block| block.bytes()).sum();
        self.budget.min(state.disk_capacity).saturating_sub(state.index.bytes() + state.reserved - spare)
    }

    /// Measures the free space of the disk for [`free`](Self::free). Blocks the thread.
    pub fn measure_disk(&self) {
        let Some(space) = (self.space_at)(self.location.path()) else { return };
        let mut state = self.state();
        let on_disk = (state.index.bytes() + state.reserved).saturating_sub(state.unwritten);
        state.disk_capacity =
            (on_disk + space.free_bytes).saturating_sub(state.log_growth + margin_bytes(space.total_bytes));
    }

    /// The swarm of these blocks.
    pub fn swarm(&self) -> Option<SwarmId> {
        self.state().swarm
    }

    /// Uses the index, for a short time. Only the store adds and removes blocks.
    pub fn with_index<T>(&self, work: impl FnOnce(&mut BlockIndex) -> T) -> T {
        work(&mut self.state().index)
    }

    /// Changes the swarm; [`refresh`](Self::refresh) then finds its blocks. Returns the directory of the previous swarm,
    /// unless a read or a write still uses it. Dropping a directory keeps its blocks, unless it is temporary.
    pub fn set_swarm(&self, swarm: Option<SwarmId>) -> Option<SwarmBlocks> {
        let mut state = self.state();
        let had_swarm = std::mem::replace(&mut state.swarm, swarm).is_some();
        let has_files = matches!(self.location, BlockLocation::Kept(_));
        let previous = state.reset(if has_files { BlockAccess::Unread } else { BlockAccess::Open });
        drop(state);
        if had_swarm {
            *lock(&self.scratch) = None;
        }
        previous.and_then(Arc::into_inner)
    }

    /// Reads the swarm's directory if that hasn't succeeded yet, or if it has been replaced. Also tries again the
    /// datasets that couldn't be listed.
    ///
    /// # Errors
    /// If the directory can't be used. The store then has no blocks.
    pub fn refresh(&self) -> Result<(), BlockError> {
        let directory = self.state().directory.clone();
        let Some(directory) = directory.filter(|directory| !directory.is_stale()) else {
            return self.open(false).map(drop);
        };
        let unlisted = |(id, dataset): (&DatasetId, &StoredDataset)| dataset.is_unlisted.then_some(*id);
        let unlisted: Vec<_> =
            self.with_index(|index| index.datasets().iter().filter_map(unlisted).collect());
        for id in unlisted {
            let _exclusive = self.exclusive();
            let found = directory.scan(id);
            self.change(&directory, |index| match found {
                Some(dataset) if dataset.is_unlisted => {}
                Some(dataset) => index.insert_dataset(id, dataset),
                None => drop(index.remove_dataset(id)),
            });
        }
        Ok(())
    }

    /// Opens and reads the swarm's directory. `None`: it doesn't exist, and is not to be created.
    fn open(&self, creates: bool) -> Result<Option<Arc<SwarmBlocks>>, BlockError> {
        let _exclusive = self.exclusive();
        let (swarm, known, is_first) = {
            let state = self.state();
            (
                state.swarm.ok_or(BlockError::NoSwarm)?,
                state.directory.clone(),
                state.access == BlockAccess::Unread,
            )
        };
        match known {
            // Another thread has opened it meanwhile.
            Some(known) if !known.is_stale() => return Ok(Some(known)),
            Some(_) => drop(self.state().reset(BlockAccess::Unread)),
            None => {}
        }
        let directory = match &self.location {
            BlockLocation::Kept(root) => {
                if is_first {
                    temporary::remove_abandoned(root);
                }
                if creates {
                    SwarmBlocks::create(root, swarm)?;
                }
                SwarmBlocks::open(root, swarm)
            }
            BlockLocation::Temporary(parent) if creates => Ok(Some(SwarmBlocks::temporary(parent, swarm)?)),
            BlockLocation::Temporary(_) => Ok(None),
        };
        let scanned = directory.and_then(|directory| {
            let ids = directory.as_ref().map_or(Ok(Vec::new()), SwarmBlocks::list)?;
            let scan = |id| Some((id, directory.as_ref()?.scan(id)?));
            let datasets: Vec<_> = ids.into_iter().filter_map(scan).collect();
            Ok((directory.map(Arc::new), datasets))
        });
        let mut state = self.state();
        if state.swarm != Some(swarm) {
            return Err(BlockError::NoSwarm);
        }
        state.access = match &scanned {
            Ok(_) => BlockAccess::Open,
            Err(error @ BlockError::Shared(_)) => BlockAccess::Shared(error.to_string().into()),
            Err(error) => {
                BlockAccess::Failed(format!("the directory of blocks can't be read: {error}").into())
            }
        };
        let (directory, datasets) = scanned?;
        for (id, dataset) in datasets {
            state.index.insert_dataset(id, dataset);
        }
        state.directory.clone_from(&directory);
        Ok(directory)
    }

    fn directory_for_writing(&self) -> Result<Arc<SwarmBlocks>, BlockError> {
        let known = self.state().directory.clone();
        known.map_or_else(|| self.open(true)?.ok_or(BlockError::NoSwarm), Ok)
    }

    /// Stores a block. Storing the same block again is no error, and replaces a copy with a flaw.
    ///
    /// # Errors
    /// The block was not stored.
    pub fn put(&self, block: BlockId, name: &[u8], checksum: u32, bytes: &[u8]) -> Result<(), BlockError> {
        let header = Header::of(bytes);
        if bytes.len() > MAX_BLOCK_BYTES || header.checksum != checksum {
            return Err(BlockError::Mismatch);
        }
        self.making_room(|| self.write(block, name, header, bytes))
    }

    /// Names the datasets that no longer exist, and whose blocks stay only while there is room. The first goes first.
    pub fn set_spare(&self, datasets: &[DatasetId]) {
        let mut state = self.state();
        if *state.spare != *datasets {
            state.spare = datasets.into();
        }
    }

    /// Adds to the margin the bytes by which the log may grow although no key is added.
    pub fn set_log_growth(&self, bytes: u64) {
        self.state().log_growth = bytes;
    }

    /// Deletes spare datasets while the margin is short, because keys or other files have taken space.
    pub fn restore_margin(&self) {
        if !self.state().spare.is_empty() {
            // The margin may stay short: no other block is ever deleted for it.
            let _ = self.making_room(|| self.check_margin(0));
        }
    }

    /// Repeats work that finds no room, after deleting one spare dataset each time.
    fn making_room(&self, work: impl Fn() -> Result<(), BlockError>) -> Result<(), BlockError> {
        // Taken first, because another thread may delete one of them after the work has failed.
        let spare = Arc::clone(&self.state().spare);
        for &id in &*spare {
            match work() {
                Err(BlockError::Full) => self.remove_dataset(id, |index| index.remove_dataset(id)),
                result => return result,
            }
        }
        work()
    }

    fn write(&self, block: BlockId, name: &[u8], header: Header, bytes: &[u8]) -> Result<(), BlockError> {
        let directory = self.directory_for_writing()?;
        let _shared = self.shared();
        let (has_name, has_flaw) = {
            let mut state = self.state();
            let stored = state.index.get(block);
            match stored.filter(|stored| stored.flaw.is_none()) {
                Some(stored) if stored.header == Some(header) => {
                    state.index.keep(block.dataset);
                    return Ok(());
                }
                Some(_) => return Err(BlockError::Mismatch),
                None => {}
            }
            let replaced = stored.and_then(|stored| stored.header).map_or(0, |header| header.length);
            if !self.fits_budget(&state, header.length.saturating_sub(replaced).into()) {
                return Err(BlockError::Full);
            }
            state.reserve(header.length.into());
            state.writing += 1;
            let dataset = state.index.datasets().get(&block.dataset);
            (dataset.is_some_and(|dataset| dataset.name.as_deref() == Some(name)), stored.is_some())
        };
        // A block that replaces its own file takes no further space.
        let replaces = has_flaw && directory.block_path(block).exists();
        let room = if replaces { Ok(()) } else { self.check_margin(0) };
        let written = room.and_then(|()| {
            // After a flaw, the directory may be gone too.
            if !has_name || has_flaw {
                directory.write_name(block.dataset, name)?;
            }
            Ok(directory.write_block(block, header, bytes)?)
        });
        if has_flaw && written.is_ok() {
            directory.set_damaged(block, false);
        }
        let noted = written.map(|()| self.change(&directory, |index| index.insert(block, name, header)));
        let mut state = self.state();
        state.reserved -= u64::from(header.length);
        state.unwritten -= u64::from(header.length);
        state.writing -= 1;
        noted?.ok_or(BlockError::NoSwarm)
    }

    /// Finds out whether a block of this length could be stored.
    ///
    /// # Errors
    /// As [`put`](Self::put) would fail.
    pub fn probe(&self, length: u32) -> Result<(), BlockError> {
        self.making_room(|| {
            if !self.fits_budget(&self.state(), length.into()) {
                return Err(BlockError::Full);
            }
            self.check_margin(length.into())?;
            Ok(self.directory_for_writing()?.probe(length)?)
        })
    }

    /// The checksum and the bytes of a block. It tries the file even if the last read has failed.
    ///
    /// # Errors
    /// Unless it is [`BlockError::NotHeld`], the block no longer counts as held. Its file stays.
    pub fn get(&self, block: BlockId) -> Result<(u32, Bytes), BlockError> {
        let (directory, stored) = {
            let state = self.state();
            state.directory.clone().zip(state.index.get(block)).ok_or(BlockError::NotHeld)?
        };
        let read = file::read(&directory.block_path(block), stored.header);
        let result = read.as_ref().map(|(header, _)| *header).map_err(file::flaw_of);
        if result == Err(Flaw::Damaged) || result.is_ok() && stored.flaw.is_some() {
            directory.set_damaged(block, result.is_err());
        }
        let is_stored = self.change(&directory, |index| {
            index.note_read(block, result);
            index.get(block).is_some()
        });
        match read {
            Ok((header, bytes)) => Ok((header.checksum, bytes)),
            // It was deleted during the read.
            Err(_) if is_stored != Some(true) => Err(BlockError::NotHeld),
            Err(error) if result == Err(Flaw::Damaged) => Err(BlockError::Damaged(error.to_string())),
            Err(error) => Err(BlockError::Io(error)),
        }
    }

    /// Records that a dataset is sealed under this name. Without that record, its blocks are only freed later, so a
    /// failure is no error.
    pub fn note_sealed(&self, id: DatasetId, name: &[u8]) {
        let _shared = self.shared();
        let (directory, has_name) = {
            let state = self.state();
            let Some((directory, dataset)) = state.directory.clone().zip(state.index.datasets().get(&id))
            else {
                return;
            };
            (directory, dataset.name.as_deref() == Some(name))
        };
        if !has_name {
            let _ = directory.write_name(id, name);
        }
        let _ = directory.write_sealed(id);
        self.change(&directory, |index| index.note_sealed(id, name));
    }

    /// Deletes a block after `remove` has taken it from the index: [`BlockIndex::remove`] or
    /// [`BlockIndex::remove_unused`].
    pub fn remove(&self, block: BlockId, remove: fn(&mut BlockIndex, BlockId)) {
        let _exclusive = self.exclusive();
        let Some(directory) = self.state().directory.clone() else { return };
        let is_last = self.change(&directory, |index| {
            index.get(block)?;
            remove(index, block);
            Some(!index.datasets().contains_key(&block.dataset))
        });
        match is_last.flatten() {
            Some(true) => directory.remove_dataset(block.dataset, [block.number]),
            Some(false) => directory.remove_block(block),
            None => {}
        }
    }

    /// Deletes the blocks of a dataset if `remove` takes it from the index: [`BlockIndex::remove_dataset`] or
    /// [`BlockIndex::expire`].
    pub fn remove_dataset(
        &self,
        id: DatasetId,
        remove: impl FnOnce(&mut BlockIndex) -> Option<StoredDataset>,
    ) {
        let _exclusive = self.exclusive();
        let Some(directory) = self.state().directory.clone() else { return };
        if let Some(dataset) = self.change(&directory, remove).flatten() {
            directory.remove_dataset(id, dataset.blocks.into_keys());
        }
    }

    /// Reserves room for other files of the node, on the disk of the blocks. `false`: too little is left. The caller
    /// must then [note](Self::note_written) that it has written the bytes, or never will. Blocks the thread.
    pub fn reserve(&self, bytes: u64) -> bool {
        let reserve = || {
            let mut state = self.state();
            if !self.fits_budget(&state, bytes) {
                return Err(BlockError::Full);
            }
            state.reserve(bytes);
            drop(state);
            self.check_margin(0).inspect_err(|_| {
                self.note_written(bytes);
                self.release(bytes);
            })
        };
        self.making_room(reserve).is_ok()
    }

    /// Notes that [reserved](Self::reserve) bytes will take no more of the disk's free space.
    pub fn note_written(&self, bytes: u64) {
        self.state().unwritten -= bytes;
    }

    /// Releases [reserved](Self::reserve) bytes.
    pub fn release(&self, bytes: u64) {
        let mut state = self.state();
        state.reserved = state.reserved.saturating_sub(bytes);
    }

    /// A temporary directory for the runs of jobs, on the disk of the blocks.
    ///
    /// # Errors
    /// If the directory cannot be created.
    pub fn scratch(&self) -> io::Result<PathBuf> {
        let parent = self.location.path();
        let mut scratch = lock(&self.scratch);
        let directory = match &mut *scratch {
            Some(known) => known,
            none => {
                private::make_directory(parent)?;
                none.insert(TemporaryDir::create_in(parent)?)
            }
        };
        let path = directory.path().join("runs");
        private::make_directory(&path)?;
        Ok(path)
    }

    fn fits_budget(&self, state: &State, bytes: u64) -> bool {
        state.index.bytes() + state.reserved + bytes <= self.budget
    }

    /// Fails unless the disk keeps its margin after all writes in flight and `bytes` more.
    fn check_margin(&self, bytes: u64) -> Result<(), BlockError> {
        // The state is read first, so a write that ends meanwhile counts twice, instead of not at all.
        let needed = {
            let state = self.state();
            state.unwritten + state.log_growth + bytes
        };
        match (self.space_at)(self.location.path()) {
            Some(space) if space.free_bytes < needed + margin_bytes(space.total_bytes) => {
                Err(BlockError::Full)
            }
            _ => Ok(()),
        }
    }

    /// Changes the index, unless it is that of another directory by now.
    fn change<T>(&self, directory: &Arc<SwarmBlocks>, work: impl FnOnce(&mut BlockIndex) -> T) -> Option<T> {
        let mut state = self.state();
        state.directory.as_ref().filter(|current| Arc::ptr_eq(current, directory))?;
        Some(work(&mut state.index))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn shared(&self) -> RwLockReadGuard<'_, ()> {
        self.files.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn exclusive(&self) -> RwLockWriteGuard<'_, ()> {
        self.files.write().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
