//! Version floors, and restoring backups part by part.

use proptest::collection::vec;
use proptest::prelude::*;

use crate::testing::Partition;
use crate::*;
use roundtable_core::id::{FencingToken, SessionId};

impl Partition {
    fn put_text(&mut self, key: &str, value: &str) -> Version {
        match self.run(Operation::Put { key: key.into(), value: value.into(), ttl_ms: None }) {
            Reply::Written { version } => version,
            other => panic!("{other:?}"),
        }
    }

    /// Acquires a lock and releases it: the token of the grant.
    fn grant(&mut self) -> FencingToken {
        let claim = Claim { session: SessionId(1), number: self.index };
        let name = b"lock".to_vec();
        let (mode, lease_ms, wait, note) = (LockMode::Exclusive, 1000, false, Vec::new());
        let granted = self.run(Operation::Acquire { name: name.clone(), claim, mode, lease_ms, wait, note });
        self.run(Operation::Release { name, claim });
        match granted {
            Reply::Granted { token } => token,
            other => panic!("{other:?}"),
        }
    }

    fn raise(&mut self, above: u64) -> Version {
        match self.run(Operation::RaiseVersions { above: Version(above) }) {
            Reply::VersionsRaised { highest } => highest,
            other => panic!("{other:?}"),
        }
    }

    fn import(&mut self, backup: u128, number: u64, items: Vec<Imported>) -> Reply {
        self.run(Operation::Import { backup, number, items })
    }

    fn value(&self, key: &str) -> Option<Vec<u8>> {
        match self.state.query(&Query::Get { key: key.into() }) {
            QueryResult::Entry(entry) => entry.map(|entry| entry.value),
            other => panic!("{other:?}"),
        }
    }
}

fn key(key: &str, value: &str) -> Imported {
    Imported::Key { key: key.into(), value: value.into(), ttl_ms: None }
}

fn fenced(key: &str, token: FencingToken) -> Operation {
    Operation::PutFenced { key: key.into(), value: b"v".to_vec(), ttl_ms: None, token }
}

fn imported(backup: u128, next: u64, kept: u64) -> Reply {
    Reply::Imported { state: ImportState { backup, next, kept } }
}

#[test]
fn raised_versions_are_higher_and_never_lowered() {
    let mut partition = Partition::default();
    assert_eq!(partition.put_text("k", "1"), Version(1));
    assert_eq!(partition.raise(1000), Version(1000));
    assert!(partition.put_text("k", "2") > Version(1000));
    let before = partition.state.highest();
    partition.raise(0);
    partition.raise(1000);
    assert_eq!(partition.state.highest(), Version(before.0 + 2));
    // A state that lost its majority.
    let before = partition.state.highest();
    partition.state.raise_by(500).unwrap();
    assert!(partition.put_text("k", "3").0 > before.0 + 500);
}

#[test]
fn a_token_from_before_the_raise_is_refused_after_the_next_grant() {
    let mut partition = Partition::default();
    let old = partition.grant();
    assert!(matches!(partition.run(fenced("k", old)), Reply::Written { .. }));
    partition.raise(1_000_000);
    let new = partition.grant();
    assert!(new.0 > 1_000_000);
    assert!(matches!(partition.run(fenced("k", new)), Reply::Written { .. }));
    assert_eq!(partition.run(fenced("k", old)), Reply::Fenced { current: new });
}

#[test]
fn the_version_floor_is_bounded() {
    let too_high = Operation::RaiseVersions { above: Version(MAX_VERSION_FLOOR + 1) };
    assert_eq!(too_high.check(), Err(LimitError::VersionFloor));
    let mut partition = Partition::default();
    // An unchecked proposal.
    assert_eq!(partition.raise(u64::MAX), Version(MAX_VERSION_FLOOR + 1));
    assert_eq!(partition.state.raise_by(1), Err(LimitError::VersionFloor));
    assert_eq!(partition.state.raise_by(u64::MAX), Err(LimitError::VersionFloor));
    assert_eq!(partition.put_text("k", "v"), Version(MAX_VERSION_FLOOR + 2));
    assert_eq!(StateMachine::restore(&partition.state.snapshot()).unwrap(), partition.state);
}

#[test]
fn a_backup_is_restored_part_by_part_and_each_part_once() {
    let mut partition = Partition::default();
    assert_eq!(partition.import(7, 0, Vec::new()), imported(7, 1, 0));
    assert_eq!(partition.import(7, 1, vec![key("a", "1"), key("b", "1")]), imported(7, 2, 0));
    partition.put_text("a", "newer");
    partition.run(Operation::Delete { key: b"b".to_vec() });
    // The restore starts again, and a copy of a part arrives late.
    assert_eq!(partition.import(7, 0, Vec::new()), imported(7, 2, 0));
    assert_eq!(partition.import(7, 1, vec![key("a", "1"), key("b", "1")]), imported(7, 2, 0));
    assert_eq!(partition.value("a").unwrap(), b"newer");
    assert_eq!(partition.value("b"), None);
    // Too early.
    assert_eq!(partition.import(7, 3, vec![key("d", "1")]), imported(7, 2, 0));
    assert_eq!(partition.value("d"), None);
    // A key written in the meantime stays, and is counted.
    partition.put_text("c", "newer");
    assert_eq!(partition.import(7, 2, vec![key("c", "1"), key("d", "1")]), imported(7, 3, 1));
    assert_eq!(partition.value("c").unwrap(), b"newer");
    assert_eq!(partition.value("d").unwrap(), b"1");
    let answer = partition.state.query(&Query::Contents);
    let import = Some(ImportState { backup: 7, next: 3, kept: 1 });
    assert_eq!(answer, QueryResult::Contents { empty: false, import, keys: partition.state.len() as u64 });
}

#[test]
fn a_restore_starts_only_in_an_empty_partition() {
    let mut partition = Partition::default();
    let version = partition.put_text("k", "v");
    assert_eq!(partition.import(7, 0, Vec::new()), Reply::NotEmpty);
    partition.run(Operation::Delete { key: b"k".to_vec() });
    // A restore must start with part 0.
    assert_eq!(partition.import(7, 1, vec![key("a", "1")]), Reply::NotEmpty);
    assert_eq!(partition.import(7, 0, Vec::new()), imported(7, 1, 0));
    // Another backup may take over as long as nothing is restored.
    assert_eq!(partition.import(8, 0, Vec::new()), imported(8, 1, 0));
    assert_eq!(partition.import(8, 1, vec![key("a", "1")]), imported(8, 2, 0));
    assert_eq!(partition.import(7, 0, Vec::new()), Reply::NotEmpty);
    assert!(partition.state.version(b"a").unwrap() > version);
    // A fencing token counts as data.
    let mut partition = Partition::default();
    partition.run(fenced("k", FencingToken(3)));
    partition.run(Operation::Delete { key: b"k".to_vec() });
    assert_eq!(partition.import(7, 0, Vec::new()), Reply::NotEmpty);
}

#[test]
fn a_sealed_partition_refuses_a_backup() {
    let mut partition = Partition::default();
    assert_eq!(partition.import(7, 0, Vec::new()), imported(7, 1, 0));
    partition.run(Operation::Seal { into: SwarmId(2), attempt: 1, epoch: None });
    assert!(matches!(partition.import(7, 1, vec![key("a", "1")]), Reply::Sealed { .. }));
    assert!(partition.state.is_empty());
    partition.run(Operation::Unseal { attempt: 1 });
    assert_eq!(partition.import(7, 1, vec![key("a", "1")]), imported(7, 2, 0));
}

#[test]
fn a_backup_restores_the_tokens_of_deleted_keys() {
    let token = FencingToken;
    let fence = |key: &str, token| Imported::Fence { key: key.into(), token };
    let mut partition = Partition::default();
    assert_eq!(partition.import(7, 0, vec![Imported::Forgotten { token: token(20) }]), imported(7, 1, 0));
    let items = vec![key("a", "1"), key("b", "1"), fence("b", token(30)), fence("c", token(40))];
    assert_eq!(partition.import(7, 1, items), imported(7, 2, 0));
    assert_eq!(partition.run(fenced("a", token(19))), Reply::Fenced { current: token(20) });
    assert_eq!(partition.run(fenced("b", token(29))), Reply::Fenced { current: token(30) });
    assert_eq!(partition.run(fenced("c", token(39))), Reply::Fenced { current: token(40) });
    assert_eq!(partition.run(fenced("d", token(19))), Reply::TokenTooOld { oldest: token(20) });
    assert_eq!(partition.state.forgotten_token(), token(20));
    assert_eq!(StateMachine::restore(&partition.state.snapshot()).unwrap(), partition.state);
}

#[test]
fn a_part_beyond_its_limits_is_refused() {
    let of = |items: Vec<Imported>| Operation::Import { backup: 1, number: 1, items }.check();
    let long = "v".repeat(MAX_IMPORTED_BYTES);
    assert_eq!(of(vec![key("a", &long)]), Ok(()));
    assert_eq!(of(vec![key("a", &long), key("b", "")]), Err(LimitError::Imports));
    assert_eq!(of(vec![key("a", "1"); MAX_IMPORTED + 1]), Err(LimitError::Imports));
    assert_eq!(of(vec![key("", "1")]), Err(LimitError::EmptyKey));
    let at_once = Imported::Key { key: b"a".to_vec(), value: Vec::new(), ttl_ms: Some(0) };
    assert_eq!(of(vec![at_once]), Err(LimitError::ZeroTtl));
}

#[test]
fn a_backup_has_keys_with_their_remaining_ttl_and_fencing_tokens() {
    let mut partition = Partition { time: 1000, ..Partition::default() };
    partition.put_text("a", "1");
    partition.run(Operation::Put { key: b"b".to_vec(), value: b"2".to_vec(), ttl_ms: Some(500) });
    let token = partition.grant();
    partition.run(fenced("c", token));
    partition.run(Operation::Delete { key: b"c".to_vec() });
    partition.time = 1200;
    partition.run(Operation::Advance);
    let items: Vec<_> = partition.state.imports().collect();
    let b = Imported::Key { key: b"b".to_vec(), value: b"2".to_vec(), ttl_ms: Some(300) };
    assert_eq!(items, [key("a", "1"), b, Imported::Fence { key: "c".into(), token }]);
}

/// Events that affect a partition's versions.
#[derive(Debug, Clone)]
enum Step {
    Put,
    Grant,
    Raise(u64),
    Leap(u64),
    Snapshot,
    Nothing(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        Just(Step::Put),
        Just(Step::Grant),
        prop_oneof![0u64..100, any::<u64>()].prop_map(Step::Raise),
        prop_oneof![0u64..100, any::<u64>()].prop_map(Step::Leap),
        Just(Step::Snapshot),
        // The log also has entries that are not commands.
        (1u64..5).prop_map(Step::Nothing),
    ];
    vec(step, 0..60)
}

proptest! {
    /// Each version and each token is higher than all before, and `highest` returns an upper bound.
    #[test]
    fn versions_and_tokens_grow(steps in steps()) {
        let mut partition = Partition::default();
        let mut highest = Version(0);
        for step in steps {
            let given = match step {
                Step::Put => Some(partition.put_text("k", "v")),
                Step::Grant => Some(Version(partition.grant().0)),
                Step::Raise(above) => {
                    let raised = partition.raise(above);
                    prop_assert!(raised.0 >= above.min(MAX_VERSION_FLOOR));
                    prop_assert!(raised >= highest);
                    None
                }
                Step::Leap(leap) => {
                    let before = partition.state.clone();
                    if partition.state.raise_by(leap).is_err() {
                        prop_assert_eq!(&partition.state, &before);
                    }
                    None
                }
                Step::Snapshot => {
                    let restored = StateMachine::restore(&partition.state.snapshot()).unwrap();
                    prop_assert_eq!(&restored, &partition.state);
                    partition.state = restored;
                    None
                }
                Step::Nothing(entries) => {
                    partition.index += entries;
                    None
                }
            };
            if let Some(given) = given {
                prop_assert!(given > highest);
                highest = given;
            }
            prop_assert!(partition.state.highest() >= highest);
            highest = partition.state.highest();
        }
    }

    /// If parts arrive repeatedly, late or early, the partition holds the same as if each had arrived once and in
    /// order.
    #[test]
    fn parts_are_restored_once_and_in_order(arrivals in vec(0u64..6, 0..40)) {
        let part = |number: u64| vec![key(&format!("k{number}"), "v")];
        let mut partition = Partition::default();
        let mut next = 0;
        for number in arrivals {
            let reply = partition.import(9, number, part(number));
            if next == 0 && number > 0 {
                prop_assert_eq!(reply, Reply::NotEmpty);
                continue;
            }
            next += u64::from(number == next);
            prop_assert_eq!(reply, imported(9, next, 0));
        }
        let held: Vec<_> = std::mem::take(&mut partition.state).imports().collect();
        prop_assert_eq!(held, (0..next).flat_map(part).collect::<Vec<_>>());
    }
}
