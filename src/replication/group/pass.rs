//! The pass: handles everything that Raft has ready (writes, messages, committed entries), once per group for any
//! number of inputs.
//!
//! **Rule.** Raft's contract sets the order: write, then send what depends on the writes, then apply, then tell
//! Raft. Raft accepts no input between its `ready` and its `advance` (it panics), so whatever follows from applying
//! waits for the next round of the loop.
//!
//! A leader's appends go out while its own disk writes (Ongaro 10.2.1). All other messages of a replica wait until its
//! earlier writes are on the disk, and so does Raft's record of what this replica has. The one exception is the
//! heartbeat response: it names the leader and the term but says nothing about the log, so a slow disk delays no reads.

use raft::{StateRole, eraftpb};

use super::backlog::is_large_probe;
use super::leader::LeaderState;
use super::{FullDisk, Group, GroupContext, WallClock};
use crate::memory::ReplicaSize;
use crate::{Refusal, convert};
use roundtable_core::id::ReplicaId;
use roundtable_wire::raft::{Body, RaftKind};

/// The log may grow to the state's size divided by this. A replica that lags further receives the state, which is then
/// at most this many times the size of the log. Entries that no replica needs slow down every write, because they push
/// needed data out of the processor's caches.
const LOG_SHARE: usize = 4;
/// The log may always have this size: some 35 entries of 100-byte values, for a state that is not much larger.
const LOG_BYTES_MIN: usize = 8 * 1024;

impl Group {
    /// Handles everything that Raft has ready.
    pub(crate) fn run_pass(&mut self, cx: &mut GroupContext) {
        if self.must_delete {
            // Raft is in the middle of its last pass.
            return;
        }
        loop {
            self.follow_role(cx);
            self.append_queued(cx);
            let mut has_waiting = !self.committed.is_empty();
            while !self.must_delete {
                // What is ready goes first: it may be a snapshot that replaces the entries that wait.
                if self.raw.has_ready() {
                    self.handle_ready(cx);
                } else if std::mem::take(&mut has_waiting) {
                    self.apply_and_report(Vec::new(), cx);
                } else {
                    break;
                }
                self.resign_without_vote();
                self.follow_role(cx);
            }
            if self.must_delete {
                return;
            }
            let has_begun_round = self.finish_round(cx);
            self.propose_invalidated(cx);
            self.serve_leases(cx);
            self.serve_prefix_leases(cx);
            self.propose_piece(cx);
            // Serving may have queued proposals: the time, or the writes that waited for a lease.
            if !has_begun_round && self.proposals.queued() == 0 {
                break;
            }
        }
        self.compact(cx);
        self.election.announce(&self.raw, &self.replicas, cx);
    }

    fn handle_ready(&mut self, cx: &mut GroupContext) {
        let writes = cx.write_count();
        let mut ready = self.raw.ready();
        let number = ready.number();
        if !ready.snapshot().is_empty() {
            self.adopt_snapshot(cx);
        }
        self.persistence.write(
            ready.take_entries(),
            ready.hs().cloned(),
            &mut self.raw,
            &mut self.readability,
            cx,
        );
        let mut messages = ready.take_messages();
        let mut dependent = ready.take_persisted_messages();
        if !self.persistence.has_stored_term(cx) {
            // A replica that elected itself alone leads before its vote is on the disk. If it crashed now, it could
            // lead again in the same term, with other entries.
            dependent.extend(std::mem::take(&mut messages));
        }
        let read_states = ready.take_read_states();
        let committed = ready.take_committed_entries();
        self.raw.advance_append_async(ready);
        self.route(messages, cx);
        let free =
            self.persistence.hold_back(number, cx.write_count() > writes, dependent, &mut self.raw, cx);
        self.route(free, cx);
        self.apply_and_report(committed, cx);
        let Some(lead) = &mut self.lead else { return };
        for state in read_states {
            lead.confirm_round(&state.request_ctx, state.index, cx);
        }
    }

    fn apply_and_report(&mut self, committed: Vec<eraftpb::Entry>, cx: &mut GroupContext) {
        self.apply(committed, cx);
        if !self.must_delete {
            self.report_applied();
        }
    }

    /// Tells Raft which index is applied; the end of a snapshot only when that is on the disk.
    fn report_applied(&mut self) {
        let applied = self.applied();
        let log = &self.raw.raft.raft_log;
        if applied == log.applied || applied > log.persisted {
            return;
        }
        let last = self.last_index();
        self.raw.advance_apply_to(applied);
        if self.is_leader() && self.last_index() > last {
            // Raft has decided to leave a joint configuration, but would send that only with the next heartbeat.
            self.raw.raft.bcast_append();
        }
    }

    /// All batches up to this one are on the disk.
    pub(crate) fn persisted(&mut self, batch: u64, cx: &mut GroupContext) {
        while let Some(messages) = self.persistence.release(batch, &mut self.raw) {
            self.route(messages, cx);
        }
        self.report_applied();
    }

    pub(super) fn route(&mut self, mut messages: Vec<eraftpb::Message>, cx: &mut GroupContext) {
        for message in &mut messages {
            let to = ReplicaId(message.to);
            if message.get_msg_type() == eraftpb::MessageType::MsgSnapshot {
                let followers = self.lead.as_mut().map(|lead| &mut lead.followers);
                self.snapshots.send(to, followers, &mut self.raw, &self.replicas, &self.machine, cx);
                continue;
            }
            let (Some(node), Some(mut raft)) = (self.replicas.node_of(to), convert::from_proto(message))
            else {
                continue;
            };
            match raft.kind {
                RaftKind::Append
                    if !self.followers().has_full_disk(to) && is_large_probe(&raft, to, &self.raw) =>
                {
                    raft.strip_data();
                }
                RaftKind::Append if !self.followers().has_full_disk(to) => {}
                RaftKind::Append if self.takes_over_on_full_disks(cx) || self.lacks_deletion(to) => {
                    raft.mark_for_full_disk();
                }
                // The follower would refuse the entries. Tell it only how far its log matches, and the commit index.
                RaftKind::Append => raft.strip_data(),
                RaftKind::Vote if raft.term == self.raw.raft.term => {
                    self.election.note_vote_request(&raft, &self.replicas, cx);
                }
                RaftKind::HeartbeatResponse if self.readability.is_halted(&self.raw) => {
                    raft.set_full_disk(Some(0));
                }
                RaftKind::HeartbeatResponse => raft.set_full_disk(cx.full_disk.map(FullDisk::reserve_bytes)),
                _ => {}
            }
            self.latest_time().tell(&mut raft);
            WallClock::tell(&mut raft, cx);
            // A replica without state takes no writes, and must not stop them.
            raft.set_memory_full(self.initialised && cx.memory.is_full());
            self.replicas.send(node, to, Body::Raft(raft), cx);
        }
    }

    /// Handles a change of role or term.
    pub(super) fn follow_role(&mut self, cx: &mut GroupContext) {
        let term = self.raw.raft.term;
        let role = self.raw.raft.state;
        if (term, role) == self.seen && (role == StateRole::Leader) == self.lead.is_some() {
            return;
        }
        let stepped_down = term == self.seen.0 && self.seen.1 == StateRole::Leader;
        self.seen = (term, role);
        self.election.draw_timeout(cx);
        if role == StateRole::Candidate {
            self.election.note_candidacy(cx);
        } else {
            // Its campaign may have been put off for votes that it no longer waits for.
            self.election.wake_at_campaign(&self.replicas, cx);
        }
        if self.lead.as_ref().is_some_and(|lead| role != StateRole::Leader || lead.term != term) {
            self.end_lead(stepped_down, cx);
        }
        if role == StateRole::Leader && self.lead.is_none() {
            self.election.end_campaigns();
            let time = self.reported_time.inherited(&self.raw, &self.machine);
            self.lead = Some(LeaderState::new(&self.raw, cx.now, time));
            self.count_time_off(cx);
        }
    }

    fn end_lead(&mut self, stepped_down: bool, cx: &mut GroupContext) {
        // A leader steps down within its term only if it lost its quorum.
        let refusal =
            if stepped_down { Refusal::NoQuorum } else { Refusal::NotLeader { leader: self.leader(cx) } };
        self.refuse_waiting(refusal, cx);
        self.reported_time = self.latest_time();
        self.lead = None;
        self.stop_throttling();
        self.proposals.end_leadership(cx.now);
        self.snapshots.fail_outgoing(&mut self.raw, cx);
    }

    /// Removes entries that are applied and that all live followers have. Keeps some of them for followers whose link
    /// was down for a moment, and on followers in case they lead next. Above the cap, the log waits for no follower.
    ///
    /// A follower that is being filled needs the entries after its snapshot, or it would need another snapshot. They may
    /// take as much memory as the state: only beyond that is a snapshot the shorter way.
    fn compact(&mut self, cx: &GroupContext) {
        let config = &cx.config;
        let log = self.raw.store();
        // Raft may still read entries that were not reported to it as applied.
        let applied = log.applied().0.min(self.raw.raft.raft_log.applied);
        let over = |entries: usize, bytes: usize| log.len() > entries || log.bytes() > bytes;
        let share = (self.machine.bytes() / LOG_SHARE).max(LOG_BYTES_MIN);
        let entries = config.log_entries;
        let bytes = config.log_bytes.min(share);
        if !over(entries, bytes) {
            return;
        }
        let is_capped = if self.snapshots.is_filling(self.followers()) {
            over(usize::MAX, config.log_bytes_cap.max(self.machine.bytes()))
        } else {
            over(config.log_entries_cap, config.log_bytes_cap)
        };
        let up_to = if !self.is_leader() || is_capped {
            applied
        } else {
            let progress = self.raw.raft.prs().iter();
            let needed = progress
                // A follower may be alive although Raft has not heard from it since its last check.
                .filter(|(id, progress)| {
                    progress.recent_active || self.replicas.is_linked(ReplicaId(**id), cx)
                })
                .filter(|(id, _)| **id != self.id.0 && !self.followers().is_too_large_for(ReplicaId(**id)))
                .map(|(_, progress)| progress.matched.max(progress.pending_snapshot))
                .min();
            needed.unwrap_or(applied).min(applied)
        };
        let kept = self.lead.as_ref().and_then(|lead| lead.log_readers.kept(&self.raw, cx));
        let up_to = kept.map_or(up_to, |kept| kept.min(up_to));
        // Removes more than necessary, so that it does not run for every entry.
        self.raw.mut_store().compact(up_to, entries - entries / 4, bytes - bytes / 4);
    }

    /// The memory that the replica uses. While another one is filled, the log may be longer than usual: it then takes the
    /// place of a copy of the state, which is always counted.
    pub(crate) fn size(&self, cx: &GroupContext) -> ReplicaSize {
        let log = self.raw.store().bytes().min(cx.config.log_bytes_cap);
        let half = self.machine.half().map_or(0, |half| half.state.memory());
        ReplicaSize { state: self.machine.memory(), half, log }
    }

    /// Whether the group has work at the next tick, and not only at the next heartbeat.
    pub(crate) fn needs_tick(&self, cx: &GroupContext) -> bool {
        let waits = !self.initialised
            || self.proposals.needs_tick()
            || self.election.plans_campaign()
            || self.snapshots.is_active();
        let Some(lead) = &self.lead else { return waits || self.raw.raft.leader_id == 0 };
        let beat = u64::try_from(cx.config.heartbeat.as_millis()).unwrap_or(u64::MAX);
        let soon = lead.clock.stamp().0.saturating_add(beat);
        waits
            || !lead.waits.locked_reads.is_empty()
            || !lead.waits.leases.is_empty()
            || !lead.waits.prefix_leases.is_empty()
            || lead.waits.blocked.has_reservations()
            || lead.notices.is_untold(self.raw.raft.raft_log.committed)
            || lead.waits.round.is_some()
            || lead.lease.transfer_until().is_some()
            || self.may_offer_leadership(cx)
            || !lead.retired.is_empty()
            || !self.replicas.voting().outgoing.is_empty()
            || self.machine.next_due().is_some_and(|due| due.0 <= soon)
    }

    /// Passes ticks on to Raft. On a leader, Raft counts time for two purposes: to check that it still hears from a
    /// quorum, and for heartbeats of its own. Those differ in phase between groups, so an idle node would send a frame
    /// at every tick; so Raft only learns of these ticks together with the driver's heartbeats.
    fn tick_raft(&mut self, passed: usize, beat: bool) {
        let elapsed = &mut self.raw.raft.election_elapsed;
        if self.lead.is_some() && !beat {
            *elapsed += passed;
        } else if passed > 0 {
            *elapsed += passed - 1;
            self.raw.tick();
        }
    }

    /// Handles the driver's tick with this number; `beat`: leaders send heartbeats.
    pub(crate) fn tick(&mut self, tick: usize, beat: bool, cx: &mut GroupContext) {
        let now = cx.now;
        let leads = self.is_leader();
        let passed = tick - std::mem::replace(&mut self.ticked, tick).min(tick);
        // For a follower, only the time since its leader's last message counts.
        let since = if leads { cx.config.heartbeat } else { self.contact.silence(now) };
        let passed = passed.min(cx.config.ticks(since));
        if self.lead.as_mut().is_some_and(|lead| lead.notices.take_due(&self.raw, &self.replicas, cx)) || beat
        {
            self.raw.ping();
        }
        if leads || !self.election.in_vote_guard(now) {
            // Raft drew its own random timeout after a change of role; replace it by the driver's.
            self.raw.raft.set_randomized_election_timeout(self.election.timeout_ticks(cx));
            if !leads {
                self.write_unstable(cx);
            }
            if leads || (self.may_campaign(cx) && !self.election.awaits_votes(&self.raw, now)) {
                self.tick_raft(passed, beat);
            }
        }
        self.proposals.give_up_pending(self.lead.as_ref().map_or(0, |lead| lead.term), cx);
        if leads && self.is_leader() {
            self.lead_tick(cx);
        }
        self.snapshots.tick(&mut self.raw, &self.replicas, cx);
        self.must_delete |= !self.is_leader() && self.contact.tick(&self.replicas, cx);
    }
}
