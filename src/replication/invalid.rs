//! The reasons for dropping a message that no correct replica sends.

use roundtable_wire::raft::RaftKind;

/// What was wrong with a message from another replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMessage {
    /// The sender's replica id is impossible, or belongs to another node.
    #[error("the sender is not the replica that it claims to be")]
    WrongSender,
    /// The partition doesn't exist, or the recipient's replica id is impossible.
    #[error("the recipient cannot exist")]
    WrongRecipient,
    /// A field is out of range, or contradicts another.
    #[error("a message of the kind {0:?} is malformed")]
    Malformed(RaftKind),
    /// A chunk is too large, or its header contradicts itself or this replica.
    #[error("a snapshot is malformed")]
    MalformedSnapshot,
    /// The sender claims to lead the term that this replica leads.
    #[error("the sender claims to lead this replica's term")]
    SecondLeader,
    /// The leader counts on entries that this replica has acknowledged and doesn't have.
    #[error("this replica lacks entries that it has acknowledged, as if its data directory were an old copy")]
    Forgotten,
    /// The sender acknowledges an entry that this leader doesn't have.
    #[error("the sender acknowledges an entry beyond this replica's log")]
    BeyondLog,
    /// The message is for a replica with state, and this one has not received its first snapshot.
    #[error("a message of the kind {0:?} is for a replica that has no state yet")]
    BeforeState(RaftKind),
    /// Raft has refused a response, because its sender is not in the configuration.
    #[error("a message of the kind {0:?} comes from outside the group")]
    Stranger(RaftKind),
}
