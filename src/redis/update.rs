//! A command on keys, as a pure function of them.
//!
//! **Why.** Redis runs one command at a time. Here many clients change a key at once, through different members. So a
//! command says what it does with the keys that it names, and the [`store`](super::store) reads them, runs the function,
//! and writes the result only if no key has changed meanwhile; otherwise it starts again. The function reads no clock
//! and keeps no state, so it can run as often as needed.

use std::cell::Cell;
use std::fmt;

use super::reply::Reply;
use crate::id::{FencingToken, Version};
use crate::state_machine::{self, Abort, Condition, Entry, Key, Kind, Operation, Part, Transacted};

/// A key, as a command sees and changes it.
#[derive(Debug, Clone, Default)]
pub(super) struct Slot {
    value: Option<Vec<u8>>,
    kind: Kind,
    /// The value as it was read, if [`Slot::edit`] has changed it.
    before: Option<Vec<u8>>,
    /// Milliseconds until it expires; `None`: never.
    ttl_ms: Option<u64>,
    known: Known,
    change: Option<Change>,
    /// Change it only if no later holder of the lock has.
    token: Option<FencingToken>,
    /// The command depends on what the key held.
    was_read: Cell<bool>,
}

/// What was read of the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Known {
    #[default]
    Nothing,
    Absent,
    At(Version),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// The value changes, the time to live is kept.
    Value,
    /// The time to live changes, the value is kept.
    Ttl,
    /// Both change.
    Both,
}

impl Slot {
    /// A key that was read.
    pub(super) fn read(entry: Option<Entry>) -> Self {
        match entry {
            Some(Entry { value, kind, version, ttl_ms }) => {
                Self { value: Some(value), kind, ttl_ms, known: Known::At(version), ..Self::default() }
            }
            None => Self { known: Known::Absent, ..Self::default() },
        }
    }

    /// The command depends on what the key held, unless an earlier one of its transaction has replaced that.
    pub(super) fn depend(&self) {
        if self.change != Some(Change::Both) {
            self.was_read.set(true);
        }
    }

    /// Notes what a command changes, beside what earlier ones of its transaction have.
    fn note(&mut self, change: Change) {
        let same = self.change.is_none_or(|before| before == change);
        self.change = Some(if same { change } else { Change::Both });
    }

    /// Length of what it holds. Nothing depends on it.
    pub(super) fn bytes(&self) -> usize {
        [&self.value, &self.before].into_iter().flatten().map(Vec::len).sum()
    }

    /// What kind of value the commands have left, if they have changed the key; `None` within: they have deleted it.
    #[expect(clippy::option_option, reason = "unchanged, or deleted")]
    pub(super) fn written(&self) -> Option<Option<Kind>> {
        self.change.map(|_| self.value.as_ref().map(|_| self.kind))
    }

    /// The value, which must be of this kind. `Err` is the answer if it is another one.
    pub(super) fn value(&self, kind: Kind) -> Result<Option<&[u8]>, Reply> {
        match self.kind() {
            Some(found) if found != kind => Err(Reply::wrong_type()),
            _ => Ok(self.value.as_deref()),
        }
    }

    /// The value, which must be a string.
    pub(super) fn string(&self) -> Result<Option<&[u8]>, Reply> {
        self.value(Kind::String)
    }

    /// What kind of value the key has. `None`: it is absent.
    pub(super) fn kind(&self) -> Option<Kind> {
        self.depend();
        self.value.as_ref().map(|_| self.kind)
    }

    pub(super) fn exists(&self) -> bool {
        self.kind().is_some()
    }

    /// Milliseconds until it expires; `None`: never, or absent.
    pub(super) fn ttl_ms(&self) -> Option<u64> {
        self.depend();
        self.ttl_ms
    }

    /// Sets the value to a string, and the time to live.
    pub(super) fn put(&mut self, value: Vec<u8>, ttl_ms: Option<u64>) {
        (self.value, self.kind) = (Some(value), Kind::String);
        (self.ttl_ms, self.change) = (ttl_ms, Some(Change::Both));
    }

    /// Sets the value to a string, and keeps the time to live.
    pub(super) fn replace(&mut self, value: Vec<u8>) {
        self.depend();
        (self.value, self.kind, self.before) = (Some(value), Kind::String, None);
        self.note(Change::Value);
    }

    /// Changes a value of this kind, or creates one, and keeps the time to live. Only what differs is written.
    pub(super) fn edit(&mut self, kind: Kind, value: Vec<u8>) {
        self.depend();
        let old = self.value.replace(value).filter(|_| self.kind == kind);
        if self.change.is_none() {
            self.before = old;
        }
        self.kind = kind;
        self.note(Change::Value);
    }

    /// Becomes a copy of another key, with its time to live. `false`: that one is absent.
    pub(super) fn copy(&mut self, from: &Self) -> bool {
        let copies = from.exists();
        if copies {
            (self.value, self.kind) = (from.value.clone(), from.kind);
            (self.ttl_ms, self.change) = (from.ttl_ms(), Some(Change::Both));
        }
        copies
    }

    /// Sets the time to live, and keeps the value.
    pub(super) fn expire(&mut self, ttl_ms: Option<u64>) {
        self.depend();
        self.ttl_ms = ttl_ms;
        self.note(Change::Ttl);
    }

    /// Protects the change by the fencing token of a lock.
    pub(super) fn fence(&mut self, token: FencingToken) {
        self.token = self.token.max(Some(token));
    }

    pub(super) fn is_fenced(&self) -> bool {
        self.token.is_some()
    }

    pub(super) fn delete(&mut self) {
        (self.value, self.ttl_ms, self.change) = (None, None, Some(Change::Both));
    }

    /// Whether the command depends on a key that was not read, so its result means nothing.
    pub(super) fn is_missing(&self) -> bool {
        self.was_read.get() && self.known == Known::Nothing
    }

    /// What must still be so when a transaction changes keys, as its commands depend on it.
    pub(super) fn condition(&self) -> Option<Condition> {
        match self.known {
            _ if !self.was_read.get() => None,
            Known::Nothing => None,
            Known::Absent => Some(Condition::Absent),
            Known::At(version) => Some(Condition::Version(version)),
        }
    }

    /// The part of a transaction that changes the key as its commands did. `None`: nothing changed.
    pub(super) fn into_change(self) -> Option<state_machine::Change> {
        let (change, kind, ttl_ms, token) = (self.change?, self.kind, self.ttl_ms, self.token);
        Some(match (self.value, self.before) {
            // It is a condition that the key is absent.
            (None, _) if self.known == Known::Absent && self.was_read.get() => return None,
            (None, _) => state_machine::Change::Delete { token },
            (Some(_), _) if change == Change::Ttl => state_machine::Change::Expire { ttl_ms },
            // It is a condition that the key is still as it was read.
            (Some(value), Some(before)) if change == Change::Value => splice(&before, &value),
            (Some(value), _) if kind != Kind::String => {
                state_machine::Change::PutKind { kind, value, ttl_ms, token }
            }
            (Some(value), _) if change == Change::Value => state_machine::Change::Replace { value },
            (Some(value), _) => state_machine::Change::Put { value, ttl_ms, token },
        })
    }

    /// What changes the key as the command did, if it still is as it was read. `None`: nothing changed.
    pub(super) fn into_operation(self, key: Key) -> Option<Operation> {
        let change = self.change?;
        if !key.is_plain() || (self.value.is_some() && (self.kind != Kind::String || change == Change::Ttl)) {
            return Some(transact(key, self.condition(), self.into_change()?));
        }
        let key = key.name;
        if let Some(token) = self.token {
            let ttl_ms = self.ttl_ms;
            return Some(match self.value {
                Some(value) => Operation::PutFenced { key, value, ttl_ms, token },
                None => Operation::DeleteFenced { key, token },
            });
        }
        Some(match (self.value, self.known) {
            (None, Known::Absent) => return None,
            (None, Known::Nothing) => Operation::Delete { key },
            (None, Known::At(expected)) => Operation::CompareAndDelete { key, expected },
            (Some(value), Known::Nothing) => Operation::Put { key, value, ttl_ms: self.ttl_ms },
            (Some(value), Known::At(expected)) if change == Change::Value => {
                Operation::CompareAndReplace { key, expected, value }
            }
            (Some(value), known) => {
                let expected = if let Known::At(version) = known { Some(version) } else { None };
                Operation::CompareAndSwap { key, expected, value, ttl_ms: self.ttl_ms }
            }
        })
    }
}

/// Changes one key in any database.
fn transact(key: Key, condition: Option<Condition>, change: state_machine::Change) -> Operation {
    let conditions = condition.map(|condition| (key.clone(), condition.into())).into_iter().collect();
    Operation::Transact { part: Part { conditions, changes: vec![(key, change.into())] } }
}

/// What makes the one value out of the other: beginning and end that they share stay.
fn splice(before: &[u8], after: &[u8]) -> state_machine::Change {
    let same = |pair: &(&u8, &u8)| pair.0 == pair.1;
    let at = before.iter().zip(after).take_while(same).count();
    let (removed, inserted) = (&before[at..], &after[at..]);
    let end = removed.iter().rev().zip(inserted.iter().rev()).take_while(same).count();
    let (removed, inserted) = (removed.len() - end, inserted[..inserted.len() - end].to_vec());
    // No value is longer than a megabyte.
    let short = |length| u32::try_from(length).unwrap_or(u32::MAX);
    state_machine::Change::Splice { at: short(at), removed: short(removed), inserted }
}

/// Changes keys, and returns the answer.
type Function = Box<dyn Fn(&mut [Slot]) -> Reply + Send + Sync>;

/// What a command does with the keys that it names: all of it, or nothing.
pub(super) struct Update {
    // Invariant: distinct.
    keys: Vec<Key>,
    run: Function,
    /// One change that does the same, without reading first.
    shortcut: Option<state_machine::Change>,
    only_reads: bool,
    /// How often it may go through each byte of what the keys hold.
    passes: usize,
}

impl Update {
    /// A function of one key.
    pub(super) fn one(key: Key, run: impl Fn(&mut Slot) -> Reply + Send + Sync + 'static) -> Self {
        Self::several(vec![key], move |slots| run(&mut slots[0]))
    }

    /// The same for a function that needs a certain kind of value. `Err`: the answer if it finds another one.
    pub(super) fn typed(
        key: Key,
        run: impl Fn(&mut Slot) -> Result<Reply, Reply> + Send + Sync + 'static,
    ) -> Self {
        Self::one(key, move |slot| run(slot).unwrap_or_else(|refusal| refusal))
    }

    /// The same for a function that changes nothing.
    pub(super) fn read(
        key: Key,
        run: impl Fn(&Slot) -> Result<Reply, Reply> + Send + Sync + 'static,
    ) -> Self {
        Self { only_reads: true, ..Self::typed(key, move |slot| run(slot)) }
    }

    pub(super) fn only_reads(&self) -> bool {
        self.only_reads
    }

    /// A function of several keys, which must be distinct.
    pub(super) fn several(
        keys: Vec<Key>,
        run: impl Fn(&mut [Slot]) -> Reply + Send + Sync + 'static,
    ) -> Self {
        Self { keys, run: Box::new(run), shortcut: None, only_reads: false, passes: 1 }
    }

    /// The same, by one change of its key: [`answer_of`] must translate the reply to that of the function.
    pub(super) fn or(self, shortcut: state_machine::Change) -> Self {
        Self { shortcut: Some(shortcut), ..self }
    }

    /// The same function, which goes through what the keys hold up to so many times.
    pub(super) fn with_passes(self, passes: usize) -> Self {
        Self { passes: passes.max(1), ..self }
    }

    pub(super) fn keys(&self) -> &[Key] {
        &self.keys
    }

    pub(super) fn passes(&self) -> usize {
        self.passes
    }

    pub(super) fn shortcut(&self) -> Option<&state_machine::Change> {
        self.shortcut.as_ref()
    }

    /// The operation that makes its shortcut.
    pub(super) fn operation(&self) -> Option<Operation> {
        use state_machine::Change::{Delete, Expire, Increment};
        let (shortcut, key) = (self.shortcut.clone()?, self.keys.first()?.clone());
        Some(match shortcut {
            Delete { token: None } if key.is_plain() => Operation::Delete { key: key.name },
            Increment { by } if key.is_plain() => Operation::Increment { key: key.name, by },
            Expire { ttl_ms } if key.is_plain() => Operation::Expire { key: key.name, ttl_ms },
            change => transact(key, None, change),
        })
    }

    /// Runs the function on the keys, in their order.
    pub(super) fn run(&self, slots: &mut [Slot]) -> Reply {
        (self.run)(slots)
    }
}

impl fmt::Debug for Update {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Update")
            .field("keys", &self.keys)
            .field("shortcut", &self.shortcut)
            .finish_non_exhaustive()
    }
}

/// What a command answers whose shortcut was answered so. `None`: only its function can tell.
pub(super) fn answer_of(reply: &state_machine::Reply) -> Option<Reply> {
    use state_machine::Reply as Applied;
    match reply {
        Applied::Incremented { value, .. } => Some(Reply::Integer(*value)),
        Applied::Deleted { existed } => Some(Reply::Integer(i64::from(*existed))),
        Applied::Written { .. } => Some(Reply::Integer(1)),
        // Only a new time to live has no result.
        Applied::Transaction(Transacted::Committed { results }) => {
            Some(Reply::Integer(results.first().copied().unwrap_or(1)))
        }
        Applied::NotFound | Applied::Transaction(Transacted::Aborted(Abort::Unfit { .. })) => {
            Some(Reply::Integer(0))
        }
        _ => None,
    }
}
