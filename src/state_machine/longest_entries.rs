//! How long the largest entry of each kind occupies a node:
//! `cargo test --release -p roundtable-state-machine --lib longest_entries -- --ignored --nocapture`. Only an optimised build has a limit.
//!
//! Preload jemalloc (`LD_PRELOAD`), which the command uses: with glibc, one entry pays for all that the test has freed.

use std::ops::Range;
use std::time::Duration;

use super::collection::{Action, Collection, MAX_NAMED, Score, Span};
use super::logged::{Change, Kind};
use super::*;
use roundtable_core::codec::{decode, encode};
use roundtable_core::id::{FencingToken, KeyRule, PartitionId, SessionId};
use roundtable_core::level::Level;
use roundtable_core::os::thread_time;
use roundtable_ring::Division;

const LIMIT: Duration = Duration::from_millis(50);
/// Elements of each collection, and keys of the partition.
const SIZE: usize = if cfg!(debug_assertions) { 100_000 } else { 1_000_000 };
const TTL_MS: u64 = 1000;
const ID: TransactionId =
    TransactionId { expiry: PartitionTime(900), home: PartitionId(0), generation: 0, random: 0 };

fn name(number: usize) -> Vec<u8> {
    format!("player{}", number * 7919 % 10_000_019).into_bytes()
}

fn add(kind: Kind, numbers: Range<usize>) -> Edits {
    let elements = &joined(numbers.map(|number| match kind {
        Kind::Hash => joined([name(number), name(0)]),
        Kind::SortedSet => Score(((number * 7919) % SIZE) as u64).with(&name(number)),
        Kind::List => name(number % 2),
        _ => name(number),
    }));
    let push = Action::Push { elements, front: false, creates: true };
    Edits::of(kind, if kind == Kind::List { push } else { Action::put(elements) })
}

fn part(numbers: Range<usize>, change: impl Fn(usize) -> Change) -> Part {
    let mut changes: Vec<(Key, _)> = numbers.map(|number| (name(number).into(), change(number))).collect();
    changes.sort_by(|(one, _), (other, _)| one.cmp(other));
    Part { conditions: Vec::new(), changes }
}

fn edited(edits: Edits) -> Change {
    Change::Edit { edits, sets_ttl: false, ttl_ms: None }
}

/// A partition that is driven as a node does it.
struct Partition {
    state: StateMachine,
    time: PartitionTime,
    /// The longest time without a break, since the last report.
    longest: Duration,
    too_long: Vec<String>,
}

impl Partition {
    fn timed<T>(&mut self, work: impl FnOnce(&mut StateMachine) -> T) -> T {
        let began = thread_time();
        let result = work(&mut self.state);
        self.longest = self.longest.max(thread_time().saturating_sub(began));
        result
    }

    fn apply(&mut self, operation: Operation) -> Reply {
        operation.check().unwrap();
        let command = Command { time: self.time, origin: None, operation };
        while self.timed(|state| {
            state.work(&command, SLICE_US).expires_ahead
                && state.expire_ahead(command.time, SLICE_US).is_some()
        }) {}
        let precomputes = self.state.work(&command, SLICE_US).precomputes;
        if let Some(in_background) =
            self.timed(|state| precomputes.then(|| state.precompute(&command.operation)))
        {
            self.state.use_precomputed(in_background());
        }
        let entry = encode(&command);
        self.timed(|state| state.apply(state.applied() + 1, decode(&entry).unwrap()))
    }

    /// Begins again, with only these keys.
    fn fill(&mut self, part: Part) {
        self.state = StateMachine::at(Level::LATEST);
        self.state
            .apply(1, Command { time: self.time, origin: None, operation: Operation::Transact { part } });
    }

    #[expect(clippy::print_stdout, reason = "it is a measurement")]
    fn measure(&mut self, what: &str, operations: impl IntoIterator<Item = Operation>) {
        for operation in operations {
            self.apply(operation);
        }
        while let Some(operation) = self.state.next_piece() {
            self.apply(operation);
        }
        println!("{:6} ms  {what}", self.longest.as_millis());
        if std::mem::take(&mut self.longest) > LIMIT && !cfg!(debug_assertions) {
            self.too_long.push(what.to_owned());
        }
    }

    fn measure_staged(&mut self, what: &str, part: Part) {
        let mut after = None;
        for part in part.into_pieces(1) {
            match self.apply(Operation::Stage { id: ID, after, part }) {
                Reply::Transaction(Transacted::Prepared { lock, .. }) => after = Some(lock),
                other => panic!("{other:?}"),
            }
        }
        self.timed(|state| drop(state.freeze()));
        let lock = after.unwrap();
        let decisions = vec![Decision { id: ID, verdict: Verdict::Commit { lock } }];
        self.measure(
            what,
            [Operation::AgePrepared { up_to: lock, by_ms: 1 }, Operation::Decide { decisions }],
        );
    }

    fn measure_expiry(&mut self, what: &str) {
        self.time.0 += TTL_MS;
        self.measure(what, [Operation::Advance]);
        assert_eq!(self.state.len() + self.state.claims(), 0);
    }

    fn measure_claims(&mut self, what: &str, claim: impl Fn(usize) -> Operation) {
        self.fill(Part::default());
        self.measure(&format!("{what}: add"), (0..MAX_CLAIMS).map(&claim));
        let mut keys = usize::MAX;
        let cut = Cut::before(Division::of(2, 1).unwrap().spans().last().unwrap(), KeyRule::Tag);
        self.state.prepare_split(cut, &mut keys);
        self.measure(&format!("{what}: split the most"), [Operation::Split { cut, term: 1 }]);
        self.fill(Part::default());
        self.measure(&format!("{what}: add again"), (0..MAX_CLAIMS).map(claim));
        self.measure_expiry(&format!("{what}: the most expire"));
    }

    fn measure_collections(&mut self, kind: Kind) {
        let edit = |edits| Operation::Edit { key: name(0).into(), edits };
        let act = |action| edit(Edits::of(kind, action));
        let transact = |change: Change| Operation::Transact { part: part(0..1, |_| change.clone()) };
        let mut stored = Collection::new(kind);
        let mut singles = Edits::default();
        stored.run_all(&add(kind, 0..SIZE / 4), 0);
        (SIZE..SIZE + MAX_NAMED).for_each(|number| singles.append(&add(kind, number..number + 1)));
        let (value, _) = stored.piece(0, MAX_PART_BYTES - 100);
        let names = joined((0..MAX_NAMED).map(name));
        let element = name(0);
        let equal = Action::RemoveEqual { element: &element, reverse: false, limit: u64::MAX };
        self.fill(part(0..1, |_| edited(add(kind, 0..SIZE))));
        let full = self.state.clone();
        for (what, operation) in [
            ("add many in a transaction", transact(edited(add(kind, SIZE..SIZE + 1400)))),
            ("add many", edit(add(kind, SIZE..SIZE + 2800))),
            ("add the most", edit(add(kind, SIZE..SIZE + MAX_NAMED))),
            ("add the most one by one", transact(edited(singles))),
            ("remove by name", act(if kind == Kind::List { equal } else { Action::Delete(&names) })),
            ("pop the most", act(Action::Take { reverse: false, count: 65_536 })),
            ("pop the most at random", act(Action::TakeRandom { seed: 1, count: 65_536 })),
            ("trim", act(Action::Keep(Span::Ranks(90_000, -90_000)))),
            ("store the most", transact(Change::PutKind { kind, value, ttl_ms: None, token: None })),
        ] {
            self.state = full.clone();
            self.measure(&format!("{}: {what}", kind.name()), [operation]);
        }
        self.state = StateMachine::at(Level::LATEST);
        let items: Vec<_> = full.imports().collect();
        let parts = (0..).zip(items.chunks(3)).map(|(number, items)| Operation::Import {
            backup: 1,
            number,
            items: items.to_vec(),
        });
        self.measure(&format!("{}: restore", kind.name()), parts);
        self.fill(part(0..MAX_TRANSACTION_KEYS, |_| edited(add(kind, 0..50))));
        let part = part(0..MAX_TRANSACTION_KEYS, |_| edited(add(kind, 50..51)));
        self.measure(&format!("{}: add to the most keys", kind.name()), [Operation::Transact { part }]);
    }
}

#[test]
#[ignore = "long"]
fn the_longest_entries_are_short() {
    let mut it = Partition {
        state: StateMachine::default(),
        time: PartitionTime(0),
        longest: Duration::ZERO,
        too_long: Vec::new(),
    };
    for kind in [Kind::List, Kind::Set, Kind::Hash, Kind::SortedSet] {
        it.measure_collections(kind);
    }
    let put = |bytes| move |_| Change::Put { value: vec![7; bytes], ttl_ms: Some(TTL_MS), token: None };
    it.fill(part(0..SIZE, put(10)));
    let most = part(SIZE..SIZE + MAX_TRANSACTION_KEYS, put(290));
    it.measure("the most keys in one entry", [Operation::Transact { part: most }]);
    it.measure_staged("the most keys and bytes in pieces", part(0..MAX_STAGED_KEYS, put(650)));
    it.measure_expiry("all keys expire");
    it.measure_staged(
        "the most hashes in pieces",
        part(0..MAX_STAGED_KEYS, |_| edited(add(Kind::Hash, 0..5))),
    );
    let token = |number| Some(FencingToken(number as u64));
    it.fill(part(0..SIZE, |number| Change::Put { value: Vec::new(), ttl_ms: None, token: token(number) }));
    it.measure("flush of keys with tokens", [Operation::Flush { key: name(0), database: None }]);
    let claim = |number| Claim { session: SessionId(1), number: number as u64 };
    let mode = LockMode::Exclusive;
    let lease_ms = TTL_MS;
    let when = RegisterIf::Always;
    it.measure_claims("locks", |number| Operation::Acquire {
        name: name(number),
        claim: claim(number),
        mode,
        lease_ms,
        wait: false,
        note: Vec::new(),
    });
    it.measure_claims("registered keys", |number| Operation::Register {
        key: name(number),
        value: Vec::new(),
        claim: claim(number),
        lease_ms,
        when,
    });
    assert_eq!(it.too_long, [""; 0]);
}
