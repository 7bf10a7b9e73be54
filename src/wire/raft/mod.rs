//! What the replicas of a partition send to each other, and what a node reports about its replicas.

mod config_step;
mod copy;
mod message;
mod quorum;
mod room;

pub use config_step::{ConfigStep, MAX_REPLICAS};
pub use copy::{ReplicaCopy, StateDigest};
pub use message::{
    Body, FRAME_BYTES, GroupMessage, LogEntry, MAX_FRAME_MESSAGES, MAX_MESSAGE_ENTRIES, RaftKind,
    RaftMessage, SnapshotAck, SnapshotChunk, SnapshotState,
};
pub use quorum::Quorum;
pub use room::{RESUME_SIXTEENTHS, room_for_replicas};
