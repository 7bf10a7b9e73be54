//! A command that runs under a lock or a registered key, in a process group of its own.

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal as _};
use std::os::unix::ffi::OsStrExt as _;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, kill_current_process_group, kill_process, kill_process_group, waitid,
};
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};

use super::family::{self, Family};
use super::watchdog::{self, Deadlines, Watchdog};
use super::{GRACE_SHARE, terminal};
use crate::output::render::Output;
use roundtable_client::client::LockGuard;
use roundtable_core::time::{Clock, Timestamp};

/// The watchdog learns of renewals at least this often per lease.
const REPORTS_PER_LEASE: u32 = 10;
/// Pause before a stopped command continues. Where no shell controls jobs, it may stop again at once.
const RESUME_PAUSE: Duration = Duration::from_millis(20);
/// Time between two checks whether a command that was asked to end has done so.
const END_CHECK: Duration = Duration::from_millis(10);

/// The command and its children.
#[derive(Debug)]
pub(crate) struct ProcessGroup {
    child: Child,
    id: Pid,
    mark: String,
    lease: Duration,
    grace: Duration,
    /// `None`: the command has not passed its gate.
    watchdog: Option<Watchdog>,
    /// SIGCHLD: the command may have stopped.
    changes: unix::Signal,
    is_stopped: bool,
    wants_terminal: bool,
}

impl ProcessGroup {
    /// The command of a shard gets its number, and no input: several run at once. A command without a lock has no
    /// deadline, and gets the terminal only when it needs it, so that this process sees Ctrl-C.
    pub(crate) fn start(
        command: &[OsString],
        shard: Option<u32>,
        guard: Option<&LockGuard>,
        lease: Duration,
        grace: Duration,
        output: Output,
    ) -> io::Result<Self> {
        let changes = unix::signal(SignalKind::child())?;
        let mut gate = watchdog::gate(command, output.json())?;
        let mark = family::mark(&mut gate);
        if let Some(shard) = shard {
            gate.env("ROUNDTABLE_SHARD", shard.to_string()).stdin(Stdio::null());
        }
        if let Some(guard) = guard {
            gate.env("ROUNDTABLE_LOCK_TOKEN", guard.token().to_string());
            gate.env("ROUNDTABLE_LOCK_NAME", OsStr::from_bytes(guard.name()));
        }
        let child = Command::from(gate).kill_on_drop(true).spawn()?;
        let id = child.id().and_then(|id| Pid::from_raw(id.cast_signed())).ok_or(io::ErrorKind::NotFound)?;
        let wants_terminal = guard.is_some() && shard.is_none() && io::stdin().is_terminal();
        Ok(Self { child, id, mark, lease, grace, watchdog: None, changes, is_stopped: false, wants_terminal })
    }

    /// Signals the command, but not its children.
    pub(crate) fn signal_leader(&self, signal: Signal) {
        // An error means that it has just exited.
        let _ = kill_process(self.id, signal);
    }

    pub(crate) fn signal(&self, signal: Signal) {
        // An error means that the group has ended already.
        let _ = kill_process_group(self.id, signal);
    }

    /// Does the next thing that the command or its watchdog needs. Returns the command's status, if it has ended. Can be
    /// cancelled. After an error, the command is killed.
    pub(crate) async fn attend(&mut self, guard: Option<&LockGuard>) -> io::Result<Option<ExitStatus>> {
        let pause = (self.lease / REPORTS_PER_LEASE).min(guard.map_or(self.lease, LockGuard::remaining) / 2);
        tokio::select! {
            status = self.child.wait() => return status.map(Some),
            _ = self.changes.recv() => {}
            () = tokio::time::sleep(if self.is_stopped { RESUME_PAUSE } else { pause }) => {}
        }
        let stop = waitid(WaitId::Pid(self.id), WaitIdOptions::STOPPED | WaitIdOptions::NOHANG);
        let stop = stop.ok().flatten().and_then(|status| Signal::from_named_raw(status.stopping_signal()?));
        if self.watchdog.is_none() {
            if stop.is_none() {
                return Ok(None);
            }
            self.is_stopped = true;
        }
        self.report(guard).inspect_err(|_| Family::of(self.id, &self.mark).kill())?;
        match stop {
            Some(signal @ (Signal::TSTP | Signal::TTIN | Signal::TTOU)) => self.follow(signal),
            _ if self.is_stopped && guard.is_none_or(LockGuard::is_held) => {
                if self.wants_terminal {
                    terminal::lend(self.id);
                }
                self.is_stopped = false;
                self.signal(Signal::CONT);
            }
            _ => {}
        }
        Ok(None)
    }

    /// Tells the watchdog until when the lock is held; starts one if none works.
    fn report(&mut self, guard: Option<&LockGuard>) -> io::Result<()> {
        // This process ends the command when the lock is lost. The watchdog acts only if it has not.
        let after_loss =
            |margin| guard.map_or(Timestamp::NEVER, |guard| Clock.now() + guard.remaining() + margin);
        let margin = self.lease / GRACE_SHARE;
        let deadlines = Deadlines { terminate: after_loss(margin / 2), kill: after_loss(margin) };
        if self.watchdog.as_mut().is_none_or(|watchdog| watchdog.tell(deadlines).is_err()) {
            self.watchdog = Some(Watchdog::start(self.id, &self.mark, self.grace, deadlines)?);
        }
        Ok(())
    }

    /// The terminal has stopped the command. The shell sees only this process, so it stops as well, and renews nothing
    /// until it continues.
    fn follow(&mut self, signal: Signal) {
        self.is_stopped = true;
        if signal != Signal::TSTP {
            self.wants_terminal = true;
            if terminal::lend(self.id) {
                return;
            }
        }
        terminal::give_back(self.id, terminal::own_group());
        // A process can always signal itself.
        let _ = kill_current_process_group(signal);
    }

    /// Sends SIGTERM, and waits until the command and its children have ended. Can be cancelled.
    pub(super) async fn ask_to_end(&mut self, guard: &LockGuard) -> io::Result<Option<ExitStatus>> {
        // Without a watchdog, the command is still stopped at its gate.
        if self.watchdog.is_some() {
            let mut family = Family::of(self.id, &self.mark);
            family.terminate();
            while self.child.try_wait()?.is_none() || !family.is_gone() {
                self.report(Some(guard))?;
                tokio::time::sleep(END_CHECK).await;
            }
        }
        self.child.try_wait()
    }

    /// Ends the command and its children.
    pub(super) async fn end(&mut self) {
        if let Some(watchdog) = &mut self.watchdog {
            // The watchdog may have ended the command, and itself.
            drop(watchdog.tell(Deadlines { terminate: Timestamp::NEVER, kill: Clock.now() + self.grace }));
        }
        let mut family = Family::of(self.id, &self.mark);
        // Without a watchdog, the command is still stopped at its gate, and `terminate` would let it start.
        if self.watchdog.is_some() {
            family.terminate();
            // The children may outlive the leader.
            drop(tokio::time::timeout(self.grace, self.child.wait()).await);
        }
        family.kill();
        drop(self.child.wait().await);
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if self.wants_terminal {
            terminal::give_back(self.id, terminal::own_group());
        }
    }
}
