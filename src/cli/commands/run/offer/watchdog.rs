//! Ends the running commands of an offer if their node is killed.
//!
//! The node starts this program once more, and tells it through a pipe which process groups run. When the pipe closes,
//! the watchdog kills those, and all processes with the offer's mark.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, Write as _};
use std::process::{Child, ExitCode, Stdio};
use std::sync::Mutex;

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::Pid;

use crate::commands::locks::hold::{Family, helper};
use roundtable_core::sync::lock;

/// The first argument that selects the watchdog.
const ROLE: &str = "--program-watchdog";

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

    pub(super) fn add(&self, group: Pid) {
        self.tell(group.as_raw_nonzero().get());
    }

    pub(super) fn remove(&self, group: Pid) {
        self.tell(-group.as_raw_nonzero().get());
    }

    fn tell(&self, change: i32) {
        if let Some(child) = lock(&self.process).as_mut()
            && child.stdin.as_mut().is_none_or(|pipe| pipe.write_all(&change.to_le_bytes()).is_err())
        {
            // It might kill a group whose id belongs to others by then. The next command starts a new one.
            drop(child.kill());
        }
    }
}

/// Does the work of a watchdog, if these are the arguments of one.
pub(crate) fn run_helper(args: &[OsString]) -> Option<ExitCode> {
    let [_, role, mark] = args else { return None };
    // A short mark would be found in any environment.
    let mark = mark.to_str().filter(|mark| role == ROLE && mark.len() == 16)?;
    let (mut groups, mut change) = (BTreeSet::new(), [0; 4]);
    while io::Read::read_exact(&mut io::stdin(), &mut change).is_ok() {
        match i32::from_le_bytes(change) {
            added @ 2.. => groups.insert(added),
            removed => groups.remove(&removed.saturating_neg()),
        };
    }
    Family::of_groups(groups.into_iter().filter_map(Pid::from_raw).collect(), mark).kill();
    Some(ExitCode::SUCCESS)
}
