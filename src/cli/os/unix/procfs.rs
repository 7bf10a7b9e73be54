//! What Linux shows in `/proc`, above all the processes of this machine. Other systems show nothing.
//!
//! With the mount option `hidepid`, `/proc` also hides a user's own setuid programs, although the user may signal them. A
//! *hidden* process still appears among the children of a visible parent, and the kernel still tells its group.

use std::collections::HashSet;
use std::fmt::Display;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock, Mutex};

use rustix::process::{Pid, WaitId, WaitIdOptions, getpid, waitid};

use roundtable_core::sync::lock;
use roundtable_core::time::{Clock, Timestamp};

/// The last list of all processes, and when it was begun.
static LISTED: Mutex<Option<(Timestamp, Arc<[Process]>)>> = Mutex::new(None);
/// Whether `/proc` is mounted with `hidepid`.
static MAY_HIDE: LazyLock<bool> = LazyLock::new(|| {
    let mounts = fs::read("/proc/self/mounts").unwrap_or_default();
    String::from_utf8_lossy(&mounts).lines().any(|it| it.contains(" /proc proc ") && it.contains("hidepid="))
});

/// A process whose parent and group are in this namespace. The first process of a container is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) id: Pid,
    pub(crate) parent: Pid,
    pub(crate) group: Pid,
    /// In clock ticks since the boot. `None`: `/proc` doesn't show the process.
    pub(crate) started: Option<u64>,
    /// It has ended, but its parent has not noticed. In a container, that may never happen.
    pub(crate) is_zombie: bool,
}

impl Process {
    pub(crate) fn read(id: Pid) -> Option<Self> {
        Self::parse(&read_stat(id)?)
    }

    /// A child of `parent` that `/proc` doesn't show. It is known to be a zombie only if it is a child of this process.
    pub(super) fn hidden(id: Pid, parent: Pid) -> Option<Self> {
        let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let is_zombie = matches!(waitid(WaitId::Pid(id), peek), Ok(Some(_)));
        Some(Self { id, parent, group: group_of(id)?, started: None, is_zombie })
    }

    /// Reads the text of a file `stat`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let stat = Stat::split(text)?;
        Some(Self {
            id: parse_pid(stat.id)?,
            parent: parse_pid(stat.parent)?,
            group: parse_pid(stat.group)?,
            started: Some(stat.started.parse().ok()?),
            // The state is the first thread's.
            is_zombie: stat.state == "Z" && stat.threads == "1",
        })
    }

    /// Whether both describe one process, perhaps at different times. It may have been hidden at one of them.
    pub(crate) fn is(self, other: Self) -> bool {
        self.id == other.id && self.started.zip(other.started).is_none_or(|(ours, theirs)| ours == theirs)
    }
}

/// One of the files of a process; empty if that can't be read.
pub(super) fn file(process: Pid, name: &str) -> Vec<u8> {
    fs::read(format!("/proc/{process}/{name}")).unwrap_or_default()
}

/// Some fields of a file `stat`. The id of a process in another namespace is 0 there.
struct Stat<'a> {
    id: &'a str,
    state: &'a str,
    parent: &'a str,
    group: &'a str,
    threads: &'a str,
    started: &'a str,
}

impl<'a> Stat<'a> {
    /// Splits `ID (NAME) STATE PARENT GROUP SESSION ...`. The name may contain anything.
    fn split(text: &'a str) -> Option<Self> {
        let fields: Vec<_> = text.rsplit_once(") ")?.1.split(' ').collect();
        let &[state, parent, group, .., threads, _, started] = fields.first_chunk::<20>()?;
        Some(Self { id: text.split_once(' ')?.0, state, parent, group, threads, started })
    }
}

fn read_stat(process: impl Display) -> Option<String> {
    Some(String::from_utf8_lossy(&fs::read(format!("/proc/{process}/stat")).ok()?).into_owned())
}

/// The group of a process, also of a hidden one. `rustix` has no value for the group 0, which a process of a container
/// may have.
pub(super) fn group_of(id: Pid) -> Option<Pid> {
    Pid::from_raw(nix::unistd::getpgid(Some(nix::unistd::Pid::from_raw(id.as_raw_pid()))).ok()?.as_raw())
}

pub(crate) fn parse_pid(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok().filter(|id| *id > 0)?)
}

/// The ids of all processes. `None`: this system doesn't show them.
pub(crate) fn ids() -> Option<impl Iterator<Item = Pid>> {
    Some(fs::read_dir("/proc").ok()?.filter_map(|entry| parse_pid(entry.ok()?.file_name().to_str()?)))
}

/// Lists all visible processes and their hidden children. Threads that ask at the same time share a list that was begun
/// after their calls.
pub(crate) fn processes() -> Arc<[Process]> {
    let asked = Clock.now();
    let mut listed = lock(&LISTED);
    listed.take_if(|(begun, _)| *begun <= asked);
    let (_, all) = listed.get_or_insert_with(|| (Clock.now(), list().into()));
    Arc::clone(all)
}

fn list() -> Vec<Process> {
    let mut all: Vec<_> = ids().into_iter().flatten().filter_map(Process::read).collect();
    if may_hide() {
        let visible: HashSet<_> = all.iter().map(|process| process.id).collect();
        // This process is not in the list if it is the first of a container.
        for parent in visible.union(&HashSet::from([getpid()])) {
            let others = children(*parent).filter(|child| !visible.contains(child));
            all.extend(
                others.filter_map(|child| Process::read(child).or_else(|| Process::hidden(child, *parent))),
            );
        }
    }
    all
}

/// Whether `/proc` may hide processes.
pub(super) fn may_hide() -> bool {
    *MAY_HIDE
}

/// Whether the kernel has the files for [`children`].
pub(super) fn shows_children() -> bool {
    fs::exists("/proc/thread-self/children").unwrap_or(false)
}

/// The children of all threads of a process. One may be missed while another exits.
pub(super) fn children(process: Pid) -> impl Iterator<Item = Pid> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let lists = threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    lists.flat_map(|list| list.split(' ').filter_map(parse_pid).collect::<Vec<_>>())
}

/// The link to a file that a process has open.
pub(crate) fn open_file(process: Pid, descriptor: u8) -> PathBuf {
    format!("/proc/{process}/fd/{descriptor}").into()
}

/// The running program. This path works after an upgrade has replaced the program's file.
pub(crate) fn own_program() -> Option<PathBuf> {
    Some(PathBuf::from("/proc/self/exe")).filter(|path| path.exists())
}

/// The host's name, with a line end.
pub(super) fn host_name() -> Option<String> {
    fs::read_to_string("/proc/sys/kernel/hostname").ok()
}
