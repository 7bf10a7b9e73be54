//! A leader with a full disk offers its leadership to each candidate once per round: see `disk_full`.

use std::collections::BTreeSet;
use std::time::Duration;

use roundtable_core::id::ReplicaId;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::time::Timestamp;

/// Pause before the next round, when all replicas with free space were offered the leadership and none took it.
const OFFER_AGAIN: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct LeadershipOffers {
    /// Replicas that had their offer in this round.
    // Invariant: empty before `round_at`, and the leader is not among them.
    offered: BTreeSet<ReplicaId>,
    round_at: Timestamp,
}

impl LeadershipOffers {
    pub(super) fn check_invariants(&self, leader: ReplicaId, now: Timestamp) -> Checked {
        ensure!(self.are_due(now) || self.offered.is_empty(), !self.offered.contains(&leader));
        Ok(())
    }

    pub(super) fn are_due(&self, now: Timestamp) -> bool {
        now >= self.round_at
    }

    /// The candidates that have had no offer yet. Ends the round if all have had one.
    pub(super) fn left(
        &mut self,
        candidates: impl Iterator<Item = ReplicaId>,
        now: Timestamp,
    ) -> Vec<ReplicaId> {
        let (offered, left): (Vec<_>, Vec<_>) = candidates.partition(|id| self.offered.contains(id));
        if left.is_empty() && !offered.is_empty() {
            *self = Self { offered: BTreeSet::new(), round_at: now + OFFER_AGAIN };
        }
        left
    }

    pub(super) fn note(&mut self, offered: ReplicaId) {
        self.offered.insert(offered);
    }
}
