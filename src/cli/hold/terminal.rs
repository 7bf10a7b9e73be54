//! Lends the terminal to a command, and takes it back.

use std::fs::File;

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use rustix::process::{Pid, getpgrp, test_kill_process_group};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

/// The terminal of this process, whatever its standard streams are.
const TERMINAL: &str = "/dev/tty";

/// Makes the command the foreground, if this process is. Returns whether it did.
pub(super) fn lend(command: Pid) -> bool {
    File::open(TERMINAL)
        .is_ok_and(|terminal| tcgetpgrp(&terminal) == Ok(getpgrp()) && tcsetpgrp(&terminal, command).is_ok())
}

/// Makes the caller the foreground, if the command is, or a group that has ended.
pub(super) fn give_back(command: Pid, caller: Pid) {
    let Ok(terminal) = File::open(TERMINAL) else { return };
    if !tcgetpgrp(&terminal).is_ok_and(|group| group == command || test_kill_process_group(group).is_err()) {
        return;
    }
    // The kernel stops a process that changes the foreground from the background, unless it blocks this signal.
    let Ok(before) = SigSet::from(Signal::SIGTTOU).thread_swap_mask(SigmaskHow::SIG_BLOCK) else { return };
    // An error means that the caller or the terminal is gone.
    let _ = tcsetpgrp(&terminal, caller);
    let _ = before.thread_set_mask();
}
