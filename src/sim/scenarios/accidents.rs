//! Nodes are destroyed at a random moment of a change, in a swarm of their own with the features of the scenario.
//!
//! **Properties.** Every partition serves within [`available::LIMIT`]: after one `recover`, or by itself if a majority is
//! left. If `recover` reports no loss, every acknowledged write is there. From then on, all checkers accept what clients
//! see, new nodes restore all replicas, and an upgrade can be finished.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use tokio::time::{sleep, timeout};

use crate::checks::invariants::{Violation, available};
use crate::faults::upgrade::FINISHED;
use crate::features::Feature;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::world::machine::Spot;
use crate::world::network::LinkConditions;
use crate::world::program::Upgrade;
use roundtable_client::Client;
use roundtable_client::recovery::{Findings, Outage};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::sync::lock;
use roundtable_net::UNUSED_AFTER;
use roundtable_net::future::boxed;
use roundtable_protocol::Protocol;
use roundtable_replication::Role;
use roundtable_ring::{PolicyChange, ReplicaCount};
use roundtable_wire::Member as _;

const PARTITIONS: u32 = 4;
/// The number of counters that a client increments.
const COUNTERS: usize = 24;
const PAUSE: Duration = Duration::from_millis(10);
/// How long the workloads run while new nodes join.
const WORK: Duration = Duration::from_secs(2);

/// The least value that each counter must have.
type Counts = [i64; COUNTERS];

/// What is under way when the accident happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    Join,
    Leave,
    Grow,
    Replicas,
    Remove,
    Stop,
    Upgrade,
}

impl Change {
    const ALL: [Self; 7] =
        [Self::Join, Self::Leave, Self::Grow, Self::Replicas, Self::Remove, Self::Stop, Self::Upgrade];

    /// Whether the swarm has a node less afterwards.
    fn takes_a_node(self) -> bool {
        matches!(self, Self::Leave | Self::Remove | Self::Stop)
    }

    /// The lowest level of a swarm that can make this change.
    fn level(self) -> Level {
        match self {
            Self::Join | Self::Leave | Self::Stop | Self::Upgrade => Level::ONE,
            Self::Grow => Level::TWO,
            Self::Replicas | Self::Remove => Level::THREE,
        }
    }
}

impl Simulation {
    pub(crate) fn accident(&mut self) -> Result<(), Failure> {
        let change = Change::ALL[self.world.rng.random_range(0..Change::ALL.len())];
        let older = self.scenario.upgrade();
        let change =
            if older.is_some_and(|it| it.first_level() < change.level()) { Change::Upgrade } else { change };
        let older = older.or((change == Change::Upgrade).then_some(Upgrade::BETWEEN_LEVELS));
        let nodes = self.create_for(change, older)?;
        let has_five_voters = self.world.policy().replicas() == ReplicaCount::Five && nodes.len() >= 5;
        let client = self.library.client(&mut self.world);
        self.run_task(boxed(count_each(client.clone(), [0; COUNTERS])))?;
        // Every replica has the first counts.
        self.run_for(Duration::from_secs(1))?;

        let slowest = self.world.rng.random_range(2_000..60_000);
        self.world.network.conditions.latency_us = (slowest / 10, slowest);
        let acknowledged = Arc::new(Mutex::new([1; COUNTERS]));
        let writer = self.library.spawn(&mut self.world, boxed(count_on(client, Arc::clone(&acknowledged))));
        self.begin(change, &nodes)?;
        let moment = self.world.ms(0, 400 + slowest / 50);
        self.run_for(moment)?;
        let destroyed = self.destroy_some(change, nodes[0]);
        writer.abort();
        self.world.network.conditions = LinkConditions::usual();

        let may_lose = if has_five_voters && change != Change::Replicas { 2 } else { 1 };
        let has_majority = destroyed.len() <= may_lose && nodes.len() >= 3 && !change.takes_a_node();
        self.world.count(if has_majority {
            "accidents with a majority left"
        } else {
            "accidents before a recovery"
        });
        let found = if has_majority { Findings::new() } else { self.recover()? };
        let least = if found.values().all(|it| matches!(it, Outage::NoMajority(left) if left.lossless)) {
            *lock(&acknowledged)
        } else {
            [i64::from(found.values().all(|it| matches!(it, Outage::NoMajority(_)))); COUNTERS]
        };
        let client = self.library.client(&mut self.world);
        self.run_task(boxed(count_each(client, least))).map_err(|failure| Failure {
            what: format!("{change:?}: {}\n{found:?}\n{}", failure.what, self.world.groups()),
            ..failure
        })?;
        self.rebuild(&destroyed, older.is_some()).map_err(|failure| Failure {
            what: format!("after an accident, {change:?}: {}", failure.what),
            ..failure
        })
    }

    /// Creates the swarm, with the old program of the upgrade `older` if there is one. Returns its nodes with data.
    fn create_for(&mut self, change: Change, older: Option<Upgrade>) -> Result<Vec<NodeId>, Failure> {
        let (world, has) = (&mut self.world, |feature| self.scenario.has(feature));
        world.expects_successors = true;
        if let Some(upgrade) = older {
            world.begin_before(upgrade);
        }
        let has_grown = has(Feature::Growth) && world.upgrade.first_level() >= Change::Grow.level();
        world.setting.partitions = PARTITIONS >> u8::from(has_grown);
        let is_durable = world.rng.random() || change == Change::Stop || older.is_some();
        let (is_large, is_visited) = (has(Feature::LargeSwarm), has(Feature::Visitors));
        let count = if has(Feature::TwoNodes) {
            2
        } else if is_large {
            17
        } else {
            world.replicas.get() - 1 + *[0, 1, 1, 2, 3].choose(&mut world.rng).expect("not empty")
        };
        let nodes: Vec<NodeId> = (0..count).map(|_| world.start(is_durable, false)).collect();
        self.settle(CONVERGED)?;
        if has_grown {
            self.grow(nodes[0]);
            self.end_growth()?;
        }
        if older.is_some() && change != Change::Upgrade {
            self.replace_some(&nodes)?;
        }
        for _ in 0..if is_visited { 2 } else { 0 } {
            self.world.start_visitor();
        }
        self.settle(CONVERGED)?;
        if is_large {
            self.run_for(2 * UNUSED_AFTER)?;
        }
        Ok(nodes)
    }

    /// Asks a node to double the partitions.
    fn grow(&mut self, asked: NodeId) {
        let swarm = self.world.swarm_of(asked);
        self.world
            .with(asked, |protocol, now| drop(protocol.grow(swarm, protocol.growth().depth() + 1, now)));
    }

    /// Gives the new binary to some nodes, one after the other.
    fn replace_some(&mut self, nodes: &[NodeId]) -> Result<(), Failure> {
        for node in &nodes[..self.world.rng.random_range(1..=nodes.len())] {
            self.world.replace(*node, self.world.upgrade.new);
            self.run_for(Duration::from_millis(700))?;
        }
        Ok(())
    }

    /// Begins a change. If that takes a node, it takes the first.
    fn begin(&mut self, change: Change, nodes: &[NodeId]) -> Result<(), Failure> {
        let (first, asked, world) = (nodes[0], nodes[1], &mut self.world);
        match change {
            Change::Join => drop(world.start(world.machines[&first].is_durable(), true)),
            Change::Leave => world.leave(first),
            Change::Grow => self.grow(asked),
            Change::Replicas => world.switch_replicas(asked),
            Change::Remove => {
                world.crash(first, false);
                world.change_policy(asked, PolicyChange::Remove(first));
            }
            Change::Stop => world.with(first, Protocol::hand_over),
            Change::Upgrade => {
                world.program = world.upgrade.new;
                self.replace_some(nodes)?;
                if self.world.older().is_empty() {
                    self.world.finish(asked);
                }
            }
        }
        Ok(())
    }

    /// Destroys some nodes for good, and returns those with data. One of these stays, and stopped ones run again.
    fn destroy_some(&mut self, change: Change, first: NodeId) -> Vec<NodeId> {
        let world = &mut self.world;
        if change == Change::Stop {
            world.crash(first, false);
        }
        for visitor in world.visitors() {
            if world.rng.random() {
                world.end_visit(visitor);
            }
        }
        let holders = world.machines.iter().filter(|(_, machine)| !machine.is_gone && !machine.is_visitor);
        let mut nodes: Vec<NodeId> = holders.map(|(node, _)| *node).collect();
        nodes.shuffle(&mut world.rng);
        let stays = |node: &NodeId| {
            (*node != first || !matches!(change, Change::Leave | Change::Remove))
                && world.protocol(*node).is_none_or(|protocol| protocol.swarm_id().is_some())
        };
        let survivor = nodes.iter().copied().find(stays);
        nodes.retain(|node| Some(*node) != survivor);
        nodes.truncate(world.rng.random_range(1..=nodes.len().max(1)));
        for node in &nodes {
            let power = world.rng.random();
            world.crash(*node, power);
        }
        for (node, machine) in &mut world.machines {
            machine.is_gone |= nodes.contains(node) || !machine.is_up() && !machine.is_durable();
        }
        world.restart_in(first, Duration::ZERO);
        nodes
    }

    /// Replaces the destroyed nodes while clients work, and checks the end.
    fn rebuild(&mut self, destroyed: &[NodeId], upgrades: bool) -> Result<(), Failure> {
        self.start_workloads();
        let asked = self.world.up()[0];
        self.world.replace_older();
        self.await_service(self.world.now)?;
        // On different machines: while only two have nodes, a dead voter on a third rightly keeps its place.
        for machine in (0..self.world.physical).cycle().take(self.world.policy().replicas().get()) {
            let is_durable = self.world.rng.random();
            self.world.start_at(Some(Spot { zone: None, machine }), is_durable, true);
        }
        for node in destroyed.iter().filter(|_| self.scenario.has(Feature::Removals)) {
            self.world.change_policy(asked, PolicyChange::Remove(*node));
        }
        self.run_for(WORK)?;
        if upgrades {
            self.finish_upgrade()?;
        }
        self.end_workloads()?;
        self.world.counts.insert("accidents: operations afterwards", self.clients.completed());
        self.end_growth()?;
        self.settle(CONVERGED)?;
        if upgrades {
            self.await_removal_of_learners(destroyed)?;
            self.run_for(FINISHED)?;
        }
        self.world.check_finished()?;
        self.check_at_rest()?;
        self.judge()
    }

    /// A partition keeps its level while a destroyed node is its learner. A leader that has restarted waits for that node
    /// for `--replace-after`.
    fn await_removal_of_learners(&mut self, destroyed: &[NodeId]) -> Result<(), Failure> {
        let until = self.world.now + CONVERGED;
        while destroyed.iter().any(|node| self.is_learner(*node)) {
            if self.world.now >= until {
                return Err(Violation::new("a destroyed learner is removed", self.world.groups()).into());
            }
            self.run_for(10 * PAUSE)?;
        }
        Ok(())
    }

    /// Whether any leader has a learner on this node.
    fn is_learner(&mut self, node: NodeId) -> bool {
        let partitions = self.world.ids();
        let mut swarms =
            self.world.machines.values_mut().filter_map(|machine| machine.protocol.as_mut()?.serving());
        swarms.any(|swarm| {
            let mut groups = partitions.iter().filter_map(|partition| swarm.driver().group(*partition));
            groups.any(|group| group.role == Role::Leader && group.learners.contains(&node))
        })
    }
}

/// Increments the counters in turn, and notes what is acknowledged.
async fn count_on(client: Client, acknowledged: Arc<Mutex<Counts>>) {
    for counter in (0..COUNTERS).cycle() {
        if let Ok(count) = client.increment(format!("counter {counter}"), 1).await {
            lock(&acknowledged)[counter] = count;
        }
        sleep(PAUSE).await;
    }
}

/// Increments each counter, and checks that it had this value at least.
async fn count_each(client: Client, least: Counts) -> Result<(), Violation> {
    let each = async {
        for (counter, least) in least.into_iter().enumerate() {
            let count = loop {
                match client.increment(format!("counter {counter}"), 1).await {
                    Ok(count) => break count,
                    Err(_) => sleep(PAUSE).await,
                }
            };
            if count <= least {
                let what = format!("counter {counter} had reached {least}, and now reaches {count}");
                return Err(Violation::new("a recovery reports every loss", what));
            }
        }
        Ok(())
    };
    let late =
        |_| Violation::new("available after an accident", format!("not within {:?}", available::LIMIT));
    timeout(available::LIMIT, each).await.map_err(late)?
}
