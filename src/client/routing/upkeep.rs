//! Keeps a standalone client's view of the swarm current, even while the client sends no requests. A client within a
//! node doesn't need this, because it gets its views from that node.
//!
//! **Problem.** A node forwards requests, so nothing tells its client of new members. When that node fails, the client knows
//! no other address.
//!
//! **Method.** A client that knows few members long-polls the node that sent its view, which responds when the members
//! change. A client that knows enough asks for a view now and then, and when it loses its link with that node. The
//! interval grows with the swarm as the view does, so the cost for each client stays the same.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::sleep;

use super::any_rpc::AnyRpc;
use super::map::Map;
use crate::handle::{ClientState, InternalClient};
use roundtable_net::Rpc;
use roundtable_wire::{ListMembers, NodeResponse, Response};

/// The number of members with data that a client should know, so that it has another address if any one fails.
const ENOUGH_MEMBERS: usize = 3;
/// The time between two checks of the link with the node that sent the view, and the shortest time between two requests
/// for a view.
const TICK: Duration = Duration::from_secs(1);
/// A view is used for this many ticks for each member that it lists.
const TICKS_PER_MEMBER: usize = 5;

#[doc(hidden)]
impl InternalClient<'_> {
    /// Starts the task that keeps the view current. The task ends when the last clone of the client is dropped.
    pub fn keep_view_current(self) {
        self.spawn(keep_current(Arc::downgrade(&self.client.shared), self.rpc().clone()));
    }
}

async fn keep_current(client: Weak<ClientState>, rpc: AnyRpc) {
    let mut checksum = None;
    // The first request is delayed, so that a short command sends none.
    sleep(TICK).await;
    while let Some(client) = client.upgrade().filter(|client| !client.ending.has_ended()) {
        let view = client.router.fetch_from_last().await;
        drop(client);
        sleep(TICK).await;
        if let Some(view) = view {
            outdated(&view, &rpc, &mut checksum).await;
        }
    }
}

/// Waits until the view may be outdated. `checksum` is that of the last list of members that a long poll has returned.
async fn outdated(view: &Map, rpc: &AnyRpc, checksum: &mut Option<u64>) {
    let has_few = view.holders().count() < ENOUGH_MEMBERS;
    for _ in 1..TICKS_PER_MEMBER * view.members.len() {
        if !rpc.is_linked(view.node) {
            return;
        }
        if has_few {
            match rpc.call(view.node, ListMembers { known: *checksum }.into(), 2 * ListMembers::WAIT).await {
                Ok(Response::Node(NodeResponse::ListMembers(list))) => {
                    *checksum = Some(list.checksum());
                    return;
                }
                Ok(Response::Unchanged) => continue,
                // The node is busy or gone.
                _ => {}
            }
        }
        sleep(TICK).await;
    }
}
