//! Why partitions have not followed a change of the policy yet.

use std::collections::BTreeSet;
use std::fmt;

use roundtable_client::health::is_small;
use roundtable_client::report::units::first_few;
use roundtable_client::report::view::name;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_ring::PolicyChange;
use roundtable_wire::{NodeStatus, SwarmView};

/// What partitions wait for. Only copying ends by itself.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Holdup {
    NoQuorum,
    NoMemory(BTreeSet<NodeId>),
    FullDisk(BTreeSet<NodeId>),
    Silent(BTreeSet<NodeId>),
    /// These nodes answer, but a leader has no link with them.
    Unlinked(BTreeSet<NodeId>),
    Copying,
}

impl Holdup {
    /// The gravest cause among the `open` partitions.
    pub(super) fn find(
        view: &SwarmView,
        statuses: &[NodeStatus],
        open: &BTreeSet<PartitionId>,
        change: PolicyChange,
    ) -> Self {
        let mut leaderless = open.clone();
        let [mut small, mut full, mut silent, mut unlinked] = [const { BTreeSet::new() }; 4];
        let on_ring = view.members.iter().filter(|member| member.on_ring).map(|member| member.node);
        for leader in statuses {
            for replica in leader.led().filter(|replica| open.contains(&replica.partition)) {
                leaderless.remove(&replica.partition);
                small.extend(&replica.too_large_for);
                let holders = || replica.voters.iter().chain(&replica.learners).copied();
                for node in
                    holders().chain(on_ring.clone()).filter(|node| change != PolicyChange::Remove(*node))
                {
                    let needs_link =
                        node != leader.node && (is_small(view) || holders().any(|it| it == node));
                    match statuses.iter().find(|status| status.node == node) {
                        None => silent.insert(node),
                        Some(status) if status.storage.as_ref().is_some_and(|disk| disk.full) => {
                            full.insert(node)
                        }
                        Some(_) if needs_link && !leader.links.contains(&node) => unlinked.insert(node),
                        Some(_) => false,
                    };
                }
            }
        }
        if !leaderless.is_empty() {
            Self::NoQuorum
        } else if !small.is_empty() {
            Self::NoMemory(small)
        } else if !full.is_empty() {
            Self::FullDisk(full)
        } else if !silent.is_empty() {
            Self::Silent(silent)
        } else if !unlinked.is_empty() {
            Self::Unlinked(unlinked)
        } else {
            Self::Copying
        }
    }
}

impl fmt::Display for Holdup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (before, nodes, after) = match self {
            Self::NoQuorum => return f.write_str("a quorum is missing; `roundtable status` shows why"),
            Self::Copying => return f.write_str("replicas are being moved"),
            Self::NoMemory(nodes) => {
                ("there is no room on", nodes, "raise --memory-limit there, or start another node")
            }
            Self::FullDisk(nodes) => {
                ("the disk is full or hangs on", nodes, "`roundtable status` there says which")
            }
            Self::Silent(nodes) => {
                ("there is no answer from", nodes, "start it again, or use `roundtable remove`")
            }
            Self::Unlinked(nodes) => ("a leader has no link with", nodes, "run `roundtable doctor` there"),
        };
        write!(f, "{before} {}; {after}", first_few(nodes.iter().map(|node| name(*node))).join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::{node, replica, status, view};
    use roundtable_wire::{PartitionStatus, StorageStatus};

    #[test]
    fn a_removal_names_what_it_waits_for_and_never_the_removed_node() {
        // Node 3 is to take the place of node 4.
        let find = |edit: fn(&mut Vec<NodeStatus>)| {
            let led =
                PartitionStatus { leader: Some(node(1)), has_quorum: true, ..replica(0, &[1, 2, 4], (9, 1)) };
            let leader = NodeStatus { links: vec![node(2), node(3)], ..status(1, vec![led]) };
            let mut statuses = vec![leader, status(2, Vec::new()), status(3, Vec::new())];
            edit(&mut statuses);
            Holdup::find(&view(3), &statuses, &[PartitionId(0)].into(), PolicyChange::Remove(node(4)))
        };
        let third = || BTreeSet::from([node(3)]);
        assert_eq!(find(|_| {}), Holdup::Copying);
        assert_eq!(find(|all| all[0].replicas[0].has_quorum = false), Holdup::NoQuorum);
        assert_eq!(find(|all| all[0].replicas[0].too_large_for.push(node(3))), Holdup::NoMemory(third()));
        assert_eq!(
            find(|all| all[2].storage = Some(StorageStatus { full: true, ..StorageStatus::default() })),
            Holdup::FullDisk(third())
        );
        assert_eq!(find(|all| all.truncate(2)), Holdup::Silent(third()));
        assert_eq!(find(|all| all[0].links.truncate(1)), Holdup::Unlinked(third()));
    }
}
