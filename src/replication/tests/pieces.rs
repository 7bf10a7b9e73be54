//! A transaction in pieces, beside readers and writers.

use super::*;
use roundtable_core::id::Version;
use roundtable_core::level::Level;
use roundtable_state_machine::logged::{Change, Condition};
use roundtable_state_machine::{
    Database, Decision, Key, LeaseMode, LeaseRequest, LeaseScope, PageSize, Part, PartitionTime, Reply,
    Transacted, TransactionId, Verdict, Watch,
};

const ID: TransactionId = TransactionId { expiry: PartitionTime(60_000), home: P, generation: 0, random: 1 };
const KEYS: u8 = 12;
const HOLDER: u32 = 7;

/// A partition on three nodes, of which the first leads.
struct Staging {
    sim: Sim,
    nodes: Vec<NodeId>,
    /// The last request.
    request: u64,
    lock: Option<Version>,
}

impl Staging {
    fn new() -> Self {
        let (mut sim, nodes) = cluster(1, 1, 3);
        let now = sim.now;
        sim.driver(nodes[0]).raise_level(P, Level::THREE, now);
        sim.run(ms(300));
        Self { sim, nodes, request: 1 << 40, lock: None }
    }

    fn ask(&mut self, at: usize, ask: impl FnOnce(&mut crate::MultiRaft, u64)) -> u64 {
        self.request += 1;
        ask(self.sim.driver(self.nodes[at]), self.request);
        self.sim.settle(self.nodes[at]);
        self.request
    }

    fn propose(&mut self, holder: u32, operation: Operation) -> u64 {
        let now = self.sim.now;
        self.ask(0, |driver, request| driver.propose_in_turn(P, request, None, holder, operation, now))
    }

    fn wait(&mut self, watch: Watch) -> u64 {
        let now = self.sim.now;
        self.ask(0, |driver, request| driver.wait(P, request, watch, now))
    }

    fn outcome(&mut self, request: u64) -> Outcome {
        self.sim.run_while(ms(1000), |sim| !sim.outcomes.contains_key(&request));
        self.sim.outcomes[&request].clone()
    }

    fn write(&mut self, holder: u32, operation: Operation) -> Outcome {
        let request = self.propose(holder, operation);
        self.outcome(request)
    }

    fn stage(&mut self, part: Part) {
        match self.write(HOLDER, Operation::Stage { id: ID, after: self.lock, part }) {
            Outcome::Reply(Reply::Transaction(Transacted::Prepared { lock, .. })) => self.lock = Some(lock),
            other => panic!("{other:?}"),
        }
    }

    fn commit(&mut self) -> u64 {
        let own = Decision { id: ID, verdict: Verdict::Commit { lock: self.lock.unwrap() } };
        self.propose(HOLDER, Operation::CommitStaged { own, participants: Vec::new() })
    }

    /// Asks for all keys in every way, at the leader and at a follower.
    fn read_all(&mut self) -> Vec<u64> {
        let (database, now, mut requests) = (Database::FIRST, self.sim.now, Vec::new());
        for query in [
            Query::Sizes,
            Query::Contents,
            Query::Keys { from: 0, limit: 100, kind: None },
            Query::KeysIn { database, from: 0, limit: 100, kind: None },
            Query::Names { database, prefix: Vec::new(), after: Vec::new(), listing: None },
            Query::Scan { prefix: Vec::new(), after: Vec::new(), limit: 100 },
            Query::List {
                prefix: Vec::new(),
                after: Vec::new(),
                size: PageSize::new(100, usize::MAX),
                with_values: false,
            },
            Query::KeysWith { database, prefix: Vec::new(), from: 0, limit: 100, kind: None },
            Query::GetMany { keys: (0..KEYS).map(key).collect() },
        ] {
            requests.push(self.ask(1, |driver, request| driver.read_stale(P, request, &query)));
            requests.push(self.ask(0, |driver, request| driver.read(P, request, query, now)));
        }
        requests
    }
}

fn key(number: u8) -> Key {
    [number].into()
}

fn creating() -> Part {
    let changes = (0..KEYS).map(|number| (key(number), Change::Increment { by: 1 }));
    Part { conditions: Vec::new(), changes: changes.collect() }
}

fn keys_in(answer: &QueryResult) -> u64 {
    match answer {
        QueryResult::Sizes { sizes, .. } => sizes.iter().map(|size| size.keys).sum(),
        QueryResult::Contents { keys, .. } => *keys,
        QueryResult::Keys { keys, .. } | QueryResult::Names { names: keys, .. } => keys.len() as u64,
        QueryResult::Page { entries, .. } | QueryResult::Listed { entries, .. } => entries.len() as u64,
        QueryResult::Entries(entries) => entries.iter().filter(|(_, entry)| entry.is_some()).count() as u64,
        QueryResult::Changes { changes: Some(changes), .. } => changes.len() as u64,
        other => panic!("{other:?}"),
    }
}

#[test]
fn no_read_sees_a_transaction_between_two_pieces() {
    finds(Mutation::ReadsBetweenPieces, || {
        let mut staging = Staging::new();
        let begin = staging.wait(Watch::Prefix { prefix: Vec::new(), after: None });
        let Outcome::Answer { answer: QueryResult::Changes { position, .. }, .. } = staging.outcome(begin)
        else {
            panic!("no position")
        };
        let watch = staging.wait(Watch::Prefix { prefix: Vec::new(), after: Some(position) });
        let mut reads = Vec::new();
        for piece in creating().into_pieces(KEYS.into()) {
            staging.stage(piece);
            reads.extend(staging.read_all());
        }
        staging.commit();
        for _ in 0..150 {
            reads.extend(staging.read_all());
            staging.sim.run(ms(1));
        }
        let seen = reads.into_iter().filter_map(|request| match staging.outcome(request) {
            Outcome::Answer { answer, .. } => Some(keys_in(&answer)),
            Outcome::Refused(Refusal::Locked) => None,
            other => panic!("{other:?}"),
        });
        assert_eq!(seen.collect::<BTreeSet<_>>(), [0, KEYS.into()].into());
        assert!(
            matches!(staging.outcome(watch), Outcome::Answer { answer, .. } if keys_in(&answer) == u64::from(KEYS))
        );
    });
}

#[test]
fn a_write_that_waits_for_a_transaction_does_not_abort_its_later_pieces() {
    let mut staging = Staging::new();
    staging.stage(creating());
    let increment = Operation::Increment { key: key(0).name, by: 1 };
    assert_eq!(staging.write(0, increment), Outcome::Reply(Reply::Locked));
    staging.stage(Part { conditions: vec![(key(0), Condition::Absent)], changes: Vec::new() });
}

#[test]
fn only_a_long_key_lease_keeps_plain_writes_out_and_pieces_renew_it() {
    let increment = || Operation::Increment { key: key(KEYS - 1).name, by: 1 };
    let leased = |duration_ms| {
        let mut staging = Staging::new();
        let scope = LeaseScope::Keys(vec![(key(KEYS - 1).name.into(), LeaseMode::Exclusive)]);
        let lease =
            staging.wait(Watch::Lease(LeaseRequest { holder: HOLDER, rank: None, duration_ms, scope }));
        staging.outcome(lease);
        staging
    };
    assert!(matches!(leased(1000).write(0, increment()), Outcome::Reply(Reply::Incremented { .. })));
    let mut staging = leased(1500);
    for piece in creating().into_pieces(KEYS.into()) {
        assert_eq!(staging.write(0, increment()), Outcome::Refused(Refusal::Locked));
        staging.stage(piece);
    }
    staging.commit();
    staging.sim.run(ms(1600));
    assert!(matches!(staging.write(0, increment()), Outcome::Reply(Reply::Incremented { value: 2, .. })));
}
