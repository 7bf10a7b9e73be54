//! One replica of one group: the Raft core, the state machine, and the rules around them.
//!
//! **Rule.** Inputs only change the state of the replica; its *turn* (`turn`) lets the core write, send and apply, in
//! that order. Every other rule has its own module, together with its constants:
//!
//! - `proposals`: adds commands to the log, applies them, and answers the proposers;
//! - `clock`: carries the partition's time from one leader to the next;
//! - `dates`: counts for keys the time without a leader, by wall clocks;
//! - `numbers`: keeps versions and fencing tokens comparable across partitions;
//! - `reads`: decides when the state is recent enough to be read;
//! - `readers`: lets backups read the log;
//! - `recent`: which keys changed, for those who watch a prefix;
//! - `changes`: configuration changes, leadership transfers, removed replicas;
//! - `elections`: votes and campaigns;
//! - `transfers`: sends and receives snapshots for replicas that lag too far;
//! - `backlog`: sends replicas the entries that they lack, once and a part at a time;
//! - `saving`: snapshots on the disk;
//! - `split`: splits the partition, and founds its child;
//! - `messages`: checks the messages of other replicas;
//! - `disk_full`: leadership and proposals while disks are full;
//! - `recovery`: restores a replica after a restart, and recovers a group that lost its majority;
//! - `lead`: the state of a leader; `status`: the status for callers.

mod backlog;
mod changes;
mod clock;
mod contention;
mod dates;
mod disk_full;
mod elections;
mod lead;
mod messages;
mod numbers;
mod proposals;
mod readers;
mod reads;
mod recent;
mod recovery;
mod saving;
mod split;
mod status;
mod takers;
mod transfers;
mod turn;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft::{RawNode, StateRole};

use super::config::{Roster, Voting};
use super::durable::HardState;
use super::log::{self, Log};
use super::shared::Shared;
use super::snapshot::{Arrived, Incoming, Outgoing};
use super::{DriverConfig, Outcome, Refusal};
use crate::id::{NodeId, PartitionId, ReplicaId};
use crate::level::Level;
use crate::state_machine::StateMachine;
use crate::time::Timestamp;
#[cfg(test)]
pub(crate) use contention::Turns;
pub(super) use dates::Reading;
pub(super) use disk_full::Full;
use lead::Lead;
use proposals::{MAX_UNCOMMITTED_BYTES, Pending};
pub(super) use recovery::{Damaged, Survivor, date};
#[cfg(test)]
pub(crate) use takers::Takers;
use turn::Unpersisted;

/// Bytes of entries in one message; a single longer entry is still sent.
const MAX_APPEND_BYTES: u64 = 1024 * 1024;
/// Appends sent to one follower without waiting for its responses.
const MAX_INFLIGHT_APPENDS: usize = 256;

/// One replica of one group.
pub(super) struct Group {
    partition: PartitionId,
    id: ReplicaId,
    raw: RawNode<Log>,
    machine: StateMachine,
    roster: Roster,
    voting: Voting,
    initialised: bool,
    /// Nodes of replicas that the roster does not have: learned from their messages.
    hints: BTreeMap<ReplicaId, NodeId>,
    /// Until then this replica supports no other leader.
    vote_guard_until: Timestamp,
    heard_at: Timestamp,
    inquired_at: Timestamp,
    quorum_linked: bool,
    /// The driver's tick at which this group was last handled.
    ticked: usize,
    election_ticks: usize,
    seen: (u64, StateRole),
    announced: Option<NodeId>,
    campaign_at: Option<Timestamp>,
    campaigns: u32,
    lead: Option<Lead>,
    /// The partition's time, as far as leaders have told it.
    told: clock::Told,
    batch: Vec<(Option<u64>, Bytes)>,
    batch_bytes: usize,
    pending: VecDeque<Pending>,
    pending_until: Option<Timestamp>,
    outgoing: BTreeMap<ReplicaId, Outgoing>,
    incoming: Option<Incoming>,
    finished_transfer: Option<u64>,
    arrived: Option<Arrived>,
    /// The snapshot of this replica's own state that is being saved.
    saving: Option<u64>,
    /// Messages that wait for the disk, in the order of their batches.
    unpersisted: VecDeque<Unpersisted>,
    /// Term, vote and commit as last written.
    kept: HardState,
    /// The batch in which the term or vote was last written.
    term_batch: u64,
    /// The first entry of the log that this program cannot read, if it has found one.
    unreadable: Option<u64>,
    /// All entries up to this one can be read.
    readable: u64,
    /// The replica must be deleted, usually because the group has removed it.
    doomed: bool,
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group")
            .field("partition", &self.partition)
            .field("id", &self.id)
            .field("role", &self.raw.raft.state)
            .field("term", &self.raw.raft.term)
            .finish_non_exhaustive()
    }
}

/// An error of the Raft core's constructor would be a bug in this module.
type GroupResult = Result<Group, raft::Error>;

impl Group {
    /// The first replica of a new group: its only voter, which leads at once.
    pub(super) fn first(partition: PartitionId, level: Level, shared: &mut Shared) -> GroupResult {
        let roster = Roster {
            replicas: BTreeMap::from([(ReplicaId(1), shared.me)]),
            last_replica: 1,
            config: log::FIRST.0,
        };
        let voting = Voting { voters: vec![1], ..Voting::default() };
        let log = Log::first(&voting);
        let mut group = Self::make(partition, ReplicaId(1), log, roster, voting, shared)?;
        group.machine = StateMachine::at(level);
        group.begin_alone(shared)?;
        Ok(group)
    }

    /// Persists the initial state of a group's only voter, and makes it the leader.
    fn begin_alone(&mut self, shared: &mut Shared) -> Result<(), raft::Error> {
        self.initialised = true;
        self.relink(shared);
        self.persist_snapshot(false, shared);
        self.raw.campaign()
    }

    /// A replica without data, created because a leader sent a message to it.
    pub(super) fn blank(partition: PartitionId, id: ReplicaId, shared: &mut Shared) -> GroupResult {
        Self::make(partition, id, Log::empty(), Roster::default(), Voting::default(), shared)
    }

    fn make(
        partition: PartitionId,
        id: ReplicaId,
        log: Log,
        roster: Roster,
        voting: Voting,
        shared: &mut Shared,
    ) -> GroupResult {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&core_config(id, &log, &shared.config), log, &logger)?;
        let seen = (raw.raft.term, raw.raft.state);
        let mut group = Self {
            partition,
            id,
            raw,
            machine: StateMachine::default(),
            roster,
            voting,
            initialised: false,
            hints: BTreeMap::new(),
            vote_guard_until: Timestamp::ZERO,
            heard_at: shared.now,
            inquired_at: shared.now,
            quorum_linked: false,
            ticked: 0,
            election_ticks: 0,
            seen,
            announced: None,
            campaign_at: None,
            campaigns: 0,
            lead: None,
            told: clock::Told::default(),
            batch: Vec::new(),
            batch_bytes: 0,
            pending: VecDeque::new(),
            pending_until: None,
            outgoing: BTreeMap::new(),
            incoming: None,
            finished_transfer: None,
            arrived: None,
            saving: None,
            unpersisted: VecDeque::new(),
            kept: HardState::default(),
            term_batch: 0,
            unreadable: None,
            readable: 0,
            doomed: false,
        };
        group.draw_election_timeout(shared);
        Ok(group)
    }

    pub(super) fn id(&self) -> ReplicaId {
        self.id
    }

    pub(super) fn is_doomed(&self) -> bool {
        self.doomed
    }

    pub(super) fn machine(&self) -> Option<&StateMachine> {
        (self.initialised && !self.is_halted()).then_some(&self.machine)
    }

    pub(super) fn has_removed(&self, id: ReplicaId) -> bool {
        self.initialised && self.roster.has_removed(id)
    }

    pub(super) fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    #[cfg(any(test, feature = "sim"))]
    pub(super) fn term(&self) -> u64 {
        self.raw.raft.term
    }

    fn node_of(&self, id: ReplicaId) -> Option<NodeId> {
        self.roster.replicas.get(&id).or_else(|| self.hints.get(&id)).copied()
    }

    /// Whether the link to the node of another replica is up; false for this one.
    fn is_linked(&self, id: ReplicaId, shared: &Shared) -> bool {
        self.node_of(id).is_some_and(|node| shared.linked.contains(&node))
    }

    /// The leader, if it is known and linked.
    pub(super) fn leader(&self, shared: &Shared) -> Option<NodeId> {
        let node = self.node_of(ReplicaId(self.raw.raft.leader_id))?;
        (node == shared.me || shared.linked.contains(&node)).then_some(node)
    }

    fn applied(&self) -> u64 {
        self.raw.store().applied().0
    }

    fn last_index(&self) -> u64 {
        self.raw.raft.raft_log.last_index()
    }

    /// Closes the replica: answers everything that is still open.
    pub(super) fn close(&mut self, shared: &mut Shared) {
        self.refuse_reads(Refusal::NoReplica, shared);
        for (tag, _) in std::mem::take(&mut self.batch) {
            if let Some(tag) = tag {
                shared.refuse(tag, Refusal::NoReplica);
            }
        }
        for pending in std::mem::take(&mut self.pending) {
            if let Some(tag) = pending.tag {
                shared.outcome(tag, Outcome::Unknown);
            }
        }
        for outgoing in std::mem::take(&mut self.outgoing).into_values() {
            shared.outgoing.end(outgoing.bytes());
        }
        self.drop_incoming(shared);
        self.discard_saving(shared);
        self.lead = None;
    }
}

/// The Raft core's settings for a replica. The driver replaces the core's clock and random numbers: see `elections`.
fn core_config(id: ReplicaId, log: &Log, config: &DriverConfig) -> raft::Config {
    let (election_min, election_max) = elections::election_bounds(config);
    raft::Config {
        id: id.0,
        election_tick: election_min,
        min_election_tick: election_min,
        max_election_tick: election_max,
        // The driver sends all heartbeats at once, so that the groups share a frame.
        heartbeat_tick: election_min - 1,
        // Followers learn of a higher commit index with the next entries, or at the next tick: see `turn`.
        skip_bcast_commit: true,
        applied: log.applied().0,
        max_size_per_msg: MAX_APPEND_BYTES,
        max_inflight_msgs: MAX_INFLIGHT_APPENDS,
        check_quorum: true,
        pre_vote: true,
        read_only_option: raft::ReadOnlyOption::Safe,
        max_uncommitted_size: MAX_UNCOMMITTED_BYTES as u64 * 2,
        ..raft::Config::default()
    }
}
