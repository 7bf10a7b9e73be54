//! Snapshots for replicas that the log can no longer bring up to date: sent in pieces, installed as a whole.
//!
//! **Rule.** The core learns of a snapshot only when all of it has arrived, is restored, and its checksum is right: if
//! the core then accepts it, the state is replaced in one step. The core's own message carries no data. Each piece
//! renews the vote guard like any message from the leader, so that a long transfer does not look like silence.
//!
//! **On the disk first.** A durable replica saves a large snapshot before it offers it to the core: see `saving`.
//! Meanwhile it answers that it has everything, and the sender asks now and then.
//!
//! **No size is too large.** Neither side holds more than a few pieces. The leader keeps the log entries after the
//! snapshot until the replica has caught up, however many there are, as long as they are fewer bytes than the state (see
//! `turn`): otherwise, a replica of a large partition that is written to would need one snapshot after the other. Only a
//! state that exceeds the memory limit of the receiving node by itself is refused, and reported.

use std::time::Duration;

use raft::SnapshotStatus;

use super::messages::MAX_NUMBER;
use super::{Group, Shared};
use crate::codec;
use crate::id::{NodeId, ReplicaId};
use crate::pace::PIECE_BYTES;
use crate::replication::message::{Body, SnapshotAck, SnapshotChunk, SnapshotState};
use crate::replication::snapshot::{
    self, ABANDON_AFTER, Arrived, Incoming, Outgoing, SnapshotHeader, TimedOut,
};
use crate::replication::{MAX_REPLICAS, Outcome, Output, convert};
use crate::time::Timestamp;

/// A node that had not enough memory for a state is asked again after this time.
const ASK_AGAIN: Duration = Duration::from_secs(10);
/// A node accepts a state of this size whatever its memory limit is.
const SMALL_BYTES: usize = 1024 * 1024;

/// Whether a transfer was accepted.
enum TransferStart {
    Accepted,
    /// Not now, or the chunk is not the first.
    Refused,
    /// This node can never hold the state.
    TooLarge,
    /// No correct replica sends such a first chunk.
    Invalid,
}

/// The progress of a replica that has received a snapshot and now receives the entries after it.
#[derive(Debug, Clone, Copy)]
pub(super) struct CatchingUp {
    matched: u64,
    progress_at: Timestamp,
}

impl Group {
    pub(super) fn send_snapshot(&mut self, to: ReplicaId, shared: &mut Shared) {
        if !self.is_leader() {
            // It no longer leads, and must not send snapshots as if it led in the new term.
            return self.end_outgoing(to, SnapshotStatus::Failure, shared);
        }
        if self.is_full(to) || self.refused_lately(to, shared.now) {
            // Do not even create the snapshot: the core asks again with every heartbeat.
            return self.end_outgoing(to, SnapshotStatus::Failure, shared);
        }
        // Drop the previous transfer before there are two frozen states.
        if let Some(outgoing) = self.outgoing.remove(&to) {
            shared.outgoing.end(outgoing.bytes());
        }
        let node = self.node_of(to).filter(|node| shared.linked.contains(node));
        let Some(node) = node else {
            return self.end_outgoing(to, SnapshotStatus::Failure, shared);
        };
        let (limit, bytes) = (shared.memory.limit_for_copies(), self.machine.bytes());
        if !shared.outgoing.has_capacity(bytes, snapshot::MAX_OUTGOING, limit) {
            return self.raw.report_snapshot(to.0, SnapshotStatus::Failure);
        }
        shared.outgoing.begin(bytes);
        let (index, term) = self.raw.store().applied();
        let header = SnapshotHeader {
            leader_term: self.raw.raft.term,
            index,
            term,
            voting: self.voting.clone(),
            roster: self.roster.clone(),
            bytes: self.machine.memory() as u64,
        };
        let transfer = shared.next_id();
        let mut outgoing = Outgoing::new(node, transfer, &header, &self.machine, shared.now);
        for chunk in outgoing.next_chunks(shared.now) {
            shared.send(node, Self::message(self.partition, self.id, to, Body::SnapshotChunk(chunk)));
        }
        self.outgoing.insert(to, outgoing);
        if let Some(lead) = &mut self.lead {
            lead.paced.insert(to, u64::MAX);
        }
    }

    pub(super) fn end_outgoing(&mut self, to: ReplicaId, status: SnapshotStatus, shared: &mut Shared) {
        if let Some(outgoing) = self.outgoing.remove(&to) {
            shared.outgoing.end(outgoing.bytes());
        }
        if let Some(lead) = self.lead.as_mut().filter(|_| status == SnapshotStatus::Finish) {
            lead.too_large_for.remove(&to);
            lead.catching_up.insert(to, CatchingUp { matched: 0, progress_at: shared.now });
        }
        self.raw.report_snapshot(to.0, status);
    }

    /// Whether a replica receives a snapshot, or the entries after one.
    pub(super) fn is_filling(&self) -> bool {
        !self.outgoing.is_empty() || self.lead.as_ref().is_some_and(|lead| !lead.catching_up.is_empty())
    }

    /// Forgets the replicas that have caught up after a snapshot, and those that make no progress.
    pub(super) fn watch_catching_up(&mut self, shared: &Shared) {
        let Some(mut catching_up) = self.lead.as_mut().map(|lead| std::mem::take(&mut lead.catching_up))
        else {
            return;
        };
        catching_up.retain(|id, progress| {
            let matched = self.raw.raft.prs().get(id.0).map_or(0, |known| known.matched);
            if matched > progress.matched {
                *progress = CatchingUp { matched, progress_at: shared.now };
            }
            !self.is_caught_up(*id, shared) && shared.now.since(progress.progress_at) < ABANDON_AFTER
        });
        if let Some(lead) = &mut self.lead {
            lead.catching_up = catching_up;
        }
    }

    /// Whether the replica's node cannot hold this state: no log brings it up to date.
    pub(super) fn is_too_large_for(&self, id: ReplicaId) -> bool {
        self.lead.as_ref().is_some_and(|lead| lead.too_large_for.contains_key(&id))
    }

    /// Whether the replica's node has reported that it can never hold this state.
    fn refused_lately(&self, id: ReplicaId, now: Timestamp) -> bool {
        let refused = self.lead.as_ref().and_then(|lead| lead.too_large_for.get(&id));
        refused.is_some_and(|at| now.since(*at) < ASK_AGAIN)
    }

    /// The replica's node can never hold this state. Reports it once per leadership.
    fn note_too_large(&mut self, id: ReplicaId, node: NodeId, shared: &mut Shared) {
        let Some(lead) = &mut self.lead else { return };
        if lead.too_large_for.insert(id, shared.now).is_none() {
            let (partition, bytes) = (self.partition, self.machine.bytes());
            shared.outputs.push_back(Output::TooLarge { partition, node, bytes });
        }
    }

    pub(super) fn tick_transfers(&mut self, shared: &mut Shared) {
        if self.incoming.as_ref().is_some_and(|incoming| incoming.is_abandoned(shared.now)) {
            self.drop_incoming(shared);
        }
        if self.outgoing.is_empty() {
            return;
        }
        let mut failed = Vec::new();
        let mut resent = Vec::new();
        for (id, outgoing) in &mut self.outgoing {
            match outgoing.retry(shared.now) {
                // Without a link, they are lost: it may come back in time.
                Ok(chunk) => resent.extend(chunk.map(|chunk| (*id, outgoing.node, chunk))),
                Err(TimedOut) => failed.push(*id),
            }
        }
        for (id, node, chunk) in resent {
            shared.send(node, Self::message(self.partition, self.id, id, Body::SnapshotChunk(chunk)));
        }
        for id in failed {
            self.end_outgoing(id, SnapshotStatus::Failure, shared);
        }
    }

    pub(super) fn take_ack(&mut self, from: ReplicaId, ack: &SnapshotAck, shared: &mut Shared) {
        let Some(outgoing) = self.outgoing.get_mut(&from) else {
            return;
        };
        if outgoing.transfer != ack.transfer {
            return;
        }
        let node = outgoing.node;
        match ack.state {
            SnapshotState::Received(bytes) => {
                outgoing.confirm(bytes, shared.now);
                for chunk in outgoing.next_chunks(shared.now) {
                    let body = Body::SnapshotChunk(chunk);
                    shared.send(node, Self::message(self.partition, self.id, from, body));
                }
            }
            SnapshotState::Installed => self.end_outgoing(from, SnapshotStatus::Finish, shared),
            SnapshotState::Refused => self.end_outgoing(from, SnapshotStatus::Failure, shared),
            SnapshotState::TooLarge => {
                self.note_too_large(from, node, shared);
                self.end_outgoing(from, SnapshotStatus::Failure, shared);
            }
        }
    }

    pub(super) fn take_chunk(
        &mut self,
        from: ReplicaId,
        node: NodeId,
        chunk: &SnapshotChunk,
        shared: &mut Shared,
    ) {
        let state = self.chunk_state(from, node, chunk, shared);
        let Some(state) = state else {
            shared.dropped += 1;
            return;
        };
        let ack = SnapshotAck { transfer: chunk.transfer, state };
        shared.send(node, Self::message(self.partition, self.id, from, Body::SnapshotAck(ack)));
    }

    /// Handles a chunk; returns the response, if any.
    fn chunk_state(
        &mut self,
        from: ReplicaId,
        node: NodeId,
        chunk: &SnapshotChunk,
        shared: &mut Shared,
    ) -> Option<SnapshotState> {
        if chunk.data.len() > PIECE_BYTES || chunk.header.len() > snapshot::MAX_HEADER_BYTES {
            return None;
        }
        if self.finished_transfer == Some(chunk.transfer) {
            return Some(SnapshotState::Installed);
        }
        let known = self
            .incoming
            .as_ref()
            .is_some_and(|incoming| incoming.from == from && incoming.transfer == chunk.transfer);
        if !known {
            match self.begin_incoming((from, node), chunk, shared) {
                TransferStart::Accepted => {}
                TransferStart::Refused => return Some(SnapshotState::Refused),
                TransferStart::TooLarge => return Some(SnapshotState::TooLarge),
                TransferStart::Invalid => return None,
            }
        }
        let incoming = self.incoming.as_mut()?;
        if incoming.take(chunk, shared.now).is_err() {
            self.drop_incoming(shared);
            return Some(SnapshotState::Refused);
        }
        let received = SnapshotState::Received(incoming.received);
        let is_complete = incoming.arrived().is_some();
        if incoming.leader_term >= self.raw.raft.term {
            // A snapshot chunk proves the leader's life as well as a heartbeat.
            self.hear(shared);
        }
        Some(if is_complete && !self.save_first(shared) { self.install(shared) } else { received })
    }

    /// The whole snapshot is here. Returns whether it must be saved before it is installed.
    fn save_first(&mut self, shared: &mut Shared) -> bool {
        let Some(mut incoming) = self.incoming.take() else { return false };
        let is_large = Self::is_large(incoming.bytes, shared);
        if let Some(Arrived { header, machine, saved_as }) = incoming.arrived().filter(|_| is_large)
            && saved_as.is_none()
        {
            let at = (header.index, header.term);
            *saved_as = Some(self.save(at, &header.voting, &header.roster, machine, shared));
        }
        self.incoming = Some(incoming);
        is_large
    }

    /// A snapshot is on the disk: installs it, if it is the one that arrived, and tells its sender.
    pub(super) fn install_saved(&mut self, id: u64, shared: &mut Shared) {
        let Some(incoming) = &mut self.incoming else { return };
        if incoming.arrived().is_none_or(|arrived| arrived.saved_as != Some(id)) {
            return;
        }
        let (from, node, transfer) = (incoming.from, incoming.node, incoming.transfer);
        let ack = SnapshotAck { transfer, state: self.install(shared) };
        shared.send(node, Self::message(self.partition, self.id, from, Body::SnapshotAck(ack)));
    }

    /// Handles the first chunk of a transfer; it replaces a transfer in progress.
    fn begin_incoming(
        &mut self,
        sender: (ReplicaId, NodeId),
        chunk: &SnapshotChunk,
        shared: &mut Shared,
    ) -> TransferStart {
        if chunk.offset != 0 {
            return TransferStart::Refused;
        }
        let Ok(header) = codec::decode::<SnapshotHeader>(&chunk.header) else {
            return TransferStart::Invalid;
        };
        if !self.is_sound(&header) {
            return TransferStart::Invalid;
        }
        if header.leader_term < self.raw.raft.term {
            return TransferStart::Refused;
        }
        self.drop_incoming(shared);
        let incoming = Incoming::new(sender, chunk.transfer, header, shared.now);
        if incoming.bytes > shared.memory.usage().limit.max(SMALL_BYTES) {
            return TransferStart::TooLarge;
        }
        let limit = shared.memory.limit_for_copies();
        if !shared.incoming.has_capacity(incoming.bytes, snapshot::MAX_INCOMING, limit) {
            return TransferStart::Refused;
        }
        shared.incoming.begin(incoming.bytes);
        self.incoming = Some(incoming);
        TransferStart::Accepted
    }

    fn is_sound(&self, header: &SnapshotHeader) -> bool {
        (1..=MAX_NUMBER).contains(&header.index)
            && (1..=header.leader_term).contains(&header.term)
            && header.leader_term <= MAX_NUMBER
            && header.roster.last_replica <= MAX_NUMBER
            && header.roster.config <= header.index
            && header.roster.replicas.len() <= 2 * MAX_REPLICAS
            && header.voting.is_sound(&header.roster, self.id)
            && !(self.is_leader() && header.leader_term == self.raw.raft.term)
    }

    pub(super) fn drop_incoming(&mut self, shared: &mut Shared) {
        if let Some(mut incoming) = self.incoming.take() {
            shared.incoming.end(incoming.bytes);
            if let Some(id) = incoming.arrived().and_then(|arrived| arrived.saved_as) {
                shared.discard(id);
            }
        }
    }

    /// The snapshot is complete, and on the disk if it had to be: lets the core decide. Returns whether this replica's
    /// state now includes it.
    fn install(&mut self, shared: &mut Shared) -> SnapshotState {
        let Some(incoming) = self.incoming.take() else {
            return SnapshotState::Refused;
        };
        shared.incoming.end(incoming.bytes);
        let (from, transfer) = (incoming.from, incoming.transfer);
        let Some(arrived) = incoming.into_arrived() else {
            return SnapshotState::Refused;
        };
        self.drain(shared);
        let header = &arrived.header;
        let (index, snapshot) = (header.index, convert::snapshot(header.index, header.term, &header.voting));
        let message = convert::snapshot_message(from, self.id, header.leader_term, snapshot);
        self.arrived = Some(arrived);
        let _ = self.raw.step(message);
        self.drain(shared);
        if let Some(id) = self.arrived.take().and_then(|refused| refused.saved_as) {
            shared.discard(id);
        }
        if self.applied() < index {
            return SnapshotState::Refused;
        }
        self.finished_transfer = Some(transfer);
        SnapshotState::Installed
    }

    pub(super) fn take_over_snapshot(&mut self, shared: &mut Shared) {
        let Some(arrived) = self.arrived.take() else {
            return;
        };
        let Arrived { header, machine, saved_as } = arrived;
        self.machine = machine;
        self.voting = header.voting;
        self.roster = header.roster;
        self.initialised = true;
        self.unreadable = None;
        self.readable = 0;
        self.hints.retain(|id, _| !self.roster.replicas.contains_key(id));
        self.raw.mut_store().install(header.index, header.term, &self.voting);
        match saved_as {
            Some(id) => self.refer_to(id, true, shared),
            None => self.persist_snapshot(true, shared),
        }
        self.relink(shared);
        self.offer_child(shared);
        while self.pending.front().is_some_and(|pending| pending.index <= header.index) {
            if let Some(tag) = self.pending.pop_front().and_then(|pending| pending.tag) {
                shared.outcome(tag, Outcome::Unknown);
            }
        }
    }
}
