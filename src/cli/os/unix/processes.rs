//! The processes of this machine and their descent: from `procfs` on Linux, and from `ps` on other systems.

use std::collections::{HashMap, HashSet};
use std::process::{Command, Stdio};
use std::sync::Arc;

use rustix::process::{Pid, getpid};

use super::procfs::{self, Process, parse_pid};

/// The group of this process. `None`: it has no id in this PID namespace, as after `nsenter`.
pub(super) fn own_group() -> Option<Pid> {
    Pid::from_raw(nix::unistd::getpgrp().as_raw())
}

/// The process with this id. If `/proc` doesn't show it, its parent is unknown, and this process stands in for that.
pub(super) fn read(id: Pid) -> Option<Process> {
    Process::read(id).or_else(|| Process::hidden(id, getpid()))
}

/// A process as it is now. `None`: it is gone, and its id may belong to another one.
///
/// A hidden process has no start time that tells it from a stranger with its id, so it counts only within this session.
/// In another session, it is tracked by its group.
pub(super) fn again(known: Process) -> Option<Process> {
    let now = Process::read(known.id).or_else(|| Process::hidden(known.id, known.parent))?;
    let is_hidden = cfg!(target_os = "linux") && known.started.and(now.started).is_none();
    (now.is(known) && (!is_hidden || is_in_this_session(now.id))).then_some(now)
}

pub(super) fn is_in_this_session(id: Pid) -> bool {
    use nix::unistd::{self, getsid};
    getsid(Some(unistd::Pid::from_raw(id.as_raw_pid()))) == getsid(None)
}

/// Whether the descendants of a process can be found.
pub(super) fn are_listed() -> bool {
    !cfg!(target_os = "linux")
        || procfs::own_program().is_some() && (procfs::shows_children() || !procfs::may_hide())
}

pub(super) fn all() -> Arc<[Process]> {
    if cfg!(target_os = "linux") { procfs::processes() } else { listed_by_ps().into() }
}

/// Whether each process lists its children. A hidden one doesn't, but they show their parent.
pub(super) fn lists_children() -> bool {
    procfs::shows_children() && !procfs::may_hide()
}

/// A list with at least the descendants of these processes. Most kernels of Linux give it without reading all others.
pub(super) fn below(roots: impl IntoIterator<Item = Pid>) -> Arc<[Process]> {
    if !lists_children() {
        return all();
    }
    let mut parents: Vec<Pid> = roots.into_iter().collect();
    let mut seen: HashSet<Pid> = parents.iter().copied().collect();
    let mut found = Vec::new();
    while let Some(parent) = parents.pop() {
        for child in procfs::children(parent).filter(|child| seen.insert(*child)) {
            found.extend(Process::read(child));
            parents.push(child);
        }
    }
    found.into()
}

/// The `roots` and their descendants among these `processes`, each once. Parents come before their children.
pub(super) fn with_descendants(mut roots: Vec<Process>, processes: &[Process]) -> Vec<Process> {
    let mut children: HashMap<Pid, Vec<Process>> = HashMap::new();
    for process in processes {
        children.entry(process.parent).or_default().push(*process);
    }
    let mut next = 0;
    while let Some(parent) = roots.get(next) {
        let found = children.remove(&parent.id);
        roots.extend(found.into_iter().flatten());
        next += 1;
    }
    let mut seen = HashSet::new();
    roots.retain(|process| seen.insert(process.id));
    roots
}

fn listed_by_ps() -> Vec<Process> {
    let parse = |line: &str| {
        let mut words = line.split_whitespace();
        let mut id = || parse_pid(words.next()?);
        let (id, parent, group) = (id()?, id()?, id()?);
        Some(Process { id, parent, group, started: None, is_zombie: words.next()?.starts_with('Z') })
    };
    let mut ps = Command::new("/bin/ps");
    ps.args(["-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat="]).stdin(Stdio::null());
    let listed = ps.output().map_or_default(|output| output.stdout);
    String::from_utf8_lossy(&listed).lines().filter_map(parse).collect()
}

#[cfg(test)]
#[test]
fn each_list_shows_the_descendants_of_a_process_and_no_sibling() {
    use std::io::BufRead as _;
    use std::os::unix::process::CommandExt as _;

    let start = || {
        let mut shell = Command::new("sh");
        shell.args(["-c", "exec 3<&0; cat <&3 & echo $!; wait"]).process_group(0);
        shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()
    };
    let (mut shell, mut sibling) = (start(), start());
    let line = std::io::BufReader::new(shell.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
    let (parent, child) = (Pid::from_child(&shell), parse_pid(&line).unwrap());
    let of_ps = std::path::Path::new("/bin/ps").exists().then(|| listed_by_ps().into());
    for list in [all(), below([getpid()])].into_iter().chain(of_ps) {
        let found = with_descendants(vec![read(parent).unwrap()], &list);
        assert_eq!(found.iter().map(|process| process.id).collect::<Vec<_>>(), [parent, child]);
    }
    assert!(shell.wait().unwrap().success() && sibling.wait().unwrap().success());
}
