//! Marks show whose daemon a process is, where no parent does: beside other commands, or after this process was killed.
//!
//! A mark is 32 random hex digits, of which the commands of one watchdog share the first half. Children inherit it in
//! their environment. Servers that set their title overwrite that, so a part is also in the limit on file locks, which
//! Linux only passes on. `su -` erases both.

use std::ops::Range;

use crate::os::unix::procfs::Process;

/// The length of either half.
pub(super) const HALF: usize = 16;
/// The digits that are in the limit: some of each half.
const IN_LIMIT: Range<usize> = 7..22;

pub(super) fn new_half() -> String {
    format!("{:016x}", rand::random::<u64>())
}

/// Puts the mark into the limits of a command that has just started.
#[cfg(target_os = "linux")]
pub(super) fn set_limit(command: rustix::process::Pid, mark: &str) {
    use rustix::process::{Resource, Rlimit, prlimit};
    let current = u64::from_str_radix(&mark[IN_LIMIT], 16).ok();
    // Under a hard limit, only the environment has the mark.
    let _ = prlimit(Some(command), Resource::Locks, Rlimit { current, maximum: None });
}

/// Whether a process has this mark, or one with this first half.
pub(super) fn has(process: Process, mark: &str) -> bool {
    let digits = &mark[IN_LIMIT.start..IN_LIMIT.end.min(mark.len())];
    limit_on_locks(process).is_some_and(|limit| format!("{limit:015x}").starts_with(digits))
        || memchr::memmem::find(&process.file("environ"), mark.as_bytes()).is_some()
}

fn limit_on_locks(process: Process) -> Option<u64> {
    let limits = String::from_utf8(process.file("limits")).ok()?;
    limits.split_once("Max file locks")?.1.split_whitespace().next()?.parse().ok()
}
