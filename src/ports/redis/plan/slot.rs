//! A key, as commands see and change it, and what must be committed for that.

use std::cell::Cell;

use super::remote::{Remote, next_page};
use crate::redis::failure::answer_to;
use crate::redis::reply::Reply;
use roundtable_core::id::FencingToken;
use roundtable_state_machine::collection::{Action, AnyEntry, Collection, Fault, Returned};
use roundtable_state_machine::logged::{Change, Kind};
use roundtable_state_machine::{
    Condition, Edits, KeyHead, MAX_KEY_BYTES, MAX_PART_BYTES, MAX_VALUE_BYTES, strings,
};

/// Most bytes of what one action returns from a collection that is here.
const MAX_RESULT_BYTES: usize = 16 * MAX_VALUE_BYTES;
/// Most memory of the answer to a command that reads a range, and what each element takes of it beside its bytes.
pub(in crate::redis) const MAX_RANGE_BYTES: usize = 64 * MAX_VALUE_BYTES;
const ELEMENT_BYTES: usize = 48;

/// A key, as a command sees and changes it.
#[derive(Debug, Clone, Default)]
pub(in crate::redis) struct Slot {
    /// A string, or the flat form of a collection before its first action.
    value: Option<Vec<u8>>,
    kind: Kind,
    /// The collection from its first action on, if this server has all its elements.
    local: Option<Box<Collection>>,
    /// What was read is a large collection.
    pub(in crate::redis) remote: Option<Box<Remote>>,
    /// The actions that have changed what was read, after those that `remote` has.
    edits: Edits,
    /// A command has overwritten or deleted the value that was read.
    is_replaced: bool,
    /// Milliseconds until it expires; `None`: never.
    ttl_ms: Option<u64>,
    /// What was read of the key; `None`: nothing.
    pub(in crate::redis) as_read: Option<Condition>,
    change: Option<Changed>,
    /// The fencing token of the write: it is refused if the key was written with a higher one.
    pub(in crate::redis) token: Option<FencingToken>,
    /// The command depends on what the key held.
    was_read: Cell<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Changed {
    /// The value changes, the time to live is kept.
    Value,
    /// The time to live changes, the value is kept.
    Ttl,
    /// The value and the time to live change.
    Both,
}

impl Slot {
    /// A key that was read.
    pub(in crate::redis) fn read(entry: Option<AnyEntry>) -> Self {
        let Some(AnyEntry { value, kind, version, ttl_ms, length }) = entry else {
            return Self { as_read: Some(Condition::Absent), ..Self::default() };
        };
        let remote = length.map(|length| Box::new(Remote::new(version, length)));
        let as_read = Some(Condition::Version(version));
        Self { value: Some(value), kind, remote, ttl_ms, as_read, ..Self::default() }
    }

    /// The command depends on what the key held, unless an earlier one of its transaction has replaced that.
    pub(in crate::redis) fn depend(&self) {
        if self.change != Some(Changed::Both) {
            self.was_read.set(true);
        }
    }

    /// Notes what a command changes, beside what earlier ones of its transaction have.
    fn note(&mut self, change: Changed) {
        let same = self.change.is_none_or(|before| before == change);
        self.change = Some(if same { change } else { Changed::Both });
    }

    /// The size of the contents, in bytes. Calling this doesn't make the command depend on the key.
    pub(in crate::redis) fn bytes(&self) -> usize {
        self.value.as_ref().map_or(0, Vec::len)
            + self.local.as_deref().map_or(0, Collection::bytes).max(self.edits.bytes())
            + self.remote.as_ref().map_or(0, |remote| remote.bytes)
    }

    /// The number of fetched results that the commands have used: the key's entry, and steps.
    pub(in crate::redis) fn facts(&self) -> usize {
        usize::from(self.was_read.get()) + self.remote.as_ref().map_or(0, |remote| remote.used)
    }

    /// What kind of value the commands have left, if they have changed the key; `None` within: they have deleted it.
    #[expect(clippy::option_option, reason = "unchanged, or deleted")]
    pub(in crate::redis) fn written(&self) -> Option<Option<Kind>> {
        self.change.map(|_| self.value.as_ref().map(|_| self.kind))
    }

    /// Whether it exists, which must be with this kind of value. `Err` is the answer if it is another one.
    pub(in crate::redis) fn holds(&self, kind: Kind) -> Result<bool, Reply> {
        match self.kind() {
            Some(found) if found != kind => Err(Reply::wrong_type()),
            found => Ok(found.is_some()),
        }
    }

    /// The value, which must be a string.
    pub(in crate::redis) fn string(&self) -> Result<Option<&[u8]>, Reply> {
        self.holds(Kind::String).map(|_| self.value.as_deref())
    }

    /// What kind of value the key has. `None`: it is absent.
    pub(in crate::redis) fn kind(&self) -> Option<Kind> {
        self.depend();
        self.value.as_ref().map(|_| self.kind)
    }

    pub(in crate::redis) fn exists(&self) -> bool {
        self.kind().is_some()
    }

    pub(super) fn head(&self) -> Option<KeyHead> {
        let length = self.value.as_ref().map_or(0, Vec::len) as u64;
        self.kind().map(|kind| KeyHead { kind, length, ttl_ms: self.ttl_ms })
    }

    /// Milliseconds until it expires; `None`: never, or absent.
    pub(in crate::redis) fn ttl_ms(&self) -> Option<u64> {
        self.depend();
        self.ttl_ms
    }

    fn set(&mut self, kind: Kind, value: Option<Vec<u8>>) {
        self.kind = kind;
        self.value = value;
        self.local = None;
        self.is_replaced = true;
    }

    /// Sets the value to a string, and the time to live.
    pub(in crate::redis) fn put(&mut self, value: Vec<u8>, ttl_ms: Option<u64>) {
        self.set(Kind::String, Some(value));
        self.ttl_ms = ttl_ms;
        self.change = Some(Changed::Both);
    }

    /// Sets the value to a string, and keeps the time to live.
    pub(in crate::redis) fn replace(&mut self, value: Vec<u8>) {
        self.depend();
        self.set(Kind::String, Some(value));
        self.note(Changed::Value);
    }

    /// Runs an action on a collection of this kind, or on a new one. `Err` is the answer.
    pub(in crate::redis) fn run(&mut self, kind: Kind, action: Action<'_>) -> Result<Returned, Reply> {
        self.edit(kind, &Edits::of(kind, action))
    }

    /// Runs encoded actions, and joins the pages of a long range.
    pub(in crate::redis) fn edit(&mut self, kind: Kind, edits: &Edits) -> Result<Returned, Reply> {
        let mut all = self.step(kind, edits)?;
        let mut asked = None;
        while let Some(rest) = next_page(asked.as_ref().unwrap_or(edits), &all) {
            let page = self.step(kind, asked.insert(rest))?;
            all.strings.extend(page.strings);
            all.number = page.number;
            if memory_of(&all.strings) > MAX_RANGE_BYTES {
                return Err(answer_to(Fault::TooLong, kind));
            }
        }
        Ok(all)
    }

    fn step(&mut self, kind: Kind, edits: &Edits) -> Result<Returned, Reply> {
        self.holds(kind)?;
        // The key is not read yet. The command will run again, so this reply is discarded.
        if self.as_read.is_none() && !self.is_replaced {
            return Err(Reply::Nil);
        }
        let is_remote = self.is_remote();
        if let Some(remote) = self.remote.as_mut().filter(|_| is_remote) {
            self.local = remote.fetch(kind).map(Box::new);
        }
        let mut edited = match (&mut self.local, &mut self.remote) {
            (Some(local), _) => {
                local.expect_more();
                local.run_all(edits, MAX_RESULT_BYTES)
            }
            (None, Some(remote)) if is_remote => remote.step(edits).ok_or(Reply::Nil)?,
            (local, _) => {
                let opened = Collection::from_flat(kind, self.value.as_deref().unwrap_or_default());
                local.insert(Box::new(opened)).run_all(edits, MAX_RESULT_BYTES)
            }
        };
        edited.count_trim(edits);
        if edited.has_changed && edited.exists {
            self.value.get_or_insert_default();
            self.kind = kind;
            if !self.is_replaced && self.local.is_some() {
                self.edits.append(edits);
            }
            self.note(Changed::Value);
        } else if edited.has_changed {
            self.delete();
        }
        edited.result.map_err(|fault| answer_to(fault, kind))
    }

    /// Becomes a copy of another key, with its time to live. `false`: that one is absent.
    pub(in crate::redis) fn copy(&mut self, from: &mut Self) -> Result<bool, Reply> {
        let Some(kind) = from.kind() else { return Ok(false) };
        let value = if from.local.is_some() || from.is_remote() {
            let why = "a collection of more than 2 MiB cannot be copied or renamed: nothing was changed";
            Some(from.run(kind, Action::Flat).map_err(|_| Reply::error(why))?.strings)
        } else {
            from.value.clone()
        };
        self.set(kind, value);
        self.ttl_ms = from.ttl_ms();
        self.change = Some(Changed::Both);
        Ok(true)
    }

    /// Sets the time to live, and keeps the value.
    pub(in crate::redis) fn expire(&mut self, ttl_ms: Option<u64>) {
        self.depend();
        self.ttl_ms = ttl_ms;
        self.note(Changed::Ttl);
    }

    pub(in crate::redis) fn delete(&mut self) {
        self.set(Kind::String, None);
        self.ttl_ms = None;
        self.change = Some(Changed::Both);
    }

    /// Whether it holds a collection that only its leader has.
    pub(in crate::redis) fn is_remote(&self) -> bool {
        self.remote.is_some() && !self.is_replaced && self.local.is_none()
    }

    /// Whether the command depends on something that was not read, so its result means nothing.
    pub(in crate::redis) fn is_missing(&self) -> bool {
        (self.was_read.get() && self.as_read.is_none())
            || self.remote.as_ref().is_some_and(|remote| !remote.wanted.is_empty())
    }

    /// The condition for the commit: the key is still as it was read. `None`: no command depends on it.
    pub(in crate::redis) fn condition(&self) -> Option<Condition> {
        self.as_read.clone().filter(|_| self.was_read.get())
    }

    /// The part of a transaction that changes the key as its commands did. `None`: nothing changed.
    pub(in crate::redis) fn into_change(self) -> Option<Change> {
        let change = self.change?;
        let kind = self.kind;
        let ttl_ms = self.ttl_ms;
        let token = self.token;
        let Some(value) = self.value else {
            // If the commit requires the key to be absent, there is nothing to delete.
            let was_absent = self.as_read == Some(Condition::Absent) && self.was_read.get();
            return (!was_absent).then_some(Change::Delete { token });
        };
        // A small hash is written as one value.
        let as_value = |local: &Collection| {
            self.is_replaced || (kind == Kind::Hash && self.remote.is_none() && local.fits(MAX_VALUE_BYTES))
        };
        let replacement = |value: Vec<u8>| {
            if value.len() + MAX_KEY_BYTES <= MAX_PART_BYTES {
                return Change::PutKind { kind, value, ttl_ms, token };
            }
            // A value must fit one log entry, but actions can go in pieces.
            Change::Edit { edits: Collection::from_flat(kind, &value).replacing(), sets_ttl: true, ttl_ms }
        };
        Some(match self.local.as_deref() {
            _ if change == Changed::Ttl => Change::Expire { ttl_ms },
            _ if kind == Kind::String && change == Changed::Value => Change::Replace { value },
            _ if kind == Kind::String => Change::Put { value, ttl_ms, token },
            // It is a condition that the key is still as it was read.
            Some(local) if as_value(local) && change == Changed::Value && !value.is_empty() => {
                splice(&value, &local.flat())
            }
            Some(local) if as_value(local) => replacement(local.flat()),
            None if self.is_replaced => replacement(value),
            _ => {
                let mut edits = self.remote.map_or_default(|remote| remote.changes());
                edits.append(&self.edits);
                Change::Edit { edits, sets_ttl: change == Changed::Both, ttl_ms }
            }
        })
    }
}

/// What elements take in an answer.
pub(in crate::redis) fn memory_of(elements: &[u8]) -> usize {
    elements.len() + strings(elements).count() * ELEMENT_BYTES
}

/// The change that turns `before` into `after`. It replaces only the bytes between their common prefix and suffix.
fn splice(before: &[u8], after: &[u8]) -> Change {
    let same = |pair: &(&u8, &u8)| pair.0 == pair.1;
    let at = before.iter().zip(after).take_while(same).count();
    let removed = &before[at..];
    let inserted = &after[at..];
    let end = removed.iter().rev().zip(inserted.iter().rev()).take_while(same).count();
    let removed = removed.len() - end;
    let inserted = inserted[..inserted.len() - end].to_vec();
    // No value is longer than a megabyte.
    let short = |length| u32::try_from(length).unwrap_or(u32::MAX);
    Change::Splice { at: short(at), removed: short(removed), inserted }
}
