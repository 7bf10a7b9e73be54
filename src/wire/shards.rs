//! Requests to the owners of an application's shards. A node queues them in memory, outside its protocol task.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundtable_core::codec::at_most;

/// Maximum number of calls in a [`ShardResponse::Calls`], and of results in a [`ShardMessage::Answer`].
pub const MAX_SHARD_CALLS: usize = 256;

/// A request about the queue of one member of a pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardMessage {
    /// Queue a call, and wait for its result. Answered by [`ShardResponse::Ended`].
    Call {
        /// The public number of the member: a hash of its secret.
        member: u128,
        /// The call.
        call: ShardCall,
    },
    /// Take the queued calls; if there are none, wait for one. Answered by [`ShardResponse::Calls`].
    Fetch {
        /// Only the member knows it. The node creates its queue, and removes it when nobody has fetched for a while.
        secret: u128,
        /// Timeout in milliseconds, at most [`MAX_WAIT_MS`](super::MAX_WAIT_MS). Then the answer has no call.
        timeout_ms: u32,
    },
    /// Pass results on to their callers. Answered by [`ShardResponse::Done`].
    Answer {
        /// As in [`ShardMessage::Fetch`].
        secret: u128,
        /// By the ids of their calls. At most [`MAX_SHARD_CALLS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_SHARD_CALLS>")]
        results: Vec<(u64, CallResult)>,
    },
    /// Refuse all calls that were not fetched, and all later ones. Answered by [`ShardResponse::Done`].
    Close {
        /// As in [`ShardMessage::Fetch`].
        secret: u128,
    },
}

/// One attempt of a request to the owner of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardCall {
    /// Random, and new for each attempt.
    pub id: u64,
    /// The fencing token of the owner that the caller saw.
    pub token: u64,
    /// The owner must not begin to handle the call later than this, in milliseconds. It counts from the arrival at the
    /// node of the [`ShardMessage::Call`] or, in a [`ShardResponse::Calls`], of the [`ShardMessage::Fetch`].
    pub timeout_ms: u32,
    /// The key that selects the shard.
    pub key: Bytes,
    /// What the application sends.
    pub body: Bytes,
}

/// How a [`ShardCall`] has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallResult {
    /// The application's answer.
    Answered(Bytes),
    /// The member is gone, or doesn't own the shard with this token. Not handled.
    NotOwner,
    /// A queue was full, or the call waited in it for too long. Not handled.
    Busy,
    /// The call is not of the form that the owner takes, for this reason. Not handled.
    Invalid(String),
    /// There is no answer, for this reason. The call may have been handled.
    Unanswered(String),
}

/// The answer to a [`ShardMessage`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardResponse {
    /// The result of the call.
    Ended(CallResult),
    /// In the order of their arrival. At most [`MAX_SHARD_CALLS`].
    Calls(#[serde(deserialize_with = "at_most::<_, _, MAX_SHARD_CALLS>")] Vec<ShardCall>),
    /// The node has done what was asked.
    Done,
}
