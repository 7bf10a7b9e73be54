//! This machine, its user and its service manager.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::Command;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};

use super::procfs;

/// The variable with the user's name.
pub(crate) const USER_VARIABLE: &str = "USER";
/// How long a message may wait for room in systemd's queue.
const SEND_LIMIT: Duration = Duration::from_secs(1);

/// Runs the whole program. Here the first thread has enough stack for that.
pub(crate) fn with_stack<T: Send>(program: impl FnOnce() -> T + Send) -> T {
    program()
}

/// The user's shell.
pub(crate) fn shell() -> OsString {
    std::env::var_os("SHELL").filter(|shell| !shell.is_empty()).unwrap_or_else(|| "/bin/sh".into())
}

pub(crate) fn host_name() -> Option<String> {
    procfs::host_name()
        .or_else(|| output_of(&mut Command::new("hostname")))
        .map(|name| name.trim().to_owned())
}

fn output_of(command: &mut Command) -> Option<String> {
    String::from_utf8(command.output().ok()?.stdout).ok()
}

/// The most files that a process of this user may have open, if there is a limit.
pub(crate) fn max_open_files() -> Option<u64> {
    getrlimit(Resource::Nofile).maximum
}

/// The width of the terminal of standard output.
pub(crate) fn terminal_columns() -> Option<u16> {
    Some(rustix::termios::tcgetwinsize(io::stdout()).ok()?.ws_col).filter(|columns| *columns > 0)
}

/// Whether the terminal of standard output shows colours.
pub(crate) fn enable_colours() -> bool {
    true
}

/// The command that opens the link in its last argument. `None`: there is no screen.
pub(crate) fn browser() -> Option<Command> {
    if cfg!(target_os = "macos") {
        return Some(Command::new("open"));
    }
    // Without a screen, it would start a browser in this terminal.
    let has_screen = ["DISPLAY", "WAYLAND_DISPLAY"].iter().any(|name| std::env::var_os(name).is_some());
    has_screen.then(|| Command::new("xdg-open"))
}

/// Sends a message to the socket of systemd with this name.
pub(crate) fn notify(name: &OsStr, message: &str) -> io::Result<()> {
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_LIMIT))?;
    socket.send_to_addr(message.as_bytes(), &address(name)?).map(drop)
}

fn address(name: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        return <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}
