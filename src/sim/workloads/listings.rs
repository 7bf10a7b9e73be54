//! Transactions move jobs from one key to another, while a client on an unsteady link lists them with `scan_atomic`.
//!
//! **Property.** Each listing is one read of all keys, present or absent, in a strictly serializable history.
//!
//! **Method.** A move deletes the job's key, and creates one that ends with the transaction's name. So a listing tells, for
//! each job, which transaction it has seen last, and the checker of transactions can take the job as one key. A listing
//! without the job has seen none.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{OptionFuture, join4};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::pieces::commit_in_pieces;
use crate::checks::checker::transactions::{self, Name, Seen as Observed};
use crate::checks::invariants::Violation;
use crate::world::library::Seen;
use crate::world::rpc::SimulatedRpc;
use roundtable_client::internal::Parts;
use roundtable_client::{Client, Error, Outcome};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_net::Rpc;
use roundtable_state_machine::{Condition, Database, Operation, logged};
use roundtable_wire::{Request, Response, RpcError};

const PROPERTY: &str = "an atomic scan is of one moment";
const JOBS: usize = 4;
/// The longest pause of a client, in milliseconds.
const MAX_PAUSE_MS: u64 = 3000;
/// The same for a writer that is busy.
const BUSY_PAUSE_MS: u64 = 30;
/// Follows the prefix in the keys that are no jobs.
const NOISE: &str = "noise/";

/// The circumstances of the clients.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Listings {
    /// Each request of the reader is delayed by up to so many milliseconds.
    pub(crate) jitter_ms: u64,
    /// Whether one of the two movers commits in pieces.
    pub(crate) stages: bool,
    /// Whether the keys never stop changing. Then plain writes, expiries and flushes occur too.
    pub(crate) is_busy: bool,
}

/// A link on which requests overtake each other.
#[derive(Clone)]
struct UnsteadyLink {
    rpc: SimulatedRpc,
    jitter_ms: u64,
    rng: Arc<Mutex<StdRng>>,
}

impl Rpc for UnsteadyLink {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        let delay = lock(&self.rng).random_range(0..=self.jitter_ms);
        sleep(Duration::from_millis(delay)).await;
        self.rpc.call(to, request, limit).await
    }

    fn linked(&self) -> Vec<NodeId> {
        self.rpc.linked()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}

/// What the clients share.
struct Board {
    rpc: SimulatedRpc,
    /// Begins the keys of the jobs. Beside each job, a *head* names its last transaction for the movers.
    prefix: String,
    closing: CancellationToken,
    history: Mutex<Vec<Observed>>,
}

fn name_in(text: &[u8]) -> Name {
    String::from_utf8_lossy(text).parse().expect("a transaction's name")
}

impl Board {
    fn now(&self) -> Duration {
        Duration::from_micros(self.rpc.now().as_micros())
    }

    /// Returns whether the clients go on.
    async fn pause(&self, rng: &mut StdRng, most_ms: u64) -> bool {
        sleep(Duration::from_millis(rng.random_range(10..most_ms))).await;
        !self.closing.is_cancelled()
    }

    /// Writes keys that expire under the prefix. Now and then it flushes another database, which ends a leader's record.
    async fn keep_writing(&self, mut rng: StdRng) {
        let client = self.rpc.client(&mut rng).0;
        while self.pause(&mut rng, BUSY_PAUSE_MS).await {
            let key = format!("{}{NOISE}{}", self.prefix, rng.random_range(0..50));
            let operation = if rng.random_bool(0.01) {
                Operation::Flush { key: key.into(), database: Database::all().last() }
            } else {
                Operation::Put { key: key.into(), value: Vec::new(), ttl_ms: Some(rng.random_range(1..500)) }
            };
            // No listing is checked against these writes.
            drop(client.internal().write(operation).await);
        }
    }

    async fn keep_moving(&self, mut rng: StdRng, stages: bool, is_busy: bool) {
        let client = self.rpc.client(&mut rng).0;
        let mut pause_ms = MAX_PAUSE_MS;
        while self.pause(&mut rng, pause_ms).await {
            // Moves come in bursts.
            pause_ms = if is_busy || rng.random() { BUSY_PAUSE_MS } else { MAX_PAUSE_MS };
            let count = rng.random_range(1..=JOBS);
            let jobs = (0..JOBS).sample(&mut rng, count);
            // After a failed read, nothing was written.
            if let Ok(Some(observed)) = self.move_jobs(&client, &jobs, rng.random(), stages).await {
                lock(&self.history).push(observed);
            }
        }
    }

    /// `None`: the transaction was refused.
    async fn move_jobs(
        &self,
        client: &Client,
        jobs: &[usize],
        name: Name,
        stages: bool,
    ) -> Result<Option<Observed>, Error> {
        let (began, view) = (self.now(), client.internal().known_view().await?);
        let (mut reads, mut heads, mut writes) = (BTreeMap::new(), Vec::new(), Vec::new());
        for job in jobs {
            let head = format!("head/{}{job}", self.prefix);
            let entry = client.get(&head).await?;
            let before = entry.as_ref().map(|entry| name_in(&entry.value));
            reads.insert(job.to_string(), before);
            writes.extend(before.map(|before| (format!("{}{job}/{before}", self.prefix), None)));
            writes.push((format!("{}{job}/{name}", self.prefix), Some(Vec::new())));
            writes.push((head.clone(), Some(name.to_string().into_bytes())));
            heads.push((head, entry.map(|entry| entry.version)));
        }
        let is_certain = if stages {
            let mut parts = Parts::new();
            // A part has its changes in the order of their keys.
            writes.sort();
            for (key, version) in heads {
                let unchanged = version.map_or(logged::Condition::Absent, logged::Condition::Version);
                let part = parts.entry(view.partition_of(key.as_bytes()).span).or_default();
                part.conditions.push((key.as_str().into(), unchanged));
            }
            for (key, value) in writes {
                let put = |value| logged::Change::Put { value, ttl_ms: None, token: None };
                let change = value.map_or(logged::Change::Delete { token: None }, put);
                let part = parts.entry(view.partition_of(key.as_bytes()).span).or_default();
                part.changes.push((key.as_str().into(), change));
            }
            commit_in_pieces(client, view.swarm, parts, 3, name).await.is_some()
        } else {
            let mut transaction = client.transaction();
            for (key, version) in heads {
                transaction = transaction.require(key, version.map_or(Condition::Absent, Condition::Version));
            }
            for (key, value) in writes {
                transaction = match value {
                    Some(value) => transaction.put(key, value),
                    None => transaction.delete(key),
                };
            }
            match transaction.commit().await {
                Err(error) if error.outcome() == Outcome::NotApplied => return Ok(None),
                committed => committed.is_ok(),
            }
        };
        let writes = reads.keys().cloned().collect();
        Ok(Some(Observed { name, reads, writes, began, ended: is_certain.then(|| self.now()) }))
    }

    /// Returns the number of listings that it has got.
    async fn keep_listing(&self, mut rng: StdRng, jitter_ms: u64) -> Seen {
        let link = UnsteadyLink {
            rpc: self.rpc.clone(),
            jitter_ms,
            rng: Arc::new(StdRng::from_rng(&mut rng).into()),
        };
        // Its plain scans would be stale.
        let client =
            roundtable_client::internal::client_over(link, self.rpc.clock(0), StdRng::from_rng(&mut rng))
                .stale();
        let mut listings = 0;
        while self.pause(&mut rng, MAX_PAUSE_MS / 6).await {
            let began = self.now();
            let Ok(entries) = client.scan_atomic(&self.prefix).await else { continue };
            let mut reads: BTreeMap<_, _> = (0..JOBS).map(|job| (job.to_string(), None)).collect();
            for (key, _) in &entries {
                let key = String::from_utf8_lossy(&key[self.prefix.len()..]);
                if key.starts_with(NOISE) {
                    continue;
                }
                let (job, name) = key.split_once('/').expect("the key of a job");
                if let Some(Some(other)) = reads.insert(job.to_owned(), Some(name_in(name.as_bytes()))) {
                    return Err(Violation::new(
                        PROPERTY,
                        format!("it has the job {job} of {other} and of {name}"),
                    ));
                }
            }
            let (name, writes, ended) = (rng.random(), [].into(), Some(self.now()));
            lock(&self.history).push(Observed { name, reads, writes, began, ended });
            listings += 1;
        }
        Ok(listings)
    }
}

impl Listings {
    /// Returns the number of listings.
    pub(crate) async fn run(self, rpc: SimulatedRpc, mut rng: StdRng, closing: CancellationToken) -> Seen {
        let prefix = format!("jobs/{}/", rng.random::<u32>());
        let board = Board { rpc, prefix, closing, history: Mutex::default() };
        let [first, second, third, fourth] = [(); 4].map(|()| StdRng::from_rng(&mut rng));
        let writer = OptionFuture::from(self.is_busy.then(|| board.keep_writing(fourth)));
        let ((), (), _, listings) = join4(
            board.keep_moving(first, false, self.is_busy),
            board.keep_moving(second, self.stages, self.is_busy),
            writer,
            board.keep_listing(third, self.jitter_ms),
        )
        .await;
        let violation = transactions::violation(&lock(&board.history));
        violation.map_or(listings, |what| Err(Violation::new(PROPERTY, what)))
    }
}
