//! The entries that were written while a snapshot was on its way.

use super::*;

/// One fills an append, and four the narrow window.
const LARGE: usize = 1024 * 1024 - 1024;

/// A leader that has just sent a snapshot to a learner, 100 ms away.
fn sending() -> (Sim, NodeId, NodeId) {
    let mut sim = Sim::new(1, 1, MultiRaftConfig::default());
    let (a, b) = (sim.start(1), sim.start(2));
    sim.run(ms(100));
    sim.keep_frames = true;
    sim.faults.latency_us = (100_000, 100_000);
    apply_change(&mut sim, P, &Change::AddLearners(vec![b]));
    sim.run_while(ms(5_000), |sim| !sim.counts.contains_key("snapshot frames"));
    (sim, a, b)
}

fn write(sim: &mut Sim, leader: NodeId, count: usize, bytes: usize) {
    for _ in 0..count {
        sim.propose(leader, P, Operation::Put { key: b"key".to_vec(), value: vec![7; bytes], ttl_ms: None });
    }
}

/// Entries sent since the last call.
fn sent(sim: &mut Sim, from: NodeId, to: NodeId) -> usize {
    let messages = sim.frames.remove(&(from, to)).into_iter().flatten().flatten();
    messages.map(|message| if let Body::Raft(raft) = message.body { raft.entries.len() } else { 0 }).sum()
}

/// Runs until the learner has everything. Returns the most entries that were sent at once.
fn largest_part(sim: &mut Sim, from: NodeId, to: NodeId) -> usize {
    let mut largest = 0;
    sim.run_while(ms(10_000), |sim| {
        largest = largest.max(sent(sim, from, to));
        sim.status(to, P).unwrap().last != sim.status(from, P).unwrap().last
    });
    largest
}

#[test]
fn a_backlog_follows_in_parts_and_later_entries_do_not_wait() {
    let (mut sim, a, b) = sending();
    write(&mut sim, a, 24, LARGE);
    let largest = largest_part(&mut sim, a, b);
    assert!(largest <= 4, "{largest}");
    sim.run(ms(1_000));
    sent(&mut sim, a, b);
    write(&mut sim, a, 24, 1);
    assert_eq!(sent(&mut sim, a, b), 24);
}

#[test]
fn a_replica_that_loses_ground_gets_its_backlog_at_once() {
    let (mut sim, a, b) = sending();
    write(&mut sim, a, 16, LARGE);
    sim.run(ms(500));
    write(&mut sim, a, 40, LARGE);
    let largest = largest_part(&mut sim, a, b);
    assert!(largest >= 40, "{largest}");
}
