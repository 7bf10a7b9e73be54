//! Faults, drawn from the seed: which kinds a run has, when they strike, and which nodes.
//!
//! **What a storm never does**, because no guarantee covers it: it never loses an in-memory node, a disk, or a part
//! of a disk that a group cannot spare. A group can lose a node if its leader says that no change is under way and,
//! without the node and all that are lost already, a majority of its voters is left.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

use super::growth::DEPTH;
use crate::workloads::clients::REGISTERS;
use crate::world::disk::{Disk, GOOD_LATENCY_US, Remains};
use crate::world::machine::Machine;
use crate::world::network::LinkConditions;
use crate::world::{Alarm, World};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_replication::Role;
use roundtable_ring::ReplicaCount;

/// A group whose voters changed within this time cannot lose a node: the remaining ones must learn of the change,
/// even if their disks are slow.
const SETTLED: Duration = Duration::from_secs(5);

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// A process dies, and the kernel closes its connections.
    Kill,
    /// A machine loses power, and its peers get no notice.
    PowerCut,
    /// All durable machines lose power at once.
    Blackout,
    /// A machine loses its disk; a new node starts in its place.
    Wipe,
    /// A process is paused for a while.
    Pause,
    /// The leader of a key that is being read is cut off, and may be paused until others have taken over.
    Depose,
    /// Two sides cannot reach each other.
    Cut,
    /// One side cannot reach the other.
    CutOneWay,
    /// Some pairs cannot reach each other, but others still connect all nodes.
    CutPartly,
    /// One node joins.
    Join,
    /// One node leaves.
    Leave,
    /// Several nodes join and leave at once.
    Storm,
    /// A node hands over its leaderships, stops and restarts.
    Stop,
    /// A disk is slow for a while, or hangs.
    SlowDisk,
    /// A disk, or every disk, accepts nothing for seconds.
    StalledDisk,
    /// A disk loses a part of some replicas, which the node notices when it starts.
    Damage,
    /// A disk is full for a while.
    FullDisk,
    /// A node is at its memory limit for a while.
    FullMemory,
    /// A node writes snapshots of all its replicas, and truncates its logs.
    TakeSnapshots,
    /// Links lose messages, are slow, or unruly, for a while.
    LinkConditions,
    /// An operator removes a node, which may be down, cut off or running; a new node starts in its place.
    Remove,
    /// An operator changes the number of replicas.
    Replicas,
}

const ALL: [Fault; 20] = [
    Fault::Kill,
    Fault::PowerCut,
    Fault::Blackout,
    Fault::Wipe,
    Fault::Pause,
    Fault::Depose,
    Fault::Cut,
    Fault::CutOneWay,
    Fault::CutPartly,
    Fault::Join,
    Fault::Leave,
    Fault::Storm,
    Fault::Stop,
    Fault::SlowDisk,
    Fault::StalledDisk,
    Fault::Damage,
    Fault::FullDisk,
    Fault::FullMemory,
    Fault::TakeSnapshots,
    Fault::LinkConditions,
];

/// A fault that ends after a while.
#[derive(Debug, Clone, Copy)]
enum Lasting {
    Cut,
    /// When the network partition heals, this node is paused.
    CutThenPause(NodeId),
    /// At the end, readers connect to this node, which led this key.
    Deposed(NodeId, &'static str),
    /// At the end, the deposed leader can be reached again.
    Depose,
    /// At the end, this node's disk is lost.
    Wipe(NodeId),
    LinkConditions,
    FullDisk(NodeId),
    FullMemory(NodeId),
    SlowDisk(NodeId),
    Stop(NodeId),
}

#[derive(Debug)]
pub(crate) struct Storm {
    kinds: Vec<Fault>,
    /// The longest time between two faults.
    max_interval_ms: u64,
    durable: Durability,
    max_nodes: usize,
    /// By the number of the alarm that ends the fault.
    lasting: BTreeMap<u32, Lasting>,
    next: u32,
    pub(crate) is_over: bool,
}

/// Which nodes of a run have a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Durability {
    None,
    All,
    Some,
}

impl Durability {
    pub(crate) fn draw(self, world: &mut World) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::Some => world.rng.random(),
        }
    }
}

impl Storm {
    /// Each run has only some kinds of faults, so that frequent ones don't drown out rare ones.
    pub(crate) fn new(world: &mut World, durable: Durability, max_nodes: usize) -> Self {
        let mut kinds: Vec<Fault> = ALL.to_vec();
        kinds.shuffle(&mut world.rng);
        kinds.truncate(world.rng.random_range(3..=10));
        // Every run tests that reads are safe from old leaders.
        kinds.extend([Fault::Depose; 3]);
        if durable != Durability::None && world.rng.random_bool(0.4) {
            // A wipe needs groups that have not changed lately, so it is tried often, and nodes neither join nor
            // leave.
            kinds.retain(|kind| !matches!(kind, Fault::Join | Fault::Leave | Fault::Storm));
            kinds.extend([Fault::Wipe; 3]);
        }
        let max_interval_ms = world.rng.random_range(400..2500);
        world.network.conditions = LinkConditions::usual();
        world.alarm(Duration::from_millis(500), Alarm::Fault);
        Self { kinds, max_interval_ms, durable, max_nodes, lasting: BTreeMap::new(), next: 0, is_over: false }
    }

    /// Lets nodes stop often, as in a swarm of two that is upgraded again and again.
    pub(crate) fn stop_often(&mut self) {
        self.kinds.extend([Fault::Stop; 4]);
    }

    /// Lets an operator remove nodes, and change the number of replicas if the swarm is to have five.
    pub(crate) fn operate(&mut self, world: &World) {
        self.kinds.extend([Fault::Remove; 2]);
        self.kinds.extend((world.replicas == ReplicaCount::Five).then_some(Fault::Replicas));
    }

    /// The next fault strikes.
    pub(crate) fn strike(&mut self, world: &mut World) {
        if self.is_over {
            return;
        }
        let next = world.ms(50, self.max_interval_ms);
        world.alarm(next, Alarm::Fault);
        let Some(fault) = self.kinds.choose(&mut world.rng).copied() else { return };
        let up = world.up();
        let Some(node) = up.choose(&mut world.rng).copied() else { return };
        match fault {
            Fault::Kill => self.kill(world, node, false),
            Fault::PowerCut => self.kill(world, node, true),
            Fault::Blackout => blackout(world),
            Fault::Wipe => self.wipe(world, &up),
            Fault::Pause => {
                world.count("pauses");
                let pause = if world.rng.random() { world.ms(50, 500) } else { world.ms(500, 6_000) };
                world.pause(node, pause);
            }
            Fault::Depose => self.depose(world),
            Fault::Cut | Fault::CutOneWay | Fault::CutPartly => self.cut(world, fault, &up),
            Fault::Join => self.join(world),
            Fault::Leave => leave(world, node),
            Fault::Storm => {
                world.count("membership storms");
                for _ in 0..world.rng.random_range(2..=3) {
                    self.join(world);
                }
                for node in up.into_iter().take(2) {
                    leave(world, node);
                }
            }
            Fault::Stop => self.stop(world, node),
            Fault::SlowDisk => self.slow_disk(world, node),
            Fault::StalledDisk => stall(world, node),
            Fault::Damage => damage(world, &up),
            Fault::FullDisk => self.full_disk(world, node),
            Fault::FullMemory => self.full_memory(world, node),
            Fault::TakeSnapshots => take_snapshots(world, node),
            Fault::LinkConditions => self.conditions(world),
            Fault::Remove => world.replace_any(node, self.durable),
            Fault::Replicas => world.switch_replicas(node),
        }
    }

    fn last(&mut self, world: &mut World, what: Lasting, low_ms: u64, high_ms: u64) {
        let after = world.ms(low_ms, high_ms);
        self.last_for(world, what, after);
    }

    fn last_for(&mut self, world: &mut World, what: Lasting, after: Duration) {
        self.lasting.insert(self.next, what);
        world.alarm(after, Alarm::Over(self.next));
        self.next += 1;
    }

    /// A lasting fault ends.
    pub(crate) fn over(&mut self, world: &mut World, number: u32) {
        match self.lasting.remove(&number) {
            Some(Lasting::Cut) => world.heal(),
            Some(Lasting::Deposed(leader, key)) => world.deposed = Some((leader, key)),
            Some(Lasting::Depose) => {
                world.deposed = None;
                world.heal();
            }
            Some(Lasting::CutThenPause(node)) => {
                world.heal();
                let pause = world.ms(2_500, 5_000);
                world.pause(node, pause);
            }
            Some(Lasting::Wipe(node)) => {
                if world.protocol(node).is_some() {
                    self.lose(world, node, true);
                }
            }
            Some(Lasting::LinkConditions) => world.network.conditions = LinkConditions::usual(),
            Some(Lasting::FullDisk(node)) => free_disk(world, node),
            Some(Lasting::FullMemory(node)) => limit_memory(world, node, u64::MAX),
            Some(Lasting::SlowDisk(node)) => {
                if let Some(disk) = disk_of(world, node) {
                    disk.latency_us = GOOD_LATENCY_US;
                }
            }
            Some(Lasting::Stop(node)) if world.protocol(node).is_some() => {
                world.stop(node);
                let after = world.ms(50, 1_500);
                world.restart_in(node, after);
            }
            Some(Lasting::Stop(_)) | None => {}
        }
    }

    fn kill(&mut self, world: &mut World, node: NodeId, power: bool) {
        if !world.machines[&node].is_durable() {
            return self.lose(world, node, power);
        }
        world.count(if power { "power cuts" } else { "kills" });
        world.crash(node, power);
        let long = world.rng.random_bool(0.1);
        let after = if long { world.ms(2_000, 15_000) } else { world.ms(20, 3_000) };
        world.restart_in(node, after);
    }

    /// Loses a node for good, if the swarm survives that; a new node replaces it.
    fn lose(&mut self, world: &mut World, node: NodeId, power: bool) {
        if world.machines[&node].is_leaving || !may_be_lost(world, node) {
            return;
        }
        world.count(if world.machines[&node].is_durable() { "wipes" } else { "nodes lost" });
        world.crash(node, power);
        let again = world.ms(20, 300);
        let Some(machine) = world.machines.get_mut(&node) else { return };
        if machine.is_durable() && planted(Mutation::WipedNodeVotes) {
            machine.disk = Some(Disk::new());
            return world.restart_in(node, again);
        }
        machine.is_gone = true;
        self.join(world);
    }

    /// Loses a disk at the worst moment: while another node is behind after a network partition. When that node is
    /// back, a third one, which may lead, is paused.
    fn wipe(&mut self, world: &mut World, up: &[NodeId]) {
        let is_durable = |node: &&NodeId| world.machines[*node].is_durable();
        let durable: Vec<NodeId> = up.iter().filter(is_durable).copied().collect();
        let Some(lost) = durable.into_iter().find(|node| may_be_lost(world, *node)) else { return };
        let mut others: Vec<NodeId> = up.iter().copied().filter(|node| *node != lost).collect();
        others.shuffle(&mut world.rng);
        if let [behind, leading, ..] = others[..] {
            for node in up {
                world.block(behind, *node);
                world.block(*node, behind);
            }
            self.last_for(world, Lasting::Wipe(lost), Duration::from_millis(500));
            self.last(world, Lasting::CutThenPause(leading), 900, 1_800);
        }
    }

    fn join(&mut self, world: &mut World) {
        let stays = |machine: &&Machine| !machine.is_gone && !machine.is_leaving && !machine.is_visitor;
        if world.machines.values().filter(stays).count() < self.max_nodes {
            world.count("joins");
            let durable = self.durable.draw(world);
            world.start(durable, true);
        }
    }

    fn cut(&mut self, world: &mut World, fault: Fault, up: &[NodeId]) {
        world.count(match fault {
            Fault::CutOneWay => "one-way cuts",
            Fault::CutPartly => "partial cuts",
            _ => "cuts",
        });
        let mut nodes = up.to_vec();
        nodes.shuffle(&mut world.rng);
        if fault == Fault::CutPartly {
            for _ in 0..world.rng.random_range(1..=3) {
                if let (Some(a), Some(b)) =
                    (nodes.choose(&mut world.rng).copied(), nodes.choose(&mut world.rng).copied())
                {
                    world.block(a, b);
                    world.block(b, a);
                }
            }
        } else {
            let alone = world.rng.random_bool(0.5);
            let side = if alone { 1 } else { world.rng.random_range(1..nodes.len().max(2)) };
            let (left, right) = nodes.split_at(side.min(nodes.len()));
            let others: Vec<NodeId> =
                world.machines.keys().copied().filter(|node| !left.contains(node)).collect();
            for a in left {
                for b in if fault == Fault::Cut { &others } else { right } {
                    world.block(*a, *b);
                    if fault == Fault::Cut {
                        world.block(*b, *a);
                    }
                }
            }
        }
        self.last(world, Lasting::Cut, 200, 8_000);
    }

    /// Cuts off a leader. Readers connect to it when others lead: only the end of its lease keeps them from reading
    /// old data.
    fn depose(&mut self, world: &mut World) {
        let Some(key) = REGISTERS.choose(&mut world.rng).copied() else { return };
        let Some(leader) = leader_of(world, world.partition_of(key.as_bytes())) else { return };
        if world.machines[&leader].is_paused {
            return;
        }
        world.count("leaders deposed");
        for node in world.machines.keys().copied().collect::<Vec<_>>() {
            world.block(leader, node);
            world.block(node, leader);
        }
        // Long enough for others to take over and to write. The old leader continues before it hears from them.
        let (readers_from, until) = if world.rng.random_bool(0.75) {
            let pause = world.ms(2_500, 4_000);
            world.pause(leader, pause);
            (pause.saturating_sub(world.ms(200, 900)), pause + world.ms(50, 300))
        } else {
            (world.ms(1_000, 1_500), world.ms(2_000, 3_000))
        };
        self.last_for(world, Lasting::Deposed(leader, key), readers_from);
        self.last_for(world, Lasting::Depose, until);
    }

    fn stop(&mut self, world: &mut World, node: NodeId) {
        let machine = &world.machines[&node];
        if machine.is_durable() && !machine.is_leaving && !machine.is_paused {
            world.count("stops");
            world.machines.entry(node).and_modify(|machine| machine.is_stopping = true);
            world.with(node, roundtable_protocol::Protocol::hand_over);
            self.last(world, Lasting::Stop(node), 20, 300);
        }
    }

    fn slow_disk(&mut self, world: &mut World, node: NodeId) {
        let now = world.now;
        let hangs = world.rng.random_bool(0.3);
        let hang = world.ms(200, 3_000);
        let slow = world.rng.random_range(5_000..150_000);
        let Some(disk) = disk_of(world, node) else { return };
        if hangs {
            disk.stuck_until = now + hang;
        } else {
            disk.latency_us = (slow / 10, slow);
        }
        world.count("slow disks");
        self.last(world, Lasting::SlowDisk(node), 500, 5_000);
    }

    fn full_disk(&mut self, world: &mut World, node: NodeId) {
        let now = world.now;
        if disk_of(world, node).is_none() || world.machines[&node].is_paused {
            return;
        }
        let full_for = world.ms(300, 4_000);
        if let Some(disk) = disk_of(world, node) {
            disk.stuck_until = disk.stuck_until.max(now + full_for);
        }
        world.count("full disks");
        world.with(node, |protocol, _| protocol.set_full(true));
        self.last_for(world, Lasting::FullDisk(node), full_for);
    }

    fn full_memory(&mut self, world: &mut World, node: NodeId) {
        if world.machines[&node].is_paused {
            return;
        }
        world.count("full memories");
        limit_memory(world, node, 0);
        self.last(world, Lasting::FullMemory(node), 300, 6_000);
    }

    fn conditions(&mut self, world: &mut World) {
        world.count("bad links");
        let slow = world.rng.random_range(1_000..60_000);
        world.network.conditions = LinkConditions {
            latency_us: (80, slow),
            loss: [0.0, 0.01, 0.1][world.rng.random_range(0..3)],
            straggling: [0.0, 0.01, 0.05][world.rng.random_range(0..3)],
            unruly: world.rng.random(),
        };
        self.last(world, Lasting::LinkConditions, 500, 6_000);
    }

    /// Ends all faults: everything that was cut or stopped, or is down and can return, does so at once. Returns the
    /// time.
    pub(crate) fn end(&mut self, world: &mut World) -> Timestamp {
        self.is_over = true;
        world.deposed = None;
        for lasting in std::mem::take(&mut self.lasting).into_values() {
            if let Lasting::Stop(node) = lasting {
                // A node that was told to stop does so: it no longer takes part in placement.
                world.stop(node);
            }
        }
        world.end_visits();
        world.network.conditions = LinkConditions::fair();
        world.heal();
        world.expel_gone();
        for node in world.machines.keys().copied().collect::<Vec<_>>() {
            world.mend_disk(node);
            free_disk(world, node);
            limit_memory(world, node, u64::MAX);
            world.wake_now(node);
            world.restart_in(node, Duration::ZERO);
        }
        world.now
    }
}

fn disk_of(world: &mut World, node: NodeId) -> Option<&mut Disk> {
    world.machines.get_mut(&node)?.disk.as_mut()
}

fn free_disk(world: &mut World, node: NodeId) {
    if world.machines.get(&node).is_some_and(Machine::is_durable) {
        world.with(node, |protocol, _| protocol.set_full(false));
    }
}

/// Sometimes all machines stall, as if they shared a disk.
fn stall(world: &mut World, node: NodeId) {
    let until = world.now + world.ms(1_000, 8_000);
    let of_all = world.rng.random_bool(0.25);
    let nodes = if of_all { world.up() } else { vec![node] };
    for node in nodes {
        world.stall(node, until);
    }
}

/// Restarts a machine with less of some replicas than they had acknowledged.
fn damage(world: &mut World, up: &[NodeId]) {
    let is_durable = |node: &&NodeId| world.machines[*node].is_durable() && !world.machines[*node].is_leaving;
    let durable: Vec<NodeId> = up.iter().filter(is_durable).copied().collect();
    let Some(node) = durable.into_iter().find(|node| may_be_lost(world, *node)) else { return };
    world.count("damaged disks");
    let power = world.rng.random();
    world.crash(node, power);
    let after = world.ms(20, 3_000);
    world.restart_in(node, after);
    let partitions = disk_of(world, node).map_or_default(|disk| disk.replicas());
    for partition in partitions {
        if world.rng.random() {
            let left = Remains::draw(&mut world.rng);
            world.damage(node, partition, left);
        }
    }
}

fn limit_memory(world: &mut World, node: NodeId, bytes: u64) {
    world.with(node, |protocol, _| protocol.set_memory_limit(bytes));
}

fn blackout(world: &mut World) {
    world.count("blackouts");
    let durable: Vec<NodeId> =
        world.up().into_iter().filter(|node| world.machines[node].is_durable()).collect();
    for node in durable {
        world.crash(node, true);
        let after = world.ms(100, 3_000);
        world.restart_in(node, after);
    }
}

fn leave(world: &mut World, node: NodeId) {
    let is_there = |machine: &&Machine| !machine.is_paused && !machine.is_leaving;
    let policy = world.policy();
    let staying = world
        .up()
        .iter()
        .filter(|node| !policy.has_removed(**node))
        .map(|node| &world.machines[node])
        .filter(is_there)
        .count();
    if staying > world.replicas.get() && !world.machines[&node].is_leaving && !world.machines[&node].is_paused
    {
        world.count("leaves");
        world.leave(node);
    }
}

fn take_snapshots(world: &mut World, node: NodeId) {
    if world.machines[&node].is_durable() && !world.machines[&node].is_paused {
        world.count("snapshots taken");
        let partitions = world.ids();
        world.with(node, |protocol, _| {
            for partition in partitions {
                protocol.persist_snapshot(partition);
            }
        });
    }
}

/// The leader with the highest term, among the nodes that are up.
fn leader_of(world: &mut World, partition: PartitionId) -> Option<NodeId> {
    let groups = world.machines.iter_mut().filter_map(|(node, machine)| {
        let group = machine.protocol.as_mut()?.serving()?.driver().group(partition)?;
        (group.role == Role::Leader).then_some((group.term, *node))
    });
    groups.max().map(|(_, node)| node)
}

/// Whether every group continues without the node: its leader with the highest term says so, and the others have had
/// time to learn and to persist who votes.
fn may_be_lost(world: &mut World, node: NodeId) -> bool {
    let now = world.now;
    // A child that no node has founded yet is a part of its parent.
    let exists = |partition: &PartitionId| {
        partition.0 < world.setting.partitions || world.judge.changed(*partition).is_some()
    };
    let partitions: Vec<_> = world.division_at(DEPTH).count().iter().filter(exists).collect();
    partitions.into_iter().all(|partition| {
        let has_lost = |machine: &Machine| {
            machine.is_gone || machine.disk.as_ref().is_some_and(|disk| disk.is_damaged(partition))
        };
        let gone: BTreeSet<NodeId> = world
            .machines
            .iter()
            .filter(|(other, machine)| has_lost(machine) || **other == node)
            .map(|(other, _)| *other)
            .collect();
        let changed = world.judge.changed(partition);
        let settled = changed.is_none_or(|changed| now.since(changed) >= SETTLED);
        let groups = world.machines.values_mut().filter_map(|machine| {
            let group = machine.protocol.as_mut()?.serving()?.driver().group(partition)?;
            Some(group)
        });
        let Some(leader) = groups.filter(|group| group.role == Role::Leader).max_by_key(|group| group.term)
        else {
            return false;
        };
        let left = leader.voters.iter().filter(|voter| !gone.contains(voter)).count();
        let is_in = leader.voters.contains(&node);
        // A learner may be promoted before its loss is noticed. The group then needs it if a voter is lost already, or if
        // it becomes one of two voters.
        let would_be_needed = left < leader.voters.len() || leader.voters.len() == 1;
        let is_needed_learner = leader.learners.contains(&node) && would_be_needed;
        (settled || !is_in) && !is_needed_learner && !leader.changing && left > leader.voters.len() / 2
    })
}
