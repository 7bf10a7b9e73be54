//! A node's process that outlives its starter. Its standard input is a pipe, on which it reports.
//!
//! **Problem.** A child of `std` inherits all handles that the starter has inherited. A script that reads the starter's
//! output would then wait for the node's end.
//!
//! **Method.** A *launcher*, this program once more, starts without any handles and without a console. It gets the command
//! through a named pipe, starts the node, passes its report on, and ends.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::windows::fs::OpenOptionsExt as _;
use std::os::windows::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::windows::named_pipe::NamedPipeServer;
use winsafe::guard::CloseHandlePiGuard;
use winsafe::{HPROCESS, STARTUPINFO, co};

use super::{into_io, pipe_to_helper};

/// The first argument that selects the launcher.
const ROLE: &str = "--launcher";
/// How long the launcher may take to start the node's process.
const START_LIMIT: Duration = Duration::from_secs(60);
/// Room for a report.
const MAX_REPORT_BYTES: usize = 1024;

/// A log that no other node has. A lock would keep readers out too, so its node only refuses to share it with writers.
#[derive(Debug)]
pub(crate) struct Log {
    path: PathBuf,
    /// Keeps other starters away until the node has the log.
    _claim: File,
}

impl Log {
    /// Creates it, and empties it if it has more than `max_bytes`. `None`: another node has it.
    pub(crate) fn claim(path: &Path, max_bytes: u64) -> io::Result<Option<Self>> {
        let open = |path: &Path| {
            File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .share_mode(co::FILE_SHARE::READ.raw())
                .open(path)
        };
        match open(&path.with_extension("claim")).and_then(|claim| Ok((claim, open(path)?))) {
            Ok((claim, log)) => {
                if log.metadata()?.len() > max_bytes {
                    log.set_len(0)?;
                }
                Ok(Some(Self { path: path.to_owned(), _claim: claim }))
            }
            Err(error) if super::is_error(&error, co::ERROR::SHARING_VIOLATION) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// What the launcher is to start.
#[derive(Serialize, Deserialize)]
struct Order {
    program: OsString,
    arguments: Vec<OsString>,
    /// `None` removes a variable.
    variables: Vec<(OsString, Option<OsString>)>,
    log: OsString,
}

pub(crate) struct Detached {
    id: u32,
    /// Without a report, it ends with the node's exit code.
    launcher: CloseHandlePiGuard,
    reports: NamedPipeServer,
}

impl Detached {
    pub(crate) async fn start(command: Command, log: Log) -> io::Result<Self> {
        let order = Order {
            program: command.get_program().into(),
            arguments: command.get_args().map(OsStr::to_owned).collect(),
            variables: command
                .get_envs()
                .map(|(name, value)| (name.into(), value.map(OsStr::to_owned)))
                .collect(),
            log: log.path.clone().into(),
        };
        let (mut pipe, name) = pipe_to_helper()?;
        let program = std::env::current_exe()?;
        let program = program.to_string_lossy();
        let line = format!("roundtable {ROLE} {name}");
        let create = |flags| {
            let flags = flags | co::CREATE::DETACHED_PROCESS | co::CREATE::NEW_PROCESS_GROUP;
            let start = &mut STARTUPINFO::default();
            winsafe::CreateProcess(Some(&program), Some(&line), None, None, false, flags, &[], None, start)
        };
        // The job of an SSH session kills its processes at the logout. Other jobs let none leave.
        let launcher = create(co::CREATE::BREAKAWAY_FROM_JOB).or_else(|_| create(co::CREATE::default()));
        let launcher = launcher.map_err(into_io)?;
        let started = async {
            pipe.connect().await?;
            // The order has the secret, and any user may read a pipe. So the launcher first proves that it may write.
            pipe.read_u8().await?;
            pipe.write_all(&[serde_json::to_vec(&order)?, b"\n".to_vec()].concat()).await?;
            pipe.read_u32().await
        };
        let id = tokio::time::timeout(START_LIMIT, started).await?.map_err(|error| {
            io::Error::other(format!("Windows did not start the node's process, or open its log ({error})"))
        })?;
        Ok(Self { id, launcher, reports: pipe })
    }

    pub(crate) fn id(&self) -> u32 {
        self.id
    }

    /// Reads what it has written to its standard input; nothing if it has ended. Cancel-safe.
    pub(crate) async fn report(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.reports.read(buffer).await
    }

    /// Kills it. Until its report, the launcher keeps its id from being reused.
    pub(crate) fn stop(&self) -> io::Result<()> {
        let process = HPROCESS::OpenProcess(co::PROCESS::TERMINATE, false, self.id);
        process.and_then(|process| process.TerminateProcess(1)).map_err(into_io)
    }

    /// For a process that has ended without a report.
    pub(crate) fn wait(&mut self) -> io::Result<ExitStatus> {
        let launcher = &self.launcher.hProcess;
        let code = launcher.WaitForSingleObject(None).and_then(|_| launcher.GetExitCodeProcess());
        code.map(ExitStatus::from_raw).map_err(into_io)
    }
}

/// Does the work of a launcher, if these are the arguments of one.
pub(super) fn run_launcher(args: &[OsString]) -> Option<ExitCode> {
    let [_, role, pipe] = args else { return None };
    (role == ROLE).then(|| launch(pipe).unwrap_or(ExitCode::FAILURE))
}

fn launch(pipe: &OsStr) -> io::Result<ExitCode> {
    let mut starter = File::options().read(true).write(true).open(pipe)?;
    let mut line = String::new();
    starter.write_all(&[0])?;
    BufReader::new(&starter).read_line(&mut line)?;
    let Order { program, arguments, variables, log } = serde_json::from_str(&line)?;
    let log = File::options().append(true).share_mode(co::FILE_SHARE::READ.raw()).open(log)?;
    let mut command = Command::new(program);
    let (mut reports, input) = io::pipe()?;
    for (name, value) in variables {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command.args(arguments).creation_flags(co::CREATE::DETACHED_PROCESS.raw());
    let mut node = command.stdin(input).stdout(log.try_clone()?).stderr(log).spawn()?;
    // It has the other end of the pipe.
    drop(command);
    starter.write_all(&node.id().to_be_bytes())?;
    let mut report = [0; MAX_REPORT_BYTES];
    match reports.read(&mut report)? {
        0 => std::process::exit(node.wait()?.code().unwrap_or(1)),
        length => starter.write_all(&report[..length]).map(|()| ExitCode::SUCCESS),
    }
}

/// In the node's process, which has started without a console.
#[expect(clippy::unnecessary_wraps, reason = "it can fail on Unix")]
pub(crate) fn leave_terminal() -> io::Result<()> {
    Ok(())
}
