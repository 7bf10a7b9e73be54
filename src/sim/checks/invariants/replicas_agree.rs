//! **Property.** Replicas of a partition that have applied the same commands are equal, whether they applied them one
//! by one or were restored from a snapshot. And no comparison of digests says otherwise.

use std::collections::BTreeMap;

use super::Violation;
use crate::world::World;
use roundtable_core::id::PartitionId;
use roundtable_state_machine::StateMachine;

pub(crate) fn check(world: &mut World) -> Result<(), Violation> {
    let partitions = world.ids();
    let mut first: BTreeMap<(PartitionId, u64), (roundtable_core::id::NodeId, StateMachine)> =
        BTreeMap::new();
    for (node, machine) in &mut world.machines {
        let Some(swarm) = machine.protocol.as_mut().and_then(|protocol| protocol.serving()) else { continue };
        if let Some(found) = swarm.verification().differing.first() {
            return Err(Violation::new("replicas agree", format!("{node:?} has found {found:?}")));
        }
        for partition in partitions.iter().copied() {
            let driver = swarm.driver();
            let Some(applied) = driver.group(partition).map(|group| group.applied) else { continue };
            let Some(state) = driver.state(partition) else { continue };
            match first.get(&(partition, applied)) {
                Some((other, known)) if known != state => {
                    let what = format!("{partition:?} at {applied} differs on {other:?} and {node:?}");
                    return Err(Violation::new("replicas agree", what));
                }
                Some(_) => {}
                None => drop(first.insert((partition, applied), (*node, state.clone()))),
            }
        }
    }
    Ok(())
}
