//! Runs a command while this process holds a lock: what `lock` and `elect` share.

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use clap::Args;

use crate::connect::{Client, Target, connect};
use crate::local::signals::Signals;
use crate::local::{host_name, inherited};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note, printable};
use crate::supervisor::{Launch, passed_on};
use roundtable_client::report::units::{parse_duration, parse_positive_duration};
use roundtable_client::{LockError, LockGuard};
use roundtable_state_machine::LockMode;

/// Time to send the last message when the wait is interrupted.
const SEND_TIME: Duration = Duration::from_millis(100);
/// A wait that takes longer is explained on a terminal.
const SILENT_WAIT: Duration = Duration::from_millis(300);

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
    /// Text that `locks` shows next to the holder; by default the command, the process id and the host name
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// The command and its arguments
    #[arg(value_name = "COMMAND", last = true, required = true)]
    pub(crate) command: Vec<OsString>,
    /// Whether the processes that the command leaves running are ended before the release.
    #[arg(skip)]
    pub(super) ends_leftovers: bool,
}

impl Hold {
    /// Runs the command while this process holds the lock `name` in this mode.
    pub(crate) async fn run(
        &self,
        name: &[u8],
        mode: LockMode,
        target: &Target,
        output: Output,
    ) -> Result<(), Failure> {
        let mut signals = Signals::for_command()?;
        let session = connect(target).await?;
        let guard = tokio::select! {
            guard = self.acquire(name, mode, &session.client) => guard?,
            failure = session.outdated_secret() => {
                return Err(Failure::new(failure.code, format!("the command was not run: {}", failure.message)));
            }
            never = say_who_holds(name, &session.client) => match never {},
            _ = signals.next() => {
                tokio::time::sleep(SEND_TIME).await;
                return Err(Failure::new(Code::Interrupted, "interrupted: left the queue, the command was not run"));
            }
        };
        let _telling = session.tell_of_outdated_secret();
        let outcome = self.supervise(&guard, &mut signals, output).await;
        let was_held = guard.is_held();
        let released = guard.release().await;
        if !was_held || matches!(released, Err(LockError::Lost)) {
            return Err(Failure::new(Code::LockLost, "the lock was lost while the command ran"));
        } else if let Err(error) = released {
            note(&format!("roundtable: {error}: the lock becomes free when its lease expires"));
        }
        outcome
    }

    /// Doesn't queue while an ancestor holds the lock, unless `--wait` was given: the ancestor waits for this process, and
    /// everyone in the queue waits for the ancestor.
    async fn acquire(&self, name: &[u8], mode: LockMode, client: &Client) -> Result<LockGuard, Failure> {
        let mut was_refused = false;
        while self.wait.is_none()
            && !is_permit(mode)
            && let Some(held) = held_by_ancestor(name, client).await?
        {
            // Checked again, because the ancestor may have released the lock before the refusal.
            if was_refused {
                return Err(deadlock(name, held, mode));
            }
            match self.request(name, mode, Some(Duration::ZERO), client).await {
                Err(LockError::NotAcquired { .. }) => was_refused = true,
                Err(LockError::Lost) => {}
                Err(LockError::Store(error)) if error.is_outage() => {}
                result => return Ok(result?),
            }
        }
        Ok(self.request(name, mode, self.wait, client).await?)
    }

    async fn request(
        &self,
        name: &[u8],
        mode: LockMode,
        wait: Option<Duration>,
        client: &Client,
    ) -> Result<LockGuard, LockError> {
        let program = self.program().to_string_lossy();
        let text = self.note.clone().unwrap_or_else(|| {
            let host = host_name().map_or_default(|host| format!(" on {host}"));
            format!("{program} ({}){host}", std::process::id())
        });
        let at_once = wait == Some(Duration::ZERO);
        match mode {
            LockMode::Exclusive => {
                let lock = client.lock(name).lease(self.lease).note(text);
                match wait {
                    _ if at_once => lock.try_acquire().await,
                    Some(wait) => lock.wait(wait).acquire().await,
                    None => lock.acquire().await,
                }
            }
            LockMode::Shared => {
                let lock = client.rw_lock(name).lease(self.lease).note(text);
                match wait {
                    _ if at_once => lock.try_read().await,
                    Some(wait) => lock.wait(wait).read().await,
                    None => lock.read().await,
                }
            }
            LockMode::Permit { of } => {
                let semaphore = client.semaphore(name, of).lease(self.lease).note(text);
                match wait {
                    _ if at_once => semaphore.try_acquire().await,
                    Some(wait) => semaphore.wait(wait).acquire().await,
                    None => semaphore.acquire().await,
                }
            }
        }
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
        let Self { lease, grace, .. } = *self;
        let mut command = Launch { words: self.command.clone(), has_input: true, lease, grace, output }
            .start(Some(guard), &[])
            .map_err(|error| Failure::other(format!("the command was not run: {error}")))?;
        if self.ends_leftovers {
            command.end_leftovers();
        }
        let status = loop {
            tokio::select! {
                biased;
                signal = signals.next() => command.signal(signal),
                status = command.wait() => break status?,
            }
        };
        match command.leftovers() {
            Some(message) => {
                Err(Failure::new(passed_on(status).err().map_or(Code::Failed, |it| it.code), message))
            }
            None => passed_on(status),
        }
    }
}

fn is_permit(mode: LockMode) -> bool {
    matches!(mode, LockMode::Permit { .. })
}

/// The mode in which an ancestor of this process still holds the lock. Permits of a semaphore don't count.
async fn held_by_ancestor(name: &[u8], client: &Client) -> Result<Option<LockMode>, Failure> {
    let claims = inherited::claims_on(name);
    if claims.is_empty() {
        return Ok(None);
    }
    let holders =
        client.internal().lock_state_through_outages(name).await?.into_iter().flat_map(|lock| lock.holders);
    Ok(holders.filter(|it| claims.contains(&it.claim)).map(|it| it.mode).find(|mode| !is_permit(*mode)))
}

/// The error for a lock that can't be granted before an ancestor has released it.
fn deadlock(name: &[u8], held: LockMode, wanted: LockMode) -> Failure {
    let are_readers = held == LockMode::Shared && wanted == LockMode::Shared;
    let writer = if are_readers { ", and a writer already waits for it" } else { "" };
    let message = format!(
        "not acquired, and the command was not run: a command that started this one holds `{}`{writer}, so waiting \
         could deadlock. Take the lock only in the outer command, or give --wait to queue anyway.",
        printable(name)
    );
    Failure::new(Code::NotAcquired, message)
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
