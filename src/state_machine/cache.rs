//! What caches and leaders say to each other. `replication::caches` has the rules.

use serde::{Deserialize, Serialize};

use super::{Database, Entry, Key, Operation, Target};
use roundtable_core::codec::at_most;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::mutation::{Mutation, planted};

/// Maximum length of each list in a [`CacheRenewal`] and in its answer.
pub const MAX_CACHE_LIST: usize = 4096;

/// Stands for a key. Two keys with the same fingerprint only displace each other from a cache.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyFingerprint(u64);

impl KeyFingerprint {
    /// The highest fingerprint.
    pub const MAX: Self = Self(u64::MAX);

    /// The fingerprint of a name in a database.
    pub fn new(database: Database, name: &[u8]) -> Self {
        Self((database.index() as u64) << 32 | u64::from(crc32c::crc32c(name)))
    }

    /// The fingerprint of a key.
    pub fn of(key: &Key) -> Self {
        Self::new(key.database, &key.name)
    }
}

/// A Bloom filter of keys in 64 bits: it may report keys that were never added.
#[derive(Debug, Clone, Copy)]
pub struct KeyFilter(u64);

impl KeyFilter {
    /// The keys that an operation may change.
    pub fn of(operation: &Operation) -> Self {
        Self(operation.uncached().map_or(u64::MAX, |keys| keys.fold(0, |bits, key| bits | Self::bit(key))))
    }

    fn bit(key: KeyFingerprint) -> u64 {
        1 << (key.0 % 64)
    }

    /// Whether the key may be in the filter. `false` means that it certainly is not.
    pub fn may_have(self, key: KeyFingerprint) -> bool {
        self.0 & Self::bit(key) != 0
    }
}

impl Operation {
    /// Turns the put of a cache into a plain one, and returns whether it was one.
    pub fn make_plain_put(&mut self) -> bool {
        let Self::PutCached { key, value, .. } = self else { return false };
        *self = Self::Put { key: std::mem::take(key), value: std::mem::take(value), ttl_ms: None };
        true
    }

    /// The keys that no cache may answer for when this is proposed. `None`: all keys of the partition.
    pub fn uncached(&self) -> Option<impl Iterator<Item = KeyFingerprint>> {
        let (one, part) = match self.effect().target {
            Target::Key { key, .. } => (Some(KeyFingerprint::new(Database::FIRST, key)), None),
            _ if planted(Mutation::OnlyPlainWritesRecall) => (None, None),
            Target::Collection(key, _) => (Some(KeyFingerprint::of(key)), None),
            Target::Part(part, _) => (None, Some(part)),
            Target::AllKeys(_) | Target::Imported(_) => return None,
            // Clients go on in another swarm, which may have the keys that are absent here.
            Target::Records if matches!(self, Self::Seal { .. }) => return None,
            // Keys expire sooner than their times to live have said.
            Target::Records if matches!(self, Self::SetDate { off_ms: 1.., .. }) => return None,
            // Held keys were invalidated when they were prepared, and nobody could read them since.
            Target::Held(_) | Target::Lock(_) | Target::Dataset { .. } | Target::Records => (None, None),
        };
        let changes = part.into_iter().flat_map(|part| &part.changes);
        Some(one.into_iter().chain(changes.map(|(key, _)| KeyFingerprint::of(key))))
    }
}

/// An entry that a cache may keep, and answer with while this cache lease runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheGrant {
    /// The key's entry. `None`: the key is absent.
    pub entry: Option<Entry>,
    /// The leader, which renews the cache lease.
    pub node: NodeId,
    /// The key's partition.
    pub partition: PartitionId,
    /// The number of the cache lease.
    pub lease: u64,
}

/// A cache asks a node for its invalidations, and for more time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheRenewal {
    /// The cache's random number.
    pub holder: u64,
    /// The number of the last invalidation that the cache has carried out.
    pub confirmed: Option<u64>,
    /// The partitions whose cache leases are to be renewed.
    #[serde(deserialize_with = "at_most::<_, _, MAX_CACHE_LIST>")]
    pub partitions: Vec<PartitionId>,
    /// Keys that the cache has evicted, each with the number of the read that brought it.
    #[serde(deserialize_with = "at_most::<_, _, MAX_CACHE_LIST>")]
    pub evicted: Vec<(PartitionId, KeyFingerprint, u64)>,
    /// Whether the request stays at the node until there is an invalidation, or the next renewal is due.
    pub waits: bool,
}

impl CacheRenewal {
    /// How long a request stays at the node at most.
    pub const INTERVAL: std::time::Duration = std::time::Duration::from_millis(25);

    /// The bytes of memory that the renewal's lists of partitions and evicted keys take.
    pub fn held_bytes(&self) -> usize {
        size_of_val(self.partitions.as_slice()) + size_of_val(self.evicted.as_slice())
    }
}

/// The answer to a [`CacheRenewal`]. Its cache leases hold only for a cache that has carried out its invalidations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheRenewed {
    /// The invalidations that the cache has not confirmed, oldest first.
    #[serde(deserialize_with = "at_most::<_, _, MAX_CACHE_LIST>")]
    pub recalls: Vec<CacheRecall>,
    /// Each cache lease that was asked for and exists, with the microseconds from the request's arrival to its end.
    #[serde(deserialize_with = "at_most::<_, _, MAX_CACHE_LIST>")]
    pub leases: Vec<(u64, u32)>,
}

/// An invalidation: tells a cache to drop a key, or all keys of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CacheRecall {
    /// The partition whose keys are meant.
    pub partition: PartitionId,
    /// `None`: the cache lease, and so all keys of the partition.
    pub key: Option<KeyFingerprint>,
    /// The number by which the cache confirms this invalidation.
    pub number: u64,
}
