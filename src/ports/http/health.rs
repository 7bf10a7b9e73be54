//! Whether a member lives, and whether it should get requests.

use hyper::StatusCode;

use super::response::{Answer, TEXT, whole};
use roundtable_client::client::{Client, Error};
use roundtable_client::report::ready::{readiness, status_after_elections};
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
        Some(node) => match status_after_elections(client, node).await.map_err(missing) {
            Ok(status) if disk_hangs(client, &status).await => Err("the disk of the node hangs".to_owned()),
            Ok(status) => member_readiness(client, &status).await,
            Err(why) => Err(why),
        },
        None => client.view().await.map(|_| "a node of the swarm answers".to_owned()).map_err(missing),
    })
}

/// The answer to `/readyz` before the port serves.
pub(super) fn starting() -> Answer {
    answer(Err("the node is starting, or restores a backup".to_owned()))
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

/// Whether a member should get requests; both with the reason.
async fn member_readiness(client: &Client, status: &NodeStatus) -> Result<String, String> {
    if let Some(why) = objection(&diagnose(client, status.node).await) {
        return Err(why);
    }
    match status.state {
        _ if status.leaving => return Err("the node is leaving the swarm".to_owned()),
        SwarmState::Created { .. } => {}
        SwarmState::Searching { joining: true } => return Err("the node is joining a swarm".to_owned()),
        SwarmState::Searching { .. } | SwarmState::Client => {
            return Err("the node is looking for other nodes".to_owned());
        }
    }
    readiness(client, status).await.map_err(|why| why.to_string())?;
    Ok(format!("the node serves {}", partitions(status.replicas.len())))
}
