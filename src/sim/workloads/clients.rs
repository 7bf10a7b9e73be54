//! Users of keys, with the real client: each runs one operation at a time and remembers the answers.
//!
//! Kinds of keys: registers (put, get, delete), swapped ones (compare-and-swap, get), counters (increment, get),
//! brief ones (put with a time to live, get), and a set, whose elements are separate keys, spread over all
//! partitions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::checks::checker::set::Added;
use crate::checks::checker::{Op, Recorder, Ret};
use crate::world::MAX_GAIN_PPM;
use crate::world::library::Seen;
use crate::world::rpc::{Position, SimulatedRpc};
use roundtable_client::{Client, Error};
use roundtable_core::id::{NodeId, Version};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::future::{ALL_AT_ONCE, join_all};

/// Number of clients that read and write.
const CLIENTS: u32 = 8;
/// Number of clients that only read, each time beside another node. If a leader was cut off lately, that is most
/// often the one: it must not answer with old data.
const READERS: u32 = 4;
/// How often a reader is beside that leader then, and another client writes the key that it led.
const DRAWN_TO_DEPOSED: f64 = 0.7;
/// A client's next name in the history is this much higher: client 3 becomes 1003.
const NAME_STEP: u32 = 1000;
/// How often a client first asks any node instead of the leader, so that nodes have requests to forward.
const DETOURS: f64 = 0.1;
pub(crate) const REGISTERS: [&str; 4] = ["r0", "r1", "r2", "r3"];
pub(crate) const SWAPPED: [&str; 2] = ["s0", "s1"];
pub(crate) const COUNTERS: [&str; 3] = ["n0", "n1", "n2"];
const BRIEF: [&str; 2] = ["b0", "b1"];
/// The prefix of every element of the set.
pub(crate) const ELEMENT: &str = "e.";

/// What all clients saw. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Clients {
    pub(crate) recorder: Recorder,
    pub(crate) results: Arc<Mutex<Results>>,
}

#[derive(Debug, Default)]
pub(crate) struct Results {
    pub(crate) elements: BTreeMap<Vec<u8>, Added>,
    /// The number of operations so far, which makes values unique.
    begun: u64,
    pub(crate) completed: u64,
    pub(crate) unknown: u64,
    pub(crate) failed: u64,
}

impl Clients {
    /// Runs all clients; every second one beside one of `nodes`. Returns how many of their operations were answered.
    pub(crate) async fn run(
        self,
        nodes: Vec<NodeId>,
        rpc: SimulatedRpc,
        mut rng: StdRng,
        closing: CancellationToken,
    ) -> Seen {
        let think_ms = rng.random_range(20..80);
        let user = |index| {
            let anchor = nodes.choose(&mut rng).copied().filter(|_| index % 2 == 0);
            let rpc = rpc.beside(anchor);
            let user = User {
                all: self.clone(),
                client: rpc.client(&mut rng).0,
                rpc,
                rng: StdRng::from_rng(&mut rng),
                only_reads: index >= CLIENTS,
                anchor,
                name: index,
                seen: BTreeMap::new(),
            };
            user.run(think_ms, closing.clone())
        };
        join_all(ALL_AT_ONCE, (0..CLIENTS + READERS).map(user)).await;
        Ok(self.completed())
    }

    /// The number of operations that were answered.
    pub(crate) fn completed(&self) -> u64 {
        lock(&self.results).completed
    }

    fn count<T>(&self, result: &Result<T, Error>) {
        let mut results = lock(&self.results);
        match result {
            Ok(_) | Err(Error::Conflict { .. }) => results.completed += 1,
            Err(Error::Unknown) => results.unknown += 1,
            Err(_) => results.failed += 1,
        }
    }
}

struct User {
    all: Clients,
    client: Client,
    rpc: SimulatedRpc,
    rng: StdRng,
    only_reads: bool,
    anchor: Option<NodeId>,
    /// Its name in the history; it takes a new one after each unknown outcome.
    name: u32,
    /// For compare-and-swap: the last version that it saw of each key.
    seen: BTreeMap<&'static str, Option<Version>>,
}

impl User {
    /// `think_ms` is the longest pause between two operations.
    async fn run(mut self, think_ms: u64, closing: CancellationToken) {
        while !closing.is_cancelled() {
            self.act().await;
            sleep(Duration::from_millis(self.rng.random_range(1..=think_ms))).await;
        }
    }

    async fn act(&mut self) {
        let number = {
            let mut results = lock(&self.all.results);
            results.begun += 1;
            results.begun
        };
        let value = number.to_string().into_bytes();
        let deposed = self.rpc.deposed().filter(|_| self.rng.random_bool(DRAWN_TO_DEPOSED));
        let somewhere = self.rpc.nodes().choose(&mut self.rng).copied();
        let [register, swapped, counter, brief] = [&REGISTERS[..], &SWAPPED, &COUNTERS, &BRIEF]
            .map(|keys| keys.choose(&mut self.rng).copied().unwrap_or_default());
        if self.only_reads {
            let (node, key) = deposed.map_or((somewhere, register), |(leader, led)| (Some(leader), led));
            self.rpc.move_to(Position { anchor: node, first: node });
            return self.record(key, Op::Get).await;
        }
        let first = somewhere.filter(|_| self.rng.random_bool(DETOURS));
        self.rpc.move_to(Position { anchor: self.anchor, first });
        if let Some((_, led)) = deposed {
            return self.record(led, Op::Put(value)).await;
        }
        let (key, op) = match self.rng.random_range(0..100) {
            0..14 => (register, Op::Get),
            14..26 => (register, Op::Put(value)),
            26..30 => (register, Op::Delete),
            30..36 => (swapped, Op::Get),
            36..46 => (swapped, Op::Swap(self.seen.get(swapped).copied().flatten(), value)),
            46..62 => (counter, Op::Increment(self.rng.random_range(1..1000))),
            62..68 => (counter, Op::Get),
            68..76 => (brief, Op::Get),
            76..84 => (brief, Op::PutFor(value, Duration::from_millis(self.rng.random_range(200..1500)))),
            _ => return self.add_element(format!("{ELEMENT}{number}"), value).await,
        };
        self.record(key, op).await;
    }

    /// Runs an operation, and records it in the history.
    async fn record(&mut self, key: &'static str, op: Op) {
        let promised = match op.clone() {
            Op::PutFor(value, ttl) => Op::PutFor(value, least_life(ttl)),
            op => op,
        };
        self.note_time();
        let pending = self.all.recorder.invoke(self.name, key.as_bytes(), promised);
        let client = &self.client;
        let result = match op {
            Op::Get => client.get(key).await.map(|entry| Ret::Entry(entry.map(|it| (it.value, it.version)))),
            Op::Put(value) => client.put(key, value).await.map(Ret::Written),
            Op::PutFor(value, ttl) => client.put_with_ttl(key, value, ttl).await.map(Ret::Written),
            Op::Delete => client.delete(key).await.map(Ret::Deleted),
            Op::Swap(expected, value) => {
                client.compare_and_swap(key, expected, value).await.map(Ret::Written)
            }
            Op::Increment(by) => client.increment(key, by).await.map(Ret::Sum),
        };
        match &result {
            Ok(Ret::Entry(entry)) => _ = self.seen.insert(key, entry.as_ref().map(|(_, version)| *version)),
            Ok(Ret::Written(version)) => _ = self.seen.insert(key, Some(*version)),
            Err(Error::Conflict { version }) => _ = self.seen.insert(key, *version),
            Err(Error::Unknown) => self.name += NAME_STEP,
            _ => {}
        }
        self.all.count(&result);
        self.note_time();
        pending.settle(result);
    }

    async fn add_element(&self, key: String, value: Vec<u8>) {
        let result = self.client.put(key.as_str(), value).await;
        self.all.count(&result);
        let added = match result {
            Ok(_) => Added::Surely,
            Err(Error::Unknown) => Added::Perhaps,
            Err(_) => Added::Never,
        };
        lock(&self.all.results).elements.insert(key.into_bytes(), added);
    }

    fn note_time(&self) {
        self.all.recorder.set_time(self.rpc.now().since(Timestamp::ZERO));
    }
}

/// The shortest time that a key with this time to live must exist: the leader's clock may be fast, and a partition's
/// time is in whole milliseconds.
pub(crate) fn least_life(ttl: Duration) -> Duration {
    let fast = u32::try_from(1_000_000 + MAX_GAIN_PPM).unwrap_or(u32::MAX);
    (ttl * 1_000_000 / fast).saturating_sub(Duration::from_millis(2))
}
