//! Marks show whose daemon a process is, where no parent does: beside other commands, or after this process was killed.
//!
//! A mark is 32 random hex digits, of which the commands of one watchdog share the first half. Children inherit it in
//! their environment. Servers that set their title overwrite that, so a part is also in the limit on file locks, which
//! Linux only passes on. `su -` erases both.

use std::ops::Range;

use rustix::process::Pid;

use crate::os::unix::procfs::{self, Process};

/// The length of either half.
pub(super) const HALF: usize = 16;
/// The digits that are in the limit: some of each half.
const IN_LIMIT: Range<usize> = 7..22;
/// The values of [`new_limit`]. No program needs that many file locks.
const RANDOM_LIMITS: Range<u64> = 1 << 59..1 << 60;

pub(super) fn new_half() -> String {
    format!("{:016x}", rand::random::<u64>())
}

/// A random limit on file locks, so that no other process has it.
pub(super) fn new_limit() -> u64 {
    rand::random_range(RANDOM_LIMITS)
}

/// Puts the mark into the limits of a command that has just started.
pub(super) fn set_limit(command: Pid, mark: &str) {
    if let Ok(limit) = u64::from_str_radix(&mark[IN_LIMIT], 16) {
        set_limit_on_locks(command, limit);
    }
}

/// This has no effect under a hard limit, or on another user's process.
#[cfg(target_os = "linux")]
pub(super) fn set_limit_on_locks(process: Pid, limit: u64) {
    use rustix::process::{Resource, Rlimit, prlimit};
    let _ = prlimit(Some(process), Resource::Locks, Rlimit { current: Some(limit), maximum: None });
}

#[cfg(not(target_os = "linux"))]
pub(super) fn set_limit_on_locks(_: Pid, _: u64) {}

/// Whether a process has this mark, or one with this first half.
pub(super) fn has(process: Process, mark: &str) -> bool {
    let digits = &mark[IN_LIMIT.start..IN_LIMIT.end.min(mark.len())];
    limit_on_locks(process.id).is_some_and(|limit| format!("{limit:015x}").starts_with(digits))
        || memchr::memmem::find(&procfs::file(process.id, "environ"), mark.as_bytes()).is_some()
}

/// `None`: the process has no such limit, or doesn't show it.
pub(super) fn limit_on_locks(process: Pid) -> Option<u64> {
    let limits = String::from_utf8(procfs::file(process, "limits")).ok()?;
    limits.split_once("Max file locks")?.1.split_whitespace().next()?.parse().ok()
}
