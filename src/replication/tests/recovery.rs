//! Groups that lost their majority, damaged replicas, and nodes that return after their group was recovered without
//! them.

use std::sync::Arc;

use bytes::Bytes;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::sim::{Sim, ms};
use super::{P, apply_change, cluster_with, grow};
use crate::{Change, ChangeError, MultiRaft, MultiRaftConfig, Outcome, RecoverError, Role};
use roundtable_core::id::{FencingToken, NodeId, PartitionId, SessionId};
use roundtable_state_machine::{Claim, LockMode, Operation, QueryResult, Reply};
use roundtable_wire::raft::LogEntry;
use roundtable_wire::raft::{Body, GroupMessage};

/// Versions assigned before a recovery are below this.
const LEAP: u64 = 1 << 40;
/// A replica that heard from a leader within this time is not recovered, in milliseconds.
const LEADERLESS: u64 = 5_000;
/// Longer than it takes a replica without a leader to ask whether it is still a member, in milliseconds.
const ASKED: u64 = 5_500;

/// Three nodes with disks, voters of one partition.
pub(super) fn three(seed: u64) -> (Sim, [NodeId; 3]) {
    three_with(seed, &MultiRaftConfig::default())
}

fn three_filled(seed: u64, keys: std::ops::Range<u8>) -> (Sim, [NodeId; 3]) {
    let (mut sim, nodes) = three(seed);
    fill(&mut sim, keys);
    (sim, nodes)
}

fn three_with(seed: u64, config: &MultiRaftConfig) -> (Sim, [NodeId; 3]) {
    let (sim, nodes) = cluster_with(seed, 1, 3, MultiRaftConfig { durable: true, ..config.clone() });
    (sim, nodes.try_into().unwrap())
}

/// Writes that are acknowledged, and on every node.
pub(super) fn fill(sim: &mut Sim, keys: std::ops::Range<u8>) {
    let leader = sim.leader(P).unwrap();
    let before = sim.counts.get("writes").copied().unwrap_or(0);
    for key in keys.clone() {
        sim.put(leader, P, &[key], &[b'v', key]);
        sim.run(ms(1));
    }
    sim.run_while(ms(2000), |sim| {
        sim.counts.get("writes").copied().unwrap_or(0) < before + keys.len() as u64
    });
    sim.run(ms(600));
}

/// Reads every key linearizably, as soon as that is possible; the history knows which versions are stale.
pub(super) fn read_all(sim: &mut Sim, keys: std::ops::Range<u8>) {
    for key in keys {
        let mut request = None;
        sim.run_while(ms(3000), |sim| {
            let answered = request
                .is_some_and(|request| matches!(sim.outcomes.get(&request), Some(Outcome::Answer { .. })));
            let refused =
                request.is_none_or(|request| matches!(sim.outcomes.get(&request), Some(Outcome::Refused(_))));
            if refused && let Some(leader) = sim.leader(P) {
                request = Some(sim.get(leader, P, &[key]));
            }
            !answered
        });
        let Outcome::Answer { answer: QueryResult::Entry(entry), .. } = &sim.outcomes[&request.unwrap()]
        else {
            panic!("not an entry");
        };
        assert_eq!(entry.as_ref().map(|entry| &entry.value[..]), Some(&[b'v', key][..]));
    }
}

/// Acquires a free lock; returns its token.
fn lock(sim: &mut Sim, at: NodeId, number: u64) -> FencingToken {
    let claim = Claim { session: SessionId(99), number };
    let (name, note) = (number.to_be_bytes().to_vec(), Vec::new());
    let acquire =
        Operation::Acquire { name, claim, mode: LockMode::Exclusive, lease_ms: 60_000, wait: false, note };
    let (now, request) = (sim.now, 1 << 40 | number);
    sim.driver(at).propose(P, request, None, acquire, now);
    sim.settle(at);
    sim.run_while(ms(2000), |sim| !sim.outcomes.contains_key(&request));
    match &sim.outcomes[&request] {
        Outcome::Reply(Reply::Granted { token, .. }) => *token,
        other => panic!("{other:?}"),
    }
}

pub(super) fn recover(sim: &mut Sim, at: NodeId) -> Result<(), RecoverError> {
    let now = sim.now;
    let result = sim.driver(at).recover(P, now);
    sim.settle(at);
    result
}

fn version(sim: &mut Sim, at: NodeId, key: u8) -> u64 {
    sim.driver(at).state(P).unwrap().version(&[key]).unwrap().0
}

/// The leader at `at` adds `other` as a learner, as soon as it can.
fn add_learner(sim: &mut Sim, at: NodeId, other: NodeId) {
    sim.run_while(ms(1000), |sim| {
        let config = sim.status(at, P).unwrap().config;
        let now = sim.now;
        let result = sim.driver(at).change(P, config, &Change::AddLearners(vec![other]), now);
        sim.settle(at);
        result == Err(ChangeError::Pending)
    });
}

fn is_inquiry(message: &GroupMessage) -> bool {
    message.body == Body::Inquiry
}

fn leads(sim: &Sim, node: NodeId) -> bool {
    sim.leader(P) == Some(node)
}

pub(super) fn same_state(sim: &mut Sim, nodes: &[NodeId]) {
    let first = sim.driver(nodes[0]).state(P).cloned();
    assert!(first.is_some());
    for node in nodes {
        assert_eq!(sim.driver(*node).state(P).cloned(), first, "{node:?}");
    }
}

#[test]
fn a_recovered_survivor_keeps_its_whole_log() {
    for seed in 0..12 {
        let (mut sim, [a, b, c]) = three_filled(seed, 0..20);
        let token = lock(&mut sim, a, 1);
        let highest = version(&mut sim, a, 19);
        sim.run(ms(600));
        // The leader, a follower, and a node that has just restarted itself.
        let survivor = [a, b, c][usize::try_from(seed % 3).unwrap()];
        let others: Vec<_> = [a, b, c].into_iter().filter(|node| *node != survivor).collect();
        for node in &others {
            sim.crash(*node);
        }
        if seed % 4 == 0 {
            sim.crash(survivor);
            sim.restart(survivor);
        }
        sim.run(ms(LEADERLESS));
        assert!(sim.leader(P).is_none());
        assert_eq!(recover(&mut sim, survivor), Ok(()));
        assert_eq!(sim.status(survivor, P).unwrap().voters, [survivor]);
        sim.run_while(ms(1000), |sim| !leads(sim, survivor));

        // All keys are there, writes continue, and no version is assigned twice.
        read_all(&mut sim, 0..20);
        let later = lock(&mut sim, survivor, 2);
        assert!(later > token && later.0 > LEAP, "{later:?} after {token:?}");
        fill(&mut sim, 20..30);
        let leapt = version(&mut sim, survivor, 20);
        assert!(leapt > highest && leapt > LEAP);

        // The new generation is on the disk.
        sim.crash(survivor);
        sim.run(ms(50));
        sim.restart(survivor);
        sim.run_while(ms(3000), |sim| !leads(sim, survivor));
        read_all(&mut sim, 0..30);

        // An old member is told, deletes its replica, and gets a new one.
        sim.restart(others[0]);
        assert_eq!(sim.driver(others[0]).state(P).unwrap().len(), 20);
        sim.run_while(ms(ASKED), |sim| sim.status(others[0], P).is_some());
        grow(&mut sim, P, &[survivor, others[0]]);
        sim.run(ms(600));
        same_state(&mut sim, &[survivor, others[0]]);
        fill(&mut sim, 30..31);
        let last = version(&mut sim, survivor, 30);
        assert!(last > leapt);

        // And its disk no longer has the old generation.
        sim.crash(others[0]);
        sim.restart(others[0]);
        assert!(sim.status(others[0], P).unwrap().replica.0 > u64::from(u32::MAX));
        read_all(&mut sim, 0..31);
    }
}

/// The two lost nodes return on the far side of a network partition, and are a majority of the old group.
#[test]
fn an_older_generation_gives_way_even_if_it_has_a_leader() {
    for seed in 0..12 {
        let (mut sim, [a, b, c]) = three_filled(seed, 0..10);
        sim.crash(b);
        sim.crash(c);
        sim.run(ms(LEADERLESS));
        assert_eq!(recover(&mut sim, a), Ok(()));
        sim.run_while(ms(1000), |sim| !leads(sim, a));
        fill(&mut sim, 10..20);

        for other in [b, c] {
            sim.blocked.insert((a, other));
            sim.blocked.insert((other, a));
            sim.restart(other);
        }
        let is_leader = |sim: &Sim, node| sim.status(node, P).is_some_and(|s| s.role == Role::Leader);
        sim.run_while(ms(3000), |sim| !is_leader(sim, b) && !is_leader(sim, c));
        assert!(is_leader(&sim, a), "the new generation continues meanwhile");
        sim.blocked.clear();
        sim.run_while(ms(ASKED + 1000), |sim| sim.status(b, P).is_some() || sim.status(c, P).is_some());

        grow(&mut sim, P, &[a, b, c]);
        sim.run(ms(600));
        same_state(&mut sim, &[a, b, c]);
        read_all(&mut sim, 0..20);
        assert_eq!(sim.driver(c).state(P).unwrap().len(), 20);
    }
}

/// A recovery on both sides of a network partition: one of the two generations must give way, and always the same.
#[test]
fn of_two_new_generations_one_gives_way() {
    for seed in 0..6 {
        let (mut sim, [a, b, c]) = three_filled(seed, 0..10);
        sim.crash(c);
        sim.checks = false;
        for (from, to) in [(a, b), (b, a)] {
            sim.blocked.insert((from, to));
            sim.schedule(ms(1), from, super::sim::Event::Link(to, false));
        }
        sim.run(ms(LEADERLESS + 100));
        assert_eq!(recover(&mut sim, a), Ok(()));
        assert_eq!(recover(&mut sim, b), Ok(()));
        sim.run(ms(500));
        let ids = [a, b].map(|node| sim.status(node, P).unwrap().replica);
        let (stays, goes) = if ids[0] > ids[1] { (a, b) } else { (b, a) };
        sim.blocked.clear();
        let asks = seed % 2 == 0;
        if !asks {
            sim.lose = Some(is_inquiry);
        }
        for (from, to) in [(a, b), (b, a)] {
            sim.schedule(ms(1), from, super::sim::Event::Link(to, true));
        }
        sim.run(ms(30));
        sim.lose = None;
        assert_eq!(sim.status(goes, P).is_none(), asks);
        // Each adds the other one, as the ring demands.
        if !asks {
            add_learner(&mut sim, goes, stays);
        }
        add_learner(&mut sim, stays, goes);
        sim.run(ms(2000));
        let status = sim.status(goes, P).unwrap();
        assert_eq!((status.role, status.leader), (Role::Learner, Some(stays)), "{}", sim.describe());
        assert_eq!(sim.status(stays, P).unwrap().role, Role::Leader);
    }
}

#[test]
fn recovery_is_refused_while_a_majority_can_elect_a_leader() {
    for seed in 0..6 {
        let (mut sim, [a, b, c]) = three_filled(seed, 0..5);
        for node in [a, b, c] {
            assert_eq!(recover(&mut sim, node), Err(RecoverError::HasQuorum));
        }
        sim.crash(a);
        // During the failover, and after it.
        for _ in 0..200 {
            sim.run(ms(7));
            assert_eq!(recover(&mut sim, b), Err(RecoverError::HasQuorum));
            assert_eq!(recover(&mut sim, c), Err(RecoverError::HasQuorum));
        }
        let leader = sim.leader(P).unwrap();
        assert!(sim.status(leader, P).unwrap().replica.0 <= 3);
        read_all(&mut sim, 0..5);
        let now = sim.now;
        assert_eq!(sim.driver(b).recover_empty(P, 0, now), Err(RecoverError::NotEmpty));
        let stranger = sim.start(9);
        assert_eq!(recover(&mut sim, stranger), Err(RecoverError::NoReplica));
    }
}

/// Removes a replica and adds its node again, as the leader's node does when a replica reports lost data.
fn replace_lost(sim: &mut Sim, lost: NodeId, all: &[NodeId]) {
    let others: Vec<_> = all.iter().copied().filter(|node| *node != lost).collect();
    sim.run_while(ms(2000), |sim| {
        let Some(leader) = sim.leader(P) else { return true };
        let progress = sim.status(leader, P).unwrap().progress;
        !progress.iter().any(|replica| replica.node == lost && replica.lost)
    });
    grow(sim, P, &others);
    sim.run_while(ms(ASKED), |sim| sim.status(lost, P).is_some());
    grow(sim, P, all);
}

#[test]
fn a_damaged_replica_takes_no_part_and_is_replaced() {
    for seed in 0..12 {
        let (mut sim, [a, b, c]) = three_filled(seed, 0..20);
        sim.crash(c);
        fill(&mut sim, 20..25);
        sim.restart_damaged(c, |stored| {
            let replica = stored.replicas.get_mut(&P).unwrap();
            match seed % 3 {
                0 => replica.damaged = true,
                1 => {
                    replica.entries.pop_front();
                    replica.first += 1;
                }
                _ => {
                    let state = replica.state.as_mut().unwrap();
                    let middle = state.data.len() / 2;
                    state.data[middle] ^= 1;
                }
            }
        });
        let status = sim.status(c, P).unwrap();
        assert!(status.damaged && !status.has_quorum && status.role == Role::Learner);
        assert!(sim.driver(c).state(P).is_none(), "its state is not served");
        replace_lost(&mut sim, c, &[a, b, c]);
        sim.run(ms(600));
        assert!(!sim.status(c, P).unwrap().damaged);
        same_state(&mut sim, &[a, b, c]);

        // It counts again: with only this replica, the other one's writes continue.
        sim.crash(a);
        sim.run_while(ms(3000), |sim| sim.leader(P).is_none());
        fill(&mut sim, 25..30);
        read_all(&mut sim, 0..30);
        sim.crash(c);
        sim.restart(c);
    }
}

/// Its vote would count, but its log is not the one that it acknowledged.
#[test]
fn a_damaged_replica_does_not_vote_even_if_its_vote_is_needed() {
    for seed in 0..6 {
        let (mut sim, [a, b, c]) = three_filled(seed, 0..5);
        sim.crash(c);
        sim.restart_damaged(c, |stored| stored.replicas.get_mut(&P).unwrap().damaged = true);
        sim.crash(a);
        sim.run(ms(10_000));
        assert_eq!(sim.leader(P), None);
        assert!(!sim.status(b, P).unwrap().has_quorum);
        // With the third one back, they are a majority.
        sim.restart(a);
        read_all(&mut sim, 0..5);
    }
}

/// Found by the simulator: one voter was offline, another one returned with lost data. The leader demoted the first,
/// and the group could not commit anything any more when that one was back.
#[test]
fn no_voter_is_removed_while_another_one_is_damaged() {
    for seed in 0..6 {
        let (mut sim, [a, b, c]) = three_filled(seed, 0..5);
        sim.crash(c);
        sim.restart_damaged(c, |stored| stored.replicas.get_mut(&P).unwrap().damaged = true);
        sim.crash(b);
        sim.run(ms(20));
        assert!(leads(&sim, a));
        let (config, now) = (sim.status(a, P).unwrap().config, sim.now);
        let change = Change::Replace { promote: vec![], remove: vec![b] };
        assert_eq!(sim.driver(a).change(P, config, &change, now), Err(ChangeError::NoQuorum));
        sim.settle(a);
        sim.restart(b);
        read_all(&mut sim, 0..5);
    }
}

/// Found by the simulator: a follower had received a snapshot, but not yet written it to its stalled disk, when the
/// leader crashed. It campaigned, and its process panicked.
#[test]
fn a_replica_does_not_campaign_before_its_snapshot_is_on_the_disk() {
    let config = MultiRaftConfig { log_entries: 8, log_entries_cap: 16, ..MultiRaftConfig::default() };
    for seed in 0..6 {
        let (mut sim, [a, b, c]) = three_with(seed, &config);
        fill(&mut sim, 0..5);
        sim.crash(c);
        fill(&mut sim, 5..60);
        sim.restart(c);
        sim.stall(c);
        let applied = sim.status(a, P).unwrap().applied;
        sim.run_while(ms(5000), |sim| sim.status(c, P).unwrap().applied < applied);
        sim.nodes.get_mut(&b).unwrap().paused_until = sim.now + ms(5000);
        sim.crash(a);
        sim.run(ms(6000));
        sim.unstall(c);
        read_all(&mut sim, 0..60);
    }
}

/// Two of three replicas are damaged and the sound one never returns: the recovery uses the entries after the damaged
/// state, up to the first one that was lost.
#[test]
fn a_damaged_replica_is_recovered_up_to_its_first_gap() {
    for seed in 0..6 {
        let (mut sim, [a, b, c]) = three_filled(seed, 0..20);
        for node in [a, b, c] {
            sim.crash(node);
        }
        let gap = if seed % 2 == 0 { 10 } else { 20 };
        for node in [b, c] {
            sim.restart_damaged(node, |stored| {
                let replica = stored.replicas.get_mut(&P).unwrap();
                replica.damaged = true;
                let mut writes =
                    replica.entries.iter_mut().filter(|entry| !entry.data.is_empty() && !entry.config);
                if let Some(lost) = writes.nth(gap) {
                    *lost = LogEntry { term: 0, config: false, data: Bytes::new(), context: Bytes::new() };
                }
            });
        }
        sim.run(ms(LEADERLESS));
        assert_eq!(sim.leader(P), None);
        let (status, last) = (sim.status(b, P).unwrap(), sim.disks[&b].stored.replicas[&P].last());
        assert_eq!(status.last.0 < last, gap == 10, "{status:?}");
        assert_eq!(recover(&mut sim, b), Ok(()));
        sim.run_while(ms(1000), |sim| !leads(sim, b));
        assert_eq!(sim.driver(b).state(P).unwrap().len(), gap);
        // Exactly the first ones.
        for key in 0..20u8 {
            let there = sim.driver(b).state(P).unwrap().version(&[key]).is_some();
            assert_eq!(there, usize::from(key) < gap);
        }
        // The other replica is told, and its node is added again.
        sim.run_while(ms(ASKED), |sim| sim.status(c, P).is_some());
        grow(&mut sim, P, &[b, c]);
        sim.run(ms(600));
        same_state(&mut sim, &[b, c]);
    }
}

#[test]
fn a_lost_partition_restarts_above_all_earlier_versions() {
    for seed in 0..6 {
        let (mut sim, [a, b, c]) = three_filled(seed, 0..5);
        sim.crash(b);
        sim.crash(c);
        sim.run(ms(LEADERLESS));
        assert_eq!(recover(&mut sim, a), Ok(()));
        sim.run_while(ms(1000), |sim| !leads(sim, a));
        let token = lock(&mut sim, a, 1);
        assert!(token.0 > LEAP);
        let id = sim.status(a, P).unwrap().replica;

        // From here on, so that no answer to an inquiry is still under way when its sender restarts.
        sim.lose = Some(is_inquiry);
        // A node without any replica starts an empty generation; it does not even know the term.
        let successor = sim.start(9);
        sim.crash(a);
        let now = sim.now;
        assert_eq!(sim.driver(successor).recover(P, now), Err(RecoverError::NoReplica));
        assert_eq!(sim.driver(successor).recover_empty(P, 0, now), Ok(()));
        sim.settle(successor);
        sim.history = super::history::History::default();
        sim.run_while(ms(1000), |sim| !leads(sim, successor));
        assert_eq!(sim.driver(successor).state(P).unwrap().len(), 0);
        let later = lock(&mut sim, successor, 2);
        assert!(later > token, "{later:?} after {token:?}");
        assert!(sim.status(successor, P).unwrap().replica > id);

        // All earlier generations give way, including the one in between.
        for node in [a, b] {
            sim.restart(node);
        }
        // The one in between has a quorum by itself, so it never asks again; but the ring demands another member.
        sim.run_while(ms(1000), |sim| sim.status(a, P).unwrap().role != Role::Leader);
        add_learner(&mut sim, a, successor);
        sim.lose = None;
        for node in [a, b] {
            sim.run_while(ms(ASKED), |sim| sim.status(node, P).is_some());
        }
        assert_eq!(sim.driver(successor).recover_empty(P, 0, now), Err(RecoverError::NotEmpty));

        // A second time: now the known term counts.
        let term = sim.status(successor, P).unwrap().term;
        sim.crash(successor);
        let now = sim.now;
        assert_eq!(sim.driver(b).recover_empty(P, term, now), Ok(()));
        sim.settle(b);
        sim.run_while(ms(1000), |sim| sim.status(b, P).unwrap().role != Role::Leader);
        assert!(lock(&mut sim, b, 3) > later);
    }
}

/// Each time nothing is left, and the node that starts again knows nothing of the earlier generations.
#[test]
fn versions_and_tokens_do_not_repeat_however_often_a_partition_is_lost() {
    const IN_2030: u64 = 1_900_000_000_000;
    for seed in 0..6 {
        let (mut sim, nodes) = three(seed);
        sim.checks = false;
        fill(&mut sim, 0..5);
        let mut last = (lock(&mut sim, nodes[0], 1), sim.status(nodes[0], P).unwrap());
        for node in nodes {
            sim.crash(node);
        }
        for round in 0..5 {
            let successor = sim.start(10 + round);
            let now = sim.now;
            sim.driver(successor).set_wall_clock(IN_2030 + 20_000 * u64::from(round));
            assert_eq!(sim.driver(successor).recover_empty(P, 0, now), Ok(()));
            sim.settle(successor);
            sim.run_while(ms(1000), |sim| sim.leader(P) != Some(successor));
            if seed % 2 == 1 {
                // A survivor is recovered in between.
                let other = sim.start(20 + round);
                grow(&mut sim, P, &[successor, other]);
                sim.crash(other);
                sim.run(ms(20_000));
                sim.driver(successor).set_wall_clock(IN_2030 + 20_000 * u64::from(round) + 19_000);
                assert_eq!(recover(&mut sim, successor), Ok(()));
                sim.run_while(ms(1000), |sim| sim.leader(P) != Some(successor));
            }
            let next = (lock(&mut sim, successor, 2 + u64::from(round)), sim.status(successor, P).unwrap());
            assert!(next.0 > last.0, "{:?} after {:?}", next.0, last.0);
            assert!(next.1.term > last.1.term && next.1.replica > last.1.replica);
            last = next;
            sim.crash(successor);
        }
    }
}

/// The machine's clock stops while it is off, but the node knows which replica it had.
#[test]
fn versions_and_tokens_do_not_repeat_after_a_restart_without_a_clock() {
    let (mut sim, [a, b, c]) = three(1);
    sim.checks = false;
    fill(&mut sim, 0..5);
    let mut last = lock(&mut sim, a, 1);
    for node in [a, b, c] {
        sim.crash(node);
    }
    for round in 0..5 {
        sim.restart_damaged(a, |stored| stored.replicas.get_mut(&P).unwrap().state = None);
        let now = sim.now;
        assert_eq!(sim.driver(a).recover_empty(P, 0, now), Ok(()));
        sim.settle(a);
        sim.run_while(ms(1000), |sim| !leads(sim, a));
        let next = lock(&mut sim, a, 2 + round);
        assert!(next > last, "{next:?} after {last:?}");
        last = next;
        sim.run(ms(100));
        sim.crash(a);
    }
}

/// The only replica lost its state: that is the same as none.
#[test]
fn a_replica_without_a_state_gives_way_to_an_empty_generation() {
    let (mut sim, [a, b, c]) = three_filled(1, 0..5);
    for node in [a, b, c] {
        sim.crash(node);
    }
    sim.restart_damaged(a, |stored| stored.replicas.get_mut(&P).unwrap().state = None);
    assert_eq!(sim.status(a, P).unwrap().last, (0, 0));
    assert_eq!(recover(&mut sim, a), Err(RecoverError::NoState));
    let now = sim.now;
    assert_eq!(sim.driver(a).recover_empty(P, 0, now), Ok(()));
    sim.settle(a);
    sim.run_while(ms(1000), |sim| !leads(sim, a));
    sim.run(ms(50));
    sim.crash(a);
    sim.restart(a);
    sim.run_while(ms(3000), |sim| !leads(sim, a));
    assert_eq!(sim.disks[&a].stored.destroyed[&PartitionId(0)].0, 1);
}

/// A leader cannot bring a damaged learner up to date.
#[test]
fn a_damaged_learner_is_removed_and_added_again() {
    let (mut sim, [a, b, c]) = three_filled(3, 0..5);
    let d = sim.start(4);
    apply_change(&mut sim, P, &Change::AddLearners(vec![d]));
    sim.run(ms(600));
    sim.crash(d);
    sim.restart_damaged(d, |stored| stored.replicas.get_mut(&P).unwrap().damaged = true);
    sim.run_while(ms(2000), |sim| {
        let progress = sim.status(a, P).unwrap().progress;
        !progress.iter().any(|replica| replica.node == d && replica.lost)
    });
    apply_change(&mut sim, P, &Change::Replace { promote: vec![], remove: vec![d] });
    sim.run_while(ms(ASKED), |sim| sim.status(d, P).is_some());
    grow(&mut sim, P, &[a, b, c, d]);
    sim.run(ms(600));
    same_state(&mut sim, &[a, b, c, d]);
}

/// Found by the simulator: a learner that never received its state deleted itself, and its leader, after the link was
/// back, continued to send messages to the deleted replica.
#[test]
fn a_learner_that_deleted_itself_is_removed_and_added_again() {
    let (mut sim, [a, b, c]) = three_filled(4, 0..5);
    let d = sim.start(4);
    apply_change(&mut sim, P, &Change::AddLearners(vec![d]));
    sim.run_while(ms(1000), |sim| sim.status(d, P).is_none());
    for node in [a, b, c] {
        sim.link(node, d, false, (0, 0));
    }
    sim.run_while(ms(40_000), |sim| sim.status(d, P).is_some());
    for node in [a, b, c] {
        sim.link(node, d, true, (0, 0));
    }
    sim.run_while(ms(2000), |sim| {
        let progress = sim.status(a, P).unwrap().progress;
        !progress.iter().any(|replica| replica.node == d && replica.lost)
    });
    apply_change(&mut sim, P, &Change::Replace { promote: vec![], remove: vec![d] });
    grow(&mut sim, P, &[a, b, c, d]);
    sim.run(ms(600));
    same_state(&mut sim, &[a, b, c, d]);
}

/// Found by the simulator: the third voter was added, nothing was written afterwards, all machines lost power, and one
/// of the first two never returned. The others had forgotten that they are a majority.
#[test]
fn after_a_blackout_a_new_voter_counts_even_without_later_writes() {
    for seed in 0..20 {
        let (mut sim, nodes) = three(seed);
        sim.run(ms(2000));
        for node in nodes {
            sim.crash(node);
        }
        let lost = nodes[usize::from(seed % 2 == 1)];
        for node in nodes.into_iter().filter(|node| *node != lost) {
            sim.restart(node);
        }
        sim.run_while(ms(10_000), |sim| sim.leader(P).is_none());
    }
}

/// Bytes that show whether any reference to them is left.
struct Owned(
    Vec<u8>,
    #[expect(dead_code, reason = "its reference count shows whether it was dropped")] Arc<()>,
);

impl AsRef<[u8]> for Owned {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

#[test]
#[ignore = "slow"]
fn a_restored_replica_releases_the_bytes_that_were_read() {
    let (mut sim, nodes) =
        cluster_with(1, 2, 3, MultiRaftConfig { durable: true, ..MultiRaftConfig::default() });
    for number in 0..3_000u32 {
        sim.put(nodes[0], PartitionId(number % 2), &number.to_be_bytes(), b"value");
        if number % 100 == 0 {
            sim.run(ms(10));
        }
    }
    sim.run(ms(1_000));
    let applied = sim.status(nodes[1], P).unwrap().applied;
    sim.crash(nodes[1]);
    let mut stored = sim.disks[&nodes[1]].stored.clone();
    let in_use = Arc::new(());
    for replica in stored.replicas.values_mut() {
        let bytes: Vec<u8> = replica.entries.iter().flat_map(|entry| entry.data.to_vec()).collect();
        let mut all = Bytes::from_owner(Owned(bytes, Arc::clone(&in_use)));
        for entry in &mut replica.entries {
            entry.data = all.split_to(entry.data.len());
        }
        assert!(replica.entries.len() > 1_000);
    }
    stored.replicas.get_mut(&PartitionId(1)).unwrap().damaged = true;
    let (config, rng) = (sim.config.clone(), StdRng::seed_from_u64(1));
    let mut driver = MultiRaft::new(nodes[1], config, rng, sim.now);
    driver.restore(2, stored, sim.now);
    assert_eq!(Arc::strong_count(&in_use), 1, "bytes that are no longer needed are still referenced");
    let status = driver.group(P).unwrap();
    assert!(status.log_entries > 40 && status.applied + 100 > applied, "{status:?}");
    assert!(driver.group(PartitionId(1)).unwrap().damaged);
}
