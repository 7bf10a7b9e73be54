//! The leader's state, and what a leader does at each tick.
//!
//! **Rule.** All of it is dropped with the leadership, so that a leader never relies on knowledge from an earlier term.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::contention::{Turns, begin_turns};
use super::dates::Dates;
use super::disk_full::FollowerDisk;
use super::readers::Readers;
use super::reads::{Read, Round};
use super::recent::{ChangeWait, Recent};
use super::split::Splitting;
use super::takers::Takers;
use super::transfers::CatchingUp;
use super::{Group, Shared};
use crate::id::{NodeId, ReplicaId};
use crate::replication::convert;
use crate::replication::message::Body;
use crate::state_machine::{Operation, PartitionTime, Watch};
use crate::time::Timestamp;

/// If a joint configuration lasts longer than this, the driver proposes to leave it.
const JOINT_STUCK_AFTER: Duration = Duration::from_secs(2);

/// The state of a replica while it leads.
#[derive(Debug)]
pub(super) struct Lead {
    pub(super) term: u64,
    pub(super) since: Timestamp,
    /// The partition's time when this replica took over, the time counted since, and the end of the counted time.
    pub(super) base: PartitionTime,
    pub(super) elapsed: Duration,
    pub(super) counted: Timestamp,
    pub(super) stamp: PartitionTime,
    pub(super) dates: Dates,
    pub(super) lease_until: Timestamp,
    /// A transfer was started in this term: its order to campaign may still be on its way, and votes in a transfer
    /// override vote guards. So this leader serves no more lease reads.
    pub(super) transferred: bool,
    pub(super) transfer_until: Option<Timestamp>,
    pub(super) round: Option<Round>,
    pub(super) waiting: VecDeque<Read>,
    /// Waits by the key or lock that they watch.
    pub(super) watchers: BTreeMap<Vec<u8>, Vec<(u64, Watch)>>,
    /// Waits for a change of any key with a prefix, or of any key.
    pub(super) change_waits: Vec<ChangeWait>,
    // Invariant: watcher_count == sum over watchers of waits.len() + change_waits.len().
    pub(super) watcher_count: usize,
    /// Reads that wait for a transaction, each with the time until which it does.
    pub(super) blocked: VecDeque<(Timestamp, Read)>,
    /// Keys that refused a plain write because of a transaction, each with the time until which it has priority.
    pub(super) wanted: BTreeMap<Vec<u8>, Timestamp>,
    pub(super) turns: Turns,
    pub(super) takers: Takers,
    /// `None`: nobody watches a prefix, or listens to events.
    pub(super) recent: Option<Recent>,
    pub(super) readers: Readers,
    pub(super) splitting: Splitting,
    pub(super) advancing: bool,
    /// The commit index when followers were last told.
    pub(super) told: u64,
    /// The part of it that all linked followers had: a follower cannot commit more than its log has.
    pub(super) told_to_all: u64,
    pub(super) joint_since: Option<Timestamp>,
    pub(super) retired: BTreeMap<ReplicaId, (NodeId, Timestamp)>,
    /// Replicas whose nodes report that they have lost persisted data.
    pub(super) lost: BTreeSet<ReplicaId>,
    /// When each follower last responded.
    pub(super) heard: BTreeMap<ReplicaId, Timestamp>,
    /// The disk status in each follower's last heartbeat response.
    pub(super) disks: BTreeMap<ReplicaId, FollowerDisk>,
    /// Followers whose last response reported full memory.
    pub(super) memory_full: BTreeSet<ReplicaId>,
    /// Replicas that have received a snapshot and lack the entries after it.
    pub(super) catching_up: BTreeMap<ReplicaId, CatchingUp>,
    /// Replicas that get these entries a part at a time, with the fewest that each has lacked: see `backlog`.
    pub(super) paced: BTreeMap<ReplicaId, u64>,
    /// Replicas whose nodes can never hold the state, each with the time when its node last reported that.
    pub(super) too_large_for: BTreeMap<ReplicaId, Timestamp>,
    /// Replicas that were offered the leadership in this round, because this node's disk is full.
    pub(super) offered: BTreeSet<ReplicaId>,
    /// When the next round starts.
    pub(super) next_offers_at: Timestamp,
}

impl Lead {
    pub(super) fn new(term: u64, now: Timestamp, time: PartitionTime) -> Self {
        Self {
            term,
            since: now,
            base: time,
            elapsed: Duration::ZERO,
            counted: now,
            stamp: time,
            dates: Dates::default(),
            lease_until: Timestamp::ZERO,
            transferred: false,
            transfer_until: None,
            round: None,
            waiting: VecDeque::new(),
            watchers: BTreeMap::new(),
            change_waits: Vec::new(),
            watcher_count: 0,
            blocked: VecDeque::new(),
            wanted: BTreeMap::new(),
            turns: Turns::default(),
            takers: Takers::default(),
            recent: None,
            readers: Readers::new(),
            splitting: Splitting::default(),
            advancing: false,
            told: 0,
            told_to_all: 0,
            joint_since: None,
            retired: BTreeMap::new(),
            lost: BTreeSet::new(),
            heard: BTreeMap::new(),
            disks: BTreeMap::new(),
            memory_full: BTreeSet::new(),
            catching_up: BTreeMap::new(),
            paced: BTreeMap::new(),
            too_large_for: BTreeMap::new(),
            offered: BTreeSet::new(),
            next_offers_at: now,
        }
    }
}

impl Group {
    pub(super) fn lead_tick(&mut self, shared: &mut Shared) {
        let now = shared.now;
        self.observe(shared);
        self.retry_round(shared);
        self.refuse_blocked(shared);
        self.propose_held(None, shared);
        if let Some(lead) = &mut self.lead {
            begin_turns(lead.turns.expire(now), shared);
        }
        self.end_promises(shared);
        self.propose_advance(shared);
        self.keep_date(shared);
        let joint = !self.voting.outgoing.is_empty();
        let pending_conf = self.raw.raft.has_pending_conf();
        if self.lead.as_ref().is_some_and(|lead| lead.transfer_until.is_some_and(|until| now >= until)) {
            self.cancel_transfer();
        }
        self.offer_leadership(shared);
        self.watch_catching_up(shared);
        self.pace_backlogs();
        let Some(lead) = &mut self.lead else {
            return;
        };
        lead.joint_since = joint.then(|| lead.joint_since.unwrap_or(now));
        let stuck = lead.joint_since.is_some_and(|since| now.since(since) > JOINT_STUCK_AFTER);
        lead.retired.retain(|_, (_, until)| now < *until);
        for (id, (node, _)) in &lead.retired {
            shared.send(*node, Self::message(self.partition, self.id, *id, Body::Retired));
        }
        if stuck && !pending_conf {
            // The core normally leaves a joint configuration by itself, but not after every change of leaders.
            lead.joint_since = Some(now);
            let _ = self.raw.propose_conf_change(Vec::new(), convert::conf_change(&[]));
        }
    }

    /// The state machine's time advances only with log entries: when something is due, the leader proposes one.
    fn propose_advance(&mut self, shared: &mut Shared) {
        let due = self.machine.next_due();
        let stamp = self.stamp(shared);
        if due.is_some() && due <= stamp {
            self.advance(shared);
        }
    }

    /// Logs the partition's time, unless that is under way.
    pub(super) fn advance(&mut self, shared: &mut Shared) {
        let transferring = self.raw.raft.lead_transferee.is_some();
        if self.lead.as_ref().is_some_and(|lead| !lead.advancing && !transferring)
            && self.enqueue(None, None, Operation::Advance, shared).is_ok()
            && let Some(lead) = &mut self.lead
        {
            lead.advancing = true;
        }
    }
}
