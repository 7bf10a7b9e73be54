//! Committed entries that wait until the node has time for them: see `time_slicer`.
//!
//! **Rule.** Entries are applied in order, so later writes of the partition wait, too. Reads under the leader lease go
//! on: a write that waits here is not acknowledged yet, so they needn't see it.

use std::collections::VecDeque;
use std::mem;

use raft::eraftpb;

use super::{Group, GroupContext};
use crate::time_slicer::Background;
use roundtable_core::id::PartitionId;
use roundtable_core::invariant::ENTRY_BYTES;
use roundtable_state_machine::collection::Precomputed;
use roundtable_state_machine::{Command, StateMachine};

/// With more bytes of waiting entries, a group applies them at once: a slow follower must not fall behind without limit.
const MAX_WAITING_BYTES: usize = 32 * 1024 * 1024;

/// The entries that Raft has handed over, and that are not applied yet.
#[derive(Debug, Default)]
pub(super) struct CommittedEntries {
    entries: VecDeque<eraftpb::Entry>,
    bytes: usize,
    first: Preparation,
    /// The entries have piled up behind one that waited, so even small ones add up.
    is_backlog: bool,
    /// The node is starting, and has nothing else to do.
    pub(super) is_replay: bool,
}

/// The progress of the work that precedes applying the first waiting entry.
#[derive(Debug, Default)]
struct Preparation {
    /// The group waits for a slice.
    is_queued: bool,
    /// The group was granted a slice.
    is_admitted: bool,
    /// The number of keys that were expired in advance for this entry; `None`: neither keys nor locks were.
    expired: Option<usize>,
    results: Option<Background<Precomputed>>,
}

impl CommittedEntries {
    pub(super) fn extend(&mut self, entries: Vec<eraftpb::Entry>) {
        self.is_backlog &= !self.is_empty();
        self.bytes += entries.iter().map(|entry| ENTRY_BYTES + entry.data.len()).sum::<usize>();
        self.entries.extend(entries);
    }

    /// Returns the entry that [`Self::take_next`] has taken.
    pub(super) fn put_back(&mut self, entry: eraftpb::Entry) {
        self.bytes += ENTRY_BYTES + entry.data.len();
        self.entries.push_front(entry);
        self.is_backlog = true;
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The number of keys that were expired in advance for the first waiting entry.
    pub(super) fn expired(&self) -> usize {
        self.first.expired.unwrap_or(0)
    }

    fn may_wait(&self) -> bool {
        !self.is_replay && self.bytes <= MAX_WAITING_BYTES
    }

    fn wait_for_slice(&mut self, micros: usize, partition: PartitionId, cx: &mut GroupContext) {
        if !mem::replace(&mut self.first.is_queued, true) {
            cx.slicer.enqueue(partition, micros, cx.now);
        }
    }

    /// Takes the first entry, unless it still waits.
    pub(super) fn take_next(
        &mut self,
        partition: PartitionId,
        cx: &mut GroupContext,
    ) -> Option<eraftpb::Entry> {
        if self.may_wait() {
            if self.first.results.as_ref().is_some_and(|results| !results.has_ended()) {
                self.wait_for_slice(0, partition, cx);
            }
            if self.first.is_queued {
                return None;
            }
        }
        let entry = self.entries.pop_front()?;
        self.bytes -= ENTRY_BYTES + entry.data.len();
        Some(entry)
    }

    /// Does some work ahead of the first entry's command. `true`: apply it now, then call [`Group::end_preparation`].
    pub(super) fn prepare_for(
        &mut self,
        command: &Command,
        partition: PartitionId,
        machine: &mut StateMachine,
        cx: &mut GroupContext,
    ) -> bool {
        if self.may_wait() {
            let first = &mut self.first;
            let slice_us = cx.slicer.config.slice_us;
            let work = machine.work(command, slice_us);
            let mut is_ready =
                mem::take(&mut first.is_admitted) || cx.slicer.take(work.micros, self.is_backlog, cx.now);
            if is_ready
                && work.expires_ahead
                && let Some(keys) = machine.expire_ahead(command.time, slice_us)
            {
                first.expired = Some(first.expired.unwrap_or(0) + keys);
                is_ready = false;
            }
            if is_ready && work.precomputes && first.results.is_none() {
                first.results = Some(cx.slicer.spawn(machine.precompute(&command.operation)));
                is_ready = false;
            }
            if !is_ready {
                self.wait_for_slice(work.micros, partition, cx);
                return false;
            }
        }
        if let Some(results) = self.first.results.take().and_then(Background::result) {
            machine.use_precomputed(results);
        }
        true
    }
}

impl Group {
    /// The group has time in this slice. Its next pass goes on.
    pub(crate) fn admit(&mut self) {
        let first = &mut self.committed.first;
        first.is_admitted = mem::take(&mut first.is_queued);
    }

    /// Call it when the first waiting entry is applied. Notifies the watchers of keys and locks that were expired in
    /// advance.
    pub(super) fn end_preparation(&mut self, index: u64, cx: &mut GroupContext) {
        if let (Some(keys), Some(lead)) = (mem::take(&mut self.committed.first).expired, &mut self.lead) {
            lead.waits.watchers.notify_all(&self.machine, cx);
            if keys > 0 {
                lead.forget_changes(index, cx);
            }
        }
    }

    /// Proposes the next piece of a decided transaction, once the one before it is applied.
    pub(super) fn propose_piece(&mut self, cx: &mut GroupContext) {
        if let Some(operation) = self.machine.next_piece()
            && self.lead.as_ref().is_some_and(|lead| lead.piece_at <= self.applied())
            && self.raw.raft.lead_transferee.is_none()
            && self.proposals_paused(cx).is_none()
            && self.enqueue(None, None, operation, cx).is_ok()
            && let index = self.last_index() + self.proposals.queued() as u64
            && let Some(lead) = &mut self.lead
        {
            lead.piece_at = index;
        }
    }
}
