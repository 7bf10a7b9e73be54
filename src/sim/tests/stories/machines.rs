//! Several nodes on each machine.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Scenario;
use crate::world::machine::Spot;
use crate::world::program::{Program, Upgrade};
use roundtable_client::health::verdict::Health;
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_ring::ReplicaCount;

const SECOND: Duration = Duration::from_secs(1);

impl Scenario {
    /// Starts a durable node on each of these machines.
    fn on_machines(&mut self, machines: &[u8]) -> Vec<NodeId> {
        let start =
            |machine: &u8| self.world.start_at(Some(Spot { zone: None, machine: *machine }), true, false);
        machines.iter().map(start).collect()
    }

    fn health(&self, node: NodeId) -> Health {
        self.world.health(node).unwrap()
    }

    /// The voters of each partition, as these nodes know them.
    fn voters(&self, nodes: &[NodeId]) -> BTreeSet<(u32, BTreeSet<NodeId>)> {
        let replicas = nodes.iter().flat_map(|node| self.protocol(*node).replicas());
        replicas.map(|replica| (replica.partition.0, replica.voters.into_iter().collect())).collect()
    }
}

#[test]
#[ignore = "slow"]
fn machines_count_once_a_swarm_of_level_one_is_raised() {
    let mut scenario = Scenario::new(1);
    scenario.world.begin_before(Upgrade::to_floor(Level::ONE));
    let nodes = scenario.on_machines(&[0, 0, 1, 1, 2, 2]);
    scenario.settle();
    scenario.write_all(&nodes, "value");
    assert_ne!(scenario.health(nodes[0]).machine.may_stop, Some(true));
    scenario.world.replace(nodes[0], Program::CURRENT);
    scenario.run(5 * SECOND);
    scenario.run(SECOND);
    scenario.settle();
    assert_eq!(scenario.health(nodes[0]).machine.may_stop, Some(true));
}

#[test]
#[ignore = "slow"]
fn a_reboot_moves_nothing_although_its_nodes_return_one_by_one() {
    let mut scenario = Scenario::new(1);
    let nodes = scenario.on_machines(&[0, 0, 1, 1, 2, 2]);
    scenario.settle();
    scenario.run(SECOND);
    let before = scenario.voters(&nodes);
    for (node, after) in nodes[..2].iter().zip([2, 12]) {
        scenario.world.crash(*node, true);
        scenario.world.restart_in(*node, after * SECOND);
    }
    scenario.world.reboots.insert(0, 1);
    for _ in 0..20 {
        scenario.run(SECOND);
        assert_eq!(scenario.voters(&nodes[2..]), before);
    }
}

#[test]
#[ignore = "slow"]
fn groups_wait_for_a_third_machine_until_its_nodes_are_expelled() {
    let mut scenario = Scenario::new(1);
    let nodes = scenario.on_machines(&[0, 1, 1, 2, 2]);
    scenario.settle();
    scenario.run(SECOND);
    let before = scenario.voters(&nodes);
    scenario.kill(nodes[0]);
    scenario.run(45 * SECOND);
    // Not even a restart of all others makes them forget where it ran.
    for node in &nodes[1..] {
        scenario.world.crash(*node, false);
        scenario.world.restart_in(*node, SECOND);
    }
    scenario.run(45 * SECOND);
    assert_eq!(scenario.voters(&nodes[1..]), before);
    scenario.world.expel_gone();
    scenario.settle();
    assert!(scenario.health(nodes[1]).text().contains("there are only 2"));
}

#[test]
#[ignore = "slow"]
fn groups_wait_for_a_third_machine_whose_nodes_died_one_by_one() {
    for replicas in [ReplicaCount::Three, ReplicaCount::Five] {
        let mut scenario = Scenario::new(1);
        scenario.world.replicas = replicas;
        let nodes = scenario.on_machines(&[0, 0, 0, 1, 1, 1, 2, 2, 2]);
        scenario.settle();
        scenario.run(SECOND);
        // Each leaves the ring while the later ones are dead, but still on it.
        for node in &nodes[..3] {
            scenario.world.crash(*node, true);
            scenario.run(5 * SECOND);
        }
        scenario.run(40 * SECOND);
        for (partition, voters) in scenario.voters(&nodes[3..]) {
            for machine in nodes[3..].chunks(3) {
                let there = machine.iter().filter(|node| voters.contains(node)).count();
                assert!(there * 2 < voters.len(), "{replicas:?}: {partition} has {voters:?} of {nodes:?}");
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn the_report_names_the_machine_that_needs_another_node() {
    let mut scenario = Scenario::new(1);
    let nodes = scenario.on_machines(&[0, 1, 1, 1, 2, 2, 2]);
    scenario.settle();
    scenario.run(SECOND);
    let text = scenario.health(nodes[1]).machine.text;
    assert!(text.contains("very unequal") && text.ends_with(&nodes[0].short()), "{text}");
    scenario.on_machines(&[0]);
    scenario.run(5 * SECOND);
    scenario.settle();
    assert_eq!(scenario.health(nodes[1]).machine.may_stop, Some(true));
}
