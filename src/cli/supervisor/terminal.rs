//! Lends the terminal to a command, and takes it back.

use std::fs::File;

use nix::sys::signal::{SIGTTOU, SigSet, SigmaskHow};
use rustix::process::{Pid, test_kill_process_group};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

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
    tcsetpgrp(&terminal, command).is_ok()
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
    if !tcgetpgrp(&terminal).is_ok_and(|group| group == command || test_kill_process_group(group).is_err()) {
        return;
    }
    // The kernel stops a process that changes the foreground from the background, unless it blocks this signal.
    let Ok(before) = SigSet::from(SIGTTOU).thread_swap_mask(SigmaskHow::SIG_BLOCK) else { return };
    // An error means that the caller or the terminal is gone.
    let _ = tcsetpgrp(&terminal, caller);
    let _ = before.thread_set_mask();
}
