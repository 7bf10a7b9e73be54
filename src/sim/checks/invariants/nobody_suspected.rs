//! **Property.** Before the first fault, no member suspects another one: neither a join nor the end of an unused link
//! is a failure. After the heal, every suspicion of a living member ends.

use super::Violation;
use crate::world::World;
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_protocol::{MemberChange, NodeEvent};
use roundtable_wire::{Member as _, MemberView};

pub(crate) fn check(world: &World) -> Result<(), Violation> {
    let accuses = |event: &&NodeEvent| {
        matches!(event, NodeEvent::Member { change: MemberChange::Suspected | MemberChange::Died, .. })
    };
    let found = world.events.iter().find_map(|(node, events)| Some((node, events.iter().find(accuses)?)));
    found.map_or(Ok(()), |found| {
        Err(Violation::new("nobody is suspected without a fault", format!("{found:?}")))
    })
}

pub(crate) fn any_more(world: &World) -> Result<(), Violation> {
    for (node, members) in member_lists(world) {
        if let Some(suspect) = members.iter().find(|member| member.state == MemberState::Suspect) {
            return Err(Violation::new(
                "suspicions end",
                format!("{node:?} still suspects {:?}", suspect.node),
            ));
        }
    }
    Ok(())
}

/// Each running node, with the members that it lists.
pub(super) fn member_lists(world: &World) -> impl Iterator<Item = (NodeId, Vec<MemberView>)> {
    world.machines.iter().filter_map(|(node, machine)| {
        Some((*node, machine.protocol.as_ref()?.view(machine.clock.show(world.now)).ok()?.members))
    })
}
