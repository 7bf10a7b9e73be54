//! A command in the user's session: it may use the terminal, and may run only while its lock is held.
//!
//! It starts as a *gate*: this program once more, which stops itself, and becomes the command when it may continue. So
//! the watchdog has the deadlines, and the command has the terminal, before the command does anything.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{
    Signal, WaitId, WaitIdOptions, getpid, getppid, kill_current_process_group, kill_process,
    kill_process_group, waitid,
};
use tokio::signal::unix::{self, SignalKind};

use super::pipeline::{self, Stops};
use super::watchdog::{Deadlines, Watchdog};
use super::{Daemons, Supervised, Witness, helper, orphans, terminal};
use crate::machine::procfs::parse_pid;
use crate::machine::{ctrl_c, signals};
use crate::output::exit::{Code, Failure};
use crate::output::outlet;
use crate::output::render::{Format, Output};
use roundtable_client::client::LockGuard;
use roundtable_core::time::{Clock, Timestamp};

/// The first argument that selects the gate.
const GATE: &str = "--lock-gate";
/// The environment variable that lists the marks of all commands that a process descends from.
const MARKS: &str = "ROUNDTABLE_LOCK_MARKS";
/// The default grace time is the lease divided by this: half of the lease that is left when the lock is lost.
const GRACE_SHARE: u32 = 20;
/// How long children may outlive a command that a signal has ended, unless the grace time is longer.
const CHILDREN_GRACE: Duration = Duration::from_secs(10);
/// The watchdog learns of renewals at least this often per lease.
const REPORTS_PER_LEASE: u32 = 10;
/// Pause before a stopped command continues. Where no shell controls jobs, it may stop again at once.
const RESUME_PAUSE: Duration = Duration::from_millis(20);
/// A shell's exit codes for a command that cannot be run, and for one that does not exist.
const CANNOT_RUN: u8 = 126;
const COMMAND_NOT_FOUND: u8 = 127;

/// How to start a command.
#[derive(Debug)]
pub(crate) struct Launch {
    pub(crate) words: Vec<OsString>,
    /// Whether it gets the standard input of this process. Then it is the only command, and all orphans are its own.
    pub(crate) has_input: bool,
    pub(crate) lease: Duration,
    /// Time between SIGTERM and SIGKILL when its lock is lost, or this process is killed.
    pub(crate) grace: Option<Duration>,
    pub(crate) output: Output,
}

impl Launch {
    /// A command without a lock has no deadline, and gets the terminal only when it needs it, so that this process sees
    /// Ctrl-C.
    pub(crate) fn start<'a>(
        &self,
        lock: Option<&'a LockGuard>,
        variables: &[(&str, &str)],
    ) -> io::Result<Attended<'a>> {
        self.start_reading(None, lock, variables)
    }

    /// [`Launch::start`], with this file as standard input.
    pub(super) fn start_reading<'a>(
        &self,
        input: Option<File>,
        lock: Option<&'a LockGuard>,
        variables: &[(&str, &str)],
    ) -> io::Result<Attended<'a>> {
        // The command may fill the output that it shares with this process.
        outlet::detach_errors()?;
        let (lease, grace) = (self.lease, self.grace.unwrap_or(self.lease / GRACE_SHARE));
        let changes = unix::signal(SignalKind::child())?;
        let watchdog = Watchdog::new(grace, terminal::own_group());
        let (mark, mut marks) = (watchdog.new_mark()?, std::env::var_os(MARKS).unwrap_or_default());
        marks.push(format!("/{mark}"));
        let mut gate = helper(GATE)?;
        gate.arg(getpid().to_string())
            .arg(if self.output.json() { "json" } else { "text" })
            .args(&self.words);
        gate.env(MARKS, marks).envs(variables.iter().copied());
        gate.stdin(if self.has_input {
            Stdio::inherit()
        } else {
            input.map_or_else(Stdio::null, Stdio::from)
        });
        if let Some(lock) = lock {
            gate.env("ROUNDTABLE_LOCK_TOKEN", lock.token().to_string());
            gate.env("ROUNDTABLE_LOCK_NAME", OsStr::from_bytes(lock.name()));
        }
        let adopts = self.has_input && orphans::adopt();
        let mut command = Supervised::start(gate, mark, watchdog.into(), CHILDREN_GRACE.max(grace))?;
        if adopts {
            command.family.daemons = Daemons::Adopted(Arc::clone(&command.watchdog));
        } else {
            command.include_daemons();
        }
        let wants_terminal = lock.is_some() && self.has_input && io::stdin().is_terminal();
        let stops = Stops::default();
        let phase = Phase::Starting;
        let mut attended =
            Attended { command, lock, lease, grace, changes, stops, phase, wants_terminal, reaps: adopts };
        if wants_terminal && pipeline::exists() {
            attended.stops.catch(Signal::TTIN);
            attended.stops.catch(Signal::TTOU);
            if pipeline::has_pager() {
                attended.leave_terminal_to_pipeline();
            }
        }
        Ok(attended)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The gate has not stopped yet.
    Starting,
    Stopped,
    Running,
    /// Its lock was lost.
    Lost,
}

/// A started command. It makes progress only during [`wait`](Self::wait).
#[derive(Debug)]
pub(crate) struct Attended<'a> {
    command: Supervised,
    lock: Option<&'a LockGuard>,
    lease: Duration,
    grace: Duration,
    /// SIGCHLD: the command may have stopped.
    changes: unix::Signal,
    stops: Stops,
    phase: Phase,
    wants_terminal: bool,
    /// Whether this process gets orphans, and has no other command whose status it could take.
    reaps: bool,
}

impl Attended<'_> {
    /// For the only command of this process. The orphans don't become the command's, so they outlive it.
    pub(super) fn reap_as_first_process(&mut self) {
        self.reaps |= orphans::is_first_process();
    }

    /// See [`Supervised::signal`].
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

    /// Ends all its processes within this time; by default within the grace time. Cancel-safe.
    pub(crate) async fn end(&mut self, within: Option<Duration>) -> io::Result<ExitStatus> {
        self.command.end_within(within.unwrap_or(self.grace));
        self.wait().await
    }

    /// As [`Supervised::wait`]. Ends the command if its lock is lost. Cancel-safe.
    pub(crate) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.attend().await;
        signals::note_end_of_command();
        status
    }

    async fn attend(&mut self) -> io::Result<ExitStatus> {
        while self.phase != Phase::Lost {
            let lock = self.lock;
            let pause =
                (self.lease / REPORTS_PER_LEASE).min(lock.map_or(self.lease, LockGuard::remaining) / 2);
            tokio::select! {
                biased;
                Some(()) = futures::future::OptionFuture::from(lock.map(LockGuard::lost)) => {
                    self.phase = Phase::Lost;
                    self.command.end_within(self.grace);
                    // The watchdog only matters if this process is killed or stopped during the grace time.
                    drop(self.command.guard(Some(Deadlines { terminate: Timestamp::NEVER, kill: Clock.now() + self.grace })));
                    break;
                }
                status = self.command.wait() => return status,
                signal = self.stops.next() => self.follow_pipeline(signal),
                _ = self.changes.recv() => {}
                () = tokio::time::sleep(if self.phase == Phase::Stopped { RESUME_PAUSE } else { pause }) => {}
            }
            if let Err(error) = self.report() {
                self.command.end_within(Duration::ZERO);
                return self.command.wait().await.and(Err(error));
            }
            self.follow_stops();
            self.reap();
        }
        self.command.wait().await
    }

    /// Tells the watchdog until when the lock is held. It acts only if this process has not noticed the loss.
    fn report(&self) -> io::Result<()> {
        let lost_at = self.lock.map_or(Timestamp::NEVER, |lock| Clock.now() + lock.remaining());
        let margin = self.lease / GRACE_SHARE;
        self.command.guard(Some(Deadlines { terminate: lost_at + margin / 2, kill: lost_at + margin }))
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
    fn follow_stops(&mut self) {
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
            (Some(_), Phase::Starting) | (_, Phase::Stopped) if self.lock.is_none_or(LockGuard::is_held) => {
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

impl Drop for Attended<'_> {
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

/// The exit code, if it says that the command doesn't exist or cannot be run.
pub(crate) fn cannot_start(status: ExitStatus) -> Option<u8> {
    [CANNOT_RUN, COMMAND_NOT_FOUND].into_iter().find(|code| status.code() == Some((*code).into()))
}

/// Does the work of a gate, if these are the arguments of one.
pub(super) fn run_gate(args: &[OsString]) -> Option<ExitCode> {
    let [_, role, holder, format, program, args @ ..] = args else { return None };
    let holder = parse_pid(holder.to_str()?).filter(|_| role == GATE)?;
    let is_held = || getppid() == Some(holder);
    // The kernel lets a stopped process continue when its parent dies.
    if !(is_held() && kill_process(getpid(), Signal::STOP).is_ok() && is_held()) {
        return Some(Code::LockLost.into());
    }
    let error = Command::new(program).args(args).exec();
    let code = if error.kind() == io::ErrorKind::NotFound { COMMAND_NOT_FOUND } else { CANNOT_RUN };
    let failure = Failure::new(Code::Command(code), format!("`{}`: {error}", program.display()));
    Some(failure.report(if format == "json" { Format::Json } else { Format::Text }))
}
