//! Runs an offered command for one record.
//!
//! The command gets a process group of its own, and none of the node's environment but a few harmless variables. It has
//! ended when it has exited and its output is closed, as in a pipe. Nothing here blocks the thread that serves keys.

use std::ffi::OsStr;
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::pin::pin;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{join, maybe_done, try_join};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::line::CommandLine;
use crate::machine::procfs;
use crate::supervisor::{Supervised, Watchdog, exit_code};
use roundtable_core::compute::ProgramError;
use roundtable_core::future::{Boxed, boxed, spawn_blocking};
use roundtable_core::table::Cells;
use roundtable_core::wire::{CommandCall, CommandEnd, Site, WorkError};
use roundtable_node::Launcher;

/// The variables that a command inherits, beside those that begin with `LC_`. Any other may hold a secret.
const INHERITED: [&str; 8] = ["PATH", "HOME", "USER", "LOGNAME", "LANG", "TZ", "TMPDIR", "XDG_RUNTIME_DIR"];
/// The variable with a mark for each run, by which its children are found.
const MARK: &str = "ROUNDTABLE_TASK";
/// Bytes at the end of standard error that reach the caller, for each record.
const MAX_STDERR_BYTES: usize = 256 * 1024;
/// Bytes at the end of standard error that become a part of an error.
const ERROR_BYTES: usize = 900;
/// Time from SIGTERM to SIGKILL.
const GRACE: Duration = Duration::from_secs(3);
/// How long a child that is no filter may keep the output open after its command has exited.
const LINGER: Duration = Duration::from_secs(2);
const LEFT_BEHIND: &str = "roundtable: a background process still had the output open, and was ended: if it prints \
    results, let the script `wait` for it; otherwise redirect its output\n";

/// Starts the processes of an offer.
#[derive(Debug, Clone)]
pub(super) struct Processes {
    line: Arc<CommandLine>,
    watchdog: Arc<Watchdog>,
}

impl Processes {
    pub(super) fn new(line: CommandLine) -> Self {
        Self { line: line.into(), watchdog: Watchdog::new(GRACE, None).into() }
    }

    /// Blocks the thread until the executable is loaded.
    fn start(self, record: &[u8], cells: Option<Cells>) -> Result<Supervised, WorkError> {
        let Self { line, watchdog } = self;
        let arguments = line.arguments_for(record, cells);
        let arguments =
            arguments.map_err(|why| of_record(ProgramError::failed(format!("not run: {why}"))))?;
        let is_inherited = |name: &OsStr| {
            name.to_str().is_some_and(|name| INHERITED.contains(&name) || name.starts_with("LC_"))
        };
        let mark = watchdog.new_mark().map_err(|error| of_machine(&error))?;
        let mut command = Command::new(line.find().map_err(WorkError::Refused)?);
        command.env_clear().envs(std::env::vars_os().filter(|(name, _)| is_inherited(name))).env(MARK, &mark);
        command.args(arguments).stdin(if line.reads_input() { Stdio::piped() } else { Stdio::null() });
        command.arg0(&line.executable).stdout(Stdio::piped()).stderr(Stdio::piped());
        Supervised::start(command, mark, watchdog, GRACE).map_err(|error| match error.kind() {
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
        let (processes, copy) = (self.clone(), record.clone());
        let started = stop.run_until_cancelled(spawn_blocking(move || processes.start(&copy, cells))).await;
        let command = match started.and_then(Result::ok).unwrap_or(Err(WorkError::Ended)) {
            Ok(started) => started,
            Err(error) => return Err(error).into(),
        };
        let mut printed = Printed::default();
        let status = attend(command, &record, &mut printed, limit, &stop).await;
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
    fn run(&self, record: Bytes, output_bytes: u64) -> Boxed<'_, Result<Bytes, WorkError>> {
        boxed(
            self.run_once(record, None, output_bytes, CancellationToken::new()).map(CommandEnd::into_output),
        )
    }

    fn execute(&self, call: CommandCall, stop: CancellationToken) -> Boxed<'_, CommandEnd> {
        boxed(self.run_once(call.record, call.cells, call.limits.output_bytes, stop))
    }

    fn for_job(&self) -> Option<Arc<dyn Launcher>> {
        Some(Arc::new(Self { line: Arc::clone(&self.line), watchdog: Watchdog::new(GRACE, None).into() }))
    }

    fn version(&self) -> Result<u32, String> {
        self.line.version()
    }
}

#[derive(Default)]
struct Printed {
    output: Vec<u8>,
    errors: Vec<u8>,
}

/// Feeds and reads the command until it has ended. Ends it at `stop`, or after `limit` bytes of output.
async fn attend(
    mut command: Supervised,
    record: &[u8],
    Printed { output, errors }: &mut Printed,
    limit: u64,
    stop: &CancellationToken,
) -> io::Result<ExitStatus> {
    let (group, stdin, child) = (command.group, command.child.stdin.take(), &mut command.child);
    let (stdout, stderr) = child.stdout.take().zip(child.stderr.take()).ok_or(io::ErrorKind::BrokenPipe)?;
    let own_input = stdin.as_ref().and_then(|pipe| Some(rustix::fs::fstat(pipe).ok()?.st_ino));
    let own_output = rustix::fs::fstat(&stdout)?.st_ino;
    let feeding = async {
        if let Some(mut stdin) = stdin {
            // A command need not read its input.
            drop(stdin.write_all(&[record, b"\n"].concat()).await);
        }
        std::future::pending::<()>().await;
    };
    let (exited, printed) = (CancellationToken::new(), CancellationToken::new());
    let printing = async {
        if stdout.take(limit + 1).read_to_end(output).await? as u64 > limit {
            stop.cancel();
        }
        printed.cancel();
        Ok(())
    };
    let lingering = async {
        exited.cancelled().await;
        tokio::time::sleep(LINGER).await;
        while !printed.is_cancelled()
            && spawn_blocking(move || has_filter(group, own_input, own_output)).await.unwrap_or(true)
        {
            tokio::time::sleep(LINGER).await;
        }
    };
    {
        let mut reading = pin!(maybe_done(try_join(printing, keep_end(stderr, errors))));
        tokio::select! {
            biased;
            (status, ()) = join(command.wait().inspect(|_| exited.cancel()), &mut reading) => {
                // The watchdog takes its time, but the next command may need what a child holds. An error means
                // that the group has ended already.
                let _ = kill_process_group(group, Signal::TERM);
                return reading.take_output().transpose().and(status);
            }
            () = feeding => {}
            () = stop.cancelled() => {}
            // A daemon that holds the output belongs to this record.
            () = lingering => command.include_daemons(),
        }
        command.end_within(GRACE);
        // Read on: a closed pipe would kill a command that prints while it cleans up. A process that cannot be
        // killed must not keep the node from stopping.
        drop(join(timeout(2 * GRACE, command.wait()), timeout(GRACE, reading)).await);
    }
    if !stop.is_cancelled() {
        errors.extend_from_slice(LEFT_BEHIND.as_bytes());
    }
    Ok(command.child.try_wait()?.unwrap_or(ExitStatus::from_raw(Signal::KILL.as_raw())))
}

/// Whether a process may still pass on what another has printed, as in `exec > >(sort)`. It is in the command's group or
/// writes to its output, and it reads a pipe, but not the one with the record. Only Linux can rule that out.
fn has_filter(group: Pid, own_input: Option<u64>, own_output: u64) -> bool {
    let Some(ids) = procfs::ids() else { return true };
    // `rustix` has no value for the group 0, which a process of a container may have.
    let is_in_group = |id: Pid| {
        let its_group = nix::unistd::getpgid(Some(nix::unistd::Pid::from_raw(id.as_raw_pid())));
        its_group.map(nix::unistd::Pid::as_raw) == Ok(group.as_raw_pid())
    };
    let output = format!("pipe:[{own_output}]");
    let prints = |id| std::fs::read_link(procfs::open_file(id, 1)).is_ok_and(|to| to.as_os_str() == &*output);
    ids.filter(|id| is_in_group(*id) || prints(*id))
        .flat_map(|id| std::fs::metadata(procfs::open_file(id, 0)))
        .any(|input| input.file_type().is_fifo() && Some(input.ino()) != own_input)
}

/// Reads a stream, and keeps its end.
async fn keep_end(mut stream: impl AsyncRead + Unpin, kept: &mut Vec<u8>) -> io::Result<()> {
    const CUT: &[u8] = b"roundtable: standard error is too long; this is its end:\n";
    while stream.read_buf(kept).await? > 0 {
        if kept.len() > MAX_STDERR_BYTES + CUT.len() {
            kept.splice(..kept.len() - MAX_STDERR_BYTES, CUT.iter().copied());
        }
    }
    Ok(())
}

fn failure(status: ExitStatus, errors: &[u8]) -> WorkError {
    let said = String::from_utf8_lossy(errors[errors.len().saturating_sub(ERROR_BYTES)..].trim_ascii());
    let why = if said.is_empty() { status.to_string() } else { format!("{status}: {said}") };
    match status.signal().and_then(Signal::from_named_raw) {
        // A machine that shuts down sends these to all processes.
        Some(Signal::TERM | Signal::HUP) => WorkError::Refused(format!("the command was stopped: {why}")),
        _ => of_record(ProgramError::failed(why)),
    }
}

fn of_record(error: ProgramError) -> WorkError {
    WorkError::Program { site: Site::Start, error }
}

fn of_machine(error: &io::Error) -> WorkError {
    WorkError::Refused(format!("the command cannot be run: {error}"))
}
