//! What the network tells its owner: arriving requests and messages, changes of links, and events for the user.

use std::time::Duration;

use bytes::Bytes;

use crate::{Responder, Role, Unhandled};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_wire::SwarmConflict;

/// Handles links, requests and messages. The link's tasks call it: it must return soon and must not block.
pub trait Inbound: Send + Sync + 'static {
    /// A link is up. Its requests and messages arrive after this returns.
    fn link_up(&self, link: &LinkInfo);
    /// The link with `node` is down, for this reason. Its pending calls have failed, and nothing more arrives from it.
    fn link_down(&self, node: NodeId, reason: &str);
    /// A request. Respond through `respond`, now or later.
    fn request(&self, from: NodeId, body: Bytes, respond: Responder, unhandled: Unhandled);
    /// A one-way message.
    fn message(&self, from: NodeId, body: Bytes, unhandled: Unhandled);
    /// Whether this process restores a backup, and takes no link until that is complete.
    fn is_restoring(&self) -> bool {
        false
    }
    /// Whether this process has given way to another one with its id, and so takes no link with a member.
    fn has_given_way(&self) -> bool {
        false
    }
}

/// A snapshot of a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkInfo {
    /// The other end.
    pub node: NodeId,
    /// Whether the other end is a member.
    pub role: Role,
    /// The address that we dialled, or from which the other end dialled.
    pub address: String,
    /// Whether the other end dialled.
    pub inbound: bool,
    /// How long the link has been up.
    pub age: Duration,
    /// The highest level that both ends know.
    pub level: Level,
}

/// An event to report to the user.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum NetEvent {
    /// An address given to [`Net::dial`](crate::Net::dial) belongs to this node, which is linked now.
    Reached {
        /// The address.
        address: String,
        /// The node that answers there.
        node: NodeId,
    },
    /// An address given to [`Net::dial`](crate::Net::dial) could not be reached. Reported once per address and reason; dialling
    /// continues.
    DialFailed {
        /// The address.
        address: String,
        /// The reason, in words for users.
        reason: String,
    },
    /// Multicast DNS has found a node that accepts no connection. Reported once, for a few nodes; dialling continues.
    Unreached {
        /// One of its addresses.
        address: String,
        /// The reason, in words for users.
        reason: String,
    },
    /// A node accepted a connection, and the handshake has begun. A link, [`Busy`](Self::Busy) or
    /// [`NotLinked`](Self::NotLinked) follows. Not reported for nodes that are known only by an address.
    Answered {
        /// The node.
        node: NodeId,
    },
    /// A dial of this node ended without a link. Dialling continues.
    NotLinked {
        /// The node.
        node: NodeId,
    },
    /// A node answered at this address, but there is no link: it has too many, or is too busy to finish. Reported each
    /// time; dialling continues.
    Busy {
        /// The node.
        node: NodeId,
        /// The address.
        address: String,
        /// The reason, in words for users.
        reason: String,
        /// Whether it has proved that it knows the swarm's name and secret.
        is_proven: bool,
    },
    /// A process that doesn't belong to the swarm was refused, or refused us. Reported once per address and reason.
    Refused {
        /// The address.
        address: String,
        /// The reason, in words for users.
        reason: String,
    },
    /// A member says that this node was expelled.
    Expelled,
    /// A connection was refused because of a rival: a swarm with a newer secret, or a twin. Reported each time.
    Rival {
        /// The other end of the connection.
        peer: NodeId,
        /// That swarm or twin.
        rival: SwarmConflict,
    },
    /// This process can now be reached at this address too.
    NewListenAddress(String),
    /// This process can no longer be reached at this address.
    ListenAddressGone(String),
    /// The order of [`Net::listen_addresses`](crate::Net::listen_addresses) may have changed.
    AddressesRanked,
    /// A kept node is linked from a host that it doesn't announce, and its addresses lead elsewhere. Reported once.
    Unannounced {
        /// The node.
        node: NodeId,
        /// The IP address of its end of the link.
        host: String,
    },
    /// The link with a member has come back over another network than before, and stays there until it breaks.
    LinkMoved {
        /// The member.
        node: NodeId,
        /// The address of its end of the link.
        host: std::net::IpAddr,
        /// The address of its end of the link before.
        before: std::net::IpAddr,
    },
    /// A dial of this node failed, and its machine said that no process listens on the port. Reported each time.
    PortClosed {
        /// The node.
        node: NodeId,
    },
    /// An address given to [`Net::dial`](crate::Net::dial) leads to this process, and is not dialled again.
    ReachedItself,
}
