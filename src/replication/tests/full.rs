//! Full disks: which node leads, and which writes are refused.

use std::time::Duration;

use super::sim::{Sim, ms};
use super::{P, cluster_with, is_written};
use crate::{MultiRaftConfig, Outcome, Refusal, Role};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::seeds::seeds;
use roundtable_state_machine::logged::Change;
use roundtable_state_machine::{Operation, Part};

/// Longer than any possible sequence of leadership transfers takes.
const LONG: Duration = Duration::from_secs(30);
/// A client gives up the search for a leader only after a longer time.
const STALL_TIMEOUT: Duration = Duration::from_millis(1500);

fn durable(seed: u64, partitions: u32) -> (Sim, Vec<NodeId>) {
    let (mut sim, nodes) =
        cluster_with(seed, partitions, 3, MultiRaftConfig { durable: true, ..MultiRaftConfig::default() });
    sim.run(ms(700 + seed * 37));
    (sim, nodes)
}

fn leader_and_term(sim: &Sim, partition: PartitionId) -> Option<(NodeId, u64)> {
    let leader = sim.leader(partition)?;
    Some((leader, sim.status(leader, partition)?.term))
}

/// Retries as a client does, at the current leader, until it gets an answer other than *not leader*.
fn put(sim: &mut Sim, partition: PartitionId, key: &[u8]) -> Outcome {
    let mut last = Outcome::Refused(Refusal::NoReplica);
    sim.run_while(STALL_TIMEOUT, |sim| {
        let Some(leader) = sim.leader(partition) else { return true };
        let request = sim.put(leader, partition, key, b"value");
        sim.run_while(STALL_TIMEOUT, |sim| !sim.outcomes.contains_key(&request));
        last = sim.outcomes[&request].clone();
        matches!(last, Outcome::Refused(Refusal::NotLeader { .. }))
    });
    last
}

fn is_read(sim: &mut Sim, partition: PartitionId, key: &[u8]) -> bool {
    let leader = sim.leader(partition).unwrap();
    let request = sim.get(leader, partition, key);
    sim.run(ms(600));
    matches!(sim.outcomes.get(&request), Some(Outcome::Answer { stale: false, .. }))
}

#[test]
#[ignore = "slow"]
fn a_leader_whose_disk_is_full_transfers_its_leadership_and_no_write_fails() {
    for seed in seeds(3) {
        let (mut sim, nodes) = durable(seed, 4);
        let mut before = Vec::new();
        for partition in (0..4).map(PartitionId) {
            assert_eq!(sim.leader(partition), Some(nodes[0]));
            // More entries than a follower may lack to receive the leadership.
            before.extend((0..200u8).map(|key| sim.put(nodes[0], partition, &[key], b"value")));
        }
        // The disk's reserve either still takes earlier writes, or is used up as well.
        let is_stalled = seed % 2 == 0;
        if is_stalled {
            sim.fill(nodes[0]);
        } else {
            sim.driver(nodes[0]).set_full(true);
            sim.settle(nodes[0]);
        }
        for partition in (0..4).map(PartitionId) {
            let outcome = put(&mut sim, partition, b"on a full disk");
            assert!(is_written(Some(&outcome)), "{outcome:?}");
        }
        sim.run(ms(600));
        for request in &before {
            // With a stalled disk, the node cannot acknowledge entries, so it does not learn what became of these
            // writes.
            let outcome = sim.outcomes.get(request);
            let is_unknown = is_stalled && outcome == Some(&Outcome::Unknown);
            assert!(is_written(outcome) || is_unknown, "in flight: {outcome:?}");
        }
        let now: Vec<_> = (0..4).map(|number| leader_and_term(&sim, PartitionId(number))).collect();
        assert!(now.iter().flatten().all(|(leader, _)| *leader != nodes[0]), "{now:?}");
        // It stays so, although the ring prefers the old leader.
        for _ in 0..LONG.as_secs() {
            sim.run(ms(1000));
            for partition in (0..4).map(PartitionId) {
                let (leader, at) = (sim.leader(partition).unwrap(), sim.now);
                assert!(!sim.driver(leader).transfer(partition, nodes[0], at));
                assert!(is_written(Some(&put(&mut sim, partition, b"later"))));
            }
        }
        let later: Vec<_> = (0..4).map(|number| leader_and_term(&sim, PartitionId(number))).collect();
        assert_eq!(now, later);

        // With free space, the node catches up; after a while it may lead again.
        sim.free_disk(nodes[0]);
        sim.run(ms(2000));
        for partition in (0..4).map(PartitionId) {
            let (leader, at) = (sim.leader(partition).unwrap(), sim.now);
            let applied = |node| sim.status(node, partition).unwrap().applied;
            assert_eq!(applied(nodes[0]), applied(leader));
            let begun = sim.driver(leader).transfer(partition, nodes[0], at);
            // A node that could not respond at all never reported a full disk.
            assert!(is_stalled || !begun, "too soon");
            sim.settle(leader);
        }
        sim.run(Duration::from_secs(11));
        for partition in (0..4).map(PartitionId) {
            let (leader, at) = (sim.leader(partition).unwrap(), sim.now);
            assert!(leader == nodes[0] || sim.driver(leader).transfer(partition, nodes[0], at));
            sim.settle(leader);
            sim.run_while(ms(500), |sim| sim.leader(partition) != Some(nodes[0]));
            assert!(is_written(Some(&put(&mut sim, partition, b"back"))));
        }
    }
}

#[test]
fn when_a_majority_is_full_writes_are_refused_and_the_leader_stays() {
    for seed in seeds(3) {
        let (mut sim, nodes) = durable(seed, 1);
        assert!(is_written(Some(&put(&mut sim, P, b"key"))));
        // Only the followers' disks: the leader has free space itself.
        sim.fill(nodes[1]);
        sim.fill(nodes[2]);
        sim.run(ms(600));
        let before = leader_and_term(&sim, P);
        assert_eq!(before.map(|(leader, _)| leader), Some(nodes[0]));
        assert_eq!(put(&mut sim, P, b"key"), Outcome::Refused(Refusal::StorageFull));
        assert!(is_read(&mut sim, P, b"key"));
        // All disks.
        sim.fill(nodes[0]);
        assert_eq!(put(&mut sim, P, b"key"), Outcome::Refused(Refusal::StorageFull));
        sim.run(LONG);
        assert_eq!(leader_and_term(&sim, P), before);
        assert_eq!(put(&mut sim, P, b"key"), Outcome::Refused(Refusal::StorageFull));
        assert!(is_read(&mut sim, P, b"key"));
        // A majority has free space, without the leader.
        sim.free_disk(nodes[1]);
        sim.free_disk(nodes[2]);
        sim.run(Duration::from_secs(12));
        assert!(is_written(Some(&put(&mut sim, P, b"key"))));
        assert_ne!(sim.leader(P), Some(nodes[0]));
    }
}

#[test]
fn leadership_does_not_wander_between_full_disks() {
    for seed in seeds(3) {
        let (mut sim, nodes) = durable(seed, 1);
        sim.fill(nodes[0]);
        assert!(is_written(Some(&put(&mut sim, P, b"key"))));
        let (second, term) = leader_and_term(&sim, P).unwrap();
        sim.run(ms(600));
        sim.fill(second);
        assert_eq!(put(&mut sim, P, b"key"), Outcome::Refused(Refusal::StorageFull));
        sim.run(LONG);
        assert_eq!(leader_and_term(&sim, P), Some((second, term)));
    }
}

#[test]
fn a_node_that_does_not_take_over_gets_one_offer_per_round() {
    let (mut sim, nodes) = durable(1, 1);
    sim.run(ms(600));
    sim.keep_frames = true;
    // The followers receive everything but the order to take over, which the link loses.
    let orders = |sim: &mut Sim| {
        let frames = std::mem::take(&mut sim.frames).into_values().flatten().flatten();
        frames.filter(is_order).count()
    };
    sim.lose = Some(is_order);
    sim.fill(nodes[0]);
    sim.run(ms(700));
    assert_eq!(orders(&mut sim), 1 + 1);
    // Until then, clients were told to ask again.
    assert_eq!(put_once(&mut sim, nodes[0]), Outcome::Refused(Refusal::NotLeader { leader: None }));
    sim.run(ms(400));
    assert_eq!(put_once(&mut sim, nodes[0]), Outcome::Refused(Refusal::StorageFull));
    sim.run(Duration::from_secs(4));
    assert_eq!(orders(&mut sim), 0);
    assert!(is_read(&mut sim, P, b"key"));
    sim.lose = None;
    sim.run(Duration::from_secs(3));
    assert!(is_written(Some(&put(&mut sim, P, b"key"))));
}

fn is_order(message: &roundtable_wire::raft::GroupMessage) -> bool {
    use roundtable_wire::raft::{Body, RaftKind};
    matches!(&message.body, Body::Raft(raft) if raft.kind == RaftKind::TimeoutNow)
}

fn put_once(sim: &mut Sim, at: NodeId) -> Outcome {
    let request = sim.put(at, P, b"key", b"value");
    sim.outcomes[&request].clone()
}

#[test]
fn a_node_with_a_full_disk_leads_if_no_other_can() {
    for seed in seeds(3) {
        let (mut sim, nodes) = durable(seed, 4);
        // The survivor that would campaign first is full, the other one is not.
        sim.driver(nodes[1]).set_full(true);
        sim.crash(nodes[0]);
        for partition in (0..4).map(PartitionId) {
            sim.run_while(ms(600), |sim| sim.leader(partition).is_none());
            assert_eq!(sim.leader(partition), Some(nodes[2]));
            sim.run(ms(600));
            // Two of three voters are left, and one of them is full.
            assert_eq!(put(&mut sim, partition, b"key"), Outcome::Refused(Refusal::StorageFull));
            assert!(is_read(&mut sim, partition, b"key"));
        }
        // Both are full.
        sim.driver(nodes[2]).set_full(true);
        sim.restart(nodes[0]);
        sim.run(ms(2000));
        sim.crash(nodes[2]);
        sim.driver(nodes[0]).set_full(true);
        for partition in (0..4).map(PartitionId) {
            sim.run_while(ms(2500), |sim| sim.leader(partition).is_none());
            let leader = sim.leader(partition).unwrap();
            assert_eq!(sim.status(leader, partition).unwrap().role, Role::Leader);
            assert!(is_read(&mut sim, partition, b"key"));
        }
    }
}

#[test]
fn a_new_leader_on_full_disks_serves_reads_despite_takeover_entries() {
    for seed in seeds(3) {
        let (mut sim, nodes) = durable(seed, 1);
        assert!(is_written(Some(&put(&mut sim, P, b"key"))));
        sim.driver(nodes[1]).set_full(true);
        sim.driver(nodes[2]).set_full(true);
        // The leader does not know it yet.
        let unfinished = sim.put(nodes[0], P, b"other", b"value");
        sim.run(ms(600));
        assert_eq!(sim.outcomes.get(&unfinished), None, "no other disk had free space");
        sim.driver(nodes[0]).set_full(true);
        // Only the replica with the longest log can win the election.
        sim.crash(nodes[0]);
        sim.crash(nodes[2]);
        sim.restart(nodes[0]);
        sim.driver(nodes[0]).set_full(true);
        sim.run_while(ms(5000), |sim| sim.leader(P) != Some(nodes[0]));
        sim.run(ms(1000));
        assert!(is_read(&mut sim, P, b"key"), "seed {seed}");
        assert_eq!(put(&mut sim, P, b"key"), Outcome::Refused(Refusal::StorageFull));
    }
}

const KIB: usize = 1024;

/// Three full disks with so many KiB left of their reserves. The first node leads.
fn with_reserves(seed: u64, reserves: [usize; 3]) -> (Sim, Vec<NodeId>) {
    let (mut sim, nodes) = durable(seed, 1);
    assert!(is_written(Some(&put(&mut sim, P, b"key"))));
    for at in [1, 2, 0] {
        fill_to_reserve(&mut sim, nodes[at], reserves[at]);
    }
    assert_eq!(sim.leader(P), Some(nodes[0]));
    (sim, nodes)
}

fn fill_to_reserve(sim: &mut Sim, node: NodeId, kibibytes: usize) {
    sim.driver(node).set_full(true);
    sim.driver(node).set_reserve(kibibytes * KIB);
    sim.run(ms(600));
}

fn delete_key() -> Operation {
    Operation::Delete { key: b"untracked".to_vec() }
}

fn delete_dataset() -> Operation {
    Operation::RemoveDataset { name: b"dataset".to_vec(), id: None }
}

/// Whether an operation is applied. Otherwise it must have been refused because of the disks.
fn is_applied(sim: &mut Sim, operation: Operation) -> bool {
    let request = sim.propose(sim.leader(P).unwrap(), P, operation);
    sim.run_while(ms(3000), |sim| !sim.outcomes.contains_key(&request));
    match &sim.outcomes[&request] {
        Outcome::Reply(_) => true,
        Outcome::Refused(Refusal::StorageFull) => false,
        other => panic!("{other:?}"),
    }
}

#[test]
fn full_disks_take_a_deletion_if_the_leader_and_a_majority_have_enough_reserve() {
    // A disk that hangs and a node of 0.2.0 report no reserve.
    for (seed, (reserves, keys, datasets)) in (0..).zip([
        ([3000, 3000, 3000], true, true),
        ([3000, 0, 3000], true, true),
        ([3000, 1000, 1000], false, true),
        ([1000, 3000, 3000], false, true),
        ([3000, 500, 0], false, false),
        ([500, 3000, 3000], false, false),
    ]) {
        let (mut sim, _) = with_reserves(seed, reserves);
        assert_eq!(is_applied(&mut sim, delete_key()), keys, "{reserves:?}");
        assert_eq!(is_applied(&mut sim, delete_dataset()), datasets, "{reserves:?}");
        assert_eq!(put(&mut sim, P, b"key"), Outcome::Refused(Refusal::StorageFull));
        assert!(is_read(&mut sim, P, b"key"));
    }
}

#[test]
fn full_disks_take_a_transaction_only_if_it_does_nothing_but_delete() {
    let (mut sim, _) = with_reserves(1, [3000; 3]);
    let transaction = |second| {
        let changes = vec![(b"a"[..].into(), Change::Delete { token: None }), (b"b"[..].into(), second)];
        Operation::Transact { part: Part { conditions: Vec::new(), changes } }
    };
    assert!(is_applied(&mut sim, transaction(Change::Delete { token: None })));
    assert!(!is_applied(&mut sim, transaction(Change::Put { value: vec![1], ttl_ms: None, token: None })));
}

#[test]
fn a_deletion_commits_behind_writes_that_the_full_followers_have_refused() {
    for seed in seeds(5) {
        let (mut sim, nodes) = durable(seed, 1);
        for node in &nodes[1..] {
            sim.driver(*node).set_full(true);
            sim.driver(*node).set_reserve(3000 * KIB);
        }
        // The leader does not know it yet.
        let unfinished = sim.put(nodes[0], P, b"key", &vec![7; 300 * KIB]);
        sim.run(ms(1000 + seed % 400));
        assert_eq!(sim.outcomes.get(&unfinished), None);
        assert!(is_applied(&mut sim, delete_dataset()));
        assert!(is_written(sim.outcomes.get(&unfinished)));
    }
}

#[test]
fn a_deletion_commits_although_its_leader_did_not_know_that_the_followers_are_full() {
    for seed in seeds(5) {
        for (deletion, kibibytes, commits) in
            [(delete_key(), 3000, true), (delete_dataset(), 1000, true), (delete_key(), 1000, false)]
        {
            let (mut sim, nodes) = durable(seed, 1);
            for node in &nodes[1..] {
                sim.driver(*node).set_full(true);
                sim.driver(*node).set_reserve(kibibytes * KIB);
            }
            let request = sim.propose(nodes[0], P, deletion);
            sim.run(ms(2000));
            assert_eq!(matches!(sim.outcomes.get(&request), Some(Outcome::Reply(_))), commits);
        }
    }
}

#[test]
fn a_follower_that_is_far_behind_spends_no_reserve_on_a_deletion() {
    let (mut sim, nodes) = durable(1, 1);
    fill_to_reserve(&mut sim, nodes[2], 3000);
    for key in 0..3 {
        let request = sim.put(nodes[0], P, &[key], &vec![7; 500 * KIB]);
        sim.run_while(ms(1000), |sim| !is_written(sim.outcomes.get(&request)));
    }
    fill_to_reserve(&mut sim, nodes[1], 3000);
    let applied = |sim: &Sim| sim.status(nodes[2], P).unwrap().applied;
    let before = applied(&sim);
    assert!(is_applied(&mut sim, delete_dataset()));
    sim.run(ms(2000));
    assert_eq!(applied(&sim), before);

    // It catches up when no other follower can store the deletion.
    sim.crash(nodes[1]);
    sim.run(ms(100));
    assert!(is_applied(&mut sim, delete_dataset()));
}

#[test]
fn a_flood_of_deleted_keys_leaves_room_to_delete_a_dataset() {
    let (mut sim, nodes) = durable(1, 1);
    // Only the followers are full, so the leader knows the reserves only from their reports.
    for node in &nodes[1..] {
        fill_to_reserve(&mut sim, *node, 3000);
    }
    let applied = |sim: &Sim, node| usize::try_from(sim.status(node, P).unwrap().applied).unwrap();
    let before = applied(&sim, nodes[0]);
    let mut requests = Vec::new();
    for _ in 0..12 {
        requests.extend((0..100).map(|_| sim.propose(nodes[0], P, Operation::Delete { key: vec![7; 4000] })));
        // A store reports its reserve all the time.
        for _ in 0..20 {
            sim.run(ms(20));
            for node in &nodes[1..] {
                let stored = applied(&sim, *node).saturating_sub(before) * 4100;
                sim.driver(*node).set_reserve(3000 * KIB - stored);
            }
        }
    }
    let outcomes =
        |wanted: fn(&Outcome) -> bool| requests.iter().filter(|it| wanted(&sim.outcomes[it])).count();
    let deleted_kibibytes = outcomes(|it| matches!(it, Outcome::Reply(_))) * 4000 / KIB;
    assert!((800..1300).contains(&deleted_kibibytes), "{deleted_kibibytes}");
    assert!(outcomes(|it| *it == Outcome::Refused(Refusal::Overloaded)) > 0);
    assert!(!is_applied(&mut sim, Operation::Delete { key: vec![7; 4000] }));
    assert!(is_applied(&mut sim, delete_dataset()));
}

#[test]
fn a_snapshot_for_a_full_disk_holds_up_no_batch() {
    let (mut sim, nodes) = with_reserves(1, [3000; 3]);
    sim.driver(nodes[0]).save_snapshot(P);
    sim.settle(nodes[0]);
    sim.run(ms(600));
    assert_eq!(sim.counts.get("saved snapshots"), Some(&1));
}
