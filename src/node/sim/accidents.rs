//! Nodes are destroyed at a random moment of a change, in a swarm of their own.
//!
//! **Properties.** Every partition serves within [`available::LIMIT`]: after one `recover`, or by itself if a majority is
//! left. If `recover` reports no loss, every acknowledged write is there. From then on, keys are linearizable, and new
//! nodes restore all replicas.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use tokio::time::{sleep, timeout};

use super::checker::Verdict;
use super::invariants::{Violation, available, replicas_agree};
use super::network::LinkConditions;
use super::run::{CONVERGED, Failure, Simulation};
use crate::core::Core;
use roundtable_client::client::Client;
use roundtable_client::recovery::{Findings, Outage};
use roundtable_core::future::boxed;
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::ring::{PolicyChange, ReplicaCount};
use roundtable_core::sync::lock;
use roundtable_core::wire::Member as _;

const PARTITIONS: u32 = 4;
/// The number of counters that a client increments.
const COUNTERS: usize = 24;
const PAUSE: Duration = Duration::from_millis(10);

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
}

impl Simulation {
    pub(super) fn accident(&mut self) -> Result<(), Failure> {
        let change = Change::ALL[self.world.rng.random_range(0..Change::ALL.len())];
        let nodes = self.create_for(change)?;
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

        let has_majority = destroyed == 1 && nodes.len() >= 3 && !change.takes_a_node();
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
        self.rebuild()
    }

    /// Creates a swarm that depends on the seed alone.
    fn create_for(&mut self, change: Change) -> Result<Vec<NodeId>, Failure> {
        let world = &mut self.world;
        (world.setting.partitions, world.setting.has_short_slices) = (PARTITIONS, false);
        (world.physical, world.replicas, world.expects_successors) = (1, ReplicaCount::Three, true);
        if change == Change::Upgrade {
            world.program = Level::THREE;
        }
        let is_durable = world.rng.random() || matches!(change, Change::Stop | Change::Upgrade);
        let count = *[2, 2, 3, 3, 4, 5].choose(&mut world.rng).expect("not empty");
        let nodes = (0..count).map(|_| world.start(is_durable, false)).collect();
        self.settle(CONVERGED)?;
        Ok(nodes)
    }

    /// Begins a change. If that takes a node, it takes the first.
    fn begin(&mut self, change: Change, nodes: &[NodeId]) -> Result<(), Failure> {
        let (first, asked, world) = (nodes[0], nodes[1], &mut self.world);
        let (swarm, is_durable) = (world.swarm_of(asked), world.machines[&first].is_durable());
        match change {
            Change::Join => drop(world.start(is_durable, true)),
            Change::Leave => world.leave(first),
            Change::Grow => world.with(asked, |core, now| drop(core.grow(swarm, 1, now))),
            Change::Replicas => drop(world.change_policy(asked, PolicyChange::Replicas(ReplicaCount::Five))),
            Change::Remove => {
                world.crash(first, false);
                world.change_policy(asked, PolicyChange::Remove(first));
            }
            Change::Stop => world.with(first, Core::hand_over),
            Change::Upgrade => {
                world.program = Level::LATEST;
                for node in &nodes[..world.rng.random_range(1..=nodes.len())] {
                    self.world.replace(*node, Level::LATEST);
                    self.run_for(Duration::from_millis(700))?;
                }
                if self.world.older().is_empty() {
                    self.world.finish(asked);
                }
            }
        }
        Ok(())
    }

    /// Destroys some nodes for good, and returns how many. A member of the swarm stays, and those with a disk run again.
    fn destroy_some(&mut self, change: Change, first: NodeId) -> usize {
        let world = &mut self.world;
        if change == Change::Stop {
            world.crash(first, false);
        }
        let mut nodes: Vec<NodeId> =
            world.machines.iter().filter(|(_, machine)| !machine.is_gone).map(|(node, _)| *node).collect();
        nodes.shuffle(&mut world.rng);
        let stays = |node: &NodeId| {
            (*node != first || !matches!(change, Change::Leave | Change::Remove))
                && world.core(*node).is_none_or(|core| core.swarm_id().is_some())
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
        nodes.len()
    }

    /// Starts new nodes while clients work, and checks the end.
    fn rebuild(&mut self) -> Result<(), Failure> {
        let (clients, anchors) = (self.clients.clone(), self.world.up());
        self.start_program("accidents: operations afterwards", |rpc, rng, closing| {
            clients.run(anchors, rpc, rng, closing)
        });
        for _ in 0..self.world.policy().replicas().get() {
            let is_durable = self.world.rng.random();
            self.world.start(is_durable, true);
        }
        self.run_for(Duration::from_secs(1))?;
        self.end_programs()?;
        self.end_growth()?;
        self.settle(CONVERGED)?;
        self.run_for(Duration::from_secs(1))?;
        replicas_agree::check(&mut self.world)?;
        let what = match self.clients.recorder.history().check() {
            Verdict::Linearizable => return Ok(()),
            Verdict::Violation(found) => found.to_string(),
            Verdict::GaveUp(key) => format!("the search for {} took too long", key.escape_ascii()),
        };
        Err(Violation::new("linearizable after an accident", what).into())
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
