//! Runs a user's command for each event of a watch: one run at a time, and a failure doesn't end the watch.

use std::ffi::OsString;
use std::fs::File;
use std::time::Duration;

use super::{Attended, Launch, cannot_start, find};
use crate::machine::signals::{Signal, Signals};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};

/// The command holds no lease, but is supervised as if it had this one.
const LEASE: Duration = Duration::from_secs(10);

/// What one run of the command gets.
#[derive(Debug)]
pub(crate) struct HookRun {
    /// What it runs for, as in "the command failed for ...".
    pub(crate) cause: String,
    pub(crate) variables: Vec<(&'static str, String)>,
    /// Its standard input; `None`: that is empty.
    pub(crate) input: Option<File>,
}

/// Runs the command each time that `next` returns a run, until it returns `None`, `watch` fails or a signal comes. `watch`
/// goes on during the runs.
pub(crate) async fn run_hook(
    words: &[OsString],
    output: Output,
    watch: impl Future<Output = Result<(), Failure>>,
    next: impl AsyncFnMut() -> Option<HookRun>,
) -> Result<(), Failure> {
    let launch = Launch { words: words.to_vec(), has_input: false, lease: LEASE, grace: None, output };
    let mut running = None;
    let (ended, grace) = tokio::select! {
        // A watch that fails may also end `next`.
        biased;
        Err(failure) = watch => (Err(failure), LEASE),
        ended = run_each(&launch, next, &mut running) => (ended, Duration::ZERO),
    };
    // The next watch could start the command while it still runs.
    if let Some(mut command) = running {
        command.end(Some(grace)).await?;
    }
    if ended? == Some(Signal::INT) { Err(Failure::new(Code::Interrupted, "")) } else { Ok(()) }
}

/// Returns the signal that has ended the runs. It first passes that on, and waits for the command or another signal.
async fn run_each(
    launch: &Launch,
    mut next: impl AsyncFnMut() -> Option<HookRun>,
    running: &mut Option<Attended<'static>>,
) -> Result<Option<Signal>, Failure> {
    let mut signals = Signals::new()?;
    loop {
        *running = None;
        let run = tokio::select! {
            biased;
            signal = signals.next() => return Ok(Some(signal)),
            run = next() => run,
        };
        let Some(HookRun { cause, variables, input }) = run else { return Ok(None) };
        let variables: Vec<_> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let command = running.insert(launch.start_reading(input, None, &variables).map_err(cannot_run)?);
        let status = tokio::select! {
            biased;
            signal = signals.next() => {
                command.signal(signal);
                tokio::select! {
                    _ = command.wait() => {}
                    () = signals.again() => {}
                }
                return Ok(Some(signal));
            }
            status = command.wait() => status?,
        };
        if let Some(signal) = command.typed() {
            return Ok(Some(signal));
        } else if cannot_start(status).is_some() {
            find(&launch.words[0].to_string_lossy()).map_err(cannot_run)?;
        }
        if !status.success() {
            note(&format!("roundtable: the command failed for {cause} ({status}); still watching"));
        }
    }
}

fn cannot_run(why: impl std::fmt::Display) -> Failure {
    Failure::other(format!("cannot run the command: {why}"))
}
