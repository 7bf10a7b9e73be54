//! Encodes a state piece by piece.

use std::fmt;
use std::mem;
use std::sync::Arc;
use std::vec;

use super::checksum::Checksum;
use super::{
    FORMAT, FORMAT_OF_LEVEL_EIGHT, FORMAT_OF_LEVEL_FIVE, FORMAT_OF_LEVEL_FOUR, FORMAT_OF_LEVEL_SEVEN,
    FORMAT_OF_LEVEL_THREE, FORMAT_OF_LEVEL_TWO, FORMAT_WITH_DATASETS, FORMAT_WITH_KINDS,
    FORMAT_WITH_TRANSACTIONS, FORMAT_WITH_XXH3, LEASE_IN_NOTE, LENGTH_BYTES, Record,
};
use crate::calendar::Calendar;
use crate::collection::{Collection, PIECE_BYTES};
use crate::kv::{Chunk, KeyMap, KeySlot};
use crate::lock::ClaimEntry;
use crate::logged::Kind;
use crate::transaction::{Part, Prepared, TransactionId};
use crate::{Database, Key, Reply, StateMachine, garbage};
use roundtable_core::codec::{encode, encode_into};
use roundtable_core::id::FencingToken;
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, planted};

/// Approximate bytes of a key's record in addition to key and value.
const KEY_RECORD_BYTES: usize = 32;
/// Of the records after the keys, this many bytes are added to a piece at a time.
const STEP_BYTES: usize = 64 * 1024;

/// A partition's state at one log index, which is encoded piece by piece. The partition may change in the meantime.
///
/// It shares the keys with the partition, and holds a copy of those that have changed since, until they are encoded.
/// So it does with staged parts. Everything else is bounded, and encoded at once.
#[derive(Clone)]
pub struct Frozen {
    /// The keys that are not encoded yet.
    chunks: vec::IntoIter<(Database, Arc<Chunk>)>,
    /// How much of the first chunk is encoded: keys, and elements of the next one. Without chunks: elements of `staged`.
    done: (usize, usize),
    /// The collection that a restore is bringing, until it is encoded.
    staged: Option<Box<Collection>>,
    /// A snapshot of level 1 has every hash in its flat form.
    level: Level,
    /// A snapshot of level 1 has no calendar: this calendar converts its expiries to partition time.
    left_out: Calendar,
    /// The records after the keys.
    others: Box<[u8]>,
    /// Bytes of `others` that are encoded.
    others_read: usize,
    /// The further pieces of staged parts that are not encoded yet, each with its number.
    pieces: Box<vec::IntoIter<(TransactionId, u64, Arc<Part>)>>,
    /// The half of a split, until it is encoded: its term, and how many bytes of it are.
    half: Option<Box<(u64, u64, Self)>>,
    /// Encoded, and not taken yet.
    buffer: Vec<u8>,
    /// The checksum of everything encoded; `None`: it was added, so everything is encoded. Boxed, because the driver's
    /// outputs contain it.
    hash: Option<Box<Checksum>>,
}

impl Frozen {
    /// All of a state, for a replica.
    pub(crate) fn whole(state: &StateMachine) -> Self {
        let mut frozen = Self::new(state, state.level);
        if state.depth > 0 {
            frozen.add(&Record::Depth { depth: state.depth, highest_fence: state.fences.highest() });
        }
        frozen.half = state.half().map(|half| Box::new((half.term, 0, Self::whole(&half.state))));
        frozen
    }

    /// Adds a record before the keys.
    fn add(&mut self, record: &Record<'_>) {
        push(&mut self.buffer, record);
        self.hash = Some(Box::new(Checksum::of(&self.buffer)));
    }

    /// The contents of a state, without its depth and its half.
    pub(crate) fn new(state: &StateMachine, level: Level) -> Self {
        let mut buffer = Vec::new();
        buffer.push(match level {
            Level::EIGHT => FORMAT_OF_LEVEL_EIGHT,
            Level::SEVEN => FORMAT_OF_LEVEL_SEVEN,
            _ if level.has_xxh3_snapshots() => FORMAT_WITH_XXH3,
            Level::FIVE => FORMAT_OF_LEVEL_FIVE,
            Level::FOUR => FORMAT_OF_LEVEL_FOUR,
            Level::THREE => FORMAT_OF_LEVEL_THREE,
            Level::TWO => FORMAT_OF_LEVEL_TWO,
            _ if has_kinds(state) => FORMAT_WITH_KINDS,
            _ if has_transactions(state) => FORMAT_WITH_TRANSACTIONS,
            _ if state.datasets.is_empty() => FORMAT,
            _ => FORMAT_WITH_DATASETS,
        });
        let header = Record::Header {
            time: state.time,
            applied: state.applied,
            version_offset: state.version_offset,
            import: state.import,
            sealed: state.sealed,
            keys: state.keys.len() as u64,
            fences: state.fences.len() as u64,
            claims: state.locks.len() as u64,
            last_token: state.locks.last_token(),
            sessions: if planted(Mutation::RetryTableDropped) { 0 } else { state.sessions.len() as u64 },
        };
        push(&mut buffer, &header);
        let left_out = if level.has_calendar() { Calendar::default() } else { state.calendar };
        if state.calendar != left_out {
            push(&mut buffer, &Record::Calendar(state.calendar));
        }
        let hash = Some(Box::new(Checksum::of(&buffer)));
        let shared =
            |(database, keys): (_, &KeyMap)| keys.share(&[]).into_iter().map(move |chunk| (database, chunk));
        let chunks = state.keys.each().flat_map(shared).collect::<Vec<_>>().into_iter();
        let staged = (!state.staged.is_absent()).then(|| Box::new(state.staged.clone()));
        let pieces = state.key_locks.iter().flat_map(|(id, held)| {
            (0..).zip(&held.pieces).skip(1).map(|(number, piece)| (*id, number, Arc::clone(piece)))
        });
        Self {
            chunks,
            done: (0, 0),
            staged,
            level,
            left_out,
            others: others(state, level).into(),
            others_read: 0,
            pieces: Box::new(pieces.collect::<Vec<_>>().into_iter()),
            half: None,
            buffer,
            hash,
        }
    }

    /// The next `bytes` bytes of the snapshot, or what is left of it; empty after the end.
    pub fn next_piece(&mut self, bytes: usize) -> Vec<u8> {
        while self.buffer.len() < bytes && self.encode_more() {}
        let piece = self.buffer[..bytes.min(self.buffer.len())].to_vec();
        self.buffer.drain(..piece.len());
        piece
    }

    /// Encodes about `bytes` more, and keeps only the checksum. Returns that when the snapshot ends.
    pub fn digest_more(&mut self, bytes: usize) -> Option<[u8; 20]> {
        self.buffer.clear();
        while self.buffer.len() < bytes && self.encode_more() {}
        self.buffer.last_chunk().copied().filter(|_| self.hash.is_none())
    }

    /// Whether the last piece was taken.
    pub fn is_finished(&self) -> bool {
        self.hash.is_none() && self.buffer.is_empty()
    }

    /// Everything that is left. `bytes` is about the length.
    pub(crate) fn into_bytes(mut self, bytes: usize) -> Vec<u8> {
        // Growing the buffer would need the memory of a large state twice more.
        self.buffer.reserve(bytes + self.others.len());
        while self.encode_more() {}
        mem::take(&mut self.buffer)
    }

    /// Adds some bytes to the buffer; `false`: everything is encoded.
    fn encode_more(&mut self) -> bool {
        let from = self.buffer.len();
        if !self.chunks.as_slice().is_empty() {
            self.encode_keys();
        } else if let Some(staged) = &self.staged {
            self.done.1 = push_piece(&mut self.buffer, Database::FIRST, &[], staged, self.done.1);
            self.staged.take_if(|staged| self.done.1 == staged.len());
        } else if self.others_read < self.others.len() {
            let rest = &self.others[self.others_read..];
            let next = &rest[..rest.len().min(STEP_BYTES)];
            self.buffer.extend_from_slice(next);
            self.others_read += next.len();
        } else if let Some((id, number, piece)) = self.pieces.next() {
            push(&mut self.buffer, &Record::PreparedPiece { id, number, part: &encode(&*piece) });
        } else if let Some((term, offset, half)) = self.half.as_deref_mut() {
            let bytes = half.next_piece(STEP_BYTES);
            push(&mut self.buffer, &Record::Half { term: *term, offset: *offset, bytes: &bytes });
            *offset += bytes.len() as u64;
            self.half.take_if(|half| half.2.is_finished());
        } else if let Some(hash) = self.hash.take() {
            self.buffer.extend_from_slice(&hash.finalize());
            return true;
        }
        if let Some(hash) = &mut self.hash {
            hash.update(&self.buffer[from..]);
        }
        self.hash.is_some()
    }

    /// Encodes the first chunk, or goes on to the end of its next piece of a large collection.
    fn encode_keys(&mut self) {
        let Some((database, chunk)) = self.chunks.as_slice().first() else { return };
        for (key, slot) in chunk.iter().skip(self.done.0) {
            let expiry = slot.expiry.map(|expiry| self.left_out.for_partition(expiry));
            let slot = KeySlot { expiry, ..slot };
            match slot.large {
                Some(large) if !self.level.has_collections() => {
                    push_key(
                        &mut self.buffer,
                        *database,
                        key,
                        KeySlot { value: &large.flat(), ..slot.bare() },
                    );
                    self.done.0 += 1;
                    return;
                }
                Some(large) if self.done.1 < large.len() => {
                    self.done.1 = push_piece(&mut self.buffer, *database, key, large, self.done.1);
                    return;
                }
                _ => push_key(&mut self.buffer, *database, key, slot),
            }
            self.done = (self.done.0 + 1, 0);
        }
        self.chunks.next();
        self.done = (0, 0);
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        garbage::release(self.chunks.by_ref().map(|(_, chunk)| chunk));
    }
}

impl fmt::Debug for Frozen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Frozen").field("chunks", &self.chunks.len()).finish_non_exhaustive()
    }
}

/// Equal if the rest of the snapshot is. Encodes it, so this is only for tests.
impl PartialEq for Frozen {
    fn eq(&self, other: &Self) -> bool {
        self.clone().into_bytes(0) == other.clone().into_bytes(0)
    }
}

impl Eq for Frozen {}

/// The whole snapshot.
pub(crate) fn write(state: &StateMachine) -> Vec<u8> {
    state.freeze().into_bytes(state.keys.sum(KeyMap::bytes) + (1 + state.keys.len()) * KEY_RECORD_BYTES)
}

/// Whether a value is no string, or could become one by a transaction that is not decided.
fn has_kinds(state: &StateMachine) -> bool {
    let changes = || state.key_locks.iter().flat_map(|(_, prepared)| prepared.changes());
    state.keys.sum(KeyMap::typed) > 0 || changes().any(|(_, change)| change.needs_kinds())
}

fn has_transactions(state: &StateMachine) -> bool {
    state.generation > 0 || state.key_locks.len() + state.decisions.len() > 0
}

/// Returns the rank of the next element.
fn push_piece(out: &mut Vec<u8>, database: Database, key: &[u8], large: &Collection, from: usize) -> usize {
    let (flat, next) = large.piece(from, PIECE_BYTES);
    push(out, &Record::Piece { database, key, kind: large.kind(), from: from as u64, flat: &flat });
    next
}

fn push_key(out: &mut Vec<u8>, database: Database, key: &[u8], slot: KeySlot<'_>) {
    let KeySlot { value, large, kind, version, expiry, token } = slot;
    let record = match (kind, token) {
        _ if large.is_some() => Record::Large { database, key, kind, version, expiry, token },
        _ if database != Database::FIRST => {
            Record::KeyIn { database, key, kind, value, version, expiry, token }
        }
        (Kind::String, None) => Record::Key { key, value, version, expiry },
        (Kind::String, Some(token)) => Record::FencedKey { key, value, version, expiry, token },
        _ => Record::TypedKey { key, kind, value, version, expiry, token },
    };
    push(out, &record);
}

/// The records after the keys.
fn others(state: &StateMachine, level: Level) -> Vec<u8> {
    let mut out = Vec::new();
    if state.fences.floor() > FencingToken(0) {
        push(&mut out, &Record::Forgotten { token: state.fences.floor() });
    }
    for (Key { database, name: key }, token) in state.fences.iter() {
        let record = match *database {
            Database::FIRST => Record::Fence { key, token },
            database => Record::FenceIn { database, key, token },
        };
        push(&mut out, &record);
    }
    if let Some(until) = state.locks.delayed_until() {
        push(&mut out, &Record::LockDelay { until });
    }
    for (name, changed) in state.locks.versions() {
        push(&mut out, &Record::Lock { name, changed });
    }
    for (claim, entry) in state.locks.iter() {
        let ClaimEntry { name, mode, lease_ms, expiry, note, arrival, token, queue_lease } = entry;
        let mode = *mode;
        let lease_ms = *lease_ms;
        let expiry = *expiry;
        let arrival = *arrival;
        let token = *token;
        let claim = *claim;
        let packed = (queue_lease.is_some() || lease_ms == LEASE_IN_NOTE)
            .then(|| encode(&(lease_ms, queue_lease, note)));
        let (lease_ms, note) = packed.as_ref().map_or((lease_ms, note), |packed| (LEASE_IN_NOTE, packed));
        push(&mut out, &Record::ClaimEntry { claim, name, mode, lease_ms, expiry, note, arrival, token });
    }
    for (key, lease) in state.registrations.iter() {
        push(&mut out, &Record::Registration { key: &key.name, lease: *lease });
    }
    for (id, session) in state.sessions.iter().filter(|_| !planted(Mutation::RetryTableDropped)) {
        push(&mut out, &Record::Session { id: *id, floor: session.floor, seen: session.seen });
        for (sequence, reply) in &session.answers {
            // An export needs only know that the write was applied.
            let is_newer = !level.has_collections() && matches!(reply, Reply::Edited(_));
            let sequence = *sequence;
            let reply = if is_newer { Reply::Advanced } else { reply.clone() };
            push(&mut out, &Record::Answer { sequence, reply });
        }
    }
    for (name, version, manifest) in state.datasets.iter() {
        let manifest = encode(manifest);
        push(&mut out, &Record::Dataset { name, version, manifest: &manifest });
    }
    if has_transactions(state) {
        let prepared = state.key_locks.len() as u64;
        let decisions = state.decisions.len() as u64;
        push(&mut out, &Record::Transactions { generation: state.generation, prepared, decisions });
    }
    for (id, Prepared { lock, pieces, results, commits, .. }) in state.key_locks.iter() {
        let id = *id;
        let lock = *lock;
        let results = results.clone();
        push(&mut out, &Record::Prepared { id, lock, part: &encode(&*pieces[0]), results });
        if let Some(commits) = commits.filter(|_| !planted(Mutation::SnapshotLacksDecision)) {
            push(&mut out, &Record::Decided { id, commits });
        }
    }
    for (id, record) in state.decisions.iter() {
        push(&mut out, &Record::Decision { id: *id, record: record.clone() });
    }
    out
}

fn push(out: &mut Vec<u8>, record: &Record<'_>) {
    let start = out.len();
    out.extend_from_slice(&[0; LENGTH_BYTES]);
    encode_into(record, out);
    // A record has at most the data of one command, and commands are checked on entry.
    let length = u32::try_from(out.len() - start - LENGTH_BYTES).expect("a record is shorter than 4 GiB");
    out[start..start + LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
}
