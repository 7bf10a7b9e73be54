//! **Property.** A node at its memory limit refuses only what may need more: never a read, a delete or a lock operation.

use super::Violation;
use roundtable_state_machine::Operation;
use roundtable_wire::Request;

/// Checks a request that was refused for lack of memory.
pub(crate) fn check(refused: &Request) -> Result<(), Violation> {
    match refused {
        Request::Write { operation, .. } if may_need_memory(operation) => Ok(()),
        _ => Err(Violation::new(
            "full memory stops only what needs more",
            format!("refused for lack of memory: {refused:?}"),
        )),
    }
}

fn may_need_memory(operation: &Operation) -> bool {
    match operation {
        Operation::Transact { part }
        | Operation::Prepare { part, .. }
        | Operation::Stage { part, .. }
        | Operation::Commit { part, .. } => !part.changes.is_empty(),
        Operation::Put { .. }
        | Operation::PutCached { .. }
        | Operation::PutFenced { .. }
        | Operation::CompareAndSwap { .. }
        | Operation::CompareAndReplace { .. }
        | Operation::Increment { .. }
        | Operation::Register { .. } => true,
        Operation::Edit { edits, .. } => edits.may_grow(),
        _ => false,
    }
}
