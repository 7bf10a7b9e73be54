//! Links of little bandwidth, and long ones.

use std::time::Duration;

use super::super::core::{MemberChange, NodeEvent};
use super::super::sim::network::SlowLink;
use super::{Scenario, keys};

/// 4 Mbit/s.
const BYTES_PER_SECOND: u64 = 500_000;
const VALUES: u64 = 40;
const VALUE_BYTES: usize = 100_000;

/// A third node gets its copies through a slow link, with this delay in each direction.
fn copy(keys: impl Iterator<Item = String>, latency_us: u64) {
    let mut scenario = Scenario::new(1);
    let old = scenario.swarm(2);
    for (_, key) in (0..VALUES).zip(keys) {
        scenario.put(&old, &key, &"x".repeat(VALUE_BYTES));
    }
    scenario.world.network.conditions.latency_us = (latency_us, latency_us);
    scenario.world.network.conditions.straggling = 0.0;
    let new = scenario.start();
    let link = SlowLink { bytes_per_second: BYTES_PER_SECOND, ..SlowLink::default() };
    scenario.world.network.slow.insert(new, link);
    scenario.run_until(Duration::from_secs(10), "it has joined", |it| it.core(new).swarm_id().is_some());

    let bytes = VALUES * VALUE_BYTES as u64;
    let limit = Duration::from_millis(bytes * 1_500 / BYTES_PER_SECOND);
    scenario.run_until(limit, "it has all keys", |scenario| {
        scenario.core(new).replicas().iter().map(|replica| replica.keys).sum::<u64>() == VALUES
    });
    let link = &scenario.world.network.slow[&new];
    assert!(link.carried <= bytes * 13 / 10, "{link:?}");
    assert!(link.longest_wait < Duration::from_millis(500), "{link:?}");
    let is_doubt = |event: &&NodeEvent| {
        matches!(event, NodeEvent::Member { change: MemberChange::Suspected | MemberChange::Died, .. })
    };
    assert_eq!(scenario.world.events.values().flatten().find(is_doubt), None);
}

#[test]
fn many_partitions_share_a_slow_link() {
    copy(keys(usize::MAX), 500);
}
