//! A command on keys, as a pure function of them.
//!
//! **Why.** Redis runs one command at a time. Here many clients change a key at once, through different members. So a
//! command says what it does with the keys that it names, and the server reads them, runs the function,
//! and writes the result only if no key has changed meanwhile; otherwise it starts again. The function reads no clock
//! and keeps no state, so it can run as often as needed.

use std::fmt;
use std::sync::Arc;

use super::slot::Slot;
use crate::redis::reply::Reply;
use roundtable_state_machine::collection::{Action, Returned};
use roundtable_state_machine::logged::{Change, Kind};
use roundtable_state_machine::{Edits, Key, KeyHead};

/// A function of keys that returns the answer. `Err` is an answer, too.
pub(in crate::redis) trait OnKeys<T: ?Sized>:
    Fn(&mut T) -> Result<Reply, Reply> + Send + Sync + 'static
{
}
impl<T: ?Sized, F: Fn(&mut T) -> Result<Reply, Reply> + Send + Sync + 'static> OnKeys<T> for F {}

/// A function of what a key has besides its value; `None`: the key is absent.
pub(in crate::redis) type OnHead = dyn Fn(Option<KeyHead>) -> Reply + Send + Sync;

/// A command on one collection: its actions, and a function that turns the first action's result into the reply.
pub(in crate::redis) struct Single {
    pub(in crate::redis) kind: Kind,
    pub(in crate::redis) edits: Edits,
    pub(in crate::redis) answer: Box<dyn Fn(Returned) -> Reply + Send + Sync>,
}

/// What a command does with the keys that it names: all of it, or nothing.
pub(in crate::redis) struct Update {
    // Invariant: distinct.
    pub(in crate::redis) keys: Vec<Key>,
    run: Box<dyn OnKeys<[Slot]>>,
    /// One change that does the same, without reading first.
    pub(in crate::redis) shortcut: Option<Change>,
    /// The actions that a leader can run instead.
    pub(in crate::redis) single: Option<Arc<Single>>,
    /// It is a `GET`, which a cache may answer outside of transactions.
    pub(in crate::redis) is_get: bool,
    /// It is a part of an `EXISTS`: its answer is 1 if its one key exists, and otherwise 0.
    pub(in crate::redis) is_exists: bool,
    /// Its reply, if that doesn't depend on the key's value.
    pub(in crate::redis) of_head: Option<Arc<OnHead>>,
    pub(in crate::redis) only_reads: bool,
    /// How often it may go through each byte of what the keys hold.
    pub(in crate::redis) passes: usize,
}

impl Update {
    /// A function of several keys, which must be distinct.
    pub(in crate::redis) fn several(keys: Vec<Key>, run: impl OnKeys<[Slot]>) -> Self {
        let run = Box::new(run);
        Self {
            keys,
            run,
            shortcut: None,
            single: None,
            is_get: false,
            is_exists: false,
            of_head: None,
            only_reads: false,
            passes: 1,
        }
    }

    /// A function of one key.
    pub(in crate::redis) fn one(key: Key, run: impl OnKeys<Slot>) -> Self {
        Self::several(vec![key], move |slots| run(&mut slots[0]))
    }

    /// Asks whether a key exists.
    pub(in crate::redis) fn exists(key: Key) -> Self {
        Self { is_exists: true, ..Self::one(key, |slot| Ok(Reply::count(slot.exists()))).only_reading() }
    }

    /// A read that doesn't need the key's value.
    pub(in crate::redis) fn head(
        key: Key,
        reply: impl Fn(Option<KeyHead>) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let reply = Arc::new(reply);
        let same = Arc::clone(&reply);
        Self { of_head: Some(reply), ..Self::one(key, move |slot| Ok(same(slot.head()))).only_reading() }
    }

    /// Actions on a collection.
    pub(in crate::redis) fn edit(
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
        let single = Arc::new(Single { kind, edits, answer: Box::new(answer) });
        let same = Arc::clone(&single);
        let update = Self::one(key, move |slot| slot.edit(kind, &same.edits).map(&same.answer));
        Self { single: Some(single), only_reads: !changes, passes, ..update }
    }

    /// Marks a command whose reply needs only the number that its action returns, so a transaction need not read the
    /// key.
    pub(in crate::redis) fn by_number(self) -> Self {
        let change = |it: &Single| Change::Edit { edits: it.edits.clone(), sets_ttl: false, ttl_ms: None };
        Self { shortcut: self.single.as_deref().filter(|_| !self.only_reads).map(change), ..self }
    }

    /// Says that it changes nothing.
    pub(in crate::redis) fn only_reading(self) -> Self {
        Self { only_reads: true, ..self }
    }

    /// Adds a `shortcut`: a change with the same effect that needs no read. Its result must be the command's reply.
    pub(in crate::redis) fn or(self, shortcut: Change) -> Self {
        Self { shortcut: Some(shortcut), ..self }
    }

    /// Says that it goes through what the keys hold up to so many times.
    pub(in crate::redis) fn with_passes(self, passes: usize) -> Self {
        Self { passes: passes.max(1), ..self }
    }

    /// Runs the function on the keys, in their order.
    pub(in crate::redis) fn run(&self, slots: &mut [Slot]) -> Reply {
        (self.run)(slots).unwrap_or_else(|refusal| refusal)
    }
}

impl fmt::Debug for Update {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Update").field("keys", &self.keys).finish_non_exhaustive()
    }
}
