//! Datasets: a name, and an immutable list of blocks.
//!
//! **Problem.** The data to sort or count is larger than any value, and larger than the memory of one node.
//!
//! **Method.** Data is cut into blocks of at most [`MAX_BLOCK_BYTES`], each with whole records if it has any
//! ([`Format`], [`Cutter`]). Blocks are files on the nodes, placed by the same ring as keys ([`BlockId::key`]); they do not go
//! through Raft. The [`Manifest`] does: it lists the blocks with their lengths and checksums. It is *sealed* under the
//! dataset's name once a majority of the replicas of each block have stored it. After that, nothing in the dataset
//! changes, and a replacement has another id. So a block needs no version: any copy that matches the checksum is valid.

mod cut;
mod format;

pub use cut::{Block, CutError, Cutter};
pub use format::{Format, RecordError, Records};

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::DatasetId;

/// Longest block, in bytes: it fits into one frame, and other frames do not wait long for it.
pub const MAX_BLOCK_BYTES: usize = 1024 * 1024;
/// Longest record, in bytes, with its terminator or length: each record is in one block.
pub const MAX_RECORD_BYTES: usize = MAX_BLOCK_BYTES;
/// Most blocks of a dataset: up to 32 GiB. Its manifest is then as long as the longest value.
pub const MAX_BLOCKS: usize = 32 * 1024;
/// No dataset is longer. One with records holds a little less, because its blocks end between records.
pub const MAX_DATASET_BYTES: u64 = MAX_BLOCKS as u64 * MAX_BLOCK_BYTES as u64;
/// How long nodes keep the blocks of a dataset that is not sealed, after the last request of its writer.
pub const UNSEALED_TTL: Duration = Duration::from_secs(900);
/// The longest that nodes keep the blocks of a dataset that was replaced, for the reads that have begun.
pub const REPLACED_TTL: Duration = Duration::from_mins(10);
/// Prefix of the names of datasets that are scripts of Redis clients.
pub const SCRIPT_PREFIX: &str = ".script/";
/// Most encoded bytes of a [`BlockInfo`]: four 32-bit numbers.
const MAX_INFO_BYTES: usize = 20;

const _: () = assert!(MAX_BLOCKS * MAX_INFO_BYTES < 1024 * 1024);

/// Identifies a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BlockId {
    /// The dataset of the block.
    pub dataset: DatasetId,
    /// The block's number in the dataset, unique and chosen by the writer. The manifest defines the order.
    pub number: u32,
}

impl BlockId {
    /// The key by which the ring places the block.
    pub fn key(&self) -> [u8; 20] {
        let mut key = [0; 20];
        key[..16].copy_from_slice(&self.dataset.0.to_be_bytes());
        key[16..].copy_from_slice(&self.number.to_be_bytes());
        key
    }
}

/// Tells whether a node still holds the blocks that it held earlier, without asking for each.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockStamp {
    /// Changes when the node restarts, drops a block, or fails to read one.
    pub losses: u64,
    /// Changes when the node gets a block.
    pub gains: u64,
}

/// A block in a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockInfo {
    /// [`BlockId::number`].
    pub number: u32,
    /// Length in bytes.
    pub length: u32,
    /// Number of records.
    pub records: u32,
    /// CRC-32C of the bytes.
    pub checksum: u32,
}

/// The description of a dataset, without its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The dataset's id, chosen at random by its writer.
    pub id: DatasetId,
    /// The format of the records.
    pub format: Format,
    /// The blocks in order. At most [`MAX_BLOCKS`].
    #[serde(deserialize_with = "crate::codec::at_most::<_, _, MAX_BLOCKS>")]
    pub blocks: Vec<BlockInfo>,
}

impl Manifest {
    /// Bytes of all blocks.
    pub fn bytes(&self) -> u64 {
        self.blocks.iter().map(|block| u64::from(block.length)).sum()
    }

    /// Records of all blocks.
    pub fn records(&self) -> u64 {
        self.blocks.iter().map(|block| u64::from(block.records)).sum()
    }

    /// The ids of the blocks, in order.
    pub fn block_ids(&self) -> impl Iterator<Item = BlockId> {
        self.blocks.iter().map(|block| BlockId { dataset: self.id, number: block.number })
    }

    /// Whether the manifest is within the limits.
    pub fn is_sound(&self) -> bool {
        self.blocks.len() <= MAX_BLOCKS
            && self.blocks.iter().all(|block| block.length as usize <= MAX_BLOCK_BYTES)
    }

    /// The summary for lists of datasets.
    pub fn summary(&self) -> DatasetSummary {
        let blocks = u32::try_from(self.blocks.len()).unwrap_or(u32::MAX);
        DatasetSummary {
            id: self.id,
            format: self.format,
            blocks,
            records: self.records(),
            bytes: self.bytes(),
        }
    }
}

/// A dataset in a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatasetSummary {
    /// The dataset's id.
    pub id: DatasetId,
    /// The format of the records.
    pub format: Format,
    /// Number of blocks.
    pub blocks: u32,
    /// Number of records.
    pub records: u64,
    /// Bytes of all blocks.
    pub bytes: u64,
}
