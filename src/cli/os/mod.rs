//! What differs between operating systems for the command line: files, signals, processes, and the words of advice.
//!
//! `unix` and `windows` have the same items. No other module of this crate asks which system it is on. This one decides
//! nothing and prints nothing.

pub(crate) mod places;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::ffi::OsString;
use std::io;
use std::time::Duration;

pub(crate) use roundtable_core::os::{link, linked, owner, state_directory, user};
use roundtable_core::time::Timestamp;
#[cfg(unix)]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;

/// The user is told of processes that outlive their kill for this long.
const SILENT_WAIT: Duration = Duration::from_secs(5);
/// Time between two checks whether a command that is being ended is gone.
const END_CHECK: Duration = Duration::from_millis(10);
/// Processes that outlive their command by less than this are no leftovers: a `tee` may only write its last lines.
const LINGER: Duration = Duration::from_secs(1);
/// A process that keeps deadlines reads the clock this often: timers stand still while the machine sleeps.
const TICK: Duration = Duration::from_millis(50);

/// Tells the user something.
pub(crate) type Note = fn(&str);

/// How to start a command in the user's session.
#[derive(Debug)]
#[cfg_attr(windows, expect(dead_code, reason = "Windows has no orphans, no foreground and no SIGTERM"))]
pub(crate) struct Start<'a> {
    pub(crate) words: &'a [OsString],
    /// Whether it gets the standard input of this process. Then it is the only command: all orphans are its own, and it
    /// shares the terminal.
    pub(crate) has_input: bool,
    /// With a lock, it is safe from the Ctrl-C of a script that runs this process in the background.
    pub(crate) has_lock: bool,
    /// How long it may take to end if this process is killed.
    pub(crate) grace: Duration,
    /// How long its children may outlive it if a signal has ended it.
    pub(crate) children_grace: Duration,
    /// Comes back in [`NotRun::Failed`].
    pub(crate) is_json: bool,
    pub(crate) note: Note,
}

/// When a second process asks a command to end, and when it kills it, even if this one is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Deadlines {
    pub(crate) terminate: Timestamp,
    pub(crate) kill: Timestamp,
}

impl Deadlines {
    fn first(self) -> Timestamp {
        self.terminate.min(self.kill)
    }
}

/// Why the process that was to start a command ends without it.
#[derive(Debug)]
pub(crate) enum NotRun {
    /// The command has no holder, or its time is over.
    Abandoned,
    Failed {
        program: OsString,
        error: io::Error,
        is_json: bool,
    },
}

/// What an offered command has printed.
#[derive(Debug, Default)]
pub(crate) struct Printed {
    pub(crate) output: Vec<u8>,
    pub(crate) errors: Vec<u8>,
}

/// The word by which a gate learns [`Start::is_json`].
fn format_word(is_json: bool) -> &'static str {
    if is_json { "json" } else { "text" }
}

fn cannot_be_killed(process: impl std::fmt::Display) -> String {
    format!("roundtable: process {process} or a child of it cannot be killed: waiting for it")
}
