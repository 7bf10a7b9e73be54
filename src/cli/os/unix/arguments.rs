//! Changes the arguments that the list of processes shows to every account.
//!
//! The program executes itself again with the arguments to show, and reads its real ones from a pipe. The process keeps
//! its id, its standard streams and its signals.

use std::ffi::{CString, OsString};
use std::io::{self, Write as _};
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::PathBuf;
use std::{env, fs};

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::{FdFlags, fcntl_setfd};

use super::command::find;

/// The number and the inode of the pipe. Children inherit this variable, but not the pipe.
const VARIABLE: &str = "ROUNDTABLE_ARGUMENTS_PIPE";

/// Starts this program again, so that its process shows these arguments. Returns only if that is not possible. Call this
/// before any thread or child starts.
pub(crate) fn show_arguments(shown: &[OsString]) -> io::Result<()> {
    let real: Vec<_> = env::args_os().map(OsString::into_vec).collect();
    let (reader, mut writer) = io::pipe()?;
    // Nobody reads yet, so a full pipe must be an error.
    fcntl_setfl(&writer, OFlags::NONBLOCK)?;
    writer.write_all(&real.join(&0))?;
    drop(writer);
    fcntl_setfd(&reader, FdFlags::empty())?;
    let descriptor = reader.as_raw_fd();
    let pipe = format!("{descriptor} {}", inode_of_pipe(descriptor).ok_or(io::ErrorKind::Unsupported)?);
    let variables =
        env::vars_os().filter(|(name, _)| name != VARIABLE).chain([(VARIABLE.into(), pipe.into())]);
    let variables =
        variables.map(|(name, value)| CString::new([name.as_bytes(), value.as_bytes()].join(&b'=')));
    let variables = variables.collect::<Result<Vec<_>, _>>()?;
    let shown = shown.iter().map(|word| CString::new(word.as_bytes())).collect::<Result<Vec<_>, _>>()?;
    // The `exec` of `std` changes the handling of SIGPIPE, also if it fails.
    match nix::unistd::execve(&CString::new(program()?.into_os_string().into_vec())?, &shown, &variables)? {}
}

/// The real arguments, if [`show_arguments`] has started this program.
pub(crate) fn real_arguments() -> Option<io::Result<Vec<OsString>>> {
    let variable = env::var(VARIABLE).ok()?;
    let (descriptor, inode) = variable.split_once(' ')?;
    let descriptor: RawFd = descriptor.parse().ok()?;
    if inode_of_pipe(descriptor)? != inode.parse::<u64>().ok()? {
        return None;
    }
    Some(fs::read(path_of(descriptor)).and_then(|words| {
        nix::unistd::close(descriptor)?;
        Ok(words.split(|byte| *byte == 0).map(|word| OsString::from_vec(word.to_vec())).collect())
    }))
}

fn path_of(descriptor: RawFd) -> String {
    format!("/dev/fd/{descriptor}")
}

fn inode_of_pipe(descriptor: RawFd) -> Option<u64> {
    fs::metadata(path_of(descriptor)).ok().filter(|it| it.file_type().is_fifo()).map(|it| it.ino())
}

/// This program, if possible by the link that has started it: `pkill` knows a process by that name.
fn program() -> io::Result<PathBuf> {
    let file = env::current_exe()?;
    let called = env::args_os().next().and_then(|name| find(name.to_str()?).ok());
    Ok(called.filter(|called| called.canonicalize().is_ok_and(|called| called == file)).unwrap_or(file))
}
