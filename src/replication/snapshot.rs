//! Snapshot transfers: a snapshot is encoded, sent and restored piece by piece, so that a large partition neither fills a
//! frame nor delays the heartbeats of the others, and needs no second copy in memory.
//!
//! Go-back-N: the receiver accepts pieces in order only and reports how far it got. Without progress the sender
//! retransmits the next piece, with backoff, and gives up after a while. Once that piece has arrived, it retransmits
//! the others. The snapshot ends with a checksum of the whole. [`CongestionWindow`] decides how much is in flight.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::config::{Roster, VoterConfig};
use roundtable_core::backoff::Backoff;
use roundtable_core::codec::DecodeError;
use roundtable_core::congestion::{CongestionWindow, PIECE_BYTES, WINDOW_PIECES};
use roundtable_core::id::{NodeId, ReplicaId};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{Frozen, Restoring, StateMachine};
use roundtable_wire::raft::SnapshotChunk;

/// Largest snapshot header that a node accepts, in bytes.
pub(super) const MAX_HEADER_BYTES: usize = 64 * 1024;
/// Snapshots that a node sends concurrently; others wait for the next heartbeat.
pub(super) const MAX_OUTGOING: usize = 4;
/// Snapshots that a node receives concurrently.
pub(super) const MAX_INCOMING: usize = 8;
/// Without progress for this long and a round trip, the sender repeats the first piece that is not confirmed; then after
/// twice the time.
const RESEND_AFTER: Duration = Duration::from_millis(400);
/// Without progress for this long, both sides give up.
pub(super) const ABANDON_AFTER: Duration = Duration::from_secs(10);

/// The number and total size of the snapshots that a node is sending, or receiving.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct TransferTotals {
    // Invariant: both are sums over the transfers of all groups.
    count: usize,
    bytes: usize,
}

impl TransferTotals {
    /// Whether another snapshot of about `bytes` may start, within `max_count` snapshots and `max_bytes` in total. A
    /// single one always may, however large.
    pub(super) fn has_capacity(&self, bytes: usize, max_count: usize, max_bytes: usize) -> bool {
        self.count == 0 || (self.count < max_count && self.bytes.saturating_add(bytes) <= max_bytes)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn begin(&mut self, bytes: usize) {
        self.count += 1;
        self.bytes += bytes;
    }

    pub(super) fn end(&mut self, bytes: usize) {
        self.count -= 1;
        self.bytes -= bytes;
    }
}

/// The metadata of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SnapshotHeader {
    /// The term of the leader that sends it.
    pub(super) leader_term: u64,
    /// Index and term of the last applied entry.
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) voting: VoterConfig,
    pub(super) roster: Roster,
    /// [`StateMachine::memory`] of the state.
    pub(super) bytes: u64,
}

/// A snapshot that this node sends.
#[derive(Debug)]
pub(super) struct OutgoingSnapshot {
    pub(super) node: NodeId,
    pub(super) transfer: u64,
    header: Vec<u8>,
    bytes: usize,
    /// What is not encoded yet.
    frozen: Frozen,
    /// What is encoded, and in no piece yet.
    encoded: Bytes,
    /// The pieces that are not confirmed, and when each was first sent.
    window: VecDeque<(Bytes, Timestamp)>,
    congestion: CongestionWindow,
    /// The length of the pieces before the window.
    confirmed: u64,
    progress_at: Timestamp,
    sent_at: Timestamp,
    /// Pause before the next repetition.
    backoff: Backoff,
    /// The first piece was repeated: those after it are probably lost as well.
    is_repeating: bool,
}

impl OutgoingSnapshot {
    /// Sends `state` as it is now.
    pub(super) fn new(
        node: NodeId,
        transfer: u64,
        header: &SnapshotHeader,
        state: &StateMachine,
        now: Timestamp,
    ) -> Self {
        Self {
            node,
            transfer,
            header: roundtable_core::codec::encode(header),
            bytes: state.bytes(),
            frozen: state.freeze(),
            encoded: Bytes::new(),
            window: VecDeque::new(),
            congestion: CongestionWindow::new(WINDOW_PIECES * PIECE_BYTES),
            confirmed: 0,
            progress_at: now,
            sent_at: now,
            backoff: Backoff::new(RESEND_AFTER, Duration::MAX),
            is_repeating: false,
        }
    }

    /// [`StateMachine::bytes`] of the state.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The pieces that may be sent now.
    pub(super) fn next_chunks(&mut self, now: Timestamp) -> Vec<SnapshotChunk> {
        let sent = if self.is_repeating { 0 } else { self.window.len() };
        self.is_repeating = false;
        while let Some(bytes) = self.congestion.next_piece(self.bytes_before(self.window.len()))
            && !self.has_made_last_piece()
        {
            if self.encoded.is_empty() {
                self.encoded = self.frozen.next_piece(PIECE_BYTES).into();
            }
            self.window.push_back((self.encoded.split_to(bytes.min(self.encoded.len())), now));
        }
        self.chunks_from(sent, now)
    }

    /// Whether the last piece was made.
    fn has_made_last_piece(&self) -> bool {
        self.encoded.is_empty() && self.frozen.is_finished()
    }

    /// The length of the window's pieces before this one.
    fn bytes_before(&self, position: usize) -> usize {
        self.window.iter().take(position).map(|(piece, _)| piece.len()).sum()
    }

    fn chunks_from(&mut self, position: usize, now: Timestamp) -> Vec<SnapshotChunk> {
        if position < self.window.len() {
            self.sent_at = now;
        }
        let pieces = self.window.iter().enumerate().skip(position);
        pieces.map(|(position, (data, _))| self.chunk(position, data.clone())).collect()
    }

    fn chunk(&self, position: usize, data: Bytes) -> SnapshotChunk {
        let offset = self.confirmed + self.bytes_before(position) as u64;
        SnapshotChunk {
            transfer: self.transfer,
            header: if offset == 0 { self.header.clone() } else { Vec::new() },
            offset,
            is_last: position + 1 >= self.window.len() && self.has_made_last_piece(),
            data,
        }
    }

    /// The receiver has this many bytes.
    pub(super) fn confirm(&mut self, received: u64, now: Timestamp) {
        while let Some((first, sent_at)) = self.window.front()
            && self.confirmed + first.len() as u64 <= received
        {
            self.confirmed += first.len() as u64;
            self.congestion.confirmed(first.len(), now.since(*sent_at));
            self.window.pop_front();
            self.progress_at = now;
            self.backoff.set_pause(RESEND_AFTER + self.congestion.round_trip().min(RESEND_AFTER));
        }
        if self.window.is_empty() {
            // The receiver has everything, and is alive to install it.
            self.progress_at = now;
        }
    }

    /// The piece to send again because there was no progress; `Err` if it is time to give up.
    pub(super) fn retry(&mut self, now: Timestamp) -> Result<Option<SnapshotChunk>, TimedOut> {
        if now.since(self.progress_at) > ABANDON_AFTER {
            return Err(TimedOut);
        }
        if now.since(self.progress_at.max(self.sent_at)) <= self.backoff.pause() {
            return Ok(None);
        }
        self.sent_at = now;
        let Some((first, _)) = self.window.front().cloned() else {
            // Asks whether it is installed.
            return Ok(Some(self.chunk(0, Bytes::new())));
        };
        self.backoff.advance();
        self.is_repeating = true;
        Ok(Some(self.chunk(0, first)))
    }
}

/// No progress for too long.
#[derive(Debug)]
pub(super) struct TimedOut;

/// A snapshot that this node receives.
#[derive(Debug)]
pub(super) struct IncomingSnapshot {
    pub(super) from: ReplicaId,
    pub(super) node: NodeId,
    pub(super) transfer: u64,
    pub(super) leader_term: u64,
    /// The size that the header claims.
    pub(super) bytes: usize,
    /// Bytes that have arrived without a gap.
    pub(super) received: u64,
    stage: IncomingStage,
    /// When the next piece arrived, or the sender last asked about the end.
    progress_at: Timestamp,
}

#[derive(Debug)]
enum IncomingStage {
    Arriving(SnapshotHeader, Box<Restoring>),
    /// The whole snapshot is here and valid.
    Arrived(Box<ArrivedSnapshot>),
    /// The snapshot was damaged.
    Failed,
}

impl IncomingSnapshot {
    pub(super) fn new(
        (from, node): (ReplicaId, NodeId),
        transfer: u64,
        header: SnapshotHeader,
        now: Timestamp,
    ) -> Self {
        Self {
            from,
            node,
            transfer,
            leader_term: header.leader_term,
            bytes: usize::try_from(header.bytes).unwrap_or(usize::MAX),
            received: 0,
            stage: IncomingStage::Arriving(header, Box::default()),
            progress_at: now,
        }
    }

    /// Adds a piece to the state if it is the next. `Err`: no correct replica has sent this snapshot.
    pub(super) fn take(&mut self, chunk: &SnapshotChunk, now: Timestamp) -> Result<(), DecodeError> {
        let IncomingStage::Arriving(_, restoring) = &mut self.stage else {
            self.progress_at = now;
            return Ok(());
        };
        if chunk.offset != self.received || (chunk.data.is_empty() && !chunk.is_last) {
            return Ok(());
        }
        self.progress_at = now;
        self.received += chunk.data.len() as u64;
        restoring.push(&chunk.data)?;
        if restoring.bytes() > self.bytes {
            return Err(DecodeError::TrailingBytes(restoring.bytes() - self.bytes));
        }
        if chunk.is_last
            && let IncomingStage::Arriving(header, restoring) =
                std::mem::replace(&mut self.stage, IncomingStage::Failed)
        {
            let machine = restoring.finish()?;
            self.stage =
                IncomingStage::Arrived(Box::new(ArrivedSnapshot { header, machine, saved_as: None }));
        }
        Ok(())
    }

    /// The snapshot, if all of it has arrived.
    pub(super) fn arrived(&mut self) -> Option<&mut ArrivedSnapshot> {
        match &mut self.stage {
            IncomingStage::Arrived(arrived) => Some(arrived),
            IncomingStage::Arriving(..) | IncomingStage::Failed => None,
        }
    }

    pub(super) fn into_arrived(self) -> Option<ArrivedSnapshot> {
        match self.stage {
            IncomingStage::Arrived(arrived) => Some(*arrived),
            IncomingStage::Arriving(..) | IncomingStage::Failed => None,
        }
    }

    pub(super) fn is_abandoned(&self, now: Timestamp) -> bool {
        now.since(self.progress_at) > ABANDON_AFTER
    }
}

/// A snapshot that has arrived completely, is valid, and only needs the consent of Raft.
#[derive(Debug)]
pub(super) struct ArrivedSnapshot {
    pub(super) header: SnapshotHeader,
    pub(super) machine: StateMachine,
    /// The id under which it is being saved; `None`: it is small.
    pub(super) saved_as: Option<u64>,
}
