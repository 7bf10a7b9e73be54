//! Full disks: which replicas accept writes, and which one leads.
//!
//! **Rule.** A replica whose disk is full accepts no entries except empty ones, which new leaders start with. It still
//! reports how far its log matches, learns the commit index, votes, and serves reads; and every heartbeat response says
//! that its disk is full. A leader accepts proposals only if its own disk and those of a majority have free space;
//! earlier proposals continue. `deletions` has the one exception.
//!
//! **Takeover entries** are proposals that an earlier leader accepted before it knew that the disks were full. A new
//! leader must commit them before it can serve reads. So if a majority is full, the new leader marks them, and a full
//! replica accepts marked entries: a bounded part of the disk's reserve is for that. There are no more of them than
//! were in flight when the disks became full; entries beyond the bound wait for free space, and so do reads of their
//! partition.
//!
//! A leader whose own disk is full transfers its leadership to a voter with free space, if those with free space are a
//! majority without it: so one full disk of three stops no write. **Leadership does not go back and forth**: it goes
//! only to a replica that has reported free space in this term and no full disk recently, each such voter gets one
//! offer per round, and a full replica campaigns after all others.

use std::time::Duration;

use super::deletions::KEPT_BY_DATASETS_BYTES;
use super::leader::LeaderState;
use super::replicas::Replicas;
use super::{Group, GroupContext};
use roundtable_core::id::ReplicaId;
use roundtable_core::time::Timestamp;
use roundtable_wire::raft::Body;

/// For this long after its disk became full, a leader tells proposers to ask again while it looks for a successor;
/// after that it reports the full disk. Shorter than the timeout of a client.
const SUCCESSOR_WITHIN: Duration = Duration::from_secs(1);
/// Bytes of marked entries that all replicas of a node together accept on a full disk in any case: half of a store's
/// default reserve. They accept more only while the store reports enough of its reserve.
const TAKEOVER_BYTES: usize = 2 * 1024 * 1024;

/// A full disk.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FullDisk {
    since: Timestamp,
    /// The unused part of [`TAKEOVER_BYTES`].
    left: usize,
    /// What is left of the log's reserve: the store's last report, less what was accepted since.
    reserve_bytes: usize,
}

impl FullDisk {
    pub(crate) fn since(now: Timestamp) -> Self {
        Self { since: now, left: TAKEOVER_BYTES, reserve_bytes: 0 }
    }

    pub(super) fn reserve_bytes(self) -> usize {
        self.reserve_bytes
    }

    pub(crate) fn set_reserve(&mut self, bytes: usize) {
        self.reserve_bytes = bytes;
    }

    pub(super) fn use_reserve(&mut self, bytes: usize) {
        self.reserve_bytes = self.reserve_bytes.saturating_sub(bytes);
    }

    /// Removes the parts of a message that the disk cannot store; returns whether anything is left.
    pub(crate) fn fit(&mut self, body: &mut Body) -> bool {
        if let Body::Raft(raft) = body
            && raft.is_for_full_disk()
            && let bytes = raft.data_bytes()
            && (bytes <= self.left || bytes + KEPT_BY_DATASETS_BYTES <= self.reserve_bytes)
        {
            self.left = self.left.saturating_sub(bytes);
            self.use_reserve(bytes);
            return true;
        }
        body.strip_data()
    }
}

impl LeaderState {
    /// Whether another replica is likely to take over soon, because this node's disk is full.
    fn expects_successor(&self, replicas: &Replicas, cx: &GroupContext) -> bool {
        let Some(full) = cx.full_disk else { return false };
        cx.now.since(full.since.max(self.since)) < SUCCESSOR_WITHIN
            && self.followers.others_have_space(replicas, cx)
    }
}

impl Group {
    /// Whether this new leader can serve no reads until full disks have stored its takeover entries.
    pub(super) fn takes_over_on_full_disks(&self, cx: &GroupContext) -> bool {
        !self.raw.raft.commit_to_current_term() && self.followers().others_lack_space(&self.replicas, cx)
    }

    /// Why this leader refuses proposals, if it does.
    pub(super) fn proposals_paused(&self, cx: &GroupContext) -> Option<ProposalsPaused> {
        if self.lead.as_ref().is_some_and(|lead| lead.expects_successor(&self.replicas, cx)) {
            return Some(ProposalsPaused::AskAgain);
        }
        (cx.is_disk_full() || self.followers().others_lack_space(&self.replicas, cx))
            .then_some(ProposalsPaused::Full)
    }

    /// Transfers the leadership if this node's disk is full and another replica can take over.
    pub(crate) fn offer_leadership(&mut self, cx: &mut GroupContext) {
        if !self.may_offer_leadership(cx) || self.raw.raft.lead_transferee.is_some() {
            return;
        }
        let Some(lead) = &mut self.lead else { return };
        let candidates = self.replicas.voting().voters.iter().map(|id| ReplicaId(*id));
        let candidates = candidates.filter(|id| *id != self.id && lead.followers.may_lead(*id, cx.now));
        let mut left = lead.offers.left(candidates, cx.now);
        // The replica with the longest matching log takes over soonest.
        left.sort_by_key(|id| std::cmp::Reverse(self.raw.raft.prs().get(id.0).map_or(0, |has| has.matched)));
        // A replica that has not caught up gets the offer at the next tick.
        let successor = left.into_iter().find(|id| self.start_transfer(*id, cx));
        if let Some((successor, lead)) = successor.zip(self.lead.as_mut()) {
            lead.offers.note(successor);
        }
    }

    /// Whether another replica may be able to take over, now or at the next tick.
    pub(super) fn may_offer_leadership(&self, cx: &GroupContext) -> bool {
        cx.is_disk_full()
            && self.is_leader()
            && self.lead.as_ref().is_some_and(|lead| lead.offers.are_due(cx.now))
            && self.followers().others_have_space(&self.replicas, cx)
    }
}

/// Why a leader refuses proposals.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProposalsPaused {
    /// Another replica will lead soon.
    AskAgain,
    /// The disk is full on this node, or on too many others.
    Full,
}
