//! The ring: an immutable map from a key's position to its partition, and from a partition to the members that hold it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::host::Hosts;
use super::placement;
use super::position::{PartitionCount, RingPosition};
use super::spread::Spread;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::level::Level;

/// Replicas per partition: with three, any one member may crash and every partition still has a majority.
pub const DEFAULT_REPLICAS: usize = 3;

/// Lowest weight. Weights are relative: a member of weight 2 holds twice as much as one of weight 1.
pub const MIN_WEIGHT: u32 = 1;

/// Highest weight. Higher values count as this one. Callers leave out members of weight 0, which hold no data; one that
/// is passed anyway counts as 1.
pub const MAX_WEIGHT: u32 = 65_536;

/// Assigns partitions to members. A ring is immutable and cheap to clone, and the same members always give the same
/// ring.
///
/// Guarantees, for P partitions and n members of which N = min(`replicas`, n) hold each partition:
/// - the order of the members does not matter, only their set;
/// - every partition has exactly N distinct replicas; the first is its *owner*, which should lead it;
/// - bounded loads: no member holds more than 1.25 times its weighted share of the N x P replicas (rounded up), and
///   none owns more than 1.25 times its weighted share of the P partitions (rounded up);
/// - a member that joins or leaves moves little more than its own share.
///
/// A member cannot hold a partition twice. So the share of a member that is much heavier than the others is capped at
/// P, and the lighter ones share the rest by their weights.
///
/// In a ring built by [`Ring::spread`], zones and machines decide a member's share, which may be up to twice its
/// weighted share. Keeping replicas in different zones or on different machines takes priority over the bounds. From
/// level 7 on, a member there owns no more than its share, rounded up, as far as the replica sets allow.
#[derive(Clone, PartialEq, Eq)]
pub struct Ring(Arc<Inner>);

#[derive(PartialEq, Eq)]
struct Inner {
    partitions: PartitionCount,
    /// The members' ids, in ascending order and without duplicates.
    members: Vec<NodeId>,
    /// The number of members that hold each partition: the replica count, or the number of members if that is smaller.
    width: usize,
    /// The replica sets of all partitions in a row. That of partition p is `replicas[p * width..][..width]`: the owner,
    /// then the others in clockwise order.
    replicas: Vec<NodeId>,
}

impl Ring {
    /// The ring of these members and their weights (see [`MIN_WEIGHT`]). A member that occurs twice counts once, with
    /// the higher weight.
    pub fn new(
        members: impl IntoIterator<Item = (NodeId, u32)>,
        partitions: PartitionCount,
        replicas: usize,
    ) -> Self {
        Self::spread(Level::ONE, members, &Hosts::new(), partitions, replicas)
    }

    /// A ring with the replicas of each partition in different zones or on different machines, as far as that is
    /// possible: see `spread`. Each zone or machine then gets a share, which its members divide by their weights.
    pub fn spread(
        level: Level,
        members: impl IntoIterator<Item = (NodeId, u32)>,
        hosts: &Hosts,
        partitions: PartitionCount,
        replicas: usize,
    ) -> Self {
        let weights = weights(members);
        let width = replicas.min(weights.len());
        let replicas = placement::place(
            level,
            &weights,
            partitions,
            width,
            Spread::choose(level, &weights, hosts, width).as_ref(),
        );
        Self(Arc::new(Inner {
            partitions,
            members: weights.into_iter().map(|(node, _)| node).collect(),
            width,
            replicas,
        }))
    }

    /// The position of a key.
    pub fn position_of(&self, key: &[u8]) -> RingPosition {
        RingPosition::of_key(key)
    }

    /// The partition that a key belongs to.
    pub fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.0.partitions.partition_of(RingPosition::of_key(key))
    }

    /// The members that hold a partition, the owner first. Empty if the ring has no members or no such partition.
    pub fn replicas(&self, partition: PartitionId) -> &[NodeId] {
        let start = usize::try_from(partition.0).unwrap_or(usize::MAX).saturating_mul(self.0.width);
        self.0.replicas.get(start..start.saturating_add(self.0.width)).unwrap_or_default()
    }

    /// The member that should lead a partition.
    pub fn owner(&self, partition: PartitionId) -> Option<NodeId> {
        self.replicas(partition).first().copied()
    }

    /// The members, ascending.
    pub fn members(&self) -> &[NodeId] {
        &self.0.members
    }

    /// The number of partitions.
    pub fn partitions(&self) -> PartitionCount {
        self.0.partitions
    }

    /// The number of partitions that a member owns, and the number that it holds (including those it owns).
    pub fn share(&self, node: NodeId) -> (usize, usize) {
        let mut share = (0, 0);
        for partition in self.0.partitions.iter() {
            let replicas = self.replicas(partition);
            share.0 += usize::from(replicas.first() == Some(&node));
            share.1 += usize::from(replicas.contains(&node));
        }
        share
    }

    /// Whether the ring has no member.
    pub fn is_empty(&self) -> bool {
        self.0.members.is_empty()
    }
}

/// The members in ascending order, each once and with a valid weight.
fn weights(members: impl IntoIterator<Item = (NodeId, u32)>) -> Vec<(NodeId, u32)> {
    let mut weights = BTreeMap::new();
    for (node, weight) in members {
        let known = weights.entry(node).or_insert(0);
        *known = weight.clamp(MIN_WEIGHT, MAX_WEIGHT).max(*known);
    }
    weights.into_iter().collect()
}

impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ring")
            .field("partitions", &self.0.partitions.get())
            .field("members", &self.0.members)
            .field("width", &self.0.width)
            .finish_non_exhaustive()
    }
}
