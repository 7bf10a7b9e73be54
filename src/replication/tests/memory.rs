//! Nodes at their memory limit: which writes are refused, and what continues.

use super::sim::{Sim, ms};
use super::{P, apply_change, cluster, cluster_with, is_written};
use crate::{Change, MultiRaftConfig, Outcome, Refusal};
use roundtable_core::id::{FencingToken, PartitionId, SessionId};
use roundtable_core::level::Level;
use roundtable_core::seeds::seeds;
use roundtable_state_machine::{Claim, LockMode, Operation, Reply, StateMachine};

/// The outcome of an operation at the leader.
fn ask(sim: &mut Sim, operation: Operation) -> Outcome {
    let leader = sim.leader(P).unwrap();
    let request = sim.propose(leader, P, operation);
    sim.run(ms(50));
    sim.outcomes[&request].clone()
}

fn put(sim: &mut Sim, key: &[u8], value: &[u8]) -> Outcome {
    ask(sim, Operation::Put { key: key.to_vec(), value: value.to_vec(), ttl_ms: None })
}

const FULL: Outcome = Outcome::Refused(Refusal::MemoryFull);

#[test]
fn while_a_replica_is_at_its_memory_limit_only_growing_writes_are_refused() {
    for seed in seeds(6) {
        let (mut sim, nodes) = cluster(seed, 1, 3);
        let claim = Claim { session: SessionId(7), number: 1 };
        let acquire = Operation::Acquire {
            name: b"lock".to_vec(),
            claim,
            mode: LockMode::Exclusive,
            lease_ms: 60_000,
            wait: false,
            note: Vec::new(),
        };
        assert!(is_written(Some(&put(&mut sim, b"key", b"value"))));
        assert!(is_written(Some(&put(&mut sim, b"counter", b"41"))));
        assert!(matches!(ask(&mut sim, acquire), Outcome::Reply(Reply::Granted { .. })));
        // The leader itself, or a follower, which reports it with the next heartbeat response.
        let full = nodes[usize::try_from(seed % 3).unwrap()];
        sim.driver(full).set_memory_limit(0);
        sim.run(ms(500));
        assert_eq!(put(&mut sim, b"new", b""), FULL);
        assert_eq!(put(&mut sim, b"key", b"longer than before"), FULL);
        assert!(is_written(Some(&put(&mut sim, b"key", b"short"))));
        let increment = |key: &[u8]| Operation::Increment { key: key.to_vec(), by: 1 };
        assert!(matches!(ask(&mut sim, increment(b"counter")), Outcome::Reply(_)));
        assert_eq!(ask(&mut sim, increment(b"other")), FULL);
        let renew = Operation::Renew { name: b"lock".to_vec(), session: claim.session, numbers: vec![1] };
        assert!(matches!(ask(&mut sim, renew), Outcome::Reply(Reply::Renewed { alive }) if alive.len() == 1));
        let release = Operation::Release { name: b"lock".to_vec(), claim };
        assert_eq!(ask(&mut sim, release), Outcome::Reply(Reply::Released { held: true }));
        let delete = Operation::Delete { key: b"key".to_vec() };
        assert_eq!(ask(&mut sim, delete), Outcome::Reply(Reply::Deleted { existed: true }));
        // The leader stays, and accepted writes reach all replicas.
        assert_eq!(sim.leader(P), Some(nodes[0]));
        for node in &nodes {
            assert_eq!(sim.driver(*node).state(P).unwrap().len(), 1);
        }
        sim.driver(full).set_memory_limit(usize::MAX);
        sim.run(ms(500));
        assert!(is_written(Some(&put(&mut sim, b"new", b"value"))));
    }
}

#[test]
fn a_crashed_replica_at_its_memory_limit_blocks_no_writes() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    sim.driver(nodes[2]).set_memory_limit(0);
    sim.run(ms(500));
    assert_eq!(put(&mut sim, b"key", b"value"), FULL);
    sim.crash(nodes[2]);
    sim.run(ms(500));
    assert!(is_written(Some(&put(&mut sim, b"key", b"value"))));
}

#[test]
#[ignore = "slow"]
fn a_node_takes_only_the_replicas_that_leave_room_for_writes() {
    const PARTITIONS: u32 = 6;
    // Each partition has half a megabyte, and two copies of the largest are counted.
    for (limit, container, is_light, taken) in [
        (5_000_000, usize::MAX, false, 6),
        (3_000_000, usize::MAX, false, 3),
        (3_000_000, usize::MAX, true, 2),
        (usize::MAX, 3_000_000, false, 3),
        (0, usize::MAX, false, 0),
    ] {
        let (mut sim, nodes) = cluster(1, PARTITIONS, 3);
        let partitions = || (0..PARTITIONS).map(PartitionId);
        for partition in partitions() {
            for key in 0..50 {
                sim.put(nodes[0], partition, &[key], &[0; 10_000]);
            }
        }
        sim.run(ms(500));
        let late = sim.start(4);
        sim.driver(late).set_memory_limit(limit);
        sim.driver(late).set_container_limit(container);
        sim.driver(late).set_light(is_light);
        // All at once: transfers above the limit for copies wait for the others.
        for partition in partitions() {
            let (config, now) = (sim.status(nodes[0], partition).unwrap().config, sim.now);
            sim.driver(nodes[0]).change(partition, config, &Change::AddLearners(vec![late]), now).unwrap();
        }
        sim.settle(nodes[0]);
        sim.run(ms(8_000));
        let held = |partition: &PartitionId| {
            sim.nodes[&late].driver.state(*partition).map(StateMachine::len) == Some(50)
        };
        assert_eq!(partitions().filter(held).count(), taken, "{limit} bytes, light: {is_light}");
        assert!(is_written(Some(&put(&mut sim, b"new", b"value"))), "{limit} bytes");
    }
}

#[test]
fn a_voter_that_returns_to_more_data_than_it_can_hold_stops_no_writes() {
    let (mut sim, nodes) =
        cluster_with(1, 1, 3, MultiRaftConfig { durable: true, ..MultiRaftConfig::default() });
    sim.crash(nodes[2]);
    for key in 0..40 {
        sim.put(nodes[0], P, &[key], &vec![0; 100_000]);
        sim.run(ms(100));
    }
    sim.restart(nodes[2]);
    sim.driver(nodes[2]).set_memory_limit(5_000_000);
    sim.run(ms(5_000));
    assert!(sim.driver(nodes[2]).memory().used < 5_000_000);
    assert!(is_written(Some(&put(&mut sim, b"new", b"value"))));
}

/// It would be killed, start again, and be killed again.
#[test]
fn a_node_refuses_a_replica_that_alone_exceeds_its_memory_limit_and_the_leader_says_so() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    for key in 0..4 {
        sim.put(nodes[0], P, &[key], &vec![0; 1_000_000]);
    }
    let late = sim.start(4);
    sim.driver(late).set_memory_limit(3_900_000);
    apply_change(&mut sim, P, &Change::AddLearners(vec![late]));
    sim.run(ms(25_000));
    let refused = |sim: &Sim| {
        let progress = sim.status(nodes[0], P).unwrap().progress;
        progress
            .into_iter()
            .filter(|replica| replica.too_large)
            .map(|replica| replica.node)
            .collect::<Vec<_>>()
    };
    assert_eq!((refused(&sim), sim.counts["too large"]), (vec![late], 1));
    assert!(sim.driver(late).state(P).is_none());
    sim.driver(late).set_memory_limit(13_000_000);
    sim.run_while(ms(15_000), |sim| sim.nodes[&late].driver.state(P).is_none());
    sim.run(ms(1_000));
    assert_eq!(refused(&sim), []);
}

/// A damaged replica never reports free memory.
#[test]
fn a_damaged_replica_at_its_memory_limit_blocks_no_writes() {
    let config = MultiRaftConfig { durable: true, ..MultiRaftConfig::default() };
    let (mut sim, nodes) = cluster_with(1, 1, 3, config);
    assert!(is_written(Some(&put(&mut sim, b"key", b"value"))));
    sim.driver(nodes[2]).set_memory_limit(0);
    sim.run(ms(500));
    assert_eq!(put(&mut sim, b"new", b"value"), FULL);
    sim.crash(nodes[2]);
    sim.run(ms(100));
    sim.restart_damaged(nodes[2], |stored| stored.replicas.get_mut(&P).unwrap().damaged = true);
    sim.run(ms(1000));
    assert!(is_written(Some(&put(&mut sim, b"new", b"value"))));
}

#[test]
fn deletes_free_memory() {
    const LIMIT: usize = 1_000_000;
    let (mut sim, nodes) = cluster(1, 1, 3);
    for node in &nodes {
        sim.driver(*node).set_memory_limit(LIMIT);
    }
    let value = vec![0; 10_000];
    let fill = |sim: &mut Sim| (0..=u8::MAX).take_while(|key| put(sim, &[*key], &value) != FULL).count();
    let fitting = fill(&mut sim);
    // One state, the space for its copies, and a log of up to a quarter of it.
    assert!((20..=34).contains(&fitting), "{fitting}");
    for node in &nodes {
        assert!(sim.driver(*node).memory().used < LIMIT + LIMIT / 8);
    }
    for key in 0..u8::try_from(fitting).unwrap() {
        assert!(is_written(Some(&ask(&mut sim, Operation::Delete { key: vec![key] }))));
    }
    sim.run(ms(500));
    assert!(fill(&mut sim).abs_diff(fitting) <= 2);
}

#[test]
fn the_tokens_of_deleted_keys_fill_no_node_and_a_late_write_stays_refused() {
    for full in 0..2 {
        let (mut sim, nodes) = cluster(1, 1, 3);
        let (leader, now) = (sim.leader(P).unwrap(), sim.now);
        sim.driver(leader).raise_level(P, Level::SIX, now);
        let key = |number: u64| number.to_be_bytes().to_vec();
        for number in 1..=2000 {
            sim.propose(leader, P, Operation::DeleteFenced { key: key(number), token: FencingToken(number) });
        }
        sim.run(ms(1000));
        let parts = sim.driver(leader).memory_parts();
        assert!(
            parts.tokens > 200_000 && parts.to_string().contains("fencing tokens of deleted keys"),
            "{parts}"
        );
        let used = sim.driver(nodes[full]).memory().used;
        sim.driver(nodes[full]).set_memory_limit(used / 4);
        sim.run(ms(5000));
        assert!(is_written(Some(&put(&mut sim, b"new", b"value"))));
        let mut late = |number| {
            let token = FencingToken(number - 1);
            ask(&mut sim, Operation::PutFenced { key: key(number), value: Vec::new(), ttl_ms: None, token })
        };
        assert!(matches!(late(2), Outcome::Reply(Reply::TokenTooOld { .. })));
        assert_eq!(late(2000), Outcome::Reply(Reply::Fenced { current: FencingToken(2000) }));
    }
}
