//! Notices Ctrl-C or a hangup while a command has the terminal. The command may hide them behind any exit code.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ExitCode, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nix::sys::signal::{SIGHUP, SIGINT, SIGQUIT, SigSet};
use rustix::process::{Pid, Signal, kill_process};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

use super::{exit_code, family, helper, with_blocked};
use crate::os::unix::ctrl_c::{PASSED_ON, is_from_kernel};
use roundtable_core::os::is_ignored;
use roundtable_core::time::{Clock, Timestamp};

/// The first argument that selects the witness.
const ROLE: &str = "--lock-witness";
/// The signals that wait until the witness has its handlers. The first three are those that a terminal sends.
const WATCHED: [nix::sys::signal::Signal; 4] = [SIGHUP, SIGINT, SIGQUIT, PASSED_ON];
/// A command that succeeds or fails later than this after Ctrl-C has gone on, as a shell or an editor does.
const SUCCEEDS_WITHIN: Duration = Duration::from_secs(10);
const FAILS_WITHIN: Duration = Duration::from_secs(60);

/// A signal that the command's group has got.
#[derive(Debug, Clone, Copy)]
pub(super) struct GroupSignal {
    pub(super) signal: Signal,
    /// The terminal has sent it, and not a program such as `timeout`.
    pub(super) is_typed: bool,
    at: Timestamp,
}

/// An idle process in the command's group, which ends at a signal. Its exit code is the signal's number if the terminal
/// has sent that, and otherwise 128 more.
#[derive(Debug)]
pub(super) struct Witness {
    group: Pid,
    idle: Option<Child>,
    last: Option<GroupSignal>,
}

impl Witness {
    pub(super) fn new(group: Pid) -> Self {
        let idle = helper(ROLE).and_then(|mut idle| {
            idle.stdin(Stdio::piped()).stdout(Stdio::null()).process_group(group.as_raw_nonzero().get());
            with_blocked(&WATCHED, || idle.spawn())
        });
        Self { group, idle: idle.ok(), last: None }
    }

    pub(super) fn id(&self) -> Option<Pid> {
        self.idle.as_ref().map(Pid::from_child)
    }

    /// Notes a signal that has come, and gets ready for the next one. Call this at each SIGCHLD.
    pub(super) fn look(&mut self) {
        let Some(status) = self.idle.as_mut().and_then(|idle| idle.try_wait().ok()?) else { return };
        self.note(status);
        let is_key = [Signal::INT, Signal::QUIT].iter().any(|key| exit_code(status) % 128 == key.as_raw());
        self.idle = if is_key { Self::new(self.group).idle } else { None };
    }

    fn note(&mut self, status: ExitStatus) {
        let Some(signal) = Signal::from_named_raw(exit_code(status) % 128) else { return };
        let new = GroupSignal { signal, is_typed: exit_code(status) < 128, at: Clock.now() };
        // A wrapper such as `timeout` repeats a typed signal for its group.
        let is_repeated = |last: GroupSignal| last.is_typed && new.at.since(last.at) < SUCCEEDS_WITHIN;
        if new.is_typed || !self.last.is_some_and(is_repeated) {
            self.last = Some(new);
        }
    }

    /// Returns the signal that has made the command end with this status.
    pub(super) fn end(mut self, command: ExitStatus) -> Option<GroupSignal> {
        if let Some(mut idle) = self.idle.take() {
            // A stopped process would not notice the end of its input.
            kill_process(Pid::from_child(&idle), Signal::CONT).ok()?;
            self.note(idle.wait().ok()?);
        }
        let last @ GroupSignal { signal, at, .. } = self.last?;
        let is_soon = Clock.now().since(at) < if command.success() { SUCCEEDS_WITHIN } else { FAILS_WITHIN };
        let is_cause = signal == Signal::HUP || is_soon || exit_code(command) == 128 + signal.as_raw();
        // What remains of the group was told to end too, however long a wrapper took to clean up.
        (is_cause || family::exists(self.group)).then_some(last)
    }
}

/// Does the work of a witness, if these are the arguments of one.
pub(super) fn run(args: &[OsString]) -> Option<ExitCode> {
    // After an error, it has seen no signal.
    matches!(args, [_, role] if role == ROLE).then(|| wait_for_signal().unwrap_or(0).into())
}

/// Returns the exit code for the first signal, or 0 at the end of the input.
fn wait_for_signal() -> io::Result<u8> {
    let is_passed_on = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(PASSED_ON as i32, Arc::clone(&is_passed_on))?;
    let of_terminal = WATCHED[..3].iter().map(|signal| *signal as i32).filter(|signal| !is_ignored(*signal));
    let mut signals = SignalsInfo::<WithRawSiginfo>::new(of_terminal)?;
    let handle = signals.handle();
    // That thread keeps the signals blocked. So this one handles each before it can notice a later end of the input.
    std::thread::Builder::new().spawn(move || {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        handle.close();
    })?;
    SigSet::from_iter(WATCHED).thread_unblock()?;
    let first = signals.forever().next();
    let Some(first) = first.or_else(|| signals.pending().next()) else { return Ok(0) };
    let is_typed = is_from_kernel(&first) || is_passed_on.load(Ordering::SeqCst);
    u8::try_from(first.si_signo + if is_typed { 0 } else { 128 }).map_err(io::Error::other)
}
