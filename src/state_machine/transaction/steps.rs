//! What the operations of transactions do to a partition.

use super::decisions::CommitTiming;
use super::{
    Abort, Change, Condition, Decision, DecisionRecord, Decisions, Part, Prepared, Transacted, TransactionId,
    Verdict,
};
use crate::command::{MAX_VALUE_BYTES, Operation, Reply};
use crate::effect::{KeyWrite, Step, Target};
use crate::import::Imported;
use crate::kind::{KeyEvent, Kind};
use crate::kv::KeySlot;
use crate::{Key, StateMachine};
use roundtable_core::id::{FencingToken, PartitionId, Version};
use roundtable_core::mutation::{Mutation, planted};

impl StateMachine {
    /// Whether the operation writes a key that a transaction holds. It then changes nothing, and can be repeated.
    pub fn is_locked_for(&self, operation: &Operation) -> bool {
        if self.key_locks.is_empty() {
            return false;
        }
        match operation.effect().target {
            Target::Key { key, .. } => self.key_locks.refuses_write(&key.into()),
            Target::Collection(key, _) => self.key_locks.refuses_write(key),
            Target::Part(part, Step::Whole) => self.key_locks.refuses(part),
            Target::Imported(items) => {
                items.iter().filter_map(Imported::whole_key).any(|key| self.key_locks.refuses_write(&key))
            }
            Target::AllKeys(_) => true,
            // The steps of a transaction abort it instead.
            Target::Part(_, Step::Prepare | Step::Commit(_))
            | Target::Held(_)
            | Target::Lock(_)
            | Target::Dataset { .. }
            | Target::Records => false,
        }
    }

    /// All of a transaction whose keys are in this partition.
    pub(crate) fn transact(&mut self, part: &Part, version: Version) -> Transacted {
        match self.validate(part) {
            Ok(results) => {
                self.change(part, part.fence(), version);
                Transacted::Committed { results }
            }
            Err(abort) => Transacted::Aborted(abort),
        }
    }

    /// Checks the part of a transaction and locks its keys. A repeated request gets the same reply.
    pub(crate) fn prepare(&mut self, id: TransactionId, part: Part, version: Version) -> Transacted {
        match self.key_locks.get(&id) {
            Some(Prepared { commits: Some(_), .. }) => return Transacted::Aborted(Abort::TooLate),
            Some(Prepared { lock, results, .. }) => {
                return Transacted::Prepared { lock: *lock, results: results.clone() };
            }
            None => {}
        }
        if self.key_locks.is_full() {
            return Transacted::Aborted(Abort::TooMany);
        }
        if self.key_locks.refuses(&part) {
            return Transacted::Aborted(Abort::Locked);
        }
        match self.validate(&part) {
            Ok(results) => {
                self.hold(id, version, part, &results);
                Transacted::Prepared { lock: version, results }
            }
            Err(abort) => Transacted::Aborted(abort),
        }
    }

    /// Locks the keys of a part, or of its next piece. They do not expire meanwhile.
    pub(crate) fn hold(&mut self, id: TransactionId, lock: Version, piece: Part, results: &[i64]) {
        self.key_locks
            .lock(id, lock, piece.into(), results, |key| self.keys[key.database].suspend_expiry(&key.name));
    }

    /// Ends a prepared part, or its first piece. It commits if it is held by the lock `committed`. Returns whether it does.
    pub(crate) fn conclude(&mut self, id: &TransactionId, committed: Option<Version>) -> bool {
        let held = self.key_locks.get(id).zip(committed);
        let commits =
            held.is_some_and(|(held, lock)| held.lock == lock || planted(Mutation::HalfPartCommitted));
        let is_new = self.key_locks.decide(id, commits);
        if is_new {
            self.finish_piece(id);
        }
        is_new && commits
    }

    /// Decides a transaction, as its home. `participants` have locked its other keys, each with the given lock.
    pub(crate) fn commit(
        &mut self,
        id: TransactionId,
        part: &Part,
        participants: Vec<(PartitionId, Version)>,
        version: Version,
    ) -> Reply {
        if let Some(reply) = self.decided(&id) {
            return reply;
        }
        let is_locked = self.key_locks.refuses(part) && !planted(Mutation::HomeIgnoresLocks);
        let examined = if is_locked { Err(Abort::Locked) } else { self.validate(part) };
        let record = match examined {
            Ok(results) => {
                self.change(part, part.fence(), version);
                DecisionRecord::Committed { version, results, open: participants }
            }
            Err(abort) if planted(Mutation::RefusalNotRecorded) => {
                return Reply::Transaction(Transacted::Aborted(abort));
            }
            Err(abort) => DecisionRecord::Aborted(abort),
        };
        let reply = record.reply();
        self.decisions.record(id, record, self.time);
        Reply::Transaction(reply)
    }

    /// Decides, as its home, that a transaction does not happen.
    pub(crate) fn refuse(&mut self, id: TransactionId) -> Reply {
        if let Some(reply) = self.decided(&id) {
            return reply;
        }
        self.decisions.record(id, DecisionRecord::Aborted(Abort::Locked), self.time);
        Reply::Transaction(Transacted::Aborted(Abort::Locked))
    }

    /// The answer to a commit, if it is already known. `None`: the transaction can be decided now.
    pub(crate) fn decided(&self, id: &TransactionId) -> Option<Reply> {
        if let Some(record) = self.decisions.get(id) {
            return Some(Reply::Transaction(record.reply()));
        }
        match Decisions::timing(id, self.time) {
            _ if id.generation != self.generation => Some(Reply::Transaction(Transacted::Forgotten)),
            CommitTiming::Early | CommitTiming::Unknown => Some(Reply::Transaction(Transacted::Forgotten)),
            CommitTiming::Late => Some(Reply::Transaction(Transacted::Aborted(Abort::TooLate))),
            // The client asks again. Without a record, a late copy of the request could still commit.
            CommitTiming::InTime if self.decisions.is_full() => Some(Reply::TooManySessions),
            CommitTiming::InTime => None,
        }
    }

    /// Answers a participant that has not heard the decision. If there is none, the transaction is aborted.
    ///
    /// The participant then releases its keys, so the answer is *abort* only if the transaction can never commit.
    pub(crate) fn inquire(&mut self, id: TransactionId, from: PartitionId) -> Verdict {
        if let Some(record) = self.decisions.get(&id) {
            return record.verdict(from);
        }
        match Decisions::timing(&id, self.time) {
            // This partition was recovered without its newest entries. It may have committed the transaction, but then it
            // has lost its own part of it, and it will never commit it again.
            _ if id.generation != self.generation => Verdict::Abort,
            // It cannot commit any more, or its participants have all confirmed.
            CommitTiming::Late | CommitTiming::Unknown => Verdict::Abort,
            CommitTiming::Early if planted(Mutation::AbortNotRecorded) => Verdict::Abort,
            // Binaries of level 1 record nothing here, and all replicas must do the same.
            CommitTiming::Early
                if !self.level.records_early_aborts() || !self.decisions.has_room_for_early(self.time) =>
            {
                Verdict::Later
            }
            CommitTiming::InTime if self.decisions.is_full() => Verdict::Later,
            CommitTiming::Early | CommitTiming::InTime => {
                self.decisions.record(id, DecisionRecord::Aborted(Abort::TooLate), self.time);
                Verdict::Abort
            }
        }
    }

    /// Does what the homes of these transactions have decided.
    pub(crate) fn decide(&mut self, decisions: Vec<Decision>) {
        for Decision { id, verdict } in decisions {
            match verdict {
                Verdict::Commit { lock } => drop(self.conclude(&id, Some(lock))),
                Verdict::Abort => drop(self.conclude(&id, None)),
                Verdict::Later => {}
            }
        }
    }

    /// Participants have done what this home decided.
    pub(crate) fn settle(&mut self, confirmed: &[(TransactionId, PartitionId)]) {
        for (id, participant) in confirmed {
            self.decisions.confirm(id, *participant);
        }
    }

    /// Checks a part against the present state. Returns the results that its changes will have.
    pub(super) fn validate(&self, part: &Part) -> Result<Vec<i64>, Abort> {
        for (number, (key, condition)) in (0..).zip(&part.conditions) {
            let slot = || self.keys.get(key);
            let holds = match condition {
                Condition::Exists => slot().is_some(),
                Condition::Absent => slot().is_none(),
                Condition::Version(version) => slot().is_some_and(|it| it.version == *version),
                Condition::Value(value) => {
                    slot().is_some_and(|it| it.kind == Kind::String && it.value == value)
                }
                Condition::Holding(token) => self.locks.is_held_with(&key.name, *token),
                Condition::Fence(_) => true,
            };
            if !holds {
                return Err(Abort::Condition { number, found: slot().map(|slot| slot.version) });
            }
        }
        let mut results = Vec::new();
        for (number, (key, change)) in (0..).zip(&part.changes) {
            if let Some(token) = change.token()
                && let Err(refusal) = self.check_token(key, token)
            {
                let current = match refusal {
                    Reply::Fenced { current } => current,
                    Reply::TokenTooOld { oldest } => oldest,
                    _ => token,
                };
                return Err(Abort::Fenced { number, current });
            }
            match change {
                Change::Expire { .. } if self.keys.get(key).is_none() => return Err(Abort::Unfit { number }),
                Change::Put { .. }
                | Change::PutKind { .. }
                | Change::Replace { .. }
                | Change::Expire { .. } => {}
                Change::Splice { at, removed, inserted } => {
                    let length = self.keys.get(key).and_then(|slot| Some(slot.flat()?.len()));
                    let rest = length.and_then(|length| length.checked_sub(*at as usize + *removed as usize));
                    let sum = rest.map(|rest| *at as usize + inserted.len() + rest);
                    if sum.is_none_or(|sum| sum > MAX_VALUE_BYTES) {
                        return Err(Abort::Unfit { number });
                    }
                }
                Change::Edit { edits, .. } => {
                    results.push(self.examine_edits(key, edits).ok_or(Abort::Unfit { number })?);
                }
                Change::Delete { .. } => results.push(i64::from(self.keys.get(key).is_some())),
                Change::Increment { by } => {
                    let value = self.keys.get(key).map_or(Some(0), |slot| slot.integer());
                    let sum = value.and_then(|value| value.checked_add(*by));
                    results.push(sum.ok_or(Abort::NotAnInteger { number })?);
                }
            }
        }
        Ok(results)
    }

    /// Makes the changes of an examined part. Each key gets at least the token `fence`.
    pub(super) fn change(&mut self, part: &Part, fence: Option<FencingToken>, version: Version) {
        for (key, change) in &part.changes {
            match change {
                Change::Put { value, ttl_ms, token } => {
                    self.set(
                        key,
                        KeySlot { token: fence.max(*token), ..KeySlot::new(value, version) },
                        *ttl_ms,
                    );
                }
                Change::PutKind { kind, value, ttl_ms, token } => {
                    let slot = KeySlot { kind: *kind, token: *token, ..KeySlot::new(value, version) };
                    let large = self.precomputed.take_enlarged(key);
                    let enlarged = KeySlot { large: large.as_ref(), ..slot.bare() };
                    self.set(key, if large.is_some() { enlarged } else { slot }, *ttl_ms);
                }
                Change::Splice { at, removed, inserted } => {
                    let Some(slot) = self.keys.get(key) else { continue };
                    let old = slot.flat().unwrap_or_default();
                    let (before, rest) = old.split_at(old.len().min(*at as usize));
                    let after = rest.get(*removed as usize..).unwrap_or_default();
                    let value = [before, inserted, after].concat();
                    let kind = slot.kind;
                    let expiry = slot.expiry;
                    self.insert(key, KeySlot { kind, expiry, ..KeySlot::new(&value, version) });
                }
                Change::Edit { edits, sets_ttl, ttl_ms } => {
                    let has_changed = self.edit(key, edits, version).has_changed;
                    if *sets_ttl {
                        self.expire(key, *ttl_ms, version);
                        if !has_changed {
                            self.unedited.push((key.clone(), KeyEvent::of_ttl(*ttl_ms)));
                        }
                    }
                }
                Change::Expire { ttl_ms } => drop(self.expire(key, *ttl_ms, version)),
                Change::Delete { token: None } => drop(self.delete(key)),
                Change::Delete { token: Some(token) } => drop(self.delete_fenced(key, *token)),
                Change::Increment { by } => drop(self.increment(key, *by, version)),
                Change::Replace { value } => {
                    let expiry = self.keys.get(key).and_then(|slot| slot.expiry);
                    self.insert(key, KeySlot { expiry, ..KeySlot::new(value, version) });
                }
            }
            if let Some(token) = fence.filter(|token| self.fence(key) < Some(*token)) {
                self.restore_token(key, token);
            }
        }
    }

    /// The keys and locks that an operation is about to change, for the clients that watch them. Each has its event;
    /// `None`: the key is set or deleted.
    pub fn changed_by(&self, operation: &Operation) -> Vec<(Key, Option<KeyEvent>)> {
        let changes = |part: &Part| {
            part.changes.iter().map(|(key, change)| (key.clone(), change.event())).collect::<Vec<_>>()
        };
        match operation.effect().target {
            Target::Key { key, write, .. } => {
                let event = match write {
                    KeyWrite::Increment => Some(KeyEvent::Incremented),
                    KeyWrite::Expire { ttl_ms } => Some(KeyEvent::of_ttl(ttl_ms)),
                    KeyWrite::Set { .. } | KeyWrite::Delete => None,
                };
                vec![(key.into(), event)]
            }
            Target::Collection(key, edits) => vec![(key.clone(), edits.event())],
            Target::Part(part, Step::Whole | Step::Commit(_)) => changes(part),
            Target::Held(_) => self.pieces_ended_by(operation).flat_map(changes).collect(),
            Target::Imported(items) => {
                items.iter().filter_map(Imported::whole_key).map(|key| (key, None)).collect()
            }
            Target::Lock(name) => vec![(name.into(), None)],
            // For a change of all keys, the caller notifies all watchers itself.
            Target::AllKeys(_)
            | Target::Part(_, Step::Prepare)
            | Target::Dataset { .. }
            | Target::Records => Vec::new(),
        }
    }

    /// Transactions that wait for a decision, or have pieces left after it, oldest first.
    pub fn undecided(&self) -> impl Iterator<Item = (Version, TransactionId)> {
        self.key_locks.by_age()
    }

    /// Commits after `version` that this partition decided, each with the participants that have not confirmed.
    pub fn unconfirmed(
        &self,
        version: Version,
    ) -> impl Iterator<Item = (Version, TransactionId, &[(PartitionId, Version)])> {
        self.decisions.open_after(version)
    }
}
