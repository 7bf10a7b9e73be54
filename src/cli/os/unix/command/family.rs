//! A command and all its children.

use std::collections::HashSet;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpid, kill_process_group, test_kill_process_group};

use super::inherited::Inherited;
use super::shared_group::SharedGroup;
use super::{Watchdog, marks};
use crate::os::unix::processes::{self, own_group};
use crate::os::unix::procfs::{self, Process};
use roundtable_core::sync::lock;
use roundtable_core::time::{Clock, Timestamp};

/// Most processes that a message names.
const MAX_NAMED: usize = 5;
/// Most searches of one kill, while each finds processes that were started since the one before.
const MAX_KILL_SEARCHES: usize = 100;

/// How a family knows its *daemons*: the processes that have left both its groups and their parents.
#[derive(Debug, Clone, Default)]
pub(super) enum Daemons {
    /// They don't belong to it.
    #[default]
    Spared,
    /// They have this mark, or one that begins with it. While the `adopter` lives, its children include the orphans.
    Marked { mark: String, adopter: Option<Pid> },
    /// They are children of this process, other than this watchdog and the caller's processes.
    Adopted { watchdog: Arc<Watchdog>, inherited: Arc<Inherited>, mark: String },
}

/// The process group of a command, and the groups that its children have started, as `timeout`, shells and daemons do.
/// Only Linux shows the latter. A command on a terminal has a part of its caller's group instead of its own.
#[derive(Debug, Clone, Default)]
pub(super) struct Family {
    groups: Vec<Pid>,
    /// Invariant: its id is not among the `groups`.
    pub(super) shared: Option<SharedGroup>,
    pub(super) daemons: Daemons,
    /// None of its processes has started before this.
    since: u64,
    /// Its processes at the last search.
    known: Vec<Process>,
    /// The groups that have had SIGTERM. Many servers take a second one as an order to drop their work.
    terminated: Vec<Pid>,
    /// The groups that have ended, whose ids may belong to others by now. Clones share it, since only one of them searches.
    ended: Arc<Mutex<HashSet<Pid>>>,
}

impl Family {
    /// These groups and their descendants, none of which is older than the process `oldest`.
    pub(super) fn new(groups: Vec<Pid>, daemons: Daemons, oldest: Option<Pid>) -> Self {
        let since = oldest.and_then(|id| Process::read(id)?.started).unwrap_or(0);
        Self { groups, daemons, since, ..Self::default() }
    }

    /// Signals the command's group, as a terminal would. Of the caller's group, only the command's part gets the signal,
    /// unless the terminal has sent it already.
    pub(super) fn pass_on(&mut self, signal: Signal, command: Pid, is_typed: bool) {
        self.search_nearby();
        self.groups.retain(|group| !lock(&self.ended).contains(group));
        let mut groups = self.groups.clone();
        if let Some(shared) = &mut self.shared {
            // The command may have left the caller's group, as `timeout` and interactive shells do.
            groups.extend(shared.running().any(|process| process.group == command).then_some(command));
            if !is_typed {
                shared.pass_on(signal);
            }
        }
        send(signal, &groups);
        if signal == Signal::TERM {
            self.terminated = groups;
        }
    }

    /// Asks all of them to end, unless it is time to kill them.
    pub(super) fn terminate(&mut self, kill_at: Timestamp) {
        self.groups.retain(|group| !lock(&self.ended).contains(group));
        // The search may outlast the lease, so the known groups do no work meanwhile. SIGTERM would not serve: a parent
        // that has ended no longer shows its children.
        send(Signal::STOP, &self.groups);
        self.search_or_kill_at(kill_at);
        // The parents come first, so that no script starts its next step.
        if let Some(shared) = &self.shared {
            shared.terminate(&self.groups);
        }
        send(Signal::TERM, self.groups.iter().filter(|group| !self.terminated.contains(group)));
        if Clock.now() < kill_at {
            send(Signal::CONT, &self.groups);
            if let Some(shared) = &self.shared {
                shared.resume(&self.groups);
            }
        }
    }

    /// Searches. The processes in the caller's group can't be stopped meanwhile, so a thread keeps their deadline.
    fn search_or_kill_at(&mut self, kill_at: Timestamp) {
        if self.shared.is_none() {
            return self.search();
        }
        self.search_nearby();
        let mut known = self.clone();
        let (searching, searched) = mpsc::sync_channel::<()>(0);
        let keeper = std::thread::Builder::new().spawn(move || {
            if searched.recv_timeout(kill_at.since(Clock.now())) == Err(RecvTimeoutError::Timeout) {
                known.kill_at_once();
            }
        });
        if keeper.is_err() {
            self.kill_at_once();
        }
        self.search();
        // They may have started others meanwhile.
        self.search_nearby();
        drop(searching);
    }

    pub(super) fn kill(&mut self) {
        // The search takes time, so the known processes don't wait for it.
        self.kill_at_once();
        for _ in 0..MAX_KILL_SEARCHES {
            self.search();
            if !self.kill_known() {
                break;
            }
        }
    }

    /// [`kill_known`](Self::kill_known), for a deadline. On a busy machine, even its short searches can outlast a lease.
    fn kill_at_once(&mut self) {
        if let Some(shared) = &mut self.shared {
            shared.kill_by_descent();
        }
        self.kill_known();
    }

    /// Kills what takes no long search. Returns whether a process may have escaped by starting another.
    fn kill_known(&mut self) -> bool {
        // A process may start another between a search and its signal.
        let rounds_with_new = (0..MAX_KILL_SEARCHES).take_while(|_| {
            self.search_nearby();
            let has_new = self.shared.as_mut().is_some_and(SharedGroup::kill);
            send(Signal::KILL, &self.groups);
            has_new
        });
        rounds_with_new.count() > 0
    }

    /// Whether all have ended after [`terminate`](Self::terminate). If `is_late`, kills them first.
    pub(super) fn is_gone_or_kill(&mut self, is_late: bool) -> bool {
        if !self.is_gone() {
            self.keep_groups(exists);
            if is_late {
                self.kill();
            } else if self.running().next().is_none() {
                // They may have started others meanwhile.
                self.search();
            }
        }
        self.is_gone()
    }

    fn is_gone(&self) -> bool {
        self.groups.is_empty() && self.shared.as_ref().is_none_or(|shared| shared.members().is_empty())
    }

    /// Whether one of its processes runs in the caller's group.
    pub(super) fn runs_in_shared_group(&mut self) -> bool {
        self.search_nearby();
        self.shared.as_ref().is_some_and(|shared| shared.running().any(|process| process.group == shared.id))
    }

    /// Whether one of its processes runs in a group that the command has started within its caller's session.
    pub(super) fn runs_in_group_of(&mut self, command: Pid) -> bool {
        self.search_nearby();
        let mut members = self.shared.iter().flat_map(SharedGroup::running);
        members.any(|process| process.group == command && processes::is_in_this_session(process.id))
    }

    /// [`names`](Self::names) after a new search. Where the system shows no processes, it names their groups.
    pub(super) fn search_names(&mut self) -> Vec<String> {
        self.search();
        let unseen = self.groups.iter().filter(|_| self.known.is_empty());
        self.names().into_iter().chain(unseen.map(|group| format!("the process group {group}"))).collect()
    }

    /// The names and ids of some that still run.
    pub(super) fn names(&self) -> Vec<String> {
        let name = |it: Process| match String::from_utf8_lossy(procfs::file(it.id, "comm").trim_ascii()) {
            name if name.is_empty() => format!("process {}", it.id),
            name => format!("{} ({})", name.escape_debug(), it.id),
        };
        self.running().take(MAX_NAMED).map(name).collect()
    }

    fn running(&self) -> impl Iterator<Item = Process> {
        let present = self.known.iter().filter_map(|known| Process::read(known.id));
        let others = self.shared.iter().flat_map(SharedGroup::running);
        present
            .filter(|process| !process.is_zombie && self.groups.contains(&process.group))
            .chain(others.filter(|process| !self.groups.contains(&process.group)))
    }

    /// Updates the command's part of the caller's group by descent alone, which is fast.
    pub(super) fn search_nearby(&mut self) {
        let Some(shared) = &self.shared else { return };
        let adopter = match self.daemons {
            Daemons::Spared => None,
            Daemons::Marked { adopter, .. } => adopter,
            Daemons::Adopted { .. } => Some(getpid()),
        };
        let nearby = processes::below(shared.running().map(|process| process.id).chain(adopter));
        self.find_shared(&nearby);
    }

    /// Returns the daemons among these processes, and the members of the shared group.
    fn find_shared(&mut self, processes: &[Process]) -> Vec<Process> {
        let Some(mut shared) = self.shared.take() else {
            return processes.iter().copied().filter(|process| self.is_daemon(*process)).collect();
        };
        shared.find(processes, |process| self.is_daemon(process));
        self.shared.insert(shared).members().to_vec()
    }

    /// Finds new groups, and forgets those that have ended, whose ids may soon belong to others.
    fn search(&mut self) {
        let all = if self.shared.is_some() { processes::all() } else { procfs::processes() };
        let found = self.find_shared(&all);
        self.find_groups(&all, &found);
        self.keep_groups(|group| {
            let are_zombies = all.iter().filter(|it| it.group == group).map(|it| it.is_zombie).min();
            are_zombies != Some(true) && exists(group)
        });
        self.known = all.iter().copied().filter(|process| self.groups.contains(&process.group)).collect();
    }

    fn keep_groups(&mut self, runs: impl Fn(Pid) -> bool) {
        let ended: Vec<_> = self.groups.extract_if(.., |group| !runs(*group)).collect();
        lock(&self.ended).extend(ended);
    }

    fn is_daemon(&self, process: Process) -> bool {
        match &self.daemons {
            _ if process.started.is_some_and(|started| started < self.since) => false,
            Daemons::Spared => false,
            Daemons::Marked { mark, .. } => marks::has(process, mark),
            Daemons::Adopted { watchdog, inherited, mark } => {
                process.parent == getpid()
                    && watchdog.id() != Some(process.id)
                    && !inherited.includes(process, mark)
            }
        }
    }

    fn find_groups(&mut self, processes: &[Process], daemons: &[Process]) {
        for daemon in daemons {
            self.add_group_of(daemon, processes);
        }
        let mut next = 0;
        while let Some(group) = self.groups.get(next).copied() {
            for parent in processes.iter().filter(|process| process.group == group) {
                for child in processes.iter().filter(|child| child.parent == parent.id) {
                    self.add_group_of(child, processes);
                }
            }
            next += 1;
        }
    }

    /// Adds the group of one of its processes, unless another process leads it, which may be a stranger.
    fn add_group_of(&mut self, own: &Process, processes: &[Process]) {
        let is_other_leader = |it: &Process| it.id == own.group && it.id != own.id && !it.is_zombie;
        if !self.groups.contains(&own.group)
            && Some(own.group) != own_group()
            && self.shared.as_ref().is_none_or(|shared| shared.id != own.group)
            && !processes.iter().any(is_other_leader)
        {
            self.groups.push(own.group);
        }
    }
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
            "19 (adopted by a child) S 13 18 18",
        ];
        let processes = stats.map(|stat| Process::parse(&format!("{stat}{}", " 1".repeat(16))).unwrap());
        let mut family = Family { groups: vec![processes[0].id], ..Family::default() };
        family.find_groups(&processes, &[0, 4, 6].map(|at| processes[at]));
        assert_eq!(family.groups, [0, 6, 2, 3, 8].map(|at| processes[at].group));
    }
}
