//! Nodes that a deployment replaces or restarts, one after the other.

use super::*;
use crate::faults::operator::{await_ready, probe};
use roundtable_client::health::ready::Unready;
use roundtable_protocol::TakesData;

const SECOND: Duration = Duration::from_secs(1);

impl Scenario {
    /// Three applications with nodes in memory, and 2 MB of data.
    fn of_applications(seed: u64, expects_successors: bool) -> (Self, Vec<NodeId>) {
        let mut scenario = Self::new(seed);
        scenario.world.expects_successors = expects_successors;
        let nodes = scenario.swarm(3);
        scenario.write_keys(&nodes, "value");
        for number in 0..20 {
            scenario.put(&nodes, &format!("large{number}"), &"x".repeat(100_000));
        }
        scenario.run(10 * SECOND);
        (scenario, nodes)
    }

    fn start_application(&mut self) -> NodeId {
        let (node, mut machine) = self.world.new_machine(None, false);
        machine.size.takes_data = TakesData::UnlessOnDisks;
        self.world.add(node, machine, true)
    }

    /// Whether `Node::healthy` returns there.
    fn is_healthy(&self, node: NodeId) -> bool {
        self.world.health(node).is_some_and(|health| health.node.at_once() > 0)
    }

    fn probe(&mut self, node: NodeId) -> Result<(), Unready> {
        self.run_client(10 * SECOND, |client| probe(client, node))
    }

    fn is_on_ring(&self, seen_by: NodeId, node: NodeId) -> bool {
        let (view, _) = self.world.reports(seen_by).unwrap();
        view.members.iter().any(|member| member.node == node && member.on_ring)
    }
}

#[test]
#[ignore = "slow"]
fn applications_are_killed_as_soon_as_the_last_successor_is_healthy() {
    let (mut scenario, nodes) = Scenario::of_applications(0, true);
    scenario.world.network.conditions.latency_us = (1_000, 10_000);
    for node in nodes {
        scenario.kill(node);
        let successor = scenario.start_application();
        scenario.run_until(5 * SECOND, "it is healthy", |it| it.is_healthy(successor));
    }
    scenario.read_keys(&scenario.world.up(), "value");
}

#[test]
#[ignore = "slow"]
fn applications_are_killed_five_seconds_after_the_last_successor_has_started() {
    // The successor starts this long before the kill, or after it.
    for (seed, (before, after)) in (0..).zip([(0, 0), (0, 1), (0, 10), (1, 0), (3, 0)]) {
        let (mut scenario, nodes) = Scenario::of_applications(seed, true);
        for node in nodes {
            if before > 0 {
                scenario.start_application();
                scenario.run(before * SECOND);
            }
            scenario.kill(node);
            scenario.run(after * SECOND);
            if before == 0 {
                scenario.start_application();
            }
            scenario.run((5 - before) * SECOND);
        }
        scenario.read_keys(&scenario.world.up(), "value");
    }
}

#[test]
#[ignore = "slow"]
fn a_dead_member_keeps_its_place_without_a_successor_with_a_disk_or_for_a_time_that_is_set() {
    for (is_durable, has_successor, expects_successors) in
        [(false, false, true), (true, true, true), (false, true, false)]
    {
        let mut scenario = Scenario::new(0);
        scenario.world.expects_successors = expects_successors;
        let nodes: Vec<NodeId> = (0..4).map(|_| scenario.world.start(is_durable, false)).collect();
        scenario.settle();
        scenario.run(5 * SECOND);
        scenario.kill(nodes[0]);
        if has_successor {
            scenario.world.start(is_durable, true);
        }
        scenario.run(20 * SECOND);
        assert!(scenario.is_on_ring(nodes[1], nodes[0]), "{is_durable} {has_successor} {expects_successors}");
    }
}

#[test]
#[ignore = "slow"]
fn nodes_on_disks_restart_as_soon_as_the_last_one_is_ready() {
    for count in [2, 3] {
        let mut scenario = Scenario::new(count as u64);
        let nodes = scenario.on_disks(count);
        scenario.world.network.conditions.latency_us = (1_000, 10_000);
        for (round, node) in nodes.iter().copied().enumerate() {
            let others: Vec<NodeId> = nodes.iter().copied().filter(|other| *other != node).collect();
            scenario.stop(node);
            scenario.write_keys(&others, &round.to_string());
            scenario.resume(node);
            scenario.run_client(10 * SECOND, |client| await_ready(client, node));
        }
        scenario.read_keys(&nodes, &(count - 1).to_string());
    }
}

#[test]
#[ignore = "slow"]
fn nodes_are_replaced_by_empty_ones_as_soon_as_the_last_one_is_ready() {
    for (seed, (count, is_durable)) in (0..).zip([(3, true), (3, false), (5, true), (2, true)]) {
        let mut scenario = Scenario::new(seed);
        scenario.world.setting.replace_after = 3 * SECOND;
        let nodes: Vec<NodeId> = (0..count).map(|_| scenario.world.start(is_durable, false)).collect();
        for node in &nodes {
            scenario.run_client(20 * SECOND, |client| await_ready(client, *node));
        }
        scenario.write_keys(&nodes, "value");
        for node in nodes {
            if is_durable {
                scenario.stop(node);
            }
            scenario.kill(node);
            let successor = scenario.world.start(is_durable, true);
            scenario.run_client(30 * SECOND, |client| await_ready(client, successor));
        }
        scenario.read_keys(&scenario.world.up(), "value");
    }
}

#[test]
#[ignore = "slow"]
fn only_a_new_node_with_data_waits_for_another_that_is_down() {
    let mut scenario = Scenario::new(0);
    let nodes = scenario.on_disks(4);
    for node in &nodes {
        scenario.run_client(10 * SECOND, |client| await_ready(client, *node));
    }
    scenario.kill(nodes[0]);
    for _ in 0..20 {
        scenario.run(SECOND / 50);
        assert_eq!(scenario.probe(nodes[1]), Ok(()), "during the elections");
    }
    let (new, visitor) = (scenario.world.start(true, true), scenario.world.start_visitor());
    for _ in 0..2 {
        scenario.run(8 * SECOND);
        for node in [nodes[1], nodes[2], visitor] {
            assert_eq!(scenario.probe(node), Ok(()));
        }
        assert!(matches!(scenario.probe(new), Err(Unready::Missing(..))));
        // A restart changes neither answer.
        for node in [new, nodes[1]] {
            scenario.world.crash(node, false);
            scenario.resume(node);
        }
    }
}
