//! What a leader does for a cache. `src/sim/workloads/caches` tests it with the real client.

use super::sim::{Sim, ms};
use super::{P, cluster};
use crate::{Change, ChangeError, Outcome};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, finds};
use roundtable_state_machine::{
    CacheRenewal, CacheRenewed, Imported, KeyFingerprint, LeaseRequest, Operation, Query, QueryResult, Watch,
};
use roundtable_wire::raft::{Body, GroupMessage, RaftKind, RaftMessage};

const REQUEST: u64 = 1 << 40;

fn answer(sim: &mut Sim, at: NodeId) -> QueryResult {
    sim.settle(at);
    sim.run_while(ms(100), |sim| !sim.outcomes.contains_key(&REQUEST));
    match sim.outcomes.remove(&REQUEST) {
        Some(Outcome::Answer { answer, .. }) => answer,
        other => panic!("{other:?}"),
    }
}

fn is_granted(sim: &mut Sim, at: NodeId, key: &str, read: u64) -> bool {
    let now = sim.now;
    sim.driver(at).read(P, REQUEST, Query::GetCached { key: key.into(), holder: 0, read }, now);
    matches!(answer(sim, at), QueryResult::Granted(_))
}

fn renew(sim: &mut Sim, at: NodeId, renewal: CacheRenewal) -> CacheRenewed {
    let now = sim.now;
    sim.driver(at).renew_cache(REQUEST, CacheRenewal { partitions: vec![P], ..renewal }, now);
    let QueryResult::CacheRenewed(renewed) = answer(sim, at) else { panic!() };
    renewed
}

/// A group whose leader, the first node, has granted `key` under a lease that runs for over 100 ms.
fn with_cached_key() -> (Sim, Vec<NodeId>) {
    let (mut sim, nodes) = cluster(1, 1, 3);
    sim.run(ms(1000));
    assert!(is_granted(&mut sim, nodes[0], "key", 5));
    assert!(renew(&mut sim, nodes[0], CacheRenewal::default()).leases[0].1 > 100_000);
    (sim, nodes)
}

fn waits(sim: &mut Sim, request: u64) -> bool {
    sim.run(ms(20));
    !sim.outcomes.contains_key(&request)
}

#[test]
#[ignore = "slow"]
fn a_restore_waits_until_its_own_invalidation_is_confirmed() {
    finds(Mutation::OnlyPlainWritesRecall, || {
        let (mut sim, nodes) = with_cached_key();
        let items = vec![Imported::Key { key: b"key".to_vec(), value: Vec::new(), ttl_ms: None }];
        let import = sim.propose(nodes[0], P, Operation::Import { backup: 1, number: 0, items });
        assert!(waits(&mut sim, import));
        let invalidation = renew(&mut sim, nodes[0], CacheRenewal::default()).recalls[0].number;
        for (confirmed, still_waits) in [(Some(invalidation + 1), true), (Some(invalidation), false)] {
            renew(&mut sim, nodes[0], CacheRenewal { confirmed, ..CacheRenewal::default() });
            assert_eq!(waits(&mut sim, import), still_waits);
        }
    });
}

#[test]
fn an_eviction_ends_no_later_grant() {
    for (read, is_invalidated) in [(4, true), (5, false)] {
        let (mut sim, nodes) = with_cached_key();
        let evicted = vec![(P, KeyFingerprint::of(&"key".into()), read)];
        renew(&mut sim, nodes[0], CacheRenewal { evicted, ..CacheRenewal::default() });
        for _ in 0..2 {
            let put = sim.put(nodes[0], P, b"key", b"new");
            assert_eq!(waits(&mut sim, put), is_invalidated);
        }
    }
}

#[test]
#[ignore = "slow"]
fn voters_change_when_no_cache_has_a_lease() {
    finds(Mutation::HandOverUnderCaches, || {
        let (mut sim, nodes) = with_cached_key();
        let config = sim.status(nodes[0], P).unwrap().config;
        let change = Change::Replace { promote: Vec::new(), remove: vec![nodes[1]] };
        for expected in [Err(ChangeError::Pending), Ok(())] {
            let now = sim.now;
            assert_eq!(sim.driver(nodes[0]).change(P, config, &change, now), expected);
            assert!(!is_granted(&mut sim, nodes[0], "key", 6));
            sim.run(ms(120));
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_leader_that_steps_down_votes_only_after_the_leases_of_caches() {
    finds(Mutation::LeaderWithoutGuard, || {
        let (mut sim, nodes) = with_cached_key();
        let (leader, other) = (sim.status(nodes[0], P).unwrap(), sim.status(nodes[1], P).unwrap());
        let began = sim.now;
        let mut accepts = |kind, term, after| {
            let (index, log_term) = leader.last;
            let (context, entries) = Default::default();
            let raft = RaftMessage {
                kind,
                term,
                log_term,
                index,
                commit: 0,
                commit_term: 0,
                reject: false,
                reject_hint: 0,
                context,
                entries,
            };
            let message = GroupMessage {
                partition: P,
                from: other.replica,
                to: leader.replica,
                body: Body::Raft(raft),
            };
            sim.driver(nodes[0]).receive(nodes[1], vec![message], began + after);
            sim.status(nodes[0], P).unwrap().term == term
        };
        assert!(accepts(RaftKind::AppendResponse, leader.term + 1, ms(0)));
        assert!(!accepts(RaftKind::Vote, leader.term + 2, ms(100)));
        assert!(accepts(RaftKind::Vote, leader.term + 2, ms(120)));
    });
}

#[test]
fn a_leader_grants_what_its_memory_allows_and_forgets_silent_caches() {
    let (mut sim, nodes) = with_cached_key();
    sim.driver(nodes[0]).set_memory_limit(100 * 2048);
    let granted = (0..200).filter(|number| is_granted(&mut sim, nodes[0], &number.to_string(), 6)).count();
    assert_eq!(granted, 90);
    sim.run(ms(6_000));
    assert!(is_granted(&mut sim, nodes[0], "another", 7));
    sim.run(ms(60_000));
    let now = sim.now;
    sim.driver(nodes[0]).renew_cache(REQUEST, CacheRenewal::default(), now);
    sim.settle(nodes[0]);
    assert!(matches!(sim.outcomes[&REQUEST], Outcome::Refused(_)));
}

#[test]
fn nothing_is_granted_before_the_time_off_is_counted() {
    let (mut sim, nodes) = with_cached_key();
    let now = sim.now;
    sim.driver(nodes[0]).raise_level(P, Level::TWO, now);
    sim.settle(nodes[0]);
    sim.run(ms(200));
    assert!(is_granted(&mut sim, nodes[0], "key", 6));
    sim.propose(nodes[0], P, Operation::SetDate { epoch_ms: 1, off_ms: 1000 });
    assert!(!is_granted(&mut sim, nodes[0], "key", 7));
}

#[test]
fn a_backup_gets_its_lease_after_the_writes_that_wait_for_caches() {
    let (mut sim, nodes) = with_cached_key();
    let (put, now) = (sim.put(nodes[0], P, b"key", b"new"), sim.now);
    sim.driver(nodes[0]).wait(P, REQUEST, Watch::Lease(LeaseRequest::of_partition(1, 100)), now);
    sim.settle(nodes[0]);
    sim.run_while(ms(200), |sim| !sim.outcomes.contains_key(&REQUEST));
    assert!(sim.outcomes.contains_key(&put));
}
