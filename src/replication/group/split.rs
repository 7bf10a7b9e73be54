//! A replica's part in a split. The partition keeps the lower *half* of its keys, and a new partition, its *child*,
//! gets the upper half.
//!
//! 1. Each replica prepares its two halves while it serves, and tells the leader when it is ready.
//! 2. The leader proposes the split. Until that is applied, it takes no client's write and has no leader lease. So each
//!    write is applied at the depth at which it was proposed, and no read misses a write to the child.
//! 3. Each voter *founds* its replica of the child from the half in its state, with its own id and the same voters. The
//!    group changes no replicas while it keeps the half, so all find the same voters, whenever they come to it.
//! 4. The leader lets the group forget the half when the child has committed an entry on every voter that may need it.

use std::time::Duration;

use raft::eraftpb::EntryType;

use super::log_readers::LogReaders;
use super::{Group, GroupContext, RawRaft};
use crate::durable::HardState;
use crate::log::ReplicaLog;
use crate::{Refusal, convert};
use roundtable_core::codec;
use roundtable_core::id::ReplicaId;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_ring::Growth;
use roundtable_state_machine::{Command, Cut, Operation, Sender, Target};
use roundtable_wire::raft::Body;

/// A split waits until no transaction holds a key. For this long, the leader lets no other one lock any.
const DRAIN: Duration = Duration::from_millis(250);
/// If transactions still hold keys after [`DRAIN`], the leader tries again after this time: a home may have no quorum.
const DRAIN_AGAIN: Duration = Duration::from_secs(2);
/// A split would end a restore, so it waits this long after the last part of one. For a new leader, that part may have
/// come just now.
const RESTORE_PAUSE: Duration = Duration::from_secs(10);

/// What a leader knows about the split of its group.
#[derive(Debug, Default)]
pub(super) struct SplitProgress {
    /// The index of the last split in its log, and of its last entry that forgets a half.
    split_at: u64,
    forgets_at: u64,
    /// What each follower has reported: see [`Body::Grown`].
    pub(super) grown: VecMap<ReplicaId, Growth>,
    /// When the leader last began to wait for transactions.
    drains_since: Option<Timestamp>,
    restores_until: Timestamp,
}

impl SplitProgress {
    fn is_draining(&self, now: Timestamp) -> bool {
        self.drains_since.is_some_and(|since| now.since(since) < DRAIN)
    }

    /// This replica has just become the leader: its predecessor may have proposed a split.
    pub(super) fn inherited(raw: &RawRaft) -> Self {
        let entries = raw.store().unapplied().chain(raw.raft.raft_log.unstable_entries());
        let splits =
            entries.filter(|entry| entry.get_entry_type() == EntryType::EntryNormal && is_split(&entry.data));
        Self { split_at: splits.map(|entry| entry.index).max().unwrap_or(0), ..Self::default() }
    }

    /// Whether an operation must be sent again after the split. Notes the parts of a restore.
    pub(super) fn holds_up(&mut self, operation: &Operation, raw: &RawRaft, cx: &GroupContext) -> bool {
        let effect = operation.effect();
        if let Target::Imported(_) = effect.target {
            self.restores_until = cx.now + RESTORE_PAUSE;
        }
        raw.store().applied().0 < self.split_at
            && !matches!(effect.sender, Sender::Member | Sender::Leader)
            && !planted(Mutation::WriteBehindSplit)
    }
}

impl Group {
    /// Whether this replica leads, and has a split in its log that is not applied yet.
    pub(super) fn is_splitting(&self) -> bool {
        self.lead.as_ref().is_some_and(|lead| self.applied() < lead.splitting.split_at)
    }

    /// Whether a split is under way or its half is still kept. The group must not change its replicas meanwhile.
    pub(super) fn is_founding(&self) -> bool {
        self.is_splitting() || self.machine.half().is_some()
    }

    /// Whether no transaction may lock keys now.
    pub(crate) fn is_draining(&self, cx: &GroupContext) -> bool {
        self.lead.as_ref().is_some_and(|lead| lead.splitting.is_draining(cx.now))
    }

    /// The split is applied. Requests that wait were meant for the whole partition: their clients ask again.
    pub(super) fn has_split(&mut self, cx: &mut GroupContext) {
        self.refuse_waiting(Refusal::NotLeader { leader: None }, cx);
        if let Some(lead) = &mut self.lead {
            lead.recent = None;
            lead.splitting.drains_since = None;
            lead.log_readers = LogReaders::default();
        }
        self.offer_child(cx);
    }

    /// Hands the driver this node's replica of the child, if the state keeps a half.
    pub(super) fn offer_child(&self, cx: &mut GroupContext) {
        let (Some(half), Some(child)) =
            (self.machine.half(), cx.child_of(self.partition, self.machine.depth()))
        else {
            return;
        };
        let index = half.index();
        let term = half.term;
        let mut roster = self.replicas.roster().clone();
        roster.config = index;
        let hard_state = convert::to_proto_hard_state(HardState { term, vote: 0, commit: index });
        let log = ReplicaLog::restored(hard_state, (index, term), self.replicas.voting(), []);
        if let Ok(mut group) =
            Self::make(child.id(), self.id, log, roster, self.replicas.voting().clone(), cx)
        {
            group.machine = half.state.clone();
            group.initialised = true;
            cx.children.push(group);
        }
    }

    /// Puts a child on the disk. Returns whether it can begin: a large one must wait until it is saved.
    pub(crate) fn found(&mut self, cx: &mut GroupContext) -> bool {
        #[cfg(any(test, feature = "testing"))]
        cx.observed.found(self.partition, self.raw.store().applied(), &self.replicas.voting().voters);
        if cx.config.is_large(self.machine.bytes()) {
            self.persist_again(cx);
        } else {
            self.persistence.persist_snapshot(true, &self.raw, &self.replicas, &self.machine, cx);
        }
        !self.persistence.is_saving()
    }

    /// A child is on the disk, or will be before it sends any message.
    pub(crate) fn begin(&mut self, cx: &mut GroupContext) {
        self.contact.hear(cx.now);
        self.replicas.relink(cx);
    }

    /// Whether an entry after this index is committed, and on this node's disk.
    pub(crate) fn has_applied_beyond(&self, index: u64) -> bool {
        self.initialised && self.applied() > index
    }

    /// Prepares a split, see [`StateMachine::prepare_split`](roundtable_state_machine::StateMachine::prepare_split). When that
    /// is done, tells the leader, or proposes the split.
    ///
    /// `is_overdue`: an earlier generation has split, so some clients ask for the child already.
    pub(crate) fn pursue_split(
        &mut self,
        cut: Cut,
        is_overdue: bool,
        keys: &mut usize,
        cx: &mut GroupContext,
    ) {
        if !self.machine.prepare_split(cut, keys) || cx.is_disk_full() {
            return;
        }
        // A learner that is away or has no room is not being filled, and may stay so for days. An overdue split waits for
        // no learner.
        let is_waiting = |id: ReplicaId| {
            is_overdue || !self.replicas.is_linked(id, cx) || self.followers().is_too_large_for(id)
        };
        let is_filled =
            |id: &u64| !self.machine.level().splits_past_stuck_learners() || !is_waiting(ReplicaId(*id));
        let is_idle = !self.is_changing()
            && !self.replicas.voting().learners.iter().any(is_filled)
            && !self.is_splitting();
        let is_live =
            |group: &Self, id, cx: &GroupContext| group.followers().is_live(id, &group.replicas, cx);
        if !self.agree(Growth::towards(self.machine.depth() + 1), is_live, cx) || !is_idle {
            return;
        }
        let now = cx.now;
        let term = self.raw.raft.term;
        let is_free =
            self.machine.undecided().next().is_none() || planted(Mutation::SplitIgnoresTransactions);
        let Some(lead) = &mut self.lead else { return };
        let SplitProgress { drains_since, restores_until, .. } = &mut lead.splitting;
        let may_restore = self.machine.has_import() && !planted(Mutation::NewLeaderEndsRestore);
        if now < *restores_until || (may_restore && now.since(lead.since) < RESTORE_PAUSE) {
            return;
        }
        if drains_since.is_none_or(|since| now.since(since) >= DRAIN_AGAIN) {
            *drains_since = Some(now);
        }
        if is_free
            && self.drain_caches(cx)
            && let Some(index) = self.propose_own(Operation::Split { cut, term }, cx)
            && let Some(lead) = &mut self.lead
        {
            lead.splitting.split_at = index;
        }
    }

    pub(crate) fn postpone_split(&mut self) {
        self.machine.postpone_split();
    }

    /// Reports that this node no longer needs the kept half. The leader proposes to drop it once the child's `voters`,
    /// as far as it knows them, have all reported that.
    pub(crate) fn forget_half(&mut self, voters: &[ReplicaId], cx: &mut GroupContext) {
        let depth = self.machine.depth();
        let needs_it = |group: &Self, id, _: &GroupContext| {
            voters.contains(&id) && group.lead.as_ref().is_some_and(|lead| !lead.followers.is_lost(id))
        };
        if self.agree(Growth::at(depth), needs_it, cx)
            && self.lead.as_ref().is_some_and(|lead| lead.splitting.forgets_at <= self.applied())
            && let Some(index) = self.propose_own(Operation::ForgetHalf { depth }, cx)
            && let Some(lead) = &mut self.lead
        {
            lead.splitting.forgets_at = index;
        }
    }

    /// This replica has reached a step of the split. A follower reports that to its leader. A leader returns whether it
    /// can go on: every follower that `counts` has reported this step.
    fn agree(
        &mut self,
        growth: Growth,
        counts: impl Fn(&Self, ReplicaId, &GroupContext) -> bool,
        cx: &mut GroupContext,
    ) -> bool {
        self.follow_role(cx);
        let Some(lead) = &self.lead else {
            if let Some(leader) = self.leader(cx) {
                let to = ReplicaId(self.raw.raft.leader_id);
                self.replicas.send(leader, to, Body::Grown(growth), cx);
            }
            return false;
        };
        let is_behind = |id: &ReplicaId| lead.splitting.grown.get(id).is_none_or(|told| *told < growth);
        let mut others = self.replicas.voters().into_iter().filter(|id| *id != self.id);
        !others.any(|id| is_behind(&id) && counts(self, id, cx))
            && self.replicas.quorum_linked()
            && self.raw.store().applied().1 == self.raw.raft.term
            && self.raw.raft.lead_transferee.is_none()
            && self.proposals_paused(cx).is_none()
    }

    /// Appends one of the leader's own commands to the log at once. Returns the index of its entry.
    fn propose_own(&mut self, operation: Operation, cx: &mut GroupContext) -> Option<u64> {
        self.enqueue(None, None, operation, cx).ok()?;
        self.append_queued(cx);
        Some(self.last_index())
    }
}

pub(super) fn is_split(command: &[u8]) -> bool {
    matches!(codec::decode(command), Ok(Command { operation: Operation::Split { .. }, .. }))
}
