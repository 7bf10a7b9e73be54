//! A command in the user's session.
//!
//! It starts as a *gate*: this program once more, which stops itself, and becomes the command when it may continue. So
//! the watchdog has the deadlines before the command does anything. On a terminal, the gate joins the caller's process
//! group only then, because a shell's `fg` lets that whole group continue.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, getpid, getppid, kill_process, kill_process_group, setpgid, waitid,
};
use tokio::signal::unix::{self, SignalKind};

use super::inherited::Inherited;
use super::watchdog::Watchdog;
use super::{Daemons, Supervised, helper, orphans, shared_group};
use crate::os::unix::procfs::parse_pid;
use crate::os::unix::{ctrl_c, signals};
use crate::os::{Deadlines, NotRun, Start, format_word};
use roundtable_core::time::{Clock, Timestamp};

/// The first argument that selects the gate.
const GATE: &str = "--lock-gate";
/// The environment variable that lists the marks of all commands that a process descends from.
const MARKS: &str = "ROUNDTABLE_LOCK_MARKS";
/// Time between two searches for the command's descendants, where they could not be recognised as orphans.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
const NO_TERMINAL: &str = "roundtable: ending the command, because it tries to use the terminal from the background. \
    Let it run without a prompt.";

/// A started command. It begins at [`go_on`](Self::go_on).
#[derive(Debug)]
pub(crate) struct Running {
    command: Supervised,
    /// SIGCHLD: the command may have stopped.
    changes: unix::Signal,
    /// Ctrl-\ reaches this process too if the command shares its group. The command decides whether it ends.
    quits: Option<unix::Signal>,
    has_begun: bool,
    /// When to note the command's descendants next, while their parents still show them.
    search_at: Timestamp,
    /// Whether this process gets orphans, and has no other command whose status it could take.
    reaps: bool,
}

impl Running {
    /// `prepare` gives the command its input and its variables.
    pub(crate) fn start(start: &Start<'_>, prepare: impl FnOnce(&mut Command)) -> io::Result<Self> {
        let changes = unix::signal(SignalKind::child())?;
        let is_shielded = start.has_lock && signals::is_in_script_background();
        let caller = shared_group::on_terminal().filter(|_| start.has_input && !is_shielded);
        let quits = caller.filter(|_| !signals::was_ignored(Signal::QUIT)).map(|_| {
            ctrl_c::watch(Signal::QUIT)?;
            unix::signal(SignalKind::quit())
        });
        let quits = quits.transpose()?;
        let inherited = start.has_input.then(Inherited::mark);
        let watchdog = Watchdog::new(start.grace, caller);
        let mark = watchdog.new_mark()?;
        let mut marks = std::env::var_os(MARKS).unwrap_or_default();
        marks.push(format!("/{mark}"));
        let mut gate = helper(GATE)?;
        gate.args([getpid().to_string(), Pid::as_raw(caller).to_string()]);
        gate.arg(format_word(start.is_json)).args(start.words).env(MARKS, marks);
        prepare(&mut gate);
        let inherited = inherited.filter(|_| orphans::adopt());
        let adopts = inherited.is_some();
        let mut command = Supervised::start(gate, mark, watchdog.into(), start.children_grace, start.note)?;
        command.is_timeout = start.words.first().is_some_and(|program| is_timeout(program.as_ref()));
        if let Some(inherited) = inherited.map(Arc::new) {
            let (watchdog, mark) = (Arc::clone(&command.watchdog), command.mark.clone());
            command.family.daemons = Daemons::Adopted { watchdog, inherited, mark };
        } else {
            command.include_daemons();
        }
        let knows_orphans = caller.is_none() || adopts;
        let search_at = if knows_orphans { Timestamp::NEVER } else { Clock.now() + SEARCH_INTERVAL };
        Ok(Self { command, changes, quits, has_begun: false, search_at, reaps: adopts })
    }

    /// For the only command of this process. The orphans don't become the command's, so they outlive it.
    pub(crate) fn reap_as_first_process(&mut self) {
        self.reaps |= orphans::is_first_process();
    }

    /// Lets [`wait`](Self::wait) end all processes of the command, also if that exits by itself.
    pub(crate) fn end_leftovers(&mut self) {
        self.command.leftovers = Some(Arc::default());
    }

    /// The names of some processes that were ended for that reason.
    pub(crate) fn leftovers(&self) -> Vec<String> {
        self.command.leftovers.as_ref().and_then(|names| names.get().cloned()).unwrap_or_default()
    }

    /// Passes a signal on to the command's process group. The command decides whether it ends.
    pub(crate) fn signal(&mut self, signal: Signal) {
        self.command.signal(signal);
    }

    /// Signals the command, but not its children.
    pub(crate) fn signal_leader(&self, signal: Signal) {
        // Once the child is reaped, its id may belong to another process.
        if self.command.child.id().is_some() {
            // An error means that it has just exited.
            let _ = kill_process(self.command.group, signal);
        }
    }

    /// Sends SIGTERM to all its processes, and SIGKILL after `grace` at the latest.
    pub(crate) fn end_within(&mut self, grace: Duration) {
        self.command.end_within(grace);
    }

    /// Tells the watchdog until when the command may run.
    pub(crate) fn guard(&mut self, deadlines: Deadlines) -> io::Result<()> {
        self.command.guard(Some(deadlines))
    }

    /// Waits until the command has exited. Unless it did so by itself, also ends its children. Cancel-safe.
    pub(crate) async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.command.wait().await
    }

    /// As [`wait`](Self::wait). `None`: `pause` is over, or it is time for [`go_on`](Self::go_on).
    pub(crate) async fn wait_for(&mut self, pause: Duration) -> Option<io::Result<ExitStatus>> {
        tokio::select! {
            biased;
            status = self.command.wait() => return Some(status),
            Some(_) = OptionFuture::from(self.quits.as_mut().map(unix::Signal::recv)) => self.command.signal(Signal::QUIT),
            _ = self.changes.recv() => {}
            () = tokio::time::sleep(pause.min(self.search_at.since(Clock.now()))) => {}
        }
        None
    }

    /// Lets the command begin if it `may_run`. The watchdog has its deadlines by now.
    pub(crate) fn go_on(&mut self, may_run: impl Fn() -> bool) {
        if Clock.now() >= self.search_at {
            self.command.family.search_nearby();
            self.search_at = Clock.now() + SEARCH_INTERVAL;
        }
        let Supervised { watchdog, group, note, children_grace, .. } = &self.command;
        if self.reaps {
            orphans::reap(&[Some(*group), watchdog.id()]);
        }
        let stop = waitid(WaitId::Pid(*group), WaitIdOptions::STOPPED | WaitIdOptions::NOHANG).ok().flatten();
        match stop.and_then(|stop| Signal::from_named_raw(stop.stopping_signal()?)) {
            Some(_) if !self.has_begun && may_run() => {
                self.has_begun = true;
                // An error means that the group has ended already.
                let _ = kill_process_group(*group, Signal::CONT);
            }
            // No shell knows of the command's own group, so the command would wait for ever.
            Some(Signal::TTIN | Signal::TTOU) if watchdog.caller.is_none() => {
                note(NO_TERMINAL);
                self.command.end_within(*children_grace);
            }
            _ => {}
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let Supervised { child, kill_at, gone, watchdog, .. } = &mut self.command;
        // A daemon of a command that has ended by itself stays.
        if child.id().is_none() && (kill_at.is_none() || gone.is_cancelled()) {
            watchdog.dismiss();
        }
    }
}

/// Whether this program is `timeout`, which Homebrew calls `gtimeout`.
fn is_timeout(program: &Path) -> bool {
    program.ends_with("timeout") || program.ends_with("gtimeout")
}

/// Does the work of a gate, if these are the arguments of one. It returns only if it has not become the command.
pub(super) fn run_gate(args: &[OsString]) -> Option<NotRun> {
    let [_, role, holder, caller, format, program, args @ ..] = args else { return None };
    let holder = parse_pid(holder.to_str()?).filter(|_| role == GATE)?;
    let is_held = || getppid() == Some(holder);
    // The kernel lets a stopped process continue when its parent dies.
    if !(is_held() && kill_process(getpid(), Signal::STOP).is_ok() && is_held()) {
        return Some(NotRun::Abandoned);
    }
    if let Some(caller) = caller.to_str().and_then(parse_pid) {
        // It fails only if the holder is gone. Then the watchdog ends the command in either group.
        let _ = setpgid(None, Some(caller));
    }
    let error = Command::new(program).args(args).exec();
    Some(NotRun::Failed { program: program.clone(), error, is_json: format == format_word(true) })
}
