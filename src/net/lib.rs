//! The network of Roundtable. It finds other processes with the same swarm name and secret, keeps encrypted *links*
//! with them, and transports requests and messages over those links. Only this crate uses libp2p. It doesn't interpret
//! the bytes, or decide who is a member. Only [`rendezvous`] has a rule about swarms: which node of a machine may
//! create one.
//!
//! Start reading at [`Net`], which dials and sends, and at [`Inbound`], which receives. `discovery` finds the nodes.
//!
//! **Guarantees.** A process has at most one link with a node. For each node, calls of [`Inbound::link_up`] and
//! [`Inbound::link_down`] alternate strictly, and requests and messages arrive only in between. The messages of a link
//! arrive in order, or the link goes down; only entries of Raft's logs may be overtaken (`link::bulk`).
//! A call ends within its timeout: with its response, with
//! [`CallError::NotSent`] (it did not reach a handler) or with [`CallError::Lost`] (it may have). A target of
//! [`keep`](Net::keep) or [`dial`](Net::dial) is dialled whenever it is not linked, without a time limit.
//!
//! **Method.** One task owns libp2p's `Swarm`, and only dials, listens and reports. Each connection has two substreams
//! with their own tasks (`link`), so no data passes through that first task. A connection is accepted in three steps:
//! the Noise handshake over a hash of name and secret (`identity`), a mutual proof (`auth`), and one link per node
//! (`link::registry`). Which node to dial and when is a pure function of time (`discovery::address_book`): libp2p
//! doesn't reconnect by itself.
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable` or `roundtable-client`.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]

mod address;
mod auth;
mod config;
mod date;
mod discovery;
mod error;
mod events;
pub mod future;
mod handle;
mod identity;
mod interfaces;
mod link;
mod node_end;
mod os;
mod rpc;
mod swarm;
pub mod tcp;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod transport;

// A network: how it starts, and what it reports.
pub use config::{NetConfig, PortPolicy, Role};
pub use error::{CallError, NetError, SendError};
pub use events::{Inbound, LinkInfo, NetEvent};
pub use handle::Net;
use handle::NetState;
pub use identity::Identity;

// How a client reaches nodes, whichever network it has.
pub use node_end::NodeEnd;
pub use rpc::{RedialState, Rpc};

// Addresses, and how nodes find each other.
pub use address::{AddressError, DEFAULT_PORT, canonical, has_usual_port, port_in};
pub use discovery::claims::claims_of;
pub use discovery::listener::hear_own;
pub use discovery::mdns::{addresses_with_peer, discovered, nearby};
pub use discovery::rendezvous;
pub use interfaces::Interfaces;
pub use os::{Accounts, hangup, stop_signals};

// Who may connect.
pub use auth::TOO_OLD;
pub use auth::access::SecretSource;
pub use auth::budget::LinkBudget;
pub use auth::refusals::ClientPort;
pub use auth::rejections::Rejections;
pub use auth::ticket::{Ticket, TicketError};
pub use transport::guest::{GuestStream, Guests, visit};

// Links, and why a dial has failed.
pub use link::batching::{Batching, stand_back};
pub use link::spare::UNUSED_AFTER;
pub use link::{Heartbeat, Responder, Unhandled};
pub use transport::cause::{Cause, STRANGER};
pub use transport::names::UnknownHost;
