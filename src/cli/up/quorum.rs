//! How many more nodes the swarm needs, and whether it needs this one.

use std::collections::BTreeSet;

use crate::may_stop::statuses;
use crate::units;
use crate::view::is_small;
use roundtable_client::report::layout::Layout;
use roundtable_client::report::missing::QuorumLoss;
use roundtable_client::report::names::named_view;
use roundtable_client::report::rivals::diagnose;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::{NodeStatus, PartitionStatus};
use roundtable_node::Node;

/// What brings the quorum back.
#[derive(Debug, Default)]
pub(super) struct Cure {
    /// How many of the missing nodes to start, whichever they are. 0: the running ones are enough, or none can return.
    pub(super) to_start: usize,
    /// Which nodes are missing, and what to do if they can't return.
    pub(super) text: Option<String>,
    /// The node has heard of no other member since its start: its user may not want this swarm any more.
    pub(super) has_met_none: bool,
}

pub(super) async fn cure(node: &Node) -> Cure {
    let (client, statuses) = (node.client().erased(), ask(node).await);
    let Ok(view) = named_view(&client).await else { return Cure::default() };
    let layout = Layout::look(&client, &view).await;
    let diagnosis = diagnose(&client, node.id()).await;
    let loss =
        QuorumLoss { members: &view.members, statuses: &statuses, layout: &layout, diagnosis: &diagnosis };
    let absent = loss.missing();
    let returning = absent.iter().filter(|node| loss.may_start(**node)).count();
    Cure {
        to_start: Some(missing(&statuses)).filter(|count| *count <= returning).unwrap_or(0),
        text: (!absent.is_empty()).then(|| loss.advice()),
        has_met_none: view.members.iter().all(|member| member.node == view.node || member.since_ms.is_none()),
    }
}

/// What the other nodes can't do while this one is stopped; `None`: they have a quorum without it.
pub(super) async fn loss_without(node: &Node) -> Option<String> {
    let lost = lost_without(node.id(), &ask(node).await);
    (lost > 0).then(|| {
        format!(
            "until it is back, the other nodes have no quorum in {}: they refuse reads and writes there; to remove a \
             node for good, let `roundtable leave` move its data while it runs",
            units::partitions(lost)
        )
    })
}

/// The statuses of the members. In a large swarm, only as far as they concern this node's partitions: all nodes may ask
/// at once.
async fn ask(node: &Node) -> Vec<NodeStatus> {
    let client = node.client().erased();
    // The node may have no swarm yet.
    let Ok(mut view) = client.view().await else { return Vec::new() };
    if is_small(&view) {
        return statuses(&client, &view).await;
    }
    let own = client.status(node.id()).await.map(|status| status.replicas).unwrap_or_default();
    view.members.retain(|member| own.iter().any(|replica| replica.voters.contains(&member.node)));
    let mut statuses = statuses(&client, &view).await;
    for status in &mut statuses {
        status.replicas.retain(|replica| own.iter().any(|ours| ours.partition == replica.partition));
    }
    statuses
}

/// Each partition, according to the replica with the latest term.
fn latest(statuses: &[NodeStatus]) -> VecMap<PartitionId, &PartitionStatus> {
    let mut latest: VecMap<PartitionId, &PartitionStatus> = VecMap::new();
    for replica in statuses.iter().flat_map(|status| &status.replicas) {
        let known = latest.entry(replica.partition).or_insert(replica);
        if (replica.has_quorum, replica.term) > (known.has_quorum, known.term) {
            *known = replica;
        }
    }
    latest
}

fn majority(voters: &[NodeId]) -> usize {
    voters.len() / 2 + 1
}

fn missing(statuses: &[NodeStatus]) -> usize {
    let present: BTreeSet<NodeId> = statuses.iter().map(|status| status.node).collect();
    let absent = |voters: &[NodeId]| -> BTreeSet<NodeId> {
        voters.iter().copied().filter(|node| !present.contains(node)).collect()
    };
    let latest = latest(statuses);
    let all_absent: BTreeSet<NodeId> = latest.values().flat_map(|replica| absent(&replica.voters)).collect();
    let needed = latest.values().filter_map(|replica| {
        // The partition has a quorum while at most this many voters are missing.
        let tolerated = replica.voters.len() - majority(&replica.voters).min(replica.voters.len());
        (absent(&replica.voters).len() > tolerated).then(|| all_absent.len() - tolerated)
    });
    needed.max().unwrap_or(0)
}

fn lost_without(node: NodeId, statuses: &[NodeStatus]) -> usize {
    // A node that has a link is there, even if it is too busy to answer.
    let linked = statuses.iter().filter(|status| status.node == node).flat_map(|status| &status.links);
    let answered = statuses.iter().map(|status| &status.node);
    let voters: BTreeSet<&NodeId> = latest(statuses).values().flat_map(|replica| &replica.voters).collect();
    let others: BTreeSet<&NodeId> =
        linked.chain(answered).filter(|other| **other != node && voters.contains(other)).collect();
    let is_lost = |replica: &&&PartitionStatus| {
        let left = replica.voters.iter().filter(|voter| others.contains(voter)).count();
        replica.has_quorum && left < majority(&replica.voters)
    };
    // Without other nodes, there is nothing to warn about.
    if others.is_empty() { 0 } else { latest(statuses).values().filter(is_lost).count() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, replica, status};

    /// The statuses of running nodes. Each partition is given by its voters.
    fn running(nodes: &[u8], partitions: &[&[u8]], has_quorum: bool) -> Vec<NodeStatus> {
        let replicas = |number: u8| {
            let held = (0..).zip(partitions).filter(|(_, voters)| voters.contains(&number));
            held.map(|(partition, voters)| PartitionStatus {
                has_quorum,
                ..replica(partition, voters, (9, 1))
            })
            .collect()
        };
        nodes.iter().map(|number| status(*number, replicas(*number))).collect()
    }

    #[test]
    fn any_nodes_of_the_advised_number_are_enough() {
        assert_eq!(missing(&running(&[1], &[&[1, 2, 3]], false)), 1);
        assert_eq!(missing(&running(&[1], &[&[1, 2]], false)), 1);
        assert_eq!(missing(&running(&[1, 2], &[&[1, 2, 3]], false)), 0);
        // If only nodes 2 and 3 start, the second partition still has no quorum.
        assert_eq!(missing(&running(&[1], &[&[1, 2, 3], &[1, 4, 5]], false)), 3);
        assert_eq!(missing(&[]), 0);
    }

    #[test]
    fn a_node_is_needed_if_others_have_no_quorum_without_it() {
        assert_eq!(lost_without(node(1), &running(&[1, 2, 3], &[&[1, 2, 3]], true)), 0);
        assert_eq!(lost_without(node(1), &running(&[1, 2], &[&[1, 2, 3], &[1, 2]], true)), 2);
        assert_eq!(lost_without(node(1), &running(&[1, 2], &[&[1, 2, 3]], false)), 0);
        assert_eq!(lost_without(node(1), &running(&[1], &[&[1]], true)), 0);
    }
}
