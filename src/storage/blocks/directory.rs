//! The directory with a node's blocks of one swarm.
//!
//! `blocks` may be a link to a disk with other files, so this module deletes only files whose names it would write
//! itself, and only directories that are then empty.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};

use super::BlockError;
use super::file::{self, flaw_of};
use super::index::{Flaw, Header, StoredBlock, StoredDataset};
use super::temporary::{LOCK_FILE, TemporaryDir};
use crate::dir::TEMP_SUFFIX;
use crate::disk::HeldLock;
use roundtable_core::dataset::BlockId;
use roundtable_core::id::{DatasetId, SwarmId};
use roundtable_core::{os, private};
use roundtable_state_machine::MAX_KEY_BYTES;

/// The file with a dataset's name.
pub(super) const NAME_FILE: &str = "name";
/// An empty file, which exists once the node has seen the dataset sealed.
const SEALED_FILE: &str = "sealed";
/// With a block's number after it, an empty file that exists while the block is known to be damaged.
const DAMAGED_PREFIX: &str = "damaged.";
/// A file that is written only to find out whether there is room.
const PROBE_FILE: &str = "probe.tmp";

/// The directory of one swarm's blocks, which no other node uses while this exists.
#[derive(Debug)]
pub struct SwarmBlocks {
    swarm: SwarmId,
    path: PathBuf,
    /// `None`: the directory is temporary, or no lock can be taken there, as on a disk that is read-only.
    lock: Option<HeldLock>,
    temporary: Option<TemporaryDir>,
    /// Makes the names of unfinished files unique.
    writes: AtomicU64,
}

impl SwarmBlocks {
    /// Opens the directory of a swarm below `root`. `None`: it doesn't exist.
    pub(super) fn open(root: &Path, swarm: SwarmId) -> Result<Option<Self>, BlockError> {
        let path = root.join(swarm.to_string());
        if let Err(error) = fs::metadata(&path) {
            // A link that leads nowhere is a disk that isn't mounted, and may have blocks.
            let is_missing =
                error.kind() == io::ErrorKind::NotFound && !is_dangling(root) && !is_dangling(&path);
            return if is_missing { Ok(None) } else { Err(error.into()) };
        }
        let lock = take_lock(&path)?;
        Ok(Some(Self { swarm, path, lock, temporary: None, writes: AtomicU64::new(0) }))
    }

    /// Creates the directory of a swarm below `root`, durably, and `root` too if it is missing.
    pub(super) fn create(root: &Path, swarm: SwarmId) -> io::Result<()> {
        private::make_directory(&root.join(swarm.to_string()))?;
        os::sync_dir(root)?;
        root.parent().filter(|parent| parent.is_dir()).map_or(Ok(()), os::sync_dir)
    }

    pub(super) fn temporary(parent: &Path, swarm: SwarmId) -> io::Result<Self> {
        let temporary = TemporaryDir::create_in(parent)?;
        let path = temporary.path().join(swarm.to_string());
        private::make_directory(&path)?;
        Ok(Self { swarm, path, lock: None, temporary: Some(temporary), writes: AtomicU64::new(0) })
    }

    /// The swarm of these blocks.
    pub fn swarm(&self) -> SwarmId {
        self.swarm
    }

    /// Whether the directory must be opened again: it was deleted or unmounted, or its lock can be taken by now.
    pub(super) fn is_stale(&self) -> bool {
        let is_gone = |path: &Path| matches!(path.try_exists(), Ok(false));
        match (&self.lock, &self.temporary) {
            (Some(_), _) => is_gone(&self.path.join(LOCK_FILE)),
            (None, Some(_)) => is_gone(&self.path),
            (None, None) => is_gone(&self.path) || !matches!(take_lock(&self.path), Ok(None)),
        }
    }

    /// The datasets that have a directory here.
    pub(super) fn list(&self) -> io::Result<Vec<DatasetId>> {
        let mut datasets = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            let is_file = fs::metadata(entry.path()).is_ok_and(|found| !found.is_dir());
            datasets
                .extend(entry.file_name().to_str().and_then(parse_exactly::<DatasetId>).filter(|_| !is_file));
        }
        let _ = os::remove_file(&self.path.join(PROBE_FILE));
        Ok(datasets)
    }

    /// Finds the blocks of a dataset, and deletes its unfinished files. `None`: it has no blocks.
    pub(super) fn scan(&self, id: DatasetId) -> Option<StoredDataset> {
        let directory = self.dataset_path(id);
        let mut dataset = StoredDataset { name: read_name(&directory).ok(), ..StoredDataset::default() };
        dataset.is_unlisted = scan_files(&directory, &mut dataset).is_err();
        if dataset.blocks.is_empty() && !dataset.is_unlisted {
            // The node was killed while it wrote the first block, or deleted the last.
            self.remove_dataset(id, []);
            return None;
        }
        Some(dataset)
    }

    pub(super) fn dataset_path(&self, id: DatasetId) -> PathBuf {
        self.path.join(id.to_string())
    }

    pub(super) fn block_path(&self, block: BlockId) -> PathBuf {
        self.dataset_path(block.dataset).join(block.number.to_string())
    }

    /// Creates the directory of a dataset, or corrects its name.
    pub(super) fn write_name(&self, id: DatasetId, name: &[u8]) -> io::Result<()> {
        let directory = self.dataset_path(id);
        let is_synced = self.is_synced(id);
        private::make_directory(&directory)?;
        self.replace(&directory, NAME_FILE, &[name], is_synced)?;
        if is_synced { os::sync_dir(&self.path) } else { Ok(()) }
    }

    pub(super) fn write_block(&self, block: BlockId, header: Header, bytes: &[u8]) -> io::Result<()> {
        let directory = self.dataset_path(block.dataset);
        let parts = [&file::encode(header), bytes];
        self.replace(&directory, &block.number.to_string(), &parts, self.is_synced(block.dataset))
    }

    /// Records that a dataset was sealed. It isn't synced: without it, the blocks are only freed later.
    pub(super) fn write_sealed(&self, id: DatasetId) -> io::Result<()> {
        File::create_new(self.dataset_path(id).join(SEALED_FILE)).map(drop)
    }

    /// Records whether a block is damaged, which a start can't tell from its header. If that fails, the node finds the
    /// damage again at its next read.
    pub(super) fn set_damaged(&self, block: BlockId, is_damaged: bool) {
        let path = self.dataset_path(block.dataset).join(format!("{DAMAGED_PREFIX}{}", block.number));
        let _ = if is_damaged { File::create_new(path).map(drop) } else { os::remove_file(&path) };
    }

    /// Finds out whether a block of this length can be written.
    pub(super) fn probe(&self, length: u32) -> io::Result<()> {
        let path = self.path.join(PROBE_FILE);
        let written = fs::write(&path, vec![1; file::HEADER_BYTES + length as usize]);
        let _ = os::remove_file(&path);
        written
    }

    /// Deletes a block. If that fails, the next start finds it again.
    pub(super) fn remove_block(&self, block: BlockId) {
        let _ = os::remove_file(&self.block_path(block));
        self.set_damaged(block, false);
    }

    /// Deletes these last blocks of a dataset, and then its directory.
    pub(super) fn remove_dataset(&self, id: DatasetId, numbers: impl IntoIterator<Item = u32>) {
        let directory = self.dataset_path(id);
        for number in numbers {
            self.remove_block(BlockId { dataset: id, number });
        }
        for name in [SEALED_FILE, NAME_FILE] {
            let _ = os::remove_file(&directory.join(name));
        }
        let _ = fs::remove_dir(directory);
    }

    /// Deletes all blocks, because the node has given up their swarm. Blocks the thread.
    pub fn delete(mut self) {
        for id in self.list().unwrap_or_default() {
            if let Some(dataset) = self.scan(id) {
                self.remove_dataset(id, dataset.blocks.into_keys());
            }
        }
        if self.lock.take().is_some() {
            let _ = os::remove_file(&self.path.join(LOCK_FILE));
        }
        let _ = fs::remove_dir(&self.path);
    }

    fn is_synced(&self, id: DatasetId) -> bool {
        self.temporary.is_none() && !id.is_scratch()
    }

    /// Replaces a file atomically, and durably if it `is_synced`.
    fn replace(&self, directory: &Path, name: &str, parts: &[&[u8]], is_synced: bool) -> io::Result<()> {
        let write = self.writes.fetch_add(1, Ordering::Relaxed);
        let unfinished = directory.join(format!("{name}.{write}{TEMP_SUFFIX}"));
        let written = (|| {
            let mut file = File::create(&unfinished)?;
            for part in parts {
                file.write_all(part)?;
            }
            if is_synced {
                file.sync_data()?;
            }
            os::rename(&unfinished, &directory.join(name))
        })();
        if written.is_err() {
            // It may not exist.
            let _ = os::remove_file(&unfinished);
        }
        written?;
        if is_synced { os::sync_dir(directory) } else { Ok(()) }
    }
}

/// The wanted swarms that have a directory below `root`, each with the size of its files in bytes.
pub fn swarms_with_blocks(root: &Path, is_wanted: impl Fn(SwarmId) -> bool) -> Vec<(SwarmId, u64)> {
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    let swarms = entries(root).filter_map(|swarm| {
        let id = parse_exactly(swarm.file_name().to_str()?).filter(|id| is_wanted(*id))?;
        let files = entries(&swarm.path()).flat_map(|dataset| entries(&dataset.path()));
        Some((id, files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()))
    });
    swarms.collect()
}

/// `Ok(None)`: the lock file can't be created, or the file system has no locks.
fn take_lock(directory: &Path) -> Result<Option<HeldLock>, BlockError> {
    let path = directory.join(LOCK_FILE);
    let writable = private::file().read(true).write(true).create(true).truncate(false).open(&path);
    let Ok(lock) = writable.or_else(|_| file::open(&path)) else { return Ok(None) };
    match lock.try_lock() {
        Ok(()) => Ok(Some(HeldLock(lock))),
        Err(TryLockError::WouldBlock) => Err(BlockError::Shared(directory.to_owned())),
        Err(TryLockError::Error(_)) => Ok(None),
    }
}

fn is_dangling(path: &Path) -> bool {
    path.is_symlink() && !path.exists()
}

fn read_name(directory: &Path) -> io::Result<Vec<u8>> {
    let mut name = Vec::new();
    file::open(&directory.join(NAME_FILE))?.take(MAX_KEY_BYTES as u64).read_to_end(&mut name)?;
    if name.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(name) }
}

fn scan_files(directory: &Path, dataset: &mut StoredDataset) -> io::Result<()> {
    let mut damaged = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else { continue };
        if fs::metadata(&path).is_ok_and(|found| !found.is_file()) {
            continue;
        }
        if let Some(number) = parse_exactly(name) {
            let header = file::open_block(&path).map(|(header, _)| header);
            let flaw = header.as_ref().err().map(flaw_of);
            dataset.blocks.insert(number, StoredBlock { header: header.ok(), flaw, is_departing: false });
        } else if is_unfinished(name) {
            let _ = os::remove_file(&path);
        }
        dataset.was_sealed |= name == SEALED_FILE;
        damaged.extend(
            name.strip_prefix(DAMAGED_PREFIX).and_then(parse_exactly::<u32>).map(|it| (it, path.clone())),
        );
    }
    for (number, path) in damaged {
        match dataset.blocks.get_mut(&number) {
            Some(block) => block.flaw = Some(Flaw::Damaged),
            None => drop(os::remove_file(&path)),
        }
    }
    Ok(())
}

/// Whether [`SwarmBlocks::replace`] gives a file this name.
fn is_unfinished(name: &str) -> bool {
    name.strip_suffix(TEMP_SUFFIX).and_then(|name| name.split_once('.')).is_some_and(|(name, write)| {
        (name == NAME_FILE || parse_exactly::<u32>(name).is_some()) && parse_exactly::<u64>(write).is_some()
    })
}

/// Parses a name only in the form in which the store writes it: `007` is not the name of a block.
fn parse_exactly<T: FromStr + ToString>(name: &str) -> Option<T> {
    name.parse().ok().filter(|parsed: &T| parsed.to_string() == name)
}
