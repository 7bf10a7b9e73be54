//! Lends the terminal to a command, and takes it back.
//!
//! Only one process group can have the terminal, so the caller's other programs lack it meanwhile. Leaving the command in
//! its caller's group, as `flock` does, would cure that. But it would break prompts under `timeout`, let `kill 0` reach
//! the caller, and need a second way to find the command's processes on macOS.

use std::fs::File;

use nix::sys::signal::{SIGTSTP, SIGTTOU};
use rustix::process::{Pid, test_kill_process_group};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

use super::with_blocked;
use super::witness::Witness;

/// The terminal of this process, whatever its standard streams are.
pub(super) const TERMINAL: &str = "/dev/tty";

/// The group of this process. `None`: it has no id in this PID namespace, as after `nsenter`.
pub(super) fn own_group() -> Option<Pid> {
    Pid::from_raw(nix::unistd::getpgrp().as_raw())
}

/// Makes the command the foreground, if this process is. Returns whether it did.
pub(super) fn lend(command: Pid, witness: &mut Option<Witness>) -> bool {
    let Some(terminal) = if_ours() else { return false };
    witness.get_or_insert_with(|| Witness::new(command));
    // While the witness started, the shell or another `lock` may have taken the terminal.
    hand_over(&terminal, |group| Some(group) == own_group(), command)
}

/// Whether a shell can let this process continue after a stop. It gives each job a group other than the session's.
pub(super) fn has_job_control() -> bool {
    nix::unistd::getsid(None).is_ok_and(|session| session != nix::unistd::getpgrp())
}

/// The terminal, if this process is its foreground.
pub(super) fn if_ours() -> Option<File> {
    let is_ours = |terminal: &File| own_group().is_some_and(|group| tcgetpgrp(terminal) == Ok(group));
    File::open(TERMINAL).ok().filter(is_ours)
}

/// Makes the caller the foreground, if the command is, or a group that has ended.
pub(super) fn give_back(command: Pid, caller: Option<Pid>) {
    let (Ok(terminal), Some(caller)) = (File::open(TERMINAL), caller) else { return };
    hand_over(&terminal, |group| group == command || test_kill_process_group(group).is_err(), caller);
}

/// Changes the foreground if the present one `may_lose` it. Returns whether it did.
fn hand_over(terminal: &File, may_lose: impl Fn(Pid) -> bool, to: Pid) -> bool {
    // SIGTTOU would stop the whole job if another `lock` came between the two calls. After Ctrl-Z between them, this
    // process would continue with an old answer, and take the terminal from the shell.
    with_blocked(&[SIGTTOU, SIGTSTP], || {
        tcgetpgrp(terminal).is_ok_and(may_lose) && tcsetpgrp(terminal, to).is_ok()
    })
}
