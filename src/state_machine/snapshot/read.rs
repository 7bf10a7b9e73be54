//! Builds a state from the pieces of its snapshot.

use std::collections::BTreeMap;
use std::mem;

use bincode::config;

use super::checksum::{CHECKSUM_BYTES, Checksum};
use super::{
    FORMAT, FORMAT_OF_LEVEL_EIGHT, FORMAT_OF_LEVEL_FIVE, FORMAT_OF_LEVEL_FOUR, FORMAT_OF_LEVEL_SEVEN,
    FORMAT_OF_LEVEL_SIX, FORMAT_OF_LEVEL_THREE, FORMAT_OF_LEVEL_TWO, FORMAT_WITH_DATASETS, FORMAT_WITH_KINDS,
    FORMAT_WITH_TRANSACTIONS, FORMAT_WITH_XXH3, LEASE_IN_NOTE, LENGTH_BYTES, Record, malformed,
};
use crate::collection::Collection;
use crate::kv::{Databases, KeySlot};
use crate::lock::{Claim, ClaimEntry, QueueLease};
use crate::transaction::TransactionId;
use crate::{Database, Half, Key, MAX_SESSIONS, MAX_VERSION_FLOOR, Reply, StateMachine};
use roundtable_core::codec::{DecodeError, decode};
use roundtable_core::dataset::Manifest;
use roundtable_core::id::{FencingToken, SessionId, Version};
use roundtable_core::level::Level;

/// Longest record. Each has at most the data of one command, which is part of a message.
const MAX_RECORD_BYTES: usize = 2 * roundtable_core::codec::MAX_MESSAGE_BYTES;
/// Of a whole snapshot, this many bytes are read at a time.
const STEP_BYTES: usize = 256 * 1024;

/// Builds a state from the pieces of its snapshot, in order: [`push`](Self::push) each, then [`finish`](Self::finish).
///
/// Only `finish` verifies the checksum: until then, the state may be anything.
#[derive(Debug, Default)]
pub struct Restoring {
    state: StateMachine,
    /// 0: not known yet.
    format: u8,
    /// What the header announces; `None`: it has not arrived.
    counts: Option<HeaderCounts>,
    fences_found: u64,
    /// Keys that were read, and taken out.
    keys_dropped: usize,
    /// The last record.
    last: Option<RecordOrder<Vec<u8>>>,
    /// What arrived and is not read yet: the beginning of a record, and what may be the checksum.
    rest: Vec<u8>,
    /// The checksum of what was read.
    hash: Checksum,
    /// The half of a split, with its term.
    half: Option<Box<(u64, Self)>>,
    /// Whether this is the half of a split, which has no half of its own.
    is_half: bool,
}

/// The numbers of records that the header and [`Record::Transactions`] announce.
#[derive(Debug, Default)]
struct HeaderCounts {
    keys: u64,
    fences: u64,
    claims: u64,
    sessions: u64,
    prepared: u64,
    decisions: u64,
}

/// Decodes a whole snapshot.
pub(crate) fn read(bytes: &[u8]) -> Result<StateMachine, DecodeError> {
    let mut restoring = Restoring::default();
    bytes.chunks(STEP_BYTES).try_for_each(|piece| restoring.push(piece))?;
    restoring.finish()
}

/// The [`Record::Fence`]s of a valid snapshot, also those that a state would forget.
pub(crate) fn fences(bytes: &[u8]) -> Result<BTreeMap<Vec<u8>, FencingToken>, DecodeError> {
    let mut records = bytes.get(1..bytes.len().saturating_sub(CHECKSUM_BYTES)).unwrap_or_default();
    let mut fences = BTreeMap::new();
    while let Some(record) = next(&mut records)? {
        if let Record::Fence { key, token } = record {
            fences.insert(key.to_vec(), token);
        }
    }
    Ok(fences)
}

impl Restoring {
    /// Reads the next piece, of any length.
    ///
    /// # Errors
    /// If this is no snapshot: then push no more. [`finish`](Self::finish) fails as well.
    pub fn push(&mut self, piece: &[u8]) -> Result<(), DecodeError> {
        let mut arrived = mem::take(&mut self.rest);
        arrived.extend_from_slice(piece);
        let records = arrived.len().saturating_sub(CHECKSUM_BYTES);
        let read = self.read(&arrived[..records])?;
        self.hash.update(&arrived[..read]);
        arrived.drain(..read);
        self.rest = arrived;
        Ok(())
    }

    /// The state, after the last piece.
    ///
    /// # Errors
    /// If the pieces are not a complete, undamaged snapshot.
    pub fn finish(mut self) -> Result<StateMachine, DecodeError> {
        if self.rest.len() != CHECKSUM_BYTES {
            return Err(malformed("snapshot is truncated"));
        }
        if self.hash.finalize()[..] != self.rest {
            return Err(malformed("snapshot has a wrong checksum"));
        }
        let Some(counts) = self.counts else { return Err(malformed("snapshot has no header")) };
        if self.fences_found != counts.fences {
            return Err(malformed("snapshot lacks fencing tokens"));
        }
        check(&self.state, self.keys_dropped, &counts)?;
        if let Some(half) = self.half {
            let term = half.0;
            let state = half.1.finish()?;
            if state.depth != self.state.depth || state.depth == 0 {
                return Err(malformed("snapshot has a half of another split"));
            }
            self.state.half = Some(Box::new(Half { term, state }));
        }
        Ok(self.state)
    }

    /// [`StateMachine::bytes`] of what was read so far.
    pub fn bytes(&self) -> usize {
        self.state.bytes() + self.half.as_ref().map_or(0, |half| half.1.bytes())
    }

    /// Takes out the keys that were read so far.
    pub(crate) fn take_keys(&mut self) -> Databases {
        self.keys_dropped += self.state.keys.len();
        mem::take(&mut self.state.keys)
    }

    /// Reads all complete records, and returns their length.
    fn read(&mut self, bytes: &[u8]) -> Result<usize, DecodeError> {
        let mut records = bytes;
        if self.format == 0 {
            match records.split_first() {
                None => return Ok(0),
                Some((format @ FORMAT..=FORMAT_OF_LEVEL_EIGHT, rest)) => {
                    self.format = *format;
                    records = rest;
                }
                Some(_) => return Err(malformed("unknown snapshot format")),
            }
        }
        let before = self.last.take();
        let mut last = before.as_ref().map(|order| order.map(Vec::as_slice));
        while let Some(record) = next(&mut records)? {
            if self.counts.is_none() {
                self.begin(&record)?;
                continue;
            }
            let order = order_of(&record, last);
            if order.is_none() || last >= order {
                return Err(malformed("snapshot has records out of order"));
            }
            last = order;
            if !self.add(record, order)? {
                return Err(malformed("snapshot has contradictory records"));
            }
        }
        self.last = last.map(|order| order.map(|bytes| bytes.to_vec()));
        Ok(bytes.len() - records.len())
    }

    fn begin(&mut self, header: &Record<'_>) -> Result<(), DecodeError> {
        let Record::Header {
            time,
            applied,
            version_offset,
            import,
            sealed,
            keys,
            fences,
            claims,
            last_token,
            sessions,
        } = *header
        else {
            return Err(malformed("snapshot has no header"));
        };
        if version_offset > MAX_VERSION_FLOOR {
            return Err(malformed("snapshot has a version floor above the limit"));
        }
        let level = match self.format {
            FORMAT_OF_LEVEL_EIGHT => Level::EIGHT,
            FORMAT_OF_LEVEL_SEVEN => Level::SEVEN,
            FORMAT_OF_LEVEL_SIX | FORMAT_WITH_XXH3 => Level::SIX,
            FORMAT_OF_LEVEL_FIVE => Level::FIVE,
            FORMAT_OF_LEVEL_FOUR => Level::FOUR,
            FORMAT_OF_LEVEL_THREE => Level::THREE,
            FORMAT_OF_LEVEL_TWO => Level::TWO,
            _ => Level::ONE,
        };
        self.state =
            StateMachine { time, applied, version_offset, import, sealed, ..StateMachine::at(level) };
        self.state.locks_mut().restore_last_token(last_token);
        self.counts = Some(HeaderCounts { keys, fences, claims, sessions, ..HeaderCounts::default() });
        Ok(())
    }

    /// Adds a record to the state. Returns whether it fits to the others.
    fn add(&mut self, record: Record<'_>, order: Option<RecordOrder<&[u8]>>) -> Result<bool, DecodeError> {
        let state = &mut self.state;
        Ok(match record {
            Record::Header { .. } => false,
            Record::Key { key, value, version, expiry } => {
                state.keys[Database::FIRST].insert(key, KeySlot { expiry, ..KeySlot::new(value, version) });
                true
            }
            Record::FencedKey { key, value, version, expiry, token } => {
                let slot = KeySlot { expiry, token: Some(token), ..KeySlot::new(value, version) };
                state.keys[Database::FIRST].insert(key, slot);
                state.fences.accepted(token);
                true
            }
            Record::TypedKey { key, kind, value, version, expiry, token } => {
                state.keys[Database::FIRST]
                    .insert(key, KeySlot { value, large: None, kind, version, expiry, token });
                state.fences.accepted(token.unwrap_or_default());
                self.format >= FORMAT_WITH_KINDS
            }
            Record::KeyIn { database, key, kind, value, version, expiry, token } => {
                state.keys[database]
                    .insert(key, KeySlot { value, large: None, kind, version, expiry, token });
                state.fences.accepted(token.unwrap_or_default());
                self.format >= FORMAT_OF_LEVEL_TWO
            }
            Record::Piece { kind, from, flat, .. } => {
                state.stage(kind, from == 0, flat);
                self.format >= FORMAT_OF_LEVEL_TWO
            }
            Record::Large { database, key, kind, version, expiry, token } => {
                let large = mem::take(&mut state.staged);
                state.keys[database]
                    .insert(key, KeySlot { value: &[], large: Some(&large), kind, version, expiry, token });
                state.fences.accepted(token.unwrap_or_default());
                self.format >= FORMAT_OF_LEVEL_TWO && large.kind() == kind
            }
            Record::FenceIn { database, key, token } => {
                self.add_fence(&database.key(key), token) && self.format >= FORMAT_OF_LEVEL_TWO
            }
            Record::Calendar(calendar) => {
                state.calendar = calendar;
                self.format >= FORMAT_OF_LEVEL_TWO
            }
            Record::Depth { depth, highest_fence } => {
                state.depth = depth;
                state.fences.accepted(highest_fence);
                self.format >= FORMAT_OF_LEVEL_TWO && depth > 0
            }
            Record::Half { term, bytes, .. } => !self.is_half && self.add_to_half(term, bytes)?,
            Record::Forgotten { token } => {
                state.fences.forget(token);
                true
            }
            Record::Fence { key, token } => self.add_fence(&key.into(), token),
            Record::LockDelay { until } => {
                state.locks_mut().set_delay(until);
                state.level.has_lock_delay()
            }
            Record::Lock { name, changed } => {
                state.locks_mut().restore_lock(name.to_vec(), changed);
                true
            }
            Record::ClaimEntry { claim, name, mode, lease_ms, expiry, note, arrival, token } => {
                let (lease_ms, queue_lease, note) = unpack_note(lease_ms, note)?;
                let name = name.to_vec();
                let entry = ClaimEntry { name, mode, lease_ms, expiry, note, arrival, token, queue_lease };
                state.locks_mut().restore_claim(claim, entry)
            }
            Record::Registration { key, lease } => state.restore_registration(key.into(), lease),
            Record::Session { id, floor, seen } => {
                state.sessions.len() < MAX_SESSIONS && state.sessions.restore(id, floor, seen)
            }
            Record::Answer { sequence, reply } => {
                matches!(order, Some(RecordOrder::Session(id, _)) if state.sessions.restore_answer(id, sequence, reply))
            }
            Record::Dataset { name, version, manifest } => {
                let manifest: Manifest = decode(manifest)?;
                let fits = self.format >= FORMAT_WITH_DATASETS && manifest.is_sound();
                state.datasets.restore(name.to_vec(), version, manifest);
                fits
            }
            Record::Transactions { generation, prepared, decisions } => {
                state.generation = generation;
                self.counts = self.counts.take().map(|counts| HeaderCounts { prepared, decisions, ..counts });
                self.format >= FORMAT_WITH_TRANSACTIONS
            }
            Record::Prepared { id, lock, part, results } => {
                state.restore_part(id, lock, decode(part)?, &results)
            }
            Record::Decided { id, commits } => {
                state.level.has_large_transactions() && state.key_locks.decide(&id, commits)
            }
            Record::PreparedPiece { id, part, .. } => state.restore_piece(id, decode(part)?),
            Record::Decision { id, record } => {
                state.decisions.record(id, record, state.time);
                true
            }
        })
    }

    fn add_fence(&mut self, key: &Key, token: FencingToken) -> bool {
        self.fences_found += 1;
        self.state.restore_token(key, token);
        true
    }

    fn add_to_half(&mut self, term: u64, bytes: &[u8]) -> Result<bool, DecodeError> {
        let begin = || Box::new((term, Self { is_half: true, ..Self::default() }));
        self.half.get_or_insert_with(begin).1.push(bytes).map(|()| true)
    }
}

/// Reads a snapshot as [`Restoring`] does, but keeps no keys: a partition of any size needs little memory.
#[derive(Debug, Default)]
pub struct Verifying(Restoring);

/// What a valid snapshot contains.
#[derive(Debug, PartialEq, Eq)]
pub struct Verified {
    /// Number of keys, except registered ones, which no restore brings back.
    pub keys: u64,
    /// See [`StateMachine::highest`].
    pub highest: Version,
}

impl Verifying {
    /// See [`Restoring::push`].
    ///
    /// # Errors
    /// If the piece can't be decoded.
    pub fn push(&mut self, piece: &[u8]) -> Result<(), DecodeError> {
        self.0.push(piece)?;
        self.0.take_keys();
        self.0.state.staged = Collection::new(self.0.state.staged.kind());
        Ok(())
    }

    /// The names of the datasets, after the last piece.
    pub fn datasets(&self) -> Vec<Vec<u8>> {
        self.0.state.datasets.iter().map(|(name, ..)| name.clone()).collect()
    }

    /// See [`Restoring::finish`].
    ///
    /// # Errors
    /// If the snapshot is incomplete or damaged.
    pub fn finish(self) -> Result<Verified, DecodeError> {
        let keys = self.0.keys_dropped.saturating_sub(self.0.state.registered()) as u64;
        Ok(Verified { keys, highest: self.0.finish()?.highest() })
    }
}

/// Checks that a state has as much of everything as its snapshot claims.
fn check(state: &StateMachine, keys_dropped: usize, counts: &HeaderCounts) -> Result<(), DecodeError> {
    let found = [
        (state.keys.len() + keys_dropped, counts.keys),
        (state.locks.len(), counts.claims),
        (state.sessions.len(), counts.sessions),
        (state.key_locks.len(), counts.prepared),
        (state.decisions.len(), counts.decisions),
    ];
    if found.iter().any(|(count, counts)| *count as u64 != *counts) || !state.locks.is_whole() {
        return Err(malformed("snapshot lacks records"));
    }
    if state.sealed.is_some() && (counts.keys > 0 || !state.is_empty()) {
        return Err(malformed("snapshot is sealed and holds keys"));
    }
    Ok(())
}

/// The position of a record in the fixed order. `B`: a key or name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RecordOrder<B> {
    Calendar,
    Depth,
    /// The pieces of its value, then the key itself.
    Key(Database, B, u64),
    Staged(u64),
    Forgotten,
    Fence(Database, B),
    LockDelay,
    Lock(B),
    ClaimEntry(Claim),
    Registration(B),
    /// The session itself, then its answers.
    Session(SessionId, Option<u64>),
    Dataset(B),
    Transactions,
    /// The transaction itself, then that it is decided.
    Prepared(TransactionId, bool),
    Decision(TransactionId),
    PreparedPiece(TransactionId, u64),
    Half(u64),
}

impl<B> RecordOrder<B> {
    fn map<'a, C>(&'a self, convert: impl FnOnce(&'a B) -> C) -> RecordOrder<C> {
        match self {
            Self::Key(database, key, from) => RecordOrder::Key(*database, convert(key), *from),
            Self::Staged(from) => RecordOrder::Staged(*from),
            Self::Calendar => RecordOrder::Calendar,
            Self::Depth => RecordOrder::Depth,
            Self::Half(offset) => RecordOrder::Half(*offset),
            Self::Forgotten => RecordOrder::Forgotten,
            Self::Fence(database, key) => RecordOrder::Fence(*database, convert(key)),
            Self::LockDelay => RecordOrder::LockDelay,
            Self::Lock(name) => RecordOrder::Lock(convert(name)),
            Self::ClaimEntry(claim) => RecordOrder::ClaimEntry(*claim),
            Self::Registration(key) => RecordOrder::Registration(convert(key)),
            Self::Session(id, sequence) => RecordOrder::Session(*id, *sequence),
            Self::Dataset(name) => RecordOrder::Dataset(convert(name)),
            Self::Transactions => RecordOrder::Transactions,
            Self::Prepared(id, is_decided) => RecordOrder::Prepared(*id, *is_decided),
            Self::PreparedPiece(id, number) => RecordOrder::PreparedPiece(*id, *number),
            Self::Decision(id) => RecordOrder::Decision(*id),
        }
    }
}

/// `None`: the record cannot follow `last`.
fn order_of<'a>(record: &Record<'a>, last: Option<RecordOrder<&[u8]>>) -> Option<RecordOrder<&'a [u8]>> {
    match (record, last) {
        (Record::Key { key, .. } | Record::FencedKey { key, .. } | Record::TypedKey { key, .. }, _) => {
            Some(RecordOrder::Key(Database::FIRST, key, u64::MAX))
        }
        (Record::KeyIn { database, key, .. } | Record::Large { database, key, .. }, _) => {
            Some(RecordOrder::Key(*database, key, u64::MAX))
        }
        (Record::Piece { key: [], from, .. }, _) => Some(RecordOrder::Staged(*from)),
        (Record::Piece { database, key, from, .. }, _) => Some(RecordOrder::Key(*database, key, *from)),
        (Record::Calendar(_), _) => Some(RecordOrder::Calendar),
        (Record::Depth { .. }, _) => Some(RecordOrder::Depth),
        (Record::Half { offset, .. }, _) => Some(RecordOrder::Half(*offset)),
        (Record::Forgotten { .. }, _) => Some(RecordOrder::Forgotten),
        (Record::Fence { key, .. }, _) => Some(RecordOrder::Fence(Database::FIRST, key)),
        (Record::FenceIn { database, key, .. }, _) => Some(RecordOrder::Fence(*database, key)),
        (Record::LockDelay { .. }, _) => Some(RecordOrder::LockDelay),
        (Record::Lock { name, .. }, _) => Some(RecordOrder::Lock(name)),
        (Record::ClaimEntry { claim, .. }, _) => Some(RecordOrder::ClaimEntry(*claim)),
        (Record::Registration { key, .. }, _) => Some(RecordOrder::Registration(key)),
        (Record::Session { id, .. }, _) => Some(RecordOrder::Session(*id, None)),
        (Record::Answer { sequence, .. }, Some(RecordOrder::Session(id, _))) => {
            Some(RecordOrder::Session(id, Some(*sequence)))
        }
        (Record::Dataset { name, .. }, _) => Some(RecordOrder::Dataset(name)),
        (Record::Transactions { .. }, _) => Some(RecordOrder::Transactions),
        (Record::Prepared { id, .. }, _) => Some(RecordOrder::Prepared(*id, false)),
        (Record::Decided { id, .. }, _) => Some(RecordOrder::Prepared(*id, true)),
        (Record::PreparedPiece { id, number, .. }, _) => Some(RecordOrder::PreparedPiece(*id, *number)),
        (Record::Decision { id, .. }, _) => Some(RecordOrder::Decision(*id)),
        (Record::Header { .. } | Record::Answer { .. }, _) => None,
    }
}

/// Splits the next record off `rest`; `None`: there is no complete one.
fn next<'a>(rest: &mut &'a [u8]) -> Result<Option<Record<'a>>, DecodeError> {
    let Some((length, after)) = rest.split_first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
    let length = u32::from_le_bytes(*length) as usize;
    if length > MAX_RECORD_BYTES {
        return Err(malformed("snapshot has a record above the maximum length"));
    }
    let Some((body, after)) = after.split_at_checked(length) else { return Ok(None) };
    *rest = after;
    // Needs no limit: the record borrows from `body`.
    let decoded = bincode::serde::borrow_decode_from_slice(body, config::standard());
    let (record, read) = decoded.or_else(|error| too_many_fenced(body).ok_or(error))?;
    if read != body.len() {
        return Err(DecodeError::TrailingBytes(body.len() - read));
    }
    Ok(Some(record))
}

/// Reads a [`Record::Answer`] of protocol 6 with the reply `TooManyFenced`. Another refusal, with a field, has its number.
fn too_many_fenced(body: &[u8]) -> Option<(Record<'static>, usize)> {
    let (6, sequence, 22): (u32, u64, u32) = decode(body).ok()? else { return None };
    Some((Record::Answer { sequence, reply: Reply::TokenTooOld { oldest: FencingToken(0) } }, body.len()))
}

/// The lease, queue lease and note of a claim; see [`LEASE_IN_NOTE`].
fn unpack_note(lease_ms: u64, note: &[u8]) -> Result<(u64, Option<QueueLease>, Vec<u8>), DecodeError> {
    if lease_ms == LEASE_IN_NOTE { decode(note) } else { Ok((lease_ms, None, note.to_vec())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remembered_refusal_of_protocol_6_is_read_as_a_refusal() {
        let record = next(&mut &[3, 0, 0, 0, 6, 9, 22][..]).unwrap();
        assert!(matches!(record, Some(Record::Answer { sequence: 9, reply: Reply::TokenTooOld { .. } })));
        assert!(next(&mut &[3, 0, 0, 0, 6, 9, 21][..]).is_err());
    }
}
