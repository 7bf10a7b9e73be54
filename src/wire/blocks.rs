//! Requests about blocks of datasets. A node answers them from its files, outside its protocol task.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundtable_core::codec::at_most;
use roundtable_core::dataset::{BlockId, BlockStamp};
use roundtable_core::id::{DatasetId, NodeId};

/// Maximum number of blocks in a [`BlockRequest::Held`].
pub const MAX_ASKED_BLOCKS: usize = 4096;
/// Maximum number of blocks in a [`BlockRequest::Verify`].
pub const MAX_VERIFIED_BLOCKS: usize = 16;
/// Maximum number of datasets in [`BlockState::given_up`]. A node remembers so many.
pub const MAX_GIVEN_UP: usize = 1024;
/// Maximum number of nodes to which one passes a block on.
const MAX_ONWARD: usize = 16;

/// A request about blocks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlockRequest {
    /// Store a block. Answered by [`BlockResponse::Stored`] when it is stored.
    Put {
        /// The block's id.
        block: BlockId,
        /// The name of its dataset, or the name that it will have when it is sealed.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// CRC-32C of the bytes.
        checksum: u32,
        /// At most [`MAX_BLOCK_BYTES`](roundtable_core::dataset::MAX_BLOCK_BYTES).
        #[serde(with = "roundtable_core::codec::block")]
        bytes: Bytes,
    },
    /// Read a block. Answered by [`BlockResponse::Block`].
    Get {
        /// The block's id.
        block: BlockId,
    },
    /// Ask which of these blocks the node stores. Answered by [`BlockResponse::Held`].
    Held {
        /// At most [`MAX_ASKED_BLOCKS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_ASKED_BLOCKS>")]
        blocks: Vec<BlockId>,
    },
    /// The dataset was removed or will never be sealed: the node can delete its blocks now, unless the dataset's
    /// partition disagrees. Answered by [`BlockResponse::Noted`].
    GiveUp {
        /// The dataset.
        dataset: DatasetId,
    },
    /// Read these blocks from the disk, and check them. Answered by [`BlockResponse::Verified`].
    Verify {
        /// At most [`MAX_VERIFIED_BLOCKS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_VERIFIED_BLOCKS>")]
        blocks: Vec<BlockId>,
    },
    /// The writer of a dataset is alive: keep all its blocks for another
    /// [`UNSEALED_TTL`](roundtable_core::dataset::UNSEALED_TTL). Answered by [`BlockResponse::Held`].
    Keep {
        /// The dataset.
        dataset: DatasetId,
        /// The numbers of the blocks to report on. At most [`MAX_ASKED_BLOCKS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_ASKED_BLOCKS>")]
        numbers: Vec<u32>,
    },
    /// Ask whether anything has changed. Answered by [`BlockResponse::State`].
    Poll {
        /// [`BlockState::cursor`] of the last response, if there was one.
        cursor: Option<u64>,
    },
    /// Store a block, and pass it on. Answered by [`BlockResponse::Passed`].
    Pass {
        /// The block.
        copy: BlockCopy,
        /// The other nodes that should get it.
        #[serde(deserialize_with = "at_most::<_, _, MAX_ONWARD>")]
        onward: Vec<NodeId>,
        /// How many copies the sender needs, including that of this node. The node waits only briefly for more.
        needed: u8,
    },
    /// The dataset was sealed, and has been replaced: its blocks are needed only by reads that have begun. Answered by
    /// [`BlockResponse::Noted`].
    Retire {
        /// The dataset.
        dataset: DatasetId,
    },
}

/// A block on its way to a node, with the fields of a [`BlockRequest::Put`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the request describes them")]
pub struct BlockCopy {
    pub block: BlockId,
    #[serde(with = "roundtable_core::codec::bytes")]
    pub name: Vec<u8>,
    pub checksum: u32,
    #[serde(with = "roundtable_core::codec::block")]
    pub bytes: Bytes,
}

impl From<BlockCopy> for BlockRequest {
    fn from(BlockCopy { block, name, checksum, bytes }: BlockCopy) -> Self {
        Self::Put { block, name, checksum, bytes }
    }
}

/// The answer to a [`BlockRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlockResponse {
    /// The block is stored; on disk, if the node is durable.
    Stored,
    /// The block. Its bytes match the checksum.
    Block {
        /// CRC-32C of the bytes.
        checksum: u32,
        /// The bytes.
        #[serde(with = "roundtable_core::codec::block")]
        bytes: Bytes,
    },
    /// For each block of the request, whether the node stores it.
    Held(Vec<bool>),
    /// The node will check the dataset.
    Noted,
    /// The node did nothing.
    Refused(BlockRefusal),
    /// For each block of the request, its checksum if the node has read an intact copy that it is not about to drop.
    Verified(#[serde(deserialize_with = "at_most::<_, _, MAX_VERIFIED_BLOCKS>")] Vec<Option<u32>>),
    /// The response to a [`BlockRequest::Poll`].
    State(Box<BlockState>),
    /// The response to a [`BlockRequest::Pass`].
    Passed {
        /// Whether this node has stored the block.
        is_stored: bool,
        /// The other nodes that have stored it.
        #[serde(deserialize_with = "at_most::<_, _, MAX_ONWARD>")]
        onward: Vec<NodeId>,
    },
}

/// What other members need to know about a node's blocks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockState {
    /// Whether earlier responses to [`BlockRequest::Held`] are still true.
    pub stamp: BlockStamp,
    /// Why the node would refuse a block now.
    pub refusal: Option<BlockRefusal>,
    /// The datasets of the [`BlockRequest::GiveUp`]s that it has received since the request's cursor, each with the
    /// milliseconds since then.
    #[serde(deserialize_with = "at_most::<_, _, MAX_GIVEN_UP>")]
    pub given_up: Vec<(DatasetId, u64)>,
    /// The cursor for the next request.
    pub cursor: u64,
}

/// Begins the text of [`BlockRefusal::Full`] in every release. A job's error has only that text.
pub(crate) const NO_ROOM: &str = "the node cannot store more blocks";

/// Why a node refused a request about a block.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum BlockRefusal {
    /// The node does not store the block, or its copy is damaged.
    #[error("the node does not have this block")]
    NoBlock,
    /// The node's blocks have reached their limit, or its disk has only the free space that is kept for keys.
    #[error(
        "{NO_ROOM}: its limit of {limit} bytes is full, or its disk has only the free space \
         that is kept for keys"
    )]
    Full {
        /// The limit, in bytes.
        limit: u64,
    },
    /// The node is leaving.
    #[error("the node is leaving")]
    Leaving,
    /// The bytes don't match their checksum, or the stored block has other bytes.
    #[error("the block's bytes do not match its checksum")]
    Mismatch,
    /// The request exceeds a limit.
    #[error("the request exceeds a limit")]
    Limit,
    /// The node's disk failed.
    #[error("the node's disk failed: {0}")]
    Disk(String),
}
