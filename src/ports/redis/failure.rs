//! Why a command did not happen, and the error that says so.
//!
//! **Truth.** An answer is given only for what has happened. An error with the code `CLUSTERDOWN`, `TRYAGAIN`, `OOM` or
//! `MISCONF` says that nothing has changed: some clients send the command again after the first two. An unknown outcome
//! has the code `ERR`, which no client repeats by itself. `FENCED` is ours: the client has lost its lock.

use super::reply::Reply;
use super::scripts::Interrupted;
use roundtable_client::{Error, Outcome, TransactionError};
use roundtable_state_machine::collection::Fault;
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{LimitError, MAX_PART_BYTES, MAX_STAGED_BYTES, MAX_STAGED_KEYS};

/// How the error for an answer above the limit begins. After a script, only these words tell it from others.
pub(super) const ANSWER_TOO_LONG: &str = "the answer would be too long";

/// Why a command did not happen.
#[derive(Debug, Clone)]
pub(super) enum ExecFailure {
    Swarm(TransactionError),
    /// The command has failed with this error reply.
    Refused(Reply),
    Interrupted(Interrupted),
    /// The key of this name has changed while it was read.
    Changed(Vec<u8>),
}

impl<E: Into<TransactionError>> From<E> for ExecFailure {
    fn from(error: E) -> Self {
        Self::Swarm(error.into())
    }
}

impl ExecFailure {
    /// The error of the request that has failed.
    pub(super) fn error(&self) -> Option<&Error> {
        if let Self::Swarm(TransactionError::Store(error)) = self { Some(error) } else { None }
    }

    pub(super) fn is_contended(&self) -> bool {
        matches!(self, Self::Swarm(TransactionError::Contended))
    }

    /// Whether the swarm is unavailable or the outcome is unknown. A retry with fewer commands would then be useless or
    /// unsafe.
    pub(super) fn is_of_the_swarm(&self) -> bool {
        use Error::{Dissolved, NoQuorum, NotServing, OtherSwarm, TimedOut, Unknown, Unreachable};
        matches!(
            self.error(),
            Some(Unknown | NoQuorum | Unreachable | NotServing | TimedOut | Dissolved | OtherSwarm)
        )
    }

    /// Whether the keys may be too large or too many for one transaction, or for the memory or disk that is left.
    pub(super) fn is_of_size(&self) -> bool {
        use Error::{Limit, MemoryFull, Refused, StorageFull, Unfinished};
        use LimitError::{TooLarge, TransactionKeys};
        matches!(self.error(), Some(Refused(_) | Unfinished | MemoryFull | StorageFull))
            || matches!(self.error(), Some(Limit(TransactionKeys | TooLarge { limit: MAX_PART_BYTES, .. })))
    }

    pub(super) fn into_reply(self) -> Reply {
        match self {
            Self::Swarm(TransactionError::Store(error)) => refusal(&error),
            Self::Swarm(conflict) => Reply::Error(format!("TRYAGAIN {conflict}: nothing was changed")),
            Self::Refused(reply) => reply,
            Self::Interrupted(why) => Reply::Error(why.to_string()),
            Self::Changed(_) => Self::from(TransactionError::Contended).into_reply(),
        }
    }
}

/// An error, with the code that tells clients what to do.
pub(super) fn refusal(error: &Error) -> Reply {
    let code = match error {
        Error::NoQuorum | Error::Unreachable | Error::NotServing | Error::OtherSwarm | Error::Closed => {
            "CLUSTERDOWN"
        }
        Error::Overloaded | Error::Dissolved | Error::Locked => "TRYAGAIN",
        Error::StorageFull => "MISCONF",
        Error::Denied(_) | Error::Revoked => "NOPERM",
        Error::MemoryFull => {
            return Reply::Error("OOM command not allowed when used memory > 'maxmemory'.".to_owned());
        }
        Error::Fenced { .. } | Error::TokenTooOld { .. } | Error::UnknownToken | Error::NotHeld => "FENCED",
        _ => return Reply::error(error.to_string()),
    };
    Reply::Error(format!("{code} {error}: nothing was changed"))
}

/// The answers to the parts of a command that deletes. A part that answers 0 has found nothing.
pub(super) fn all_deleted(results: Vec<Result<Reply, Error>>) -> Result<Vec<Reply>, ExecFailure> {
    let is_maybe_done = |result: &Result<Reply, Error>| match result {
        Ok(reply) => *reply != Reply::Integer(0),
        Err(error) => error.outcome() == Outcome::MayBeApplied,
    };
    let partly = results.iter().any(is_maybe_done);
    match results.into_iter().collect::<Result<Vec<_>, _>>() {
        Err(error) if partly => {
            Err(ExecFailure::Refused(Reply::error(format!("maybe partly done: {error}"))))
        }
        replies => Ok(replies?),
    }
}

/// The error of a transaction beyond the limits.
pub(super) fn too_much() -> Error {
    Error::Refused(format!(
        "a transaction has up to {MAX_STAGED_KEYS} keys and {} MiB, and the commands of this transaction read and \
         write too much: nothing was changed",
        MAX_STAGED_BYTES >> 20
    ))
}

/// What Redis answers.
pub(super) fn answer_to(fault: Fault, kind: Kind) -> Reply {
    Reply::error(match fault {
        Fault::WrongKind => return Reply::wrong_type(),
        Fault::NoSuchKey => "no such key",
        Fault::NoSuchRank => "index out of range",
        Fault::NotAnInteger => "hash value is not an integer",
        Fault::Overflow => "increment or decrement would overflow",
        Fault::NotANumber => "resulting score is not a number (NaN)",
        Fault::IdTooLow => "The ID specified in XADD is equal or smaller than the target stream top item",
        Fault::NoMoreIds => "The stream has exhausted the last possible ID, unable to add more items",
        Fault::TooFewAdded => {
            "The entries_added specified in XSETID is smaller than the target stream length"
        }
        Fault::BelowLast => "The ID specified in XSETID is smaller than the target stream top item",
        Fault::BelowDeleted => "The ID specified in XSETID is smaller than current max_deleted_entry_id",
        Fault::TooLong => {
            let parts = if kind == Kind::Hash { "fields" } else { "elements" };
            return Reply::error(format!("{ANSWER_TOO_LONG}: ask for fewer {parts}"));
        }
    })
}
