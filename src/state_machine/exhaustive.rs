//! The types that applications build and match, and [`Entry`](super::Entry) contains.
//!
//! They were released as exhaustive, so they never change. The log has [types of its own](super::logged) with the same
//! names, which can grow. A new kind of value needs a new answer and a new method of the client.

use serde::{Deserialize, Serialize};

use super::logged;
use roundtable_core::id::{FencingToken, Version};

/// What kind of value a key has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Kind {
    /// Bytes, as a client wrote them.
    #[default]
    String,
    /// Fields, each with a value, for Redis clients: the [`strings`](super::strings) of the value in pairs.
    Hash,
}

impl Kind {
    const ALL: [Self; 2] = [Self::String, Self::Hash];

    /// The name that Redis has for it.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Hash => "hash",
        }
    }

    /// The kind with this name, in any case.
    pub fn named(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name().as_bytes().eq_ignore_ascii_case(name))
    }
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
}

impl From<Kind> for logged::Kind {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::String => Self::String,
            Kind::Hash => Self::Hash,
        }
    }
}

impl From<Condition> for logged::Condition {
    fn from(condition: Condition) -> Self {
        match condition {
            Condition::Exists => Self::Exists,
            Condition::Absent => Self::Absent,
            Condition::Version(version) => Self::Version(version),
            Condition::Value(value) => Self::Value(value),
        }
    }
}

impl From<Change> for logged::Change {
    fn from(change: Change) -> Self {
        match change {
            Change::Put { value, ttl_ms, token } => Self::Put { value, ttl_ms, token },
            Change::Delete { token } => Self::Delete { token },
            Change::Increment { by } => Self::Increment { by },
            Change::Replace { value } => Self::Replace { value },
            Change::PutKind { kind, value, ttl_ms, token } => {
                Self::PutKind { kind: kind.into(), value, ttl_ms, token }
            }
            Change::Splice { at, removed, inserted } => Self::Splice { at, removed, inserted },
            Change::Expire { ttl_ms } => Self::Expire { ttl_ms },
        }
    }
}
