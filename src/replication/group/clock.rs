//! Counts the *partition time*, the clock by which leases and keys expire, and carries it from one leader to the next.
//!
//! **Problem.** Only entries carry the time into the log, and an idle partition has none. A leader that continued from
//! the last entry would add the whole idle time to every lease and every time to live.
//!
//! **Method.** A leader tells its followers the time with each message, and voters pass it on with their votes. So a
//! failover loses at most the time between two heartbeats, and nothing is written for it.
//!
//! **Rule.** A replica continues from a reported time only if its log ends in the term of the leader that reported it.
//! Another leader may have continued from an earlier time, and what it stamped would expire early.

use std::time::Duration;

use super::{Group, GroupContext, RawRaft};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{PartitionTime, StateMachine};
use roundtable_wire::raft::{RaftKind, RaftMessage};

/// When a client reads a home's clock, the leader logs the time if the log is further behind than this. A home decides
/// only transactions that expire within minutes of its time, and after a restart of all replicas that time comes from
/// the log.
pub(super) const MAX_UNLOGGED: Duration = Duration::from_secs(10);
/// How far the log may be behind at an orderly stop, if the time off is ignored.
pub(super) const MAX_UNLOGGED_AT_STOP: Duration = Duration::from_millis(500);
/// A leader counts time as partition time until this many half heartbeats after a quorum responded. More than
/// two, or partition time would lag in every pause between two heartbeats.
const QUORUM_HALF_BEATS: u32 = 3;
/// Longest time between two readings of the clock that is counted, in half heartbeats: a leader reads the clock at
/// each heartbeat, so after a longer time it was paused.
const MAX_STEP_HALF_BEATS: u32 = 3;
/// After a longer time between two readings, the machine was suspended while time passed on the other nodes. The leader
/// counts that time.
const SUSPENDED: Duration = Duration::from_secs(5);

/// The partition's time, as its leader counts it.
#[derive(Debug, Default)]
pub(super) struct LeaderClock {
    /// The partition's time when this replica took over, the time counted since, and the end of the counted time.
    base: PartitionTime,
    elapsed: Duration,
    counted: Timestamp,
    /// The last result of [`Group::stamp`].
    stamp: PartitionTime,
}

impl LeaderClock {
    pub(super) fn new(base: PartitionTime, now: Timestamp) -> Self {
        Self { base, elapsed: Duration::ZERO, counted: now, stamp: base }
    }

    /// Counts on, at most up to `quorum_until`, and at least to the `state`'s time. Returns the time, and for how long it
    /// has stood still since the last call.
    fn read(
        &mut self,
        quorum_until: Timestamp,
        state: PartitionTime,
        cx: &GroupContext,
    ) -> (PartitionTime, Duration) {
        let now = cx.now;
        let half_beat = cx.config.heartbeat / 2;
        let step = now.since(self.counted);
        let counted = if step > SUSPENDED {
            step
        } else {
            step.min(half_beat * MAX_STEP_HALF_BEATS).min(quorum_until.since(self.counted))
        };
        self.elapsed += counted;
        self.counted = now;
        let elapsed = u64::try_from(self.elapsed.as_millis()).unwrap_or(u64::MAX);
        let mut time = PartitionTime(self.base.0.saturating_add(elapsed));
        if state > time {
            // The previous leader's last timestamp was applied only now. Time continues from there: otherwise it would
            // stand still until this leader's own count has caught up, which takes an hour after an idle hour.
            self.base = state;
            self.elapsed = Duration::ZERO;
            time = state;
        }
        self.stamp = self.stamp.max(time);
        (self.stamp, step.saturating_sub(counted))
    }

    pub(super) fn stamp(&self) -> PartitionTime {
        self.stamp
    }
}

/// A time that the leader of a term has reached. Ordered by term.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReportedTime {
    term: u64,
    pub(super) time: PartitionTime,
}

impl ReportedTime {
    /// Takes the time out of a message: Raft must not see it.
    pub(super) fn take(message: &mut RaftMessage) -> Option<Self> {
        let term = match message.kind {
            RaftKind::Append | RaftKind::Heartbeat | RaftKind::TimeoutNow => message.term,
            RaftKind::VoteResponse => std::mem::take(&mut message.log_term),
            _ => return None,
        };
        Some(Self { term, time: PartitionTime(std::mem::take(&mut message.reject_hint)) })
    }

    pub(super) fn learn(&mut self, reported: Option<ReportedTime>, raw: &RawRaft) {
        if let Some(reported) = reported
            && reported > *self
            && reported.term == raw.raft.raft_log.last_term()
        {
            *self = reported;
        }
    }

    /// The time from which this replica continues, now that it leads. Its log ends with the first entry of its term.
    pub(super) fn inherited(self, raw: &RawRaft, machine: &StateMachine) -> PartitionTime {
        let before = raw.raft.raft_log.term(raw.raft.raft_log.last_index().saturating_sub(1));
        let is_valid = before.is_ok_and(|term| term == self.term) && !planted(Mutation::IdleTimeForgotten);
        machine.time().max(if is_valid { self.time } else { PartitionTime(0) })
    }

    /// Adds the time to a message, if its kind carries it.
    pub(super) fn tell(self, message: &mut RaftMessage) {
        let Self { term, time } = self;
        match message.kind {
            RaftKind::Append | RaftKind::Heartbeat | RaftKind::TimeoutNow if term == message.term => {
                message.reject_hint = time.0;
            }
            RaftKind::VoteResponse => {
                message.log_term = term;
                message.reject_hint = time.0;
            }
            _ => {}
        }
    }
}

impl Group {
    /// The partition's time: its value when this replica took over, plus the time since; never goes back.
    ///
    /// Only time in which the leader was running and in contact with a quorum counts. While it is paused, or hears from
    /// no quorum, it cannot learn that clients renew their leases; but its timestamps may still reach the others, and
    /// would end those leases under the next leader.
    pub(super) fn stamp(&mut self, cx: &GroupContext) -> Option<PartitionTime> {
        let now = cx.now;
        let half_beat = cx.config.heartbeat / 2;
        let quorum_until =
            self.followers().heard_by_quorum(self.lead.as_ref()?.since, now - half_beat, &self.replicas)?
                + half_beat * QUORUM_HALF_BEATS;
        let state = self.machine.time();
        let lead = self.lead.as_mut()?;
        let (time, stood) = lead.clock.read(quorum_until, state, cx);
        lead.dates.note_stood(stood);
        Some(time)
    }

    /// The latest time that this replica knows of.
    pub(super) fn latest_time(&self) -> ReportedTime {
        self.lead
            .as_ref()
            .map_or(self.reported_time, |lead| ReportedTime { term: lead.term, time: lead.clock.stamp() })
    }

    /// Without the wall clock, a restart of all replicas continues from the last entry. So the leader logs the time if
    /// something can expire, and the log is more than `most` behind. Returns whether it has proposed that.
    pub(super) fn log_running_time(&mut self, most: Duration, cx: &mut GroupContext) -> bool {
        let is_due = cx.ignores_time_off
            && self.machine.next_due().is_some()
            && self.proposals_paused(cx).is_none()
            && self.lead.as_ref().is_some_and(|lead| {
                !lead.advancing
                    && Duration::from_millis(lead.clock.stamp().0.saturating_sub(self.machine.time().0))
                        > most
            });
        if is_due {
            self.advance(cx);
        }
        is_due
    }

    /// A client is about to begin a transaction at this time.
    pub(super) fn log_time(&mut self, now: PartitionTime, cx: &mut GroupContext) {
        if Duration::from_millis(now.0.saturating_sub(self.machine.time().0)) > MAX_UNLOGGED {
            self.advance(cx);
        }
    }
}
