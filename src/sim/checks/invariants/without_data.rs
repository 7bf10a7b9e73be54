//! **Property.** A member without data is on no ring and holds no replica, so it never votes. When it has ended,
//! all members find that out.

use std::collections::BTreeMap;

use super::Violation;
use crate::world::World;
use crate::world::machine::Machine;
use roundtable_core::id::NodeId;
use roundtable_protocol::Protocol;

pub(crate) fn check(node: NodeId, machines: &mut BTreeMap<NodeId, Machine>) -> Result<(), Violation> {
    let wrong = |what| Err(Violation::new("no member without data ever votes", what));
    let visitors: Vec<NodeId> =
        machines.iter().filter(|(_, it)| it.is_visitor).map(|(node, _)| *node).collect();
    let serving =
        machines.get_mut(&node).and_then(|machine| machine.protocol.as_mut()).and_then(Protocol::serving);
    let Some(swarm) = serving.filter(|_| !visitors.is_empty()) else { return Ok(()) };
    if let Some((visitor, _)) = swarm.placed().iter().find(|(member, _)| visitors.contains(member)) {
        return wrong(format!("{visitor:?} is on the ring of {node:?}"));
    }
    match swarm.driver().replicas().next().filter(|_| visitors.contains(&node)) {
        Some(partition) => wrong(format!("{node:?} has a replica of {partition:?}")),
        None => Ok(()),
    }
}

/// No member still lists a visitor that has ended as present.
pub(crate) fn ended(world: &World) -> Result<(), Violation> {
    let has_ended = |node: &NodeId| world.machines.get(node).is_some_and(|it| it.is_visitor && it.is_gone);
    for (node, members) in super::nobody_suspected::member_lists(world) {
        if let Some(visitor) = members.iter().find(|it| it.state.is_present() && has_ended(&it.node)) {
            let what = format!("{node:?} still lists {:?}", visitor.node);
            return Err(Violation::new("the end of a member without data is noticed", what));
        }
    }
    Ok(())
}
