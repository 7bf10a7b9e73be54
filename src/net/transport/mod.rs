//! TCP connections under libp2p: dials, arrivals, substreams, and why a connection failed.

pub(crate) mod arrivals;
pub(crate) mod behaviour;
pub(crate) mod cause;
pub(crate) mod guest;
mod large_io;
pub(crate) mod names;
pub(crate) mod noise;
pub(crate) mod wildcard;

use std::time::Duration;

/// Time limit for the connection of a dial, before its handshake.
pub(crate) const DIAL_LIMIT: Duration = Duration::from_secs(2);
