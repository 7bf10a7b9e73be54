//! Large entries leave a node time for other work.

use std::cell::RefCell;

use super::*;
use crate::SliceConfig;
use roundtable_core::level::Level;
use roundtable_state_machine::collection::Action;
use roundtable_state_machine::logged::{Change, Kind};
use roundtable_state_machine::{
    Decision, Edits, Part, PartitionTime, Reply, Transacted, TransactionId, Verdict, Watch, joined,
};

const OTHER: PartitionId = PartitionId(1);

thread_local! {
    /// What runs in the background when the test says so.
    static BACKGROUND: RefCell<Vec<Box<dyn FnOnce() + Send>>> = RefCell::default();
}

/// Two partitions of level 3. On the node with this number, a few keys fill a slice.
fn sliced_cluster(sliced: usize) -> (Sim, Vec<NodeId>) {
    let (mut sim, nodes) = cluster(1, 2, 3);
    let now = sim.now;
    for partition in [P, OTHER] {
        sim.driver(nodes[0]).raise_level(partition, Level::THREE, now);
    }
    sim.driver(nodes[sliced]).set_slice_config(SliceConfig {
        slice_us: 10,
        spawn: |work| BACKGROUND.with_borrow_mut(|all| all.push(work)),
    });
    sim.settle(nodes[0]);
    sim.run(ms(100));
    (sim, nodes)
}

fn run_background(sim: &mut Sim, expected: usize) {
    let all = BACKGROUND.take();
    assert_eq!(all.len(), expected);
    for work in all {
        work();
    }
    sim.run(ms(100));
}

fn puts(ttl_ms: Option<u64>) -> Part {
    let put = |number: u8| ([number].into(), Change::Put { value: Vec::new(), ttl_ms, token: None });
    Part { conditions: Vec::new(), changes: (0..100).map(put).collect() }
}

fn many_members() -> Edits {
    Edits::of(Kind::Set, Action::put(&joined((0..50_u8).map(|member| [member]))))
}

fn keys(sim: &mut Sim, node: NodeId, partition: PartitionId) -> usize {
    sim.driver(node).state(partition).unwrap().len()
}

fn assert_equal(sim: &mut Sim, nodes: &[NodeId]) {
    let snapshots: BTreeSet<_> =
        nodes.iter().map(|node| sim.driver(*node).state(P).unwrap().snapshot()).collect();
    assert_eq!(snapshots.len(), 1);
}

#[test]
fn reads_and_other_partitions_go_on_during_long_computations() {
    let (mut sim, nodes) = sliced_cluster(0);
    let (leader, now, tried) = (nodes[0], sim.now, 1 << 32);
    let query =
        Query::Try { key: "set".into(), version: None, before: Edits::default(), each: vec![many_members()] };
    sim.driver(leader).read(P, tried, query, now);
    sim.settle(leader);
    sim.run(ms(10));
    let edit = sim.propose(leader, P, Operation::Edit { key: "set".into(), edits: many_members() });
    let later = sim.propose(leader, P, Operation::Delete { key: "set".into() });
    sim.run(ms(10));
    let (read, other) = (sim.get(leader, P, b"key"), sim.put(leader, OTHER, b"key", b"value"));
    sim.run(ms(3000));
    let answered = [tried, edit, later, read, other].map(|request| sim.outcomes.contains_key(&request));
    assert_eq!(answered, [false, false, false, true, true]);
    run_background(&mut sim, 2);
    let Outcome::Reply(Reply::Edited(edited)) = sim.outcomes[&edit].clone() else { panic!("not edited") };
    assert_eq!(
        sim.outcomes[&tried],
        Outcome::Answer { answer: QueryResult::Tried(vec![edited]), stale: false }
    );
    assert_eq!(sim.outcomes[&later], Outcome::Reply(Reply::Deleted { existed: true }));
    assert_equal(&mut sim, &nodes);
}

#[test]
fn the_lease_is_renewed_while_an_entry_waits() {
    let (mut sim, nodes) = sliced_cluster(0);
    sim.propose(nodes[0], P, Operation::Edit { key: "set".into(), edits: many_members() });
    for _ in 0..5 {
        sim.run(ms(200));
        let read = sim.get(nodes[0], P, b"key");
        sim.run(ms(20));
        assert!(matches!(sim.outcomes.get(&read), Some(Outcome::Answer { .. })));
    }
    run_background(&mut sim, 1);
}

#[test]
fn later_writes_do_not_force_a_long_computation_onto_the_task() {
    let (mut sim, nodes) = sliced_cluster(0);
    let edit = sim.propose(nodes[0], P, Operation::Edit { key: "set".into(), edits: many_members() });
    for _ in 0..40 {
        sim.propose(nodes[0], P, Operation::Put { key: vec![1], value: vec![0; 1_000_000], ttl_ms: None });
        sim.run(ms(50));
    }
    assert!(!sim.outcomes.contains_key(&edit));
    run_background(&mut sim, 1);
}

#[test]
fn small_entries_that_have_waited_share_slices() {
    let (mut sim, nodes) = sliced_cluster(0);
    sim.propose(nodes[0], P, Operation::Edit { key: "set".into(), edits: many_members() });
    for number in 0..100 {
        sim.put(nodes[0], P, &[number], b"value");
    }
    sim.run(ms(100));
    BACKGROUND.take().into_iter().for_each(|work| work());
    let mut before = 0;
    sim.run_while(ms(1000), |sim| {
        let now = keys(sim, nodes[0], P);
        assert!(now - std::mem::replace(&mut before, now) <= 20);
        now < 101
    });
}

#[test]
fn a_snapshot_replaces_the_entries_that_wait() {
    let (mut sim, nodes) = sliced_cluster(2);
    sim.propose(nodes[0], P, Operation::Edit { key: "set".into(), edits: many_members() });
    sim.run(ms(100));
    sim.link(nodes[0], nodes[2], false, (0, 0));
    sim.run(ms(5000));
    sim.propose(nodes[0], P, Operation::Delete { key: "set".into() });
    for number in 0..20 {
        sim.put(nodes[0], P, b"key", &[number; 4000]);
        sim.run(ms(5));
    }
    sim.link(nodes[0], nodes[2], true, (0, 0));
    sim.run_while(ms(5000), |sim| keys(sim, nodes[2], P) == 0);
    run_background(&mut sim, 1);
    assert_equal(&mut sim, &nodes);
}

#[test]
fn partitions_take_turns_at_expiring_many_keys_and_watchers_learn_of_it() {
    let (mut sim, nodes) = sliced_cluster(0);
    let node = nodes[0];
    for partition in [P, OTHER] {
        sim.propose(node, partition, Operation::Transact { part: puts(Some(1000)) });
    }
    sim.run(ms(10));
    let watch = |sim: &mut Sim, request, watch| {
        let now = sim.now;
        sim.driver(node).wait(P, request, watch, now);
        sim.settle(node);
        sim.run(ms(10));
    };
    watch(&mut sim, 900, Watch::Prefix { prefix: vec![0], after: None });
    let Outcome::Answer { answer: QueryResult::Changes { position, .. }, .. } = sim.outcomes[&900] else {
        panic!("no position")
    };
    watch(&mut sim, 901, Watch::Prefix { prefix: vec![0], after: Some(position) });
    let seen = sim.driver(node).state(P).unwrap().version(&[0]);
    watch(&mut sim, 902, Watch::Key { key: vec![0], seen });
    let mut before = 200;
    sim.run_while(ms(2000), |sim| {
        let [one, other] = [P, OTHER].map(|partition| keys(sim, node, partition));
        // The first partition may be some slices ahead, but doesn't finish before the other begins.
        assert!(before - one - other <= 10 && one.abs_diff(other) <= 25, "{before}, then {one} and {other}");
        before = one + other;
        before > 0
    });
    assert!(matches!(
        sim.outcomes[&901],
        Outcome::Answer { answer: QueryResult::Changes { changes: None, .. }, .. }
    ));
    assert!(matches!(sim.outcomes[&902], Outcome::Answer { answer: QueryResult::Entry(None), .. }));
}

#[test]
fn writes_get_between_the_pieces_of_a_transaction_and_the_next_leader_finishes_it() {
    let (mut sim, nodes) = sliced_cluster(0);
    let (id, mut after) =
        (TransactionId { expiry: PartitionTime(60_000), home: P, generation: 0, random: 1 }, None);
    let write = |sim: &mut Sim, operation| {
        let request = sim.propose(nodes[0], P, operation);
        sim.run_while(ms(100), |sim| !sim.outcomes.contains_key(&request));
        sim.outcomes[&request].clone()
    };
    for part in puts(None).into_pieces(50) {
        match write(&mut sim, Operation::Stage { id, after, part }) {
            Outcome::Reply(Reply::Transaction(Transacted::Prepared { lock, .. })) => after = Some(lock),
            other => panic!("{other:?}"),
        }
    }
    let own = Decision { id, verdict: Verdict::Commit { lock: after.unwrap() } };
    write(&mut sim, Operation::CommitStaged { own, participants: Vec::new() });
    write(&mut sim, Operation::Increment { key: "other".into(), by: 1 });
    assert_eq!(write(&mut sim, Operation::Delete { key: vec![99] }), Outcome::Reply(Reply::Locked));
    sim.crash(nodes[0]);
    sim.run_while(ms(10_000), |sim| nodes[1..].iter().any(|node| keys(sim, *node, P) < 101));
    assert_equal(&mut sim, &nodes[1..]);
}
