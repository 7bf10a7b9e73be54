//! Datasets: data too large for a value, stored as blocks on several members.
//!
//! [`Dataset`] names a dataset, [`DatasetWriter`] cuts a stream into blocks and sends each to its
//! replicas, [`DatasetReader`] reads them back. [`Placement`] tells which members store a block, `transfer` sends
//! one block, `chain` lets its replicas pass it on, and `fetch` gets it back. `sealing` ends a write, and `census` counts
//! the copies of datasets.
//!
//! Members store, repair and scrub the blocks in `node/services/datasets`.
//!
//! **Method.** Raft replicates only a dataset's *manifest*, which describes its blocks. A block counts as written when
//! a majority of its replicas has stored it. Then one write *seals* the dataset: it stores the manifest under its name.
//! A dataset never changes, so a block with the right checksum is valid wherever it is. One write removes the manifest,
//! and each node then deletes its blocks. One write also replaces it, and the old blocks then stay for a while. An
//! unfinished dataset goes 15 minutes after its writer, and one that is `temporary` goes with its owner.

mod census;
mod chain;
mod dataset;
mod fetch;
mod placement;
mod prefix;
mod reader;
mod sealing;
mod temporary;
mod transfer;
mod writer;

pub use crate::routing::block_traffic::SMALL_BLOCK_BYTES;
pub use census::{Census, Evidence, FlawedDataset, incomplete_on};
pub(crate) use dataset::give_up;
pub use dataset::{Dataset, DatasetError, datasets_led_by};
pub use placement::Placement;
pub use reader::DatasetReader;
#[cfg(test)]
pub(crate) use sealing::publish;
pub use sealing::{Confirmation, Confirmed};
pub(crate) use sealing::{LatestOutput, keeping_alive};
pub(crate) use temporary::folder_of;
pub use temporary::{Temporary, is_temporary, remove_abandoned};
pub use transfer::{BLOCK_LIMIT, BlockTransfer, LAGGARD_GRACE, verify_on};
pub use writer::DatasetWriter;
