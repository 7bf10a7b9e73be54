//! A file that tells its readers whether its writer lives: the writer keeps it locked.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use roundtable_core::private;

/// A file of a live process. If this is dropped and the file is still at its path, the next reader removes it.
#[derive(Debug)]
pub(crate) struct LiveFile {
    pub(crate) path: PathBuf,
    /// Locked.
    file: File,
}

impl LiveFile {
    /// Writes or replaces the file; readers see the old one or the new one.
    pub(crate) fn write(path: PathBuf, contents: &[u8]) -> io::Result<Self> {
        let unfinished = path.with_extension("new");
        let mut file = private::file().read(true).create(true).truncate(true).open(&unfinished)?;
        file.lock()?;
        file.write_all(contents)?;
        fs::rename(&unfinished, &path)?;
        Ok(Self { path, file })
    }

    /// Reads the file of a live process, up to `max_bytes`, and removes that of a dead one.
    pub(crate) fn read(path: &Path, max_bytes: u64) -> Option<Vec<u8>> {
        read_opened(File::open(path).ok()?, path, max_bytes)
    }

    /// Whether no other process has removed or replaced the file.
    pub(crate) fn is_in_place(&self) -> bool {
        is_at(&self.file, &self.path)
    }

    pub(crate) fn remove(&self) {
        let _ = fs::remove_file(&self.path);
    }
}

fn read_opened(mut file: File, path: &Path, max_bytes: u64) -> Option<Vec<u8>> {
    if file.try_lock_shared().is_ok() {
        if is_at(&file, path) {
            let _ = fs::remove_file(path);
            return None;
        }
        // The file was replaced since it was opened, so its writer has lived during this call. The lock of the new file
        // would tell less: the writer may replace that one too.
        file = File::open(path).ok()?;
    }
    let mut contents = Vec::new();
    file.take(max_bytes).read_to_end(&mut contents).ok()?;
    Some(contents)
}

/// Whether this is still the file at `path`.
fn is_at(file: &File, path: &Path) -> bool {
    let (Ok(ours), Ok(there)) = (file.metadata(), fs::symlink_metadata(path)) else { return false };
    (ours.dev(), ours.ino()) == (there.dev(), there.ino())
}

#[cfg(test)]
#[test]
fn a_reader_that_opened_an_earlier_file_finds_the_new_one() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.node");
    let mut live = LiveFile::write(path.clone(), b"first").unwrap();
    let opened = File::open(&path).unwrap();
    for contents in ["second", "third"] {
        live = LiveFile::write(path.clone(), contents.as_bytes()).unwrap();
    }
    assert_eq!(read_opened(opened, &path, 100).unwrap(), b"third");
    assert!(live.is_in_place());
}

#[cfg(test)]
#[test]
fn a_replacement_shows_a_live_writer_although_the_new_file_has_lost_its_lock_too() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.node");
    drop(LiveFile::write(path.clone(), b"first").unwrap());
    let opened = File::open(&path).unwrap();
    drop(LiveFile::write(path.clone(), b"second").unwrap());
    assert_eq!(read_opened(opened, &path, 100).unwrap(), b"second");
}
