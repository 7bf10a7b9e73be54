//! A file that gets its name only when it is complete.

use std::ffi::OsString;
use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use tokio::io::AsyncWriteExt as _;

/// Suffix of the file's name until the file is complete.
const PARTIAL: &str = ".partial";

/// The mode of a file that only its owner reads and writes.
#[cfg(unix)]
const PRIVATE: u32 = 0o600;

/// An incomplete file; removed on drop.
#[derive(Debug)]
pub(super) struct Partial {
    pub(super) file: tokio::fs::File,
    path: PathBuf,
    whole: PathBuf,
    finished: bool,
}

impl Partial {
    /// Creates the partial file of `whole`.
    pub(super) fn create(whole: &Path) -> io::Result<Self> {
        Self::open(whole, false)
    }

    /// The same, readable by its owner only.
    pub(super) fn create_private(whole: &Path) -> io::Result<Self> {
        Self::open(whole, true)
    }

    fn open(whole: &Path, is_private: bool) -> io::Result<Self> {
        let mut name = OsString::from(whole);
        name.push(PARTIAL);
        let path = PathBuf::from(name);
        let file = lock(&path, is_private)?;
        Ok(Self { file: tokio::fs::File::from_std(file), path, whole: whole.to_owned(), finished: false })
    }

    /// Syncs the file, then gives it its name.
    pub(super) async fn finish(mut self) -> io::Result<()> {
        // `sync_all` does not report the failure of an earlier write.
        self.file.flush().await?;
        self.file.sync_all().await?;
        tokio::fs::rename(&self.path, &self.whole).await?;
        self.finished = true;
        let directory = self.whole.parent().filter(|parent| !parent.as_os_str().is_empty());
        // Sync the new name as well. Not every system can open a directory.
        if let Ok(directory) = tokio::fs::File::open(directory.unwrap_or(Path::new("."))).await {
            directory.sync_all().await?;
        }
        Ok(())
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        if !self.finished {
            // If this fails, the next command reuses the file.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Opens an empty file that no other process writes to, or takes over the file of a process that ended.
fn lock(path: &Path, is_private: bool) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    if is_private {
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, PRIVATE);
    }
    loop {
        let file = options.read(true).write(true).create(true).truncate(false).open(path)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(io::Error::new(io::ErrorKind::ResourceBusy, "another process writes to it"));
            }
            Err(TryLockError::Error(error)) => return Err(error),
        }
        // Between opening and locking, another process may have finished the file and renamed it.
        if is_still_at(&file, path)? {
            file.set_len(0)?;
            if is_private {
                make_private(&file);
            }
            return Ok(file);
        }
    }
}

/// Lets only its owner read a regular file, if its file system has such rights.
#[cfg(unix)]
pub(super) fn make_private(file: &impl std::os::fd::AsFd) {
    use std::os::unix::fs::PermissionsExt as _;
    if let Ok(file) = file.as_fd().try_clone_to_owned().map(File::from)
        && file.metadata().is_ok_and(|metadata| metadata.is_file())
    {
        drop(file.set_permissions(std::fs::Permissions::from_mode(PRIVATE)));
    }
}

#[cfg(not(unix))]
pub(super) fn make_private<F>(_: &F) {}

#[cfg(unix)]
fn is_still_at(file: &File, path: &Path) -> io::Result<bool> {
    use std::os::unix::fs::MetadataExt as _;
    let ours = file.metadata()?;
    match std::fs::metadata(path) {
        Ok(theirs) => Ok((ours.dev(), ours.ino()) == (theirs.dev(), theirs.ino())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(not(unix))]
fn is_still_at(_file: &File, path: &Path) -> io::Result<bool> {
    path.try_exists()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[tokio::test]
    async fn a_private_file_is_so_even_if_it_takes_over_one_that_was_not() {
        use std::os::unix::fs::PermissionsExt as _;
        let directory = tempfile::tempdir().expect("a directory");
        let whole = directory.path().join("file");
        std::fs::write(directory.path().join("file.partial"), "left behind").expect("written");
        for _ in 0..2 {
            Partial::create_private(&whole).expect("created").finish().await.expect("finished");
            assert_eq!(std::fs::metadata(&whole).expect("it is there").permissions().mode() & 0o777, PRIVATE);
        }
    }

    #[tokio::test]
    async fn a_file_has_its_name_only_when_it_is_whole() {
        let directory = tempfile::tempdir().expect("a directory");
        let whole = directory.path().join("file");
        let partial = directory.path().join("file.partial");
        let names = || std::fs::read_dir(directory.path()).expect("it is there").count();

        // A failed write leaves no partial file, and the old file stays.
        std::fs::write(&whole, "before").expect("written");
        let mut failing = Partial::create(&whole).expect("created");
        failing.file.write_all(b"half").await.expect("written");
        assert!(partial.exists());
        let error = Partial::create(&whole).expect_err("another one writes");
        assert!(error.to_string().contains("another process"), "{error}");
        drop(failing);
        assert_eq!((names(), std::fs::read(&whole).expect("read")), (1, b"before".to_vec()));

        // A new write takes over the partial file of a killed process.
        std::fs::write(&partial, "left behind, and longer than what follows").expect("written");
        let mut second = Partial::create(&whole).expect("created");
        second.file.write_all(b"whole").await.expect("written");
        second.finish().await.expect("finished");
        assert_eq!((names(), std::fs::read(&whole).expect("read")), (1, b"whole".to_vec()));
    }
}
