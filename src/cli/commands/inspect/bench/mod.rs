//! `bench`: generates load and measures it.
//!
//! Closed loop: each of `clients` times `pipeline` tasks sends its next operation when the last one is answered. So a
//! slow answer also delays the operations after it, as in an application that waits for its answers; `bench` does not
//! simulate a fixed request rate. All tasks share `connections` clients.

mod day;
mod messages;
mod plan;
mod report;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clap::{ArgMatches, Args};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hdrhistogram::Histogram;
use indicatif::ProgressBar;
use rand::rngs::StdRng;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::commands::Command;
use crate::connect::{Client, Session, Target, connect};
use crate::output::exit::Failure;
use crate::output::progress;
use crate::output::render::Output;
pub(crate) use messages::echo;
use messages::{Receivers, Sender};
use plan::{Mix, Plan};
use report::Report;
use roundtable_client::report::plural;
use roundtable_client::{Error, LockError, LockGuard};
use roundtable_state_machine::MAX_DEADLINE;

/// Concurrent operations while the keys are written before the measurement and removed after it.
const BULK_IN_FLIGHT: usize = 256;
/// Interval between updates of the progress bar.
const PROGRESS_EVERY: Duration = Duration::from_millis(200);
/// Lower bound of the histogram; a shorter latency counts as this.
const LEAST_NANOS: u64 = 1_000;
/// Upper bound of the histogram, longer than any deadline; a longer latency counts as this.
const MOST_NANOS: u64 = 120_000_000_000;
/// Significant digits of the histogram.
const DIGITS: u8 = 3;

/// Measure the speed of the swarm from here
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable bench
  roundtable bench --op get --clients 64 --seconds 30
  roundtable bench --op lock --clients 16            separate locks per client
  roundtable bench --op lock --clients 16 --keys 1   one lock for all
  roundtable bench --op mixed --pipeline 16 --format json > result.json

The keys get a new prefix under bench/, and are removed afterwards, unless --keep is given.")]
pub(crate) struct Bench {
    #[command(flatten)]
    plan: Plan,
}

impl Command for Bench {
    fn check(&self, _: &ArgMatches) -> Result<(), String> {
        self.plan.check()
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let mut sessions: Vec<Session> = Vec::with_capacity(self.plan.connections);
        for _ in 0..self.plan.connections {
            sessions.push(connect(target).await?);
        }
        let first = &sessions[0].client;
        if matches!(self.plan.mix, Mix::Get | Mix::Mixed | Mix::Day) {
            self.load(first).await?;
        }
        let receivers = Receivers::start(&self.plan, target, first).await?;
        let report = self.measure(&sessions, receivers.as_ref()).await?;
        if let Some(receivers) = receivers {
            receivers.end(first).await?;
        } else if !self.plan.keep && self.plan.mix != Mix::Lock {
            self.clear(first).await?;
        }
        output.answer(|| report.text(), || report.json())?;
        if report.latencies.is_empty() {
            return Err(Failure::other(
                "nothing was measured: every operation failed; the report counts the errors",
            ));
        }
        Ok(())
    }
}

impl Bench {
    /// Writes every key once, so that every get finds a value.
    async fn load(&self, client: &Client) -> Result<(), Failure> {
        let bar = bar(self.plan.keys as u64, "writing keys");
        let mut rng = StdRng::seed_from_u64(0);
        let writes = (0..self.plan.keys).map(|number| {
            let value = value(&mut rng, self.plan.bytes_of(number));
            let bar = bar.clone();
            async move {
                client.put(self.plan.key(number), value).await?;
                bar.inc(1);
                Ok::<(), Error>(())
            }
        });
        stream::iter(writes).buffer_unordered(BULK_IN_FLIGHT).try_collect::<()>().await?;
        bar.finish_and_clear();
        Ok(())
    }

    /// Removes the keys.
    async fn clear(&self, client: &Client) -> Result<(), Failure> {
        let bar = bar(self.plan.keys as u64, "removing keys");
        let removals = (0..self.plan.keys).map(|number| {
            let bar = bar.clone();
            async move {
                client.delete(self.plan.key(number)).await?;
                bar.inc(1);
                Ok::<(), Error>(())
            }
        });
        stream::iter(removals).buffer_unordered(BULK_IN_FLIGHT).try_collect::<()>().await?;
        bar.finish_and_clear();
        Ok(())
    }

    /// Takes a lock for each worker, if they write under locks.
    async fn take_locks(&self, client: &Client) -> Result<Vec<LockGuard>, LockError> {
        let lanes = if matches!(self.plan.mix, Mix::Held1 | Mix::Held2) { self.plan.lanes() } else { 0 };
        let take = |lane: usize| async move {
            client
                .lock(format!("bench/{{{}}}/{lane}", lane % self.plan.keys))
                .wait(MAX_DEADLINE)
                .acquire()
                .await
        };
        stream::iter(0..lanes).map(take).buffered(BULK_IN_FLIGHT).try_collect().await
    }

    async fn measure(&self, sessions: &[Session], receivers: Option<&Receivers>) -> Result<Report, Failure> {
        let mut guards = self.take_locks(&sessions[0].client).await?.into_iter();
        let done = Arc::new(AtomicU64::new(0));
        let mut workers = Vec::with_capacity(self.plan.lanes());
        let cache_bytes = if self.plan.cached { 64 << 20 } else { 0 };
        let clients: Vec<_> = sessions.iter().map(|session| session.client.cached(cache_bytes)).collect();
        for (number, client) in (0..self.plan.clients).zip(clients.iter().cycle()) {
            for lane in 0..self.plan.pipeline {
                let client = if self.plan.stale { client.stale() } else { client.clone() };
                let lane = number * self.plan.pipeline + lane;
                workers.push(Worker {
                    guard: guards.next(),
                    client,
                    locks: OwnLocks::of(lane, self.plan.lanes(), self.plan.keys),
                    sender: receivers.map(|receivers| receivers.sender(lane)),
                    plan: self.plan.clone(),
                    // The same keys in each measurement, different ones in each worker.
                    rng: StdRng::seed_from_u64(lane as u64),
                    done: Arc::clone(&done),
                    tally: Tally::new()?,
                });
            }
        }
        // Thousands of workers take seconds to make, so the clock starts only now.
        let start = Instant::now();
        let mut workers: JoinSet<_> =
            workers.into_iter().map(|it| it.run(start + self.plan.duration)).collect();

        let mut per_second = Vec::new();
        let mut tally = Tally::new()?;
        let bar = bar(self.plan.duration.as_millis().try_into().unwrap_or(u64::MAX), "measuring");
        let mut progress = tokio::time::interval(PROGRESS_EVERY);
        let mut seconds = tokio::time::interval_at(start + Duration::from_secs(1), Duration::from_secs(1));
        let mut counted = 0;
        loop {
            tokio::select! {
                worker = workers.join_next() => match worker {
                    Some(Ok(part)) => tally.add(&part),
                    Some(Err(error)) => return Err(Failure::other(format!("a worker failed: {error}"))),
                    None => break,
                },
                _ = progress.tick() => {
                    let passed = start.elapsed().min(self.plan.duration);
                    bar.set_position(passed.as_millis().try_into().unwrap_or(u64::MAX));
                    bar.set_message(format!("measuring: {}", plural::counted(done.load(Ordering::Relaxed), "operation")));
                }
                _ = seconds.tick() => {
                    let now = done.load(Ordering::Relaxed);
                    per_second.push(now - counted);
                    counted = now;
                }
            }
        }
        let elapsed = start.elapsed();
        bar.finish_and_clear();
        Ok(Report {
            plan: self.plan.clone(),
            elapsed,
            latencies: tally.latencies,
            errors: tally.errors,
            missing: tally.missing,
            cycles: (tally.fewest, tally.most),
            per_second,
        })
    }
}

/// The counts of one worker, or of all.
#[derive(Debug)]
struct Tally {
    /// Latencies of successful operations, in nanoseconds.
    latencies: Histogram<u64>,
    /// Number of errors by kind.
    errors: BTreeMap<String, u64>,
    /// Gets that found no key.
    missing: u64,
    /// Successful operations of the slowest worker, and of the fastest one.
    fewest: u64,
    most: u64,
}

impl Tally {
    fn new() -> Result<Self, Failure> {
        let latencies = Histogram::new_with_bounds(LEAST_NANOS, MOST_NANOS, DIGITS)
            .map_err(|error| Failure::other(format!("histogram: {error}")))?;
        Ok(Self { latencies, errors: BTreeMap::new(), missing: 0, fewest: u64::MAX, most: 0 })
    }

    fn add(&mut self, other: &Self) {
        // Both have the same bounds, so this cannot fail.
        let _ = self.latencies.add(&other.latencies);
        for (kind, count) in &other.errors {
            *self.errors.entry(kind.clone()).or_insert(0) += count;
        }
        self.missing += other.missing;
        self.fewest = self.fewest.min(other.latencies.len());
        self.most = self.most.max(other.latencies.len());
    }
}

/// The locks of one worker, taken in turn.
#[derive(Debug)]
struct OwnLocks {
    first: usize,
    step: usize,
    count: usize,
    offset: usize,
}

impl OwnLocks {
    /// The share of worker `lane` among `lanes` workers.
    fn of(lane: usize, lanes: usize, keys: usize) -> Self {
        let first = lane % keys;
        Self { first, step: lanes, count: (keys - first).div_ceil(lanes), offset: 0 }
    }

    fn next(&mut self) -> usize {
        let number = self.first + self.offset * self.step;
        self.offset = (self.offset + 1) % self.count;
        number
    }
}

/// Sends one operation after the other.
struct Worker {
    client: Client,
    /// The lock under which it writes.
    guard: Option<LockGuard>,
    /// Its locks; or its keys, if they have the tag of `guard`.
    locks: OwnLocks,
    /// Only to measure messages and requests.
    sender: Option<Sender>,
    plan: Plan,
    rng: StdRng,
    done: Arc<AtomicU64>,
    tally: Tally,
}

impl Worker {
    /// Sends at least one operation, however late it starts.
    async fn run(mut self, end: Instant) -> Tally {
        let held = self.guard.as_ref().map(|guard| self.client.holding(guard.name(), guard.token()));
        loop {
            let number = match self.plan.mix {
                Mix::Day => day::key(&mut self.rng, self.plan.keys),
                Mix::Held1 => self.locks.next(),
                _ => self.rng.random_range(0..self.plan.keys),
            };
            let key = self.plan.key(number);
            let write = match self.plan.mix {
                Mix::Put | Mix::Txn1 | Mix::Txn2 | Mix::Held1 | Mix::Held2 | Mix::Publish | Mix::Request => {
                    true
                }
                Mix::Get | Mix::Lock => false,
                Mix::Mixed => self.rng.random(),
                Mix::Day => day::writes(&mut self.rng),
            };
            let value = if write { value(&mut self.rng, self.plan.bytes_of(number)) } else { Vec::new() };
            let other = self.other_than(&key);
            let start = Instant::now();
            let outcome = if let Some(sender) = &mut self.sender {
                sender.send(&self.client, number, value).await.map(|()| true)
            } else if self.plan.mix == Mix::Lock {
                self.cycle().await.map(|()| true).map_err(|error| error.to_string())
            } else if matches!(self.plan.mix, Mix::Txn1 | Mix::Txn2) {
                let transaction = self.client.transaction().put(key, value.clone());
                let transaction = match other {
                    Some(other) => transaction.put(other, value),
                    None => transaction,
                };
                transaction.commit().await.map(|_| true).map_err(|error| error.to_string())
            } else if let Some(held) = &held {
                held.put(key, value).await.map(|()| true).map_err(|error| error.to_string())
            } else if write {
                self.client.put(key, value).await.map(|_| true).map_err(|error| error.to_string())
            } else {
                self.client.get(key).await.map(|entry| entry.is_some()).map_err(|error| error.to_string())
            };
            let now = Instant::now();
            let nanos = u64::try_from((now - start).as_nanos()).unwrap_or(u64::MAX);
            match outcome {
                Ok(found) => {
                    self.tally.latencies.saturating_record(nanos);
                    self.tally.missing += u64::from(!found);
                    self.done.fetch_add(1, Ordering::Relaxed);
                }
                Err(error) => *self.tally.errors.entry(kind(&error)).or_insert(0) += 1,
            }
            if now >= end {
                return self.tally;
            }
        }
    }

    /// The second key of a transaction.
    fn other_than(&mut self, first: &[u8]) -> Option<Vec<u8>> {
        if self.plan.mix != Mix::Txn2 {
            return None;
        }
        Some(self.plan.key(self.rng.random_range(0..self.plan.keys))).filter(|other| other != first)
    }

    async fn cycle(&mut self) -> Result<(), LockError> {
        let limit = self.plan.duration.saturating_add(self.client.internal().deadline());
        self.client.lock(key(self.locks.next())).wait(limit).acquire().await?.release().await
    }
}

/// The text of an error without its details, so that errors of one kind are counted together.
fn kind(error: &str) -> String {
    error.split(':').next().unwrap_or_default().to_owned()
}

/// The name of a lock, or the key of a request.
fn key(number: usize) -> Vec<u8> {
    numbered("bench/", number)
}

fn numbered(prefix: &str, number: usize) -> Vec<u8> {
    // `format!` would reserve too little, and allocate twice.
    let mut key = String::with_capacity(prefix.len() + 8);
    write!(key, "{prefix}{number:08}").expect("a string takes any text");
    key.into_bytes()
}

fn value(rng: &mut StdRng, bytes: usize) -> Vec<u8> {
    let mut value = vec![0; bytes];
    rng.fill_bytes(&mut value);
    value
}

fn bar(length: u64, what: &'static str) -> ProgressBar {
    let bar = progress::bar("{bar:40} {percent:>3}% {msg}");
    bar.set_length(length);
    bar.with_message(what)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::commands::parsed;

    #[test]
    fn limits_are_checked_before_anything_runs() {
        for (line, hint) in [
            ("--clients 0", "above 0"),
            ("--clients 100000 --pipeline 100", "--pipeline"),
            ("--value-size 2000000", "--value-size"),
            ("--op publish --value-size 7", "at least 8 bytes"),
            ("--clients 2 --connections 3", "--connections"),
        ] {
            let error = parsed::<Bench>(line).expect_err(line);
            assert!(error.contains(hint), "{line}: {error}");
        }
    }

    fn some_of(lane: usize, lanes: usize, keys: usize) -> Vec<usize> {
        let mut locks = OwnLocks::of(lane, lanes, keys);
        (0..5).map(|_| locks.next()).collect()
    }

    #[test]
    fn locks_are_shared_out_and_taken_in_turn() {
        assert_eq!(some_of(1, 4, 10), [1, 5, 9, 1, 5]);
        assert_eq!(some_of(3, 4, 10), [3, 7, 3, 7, 3]);
        let all: Vec<usize> = (0..16).flat_map(|lane| some_of(lane, 16, 10_000)).collect();
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len());
    }

    #[test]
    fn with_few_keys_each_keeps_to_one_lock() {
        assert_eq!(some_of(3, 16, 16), [3; 5]);
        assert_eq!(some_of(9, 16, 8), [1; 5]);
        assert_eq!(some_of(9, 16, 1), [0; 5]);
    }
}
