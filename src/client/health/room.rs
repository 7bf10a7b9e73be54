//! Tells whether the other members have the memory to rebuild the replicas of any one that is lost.

use crate::report::units;
use crate::report::view::name;
use roundtable_wire::{MemoryStatus, NodeStatus};

/// A warning if the other members lack the memory to rebuild a lost node's replicas. With no more members than
/// replicas, nothing is rebuilt anyway.
pub(super) fn warning(statuses: &[NodeStatus], replicas: usize) -> Option<String> {
    let largest = statuses.iter().max_by_key(|status| status.memory.limit)?;
    let smallest = statuses.iter().min_by_key(|status| status.memory.limit)?;
    let needed = statuses.iter().map(|status| status.memory.used).fold(0, u64::saturating_add);
    // No member holds a partition twice.
    let one_copy = needed.div_ceil(replicas as u64);
    let room = |MemoryStatus { limit, used, .. }: MemoryStatus| {
        let is_light = limit < largest.memory.limit / 2;
        let share =
            roundtable_wire::raft::room_for_replicas(usize::try_from(limit).unwrap_or(usize::MAX), is_light);
        (share as u64).max(used).min(one_copy)
    };
    let others = statuses.iter().filter(|status| status.node != largest.node);
    let lacking = needed.saturating_sub(others.map(|status| room(status.memory)).sum());
    (statuses.len() > replicas && lacking > 0).then(|| {
        format!(
            "no room to rebuild: without {}, the others lack about {} of memory, and some partitions would lack a \
             replica; add a node, or raise --memory-limit on {}",
            name(largest.node),
            units::bytes(lacking),
            name(smallest.node)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::testing::status;

    fn warning_for(nodes: &[(u64, u64)]) -> Option<String> {
        let of = |(number, (used, limit)): (u8, &(u64, u64))| NodeStatus {
            memory: MemoryStatus { used: used << 20, limit: limit << 20, full: false },
            ..status(number, Vec::new())
        };
        warning(&(1..).zip(nodes).map(of).collect::<Vec<_>>(), 3)
    }

    #[test]
    fn a_small_fourth_node_cannot_stand_in_for_a_large_one() {
        let text = warning_for(&[(120, 512), (120, 512), (110, 512), (10, 32)]).unwrap();
        assert!(text.contains("lack about 96"), "{text}");
        assert_eq!(warning_for(&[(90, 512), (90, 512), (90, 512), (90, 512)]), None);
        assert_eq!(warning_for(&[(10, 512), (10, 512), (9, 512), (1, 32)]), None);
        assert_eq!(warning_for(&[(500, 512), (500, 512), (500, 512)]), None);
    }
}
