//! Clients of the store: each runs one operation at a time and remembers the answers.
//!
//! Kinds of keys: registers (put, get, delete), swapped ones (compare-and-swap, get), counters (increment, get),
//! brief ones (put with a time to live, get), and a set, whose elements are separate keys, spread over all
//! partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::calls::{Ask, Calls, Done};
use super::checker::set::Added;
use super::checker::{Op, Pending, Recorder, Ret};
use super::world::{Alarm, MAX_GAIN_PPM, World};
use roundtable_client::client::Error;
use roundtable_core::id::{NodeId, PartitionId, SessionId, Version};
use roundtable_core::ring::RingPosition;
use roundtable_core::state_machine::{Answer, Operation, Origin, Query, Reply};

/// Number of clients that read and write.
const CLIENTS: usize = 8;
/// So many of them run a program of level 1.
const OLDER: usize = 3;
/// Number of clients that only read, each time beside another node. If a leader was cut off lately, that is most
/// often the one: it must not answer with old data.
const READERS: usize = 4;
/// How often a reader is beside that leader then, and another client writes the key that it led.
const DRAWN_TO_DEPOSED: f64 = 0.7;
pub(super) const REGISTERS: [&str; 4] = ["r0", "r1", "r2", "r3"];
pub(super) const SWAPPED: [&str; 2] = ["s0", "s1"];
pub(super) const COUNTERS: [&str; 3] = ["n0", "n1", "n2"];
const BRIEF: [&str; 2] = ["b0", "b1"];
/// The prefix of every element of the set.
pub(super) const ELEMENT: &str = "e.";

#[derive(Debug)]
enum Doing {
    Key { pending: Pending, key: String, reads: bool },
    Element(Vec<u8>),
}

#[derive(Debug)]
struct Client {
    session: SessionId,
    /// The number of its next write, by partition.
    sequences: BTreeMap<PartitionId, u64>,
    /// Its name in the history; it takes a new one after each unknown outcome.
    name: u32,
    anchor: Option<NodeId>,
    doing: Option<Doing>,
    /// For compare-and-swap: the last version that it saw of each key.
    seen: BTreeMap<String, Option<Version>>,
}

/// All clients, and their history.
#[derive(Debug)]
pub(super) struct Clients {
    all: Vec<Client>,
    /// The client of each call.
    by_call: BTreeMap<u64, usize>,
    pub(super) recorder: Recorder,
    pub(super) elements: BTreeMap<Vec<u8>, Added>,
    /// Makes values unique.
    number: u64,
    names: u32,
    /// The longest pause between two operations, in milliseconds.
    think_ms: u64,
    is_closing: bool,
    pub(super) completed: u64,
    pub(super) unknown: u64,
    pub(super) failed: u64,
}

impl Clients {
    /// Some clients run beside a node and share its fate when the network is cut; others reach every node that is up.
    pub(super) fn new(world: &mut World, nodes: &[NodeId], think_ms: u64) -> Self {
        let mut all = Vec::new();
        for number in 0..CLIENTS + READERS {
            let anchor = if number % 2 == 0 { nodes.choose(&mut world.rng).copied() } else { None };
            all.push(Client {
                session: SessionId(world.rng.random()),
                sequences: BTreeMap::new(),
                name: u32::try_from(number).unwrap_or(u32::MAX),
                anchor,
                doing: None,
                seen: BTreeMap::new(),
            });
            world.alarm(Duration::from_millis(number as u64), Alarm::Client(number));
        }
        Self {
            all,
            by_call: BTreeMap::new(),
            recorder: Recorder::default(),
            elements: BTreeMap::new(),
            number: 0,
            names: 1000,
            think_ms,
            is_closing: false,
            completed: 0,
            unknown: 0,
            failed: 0,
        }
    }

    /// Lets clients start no more operations.
    pub(super) fn close(&mut self) {
        self.is_closing = true;
    }

    pub(super) fn owns(&self, call: u64) -> bool {
        self.by_call.contains_key(&call)
    }

    /// A client starts its next operation.
    pub(super) fn act(&mut self, world: &mut World, calls: &mut Calls, index: usize) {
        if self.is_closing {
            return;
        }
        self.recorder.set_time(Duration::from_micros(world.now.as_micros()));
        self.number += 1;
        let number = self.number;
        let drawn = world.deposed.filter(|_| world.rng.random_bool(DRAWN_TO_DEPOSED));
        let (key, op, operation) = self.draw(world, index, number, drawn.map(|(_, led)| led));
        let client = &mut self.all[index];
        if index >= CLIENTS {
            let somewhere = world.up().choose(&mut world.rng).copied();
            client.anchor = drawn.map(|(leader, _)| leader).or(somewhere);
        }
        let is_older = index < OLDER;
        let in_view = world.division().holding(RingPosition::of_key(key.as_bytes()));
        let partition = if is_older { in_view.number() } else { world.partition_of(key.as_bytes()) };
        let ask = match operation {
            Some(operation) => {
                let next = client.sequences.entry(partition).or_default();
                let sequence = *next;
                *next += 1;
                let origin = Origin { session: client.session, sequence, settled_below: sequence };
                Ask::Write(operation, origin)
            }
            None => Ask::Read(Query::Get { key: key.clone().into_bytes() }),
        };
        client.doing = Some(match op {
            Some(op) => {
                let reads = op == Op::Get;
                Doing::Key { pending: self.recorder.invoke(client.name, key.as_bytes(), op), key, reads }
            }
            None => Doing::Element(key.into_bytes()),
        });
        let call = if index >= CLIENTS {
            calls.begin_beside(world, partition, ask, client.anchor)
        } else if is_older {
            calls.begin_older(world, in_view, ask, client.anchor)
        } else {
            calls.begin(world, partition, ask, client.anchor)
        };
        self.by_call.insert(call, index);
    }

    /// The key, the operation for the history (`None` for an element), and the write (`None` for a read).
    fn draw(
        &mut self,
        world: &mut World,
        index: usize,
        number: u64,
        led: Option<&str>,
    ) -> (String, Option<Op>, Option<Operation>) {
        let rng = &mut world.rng;
        let value = number.to_string().into_bytes();
        let mut pick = |keys: &[&str]| keys.choose(rng).copied().unwrap_or_default().to_owned();
        let (register, swapped, counter, brief) =
            (pick(&REGISTERS), pick(&SWAPPED), pick(&COUNTERS), pick(&BRIEF));
        let bytes = |key: &str| key.as_bytes().to_vec();
        let register = led.map_or(register, str::to_owned);
        if index >= CLIENTS {
            return (register, Some(Op::Get), None);
        }
        if led.is_some() {
            let operation = Operation::Put { key: bytes(&register), value: value.clone(), ttl_ms: None };
            return (register, Some(Op::Put(value)), Some(operation));
        }
        match rng.random_range(0..100) {
            0..14 => (register, Some(Op::Get), None),
            14..26 => {
                let operation = Operation::Put { key: bytes(&register), value: value.clone(), ttl_ms: None };
                (register, Some(Op::Put(value)), Some(operation))
            }
            26..30 => {
                let operation = Operation::Delete { key: bytes(&register) };
                (register, Some(Op::Delete), Some(operation))
            }
            30..36 => (swapped, Some(Op::Get), None),
            36..46 => {
                let expected = self.all[index].seen.get(&swapped).copied().flatten();
                let key = bytes(&swapped);
                let operation =
                    Operation::CompareAndSwap { key, expected, value: value.clone(), ttl_ms: None };
                (swapped, Some(Op::Swap(expected, value)), Some(operation))
            }
            46..62 => {
                let by = rng.random_range(1..1000);
                let operation = Operation::Increment { key: bytes(&counter), by };
                (counter, Some(Op::Increment(by)), Some(operation))
            }
            62..68 => (counter, Some(Op::Get), None),
            68..76 => (brief, Some(Op::Get), None),
            76..84 => {
                let ttl_ms = rng.random_range(200..1500);
                let operation =
                    Operation::Put { key: bytes(&brief), value: value.clone(), ttl_ms: Some(ttl_ms) };
                (brief, Some(Op::PutFor(value, least_life(ttl_ms))), Some(operation))
            }
            _ => {
                let key = format!("{ELEMENT}{number}");
                let operation = Operation::Put { key: bytes(&key), value, ttl_ms: None };
                (key, None, Some(operation))
            }
        }
    }

    /// Handles the result of a client's call.
    pub(super) fn done(&mut self, world: &mut World, call: u64, done: Done) {
        let Some(index) = self.by_call.remove(&call) else { return };
        self.recorder.set_time(Duration::from_micros(world.now.as_micros()));
        let result = result_of(done);
        match &result {
            Ok(_) => self.completed += 1,
            Err(Error::Unknown) => self.unknown += 1,
            Err(_) => self.failed += 1,
        }
        let client = &mut self.all[index];
        match client.doing.take() {
            Some(Doing::Key { pending, key, reads }) => {
                match &result {
                    Ok(Ret::Entry(entry)) => {
                        client.seen.insert(key, entry.as_ref().map(|(_, version)| *version));
                    }
                    Ok(Ret::Written(version)) => drop(client.seen.insert(key, Some(*version))),
                    Ok(Ret::Conflict(version)) => drop(client.seen.insert(key, *version)),
                    _ => {}
                }
                if matches!(result, Err(Error::Unknown)) {
                    self.names += 1;
                    client.name = self.names;
                }
                // A read without an answer had no effect.
                pending.settle(if reads { result.map_err(|_| Error::NoQuorum) } else { result });
            }
            Some(Doing::Element(element)) => {
                let added = match result {
                    Ok(_) => Added::Surely,
                    Err(Error::Unknown) => Added::Perhaps,
                    Err(_) => Added::Never,
                };
                self.elements.insert(element, added);
            }
            None => {}
        }
        let think = world.ms(1, self.think_ms);
        world.alarm(think, Alarm::Client(index));
    }
}

/// The result that the client library would return.
fn result_of(done: Done) -> Result<Ret, Error> {
    Ok(match done {
        Done::Reply(Reply::Written { version }) => Ret::Written(version),
        Done::Reply(Reply::Deleted { existed }) => Ret::Deleted(existed),
        Done::Reply(Reply::Incremented { value, .. }) => Ret::Sum(value),
        Done::Reply(Reply::Conflict { version }) => Ret::Conflict(version),
        Done::Answer(Answer::Entry(entry)) => Ret::Entry(entry.map(|entry| (entry.value, entry.version))),
        Done::Unknown => return Err(Error::Unknown),
        _ => return Err(Error::NoQuorum),
    })
}

/// The shortest time that a key with this time to live must exist: the leader's clock may be fast, and a partition's
/// time is in whole milliseconds.
pub(super) fn least_life(ttl_ms: u64) -> Duration {
    let fast = u64::try_from(1_000_000 + MAX_GAIN_PPM).unwrap_or(u64::MAX);
    Duration::from_micros((ttl_ms * 1000 * 1_000_000 / fast).saturating_sub(2_000))
}
