//! How nodes find each other: by `mdns` on a local network, and by `rendezvous` on one machine. The `book` keeps every
//! address that was found or given, and says when to dial it.

pub(super) mod announce;
pub(super) mod book;
pub(super) mod mdns;
mod places;
#[doc(hidden)]
pub mod rendezvous;
