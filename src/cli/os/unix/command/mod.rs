//! Starts and ends the commands of users.
//!
//! **Guarantee.** Once a command is being ended, `Supervised::wait` returns only when all its processes are gone. So
//! its caller releases no lock, shard or slot beside a server that a wrapper script has left running.
//!
//! **Method.** A command runs in its own process group. Children that leave the group are found by their parents
//! (`family`), and daemons by adoption (`orphans`) or an inherited mark (`marks`). A second process ends them if this one
//! is killed or stopped (`watchdog`). On a terminal, the command of `lock`, `elect` or `register` stays in its caller's
//! group instead, as under `flock` (`shared_group`). The caller's own processes are spared (`inherited`).

mod family;
mod inherited;
mod marks;
mod offered;
mod orphans;
mod running;
mod shared_group;
mod watchdog;

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::PathBuf;
use std::process::{Command, ExitCode, ExitStatus};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use rustix::fs::{Access, access};
use rustix::process::{Pid, Signal};
use tokio::process::Child;
use tokio_util::sync::CancellationToken;

use super::{ctrl_c, procfs, signals};
use crate::os::{Deadlines, END_CHECK, LINGER, NotRun, Note, SILENT_WAIT, TICK, cannot_be_killed};
use family::{Daemons, Family};
pub(crate) use offered::{OfferedRun, OfferedRuns, was_stopped};
pub(crate) use orphans::reap_as_first_process;
use roundtable_core::sync::lock;
use roundtable_core::time::{Clock, Timestamp};
pub(crate) use running::Running;
use shared_group::SharedGroup;
use watchdog::Watchdog;

const NEVER: Deadlines = Deadlines { terminate: Timestamp::NEVER, kill: Timestamp::NEVER };
/// A command that succeeds or fails later than this after Ctrl-C has continued its work, as a shell or an editor does.
const SUCCEEDS_WITHIN: Duration = Duration::from_secs(10);
const FAILS_WITHIN: Duration = Duration::from_secs(60);
/// The exit code of `timeout` when its time has run out. A script passes that code on from its last step.
const TIMED_OUT: i32 = 124;

/// A command and its children. Dropping this leaves their end to the watchdog.
#[derive(Debug)]
struct Supervised {
    child: Child,
    /// The id of the command, and of the group in which it starts.
    group: Pid,
    mark: String,
    family: Family,
    watchdog: Arc<Watchdog>,
    /// How long the children may outlive a command that a signal has ended.
    children_grace: Duration,
    /// Whether the user has named `timeout` as the command.
    is_timeout: bool,
    is_signalled: bool,
    /// The names of the processes that have outlived a command that has exited by itself. `None`: those may stay.
    leftovers: Option<Arc<OnceLock<Vec<String>>>>,
    /// When all get SIGKILL. `None`: the command is not being ended.
    kill_at: Option<Arc<Mutex<Timestamp>>>,
    gone: CancellationToken,
    note: Note,
}

impl Supervised {
    /// Starts a command that has a [mark](Watchdog::new_mark) in its environment. Blocks until it is loaded.
    /// Its daemons live as long as the watchdog.
    fn start(
        command: Command,
        mark: String,
        watchdog: Arc<Watchdog>,
        children_grace: Duration,
        note: Note,
    ) -> io::Result<Self> {
        let child = tokio::process::Command::from(command).process_group(0).spawn()?;
        let group =
            child.id().and_then(|id| Pid::from_raw(id.cast_signed())).ok_or(io::ErrorKind::NotFound)?;
        marks::set_limit(group, &mark);
        let own_groups = if watchdog.caller.is_some() { Vec::new() } else { vec![group] };
        let mut family = Family::new(own_groups, Daemons::Spared, Some(group));
        if let Some(caller) = watchdog.caller {
            family.shared.insert(SharedGroup::new(caller)).begin_with(group);
        }
        let started = Self {
            child,
            group,
            family,
            mark,
            watchdog,
            children_grace,
            is_timeout: false,
            is_signalled: false,
            leftovers: None,
            kill_at: None,
            gone: CancellationToken::new(),
            note,
        };
        started.guard(Some(NEVER))?;
        Ok(started)
    }

    /// Lets an end of the command include the daemons with its mark.
    fn include_daemons(&mut self) {
        self.family.daemons = Daemons::Marked { mark: self.mark.clone(), adopter: None };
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
        let is_typed = self.family.shared.is_some() && ctrl_c::was_typed(signal);
        self.is_signalled |= !is_typed;
        self.family.pass_on(signal, self.group, is_typed);
    }

    /// Sends SIGTERM to all that have not had it, and SIGKILL after `grace` at the latest.
    fn end_within(&mut self, grace: Duration) {
        self.begin_end(grace, None);
    }

    /// As [`end_within`](Self::end_within). With `leftovers`, the processes first get time to exit by themselves.
    fn begin_end(&mut self, grace: Duration, leftovers: Option<Arc<OnceLock<Vec<String>>>>) {
        let deadline = Clock.now() + grace;
        if let Some(mut kill_at) = self.kill_at.as_deref().map(lock) {
            *kill_at = deadline.min(*kill_at);
            return;
        }
        let kill_at = Arc::clone(self.kill_at.insert(Arc::new(deadline.into())));
        let mut family = self.family.clone();
        let gone = self.gone.clone();
        let group = self.group;
        let note = self.note;
        // A search of all processes would stall the thread that renews leases and serves keys.
        let ending = std::thread::Builder::new().spawn(move || {
            if let Some(leftovers) = leftovers {
                leftovers.get_or_init(|| outliving(&mut family, || *lock(&kill_at)));
            }
            end(family, group, || *lock(&kill_at), note);
            gone.cancel();
        });
        if ending.is_err() {
            self.family.kill();
            self.gone.cancel();
        }
    }

    /// Waits until the command has exited. Unless it did so by itself, also ends its children. Cancel-safe.
    async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.child.wait().await?;
        // A shell reports SIGHUP, SIGINT and SIGTERM as these codes.
        let is_by_signal = matches!(status.code(), None | Some(129 | 130 | 143));
        if self.kill_at.is_none() && (self.is_signalled || is_by_signal || self.hides_signal(status)) {
            self.end_within(self.children_grace);
        }
        if self.kill_at.is_none() && status.code() == Some(TIMED_OUT) && self.family.shared.is_some() {
            self.end_after_timeout();
        }
        if self.kill_at.is_none() && self.leftovers.is_some() {
            self.begin_end(LINGER + self.children_grace, self.leftovers.clone());
        }
        if self.kill_at.is_some() {
            self.gone.cancelled().await;
        }
        Ok(status)
    }

    /// Whether a command in its caller's group has ended by a signal that this process has not sent. It may hide that
    /// behind any exit code, and exit before a task of this process has heard of the signal.
    fn hides_signal(&mut self, status: ExitStatus) -> bool {
        if self.family.shared.is_none() {
            return false;
        }
        let is_told = signals::last_signal().is_some_and(|signal| signal != Signal::INT.as_raw());
        let limit = if status.success() { SUCCEEDS_WITHIN } else { FAILS_WITHIN };
        // What remains in the group has had the key's signal too, however long a wrapper took to clean up.
        let is_cause = |typed_at| Clock.now().since(typed_at) < limit || self.family.runs_in_shared_group();
        is_told || ctrl_c::last_typed_at().is_some_and(is_cause)
    }

    /// Ends the processes whose time has run out, for a command on a terminal. If the command is `timeout`, those are all
    /// its processes. A command that has become `timeout` through `exec` has started a group, and signalled only that
    /// group. Any other command has exited by itself, so its servers stay.
    fn end_after_timeout(&mut self) {
        if self.is_timeout {
            self.end_within(self.children_grace);
        } else if self.family.runs_in_group_of(self.group) {
            self.family = Family::new(vec![self.group], Daemons::Spared, None);
            self.end_within(self.children_grace);
        }
    }
}

impl Drop for Supervised {
    fn drop(&mut self) {
        let runs = !matches!(self.child.try_wait(), Ok(Some(_)));
        let at_once = Deadlines { terminate: Timestamp::ZERO, ..NEVER };
        if self.guard(runs.then_some(at_once)).is_err() {
            self.family.kill();
        }
    }
}

/// The names of the processes that still run a while after their command has exited. Blocks meanwhile.
fn outliving(family: &mut Family, kill_at: impl Fn() -> Timestamp) -> Vec<String> {
    let until = Clock.now() + LINGER;
    loop {
        let names = family.search_names();
        if names.is_empty() || Clock.now() + TICK >= until.min(kill_at()) {
            return names;
        }
        std::thread::sleep(TICK);
    }
}

/// Ends the family of the command `group`, and blocks until it is gone.
fn end(mut family: Family, group: Pid, kill_at: impl Fn() -> Timestamp, note: Note) {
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
            note(&cannot_be_killed(group));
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

/// The bytes of an argument or a variable.
pub(crate) fn os_string(bytes: Vec<u8>) -> OsString {
    OsString::from_vec(bytes)
}

/// Keeps the terminal's Ctrl-C from a child.
pub(crate) fn shield_from_ctrl_c(command: &mut Command) {
    command.process_group(0);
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
pub(crate) fn run_helper(args: &[OsString]) -> Option<Result<ExitCode, NotRun>> {
    watchdog::run(args).map(Ok).or_else(|| running::run_gate(args).map(Err))
}

#[cfg(test)]
#[test]
fn a_signal_has_the_exit_code_of_a_shell() {
    assert_eq!([0, 7 << 8, 9].map(|raw| exit_code(ExitStatus::from_raw(raw))), [0, 7, 137]);
}
