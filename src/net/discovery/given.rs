//! Shares the addresses that a user told a node to join with the clients on that node's machine.
//!
//! A member behind NAT announces its private address, while a user gives the public one. A given address may also be
//! one end of a tunnel, so it is not shared beyond this machine: no view and no ticket contains it.

use std::collections::BTreeMap;

use libp2p::Multiaddr;

use super::rendezvous::Registration;
use crate::address::{ip_of, parse, without_peer};
use crate::{Net, NetState};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;

/// Maximum number of given addresses that a node writes to the runtime directory.
const MAX_REGISTERED: usize = 64;
/// The maximum number of addresses, among those given to nodes on this machine, that a client dials for one member.
const MAX_PER_MEMBER: usize = 4;

impl Net {
    /// The given addresses that have led to a member, each with the id of the last member there.
    #[doc(hidden)]
    pub fn reached(&self) -> BTreeMap<String, String> {
        let book = lock(&self.shared.book);
        let reached = book.reached().map(|(at, node)| (without_peer(at).to_string(), node.to_string()));
        reached.take(MAX_REGISTERED).collect()
    }

    /// One of the given addresses, if all of them lead back to this process.
    #[doc(hidden)]
    pub fn only_own_address(&self) -> Option<String> {
        lock(&self.shared.book).only_own_address().map(|address| address.to_string())
    }

    /// From now on, dials each member also where these nodes of this machine have reached it.
    #[doc(hidden)]
    pub fn dial_as(&self, nodes: &[Registration]) {
        *lock(&self.shared.reached_nearby) =
            nodes.iter().flat_map(|node| &node.reached).filter_map(entry).collect();
    }
}

/// Parses one entry of [`Registration::reached`].
fn entry((address, node): (&String, &String)) -> Option<(NodeId, Multiaddr)> {
    Some((node.parse().ok()?, parse(address).ok().filter(|address| ip_of(address).is_some())?))
}

impl NetState {
    /// The addresses at which nodes of this machine have reached `member`.
    pub(crate) fn also_at(&self, member: NodeId) -> Vec<Multiaddr> {
        let reached = lock(&self.reached_nearby);
        let addresses = reached.iter().filter(|(node, _)| *node == member);
        addresses.map(|(_, address)| address.clone()).take(MAX_PER_MEMBER).collect()
    }
}
