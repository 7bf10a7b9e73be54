//! Writes all keys of a swarm to a file, and restores them into an empty swarm.
//!
//! `file` defines the format, `fetch` reads the partitions of a swarm, `cut` keeps transactions whole, `restore`
//! writes the partitions back. `blocks::backup` adds datasets, and has the methods of the client.

mod cut;
mod fetch;
mod file;
mod restore;
#[cfg(test)]
mod tests;

pub use fetch::{BackupError, BackupProgress, BackupSummary};
pub use file::FileError;
pub use restore::{RESTORE_LEAP, RestoreError, RestoreProgress, RestoreSummary};

#[cfg(any(test, feature = "sim"))]
pub(crate) use cut::{Completion, Cutter};
pub(crate) use fetch::fetch_keys;
pub(crate) use file::{Reader, Section, Writer};
pub(crate) use restore::restore_keys;
