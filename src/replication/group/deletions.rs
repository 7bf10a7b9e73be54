//! Deletions while disks are full.
//!
//! **Problem.** Deleting a dataset frees a disk, but a deletion is an entry of the log, and a full disk takes none.
//!
//! **Rule.** A leader accepts a deletion if it and a majority can store it, in free space or in the *reserve* of their
//! logs. A full follower reports what is left of its reserve with each heartbeat response. It needs room for all entries
//! that it lacks, and gets them marked like takeover entries: see `disk_full`. A replica reports no reserve if its disk
//! hangs, or if it runs version 0.2.0. A deletion that would depend on such a replica is refused, and so is known to have
//! no effect.
//!
//! A leader learns only from a heartbeat that a follower is full, so it may have proposed a deletion like any other write.
//! It applies the rule to that deletion as soon as it knows.
//!
//! **Bounds.** No deletion takes the last part of a reserve, which is for votes. Deletions of keys stop earlier than those
//! of datasets, because they free no space before the next snapshot: an application that keeps deleting keys must not
//! use up what the operator needs. For the same reason they are paced, since a follower's report is a heartbeat old.

use super::{Group, GroupContext};
use crate::Refusal;
use roundtable_core::codec;
use roundtable_core::id::ReplicaId;
use roundtable_state_machine::logged::Change;
use roundtable_state_machine::{KeyWrite, Operation, Step, Target};

/// The bytes of a reserve that a deletion of keys leaves.
const KEPT_BY_KEYS_BYTES: usize = 2 * 1024 * 1024;
/// The bytes of a reserve that a deletion of a dataset leaves.
pub(super) const KEPT_BY_DATASETS_BYTES: usize = 512 * 1024;
/// After this many bytes of deletions of keys, the leaders of a node accept no more until the next heartbeat.
const KEY_BYTES_PER_BEAT: usize = 128 * 1024;
/// The bytes that a deletion takes in the log besides its operation.
const OVERHEAD_BYTES: usize = 128;
/// A full follower that lacks more entries gets no deletion. This bounds the time to add up their sizes.
const MAX_LACKING_ENTRIES: u64 = 4096;

/// What an operation deletes, if it does nothing else.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Deletion {
    Keys,
    Dataset,
}

impl Deletion {
    pub(super) const ALL: [Self; 2] = [Self::Keys, Self::Dataset];

    pub(super) fn of(operation: &Operation) -> Option<Self> {
        match operation.effect().target {
            Target::Dataset { adds: false, .. } => Some(Self::Dataset),
            Target::Key { write: KeyWrite::Delete, .. } | Target::AllKeys(_) => Some(Self::Keys),
            Target::Part(part, Step::Whole) => {
                let only_deletes =
                    part.changes.iter().all(|(_, change)| matches!(change, Change::Delete { .. }));
                (only_deletes && !part.changes.is_empty()).then_some(Self::Keys)
            }
            // A transaction over several partitions needs further entries, without which its keys would stay locked.
            Target::Part(_, Step::Prepare | Step::Commit(_))
            | Target::Key { .. }
            | Target::Dataset { .. }
            | Target::Collection(..)
            | Target::Held(_)
            | Target::Imported(_)
            | Target::Lock(_)
            | Target::Records => None,
        }
    }

    /// The parts of a reserve that it may leave, the largest first. So a follower that is not needed keeps its reserve.
    fn kept_bytes(self) -> &'static [usize] {
        match self {
            Self::Keys => &[KEPT_BY_KEYS_BYTES],
            Self::Dataset => &[KEPT_BY_KEYS_BYTES, KEPT_BY_DATASETS_BYTES],
        }
    }
}

impl Group {
    /// Finds room for a deletion while disks are full. Returns the followers that are to store it.
    pub(super) fn admit_deletion(
        &self,
        deletion: Deletion,
        operation: &Operation,
        cx: &mut GroupContext,
    ) -> Result<Vec<ReplicaId>, Refusal> {
        let bytes = OVERHEAD_BYTES + codec::encoded_bytes(operation);
        let followers =
            deletion.kept_bytes().iter().find_map(|kept| self.majority_with_room(bytes + kept, cx));
        let followers = followers.ok_or(Refusal::StorageFull)?;
        if deletion == Deletion::Keys {
            if cx.key_deletion_bytes >= KEY_BYTES_PER_BEAT {
                return Err(Refusal::Overloaded);
            }
            cx.key_deletion_bytes += bytes;
        }
        if let Some(full) = &mut cx.full_disk {
            full.use_reserve(bytes);
        }
        Ok(followers)
    }

    /// Finds room for the deletions that were proposed before the disks were known to be full, if they need any.
    pub(super) fn admit_overtaken_deletions(&mut self, cx: &GroupContext) {
        for deletion in Deletion::ALL {
            self.admit_overtaken(deletion, cx);
        }
    }

    fn admit_overtaken(&mut self, deletion: Deletion, cx: &GroupContext) {
        let index = self.followers().unadmitted_deletion(deletion);
        if index <= self.raw.raft.raft_log.committed
            || !self.followers().others_lack_space(&self.replicas, cx)
        {
            return;
        }
        // The entries that a follower lacks include the deletion.
        let followers = deletion.kept_bytes().iter().find_map(|kept| self.majority_with_room(*kept, cx));
        if let Some((lead, followers)) = self.lead.as_mut().zip(followers) {
            lead.followers.set_unadmitted_deletion(deletion, 0);
            lead.followers.note_deletion(&followers, index);
        }
    }

    /// The followers that have room for this many bytes, if this leader has too, and they are a majority together.
    fn majority_with_room(&self, bytes: usize, cx: &GroupContext) -> Option<Vec<ReplicaId>> {
        if cx.full_disk.is_some_and(|full| full.reserve_bytes() < bytes) {
            return None;
        }
        let has_room = |id: ReplicaId| {
            !self.followers().has_full_disk(id)
                || self
                    .lacking_bytes(id)
                    .is_some_and(|lacking| lacking + bytes <= self.followers().reserve_bytes(id))
        };
        let others = self.replicas.roster().replicas.keys().copied().filter(|id| *id != self.id);
        let followers: Vec<_> =
            others.filter(|id| self.replicas.is_linked(*id, cx) && has_room(*id)).collect();
        let stores = |id| id == self.id.0 || followers.contains(&ReplicaId(id));
        self.replicas.voting().has_quorum(stores).then_some(followers)
    }

    /// The bytes of the entries and proposals that a follower lacks. `None`: it is too far behind.
    fn lacking_bytes(&self, id: ReplicaId) -> Option<usize> {
        let matched = self.raw.raft.prs().get(id.0)?.matched;
        if self.last_index().saturating_sub(matched) > MAX_LACKING_ENTRIES {
            return None;
        }
        Some(self.raw.store().bytes_after(matched)? + self.proposals.queued_bytes())
    }

    /// Lets these followers have the log up to the last proposal, even if their disks are full.
    pub(super) fn send_deletion_to(&mut self, followers: &[ReplicaId]) {
        let index = self.last_proposal_index();
        if let Some(lead) = &mut self.lead {
            lead.followers.note_deletion(followers, index);
        }
    }

    /// Notes that the last proposal is a deletion, for which the disks seemed to have free space.
    pub(super) fn note_unadmitted_deletion(&mut self, deletion: Deletion) {
        let index = self.last_proposal_index();
        if let Some(lead) = &mut self.lead {
            lead.followers.set_unadmitted_deletion(deletion, index);
        }
    }

    fn last_proposal_index(&self) -> u64 {
        self.last_index() + self.proposals.queued() as u64
    }

    /// Whether a follower has yet to store a deletion that was admitted for it.
    pub(super) fn lacks_deletion(&self, id: ReplicaId) -> bool {
        self.raw
            .raft
            .prs()
            .get(id.0)
            .is_some_and(|progress| progress.matched < self.followers().last_deletion(id))
    }
}
