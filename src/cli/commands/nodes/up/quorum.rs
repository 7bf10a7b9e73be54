//! How many more nodes the swarm needs, and whether it needs this one.

use std::collections::BTreeSet;

use roundtable_client::health::replicas::Replicas;
use roundtable_client::health::{HealthReport, HealthScope};
use roundtable_client::report::names::named_view;
use roundtable_client::report::units;
use roundtable_core::id::NodeId;
use roundtable_node::Node;
use roundtable_wire::NodeStatus;
use roundtable_wire::raft::Quorum;

/// What brings the quorum back.
#[derive(Debug, Default)]
pub(crate) struct Cure {
    /// How many of the missing nodes to start, whichever they are. 0: the running ones are enough, or none can return.
    pub(crate) to_start: usize,
    /// Which nodes are missing, and what to do if they can't return.
    pub(crate) text: Option<String>,
    /// The node has heard of no other member since its start: its user may not want this swarm any more.
    pub(crate) has_met_none: bool,
}

pub(crate) async fn cure(node: &Node) -> Cure {
    let client = node.client();
    let Ok(view) = named_view(&client).await else { return Cure::default() };
    let checkup = HealthReport::look(&client, view, HealthScope::Quorum).await;
    let loss = checkup.quorum_loss();
    let view = &checkup.view;
    let absent = loss.missing();
    let returning = absent.iter().filter(|node| loss.may_start(**node)).count();
    Cure {
        to_start: Some(missing(&checkup.statuses)).filter(|count| *count <= returning).unwrap_or(0),
        text: (!absent.is_empty()).then(|| loss.advice()),
        has_met_none: view.members.iter().all(|member| member.node == view.node || member.since_ms.is_none()),
    }
}

/// What the other nodes can't do while this one is stopped; `None`: they have a quorum without it.
pub(crate) async fn loss_without(node: &Node) -> Option<String> {
    // Without a swarm, the node has no view.
    let client = node.swarm().map(|_| node.client())?;
    let lost =
        HealthReport::look(&client, client.view().await.ok()?, HealthScope::Quorum).await.lost_by_end();
    (lost > 0).then(|| {
        format!(
            "until it is back, the other nodes have no quorum in {}, and refuse reads and writes there. To remove a \
             node permanently, let `roundtable leave` move its data while it runs.",
            units::partitions(lost)
        )
    })
}

fn missing(statuses: &[NodeStatus]) -> usize {
    let is_present = |node: NodeId| statuses.iter().any(|status| status.node == node);
    let quorums: Vec<Quorum> = Replicas::by_partition(statuses).values().map(Replicas::quorum).collect();
    let absent: BTreeSet<NodeId> =
        quorums.iter().flat_map(Quorum::voters).filter(|node| !is_present(*node)).collect();
    let stuck = quorums.iter().filter(|quorum| !quorum.is_met_by(is_present));
    stuck.map(|quorum| absent.len() - quorum.tolerated()).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::{replica, status};

    /// The statuses of running nodes. Each partition is given by its voters.
    fn running(nodes: &[u8], partitions: &[&[u8]]) -> Vec<NodeStatus> {
        let replicas = |number: u8| {
            let held = (0..).zip(partitions).filter(|(_, voters)| voters.contains(&number));
            held.map(|(partition, voters)| replica(partition, voters, (9, 1))).collect()
        };
        nodes.iter().map(|number| status(*number, replicas(*number))).collect()
    }

    #[test]
    fn any_nodes_of_the_advised_number_are_enough() {
        assert_eq!(missing(&running(&[1], &[&[1, 2, 3]])), 1);
        assert_eq!(missing(&running(&[1], &[&[1, 2]])), 1);
        assert_eq!(missing(&running(&[1, 2], &[&[1, 2, 3]])), 0);
        // If only nodes 2 and 3 start, the second partition still has no quorum.
        assert_eq!(missing(&running(&[1], &[&[1, 2, 3], &[1, 4, 5]])), 3);
        assert_eq!(missing(&[]), 0);
    }
}
