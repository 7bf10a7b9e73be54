//! Adds proposals to the log, applies entries, and answers the proposers.
//!
//! **Rule.** A proposal is answered exactly once, and never with more than is known: with the reply when its own entry
//! (same index *and* term) is applied; with *not leader* when it was never in the log or another entry has replaced it;
//! with *unknown* when this node lost its leadership before either was known.
//!
//! The proposals of one turn go to the core as one message, so that they reach the followers as one.
//!
//! **No entry is skipped.** A newer version may have written entries that this program cannot read. A replica that
//! skipped one would differ from the others without any sign of it. So it *halts*: it applies nothing from that entry
//! on, serves nothing, does not lead, and accepts no more entries (as if its disk were full), until a program that can
//! read the entry continues with its log.

use std::time::Duration;

use bytes::Bytes;
use raft::eraftpb::{self, EntryType};

use super::contention::wanted_by;
use super::disk_full::ProposalsBlocked;
use super::{Group, Shared};
use crate::codec::{self, DecodeError};
use crate::id::ReplicaId;
use crate::level::Level;
use crate::mutation::{Mutation, planted};
use crate::replication::{Outcome, Output, Refusal, convert};
use crate::state_machine::{
    Abort, Command, MAX_PART_BYTES, Operation, Origin, PartitionTime, Reply, Step, Target, Transacted,
};
use crate::time::Timestamp;

/// Maximum number of proposals of one group that are not applied yet.
const MAX_PROPOSALS: usize = 4096;
/// Maximum bytes of entries of one group that are not committed yet.
pub(super) const MAX_UNCOMMITTED_BYTES: usize = 16 * 1024 * 1024;
/// Longest encoded command: a transaction with the most keys and bytes, and space for the other fields.
const MAX_COMMAND_BYTES: usize = MAX_PART_BYTES + 512 * 1024;
/// For this long after this node lost its leadership, proposals may still turn out to be applied or replaced.
pub(super) const PENDING_GRACE: Duration = Duration::from_millis(300);

/// For this long after a transaction kept a key from being written, other transactions may not lock it.
const WRITE_PRIORITY: Duration = Duration::from_millis(250);
/// Maximum number of such keys of one group.
const MAX_WANTED: usize = 1024;

/// A leader counts time as partition time until this many half heartbeats after a quorum responded. More than
/// two, or partition time would lag in every pause between two heartbeats.
const QUORUM_HALF_BEATS: u32 = 3;
/// Longest time between two readings of the clock that is counted, in half heartbeats: a leader reads the clock at
/// each heartbeat, so after a longer time it was paused.
const MAX_STEP_HALF_BEATS: u32 = 3;
/// But after a longer time than this the machine was suspended, while time passed on the other nodes: that time is
/// counted.
const SUSPENDED: Duration = Duration::from_secs(5);

/// A proposal in the log that is not applied yet.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) tag: Option<u64>,
}

impl Group {
    pub(super) fn propose_now(
        &mut self,
        tag: u64,
        origin: Option<Origin>,
        turn: u32,
        mut operation: Operation,
        shared: &mut Shared,
    ) {
        if let Some(refusal) = self.refusal(shared) {
            return shared.refuse(tag, refusal);
        }
        // This node may have become the leader after its last turn.
        self.observe(shared);
        if self.raw.raft.lead_transferee.is_some() || self.waits_for_split(&operation, shared) {
            return shared.refuse(tag, Refusal::NotLeader { leader: None });
        }
        match self.proposals_blocked(shared) {
            None => {}
            Some(ProposalsBlocked::AskAgain) => {
                return shared.refuse(tag, Refusal::NotLeader { leader: None });
            }
            Some(ProposalsBlocked::Full) => return shared.refuse(tag, Refusal::StorageFull),
        }
        let is_drained = matches!(operation, Operation::Prepare { .. }) && self.is_draining(shared);
        if is_drained || self.must_give_way(&operation, turn, shared) {
            match operation {
                Operation::Prepare { .. } => {
                    let reply = Reply::Transaction(Transacted::Aborted(Abort::Locked));
                    return shared.outcome(tag, Outcome::Reply(reply));
                }
                // Without a record, a late copy of the request could still commit.
                Operation::Commit { id, .. } => operation = Operation::Refuse { id },
                _ => return shared.refuse(tag, Refusal::OthersTurn),
            }
        }
        if let Err(refusal) = self.check_numbers(&operation, shared) {
            return shared.refuse(tag, refusal);
        }
        if self.lacks_memory(shared) && self.machine.needs_memory(&operation) {
            return shared.refuse(tag, Refusal::MemoryFull);
        }
        self.catch_up(&operation, shared);
        if let Err(refusal) = self.enqueue(Some(tag), origin, operation, shared) {
            shared.refuse(tag, refusal);
        }
    }

    /// Proposes a level. The caller knows that every replica is on a member of that level.
    pub(in crate::replication) fn raise_level(&mut self, to: Level, shared: &mut Shared) {
        let is_free = self.lead.as_ref().is_some_and(|lead| !lead.advancing)
            && self.raw.raft.lead_transferee.is_none()
            && self.proposals_blocked(shared).is_none();
        if is_free
            && self.append(None, None, Operation::RaiseLevel { to }, shared).is_ok()
            && let Some(lead) = &mut self.lead
        {
            lead.advancing = true;
        }
    }

    /// Adds a command to this turn's proposals, unless it is above the partition's level.
    pub(super) fn enqueue(
        &mut self,
        tag: Option<u64>,
        origin: Option<Origin>,
        operation: Operation,
        shared: &mut Shared,
    ) -> Result<(), Refusal> {
        if operation.level() > self.machine.level() {
            return Err(Refusal::Unfinished);
        }
        self.append(tag, origin, operation, shared)
    }

    fn append(
        &mut self,
        tag: Option<u64>,
        origin: Option<Origin>,
        operation: Operation,
        shared: &mut Shared,
    ) -> Result<(), Refusal> {
        // This node may have become the leader after its last turn.
        self.observe(shared);
        let Some(time) = self.stamp(shared) else {
            return Err(Refusal::NotLeader { leader: None });
        };
        if !matches!(operation, Operation::SetDate { .. }) {
            self.note_standstill(shared);
        }
        let data = codec::encode(&Command { time, origin, operation });
        // A command that cannot be decoded would halt every replica for good.
        if data.len() > MAX_COMMAND_BYTES || codec::decode::<Command>(&data).is_err() {
            return Err(Refusal::TooLarge);
        }
        let uncommitted = self.raw.raft.uncommitted_size() + self.batch_bytes;
        if self.pending.len() + self.batch.len() >= MAX_PROPOSALS
            || uncommitted + data.len() > MAX_UNCOMMITTED_BYTES
        {
            return Err(Refusal::Overloaded);
        }
        self.batch_bytes += data.len();
        // Without the encoder's spare capacity, because entries are kept for long.
        self.batch.push((tag, Bytes::copy_from_slice(&data)));
        Ok(())
    }

    /// The partition's time: its value when this replica took over, plus the time since; never goes back.
    ///
    /// Only time in which the leader was running and in contact with a quorum counts. While it is paused, or hears from
    /// no quorum, it cannot learn that clients renew their leases; but its timestamps may still reach the others, and
    /// would end those leases under the next leader.
    pub(super) fn stamp(&mut self, shared: &Shared) -> Option<PartitionTime> {
        let (now, half_beat) = (shared.now, shared.config.heartbeat / 2);
        let quorum_until = self.heard_by_quorum(now - half_beat)? + half_beat * QUORUM_HALF_BEATS;
        let state = self.machine.time();
        let lead = self.lead.as_mut()?;
        let step = now.since(lead.counted);
        let counted = if step > SUSPENDED {
            step
        } else {
            step.min(half_beat * MAX_STEP_HALF_BEATS).min(quorum_until.since(lead.counted))
        };
        lead.elapsed += counted;
        lead.dates.stood += step.saturating_sub(counted);
        lead.counted = now;
        let elapsed = u64::try_from(lead.elapsed.as_millis()).unwrap_or(u64::MAX);
        let mut time = PartitionTime(lead.base.0.saturating_add(elapsed));
        if state > time {
            // The previous leader's last timestamp was applied only now. Time continues from there: otherwise it would
            // stand still until this leader's own count has caught up, which takes an hour after an idle hour.
            lead.base = state;
            lead.elapsed = Duration::ZERO;
            time = state;
        }
        lead.stamp = lead.stamp.max(time);
        Some(lead.stamp)
    }

    /// The latest time since which a quorum has responded, but at most `until`; only on a leader.
    fn heard_by_quorum(&self, until: Timestamp) -> Option<Timestamp> {
        let lead = self.lead.as_ref()?;
        let heard = |id: u64| match lead.heard.get(&ReplicaId(id)) {
            _ if id == self.id.0 => Timestamp::NEVER,
            // No response yet, but it voted for this leader.
            heard => heard.copied().unwrap_or(lead.since),
        };
        if self.voting.has_quorum(|id| heard(id) >= until) {
            return Some(until);
        }
        let voters = self.voting.voters.iter().chain(&self.voting.outgoing);
        voters.map(|id| heard(*id)).filter(|moment| self.voting.has_quorum(|id| heard(id) >= *moment)).max()
    }

    pub(super) fn flush_batch(&mut self, shared: &mut Shared) {
        if self.batch.is_empty() {
            return;
        }
        let mut batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        let term = self.raw.raft.term;
        let first = self.last_index() + 1;
        if planted(Mutation::AckBeforeMajority) {
            self.answer_early(&mut batch, shared);
        }
        let proposals = convert::proposals(self.id, batch.iter_mut().map(|(_, data)| std::mem::take(data)));
        let tags = batch.into_iter().map(|(tag, _)| tag);
        if self.is_leader() && self.raw.step(proposals).is_ok() {
            // Proposals of an earlier term that are no longer in this log; they may still be in another.
            while self.pending.back().is_some_and(|pending| pending.index >= first) {
                if let Some(tag) = self.pending.pop_back().and_then(|pending| pending.tag) {
                    shared.outcome(tag, Outcome::Unknown);
                }
            }
            let pending = tags.zip(first..).map(|(tag, index)| Pending { index, term, tag });
            self.pending.extend(pending);
            return;
        }
        // The proposals never entered the log.
        if let Some(lead) = &mut self.lead {
            lead.advancing = false;
        }
        let leader = self.leader(shared);
        for tag in tags.flatten() {
            shared.refuse(tag, Refusal::NotLeader { leader });
        }
    }

    /// The planted fault: answers proposals as if they were committed.
    fn answer_early(&self, batch: &mut [(Option<u64>, Bytes)], shared: &mut Shared) {
        let mut machine = self.machine.clone();
        for ((tag, data), index) in batch.iter_mut().zip(self.last_index() + 1..) {
            if let (Some(tag), Ok(command)) = (tag.take(), codec::decode(data)) {
                shared.outcome(tag, Outcome::Reply(machine.apply(index, command)));
            }
        }
    }

    pub(super) fn apply(&mut self, entries: Vec<eraftpb::Entry>, shared: &mut Shared) {
        for entry in entries {
            let (index, term) = (entry.index, entry.term);
            if self.unreadable.is_some_and(|unreadable| index >= unreadable) {
                return;
            }
            let reply = if entry.get_entry_type() == EntryType::EntryNormal {
                let Ok(reply) = self.apply_command(index, &entry.data, shared) else {
                    return self.halt_before(index, shared);
                };
                reply
            } else {
                if self.apply_config(index, &entry.context, shared).is_err() {
                    return self.halt_before(index, shared);
                }
                // Otherwise, in a group without writes, a restart would forget that the change is complete, and the
                // replica could ask for the vote of one that is gone for good.
                self.keep_commit(shared);
                None
            };
            #[cfg(any(test, feature = "sim"))]
            self.show(&entry, shared);
            self.raw.mut_store().set_applied(index, term);
            self.answer(index, term, reply.as_ref(), shared);
            if self.doomed {
                return;
            }
        }
    }

    /// This program cannot read the entry at `index`.
    fn halt_before(&mut self, index: u64, shared: &mut Shared) {
        self.unreadable = Some(index);
        shared.outputs.push_back(Output::Unreadable { partition: self.partition, index });
    }

    /// Whether an entry is committed that this program cannot read.
    pub(super) fn is_halted(&self) -> bool {
        self.unreadable.is_some_and(|index| index <= self.raw.raft.raft_log.committed)
    }

    /// Whether this program can read the whole log: a leader has to apply it.
    pub(super) fn can_read_log(&mut self, shared: &mut Shared) -> bool {
        if self.unreadable.is_none() {
            let unreadable = self
                .raw
                .store()
                .unapplied()
                .filter(|entry| entry.index > self.readable)
                .find(|entry| !convert::from_core_entry(entry).is_readable())
                .map(|entry| entry.index);
            match unreadable {
                Some(index) => self.halt_before(index, shared),
                None => self.readable = self.last_index(),
            }
        }
        self.unreadable.is_none()
    }

    /// Updates the readable range: entries from `first` on are about to be replaced.
    pub(super) fn forget_readable(&mut self, first: u64) {
        self.readable = self.readable.min(first - 1);
        self.unreadable = self.unreadable.filter(|index| *index < first);
    }

    /// Reports applied entries to the checks of a simulator.
    #[cfg(any(test, feature = "sim"))]
    fn show(&self, entry: &eraftpb::Entry, shared: &mut Shared) {
        if !shared.observed.on {
            return;
        }
        let is_config = entry.get_entry_type() != EntryType::EntryNormal;
        let mut what = if is_config { entry.context.to_vec() } else { entry.data.to_vec() };
        what.extend_from_slice(&entry.term.to_be_bytes());
        shared.observed.applied.push((self.partition, entry.index, what));
        if is_config && self.roster.config == entry.index {
            let (voters, outgoing) = (self.voting.voters.clone(), self.voting.outgoing.clone());
            let (partition, term, index) = (self.partition, entry.term, entry.index);
            let config = super::super::AppliedConfig { partition, term, index, voters, outgoing };
            shared.observed.configs.push(config);
        }
    }

    /// Answers the proposal of the entry that was just applied, and those that it replaced.
    fn answer(&mut self, index: u64, term: u64, reply: Option<&Reply>, shared: &mut Shared) {
        while let Some(pending) = self.pending.front()
            && pending.index <= index
        {
            let ours = pending.index == index && pending.term == term;
            let pending_index = pending.index;
            let Some(Pending { tag, .. }) = self.pending.pop_front() else {
                break;
            };
            let Some(tag) = tag else {
                if let Some(lead) = &mut self.lead {
                    lead.advancing = false;
                }
                continue;
            };
            match reply {
                Some(reply) if ours => shared.outcome(tag, Outcome::Reply(reply.clone())),
                _ if pending_index < index => shared.outcome(tag, Outcome::Unknown),
                // Another leader's entry has replaced it: the proposal had no effect.
                _ => {
                    let leader = self.leader(shared);
                    shared.refuse(tag, Refusal::NotLeader { leader });
                }
            }
        }
    }

    /// After this node lost its leadership: answers the proposals that are neither applied nor replaced by now.
    pub(super) fn give_up_pending(&mut self, shared: &mut Shared) {
        if self.pending_until.is_none_or(|until| shared.now < until) {
            return;
        }
        self.pending_until = None;
        let term = self.lead.as_ref().map_or(0, |lead| lead.term);
        for pending in std::mem::take(&mut self.pending) {
            if pending.term == term {
                self.pending.push_back(pending);
            } else if let Some(tag) = pending.tag {
                shared.outcome(tag, Outcome::Unknown);
            }
        }
    }

    /// An error means that the entry cannot be read; nothing was changed.
    fn apply_command(
        &mut self,
        index: u64,
        data: &[u8],
        shared: &mut Shared,
    ) -> Result<Option<Reply>, DecodeError> {
        if data.is_empty() {
            return Ok(None);
        }
        let mut command: Command = codec::decode(data)?;
        if planted(Mutation::ExpiryByOwnClock) {
            command.time = command.time.max(PartitionTime(shared.now.as_millis()));
        }
        self.report_time_off(index, command.time);
        let watched = self.lead.as_ref().is_some_and(|lead| lead.watcher_count > 0);
        let has_takers = self.lead.as_ref().is_some_and(|lead| !lead.takers.is_empty());
        let keys =
            if watched || has_takers { self.machine.changed_by(&command.operation) } else { Vec::new() };
        let expires = watched && self.machine.next_due().is_some_and(|due| due <= command.time);
        let target = command.operation.effect().target;
        let releases = matches!(target, Target::Held(_));
        let locks = matches!(target, Target::Part(_, Step::Prepare | Step::Commit(_)));
        let clears = matches!(target, Target::AllKeys(_));
        let depth = self.machine.depth();
        #[cfg(any(test, feature = "sim"))]
        shared.observed.write(self.partition, depth, &command.operation);
        let reply = if self.lead.as_ref().is_some_and(|lead| lead.recent.is_some()) {
            self.apply_recorded(index, command, shared)
        } else {
            self.machine.apply(index, command)
        };
        if self.machine.depth() > depth {
            self.has_split(shared);
        }
        if let (Reply::Locked, Some(lead)) = (&reply, &mut self.lead)
            && lead.wanted.len() < MAX_WANTED
            // Rare: cheaper than a copy of every key.
            && let Ok(Command { operation, .. }) = codec::decode(data)
            && let Some(key) = wanted_by(&operation)
        {
            lead.wanted.insert(key.to_vec(), shared.now + WRITE_PRIORITY);
        }
        if watched && (expires || clears) {
            self.notify(None, shared);
        } else {
            for (key, _) in &keys {
                self.notify(Some(&key.name), shared);
            }
        }
        for (key, _) in &keys {
            self.wake_takers(key, shared);
        }
        if releases {
            self.serve_blocked(shared);
        }
        if locks && self.lead.is_some() {
            shared.outputs.push_back(Output::Transactions { partition: self.partition });
        }
        Ok(Some(reply))
    }
}
