//! How long a command will take, and what of it can be done ahead: see `replication::time_slicer`.
//!
//! No effect depends on any of this, so the estimates may change. `longest_entries` checks them.

use super::collection::Computation;
use super::logged::Change;
use super::{
    Command, Imported, Key, Operation, Part, PartitionTime, Query, QueryResult, StateMachine, Step, Target,
};

/// Microseconds for which a node works on large entries before it turns to its other inputs.
pub const SLICE_US: usize = 5000;
/// Microseconds to lock, change or expire a key.
const KEY_US: usize = 3;
/// Bytes that are decoded and stored in a microsecond.
const STORED_PER_US: usize = 512;
/// Bytes of a large collection that are restored in a microsecond.
const RESTORED_PER_US: usize = 16;

/// What to do next about a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NextWork {
    /// Estimated microseconds of the node's task.
    pub micros: usize,
    /// Whether so much is due that [`StateMachine::expire_ahead`] should come first.
    pub expires_ahead: bool,
    /// Whether its computations take so long that [`StateMachine::precompute`] should come first.
    pub precomputes: bool,
}

impl StateMachine {
    /// Estimates the next command, for a node that works for about `slice_us` at a time.
    pub fn work(&self, command: &Command, slice_us: usize) -> NextWork {
        let time = self.time.max(command.time);
        let operation = &command.operation;
        let due = self.keys_due(time).map(drop).chain(self.locks.due_by(time).map(drop));
        let expiry = KEY_US * due.take(slice_us + 1).count();
        let target = operation.effect().target;
        let expires_ahead = expiry > KEY_US * slice_us;
        let keys: usize = match target {
            Target::Key { .. } | Target::Lock(_) => {
                return NextWork { micros: expiry, expires_ahead, precomputes: false };
            }
            Target::Imported(items) => {
                let rate = |item: &Imported| {
                    if matches!(item, Imported::Key { .. }) { STORED_PER_US } else { RESTORED_PER_US }
                };
                items.iter().map(|item| 1 + item.bytes() / rate(item)).sum()
            }
            _ => self.parts(operation).map(|part| KEY_US * part.len() + part.bytes() / STORED_PER_US).sum(),
        };
        // A transaction's deciding step tries its actions before it runs them.
        let runs = if matches!(target, Target::Part(_, Step::Whole | Step::Commit(_))) { 2 } else { 1 };
        let collections = self.micros(self.computations(operation), slice_us / runs).map(|once| runs * once);
        // A flush must find the keys with fencing tokens, after all that is due has gone.
        let is_long_flush = matches!(target, Target::AllKeys(_))
            && self.keys.each().any(|(_, keys)| keys.fenced() > 0 && KEY_US * keys.len() > slice_us);
        let is_long_split = matches!(operation, Operation::Split { .. })
            && KEY_US * (self.locks.len() + self.registered()) > slice_us;
        let is_long = is_long_flush || is_long_split;
        // Each piece brings the next one, so even the smallest must count.
        let least = if matches!(operation, Operation::FinishPiece { .. }) { slice_us / 16 } else { 0 };
        NextWork {
            micros: expiry + keys.max(least) + collections.unwrap_or(0),
            expires_ahead: expires_ahead || (is_long && expiry > 0),
            precomputes: (collections.is_none() || is_long) && !self.is_locked_for(operation),
        }
    }

    /// Removes some of the keys and locks that expire at the `time` of the next command, before it is applied. That
    /// command must be committed. Returns the number of keys; `None`: there is nothing to remove in advance.
    pub fn expire_ahead(&mut self, time: PartitionTime, slice_us: usize) -> Option<usize> {
        let time = self.time.max(time);
        let most = slice_us.div_ceil(2);
        let keys = self.expire_keys(time, most);
        (keys + self.locks_mut().expire_lone(time, most - keys) > 0).then_some(keys)
    }

    /// Whether a query takes so long that it should go through [`StateMachine::answer_later`].
    pub fn is_slow(&self, query: &Query, slice_us: usize) -> bool {
        let Query::Try { key, before, each, .. } = query else { return false };
        let computations = each.iter().chain([before]).map(|edits| (key, Computation::Run(edits)));
        !self.key_locks.refuses_read(key) && self.micros(computations, slice_us).is_none()
    }

    /// The present answer to a slow query, as a function for any thread.
    pub fn answer_later(
        &self,
        query: Query,
        now: PartitionTime,
    ) -> impl FnOnce() -> QueryResult + Send + use<> {
        let Query::Try { key, .. } = &query else { unreachable!("no other query is slow") };
        let mut copy = Self { calendar: self.calendar, ..Self::default() };
        if let Some(slot) = self.keys.get(key) {
            copy.keys.insert(key, slot);
        }
        move || copy.query_at(&query, now)
    }

    /// The estimated microseconds of computations. `None`: they take more than two slices, and should run on another
    /// thread.
    fn micros<'a>(
        &self,
        mut all: impl Iterator<Item = (&'a Key, Computation<'a>)>,
        slice_us: usize,
    ) -> Option<usize> {
        let most = 2 * slice_us;
        all.try_fold(0, |sum, (key, one)| {
            Some(sum + one.micros(self.keys.get(key), most)).filter(|sum| *sum <= most)
        })
    }

    fn parts<'a>(&'a self, operation: &'a Operation) -> impl Iterator<Item = &'a Part> {
        let own = if let Target::Part(part, _) = operation.effect().target { Some(part) } else { None };
        own.into_iter().chain(self.pieces_ended_by(operation))
    }

    /// What an operation may compute, for each collection.
    pub(super) fn computations<'a>(
        &'a self,
        operation: &'a Operation,
    ) -> impl Iterator<Item = (&'a Key, Computation<'a>)> {
        let target = operation.effect().target;
        let own = if let Target::Collection(key, edits) = target {
            Some((key, Computation::Run(edits)))
        } else {
            None
        };
        let prepares = matches!(target, Target::Part(_, Step::Prepare));
        let changes = self.parts(operation).flat_map(|part| &part.changes);
        own.into_iter().chain(changes.filter_map(move |(key, change)| match change {
            Change::Edit { edits, .. } if prepares => Some((key, Computation::Examine(edits))),
            Change::Edit { edits, .. } => Some((key, Computation::Run(edits))),
            Change::PutKind { kind, value, .. } if !prepares => Some((key, Computation::Store(*kind, value))),
            _ => None,
        }))
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;
    use crate::collection::{Action, Span};
    use crate::logged::Kind;
    use crate::{Claim, Cut, Decision, Edits, LockMode, RegisterIf, TransactionId, Verdict, joined};
    use roundtable_core::id::{FencingToken, KeyRule, PartitionId, SessionId};
    use roundtable_core::level::Level;
    use roundtable_ring::Division;

    fn any_edits(rng: &mut StdRng) -> Edits {
        let mut edits = Edits::default();
        for _ in 0..rng.random_range(1..4) {
            let elements = &joined((0..3).map(|_| vec![rng.random(); 700]));
            edits.append(&match rng.random_range(0..4) {
                0 => Edits::of(Kind::SortedSet, Action::put(elements)),
                1 => Edits::of(Kind::List, Action::Keep(Span::Ranks(1, rng.random_range(0..9)))),
                _ => Edits::of(Kind::List, Action::Push { elements, front: false, creates: true }),
            });
        }
        edits
    }

    fn any_operation(state: &StateMachine, rng: &mut StdRng) -> Operation {
        let (key, lease_ms) = (vec![rng.random_range(0..6)], rng.random_range(1..400));
        let (ttl_ms, token) = (Some(lease_ms), Some(FencingToken(state.applied + 1)));
        let change = if rng.random_ratio(1, 4) {
            Change::PutKind {
                kind: Kind::List,
                value: joined(vec![[7; 900]; rng.random_range(1..9)]),
                ttl_ms,
                token,
            }
        } else {
            Change::Edit { edits: any_edits(rng), sets_ttl: rng.random(), ttl_ms }
        };
        let part = Part { conditions: Vec::new(), changes: vec![(key.clone().into(), change)] };
        let id =
            TransactionId { expiry: state.time, home: PartitionId(0), generation: 0, random: rng.random() };
        let claim = Claim { session: SessionId(1), number: state.applied };
        let cut = Cut::before(Division::of(2, 1).unwrap().spans().last().unwrap(), KeyRule::Tag);
        match rng.random_range(0..8) {
            _ if state.applied > 200 && state.depth == 0 && state.key_locks.is_empty() => {
                Operation::Split { cut, term: 1 }
            }
            0 if rng.random() => Operation::Clear { key },
            0 => Operation::Edit { key: key.into(), edits: any_edits(rng) },
            1 | 2 => Operation::Transact { part },
            3 => Operation::Prepare { id, part },
            4 => {
                let commit = |(lock, id)| Decision { id, verdict: Verdict::Commit { lock } };
                Operation::Decide { decisions: state.undecided().map(commit).collect() }
            }
            5 => Operation::Register { key, value: Vec::new(), claim, lease_ms, when: RegisterIf::Always },
            _ => Operation::Acquire {
                name: key,
                claim,
                mode: LockMode::Exclusive,
                lease_ms,
                wait: true,
                note: Vec::new(),
            },
        }
    }

    #[test]
    fn work_ahead_of_a_command_does_not_change_its_effect() {
        for seed in roundtable_core::seeds::seeds(8) {
            let rng = &mut StdRng::seed_from_u64(seed);
            let (mut plain, mut ahead) = (StateMachine::at(Level::THREE), StateMachine::at(Level::THREE));
            for index in 1..300 {
                let time = PartitionTime(index / 10 * 150);
                let command = Command { time, origin: None, operation: any_operation(&plain, rng) };
                while rng.random() && ahead.expire_ahead(time, 1).is_some() {
                    ahead = StateMachine::restore(&ahead.snapshot()).unwrap();
                }
                ahead.use_precomputed(ahead.precompute(&command.operation)());
                assert_eq!(ahead.apply(index, command.clone()), plain.apply(index, command), "seed {seed}");
                assert!(ahead == plain && ahead.check_invariants().is_ok(), "seed {seed}, index {index}");
                let query = Query::Try {
                    key: [0].into(),
                    version: None,
                    before: any_edits(rng),
                    each: vec![any_edits(rng)],
                };
                assert_eq!(plain.query(&query), ahead.answer_later(query, time)());
            }
        }
    }
}
