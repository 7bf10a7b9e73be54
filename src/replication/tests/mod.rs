//! The driver in a deterministic simulation.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod backlog;
mod caches;
mod chaos;
mod commits;
mod full;
mod history;
mod hostile;
mod leases;
mod listings;
mod log_readers;
mod memory;
mod numbers;
mod pieces;
mod recent;
mod recovery;
mod saving;
mod sim;
mod time;
mod time_slicer;
mod transcript;
mod versions;
mod waiters;

use std::collections::BTreeSet;
use std::time::Duration;

use history::{BRIEF, COUNT};
use sim::{Sim, ms};

use crate::{Change, ChangeError, MultiRaftConfig, Outcome, Output, Refusal, Role, Write};
use roundtable_core::codec;
use roundtable_core::id::{NodeId, PartitionId, SessionId};
use roundtable_core::mutation::{Mutation, finds};
use roundtable_core::seeds::seeds;
use roundtable_state_machine::{Operation, Query, QueryResult};
use roundtable_wire::raft::{Body, GroupMessage};

const P: PartitionId = PartitionId(0);

/// Starts `count` nodes, all voters of all groups.
fn cluster(seed: u64, partitions: u32, count: u8) -> (Sim, Vec<NodeId>) {
    cluster_with(seed, partitions, count, MultiRaftConfig::default())
}

fn cluster_with(seed: u64, partitions: u32, count: u8, config: MultiRaftConfig) -> (Sim, Vec<NodeId>) {
    let mut sim = Sim::new(seed, partitions, config);
    let nodes: Vec<_> = (1..=count).map(|number| sim.start(number)).collect();
    for partition in (0..partitions).map(PartitionId) {
        grow(&mut sim, partition, &nodes);
    }
    (sim, nodes)
}

fn apply_change(sim: &mut Sim, partition: PartitionId, change: &Change) {
    let leader = sim.leader(partition).unwrap();
    let mut config = 0;
    // An earlier change may not be on the disk yet.
    sim.run_while(ms(5000), |sim| {
        config = sim.status(leader, partition).unwrap().config;
        let now = sim.now;
        let result = sim.driver(leader).change(partition, config, change, now);
        sim.settle(leader);
        assert!(matches!(result, Ok(()) | Err(ChangeError::Pending)), "{result:?}");
        result.is_err()
    });
    sim.run_while(ms(5000), |sim| {
        let status = sim.status(leader, partition).unwrap();
        status.config == config || status.changing
    });
}

/// Makes exactly `nodes` the voters; the leader must be among them.
fn grow(sim: &mut Sim, partition: PartitionId, nodes: &[NodeId]) {
    let leader = sim.leader(partition).unwrap();
    let status = sim.status(leader, partition).unwrap();
    let new: Vec<_> = nodes.iter().copied().filter(|node| !status.voters.contains(node)).collect();
    if !new.is_empty() {
        apply_change(sim, partition, &Change::AddLearners(new.clone()));
        sim.run_while(ms(5000), |sim| {
            let status = sim.status(leader, partition).unwrap();
            !status.progress.iter().all(|replica| replica.caught_up)
        });
    }
    let remove: Vec<_> = status.voters.iter().copied().filter(|node| !nodes.contains(node)).collect();
    apply_change(sim, partition, &Change::Replace { promote: new, remove: remove.clone() });
    if !remove.is_empty() {
        // They were voters and are learners now.
        apply_change(sim, partition, &Change::Replace { promote: vec![], remove });
    }
}

#[test]
fn followers_apply_within_a_tick_without_further_entries() {
    for seed in seeds(6) {
        let (mut sim, nodes) = cluster(seed, 1, 3);
        for number in 1..=20u8 {
            sim.put(nodes[0], P, &[number], b"value");
            sim.run(MultiRaftConfig::default().tick + ms(5));
            for node in &nodes {
                assert_eq!(sim.driver(*node).state(P).unwrap().len(), usize::from(number));
            }
        }
    }
}

/// Tries each of eight partitions at this interval until it takes a write. Returns the time for all.
fn write_through_new_leaders(sim: &mut Sim, limit: Duration, interval: Duration) -> Duration {
    let crashed = sim.now;
    for partition in (0..8).map(PartitionId) {
        sim.run_while(limit, |sim| {
            let Some(leader) = sim.leader(partition) else { return true };
            let request = sim.put(leader, partition, b"key", b"value");
            sim.run(interval);
            !is_written(sim.outcomes.get(&request))
        });
    }
    sim.now.since(crashed)
}

fn is_written(outcome: Option<&Outcome>) -> bool {
    matches!(outcome, Some(Outcome::Reply(_)))
}

#[test]
fn the_check_of_invariants_finds_a_wait_that_is_still_counted() {
    finds(Mutation::CancelledWaitCounted, || {
        let (mut sim, nodes) = cluster(1, 1, 3);
        let wait = sim.wait(nodes[0], P, b"key", None);
        sim.run(ms(100));
        sim.driver(nodes[0]).cancel(wait);
        sim.run(ms(500));
    });
}

#[test]
fn survivors_take_over_at_once_when_the_leader_is_gone() {
    for seed in seeds(6) {
        let (mut sim, nodes) = cluster(seed, 8, 3);
        let pause = sim.seed * 37;
        sim.run(ms(700 + pause));
        sim.crash(nodes[0]);
        let took = write_through_new_leaders(&mut sim, ms(200), ms(4));
        assert!(took < ms(240), "{took:?}");
    }
}

/// The followers have lost the leader, and the leader does not know it: it must not serve stale reads. The simulator
/// checks every read against the earlier acknowledgements.
#[test]
#[ignore = "slow"]
fn a_leader_that_was_replaced_serves_no_stale_reads() {
    for seed in seeds(5) {
        let (mut sim, nodes) = cluster(seed, 1, 3);
        let old = nodes[0];
        sim.put(old, P, b"key", b"old");
        sim.run(ms(500 + seed * 13));
        sim.get(old, P, b"key");
        sim.run(ms(3));
        // The lease is fresh now.
        let asleep = seed % 2 == 1;
        for other in [nodes[1], nodes[2]] {
            sim.blocked.insert((old, other));
            sim.blocked.insert((other, old));
            sim.schedule(ms(seed % 7), other, sim::Event::Link(old, false));
        }
        let mut taken_over = false;
        for step in 0..1500u64 {
            sim.run(ms(1));
            if asleep && step == 20 {
                sim.nodes.get_mut(&old).unwrap().paused_until = sim.now + ms(400);
            }
            if sim.nodes[&old].paused_until <= sim.now {
                sim.get(old, P, b"key");
            }
            for new in [nodes[1], nodes[2]] {
                if sim.status(new, P).unwrap().role == Role::Leader {
                    taken_over = true;
                    sim.put(new, P, b"key", b"new");
                    sim.get(new, P, b"key");
                }
            }
        }
        assert!(taken_over);
        assert!(sim.counts["reads"] > 100, "{:?}", sim.counts);
    }
}

/// The same with a leadership transfer, which overrides vote guards: its order to campaign arrives late.
#[test]
#[ignore = "slow"]
fn a_transfer_ends_the_lease_when_it_starts() {
    for seed in seeds(5) {
        let (mut sim, nodes) = cluster(seed, 1, 3);
        let old = nodes[0];
        sim.put(old, P, b"key", b"old");
        sim.run(ms(300));
        sim.get(old, P, b"key");
        sim.run(ms(5));
        let now = sim.now;
        assert!(sim.driver(old).transfer(P, nodes[1], now));
        sim.settle(old);
        // The order to campaign is in flight; the old leader does not hear that it was followed.
        for other in [nodes[1], nodes[2]] {
            sim.blocked.insert((other, old));
        }
        sim.faults.latency_us = (100, 200 + seed * 100);
        for _ in 0..300 {
            sim.run(ms(1));
            for node in nodes.clone() {
                if sim.status(node, P).unwrap().role == Role::Leader {
                    sim.put(node, P, b"key", b"new");
                    sim.get(node, P, b"key");
                }
            }
        }
    }
}

#[test]
fn leadership_moves_on_request_without_losing_a_proposal() {
    let (mut sim, nodes) = cluster(3, 16, 3);
    let mut requests = Vec::new();
    for partition in (0..16).map(PartitionId) {
        requests.push(sim.put(nodes[0], partition, b"key", b"value"));
    }
    let now = sim.now;
    assert_eq!(sim.driver(nodes[0]).hand_over(&BTreeSet::new(), now), 16);
    sim.settle(nodes[0]);
    sim.run(ms(20));
    for request in requests {
        assert!(is_written(sim.outcomes.get(&request)), "{:?}", sim.outcomes.get(&request));
    }
    for partition in (0..16).map(PartitionId) {
        assert_ne!(sim.leader(partition), Some(nodes[0]));
    }
    // Not to a node that cannot lead.
    let leader = sim.leader(P).unwrap();
    sim.driver(leader).link_down(nodes[0], now);
    sim.settle(leader);
    assert!(!sim.driver(leader).transfer(P, nodes[0], now));
}

#[test]
fn a_transfer_to_a_crashed_node_is_cancelled_at_once() {
    let (mut sim, nodes) = cluster(4, 1, 3);
    sim.run(ms(300));
    let now = sim.now;
    assert!(sim.driver(nodes[0]).transfer(P, nodes[1], now));
    // The order to campaign is lost with the node.
    sim.crash(nodes[1]);
    sim.run(ms(20));
    let request = sim.put(nodes[0], P, b"key", b"value");
    sim.run(ms(20));
    assert!(is_written(sim.outcomes.get(&request)), "{:?}", sim.outcomes.get(&request));
}

#[test]
fn a_change_based_on_another_configuration_is_refused() {
    let (mut sim, nodes) = cluster(5, 1, 2);
    let extra = sim.start(3);
    let config = sim.status(nodes[0], P).unwrap().config;
    let now = sim.now;
    let add = Change::AddLearners(vec![extra]);
    let leader = sim.driver(nodes[0]);
    assert_eq!(leader.change(P, config - 1, &add, now), Err(ChangeError::Stale { current: config }));
    assert_eq!(leader.change(P, config, &add, now), Ok(()));
    assert_eq!(leader.change(P, config, &add, now), Err(ChangeError::Pending));
    sim.settle(nodes[0]);
    sim.run(ms(1));
    let replace = |promote: Vec<_>, remove: Vec<_>| Change::Replace { promote, remove };
    let config = sim.run_while(ms(100), |sim| sim.status(nodes[0], P).unwrap().learners.is_empty());
    assert!(config < ms(10));
    let config = sim.status(nodes[0], P).unwrap().config;
    let now = sim.now;
    let leader = sim.driver(nodes[0]);
    assert_eq!(
        leader.change(P, config, &replace(vec![extra], vec![]), now),
        Err(ChangeError::NotCaughtUp(extra))
    );
    assert_eq!(
        leader.change(P, config, &replace(vec![], vec![nodes[0]]), now),
        Err(ChangeError::RemovesLeader)
    );
    assert_eq!(leader.change(P, config, &add, now), Err(ChangeError::AlreadyThere(extra)));
    assert_eq!(sim.driver(nodes[1]).change(P, config, &add, now), Err(ChangeError::NotLeader));
}

#[test]
fn a_new_replica_receives_megabytes_in_chunks() {
    for (seed, loss) in [(1, 0.0), (2, 0.15)] {
        let mut sim = Sim::new(seed, 1, MultiRaftConfig::default());
        let a = sim.start(1);
        sim.run(ms(100));
        // More than one message can ever hold.
        for number in 0..5u8 {
            sim.put(a, P, &[number], &vec![number; 1024 * 1024]);
        }
        assert_eq!(sim.counts["writes"], 5);
        assert!(sim.driver(a).state(P).unwrap().snapshot().len() > codec::MAX_MESSAGE_BYTES);
        let b = sim.start(2);
        sim.faults.loss = loss;
        sim.keep_frames = true;
        let config = sim.status(a, P).unwrap().config;
        let now = sim.now;
        sim.driver(a).change(P, config, &Change::AddLearners(vec![b]), now).unwrap();
        sim.settle(a);
        sim.run_while(ms(9_000), |sim| {
            !sim.status(a, P).unwrap().progress.iter().any(|replica| replica.caught_up)
        });
        assert_eq!(sim.driver(b).state(P).unwrap().len(), 5);
        assert_eq!(sim.driver(b).state(P).cloned(), sim.driver(a).state(P).cloned());
        let frames = &sim.frames[&(a, b)];
        let weight = |frame: &Vec<GroupMessage>| frame.iter().map(GroupMessage::weight).sum::<usize>();
        assert!(frames.iter().map(weight).max().unwrap() < 2 * 1024 * 1024);
        assert!(sim.counts["snapshot frames"] >= 4);
    }
}

/// What is written during a transfer must stay in the log, or the new replica would need one snapshot after the other.
#[test]
fn a_large_partition_gets_a_new_replica_while_it_is_written_to() {
    let config = MultiRaftConfig {
        log_entries: 20,
        log_bytes: 4_000,
        log_entries_cap: 50,
        log_bytes_cap: 10_000,
        ..MultiRaftConfig::default()
    };
    let mut sim = Sim::new(1, 1, config);
    let a = sim.start(1);
    sim.run(ms(100));
    for number in 0..8 {
        sim.put(a, P, &[number], &vec![number; 1024 * 1024]);
    }
    let b = sim.start(2);
    sim.keep_frames = true;
    sim.faults.latency_us = (100_000, 100_000);
    apply_change(&mut sim, P, &Change::AddLearners(vec![b]));
    let (began, mut most) = (sim.counts["writes"], 0);
    sim.run_while(ms(20_000), |sim| {
        sim.put(a, P, b"key", b"value");
        sim.run(ms(4));
        let status = sim.status(a, P).unwrap();
        most = most.max(status.log_entries);
        !status.progress.iter().all(|replica| replica.caught_up)
    });
    assert!(sim.counts["writes"] - began > 200 && most > 200, "{most} entries");
    let bodies = sim.frames[&(a, b)].iter().flatten().map(|message| &message.body);
    let begun = bodies.filter(|body| matches!(body, Body::SnapshotChunk(chunk) if chunk.offset == 0));
    assert_eq!(begun.count(), 1);
    sim.run(ms(1_000));
    sim.put(a, P, b"key", b"value");
    assert!(sim.status(a, P).unwrap().log_entries <= 50);
    sim.run(ms(1_000));
    assert_eq!(sim.driver(b).state(P).cloned(), sim.driver(a).state(P).cloned());
}

/// The links are up, but no message gets through: every call gets an answer, and none is a guess.
#[test]
fn a_leader_that_lost_its_quorum_silently_answers_every_call() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    sim.run(ms(500));
    // The others cannot reach each other either, so they elect no leader.
    for (from, to) in [(0, 1), (0, 2), (1, 2), (2, 1)] {
        sim.blocked.insert((nodes[from], nodes[to]));
    }
    sim.run(ms(200));
    let puts: Vec<_> = (0..5000).map(|_| sim.put(nodes[0], P, b"key", b"value")).collect();
    let get = sim.get(nodes[0], P, b"key");
    let wait = sim.wait(nodes[0], P, b"key", None);
    sim.run(ms(3000));
    let unknown = puts.iter().filter(|request| sim.outcomes[request] == Outcome::Unknown).count();
    let overloaded = Outcome::Refused(Refusal::Overloaded);
    let refused = puts.iter().filter(|request| sim.outcomes[request] == overloaded).count();
    assert_eq!((unknown, refused), (4096, 904));
    assert_eq!(sim.outcomes[&get], Outcome::Refused(Refusal::NoQuorum));
    assert_eq!(sim.outcomes[&wait], Outcome::Refused(Refusal::NoQuorum));
}

#[test]
fn a_removed_replica_deletes_itself_even_if_it_was_unreachable() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    sim.run(ms(500));
    let gone = nodes[2];
    for other in [nodes[0], nodes[1]] {
        sim.blocked.insert((other, gone));
        sim.blocked.insert((gone, other));
    }
    sim.run(ms(1200));
    grow(&mut sim, P, &nodes[..2]);
    sim.run(ms(8_000));
    assert!(sim.status(gone, P).is_some());
    sim.blocked.clear();
    let healed = sim.now;
    sim.run_while(ms(5_500), |sim| sim.status(gone, P).is_some());
    assert!(sim.now.since(healed) < ms(5_500));
    assert_eq!(sim.status(nodes[0], P).unwrap().term, 2, "it disturbed the others");
}

#[test]
fn the_notice_of_a_removal_is_repeated_while_it_may_be_lost() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let gone = nodes[2];
    for other in [nodes[0], nodes[1]] {
        sim.blocked.insert((other, gone));
    }
    grow(&mut sim, P, &nodes[..2]);
    sim.run(ms(300));
    assert!(sim.status(gone, P).is_some());
    sim.blocked.clear();
    // Sooner than it would ask or campaign.
    sim.run_while(ms(60), |sim| sim.status(gone, P).is_some());
}

/// A learner never campaigns, so no voter would tell it.
#[test]
fn a_learner_that_was_removed_while_unreachable_asks() {
    let (mut sim, nodes) = cluster(1, 1, 2);
    let gone = sim.start(3);
    apply_change(&mut sim, P, &Change::AddLearners(vec![gone]));
    sim.run(ms(500));
    for other in &nodes {
        sim.blocked.insert((*other, gone));
    }
    apply_change(&mut sim, P, &Change::Replace { promote: vec![], remove: vec![gone] });
    // The leader no longer repeats its notice.
    sim.run(ms(4000));
    assert!(sim.status(gone, P).is_some());
    sim.blocked.clear();
    sim.run_while(ms(5500), |sim| sim.status(gone, P).is_some());
}

/// Only the old leader knew that the write was committed. The new one has it in its log, but must not serve reads
/// before it knows that too: before it has applied an entry of its own term.
#[test]
fn a_new_leader_serves_no_reads_before_it_knows_what_is_committed() {
    for seed in seeds(5) {
        let (mut sim, nodes) = cluster(seed, 1, 3);
        sim.put(nodes[0], P, b"key", b"old");
        sim.run(ms(400 + seed * 11));
        let written = sim.counts["writes"];
        sim.put(nodes[0], P, b"key", b"new");
        // Messages in flight arrive, but not the new commit index.
        for other in &nodes[1..] {
            sim.blocked.insert((nodes[0], *other));
        }
        while sim.counts["writes"] == written {
            sim.run(Duration::from_micros(50));
        }
        sim.crash(nodes[0]);
        for survivor in &nodes[1..] {
            let version = sim.driver(*survivor).state(P).unwrap().version(b"key").unwrap().0;
            assert!(version < sim.history.floor(P, b"key"));
        }
        let reads = sim.counts.get("reads").copied().unwrap_or(0);
        sim.run_while(ms(400), |sim| {
            sim.run(Duration::from_micros(100));
            for node in &nodes[1..] {
                sim.get(*node, P, b"key");
            }
            sim.counts.get("reads").copied().unwrap_or(0) < reads + 20
        });
    }
}

#[test]
fn a_retry_after_an_unknown_outcome_is_applied_once() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    sim.run(ms(500));
    let now = sim.now;
    let increment = Operation::Increment { key: COUNT.to_vec(), by: 1 };
    let write = sim.history.begin(SessionId(7), P, increment, now);
    sim.attempt(nodes[0], write);
    // The write reaches the others, but their responses are lost.
    for other in &nodes[1..] {
        sim.blocked.insert((*other, nodes[0]));
        sim.schedule(ms(10), *other, sim::Event::Link(nodes[0], false));
    }
    sim.run_while(ms(5000), |sim| !sim.counts.contains_key("unknown"));
    let leader = sim.leader(P).unwrap();
    assert_ne!(leader, nodes[0]);
    sim.attempt(leader, write);
    sim.attempt(leader, write);
    sim.run(ms(50));
    assert_eq!((sim.counts["increments"], sim.counts["answered again"]), (1, 1));
    sim.history.check_count(P, 1);
    let answer = sim.driver(leader).state(P).unwrap().query(&Query::Get { key: COUNT.to_vec() });
    assert!(matches!(answer, QueryResult::Entry(Some(entry)) if entry.value == b"1"));
}

fn leads(sim: &Sim, node: NodeId) -> bool {
    sim.status(node, P).is_some_and(|status| status.role == Role::Leader)
}

#[test]
fn late_messages_do_not_create_a_deleted_replica_again() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    sim.keep_frames = true;
    sim.put(nodes[0], P, b"key", b"value");
    sim.run(ms(600));
    grow(&mut sim, P, &nodes[..2]);
    sim.run(ms(50));
    assert!(sim.status(nodes[2], P).is_none());
    let late = sim.frames[&(nodes[0], nodes[2])].clone();
    assert!(late.len() > 3);
    for frame in late {
        let now = sim.now;
        sim.driver(nodes[2]).receive(nodes[0], frame, now);
        sim.settle(nodes[2]);
        assert!(sim.status(nodes[2], P).is_none());
    }
    // The node accepts a replica with a new id.
    grow(&mut sim, P, &nodes);
    assert_eq!(sim.status(nodes[2], P).unwrap().replica.0, 4);
}

#[test]
fn a_wait_ends_with_the_next_write_of_its_key() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let absent = sim.wait(nodes[0], P, b"key", None);
    let called_off = sim.wait(nodes[0], P, b"key", None);
    sim.run(ms(300));
    assert!(!sim.outcomes.contains_key(&absent));
    sim.driver(nodes[0]).cancel(called_off);
    sim.put(nodes[0], P, b"other", b"value");
    sim.run(ms(10));
    assert!(!sim.outcomes.contains_key(&absent));
    sim.put(nodes[0], P, b"key", b"value");
    sim.run(ms(10));
    assert!(matches!(sim.outcomes[&absent], Outcome::Answer { stale: false, .. }));
    assert!(!sim.outcomes.contains_key(&called_off));
    let again = sim.wait(nodes[0], P, b"key", None);
    sim.run(ms(5));
    assert!(sim.outcomes.contains_key(&again), "the key is not as it was seen");
    let version = sim.driver(nodes[0]).state(P).unwrap().version(b"key");
    let stranded = sim.wait(nodes[0], P, b"key", version);
    let now = sim.now;
    sim.driver(nodes[0]).hand_over(&BTreeSet::new(), now);
    sim.settle(nodes[0]);
    sim.run(ms(20));
    assert!(matches!(sim.outcomes[&stranded], Outcome::Refused(Refusal::NotLeader { .. })));
}

#[test]
#[ignore = "slow"]
fn the_log_stays_bounded_and_is_longer_where_the_state_is_large() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let write = |sim: &mut Sim, count: u32, key: fn(u32) -> u8, bytes: usize| {
        for round in 0..count {
            let mut value = vec![0; bytes];
            value[..4].copy_from_slice(&round.to_be_bytes());
            sim.put(nodes[0], P, &[key(round)], &value);
            if round % 100 == 0 {
                sim.run(ms(2));
            }
        }
        sim.run(ms(600));
        nodes.iter().map(|node| sim.status(*node, P).unwrap().log_entries).collect::<Vec<_>>()
    };
    // A state of a few bytes: the log is limited to 8 KiB.
    let lengths = write(&mut sim, 4_000, |_| 1, 4);
    assert!(lengths.iter().all(|length| (30..100).contains(length)), "{lengths:?}");
    // A state of a megabyte.
    write(&mut sim, 64, |round| u8::try_from(round).unwrap_or(0), 16 * 1024);
    let lengths = write(&mut sim, 4_000, |_| 1, 4);
    assert!(lengths.iter().all(|length| (700..=1024).contains(length)), "{lengths:?}");
    assert!(!sim.counts.contains_key("refused"));
}

#[test]
#[ignore = "slow"]
fn idle_groups_share_frames() {
    let (mut sim, nodes) = cluster(1, 64, 3);
    // Leaders that were elected at different times still send their heartbeats together.
    let now = sim.now;
    sim.driver(nodes[0]).transfer(P, nodes[1], now);
    sim.settle(nodes[0]);
    sim.run(ms(630));
    let now = sim.now;
    sim.driver(nodes[1]).transfer(P, nodes[0], now);
    sim.settle(nodes[1]);
    sim.run(ms(600));
    sim.keep_frames = true;
    sim.run(ms(10_000));
    for other in [nodes[1], nodes[2]] {
        let frames = &sim.frames[&(nodes[0], other)];
        assert!(frames.len() <= 40, "{}", frames.len());
        // Occasionally Raft adds its own.
        assert!(frames.iter().filter(|frame| frame.len() == 64).count() >= 20);
    }
}

/// The second seed writes longer.
#[test]
#[ignore = "slow"]
fn survivors_take_over_at_once_even_after_restarts() {
    for seed in [5, 21].into_iter().take(seeds(1).end.min(2) as usize) {
        let config = MultiRaftConfig { durable: true, ..MultiRaftConfig::default() };
        let (mut sim, nodes) = cluster_with(seed, 8, 3, config);
        for (victim, next) in [(0, 1), (1, 2), (2, 0)] {
            let (victim, next) = (nodes[victim], nodes[next]);
            let write_to_all = |sim: &mut Sim| {
                for partition in (0..8).map(PartitionId) {
                    if let Some(leader) = sim.leader(partition) {
                        sim.put(leader, partition, b"key", b"value");
                    }
                }
                sim.run(ms(1));
            };
            for _ in 0..50 {
                write_to_all(&mut sim);
            }
            sim.crash(victim);
            for _ in 0..100 {
                write_to_all(&mut sim);
            }
            sim.run(ms(300));
            sim.restart(victim);
            for _ in 0..(50 + seed * 20) {
                write_to_all(&mut sim);
            }
            sim.crash(next);
            let took = write_through_new_leaders(&mut sim, ms(3000), ms(10));
            assert!(took < ms(600), "{took:?}");
            sim.restart(next);
            sim.run(ms(1000));
        }
    }
}

#[test]
fn saving_a_state_also_saves_the_unapplied_entries() {
    let config = MultiRaftConfig { durable: true, ..MultiRaftConfig::default() };
    let (mut sim, nodes) = cluster_with(3, 1, 3, config);
    sim.run(ms(500));
    // The leader's messages are lost, so its proposals are not committed.
    let leader = sim.leader(P).unwrap();
    for other in nodes.iter().filter(|node| **node != leader) {
        sim.blocked.insert((leader, *other));
    }
    for number in 0..5u8 {
        sim.put(leader, P, &[number], b"undecided");
    }
    sim.run(ms(20));
    let status = sim.status(leader, P).unwrap();
    assert!(status.last.0 >= status.applied + 5);
    sim.driver(leader).persist_snapshot(P);
    let writes: Vec<_> = std::iter::from_fn(|| sim.driver(leader).poll_output())
        .filter_map(|output| match output {
            Output::Persist { writes, .. } => Some(writes),
            _ => None,
        })
        .flatten()
        .collect();
    let [Write::State { state, .. }, Write::Append { first, entries, .. }] = &writes[..] else {
        panic!("{writes:?}");
    };
    assert_eq!((state.index, *first), (status.applied, status.applied + 1));
    assert_eq!(first + entries.len() as u64 - 1, status.last.0);
    // The writes repeat what was stored already.
    let mut stored = sim.disks[&leader].stored.clone();
    let before = stored.replicas[&P].clone();
    for write in writes {
        stored.apply(write).unwrap();
    }
    let after = &stored.replicas[&P];
    assert_eq!((after.hard_state, after.last()), (before.hard_state, before.last()));
    let behind = before.entries.len() - after.entries.len();
    assert!(before.entries.iter().skip(behind).eq(&after.entries));
}

#[test]
fn reads_at_once_renew_the_leader_lease_but_only_with_a_quorum() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let (leader, query) = (nodes[0], Query::Get { key: b"key".to_vec() });
    sim.run(ms(500));
    sim.get(leader, P, b"key");
    let is_answered = |sim: &mut Sim| {
        sim.settle(leader);
        sim.run(ms(20));
        let now = sim.now;
        sim.driver(leader).read_at_once(P, &query, now).is_some()
    };
    assert!((0..200).all(|_| is_answered(&mut sim)));
    sim.blocked.extend([(leader, nodes[1]), (leader, nodes[2])]);
    assert!((0..50).any(|_| !is_answered(&mut sim)));
}
