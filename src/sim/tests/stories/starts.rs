//! Many nodes start together, on slow machines: they create one swarm.

use std::time::Duration;

use super::Scenario;
use roundtable_core::seeds::seeds;
use roundtable_protocol::NodeEvent;

/// Nodes that start within a second.
const NODES: usize = 50;
/// The most simulated time until all are in a swarm.
const LIMIT: Duration = Duration::from_secs(60);

/// The number of swarms that were created, until the nodes are all in one.
fn created(seed: u64, linking_ms: (u64, u64), latency_us: (u64, u64)) -> usize {
    let mut scenario = Scenario::new(seed);
    scenario.world.setting.linking_ms = linking_ms;
    scenario.world.network.conditions.latency_us = latency_us;
    for _ in 0..NODES {
        scenario.start();
        let pause = scenario.world.ms(0, 2_000 / NODES as u64);
        scenario.run(pause);
    }
    scenario.run_until(LIMIT, "all nodes are in a swarm", |scenario| {
        let swarms = scenario.world.swarms();
        !swarms.contains(&None)
    });
    let events = scenario.world.events.values().flatten();
    events.filter(|event| matches!(event, NodeEvent::Created(_))).count()
}

#[test]
#[ignore = "slow"]
fn fifty_nodes_that_start_together_on_slow_machines_create_one_swarm() {
    for seed in seeds(3) {
        assert_eq!(created(seed, (100, 3_000), (1_000, 300_000)), 1, "seed {seed} (ROUNDTABLE_SEED={seed})");
    }
}
