//! The requests, responses and messages that nodes and clients exchange, and their encoding. This crate does no I/O:
//! `roundtable-net` transports the encoded bytes, and the simulator passes the values.
//!
//! Start reading at [`Request`] and [`Response`]. A request gets a response. A [`Message`] is one-way, and may be lost.
//! `node_calls` has the requests that go to a node rather than to a partition, and `raft` has the messages of
//! replication.
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable`, `roundtable-node` or `roundtable-client`.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]

mod access;
mod blocks;
mod channels;
mod commands;
pub mod conflicts;
#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod growth;
mod invite;
mod message;
mod node_calls;
pub mod overload;
pub mod raft;
#[cfg(test)]
mod recorded;
mod shards;
mod work;

pub use access::{AccessChange, AccessRequest, AccessResponse};
pub use blocks::{
    BlockCopy, BlockRefusal, BlockRequest, BlockResponse, BlockState, MAX_ASKED_BLOCKS, MAX_GIVEN_UP,
    MAX_VERIFIED_BLOCKS,
};
pub use channels::{
    ChannelMessage, ChannelRequest, ChannelResponse, MAX_RECEIVED, MAX_TOPICS, MailboxFetch, Topic, TopicKind,
};
pub use invite::{InvitationState, InvitationView, InviteRequest};
pub use message::{
    Checksums, Consistency, Hello, MAX_BATCH_READS, MAX_NOTICES, MAX_PIECE_BYTES, MAX_RENEWALS, MAX_WAIT_MS,
    Message, PROTOCOL_VERSION, Recipient, Refusal, Renewal, Renewed, Request, Response, SwarmState,
    TransactionNotice,
};
pub use roundtable_compute::table::{Keying, Tally};
pub use roundtable_core::codec::{DecodeError, MAX_MESSAGE_BYTES, decode, encode};
// A glob, so that only one list names each request.
pub use commands::{CommandCall, CommandEnd, OfferedCommand};
pub use node_calls::*;
pub use shards::{CallResult, MAX_SHARD_CALLS, ShardCall, ShardMessage, ShardResponse};
pub use work::{
    Callers, Capacity, Cut, Destination, InputRef, MAX_BLOCK_SAMPLES, MAX_LISTED_OFFERS, MAX_PART_BYTES,
    MAX_RANGES, MAX_RUNS, MAX_TASK_BLOCKS, MAX_TASK_FAILURES, MAX_TOLD_KEY_BYTES, MAX_TOLD_RANGE_BYTES,
    MapInput, ProgramCall, ProgramRef, RANGE_BLOCKS, RunRef, Site, Slice, WorkError, WorkRequest,
    WorkResponse,
};

/// Why there is no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RpcError {
    /// There is no link to the node, or its queue is full. Not applied.
    #[error("not sent: {0}")]
    NotSent(&'static str),
    /// The link broke, or the timeout passed, before the response arrived. May have been applied.
    #[error("no response: {0}")]
    Lost(&'static str),
}

impl RpcError {
    /// The reason in [`Lost`](Self::Lost) if the node itself has dropped the call or closed the link. Unlike silence, that
    /// shows that no response is stuck on its way.
    pub const HUNG_UP: &str = "the node gave no response";
    /// The reason in [`Lost`](Self::Lost) if the link has ended without a goodbye.
    pub const BROKE: &str = "the link broke";
    /// The reason in [`Lost`](Self::Lost) if the link is up, but the time is over.
    pub const TIMED_OUT: &str = "timed out";
    /// The reason in [`NotSent`](Self::NotSent) if the node has too many requests of this link.
    pub const OVERLOADED: &str = "the node is overloaded";
    /// The reason in [`NotSent`](Self::NotSent) if too much waits for the link.
    pub const QUEUE_FULL: &str = "the send queue is full";
}
