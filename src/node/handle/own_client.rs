//! Keeps the application's client in step with its node.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast::{Receiver, error::RecvError};
use tokio::time::sleep;

use crate::runtime::NodeSignals;
use roundtable_client::{Client, DEFAULT_DEADLINE};
use roundtable_protocol::NodeEvent;

/// The shortest time between two views: a large swarm has many events, and a large view.
const VIEW_PAUSE: Duration = Duration::from_millis(250);

/// Gives the client a new view whenever the node has news, such as another member or another swarm.
pub(crate) async fn update_views(client: Client, mut events: Receiver<NodeEvent>) {
    while !matches!(events.recv().await, Err(RecvError::Closed)) {
        events = events.resubscribe();
        client.internal().update_view().await;
        sleep(VIEW_PAUSE).await;
    }
}

/// Ends the client if the node ends by itself: its disk has failed, or an operator has made it leave.
pub(crate) async fn end_with_node(client: Client, signals: Arc<NodeSignals>) {
    let left = async {
        signals.left.cancelled().await;
        // The links still lead to the other members, so the calls under way can finish.
        sleep(DEFAULT_DEADLINE).await;
        client.internal().end().await;
    };
    signals.stop.run_until_cancelled(left).await;
    client.internal().end_at_once();
}
