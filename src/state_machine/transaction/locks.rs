//! The keys that prepared transactions hold.
//!
//! A key that a transaction changes is locked for others: reads wait, writes are refused. A key that it only has a
//! condition on may be read, also by other transactions, but not written.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use super::{Change, Condition, Part, TransactionId};
use crate::{Key, LeaseMode};
use roundtable_core::id::Version;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};

/// Maximum number of transactions that are prepared in one partition.
const MAX_PREPARED: usize = 65_536;
/// Bytes of a prepared transaction in addition to its keys and values.
const PREPARED_BYTES: usize = 512;
/// Bytes of each of its conditions and changes, which stand in the part and in the table of locks.
const LOCK_BYTES: usize = 2 * (size_of::<(Key, Change)>() + size_of::<(Key, Condition)>());

/// A transaction that waits for its home's decision, or has pieces left after it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Prepared {
    /// The version of the entry that prepared it, which no other entry has. So a decision for this lock never meets a
    /// later one of the same transaction.
    pub(crate) lock: Version,
    /// Its part. Snapshots share the pieces.
    // Invariant: not empty.
    pub(crate) pieces: VecDeque<Arc<Part>>,
    pub(crate) results: Vec<i64>,
    /// `None`: it is undecided.
    pub(crate) commits: Option<bool>,
    // Invariant: the sums over `pieces` of len() and of bytes().
    pub(super) size: (usize, usize),
}

impl Prepared {
    pub(crate) fn changes(&self) -> impl Iterator<Item = &(Key, Change)> {
        self.pieces.iter().flat_map(|piece| &piece.changes)
    }

    fn bytes(&self) -> usize {
        PREPARED_BYTES + self.size.0 * LOCK_BYTES + 2 * self.size.1 + size_of_val(self.results.as_slice())
    }
}

/// The lock on a key: how many pieces of prepared transactions change it, and how many have a condition on it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct KeyLock {
    /// Pieces that change the key, all of one transaction.
    changes: u32,
    conditions: u32,
}

impl KeyLock {
    fn count(&mut self, is_changed: bool) -> &mut u32 {
        if is_changed { &mut self.changes } else { &mut self.conditions }
    }
}

/// All prepared transactions of a partition, and the keys that they lock.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct KeyLocks {
    prepared: BTreeMap<TransactionId, Prepared>,
    // Invariant: exactly the keys of all prepared parts.
    keys: BTreeMap<Key, KeyLock>,
    // Invariant: exactly the locks of all prepared parts.
    by_lock: BTreeSet<(Version, TransactionId)>,
    // Invariant: exactly those of `by_lock` that are decided.
    decided: BTreeSet<(Version, TransactionId)>,
    // Invariant: bytes == sum over `prepared` of bytes().
    bytes: usize,
}

impl KeyLocks {
    pub(crate) fn is_empty(&self) -> bool {
        self.prepared.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.prepared.len() >= MAX_PREPARED
    }

    pub(crate) fn len(&self) -> usize {
        self.prepared.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&TransactionId, &Prepared)> {
        self.prepared.iter()
    }

    pub(crate) fn get(&self, id: &TransactionId) -> Option<&Prepared> {
        self.prepared.get(id)
    }

    pub(crate) fn check_invariants(&self) -> Checked {
        let mut rebuilt = Self::default();
        for (id, held) in self.iter() {
            let mut results = &held.results[..];
            for piece in &held.pieces {
                rebuilt.lock(*id, held.lock, Arc::clone(piece), std::mem::take(&mut results), |_| {});
            }
            if let Some(commits) = held.commits {
                rebuilt.decide(id, commits);
            }
        }
        ensure!(*self == rebuilt);
        Ok(())
    }

    /// All locks with their transactions, oldest first.
    pub(crate) fn by_age(&self) -> impl Iterator<Item = (Version, TransactionId)> {
        self.by_lock.iter().copied()
    }

    /// The oldest transaction that is decided, and has pieces left.
    pub(super) fn first_decided(&self) -> Option<TransactionId> {
        self.decided.first().map(|(_, id)| *id)
    }

    /// The transactions that are committed, and have pieces left.
    pub(super) fn committed(&self) -> impl Iterator<Item = &Prepared> {
        self.decided.iter().map(|(_, id)| &self.prepared[id]).filter(|held| held.commits == Some(true))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.keys.keys()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = (&[u8], LeaseMode)> {
        let mode = |lock: &KeyLock| if lock.changes > 0 { LeaseMode::Exclusive } else { LeaseMode::Shared };
        self.keys.iter().map(move |(key, lock)| (&key.name[..], mode(lock)))
    }

    /// Whether a plain write of this key must wait.
    pub(crate) fn refuses_write(&self, key: &Key) -> bool {
        self.keys.contains_key(key)
    }

    /// Whether a read of this key must wait.
    pub(crate) fn refuses_read(&self, key: &Key) -> bool {
        self.keys.get(key).is_some_and(|lock| lock.changes > 0)
    }

    /// The first key of the first database, from `from` on, that cannot be read.
    pub(super) fn first_unreadable(&self, from: Bound<&[u8]>) -> Option<&[u8]> {
        let mut keys =
            self.keys.range((from.map(Key::from), Bound::Unbounded)).take_while(|(key, _)| key.is_plain());
        keys.find(|(_, lock)| lock.changes > 0).map(|(key, _)| &key.name[..])
    }

    /// The first key, from this one on, that a transaction changes.
    pub(crate) fn first_changed_from(&self, from: Key) -> Option<&Key> {
        self.keys.range(from..).find(|(_, lock)| lock.changes > 0).map(|(key, _)| key)
    }

    /// Whether another transaction holds a key that this part needs.
    pub(crate) fn refuses(&self, part: &Part) -> bool {
        !self.is_empty()
            && (part.changes.iter().any(|(key, _)| self.refuses_write(key))
                || part.conditions.iter().any(|(key, _)| self.refuses_read(key)))
    }

    /// Adds a piece to a transaction, or begins one, under a new lock. Calls `locked` for each of its keys.
    pub(super) fn lock(
        &mut self,
        id: TransactionId,
        lock: Version,
        piece: Arc<Part>,
        results: &[i64],
        mut locked: impl FnMut(&Key),
    ) {
        for (key, is_changed) in locked_by(&piece) {
            *self.keys.entry(key.clone()).or_default().count(is_changed) += 1;
            locked(key);
        }
        let new =
            || Prepared { lock, pieces: VecDeque::new(), results: Vec::new(), commits: None, size: (0, 0) };
        let mut held = self.take(&id).unwrap_or_else(new);
        held.lock = lock;
        held.size = (held.size.0 + piece.len(), held.size.1 + piece.bytes());
        if piece.len() > 0 || held.pieces.is_empty() {
            held.pieces.push_back(piece);
        }
        held.results.extend(results);
        self.put(id, held);
    }

    /// Notes whether a transaction commits. `false`: it holds nothing, or is decided already.
    pub(crate) fn decide(&mut self, id: &TransactionId, commits: bool) -> bool {
        let is_open = |held: &&mut Prepared| held.commits.is_none() || planted(Mutation::DecidedTwice);
        let Some(held) = self.prepared.get_mut(id).filter(is_open) else { return false };
        held.commits = Some(commits);
        self.decided.insert((held.lock, *id));
        true
    }

    /// Shortens the times to live in the transactions with this lock or an older one.
    pub(crate) fn age(&mut self, up_to: Version, by_ms: u64) {
        for held in self.prepared.values_mut().filter(|held| held.lock <= up_to) {
            self.bytes -= held.bytes();
            for piece in &mut held.pieces {
                Arc::make_mut(piece).changes.iter_mut().for_each(|(_, change)| change.age(by_ms));
            }
            held.size.1 = held.pieces.iter().map(|piece| piece.bytes()).sum();
            self.bytes += held.bytes();
        }
    }

    /// Removes a transaction, but leaves its keys locked.
    fn take(&mut self, id: &TransactionId) -> Option<Prepared> {
        let held = self.prepared.remove(id)?;
        self.by_lock.remove(&(held.lock, *id));
        self.decided.remove(&(held.lock, *id));
        self.bytes -= held.bytes();
        Some(held)
    }

    fn put(&mut self, id: TransactionId, held: Prepared) {
        self.bytes += held.bytes();
        self.by_lock.insert((held.lock, id));
        self.decided.extend(held.commits.map(|_| (held.lock, id)));
        self.prepared.insert(id, held);
    }

    /// Drops the first piece of a transaction. Calls `released` for each of its keys, with whether that is free now.
    pub(super) fn release_piece(&mut self, id: &TransactionId, mut released: impl FnMut(&Key, bool)) {
        let Some(mut held) = self.take(id) else { return };
        let Some(piece) = held.pieces.pop_front() else { return };
        for (key, is_changed) in locked_by(&piece) {
            let Entry::Occupied(mut lock) = self.keys.entry(key.clone()) else { continue };
            *lock.get_mut().count(is_changed) -= 1;
            let is_free = *lock.get() == KeyLock::default();
            if is_free {
                lock.remove();
            }
            released(key, is_free);
        }
        if !held.pieces.is_empty() {
            held.size = (held.size.0 - piece.len(), held.size.1 - piece.bytes());
            self.put(*id, held);
        }
    }
}

/// The keys that a piece locks, each with whether it changes it.
fn locked_by(piece: &Part) -> impl Iterator<Item = (&Key, bool)> {
    let read = piece
        .conditions
        .iter()
        .filter(|(key, _)| !piece.changes(key) && !planted(Mutation::ConditionsNotLocked));
    piece.changes.iter().map(|(key, _)| (key, true)).chain(read.map(|(key, _)| (key, false)))
}
