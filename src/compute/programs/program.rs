//! The interface between the engine and programs: what they provide, their limits, and their errors.

use std::fmt::{self, Debug};

use serde::{Deserialize, Serialize};

use super::batch::{Groups, MAX_GROUP_BYTES, Pairs, Records};
use super::long::LongGroup;

/// Longest name of a program, in bytes.
pub const MAX_PROGRAM_NAME_BYTES: usize = 64;
/// Most arguments of a job.
pub const MAX_ARGUMENTS: usize = 64;
/// Most bytes of all arguments of a job together.
pub const MAX_ARGUMENT_BYTES: usize = 64 * 1024;
/// Longest text of a program's error, in bytes; the rest is cut off.
pub const MAX_ERROR_BYTES: usize = 1024;

/// Most bytes of the component of a WebAssembly program.
pub const MAX_COMPONENT_BYTES: usize = 8 * 1024 * 1024;
/// Most memory that a job may allow each attempt, in bytes.
pub const MAX_MEMORY_BYTES: u64 = 1024 * 1024 * 1024;
/// Longest time that a job may allow each attempt, in milliseconds.
pub const MAX_TIME_MS: u64 = 600_000;

/// The optional functions that a program has beside `map`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Shape {
    /// The program can combine values of one key before they are sent to another node.
    pub combine: bool,
    /// The program reduces pairs grouped by key. Without it, each pair becomes a record, in the order of the input: the
    /// key and, unless the value is empty, a tab and the value.
    pub reduce: bool,
}

/// The limits of one attempt at a task. While your own program maps a dataset, `fuel` and `time_ms` apply to each call.
/// Native functions cannot be interrupted: for them `fuel` and `memory_bytes` have no effect, and `time_ms` is checked
/// between batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Units of work for WebAssembly programs, about one per instruction.
    pub fuel: u64,
    /// Bytes of memory for WebAssembly programs.
    pub memory_bytes: u64,
    /// Time in milliseconds.
    pub time_ms: u64,
    /// Bytes of pairs or records returned by all calls together.
    pub output_bytes: u64,
}

impl Limits {
    /// Whether a node allows these limits: at most [`MAX_MEMORY_BYTES`] and [`MAX_TIME_MS`].
    pub fn are_possible(&self) -> bool {
        self.memory_bytes <= MAX_MEMORY_BYTES && self.time_ms <= MAX_TIME_MS
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            fuel: 200_000_000_000,
            memory_bytes: 256 * 1024 * 1024,
            time_ms: 120_000,
            output_bytes: 2 * 1024 * 1024 * 1024,
        }
    }
}

/// A program that can run: native functions or a WebAssembly component. Registered or fetched once, and shared by all
/// tasks.
pub trait Executable: Send + Sync + Debug {
    /// The optional functions of the program.
    fn shape(&self) -> Shape;

    /// Creates an instance for one attempt at a task, with the arguments as the user gave them. Blocks the thread.
    ///
    /// # Errors
    /// If the arguments are wrong, or the program cannot start within the limits.
    fn start(&self, arguments: &[Vec<u8>], limits: &Limits) -> Result<Box<dyn Instance>, ProgramError>;
}

/// One attempt at a task. All calls block, and come from one thread at a time. There is no further call after an error.
/// The methods append their results to `out`, which the engine ignores after an error.
pub trait Instance: Send {
    /// Turns a batch of records into pairs.
    ///
    /// # Errors
    /// An error fails the task.
    fn map(&mut self, records: &Records, out: &mut Pairs) -> Result<(), ProgramError>;

    /// Combines values of the same key, and keeps the key. A group may have only some of the key's values, and the
    /// results may be combined again with others. Only called if [`Shape::combine`].
    ///
    /// # Errors
    /// An error fails the task.
    fn combine(&mut self, groups: &Groups, out: &mut Pairs) -> Result<(), ProgramError>;

    /// Turns groups into records. The groups are complete, and in key order. Only called if [`Shape::reduce`].
    ///
    /// # Errors
    /// An error fails the task.
    fn reduce(&mut self, groups: &Groups, out: &mut Records) -> Result<(), ProgramError>;

    /// Turns one group longer than [`MAX_GROUP_BYTES`] into records, instead of [`reduce`](Self::reduce). It need not
    /// read all values.
    ///
    /// # Errors
    /// An error fails the task. The default implementation returns [`ProgramError::GroupTooLong`].
    fn reduce_long(&mut self, group: &mut LongGroup<'_>) -> Result<(), ProgramError> {
        Err(group.too_long())
    }

    /// Makes records without any input: called once, instead of [`reduce`](Self::reduce), if the whole job has no
    /// pairs. The default implementation makes none.
    ///
    /// # Errors
    /// An error fails the task.
    fn reduce_nothing(&mut self, out: &mut Records) -> Result<(), ProgramError> {
        let _ = out;
        Ok(())
    }

    /// Gives the next calls the whole limits of time and fuel again.
    fn renew_limits(&mut self) {}
}

/// Why a program failed. The cause is the program or its input, so it would happen again. The node is unharmed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ProgramError {
    /// The program returned an error, or panicked.
    #[error("the program failed: {0}")]
    Failed(String),
    /// The program does not accept these arguments.
    #[error("wrong arguments: {0}")]
    Arguments(String),
    /// The program did something forbidden, and was stopped.
    #[error("the program trapped: {0}")]
    Trapped(String),
    /// The program used up its fuel.
    #[error("the program used up its fuel of {limit}")]
    OutOfFuel {
        /// [`Limits::fuel`].
        limit: u64,
    },
    /// The program exceeded its time limit.
    #[error("the program took longer than {limit_ms} ms")]
    OutOfTime {
        /// [`Limits::time_ms`].
        limit_ms: u64,
    },
    /// The program exceeded its memory limit.
    #[error("the program needs more than {limit} bytes of memory")]
    OutOfMemory {
        /// [`Limits::memory_bytes`].
        limit: u64,
    },
    /// The program exceeded its output limit.
    #[error("the program's output is longer than {limit} bytes")]
    TooMuchOutput {
        /// [`Limits::output_bytes`], or the limit of one call.
        limit: u64,
    },
    /// The program's output is invalid.
    #[error("the program's output makes no sense: {0}")]
    BadOutput(String),
    /// A key has more values than can be passed at once, and the program does not read them in pieces.
    #[error(
        "the values of the key `{key}` are {bytes} bytes together, and at most {MAX_GROUP_BYTES} can be handed to this \
         program: add a `combine` that keeps them short, or write it as Rust functions, which read them one by one"
    )]
    GroupTooLong {
        /// The beginning of the key.
        key: String,
        /// Bytes of the key and its values, after combining.
        bytes: u64,
    },
    /// The component is not a valid program.
    #[error("the component is not a valid program: {0}")]
    Component(String),
}

impl ProgramError {
    /// The program failed by itself.
    pub fn failed(text: impl fmt::Display) -> Self {
        Self::Failed(bounded(text))
    }

    /// The program does not accept its arguments.
    pub fn arguments(text: impl fmt::Display) -> Self {
        Self::Arguments(bounded(text))
    }

    /// The program was stopped.
    pub fn trapped(text: impl fmt::Display) -> Self {
        Self::Trapped(bounded(text))
    }

    /// The component is not a valid program.
    pub fn component(text: impl fmt::Display) -> Self {
        Self::Component(bounded(text))
    }

    /// The program's output is invalid.
    pub fn bad_output(text: impl fmt::Display) -> Self {
        Self::BadOutput(bounded(text))
    }
}

/// Cuts a text to about [`MAX_ERROR_BYTES`].
fn bounded(text: impl fmt::Display) -> String {
    let mut text = text.to_string();
    if text.len() > MAX_ERROR_BYTES {
        let end = (0..=MAX_ERROR_BYTES).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
        text.truncate(end);
        text.push_str("...");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_errors_are_bounded() {
        let ProgramError::Failed(text) = ProgramError::failed("ä".repeat(MAX_ERROR_BYTES)) else { panic!() };
        assert!(text.len() <= MAX_ERROR_BYTES + 3 && text.ends_with("ä..."));
        assert_eq!(ProgramError::failed("no").to_string(), "the program failed: no");
    }
}
