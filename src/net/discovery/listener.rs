//! Opens sockets that receive the same datagrams as libp2p's multicast DNS. They detect what libp2p doesn't report:
//! another process with this node's id, a datagram that is too long, and whether multicast works at all.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use futures::StreamExt as _;
use if_watch::IfEvent;
use if_watch::tokio::IfWatcher;
use libp2p::mdns::{IPV4_MDNS_MULTICAST_ADDRESS, IPV6_MDNS_MULTICAST_ADDRESS};
use socket2::{Domain, Socket, Type};
use tokio::net::UdpSocket;

use super::mdns::PORT;
use crate::os;

/// The most bytes that are read of a datagram. libp2p has the same limit.
pub(super) const MAX_DATAGRAM_BYTES: usize = 4096;

/// A socket that receives multicast DNS over IPv4, on the interfaces with these addresses.
pub(super) fn by_ipv4(addresses: impl IntoIterator<Item = Ipv4Addr>) -> io::Result<UdpSocket> {
    let socket = bound(Ipv4Addr::UNSPECIFIED.into())?;
    addresses.into_iter().for_each(|address| join(&socket, address));
    Ok(socket)
}

/// Joins the group of multicast DNS on the interface with this address.
fn join(socket: &UdpSocket, address: Ipv4Addr) {
    // Linux lets a socket join on only 20 interfaces. An error does no harm: it also gets what libp2p's sockets have
    // joined.
    drop(socket.join_multicast_v4(IPV4_MDNS_MULTICAST_ADDRESS, address));
}

/// A socket that receives multicast DNS over IPv6.
pub(super) fn by_ipv6() -> io::Result<UdpSocket> {
    let socket = bound(Ipv6Addr::UNSPECIFIED.into())?;
    socket.join_multicast_v6(&IPV6_MDNS_MULTICAST_ADDRESS, 0)?;
    Ok(socket)
}

/// A socket that shares the port with those of libp2p.
fn bound(ip: IpAddr) -> io::Result<UdpSocket> {
    let address = SocketAddr::new(ip, PORT);
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
    os::share_port(&socket)?;
    socket.set_nonblocking(true)?;
    if ip.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.bind(&address.into())?;
    UdpSocket::from_std(socket.into())
}

/// Waits until the system reports a datagram as too long, on any present or later interface. Windows does that, and
/// libp2p then permanently stops its discovery on that interface.
pub(super) async fn long_datagram(also_by_ipv6: bool) -> io::Result<()> {
    let ipv4 = by_ipv4([])?;
    let mut interfaces = IfWatcher::new()?;
    let ipv6 = also_by_ipv6.then(by_ipv6).and_then(Result::ok);
    let mut datagrams = [[0; MAX_DATAGRAM_BYTES]; 2];
    let [of_ipv4, of_ipv6] = &mut datagrams;
    loop {
        let received = tokio::select! {
            biased;
            Some(change) = interfaces.next() => {
                if let IfEvent::Up(network) = change? && let IpAddr::V4(address) = network.addr() {
                    join(&ipv4, address);
                }
                continue;
            }
            received = ipv4.recv_from(of_ipv4) => received,
            Some(received) = async { Some(ipv6.as_ref()?.recv_from(of_ipv6).await) } => received,
        };
        if let Err(error) = received {
            return if os::is_too_long(&error) { Ok(()) } else { Err(error) };
        }
    }
}

/// Checks that multicast works on the interface with this address: sends a query as libp2p does, and waits until it
/// loops back.
///
/// # Errors
/// If a socket can't be opened, or can't send or receive.
pub async fn hear_own(question: &[u8], address: Ipv4Addr) -> io::Result<()> {
    let receiver = by_ipv4([])?;
    receiver.join_multicast_v4(IPV4_MDNS_MULTICAST_ADDRESS, address)?;
    let sender = UdpSocket::bind((address, 0)).await?;
    sender.send_to(question, (IPV4_MDNS_MULTICAST_ADDRESS, PORT)).await?;
    let mut datagram = vec![0; MAX_DATAGRAM_BYTES];
    loop {
        match receiver.recv(&mut datagram).await {
            Ok(length) if datagram[..length] == *question => return Ok(()),
            Err(error) if !os::is_too_long(&error) => return Err(error),
            _ => {}
        }
    }
}
