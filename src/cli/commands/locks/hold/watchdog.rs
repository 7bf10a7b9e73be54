//! Ends a command in time, even if the process that holds its lock is killed or stopped.
//!
//! That process, the *holder*, starts this program twice more:
//!
//! - The **watchdog** reads from a pipe until when the command may run. It ends the command at that time, or when the
//!   pipe closes. It has a process group and a name of its own, so that signals for the holder miss it.
//! - The **gate** stops itself, and becomes the command when the holder lets it continue. So the watchdog knows the
//!   command's process group before the command does anything.

use std::ffi::OsString;
use std::io::{self, Read as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, Signal, getpid, getppid, kill_process};

use super::family::Family;
use super::{cannot_run, terminal};
use crate::output::exit::Code;
use crate::output::render::Format;
use roundtable_core::time::{Clock, Timestamp};

/// The first arguments that select the helpers.
const WATCHDOG: &str = "--lock-watchdog";
const GATE: &str = "--lock-gate";
/// The watchdog reads the clock this often: timers stand still while the machine sleeps.
const CLOCK_SLICE: Duration = Duration::from_millis(50);

/// When the watchdog sends SIGTERM, and SIGKILL.
#[derive(Debug, Clone, Copy)]
pub(super) struct Deadlines {
    pub(super) terminate: Timestamp,
    pub(super) kill: Timestamp,
}

/// The holder's handle of a watchdog. Dropping it ends the watchdog, and leaves the command alone.
#[derive(Debug)]
pub(super) struct Watchdog(Child);

impl Watchdog {
    /// Guards this process group. It has `grace` to end if the holder dies.
    pub(super) fn start(command: Pid, mark: &str, grace: Duration, deadlines: Deadlines) -> io::Result<Self> {
        let mut helper = helper(WATCHDOG)?;
        helper.args([Some(command), terminal::own_group()].map(|group| Pid::as_raw(group).to_string()));
        helper.arg(mark).arg((Timestamp::ZERO + grace).as_micros().to_string());
        let mut watchdog =
            Self(helper.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
        if let Some(pipe) = &watchdog.0.stdin {
            // A watchdog that is stopped must not stop the holder.
            fcntl_setfl(pipe, OFlags::NONBLOCK)?;
        }
        watchdog.tell(deadlines)?;
        Ok(watchdog)
    }

    /// An error means that the watchdog no longer works.
    pub(super) fn tell(&mut self, Deadlines { terminate, kill }: Deadlines) -> io::Result<()> {
        let pipe = self.0.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        pipe.write_all([terminate, kill].map(|time| time.as_micros().to_le_bytes()).as_flattened())
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // It may have ended already.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// A gate that becomes this command, in a process group of its own.
pub(super) fn gate(command: &[OsString], is_json: bool) -> io::Result<Command> {
    let mut gate = helper(GATE)?;
    gate.arg(getpid().as_raw_nonzero().to_string()).arg(if is_json { "json" } else { "text" }).args(command);
    Ok(gate)
}

/// This program once more, in a process group of its own.
pub(crate) fn helper(role: &str) -> io::Result<Command> {
    // On Linux, this works after an upgrade has replaced the program's file.
    let running = PathBuf::from("/proc/self/exe");
    let mut helper = Command::new(if running.exists() { running } else { std::env::current_exe()? });
    helper.arg0("lock").arg(role).process_group(0);
    Ok(helper)
}

/// Does the work of a helper, if these are the arguments of one.
pub(crate) fn run_helper(args: &[OsString]) -> Option<ExitCode> {
    let pid = |arg: &OsString| Pid::from_raw(arg.to_str()?.parse().ok().filter(|id| *id > 0)?);
    match args {
        [_, role, command, caller, mark, grace] if role == WATCHDOG => {
            let grace = Duration::from_micros(grace.to_str()?.parse().ok()?);
            watch(pid(command)?, pid(caller), mark.to_str()?, grace);
            Some(ExitCode::SUCCESS)
        }
        [_, role, holder, format, program, args @ ..] if role == GATE => {
            let is_held = || getppid() == pid(holder);
            // The kernel lets a stopped process continue when its parent dies.
            if !(is_held() && kill_process(getpid(), Signal::STOP).is_ok() && is_held()) {
                return Some(Code::LockLost.into());
            }
            let error = Command::new(program).args(args).exec();
            Some(cannot_run(program, &error).report(if format == "json" {
                Format::Json
            } else {
                Format::Text
            }))
        }
        _ => None,
    }
}

fn watch(command: Pid, caller: Option<Pid>, mark: &str, grace: Duration) {
    let (sender, told) = mpsc::sync_channel(1);
    std::thread::spawn(move || {
        let mut times = [[0; 8]; 2];
        while io::stdin().read_exact(times.as_flattened_mut()).is_ok() {
            let [terminate, kill] = times.map(|time| Timestamp::from_micros(u64::from_le_bytes(time)));
            if sender.send(Deadlines { terminate, kill }).is_err() {
                break;
            }
        }
    });
    let mut due = Deadlines { terminate: Timestamp::NEVER, kill: Timestamp::NEVER };
    loop {
        // Deadlines that have piled up in the pipe are old: wait a moment for the next.
        let left = due.terminate.min(due.kill).since(Clock.now());
        match told.recv_timeout(left.clamp(Duration::from_millis(1), CLOCK_SLICE)) {
            Ok(deadlines) => due = deadlines,
            Err(RecvTimeoutError::Timeout) if !left.is_zero() => {}
            Err(RecvTimeoutError::Timeout) => break,
            Err(RecvTimeoutError::Disconnected) => {
                due.kill = due.kill.min(Clock.now() + grace);
                break;
            }
        }
    }
    terminal::give_back(command, caller);
    let mut family = Family::of(command, mark);
    family.terminate();
    while !family.is_gone() {
        let left = due.kill.since(Clock.now());
        if left.is_zero() {
            return family.kill();
        }
        std::thread::sleep(left.min(CLOCK_SLICE));
    }
}
