//! The data of one partition: its keys, locks, sessions, transactions and datasets, and the rules by which commands
//! change them. This is the state machine that Raft replicates, so it is a deterministic function of the partition's
//! log.
//!
//! Start reading at [`StateMachine::apply`]. [`Operation`] lists the writes, and [`Query`] lists the reads.
//!
//! **Guarantee.** Replicas that applied the same commands at the same indexes are equal, byte for byte in their
//! [`StateMachine::snapshot`]s, and gave the same replies. So nothing here reads a clock, uses randomness, or depends
//! on the order of a hash map; each command carries its timestamp.
//!
//! **A command has the same effect for ever**, limits and evictions included: later binaries replay today's logs.
//! Change a rule before the command is proposed, or with a new operation. `tests/data/released` has the logs of
//! released binaries.
//!
//! **Expiry** happens only when a command is applied: the command first advances the partition's time, then removes
//! what is due, then does its work. Reads do not expire anything. The leader keeps reads punctual by proposing
//! [`Operation::Advance`] when something is due.
//!
//! **Versions** and fencing tokens are the log index plus an offset, added in one place. The offset serves a state that
//! is not the first to assign versions to its keys: see `generation`. It only grows.
//!
//! **Retries** are recognised by sessions: see [`MAX_DEADLINE`], [`SESSION_TTL`].
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable`, `roundtable-node` or `roundtable-client`.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]

mod cache;
mod calendar;
mod changes;
pub mod collection;
mod command;
mod datasets;
mod effect;
mod excerpt;
mod exhaustive;
mod fence;
mod flush;
#[cfg(test)]
mod fuzz;
mod garbage;
mod generation;
mod import;
mod key;
mod key_lease;
mod kind;
mod kv;
mod listing;
mod local_copy;
mod lock;
mod log_page;
#[cfg(test)]
mod longest_entries;
mod memory;
mod older;
mod query;
mod registrations;
mod session;
mod snapshot;
mod split;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod transaction;
mod work;

pub use cache::KeyFilter;
pub use cache::{CacheGrant, CacheRenewal, CacheRenewed};
pub use cache::{CacheRecall, KeyFingerprint, MAX_CACHE_LIST};
pub use changes::{Activity, Bookmark, ChangesPage, ChangesQuery, MAX_RECORDED_KEYS, PrefixLease, Selection};
pub use collection::{Edited, Edits};
pub use command::{
    Command, LimitError, MAX_KEY_BYTES, MAX_VALUE_BYTES, Operation, Origin, PartitionTime, Reply,
};
pub use datasets::{MAX_DATASETS, MAX_LISTED_DATASETS, MAX_MANIFEST_BYTES, Replaces, SealedDataset};
pub use effect::{Effect, KeyWrite, Sender, Step, Target};
pub use excerpt::Excerpt;
pub use exhaustive::{Change, Condition, Kind};
pub use fence::MAX_DELETED_BYTES;
pub use generation::MIN_LOCK_DELAY_MS;
pub use import::{ImportState, Imported, MAX_IMPORTED, MAX_IMPORTED_BYTES};
pub use key::{Database, Key};
pub use key_lease::MAX_LEASED_KEYS;
pub use key_lease::{LeaseMode, LeaseRequest, LeaseScope, PartitionMark};
pub use kind::joined;
pub use kind::{KeyEvent, Verb, push_string, strings};
pub use listing::Listing;
pub use local_copy::LocalCopy;
pub use lock::{
    Claim, ClaimState, ClaimView, LockMode, LockView, MAX_CLAIMS, MAX_HOLDERS, MAX_LEASE_MS, MAX_LISTED,
    MAX_NOTE_BYTES, MAX_RENEWED, MAX_WAITERS, MIN_LEASE_MS,
};
pub use log_page::LogPage;
pub use log_page::each_command;
pub use memory::MemoryParts;
pub use older::Translator;
pub use query::BYTES_PER_KEY;
pub use query::{
    DatabaseSize, Entry, KeyBytes, KeyHead, MAX_EVENTS, MAX_NAMES, MAX_SCAN_BYTES, MAX_SCAN_ENTRIES,
    MAX_TRIED, PageSize, Position, Query, QueryResult, Stamp, Want, Watch,
};
pub use registrations::RegisterIf;
pub use session::{
    MAX_DEADLINE, MAX_REMEMBERED, MAX_REMEMBERED_IN_ALL, MAX_SESSIONS, SESSION_GUARD, SESSION_TTL,
};

pub use snapshot::{Frozen, Restoring};
pub use snapshot::{Verified, Verifying};
pub use split::Cut;
pub use split::Half;
pub use transaction::{
    Abort, Decision, HomeClock, MAX_PART_BYTES, MAX_PARTICIPANTS, MAX_TRANSACTION_KEYS, Part, Transacted,
    TransactionId, Verdict,
};
pub use transaction::{MAX_STAGED_BYTES, MAX_STAGED_KEYS};
pub use work::{NextWork, SLICE_US};

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use calendar::Calendar;
use collection::{Collection, Precomputed};
use datasets::Datasets;
use fence::Fences;
use kv::{Databases, KeyMap, KeyRange, KeySlot};
use lock::{LockRequest, LockTable, QueueLease};
use registrations::Registrations;
use roundtable_core::codec::DecodeError;
use roundtable_core::id::{FencingToken, SwarmId, Version};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::level::Level;
use session::Sessions;
use transaction::{Decisions, KeyLocks};

/// The log's own forms of [`Kind`], [`Change`] and [`Condition`]. Unlike those, they can grow.
pub mod logged {
    pub use super::kind::Kind;
    pub use super::transaction::{Change, Condition};
}

/// The highest offset that is added to log indexes: even the longest log stays below 2^61, and no sum overflows.
pub const MAX_VERSION_FLOOR: u64 = 1 << 60;

/// The state of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StateMachine {
    /// The highest level of the operations that its leader accepts. Never decreases.
    level: Level,
    /// How often the partition was split, and the upper half of the last split: see `split`.
    depth: u8,
    half: Option<Box<Half>>,
    time: PartitionTime,
    /// Converts partition time to the time by which keys expire.
    calendar: Calendar,
    /// Index of the command applied last.
    applied: u64,
    // Added to log indexes to make versions, and only ever raised. Invariant: at most MAX_VERSION_FLOOR.
    version_offset: u64,
    /// The offset at the beginning of the last generation; 0: this is the first.
    generation: u64,
    keys: Databases,
    fences: Fences,
    /// Shared while a thread divides it for a split.
    locks: Arc<LockTable>,
    registrations: Registrations,
    datasets: Datasets,
    sessions: Sessions,
    key_locks: KeyLocks,
    decisions: Decisions,
    /// Progress of the last backup that was restored here, if any.
    import: Option<ImportState>,
    /// A large collection that a restore or a snapshot is bringing, until it is whole and its key appears.
    staged: Collection,
    /// Results that the next command need not compute. Not replicated.
    precomputed: Precomputed,
    /// The keys of which the current command has changed only the time to live, despite an edit. Not replicated, and
    /// empty between commands.
    unedited: Vec<(Key, KeyEvent)>,
    // Invariant: a sealed partition holds no key, lock, dataset or fencing token.
    sealed: Option<Seal>,
}

/// A partition refuses writes because its swarm is dissolving into another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Seal {
    /// The swarm that remains.
    into: SwarmId,
    /// The attempt that holds the seal.
    attempt: u128,
    /// The version at which that attempt sealed the first partition, by that partition's log.
    epoch: Version,
    /// Whether the seal is permanent.
    dissolved: bool,
}

impl StateMachine {
    /// An empty state of this level.
    pub fn at(level: Level) -> Self {
        Self { level, ..Self::default() }
    }

    /// The highest level of the operations that the partition accepts.
    pub fn level(&self) -> Level {
        self.level
    }

    /// Applies the command at `index` of the log.
    ///
    /// Indexes must grow from call to call. Any command can be applied; the proposer checks its limits
    /// ([`Operation::check`]).
    pub fn apply(&mut self, index: u64, command: Command) -> Reply {
        self.apply_with_events(index, command).0
    }

    /// As [`StateMachine::apply`]. Also returns the events that differ from those of [`StateMachine::changed_by`], which
    /// can't know whether an edit will change any element.
    pub fn apply_with_events(&mut self, index: u64, command: Command) -> (Reply, Vec<(Key, KeyEvent)>) {
        let offset = self.version_offset;
        let reply = self.apply_with(index, command, |_, operation| operation);
        self.precomputed = Precomputed::default();
        debug_assert!(self.version_offset >= offset);
        (reply, std::mem::take(&mut self.unedited))
    }

    fn locks_mut(&mut self) -> &mut LockTable {
        Arc::make_mut(&mut self.locks)
    }

    /// Applies a command. If its operation is executed, `replace` may first exchange it for another one.
    fn apply_with(
        &mut self,
        index: u64,
        command: Command,
        replace: impl FnOnce(&Self, Operation) -> Operation,
    ) -> Reply {
        self.time = self.time.max(command.time);
        self.applied = index;
        let version = self.version_at(index);
        self.expire_keys(self.time, usize::MAX);
        if self.locks.next_due().is_some_and(|due| due <= self.time) {
            Arc::make_mut(&mut self.locks).expire(version, self.time);
        }
        self.sessions.expire(self.time);
        self.decisions.expire(self.time);
        if let Some(Seal { into, epoch, .. }) = self.sealed
            && command.operation.is_about_content()
        {
            // The command has no effect and is not remembered, so its retry can succeed once the seal is broken.
            return Reply::Sealed { into, epoch };
        }
        let Some(origin) = command.origin else {
            if self.is_locked_for(&command.operation) {
                return Reply::Locked;
            }
            return self.execute(version, replace(self, command.operation));
        };
        if let Err(answer) = self.sessions.admit(origin, self.time) {
            return answer;
        }
        if self.is_locked_for(&command.operation) {
            // Not remembered: the same write succeeds once the key is free.
            return Reply::Locked;
        }
        let reply = self.execute(version, replace(self, command.operation));
        // A released client repeats such a write under the same number.
        if !matches!(reply, Reply::Split) {
            self.sessions.remember(origin, reply.clone());
        }
        reply
    }

    /// Removes the first keys that are due at a time, at most so many. Returns their number.
    fn expire_keys(&mut self, time: PartitionTime, most: usize) -> usize {
        let mut count = 0;
        while count < most
            && let Some((key, token)) = self.keys.pop_due(self.calendar.for_keys(time))
        {
            if let Some(token) = token {
                self.fences.remember(&key, token);
            }
            count += 1;
        }
        for key in self.lapsed(time).take(most - count).collect::<Vec<_>>() {
            self.delete(&key);
            count += 1;
        }
        count
    }

    /// Reads the whole state: see `invariant`.
    ///
    /// # Errors
    /// If an invariant doesn't hold. The error names the first one that is violated.
    pub fn check_invariants(&self) -> Checked {
        let is_empty = self.keys.len() == 0 && self.locks.is_empty() && self.datasets.is_empty();
        ensure!(self.sealed.is_none() || (is_empty && self.fences.is_empty()));
        ensure!(self.version_offset <= MAX_VERSION_FLOOR);
        for (database, keys) in self.keys.each() {
            keys.check_invariants(|name| self.key_locks.refuses_write(&database.key(name)))?;
        }
        self.staged.check_invariants()?;
        self.fences.check_invariants()?;
        self.locks.check_invariants()?;
        self.check_registrations()?;
        self.datasets.check_invariants()?;
        self.sessions.check_invariants()?;
        self.key_locks.check_invariants()?;
        self.decisions.check_invariants(self.time)?;
        self.half().map_or(Ok(()), |half| half.state.check_invariants())
    }

    /// The only place where a log index becomes a version.
    fn version_at(&self, index: u64) -> Version {
        Version(index.saturating_add(self.version_offset))
    }

    /// The version of the command applied last.
    pub fn latest(&self) -> Version {
        self.version_at(self.applied)
    }

    /// At least every version and token assigned so far, and below every later one.
    pub fn highest(&self) -> Version {
        self.version_at(self.applied).max(Version(self.locks.last_token().0))
    }

    /// The highest fencing token that any write here had; 0: none had one.
    pub fn highest_fence(&self) -> FencingToken {
        self.fences.highest()
    }

    /// The operation that forgets the lower half of the tokens of deleted keys, if they take more than so many bytes.
    pub fn forgetting_tokens(&self, most_bytes: usize) -> Option<Operation> {
        (self.fences.bytes() > most_bytes).then(|| Operation::ForgetTokens { up_to: self.fences.median() })
    }

    /// The highest fencing token that a key was written with, if that is known.
    pub fn fence(&self, key: &Key) -> Option<FencingToken> {
        match self.check_token(key, FencingToken(0)) {
            Err(Reply::Fenced { current }) => Some(current),
            _ => None,
        }
    }

    /// Raises every later version and token by `leap`.
    ///
    /// # Errors
    /// If the offset would exceed [`MAX_VERSION_FLOOR`]; the state is then unchanged.
    pub fn raise_by(&mut self, leap: u64) -> Result<(), LimitError> {
        match self.version_offset.checked_add(leap) {
            Some(version_offset) if version_offset <= MAX_VERSION_FLOOR => {
                self.version_offset = version_offset;
                self.generation = version_offset;
                Ok(())
            }
            _ => Err(LimitError::VersionFloor),
        }
    }

    /// Makes every later version higher than `above`; no effect if that is already so.
    fn raise(&mut self, above: Version) -> Reply {
        let needed = above.0.saturating_sub(self.applied).min(MAX_VERSION_FLOOR);
        self.version_offset = self.version_offset.max(needed);
        Reply::VersionsRaised { highest: self.highest() }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each operation")]
    fn execute(&mut self, version: Version, operation: Operation) -> Reply {
        let now = self.time;
        match operation {
            Operation::Put { key, value, ttl_ms } => self.put(key, &value, version, ttl_ms),
            Operation::PutCached { key, value, .. } => self.put(key, &value, version, None),
            Operation::Delete { key } => self.delete(&key.into()),
            Operation::CompareAndSwap { key, expected, value, ttl_ms } => match self.version(&key) {
                found if found == expected => self.put(key, &value, version, ttl_ms),
                found => Reply::Conflict { version: found },
            },
            Operation::CompareAndDelete { key, expected } => match self.version(&key) {
                Some(found) if found == expected => self.delete(&key.into()),
                found => Reply::Conflict { version: found },
            },
            Operation::CompareAndReplace { key, expected, value } => {
                match self.keys[Database::FIRST].get(&key) {
                    Some(KeySlot { version: found, expiry, .. }) if found == expected => {
                        self.insert(&key.into(), KeySlot { expiry, ..KeySlot::new(&value, version) })
                    }
                    found => Reply::Conflict { version: found.map(|slot| slot.version) },
                }
            }
            Operation::Clear { .. } => self.clear(Some(Database::FIRST)),
            Operation::Flush { database, .. } => self.clear(database),
            Operation::Increment { key, by } => self.increment(&key.into(), by, version),
            Operation::Expire { key, ttl_ms } => self.expire(&key.into(), ttl_ms, version),
            Operation::Edit { key, edits } => Reply::Edited(self.edit(&key, &edits, version)),
            Operation::Advance => Reply::Advanced,
            Operation::SetDate { epoch_ms, off_ms } => self.set_date(epoch_ms, off_ms),
            Operation::RaiseLevel { to } => {
                self.level = self.level.max(to);
                Reply::Advanced
            }
            Operation::Seal { into, attempt, epoch } => self.seal(into, attempt, epoch.unwrap_or(version)),
            Operation::Unseal { attempt } => {
                if self.sealed_by(attempt).is_some_and(|seal| !seal.dissolved) {
                    self.sealed = None;
                }
                Reply::Unsealed
            }
            Operation::Dissolve { attempt, epoch } => self.dissolve(attempt, epoch),
            Operation::RaiseVersions { above } => self.raise(above),
            Operation::Import { backup, number, items } => self.import(backup, number, items, version),
            Operation::Acquire { name, claim, mode, lease_ms, wait, note } => {
                let request = LockRequest { name, claim, mode, lease_ms, note };
                self.locks_mut().acquire(request, wait, version, now)
            }
            Operation::AcquireQueued { name, claim, mode, lease_ms, place_ms, wait_ms, note } => {
                let request = LockRequest { name, claim, mode, lease_ms, note };
                self.locks_mut().contend(request, QueueLease::new(place_ms, wait_ms, now), version, now)
            }
            Operation::Renew { session, numbers, .. } => self.renew(session, &numbers),
            Operation::Register { key, value, claim, lease_ms, when } => {
                self.register(key.into(), KeySlot::new(&value, version), (claim, lease_ms), when)
            }
            Operation::Unregister { key, claim } => self.unregister(&key.into(), claim),
            Operation::Release { name, claim } => self.locks_mut().release(&name, claim, version, now),
            Operation::SetNote { name, claim, note } => {
                self.locks_mut().set_note(&name, claim, note, version)
            }
            Operation::PutFenced { key, value, ttl_ms, token } => {
                let key = key.into();
                let slot = KeySlot { token: Some(token), ..KeySlot::new(&value, version) };
                self.check_token(&key, token).err().unwrap_or_else(|| self.set(&key, slot, ttl_ms))
            }
            Operation::DeleteFenced { key, token } => {
                let key = key.into();
                self.check_token(&key, token).err().unwrap_or_else(|| self.delete_fenced(&key, token))
            }
            Operation::SealDataset { name, manifest } => self.datasets.seal(name, manifest, version),
            Operation::ReplaceDataset { name, manifest, replaces } => {
                self.datasets.replace(name, manifest, replaces, version)
            }
            Operation::RemoveDataset { name, id } => self.datasets.remove(&name, id),
            Operation::Transact { part } => Reply::Transaction(self.transact(&part, version)),
            Operation::Prepare { id, part } => Reply::Transaction(self.prepare(id, part, version)),
            Operation::Abandon { id } => {
                self.conclude(&id, None);
                Reply::Transaction(Transacted::Done)
            }
            Operation::Commit { id, part, participants } => self.commit(id, &part, participants, version),
            Operation::Stage { id, after, part } => Reply::Transaction(
                self.stage_piece(id, after, part, version).unwrap_or_else(Transacted::Aborted),
            ),
            Operation::CommitStaged { own, participants } => self.commit_staged(own, participants, version),
            Operation::FinishPiece { id } => {
                self.finish_piece(&id);
                Reply::Advanced
            }
            Operation::AgePrepared { up_to, by_ms } => self.age_prepared(up_to, by_ms),
            Operation::Refuse { id } => self.refuse(id),
            Operation::Decide { decisions } => {
                self.decide(decisions);
                Reply::Transaction(Transacted::Done)
            }
            Operation::Inquire { id, from } => {
                Reply::Transaction(Transacted::Decided(self.inquire(id, from)))
            }
            Operation::Settle { confirmed } => {
                self.settle(&confirmed);
                Reply::Transaction(Transacted::Done)
            }
            Operation::Split { cut, term } => self.split(cut, term),
            Operation::ForgetHalf { depth } => self.forget_half(depth),
            Operation::Recall { transaction } => self.reply_from_before_split(transaction),
            Operation::EndLockDelay => self.end_lock_delay(),
            Operation::ForgetTokens { up_to } => {
                self.fences.forget(up_to);
                Reply::Advanced
            }
        }
    }

    fn put(&mut self, key: Vec<u8>, value: &[u8], version: Version, ttl_ms: Option<u64>) -> Reply {
        self.set(&key.into(), KeySlot::new(value, version), ttl_ms)
    }

    fn seal(&mut self, into: SwarmId, attempt: u128, epoch: Version) -> Reply {
        match self.sealed {
            Some(seal) if seal.dissolved => Reply::Dissolved { into: seal.into },
            Some(seal) if seal.epoch > epoch => Reply::Unsealed,
            // An attempt seals only the partitions that the swarm began with.
            _ if self.depth > 0 => Reply::NotEmpty,
            // A client that wrote recently may retry; its answers must not be lost with the swarm.
            _ if !self.is_empty() || self.sessions.len() + self.decisions.len() > 0 => Reply::NotEmpty,
            _ => {
                self.sealed = Some(Seal { into, attempt, epoch, dissolved: false });
                Reply::Sealed { into, epoch }
            }
        }
    }

    fn dissolve(&mut self, attempt: u128, epoch: Version) -> Reply {
        let Some(seal) = self.sealed_by(attempt).filter(|seal| seal.epoch == epoch) else {
            return Reply::Unsealed;
        };
        seal.dissolved = true;
        Reply::Dissolved { into: seal.into }
    }

    fn sealed_by(&mut self, attempt: u128) -> Option<&mut Seal> {
        self.sealed.as_mut().filter(|seal| seal.attempt == attempt)
    }

    /// Writes a key that expires after this time. The caller has checked its token, if there is one.
    fn set(&mut self, key: &Key, slot: KeySlot<'_>, ttl_ms: Option<u64>) -> Reply {
        if let Some(token) = slot.token {
            self.fences.accepted(token);
        }
        let expiry = ttl_ms.map(|ttl| PartitionTime(self.calendar.for_keys(self.time).0.saturating_add(ttl)));
        self.insert(key, KeySlot { expiry, ..slot })
    }

    /// Sets the time to live of a key, and keeps its value.
    fn expire(&mut self, key: &Key, ttl_ms: Option<u64>, version: Version) -> Reply {
        let Some(slot) = self.keys.get(key) else { return Reply::NotFound };
        let kind = slot.kind;
        let value = slot.value.to_vec();
        let large = slot.large.cloned();
        self.set(key, KeySlot { kind, large: large.as_ref(), ..KeySlot::new(&value, version) }, ttl_ms)
    }

    /// Removes a key with a token that it accepts.
    fn delete_fenced(&mut self, key: &Key, token: FencingToken) -> Reply {
        self.registrations.remove(key);
        let existed = self.keys.remove(key);
        self.fences.remember(key, token);
        Reply::Deleted { existed }
    }

    /// Writes a key. Without a token, it keeps the one that it had, even if it was deleted since.
    fn insert(&mut self, key: &Key, slot: KeySlot<'_>) -> Reply {
        self.registrations.remove(key);
        let mut known = None;
        if self.keys[key.database].fenced() > 0 || !self.fences.is_empty() {
            known = match self.keys.get(key) {
                Some(slot) => slot.token,
                None => self.fences.take(key),
            };
        }
        let slot = KeySlot { token: slot.token.max(known), ..slot };
        match Collection::enlarged(slot.kind, slot.value, self.level) {
            Some(empty) if empty.len() == 0 => {
                self.keys.insert(key, KeySlot { value: &empty.flat(), ..slot });
            }
            Some(large) => self.keys.insert(key, KeySlot { large: Some(&large), ..slot.bare() }),
            None => self.keys.insert(key, slot),
        }
        Reply::Written { version: slot.version }
    }

    fn delete(&mut self, key: &Key) -> Reply {
        let may_have_token = self.keys[key.database].fenced() > 0;
        let token = may_have_token.then(|| self.keys.get(key)?.token).flatten();
        self.registrations.remove(key);
        let existed = self.keys.remove(key);
        if let Some(token) = token {
            self.fences.remember(key, token);
        }
        Reply::Deleted { existed }
    }

    /// `Err`: a write with this token must not be applied; this is its reply.
    fn check_token(&self, key: &Key, token: FencingToken) -> Result<(), Reply> {
        match self.keys.get(key) {
            Some(KeySlot { token: Some(current), .. }) if current > token => Err(Reply::Fenced { current }),
            Some(_) => Ok(()),
            None => self.fences.check(key, token),
        }
    }

    fn increment(&mut self, key: &Key, by: i64, version: Version) -> Reply {
        let (sum, expiry) = match self.keys.get(key) {
            Some(slot) => (slot.integer().and_then(|value| value.checked_add(by)), slot.expiry),
            None => (Some(by), None),
        };
        let Some(value) = sum else { return Reply::NotAnInteger };
        self.insert(key, KeySlot { expiry, ..KeySlot::new(value.to_string().as_bytes(), version) });
        Reply::Incremented { value, version }
    }

    /// Answers a query from the current state.
    pub fn query(&self, query: &Query) -> QueryResult {
        self.query_at(query, self.time)
    }

    /// Whether the answer to a query may depend on the time that has passed since the last command. Few keys expire, so
    /// most reads need no clock.
    pub fn shows_time(&self, query: &Query) -> bool {
        matches!(query, Query::HomeClock | Query::LockDelay | Query::GetCached { .. })
            || self.keys.next_due().is_some()
            || self.registered() > 0
    }

    /// Answers a query with the times to live that keys have left at `now`, which may be later than the last command.
    pub fn query_at(&self, query: &Query, now: PartitionTime) -> QueryResult {
        let plain = &self.keys[Database::FIRST];
        match query {
            Query::Get { key } => {
                self.with_leases(key, QueryResult::Entry(plain.entry(key, self.calendar.for_keys(now))), now)
            }
            Query::GetIn { key } | Query::GetCached { key, .. } => {
                let entry = self.keys[key.database].brief_entry(&key.name, self.calendar.for_keys(now));
                let answer = QueryResult::Entry(entry);
                if key.is_plain() { self.with_leases(&key.name, answer, now) } else { answer }
            }
            Query::Head { key } => QueryResult::Head(self.keys.get(key).map(|slot| {
                let lease_ms = key.is_plain().then(|| self.lease_left_ms(&key.name, now)).flatten();
                let ttl_ms = lease_ms.or(slot.ttl_ms(self.calendar.for_keys(now)));
                KeyHead { kind: slot.kind, length: slot.value.len() as u64, ttl_ms }
            })),
            Query::GetMany { keys } => {
                let mut room = keys.len() * BYTES_PER_KEY;
                let free = (0..).zip(keys).filter(|(_, key)| !self.key_locks.refuses_read(key));
                let found = free.filter_map(|(number, key)| {
                    room = room.checked_sub(self.keys.get(key).map_or(0, |slot| slot.value.len()))?;
                    match self.query_at(&Query::GetIn { key: key.clone() }, now) {
                        QueryResult::Entry(entry) => Some((number, entry)),
                        _ => None,
                    }
                });
                QueryResult::Entries(found.collect())
            }
            Query::Try { key, version, before, each } => {
                QueryResult::Tried(self.try_edits(key, *version, (before, each), self.calendar.for_keys(now)))
            }
            Query::Scan { prefix, after, .. } | Query::List { prefix, after, .. } => {
                self.page(query, KeyRange { prefix, after, until: None }, now)
            }
            Query::Keys { from, limit, kind } => plain.by_checksum(&[], *from, *limit, *kind),
            Query::KeysIn { database, from, limit, kind } => {
                self.keys[*database].by_checksum(&[], *from, *limit, *kind)
            }
            Query::KeysWith { database, prefix, from, limit, kind } => {
                self.keys[*database].by_checksum(prefix, *from, *limit, *kind)
            }
            // Only a leader keeps a listing from one page to the next.
            Query::Names { database, prefix, after, listing } => {
                let (names, more) = self.listing(*database, prefix, now).page(prefix, after);
                QueryResult::Names { names, listing: more.then(|| listing.unwrap_or_default()) }
            }
            Query::Sizes => {
                let size = |keys: &KeyMap| DatabaseSize {
                    keys: keys.len() as u64,
                    expiring: keys.expiring() as u64,
                };
                QueryResult::Sizes {
                    level: self.level,
                    sizes: self.keys.each().map(|(_, keys)| size(keys)).collect(),
                }
            }
            Query::Stamps { keys } => {
                let now = self.calendar.for_keys(now);
                let stamps = keys.iter().map(|key| self.keys[key.database].stamp(&key.name, now));
                QueryResult::Stamps { term: 0, stamps: stamps.collect() }
            }
            Query::Lock { name } => QueryResult::Lock(self.locks.view(name, self.time)),
            Query::Claim(retired) => match *retired {},
            Query::Locks { after, limit } => self.locks.page(after, *limit, self.time),
            Query::Dataset { name, with_blocks } => {
                QueryResult::Dataset(self.datasets.get(name, *with_blocks))
            }
            Query::Datasets { after, limit } => self.datasets.page(after, *limit),
            Query::HomeClock => QueryResult::HomeClock(HomeClock { time: now, generation: self.generation }),
            Query::LockDelay => QueryResult::LockDelay { left_ms: self.lock_delay_ms(now) },
            // Only the leader answers it, from its log.
            Query::Log { .. } => QueryResult::Log(None),
            // Only the leader has a record of changes.
            Query::Changed(_) => {
                QueryResult::Changed(ChangesPage::unknown(Position { term: 0, index: 0 }).into())
            }
            Query::Contents => QueryResult::Contents {
                empty: self.accepts_backup(),
                import: self.import,
                keys: plain.len() as u64,
            },
        }
    }

    /// Answers [`Query::Scan`] or [`Query::List`] with the keys of a range.
    fn page(&self, query: &Query, range: KeyRange<'_>, now: PartitionTime) -> QueryResult {
        let read = |size, with_values| {
            self.keys[Database::FIRST].page(range, size, with_values, self.calendar.for_keys(now))
        };
        let page = match *query {
            Query::Scan { limit, .. } => {
                let (entries, next) = read(PageSize { entries: limit, bytes: u32::MAX }, true);
                QueryResult::Page { entries, more: next.is_some() }
            }
            Query::List { size, with_values, .. } => {
                let (entries, next) = read(size, with_values);
                QueryResult::Listed { entries, next }
            }
            _ => unreachable!("no other query has a range"),
        };
        self.with_leases(range.prefix, page, now)
    }

    /// The answer to a watch, if its condition holds.
    pub fn look(&self, watch: &Watch) -> Option<QueryResult> {
        match watch {
            Watch::Key { key, seen }
                if self.version(key) != *seen && !self.key_locks.refuses_read(&key[..].into()) =>
            {
                Some(self.query(&Query::Get { key: key.clone() }))
            }
            Watch::Claim { name, claim } if !self.locks.is_waiting(name, *claim) => {
                Some(QueryResult::Claim(self.locks.claim_state(name, *claim)))
            }
            Watch::Lock { name, seen } if self.locks.changed(name) != *seen => {
                Some(QueryResult::Lock(self.locks.view(name, self.time)))
            }
            // Unchanged, or known only to the leader.
            Watch::Key { .. }
            | Watch::Claim { .. }
            | Watch::Lock { .. }
            | Watch::Prefix { .. }
            | Watch::Events(_)
            | Watch::AllEvents { .. }
            | Watch::Turn(_)
            | Watch::Lease(_)
            | Watch::EndLease { .. }
            | Watch::Elements { .. } => None,
        }
    }

    /// The version of a key; `None` if it is absent.
    pub fn version(&self, key: &[u8]) -> Option<Version> {
        self.keys[Database::FIRST].get(key).map(|slot| slot.version)
    }

    /// The version of a key of any database, and what kind of value it has; `None` if it is absent.
    pub fn find(&self, key: &Key) -> Option<(Version, logged::Kind)> {
        self.keys.get(key).map(|slot| (slot.version, slot.kind))
    }

    /// The partition's time: the latest timestamp applied.
    pub fn time(&self) -> PartitionTime {
        self.time
    }

    /// The keys that expire at a partition time.
    pub fn keys_due(&self, at: PartitionTime) -> impl Iterator<Item = Key> {
        let lapsed = self.lapsed(at);
        let at = self.calendar.for_keys(at);
        self.keys
            .each()
            .flat_map(move |(database, keys)| keys.due_by(at).map(move |name| database.key(name)))
            .chain(lapsed)
    }

    /// The names of the keys and locks that a command of this time changes before its operation begins.
    pub fn names_due(&self, at: PartitionTime) -> BTreeSet<Vec<u8>> {
        let at = at.max(self.time);
        self.keys_due(at).map(|key| key.name).chain(self.locks.names_due_by(at).map(Vec::from)).collect()
    }

    /// The highest fencing token that a lock has granted.
    pub fn last_token(&self) -> FencingToken {
        self.locks.last_token()
    }

    /// The holders of a lock that have a higher token.
    pub fn granted_after(&self, name: &[u8], token: FencingToken) -> impl Iterator<Item = Claim> {
        self.locks.granted_after(name, token)
    }

    /// Whether the lock with this name has a holder.
    pub fn is_held(&self, lock: &[u8]) -> bool {
        self.locks.changed(lock).is_some()
    }

    /// When the next key, lease or session is due: the leader then proposes [`Operation::Advance`].
    pub fn next_due(&self) -> Option<PartitionTime> {
        let due = [
            self.keys.next_due().map(|expiry| self.calendar.for_partition(expiry)),
            self.locks.next_due(),
            self.lease_ends().next().map(|(expiry, _)| expiry),
            self.sessions.next_due(),
            self.decisions.next_due(),
        ];
        due.into_iter().flatten().min()
    }

    /// The swarm into which this one dissolves, if the partition is sealed.
    pub fn sealed(&self) -> Option<SwarmId> {
        self.sealed.map(|seal| seal.into)
    }

    /// Number of keys, in all databases.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Number of datasets.
    pub fn dataset_count(&self) -> usize {
        self.datasets.len()
    }

    /// Number of holders and waiters of locks.
    pub fn claims(&self) -> usize {
        self.locks.len()
    }

    /// Whether the partition holds nothing that a client may rely on: no key, no lock, no dataset, no fencing token,
    /// and no transaction that another partition may still need.
    pub fn is_empty(&self) -> bool {
        self.datasets.is_empty()
            && self.is_empty_but_for_datasets()
            && self.half().is_none_or(|half| half.state.is_empty())
    }

    fn is_empty_but_for_datasets(&self) -> bool {
        self.keys.len() == 0
            && self.locks.is_empty()
            && self.fences.is_empty()
            && self.key_locks.is_empty()
            && self.decisions.is_settled()
    }

    /// Bytes of keys and values, and of the records of locks, datasets, fencing tokens of deleted keys, and transactions.
    pub fn bytes(&self) -> usize {
        self.own_bytes() + self.half().map_or(0, |half| half.state.bytes())
    }

    fn own_bytes(&self) -> usize {
        self.keys.sum(KeyMap::bytes)
            + self.staged.bytes()
            + self.locks.bytes()
            + self.registrations.bytes()
            + self.fences.bytes()
            + self.datasets.bytes()
            + self.key_locks.bytes()
            + self.decisions.bytes()
    }

    /// The state as it is now, to be encoded piece by piece while this one changes.
    pub fn freeze(&self) -> Frozen {
        Frozen::whole(self)
    }

    /// [`StateMachine::freeze`] for a backup. Later levels add nothing to a state, so the last release can read it.
    pub fn export(&self) -> Frozen {
        Frozen::new(self, self.level.min(Level::SIX))
    }

    /// The whole state, encoded for [`StateMachine::restore`]. Equal states have equal snapshots. Takes a second per GiB:
    /// [`StateMachine::freeze`] does it step by step.
    pub fn snapshot(&self) -> Vec<u8> {
        snapshot::write(self)
    }

    /// Decodes a snapshot.
    ///
    /// # Errors
    /// If the bytes are not a complete, undamaged snapshot.
    pub fn restore(snapshot: &[u8]) -> Result<Self, DecodeError> {
        snapshot::read(snapshot)
    }
}

/// Reads a decimal integer that is written as counters are: no `+`, no spaces, no zeros in front. So `007` is a text,
/// which an increment must not change to `8`.
pub fn integer(text: &[u8]) -> Option<i64> {
    match text {
        b"0" => Some(0),
        [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..] => std::str::from_utf8(text).ok()?.parse().ok(),
        _ => None,
    }
}
