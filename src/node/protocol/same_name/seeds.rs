//! Which swarm the user means by `--join`. Discovery may find others of the same name, and must not overrule that.

use std::collections::BTreeSet;
use std::time::Duration;

use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::time::Timestamp;

/// A secret identifies a swarm, too. So after this time, a node with one stops waiting for an address that may be outdated.
const SECRET_SUFFICES_AFTER: Duration = Duration::from_secs(10);
/// The most nodes to remember, and the most swarms.
const MAX_SEEDS: usize = 1024;

/// The nodes and swarms that the user has named. By default there are none, and any swarm will do.
#[derive(Debug, Clone, Default)]
pub(crate) struct Seeds {
    /// Those that have answered at a given address.
    nodes: BTreeSet<NodeId>,
    /// Those of tickets, and those that the node's swarm has dissolved into.
    swarms: BTreeSet<SwarmId>,
    /// From this time on, any swarm will do.
    binding_until: Timestamp,
}

impl Seeds {
    /// For a node that was given addresses, or tickets of these swarms.
    pub(crate) fn given(swarms: BTreeSet<SwarmId>, has_secret: bool, now: Timestamp) -> Self {
        let binding_until = if has_secret { now + SECRET_SUFFICES_AFTER } else { Timestamp::NEVER };
        Self { nodes: BTreeSet::new(), swarms, binding_until }
    }

    pub(in crate::protocol) fn add_node(&mut self, node: NodeId) {
        insert_bounded(&mut self.nodes, node);
    }

    pub(super) fn add_swarm(&mut self, swarm: SwarmId) {
        insert_bounded(&mut self.swarms, swarm);
    }

    /// Whether the user has named this peer or its swarm.
    pub(super) fn names(&self, peer: NodeId, swarm: SwarmId) -> bool {
        self.nodes.contains(&peer) || self.swarms.contains(&swarm)
    }

    /// From when on the node may follow `peer` into its swarm.
    pub(super) fn allowed_from(&self, peer: NodeId, swarm: SwarmId) -> Timestamp {
        if self.names(peer, swarm) { Timestamp::ZERO } else { self.binding_until }
    }
}

fn insert_bounded<T: Ord>(set: &mut BTreeSet<T>, item: T) {
    if set.len() >= MAX_SEEDS {
        set.pop_first();
    }
    set.insert(item);
}
