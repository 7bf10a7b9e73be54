//! Queries to a partition, and their answers.

use serde::ser::SerializeStruct;
use serde::{Deserialize, Serialize, Serializer};

use super::cache::{CacheGrant, CacheRenewed};
use super::changes::{ChangesPage, ChangesQuery};
use super::collection::MAX_NAMED;
use super::command::{LimitError, MAX_KEY_BYTES, at_most, check_key};
use super::datasets::{MAX_LISTED_DATASETS, SealedDataset};
use super::import::ImportState;
use super::key_lease::{LeaseRequest, PartitionMark};
use super::kind::KeyEvent;
use super::lock::{Claim, ClaimState, LockView, MAX_LISTED};
use super::log_page::LogPage;
use super::transaction::HomeClock;
use super::{Database, Edited, Edits, Key, Kind, MAX_PART_BYTES, logged};
use roundtable_core::codec::Retired;
use roundtable_core::id::Version;
use roundtable_core::level::Level;

/// Maximum number of entries in one page of a scan.
pub const MAX_SCAN_ENTRIES: u32 = 1000;
/// A page of a scan ends after the entry that takes it over this many bytes of keys and values.
pub const MAX_SCAN_BYTES: usize = 1024 * 1024;
/// The memory of an entry of a page beside its key and value, in bytes.
const LISTED_BYTES: usize = 96;
/// Maximum number of names in one page of a listing.
pub const MAX_NAMES: usize = 10_000;
/// Maximum number of events in one answer, and in the memory of a leader.
pub const MAX_EVENTS: usize = 4096;
/// An answer to [`Query::GetMany`] has at most this many bytes of values for each key that was asked for.
pub const BYTES_PER_KEY: usize = 2048;
/// Maximum number of steps in one [`Query::Try`].
pub const MAX_TRIED: usize = 1024;

/// A query to one partition. Keys are those of the first database, unless it names another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// One key. Answered by [`QueryResult::Entry`].
    Get {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
    },
    /// The partition's keys with a prefix, in the order of their bytes. Answered by [`QueryResult::Page`]. Only
    /// clients of 0.2.0 send it; later ones send [`List`](Self::List).
    Scan {
        /// The common prefix of the keys.
        #[serde(with = "roundtable_core::codec::bytes")]
        prefix: Vec<u8>,
        /// Start after this key; empty: at the first.
        #[serde(with = "roundtable_core::codec::bytes")]
        after: Vec<u8>,
        /// Maximum number of entries; bounded by [`MAX_SCAN_ENTRIES`].
        limit: u32,
    },
    /// The holders and waiters of a lock. Answered by [`QueryResult::Lock`].
    Lock {
        /// The lock.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
    },
    /// A placeholder.
    Claim(Retired),
    /// The partition's held locks, in the order of the bytes of their names. Answered by [`QueryResult::Locks`].
    Locks {
        /// Start after this lock; empty: at the first.
        #[serde(with = "roundtable_core::codec::bytes")]
        after: Vec<u8>,
        /// Maximum number of locks; bounded by [`MAX_LISTED`](super::MAX_LISTED).
        limit: u32,
    },
    /// Whether the partition holds anything, and the progress of a restore. Answered by [`QueryResult::Contents`].
    Contents,
    /// A sealed dataset. Answered by [`QueryResult::Dataset`].
    Dataset {
        /// Its name.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// Whether to return its blocks too.
        with_blocks: bool,
    },
    /// The partition's datasets, in the order of the bytes of their names. Answered by [`QueryResult::Datasets`].
    Datasets {
        /// Start after this name; empty: at the first.
        #[serde(with = "roundtable_core::codec::bytes")]
        after: Vec<u8>,
        /// Maximum number of datasets; bounded by [`MAX_LISTED_DATASETS`](super::MAX_LISTED_DATASETS).
        limit: u32,
    },
    /// What a client needs to begin a transaction whose home this is. Answered by [`QueryResult::HomeClock`].
    HomeClock,
    /// The partition's keys without their values, in the order of their checksums (CRC-32C). So 32 bits say where a
    /// page begins, whatever was written or deleted in between. Answered by [`QueryResult::Keys`]. Only clients of 0.2.0
    /// send it; later ones send [`KeysWith`](Self::KeysWith).
    Keys {
        /// Start with this checksum.
        from: u32,
        /// The number of keys, up to [`MAX_SCAN_ENTRIES`]; a large partition sends a multiple. Keys with the checksum
        /// `from` don't count.
        limit: u32,
        /// Only keys with this kind of value; `None`: all.
        kind: Option<logged::Kind>,
    },
    /// The commands that the partition has applied, for a backup. Answered by [`QueryResult::Log`].
    Log {
        /// Identifies the backup: a random number.
        reader: u64,
        /// Start after this index; `None`: after the last command.
        after: Option<u64>,
        /// Whether the reader will ask again: the leader then keeps the commands after that index for a while.
        keep: bool,
    },
    /// What tells whether keys have changed, also absent ones. Answered by [`QueryResult::Stamps`].
    Stamps {
        /// At most [`MAX_SCAN_ENTRIES`].
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, { MAX_SCAN_ENTRIES as usize }>")]
        keys: Vec<Key>,
    },
    /// [`Get`](Self::Get) for any database, but without the elements of a large collection.
    GetIn {
        /// The key.
        key: Key,
    },
    /// [`Keys`](Self::Keys) for any database. Only clients of 0.2.0 send it.
    KeysIn {
        /// The database.
        database: Database,
        /// Start with this checksum.
        from: u32,
        /// The number of keys.
        limit: u32,
        /// Only keys with this kind of value; `None`: all.
        kind: Option<logged::Kind>,
    },
    /// The names of the keys with a prefix, in order. All pages of a listing show one moment. Answered by
    /// [`QueryResult::Names`] or [`QueryResult::NoListing`].
    Names {
        /// The database.
        database: Database,
        /// The common prefix of the names.
        #[serde(with = "roundtable_core::codec::bytes")]
        prefix: Vec<u8>,
        /// Start after this name; empty: at the first.
        #[serde(with = "roundtable_core::codec::bytes")]
        after: Vec<u8>,
        /// From the page before; `None`: begin a listing.
        listing: Option<u64>,
    },
    /// How many keys each database has. Answered by [`QueryResult::Sizes`].
    Sizes,
    /// The results that actions would have on a collection. Nothing changes. Answered by [`QueryResult::Tried`].
    Try {
        /// Its key.
        key: Key,
        /// The version that the key must be at, if any.
        version: Option<Version>,
        /// What to do first. May be empty.
        before: Edits,
        /// The steps. At most [`MAX_TRIED`].
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, MAX_TRIED>")]
        each: Vec<Edits>,
    },
    /// [`GetIn`](Self::GetIn) for many keys, but leaves out those that a transaction is changing, or that would make the
    /// answer too long. Answered by [`QueryResult::Entries`].
    GetMany {
        /// At most [`MAX_SCAN_ENTRIES`].
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, { MAX_SCAN_ENTRIES as usize }>")]
        keys: Vec<Key>,
    },
    /// [`GetIn`](Self::GetIn) for a cache. Answered by [`QueryResult::Granted`] if that may keep the key.
    GetCached {
        /// The key.
        key: Key,
        /// The cache's random number.
        holder: u64,
        /// A number that grows whenever the cache asks for the key anew.
        read: u64,
    },
    /// [`Scan`](Self::Scan) for a page of at most this size. Answered by [`QueryResult::Listed`].
    List {
        /// The common prefix of the keys.
        #[serde(with = "roundtable_core::codec::bytes")]
        prefix: Vec<u8>,
        /// Start after this key; empty: at the first.
        #[serde(with = "roundtable_core::codec::bytes")]
        after: Vec<u8>,
        /// The page is empty if its first entry is larger.
        size: PageSize,
        /// `false`: each entry is an empty string with the version of its key.
        with_values: bool,
    },
    /// [`KeysIn`](Self::KeysIn) for the keys with a prefix.
    KeysWith {
        /// The database.
        database: Database,
        /// The common prefix of the keys.
        #[serde(with = "roundtable_core::codec::bytes")]
        prefix: Vec<u8>,
        /// Start with this checksum.
        from: u32,
        /// The number of keys.
        limit: u32,
        /// Only keys with this kind of value; `None`: all.
        kind: Option<logged::Kind>,
    },
    /// For how long no lock is granted. Answered by [`QueryResult::LockDelay`].
    LockDelay,
    /// The keys that have changed, for a listing of one moment. Answered by [`QueryResult::Changed`].
    Changed(Box<ChangesQuery>),
    /// One key without its value. Answered by [`QueryResult::Head`].
    Head {
        /// The key.
        key: Key,
    },
}

/// The most that a page may have. [`MAX_SCAN_ENTRIES`] and [`MAX_SCAN_BYTES`] apply too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageSize {
    /// The most entries.
    pub entries: u32,
    /// By [`PageSize::of_entry`].
    pub bytes: u32,
}

impl PageSize {
    /// A page of at most so many entries and bytes.
    pub fn new(entries: usize, bytes: usize) -> Self {
        let [entries, bytes] = [entries, bytes].map(|count| u32::try_from(count).unwrap_or(u32::MAX));
        Self { entries, bytes }
    }

    /// The bytes that an entry counts with.
    pub fn of_entry(key: &[u8], value_bytes: usize) -> usize {
        key.len() + value_bytes + LISTED_BYTES
    }
}

impl Query {
    /// The key, or the name of the lock or dataset, if the query has one.
    pub fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Get { key }
            | Self::GetIn { key: Key { name: key, .. } }
            | Self::Head { key: Key { name: key, .. } }
            | Self::GetCached { key: Key { name: key, .. }, .. }
            | Self::Try { key: Key { name: key, .. }, .. }
            | Self::Lock { name: key }
            | Self::Dataset { name: key, .. } => Some(key),
            Self::Scan { .. }
            | Self::List { .. }
            | Self::Keys { .. }
            | Self::KeysIn { .. }
            | Self::KeysWith { .. }
            | Self::Names { .. }
            | Self::Sizes
            | Self::GetMany { .. }
            | Self::Stamps { .. }
            | Self::Locks { .. }
            | Self::Contents
            | Self::Datasets { .. }
            | Self::Log { .. }
            | Self::LockDelay
            | Self::Changed(_)
            | Self::Claim(_)
            | Self::HomeClock => None,
        }
    }

    /// Checks that the query is within the limits; call it before sending and before answering.
    ///
    /// # Errors
    /// The limit that it exceeds.
    pub fn check(&self) -> Result<(), LimitError> {
        match self {
            Self::Get { key }
            | Self::GetIn { key: Key { name: key, .. } }
            | Self::Head { key: Key { name: key, .. } }
            | Self::GetCached { key: Key { name: key, .. }, .. }
            | Self::Lock { name: key }
            | Self::Dataset { name: key, .. } => check_key(key),
            Self::Locks { after, .. } | Self::Datasets { after, .. } => {
                at_most("name to continue from", after.len(), MAX_KEY_BYTES)
            }
            Self::Changed(query) => query.selection.check(),
            Self::KeysWith { prefix, .. } => at_most("prefix", prefix.len(), MAX_KEY_BYTES),
            Self::Scan { prefix, after, .. }
            | Self::List { prefix, after, .. }
            | Self::Names { prefix, after, .. } => [("prefix", prefix), ("key to continue from", after)]
                .into_iter()
                .try_for_each(|(what, bytes)| at_most(what, bytes.len(), MAX_KEY_BYTES)),
            Self::Try { key, before, each, .. } => {
                check_key(&key.name)?;
                let all = || each.iter().chain([before]);
                if all().map(Edits::named).sum::<usize>() > MAX_NAMED {
                    return Err(LimitError::Elements);
                }
                at_most("command", all().map(Edits::bytes).sum(), MAX_PART_BYTES)
            }
            Self::Stamps { keys } | Self::GetMany { keys } => {
                keys.iter().try_for_each(|key| check_key(&key.name))
            }
            Self::Contents
            | Self::HomeClock
            | Self::LockDelay
            | Self::Claim(_)
            | Self::Keys { .. }
            | Self::KeysIn { .. }
            | Self::Sizes
            | Self::Log { .. } => Ok(()),
        }
    }
}

/// The answer to a [`Query`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueryResult {
    /// To [`Query::Get`]: the entry, or `None` if the key is absent.
    Entry(Option<Entry>),
    /// To [`Query::Scan`].
    Page {
        /// In the order of their keys. At most [`MAX_SCAN_ENTRIES`].
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, { MAX_SCAN_ENTRIES as usize }>")]
        entries: Vec<(KeyBytes, Entry)>,
        /// Whether more entries follow.
        more: bool,
    },
    /// To [`Query::Lock`]: the lock, or `None` if it is free.
    Lock(Option<LockView>),
    /// To [`Watch::Claim`].
    Claim(ClaimState),
    /// To [`Query::Locks`].
    Locks {
        /// In the order of their names. At most [`MAX_LISTED`].
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, { MAX_LISTED as usize }>")]
        locks: Vec<(KeyBytes, LockView)>,
        /// Whether more locks follow.
        more: bool,
    },
    /// To [`Query::Contents`].
    Contents {
        /// Whether the partition holds no key, no lock, no dataset, and no fencing token.
        empty: bool,
        /// The last backup that was restored here, if any.
        import: Option<ImportState>,
        /// Number of keys in the first database.
        keys: u64,
    },
    /// To [`Query::Dataset`]: the dataset, or `None` if there is none of that name.
    Dataset(Option<SealedDataset>),
    /// To [`Query::Datasets`].
    Datasets {
        /// In the order of their names. At most [`MAX_LISTED_DATASETS`].
        #[serde(
            deserialize_with = "roundtable_core::codec::at_most::<_, _, { MAX_LISTED_DATASETS as usize }>"
        )]
        datasets: Vec<(KeyBytes, SealedDataset)>,
        /// Whether more datasets follow.
        more: bool,
    },
    /// To [`Query::HomeClock`].
    HomeClock(HomeClock),
    /// To [`Query::Keys`].
    Keys {
        /// In no order.
        keys: Vec<KeyBytes>,
        /// Where the next page begins; `None`: this was the last one.
        next: Option<u32>,
    },
    /// To [`Watch::Prefix`].
    Changes {
        /// The position to continue from.
        position: Position,
        /// The keys that changed, each with its present state (`None`: absent). The outer `None`: the leader does not
        /// know what changed since the caller's position. List the keys, then continue. Empty: the wait is over.
        changes: Option<Vec<(KeyBytes, Option<Entry>)>>,
    },
    /// To [`Watch::AllEvents`].
    Events {
        /// The position to continue from.
        position: Position,
        /// What has happened, in order. At most [`MAX_EVENTS`]. Empty: the leader does not know what happened since the
        /// caller's position.
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, MAX_EVENTS>")]
        events: Vec<(Key, KeyEvent)>,
    },
    /// To [`Watch::Elements`].
    ElementReady,
    /// To [`Query::Log`]. `None`: the replica doesn't have these commands.
    Log(Option<LogPage>),
    /// To [`Query::Stamps`]. If two such answers are equal, no key has changed between them.
    Stamps {
        /// The leader's term: each replica counts for itself.
        term: u64,
        /// One for each key.
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, { MAX_SCAN_ENTRIES as usize }>")]
        stamps: Vec<Stamp>,
    },
    /// To [`Query::Names`].
    Names {
        /// In order. At most [`MAX_NAMES`].
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, MAX_NAMES>")]
        names: Vec<KeyBytes>,
        /// The listing that has the next page; `None`: this was the last one.
        listing: Option<u64>,
    },
    /// To [`Query::Names`]: the leader doesn't have this listing. Begin again.
    NoListing,
    /// To [`Query::Sizes`].
    Sizes {
        /// The level of the partition.
        level: Level,
        /// By database. Those after the last are empty.
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, { Database::COUNT as usize }>")]
        sizes: Vec<DatabaseSize>,
    },
    /// To [`Query::Try`]: the results of the first steps. Empty: the key is at another version, or its time is over.
    Tried(#[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, MAX_TRIED>")] Vec<Edited>),
    /// To [`Watch::Lease`] and [`Watch::EndLease`].
    Lease {
        /// The rank of the key lease; 0 at its end.
        rank: u64,
        /// How far the partition has come.
        mark: PartitionMark,
    },
    /// To [`Query::GetMany`]: each entry with the position of its key in the query.
    Entries(
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, { MAX_SCAN_ENTRIES as usize }>")]
        Vec<(u32, Option<Entry>)>,
    ),
    /// To [`Query::GetCached`].
    Granted(Box<CacheGrant>),
    /// To a [`CacheRenewal`](super::CacheRenewal).
    CacheRenewed(CacheRenewed),
    /// To [`Query::List`].
    Listed {
        /// In the order of their keys. At most [`MAX_SCAN_ENTRIES`].
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, { MAX_SCAN_ENTRIES as usize }>")]
        entries: Vec<(KeyBytes, Entry)>,
        /// The key that may follow, and the bytes that a page needs for it; `None`: this was the last page.
        next: Option<(KeyBytes, u32)>,
    },
    /// To [`Query::LockDelay`].
    LockDelay {
        /// Milliseconds; 0: there is no lock delay.
        left_ms: u64,
    },
    /// To [`Query::Changed`].
    Changed(Box<ChangesPage>),
    /// To [`Query::Head`]; `None` if the key is absent.
    Head(Option<KeyHead>),
}

/// What a key has besides its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHead {
    /// The kind of its value.
    pub kind: logged::Kind,
    /// The bytes of its value, if that is a string.
    pub length: u64,
    /// Milliseconds until it expires; `None`: never.
    pub ttl_ms: Option<u64>,
}

/// How many keys a database has in a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseSize {
    /// The number of keys.
    pub keys: u64,
    /// The number of keys with a time to live.
    pub expiring: u64,
}

/// A key's version, or a counter for an absent key. If two reads find the same stamp, the key didn't change in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stamp {
    /// The key is at this version.
    At(Version),
    /// The key is absent. The number grows when it is created, or one of the keys that share the number.
    Absent(u32),
}

/// A change to wait for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Watch {
    /// The key's version differs from `seen`. Answered by [`QueryResult::Entry`].
    Key {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// The version that the caller knows; `None`: absent.
        seen: Option<Version>,
    },
    /// A claim no longer waits: it holds the lock, or is gone. Answered by [`QueryResult::Claim`].
    Claim {
        /// The lock.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// The claim.
        claim: Claim,
    },
    /// A lock's holders or their notes have changed. Answered by [`QueryResult::Lock`].
    Lock {
        /// The lock.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// The [`LockView::version`] that the caller knows; `None`: the lock is free.
        seen: Option<Version>,
    },
    /// Keys of the partition with a prefix have changed. Answered by [`QueryResult::Changes`].
    Prefix {
        /// The common prefix of the keys.
        #[serde(with = "roundtable_core::codec::bytes")]
        prefix: Vec<u8>,
        /// The position up to which the caller knows all changes; `None`: it begins.
        after: Option<Position>,
    },
    /// A placeholder.
    Events(Retired),
    /// A placeholder.
    Turn(Retired),
    /// Something has happened to any key of any database. Answered by [`QueryResult::Events`].
    AllEvents {
        /// The position up to which the caller knows all events; `None`: it begins.
        after: Option<Position>,
    },
    /// A key has an element for the caller, or another kind of value. Answered by [`QueryResult::ElementReady`].
    Elements {
        /// The key.
        key: Key,
        /// What the caller waits for. `None`: it waits no longer, and takes nothing.
        want: Option<Want>,
        /// The caller's queue position: when it began to wait, in microseconds of Unix time, and a random number. The
        /// lowest goes first.
        place: (u64, u32),
    },
    /// The caller has this key lease. Answered by [`QueryResult::Lease`].
    Lease(LeaseRequest),
    /// Ends the caller's key lease in the partition, if it has one. Answered by [`QueryResult::Lease`].
    EndLease {
        /// The holder that asked for the key lease.
        holder: u32,
    },
}

/// What a client waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Want {
    /// An element of a collection of this kind, to take it.
    Element(logged::Kind),
    /// An entry of a stream after this id, to read it.
    After(u128),
}

impl Want {
    /// The kind of collection that the client waits for.
    pub fn kind(self) -> logged::Kind {
        match self {
            Self::Element(kind) => kind,
            Self::After(_) => logged::Kind::Stream,
        }
    }
}

/// A position in the changes of a partition, as one leader records them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The leader's term.
    pub term: u64,
    /// Log index of the last known change.
    pub index: u64,
}

impl Watch {
    /// The key or lock that is watched, if it is one.
    pub fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Key { key, .. }
            | Self::Claim { name: key, .. }
            | Self::Lock { name: key, .. }
            | Self::Elements { key: Key { name: key, .. }, .. } => Some(key),
            Self::Prefix { .. }
            | Self::Events(_)
            | Self::Turn(_)
            | Self::AllEvents { .. }
            | Self::Lease(_)
            | Self::EndLease { .. } => None,
        }
    }

    /// Checks that the watch is within the limits; call it before sending and before registering.
    ///
    /// # Errors
    /// The limit that it exceeds.
    pub fn check(&self) -> Result<(), LimitError> {
        match self {
            Self::Key { key, .. }
            | Self::Claim { name: key, .. }
            | Self::Lock { name: key, .. }
            | Self::Elements { key: Key { name: key, .. }, .. } => check_key(key),
            Self::Prefix { prefix, .. } => at_most("prefix", prefix.len(), MAX_KEY_BYTES),
            Self::Events(_) | Self::Turn(_) | Self::AllEvents { .. } | Self::EndLease { .. } => Ok(()),
            Self::Lease(lease) => lease.check(),
        }
    }
}

/// A key in a page.
pub type KeyBytes = serde_bytes::ByteBuf;

/// The value and metadata of a key.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "Encoded")]
pub struct Entry {
    /// The value.
    pub value: Vec<u8>,
    /// What the bytes of the value mean.
    pub kind: Kind,
    /// The key's version.
    pub version: Version,
    /// Milliseconds until it expires, by the partition's time when it was read; `None`: never.
    pub ttl_ms: Option<u64>,
}

/// An [`Entry`] in a message.
#[derive(Deserialize)]
struct Encoded {
    #[serde(with = "roundtable_core::codec::bytes")]
    value: Vec<u8>,
    version: Version,
    rest: Rest,
}

/// An entry's time to live and kind, as they are encoded. The first two variants match an `Option<u64>`, so a string
/// needs no byte for its kind.
#[derive(Serialize, Deserialize)]
enum Rest {
    Nothing,
    Ttl(u64),
    Kind(Kind, Option<u64>),
}

impl Serialize for Entry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let rest = match (self.kind, self.ttl_ms) {
            (Kind::String, None) => Rest::Nothing,
            (Kind::String, Some(ttl_ms)) => Rest::Ttl(ttl_ms),
            (kind, ttl_ms) => Rest::Kind(kind, ttl_ms),
        };
        let mut entry = serializer.serialize_struct("Entry", 3)?;
        entry.serialize_field("value", serde_bytes::Bytes::new(&self.value))?;
        entry.serialize_field("version", &self.version)?;
        entry.serialize_field("rest", &rest)?;
        entry.end()
    }
}

impl From<Encoded> for Entry {
    fn from(Encoded { value, version, rest }: Encoded) -> Self {
        let (kind, ttl_ms) = match rest {
            Rest::Nothing => (Kind::String, None),
            Rest::Ttl(ttl_ms) => (Kind::String, Some(ttl_ms)),
            Rest::Kind(kind, ttl_ms) => (kind, ttl_ms),
        };
        Self { value, kind, version, ttl_ms }
    }
}
