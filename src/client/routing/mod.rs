//! Sends each request to the owner of its key, and repeats it until it has an answer.
//!
//! The `map` says which node leads each partition, the `router` keeps it current, a `call` follows redirects, and the
//! `session` numbers writes, so that a partition applies each once. `send_windows` holds writes back from a busy node.

pub(super) mod any_rpc;
pub(super) mod ask_node;
pub(super) mod burst;
pub(super) mod call;
pub(super) mod driven;
pub(super) mod list;
pub(super) mod map;
pub(super) mod own_swarm;
pub(super) mod renewal_outbox;
mod retries;
mod roll_call;
pub(super) mod router;
pub(super) mod send_windows;
pub(super) mod session;
mod upkeep;
