//! How nodes find each other: by `mdns` on a local network, and by `rendezvous` on one machine. The `book` keeps every
//! address that was found or given, and says when to dial it.

pub(crate) mod announce;
pub(crate) mod book;
pub(crate) mod claims;
mod given;
pub(crate) mod instance;
pub(crate) mod listener;
pub(crate) mod mdns;
mod redial;
pub mod rendezvous;
