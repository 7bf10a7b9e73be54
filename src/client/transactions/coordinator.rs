//! One attempt at a transaction over several partitions, without I/O: the client's half of the protocol that
//! [`state_machine::transaction`](roundtable_state_machine) describes.
//!
//! The caller sends what [`Coordinator::prepares`] lists, and passes on each reply. Once all others have locked their keys,
//! [`Coordinator::commit`] is for the home, whose reply is the result. If any of them refuses, the caller sends
//! [`Coordinator::release`] to all.
//!
//! A *staged* transaction sends its parts in pieces, in several rounds, and that of the home, too.
//!
//! **After the commit was sent, nothing may be released**: it may have arrived. The participants ask the home.

use std::collections::BTreeMap;

use roundtable_core::id::Version;
use roundtable_core::vec_map::VecMap;
use roundtable_ring::Span;
use roundtable_state_machine::{
    Abort, Decision, Key, LimitError, Operation, Part, Transacted, TransactionId, Verdict,
};

/// A round takes no further piece once it has this many bytes: other requests wait behind it, on links and disks.
const FULL_ROUND_BYTES: usize = 3 * 512 * 1024;

/// The parts of a transaction, by partition.
pub type Parts = VecMap<Span, Part>;

/// The state of one attempt.
#[derive(Debug)]
pub struct Coordinator {
    id: TransactionId,
    home: Span,
    /// The part that goes with the commit; `None`: the transaction is staged.
    at_home: Option<Part>,
    /// Of each partition that prepares: the pieces that are not sent yet, the next one last.
    unsent: VecMap<Span, Vec<Part>>,
    /// Requests of this round without a reply.
    awaited: usize,
    /// The keys of each part whose changes have results.
    keys: VecMap<Span, Vec<Key>>,
    /// The lock and the results of each partition that has prepared its part.
    prepared: VecMap<Span, (Version, Vec<i64>)>,
}

/// What to do after a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Wait for the other partitions.
    Wait,
    /// Send the next pieces.
    Prepare,
    /// All have locked their keys: send the commit.
    Commit,
    /// The transaction will not happen: release the keys.
    Release(Abort),
}

impl Coordinator {
    /// The partition that decides: the first on the ring, in every transaction. Otherwise two transactions could each
    /// hold the other's home, and both would fail.
    pub fn home_of(parts: &Parts) -> Option<Span> {
        parts.keys().next().copied()
    }

    /// A coordinator whose home is [`Coordinator::home_of`] its parts.
    pub fn new(id: TransactionId, home: Span, mut parts: Parts) -> Self {
        let keys = parts.iter().map(|(span, part)| (*span, keys_with_results(part))).collect();
        let at_home = parts.remove(&home);
        let unsent = parts.into_iter().map(|(span, part)| (span, vec![part])).collect();
        Self { id, home, at_home, unsent, awaited: 0, keys, prepared: VecMap::new() }
    }

    /// As [`Coordinator::new`], but sends each part in about so many pieces.
    ///
    /// # Errors
    /// If a piece is beyond the limits.
    pub fn staged(id: TransactionId, home: Span, parts: Parts, rounds: usize) -> Result<Self, LimitError> {
        let mut staged = Self::new(id, home, Parts::new());
        for (span, part) in parts {
            staged.keys.insert(span, keys_with_results(&part));
            let mut pieces = part.into_pieces(rounds);
            pieces.iter().try_for_each(Part::check)?;
            pieces.reverse();
            staged.unsent.insert(span, pieces);
        }
        Ok(staged)
    }

    /// The requests of the next round, each with its partition. The parts with the most pieces left go first. A
    /// partition that has begun and gets no piece gets an empty one, which renews its lock.
    pub fn prepares(&mut self) -> Vec<(Span, Operation)> {
        let id = self.id;
        let rounds = self.unsent.values().map(Vec::len).max();
        let mut requests = Vec::new();
        let mut bytes = 0;
        let is_staged = self.is_staged();
        for (span, pieces) in &mut self.unsent {
            let after = self.prepared.get(span).map(|(lock, _)| *lock);
            let is_next = Some(pieces.len()) == rounds && (bytes < FULL_ROUND_BYTES || !is_staged);
            let piece = if is_next { pieces.pop() } else { after.map(|_| Part::default()) };
            bytes += piece.as_ref().map_or(0, Part::bytes);
            requests.extend(piece.map(|part| match self.at_home {
                Some(_) => (*span, Operation::Prepare { id, part }),
                None => (*span, Operation::Stage { id, after, part }),
            }));
        }
        self.awaited = requests.len();
        requests
    }

    /// A partition's reply to its request.
    pub fn prepared(&mut self, partition: Span, reply: Transacted) -> Next {
        match reply {
            Transacted::Prepared { lock, results } => {
                let known = self.prepared.entry(partition).or_insert((lock, Vec::new()));
                known.0 = lock;
                known.1.extend(results);
                self.awaited -= 1;
                match self.awaited {
                    0 if self.unsent.values().all(Vec::is_empty) => Next::Commit,
                    0 => Next::Prepare,
                    _ => Next::Wait,
                }
            }
            Transacted::Aborted(abort) => Next::Release(abort),
            _ => Next::Release(Abort::TooLate),
        }
    }

    /// The request that decides.
    ///
    /// # Panics
    /// If a part is not prepared yet.
    pub fn commit(&self) -> Operation {
        assert!(self.awaited == 0 && self.unsent.values().all(Vec::is_empty), "all parts are prepared");
        let others = self.prepared.iter().filter(|(partition, _)| **partition != self.home);
        let participants = others.map(|(partition, (lock, _))| (partition.id(), *lock)).collect();
        if let Some(part) = self.at_home.clone() {
            return Operation::Commit { id: self.id, part, participants };
        }
        let verdict = Verdict::Commit { lock: self.prepared[&self.home].0 };
        Operation::CommitStaged { own: Decision { id: self.id, verdict }, participants }
    }

    /// The request that gives up a transaction whose commit was never sent, for each partition that prepares.
    pub fn release(&self) -> impl Iterator<Item = (Span, Operation)> {
        self.unsent.keys().map(|partition| (*partition, Operation::Abandon { id: self.id }))
    }

    /// Whether the parts go in pieces.
    pub fn is_staged(&self) -> bool {
        self.at_home.is_none()
    }

    /// The partition that decides.
    pub fn home(&self) -> Span {
        self.home
    }

    /// The results of all changes by key, once the home has replied with its own.
    pub(crate) fn results(mut self, at_home: Vec<i64>) -> BTreeMap<Key, i64> {
        self.prepared.entry(self.home).or_insert((Version(0), at_home));
        let parts = self.keys.into_values().zip(self.prepared.into_values());
        parts.flat_map(|(keys, (_, results))| keys.into_iter().zip(results)).collect()
    }
}

/// The keys of a part's deletes, increments and edits.
pub(super) fn keys_with_results(part: &Part) -> Vec<Key> {
    part.changes.iter().filter(|(_, change)| change.has_result()).map(|(key, _)| key.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_ring::Division;
    use roundtable_state_machine::logged::Change;
    use roundtable_state_machine::{Command, MAX_VALUE_BYTES, PartitionTime, Reply, StateMachine};

    #[test]
    fn large_values_go_two_at_a_time_and_each_round_renews_all_locks() {
        let put = |key: &str| (key.into(), Change::Replace { value: vec![7; MAX_VALUE_BYTES] });
        let part = Part { conditions: Vec::new(), changes: vec![put("a"), put("b")] };
        let parts: Parts = Division::of(6, 0).unwrap().spans().map(|span| (span, part.clone())).collect();
        let home = Coordinator::home_of(&parts).unwrap();
        let id = TransactionId { expiry: PartitionTime(1), home: home.id(), generation: 0, random: 0 };
        let mut coordinator = Coordinator::staged(id, home, parts, 12).unwrap();
        let mut states = VecMap::<Span, StateMachine>::new();
        let mut apply = |span, index, operation: Operation| {
            operation.check().unwrap();
            let state = states.entry(span).or_default();
            let reply = state.apply(index, Command { time: PartitionTime(0), origin: None, operation });
            assert!(state.undecided().all(|(lock, _)| lock.0 == index.min(6)));
            if let Reply::Transaction(reply) = reply { reply } else { Transacted::Done }
        };
        for (round, begun) in (1..).zip([2, 4, 6, 6, 6, 6]) {
            let requests = coordinator.prepares();
            assert_eq!((requests.len(), requests.iter().filter_map(|(_, it)| it.key()).count()), (begun, 2));
            for (span, operation) in requests {
                coordinator.prepared(span, apply(span, round, operation));
            }
        }
        apply(home, 7, coordinator.commit());
        apply(home, 8, Operation::FinishPiece { id });
        assert_eq!((states[&home].len(), states[&home].next_piece()), (2, None));
    }
}
