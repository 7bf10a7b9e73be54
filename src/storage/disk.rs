//! The file system operations that the store uses, as a trait, so that tests can inject disk faults.

use std::fmt;
use std::fs;
use std::io;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use roundtable_core::os::{self, Patience};

/// Size of the largest device block, in bytes: the unit that a device may lose at once, and the alignment of writes
/// past the page cache.
pub(super) const BLOCK_BYTES: usize = 4096;
/// Bytes of a large file that are written between two syncs. If the disk had much more to write at once, the log would
/// wait for it.
pub const SYNC_BYTES: u64 = 2 * 1024 * 1024;

/// A file system.
pub(super) trait Disk: fmt::Debug + Send + Sync {
    /// Creates a directory for the user alone, unless it exists.
    fn make_dir(&self, path: &Path) -> io::Result<()>;
    /// The names in a directory, unordered.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    /// Creates a file for the user alone, or empties an existing one.
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>>;
    /// Opens an existing file.
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>>;
    /// Opens an existing file for writes past the page cache, which are durable when they return. Memory address,
    /// offset and length of each write must be multiples of [`BLOCK_BYTES`]. `None`: not supported here.
    fn open_durable(&self, path: &Path) -> Option<Box<dyn File>>;
    /// Renames a file, replacing an existing one.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and its contents.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Locks a file for this process until the lock is dropped, creating it if it is missing. `None`: another process
    /// holds the lock.
    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Lock>>>;
    /// How this file system says that another program holds a file, and how long to wait for it.
    fn patience(&self) -> Patience;
}

/// A held lock.
pub(super) trait Lock: fmt::Debug + Send + Sync {}

/// An open file.
pub(super) trait File: fmt::Debug + Send + Sync {
    /// Its length in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Reads some bytes; 0 at the end.
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize>;
    /// Writes some of the bytes.
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize>;
    /// Truncates or extends the file.
    fn set_size(&self, size: u64) -> io::Result<()>;
    /// Makes its contents and length durable.
    fn sync(&self) -> io::Result<()>;
    /// See [`os::evict`].
    fn evict(&self) {}
    /// Whether this file is no longer the one at `path`, because it was deleted, moved or replaced.
    fn is_displaced_from(&self, _path: &Path) -> bool {
        false
    }
}

impl dyn File + '_ {
    /// Writes all of the bytes.
    pub(super) fn write_all_at(&self, mut bytes: &[u8], mut at: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.write_at(bytes, at) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    bytes = &bytes[written..];
                    at += written as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Reads until the buffer is full or the file ends. Returns the number of bytes.
    pub(super) fn read_full_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        let mut read = 0;
        while read < buffer.len() {
            match self.read_at(&mut buffer[read..], at + read as u64) {
                Ok(0) => break,
                Ok(more) => read += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(read)
    }
}

/// Pause before a file is opened again if there are too many open ones.
const FILES_PAUSE: Duration = Duration::from_millis(20);
/// Attempts to open a file while too many are open: for a minute. After that, the files are unlikely to be closed.
const FILES_TRIES: u32 = 3000;

/// Opens a file or directory. If this process or the machine has too many open ones, waits until some are closed:
/// nothing is wrong with the disk. To the node, it is slow meanwhile.
fn retry_if_out_of_files<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for tries in 0..FILES_TRIES {
        match open() {
            Err(error) if is_out_of_files(&error) => {
                if tries == 0 {
                    tracing::warn!(%error, "the disk waits for a free file. See `roundtable doctor`.");
                }
                sleep(FILES_PAUSE);
            }
            opened => return opened,
        }
    }
    open()
}

fn is_out_of_files(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| os::OUT_OF_FILES.contains(&code))
}

/// The file system of the machine. Use it through a [`PatientDisk`](super::patient::PatientDisk).
#[derive(Debug)]
pub(super) struct RealDisk;

impl Disk for RealDisk {
    fn make_dir(&self, path: &Path) -> io::Result<()> {
        let missing =
            path.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.exists()).count();
        os::make_private_dir(path)?;
        // The name of a directory is in the one above it.
        for above in path.ancestors().skip(1).take(missing) {
            let above = if above.as_os_str().is_empty() { Path::new(".") } else { above };
            self.sync_dir(above)?;
        }
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        retry_if_out_of_files(|| fs::read_dir(path))?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect()
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let mut options = os::private_file();
        options.read(true).create(true).truncate(true);
        Ok(Box::new(retry_if_out_of_files(|| options.open(path))?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(Box::new(retry_if_out_of_files(|| fs::OpenOptions::new().read(true).write(true).open(path))?))
    }

    fn open_durable(&self, path: &Path) -> Option<Box<dyn File>> {
        let options = os::durable_writes()?;
        Some(Box::new(retry_if_out_of_files(|| options.open(path)).ok()?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        os::remove_large_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        os::sync_open_dir(&retry_if_out_of_files(|| os::open_dir(path))?, path)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Lock>>> {
        let mut options = os::private_file();
        options.read(true).create(true).truncate(false);
        let file = retry_if_out_of_files(|| options.open(path))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Box::new(HeldLock(file)))),
            Err(fs::TryLockError::WouldBlock) => Ok(None),
            Err(fs::TryLockError::Error(error)) => Err(error),
        }
    }

    fn patience(&self) -> Patience {
        os::PATIENCE
    }
}

/// The lock of a file. A process that is just being started has a copy of the file for a moment, so closing the file
/// does not release the lock at once.
#[derive(Debug)]
pub(super) struct HeldLock(pub(super) fs::File);

impl Lock for HeldLock {}

impl Drop for HeldLock {
    fn drop(&mut self) {
        // If this fails, the lock ends with the last copy of the file.
        drop(self.0.unlock());
    }
}

impl File for fs::File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        os::read_at(self, buffer, at)
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize> {
        os::write_at(self, bytes, at)
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        // A scanner may have mapped the file into its memory.
        os::PATIENCE.retry(Path::new("the log"), || self.set_len(size))
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn evict(&self) {
        os::evict(self);
    }

    fn is_displaced_from(&self, path: &Path) -> bool {
        os::is_displaced(self, path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_open_files_are_no_failure_of_the_disk() {
        let full = || io::Error::from_raw_os_error(os::OUT_OF_FILES[0]);
        let mut answers = vec![Ok(7), Err(full()), Err(full())];
        assert_eq!(retry_if_out_of_files(|| answers.pop().expect("one more")).expect("a file"), 7);
        let mut tries = 0;
        let missing = retry_if_out_of_files::<()>(|| {
            tries += 1;
            Err(io::ErrorKind::NotFound.into())
        });
        assert_eq!((missing.expect_err("missing").kind(), tries), (io::ErrorKind::NotFound, 1));
    }

    #[test]
    fn a_lock_ends_although_another_process_has_a_copy_of_the_file() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("lock");
        let file = fs::File::create(&path).expect("a file");
        // As a process has it between its fork and its start.
        let _copy = file.try_clone().expect("a copy");
        file.try_lock().expect("free");
        let held = HeldLock(file);
        assert!(RealDisk.lock(&path).expect("readable").is_none());
        drop(held);
        assert!(RealDisk.lock(&path).expect("readable").is_some());
    }
}
