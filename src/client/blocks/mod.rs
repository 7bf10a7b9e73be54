//! Datasets: data too large for a value, stored as blocks on several members.
//!
//! For clients: [`Dataset`] names a dataset, [`DatasetWriter`] cuts a stream into blocks and sends each to its
//! replicas, [`DatasetReader`] reads them back. [`Placement`] tells which members store a block, and `transfer` moves
//! one block. `backup` adds datasets to backups, and `copies` tells whether the swarm can do without a node.
//!
//! On each member: `service` answers requests for its blocks, `repair` copies blocks to where they belong, `older`
//! fetches them for older clients, and `scrub` reads idle blocks to find damage in time. All of it runs
//! over any [`Rpc`](roundtable_core::wire::Rpc), so also without a node.
//!
//! **Method.** Raft replicates only a dataset's *manifest*, which describes its blocks. A block counts as written when
//! a majority of its replicas has stored it. Then one write *seals* the dataset: it stores the manifest under its name.
//! A dataset never changes, so a block with the right checksum is valid wherever it is. One write removes the manifest,
//! and each node then deletes its blocks. An unfinished dataset goes 15 minutes after its last block, and one
//! that is `temporary` goes with its owner.

mod backup;
mod copies;
mod dataset;
mod older;
mod placement;
mod reader;
mod repair;
mod scrub;
mod service;
mod temporary;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
pub(crate) mod tests;
mod transfer;
mod writer;

pub use copies::incomplete_on;
pub(crate) use dataset::give_up;
pub use dataset::{Dataset, DatasetError};
pub use older::Fetcher;
pub use placement::Placement;
pub use reader::DatasetReader;
pub use repair::Repair;
pub use scrub::Scrub;
pub use service::Blocks;
pub use temporary::Temporary;
pub(crate) use transfer::{BLOCK_LIMIT, BlockTransfer};
pub use writer::DatasetWriter;
pub(crate) use writer::seal;
