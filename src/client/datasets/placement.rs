//! Which nodes store a block: a pure function of the members, as for keys.
//!
//! From level 2 on, blocks have a ring of their own. It has so many arcs that hundreds of members share the work, however
//! few partitions there are, and keeps the replicas of a block in different zones or on different machines.

use std::fmt;

use crate::layout::Layout;
use roundtable_core::dataset::BlockId;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::member::MemberState;
use roundtable_core::vec_map::VecMap;
use roundtable_ring::{DEFAULT_REPLICAS, Hosts, PartitionCount, Ring};
use roundtable_wire::{MemberView, SwarmView};

/// The arcs of the ring of blocks. Part of level 2.
const ARCS: u32 = 1024;

/// Where blocks belong, according to one view of the swarm.
#[derive(Clone)]
pub struct Placement {
    swarm: SwarmId,
    ring: Ring,
    /// The ring of level 1, if that is another one.
    earlier: Option<Ring>,
    addresses: VecMap<NodeId, Vec<String>>,
    draining: Vec<NodeId>,
    workers: Vec<NodeId>,
    /// The running members with data.
    holders: Vec<NodeId>,
    pub(super) level: Level,
}

impl Placement {
    /// The placement for this view at level 1; `None` if its number of partitions is invalid.
    pub fn of(view: &SwarmView) -> Option<Self> {
        Self::on(view, &Layout::default())
    }

    /// The placement for this view and these hosts.
    pub fn on(view: &SwarmView, layout: &Layout) -> Option<Self> {
        let partitions = PartitionCount::new(view.partitions).ok()?;
        let members = view.members.iter().filter(|member| member.on_ring);
        let members: Vec<_> = members.map(|member| (member.node, member.weight)).collect();
        let plain = Ring::shared(Level::ONE, members.clone(), Hosts::new(), partitions, DEFAULT_REPLICAS);
        let (ring, earlier) = if layout.spreads() {
            let arcs = PartitionCount::new(ARCS).ok()?;
            // Blocks need no majority, so no later level moves them.
            (
                Ring::shared(Level::TWO, members, layout.hosts.clone(), arcs, layout.replicas.get()),
                Some(plain),
            )
        } else {
            (plain, None)
        };
        let is_worker = |it: &&MemberView| {
            it.on_ring || !it.holds_data() && it.state == MemberState::Alive && !it.draining
        };
        Some(Self {
            workers: view.members.iter().filter(is_worker).map(|member| member.node).collect(),
            holders: view.holders().map(|member| member.node).collect(),
            level: layout.level,
            swarm: view.swarm,
            ring,
            earlier,
            addresses: view.members.iter().map(|member| (member.node, member.addresses.clone())).collect(),
            draining: view
                .members
                .iter()
                .filter(|member| member.draining)
                .map(|member| member.node)
                .collect(),
        })
    }

    /// The swarm.
    pub fn swarm(&self) -> SwarmId {
        self.swarm
    }

    /// The members that store blocks, in ascending order.
    pub fn members(&self) -> &[NodeId] {
        self.ring.members()
    }

    /// The members that run tasks of jobs: those that store blocks, and the living ones without data.
    pub(crate) fn workers(&self) -> &[NodeId] {
        &self.workers
    }

    /// The ring that places the blocks.
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// All members that may have a block, the likely ones first: where it was at level 1, and those that
    /// hand theirs over. Some occur twice.
    pub(super) fn keepers(&self, block: BlockId) -> impl Iterator<Item = NodeId> {
        let earlier =
            self.earlier.iter().flat_map(move |ring| ring.replicas(ring.partition_of(&block.key())));
        earlier.chain(&self.draining).chain(self.members()).copied()
    }

    /// The members that are moving their data to others.
    pub fn draining(&self) -> &[NodeId] {
        &self.draining
    }

    /// Whether a member is moving its data to others.
    pub fn is_draining(&self, node: NodeId) -> bool {
        self.draining.contains(&node)
    }

    /// Whether a node is a running member with data.
    pub(super) fn is_holder(&self, node: NodeId) -> bool {
        self.holders.contains(&node)
    }

    /// The nodes that should store a block.
    pub fn replicas(&self, block: BlockId) -> &[NodeId] {
        let replicas = self.ring.replicas(self.ring.partition_of(&block.key()));
        if block.dataset.is_scratch() { &replicas[..replicas.len().min(1)] } else { replicas }
    }

    /// How many of a block's replicas must store it before a write succeeds.
    pub fn majority(replicas: usize) -> usize {
        replicas / 2 + 1
    }

    /// The addresses of a node.
    pub(crate) fn addresses(&self, node: NodeId) -> &[String] {
        self.addresses.get(&node).map_or(&[], Vec::as_slice)
    }
}

impl fmt::Debug for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Placement")
            .field("swarm", &self.swarm)
            .field("ring", &self.ring)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::report::testing::{member, view};
    use roundtable_core::id::DatasetId;

    #[test]
    fn blocks_are_on_every_member_however_few_partitions_there_are() {
        let view = SwarmView { members: (1..=200).map(member).collect(), partitions: 32, ..view(1) };
        let used = |spreads| {
            let placement = Placement::on(
                &view,
                &Layout { level: if spreads { Level::TWO } else { Level::ONE }, ..Layout::default() },
            )
            .unwrap();
            let blocks = (0..4096).map(|number| BlockId { dataset: DatasetId(1), number });
            blocks.flat_map(|block| placement.replicas(block).to_vec()).collect::<BTreeSet<_>>().len()
        };
        assert!(used(false) <= 96);
        assert_eq!(used(true), 200);
    }
}
