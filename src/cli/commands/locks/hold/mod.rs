//! Runs a command while this process holds a lock: what `lock`, `elect` and `shards` share.
//!
//! The command runs in its own process group, so that all of it can be ended when the lock is lost (`group`). A second
//! process ends it if this one is killed or stopped (`watchdog`). If this process is in the foreground of a terminal, it
//! lends the terminal to the command, which then reads the input and gets Ctrl-C (`terminal`). Otherwise this process
//! forwards termination signals.

mod family;
mod group;
mod shard;
mod terminal;
mod watchdog;

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal as _};
use std::num::NonZeroU32;
use std::process::ExitStatus;
use std::time::Duration;

use clap::Args;
pub(crate) use {
    family::Family,
    group::ProcessGroup,
    shard::{ShardCommand, cannot_start, has_failed},
    watchdog::{helper, run_helper},
};

use crate::connect::{Client, Target, connect};
use crate::machine::signals::Signals;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note, printable};
use roundtable_client::client::{LockError, LockGuard};
use roundtable_client::report::units::{parse_duration, parse_positive_duration};

/// Time to send the last message when the wait is interrupted.
const SEND_TIME: Duration = Duration::from_millis(100);
/// A wait that takes longer is explained on a terminal.
const SILENT_WAIT: Duration = Duration::from_millis(300);
/// The default grace time is the lease divided by this: half of the lease that is left when the lock is lost.
pub(super) const GRACE_SHARE: u32 = 20;
/// A shell's exit codes for a command that cannot be run, and for one that does not exist.
const CANNOT_RUN: u8 = 126;
const COMMAND_NOT_FOUND: u8 = 127;

// No doc comment: clap would show it as the command's description.
#[derive(Debug, Args)]
pub(crate) struct Hold {
    /// Give up if the lock is not acquired after this time; 0s: do not wait
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// How long the lock stays taken after this process stops renewing it; 100ms to 1h
    #[arg(long, value_name = "TIME", value_parser = parse_positive_duration, default_value = "10s")]
    lease: Duration,
    /// Time between SIGTERM and SIGKILL when the lock is lost; by default a twentieth of the lease
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    grace: Option<Duration>,
    /// Text that `locks` shows beside the holder; by default the command and its process id
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// The command and its arguments
    #[arg(value_name = "COMMAND", last = true, required = true)]
    pub(crate) command: Vec<OsString>,
}

impl Hold {
    /// Runs the command while this process holds the lock `name`, or one of its permits.
    pub(crate) async fn run(
        &self,
        name: &[u8],
        permits: Option<NonZeroU32>,
        target: &Target,
        output: Output,
    ) -> Result<(), Failure> {
        let mut signals = Signals::new()?;
        let session = connect(target).await?;
        let guard = tokio::select! {
            guard = self.acquire(name, permits, &session.client) => guard?,
            never = say_who_holds(name, &session.client) => match never {},
            _ = signals.next() => {
                tokio::time::sleep(SEND_TIME).await;
                return Err(Failure::new(Code::Interrupted, "interrupted: left the queue, the command was not run"));
            }
        };
        let outcome = self.supervise(&guard, &mut signals, output).await;
        match guard.release().await {
            Ok(()) => {}
            Err(LockError::Lost) => {
                let message = "the lock was lost while the command ran";
                return Err(Failure::new(Code::LockLost, message));
            }
            Err(error) => note(&format!("roundtable: {error}: the lock is free when its lease ends")),
        }
        outcome
    }

    async fn acquire(
        &self,
        name: &[u8],
        permits: Option<NonZeroU32>,
        client: &Client,
    ) -> Result<LockGuard, Failure> {
        let program = self.program().to_string_lossy();
        let text = self.note.clone().unwrap_or_else(|| format!("{program} ({})", std::process::id()));
        let at_once = self.wait == Some(Duration::ZERO);
        let guard = if let Some(permits) = permits {
            let semaphore = client.semaphore(name, permits.get()).lease(self.lease).note(text);
            match self.wait {
                _ if at_once => semaphore.try_acquire().await,
                Some(wait) => semaphore.wait(wait).acquire().await,
                None => semaphore.acquire().await,
            }
        } else {
            let lock = client.lock(name).lease(self.lease).note(text);
            match self.wait {
                _ if at_once => lock.try_acquire().await,
                Some(wait) => lock.wait(wait).acquire().await,
                None => lock.acquire().await,
            }
        };
        Ok(guard?)
    }

    /// The first word of the command; clap requires one.
    fn program(&self) -> &OsStr {
        self.command.first().map_or(OsStr::new(""), OsString::as_os_str)
    }

    /// Runs the command until it ends; ends it if the lock is lost.
    async fn supervise(
        &self,
        guard: &LockGuard,
        signals: &mut Signals,
        output: Output,
    ) -> Result<(), Failure> {
        let grace = self.grace.unwrap_or(self.lease / GRACE_SHARE);
        let mut group = ProcessGroup::start(&self.command, None, Some(guard), self.lease, grace, output)
            .map_err(|error| Failure::other(format!("the command was not run: {error}")))?;
        loop {
            tokio::select! {
                biased;
                () = guard.lost() => break,
                signal = signals.next() => group.signal(signal),
                ended = group.attend(Some(guard)) => if let Some(status) = ended? {
                    return passed_on(status);
                },
            }
        }
        group.end().await;
        Err(ended())
    }
}

/// On a terminal, says once for whom this process waits.
async fn say_who_holds(name: &[u8], client: &Client) -> std::convert::Infallible {
    if io::stderr().is_terminal() {
        tokio::time::sleep(SILENT_WAIT).await;
        if let Ok(Some(lock)) = client.lock_state(name).await
            && !lock.waiters.is_empty()
            && let [holder, others @ ..] = lock.holders.as_slice()
        {
            let others =
                if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            note(&format!("waiting for `{}`, held by {}{others}", printable(name), printable(&holder.note)));
        }
    }
    std::future::pending().await
}

fn ended() -> Failure {
    Failure::new(Code::LockLost, "the lock was lost while the command ran; the command was ended")
}

fn cannot_run(program: &OsStr, error: &io::Error) -> Failure {
    let code = if error.kind() == io::ErrorKind::NotFound { COMMAND_NOT_FOUND } else { CANNOT_RUN };
    Failure::new(Code::Command(code), format!("`{}`: {error}", program.to_string_lossy()))
}

/// The exit code of the command; 128 plus the signal that ended it, as in a shell.
pub(crate) fn passed_on(status: ExitStatus) -> Result<(), Failure> {
    let code = match status.code() {
        Some(0) => return Ok(()),
        Some(code) => u8::try_from(code).unwrap_or(u8::MAX),
        None => 128 + signal_of(status),
    };
    Err(Failure::new(Code::Command(code), ""))
}

fn signal_of(status: ExitStatus) -> u8 {
    use std::os::unix::process::ExitStatusExt as _;
    status.signal().and_then(|signal| u8::try_from(signal).ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_is_passed_on() {
        use std::os::unix::process::ExitStatusExt as _;
        let code = |raw| passed_on(ExitStatus::from_raw(raw)).map_err(|failure| failure.code);
        assert_eq!(code(0), Ok(()));
        assert_eq!(code(7 << 8), Err(Code::Command(7)));
        assert_eq!(code(9), Err(Code::Command(137)));
    }
}
