//! Datasets: data too large for a value, stored as blocks on several members.
//!
//! [`Dataset`] names a dataset, [`DatasetWriter`] cuts a stream into blocks and sends each to its
//! replicas, [`DatasetReader`] reads them back. [`Placement`] tells which members store a block, and `transfer` moves
//! one block. `backup` adds datasets to backups, and `copies` tells whether the swarm can do without a node.
//!
//! Members store, repair and scrub the blocks in `node/services/blocks`.
//!
//! **Method.** Raft replicates only a dataset's *manifest*, which describes its blocks. A block counts as written when
//! a majority of its replicas has stored it. Then one write *seals* the dataset: it stores the manifest under its name.
//! A dataset never changes, so a block with the right checksum is valid wherever it is. One write removes the manifest,
//! and each node then deletes its blocks. An unfinished dataset goes 15 minutes after its last block, and one
//! that is `temporary` goes with its owner.

mod copies;
mod dataset;
mod placement;
mod reader;
mod temporary;
mod transfer;
mod writer;

// This comes after datasets on the page of `Client`.
mod backup;

pub use copies::incomplete_on;
pub(crate) use dataset::give_up;
pub use dataset::{Dataset, DatasetError};
pub use placement::Placement;
pub use reader::DatasetReader;
pub use temporary::{Temporary, remove_abandoned};
pub use transfer::{BLOCK_LIMIT, BlockTransfer, Search};
pub use writer::DatasetWriter;
pub(crate) use writer::seal;
