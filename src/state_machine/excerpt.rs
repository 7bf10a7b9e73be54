//! Reads the keys of a partition from a backup, without holding them all.
//!
//! **Problem.** A backup has a snapshot, and a log that changes it. To apply the log takes a state.
//!
//! **Method.** A first pass over the snapshot builds a state with only the keys that the log depends on. All other keys
//! can only expire or be flushed. In each database, one *stand-in* with an empty name takes their place, and shows what
//! has become of them. A second pass hands them out, a piece of the snapshot at a time.

use std::collections::BTreeSet;

use super::kv::{Databases, KeySlot};
use super::{Database, Restoring, StateMachine, each_command};
use roundtable_core::codec::DecodeError;
use roundtable_core::id::Version;

const STAND_IN: &[u8] = b"";

/// The keys that a log depends on.
#[derive(Debug, Default)]
pub struct Excerpt {
    names: BTreeSet<Vec<u8>>,
    /// Whether the log has fencing tokens. The tokens of keys that expire may then decide whether a write is refused.
    has_tokens: bool,
    keys: Databases,
}

impl Excerpt {
    /// Takes a page of the log, before the first pass.
    ///
    /// # Errors
    /// If a command can't be decoded.
    pub fn note(&mut self, commands: &[u8]) -> Result<(), DecodeError> {
        each_command(commands, |_, command| {
            self.names.extend(command.operation.keys().map(<[u8]>::to_vec));
            self.has_tokens |= command.operation.highest_token().is_some();
        })
    }

    fn has(&self, name: &[u8], slot: &KeySlot<'_>) -> bool {
        self.names.contains(name) || (self.has_tokens && slot.token.is_some())
    }

    /// The first pass: call it after each piece.
    pub fn collect(&mut self, restoring: &mut Restoring) {
        for (database, keys) in restoring.take_keys().each() {
            // The latest expiry among the keys that are left out. The inner `None` is never.
            let mut last = self.keys[database].get(STAND_IN).map(|slot| slot.expiry);
            for (name, slot) in keys.iter() {
                if self.has(name, &slot) {
                    self.keys[database].insert(name, slot);
                } else {
                    last =
                        Some(last.unwrap_or(slot.expiry).zip(slot.expiry).map(|(one, other)| one.max(other)));
                }
            }
            if let Some(expiry) = last {
                self.keys[database].insert(STAND_IN, KeySlot { expiry, ..KeySlot::new(&[], Version(0)) });
            }
        }
    }

    /// Gives the keys to the state that the first pass has left. `None`: its prepared transactions or registrations
    /// need further keys, so repeat the pass.
    pub fn fill(&mut self, mut state: StateMachine) -> Option<StateMachine> {
        let known = self.names.len();
        self.names.extend(state.registrations.iter().map(|(key, _)| key.name.clone()));
        state.keys = std::mem::take(&mut self.keys);
        for key in state.key_locks.keys() {
            self.names.insert(key.name.clone());
            state.keys[key.database].suspend_expiry(&key.name);
        }
        (self.names.len() == known).then_some(state)
    }

    /// The keys with a prefix that the state has at the `end` of the log, without the registered ones.
    pub fn changed(end: &StateMachine, prefix: &[u8]) -> StateMachine {
        chosen(end, &end.keys, |database, name, _| {
            name != STAND_IN && name.starts_with(prefix) && !end.registrations.contains(&database.key(name))
        })
    }

    /// The second pass: the other keys with that prefix, of the last piece.
    pub fn unchanged(&self, restoring: &mut Restoring, end: &StateMachine, prefix: &[u8]) -> StateMachine {
        let now = end.calendar.for_keys(end.time);
        chosen(end, &restoring.take_keys(), |database, name, slot| {
            name.starts_with(prefix)
                && !self.has(name, slot)
                && end.keys[database].get(STAND_IN).is_some()
                && slot.expiry.is_none_or(|expiry| now < expiry)
        })
    }
}

/// A state at the time of `end` that has only some of these keys.
fn chosen(
    end: &StateMachine,
    all: &Databases,
    wanted: impl Fn(Database, &[u8], &KeySlot<'_>) -> bool,
) -> StateMachine {
    let mut state = StateMachine { time: end.time, calendar: end.calendar, ..StateMachine::default() };
    for (database, keys) in all.each() {
        for (name, slot) in keys.iter().filter(|(name, slot)| wanted(database, name, slot)) {
            state.keys[database].insert(name, slot);
        }
    }
    state
}
