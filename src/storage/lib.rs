//! Stores a node's share of a swarm's data on disk: the Raft logs and snapshots of its replicas, and the blocks of
//! datasets. After a restart, it reads them back and detects damage.
//!
//! Start reading at [`Store`], which has the logs and snapshots. `blocks` stores the blocks of datasets.
//!
//! **Problem.** A node holds replicas of many Raft groups. Each must write its terms, votes and entries to disk before
//! it acknowledges them, but a disk syncs only a few thousand times a second. All of it must survive a crash at any
//! time, and bytes that a bad disk changed must never be taken for valid data.
//!
//! **Guarantee.** [`Store::open`] returns everything that was reported as [`Event::Persisted`], in [`Stored`]. After it
//! may come the first of the unreported batches, each whole or not at all (a batch of more than 64 MiB: each
//! partition's writes whole or not at all), and nothing else. If the disk lost part of that, the store marks the
//! affected replicas as damaged, and all replicas that it cannot prove intact.
//!
//! **Method.** All replicas share one log, in segments. A thread takes all waiting batches, writes them as one record
//! and syncs once. Snapshots have their own files; large ones are written by another thread. `src/docs/storage.md` has
//! the format and its assumptions.
//!
//! Only this crate writes replicas and blocks to the disk. The other files of a data directory, such as the node's
//! identity, belong to `roundtable-node`.
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable`, `roundtable-node` or `roundtable-client`.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]

mod blocks;
mod dir;
mod disk;
mod end;
mod format;
mod index;
mod margin;
mod names;
mod patient;
mod reader;
mod replay;
mod saver;
mod segment;
mod snapshot;
mod store;
mod tail;
#[cfg(test)]
mod tests;
mod writer;

use std::time::Duration;

pub use blocks::{
    BLOCKS_DIRECTORY, BlockAccess, BlockError, BlockIndex, BlockLocation, BlockStore, DEFAULT_BLOCK_BUDGET,
    Flaw, Header, StoredBlock, StoredDataset, SwarmBlocks, swarms_with_blocks,
};
pub use dir::{DataDir, FORMAT};
pub use disk::SYNC_BYTES;
pub use replay::Finding;
pub use store::{Event, Store, SubmitError};

use roundtable_replication::Stored;

/// Configuration of a [`Store`].
#[derive(Debug, Clone)]
pub struct StoreConfig {
    /// Length of a log segment. The store can delete smaller ones earlier, but each costs a summary of all replicas
    /// (some 60 bytes each) and three syncs. 64 MiB.
    pub segment_bytes: u64,
    /// Length of the log from which the store asks for new snapshots, to delete old segments; at least twice the size
    /// of all snapshots. A longer log causes fewer writes, but a slower start. 64 MiB.
    pub log_bytes: u64,
    /// Length of the log from which it asks in any case: a start reads the whole log into memory. No limit.
    pub most_log_bytes: u64,
    /// Blocks allocated ahead of the log's end, as a reserve for a full disk: with it, replicas can still vote and
    /// store deletions, and old segments can be deleted. At most one segment. 4 MiB.
    pub reserve_bytes: u64,
    /// Number of waiting batches from which [`Store::can_accept`] returns false. 1024.
    pub queue_batches: usize,
    /// Number of waiting bytes from which [`Store::can_accept`] returns false. 32 MiB.
    pub queue_bytes: usize,
    /// Idle time after which the store writes a proof that all earlier records were on disk. Without it, damage to the
    /// last record looks like a crash. 1 s.
    pub seal_after: Duration,
    /// Interval between attempts to write to a full disk. 500 ms.
    pub retry_after: Duration,
}

impl StoreConfig {
    /// For a node that has about this many bytes to read its log with, beside the snapshots.
    pub fn for_reading_with(bytes: u64) -> Self {
        let usual = Self::default();
        // The log ends with a whole segment, and another one is the buffer.
        let segment_bytes = (bytes / 8).next_power_of_two().clamp(usual.reserve_bytes, usual.segment_bytes);
        Self { segment_bytes, most_log_bytes: bytes / 2, ..usual }
    }
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 64 * 1024 * 1024,
            log_bytes: 64 * 1024 * 1024,
            most_log_bytes: u64::MAX,
            reserve_bytes: 4 * 1024 * 1024,
            queue_batches: 1024,
            queue_bytes: 32 * 1024 * 1024,
            seal_after: Duration::from_secs(1),
            retry_after: Duration::from_millis(500),
        }
    }
}

/// The contents of a store when it was opened.
#[derive(Debug)]
pub struct Recovered {
    /// The result of all writes on disk.
    pub stored: Stored,
    /// Everything unexpected; empty after a clean shutdown. The store has logged each.
    pub findings: Vec<Finding>,
}

/// Statistics of a store since it was opened, and its size.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StoreStats {
    /// Syncs of files and directories.
    pub fsyncs: u64,
    /// Bytes written to log and snapshots, including reserves.
    pub bytes_written: u64,
    /// Length of the log.
    pub log_bytes: u64,
    /// Size of all snapshots.
    pub snapshot_bytes: u64,
    /// Bytes by which the log may still grow before it is twice as long as the snapshots.
    pub log_growth_bytes: u64,
    /// Bytes that the log can take without free space, after the waiting batches. 0 while a write can't proceed.
    pub reserve_bytes: u64,
    /// Whether the directory was deleted or moved.
    pub is_displaced: bool,
}
