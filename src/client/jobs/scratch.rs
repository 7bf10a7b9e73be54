//! Scratch datasets: the temporary input of a sort whose caller still has the records.
//!
//! Each block has one copy, so it crosses the network once instead of three times. In return, such a sort fails as soon
//! as a member is lost, and its caller repeats it with replicas.
//!
//! Backups and `remove` ignore these datasets.

use std::time::Duration;

use super::coordinator::{LOOK_INTERVAL, link_all, linked_workers};
use crate::datasets::{BlockTransfer, Placement};
use crate::handle::{Client, InternalClient};
use roundtable_core::id::NodeId;

/// A member counts as lost after this time without a link.
const LOST_AFTER: Duration = Duration::from_secs(2);

#[doc(hidden)]
impl InternalClient<'_> {
    /// Whether scratch datasets work now: each member that stores blocks is reachable.
    pub async fn allows_scratch(self) -> bool {
        let client = self.client.clone();
        let asked = async {
            let placement = BlockTransfer::new(client.clone()).await.ok()?.placement(false).await.ok()?;
            Some(missing(&placement, &link_all(&client, &placement).await).is_none())
        };
        asked.await.unwrap_or(false)
    }
}

/// Waits until a member that stores blocks is lost, and returns it.
pub(super) async fn lost_member(client: &Client, placement: &Placement) -> NodeId {
    let mut complete_at = client.internal().now();
    loop {
        match missing(placement, &linked_workers(client, placement)) {
            Some(node) if client.internal().now().since(complete_at) >= LOST_AFTER => return node,
            Some(_) => {}
            None => complete_at = client.internal().now(),
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

fn missing(placement: &Placement, linked: &[NodeId]) -> Option<NodeId> {
    placement.members().iter().copied().find(|node| !linked.contains(node))
}
