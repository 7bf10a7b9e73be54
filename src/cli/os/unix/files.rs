//! Files: which they are, whose they are, and their links.

use std::fs::{self, File, Permissions};
use std::io;
pub(crate) use std::os::fd::AsFd as AsOpenFile;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use rustix::fs::{Access, FileType, Mode, OFlags, XattrFlags};

use roundtable_core::os::or_plain_sync;

/// The longest extended attribute, as in Linux.
const MAX_ATTRIBUTE_BYTES: usize = 64 * 1024;
/// The extended attributes that say who may use a file.
const RIGHTS: [&str; 3] = ["system.posix_acl_access", "system.nfs4_acl", "security.selinux"];
/// The mode of a file that only its owner reads and writes.
const PRIVATE: u32 = 0o600;

/// Another handle of an open file.
pub(crate) fn duplicate(file: impl AsOpenFile) -> io::Result<File> {
    file.as_fd().try_clone_to_owned().map(File::from)
}

/// The numbers of an open file's device, and of the file there.
pub(crate) fn file_id(file: impl AsOpenFile) -> Option<String> {
    rustix::fs::fstat(file).ok().map(|it| format!("{}:{}", it.st_dev, it.st_ino))
}

/// The number of the device that has this file.
pub(crate) fn disk_of(path: &Path) -> Option<u64> {
    Some(path.metadata().ok()?.dev())
}

/// Whether a path leads to an open file.
pub(crate) fn is_at(file: impl AsOpenFile, path: &Path) -> bool {
    let [ours, theirs] =
        [rustix::fs::fstat(file), rustix::fs::stat(path)].map(|it| it.map(|it| (it.st_dev, it.st_ino)));
    ours.is_ok() && ours == theirs
}

/// The null device mixes nothing, and macOS hides what its `/dev/fd` leads to.
pub(crate) fn leads_to_stdout(path: &Path) -> bool {
    path == "/dev/fd/1" || path != "/dev/null" && is_at(io::stdout(), path)
}

/// Whether a path names an open file of a process, as `/dev/fd/3` does.
pub(crate) fn is_open_file(path: &Path) -> bool {
    path.starts_with("/proc") || path.starts_with("/dev/fd")
}

pub(crate) fn is_pipe(path: &Path) -> bool {
    path.metadata().is_ok_and(|it| it.file_type().is_fifo())
}

/// Whether an open file is no pipe and no device.
pub(crate) fn is_ordinary(file: impl AsOpenFile) -> bool {
    rustix::fs::fstat(file).is_ok_and(|file| FileType::from_raw_mode(file.st_mode).is_file())
}

/// Whether an open file takes text only through the standard streams of `std`. A terminal takes bytes.
pub(crate) fn is_console(_: impl AsOpenFile) -> bool {
    false
}

/// Whether the shell may change the bytes that it redirects. No shell of Unix does.
pub(crate) fn shell_may_recode_output() -> bool {
    false
}

/// Writes to standard output or standard error, without a buffer.
pub(crate) fn write_directly(stream: &mut (impl AsOpenFile + io::Write), bytes: &[u8]) -> io::Result<usize> {
    Ok(rustix::io::write(stream, bytes)?)
}

/// Opens a file for reading and writing, but no link.
pub(crate) fn open_unfollowed(path: &Path) -> io::Result<File> {
    Ok(rustix::fs::open(path, OFlags::RDWR | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?.into())
}

/// Lets only its owner use an open file, if its file system has modes.
pub(crate) fn make_private(file: &File) {
    drop(file.set_permissions(Permissions::from_mode(PRIVATE)));
}

#[cfg(test)]
pub(crate) fn is_private(path: &Path) -> bool {
    path.metadata().is_ok_and(|it| it.mode() & 0o777 == PRIVATE)
}

pub(crate) fn may_write(directory: &Path) -> bool {
    rustix::fs::access(directory, Access::WRITE_OK).is_ok()
}

/// Gives a private file the owner, ACL and mode of another. Returns whether it can stand in for that one.
pub(crate) fn take_rights(new: &File, old: &File) -> io::Result<bool> {
    let (ours, theirs) = (new.metadata()?, old.metadata()?);
    if (ours.uid(), ours.gid()) != (theirs.uid(), theirs.gid()) {
        fchown(new, Some(theirs.uid()), Some(theirs.gid()))?;
    }
    for name in RIGHTS {
        let read = |file| {
            let mut value = vec![0; MAX_ATTRIBUTE_BYTES];
            rustix::fs::fgetxattr(file, name, &mut value[..]).map(|length| value[..length].to_vec())
        };
        match read(old) {
            value if value == read(new) => {}
            Ok(value) => rustix::fs::fsetxattr(new, name, &value, XattrFlags::empty())?,
            // The directory has passed it on.
            Err(rustix::io::Errno::NODATA) => rustix::fs::fremovexattr(new, name)?,
            Err(error) => return Err(error.into()),
        }
    }
    if new.metadata()?.mode() != theirs.mode() {
        new.set_permissions(Permissions::from_mode(theirs.mode() & 0o777))?;
    }
    Ok(theirs.nlink() == 1)
}

/// Syncs a file that is closed.
pub(crate) fn sync_file(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Syncs the directory of a file. Not every system can open a directory, or sync one.
pub(crate) fn sync_name(path: &Path) -> io::Result<()> {
    let synced = File::open(path.with_file_name("."))
        .map_or(Ok(()), |directory| or_plain_sync(&directory, directory.sync_all()));
    synced.or_else(|error| if error.kind() == io::ErrorKind::InvalidInput { Ok(()) } else { Err(error) })
}

/// Renames a directory, and then releases the lock of a file in it.
pub(crate) fn rename_locked_dir(from: &Path, to: &Path, lock: Option<File>) -> io::Result<()> {
    let renamed = fs::rename(from, to);
    drop(lock);
    renamed
}

/// Whether a file is gone after a restart of the machine. Only Linux tells.
#[cfg(target_os = "linux")]
pub(crate) fn is_in_memory(file: &File) -> bool {
    const TMPFS: i128 = 0x0102_1994;
    const RAMFS: i128 = 0x8584_58f6;
    rustix::fs::fstatfs(file).is_ok_and(|system| [TMPFS, RAMFS].contains(&i128::from(system.f_type)))
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn is_in_memory(_: &File) -> bool {
    false
}
