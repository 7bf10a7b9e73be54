//! The commands in a partition's log, and their replies.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::collection::MAX_NAMED;
use super::effect::{KeyWrite, Step, Target};
use super::import::{ImportState, Imported, MAX_IMPORTED, MAX_IMPORTED_BYTES, check_items};
use super::lock::{
    Claim, LockMode, MAX_HOLDERS, MAX_LEASE_MS, MAX_RENEWED, MIN_LEASE_MS, check_lease, check_note,
};
use super::transaction::{Decision, MAX_PARTICIPANTS, MAX_TRANSACTION_KEYS, Part, Transacted, TransactionId};
use super::{Cut, Database, Edited, Edits, Key, MAX_VERSION_FLOOR, RegisterIf};
use roundtable_core::codec::at_most as at_most_elements;
use roundtable_core::dataset::{MAX_BLOCK_BYTES, MAX_BLOCKS, Manifest};
use roundtable_core::id::{DatasetId, FencingToken, PartitionId, SessionId, SwarmId, Version};
use roundtable_core::level::Level;

/// Longest key, in bytes; the shortest is 1.
pub const MAX_KEY_BYTES: usize = 4 * 1024;
/// Longest value, in bytes.
pub const MAX_VALUE_BYTES: usize = 1024 * 1024;

/// A timestamp in a partition's own time, in milliseconds since its creation.
///
/// The partition's leader stamps each command: the partition's time when it took over, plus the time that has passed
/// since on its own clock while it was awake and reached a quorum. So partition time never goes back, ignores jumps of
/// any wall clock, and stands still while no leader can commit commands: something may expire late, never early.
/// Replicas only compare timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct PartitionTime(pub u64);

impl PartitionTime {
    pub(super) fn plus(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
    }
}

/// One entry of a partition's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// Stamped by the leader when it proposes.
    pub time: PartitionTime,
    /// The client's write, for exactly-once retries; `None` for the leader's own commands.
    pub origin: Option<Origin>,
    /// What to do.
    pub operation: Operation,
}

/// Identifies a client's write, so that a retry of it is recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Origin {
    /// The client's session.
    pub session: SessionId,
    /// Number of the write among those of the session to this partition; a retry has the same one.
    pub sequence: u64,
    /// Every write of the session to this partition numbered below this has been answered or abandoned: its remembered
    /// answer can be dropped, and if it still arrives it must not be applied. At most `sequence`.
    pub settled_below: u64,
}

/// A change to a partition's state. An entry has the same effect for ever: a new rule needs a new operation, at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Set a key. Answered by [`Reply::Written`].
    Put {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// Its new value.
        #[serde(with = "roundtable_core::codec::bytes")]
        value: Vec<u8>,
        /// Milliseconds until it expires; `None`: never.
        ttl_ms: Option<u64>,
    },
    /// Remove a key. Answered by [`Reply::Deleted`].
    Delete {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
    },
    /// Set a key if it is at the expected version. Answered by [`Reply::Written`] or [`Reply::Conflict`].
    CompareAndSwap {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// The version that it must be at; `None`: it must be absent.
        expected: Option<Version>,
        /// Its new value.
        #[serde(with = "roundtable_core::codec::bytes")]
        value: Vec<u8>,
        /// Milliseconds until it expires; `None`: never.
        ttl_ms: Option<u64>,
    },
    /// Add to a key that holds a decimal integer; an absent key counts as 0, and its time to live is kept.
    /// Answered by [`Reply::Incremented`] or [`Reply::NotAnInteger`].
    Increment {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// How much to add; may be negative.
        by: i64,
    },
    /// Change when a key expires; the value stays. Answered by [`Reply::Written`] or [`Reply::NotFound`].
    Expire {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// Milliseconds from now; `None`: never.
        ttl_ms: Option<u64>,
    },
    /// No effect except that time advances: what is due expires. Proposed by the leader.
    Advance,
    /// Refuse writes from now on, because this swarm is about to dissolve into another. Accepted only while the
    /// partition holds no data and remembers no session. The new attempt takes over an existing seal, unless that
    /// seal's attempt sealed the first partition later: so the order in which attempts sealed the first partition
    /// decides everywhere. Answered by [`Reply::Sealed`], [`Reply::NotEmpty`], [`Reply::Unsealed`] if a later attempt
    /// holds the seal, or [`Reply::Dissolved`] if the swarm has already dissolved.
    Seal {
        /// The swarm that remains.
        into: SwarmId,
        /// Identifies the attempt to dissolve the swarm: a random number.
        attempt: u128,
        /// The epoch that the first partition returned to this attempt; `None`: this is the first partition.
        epoch: Option<Version>,
    },
    /// Accept writes again, if this attempt still holds the seal. Answered by [`Reply::Unsealed`].
    Unseal {
        /// The attempt whose seal to break.
        attempt: u128,
    },
    /// Refuse writes forever, if this attempt still holds the seal. The attempt has sealed all partitions of the swarm;
    /// applying this to the first partition is the point at which the swarm has dissolved. Answered by
    /// [`Reply::Dissolved`], or [`Reply::Unsealed`] if the seal was broken or taken over.
    Dissolve {
        /// The attempt that must hold the seal.
        attempt: u128,
        /// The epoch that the first partition returned when this attempt sealed it.
        epoch: Version,
    },
    /// Acquire a lock, or join its queue. Answered by [`Reply::Granted`], [`Reply::Queued`], [`Reply::NotAcquired`],
    /// [`Reply::AlreadyHeld`] or [`Reply::TooManyLocks`].
    Acquire {
        /// The lock.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// The client's claim.
        claim: Claim,
        /// Which other holders the lock may have at the same time.
        mode: LockMode,
        /// How long the holder, or the waiter, remains without a renewal, in milliseconds.
        lease_ms: u64,
        /// Whether to wait if the lock is not free.
        wait: bool,
        /// A note of the holder, shown to other clients.
        #[serde(with = "roundtable_core::codec::bytes")]
        note: Vec<u8>,
    },
    /// Renew the leases of a session's claims in the partition, held or waiting, to their full length. Answered by
    /// [`Reply::Renewed`].
    Renew {
        /// Any of the locks: it selects the partition.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// The client's session.
        session: SessionId,
        /// Numbers of the session's claims; at most [`MAX_RENEWED`].
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, MAX_RENEWED>")]
        numbers: Vec<u64>,
    },
    /// Release a lock, or leave its queue. Answered by [`Reply::Released`] or [`Reply::NotHeld`].
    Release {
        /// The lock.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// The claim to release.
        claim: Claim,
    },
    /// Change a holder's note. Answered by [`Reply::Granted`] or [`Reply::NotHeld`].
    SetNote {
        /// The lock.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// The holder's claim.
        claim: Claim,
        /// The new note.
        #[serde(with = "roundtable_core::codec::bytes")]
        note: Vec<u8>,
    },
    /// Set a key, unless it was written with a higher token. Answered by [`Reply::Written`],
    /// [`Reply::Fenced`] or [`Reply::TokenTooOld`].
    PutFenced {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// Its new value.
        #[serde(with = "roundtable_core::codec::bytes")]
        value: Vec<u8>,
        /// Milliseconds until it expires; `None`: never.
        ttl_ms: Option<u64>,
        /// The fencing token of the lock that protects this write.
        token: FencingToken,
    },
    /// Remove a key, unless it was written with a higher token. Answered by [`Reply::Deleted`],
    /// [`Reply::Fenced`] or [`Reply::TokenTooOld`].
    DeleteFenced {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// The fencing token of the lock that protects this write.
        token: FencingToken,
    },
    /// Assign only versions and tokens higher than `above` from now on; no effect if that is already so. Answered by
    /// [`Reply::VersionsRaised`].
    RaiseVersions {
        /// At most [`MAX_VERSION_FLOOR`].
        above: Version,
    },
    /// Restore one part of a backup. Answered by [`Reply::Imported`], whether or not this was the next part, or
    /// [`Reply::NotEmpty`] if the partition holds anything other than this backup.
    Import {
        /// Identifies the backup.
        backup: u128,
        /// Number of the part within this partition; part 0 starts the restore.
        number: u64,
        /// At most [`MAX_IMPORTED`] items, with at most [`MAX_IMPORTED_BYTES`] of keys and values; a single item may be
        /// longer.
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, MAX_IMPORTED>")]
        items: Vec<Imported>,
    },
    /// Publish a dataset under a name. A majority of their replicas must already hold each of its blocks. Answered by
    /// [`Reply::DatasetSealed`], [`Reply::DatasetExists`] or [`Reply::TooManyDatasets`].
    SealDataset {
        /// The name.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// The dataset.
        manifest: Manifest,
    },
    /// Remove a dataset; the nodes then drop its blocks. Answered by [`Reply::DatasetRemoved`].
    RemoveDataset {
        /// The name.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// Remove only this dataset; `None`: any dataset of that name.
        id: Option<DatasetId>,
    },
    /// Remove a key if it is at the expected version. Answered by [`Reply::Deleted`] or [`Reply::Conflict`].
    CompareAndDelete {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// The version that it must be at.
        expected: Version,
    },
    /// A transaction whose keys are all in this partition. Answered by [`Transacted::Committed`] or
    /// [`Transacted::Aborted`], or [`Reply::Locked`].
    Transact {
        /// The whole transaction.
        part: Part,
    },
    /// Check the part of a transaction, and lock its keys until the home has decided. Answered by
    /// [`Transacted::Prepared`] or [`Transacted::Aborted`].
    Prepare {
        /// The transaction.
        id: TransactionId,
        /// Its part in this partition.
        part: Part,
    },
    /// Release the keys of a transaction that its client has given up, before it sent any commit. Answered by
    /// [`Transacted::Done`].
    Abandon {
        /// The transaction.
        id: TransactionId,
    },
    /// Decide a transaction: this partition is its home, and all others have locked its keys. Answered by
    /// [`Transacted::Committed`], [`Transacted::Aborted`] or [`Transacted::Forgotten`].
    Commit {
        /// The transaction.
        id: TransactionId,
        /// Its part in this partition.
        part: Part,
        /// The other partitions, each with [`Transacted::Prepared::lock`].
        #[serde(deserialize_with = "at_most_elements::<_, _, MAX_PARTICIPANTS>")]
        participants: Vec<(PartitionId, Version)>,
    },
    /// Do what the homes of these transactions have decided. Answered by [`Transacted::Done`].
    Decide {
        /// The decisions.
        #[serde(deserialize_with = "at_most_elements::<_, _, MAX_TRANSACTION_KEYS>")]
        decisions: Vec<Decision>,
    },
    /// Say what this home has decided; without a decision, abort the transaction. Answered by
    /// [`Transacted::Decided`].
    Inquire {
        /// The transaction.
        id: TransactionId,
        /// The participant that asks.
        from: PartitionId,
    },
    /// These participants have done what this home decided. Answered by [`Transacted::Done`].
    Settle {
        /// Each transaction with a participant.
        #[serde(deserialize_with = "at_most_elements::<_, _, MAX_TRANSACTION_KEYS>")]
        confirmed: Vec<(TransactionId, PartitionId)>,
    },
    /// Change the value of a key if it is at the expected version; its time to live is kept. Answered by
    /// [`Reply::Written`] or [`Reply::Conflict`].
    CompareAndReplace {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// The version that it must be at.
        expected: Version,
        /// Its new value.
        #[serde(with = "roundtable_core::codec::bytes")]
        value: Vec<u8>,
    },
    /// Remove all keys of the first database from the partition. Locks, datasets and fencing tokens stay. Answered by
    /// [`Reply::Deleted`].
    Clear {
        /// Any of the keys: it selects the partition.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
    },
    /// Decide that a transaction does not happen, unless it is decided: other clients have a key lease on its keys.
    /// Proposed by the leader in place of a [`Commit`](Self::Commit), and answered like it.
    Refuse {
        /// The transaction.
        id: TransactionId,
    },
    /// Accept operations of this level from now on. Proposed by the leader, once every replica is on a member of that
    /// level. Answered by [`Reply::Advanced`].
    RaiseLevel {
        /// The level; no effect if the partition has it.
        to: Level,
    },
    /// Note the date, and count for keys the time in which the partition was off; they expire with the next command.
    /// Proposed by the leader. Answered by [`Reply::Advanced`].
    SetDate {
        /// The date at partition time 0, had it always run, in milliseconds of Unix time.
        epoch_ms: u64,
        /// Milliseconds to take from every time to live.
        off_ms: u64,
    },
    /// [`Clear`](Self::Clear) for any database, or for all at once.
    Flush {
        /// The name of any of the keys: it selects the partition.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// `None`: all.
        database: Option<Database>,
    },
    /// Change the elements of a collection. Answered by [`Reply::Edited`].
    Edit {
        /// Its key.
        key: Key,
        /// What to do.
        edits: Edits,
    },
    /// Move the upper half of the partition aside, for a new one. No effect at level 1 or another depth, nor while a
    /// transaction holds a key, an earlier half is kept, or the state is sealed. Proposed by the leader. Answered by
    /// [`Reply::Advanced`].
    Split {
        /// Where.
        cut: Cut,
        /// The leader's term.
        term: u64,
    },
    /// Drop the half that [`Split`](Self::Split) moved aside: the new partition has it. Proposed by the leader.
    /// Answered by [`Reply::Advanced`].
    ForgetHalf {
        /// No effect at another depth.
        depth: u8,
    },
    /// Look up a reply, and change nothing.
    /// Proposed by the leader in place of a write that was meant for the partition before a split.
    /// Answered like that write if it was applied, otherwise by [`Reply::Split`].
    Recall {
        /// The transaction, if the write was its [`Commit`](Self::Commit).
        transaction: Option<TransactionId>,
    },
    /// Set a key that is removed when the claim's lease ends; [`Renew`](Self::Renew) renews it. Answered by
    /// [`Reply::Written`], [`Reply::Conflict`] or [`Reply::TooManyLocks`].
    Register {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// Its new value.
        #[serde(with = "roundtable_core::codec::bytes")]
        value: Vec<u8>,
        /// The client's claim.
        claim: Claim,
        /// How long the key remains without a renewal, in milliseconds.
        lease_ms: u64,
        /// The condition.
        when: RegisterIf,
    },
    /// Remove a key if this claim still has it. Answered by [`Reply::Deleted`].
    Unregister {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// The claim that registered it.
        claim: Claim,
    },
    /// [`Prepare`](Self::Prepare) for one piece of a large part, also at the home. Each piece gets a new lock.
    Stage {
        /// The transaction.
        id: TransactionId,
        /// The lock that the piece before it got; `None`: this is the first.
        after: Option<Version>,
        /// The piece. Any but the first may be empty: the new lock postpones the inquiry.
        part: Part,
    },
    /// [`Commit`](Self::Commit) for a transaction whose home has staged its part.
    CommitStaged {
        /// The transaction, with the lock of the home's last piece.
        own: Decision,
        /// The other partitions, each with the lock of its last piece.
        #[serde(deserialize_with = "at_most_elements::<_, _, MAX_PARTICIPANTS>")]
        participants: Vec<(PartitionId, Version)>,
    },
    /// Shorten the times to live that prepared transactions will set, by the time that they have waited. Proposed by the
    /// leader. Answered by [`Reply::Advanced`].
    AgePrepared {
        /// Applies only to the transactions that were prepared with this lock or an older one.
        up_to: Version,
        /// Milliseconds to take off.
        by_ms: u64,
    },
    /// Apply or release the next piece of a staged part that is decided. Proposed by the leader. Answered by
    /// [`Reply::Advanced`].
    FinishPiece {
        /// The transaction.
        id: TransactionId,
    },
    /// [`Put`](Self::Put) by a cache that has dropped its copy, and so needs no invalidation. The leader logs a plain
    /// `Put`.
    PutCached {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// Its new value, which never expires.
        #[serde(with = "roundtable_core::codec::bytes")]
        value: Vec<u8>,
        /// The cache's random number.
        holder: u64,
        /// The number of the cache's next read. It has dropped the copies that earlier reads were granted.
        read: u64,
    },
    /// [`Acquire`](Self::Acquire), but a waiter's queue position has a lease of its own. A waiter that is granted the
    /// lock gets the full lease only with its next renewal or repeat. A repeat never shortens a lease or a wait. Also
    /// answered by [`Reply::Conflict`], if the claim has asked for another mode.
    AcquireQueued {
        /// The lock.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// The client's claim.
        claim: Claim,
        /// Which other holders the lock may have at the same time.
        mode: LockMode,
        /// How long the holder remains without a renewal, in milliseconds.
        lease_ms: u64,
        /// How long the waiter remains without a renewal, in milliseconds.
        place_ms: u32,
        /// After this many milliseconds, others pass the waiter until it repeats the request; `None`: never.
        wait_ms: Option<u32>,
        /// A note of the holder, shown to other clients.
        #[serde(with = "roundtable_core::codec::bytes")]
        note: Vec<u8>,
    },
    /// Forget the fencing tokens of deleted keys, to free memory; lower ones stay refused. Proposed by the leader. Answered
    /// by [`Reply::Advanced`].
    ForgetTokens {
        /// The highest token to forget.
        up_to: FencingToken,
    },
    /// End the lock delay, if there is one: the holders of earlier generations are gone. Answered by [`Reply::Advanced`].
    EndLockDelay,
    /// [`SealDataset`](Self::SealDataset) in place of another dataset. Answered by [`Reply::DatasetReplaced`],
    /// [`Reply::Conflict`] or [`Reply::TooManyDatasets`].
    ReplaceDataset {
        /// The name.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// The new dataset.
        manifest: Manifest,
        /// The condition.
        replaces: super::Replaces,
    },
}

impl Operation {
    /// Estimated memory for the sequences in the operation, which may be far more than their encoded length.
    pub fn held_bytes(&self) -> usize {
        match self.effect().target {
            Target::Imported(items) => size_of_val(items),
            Target::Part(part, Step::Whole | Step::Prepare) => part.held_bytes(),
            Target::Part(part, Step::Commit(participants)) => part.held_bytes() + size_of_val(participants),
            Target::Held(decisions) => size_of_val(decisions) + self.own_limits().0,
            Target::Key { .. } | Target::Collection(..) | Target::AllKeys(_) => 0,
            Target::Lock(_) | Target::Dataset { .. } | Target::Records => self.own_limits().0,
        }
    }

    /// Checks that the operation is within the limits; call it before sending and before proposing.
    ///
    /// # Errors
    /// The limit that it exceeds.
    pub fn check(&self) -> Result<(), LimitError> {
        if let Some(key) = self.key() {
            check_key(key)?;
        }
        match self.effect().target {
            Target::Key { write: KeyWrite::Set { value, ttl_ms }, .. } => {
                at_most("value", value.len(), MAX_VALUE_BYTES)?;
                check_ttl(ttl_ms).and(self.own_limits().1)
            }
            Target::Key { write: KeyWrite::Expire { ttl_ms }, .. } => check_ttl(ttl_ms),
            Target::Key { write: KeyWrite::Increment | KeyWrite::Delete, .. }
            | Target::AllKeys(_)
            | Target::Held(_) => Ok(()),
            Target::Collection(_, edits) => edits.check(),
            Target::Part(part, _)
                if part.len() == 0 && matches!(self, Self::Stage { after: Some(_), .. }) =>
            {
                Ok(())
            }
            Target::Part(part, _) => part.check(),
            Target::Imported(items) => check_items(items),
            Target::Lock(_) | Target::Dataset { .. } | Target::Records => self.own_limits().1,
        }
    }

    /// For the fields that the effect doesn't show: the memory of their sequences, and whether they are within the limits.
    fn own_limits(&self) -> (usize, Result<(), LimitError>) {
        let unless = |exceeds: bool, error| if exceeds { Err(error) } else { Ok(()) };
        match self {
            Self::Acquire { mode, lease_ms, note, .. } => {
                (0, mode.check().and_then(|()| check_lease(*lease_ms)).and_then(|()| check_note(note)))
            }
            Self::AcquireQueued { mode, lease_ms, place_ms, note, .. } => {
                let leases = check_lease(*lease_ms).and(check_lease((*place_ms).into()));
                (0, mode.check().and(leases).and(check_note(note)))
            }
            Self::Register { lease_ms, .. } => (0, check_lease(*lease_ms)),
            Self::SetNote { note, .. } => (0, check_note(note)),
            Self::Renew { numbers, .. } => {
                (size_of_val(numbers.as_slice()), unless(numbers.len() > MAX_RENEWED, LimitError::Renewals))
            }
            Self::SealDataset { manifest, .. } | Self::ReplaceDataset { manifest, .. } => {
                (size_of_val(manifest.blocks.as_slice()), unless(!manifest.is_sound(), LimitError::Blocks))
            }
            Self::RaiseVersions { above } => {
                (0, unless(above.0 > MAX_VERSION_FLOOR, LimitError::VersionFloor))
            }
            Self::CommitStaged { participants, .. } => (size_of_val(participants.as_slice()), Ok(())),
            Self::Settle { confirmed } => (size_of_val(confirmed.as_slice()), Ok(())),
            Self::Put { .. }
            | Self::PutCached { .. }
            | Self::Delete { .. }
            | Self::CompareAndSwap { .. }
            | Self::Increment { .. }
            | Self::Expire { .. }
            | Self::Advance
            | Self::Seal { .. }
            | Self::Unseal { .. }
            | Self::Dissolve { .. }
            | Self::Release { .. }
            | Self::Unregister { .. }
            | Self::PutFenced { .. }
            | Self::DeleteFenced { .. }
            | Self::Import { .. }
            | Self::RemoveDataset { .. }
            | Self::CompareAndDelete { .. }
            | Self::Transact { .. }
            | Self::Prepare { .. }
            | Self::Abandon { .. }
            | Self::Commit { .. }
            | Self::Decide { .. }
            | Self::Inquire { .. }
            | Self::CompareAndReplace { .. }
            | Self::Clear { .. }
            | Self::Flush { .. }
            | Self::Edit { .. }
            | Self::Refuse { .. }
            | Self::SetDate { .. }
            | Self::Split { .. }
            | Self::ForgetHalf { .. }
            | Self::ForgetTokens { .. }
            | Self::EndLockDelay
            | Self::Recall { .. }
            | Self::Stage { .. }
            | Self::AgePrepared { .. }
            | Self::FinishPiece { .. }
            | Self::RaiseLevel { .. } => (0, Ok(())),
        }
    }
}

/// The request exceeds a limit. Nothing was done.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LimitError {
    /// Longer than allowed.
    #[error("the {what} is {size} bytes long, at most {limit} are allowed")]
    TooLarge {
        /// The part that is too long: the key, the value, ...
        what: &'static str,
        /// Its length in bytes.
        size: usize,
        /// The longest allowed, in bytes.
        limit: usize,
    },
    /// The shortest key is one byte long.
    #[error("the key is empty, at least 1 byte is needed")]
    EmptyKey,
    /// The shortest time to live is a millisecond.
    #[error("the time to live is zero, at least 1 ms is needed")]
    ZeroTtl,
    /// The lease is too short or too long.
    #[error("a lease is between {MIN_LEASE_MS} ms and {} minutes long", MAX_LEASE_MS / 60_000)]
    Lease,
    /// The semaphore has no permits, or too many.
    #[error("a semaphore has 1 to {MAX_HOLDERS} permits")]
    Permits,
    /// One renewal has too many claims.
    #[error("one renewal covers at most {MAX_RENEWED} claims")]
    Renewals,
    /// Later versions must still fit 64 bits.
    #[error("the version floor can be at most {MAX_VERSION_FLOOR}")]
    VersionFloor,
    /// One part of a backup is too large.
    #[error("a part of a backup has at most {MAX_IMPORTED} items and {MAX_IMPORTED_BYTES} bytes")]
    Imports,
    /// The dataset exceeds its limits.
    #[error("a dataset has at most {MAX_BLOCKS} blocks of {MAX_BLOCK_BYTES} bytes")]
    Blocks,
    /// The transaction has no key, or too many.
    #[error("a transaction has 1 to {MAX_TRANSACTION_KEYS} conditions and changes")]
    TransactionKeys,
    /// The transaction changes a key more than once.
    #[error("a transaction changes each key at most once")]
    ChangedTwice,
    /// The actions on collections name too many elements.
    #[error(
        "one command or transaction names at most {MAX_NAMED} members or fields in a partition: send fewer at a time"
    )]
    Elements,
    /// The actions on a collection cannot be read.
    #[error("these are no actions on a collection")]
    Edits,
}

pub(super) fn check_key(key: &[u8]) -> Result<(), LimitError> {
    if key.is_empty() {
        return Err(LimitError::EmptyKey);
    }
    at_most("key", key.len(), MAX_KEY_BYTES)
}

pub(super) fn at_most(what: &'static str, size: usize, limit: usize) -> Result<(), LimitError> {
    if size > limit {
        return Err(LimitError::TooLarge { what, size, limit });
    }
    Ok(())
}

pub(super) fn check_ttl(ttl_ms: Option<u64>) -> Result<(), LimitError> {
    if ttl_ms == Some(0) {
        return Err(LimitError::ZeroTtl);
    }
    Ok(())
}

/// The reply to an applied command. A retry gets the same reply as the first attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The key is now at this version.
    Written {
        /// The key's new version.
        version: Version,
    },
    /// The key is absent now.
    Deleted {
        /// Whether it existed before.
        existed: bool,
    },
    /// The counter's new value.
    Incremented {
        /// After the addition.
        value: i64,
        /// The key's new version.
        version: Version,
    },
    /// Nothing changed: the key is not at the expected version.
    Conflict {
        /// Its current version; `None`: absent.
        version: Option<Version>,
    },
    /// Nothing changed: the key is absent.
    NotFound,
    /// Nothing changed: the value is not a decimal integer, or the sum would not fit 64 bits.
    NotAnInteger,
    /// This copy of the write had no effect: the write was settled before the copy arrived.
    Settled,
    /// Nothing changed: the partition remembers as many sessions, or answers, as it can.
    TooManySessions,
    /// Nothing changed: the partition is sealed because its swarm is dissolving into another. Also the answer to
    /// `Seal`.
    Sealed {
        /// The swarm that remains.
        into: SwarmId,
        /// Orders attempts: the version at which the first partition was sealed.
        epoch: Version,
    },
    /// `Seal` was refused: the partition holds data, or remembers a session. Or `Import` was refused: the partition
    /// holds anything other than the backup.
    NotEmpty,
    /// This attempt does not hold the partition's seal (any more).
    Unsealed,
    /// The partition is sealed permanently.
    Dissolved {
        /// The swarm that remains.
        into: SwarmId,
    },
    /// The leader's own command was applied.
    Advanced,
    /// The claim holds the lock.
    Granted {
        /// Higher than the token of every earlier grant of the lock.
        token: FencingToken,
    },
    /// The claim waits for the lock.
    Queued {
        /// Holders and waiters before it; 0: it waits for the end of a lock delay.
        ahead: u32,
    },
    /// Nothing changed: the lock is not free, and the request does not wait.
    NotAcquired {
        /// Holders and waiters before it; 0 during a lock delay.
        ahead: u32,
    },
    /// Nothing changed: the claim already holds the lock.
    AlreadyHeld {
        /// The token of its grant.
        token: FencingToken,
    },
    /// Nothing changed: the lock, or the partition, has the maximum number of holders and waiters.
    TooManyLocks,
    /// The leases of these claims were renewed to their full length; all other claims of the renewal are gone.
    Renewed {
        /// The number of each claim and, if it holds its lock, the token. At most [`MAX_RENEWED`].
        #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, MAX_RENEWED>")]
        alive: Vec<(u64, Option<FencingToken>)>,
    },
    /// The claim neither holds the lock nor waits for it any more.
    Released {
        /// Whether it held it.
        held: bool,
    },
    /// Nothing changed: the claim does not hold the lock (or, for a release, wait for it).
    NotHeld,
    /// Nothing changed: the key was written with a higher token.
    Fenced {
        /// The highest token.
        current: FencingToken,
    },
    /// Nothing changed: the key does not exist, and the partition has forgotten with which tokens deleted keys were
    /// written. It may have been a higher one.
    TokenTooOld {
        /// The lowest token that can write the key.
        oldest: FencingToken,
    },
    /// Every later version and token of the partition is higher than this.
    VersionsRaised {
        /// At least the requested version.
        highest: Version,
    },
    /// Progress of the restore.
    Imported {
        /// The progress after this part.
        state: ImportState,
    },
    /// The dataset is published under its name.
    DatasetSealed {
        /// The version at which it was published.
        version: Version,
    },
    /// Nothing changed: another dataset has this name.
    DatasetExists {
        /// The other dataset.
        id: DatasetId,
    },
    /// The name is free.
    DatasetRemoved {
        /// The dataset that was removed; `None`: nothing changed, because no dataset, or another one, has this name.
        id: Option<DatasetId>,
    },
    /// Nothing changed: the partition has as many datasets, or as many bytes of manifests, as it can hold.
    TooManyDatasets,
    /// The reply to an operation of a transaction.
    Transaction(Transacted),
    /// Nothing changed: a transaction that is being decided holds the key. The same write can be sent again.
    Locked,
    /// The result of [`Operation::Edit`].
    Edited(Edited),
    /// Nothing changed, and no copy of the write will change anything: the partition has been split.
    Split,
    /// The dataset is published under its name.
    DatasetReplaced {
        /// The version at which it was published.
        version: Version,
        /// The dataset that had the name before.
        earlier: Option<DatasetId>,
    },
}
