//! The I/O that the repair state asks for, and its outcomes.

use std::collections::BTreeMap;

use super::liveness::{Found, Lookup};
use super::peers::Polled;
use roundtable_core::dataset::BlockId;
use roundtable_core::id::{DatasetId, NodeId};
use roundtable_wire::BlockRefusal;

#[derive(Debug, Clone)]
pub(super) enum Task {
    /// Look datasets up by their names.
    LookUp(Vec<(DatasetId, Vec<u8>, Lookup)>),
    /// Look for datasets in a listing of all.
    List(Vec<DatasetId>),
    Poll {
        peer: NodeId,
        cursor: Option<u64>,
    },
    /// Ask a member which of these blocks it holds.
    Ask {
        peer: NodeId,
        blocks: Vec<BlockId>,
    },
    /// Send blocks to a member, until it refuses one. The task may also end early to keep itself short.
    Copy {
        peer: NodeId,
        blocks: Vec<BlockId>,
        names: BTreeMap<DatasetId, Vec<u8>>,
    },
    /// Read each block again. If that fails, fetch it from one of its members.
    Repair {
        blocks: Vec<(BlockId, Vec<NodeId>)>,
        names: BTreeMap<DatasetId, Vec<u8>>,
    },
    /// First mark all these blocks as departing, and then have each member verify its copies.
    Verify(BTreeMap<NodeId, Vec<BlockId>>),
    /// Delete departing blocks, and clear the marks of the others.
    Drop {
        dropped: Vec<BlockId>,
        kept: Vec<BlockId>,
    },
    Tidy(Vec<DiskTask>),
}

/// Work on the own disk that needs no other member.
#[derive(Debug, Clone)]
pub(super) enum DiskTask {
    NoteSealed(DatasetId, Vec<u8>),
    RemoveUnused(BlockId),
    RemoveDataset(DatasetId),
    /// Remove the dataset, unless it has had more than so many uses.
    Expire(DatasetId, u64),
}

#[derive(Debug, Clone)]
pub(super) enum Outcome {
    LookedUp(Vec<(DatasetId, Found)>),
    Polled {
        peer: NodeId,
        polled: Polled,
    },
    /// `None`: the member has not responded.
    Asked {
        peer: NodeId,
        held: Option<Vec<(BlockId, bool)>>,
    },
    /// The member has these blocks now. `stop` says at which block and why the task has failed, if it has.
    Copied {
        peer: NodeId,
        blocks: Vec<BlockId>,
        stop: Option<(BlockId, CopyFailure)>,
    },
    Repaired {
        is_complete: bool,
    },
    /// For each member and block of the task, the checksum of the member's copy if it has verified one.
    Verified(BTreeMap<(BlockId, NodeId), Option<u32>>),
    Dropped,
    /// With the datasets that were to be removed.
    Tidied(Vec<DatasetId>),
}

#[derive(Debug, Clone)]
pub(super) enum CopyFailure {
    Refused(BlockRefusal),
    Silent,
}

/// Of each kind of work, only one task is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    Lookups,
    /// A poll or a question. They don't overlap, so that each response is later than the stamp that it is filed under.
    Questions(NodeId),
    Copies(NodeId),
    Repairs,
    Drops,
    Chores,
}

impl Outcome {
    pub(super) fn lane(&self) -> Lane {
        match self {
            Self::LookedUp(_) => Lane::Lookups,
            Self::Polled { peer, .. } | Self::Asked { peer, .. } => Lane::Questions(*peer),
            Self::Copied { peer, .. } => Lane::Copies(*peer),
            Self::Repaired { .. } => Lane::Repairs,
            Self::Verified(_) | Self::Dropped => Lane::Drops,
            Self::Tidied(_) => Lane::Chores,
        }
    }

    /// Whether the task may have changed the own store.
    pub(super) fn changes_store(&self) -> bool {
        !matches!(self, Self::LookedUp(_) | Self::Polled { .. } | Self::Asked { .. })
    }
}

impl DiskTask {
    pub(super) fn removed_dataset(&self) -> Option<DatasetId> {
        match self {
            Self::RemoveDataset(id) | Self::Expire(id, _) => Some(*id),
            Self::NoteSealed(..) | Self::RemoveUnused(_) => None,
        }
    }
}
