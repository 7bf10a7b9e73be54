//! What the groups of a node share during a call: time, randomness, links, and the outgoing messages and outputs.
//!
//! A group never keeps a reference to it, but borrows it for one call, so no group sees another one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rand::rngs::StdRng;

use super::caches::CacheTable;
use super::digests::Digests;
use super::durable::{LargeSnapshot, Write};
use super::group::{FullDisk, Group, WallClock};
use super::listings::Listings;
use super::memory::NodeMemory;
use super::snapshot::TransferTotals;
use super::time_slicer::TimeSlicer;
use super::{InvalidMessage, MultiRaftConfig, Outcome, Output, Refusal};
use roundtable_core::id::{KeyRule, NodeId, PartitionId, Version};
use roundtable_core::level::Level;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_ring::{Division, Span};
use roundtable_state_machine::QueryResult;
use roundtable_wire::raft::GroupMessage;

/// The context of all groups of a node.
#[derive(Debug)]
pub(super) struct GroupContext {
    pub(super) me: NodeId,
    pub(super) config: MultiRaftConfig,
    pub(super) now: Timestamp,
    pub(super) rng: StdRng,
    /// The partitions at the depth that all shall have; `None` without a swarm.
    pub(super) division: Option<Division>,
    pub(super) rule: KeyRule,
    /// Replicas of children that splits have made, for the driver to found.
    pub(super) children: Vec<Group>,
    pub(super) linked: BTreeSet<NodeId>,
    pub(super) outbox: VecMap<NodeId, Vec<GroupMessage>>,
    pub(super) outputs: VecDeque<Output>,
    pub(super) timers: BTreeSet<(Timestamp, PartitionId)>,
    /// The partition of each wait, so that it can be cancelled.
    pub(super) waits: BTreeMap<u64, PartitionId>,
    /// The partition of each snapshot that is being written beside the batches.
    pub(super) saving: BTreeMap<u64, PartitionId>,
    pub(super) outgoing: TransferTotals,
    pub(super) incoming: TransferTotals,
    pub(super) listings: Listings,
    pub(super) caches: CacheTable,
    pub(super) slicer: TimeSlicer,
    /// Why the last message was dropped: see [`MultiRaft::take_invalid`](crate::MultiRaft::take_invalid).
    pub(super) invalid: Option<InvalidMessage>,
    /// The minimum for the numbers of a new generation of a group: see `group::recovery`.
    pub(super) clock_floor: u64,
    /// The level of this member, which a recovered partition begins with.
    pub(super) level: Level,
    /// The wall clocks of this node and of linked ones: see `group::dates`.
    pub(super) wall_clocks: VecMap<NodeId, WallClock>,
    pub(super) ignores_time_off: bool,
    pub(super) digests: Digests,
    /// The highest version or token that is known from any partition: see `group::numbers`.
    pub(super) issued: Version,
    /// Whether the disk is full: see `group::disk_full`.
    pub(super) full_disk: Option<FullDisk>,
    /// Bytes of the deletions of keys that were admitted to full disks since the last heartbeat: see `group::deletions`.
    pub(super) key_deletion_bytes: usize,
    /// The memory of all replicas.
    pub(super) memory: NodeMemory,
    /// The writes of this pass, and the number of their batch.
    writes: Vec<Write>,
    batch: u64,
    /// All batches up to this one are on the disk.
    pub(super) persisted: u64,
    /// Groups with messages to send when a batch is on the disk.
    awaiting: BTreeSet<(u64, PartitionId)>,
    next_id: u64,
    #[cfg(any(test, feature = "testing"))]
    pub(super) observed: super::Observed,
}

impl GroupContext {
    pub(super) fn new(me: NodeId, config: MultiRaftConfig, rng: StdRng, now: Timestamp) -> Self {
        Self {
            me,
            config,
            now,
            rng,
            division: None,
            rule: KeyRule::Tag,
            children: Vec::new(),
            linked: BTreeSet::new(),
            outbox: VecMap::new(),
            outputs: VecDeque::new(),
            timers: BTreeSet::new(),
            waits: BTreeMap::new(),
            saving: BTreeMap::new(),
            outgoing: TransferTotals::default(),
            incoming: TransferTotals::default(),
            listings: Listings::default(),
            caches: CacheTable::default(),
            slicer: TimeSlicer::default(),
            invalid: None,
            clock_floor: 0,
            level: Level::ONE,
            wall_clocks: VecMap::new(),
            ignores_time_off: false,
            digests: Digests::default(),
            issued: Version(0),
            full_disk: None,
            key_deletion_bytes: 0,
            memory: NodeMemory::new(),
            writes: Vec::new(),
            batch: 1,
            persisted: 0,
            awaiting: BTreeSet::new(),
            next_id: 1,
            #[cfg(any(test, feature = "testing"))]
            observed: super::Observed::default(),
        }
    }

    /// The child that a partition gets with its split to this depth.
    pub(super) fn child_of(&self, partition: PartitionId, depth: u8) -> Option<Span> {
        Some(self.division?.at(depth.checked_sub(1)?)?.with_id(partition)?.halves()?[1])
    }

    #[cfg_attr(
        not(any(test, feature = "testing")),
        expect(clippy::unused_self, reason = "only a simulator observes")
    )]
    pub(super) fn is_simulated(&self) -> bool {
        #[cfg(any(test, feature = "testing"))]
        return self.observed.on;
        #[cfg(not(any(test, feature = "testing")))]
        false
    }

    pub(super) fn is_disk_full(&self) -> bool {
        self.full_disk.is_some()
    }

    /// Updates the memory count, and emits an output if the node reaches its limit or falls below it.
    pub(super) fn update_memory(&mut self, change: impl FnOnce(&mut NodeMemory)) {
        let before = self.memory.is_full();
        change(&mut self.memory);
        if self.memory.is_full() != before {
            self.outputs.push_back(Output::MemoryFull(!before));
        }
    }

    pub(super) fn send(&mut self, to: NodeId, message: GroupMessage) {
        // Without a link the message would be lost anyway; Raft repeats what matters.
        if self.linked.contains(&to) {
            // Enough for most passes, so that it does not grow.
            self.outbox.entry(to).or_insert_with(|| Vec::with_capacity(24)).push(message);
        }
    }

    /// Adds a write to the current batch, if the node is durable.
    pub(super) fn persist(&mut self, write: Write) {
        if self.config.durable {
            self.writes.push(write);
        }
    }

    /// Writes a snapshot beside the batches.
    pub(super) fn save(&mut self, snapshot: LargeSnapshot) {
        self.saving.insert(snapshot.id, snapshot.partition);
        self.outputs.push_back(Output::Save(snapshot));
    }

    /// Discards a snapshot that is written beside the batches: no batch will refer to it.
    pub(super) fn discard(&mut self, id: u64) {
        self.saving.remove(&id);
        self.outputs.push_back(Output::Discard(id));
    }

    /// Number of writes in the current batch.
    pub(super) fn write_count(&self) -> usize {
        self.writes.len()
    }

    /// The number of the current batch.
    pub(super) fn batch(&self) -> u64 {
        self.batch
    }

    /// Closes the current batch.
    pub(super) fn close_batch(&mut self) -> Option<Output> {
        if self.writes.is_empty() {
            return None;
        }
        let batch = self.batch;
        self.batch += 1;
        Some(Output::Persist { batch, writes: std::mem::take(&mut self.writes) })
    }

    /// Marks a group that has messages to send as soon as the batch is on the disk.
    pub(super) fn await_batch(&mut self, batch: u64, partition: PartitionId) {
        self.awaiting.insert((batch, partition));
    }

    /// All batches up to this one are on the disk: returns the groups that waited for them.
    pub(super) fn awaited(&mut self, persisted: u64) -> BTreeSet<PartitionId> {
        self.persisted = self.persisted.max(persisted);
        let later = self.awaiting.split_off(&(persisted + 1, PartitionId(0)));
        std::mem::replace(&mut self.awaiting, later).into_iter().map(|(_, partition)| partition).collect()
    }

    /// Drops all pending writes because the swarm no longer exists.
    pub(super) fn forget_writes(&mut self) {
        self.writes.clear();
        self.saving.clear();
        self.awaiting.clear();
    }

    pub(super) fn outcome(&mut self, request: u64, result: Outcome) {
        self.waits.remove(&request);
        self.outputs.push_back(Output::Outcome { tag: request, result });
    }

    /// Answers a linearizable read or a wait.
    pub(super) fn answer(&mut self, request: u64, answer: QueryResult) {
        self.outcome(request, Outcome::Answer { answer, stale: false });
    }

    /// Answers a stale read. Without an answer, its client asks again.
    pub(super) fn answer_stale(&mut self, request: u64, answer: Option<QueryResult>) {
        match answer {
            Some(answer) => self.outcome(request, Outcome::Answer { answer, stale: true }),
            None => self.refuse(request, Refusal::Locked),
        }
    }

    /// Tells clients that wait for a single-key lease or an element to go on.
    pub(super) fn wake(&mut self, requests: impl IntoIterator<Item = u64>) {
        requests.into_iter().for_each(|request| self.answer(request, QueryResult::ElementReady));
    }

    pub(super) fn refuse(&mut self, request: u64, refusal: Refusal) {
        self.outcome(request, Outcome::Refused(refusal));
    }

    pub(super) fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }
}
