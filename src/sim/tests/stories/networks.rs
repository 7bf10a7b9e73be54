//! Links of little bandwidth, long ones, and idle ones.

use std::time::Duration;

use super::{Scenario, for_seeds, keys, partition_of};
use crate::world::network::SlowLink;
use roundtable_core::id::NodeId;
use roundtable_protocol::{MemberChange, NodeEvent};

/// 4 Mbit/s.
const BYTES_PER_SECOND: u64 = 500_000;
const VALUES: u64 = 40;
const VALUE_BYTES: usize = 100_000;

impl Scenario {
    fn put_values(&mut self, via: &[NodeId], keys: impl Iterator<Item = String>, count: u64) {
        for (_, key) in (0..count).zip(keys) {
            self.put(via, &key, &"x".repeat(VALUE_BYTES));
        }
    }

    /// Puts a node behind a slow link, with this round trip on all links.
    fn slow_down(&mut self, node: NodeId, round_trip_ms: u64) {
        self.world.network.conditions.latency_us = (round_trip_ms * 500, round_trip_ms * 500);
        self.world.network.conditions.straggling = 0.0;
        self.world.network.slow.insert(node, SlowLink::new(BYTES_PER_SECOND));
    }

    /// The node gets the [`VALUES`] that it lacks, and then has `all`: within 1.5 times the link's time and 1.3 times
    /// their bytes, and nothing else waits for long.
    fn assert_copies(&mut self, node: NodeId, all: u64, what: &str) {
        let (bytes, started) = (VALUES * VALUE_BYTES as u64, self.now());
        self.world.events.clear();
        let has = |it: &Self| it.protocol(node).replicas().iter().map(|replica| replica.keys).sum::<u64>();
        while has(self) < all && self.now().since(started) < Duration::from_secs(60) {
            self.run(Duration::from_millis(100));
        }
        let (took, link) = (self.now().since(started), &self.world.network.slow[&node]);
        let told = format!("seed {}, {what}: {took:?}, {link:?}", self.seed);
        assert!(took <= Duration::from_millis(bytes * 1_500 / BYTES_PER_SECOND), "{told}");
        assert!(link.carried <= bytes * 13 / 10 && link.longest_wait < Duration::from_millis(500), "{told}");
        let is_doubt = |event: &&NodeEvent| {
            matches!(event, NodeEvent::Member { change: MemberChange::Suspected | MemberChange::Died, .. })
        };
        assert_eq!(self.world.events.values().flatten().find(is_doubt), None, "{told}");
    }
}

fn keys_of_one_partition() -> impl Iterator<Item = String> {
    keys(usize::MAX).filter(|key| partition_of(key) == partition_of("key0"))
}

/// A third node gets its copies through a slow link.
fn copy<K: Iterator<Item = String>>(keys: impl Fn() -> K) {
    for round_trip_ms in [1, 150] {
        for_seeds(|scenario| {
            let old = scenario.swarm(2);
            scenario.put_values(&old, keys(), VALUES);
            let new = scenario.start();
            scenario.slow_down(new, round_trip_ms);
            scenario.run_until(Duration::from_secs(10), "it has joined", |it| {
                it.protocol(new).swarm_id().is_some()
            });
            scenario.assert_copies(new, VALUES, &format!("{round_trip_ms} ms"));
        });
    }
}

#[test]
#[ignore = "slow"]
fn many_partitions_share_a_slow_link() {
    copy(|| keys(usize::MAX));
}

#[test]
#[ignore = "slow"]
fn one_partition_fills_a_slow_link() {
    copy(keys_of_one_partition);
}

#[test]
#[ignore = "slow"]
fn a_follower_that_was_away_gets_each_entry_once() {
    for_seeds(|scenario| {
        let nodes = scenario.swarm(3);
        // A log may have a quarter of the size of its state.
        let mut keys = keys_of_one_partition();
        scenario.put_values(&nodes, &mut keys, 5 * VALUES);
        scenario.run(Duration::from_secs(1));
        scenario.cut(&nodes[..2], &nodes[2..]);
        scenario.run(Duration::from_secs(3));
        scenario.put_values(&nodes[..2], &mut keys, VALUES);
        scenario.slow_down(nodes[2], 1);
        scenario.world.heal();
        scenario.run_until(Duration::from_secs(10), "its links are back", |it| {
            it.world.network.peers(nodes[2]).len() == 2
        });
        scenario.assert_copies(nodes[2], 6 * VALUES, "from the log");
    });
}

#[test]
fn a_distant_backup_of_small_partitions_takes_few_round_trips() {
    let mut scenario = Scenario::new(0);
    scenario.world.setting.partitions = 128;
    scenario.start_durable();
    scenario.run(Duration::from_secs(5));
    scenario.world.network.conditions.latency_us = (25_000, 25_001);
    let began = scenario.now();
    let summary = scenario.run_client(Duration::from_secs(5), |client| async move {
        client.put("key", "value").await.unwrap();
        client.backup(&mut Vec::new(), |_| {}).await.unwrap()
    });
    assert_eq!((summary.partitions, summary.keys, summary.one_moment), (128, 1, true));
    assert!(scenario.now().since(began) > Duration::from_secs(1), "the client is not distant");
    let stale = |client: roundtable_client::Client| async move {
        client.backup_stale(&mut Vec::new(), true, |_| {}).await
    };
    assert_eq!(scenario.run_client(Duration::from_secs(5), stale).unwrap().keys, 1);
}

#[test]
#[ignore = "slow"]
fn idle_replica_peers_send_their_hellos_with_their_pings() {
    for_seeds(|scenario| {
        scenario.swarm(3);
        scenario.run(Duration::from_secs(10));
        scenario.world.counts.clear();
        scenario.run(Duration::from_secs(60));
        let count = |what| scenario.world.counts.get(what).copied().unwrap_or(0);
        // Each of three nodes tells two others every 5 s.
        assert!(count("hellos with a ping") >= 3 * 2 * 11, "seed {}", scenario.seed);
        assert_eq!(count("hellos alone"), 0, "seed {}", scenario.seed);
    });
}
