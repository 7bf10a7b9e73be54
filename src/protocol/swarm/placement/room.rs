//! Chooses other members for replicas that don't fit into the memory of the member that the ring has chosen.
//!
//! The ring follows weights, not loads, so it may give a member more than its memory holds. That member refuses the
//! snapshot (see `roundtable-replication`), and stays a learner without data, which the leader asks again from time to
//! time. Meanwhile, another member holds the replica: one that votes already, or else the one with the highest weight.
//! If no member has room, the group keeps its current voters, including dead ones. Only a voter that leaves or is
//! removed is dropped without a successor.

use std::cmp::Reverse;

use crate::swarm::{KnownMembers, ReplicaPlacement};
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_replication::GroupStatus;

/// After this many members have refused a partition for lack of memory, its leader tries no further member.
const MAX_REFUSALS: usize = 6;

/// Whether a group has only one voter, and all its learners have refused the partition for lack of memory.
pub(crate) fn is_stranded(group: &GroupStatus) -> bool {
    group.voters.len() == 1
        && !group.learners.is_empty()
        && without_room(group).count() == group.learners.len()
}

/// The nodes that have refused the group's state for lack of memory. Only the group's leader knows them.
pub(crate) fn without_room(group: &GroupStatus) -> impl Iterator<Item = NodeId> + Clone {
    group.progress.iter().filter(|replica| replica.too_large).map(|replica| replica.node)
}

/// Whether the ring wants a group on a member that has no room. Then the group keeps all learners that have refused
/// it: otherwise it would forget that, and add them again.
pub(crate) fn is_displaced(wanted: &[NodeId], group: &GroupStatus) -> bool {
    without_room(group).any(|node| wanted.contains(&node))
}

impl ReplicaPlacement {
    /// Replaces each target that has no room in its memory by another member, if there is one. The replacements come
    /// last, so none becomes the owner.
    pub(crate) fn with_room(
        &self,
        mut targets: Vec<NodeId>,
        group: &GroupStatus,
        members: &KnownMembers,
    ) -> Vec<NodeId> {
        let refused: Vec<NodeId> = without_room(group).collect();
        let has_leaver = group.voters.iter().any(|node| members.is_leaving(*node));
        for node in refused.iter().filter(|node| targets.contains(node)).collect::<Vec<_>>() {
            targets.retain(|target| target != node);
            let may_stand_in = |other: NodeId| {
                let is_alive = members.get(other).is_some_and(|it| it.state == MemberState::Alive);
                let beside = targets.iter().filter(|target| self.fail_together(**target, other));
                let is_apart = || beside.count() < members.policy().replicas().minority();
                let may_be_asked = refused.len() < MAX_REFUSALS || group.learners.contains(&other);
                group.voters.contains(&other) || is_alive && may_be_asked && is_apart()
            };
            let others = self.members().iter().filter(|(other, _)| {
                !targets.contains(other) && !refused.contains(other) && may_stand_in(*other)
            });
            let best = others.min_by_key(|(other, weight)| {
                (!group.voters.contains(other), !group.learners.contains(other), Reverse(*weight))
            });
            match best {
                Some((other, _)) => targets.push(*other),
                None if has_leaver && targets.iter().any(|target| !refused.contains(target)) => {}
                None => targets.push(*node),
            }
        }
        targets
    }
}
