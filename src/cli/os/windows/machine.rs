//! This machine and its user.

use std::ffi::{OsStr, OsString};
use std::io;
use std::process::Command;

/// The variable with the user's name.
pub(crate) const USER_VARIABLE: &str = "USERNAME";
/// As much as the first thread has on Linux.
const STACK_BYTES: usize = 8 << 20;

/// Runs the whole program, in a thread with enough stack. The first one has only 1 MiB.
pub(crate) fn with_stack<T: Send>(program: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|threads| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(threads, program);
        let ended = thread.expect("a new process can start a thread").join();
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// The user's shell.
pub(crate) fn shell() -> OsString {
    std::env::var_os("COMSPEC").filter(|shell| !shell.is_empty()).unwrap_or_else(|| "cmd.exe".into())
}

/// In small letters, as hosts usually have it.
pub(crate) fn host_name() -> Option<String> {
    Some(winsafe::GetComputerName().ok()?.to_lowercase())
}

pub(crate) fn max_open_files() -> Option<u64> {
    None
}

/// The width of the console of standard output.
pub(crate) fn terminal_columns() -> Option<u16> {
    let window =
        winapi_util::console::screen_buffer_info(winapi_util::HandleRef::stdout()).ok()?.window_rect();
    (window.right - window.left + 1).try_into().ok()
}

/// Lets the console of standard output show colours, and returns whether it can.
pub(crate) fn enable_colours() -> bool {
    let console = winapi_util::console::Console::stdout();
    console.and_then(|mut console| console.set_virtual_terminal_processing(true)).is_ok()
}

/// The command that opens the link in its last argument. `explorer` would cut a link at its `=`.
#[expect(clippy::unnecessary_wraps, reason = "Unix may have no screen")]
pub(crate) fn browser() -> Option<Command> {
    let mut command = Command::new("rundll32");
    command.arg("url.dll,FileProtocolHandler");
    Some(command)
}

/// Windows has no systemd to tell.
pub(crate) fn notify(_name: &OsStr, _message: &str) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
