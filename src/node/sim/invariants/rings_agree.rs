//! **Property.** Some time after the last change, every member has computed the same ring, from the nodes that are
//! up: membership converges (SWIM: Das, Gupta, Motivala, 2002), and the ring depends on it alone.

use std::collections::BTreeSet;

use super::Violation;
use crate::sim::world::World;
use roundtable_core::id::NodeId;

pub(crate) fn check(world: &mut World) -> Result<(), Violation> {
    let members: BTreeSet<NodeId> = world.up().into_iter().collect();
    let swarms = world.swarms();
    if swarms.len() != 1 {
        return Err(Violation::new("rings agree", format!("there are several swarms: {swarms:?}")));
    }
    let policy = world.policy();
    for (node, machine) in &mut world.machines {
        let Some(swarm) = machine.core.as_mut().and_then(|core| core.serving()) else { continue };
        let placed: BTreeSet<NodeId> = swarm.placed().iter().map(|(node, _)| *node).collect();
        if *swarm.members().policy() != policy {
            return Err(Violation::new("rings agree", format!("{node:?} has not heard all of {policy:?}")));
        }
        if placed != members {
            let what = format!("the ring of {node:?} has {placed:?}, but {members:?} are up");
            return Err(Violation::new("rings agree", what));
        }
    }
    Ok(())
}
