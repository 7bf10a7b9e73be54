//! A replica that hears no leader asks whether it is still a member of its group: see `changes`.

use std::time::Duration;

use super::GroupContext;
use super::replicas::Replicas;
use roundtable_core::id::ReplicaId;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::time::Timestamp;
use roundtable_wire::raft::Body;

/// A replica that has not heard from a leader for this long asks whether it is still a member.
const INQUIRE_AFTER: Duration = Duration::from_secs(5);
/// Minimum time between two questions whether a replica is still a member.
const INQUIRE_AGAIN: Duration = Duration::from_millis(100);
/// A replica that never received its state deletes itself after this time without messages.
const UNINITIALISED_AFTER: Duration = Duration::from_secs(30);

/// When a leader last sent a message, and when this replica last asked.
#[derive(Debug)]
pub(super) struct LeaderContact {
    // Invariant: heard_at <= now, inquired_at <= now.
    heard_at: Timestamp,
    inquired_at: Timestamp,
}

impl LeaderContact {
    pub(super) fn new(now: Timestamp) -> Self {
        Self { heard_at: now, inquired_at: now }
    }

    pub(super) fn check_invariants(&self, now: Timestamp) -> Checked {
        ensure!(self.heard_at <= now, self.inquired_at <= now);
        Ok(())
    }

    pub(super) fn hear(&mut self, now: Timestamp) {
        self.heard_at = now;
    }

    pub(super) fn silence(&self, now: Timestamp) -> Duration {
        now.since(self.heard_at)
    }

    /// Asks after a long silence. Returns whether the replica has waited in vain for its state, and must be deleted.
    pub(super) fn tick(&mut self, replicas: &Replicas, cx: &mut GroupContext) -> bool {
        if cx.now.since(self.heard_at.max(self.inquired_at)) < INQUIRE_AFTER {
            return false;
        }
        let is_abandoned = !replicas.are_known() && self.silence(cx.now) >= UNINITIALISED_AFTER;
        if !is_abandoned {
            self.inquire(replicas, cx);
        }
        is_abandoned
    }

    /// Asks all linked nodes: those that this replica knows may all have left the group.
    pub(super) fn inquire(&mut self, replicas: &Replicas, cx: &mut GroupContext) {
        self.inquired_at = cx.now;
        for node in cx.linked.clone() {
            replicas.send(node, ReplicaId(0), Body::Inquiry, cx);
        }
    }

    pub(super) fn inquired_lately(&self, now: Timestamp) -> bool {
        now.since(self.inquired_at) < INQUIRE_AGAIN
    }
}
