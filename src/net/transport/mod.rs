//! TCP connections under libp2p: dials, arrivals, substreams, and why a connection failed.

pub(crate) mod arrivals;
pub(crate) mod behaviour;
pub(crate) mod cause;
pub(crate) mod guest;
pub(crate) mod names;
pub(crate) mod noise;
#[doc(hidden)]
pub mod older;
pub(crate) mod wildcard;
