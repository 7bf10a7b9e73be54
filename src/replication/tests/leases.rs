//! Leases on keys and partitions.

use super::sim::{Sim, ms};
use super::{P, cluster};
use crate::{Outcome, Refusal};
use roundtable_core::id::{NodeId, SessionId};
use roundtable_state_machine::logged::{Change, Condition};
use roundtable_state_machine::{
    LeaseMode, LeaseRequest, LeaseScope, Operation, Origin, Part, PartitionMark, PartitionTime, Query,
    QueryResult, Reply, Transacted, TransactionId, Watch,
};

/// Asks for a lease of one second on the key, or ends it.
fn ask(sim: &mut Sim, at: NodeId, holder: u32, is_over: bool) -> u64 {
    let scope = LeaseScope::Keys(vec![(b"key".to_vec().into(), LeaseMode::Exclusive)]);
    let lease = Watch::Lease(LeaseRequest { holder, rank: None, duration_ms: 1000, scope });
    watch(sim, at, if is_over { Watch::EndLease { holder } } else { lease })
}

fn watch(sim: &mut Sim, at: NodeId, watch: Watch) -> u64 {
    let (request, now) = (1 << 40 | sim.now.as_micros(), sim.now);
    sim.driver(at).wait(P, request, watch, now);
    sim.settle(at);
    sim.run(ms(10));
    request
}

/// Changes the key, if it is at the version that the driver has.
fn change(sim: &mut Sim, at: NodeId, holder: u32) -> Outcome {
    let (request, now) = (1 << 40 | sim.now.as_micros(), sim.now);
    let version = match sim.driver(at).state(P).unwrap().query(&Query::Get { key: b"key".to_vec() }) {
        QueryResult::Entry(entry) => {
            entry.map_or(Condition::Absent, |entry| Condition::Version(entry.version))
        }
        other => panic!("{other:?}"),
    };
    let key = b"key".to_vec();
    let change = Change::Increment { by: 1 };
    let part = Part { conditions: vec![(key.clone().into(), version)], changes: vec![(key.into(), change)] };
    let origin = Origin { session: SessionId(u128::from(request)), sequence: 0, settled_below: 0 };
    sim.driver(at).propose_in_turn(P, request, Some(origin), holder, Operation::Transact { part }, now);
    sim.settle(at);
    sim.run(ms(10));
    sim.outcomes.remove(&request).expect("answered")
}

fn is_committed(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Reply(Reply::Transaction(Transacted::Committed { .. })))
}

fn is_refused(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Refused(Refusal::OthersTurn))
}

fn has_lease(sim: &Sim, request: u64) -> bool {
    matches!(sim.outcomes.get(&request), Some(Outcome::Answer { answer: QueryResult::Lease { .. }, .. }))
}

#[test]
fn clients_change_a_key_in_the_order_in_which_they_asked() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let leader = nodes[0];
    sim.run(ms(300));
    let [first, second, third] = [1, 2, 3].map(|holder| ask(&mut sim, leader, holder, false));
    assert!(has_lease(&sim, first) && !has_lease(&sim, second) && !has_lease(&sim, third));
    assert!(is_refused(&change(&mut sim, leader, 3)));
    assert!(is_refused(&change(&mut sim, leader, 9)), "one that has not asked");
    assert!(is_committed(&change(&mut sim, leader, 1)));
    assert!(has_lease(&sim, second) && !has_lease(&sim, third));
    assert!(is_refused(&change(&mut sim, leader, 1)));
    ask(&mut sim, leader, 2, true);
    assert!(has_lease(&sim, third));
    ask(&mut sim, leader, 3, true);
    assert!(is_committed(&change(&mut sim, leader, 9)));
}

#[test]
fn a_lease_ends_if_its_client_is_gone() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let leader = nodes[0];
    sim.run(ms(300));
    let [_gone, second, third] = [1, 2, 3].map(|holder| ask(&mut sim, leader, holder, false));
    sim.run(ms(900));
    assert!(!has_lease(&sim, second));
    sim.run(ms(200));
    assert!(has_lease(&sim, second) && !has_lease(&sim, third));
    sim.driver(leader).cancel(third);
    sim.run(ms(1100));
    assert!(!has_lease(&sim, third));
    assert!(is_committed(&change(&mut sim, leader, 9)));
}

#[test]
fn a_client_that_waits_for_a_lease_learns_that_the_leader_has_stepped_down() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let leader = nodes[0];
    sim.run(ms(300));
    let asked: Vec<_> = (1..=10).map(|holder| ask(&mut sim, leader, holder, false)).collect();
    for other in &nodes[1..] {
        sim.link(leader, *other, false, (0, 1));
    }
    // Otherwise the last one would wait longer.
    sim.run(ms(5000));
    let last = sim.outcomes.get(&asked[9]);
    assert!(matches!(last, Some(Outcome::Refused(_))), "{last:?}");
}

/// Proposes an operation without a lease holder, and returns its tag.
pub(super) fn write(sim: &mut Sim, at: NodeId, operation: Operation) -> u64 {
    let (request, now) = (1 << 40 | sim.now.as_micros(), sim.now);
    let origin = Origin { session: SessionId(u128::from(request)), sequence: 0, settled_below: 0 };
    let origin = (!operation.is_idempotent()).then_some(origin);
    sim.driver(at).propose_in_turn(P, request, origin, 0, operation, now);
    sim.settle(at);
    sim.run(ms(10));
    request
}

#[test]
fn a_plain_write_waits_for_one_lease_and_not_for_long() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let leader = nodes[0];
    sim.run(ms(300));
    let increment = |key: &str| Operation::Increment { key: key.into(), by: 1 };
    let sum = |sim: &Sim, request| match sim.outcomes.get(&request)? {
        Outcome::Reply(Reply::Incremented { value, .. }) => Some(*value),
        other => panic!("{other:?}"),
    };
    let [_, second] = [1, 2].map(|holder| ask(&mut sim, leader, holder, false));
    let [held, other] = ["key", "other"].map(|key| write(&mut sim, leader, increment(key)));
    assert_eq!((sum(&sim, held), sum(&sim, other)), (None, Some(1)));
    assert!(is_committed(&change(&mut sim, leader, 1)));
    assert!(has_lease(&sim, second));
    assert_eq!(sum(&sim, held), Some(2));
    let held = write(&mut sim, leader, increment("key"));
    sim.run(ms(400));
    assert_eq!(sum(&sim, held), None);
    sim.run(ms(200));
    assert_eq!(sum(&sim, held), Some(3));
}

#[test]
fn transactions_give_way_to_a_write_that_has_met_a_lock_until_it_is_done() {
    for wanted in [Operation::Clear { key: "key".into() }, Operation::Delete { key: "key".into() }] {
        let (mut sim, nodes) = cluster(1, 1, 3);
        sim.run(ms(300));
        let mut reply = |operation| {
            let request = write(&mut sim, nodes[0], operation);
            let Some(Outcome::Reply(reply)) = sim.outcomes.remove(&request) else { panic!("no reply") };
            reply
        };
        let id = |random| TransactionId { expiry: PartitionTime(10_000), home: P, generation: 0, random };
        let part = Part {
            conditions: Vec::new(),
            changes: vec![(b"key".to_vec().into(), Change::Increment { by: 1 })],
        };
        let prepare = |random| Operation::Prepare { id: id(random), part: part.clone() };
        let is_prepared = |reply| matches!(reply, Reply::Transaction(Transacted::Prepared { .. }));
        assert!(is_prepared(reply(prepare(1))));
        assert_eq!(reply(wanted.clone()), Reply::Locked);
        reply(Operation::Abandon { id: id(1) });
        assert!(!is_prepared(reply(prepare(2))));
        assert_eq!(reply(wanted), Reply::Deleted { existed: false });
        assert!(is_prepared(reply(prepare(3))));
    }
}

pub(super) fn led() -> (Sim, NodeId) {
    let (mut sim, nodes) = cluster(1, 1, 3);
    sim.run(ms(300));
    (sim, nodes[0])
}

fn lease(sim: &mut Sim, at: NodeId, holder: u32, rank: Option<u64>, mode: LeaseMode) -> u64 {
    let scope = LeaseScope::Keys(vec![(b"key".to_vec().into(), mode)]);
    watch(sim, at, Watch::Lease(LeaseRequest { holder, rank, duration_ms: u32::MAX, scope }))
}

fn granted(sim: &Sim, request: u64) -> Option<PartitionMark> {
    match sim.outcomes.get(&request)? {
        Outcome::Answer { answer: QueryResult::Lease { mark, .. }, .. } => Some(*mark),
        other => panic!("{other:?}"),
    }
}

#[test]
fn readers_writes_and_leases_share_one_queue() {
    let (mut sim, at) = led();
    let readers = [1, 2].map(|holder| lease(&mut sim, at, holder, None, LeaseMode::Shared));
    let queue = [
        write(&mut sim, at, Operation::Increment { key: "key".into(), by: 1 }),
        lease(&mut sim, at, 3, None, LeaseMode::Shared),
        lease(&mut sim, at, 4, None, LeaseMode::Exclusive),
        ask(&mut sim, at, 5, false),
    ];
    let answered = |sim: &Sim| queue.map(|request| sim.outcomes.contains_key(&request));
    assert!(readers.iter().all(|reader| granted(&sim, *reader).is_some()));
    watch(&mut sim, at, Watch::EndLease { holder: 1 });
    assert_eq!(answered(&sim), [false; 4]);
    watch(&mut sim, at, Watch::EndLease { holder: 2 });
    assert_eq!(answered(&sim), [true, true, false, false]);
    assert!(granted(&sim, queue[1]).unwrap().changed > granted(&sim, readers[1]).unwrap().applied);
    // The third reader is gone.
    sim.run(ms(5100));
    assert_eq!(answered(&sim), [true, true, true, false]);
    assert!(is_committed(&change(&mut sim, at, 4)));
    assert!(has_lease(&sim, queue[3]), "the write has ended the lease");
}

#[test]
fn an_older_transaction_takes_a_lease_away() {
    let (mut sim, at) = led();
    let asked = [(1, 20), (2, 30), (3, 10)]
        .map(|(holder, rank)| lease(&mut sim, at, holder, Some(rank), LeaseMode::Exclusive));
    assert_eq!(asked.map(|request| granted(&sim, request).is_some()), [true, false, true]);
    assert!(is_refused(&change(&mut sim, at, 1)));
    assert!(is_committed(&change(&mut sim, at, 3)));
    assert!(granted(&sim, asked[1]).is_some());
}

#[test]
fn a_lease_on_keys_waits_for_a_prepared_transaction_and_a_backup_holds_its_end_back() {
    let (mut sim, at) = led();
    let id = TransactionId { expiry: PartitionTime(10_000), home: P, generation: 0, random: 1 };
    let part = Part { conditions: Vec::new(), changes: vec![("key".into(), Change::Increment { by: 1 })] };
    write(&mut sim, at, Operation::Prepare { id, part });
    let reader = lease(&mut sim, at, 1, None, LeaseMode::Shared);
    let first = watch(&mut sim, at, Watch::Lease(LeaseRequest::of_partition(2, 1000)));
    write(&mut sim, at, Operation::Abandon { id });
    assert_eq!(granted(&sim, reader), None);
    let later = [(); 2].map(|()| watch(&mut sim, at, Watch::EndLease { holder: 2 }));
    let first = granted(&sim, first).unwrap();
    assert_eq!(later.map(|look| first.is_unchanged_at(granted(&sim, look).unwrap())), [true, false]);
    assert!(granted(&sim, reader).is_some());
}
