//! The disk of a simulated node. It is slow, stalled or full at times. When its machine loses power, it keeps only
//! some first batches of those not written yet, and no large snapshot that no batch refers to. Written data may be
//! damaged.
//!
//! `storage` has its own tests of torn and damaged files. Here, a batch is there whole or not at all, and a damaged
//! replica is what `storage` would find of it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use super::{Event, World};
use crate::checks::invariants::stale_reads_stay::Shown;
use crate::checks::invariants::{disk_stops_nothing, within_level};
use roundtable_core::access::AccessList;
use roundtable_core::codec::encoded_bytes;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::time::Timestamp;
use roundtable_protocol::{MemberNotes, Output, Protocol, RememberedMember, Resume};
use roundtable_replication::{HardState, LargeSnapshot, Stored, StoredSnapshot, Write};
use roundtable_ring::{Growth, Hosts, PartitionCount, PlacementPolicy};
use roundtable_wire::Lineage;

/// Incarnations reserved for each start of a node, as in `node::data`.
const INCARNATIONS_PER_START: u64 = 1 << 32;
/// Microseconds that a batch takes on a healthy disk, least and most.
pub(crate) const GOOD_LATENCY_US: (u64, u64) = (100, 2_000);
/// A large snapshot takes at most as long as this many batches.
const SAVED_BATCHES: u64 = 1000;
/// The most batches that wait for the disk. A real one takes more, and larger ones.
const QUEUED_BATCHES: usize = 32;

/// What is left of a damaged replica.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Remains {
    /// Its snapshot, and this many eighths of the log after it.
    Log(usize),
    /// Only the fact that it existed.
    Nothing,
}

impl Remains {
    pub(crate) fn draw(rng: &mut StdRng) -> Self {
        if rng.random_bool(0.25) { Self::Nothing } else { Self::Log(rng.random_range(0..8)) }
    }
}

/// The contents of a disk, and its condition.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    swarm: Option<SwarmFile>,
    pub(crate) level: Level,
    hosts: Hosts,
    notes: MemberNotes,
    growth: Growth,
    policy: PlacementPolicy,
    lineage: Lineage,
    pub(crate) access: Option<Arc<AccessList>>,
    stored: Stored,
    /// Batches that are not written yet.
    under_way: VecDeque<(u64, Vec<Write>)>,
    /// Large snapshots that are not written yet, and those that are but that no batch refers to. No restart finds them.
    saving: BTreeMap<u64, StoredSnapshot>,
    saved: BTreeMap<u64, StoredSnapshot>,
    done_at: Timestamp,
    /// The longest latency of a batch that the node has not been told.
    longest_sync: Option<Duration>,
    /// How often the node has started with this disk.
    pub(crate) starts: u64,
    /// Nothing is written before this time: the disk is full, or hangs.
    pub(crate) stuck_until: Timestamp,
    /// Microseconds that a batch takes, least and most.
    pub(crate) latency_us: (u64, u64),
    /// `None`: the size of a batch doesn't matter.
    pub(crate) bytes_per_second: Option<u64>,
}

#[derive(Debug)]
struct SwarmFile {
    id: SwarmId,
    partitions: PartitionCount,
    members: Vec<RememberedMember>,
    /// The members as written before: a crash may bring them back.
    members_before: Vec<RememberedMember>,
}

impl Disk {
    pub(crate) fn new() -> Self {
        Self { latency_us: GOOD_LATENCY_US, ..Self::default() }
    }

    /// The node enters a swarm. This is on the disk before anything else happens.
    pub(crate) fn begin(&mut self, id: SwarmId, partitions: PartitionCount) {
        let members = Vec::new();
        self.swarm = Some(SwarmFile { id, partitions, members_before: members.clone(), members });
        (self.stored, self.growth, self.policy, self.lineage) = Default::default();
    }

    pub(crate) fn has_swarm(&self) -> bool {
        self.swarm.is_some()
    }

    /// Drops all data of the swarm.
    pub(crate) fn abandon(&mut self) {
        self.swarm = None;
        self.stored = Stored::default();
        self.under_way.clear();
        self.saving.clear();
        self.saved.clear();
    }

    pub(crate) fn remember(&mut self, members: Vec<RememberedMember>) {
        if let Some(swarm) = &mut self.swarm {
            swarm.members_before = std::mem::replace(&mut swarm.members, members);
        }
    }

    /// The members were written long ago, so no crash loses them.
    pub(crate) fn sync_members(&mut self) {
        if let Some(swarm) = &mut self.swarm {
            swarm.members_before.clone_from(&swarm.members);
        }
    }

    /// Whether the disk accepts another batch.
    pub(crate) fn can_accept(&self) -> bool {
        self.under_way.len() < QUEUED_BATCHES
    }

    /// Takes a batch; returns when it will be written.
    pub(crate) fn persist(
        &mut self,
        batch: u64,
        writes: Vec<Write>,
        rng: &mut StdRng,
        now: Timestamp,
    ) -> Timestamp {
        let (low, high) = self.latency_us;
        let latency = Duration::from_micros(rng.random_range(low..=high));
        let takes = self.bytes_per_second.map_or(0, |rate| encoded_bytes(&writes) as u64 * 1_000_000 / rate);
        let writes = writes.into_iter().map(|write| write.resolve(&mut self.saved)).collect();
        self.under_way.push_back((batch, writes));
        self.longest_sync = self.longest_sync.max(Some(latency));
        self.done_at = self.done_at.max(self.stuck_until).max(now + latency) + Duration::from_micros(takes);
        self.done_at
    }

    /// Takes a large snapshot; returns when it will be written.
    fn save(&mut self, snapshot: LargeSnapshot, rng: &mut StdRng, now: Timestamp) -> Timestamp {
        let (_, batch) = self.latency_us;
        let latency = Duration::from_micros(rng.random_range(batch..=SAVED_BATCHES * batch));
        self.saving.insert(snapshot.id, snapshot.stored());
        self.stuck_until.max(now + latency)
    }

    /// The disk has written this snapshot. Returns whether it was still needed.
    fn note_saved(&mut self, id: u64) -> bool {
        let saved = self.saving.remove(&id).map(|snapshot| self.saved.insert(id, snapshot));
        saved.is_some()
    }

    /// The disk has written everything up to this batch.
    pub(crate) fn written(&mut self, batch: u64) {
        while self.under_way.front().is_some_and(|(first, _)| *first <= batch)
            && let Some((_, writes)) = self.under_way.pop_front()
        {
            self.write(writes);
        }
    }

    fn write(&mut self, writes: Vec<Write>) {
        for write in writes {
            self.stored.apply_soundly(write);
        }
    }

    /// The machine loses power. Some first batches of the unwritten ones may survive.
    pub(crate) fn lose_unwritten(&mut self, rng: &mut StdRng) {
        let surviving = rng.random_range(0..=self.under_way.len());
        for (_, writes) in std::mem::take(&mut self.under_way).into_iter().take(surviving) {
            self.write(writes);
        }
        self.saving.clear();
        self.saved.clear();
        self.done_at = Timestamp::ZERO;
        self.stuck_until = Timestamp::ZERO;
        if let Some(swarm) = &mut self.swarm
            && rng.random_bool(0.2)
        {
            swarm.members = swarm.members_before.clone();
        }
    }

    /// A part of a replica is lost, and the node can detect that.
    pub(crate) fn damage(&mut self, partition: PartitionId, left: Remains) {
        let Some(replica) = self.stored.replicas.get_mut(&partition) else { return };
        replica.damaged = true;
        match left {
            Remains::Log(eighths) => replica.entries.truncate(replica.entries.len() * eighths / 8),
            Remains::Nothing => {
                (replica.state, replica.hard_state) = (None, HardState::default());
                (replica.first, replica.entries) = (1, VecDeque::new());
            }
        }
    }

    /// The partitions that have a replica here.
    pub(crate) fn replicas(&self) -> Vec<PartitionId> {
        self.stored.replicas.keys().copied().collect()
    }

    pub(crate) fn is_damaged(&self, partition: PartitionId) -> bool {
        self.stored.replicas.get(&partition).is_some_and(|replica| replica.damaged)
    }

    /// Starts the node with what is on the disk; `None`: it is in no swarm.
    pub(crate) fn open(&mut self) -> Option<Resume> {
        self.starts += 1;
        let swarm = self.swarm.as_ref()?;
        if self.stored.replicas.is_empty() && swarm.members.is_empty() {
            // The node had only just entered the swarm.
            self.swarm = None;
            return None;
        }
        Some(Resume {
            swarm: swarm.id,
            partitions: swarm.partitions,
            growth: self.growth,
            policy: self.policy.clone(),
            lineage: self.lineage.clone(),
            level: self.level,
            incarnation: (self.starts + 1) * INCARNATIONS_PER_START,
            members: swarm.members.clone(),
            hosts: self.hosts.clone(),
            notes: self.notes.clone(),
            stored: self.stored.clone(),
            findings: Vec::new(),
        })
    }
}

impl World {
    /// Carries out an output of a node's `Protocol` that concerns its disk.
    pub(crate) fn keep(&mut self, node: NodeId, output: Output) {
        let now = self.now;
        let Some(machine) = self.machines.get_mut(&node) else { return };
        let life = machine.life;
        // A partition reaches the floor without its absent replicas.
        let floor = self.upgrade.new.floor.min(machine.program.binary);
        let Some(disk) = &mut machine.disk else { return };
        if disk.level < Level::LATEST
            && let Err(violation) =
                within_level::check(node, "data", within_level::stored(&output), disk.level.max(floor))
        {
            return self.violate(violation);
        }
        match output {
            Output::Begin { swarm, partitions, level } => {
                disk.level = level;
                machine.stall_detector.begin();
                disk.begin(swarm, partitions);
                disk.access.clone_from(&machine.access);
            }
            Output::Abandon { .. } => {
                machine.stall_detector.begin();
                disk.abandon();
            }
            Output::Remember { members, hosts, notes } => {
                (disk.hosts, disk.notes) = (hosts, notes);
                disk.remember(members);
            }
            // A crash may come before it is written, and nothing must depend on it.
            Output::Grown(growth) if self.rng.random_bool(0.7) => disk.growth = growth,
            Output::SavePolicy(policy) => disk.policy = policy,
            Output::SaveLineage { lineage, .. } => disk.lineage = lineage,
            Output::Persist { batch, writes } => {
                machine.stall_detector.note_given(batch);
                let done = disk.persist(batch, writes, &mut self.rng, now);
                self.schedule(done.since(now), Event::Persisted { node, life, batch });
            }
            Output::Save(snapshot) => {
                let id = snapshot.id;
                let done = disk.save(snapshot, &mut self.rng, now);
                self.schedule(done.since(now), Event::Saved { node, life, id });
                self.count("snapshots saved beside the log");
            }
            Output::Discard(id) => {
                disk.saving.remove(&id);
                disk.saved.remove(&id);
            }
            _ => {}
        }
    }

    /// Ends a node's process in order. It waits for a disk that works, and otherwise ends as in a crash.
    pub(crate) fn stop(&mut self, node: NodeId) {
        if self.machines.get(&node).is_some_and(|machine| !machine.is_paused) {
            let shown = Shown::by(self, &[node]);
            self.with(node, Protocol::save_commits);
            if self.close_disk(node)
                && let Err(violation) = shown.check(self)
            {
                self.violate(violation);
            }
        }
        self.crash(node, false);
    }

    /// Lets the disk of a node that ends write all its batches. `false`: it is full or hangs, or there is none.
    pub(super) fn close_disk(&mut self, node: NodeId) -> bool {
        let disk = self.machines.get_mut(&node).and_then(|machine| machine.disk.as_mut());
        disk.filter(|disk| disk.stuck_until <= self.now).map(|disk| disk.written(u64::MAX)).is_some()
    }

    /// Saves the level of a node's swarm, unless its disk accepts nothing now.
    pub(crate) fn save_level(&mut self, node: NodeId, level: Level) {
        let now = self.now;
        let Some(machine) = self.machines.get_mut(&node) else { return };
        if let Some(disk) = &mut machine.disk {
            if now < disk.stuck_until {
                return;
            }
            disk.level = level;
        }
        if let Some(protocol) = &mut machine.protocol {
            protocol.level_saved(level, machine.clock.show(now));
        }
    }

    pub(crate) fn persisted(&mut self, node: NodeId, batch: u64) {
        let Some(machine) = self.machines.get_mut(&node) else { return };
        let longest_sync = machine.disk.as_mut().and_then(|disk| {
            disk.written(batch);
            disk.longest_sync.take()
        });
        machine.stall_detector.note_written(batch);
        self.with(node, |protocol, now| protocol.persisted(batch, longest_sync, now));
    }

    pub(crate) fn saved(&mut self, node: NodeId, id: u64) {
        let disk = self.machines.get_mut(&node).and_then(|machine| machine.disk.as_mut());
        if disk.is_some_and(|disk| disk.note_saved(id)) {
            self.with(node, |protocol, now| protocol.saved(id, now));
        }
    }

    /// Checks whether a disk keeps up, as the runtime does between two iterations.
    pub(crate) fn look_at_disk(&mut self, node: NodeId) {
        let now = self.now;
        let Some(machine) = self.machines.get_mut(&node) else { return };
        let (Some(disk), Some(protocol)) = (&mut machine.disk, &mut machine.protocol) else { return };
        let (was_stalled, was_waited_for) =
            (machine.stall_detector.is_stalled(), machine.stall_detector.timeout().is_some());
        machine.takes_in = machine.stall_detector.look(disk.can_accept(), now);
        let (is_stalled, timeout) = (machine.stall_detector.is_stalled(), machine.stall_detector.timeout());
        let look = Event::LookAtDisk { node, life: machine.life };
        let lets_in = machine.takes_in && !machine.held.is_empty();
        protocol.set_stalled(is_stalled);
        if lets_in {
            self.schedule(Duration::ZERO, look);
        } else if let Some(timeout) = timeout.filter(|_| !was_waited_for) {
            self.schedule(timeout, look);
        }
        if is_stalled != was_stalled {
            if is_stalled {
                self.count("disks found stalled");
            }
            self.drain(node);
        }
    }

    /// Handles the inputs that waited for the disk, once the node takes inputs again.
    pub(crate) fn let_in(&mut self, node: NodeId) {
        self.with(node, |_, _| {});
        let Some(machine) = self.machines.get_mut(&node).filter(|machine| machine.takes_in) else { return };
        let held = std::mem::take(&mut machine.held);
        if let Some((since, event)) = held.front()
            && let Err(violation) = disk_stops_nothing::check(node, self.now.since(*since), event)
        {
            self.violate(violation);
        }
        for (_, event) in held {
            self.handle(event);
        }
    }

    /// Stalls a disk until this time.
    pub(crate) fn stall(&mut self, node: NodeId, until: Timestamp) {
        if let Some(disk) = self.machines.get_mut(&node).and_then(|machine| machine.disk.as_mut()) {
            disk.stuck_until = disk.stuck_until.max(until);
            self.count("stalled disks");
        }
    }

    /// Makes a disk healthy again, so that it writes the waiting batches.
    pub(crate) fn mend_disk(&mut self, node: NodeId) {
        let now = self.now;
        let Some(machine) = self.machines.get_mut(&node) else { return };
        let life = machine.life;
        let Some(disk) = &mut machine.disk else { return };
        let (_, latency) = GOOD_LATENCY_US;
        (disk.latency_us, disk.stuck_until) = (GOOD_LATENCY_US, Timestamp::ZERO);
        disk.done_at = disk.done_at.min(now + Duration::from_micros(latency));
        let saving: Vec<u64> = disk.saving.keys().copied().collect();
        if let Some((batch, _)) = disk.under_way.back() {
            let (batch, after) = (*batch, disk.done_at.since(now));
            self.schedule(after, Event::Persisted { node, life, batch });
        }
        for id in saving {
            self.schedule(Duration::from_micros(latency), Event::Saved { node, life, id });
        }
    }

    /// The replicas on a disk, to copy them or to put a copy back.
    pub(crate) fn stored(&mut self, node: NodeId) -> &mut Stored {
        &mut self.machines.get_mut(&node).and_then(|machine| machine.disk.as_mut()).expect("a disk").stored
    }

    /// Damages a replica on the disk of a machine that is down.
    pub(crate) fn damage(&mut self, node: NodeId, partition: PartitionId, left: Remains) {
        if let Some(disk) = self.machines.get_mut(&node).and_then(|machine| machine.disk.as_mut()) {
            disk.damage(partition, left);
        }
    }
}

#[cfg(test)]
impl World {
    /// A node that is down has lost the note of its last growth. With `is_damaged`, its replicas have also lost their logs.
    pub(crate) fn lose_growth(&mut self, node: NodeId, is_damaged: bool) {
        let disk = self.machines.get_mut(&node).unwrap().disk.as_mut().unwrap();
        disk.growth = Growth::default();
        for partition in disk.replicas().into_iter().filter(|_| is_damaged) {
            disk.damage(partition, Remains::Log(0));
        }
    }
}
