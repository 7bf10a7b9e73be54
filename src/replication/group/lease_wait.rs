//! After a recovery or a restore, a request for a lock also waits for its own lease.
//!
//! **Problem.** After a recovery or a restore, the partition grants no lock for a while. That *lock delay* covers the
//! leases that the state knows of. A holder that began after the backup may have a longer lease. A process that waits
//! to take over from it probably asks for the same length.
//!
//! **Method.** The leader defers a request for a lock until the time since the recovery or restore is as long as the
//! lease that the request asks for. It responds as if the lock delay lasted. A waiter then finds that it is not in the
//! queue, and asks again, as clients of all versions do.
//!
//! The state has no field for the time of that event. So the leader keeps it in a session of its own, in the field for
//! the sequence number below which all writes are settled. Sessions pass to new replicas and to both halves of a split,
//! and end by themselves.

use std::time::Duration;

use super::{Group, GroupContext};
use roundtable_core::id::SessionId;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{
    Claim, ClaimState, MAX_LEASE_MS, MIN_LOCK_DELAY_MS, Operation, Origin, QueryResult, Reply, SESSION_GUARD,
    Watch,
};

/// The id of that session, less the generation. Clients draw theirs at random.
const SESSION: u128 = u128::from_be_bytes(*b"lockwait\0\0\0\0\0\0\0\0");
/// Replaces the start when an operator skips the wait.
const SKIPPED: u64 = 1 << 62;
/// The leader notes the start a moment late, and so dates it back. Holders keep a larger margin of their leases.
const NOTED_LATE_MS: u64 = 500;
/// How often the leader uses the session, so that it stays.
const REFRESH: Duration = Duration::from_secs(SESSION_GUARD.as_secs() / 3);

/// What a leader knows of the wait.
#[derive(Debug, Default)]
pub(super) struct LeaseWait {
    /// When to use the session next.
    refresh_at: Timestamp,
    /// The end of the longest wait that this leader has imposed.
    until: Timestamp,
}

impl Group {
    fn own_session(&self) -> SessionId {
        SessionId(SESSION | u128::from(self.machine.generation()))
    }

    /// The start of the generation and its age, in milliseconds of partition time. `None`: no request waits.
    fn generation_start(&mut self, cx: &GroupContext) -> Option<(u64, u64)> {
        let noted = self.machine.settled_below(self.own_session());
        if noted == Some(SKIPPED) || noted.is_none() && !self.machine.delays_locks() {
            return None;
        }
        let now = self.stamp(cx)?.0;
        let start = noted.unwrap_or(now);
        Some((start, now.saturating_sub(start) + NOTED_LATE_MS)).filter(|(_, age)| *age < MAX_LEASE_MS)
    }

    fn propose_start(&mut self, start: u64, cx: &mut GroupContext) -> bool {
        let origin = Origin { session: self.own_session(), sequence: start, settled_below: start };
        self.enqueue(None, Some(origin), Operation::Advance, cx).is_ok()
    }

    /// Notes the start of a generation, and keeps that note for as long as the longest lease.
    pub(super) fn keep_generation_start(&mut self, cx: &mut GroupContext) {
        if self.lead.as_ref().is_some_and(|lead| lead.lease_wait.refresh_at <= cx.now)
            && let Some((start, _)) = self.generation_start(cx)
            && self.raw.raft.lead_transferee.is_none()
            && self.proposals_paused(cx).is_none()
            && self.propose_start(start, cx)
            && let Some(lead) = &mut self.lead
        {
            lead.lease_wait.refresh_at = cx.now + REFRESH;
        }
    }

    /// Ends the wait, together with the lock delay. Returns whether that is proposed, or not needed.
    pub(super) fn skip_lease_wait(&mut self, cx: &mut GroupContext) -> bool {
        if let Some(lead) = &mut self.lead {
            lead.lease_wait.until = Timestamp::ZERO;
        }
        self.generation_start(cx).is_none() || self.propose_start(SKIPPED, cx)
    }

    /// The reply to a request for a lock that comes too early. `None`: propose it.
    pub(super) fn defer_for_lease(&mut self, operation: &Operation, cx: &GroupContext) -> Option<Reply> {
        let (name, claim, lease_ms, waits) = match operation {
            Operation::Acquire { name, claim, lease_ms, wait, .. } => (name, *claim, *lease_ms, *wait),
            Operation::AcquireQueued { name, claim, lease_ms, wait_ms, .. } => {
                (name, *claim, *lease_ms, *wait_ms != Some(0))
            }
            _ => return None,
        };
        if lease_ms <= MIN_LOCK_DELAY_MS || planted(Mutation::OwnLeaseIgnored) {
            return None;
        }
        let left_ms = lease_ms.saturating_sub(self.generation_start(cx)?.1);
        // The queue keeps the order of requests, so it takes those that the lock delay holds for long enough.
        let now = self.stamp(cx)?;
        if left_ms <= self.machine.lock_delay_ms(now) || !self.lacks_claim(name, claim) {
            return None;
        }
        let until = &mut self.lead.as_mut()?.lease_wait.until;
        *until = (cx.now + Duration::from_millis(left_ms)).max(*until);
        Some(if waits { Reply::Queued { ahead: 0 } } else { Reply::NotAcquired { ahead: 0 } })
    }

    fn lacks_claim(&self, name: &[u8], claim: Claim) -> bool {
        self.machine.look(&Watch::Claim { name: name.to_vec(), claim })
            == Some(QueryResult::Claim(ClaimState::Gone))
    }

    /// What is left of the longest wait that this leader has imposed, in milliseconds.
    pub(super) fn lease_wait_ms(&self, now: Timestamp) -> u64 {
        self.lead.as_ref().map_or(0, |lead| lead.lease_wait.until.as_millis().saturating_sub(now.as_millis()))
    }

    /// Whether this may be the watch of a deferred waiter. Answered at once, that waiter would ask again without a pause.
    pub(super) fn is_deferred(&self, watch: &Watch, now: Timestamp) -> bool {
        matches!(watch, Watch::Claim { name, claim } if self.lease_wait_ms(now) > 0 && self.lacks_claim(name, *claim))
    }
}
