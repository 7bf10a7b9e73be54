//! Runs the commands of users: those of `lock`, `elect`, `register`, `shards`, watches and offers.
//!
//! **Guarantee.** Once a command is being ended, [`Supervised::wait`] returns only when all its processes are gone. So
//! its caller releases no lock, shard or slot beside a server that a wrapper script has left running.
//!
//! **Method.** A command runs in its own process group. Children that leave the group are found by their parents
//! (`family`), and daemons by adoption (`orphans`) or an inherited mark (`marks`). A second process ends them if this one
//! is killed or stopped (`watchdog`). A command in the user's session also needs its lock's deadlines and the terminal
//! (`attended`).

mod attended;
mod family;
mod hook;
mod marks;
mod orphans;
mod pipeline;
mod terminal;
mod watchdog;
mod witness;

use std::ffi::OsString;
use std::io;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::PathBuf;
use std::process::{Command, ExitCode, ExitStatus};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::sys::signal::{SigSet, SigmaskHow};
use rustix::fs::{Access, access};
use rustix::process::{Pid, Signal};
use tokio::process::Child;
use tokio_util::sync::CancellationToken;

use crate::machine::{inherited, procfs};
use crate::output::exit::{Code, Failure};
use crate::output::render::note;
pub(crate) use attended::{Attended, Launch, cannot_start};
use family::{Daemons, Family};
pub(crate) use hook::{HookRun, HookRuns, run_hook};
use roundtable_core::sync::lock;
use roundtable_core::time::{Clock, Timestamp};
use watchdog::Deadlines;
pub(crate) use watchdog::Watchdog;
use witness::Witness;

/// Time between two checks whether a command that is being ended is gone.
const END_CHECK: Duration = Duration::from_millis(10);
/// The user is told of processes that outlive SIGKILL for this long.
const SILENT_WAIT: Duration = Duration::from_secs(5);

/// A command and its children. Dropping this leaves their end to the watchdog.
#[derive(Debug)]
pub(crate) struct Supervised {
    pub(crate) child: Child,
    pub(crate) group: Pid,
    mark: String,
    family: Family,
    watchdog: Arc<Watchdog>,
    /// How long the children may outlive a command that a signal has ended.
    children_grace: Duration,
    is_signalled: bool,
    /// Runs while the terminal sends its signals to the command instead of this process.
    witness: Option<Witness>,
    /// The signal that the command got from the terminal, once it has exited.
    typed: Option<Signal>,
    /// When all get SIGKILL. `None`: the command is not being ended.
    kill_at: Option<Arc<Mutex<Timestamp>>>,
    gone: CancellationToken,
}

impl Supervised {
    /// Starts a command that has a [mark](Watchdog::new_mark) in its environment, in the swarm of this process. Blocks
    /// until it is loaded. Its daemons live as long as the watchdog.
    pub(crate) fn start(
        mut command: Command,
        mark: String,
        watchdog: Arc<Watchdog>,
        children_grace: Duration,
    ) -> io::Result<Self> {
        inherited::pass_to(&mut command);
        let child = tokio::process::Command::from(command).process_group(0).spawn()?;
        let group =
            child.id().and_then(|id| Pid::from_raw(id.cast_signed())).ok_or(io::ErrorKind::NotFound)?;
        #[cfg(target_os = "linux")]
        marks::set_limit(group, &mark);
        let started = Self {
            child,
            group,
            family: Family::new(vec![group], Daemons::Spared, Some(group)),
            mark,
            watchdog,
            children_grace,
            is_signalled: false,
            witness: None,
            typed: None,
            kill_at: None,
            gone: CancellationToken::new(),
        };
        started.guard(Some(Deadlines::NEVER))?;
        Ok(started)
    }

    /// Lets an end of the command include the daemons with its mark.
    pub(crate) fn include_daemons(&mut self) {
        self.family.daemons = Daemons::Marked(self.mark.clone());
        if self.gone.is_cancelled() {
            // An earlier end has spared them.
            self.kill_at = None;
            self.gone = CancellationToken::new();
        }
    }

    fn guard(&self, deadlines: Option<Deadlines>) -> io::Result<()> {
        self.watchdog.tell(self.group, &self.mark, deadlines)
    }

    /// Passes a signal on to the command's process group. The command decides whether it ends.
    fn signal(&mut self, signal: Signal) {
        self.is_signalled = true;
        self.family.pass_on(signal);
    }

    /// Sends SIGTERM to all that have not had it, and SIGKILL after `grace` at the latest.
    pub(crate) fn end_within(&mut self, grace: Duration) {
        let deadline = Clock.now() + grace;
        if let Some(mut kill_at) = self.kill_at.as_deref().map(lock) {
            *kill_at = deadline.min(*kill_at);
            return;
        }
        let kill_at = Arc::clone(self.kill_at.insert(Arc::new(deadline.into())));
        let (family, gone, group) = (self.family.clone(), self.gone.clone(), self.group);
        // A search of all processes would stall the thread that renews leases and serves keys.
        let ending = std::thread::Builder::new().spawn(move || {
            end(family, group, || *lock(&kill_at));
            gone.cancel();
        });
        if ending.is_err() {
            self.family.kill();
            self.gone.cancel();
        }
    }

    /// Waits until the command has exited. Unless it did so by itself, also ends its children. Cancel-safe.
    pub(crate) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.child.wait().await?;
        if let Some(seen) = self.witness.take().and_then(|witness| witness.end(status)) {
            self.typed = seen.is_typed.then_some(seen.signal);
            self.is_signalled = true;
        }
        // A shell reports SIGHUP, SIGINT and SIGTERM as these codes.
        let is_by_signal = matches!(status.code(), None | Some(129 | 130 | 143));
        if self.kill_at.is_none() && (self.is_signalled || is_by_signal) {
            self.end_within(self.children_grace);
        }
        if self.kill_at.is_some() {
            self.gone.cancelled().await;
        }
        Ok(status)
    }
}

impl Drop for Supervised {
    fn drop(&mut self) {
        let runs = !matches!(self.child.try_wait(), Ok(Some(_)));
        let at_once = Deadlines { terminate: Timestamp::ZERO, ..Deadlines::NEVER };
        if self.guard(runs.then_some(at_once)).is_err() {
            self.family.kill();
        }
    }
}

/// Ends the family of the command `group`, and blocks until it is gone.
fn end(mut family: Family, group: Pid, kill_at: impl Fn() -> Timestamp) {
    family.terminate(kill_at());
    while Clock.now() < kill_at() {
        if family.is_gone_or_kill(false) {
            return;
        }
        std::thread::sleep(END_CHECK);
    }
    let late = family.names();
    let mut is_stuck = false;
    while !family.is_gone_or_kill(true) {
        if !is_stuck && Clock.now() >= kill_at() + SILENT_WAIT {
            is_stuck = true;
            note(&format!("roundtable: process {group} or a child of it cannot be killed: waiting for it"));
        }
        std::thread::sleep(if is_stuck { SILENT_WAIT } else { END_CHECK });
    }
    if !late.is_empty() && !is_stuck {
        note(&format!("roundtable: killed what did not end in time after SIGTERM: {}", late.join(", ")));
    }
}

/// The exit code of a command; 128 plus the signal that ended it, as in a shell.
pub(crate) fn exit_code(status: ExitStatus) -> i32 {
    status.code().unwrap_or(128 + status.signal().unwrap_or(0))
}

/// Ends this process with the exit code of its command.
pub(crate) fn passed_on(status: ExitStatus) -> Result<(), Failure> {
    match exit_code(status).try_into().unwrap_or(u8::MAX) {
        0 => Ok(()),
        code => Err(Failure::new(Code::Command(code), "")),
    }
}

/// Finds an executable as a shell does.
pub(crate) fn find(typed: &str) -> Result<PathBuf, String> {
    let is_executable = |path: &PathBuf| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    let found = if typed.contains('/') {
        Some(PathBuf::from(typed)).filter(is_executable).ok_or("is no executable file (see `chmod +x`)")
    } else {
        let directories = std::env::var_os("PATH").unwrap_or_default();
        let found = std::env::split_paths(&directories).map(|it| it.join(typed)).find(is_executable);
        found.ok_or("is not in PATH (a file here is ./NAME)")
    };
    std::path::absolute(found.map_err(|why| format!("`{typed}` {why}"))?).map_err(|error| error.to_string())
}

/// This program once more, in a process group of its own.
fn helper(role: &str) -> io::Result<Command> {
    let mut helper = Command::new(procfs::own_program().map_or_else(std::env::current_exe, Ok)?);
    helper.arg0("lock").arg(role).process_group(0);
    Ok(helper)
}

/// Does the work of a helper, if these are the arguments of one.
pub(crate) fn run_helper(args: &[OsString]) -> Option<ExitCode> {
    watchdog::run(args).or_else(|| attended::run_gate(args)).or_else(|| witness::run(args))
}

/// Does something while this thread blocks these signals. A child inherits that.
fn with_blocked<T>(signals: &[nix::sys::signal::Signal], work: impl FnOnce() -> T) -> T {
    let before = signals.iter().copied().collect::<SigSet>().thread_swap_mask(SigmaskHow::SIG_BLOCK);
    let result = work();
    // Both calls fail only for invalid arguments.
    let _ = before.and_then(|before| before.thread_set_mask());
    result
}

#[cfg(test)]
#[test]
fn the_exit_code_is_passed_on() {
    let code = |raw| passed_on(ExitStatus::from_raw(raw)).map_err(|failure| failure.code);
    assert_eq!([0, 7 << 8, 9].map(code), [Ok(()), Err(Code::Command(7)), Err(Code::Command(137))]);
}
