//! Tells systemd how the node is, as `sd_notify(3)` describes. Without systemd, these functions do nothing.

use std::time::Duration;

use roundtable_node::Node;

/// How long a node without a swarm holds up the units that start after it. It covers the search before a creation.
const SEARCH_LIMIT: Duration = Duration::from_secs(3);
/// How long a leaving node may take for its next replica, before systemd kills it.
const MOVE_LIMIT: Duration = Duration::from_secs(90);

/// Lets `systemctl status` show the first line of this text.
pub(super) fn status(text: &str) {
    send(&format!("STATUS={}", text.split(char::is_control).next().unwrap_or_default()));
}

/// Says what the node waits for, and lets the boot go on meanwhile.
pub(super) fn waiting(text: &str) {
    status(text);
    send("READY=1");
}

/// Ends the start when the node is in its swarm. It never waits for a quorum: the other machines may be off.
pub(super) async fn report_ready(node: &Node) {
    if tokio::time::timeout(SEARCH_LIMIT, node.in_swarm()).await != Ok(None) {
        send("READY=1");
    }
}

/// Asks for more time to stop, because the node is moving its data to other nodes.
pub(super) fn still_leaving() {
    send(&format!("EXTEND_TIMEOUT_USEC={}", MOVE_LIMIT.as_micros()));
}

fn send(message: &str) {
    let Some(name) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = crate::os::notify(&name, message) {
        tracing::debug!(%error, "systemd was not told how the node is");
    }
}
