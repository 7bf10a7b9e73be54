//! The driver: all groups of a node. An input only marks its group. A *pass* then handles each marked group once.

mod cache_renewals;
pub(super) mod copies;
mod growth;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::StdRng;

use super::context::GroupContext;
use super::durable::{Stored, Write};
use super::group::{DamagedReplica, FullDisk, Group, Survivor, WallClock, clock_floor};
use super::partitions::{PartitionMap, PartitionSet};
use super::{
    Change, ChangeError, GroupStatus, InvalidMessage, MemoryUse, MultiRaftConfig, NO_HOLDER, Output,
    RecoverError, Refusal, SliceConfig,
};
use roundtable_core::id::{NodeId, PartitionId, ReplicaId, Version};
use roundtable_core::invariant::{CheckBudget, Checked, ENTRY_BYTES, ensure};
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_ring::{Division, Span};
use roundtable_state_machine::{MemoryParts, Operation, Origin, Query, QueryResult, StateMachine, Watch};
use roundtable_wire::raft::Quorum;
use roundtable_wire::raft::{Body, FRAME_BYTES, GroupMessage, RaftKind};

/// Interval at which a damaged replica asks whether its group has removed it.
const INQUIRE_DAMAGED: Duration = Duration::from_secs(5);
/// Interval at which the commit indexes are saved that no later entry has taken to the disk.
const SAVE_COMMITS: Duration = Duration::from_secs(5);
/// Bytes of snapshots that replace larger ones at one heartbeat: they share the disk with the log. Each counts as an eighth of
/// this or more, for its sync.
const SHRUNK_BYTES_PER_BEAT: usize = 1024 * 1024;

/// All Raft groups of a node, without I/O, clock or hidden randomness. Comments and fields call it the *driver*.
///
/// Call any of the inputs, then [`MultiRaft::poll_output`] until it returns `None`; call
/// [`MultiRaft::handle_deadline`] when [`MultiRaft::next_deadline`] has come.
#[derive(Debug)]
pub struct MultiRaft {
    cx: GroupContext,
    groups: PartitionMap<Group>,
    /// Per partition, the highest id of a replica that was on this node and was deleted: late messages must not create
    /// it again.
    destroyed: VecMap<PartitionId, ReplicaId>,
    /// Replicas that lost data on the disk. They take no part in their groups; their leaders are told, and replace
    /// them. What is left of them is kept for [`MultiRaft::recover`].
    damaged: VecMap<PartitionId, DamagedReplica>,
    /// Children that wait until their first state is on the disk.
    founding: BTreeMap<PartitionId, Group>,
    /// The depth that all partitions have reached, and partitions that have had a leader.
    reached: u8,
    had_leader: PartitionSet,
    /// When to go on with splits.
    split_at: Timestamp,
    /// When to call [`MultiRaft::save_commits`] next.
    save_commits_at: Timestamp,
    /// Groups that this pass must handle.
    touched: PartitionSet,
    /// Groups with work at the next tick; the others are handled with each heartbeat.
    ticking: PartitionSet,
    next_tick: Timestamp,
    ticks: usize,
    /// See [`MultiRaft::take_beat`].
    beat_due: Option<Timestamp>,
    /// Groups that had a pass since [`MultiRaft::check_invariants`].
    unchecked: PartitionSet,
    check_budget: CheckBudget,
}

impl MultiRaft {
    /// The driver of node `me`, without any groups.
    pub fn new(me: NodeId, config: MultiRaftConfig, rng: StdRng, now: Timestamp) -> Self {
        let next_tick = now + config.tick;
        Self {
            cx: GroupContext::new(me, config, rng, now),
            founding: BTreeMap::new(),
            reached: 0,
            had_leader: PartitionSet::default(),
            split_at: Timestamp::NEVER,
            save_commits_at: now + SAVE_COMMITS,
            groups: PartitionMap::default(),
            destroyed: VecMap::new(),
            damaged: VecMap::new(),
            touched: PartitionSet::default(),
            ticking: PartitionSet::default(),
            next_tick,
            ticks: 0,
            beat_due: None,
            unchecked: PartitionSet::default(),
            check_budget: CheckBudget::default(),
        }
    }

    /// Creates all groups: this node becomes the only voter of each and leads it at once.
    ///
    /// # Panics
    /// Never: Raft accepts the configuration of a first replica.
    pub fn create(&mut self, partitions: u32, now: Timestamp) {
        self.create_at(Level::ONE, partitions, now);
    }

    /// [`MultiRaft::create`] for a swarm of this level.
    ///
    /// # Panics
    /// Never: Raft accepts the configuration of a first replica.
    pub fn create_at(&mut self, level: Level, partitions: u32, now: Timestamp) {
        self.advance_to(now);
        self.join(partitions);
        for partition in (0..partitions).map(PartitionId) {
            let group = Group::first(partition, level, &mut self.cx)
                .expect("the configuration of a first replica is valid");
            self.groups.insert(partition, group);
            self.touched.insert(partition);
        }
    }

    /// Joins a swarm that began with this number of partitions: replicas are created when their leaders send messages to
    /// them.
    pub fn join(&mut self, partitions: u32) {
        self.cx.division = Division::of(partitions, 0);
    }

    /// Restores the replicas that this node had before it restarted. Damaged replicas take no part; [`MultiRaft::damaged`]
    /// lists them.
    pub fn restore(&mut self, partitions: u32, stored: Stored, now: Timestamp) {
        self.advance_to(now);
        self.join(partitions);
        self.destroyed = stored.destroyed.into_iter().collect();
        // A crash may lose the note of a growth. Whatever shows a split to `span_of` must show that growth, too.
        let gone = self.destroyed.keys().filter_map(|partition| self.cx.division?.newborn(*partition));
        let deepest = gone.map(Span::depth).max().filter(|_| !planted(Mutation::GoneChildrenForgotten));
        self.note_depth(deepest.unwrap_or(0));
        for (partition, replica) in stored.replicas {
            let born = self.cx.division.and_then(|division| division.newborn(partition));
            let Some(born) =
                born.filter(|born| born.depth() == 0 || !planted(Mutation::RestartDropsChildren))
            else {
                continue;
            };
            self.note_depth(born.depth());
            match Group::restored(partition, replica, &mut self.cx) {
                Ok(group) => {
                    self.note_depth(group.machine().map_or(0, StateMachine::depth));
                    self.groups.insert(partition, group);
                    self.touched.insert(partition);
                }
                Err(damaged) => {
                    self.note_depth(damaged.whole_at.unwrap_or(0));
                    self.damaged.insert(partition, *damaged);
                }
            }
        }
        self.found_children();
    }

    /// All batches of [`Output::Persist`] up to this one are on the disk.
    pub fn persisted(&mut self, batch: u64, now: Timestamp) {
        self.advance_to(now);
        for partition in self.cx.awaited(batch) {
            self.with(partition, |group, cx| group.persisted(batch, cx));
        }
    }

    /// The snapshot of an [`Output::Save`] is on the disk.
    pub fn saved(&mut self, id: u64, now: Timestamp) {
        self.advance_to(now);
        if let Some(partition) = self.cx.saving.remove(&id) {
            if let Some(child) = self.founding.remove(&partition) {
                self.begin_child(child);
            }
            self.with(partition, |group, cx| group.saved(id, cx));
        }
    }

    /// Persists the current state of a partition, and again the log entries after it, so that all earlier writes can be
    /// deleted. Does nothing for a damaged replica, which has no newer state.
    pub fn persist_snapshot(&mut self, partition: PartitionId) {
        if let Some(group) = self.groups.get_mut(partition) {
            group.persist_again(&mut self.cx);
        }
    }

    /// [`persist_snapshot`](Self::persist_snapshot) for a disk that may be full: no batch waits for the snapshot.
    pub fn save_snapshot(&mut self, partition: PartitionId) {
        if let Some(group) = self.groups.get_mut(partition) {
            group.save_again(&mut self.cx);
        }
    }

    /// Persists the commit indexes that have risen, in one batch, so that stale reads don't go back at a restart. The driver
    /// does so every few seconds; call it before the node stops.
    pub fn save_commits(&mut self) {
        self.save_commits_at = self.cx.now + SAVE_COMMITS;
        for (_, group) in self.groups.iter_mut() {
            group.save_commit(&mut self.cx);
        }
    }

    /// Sets whether the disk is full. While it is, this node serves reads and refuses proposals other than deletions. It
    /// transfers its leaderships to nodes with free space, if those are a majority.
    pub fn set_full(&mut self, full: bool) {
        let now = self.cx.now;
        self.cx.full_disk = full.then(|| self.cx.full_disk.unwrap_or(FullDisk::since(now)));
        if full {
            for partition in self.led() {
                self.with(partition, Group::offer_leadership);
            }
        }
    }

    /// Sets how many bytes the log can still take while the disk is full. Without this call, it takes no deletions.
    pub fn set_reserve(&mut self, bytes: usize) {
        if let Some(full) = &mut self.cx.full_disk {
            full.set_reserve(bytes);
        }
    }

    /// Sets how much memory the replicas of this node may use. See `memory`.
    pub fn set_memory_limit(&mut self, bytes: usize) {
        self.cx.update_memory(|memory| memory.set_limit(bytes));
    }

    /// Sets how many bytes of replicas the node's container can hold.
    pub fn set_container_limit(&mut self, bytes: usize) {
        self.cx.memory.container_limit = bytes;
    }

    /// Sets how long work is cut into slices.
    pub fn set_slice_config(&mut self, slice_config: SliceConfig) {
        self.cx.slicer.config = slice_config;
    }

    /// Sets whether another member has a higher weight than this node.
    pub fn set_light(&mut self, is_light: bool) {
        self.cx.memory.is_light = is_light;
    }

    /// How much memory the replicas of this node use.
    pub fn memory(&self) -> MemoryUse {
        self.cx.memory.usage()
    }

    /// What that memory is used for.
    pub fn memory_parts(&self) -> MemoryParts {
        MemoryParts::of(self.groups.values().filter_map(Group::machine), self.memory().used)
    }

    /// The number of datasets in the replica that has the most.
    pub fn most_datasets(&self) -> usize {
        self.groups.values().filter_map(Group::machine).map(StateMachine::dataset_count).max().unwrap_or(0)
    }

    fn led(&self) -> Vec<PartitionId> {
        self.groups.iter().filter(|(_, group)| group.is_leader()).map(|(partition, _)| partition).collect()
    }

    /// Sets the wall clock, in milliseconds of Unix time. Call this before [`MultiRaft::recover`] and
    /// [`MultiRaft::recover_empty`]: what they assign then exceeds what an earlier recovery assigned, even if nothing is
    /// left of that one. Also before a client raises versions, which the wall clock limits.
    pub fn set_wall_clock(&mut self, unix_ms: u64) {
        self.cx.clock_floor = clock_floor(unix_ms);
    }

    /// The wall clock shows this now. Call it regularly: by it, keys age while their partition has no leader.
    pub fn read_wall_clock(&mut self, unix_ms: u64, now: Timestamp) {
        self.set_wall_clock(unix_ms);
        self.cx.wall_clocks.insert(self.cx.me, WallClock { unix_ms, at: now });
    }

    /// Keys don't age by the time before this node takes over a partition.
    pub fn ignore_time_off(&mut self) {
        self.cx.ignores_time_off = true;
    }

    /// The highest version or fencing token that is known from any partition, for the other nodes of the swarm.
    pub fn issued(&self) -> Version {
        let known = self.cx.issued;
        self.groups.values().map(|group| group.highest_number(known)).fold(known, Version::max)
    }

    /// Another node knows that a partition has issued this version or token. Call it regularly with
    /// [`MultiRaft::issued`], too.
    pub fn note_issued(&mut self, highest: Version) {
        self.cx.issued = self.cx.issued.max(highest);
    }

    /// The partitions whose replica on this node has lost data.
    pub fn damaged(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.damaged.keys().copied()
    }

    /// A partition with data on this node that a client may rely on. A sealed partition has none.
    pub fn holding(&self) -> Option<PartitionId> {
        let groups = self.groups.iter().filter(|(_, group)| !group.holds_nothing());
        let damaged = self
            .damaged
            .iter()
            .filter(|(_, damaged)| damaged.machine().is_some_and(|machine| !machine.is_empty()));
        groups.map(|(partition, _)| partition).chain(damaged.map(|(partition, _)| *partition)).next()
    }

    /// Makes the replica on this node the first and only one of a new generation of its group, with everything in its
    /// log. For a group that has lost its majority for good. **Acknowledged writes that never reached this replica are
    /// lost**, and if the majority is alive after all, so are those that it still acknowledges.
    ///
    /// # Errors
    /// Nothing was done; the error says why.
    pub fn recover(&mut self, partition: PartitionId, now: Timestamp) -> Result<(), RecoverError> {
        self.advance_to(now);
        let span = self.span_of(partition).ok_or(RecoverError::NoReplica)?;
        let source = self.keeper_of(partition).unwrap_or(partition);
        let survivor = match self.groups.get_mut(source) {
            Some(group) => group.survivor(&mut self.cx)?,
            None => self.damaged.get(&source).ok_or(RecoverError::NoReplica)?.survivor()?,
        };
        let old = self.replica_of(partition);
        let last_here = self.last_replica_of(partition);
        let lease_ms = self.longest_lease_ms();
        let group = Group::next_generation(span, survivor.after(last_here), old, lease_ms, &mut self.cx)?;
        self.replace(group, old);
        Ok(())
    }

    /// Sets the level of this member, which the partitions that it recovers begin with.
    pub fn set_level(&mut self, level: Level) {
        self.cx.level = level;
    }

    /// A lock that a copy has missed is likely to have a lease like those of other partitions.
    fn longest_lease_ms(&self) -> u64 {
        self.groups.values().map(Group::longest_lease_ms).max().unwrap_or(0)
    }

    /// This node's replica of a partition, sound or not.
    fn replica_of(&self, partition: PartitionId) -> Option<ReplicaId> {
        let sound = self.groups.get(partition).or(self.founding.get(&partition)).map(Group::id);
        sound.or(self.damaged.get(&partition).map(|damaged| damaged.stored.replica))
    }

    /// The highest id of a replica of this partition that is or was on this node.
    fn last_replica_of(&self, partition: PartitionId) -> Option<ReplicaId> {
        self.replica_of(partition).max(self.destroyed.get(&partition).copied())
    }

    /// A new generation takes the place of this node's replica.
    fn replace(&mut self, group: Group, old: Option<ReplicaId>) {
        let partition = group.replicas().partition();
        self.damaged.remove(&partition);
        for mut old in
            self.founding.remove(&partition).into_iter().chain(self.groups.insert(partition, group))
        {
            old.close(&mut self.cx);
        }
        if let Some(old) = old {
            self.note_destroyed(partition, old);
        }
        self.touched.insert(partition);
    }

    fn note_destroyed(&mut self, partition: PartitionId, replica: ReplicaId) {
        let destroyed = self.destroyed.entry(partition).or_insert(replica);
        *destroyed = (*destroyed).max(replica);
    }

    /// Starts a new, empty generation of a group: no replica with a state is left anywhere. `term` is the highest known
    /// term of the group.
    ///
    /// # Errors
    /// If this node holds a replica that [`MultiRaft::recover`] accepts, or one that is still receiving its state; nothing
    /// was done.
    pub fn recover_empty(
        &mut self,
        partition: PartitionId,
        term: u64,
        now: Timestamp,
    ) -> Result<(), RecoverError> {
        self.advance_to(now);
        let has_copy = self.groups.get(partition).is_some_and(|group| !group.is_empty_and_alone(&self.cx))
            || self.reads_damaged(partition)
            || self.founding.contains_key(&partition)
            || self.keeper_of(partition).is_some();
        if has_copy {
            return Err(RecoverError::NotEmpty);
        }
        let old = self.replica_of(partition);
        let last_here = self.last_replica_of(partition);
        let survivor = Survivor::of_nothing(term, last_here.unwrap_or(ReplicaId(0)), &self.cx)?;
        let span = self.span_of(partition).ok_or(RecoverError::NoReplica)?;
        let group = Group::next_generation(span, survivor, old, self.longest_lease_ms(), &mut self.cx)?;
        self.replace(group, old);
        Ok(())
    }

    /// Drops every group because this node's swarm no longer exists. Answers all open requests.
    pub fn dissolve(&mut self) {
        self.cx.division = None;
        self.founding.clear();
        for (partition, group) in std::mem::take(&mut self.groups).iter_mut() {
            group.close(&mut self.cx);
            self.cx.update_memory(|memory| memory.forget(partition));
        }
        self.destroyed.clear();
        self.damaged.clear();
        self.cx.forget_writes();
        self.touched.clear();
        self.ticking.clear();
        self.cx.outbox.clear();
        self.cx.timers.clear();
        self.end_queries(true);
    }

    /// Answers the queries that have ended in the background, or `all` of them.
    fn end_queries(&mut self, all: bool) {
        for (request, outcome) in self.cx.slicer.outcomes(all) {
            self.cx.outcome(request, outcome);
        }
    }

    fn advance_to(&mut self, now: Timestamp) {
        self.cx.now = self.cx.now.max(now);
    }

    /// Calls `work` on a group, and marks the group for this pass; if the group has removed its replica here, deletes
    /// that instead.
    fn with<T>(
        &mut self,
        partition: PartitionId,
        work: impl FnOnce(&mut Group, &mut GroupContext) -> T,
    ) -> Option<T> {
        let group = self.groups.get_mut(partition)?;
        let result = work(group, &mut self.cx);
        if group.must_delete() {
            self.destroy(partition);
        } else {
            self.touched.insert(partition);
        }
        Some(result)
    }

    /// Deletes this node's replica of a partition, sound or not.
    fn destroy(&mut self, partition: PartitionId) {
        let Some(replica) = self.replica_of(partition) else { return };
        self.damaged.remove(&partition);
        self.note_destroyed(partition, replica);
        let group = self.groups.remove(partition).or_else(|| self.founding.remove(&partition));
        let Some(mut group) = group else { return self.cx.persist(Write::Destroy { partition, replica }) };
        group.close(&mut self.cx);
        self.cx.update_memory(|memory| memory.forget(partition));
        self.touched.remove(partition);
        self.ticking.remove(partition);
        self.cx.persist(Write::Destroy { partition, replica });
        self.cx.outputs.push_back(Output::ReplicaRemoved { partition });
    }

    /// Proposes an operation; [`Output::Outcome`] reports the result.
    pub fn propose(
        &mut self,
        partition: PartitionId,
        request: u64,
        origin: Option<Origin>,
        operation: Operation,
        now: Timestamp,
    ) {
        self.propose_in_turn(partition, request, origin, NO_HOLDER, operation, now);
    }

    /// [`MultiRaft::propose`] for a client that uses key leases: see [`Watch::Lease`]. `holder` is its id as a lease
    /// holder, or 0 for a plain write.
    pub fn propose_in_turn(
        &mut self,
        partition: PartitionId,
        request: u64,
        origin: Option<Origin>,
        holder: u32,
        operation: Operation,
        now: Timestamp,
    ) {
        self.advance_to(now);
        let served = self.with(partition, |group, cx| {
            group.propose(request, origin, holder, operation, cx);
        });
        self.refuse_unless(served, request);
    }

    /// Whether this holder has a key lease in a partition.
    pub fn has_key_lease(&self, partition: PartitionId, holder: u32) -> bool {
        self.groups.get(partition).is_some_and(|group| group.has_key_lease(holder))
    }

    /// Proposes a level for a group that this node leads; the [`state`](MultiRaft::state) shows when it has it. Every
    /// replica must be on a member of that level.
    pub fn raise_level(&mut self, partition: PartitionId, to: Level, now: Timestamp) {
        self.advance_to(now);
        self.with(partition, |group, cx| group.raise_level(to, cx));
    }

    /// Starts a linearizable read.
    pub fn read(&mut self, partition: PartitionId, request: u64, query: Query, now: Timestamp) {
        self.advance_to(now);
        if let Some(answer) = self.groups.get(partition).and_then(|group| group.get_at_once(&query, &self.cx))
        {
            return self.cx.answer(request, answer);
        }
        let served = self.with(partition, |group, cx| group.read(request, query, cx));
        self.refuse_unless(served, request);
    }

    /// [`MultiRaft::read`] of keys, if it can be answered at once.
    pub fn read_at_once(
        &mut self,
        partition: PartitionId,
        query: &Query,
        now: Timestamp,
    ) -> Option<QueryResult> {
        self.advance_to(now);
        let group = self.groups.get_mut(partition)?;
        if group.renew_leader_lease(&mut self.cx) {
            self.touched.insert(partition);
        }
        group.read_at_once(query, &self.cx)
    }

    /// Reads this node's copy, which may be outdated; of a damaged replica, what is left of it.
    pub fn read_stale(&mut self, partition: PartitionId, request: u64, query: &Query) {
        if let Some(machine) = self.damaged.get(&partition).and_then(DamagedReplica::machine) {
            return self.cx.answer_stale(request, machine.read_stale(query));
        }
        let served = self.groups.get(partition).map(|group| group.read_stale(request, query, &mut self.cx));
        self.refuse_unless(served, request);
    }

    /// Whether this node's replica of a partition is damaged and [`MultiRaft::read_stale`] can read the rest.
    pub fn reads_damaged(&self, partition: PartitionId) -> bool {
        self.damaged.get(&partition).is_some_and(DamagedReplica::holds_state)
    }

    /// Reads a partition's whole state linearizably, as a snapshot.
    pub fn export(&mut self, partition: PartitionId, request: u64, now: Timestamp) {
        self.advance_to(now);
        let served = self.with(partition, |group, cx| group.export(request, cx));
        self.refuse_unless(served, request);
    }

    /// Answers as soon as the watched condition holds; linearizable from the first check on. Ends with an answer, with
    /// a refusal when this node loses its leadership, or by [`MultiRaft::cancel`].
    pub fn wait(&mut self, partition: PartitionId, request: u64, watch: Watch, now: Timestamp) {
        self.advance_to(now);
        let served = self.with(partition, |group, cx| group.wait(request, watch, cx));
        self.refuse_unless(served, request);
    }

    /// Cancels a wait: it gets no outcome.
    pub fn cancel(&mut self, request: u64) {
        self.end_wait(request);
    }

    /// [`MultiRaft::cancel`] for a wait whose time is over. Returns its answer, if there is more to say than that.
    pub fn end_wait(&mut self, request: u64) -> Option<QueryResult> {
        self.groups.get_mut(self.cx.waits.remove(&request)?)?.cancel(request)
    }

    fn refuse_unless(&mut self, served: Option<()>, request: u64) {
        if served.is_none() {
            self.cx.refuse(request, Refusal::NoReplica);
        }
    }

    /// Receives messages from another node's groups. Invalid messages are dropped: see [`Self::take_invalid`].
    pub fn receive(&mut self, from: NodeId, messages: Vec<GroupMessage>, now: Timestamp) {
        self.advance_to(now);
        if from == self.cx.me {
            return;
        }
        for message in messages {
            let partition = message.partition;
            let superseded = self.superseded_by(&message);
            self.receive_one(from, message);
            if let Some((replica, state)) = superseded
                && self.replica_of(partition) != Some(replica)
            {
                self.cx.outputs.push_back(Output::Superseded { partition, state: state.export() });
            }
        }
    }

    fn receive_one(&mut self, from: NodeId, mut message: GroupMessage) {
        let partition = message.partition;
        let group = self.groups.get(partition);
        if (group.is_none() || matches!(message.body, Body::Inquiry))
            && !matches!(message.body, Body::Retired)
        {
            let mut knowing = group.into_iter().chain(self.unsplit_ancestor(partition));
            if let Some(me) = knowing.find(|group| group.replicas().has_removed(message.from)).map(Group::id)
            {
                return self.cx.send(from, GroupMessage::new(partition, me, message.from, Body::Retired));
            }
        }
        if matches!(message.body, Body::Inquiry) {
            return;
        }
        if partition.0 >= self.cx.division.map_or(0, |division| division.count().get()) {
            self.cx.invalid = Some(InvalidMessage::WrongRecipient);
            return;
        }
        let to = message.to;
        if let Some(full) = &mut self.cx.full_disk
            && !full.fit(&mut message.body)
        {
            // The disk cannot store it now; the sender will repeat it.
            return;
        }
        if let Some(group) = self.groups.get_mut(partition) {
            if to == group.id() && group.is_late_ack(&message) {
                if group.receive_late_ack(from, message, &mut self.cx) {
                    self.touched.insert(partition);
                }
            } else if to == group.id() {
                self.with(partition, |group, cx| group.receive(from, message, cx));
            } else if to > group.id() && !group.inquired_lately(self.cx.now) {
                // The group has added this node again under a new id, so it has removed the replica here. Only the
                // group can confirm that; then the new replica is created.
                self.with(partition, Group::ask_membership);
            } else if to < group.id()
                && group.replicas().has_removed(message.from)
                && !matches!(message.body, Body::Retired)
            {
                // The message is from an older generation to a replica that no longer exists. The replicas of that
                // generation may have a majority of their own, and would then never ask.
                let answer = GroupMessage::new(partition, group.id(), message.from, Body::Retired);
                self.cx.send(from, answer);
            }
            return;
        }
        let from_leader = match &message.body {
            Body::Raft(raft) => match raft.kind {
                RaftKind::Append | RaftKind::Heartbeat => true,
                RaftKind::Vote | RaftKind::PreVote => planted(Mutation::WipedNodeVotes),
                _ => false,
            },
            Body::SnapshotChunk(_) => true,
            _ => false,
        };
        if self.is_for_damaged(from, &message, from_leader) {
            return;
        }
        if !from_leader || to.0 == 0 || self.will_found(partition, to) {
            return;
        }
        if self.destroyed.get(&partition).is_some_and(|destroyed| to <= *destroyed) {
            // The message may be late. But a replica that never received its state deletes itself without the group's
            // consent, and the sender may still count on it: tell the sender.
            self.cx.send(from, GroupMessage::new(partition, to, message.from, Body::Lost));
            return;
        }
        let Ok(group) = Group::blank(partition, to, &mut self.cx) else {
            self.cx.invalid = Some(InvalidMessage::WrongRecipient);
            return;
        };
        self.groups.insert(partition, group);
        self.cx.outputs.push_back(Output::ReplicaCreated { partition });
        self.with(partition, |group, cx| group.receive(from, message, cx));
    }

    /// Tells the leader that a replica is damaged, until the group has removed it. Returns whether the message was for
    /// the damaged replica.
    fn is_for_damaged(&mut self, from: NodeId, message: &GroupMessage, from_leader: bool) -> bool {
        let partition = message.partition;
        let Some(replica) = self.damaged.get(&partition).map(|damaged| damaged.stored.replica) else {
            return false;
        };
        let removed = message.to == replica && matches!(message.body, Body::Retired);
        // The group has added this node again, so it has removed the damaged replica.
        let successor = message.to > replica && from_leader;
        if removed || successor {
            self.destroy(partition);
        } else if message.to == replica {
            let answer = GroupMessage::new(partition, replica, message.from, Body::Lost);
            self.cx.send(from, answer);
        }
        !successor
    }

    /// The link to a node is up.
    pub fn link_up(&mut self, node: NodeId, now: Timestamp) {
        self.advance_to(now);
        if self.cx.linked.insert(node) {
            self.link_changed(node, true);
        }
    }

    /// The link to a node is down: survivors take over its leaderships as soon as that is safe.
    pub fn link_down(&mut self, node: NodeId, now: Timestamp) {
        self.advance_to(now);
        if self.cx.linked.remove(&node) {
            self.cx.outbox.remove(&node);
            self.cx.wall_clocks.remove(&node);
            self.link_changed(node, false);
        }
    }

    fn link_changed(&mut self, node: NodeId, up: bool) {
        for (partition, group) in self.groups.iter_mut() {
            group.link_changed(node, up, &mut self.cx);
            if up && group.machine().is_some() {
                // The linked node may have a later generation of the group, of which no voter of this one would hear.
                self.cx.send(node, GroupMessage::new(partition, group.id(), ReplicaId(0), Body::Inquiry));
            }
            self.touched.insert(partition);
        }
    }

    /// Changes the members of a group that this node leads. `based_on` is the [`GroupStatus::config`] that the decision
    /// was based on; if another configuration is in force, the change is refused, so that concurrent decisions do not
    /// mix. `Ok` does not mean that the change will happen: check [`MultiRaft::group`].
    ///
    /// # Errors
    /// Nothing was done; the error says why.
    pub fn change(
        &mut self,
        partition: PartitionId,
        based_on: u64,
        change: &Change,
        now: Timestamp,
    ) -> Result<(), ChangeError> {
        self.advance_to(now);
        self.with(partition, |group, cx| group.change(based_on, change, cx))
            .unwrap_or(Err(ChangeError::NotLeader))
    }

    /// Starts a leadership transfer to the voter on `to`, if it is linked, has caught up, and reports free disk space.
    /// Returns whether it started. Proposals are refused until the transfer ends or is cancelled, after half a second.
    pub fn transfer(&mut self, partition: PartitionId, to: NodeId, now: Timestamp) -> bool {
        self.advance_to(now);
        self.with(partition, |group, cx| group.transfer(to, cx)).unwrap_or(false)
    }

    /// Starts to transfer every leadership to the best candidate that is not in `stopping`: before this node stops.
    /// Returns the number of transfers.
    pub fn hand_over(&mut self, stopping: &BTreeSet<NodeId>, now: Timestamp) -> usize {
        self.advance_to(now);
        let led = self.led();
        let mut hand_over = |partition: &PartitionId| {
            self.with(*partition, |group, cx| group.hand_over(stopping, cx)).unwrap_or(false)
        };
        led.iter().filter(|partition| hand_over(partition)).count()
    }

    /// When to call [`MultiRaft::handle_deadline`] next.
    pub fn next_deadline(&self) -> Timestamp {
        let of_groups = match self.cx.timers.first() {
            _ if self.groups.is_empty() && self.damaged.is_empty() => Timestamp::NEVER,
            Some((at, _)) => self.next_active_tick().min(self.split_at).min(*at),
            None => self.next_active_tick().min(self.split_at),
        };
        of_groups.min(self.cx.caches.next_due()).min(self.cx.slicer.next_deadline())
    }

    /// The next tick with something to do.
    fn next_active_tick(&self) -> Timestamp {
        let ticks = if self.ticking.is_empty() { self.ticks_to_beat() } else { 1 };
        self.next_tick + self.cx.config.tick * (ticks - 1)
    }

    /// The number of ticks until the next heartbeat.
    fn ticks_to_beat(&self) -> u32 {
        let beat = self.cx.config.ticks(self.cx.config.heartbeat);
        u32::try_from(beat - self.ticks % beat).unwrap_or(u32::MAX)
    }

    /// Handles everything that is due.
    pub fn handle_deadline(&mut self, now: Timestamp) {
        self.advance_to(now);
        let now = self.cx.now;
        while let Some((at, partition)) = self.cx.timers.first().copied()
            && at <= now
        {
            self.cx.timers.pop_first();
            self.with(partition, Group::on_timer);
        }
        if self.cx.slicer.next_deadline() <= now {
            self.end_queries(false);
            for partition in self.cx.slicer.begin_slice(now) {
                self.with(partition, |group, _| group.admit());
            }
        }
        if self.split_at <= now {
            self.pursue_splits();
        }
        if now < self.next_active_tick() {
            return;
        }
        self.cx.listings.expire(now);
        self.cx.caches.sweep(self.cx.memory.usage().limit, now);
        let tick = self.cx.config.tick;
        // After a pause, missed ticks are not repeated: continue at the next heartbeat, and from the current time.
        let mut passed = 1;
        while passed < self.ticks_to_beat() && self.next_tick + tick * passed <= now {
            passed += 1;
        }
        let beat = passed == self.ticks_to_beat();
        self.beat_due = beat.then(|| self.next_tick + tick * (passed - 1));
        self.next_tick = self.next_tick + tick * passed;
        if self.next_tick <= now {
            self.next_tick = now + tick;
        }
        let before = self.ticks;
        self.ticks += passed as usize;
        if beat && self.depth() > 0 {
            self.split_at = self.split_at.min(now + tick);
        }
        if beat {
            self.cx.key_deletion_bytes = 0;
        }
        let handled: Vec<_> = if beat { self.groups.keys().collect() } else { self.ticking.to_vec() };
        let ticks = self.ticks;
        for partition in handled {
            self.with(partition, |group, cx| group.tick(ticks, beat, cx));
        }
        if beat && self.cx.config.durable && !self.cx.is_disk_full() {
            self.shrink_snapshots();
        }
        if self.save_commits_at <= now {
            self.save_commits();
        }
        let inquire = self.cx.config.ticks(INQUIRE_DAMAGED);
        if before / inquire < self.ticks / inquire {
            for (partition, damaged) in &self.damaged {
                for node in self.cx.linked.clone() {
                    let inquiry =
                        GroupMessage::new(*partition, damaged.stored.replica, ReplicaId(0), Body::Inquiry);
                    self.cx.send(node, inquiry);
                }
            }
        }
    }

    /// Replaces some snapshots that are mostly deleted data. The log may be twice as long as all snapshots, so the store then
    /// shortens that too.
    fn shrink_snapshots(&mut self) {
        let mut left = SHRUNK_BYTES_PER_BEAT;
        for (_, group) in self.groups.iter_mut() {
            if left > 0
                && let Some(bytes) = group.smaller_snapshot()
            {
                left = left.saturating_sub(bytes.max(SHRUNK_BYTES_PER_BEAT / 8));
                // The deletions may be an attempt to free a disk that this node has not found full yet.
                group.save_again(&mut self.cx);
            }
        }
    }

    /// If [`MultiRaft::handle_deadline`] has just sent the heartbeats: when they were due.
    pub fn take_beat(&mut self) -> Option<Timestamp> {
        self.beat_due.take()
    }

    /// The next output. First handles the marked groups, each once.
    ///
    /// # Panics
    /// In a debug build, if a bug has broken an invariant.
    pub fn poll_output(&mut self) -> Option<Output> {
        if let Some(output) = self.cx.outputs.pop_front() {
            return Some(output);
        }
        while let Some(partition) = self.next_touched() {
            let Some(group) = self.groups.get_mut(partition) else { continue };
            group.run_pass(&mut self.cx);
            self.unchecked.insert(partition);
            let size = group.size(&self.cx);
            self.cx.update_memory(|memory| memory.count(partition, size));
            if group.must_delete() {
                self.destroy(partition);
            } else if group.needs_tick(&self.cx) {
                self.ticking.insert(partition);
            } else {
                self.ticking.remove(partition);
            }
        }
        self.answer_caches();
        if cfg!(debug_assertions) && !self.cx.is_simulated() {
            assert_eq!(self.check_invariants(), Ok(()), "an invariant is broken");
        }
        // The batch goes first, so that the disk writes while other nodes work.
        if let Some(persist) = self.cx.close_batch() {
            self.cx.outputs.push_back(persist);
        }
        for (to, mut messages) in self.cx.outbox.drain() {
            while !messages.is_empty() {
                let mut bytes = 0;
                let fitting = messages.iter().take_while(|message| {
                    bytes += message.weight();
                    bytes <= FRAME_BYTES
                });
                // A single message may have the length of the longest command.
                let rest = messages.split_off(fitting.count().max(1));
                self.cx.outputs.push_back(Output::Frame { to, messages });
                messages = rest;
            }
        }
        self.cx.outputs.pop_front()
    }

    /// Checks the groups that had a pass since the last call, and the sums over all groups.
    ///
    /// # Errors
    /// The first invariant that doesn't hold.
    pub fn check_invariants(&mut self) -> Checked {
        if self.unchecked.is_empty() {
            return Ok(());
        }
        while let Some(partition) = self.unchecked.pop_first() {
            self.groups.get_mut(partition).map_or(Ok(()), |group| group.check_invariants(&self.cx))?;
        }
        let partitions = self.cx.division.map_or(0, |division| division.count().get());
        if self.check_budget.allows((partitions as usize + self.cx.caches.len()) * ENTRY_BYTES) {
            let (mut sent, mut received) = Default::default();
            self.groups.values().for_each(|group| group.snapshots().count(&mut sent, &mut received));
            ensure!(self.cx.outgoing == sent, self.cx.incoming == received);
            self.cx.memory.check_invariants()?;
            self.cx.caches.check_invariants()?;
        }
        Ok(())
    }

    fn next_touched(&mut self) -> Option<PartitionId> {
        if !self.cx.children.is_empty() {
            self.found_children();
        }
        self.touched.pop_first()
    }

    /// The status of this node's replica of a partition; `None` if there is none.
    pub fn group(&self, partition: PartitionId) -> Option<GroupStatus> {
        match self.groups.get(partition) {
            Some(group) => Some(group.status(&self.cx)),
            None => Some(self.damaged.get(&partition)?.status.clone()),
        }
    }

    /// The voters and learners of a partition, as this node's sound replica knows them.
    pub fn quorum(&self, partition: PartitionId) -> Option<Quorum> {
        self.groups.get(partition).map(|group| group.replicas().quorum())
    }

    /// The leader of a partition, if this node has a replica of it, knows the leader, and is linked to it.
    pub fn leader(&self, partition: PartitionId) -> Option<NodeId> {
        self.groups.get(partition)?.leader(&self.cx)
    }

    /// The partitions with a replica on this node (perhaps without data yet).
    pub fn replicas(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.groups.keys()
    }

    /// The state of a partition as applied on this node; `None` without a replica with data.
    pub fn state(&self, partition: PartitionId) -> Option<&StateMachine> {
        self.groups.get(partition)?.machine()
    }

    /// The state that [`MultiRaft::read_stale`] reads.
    pub fn stale_state(&self, partition: PartitionId) -> Option<&StateMachine> {
        self.state(partition).or_else(|| self.damaged.get(&partition)?.machine())
    }

    /// If messages were dropped since the last call because no correct replica sends them, why the last one was.
    pub fn take_invalid(&mut self) -> Option<InvalidMessage> {
        self.cx.invalid.take()
    }

    /// Collects what is applied from now on, for [`MultiRaft::take_observed`]. The caller then checks the invariants itself.
    #[cfg(any(test, feature = "testing"))]
    pub fn observe(&mut self) {
        self.cx.observed.on = true;
    }

    /// What was applied since the last call.
    #[cfg(any(test, feature = "testing"))]
    pub fn take_observed(&mut self) -> super::Observed {
        let on = self.cx.observed.on;
        std::mem::replace(&mut self.cx.observed, super::Observed { on, ..super::Observed::default() })
    }

    /// The groups that this node believes it leads, each with its term.
    #[cfg(any(test, feature = "testing"))]
    pub fn leading(&self) -> impl Iterator<Item = (PartitionId, u64)> {
        self.groups.iter().filter(|(_, group)| group.is_leader()).map(|(id, group)| (id, group.term()))
    }
}
