//! Databases keep their keys apart, and a listing shows one moment.

use crate::logged::Change;
use crate::testing::Partition;
use crate::*;
use roundtable_core::id::PartitionId;

fn database(number: u8) -> Database {
    number.try_into().unwrap()
}

fn part(key: Key, ttl_ms: Option<u64>, token: Option<FencingToken>) -> Part {
    let value = key.database.to_string().into_bytes();
    Part { conditions: Vec::new(), changes: vec![(key, Change::Put { value, ttl_ms, token })] }
}

fn put(key: Key) -> Operation {
    Operation::Transact { part: part(key, None, None) }
}

/// A partition with the key `k` in these databases.
fn with(databases: &[u8]) -> Partition {
    let mut partition = Partition::ticking(StateMachine::at(Level::TWO));
    for number in databases {
        partition.run(put(database(*number).key("k")));
    }
    partition
}

fn used(state: &StateMachine) -> Vec<usize> {
    Database::all().filter(|it| state.find(&it.key("k")).is_some()).map(Database::index).collect()
}

#[test]
fn only_requests_of_level_two_reach_the_other_databases() {
    let mut partition = with(&[1, 15]);
    assert_eq!(put(database(1).key("k")).level(), Level::TWO);
    assert_eq!(put("k".into()).level(), Level::ONE);
    let scan = Query::Scan { prefix: Vec::new(), after: Vec::new(), limit: 9 };
    for query in [Query::Get { key: b"k".to_vec() }, scan, Query::Keys { from: 0, limit: 9, kind: None }] {
        assert_eq!(partition.state.query(&query), StateMachine::default().query(&query));
    }
    assert_eq!(
        partition.state.query(&Query::Contents),
        QueryResult::Contents { empty: false, import: None, keys: 0 }
    );
    partition.run(Operation::Delete { key: b"k".to_vec() });
    partition.run(Operation::Clear { key: b"k".to_vec() });
    assert_eq!(used(&partition.state), [1, 15]);
}

#[test]
fn a_key_needs_as_much_memory_in_any_database_until_it_is_flushed_or_expires() {
    let mut partition = with(&[0, 1, 2]);
    assert_eq!(partition.state.memory(), 3 * with(&[0]).state.memory());
    partition.run(Operation::Flush { key: b"k".to_vec(), database: Some(database(1)) });
    assert_eq!(used(&partition.state), [0, 2]);
    partition.run(Operation::Transact { part: part(database(2).key("k"), Some(1), None) });
    assert_eq!(partition.state.next_due(), Some(PartitionTime(partition.index + 1)));
    partition.run(put(database(3).key("k")));
    assert_eq!(used(&partition.state), [0, 3]);
    partition.run(Operation::Flush { key: b"k".to_vec(), database: None });
    assert_eq!((partition.state.memory(), partition.state.is_empty()), (0, true));
}

#[test]
fn snapshots_and_exports_hold_keys_tokens_and_locks_of_any_database() {
    let key = database(7).key("k");
    let id = TransactionId { expiry: PartitionTime(99), home: PartitionId(0), generation: 0, random: 1 };
    let fenced = || Operation::Transact { part: part(key.clone(), Some(99), Some(FencingToken(5))) };
    let flush = Operation::Flush { key: b"k".to_vec(), database: Some(key.database) };
    let prepare = Operation::Prepare { id, part: part(key.clone(), None, None) };
    for operations in
        [vec![put(key.clone()), flush.clone()], vec![fenced()], vec![fenced(), flush], vec![prepare]]
    {
        let mut partition = with(&[0]);
        for operation in operations {
            partition.run(operation);
        }
        let state = &partition.state;
        assert_eq!(&StateMachine::restore(&state.snapshot()).unwrap(), state);
        let export = StateMachine::restore(&state.export().next_piece(usize::MAX)).unwrap();
        assert_eq!(&export, state);
        let mut restored = with(&[]);
        restored.run(Operation::Import { backup: 1, number: 0, items: export.imports().collect() });
        assert_eq!(used(&restored.state), used(state));
        assert_eq!(
            (restored.state.fence(&key), restored.state.fence(&"k".into())),
            (state.fence(&key), None)
        );
        // The key of this name in the first database is neither locked nor fenced.
        assert!(matches!(
            partition.run(Operation::Delete { key: b"k".to_vec() }),
            Reply::Deleted { existed: true }
        ));
    }
}

#[test]
fn a_listing_has_the_names_of_its_moment_whatever_changes_between_its_pages() {
    let name = |prefix: &str, number: usize| format!("{prefix}{number:02000}").into_bytes();
    let mut partition = with(&[1]);
    for (prefix, number) in
        ["a", "b", "c"].into_iter().flat_map(|prefix| (0..1200).map(move |it| (prefix, it)))
    {
        partition.run(put(database(1).key(name(prefix, number))));
    }
    partition.run(Operation::Transact { part: part(database(1).key("b, but due"), Some(5), None) });
    let mut listing = partition.state.listing(database(1), b"b", PartitionTime(partition.index + 5));
    let (whole, mut names, mut pages) = (listing.bytes(), Vec::<KeyBytes>::new(), 0);
    assert!(whole < partition.state.bytes() / 2);
    loop {
        let after = names.last().cloned().unwrap_or_default();
        let (page, more) = listing.page(b"b", &after);
        // The answer may be lost.
        assert!(listing.page(b"b", &after) == (page.clone(), more));
        names.extend(page);
        pages += 1;
        partition.run(Operation::Flush { key: b"k".to_vec(), database: None });
        partition.run(put(database(1).key("b, but late")));
        if !more {
            break;
        }
    }
    assert!(names.into_iter().map(KeyBytes::into_vec).eq((0..1200).map(|number| name("b", number))));
    assert_eq!(pages, 3);
    assert!(listing.bytes() < whole / 3);
}
