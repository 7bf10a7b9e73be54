//! A key that can be printed.

use std::fmt::{self, Write as _};
use std::ops::Deref;

/// A key from [`Values::printable_keys`](super::Values::printable_keys). It prints as text, with escapes for control
/// characters and for bytes that aren't UTF-8. It keeps the key's exact bytes, so any call takes it as a key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyName(Vec<u8>);

impl fmt::Display for KeyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        for chunk in self.0.utf8_chunks() {
            for character in chunk.valid().chars() {
                if character.is_control() {
                    text.extend(character.escape_default());
                } else {
                    text.push(character);
                }
            }
            write!(text, "{}", chunk.invalid().escape_ascii())?;
        }
        f.pad(&text)
    }
}

impl fmt::Debug for KeyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{self}\"")
    }
}

impl Deref for KeyName {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl AsRef<[u8]> for KeyName {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl From<Vec<u8>> for KeyName {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }
}

impl From<KeyName> for Vec<u8> {
    fn from(key: KeyName) -> Self {
        key.0
    }
}

impl PartialEq<&str> for KeyName {
    fn eq(&self, text: &&str) -> bool {
        self.0 == text.as_bytes()
    }
}
