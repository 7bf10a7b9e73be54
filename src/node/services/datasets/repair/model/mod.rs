//! A seeded model of datasets. It runs the real repair state, index, verdict and confirmation, with disks and a network
//! in memory. Nodes crash, lose their disks, fill up and leave; blocks go bad; datasets are deleted and replaced; and
//! each node learns of a new ring late.
//!
//! It checks these properties:
//!
//! - No step drops the last intact copy of a block of a sealed dataset. Faults spare that copy.
//! - Each block of a dataset exists when it is sealed, and a writer that is alive loses none.
//! - If the verdict lets a node stop, each of its sealed blocks is also on another running node.
//! - When the faults end, each block gets to its replicas and nowhere else, the verdict says so, and the nodes only poll.

mod node;
mod tasks;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::peers::RepairContext;
use super::task::Task;
use node::{Disk, Process};
use roundtable_client::datasets::{Confirmation, Placement};
use roundtable_client::health::blocks::BlockHealth;
use roundtable_client::report::testing::{member, node, view};
use roundtable_core::dataset::{BlockId, UNSEALED_TTL};
use roundtable_core::id::{DatasetId, NodeId};
use roundtable_core::mutation::{Mutation, search};
use roundtable_core::time::Timestamp;
use roundtable_protocol::Handover;
use roundtable_wire::{MemberView, SwarmView};

const SEEDS: Range<u64> = 0..100;
/// The events of a run, before its faults end.
const EVENTS: usize = 400;
const SECOND: Duration = Duration::from_secs(1);

/// A dataset that is being written.
#[derive(Debug)]
struct Upload {
    id: DatasetId,
    written: u32,
    /// Its writer was silent for longer than the nodes wait.
    was_suspended: bool,
    is_confirmed: bool,
}

struct World {
    rng: StdRng,
    now: Timestamp,
    /// The probability that a request is lost.
    loss: f64,
    size: u8,
    disks: BTreeMap<NodeId, Disk>,
    running: BTreeMap<NodeId, Process>,
    /// The members that are not on the ring.
    leaving: BTreeMap<NodeId, Handover>,
    /// The datasets that exist, each with the number of its blocks.
    sealed: BTreeMap<DatasetId, u32>,
    /// The datasets whose names belong to later ones.
    replaced: BTreeSet<DatasetId>,
    upload: Option<Upload>,
}

fn blocks_of(dataset: DatasetId, count: u32) -> impl Iterator<Item = BlockId> {
    (0..count).map(move |number| BlockId { dataset, number })
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let size = rng.random_range(2..=5);
        let mut world = Self {
            loss: [0.0, 0.05][rng.random_range(0..2)],
            rng,
            now: Timestamp::ZERO + UNSEALED_TTL,
            size,
            disks: (1..=size).map(|number| (node(number), Disk::default())).collect(),
            running: BTreeMap::new(),
            leaving: BTreeMap::new(),
            sealed: BTreeMap::new(),
            replaced: BTreeSet::new(),
            upload: None,
        };
        world.start_all();
        world
    }

    fn placement(&self) -> Placement {
        self.placement_without(|node| self.leaving.contains_key(&node))
    }

    fn placement_without(&self, is_leaving: impl Fn(NodeId) -> bool) -> Placement {
        let shown = |number| {
            let draining = is_leaving(node(number));
            MemberView { weight: 4, draining, on_ring: !draining, ..member(number) }
        };
        Placement::of(&SwarmView { members: (1..=self.size).map(shown).collect(), partitions: 8, ..view(1) })
            .unwrap()
    }

    fn situation(&self, me: NodeId) -> RepairContext {
        RepairContext {
            me,
            placement: self.placement(),
            partitions: 2,
            present: self.running.keys().copied().filter(|node| *node != me).collect(),
            braked: None,
            handover: self.leaving.get(&me).copied(),
        }
    }

    fn start(&mut self, node: NodeId) {
        let process = Process::start(&self.disks[&node], self.situation(node), self.rng.random(), self.now);
        self.running.insert(node, process);
    }

    fn start_all(&mut self) {
        for node in (1..=self.size).map(node) {
            if !self.running.contains_key(&node) {
                self.start(node);
            }
        }
        for node in (1..=self.size).map(node) {
            self.gossip(node);
        }
    }

    fn gossip(&mut self, to: NodeId) {
        let situation = self.situation(to);
        if let Some(process) = self.running.get_mut(&to) {
            process.situation = situation;
        }
    }

    fn node(&mut self, node: NodeId) -> (&mut Process, &mut Disk) {
        (self.running.get_mut(&node).unwrap(), self.disks.get_mut(&node).unwrap())
    }

    /// A node, if a request reaches it.
    fn reach(&mut self, node: NodeId) -> Option<(&mut Process, &mut Disk)> {
        (self.running.contains_key(&node) && !self.rng.random_bool(self.loss)).then(|| self.node(node))
    }

    fn sealed_blocks(&self) -> Vec<BlockId> {
        self.sealed.iter().flat_map(|(id, count)| blocks_of(*id, *count)).collect()
    }

    /// Lets each node look, and returns the tasks that they begin.
    fn tick(&mut self, time: Duration) -> Vec<Task> {
        self.now = self.now + time;
        let mut tasks = Vec::new();
        for process in self.running.values_mut() {
            process.look(self.now);
            tasks.extend(process.begin_tasks(self.now));
        }
        tasks
    }

    /// Takes at most so many steps of tasks, in a random order.
    fn work(&mut self, steps: usize) {
        for _ in 0..steps {
            let tasks =
                self.running.iter().flat_map(|(node, it)| (0..it.in_flight.len()).map(|at| (*node, at)));
            let Some((me, at)) = tasks.choose(&mut self.rng) else { return };
            let now = self.now;
            let mut running = self.node(me).0.in_flight.swap_remove(at);
            if let Some(outcome) = running.outcome.take_if(|_| running.is_done) {
                self.node(me).0.handle(outcome, now);
                self.node(me).0.begin_tasks(now);
                continue;
            }
            self.advance(me, &mut running);
            if matches!(running.task, Task::Drop { .. } | Task::Tidy(_)) {
                for block in self.sealed_blocks() {
                    let is_intact = |disk: &Disk| disk.files.get(&block) == Some(&true);
                    assert!(self.disks.values().any(is_intact), "the last copy of {block:?} is dropped");
                }
            }
            self.node(me).0.in_flight.push(running);
        }
    }

    /// Whether a block has an intact copy beyond this node, which its holder is not about to drop.
    fn is_safe_without(&self, node: NodeId, block: BlockId) -> bool {
        self.disks.iter().any(|(other, disk)| {
            let stored = self.running.get(other).and_then(|process| process.index.get(block));
            *other != node
                && disk.files.get(&block) == Some(&true)
                && stored.is_none_or(|it| !it.is_departing)
        })
    }

    fn event(&mut self) {
        let victim = node(self.rng.random_range(1..=self.size));
        let is_sealing = self.upload.as_ref().is_some_and(|upload| upload.is_confirmed);
        match self.rng.random_range(0..100) {
            0..30 => {
                let steps = self.rng.random_range(1..30);
                self.work(steps);
            }
            30..45 => drop(self.tick(SECOND)),
            45..60 => self.write(),
            60..70 => self.gossip(victim),
            70..76 => self.check_verdict(),
            76..78 => drop(self.running.remove(&victim)),
            78..83 if !self.running.contains_key(&victim) => self.start(victim),
            83..86
                if !is_sealing && self.sealed_blocks().iter().all(|it| self.is_safe_without(victim, *it)) =>
            {
                self.disks.insert(victim, Disk::default());
                self.start(victim);
            }
            86..89 => {
                for block in self.sealed_blocks() {
                    if self.is_safe_without(victim, block) && self.rng.random_bool(0.3) {
                        self.disks
                            .get_mut(&victim)
                            .unwrap()
                            .files
                            .entry(block)
                            .and_modify(|intact| *intact = false);
                    }
                }
            }
            89..95 if self.running.contains_key(&victim) => self.begin_or_end_leave(victim),
            95..98 => {
                let disk = self.disks.get_mut(&victim).unwrap();
                (disk.is_full, disk.fails) = (self.rng.random_bool(0.3), self.rng.random_bool(0.2));
            }
            98 if !is_sealing => self.pause(),
            99 => {
                if let Some((id, _)) = self.sealed.pop_first() {
                    self.give_up(id);
                }
            }
            _ => {}
        }
    }

    /// The other nodes learn of it later, and this one learns nothing of them.
    fn begin_or_end_leave(&mut self, me: NodeId) {
        let handover = [Handover::Complete, Handover::Partial][self.rng.random_range(0..2)];
        let handover = self.leaving.remove(&me).is_none().then_some(handover);
        self.leaving.extend(handover.map(|handover| (me, handover)));
        let known = &self.running[&me].situation.placement;
        let placement =
            self.placement_without(|it| if it == me { handover.is_some() } else { known.is_draining(it) });
        let situation = &mut self.node(me).0.situation;
        (situation.placement, situation.handover) = (placement, handover);
    }

    /// More time passes than nodes wait for a writer. One that isn't suspended tells them that it is alive.
    fn pause(&mut self) {
        let is_suspended = self.rng.random_bool(0.5);
        for _ in 0..4 {
            if let Some(upload) = &mut self.upload {
                upload.was_suspended |= is_suspended;
                for process in self.running.values_mut().filter(|_| !is_suspended) {
                    process.index.keep(upload.id);
                }
            }
            self.tick(UNSEALED_TTL / 3);
        }
    }

    fn give_up(&mut self, id: DatasetId) {
        for process in self.running.values_mut() {
            process.given_up.push(id, self.now);
        }
    }

    /// A new dataset takes the name of another. The notice may be lost.
    fn retire_one(&mut self) {
        let Some((id, _)) = self.sealed.pop_last() else { return };
        self.replaced.insert(id);
        let now = self.now;
        for number in 1..=self.size {
            if let Some((process, _)) = self.reach(node(number)) {
                process.look(now);
                process.ledger.note_retired(id, now);
            }
        }
    }

    /// The next step of a writer.
    fn write(&mut self) {
        let new = Upload {
            id: DatasetId(self.rng.random()),
            written: 0,
            was_suspended: false,
            is_confirmed: false,
        };
        let mut upload = self.upload.take().unwrap_or(new);
        let placement = self.placement();
        let is_well = if upload.is_confirmed {
            for block in blocks_of(upload.id, upload.written) {
                assert!(
                    self.disks.values().any(|it| it.files.contains_key(&block)),
                    "sealed without {block:?}"
                );
            }
            if self.rng.random_bool(0.3) {
                self.retire_one();
            }
            self.sealed.insert(upload.id, upload.written);
            return;
        } else if upload.written > 0 && self.rng.random_bool(0.4) {
            let (mut confirmation, asked) =
                Confirmation::begin(blocks_of(upload.id, upload.written), &placement);
            for (node, mut blocks) in asked {
                let Some((process, _)) = self.reach(node) else { continue };
                process.index.keep(upload.id);
                blocks.retain(|block| process.index.holds(*block));
                confirmation.note(&blocks);
            }
            upload.is_confirmed = true;
            confirmation.is_complete()
        } else {
            let block = BlockId { dataset: upload.id, number: upload.written };
            upload.written += 1;
            let replicas = placement.replicas(block);
            let stores =
                |node: &&NodeId| self.reach(**node).is_some_and(|(it, disk)| it.put(disk, block).is_ok());
            replicas.iter().filter(stores).count() >= Placement::majority(replicas.len())
        };
        if is_well { self.upload = Some(upload) } else { self.give_up(upload.id) }
    }

    /// The verdict after the nodes have worked on their counts for at most so many steps.
    fn verdict(&mut self, steps: usize, afresh: bool) -> BlockHealth {
        for process in self.running.values_mut() {
            process.look(self.now);
            process.ledger.begin_count(afresh, self.now);
            process.begin_tasks(self.now);
        }
        self.work(steps);
        let counts =
            self.running.iter_mut().map(|(node, process)| (*node, process.count(self.now))).collect();
        BlockHealth::of(&self.running.keys().copied().collect::<Vec<_>>(), &counts)
    }

    fn check_verdict(&mut self) {
        let steps = [0, 5, 100][self.rng.random_range(0..3)];
        let held = |world: &Self, node| {
            let index = &world.running[node].index;
            world.sealed_blocks().into_iter().filter(|block| index.holds(*block)).collect::<BTreeSet<_>>()
        };
        let nodes: Vec<NodeId> = self.running.keys().copied().collect();
        let before: Vec<_> = nodes.iter().map(|node| held(self, node)).collect();
        let afresh = self.rng.random_bool(0.2);
        let verdict = self.verdict(steps, afresh);
        for (node, before) in nodes.iter().zip(before).filter(|(node, _)| verdict.only_on(**node) == 0) {
            for block in before.intersection(&held(self, node)) {
                let has_it = |other: &NodeId| other != node && self.disks[other].files.contains_key(block);
                assert!(nodes.iter().any(has_it), "{node} may stop with the only running copy of {block:?}");
            }
        }
    }

    fn run_for(&mut self, time: Duration, tick: Duration) -> Vec<Task> {
        let mut tasks = Vec::new();
        for _ in 0..time.as_secs() / tick.as_secs() {
            tasks.extend(self.tick(tick));
            self.work(usize::MAX);
        }
        tasks
    }

    fn settle(&mut self) {
        (self.loss, self.upload) = (0.0, None);
        self.leaving.clear();
        self.start_all();
        for node in (1..=self.size).map(node) {
            let (process, disk) = self.node(node);
            (disk.is_full, disk.fails) = (false, false);
            // The scrub.
            for block in disk.files.keys() {
                process.read(disk, *block);
            }
        }
        self.run_for(120 * SECOND, 4 * SECOND);
        let (placement, blocks) = (self.placement(), self.sealed_blocks());
        for (node, disk) in &self.disks {
            for block in &blocks {
                let is_replica = placement.replicas(*block).contains(node);
                assert_eq!(disk.files.get(block).copied(), is_replica.then_some(true), "{block:?} on {node}");
            }
        }
        let tasks = self.run_for(UNSEALED_TTL + 60 * SECOND, 60 * SECOND);
        assert!(!tasks.iter().any(|task| matches!(task, Task::Copy { .. } | Task::Verify(_))), "{tasks:?}");
        assert!(self.disks.values().flat_map(|disk| disk.files.keys()).all(|block| blocks.contains(block)));
        self.run_for(60 * SECOND, 30 * SECOND);
        let tasks = self.run_for(120 * SECOND, 30 * SECOND);
        assert!(
            tasks.iter().all(|it| matches!(it, Task::Poll { .. } | Task::LookUp(_) | Task::List(_))),
            "{tasks:?}"
        );
        let verdict = self.verdict(0, false);
        assert!(self.disks.keys().all(|node| verdict.only_on(*node) == 0), "{verdict:?}");
    }
}

fn run(seed: u64) {
    let mut world = World::new(seed);
    for _ in 0..EVENTS {
        world.event();
    }
    world.settle();
}

fn fails(seed: u64) -> bool {
    std::panic::catch_unwind(|| run(seed)).is_err()
}

#[test]
fn no_step_drops_a_last_copy_and_no_verdict_is_false() {
    assert_eq!(SEEDS.into_iter().find(|seed| fails(*seed)), None, "this seed fails");
}

#[test]
#[ignore = "slow"]
fn the_same_holds_for_many_more_seeds() {
    assert_eq!((SEEDS.end..3000).find(|seed| fails(*seed)), None, "this seed fails");
}

#[test]
#[cfg(debug_assertions)]
fn planted_faults_are_found() {
    for mutation in [
        Mutation::OldCountTrusted,
        Mutation::NewDatasetNotCounted,
        Mutation::SealedUnconfirmed,
        Mutation::DroppedOnIndex,
        Mutation::DepartingBlockVouches,
    ] {
        let finder = search(mutation, 0..3000, fails);
        assert!(!fails(finder), "seed {finder} also fails without {mutation:?}");
    }
}
