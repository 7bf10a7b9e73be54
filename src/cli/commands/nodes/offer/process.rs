//! Runs an offered command for one record. It gets none of the node's environment but a few harmless variables.

use std::ffi::OsStr;
use std::io;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Arc;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::line::CommandLine;
use crate::local::inherited;
use crate::os::{OfferedRun, OfferedRuns, Printed, exit_code, was_stopped};
use crate::output::render::note;
use roundtable_compute::programs::ProgramError;
use roundtable_compute::table::Cells;
use roundtable_net::future::{Boxed, boxed, spawn_blocking};
use roundtable_node::internal::Launcher;
use roundtable_wire::{CommandCall, CommandEnd, Site, WorkError};

/// The variables that a command inherits, beside those that begin with `LC_`. Any other may hold a secret.
const INHERITED: [&str; 9] = [
    "PATH",
    "HOME",
    "USER",
    "LOGNAME",
    "LANG",
    "TZ",
    "TMPDIR",
    "XDG_RUNTIME_DIR",
    roundtable_core::sandbox::VARIABLE,
];
/// Bytes at the end of standard error that become a part of an error.
const ERROR_BYTES: usize = 900;

/// Starts the processes of an offer.
#[derive(Debug, Clone)]
pub(super) struct Processes {
    line: Arc<CommandLine>,
    runs: OfferedRuns,
}

impl Processes {
    pub(super) fn new(line: CommandLine) -> Self {
        Self { line: line.into(), runs: OfferedRuns::new() }
    }

    /// Blocks the thread until the executable is loaded.
    fn start(self, record: &[u8], cells: Option<Cells>) -> Result<OfferedRun, WorkError> {
        let Self { line, runs } = self;
        let arguments = line.arguments_for(record, cells);
        let arguments =
            arguments.map_err(|why| of_record(ProgramError::failed(format!("not run: {why}"))))?;
        let is_inherited = |name: &OsStr| {
            name.to_str().is_some_and(|name| INHERITED.contains(&name) || name.starts_with("LC_"))
        };
        let mut command = Command::new(line.find().map_err(WorkError::Refused)?);
        command.env_clear().envs(std::env::vars_os().filter(|(name, _)| is_inherited(name)));
        command.args(arguments).stdin(if line.reads_input() { Stdio::piped() } else { Stdio::null() });
        inherited::pass_to(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
        runs.start(command, &line.executable, note).map_err(|error| match error.kind() {
            io::ErrorKind::ArgumentListTooLong => of_record(ProgramError::failed(error)),
            _ => of_machine(&error),
        })
    }

    async fn run_once(
        &self,
        record: Bytes,
        cells: Option<Cells>,
        limit: u64,
        stop: CancellationToken,
    ) -> CommandEnd {
        let processes = self.clone();
        let copy = record.clone();
        let started = stop.run_until_cancelled(spawn_blocking(move || processes.start(&copy, cells))).await;
        let command = match started.and_then(Result::ok).unwrap_or(Err(WorkError::Ended)) {
            Ok(started) => started,
            Err(error) => return Err(error).into(),
        };
        let mut printed = Printed::default();
        let status = command.attend(&record, &mut printed, limit, &stop).await;
        let failure = match &status {
            _ if printed.output.len() as u64 > limit => {
                Some(of_record(ProgramError::TooMuchOutput { limit }))
            }
            Ok(status) => (!status.success()).then(|| failure(*status, &printed.errors)),
            Err(error) => Some(of_machine(error)),
        };
        let exit_code = status.ok().map(exit_code);
        CommandEnd {
            output: printed.output.into(),
            errors: printed.errors.into(),
            exit_code,
            time_ms: 0,
            failure,
        }
    }
}

impl Launcher for Processes {
    fn execute(&self, call: CommandCall, stop: CancellationToken) -> Boxed<'_, CommandEnd> {
        boxed(self.run_once(call.record, call.cells, call.limits.output_bytes, stop))
    }

    fn for_job(&self) -> Option<Arc<dyn Launcher>> {
        Some(Arc::new(Self { line: Arc::clone(&self.line), runs: OfferedRuns::new() }))
    }

    fn version(&self) -> Result<u32, String> {
        self.line.version()
    }
}

fn failure(status: ExitStatus, errors: &[u8]) -> WorkError {
    let said = String::from_utf8_lossy(errors[errors.len().saturating_sub(ERROR_BYTES)..].trim_ascii());
    let why = if said.is_empty() { status.to_string() } else { format!("{status}: {said}") };
    if was_stopped(status) {
        WorkError::Refused(format!("the command was stopped: {why}"))
    } else {
        of_record(ProgramError::failed(why))
    }
}

fn of_record(error: ProgramError) -> WorkError {
    WorkError::Program { site: Site::Start, error }
}

fn of_machine(error: &io::Error) -> WorkError {
    WorkError::Refused(format!("the command cannot be run: {error}"))
}
