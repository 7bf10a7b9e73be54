//! Parts that are too large for one log entry.
//!
//! Such a part is *staged*: prepared piece by piece, first its changes in order, then its conditions. The actions on one
//! collection may go on in the next piece.
//!
//! **No part is applied in half.** Each piece names the lock number that the piece before it got, and replaces it. The
//! commit names the last number, which only the whole part has. The decision ends the first piece, and is final. The
//! leader then proposes [`Operation::FinishPiece`] for each further one, so other writes get in between. A key stays locked
//! until its last piece has ended. What takes a state out of its log calls [`StateMachine::finish_decided`].

use std::sync::Arc;

use super::{Abort, Change, Decision, DecisionRecord, Part, Prepared, Transacted, TransactionId, Verdict};
use crate::{Key, Operation, Reply, StateMachine, Target};
use roundtable_core::id::{PartitionId, Version};
use roundtable_core::mutation::{Mutation, planted};

/// Maximum number of keys of a staged transaction.
pub const MAX_STAGED_KEYS: usize = 100_000;
/// Maximum bytes of its keys and values.
pub const MAX_STAGED_BYTES: usize = 64 * 1024 * 1024;
/// Most bytes of a piece, and most keys and named elements, unless a single value or action has more.
const PIECE: (usize, usize) = (1024 * 1024, 2048);

impl Part {
    pub(crate) fn len(&self) -> usize {
        self.conditions.len() + self.changes.len()
    }

    /// Cuts it into about `count` pieces, or into more if those would be too large.
    pub fn into_pieces(self, count: usize) -> Vec<Self> {
        let named = self.changes.iter().map(|(_, change)| change.named()).sum::<usize>();
        let most =
            (self.bytes().div_ceil(count).min(PIECE.0), (self.len() + named).div_ceil(count).min(PIECE.1));
        let mut pieces = Vec::<Self>::new();
        let mut used = (0, 0);
        let mut add = |mut item: Self, named: usize, is_continued: bool| {
            let size = (item.bytes(), 1 + named);
            used = (used.0 + size.0, used.1 + size.1);
            match pieces.last_mut() {
                Some(last) if !is_continued && used.0 <= most.0 && used.1 <= most.1 => {
                    last.changes.append(&mut item.changes);
                    last.conditions.append(&mut item.conditions);
                }
                _ => {
                    pieces.push(item);
                    used = size;
                }
            }
        };
        for (key, change) in self.changes {
            let fragments = match change {
                Change::Edit { edits, sets_ttl, ttl_ms } => edits
                    .chunks(PIECE.0, PIECE.1)
                    .into_iter()
                    .map(|edits| Change::Edit { edits, sets_ttl, ttl_ms })
                    .collect(),
                change => vec![change],
            };
            for (number, change) in fragments.into_iter().enumerate() {
                let named = change.named();
                add(Self { conditions: Vec::new(), changes: vec![(key.clone(), change)] }, named, number > 0);
            }
        }
        for condition in self.conditions {
            add(Self { conditions: vec![condition], changes: Vec::new() }, 0, false);
        }
        pieces
    }
}

impl Prepared {
    fn last_change(&self) -> Option<&(Key, Change)> {
        self.pieces.back()?.changes.last()
    }

    pub(super) fn will_change(&self, key: &Key) -> bool {
        let at =
            self.pieces.partition_point(|piece| piece.changes.last().is_some_and(|(last, _)| last < key));
        self.pieces.get(at).is_some_and(|piece| piece.changes(key))
    }
}

impl StateMachine {
    /// Adds a piece to the part that is held by the lock `after`. Without one, begins a part.
    pub(crate) fn stage_piece(
        &mut self,
        id: TransactionId,
        after: Option<Version>,
        mut part: Part,
        lock: Version,
    ) -> Result<Transacted, Abort> {
        let Some(after) = after else { return Ok(self.prepare(id, part, lock)) };
        let is_next = |held: &&Prepared| {
            held.commits.is_none() && (held.lock == after || planted(Mutation::PieceOutOfOrder))
        };
        let held = self.key_locks.get(&id).filter(is_next).ok_or(Abort::TooLate)?;
        let earlier = held.pieces.iter().map(|piece| piece.conditions.len()).sum::<usize>();
        let earlier = u32::try_from(earlier).unwrap_or(0);
        // Only the first action on a collection is checked, and has a result.
        let continued = self.check_piece(held, &part)?.then(|| part.changes.remove(0));
        let is_edit = |(_, change): &(Key, Change)| matches!(change, Change::Edit { .. });
        if continued.as_ref().is_some_and(|next| !is_edit(next) || !held.last_change().is_some_and(is_edit)) {
            return Err(Abort::TooLate);
        }
        let results = self.validate(&part).map_err(|abort| match abort {
            Abort::Condition { number, found } => Abort::Condition { number: earlier + number, found },
            other => other,
        })?;
        part.changes.splice(..0, continued);
        self.hold(id, lock, part, &results);
        Ok(Transacted::Prepared { lock, results })
    }

    /// Adds a part from a snapshot, or its first piece. Returns whether it fits.
    pub(crate) fn restore_part(
        &mut self,
        id: TransactionId,
        lock: Version,
        part: Part,
        results: &[i64],
    ) -> bool {
        let fits = part.check().is_ok() && part.level() <= self.level && !self.key_locks.refuses(&part);
        self.hold(id, lock, part, results);
        fits
    }

    /// Adds a further piece from a snapshot. Returns whether it fits.
    pub(crate) fn restore_piece(&mut self, id: TransactionId, piece: Part) -> bool {
        let Some(held) = self.key_locks.get(&id) else { return false };
        let fits = self.level.has_large_transactions()
            && piece.check().is_ok()
            && self.check_piece(held, &piece).is_ok();
        self.hold(id, held.lock, piece, &[]);
        fits
    }

    /// Checks that a piece can follow what is held. Returns whether it continues the last change.
    fn check_piece(&self, held: &Prepared, piece: &Part) -> Result<bool, Abort> {
        let is_continued = match (held.last_change(), piece.changes.first()) {
            (_, None) => false,
            _ if held.pieces.back().is_some_and(|last| !last.conditions.is_empty()) => {
                return Err(Abort::TooLate);
            }
            (Some((last, _)), Some((first, _))) if last <= first => last == first,
            _ => return Err(Abort::TooLate),
        };
        // A key may have a condition and a change, and a change may be continued.
        if held.size.0 + piece.len() > 3 * MAX_STAGED_KEYS
            || held.size.1 + piece.bytes() > 2 * MAX_STAGED_BYTES
        {
            return Err(Abort::TooMany);
        }
        let is_locked =
            piece.changes.iter().skip(is_continued.into()).any(|(key, _)| self.key_locks.refuses_write(key))
                || piece
                    .conditions
                    .iter()
                    .any(|(key, _)| !held.will_change(key) && self.key_locks.refuses_read(key));
        if is_locked { Err(Abort::Locked) } else { Ok(is_continued) }
    }

    /// Releases the next piece of a decided part. If that commits, makes the piece's changes first.
    pub(crate) fn finish_piece(&mut self, id: &TransactionId) {
        let Some(Prepared { commits: Some(commits), pieces, .. }) = self.key_locks.get(id) else { return };
        if *commits {
            let piece = Arc::clone(&pieces[0]);
            let fence = pieces.back().and_then(|last| last.fence());
            self.change(&piece, fence, self.latest());
        }
        self.key_locks.release_piece(id, |key, is_free| {
            let keys = &mut self.keys[key.database];
            if is_free { keys.resume_expiry(&key.name) } else { keys.suspend_expiry(&key.name) }
        });
    }

    /// What the leader must propose to go on with a decided part, if there is one.
    pub fn next_piece(&self) -> Option<Operation> {
        self.key_locks.first_decided().map(|id| Operation::FinishPiece { id })
    }

    /// Finishes all decided parts, in a state that no leader will go on with.
    pub fn finish_decided(&mut self) {
        while let Some(id) = self.key_locks.first_decided().filter(|_| !planted(Mutation::PiecesLeftOver)) {
            self.finish_piece(&id);
        }
    }

    /// The pieces of prepared transactions whose keys an operation may release.
    pub(crate) fn pieces_ended_by<'a>(&'a self, operation: &'a Operation) -> impl Iterator<Item = &'a Part> {
        let (one, decisions) = match (operation, operation.effect().target) {
            (Operation::Abandon { id } | Operation::FinishPiece { id }, _) => (Some(id), &[][..]),
            (_, Target::Held(decisions)) => (None, decisions),
            _ => (None, &[][..]),
        };
        let ids = one.into_iter().chain(decisions.iter().map(|decision| &decision.id));
        ids.filter_map(|id| Some(&*self.key_locks.get(id)?.pieces[0]))
    }

    /// How many of these decisions, from the first on, one log entry should take: together they release no more than
    /// one full piece. At least one.
    pub fn decisions_per_entry(&self, decisions: &[Decision]) -> usize {
        let mut sum = (0, 0);
        let fits = |decision: &&Decision| {
            if let Some(held) = self.key_locks.get(&decision.id) {
                sum = (sum.0 + held.pieces[0].bytes(), sum.1 + held.pieces[0].len());
            }
            sum.0 <= PIECE.0 && sum.1 <= PIECE.1
        };
        decisions.iter().take_while(fits).count().max(1)
    }

    /// Decides a transaction whose home has staged its own part.
    pub(crate) fn commit_staged(
        &mut self,
        own: Decision,
        participants: Vec<(PartitionId, Version)>,
        version: Version,
    ) -> Reply {
        if let Some(reply) = self.decided(&own.id) {
            return reply;
        }
        let lock = if let Verdict::Commit { lock } = own.verdict { Some(lock) } else { None };
        let record = if self.conclude(&own.id, lock) {
            DecisionRecord::Committed { version, results: Vec::new(), open: participants }
        } else {
            DecisionRecord::Aborted(Abort::TooLate)
        };
        let reply = record.reply();
        self.decisions.record(own.id, record, self.time);
        Reply::Transaction(reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collection::Action;
    use crate::logged::{Condition, Kind};
    use crate::{Command, Edits, PartitionTime, Query, QueryResult, push_string};
    use roundtable_core::id::KeyRule;
    use roundtable_core::level::Level;
    use roundtable_core::mutation::finds;
    use roundtable_ring::Division;

    const ID: TransactionId = TransactionId { expiry: PartitionTime(9000), ..TransactionId::MIN };

    /// Applies an operation, and goes on with what a snapshot brings back.
    fn apply(state: &mut StateMachine, operation: Operation) -> Reply {
        operation.check().unwrap();
        let reply =
            state.apply(state.applied + 1, Command { time: PartitionTime(0), origin: None, operation });
        state.check_invariants().unwrap();
        assert!(StateMachine::restore(&state.snapshot()).unwrap() == *state);
        reply
    }

    fn stage(state: &mut StateMachine, after: Option<Version>, part: &Part) -> Option<Version> {
        match apply(state, Operation::Stage { id: ID, after, part: part.clone() }) {
            Reply::Transaction(Transacted::Prepared { lock, .. }) => Some(lock),
            _ => None,
        }
    }

    fn commit(state: &mut StateMachine, lock: Option<Version>) -> bool {
        let own = Decision { id: ID, verdict: Verdict::Commit { lock: lock.unwrap() } };
        let reply = apply(state, Operation::CommitStaged { own, participants: Vec::new() });
        matches!(reply, Reply::Transaction(Transacted::Committed { .. }))
    }

    fn finish(state: &mut StateMachine) {
        while let Some(operation) = state.next_piece() {
            apply(state, operation);
        }
    }

    fn puts() -> Part {
        let put =
            |(key, ttl_ms): (&str, _)| (key.into(), Change::Put { value: Vec::new(), ttl_ms, token: None });
        Part {
            conditions: Vec::new(),
            changes: [("a", Some(4000)), ("b", Some(9000)), ("c", None)].map(put).into(),
        }
    }

    #[test]
    fn a_large_part_is_applied_once_and_whole_although_each_piece_arrives_twice() {
        let (mut part, mut edits, mut elements) = (puts(), Edits::default(), Vec::new());
        push_string(&mut elements, &vec![7; 500_000]);
        for _ in 0..7 {
            edits.append(&Edits::of(
                Kind::List,
                Action::Push { elements: &elements, front: false, creates: true },
            ));
        }
        part.changes.push(("list".into(), Change::Edit { edits, sets_ttl: false, ttl_ms: None }));
        part.conditions = ["list", "a", "other"].map(|key| (key.into(), Condition::Absent)).into();
        let (mut state, mut lock) = (StateMachine::at(Level::THREE), None);
        for piece in part.into_pieces(1) {
            [lock, _] = [lock; 2].map(|after| stage(&mut state, after, &piece));
        }
        assert_eq!(state.len(), 0);
        assert!(commit(&mut state, lock) && commit(&mut state, lock));
        while state.outline(&"list".into()).is_none_or(|list| list.length < 7) {
            assert_eq!(state.read(&Query::GetIn { key: "list".into() }, state.time), None);
            let operation = state.next_piece().unwrap();
            apply(&mut state, operation);
        }
        finish(&mut state);
        assert_eq!((state.len(), state.outline(&"list".into()).unwrap().length), (4, 7));
        assert!(state.key_locks.is_empty() && state.decisions.is_settled());
    }

    #[test]
    fn late_copies_of_some_pieces_never_commit() {
        let test = || {
            let (mut state, pieces) = (StateMachine::at(Level::THREE), puts().into_pieces(3));
            let second = pieces[..2].iter().fold(None, |after, piece| stage(&mut state, after, piece));
            let third = stage(&mut state, second, &pieces[2]);
            apply(&mut state, Operation::Abandon { id: ID });
            assert_eq!([None, third].map(|after| stage(&mut state, after, &pieces[2])), [None; 2]);
            assert!(!commit(&mut state.clone(), third));
            finish(&mut state);
            stage(&mut state, None, &pieces[0]);
            assert_eq!(stage(&mut state, second, &pieces[2]), None);
            assert!(!commit(&mut state, third) && state.is_empty());
        };
        finds(Mutation::PieceOutOfOrder, test);
        finds(Mutation::HalfPartCommitted, test);
    }

    /// A state that has applied the first of three pieces.
    fn half_applied() -> StateMachine {
        let mut state = StateMachine::at(Level::THREE);
        let lock = puts().into_pieces(3).iter().fold(None, |after, piece| stage(&mut state, after, piece));
        assert!(commit(&mut state, lock) && state.len() == 1);
        state
    }

    #[test]
    fn a_late_abort_does_not_halve_a_committed_part() {
        finds(Mutation::DecidedTwice, || {
            let mut state = half_applied();
            apply(&mut state, Operation::Abandon { id: ID });
            apply(
                &mut state,
                Operation::Decide { decisions: vec![Decision { id: ID, verdict: Verdict::Abort }] },
            );
            finish(&mut state);
            assert_eq!(state.len(), 3);
        });
    }

    #[test]
    fn a_recovery_that_missed_a_split_has_all_of_a_committed_part() {
        let test = || {
            let state = StateMachine::restore(&half_applied().export().next_piece(1 << 20)).unwrap();
            let halves =
                Division::of(2, 1).unwrap().spans().map(|span| state.clone().narrowed(span, KeyRule::Tag));
            assert_eq!(halves.map(|half| half.len()).sum::<usize>(), 3);
        };
        finds(Mutation::PiecesLeftOver, test);
        finds(Mutation::SnapshotLacksDecision, test);
    }

    #[test]
    fn an_entry_decides_few_large_parts_or_many_small_ones() {
        for (bytes, expected) in [(1, 4), (PIECE.0 / 3, 2), (PIECE.0, 1)] {
            let mut state = StateMachine::default();
            let decisions = [1, 2, 3, 4_u8].map(|number| {
                let id = TransactionId { random: number.into(), ..ID };
                let changes = vec![([number].into(), Change::Replace { value: vec![0; bytes] })];
                state.prepare(id, Part { conditions: Vec::new(), changes }, Version(1));
                Decision { id, verdict: Verdict::Abort }
            });
            assert_eq!(state.decisions_per_entry(&decisions), expected);
        }
    }

    #[test]
    fn the_time_that_a_part_waits_counts_for_its_keys() {
        let mut state = StateMachine::at(Level::THREE);
        let lock = stage(&mut state, None, &puts());
        apply(&mut state, Operation::AgePrepared { up_to: Version(0), by_ms: 500 });
        apply(&mut state, Operation::AgePrepared { up_to: lock.unwrap(), by_ms: 8000 });
        assert!(commit(&mut state, lock));
        let left = |key: &str| match state.query(&Query::Get { key: key.into() }) {
            QueryResult::Entry(entry) => entry.map(|entry| entry.ttl_ms),
            other => panic!("{other:?}"),
        };
        assert_eq!(["a", "b", "c"].map(left), [None, Some(Some(1000)), Some(None)]);
    }
}
