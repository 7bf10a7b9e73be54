//! The flags: where the programs are, and what to measure.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::{Parser, ValueEnum};

use crate::peer::Peer;
use crate::{roundtable, zookeeper};

/// Benchmarks Roundtable against comparable stores, in one run, and prints tables.
#[derive(Debug, Clone, Parser)]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
#[command(name = "benches/peers/run", version)]
pub(crate) struct Setup {
    /// Only this (repeatable, or with commas)
    #[arg(long, value_enum, value_delimiter = ',', value_name = "MODE")]
    only: Vec<Mode>,
    /// Only these, in this order (with commas)
    #[arg(long, value_enum, value_delimiter = ',', value_name = "PEERS")]
    peers: Vec<Peer>,
    /// Concurrent clients in kv and day mode (with commas)
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64, 256], value_parser = clients)]
    pub(crate) clients: Vec<usize>,
    /// Concurrent clients in locks mode
    #[arg(long, default_value_t = 16, value_parser = clients)]
    pub(crate) lock_clients: usize,
    /// Concurrent clients in transactions mode
    #[arg(long, default_value_t = 64, value_parser = clients)]
    pub(crate) transaction_clients: usize,
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// How often each is measured; the tables show medians
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// How often a leader is killed in failover mode; each time with new servers
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    kills: u32,
    /// Number of keys in idle and bulk mode
    #[arg(long, default_value_t = 1_000_000, value_parser = idle_keys)]
    idle_keys: usize,
    /// One round of one second each: to see that it works, not to compare
    #[arg(long)]
    quick: bool,
    /// Leave out the pass that counts fsyncs
    #[arg(long)]
    pub(crate) no_fsyncs: bool,
    /// Write every sample to this file, as JSON
    #[arg(long, value_name = "FILE")]
    pub(crate) raw: Option<PathBuf>,
    /// Draw the mixed day into this file, as SVG
    #[arg(long, value_name = "FILE")]
    pub(crate) picture: Option<PathBuf>,
    /// Instead, measure Roundtable alone with more nodes, partitions and keys, and with larger values, and draw charts
    /// into this directory
    #[arg(long, value_name = "DIR", conflicts_with_all = ["only", "peers", "raw"])]
    pub(crate) scaling: Option<PathBuf>,
    /// Instead, measure Roundtable, etcd and Redis Cluster over links of 1 ms, with 3 and 9 nodes; needs root
    #[arg(long, conflicts_with_all = ["only", "scaling", "raw"])]
    pub(crate) links: bool,
    /// Instead, measure Roundtable and etcd beside a greedy writer, for 25 s on links of 40 Mbit/s; needs root
    #[arg(long, conflicts_with_all = ["only", "scaling", "raw", "links", "seconds"])]
    pub(crate) overload: bool,
    /// Members of etcd and Roundtable, masters of Redis Cluster
    #[arg(skip = 3_usize)]
    pub(crate) nodes: usize,
    /// Whether Roundtable's nodes are members of a pool of shards
    #[arg(skip)]
    pub(crate) echoes: bool,
    /// An empty directory on a disk, for all servers
    #[arg(long, env = "PEERS_SCRATCH", hide = true)]
    pub(crate) scratch: PathBuf,
    #[arg(long, env = "PEERS_ROUNDTABLE", hide = true)]
    pub(crate) roundtable: PathBuf,
    #[arg(long, env = "PEERS_REDIS_SERVER", hide = true)]
    pub(crate) redis_server: PathBuf,
    #[arg(long, env = "PEERS_REDIS_CLI", hide = true)]
    pub(crate) redis_cli: PathBuf,
    #[arg(long, env = "PEERS_ETCD", hide = true)]
    pub(crate) etcd: PathBuf,
    #[arg(long, env = "PEERS_ETCDCTL", hide = true)]
    pub(crate) etcdctl: PathBuf,
    #[arg(long, env = "PEERS_NATS_SERVER", hide = true)]
    pub(crate) nats_server: PathBuf,
    #[arg(long, env = "PEERS_JAVA", hide = true)]
    java: Option<PathBuf>,
    /// ZooKeeper's class path
    #[arg(long, env = "PEERS_ZOOKEEPER", hide = true)]
    zookeeper: Option<OsString>,
    #[arg(long, env = "PEERS_STRACE", hide = true)]
    pub(crate) strace: PathBuf,
}

/// The Java runtime and the classes of a server.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Java<'a> {
    pub(crate) program: &'a Path,
    /// The class path.
    pub(crate) classes: &'a OsStr,
}

/// Number of keys in idle and bulk mode with `--quick`.
const QUICK_IDLE_KEYS: usize = 10_000;

/// What can be measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// Puts and gets of 100-byte values.
    Kv,
    /// Transactions that set one key or two, beside plain puts.
    Transactions,
    /// `SET` and `GET` by Redis clients, with 1, 50 and 500 connections and in pipelines.
    RedisClients,
    /// A rate limit, sessions, a capped list and a cache of pages by Redis clients, on disk
    Applications,
    /// Pushes to a list and pops from it by Redis clients, on disk
    Queues,
    /// A mixed day: 90 % gets, popular keys, values of 16 B to 64 KiB.
    Day,
    /// Acquiring and releasing locks.
    Locks,
    /// Messages from publishers to a subscriber, over 1 and 1,000 channels
    Channels,
    /// Requests that another client answers, beside gets
    Requests,
    /// `kill -9` of a leader or master
    Failover,
    /// CPU time and memory without clients, and bytes per key
    Idle,
    /// Loading, listing and deleting a million keys
    Bulk,
}

impl Setup {
    /// The selected modes.
    pub(crate) fn modes(&self) -> Vec<Mode> {
        if self.only.is_empty() { Mode::value_variants().to_vec() } else { self.only.clone() }
    }

    /// The stores that `mode` measures. A store that was not named and cannot run here is skipped.
    pub(crate) fn peers(&self, mode: Mode) -> Result<Vec<Peer>> {
        let mut peers = Vec::new();
        let asked = if self.peers.is_empty() { Peer::value_variants() } else { &self.peers };
        for peer in asked.iter().filter(|peer| peer.does(mode)) {
            match self.can_run(*peer) {
                Ok(()) => peers.push(*peer),
                Err(error) if self.peers.is_empty() => eprintln!("{} is skipped: {error:#}", peer.label()),
                Err(error) => return Err(error),
            }
        }
        Ok(peers)
    }

    /// Whether the flags leave this store in.
    pub(crate) fn wants(&self, peer: Peer) -> bool {
        self.peers.is_empty() || self.peers.contains(&peer)
    }

    fn can_run(&self, peer: Peer) -> Result<()> {
        match peer {
            Peer::RoundtableDisk if !roundtable::keeps_data(self)? => {
                bail!("this build of roundtable has no --data-dir")
            }
            Peer::ZooKeeper => self.zookeeper().map(drop),
            _ => Ok(()),
        }
    }

    /// The Java runtime and the classes of ZooKeeper.
    pub(crate) fn zookeeper(&self) -> Result<Java<'_>> {
        Ok(Java {
            program: self.java.as_deref().context("java is not installed")?,
            classes: self.zookeeper.as_deref().context("ZooKeeper is not installed")?,
        })
    }

    /// Duration of each measurement; whole seconds.
    pub(crate) fn duration(&self) -> Duration {
        Duration::from_secs(if self.quick { 1 } else { self.seconds })
    }

    /// How often each is measured.
    pub(crate) fn rounds(&self, mode: Mode) -> u32 {
        match mode {
            _ if self.quick => 1,
            Mode::Failover => self.kills,
            Mode::Idle => 1,
            _ => self.rounds,
        }
    }

    /// Number of keys in idle and bulk mode.
    pub(crate) fn many_keys(&self) -> usize {
        if self.quick { self.idle_keys.min(QUICK_IDLE_KEYS) } else { self.idle_keys }
    }

    /// Describes the machine, the programs and the rounds, for the readers of the tables.
    pub(crate) fn describe(&self) -> Result<String> {
        let cores = std::thread::available_parallelism()?;
        let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let load = load.split_whitespace().next().unwrap_or("?").to_owned();
        let processors = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let model = processors.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
        let processor = model.map_or("an unknown processor", |(_, name)| name);
        let mut versions = Vec::new();
        for program in [&self.roundtable, &self.redis_server, &self.etcd, &self.nats_server] {
            let output = Command::new(program).arg("--version").output();
            let output = output.with_context(|| format!("cannot start {}", program.display()))?;
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            let line = text.lines().next().unwrap_or_default().to_owned();
            // `Redis server v=7.0.15 sha=...`: omit the build details.
            versions.push(line.split(" sha=").next().unwrap_or_default().to_owned());
        }
        if let Ok(java) = self.zookeeper() {
            versions.push(zookeeper::version(java)?);
        }
        Ok(format!(
            "{cores} cores of {processor}, shared by all servers and the load generator, Linux {}, load before {load}; {}. \
             Medians of {} rounds{}; each round starts every peer afresh, one after the other.",
            kernel.trim(),
            versions.join(", "),
            self.rounds(Mode::Kv),
            if self.overload { String::new() } else { format!(" of {} s", self.duration().as_secs()) },
        ))
    }
}

fn idle_keys(text: &str) -> Result<usize, String> {
    match text.parse() {
        // Names of keys have eight digits.
        Ok(number @ 1..=99_999_999) => Ok(number),
        _ => Err("a number from 1 to 99999999".to_owned()),
    }
}

fn clients(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(number @ 1..=1024) => Ok(number),
        _ => Err("a number from 1 to 1024".to_owned()),
    }
}
