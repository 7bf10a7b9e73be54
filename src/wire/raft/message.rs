//! The messages between replicas of one group: our own types, encoded by our own codec.
//!
//! Bytes from the network never reach Raft's protobuf types: `convert` creates those from these types, after
//! all checks.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::ConfigStep;
use roundtable_core::codec::{self, at_most};
use roundtable_core::id::{PartitionId, ReplicaId};
use roundtable_ring::Growth;
use roundtable_state_machine::Command;

/// A message from one partition's group to a replica of it on another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupMessage {
    /// The group.
    pub partition: PartitionId,
    /// The sending replica; it must belong to the node that the message comes from.
    pub from: ReplicaId,
    /// The receiving replica; 0 in a [`Body::Inquiry`], which addresses no particular one.
    pub to: ReplicaId,
    /// The content.
    pub body: Body,
}

/// A frame of messages to one node ends with the message that brings it to this many bytes by [`GroupMessage::weight`].
pub const FRAME_BYTES: usize = 2 * 1024 * 1024;
/// The minimum weight of a message, in bytes.
const MIN_WEIGHT: usize = 64;
/// Maximum number of messages in one frame.
pub const MAX_FRAME_MESSAGES: usize = FRAME_BYTES / MIN_WEIGHT + 1;
/// Maximum number of entries in one message: more than fit, even if they are short.
pub const MAX_MESSAGE_ENTRIES: usize = 128 * 1024;

impl GroupMessage {
    /// A message from one replica of a partition to another.
    pub fn new(partition: PartitionId, from: ReplicaId, to: ReplicaId, body: Body) -> Self {
        Self { partition, from, to, body }
    }

    /// Whether it appends to a log. Such messages of one group should arrive in order.
    pub fn is_append(&self) -> bool {
        matches!(&self.body, Body::Raft(message) if message.kind == RaftKind::Append)
    }

    /// Whether it is a piece of a snapshot, and not the last.
    pub fn is_followed_by_piece(&self) -> bool {
        matches!(&self.body, Body::SnapshotChunk(chunk) if !chunk.is_last)
    }

    /// Approximate encoded size of the message, in bytes; bounds the frames.
    pub fn weight(&self) -> usize {
        MIN_WEIGHT + self.payload_bytes()
    }

    /// Approximate size of the entries or the piece of a snapshot that it carries.
    pub fn payload_bytes(&self) -> usize {
        const PER_ENTRY: usize = 24;
        match &self.body {
            Body::Raft(message) => {
                message.context.len()
                    + message.entries.iter().map(|entry| PER_ENTRY + entry.data_bytes()).sum::<usize>()
            }
            Body::SnapshotChunk(chunk) => chunk.data.len() + chunk.header.len(),
            Body::SnapshotAck(_) | Body::Inquiry | Body::Retired | Body::Lost | Body::Grown(_) => 0,
        }
    }

    /// Bytes that the message takes in memory, without those that it shares with the frame that it arrived in.
    pub fn held_bytes(&self) -> usize {
        let entries = match &self.body {
            Body::Raft(message) => size_of_val(message.entries.as_slice()),
            _ => 0,
        };
        size_of::<Self>() + entries
    }
}

/// The content of a [`GroupMessage`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// A Raft message.
    Raft(RaftMessage),
    /// A chunk of a snapshot, from the leader to a replica that needs entries which the log no longer has.
    SnapshotChunk(SnapshotChunk),
    /// The progress of a snapshot transfer.
    SnapshotAck(SnapshotAck),
    /// "Am I still a member?": from a replica that has not heard from a leader for a while. A replica that knows that
    /// the group has removed the sender answers [`Body::Retired`]; others do not answer.
    Inquiry,
    /// The group has removed the receiving replica for good: it must delete itself.
    Retired,
    /// The sending replica has lost persisted data and takes no part in the group any more: the leader should replace
    /// it.
    Lost,
    /// To the leader, during a split. On the way to a depth: the sender has prepared its halves. At a depth: it needs the
    /// half of that split no more.
    Grown(Growth),
}

impl Body {
    /// Removes the parts that a full disk cannot store: all entries from the first non-empty one on. (A new leader's
    /// first entry is empty, and it can serve no reads until that entry is committed.) Returns whether anything is
    /// left; of a snapshot chunk with data, nothing is.
    pub fn strip_data(&mut self) -> bool {
        match self {
            Self::Raft(message) => message.strip_data(),
            // Without data, it only asks whether the snapshot is installed.
            Self::SnapshotChunk(chunk) => return chunk.data.is_empty(),
            Self::SnapshotAck(_) | Self::Inquiry | Self::Retired | Self::Lost | Self::Grown(_) => {}
        }
        true
    }
}

/// A Raft message of a kind that is sent between nodes, with the fields that these kinds need.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftMessage {
    /// Its kind.
    pub kind: RaftKind,
    /// The sender's term (of votes: the term of the election).
    pub term: u64,
    /// The term of the entry at `index`. In the heartbeat response of a full disk: the bytes left of its reserve.
    pub log_term: u64,
    /// The index of the entry before `entries`, or of the last entry that matched or exists. In a vote or a heartbeat
    /// response: the wall clock of the sender, in milliseconds of Unix time, or 0.
    pub index: u64,
    /// The highest index that the sender knows to be committed.
    pub commit: u64,
    /// The term of the entry at `commit`.
    pub commit_term: u64,
    /// Refused. In a heartbeat response: the sender's disk is full, and it accepts no entries. In an append: a full
    /// disk should store these entries too, because a new leader's reads or a deletion wait for them.
    pub reject: bool,
    /// Where the log of the replica that refuses entries may match. In a follower's other responses: 1 if its memory is
    /// full. From a leader, and in a vote: the partition's time, or 0; a vote names the term of that time in `log_term`.
    pub reject_hint: u64,
    /// In heartbeats and their responses: the read round. In votes: whether this is a leadership transfer.
    #[serde(with = "roundtable_core::codec::bytes")]
    pub context: Vec<u8>,
    /// The entries from `index + 1` on. At most [`MAX_MESSAGE_ENTRIES`].
    #[serde(deserialize_with = "at_most::<_, _, MAX_MESSAGE_ENTRIES>")]
    pub entries: Vec<LogEntry>,
}

impl RaftMessage {
    /// Removes the entries from the first non-empty one on.
    pub fn strip_data(&mut self) {
        let empty = self.entries.iter().take_while(|entry| entry.data_bytes() == 0).count();
        self.entries.truncate(empty);
    }

    /// Bytes of data in the entries.
    pub fn data_bytes(&self) -> usize {
        self.entries.iter().map(LogEntry::data_bytes).sum()
    }

    /// Marks entries that a full disk should store too.
    pub fn mark_for_full_disk(&mut self) {
        self.reject = true;
    }

    /// Sets in a heartbeat response that the sender's disk is full, with the bytes that are left of its reserve.
    pub fn set_full_disk(&mut self, reserve_bytes: Option<usize>) {
        self.reject = reserve_bytes.is_some();
        self.log_term = reserve_bytes.unwrap_or(0) as u64;
    }

    /// Takes out what [`RaftMessage::set_full_disk`] has set, which Raft must not see.
    pub fn take_full_disk(&mut self) -> Option<usize> {
        let reserve_bytes = usize::try_from(std::mem::take(&mut self.log_term)).unwrap_or(0);
        std::mem::take(&mut self.reject).then_some(reserve_bytes)
    }

    /// Sets whether the memory of the sender's node is full, if this kind of response can carry it.
    pub fn set_memory_full(&mut self, full: bool) {
        if self.has_memory_full() {
            self.reject_hint = u64::from(full);
        }
    }

    /// Takes out the flag of [`RaftMessage::set_memory_full`], which Raft must not see. `None`: this kind of
    /// message has none.
    pub fn take_memory_full(&mut self) -> Option<bool> {
        self.has_memory_full().then(|| std::mem::take(&mut self.reject_hint) != 0)
    }

    fn has_memory_full(&self) -> bool {
        self.kind == RaftKind::HeartbeatResponse || self.kind == RaftKind::AppendResponse && !self.reject
    }

    /// Whether the message is marked by [`RaftMessage::mark_for_full_disk`].
    pub fn is_for_full_disk(&self) -> bool {
        self.kind == RaftKind::Append && self.reject
    }
}

/// The kinds of Raft messages that are sent between nodes. Not included: messages that a replica sends to itself,
/// forwarded proposals and reads, and whole snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RaftKind {
    /// Leader to follower: entries.
    Append,
    /// Follower to leader.
    AppendResponse,
    /// Candidate to voter.
    Vote,
    /// Voter to candidate.
    VoteResponse,
    /// "Would you vote for me?", before the candidate increases its term.
    PreVote,
    /// The answer to a pre-vote.
    PreVoteResponse,
    /// Leader to follower.
    Heartbeat,
    /// Follower to leader.
    HeartbeatResponse,
    /// Leader to the follower that should take over: campaign now.
    TimeoutNow,
}

/// An entry of a group's log in a message; its position gives its index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEntry {
    /// The term in which it was proposed.
    pub term: u64,
    /// Whether it changes the group's configuration.
    pub config: bool,
    /// The encoded command; shared by the log, the disk and all followers.
    #[serde(with = "roundtable_core::codec::bytes")]
    pub data: Bytes,
    /// The steps of a configuration change.
    #[serde(with = "roundtable_core::codec::bytes")]
    pub context: Bytes,
}

impl LogEntry {
    /// Whether this binary can apply the entry. (A new leader's first entry is empty.)
    pub fn is_readable(&self) -> bool {
        if self.config {
            ConfigStep::decode_all(&self.context).is_ok()
        } else {
            self.data.is_empty() || codec::decode::<Command>(&self.data).is_ok()
        }
    }

    /// Bytes of data in the entry.
    pub fn data_bytes(&self) -> usize {
        self.data.len() + self.context.len()
    }

    /// A copy that does not share its bytes.
    #[must_use]
    pub fn unshared(&self) -> Self {
        let own = Bytes::copy_from_slice;
        Self { data: own(&self.data), context: own(&self.context), ..*self }
    }
}

/// A chunk of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotChunk {
    /// Distinguishes the transfers of one sender.
    pub transfer: u64,
    /// The encoded `SnapshotHeader`, in the first chunk; empty in the others.
    #[serde(with = "roundtable_core::codec::bytes")]
    pub header: Vec<u8>,
    /// Position of the chunk in the snapshot.
    pub offset: u64,
    /// Whether the snapshot ends with this chunk. Without data, it asks whether the snapshot is installed.
    pub is_last: bool,
    /// The bytes of the chunk.
    #[serde(with = "roundtable_core::codec::bytes")]
    pub data: Bytes,
}

/// The progress of a snapshot transfer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotAck {
    /// The transfer.
    pub transfer: u64,
    /// Its state.
    pub state: SnapshotState,
}

/// The state of a transfer, as its receiver reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotState {
    /// This many bytes have arrived without a gap.
    Received(u64),
    /// The snapshot is installed (or was no longer needed).
    Installed,
    /// The receiver does not accept it now, or it was damaged.
    Refused,
    /// The state needs more memory than the receiver's node may use for everything.
    TooLarge,
}
