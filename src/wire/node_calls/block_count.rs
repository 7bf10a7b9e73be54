//! Which other members have copies of a node's blocks. The size of the response doesn't grow with the datasets.

use serde::{Deserialize, Serialize};

use super::{MAX_SHOWN_MEMBERS, Member, NodeCall};
use crate::{BlockRefusal, Refusal};
use roundtable_core::codec::at_most;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;

/// Maximum number of groups in a count. Further blocks are counted as if they had no other copy.
pub const MAX_COPY_GROUPS: usize = 4096;

/// Ask a node for its count of blocks. It first looks for datasets that were sealed since its last count, and responds
/// with `None` if it has not read its directory yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountBlocks {
    /// Whether the node is to ask its peers again, because its last count has relied on one that has changed.
    pub afresh: bool,
}

impl NodeCall for CountBlocks {
    type Output = Option<Box<BlockCount>>;

    /// A node's service of blocks takes this request, so only a member without one gets here, as in the simulator.
    fn answer(self, _: &mut impl Member, _: Timestamp) -> Result<Self::Output, Refusal> {
        Ok(Some(Box::default()))
    }
}

/// What a node knows about the blocks of sealed datasets that it holds. Temporary datasets don't count. A copy that the
/// node is not sure of is left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockCount {
    /// The node's own [`BlockStamp::losses`](roundtable_core::dataset::BlockStamp::losses).
    pub losses: u64,
    /// The other members that hold data, if the node has any blocks.
    #[serde(deserialize_with = "at_most::<_, _, MAX_SHOWN_MEMBERS>")]
    pub peers: Vec<PeerBlocks>,
    /// The node's blocks, grouped by the other members that hold them.
    #[serde(deserialize_with = "at_most::<_, _, MAX_COPY_GROUPS>")]
    pub groups: Vec<CopyGroup>,
    /// Why the node can't use its directory of blocks.
    pub trouble: Option<String>,
    /// The datasets whose names belong to the partitions that the node leads.
    pub datasets: DatasetTally,
}

/// What a node knows about another member's copies of its blocks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerBlocks {
    /// The member.
    pub node: NodeId,
    /// Its [`BlockCount::losses`] before it listed its copies. They count only while that number stays the same.
    pub losses: Option<u64>,
    /// Blocks that the node has yet to send it.
    pub awaited: u64,
    /// Blocks that belong there but that it refuses, and why.
    pub refused: Option<(u64, BlockRefusal)>,
}

/// Blocks that the same members hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyGroup {
    /// The members, as positions in [`BlockCount::peers`].
    #[serde(deserialize_with = "at_most::<_, _, MAX_SHOWN_MEMBERS>")]
    pub peers: Vec<u32>,
    /// The number of blocks.
    pub blocks: u64,
}

/// How many datasets are in trouble.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatasetTally {
    /// Datasets with a block that no running member holds.
    pub unreadable: u64,
    /// Other datasets with a block that has fewer copies than it should.
    pub lacking_copies: u64,
}
