//! Multicast DNS: finds the nodes of the local network. Every libp2p process answers, so authentication decides who is
//! ours.

use std::io;
use std::net::{IpAddr, Ipv6Addr, UdpSocket};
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
use tokio::time::Instant;

use super::book::Company;
use crate::identity::node;
use crate::{Interfaces, address};
use roundtable_core::id::NodeId;

/// Time between two questions by multicast. By default, libp2p asks again only after five minutes, once any node has
/// answered.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

/// libp2p's question: a header that counts one question, then the name `_p2p._udp.local`, type PTR and class IN.
const QUESTION: &[u8] = b"\0\0\0\0\0\x01\0\0\0\0\0\0\x04_p2p\x04_udp\x05local\0\0\x0c\0\x01";
const PORT: u16 = 5353;
/// A node that has been alone for a time `t` asks every `t / 4`, within these bounds.
const MIN_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// Every stranger answers each question, so a crowded network gets fewer of them.
const PAUSE_PER_STRANGER: Duration = Duration::from_millis(200);

/// When a node asks again. Wi-Fi loses multicast, and libp2p falls silent once any process has answered. So a node goes
/// on asking while it misses a member, or has too few to survive a failure.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    misses_member: bool,
    /// Since when the node has been short of members, and when it asks next.
    schedule: Option<(Instant, Instant)>,
}

impl Questions {
    /// Whether to ask now.
    pub(crate) fn is_due(&mut self, company: Company, now: Instant) -> bool {
        let Company { linked, strangers, misses_member } = company;
        if std::mem::replace(&mut self.misses_member, misses_member) != misses_member {
            self.schedule = None;
        }
        if linked >= 2 && !misses_member {
            self.schedule = None;
            return false;
        }
        // The linked members ask too, and all hear every answer.
        let askers = u32::try_from(linked + 1).unwrap_or(u32::MAX);
        let least =
            (PAUSE_PER_STRANGER * u32::try_from(strangers).unwrap_or(u32::MAX)).clamp(MIN_PAUSE, MAX_PAUSE);
        let next = |since| now + (now.duration_since(since) / 4).clamp(least, MAX_PAUSE) * askers;
        let (since, at) = self.schedule.unwrap_or((now, next(now)));
        self.schedule = Some((since, if at <= now { next(since) } else { at.min(next(since)) }));
        at <= now
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.schedule.map(|(_, at)| at)
    }
}

/// Asks on each interface. The answers come by multicast, so libp2p's discovery hears them.
pub(crate) fn ask(also_by_ipv6: bool) {
    for from in Interfaces::read().ipv4().chain(also_by_ipv6.then_some(Ipv6Addr::UNSPECIFIED.into())) {
        let group: IpAddr = match from {
            IpAddr::V4(_) => mdns::IPV4_MDNS_MULTICAST_ADDRESS.into(),
            IpAddr::V6(_) => mdns::IPV6_MDNS_MULTICAST_ADDRESS.into(),
        };
        // An interface may be down or lack multicast. That is like a lost question, and `doctor` reports it.
        drop(UdpSocket::bind((from, 0)).and_then(|socket| {
            socket.set_nonblocking(true)?;
            socket.send_to(QUESTION, (group, PORT))
        }));
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_asks_ever_more_rarely_while_it_is_short_of_members() {
        let (mut questions, mut now) = (Questions::default(), Instant::now());
        let mut asked = |linked, misses_member, seconds: u32| {
            let ticks = (0..seconds * 10).filter(|_| {
                now += Duration::from_millis(100);
                questions.is_due(Company { linked, strangers: 0, misses_member }, now)
            });
            ticks.count()
        };
        assert_eq!(asked(0, false, 2), 3);
        assert!((120..150).contains(&asked(0, false, 3600)));
        assert_eq!(asked(2, false, 3600), 0);
        assert_eq!(asked(14, true, 10), 1);
        assert!(asked(0, true, 4) > 0, "it has lost the others, too");
    }
}
