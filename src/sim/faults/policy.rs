//! Five replicas, and an operator who removes nodes and changes the number of replicas in the middle of a storm.
//!
//! The operator makes none of the checks that the commands make: no guarantee may depend on them.

use rand::seq::IteratorRandom;

use super::storm::Durability;
use crate::features::Feature;
use crate::world::World;
use roundtable_core::id::NodeId;
use roundtable_ring::{PlacementPolicy, PolicyChange, ReplicaCount};
use roundtable_wire::Member as _;

/// The most removals in one run.
const MAX_REMOVALS: u64 = 3;

impl World {
    /// All decisions that the running nodes know.
    pub(crate) fn policy(&self) -> PlacementPolicy {
        let known = self.machines.values().filter_map(|machine| machine.protocol.as_ref()?.policy().ok());
        known.fold(PlacementPolicy::default(), |all, one| all.merged(&one))
    }

    /// Asks a node to change the policy, and returns whether it did.
    pub(crate) fn change_policy(&mut self, asked: NodeId, change: PolicyChange) -> bool {
        let (swarm, mut is_taken) = (self.swarm_of(asked), false);
        if !self.machines[&asked].is_paused {
            self.with(asked, |protocol, now| is_taken = protocol.change_policy(swarm, change, now).is_ok());
        }
        is_taken
    }

    /// Removes a node, if possible one that `asked` has no link with, and starts a successor.
    pub(crate) fn replace_any(&mut self, asked: NodeId, durable: Durability) {
        let (policy, links) = (self.policy(), &self.machines[&asked].links);
        let members = self.machines.iter().filter(|(_, machine)| !machine.is_visitor).map(|(node, _)| *node);
        let others = members.filter(|node| *node != asked && !policy.has_removed(*node));
        let away = others.clone().filter(|node| !links.contains_key(node)).choose(&mut self.rng);
        let Some(node) = away.or_else(|| others.choose(&mut self.rng)) else { return };
        if self.counts.get(Feature::Removals.evidence()) < Some(&MAX_REMOVALS)
            && self.change_policy(asked, PolicyChange::Remove(node))
        {
            self.count(Feature::Removals.evidence());
            let durable = durable.draw(self);
            self.start(durable, true);
        }
    }

    /// Older binaries create swarms with three replicas. Asks for five until a node has accepted that once.
    pub(crate) fn raise_replicas(&mut self, asked: NodeId) {
        const RAISED: &str = "replicas raised after an upgrade";
        if self.replicas == ReplicaCount::Five
            && !self.counts.contains_key(RAISED)
            && self.change_policy(asked, PolicyChange::Replicas(ReplicaCount::Five))
        {
            self.count(RAISED);
        }
    }

    /// Goes from three replicas to five, or back.
    pub(crate) fn switch_replicas(&mut self, asked: NodeId) {
        let count = if self.policy().replicas() == ReplicaCount::Three {
            ReplicaCount::Five
        } else {
            ReplicaCount::Three
        };
        if self.change_policy(asked, PolicyChange::Replicas(count)) {
            self.count("changes of the number of replicas");
        }
    }
}
