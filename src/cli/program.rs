//! Runs one command line, from its words to its exit code.

use std::ffi::OsString;
use std::io;
use std::process::ExitCode;
use std::time::Duration;

use tracing::level_filters::LevelFilter;

use crate::args::{self, Invocation};
use crate::output::exit::{Code, Failure, without_tickets};
use crate::output::journal::{Priority, marked};
use crate::output::queue::Stream;
use crate::output::render::{Format, Output};
use crate::{options, os, output, supervisor};
use roundtable_core::access::AUDIT;

/// How long the tasks of a finished command may take to end: a blocked read of standard input never does.
const SHUTDOWN: Duration = Duration::from_millis(200);

/// Runs the command line of this process and returns the exit code.
///
/// Exit codes: 0 done, 1 other failure, 2 wrong usage, 3 not found, 4 conflict, 5 no quorum, 6 no node or swarm
/// could be reached, 7 outcome unknown, 8 lock not acquired, 9 lock lost while the command ran, 10 some
/// records of a job failed, 130 ended by Ctrl-C. `lock` and `elect` otherwise pass on the exit code of their command.
/// After Ctrl-C on a terminal, the process dies of SIGINT instead, so that its script ends too. A shell shows that as 130.
pub fn run(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    let args: Vec<OsString> = args.into_iter().collect();
    supervisor::run_helper(&args).unwrap_or_else(|| match hide_tickets(args) {
        Ok(args) => os::with_stack(|| run_command(args)),
        Err(error) => Failure::other(format!(
            "the command was not run: its ticket could not be hidden ({error}). Give the ticket as @FILE."
        ))
        .report(Format::Text),
    })
}

/// Takes tickets out of the list of processes, where every account could read them. Returns the real arguments.
fn hide_tickets(args: Vec<OsString>) -> io::Result<Vec<OsString>> {
    let hidden = |word: &OsString| {
        let text = word.to_string_lossy();
        Some(without_tickets(&text))
            .filter(|shown| *shown != text)
            .map_or_else(|| word.clone(), OsString::from)
    };
    // A program that calls `run` with other words than its own must not start again.
    if !std::env::args_os().eq(args.iter().map(OsString::as_os_str)) {
        return Ok(args);
    } else if let Some(real) = os::real_arguments() {
        return real;
    }
    let shown: Vec<OsString> = args.iter().map(hidden).collect();
    if shown != args {
        // Where this is not possible, the command still runs.
        drop(os::show_arguments(&shown));
    }
    Ok(args)
}

fn run_command(args: Vec<OsString>) -> ExitCode {
    let Invocation { name, target, format, log_format, threads, is_server, commits_input, advises, command } =
        match args::parse(args) {
            Ok(invocation) => invocation,
            Err(rejected) => {
                let text = rejected.to_string().trim_end().to_owned();
                let mut shown = without_tickets(&text);
                if rejected.use_stderr() {
                    shown = marked(Stream::Err, Priority::Error, shown);
                }
                if shown == text {
                    // With colours. Ignore a closed output.
                    drop(rejected.print());
                } else {
                    output::render::write_error_line(&shown);
                }
                return if rejected.use_stderr() { Code::Usage.into() } else { ExitCode::SUCCESS };
            }
        };
    let mut filter = output::log::usual(is_server);
    if name == "sandbox" {
        // What a test does to its own swarm is of no interest to an auditor, and would clutter the test's output.
        filter = filter.with_target(AUDIT, LevelFilter::OFF);
    }
    output::log::start(filter, log_format);
    let runtime = match runtime(threads.unwrap_or_else(default_threads), commits_input) {
        Ok(runtime) => runtime,
        Err(error) => {
            return Failure::other(format!("cannot start threads: {error}")).report(format);
        }
    };
    if is_server {
        options::variables::warn_of_ignored(&args::definition());
    }
    target.aim();
    let outcome = options::sandbox::check()
        .and_then(|()| options::given::read_ahead(&target.server))
        .and_then(|()| runtime.block_on(command(target, Output::stdout(format, advises))));
    runtime.shutdown_timeout(SHUTDOWN);
    let may_be_interrupted =
        outcome.as_ref().is_err_and(|it| matches!(it.code, Code::Interrupted | Code::Command(_)));
    let code = outcome.map_or_else(|failure| failure.report(format), |()| ExitCode::SUCCESS);
    let is_written = output::queue::finish(os::insists);
    if may_be_interrupted || !is_written {
        os::pass_on_ctrl_c();
    }
    code
}

/// One thread for every two processors. A node does little for a request, and does it in turn, so a second thread
/// mostly adds the cost of waking it: three nodes and their client on two processors write 1.4 times as fast with one
/// thread each.
fn default_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2))
}

/// With a single thread, tokio's current-thread scheduler saves 5 % of the cost of an operation, and a system call for
/// each timer that fires in an idle node.
fn runtime(threads: usize, commits_input: bool) -> io::Result<tokio::runtime::Runtime> {
    let mut builder = match threads {
        1 => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    if commits_input {
        os::confine_signals()?;
    }
    builder.worker_threads(threads).enable_all().build()
}
