//! **Property.** Stale reads don't go back at a restart. What a durable replica has applied is committed on its disk after an
//! orderly stop, and otherwise within [`SAVED_WITHIN`]. Each write to a disk also checks that no commit index is beyond
//! its log.

use std::time::Duration;

use super::Violation;
use crate::world::World;
use roundtable_core::id::{NodeId, PartitionId, ReplicaId};

/// How long a working disk may lack a commit.
pub(crate) const SAVED_WITHIN: Duration = Duration::from_secs(10);

/// The index that each durable replica shows to stale reads.
#[derive(Debug)]
pub(crate) struct Shown(Vec<(NodeId, PartitionId, ReplicaId, u64)>);

impl Shown {
    pub(crate) fn by(world: &mut World, nodes: &[NodeId]) -> Self {
        let mut shown = Vec::new();
        for (node, machine) in &mut world.machines {
            if machine.is_durable()
                && nodes.contains(node)
                && let Some(swarm) = machine.protocol.as_mut().and_then(|protocol| protocol.serving())
            {
                let driver = &*swarm.driver();
                let groups = driver.replicas().filter_map(|id| Some((id, driver.group(id)?)));
                shown.extend(groups.map(|(id, group)| (*node, id, group.replica, group.applied)));
            }
        }
        Self(shown)
    }

    /// Checks that a restart would show as much, of the replicas that are still there.
    pub(crate) fn check(self, world: &mut World) -> Result<(), Violation> {
        for (node, partition, replica, shown) in self.0 {
            let stored = world.stored(node).replicas.get(&partition);
            let Some(stored) = stored.filter(|it| it.replica == replica && !it.damaged) else { continue };
            let saved = stored.hard_state.commit.max(stored.first - 1);
            if saved < shown {
                let what =
                    format!("{node:?} has shown {partition:?} at {shown}, and would restart at {saved}");
                return Err(Violation::new("stale reads don't go back at a restart", what));
            }
        }
        Ok(())
    }
}
