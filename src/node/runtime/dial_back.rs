//! Finds out whether other machines can dial this node. Behind NAT or a firewall, its own dials work, and hide that.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

use super::NodeSignals;
use crate::runtime::rpc::NodeRpc;
use roundtable_client::Client;
use roundtable_client::connection::new_client;
use roundtable_client::health::inbound::can_be_dialled;
use roundtable_core::id::NodeId;
use roundtable_net::Rpc as _;
use roundtable_net::{Identity, visit};
use roundtable_protocol::NodeEvent;

/// Pause before the first check, and after one that has failed. The user who has started the node is still looking then.
const FIRST_PAUSE: Duration = Duration::from_millis(750);
/// Pause between two checks while no member can tell.
const CHECK_INTERVAL: Duration = Duration::from_secs(4);
/// Pause between two looks at the node's addresses afterwards.
const ADDRESS_INTERVAL: Duration = Duration::from_secs(60);
/// So many checks must fail: one may fail only because a machine is busy.
const FAILURES: usize = 2;

/// Reports it if this node can only dial out, once for each set of its addresses. Doesn't end.
pub(crate) async fn watch(rpc: NodeRpc, signals: Arc<NodeSignals>) {
    let client = new_client(rpc.clone());
    // It fails only if the node has ended.
    drop(signals.entered.subscribe().wait_for(Option::is_some).await);
    loop {
        let mut is_hidden = only_dials_out(&rpc, &client).await;
        if is_hidden {
            // There may be no listener.
            drop(signals.events.send(NodeEvent::OnlyDialsOut));
        }
        let checked = rpc.net.announced_addresses();
        while rpc.net.announced_addresses() == checked {
            sleep(ADDRESS_INTERVAL).await;
            // That keeps the records of the others current.
            is_hidden = is_hidden && only_dials_out(&rpc, &client).await;
        }
    }
}

/// Waits until members on other machines can tell.
async fn only_dials_out(rpc: &NodeRpc, client: &Client) -> bool {
    let mut failures = 0;
    let mut pause = FIRST_PAUSE;
    while failures < FAILURES {
        sleep(std::mem::replace(&mut pause, CHECK_INTERVAL)).await;
        let Ok(view) = client.view().await else { continue };
        match can_be_dialled(client, &view, rpc.me, &rpc.net.linked()).await {
            Some(true) => return false,
            Some(false) => {
                failures += 1;
                pause = FIRST_PAUSE;
            }
            None => {}
        }
    }
    true
}

/// Whether `node` answers at one of these addresses. A guest's handshake proves its id, and leaves its links alone.
pub(super) async fn answers(node: NodeId, addresses: &[String]) -> bool {
    let guest = Identity::generate();
    let visits: FuturesUnordered<_> = addresses.iter().map(|address| visit(&guest, address)).collect();
    visits.any(|visited| std::future::ready(visited.is_ok_and(|it| it.them == node))).await
}
