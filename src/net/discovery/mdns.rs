//! Multicast DNS: finds the nodes of the local network. Every libp2p program answers, so admission decides who is ours.

use std::io;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use libp2p::core::Transport as _;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::ListenerId;
use libp2p::core::transport::dummy::DummyTransport;
use libp2p::identity::Keypair;
use libp2p::swarm::{FromSwarm, NetworkBehaviour as _, NewListenAddr, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, mdns};

use crate::identity::node;
use crate::{Interfaces, address};
use roundtable_core::id::NodeId;

/// Time between two questions by multicast. By default, libp2p asks again only after five minutes, once any node has
/// answered.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

/// Discovery by IPv4, for a node that is about to listen.
pub(crate) fn by_ipv4(us: PeerId) -> io::Result<mdns::tokio::Behaviour> {
    mdns::tokio::Behaviour::new(mdns::Config::default(), us)
}

/// Discovery by IPv6, for a node that already listens on these addresses.
pub(crate) fn by_ipv6<'a>(
    us: PeerId,
    listeners: impl Iterator<Item = &'a Multiaddr>,
) -> io::Result<mdns::tokio::Behaviour> {
    let config = mdns::Config { enable_ipv6: true, ..mdns::Config::default() };
    let mut discovery = mdns::tokio::Behaviour::new(config, us)?;
    // It announces only the addresses of which it has heard.
    for addr in listeners {
        discovery.on_swarm_event(FromSwarm::NewListenAddr(NewListenAddr {
            listener_id: ListenerId::next(),
            addr,
        }));
    }
    Ok(discovery)
}

/// The addresses of nodes on the local network, as multicast DNS finds them. Doesn't end.
///
/// # Errors
/// If the system reports no network interfaces.
pub fn nearby() -> io::Result<BoxStream<'static, String>> {
    Ok(discovered(ASK_INTERVAL)?.map(|(_, address)| address).boxed())
}

/// As [`nearby`], with the id that each claims. It also hears the answers to the questions of others.
#[doc(hidden)]
pub fn discovered(query_interval: Duration) -> io::Result<BoxStream<'static, (Option<NodeId>, String)>> {
    let by =
        |enable_ipv6| discovered_by(mdns::Config { query_interval, enable_ipv6, ..mdns::Config::default() });
    // An address of IPv4 may come later.
    let by_ipv4 = by(false)?;
    Ok(if Interfaces::read().is_ipv6_only() { stream::select(by_ipv4, by(true)?).boxed() } else { by_ipv4 })
}

fn discovered_by(config: mdns::Config) -> io::Result<BoxStream<'static, (Option<NodeId>, String)>> {
    let us = Keypair::generate_ed25519().public().to_peer_id();
    let discovery = mdns::tokio::Behaviour::new(config, us)?;
    // It only listens, so it announces nothing.
    let nowhere = DummyTransport::<(PeerId, StreamMuxerBox)>::new().boxed();
    let swarm = Swarm::new(nowhere, discovery, us, libp2p::swarm::Config::with_tokio_executor());
    let found = swarm.filter_map(async |event| match event {
        SwarmEvent::Behaviour(mdns::Event::Discovered(found)) => Some(stream::iter(found)),
        _ => None,
    });
    Ok(found
        .flatten()
        .map(|(peer, address)| (node(peer).ok(), address::without_peer(&address).to_string()))
        .boxed())
}
