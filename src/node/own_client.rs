//! Keeps the program's client in step with its node.

use std::time::Duration;

use tokio::sync::broadcast::{Receiver, error::RecvError};
use tokio::time::sleep;

use crate::protocol::NodeEvent;
use roundtable_client::Client;

/// The shortest time between two views: a large swarm has many events, and a large view.
const VIEW_PAUSE: Duration = Duration::from_millis(250);

/// Gives the client a new view whenever the node has news, such as another member or another swarm.
pub(super) async fn update_views(client: Client, mut events: Receiver<NodeEvent>) {
    while !matches!(events.recv().await, Err(RecvError::Closed)) {
        events = events.resubscribe();
        client.update_view().await;
        sleep(VIEW_PAUSE).await;
    }
}
