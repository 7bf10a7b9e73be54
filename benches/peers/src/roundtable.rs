//! Roundtable, driven by its own `bench`.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::io::AsyncReadExt as _;

use crate::bulk::{BulkStore, PREFIX, Pair};
use crate::failover::{self, Connect, Outage};
use crate::links::APART;
use crate::load::{Client, Missing, Op, Sample, Step, Task, VALUE_BYTES, measure};
use crate::overload::{self, LEASE, Writes, Written};
use crate::redis_cluster::OwnClient;
use crate::scaling::Shape;
use crate::servers::{Servers, free_ports, stat};
use crate::setup::Setup;

/// Replicas of each partition, if there are enough nodes.
const REPLICAS: usize = 3;
/// A name of its own: other swarms on this machine are left alone.
const SWARM: &str = "peers";
/// The pool of shards whose members are the nodes.
const POOL: &str = "bench/echo";
/// Interval between readings of the CPU times.
const SAMPLE_EVERY: Duration = Duration::from_millis(10);
/// A `bench` that exceeds its duration by this much has failed.
const GRACE: Duration = Duration::from_secs(60);

/// Exit code of `get` for a missing key.
const NOT_FOUND: i32 = 3;

/// A running swarm.
#[derive(Debug)]
pub(crate) struct Roundtable {
    servers: Servers,
    binary: PathBuf,
    runtime_dir: PathBuf,
    shape: Shape,
    /// Where the nodes answer Redis clients, if these make the load.
    redis_ports: Vec<u16>,
    is_cached: bool,
}

/// The output of `roundtable status`.
#[derive(Debug, Deserialize)]
struct Status {
    replicas: Vec<Replica>,
}

/// The output of `roundtable ring`.
#[derive(Debug, Deserialize)]
struct Ring {
    members: Vec<Member>,
}

#[derive(Debug, Deserialize)]
struct Member {
    owns: usize,
    leads: usize,
}

#[derive(Debug, Deserialize)]
struct Replica {
    has_quorum: bool,
    voters: Vec<String>,
    learners: Vec<String>,
}

impl Status {
    /// Whether every partition has all its replicas. Planned ones do not count.
    fn whole(&self, nodes: usize) -> bool {
        let whole = |replica: &Replica| {
            replica.has_quorum && replica.voters.len() == nodes.min(REPLICAS) && replica.learners.is_empty()
        };
        self.replicas.iter().all(whole)
    }
}

/// The output of `roundtable bench`.
#[derive(Debug, Deserialize)]
struct Report {
    operations: u64,
    seconds: f64,
    latency_us: Latency,
    fewest_per_lane: u64,
    most_per_lane: u64,
    failed: u64,
    missing: u64,
    errors: serde_json::Value,
}

#[derive(Debug, Deserialize)]
struct Latency {
    p50: u64,
    p99: u64,
    max: u64,
}

impl Ring {
    /// Whether all nodes are members, and each leads the partitions that it owns.
    fn settled(&self, nodes: usize) -> bool {
        self.members.len() == nodes && self.members.iter().all(|member| member.owns == member.leads)
    }
}

impl Roundtable {
    pub(crate) async fn start(setup: &Setup, durable: bool, strace: Option<&PathBuf>) -> Result<Self> {
        Self::start_as(setup, Shape { nodes: setup.nodes, ..Shape::default() }, durable, strace).await
    }

    pub(crate) async fn start_as(
        setup: &Setup,
        shape: Shape,
        durable: bool,
        strace: Option<&PathBuf>,
    ) -> Result<Self> {
        Self::start_with(setup, shape, durable, Vec::new(), strace).await
    }

    pub(crate) async fn start_for_redis(setup: &Setup, durable: bool) -> Result<Self> {
        let shape = Shape::default();
        Self::start_with(setup, shape, durable, free_ports(shape.nodes)?, None).await
    }

    async fn start_with(
        setup: &Setup,
        shape: Shape,
        durable: bool,
        redis_ports: Vec<u16>,
        strace: Option<&PathBuf>,
    ) -> Result<Self> {
        let mut servers = Servers::new(setup.scratch.join("roundtable"), strace)?;
        let runtime_dir = servers.make_dir("run")?;
        make_private(&runtime_dir)?;
        let binary = setup.roundtable.clone();
        for number in 0..shape.nodes {
            let name = name(number);
            let mut command = command(&binary, &runtime_dir);
            command.args(["up", "--partitions", &shape.partitions.to_string()]);
            command.args(APART.then_some("--lan"));
            if setup.echoes {
                command.args(["--echo", POOL]);
            }
            if let Some(port) = redis_ports.get(number) {
                command.args(["--redis", &port.to_string()]);
            }
            if durable {
                let data_dir = servers.make_dir(&name)?;
                make_private(&data_dir)?;
                command.arg("--data-dir").arg(data_dir);
            } else {
                command.arg("--in-memory");
            }
            servers.start(&name, &command)?;
        }
        servers
            .wait_until("every partition has its replicas, and its owner leads", async || {
                let status: Status = ask(&binary, &runtime_dir, "status")?;
                let ring: Ring = ask(&binary, &runtime_dir, "ring")?;
                Ok(status.whole(shape.nodes) && ring.settled(shape.nodes))
            })
            .await?;
        Ok(Self { servers, binary, runtime_dir, shape, redis_ports, is_cached: false })
    }

    /// Lets the clients share a cache.
    pub(crate) fn cached(self) -> Self {
        Self { is_cached: true, ..self }
    }

    pub(crate) fn servers(&self) -> &Servers {
        &self.servers
    }

    /// Its command line client.
    pub(crate) fn command(&self) -> Command {
        command(&self.binary, &self.runtime_dir)
    }

    /// What a command prints that must succeed.
    async fn output(&self, words: &[&str]) -> Result<Vec<u8>> {
        let answer =
            tokio::process::Command::from(self.command()).args(words).kill_on_drop(true).output().await?;
        ensure!(answer.status.success(), "roundtable {words:?}: {}", String::from_utf8_lossy(&answer.stderr));
        Ok(answer.stdout)
    }

    fn import_file(&self) -> PathBuf {
        self.runtime_dir.with_file_name("keys.jsonl")
    }

    /// Kills a node, which leads about a third of the partitions.
    pub(crate) async fn fail(&mut self) -> Result<Outage> {
        let cli = Cli { binary: self.binary.clone(), runtime_dir: self.runtime_dir.clone() };
        let servers = &mut self.servers;
        failover::measure(cli, || servers.kill(&name(0))).await
    }

    pub(crate) async fn fill(&mut self, keys: usize) -> Result<usize> {
        // `bench --op get` writes every key once before it reads.
        let mut bench = command(&self.binary, &self.runtime_dir);
        bench.args(["bench", "--op", "get", "--clients", "1", "--seconds", "1", "--keep", "--prefix=bench/"]);
        bench.args(["--value-size", &VALUE_BYTES.to_string(), "--keys", &keys.to_string()]);
        let answer = tokio::process::Command::from(bench).kill_on_drop(true).output().await?;
        ensure!(answer.status.success(), "roundtable bench: {}", String::from_utf8_lossy(&answer.stdout));
        Ok(keys)
    }

    /// Takes a lock, and returns a future that holds it until it is lost.
    pub(crate) async fn hold(&self, name: &str) -> Result<impl Future<Output = ()> + use<>> {
        let mut lock = tokio::process::Command::from(self.command());
        lock.args([
            "lock",
            name,
            "--lease",
            &format!("{}s", LEASE.as_secs()),
            "--",
            "sh",
            "-c",
            "echo; exec cat",
        ]);
        let mut lock = lock.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        lock.stdout.as_mut().context("a pipe")?.read_u8().await.context("roundtable lock has failed")?;
        // The command ends with its input.
        let input = lock.stdin.take();
        Ok(async move { drop((lock.wait().await, input)) })
    }

    pub(crate) async fn write(&self, Writes { clients, value_bytes, seconds }: Writes) -> Result<Written> {
        let keys = overload::KEYS;
        let line = format!(
            "bench --keep --prefix=bench/ --clients {clients} --value-size {value_bytes} --seconds {seconds} --keys {keys}"
        );
        let answer = tokio::process::Command::from(self.command())
            .args(line.split(' '))
            .kill_on_drop(true)
            .output()
            .await?;
        ensure!(answer.status.success(), "roundtable {line}: {}", String::from_utf8_lossy(&answer.stdout));
        let report: Report =
            serde_json::from_slice(&answer.stdout).context("the output of roundtable bench")?;
        Ok(Written {
            per_second: f64::from(u32::try_from(report.operations)?) / report.seconds,
            p99_ms: f64::from(u32::try_from(report.latency_us.p99)?) / 1000.0,
            failed: u32::try_from(report.failed)?,
        })
    }

    pub(crate) async fn measure(&mut self, task: Task) -> Result<Sample> {
        if !self.redis_ports.is_empty() {
            let clients = OwnClient::spread_over(&self.redis_ports, task.clients).await?;
            if task.op.channels().is_some() {
                let subscriber = OwnClient::spread_over(&self.redis_ports, 1).await?.swap_remove(0);
                return subscriber.listen_to(&mut self.servers, clients, task).await;
            }
            return measure(&mut self.servers, clients, task).await;
        }
        let (op, keys) = match task.op {
            Op::PipelinedPut | Op::PipelinedGet | Op::Queue | Op::Application(_) => {
                bail!("only Redis clients have pipelines and queues")
            }
            Op::Day => ("day", task.keys),
            Op::Put => ("put", task.keys),
            Op::Get => ("get", task.keys),
            Op::OneKey => ("txn1", task.keys),
            Op::TwoKeys => ("txn2", task.keys),
            Op::LockDistinct => ("lock", task.clients),
            Op::LockContended => ("lock", 1),
            Op::OneChannel | Op::ManyChannels => ("publish", task.keys),
            Op::Request | Op::RequestInNode => ("request", task.keys),
        };
        let mut bench = command(&self.binary, &self.runtime_dir);
        bench.args([
            "bench",
            "--op",
            op,
            "--clients",
            &task.clients.to_string(),
            "--keys",
            &keys.to_string(),
        ]);
        bench.args([
            "--value-size",
            &self.shape.value_bytes.to_string(),
            "--seconds",
            &task.duration.as_secs().to_string(),
        ]);
        bench.args(self.is_cached.then_some("--cached"));
        if task.op == Op::RequestInNode {
            bench.args(["--pool", POOL]);
        }
        // With `--keep`, the process ends when its measurement ends.
        bench.args(["--keep", "--prefix=bench/"]).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());

        let fsyncs_before = self.servers.fsyncs()?;
        let mut bench = bench.spawn().context("cannot start roundtable bench")?;
        let deadline = Instant::now() + task.duration + GRACE;
        let mut readings = Vec::new();
        loop {
            let client = stat(bench.id())?;
            readings.push(Reading { at: Instant::now(), servers: self.servers.cpu()?, client: client.cpu });
            if client.ended {
                break;
            }
            if Instant::now() > deadline {
                let _ = bench.kill();
                let _ = bench.wait();
                bail!("roundtable bench hangs");
            }
            tokio::time::sleep(SAMPLE_EVERY).await;
        }
        let answer = bench.wait_with_output()?;
        self.servers.check()?;
        if !answer.status.success() {
            let said = [answer.stdout, answer.stderr].concat();
            bail!("roundtable bench ended with {}: {}", answer.status, String::from_utf8_lossy(&said));
        }
        let report: Report =
            serde_json::from_slice(&answer.stdout).context("the output of roundtable bench")?;
        if report.failed > 0 {
            eprintln!("  {} operations failed: {}", report.failed, report.errors);
        }
        let (server_cpu, client_cpu) = cpu_of_last(&readings, Duration::from_secs_f64(report.seconds))?;
        Ok(Sample {
            operations: report.operations,
            seconds: report.seconds,
            p50: report.latency_us.p50,
            p99: report.latency_us.p99,
            max: report.latency_us.max,
            fewest: report.fewest_per_lane,
            most: report.most_per_lane,
            failed: report.failed + report.missing,
            server_cpu: server_cpu.as_secs_f64(),
            client_cpu: client_cpu.as_secs_f64(),
            fsyncs: self.servers.fsyncs()?.zip(fsyncs_before).map(|(after, before)| after - before),
        })
    }
}

impl BulkStore for Roundtable {
    fn prepare(&self, pairs: &[Pair]) -> Result<()> {
        let mut file = BufWriter::new(File::create(self.import_file())?);
        for (key, value) in pairs {
            writeln!(file, "{}", serde_json::json!({"key": key, "value": value}))?;
        }
        Ok(file.into_inner()?.sync_all()?)
    }

    async fn load(&self, _: &[Pair]) -> Result<usize> {
        let output = self.output(&["import", &self.import_file().to_string_lossy()]).await?;
        Ok(serde_json::from_value(serde_json::from_slice::<serde_json::Value>(&output)?["imported"].take())?)
    }

    async fn list(&self) -> Result<usize> {
        Ok(std::str::from_utf8(&self.output(&["export", PREFIX]).await?)?.lines().count())
    }

    async fn delete(&self) -> Result<()> {
        self.output(&["del", "--prefix", PREFIX]).await.map(drop)
    }
}

/// A client that runs the command line for each operation: the process finds a node, connects, and sends it once.
#[derive(Debug, Clone)]
struct Cli {
    binary: PathBuf,
    runtime_dir: PathBuf,
}

impl Connect for Cli {
    type Client = Self;

    async fn connect(&self) -> Result<Self> {
        Ok(self.clone())
    }
}

impl Client for Cli {
    async fn step(&mut self, step: Step<'_>) -> Result<()> {
        let mut command = command(&self.binary, &self.runtime_dir);
        match step {
            Step::Put { key, value } => {
                command.args(["put", key]).arg(String::from_utf8_lossy(value).as_ref())
            }
            Step::Get { key } => command.args(["get", key]),
            _ => bail!("only keys"),
        };
        let answer = tokio::process::Command::from(command).kill_on_drop(true).output().await?;
        ensure!(answer.status.code() != Some(NOT_FOUND), Missing);
        ensure!(answer.status.success(), "{}", String::from_utf8_lossy(&answer.stdout));
        Ok(())
    }
}

fn name(number: usize) -> String {
    format!("node-{number}")
}

/// Whether this build of Roundtable keeps data on disk.
pub(crate) fn keeps_data(setup: &Setup) -> Result<bool> {
    let help =
        Command::new(&setup.roundtable).args(["up", "--help"]).output().context("cannot start roundtable")?;
    Ok(String::from_utf8_lossy(&help.stdout).contains("--data-dir"))
}

fn command(binary: &PathBuf, runtime_dir: &PathBuf) -> Command {
    let mut command = Command::new(binary);
    command.env("ROUNDTABLE_RUNTIME_DIR", runtime_dir).env("ROUNDTABLE_SWARM", SWARM);
    // With the account's own state, the commands would keep to the swarm of an earlier round.
    command.env("XDG_STATE_HOME", runtime_dir.with_file_name("state"));
    command.env("ROUNDTABLE_FORMAT", "json");
    command
}

/// The output of a command that shows the swarm.
fn ask<T: DeserializeOwned>(binary: &PathBuf, runtime_dir: &PathBuf, what: &str) -> Result<T> {
    let answer = command(binary, runtime_dir).arg(what).output()?;
    ensure!(answer.status.success(), "roundtable {what}: {}", String::from_utf8_lossy(&answer.stdout));
    serde_json::from_slice(&answer.stdout).with_context(|| format!("roundtable {what}"))
}

/// Makes a directory private, as nodes require.
fn make_private(dir: &PathBuf) -> Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o700))
        .with_context(|| dir.display().to_string())
}

/// CPU times at one instant.
#[derive(Debug, Clone, Copy)]
struct Reading {
    at: Instant,
    servers: Duration,
    client: Duration,
}

/// The CPU time of servers and client in the last `span` before the last reading.
fn cpu_of_last(readings: &[Reading], span: Duration) -> Result<(Duration, Duration)> {
    let last = readings.last().context("no reading of the bench")?;
    // A bench that measured from its start has no earlier reading.
    let first = readings
        .iter()
        .rev()
        .find(|reading| last.at - reading.at >= span)
        .or(readings.first())
        .unwrap_or(last);
    Ok((last.servers.saturating_sub(first.servers), last.client.saturating_sub(first.client)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_before_the_measurement_does_not_count() {
        let start = Instant::now();
        let readings: Vec<Reading> = (0..=10_u64)
            .map(|second| Reading {
                at: start + Duration::from_secs(second),
                servers: Duration::from_secs(10 * second),
                client: Duration::from_secs(second),
            })
            .collect();
        let (servers, client) = cpu_of_last(&readings, Duration::from_secs(4)).unwrap();
        assert_eq!((servers, client), (Duration::from_secs(40), Duration::from_secs(4)));
        let (servers, _) = cpu_of_last(&readings, Duration::from_secs(60)).unwrap();
        assert_eq!(servers, Duration::from_secs(100));
    }
}
