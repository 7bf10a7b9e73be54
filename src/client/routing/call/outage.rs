//! Tells a failover from an outage, so that a call fails before its deadline if its partition has no quorum.

use std::time::Duration;

use roundtable_core::time::Timestamp;

/// Tracks for how long the responses to a call have said that its partition can't serve, so that the call can fail
/// before its deadline.
#[derive(Default)]
pub(super) struct Outage {
    /// Since when nodes have reported that the partition has no quorum.
    pub(super) no_quorum_since: Option<Timestamp>,
    /// Since when no node has named a leader of the partition that the client can reach.
    pub(super) no_leader_since: Option<Timestamp>,
}

impl Outage {
    pub(super) fn has_begun(&self) -> bool {
        self.no_quorum_since.or(self.no_leader_since).is_some()
    }

    /// Whether the outage has lasted for `limit`. A node that knows no leader may only be late, so it gets twice the time
    /// of one that knows that there is no quorum.
    pub(super) fn has_lasted(&self, limit: Duration, now: Timestamp) -> bool {
        let is_over = |since: Option<Timestamp>, limit| since.is_some_and(|since| now.since(since) >= limit);
        is_over(self.no_quorum_since, limit) || is_over(self.no_leader_since, limit.saturating_mul(2))
    }

    /// Ends the outage, because the call has reached a node that may serve the partition.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}
