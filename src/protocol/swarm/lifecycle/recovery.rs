//! Recovers a partition that has lost its majority, and finds the partitions that may need it.

use crate::swarm::JoinedMember;
use crate::swarm::placement::STEP_INTERVAL;
use roundtable_core::id::PartitionId;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_replication::GroupStatus;
use roundtable_wire::Refusal;

impl JoinedMember {
    /// Restarts a partition from this node's replica alone, or empty, because the majority is gone for good. `number` is
    /// the partition's at this depth.
    pub(crate) fn recover(
        &mut self,
        (depth, number): (u8, PartitionId),
        empty: bool,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        if !self.members.takes_data() {
            return Err(Refusal::BadRequest("this node holds no data: recover on another one".to_owned()));
        }
        let Some(partition) = self.layout.id_of(number, depth, &self.leaders) else {
            return Err(Refusal::BadRequest(format!("there is no partition {number}")));
        };
        if let Some((kept, ..)) = self.kept_by_others().find(|(_, keeper, _)| *keeper == partition) {
            let kept = self.layout.number_of(kept);
            let why = format!(
                "its replica has missed a split, and has keys of partition {kept}: recover that one first"
            );
            return Err(Refusal::BadRequest(why));
        }
        self.driver.set_level(self.level());
        let result = if empty {
            let term = self.leaders.get(partition).map_or(0, |(term, _)| term);
            self.driver.recover_empty(partition, term, now)
        } else {
            self.driver.recover(partition, now)
        };
        result.map_err(|error| Refusal::BadRequest(error.to_string()))?;
        self.brake.release();
        self.placement.mark_stale();
        tracing::warn!(partition = %number, empty, "a new generation of the partition begins here");
        self.placement.reconcile_soon(now + STEP_INTERVAL);
        Ok(())
    }

    /// [`MultiRaft::kept_by_others`](roundtable_replication::MultiRaft::kept_by_others), unless they have a leader.
    pub(super) fn kept_by_others(&self) -> impl Iterator<Item = (PartitionId, PartitionId, GroupStatus)> {
        self.driver
            .kept_by_others()
            .filter(|(id, ..)| !self.leaders.is_led_elsewhere(*id, &self.links, &self.members, &self.peers))
    }

    /// While the swarm grows: the children that have no leader, and no copy on this node. A view doesn't count children, so
    /// `recover` learns of one that is lost only from a status.
    pub(super) fn missed_children(&self) -> impl Iterator<Item = PartitionId> {
        let children = self.leaders.partition_ids().skip(self.partitions() as usize);
        children
            .filter(|id| {
                self.members.takes_data()
                    && self.driver.lacks(*id)
                    && !self.leaders.is_led_elsewhere(*id, &self.links, &self.members, &self.peers)
            })
            .filter(|_| !planted(Mutation::LostChildUnnamed))
    }
}
