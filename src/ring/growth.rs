//! How a swarm doubles its partitions, and how partitions are named before and after that.
//!
//! The number of partitions that a swarm begins with is its *base*. Each partition covers an arc of the circle of key
//! hashes. Each time the swarm grows, every partition is split: it keeps the lower half of its arc, and a new one, its
//! *child*, gets the upper half. The *depth* counts the splits.
//!
//! So a partition has two names. Its *number* is its position on the circle at one depth: users and released clients
//! see the number. Its *id* names its Raft group permanently. Of P partitions, the one with the id p has the child p +
//! P. At depth 0, a partition's number and id are the same.
//!
//! Members gossip how far the swarm has grown. When all children have had a leader, the ring doubles, and the children
//! move to their own nodes. Every request names its depth. A partition that has split further refuses it, and the
//! client asks the half that has the key. The retry of a write goes to the parent, which says whether the write was
//! applied.

use serde::{Deserialize, Serialize};

use super::{MAX_PARTITIONS, PartitionCount, RingPosition};
use roundtable_core::id::PartitionId;

/// The number of splits after which a single partition has become `MAX_PARTITIONS`.
const MAX_DEPTH: u32 = MAX_PARTITIONS.ilog2();

/// How far a swarm has got in doubling its partitions: twice the number of completed doublings, plus one while a
/// doubling is in progress. The value only rises, so members agree on the highest one that they hear.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Growth(u8);

impl Growth {
    /// The state in which all partitions have been split `depth` times.
    pub fn at(depth: u8) -> Self {
        Self(depth.saturating_mul(2))
    }

    /// The state in which partitions are being split for the `depth`th time. All of them have completed the split
    /// before that.
    pub fn towards(depth: u8) -> Self {
        Self(depth.saturating_mul(2).saturating_sub(1))
    }

    /// The number of splits that all partitions have completed.
    pub fn depth(self) -> u8 {
        self.0 / 2
    }

    /// The number of splits that all partitions will have completed when the current doubling, if any, has ended.
    pub fn target(self) -> u8 {
        self.0.div_ceil(2)
    }

    /// Whether partitions are being split.
    pub fn is_under_way(self) -> bool {
        self.depth() < self.target()
    }
}

/// How the circle of key hashes is divided into partitions: the number of partitions that the swarm began with, and the
/// *depth*, which is how many times they have been doubled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Division {
    base: u32,
    depth: u8,
}

impl From<PartitionCount> for Division {
    fn from(base: PartitionCount) -> Self {
        Self { base: base.get(), depth: 0 }
    }
}

impl Division {
    /// The division of a swarm that has this number of `partitions` after `depth` doublings. `None`: no swarm can have
    /// that number at that depth.
    pub fn of(partitions: u32, depth: u8) -> Option<Self> {
        let base = PartitionCount::new(partitions.checked_shr(depth.into())?).ok()?;
        Self::from(base).at(depth).filter(|division| division.count().get() == partitions)
    }

    /// The division of the same swarm after `depth` doublings. `None`: that would be too many partitions.
    pub fn at(self, depth: u8) -> Option<Self> {
        (u32::from(depth) <= MAX_DEPTH && self.base << depth <= MAX_PARTITIONS)
            .then_some(Self { depth, ..self })
    }

    /// How many times the partitions have been doubled.
    pub fn depth(self) -> u8 {
        self.depth
    }

    /// The number of partitions with which the swarm was created.
    pub fn base(self) -> u32 {
        self.base
    }

    /// The number of partitions at this depth.
    pub fn count(self) -> PartitionCount {
        PartitionCount(self.base << self.depth)
    }

    /// The arcs of all partitions, in their order on the circle.
    pub fn spans(self) -> impl Iterator<Item = Span> {
        (0..self.count().get()).map(move |number| self.span(number))
    }

    /// The partition whose arc contains a position.
    pub fn holding(self, position: RingPosition) -> Span {
        self.span(self.count().partition_of(position).0)
    }

    /// The partition with this number, if there is one.
    pub fn numbered(self, number: PartitionId) -> Option<Span> {
        (number.0 < self.count().get()).then(|| self.span(number.0))
    }

    /// The partition with this id. `None`: only a later split can create it.
    pub fn with_id(self, id: PartitionId) -> Option<Span> {
        let number = || (id.0 % self.base) << self.depth | self.mirrored(id.0 / self.base);
        (id.0 < self.count().get()).then(|| self.span(number()))
    }

    /// The partition with this id, at the depth of the split that creates it.
    pub fn newborn(self, id: PartitionId) -> Option<Span> {
        let depth = (id.0 / self.base).bit_width();
        self.at(u8::try_from(depth).ok()?)?.with_id(id)
    }

    fn span(self, number: u32) -> Span {
        Span { start: number << (MAX_DEPTH - u32::from(self.depth)), division: self }
    }

    /// The lowest `depth` bits in reverse order. This converts between a partition's number and its id.
    fn mirrored(self, bits: u32) -> u32 {
        bits.reverse_bits().checked_shr(u32::BITS - u32::from(self.depth)).unwrap_or(0)
    }
}

/// A partition's arc of key hashes at one depth, that is, after a given number of doublings. Spans are ordered by where
/// their arcs begin, which no split changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    /// Where the partition's range of key hashes begins. The unit is the smallest possible range: that of one partition
    /// after the swarm has doubled its partitions [`MAX_DEPTH`] times.
    start: u32,
    division: Division,
}

impl Span {
    /// The division of the circle that this partition belongs to.
    pub fn division(self) -> Division {
        self.division
    }

    /// How many times the ring's partitions were doubled to give this one.
    pub fn depth(self) -> u8 {
        self.division.depth
    }

    /// The partition's place on the circle among the partitions of its depth. Despite its type, this is not the
    /// partition's [id](Self::id).
    pub fn number(self) -> PartitionId {
        PartitionId(self.start >> (MAX_DEPTH - u32::from(self.depth())))
    }

    /// The id of the partition's Raft group. After a split, the lower half keeps the id.
    pub fn id(self) -> PartitionId {
        PartitionId((self.start >> MAX_DEPTH) + self.division.base * self.division.mirrored(self.number().0))
    }

    /// The two halves after a split: the partition itself, and its child. `None`: there can be no more partitions.
    pub fn halves(self) -> Option<[Self; 2]> {
        let next = self.division.at(self.depth() + 1)?;
        Some([0, 1].map(|half| next.span(2 * self.number().0 + half)))
    }

    /// The ancestor that contained this partition's arc at an earlier depth.
    #[must_use]
    pub fn before(self, depth: u8) -> Self {
        let depth = depth.min(self.depth());
        Division { depth, ..self.division }.span(self.number().0 >> (self.depth() - depth))
    }

    /// Whether the partition's arc contains this position.
    pub fn holds(self, position: RingPosition) -> bool {
        self.division.holding(position) == self
    }

    /// The first 64 bits of the position at which the partition's arc begins.
    pub fn first_position(self) -> u64 {
        self.division.count().start_of(self.number())
    }

    /// The first sequence number for a client's writes to this partition. A child inherits sessions, so its numbers
    /// begin above its parent's.
    pub fn first_sequence(self) -> u64 {
        u64::from(self.id().0 / self.division.base) << 48
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn divisions() -> impl Iterator<Item = Division> {
        let bases = [1, 3, 32, 100, 4096].map(|base| Division::from(PartitionCount(base)));
        bases.into_iter().flat_map(|base| (0..).map_while(move |depth| base.at(depth)))
    }

    #[test]
    fn a_partition_keeps_its_id_and_its_child_gets_a_new_one() {
        for division in divisions() {
            let count = division.count().get();
            assert_eq!(Division::of(count, division.depth()), Some(division));
            for span in division.spans() {
                assert_eq!(division.with_id(span.id()), Some(span));
                let Some([lower, upper]) = span.halves() else { continue };
                assert_eq!([lower.id().0, upper.id().0], [span.id().0, span.id().0 + count]);
                assert_eq!(lower.first_position(), span.first_position());
                assert_eq!([lower.before(span.depth()), upper.before(span.depth())], [span; 2]);
                assert_eq!(division.newborn(upper.id()), Some(upper));
                assert!(span.first_sequence() < upper.first_sequence());
            }
        }
    }

    #[test]
    fn each_key_of_a_partition_is_in_the_half_that_its_position_says() {
        for division in divisions() {
            for position in (0..200_u8).map(|key| RingPosition::of_key(&[key])) {
                let Some([lower, upper]) = division.holding(position).halves() else { continue };
                assert_eq!(upper.holds(position), position.position() >= upper.first_position());
                assert_ne!(lower.holds(position), upper.holds(position));
            }
        }
    }

    #[test]
    fn impossible_depths_are_refused() {
        for (partitions, depth) in [(0, 0), (3, 1), (32, 6), (8192, 1), (32, 200)] {
            assert_eq!(Division::of(partitions, depth), None);
        }
    }
}
