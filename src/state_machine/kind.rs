//! What kind of value a key has.
//!
//! The kind stays with the value in transactions, reads, snapshots and backups.

use serde::{Deserialize, Serialize};

use roundtable_core::level::Level;

/// What kind of value a key has, in the log and in snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Kind {
    /// Bytes, as a client wrote them.
    #[default]
    String,
    /// Fields, each with a value, for Redis clients: the [`strings`] of the value in pairs.
    Hash,
    /// Elements in a row.
    List,
    /// Members, each once.
    Set,
    /// Members, each once, in the order of their scores.
    SortedSet,
    /// Entries with fields, in the order of their ids.
    Stream,
}

impl Kind {
    /// In the order of their numbers.
    pub(super) const ALL: [Self; 6] =
        [Self::String, Self::Hash, Self::List, Self::Set, Self::SortedSet, Self::Stream];

    /// The level that introduced it.
    pub(crate) fn level(self) -> Level {
        match self {
            Self::String | Self::Hash => Level::ONE,
            Self::List | Self::Set | Self::SortedSet | Self::Stream => Level::TWO,
        }
    }

    /// The name that Redis has for it.
    pub fn name(self) -> &'static str {
        ["string", "hash", "list", "set", "zset", "stream"][self as usize]
    }

    /// The kind with this name, in any case.
    pub fn named(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name().as_bytes().eq_ignore_ascii_case(name))
    }
}

/// What happened to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyEvent {
    /// It has a new value of this kind.
    Set(Kind),
    /// Its number has changed by an increment.
    Incremented,
    /// It has a new time to live.
    Expire,
    /// It has no time to live any more.
    Persist,
    /// It was deleted.
    Deleted,
    /// Its time to live was over.
    Expired,
    /// Its elements have changed.
    Edited(Kind, Verb),
}

/// How the elements of a collection have changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verb {
    /// Some were added; to a list, at its end.
    Add,
    /// Elements were added at the beginning of a list.
    AddFirst,
    /// An element was added within a list.
    Insert,
    /// An element has changed.
    Set,
    /// The first elements were taken, or any of a set.
    TakeFirst,
    /// The last elements were taken.
    TakeLast,
    /// Some were removed by their names.
    Remove,
    /// Neighbouring ones were removed.
    Trim,
}

impl KeyEvent {
    /// A change of only the time to live.
    pub(super) fn of_ttl(ttl_ms: Option<u64>) -> Self {
        if ttl_ms.is_some() { Self::Expire } else { Self::Persist }
    }
}

/// Lengths below this take one byte; longer ones take four more.
const LONG: u8 = 255;

/// The strings that a value consists of, if it is of a kind that has several.
pub fn strings(mut value: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (string, rest) = split_string(value)?;
        value = rest;
        Some(string)
    })
}

/// The first string, and the rest.
fn split_string(value: &[u8]) -> Option<(&[u8], &[u8])> {
    let (first, rest) = value.split_first()?;
    if *first == LONG {
        let (length, rest) = rest.split_first_chunk()?;
        rest.split_at_checked(u32::from_le_bytes(*length) as usize)
    } else {
        rest.split_at_checked(usize::from(*first))
    }
}

/// Where the string of this rank begins.
pub(super) fn strings_at(value: &[u8], rank: usize) -> usize {
    value.len() - (0..rank).fold(value, |rest, _| split_string(rest).map_or(&[][..], |(_, rest)| rest)).len()
}

/// The value that has these strings.
pub fn joined(strings: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut value = Vec::new();
    for string in strings {
        value.reserve(string.as_ref().len() + size_of::<u32>() + 1);
        push_string(&mut value, string.as_ref());
    }
    value
}

/// Adds a string to a value that has several.
pub fn push_string(value: &mut Vec<u8>, string: &[u8]) {
    match u8::try_from(string.len()) {
        Ok(length) if length < LONG => value.push(length),
        _ => {
            value.push(LONG);
            // Every string is part of a message.
            value.extend(u32::try_from(string.len()).unwrap_or(u32::MAX).to_le_bytes());
        }
    }
    value.extend(string);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn strings_of_any_length_are_read_as_they_were_written(
            lengths in prop::collection::vec(prop_oneof![0..5_usize, 250..260_usize, 70_000..70_002_usize], 0..6),
            noise in prop::collection::vec(any::<u8>(), 0..20),
        ) {
            let written: Vec<_> = lengths.iter().map(|length| vec![7; *length]).collect();
            let mut value = Vec::new();
            for string in &written {
                push_string(&mut value, string);
            }
            prop_assert!(strings(&value).eq(written.iter().map(Vec::as_slice)));
            // Whatever a value holds, reading it ends.
            prop_assert!(strings(&noise).count() <= noise.len());
        }
    }
}
