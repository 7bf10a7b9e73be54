//! A command and all its children.

use std::collections::BTreeSet;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};

/// The environment variable that lists the marks of all commands that a process descends from.
const MARKS: &str = "ROUNDTABLE_LOCK_MARKS";

/// The process group of a command, and the groups that its children have started, as `timeout`, shells and daemons do.
///
/// Only Linux shows the latter. A daemon has left its parent, and is known by the command's mark in its environment.
#[derive(Debug)]
pub(crate) struct Family {
    groups: Vec<Pid>,
    mark: String,
    /// Of the marks that begin with `mark`, only these count. Empty: all do.
    only: BTreeSet<Vec<u8>>,
}

/// Gives a command a new mark, which its children inherit.
pub(super) fn mark(command: &mut Command) -> String {
    let mark = format!("{:016x}", rand::random::<u64>());
    let mut marks = std::env::var_os(MARKS).unwrap_or_default();
    marks.push(format!("/{mark}"));
    command.env(MARKS, marks);
    mark
}

/// A process, as `/proc` describes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Process {
    id: Pid,
    parent: Pid,
    group: Pid,
    is_marked: bool,
}

impl Family {
    pub(crate) fn of(group: Pid, mark: &str) -> Self {
        Self::of_many(vec![group], mark, BTreeSet::new())
    }

    /// Several commands, for one search.
    pub(crate) fn of_many(groups: Vec<Pid>, mark: &str, only: BTreeSet<Vec<u8>>) -> Self {
        Self { groups, mark: mark.to_owned(), only }
    }

    /// Asks all of them to end.
    pub(crate) fn terminate(&mut self) {
        self.find_groups(&processes(&self.mark, &self.only));
        self.signal(Signal::TERM);
        // A stopped process ends only after it continues.
        self.signal(Signal::CONT);
    }

    pub(crate) fn kill(&mut self) {
        // Stop them at once, because the search takes time. Kill them only after it: it finds children through their
        // parents.
        self.signal(Signal::STOP);
        self.find_groups(&processes(&self.mark, &self.only));
        self.signal(Signal::KILL);
    }

    /// Also forgets the groups that have ended, whose ids may soon belong to others.
    pub(crate) fn is_gone(&mut self) -> bool {
        self.groups.retain(|group| test_kill_process_group(*group).is_ok());
        self.groups.is_empty()
    }

    fn signal(&self, signal: Signal) {
        for group in &self.groups {
            // An error means that the group has ended already.
            let _ = kill_process_group(*group, signal);
        }
    }

    fn find_groups(&mut self, processes: &[Process]) {
        for marked in processes.iter().filter(|process| process.is_marked) {
            let is_foreign = processes.iter().any(|leader| leader.id == marked.group && !leader.is_marked);
            if !is_foreign && !self.groups.contains(&marked.group) {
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

fn processes(mark: &str, only: &BTreeSet<Vec<u8>>) -> Vec<Process> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_str().is_some_and(|id| id.parse::<u32>().is_ok()))
        .filter_map(|entry| {
            let process = parse(&std::fs::read(entry.path().join("stat")).ok()?)?;
            let environment = std::fs::read(entry.path().join("environ")).unwrap_or_default();
            let found = memchr::memmem::find(&environment, mark.as_bytes());
            let found = found.and_then(|at| environment[at..].split(|byte| *byte == 0).next());
            Some(Process {
                is_marked: found.is_some_and(|it| only.is_empty() || only.contains(it)),
                ..process
            })
        })
        .collect()
}

/// Reads `ID (NAME) STATE PARENT GROUP ...`. The name may contain anything.
fn parse(stat: &[u8]) -> Option<Process> {
    let stat = String::from_utf8_lossy(stat);
    let pid = |text: &str| Pid::from_raw(text.parse().ok().filter(|id| *id > 0)?);
    let mut rest = stat.rsplit_once(") ")?.1.split(' ').skip(1);
    let (id, parent, group) = (pid(stat.split_once(' ')?.0)?, pid(rest.next()?)?, pid(rest.next()?)?);
    Some(Process { id, parent, group, is_marked: false })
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
        let mut processes = stats.map(|stat| parse(stat.as_bytes()).unwrap());
        for at in [0, 4, 6] {
            processes[at].is_marked = true;
        }
        let mut family = Family::of(processes[0].id, "");
        family.find_groups(&processes);
        assert_eq!(family.groups, [0, 6, 2, 3].map(|at| processes[at].group));
    }
}
