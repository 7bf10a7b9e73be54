//! Directories that last only as long as their node.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use roundtable_core::{os, private};

/// The name of such a directory is this, and 16 hexadecimal digits.
pub(super) const PREFIX: &str = "roundtable-blocks-";
/// A file in the directory, locked while its node runs.
pub(super) const LOCK_FILE: &str = "lock";
/// Number of attempts to find a name.
const TRIES: u32 = 8;

/// A directory that is removed when this is dropped, or else by the next node that uses the same parent.
#[derive(Debug)]
pub(super) struct TemporaryDir {
    path: PathBuf,
    lock: Option<File>,
}

impl TemporaryDir {
    pub(super) fn create_in(parent: &Path) -> io::Result<Self> {
        remove_abandoned(parent);
        for _ in 0..TRIES {
            let path = parent.join(format!("{PREFIX}{:016x}", rand::random::<u64>()));
            if path.exists() {
                continue;
            }
            private::make_directory(&path)?;
            let lock = File::create(path.join(LOCK_FILE))?;
            // Another node may just have removed it as abandoned.
            if !matches!(lock.try_lock(), Err(fs::TryLockError::WouldBlock)) {
                return Ok(Self { path, lock: Some(lock) });
            }
        }
        Err(io::Error::other("no temporary directory can be made"))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for TemporaryDir {
    fn drop(&mut self) {
        if let Some(lock) = self.lock.take() {
            let _ = os::remove_locked_dir(&self.path, lock);
        }
    }
}

/// Removes the temporary directories of killed nodes. One may be another user's, so a failure is no error.
pub(super) fn remove_abandoned(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let digits = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        if digits.is_some_and(|digits| digits.len() == 16 && digits.bytes().all(|it| it.is_ascii_hexdigit()))
            && entry.file_type().is_ok_and(|kind| kind.is_dir())
            && let Ok(lock) = super::file::open(&entry.path().join(LOCK_FILE))
            && lock.try_lock().is_ok()
        {
            let _ = os::remove_locked_dir(&entry.path(), lock);
        }
    }
}
