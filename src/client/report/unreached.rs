//! Words for a node that multicast DNS has found, and that accepts no connection.

use super::view::plain_address;
use roundtable_net::canonical;

/// What is known of the node at this address.
pub fn text(address: &str, reason: &str) -> String {
    format!("found a node at {} by multicast, but cannot reach it: {reason}", plain_address(address))
}

/// The step that opens the way to an address. From one side, the two firewalls look alike.
pub fn open_port(address: &str) -> String {
    let address = canonical(address).unwrap_or_default();
    let port = address.rsplit('/').next().unwrap_or_default();
    format!("allow TCP port {port} in the firewalls of both machines")
}

/// What a node says, which can't know the swarm of the other one.
pub fn warning(address: &str, reason: &str) -> String {
    format!("{}. If the two machines belong in one swarm, {}.", text(address, reason), open_port(address))
}
