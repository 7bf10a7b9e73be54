//! Removed nodes, and five replicas.

use std::time::Duration;

use super::Scenario;
use crate::world::machine::Spot;
use crate::world::program::Upgrade;
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, finds_in_seeds};
use roundtable_node::NodeEvent;
use roundtable_ring::PolicyChange::{Remove, Replicas};
use roundtable_ring::ReplicaCount;

const SECOND: Duration = Duration::from_secs(1);

impl Scenario {
    /// Starts a swarm with a durable node in each of these zones, on machines of their own, and writes to it.
    fn in_zones(&mut self, zones: &[u8]) -> Vec<NodeId> {
        let start = |(machine, zone): (u8, &u8)| {
            self.world.start_at(Some(Spot { zone: Some(*zone), machine }), true, false)
        };
        let nodes: Vec<NodeId> = (0..).zip(zones).map(start).collect();
        self.settle();
        self.write_all(&nodes, "first");
        nodes
    }

    fn crash_all(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            self.world.crash(*node, false);
        }
    }

    fn restart_all(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            self.world.restart_in(*node, Duration::ZERO);
        }
        self.run(5 * SECOND);
    }

    fn ends_as_removed(&mut self, node: NodeId) {
        self.run_until(20 * SECOND, "it ends", |it| it.world.events[&node].contains(&NodeEvent::Removed));
    }

    /// How many nodes and how many zones may stop.
    fn at_once(&self, node: NodeId) -> (usize, usize) {
        let health = self.world.health(node).unwrap();
        (health.node.at_once(), health.zone.unwrap().at_once)
    }
}

#[test]
#[ignore = "slow"]
fn a_removed_node_loses_its_vote_at_once_and_learns_of_it_after_a_power_cut() {
    finds_in_seeds(Mutation::RemovedNodeAwaited, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.in_zones(&[0, 1, 2]);
        scenario.crash_all(&nodes[2..]);
        assert!(scenario.world.change_policy(nodes[0], Remove(nodes[2])));
        scenario.run(3 * SECOND);
        assert!(scenario.protocol(nodes[1]).replicas().iter().all(|replica| replica.voters.len() == 2));
        assert_eq!(scenario.world.reports(nodes[1]).unwrap().0.members.len(), 2);
        scenario.crash_all(&nodes);
        scenario.restart_all(&nodes);
        scenario.ends_as_removed(nodes[2]);
    });
}

#[test]
#[ignore = "slow"]
fn a_removed_node_that_a_quorum_needs_serves_until_it_is_replaced() {
    finds_in_seeds(Mutation::RemovedNodeEndsEarly, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.in_zones(&[0, 1, 2]);
        scenario.put(&nodes, "kept", "value");
        scenario.crash_all(&nodes[1..]);
        assert!(scenario.world.change_policy(nodes[0], Remove(nodes[1])));
        scenario.run(40 * SECOND);
        scenario.restart_all(&nodes[1..2]);
        // The third node keeps its place until the swarm has worked without it for 30 s.
        scenario.run(25 * SECOND);
        scenario.ends_as_removed(nodes[1]);
        assert_eq!(scenario.get(&nodes[..1], "kept").as_deref(), Some("value"));
    });
}

#[test]
fn the_policy_waits_for_the_floor() {
    let mut scenario = Scenario::new(1);
    scenario.world.begin_before(Upgrade::to_floor(Level::TWO));
    let nodes = scenario.swarm(1);
    assert!(!scenario.world.change_policy(nodes[0], Replicas(ReplicaCount::Five)));
}

#[test]
#[ignore = "slow"]
fn with_five_replicas_one_of_three_zones_may_stop_and_later_stands_in_for_another() {
    for (zones, size) in [(&[0, 0, 1, 1, 2][..], 2), (&[0, 0, 0, 1, 1, 1, 2, 2, 2], 3)] {
        let mut scenario = Scenario::new(1);
        scenario.world.replicas = ReplicaCount::Five;
        let nodes = scenario.in_zones(zones);
        let (first, second, third) = (&nodes[..size], &nodes[size..2 * size], &nodes[2 * size..]);
        assert_eq!(scenario.at_once(third[0]), (2, 1));
        scenario.crash_all(first);
        scenario.run(45 * SECOND);
        scenario.write_all(third, "second");
        assert_eq!(scenario.at_once(third[0]).1, 0);
        scenario.crash_all(second);
        scenario.restart_all(first);
        scenario.write_all(third, "third");
    }
}
