//! Runs a user's command for each event of a watch: one run at a time, and a failure doesn't end the watch.
//!
//! A run that has failed is repeated with a backoff, until it succeeds or the next event replaces it.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Seek as _};
use std::process::ExitStatus;
use std::time::Duration;

use super::{GuardedCommand, Launch, cannot_start, passed_on, with_code};
use crate::os::{self, Signal, Signals, find};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::report::units;
use roundtable_core::backoff::Backoff;

/// The command holds no lease, but is supervised as if it had this one.
const LEASE: Duration = Duration::from_secs(10);
/// The user is told of a change that has waited this long for the end of a run.
const LONG_WAIT: Duration = Duration::from_secs(10);
/// The pauses before the repeats of a run.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// A user's command, and how often to run it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hook<'a> {
    /// Empty: a run has nothing left to do once it is prepared.
    pub(crate) words: &'a [OsString],
    /// The most runs, without repeats.
    pub(crate) most: usize,
    /// Whether a run that has failed is repeated. The last one never is.
    pub(crate) retries: bool,
}

/// What one run of the command gets.
#[derive(Debug)]
pub(crate) struct HookRun {
    /// What it runs for, as in "the command failed for ...".
    pub(crate) cause: String,
    pub(crate) variables: Vec<(&'static str, String)>,
    /// Its standard input; `None`: that is empty.
    pub(crate) input: Option<File>,
}

impl HookRun {
    /// The input from its beginning.
    fn open_input(&self) -> io::Result<Option<File>> {
        self.input.as_ref().map(|mut file| file.rewind().and_then(|()| file.try_clone())).transpose()
    }
}

/// The runs that a watch asks for.
pub(crate) trait HookRuns {
    /// Waits until a change needs a run, and leaves that to [`next`](Self::next). Cancel-safe.
    async fn changed(&mut self);

    /// Waits for the next run. `None`: there is no further one.
    async fn next(&mut self) -> Option<HookRun>;

    /// The run that repeats one that has failed. `None`: [`next`](Self::next) has one soon.
    fn repeat(&mut self, failed: HookRun) -> Option<HookRun> {
        Some(failed)
    }
}

/// Why the runs have ended.
enum End {
    /// There is no further run; the last has ended with this status.
    Done(ExitStatus),
    Signal(Signal),
}

/// Runs the command as often as the hook says, or until `watch` fails or a signal comes. `watch` goes on during the
/// runs. If only one run is wanted, this succeeds only if that run does.
pub(crate) async fn run_hook(
    hook: Hook<'_>,
    output: Output,
    watch: impl Future<Output = Result<(), Failure>>,
    runs: impl HookRuns,
) -> Result<(), Failure> {
    let Hook { words, most, .. } = hook;
    let launch = Launch { words: words.to_vec(), has_input: false, lease: LEASE, grace: None, output };
    let mut running = None;
    let (ended, grace) = tokio::select! {
        // A watch that fails may also end the runs.
        biased;
        Err(failure) = watch => (Err(failure), LEASE),
        ended = run_each(&launch, hook, runs, &mut running) => (ended, Duration::ZERO),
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
    hook: Hook<'_>,
    mut runs: impl HookRuns,
    running: &mut Option<GuardedCommand<'static>>,
) -> Result<End, Failure> {
    let mut signals = Signals::new()?;
    let mut status = ExitStatus::default();
    let mut was_slow = false;
    let mut left = hook.most;
    let mut repeat = None;
    let mut backoff = BACKOFF;
    while left > 0 {
        let next = async {
            if let Some(run) = repeat.take()
                && tokio::time::timeout(backoff.advance(), runs.changed()).await.is_err()
            {
                return Some(run);
            }
            left -= 1;
            backoff.reset();
            runs.next().await
        };
        let run = tokio::select! {
            biased;
            signal = signals.next() => return Ok(End::Signal(signal)),
            run = next => run,
            Err(error) = os::reap_as_first_process() => return Err(error.into()),
        };
        let Some(run) = run else { break };
        if hook.words.is_empty() {
            continue;
        }
        let (cause, input) = (run.cause.clone(), run.open_input().map_err(cannot_run)?);
        let variables: Vec<_> = run.variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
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
            repeat = (hook.retries && left > 0).then(|| runs.repeat(run)).flatten();
            let goes_on = match repeat {
                Some(_) => format!("; trying again in {}", units::duration(backoff.pause())),
                None if left > 0 => "; still watching".to_owned(),
                None => String::new(),
            };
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
