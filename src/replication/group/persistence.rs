//! What a replica writes to the disk of its node, and the messages that wait for it: see `pass`.
//!
//! **Rule.** A snapshot on the disk replaces the entries before it, so it must be complete before anything counts on
//! it. A small one is part of a batch. A large one would delay the writes of all other partitions, so it is saved
//! beside the batches, and a later batch refers to it. If the replica writes another snapshot in the meantime, the
//! earlier one is discarded: it would put an older state on the disk.

use std::collections::VecDeque;

use raft::eraftpb;

use super::recovery::StateHeader;
use super::replicas::Replicas;
use super::{Group, GroupContext, RawRaft, Readability};
use crate::config::{Roster, VoterConfig};
use crate::convert;
use crate::durable::{HardState, LargeSnapshot, StoredSnapshot, Write};
use roundtable_core::codec;
use roundtable_core::id::{PartitionId, ReplicaId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_state_machine::StateMachine;

/// Passes whose messages a replica keeps while its disk accepts nothing. Later messages are lost; Raft repeats them.
const MAX_HELD_PASSES: usize = 64;
/// Passes that may wait for a disk that accepts nothing: half an hour of heartbeats. Raft has a record of each, so
/// beyond them the replica takes no part in its group until the disk has caught up.
const MAX_WAITING_PASSES: usize = 4096;
/// Freeing fewer bytes is not worth a new snapshot.
const MIN_FREED_BYTES: usize = 64 * 1024;

/// What a replica has written, and what waits for the disk.
#[derive(Debug)]
pub(super) struct Persistence {
    partition: PartitionId,
    id: ReplicaId,
    // Invariant: the batches don't descend.
    held: VecDeque<HeldMessages>,
    /// Term, vote and commit as last written.
    written: HardState,
    /// The batch in which the term or vote was last written.
    term_batch: u64,
    /// The snapshot of this replica's own state that is being saved.
    saving: Option<u64>,
    /// [`StateMachine::bytes`] of the latest snapshot.
    pub(super) snapshot_bytes: usize,
}

impl Persistence {
    pub(super) fn new(partition: PartitionId, id: ReplicaId, written: HardState) -> Self {
        Self { partition, id, held: VecDeque::new(), written, term_batch: 0, saving: None, snapshot_bytes: 0 }
    }

    /// Whether the writes of all passes are on the disk.
    pub(super) fn is_synced(&self) -> bool {
        self.held.is_empty()
    }

    fn persist_hard_state(&mut self, state: HardState, cx: &mut GroupContext) {
        if state != self.written {
            self.written = state;
            cx.persist(Write::HardState { partition: self.partition, replica: self.id, state });
        }
    }

    /// Persists the commit index.
    pub(super) fn persist_commit(&mut self, raw: &RawRaft, cx: &mut GroupContext) {
        let state = convert::from_proto_hard_state(raw.store().hard_state());
        self.persist_hard_state(state, cx);
    }

    /// Writes entries, and the hard state with them. A higher commit index alone waits for [`Group::save_commit`] (unless it
    /// commits a configuration change), but it is part of every write of entries. So a replica with an entry that was
    /// proposed under some configuration has on its disk that this configuration was committed. A restarted replica
    /// acts by the latest configuration that it knows as committed; if that is two behind the group's, it lacks an
    /// entry that a majority of its own configuration has, so no replica votes for it.
    pub(super) fn write(
        &mut self,
        entries: Vec<eraftpb::Entry>,
        hard_state: Option<eraftpb::HardState>,
        raw: &mut RawRaft,
        readability: &mut Readability,
        cx: &mut GroupContext,
    ) {
        if let Some(hard_state) = hard_state {
            raw.mut_store().set_hard_state(hard_state);
        }
        let state = convert::from_proto_hard_state(raw.store().hard_state());
        let voted = (state.term, state.vote) != (self.written.term, self.written.vote);
        if voted && cx.config.durable {
            self.term_batch = cx.batch();
        }
        let Some(first) = entries.first().map(|entry| entry.index) else {
            if voted {
                self.persist_hard_state(state, cx);
            }
            return;
        };
        readability.forget_from(first);
        if cx.config.durable {
            let partition = self.partition;
            let replica = self.id;
            let copies = entries.iter().map(convert::from_proto_entry).collect();
            cx.persist(Write::Append { partition, replica, first, entries: copies });
            self.persist_hard_state(state, cx);
        }
        raw.mut_store().append(entries);
    }

    /// Whether so much waits for a disk that accepts nothing that this replica takes no part in its group.
    pub(super) fn waits_for_disk(&self, cx: &GroupContext) -> bool {
        cx.is_disk_full() && self.held.len() >= MAX_WAITING_PASSES
    }

    /// Holds back `messages` until all earlier writes are on the disk. Returns those that may go now.
    pub(super) fn hold_back(
        &mut self,
        ready: u64,
        wrote: bool,
        mut messages: Vec<eraftpb::Message>,
        raw: &mut RawRaft,
        cx: &mut GroupContext,
    ) -> Vec<eraftpb::Message> {
        let batch = if wrote { Some(cx.batch()) } else { self.held.back().map(|last| last.batch) };
        let Some(batch) = batch else {
            raw.on_persist_ready(ready);
            return messages;
        };
        let is_free = |message: &mut eraftpb::Message| {
            self.has_stored_term(cx) && message.get_msg_type() == eraftpb::MessageType::MsgHeartbeatResponse
        };
        let beats = messages.extract_if(.., is_free).collect();
        if cx.is_disk_full() && self.held.len() >= MAX_HELD_PASSES {
            messages = Vec::new();
        }
        debug_assert!(self.held.back().is_none_or(|last| last.batch <= batch));
        self.held.push_back(HeldMessages { batch, ready, messages });
        cx.await_batch(batch, self.partition);
        beats
    }

    /// Reports the oldest pass to Raft and returns its messages, if `batch` completes its writes.
    pub(super) fn release(&mut self, batch: u64, raw: &mut RawRaft) -> Option<Vec<eraftpb::Message>> {
        let stored = self.held.pop_front_if(|first| first.batch <= batch)?;
        raw.on_persist_ready(stored.ready);
        Some(stored.messages)
    }

    /// Whether the term and the vote are on the disk.
    pub(super) fn has_stored_term(&self, cx: &GroupContext) -> bool {
        self.term_batch <= cx.persisted
    }

    pub(super) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// Another snapshot is newer than the one that is being saved.
    pub(super) fn discard_saving(&mut self, cx: &mut GroupContext) {
        if let Some(id) = self.saving.take() {
            cx.discard(id);
        }
    }

    /// Persists the current state with the next batch.
    pub(super) fn persist_snapshot(
        &mut self,
        replaces_log: bool,
        raw: &RawRaft,
        replicas: &Replicas,
        machine: &StateMachine,
        cx: &mut GroupContext,
    ) {
        if !cx.config.durable {
            return;
        }
        self.discard_saving(cx);
        self.snapshot_bytes = machine.bytes();
        let (index, term) = raw.store().applied();
        let header = state_header(replicas.voting(), replicas.roster());
        let state = StoredSnapshot { index, term, header, data: machine.snapshot() };
        let partition = self.partition;
        let replica = self.id;
        cx.persist(Write::State { partition, replica, replaces_log, state });
    }

    /// Saves a state beside the batches. Returns the snapshot's id.
    pub(super) fn save(
        &self,
        (index, term): (u64, u64),
        voting: &VoterConfig,
        roster: &Roster,
        state: &StateMachine,
        cx: &mut GroupContext,
    ) -> u64 {
        let id = cx.next_id();
        let partition = self.partition;
        let replica = self.id;
        let header = state_header(voting, roster);
        cx.save(LargeSnapshot { id, partition, replica, index, term, header, state: state.freeze() });
        id
    }

    /// Lets the next batch refer to a snapshot that is on the disk.
    pub(super) fn refer_to(&mut self, id: u64, replaces_log: bool, cx: &mut GroupContext) {
        self.discard_saving(cx);
        let partition = self.partition;
        let replica = self.id;
        cx.persist(Write::Saved { partition, replica, replaces_log, id });
    }
}

/// Messages to send, and progress to report to Raft, once a batch is on the disk.
#[derive(Debug)]
struct HeldMessages {
    batch: u64,
    /// Raft's number for the writes.
    ready: u64,
    messages: Vec<eraftpb::Message>,
}

impl Group {
    /// Persists the commit index, if it has risen. No message waits for that.
    ///
    /// It takes the index of the last pass, whose entries go to the disk first. Raft's own may be ahead of those, and an
    /// index beyond the log reads as damage.
    pub(crate) fn save_commit(&mut self, cx: &mut GroupContext) {
        let commit = self.raw.store().hard_state().commit;
        let written = self.persistence.written;
        if commit > written.commit && !planted(Mutation::CommitSavedWithEntries) {
            self.persistence.persist_hard_state(HardState { commit, ..written }, cx);
        }
    }

    /// Persists the current state, and again the entries that are not applied yet: all earlier writes can then be
    /// deleted.
    pub(crate) fn persist_again(&mut self, cx: &mut GroupContext) {
        self.write_again(cx.config.is_large(self.machine.bytes()), cx);
    }

    /// [`persist_again`](Self::persist_again) for a disk that may be full: no batch waits for the snapshot.
    pub(crate) fn save_again(&mut self, cx: &mut GroupContext) {
        self.write_again(cx.config.durable, cx);
    }

    fn write_again(&mut self, is_saved_separately: bool, cx: &mut GroupContext) {
        if !self.initialised || self.persistence.is_saving() {
            return;
        }
        if is_saved_separately {
            let at = self.raw.store().applied();
            self.persistence.snapshot_bytes = self.machine.bytes();
            self.persistence.saving = Some(self.persistence.save(
                at,
                self.replicas.voting(),
                self.replicas.roster(),
                &self.machine,
                cx,
            ));
        } else {
            self.persistence.persist_snapshot(false, &self.raw, &self.replicas, &self.machine, cx);
        }
        let entries: Vec<_> = self.raw.store().unapplied().map(convert::from_proto_entry).collect();
        if !entries.is_empty() {
            let partition = self.partition;
            let replica = self.id;
            let first = self.applied() + 1;
            cx.persist(Write::Append { partition, replica, first, entries });
        }
    }

    /// If deletes have made the snapshot on the disk half as large again as the state: the bytes of a new one.
    pub(crate) fn smaller_snapshot(&self) -> Option<usize> {
        let bytes = self.machine.bytes();
        let is_worth_it = self.persistence.snapshot_bytes > bytes + bytes / 2 + MIN_FREED_BYTES;
        (is_worth_it && !self.persistence.is_saving()).then_some(bytes)
    }

    /// A snapshot is on the disk.
    pub(crate) fn saved(&mut self, id: u64, cx: &mut GroupContext) {
        if self.persistence.saving == Some(id) {
            self.persistence.saving = None;
            self.persistence.refer_to(id, false, cx);
        } else {
            self.install_saved(id, cx);
        }
    }
}

fn state_header(voting: &VoterConfig, roster: &Roster) -> Vec<u8> {
    codec::encode(&StateHeader { voting: voting.clone(), roster: roster.clone() })
}
