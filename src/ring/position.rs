//! Computes positions on the hash circle. A position is the SHA-1 hash of a key, or of one of a member's virtual nodes.
//!
//! The circle has 2^160 positions and is cut into P equal arcs, the partitions. SHA-1 is not used for security: a
//! client that chooses keys can choose their partition, and could with any public hash.

use std::fmt;

use sha1::{Digest, Sha1};

use roundtable_core::id::{NodeId, PartitionId};

/// The maximum number of partitions of a ring.
pub const MAX_PARTITIONS: u32 = 4096;

/// The position of a key or a virtual node on the hash circle: a SHA-1 hash of 160 bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RingPosition([u8; 20]);

impl RingPosition {
    /// The position of a key.
    pub fn of_key(key: &[u8]) -> Self {
        Self(Sha1::digest(key).into())
    }

    /// The position of a member's virtual node; members have many of them, numbered from 0.
    pub fn of_virtual_node(node: NodeId, index: u32) -> Self {
        let mut hash = Sha1::new();
        hash.update(node.public_key());
        hash.update(index.to_be_bytes());
        Self(hash.finalize().into())
    }

    /// The 20 bytes, most significant first.
    pub const fn as_bytes(&self) -> &[u8; 20] {
        &self.0
    }

    /// The 64 most significant bits. Distances compare only these: of the 100,000 positions of 3,000 members, two share
    /// them with a probability below 10^-9, and then the node id breaks the tie.
    pub fn position(self) -> u64 {
        let (most_significant, _) = self.0.split_first_chunk().unwrap_or((&[0; 8], &[]));
        u64::from_be_bytes(*most_significant)
    }
}

impl fmt::Display for RingPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for RingPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RingPosition({self})")
    }
}

/// The number of partitions of a ring: 1 to [`MAX_PARTITIONS`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PartitionCount(pub(super) u32);

impl PartitionCount {
    /// Checks a number of partitions.
    ///
    /// # Errors
    /// If `count` is 0 or above [`MAX_PARTITIONS`].
    pub const fn new(count: u32) -> Result<Self, PartitionCountError> {
        if count == 0 || count > MAX_PARTITIONS {
            return Err(PartitionCountError(count));
        }
        Ok(Self(count))
    }

    /// The number of partitions, as an integer.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// The partition whose arc contains `position`.
    pub fn partition_of(self, position: RingPosition) -> PartitionId {
        let scaled = (u128::from(position.position()) * u128::from(self.0)) >> 64;
        // Invariant: scaled < P <= 4096, because position < 2^64.
        PartitionId(u32::try_from(scaled).unwrap_or(self.0 - 1))
    }

    /// All partitions, in order.
    pub fn iter(self) -> impl Iterator<Item = PartitionId> {
        (0..self.0).map(PartitionId)
    }

    /// The first position of a partition's arc: the lowest that [`partition_of`](Self::partition_of) maps to it.
    pub(super) fn start_of(self, partition: PartitionId) -> u64 {
        let start = (u128::from(partition.0) << 64).div_ceil(u128::from(self.0));
        u64::try_from(start).unwrap_or(u64::MAX)
    }
}

impl TryFrom<u32> for PartitionCount {
    type Error = PartitionCountError;

    fn try_from(count: u32) -> Result<Self, Self::Error> {
        Self::new(count)
    }
}

impl fmt::Display for PartitionCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The number of partitions is out of range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0} partitions: must be 1 to {MAX_PARTITIONS}")]
pub struct PartitionCountError(u32);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_of_a_key_is_its_sha_1() {
        assert_eq!(RingPosition::of_key(b"abc").to_string(), "a9993e364706816aba3e25717850c26c9cd0d89d");
    }

    #[test]
    fn arcs_begin_where_their_partition_begins_and_cover_the_circle() {
        let token_at = |position: u64| {
            let mut bytes = [0; 20];
            bytes[..8].copy_from_slice(&position.to_be_bytes());
            RingPosition(bytes)
        };
        for count in [1, 2, 3, 5, 64, 100, 4095, 4096] {
            let count = PartitionCount::new(count).expect("in range");
            for partition in count.iter() {
                let start = count.start_of(partition);
                assert_eq!(count.partition_of(token_at(start)), partition);
                if partition.0 > 0 {
                    assert_eq!(count.partition_of(token_at(start - 1)).0, partition.0 - 1);
                }
            }
            assert_eq!(count.partition_of(RingPosition([0xff; 20])).0, count.get() - 1);
        }
    }

    #[test]
    fn counts_out_of_range_are_refused() {
        assert!(PartitionCount::new(0).is_err());
        assert!(PartitionCount::new(4097).is_err());
    }
}
