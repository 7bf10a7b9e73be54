//! Lends the terminal to a command, and takes it back.

use std::fs::File;

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use rustix::process::{Pid, test_kill_process_group};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

/// The terminal of this process, whatever its standard streams are.
const TERMINAL: &str = "/dev/tty";

/// The group of this process. `None`: it has no id in this PID namespace, as after `nsenter`.
pub(super) fn own_group() -> Option<Pid> {
    Pid::from_raw(nix::unistd::getpgrp().as_raw())
}

/// The terminal, if this process is its foreground.
fn held_terminal() -> Option<File> {
    let (terminal, group) = (File::open(TERMINAL).ok()?, own_group()?);
    (tcgetpgrp(&terminal) == Ok(group)).then_some(terminal)
}

/// Makes the command the foreground, if this process is. Returns whether it did.
pub(super) fn lend(command: Pid) -> bool {
    held_terminal().is_some_and(|terminal| tcsetpgrp(&terminal, command).is_ok())
}

/// Makes the caller the foreground, if the command is, or a group that has ended.
pub(super) fn give_back(command: Pid, caller: Option<Pid>) {
    let (Ok(terminal), Some(caller)) = (File::open(TERMINAL), caller) else { return };
    if !tcgetpgrp(&terminal).is_ok_and(|group| group == command || test_kill_process_group(group).is_err()) {
        return;
    }
    // The kernel stops a process that changes the foreground from the background, unless it blocks this signal.
    let Ok(before) = SigSet::from(Signal::SIGTTOU).thread_swap_mask(SigmaskHow::SIG_BLOCK) else { return };
    // An error means that the caller or the terminal is gone.
    let _ = tcsetpgrp(&terminal, caller);
    let _ = before.thread_set_mask();
}
