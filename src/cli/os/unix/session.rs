//! The Unix session of this process. It tells a script that has started a node from cron, which hasn't.
//!
//! Sessions matter only beside a service, so on Linux. Elsewhere there is no `/proc`, and no session is known.

use super::procfs::{ids, session_of};
use roundtable_net::rendezvous::UnixSession;

/// The session of this process.
pub(crate) fn own() -> Option<UnixSession> {
    session_of("self")
}

/// Whether this process is in that session, and not in a later one with its id.
pub(crate) fn is_own(session: UnixSession) -> bool {
    // An id is not reused while a process has it. So one process that is old enough proves it, usually the leader.
    let is_proof = |it: UnixSession| it.id == session.id && it.seen_at <= session.seen_at;
    let all = || ids().into_iter().flatten().filter_map(session_of);
    own().is_some_and(|own| own.id == session.id)
        && (session_of(session.id).is_some_and(is_proof) || all().any(is_proof))
}

#[cfg(all(test, target_os = "linux"))]
#[test]
fn an_earlier_session_with_the_same_id_is_another_one() {
    let ours = own().unwrap();
    assert!(is_own(ours));
    assert!(!is_own(UnixSession { id: ours.id + 1, ..ours }));
    assert!(!is_own(UnixSession { seen_at: 0, ..ours }));
}
