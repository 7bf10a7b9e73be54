//! Assigns keys to ranges: in the same way on every node and in every build, since one range combines runs from
//! different nodes.

use std::ops::Range;

const SEED: u64 = 0x9e37_79b9_7f4a_7c15;
const MULTIPLIER: u64 = 0xd6e8_feb8_6659_fd93;

/// Hashes a key so that every bit depends on all of its bytes. As in wyhash, a multiplication folds in eight bytes at a
/// time.
pub(super) fn hash(key: &[u8]) -> u64 {
    let mut state = SEED ^ (key.len() as u64).wrapping_mul(MULTIPLIER);
    let (chunks, tail) = key.as_chunks::<8>();
    for chunk in chunks {
        state = fold(state ^ u64::from_le_bytes(*chunk), MULTIPLIER);
    }
    if !tail.is_empty() {
        state = fold(state ^ little(tail), SEED);
    }
    fold(state, MULTIPLIER)
}

/// Reads up to seven bytes as a little-endian number.
fn little(tail: &[u8]) -> u64 {
    tail.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Combines both halves of a product.
fn fold(one: u64, other: u64) -> u64 {
    let product = u128::from(one) * u128::from(other);
    #[expect(clippy::cast_possible_truncation, reason = "the lower half is meant")]
    let lower = product as u64;
    let upper = (product >> 64) as u64;
    lower ^ upper
}

/// A string of up to 15 bytes itself, with its length in the last byte; or the hash of a longer one. Comparing two needs
/// no loop, whose end the processor could not predict.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct PackedString(u64, u64);

#[expect(clippy::cast_possible_truncation, reason = "the lower bits are meant")]
impl PackedString {
    const LONG: u64 = u64::MAX;

    pub(super) fn of(string: &[u8]) -> Self {
        Self::within(string, 0..string.len())
    }

    /// Packs a part of `bytes`.
    #[inline]
    pub(super) fn within(bytes: &[u8], part: Range<usize>) -> Self {
        let packed = Self::if_short(bytes, part.clone());
        if packed.is_short() { packed } else { Self(hash(&bytes[part]), Self::LONG) }
    }

    /// As [`PackedString::within`], but all long strings are packed alike.
    #[inline]
    pub(super) fn if_short(bytes: &[u8], part: Range<usize>) -> Self {
        let length = part.len();
        if length >= size_of::<Self>() {
            return Self(0, Self::LONG);
        }
        let number = match bytes[part.start..].first_chunk() {
            Some(chunk) => u128::from_le_bytes(*chunk) & ((1 << (8 * length)) - 1),
            None => bytes[part].iter().rev().fold(0, |number, byte| number << 8 | u128::from(*byte)),
        };
        Self(number as u64, (number >> 64) as u64 | (length as u64) << 56)
    }

    pub(super) fn is_short(self) -> bool {
        self.1 != Self::LONG
    }

    /// Where a table looks for it first.
    pub(super) fn slot(self) -> usize {
        fold(fold(self.0 ^ SEED, MULTIPLIER) ^ self.1, SEED) as usize
    }
}

/// How pairs are distributed to ranges.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ranges {
    /// The number of ranges; at least 1.
    pub count: u32,
    /// What determines the range of a pair.
    pub by: Partitioning,
}

/// What determines the range of a pair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Partitioning {
    /// The pair's key.
    Key,
    /// The position of the pair's input block: the output keeps the order of the input.
    Position {
        /// Blocks of the input.
        blocks: u32,
    },
}

impl Ranges {
    /// The range of a key with this [`hash`].
    pub(super) fn of_hash(self, hash: u64) -> u32 {
        scale(hash, u64::from(self.count), 64)
    }

    /// The range of a pair from the block at this position.
    pub(super) fn of_block(self, position: u32, blocks: u32) -> u32 {
        let scaled = u64::from(position) * u64::from(self.count) / u64::from(blocks.max(1));
        u32::try_from(scaled).unwrap_or(u32::MAX).min(self.count.saturating_sub(1))
    }
}

fn scale(number: u64, by: u64, bits: u32) -> u32 {
    u32::try_from((u128::from(number) * u128::from(by)) >> bits).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_depends_on_its_string_and_on_nothing_around_it() {
        let bytes: Vec<u8> = [0; 20].into_iter().chain(1..20).chain([0xff; 20]).collect();
        let parts = (0..bytes.len())
            .flat_map(|start| (start..=bytes.len().min(start + 18)).map(move |end| start..end));
        let all_packed: Vec<_> =
            parts.map(|part| (PackedString::within(&bytes, part.clone()), &bytes[part])).collect();
        for (packed, string) in &all_packed {
            assert_eq!(*packed, PackedString::of(string));
            assert!(all_packed.iter().all(|(other, same)| packed != other || string == same));
        }
    }

    #[test]
    fn it_is_the_same_in_every_build() {
        let hashes: Vec<u64> = [&b""[..], b"a", b"roundtable", b"12345678"].map(hash).to_vec();
        assert_eq!(hashes, RECORDED);
    }

    const RECORDED: [u64; 4] = [
        14_544_503_408_999_129_173,
        6_855_529_048_938_543_555,
        5_369_830_995_596_375_965,
        7_065_037_799_775_310_664,
    ];

    #[test]
    fn ranges_get_about_the_same() {
        let ranges = Ranges { count: 7, by: Partitioning::Key };
        let mut found = [0u32; 7];
        for number in 0..70_000u32 {
            found[ranges.of_hash(hash(format!("key {number}").as_bytes())) as usize] += 1;
        }
        assert!(found.iter().all(|count| (9_500..10_500).contains(count)), "{found:?}");
    }

    #[test]
    fn blocks_keep_their_order() {
        let ranges = Ranges { count: 5, by: Partitioning::Position { blocks: 17 } };
        let found: Vec<u32> = (0..17).map(|position| ranges.of_block(position, 17)).collect();
        assert!(found.is_sorted());
        assert_eq!((found[0], found[16]), (0, 4));
        let few = Ranges { count: 5, ..ranges };
        assert!((0..2).all(|position| few.of_block(position, 2) < 5));
    }
}
