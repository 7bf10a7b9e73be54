//! Every member knows which node leads each partition: without that, it can forward no request.

use std::collections::BTreeMap;

use super::Violation;
use crate::world::World;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_protocol::Protocol;
use roundtable_replication::Role;

pub(crate) fn check(world: &mut World) -> Result<(), Violation> {
    let mut leaders: BTreeMap<PartitionId, NodeId> = BTreeMap::new();
    let mut known: BTreeMap<NodeId, Vec<Option<NodeId>>> = BTreeMap::new();
    for (node, machine) in &mut world.machines {
        let now = machine.clock.show(world.now);
        let Some(swarm) = machine.protocol.as_mut().and_then(Protocol::serving) else { continue };
        known.insert(*node, swarm.view(now).leaders);
        for partition in (0..swarm.partitions()).map(PartitionId) {
            let group = swarm.driver().group(partition);
            if group.is_some_and(|group| group.role == Role::Leader) {
                leaders.insert(swarm.number_of(partition), *node);
            }
        }
    }
    for (node, known) in known {
        let differs =
            |(partition, leader): &(PartitionId, Option<NodeId>)| leaders.get(partition) != leader.as_ref();
        if let Some((partition, leader)) = (0..).map(PartitionId).zip(known).find(differs) {
            let what = format!(
                "{node:?} takes {leader:?} for the leader of {partition:?}, not {:?}",
                leaders.get(&partition)
            );
            return Err(Violation::new("leaders are known", what));
        }
    }
    Ok(())
}
