//! The commit index on the disk, from which a restarted replica serves stale reads.

use super::sim::{Sim, ms};
use super::{P, cluster_with};
use crate::{MultiRaftConfig, Output, Write};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::mutation::{Mutation, finds};

const PARTITIONS: u32 = 4;

/// Three durable nodes that have just written a key to each partition.
fn written() -> (Sim, Vec<NodeId>) {
    let config = MultiRaftConfig { durable: true, ..MultiRaftConfig::default() };
    let (mut sim, nodes) = cluster_with(1, PARTITIONS, 3, config);
    for partition in (0..PARTITIONS).map(PartitionId) {
        sim.put(nodes[0], partition, b"key", b"value");
    }
    sim.run(ms(200));
    (sim, nodes)
}

/// Crashes all nodes, and returns the number of keys that each has when it starts alone.
fn keys_after_a_crash(sim: &mut Sim, nodes: &[NodeId]) -> Vec<usize> {
    for node in nodes {
        sim.crash(*node);
    }
    let keys = |node: &NodeId| {
        sim.restart(*node);
        let driver = sim.driver(*node);
        let keys = driver.replicas().map(|partition| driver.state(partition).unwrap().len()).sum();
        sim.crash(*node);
        keys
    };
    nodes.iter().map(keys).collect()
}

#[test]
fn each_node_saves_all_commits_in_one_batch_and_then_rests() {
    finds(Mutation::CommitSavedWithEntries, || {
        let (mut sim, nodes) = written();
        let before = sim.counts["batches"];
        for _ in 0..2 {
            sim.run(ms(9_800));
            assert_eq!(sim.counts["batches"] - before, 3);
        }
        assert_eq!(keys_after_a_crash(&mut sim, &nodes), [4, 4, 4]);
    });
}

#[test]
fn reads_go_on_while_no_disk_finishes_saving_its_commits() {
    let (mut sim, nodes) = written();
    let before = sim.counts["batches"];
    for node in &nodes {
        sim.stall(*node);
    }
    sim.run(ms(10_000));
    assert_eq!(sim.counts["batches"] - before, 3);
    let read = sim.get(nodes[0], P, b"key");
    sim.run(ms(10));
    assert_eq!(sim.counts.get("reads"), Some(&1), "{:?}", sim.outcomes.get(&read));
}

#[test]
fn a_commit_that_is_ahead_of_the_last_pass_is_not_saved_before_its_entries() {
    let (mut sim, nodes) = written();
    let (leader, late) = (nodes[0], nodes[2]);
    let last = sim.status(late, P).unwrap().last.0;
    sim.keep_frames = true;
    sim.blocked.insert((leader, late));
    for value in [b"a", b"b"] {
        sim.put(leader, P, b"key", value);
        sim.run(ms(10));
    }
    let (messages, now) = (sim.frames[&(leader, late)].concat(), sim.now);
    let mut stored = sim.disks[&late].stored.clone();
    let driver = sim.driver(late);
    driver.receive(leader, messages, now);
    assert!(driver.group(P).unwrap().committed > last);
    driver.save_commits();
    let batch = std::iter::from_fn(|| driver.poll_output())
        .find_map(|output| if let Output::Persist { writes, .. } = output { Some(writes) } else { None });
    let writes = batch.unwrap();
    assert!(matches!(writes[0], Write::HardState { partition: P, state, .. } if state.commit == last));
    for write in writes {
        stored.apply_soundly(write);
    }
}
