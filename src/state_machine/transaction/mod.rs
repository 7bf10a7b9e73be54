//! Transactions: several keys change at one moment, or none does.
//!
//! **One partition.** [`Operation::Transact`](super::Operation::Transact) is one entry of the log: it checks all
//! conditions, then makes all changes.
//!
//! **Several partitions.** No entry spans two logs, so there are two steps. Each partition but one *prepares*: it checks
//! its conditions, and locks its keys. Then the last one, the transaction's *home*, checks its own part, and that entry
//! decides. The home repeats its decision until every participant has confirmed it, and a participant that hears none
//! asks. So a client that dies in between blocks others only for a moment.
//!
//! **Guarantee.** Transactions, reads and writes are strictly serializable. `docs::transactions` has the argument, and
//! the mistakes that the rules here prevent.
//!
//! - [`KeyLocks`](locks::KeyLocks): the keys that prepared transactions hold;
//! - [`Decisions`](decisions::Decisions): what a home has decided;
//! - `steps`: what each operation does to both, and to the keys;
//! - `pieces`: parts that need several entries;
//! - `visibility`: what reads may see meanwhile.

mod decisions;
mod locks;
mod pieces;
mod steps;
#[cfg(test)]
mod tests;
mod visibility;

use serde::{Deserialize, Serialize};

pub(super) use decisions::{DecisionRecord, Decisions};
pub(super) use locks::{KeyLocks, Prepared};
pub use pieces::{MAX_STAGED_BYTES, MAX_STAGED_KEYS};

use super::Edits;
use super::collection::MAX_NAMED;
use super::command::{LimitError, MAX_VALUE_BYTES, PartitionTime, at_most, check_key, check_ttl};
use super::key::Key;
use super::kind::{KeyEvent, Kind};
use roundtable_core::codec::at_most as at_most_elements;
use roundtable_core::id::{FencingToken, PartitionId, Version};
use roundtable_core::level::Level;

/// Maximum number of conditions and changes of one transaction.
pub const MAX_TRANSACTION_KEYS: usize = 10_000;
/// Maximum bytes of keys and values of one transaction in one partition.
pub const MAX_PART_BYTES: usize = 3 * 1024 * 1024;
/// Maximum number of partitions of one transaction.
pub const MAX_PARTICIPANTS: usize = 4096;

/// Identifies one attempt at a transaction over several partitions. Ordered by expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TransactionId {
    /// In the home's time. A commit that arrives later is refused.
    pub expiry: PartitionTime,
    /// The partition that decides.
    pub home: PartitionId,
    /// The home's generation when the transaction began: see [`HomeClock`].
    pub generation: u64,
    /// A random number.
    pub random: u64,
}

impl TransactionId {
    const MIN: Self = Self { expiry: PartitionTime(0), home: PartitionId(0), generation: 0, random: 0 };
}

/// What a client needs of a partition to begin a transaction whose home it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HomeClock {
    /// The partition's time.
    pub time: PartitionTime,
    /// Changes when the partition begins a generation: it may have forgotten decisions.
    pub generation: u64,
}

/// The part of a transaction that concerns one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// All must hold, or nothing changes.
    #[serde(deserialize_with = "at_most_elements::<_, _, MAX_TRANSACTION_KEYS>")]
    pub conditions: Vec<(Key, Condition)>,
    /// In the order of their keys; each key once.
    #[serde(deserialize_with = "at_most_elements::<_, _, MAX_TRANSACTION_KEYS>")]
    pub changes: Vec<(Key, Change)>,
}

/// What must be true of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// The key exists.
    Exists,
    /// The key is absent.
    Absent,
    /// The key is at this version.
    Version(Version),
    /// The key has this string as its value.
    Value(#[serde(with = "roundtable_core::codec::bytes")] Vec<u8>),
    /// The grant with this token holds the lock that has the key's name. Only for a transaction of one partition: a
    /// prepared part doesn't keep the lock from passing on.
    Holding(FencingToken),
    /// Always holds. Each key that the part changes gets at least this fencing token. A part in pieces has it in the last.
    Fence(FencingToken),
}

/// A change of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Set it.
    Put {
        /// Its new value.
        #[serde(with = "roundtable_core::codec::bytes")]
        value: Vec<u8>,
        /// Milliseconds until it expires; `None`: never.
        ttl_ms: Option<u64>,
        /// The fencing token of the lock that protects this write, if any.
        token: Option<FencingToken>,
    },
    /// Remove it. The result is 1 if it existed, otherwise 0.
    Delete {
        /// The fencing token of the lock that protects this write, if any.
        token: Option<FencingToken>,
    },
    /// Add to a decimal integer; an absent key counts as 0, and its time to live is kept. The result is the sum.
    Increment {
        /// How much to add; may be negative.
        by: i64,
    },
    /// Set its value, and keep its time to live; an absent key is created without one.
    Replace {
        /// Its new value.
        #[serde(with = "roundtable_core::codec::bytes")]
        value: Vec<u8>,
    },
    /// Set it to a value that may be no string.
    PutKind {
        /// What the value is.
        kind: Kind,
        /// Its new value.
        #[serde(with = "roundtable_core::codec::bytes")]
        value: Vec<u8>,
        /// Milliseconds until it expires; `None`: never.
        ttl_ms: Option<u64>,
        /// The fencing token of the lock that protects this write, if any.
        token: Option<FencingToken>,
    },
    /// Replace a part of its value, and keep the rest, its kind and its time to live. Makes sense only on the condition
    /// that the key is at a known version.
    Splice {
        /// Bytes before that part.
        at: u32,
        /// Its length in bytes.
        removed: u32,
        /// What takes its place.
        #[serde(with = "roundtable_core::codec::bytes")]
        inserted: Vec<u8>,
    },
    /// Set its time to live, and keep its value. Makes sense only on the condition that the key exists.
    Expire {
        /// Milliseconds until it expires; `None`: never.
        ttl_ms: Option<u64>,
    },
    /// Change the elements of a collection. The result is the number that the first action returns.
    Edit {
        /// What to do.
        edits: Edits,
        /// Whether it gets a new time to live.
        sets_ttl: bool,
        /// Milliseconds until it expires; `None`: never.
        ttl_ms: Option<u64>,
    },
}

impl Change {
    /// Whether it has a result.
    pub fn has_result(&self) -> bool {
        matches!(self, Self::Delete { .. } | Self::Increment { .. } | Self::Edit { .. })
    }

    /// Whether it came with values that are no strings, so that older binaries cannot read it.
    pub(crate) fn needs_kinds(&self) -> bool {
        matches!(self, Self::PutKind { .. } | Self::Splice { .. } | Self::Expire { .. })
    }

    /// The key event of this change. `None`: it sets or deletes the key.
    pub(super) fn event(&self) -> Option<KeyEvent> {
        match self {
            Self::Increment { .. } => Some(KeyEvent::Incremented),
            Self::Edit { edits, .. } => edits.event(),
            Self::Expire { ttl_ms } => Some(KeyEvent::of_ttl(*ttl_ms)),
            Self::Put { .. }
            | Self::PutKind { .. }
            | Self::Replace { .. }
            | Self::Splice { .. }
            | Self::Delete { .. } => None,
        }
    }

    /// The number of elements that it must search for.
    fn named(&self) -> usize {
        if let Self::Edit { edits, .. } = self { edits.named() } else { 0 }
    }

    pub(super) fn ttl_ms(&self) -> Option<u64> {
        match self {
            Self::Put { ttl_ms, .. }
            | Self::PutKind { ttl_ms, .. }
            | Self::Expire { ttl_ms }
            | Self::Edit { ttl_ms, .. } => *ttl_ms,
            Self::Delete { .. } | Self::Increment { .. } | Self::Replace { .. } | Self::Splice { .. } => None,
        }
    }

    /// Shortens the time to live that it sets. If none is left, it deletes the key.
    fn age(&mut self, by_ms: u64) {
        if let Self::Put { ttl_ms: Some(left), .. }
        | Self::PutKind { ttl_ms: Some(left), .. }
        | Self::Expire { ttl_ms: Some(left) }
        | Self::Edit { ttl_ms: Some(left), sets_ttl: true, .. } = self
        {
            *left = left.saturating_sub(by_ms);
            if *left == 0 {
                *self = Self::Delete { token: self.token() };
            }
        }
    }

    fn token(&self) -> Option<FencingToken> {
        match self {
            Self::Put { token, .. } | Self::PutKind { token, .. } | Self::Delete { token } => *token,
            Self::Increment { .. }
            | Self::Replace { .. }
            | Self::Splice { .. }
            | Self::Expire { .. }
            | Self::Edit { .. } => None,
        }
    }

    /// Bytes that it adds to the value of the key.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Put { value, .. } | Self::PutKind { value, .. } | Self::Replace { value } => value.len(),
            Self::Splice { inserted, .. } => inserted.len(),
            Self::Edit { edits, .. } => edits.bytes(),
            Self::Delete { .. } | Self::Increment { .. } | Self::Expire { .. } => 0,
        }
    }
}

impl Part {
    /// The level that its keys, conditions and changes belong to.
    pub(super) fn level(&self) -> Level {
        let of_condition = |(_, condition): &(_, Condition)| match condition {
            Condition::Exists | Condition::Absent | Condition::Version(_) | Condition::Value(_) => Level::ONE,
            Condition::Holding(_) => Level::FIVE,
            Condition::Fence(_) => Level::SIX,
        };
        let of_change = |(_, change): &(_, Change)| match change {
            Change::PutKind { kind, value, .. } if value.len() <= MAX_VALUE_BYTES => kind.level(),
            Change::PutKind { .. } => Level::TWO,
            Change::Edit { edits, .. } => edits.level(),
            Change::Put { .. }
            | Change::Delete { .. }
            | Change::Increment { .. }
            | Change::Replace { .. }
            | Change::Splice { .. }
            | Change::Expire { .. } => Level::ONE,
        };
        self.conditions
            .iter()
            .map(of_condition)
            .chain(self.changes.iter().map(of_change))
            .chain(self.whole_keys().map(|key| key.database.level()))
            .max()
            .unwrap_or_default()
    }

    /// Any of the keys: it selects the partition.
    pub fn key(&self) -> Option<&[u8]> {
        self.keys().next()
    }

    /// The names of the keys of all conditions and changes.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.whole_keys().map(|key| key.name.as_slice())
    }

    /// The keys of all changes and conditions, each with its database. A key may occur more than once.
    pub fn whole_keys(&self) -> impl Iterator<Item = &Key> {
        self.changes.iter().map(|(key, _)| key).chain(self.conditions.iter().map(|(key, _)| key))
    }

    /// Lets its changes raise the fences of their keys to this token. Call it after all other conditions are added.
    pub fn add_fence(&mut self, token: FencingToken) {
        self.conditions.extend(self.changes.last().map(|(key, _)| (key.clone(), Condition::Fence(token))));
    }

    /// The token of [`Part::add_fence`].
    pub(super) fn fence(&self) -> Option<FencingToken> {
        if let Some((_, Condition::Fence(token))) = self.conditions.last() { Some(*token) } else { None }
    }

    /// Lowers that token to `most`.
    pub fn limit_fence(&mut self, most: FencingToken) {
        if let Some((_, Condition::Fence(token))) = self.conditions.last_mut() {
            *token = most.min(*token);
        }
    }

    /// Whether the transaction changes this key.
    fn changes(&self, key: &Key) -> bool {
        self.changes.binary_search_by(|(changed, _)| changed.cmp(key)).is_ok()
    }

    /// Memory for the two lists, which may be far more than their encoded length.
    pub(super) fn held_bytes(&self) -> usize {
        size_of_val(self.conditions.as_slice()) + size_of_val(self.changes.as_slice())
    }

    /// The keys that it changes with a fencing token, each with the token.
    pub(super) fn tokens(&self) -> impl Iterator<Item = (Key, FencingToken)> {
        self.changes.iter().filter_map(|(key, change)| change.token().map(|token| (key.clone(), token)))
    }

    /// Bytes of keys and values.
    pub fn bytes(&self) -> usize {
        let condition = |condition: &Condition| match condition {
            Condition::Value(value) => value.len(),
            Condition::Exists
            | Condition::Absent
            | Condition::Version(_)
            | Condition::Holding(_)
            | Condition::Fence(_) => 0,
        };
        self.conditions.iter().map(|(key, of)| key.name.len() + condition(of)).sum::<usize>()
            + self.changes.iter().map(|(key, to)| key.name.len() + to.bytes()).sum::<usize>()
    }

    /// Checks that the part is within the limits.
    ///
    /// # Errors
    /// The first limit that it exceeds.
    pub fn check(&self) -> Result<(), LimitError> {
        if self.key().is_none() || self.len() > MAX_TRANSACTION_KEYS {
            return Err(LimitError::TransactionKeys);
        }
        at_most("part of a transaction", self.bytes(), MAX_PART_BYTES)?;
        if self.changes.iter().map(|(_, change)| change.named()).sum::<usize>() > MAX_NAMED {
            return Err(LimitError::Elements);
        }
        if !self.changes.is_sorted_by(|(one, _), (next, _)| one < next) {
            return Err(LimitError::ChangedTwice);
        }
        self.keys().try_for_each(check_key)?;
        self.changes.iter().try_for_each(|(_, change)| {
            match change {
                Change::Edit { edits, .. } => edits.check()?,
                Change::PutKind { kind, .. } if *kind != Kind::String => {}
                _ => at_most("value", change.bytes(), MAX_VALUE_BYTES)?,
            }
            check_ttl(change.ttl_ms())
        })
    }
}

/// Why a transaction changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Abort {
    /// Another transaction holds one of the keys, for a moment.
    Locked,
    /// A condition does not hold.
    Condition {
        /// Its position among the conditions of its part.
        number: u32,
        /// The key's version; `None`: absent.
        found: Option<Version>,
    },
    /// The key of an increment holds no decimal integer, or the sum would not fit 64 bits.
    NotAnInteger {
        /// The position among the changes of the part.
        number: u32,
    },
    /// The key was written with a higher token.
    Fenced {
        /// The position among the changes of the part.
        number: u32,
        /// The highest token.
        current: FencingToken,
    },
    /// The home had to decide before the commit arrived.
    TooLate,
    /// The partition has as many prepared transactions as it can.
    TooMany,
    /// The key is absent, its value lacks the part that was to be replaced, or would be too long.
    Unfit {
        /// The position among the changes of the part.
        number: u32,
    },
}

/// The reply to an operation of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transacted {
    /// The keys are locked until the home has decided.
    Prepared {
        /// Identifies this lock: the version of the entry that took it.
        lock: Version,
        /// The results of the part's deletes and increments, in order.
        results: Vec<i64>,
    },
    /// All changes happened, or will before any key can be read.
    Committed {
        /// The results of the part's deletes and increments, in order.
        results: Vec<i64>,
    },
    /// No change happened, and none will.
    Aborted(Abort),
    /// The home has forgotten whether it happened.
    Forgotten,
    /// The partition has done what it was told.
    Done,
    /// To [`Operation::Inquire`](super::Operation::Inquire).
    Decided(Verdict),
}

impl Transacted {
    /// Results that the reply holds.
    pub(super) fn results(&self) -> usize {
        match self {
            Self::Prepared { results, .. } | Self::Committed { results } => results.len(),
            Self::Aborted(_) | Self::Forgotten | Self::Done | Self::Decided(_) => 0,
        }
    }
}

/// What a home tells a participant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// Make the changes, if they are held by this lock; otherwise they were made before, and a late copy of the
    /// transaction has locked the keys again.
    Commit {
        /// [`Transacted::Prepared::lock`].
        lock: Version,
    },
    /// Release the keys.
    Abort,
    /// The home cannot record a decision now: ask again.
    Later,
}

/// A home's decision about one transaction, for one participant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// The transaction.
    pub id: TransactionId,
    /// What to do.
    pub verdict: Verdict,
}
