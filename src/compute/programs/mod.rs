//! Runs programs over data larger than memory, on several nodes: the part without network and disk.
//!
//! **Guarantee.** However the input is cut into tasks, and the pairs into ranges, the output is that of a single
//! process that maps all records, groups the pairs by key, and reduces each group. This assumes that the program's
//! `combine` may be applied to any part of a group, in any order, any number of times.
//!
//! **Method.** A *program* ([`Executable`]) processes records. Its input and output are packed batches ([`Records`],
//! [`Pairs`], [`Groups`]), so that passing them to code with its own memory takes few calls, few allocations, and one
//! copy. A task maps some blocks ([`MapTask`]) into a *run*: pairs that are grouped by key and combined in memory, cut
//! into ranges by the hash of their keys, and sorted by key within each range. Then each range is merged from its part
//! of every run, and its groups are reduced ([`reduce`](reduce())), long ones in pieces ([`LongGroup`]). A program
//! without `reduce` goes the same way, but its ranges are those of the input's blocks, so its output keeps the order of
//! the input. Memory is bounded in both halves, even if most records have the same key.
//!
//! [`Program`] turns Rust functions into a program; some are [built in](ready).
//!
//! The model is `MapReduce` (Dean and Ghemawat, 2004), with its combiners.

mod batch;
mod hash;
mod long;
mod map;
mod merge;
mod native;
mod program;
pub mod ready;
mod reduce;
mod run;
mod table;
#[cfg(test)]
mod tests;

use std::io;

pub use batch::{
    BadBatch, BatchFull, Groups, MAX_BATCH_BYTES, MAX_GROUP_BYTES, MAX_OUTPUT_BATCH_BYTES, Pairs, Records,
    Values,
};
pub use hash::{Partitioning, Ranges};
pub use long::LongGroup;
pub use map::{MapTask, Mapped, Spills, TABLE_BYTES};
pub use native::{AllValues, PairSink, Program, ProgramName, ProgramNameError, RecordSink, Value};
pub use program::{
    Executable, Instance, Limits, MAX_ARGUMENT_BYTES, MAX_ARGUMENTS, MAX_COMPONENT_BYTES, MAX_ERROR_BYTES,
    MAX_MEMORY_BYTES, MAX_PROGRAM_NAME_BYTES, MAX_TIME_MS, ProgramError, Shape,
};
pub use ready::sum;
pub use reduce::reduce;
pub use run::PairRun;

/// Approximate bytes of a batch for a program: it fits into a processor's cache, and the cost of the call is small.
const BATCH_BYTES: usize = 64 * 1024;

/// Why a task failed. No result remains.
#[derive(Debug, thiserror::Error)]
pub enum TaskError {
    /// The program failed.
    #[error(transparent)]
    Program(#[from] ProgramError),
    /// Writing the output or a spilled run failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A source failed.
    #[error("source {at} failed")]
    Source {
        /// The index of the source.
        at: usize,
    },
    /// A source is not a run, or not in order.
    #[error("source {at} is not a run")]
    NoRun {
        /// The index of the source.
        at: usize,
    },
    /// The task was told to end.
    #[error("the task was told to end")]
    Ended,
}

/// Bytes that a task may still return.
#[derive(Debug)]
struct Budget {
    limit: u64,
    left: u64,
}

impl Budget {
    fn new(limit: u64) -> Self {
        Self { limit, left: limit }
    }

    fn spend(&mut self, bytes: usize) -> Result<(), ProgramError> {
        let left = self.left.checked_sub(bytes as u64);
        self.left = left.ok_or(ProgramError::TooMuchOutput { limit: self.limit })?;
        Ok(())
    }
}

/// Checks the length of a pair.
fn check_pair(key: &[u8], value: &[u8]) -> Result<(), ProgramError> {
    if key.len() + value.len() > MAX_BATCH_BYTES {
        return Err(ProgramError::bad_output(format!("a pair is longer than {MAX_BATCH_BYTES} bytes")));
    }
    Ok(())
}
