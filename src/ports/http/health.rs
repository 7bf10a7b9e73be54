//! Whether a member lives, and whether it should get requests.

use hyper::StatusCode;

use super::response::{Answer, TEXT, whole};
use roundtable_client::Client;
use roundtable_client::health::ready::should_get_requests;
use roundtable_net::Rpc;

/// The answer to `/livez`: fails only if a restart would help.
pub(super) async fn live(client: &Client) -> Answer {
    let alive = match client.internal().rpc().home() {
        Some(node) => client.status(node).await.map(|_| "the node answers".to_owned()),
        None => Ok("this process is a client of the swarm".to_owned()),
    };
    answer(alive.map_err(|error| format!("the node does not answer: {error}")))
}

/// The answer to `/readyz`.
pub(super) async fn ready(client: &Client) -> Answer {
    answer(match client.internal().rpc().home() {
        Some(node) => should_get_requests(client, node).await.map_err(|it| it.to_string()),
        None => {
            client.view().await.map(|_| "a node of the swarm answers".to_owned()).map_err(|it| it.to_string())
        }
    })
}

/// The answer to `/readyz` before the port serves.
pub(super) fn starting() -> Answer {
    answer(Err("the node is starting, or restores a backup".to_owned()))
}

fn answer(verdict: Result<String, String>) -> Answer {
    let (status, why) = match verdict {
        Ok(why) => (StatusCode::OK, why),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, why),
    };
    whole(status, TEXT, why + "\n")
}
