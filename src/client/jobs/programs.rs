//! The error of a node's programs. It is here because [`StartError`](crate::StartError) contains it.

use roundtable_compute::programs::ProgramName;

/// Why programs cannot be registered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProgramsError {
    /// The name is empty, too long, or contains invalid characters.
    #[error("`{0}` is not a valid program name")]
    Name(ProgramName),
    /// Two programs have the same name and version, or a built-in one already has them.
    #[error("the program `{0}` is registered twice")]
    Twice(ProgramName),
    /// A node without a secret offers a command.
    #[error("an open swarm takes no commands as programs, because everyone could run them: use a secret")]
    Open,
}
