//! Finds a swarm at addresses that a client's ticket and view don't have.
//!
//! For a login, the client asks a node for the id of its swarm as a guest. The answer only chooses whom to dial:
//! authentication still checks the secret.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::stream::{self, Stream, StreamExt as _};
use tokio::sync::mpsc::Receiver;
use tokio::time::{sleep, timeout};

use super::NODES_TO_DIAL;
use crate::handle::ClientState;
use crate::invite::swarm_at;
use roundtable_core::access::Secret;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_net::Rpc;
use roundtable_net::future::boxed;
use roundtable_net::rendezvous::{LocalSecret, Registration, Rendezvous};
use roundtable_net::{Net, NetEvent, Ticket, nearby};

/// How long the known addresses have before the client asks by multicast.
const KNOWN_FIRST: Duration = Duration::from_millis(300);
/// How long one search by multicast lasts.
pub(crate) const SEARCH_LIMIT: Duration = Duration::from_secs(3);
/// The shortest time between two looks at the nodes of this machine.
const LOOK_PAUSE: Duration = Duration::from_secs(1);
/// Pause between two looks at nodes of this machine that wait for their swarm.
const WAITING_PAUSE: Duration = Duration::from_millis(250);
/// The most addresses to ask in one search, and at the same time.
const MAX_ASKED: usize = 256;
const ASKED_AT_ONCE: usize = 32;

/// Whenever the client has no link, looks for its swarm on the local network.
pub(crate) async fn follow(net: Net, name: String, swarm: SwarmId) {
    loop {
        sleep(KNOWN_FIRST).await;
        if net.linked().is_empty() {
            let Ok(addresses) = nearby() else { return };
            let search = boxed(members(addresses, name.clone(), swarm).for_each(|address| {
                // A guest has just reached it, so it is valid.
                drop(net.dial(&address));
                std::future::ready(())
            }));
            let _ = timeout(SEARCH_LIMIT, search).await;
        }
    }
}

/// After a dial has failed, looks where the nodes of this machine have reached their members by now. A client that has
/// `dialled` those nodes, and was given no address, also looks where the members of its swarm listen by now.
pub(crate) async fn follow_local_nodes(
    net: Net,
    client: Weak<ClientState>,
    here: Rendezvous,
    name: String,
    mut dialled: Option<Vec<String>>,
    mut events: Receiver<NetEvent>,
) {
    while let Some(event) = events.recv().await {
        if matches!(event, NetEvent::NotLinked { .. }) {
            let nodes = here.nodes(&name);
            net.dial_as(&nodes);
            if let Some(dialled) = dialled.as_mut().filter(|_| net.linked().is_empty()) {
                let own = client.upgrade().and_then(|client| client.router.own.swarm());
                replace_dials(&net, dialled, addresses_of(own, nodes, net.secret().as_ref()));
            }
            sleep(LOOK_PAUSE).await;
            // Dials go on failing if they need another look.
            while events.try_recv().is_ok() {}
        }
    }
}

/// Where some members of the client's `own` swarm listen. A copy has the same secret, and must not get the client. Before
/// its first view, any swarm on disk will do.
fn addresses_of(own: Option<SwarmId>, nodes: Vec<Registration>, secret: Option<&Secret>) -> Vec<String> {
    let is_own = |swarm: SwarmId| own.map_or(!swarm.seems_in_memory(), |own| own.depth_in(swarm).is_some());
    let is_ours = |node: &Registration| node.is_of(secret) && node.member_of().is_some_and(is_own);
    nodes.into_iter().filter(is_ours).take(NODES_TO_DIAL).flat_map(|node| node.addresses).collect()
}

/// Dials these addresses in place of the earlier ones, unless there are none.
fn replace_dials(net: &Net, dialled: &mut Vec<String>, addresses: Vec<String>) {
    if addresses.is_empty() {
        return;
    }
    // An invalid address is neither dialled nor undialled.
    dialled.iter().filter(|it| !addresses.contains(it)).for_each(|it| drop(net.undial(it)));
    addresses.iter().filter(|it| !dialled.contains(it)).for_each(|it| drop(net.dial(it)));
    *dialled = addresses;
}

/// A client has the secret of these nodes, which are in no swarm yet. They may take that of a member that starts later, and
/// the client then does too. Ends when one of them is a member.
pub(crate) async fn follow_waiting_nodes(net: Net, here: Rendezvous, name: String, waiting: Vec<NodeId>) {
    loop {
        sleep(WAITING_PAUSE).await;
        let mut nodes = here.nodes(&name);
        let ours = net.secret();
        if nodes.iter().any(|node| node.is_member() && node.is_of(ours.as_ref())) {
            return;
        }
        nodes.retain(|node| node.node.parse().is_ok_and(|node| waiting.contains(&node)));
        if let Some(first) = nodes.iter().find(|node| node.is_member()).and_then(Registration::secret) {
            let source = LocalSecret { rendezvous: here, swarm: name, first: first.clone() };
            return net.replace_secret(first, Some(Arc::new(source)));
        }
    }
}

/// Whether a node of the ticket's swarm answers at one of these addresses within `limit`.
pub(crate) async fn is_at(ticket: &Ticket, addresses: Vec<String>, limit: Duration) -> bool {
    let Some(swarm) = ticket.swarm else { return false };
    let mut found = members(stream::iter(addresses), ticket.name.clone(), swarm).boxed();
    matches!(timeout(limit, found.next()).await, Ok(Some(_)))
}

/// Those addresses at which a node says that it is in this swarm.
pub(crate) fn members(
    addresses: impl Stream<Item = String> + Send,
    name: String,
    swarm: SwarmId,
) -> impl Stream<Item = String> + Send {
    let answers = addresses.take(MAX_ASKED).map(move |address| {
        let name = name.clone();
        async move { swarm_at(&address, &name).await?.swarm.is_among([&swarm]).then_some(address) }
    });
    answers.buffer_unordered(ASKED_AT_ONCE).filter_map(std::future::ready)
}
