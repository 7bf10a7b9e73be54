//! Runs a user's command for each event of a watch: one run at a time, and a failure doesn't end the watch.

use std::ffi::OsString;
use std::fs::File;
use std::process::ExitStatus;
use std::time::Duration;

use super::{GuardedCommand, Launch, cannot_start, passed_on, with_code};
use crate::os::{self, Signal, Signals, find};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::report::units;

/// The command holds no lease, but is supervised as if it had this one.
const LEASE: Duration = Duration::from_secs(10);
/// The user is told of a change that has waited this long for the end of a run.
const LONG_WAIT: Duration = Duration::from_secs(10);

/// What one run of the command gets.
#[derive(Debug)]
pub(crate) struct HookRun {
    /// What it runs for, as in "the command failed for ...".
    pub(crate) cause: String,
    pub(crate) variables: Vec<(&'static str, String)>,
    /// Its standard input; `None`: that is empty.
    pub(crate) input: Option<File>,
}

/// The runs that a watch asks for.
pub(crate) trait HookRuns {
    /// Waits until a change needs a run, and leaves that to [`next`](Self::next). Cancel-safe.
    async fn changed(&mut self);

    /// Waits for the next run. `None`: there is no further one.
    async fn next(&mut self) -> Option<HookRun>;
}

/// Why the runs have ended.
enum End {
    /// There is no further run; the last has ended with this status.
    Done(ExitStatus),
    Signal(Signal),
}

/// Runs the command `most` times, or until `watch` fails or a signal comes. `watch` goes on during the runs. If only one run
/// is wanted, this succeeds only if that run does.
pub(crate) async fn run_hook(
    words: &[OsString],
    most: usize,
    output: Output,
    watch: impl Future<Output = Result<(), Failure>>,
    runs: impl HookRuns,
) -> Result<(), Failure> {
    let launch = Launch { words: words.to_vec(), has_input: false, lease: LEASE, grace: None, output };
    let mut running = None;
    let (ended, grace) = tokio::select! {
        // A watch that fails may also end the runs.
        biased;
        Err(failure) = watch => (Err(failure), LEASE),
        ended = run_each(&launch, most, runs, &mut running) => (ended, Duration::ZERO),
    };
    // The next watch could start the command while it still runs.
    if let Some(mut command) = running {
        command.end(Some(grace)).await?;
    }
    match ended? {
        End::Signal(Signal::INT) => Err(Failure::new(Code::Interrupted, "")),
        End::Signal(signal) if most == 1 => with_code(128 + signal.as_raw()),
        End::Done(status) if most == 1 => passed_on(status),
        End::Signal(_) | End::Done(_) => Ok(()),
    }
}

/// After a signal, it passes that on, and waits for the command or another signal.
async fn run_each(
    launch: &Launch,
    most: usize,
    mut runs: impl HookRuns,
    running: &mut Option<GuardedCommand<'static>>,
) -> Result<End, Failure> {
    let mut signals = Signals::new()?;
    let mut status = ExitStatus::default();
    let mut was_slow = false;
    for left in (0..most).rev() {
        let run = tokio::select! {
            biased;
            signal = signals.next() => return Ok(End::Signal(signal)),
            run = runs.next() => run,
            Err(error) = os::reap_as_first_process() => return Err(error.into()),
        };
        let Some(HookRun { cause, variables, input }) = run else { break };
        let variables: Vec<_> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let command = running.insert(launch.start_reading(input, None, &variables).map_err(cannot_run)?);
        command.reap_as_first_process();
        let mut is_slow = false;
        status = loop {
            tokio::select! {
                biased;
                signal = signals.next() => {
                    command.signal(signal);
                    tokio::select! {
                        _ = command.wait() => {}
                        () = signals.again() => {}
                    }
                    return Ok(End::Signal(signal));
                }
                status = command.wait() => break status?,
                () = has_waited_long(&mut runs), if left > 0 && !is_slow => is_slow = true,
            }
            // A command that is always slow would fill the log.
            if !was_slow {
                note(&format!(
                    "roundtable: a change has waited for {}, because the command for {cause} has not ended. It must end \
                     before its next run: start a server outside the watch, and let the command only reload it",
                    units::duration(LONG_WAIT)
                ));
            }
        };
        was_slow = is_slow;
        if cannot_start(status).is_some() {
            find(&launch.words[0].to_string_lossy()).map_err(cannot_run)?;
        }
        if !status.success() {
            let goes_on = if left > 0 { "; still watching" } else { "" };
            note(&format!("roundtable: the command failed for {cause} ({status}){goes_on}"));
        }
        *running = None;
    }
    Ok(End::Done(status))
}

async fn has_waited_long(runs: &mut impl HookRuns) {
    runs.changed().await;
    tokio::time::sleep(LONG_WAIT).await;
}

fn cannot_run(why: impl std::fmt::Display) -> Failure {
    Failure::other(format!("cannot run the command: {why}"))
}
