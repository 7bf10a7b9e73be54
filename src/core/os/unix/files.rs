//! Files and directories on Unix.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::Path;

use rustix::io::Errno;

pub use super::reclaim::remove as remove_large_file;
use crate::os::{DiskSpace, Patience};

/// An open file keeps no other program from renaming or removing it.
pub const PATIENCE: Patience = Patience::NONE;
/// The variable that names the directory for temporary files.
pub const TEMPORARY_VARIABLE: &str = "TMPDIR";
/// The error numbers for a bad medium.
pub const BAD_MEDIUM: &[i32] = &[Errno::IO.raw_os_error()];
/// The error numbers for too many open files, of this process or of the machine.
pub const OUT_OF_FILES: &[i32] = &[Errno::MFILE.raw_os_error(), Errno::NFILE.raw_os_error()];

/// Creates a directory for this user alone, and those above it, unless they exist.
pub fn make_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// To open a file for writing, or to create one for this user alone. A file that exists keeps its permissions.
pub fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600);
    options
}

/// Whether private files are private at this path. Their mode sees to that anywhere.
pub fn keeps_private(_path: &Path) -> bool {
    true
}

/// Fails if a sync would do nothing at this path. Here the sync itself fails then.
pub fn check_durable(_path: &Path) -> io::Result<()> {
    Ok(())
}

/// Opens a directory, so that it can be synced.
pub fn open_dir(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Makes the names in a directory durable, which [`open_dir`] has opened at `path`.
pub fn sync_open_dir(dir: &File, _path: &Path) -> io::Result<()> {
    dir.sync_all()
}

/// To open a file for writes past the page cache, which are durable when they return. `None`: the system has none.
pub fn durable_writes() -> Option<OpenOptions> {
    cfg_select! {
        target_os = "linux" => {
            let mut options = OpenOptions::new();
            options.write(true).custom_flags(libc::O_DIRECT | libc::O_DSYNC);
            Some(options)
        }
        _ => None,
    }
}

/// Reads at this offset.
pub fn read_at(file: &File, buffer: &mut [u8], at: u64) -> io::Result<usize> {
    file.read_at(buffer, at)
}

/// Writes at this offset.
pub fn write_at(file: &File, bytes: &[u8], at: u64) -> io::Result<usize> {
    file.write_at(bytes, at)
}

/// Removes a directory, and then releases the lock of a file in it.
pub fn remove_locked_dir(path: &Path, lock: File) -> io::Result<()> {
    let removed = fs::remove_dir_all(path);
    drop(lock);
    removed
}

/// Removes the synced contents of a file from the page cache: they are not read soon. Gigabytes of them would push
/// out what is needed, and a virtual machine may hold up its disk while it returns that much memory to its host.
pub fn evict(file: &File) {
    cfg_select! {
        target_os = "linux" => {
            // Only advice.
            let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
        }
        _ => {
            let _ = file;
        }
    }
}

/// Takes the result of a sync of a user's file, and makes a plain sync if the file system has no full one.
///
/// On macOS, `std` asks the drive to empty its cache, which SMB and exFAT don't support. After a plain sync, a power cut
/// may still lose the data. So a node's own data never takes this way. Only the command line does.
pub fn or_plain_sync(file: &File, synced: io::Result<()>) -> io::Result<()> {
    if cfg!(target_vendor = "apple") {
        if_unsupported(synced, || Ok(rustix::fs::fsync(file)?))
    } else {
        synced
    }
}

fn if_unsupported(synced: io::Result<()>, plain: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    // The answers of SMB, exFAT and WebDAV.
    const UNSUPPORTED: [Errno; 3] = [Errno::NOTSUP, Errno::NOTTY, Errno::INVAL];
    match synced {
        Err(error) if Errno::from_io_error(&error).is_some_and(|it| UNSUPPORTED.contains(&it)) => plain(),
        synced => synced,
    }
}

/// Whether an open file is no longer the one at `path`. Another error than a missing file is no evidence of that.
pub fn is_displaced(file: &File, path: &Path) -> bool {
    #[cfg(target_os = "linux")]
    if has_same_inode(file, path) {
        return false;
    }
    match (rustix::fs::fstat(file), rustix::fs::stat(path)) {
        (Ok(open), Ok(named)) => (open.st_dev, open.st_ino) != (named.st_dev, named.st_ino),
        (_, named) => matches!(named, Err(Errno::NOENT | Errno::NOTDIR)),
    }
}

/// Unlike `stat`, this doesn't ask for the times of the file. After such a question, Linux stamps the next write with an
/// exact time, which costs an update of the inode in the journal.
#[cfg(target_os = "linux")]
fn has_same_inode(file: &File, path: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, Statx, StatxFlags, statx};
    let id = |found: Statx| (found.stx_dev_major, found.stx_dev_minor, found.stx_ino);
    let open = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::INO).map(id);
    open.is_ok() && open == statx(CWD, path, AtFlags::empty(), StatxFlags::INO).map(id)
}

/// The space of a directory's file system.
pub fn disk_space(directory: &Path) -> io::Result<DiskSpace> {
    let space = rustix::fs::statvfs(directory)?;
    let bytes = |blocks: u64| blocks.saturating_mul(space.f_frsize);
    Ok(DiskSpace { free_bytes: bytes(space.f_bavail), total_bytes: bytes(space.f_blocks) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unsupported_full_sync_becomes_a_plain_one() {
        let after = |full: Errno, plain: Result<(), Errno>| {
            if_unsupported(Err(full.into()), || Ok(plain?)).map_err(|it| Errno::from_io_error(&it).unwrap())
        };
        for unsupported in [Errno::NOTSUP, Errno::NOTTY, Errno::INVAL] {
            assert_eq!(after(unsupported, Ok(())), Ok(()));
            assert_eq!(after(unsupported, Err(Errno::IO)), Err(Errno::IO));
        }
        for failure in [Errno::IO, Errno::NOSPC, Errno::DQUOT, Errno::ROFS, Errno::BADF] {
            assert_eq!(after(failure, Ok(())), Err(failure));
        }
        if_unsupported(Ok(()), || panic!("a second sync")).unwrap();
    }

    #[test]
    fn only_macos_falls_back() {
        let synced = or_plain_sync(&tempfile::tempfile().unwrap(), Err(Errno::NOTSUP.into()));
        assert_eq!(synced.is_ok(), cfg!(target_vendor = "apple"));
    }
}
