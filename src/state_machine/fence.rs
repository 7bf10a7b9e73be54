//! Fencing tokens: a holder whose lock was granted to another client cannot overwrite that client's work.
//!
//! **Guarantee.** A write with a token is refused if its key was ever written with a higher one, even if the key was
//! deleted or has expired since.
//!
//! **Problem.** A holder may be paused for any time, so a late write may arrive at any time. But a partition cannot
//! remember the tokens of all keys that ever existed: there may be a new key for each task of a queue.
//!
//! **Method.** While a key exists, its token is part of its entry. The tokens of deleted keys are remembered here, up
//! to [`MAX_DELETED_BYTES`]. Beyond that, or when the leader finds that they fill a node, the lower half of them is
//! forgotten, and only the highest forgotten token is kept, as the *floor*. A key that the partition does not know may
//! have had a token up to the floor, so only higher tokens may write it (or the same one). If it is created without a
//! token, its entry begins with the floor as its token. So:
//!
//! - *A lower token never passes after a higher one.* The higher one is in the key's entry, or is remembered here, or
//!   was forgotten. In the last case the floor is at least as high, and so is the token of an entry that was created
//!   since. None of these ever decreases.
//! - *A token is refused only for a later one.* The partition wrongly refuses only the holder of a lock who writes a
//!   key that is new, or was created without a token, after very many keys were deleted under later tokens.
//!   The reply says so: the holder has to acquire the lock again. Keys that exist are not affected, however old the
//!   token is.
//! - *Acquiring again helps*, even though tokens of locks in different partitions are counted separately: before a
//!   partition grants a lock, it continues above the highest token that any partition has accepted (see `replication`).

use std::collections::BTreeMap;

use super::command::Reply;
use super::{Cut, Key};
use roundtable_core::id::FencingToken;
use roundtable_core::invariant::{Checked, ensure};

/// Most memory for the tokens of deleted keys in one partition, in bytes: about 75,000 short keys.
pub const MAX_DELETED_BYTES: usize = 8 * 1024 * 1024;

/// What the partition remembers of keys that do not exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Fences {
    // Invariant: all tokens are above the floor.
    deleted: BTreeMap<Key, FencingToken>,
    // Invariant: bytes == sum over `deleted` of cost(key) <= MAX_DELETED_BYTES.
    bytes: usize,
    /// The highest forgotten token; 0: none was forgotten.
    floor: FencingToken,
    /// The highest token that any write had, also of keys that exist.
    highest: FencingToken,
}

/// Bytes that the token of a deleted key counts against [`MAX_DELETED_BYTES`]. That decides what a log entry does, so it
/// must be the same on every machine and in every release.
fn cost(key: &Key) -> usize {
    const TOKEN_BYTES: usize = 104;
    key.name.len() + TOKEN_BYTES
}

impl Fences {
    /// Checks a write of a key that does not exist. `Err`: it must not be applied; this is its reply.
    pub(super) fn check(&self, key: &Key, token: FencingToken) -> Result<(), Reply> {
        match self.deleted.get(key) {
            Some(current) if *current > token => Err(Reply::Fenced { current: *current }),
            None if self.floor > token => Err(Reply::TokenTooOld { oldest: self.floor }),
            _ => Ok(()),
        }
    }

    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.deleted.values().all(|token| *token > self.floor));
        ensure!(self.bytes == self.deleted.keys().map(cost).sum::<usize>(), self.bytes <= MAX_DELETED_BYTES);
        Ok(())
    }

    /// A write with this token was accepted.
    pub(super) fn accepted(&mut self, token: FencingToken) {
        self.highest = self.highest.max(token);
    }

    /// The highest token that any write had.
    pub(super) fn highest(&self) -> FencingToken {
        self.highest
    }

    /// A key is about to be created: returns the highest token that it may have been written with before.
    pub(super) fn take(&mut self, key: &Key) -> Option<FencingToken> {
        if let Some(token) = self.deleted.remove(key) {
            self.bytes -= cost(key);
            return Some(token);
        }
        (self.floor > FencingToken(0)).then_some(self.floor)
    }

    /// Remembers the token of a key that does not exist (any more).
    pub(super) fn remember(&mut self, key: &Key, token: FencingToken) {
        self.accepted(token);
        if token <= self.floor {
            return;
        }
        if let Some(known) = self.deleted.get_mut(key) {
            *known = token.max(*known);
        } else {
            self.deleted.insert(key.clone(), token);
            self.bytes += cost(key);
        }
        while self.bytes > MAX_DELETED_BYTES {
            self.forget(self.median());
        }
    }

    /// The median token of the deleted keys. There must be one.
    pub(super) fn median(&self) -> FencingToken {
        let mut tokens: Vec<FencingToken> = self.deleted.values().copied().collect();
        let middle = tokens.len() / 2;
        *tokens.select_nth_unstable(middle).1
    }

    /// Forgets all tokens up to `floor`.
    pub(super) fn forget(&mut self, floor: FencingToken) {
        self.accepted(floor);
        self.floor = self.floor.max(floor);
        self.deleted.retain(|key, token| {
            let remains = *token > self.floor;
            self.bytes -= if remains { 0 } else { cost(key) };
            remains
        });
    }

    /// Removes and returns the tokens of the upper half. Both halves keep the floor.
    pub(super) fn split_off(&mut self, cut: Cut) -> Self {
        let deleted: BTreeMap<_, _> = self.deleted.extract_if(.., |key, _| cut.moves(&key.name)).collect();
        let bytes = deleted.keys().map(cost).sum();
        self.bytes -= bytes;
        Self { deleted, bytes, floor: self.floor, highest: self.highest }
    }

    /// The highest forgotten token; 0: none was forgotten.
    pub(super) fn floor(&self) -> FencingToken {
        self.floor
    }

    /// Deleted keys and their tokens.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (&Key, FencingToken)> {
        self.deleted.iter().map(|(key, token)| (key, *token))
    }

    /// Number of deleted keys whose tokens are remembered.
    pub(super) fn len(&self) -> usize {
        self.deleted.len()
    }

    /// Whether every key that was ever written with a token still exists.
    pub(super) fn is_empty(&self) -> bool {
        self.deleted.is_empty() && self.floor == FencingToken(0)
    }

    /// The memory of the deleted keys and their tokens, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}
