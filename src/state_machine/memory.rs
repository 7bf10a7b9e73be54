//! The memory that a partition's state needs, and which operations need more of it.

use std::cmp::Reverse;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::command::Reply;
use super::effect::{KeyWrite, Target};
use super::kv::KeyMap;
use super::transaction::{Change, Part};
use super::{Database, Operation, StateMachine};
use roundtable_core::id::FencingToken;

/// Overhead of a key, in bytes: allocations, and an entry in a tree. Measured with a million short keys and rounded, like
/// the values below. No log entry's effect may depend on these estimates.
const KEY_BYTES: usize = 96;
/// Overhead of a holder or waiter of a lock, or of a registration, in bytes.
const CLAIM_BYTES: usize = 512;
/// Bytes of a session and its first remembered answers: a tree node has capacity for eleven.
const SESSION_BYTES: usize = 256 + 11 * ANSWER_BYTES;
/// Bytes of each further answer.
const ANSWER_BYTES: usize = size_of::<u64>() + size_of::<Reply>();

/// What the memory of a node is used for, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryParts {
    /// Keys and values, also those of transactions, and the manifests of datasets.
    pub keys: u64,
    /// The fencing tokens of deleted keys.
    pub tokens: u64,
    /// Holders and waiters of locks, and registrations.
    pub locks: u64,
    /// What recognises the retries of clients.
    pub sessions: u64,
    /// The logs, and the reserve for copies of the largest partition.
    pub replication: u64,
}

impl MemoryParts {
    /// The parts of `used` bytes that these states need.
    pub fn of<'a>(states: impl Iterator<Item = &'a StateMachine>, used: usize) -> Self {
        let mut parts = Self::default();
        let mut rest = used as u64;
        for state in states {
            let [all, tokens, locks, sessions] = [
                state.memory(),
                state.fences.bytes(),
                state.claims_memory() + state.locks.bytes(),
                state.sessions_memory(),
            ]
            .map(|bytes| bytes as u64);
            parts.keys += all - tokens - locks - sessions;
            parts.tokens += tokens;
            parts.locks += locks;
            parts.sessions += sessions;
            rest = rest.saturating_sub(all);
        }
        Self { replication: rest, ..parts }
    }
}

/// `keys and values 80 %, logs and copies 19 %`: the largest first, and none below 1 %.
impl fmt::Display for MemoryParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = [
            (self.keys, "keys and values"),
            (self.tokens, "fencing tokens of deleted keys"),
            (self.locks, "locks and registrations"),
            (self.sessions, "clients of the last minutes"),
            (self.replication, "logs and copies"),
        ]
        .map(|(bytes, name)| (u128::from(bytes), name));
        parts.sort_by_key(|(bytes, _)| Reverse(*bytes));
        let all = parts.iter().map(|(bytes, _)| bytes).sum::<u128>().max(1);
        let shown = parts.iter().filter(|(bytes, _)| 100 * bytes >= all);
        f.write_str(
            &shown
                .map(|(bytes, name)| format!("{name} {} %", 100 * bytes / all))
                .collect::<Vec<_>>()
                .join(", "),
        )
    }
}

impl StateMachine {
    /// The approximate memory of the state, in bytes. More than [`StateMachine::bytes`], which counts only the data.
    pub fn memory(&self) -> usize {
        self.own_bytes()
            + self.half().map_or(0, |half| half.state.memory())
            + self.keys.sum(|keys| keys.len() + keys.expiring()) * KEY_BYTES
            + self.keys.sum(KeyMap::fenced) * size_of::<FencingToken>()
            + self.claims_memory()
            + self.sessions_memory()
    }

    fn claims_memory(&self) -> usize {
        (self.locks.len() + self.registered()) * CLAIM_BYTES
    }

    fn sessions_memory(&self) -> usize {
        self.sessions.len() * SESSION_BYTES
            + self.sessions.remembered() * ANSWER_BYTES
            + self.sessions.elements_bytes()
    }

    /// Whether the operation needs additional memory. No lock operation counts: locks are small, and end with their
    /// holders. Nor does a delete: the memory for the tokens of deleted keys is limited.
    pub fn needs_memory(&self, operation: &Operation) -> bool {
        match operation.effect().target {
            Target::Key { key, write: KeyWrite::Set { value, .. }, .. } => {
                self.keys[Database::FIRST].get(key).is_none_or(|old| old.bytes() < value.len())
            }
            Target::Collection(_, edits) => edits.may_grow(),
            Target::Key { key, write: KeyWrite::Increment, .. } => {
                self.keys[Database::FIRST].get(key).is_none()
            }
            // Locked keys and decisions are limited in number, and soon gone.
            Target::Part(part, _) => self.part_needs_memory(part),
            Target::Imported(_) => true,
            Target::Dataset { adds, .. } => adds,
            Target::Key { write: KeyWrite::Expire { .. } | KeyWrite::Delete, .. }
            | Target::AllKeys(_)
            | Target::Held(_)
            | Target::Lock(_)
            | Target::Records => false,
        }
    }

    fn part_needs_memory(&self, part: &Part) -> bool {
        part.changes.iter().any(|(key, change)| match change {
            Change::Put { value, .. } | Change::PutKind { value, .. } | Change::Replace { value } => {
                self.keys.get(key).is_none_or(|old| old.bytes() < value.len())
            }
            Change::Edit { edits, .. } => edits.may_grow(),
            Change::Increment { .. } => self.keys.get(key).is_none(),
            Change::Splice { removed, inserted, .. } => inserted.len() > *removed as usize,
            Change::Delete { .. } | Change::Expire { .. } => false,
        })
    }
}
