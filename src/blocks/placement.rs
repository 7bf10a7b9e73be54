//! Which nodes store a block: a pure function of the members, as for keys.
//!
//! From level 2 on, the replicas of a block are in different zones or on different machines. Older clients don't know
//! that, so each block stays on as many of its earlier replicas as the rule allows: see `Ring::apart`.

use std::collections::BTreeMap;
use std::fmt;

use crate::dataset::BlockId;
use crate::id::{NodeId, SwarmId};
use crate::report::layout::Layout;
use crate::ring::{DEFAULT_REPLICAS, Hosts, PartitionCount, Ring};
use crate::wire::SwarmView;

/// Where blocks belong, according to one view of the swarm.
#[derive(Clone)]
pub struct Placement {
    swarm: SwarmId,
    ring: Ring,
    addresses: BTreeMap<NodeId, Vec<String>>,
    draining: Vec<NodeId>,
}

impl Placement {
    /// The placement for this view, without regard to machines and zones; `None` if its number of partitions is invalid.
    /// At least the first replica of each block is right in any swarm.
    pub fn of(view: &SwarmView) -> Option<Self> {
        Self::on(view, &Layout::default())
    }

    /// The placement for this view and these hosts.
    pub(crate) fn on(view: &SwarmView, layout: &Layout) -> Option<Self> {
        let partitions = PartitionCount::new(view.partitions).ok()?;
        let members = view.members.iter().filter(|member| member.on_ring);
        let members = members.map(|member| (member.node, member.weight));
        let hosts = if layout.spreads { &layout.hosts } else { &Hosts::new() };
        Some(Self {
            swarm: view.swarm,
            ring: Ring::apart(members, hosts, partitions, DEFAULT_REPLICAS),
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

    pub(super) fn ring(&self) -> &Ring {
        &self.ring
    }

    /// Whether a member is moving its data to others.
    pub fn is_draining(&self, node: NodeId) -> bool {
        self.draining.contains(&node)
    }

    /// The nodes that should store a block.
    pub fn replicas(&self, block: BlockId) -> &[NodeId] {
        self.ring.replicas(self.ring.partition_of(&block.key()))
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
