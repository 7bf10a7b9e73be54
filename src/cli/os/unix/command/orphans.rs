//! Keeps the descendants of this process's only command, as a *subreaper*: Linux makes their orphans our children.
//!
//! Unlike a mark, no program can erase that. Other systems have no subreapers.
//!
//! The first process of a container gets all orphans without asking, and must reap them too.

use std::io;

use rustix::process::{Pid, WaitId, WaitIdOptions, getpid};
use tokio::signal::unix::{SignalKind, signal};

pub(super) fn is_first_process() -> bool {
    getpid().is_init()
}

/// Reaps every child that exits, if this is the first process. Only for a time in which it has no child of its own.
pub(crate) async fn reap_as_first_process() -> io::Result<()> {
    if is_first_process() {
        let mut exits = signal(SignalKind::child())?;
        reap(&[]);
        while exits.recv().await.is_some() {
            reap(&[]);
        }
    }
    Ok(())
}

/// Whether this process has a child. One that a shell has started before its `exec` is the caller's.
pub(super) fn has_child() -> bool {
    let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    rustix::process::waitid(WaitId::All, peek).is_ok()
}

/// Adopts orphans from now on. Returns whether the system can do that.
#[cfg(target_os = "linux")]
pub(super) fn adopt() -> bool {
    rustix::process::set_child_subreaper(Some(getpid())).is_ok()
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
