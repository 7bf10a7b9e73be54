//! What clients and leaders say about key leases. The leader keeps them in memory: see `replication::group::leases`.
//!
//! The released names say only "lease"; in this file it always means a key lease.

use serde::{Deserialize, Serialize};

use super::command::check_key;
use super::{Key, KeyBytes, LimitError, Operation, Sender, StateMachine, Target};
use roundtable_core::mutation::{Mutation, planted};

/// Maximum number of keys of one request for a key lease. Further requests of its holder add their keys.
pub const MAX_LEASED_KEYS: usize = 10_000;

/// Which other key leases a key may have at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LeaseMode {
    /// Allows other shared leases: the holder only reads the key.
    Shared,
    /// Allows no other lease: the holder changes the key.
    Exclusive,
}

/// What a key lease covers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseScope {
    /// The keys of these names, in all databases.
    Keys(
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, MAX_LEASED_KEYS>")]
        Vec<(KeyBytes, LeaseMode)>,
    ),
    /// All keys, datasets and transactions of the partition, for a backup.
    Partition,
}

/// The request for a key lease: it asks a leader to propose no writes of other clients for a moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRequest {
    /// The client's random number, which its writes carry in `turn`. A holder has one key lease in a partition.
    pub holder: u32,
    /// The lowest goes first. `None`: the leader assigns one, which the client then names in its other requests.
    pub rank: Option<u64>,
    /// How long the key lease lasts unless the client ends it. The leader may shorten that.
    pub duration_ms: u32,
    /// The keys that the lease is for.
    pub scope: LeaseScope,
}

impl LeaseRequest {
    /// The key lease of a backup, which covers the whole partition.
    pub fn of_partition(holder: u32, duration_ms: u32) -> Self {
        Self { holder, rank: None, duration_ms, scope: LeaseScope::Partition }
    }

    /// The keys that it names.
    pub fn keys(&self) -> &[(KeyBytes, LeaseMode)] {
        match &self.scope {
            LeaseScope::Keys(keys) => keys,
            LeaseScope::Partition => &[],
        }
    }

    pub(super) fn check(&self) -> Result<(), LimitError> {
        self.keys().iter().try_for_each(|(name, _)| check_key(name))
    }
}

/// How far a partition has come, as its leader knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionMark {
    pub(crate) generation: u64,
    pub(crate) depth: u8,
    pub(crate) term: u64,
    /// The index of the last applied entry.
    pub applied: u64,
    /// The index of the last entry that changed the contents while this leader led; 0: none did.
    pub changed: u64,
}

impl PartitionMark {
    /// Whether the partition's contents stayed the same from this mark to a later one, except that keys expired.
    pub fn is_unchanged_at(self, later: Self) -> bool {
        Self { applied: later.applied, ..self } == later || planted(Mutation::EachAtItsOwnMoment)
    }
}

impl Operation {
    /// Whether it may change keys, datasets or transactions other than by the passing of time.
    pub fn changes_contents(&self) -> bool {
        let effect = self.effect();
        effect.sender != Sender::Leader && !matches!(effect.target, Target::Lock(_))
    }
}

impl StateMachine {
    /// The partition's mark at this point of its log.
    pub fn mark(&self, term: u64, applied: u64, changed: u64) -> PartitionMark {
        PartitionMark { generation: self.generation, depth: self.depth, term, applied, changed }
    }

    /// Whether a prepared transaction holds this key.
    pub fn is_locked(&self, key: &Key) -> bool {
        self.key_locks.refuses_write(key)
    }

    /// The names of the keys that prepared transactions hold.
    pub fn locked_names(&self) -> impl Iterator<Item = (&[u8], LeaseMode)> {
        self.key_locks.names()
    }
}
