//! Collections within a partition: their two forms, snapshots, backups, and what older binaries see.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::logged::Change;
use crate::{
    Command, Imported, MAX_VALUE_BYTES, Operation, Origin, Part, PartitionTime, Query, QueryResult, Reply,
    StateMachine,
};
use roundtable_core::id::{SessionId, Version};
use roundtable_core::level::Level;

const KINDS: [Kind; 5] = [Kind::Hash, Kind::List, Kind::Set, Kind::SortedSet, Kind::Stream];

fn apply(state: &mut StateMachine, origin: Option<Origin>, operation: Operation) -> Reply {
    operation.check().unwrap();
    state.apply(state.applied + 1, Command { time: state.time, origin, operation })
}

fn edit(state: &mut StateMachine, key: &str, edits: Edits) -> Returned {
    match apply(state, None, Operation::Edit { key: key.into(), edits }) {
        Reply::Edited(edited) => edited.result.unwrap(),
        other => panic!("{other:?}"),
    }
}

/// Adds an element whose name has this number, and about so many bytes.
fn add(kind: Kind, number: u32, bytes: usize) -> Edits {
    let name = format!("{number:0bytes$}");
    match kind {
        Kind::Hash => Edits::of(kind, Action::put(&joined([joined([&name, "value"])]))),
        Kind::Set => Edits::of(kind, Action::put(&joined([name]))),
        Kind::SortedSet => {
            Edits::of(kind, Action::put(&joined([Score::of((number % 7).into()).with(name.as_bytes())])))
        }
        Kind::Stream => Edits::of(
            kind,
            Action::Append { id: NewId::From(5), fields: &joined(["f", &name]), creates: true },
        ),
        Kind::List | Kind::String => {
            Edits::of(kind, Action::Push { elements: &joined([name]), front: false, creates: true })
        }
    }
}

/// A collection of each kind under its name, with so many elements of so many bytes.
fn filled(count: u32, bytes: usize) -> StateMachine {
    let mut state = StateMachine::at(Level::TWO);
    for kind in KINDS {
        for number in 0..count {
            edit(&mut state, kind.name(), add(kind, number, bytes));
        }
    }
    state
}

fn get(state: &StateMachine, key: &str) -> QueryResult {
    state.query(&Query::Get { key: key.into() })
}

#[test]
#[ignore = "slow"]
fn no_action_can_tell_a_large_collection_from_a_flat_one() {
    let mut rng = StdRng::seed_from_u64(1);
    for kind in KINDS {
        let (mut state, mut flat) = (StateMachine::at(Level::TWO), Vec::new());
        for step in 0..1500 {
            let (number, reverse) = (rng.random_range(0..400), rng.random());
            let edits = match rng.random_range(0..if step < 1000 { 30 } else { 6 }) {
                0 => Edits::of(kind, Action::Take { reverse, count: 2 }),
                1 => Edits::of(kind, Action::TakeRandom { seed: number.into(), count: 2 }),
                2 => {
                    Edits::of(kind, Action::Remove { span: Span::Ranks(3, 9), limit: u64::from(number % 8) })
                }
                3 => Edits::of(kind, Action::Rank { name: format!("{number:030}").as_bytes(), reverse }),
                4 => Edits::of(kind, Action::Delete(&joined([format!("{number:030}")]))),
                _ => add(kind, number, 30),
            };
            let mut plain = Collection::from_flat(kind, &flat);
            let expected = plain.run_all(&edits, MAX_RESULT_BYTES).result.unwrap();
            flat = plain.flat();
            assert_eq!(edit(&mut state, "k", edits), expected, "{kind:?}, step {step}");
        }
    }
}

#[test]
fn a_replica_from_a_snapshot_does_the_same_with_names_that_are_in_no_order_or_there_twice() {
    let mut state = filled(1000, 10);
    let twice = joined((0..1000).flat_map(|number| [format!("{:010}", number % 500), number.to_string()]));
    let change = Change::PutKind { kind: Kind::Hash, value: twice, ttl_ms: None, token: None };
    let part = Part { conditions: Vec::new(), changes: vec![("hash".into(), change)] };
    apply(&mut state, None, Operation::Transact { part });
    let mut restored = StateMachine::restore(&state.snapshot()).unwrap();
    for name in (0..1000).step_by(37).map(|number| format!("{number:010}")) {
        let span = Span::Between { from: name.as_bytes(), until: None, by_name: true };
        for replica in [&mut state, &mut restored] {
            edit(replica, "zset", Edits::of(Kind::SortedSet, Action::Remove { span, limit: 3 }));
            edit(replica, "hash", Edits::of(Kind::Hash, Action::Delete(&joined([&name]))));
        }
    }
    assert!(state.snapshot() == restored.snapshot());
}

#[test]
fn snapshots_and_backups_hold_collections_of_any_size() {
    for (count, bytes) in [(3, 5), (300, 20), (150, 10_000)] {
        let mut state = filled(count, bytes);
        let (before, mut frozen) = (state.clone(), state.freeze());
        edit(&mut state, "list", Edits::of(Kind::List, Action::Take { reverse: false, count: 2 }));
        assert_eq!(StateMachine::restore(&frozen.next_piece(usize::MAX)).unwrap(), before);

        let mut restored = StateMachine::at(Level::TWO);
        for (number, item) in (0..).zip(before.imports()) {
            let is_piece = matches!(item, Imported::Piece { .. });
            let keys = restored.len();
            apply(&mut restored, None, Operation::Import { backup: 1, number, items: vec![item] });
            assert_eq!(
                restored.len(),
                keys + usize::from(!is_piece),
                "no client sees a part of a collection"
            );
            if number == 3 {
                restored = StateMachine::restore(&restored.snapshot()).unwrap();
            }
        }
        assert!(restored.imports().eq(before.imports()));
    }
}

#[test]
fn a_pop_that_is_sent_again_takes_one_element_and_returns_it_again() {
    let mut state = filled(3, 1);
    let origin = Some(Origin { session: SessionId(1), sequence: 0, settled_below: 0 });
    let edits = Edits::of(Kind::List, Action::Take { reverse: false, count: 1 });
    let pop = Operation::Edit { key: "list".into(), edits };
    let first = apply(&mut state, origin, pop.clone());
    let mut state = StateMachine::restore(&state.snapshot()).unwrap();
    assert_eq!(apply(&mut state, origin, pop.clone()), first);
    assert_eq!(edit(&mut state, "list", Edits::of(Kind::List, Action::ALL)).strings, joined(["1", "2"]));
    let push = Operation::Edit { key: "list".into(), edits: add(Kind::List, 0, 1) };
    assert!(state.needs_memory(&push) && !state.needs_memory(&pop));
}

#[test]
fn a_large_collection_expires_and_its_memory_is_counted_until_then() {
    let mut state = filled(200, 100);
    assert!(state.memory() > 5 * 200 * 100);
    for kind in KINDS {
        apply(&mut state, None, Operation::Expire { key: kind.name().into(), ttl_ms: Some(10) });
        edit(&mut state, kind.name(), add(kind, 777, 100));
        assert_eq!(edit(&mut state, kind.name(), Edits::of(kind, Action::COUNT)).number, Some(201));
    }
    state.time = PartitionTime(10);
    apply(&mut state, None, Operation::Advance);
    assert_eq!((state.len(), state.memory()), (0, 0));
}

#[test]
fn binaries_of_level_1_read_change_and_back_up_a_hash_until_it_has_more_than_a_megabyte() {
    let mut state = StateMachine::at(Level::TWO);
    for number in 0..100_u32 {
        let origin = Some(Origin { session: SessionId(1), sequence: number.into(), settled_below: 0 });
        apply(
            &mut state,
            origin,
            Operation::Edit { key: "h".into(), edits: add(Kind::Hash, number, 10_000) },
        );
    }
    let splice = Change::Splice { at: 5, removed: 1, inserted: b"x".to_vec() };
    let part = Part { conditions: Vec::new(), changes: vec![("h".into(), splice)] };
    apply(&mut state, None, Operation::Transact { part });
    let QueryResult::Entry(Some(entry)) = get(&state, "h") else { panic!("absent") };
    assert!(
        entry.value.len() <= MAX_VALUE_BYTES
            && entry.value[5] == b'x'
            && strings(&entry.value).count() == 200
    );
    let export = StateMachine::restore(&state.export().next_piece(usize::MAX)).unwrap();
    assert_eq!((export.level(), get(&export, "h")), (Level::TWO, get(&state, "h")));

    for number in 100..110 {
        edit(&mut state, "h", add(Kind::Hash, number, 10_000));
    }
    assert!(get(&state, "h").unreadable().is_some_and(|why| why.contains("hash of more than 1 MiB")));
    let QueryResult::Entry(Some(entry)) = get(&state, "h") else { panic!("absent") };
    assert!(matches!(
        AnyEntry::from(entry),
        AnyEntry { kind: Kind::Hash, length: Some(110), version: Version(111), .. }
    ));
}

#[test]
fn a_scan_returns_all_that_stays_whatever_else_changes() {
    for kind in [Kind::Hash, Kind::Set, Kind::SortedSet] {
        let (mut state, mut seen, mut cursor) = (filled(400, 20), Vec::new(), Some(0));
        for round in 1000.. {
            let Some(from) = cursor else { break };
            let page =
                edit(&mut state, kind.name(), Edits::of(kind, Action::Scan { cursor: from, count: 10 }));
            assert!(strings(&page.strings).count() <= 11);
            seen.extend(page.strings);
            cursor = page.number.map(i64::unsigned_abs);
            edit(&mut state, kind.name(), add(kind, round, 20));
        }
        let seen = String::from_utf8_lossy(&seen);
        assert!((0..400).all(|number| seen.contains(&format!("{number:020}"))), "{kind:?}");
    }
}

#[test]
fn no_bytes_make_a_partition_panic_or_its_snapshot_unreadable() {
    let mut rng = StdRng::seed_from_u64(2);
    let mut state = filled(200, 30);
    for _ in 0..20_000 {
        let kind = KINDS[rng.random_range(0..5)];
        let count = if rng.random_ratio(1, 200) { 6000 } else { rng.random_range(0..24) };
        let noise: Vec<u8> = (0..count).map(|_| rng.random_range(0..12)).collect();
        let change = if rng.random_ratio(1, 100) {
            Change::PutKind { kind, value: noise, ttl_ms: None, token: None }
        } else {
            let bytes = [&[kind as u8, rng.random_range(0..23)], &noise[..]].concat();
            let edits = roundtable_core::codec::decode(&roundtable_core::codec::encode(&bytes)).unwrap();
            Change::Edit { edits, sets_ttl: false, ttl_ms: None }
        };
        let part = Part { conditions: Vec::new(), changes: vec![(kind.name().into(), change)] };
        let operation = Operation::Transact { part };
        state.apply(state.applied + 1, Command { time: state.time, origin: None, operation });
    }
    assert_eq!(StateMachine::restore(&state.snapshot()).unwrap().snapshot(), state.snapshot());
}
