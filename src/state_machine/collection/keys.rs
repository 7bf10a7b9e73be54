//! How a partition keeps and changes its collections.

use super::{Collection, Edited, Edits, MAX_RESULT_BYTES};
use crate::kind::Kind;
use crate::kv::KeySlot;
use crate::{Key, MAX_VALUE_BYTES, PartitionTime, StateMachine};
use roundtable_core::id::Version;
use roundtable_core::level::Level;

/// A flat collection with more bytes becomes a large one. A large one becomes flat again at a quarter of this size.
pub(super) const MAX_FLAT_BYTES: usize = 4096;

/// What blocked clients need to know of a key.
#[derive(Debug, Clone, Copy)]
pub struct Outline {
    /// The kind of collection that the key holds.
    pub kind: Kind,
    /// The number of elements in the collection.
    pub length: usize,
    /// The id of a stream's last element.
    pub last_id: Option<u128>,
}

/// What a key holds after actions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NewValue {
    Unchanged,
    Absent,
    Flat(Kind, Vec<u8>),
    Large(Collection),
}

impl Collection {
    /// Runs actions on the value of a key.
    pub(super) fn edited(mut self, edits: &Edits, was_large: bool) -> (Edited, NewValue) {
        let edited = self.run_all(edits, MAX_RESULT_BYTES);
        let value = if !edited.has_changed && !was_large {
            NewValue::Unchanged
        } else if self.is_absent() {
            NewValue::Absent
        } else if self.fits(if was_large { MAX_FLAT_BYTES / 4 } else { MAX_FLAT_BYTES }) {
            NewValue::Flat(self.kind, self.flat())
        } else {
            self.build_index();
            NewValue::Large(self)
        };
        (edited, value)
    }

    /// The large collection that takes the place of a flat value in a partition of this level, if that is too long.
    pub(crate) fn enlarged(kind: Kind, flat: &[u8], level: Level) -> Option<Self> {
        if kind == Kind::String || flat.len() <= MAX_FLAT_BYTES || !level.has_collections() {
            return None;
        }
        let mut collection = Self::from_flat(kind, flat);
        // Clients of level 1 can write any bytes as a hash, and read them again.
        if flat.len() <= MAX_VALUE_BYTES && collection.fits(flat.len() - 1) {
            return None;
        }
        collection.build_index();
        Some(collection)
    }
}

impl StateMachine {
    /// `None`: the key is absent.
    pub fn outline(&self, key: &Key) -> Option<Outline> {
        let it = self.collection(key);
        (!it.is_absent()).then(|| Outline { kind: it.kind(), length: it.len(), last_id: it.last_id() })
    }

    /// What a key holds, as a collection that the partition doesn't have to keep.
    fn collection(&self, key: &Key) -> Collection {
        match self.keys.get(key) {
            Some(KeySlot { large: Some(large), .. }) => large.clone(),
            Some(KeySlot { kind, value, .. }) => Collection::from_flat(kind, value),
            None => Collection::default(),
        }
    }

    /// Runs actions on a key, which keeps its time to live. Returns the result of the first.
    pub(crate) fn edit(&mut self, key: &Key, edits: &Edits, version: Version) -> Edited {
        let old = self.keys.get(key).map(|slot| (slot.large.is_some(), slot.bare()));
        let known = self.precomputed.take_edited(key, old.map(|(_, old)| old.version));
        let (was_large, old) = old.unwrap_or((false, KeySlot::new(&[], version)));
        let (mut edited, mut value) = known.unwrap_or_else(|| {
            let collection = self.collection(key);
            if was_large {
                // Drops the key's reference first: otherwise each change would copy the tree's nodes.
                self.keys.insert(key, old);
            }
            collection.edited(edits, was_large)
        });
        if !edited.has_changed && self.level.counts_each_trim() {
            edited.count_trim(edits);
            if let (true, NewValue::Unchanged, Some(slot)) = (edited.has_changed, &value, self.keys.get(key))
            {
                value = NewValue::Flat(slot.kind, slot.value.to_vec());
            }
        }
        let slot = KeySlot { version: if edited.has_changed { version } else { old.version }, ..old };
        match &value {
            NewValue::Unchanged => {}
            NewValue::Absent => drop(self.delete(key)),
            NewValue::Flat(kind, value) => drop(self.insert(key, KeySlot { kind: *kind, value, ..slot })),
            NewValue::Large(large) => {
                self.insert(key, KeySlot { kind: large.kind, large: Some(large), ..slot });
            }
        }
        edited
    }

    /// The number that [`StateMachine::edit`] would return. `None`: it would fail.
    pub(crate) fn examine_edits(&self, key: &Key, edits: &Edits) -> Option<i64> {
        if let Some(edited) = self.precomputed.edited(key, || self.keys.get(key).map(|slot| slot.version)) {
            return Some(edited.result.as_ref().ok()?.number.unwrap_or(0));
        }
        // The first action alone decides whether the edit fails, and what it returns.
        let (kind, action) = edits.iter().next()?;
        let (returned, _) = self.collection(key).run(kind, action, MAX_RESULT_BYTES).ok()?;
        Some(returned.number.unwrap_or(0))
    }

    /// Answers [`Query::Try`](crate::Query::Try). `now` is by the time of keys.
    pub(crate) fn try_edits(
        &self,
        key: &Key,
        version: Option<Version>,
        (before, each): (&Edits, &[Edits]),
        now: PartitionTime,
    ) -> Vec<Edited> {
        let slot = self.keys.get(key);
        let is_due = slot.and_then(|slot| slot.expiry).is_some_and(|expiry| expiry <= now);
        if is_due || (version.is_some() && version != slot.map(|slot| slot.version)) {
            return Vec::new();
        }
        let mut collection = self.collection(key);
        collection.run_all(before, MAX_RESULT_BYTES);
        let mut all = Vec::new();
        let mut bytes = 0;
        for edits in each {
            let mut edited = collection.run_all(edits, MAX_RESULT_BYTES);
            if self.level.counts_each_trim() {
                edited.count_trim(edits);
            }
            bytes += edited.bytes();
            if bytes > MAX_RESULT_BYTES && !all.is_empty() {
                break;
            }
            all.push(edited);
        }
        all
    }

    /// Adds a piece to the large collection that a snapshot or a restore is bringing.
    pub(crate) fn stage(&mut self, kind: Kind, is_first: bool, flat: &[u8]) {
        if is_first || self.staged.kind() != kind {
            self.staged = Collection::new(kind);
            self.staged.build_index();
        }
        self.staged.extend(flat);
    }
}
