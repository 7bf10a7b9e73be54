//! The leader's part in cached reads: it limits cache leases, and waits for them. `caches` defines them, and has their
//! table.
//!
//! **Rule.** A cache lease ends before anybody but this leader can change a key. It lies within the leader lease, so a
//! majority has promised to elect no other leader meanwhile (the *vote guard* of `elections`). The leader makes that
//! promise too. A leadership transfer, a change of voters and a split bypass that promise, so they wait until no cache
//! lease runs.

use std::time::Duration;

use super::leases::ClientWrite;
use super::proposals::MAX_UNCOMMITTED_BYTES;
use super::{Group, GroupContext};
use crate::Refusal;
use roundtable_core::id::PartitionId;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{CacheGrant, KeyFingerprint, Operation, Query, QueryResult};

/// Most writes of one group that wait for caches.
const MAX_WAITING: usize = 4096;
/// How long a leader grants no keys before a transfer, a change of voters or a split. The caller retries that step
/// sooner.
const PAUSE: Duration = Duration::from_millis(500);

impl ClientWrite {
    /// Invalidates what the write changes. Returns whether that is done; if not, a pass follows when it is.
    fn invalidate(&self, partition: PartitionId, cx: &mut GroupContext) -> bool {
        let writer = match &self.operation {
            Operation::PutCached { holder, read, .. } => Some((*holder, *read)),
            _ => None,
        };
        let until = match self.operation.uncached() {
            Some(keys) => keys
                .map(|key| cx.caches.invalidate((partition, key), writer, cx.now))
                .max()
                .unwrap_or_default(),
            None => cx.caches.invalidate_all(partition, cx.now),
        };
        if cx.now < until {
            cx.timers.insert((until, partition));
        }
        until <= cx.now
    }
}

impl Group {
    /// Adds a grant to an answer, if the query asks for one and no change of its key is under way.
    pub(super) fn with_grant(
        &self,
        query: &Query,
        answer: QueryResult,
        cx: &mut GroupContext,
    ) -> QueryResult {
        let (Query::GetCached { key, holder, read }, Some(lead)) = (query, &self.lead) else { return answer };
        let mut key = KeyFingerprint::of(key);
        let may_change = !lead.waits.writes.is_empty() || self.proposals.may_change(key);
        let grants = self.may_lease_to_caches(cx.now)
            && (!may_change || planted(Mutation::GrantBesideWrite))
            && cx.caches.has_room(cx.memory.usage().limit);
        match answer {
            QueryResult::Entry(entry) if grants => {
                if entry.is_none() && planted(Mutation::AbsenceNotRecalled) {
                    key = KeyFingerprint::MAX;
                }
                let lease = cx.caches.grant((self.partition, key), (*holder, *read), cx.now, &mut cx.rng);
                QueryResult::Granted(Box::new(CacheGrant {
                    entry,
                    node: cx.me,
                    partition: self.partition,
                    lease,
                }))
            }
            answer => answer,
        }
    }

    fn may_lease_to_caches(&self, now: Timestamp) -> bool {
        self.holds_leader_lease(now)
            && self.replicas.quorum_linked()
            && !self.is_changing()
            && self.machine.sealed().is_none()
            && self.lead.as_ref().is_some_and(|lead| lead.grants_paused_until <= now)
    }

    /// The time until which a cache lease may run. This replica supports no other leader until then.
    pub(crate) fn extend_cache_lease(&mut self, now: Timestamp) -> Option<Timestamp> {
        let until = self.lead.as_ref().filter(|_| self.may_lease_to_caches(now))?.lease.until();
        if !planted(Mutation::LeaderWithoutGuard) {
            self.election.guard_until(until);
        }
        Some(until)
    }

    /// Ends all cache leases, and grants none for a while. Returns whether the last one is over.
    pub(super) fn drain_caches(&mut self, cx: &mut GroupContext) -> bool {
        if planted(Mutation::HandOverUnderCaches) {
            return true;
        }
        let is_drained = cx.caches.invalidate_all(self.partition, cx.now) <= cx.now;
        if let Some(lead) = self.lead.as_mut().filter(|_| !is_drained) {
            lead.grants_paused_until = cx.now + PAUSE;
        }
        is_drained
    }

    /// Returns a write if no cache answers for its keys. Otherwise keeps it for [`Group::propose_invalidated`].
    pub(super) fn pass_caches(&mut self, write: ClientWrite, cx: &mut GroupContext) -> Option<ClientWrite> {
        let waits = !cx.caches.is_empty() && !write.invalidate(self.partition, cx);
        let Some(lead) = self.lead.as_mut().filter(|_| waits) else { return Some(write) };
        let writes = &mut lead.waits.writes;
        let bytes = write.bytes();
        let held: usize = writes.iter().map(|(_, bytes)| bytes).sum();
        if writes.len() < MAX_WAITING && held + bytes <= MAX_UNCOMMITTED_BYTES {
            writes.push((write, bytes));
        } else {
            cx.refuse(write.request, Refusal::Overloaded);
        }
        None
    }

    /// Proposes the writes whose invalidations are done.
    pub(super) fn propose_invalidated(&mut self, cx: &mut GroupContext) {
        let Some(lead) = self.lead.as_mut().filter(|lead| !lead.waits.writes.is_empty()) else { return };
        for (write, bytes) in std::mem::take(&mut lead.waits.writes) {
            match (write.invalidate(self.partition, cx), &mut self.lead) {
                (false, Some(lead)) => lead.waits.writes.push((write, bytes)),
                _ => self.propose_now(write, cx),
            }
        }
    }
}
