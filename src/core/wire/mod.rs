//! The messages between nodes, their encoding, and the interface to the network.
//!
//! *Requests* have a response ([`Rpc`]); *messages* are one-way and may be lost. The modules above this one do no I/O:
//! `net` transports the encoded bytes, and the simulator passes the values.

mod access;
mod asks;
mod blocks;
mod channels;
mod commands;
#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod growth;
mod invite;
mod message;
mod node_end;
#[cfg(test)]
pub(crate) mod recorded;
mod shards;
mod work;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

pub use crate::batch::table::{Keying, Tally};
pub use crate::codec::{DecodeError, MAX_MESSAGE_BYTES, decode, encode};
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
    Checksums, Consistency, Hello, MAX_GLANCED, MAX_NOTICES, MAX_PIECE_BYTES, MAX_RENEWALS, MAX_WAIT_MS,
    Message, PROTOCOL_VERSION, Recipient, Refusal, Renewal, Renewed, Request, Response, SwarmState,
    TransactionNotice,
};
// A glob, so that only one list names each request.
pub use asks::*;
pub use commands::{CommandCall, CommandEnd, OfferedCommand};
pub use node_end::NodeEnd;
pub use shards::{CallResult, MAX_SHARD_CALLS, ShardCall, ShardMessage, ShardResponse};
pub use work::{
    Callers, Capacity, Cut, Destination, InputRef, MAX_BLOCK_SAMPLES, MAX_LISTED_OFFERS, MAX_PART_BYTES,
    MAX_RANGES, MAX_RUNS, MAX_TASK_BLOCKS, MAX_TASK_FAILURES, MAX_TOLD_KEY_BYTES, MAX_TOLD_RANGE_BYTES,
    MapInput, ProgramCall, ProgramRef, RANGE_BLOCKS, RunRef, Site, Slice, WorkError, WorkRequest,
    WorkResponse,
};

use crate::access::AccessList;
use crate::id::NodeId;

/// Sends a request to a node and returns its response. This is a client's whole interface to the network.
///
/// Use it as a bound. The methods that take the types of the wire are hidden.
pub trait Rpc: Clone + Send + Sync + 'static {
    /// Sends a request to `to` and waits at most `timeout` for the response.
    ///
    /// # Errors
    /// [`RpcError::NotSent`]: the request was not sent, so it was not applied. [`RpcError::Lost`]: it was sent, but
    /// there was no response; it may have been applied.
    #[doc(hidden)]
    fn call(
        &self,
        to: NodeId,
        request: Request,
        timeout: Duration,
    ) -> impl Future<Output = Result<Response, RpcError>> + Send;

    /// As [`call`](Self::call), but tells a node that hangs from a link that is slow. It waits beyond
    /// `soft_timeout` while a large request or response is on its way, but at most for `limit`.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    #[doc(hidden)]
    fn call_with_soft_timeout(
        &self,
        to: NodeId,
        request: Request,
        soft_timeout: Duration,
        limit: Duration,
    ) -> impl Future<Output = Result<Response, RpcError>> + Send {
        self.call(to, request, soft_timeout.min(limit))
    }

    /// The nodes with a link, including this node itself if it is one.
    fn linked(&self) -> Vec<NodeId>;

    /// Whether `node` has a link.
    fn is_linked(&self, node: NodeId) -> bool {
        self.linked().contains(&node)
    }

    /// The local node, if the caller is a member: requests go to its swarm. `None` for a client. This is not the home
    /// of a transaction.
    fn home(&self) -> Option<NodeId> {
        None
    }

    /// Who may use the swarm, if the calling node is a member and the swarm has a secret.
    #[doc(hidden)]
    fn access(&self) -> Option<watch::Receiver<Arc<AccessList>>> {
        None
    }

    /// The end of the calling node, if the caller is a member.
    #[doc(hidden)]
    fn node_end(&self) -> Option<NodeEnd> {
        None
    }

    /// Whether the swarm has refused the caller because its ticket was revoked.
    fn is_revoked(&self) -> bool {
        false
    }

    /// The runtime on which the network's own tasks run. A client runs its background tasks there.
    #[doc(hidden)]
    fn runtime(&self) -> Option<tokio::runtime::Handle> {
        None
    }

    /// Starts connecting to `node` at `addresses` and returns at once. Retries for a while.
    fn request_link(&self, node: NodeId, addresses: &[String]);

    /// As [`request_link`](Self::request_link), but with a new dial, whatever has failed before.
    #[doc(hidden)]
    fn redial(&self, node: NodeId, addresses: &[String]) {
        self.request_link(node, addresses);
    }

    /// What has come of the last [`redial`](Self::redial) of `node`.
    #[doc(hidden)]
    fn redial_state(&self, node: NodeId) -> RedialState {
        if self.is_linked(node) { RedialState::Answered } else { RedialState::Unanswered }
    }
}

/// What the dials of a node have found since [`Rpc::redial`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RedialState {
    /// The new dial waits for its turn.
    Queued,
    /// The new dial has begun, and the node has not responded.
    Unanswered,
    /// A process has accepted the connection, and may be the node.
    InHandshake,
    /// The node runs. It may be too busy for a link, or refuse this process.
    Answered,
}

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
}
