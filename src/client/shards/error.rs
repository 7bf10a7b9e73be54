//! Errors of a pool, and whether the failed request may have been handled.

use crate::handle::{Error, Outcome};
use roundtable_ring::MAX_PARTITIONS;

/// How the reason of an unanswered call begins if the function has answered with an error. In that form the error passes
/// nodes of level 4, and their callers show it. So this text never changes.
pub(super) const FAILED: &str = "its owner has answered with an error: ";

/// Why a request to a shard failed, or a process cannot serve a pool. [`ShardError::outcome`] says whether the request may
/// have been handled.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ShardError {
    /// No process has served a pool of this name. Not handled.
    #[error("there is no such pool: check its name, or start a member")]
    NoPool,
    /// Until the deadline, no owner of the shard could be reached. Not handled.
    #[error(
        "not handled: no owner of shard {0} could be reached in time; check that a member runs, and try again"
    )]
    NoOwner(u32),
    /// Until the deadline, the owner was busy with other requests. Not handled.
    #[error("not handled: the owner of shard {0} is busy; try again later")]
    Busy(u32),
    /// The owner is a command of `roundtable shards`. Not handled.
    #[error(
        "not handled: the owner of shard {0} takes no requests; it is a command of `roundtable shards`, or its nodes \
         need an upgrade"
    )]
    NoRequests(u32),
    /// The request has no JSON, or is not the JSON that the owner takes. Not handled.
    #[error("not handled: {}", .0.replace(char::is_control, " "))]
    Invalid(String),
    /// The request was sent, and there is no answer, for this reason. It may have been handled.
    #[error("unknown: the request may have been handled, but {}", .0.replace(char::is_control, " "))]
    Unanswered(String),
    /// The owner has handled the request, but its answer is not the JSON of the expected type.
    #[error("the request was handled, but the answer is not the JSON of its type: {}", .0.replace(char::is_control, " "))]
    BadAnswer(String),
    /// The owner has answered with [this error](super::ShardRequest::fail). Only the application knows what it has changed.
    #[error("{}", .0.replace(char::is_control, " "))]
    Failed(String),
    /// The function of this shard has sent a request to its own shard, and would wait for itself. Not handled.
    #[error(
        "not handled: the function of shard {0} would wait for itself, because the key is in its own shard; handle it there"
    )]
    OwnShard(u32),
    /// The member has left, but a function has failed or was cancelled meanwhile. What it had not saved is lost.
    #[error("left the pool, but shard {shard} may not be saved: {}", why.replace(char::is_control, " "))]
    #[non_exhaustive]
    NotSaved {
        /// The first shard that has failed.
        shard: u32,
        /// Its error.
        why: String,
    },
    /// The number of shards can't change while the pool has members or owners. Nothing changed.
    #[error(
        "not changed: the pool is in use; stop all its members first, and wait out the lease of any that has crashed"
    )]
    InUse,
    /// The pool has another number of shards than this member has named.
    #[error(
        "not joined: the pool has {pool} shards, not {named}; name that number, or stop all members and run \
         `roundtable shards POOL --set-count {named}`"
    )]
    #[non_exhaustive]
    OtherCount {
        /// The number that the pool has.
        pool: u32,
        /// The number that this member has named.
        named: u32,
    },
    /// The number of shards that was named, or that the pool's key holds, is out of range.
    #[error("a pool has 1 to {MAX_PARTITIONS} shards, not `{}`", .0.escape_debug())]
    BadCount(String),
    /// A request to the swarm failed. Not handled.
    #[error(transparent)]
    Store(#[from] Error),
}

impl ShardError {
    /// As [`Error::is_retryable`].
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Store(error) => error.is_retryable(),
            other => matches!(other, Self::NoOwner(_) | Self::Busy(_)),
        }
    }

    /// Whether the request may have been handled.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Unanswered(_) | Self::BadAnswer(_) | Self::Failed(_) | Self::NotSaved { .. } => {
                Outcome::MayBeApplied
            }
            Self::NoPool
            | Self::NoOwner(_)
            | Self::Busy(_)
            | Self::NoRequests(_)
            | Self::Invalid(_)
            | Self::OtherCount { .. }
            | Self::BadCount(_)
            | Self::OwnShard(_)
            | Self::InUse
            | Self::Store(_) => Outcome::NotApplied,
        }
    }
}

/// Whether waiting cannot mend this error, as with a revoked ticket.
pub(super) fn is_final(error: &Error) -> bool {
    matches!(error, Error::Denied(_) | Error::Revoked | Error::Closed | Error::Limit(_) | Error::Refused(_))
}
