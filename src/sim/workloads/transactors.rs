//! Clients that run transactions over keys of several partitions, by the coordinator of the client library.
//!
//! Each reads a few keys, and writes some of them if none has changed since. What it reads on the way is checked as
//! well, as transactions of one read.
//!
//! Links rarely lose or delay just the request that decides, so some clients behave as if theirs had: they ask again, or
//! an old copy of the request arrives after they have given up. And now and then all of them are paused, one between
//! its two steps, with a transaction that expires too far ahead for its home: as if the home had forgotten idle time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt as _;
use rand::seq::IteratorRandom as _;

use super::calls::{Ask, Calls, Done, holder_of};
use crate::checks::checker::transactions::{Name, Seen};
use crate::features::Feature;
use crate::world::{Alarm, World};
use roundtable_client::internal::{Coordinator, Next, Parts};
use roundtable_core::id::{NodeId, Version};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_ring::Span;
use roundtable_state_machine::logged::{Change, Condition};
use roundtable_state_machine::{
    Abort, HomeClock, LeaseMode, LeaseRequest, LeaseScope, Operation, PartitionTime, Query, QueryResult,
    Reply, Transacted, TransactionId, Watch,
};

/// Number of clients.
const TRANSACTORS: usize = 5;
/// Number of keys. Few, so that they meet.
pub(crate) const KEYS: usize = 10;
/// A transaction expires this long after its client began to commit it.
const EXPIRY_MS: u64 = 10_000;
/// One that expires this much later is too early for its home when the participants ask, and in time after the pause.
const FAR_EXPIRY_MS: u64 = 10 * 60_000 + 2_500;
/// How long the clients are paused, and the time between two such pauses.
const PAUSE: Duration = Duration::from_secs(3);
const PAUSE_INTERVAL: Duration = Duration::from_secs(20);

/// The part of all commits whose client gives up before they arrive.
const GIVES_UP: f64 = 0.05;
/// The part of all commits that are just slow enough for others to meet the locks of their conditions.
const IS_SLOW: f64 = 0.2;
/// The part of all answers to commits that get lost, so that the client asks again.
const ASKS_AGAIN: f64 = 0.1;
/// The part of all refused commits of which another copy arrives later.
const ARRIVES_TWICE: f64 = 0.3;
/// A commit that met a lock always arrives again, and this soon: when its keys are free, but often still unchanged.
const SOON_MS: u64 = 100;
/// How long a client waits for a lease on a key.
const MAX_WAIT: Duration = Duration::from_millis(200);
/// How long a commit may be on its way. Participants begin to ask their home within this time.
const MAX_DELAY_MS: u64 = 2_500;

/// The step of a transaction.
#[derive(Debug)]
enum Step {
    Idle,
    /// Reads its keys.
    Read,
    /// Reads its home's clock.
    Clock(Parts),
    /// Waits for the partition that has all its keys.
    Alone,
    Prepare(Coordinator),
    Commit(Coordinator),
    /// A copy of the commit is on its way for long. `is_needed`: its answer is the client's.
    Delayed {
        commit: Coordinator,
        is_needed: bool,
    },
    /// Waits for the partitions to release their keys.
    Release,
}

#[derive(Debug)]
struct Transactor {
    anchor: Option<NodeId>,
    step: Step,
    name: Name,
    began: Duration,
    /// What it has read: the writer's name and the version of each key.
    read: BTreeMap<String, Option<(Name, Version)>>,
    writes: BTreeSet<String>,
    /// Calls without an answer.
    waiting: usize,
    /// Whether it asks for the same commit again: the first request may have done it.
    asks_again: bool,
    /// Whether it will be paused before its commit.
    pauses: bool,
}

/// All of them, and what they saw.
#[derive(Debug)]
pub(crate) struct Transactors {
    all: Vec<Transactor>,
    by_call: BTreeMap<u64, Asked>,
    names: Name,
    history: Vec<Seen>,
    is_closing: bool,
    /// Whether some take leases, and go in pieces.
    stages: bool,
    /// When their last pause ends, and when the next is due.
    paused_until: Timestamp,
    pause_at: Timestamp,
    pub(crate) committed: u64,
    pub(crate) unknown: u64,
    pub(crate) aborted: u64,
}

#[derive(Debug)]
struct Asked {
    index: usize,
    partition: Span,
    what: What,
}

#[derive(Debug)]
enum What {
    /// A read of this key, which began at this time.
    Read(String, Duration),
    Turn,
    Step,
}

pub(crate) fn key(number: usize) -> String {
    format!("t{number}")
}

impl Transactors {
    pub(crate) fn new(world: &mut World, nodes: &[NodeId], stages: bool) -> Self {
        let mut all = Vec::new();
        for number in 0..TRANSACTORS {
            all.push(Transactor {
                anchor: nodes.get(number).copied().filter(|_| number % 2 == 1),
                step: Step::Idle,
                name: 0,
                began: Duration::ZERO,
                read: BTreeMap::new(),
                writes: BTreeSet::new(),
                waiting: 0,
                asks_again: false,
                pauses: false,
            });
            world.alarm(Duration::from_millis(10), Alarm::Transactor(number));
        }
        Self {
            all,
            by_call: BTreeMap::new(),
            names: 0,
            history: Vec::new(),
            is_closing: false,
            stages,
            paused_until: Timestamp::ZERO,
            pause_at: world.now + world.ms(0, 15_000),
            committed: 0,
            unknown: 0,
            aborted: 0,
        }
    }

    /// Lets clients start no more transactions.
    pub(crate) fn close(&mut self) {
        self.is_closing = true;
    }

    pub(crate) fn owns(&self, call: u64) -> bool {
        self.by_call.contains_key(&call)
    }

    /// What all clients saw.
    pub(crate) fn history(&self) -> &[Seen] {
        &self.history
    }

    /// Reads every key once more, so that the last writes are seen.
    pub(crate) fn read_all(&mut self, world: &World, calls: &mut Calls) {
        self.all[0].step = Step::Release;
        for number in 0..KEYS {
            self.read(world, calls, 0, key(number));
        }
    }

    /// A client starts its next transaction.
    pub(crate) fn act(&mut self, world: &mut World, calls: &mut Calls, index: usize) {
        if world.now < self.paused_until {
            let after = self.paused_until.since(world.now) + world.ms(10, 50);
            return world.alarm(after, Alarm::Transactor(index));
        }
        if let Step::Delayed { commit, is_needed } = std::mem::replace(&mut self.all[index].step, Step::Idle)
        {
            if self.is_closing {
                // It is lost.
                if is_needed {
                    self.ended(world, index, None);
                }
                return;
            }
            let request = (commit.home(), commit.commit());
            self.all[index].step = if is_needed { Step::Commit(commit) } else { Step::Release };
            return self.send(calls, index, [request]);
        }
        if self.is_closing {
            return;
        }
        self.names += 1;
        // Large ones mostly conflict, so most are small.
        let most = if self.names.is_multiple_of(8) { 8 } else { 5 };
        let count = world.rng.random_range(1..=most);
        let keys: Vec<String> = (0..KEYS).map(key).sample(&mut world.rng, count);
        let transactor = &mut self.all[index];
        transactor.name = self.names;
        transactor.began = Duration::from_micros(world.now.as_micros());
        transactor.asks_again = false;
        transactor.read.clear();
        transactor.writes = keys.iter().filter(|_| world.rng.random_bool(0.7)).cloned().collect();
        transactor.step = Step::Read;
        if let Some(key) = keys.first().filter(|_| self.names.is_multiple_of(3)) {
            let (key, turn) = (key.clone().into_bytes(), holder_of(self.names / 3));
            let partition = world.span_of(&key);
            let watch = if world.rng.random_bool(0.75) {
                let mode = if world.rng.random() { LeaseMode::Shared } else { LeaseMode::Exclusive };
                let (scope, rank) =
                    (LeaseScope::Keys(vec![(key.into(), mode)]), world.rng.random_bool(0.3).then_some(1));
                Watch::Lease(LeaseRequest { holder: turn, rank, duration_ms: 100, scope })
            } else {
                Watch::EndLease { holder: turn }
            };
            let asked = Asked { index, partition, what: What::Turn };
            self.ask(calls, partition, Ask::Wait(watch, MAX_WAIT), asked);
        }
        for key in keys {
            self.read(world, calls, index, key);
        }
    }

    fn read(&mut self, world: &World, calls: &mut Calls, index: usize, key: String) {
        let partition = world.span_of(key.as_bytes());
        let ask = Ask::Read(Query::Get { key: key.clone().into_bytes() });
        let began = Duration::from_micros(world.now.as_micros());
        self.ask(calls, partition, ask, Asked { index, partition, what: What::Read(key, began) });
    }

    fn ask(&mut self, calls: &mut Calls, partition: Span, ask: Ask, asked: Asked) {
        let transactor = &mut self.all[asked.index];
        transactor.waiting += 1;
        let call = calls.begin_in(partition, ask, transactor.anchor);
        self.by_call.insert(call, asked);
    }

    fn send(
        &mut self,
        calls: &mut Calls,
        index: usize,
        requests: impl IntoIterator<Item = (Span, Operation)>,
    ) {
        for (partition, operation) in requests {
            let ask = Ask::Write(operation);
            self.ask(calls, partition, ask, Asked { index, partition, what: What::Step });
        }
    }

    /// Handles the result of a call.
    pub(crate) fn done(&mut self, world: &mut World, calls: &mut Calls, call: u64, done: Done) {
        let Some(Asked { index, partition, what }) = self.by_call.remove(&call) else { return };
        self.all[index].waiting -= 1;
        match what {
            What::Read(key, began) => {
                self.has_read(world, index, key, began, done);
                return self.has_begun(world, calls, index);
            }
            What::Turn => return self.has_begun(world, calls, index),
            What::Step => {}
        }
        // Of a request that was never carried out, no copy is left.
        let is_decided = matches!(done, Done::Reply(Reply::Transaction(Transacted::Aborted(_))));
        let reply = match done {
            Done::Reply(Reply::Transaction(Transacted::Forgotten)) if self.all[index].asks_again => None,
            Done::Reply(Reply::Transaction(reply)) => Some(reply),
            Done::Reply(Reply::Written { .. }) => Some(Transacted::Committed { results: Vec::new() }),
            Done::Answer(QueryResult::HomeClock(clock)) => {
                return self.prepare(world, calls, index, clock);
            }
            Done::Unknown => None,
            _ if self.all[index].asks_again => None,
            // Certainly not done.
            _ => Some(Transacted::Aborted(Abort::TooLate)),
        };
        match std::mem::replace(&mut self.all[index].step, Step::Idle) {
            Step::Alone => self.ended(world, index, reply.as_ref()),
            Step::Prepare(mut coordinator) => {
                let next = match reply {
                    Some(reply) => coordinator.prepared(partition, reply),
                    None => Next::Release(Abort::TooLate),
                };
                match next {
                    Next::Wait => self.all[index].step = Step::Prepare(coordinator),
                    Next::Prepare => {
                        let requests = coordinator.prepares();
                        self.all[index].step = Step::Prepare(coordinator);
                        self.send(calls, index, requests);
                    }
                    Next::Commit if self.all[index].pauses => self.pause(world, index, coordinator),
                    Next::Commit if world.rng.random_bool(GIVES_UP) => {
                        self.given_up(world, calls, index, coordinator);
                    }
                    Next::Commit if world.rng.random_bool(IS_SLOW) => {
                        self.delay(world, index, coordinator, true, SOON_MS);
                    }
                    Next::Commit => {
                        let request = (coordinator.home(), coordinator.commit());
                        self.all[index].step = Step::Commit(coordinator);
                        self.send(calls, index, [request]);
                    }
                    Next::Release(_) => {
                        self.aborted += 1;
                        self.release(calls, index, &coordinator);
                    }
                }
            }
            Step::Commit(coordinator) if !self.all[index].asks_again && world.rng.random_bool(ASKS_AGAIN) => {
                self.all[index].asks_again = true;
                self.delay(world, index, coordinator, true, MAX_DELAY_MS);
            }
            Step::Commit(coordinator) => {
                self.ended(world, index, reply.as_ref());
                match reply {
                    Some(Transacted::Committed { .. }) if coordinator.is_staged() => {
                        world.count(Feature::Stages.evidence());
                    }
                    Some(Transacted::Committed { .. }) => {}
                    Some(refusal) => {
                        self.release(calls, index, &coordinator);
                        if refusal == Transacted::Aborted(Abort::Locked) {
                            self.delay(world, index, coordinator, false, SOON_MS);
                        } else if is_decided && world.rng.random_bool(ARRIVES_TWICE) {
                            self.delay(world, index, coordinator, false, MAX_DELAY_MS);
                        }
                    }
                    None if planted(Mutation::ReleasedAfterCommit) => {
                        self.release(calls, index, &coordinator);
                    }
                    None => {}
                }
            }
            // Its home's clock could not be read.
            Step::Clock(_) => self.aborted += 1,
            step => self.all[index].step = step,
        }
        self.rest(world, index);
    }

    /// The home's clock is known: asks the other partitions to lock their keys.
    fn prepare(&mut self, world: &mut World, calls: &mut Calls, index: usize, clock: HomeClock) {
        let Step::Clock(parts) = std::mem::replace(&mut self.all[index].step, Step::Idle) else {
            return;
        };
        let Some(home) = Coordinator::home_of(&parts) else { return };
        let pauses = world.now >= self.pause_at;
        self.all[index].pauses = pauses;
        let id = TransactionId {
            expiry: PartitionTime(clock.time.0 + if pauses { FAR_EXPIRY_MS } else { EXPIRY_MS }),
            home: home.id(),
            generation: clock.generation,
            random: world.rng.random(),
        };
        let mut coordinator = if self.stages && world.rng.random() {
            world.count("staged transactions");
            Coordinator::staged(id, home, parts, 3).expect("the parts are small")
        } else {
            Coordinator::new(id, home, parts)
        };
        let requests = coordinator.prepares();
        self.all[index].step = Step::Prepare(coordinator);
        self.send(calls, index, requests);
    }

    /// All clients are paused, this one before its commit.
    fn pause(&mut self, world: &mut World, index: usize, commit: Coordinator) {
        world.count("clients paused before a commit");
        (self.paused_until, self.pause_at) = (world.now + PAUSE, world.now + PAUSE_INTERVAL);
        self.all[index].step = Step::Delayed { commit, is_needed: true };
        world.alarm(PAUSE, Alarm::Transactor(index));
    }

    /// The client gives up before its commit arrives.
    fn given_up(&mut self, world: &mut World, calls: &mut Calls, index: usize, coordinator: Coordinator) {
        self.ended(world, index, None);
        if planted(Mutation::ReleasedAfterCommit) {
            self.release(calls, index, &coordinator);
        }
        self.delay(world, index, coordinator, false, MAX_DELAY_MS);
    }

    /// A copy of the commit arrives later.
    fn delay(&mut self, world: &mut World, index: usize, commit: Coordinator, is_needed: bool, most_ms: u64) {
        self.all[index].step = Step::Delayed { commit, is_needed };
        let delay = world.ms(1, most_ms);
        world.alarm(delay, Alarm::Transactor(index));
    }

    fn release(&mut self, calls: &mut Calls, index: usize, coordinator: &Coordinator) {
        self.all[index].step = Step::Release;
        let requests: Vec<_> = coordinator.release().collect();
        self.send(calls, index, requests);
    }

    /// Starts the next transaction after a pause, once the last one has no open calls.
    fn rest(&mut self, world: &mut World, index: usize) {
        let transactor = &mut self.all[index];
        if transactor.waiting == 0 && matches!(transactor.step, Step::Idle | Step::Release) {
            transactor.step = Step::Idle;
            let pause = world.ms(1, 50);
            world.alarm(pause, Alarm::Transactor(index));
        }
    }

    fn has_read(&mut self, world: &World, index: usize, key: String, began: Duration, done: Done) {
        if let Done::Answer(QueryResult::Entry(entry)) = done {
            let entry = entry.map(|entry| {
                let name = String::from_utf8(entry.value).ok().and_then(|name| name.parse().ok());
                (name.unwrap_or_default(), entry.version)
            });
            self.names += 1;
            self.history.push(Seen {
                name: self.names,
                reads: BTreeMap::from([(key.clone(), entry.map(|(name, _)| name))]),
                writes: BTreeSet::new(),
                began,
                ended: Some(Duration::from_micros(world.now.as_micros())),
            });
            self.all[index].read.insert(key, entry);
        } else {
            // One missing read is enough to give up.
            self.all[index].step = Step::Release;
        }
    }

    /// Writes when all keys are read, and its wait for a lease is over.
    fn has_begun(&mut self, world: &mut World, calls: &mut Calls, index: usize) {
        if self.all[index].waiting == 0 && matches!(self.all[index].step, Step::Read) {
            self.write(world, calls, index);
        }
        self.rest(world, index);
    }

    /// All keys are read: writes, if they are still the same.
    fn write(&mut self, world: &mut World, calls: &mut Calls, index: usize) {
        let transactor = &mut self.all[index];
        let mut parts = Parts::new();
        for (key, entry) in &transactor.read {
            let part = parts.entry(world.span_of(key.as_bytes())).or_default();
            let bytes = key.as_bytes().to_vec();
            let unchanged = entry.map_or(Condition::Absent, |(_, version)| Condition::Version(version));
            part.conditions.push((bytes.clone().into(), unchanged));
            if transactor.writes.contains(key) {
                let value = transactor.name.to_string().into_bytes();
                part.changes.push((bytes.into(), Change::Put { value, ttl_ms: None, token: None }));
            }
        }
        let Some(home) = Coordinator::home_of(&parts) else { return };
        if parts.len() > 1 {
            transactor.step = Step::Clock(parts);
            let asked = Asked { index, partition: home, what: What::Step };
            return self.ask(calls, home, Ask::Read(Query::HomeClock), asked);
        }
        transactor.step = Step::Alone;
        let requests: Vec<_> = parts
            .into_iter()
            .map(|(partition, part)| match (&part.conditions[..], &part.changes[..]) {
                // A plain write is a transaction as well.
                ([(key, condition)], [(_, Change::Put { value, .. })]) if world.rng.random() => {
                    let expected = match condition {
                        Condition::Version(version) => Some(*version),
                        _ => None,
                    };
                    let (key, value) = (key.name.clone(), value.clone());
                    (partition, Operation::CompareAndSwap { key, expected, value, ttl_ms: None })
                }
                _ => (partition, Operation::Transact { part }),
            })
            .collect();
        self.send(calls, index, requests);
    }

    /// Records the outcome of a transaction; `None`: unknown.
    fn ended(&mut self, world: &World, index: usize, reply: Option<&Transacted>) {
        let transactor = &self.all[index];
        let ended = match reply {
            Some(Transacted::Committed { .. }) => {
                self.committed += 1;
                Some(Duration::from_micros(world.now.as_micros()))
            }
            None => {
                self.unknown += 1;
                None
            }
            Some(_) => {
                self.aborted += 1;
                return;
            }
        };
        self.history.push(Seen {
            name: transactor.name,
            reads: transactor
                .read
                .iter()
                .map(|(key, entry)| (key.clone(), entry.map(|(name, _)| name)))
                .collect(),
            writes: transactor.writes.clone(),
            began: transactor.began,
            ended,
        });
    }
}
