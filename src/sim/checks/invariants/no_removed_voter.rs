//! **Property.** Some time after the last change, every group has a leader, and its voters are the replicas that the
//! ring wants: none of them is on a node that left, or that died and was replaced. Beside two or four members, a dead
//! one may have a vote.

use std::collections::BTreeSet;

use super::Violation;
use crate::world::World;
use roundtable_core::id::NodeId;
use roundtable_replication::Role;

pub(crate) fn check(world: &mut World) -> Result<(), Violation> {
    let wrong = |what| Err(Violation::new("no removed node votes", what));
    let (ring, division, policy) = (world.ring(), world.division(), world.policy());
    let mut led = BTreeSet::new();
    for (node, machine) in &mut world.machines {
        let Some(swarm) = machine.protocol.as_mut().and_then(|protocol| protocol.serving()) else { continue };
        for span in division.spans() {
            let Some(group) = swarm.driver().group(span.id()) else { continue };
            let partition = span.number();
            let targets: BTreeSet<NodeId> = ring.replicas(partition).iter().copied().collect();
            let voters: BTreeSet<NodeId> = group.voters.iter().copied().collect();
            let waits = targets.len().is_multiple_of(2)
                && voters.len() == targets.len() + 1
                && voters.is_superset(&targets)
                && !voters.iter().any(|voter| policy.has_removed(*voter));
            if voters != targets && !waits || group.changing || group.damaged {
                return wrong(format!(
                    "{partition:?} on {node:?} has {voters:?}, the ring wants {targets:?}"
                ));
            }
            if group.role == Role::Leader {
                led.insert(partition);
            }
        }
    }
    if led.len() != division.spans().count() {
        return wrong(format!("only {} partitions have a leader", led.len()));
    }
    Ok(())
}

/// Whether every group is led by its owner, the ring's first replica.
pub(crate) fn owners_lead(world: &mut World) -> bool {
    let (ring, division) = (world.ring(), world.division());
    world.machines.values_mut().all(|machine| {
        let Some(swarm) = machine.protocol.as_mut().and_then(|protocol| protocol.serving()) else {
            return true;
        };
        division.spans().all(|span| {
            swarm.driver().group(span.id()).is_none_or(|group| group.leader == ring.owner(span.number()))
        })
    })
}
