//! How nodes find each other, and when they dial what they have found.
//!
//! - `mdns` finds the nodes of the local network by multicast DNS. `instance` runs libp2p's implementation of it,
//!   `listener` has sockets that receive the same datagrams, and `claims` searches the datagrams for a second process
//!   with this node's id.
//! - `rendezvous` finds the nodes of this machine, through files in a runtime directory.
//! - `address_book` keeps each address that was found or given, and says when to dial it. `given` and `redial` report
//!   what its dials have found.
//! - `announce` chooses the addresses that this node tells others.

pub(crate) mod address_book;
pub(crate) mod announce;
pub(crate) mod claims;
mod given;
pub(crate) mod instance;
pub(crate) mod listener;
pub(crate) mod mdns;
mod redial;
pub mod rendezvous;
