//! What a leader tells a listing of one moment, and how it holds writers back for one.

use super::P;
use super::leases::{led, write};
use super::sim::{Sim, ms};
use crate::Outcome;
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_state_machine::logged::Change;
use roundtable_state_machine::{
    Abort, Activity, Bookmark, ChangesPage, ChangesQuery, Database, Key, MAX_RECORDED_KEYS, Operation, Part,
    PartitionTime, PrefixLease, Query, QueryResult, Reply, Selection, Transacted, TransactionId,
};

/// A listing of the prefix `a/` in all databases.
struct Reader {
    sim: Sim,
    leader: NodeId,
    selection: Selection,
    after: Option<Bookmark>,
}

impl Reader {
    fn new() -> Self {
        let (mut sim, leader) = led();
        let now = sim.now;
        sim.driver(leader).raise_level(P, Level::LATEST, now);
        sim.settle(leader);
        sim.run(ms(10));
        let selection = Selection { database: None, prefix: b"a/".to_vec(), last: None };
        let mut reader = Self { sim, leader, selection, after: None };
        assert_eq!(reader.round(None), (Activity::Unknown, Vec::new()));
        reader
    }

    fn ask(&mut self, lease_ms: Option<u32>) -> u64 {
        let (request, now) = (1 << 41 | self.sim.now.as_micros(), self.sim.now);
        let lease = lease_ms.map(|duration_ms| PrefixLease { reader: 1, duration_ms });
        let query = ChangesQuery {
            selection: self.selection.clone(),
            after: self.after.clone(),
            with_values: true,
            lease,
        };
        self.sim.driver(self.leader).read(P, request, Query::Changed(query.into()), now);
        self.sim.settle(self.leader);
        self.sim.run(ms(10));
        request
    }

    fn page(&mut self, request: u64) -> Option<ChangesPage> {
        let outcome = self.sim.outcomes.remove(&request)?;
        let Outcome::Answer { answer: QueryResult::Changed(page), .. } = outcome else {
            panic!("{outcome:?}")
        };
        self.after = Some(page.bookmark.clone());
        Some(*page)
    }

    /// The keys that have changed, each with whether it exists.
    fn round(&mut self, lease_ms: Option<u32>) -> (Activity, Vec<(Key, bool)>) {
        let request = self.ask(lease_ms);
        let page = self.page(request).unwrap();
        (page.activity, page.changes.into_iter().map(|(key, entry)| (key, entry.is_some())).collect())
    }

    fn write(&mut self, operation: Operation) -> u64 {
        write(&mut self.sim, self.leader, operation)
    }

    fn put(&mut self, key: &str) -> u64 {
        self.write(Operation::Put { key: key.into(), value: Vec::new(), ttl_ms: None })
    }

    fn is_done(&self, request: u64) -> bool {
        self.sim.outcomes.contains_key(&request)
    }

    /// Whether a transaction can lock this key.
    fn prepare(&mut self, random: u64, key: &str) -> bool {
        let request = self.write(Operation::Prepare { id: id(random), part: part([key.into()], 0) });
        match &self.sim.outcomes[&request] {
            Outcome::Reply(Reply::Transaction(Transacted::Prepared { .. })) => true,
            Outcome::Reply(Reply::Transaction(Transacted::Aborted(Abort::Locked))) => false,
            other => panic!("{other:?}"),
        }
    }
}

fn id(random: u64) -> TransactionId {
    TransactionId { expiry: PartitionTime(10_000), home: P, generation: 0, random }
}

fn part(keys: impl IntoIterator<Item = Key>, bytes: usize) -> Part {
    let put = |key| (key, Change::Put { value: vec![0; bytes], ttl_ms: None, token: None });
    Part { conditions: Vec::new(), changes: keys.into_iter().map(put).collect() }
}

#[test]
fn a_write_in_any_database_makes_a_round_busy_and_an_expiry_does_not() {
    let mut reader = Reader::new();
    let session = Database::try_from(3).unwrap().key("a/1");
    reader.put("b");
    assert_eq!(reader.round(None), (Activity::Quiet, Vec::new()));
    reader.write(Operation::Transact { part: part([session.clone()], 0) });
    assert_eq!(reader.round(None), (Activity::Busy, vec![(session, true)]));

    let brief = || Operation::Put { key: "a/2".into(), value: Vec::new(), ttl_ms: Some(100) };
    reader.write(brief());
    assert_eq!(reader.round(None).0, Activity::Busy);
    reader.sim.run(ms(500));
    assert_eq!(reader.round(None), (Activity::Quiet, vec![("a/2".into(), false)]));
    reader.write(brief());
    reader.sim.run(ms(500));
    assert_eq!(reader.round(None), (Activity::Busy, vec![("a/2".into(), false)]), "it was also written");

    reader.selection.last = Some(b"a/5".to_vec().into());
    reader.put("a/6");
    assert_eq!(reader.round(None), (Activity::Quiet, Vec::new()));
}

#[test]
fn an_overflow_and_a_flush_end_the_record() {
    let mut reader = Reader::new();
    let many = (0..=MAX_RECORDED_KEYS).map(|number| format!("b/{number:05}").into());
    for operation in [Operation::Transact { part: part(many, 0) }, Operation::Clear { key: "b".into() }] {
        reader.write(operation);
        reader.sim.run(ms(100));
        assert_eq!([reader.round(None).0, reader.round(None).0], [Activity::Unknown, Activity::Quiet]);
    }
}

#[test]
fn the_changes_of_one_entry_come_in_pages() {
    let mut reader = Reader::new();
    let keys: Vec<Key> = (0..4).map(|number| format!("a/{number}").into()).collect();
    reader.write(Operation::Transact { part: part(keys.clone(), 600_000) });
    reader.sim.run(ms(500));
    for page in keys.chunks(2) {
        assert_eq!(
            reader.round(None),
            (Activity::Busy, page.iter().map(|key| (key.clone(), true)).collect())
        );
    }
    assert_eq!(reader.round(None), (Activity::Quiet, Vec::new()));
}

#[test]
fn a_lease_waits_for_prepared_keys_and_holds_only_their_writers_back() {
    let mut reader = Reader::new();
    assert!(reader.prepare(1, "b/1"));
    assert_eq!(reader.round(None).0, Activity::Quiet);
    assert!(reader.prepare(2, "a/1"));
    assert_eq!(reader.round(None), (Activity::Busy, Vec::new()));

    let asked = reader.ask(Some(400));
    let [held, other] = ["a/2", "b/2"].map(|key| reader.put(key));
    assert_eq!([reader.is_done(asked), reader.is_done(held), reader.is_done(other)], [false, false, true]);
    assert_eq!([reader.prepare(3, "a/3"), reader.prepare(4, "b/3")], [false, true]);
    reader.write(Operation::Abandon { id: id(2) });
    assert!(reader.page(asked).is_some() && !reader.is_done(held));

    assert_eq!(reader.round(Some(0)), (Activity::Quiet, Vec::new()));
    assert!(reader.is_done(held));
}

#[test]
fn a_reader_that_dies_delays_writers_by_one_lease() {
    let mut reader = Reader::new();
    reader.round(Some(100));
    let held = reader.put("a/1");
    reader.sim.run(ms(60));
    assert!(!reader.is_done(held));
    reader.sim.run(ms(90));
    assert!(reader.is_done(held));
}

#[test]
fn leases_run_for_at_most_a_tenth_of_the_time() {
    let mut reader = Reader::new();
    let mut is_held = || {
        reader.round(Some(50));
        let put = reader.put("a/1");
        !reader.is_done(put)
    };
    // Each step takes 20 ms. This reader ignores the offers, so it first uses up the savings and the credit.
    assert!((0..20).all(|_| is_held()));
    assert!((0..30).filter(|_| is_held()).count() < 30);
    let held = (0..1000).filter(|_| is_held()).count();
    assert!((50..=105).contains(&held), "{held}");
}

#[test]
fn leases_that_follow_each_other_hold_a_write_back_for_less_than_half_a_second() {
    let mut reader = Reader::new();
    reader.round(Some(400));
    let (began, held) = (reader.sim.now, reader.put("a/1"));
    while !reader.is_done(held) {
        reader.round(Some(400));
    }
    let waited = reader.sim.now.since(began);
    assert!((ms(400)..ms(500)).contains(&waited), "{waited:?}");
}
