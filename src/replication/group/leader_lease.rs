//! The *leader lease*: the time for which no other replica can lead, so that the leader serves reads without asking
//! them. See `reads`.

use std::time::Duration;

use super::GroupContext;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;

/// The share of the vote guard that is the leader lease: the rest allows for clocks that run at different rates.
const LEADER_LEASE_SHARE: f64 = 0.8;
/// The leader cancels a leadership transfer after this time.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);

/// The leader lease of one term, and the leadership transfer that ends it.
#[derive(Debug, Default)]
pub(super) struct LeaderLease {
    until: Timestamp,
    /// A transfer was started in this term: its order to campaign may still be on its way, and votes in a transfer
    /// override vote guards. So this leader serves no more lease reads.
    transferred: bool,
    // Invariant: `None` unless `transferred`.
    transfer_until: Option<Timestamp>,
}

impl LeaderLease {
    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.transferred || self.transfer_until.is_none());
        Ok(())
    }

    pub(super) fn until(&self) -> Timestamp {
        self.until
    }

    pub(super) fn runs(&self, now: Timestamp) -> bool {
        !self.transferred
            && (now < self.until || (self.until > Timestamp::ZERO && planted(Mutation::StaleLease)))
    }

    /// Whether at most a third is left.
    pub(super) fn is_due(&self, cx: &GroupContext) -> bool {
        cx.now + cx.config.lease.mul_f64(LEADER_LEASE_SHARE / 3.0) >= self.until
    }

    /// Whether more than a sixth has passed.
    pub(super) fn is_due_for_caches(&self, cx: &GroupContext) -> bool {
        self.until < cx.now + cx.config.lease.mul_f64(LEADER_LEASE_SHARE * 5.0 / 6.0)
    }

    /// A quorum has answered a question that the leader sent at this time.
    pub(super) fn confirm(&mut self, asked: Timestamp, cx: &GroupContext) {
        self.until = self.until.max(asked + cx.config.lease.mul_f64(LEADER_LEASE_SHARE));
    }

    pub(super) fn revoke(&mut self) {
        self.until = Timestamp::ZERO;
    }

    pub(super) fn begin_transfer(&mut self, now: Timestamp) {
        *self =
            Self { until: Timestamp::ZERO, transferred: true, transfer_until: Some(now + TRANSFER_TIMEOUT) };
    }

    pub(super) fn cancel_transfer(&mut self) {
        self.transfer_until = None;
    }

    /// When the leader gives up the transfer that is under way.
    pub(super) fn transfer_until(&self) -> Option<Timestamp> {
        self.transfer_until
    }
}
