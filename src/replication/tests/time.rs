//! Partition time: it continues after a failover, and stands still without a leader.

use super::*;
use roundtable_core::mutation::{Mutation, finds};
use roundtable_state_machine::Origin;

/// Writes a key whose expiry the history checks.
fn put_brief(sim: &mut Sim, at: NodeId, ttl_ms: u64) {
    let put = Operation::Put { key: BRIEF.to_vec(), value: vec![1], ttl_ms: Some(ttl_ms) };
    let write = sim.history.begin(SessionId(7), P, put, sim.now);
    sim.attempt(at, write);
}

#[test]
fn a_wait_ends_when_the_key_expires() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    sim.run(ms(300));
    put_brief(&mut sim, nodes[0], 400);
    sim.run(ms(10));
    let seen = sim.driver(nodes[0]).state(P).unwrap().version(BRIEF);
    assert!(seen.is_some());
    sim.wait(nodes[0], P, BRIEF, seen);
    // Not before: the history checks that. And soon after, although no client writes.
    sim.run_while(ms(500), |sim| !sim.counts.contains_key("waits"));
    assert_eq!(sim.counts["absent"], 1);
}

/// The key was written after an idle time, and the new leader applies that write only after its election: the idle time
/// must not be added to the TTL.
#[test]
fn partition_time_continues_after_a_failover() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    sim.put(nodes[0], P, b"key", b"value");
    sim.run(ms(10_000));
    put_brief(&mut sim, nodes[0], 400);
    // Messages in flight arrive, but not the new commit index.
    for other in &nodes[1..] {
        sim.blocked.insert((nodes[0], *other));
    }
    while !sim.counts.contains_key("session writes") {
        sim.run(Duration::from_micros(50));
    }
    sim.crash(nodes[0]);
    assert_eq!(sim.driver(nodes[1]).state(P).unwrap().version(BRIEF), None);
    sim.run_while(ms(400), |sim| sim.leader(P).is_none());
    sim.run(ms(20));
    let leader = sim.leader(P).unwrap();
    let seen = sim.driver(leader).state(P).unwrap().version(BRIEF);
    assert!(seen.is_some());
    sim.run_while(ms(600), |sim| sim.driver(leader).state(P).unwrap().version(BRIEF).is_some());
}

/// A leader that reaches the others but hears from none of them cannot learn that a lease was renewed: its own idea of
/// the time must not end leases under the next leader.
#[test]
fn partition_time_stands_still_while_a_leader_hears_no_quorum() {
    for seed in seeds(6) {
        let (mut sim, nodes) = cluster(seed, 1, 3);
        sim.run(ms(300));
        let now = sim.now;
        put_brief(&mut sim, nodes[0], 900);
        sim.run(ms(20));
        for other in &nodes[1..] {
            sim.blocked.insert((*other, nodes[0]));
        }
        sim.run_while(ms(6000), |sim| nodes[1..].iter().all(|node| !leads(sim, *node)));
        let next = *nodes[1..].iter().find(|node| leads(&sim, **node)).unwrap();
        sim.run(ms(10));
        assert!(sim.now.since(now) > ms(900));
        assert!(
            sim.driver(next).state(P).unwrap().version(BRIEF).is_some(),
            "ended by a leader that was alone"
        );
        sim.run_while(ms(1000), |sim| sim.driver(next).state(P).unwrap().version(BRIEF).is_some());
    }
}

/// Messages to a paused process are handled only when it continues: it must not end leases before that.
#[test]
fn partition_time_stands_still_while_its_leader_is_paused() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    sim.run(ms(300));
    put_brief(&mut sim, nodes[0], 900);
    sim.run(ms(200));
    sim.nodes.get_mut(&nodes[0]).unwrap().paused_until = sim.now + ms(800);
    sim.run(ms(850));
    assert!(leads(&sim, nodes[0]), "it was replaced");
    assert!(sim.driver(nodes[0]).state(P).unwrap().version(BRIEF).is_some());
    sim.run_while(ms(900), |sim| sim.driver(nodes[0]).state(P).unwrap().version(BRIEF).is_some());
}

const LIFE: Duration = Duration::from_secs(100);

fn put_for_long(sim: &mut Sim, at: NodeId, key: &[u8]) {
    let ttl_ms = u64::try_from(LIFE.as_millis()).ok();
    sim.propose(at, P, Operation::Put { key: key.to_vec(), value: vec![1], ttl_ms });
    sim.run(ms(10));
}

/// What the leader answers, once there is one.
fn ask_leader(sim: &mut Sim, query: &Query) -> QueryResult {
    sim.run_while(ms(5000), |sim| sim.leader(P).is_none());
    let (leader, now) = (sim.leader(P).unwrap(), sim.now);
    sim.driver(leader).read(P, 0, query.clone(), now);
    sim.settle(leader);
    sim.run(ms(20));
    match sim.outcomes.remove(&0) {
        Some(Outcome::Answer { answer, .. }) => answer,
        other => panic!("{other:?}"),
    }
}

/// How long a key of `put_for_long` has lived, by the partition's time.
fn age(sim: &mut Sim, key: &[u8]) -> Duration {
    let QueryResult::Entry(Some(entry)) = ask_leader(sim, &Query::Get { key: key.to_vec() }) else {
        panic!("the key is gone");
    };
    LIFE.saturating_sub(ms(entry.ttl_ms.unwrap()))
}

fn durable_three(seed: u64) -> (Sim, Vec<NodeId>) {
    cluster_with(seed, 1, 3, MultiRaftConfig { durable: true, ..MultiRaftConfig::default() })
}

#[test]
fn idle_time_survives_a_rolling_restart_and_is_not_written() {
    for seed in seeds(3) {
        let (mut sim, nodes) = durable_three(seed);
        let written = sim.now;
        put_for_long(&mut sim, nodes[0], b"key");
        let last = sim.status(nodes[0], P).unwrap().last;
        sim.run(ms(60_000));
        assert_eq!(sim.status(nodes[0], P).unwrap().last, last);
        for node in nodes {
            sim.crash(node);
            sim.run(ms(1000));
            sim.restart(node);
            sim.run(ms(1000));
        }
        let (age, real) = (age(&mut sim, b"key"), sim.now.since(written));
        assert!(age <= real && age + ms(2500) > real, "{age:?} of {real:?}");
    }
}

#[test]
fn a_leader_that_has_just_restarted_learns_the_time_from_its_voters() {
    let (mut sim, nodes) = durable_three(1);
    put_for_long(&mut sim, nodes[0], b"key");
    sim.run(ms(60_000));
    sim.crash(nodes[0]);
    sim.crash(nodes[1]);
    sim.restart(nodes[1]);
    assert!(age(&mut sim, b"key") > ms(59_000));
    assert_eq!(sim.leader(P), Some(nodes[1]));
}

/// Two replicas restart and continue from the log, while the third remembers a later time.
#[test]
fn a_time_that_a_later_leader_did_not_know_shortens_nothing() {
    let (mut sim, nodes) = durable_three(1);
    sim.run(ms(60_000));
    for node in &nodes[..2] {
        sim.blocked.extend([(*node, nodes[2]), (nodes[2], *node)]);
        sim.crash(*node);
    }
    sim.restart(nodes[0]);
    sim.restart(nodes[1]);
    sim.run_while(ms(5000), |sim| sim.leader(P).is_none());
    let (leader, written) = (sim.leader(P).unwrap(), sim.now);
    put_for_long(&mut sim, leader, b"key");
    sim.crash(leader);
    sim.blocked.clear();
    assert!(age(&mut sim, b"key") <= sim.now.since(written));
}

#[test]
fn the_time_at_which_a_transaction_begins_is_logged() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    sim.run(ms(60_000));
    let QueryResult::HomeClock(clock) = ask_leader(&mut sim, &Query::HomeClock) else { panic!("no clock") };
    assert!(clock.time.0 >= 60_000);
    assert_eq!(sim.driver(nodes[0]).state(P).unwrap().time(), clock.time);
}

/// The start of 2026, and a day, in milliseconds.
const DATE_MS: u64 = 1_767_225_600_000;
const DAY_MS: i64 = 86_400_000;

/// Lets each node read its wall clock, which is wrong by so many milliseconds.
fn set_clocks(sim: &mut Sim, nodes: &[NodeId], wrong_ms: &[i64]) {
    let now = sim.now;
    for (node, wrong_ms) in nodes.iter().zip(wrong_ms) {
        sim.driver(*node).read_wall_clock((DATE_MS + now.as_millis()).saturating_add_signed(*wrong_ms), now);
    }
}

/// Durable nodes of level 2, with a key that has lived for 20 s.
fn with_clocks(wrong_ms: &[i64]) -> (Sim, Vec<NodeId>) {
    let mut sim = Sim::new(1, 1, MultiRaftConfig { durable: true, ..MultiRaftConfig::default() });
    let nodes: Vec<_> = (1..).zip(wrong_ms).map(|(number, _)| sim.start(number)).collect();
    sim.run(ms(10));
    if nodes.len() > 1 {
        grow(&mut sim, P, &nodes);
    }
    set_clocks(&mut sim, &nodes, wrong_ms);
    let now = sim.now;
    sim.driver(nodes[0]).raise_level(P, roundtable_core::level::Level::TWO, now);
    sim.settle(nodes[0]);
    sim.run(ms(1000));
    put_for_long(&mut sim, nodes[0], b"key");
    let last = sim.status(nodes[0], P).unwrap().last;
    sim.run(ms(20_000));
    assert_eq!(sim.status(nodes[0], P).unwrap().last, last, "an idle partition writes");
    (sim, nodes)
}

fn switch_off(sim: &mut Sim, nodes: &[NodeId], off: Duration, wrong_ms: &[i64]) {
    for node in nodes {
        sim.crash(*node);
    }
    sim.run(off);
    for node in nodes {
        sim.restart(*node);
    }
    set_clocks(sim, nodes, wrong_ms);
}

#[test]
fn keys_age_while_all_nodes_are_off_and_never_faster_by_one_wrong_clock() {
    for wrong in 0..3 {
        for (before, after) in [(0, 0), (0, 1), (-1, 0), (-1, 1), (1, 1), (1, 0), (0, -1), (-1, -1)] {
            let clocks = |days: i64| [0, 1, 2].map(|node| if node == wrong { days * DAY_MS } else { 0 });
            let (mut sim, nodes) = with_clocks(&clocks(before));
            switch_off(&mut sim, &nodes, ms(30_000), &clocks(after));
            let age = age(&mut sim, b"key");
            // A clock that is behind may keep the time from counting.
            let least = if after < 0 { ms(0) } else { ms(48_500) };
            assert!(
                (least..ms(50_500)).contains(&age),
                "{age:?}: clock {wrong}, {before} and {after} days off"
            );
        }
    }
}

#[test]
fn the_keys_of_a_prepared_transaction_age_while_all_nodes_are_off() {
    use roundtable_state_machine::{Part, PartitionTime, TransactionId, logged};
    let (mut sim, nodes) = with_clocks(&[0; 3]);
    let id = TransactionId { expiry: PartitionTime(1), home: P, generation: 0, random: 0 };
    let put = logged::Change::Put { value: Vec::new(), ttl_ms: Some(4000), token: None };
    let part = Part { conditions: Vec::new(), changes: vec![("token".into(), put)] };
    let now = sim.now;
    sim.driver(nodes[0]).raise_level(P, roundtable_core::level::Level::THREE, now);
    sim.driver(nodes[0]).propose(P, 1 << 40, None, Operation::Prepare { id, part }, now);
    sim.settle(nodes[0]);
    sim.run(ms(100));
    put_for_long(&mut sim, nodes[0], b"other");
    let will_live = |sim: &mut Sim| {
        sim.driver(nodes[0]).state(P).unwrap().has_prepared_ttl(roundtable_core::id::Version(u64::MAX))
    };
    assert!(will_live(&mut sim));
    switch_off(&mut sim, &nodes, ms(8000), &[0; 3]);
    sim.run(ms(3000));
    assert!(!will_live(&mut sim));
}

#[test]
fn a_first_node_whose_clock_is_behind_ages_no_key_when_others_take_over() {
    let (mut sim, first) = with_clocks(&[-DAY_MS]);
    let nodes = [first[0], sim.start(2), sim.start(3)];
    set_clocks(&mut sim, &nodes[1..], &[0, 0]);
    sim.run(ms(10));
    grow(&mut sim, P, &nodes);
    let now = sim.now;
    sim.driver(nodes[0]).hand_over(&BTreeSet::new(), now);
    sim.settle(nodes[0]);
    sim.run(ms(100));
    assert!(!leads(&sim, nodes[0]));
    assert!(age(&mut sim, b"key") < ms(25_000));
}

#[test]
fn a_single_node_trusts_its_clock_unless_it_is_told_to_ignore_the_time_off() {
    for ignores in [false, true] {
        let (mut sim, nodes) = with_clocks(&[0]);
        switch_off(&mut sim, &nodes, ms(200_000), &[0]);
        if ignores {
            sim.driver(nodes[0]).ignore_time_off();
        }
        // The first read already.
        let found = ask_leader(&mut sim, &Query::Get { key: b"key".to_vec() }) != QueryResult::Entry(None);
        assert_eq!(found, ignores);
        // The time is not counted later, against other keys.
        put_for_long(&mut sim, nodes[0], b"new");
        switch_off(&mut sim, &nodes, ms(100), &[0]);
        assert!(age(&mut sim, b"new") < ms(1000));
    }
}

#[test]
fn a_node_that_ignores_the_time_off_still_counts_the_time_in_which_it_ran() {
    for (is_orderly, least) in [(true, 34_000), (false, 25_000)] {
        let (mut sim, nodes) = with_clocks(&[0]);
        sim.driver(nodes[0]).ignore_time_off();
        sim.run(ms(15_000));
        if is_orderly {
            let now = sim.now;
            sim.driver(nodes[0]).hand_over(&[].into(), now);
            sim.settle(nodes[0]);
            sim.run(ms(100));
        }
        switch_off(&mut sim, &nodes, ms(200_000), &[0]);
        sim.driver(nodes[0]).ignore_time_off();
        let age = age(&mut sim, b"key");
        assert!((ms(least)..ms(36_000)).contains(&age), "{age:?}");
    }
}

#[test]
fn clocks_that_are_set_while_a_leader_runs_delete_nothing() {
    let (mut sim, nodes) = with_clocks(&[0; 3]);
    set_clocks(&mut sim, &nodes, &[DAY_MS; 3]);
    sim.run(ms(2000));
    switch_off(&mut sim, &nodes, ms(10_000), &[DAY_MS; 3]);
    let age = age(&mut sim, b"key");
    assert!((ms(30_000)..ms(32_500)).contains(&age), "{age:?}");
}

#[test]
fn a_key_does_not_age_by_the_standstill_before_it_was_written() {
    finds(Mutation::StandstillNotNoted, || {
        let (mut sim, nodes) = with_clocks(&[0; 3]);
        let resumes = sim.now + ms(4000);
        for (node, later) in nodes.iter().zip([ms(1000), ms(1), ms(1)]) {
            sim.nodes.get_mut(node).unwrap().paused_until = resumes + later;
        }
        sim.run(ms(4000));
        // The leader takes the write before its next tick, which never comes.
        let put = Operation::Put {
            key: b"new".to_vec(),
            value: vec![1],
            ttl_ms: u64::try_from(LIFE.as_millis()).ok(),
        };
        let origin = Origin { session: SessionId(9), sequence: 0, settled_below: 0 };
        sim.driver(nodes[0]).propose(P, u64::MAX, Some(origin), put, resumes);
        sim.settle(nodes[0]);
        sim.run(ms(20));
        sim.crash(nodes[0]);
        let age = age(&mut sim, b"new");
        assert!(age < ms(1000), "{age:?}");
    });
}
