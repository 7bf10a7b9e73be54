//! `register`: keeps a key for as long as this process, or its command, runs.

use std::ffi::OsString;
use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use clap::Args;

use crate::commands::Command;
use crate::connect::{Session, Target, connect};
use crate::local::signals::{Signal, Signals, interruptible};
use crate::options::input::{Key, Source};
use crate::os::words::ON_COMMANDS;
use crate::output::entry::written;
use crate::output::exit::{Code, Failure};
use crate::output::queue;
use crate::output::render::{Output, note, printable};
use crate::supervisor::{GuardedCommand, Launch, passed_on};
use roundtable_client::Registration;
use roundtable_client::report::units::{parse_duration, parse_positive_duration};

/// Keep a key for as long as this process or a command runs
#[derive(Debug, Args)]
#[command(after_help = format!("\
Examples:
  roundtable register web/1 10.0.0.7:80 -- ./server
  roundtable watch --prefix web/        shows servers as they come and go

Sets the key, even if it exists, and deletes it on Ctrl-C or SIGTERM, or when the command exits. If this process is \
killed, the command is stopped too, and the key expires with its lease. If the key expires during an outage, the \
command keeps running, and the key is set again afterwards, unless another client has written it. The exit code is \
that of the command.{ON_COMMANDS}"))]
pub(crate) struct Register {
    /// The key, up to 4 KiB
    key: Key,
    /// The value, up to 1 MiB; `-` reads it from standard input
    #[arg(allow_hyphen_values = true)]
    value: Source,
    /// How long the key stays after this process stops renewing it; 100ms to 1h
    #[arg(long, value_name = "TIME", value_parser = parse_positive_duration, default_value = "10s")]
    lease: Duration,
    /// Give up if the key can't be set within this time because of an outage; by default, keep trying
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// The command and its arguments
    #[arg(value_name = "COMMAND", last = true)]
    command: Vec<OsString>,
}

impl Command for Register {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let value = self.value.clone().read()?;
        let session = connect(target).await?;
        if self.command.is_empty() {
            tokio::select! {
                ended = self.register(value, &session, output) => ended,
                failure = session.outdated_secret() => Err(failure),
            }
        } else {
            let _telling = session.tell_of_outdated_secret();
            self.register(value, &session, output).await
        }
    }
}

impl Register {
    async fn register(self, value: Vec<u8>, session: &Session, output: Output) -> Result<(), Failure> {
        let mut signals = Signals::new()?;
        queue::detach_errors()?;
        let registering = session
            .client
            .register(self.key.0, value)
            .lease(self.lease)
            .wait(self.wait.unwrap_or(Duration::MAX));
        let registration = interruptible(registering.into_future()).await??;
        if self.command.is_empty() {
            let version = registration.version();
            let ended = async {
                // A full output must not stop the renewals.
                let answered = tokio::task::spawn_blocking(move || written(version, output));
                let signal = tokio::select! {
                    biased;
                    Ok(Err(failure)) = answered => return Err(failure),
                    signal = signals.next() => signal,
                };
                if signal == Signal::INT { Err(Failure::new(Code::Interrupted, "")) } else { Ok(()) }
            };
            return keep(registration, ended).await?;
        }
        let launch = Launch { words: self.command, has_input: true, lease: self.lease, grace: None, output };
        let mut command = match launch.start(None, &[]) {
            Ok(command) => command,
            Err(error) => {
                release(registration).await;
                return Err(Failure::other(format!("the command was not run: {error}")));
            }
        };
        // The key goes as soon as the command is asked to end, so that no new clients come.
        let mut ended =
            keep(registration, attend(&mut command, &mut signals)).await.unwrap_or_else(|failure| {
                note(&format!("roundtable: {}; the command keeps running without its key", failure.text()));
                Ok(None)
            })?;
        loop {
            match ended {
                Some(status) => return passed_on(status),
                None => ended = attend(&mut command, &mut signals).await?,
            }
        }
    }
}

/// Keeps the key registered until `end`, and then deletes it.
async fn keep<T>(mut registration: Registration, end: impl Future<Output = T>) -> Result<T, Failure> {
    let key = printable(registration.key());
    let restoring = async {
        loop {
            registration.lost().await;
            note(&format!(
                "roundtable: `{key}` was lost: waiting until the swarm answers and the key is free"
            ));
            if let Err(error) = registration.restore().await {
                return error;
            }
            note(&format!("roundtable: `{key}` is registered again"));
        }
    };
    let ended = tokio::select! {
        ended = end => ended,
        error = restoring => return Err(error.into()),
    };
    release(registration).await;
    Ok(ended)
}

async fn release(registration: Registration) {
    if let Err(error) = registration.release().await {
        note(&format!("roundtable: {error}: the key is deleted when its lease expires"));
    }
}

/// Waits until the command exits. `None`: it was asked to end before that.
async fn attend(command: &mut GuardedCommand<'_>, signals: &mut Signals) -> io::Result<Option<ExitStatus>> {
    loop {
        tokio::select! {
            signal = signals.next() => if signal == Signal::HUP {
                // It often means "reload", and would kill the workers of a server.
                command.signal_leader(signal);
            } else {
                command.signal(signal);
                return Ok(None);
            },
            status = command.wait() => return status.map(Some),
        }
    }
}
