//! Runs an offered command for one record.
//!
//! The command gets a process group of its own, and none of the node's environment but a few harmless variables. When
//! it exits or its task ends, all its children are killed.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rustix::fs::{Access, access};
use rustix::process::{Pid, Signal};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;
use tokio::time::Instant;

use super::RECORD;
use super::watchdog::Watchdog;
use crate::commands::locks::hold::Family;
use roundtable_client::jobs::Launcher;
use roundtable_core::compute::ProgramError;
use roundtable_core::future::{Boxed, boxed};
use roundtable_core::wire::{Site, WorkError};

/// The variables that a command inherits, beside those that begin with `LC_`. Any other may hold a secret.
const INHERITED: [&str; 7] = ["PATH", "HOME", "USER", "LOGNAME", "LANG", "TZ", "TMPDIR"];
/// The variable with a mark for each run, by which its children are found.
const MARK: &str = "ROUNDTABLE_TASK";
/// Bytes at the end of standard error that become a part of an error.
const ERROR_BYTES: usize = 900;
/// A machine does not use up all its process ids within this time.
const IDS_STAY_IN_ORDER: Duration = Duration::from_secs(1);

/// A command that is on this machine.
#[derive(Debug)]
pub(super) struct Processes {
    typed: String,
    path: PathBuf,
    arguments: Vec<String>,
    watchdog: Watchdog,
}

impl Processes {
    /// Finds an executable as a shell does.
    pub(super) fn find(typed: &str, arguments: &[String]) -> Result<Arc<dyn Launcher>, String> {
        let is_executable = |path: &PathBuf| path.is_file() && access(path, Access::EXEC_OK).is_ok();
        let found = if typed.contains('/') {
            Some(PathBuf::from(typed)).filter(is_executable).ok_or("is no executable file (see `chmod +x`)")
        } else {
            let directories = std::env::var_os("PATH").unwrap_or_default();
            let found = std::env::split_paths(&directories).map(|it| it.join(typed)).find(is_executable);
            found.ok_or("is not in PATH (a file here is ./NAME)")
        };
        let path = found.map_err(|why| format!("`{typed}` {why}"))?;
        let path = std::path::absolute(path).map_err(|error| error.to_string())?;
        Ok(Arc::new(Self {
            typed: typed.into(),
            path,
            arguments: arguments.into(),
            watchdog: Watchdog::new(),
        }))
    }

    fn takes_argument(&self) -> bool {
        self.arguments.iter().any(|word| word == RECORD)
    }

    fn command(&self, record: &[u8], mark: &str) -> Command {
        let is_inherited = |name: &OsStr| {
            name.to_str().is_some_and(|name| INHERITED.contains(&name) || name.starts_with("LC_"))
        };
        let mut command = Command::new(&self.path);
        for word in &self.arguments {
            command.arg(if word == RECORD { OsStr::from_bytes(record) } else { word.as_ref() });
        }
        command.env_clear().envs(std::env::vars_os().filter(|(name, _)| is_inherited(name))).env(MARK, mark);
        command.stdin(if self.takes_argument() { Stdio::null() } else { Stdio::piped() });
        command.arg0(&self.typed).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        command
    }

    async fn run_once(&self, record: &[u8], output_bytes: u64) -> Result<Bytes, WorkError> {
        if self.takes_argument() {
            check_argument(record).map_err(|why| of_record(ProgramError::failed(why)))?;
        }
        let mark = self.watchdog.new_mark().map_err(|error| of_machine(&self.path, &error))?;
        let mut child = self.command(record, &mark).spawn().map_err(|error| match error.kind() {
            io::ErrorKind::ArgumentListTooLong => of_record(ProgramError::failed(error)),
            _ => of_machine(&self.path, &error),
        })?;
        let group = child.id().and_then(|id| Pid::from_raw(id.cast_signed())).ok_or(WorkError::Ended)?;
        let running = Running::new(group, mark, &self.watchdog);
        let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (stdout, stderr) = stdout.zip(stderr).ok_or(WorkError::Ended)?;
        let broken = |error| of_machine(&self.path, &error);
        let feeding = async {
            if let Some(mut stdin) = stdin {
                // A command need not read its input.
                drop(stdin.write_all(&[record, b"\n"].concat()).await);
            }
            Ok(())
        };
        let printing = async {
            let mut output = Vec::new();
            stdout.take(output_bytes + 1).read_to_end(&mut output).await.map_err(broken)?;
            if output.len() as u64 > output_bytes {
                return Err(of_record(ProgramError::TooMuchOutput { limit: output_bytes }));
            }
            Ok(output)
        };
        let ending = async {
            let status = child.wait().await.map_err(broken);
            // Its children may hold the pipes open.
            drop(running);
            status
        };
        let saying = async { last_words(stderr).await.map_err(broken) };
        let ((), output, said, status) = tokio::try_join!(feeding, printing, saying, ending)?;
        if status.success() { Ok(output.into()) } else { Err(failure(status, &said)) }
    }
}

impl Launcher for Processes {
    fn run(&self, record: Bytes, output_bytes: u64) -> Boxed<'_, Result<Bytes, WorkError>> {
        boxed(async move { self.run_once(&record, output_bytes).await })
    }
}

/// The processes of one run. Dropping this kills them.
struct Running<'a> {
    group: Pid,
    mark: String,
    since: Instant,
    watchdog: &'a Watchdog,
}

impl<'a> Running<'a> {
    fn new(group: Pid, mark: String, watchdog: &'a Watchdog) -> Self {
        watchdog.add(group);
        Self { group, mark, since: Instant::now(), watchdog }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let family = Family::of(self.group, &self.mark);
        // To read all processes would cost as much as a short command does.
        let mut family = if self.since.elapsed() < IDS_STAY_IN_ORDER { family.young() } else { family };
        family.kill();
        self.watchdog.remove(self.group);
    }
}

/// Checks that a record is nothing but an operand. Not every command knows `--`.
fn check_argument(record: &[u8]) -> Result<(), &'static str> {
    match record {
        [b'-' | b'+', ..] => {
            Err("not run: it could be read as an option; write ./ before the name of a file")
        }
        _ if record.contains(&0) => Err("not run: an argument cannot have a byte 0"),
        _ => Ok(()),
    }
}

/// The end of a stream.
async fn last_words(mut stream: impl AsyncRead + Unpin) -> io::Result<String> {
    let mut said = Vec::with_capacity(8 * ERROR_BYTES);
    while stream.read_buf(&mut said).await? > 0 {
        said.drain(..said.len().saturating_sub(ERROR_BYTES));
    }
    Ok(String::from_utf8_lossy(&said).trim().to_owned())
}

fn failure(status: ExitStatus, said: &str) -> WorkError {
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

fn of_machine(path: &Path, error: &io::Error) -> WorkError {
    WorkError::Refused(format!("{} cannot be run: {error}", path.display()))
}
