//! What a driver stores across restarts, and what it gets back.
//!
//! **Contract.** The driver emits [`Output::Persist`](super::Output::Persist) batches. The store writes them in order,
//! the writes of one partition in a batch all or none, and calls [`MultiRaft::persisted`](super::MultiRaft::persisted) when a
//! whole batch is on the disk. Until then the driver sends nothing that depends on it. After a restart, the driver gets
//! the resulting [`Stored`] in [`MultiRaft::restore`](super::MultiRaft::restore).
//!
//! A large snapshot is no part of a batch, or the writes of all other partitions would wait for it. The driver emits it
//! as [`Output::Save`](super::Output::Save), and the store writes it in the meantime. When it is on the disk, the store
//! calls [`MultiRaft::saved`](super::MultiRaft::saved), and the driver emits a [`Write::Saved`], which refers to it. Without
//! that write, a restart forgets the snapshot.
//!
//! [`Stored::apply`] alone defines what a sequence of writes leaves stored: for the store that reads its files, and for
//! the simulated disk.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use roundtable_core::id::{PartitionId, ReplicaId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_state_machine::Frozen;
use roundtable_wire::raft::LogEntry;

/// One write to persist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Write {
    /// Entries of a replica's log; they replace all stored entries from index `first` on.
    Append {
        /// The partition.
        partition: PartitionId,
        /// Its replica on this node.
        replica: ReplicaId,
        /// Index of the first entry.
        first: u64,
        /// The entries.
        entries: Vec<LogEntry>,
    },
    /// Term, vote and commit of a replica.
    HardState {
        /// The partition.
        partition: PartitionId,
        /// Its replica on this node.
        replica: ReplicaId,
        /// The new values.
        state: HardState,
    },
    /// The whole state of a replica at one index: replaces the previous state and all entries up to that index.
    State {
        /// The partition.
        partition: PartitionId,
        /// Its replica on this node.
        replica: ReplicaId,
        /// Whether it also replaces the entries after that index: then the state came from the leader. Otherwise this
        /// node saved its own state, so that the log can be truncated.
        replaces_log: bool,
        /// The state.
        state: StoredSnapshot,
    },
    /// Like [`Write::State`], with a [`LargeSnapshot`] that is on the disk.
    Saved {
        /// The partition.
        partition: PartitionId,
        /// Its replica on this node.
        replica: ReplicaId,
        /// As in [`Write::State`].
        replaces_log: bool,
        /// [`LargeSnapshot::id`].
        id: u64,
    },
    /// The replica was deleted.
    Destroy {
        /// The partition.
        partition: PartitionId,
        /// The replica that was on this node.
        replica: ReplicaId,
    },
}

impl Write {
    /// The partition of the write.
    pub fn partition(&self) -> PartitionId {
        match self {
            Self::Append { partition, .. }
            | Self::HardState { partition, .. }
            | Self::State { partition, .. }
            | Self::Saved { partition, .. }
            | Self::Destroy { partition, .. } => *partition,
        }
    }

    /// Replaces a reference to a saved snapshot by the snapshot, for simulated disks.
    ///
    /// # Panics
    /// If that snapshot is not in `saved`.
    #[cfg(any(test, feature = "testing"))]
    #[must_use]
    pub fn resolve(self, saved: &mut BTreeMap<u64, StoredSnapshot>) -> Self {
        match self {
            Self::Saved { partition, replica, replaces_log, id } => {
                let state = saved.remove(&id).expect("a driver names only what is saved");
                Self::State { partition, replica, replaces_log, state }
            }
            other => other,
        }
    }
}

/// What Raft must remember in addition to its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HardState {
    /// The term.
    pub term: u64,
    /// The replica that got this replica's vote in the term; 0: none.
    pub vote: u64,
    /// The last index known to be committed. May lag: a restarted replica serves stale reads from there.
    pub commit: u64,
}

/// A replica's whole state at one index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSnapshot {
    /// Index of the last applied entry.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// The encoded members of the group, for the driver only. Small.
    #[serde(with = "roundtable_core::codec::bytes")]
    pub header: Vec<u8>,
    /// The state machine's snapshot, which has its own checksum.
    #[serde(with = "roundtable_core::codec::bytes")]
    pub data: Vec<u8>,
}

/// A replica's whole state at one index, not encoded yet: too large for a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LargeSnapshot {
    /// Identifies it until the node restarts.
    pub id: u64,
    /// The partition.
    pub partition: PartitionId,
    /// Its replica on this node.
    pub replica: ReplicaId,
    /// Index of the last applied entry.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// As in [`StoredSnapshot`].
    pub header: Vec<u8>,
    /// The state.
    pub state: Frozen,
}

impl LargeSnapshot {
    /// The snapshot as it is read after a restart, for simulated disks.
    #[cfg(any(test, feature = "testing"))]
    pub fn stored(mut self) -> StoredSnapshot {
        let data = self.state.next_piece(usize::MAX);
        StoredSnapshot { index: self.index, term: self.term, header: self.header, data }
    }
}

/// Everything that was stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Stored {
    /// The replicas of this node.
    pub replicas: BTreeMap<PartitionId, StoredReplica>,
    /// Per partition, the highest id of a replica that was on this node and was deleted.
    pub destroyed: BTreeMap<PartitionId, ReplicaId>,
}

/// What was stored of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredReplica {
    /// Its id in the group.
    pub replica: ReplicaId,
    /// Term, vote and commit.
    pub hard_state: HardState,
    /// The last stored state; `None`: it never had one.
    pub state: Option<StoredSnapshot>,
    /// Index of the first of `entries`.
    // Invariant: first == state.index + 1, or 1 without a state. `is_whole` checks it, because a disk can break it.
    pub first: u64,
    /// The log entries after the state.
    pub entries: VecDeque<LogEntry>,
    /// Part of it was lost: persisted data may be missing, so it must not take part in its group. Even then, `entries`
    /// follow the state, if there are any.
    pub damaged: bool,
}

impl StoredReplica {
    fn new(replica: ReplicaId) -> Self {
        Self {
            replica,
            hard_state: HardState::default(),
            state: None,
            first: 1,
            entries: VecDeque::new(),
            damaged: false,
        }
    }

    /// Index of the last entry, or of the state if no entries follow it.
    pub fn last(&self) -> u64 {
        self.first + self.entries.len() as u64 - 1
    }

    /// Whether the log follows the state without a gap.
    pub fn is_whole(&self) -> bool {
        let base = self.state.as_ref().map_or(0, |state| state.index);
        (!self.damaged || planted(Mutation::DamageIgnored)) && self.first == base + 1
    }
}

impl Stored {
    /// Applies a write.
    ///
    /// # Errors
    /// If it does not follow the earlier writes: something in between was lost. The replica is marked as damaged, and
    /// the write is not applied.
    pub fn apply(&mut self, write: Write) -> Result<(), Gap> {
        let partition = write.partition();
        let gap = Gap { partition };
        match write {
            Write::Append { replica, first, entries, .. } => {
                let stored = self.replica(partition, replica);
                if first > stored.last() + 1 {
                    stored.damaged = true;
                    return Err(gap);
                }
                if first < stored.first {
                    // Only uncommitted entries are ever replaced, and a state contains committed ones.
                    stored.damaged = true;
                    return Err(gap);
                }
                stored.entries.truncate(usize::try_from(first - stored.first).unwrap_or(usize::MAX));
                stored.entries.extend(entries);
            }
            Write::HardState { replica, state, .. } => self.replica(partition, replica).hard_state = state,
            Write::State { replica, replaces_log, state, .. } => {
                let stored = self.replica(partition, replica);
                if replaces_log || state.index >= stored.last() {
                    stored.entries.clear();
                } else if state.index + 1 < stored.first {
                    // Older than the stored state: the entries between the two are gone.
                    stored.damaged = true;
                    return Err(gap);
                } else {
                    let covered = (state.index + 1).saturating_sub(stored.first);
                    stored.entries.drain(..usize::try_from(covered).unwrap_or(usize::MAX));
                }
                stored.first = state.index + 1;
                stored.state = Some(state);
            }
            Write::Saved { replica, .. } => {
                // The store replaces this write by the snapshot when it reads the disk. Without that, the state is unknown.
                self.replica(partition, replica).damaged = true;
                return Err(gap);
            }
            Write::Destroy { replica, .. } => {
                if self.replicas.get(&partition).is_some_and(|stored| stored.replica <= replica) {
                    self.replicas.remove(&partition);
                }
                let destroyed = self.destroyed.entry(partition).or_insert(replica);
                *destroyed = (*destroyed).max(replica);
            }
        }
        Ok(())
    }

    /// [`Stored::apply`] for simulated disks.
    ///
    /// # Panics
    /// If the write makes a replica read as damaged.
    #[cfg(any(test, feature = "testing"))]
    pub fn apply_soundly(&mut self, write: Write) {
        let partition = write.partition();
        self.apply(write).expect("a driver leaves no gaps");
        if let Some(stored) = self.replicas.get(&partition).filter(|stored| !stored.damaged) {
            assert!(stored.hard_state.commit <= stored.last(), "{partition:?} has a commit beyond its log");
        }
    }

    /// The replica with this id; replaces one with another id.
    fn replica(&mut self, partition: PartitionId, replica: ReplicaId) -> &mut StoredReplica {
        let stored = self.replicas.entry(partition).or_insert_with(|| StoredReplica::new(replica));
        if stored.replica != replica {
            *stored = StoredReplica::new(replica);
        }
        stored
    }
}

/// A write does not follow the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the stored data of partition {partition} has a gap")]
pub struct Gap {
    /// The partition.
    pub partition: PartitionId,
}
