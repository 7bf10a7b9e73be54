//! Every transaction comes to an end: once its clients are gone, no partition holds a key for one, and no home waits for a
//! confirmation.

use super::Violation;
use crate::world::World;
use roundtable_core::id::Version;
use roundtable_protocol::Protocol;

pub(crate) fn check(world: &mut World) -> Result<(), Violation> {
    let partitions = world.ids();
    for (node, machine) in &mut world.machines {
        let Some(swarm) = machine.protocol.as_mut().and_then(Protocol::serving) else { continue };
        for partition in partitions.iter().copied() {
            let Some(state) = swarm.driver().state(partition) else { continue };
            let undecided = state.undecided().next();
            let unconfirmed = state.unconfirmed(Version(0)).next();
            if undecided.is_some() || unconfirmed.is_some() {
                let what = format!(
                    "{partition:?} on {node:?}: undecided {undecided:?}, unconfirmed {unconfirmed:?}"
                );
                return Err(Violation::new("transactions end", what));
            }
        }
    }
    Ok(())
}
