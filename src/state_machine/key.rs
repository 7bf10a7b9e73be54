//! A key with its database.
//!
//! Redis clients have 16 databases. The first has the keys of all other clients. The others came with level 2, and only
//! requests that have a [`Key`] or a [`Database`] reach them. Partition, rights and limits follow from a key's name alone.
//!
//! **Encoding.** A key of the first database is its name, as at level 1. Any other key has [`ELSEWHERE`] in the place
//! of the name's length, then its database and its name. No message is that long, so no older log or snapshot has this
//! length.

use std::fmt;

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::{ByteBuf, Bytes};

use super::MAX_KEY_BYTES;
use roundtable_core::level::Level;

/// In the place of a length: the key is not in the first database.
const ELSEWHERE: usize = u32::MAX as usize;

/// One of the key spaces of a swarm.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u8")]
pub struct Database(u8);

impl Database {
    /// The number of databases.
    pub const COUNT: u8 = 16;
    /// Database 0: that of all clients that choose no other.
    pub const FIRST: Self = Self(0);

    /// All databases, in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..Self::COUNT).map(Self)
    }

    /// The key of this name.
    pub fn key(self, name: impl Into<Vec<u8>>) -> Key {
        Key { database: self, name: name.into() }
    }

    /// The number of the database.
    pub fn index(self) -> usize {
        self.0.into()
    }

    /// The level that introduced it.
    pub(super) fn level(self) -> Level {
        if self == Self::FIRST { Level::ONE } else { Level::TWO }
    }
}

impl TryFrom<u8> for Database {
    type Error = &'static str;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        if number < Self::COUNT { Ok(Self(number)) } else { Err("there is no such database") }
    }
}

impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A key of any database. Bytes alone convert to one of the first.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// Its database.
    pub database: Database,
    /// What clients call it.
    pub name: Vec<u8>,
}

impl Key {
    /// Checks that its name is within the limits.
    ///
    /// # Errors
    /// If it is not.
    pub fn check(&self) -> Result<(), super::LimitError> {
        super::command::check_key(&self.name)
    }

    /// Whether it is in the first database.
    pub fn is_plain(&self) -> bool {
        self.database == Database::FIRST
    }
}

impl<T: Into<Vec<u8>>> From<T> for Key {
    fn from(name: T) -> Self {
        Database::FIRST.key(name)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)?;
        if self.is_plain() { Ok(()) } else { write!(f, "@{}", self.database) }
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let name = Bytes::new(&self.name);
        if self.is_plain() {
            name.serialize(serializer)
        } else {
            (ELSEWHERE, self.database, name).serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Fields;

        impl<'de> Visitor<'de> for Fields {
            type Value = Key;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a key")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<Key, A::Error> {
                let length = fields.size_hint().unwrap_or(0);
                if length == ELSEWHERE {
                    let (database, name): (Database, ByteBuf) =
                        fields.next_element()?.ok_or_else(|| A::Error::missing_field("name"))?;
                    return Ok(database.key(name.into_vec()));
                }
                let mut name = Vec::with_capacity(length.min(MAX_KEY_BYTES));
                while let Some(byte) = fields.next_element()? {
                    name.push(byte);
                }
                Ok(name.into())
            }
        }

        deserializer.deserialize_seq(Fields)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::codec::{decode, encode};

    #[test]
    fn a_key_of_the_first_database_is_encoded_as_its_name_and_any_other_begins_as_no_name_does() {
        for (key, bytes) in [
            (Key::from("ab"), &[2, b'a', b'b'][..]),
            (Database(1).key("a"), &[252, 255, 255, 255, 255, 1, 1, b'a']),
            (Database(15).key("a"), &[252, 255, 255, 255, 255, 15, 1, b'a']),
            (Key::default(), &[0]),
        ] {
            assert_eq!(encode(&key), bytes);
            assert_eq!(decode::<(Key, u8)>(&[bytes, &[7]].concat()).unwrap(), (key, 7));
        }
        assert!(decode::<Key>(&[252, 255, 255, 255, 255, 16, 1, b'a']).is_err());
    }
}
