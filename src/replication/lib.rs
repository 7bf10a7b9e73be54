//! Replicates each partition with Raft, so that an acknowledged write survives the loss of a minority of its replicas.
//! All Raft groups of a node run in one state machine without I/O, [`MultiRaft`], which comments also call the
//! *driver*.
//!
//! Start reading at [`MultiRaft`], and then at `group`, which is one replica of one partition.
//!
//! **Problem.** A node holds replicas of many small groups. A set of tasks per group wakes a dozen tasks per write, and
//! sends the messages of every group separately. And code with its own clock and tasks cannot be simulated.
//!
//! **Guarantee.** Per partition, an acknowledged write is in the log of a majority and stays;
//! linearizable reads see every write acknowledged before they began; the same inputs, timestamps and seed give the
//! same outputs bit for bit. No message from the network, however malformed, makes the driver panic.
//!
//! **Method.** The caller feeds one [`MultiRaft`] with proposals, reads, messages, links and time. Inputs only mark
//! groups as touched; [`MultiRaft::poll_output`] then handles each touched group once, and packs the messages of all
//! groups to one node into one [`Output::Frame`]. Consensus is `TiKV`'s raft-rs (Ongaro's dissertation: pre-vote 9.6,
//! leader transfer 3.10, joint consensus 4.3, `ReadIndex` 6.4); only this crate depends on it, and its comments call
//! that library *Raft*.
//!
//! - **Leader leases** rest on `ReadIndex` rounds alone. A follower that hears from its leader supports no other node
//!   for [`MultiRaftConfig::lease`], by its own clock: its *vote guard*. A leader whose round a quorum confirmed serves
//!   reads for four fifths of that time, counted from *before* it sent the round. Leadership transfers override vote
//!   guards, so a leader that has started one serves no lease reads until the end of its term.
//! - **Failover.** When the leader's link breaks, the survivors do not wait for election timeouts: the first of them
//!   campaigns as soon as its vote guard has passed, the next a little later. A replica that still hears from the
//!   leader refuses to vote, so a broken link alone disturbs no group.
//! - **Membership** uses replica ids that are never reused. A change is based on one configuration and refused if
//!   another is in force. A replica that the group removed is told so, or asks, and then deletes itself.
//! - **Growth.** A split makes a new group of the same voters: see `multi_raft::growth`.
//! - **Memory.** Applied entries are removed from the log; a replica that lags too far receives a snapshot in pieces.
//! - **Durability**, if [`MultiRaftConfig::durable`]: the driver emits what to store as [`Output::Persist`], one batch for
//!   all groups of a pass, and sends nothing that depends on it before [`MultiRaft::persisted`]. Otherwise a node that
//!   restarts is a new node.
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable`, `roundtable-node` or `roundtable-client`.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]

mod caches;
mod config;
mod context;
mod convert;
mod digests;
mod durable;
mod group;
mod invalid;
mod listings;
mod log;
mod memory;
mod multi_raft;
#[cfg(any(test, feature = "testing"))]
mod observed;
mod partitions;
mod snapshot;
#[cfg(test)]
mod tests;
mod time_slicer;

pub use config::MultiRaftConfig;
pub use durable::{Gap, HardState, LargeSnapshot, Stored, StoredReplica, StoredSnapshot, Write};
pub use group::{BlockedClients, ClientWrite, LeaseTable, TableFull};
pub use invalid::InvalidMessage;
pub use memory::MemoryUse;
pub use multi_raft::MultiRaft;
#[cfg(any(test, feature = "testing"))]
pub use observed::{AppliedConfig, Observed};
pub use time_slicer::SliceConfig;

use roundtable_core::id::{NodeId, PartitionId, ReplicaId, SwarmId};
use roundtable_state_machine::{Frozen, QueryResult, Reply};
use roundtable_wire::raft::GroupMessage;

/// The random number that identifies a client as a holder of key leases. The wire calls it `turn`.
type HolderId = u32;
/// The holder of a plain write, which takes no key lease.
const NO_HOLDER: HolderId = 0;

/// An action or a notification from the driver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Store these writes in order, after all earlier batches, those of one partition all or none; call
    /// [`MultiRaft::persisted`] when they are on the disk. Only from a durable driver.
    Persist {
        /// Identifies the batch; increases.
        batch: u64,
        /// The writes.
        writes: Vec<Write>,
    },
    /// Write this snapshot to the disk, without delaying any batch; call [`MultiRaft::saved`] when it is there. Only from a
    /// durable driver.
    Save(LargeSnapshot),
    /// The snapshot with this [`LargeSnapshot::id`] is not needed any more, whether it is on the disk or not.
    Discard(u64),
    /// Send these messages to a node, in this order; they may be lost.
    Frame {
        /// The receiver.
        to: NodeId,
        /// The messages of all groups.
        messages: Vec<GroupMessage>,
    },
    /// The outcome of a proposal, read or wait.
    Outcome {
        /// The id that the caller gave the request.
        tag: u64,
        /// The outcome.
        result: Outcome,
    },
    /// A partition has another leader, as far as this node knows.
    LeaderChanged {
        /// The partition.
        partition: PartitionId,
        /// The new leader; `None`: unknown.
        leader: Option<NodeId>,
    },
    /// A leader has created a replica on this node.
    ReplicaCreated {
        /// The partition.
        partition: PartitionId,
    },
    /// The group has removed the replica on this node; its data is deleted.
    ReplicaRemoved {
        /// The partition.
        partition: PartitionId,
    },
    /// The node has reached its memory limit (`true`), or is below it again (`false`). While any node is at its limit,
    /// the groups with a replica on it refuse writes that need more memory.
    MemoryFull(bool),
    /// A partition that this node leads cannot have a replica on another node, because its state needs more memory than
    /// that node may use for everything. Reported once per leadership; the leader asks again now and then.
    TooLarge {
        /// The partition.
        partition: PartitionId,
        /// The other node.
        node: NodeId,
        /// [`StateMachine::bytes`](roundtable_state_machine::StateMachine::bytes) of the state.
        bytes: usize,
    },
    /// A transaction has locked keys of a partition that this node leads, or the partition has decided one.
    Transactions {
        /// The partition.
        partition: PartitionId,
    },
    /// A replica on this node shows that the swarm grows to this depth, or has.
    Grows {
        /// The depth.
        depth: u8,
    },
    /// The replica's log has an entry that only a newer version can read. The replica stops before it, and neither
    /// leads nor serves the partition.
    Unreadable {
        /// The partition.
        partition: PartitionId,
        /// Index of the entry.
        index: u64,
    },
    /// A replica gives way to a recovery of its partition, which may lack some of its writes. Keep this state before the
    /// next [`Output::Persist`], which deletes the replica.
    Superseded {
        /// The partition.
        partition: PartitionId,
        /// The replica's state, with its whole log applied.
        state: Frozen,
    },
}

/// The outcome of a proposal, read or wait.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The proposal was applied.
    Reply(Reply),
    /// The read was answered.
    Answer {
        /// The answer.
        answer: QueryResult,
        /// Whether the answer may be outdated, as the caller allowed.
        stale: bool,
    },
    /// The whole state at one log index, to be encoded piece by piece.
    Export(Frozen),
    /// The request had no effect.
    Refused(Refusal),
    /// The proposal may or may not be applied: this node lost its leadership before that was known.
    Unknown,
}

/// Why a request had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Another replica leads the partition, or currently none.
    #[error("not the leader")]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// This node reaches no quorum of the partition's voters.
    #[error("no quorum")]
    NoQuorum,
    /// A queue is full.
    #[error("overloaded")]
    Overloaded,
    /// This node has no replica of the partition (or none with data yet).
    #[error("no replica")]
    NoReplica,
    /// The encoded command exceeds the limit for an entry.
    #[error("too large")]
    TooLarge,
    /// The disk of the leader is full, or those of too many followers are.
    #[error("storage full")]
    StorageFull,
    /// The proposal needs more memory, and a node with a replica of the partition is at its limit.
    #[error("memory full")]
    MemoryFull,
    /// A transaction that is being decided holds the key.
    #[error("locked by a transaction")]
    Locked,
    /// Another client has a key lease on the key. Nothing was proposed.
    #[error("another client's turn")]
    OthersTurn,
    /// No lock is known to have issued a token as high as that of the write.
    #[error("no lock has issued this token")]
    UnknownToken,
    /// A client may raise versions only so far above the date.
    #[error(
        "versions cannot be raised that far above the date: is the clock of the partition's leader right?"
    )]
    TooFarAhead,
    /// The operation is above the partition's level.
    #[error("{}", roundtable_core::level::UNFINISHED)]
    Unfinished,
}

/// A change of the members of a group. A node holds at most one replica of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Add replicas that do not vote yet.
    AddLearners(Vec<NodeId>),
    /// Promote learners to voters and remove replicas, in one step (joint consensus).
    Replace {
        /// Learners that have caught up and are linked.
        promote: Vec<NodeId>,
        /// Voters, which become learners, and learners, which are removed; not the leader itself. So removing a voter
        /// takes two changes, the second based on the configuration that the first created.
        remove: Vec<NodeId>,
    },
}

/// Why a group was not changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// This node does not lead the group.
    #[error("not the leader")]
    NotLeader,
    /// The change is based on another configuration than the one in force.
    #[error("the configuration is now {current}")]
    Stale {
        /// The configuration in force.
        current: u64,
    },
    /// An earlier change (or a leadership transfer) is still in progress.
    #[error("another change is in progress")]
    Pending,
    /// The leader cannot remove itself: transfer leadership first.
    #[error("the leader cannot remove itself")]
    RemovesLeader,
    /// The node has no replica of the group, or none of the kind that the change needs.
    #[error("the node has no such replica")]
    NoSuchReplica(NodeId),
    /// The node already has a replica of the group.
    #[error("the node already has a replica")]
    AlreadyThere(NodeId),
    /// The learner has not caught up, or is not linked.
    #[error("the replica has not caught up")]
    NotCaughtUp(NodeId),
    /// Too few voters are linked, now or after the change.
    #[error("no quorum")]
    NoQuorum,
    /// Nothing to change, or more replicas than `MAX_REPLICAS`.
    #[error("nothing to change, or too many replicas")]
    Size,
}

/// Why a recovery was refused. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// This node holds no replica of the partition.
    #[error("this node holds no replica of the partition")]
    NoReplica,
    /// This node holds a replica that can be recovered.
    #[error("this node holds a replica of the partition")]
    NotEmpty,
    /// The replica never received a state, or lost it.
    #[error("the replica holds no state")]
    NoState,
    /// A majority of the voters is linked, and can elect a leader by itself.
    #[error("the partition reaches a majority of its voters, or heard from its leader recently")]
    HasQuorum,
    /// The log has an entry that only a newer version can read: without it, acknowledged writes would be lost.
    #[error("the replica's log needs a newer version of this program")]
    Unreadable,
    /// Versions cannot be raised again: the partition has been recovered hundreds of thousands of times.
    #[error("the partition was recovered too often")]
    TooOften,
}

/// The role of a replica in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Role {
    /// Leads.
    Leader,
    /// Votes and follows.
    Follower,
    /// Votes, and campaigns to become the leader.
    Candidate,
    /// Does not vote (yet).
    Learner,
}

/// The status of a replica; if it leads, also that of its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupStatus {
    /// Its id in the group.
    pub replica: ReplicaId,
    /// Its role.
    pub role: Role,
    /// Raft's term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Identifies the configuration that a [`Change`] must be based on.
    pub config: u64,
    /// Whether a change is in progress (joint consensus, or not applied yet).
    pub changing: bool,
    /// The voters (while joint: of the new configuration).
    pub voters: Vec<NodeId>,
    /// While joint: the voters of the old configuration alone.
    pub outgoing: Vec<NodeId>,
    /// The learners.
    pub learners: Vec<NodeId>,
    /// The status of every other replica, if this one leads.
    pub progress: Vec<ReplicaProgress>,
    /// Whether it leads and reaches a quorum, or follows a leader that it hears from.
    pub has_quorum: bool,
    /// Number of keys.
    pub keys: usize,
    /// Bytes of keys and values.
    pub bytes: usize,
    /// The last applied log index.
    pub applied: u64,
    /// The last log index known to be committed.
    pub committed: u64,
    /// Index and term of the last log entry.
    pub last: (u64, u64),
    /// Number of entries in the log.
    pub log_entries: usize,
    /// The swarm into which this one dissolves, if the partition is sealed.
    pub sealed: Option<SwarmId>,
    /// Part of the replica's data was lost on the disk: it takes no part in its group.
    pub damaged: bool,
}

/// The status of another replica, as the leader knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub struct ReplicaProgress {
    /// Its node.
    pub node: NodeId,
    /// Whether it votes.
    pub voter: bool,
    /// Its log agrees with the leader's up to this index.
    pub matched: u64,
    /// Entries that it lacks.
    pub lag: u64,
    /// Whether it answered recently and its link is up.
    pub live: bool,
    /// Whether a [`Change`] may promote it, or leadership be transferred to it.
    pub caught_up: bool,
    /// Whether its node reports that it has lost persisted data: it must be replaced.
    pub lost: bool,
    /// Whether its disk is full, or was recently: it accepts no entries, and receives no leadership.
    pub full: bool,
    /// Whether its node may use less memory than the state needs: it cannot receive the state.
    pub too_large: bool,
}
