//! What the first node of the morning shows, while the others are still off.

use super::*;
use crate::checks::invariants::stale_reads_stay::SAVED_WITHIN;
use roundtable_core::mutation::{Mutation, finds};

const SECOND: Duration = Duration::from_secs(1);
const KEYS: usize = 24;

/// Three durable nodes that all show the keys.
fn evening() -> (Scenario, Vec<NodeId>) {
    let mut scenario = Scenario::new(1);
    let nodes = scenario.on_disks(3);
    scenario.put_all(&nodes, keys(KEYS), "value");
    scenario.run(SECOND / 5);
    (scenario, nodes)
}

impl Scenario {
    /// Starts a node while the others are off, and counts the keys that it shows.
    fn shown_alone(&mut self, node: NodeId) -> usize {
        self.resume(node);
        let swarm = self.swarm_of(node);
        let is_shown = |key: &String| {
            let answer = self.call(node, read(swarm, key, Consistency::Stale));
            matches!(answer, Some(Response::Answer { answer: QueryResult::Entry(Some(_)), .. }))
        };
        let shown = keys(KEYS).filter(is_shown).count();
        self.world.crash(node, false);
        shown
    }
}

#[test]
fn stale_reads_stay_after_a_stop_and_some_seconds_before_a_crash() {
    for crashes in [false, true] {
        finds(Mutation::CommitSavedWithEntries, || {
            let (mut scenario, nodes) = evening();
            if crashes {
                scenario.run(SAVED_WITHIN);
            }
            for node in &nodes {
                if crashes { scenario.world.crash(*node, true) } else { scenario.world.stop(*node) }
            }
            for node in nodes {
                assert_eq!(scenario.shown_alone(node), KEYS);
            }
        });
    }
}

#[test]
fn stale_reads_stay_after_a_leave_that_ends_as_a_stop() {
    finds(Mutation::CommitSavedWithEntries, || {
        let mut scenario = Scenario::new(1);
        scenario.world.setting.replace_after = SECOND / 2;
        let nodes = scenario.on_disks(2);
        scenario.put_all(&nodes, keys(KEYS), "value");
        scenario.run(SECOND / 5);
        scenario.world.crash(nodes[1], false);
        scenario.world.with(nodes[0], Protocol::leave);
        scenario.run_until(2 * SECOND, "it has ended", |it| it.world.machines[&nodes[0]].is_gone);
        scenario.world.machines.get_mut(&nodes[0]).unwrap().is_gone = false;
        assert_eq!(scenario.shown_alone(nodes[0]), KEYS);
    });
}

#[test]
fn a_stale_mirror_begins_on_the_first_node_and_catches_up_with_the_others() {
    let (mut scenario, nodes) = evening();
    scenario.world.stop(nodes[0]);
    scenario.run_client(10 * SECOND, |client| async move {
        client.delete("key0").await.unwrap();
        client.put("key1", "later").await.unwrap();
    });
    for node in &nodes[1..] {
        scenario.world.stop(*node);
    }
    scenario.resume(nodes[0]);
    let mut mirror = scenario.run_client(10 * SECOND, |client| async move {
        assert!(client.with_deadline(SECOND).mirror("key").await.is_err());
        client.stale().mirror("key").await.unwrap()
    });
    assert_eq!((mirror.changes().now_or_never().unwrap().unwrap().len(), mirror.is_current()), (KEYS, false));
    for node in &nodes[1..] {
        scenario.resume(*node);
    }
    scenario.run_until(20 * SECOND, "it has caught up", |_| mirror.is_current());
    let changes = mirror.changes().now_or_never().unwrap().unwrap().into_iter();
    let changes: Vec<_> = changes.map(|change| (change.key, change.after.unwrap().is_some())).collect();
    assert_eq!(changes, [(b"key0".to_vec(), false), (b"key1".to_vec(), true)]);
}
