//! One replica of one group: Raft, the state machine, and the rules around them.
//!
//! **Rule.** Inputs only change the state of the replica; its *pass* (`pass`) lets Raft write, send and apply, in
//! that order. Every other rule has its own module, together with its constants:
//!
//! - `proposals`: adds commands to the log, applies them, and responds to the proposers;
//! - `clock`: carries the partition's time from one leader to the next;
//! - `dates`: lets keys expire during the time without a leader, by wall clocks;
//! - `numbers`: keeps versions and fencing tokens comparable across partitions;
//! - `commit_notices`: tells followers what is committed;
//! - `committed`: entries that wait until the node has time for them;
//! - `reads`: decides when the state is recent enough to be read; `leader_lease`: for how long the leader needn't ask a
//!   quorum;
//! - `watchers`: clients that wait for a change of one key or lock;
//! - `recent`: which keys changed, for clients that watch a prefix;
//! - `leases`: key leases, which hold back writes to the keys that a client reads or changes;
//! - `cache_leases`: holds back writes to the keys that a cache serves;
//! - `prefix_leases`: holds back writes to the keys of a listing; `lease_turns`: how listings share the time for that;
//! - `blocked_clients`: clients that wait for the elements of a collection;
//! - `log_readers`: lets backups read the log;
//! - `replicas`: the voters and learners, and their nodes;
//! - `changes`: configuration changes, leadership transfers, removed replicas;
//! - `elections`: votes and campaigns; `contact`: what a replica does that hears no leader;
//! - `transfers`: sends and receives snapshots for replicas that lag too far;
//! - `backlog`: sends replicas the entries that they lack, once and a part at a time;
//! - `persistence`: writes to the disk, and the messages that wait for them;
//! - `split`: splits the partition, and creates its child;
//! - `messages`: checks the messages of other replicas;
//! - `disk_full`, `offers`, `deletions`: leadership and proposals while disks are full;
//! - `recovery`: restores a replica after a restart, and recovers a group that lost its majority;
//! - `leader`: the state of a leader; `status`: the status for callers; `invariants`: checks all parts.

mod backlog;
mod blocked_clients;
mod cache_leases;
mod changes;
mod clock;
mod commit_notices;
mod committed;
mod contact;
mod dates;
mod deletions;
mod disk_full;
mod elections;
mod followers;
mod invariants;
mod leader;
mod leader_lease;
mod lease_turns;
mod lease_wait;
mod leases;
mod log_readers;
mod messages;
mod numbers;
mod offers;
mod pass;
mod persistence;
mod prefix_leases;
mod proposals;
mod reads;
mod recent;
mod recovery;
mod replicas;
mod split;
mod status;
mod transfers;
mod watchers;

use std::collections::BTreeMap;

use raft::{RawNode, StateRole};

use super::config::{Roster, VoterConfig};
use super::context::GroupContext;
use super::log::{self, ReplicaLog};
use super::{MultiRaftConfig, Refusal};
use crate::durable::HardState;
pub use blocked_clients::BlockedClients;
use committed::CommittedEntries;
use contact::LeaderContact;
pub(super) use dates::WallClock;
pub(super) use disk_full::FullDisk;
use elections::ElectionState;
use invariants::CheckSchedule;
use leader::LeaderState;
pub use leases::{ClientWrite, LeaseTable, TableFull};
use persistence::Persistence;
use proposals::{MAX_UNCOMMITTED_BYTES, Proposals, Readability};
pub(super) use recovery::{DamagedReplica, Survivor, clock_floor};
use replicas::Replicas;
use roundtable_core::id::{NodeId, PartitionId, ReplicaId, Version};
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_state_machine::StateMachine;
use transfers::SnapshotTransfers;

/// Bytes of entries in one message; a single longer entry is still sent.
const MAX_APPEND_BYTES: u64 = 1024 * 1024;
/// Appends sent to one follower without waiting for its responses.
const MAX_INFLIGHT_APPENDS: usize = 256;

type RawRaft = RawNode<ReplicaLog>;

/// One replica of one group.
pub(super) struct Group {
    partition: PartitionId,
    id: ReplicaId,
    // Invariant: applied <= committed <= last.
    raw: RawRaft,
    machine: StateMachine,
    replicas: Replicas,
    /// Whether the replica has a state: its leader sends the first one as a snapshot.
    // Invariant: initialised == replicas.are_known().
    initialised: bool,
    contact: LeaderContact,
    /// The driver's tick at which this group was last handled.
    ticked: usize,
    /// Raft's term and role at the last [`Group::follow_role`].
    seen: (u64, StateRole),
    election: ElectionState,
    lead: Option<LeaderState>,
    /// The partition's time, as far as leaders have reported it.
    reported_time: clock::ReportedTime,
    proposals: Proposals,
    committed: CommittedEntries,
    readability: Readability,
    snapshots: SnapshotTransfers,
    persistence: Persistence,
    checks: CheckSchedule,
    /// The driver must delete the replica, usually because the group has removed it.
    must_delete: bool,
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

/// An error of Raft's constructor would be a bug in this module.
type GroupResult = Result<Group, raft::Error>;

impl Group {
    /// The first replica of a new group: its only voter, which leads at once.
    pub(super) fn first(partition: PartitionId, level: Level, cx: &mut GroupContext) -> GroupResult {
        let roster = Roster {
            replicas: BTreeMap::from([(ReplicaId(1), cx.me)]),
            last_replica: 1,
            config: log::FIRST.0,
        };
        let voting = VoterConfig { voters: vec![1], ..VoterConfig::default() };
        let log = ReplicaLog::first(&voting);
        let mut group = Self::make(partition, ReplicaId(1), log, roster, voting, cx)?;
        group.machine = StateMachine::at(level);
        // Nothing tells a swarm in memory whether it had an earlier life.
        if !cx.config.durable && !planted(Mutation::MemoryCountsAnew) {
            group.machine.begin_generation(Version(cx.clock_floor), None);
        }
        group.begin_alone(cx)?;
        Ok(group)
    }

    /// Persists the initial state of a group's only voter, and makes it the leader.
    fn begin_alone(&mut self, cx: &mut GroupContext) -> Result<(), raft::Error> {
        self.initialised = true;
        self.replicas.relink(cx);
        self.persistence.persist_snapshot(false, &self.raw, &self.replicas, &self.machine, cx);
        self.raw.campaign()
    }

    /// A replica without data, created because a leader sent a message to it.
    pub(super) fn blank(partition: PartitionId, id: ReplicaId, cx: &mut GroupContext) -> GroupResult {
        Self::make(partition, id, ReplicaLog::empty(), Roster::default(), VoterConfig::default(), cx)
    }

    fn make(
        partition: PartitionId,
        id: ReplicaId,
        log: ReplicaLog,
        roster: Roster,
        voting: VoterConfig,
        cx: &mut GroupContext,
    ) -> GroupResult {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&raft_config(id, &log, &cx.config), log, &logger)?;
        let seen = (raw.raft.term, raw.raft.state);
        let mut group = Self {
            partition,
            id,
            raw,
            machine: StateMachine::default(),
            replicas: Replicas::new(partition, id, roster, voting),
            initialised: false,
            contact: LeaderContact::new(cx.now),
            ticked: 0,
            seen,
            election: ElectionState::default(),
            lead: None,
            reported_time: clock::ReportedTime::default(),
            proposals: Proposals::default(),
            committed: CommittedEntries::default(),
            readability: Readability::default(),
            snapshots: SnapshotTransfers::default(),
            persistence: Persistence::new(partition, id, HardState::default()),
            checks: CheckSchedule::default(),
            must_delete: false,
        };
        group.election.draw_timeout(cx);
        Ok(group)
    }

    pub(super) fn id(&self) -> ReplicaId {
        self.id
    }

    pub(super) fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    pub(super) fn must_delete(&self) -> bool {
        self.must_delete
    }

    pub(super) fn machine(&self) -> Option<&StateMachine> {
        (self.initialised && !self.readability.is_halted(&self.raw)).then_some(&self.machine)
    }

    pub(super) fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    #[cfg(any(test, feature = "testing"))]
    pub(super) fn term(&self) -> u64 {
        self.raw.raft.term
    }

    /// The leader, if it is known and linked.
    pub(super) fn leader(&self, cx: &GroupContext) -> Option<NodeId> {
        self.replicas.leader(&self.raw, cx)
    }

    fn applied(&self) -> u64 {
        self.raw.store().applied().0
    }

    fn last_index(&self) -> u64 {
        self.raw.raft.raft_log.last_index()
    }

    /// Closes the replica: answers everything that is still open.
    pub(super) fn close(&mut self, cx: &mut GroupContext) {
        self.refuse_waiting(Refusal::NoReplica, cx);
        self.proposals.close(cx);
        self.snapshots.close(cx);
        self.persistence.discard_saving(cx);
        self.lead = None;
    }
}

/// Raft's settings for a replica. The driver replaces Raft's clock and random numbers: see `elections`.
fn raft_config(id: ReplicaId, log: &ReplicaLog, config: &MultiRaftConfig) -> raft::Config {
    let (election_min, election_max) = elections::election_bounds(config);
    raft::Config {
        id: id.0,
        election_tick: election_min,
        min_election_tick: election_min,
        max_election_tick: election_max,
        // The driver sends all heartbeats at once, so that the groups share a frame.
        heartbeat_tick: election_min - 1,
        // Followers learn of a higher commit index with the next entries, or at the next tick: see `commit_notices`.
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
