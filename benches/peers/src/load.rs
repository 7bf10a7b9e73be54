//! The closed loop that drives a peer from this process, and its results.
//!
//! Each client sends its next operation when the last one is answered, with the same loop, keys and values as
//! `roundtable bench`.

use std::future::Future;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use hdrhistogram::Histogram;
use rand::rngs::StdRng;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use rustix::time::{ClockId, clock_gettime};
use serde::Serialize;
use tokio::task::JoinSet;

use crate::applications::{Application, PAGE_BYTES, Pipeline};
use crate::day;
use crate::servers::Servers;

/// The usual number of different keys.
pub(crate) const KEYS: usize = 10_000;
/// Concurrent clients while many keys are written and nothing is measured.
pub(crate) const FILLERS: usize = 256;
/// Size of a value.
pub(crate) const VALUE_BYTES: usize = 100;
/// Commands in a pipeline.
pub(crate) const PIPELINE: u64 = 16;
/// What Redis clients do, and how many of them.
pub(crate) const REDIS_LOADS: [(Op, usize); 8] = [
    (Op::Put, 1),
    (Op::Get, 1),
    (Op::Put, 50),
    (Op::Get, 50),
    (Op::Put, 500),
    (Op::Get, 500),
    (Op::PipelinedPut, 50),
    (Op::PipelinedGet, 50),
];
/// Clients of the queue.
pub(crate) const QUEUE_CLIENTS: usize = 50;
/// Lower bound of the histogram; a shorter latency counts as this.
const LEAST_NANOS: u64 = 1_000;
/// Upper bound of the histogram; a longer latency counts as this.
const MOST_NANOS: u64 = 120_000_000_000;
/// Significant digits of the histogram.
const DIGITS: u8 = 3;
/// Time limit for writing many keys; a slow peer has fewer keys then.
const FILL_WITHIN: Duration = Duration::from_secs(180);
/// A measurement that exceeds its duration by this much has failed.
const GRACE: Duration = Duration::from_secs(60);

/// The measured operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Op {
    /// Acknowledged writes.
    Put,
    /// Reads of existing keys.
    Get,
    /// Writes, [`PIPELINE`] at a time.
    PipelinedPut,
    /// Reads, [`PIPELINE`] at a time.
    PipelinedGet,
    /// Pushes to one list and pops from it, in turn.
    Queue,
    /// Requests of an application with a Redis client.
    Application(Application),
    /// The mix of [`day`].
    Day,
    /// Transactions that set one key.
    OneKey,
    /// Transactions that set two keys.
    TwoKeys,
    /// Taking and releasing a lock; each client has its own.
    LockDistinct,
    /// Taking and releasing one lock that all clients share.
    LockContended,
    /// Messages on one channel, each until the subscriber has it.
    OneChannel,
    /// The same on a thousand channels.
    ManyChannels,
    /// Requests that another client answers.
    Request,
    /// Requests that Roundtable's nodes answer themselves.
    RequestInNode,
}

impl Op {
    /// The number of channels, if it publishes.
    pub(crate) fn channels(self) -> Option<usize> {
        match self {
            Self::OneChannel => Some(1),
            Self::ManyChannels => Some(1000),
            _ => None,
        }
    }

    /// The number of its keys or channels.
    pub(crate) fn keys(self) -> usize {
        match self {
            Self::Application(application) => application.keys(),
            _ => self.channels().unwrap_or(KEYS),
        }
    }
}

/// One measurement.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Task {
    pub(crate) op: Op,
    /// Concurrent clients.
    pub(crate) clients: usize,
    /// Different keys, chosen at random.
    pub(crate) keys: usize,
    pub(crate) duration: Duration,
}

/// The result of a measurement. Latencies are in microseconds.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Sample {
    /// Successful operations.
    pub(crate) operations: u64,
    /// Time until the last answer.
    pub(crate) seconds: f64,
    /// Median latency.
    pub(crate) p50: u64,
    /// 99th percentile.
    pub(crate) p99: u64,
    /// Longest latency.
    pub(crate) max: u64,
    /// Operations of the slowest client.
    pub(crate) fewest: u64,
    /// Operations of the fastest client.
    pub(crate) most: u64,
    /// Operations that failed.
    pub(crate) failed: u64,
    /// CPU seconds of all servers.
    pub(crate) server_cpu: f64,
    /// CPU seconds of the load generator.
    pub(crate) client_cpu: f64,
    /// Calls of fsync and fdatasync by all servers, where they were counted.
    pub(crate) fsyncs: Option<u64>,
}

/// One step of a client.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Step<'a> {
    /// Write, and wait until it is acknowledged as the peer's row promises.
    Put { key: &'a str, value: &'a [u8] },
    /// Read; a missing key is the error [`Missing`].
    Get { key: &'a str },
    /// Set these keys in one transaction. Where only keys of one partition can be in it, `{tag}` puts them there.
    Transaction { keys: &'a [String], value: &'a [u8] },
    /// Write all these keys, or read them if there is no value, without waiting in between.
    Pipeline { keys: &'a [String], value: Option<&'a [u8]> },
    /// Push a value to a list; without one, pop a value, which must exist.
    Queue { key: &'a str, value: Option<&'a [u8]> },
    /// Send these pipelines on one key, one after the other.
    Application { key: &'a str, pipelines: &'a [Pipeline] },
    /// Take and release a lock.
    Cycle { lock: &'a str },
    /// Publish a message.
    Publish { channel: &'a str, message: &'a [u8] },
    /// Send a request about a key to another client, and wait for its answer.
    Request { key: &'a str, body: &'a [u8] },
}

/// The error for a peer that answers but does not have a written key.
#[derive(Debug)]
pub(crate) struct Missing;

impl std::fmt::Display for Missing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a written key does not exist")
    }
}

impl std::error::Error for Missing {}

/// The client of one closed loop; connected before the clock starts.
pub(crate) trait Client: Send + 'static {
    /// Executes one step. The client is not used after an error.
    fn step(&mut self, step: Step<'_>) -> impl Future<Output = Result<()>> + Send;
}

/// Runs `task` with `clients` and returns the result.
pub(crate) async fn measure<C: Client>(
    servers: &mut Servers,
    mut clients: Vec<C>,
    task: Task,
) -> Result<Sample> {
    match task.op {
        Op::Get | Op::PipelinedGet => clients = write_keys(clients, task.keys).await?,
        Op::Application(Application::PageCache) => {
            clients = write_before(clients, task.keys, |_| PAGE_BYTES, None).await?.0;
        }
        Op::Day => clients = write_before(clients, task.keys, day::value_bytes, None).await?.0,
        _ => {}
    }
    let fsyncs_before = servers.fsyncs()?;
    let server_before = servers.cpu()?;
    let client_before = own_cpu();
    let start = Instant::now();
    let end = start + task.duration;
    let mut loops = JoinSet::new();
    for (number, client) in clients.into_iter().enumerate() {
        loops.spawn(closed_loop(client, number, task, end));
    }
    let mut all = Tally::new()?;
    let collect = async {
        while let Some(tally) = loops.join_next().await {
            all.add(tally??)?;
        }
        Ok::<(), anyhow::Error>(())
    };
    tokio::time::timeout(task.duration + GRACE, collect).await.context("clients hang")??;
    let seconds = start.elapsed().as_secs_f64();
    let client_cpu = own_cpu().saturating_sub(client_before).as_secs_f64();
    servers.check()?;
    let server_cpu = servers.cpu()?.saturating_sub(server_before).as_secs_f64();
    let fsyncs = servers.fsyncs()?.zip(fsyncs_before).map(|(after, before)| after - before);
    if all.latencies.is_empty() {
        return Err(all.first_error.unwrap_or_else(|| anyhow!("no operation ended")));
    }
    if let Some(error) = all.first_error {
        eprintln!("  {} operations failed, the first: {error:#}", all.failed);
    }
    let micros = |nanos: u64| nanos.div_ceil(1000);
    Ok(Sample {
        operations: all.latencies.len(),
        seconds,
        p50: micros(all.latencies.value_at_percentile(50.0)),
        p99: micros(all.latencies.value_at_percentile(99.0)),
        max: micros(all.latencies.max()),
        fewest: all.fewest,
        most: all.most,
        failed: all.failed,
        server_cpu,
        client_cpu,
        fsyncs,
    })
}

/// Writes `keys` keys once each, and returns the clients.
pub(crate) async fn write_keys<C: Client>(clients: Vec<C>, keys: usize) -> Result<Vec<C>> {
    Ok(write_before(clients, keys, |_| VALUE_BYTES, None).await?.0)
}

/// Writes `keys` keys once each, or as many as the time allows, and returns their number.
pub(crate) async fn fill<C: Client>(clients: Vec<C>, keys: usize) -> Result<usize> {
    Ok(write_before(clients, keys, |_| VALUE_BYTES, Some(Instant::now() + FILL_WITHIN)).await?.1)
}

async fn write_before<C: Client>(
    clients: Vec<C>,
    keys: usize,
    bytes_of: fn(usize) -> usize,
    end: Option<Instant>,
) -> Result<(Vec<C>, usize)> {
    let every = clients.len();
    let mut loops = JoinSet::new();
    for (number, mut client) in clients.into_iter().enumerate() {
        loops.spawn(async move {
            let mut rng = StdRng::seed_from_u64(number as u64);
            let mut value = Vec::new();
            let mut written = 0;
            for key in (number..keys).step_by(every) {
                if end.is_some_and(|end| Instant::now() >= end) {
                    break;
                }
                value.resize(bytes_of(key), 0);
                rng.fill_bytes(&mut value);
                client.step(Step::Put { key: &key_name(key), value: &value }).await?;
                written += 1;
            }
            Ok::<_, anyhow::Error>((client, written))
        });
    }
    let (mut back, mut written) = (Vec::with_capacity(every), 0);
    while let Some(client) = loops.join_next().await {
        let (client, count) = client?.context("writing the keys")?;
        back.push(client);
        written += count;
    }
    Ok((back, written))
}

async fn closed_loop<C: Client>(mut client: C, number: usize, task: Task, end: Instant) -> Result<Tally> {
    let Task { op, keys: all, .. } = task;
    // The same keys in each measurement, different ones in each client.
    let mut rng = StdRng::seed_from_u64(number as u64);
    let mut tally = Tally::new()?;
    let lock = key_name(if op == Op::LockDistinct { number } else { 0 });
    let mut value = vec![0; VALUE_BYTES];
    let mut pushes = false;
    let operations = if matches!(op, Op::PipelinedPut | Op::PipelinedGet) { PIPELINE } else { 1 };
    while Instant::now() < end {
        let chosen = if op == Op::Day { day::key(&mut rng, all) } else { rng.random_range(0..all) };
        let key =
            if let Op::Application(application) = op { application.key(chosen) } else { key_name(chosen) };
        let keys: Vec<String>;
        let pipelines: Vec<Pipeline>;
        let step = match op {
            Op::Application(application) => {
                pipelines = application.request(&key, &mut rng);
                Step::Application { key: &key, pipelines: &pipelines }
            }
            Op::PipelinedPut | Op::PipelinedGet => {
                keys = (0..PIPELINE).map(|_| key_name(rng.random_range(0..all))).collect();
                rng.fill_bytes(&mut value);
                Step::Pipeline { keys: &keys, value: (op == Op::PipelinedPut).then_some(&value) }
            }
            Op::Queue => {
                pushes = !pushes;
                Step::Queue { key: "jobs", value: pushes.then_some(&value) }
            }
            Op::Day if day::writes(&mut rng) => {
                value.resize(day::value_bytes(chosen), 0);
                rng.fill_bytes(&mut value);
                Step::Put { key: &key, value: &value }
            }
            Op::OneKey | Op::TwoKeys => {
                keys = vec![format!("{{{key}}}1"), format!("{{{key}}}2")];
                rng.fill_bytes(&mut value);
                Step::Transaction { keys: &keys[..if op == Op::OneKey { 1 } else { 2 }], value: &value }
            }
            Op::Put => {
                rng.fill_bytes(&mut value);
                Step::Put { key: &key, value: &value }
            }
            Op::OneChannel | Op::ManyChannels => Step::Publish { channel: &key, message: &value },
            Op::Request | Op::RequestInNode => Step::Request { key: &key, body: &value },
            Op::Get | Op::Day => Step::Get { key: &key },
            Op::LockDistinct | Op::LockContended => Step::Cycle { lock: &lock },
        };
        let start = Instant::now();
        let outcome = client.step(step).await;
        let nanos = u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX);
        match outcome {
            Ok(()) => tally.latencies.saturating_record_n(nanos, operations),
            Err(error) => {
                tally.failed += 1;
                tally.first_error = Some(error);
                break;
            }
        }
    }
    tally.fewest = tally.latencies.len();
    tally.most = tally.latencies.len();
    Ok(tally)
}

pub(crate) fn key_name(number: usize) -> String {
    format!("bench/{number:08}")
}

/// CPU time of this process so far.
fn own_cpu() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(u64::try_from(time.tv_sec).unwrap_or(0), u32::try_from(time.tv_nsec).unwrap_or(0))
}

/// The counts of one client, or of all.
#[derive(Debug)]
struct Tally {
    /// Latencies of successful operations, in nanoseconds.
    latencies: Histogram<u64>,
    fewest: u64,
    most: u64,
    failed: u64,
    first_error: Option<anyhow::Error>,
}

impl Tally {
    fn new() -> Result<Self> {
        let latencies = Histogram::new_with_bounds(LEAST_NANOS, MOST_NANOS, DIGITS)?;
        Ok(Self { latencies, fewest: u64::MAX, most: 0, failed: 0, first_error: None })
    }

    fn add(&mut self, other: Self) -> Result<()> {
        self.latencies.add(&other.latencies)?;
        self.fewest = self.fewest.min(other.fewest);
        self.most = self.most.max(other.most);
        self.failed += other.failed;
        self.first_error = self.first_error.take().or(other.first_error);
        Ok(())
    }
}
