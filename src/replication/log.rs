//! The log of one replica, in memory: Raft's storage.
//!
//! Raft writes only through [`ReplicaLog::append`], [`ReplicaLog::set_hard_state`] and [`ReplicaLog::install`],
//! which are called together, once per pass and group. The writes are in memory at once, where Raft reads them.
//! When they are also on the disk is known later; whatever depends on that waits for it (`pass`).

use std::collections::VecDeque;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::config::VoterConfig;
use super::convert;

/// Approximate bytes of an entry in addition to its data.
const ENTRY_OVERHEAD_BYTES: usize = 96;

/// The log of one replica.
#[derive(Debug)]
pub(super) struct ReplicaLog {
    hard_state: HardState,
    conf_state: ConfState,
    /// Index and term of the entry before the first one in the log.
    truncated: (u64, u64),
    entries: VecDeque<Entry>,
    bytes: usize,
    /// Index and term of the last applied entry: a snapshot taken now would end there.
    applied: (u64, u64),
}

/// Where the log of a group's first replica starts. Not at 0: so the log can never serve a replica that has no log yet.
/// Such a replica starts from a snapshot, which includes the configuration.
pub(super) const FIRST: (u64, u64) = (1, 1);

impl ReplicaLog {
    /// The log of a replica without any data yet.
    pub(super) fn empty() -> Self {
        Self {
            hard_state: HardState::default(),
            conf_state: ConfState::default(),
            truncated: (0, 0),
            entries: VecDeque::new(),
            bytes: 0,
            applied: (0, 0),
        }
    }

    /// The log of a group's first replica.
    pub(super) fn first(voting: &VoterConfig) -> Self {
        let mut log = Self::empty();
        log.truncated = FIRST;
        log.applied = FIRST;
        log.conf_state = convert::to_conf_state(voting);
        log.hard_state.commit = FIRST.0;
        log.hard_state.term = FIRST.1;
        log
    }

    /// The log of a replica after a restart: its state at `applied`, and the entries after that.
    pub(super) fn restored(
        hard_state: HardState,
        applied: (u64, u64),
        voting: &VoterConfig,
        entries: impl IntoIterator<Item = Entry>,
    ) -> Self {
        let mut log = Self::empty();
        log.install(applied.0, applied.1, voting);
        log.append(entries.into_iter().collect());
        log.hard_state = hard_state;
        log
    }

    /// The entries that are not applied yet.
    pub(super) fn unapplied(&self) -> impl Iterator<Item = &Entry> {
        self.entries.range(self.position(self.applied.0 + 1).min(self.entries.len())..)
    }

    /// The applied entries after this index; `None`: the log doesn't have them.
    pub(super) fn applied_after(&self, index: u64) -> Option<impl Iterator<Item = &Entry>> {
        let is_known = self.follows_on(index) && index <= self.applied.0;
        is_known.then(|| self.entries.range(self.position(index + 1)..self.position(self.applied.0 + 1)))
    }

    /// Adds entries, replacing those from the first one's index on.
    pub(super) fn append(&mut self, entries: Vec<Entry>) {
        let Some(first) = entries.first() else { return };
        while self.entries.back().is_some_and(|last| last.index >= first.index) {
            if let Some(entry) = self.entries.pop_back() {
                self.bytes -= bytes_of(&entry);
            }
        }
        for entry in entries {
            self.bytes += bytes_of(&entry);
            self.entries.push_back(entry);
        }
    }

    /// The stored term, vote and commit index.
    pub(super) fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    /// Stores term, vote and commit index.
    pub(super) fn set_hard_state(&mut self, state: HardState) {
        self.hard_state = state;
    }

    /// Replaces the whole log by a snapshot.
    pub(super) fn install(&mut self, index: u64, term: u64, voting: &VoterConfig) {
        self.entries.clear();
        self.bytes = 0;
        self.truncated = (index, term);
        self.applied = (index, term);
        self.conf_state = convert::to_conf_state(voting);
    }

    /// Sets the applied configuration.
    pub(super) fn set_voting(&mut self, state: ConfState) {
        self.conf_state = state;
    }

    /// The applied configuration.
    pub(super) fn voting(&self) -> VoterConfig {
        convert::from_conf_state(&self.conf_state)
    }

    /// Sets index and term of the last applied entry.
    pub(super) fn set_applied(&mut self, index: u64, term: u64) {
        self.applied = (index, term);
    }

    /// Index and term of the last applied entry.
    pub(super) fn applied(&self) -> (u64, u64) {
        self.applied
    }

    /// Removes applied entries up to `index`, but keeps up to `keep_entries` and `keep_bytes` of the last ones.
    pub(super) fn compact(&mut self, index: u64, keep_entries: usize, keep_bytes: usize) {
        let index = index.min(self.applied.0);
        while (self.entries.len() > keep_entries || self.bytes > keep_bytes)
            && self.entries.front().is_some_and(|first| first.index <= index)
        {
            if let Some(entry) = self.entries.pop_front() {
                self.bytes -= bytes_of(&entry);
                self.truncated = (entry.index, entry.term);
            }
        }
    }

    /// Copies the bytes of each entry: entries that were read from a disk share their bytes with others that are gone
    /// by now.
    pub(super) fn unshare(&mut self) {
        for entry in &mut self.entries {
            entry.data = convert::field(Bytes::copy_from_slice(&entry.data));
            entry.context = convert::field(Bytes::copy_from_slice(&entry.context));
        }
    }

    /// Whether the log has all entries after this index.
    pub(super) fn follows_on(&self, index: u64) -> bool {
        self.truncated.0 <= index
    }

    /// Number of entries.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Bytes of the entries.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Bytes of the entries after this index; `None`: the log doesn't have them.
    pub(super) fn bytes_after(&self, index: u64) -> Option<usize> {
        self.follows_on(index).then(|| self.entries.iter().skip(self.position(index + 1)).map(bytes_of).sum())
    }

    fn last(&self) -> u64 {
        self.truncated.0 + self.entries.len() as u64
    }

    fn position(&self, index: u64) -> usize {
        usize::try_from(index - self.truncated.0 - 1).unwrap_or(usize::MAX)
    }
}

fn bytes_of(entry: &Entry) -> usize {
    ENTRY_OVERHEAD_BYTES + entry.data.len() + entry.context.len()
}

impl Storage for ReplicaLog {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.truncated.0 {
            return Err(StorageError::Compacted.into());
        }
        if high > self.last() + 1 {
            return Err(StorageError::Unavailable.into());
        }
        let limit = max_size.into().map_or(usize::MAX, |max| usize::try_from(max).unwrap_or(usize::MAX));
        let entries = self.entries.range(self.position(low)..self.position(high));
        let mut bytes = 0;
        let fitting = entries.clone().take_while(|entry| {
            bytes += bytes_of(entry);
            bytes <= limit
        });
        Ok(entries.take(fitting.count().max(1)).cloned().collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.truncated.0 {
            return Ok(self.truncated.1);
        }
        if index < self.truncated.0 {
            return Err(StorageError::Compacted.into());
        }
        self.entries
            .get(self.position(index))
            .map(|entry| entry.term)
            .ok_or_else(|| StorageError::Unavailable.into())
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.truncated.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    /// Only the metadata: the driver creates the data when it sends the snapshot in chunks.
    fn snapshot(&self, _request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        if self.applied.0 == 0 {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(convert::snapshot(self.applied.0, self.applied.1, &self.voting()))
    }
}
