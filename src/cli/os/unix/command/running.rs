//! A command in the user's session, which may use the terminal.
//!
//! It starts as a *gate*: this program once more, which stops itself, and becomes the command when it may continue. So
//! the watchdog has the deadlines, and the command has the terminal, before the command does anything.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{
    Signal, WaitId, WaitIdOptions, getpid, getppid, kill_current_process_group, kill_process,
    kill_process_group, waitid,
};
use tokio::signal::unix::{self, SignalKind};

use super::pipeline::{self, Stops};
use super::watchdog::Watchdog;
use super::{Daemons, Supervised, Witness, helper, orphans, terminal};
use crate::os::unix::ctrl_c;
use crate::os::unix::procfs::parse_pid;
use crate::os::{Deadlines, NotRun, Start, format_word};

/// The first argument that selects the gate.
const GATE: &str = "--lock-gate";
/// The environment variable that lists the marks of all commands that a process descends from.
const MARKS: &str = "ROUNDTABLE_LOCK_MARKS";
/// Pause before a stopped command continues. Where no shell controls jobs, it may stop again at once.
const RESUME_PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The gate has not stopped yet.
    Starting,
    Stopped,
    Running,
}

/// A started command. It begins at [`go_on`](Self::go_on).
#[derive(Debug)]
pub(crate) struct Running {
    command: Supervised,
    /// SIGCHLD: the command may have stopped.
    changes: unix::Signal,
    stops: Stops,
    phase: Phase,
    wants_terminal: bool,
    /// Whether this process gets orphans, and has no other command whose status it could take.
    reaps: bool,
}

impl Running {
    /// `prepare` gives the command its input and its variables.
    pub(crate) fn start(start: &Start<'_>, prepare: impl FnOnce(&mut Command)) -> io::Result<Self> {
        let changes = unix::signal(SignalKind::child())?;
        let watchdog = Watchdog::new(start.grace, terminal::own_group());
        let mark = watchdog.new_mark()?;
        let mut marks = std::env::var_os(MARKS).unwrap_or_default();
        marks.push(format!("/{mark}"));
        let mut gate = helper(GATE)?;
        gate.arg(getpid().to_string()).arg(format_word(start.is_json)).args(start.words).env(MARKS, marks);
        prepare(&mut gate);
        let adopts = start.has_input && orphans::adopt();
        let mut command = Supervised::start(gate, mark, watchdog.into(), start.children_grace, start.note)?;
        if adopts {
            command.family.daemons = Daemons::Adopted(Arc::clone(&command.watchdog));
        } else {
            command.include_daemons();
        }
        let wants_terminal = start.has_lock && start.has_input && io::stdin().is_terminal();
        let stops = Stops::default();
        let phase = Phase::Starting;
        let mut running = Self { command, changes, stops, phase, wants_terminal, reaps: adopts };
        if wants_terminal && pipeline::exists() {
            running.stops.catch(Signal::TTIN);
            running.stops.catch(Signal::TTOU);
            if pipeline::has_pager() {
                running.leave_terminal_to_pipeline();
            }
        }
        Ok(running)
    }

    /// For the only command of this process. The orphans don't become the command's, so they outlive it.
    pub(crate) fn reap_as_first_process(&mut self) {
        self.reaps |= orphans::is_first_process();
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

    /// The signal that the terminal has sent to the command instead of this process.
    pub(crate) fn typed(&self) -> Option<Signal> {
        self.command.typed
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
            signal = self.stops.next() => self.follow_pipeline(signal),
            _ = self.changes.recv() => {}
            () = tokio::time::sleep(if self.phase == Phase::Stopped { RESUME_PAUSE } else { pause }) => {}
        }
        None
    }

    /// Lets the command begin or continue if it `may_run`. The watchdog has its deadlines by now.
    pub(crate) fn go_on(&mut self, may_run: impl Fn() -> bool) {
        self.follow_stops(may_run);
        self.reap();
    }

    /// The terminal has stopped the other programs of the pipeline.
    fn follow_pipeline(&mut self, signal: Signal) {
        terminal::give_back(self.command.group, terminal::own_group());
        if signal == Signal::TSTP || terminal::if_ours().is_none() {
            return self.suspend();
        }
        self.leave_terminal_to_pipeline();
        let _ = kill_current_process_group(Signal::CONT);
    }

    /// From now on, the command gets the terminal only when it needs it.
    fn leave_terminal_to_pipeline(&mut self) {
        self.wants_terminal = false;
        self.stops.catch(Signal::TSTP);
        self.command.witness.get_or_insert_with(|| Witness::new(self.command.group));
    }

    /// Stops the command and this process, until the shell lets this one continue.
    fn suspend(&mut self) {
        if self.phase == Phase::Running && self.command.child.id().is_some() {
            self.phase = Phase::Stopped;
            // An error means that the group has ended already.
            let _ = kill_process_group(self.command.group, Signal::STOP);
        }
        let _ = kill_process(getpid(), Signal::STOP);
    }

    /// Reaps the other children of this process.
    fn reap(&mut self) {
        let Supervised { witness, watchdog, group, .. } = &mut self.command;
        if let Some(witness) = witness {
            witness.look();
        }
        if self.reaps {
            orphans::reap(&[Some(*group), watchdog.id(), witness.as_ref().and_then(Witness::id)]);
        }
    }

    /// Lets the command continue after its gate or the terminal has stopped it.
    fn follow_stops(&mut self, may_run: impl Fn() -> bool) {
        let group = self.command.group;
        let stop_of = |child| {
            let stop = waitid(WaitId::Pid(child), WaitIdOptions::STOPPED | WaitIdOptions::NOHANG).ok()??;
            Signal::from_named_raw(stop.stopping_signal()?)
        };
        // A child that needs the terminal stops its whole group, but a wrapper such as `timeout` ignores that.
        let witness = self.command.witness.as_ref().filter(|_| !self.wants_terminal);
        let of_witness = witness.and_then(Witness::id).and_then(stop_of);
        let stop = stop_of(group).or(of_witness);
        // The command and its witness may report one stop at different times.
        let stop = stop.filter(|_| self.phase != Phase::Stopped);
        match (stop, self.phase) {
            (Some(signal @ (Signal::TSTP | Signal::TTIN | Signal::TTOU)), _) => {
                self.phase = Phase::Stopped;
                self.wants_terminal |= signal != Signal::TSTP;
                if signal == Signal::TSTP || !terminal::lend(group, &mut self.command.witness) {
                    // The shell sees only this process, so it stops as well, and renews nothing until it continues.
                    terminal::give_back(group, terminal::own_group());
                    let _ = kill_current_process_group(signal);
                }
            }
            (Some(_), Phase::Starting) | (_, Phase::Stopped) if may_run() => {
                if self.wants_terminal {
                    terminal::lend(group, &mut self.command.witness);
                }
                self.phase = Phase::Running;
                // An error means that the group has ended already.
                let _ = kill_process_group(group, Signal::CONT);
            }
            _ => {}
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let Supervised { child, kill_at, gone, watchdog, group, .. } = &mut self.command;
        // A daemon of a command that has ended by itself stays.
        if child.id().is_none() && (kill_at.is_none() || gone.is_cancelled()) {
            watchdog.dismiss();
        }
        if self.wants_terminal {
            terminal::give_back(*group, terminal::own_group());
        }
        if self.typed() == Some(Signal::INT) {
            ctrl_c::note_diverted();
        }
    }
}

/// Does the work of a gate, if these are the arguments of one. It returns only if it has not become the command.
pub(super) fn run_gate(args: &[OsString]) -> Option<NotRun> {
    let [_, role, holder, format, program, args @ ..] = args else { return None };
    let holder = parse_pid(holder.to_str()?).filter(|_| role == GATE)?;
    let is_held = || getppid() == Some(holder);
    // The kernel lets a stopped process continue when its parent dies.
    if !(is_held() && kill_process(getpid(), Signal::STOP).is_ok() && is_held()) {
        return Some(NotRun::Abandoned);
    }
    let error = Command::new(program).args(args).exec();
    Some(NotRun::Failed { program: program.clone(), error, is_json: format == format_word(true) })
}
