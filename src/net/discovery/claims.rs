//! Finds the addresses that multicast DNS announces for a node's own id. An address that is not the node's own shows
//! that a second process has that id.
//!
//! libp2p hides responses with the node's own id from the node. A second instance of multicast DNS under another id
//! would see them, but would also query and respond on each interface. So one socket only listens, and searches the
//! datagrams for the id.

use std::io;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use libp2p::PeerId;
use tokio::net::UdpSocket;

use super::listener::{self, MAX_DATAGRAM_BYTES};
use crate::{Interfaces, address, os};
use roundtable_core::id::NodeId;

/// The addresses that responses announce for `node`, including its real ones. This sends no query: the node's own
/// discovery does.
///
/// # Errors
/// If the port of multicast DNS can't be opened.
pub fn claims_of(node: NodeId) -> io::Result<BoxStream<'static, String>> {
    let peer = PeerId::from_bytes(&node.to_peer_id_bytes()).map_err(io::Error::other)?;
    let interfaces = Interfaces::read();
    let mut sockets = vec![listener::by_ipv4(interfaces.ipv4().map(|(ip, _)| ip))?];
    sockets.extend(interfaces.is_ipv6_only().then(listener::by_ipv6).transpose()?);
    let overhear = |socket| {
        let datagrams =
            stream::unfold((socket, format!("/p2p/{peer}")), |(socket, end): (UdpSocket, _)| async {
                let mut datagram = Vec::with_capacity(MAX_DATAGRAM_BYTES);
                if socket.recv_buf(&mut datagram).await.is_err_and(|error| !os::is_too_long(&error)) {
                    return None;
                }
                Some((stream::iter(claimed(&datagram, &end)), (socket, end)))
            });
        datagrams.flatten().boxed()
    };
    Ok(stream::select_all(sockets.into_iter().map(overhear)).boxed())
}

/// The addresses for one id in a response. Each is there as text: `dnsaddr=ADDRESS`, and then the `end` with the id.
fn claimed(datagram: &[u8], end: &str) -> Vec<String> {
    let text = String::from_utf8_lossy(datagram);
    let addresses =
        text.split("dnsaddr=").skip(1).filter_map(|rest| address::parse(rest.split_once(end)?.0).ok());
    addresses.filter(|it| address::ip_of(it).is_some()).map(|it| it.to_string()).collect()
}

#[cfg(test)]
#[test]
fn only_ip_addresses_with_the_id_count() {
    let datagram = b"\0\x84\xffdnsaddr=/ip4/10.0.0.1/tcp/7400/p2p/OTHER\xc0\x0cdnsaddr=/ip4/10.0.0.2/tcp/7401/p2p/OURS\xc0\
        dnsaddr=/dns/host/tcp/1/p2p/OURSdnsaddr=\xff/p2p/OURSdnsaddr=";
    assert_eq!(claimed(datagram, "/p2p/OURS"), ["/ip4/10.0.0.2/tcp/7401"]);
}
