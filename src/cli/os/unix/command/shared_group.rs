//! The processes of a command that runs in its caller's process group, and so shares the caller's terminal.
//!
//! No signal may go to that group, so each process is signalled by itself. None gets SIGSTOP: if the caller exited at that
//! moment, the kernel would send SIGHUP to the whole group.

use std::collections::{HashMap, HashSet};
use std::fs::File;

use rustix::process::{Pid, Signal, kill_process};

use crate::os::unix::processes::{self, own_group};
use crate::os::unix::procfs::{self, Process};

/// The group of this process, if it has a terminal, and if a command's processes can be told from others in it.
pub(super) fn on_terminal() -> Option<Pid> {
    own_group().filter(|_| processes::are_listed() && File::open("/dev/tty").is_ok())
}

/// A command's part of its caller's group.
#[derive(Debug, Clone)]
pub(super) struct SharedGroup {
    pub(super) id: Pid,
    /// The command and its descendants at the last search. They may have other groups too.
    members: Vec<Process>,
    /// Those that have had SIGTERM.
    terminated: HashSet<Pid>,
    killed: HashSet<Pid>,
}

impl SharedGroup {
    pub(super) fn new(id: Pid) -> Self {
        Self { id, members: Vec::new(), terminated: HashSet::new(), killed: HashSet::new() }
    }

    /// Takes in the command that has just started. Only the first call counts: later, its id may belong to another process.
    pub(super) fn begin_with(&mut self, command: Pid) {
        if self.members.is_empty() {
            self.members.extend(processes::read(command));
        }
    }

    pub(super) fn members(&self) -> &[Process] {
        &self.members
    }

    /// The members that still run, as they are now.
    pub(super) fn running(&self) -> impl Iterator<Item = Process> {
        self.members.iter().copied().filter_map(processes::again).filter(|process| !process.is_zombie)
    }

    /// Forgets the members that have exited. Adds the daemons, and the descendants of all among these `processes`.
    pub(super) fn find(&mut self, processes: &[Process], is_daemon: impl Fn(Process) -> bool) {
        let known: HashMap<_, _> = self.members.iter().map(|member| (member.id, *member)).collect();
        // A parent that has just exited may still have its children in the list.
        let listed =
            processes.iter().copied().filter(|it| known.get(&it.id).is_some_and(|member| member.is(*it)));
        let mut found = processes::with_descendants(self.running().chain(listed).collect(), processes);
        // It takes reads of `/proc` to recognise a daemon, so only the remaining processes are examined.
        let ids: HashSet<_> = found.iter().map(|process| process.id).collect();
        found.extend(processes.iter().filter(|it| !ids.contains(&it.id) && is_daemon(**it)));
        self.members = processes::with_descendants(found, processes);
        self.members.retain(|process| !process.is_zombie);
    }

    /// Signals the members in the caller's group.
    pub(super) fn pass_on(&mut self, signal: Signal) {
        let sharers: Vec<_> = self.running().filter(|it| it.group == self.id).map(|it| it.id).collect();
        send(signal, &sharers);
        if signal == Signal::TERM {
            self.terminated.extend(sharers);
        }
    }

    /// Sends SIGTERM to the members outside these `groups`. Spares those that have had it, and their children, which may
    /// be cleaning up for them.
    pub(super) fn terminate(&self, groups: &[Pid]) {
        let sharers: Vec<_> = self.members.iter().copied().filter(|it| it.group == self.id).collect();
        let asked = sharers.iter().copied().filter(|it| self.terminated.contains(&it.id)).collect();
        let spared: HashSet<_> =
            processes::with_descendants(asked, &sharers).iter().map(|it| it.id).collect();
        send(Signal::TERM, self.outside(groups).iter().filter(|id| !spared.contains(id)));
    }

    /// Lets the members outside these `groups` continue, as after Ctrl-Z.
    pub(super) fn resume(&self, groups: &[Pid]) {
        send(Signal::CONT, &self.outside(groups));
    }

    /// Kills the members and their descendants without a search, each just after listing its children. So a parent has
    /// almost no time to start another one. Does nothing where the system can't list the children of one process.
    pub(super) fn kill_by_descent(&mut self) {
        if !processes::lists_children() {
            return;
        }
        let mut seen: HashSet<_> = self.members.iter().map(|member| member.id).collect();
        let mut next = 0;
        while let Some(member) = self.members.get(next).copied() {
            if processes::again(member).is_some() {
                let children: Vec<_> = procfs::children(member.id).filter(|it| seen.insert(*it)).collect();
                send(Signal::KILL, [&member.id]);
                self.members.extend(children.into_iter().filter_map(Process::read));
            }
            next += 1;
        }
    }

    /// Kills all members. Returns whether one of them was new, and so may have started others since the last search.
    pub(super) fn kill(&mut self) -> bool {
        send(Signal::KILL, &self.outside(&[]));
        let before = self.killed.len();
        self.killed.extend(self.members.iter().map(|process| process.id));
        self.killed.len() > before
    }

    fn outside(&self, groups: &[Pid]) -> Vec<Pid> {
        self.running().filter(|process| !groups.contains(&process.group)).map(|process| process.id).collect()
    }
}

fn send<'a>(signal: Signal, processes: impl IntoIterator<Item = &'a Pid>) {
    for process in processes {
        // An error means that it has just exited, or belongs to another user.
        let _ = kill_process(*process, signal);
    }
}

#[cfg(test)]
#[test]
fn a_member_stays_known_after_its_parent_has_exited() {
    use std::io::BufRead as _;
    use std::process::{Command, Stdio};

    let mut shell = Command::new("sh");
    shell.args(["-c", "exec 3<&0; cat <&3 & echo $!; wait"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut shell = shell.spawn().unwrap();
    let _input = shell.stdin.take();
    let line = std::io::BufReader::new(shell.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
    let parent = Pid::from_child(&shell);
    let mut shared = SharedGroup::new(own_group().unwrap_or(parent));
    shared.begin_with(parent);
    shared.find(&processes::all(), |_| false);
    shell.kill().unwrap();
    shell.wait().unwrap();
    shared.find(&processes::all(), |_| false);
    assert_eq!(shared.running().map(|process| process.id.to_string()).collect::<Vec<_>>(), [line]);
}
