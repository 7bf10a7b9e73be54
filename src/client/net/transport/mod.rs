//! TCP connections under libp2p: dials, arrivals, substreams, and why a connection failed.

pub(super) mod arrivals;
pub(super) mod behaviour;
pub(super) mod cause;
pub(super) mod guest;
pub(super) mod names;
#[doc(hidden)]
pub mod protocol_6;
