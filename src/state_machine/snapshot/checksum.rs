//! The checksum that ends a snapshot. It detects damage, not forgery: a node that can send snapshots can write keys anyway.

use std::fmt;

use sha1::{Digest, Sha1};
use xxhash_rust::xxh3::Xxh3Default;

use super::FORMAT_WITH_XXH3;

pub(super) const CHECKSUM_BYTES: usize = 20;

/// The checksum of a snapshot's bytes so far. The first byte is the format, and chooses the algorithm.
#[derive(Clone, Default)]
pub(super) enum Checksum {
    #[default]
    Empty,
    Sha1(Sha1),
    /// 128 bits, big endian, and then zeros. On a processor without instructions for it, SHA-1 takes longer than the
    /// encoding, and the keys of a new partition wait for its snapshot.
    Xxh3(Box<Xxh3Default>),
}

impl Checksum {
    pub(super) fn of(bytes: &[u8]) -> Self {
        let mut checksum = match bytes.first() {
            None => return Self::Empty,
            Some(FORMAT_WITH_XXH3..) => Self::Xxh3(Box::default()),
            Some(_) => Self::Sha1(Sha1::new()),
        };
        checksum.update(bytes);
        checksum
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Empty => *self = Self::of(bytes),
            Self::Sha1(hash) => hash.update(bytes),
            Self::Xxh3(hash) => hash.update(bytes),
        }
    }

    pub(super) fn finalize(self) -> [u8; CHECKSUM_BYTES] {
        let mut bytes = [0; CHECKSUM_BYTES];
        match self {
            Self::Empty => {}
            Self::Sha1(hash) => bytes = hash.finalize().into(),
            Self::Xxh3(hash) => bytes[..size_of::<u128>()].copy_from_slice(&hash.digest128().to_be_bytes()),
        }
        bytes
    }
}

impl fmt::Debug for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Checksum").finish_non_exhaustive()
    }
}
