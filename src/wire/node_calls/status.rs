//! The status of a node.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall};
use crate::raft::Quorum;
use crate::{Refusal, SwarmState};
use roundtable_core::codec::at_most;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::time::Timestamp;
use roundtable_ring::MAX_PARTITIONS;

/// Maximum number of addresses in a status: more than any machine has.
const MAX_LISTENING: usize = 4096;

/// Ask for the status of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status;

impl NodeCall for Status {
    type Output = Box<NodeStatus>;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<Box<NodeStatus>, Refusal> {
        Ok(Box::new(member.status(now)))
    }
}

/// The status of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The node.
    pub node: NodeId,
    /// The node's version of Roundtable.
    pub version: String,
    /// The swarm's name.
    pub name: String,
    /// Its swarm, if any.
    pub state: SwarmState,
    /// The multiaddresses on which it listens.
    #[serde(deserialize_with = "at_most::<_, _, MAX_LISTENING>")]
    pub addresses: Vec<String>,
    /// Time since its start, in milliseconds.
    pub uptime_ms: u64,
    /// The nodes that are linked with it.
    pub links: Vec<NodeId>,
    /// Whether it is leaving the swarm.
    pub leaving: bool,
    /// Its replicas.
    #[serde(deserialize_with = "at_most::<_, _, { MAX_PARTITIONS as usize }>")]
    pub replicas: Vec<PartitionStatus>,
    /// Its data directory; `None`: it loses its data when it stops.
    pub storage: Option<StorageStatus>,
    /// The memory that its data needs.
    pub memory: MemoryStatus,
}

impl NodeStatus {
    /// The replicas that lead their partitions, and have a quorum.
    #[doc(hidden)]
    pub fn led(&self) -> impl Iterator<Item = &PartitionStatus> {
        self.replicas.iter().filter(|replica| replica.has_quorum && replica.leader == Some(self.node))
    }

    /// The number of sound replicas that don't vote yet, or are losing their vote.
    #[doc(hidden)]
    pub fn without_vote(&self) -> usize {
        self.replicas.iter().filter(|it| it.is_sound() && !it.quorum().has_firm_vote(self.node)).count()
    }

    /// All partitions of a swarm whose view has so many. While it grows, also the children that these nodes name: the
    /// number of a child is that of its parent, plus `partitions`.
    #[doc(hidden)]
    pub fn partitions<'a>(partitions: u32, of: impl IntoIterator<Item = &'a Self>) -> BTreeSet<PartitionId> {
        let held = of.into_iter().flat_map(|status| &status.replicas).map(|replica| replica.partition);
        (0..partitions).map(PartitionId).chain(held).collect()
    }
}

/// Memory of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MemoryStatus {
    /// Bytes that its replicas need.
    pub used: u64,
    /// Bytes allowed.
    pub limit: u64,
    /// Whether the node refuses writes that need more memory. Reads and deletes continue.
    pub full: bool,
}

/// Data directory of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StorageStatus {
    /// Its path. If the directory is no longer there, ` (deleted or moved)` follows.
    pub path: String,
    /// Whether the disk is full or hangs, or the directory is gone: the node refuses writes, but answers reads.
    pub full: bool,
    /// Number of syncs since the start.
    pub fsyncs: u64,
    /// Bytes written since the start.
    pub bytes_written: u64,
    /// Length of the log, in bytes.
    pub log_bytes: u64,
    /// Size of the partitions' snapshots, in bytes.
    pub snapshot_bytes: u64,
}

/// Follows the path of a directory that is gone. Released clients can decode no further field, but they show this text.
const DISPLACED: &str = " (deleted or moved)";

#[doc(hidden)]
impl StorageStatus {
    /// Marks the directory as deleted or moved.
    pub fn set_displaced(&mut self) {
        self.full = true;
        self.path.push_str(DISPLACED);
    }

    /// Where the directory was, if it has been deleted or moved.
    pub fn displaced_from(&self) -> Option<&str> {
        self.path.strip_suffix(DISPLACED).filter(|_| self.full)
    }
}

/// A replica as its node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionStatus {
    /// The partition.
    pub partition: PartitionId,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Whether this replica is a leader with a quorum, or follows a leader that it hears from.
    pub has_quorum: bool,
    /// The nodes whose replicas vote.
    pub voters: Vec<NodeId>,
    /// The nodes whose replicas are still catching up. While the voters change, also the voters that gain or lose their
    /// vote.
    pub learners: Vec<NodeId>,
    /// Number of keys.
    pub keys: u64,
    /// Size of keys and values, in bytes.
    pub bytes: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Number of entries in the log.
    pub log_entries: u64,
    /// If this replica leads: entries that the slowest of the other replicas lacks.
    pub lag: u64,
    /// The Raft term.
    pub term: u64,
    /// Index and term of the last entry, applied or not. They tell which replica is the most recent.
    pub last: (u64, u64),
    /// The replica lost data on disk. It no longer takes part, and its group replaces it.
    pub damaged: bool,
    /// If this replica leads: nodes that cannot receive the data, because they may use less memory than it needs.
    pub too_large_for: Vec<NodeId>,
}

impl PartitionStatus {
    /// A partition of which the node knows only that it exists.
    #[doc(hidden)]
    pub fn without_state(partition: PartitionId) -> Self {
        Self {
            partition,
            leader: None,
            has_quorum: false,
            voters: Vec::new(),
            learners: Vec::new(),
            keys: 0,
            bytes: 0,
            applied: 0,
            log_entries: 0,
            lag: 0,
            term: 0,
            last: (0, 0),
            damaged: false,
            too_large_for: Vec::new(),
        }
    }

    /// The nodes that the partition needs, as this replica knows them.
    #[doc(hidden)]
    pub fn quorum(&self) -> Quorum {
        Quorum::of_lists(&self.voters, &self.learners)
    }

    /// Whether the replica has data. A new one has none until its first snapshot is complete.
    #[doc(hidden)]
    pub fn has_state(&self) -> bool {
        self.last.1 > 0
    }

    /// Whether the replica has data, and has lost none.
    #[doc(hidden)]
    pub fn is_sound(&self) -> bool {
        self.has_state() && !self.damaged
    }
}
