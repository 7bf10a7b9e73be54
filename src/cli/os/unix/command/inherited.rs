//! The processes that the caller has left to this one, as a script does with `service & exec roundtable lock ...`.
//!
//! This process adopts their orphans along with those of its command, and must not end them with the command. The
//! command's mark can't tell the two kinds apart, because a daemon of the command may have erased it. So the caller's
//! processes get a mark of their own, in the limit on file locks. An orphan with neither mark counts as the command's,
//! because it might otherwise run without the lock.

use std::collections::HashSet;

use rustix::process::getpid;

use super::{marks, orphans};
use crate::os::unix::processes;
use crate::os::unix::procfs::Process;

/// The descendants that this process had before its command, and how to recognise their later ones.
#[derive(Debug, Default)]
pub(super) struct Inherited {
    processes: Vec<Process>,
    /// The limits on file locks that they pass on.
    limits: HashSet<u64>,
}

impl Inherited {
    /// Marks all descendants of this process. Call it before this process starts a child or adopts orphans.
    pub(super) fn mark() -> Self {
        let mut inherited = Self::default();
        if !cfg!(target_os = "linux") || !orphans::has_child() {
            return inherited;
        }
        let new_limit = marks::new_limit();
        let mut parents = vec![getpid()];
        // A process is marked before its children are listed, so a child that is not in the list inherits the mark.
        while let Some(parent) = parents.pop() {
            for child in processes::below([parent]).iter().filter(|it| it.parent == parent) {
                // A process with a limit keeps it, because that may be the mark of another lock's command.
                inherited.limits.insert(marks::limit_on_locks(child.id).unwrap_or_else(|| {
                    marks::set_limit_on_locks(child.id, new_limit);
                    new_limit
                }));
                inherited.processes.push(*child);
                parents.push(child.id);
            }
        }
        inherited
    }

    /// Whether a child of this process comes from the caller, and not from the command with this mark.
    pub(super) fn includes(&self, child: Process, mark: &str) -> bool {
        let has_limit = marks::limit_on_locks(child.id).is_some_and(|limit| self.limits.contains(&limit));
        self.processes.iter().any(|process| process.is(child)) || has_limit && !marks::has(child, mark)
    }
}
