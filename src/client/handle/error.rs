//! Errors of the client, and whether the failed operation may have been applied.

use roundtable_core::access::Rights;
use roundtable_core::id::{FencingToken, Version};
use roundtable_state_machine::LimitError;

/// Why an operation failed. [`Error::outcome`] says whether it may have been applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The key is absent. Nothing changed.
    #[error("not found")]
    NotFound,
    /// The key is not at the expected version. Nothing changed.
    #[error("conflict: the key is {}", at(*version))]
    Conflict {
        /// The key's version; `None` if it is absent.
        version: Option<Version>,
    },
    /// The value is not a decimal integer, or the sum does not fit 64 bits. Nothing changed.
    #[error("the value is not an integer, or the sum does not fit 64 bits")]
    NotAnInteger,
    /// The key was written with a higher token, by a later holder of the lock. Nothing changed.
    #[error("fenced: the key was written with the token {current}, of a later holder")]
    Fenced {
        /// The highest token that the key was written with.
        current: FencingToken,
    },
    /// The key does not exist, and its partition no longer knows whether it was deleted by a later holder of the lock.
    /// Acquire the lock again. Nothing changed.
    #[error("the token is too old for a new key: acquire the lock again, for a token of at least {oldest}")]
    TokenTooOld {
        /// The lowest token that can write the key.
        oldest: FencingToken,
    },
    /// Until the deadline, no lock was known to have issued a token as high as this one. Not applied.
    #[error("no lock has issued this token")]
    UnknownToken,
    /// A key or value exceeds its limit. Nothing was sent.
    #[error(transparent)]
    Limit(#[from] LimitError),
    /// The client cannot reach a majority of the key's replicas. Not applied.
    #[error("no quorum: no majority of the key's replicas can be reached")]
    NoQuorum,
    /// The swarm had no room for the request until the deadline: it gets more work than it can do, or the partition's table
    /// of recent writers is full, which the client logs. Not applied.
    #[error("overloaded: the swarm gets more requests than it can take")]
    Overloaded,
    /// Too many of the key's replicas have a disk that is full or hangs, or a data directory that was deleted or moved.
    /// Not applied. Reads still work, and on full disks so do a bounded number of deletions.
    #[error(
        "storage full: too many of the key's replicas have a disk that is full or hangs, or a data directory that \
         was moved (`roundtable members` names them)"
    )]
    StorageFull,
    /// A node with a replica of the key's partition has reached its memory limit. Not applied. Reads, deletes, locks,
    /// and writes that need no more memory still work.
    #[error("memory full: not written")]
    MemoryFull,
    /// Until the deadline, others held the key. Perhaps the partition that decides their transaction has no quorum. Not
    /// applied.
    #[error("conflict: until the deadline, transactions of other clients held the key")]
    Locked,
    /// No node could be asked, or a write waited for a silent node and was never sent. Not applied.
    #[error("unreachable: no node of the swarm answers")]
    Unreachable,
    /// Until the deadline, the swarm was dissolving into another or not yet created. Not applied.
    #[error("the swarm is not ready, or dissolving into another")]
    NotServing,
    /// The client's swarm is gone, and another one answers at its addresses. The client goes on by itself once a backup of
    /// its swarm is restored there. Not applied.
    #[error(
        "another swarm has replaced this client's: restore a backup into it, or restart this program to use it as it is"
    )]
    OtherSwarm,
    /// A write was sent, and no answer came before the deadline: it may have been applied, or may still be.
    #[error("unknown: no answer came in time, the change may have been applied")]
    Unknown,
    /// A read was sent, and no answer came before the deadline.
    #[error("no answer came in time")]
    TimedOut,
    /// The swarm dissolved into another during the read: read again.
    #[error("the swarm dissolved into another during the read")]
    Dissolved,
    /// A node refused the request as invalid. Not applied.
    #[error("refused: {0}")]
    Refused(String),
    /// The client has only these rights. Not applied.
    #[error("not allowed: the ticket has {0}")]
    Denied(Rights),
    /// The client's ticket was revoked, and no node lets it in any more. Not applied.
    #[error("not allowed: the ticket was revoked")]
    Revoked,
    /// A backup or restore has met [`Client::grow`](super::Client::grow); other operations go on by themselves. Not applied.
    #[error("the swarm is splitting its partitions")]
    Split,
    /// The request needs a higher level than the swarm has. Not applied.
    #[doc(hidden)]
    #[error("refused: {}", roundtable_core::level::UNFINISHED)]
    Unfinished,
    /// The lock of a [`Held`](crate::Held) was released or lost, or never had this token. Nothing changed.
    #[error("fenced: the lock is not held with this token")]
    NotHeld,
    /// The client's connection was closed, or its node or Tokio runtime has ended. Not applied.
    #[error(
        "closed: this client's connection or node has ended, or the Tokio runtime that started it; connect again"
    )]
    Closed,
}

/// Whether a failed operation was applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// Nothing changed, and nothing will.
    NotApplied,
    /// It may have been applied, or may still be.
    MayBeApplied,
}

impl Error {
    /// The error of a request that has waited in vain for its swarm to reach the floor.
    pub(crate) fn below_floor() -> Self {
        Self::Refused(roundtable_core::level::BELOW_FLOOR.to_owned())
    }

    /// Whether the swarm could not serve a request that it may serve later.
    #[doc(hidden)]
    pub fn is_outage(&self) -> bool {
        matches!(
            self,
            Self::NoQuorum
                | Self::Overloaded
                | Self::Locked
                | Self::Unreachable
                | Self::NotServing
                | Self::OtherSwarm
                | Self::Unknown
                | Self::TimedOut
        )
    }

    /// Whether the cause may pass by itself.
    pub(crate) fn may_pass(&self) -> bool {
        self.is_outage()
            || matches!(self, Self::StorageFull | Self::MemoryFull | Self::Dissolved | Self::Split)
    }

    /// Whether to repeat the same call after a pause: it was not applied, and its cause may pass. After
    /// [`Outcome::MayBeApplied`], repeat only a call that may happen twice.
    pub fn is_retryable(&self) -> bool {
        self.may_pass() && self.outcome() == Outcome::NotApplied
    }

    /// Whether the failed operation may have been applied.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Unknown => Outcome::MayBeApplied,
            Self::NotFound
            | Self::Conflict { .. }
            | Self::NotAnInteger
            | Self::Fenced { .. }
            | Self::TokenTooOld { .. }
            | Self::UnknownToken
            | Self::NotHeld
            | Self::Limit(_)
            | Self::NoQuorum
            | Self::Overloaded
            | Self::StorageFull
            | Self::MemoryFull
            | Self::Locked
            | Self::Unreachable
            | Self::NotServing
            | Self::TimedOut
            | Self::Dissolved
            | Self::OtherSwarm
            | Self::Denied(_)
            | Self::Revoked
            | Self::Closed
            | Self::Split
            | Self::Unfinished
            | Self::Refused(_) => Outcome::NotApplied,
        }
    }
}

pub(crate) fn at(version: Option<Version>) -> String {
    version.map_or_else(|| "absent".to_owned(), |version| format!("at version {version}"))
}
