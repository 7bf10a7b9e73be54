//! The leader's state, and what a leader does at each tick.
//!
//! **Rule.** All of it is dropped with the leadership, so that a leader never relies on knowledge from an earlier term.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::blocked_clients::BlockedClients;
use super::clock::{LeaderClock, MAX_UNLOGGED};
use super::commit_notices::CommitNotices;
use super::dates::EpochTracker;
use super::followers::Followers;
use super::leader_lease::LeaderLease;
use super::lease_wait::LeaseWait;
use super::leases::{ClientWrite, LeaseTable};
use super::log_readers::LogReaders;
use super::offers::LeadershipOffers;
use super::prefix_leases::PrefixLeases;
use super::reads::{PendingRead, ReadRound};
use super::recent::{ChangeWait, RecentChanges};
use super::split::SplitProgress;
use super::watchers::KeyWatchers;
use super::{Group, GroupContext, RawRaft};
use crate::convert;
use roundtable_core::id::{NodeId, ReplicaId};
use roundtable_core::invariant::Checked;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_state_machine::{Operation, PartitionTime, StateMachine};
use roundtable_wire::raft::Body;

/// If a joint configuration lasts longer than this, the driver proposes to leave it.
const JOINT_STUCK_AFTER: Duration = Duration::from_secs(2);

/// The state of a replica while it leads.
#[derive(Debug, Default)]
pub(super) struct LeaderState {
    pub(super) term: u64,
    pub(super) since: Timestamp,
    pub(super) clock: LeaderClock,
    pub(super) dates: EpochTracker,
    pub(super) lease: LeaderLease,
    pub(super) lease_wait: LeaseWait,
    pub(super) waits: WaitingRequests,
    /// Keys that refused a plain write because of a transaction, each with the time until which it has priority.
    pub(super) priority_keys: BTreeMap<Vec<u8>, Timestamp>,
    /// Until then, the leader grants no key to a cache.
    pub(super) grants_paused_until: Timestamp,
    /// The index of the last applied entry that changed the partition's contents; 0: none did under this leader.
    pub(super) changed: u64,
    /// `None`: no client watches or lists a prefix, or listens to events.
    pub(super) recent: Option<RecentChanges>,
    pub(super) log_readers: LogReaders,
    pub(super) splitting: SplitProgress,
    /// An entry that advances the time, forgets tokens or raises the level is not applied yet.
    pub(super) advancing: bool,
    /// The index of the last entry that this leader proposed to finish a piece of a transaction.
    pub(super) piece_at: u64,
    pub(super) notices: CommitNotices,
    pub(super) joint_since: Option<Timestamp>,
    /// Removed replicas, each with its node and the time until which the leader tells it so.
    pub(super) retired: VecMap<ReplicaId, (NodeId, Timestamp)>,
    pub(super) followers: Followers,
    pub(super) offers: LeadershipOffers,
}

impl LeaderState {
    pub(super) fn new(raw: &RawRaft, now: Timestamp, time: PartitionTime) -> Self {
        let term = raw.raft.term;
        let splitting = SplitProgress::inherited(raw);
        Self { term, splitting, since: now, clock: LeaderClock::new(time, now), ..Self::default() }
    }

    /// Number of entries that [`LeaderState::check_invariants`] reads.
    pub(super) fn table_entries(&self) -> usize {
        let recent = self.recent.as_ref().map_or(0, RecentChanges::len);
        self.waits.watchers.len() + self.waits.leases.len() + self.waits.blocked.len() + recent
    }

    pub(super) fn check_invariants(&self, machine: &StateMachine) -> Checked {
        self.waits.watchers.check_invariants(machine)?;
        self.waits.leases.check_invariants()?;
        self.waits.blocked.check_invariants()?;
        self.recent.iter().try_for_each(RecentChanges::check_invariants)
    }
}

/// The requests that wait in a leader's memory. `cancel` and `close` name every field, so a new one can't be left out.
#[derive(Debug, Default)]
pub(super) struct WaitingRequests {
    /// Writes that wait for caches to confirm invalidations, each with its size.
    pub(super) writes: Vec<(ClientWrite, usize)>,
    pub(super) round: Option<ReadRound>,
    /// Reads that wait for the next round.
    pub(super) reads: VecDeque<PendingRead>,
    /// Reads that wait for a transaction, each with the time until which it does.
    pub(super) locked_reads: VecDeque<(Timestamp, PendingRead)>,
    pub(super) watchers: KeyWatchers,
    /// Waits for a change of any key with a prefix, or of any key.
    pub(super) change_waits: Vec<ChangeWait>,
    pub(super) leases: LeaseTable,
    pub(super) prefix_leases: PrefixLeases,
    pub(super) blocked: BlockedClients,
}

impl WaitingRequests {
    /// Number of waits for a change.
    pub(super) fn watcher_count(&self) -> usize {
        self.watchers.len() + self.change_waits.len()
    }

    /// Forgets a wait. A write or a query can't be cancelled.
    pub(super) fn cancel(&mut self, request: u64) {
        let Self {
            writes: _,
            prefix_leases: _,
            round,
            reads,
            locked_reads,
            watchers,
            change_waits,
            leases,
            blocked,
        } = self;
        for reads in round.iter_mut().map(|round| &mut round.reads).chain([reads]) {
            reads.retain(|read| read.request != request);
        }
        locked_reads.retain(|(_, read)| read.request != request);
        watchers.cancel(request);
        change_waits.retain(|wait| wait.request != request);
        leases.cancel(request);
        blocked.cancel(request);
    }

    /// Forgets all requests. Returns their ids.
    pub(super) fn close(&mut self) -> impl Iterator<Item = u64> {
        let Self {
            writes,
            round,
            reads,
            locked_reads,
            watchers,
            change_waits,
            leases,
            prefix_leases,
            blocked,
        } = self;
        let reads = round.take().into_iter().flat_map(|round| round.reads).chain(reads.drain(..));
        let reads = reads.chain(locked_reads.drain(..).map(|(_, read)| read)).map(|read| read.request);
        let watchers = watchers.close().chain(change_waits.drain(..).map(|wait| wait.request));
        let writes = writes.drain(..).map(|(write, _)| write.request);
        writes
            .chain(reads)
            .chain(watchers)
            .chain(leases.close())
            .chain(prefix_leases.close())
            .chain(blocked.close())
    }
}

impl Group {
    pub(super) fn followers(&self) -> &Followers {
        self.lead.as_ref().map_or(Followers::NONE, |lead| &lead.followers)
    }

    pub(super) fn lead_tick(&mut self, cx: &mut GroupContext) {
        let now = cx.now;
        self.follow_role(cx);
        if let Some(lead) = &mut self.lead {
            lead.waits.retry_round(&mut self.raw, cx);
            lead.waits.refuse_locked_reads(cx);
        }
        self.serve_leases(cx);
        self.serve_prefix_leases(cx);
        if let Some(lead) = &mut self.lead {
            lead.waits.blocked.end_reservations(&self.machine, cx);
        }
        self.keep_generation_start(cx);
        self.propose_advance(cx);
        self.forget_tokens(cx);
        self.log_running_time(MAX_UNLOGGED, cx);
        self.note_epoch(cx);
        let joint = !self.replicas.voting().outgoing.is_empty();
        let pending_conf = self.raw.raft.has_pending_conf();
        if self
            .lead
            .as_ref()
            .is_some_and(|lead| lead.lease.transfer_until().is_some_and(|until| now >= until))
        {
            self.cancel_transfer();
        }
        self.offer_leadership(cx);
        let Some(lead) = &mut self.lead else { return };
        lead.followers.watch_catching_up(&self.raw, &self.replicas, cx);
        lead.followers.throttle_backlogs(&mut self.raw, &self.snapshots);
        lead.joint_since = joint.then(|| lead.joint_since.unwrap_or(now));
        let stuck = lead.joint_since.is_some_and(|since| now.since(since) > JOINT_STUCK_AFTER);
        lead.retired.retain(|_, (_, until)| now < *until);
        for (id, (node, _)) in &lead.retired {
            self.replicas.send(*node, *id, Body::Retired, cx);
        }
        if stuck && !pending_conf {
            // Raft normally leaves a joint configuration by itself, but not after every change of leaders.
            lead.joint_since = Some(now);
            let _ = self.raw.propose_conf_change(Vec::new(), convert::conf_change(&[]));
        }
    }

    /// The state machine's time advances only with log entries: when something is due, the leader proposes one.
    fn propose_advance(&mut self, cx: &mut GroupContext) {
        let due = self.machine.next_due();
        let stamp = self.stamp(cx);
        if due.is_some() && due <= stamp {
            self.advance(cx);
        }
    }

    /// Nobody can delete the fencing tokens of deleted keys, so the leader does if they help to fill a node.
    fn forget_tokens(&mut self, cx: &mut GroupContext) {
        let is_short = cx.memory.is_nearly_full() || self.followers().lacks_memory(&self.replicas, cx);
        if is_short
            && self.machine.level().forgets_tokens()
            && let Some(operation) = self.machine.forgetting_tokens(cx.memory.share_of_tokens())
        {
            self.propose_alone(operation, cx);
        }
    }

    /// Logs the partition's time, unless that is under way.
    pub(super) fn advance(&mut self, cx: &mut GroupContext) {
        self.propose_alone(Operation::Advance, cx);
    }

    /// Proposes one of the leader's own operations, unless another one is under way.
    fn propose_alone(&mut self, operation: Operation, cx: &mut GroupContext) {
        let transferring = self.raw.raft.lead_transferee.is_some();
        if self.lead.as_ref().is_some_and(|lead| !lead.advancing && !transferring)
            && self.enqueue(None, None, operation, cx).is_ok()
            && let Some(lead) = &mut self.lead
        {
            lead.advancing = true;
        }
    }
}
