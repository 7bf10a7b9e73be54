//! Writes all keys of a swarm to a file, and restores them into an empty swarm.
//!
//! `file` defines the format, and `reader` reads it. `fetch` reads the partitions of a swarm, and `stale` does without a
//! quorum. `cut` keeps transactions whole, `restore` writes the partitions back, and `original` decides where it may.
//! `datasets` adds datasets and scripts, and `calls` has the methods of the client.

mod calls;
mod cut;
mod datasets;
mod fetch;
mod file;
mod original;
mod reader;
mod restore;
mod stale;
#[cfg(test)]
mod tests;
mod time_off;

pub use fetch::{BackupError, BackupProgress, BackupSummary};
pub use file::FileError;
pub use restore::{RESTORE_LEAP, RestoreError, RestoreProgress, RestoreSummary};

pub use cut::{Completion, Cutter, LogEnds};
pub use file::{BackupContents, BackupMethod, Header, MAGIC};
pub(crate) use original::MAX_ADDRESSES;
pub use original::{Original, OriginalProbe, RestoreMode};
pub use reader::{BackupReader, Index};
pub use stale::write_copies;
pub use time_off::{BackupAge, TimeOff};
