//! A file that gets its name only when it is complete. It takes the place, the mode and the owner of the file that
//! the name or its link means. A pipe or a device is written as it is.

use std::fs::{File, Metadata, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use tokio::io::AsyncWriteExt as _;

use roundtable_core::future::spawn_blocking;

/// Suffix of the file's name until the file is complete. The next writer takes such a file over, so no file of a user
/// may have this name.
const PARTIAL: &str = ".roundtable.partial";
/// Longest name of a file, in bytes.
const MAX_NAME_BYTES: usize = 255;
/// Most links in a row, as in Linux.
const MAX_LINKS: usize = 40;

/// The mode of a file that only its owner reads and writes.
const PRIVATE: u32 = 0o600;

/// An incomplete file; removed on drop.
#[derive(Debug)]
pub(crate) struct Partial {
    pub(crate) file: tokio::fs::File,
    /// Where the bytes are written; for a stream, `whole` itself.
    path: PathBuf,
    whole: PathBuf,
    replaced: Option<Metadata>,
    finished: bool,
}

impl Partial {
    /// Creates the partial file of `whole`. Blocks the thread until a pipe has a reader.
    pub(crate) fn create(whole: &Path) -> io::Result<Self> {
        Self::open(whole, false)
    }

    /// As [`Partial::create`], but only the file's owner can read it.
    pub(crate) fn create_private(whole: &Path) -> io::Result<Self> {
        Self::open(whole, true)
    }

    fn open(whole: &Path, is_private: bool) -> io::Result<Self> {
        let replaced = match std::fs::metadata(whole) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            found => Some(found?),
        };
        let Some(whole) = followed(whole).filter(|_| !is_stream(whole)) else {
            let file = File::options().append(true).open(whole)?.into();
            return Ok(Self {
                file,
                path: whole.into(),
                whole: whole.into(),
                replaced: None,
                finished: true,
            });
        };
        let path = partial_of(&whole);
        let file = lock(&path, is_private || replaced.is_some())?.into();
        let replaced = replaced.filter(|_| !is_private);
        Ok(Self { file, path, whole, replaced, finished: false })
    }

    /// Fails if `whole` cannot be written, and changes nothing. It opens no stream, whose reader would end.
    pub(crate) fn check(whole: &Path) -> io::Result<()> {
        if whole.is_dir() || whole.as_os_str().as_encoded_bytes().ends_with(b"/") {
            return Err(io::ErrorKind::IsADirectory.into());
        } else if !is_stream(whole) {
            // A full disk still takes an empty file.
            rustix::io::write(&Self::create(whole)?.file, b"\n")?;
        }
        Ok(())
    }

    /// [`create`](Self::create), on another thread.
    pub(crate) async fn begin(whole: &Path) -> io::Result<Self> {
        let whole = whole.to_owned();
        spawn_blocking(move || Self::create(&whole)).await?
    }

    /// [`create_private`](Self::create_private), on another thread.
    pub(crate) async fn begin_private(whole: &Path) -> io::Result<Self> {
        let whole = whole.to_owned();
        spawn_blocking(move || Self::create_private(&whole)).await?
    }

    /// Whether it is a pipe or a device, which takes each write at once and cannot be synced.
    pub(crate) fn is_stream(&self) -> bool {
        self.path == self.whole
    }

    /// Whether the file that it replaces has hard links.
    pub(crate) fn has_other_names(&self) -> bool {
        self.replaced.as_ref().is_some_and(|replaced| names(replaced) > 1)
    }

    /// As [`finish`](Self::finish), but hard links get the new content too. That is not atomic.
    pub(crate) async fn finish_for_all_names(mut self) -> io::Result<()> {
        if !self.has_other_names() {
            return self.finish().await;
        }
        self.file.flush().await?;
        self.file.sync_all().await?;
        let mut whole = tokio::fs::File::create(&self.whole).await?;
        // Keep the partial file from here on: while it is being copied, it is the only complete copy.
        self.finished = true;
        let copy = async {
            tokio::io::copy(&mut tokio::fs::File::open(&self.path).await?, &mut whole).await?;
            whole.sync_all().await
        };
        let kept =
            |error: io::Error| io::Error::other(format!("{error}; {} has all of it", self.path.display()));
        copy.await.map_err(kept)?;
        self.finished = false;
        Ok(())
    }

    /// Syncs the file, then gives it its name.
    pub(crate) async fn finish(mut self) -> io::Result<()> {
        // `sync_all` does not report the failure of an earlier write.
        self.file.flush().await?;
        if self.is_stream() {
            return Ok(());
        }
        if let Some(replaced) = &self.replaced {
            take_rights(&self.file.try_clone().await?.into_std().await, replaced);
        }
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

fn partial_of(whole: &Path) -> PathBuf {
    let name = whole.file_name().unwrap_or_default().to_string_lossy();
    let end = name.floor_char_boundary(MAX_NAME_BYTES - PARTIAL.len());
    whole.with_file_name(format!("{}{PARTIAL}", &name[..end]))
}

/// Whether a path is no ordinary file but a pipe, a device or an open file: its bytes pass only once.
pub(crate) fn is_stream(path: &Path) -> bool {
    followed(path).is_none() || std::fs::metadata(path).is_ok_and(|found| !found.is_file())
}

/// The path at the end of any links, which need not exist; `None`: it is an open file of a process, as `/dev/fd/3` is.
fn followed(path: &Path) -> Option<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..MAX_LINKS {
        if path.starts_with("/proc") || path.starts_with("/dev/fd") {
            return None;
        }
        let Ok(target) = std::fs::read_link(&path) else { break };
        path = path.parent()?.join(target);
    }
    Some(path)
}

fn names(file: &Metadata) -> u64 {
    std::os::unix::fs::MetadataExt::nlink(file)
}

/// Gives a file the owner, group and mode of another, as far as this user and the file system can.
fn take_rights(file: &File, of: &Metadata) {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
    let owned = fchown(file, Some(of.uid()), Some(of.gid())).or_else(|_| fchown(file, None, Some(of.gid())));
    // Another group must not get the rights of that one.
    let mode = of.mode() & if owned.is_ok() { 0o777 } else { 0o707 };
    // FAT has no modes. The file stays private if this fails.
    drop(file.set_permissions(std::fs::Permissions::from_mode(mode)));
}

/// Opens an empty file that no other process writes to, or takes over the file of a process that ended.
fn lock(path: &Path, is_private: bool) -> io::Result<File> {
    loop {
        let mut options = if is_private { roundtable_core::private::file() } else { File::options() };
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
pub(crate) fn make_private(file: &impl std::os::fd::AsFd) {
    use std::os::unix::fs::PermissionsExt as _;
    if let Ok(file) = file.as_fd().try_clone_to_owned().map(File::from)
        && file.metadata().is_ok_and(|metadata| metadata.is_file())
    {
        drop(file.set_permissions(std::fs::Permissions::from_mode(PRIVATE)));
    }
}

fn is_still_at(file: &File, path: &Path) -> io::Result<bool> {
    use std::os::unix::fs::MetadataExt as _;
    let ours = file.metadata()?;
    match std::fs::metadata(path) {
        Ok(theirs) => Ok((ours.dev(), ours.ino()) == (theirs.dev(), theirs.ino())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_private_file_is_so_even_if_it_takes_over_one_that_was_not() {
        use std::os::unix::fs::PermissionsExt as _;
        let directory = tempfile::tempdir().expect("a directory");
        let whole = directory.path().join("file");
        std::fs::write(partial_of(&whole), "left behind").expect("written");
        for _ in 0..2 {
            Partial::create_private(&whole).expect("created").finish().await.expect("finished");
            assert_eq!(std::fs::metadata(&whole).expect("it is there").permissions().mode() & 0o777, PRIVATE);
        }
    }

    #[tokio::test]
    async fn a_users_partial_file_stays() {
        let directory = tempfile::tempdir().expect("a directory");
        let theirs = directory.path().join("y.partial");
        std::fs::write(&theirs, "half a run").expect("written");
        for name in ["y".to_owned(), "é".repeat(127)] {
            Partial::create(&directory.path().join(name)).expect("created").finish().await.expect("finished");
        }
        assert_eq!(std::fs::read(theirs).expect("it is there"), b"half a run");
    }

    #[tokio::test]
    async fn a_file_has_its_name_only_when_it_is_whole() {
        let directory = tempfile::tempdir().expect("a directory");
        let whole = directory.path().join("file");
        let partial = partial_of(&whole);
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

    #[tokio::test]
    async fn modes_links_and_pipes_stay_what_they_are() {
        use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, symlink};

        let directory = tempfile::tempdir().expect("a directory");
        let path = |name: &str| directory.path().join(name);
        let read = |name: &str| std::fs::read_to_string(path(name)).expect("read");
        let write = async |name: &str, text: &str| {
            let mut partial = Partial::begin(&path(name)).await.expect("created");
            partial.file.write_all(text.as_bytes()).await.expect("written");
            partial.finish_for_all_names().await.expect("finished");
        };
        symlink("real", path("link")).expect("a link");
        write("link", "first").await;
        for mode in [0o600, 0o444, 0o664] {
            std::fs::set_permissions(path("real"), std::fs::Permissions::from_mode(mode)).expect("a mode");
            write("link", "second").await;
            assert_eq!(std::fs::metadata(path("real")).expect("a file").mode() & 0o777, mode);
        }
        assert!(path("link").is_symlink() && read("real") == "second");

        std::fs::hard_link(path("real"), path("twin")).expect("a link");
        write("real", "third").await;
        assert_eq!(read("twin"), "third");

        let made = std::process::Command::new("mkfifo").arg(path("pipe")).status();
        assert!(made.expect("it runs").success());
        let (piped, ()) = tokio::join!(tokio::fs::read_to_string(path("pipe")), write("pipe", "fourth"));
        assert_eq!(piped.expect("read"), "fourth");
        assert!(std::fs::metadata(path("pipe")).expect("a pipe").file_type().is_fifo());
        assert_eq!(std::fs::read_dir(directory.path()).expect("a directory").count(), 4);
    }
}
