//! Files: which they are, and their links. A file has no mode here: it inherits the rights of its directory.

use std::fs::File;
use std::io::{self, IsTerminal as _, Write};
pub(crate) use std::os::windows::io::AsHandle as AsOpenFile;
use std::path::{Component, Path, Prefix};

use winapi_util::{Handle, file};
use winsafe::co;

use crate::os::places::STDOUT;
use roundtable_core::os::{rename, sync_dir};

pub(super) fn into_io(error: co::ERROR) -> io::Error {
    io::Error::from_raw_os_error(error.raw().cast_signed())
}

pub(super) fn is_error(error: &io::Error, code: co::ERROR) -> bool {
    error.raw_os_error() == Some(code.raw().cast_signed())
}

/// Another handle of an open file.
pub(crate) fn duplicate(file: impl AsOpenFile) -> io::Result<File> {
    file.as_handle().try_clone_to_owned().map(File::from)
}

/// The numbers of an open file's volume, and of the file there. A pipe has none, and a process has one console.
pub(crate) fn file_id(file: impl AsOpenFile) -> Option<String> {
    if file.as_handle().is_terminal() {
        return Some("console".to_owned());
    }
    let found = file::information(duplicate(&file).ok().filter(|_| is_ordinary(&file))?).ok()?;
    Some(format!("{}:{}", found.volume_serial_number(), found.file_index()))
}

/// The number of the volume that has this file.
pub(crate) fn disk_of(path: &Path) -> Option<u64> {
    Some(file::information(Handle::from_path_any(path).ok()?).ok()?.volume_serial_number())
}

/// Whether a path leads to an open file. It opens no pipe, which would take that for its client.
pub(crate) fn is_at(file: impl AsOpenFile, path: &Path) -> bool {
    let theirs = || file_id(File::open(path).ok()?);
    !is_open_file(path) && file_id(file).is_some_and(|ours| theirs() == Some(ours))
}

pub(crate) fn leads_to_stdout(path: &Path) -> bool {
    is_at(io::stdout(), path)
}

/// Whether a path names standard output, a pipe or a device, as `NUL` does.
pub(crate) fn is_open_file(path: &Path) -> bool {
    path == STDOUT || matches!(device(path), Some(name) if !name.ends_with(':'))
}

pub(crate) fn is_pipe(path: &Path) -> bool {
    device(path).is_some_and(|name| name.eq_ignore_ascii_case("pipe"))
}

/// The name after `\\.\`.
fn device(path: &Path) -> Option<String> {
    let path = std::path::absolute(path).ok()?;
    let Component::Prefix(prefix) = path.components().next()? else { return None };
    let Prefix::DeviceNS(name) = prefix.kind() else { return None };
    Some(name.to_string_lossy().into_owned())
}

/// Whether an open file is no pipe and no device.
pub(crate) fn is_ordinary(file: impl AsOpenFile) -> bool {
    duplicate(file).and_then(file::typ).is_ok_and(|kind| kind.is_disk())
}

/// Whether an open file takes text only through the standard streams of `std`, which convert it from UTF-8.
pub(crate) fn is_console(file: impl AsOpenFile) -> bool {
    file.as_handle().is_terminal() && io::stdout().is_terminal()
}

/// Whether the shell may change the bytes that it redirects. Windows PowerShell decodes them by the console's code page,
/// and a program can't tell it from `cmd.exe`. The shells of MSYS2 and Git pass bytes on, and set this variable.
pub(crate) fn shell_may_recode_output() -> bool {
    std::env::var_os("MSYSTEM").is_none()
}

/// Writes to standard output or standard error, without a buffer.
pub(crate) fn write_directly(stream: &mut (impl AsOpenFile + Write), bytes: &[u8]) -> io::Result<usize> {
    if stream.as_handle().is_terminal() {
        stream.write_all(bytes).and_then(|()| stream.flush()).map(|()| bytes.len())
    } else {
        duplicate(&*stream)?.write(bytes)
    }
}

/// Opens a file for reading and writing, but not the target of a link.
pub(crate) fn open_unfollowed(path: &Path) -> io::Result<File> {
    use std::os::windows::fs::OpenOptionsExt as _;
    File::options().read(true).write(true).custom_flags(co::FILE_FLAG::OPEN_REPARSE_POINT.raw()).open(path)
}

pub(crate) fn make_private(_: &File) {}

#[cfg(test)]
pub(crate) fn is_private(path: &Path) -> bool {
    roundtable_core::os::keeps_private(path)
}

pub(crate) fn may_write(directory: &Path) -> bool {
    tempfile::tempfile_in(directory).is_ok()
}

/// Whether a new file can stand in for an old one. It can't get its ACL, so the old one is overwritten in place.
#[expect(clippy::unnecessary_wraps, reason = "it can fail on Unix")]
pub(crate) fn take_rights(_new: &File, _old: &File) -> io::Result<bool> {
    Ok(false)
}

/// Syncs a file that is closed. That takes the right to write.
pub(crate) fn sync_file(path: &Path) -> io::Result<()> {
    roundtable_core::os::PATIENCE.retry(path, || File::options().write(true).open(path))?.sync_all()
}

/// Syncs the directory of a file. A network share may not know how.
pub(crate) fn sync_name(path: &Path) -> io::Result<()> {
    let is_unknown = |error: &io::Error| {
        is_error(error, co::ERROR::INVALID_FUNCTION) || is_error(error, co::ERROR::NOT_SUPPORTED)
    };
    sync_dir(&path.with_file_name(".")).or_else(|error| if is_unknown(&error) { Ok(()) } else { Err(error) })
}

/// Releases the lock of a file in a directory, and then renames that. Windows refuses it while any file in it is open, so
/// also if a node has taken the directory meanwhile.
pub(crate) fn rename_locked_dir(from: &Path, to: &Path, lock: Option<File>) -> io::Result<()> {
    drop(lock);
    rename(from, to)
}

pub(crate) fn is_in_memory(_: &File) -> bool {
    false
}

#[cfg(test)]
#[test]
fn devices_and_pipes_are_no_files() {
    let is_stream = |path: &str| is_open_file(path.as_ref());
    assert!(["NUL", "nul", r"\\.\pipe\a", STDOUT].into_iter().all(is_stream));
    assert!(!["out", r"C:\out", r"\\.\C:\out", r"\\?\C:\out", r"\\nas\data\out"].into_iter().any(is_stream));
    assert!(is_pipe(r"\\.\pipe\a".as_ref()) && !is_pipe("NUL".as_ref()));
}
