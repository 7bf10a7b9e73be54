//! The driver: all groups of a node. Inputs mark groups, and each turn drains the marked ones.

mod growth;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::StdRng;

use super::durable::{Stored, Write};
use super::group::{Damaged, Full, Group, Reading, Survivor, date};
use super::message::{Body, FRAME_BYTES, GroupMessage, RaftKind};
use super::partitions::{PartitionMap, PartitionSet};
use super::shared::Shared;
use super::{
    Change, ChangeError, DriverConfig, GroupStatus, MemoryUse, Outcome, Output, RecoverError, Refusal,
};
use crate::id::{NodeId, PartitionId, ReplicaId, Version};
use crate::level::Level;
use crate::mutation::{Mutation, planted};
use crate::ring::Division;
use crate::state_machine::{Answer, Operation, Origin, Query, StateMachine, Watch};
use crate::time::Timestamp;

/// Interval at which a damaged replica asks whether its group has removed it.
const INQUIRE_DAMAGED: Duration = Duration::from_secs(5);

/// All Raft groups of a node, without I/O, clock or hidden randomness.
///
/// Call any of the inputs, then [`Driver::poll_output`] until it returns `None`; call
/// [`Driver::handle_deadline`] when [`Driver::next_deadline`] has come.
#[derive(Debug)]
pub struct Driver {
    shared: Shared,
    groups: PartitionMap<Group>,
    /// Per partition, the highest id of a replica that was on this node and was deleted: late messages must not create
    /// it again.
    destroyed: BTreeMap<PartitionId, ReplicaId>,
    /// Replicas that lost data on the disk. They take no part in their groups; their leaders are told, and replace
    /// them. What is left of them is kept for [`Driver::recover`].
    damaged: BTreeMap<PartitionId, Damaged>,
    /// Children that wait until their first state is on the disk.
    founding: BTreeMap<PartitionId, Group>,
    /// The depth that all partitions have reached, and partitions that have had a leader.
    reached: u8,
    heard: PartitionSet,
    /// When to go on with splits.
    split_at: Timestamp,
    /// Groups that this turn must handle.
    touched: PartitionSet,
    /// Groups with work at the next tick; the others are handled with each heartbeat.
    ticking: PartitionSet,
    next_tick: Timestamp,
    ticks: usize,
}

impl Driver {
    /// The driver of node `me`, without any groups.
    pub fn new(me: NodeId, config: DriverConfig, rng: StdRng, now: Timestamp) -> Self {
        let next_tick = now + config.tick;
        Self {
            shared: Shared::new(me, config, rng, now),
            founding: BTreeMap::new(),
            reached: 0,
            heard: PartitionSet::default(),
            split_at: Timestamp::NEVER,
            groups: PartitionMap::default(),
            destroyed: BTreeMap::new(),
            damaged: BTreeMap::new(),
            touched: PartitionSet::default(),
            ticking: PartitionSet::default(),
            next_tick,
            ticks: 0,
        }
    }

    /// Creates all groups: this node becomes the only voter of each and leads it at once.
    ///
    /// # Panics
    /// Never: the Raft core accepts the configuration of a first replica.
    pub fn create(&mut self, partitions: u32, now: Timestamp) {
        self.create_at(Level::ONE, partitions, now);
    }

    /// [`Driver::create`] for a swarm of this level.
    ///
    /// # Panics
    /// Never, for the same reason.
    pub fn create_at(&mut self, level: Level, partitions: u32, now: Timestamp) {
        self.advance_to(now);
        self.join(partitions);
        for partition in (0..partitions).map(PartitionId) {
            let group = Group::first(partition, level, &mut self.shared)
                .expect("the configuration of a first replica is valid");
            self.groups.insert(partition, group);
            self.touched.insert(partition);
        }
    }

    /// Joins a swarm that began with this number of partitions: replicas are created when their leaders send messages to
    /// them.
    pub fn join(&mut self, partitions: u32) {
        self.shared.division = Division::of(partitions, 0);
    }

    /// Restores the replicas that this node had before it restarted. Damaged replicas take no part; [`Driver::damaged`]
    /// lists them.
    pub fn restore(&mut self, partitions: u32, stored: Stored, now: Timestamp) {
        self.advance_to(now);
        self.join(partitions);
        self.destroyed = stored.destroyed;
        for (partition, replica) in stored.replicas {
            let born = self.shared.division.and_then(|division| division.newborn(partition));
            let Some(born) =
                born.filter(|born| born.depth() == 0 || !planted(Mutation::RestartDropsChildren))
            else {
                self.shared.dropped += 1;
                continue;
            };
            self.note_depth(born.depth());
            match Group::restored(partition, replica, &mut self.shared) {
                Ok(group) => {
                    self.note_depth(group.machine().map_or(0, StateMachine::depth));
                    self.groups.insert(partition, group);
                    self.touched.insert(partition);
                }
                Err(damaged) => {
                    self.damaged.insert(partition, *damaged);
                }
            }
        }
        self.found_children();
    }

    /// All batches of [`Output::Persist`] up to this one are on the disk.
    pub fn persisted(&mut self, batch: u64, now: Timestamp) {
        self.advance_to(now);
        for partition in self.shared.awaited(batch) {
            self.with(partition, |group, shared| group.persisted(batch, shared));
        }
    }

    /// The snapshot of an [`Output::Save`] is on the disk.
    pub fn saved(&mut self, id: u64, now: Timestamp) {
        self.advance_to(now);
        if let Some(partition) = self.shared.saving.remove(&id) {
            if let Some(child) = self.founding.remove(&partition) {
                self.begin_child(child);
            }
            self.with(partition, |group, shared| group.saved(id, shared));
        }
    }

    /// Persists the current state of a partition, and again the log entries after it, so that all earlier writes can be
    /// deleted. Does nothing for a damaged replica, which has no newer state.
    pub fn persist_snapshot(&mut self, partition: PartitionId) {
        if let Some(group) = self.groups.get_mut(partition) {
            group.keep_again(&mut self.shared);
        }
    }

    /// Sets whether the disk is full. While it is, this node refuses proposals and still serves reads, and transfers
    /// its leaderships to nodes with free space, if those are a majority.
    pub fn set_full(&mut self, full: bool) {
        let now = self.shared.now;
        self.shared.full = full.then(|| self.shared.full.unwrap_or(Full::since(now)));
        if full {
            for partition in self.led() {
                self.with(partition, Group::offer_leadership);
            }
        }
    }

    /// Sets how much memory the replicas of this node may use. See `memory`.
    pub fn set_memory_limit(&mut self, bytes: usize) {
        self.shared.weigh(|memory| memory.set_limit(bytes));
    }

    /// How much memory the replicas of this node use.
    pub fn memory(&self) -> MemoryUse {
        self.shared.memory.usage()
    }

    fn led(&self) -> Vec<PartitionId> {
        self.groups.iter().filter(|(_, group)| group.is_leader()).map(|(partition, _)| partition).collect()
    }

    /// Sets the wall clock, in milliseconds of Unix time. Call this before [`Driver::recover`] and
    /// [`Driver::recover_empty`]: what they assign then exceeds what an earlier recovery assigned, even if nothing is
    /// left of that one. Also before a client raises versions, which the date limits.
    pub fn set_wall_clock(&mut self, unix_ms: u64) {
        self.shared.date = date(unix_ms);
    }

    /// The wall clock shows this now. Call it regularly: by it, keys age while their partition has no leader.
    pub fn read_wall_clock(&mut self, unix_ms: u64, now: Timestamp) {
        self.set_wall_clock(unix_ms);
        self.shared.dates.insert(self.shared.me, Reading { unix_ms, at: now });
    }

    /// Keys don't age by the time before this node takes over a partition.
    pub fn ignore_time_off(&mut self) {
        self.shared.ignores_time_off = true;
    }

    /// The highest version or fencing token that is known from any partition, for the other nodes of the swarm.
    pub fn issued(&self) -> Version {
        let known = self.shared.issued;
        self.groups.values().map(|group| group.highest_number(known)).fold(known, Version::max)
    }

    /// Another node knows that a partition has issued this version or token. Call it regularly with
    /// [`Driver::issued`], too.
    pub fn note_issued(&mut self, highest: Version) {
        self.shared.issued = self.shared.issued.max(highest);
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
            Some(group) => group.survivor(&mut self.shared)?,
            None => self.damaged.get(&source).ok_or(RecoverError::NoReplica)?.survivor()?,
        };
        let old = self.replica_of(partition);
        let last_here = old.max(self.destroyed.get(&partition).copied());
        let group = Group::next_generation(span, survivor.after(last_here), old, &mut self.shared)?;
        self.replace(group, old);
        Ok(())
    }

    /// This node's replica of a partition, sound or not.
    fn replica_of(&self, partition: PartitionId) -> Option<ReplicaId> {
        let sound = self.groups.get(partition).or(self.founding.get(&partition)).map(Group::id);
        sound.or(self.damaged.get(&partition).map(|damaged| damaged.stored.replica))
    }

    /// A new generation takes the place of this node's replica.
    fn replace(&mut self, group: Group, old: Option<ReplicaId>) {
        let partition = group.partition();
        self.damaged.remove(&partition);
        for mut old in
            self.founding.remove(&partition).into_iter().chain(self.groups.insert(partition, group))
        {
            old.close(&mut self.shared);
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
    /// If this node holds a replica that [`Driver::recover`] accepts, or one that is still receiving its state; nothing
    /// was done.
    pub fn recover_empty(
        &mut self,
        partition: PartitionId,
        term: u64,
        now: Timestamp,
    ) -> Result<(), RecoverError> {
        self.advance_to(now);
        let has_copy =
            self.groups.get(partition).is_some_and(|group| !group.is_empty_and_alone(&self.shared))
                || self.reads_damaged(partition)
                || self.founding.contains_key(&partition)
                || self.keeper_of(partition).is_some();
        if has_copy {
            return Err(RecoverError::NotEmpty);
        }
        let old = self.replica_of(partition);
        let last_here = old.max(self.destroyed.get(&partition).copied());
        let survivor = Survivor::of_nothing(term, last_here.unwrap_or(ReplicaId(0)), &self.shared)?;
        let span = self.span_of(partition).ok_or(RecoverError::NoReplica)?;
        let group = Group::next_generation(span, survivor, old, &mut self.shared)?;
        self.replace(group, old);
        Ok(())
    }

    /// Drops every group because this node's swarm no longer exists. Answers all open requests.
    pub fn dissolve(&mut self) {
        self.shared.division = None;
        self.founding.clear();
        for (partition, group) in std::mem::take(&mut self.groups).iter_mut() {
            group.close(&mut self.shared);
            self.shared.weigh(|memory| memory.forget(partition));
        }
        self.destroyed.clear();
        self.damaged.clear();
        self.shared.forget_writes();
        self.touched.clear();
        self.ticking.clear();
        self.shared.outbox.clear();
        self.shared.timers.clear();
    }

    fn advance_to(&mut self, now: Timestamp) {
        self.shared.now = self.shared.now.max(now);
    }

    /// Calls `work` on a group, and marks the group for this turn; if the group has removed its replica here, deletes
    /// that instead.
    fn with<T>(
        &mut self,
        partition: PartitionId,
        work: impl FnOnce(&mut Group, &mut Shared) -> T,
    ) -> Option<T> {
        let group = self.groups.get_mut(partition)?;
        let result = work(group, &mut self.shared);
        if group.is_doomed() {
            self.destroy(partition);
        } else {
            self.touched.insert(partition);
        }
        Some(result)
    }

    fn destroy(&mut self, partition: PartitionId) {
        let Some(mut group) = self.groups.remove(partition) else {
            return;
        };
        group.close(&mut self.shared);
        self.shared.weigh(|memory| memory.forget(partition));
        self.touched.remove(partition);
        self.ticking.remove(partition);
        self.note_destroyed(partition, group.id());
        self.shared.keep(Write::Destroy { partition, replica: group.id() });
        self.shared.outputs.push_back(Output::ReplicaRemoved { partition });
    }

    /// Proposes an operation; [`Output::Outcome`] reports the result.
    pub fn propose(
        &mut self,
        partition: PartitionId,
        tag: u64,
        origin: Option<Origin>,
        operation: Operation,
        now: Timestamp,
    ) {
        self.propose_in_turn(partition, tag, origin, 0, operation, now);
    }

    /// [`Driver::propose`] for a client that takes turns with others, see [`Watch::Turn`].
    pub fn propose_in_turn(
        &mut self,
        partition: PartitionId,
        tag: u64,
        origin: Option<Origin>,
        turn: u32,
        operation: Operation,
        now: Timestamp,
    ) {
        self.advance_to(now);
        let served = self.with(partition, |group, shared| {
            group.propose(tag, origin, turn, operation, shared);
        });
        self.refuse_unless(served, tag);
    }

    /// Proposes a level for a group that this node leads; the [`state`](Driver::state) shows when it has it. Every
    /// replica must be on a member of that level.
    pub fn raise_level(&mut self, partition: PartitionId, to: Level, now: Timestamp) {
        self.advance_to(now);
        self.with(partition, |group, shared| group.raise_level(to, shared));
    }

    /// Starts a linearizable read.
    pub fn read(&mut self, partition: PartitionId, tag: u64, query: Query, now: Timestamp) {
        self.advance_to(now);
        if let Some(answer) = self.groups.get(partition).and_then(|group| group.get(&query, &self.shared)) {
            return self.shared.outcome(tag, Outcome::Answer { answer, stale: false });
        }
        let served = self.with(partition, |group, shared| group.read(tag, query, shared));
        self.refuse_unless(served, tag);
    }

    /// [`Driver::read`] of keys, if it can be answered at once.
    pub(crate) fn glance(&mut self, partition: PartitionId, query: &Query, now: Timestamp) -> Option<Answer> {
        self.advance_to(now);
        self.groups.get_mut(partition)?.glance(query, &self.shared)
    }

    /// Reads this node's copy, which may be outdated; of a damaged replica, what is left of it.
    pub fn read_stale(&mut self, partition: PartitionId, tag: u64, query: &Query) {
        if let Some(machine) = self.damaged.get(&partition).and_then(Damaged::machine) {
            let answer = machine.query(query);
            return self.shared.outcome(tag, Outcome::Answer { answer, stale: true });
        }
        let served = self.groups.get(partition).map(|group| group.read_stale(tag, query, &mut self.shared));
        self.refuse_unless(served, tag);
    }

    /// Whether this node's replica of a partition is damaged and [`Driver::read_stale`] can read the rest.
    pub fn reads_damaged(&self, partition: PartitionId) -> bool {
        self.damaged.get(&partition).is_some_and(Damaged::holds_state)
    }

    /// Reads a partition's whole state linearizably, as a snapshot.
    pub fn export(&mut self, partition: PartitionId, tag: u64, now: Timestamp) {
        self.advance_to(now);
        let served = self.with(partition, |group, shared| group.export(tag, shared));
        self.refuse_unless(served, tag);
    }

    /// Answers as soon as the watched condition holds; linearizable from the first check on. Ends with an answer, with
    /// a refusal when this node loses its leadership, or by [`Driver::cancel`].
    pub fn wait(&mut self, partition: PartitionId, tag: u64, watch: Watch, now: Timestamp) {
        self.advance_to(now);
        let served = self.with(partition, |group, shared| group.wait(tag, watch, shared));
        self.refuse_unless(served, tag);
    }

    /// Cancels a wait: it gets no outcome.
    pub fn cancel(&mut self, tag: u64) {
        if let Some(partition) = self.shared.waits.remove(&tag)
            && let Some(group) = self.groups.get_mut(partition)
        {
            group.cancel(tag);
        }
    }

    fn refuse_unless(&mut self, served: Option<()>, tag: u64) {
        if served.is_none() {
            self.shared.refuse(tag, Refusal::NoReplica);
        }
    }

    /// Receives messages from another node's groups. Invalid messages are dropped and counted.
    pub fn receive(&mut self, from: NodeId, messages: Vec<GroupMessage>, now: Timestamp) {
        self.advance_to(now);
        if from == self.shared.me {
            return;
        }
        for message in messages {
            self.receive_one(from, message);
        }
    }

    fn receive_one(&mut self, from: NodeId, mut message: GroupMessage) {
        let partition = message.partition;
        if partition.0 >= self.shared.division.map_or(0, |division| division.count().get()) {
            self.shared.dropped += 1;
            return;
        }
        if message.body == Body::Inquiry {
            let removed =
                self.groups.get(partition).filter(|group| group.has_removed(message.from)).map(Group::id);
            if let Some(me) = removed {
                let answer = Group::message(partition, me, message.from, Body::Retired);
                self.shared.send(from, answer);
            }
            return;
        }
        let to = message.to;
        if let Some(full) = &mut self.shared.full
            && !full.fit(&mut message.body)
        {
            // The disk cannot store it now; the sender will repeat it.
            return;
        }
        if let Some(group) = self.groups.get_mut(partition) {
            if to == group.id() && group.is_late_ack(&message) {
                if group.receive_late_ack(from, message, &mut self.shared) {
                    self.touched.insert(partition);
                }
            } else if to == group.id() {
                self.with(partition, |group, shared| group.receive(from, message, shared));
            } else if to > group.id() && !group.inquired_lately(self.shared.now) {
                // The group has added this node again under a new id, so it has removed the replica here. Only the
                // group can confirm that; then the new replica is created.
                self.with(partition, Group::ask_membership);
            } else if to < group.id() && group.has_removed(message.from) && message.body != Body::Retired {
                // The message is from an older generation to a replica that no longer exists. The replicas of that
                // generation may have a majority of their own, and would then never ask.
                let answer = Group::message(partition, group.id(), message.from, Body::Retired);
                self.shared.send(from, answer);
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
            self.shared.send(from, Group::message(partition, to, message.from, Body::Lost));
            return;
        }
        let Ok(group) = Group::blank(partition, to, &mut self.shared) else {
            self.shared.dropped += 1;
            return;
        };
        self.groups.insert(partition, group);
        self.shared.outputs.push_back(Output::ReplicaCreated { partition });
        self.with(partition, |group, shared| group.receive(from, message, shared));
    }

    /// Tells the leader that a replica is damaged, until the group has removed it. Returns whether the message was for
    /// the damaged replica.
    fn is_for_damaged(&mut self, from: NodeId, message: &GroupMessage, from_leader: bool) -> bool {
        let partition = message.partition;
        let Some(replica) = self.damaged.get(&partition).map(|damaged| damaged.stored.replica) else {
            return false;
        };
        let removed = message.to == replica && message.body == Body::Retired;
        // The group has added this node again, so it has removed the damaged replica.
        let successor = message.to > replica && from_leader;
        if removed || successor {
            self.damaged.remove(&partition);
            self.note_destroyed(partition, replica);
            self.shared.keep(Write::Destroy { partition, replica });
        } else if message.to == replica {
            let answer = Group::message(partition, replica, message.from, Body::Lost);
            self.shared.send(from, answer);
        }
        !successor
    }

    /// The link to a node is up.
    pub fn link_up(&mut self, node: NodeId, now: Timestamp) {
        self.advance_to(now);
        if self.shared.linked.insert(node) {
            self.link_changed(node, true);
        }
    }

    /// The link to a node is down: survivors take over its leaderships as soon as that is safe.
    pub fn link_down(&mut self, node: NodeId, now: Timestamp) {
        self.advance_to(now);
        if self.shared.linked.remove(&node) {
            self.shared.outbox.remove(&node);
            self.shared.dates.remove(&node);
            self.link_changed(node, false);
        }
    }

    fn link_changed(&mut self, node: NodeId, up: bool) {
        for (partition, group) in self.groups.iter_mut() {
            group.link_changed(node, up, &mut self.shared);
            self.touched.insert(partition);
        }
    }

    /// Changes the members of a group that this node leads. `based_on` is the [`GroupStatus::config`] that the decision
    /// was based on; if another configuration is in force, the change is refused, so that concurrent decisions do not
    /// mix. `Ok` does not mean that the change will happen: check [`Driver::group`].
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
        self.with(partition, |group, shared| group.change(based_on, change, shared))
            .unwrap_or(Err(ChangeError::NotLeader))
    }

    /// Starts a leadership transfer to the voter on `to`, if it is linked, has caught up, and reports free disk space.
    /// Returns whether it started. Proposals are refused until the transfer ends or is cancelled, after half a second.
    pub fn transfer(&mut self, partition: PartitionId, to: NodeId, now: Timestamp) -> bool {
        self.advance_to(now);
        self.with(partition, |group, shared| group.transfer(to, shared)).unwrap_or(false)
    }

    /// Starts to transfer every leadership to the best candidate that is not in `stopping`: before this node stops.
    /// Returns the number of transfers.
    pub fn hand_over(&mut self, stopping: &BTreeSet<NodeId>, now: Timestamp) -> usize {
        self.advance_to(now);
        let led = self.led();
        let mut hand_over = |partition: &PartitionId| {
            self.with(*partition, |group, shared| group.hand_over(stopping, shared)).unwrap_or(false)
        };
        led.iter().filter(|partition| hand_over(partition)).count()
    }

    /// When to call [`Driver::handle_deadline`] next.
    pub fn next_deadline(&self) -> Timestamp {
        match self.shared.timers.first() {
            _ if self.groups.is_empty() && self.damaged.is_empty() => Timestamp::NEVER,
            Some((at, _)) => self.next_active_tick().min(self.split_at).min(*at),
            None => self.next_active_tick().min(self.split_at),
        }
    }

    /// The next tick with something to do.
    fn next_active_tick(&self) -> Timestamp {
        let ticks = if self.ticking.is_empty() { self.ticks_to_beat() } else { 1 };
        self.next_tick + self.shared.config.tick * (ticks - 1)
    }

    /// The number of ticks until the next heartbeat.
    fn ticks_to_beat(&self) -> u32 {
        let beat = self.shared.config.ticks(self.shared.config.heartbeat);
        u32::try_from(beat - self.ticks % beat).unwrap_or(u32::MAX)
    }

    /// Handles everything that is due.
    pub fn handle_deadline(&mut self, now: Timestamp) {
        self.advance_to(now);
        let now = self.shared.now;
        while let Some((at, partition)) = self.shared.timers.first().copied()
            && at <= now
        {
            self.shared.timers.pop_first();
            self.with(partition, Group::on_timer);
        }
        if self.split_at <= now {
            self.pursue_splits();
        }
        if now < self.next_active_tick() {
            return;
        }
        self.shared.listings.expire(now);
        let tick = self.shared.config.tick;
        // After a pause, missed ticks are not repeated: continue at the next heartbeat, and from the current time.
        let mut passed = 1;
        while passed < self.ticks_to_beat() && self.next_tick + tick * passed <= now {
            passed += 1;
        }
        let beat = passed == self.ticks_to_beat();
        self.next_tick = self.next_tick + tick * passed;
        if self.next_tick <= now {
            self.next_tick = now + tick;
        }
        let before = self.ticks;
        self.ticks += passed as usize;
        if beat && self.depth() > 0 {
            self.split_at = self.split_at.min(now + tick);
        }
        let handled: Vec<_> = if beat { self.groups.keys().collect() } else { self.ticking.to_vec() };
        let ticks = self.ticks;
        for partition in handled {
            self.with(partition, |group, shared| group.tick(ticks, beat, shared));
        }
        let inquire = self.shared.config.ticks(INQUIRE_DAMAGED);
        if before / inquire < self.ticks / inquire {
            for (partition, damaged) in &self.damaged {
                for node in self.shared.linked.clone() {
                    let inquiry =
                        Group::message(*partition, damaged.stored.replica, ReplicaId(0), Body::Inquiry);
                    self.shared.send(node, inquiry);
                }
            }
        }
    }

    /// The next output. First handles the marked groups, each once.
    pub fn poll_output(&mut self) -> Option<Output> {
        if let Some(output) = self.shared.outputs.pop_front() {
            return Some(output);
        }
        while let Some(partition) = self.next_touched() {
            let Some(group) = self.groups.get_mut(partition) else {
                continue;
            };
            group.drain(&mut self.shared);
            let size = group.size(&self.shared);
            self.shared.weigh(|memory| memory.count(partition, size));
            if group.is_doomed() {
                self.destroy(partition);
            } else if group.needs_tick(&self.shared) {
                self.ticking.insert(partition);
            } else {
                self.ticking.remove(partition);
            }
        }
        // First, so that the disk writes while other nodes work.
        if let Some(persist) = self.shared.close_batch() {
            self.shared.outputs.push_back(persist);
        }
        while let Some((to, mut messages)) = self.shared.outbox.pop_first() {
            while !messages.is_empty() {
                let mut bytes = 0;
                let fitting = messages.iter().take_while(|message| {
                    bytes += message.weight();
                    bytes <= FRAME_BYTES
                });
                // A single message may have the length of the longest command.
                let rest = messages.split_off(fitting.count().max(1));
                self.shared.outputs.push_back(Output::Frame { to, messages });
                messages = rest;
            }
        }
        self.shared.outputs.pop_front()
    }

    fn next_touched(&mut self) -> Option<PartitionId> {
        if !self.shared.children.is_empty() {
            self.found_children();
        }
        self.touched.pop_first()
    }

    /// The status of this node's replica of a partition; `None` if there is none.
    pub fn group(&self, partition: PartitionId) -> Option<GroupStatus> {
        match self.groups.get(partition) {
            Some(group) => Some(group.status(&self.shared)),
            None => Some(self.damaged.get(&partition)?.status.clone()),
        }
    }

    /// The leader of a partition, if this node has a replica of it, knows the leader, and is linked to it.
    pub fn leader(&self, partition: PartitionId) -> Option<NodeId> {
        self.groups.get(partition)?.leader(&self.shared)
    }

    /// The partitions with a replica on this node (perhaps without data yet).
    pub fn replicas(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.groups.keys()
    }

    /// The state of a partition as applied on this node; `None` without a replica with data.
    pub fn state(&self, partition: PartitionId) -> Option<&StateMachine> {
        self.groups.get(partition)?.machine()
    }

    /// The state that [`Driver::read_stale`] reads.
    pub(crate) fn stale_state(&self, partition: PartitionId) -> Option<&StateMachine> {
        self.state(partition).or_else(|| self.damaged.get(&partition)?.machine())
    }

    /// Number of messages that were dropped because no correct replica sends them.
    pub fn dropped(&self) -> u64 {
        self.shared.dropped
    }

    /// Collects what is applied from now on, for [`Driver::take_observed`].
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn observe(&mut self) {
        self.shared.observed.on = true;
    }

    /// What was applied since the last call.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn take_observed(&mut self) -> super::Observed {
        let on = self.shared.observed.on;
        std::mem::replace(&mut self.shared.observed, super::Observed { on, ..super::Observed::default() })
    }

    /// The groups that this node believes it leads, each with its term.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn leading(&self) -> impl Iterator<Item = (PartitionId, u64)> {
        self.groups.iter().filter(|(_, group)| group.is_leader()).map(|(id, group)| (id, group.term()))
    }
}
