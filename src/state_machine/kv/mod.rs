//! The keys of one partition, with an index by expiry and a running total of bytes.
//!
//! - [`Databases`]: one such map for each database;
//! - [`Chunks`]: the keys in order; clones share them;
//! - [`PackedItem`](item::PackedItem): a key with its value and metadata;
//! - [`SplitCopies`]: copies of the keys, for a split;
//! - [`pages`]: the keys page by page.

mod chunks;
mod databases;
mod halves;
mod item;
mod pages;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use super::collection::{AnyEntry, Collection};
use super::command::{MAX_VALUE_BYTES, PartitionTime};
use super::logged::Kind;
use super::query::{Entry, Stamp};
use super::{garbage, integer};
pub(super) use chunks::Chunk;
use chunks::{Chunks, MAX_ITEMS};
pub(super) use databases::Databases;
use halves::SplitCopies;
use item::PackedItem;
pub(super) use pages::KeyRange;
use roundtable_core::id::{FencingToken, Version};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::level::Level;

/// Counters of created keys, per partition. With fewer, absent keys would more often seem to have changed.
const CREATION_COUNTERS: usize = 512;

/// An entry leaves out a first element that is longer: a page with it might not fit a message.
const MAX_SHOWN_BYTES: usize = 2 * MAX_VALUE_BYTES;
/// From this many bytes on, freeing a collection takes about a millisecond.
const MANY_BYTES: usize = 16 * 1024 * 1024;

/// The value of a key and its metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct KeySlot<'a> {
    /// Empty if the value is a `large` collection.
    pub(super) value: &'a [u8],
    pub(super) large: Option<&'a Collection>,
    pub(super) kind: Kind,
    pub(super) version: Version,
    /// The key expires as soon as the partition's time is at least this.
    pub(super) expiry: Option<PartitionTime>,
    /// The highest fencing token that the key may have been written with; see `fence`.
    pub(super) token: Option<FencingToken>,
}

impl<'a> KeySlot<'a> {
    /// A string that stays until it is deleted.
    pub(super) fn new(value: &'a [u8], version: Version) -> Self {
        Self { value, large: None, kind: Kind::String, version, expiry: None, token: None }
    }

    /// The value as a decimal integer, if it is one.
    pub(super) fn integer(&self) -> Option<i64> {
        integer(self.value).filter(|_| self.kind == Kind::String)
    }

    /// This slot without its value.
    pub(super) fn bare(&self) -> KeySlot<'static> {
        KeySlot {
            value: &[],
            large: None,
            kind: self.kind,
            version: self.version,
            expiry: self.expiry,
            token: self.token,
        }
    }

    /// The level that a binary needs to read the value.
    pub(super) fn level(&self) -> Level {
        let is_long = self.large.is_some_and(|large| self.kind == Kind::Hash && !large.fits(MAX_VALUE_BYTES));
        if is_long { Level::TWO } else { self.kind.level() }
    }

    /// Whether only a binary that [has collections](Level::has_collections) can read the value.
    pub(super) fn needs_collections(&self) -> bool {
        self.level().has_collections()
    }

    /// The value as binaries of level 1 have it. `None`: they cannot.
    pub(super) fn flat(&self) -> Option<Cow<'a, [u8]>> {
        (!self.needs_collections()).then(|| self.large.map_or(self.value.into(), |large| large.flat().into()))
    }

    pub(super) fn bytes(&self) -> usize {
        self.value.len() + self.large.map_or(0, Collection::bytes)
    }

    /// The entry for a client. With `shows_large`, it has the first megabyte of a large collection.
    pub(super) fn entry(&self, shows_large: bool, now: PartitionTime) -> Entry {
        let (value, length) = match self.large {
            None => (self.value.to_vec(), None),
            Some(large) => {
                let first = shows_large.then(|| large.piece(0, MAX_VALUE_BYTES));
                let (value, count) =
                    first.filter(|(value, _)| value.len() <= MAX_SHOWN_BYTES).unwrap_or_default();
                let is_whole =
                    count == large.len() && (self.kind != Kind::Hash || value.len() <= MAX_VALUE_BYTES);
                (value, (!is_whole).then_some(large.len() as u64))
            }
        };
        AnyEntry { kind: self.kind, value, length, version: self.version, ttl_ms: self.ttl_ms(now) }.into()
    }

    pub(super) fn ttl_ms(&self, now: PartitionTime) -> Option<u64> {
        self.expiry.map(|expiry| expiry.0.saturating_sub(now.0))
    }
}

/// A map that knows its next expiry and its size.
#[derive(Debug, Clone, Default)]
pub(super) struct KeyMap {
    items: Chunks,
    // Invariant: (t, k) is in `due` exactly when the item of k expires at t, and its expiry is not suspended.
    due: BTreeSet<(PartitionTime, Box<[u8]>)>,
    // Invariant: bytes == sum over items of key.len() + slot.bytes().
    bytes: usize,
    /// Number of keys with an expiry, suspended or not.
    with_expiry: usize,
    /// Number of keys with a fencing token.
    fenced: usize,
    /// Number of keys whose value is no string.
    typed: usize,
    /// How many keys were created, by their checksums; empty: none. Not replicated: it counts from the last snapshot on.
    created: Vec<u32>,
    /// Copies of the keys while a split is prepared. Not replicated.
    halves: Option<Box<SplitCopies>>,
}

impl PartialEq for KeyMap {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter()) && self.due == other.due && self.bytes == other.bytes
    }
}

impl Eq for KeyMap {}

impl Drop for KeyMap {
    fn drop(&mut self) {
        if self.items.chunks() >= garbage::MANY_CHUNKS || (self.typed > 0 && self.bytes >= MANY_BYTES) {
            let due = mem::take(&mut self.due).into_iter().step_by(MAX_ITEMS);
            garbage::free(mem::take(&mut self.items).into_chunks().map(drop).chain(due.map(drop)));
        }
    }
}

impl KeyMap {
    pub(super) fn get(&self, key: &[u8]) -> Option<KeySlot<'_>> {
        self.items.get(key).map(PackedItem::slot)
    }

    /// The keys with a prefix, and some beside them, as they are now, whatever happens to them later.
    pub(super) fn share(&self, prefix: &[u8]) -> Vec<Arc<Chunk>> {
        self.items.share(prefix)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], KeySlot<'_>)> {
        self.items.iter().map(PackedItem::parts)
    }

    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    pub(super) fn check_invariants(&self, is_suspended: impl Fn(&[u8]) -> bool) -> Checked {
        self.items.check_invariants()?;
        let mut bytes = 0;
        let mut due = Vec::new();
        for (key, slot) in self.iter() {
            bytes += key.len() + slot.bytes();
            due.extend(slot.expiry.filter(|_| !is_suspended(key)).map(|expiry| (expiry, key)));
            slot.large.map_or(Ok(()), Collection::check_invariants)?;
        }
        due.sort_unstable();
        ensure!(self.bytes == bytes, self.due.iter().map(|(expiry, key)| (*expiry, &**key)).eq(due));
        Ok(())
    }

    /// Number of keys that expire.
    pub(super) fn expiring(&self) -> usize {
        self.due.len()
    }

    /// Number of keys with a fencing token.
    pub(super) fn fenced(&self) -> usize {
        self.fenced
    }

    /// Number of keys whose value is no string.
    pub(super) fn typed(&self) -> usize {
        self.typed
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn insert(&mut self, key: &[u8], slot: KeySlot<'_>) {
        if let Some(halves) = &mut self.halves {
            halves.note(key, Some(slot));
        }
        self.bytes += key.len() + slot.bytes();
        self.with_expiry += usize::from(slot.expiry.is_some());
        self.fenced += usize::from(slot.token.is_some());
        self.typed += usize::from(slot.kind != Kind::String);
        if let Some(old) = self.items.insert(key, slot) {
            self.forget(key, old);
        } else {
            self.created.resize(CREATION_COUNTERS, 0);
            let created = &mut self.created[counter_of(key)];
            *created = created.wrapping_add(1);
        }
        if let Some(expiry) = slot.expiry {
            self.due.insert((expiry, key.into()));
        }
    }

    /// Removes all keys, and returns them.
    pub(super) fn clear(&mut self) -> Self {
        let mut all = mem::take(self);
        self.created = mem::take(&mut all.created);
        all
    }

    /// A key whose time is over counts as absent.
    pub(super) fn stamp(&self, key: &[u8], now: PartitionTime) -> Stamp {
        match self.get(key) {
            Some(slot) if slot.expiry.is_none_or(|expiry| now < expiry) => Stamp::At(slot.version),
            _ => Stamp::Absent(self.created.get(counter_of(key)).copied().unwrap_or(0)),
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> bool {
        let Some(old) = self.items.remove(key) else { return false };
        if let Some(halves) = &mut self.halves {
            halves.note(key, None);
        }
        self.forget(key, old);
        true
    }

    /// Updates index and totals: this item is no longer there.
    fn forget(&mut self, key: &[u8], item: PackedItem) {
        let old = item.slot();
        self.bytes -= key.len() + old.bytes();
        self.with_expiry -= usize::from(old.expiry.is_some());
        self.fenced -= usize::from(old.token.is_some());
        self.typed -= usize::from(old.kind != Kind::String);
        if let Some(expiry) = old.expiry {
            self.due.remove(&(expiry, key.into()));
        }
        if old.large.is_some_and(|large| large.bytes() >= MANY_BYTES && !large.is_shared()) {
            garbage::free(std::iter::once(item));
        }
    }

    /// Removes a key that is due at `now`, if there is one; returns it with its fencing token.
    pub(super) fn pop_due(&mut self, now: PartitionTime) -> Option<(Box<[u8]>, Option<FencingToken>)> {
        self.due.first().filter(|(expiry, _)| *expiry <= now)?;
        let (_, key) = self.due.pop_first()?;
        let token = self.get(&key)?.token;
        self.remove(&key);
        Some((key, token))
    }

    fn expiry(&self, key: &[u8]) -> Option<PartitionTime> {
        if self.with_expiry == 0 { None } else { self.get(key)?.expiry }
    }

    /// Keeps a key, should it be due, until [`KeyMap::resume_expiry`].
    pub(super) fn suspend_expiry(&mut self, key: &[u8]) {
        if let Some(expiry) = self.expiry(key) {
            self.due.remove(&(expiry, key.into()));
        }
    }

    pub(super) fn resume_expiry(&mut self, key: &[u8]) {
        if let Some(expiry) = self.expiry(key) {
            self.due.insert((expiry, key.into()));
        }
    }

    /// The keys that are due at `now`.
    pub(super) fn due_by(&self, now: PartitionTime) -> impl Iterator<Item = &[u8]> {
        self.due.iter().take_while(move |(expiry, _)| *expiry <= now).map(|(_, key)| &**key)
    }

    /// When the next key expires.
    pub(super) fn next_due(&self) -> Option<PartitionTime> {
        self.due.first().map(|(expiry, _)| *expiry)
    }

    pub(super) fn entry(&self, key: &[u8], now: PartitionTime) -> Option<Entry> {
        self.get(key).map(|slot| slot.entry(true, now))
    }

    /// Like [`KeyMap::entry`], but without the elements of a large collection.
    pub(super) fn brief_entry(&self, key: &[u8], now: PartitionTime) -> Option<Entry> {
        self.get(key).map(|slot| slot.entry(false, now))
    }
}

fn counter_of(key: &[u8]) -> usize {
    crc32c::crc32c(key) as usize % CREATION_COUNTERS
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::PageSize;

    /// Keys that share much, little or nothing, and differ early, late, or only in trailing zeros.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let beginning = prop::sample::select(vec!["", "u", "user:", "user:1234", "user:12345678"]);
        let rest = prop::collection::vec(prop::sample::select(vec![0, b'0', b':', 255]), 0..11);
        (beginning, rest).prop_map(|(beginning, rest)| [beginning.as_bytes(), &rest].concat())
    }

    fn slot(value: &[u8], version: u64) -> KeySlot<'_> {
        KeySlot::new(value, Version(version))
    }

    #[test]
    fn every_combination_of_numbers_is_read_as_it_was_written() {
        for expiry in [None, Some(PartitionTime(0)), Some(PartitionTime(u64::MAX))] {
            for token in [None, Some(FencingToken(0)), Some(FencingToken(u64::MAX))] {
                for kind in [Kind::String, Kind::Hash] {
                    let slot =
                        KeySlot { value: b"value", large: None, kind, version: Version(7), expiry, token };
                    let mut keys = KeyMap::default();
                    keys.insert(b"key", slot);
                    assert_eq!(keys.get(b"key"), Some(slot));
                    let expected =
                        (expiry.iter().count(), token.iter().count(), usize::from(kind == Kind::Hash));
                    assert_eq!((keys.expiring(), keys.fenced(), keys.typed()), expected);
                    assert!(keys.remove(b"key"));
                    assert_eq!((keys.bytes(), keys.expiring(), keys.fenced(), keys.typed()), (0, 0, 0, 0));
                }
            }
        }
    }

    #[test]
    fn an_absent_key_has_another_stamp_when_it_has_existed_meanwhile() {
        let mut keys = KeyMap::default();
        let stamp = |keys: &KeyMap| keys.stamp(b"key", PartitionTime(0));
        let first = stamp(&keys);
        keys.insert(b"key", slot(b"", 1));
        assert_eq!(stamp(&keys), Stamp::At(Version(1)));
        keys.remove(b"key");
        let second = stamp(&keys);
        keys.insert(b"key", slot(b"", 2));
        keys.clear();
        assert!(first != second && ![first, second].contains(&stamp(&keys)));
    }

    proptest! {
        #[test]
        #[ignore = "slow"]
        fn keys_are_found_and_listed_as_in_a_plain_map(
            steps in prop::collection::vec((0..3_u8, key(), key()), 1..200)
        ) {
            // So long that a chunk has few items.
            let value = vec![7; 20_000];
            let mut keys = KeyMap::default();
            let mut plain = BTreeMap::new();
            for (number, (step, key, prefix)) in (1..).zip(steps) {
                if step == 0 {
                    prop_assert_eq!(keys.remove(&key), plain.remove(&key).is_some());
                } else {
                    keys.insert(&key, slot(&value, number));
                    plain.insert(key.clone(), number);
                }
                let found = keys.get(&prefix).map(|slot| slot.version.0);
                prop_assert_eq!(found, plain.get(&prefix).copied());
                let all: Vec<_> = keys.iter().map(|(key, slot)| (key.to_vec(), slot.version.0)).collect();
                prop_assert_eq!(all, plain.clone().into_iter().collect::<Vec<_>>());
                prop_assert_eq!(keys.bytes(), plain.keys().map(|key| key.len() + value.len()).sum::<usize>());
                let by_checksum: Vec<_> = keys.items.by_checksum(&prefix, 1 << 30).map(|(sum, item)| (sum, item.key())).collect();
                let mut expected: Vec<_> = plain.keys().map(|key| (crc32c::crc32c(key), &key[..])).collect();
                expected.retain(|(sum, key)| *sum >= 1 << 30 && key.starts_with(&prefix));
                expected.sort_unstable();
                prop_assert_eq!(by_checksum, expected);
                // A page of the keys with the one as prefix, after the other.
                let range = KeyRange { prefix: &prefix, after: &key, until: None };
                let (entries, next) = keys.page(range, PageSize::new(5, usize::MAX), true, PartitionTime(0));
                let entries: Vec<_> =
                    entries.into_iter().map(|(key, entry)| (key.to_vec(), entry.version.0)).collect();
                let follows = |other: &Vec<u8>| other.starts_with(&prefix) && (key.is_empty() || *other > key);
                let expected: Vec<_> = plain.clone().into_iter().filter(|(other, _)| follows(other)).collect();
                prop_assert_eq!(next.map(|(key, _)| key.to_vec()), expected.get(5).map(|(key, _)| key.clone()));
                prop_assert_eq!(&entries[..], &expected[..expected.len().min(5)]);
            }
        }
    }
}
