//! The replica's snapshots on the disk of its node.
//!
//! **Rule.** A snapshot on the disk replaces the entries before it, so it must be complete before anything counts on it.
//! A small one is part of a batch. A large one would delay the writes of all other partitions, so it is saved beside the
//! batches, and a later batch refers to it. If the replica writes another snapshot in the meantime, the earlier one is
//! discarded: the disk would go back.

use super::recovery::StateHeader;
use super::{Group, GroupContext};
use crate::codec;
use crate::replication::config::{Roster, VoterConfig};
use crate::replication::convert;
use crate::replication::durable::{LargeSnapshot, StoredSnapshot, Write};
use crate::state_machine::StateMachine;

impl Group {
    /// Persists the current state with the next batch.
    pub(super) fn persist_snapshot(&mut self, replaces_log: bool, cx: &mut GroupContext) {
        if !cx.config.durable {
            return;
        }
        self.discard_saving(cx);
        let (index, term) = self.raw.store().applied();
        let header = state_header(self.replicas.voting(), self.replicas.roster());
        let state = StoredSnapshot { index, term, header, data: self.machine.snapshot() };
        let (partition, replica) = (self.partition, self.id);
        cx.persist(Write::State { partition, replica, replaces_log, state });
    }

    /// Persists the current state, and again the entries that are not applied yet: all earlier writes can then be
    /// deleted.
    pub(in crate::replication) fn persist_again(&mut self, cx: &mut GroupContext) {
        if !self.initialised || self.saving.is_some() {
            return;
        }
        if Self::is_large(self.machine.bytes(), cx) {
            let at = self.raw.store().applied();
            self.saving =
                Some(self.save(at, self.replicas.voting(), self.replicas.roster(), &self.machine, cx));
        } else {
            self.persist_snapshot(false, cx);
        }
        let entries: Vec<_> = self.raw.store().unapplied().map(convert::from_core_entry).collect();
        if !entries.is_empty() {
            let (partition, replica, first) = (self.partition, self.id, self.applied() + 1);
            cx.persist(Write::Append { partition, replica, first, entries });
        }
    }

    /// Whether a state of so many bytes is saved beside the batches.
    pub(super) fn is_large(bytes: usize, cx: &GroupContext) -> bool {
        cx.config.durable && bytes > cx.config.batch_snapshot_bytes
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
        let (partition, replica, header) = (self.partition, self.id, state_header(voting, roster));
        cx.save(LargeSnapshot { id, partition, replica, index, term, header, state: state.freeze() });
        id
    }

    /// A snapshot is on the disk.
    pub(in crate::replication) fn saved(&mut self, id: u64, cx: &mut GroupContext) {
        if self.saving == Some(id) {
            self.saving = None;
            self.refer_to(id, false, cx);
        } else {
            self.install_saved(id, cx);
        }
    }

    /// Lets the next batch refer to a snapshot that is on the disk.
    pub(super) fn refer_to(&mut self, id: u64, replaces_log: bool, cx: &mut GroupContext) {
        self.discard_saving(cx);
        let (partition, replica) = (self.partition, self.id);
        cx.persist(Write::Saved { partition, replica, replaces_log, id });
    }

    /// Another snapshot is newer than the one that is being saved.
    pub(super) fn discard_saving(&mut self, cx: &mut GroupContext) {
        if let Some(id) = self.saving.take() {
            cx.discard(id);
        }
    }
}

fn state_header(voting: &VoterConfig, roster: &Roster) -> Vec<u8> {
    codec::encode(&StateHeader { voting: voting.clone(), roster: roster.clone() })
}
