use super::*;
use crate::testing::Partition;
use crate::{Command, Operation, Origin, Query, QueryResult, Reply, StateMachine};
use roundtable_core::id::SessionId;

const HOME: PartitionId = PartitionId(0);
const OTHER: PartitionId = PartitionId(1);
const SECOND: u64 = 1000;

impl Partition {
    fn step(&mut self, operation: Operation) -> Transacted {
        match self.run(operation) {
            Reply::Transaction(reply) => reply,
            other => panic!("{other:?}"),
        }
    }

    /// Prepares, and returns the lock.
    fn prepare(&mut self, id: TransactionId, part: &Part) -> Version {
        match self.step(Operation::Prepare { id, part: part.clone() }) {
            Transacted::Prepared { lock, .. } => lock,
            other => panic!("{other:?}"),
        }
    }

    fn commit(&mut self, id: TransactionId, part: &Part, lock: Version) -> Transacted {
        self.step(Operation::Commit { id, part: part.clone(), participants: vec![(OTHER, lock)] })
    }

    fn inquire(&mut self, id: TransactionId) -> Verdict {
        match self.step(Operation::Inquire { id, from: OTHER }) {
            Transacted::Decided(verdict) => verdict,
            other => panic!("{other:?}"),
        }
    }

    fn decide(&mut self, id: TransactionId, verdict: Verdict) {
        let decided = self.step(Operation::Decide { decisions: vec![Decision { id, verdict }] });
        assert_eq!(decided, Transacted::Done);
    }

    fn text(&self, key: &str) -> Option<String> {
        match self.state.query(&Query::Get { key: key.into() }) {
            QueryResult::Entry(entry) => entry.map(|entry| String::from_utf8(entry.value).unwrap()),
            other => panic!("{other:?}"),
        }
    }

    /// Whether a linearizable read of the key has to wait.
    fn is_unreadable(&self, key: &str) -> bool {
        self.state.read(&Query::Get { key: key.into() }, PartitionTime(self.time)).is_none()
    }
}

fn id(random: u64) -> TransactionId {
    TransactionId { expiry: PartitionTime(10 * SECOND), home: HOME, generation: 0, random }
}

fn put(key: &str, value: &str) -> (Key, Change) {
    (key.as_bytes().to_vec().into(), Change::Put { value: value.into(), ttl_ms: None, token: None })
}

fn plain_put(key: &str, value: &str) -> Operation {
    Operation::Put { key: key.into(), value: value.into(), ttl_ms: None }
}

fn changes(changes: impl IntoIterator<Item = (Key, Change)>) -> Part {
    Part { conditions: Vec::new(), changes: changes.into_iter().collect() }
}

fn requires(key: &str, condition: Condition) -> Part {
    Part { conditions: vec![(key.as_bytes().to_vec().into(), condition)], changes: Vec::new() }
}

#[test]
fn in_one_partition_all_changes_happen_or_none() {
    let mut partition = Partition::default();
    partition.run(plain_put("n", "5"));
    partition.run(plain_put("gone", "x"));
    let key = |key: &str| Key::from(key.as_bytes().to_vec());
    let part = Part {
        conditions: vec![(key("n"), Condition::Value(b"5".to_vec())), (key("new"), Condition::Absent)],
        changes: vec![
            (key("gone"), Change::Delete { token: None }),
            (key("n"), Change::Increment { by: 2 }),
            put("new", "1"),
        ],
    };
    assert_eq!(part.check(), Ok(()));
    let committed = partition.step(Operation::Transact { part: part.clone() });
    assert_eq!(committed, Transacted::Committed { results: vec![1, 7] });
    assert_eq!([partition.text("gone"), partition.text("n")], [None, Some("7".to_owned())]);
    let before = partition.state.version(b"n");
    let aborted = partition.step(Operation::Transact { part });
    assert_eq!(aborted, Transacted::Aborted(Abort::Condition { number: 0, found: before }));
    let bad = changes([put("a", "1"), (key("new2"), Change::Increment { by: 1 })]);
    partition.run(plain_put("new2", "text"));
    let aborted = partition.step(Operation::Transact { part: bad });
    assert_eq!(aborted, Transacted::Aborted(Abort::NotAnInteger { number: 1 }));
    assert_eq!(partition.text("a"), None);
}

#[test]
fn a_replaced_value_expires_when_the_old_one_would_have() {
    let mut partition = Partition::default();
    partition.run(Operation::Put { key: b"k".into(), value: b"old".into(), ttl_ms: Some(SECOND) });
    partition.time = SECOND - 1;
    let replace = |key: &str| (key.as_bytes().to_vec().into(), Change::Replace { value: b"new".into() });
    partition.step(Operation::Transact { part: changes([replace("k"), replace("other")]) });
    assert_eq!(
        [partition.text("k"), partition.text("other")],
        [Some("new".to_owned()), Some("new".to_owned())]
    );
    partition.time = SECOND;
    partition.run(Operation::Advance);
    assert_eq!([partition.text("k"), partition.text("other")], [None, Some("new".to_owned())]);
}

#[test]
fn a_key_that_is_changing_is_neither_read_nor_written() {
    let mut partition = Partition::default();
    partition.run(plain_put("a", "old"));
    partition.run(plain_put("b", "1"));
    let mut part = changes([put("a", "new")]);
    part.conditions.push((b"b".to_vec().into(), Condition::Exists));
    let lock = partition.prepare(id(1), &part);
    assert!(partition.is_unreadable("a") && !partition.is_unreadable("b"));
    assert_eq!(partition.run(plain_put("a", "other")), Reply::Locked);
    assert_eq!(partition.run(Operation::Delete { key: b"b".to_vec() }), Reply::Locked);
    // Another transaction may read what this one only reads.
    let reads = |key| Operation::Prepare { id: id(2), part: requires(key, Condition::Exists) };
    assert_eq!(partition.step(reads("a")), Transacted::Aborted(Abort::Locked));
    assert!(matches!(partition.step(reads("b")), Transacted::Prepared { .. }));
    partition.decide(id(1), Verdict::Commit { lock });
    assert_eq!(partition.text("a").as_deref(), Some("new"));
    assert!(!partition.is_unreadable("a"));
    assert_eq!(partition.run(plain_put("b", "2")), Reply::Locked);
    partition.decide(id(2), Verdict::Abort);
    assert!(matches!(partition.run(plain_put("b", "2")), Reply::Written { .. }));
}

#[test]
fn a_locked_write_is_not_remembered_and_an_answered_one_is() {
    let mut partition = Partition::default();
    let origin = |sequence| Some(Origin { session: SessionId(1), sequence, settled_below: 0 });
    let write = |state: &mut StateMachine, index, sequence| {
        let operation = Operation::Increment { key: b"n".to_vec(), by: 1 };
        state.apply(index, Command { time: PartitionTime(0), origin: origin(sequence), operation })
    };
    let first = write(&mut partition.state, 1, 0);
    partition.index = 1;
    partition.prepare(id(1), &changes([put("n", "7")]));
    assert_eq!(write(&mut partition.state, 3, 0), first);
    assert_eq!(write(&mut partition.state, 4, 1), Reply::Locked);
    partition.index = 4;
    partition.decide(id(1), Verdict::Abort);
    assert!(matches!(write(&mut partition.state, 6, 1), Reply::Incremented { value: 2, .. }));
}

#[test]
fn a_page_ends_before_a_key_that_is_changing() {
    let mut partition = Partition::default();
    for key in ["k1", "k2", "k4"] {
        partition.run(plain_put(key, ""));
    }
    let lock = partition.prepare(id(1), &changes([put("k3", "")]));
    let scan = |partition: &Partition, after: &str| {
        let query = Query::Scan { prefix: b"k".to_vec(), after: after.into(), limit: 10 };
        partition.state.read(&query, PartitionTime(0)).map(|answer| match answer {
            QueryResult::Page { entries, more } => (entries.len(), more),
            other => panic!("{other:?}"),
        })
    };
    assert_eq!(scan(&partition, ""), Some((2, true)));
    assert_eq!(scan(&partition, "k2"), None);
    assert_eq!(scan(&partition, "k3"), Some((1, false)));
    partition.decide(id(1), Verdict::Commit { lock });
    assert_eq!(scan(&partition, "k2"), Some((2, false)));
}

#[test]
fn a_late_copy_of_a_prepared_transaction_does_not_change_anything_again() {
    let mut partition = Partition::default();
    let part = changes([put("a", "1")]);
    let lock = partition.prepare(id(1), &part);
    partition.decide(id(1), Verdict::Commit { lock });
    partition.run(plain_put("a", "2"));
    assert!(partition.prepare(id(1), &part) > lock);
    partition.decide(id(1), Verdict::Commit { lock });
    assert_eq!(partition.text("a").as_deref(), Some("2"));
    assert!(!partition.is_unreadable("a"));
}

#[test]
fn a_home_answers_a_repeated_commit_from_memory_until_all_have_confirmed_and_it_expired() {
    let mut home = Partition::default();
    let key = Key::from(b"n".to_vec());
    let part = changes([(key, Change::Increment { by: 1 })]);
    let committed = Transacted::Committed { results: vec![1] };
    assert_eq!(home.commit(id(1), &part, Version(7)), committed);
    assert_eq!(home.commit(id(1), &part, Version(7)), committed);
    assert_eq!(home.text("n").as_deref(), Some("1"));
    // The other partition has not confirmed: the decision stays, however late it is.
    home.time = 100 * SECOND;
    assert_eq!(home.inquire(id(1)), Verdict::Commit { lock: Version(7) });
    home.step(Operation::Settle { confirmed: vec![(id(1), OTHER)] });
    assert_eq!(home.state.decisions.len(), 0);
    // Now nobody can know, and the home does not guess.
    assert_eq!(home.commit(id(1), &part, Version(7)), Transacted::Forgotten);
    assert_eq!(home.text("n").as_deref(), Some("1"));
    // In time, it is remembered although all have confirmed.
    let mut home = Partition::default();
    home.commit(id(1), &part, Version(7));
    home.step(Operation::Settle { confirmed: vec![(id(1), OTHER)] });
    assert_eq!(home.commit(id(1), &part, Version(7)), committed);
    assert_eq!(home.inquire(id(1)), Verdict::Commit { lock: Version(0) });
}

#[test]
fn what_a_home_refused_never_happens() {
    let mut home = Partition::default();
    let part = requires("a", Condition::Exists);
    let refused = Transacted::Aborted(Abort::Condition { number: 0, found: None });
    assert_eq!(home.commit(id(1), &part, Version(7)), refused);
    home.run(plain_put("a", ""));
    assert_eq!(home.commit(id(1), &part, Version(7)), refused);
    // Nor what another partition has asked about.
    assert_eq!(home.inquire(id(2)), Verdict::Abort);
    assert_eq!(home.commit(id(2), &part, Version(7)), Transacted::Aborted(Abort::TooLate));
    // Nor what comes too late.
    home.time = 11 * SECOND;
    assert_eq!(home.commit(id(3), &part, Version(7)), Transacted::Aborted(Abort::TooLate));
    // Nor what meets another transaction that holds the home's own key.
    let mut home = Partition::default();
    home.prepare(id(4), &changes([put("a", "")]));
    assert_eq!(home.commit(id(5), &part, Version(7)), Transacted::Aborted(Abort::Locked));
    home.decide(id(4), Verdict::Abort);
    assert_eq!(home.commit(id(5), &part, Version(7)), Transacted::Aborted(Abort::Locked));
}

/// The client read the clock of a home whose replicas then restarted, and forgot its idle time.
#[test]
fn a_home_does_not_call_aborted_what_it_can_still_commit() {
    let mut home = Partition::default();
    let part = changes([put("a", "1")]);
    let early = TransactionId { expiry: PartitionTime(620 * SECOND), ..id(1) };
    assert_eq!(home.commit(early, &part, Version(7)), Transacted::Forgotten);
    assert_eq!(home.inquire(early), Verdict::Later);
    home.time = 30 * SECOND;
    assert!(matches!(home.commit(early, &part, Version(7)), Transacted::Committed { .. }));
    assert_eq!(home.inquire(early), Verdict::Commit { lock: Version(7) });
}

#[test]
fn from_level_two_on_a_home_records_some_aborts_that_expire_far_ahead() {
    let mut home = Partition { state: StateMachine::at(Level::TWO), ..Partition::default() };
    let early = |random| TransactionId { expiry: PartitionTime(620 * SECOND), ..id(random) };
    assert!((0..1024).all(|random| home.inquire(early(random)) == Verdict::Abort));
    assert_eq!(home.inquire(early(1024)), Verdict::Later);
    home.time = 30 * SECOND;
    assert_eq!(
        home.commit(early(0), &changes([put("a", "1")]), Version(7)),
        Transacted::Aborted(Abort::TooLate)
    );
}

#[test]
fn only_a_part_that_adds_data_needs_memory() {
    let mut partition = Partition::default();
    partition.run(plain_put("a", "long"));
    let delete = changes([(b"a".to_vec().into(), Change::Delete { token: None })]);
    let parts = [
        (requires("a", Condition::Exists), false),
        (delete, false),
        (changes([put("a", "1")]), false),
        (changes([put("b", "1")]), true),
    ];
    for (part, needs) in parts {
        let prepare = Operation::Prepare { id: id(1), part: part.clone() };
        let commit = Operation::Commit { id: id(1), part, participants: vec![(OTHER, Version(7))] };
        assert_eq!([prepare, commit].map(|step| partition.state.needs_memory(&step)), [needs; 2]);
    }
}

#[test]
fn a_home_refuses_what_gives_way_unless_it_has_committed_it() {
    let mut home = Partition::default();
    let part = changes([put("a", "1")]);
    assert_eq!(home.step(Operation::Refuse { id: id(1) }), Transacted::Aborted(Abort::Locked));
    assert_eq!(home.commit(id(1), &part, Version(7)), Transacted::Aborted(Abort::Locked), "a late copy");
    assert_eq!(home.inquire(id(1)), Verdict::Abort);
    let committed = home.commit(id(2), &part, Version(7));
    assert!(matches!(committed, Transacted::Committed { .. }));
    assert_eq!(home.step(Operation::Refuse { id: id(2) }), committed, "the answer was lost");
}

#[test]
fn a_recovered_home_commits_nothing_that_it_may_have_committed_before() {
    let mut home = Partition::default();
    home.state.raise_by(1 << 40).unwrap();
    assert_eq!(home.inquire(id(1)), Verdict::Abort);
    let part = changes([put("a", "1")]);
    assert_eq!(home.commit(id(1), &part, Version(7)), Transacted::Forgotten);
    let QueryResult::HomeClock(clock) = home.state.query(&Query::HomeClock) else { panic!("no clock") };
    let new = TransactionId { generation: clock.generation, ..id(2) };
    assert!(matches!(home.commit(new, &part, Version(7)), Transacted::Committed { .. }));
}

#[test]
fn a_key_does_not_expire_while_it_is_locked() {
    let mut partition = Partition::default();
    let brief = |key: &str| Operation::Put { key: key.into(), value: b"".to_vec(), ttl_ms: Some(SECOND) };
    partition.run(brief("a"));
    partition.run(brief("b"));
    partition.prepare(id(1), &requires("a", Condition::Exists));
    partition.prepare(id(2), &requires("a", Condition::Exists));
    partition.time = 2 * SECOND;
    partition.run(Operation::Advance);
    assert_eq!([partition.text("a"), partition.text("b")], [Some(String::new()), None]);
    partition.decide(id(1), Verdict::Abort);
    partition.run(Operation::Advance);
    assert!(partition.text("a").is_some());
    partition.decide(id(2), Verdict::Abort);
    partition.run(Operation::Advance);
    assert_eq!(partition.text("a"), None);
}

#[test]
fn snapshots_have_locks_and_decisions() {
    let mut partition = Partition::default();
    partition.run(Operation::Put { key: b"a".to_vec(), value: b"old".to_vec(), ttl_ms: Some(SECOND) });
    let lock = partition.prepare(id(1), &changes([put("a", "new")]));
    partition.commit(id(2), &changes([put("b", "1")]), Version(7));
    partition.commit(id(3), &requires("none", Condition::Exists), Version(7));
    partition.time = 2 * SECOND;
    partition.run(Operation::Advance);
    let restored = StateMachine::restore(&partition.state.snapshot()).unwrap();
    assert_eq!(restored, partition.state);
    assert_eq!(restored.bytes(), partition.state.bytes());
    partition.state = restored;
    assert!(partition.is_unreadable("a"));
    partition.decide(id(1), Verdict::Commit { lock });
    assert_eq!(partition.text("a").as_deref(), Some("new"));
    assert_eq!(partition.inquire(id(2)), Verdict::Commit { lock: Version(7) });
    assert_eq!(partition.inquire(id(3)), Verdict::Abort);
}

#[test]
fn a_part_beyond_its_limits_is_refused() {
    assert_eq!(Part::default().check(), Err(LimitError::TransactionKeys));
    assert_eq!(changes([put("a", "1"), put("a", "2")]).check(), Err(LimitError::ChangedTwice));
    let many = (0..=MAX_TRANSACTION_KEYS).map(|number| put(&format!("{number:06}"), ""));
    assert_eq!(changes(many).check(), Err(LimitError::TransactionKeys));
    let value = "x".repeat(MAX_VALUE_BYTES);
    let large = changes((0..4).map(|number| put(&number.to_string(), &value)));
    assert!(matches!(large.check(), Err(LimitError::TooLarge { .. })));
}
