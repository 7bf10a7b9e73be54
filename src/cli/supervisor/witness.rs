//! Notices Ctrl-C or a hangup while a command has the terminal. The command may hide them behind any exit code.

use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::{exit_code, family};
use roundtable_core::time::{Clock, Timestamp};

/// A command that succeeds or fails later than this after Ctrl-C has gone on, as a shell or an editor does.
const SUCCEEDS_WITHIN: Duration = Duration::from_secs(10);
const FAILS_WITHIN: Duration = Duration::from_secs(60);

/// An idle process in the command's group, which dies of those signals.
#[derive(Debug)]
pub(super) struct Witness {
    group: Pid,
    idle: Option<Child>,
    last: Option<(Signal, Timestamp)>,
}

impl Witness {
    pub(super) fn new(group: Pid) -> Self {
        let mut idle = Command::new("cat");
        idle.stdin(Stdio::piped()).stdout(Stdio::null()).process_group(group.as_raw_nonzero().get());
        Self { group, idle: idle.spawn().ok(), last: None }
    }

    pub(super) fn id(&self) -> Option<Pid> {
        self.idle.as_ref().map(Pid::from_child)
    }

    /// Notes a signal that has come, and gets ready for the next one. Call this at each SIGCHLD.
    pub(super) fn look(&mut self) {
        let Some(status) = self.idle.as_mut().and_then(|idle| idle.try_wait().ok()?) else { return };
        self.note(status);
        let is_key = [Signal::INT, Signal::QUIT].iter().any(|key| status.signal() == Some(key.as_raw()));
        self.idle = if is_key { Self::new(self.group).idle } else { None };
    }

    fn note(&mut self, status: ExitStatus) {
        if let Some(signal) = status.signal().and_then(Signal::from_named_raw) {
            self.last = Some((signal, Clock.now()));
        }
    }

    /// Returns the signal that has made the command end with this status.
    pub(super) fn end(mut self, command: ExitStatus) -> Option<Signal> {
        if let Some(mut idle) = self.idle.take() {
            // A stopped process would not notice the end of its input.
            kill_process(Pid::from_child(&idle), Signal::CONT).ok()?;
            self.note(idle.wait().ok()?);
        }
        let (signal, at) = self.last?;
        let is_soon = Clock.now().since(at) < if command.success() { SUCCEEDS_WITHIN } else { FAILS_WITHIN };
        let is_cause = signal == Signal::HUP || is_soon || exit_code(command) == 128 + signal.as_raw();
        // What remains of the group was told to end too, however long a wrapper took to clean up.
        (is_cause || family::exists(self.group)).then_some(signal)
    }
}
