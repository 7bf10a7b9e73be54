//! A key of any kind, and its form in messages.
//!
//! Messages carry an [`Entry`], which was released with two kinds and a whole value. Any other value travels in an
//! *envelope*: an entry of the kind `Hash` that begins as no hash can. Only this file knows that form. A partition
//! converts an [`AnyEntry`] when it answers, and a client converts it back (`client/kv/any_kind.rs`). A node refuses a client
//! of level 1 such an answer, and the methods of a `Client` that return an [`Entry`] refuse or
//! pass over such a key.

use crate::kind::Kind;
use crate::{Entry, QueryResult, exhaustive};
use roundtable_core::id::Version;

/// The prefix that marks an envelope. No real hash has it: it would announce a field of 4 GiB.
const ENVELOPE: [u8; 5] = [u8::MAX; 5];
const KINDS: [Kind; 5] = [Kind::Hash, Kind::List, Kind::Set, Kind::SortedSet, Kind::Stream];

/// A key of any kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnyEntry {
    /// The kind of its value.
    pub kind: Kind,
    /// A string, or the flat form of a collection, or its beginning.
    pub value: Vec<u8>,
    /// The length of a collection of which `value` has only a part.
    pub length: Option<u64>,
    /// The version of its last change.
    pub version: Version,
    /// The milliseconds until it expires. `None`: it doesn't.
    pub ttl_ms: Option<u64>,
}

/// The kind, the length and the value in an envelope.
fn open(entry: &Entry) -> Option<(Kind, Option<u64>, &[u8])> {
    let rest = entry.value.strip_prefix(&ENVELOPE).filter(|_| entry.kind == exhaustive::Kind::Hash)?;
    let (kind, rest) = rest.split_first()?;
    let (length, value) = rest.split_first_chunk()?;
    Some((*KINDS.get(usize::from(*kind))?, u64::from_le_bytes(*length).checked_sub(1), value))
}

impl From<Entry> for AnyEntry {
    fn from(entry: Entry) -> Self {
        let version = entry.version;
        let ttl_ms = entry.ttl_ms;
        match open(&entry) {
            Some((kind, length, value)) => Self { kind, value: value.to_vec(), length, version, ttl_ms },
            None => Self { kind: entry.kind.into(), value: entry.value, length: None, version, ttl_ms },
        }
    }
}

#[doc(hidden)]
impl From<AnyEntry> for Entry {
    fn from(AnyEntry { kind, value, length, version, ttl_ms }: AnyEntry) -> Self {
        let Some(number) = (0..).zip(KINDS).find_map(|(number, it)| (it == kind).then_some(number)) else {
            return Self { value, kind: exhaustive::Kind::String, version, ttl_ms };
        };
        let value = if kind == Kind::Hash && length.is_none() {
            value
        } else {
            [&ENVELOPE[..], &[number], &length.map_or(0, |length| length + 1).to_le_bytes(), &value].concat()
        };
        Self { value, kind: exhaustive::Kind::Hash, version, ttl_ms }
    }
}

impl Entry {
    #[doc(hidden)]
    pub fn is_envelope(&self) -> bool {
        open(self).is_some()
    }

    /// Whether this is a collection without some of its elements.
    #[doc(hidden)]
    pub fn is_cut(&self) -> bool {
        matches!(open(self), Some((_, Some(_), _)))
    }

    /// Whether this is a collection without any of its elements.
    #[doc(hidden)]
    pub fn is_brief(&self) -> bool {
        matches!(open(self), Some((_, Some(_), [])))
    }
}

impl QueryResult {
    /// Why a caller that knows no envelopes cannot have this answer.
    pub fn unreadable(&self) -> Option<String> {
        let (kind, ..) = match self {
            Self::Entry(entry) => open(entry.as_ref()?),
            Self::Page { entries, .. } | Self::Listed { entries, .. } => {
                entries.iter().find_map(|(_, entry)| open(entry))
            }
            Self::Changes { changes, .. } => {
                changes.as_ref()?.iter().find_map(|(_, entry)| open(entry.as_ref()?))
            }
            _ => None,
        }?;
        let what = if kind == Kind::Hash { "hash of more than 1 MiB" } else { kind.name() };
        Some(format!("a key holds a {what}: read it with a Redis client, or with a current `roundtable get`"))
    }
}
