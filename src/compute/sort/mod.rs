//! Sorts data larger than memory, on several nodes: the part without network and disk.
//!
//! **Guarantee.** However the input is cut into tasks, and the key space into ranges, the concatenated ranges are the
//! sorted input: in the order of GNU `sort` in the C locale with the same options.
//!
//! **Method.** A sample of the input gives [`Splitter`]s, which define ranges of about equal size ([`splitters`]). Each
//! task sorts some blocks in memory into a *run*, cut at the splitters ([`sort_into_run`]). Then each range is merged
//! from its part of every run ([`Merge`]). A splitter may fall between equal records: it also has the input position at
//! which the next range begins, so even a very frequent key is spread over several ranges. A [`Fingerprint`] that does
//! not depend on the order compares input and output.
//!
//! The model is `TeraSort`, and the sort of GNU coreutils.

mod key;
mod merge;
mod run;
mod splitter;
#[cfg(test)]
mod tests;

pub(crate) use key::first_cell;
pub use key::{Key, KeyError, Order};
pub(crate) use merge::sift_down;
pub use merge::{Merge, MergeError, Merged};
pub use run::sort_records;
pub use run::{InputBlock, Run, RunPart, sort_into_run};
pub use splitter::{MAX_SPLITTER_KEY_BYTES, Sample, Splitter, sample, splitters};

use serde::{Deserialize, Serialize};

/// The position of a record in the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Position {
    /// The position of its block, counted from 0.
    pub block: u32,
    /// Its position in the block, counted from 0.
    pub record: u32,
}

/// A checksum of a set of records that does not depend on their order: their number, and a sum over their checksums. If
/// records are missing, repeated or changed, the fingerprint almost certainly differs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Fingerprint {
    /// The number of records.
    pub records: u64,
    /// The sum of a hash of each record's CRC-32C and length.
    pub sum: u64,
}

impl Fingerprint {
    /// Adds a record.
    pub fn add(&mut self, record: &[u8]) {
        self.add_checksum(crc32c::crc32c(record), record.len());
    }

    /// Adds a record that is a key and a value.
    pub fn add_pair(&mut self, key: &[u8], value: &[u8]) {
        // Include the position at which the key ends.
        let checksum = crc32c::crc32c_append(crc32c::crc32c(key), value);
        self.add_checksum(checksum, (key.len() << 11) + key.len() + value.len());
    }

    fn add_checksum(&mut self, checksum: u32, length: usize) {
        let mut mixed = u64::from(checksum) | ((length as u64) << 32);
        // The finalizer of splitmix64, so that different sets have equal sums only by coincidence.
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        self.sum = self.sum.wrapping_add(mixed ^ (mixed >> 31));
        self.records += 1;
    }

    /// The fingerprint of both sets together.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self { records: self.records + other.records, sum: self.sum.wrapping_add(other.sum) }
    }
}
