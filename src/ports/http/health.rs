//! Whether a member lives, and whether it should get requests.

use hyper::StatusCode;

use super::response::{Answer, TEXT, whole};
use roundtable_client::client::{Client, Error};
use roundtable_client::report::rivals::{diagnose, objection};
use roundtable_client::report::units::partitions;
use roundtable_core::wire::{Describe, NodeStatus, Rpc, SwarmState};

/// The answer to `/livez`: fails only if a restart would help.
pub(super) async fn live(client: &Client) -> Answer {
    let alive = match client.rpc().home() {
        Some(node) => client.status(node).await.map(|_| "the node answers".to_owned()),
        None => Ok("this process is a client of the swarm".to_owned()),
    };
    answer(alive.map_err(|error| format!("the node does not answer: {error}")))
}

/// The answer to `/readyz`.
pub(super) async fn ready(client: &Client) -> Answer {
    let missing = |error: Error| error.to_string();
    answer(match client.rpc().home() {
        Some(node) => match client.status(node).await.map_err(missing) {
            Ok(status) if disk_hangs(client, &status).await => Err("the disk of the node hangs".to_owned()),
            Ok(status) => objection(&diagnose(client, node).await).map_or_else(|| readiness(&status), Err),
            Err(why) => Err(why),
        },
        None => client.view().await.map(|_| "a node of the swarm answers".to_owned()).map_err(missing),
    })
}

/// Whether the disk of a node hangs. A full one is no reason to send its clients elsewhere.
async fn disk_hangs(client: &Client, status: &NodeStatus) -> bool {
    status.storage.as_ref().is_some_and(|disk| disk.full)
        && client.ask(status.node, Describe).await.is_ok_and(|node| node.disk_hangs)
}

fn answer(verdict: Result<String, String>) -> Answer {
    let (status, why) = match verdict {
        Ok(why) => (StatusCode::OK, why),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, why),
    };
    whole(status, TEXT, why + "\n")
}

/// Whether a node serves its part of the swarm; both with the reason.
fn readiness(status: &NodeStatus) -> Result<String, String> {
    match status.state {
        _ if status.leaving => return Err("the node is leaving the swarm".to_owned()),
        SwarmState::Created { .. } => {}
        SwarmState::Searching { joining: true } => return Err("the node is joining a swarm".to_owned()),
        SwarmState::Searching { .. } | SwarmState::Client => {
            return Err("the node is looking for other nodes".to_owned());
        }
    }
    // A damaged replica is rebuilt from the others, which serve meanwhile.
    let silent = status.replicas.iter().filter(|replica| !replica.has_quorum && !replica.damaged).count();
    match (silent, status.without_vote()) {
        (0, 0) => Ok(format!("the node serves {}", partitions(status.replicas.len()))),
        // Until it votes, a rolling restart must not stop the next node.
        (0, count) => Err(format!("the node has no vote yet in {}", partitions(count))),
        _ => Err(format!("no quorum for {} of this node: other nodes are missing", partitions(silent))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::{joint_replica, replica, status};
    use roundtable_core::wire::PartitionStatus;

    #[test]
    fn a_node_is_ready_while_it_serves_all_that_it_has() {
        let led = PartitionStatus { has_quorum: true, ..replica(0, &[1, 2, 3], (9, 1)) };
        let mut node = status(1, vec![led, PartitionStatus { damaged: true, ..replica(1, &[1], (9, 1)) }]);
        assert_eq!(readiness(&node).as_deref(), Ok("the node serves 2 partitions"));
        node.replicas.push(replica(2, &[1, 2, 3], (9, 1)));
        assert!(readiness(&node).unwrap_err().contains("no quorum for 1 partition "));
        node.replicas.pop();
        node.leaving = true;
        assert!(readiness(&node).unwrap_err().contains("leaving"));
        let joining = NodeStatus { state: SwarmState::Searching { joining: true }, ..status(1, Vec::new()) };
        assert!(readiness(&joining).unwrap_err().contains("joining"));
    }

    #[test]
    fn a_node_is_ready_only_once_it_votes_wherever_it_has_data() {
        let with = |replica| readiness(&status(1, vec![PartitionStatus { has_quorum: true, ..replica }]));
        for waiting in [replica(0, &[2], (9, 1)), joint_replica(0, &[2], &[1, 2, 3], (9, 1))] {
            assert_eq!(with(waiting), Err("the node has no vote yet in 1 partition".to_owned()));
        }
        assert!(with(joint_replica(0, &[1, 2], &[1, 2, 3], (9, 1))).is_ok());
        assert!(with(replica(0, &[], (0, 0))).is_ok(), "it serves while it receives another partition");
    }
}
