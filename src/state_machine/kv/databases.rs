//! The keys of all databases of one partition.

use std::ops::{Index, IndexMut};
use std::sync::LazyLock;

use super::{KeyMap, KeySlot};
use crate::{Database, Key, PartitionTime};
use roundtable_core::id::FencingToken;

/// The databases up to the last that was used.
#[derive(Debug, Clone, Default)]
pub(crate) struct Databases(Vec<KeyMap>);

impl PartialEq for Databases {
    fn eq(&self, other: &Self) -> bool {
        Database::all().all(|database| self[database] == other[database])
    }
}

impl Eq for Databases {}

impl Index<Database> for Databases {
    type Output = KeyMap;

    fn index(&self, database: Database) -> &KeyMap {
        static UNUSED: LazyLock<KeyMap> = LazyLock::new(KeyMap::default);
        self.0.get(database.index()).unwrap_or_else(|| &UNUSED)
    }
}

impl IndexMut<Database> for Databases {
    fn index_mut(&mut self, database: Database) -> &mut KeyMap {
        if self.0.len() <= database.index() {
            self.0.resize_with(database.index() + 1, KeyMap::default);
        }
        &mut self.0[database.index()]
    }
}

impl Databases {
    /// The databases in order, up to the last that was used.
    pub(crate) fn each(&self) -> impl Iterator<Item = (Database, &KeyMap)> {
        Database::all().zip(&self.0)
    }

    pub(crate) fn each_mut(&mut self) -> impl Iterator<Item = &mut KeyMap> {
        self.0.iter_mut()
    }

    pub(crate) fn sum(&self, of: impl Fn(&KeyMap) -> usize) -> usize {
        self.0.iter().map(of).sum()
    }

    pub(crate) fn len(&self) -> usize {
        self.sum(KeyMap::len)
    }

    pub(crate) fn get(&self, key: &Key) -> Option<KeySlot<'_>> {
        self[key.database].get(&key.name)
    }

    pub(crate) fn insert(&mut self, key: &Key, slot: KeySlot<'_>) {
        self[key.database].insert(&key.name, slot);
    }

    pub(crate) fn remove(&mut self, key: &Key) -> bool {
        self[key.database].remove(&key.name)
    }

    /// See [`KeyMap::pop_due`].
    pub(crate) fn pop_due(&mut self, now: PartitionTime) -> Option<(Key, Option<FencingToken>)> {
        Database::all()
            .zip(&mut self.0)
            .find_map(|(database, keys)| keys.pop_due(now).map(|(name, token)| (database.key(name), token)))
    }

    /// When the next key expires.
    pub(crate) fn next_due(&self) -> Option<PartitionTime> {
        self.0.iter().filter_map(KeyMap::next_due).min()
    }
}
