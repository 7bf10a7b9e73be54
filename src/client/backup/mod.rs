//! Writes all keys of a swarm to a file, and restores them into an empty swarm.
//!
//! `file` defines the format, and `reader` reads it. `fetch` reads the partitions of a swarm, and `stale` does without a
//! quorum. `cut` keeps transactions whole, `restore` writes the partitions back, and `original` decides where it may.
//! `blocks::backup` adds datasets, and has
//! the methods of the client.

mod cut;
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
pub(crate) use fetch::fetch_keys;
pub use file::{BackupContents, BackupMethod, Header, MAGIC};
pub(crate) use file::{Section, Writer};
pub(crate) use original::MAX_ADDRESSES;
pub use original::{Original, OriginalProbe, RestoreMode};
pub use reader::{BackupReader, Index};
pub(crate) use restore::{end_restore, restore_keys};
pub(crate) use stale::fetch_copies;
pub use stale::write_copies;
pub use time_off::{BackupAge, TimeOff};
