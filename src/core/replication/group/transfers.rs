//! Snapshots for replicas that the log can no longer bring up to date: sent in pieces, installed as a whole.
//!
//! **Rule.** The core learns of a snapshot only when all of it has arrived, is restored, and its checksum is right: if
//! the core then accepts it, the state is replaced in one step. The core's own message carries no data. Each piece
//! renews the vote guard like any message from the leader, so that a long transfer does not look like silence.
//!
//! **On the disk first.** A durable replica saves a large snapshot before it offers it to the core: see `persistence`.
//! Meanwhile it answers that it has everything, and the sender asks now and then.
//!
//! **No size is too large.** Neither side holds more than a few pieces. The leader keeps the log entries after the
//! snapshot until the replica has caught up, however many there are, as long as they are fewer bytes than the state
//! (see `pass`): otherwise, a replica of a large partition that is written to would need one snapshot after the other.
//! A state is refused, and that is reported, only if the receiving node has no room for it (see `memory`).

use raft::SnapshotStatus;

use super::messages::MAX_NUMBER;
use super::{Group, GroupContext, Readability};
use crate::codec;
use crate::id::{NodeId, ReplicaId};
use crate::pace::PIECE_BYTES;
use crate::replication::message::{Body, SnapshotAck, SnapshotChunk, SnapshotState};
use crate::replication::snapshot::{
    self, ArrivedSnapshot, IncomingSnapshot, OutgoingSnapshot, SnapshotHeader, TimedOut, TransferTotals,
};
use crate::replication::{MAX_REPLICAS, Output, convert};
use crate::vec_map::VecMap;

/// Whether a transfer was accepted.
enum TransferStart {
    Accepted,
    /// Not now, or the chunk is not the first.
    Refused,
    /// This node has no room for the state.
    TooLarge,
    /// No correct replica sends such a first chunk.
    Invalid,
}

/// The snapshots that a replica sends and receives.
#[derive(Debug, Default)]
pub(super) struct SnapshotTransfers {
    outgoing: VecMap<ReplicaId, OutgoingSnapshot>,
    incoming: Option<IncomingSnapshot>,
    /// The last transfer that was installed.
    finished: Option<u64>,
    /// The snapshot about which the core is deciding.
    arrived: Option<ArrivedSnapshot>,
}

impl SnapshotTransfers {
    pub(super) fn is_active(&self) -> bool {
        self.incoming.is_some() || !self.outgoing.is_empty()
    }

    pub(super) fn is_sending(&self, to: ReplicaId) -> bool {
        self.outgoing.contains_key(&to)
    }

    pub(super) fn drop_outgoing(&mut self, to: ReplicaId, cx: &mut GroupContext) {
        if let Some(outgoing) = self.outgoing.remove(&to) {
            cx.outgoing.end(outgoing.bytes());
        }
    }

    fn drop_incoming(&mut self, cx: &mut GroupContext) {
        if let Some(mut incoming) = self.incoming.take() {
            cx.incoming.end(incoming.bytes);
            if let Some(id) = incoming.arrived().and_then(|arrived| arrived.saved_as) {
                cx.discard(id);
            }
        }
    }

    pub(super) fn close(&mut self, cx: &mut GroupContext) {
        for outgoing in std::mem::take(&mut self.outgoing).values() {
            cx.outgoing.end(outgoing.bytes());
        }
        self.drop_incoming(cx);
    }
}

impl Group {
    /// Adds this replica's transfers to the sums of those that are sent, and of those that are received.
    pub(in crate::replication) fn count_transfers(
        &self,
        sent: &mut TransferTotals,
        received: &mut TransferTotals,
    ) {
        self.snapshots.outgoing.values().for_each(|outgoing| sent.begin(outgoing.bytes()));
        self.snapshots.incoming.iter().for_each(|incoming| received.begin(incoming.bytes));
    }

    pub(super) fn send_snapshot(&mut self, to: ReplicaId, cx: &mut GroupContext) {
        if !self.is_leader() {
            // This replica no longer leads, and must not send snapshots as if it led in the new term.
            return self.end_outgoing(to, SnapshotStatus::Failure, cx);
        }
        if self.followers().refuses_snapshot(to, cx.now) {
            // Do not even create the snapshot: the core asks again with every heartbeat.
            return self.end_outgoing(to, SnapshotStatus::Failure, cx);
        }
        // Drop the previous transfer before there are two frozen states.
        self.snapshots.drop_outgoing(to, cx);
        let node = self.replicas.node_of(to).filter(|node| cx.linked.contains(node));
        let Some(node) = node else {
            return self.end_outgoing(to, SnapshotStatus::Failure, cx);
        };
        let (limit, bytes) = (cx.memory.limit_for_copies(), self.machine.bytes());
        if !cx.outgoing.has_capacity(bytes, snapshot::MAX_OUTGOING, limit) {
            return self.raw.report_snapshot(to.0, SnapshotStatus::Failure);
        }
        cx.outgoing.begin(bytes);
        let (index, term) = self.raw.store().applied();
        let header = SnapshotHeader {
            leader_term: self.raw.raft.term,
            index,
            term,
            voting: self.replicas.voting().clone(),
            roster: self.replicas.roster().clone(),
            bytes: self.machine.memory() as u64,
        };
        let transfer = cx.next_id();
        let mut outgoing = OutgoingSnapshot::new(node, transfer, &header, &self.machine, cx.now);
        for chunk in outgoing.next_chunks(cx.now) {
            self.replicas.send(node, to, Body::SnapshotChunk(chunk), cx);
        }
        self.snapshots.outgoing.insert(to, outgoing);
        if let Some(lead) = &mut self.lead {
            lead.followers.note_snapshot_begun(to);
        }
    }

    /// The leadership has ended.
    pub(super) fn fail_outgoing(&mut self, cx: &mut GroupContext) {
        while let Some(&id) = self.snapshots.outgoing.keys().next() {
            self.end_outgoing(id, SnapshotStatus::Failure, cx);
        }
    }

    fn end_outgoing(&mut self, to: ReplicaId, status: SnapshotStatus, cx: &mut GroupContext) {
        self.snapshots.drop_outgoing(to, cx);
        if let Some(lead) = self.lead.as_mut().filter(|_| status == SnapshotStatus::Finish) {
            lead.followers.note_snapshot_finished(to, cx.now);
        }
        self.raw.report_snapshot(to.0, status);
    }

    /// Whether a replica receives a snapshot, or the entries after one.
    pub(super) fn is_filling(&self) -> bool {
        !self.snapshots.outgoing.is_empty() || self.followers().catching_up().next().is_some()
    }

    /// The replica's node has no room for this state. Reports it once per leadership.
    fn note_too_large(&mut self, id: ReplicaId, node: NodeId, cx: &mut GroupContext) {
        let Some(lead) = &mut self.lead else { return };
        if lead.followers.note_too_large(id, cx.now) {
            let (partition, bytes) = (self.partition, self.machine.bytes());
            cx.outputs.push_back(Output::TooLarge { partition, node, bytes });
        }
    }

    pub(super) fn tick_transfers(&mut self, cx: &mut GroupContext) {
        if self.snapshots.incoming.as_ref().is_some_and(|incoming| incoming.is_abandoned(cx.now)) {
            self.snapshots.drop_incoming(cx);
        }
        if self.snapshots.outgoing.is_empty() {
            return;
        }
        let mut failed = Vec::new();
        let mut resent = Vec::new();
        for (id, outgoing) in &mut self.snapshots.outgoing {
            match outgoing.retry(cx.now) {
                // Without a link the chunk is lost, but the link may return in time.
                Ok(chunk) => resent.extend(chunk.map(|chunk| (*id, outgoing.node, chunk))),
                Err(TimedOut) => failed.push(*id),
            }
        }
        for (id, node, chunk) in resent {
            self.replicas.send(node, id, Body::SnapshotChunk(chunk), cx);
        }
        for id in failed {
            self.end_outgoing(id, SnapshotStatus::Failure, cx);
        }
    }

    pub(super) fn take_ack(&mut self, from: ReplicaId, ack: &SnapshotAck, cx: &mut GroupContext) {
        let Some(outgoing) = self.snapshots.outgoing.get_mut(&from) else {
            return;
        };
        if outgoing.transfer != ack.transfer {
            return;
        }
        let node = outgoing.node;
        match ack.state {
            SnapshotState::Received(bytes) => {
                outgoing.confirm(bytes, cx.now);
                for chunk in outgoing.next_chunks(cx.now) {
                    let body = Body::SnapshotChunk(chunk);
                    self.replicas.send(node, from, body, cx);
                }
            }
            SnapshotState::Installed => self.end_outgoing(from, SnapshotStatus::Finish, cx),
            SnapshotState::Refused => self.end_outgoing(from, SnapshotStatus::Failure, cx),
            SnapshotState::TooLarge => {
                self.note_too_large(from, node, cx);
                self.end_outgoing(from, SnapshotStatus::Failure, cx);
            }
        }
    }

    pub(super) fn take_chunk(
        &mut self,
        from: ReplicaId,
        node: NodeId,
        chunk: &SnapshotChunk,
        cx: &mut GroupContext,
    ) {
        let state = self.chunk_state(from, node, chunk, cx);
        let Some(state) = state else {
            cx.dropped += 1;
            return;
        };
        let ack = SnapshotAck { transfer: chunk.transfer, state };
        self.replicas.send(node, from, Body::SnapshotAck(ack), cx);
    }

    /// Handles a chunk; returns the response, if any.
    fn chunk_state(
        &mut self,
        from: ReplicaId,
        node: NodeId,
        chunk: &SnapshotChunk,
        cx: &mut GroupContext,
    ) -> Option<SnapshotState> {
        if chunk.data.len() > PIECE_BYTES || chunk.header.len() > snapshot::MAX_HEADER_BYTES {
            return None;
        }
        if self.snapshots.finished == Some(chunk.transfer) {
            return Some(SnapshotState::Installed);
        }
        let known = self
            .snapshots
            .incoming
            .as_ref()
            .is_some_and(|incoming| incoming.from == from && incoming.transfer == chunk.transfer);
        if !known {
            match self.begin_incoming((from, node), chunk, cx) {
                TransferStart::Accepted => {}
                TransferStart::Refused => return Some(SnapshotState::Refused),
                TransferStart::TooLarge => return Some(SnapshotState::TooLarge),
                TransferStart::Invalid => return None,
            }
        }
        let incoming = self.snapshots.incoming.as_mut()?;
        if incoming.take(chunk, cx.now).is_err() {
            self.snapshots.drop_incoming(cx);
            return Some(SnapshotState::Refused);
        }
        let received = SnapshotState::Received(incoming.received);
        let is_complete = incoming.arrived().is_some();
        if incoming.leader_term >= self.raw.raft.term {
            // A snapshot chunk shows that the leader is alive, as a heartbeat does.
            self.hear(cx);
        }
        Some(if is_complete && !self.save_first(cx) { self.install(cx) } else { received })
    }

    /// The whole snapshot is here. Returns whether it must be saved before it is installed.
    fn save_first(&mut self, cx: &mut GroupContext) -> bool {
        let Some(mut incoming) = self.snapshots.incoming.take() else { return false };
        let is_large = cx.config.is_large(incoming.bytes);
        if let Some(ArrivedSnapshot { header, machine, saved_as }) = incoming.arrived().filter(|_| is_large)
            && saved_as.is_none()
        {
            let at = (header.index, header.term);
            *saved_as = Some(self.persistence.save(at, &header.voting, &header.roster, machine, cx));
        }
        self.snapshots.incoming = Some(incoming);
        is_large
    }

    /// A snapshot is on the disk: installs it, if it is the one that arrived, and tells its sender.
    pub(super) fn install_saved(&mut self, id: u64, cx: &mut GroupContext) {
        let Some(incoming) = &mut self.snapshots.incoming else { return };
        if incoming.arrived().is_none_or(|arrived| arrived.saved_as != Some(id)) {
            return;
        }
        let (from, node, transfer) = (incoming.from, incoming.node, incoming.transfer);
        let ack = SnapshotAck { transfer, state: self.install(cx) };
        self.replicas.send(node, from, Body::SnapshotAck(ack), cx);
    }

    /// Handles the first chunk of a transfer; it replaces a transfer in progress.
    fn begin_incoming(
        &mut self,
        sender: (ReplicaId, NodeId),
        chunk: &SnapshotChunk,
        cx: &mut GroupContext,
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
        self.snapshots.drop_incoming(cx);
        let incoming = IncomingSnapshot::new(sender, chunk.transfer, header, cx.now);
        let held = self.initialised.then(|| self.machine.memory());
        if !cx.memory.has_room(held, incoming.bytes, 0) {
            return TransferStart::TooLarge;
        }
        let limit = cx.memory.limit_for_copies();
        if !cx.incoming.has_capacity(incoming.bytes, snapshot::MAX_INCOMING, limit)
            || !cx.memory.has_room(held, incoming.bytes, cx.incoming.bytes())
        {
            return TransferStart::Refused;
        }
        cx.incoming.begin(incoming.bytes);
        self.snapshots.incoming = Some(incoming);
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

    /// The snapshot is complete, and on the disk if it had to be: lets the core decide. Returns whether this replica's
    /// state now includes it.
    fn install(&mut self, cx: &mut GroupContext) -> SnapshotState {
        let Some(incoming) = self.snapshots.incoming.take() else {
            return SnapshotState::Refused;
        };
        cx.incoming.end(incoming.bytes);
        let (from, transfer) = (incoming.from, incoming.transfer);
        let Some(arrived) = incoming.into_arrived() else {
            return SnapshotState::Refused;
        };
        self.run_pass(cx);
        let header = &arrived.header;
        let (index, snapshot) = (header.index, convert::snapshot(header.index, header.term, &header.voting));
        let message = convert::snapshot_message(from, self.id, header.leader_term, snapshot);
        self.snapshots.arrived = Some(arrived);
        let _ = self.raw.step(message);
        self.run_pass(cx);
        if let Some(id) = self.snapshots.arrived.take().and_then(|refused| refused.saved_as) {
            cx.discard(id);
        }
        // The next snapshot may begin before the driver counts this one.
        let size = self.size(cx);
        cx.update_memory(|memory| memory.count(self.partition, size));
        if self.applied() < index {
            return SnapshotState::Refused;
        }
        self.snapshots.finished = Some(transfer);
        SnapshotState::Installed
    }

    pub(super) fn adopt_snapshot(&mut self, cx: &mut GroupContext) {
        let Some(arrived) = self.snapshots.arrived.take() else {
            return;
        };
        let ArrivedSnapshot { header, machine, saved_as } = arrived;
        self.machine = machine;
        self.replicas.adopt(header.roster, header.voting, cx);
        self.initialised = true;
        self.readability = Readability::default();
        self.committed = super::CommittedEntries::default();
        self.raw.mut_store().install(header.index, header.term, self.replicas.voting());
        match saved_as {
            Some(id) => self.persistence.refer_to(id, true, cx),
            None => self.persistence.persist_snapshot(true, &self.raw, &self.replicas, &self.machine, cx),
        }
        self.offer_child(cx);
        self.proposals.give_up_to(header.index, cx);
    }
}
