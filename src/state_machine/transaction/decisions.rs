//! What a partition has decided as the home of transactions.
//!
//! **Rule.** A decision is remembered while a client or a participant may still need it. A commit stays until every
//! participant has confirmed it, and until it expires: a late copy of the request must find it, or it would be done
//! twice. An abort stays until it expires: a late copy must find that it was refused.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Abort, Transacted, TransactionId, Verdict};
use crate::command::PartitionTime;
use roundtable_core::id::{PartitionId, Version};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};

/// For this long after a transaction has expired, the home still knows that it did not happen; in partition time.
const GRACE: Duration = Duration::from_secs(5);
/// A transaction expires at most this long after it reaches its home; in partition time. Clients allow themselves a
/// fraction of it.
const MAX_AHEAD: Duration = Duration::from_secs(10 * 60);
/// Maximum number of remembered decisions.
const MAX_DECISIONS: usize = 65_536;
/// Maximum number of decisions that expire further ahead than [`MAX_AHEAD`]: they may stay for ever.
const MAX_EARLY: usize = 1024;
/// Bytes of a decision in addition to its results.
const DECISION_BYTES: usize = 320;
/// Forgetting decisions is not urgent: the leader wakes for it at multiples of this, in milliseconds.
const SWEEP_MS: u64 = 10_000;

/// A decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DecisionRecord {
    Committed {
        /// Version of the entry that decided.
        version: Version,
        /// The results of the home's own part, for a repeated request.
        results: Vec<i64>,
        /// The participants that have not confirmed yet, each with its lock.
        open: Vec<(PartitionId, Version)>,
    },
    Aborted(Abort),
}

impl DecisionRecord {
    /// The reply to a commit that arrives again.
    pub(super) fn reply(&self) -> Transacted {
        match self {
            Self::Committed { results, .. } => Transacted::Committed { results: results.clone() },
            Self::Aborted(abort) => Transacted::Aborted(*abort),
        }
    }

    /// What to tell a participant.
    pub(super) fn verdict(&self, participant: PartitionId) -> Verdict {
        match self {
            Self::Committed { open, .. } => {
                let lock = open.iter().find(|(partition, _)| *partition == participant);
                // Without a lock, the participant has confirmed: its changes were made.
                Verdict::Commit { lock: lock.map_or(Version(0), |(_, lock)| *lock) }
            }
            Self::Aborted(_) => Verdict::Abort,
        }
    }

    fn is_open(&self) -> bool {
        matches!(self, Self::Committed { open, .. } if !open.is_empty())
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Committed { results, open, .. } => {
                DECISION_BYTES + size_of_val(results.as_slice()) + size_of_val(open.as_slice())
            }
            Self::Aborted(_) => DECISION_BYTES,
        }
    }
}

/// When a commit arrives, relative to the expiry of its transaction.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CommitTiming {
    /// It expires so far ahead that the home does not decide it yet. Time passes, so it may still commit.
    Early,
    InTime,
    /// It has expired, and is known not to have happened.
    Late,
    /// It expired so long ago that the home may have forgotten a commit.
    Unknown,
}

/// All remembered decisions of a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Decisions {
    records: BTreeMap<TransactionId, DecisionRecord>,
    // Invariant: the remembered transactions that expired less than GRACE ago, or have not expired.
    unexpired: BTreeSet<TransactionId>,
    // Invariant: the commits that lack a confirmation, by their versions.
    open: BTreeSet<(Version, TransactionId)>,
    // Invariant: bytes == sum over `records` of bytes().
    bytes: usize,
}

impl Decisions {
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.records.len() >= MAX_DECISIONS
    }

    /// Whether a transaction that arrives early can be recorded.
    pub(super) fn has_room_for_early(&self, now: PartitionTime) -> bool {
        !self.is_full()
            && self
                .unexpired
                .iter()
                .nth_back(MAX_EARLY - 1)
                .is_none_or(|id| Self::timing(id, now) != CommitTiming::Early)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn check_invariants(&self, now: PartitionTime) -> Checked {
        let mut rebuilt = Self::default();
        self.iter().for_each(|(id, record)| rebuilt.record(*id, record.clone(), now));
        ensure!(self.unexpired == rebuilt.unexpired, self.open == rebuilt.open, self.bytes == rebuilt.bytes);
        Ok(())
    }

    /// Whether every participant has confirmed every commit.
    pub(crate) fn is_settled(&self) -> bool {
        self.open.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&TransactionId, &DecisionRecord)> {
        self.records.iter()
    }

    pub(super) fn get(&self, id: &TransactionId) -> Option<&DecisionRecord> {
        self.records.get(id)
    }

    /// The commits after `version` that lack confirmations, each with those participants and their locks.
    pub(crate) fn open_after(
        &self,
        version: Version,
    ) -> impl Iterator<Item = (Version, TransactionId, &[(PartitionId, Version)])> {
        let later =
            self.open.range((version, TransactionId::MIN)..).filter(move |(other, _)| *other > version);
        later.filter_map(|(version, id)| match self.records.get(id) {
            Some(DecisionRecord::Committed { open, .. }) => Some((*version, *id, open.as_slice())),
            _ => None,
        })
    }

    pub(super) fn timing(id: &TransactionId, now: PartitionTime) -> CommitTiming {
        if id.expiry > now.plus(MAX_AHEAD) {
            CommitTiming::Early
        } else if id.expiry.plus(GRACE) <= now {
            CommitTiming::Unknown
        } else if id.expiry <= now {
            CommitTiming::Late
        } else {
            CommitTiming::InTime
        }
    }

    pub(crate) fn record(&mut self, id: TransactionId, record: DecisionRecord, now: PartitionTime) {
        self.bytes += record.bytes();
        if let DecisionRecord::Committed { version, .. } = record
            && record.is_open()
        {
            self.open.insert((version, id));
        }
        if id.expiry.plus(GRACE) > now {
            self.unexpired.insert(id);
        }
        self.records.insert(id, record);
    }

    /// A participant has made its changes.
    pub(super) fn confirm(&mut self, id: &TransactionId, participant: PartitionId) {
        let Some(record) = self.records.get_mut(id) else { return };
        let before = record.bytes();
        let DecisionRecord::Committed { version, open, .. } = record else { return };
        open.retain(|(partition, _)| *partition != participant);
        let version = *version;
        let is_settled = open.is_empty();
        self.bytes = self.bytes - before + record.bytes();
        if is_settled {
            self.open.remove(&(version, *id));
            if !self.unexpired.contains(id) || planted(Mutation::CommitForgottenEarly) {
                self.forget(id);
            }
        }
    }

    /// Forgets the decisions that have expired and lack no confirmation.
    pub(crate) fn expire(&mut self, now: PartitionTime) {
        while let Some(oldest) = self.unexpired.first()
            && oldest.expiry.plus(GRACE) <= now
            && let Some(id) = self.unexpired.pop_first()
        {
            if !self.records.get(&id).is_some_and(DecisionRecord::is_open) {
                self.forget(&id);
            }
        }
    }

    fn forget(&mut self, id: &TransactionId) {
        self.unexpired.remove(id);
        if let Some(record) = self.records.remove(id) {
            self.bytes -= record.bytes();
        }
    }

    /// When the leader should next propose a command, so that [`Decisions::expire`] runs.
    pub(crate) fn next_due(&self) -> Option<PartitionTime> {
        let due = self.unexpired.first()?.expiry.plus(GRACE).0;
        Some(PartitionTime(due.checked_next_multiple_of(SWEEP_MS).unwrap_or(due)))
    }
}
