//! The network interfaces of this machine, and what follows from them for addresses.
//!
//! **Problem.** A machine has many addresses, and some exist on every machine: loopback, and those of container bridges.
//! Elsewhere they lead to another node, or nowhere.
//!
//! **Method.** A node [ranks](Interfaces::rank) its addresses by their use, and a dialler tries those that lead to its
//! own machine [last](Interfaces::waves). Only [`Interfaces::read`], [`Interfaces::lacking`] and
//! [`assignments`] do I/O.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use if_addrs::IfAddr;
use libp2p::Multiaddr;

use super::address::{ip_of, parse, parse_listen, port_of};
use super::os::{Routes, is_bridge};

/// The addresses of this machine.
#[derive(Debug, Default)]
pub struct Interfaces(Vec<Interface>);

/// One address of an interface.
#[derive(Debug, Clone, Copy)]
struct Interface {
    ip: IpAddr,
    prefix_bits: u8,
    kind: InterfaceKind,
}

/// Where an interface leads, the most useful first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum InterfaceKind {
    /// It has the default route.
    Default,
    Network,
    /// A VPN.
    Tunnel,
    /// To the containers or virtual machines of this machine.
    Bridge,
    LinkLocal,
    Loopback,
}

/// An address of this machine, and its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Assignment {
    pub(crate) ip: IpAddr,
    pub(crate) interface: Option<u32>,
    pub(crate) prefix_bits: u8,
}

/// Asks the system for all addresses, except the link-local ones of IPv6: to dial those takes the name of an interface,
/// which a multiaddress doesn't have.
pub(crate) fn assignments() -> io::Result<BTreeSet<Assignment>> {
    let all = if_addrs::get_if_addrs()?.into_iter().filter(|it| it.ip().is_ipv4() || !it.is_link_local());
    Ok(all
        .map(|it| Assignment { ip: it.ip(), interface: it.index, prefix_bits: prefix_bits(&it.addr) })
        .collect())
}

fn prefix_bits(address: &IfAddr) -> u8 {
    match address {
        IfAddr::V4(address) => address.prefixlen,
        IfAddr::V6(address) => address.prefixlen,
    }
}

impl Interface {
    fn contains(&self, ip: IpAddr) -> bool {
        let common_bits = match (self.ip, ip) {
            (IpAddr::V4(ours), IpAddr::V4(ip)) => (ours.to_bits() ^ ip.to_bits()).leading_zeros(),
            (IpAddr::V6(ours), IpAddr::V6(ip)) => (ours.to_bits() ^ ip.to_bits()).leading_zeros(),
            _ => return false,
        };
        common_bits >= u32::from(self.prefix_bits)
    }
}

impl Interfaces {
    /// Asks the system. If it doesn't tell, only loopback is known.
    pub fn read() -> Self {
        let routes = Routes::read();
        let interfaces = if_addrs::get_if_addrs().unwrap_or_default().into_iter().map(|interface| {
            let name = interface.name.as_str();
            let kind = match () {
                () if interface.is_loopback() => InterfaceKind::Loopback,
                () if interface.is_link_local() => InterfaceKind::LinkLocal,
                () if interface.is_p2p => InterfaceKind::Tunnel,
                () if routes.is_default(name) => InterfaceKind::Default,
                () if is_bridge(name) => InterfaceKind::Bridge,
                () => InterfaceKind::Network,
            };
            Interface { ip: interface.ip(), prefix_bits: prefix_bits(&interface.addr), kind }
        });
        Self(interfaces.collect())
    }

    /// The first of these listen addresses that this machine doesn't have now.
    pub fn lacking(listen: &[String]) -> Option<IpAddr> {
        let mut ips = listen.iter().filter_map(|text| Some(parse_listen(text).ok()?.0));
        ips.find(|ip| {
            UdpSocket::bind((*ip, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
        })
    }

    fn kind(&self, ip: IpAddr) -> Option<InterfaceKind> {
        let known = self.0.iter().find(|interface| interface.ip == ip).map(|interface| interface.kind);
        ip.is_loopback().then_some(InterfaceKind::Loopback).or(known)
    }

    /// Whether an address leads to this machine.
    pub(crate) fn is_own(&self, address: &Multiaddr) -> bool {
        ip_of(address).and_then(|ip| self.kind(ip)).is_some()
    }

    /// Whether an address leads to this machine or to one of its containers, though its owner may be elsewhere.
    pub fn is_inward(&self, address: &str) -> bool {
        let Some(ip) = parse(address).ok().and_then(|address| ip_of(&address)) else { return false };
        self.kind(ip).is_some()
            || self.0.iter().any(|ours| ours.kind == InterfaceKind::Bridge && ours.contains(ip))
    }

    /// The IPv4 addresses without loopback, and whether each is the first of its kind.
    pub(crate) fn ipv4(&self) -> impl Iterator<Item = (Ipv4Addr, bool)> {
        let mut kinds = BTreeSet::new();
        self.0.iter().filter_map(move |interface| match interface.ip {
            IpAddr::V4(ip) if !ip.is_loopback() => Some((ip, kinds.insert(interface.kind))),
            _ => None,
        })
    }

    /// Whether two addresses of another machine are on different networks. IPv4 and IPv6 may share a cable, and all
    /// addresses of this machine are equally near.
    pub(crate) fn are_on_two_networks(&self, one: IpAddr, other: IpAddr) -> bool {
        one.is_ipv4() == other.is_ipv4()
            && [one, other].into_iter().all(|ip| self.kind(ip).is_none())
            && !self.0.iter().any(|ours| ours.contains(one) && ours.contains(other))
    }

    /// Whether IPv6 leads to other machines, and IPv4 doesn't.
    pub fn is_ipv6_only(&self) -> bool {
        let mut outward =
            self.0.iter().filter(|interface| interface.kind <= InterfaceKind::Network).peekable();
        outward.peek().is_some() && outward.all(|interface| interface.ip.is_ipv6())
    }

    /// Sorts addresses of this machine, the best first. `used` has the addresses through which links with other
    /// machines go. If an address moves from another interface to a bridge, it ranks lower, but the node keeps using
    /// it.
    pub(crate) fn rank(&self, addresses: &mut [Multiaddr], used: &BTreeSet<IpAddr>) {
        addresses.sort_by_key(|address| {
            let ip = ip_of(address);
            let kind = ip.and_then(|ip| self.kind(ip)).unwrap_or(InterfaceKind::Network);
            // A link with a container of this machine says nothing about other machines.
            let is_used = kind != InterfaceKind::Bridge && ip.is_some_and(|ip| used.contains(&ip));
            (!is_used, kind, ip.is_some_and(|ip| ip.is_ipv6()))
        });
    }

    /// Divides the addresses of another node: those to dial first, and those of this machine, to dial if the others
    /// fail. One for each port is enough of these.
    pub(crate) fn waves(&self, addresses: Vec<Multiaddr>) -> (Vec<Multiaddr>, Vec<Multiaddr>) {
        let (mut own, foreign): (Vec<_>, Vec<_>) = addresses.into_iter().partition(|it| self.is_own(it));
        let mut ports = BTreeSet::new();
        own.retain(|address| ports.insert(port_of(address)));
        (foreign, own)
    }

    /// The addresses of a ticket without those that a bridge of this machine has too, unless there are no others. A
    /// ticket doesn't say which node should answer, so the node of another swarm here would count.
    pub fn worth_dialling(&self, mut addresses: Vec<String>) -> Vec<String> {
        let is_bridge = |address: &String| {
            parse(address).ok().and_then(|address| self.kind(ip_of(&address)?)) == Some(InterfaceKind::Bridge)
        };
        if !addresses.iter().all(is_bridge) {
            addresses.retain(|address| !is_bridge(address));
        }
        addresses
    }

    /// Whether a node that is linked from the address `seen` announces only addresses that lead elsewhere from here.
    pub(crate) fn mislead(&self, announced: &[Multiaddr], seen: IpAddr) -> bool {
        let leads_elsewhere = |ip: IpAddr| {
            let is_other_network = |ours: &Interface| ours.contains(ip) && !ours.contains(seen);
            self.kind(ip).is_some() || self.0.iter().any(is_other_network)
        };
        self.kind(seen).is_none()
            && !announced.is_empty()
            && announced.iter().all(|address| ip_of(address).is_some_and(leads_elsewhere))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn machine(interfaces: &[(&str, u8, InterfaceKind)]) -> Interfaces {
        let interface = |&(text, prefix_bits, kind): &_| Interface { ip: ip(text), prefix_bits, kind };
        Interfaces(interfaces.iter().map(interface).collect())
    }

    fn laptop() -> Interfaces {
        machine(&[
            ("10.8.0.2", 24, InterfaceKind::Tunnel),
            ("172.17.0.1", 16, InterfaceKind::Bridge),
            ("192.168.1.7", 24, InterfaceKind::Default),
        ])
    }

    fn addresses(texts: &str) -> Vec<Multiaddr> {
        texts.split(' ').map(|text| parse(text).unwrap()).collect()
    }

    #[test]
    fn addresses_are_ranked_by_their_use() {
        let mut ours = addresses("10.8.0.2 127.0.0.1 172.17.0.1 192.168.1.7");
        laptop().rank(&mut ours, &BTreeSet::from([ip("172.17.0.1")]));
        assert_eq!(ours, addresses("192.168.1.7 10.8.0.2 172.17.0.1 127.0.0.1"));
        laptop().rank(&mut ours, &BTreeSet::from([ip("10.8.0.2")]));
        assert_eq!(ours, addresses("10.8.0.2 192.168.1.7 172.17.0.1 127.0.0.1"));
    }

    #[test]
    fn addresses_that_every_machine_has_are_dialled_last() {
        let theirs = addresses("127.0.0.1 172.17.0.1 192.168.1.8 db1 127.0.0.1:7401");
        assert_eq!(
            laptop().waves(theirs),
            (addresses("192.168.1.8 db1"), addresses("127.0.0.1 127.0.0.1:7401"))
        );
        let ticket = |texts: &[&str]| laptop().worth_dialling(texts.iter().map(|&it| it.into()).collect());
        assert_eq!(ticket(&["172.17.0.1", "192.168.1.8"]), ["192.168.1.8"]);
        assert_eq!(ticket(&["172.17.0.1"]), ["172.17.0.1"]);
    }

    #[test]
    fn a_node_behind_a_forwarded_port_is_recognised() {
        for (announced, seen, expected) in [
            ("172.17.0.2 127.0.0.1", "192.168.1.8", true),
            ("192.168.1.8 172.17.0.2 127.0.0.1", "192.168.1.8", false),
            ("db1 172.17.0.2", "192.168.1.8", false),
            ("172.17.0.2 127.0.0.1", "172.17.0.2", false),
            ("127.0.0.1", "127.0.0.1", false),
        ] {
            assert_eq!(laptop().mislead(&addresses(announced), ip(seen)), expected, "{announced}");
        }
    }

    #[test]
    fn a_link_has_moved_only_if_it_comes_back_over_another_network() {
        for (before, now, has_moved) in [
            ("192.168.1.8", "10.8.0.3", true),
            ("10.8.0.3", "192.168.1.8", true),
            ("192.168.1.8", "192.168.1.8", false),
            ("192.168.1.8", "192.168.1.9", false),
            ("192.168.1.8", "fd00::8", false),
            ("127.0.0.1", "192.168.1.7", false),
        ] {
            let mut hosts = crate::link::moves::LastHosts::default();
            let [member, other] = [1, 2].map(|key| roundtable_core::id::NodeId::from_public_key([key; 32]));
            assert_eq!(hosts.note(member, ip(before), laptop), None);
            assert_eq!(hosts.note(other, ip(now), laptop), None);
            assert_eq!(hosts.note(member, ip(now), laptop), has_moved.then(|| ip(before)), "{before}, {now}");
            assert_eq!(hosts.note(member, ip(now), laptop), None);
        }
    }

    #[test]
    fn a_bridge_is_no_ipv4_network() {
        let docker = ("172.17.0.1", 16, InterfaceKind::Bridge);
        assert!(machine(&[docker, ("fd00::1", 64, InterfaceKind::Network)]).is_ipv6_only());
        assert!(!machine(&[docker, ("fe80::1", 64, InterfaceKind::LinkLocal)]).is_ipv6_only());
        assert!(!laptop().is_ipv6_only());
    }

    #[test]
    fn of_many_bridges_one_is_the_first() {
        let mut host = laptop();
        host.0.extend(
            machine(&[("172.18.0.1", 16, InterfaceKind::Bridge), ("fd00::1", 64, InterfaceKind::Network)]).0,
        );
        assert_eq!(host.ipv4().map(|(_, is_first)| is_first).collect::<Vec<_>>(), [true, true, true, false]);
    }
}
