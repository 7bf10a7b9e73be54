//! A command in the user's session, which may run only while its lock is held.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use crate::local::inherited;
use crate::os::{self, Deadlines, Running, Signal, Start};
use crate::output::queue;
use crate::output::render::{Output, note};
use roundtable_client::LockGuard;
use roundtable_core::time::{Clock, Timestamp};

/// The default grace time is the lease divided by this: half of the lease that is left when the lock is lost.
const GRACE_SHARE: u32 = 20;
/// How long children may outlive a command that a signal has ended, unless the grace time is longer.
const CHILDREN_GRACE: Duration = Duration::from_secs(10);
/// The watchdog learns of renewals at least this often per lease.
const REPORTS_PER_LEASE: u32 = 10;

/// How to start a command.
#[derive(Debug)]
pub(crate) struct Launch {
    pub(crate) words: Vec<OsString>,
    /// Whether it gets the standard input of this process. Then it is the only command.
    pub(crate) has_input: bool,
    pub(crate) lease: Duration,
    /// Time between SIGTERM and SIGKILL when its lock is lost, or this process is killed.
    pub(crate) grace: Option<Duration>,
    pub(crate) output: Output,
}

impl Launch {
    /// Starts it in the swarm of this process. A command without a lock has no deadline.
    pub(crate) fn start<'a>(
        &self,
        lock: Option<&'a LockGuard>,
        variables: &[(&str, &str)],
    ) -> io::Result<GuardedCommand<'a>> {
        self.start_reading(None, lock, variables)
    }

    /// [`Launch::start`], with this file as standard input.
    pub(super) fn start_reading<'a>(
        &self,
        input: Option<File>,
        lock: Option<&'a LockGuard>,
        variables: &[(&str, &str)],
    ) -> io::Result<GuardedCommand<'a>> {
        // The command may fill the output that it shares with this process.
        queue::detach_errors()?;
        let lease = self.lease;
        let grace = self.grace.unwrap_or(self.lease / GRACE_SHARE);
        let start = Start {
            words: &self.words,
            has_input: self.has_input,
            has_lock: lock.is_some(),
            grace,
            children_grace: CHILDREN_GRACE.max(grace),
            is_json: self.output.json(),
            note,
        };
        let input =
            if self.has_input { Stdio::inherit() } else { input.map_or_else(Stdio::null, Stdio::from) };
        let command = Running::start(&start, |command| {
            command.envs(variables.iter().copied()).stdin(input);
            if let Some(lock) = lock {
                command.env("ROUNDTABLE_LOCK_TOKEN", lock.token().to_string());
                command.env("ROUNDTABLE_LOCK_NAME", os::os_string(lock.name().to_vec()));
                inherited::pass_lock_to(command, lock.name(), lock.claim());
            }
            inherited::pass_to(command);
        })?;
        Ok(GuardedCommand { command, lock, lease, grace, is_lost: false })
    }
}

/// A started command. It makes progress only during [`wait`](Self::wait).
#[derive(Debug)]
pub(crate) struct GuardedCommand<'a> {
    command: Running,
    lock: Option<&'a LockGuard>,
    lease: Duration,
    grace: Duration,
    is_lost: bool,
}

impl GuardedCommand<'_> {
    /// See [`Running::reap_as_first_process`].
    pub(super) fn reap_as_first_process(&mut self) {
        self.command.reap_as_first_process();
    }

    /// For a command that must run only once in the swarm: what it leaves running would run beside its successor.
    pub(crate) fn end_leftovers(&mut self) {
        self.command.end_leftovers();
    }

    /// What to tell the user if the command has left processes running.
    pub(crate) fn leftovers(&self) -> Option<String> {
        let names = self.command.leftovers();
        (!names.is_empty()).then(|| {
            format!(
                "the command has exited, and left {} running. That was stopped, because it would run beside the next \
                 holder. Keep the server in the foreground, as with `exec` or `wait` in its script",
                names.join(", ")
            )
        })
    }

    /// See [`Running::signal`].
    pub(crate) fn signal(&mut self, signal: Signal) {
        self.command.signal(signal);
    }

    /// Signals the command, but not its children.
    pub(crate) fn signal_leader(&self, signal: Signal) {
        self.command.signal_leader(signal);
    }

    /// Ends all its processes within this time; by default within the grace time. Cancel-safe.
    pub(crate) async fn end(&mut self, within: Option<Duration>) -> io::Result<ExitStatus> {
        self.command.end_within(within.unwrap_or(self.grace));
        self.wait().await
    }

    /// As [`Running::wait`]. Ends the command if its lock is lost. Cancel-safe.
    pub(crate) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.attend().await;
        os::note_end_of_command();
        status
    }

    async fn attend(&mut self) -> io::Result<ExitStatus> {
        while !self.is_lost {
            let lock = self.lock;
            let pause =
                (self.lease / REPORTS_PER_LEASE).min(lock.map_or(self.lease, LockGuard::remaining) / 2);
            tokio::select! {
                biased;
                Some(()) = futures::future::OptionFuture::from(lock.map(LockGuard::lost)) => {
                    self.is_lost = true;
                    self.command.end_within(self.grace);
                    // The watchdog only matters if this process is killed or stopped during the grace time.
                    drop(self.command.guard(Deadlines { terminate: Timestamp::NEVER, kill: Clock.now() + self.grace }));
                    break;
                }
                ended = self.command.wait_for(pause) => if let Some(status) = ended {
                    return status;
                },
            }
            if let Err(error) = self.report() {
                self.command.end_within(Duration::ZERO);
                return self.command.wait().await.and(Err(error));
            }
            self.command.go_on(|| lock.is_none_or(LockGuard::is_held));
        }
        self.command.wait().await
    }

    /// Tells the watchdog until when the lock is held. It acts only if this process has not noticed the loss.
    fn report(&mut self) -> io::Result<()> {
        let lost_at = self.lock.map_or(Timestamp::NEVER, |lock| Clock.now() + lock.remaining());
        let margin = self.lease / GRACE_SHARE;
        self.command.guard(Deadlines { terminate: lost_at + margin / 2, kill: lost_at + margin })
    }
}
