//! A pool in the middle of the storm: its members come, go and lose their locks, while callers send requests. Functions
//! fail and save slowly, and those of one member never start.
//!
//! **Properties.** The function of a shard never runs twice at once, and its tokens grow. No request is handled twice, and
//! none whose error says that it wasn't. In the end, every shard answers.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::checks::invariants::Violation;
use crate::world::library::Seen;
use crate::world::rpc::SimulatedRpc;
use roundtable_client::{Client, Outcome, Serve, Shard, ShardError, ShardResult};
use roundtable_core::id::FencingToken;
use roundtable_core::sync::lock;
use roundtable_net::future::{ALL_AT_ONCE, boxed, join_all};
use roundtable_ring::{PartitionCount, RingPosition};

const POOL: &str = "carts";
const SHARDS: u32 = 6;
const LEASE: Duration = Duration::from_secs(2);
/// What a function takes to save when its shard moves.
const SAVE: Duration = Duration::from_millis(50);
/// From the end of all faults until every shard has its owner: longer than any wait and any lease.
const SETTLED: Duration = Duration::from_secs(15);
/// Requests whose number is a multiple of this are handled, but get no reply.
const NO_REPLY: u64 = 20;
/// Likewise, those that are answered with an error, and those at which the function fails during the storm.
const ERROR: u64 = 7;
const FATAL: u64 = 97;
/// During the storm, each fifth function takes this long to save.
const SLOW_SAVE: Duration = Duration::from_secs(3);

/// What all members and callers have seen.
#[derive(Default, Clone)]
struct Ledger(Arc<Mutex<Entries>>);

#[derive(Default)]
struct Entries {
    /// The token of each shard's last owner, and whether its function still runs.
    owners: BTreeMap<u32, (FencingToken, bool)>,
    /// How often a function has started.
    starts: u64,
    last_request: u64,
    is_stormy: bool,
    /// What every save takes beyond [`SAVE`].
    save_delay: Duration,
    handled: BTreeSet<u64>,
    refused: BTreeSet<u64>,
    answered: u64,
    violation: Option<Violation>,
}

/// A function that runs.
struct Running(Ledger, u32);

impl Drop for Running {
    fn drop(&mut self) {
        lock(&self.0.0).owners.entry(self.1).and_modify(|(_, runs)| *runs = false);
    }
}

impl Ledger {
    fn check(&self, holds: bool, property: &'static str, what: impl FnOnce() -> String) {
        if !holds {
            lock(&self.0).violation.get_or_insert_with(|| Violation::new(property, what()));
        }
    }

    fn member(&self, client: &Client) -> Serve {
        self.member_failing_at(client, |_| false)
    }

    /// A member whose function can't start for some shards.
    fn member_failing_at(&self, client: &Client, fails: fn(u32) -> bool) -> Serve {
        let ledger = self.clone();
        client.shards(POOL).serve(move |shard| ledger.clone().own(shard, fails)).count(SHARDS).lease(LEASE)
    }

    async fn own(self, mut shard: Shard, fails: fn(u32) -> bool) -> ShardResult {
        let (number, token) = (shard.number(), shard.token());
        let before = lock(&self.0).owners.insert(number, (token, true));
        lock(&self.0).starts += 1;
        let _running = Running(self.clone(), number);
        let is_alone = before.is_none_or(|(earlier, runs)| earlier < token && !runs);
        self.check(is_alone, "one owner", || format!("shard {number} has token {token} after {before:?}"));
        if fails(number) {
            return Err("no price list".into());
        }
        while let Some((id, request)) = shard.next_json::<u64>().await {
            let is_first = lock(&self.0).handled.insert(id);
            self.check(is_first, "no request handled twice", || format!("request {id}"));
            if id.is_multiple_of(FATAL) && lock(&self.0).is_stormy {
                return Err("a fatal request".into());
            } else if id.is_multiple_of(ERROR) {
                request.fail(id);
            } else if !id.is_multiple_of(NO_REPLY) {
                request.reply_json(&id);
            }
        }
        let Entries { is_stormy, starts, save_delay, .. } = *lock(&self.0);
        sleep(if is_stormy && starts.is_multiple_of(5) { SLOW_SAVE } else { SAVE + save_delay }).await;
        Ok(())
    }

    /// Sends one request. `Ok`: it was answered, or is one of those without a reply.
    async fn request(&self, client: &Client) -> Result<(), ShardError> {
        let key = lock(&self.0).last_request.to_string();
        self.request_for(client, key).await
    }

    async fn request_for(&self, client: &Client, key: String) -> Result<(), ShardError> {
        let id = {
            let mut entries = lock(&self.0);
            entries.last_request += 1;
            entries.last_request
        };
        match client.shards(POOL).request_json::<u64>(key, &id).await {
            Ok(answer) => {
                self.check(answer == id, "an answer goes to its caller", || format!("{id} got {answer}"));
                lock(&self.0).answered += 1;
                Ok(())
            }
            Err(ShardError::Failed(error)) if error == id.to_string() => Ok(()),
            Err(error) if error.outcome() == Outcome::NotApplied => {
                lock(&self.0).refused.insert(id);
                Err(error)
            }
            Err(_) if id.is_multiple_of(NO_REPLY) && lock(&self.0).handled.contains(&id) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns how many requests were answered.
    fn verdict(&self) -> Seen {
        let entries = lock(&self.0);
        match (&entries.violation, entries.refused.intersection(&entries.handled).next()) {
            (Some(violation), _) => Err(violation.clone()),
            (None, Some(id)) => {
                Err(Violation::new("a refused request is not handled", format!("request {id}")))
            }
            (None, None) => Ok(entries.answered),
        }
    }
}

/// A key that belongs to this shard.
fn key_of(shard: u32) -> String {
    let count = PartitionCount::new(SHARDS).expect("a valid number");
    let fits = |key: &String| count.partition_of(RingPosition::of_key(key.as_bytes())).0 == shard;
    (0..u32::MAX).map(|key| key.to_string()).find(fits).expect("every shard has keys")
}

/// One process of the application.
struct Process {
    rpc: SimulatedRpc,
    rng: StdRng,
    ledger: Ledger,
    closing: CancellationToken,
}

impl Process {
    /// Links that share the fate of one node when the network is cut.
    fn links(&mut self) -> SimulatedRpc {
        self.rpc.beside(self.rpc.nodes().choose(&mut self.rng).copied())
    }

    fn ms(&mut self, most: u64) -> Duration {
        Duration::from_millis(self.rng.random_range(most / 10..most))
    }

    /// A member that stays until `end`. Until `closing`, it now and then renews nothing for longer than its lease.
    async fn stay(mut self, end: CancellationToken, fails: fn(u32) -> bool) {
        let (client, drops_renewals) = self.links().client(&mut self.rng);
        let ledger = self.ledger.clone();
        let serving = async {
            // It cannot join during an outage.
            while ledger.member_failing_at(&client, fails).until(end.clone().cancelled_owned()).await.is_err()
                && !end.is_cancelled()
            {
                sleep(SAVE).await;
            }
        };
        let failing = async {
            while timeout(self.ms(10_000), self.closing.cancelled()).await.is_err() {
                drops_renewals.store(true, Ordering::Relaxed);
                sleep(LEASE + self.ms(2_000)).await;
                drops_renewals.store(false, Ordering::Relaxed);
            }
        };
        join(serving, failing).await;
    }

    /// One member after the other. Each leaves in order, or is dropped.
    async fn visit(mut self) {
        while !self.closing.is_cancelled() {
            let (client, _) = self.links().client(&mut self.rng);
            let (leaves, dropped) = (self.ms(5_000), self.ms(8_000));
            drop(timeout(dropped, self.ledger.member(&client).until(sleep(leaves)).into_future()).await);
            sleep(self.ms(2_000)).await;
        }
    }

    async fn call(mut self) {
        let (client, _) = self.links().client(&mut self.rng);
        while !self.closing.is_cancelled() {
            let deadline = self.ms(4_000);
            drop(self.ledger.request(&client.with_deadline(deadline)).await);
            sleep(self.ms(100)).await;
        }
    }
}

/// Returns how many requests were answered.
pub(crate) async fn run(rpc: SimulatedRpc, mut rng: StdRng, closing: CancellationToken) -> Seen {
    let (ledger, end) = (Ledger::default(), CancellationToken::new());
    let (client, _) = rpc.client(&mut rng);
    let mut process = || Process {
        rpc: rpc.clone(),
        rng: StdRng::from_rng(&mut rng),
        ledger: ledger.clone(),
        closing: closing.clone(),
    };
    lock(&ledger.0).is_stormy = true;
    let members = [
        process().stay(end.clone(), |_| false),
        process().stay(end.clone(), |_| false),
        process().stay(end.clone(), |_| true),
    ];
    let others = [boxed(process().visit()), boxed(process().call()), boxed(process().call())];
    let checking = async {
        join_all(ALL_AT_ONCE, others).await;
        lock(&ledger.0).is_stormy = false;
        sleep(SETTLED).await;
        let requests = (0..SHARDS).map(|shard| ledger.request_for(&client, key_of(shard)));
        let answers = join_all(ALL_AT_ONCE, requests).await;
        ledger.check(answers.iter().all(Result::is_ok), "every shard is served", || format!("{answers:?}"));
        end.cancel();
    };
    join(join_all(ALL_AT_ONCE, members), checking).await;
    ledger.verdict()
}
