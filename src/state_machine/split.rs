//! Splits a partition: one entry moves the upper half of it aside, and a second one forgets that half.
//!
//! In between, the half is a part of the state and of its snapshots. So each replica can found its replica of the child
//! from it, even after a crash, or if a snapshot has taken the place of the entry.
//!
//! **What moves.** Keys, fences, locks and datasets go by their names. The child continues the time, versions and tokens.
//! Both keep all sessions: the retry of a write is recognised by either. Decisions stay, so every home stays valid.

use std::mem::take;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::collection::Collection;
use super::lock::LockTable;
use super::registrations::Registrations;
use super::{Operation, Reply, StateMachine, TransactionId};
use roundtable_core::id::KeyRule;
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_ring::{RingPosition, Span};

/// Where a partition is split.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// The depth of both halves.
    depth: u8,
    /// The first 64 bits of the position at which the upper half begins.
    middle: u64,
    rule: KeyRule,
}

impl Cut {
    /// The cut that makes this child.
    pub fn before(child: Span, rule: KeyRule) -> Self {
        Self { depth: child.depth(), middle: child.first_position(), rule }
    }

    /// Whether a name belongs to the upper half.
    pub(super) fn moves(self, name: &[u8]) -> bool {
        RingPosition::of_key(self.rule.placed_by(name)).position() >= self.middle
    }
}

/// The upper half of a partition that was split: the first state of its child.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Half {
    /// The term in which the child's log begins.
    pub term: u64,
    /// The child's keys, locks and sessions.
    pub state: StateMachine,
}

impl Half {
    /// The index at which the child's log begins.
    pub fn index(&self) -> u64 {
        self.state.applied
    }
}

/// The locks and registrations of the lower and the upper half.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SplitClaims([(Arc<LockTable>, Registrations); 2]);

impl SplitClaims {
    fn new(mut locks: Arc<LockTable>, mut registrations: Registrations, cut: Cut) -> Self {
        let moved = if planted(Mutation::LocksStayBehind) {
            LockTable::default()
        } else {
            Arc::make_mut(&mut locks).split_off(cut)
        };
        let upper = (Arc::new(moved), registrations.split_off(cut));
        Self([(locks, registrations), upper])
    }

    fn len(&self) -> usize {
        self.0.iter().map(|(locks, registrations)| locks.len() + registrations.len()).sum()
    }
}

impl StateMachine {
    /// How often the partition was split, counting the splits of its ancestors.
    pub fn depth(&self) -> u8 {
        self.depth
    }

    /// The upper half of the last split, until it is forgotten.
    pub fn half(&self) -> Option<&Half> {
        self.half.as_deref()
    }

    /// Whether a split would have an effect, once no transaction holds a key.
    pub fn may_split(&self) -> bool {
        self.level.has_splits() && self.half.is_none() && self.sealed.is_none()
    }

    /// Whether a restore has begun since the last split. Only its client knows when it ends.
    pub fn has_import(&self) -> bool {
        self.import.is_some()
    }

    /// Copies about `keys` more keys into the two halves, so that the split itself takes no time. Returns whether all
    /// are copied. The halves need as much memory as the keys.
    pub fn prepare_split(&mut self, cut: Cut, keys: &mut usize) -> bool {
        self.keys.each_mut().all(|database| database.divide(cut, keys))
    }

    /// Frees what [`StateMachine::prepare_split`] has made.
    pub fn postpone_split(&mut self) {
        self.keys.each_mut().for_each(super::KeyMap::forget_halves);
    }

    pub(super) fn split(&mut self, cut: Cut, term: u64) -> Reply {
        let is_free = self.key_locks.is_empty() || planted(Mutation::SplitIgnoresTransactions);
        if is_free && self.may_split() && cut.depth.checked_sub(1) == Some(self.depth) {
            self.half = Some(Box::new(Half { term, state: self.cut_off(cut) }));
        }
        Reply::Advanced
    }

    pub(super) fn forget_half(&mut self, depth: u8) -> Reply {
        self.half.take_if(|_| depth == self.depth);
        Reply::Advanced
    }

    /// If an operation is a split: divides a copy of the claims, as a function for any thread.
    pub(super) fn split_claims(
        &self,
        operation: &Operation,
    ) -> Option<impl FnOnce() -> SplitClaims + Send + use<>> {
        let Operation::Split { cut, .. } = *operation else { return None };
        let locks = Arc::clone(&self.locks);
        let registrations = self.registrations.clone();
        Some(move || SplitClaims::new(locks, registrations, cut))
    }

    /// Removes and returns the upper half.
    fn cut_off(&mut self, cut: Cut) -> Self {
        self.depth = cut.depth;
        // A backup is cut into other parts for more partitions, so its restore cannot go on.
        self.import = None;
        self.staged = Collection::default();
        let locks = take(&mut self.locks);
        let registrations = take(&mut self.registrations);
        let SplitClaims([lower, (locks, registrations)]) = match self.precomputed.claims.take() {
            // Since the claims were divided, some of them or the lock delay can only have expired.
            Some(ahead)
                if ahead.len() == locks.len() + registrations.len()
                    && ahead.0[0].0.delayed_until() == locks.delayed_until() =>
            {
                *ahead
            }
            _ => SplitClaims::new(locks, registrations, cut),
        };
        (self.locks, self.registrations) = lower;
        let mut child = Self {
            level: self.level,
            depth: self.depth,
            time: self.time,
            calendar: self.calendar,
            applied: self.applied,
            version_offset: self.version_offset,
            generation: self.generation,
            fences: self.fences.split_off(cut),
            locks,
            registrations,
            ..Self::default()
        };
        for (database, keys) in super::Database::all().zip(self.keys.each_mut()) {
            child.keys[database] = keys.split_off(cut);
        }
        if !planted(Mutation::DatasetsStayBehind) {
            child.datasets = self.datasets.split_off(cut);
        }
        if !planted(Mutation::SessionsNotInherited) {
            child.sessions = self.sessions.clone();
        }
        if planted(Mutation::ChildCountsAnew) {
            child.applied = 1;
            child.version_offset = 0;
        }
        child
    }

    /// Whether the half that is kept has all of a partition.
    pub fn half_holds(&self, span: Span) -> bool {
        self.half.is_some() && span.depth() >= self.depth && span.before(self.depth).number().0 % 2 == 1
    }

    /// For a recovery: reduces this state to the data of `span`, which is this partition or one of its descendants.
    #[must_use]
    pub fn narrowed(mut self, span: Span, rule: KeyRule) -> Self {
        let is_in_half = self.half_holds(span);
        if let Some(half) = self.half.take().filter(|_| is_in_half) {
            self = half.state;
        }
        while self.depth < span.depth()
            && let Some([_, child]) = span.before(self.depth).halves()
        {
            self.level = self.level.max(Level::TWO);
            // Abort the undecided transactions: their decisions came before the split, in entries that are lost.
            for (_, id) in self.undecided().collect::<Vec<_>>() {
                self.conclude(&id, None);
            }
            self.finish_decided();
            let upper = self.cut_off(Cut::before(child, rule));
            if span.before(self.depth) == child {
                self = upper;
            }
        }
        self
    }

    /// For a recovery that finds a split that no other node knows of: the child begins in the new term, too.
    pub fn renew_half(&mut self, term: u64) {
        if let Some(half) = &mut self.half {
            half.term = term;
        }
    }

    /// The answer to a write from before a split, which its session doesn't remember.
    pub(super) fn reply_from_before_split(&self, transaction: Option<TransactionId>) -> Reply {
        transaction.and_then(|id| self.decided(&id)).unwrap_or(Reply::Split)
    }
}
