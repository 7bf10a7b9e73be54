//! Ends commands in time, even if the process that runs them is killed or stopped.
//!
//! That process starts this program once more, and tells it through a pipe until when each command may run. The
//! watchdog ends a command at that time, and all of them when the pipe closes. It has a process group and a name of its
//! own, so that signals for its parent miss it.
//!
//! It also ends what exited commands leave in their groups. To find its children means to read all processes of the
//! machine, so it searches once for many commands. Daemons may serve other commands, so they end last.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Write as _};
use std::process::{Child, ExitCode, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, getppid, test_kill_process_group};

use super::family::{Daemons, Family};
use super::shared_group::SharedGroup;
use super::{helper, marks};
use crate::os::unix::procfs::parse_pid;
use crate::os::{Deadlines, TICK};
use roundtable_core::sync::lock;
use roundtable_core::time::{Clock, Timestamp};

/// The first argument that selects the watchdog.
const ROLE: &str = "--watchdog";
/// After a search, the children of commands that have exited wait this many times as long for the next one.
const SEARCH_PAUSE_FACTOR: u32 = 100;
const MAX_SEARCH_PAUSE: Duration = Duration::from_secs(5);
/// Most lines that wait during a search.
const MAX_WAITING_LINES: usize = 16 * 1024;

/// The handle of a watchdog, which starts with the first command. Dropping it ends all commands and their daemons.
#[derive(Debug)]
pub(crate) struct Watchdog {
    /// The first half of the marks of all its commands.
    prefix: String,
    grace: Duration,
    /// The caller's process group, if its only command runs there.
    pub(super) caller: Option<Pid>,
    process: Mutex<Option<Child>>,
    is_dismissed: AtomicBool,
}

impl Watchdog {
    /// Its commands have `grace` between SIGTERM and SIGKILL.
    pub(crate) fn new(grace: Duration, caller: Option<Pid>) -> Self {
        let prefix = marks::new_half();
        Self { prefix, grace, caller, process: Mutex::default(), is_dismissed: false.into() }
    }

    /// A mark for a command that is about to start. Starts the watchdog first, which can then find the command.
    pub(crate) fn new_mark(&self) -> io::Result<String> {
        self.send("\n")?;
        Ok(self.prefix.clone() + &marks::new_half())
    }

    /// Says until when a command may run. `None`: it has exited.
    pub(super) fn tell(&self, group: Pid, mark: &str, deadlines: Option<Deadlines>) -> io::Result<()> {
        let times = deadlines.map(|it| format!("{} {}", it.terminate.as_micros(), it.kill.as_micros()));
        self.send(&format!("{mark} {group} {}\n", times.unwrap_or_default()))
    }

    /// The id of its process.
    pub(super) fn id(&self) -> Option<Pid> {
        lock(&self.process).as_ref().map(Pid::from_child)
    }

    /// Ends the watchdog for good, and leaves its commands alone.
    pub(super) fn dismiss(&self) {
        self.is_dismissed.store(true, Ordering::Relaxed);
        stop(&mut lock(&self.process));
    }

    /// Sends a line; to a new watchdog if none works.
    fn send(&self, line: &str) -> io::Result<()> {
        let mut process = lock(&self.process);
        let pipe = process.as_mut().and_then(|child| child.stdin.as_mut());
        if self.is_dismissed.load(Ordering::Relaxed)
            || pipe.is_some_and(|it| it.write_all(line.as_bytes()).is_ok())
        {
            return Ok(());
        }
        // One that has missed a line might kill a group whose id belongs to others by then.
        stop(&mut process);
        let mut command = helper(ROLE)?;
        let grace = (Timestamp::ZERO + self.grace).as_micros();
        command.args([&self.prefix, &grace.to_string(), &Pid::as_raw(self.caller).to_string()]);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let pipe = process.insert(child).stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        // A watchdog that is stopped must not stop this process.
        fcntl_setfl(&*pipe, OFlags::NONBLOCK)?;
        pipe.write_all(line.as_bytes())
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some(mut child) = lock(&self.process).take() {
            // The pipe closes either way. The thread only keeps a zombie from staying.
            drop(std::thread::Builder::new().spawn(move || child.wait()));
        }
    }
}

fn stop(process: &mut Option<Child>) {
    if let Some(mut child) = process.take() {
        // It may have ended already.
        drop(child.kill());
        drop(child.wait());
    }
}

/// Does the work of a watchdog, if these are the arguments of one.
pub(super) fn run(args: &[OsString]) -> Option<ExitCode> {
    let [_, role, prefix, grace, caller] = args else { return None };
    // A short mark would be found in any environment.
    let prefix = prefix.to_str().filter(|prefix| role == ROLE && prefix.len() == marks::HALF)?;
    let grace = Duration::from_micros(grace.to_str()?.parse().ok()?);
    let shared = parse_pid(caller.to_str()?).map(SharedGroup::new);
    let mut commands = Commands { prefix, grace, shared, parent: getppid(), ..Commands::default() };
    let (sender, lines) = mpsc::sync_channel(MAX_WAITING_LINES);
    std::thread::spawn(move || io::stdin().lines().map_while(Result::ok).try_for_each(|it| sender.send(it)));
    'open: loop {
        for _ in 0..MAX_WAITING_LINES {
            // Deadlines that have piled up in the pipe are old: act only after a moment without a newer one.
            let left = commands.pause();
            match lines.recv_timeout(left.max(Duration::from_millis(1))) {
                Ok(line) => _ = commands.note(&line),
                Err(RecvTimeoutError::Timeout) if left.is_zero() => break,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break 'open,
            }
        }
        commands.tick(false);
    }
    commands.tick(true);
    while !commands.terminated.is_empty() {
        std::thread::sleep(commands.pause());
        commands.tick(false);
    }
    Some(ExitCode::SUCCESS)
}

/// What the watchdog knows.
#[derive(Debug, Default)]
struct Commands<'a> {
    prefix: &'a str,
    grace: Duration,
    shared: Option<SharedGroup>,
    /// The process that has started the watchdog. It adopts the orphans of a lock's command, even while it is stopped.
    parent: Option<Pid>,
    running: BTreeMap<Vec<u8>, (Pid, Deadlines)>,
    /// The groups for the next search.
    ended_groups: Vec<Pid>,
    search_at: Timestamp,
    ticked_at: Timestamp,
    /// They have got SIGTERM, and get SIGKILL at that time.
    terminated: Vec<(Family, Timestamp)>,
}

impl Commands<'_> {
    /// Takes in a line of [`Watchdog::tell`].
    fn note(&mut self, line: &str) -> Option<()> {
        let mut words = line.split(' ');
        let mark = Vec::from(words.next()?);
        let group = parse_pid(words.next()?).filter(|it| !it.is_init())?;
        let mut time = || words.next()?.parse().ok().map(Timestamp::from_micros);
        if let (Some(terminate), Some(kill)) = (time(), time()) {
            self.running.insert(mark, (group, Deadlines { terminate, kill }));
            if let Some(shared) = &mut self.shared {
                shared.begin_with(group);
            }
        } else {
            self.running.remove(&mark);
            self.ended_groups.push(group);
        }
        Some(())
    }

    /// Time until the next tick.
    fn pause(&self) -> Duration {
        let due = self.running.values().map(|(_, due)| due.first());
        let due = due.chain(self.terminated.iter().map(|(_, at)| *at)).min().unwrap_or(Timestamp::NEVER);
        if due == Timestamp::NEVER && self.ended_groups.is_empty() && self.terminated.is_empty() {
            return Duration::MAX;
        }
        due.min(self.ticked_at + TICK).since(Clock.now())
    }

    /// Sends the signals that are due.
    fn tick(&mut self, ends_all: bool) {
        let now = Clock.now();
        let mut kill_at = now + self.grace;
        let mut ends_daemons = ends_all;
        for (_, (group, due)) in self.running.extract_if(.., |_, (_, due)| ends_all || due.first() <= now) {
            // Only a lock sets a time for SIGKILL. Its command has the watchdog to itself, as has one in its caller's group.
            ends_daemons |= due.kill != Timestamp::NEVER || self.shared.is_some();
            self.ended_groups.push(group);
            kill_at = kill_at.min(due.kill);
            self.search_at = now;
        }
        // The id of a group that has ended may soon belong to others.
        self.ended_groups.retain(|group| test_kill_process_group(*group).is_ok());
        if ends_daemons || !self.ended_groups.is_empty() && now >= self.search_at {
            // The mark also shows a command that could not be reported any more.
            let daemons = if ends_daemons {
                Daemons::Marked { mark: self.prefix.to_owned(), adopter: self.parent }
            } else {
                Daemons::Spared
            };
            let mut family = Family::new(std::mem::take(&mut self.ended_groups), daemons, getppid());
            family.shared.clone_from(&self.shared);
            family.terminate(kill_at);
            self.search_at =
                Clock.now() + (Clock.now().since(now) * SEARCH_PAUSE_FACTOR).min(MAX_SEARCH_PAUSE);
            self.terminated.push((family, kill_at));
        }
        self.terminated.retain_mut(|(family, at)| {
            let is_late = Clock.now() >= *at;
            !family.is_gone_or_kill(is_late) && !is_late
        });
        self.ticked_at = now;
    }
}
