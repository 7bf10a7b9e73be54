//! Lends the terminal to a command, and takes it back.

use std::fs::File;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{SIGTTOU, SigSet, SigmaskHow};
use rustix::process::{Pid, Signal, kill_process, test_kill_process_group};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

/// The terminal of this process, whatever its standard streams are.
const TERMINAL: &str = "/dev/tty";

/// The group of this process. `None`: it has no id in this PID namespace, as after `nsenter`.
pub(super) fn own_group() -> Option<Pid> {
    Pid::from_raw(nix::unistd::getpgrp().as_raw())
}

/// Makes the command the foreground, if this process is. Returns whether it did.
pub(super) fn lend(command: Pid, witness: &mut Option<Witness>) -> bool {
    let is_ours = |terminal: &File| own_group().is_some_and(|group| tcgetpgrp(terminal) == Ok(group));
    let Some(terminal) = File::open(TERMINAL).ok().filter(is_ours) else { return false };
    if witness.is_none() {
        let mut idle = Command::new("cat");
        idle.stdin(Stdio::piped()).stdout(Stdio::null()).process_group(command.as_raw_nonzero().get());
        *witness = idle.spawn().ok().map(Witness);
    }
    tcsetpgrp(&terminal, command).is_ok()
}

/// An idle process in the command's group. It dies of Ctrl-C or a hangup, which a command may hide behind any exit code.
#[derive(Debug)]
pub(super) struct Witness(Child);

impl Witness {
    /// Returns the signal that it got before.
    pub(super) fn end(mut self) -> Option<Signal> {
        // A stopped process would not notice the end of its input.
        kill_process(Pid::from_child(&self.0), Signal::CONT).ok()?;
        Signal::from_named_raw(self.0.wait().ok()?.signal()?)
    }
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
