//! Carries the partition's time from one leader to the next.
//!
//! **Problem.** Only entries carry the time into the log, and an idle partition has none. A leader that continued from
//! the last entry would add the whole idle time to every lease and every time to live.
//!
//! **Method.** A leader tells its followers the time with each message, and voters pass it on with their votes. So a
//! failover loses at most the time between two heartbeats, and nothing is written for it.
//!
//! **Rule.** A replica continues from a told time only if its log ends in the term of the leader that told it. Another
//! leader may have continued from an earlier time, and what it stamped would expire early.

use std::time::Duration;

use super::{Group, Shared};
use crate::mutation::{Mutation, planted};
use crate::replication::message::{RaftKind, RaftMessage};
use crate::state_machine::PartitionTime;

/// A client that reads the clock of a home gets a time that the log lacks by at most about this much. A home decides only
/// transactions that expire within minutes of its time, also after all its replicas have restarted.
const MAX_UNLOGGED: Duration = Duration::from_secs(10);

/// A time that the leader of a term has reached. Ordered by term.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Told {
    term: u64,
    time: PartitionTime,
}

impl Told {
    /// Takes the time out of a message: the Raft core must not see it.
    pub(super) fn take(message: &mut RaftMessage) -> Option<Self> {
        let term = match message.kind {
            RaftKind::Append | RaftKind::Heartbeat | RaftKind::TimeoutNow => message.term,
            RaftKind::VoteResponse => std::mem::take(&mut message.log_term),
            _ => return None,
        };
        Some(Self { term, time: PartitionTime(std::mem::take(&mut message.reject_hint)) })
    }
}

impl Group {
    /// The latest time that this replica knows of.
    pub(super) fn latest_time(&self) -> Told {
        self.lead.as_ref().map_or(self.told, |lead| Told { term: lead.term, time: lead.stamp })
    }

    /// Adds the time to a message, if its kind carries it.
    pub(super) fn tell_time(&self, message: &mut RaftMessage) {
        let Told { term, time } = self.latest_time();
        match message.kind {
            RaftKind::Append | RaftKind::Heartbeat | RaftKind::TimeoutNow if term == message.term => {
                message.reject_hint = time.0;
            }
            RaftKind::VoteResponse => (message.log_term, message.reject_hint) = (term, time.0),
            _ => {}
        }
    }

    pub(super) fn learn_time(&mut self, told: Option<Told>) {
        if let Some(told) = told.filter(|told| told.term == self.raw.raft.raft_log.last_term()) {
            self.told = self.told.max(told);
        }
    }

    /// The time from which this replica continues, now that it leads. Its log ends with the first entry of its term.
    pub(super) fn inherited_time(&self) -> PartitionTime {
        let before = self.raw.raft.raft_log.term(self.last_index().saturating_sub(1));
        let is_valid =
            before.is_ok_and(|term| term == self.told.term) && !planted(Mutation::IdleTimeForgotten);
        self.machine.time().max(if is_valid { self.told.time } else { PartitionTime(0) })
    }

    /// A client is about to begin a transaction at this time.
    pub(super) fn log_time(&mut self, now: PartitionTime, shared: &mut Shared) {
        if Duration::from_millis(now.0.saturating_sub(self.machine.time().0)) > MAX_UNLOGGED {
            self.advance(shared);
        }
    }
}
