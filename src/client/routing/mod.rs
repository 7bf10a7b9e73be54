//! Sends each request to the leader of the partition that has its key, and retries until there is a response.
//!
//! A *view* is a node's description of the swarm: its members, and the leader of each partition. Begin with these
//! modules:
//!
//! - `map` finds the partition of a key in a view.
//! - `router` caches the view, and chooses the node for each attempt.
//! - `call` runs one operation: it sends the request, follows redirects, and retries with backoff (`retries`).
//! - `session` gives writes their sequence numbers, so that a partition applies each once.
//!
//! The remaining modules support these four:
//!
//! | modules | job |
//! |---|---|
//! | `ask_node`, `list` | a request to one node; a listing of all partitions |
//! | `send_windows`, `renewal_outbox` | backpressure for writes; one message for many renewals of locks |
//! | `block_traffic` | shares the links among the transfers of datasets |
//! | `upkeep` | keeps the view of an idle client current |
//! | `own_swarm`, `silence_check` | decide whether a client follows another swarm of the same name |
//! | `any_rpc`, `burst`, `driven` | hide the type of the network; make calls cheap and independent in tokio |

pub(super) mod any_rpc;
pub(super) mod ask_node;
pub(super) mod block_traffic;
pub(super) mod burst;
pub(super) mod call;
pub(super) mod driven;
pub(super) mod list;
pub(super) mod map;
pub(crate) mod own_swarm;
pub(super) mod renewal_outbox;
mod retries;
pub(super) mod router;
pub(super) mod send_windows;
pub(super) mod session;
mod silence_check;
mod upkeep;
