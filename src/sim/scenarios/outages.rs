//! Machines with several nodes, and zones, that stop as a whole.
//!
//! **Property.** The health report is a true claim: whatever else is wrong for good, if it says that so many nodes,
//! machines or zones may stop, then every partition accepts writes and answers reads without them. And if nothing is
//! wrong, it says so of three machines or zones, unless it warns that they are very unequal.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt as _;
use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::checks::invariants::Violation;
use crate::faults::operator::await_ready;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::workloads::calls::{Ask, Done};
use crate::world::machine::Spot;
use roundtable_client::health::verdict::{DomainVerdict, Health};
use roundtable_core::id::NodeId;
use roundtable_net::future::boxed;
use roundtable_ring::{Domain, ReplicaCount};
use roundtable_state_machine::{Operation, Query, QueryResult, Reply};

/// The nodes on each machine.
const SIZES: [&[usize]; 7] =
    [&[1, 1, 1], &[2, 2, 2], &[3, 3, 3], &[2, 2, 1], &[3, 3, 1], &[2, 2], &[2, 1, 1, 2]];
/// The nodes on each machine, in swarms with five replicas.
const SIZES_FOR_FIVE: [&[usize]; 5] = [&[1; 5], &[2, 1, 1, 1, 1], &[2, 2, 2], &[2, 2, 1], &[3, 3]];
/// Machines of a swarm with zones; two are in each.
const IN_ZONES: &[usize] = &[1, 1, 2, 1, 1, 1];
/// The most time until nodes have noticed a fault.
const NOTICED: Duration = Duration::from_secs(4);
/// Longer than any run.
const FOR_GOOD: Duration = Duration::from_secs(100_000);
const ROUNDS: usize = 2;

impl Simulation {
    pub(crate) fn outages(&mut self) -> Result<(), Failure> {
        self.world.setting.partitions = 8;
        let (has_zones, durable) = (self.world.rng.random_bool(0.3), self.world.rng.random_bool(0.75));
        let choices = if self.world.replicas == ReplicaCount::Five { &SIZES_FOR_FIVE[..] } else { &SIZES };
        let sizes = if has_zones { IN_ZONES } else { choices[self.world.rng.random_range(0..choices.len())] };
        for (machine, size) in (0..).zip(sizes) {
            for _ in 0..*size {
                self.world.start_at(
                    Some(Spot { zone: has_zones.then_some(machine / 2), machine }),
                    durable,
                    false,
                );
            }
        }
        self.settle(CONVERGED)?;
        self.run_for(NOTICED)?;
        self.check_fault_tolerance(sizes.len())?;
        for _ in 0..ROUNDS {
            self.trouble(durable)?;
            let wait = NOTICED + self.world.ms(0, 15_000);
            self.run_for(wait)?;
            self.take_at_its_word(durable)?;
            self.repair(durable)?;
        }
        if durable && (has_zones || matches!(sizes, [2, 2, 2] | [3, 3, 3])) {
            self.take_turns(if has_zones { Domain::Zone } else { Domain::Machine })?;
        } else if sizes.len() >= 3 && self.world.rng.random_bool(0.3) {
            self.replace_in_turn(durable)?;
        }
        Ok(())
    }

    /// An operator replaces nodes by empty ones, each as soon as the one before is ready.
    fn replace_in_turn(&mut self, durable: bool) -> Result<(), Failure> {
        for node in self.world.up().into_iter().take(self.world.replicas.get()) {
            self.world.count("outages for a replacement");
            self.world.crash(node, true);
            let Some(machine) = self.world.machines.get_mut(&node) else { continue };
            machine.is_gone = true;
            let spot = machine.spot;
            let successor = self.world.start_at(Some(spot), durable, true);
            let client = self.library.client(&mut self.world);
            self.run_task(boxed(await_ready(client, successor).map(Ok)))?;
        }
        self.goes_on("the nodes that were replaced")
    }

    pub(crate) fn any_node(&mut self) -> NodeId {
        *self.world.up().choose(&mut self.world.rng).expect("a node is up")
    }

    fn health(&mut self) -> Option<Health> {
        let node = self.any_node();
        self.world.health(node)
    }

    fn check_fault_tolerance(&mut self, machines: usize) -> Result<(), Failure> {
        let health = self.health();
        let is_kept =
            |verdict: &DomainVerdict| verdict.may_stop == Some(true) || verdict.text.contains("very unequal");
        let is_right = |health: &Health| {
            health.node.at_once() == self.world.replicas.minority()
                && is_kept(&health.machine) == (machines >= 3)
                && health.zone.iter().all(is_kept)
        };
        if health.as_ref().is_some_and(is_right) {
            return Ok(());
        }
        Err(Violation::new("one machine of three may stop", format!("{health:?}\n{}", self.world.groups()))
            .into())
    }

    /// The nodes that are up and stop together with this one; `None`: it stops alone.
    fn with_it(&self, node: NodeId, kind: Option<Domain>) -> Vec<NodeId> {
        let spot = |node: &NodeId| self.world.machines[node].spot;
        let mut nodes = self.world.up();
        nodes.retain(|other| match kind {
            Some(Domain::Zone) => spot(other).zone == spot(&node).zone,
            Some(Domain::Machine) => spot(other) == spot(&node),
            None => *other == node,
        });
        nodes
    }

    fn cut_power(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            self.world.crash(*node, true);
        }
    }

    /// Something may go wrong, and stays so.
    fn trouble(&mut self, durable: bool) -> Result<(), Failure> {
        let (node, other) = (self.any_node(), self.any_node());
        match self.world.rng.random_range(0..if durable { 8 } else { 4 }) {
            0 => self.world.crash(node, true),
            1 => {
                self.world.block(node, other);
                self.world.block(other, node);
            }
            4 => {
                // An idle node writes nothing, so it learns that its disk hangs only from a write. That one must succeed.
                self.world.stall(node, self.world.now + FOR_GOOD);
                self.goes_on(&format!("the disk of {node:?}"))?;
            }
            5 => self.cut_power(&self.with_it(node, Some(Domain::Machine))),
            6 => {
                // It starts from an old copy of its directory.
                let copy = self.world.stored(node).clone();
                self.goes_on("nothing")?;
                self.world.crash(node, false);
                *self.world.stored(node) = copy;
                self.world.restart_in(node, Duration::from_millis(100));
            }
            _ => {}
        }
        Ok(())
    }

    /// Stops something that may stop, the larger the more likely.
    fn take_at_its_word(&mut self, durable: bool) -> Result<(), Failure> {
        let Some(health) = self.health().filter(|health| health.node.at_once() > 0) else {
            self.world.count("outages refused");
            return Ok(());
        };
        let allowed = [(Domain::Zone, health.zone.as_ref()), (Domain::Machine, Some(&health.machine))];
        let kind = allowed.into_iter().find(|(_, verdict)| {
            verdict.is_some_and(|verdict| verdict.may_stop == Some(true)) && self.world.rng.random_bool(0.8)
        });
        let at_once = kind.and_then(|(_, verdict)| verdict).map_or(health.node.at_once(), |it| it.at_once);
        let kind = kind.map(|(kind, _)| kind);
        self.world.count(match kind {
            Some(Domain::Zone) => "outages of zones",
            Some(Domain::Machine) => "outages of machines",
            None => "outages of nodes",
        });
        let (node, hangs) = (self.any_node(), durable && self.world.rng.random_bool(0.3));
        let mut nodes = self.with_it(node, kind);
        for _ in 1..at_once {
            self.world.count("outages of two at once");
            let other = self.any_node();
            nodes.extend(self.with_it(other, kind));
        }
        for node in &nodes {
            if hangs {
                self.world.stall(*node, self.world.now + FOR_GOOD);
            } else {
                self.world.crash(*node, true);
            }
        }
        self.run_for(NOTICED)?;
        self.goes_on(&format!("{nodes:?} (disks hang: {hangs})"))
    }

    /// One of three is off for long; its nodes die one by one. Then another one goes off, and the first returns.
    fn take_turns(&mut self, kind: Domain) -> Result<(), Failure> {
        self.world.count("outages in turn");
        let node = self.any_node();
        let first = self.with_it(node, Some(kind));
        for node in &first {
            let pause = self.world.setting.replace_after.mul_f64(self.world.rng.random_range(0.0..0.4));
            self.run_for(pause)?;
            self.world.crash(*node, true);
        }
        self.run_for(self.world.setting.replace_after + 3 * NOTICED)?;
        self.goes_on(&format!("{first:?}"))?;
        let node = self.any_node();
        let second = self.with_it(node, Some(kind));
        self.cut_power(&second);
        self.reboot(&first);
        self.run_for(2 * NOTICED)?;
        self.goes_on(&format!("{second:?}, after {first:?} were back"))
    }

    /// Starts nodes that are down one after the other; their machines have rebooted if all their nodes were down.
    fn reboot(&mut self, nodes: &[NodeId]) {
        let machine = |node: &NodeId| self.world.machines[node].spot.machine;
        let running: BTreeSet<u8> = self.world.up().iter().map(machine).collect();
        let down: BTreeSet<u8> = nodes.iter().map(machine).collect();
        for machine in down.difference(&running) {
            *self.world.reboots.entry(*machine).or_default() += 1;
        }
        for node in nodes {
            let after = self.world.ms(10, 3_000);
            self.world.restart_in(*node, after);
        }
    }

    /// Mends everything. Nodes in memory that stopped get successors.
    fn repair(&mut self, durable: bool) -> Result<(), Failure> {
        self.world.heal();
        let down = self.world.machines.iter().filter(|(_, machine)| !machine.is_up() && !machine.is_gone);
        let down: Vec<NodeId> = down.map(|(node, _)| *node).collect();
        for node in self.world.up() {
            self.world.mend_disk(node);
        }
        if durable {
            self.reboot(&down);
        }
        for node in down.iter().filter(|_| !durable) {
            let Some(machine) = self.world.machines.get_mut(node) else { continue };
            machine.is_gone = true;
            let spot = machine.spot;
            self.world.start_at(Some(spot), false, true);
        }
        self.run_for(NOTICED)?;
        self.settle(CONVERGED)
    }

    /// Checks that every partition accepts a write, and answers a read with it.
    pub(crate) fn goes_on(&mut self, without: &str) -> Result<(), Failure> {
        let value = self.world.rng.random::<u64>().to_string().into_bytes();
        self.world.learn_splits();
        let partitions = self.world.known_ids().into_iter();
        let keys: Vec<_> =
            partitions.map(|partition| (partition, self.world.key_in(partition, "outage"))).collect();
        let put = |key: &Vec<u8>| Operation::Put { key: key.clone(), value: value.clone(), ttl_ms: None };
        let written = self.ask_all(keys.iter().map(|(at, key)| (*at, Ask::Write(put(key)))).collect())?;
        let read =
            self.ask_all(keys.into_iter().map(|(at, key)| (at, Ask::Read(Query::Get { key }))).collect())?;
        let is_served = |results: &(&Done, &Done)| matches!(results, (Done::Reply(Reply::Written { .. }), Done::Answer(QueryResult::Entry(Some(entry)))) if entry.value == value);
        let Some((partition, results)) =
            written.iter().zip(&read).enumerate().find(|(_, results)| !is_served(results))
        else {
            return Ok(());
        };
        let what = format!("without {without}, partition {partition}: {results:?}\n{}", self.world.groups());
        Err(Violation::new("what may stop stops nothing else", what).into())
    }
}
