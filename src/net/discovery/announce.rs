//! The addresses that a node announces to others: first those that its user gave, then those that it listens on.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::sync::PoisonError;

use libp2p::Multiaddr;

use crate::address::{AddressError, DEFAULT_PORT, ip_of, parse_with_port, port_of, without_peer};
use crate::interfaces::Interfaces;
use crate::{Net, NetEvent, NetState};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;

/// The data that decides which addresses a node announces to other nodes, and in which order.
#[derive(Debug, Default)]
pub(crate) struct Announced {
    /// The addresses that the user has told this node to announce. They come first.
    given: Vec<Multiaddr>,
    /// The node's own IP addresses through which it has had a link with another machine.
    used: BTreeSet<IpAddr>,
}

impl Net {
    /// The multiaddresses on which this process listens, with actual ports. A wildcard is replaced by the addresses of
    /// all interfaces. Those that other machines use come first, and loopback last.
    pub fn listen_addresses(&self) -> Vec<String> {
        let mut listening = self.shared.listening();
        if listening.len() > 1 {
            Interfaces::read().rank(&mut listening, &lock(&self.shared.announced).used);
        }
        listening.iter().map(ToString::to_string).collect()
    }

    /// Whether this is one of the [`listen_addresses`](Self::listen_addresses).
    #[doc(hidden)]
    pub fn listens_at(&self, address: &str) -> bool {
        address.parse().is_ok_and(|address| self.shared.listening().contains(&address))
    }

    /// Sets the addresses at which others reach this process though it doesn't listen there, such as a forwarded port.
    /// One without a port gets the port on which it listens.
    ///
    /// # Errors
    /// If one of them cannot be dialled. Nothing has changed then.
    pub fn announce(&self, addresses: &[String]) -> Result<(), AddressError> {
        let port = self.shared.listening().first().and_then(port_of).unwrap_or(DEFAULT_PORT);
        let given = addresses.iter().map(|text| Ok(without_peer(&parse_with_port(text, port)?)));
        lock(&self.shared.announced).given = given.collect::<Result<_, _>>()?;
        Ok(())
    }

    /// The multiaddresses to tell others: those given to [`announce`](Self::announce), then the
    /// [`listen_addresses`](Self::listen_addresses).
    pub fn announced_addresses(&self) -> Vec<String> {
        let given: Vec<String> = lock(&self.shared.announced).given.iter().map(ToString::to_string).collect();
        let others = self.listen_addresses().into_iter().filter(|address| !given.contains(address));
        given.iter().cloned().chain(others).collect()
    }

    /// Emits [`NetEvent::Unannounced`] if `node` is linked, but the addresses that it has `announced` don't lead to it.
    pub(crate) fn check_announced(&self, node: NodeId, announced: &[Multiaddr]) {
        let seen = self.link(node).and_then(|link| ip_of(&link.address.parse().ok()?));
        if let Some(seen) = seen.filter(|seen| !announced.iter().any(|it| ip_of(it) == Some(*seen)))
            && Interfaces::read().mislead(announced, seen)
        {
            let event = |_, host| NetEvent::Unannounced { node, host };
            self.shared.emit_once(&node.to_string(), &seen.to_string(), event);
        }
    }
}

impl NetState {
    fn listening(&self) -> Vec<Multiaddr> {
        self.listening.read().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    /// Whether an address is of this machine, and has a port on which this process listens.
    pub(crate) fn is_own_port(&self, address: &Multiaddr) -> bool {
        self.listening().iter().any(|ours| port_of(ours) == port_of(address))
            && Interfaces::read().is_own(address)
    }

    /// Notes from which of its own addresses this node reaches a member at the address `to`. That address ranks higher
    /// from now on.
    pub(crate) fn note_route(&self, to: &Multiaddr) {
        let Some(ours) = ip_of(to).and_then(source_towards) else { return };
        let listening: BTreeSet<IpAddr> = self.listening().iter().filter_map(ip_of).collect();
        let mut announced = lock(&self.announced);
        announced.used.retain(|ip| listening.contains(ip));
        if listening.contains(&ours) && announced.used.insert(ours) {
            self.emit(NetEvent::AddressesRanked);
        }
    }
}

/// The source address that the system uses for packets to `ip`. It is read from a connected UDP socket, which sends
/// nothing.
fn source_towards(ip: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((ip, DEFAULT_PORT)).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|ours| *ours != ip && !ours.is_loopback())
}
