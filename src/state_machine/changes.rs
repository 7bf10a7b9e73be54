//! What a listing of one moment asks a leader: which keys have changed, and whether they have stopped changing.
//!
//! The leader answers from its memory: see `replication::group::{recent, prefix_leases}`.

use serde::{Deserialize, Serialize};

use super::command::{LimitError, MAX_KEY_BYTES, at_most};
use super::kv::KeySlot;
use super::{Database, Entry, Key, KeyBytes, PartitionTime, Position, QueryResult, StateMachine};

/// The most keys in the record of changes of one partition.
pub const MAX_RECORDED_KEYS: usize = 4096;

/// The keys that a listing is about.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// `None`: all databases.
    pub database: Option<Database>,
    /// The common prefix of the names.
    #[serde(with = "roundtable_core::codec::bytes")]
    pub prefix: Vec<u8>,
    /// The highest name, if the listing ends before the prefix does.
    pub last: Option<KeyBytes>,
}

impl Selection {
    /// The databases that it covers.
    pub fn databases(&self) -> impl Iterator<Item = Database> {
        Database::all().filter(|database| self.database.is_none_or(|only| only == *database))
    }

    /// Whether it covers the key of this name in this database.
    pub fn contains(&self, database: Database, name: &[u8]) -> bool {
        self.database.is_none_or(|only| only == database)
            && name.starts_with(&self.prefix)
            && self.last.as_ref().is_none_or(|last| *name <= last[..])
    }

    /// Checks that it is within the limits.
    ///
    /// # Errors
    /// The limit that it exceeds.
    pub fn check(&self) -> Result<(), LimitError> {
        at_most("prefix", self.prefix.len(), MAX_KEY_BYTES)?;
        at_most("last key", self.last.as_ref().map_or(0, |last| last.len()), MAX_KEY_BYTES)
    }
}

/// How much of a leader's record of changes a reader has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bookmark {
    /// The reader has all changes before this position.
    pub position: Position,
    /// At the position itself, it has the changes up to this key. `None`: it has all, and no page follows.
    pub key: Option<Key>,
}

/// Asks a leader to keep the writers of a selection waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrefixLease {
    /// The listing's random number. The request replaces an earlier lease with that number.
    pub reader: u64,
    /// How long the lease lasts at most. With 0, the request only ends the earlier lease.
    pub duration_ms: u32,
}

/// The fields of [`Query::Changed`](super::Query::Changed).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangesQuery {
    /// The keys whose changes the reader wants.
    pub selection: Selection,
    /// From the previous response. `None`: the reader begins.
    pub after: Option<Bookmark>,
    /// `false`: each entry is an empty string with the version of its key.
    pub with_values: bool,
    /// With a lease, the response comes when the writes in flight have ended.
    pub lease: Option<PrefixLease>,
}

/// What has happened to a selection since a bookmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Activity {
    /// The leader doesn't know. The reader must list the partition.
    Unknown,
    /// A key was written, or a prepared transaction may be about to write one.
    Busy,
    /// Neither. Keys may have expired.
    Quiet,
}

/// The fields of [`QueryResult::Changed`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangesPage {
    /// Where the next request continues.
    pub bookmark: Bookmark,
    /// What has happened.
    pub activity: Activity,
    /// The keys that have changed, each with its present state. `None`: it is absent.
    #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, MAX_RECORDED_KEYS>")]
    pub changes: Vec<(Key, Option<Entry>)>,
    /// The longest [`PrefixLease`] that the reader may ask for now. The leader may grant a shorter one.
    pub lease_ms: u32,
}

impl ChangesPage {
    /// The response of a replica that knows no changes before this position.
    pub fn unknown(position: Position) -> Self {
        let bookmark = Bookmark { position, key: None };
        Self { bookmark, activity: Activity::Unknown, changes: Vec::new(), lease_ms: 0 }
    }
}

impl StateMachine {
    /// A key as a page of a listing would show it at `now`.
    pub fn listed(&self, key: &Key, with_values: bool, now: PartitionTime) -> Option<Entry> {
        let slot = self.keys.get(key)?;
        let slot = if with_values { slot } else { KeySlot::new(&[], slot.version) };
        let entry = slot.entry(true, self.calendar.for_keys(now));
        if !key.is_plain() {
            return Some(entry);
        }
        match self.with_leases(&key.name, QueryResult::Entry(Some(entry)), now) {
            QueryResult::Entry(entry) => entry,
            _ => unreachable!("the kind of an answer stays"),
        }
    }

    /// Whether a prepared transaction would change a key of the selection.
    pub fn has_prepared(&self, selection: &Selection) -> bool {
        selection.databases().any(|database| {
            let first = self.key_locks.first_changed_from(database.key(&selection.prefix[..]));
            first.is_some_and(|key| selection.contains(key.database, &key.name))
        })
    }
}
