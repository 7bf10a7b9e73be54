//! Cached readers beside writers. **Property:** all their operations are linearizable.
//!
//! `handovers` writes at moments that a storm seldom hits.

mod handovers;
mod link;
#[cfg(test)]
mod planted;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::clients::least_life;
use crate::checks::checker::{Op, Pending, Recorder, Ret, Verdict};
use crate::checks::invariants::Violation;
use crate::world::library::{Seen, TICK};
use crate::world::rpc::SimulatedRpc;
use link::{Delays, ReaderLink};
use roundtable_client::{Client, Error, TransactionError};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::future::{ALL_AT_ONCE, boxed, join_all};

const KEYS: [&str; 4] = ["c0", "c1", "c2", "c3"];
/// A cache with room for all of them, and one from which other keys displace them.
const CACHE_BYTES: [usize; 2] = [1 << 20, 1700];

struct Users {
    rpc: SimulatedRpc,
    closing: CancellationToken,
    recorder: Recorder,
    /// What the last recorded operation on each key has returned.
    last: Mutex<BTreeMap<&'static str, Ret>>,
}

/// Returns how many reads the caches have answered.
pub(crate) async fn read_and_write(rpc: SimulatedRpc, mut rng: StdRng, closing: CancellationToken) -> Seen {
    let delays = Delays { grants: 0.2, renewals: 0.02, invalidations: 0.3, puts: 0.4 };
    let readers = CACHE_BYTES.map(|bytes| ReaderLink::new(&rpc, &mut rng, delays).client(bytes));
    // The second writer has the keys in its own cache.
    let writers = [rpc.client(&mut rng).0, readers[0].clone()];
    let users = Users { rpc, closing, recorder: Recorder::default(), last: Mutex::default() };
    let mut tasks = vec![boxed(users.displace(&readers[1]))];
    for (number, writer) in (0..).zip(&writers) {
        tasks.push(boxed(users.write(number, writer, StdRng::from_rng(&mut rng))));
    }
    for (number, reader) in (10..).zip(&readers) {
        for key in KEYS {
            tasks.push(boxed(users.read(number, reader, key)));
        }
    }
    join_all(ALL_AT_ONCE, tasks).await;
    let what = match users.recorder.history().check() {
        Verdict::Linearizable => return Ok(readers.iter().map(|reader| reader.cache_stats().hits).sum()),
        Verdict::Violation(found) => found.to_string(),
        Verdict::GaveUp(key) => format!("the search for {} took too long", key.escape_ascii()),
    };
    Err(Violation::new("cached reads are linearizable", what))
}

impl Users {
    fn invoke(&self, user: u32, key: &str, op: Op) -> Pending {
        self.recorder.set_time(self.rpc.now().since(Timestamp::ZERO));
        self.recorder.invoke(user, key.as_bytes(), op)
    }

    /// Leaves out reads that repeat the one before them: there are thousands.
    fn settle(&self, key: &'static str, pending: Pending, result: Result<Ret, Error>) {
        self.recorder.set_time(self.rpc.now().since(Timestamp::ZERO));
        let before = result.as_ref().ok().and_then(|ret| lock(&self.last).insert(key, ret.clone()));
        match result {
            Ok(ret @ Ret::Entry(_)) if before.as_ref() == Some(&ret) => pending.failed(),
            result => pending.settle(result),
        }
    }

    async fn get(&self, user: u32, client: &Client, key: &'static str) {
        let pending = self.invoke(user, key, Op::Get);
        let entry = client.get(key).await;
        self.settle(key, pending, entry.map(|entry| Ret::Entry(entry.map(|it| (it.value, it.version)))));
    }

    async fn read(&self, user: u32, client: &Client, key: &'static str) {
        while !self.closing.is_cancelled() {
            self.get(user, client, key).await;
            sleep(TICK).await;
        }
    }

    /// Now and then fills a cache with other keys.
    async fn displace(&self, client: &Client) {
        while !self.closing.is_cancelled() {
            sleep(Duration::from_secs(1)).await;
            for read in 0..18 {
                drop(client.get(format!("absent{}", read / 3)).await);
            }
        }
    }

    async fn write(&self, user: u32, client: &Client, mut rng: StdRng) {
        while !self.closing.is_cancelled() {
            sleep(Duration::from_millis(rng.random_range(10..300))).await;
            let at = rng.random_range(0..KEYS.len());
            let (key, value) = (KEYS[at], rng.random::<u32>().to_string().into_bytes());
            match rng.random_range(0..7) {
                0 => self.get(user, client, key).await,
                1 => {
                    let pending = self.invoke(user, key, Op::Delete);
                    self.settle(key, pending, client.delete(key).await.map(Ret::Deleted));
                }
                2 => {
                    let ttl = Duration::from_millis(rng.random_range(100..500));
                    let pending = self.invoke(user, key, Op::PutFor(value.clone(), least_life(ttl)));
                    let written = client.put_with_ttl(key, value, ttl).await;
                    self.settle(key, pending, written.map(Ret::Written));
                }
                3 => self.write_both(user, client, [key, KEYS[(at + 1) % KEYS.len()]], &value).await,
                _ => {
                    let pending = self.invoke(user, key, Op::Put(value.clone()));
                    let limit = Duration::from_millis(if rng.random_bool(0.2) { 100 } else { 60_000 });
                    let written = timeout(limit, client.put(key, value)).await.unwrap_or(Err(Error::Unknown));
                    self.settle(key, pending, written.map(Ret::Written));
                }
            }
        }
    }

    async fn write_both(&self, user: u32, client: &Client, keys: [&'static str; 2], value: &[u8]) {
        let pending = keys.map(|key| (key, self.invoke(user, key, Op::Put(value.to_vec()))));
        let result = match client.transaction().put(keys[0], value).put(keys[1], value).commit().await {
            Ok(_) => Ok(Ret::Done),
            Err(TransactionError::Store(error)) => Err(error),
            Err(_) => Err(Error::Locked),
        };
        for (key, pending) in pending {
            self.settle(key, pending, result.clone());
        }
    }
}
