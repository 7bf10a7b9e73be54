//! One attempt at a transaction over several partitions, without I/O: the client's half of the protocol that
//! [`state_machine::transaction`](crate::state_machine) describes.
//!
//! The caller sends what [`Coordinator::prepares`] lists, and passes on each reply. Once all others have locked their keys,
//! [`Coordinator::commit`] is for the home, whose reply is the result. If any of them refuses, the caller sends
//! [`Coordinator::release`] to all.
//!
//! **After the commit was sent, nothing may be released**: it may have arrived. The participants ask the home.

use std::collections::BTreeMap;

use crate::id::Version;
use crate::ring::Span;
use crate::state_machine::{Abort, Key, Operation, Part, Transacted, TransactionId};

/// The parts of a transaction, by partition.
pub(crate) type Parts = BTreeMap<Span, Part>;

/// The state of one attempt.
#[derive(Debug)]
pub(crate) struct Coordinator {
    id: TransactionId,
    home: (Span, Part),
    others: Parts,
    /// The lock and the results of each partition that has prepared its part.
    prepared: BTreeMap<Span, (Version, Vec<i64>)>,
}

/// What to do after a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    /// Wait for the other partitions.
    Wait,
    /// All have locked their keys: send the commit.
    Commit,
    /// The transaction will not happen: release the keys.
    Release(Abort),
}

impl Coordinator {
    /// The partition that decides: the first on the ring, in every transaction. Otherwise two transactions could each
    /// hold the other's home, and both would fail.
    pub(crate) fn home_of(parts: &Parts) -> Option<Span> {
        parts.keys().next().copied()
    }

    /// A coordinator whose home is [`Coordinator::home_of`] its parts.
    pub(crate) fn new(id: TransactionId, home: Span, mut parts: Parts) -> Self {
        let home = (home, parts.remove(&home).unwrap_or_default());
        Self { id, home, others: parts, prepared: BTreeMap::new() }
    }

    /// The first requests, each with its partition.
    pub(crate) fn prepares(&self) -> impl Iterator<Item = (Span, Operation)> {
        let prepare = |part: &Part| Operation::Prepare { id: self.id, part: part.clone() };
        self.others.iter().map(move |(partition, part)| (*partition, prepare(part)))
    }

    /// A partition's reply to its request.
    pub(crate) fn prepared(&mut self, partition: Span, reply: Transacted) -> Next {
        match reply {
            Transacted::Prepared { lock, results } => {
                self.prepared.insert(partition, (lock, results));
                if self.prepared.len() == self.others.len() { Next::Commit } else { Next::Wait }
            }
            Transacted::Aborted(abort) => Next::Release(abort),
            _ => Next::Release(Abort::TooLate),
        }
    }

    /// The request that decides.
    pub(crate) fn commit(&self) -> Operation {
        let participants =
            self.prepared.iter().map(|(partition, (lock, _))| (partition.id(), *lock)).collect();
        Operation::Commit { id: self.id, part: self.home.1.clone(), participants }
    }

    /// The request that gives up a transaction whose commit was never sent, for each partition but the home.
    pub(crate) fn release(&self) -> impl Iterator<Item = (Span, Operation)> {
        self.others.keys().map(|partition| (*partition, Operation::Abandon { id: self.id }))
    }

    /// The partition that decides.
    pub(crate) fn home(&self) -> Span {
        self.home.0
    }

    /// The results of all changes by key, once the home has replied with its own.
    pub(crate) fn results(self, at_home: Vec<i64>) -> BTreeMap<Key, i64> {
        let Self { home, mut others, prepared, .. } = self;
        let mut by_key = results_by_key(home.1, at_home);
        for (partition, (_, results)) in prepared {
            by_key.extend(results_by_key(others.remove(&partition).unwrap_or_default(), results));
        }
        by_key
    }
}

/// The results of a part's deletes and increments.
pub(super) fn results_by_key(part: Part, results: Vec<i64>) -> BTreeMap<Key, i64> {
    let keys = part.changes.into_iter().filter(|(_, change)| change.has_result()).map(|(key, _)| key);
    keys.zip(results).collect()
}
