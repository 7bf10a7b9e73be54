//! Ends the commands of an offer, and the children that they leave behind.
//!
//! To find those children means to read all processes of the machine. That would stall the node, and a node that is
//! killed could not do it. So the node starts this program once more, and tells it through a pipe which commands start
//! and end. The watchdog searches once for many commands. When the pipe closes, it ends all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, Write as _};
use std::process::{Child, ExitCode, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, test_kill_process_group};

use crate::commands::locks::hold::{Family, helper};
use roundtable_core::sync::lock;
use roundtable_core::time::{Clock, Timestamp};

/// The first argument that selects the watchdog.
const ROLE: &str = "--program-watchdog";
/// Time from SIGTERM to SIGKILL.
pub(super) const GRACE: Duration = Duration::from_secs(3);
/// Time between two looks at the pipe, while commands end.
const TICK: Duration = Duration::from_millis(50);
/// After a search, the children of commands that have exited wait this many times as long for the next one.
const SEARCH_PAUSE_FACTOR: u32 = 100;
const MAX_SEARCH_PAUSE: Duration = Duration::from_secs(5);
/// Most events that wait during a search.
const MAX_WAITING_EVENTS: usize = 16 * 1024;

/// What has happened to a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    Started,
    Exited,
    /// It must end now.
    Unwanted,
}

/// The node's handle of a watchdog, which starts with the first command.
#[derive(Debug)]
pub(super) struct Watchdog {
    /// The beginning of the marks of all its commands.
    mark: String,
    process: Mutex<Option<Child>>,
}

impl Watchdog {
    pub(super) fn new() -> Self {
        Self { mark: format!("{:016x}", rand::random::<u64>()), process: Mutex::default() }
    }

    /// A mark for a command that is about to start. Starts a watchdog if none runs.
    pub(super) fn new_mark(&self) -> io::Result<String> {
        let mut process = lock(&self.process);
        if process.as_mut().is_none_or(|child| !matches!(child.try_wait(), Ok(None))) {
            let mut command = helper(ROLE)?;
            command.arg(&self.mark).env_clear();
            let child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
            if let Some(pipe) = &process.insert(child).stdin {
                // A watchdog that is stopped must not stop the node.
                fcntl_setfl(pipe, OFlags::NONBLOCK)?;
            }
        }
        Ok(format!("{}{:016x}", self.mark, rand::random::<u64>()))
    }

    /// Returns whether a watchdog has got the event.
    pub(super) fn tell(&self, event: Event, group: Pid, mark: &str) -> bool {
        let line = format!("{} {} {mark}\n", event as u8, group.as_raw_nonzero());
        let mut process = lock(&self.process);
        let Some(child) = process.as_mut() else { return false };
        let is_told = child.stdin.as_mut().is_some_and(|pipe| pipe.write_all(line.as_bytes()).is_ok());
        if !is_told {
            // It might kill a group whose id belongs to others by then. The next command starts a new one.
            drop(child.kill());
        }
        is_told
    }
}

/// Does the work of a watchdog, if these are the arguments of one.
pub(crate) fn run_helper(args: &[OsString]) -> Option<ExitCode> {
    let [_, role, mark] = args else { return None };
    // A short mark would be found in any environment.
    let mark = mark.to_str().filter(|mark| role == ROLE && mark.len() == 16)?;
    let (sender, events) = mpsc::sync_channel(MAX_WAITING_EVENTS);
    std::thread::spawn(move || {
        io::stdin().lines().map_while(|line| parse(&line.ok()?)).try_for_each(|it| sender.send(it))
    });
    let mut commands = Commands::default();
    loop {
        match if commands.are_ending() { events.try_recv() } else { events.recv().map_err(Into::into) } {
            Ok((event, group, mark)) => commands.note(event, group, mark),
            Err(TryRecvError::Empty) => commands.tick(mark),
            Err(TryRecvError::Disconnected) => break,
        }
    }
    // Without marks, the search also finds a command that the node could not report any more.
    commands.ended_marks.clear();
    commands.ended_groups.extend(commands.running.values());
    commands.terminate(mark);
    while commands.are_ending() {
        commands.tick(mark);
    }
    Some(ExitCode::SUCCESS)
}

fn parse(line: &str) -> Option<(Event, Pid, String)> {
    let mut words = line.split(' ');
    let event =
        *[Event::Started, Event::Exited, Event::Unwanted].get(words.next()?.parse::<usize>().ok()?)?;
    Some((event, Pid::from_raw(words.next()?.parse().ok().filter(|id| *id > 1)?)?, words.next()?.to_owned()))
}

/// What the watchdog knows.
#[derive(Debug, Default)]
struct Commands {
    running: BTreeMap<String, Pid>,
    /// The commands for the next search, and those of their groups that still exist.
    ended_marks: BTreeSet<Vec<u8>>,
    ended_groups: Vec<Pid>,
    search_at: Timestamp,
    /// They have got SIGTERM, and get SIGKILL at that time.
    terminated: Vec<(Family, Timestamp)>,
}

impl Commands {
    fn are_ending(&self) -> bool {
        !self.ended_marks.is_empty() || !self.terminated.is_empty()
    }

    fn note(&mut self, event: Event, group: Pid, mark: String) {
        if event == Event::Started {
            self.running.insert(mark, group);
            return;
        } else if event == Event::Unwanted {
            self.search_at = Timestamp::ZERO;
        }
        self.running.remove(&mark);
        self.ended_marks.insert(mark.into_bytes());
        self.ended_groups.push(group);
    }

    /// Sends the signals that are due, and sleeps for a moment.
    fn tick(&mut self, offer: &str) {
        // The id of a group that has ended may soon belong to others.
        self.ended_groups.retain(|group| test_kill_process_group(*group).is_ok());
        self.terminated.retain_mut(|(family, _)| !family.is_gone());
        for (mut family, _) in self.terminated.extract_if(.., |(_, at)| Clock.now() >= *at) {
            family.kill();
        }
        if !self.ended_marks.is_empty() && Clock.now() >= self.search_at {
            self.terminate(offer);
        }
        std::thread::sleep(TICK);
    }

    fn terminate(&mut self, offer: &str) {
        let (groups, marks) = (std::mem::take(&mut self.ended_groups), std::mem::take(&mut self.ended_marks));
        let (mut family, start) = (Family::of_many(groups, offer, marks), Clock.now());
        family.terminate();
        let now = Clock.now();
        self.search_at = now + (now.since(start) * SEARCH_PAUSE_FACTOR).min(MAX_SEARCH_PAUSE);
        self.terminated.push((family, now + GRACE));
    }
}
