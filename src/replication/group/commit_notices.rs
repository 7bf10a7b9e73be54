//! Tells followers of a higher commit index.
//!
//! A separate message for each commit would double the number of messages. So without further entries, followers apply a
//! tick later.

use super::replicas::Replicas;
use super::{GroupContext, RawRaft};
use roundtable_core::id::ReplicaId;
use roundtable_core::invariant::{Checked, ensure};

/// What a leader has told its followers.
#[derive(Debug, Default)]
pub(super) struct CommitNotices {
    /// The commit index when followers were last told.
    sent: u64,
    /// The part of `sent` that all linked followers had: a follower cannot commit more than its log has.
    // Invariant: sent_to_all <= sent <= committed.
    sent_to_all: u64,
}

impl CommitNotices {
    pub(super) fn check_invariants(&self, committed: u64) -> Checked {
        ensure!(self.sent_to_all <= self.sent, self.sent <= committed);
        Ok(())
    }

    /// Whether a follower has yet to learn that this index is committed.
    pub(super) fn is_untold(&self, index: u64) -> bool {
        self.sent_to_all < index
    }

    /// Whether followers can learn more than at the last call. If so, the caller tells them.
    pub(super) fn take_due(&mut self, raw: &RawRaft, replicas: &Replicas, cx: &GroupContext) -> bool {
        let sent = raw.raft.raft_log.committed;
        let followers = raw.raft.prs().iter().filter(|(id, _)| replicas.is_linked(ReplicaId(**id), cx));
        let sent_to_all = followers.map(|(_, progress)| progress.matched).fold(sent, u64::min);
        let before = std::mem::replace(self, Self { sent, sent_to_all });
        before.sent < sent || before.sent_to_all < sent_to_all
    }
}
