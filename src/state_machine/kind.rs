//! What kind of value a key has.
//!
//! A partition stores the bytes of a value and their kind, and does not look into them. The kind stays with the value in
//! transactions, reads, snapshots and backups. So a new kind is a line here; its commands are elsewhere.

use serde::{Deserialize, Serialize};

use crate::level::Level;

/// What kind of value a key has, in the log and in snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Kind {
    /// Bytes, as a client wrote them.
    #[default]
    String,
    /// Fields, each with a value, for Redis clients: the [`strings`] of the value in pairs.
    Hash,
}

impl Kind {
    /// The level that it came with.
    pub(super) fn level(self) -> Level {
        match self {
            Self::String | Self::Hash => Level::ONE,
        }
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
        let (first, rest) = value.split_first()?;
        let (length, rest) = if *first == LONG {
            let (length, rest) = rest.split_first_chunk()?;
            (u32::from_le_bytes(*length) as usize, rest)
        } else {
            (usize::from(*first), rest)
        };
        let (string, rest) = rest.split_at_checked(length)?;
        value = rest;
        Some(string)
    })
}

/// Adds a string to a value that has several.
pub fn push_string(value: &mut Vec<u8>, string: &[u8]) {
    match u8::try_from(string.len()) {
        Ok(length) if length < LONG => value.push(length),
        _ => {
            value.push(LONG);
            // No value is longer than a megabyte.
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
