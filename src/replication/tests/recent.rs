//! Watching a prefix: the watcher learns the latest state of every key.

use super::sim::{Sim, ms};
use super::{P, cluster};
use crate::Outcome;
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_state_machine::collection::{Action, When};
use roundtable_state_machine::logged::{Change, Kind};
use roundtable_state_machine::{
    Edits, KeyEvent, Operation, Part, Position, QueryResult, Verb, Watch, joined,
};

/// A request of a watcher, with an id above those of the simulation.
fn watch(sim: &mut Sim, at: NodeId, after: Option<Position>) -> u64 {
    let request = 1 << 32 | sim.outcomes.len() as u64;
    let (now, prefix) = (sim.now, b"a/".to_vec());
    sim.driver(at).wait(P, request, Watch::Prefix { prefix, after }, now);
    sim.settle(at);
    request
}

/// The position and the keys in an answer, each with whether it exists; `None`: list them.
/// Keys that changed, and whether each exists.
type Changed = Option<Vec<(Vec<u8>, bool)>>;

fn answer(sim: &Sim, request: u64) -> (Position, Changed) {
    let Some(Outcome::Answer { answer: QueryResult::Changes { position, changes }, .. }) =
        sim.outcomes.get(&request)
    else {
        panic!("{:?}", sim.outcomes.get(&request));
    };
    let keys = changes.as_ref().map(|changes| {
        changes.iter().map(|(key, entry)| (key.to_vec(), entry.is_some())).collect::<Vec<_>>()
    });
    (*position, keys)
}

fn propose(sim: &mut Sim, at: NodeId, operation: Operation) {
    sim.propose(at, P, operation);
    sim.run(ms(10));
}

#[test]
fn a_watcher_of_a_prefix_learns_each_change_after_its_position() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let leader = nodes[0];
    let first = watch(&mut sim, leader, None);
    sim.run(ms(300));
    let (begin, list) = answer(&sim, first);
    assert_eq!(list, None, "it must list what was there before");

    let waiting = watch(&mut sim, leader, Some(begin));
    sim.put(leader, P, b"b", b"other");
    sim.run(ms(10));
    assert!(!sim.outcomes.contains_key(&waiting));
    sim.put(leader, P, b"a/1", b"v");
    sim.run(ms(10));
    let (after, changes) = answer(&sim, waiting);
    assert_eq!(changes, Some(vec![(b"a/1".to_vec(), true)]));

    // What changes between two requests is not missed: also what expires.
    let put = |key: &[u8], ttl_ms| Operation::Put { key: key.to_vec(), value: Vec::new(), ttl_ms };
    propose(&mut sim, leader, put(b"a/2", None));
    propose(&mut sim, leader, put(b"a/3", Some(20)));
    propose(&mut sim, leader, Operation::Delete { key: b"a/1".to_vec() });
    // Nothing changes.
    propose(&mut sim, leader, Operation::Delete { key: b"a/9".to_vec() });
    sim.run(ms(500));
    let late = watch(&mut sim, leader, Some(after));
    sim.run(ms(300));
    let (after, changes) = answer(&sim, late);
    let keys = [(b"a/2", true), (b"a/1", false), (b"a/3", false)];
    assert_eq!(changes, Some(keys.map(|(key, exists)| (key.to_vec(), exists)).to_vec()));

    let cancelled = watch(&mut sim, leader, Some(after));
    sim.driver(leader).cancel(cancelled);
    sim.put(leader, P, b"a/1", b"v");
    sim.run(ms(10));
    assert!(!sim.outcomes.contains_key(&cancelled));
}

#[test]
#[ignore = "slow"]
fn changes_of_other_keys_never_make_a_watcher_list_again() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let leader = nodes[0];
    let first = watch(&mut sim, leader, None);
    sim.run(ms(300));
    // More than the record holds.
    let change_others = |sim: &mut Sim| {
        for number in 0..4200_u16 {
            sim.put(leader, P, &[b"b", &number.to_be_bytes()[..]].concat(), b"");
        }
        sim.run(ms(10));
    };
    let begin = answer(&sim, first).0;
    let quiet = watch(&mut sim, leader, Some(begin));
    change_others(&mut sim);
    let Some(QueryResult::Changes { position, changes }) = sim.driver(leader).end_wait(quiet) else {
        panic!()
    };
    assert_eq!(changes, Some(Vec::new()));
    let waiting = watch(&mut sim, leader, Some(position));
    change_others(&mut sim);
    sim.put(leader, P, b"a/1", b"v");
    sim.run(ms(10));
    assert_eq!(answer(&sim, waiting).1, Some(vec![(b"a/1".to_vec(), true)]));
}

/// The next events after a position.
fn events(sim: &mut Sim, at: NodeId, after: Option<Position>) -> (Position, Vec<(String, KeyEvent)>) {
    events_of(sim, at, Watch::AllEvents { after })
}

fn events_of(sim: &mut Sim, at: NodeId, watch: Watch) -> (Position, Vec<(String, KeyEvent)>) {
    let (request, now) = (1 << 32 | sim.outcomes.len() as u64, sim.now);
    sim.driver(at).wait(P, request, watch, now);
    sim.settle(at);
    sim.run(ms(300));
    match sim.outcomes.get(&request) {
        Some(Outcome::Answer { answer: QueryResult::Events { position, events }, .. }) => {
            let text = |key: &[u8]| String::from_utf8_lossy(key).into_owned();
            (*position, events.iter().map(|(key, event)| (text(&key.name), *event)).collect())
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn who_listens_is_told_each_change_and_what_it_was() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let leader = nodes[0];
    sim.put(leader, P, b"before", b"1");
    sim.run(ms(10));
    let (begin, none) = events(&mut sim, leader, None);
    assert_eq!(none, []);
    let put = |key: &[u8], ttl_ms| Operation::Put { key: key.to_vec(), value: b"1".to_vec(), ttl_ms };
    let key = || b"a".to_vec();
    for operation in [
        put(b"a", None),
        Operation::Increment { key: key(), by: 1 },
        Operation::Expire { key: key(), ttl_ms: Some(50_000) },
        Operation::Expire { key: key(), ttl_ms: None },
        Operation::Delete { key: key() },
        Operation::Delete { key: key() },
        put(b"brief", Some(20)),
    ] {
        propose(&mut sim, leader, operation);
    }
    sim.run(ms(500));
    let (after, seen) = events(&mut sim, leader, Some(begin));
    let set = KeyEvent::Set(Kind::String);
    let expected = [
        ("a", set),
        ("a", KeyEvent::Incremented),
        ("a", KeyEvent::Expire),
        ("a", KeyEvent::Persist),
        ("a", KeyEvent::Deleted),
        ("brief", set),
        ("brief", KeyEvent::Expired),
    ];
    assert_eq!(seen, expected.map(|(key, event)| (key.to_owned(), event)));
    // More than the leader remembers: it says so by an answer without events.
    for _ in 0..300 {
        sim.put(leader, P, &[b'k'; 4096], b"");
        sim.run(ms(1));
    }
    sim.run(ms(500));
    let (after, lost) = events(&mut sim, leader, Some(after));
    assert_eq!(lost, []);
    sim.put(leader, P, b"b", b"");
    sim.run(ms(10));
    assert_eq!(events(&mut sim, leader, Some(after)).1, [("b".to_owned(), set)]);
}

#[test]
fn an_edit_that_changes_only_the_time_to_live_has_that_event() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let (leader, now) = (nodes[0], sim.now);
    sim.driver(leader).raise_level(P, Level::TWO, now);
    sim.run(ms(300));
    let (mut position, _) = events(&mut sim, leader, None);
    let add = |members: &[String]| Edits::of(Kind::Set, Action::put(&joined(members)));
    let members: Vec<_> = (0..2000).map(|number| number.to_string()).collect();
    let add_field = |value: &str| {
        let when = When { exists: Some(false), higher: None };
        let elements = &joined([joined(["field", value])]);
        Edits::of(Kind::Hash, Action::Put { elements, when, counts_changes: false })
    };
    let (added, ttl_ms) = (KeyEvent::Edited(Kind::Set, Verb::Add), Some(60_000));
    for (key, edits, ttl_ms, expected) in [
        ("set", add(&members[..1]), ttl_ms, added),
        ("set", add(&members[..1]), ttl_ms, KeyEvent::Expire),
        ("set", add(&members[..2]), ttl_ms, added),
        // The set becomes a large collection.
        ("set", add(&members), ttl_ms, added),
        ("set", add(&members), ttl_ms, KeyEvent::Expire),
        ("set", add(&members[..1]), None, KeyEvent::Persist),
        ("hash", add_field("first"), ttl_ms, KeyEvent::Set(Kind::Hash)),
        ("hash", add_field("second"), ttl_ms, KeyEvent::Expire),
    ] {
        let changes = vec![(key.into(), Change::Edit { edits, sets_ttl: true, ttl_ms })];
        propose(&mut sim, leader, Operation::Transact { part: Part { conditions: Vec::new(), changes } });
        let seen;
        (position, seen) = events_of(&mut sim, leader, Watch::AllEvents { after: Some(position) });
        assert_eq!(seen, [(key.to_owned(), expected)]);
    }
}

#[test]
fn a_new_leader_tells_watchers_to_list_the_keys_again() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let first = watch(&mut sim, nodes[0], None);
    sim.run(ms(300));
    let (position, _) = answer(&sim, first);
    let waiting = watch(&mut sim, nodes[0], Some(position));
    sim.crash(nodes[0]);
    sim.run(ms(3000));
    let leader = sim.leader(P).unwrap();
    sim.put(leader, P, b"a/1", b"v");
    sim.run(ms(10));
    let again = watch(&mut sim, leader, Some(position));
    sim.run(ms(300));
    assert_eq!(answer(&sim, again).1, None);
    assert!(!sim.outcomes.contains_key(&waiting));
}

#[test]
fn more_changes_than_the_record_holds_end_it() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let first = watch(&mut sim, nodes[0], None);
    sim.run(ms(300));
    let (position, _) = answer(&sim, first);
    // Keys of 4 KiB: the record has space for 256 of them.
    for number in 0..300_u32 {
        let key = [&number.to_be_bytes()[..], &[b'k'; 4092]].concat();
        sim.put(nodes[0], P, &key, b"");
        sim.run(ms(1));
    }
    let late = watch(&mut sim, nodes[0], Some(position));
    sim.run(ms(300));
    assert_eq!(answer(&sim, late).1, None);
}
