//! A command and all its children.

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};

/// The process group of a command, and the groups that its children have started, as `timeout` and shells do.
///
/// Only Linux shows the latter. A daemon that has left both its group and its parent is not found.
#[derive(Debug)]
pub(super) struct Family(Vec<Pid>);

/// A process, as `/proc` describes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Process {
    id: Pid,
    parent: Pid,
    group: Pid,
}

impl Family {
    pub(super) fn of(group: Pid) -> Self {
        Self(vec![group])
    }

    /// Asks all of them to end.
    pub(super) fn terminate(&mut self) {
        self.find_groups(&processes());
        self.signal(Signal::TERM);
        // A stopped process ends only after it continues.
        self.signal(Signal::CONT);
    }

    pub(super) fn kill(&mut self) {
        // At once, because the search takes time; and while they exist, they lead to their children.
        self.signal(Signal::STOP);
        self.find_groups(&processes());
        self.signal(Signal::KILL);
    }

    pub(super) fn is_gone(&self) -> bool {
        self.0.iter().all(|group| test_kill_process_group(*group).is_err())
    }

    fn signal(&self, signal: Signal) {
        for group in &self.0 {
            // An error means that the group has ended already.
            let _ = kill_process_group(*group, signal);
        }
    }

    fn find_groups(&mut self, processes: &[Process]) {
        let mut next = 0;
        while let Some(group) = self.0.get(next).copied() {
            for parent in processes.iter().filter(|process| process.group == group) {
                for child in processes.iter().filter(|child| child.parent == parent.id) {
                    if child.group == child.id && !self.0.contains(&child.id) {
                        self.0.push(child.id);
                    }
                }
            }
            next += 1;
        }
    }
}

fn processes() -> Vec<Process> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| parse(&std::fs::read(entry.path().join("stat")).ok()?)).collect()
}

/// Reads `ID (NAME) STATE PARENT GROUP ...`. The name may contain anything.
fn parse(stat: &[u8]) -> Option<Process> {
    let stat = String::from_utf8_lossy(stat);
    let pid = |text: &str| Pid::from_raw(text.parse().ok().filter(|id| *id > 0)?);
    let mut rest = stat.rsplit_once(") ")?.1.split(' ').skip(1);
    Some(Process { id: pid(stat.split_once(' ')?.0)?, parent: pid(rest.next()?)?, group: pid(rest.next()?)? })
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
        ];
        let processes = stats.map(|stat| parse(stat.as_bytes()).unwrap());
        let mut family = Family::of(processes[0].id);
        family.find_groups(&processes);
        assert_eq!(family.0, [0, 2, 3].map(|at| processes[at].id));
    }
}
