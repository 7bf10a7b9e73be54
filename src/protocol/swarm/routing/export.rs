//! Keeps the exports of partitions that clients fetch in pieces for a backup. Exports are limited in number, size and
//! lifetime.
//!
//! An export is the state of a partition at one moment, so that it is consistent. It shares the keys with the partition,
//! and each piece is encoded when the client asks for it: so an export needs memory only for what changes meanwhile, and
//! delays no other request. The node drops it once it is fetched or has been idle for a while. A client that comes too
//! late starts again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::swarm::JoinedMember;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{Frozen, StateMachine};
use roundtable_wire::{ExportCopy, MAX_PIECE_BYTES, Refusal, ReplicaCopies};

/// The most exports on a node, including those that are not created yet.
const MAX_EXPORTS: usize = 8;
/// The most bytes that all exports together may come to need, less on a node with little memory. A single export may be
/// larger.
const MAX_EXPORT_BYTES: usize = 512 * 1024 * 1024;
/// An export is dropped after this time without a request.
const EXPORT_TTL: Duration = Duration::from_secs(30);
/// After this time without a request, an export may be dropped in favour of another: its client may have died. Well
/// below the time for which clients retry.
const EXPORT_IDLE: Duration = Duration::from_secs(2);
/// The most fetched exports that the node remembers, for clients that ask for the end again.
const MAX_FETCHED: usize = 64;

#[derive(Debug)]
struct Export {
    /// The part of the exported partition's state that the client has not fetched yet.
    rest: Frozen,
    /// The piece of the exported partition that was last sent to the client. It is kept in case the response is lost
    /// and the client asks again. The next field, `offset`, is the piece's position in the export, in bytes.
    piece: Vec<u8>,
    offset: u64,
    /// The size of the partition's state in bytes. The export may need that much memory, because all keys may change
    /// while it is fetched.
    bytes: usize,
    dropped_at: Timestamp,
}

/// The exports that this node keeps: consistent copies of partitions, which clients fetch in pieces.
#[derive(Debug)]
pub(crate) struct Exports {
    kept: BTreeMap<u64, Export>,
    /// The memory in bytes that is reserved for each export of a partition that a client has requested, but that is not
    /// created yet. The key is the id of the request.
    reserved: BTreeMap<u64, usize>,
    // Invariant: (t, e) is in `due` exactly when kept[e].dropped_at == t.
    due: BTreeSet<(Timestamp, u64)>,
    // Invariant: bytes == sum over `kept` of bytes and over `reserved`.
    bytes: usize,
    /// The last exports of partitions that clients have fetched completely, each as its id and its length in bytes.
    /// They let the node tell a client again that its export has ended, if the first response was lost.
    fetched: VecDeque<(u64, u64)>,
    next: u64,
    most_bytes: usize,
}

impl Exports {
    /// All exports together take at most `most_bytes`. `first` is the id of the first export. It must be random: an
    /// id from before a restart of the node must not lead to another export.
    pub(crate) fn new(first: u64, most_bytes: usize) -> Self {
        Self {
            kept: BTreeMap::new(),
            reserved: BTreeMap::new(),
            due: BTreeSet::new(),
            bytes: 0,
            fetched: VecDeque::new(),
            next: first,
            most_bytes: most_bytes.min(MAX_EXPORT_BYTES),
        }
    }

    pub(crate) fn check_invariants(&self) -> Checked {
        let kept = self.kept.values().map(|export| &export.bytes);
        ensure!(
            self.due.len() == self.kept.len(),
            self.kept.iter().all(|(id, export)| self.due.contains(&(export.dropped_at, *id))),
            self.bytes == kept.chain(self.reserved.values()).sum::<usize>(),
        );
        Ok(())
    }

    /// Reserves space for an export of a state of `bytes` for this request. `false`: there is none.
    pub(crate) fn reserve(&mut self, request_id: u64, bytes: usize, now: Timestamp) -> bool {
        let has_room = self.make_room(bytes, now);
        if has_room {
            self.bytes += bytes;
            self.reserved.insert(request_id, bytes);
        }
        has_room
    }

    fn make_room(&mut self, bytes: usize, now: Timestamp) -> bool {
        while !self.fits(bytes) {
            let idle = self.due.first().filter(|(due, _)| *due + EXPORT_IDLE <= now + EXPORT_TTL);
            let Some((_, id)) = idle.copied() else { return false };
            self.remove(id);
        }
        true
    }

    fn fits(&self, bytes: usize) -> bool {
        let exports = self.kept.len() + self.reserved.len();
        exports == 0 || (exports < MAX_EXPORTS && self.bytes.saturating_add(bytes) <= self.most_bytes)
    }

    /// Drops the reservation of a request, if it has one. Returns its bytes.
    pub(crate) fn forget(&mut self, request_id: u64) -> usize {
        let bytes = self.reserved.remove(&request_id).unwrap_or(0);
        self.bytes -= bytes;
        bytes
    }

    /// Stores an export of a state of `bytes`, and returns its id.
    pub(crate) fn keep(&mut self, state: Frozen, bytes: usize, now: Timestamp) -> u64 {
        let id = self.next;
        self.next = self.next.wrapping_add(1);
        self.bytes += bytes;
        let dropped_at = now + EXPORT_TTL;
        self.due.insert((dropped_at, id));
        self.kept.insert(id, Export { rest: state, piece: Vec::new(), offset: 0, bytes, dropped_at });
        id
    }

    /// The bytes from `offset` on, which must be the end of the last piece, or its beginning; `None`: the export doesn't
    /// exist, or not any more. An empty piece is the end.
    pub(crate) fn piece(&mut self, id: u64, offset: u64, now: Timestamp) -> Option<Vec<u8>> {
        if self.fetched.contains(&(id, offset)) {
            return Some(Vec::new());
        }
        let export = self.kept.get_mut(&id)?;
        let next = export.offset + export.piece.len() as u64;
        if offset == next {
            export.piece = export.rest.next_piece(MAX_PIECE_BYTES);
            export.offset = offset;
        } else if offset != export.offset {
            return None;
        }
        let piece = export.piece.clone();
        self.due.remove(&(export.dropped_at, id));
        export.dropped_at = now + EXPORT_TTL;
        self.due.insert((export.dropped_at, id));
        if piece.is_empty() {
            self.remove(id);
            if self.fetched.len() == MAX_FETCHED {
                self.fetched.pop_front();
            }
            self.fetched.push_back((id, offset));
        }
        Some(piece)
    }

    /// When [`Exports::expire`] is due.
    pub(crate) fn next_due(&self) -> Timestamp {
        self.due.first().map_or(Timestamp::NEVER, |(due, _)| *due)
    }

    /// Drops idle exports.
    pub(crate) fn expire(&mut self, now: Timestamp) {
        while let Some((due, id)) = self.due.first().copied()
            && due <= now
        {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: u64) {
        if let Some(export) = self.kept.remove(&id) {
            self.bytes -= export.bytes;
            self.due.remove(&(export.dropped_at, id));
        }
    }
}

impl JoinedMember {
    pub(crate) fn copies(&self) -> ReplicaCopies {
        ReplicaCopies(self.driver.copies())
    }

    /// Exports what a replica of this node holds, without asking any other.
    pub(crate) fn export_copy(&mut self, request: &ExportCopy, now: Timestamp) -> Result<u64, Refusal> {
        let bytes = self.driver.stale_state(request.from).map_or(0, StateMachine::bytes);
        if !self.exports.make_room(bytes, now) {
            return Err(Refusal::Overloaded);
        }
        let span =
            self.layout.division().at(request.depth).and_then(|division| division.with_id(request.partition));
        let state = span.and_then(|span| self.driver.freshest_state(request.from, span));
        let state = state
            .ok_or_else(|| Refusal::BadRequest("its replica has moved or was split: try again".to_owned()))?;
        Ok(self.exports.keep(state.export(), bytes, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_state_machine::{Command, Operation, PartitionTime};

    const NOW: Timestamp = Timestamp::from_micros(1);

    /// A state whose snapshot has more than so many bytes.
    fn state(bytes: usize) -> StateMachine {
        let mut state = StateMachine::default();
        let value: Vec<u8> = (0..=255).cycle().take(bytes).collect();
        let operation = Operation::Put { key: b"key".to_vec(), value, ttl_ms: None };
        state.apply(1, Command { time: PartitionTime(1), origin: None, operation });
        state
    }

    fn keep(exports: &mut Exports) -> u64 {
        exports.keep(state(10).freeze(), 10, NOW)
    }

    #[test]
    fn an_export_is_fetched_in_pieces_and_dropped_at_its_end() {
        let mut exports = Exports::new(u64::MAX, usize::MAX);
        let state = state(MAX_PIECE_BYTES * 2 + 5);
        assert!(exports.reserve(1, 100, NOW));
        let bytes = exports.forget(1);
        let id = exports.keep(state.freeze(), bytes, NOW);
        let mut fetched = Vec::new();
        loop {
            // A response may be lost: fetch the same piece again.
            let piece = exports.piece(id, fetched.len() as u64, NOW).unwrap();
            assert_eq!(exports.piece(id, fetched.len() as u64, NOW), Some(piece.clone()));
            if piece.is_empty() {
                break;
            }
            fetched.extend(piece);
        }
        assert!(fetched == state.snapshot());
        assert_eq!(exports.piece(id, 0, NOW), None);
        assert_eq!((exports.bytes, exports.next_due()), (0, Timestamp::NEVER));
    }

    #[test]
    fn pieces_are_fetched_in_order() {
        let mut exports = Exports::new(7, usize::MAX);
        let id = exports.keep(state(MAX_PIECE_BYTES * 3).freeze(), 1, NOW);
        let piece = MAX_PIECE_BYTES as u64;
        assert_eq!(exports.piece(id, piece, NOW), None);
        for offset in [0, piece, piece, 2 * piece] {
            assert_eq!(exports.piece(id, offset, NOW).unwrap().len(), MAX_PIECE_BYTES);
        }
        assert_eq!(exports.piece(id, 0, NOW), None);
        assert_eq!(exports.piece(id, piece, NOW), None);
    }

    #[test]
    fn an_idle_export_is_dropped() {
        let mut exports = Exports::new(7, usize::MAX);
        let (a, b) = (keep(&mut exports), keep(&mut exports));
        let later = NOW + EXPORT_TTL / 2;
        exports.piece(b, 0, later).unwrap();
        exports.expire(exports.next_due());
        assert_eq!(exports.piece(a, 0, later), None);
        assert!(exports.piece(b, 0, later).is_some());
        exports.expire(later + EXPORT_TTL);
        assert_eq!((exports.kept.len(), exports.bytes), (0, 0));
    }

    #[test]
    fn number_and_bytes_are_bounded_but_one_always_fits() {
        let mut exports = Exports::new(7, usize::MAX);
        assert!(exports.reserve(1, MAX_EXPORT_BYTES * 2, NOW));
        assert!(!exports.reserve(2, 1, NOW));
        exports.forget(1);
        exports.forget(1);
        for request_id in 0..MAX_EXPORTS as u64 {
            assert!(exports.reserve(request_id, 1, NOW));
        }
        assert!(!exports.reserve(99, 1, NOW));
        exports.forget(0);
        let id = keep(&mut exports);
        assert!(!exports.reserve(99, 1, NOW));
        let length = exports.piece(id, 0, NOW).unwrap().len();
        exports.piece(id, length as u64, NOW);
        assert!(exports.reserve(99, 1, NOW));
    }

    #[test]
    fn an_idle_export_gives_way_to_a_new_one() {
        let mut exports = Exports::new(7, usize::MAX);
        let ids: Vec<u64> = (0..MAX_EXPORTS).map(|_| keep(&mut exports)).collect();
        let later = NOW + EXPORT_IDLE;
        // This one is still being fetched.
        exports.piece(ids[0], 0, later).unwrap();
        assert!(!exports.reserve(98, 1, NOW + EXPORT_IDLE / 2));
        assert!(exports.reserve(99, 1, later));
        assert_eq!(exports.piece(ids[1], 0, later), None);
        assert!(exports.piece(ids[0], 0, later).is_some());
    }
}
