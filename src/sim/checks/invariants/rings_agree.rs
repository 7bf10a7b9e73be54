//! **Property.** Some time after the last change, every member has computed the same ring, from the nodes that are
//! up: membership converges (SWIM: Das, Gupta, Motivala, 2002), and the ring depends on it alone.

use std::collections::BTreeSet;

use super::Violation;
use crate::world::World;
use roundtable_core::id::NodeId;
use roundtable_wire::SwarmView;

pub(crate) fn check(world: &mut World) -> Result<(), Violation> {
    let members: BTreeSet<NodeId> = world.up().into_iter().collect();
    let swarms = world.swarms();
    if swarms.len() != 1 {
        return Err(Violation::new("rings agree", format!("there are several swarms: {swarms:?}")));
    }
    let policy = world.policy();
    for (node, machine) in &mut world.machines {
        let Some(swarm) = machine.protocol.as_mut().and_then(|protocol| protocol.serving()) else { continue };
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

/// Members that list the same members in the same states have the same of them on their rings. Don't call it while a death
/// expires: members declare one at slightly different times.
pub(crate) fn check_equal_lists(world: &World) -> Result<(), Violation> {
    let views: Vec<_> = world.up().into_iter().filter_map(|node| Some(world.reports(node)?.0)).collect();
    let list = |view: &SwarmView| -> Vec<_> {
        view.members.iter().map(|it| (it.node, it.state, it.draining)).collect()
    };
    let ring = |view: &SwarmView| -> Vec<_> { view.members.iter().map(|it| it.on_ring).collect() };
    for one in &views {
        if let Some(other) = views.iter().find(|other| list(one) == list(other) && ring(one) != ring(other)) {
            return Err(Violation::new("equal lists give equal rings", format!("{one:?}\n{other:?}")));
        }
    }
    Ok(())
}
