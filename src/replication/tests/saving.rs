//! Large snapshots, which are saved beside the batches.

use super::sim::{Sim, ms};
use super::{P, apply_change};
use crate::{Change, MultiRaftConfig};
use roundtable_core::id::NodeId;
use roundtable_state_machine::Operation;
use roundtable_wire::raft::Body;

/// A durable node with some keys, for which every snapshot is large.
fn one() -> (Sim, NodeId) {
    let config = MultiRaftConfig { durable: true, batch_snapshot_bytes: 0, ..MultiRaftConfig::default() };
    let mut sim = Sim::new(1, 1, config);
    let a = sim.start(1);
    sim.run(ms(100));
    for number in 0..50 {
        sim.put(a, P, &[number], b"value");
    }
    sim.run(ms(100));
    (sim, a)
}

/// Adds a replica on a new node, whose disk stalls while it writes the snapshot.
fn add_stalled(sim: &mut Sim) -> NodeId {
    let b = sim.start(2);
    apply_change(sim, P, &Change::AddLearners(vec![b]));
    sim.run_while(ms(1_000), |sim| !sim.counts.contains_key("saved snapshots"));
    sim.stall(b);
    b
}

/// The number of keys that the disk of a node has.
fn kept(sim: &mut Sim, node: NodeId) -> usize {
    sim.crash(node);
    sim.restart(node);
    sim.run(ms(500));
    sim.driver(node).state(P).map_or(0, roundtable_state_machine::StateMachine::len)
}

#[test]
fn a_replica_acknowledges_a_large_snapshot_when_it_is_on_the_disk() {
    let (mut sim, a) = one();
    sim.keep_frames = true;
    let b = add_stalled(&mut sim);
    // Longer than a sender waits for a receiver that does not answer.
    sim.run(ms(25_000));
    assert!(sim.driver(b).state(P).is_none());
    sim.unstall(b);
    sim.run_while(ms(1_000), |sim| !sim.status(a, P).unwrap().progress[0].caught_up);
    let bodies = sim.frames[&(a, b)].iter().flatten().map(|message| &message.body);
    let begun = bodies.filter(|body| matches!(body, Body::SnapshotChunk(chunk) if chunk.offset == 0));
    assert_eq!(begun.count(), 1);
    assert_eq!(kept(&mut sim, b), 50);
}

/// Otherwise, it would receive one snapshot after the other for nothing.
#[test]
fn a_replica_keeps_a_large_snapshot_until_its_full_disk_has_space() {
    let (mut sim, a) = one();
    sim.keep_frames = true;
    let b = add_stalled(&mut sim);
    sim.fill(b);
    sim.run(ms(25_000));
    assert!(sim.driver(b).state(P).is_none());
    sim.free_disk(b);
    sim.run_while(ms(1_000), |sim| !sim.status(a, P).unwrap().progress[0].caught_up);
    assert_eq!(sim.counts["saved snapshots"], 1);
    assert_eq!(kept(&mut sim, b), 50);
}

#[test]
fn a_restart_forgets_a_snapshot_that_was_not_complete() {
    let (mut sim, a) = one();
    let b = add_stalled(&mut sim);
    sim.run(ms(1_000));
    sim.crash(b);
    sim.unstall(b);
    sim.restart(b);
    sim.run_while(ms(5_000), |sim| !sim.status(a, P).unwrap().progress[0].caught_up);
    assert_eq!(sim.counts["saved snapshots"], 2);
    assert_eq!(kept(&mut sim, b), 50);
}

#[test]
fn writes_go_on_while_the_own_state_is_saved() {
    let (mut sim, a) = one();
    sim.disk_latency_us = (10_000, 10_000);
    sim.driver(a).persist_snapshot(P);
    // The first one is enough.
    sim.driver(a).persist_snapshot(P);
    sim.settle(a);
    for number in 50..100 {
        sim.put(a, P, &[number], b"value");
        sim.run(ms(5));
    }
    sim.run(ms(2_000));
    assert_eq!(sim.counts["saved snapshots"], 1);
    let stored = &sim.disks[&a].stored.replicas[&P];
    let index = stored.state.as_ref().unwrap().index;
    assert!(stored.entries.len() >= 50 && stored.first == index + 1);
    assert_eq!(kept(&mut sim, a), 100);
}

#[test]
fn a_snapshot_of_deleted_keys_is_replaced_once_also_after_a_restart() {
    for restarts in [false, true] {
        let (mut sim, a) = one();
        sim.put(a, P, b"large", &vec![7; 200_000]);
        sim.run(ms(100));
        sim.driver(a).persist_snapshot(P);
        sim.run(ms(2000));
        if restarts {
            assert_eq!(kept(&mut sim, a), 51);
        }
        let before = sim.counts["saved snapshots"];
        sim.propose(a, P, Operation::Delete { key: b"large".to_vec() });
        sim.run(ms(5000));
        assert_eq!((sim.counts["saved snapshots"], kept(&mut sim, a)), (before + 1, 50));
    }
}
