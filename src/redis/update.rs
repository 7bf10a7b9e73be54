//! A command on keys, as a pure function of them.
//!
//! **Why.** Redis runs one command at a time. Here many clients change a key at once, through different members. So a
//! command says what it does with the keys that it names, and the [`store`](super::store) reads them, runs the function,
//! and writes the result only if no key has changed meanwhile; otherwise it starts again. The function reads no clock
//! and keeps no state, so it can run as often as needed.

use std::fmt;
use std::sync::Arc;

use super::blocking::BlockedOn;
use super::reply::Reply;
use super::slot::{Slot, transact};
use crate::state_machine::collection::{Action, Returned};
use crate::state_machine::logged::{self, Kind};
use crate::state_machine::{self, Abort, Edits, Key, Operation, Transacted};

/// Changes keys, and returns the answer.
type Function = Box<dyn Fn(&mut [Slot]) -> Reply + Send + Sync>;

/// A command that is actions on one collection, and an answer to what the first returns.
pub(super) struct Single {
    pub(super) kind: Kind,
    pub(super) edits: Edits,
    pub(super) changes: bool,
    pub(super) answer: Box<dyn Fn(Returned) -> Reply + Send + Sync>,
}

/// What a command does with the keys that it names: all of it, or nothing.
pub(super) struct Update {
    // Invariant: distinct.
    keys: Vec<Key>,
    run: Function,
    /// One change that does the same, without reading first.
    shortcut: Option<logged::Change>,
    /// The same for a collection.
    single: Option<Arc<Single>>,
    blocks: Option<Box<BlockedOn>>,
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
        Self::typed(key, move |slot| run(slot)).only_reading()
    }

    /// Actions on a collection.
    pub(super) fn edit(
        key: Key,
        kind: Kind,
        edits: Edits,
        answer: impl Fn(Returned) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let changes = edits.iter().any(|(_, action)| action.verb().is_some());
        let is_quick = |(_, action)| {
            matches!(action, Action::Put { .. } | Action::Push { .. } | Action::Increment { .. })
        };
        let passes = usize::from(!edits.iter().all(is_quick));
        let single = Arc::new(Single { kind, edits, changes, answer: Box::new(answer) });
        let same = Arc::clone(&single);
        let update = Self::typed(key, move |slot| slot.edit(kind, &same.edits).map(&same.answer));
        Self { single: Some(single), only_reads: !changes, passes, ..update }
    }

    /// The same, whose answer needs only the number that it returns. So a transaction need not read its key.
    pub(super) fn by_number(self) -> Self {
        let change = |single: &Single| logged::Change::Edit {
            edits: single.edits.clone(),
            sets_ttl: false,
            ttl_ms: None,
        };
        Self { shortcut: self.single.as_deref().filter(|single| single.changes).map(change), ..self }
    }

    /// Whether it can run without a transaction.
    pub(super) fn is_simple(&self) -> bool {
        self.keys.len() == 1 && (self.passes <= 1 || self.single.is_some())
    }

    pub(super) fn single(&self) -> Option<&Single> {
        self.single.as_deref()
    }

    /// The same function, which changes nothing.
    pub(super) fn only_reading(self) -> Self {
        Self { only_reads: true, ..self }
    }

    /// The same command, which waits if it is not part of a transaction.
    pub(super) fn blocking(self, blocks: BlockedOn) -> Self {
        Self { blocks: Some(Box::new(blocks)), ..self }
    }

    pub(super) fn take_blocks(&mut self) -> Option<BlockedOn> {
        self.blocks.take().map(|blocks| *blocks)
    }

    pub(super) fn only_reads(&self) -> bool {
        self.only_reads
    }

    /// A function of several keys, which must be distinct.
    pub(super) fn several(
        keys: Vec<Key>,
        run: impl Fn(&mut [Slot]) -> Reply + Send + Sync + 'static,
    ) -> Self {
        Self {
            keys,
            run: Box::new(run),
            shortcut: None,
            single: None,
            blocks: None,
            only_reads: false,
            passes: 1,
        }
    }

    /// The same, by one change of its key: [`answer_of`] must translate the reply to that of the function.
    pub(super) fn or(self, shortcut: logged::Change) -> Self {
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

    pub(super) fn shortcut(&self) -> Option<&logged::Change> {
        self.shortcut.as_ref()
    }

    /// The operation that makes its shortcut.
    pub(super) fn operation(&self) -> Option<Operation> {
        use crate::state_machine::logged::Change::{Delete, Expire, Increment};
        let (shortcut, key) =
            (self.shortcut.as_ref().filter(|_| self.single.is_none())?.clone(), self.keys.first()?.clone());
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
