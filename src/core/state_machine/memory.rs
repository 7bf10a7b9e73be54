//! The memory that a partition's state needs, and which operations need more of it.

use super::command::Reply;
use super::effect::{KeyWrite, Target};
use super::kv::KeyMap;
use super::transaction::{Change, Part};
use super::{Database, Operation, StateMachine};
use crate::id::FencingToken;

/// Overhead of a key, or of the fencing token of a deleted one, in bytes: allocations, and an entry in a tree. Measured
/// with a million short keys and rounded, like the values below.
pub(super) const KEY_BYTES: usize = 96;
/// Overhead of a holder or waiter of a lock, or of a registration, in bytes.
const CLAIM_BYTES: usize = 512;
/// Bytes of a session and its first remembered answers: a tree node has capacity for eleven.
const SESSION_BYTES: usize = 256 + 11 * ANSWER_BYTES;
/// Bytes of each further answer.
const ANSWER_BYTES: usize = size_of::<u64>() + size_of::<Reply>();

impl StateMachine {
    /// The approximate memory of the state, in bytes. More than [`StateMachine::bytes`], which counts only the data.
    pub fn memory(&self) -> usize {
        self.own_bytes()
            + self.half().map_or(0, |half| half.state.memory())
            + self.keys.sum(|keys| keys.len() + keys.expiring()) * KEY_BYTES
            + self.keys.sum(KeyMap::fenced) * size_of::<FencingToken>()
            + (self.locks.len() + self.registered()) * CLAIM_BYTES
            + self.sessions.len() * SESSION_BYTES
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
