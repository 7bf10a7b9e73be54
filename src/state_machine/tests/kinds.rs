//! The kind of a value stays with it, whatever happens to its key.

use crate::testing::Partition;
use crate::transaction::{Abort, Change, Condition, Part, Transacted};
use crate::*;

const HASH: &[u8] = b"\x05field\x05value";

impl Partition {
    fn transact(&mut self, conditions: &[(&str, Condition)], key: &str, change: Change) -> Transacted {
        let conditions =
            conditions.iter().map(|(key, condition)| (key.as_bytes().to_vec().into(), condition.clone()));
        let part = Part {
            conditions: conditions.collect(),
            changes: vec![(key.as_bytes().to_vec().into(), change)],
        };
        match self.run(Operation::Transact { part }) {
            Reply::Transaction(reply) => reply,
            other => panic!("{other:?}"),
        }
    }

    fn with_hash(ttl_ms: Option<u64>) -> Self {
        let mut partition = Self::ticking(StateMachine::default());
        let put = Change::PutKind { kind: logged::Kind::Hash, value: HASH.to_vec(), ttl_ms, token: None };
        assert_eq!(partition.transact(&[], "h", put), Transacted::Committed { results: vec![] });
        partition
    }

    fn entry(&self, key: &str) -> Entry {
        match self.state.query(&Query::Get { key: key.into() }) {
            QueryResult::Entry(Some(entry)) => entry,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_hash_stays_one_in_snapshots_and_backups() {
    let mut partition = Partition::with_hash(Some(500));
    partition.run(Operation::Put { key: b"s".to_vec(), value: HASH.to_vec(), ttl_ms: None });
    let restored = StateMachine::restore(&partition.state.snapshot()).unwrap();
    assert!(restored == partition.state);
    let mut new = Partition::ticking(StateMachine::default());
    let items: Vec<_> = partition.state.imports().collect();
    assert!(items.iter().all(Imported::has_value));
    new.run(Operation::Import { backup: 1, number: 0, items });
    for (key, kind) in [("h", Kind::Hash), ("s", Kind::String)] {
        assert_eq!((new.entry(key).kind, new.entry(key).value), (kind, HASH.to_vec()));
    }
    // Versions that know only strings refuse the snapshot, until none of it is anything else.
    assert_eq!(partition.state.snapshot()[0], 6);
    partition.run(Operation::Delete { key: b"h".to_vec() });
    assert_eq!(partition.state.snapshot()[0], 3);
}

#[test]
fn a_part_of_a_value_is_replaced_and_the_rest_stays() {
    let mut partition = Partition::with_hash(Some(500));
    let splice = |at, removed, inserted: &[u8]| Change::Splice { at, removed, inserted: inserted.to_vec() };
    let committed = Transacted::Committed { results: vec![] };
    assert_eq!(partition.transact(&[], "h", splice(6, 6, b"\x01x")), committed);
    let entry = partition.entry("h");
    assert_eq!((&entry.value[..], entry.kind), (&b"\x05field\x01x"[..], Kind::Hash));
    assert!(entry.ttl_ms.is_some());
    let unfit = Transacted::Aborted(Abort::Unfit { number: 0 });
    assert_eq!(partition.transact(&[], "h", splice(6, 3, b"")), unfit);
    assert_eq!(partition.transact(&[], "absent", splice(0, 1, b"")), unfit);
    assert_eq!(partition.transact(&[], "absent", splice(0, 0, b"new")), unfit);
    assert_eq!(partition.transact(&[], "h", splice(0, 0, &vec![0; MAX_VALUE_BYTES])), unfit);
    assert_eq!(partition.transact(&[], "h", splice(0, 8, b"")), committed);
    assert_eq!(partition.entry("h").value, b"");
}

#[test]
fn a_time_to_live_changes_without_the_value() {
    let mut partition = Partition::with_hash(Some(500));
    for (ttl_ms, event) in [(None, KeyEvent::Persist), (Some(900), KeyEvent::Expire)] {
        let change = Change::Expire { ttl_ms };
        let changes = vec![(b"h".to_vec().into(), change.clone())];
        let operation = Operation::Transact { part: Part { conditions: vec![], changes } };
        assert_eq!(partition.state.changed_by(&operation), [("h".into(), Some(event))]);
        let committed = Transacted::Committed { results: vec![] };
        assert_eq!(partition.transact(&[], "h", change), committed);
        let entry = partition.entry("h");
        assert_eq!((&entry.value[..], entry.kind, entry.ttl_ms), (HASH, Kind::Hash, ttl_ms));
    }
    let unfit = Transacted::Aborted(Abort::Unfit { number: 0 });
    assert_eq!(partition.transact(&[], "absent", Change::Expire { ttl_ms: None }), unfit);
}

#[test]
fn a_hash_is_no_string() {
    let mut partition = Partition::with_hash(None);
    let number =
        Change::PutKind { kind: logged::Kind::Hash, value: b"1".to_vec(), ttl_ms: None, token: None };
    partition.transact(&[], "n", number);
    assert_eq!(partition.run(Operation::Increment { key: b"n".to_vec(), by: 1 }), Reply::NotAnInteger);
    let refused = partition.transact(&[], "n", Change::Increment { by: 1 });
    assert_eq!(refused, Transacted::Aborted(Abort::NotAnInteger { number: 0 }));
    let same = [("h", Condition::Value(HASH.to_vec()))];
    let refused = partition.transact(&same, "other", Change::Delete { token: None });
    assert!(matches!(refused, Transacted::Aborted(Abort::Condition { number: 0, .. })));
    // Its time to live changes, it stays a hash.
    partition.run(Operation::Expire { key: b"h".to_vec(), ttl_ms: Some(900) });
    assert_eq!(partition.entry("h").kind, Kind::Hash);
    let keys = |kind| match partition.state.query(&Query::Keys { from: 0, limit: 10, kind }) {
        QueryResult::Keys { keys, .. } => keys.len(),
        other => panic!("{other:?}"),
    };
    assert_eq!((keys(None), keys(Some(logged::Kind::Hash)), keys(Some(logged::Kind::String))), (2, 2, 0));
    // A plain write replaces it by a string.
    let expected = partition.entry("h").version;
    partition.run(Operation::CompareAndReplace { key: b"h".to_vec(), expected, value: b"v".to_vec() });
    assert_eq!(partition.entry("h").kind, Kind::String);
}
