//! Keeps the descendants of this process's only command, as a *subreaper*: Linux makes their orphans our children.
//!
//! Unlike a mark, no program can erase that. Other systems have no subreapers.

use rustix::process::Pid;

/// Adopts orphans from now on. Returns whether the system can do that.
#[cfg(target_os = "linux")]
pub(super) fn adopt() -> bool {
    rustix::process::set_child_subreaper(Some(rustix::process::getpid())).is_ok()
}

/// Reaps the orphans that have exited. It stops at one of our `own` children, whose owner needs its status.
#[cfg(target_os = "linux")]
pub(super) fn reap(own: &[Option<Pid>]) {
    use nix::sys::wait::{Id, WaitPidFlag, waitid, waitpid};
    let peek = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    while let Some(exited) = waitid(Id::All, peek).ok().and_then(|status| status.pid()) {
        if own.contains(&Pid::from_raw(exited.as_raw())) || waitpid(exited, None).is_err() {
            return;
        }
    }
}

#[cfg(not(target_os = "linux"))]
pub(super) fn adopt() -> bool {
    false
}

#[cfg(not(target_os = "linux"))]
pub(super) fn reap(_: &[Option<Pid>]) {}
