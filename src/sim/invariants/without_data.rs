//! **Property.** A member without data is on no ring and holds no replica, so it never votes.

use std::collections::BTreeMap;

use super::Violation;
use crate::id::NodeId;
use crate::node::core::Core;
use crate::node::sim::machine::Machine;

pub(in crate::node) fn check(
    node: NodeId,
    machines: &mut BTreeMap<NodeId, Machine>,
) -> Result<(), Violation> {
    let wrong = |what| Err(Violation::new("no member without data ever votes", what));
    let visitors: Vec<NodeId> =
        machines.iter().filter(|(_, it)| it.is_visitor).map(|(node, _)| *node).collect();
    let serving = machines.get_mut(&node).and_then(|machine| machine.core.as_mut()).and_then(Core::serving);
    let Some(swarm) = serving.filter(|_| !visitors.is_empty()) else { return Ok(()) };
    if let Some((visitor, _)) = swarm.placed().iter().find(|(member, _)| visitors.contains(member)) {
        return wrong(format!("{visitor:?} is on the ring of {node:?}"));
    }
    match swarm.driver().replicas().next().filter(|_| visitors.contains(&node)) {
        Some(partition) => wrong(format!("{node:?} has a replica of {partition:?}")),
        None => Ok(()),
    }
}
