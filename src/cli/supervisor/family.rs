//! A command and all its children.

use std::collections::{BTreeSet, HashSet};
use std::sync::{Arc, Mutex};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, getppid, kill_process_group, test_kill_process_group};

use super::parse_pid;
use roundtable_core::sync::lock;
use roundtable_core::time::{Clock, Timestamp};

/// The length of a command's mark.
pub(super) const MARK_BYTES: usize = 32;

/// The process group of a command, and the groups that its children have started, as `timeout`, shells and daemons do.
///
/// Only Linux shows the latter. A daemon has left its parent, and is known by the command's mark in its environment. Servers
/// that set their title overwrite that, so the mark is also in the limit on file locks, which Linux only passes on.
#[derive(Debug, Clone, Default)]
pub(super) struct Family {
    groups: Vec<Pid>,
    mark: String,
    /// Of the marks that begin with `mark`, only these count. Empty: all do.
    only: BTreeSet<Vec<u8>>,
    /// The marks as limits.
    limits: BTreeSet<u64>,
    /// Its processes at the last search.
    known: Vec<Process>,
    /// The groups that have had SIGTERM. Many servers take a second one as an order to drop their work.
    terminated: Vec<Pid>,
    /// The groups that have ended, whose ids may belong to others by now. Clones share it, since only one of them searches.
    ended: Arc<Mutex<HashSet<Pid>>>,
}

/// A process, as `/proc` describes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Process {
    id: Pid,
    parent: Pid,
    group: Pid,
    started: u64,
    /// It has ended, but its parent has not noticed. In a container, that may never happen.
    is_zombie: bool,
    is_marked: bool,
}

impl Family {
    /// Of a command that has just started.
    pub(super) fn new(group: Pid, mark: &str) -> Self {
        #[cfg(target_os = "linux")]
        {
            use rustix::process::{Resource, Rlimit, prlimit};
            // Under a hard limit, only the environment has the mark.
            let _ = prlimit(
                Some(group),
                Resource::Locks,
                Rlimit { current: as_limit(mark.as_bytes()), maximum: None },
            );
        }
        Self::of_many(vec![group], mark, [mark.into()].into(), false)
    }

    /// Several commands, for one search. With `takes_all`, any other mark with this prefix counts too.
    pub(super) fn of_many(
        groups: Vec<Pid>,
        prefix: &str,
        mut only: BTreeSet<Vec<u8>>,
        takes_all: bool,
    ) -> Self {
        let limits = only.iter().filter_map(|mark| as_limit(mark)).collect();
        only.retain(|_| !takes_all);
        Self { groups, mark: prefix.to_owned(), only, limits, ..Self::default() }
    }

    /// Signals the command's own group, as a terminal would.
    pub(super) fn pass_on(&mut self, signal: Signal) {
        self.groups.retain(|group| !lock(&self.ended).contains(group));
        send(signal, &self.groups);
        if signal == Signal::TERM {
            self.terminated.clone_from(&self.groups);
        }
    }

    /// Asks all of them to end.
    pub(super) fn terminate(&mut self) {
        self.search();
        send(Signal::TERM, self.groups.iter().filter(|group| !self.terminated.contains(group)));
        // A stopped process ends only after it continues.
        send(Signal::CONT, &self.groups);
    }

    pub(super) fn kill(&mut self) {
        // The search takes time, so the known groups don't wait for it.
        send(Signal::KILL, &self.groups);
        self.search();
        send(Signal::KILL, &self.groups);
    }

    /// Whether all have ended after [`terminate`](Self::terminate). Kills them from `kill_at` on.
    pub(super) fn is_gone_or_kill(&mut self, kill_at: Timestamp) -> bool {
        if !self.groups.is_empty() {
            self.keep_groups(exists);
            let runs = |known: &Process| {
                read(known.id).is_some_and(|it| !it.is_zombie && self.groups.contains(&it.group))
            };
            if Clock.now() >= kill_at {
                self.kill();
            } else if !self.known.iter().any(runs) {
                // They may have started others meanwhile.
                self.search();
            }
        }
        self.groups.is_empty()
    }

    /// Finds new groups, and forgets those that have ended, whose ids may soon belong to others.
    fn search(&mut self) {
        // Deadlines leave little time, and most processes are older than any command.
        let since = getppid().and_then(read).map_or(0, |parent| parent.started);
        let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
        let mut all: Vec<_> = entries
            .filter_map(|entry| read(parse_pid(entry.file_name().to_str()?)?))
            .map(|process| Process { is_marked: process.started >= since && self.has(process), ..process })
            .collect();
        self.find_groups(&all);
        self.keep_groups(|group| {
            let are_zombies = all.iter().filter(|it| it.group == group).map(|it| it.is_zombie).min();
            are_zombies != Some(true) && exists(group)
        });
        all.retain(|process| self.groups.contains(&process.group));
        self.known = all;
    }

    fn keep_groups(&mut self, runs: impl Fn(Pid) -> bool) {
        let ended: Vec<_> = self.groups.extract_if(.., |group| !runs(*group)).collect();
        lock(&self.ended).extend(ended);
    }

    /// Whether a process has a mark of the family.
    fn has(&self, process: Process) -> bool {
        let limits = std::fs::read_to_string(format!("/proc/{}/limits", process.id)).unwrap_or_default();
        let limit = limits
            .split_once("Max file locks")
            .and_then(|(_, it)| it.split_whitespace().next()?.parse().ok());
        let environment = std::fs::read(format!("/proc/{}/environ", process.id)).unwrap_or_default();
        let found = memchr::memmem::find(&environment, self.mark.as_bytes());
        let found = found.and_then(|at| environment.get(at..at + MARK_BYTES));
        found.is_some_and(|mark| self.only.is_empty() || self.only.contains(mark))
            || limit.is_some_and(|limit| self.limits.contains(&limit))
    }

    fn find_groups(&mut self, processes: &[Process]) {
        for marked in processes.iter().filter(|process| process.is_marked) {
            let is_foreign = processes
                .iter()
                .any(|leader| leader.id == marked.group && !leader.is_marked && !leader.is_zombie);
            if !is_foreign
                && Some(marked.group) != super::terminal::own_group()
                && !self.groups.contains(&marked.group)
            {
                self.groups.push(marked.group);
            }
        }
        let mut next = 0;
        while let Some(group) = self.groups.get(next).copied() {
            for parent in processes.iter().filter(|process| process.group == group) {
                for child in processes.iter().filter(|child| child.parent == parent.id) {
                    if child.group == child.id && !self.groups.contains(&child.id) {
                        self.groups.push(child.id);
                    }
                }
            }
            next += 1;
        }
    }
}

/// The last 60 bits of a mark.
fn as_limit(mark: &[u8]) -> Option<u64> {
    u64::from_str_radix(str::from_utf8(mark.last_chunk::<15>()?).ok()?, 16).ok()
}

fn send<'a>(signal: Signal, groups: impl IntoIterator<Item = &'a Pid>) {
    for group in groups {
        // An error means that the group has ended already, or belongs to another user.
        let _ = kill_process_group(*group, signal);
    }
}

fn exists(group: Pid) -> bool {
    test_kill_process_group(group) != Err(Errno::SRCH)
}

fn read(id: Pid) -> Option<Process> {
    parse(&String::from_utf8_lossy(&std::fs::read(format!("/proc/{id}/stat")).ok()?))
}

/// Reads `ID (NAME) STATE PARENT GROUP ...`. The name may contain anything.
fn parse(stat: &str) -> Option<Process> {
    let fields: Vec<_> = stat.rsplit_once(") ")?.1.split(' ').collect();
    let &[state, parent, group, .., threads, _, started] = fields.first_chunk::<20>()?;
    let (id, parent, group) = (parse_pid(stat.split_once(' ')?.0)?, parse_pid(parent)?, parse_pid(group)?);
    // The state is that of the first thread.
    let is_zombie = state == "Z" && threads == "1";
    Some(Process { id, parent, group, started: started.parse().ok()?, is_zombie, is_marked: false })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_of_children_belong_to_the_family_and_other_groups_do_not() {
        let stats = [
            "10 (sh) S 5 10 5",
            "11 (a) b) S 10 10 5",
            "12 (timeout) S 11 12 5",
            "13 (setsid) S 12 13 13",
            "14 (joined the caller) S 10 4 5",
            "15 (stranger) S 5 15 5",
            "17 (daemon) S 1 16 16",
            "4 (caller) S 3 4 5",
        ];
        let mut processes = stats.map(|stat| parse(&format!("{stat}{}", " 1".repeat(16))).unwrap());
        for at in [0, 4, 6] {
            processes[at].is_marked = true;
        }
        let mut family = Family { groups: vec![processes[0].id], ..Family::default() };
        family.find_groups(&processes);
        assert_eq!(family.groups, [0, 6, 2, 3].map(|at| processes[at].group));
    }
}
