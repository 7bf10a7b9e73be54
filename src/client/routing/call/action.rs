//! The types that say what a *call*, one client operation with its retries, does in a partition, and what it returns.

use super::wait::WaitState;
use crate::handle::Error;
use crate::routing::map::PartitionRef;
use roundtable_core::id::NodeId;
use roundtable_state_machine::{Entry, Operation, Query, QueryResult, Reply};

/// The operation that a call sends to a partition.
pub(crate) enum Action {
    /// A write to the partition of its key. It gets a sequence number, so that it is applied once.
    Write(Operation),
    /// A change to a whole partition, which can safely be repeated. So the call's error says why it failed, and not
    /// whether the change may have been applied.
    WritePartition { partition: PartitionRef, operation: Operation },
    /// The commit of a transaction over several partitions, sent to the home partition, which decides the transaction.
    /// The commit can safely be repeated, but the call's error says whether it may have arrived.
    Commit { partition: PartitionRef, operation: Operation },
    /// A read, which runs a query in the target partition.
    Read { target: Target, query: Query },
    /// The start of an export of a partition, for a backup.
    Export { partition: PartitionRef },
    /// A long poll that waits for a change in the target partition. [`Wait`](super::Wait) runs it.
    Wait { target: Target, state: WaitState },
}

/// How the partition is chosen for a read, or for a long poll that waits for a change.
#[derive(Clone, Copy)]
pub(crate) enum Target {
    /// The partition that has the request's key. If that partition splits, the call moves to the half that has the key.
    Key,
    /// The given partition. If that partition splits, the call fails with [`Error::Split`].
    Partition(PartitionRef),
}

impl Action {
    /// A query about one key or lock.
    pub(crate) fn read(query: Query) -> Self {
        Self::Read { target: Target::Key, query }
    }

    /// A query to the given partition.
    pub(crate) fn read_at(partition: PartitionRef, query: Query) -> Self {
        Self::Read { target: Target::Partition(partition), query }
    }

    pub(super) fn target(&self) -> Target {
        match self {
            Self::Write(_) => Target::Key,
            Self::Read { target, .. } | Self::Wait { target, .. } => *target,
            Self::WritePartition { partition, .. }
            | Self::Commit { partition, .. }
            | Self::Export { partition, .. } => Target::Partition(*partition),
        }
    }

    /// The key that decides the partition, if the target is [`Target::Key`]. `None`: the operation has no key, and
    /// clients may not send a write without one.
    pub(super) fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Read { query, .. } => Some(query.key().unwrap_or_default()),
            Self::Wait { state, .. } => Some(state.watch.key().unwrap_or_default()),
            _ => self.operation()?.key(),
        }
    }

    /// The operation of a write of any kind.
    pub(super) fn operation(&self) -> Option<&Operation> {
        match self {
            Self::Write(operation)
            | Self::WritePartition { operation, .. }
            | Self::Commit { operation, .. } => Some(operation),
            _ => None,
        }
    }

    pub(super) fn is_write(&self) -> bool {
        self.operation().is_some()
    }

    pub(super) fn is_wait(&self) -> bool {
        matches!(self, Self::Wait { .. })
    }
}

/// The role of a call within a bulk transfer, such as a listing or a restore: see
/// [`Client::for_bulk`](crate::handle::InternalClient::for_bulk).
///
/// A `Batch` or `Restore` write always waits in the client's queue for its node, and its time in the queue doesn't
/// count towards its deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Bulk {
    /// A read of one page of a bulk transfer, such as a listing. Once the node has begun to send the response, the page
    /// may keep arriving after the call's deadline.
    Page,
    /// A write of a batch of keys. It yields to the writes of other clients, and has a longer timeout before it is
    /// retried.
    Batch,
    /// A write that restores a whole partition. It doesn't have to yield to other clients, because a swarm that is
    /// being restored has no other writers.
    Restore,
}

impl Bulk {
    pub(super) fn of(action: &Action) -> Self {
        match action {
            Action::Write(_) => Self::Batch,
            _ if action.is_write() => Self::Restore,
            _ => Self::Page,
        }
    }
}

/// The result of a call that has succeeded.
pub(crate) enum CallOutcome {
    /// The result of a write.
    Reply(Reply),
    /// The result of a read, or the change that a long poll was waiting for.
    Answer(QueryResult),
    /// A node has begun to export a partition. `export` is the id by which the client fetches the export from that
    /// node.
    Exported { node: NodeId, export: u64 },
    /// A wait has ended without a change.
    Unchanged,
}

impl CallOutcome {
    pub(crate) fn answer(self) -> Result<QueryResult, Error> {
        match self {
            Self::Answer(answer) => Ok(answer),
            _ => Err(unexpected()),
        }
    }

    pub(crate) fn reply(self) -> Result<Reply, Error> {
        match self {
            Self::Reply(reply) => Ok(reply),
            _ => Err(unexpected()),
        }
    }

    pub(crate) fn entry(self) -> Result<Option<Entry>, Error> {
        match self {
            Self::Answer(QueryResult::Entry(entry)) => Ok(entry),
            Self::Unchanged => Ok(None),
            _ => Err(unexpected()),
        }
    }
}

/// The error for a response that doesn't match its request: the node does not speak our protocol.
pub fn unexpected() -> Error {
    Error::Refused("the node sent an unexpected answer".to_owned())
}
