//! The processes of this machine, as Linux shows them in `/proc`. Elsewhere there are none.

use std::fs;
use std::sync::{Arc, Mutex};

use rustix::process::Pid;

use super::parse_pid;
use roundtable_core::sync::lock;
use roundtable_core::time::{Clock, Timestamp};

/// The last list of all processes, and when it was begun.
static LISTED: Mutex<Option<(Timestamp, Arc<[Process]>)>> = Mutex::new(None);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) id: Pid,
    pub(super) parent: Pid,
    pub(super) group: Pid,
    /// In clock ticks since the boot.
    pub(super) started: u64,
    /// It has ended, but its parent has not noticed. In a container, that may never happen.
    pub(super) is_zombie: bool,
}

impl Process {
    pub(super) fn read(id: Pid) -> Option<Self> {
        Self::parse(&String::from_utf8_lossy(&fs::read(format!("/proc/{id}/stat")).ok()?))
    }

    /// Reads `ID (NAME) STATE PARENT GROUP ...`. The name may contain anything.
    pub(super) fn parse(stat: &str) -> Option<Self> {
        let fields: Vec<_> = stat.rsplit_once(") ")?.1.split(' ').collect();
        let &[state, parent, group, .., threads, _, started] = fields.first_chunk::<20>()?;
        Some(Self {
            id: parse_pid(stat.split_once(' ')?.0)?,
            parent: parse_pid(parent)?,
            group: parse_pid(group)?,
            started: started.parse().ok()?,
            // The state is that of the first thread.
            is_zombie: state == "Z" && threads == "1",
        })
    }

    /// One of its files in `/proc`; empty if that can't be read.
    pub(super) fn file(self, name: &str) -> Vec<u8> {
        fs::read(format!("/proc/{}/{name}", self.id)).unwrap_or_default()
    }
}

/// Lists all processes. Threads that ask at the same time share a list that was begun after their calls.
pub(super) fn all() -> Arc<[Process]> {
    let asked = Clock.now();
    let mut listed = lock(&LISTED);
    listed.take_if(|(begun, _)| *begun <= asked);
    let (_, all) = listed.get_or_insert_with(|| {
        let begun = Clock.now();
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        (begun, entries.filter_map(|entry| Process::read(parse_pid(entry.file_name().to_str()?)?)).collect())
    });
    Arc::clone(all)
}
