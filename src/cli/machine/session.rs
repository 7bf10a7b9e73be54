//! The Unix session of this process. It tells a script that has started a node from cron, which hasn't.
//!
//! Sessions matter only beside a service, so on Linux. Elsewhere there is no `/proc`, and no session is known.

use std::fs;
use std::path::Path;

use roundtable_client::connection::rendezvous::UnixSession;

/// The session of this process.
pub(crate) fn own() -> Option<UnixSession> {
    of_process("/proc/self")
}

/// Whether this process is in that session, and not in a later one with its id.
pub(crate) fn is_own(session: UnixSession) -> bool {
    // An id is not reused while a process has it. So one process that is old enough proves it, usually the leader.
    let is_proof = |it: UnixSession| it.id == session.id && it.seen_at <= session.seen_at;
    let all = || fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|it| of_process(it.path()));
    own().is_some_and(|own| own.id == session.id)
        && (of_process(format!("/proc/{}", session.id)).is_some_and(is_proof) || all().any(is_proof))
}

/// The session of the process with this directory, as seen at the start of that process.
fn of_process(directory: impl AsRef<Path>) -> Option<UnixSession> {
    let stat = fs::read(directory.as_ref().join("stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The name, in parentheses, may contain anything.
    let fields: Vec<_> = stat.rsplit_once(") ")?.1.split(' ').collect();
    let [_state, _parent, _group, id, .., started] = fields.first_chunk::<20>()?;
    Some(UnixSession { id: id.parse().ok()?, seen_at: started.parse().ok()? })
}

#[cfg(all(test, target_os = "linux"))]
#[test]
fn an_earlier_session_with_the_same_id_is_another_one() {
    let ours = own().unwrap();
    assert!(is_own(ours));
    assert!(!is_own(UnixSession { id: ours.id + 1, ..ours }));
    assert!(!is_own(UnixSession { seen_at: 0, ..ours }));
}
