//! Lets keys expire during the time in which a partition had no leader. The partition time stands still then, so this
//! uses the wall clocks of the voters.
//!
//! **Method.** The log notes the *epoch*: the *date*, which is the wall clock's time, minus the partition time. The
//! epoch changes only while the partition time stands still, or when clocks are set, so the leader seldom has to note
//! it again. A new leader that finds the epoch later than noted takes the difference, the *time off*, from every time
//! to live, before it serves anything. Voters tell their clocks with their votes, and in response to heartbeats.
//!
//! **Rule.** When in doubt, keys live longer. So the leader underestimates the time off. It counts from a late date,
//! one that a majority of the clocks has not passed, to an early date, one that a majority has reached. One wrong clock
//! among three then deletes nothing early, whenever it was wrong. Nothing is deleted early either if all clocks are set
//! while the partition has a leader.

use std::time::Duration;

use raft::eraftpb::EntryType;

use super::messages::MAX_NUMBER;
use super::recovery::clock_floor;
use super::replicas::Replicas;
use super::{CommittedEntries, Group, GroupContext};
use roundtable_core::codec;
use roundtable_core::id::{NodeId, PartitionId, ReplicaId, Version};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{Command, Operation, PartitionTime, StateMachine};
use roundtable_wire::raft::{RaftKind, RaftMessage};

/// The leader notes the epoch again when it has moved by this many milliseconds.
const MAX_DRIFT_MS: u64 = 250;
/// Milliseconds that are subtracted from the downtime, so that no key expires early: for the drift, and the time to
/// notice it.
const MARGIN_MS: u64 = 1000;
/// The leader logs an earlier epoch only after it has seen it for this long, because a delayed response looks the same.
const EARLIER_FOR: Duration = Duration::from_secs(10);
/// Reads wait at most this long until the time off is counted: full disks may not store it.
const MAX_READ_DELAY: Duration = Duration::from_secs(1);

/// What a wall clock showed at some time of this node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WallClock {
    pub(crate) unix_ms: u64,
    pub(crate) at: Timestamp,
}

impl WallClock {
    /// What the clock shows now.
    pub(super) fn shows(self, now: Timestamp) -> u64 {
        self.unix_ms.saturating_add(now.as_millis()).saturating_sub(self.at.as_millis())
    }

    /// Adds this node's date to a message, if its kind carries it.
    pub(super) fn tell(message: &mut RaftMessage, cx: &GroupContext) {
        if has_date(message) {
            message.index =
                cx.wall_clocks.get(&cx.me).map_or(0, |own| own.shows(cx.now).clamp(1, MAX_NUMBER));
        }
    }

    /// Takes the sender's date out of a message.
    pub(super) fn learn(
        from: ReplicaId,
        message: &mut RaftMessage,
        replicas: &Replicas,
        cx: &mut GroupContext,
    ) {
        if has_date(message)
            && let unix_ms @ 1.. = std::mem::take(&mut message.index)
            && let Some(node) = replicas.node_of(from).filter(|node| cx.linked.contains(node))
        {
            cx.wall_clocks.insert(node, WallClock { unix_ms, at: cx.now });
        }
    }
}

/// What a leader knows about the epoch.
#[derive(Debug, Default)]
pub(super) struct EpochTracker {
    /// The last epoch in the log, applied or not.
    epoch_ms: Option<u64>,
    /// How long the partition's time has stood still since then.
    stood: Duration,
    earlier_since: Option<Timestamp>,
    /// The entry that lets keys expire by the time off, and that time. Reads wait until it is applied.
    counted_at: u64,
    off_ms: u64,
}

fn has_date(message: &RaftMessage) -> bool {
    matches!(message.kind, RaftKind::VoteResponse | RaftKind::HeartbeatResponse)
}

impl EpochTracker {
    pub(super) fn note_stood(&mut self, time: Duration) {
        self.stood += time;
    }

    /// Warns of the keys that expire with this entry, if it is the one that counts the downtime. Call it before the
    /// entry is applied.
    pub(super) fn report_time_off(
        &self,
        partition: PartitionId,
        index: u64,
        time: PartitionTime,
        committed: &CommittedEntries,
        machine: &StateMachine,
    ) {
        if self.counted_at == index
            && let keys @ 1.. = committed.expired() + machine.keys_due(time).count()
        {
            let seconds = self.off_ms / 1000;
            tracing::warn!(%partition, keys, seconds, "keys have expired while the partition was off, by the wall clock");
        }
    }
}

impl Group {
    /// This replica has just become the leader: its first commands count the time off.
    pub(super) fn count_time_off(&mut self, cx: &mut GroupContext) {
        if !self.machine.level().has_calendar() {
            return;
        }
        let Some(mut time) = self.stamp(cx) else { return };
        let mut noted = self.machine.epoch_ms();
        let up_to = Version(u64::MAX);
        let mut has_prepared = self.machine.has_prepared_ttl(up_to);
        // These will be applied before anything that this leader proposes.
        let unstable = self.raw.raft.raft_log.unstable_entries();
        let entries = self.raw.store().unapplied().chain(unstable);
        for entry in entries.filter(|entry| entry.get_entry_type() == EntryType::EntryNormal) {
            let Ok(command) = codec::decode::<Command>(&entry.data) else { continue };
            time = time.max(command.time);
            has_prepared |= matches!(command.operation, Operation::Prepare { .. } | Operation::Stage { .. });
            if let Operation::SetDate { epoch_ms, .. } = command.operation {
                noted = Some(epoch_ms);
            }
        }
        if let Some(lead) = &mut self.lead {
            lead.dates.epoch_ms = noted;
        }
        let (Some(noted), Some((reached, unpassed))) = (noted, self.replicas.agreed_dates(cx)) else {
            return;
        };
        let epoch_ms = reached.max(unpassed).saturating_sub(time.0);
        if epoch_ms <= noted.saturating_add(MARGIN_MS) {
            return;
        }
        let off_ms =
            reached.min(unpassed).saturating_sub(time.0).saturating_sub(noted).saturating_sub(MARGIN_MS);
        let off_ms = if cx.ignores_time_off { 0 } else { off_ms };
        self.set_date(epoch_ms, off_ms, cx);
        if off_ms > 0 {
            if has_prepared {
                // A partition below level 3 refuses it.
                let _ = self.enqueue(None, None, Operation::AgePrepared { up_to, by_ms: off_ms }, cx);
            }
            self.advance(cx);
            let counted_at = self.last_index() + self.proposals.queued() as u64;
            if let Some(lead) = &mut self.lead {
                lead.dates.counted_at = counted_at;
                lead.dates.off_ms = off_ms;
            }
        }
    }

    /// Whether the state may have keys that expired while the partition was off.
    pub(super) fn awaits_time_off(&self, now: Timestamp) -> bool {
        self.lead.as_ref().is_some_and(|lead| {
            self.applied() < lead.dates.counted_at
                && (now < lead.since + MAX_READ_DELAY || !self.committed.is_empty())
        })
    }

    /// Notes the epoch again if it has moved. Keys don't age by that.
    pub(super) fn note_epoch(&mut self, cx: &mut GroupContext) {
        let may_propose = self.machine.level().has_calendar()
            && self.raw.store().applied().1 == self.raw.raft.term
            && self.raw.raft.lead_transferee.is_none()
            && self.proposals_paused(cx).is_none();
        // A machine without a battery starts in the past, until its clock is set.
        let agreed =
            self.replicas.agreed_dates(cx).filter(|(_, unpassed)| may_propose && clock_floor(*unpassed) > 0);
        let (Some((_, unpassed)), Some(lead)) = (agreed, &mut self.lead) else { return };
        let epoch_ms = unpassed.saturating_sub(lead.clock.stamp().0);
        let dates = &mut lead.dates;
        let noted = dates.epoch_ms.unwrap_or(0);
        let is_earlier = epoch_ms + MAX_DRIFT_MS < noted;
        dates.earlier_since = is_earlier.then(|| dates.earlier_since.unwrap_or(cx.now));
        let stays_earlier = dates.earlier_since.is_some_and(|since| cx.now.since(since) >= EARLIER_FOR);
        if stays_earlier || epoch_ms > noted.saturating_add(MAX_DRIFT_MS) {
            self.set_date(epoch_ms, 0, cx);
        }
    }

    /// An entry is about to be appended. If the time has stood still, notes that first: the next leader would take it for
    /// time off, also for keys that are written only now.
    pub(super) fn note_standstill(&mut self, cx: &mut GroupContext) {
        let Some(EpochTracker { epoch_ms: Some(noted), stood, .. }) =
            self.lead.as_ref().map(|lead| &lead.dates)
        else {
            return;
        };
        let stood = u64::try_from(stood.as_millis()).unwrap_or(u64::MAX);
        if stood > MAX_DRIFT_MS && !planted(Mutation::StandstillNotNoted) {
            self.set_date(noted.saturating_add(stood), 0, cx);
        }
    }

    /// These nodes are about to vote. If fewer than three clocks stand behind the noted epoch, the newcomers could
    /// outvote it and take its error for time off: so notes the latest of their dates first. `None`: the date of a
    /// newcomer is unknown.
    pub(super) fn note_dates_of(&mut self, newcomers: &[NodeId], cx: &mut GroupContext) -> Option<()> {
        let noted = self.lead.as_ref().and_then(|lead| lead.dates.epoch_ms);
        let Some(noted) = noted.filter(|_| self.replicas.voting().voters.len() < 3) else { return Some(()) };
        let shows = |node| Some(cx.wall_clocks.get(node)?.shows(cx.now));
        let latest = newcomers.iter().try_fold(0, |latest, node| Some(shows(node)?.max(latest)))?;
        let epoch_ms = latest.saturating_sub(self.stamp(cx)?.0);
        if epoch_ms > noted.saturating_add(MAX_DRIFT_MS) {
            self.set_date(epoch_ms, 0, cx);
        }
        Some(())
    }

    fn set_date(&mut self, epoch_ms: u64, off_ms: u64, cx: &mut GroupContext) {
        if self.enqueue(None, None, Operation::SetDate { epoch_ms, off_ms }, cx).is_ok()
            && let Some(lead) = &mut self.lead
        {
            lead.dates.epoch_ms = Some(epoch_ms);
            lead.dates.stood = Duration::ZERO;
        }
    }
}
