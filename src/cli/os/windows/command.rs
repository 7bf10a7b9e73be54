//! Starts and ends the commands of users.
//!
//! **Guarantee.** Once a command is being ended, [`Running::wait`] returns only when all its processes are gone.
//!
//! **Method.** A *job object* holds a process and all its descendants, and the kernel kills them when its owner ends. The
//! command is in two of them. This process owns the outer one, so nothing outlives a kill of it. The command's parent, the
//! [gate](super::gate), owns the inner one, and ends at the deadline if this process hangs. To end the command, this
//! process kills the gate, and waits until the outer job is empty.
//!
//! **Exception.** The children of a program from the Microsoft Store may start outside both jobs.
//!
//! Windows can't ask a process to end. So a command gets time only after an event of the console, which has reached it too.

use std::ffi::OsString;
use std::io;
use std::os::windows::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Once;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::windows::named_pipe::NamedPipeServer;
use tokio::process::Child;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use win32job::{ExtendedLimitInfo, Job};
use winsafe::co::CREATE;

use super::{Signal, gate, last_signal, pipe_to_helper};
use crate::os::{Deadlines, END_CHECK, LINGER, Note, SILENT_WAIT, Start, cannot_be_killed, format_word};
use roundtable_core::time::{Clock, Timestamp};

/// The exit code of a command that was killed, as a shell of Unix reports it.
const KILLED: u32 = 137;
/// `STATUS_CONTROL_C_EXIT`: the exit code of a program that doesn't catch Ctrl-C.
const BY_CTRL_C: i32 = 0xc000_013a_u32.cast_signed();

/// A started command. It begins at [`go_on`](Self::go_on). Dropping this kills it, unless it has succeeded.
#[derive(Debug)]
pub(crate) struct Running {
    job: Job,
    gate: Child,
    /// The deadline that the gate is told. The first one starts the command.
    told: watch::Sender<Option<Timestamp>>,
    deadline: Timestamp,
    /// The command's status, from the gate.
    reported: watch::Receiver<Option<ExitStatus>>,
    _conversation: JoinSet<io::Result<()>>,
    status: Option<ExitStatus>,
    children_grace: Duration,
    /// When all are killed. `None`: the command is not being ended.
    kill_at: Option<Timestamp>,
    /// The names of the processes that have outlived a command that has succeeded. `None`: those may stay.
    leftovers: Option<Vec<String>>,
    /// `None` once the user was told of a process that outlives its kill.
    note: Option<Note>,
}

#[expect(
    clippy::unused_self,
    reason = "the console has signalled the command itself, and Windows has no zombies"
)]
impl Running {
    pub(crate) fn reap_as_first_process(&mut self) {}

    pub(crate) fn signal_leader(&self, _: Signal) {}
}

impl Running {
    /// `prepare` gives the command its input and its variables.
    pub(crate) fn start(start: &Start<'_>, prepare: impl FnOnce(&mut Command)) -> io::Result<Self> {
        if start.has_lock {
            warn_once_of_store(start);
        }
        let job = killing_job()?;
        let (pipe, name) = pipe_to_helper()?;
        let mut gate = Command::new(std::env::current_exe()?);
        prepare(gate.args([gate::ROLE, &name, format_word(start.is_json)]).args(start.words));
        let mut gate = tokio::process::Command::from(gate).spawn()?;
        let handle = gate.raw_handle().ok_or(io::ErrorKind::NotFound)?;
        if let Err(error) = job.assign_process(handle as isize).and_then(|()| job.query_process_id_list()) {
            drop(gate.start_kill());
            return Err(without_job(error));
        }
        let (told, deadlines) = watch::channel(None);
        let (report, reported) = watch::channel(None);
        Ok(Self {
            job,
            gate,
            told,
            deadline: Timestamp::ZERO,
            reported,
            _conversation: JoinSet::from_iter([converse(pipe, deadlines, report)]),
            status: None,
            children_grace: start.children_grace,
            kill_at: None,
            leftovers: None,
            note: Some(start.note),
        })
    }

    /// Lets [`wait`](Self::wait) end all processes of the command, also if that succeeds.
    pub(crate) fn end_leftovers(&mut self) {
        self.leftovers = Some(Vec::new());
    }

    /// The names of some processes that were ended for that reason.
    pub(crate) fn leftovers(&self) -> Vec<String> {
        self.leftovers.clone().unwrap_or_default()
    }

    fn has_begun(&self) -> bool {
        self.told.borrow().is_some()
    }

    /// Kills all its processes: at once, or after `grace` if the console has asked them to end.
    pub(crate) fn end_within(&mut self, grace: Duration) {
        self.leftovers.take_if(|_| self.status.is_none());
        let is_asked = self.has_begun() && last_signal().is_some();
        let deadline = Clock.now() + if is_asked { grace } else { Duration::ZERO };
        self.kill_at = Some(self.kill_at.map_or(deadline, |earlier| earlier.min(deadline)));
        self.kill_if_late();
    }

    fn kill_if_late(&mut self) -> bool {
        let is_late = self.kill_at.is_some_and(|at| Clock.now() >= at);
        if is_late {
            // It may have ended already.
            drop(self.gate.start_kill());
        }
        is_late
    }

    /// The console has sent the event to the command too. But a program with a window gets none, so Ctrl-Break ends it.
    pub(crate) fn signal(&mut self, signal: Signal) {
        if signal == Signal::TERM {
            self.end_within(self.children_grace);
        }
    }

    /// Tells the gate until when the command may run.
    #[expect(clippy::unnecessary_wraps, reason = "it can fail on Unix")]
    pub(crate) fn guard(&mut self, deadlines: Deadlines) -> io::Result<()> {
        self.deadline = deadlines.first();
        if self.has_begun() {
            self.told.send_replace(Some(self.deadline));
        }
        Ok(())
    }

    /// Lets the command begin if it `may_run`.
    pub(crate) fn go_on(&mut self, may_run: impl Fn() -> bool) {
        if !self.has_begun() && self.kill_at.is_none() && may_run() {
            self.told.send_replace(Some(self.deadline));
        }
    }

    /// As [`wait`](Self::wait). `None`: `pause` is over, or it is time for [`go_on`](Self::go_on).
    pub(crate) async fn wait_for(&mut self, pause: Duration) -> Option<io::Result<ExitStatus>> {
        let pause = if self.has_begun() { pause } else { Duration::ZERO };
        tokio::time::timeout(pause, self.wait()).await.ok()
    }

    /// Waits until the command has exited. Unless it has succeeded, also ends its children: a command that
    /// was killed has an exit code like any other here. Cancel-safe.
    pub(crate) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.wait_for_command().await?;
        if self.kill_at.is_none() {
            let is_asked = last_signal().is_some() || status.code() == Some(BY_CTRL_C);
            let grace = match (is_asked, status.success(), &self.leftovers) {
                (true, ..) => self.children_grace,
                (false, true, None) => return Ok(status),
                (false, true, Some(_)) => LINGER,
                (false, false, _) => Duration::ZERO,
            };
            self.leftovers.take_if(|_| is_asked);
            self.kill_at = Some(Clock.now() + grace);
        }
        while !self.kill_if_late() {
            let gate = self.gate.id().map(|id| id as usize);
            let others =
                self.processes().map(|all| Vec::from_iter(all.into_iter().filter(|id| Some(*id) != gate)));
            if let (Some(names), Some(others)) = (&mut self.leftovers, &others) {
                *names = others.iter().map(|id| format!("process {id}")).collect();
            }
            if others.is_some_and(|others| others.is_empty()) {
                break;
            }
            sleep(END_CHECK).await;
        }
        self.end_within(Duration::ZERO);
        while self.processes().is_none_or(|all| !all.is_empty()) {
            if self.kill_at.is_some_and(|at| Clock.now() >= at + SILENT_WAIT) {
                let first = self.processes().and_then(|all| all.first().copied());
                self.note.take().inspect(|note| note(&cannot_be_killed(first.unwrap_or_default())));
            }
            sleep(END_CHECK).await;
        }
        Ok(status)
    }

    async fn wait_for_command(&mut self) -> io::Result<ExitStatus> {
        loop {
            let is_late = self.kill_if_late();
            if let Some(status) = self.status {
                return Ok(status);
            }
            let reported = async { self.reported.wait_for(Option::is_some).await.ok().and_then(|it| *it) };
            tokio::select! {
                biased;
                Some(status) = reported => self.status = Some(status),
                of_gate = self.gate.wait() => {
                    // A gate that can't start the command says why, and has the exit code for that.
                    let own = Some(of_gate?).filter(|status| !is_late && !status.success());
                    self.status = Some(own.unwrap_or(ExitStatus::from_raw(KILLED)));
                    self.end_within(Duration::ZERO);
                }
                () = sleep(END_CHECK), if self.kill_at.is_some() => {}
            }
        }
    }

    /// The ids of those that still run. `None`: they are too many to list.
    fn processes(&self) -> Option<Vec<usize>> {
        self.job.query_process_id_list().ok()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // A daemon of a command that has succeeded stays.
        if self.status.is_some() && self.kill_at.is_none() {
            spare(&self.job);
        }
    }
}

/// Warns if the command is a program from the Microsoft Store. By public reports, its children start outside our jobs.
fn warn_once_of_store(start: &Start<'_>) {
    static CHECKED: Once = Once::new();
    CHECKED.call_once(|| {
        let found = start.words.first().and_then(|program| which::which(program).ok());
        if let Some(path) = found.filter(|path| is_from_store(path)) {
            (start.note)(&format!(
                "WARNING: {} is from the Microsoft Store. The processes that it starts may not end with the lock, and \
                 may run on beside the next holder. Use that program from its own installer, or check the fencing token.",
                path.display()
            ));
        }
    });
}

/// The Store keeps its programs, and their aliases in a user's PATH, in folders of this name.
fn is_from_store(program: &Path) -> bool {
    program.iter().any(|name| name.eq_ignore_ascii_case("WindowsApps"))
}

/// Sends the gate each deadline, and takes the command's exit code from it.
async fn converse(
    pipe: NamedPipeServer,
    mut deadlines: watch::Receiver<Option<Timestamp>>,
    report: watch::Sender<Option<ExitStatus>>,
) -> io::Result<()> {
    pipe.connect().await?;
    let (mut from_gate, mut to_gate) = tokio::io::split(pipe);
    let hear = async {
        report.send_replace(Some(ExitStatus::from_raw(from_gate.read_u32().await?)));
        io::Result::Ok(())
    };
    let tell = async {
        while deadlines.changed().await.is_ok() {
            let deadline = deadlines.borrow_and_update().unwrap_or(Timestamp::ZERO);
            to_gate.write_u64(deadline.as_micros()).await?;
        }
        Ok(())
    };
    tokio::try_join!(hear, tell).map(drop)
}

/// A job whose processes are killed when its handle is closed.
pub(super) fn killing_job() -> io::Result<Job> {
    Job::create_with_limit_info(ExtendedLimitInfo::new().limit_kill_on_job_close()).map_err(without_job)
}

/// Lets the processes of a job outlive it. After an error, they are killed, which is safe.
pub(super) fn spare(job: &Job) {
    drop(job.set_extended_limit_info(&ExtendedLimitInfo::new()));
}

pub(super) fn without_job(error: win32job::JobError) -> io::Error {
    io::Error::other(format!(
        "Windows refuses a job object for it ({}), so nothing could end it in time",
        io::Error::from(error)
    ))
}

/// The exit code of a command; after Ctrl-C, that of a shell of Unix.
pub(crate) fn exit_code(status: ExitStatus) -> i32 {
    status.code().filter(|code| *code != BY_CTRL_C).unwrap_or(128 + Signal::INT.as_raw())
}

/// Finds an executable as a shell does, with the endings of `PATHEXT`.
pub(crate) fn find(typed: &str) -> Result<PathBuf, String> {
    which::which(typed).map_err(|_| format!("`{typed}` {}", gate::NO_PROGRAM))
}

/// The bytes of an argument or a variable, which are text here.
#[expect(clippy::needless_pass_by_value, reason = "as on Unix")]
pub(crate) fn os_string(bytes: Vec<u8>) -> OsString {
    String::from_utf8_lossy(&bytes).into_owned().into()
}

/// Keeps the console's Ctrl-C from a child.
pub(crate) fn shield_from_ctrl_c(command: &mut Command) {
    command.creation_flags(CREATE::NEW_PROCESS_GROUP.raw());
}

/// Windows has no orphans to reap.
pub(crate) fn reap_as_first_process() -> impl Future<Output = io::Result<()>> {
    std::future::ready(Ok(()))
}
