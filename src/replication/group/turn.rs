//! The turn: handles everything that the core has ready (writes, messages, committed entries), once per group for any
//! number of inputs.
//!
//! **Rule.** The core's contract sets the order: write, then send what depends on the writes, then apply, then tell the
//! core. The core accepts no input between its `ready` and its `advance` (it panics), so whatever follows from applying
//! waits for the next round of the loop.
//!
//! A leader's appends go out while its own disk writes (Ongaro 10.2.1). All other messages of a replica wait until its
//! earlier writes are on the disk, and so does the core's record of what this replica has. The one exception is the
//! heartbeat response: it names the leader and the term but says nothing about the log, so a slow disk delays no reads.

use raft::{SnapshotStatus, StateRole, eraftpb};

use super::lead::Lead;
use super::proposals::PENDING_GRACE;
use super::{Group, Shared};
use crate::id::ReplicaId;
use crate::replication::durable::{HardState, Write};
use crate::replication::memory::Size;
use crate::replication::message::{Body, RaftKind};
use crate::replication::{Refusal, convert};

/// The log may grow to the state's size divided by this. A replica that lags further receives the state, which is then
/// at most this many times the size of the log. Entries that no replica needs slow down every write, because they push
/// needed data out of the processor's caches.
const LOG_SHARE: usize = 4;
/// But the log may always have this size: some 35 entries of 100-byte values, for a state that is not much larger.
const LOG_BYTES_MIN: usize = 8 * 1024;

/// Turns whose messages a replica keeps while its disk accepts nothing. Later messages are lost; Raft repeats them.
const MAX_HELD_TURNS: usize = 64;
/// Turns that may wait for such a disk: half an hour of heartbeats. The core has a record of each, so beyond them the
/// replica takes no part in its group until the disk has caught up.
const MAX_WAITING_TURNS: usize = 4096;

/// Messages to send, and progress to report to the core, once a batch is on the disk.
#[derive(Debug)]
pub(super) struct Unpersisted {
    batch: u64,
    /// The core's number for the writes.
    ready: u64,
    messages: Vec<eraftpb::Message>,
}

impl Group {
    /// Handles everything that the core has ready.
    pub(in crate::replication) fn drain(&mut self, shared: &mut Shared) {
        if self.doomed {
            // The core is in the middle of its last turn.
            return;
        }
        loop {
            self.observe(shared);
            self.flush_batch(shared);
            while self.raw.has_ready() && !self.doomed {
                self.handle_ready(shared);
                self.resign_without_vote();
                self.observe(shared);
            }
            // A read may have proposed to log the time, and the end of a turn what it has held back.
            if self.doomed || (!self.finish_round(shared) && self.batch.is_empty()) {
                break;
            }
        }
        if !self.doomed {
            self.compact(shared);
            self.announce(shared);
        }
    }

    fn handle_ready(&mut self, shared: &mut Shared) {
        let kept = shared.kept();
        let mut ready = self.raw.ready();
        let number = ready.number();
        if !ready.snapshot().is_empty() {
            self.take_over_snapshot(shared);
        }
        self.write(ready.take_entries(), ready.hs().cloned(), shared);
        let mut messages = ready.take_messages();
        let mut dependent = ready.take_persisted_messages();
        if self.term_batch > shared.persisted {
            // A replica that elected itself alone leads before its vote is on the disk. If it crashed now, it could
            // lead again in the same term, with other entries.
            dependent.extend(std::mem::take(&mut messages));
        }
        let read_states = ready.take_read_states();
        let committed = ready.take_committed_entries();
        self.raw.advance_append_async(ready);
        self.route(messages, shared);
        self.hold_back(number, shared.kept() > kept, dependent, shared);
        self.apply(committed, shared);
        if self.doomed {
            return;
        }
        self.report_applied();
        for state in read_states {
            self.confirm_round(&state.request_ctx, state.index, shared);
        }
    }

    /// Tells the core which index is applied; the end of a snapshot only when that is on the disk.
    fn report_applied(&mut self) {
        let applied = self.applied();
        let log = &self.raw.raft.raft_log;
        if applied == log.applied || applied > log.persisted {
            return;
        }
        let last = self.last_index();
        self.raw.advance_apply_to(applied);
        if self.is_leader() && self.last_index() > last {
            // The core has decided to leave a joint configuration, but would send that only with the next heartbeat.
            self.raw.raft.bcast_append();
        }
    }

    /// Writes entries, and the hard state with them. A higher commit index alone is not worth a write (unless it
    /// commits a configuration change), but it is part of every write of entries. So a replica with an entry that was
    /// proposed under some configuration has on its disk that this configuration was committed. A restarted replica
    /// acts by the latest configuration that it knows as committed; if that is two behind the group's, it lacks an
    /// entry that a majority of its own configuration has, so no replica votes for it.
    fn write(
        &mut self,
        entries: Vec<eraftpb::Entry>,
        hard_state: Option<eraftpb::HardState>,
        shared: &mut Shared,
    ) {
        if let Some(hard_state) = hard_state {
            self.raw.mut_store().set_hard_state(hard_state);
        }
        let state = convert::from_core_hard_state(self.raw.store().hard_state());
        let voted = (state.term, state.vote) != (self.kept.term, self.kept.vote);
        if voted && shared.config.durable {
            self.term_batch = shared.batch();
        }
        let Some(first) = entries.first().map(|entry| entry.index) else {
            if voted {
                self.keep_hard_state(state, shared);
            }
            return;
        };
        self.forget_readable(first);
        if shared.config.durable {
            let (partition, replica) = (self.partition, self.id);
            let kept = entries.iter().map(convert::from_core_entry).collect();
            shared.keep(Write::Append { partition, replica, first, entries: kept });
            self.keep_hard_state(state, shared);
        }
        self.raw.mut_store().append(entries);
    }

    /// Persists the commit index.
    pub(super) fn keep_commit(&mut self, shared: &mut Shared) {
        let state = convert::from_core_hard_state(self.raw.store().hard_state());
        self.keep_hard_state(state, shared);
    }

    fn keep_hard_state(&mut self, state: HardState, shared: &mut Shared) {
        if state != self.kept {
            self.kept = state;
            shared.keep(Write::HardState { partition: self.partition, replica: self.id, state });
        }
    }

    /// Holds back `messages` until all earlier writes are on the disk.
    fn hold_back(
        &mut self,
        ready: u64,
        wrote: bool,
        mut messages: Vec<eraftpb::Message>,
        shared: &mut Shared,
    ) {
        let batch = if wrote { Some(shared.batch()) } else { self.unpersisted.back().map(|last| last.batch) };
        let Some(batch) = batch else {
            self.raw.on_persist_ready(ready);
            return self.route(messages, shared);
        };
        if self.term_batch <= shared.persisted {
            let is_beat = |message: &eraftpb::Message| {
                message.get_msg_type() == eraftpb::MessageType::MsgHeartbeatResponse
            };
            let beats = messages.extract_if(.., |message| is_beat(message)).collect::<Vec<_>>();
            self.route(beats, shared);
        }
        if shared.is_full() && self.unpersisted.len() >= MAX_HELD_TURNS {
            messages = Vec::new();
        }
        self.unpersisted.push_back(Unpersisted { batch, ready, messages });
        shared.await_batch(batch, self.partition);
    }

    /// Whether so much waits for a disk that accepts nothing that this replica takes no part in its group.
    pub(super) fn waits_for_disk(&self, shared: &Shared) -> bool {
        shared.is_full() && self.unpersisted.len() >= MAX_WAITING_TURNS
    }

    /// All batches up to this one are on the disk.
    pub(in crate::replication) fn persisted(&mut self, batch: u64, shared: &mut Shared) {
        while self.unpersisted.front().is_some_and(|first| first.batch <= batch)
            && let Some(stored) = self.unpersisted.pop_front()
        {
            self.raw.on_persist_ready(stored.ready);
            self.route(stored.messages, shared);
        }
        self.report_applied();
    }

    pub(super) fn route(&mut self, messages: Vec<eraftpb::Message>, shared: &mut Shared) {
        for mut message in messages {
            let to = ReplicaId(message.to);
            if message.get_msg_type() == eraftpb::MessageType::MsgSnapshot {
                self.send_snapshot(to, shared);
                continue;
            }
            let (Some(node), Some(mut raft)) = (self.node_of(to), convert::from_core(&mut message)) else {
                continue;
            };
            match raft.kind {
                RaftKind::Append if !self.is_full(to) && self.is_large_probe(to, &raft) => raft.strip_data(),
                RaftKind::Append if !self.is_full(to) => {}
                RaftKind::Append if self.takes_over_on_full_disks(shared) => raft.mark_takeover(),
                // The follower would refuse the entries. Tell it only how far its log matches, and the commit index.
                RaftKind::Append => raft.strip_data(),
                RaftKind::HeartbeatResponse => raft.reject = shared.is_full() || self.is_halted(),
                _ => {}
            }
            self.tell_time(&mut raft);
            Self::tell_date(&mut raft, shared);
            raft.set_memory_full(shared.memory.is_full());
            shared.send(node, Self::message(self.partition, self.id, to, Body::Raft(raft)));
        }
    }

    /// Handles a change of role or term.
    pub(super) fn observe(&mut self, shared: &mut Shared) {
        let (term, role) = (self.raw.raft.term, self.raw.raft.state);
        if (term, role) == self.seen && (role == StateRole::Leader) == self.lead.is_some() {
            return;
        }
        let stepped_down = term == self.seen.0 && self.seen.1 == StateRole::Leader;
        self.seen = (term, role);
        self.draw_election_timeout(shared);
        if self.lead.as_ref().is_some_and(|lead| role != StateRole::Leader || lead.term != term) {
            self.end_lead(stepped_down, shared);
        }
        if role == StateRole::Leader && self.lead.is_none() {
            self.campaign_at = None;
            self.campaigns = 0;
            self.lead = Some(Lead::new(term, shared.now, self.inherited_time()));
            self.look_for_split();
            self.count_time_off(shared);
        }
    }

    /// Whether this replica leads, and followers can learn of a higher commit index than at the last tick. A separate
    /// message for each commit would double the number of messages; without further entries, followers apply a tick
    /// later.
    fn has_more_committed(&mut self, shared: &Shared) -> bool {
        if self.lead.is_none() {
            return false;
        }
        let committed = self.raw.raft.raft_log.committed;
        let followers = self.raw.raft.prs().iter().filter(|(id, _)| self.is_linked(ReplicaId(**id), shared));
        let by_all =
            followers.map(|(_, progress)| progress.matched.min(committed)).min().unwrap_or(committed);
        let Some(lead) = &mut self.lead else { return false };
        let more = lead.told < committed || lead.told_to_all < by_all;
        lead.told = committed;
        lead.told_to_all = by_all;
        more
    }

    fn end_lead(&mut self, stepped_down: bool, shared: &mut Shared) {
        // A leader steps down within its term only if it lost its quorum.
        let refusal =
            if stepped_down { Refusal::NoQuorum } else { Refusal::NotLeader { leader: self.leader(shared) } };
        self.refuse_reads(refusal, shared);
        self.told = self.latest_time();
        self.lead = None;
        self.stop_pacing();
        self.pending_until = Some(shared.now + PENDING_GRACE);
        for id in self.outgoing.keys().copied().collect::<Vec<_>>() {
            self.end_outgoing(id, SnapshotStatus::Failure, shared);
        }
    }

    /// Removes entries that are applied and that all live followers have. Keeps some of them for followers whose link
    /// was down for a moment, and on followers in case they lead next. Above the cap, the log waits for no follower.
    ///
    /// A follower that is being filled needs the entries after its snapshot, or it would need another snapshot. They may
    /// take as much memory as the state: only beyond that is a snapshot the shorter way.
    fn compact(&mut self, shared: &Shared) {
        let config = &shared.config;
        let log = self.raw.store();
        // The core may still read entries that were not reported to it as applied.
        let applied = log.applied().0.min(self.raw.raft.raft_log.applied);
        let over = |entries: usize, bytes: usize| log.len() > entries || log.bytes() > bytes;
        let share = (self.machine.bytes() / LOG_SHARE).max(LOG_BYTES_MIN);
        let (entries, bytes) = (config.log_entries, config.log_bytes.min(share));
        if !over(entries, bytes) {
            return;
        }
        let is_capped = if self.is_filling() {
            over(usize::MAX, config.log_bytes_cap.max(self.machine.bytes()))
        } else {
            over(config.log_entries_cap, config.log_bytes_cap)
        };
        let up_to = if !self.is_leader() || is_capped {
            applied
        } else {
            let progress = self.raw.raft.prs().iter();
            let needed = progress
                // A follower may be alive although the core has not heard from it since its last check.
                .filter(|(id, progress)| progress.recent_active || self.is_linked(ReplicaId(**id), shared))
                .filter(|(id, _)| **id != self.id.0 && !self.is_too_large_for(ReplicaId(**id)))
                .map(|(_, progress)| progress.matched.max(progress.pending_snapshot))
                .min();
            needed.unwrap_or(applied).min(applied)
        };
        let up_to = self.kept_for_readers(shared).map_or(up_to, |kept| kept.min(up_to));
        // Removes more than necessary, so that it does not run for every entry.
        self.raw.mut_store().compact(up_to, entries - entries / 4, bytes - bytes / 4);
    }

    /// The memory that the replica uses. While another one is filled, the log may be longer than usual: it then takes the
    /// place of a copy of the state, which is always counted.
    pub(in crate::replication) fn size(&self, shared: &Shared) -> Size {
        let log = self.raw.store().bytes().min(shared.config.log_bytes_cap);
        Size { state: self.machine.memory(), log }
    }

    /// Whether the group has work at the next tick, and not only at the next heartbeat.
    pub(in crate::replication) fn needs_tick(&self, shared: &Shared) -> bool {
        let waits = !self.initialised
            || self.pending_until.is_some()
            || self.campaign_at.is_some()
            || self.incoming.is_some()
            || !self.outgoing.is_empty();
        let Some(lead) = &self.lead else {
            return waits || self.raw.raft.leader_id == 0;
        };
        let beat = u64::try_from(shared.config.heartbeat.as_millis()).unwrap_or(u64::MAX);
        let soon = lead.stamp.0.saturating_add(beat);
        waits
            || !lead.blocked.is_empty()
            || !lead.turns.is_empty()
            || lead.takers.has_promises()
            || lead.told_to_all < self.raw.raft.raft_log.committed
            || lead.round.is_some()
            || lead.transfer_until.is_some()
            || self.may_offer_leadership(shared)
            || !lead.retired.is_empty()
            || !self.voting.outgoing.is_empty()
            || self.machine.next_due().is_some_and(|due| due.0 <= soon)
    }

    /// Passes ticks on to the core. A leader's core counts time for two purposes: to check that it still hears from a
    /// quorum, and for heartbeats of its own. Those differ in phase between groups, so an idle node would send a frame
    /// at every tick; so the core only learns of these ticks together with the driver's heartbeats.
    fn tick_core(&mut self, passed: usize, beat: bool) {
        let elapsed = &mut self.raw.raft.election_elapsed;
        if self.lead.is_some() && !beat {
            *elapsed += passed;
        } else if passed > 0 {
            *elapsed += passed - 1;
            self.raw.tick();
        }
    }

    /// Handles the driver's tick with this number; `beat`: leaders send heartbeats.
    pub(in crate::replication) fn tick(&mut self, tick: usize, beat: bool, shared: &mut Shared) {
        let now = shared.now;
        let leads = self.is_leader();
        let passed = tick - std::mem::replace(&mut self.ticked, tick).min(tick);
        // For a follower, only the time since its leader's last message counts.
        let since = if leads { shared.config.heartbeat } else { now.since(self.heard_at) };
        let passed = passed.min(shared.config.ticks(since));
        if self.has_more_committed(shared) || beat {
            self.raw.ping();
        }
        if leads || now >= self.vote_guard_until {
            // The core drew its own random timeout after a change of role; replace it by the driver's.
            self.raw.raft.set_randomized_election_timeout(self.election_ticks(shared));
            self.settle_if_electing(shared);
            if leads || self.may_campaign(shared) {
                self.tick_core(passed, beat);
            }
        }
        self.give_up_pending(shared);
        if leads && self.is_leader() {
            self.lead_tick(shared);
        }
        self.tick_transfers(shared);
        self.inquire(shared);
    }
}
