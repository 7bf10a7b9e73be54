//! Reads this node's replicas without asking their leaders: for a backup without a quorum, to compare replicas, and
//! before a recovery replaces them.

use super::MultiRaft;
use roundtable_core::id::{PartitionId, ReplicaId};
use roundtable_ring::Span;
use roundtable_state_machine::StateMachine;
use roundtable_wire::raft::{Body, GroupMessage};
use roundtable_wire::raft::{ReplicaCopy, StateDigest};

/// A recovery raises replica ids by more than this. Within a generation, they rise by one for each new replica.
const GENERATION_GAP: u64 = 1 << 20;

impl MultiRaft {
    /// Asks for the digest of a replica's state at `index`. `false`: it has no state, or is past that index.
    pub fn want_digest(&mut self, partition: PartitionId, index: u64) -> bool {
        let Some(group) = self.groups.get(partition) else { return false };
        let status = group.status(&self.cx);
        // Keys may expire ahead of a committed entry.
        let Some(state) = group.machine().filter(|_| status.committed <= index) else { return false };
        self.cx.digests.want(partition, index);
        self.cx.digests.note_applied(partition, status.applied, state);
        true
    }

    /// The term of an entry, if this node's replica has it in its log.
    pub fn term_at(&self, partition: PartitionId, index: u64) -> Option<u64> {
        self.groups.get(partition)?.term_at(index)
    }

    /// Whether [`MultiRaft::work_on_digests`] has something to do.
    pub fn has_digest_work(&self) -> bool {
        self.cx.digests.has_work()
    }

    /// Works for about a millisecond. Returns a digest that this has completed, with its partition and index.
    pub fn work_on_digests(&mut self) -> Option<(PartitionId, u64, StateDigest)> {
        self.cx.digests.work()
    }

    /// The replica with data that a message from a later generation of its group may delete, and its state.
    pub(super) fn superseded_by(&self, message: &GroupMessage) -> Option<(ReplicaId, StateMachine)> {
        let damaged = self.damaged.get(&message.partition);
        if !matches!(message.body, Body::Retired) && damaged.is_none() {
            return None;
        }
        let replica = self
            .replica_of(message.partition)
            .filter(|it| message.from.0.saturating_sub(it.0) > GENERATION_GAP)?;
        let state = match damaged {
            Some(damaged) => damaged.freshest_state()?,
            None => self.groups.get(message.partition)?.freshest_state(),
        };
        (!state.is_empty()).then_some((replica, state))
    }

    /// All replicas that have a state, also damaged ones.
    pub fn copies(&self) -> Vec<ReplicaCopy> {
        self.groups
            .keys()
            .chain(self.damaged.keys().copied())
            .filter_map(|partition| self.copy(partition))
            .collect()
    }

    fn copy(&self, partition: PartitionId) -> Option<ReplicaCopy> {
        let state = self.stale_state(partition)?;
        let (index, term) = match self.state(partition) {
            Some(_) => self.group(partition)?.last,
            None => self.damaged.get(&partition)?.status.last,
        };
        let depth = state.depth();
        let has_half = state.half().is_some();
        Some(ReplicaCopy { partition, depth, has_half, generation: state.generation(), last: (term, index) })
    }

    /// The state of `span` from the replica `from`, with its whole log applied: a follower may not have applied an
    /// acknowledged write yet.
    pub fn freshest_state(&self, from: PartitionId, span: Span) -> Option<StateMachine> {
        self.copy(from).filter(|copy| copy.covers(span))?;
        let state = match self.state(from) {
            Some(_) => self.groups.get(from)?.freshest_state(),
            None => self.damaged.get(&from)?.freshest_state()?,
        };
        Some(state.narrowed(span, self.cx.rule))
    }
}
