//! Snapshots for replicas that the log can no longer bring up to date: sent in pieces, installed as a whole.
//!
//! **Rule.** Raft learns of a snapshot only when all of it has arrived, is restored, and its checksum is right: if
//! Raft then accepts it, the state is replaced in one step. Raft's own message carries no data. Each piece
//! renews the vote guard like any message from the leader, so that a long transfer does not look like silence.
//!
//! **On the disk first.** A durable replica saves a large snapshot before it offers it to Raft: see `persistence`.
//! Meanwhile it responds that it has all pieces, and the sender polls it until the snapshot is installed.
//!
//! **No size is too large.** Neither side holds more than a few pieces. The leader keeps the log entries after the
//! snapshot until the replica has caught up, however many there are, as long as they are fewer bytes than the state
//! (see `pass`): otherwise, a replica of a large partition that is written to would need one snapshot after the other.
//! A state is refused, and that is reported, only if the receiving node has no room for it (see `memory`).

use raft::{SnapshotStatus, StateRole};

use super::followers::Followers;
use super::messages::MAX_NUMBER;
use super::replicas::Replicas;
use super::{Group, GroupContext, Persistence, RawRaft, Readability};
use crate::snapshot::{
    self, ArrivedSnapshot, IncomingSnapshot, OutgoingSnapshot, SnapshotHeader, TimedOut, TransferTotals,
};
use crate::{InvalidMessage, Output, convert};
use roundtable_core::codec;
use roundtable_core::congestion::PIECE_BYTES;
use roundtable_core::id::{NodeId, ReplicaId};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::vec_map::VecMap;
use roundtable_state_machine::StateMachine;
use roundtable_wire::raft::MAX_REPLICAS;
use roundtable_wire::raft::{Body, SnapshotAck, SnapshotChunk, SnapshotState};

/// The response to a chunk that is not taken. `None`: no correct replica sends such a chunk.
type ChunkRefusal = Option<SnapshotState>;

/// The snapshots that a replica sends and receives.
#[derive(Debug, Default)]
pub(crate) struct SnapshotTransfers {
    outgoing: VecMap<ReplicaId, OutgoingSnapshot>,
    incoming: Option<IncomingSnapshot>,
    /// The last transfer that was installed.
    // Invariant: it is not the incoming one.
    finished: Option<u64>,
    /// The snapshot about which Raft is deciding.
    // Invariant: `None` outside of `Group::install`.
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

    fn end_outgoing(
        &mut self,
        to: ReplicaId,
        status: SnapshotStatus,
        raw: &mut RawRaft,
        cx: &mut GroupContext,
    ) {
        self.drop_outgoing(to, cx);
        raw.report_snapshot(to.0, status);
    }

    /// The leadership has ended.
    pub(super) fn fail_outgoing(&mut self, raw: &mut RawRaft, cx: &mut GroupContext) {
        while let Some(&id) = self.outgoing.keys().next() {
            self.end_outgoing(id, SnapshotStatus::Failure, raw, cx);
        }
    }

    pub(super) fn tick(&mut self, raw: &mut RawRaft, replicas: &Replicas, cx: &mut GroupContext) {
        if self.incoming.as_ref().is_some_and(|incoming| incoming.is_abandoned(cx.now)) {
            self.drop_incoming(cx);
        }
        if self.outgoing.is_empty() {
            return;
        }
        let mut failed = Vec::new();
        let mut resent = Vec::new();
        for (id, outgoing) in &mut self.outgoing {
            match outgoing.retry(cx.now) {
                // Without a link the chunk is lost, but the link may return in time.
                Ok(chunk) => resent.extend(chunk.map(|chunk| (*id, outgoing.node, chunk))),
                Err(TimedOut) => failed.push(*id),
            }
        }
        for (id, node, chunk) in resent {
            replicas.send(node, id, Body::SnapshotChunk(chunk), cx);
        }
        for id in failed {
            self.end_outgoing(id, SnapshotStatus::Failure, raw, cx);
        }
    }

    pub(super) fn send(
        &mut self,
        to: ReplicaId,
        followers: Option<&mut Followers>,
        raw: &mut RawRaft,
        replicas: &Replicas,
        machine: &StateMachine,
        cx: &mut GroupContext,
    ) {
        if raw.raft.state != StateRole::Leader {
            // This replica no longer leads, and must not send snapshots as if it led in the new term.
            return self.end_outgoing(to, SnapshotStatus::Failure, raw, cx);
        }
        if followers.as_ref().is_some_and(|followers| followers.refuses_snapshot(to, cx.now)) {
            // Do not even create the snapshot: Raft asks again with every heartbeat.
            return self.end_outgoing(to, SnapshotStatus::Failure, raw, cx);
        }
        // Drop the previous transfer before there are two frozen states.
        self.drop_outgoing(to, cx);
        let node = replicas.node_of(to).filter(|node| cx.linked.contains(node));
        let Some(node) = node else {
            return self.end_outgoing(to, SnapshotStatus::Failure, raw, cx);
        };
        let limit = cx.memory.limit_for_copies();
        let bytes = machine.bytes();
        if !cx.outgoing.has_capacity(bytes, snapshot::MAX_OUTGOING, limit) {
            return raw.report_snapshot(to.0, SnapshotStatus::Failure);
        }
        cx.outgoing.begin(bytes);
        let (index, term) = raw.store().applied();
        let header = SnapshotHeader {
            leader_term: raw.raft.term,
            index,
            term,
            voting: replicas.voting().clone(),
            roster: replicas.roster().clone(),
            bytes: machine.memory() as u64,
        };
        let transfer = cx.next_id();
        let mut outgoing = OutgoingSnapshot::new(node, transfer, &header, machine, cx.now);
        for chunk in outgoing.next_chunks(cx.now) {
            replicas.send(node, to, Body::SnapshotChunk(chunk), cx);
        }
        self.outgoing.insert(to, outgoing);
        if let Some(followers) = followers {
            followers.note_snapshot_begun(to);
        }
    }

    pub(super) fn take_ack(
        &mut self,
        (from, ack): (ReplicaId, &SnapshotAck),
        followers: Option<&mut Followers>,
        raw: &mut RawRaft,
        replicas: &Replicas,
        machine: &StateMachine,
        cx: &mut GroupContext,
    ) {
        let Some(outgoing) = self.outgoing.get_mut(&from) else {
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
                    replicas.send(node, from, body, cx);
                }
            }
            SnapshotState::Installed => {
                if let Some(followers) = followers {
                    followers.note_snapshot_finished(from, cx.now);
                }
                self.end_outgoing(from, SnapshotStatus::Finish, raw, cx);
            }
            SnapshotState::Refused => self.end_outgoing(from, SnapshotStatus::Failure, raw, cx),
            SnapshotState::TooLarge => {
                // Reported once per leadership.
                if followers.is_some_and(|followers| followers.note_too_large(from, cx.now)) {
                    let partition = replicas.partition();
                    let bytes = machine.bytes();
                    cx.outputs.push_back(Output::TooLarge { partition, node, bytes });
                }
                self.end_outgoing(from, SnapshotStatus::Failure, raw, cx);
            }
        }
    }

    /// Whether a replica receives a snapshot, or the entries after one.
    pub(super) fn is_filling(&self, followers: &Followers) -> bool {
        !self.outgoing.is_empty() || followers.catching_up().next().is_some()
    }

    /// Adds this replica's transfers to the sums of those that are sent, and of those that are received.
    pub(crate) fn count(&self, sent: &mut TransferTotals, received: &mut TransferTotals) {
        self.outgoing.values().for_each(|outgoing| sent.begin(outgoing.bytes()));
        self.incoming.iter().for_each(|incoming| received.begin(incoming.bytes));
    }

    /// Handles the first chunk of a transfer; it replaces a transfer in progress.
    fn begin_incoming(
        &mut self,
        sender: (ReplicaId, NodeId),
        chunk: &SnapshotChunk,
        raw: &RawRaft,
        replicas: &Replicas,
        machine: &StateMachine,
        cx: &mut GroupContext,
    ) -> Result<(), ChunkRefusal> {
        if chunk.offset != 0 {
            return Err(Some(SnapshotState::Refused));
        }
        let Ok(header) = codec::decode::<SnapshotHeader>(&chunk.header) else {
            return Err(None);
        };
        if !header.is_sound(raw, replicas) {
            return Err(None);
        }
        if header.leader_term < raw.raft.term {
            return Err(Some(SnapshotState::Refused));
        }
        self.drop_incoming(cx);
        let incoming = IncomingSnapshot::new(sender, chunk.transfer, header, cx.now);
        let held = replicas.are_known().then(|| machine.memory());
        if !cx.memory.has_room(held, incoming.bytes, 0) {
            return Err(Some(SnapshotState::TooLarge));
        }
        let limit = cx.memory.limit_for_copies();
        if !cx.incoming.has_capacity(incoming.bytes, snapshot::MAX_INCOMING, limit)
            || !cx.memory.has_room(held, incoming.bytes, cx.incoming.bytes())
        {
            return Err(Some(SnapshotState::Refused));
        }
        cx.incoming.begin(incoming.bytes);
        self.incoming = Some(incoming);
        Ok(())
    }

    /// Adds a chunk to its transfer, which it returns.
    fn take_chunk(
        &mut self,
        sender: (ReplicaId, NodeId),
        chunk: &SnapshotChunk,
        raw: &RawRaft,
        replicas: &Replicas,
        machine: &StateMachine,
        cx: &mut GroupContext,
    ) -> Result<&IncomingSnapshot, ChunkRefusal> {
        if chunk.data.len() > PIECE_BYTES || chunk.header.len() > snapshot::MAX_HEADER_BYTES {
            return Err(None);
        }
        if self.finished == Some(chunk.transfer) {
            return Err(Some(SnapshotState::Installed));
        }
        if self
            .incoming
            .as_ref()
            .is_none_or(|known| (known.from, known.transfer) != (sender.0, chunk.transfer))
        {
            self.begin_incoming(sender, chunk, raw, replicas, machine, cx)?;
        }
        if self.incoming.as_mut().is_some_and(|incoming| incoming.take(chunk, cx.now).is_err()) {
            self.drop_incoming(cx);
        }
        self.incoming.as_ref().ok_or(Some(SnapshotState::Refused))
    }

    /// Whether the whole snapshot is here, and can be installed at once. Begins to save a large one instead.
    fn prepare_install(&mut self, persistence: &Persistence, cx: &mut GroupContext) -> bool {
        let Some(incoming) = &mut self.incoming else { return false };
        let is_large = cx.config.is_large(incoming.bytes);
        let Some(ArrivedSnapshot { header, machine, saved_as }) = incoming.arrived() else { return false };
        if is_large && saved_as.is_none() {
            let at = (header.index, header.term);
            *saved_as = Some(persistence.save(at, &header.voting, &header.roster, machine, cx));
        }
        !is_large
    }

    /// The incoming transfer, if its snapshot was saved with this id.
    fn saved_as(&mut self, id: u64) -> Option<&IncomingSnapshot> {
        let incoming = self.incoming.as_mut()?;
        (incoming.arrived()?.saved_as == Some(id)).then_some(incoming)
    }

    /// Ends the incoming transfer. Returns its sender, its id and its snapshot, if that is complete.
    fn end_incoming(&mut self, cx: &mut GroupContext) -> Option<(ReplicaId, u64, ArrivedSnapshot)> {
        let incoming = self.incoming.take()?;
        cx.incoming.end(incoming.bytes);
        Some((incoming.from, incoming.transfer, incoming.into_arrived()?))
    }

    /// Offers a snapshot to Raft, and keeps it for [`Self::take_offered`].
    fn offer(&mut self, from: ReplicaId, arrived: ArrivedSnapshot, raw: &mut RawRaft) {
        let header = &self.arrived.insert(arrived).header;
        let snapshot = convert::snapshot(header.index, header.term, &header.voting);
        let _ =
            raw.step(convert::snapshot_message(from, ReplicaId(raw.raft.id), header.leader_term, snapshot));
    }

    fn take_offered(&mut self) -> Option<ArrivedSnapshot> {
        self.arrived.take()
    }

    fn note_installed(&mut self, transfer: u64) {
        self.finished = Some(transfer);
    }

    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.arrived.is_none(), self.incoming.iter().all(|it| Some(it.transfer) != self.finished));
        Ok(())
    }
}

impl SnapshotHeader {
    fn is_sound(&self, raw: &RawRaft, replicas: &Replicas) -> bool {
        (1..=MAX_NUMBER).contains(&self.index)
            && (1..=self.leader_term).contains(&self.term)
            && self.leader_term <= MAX_NUMBER
            && self.roster.last_replica <= MAX_NUMBER
            && self.roster.config <= self.index
            && self.roster.replicas.len() <= 2 * MAX_REPLICAS
            && self.voting.is_sound(&self.roster, replicas.id())
            && !(raw.raft.state == StateRole::Leader && self.leader_term == raw.raft.term)
    }
}

impl Group {
    pub(crate) fn snapshots(&self) -> &SnapshotTransfers {
        &self.snapshots
    }

    pub(super) fn take_chunk(
        &mut self,
        from: ReplicaId,
        node: NodeId,
        chunk: &SnapshotChunk,
        cx: &mut GroupContext,
    ) {
        let taken =
            self.snapshots.take_chunk((from, node), chunk, &self.raw, &self.replicas, &self.machine, cx);
        let state = match taken {
            Ok(&IncomingSnapshot { received, leader_term, .. }) => {
                if leader_term >= self.raw.raft.term {
                    // A snapshot chunk shows that the leader is alive, as a heartbeat does.
                    self.hear(cx);
                }
                let is_ready = self.snapshots.prepare_install(&self.persistence, cx);
                if is_ready { self.install(cx) } else { SnapshotState::Received(received) }
            }
            Err(Some(state)) => state,
            Err(None) => return cx.invalid = Some(InvalidMessage::MalformedSnapshot),
        };
        let ack = SnapshotAck { transfer: chunk.transfer, state };
        self.replicas.send(node, from, Body::SnapshotAck(ack), cx);
    }

    /// A snapshot is on the disk: installs it, if it is the one that arrived, and tells its sender.
    pub(super) fn install_saved(&mut self, id: u64, cx: &mut GroupContext) {
        let Some(&IncomingSnapshot { from, node, transfer, .. }) = self.snapshots.saved_as(id) else {
            return;
        };
        let ack = SnapshotAck { transfer, state: self.install(cx) };
        self.replicas.send(node, from, Body::SnapshotAck(ack), cx);
    }

    /// The snapshot is complete, and on the disk if it had to be: lets Raft decide. Returns whether this replica's
    /// state now includes it.
    fn install(&mut self, cx: &mut GroupContext) -> SnapshotState {
        let Some((from, transfer, arrived)) = self.snapshots.end_incoming(cx) else {
            return SnapshotState::Refused;
        };
        let index = arrived.header.index;
        self.run_pass(cx);
        self.snapshots.offer(from, arrived, &mut self.raw);
        self.run_pass(cx);
        if let Some(id) = self.snapshots.take_offered().and_then(|refused| refused.saved_as) {
            cx.discard(id);
        }
        // The next snapshot may begin before the driver counts this one.
        let size = self.size(cx);
        cx.update_memory(|memory| memory.count(self.partition, size));
        if self.applied() < index {
            return SnapshotState::Refused;
        }
        self.snapshots.note_installed(transfer);
        SnapshotState::Installed
    }

    pub(super) fn adopt_snapshot(&mut self, cx: &mut GroupContext) {
        let Some(arrived) = self.snapshots.take_offered() else {
            return;
        };
        let ArrivedSnapshot { header, machine, saved_as } = arrived;
        self.persistence.snapshot_bytes = machine.bytes();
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
