//! A data directory: its lock, its format and its small files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use super::disk::{Disk, File, HeldLock, Lock, RealDisk};
use super::format;
use super::names::{is_of_swarm, is_unfinished, swarm_of};
use super::patient::PatientDisk;
use super::segment::segment_number;
use super::writer::LOG_FILE;
use roundtable_core::data_dir::{FORMAT_FILE, FileError, OpenError, is_full};
use roundtable_core::id::SwarmId;
use roundtable_core::level::Level;
use roundtable_core::os;

/// The newest format that this version reads. The format of a directory is the [`Level`] of its swarm.
pub const FORMAT: u32 = Level::LATEST.get() as u32;
/// Text of the file `format`, before the number.
const FORMAT_TEXT: &str = "roundtable data directory, format ";
const TEMP_FORMAT_FILE: &str = "format.tmp";
const LOCK_FILE: &str = "lock";
/// What the root of a new ext4 file system contains.
const LOST_AND_FOUND: &str = "lost+found";
/// Suffix of a file that is being written.
pub(super) const TEMP_SUFFIX: &str = ".tmp";
/// Suffix of a swarm's directory that is being removed.
const REMOVED: &str = ".removed";
/// Suffix of a swarm's directory, or of a file in it, that is kept until the user decides.
pub(super) const SET_ASIDE: &str = ".kept";
/// Maximum length of a small file.
const MAX_FILE_BYTES: u64 = 16 * 1024 * 1024;

/// The directory in which a node keeps its data across restarts. One process at a time can open it.
///
/// It contains `lock`, `format`, the small files that the node [`save`](Self::save)s, and for each swarm a directory
/// named by its id, which a [`Store`](super::Store) reads and writes.
#[derive(Debug, Clone)]
pub struct DataDir {
    inner: Arc<LockedDir>,
}

#[derive(Debug)]
struct LockedDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    _lock: Box<dyn Lock>,
}

impl DataDir {
    /// Opens a directory, and creates it if it is missing or empty.
    ///
    /// # Errors
    /// If another process uses it, if it holds something else, if a newer version wrote it, or if it cannot be read or
    /// written. On Windows, also if it is not on NTFS. Nothing was changed.
    pub fn open(path: &Path) -> Result<Self, OpenError> {
        os::check_durable(path).map_err(|source| OpenError::Io { path: path.to_owned(), source })?;
        Self::open_on(Arc::new(RealDisk), path)
    }

    pub(super) fn open_on(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, OpenError> {
        let io = |source| OpenError::Io { path: path.to_owned(), source };
        let disk: Arc<dyn Disk> = Arc::new(PatientDisk(disk));
        disk.make_dir(path).map_err(|source| match source.kind() {
            io::ErrorKind::AlreadyExists | io::ErrorKind::NotADirectory => {
                OpenError::NotADirectory { path: path.to_owned() }
            }
            _ => io(source),
        })?;
        // Check before locking, which would leave a file in a foreign directory.
        is_ours(&disk.list(path).map_err(io)?, path)?;
        let lock = disk
            .lock(&path.join(LOCK_FILE))
            .map_err(io)?
            .ok_or_else(|| OpenError::Locked { path: path.to_owned() })?;
        let names: BTreeSet<String> = disk.list(path).map_err(io)?.into_iter().collect();
        let dir = Self { inner: Arc::new(LockedDir { disk, path: path.to_owned(), _lock: lock }) };
        let has_format = names.contains(FORMAT_FILE);
        if has_format {
            check_format(&*dir.inner.disk, path)?;
        } else {
            dir.write_format(Level::ONE).map_err(io)?;
        }
        for name in names {
            if let Some(swarm) = name.strip_suffix(REMOVED).and_then(swarm_of) {
                dir.finish_removal(swarm).map_err(io)?;
            } else if is_unfinished(&name) && (has_format || name != TEMP_FORMAT_FILE) {
                dir.inner.disk.remove(&path.join(name)).map_err(io)?;
            }
        }
        Ok(dir)
    }

    /// Whether this version can read a directory, which another process may have open.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn check(path: &Path) -> Result<(), OpenError> {
        let disk = PatientDisk(Arc::new(RealDisk));
        let names = disk.list(path).map_err(|source| OpenError::Io { path: path.to_owned(), source })?;
        is_ours(&names, path)?;
        if names.iter().any(|name| name == FORMAT_FILE) {
            check_format(&disk, path).map(drop)
        } else {
            Ok(())
        }
    }

    /// Whether a process has a directory open. This changes nothing in the directory.
    pub fn is_locked(path: &Path) -> bool {
        let Ok(file) = fs::File::open(path.join(LOCK_FILE)) else { return false };
        // The guard releases the lock at once, even if a child process has a copy of the file.
        let probe = HeldLock(file);
        matches!(probe.0.try_lock_shared(), Err(fs::TryLockError::WouldBlock))
    }

    /// Reads a small file of a directory, which another process may have open; `None` if it was never kept.
    ///
    /// # Errors
    /// As [`load`](Self::load).
    pub fn peek(path: &Path, name: &str) -> Result<Option<Vec<u8>>, FileError> {
        check(name)?;
        load(&PatientDisk(Arc::new(RealDisk)), &path.join(name))
    }

    /// The level of the data: binaries below it refuse the directory.
    ///
    /// # Errors
    /// If the directory's format can't be read, or is unknown to this binary.
    pub fn level(&self) -> Result<Level, OpenError> {
        check_format(&*self.inner.disk, &self.inner.path)
    }

    /// Sets the level, durably and atomically.
    ///
    /// # Errors
    /// If the file with the format can't be written.
    pub fn set_level(&self, level: Level) -> Result<(), FileError> {
        self.write_format(level)
            .map_err(|source| FileError::Io { path: self.inner.path.join(FORMAT_FILE), source })
    }

    fn write_format(&self, level: Level) -> io::Result<()> {
        self.replace(FORMAT_FILE, format!("{FORMAT_TEXT}{level}\n").as_bytes())
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.inner.path
    }

    pub(super) fn disk(&self) -> &Arc<dyn Disk> {
        &self.inner.disk
    }

    pub(super) fn swarm_path(&self, swarm: SwarmId) -> PathBuf {
        self.inner.path.join(swarm.to_string())
    }

    /// Writes a small file durably and atomically: after a crash, it has either the old or the new contents. Only the
    /// user may read it.
    ///
    /// # Errors
    /// If the disk fails, or the name has characters other than letters, digits, `-` and `_`.
    pub fn save(&self, name: &str, contents: &[u8]) -> Result<(), FileError> {
        check(name)?;
        let io = |source| FileError::Io { path: self.inner.path.join(name), source };
        self.replace(name, &format::wrap(contents)).map_err(io)
    }

    /// Reads a small file; `None` if it doesn't exist.
    ///
    /// # Errors
    /// If the disk fails, or the file is damaged.
    pub fn load(&self, name: &str) -> Result<Option<Vec<u8>>, FileError> {
        check(name)?;
        load(&*self.inner.disk, &self.inner.path.join(name))
    }

    /// Removes a small file, even from a full disk. A missing file is no error.
    ///
    /// # Errors
    /// If the disk fails, or the name is invalid. The file may still exist.
    pub fn forget(&self, name: &str) -> Result<(), FileError> {
        check(name)?;
        let path = self.inner.path.join(name);
        let removed = match self.inner.disk.remove(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            removed => removed.and_then(|()| self.inner.disk.sync_dir(&self.inner.path)),
        };
        removed.map_err(|source| FileError::Io { path, source })
    }

    /// The swarms with data in this directory.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn swarms(&self) -> Result<Vec<SwarmId>, FileError> {
        let names = self.inner.disk.list(&self.inner.path);
        let names = names.map_err(|source| FileError::Io { path: self.inner.path.clone(), source })?;
        let mut swarms = Vec::new();
        // A user's file or directory may have such a name too, as an MD5 sum does.
        for swarm in names.iter().filter_map(|name| swarm_of(name)) {
            match self.names(swarm) {
                Ok(names) if names.is_empty() || names.iter().any(|name| is_of_swarm(name)) => {
                    swarms.push(swarm);
                }
                Ok(_) => {}
                Err(FileError::Io { source, .. }) if source.kind() == io::ErrorKind::NotADirectory => {}
                Err(error) => return Err(error),
            }
        }
        Ok(swarms)
    }

    /// Whether a swarm has a log in this directory.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn has_log(&self, swarm: SwarmId) -> Result<bool, FileError> {
        Ok(self.names(swarm)?.iter().any(|name| name == LOG_FILE || segment_number(name).is_some()))
    }

    /// Whether [`put_away`](Self::put_away) moved a small file to the data of this swarm.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn has_put_away(&self, name: &str, swarm: SwarmId) -> Result<bool, FileError> {
        Ok(self.names(swarm)?.iter().any(|found| found == name))
    }

    fn names(&self, swarm: SwarmId) -> Result<Vec<String>, FileError> {
        let path = self.swarm_path(swarm);
        match self.inner.disk.list(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            names => names.map_err(|source| FileError::Io { path, source }),
        }
    }

    /// Moves a small file to the data of a swarm, atomically and even on a full disk: [`load`](Self::load) no longer
    /// finds it. A missing file is no error.
    ///
    /// # Errors
    /// If the disk fails, or the name is invalid. The file is in one of the two directories.
    pub fn put_away(&self, name: &str, swarm: SwarmId) -> Result<(), FileError> {
        check(name)?;
        let path = self.inner.path.join(name);
        let to = self.swarm_path(swarm);
        let moved = match self.inner.disk.rename(&path, &to.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return self.forget(name),
            moved => moved,
        };
        moved
            .and_then(|()| self.inner.disk.sync_dir(&to))
            .and_then(|()| self.inner.disk.sync_dir(&self.inner.path))
            .map_err(|source| FileError::Io { path, source })
    }

    /// Renames the directory of a swarm, so that no node uses or removes it, and returns the new path. Close its
    /// [`Store`](super::Store) first.
    ///
    /// # Errors
    /// If the disk fails. All data still exists, under the old or the new name.
    pub fn set_aside(&self, swarm: SwarmId) -> Result<PathBuf, FileError> {
        let path = self.swarm_path(swarm);
        self.keep(&path, swarm).map_err(|source| FileError::Io { path, source })
    }

    /// Gives a directory of this swarm the first free name with [`SET_ASIDE`].
    fn keep(&self, path: &Path, swarm: SwarmId) -> io::Result<PathBuf> {
        let names: BTreeSet<String> = self.inner.disk.list(&self.inner.path)?.into_iter().collect();
        let mut name = format!("{swarm}{SET_ASIDE}");
        for number in 2.. {
            if !names.contains(&name) {
                break;
            }
            name = format!("{swarm}{SET_ASIDE}-{number}");
        }
        let kept = self.inner.path.join(name);
        self.inner.disk.rename(path, &kept)?;
        self.inner.disk.sync_dir(&self.inner.path)?;
        Ok(kept)
    }

    /// Removes all data of a swarm. Close its [`Store`](super::Store) first. Missing data is no error. If its
    /// directory has files that no node has created, they are [set aside](Self::set_aside).
    ///
    /// # Errors
    /// If the disk fails. Either all data still exists, or none of it is used again, though its files may take up space
    /// until the directory is next opened.
    pub fn remove_swarm(&self, swarm: SwarmId) -> Result<(), FileError> {
        let path = self.swarm_path(swarm);
        let io = |source| FileError::Io { path: path.clone(), source };
        self.finish_removal(swarm).map_err(io)?;
        match self.inner.disk.rename(&path, &self.removed_path(swarm)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            result => result.map_err(io)?,
        }
        self.inner.disk.sync_dir(&self.inner.path).map_err(io)?;
        self.finish_removal(swarm).map_err(io)
    }

    fn removed_path(&self, swarm: SwarmId) -> PathBuf {
        self.inner.path.join(format!("{swarm}{REMOVED}"))
    }

    /// Deletes the files of a swarm whose directory has been renamed for removal, if there is one.
    fn finish_removal(&self, swarm: SwarmId) -> io::Result<()> {
        let (disk, removed) = (&self.inner.disk, self.removed_path(swarm));
        let names = match disk.list(&removed) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            names => names?,
        };
        if names.iter().all(|name| is_of_swarm(name)) {
            return disk.remove_dir(&removed);
        }
        for name in names.iter().filter(|name| is_of_swarm(name)) {
            disk.remove(&removed.join(name))?;
        }
        let kept = self.keep(&removed, swarm)?;
        tracing::warn!(
            "the data of the swarm {swarm} is deleted. Its directory had other files too, which are kept in {}",
            kept.display()
        );
        Ok(())
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        replace(&*self.inner.disk, &self.inner.path, name, bytes)
    }
}

/// Checks that a directory is a data directory, or may become one.
fn is_ours(names: &[String], path: &Path) -> Result<(), OpenError> {
    let new = names.iter().all(|name| [LOCK_FILE, TEMP_FORMAT_FILE, LOST_AND_FOUND].contains(&name.as_str()));
    if new || names.iter().any(|name| name == FORMAT_FILE) {
        Ok(())
    } else {
        Err(OpenError::Foreign { path: path.to_owned() })
    }
}

fn check_format(disk: &dyn Disk, dir: &Path) -> Result<Level, OpenError> {
    let path = dir.join(FORMAT_FILE);
    let io = |source| OpenError::Io { path: path.clone(), source };
    let file = disk.open(&path).map_err(io)?;
    let text = read_all(&*file).map_err(io)?;
    let number = std::str::from_utf8(&text)
        .ok()
        .and_then(|text| text.strip_prefix(FORMAT_TEXT)?.strip_suffix('\n')?.parse::<u32>().ok());
    match number {
        Some(found) if found > FORMAT => Err(OpenError::Newer { path: dir.to_owned(), found, known: FORMAT }),
        found => {
            let level = found.and_then(|found| u8::try_from(found).ok()).map(Level);
            level.filter(|level| *level >= Level::ONE).ok_or(OpenError::Unreadable { path })
        }
    }
}

/// Reads a small file.
pub(super) fn load(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    let io = |source| FileError::Io { path: path.to_owned(), source };
    let file = match disk.open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        result => result.map_err(io)?,
    };
    let bytes = read_all(&*file).map_err(io)?;
    match format::unwrap(&bytes) {
        Some(contents) => Ok(Some(contents.to_vec())),
        None => Err(FileError::Damaged { path: path.to_owned() }),
    }
}

/// Replaces a small file durably and atomically.
pub(super) fn replace(disk: &dyn Disk, dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let unfinished = dir.join(format!("{name}{TEMP_SUFFIX}"));
    let written = disk.create(&unfinished).and_then(|file| {
        file.write_all_at(bytes, 0)?;
        file.sync()
    });
    if written.as_ref().is_err_and(is_full) {
        // Free the space that the unfinished file takes. If this fails, the next start removes it.
        let _ = disk.remove(&unfinished);
    }
    written?;
    disk.rename(&unfinished, &dir.join(name))?;
    disk.sync_dir(dir)
}

fn read_all(file: &dyn File) -> io::Result<Vec<u8>> {
    let size = file.size()?;
    if size > MAX_FILE_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the file is too long"));
    }
    let mut bytes = vec![0; usize::try_from(size).unwrap_or(0)];
    let read = file.read_full_at(&mut bytes, 0)?;
    bytes.truncate(read);
    Ok(bytes)
}

fn check(name: &str) -> Result<(), FileError> {
    let plain = !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
        && ![LOCK_FILE, FORMAT_FILE].contains(&name)
        && name.parse::<SwarmId>().is_err();
    if plain { Ok(()) } else { Err(FileError::Name(name.to_owned())) }
}
