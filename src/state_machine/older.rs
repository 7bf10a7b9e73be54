//! Translates the log of a binary of protocol 6, whose entries have other effects today.
//!
//! **Problem.** Protocol 15 changed three rules without a new operation, so an entry doesn't say which rule it was
//! acknowledged under. Protocol 6
//!
//! - incremented `007`, `+5` and `-0`;
//! - left a claim as it was when it was acquired again;
//! - remembered the tokens of [`MAX_FENCED`] keys for ever, and refused further ones.
//!
//! **Method.** Before a node first runs such a log, it replaces each entry concerned by one that has the old effect under
//! today's rules. The effect of an entry follows from the log before it, so all replicas replace the same entries by the
//! same ones, whether they know them to be committed or not. A replica that lacks one gets it from a translated log.

use std::collections::BTreeMap;

use super::logged::Kind;
use super::{ClaimState, Command, Imported, Operation, Reply, StateMachine, snapshot};
use roundtable_core::codec::DecodeError;
use roundtable_core::id::FencingToken;

/// The most keys with a fencing token in a partition of protocol 6.
const MAX_FENCED: usize = 65_536;

/// Follows the log of one replica.
#[derive(Debug)]
pub struct Translator {
    state: StateMachine,
    fences: OldFences,
}

/// The highest token of each key, as protocol 6 remembered it.
#[derive(Debug)]
struct OldFences(BTreeMap<Vec<u8>, FencingToken>);

impl Translator {
    /// Begins at a snapshot.
    ///
    /// # Errors
    /// If the snapshot can't be decoded.
    pub fn new(snapshot: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self { state: StateMachine::restore(snapshot)?, fences: OldFences(snapshot::fences(snapshot)?) })
    }

    /// Takes the next command, and returns its replacement if it needs one.
    pub fn translate(&mut self, index: u64, command: Command) -> Option<Command> {
        let time = command.time;
        let origin = command.origin;
        let mut replacement = None;
        self.state.apply_with(index, command, |state, operation| {
            replacement = self.fences.replace(state, &operation);
            replacement.clone().unwrap_or(operation)
        });
        replacement.map(|operation| Command { time, origin, operation })
    }
}

impl OldFences {
    /// An operation that has the effect that this one had in protocol 6. `None`: it needs no replacement.
    fn replace(&mut self, state: &StateMachine, operation: &Operation) -> Option<Operation> {
        // The session still remembers an answer for it.
        const NOTHING: Option<Operation> = Some(Operation::Advance);
        match operation {
            Operation::Increment { key, by } => {
                let slot = state
                    .keys
                    .get(&key[..].into())
                    .filter(|slot| slot.kind == Kind::String && slot.integer().is_none())?;
                let sum = std::str::from_utf8(slot.value).ok()?.parse::<i64>().ok()?.checked_add(*by)?;
                let key = key.clone();
                let value = sum.to_string().into_bytes();
                Some(Operation::CompareAndReplace { key, expected: slot.version, value })
            }
            Operation::Acquire { name, claim, .. }
                if state.locks.claim_state(name, *claim) != ClaimState::Gone =>
            {
                NOTHING
            }
            Operation::PutFenced { key, token, .. } | Operation::DeleteFenced { key, token } => {
                // Today's partition may have forgotten tokens, and then asks for the highest of those.
                let token = match (self.pass(key, *token), state.check_token(&key[..].into(), *token)) {
                    (false, Ok(())) => return NOTHING,
                    (true, Err(Reply::Fenced { current: token } | Reply::TokenTooOld { oldest: token })) => {
                        token
                    }
                    _ => return None,
                };
                Some(match operation.clone() {
                    Operation::PutFenced { key, value, ttl_ms, .. } => {
                        Operation::PutFenced { key, value, ttl_ms, token }
                    }
                    _ => Operation::DeleteFenced { key: key.clone(), token },
                })
            }
            Operation::Import { backup, number, items } => {
                let next = match state.import {
                    Some(import) if import.backup == *backup => import.next,
                    _ if state.is_empty() => 0,
                    _ => return None,
                };
                let fences = items.iter().filter(|_| *number == next).filter_map(|item| match item {
                    Imported::Fence { key, token } => Some((&key.name, *token)),
                    _ => None,
                });
                if self.0.len() + fences.clone().filter(|(key, _)| !self.0.contains_key(*key)).count()
                    > MAX_FENCED
                {
                    return NOTHING;
                }
                for (key, token) in fences {
                    self.pass(key, token);
                }
                None
            }
            _ => None,
        }
    }

    /// Whether protocol 6 accepted a write with this token.
    fn pass(&mut self, key: &[u8], token: FencingToken) -> bool {
        let passes = self.0.get(key).map_or(self.0.len() < MAX_FENCED, |current| *current <= token);
        if passes {
            self.0.insert(key.to_vec(), token);
        }
        passes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MAX_DELETED_BYTES, MAX_KEY_BYTES, PartitionTime};

    /// The state after a translated log.
    fn after(operations: impl Iterator<Item = Operation>) -> StateMachine {
        let mut state = StateMachine::default();
        let mut translator = Translator::new(&state.snapshot()).unwrap();
        for (index, operation) in (1..).zip(operations) {
            let command = Command { time: PartitionTime(0), origin: None, operation };
            state.apply(index, translator.translate(index, command.clone()).unwrap_or(command));
        }
        state
    }

    fn put(key: &[u8], token: u64) -> Operation {
        Operation::PutFenced {
            key: key.to_vec(),
            value: Vec::new(),
            ttl_ms: None,
            token: FencingToken(token),
        }
    }

    #[test]
    fn a_write_that_was_refused_for_too_many_tokens_stays_refused() {
        let key = |number: usize| number.to_be_bytes();
        let state = after((0..=MAX_FENCED).map(|number| put(&key(number), 1)));
        assert_eq!((state.len(), state.version(&key(MAX_FENCED))), (MAX_FENCED, None));
    }

    #[test]
    fn tokens_that_are_forgotten_today_decide_as_they_did() {
        let key = |number: u64| format!("{number:0MAX_KEY_BYTES$}").into_bytes();
        let deletes = (0..(MAX_DELETED_BYTES / MAX_KEY_BYTES) as u64)
            .map(|number| Operation::DeleteFenced { key: key(number), token: FencingToken(10 + number) });
        let state = after(deletes.chain([put(b"new", 1), put(&key(0), 10), put(&key(1), 10)]));
        let exists = |key: &[u8]| state.version(key).is_some();
        assert!(state.forgotten_token() > FencingToken(11));
        assert_eq!([exists(b"new"), exists(&key(0)), exists(&key(1))], [true, true, false]);
    }
}
