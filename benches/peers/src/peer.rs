//! The measured stores. To add one, add a variant here, and a file with its servers and its client.

use std::path::PathBuf;

use std::time::Duration;

use anyhow::{Result, bail};
use clap::ValueEnum;
use serde::Serialize;

use crate::etcd::Etcd;
use crate::failover::Outage;
use crate::load::{Sample, Task};
use crate::nats::Nats;
use crate::redis_cluster::{Connections, Durability, RedisCluster};
use crate::redlock::Redlock;
use crate::roundtable::Roundtable;
use crate::servers::Servers;
use crate::setup::{Mode, Setup};
use crate::zookeeper::ZooKeeper;

/// Time for background work after the start, and after many keys are written.
const SETTLE: Duration = Duration::from_secs(3);

/// The measured stores, in the order of the tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Peer {
    /// etcd, three members
    Etcd,
    /// ZooKeeper, three servers
    #[value(name = "zookeeper")]
    #[serde(rename = "zookeeper")]
    ZooKeeper,
    /// NATS JetStream, three servers, a key-value bucket with three replicas
    Nats,
    /// Redis Cluster in memory, 3 masters and 3 replicas, WAIT 1
    Redis,
    /// The same through connections that all clients share
    RedisShared,
    /// The same with its append-only file flushed at every write
    RedisDisk,
    /// Redlock over five Redis masters in memory
    Redlock,
    /// Roundtable, three nodes in memory
    Roundtable,
    /// The same, for clients that share a cache
    RoundtableCached,
    /// Roundtable, three nodes that keep their data on disk
    RoundtableDisk,
    /// Roundtable, three nodes in memory, through their ports for Redis clients
    RoundtableRedis,
    /// The same on disk
    RoundtableRedisDisk,
}

impl Peer {
    /// The name in the tables.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::ZooKeeper => "ZooKeeper",
            Self::Nats => "NATS JetStream KV",
            Self::Redis => "Redis Cluster, memory",
            Self::RedisShared => "Redis Cluster, memory, shared connections",
            Self::RedisDisk => "Redis Cluster, disk",
            Self::Redlock => "Redlock",
            Self::Roundtable => "Roundtable, memory",
            Self::RoundtableCached => "Roundtable, memory, cached client",
            Self::RoundtableDisk => "Roundtable, disk",
            Self::RoundtableRedis => "Roundtable, memory, Redis port",
            Self::RoundtableRedisDisk => "Roundtable, disk, Redis port",
        }
    }

    /// What an answer guarantees.
    pub(crate) fn promise(self, mode: Mode) -> &'static str {
        match (self, mode) {
            (Self::Etcd, Mode::Bulk) => {
                "load: transactions of 128 puts; list: pages of 100,000 keys, in order; delete: one atomic range; on the \
                 disk of two of three"
            }
            (Self::Redis | Self::RedisDisk, Mode::Bulk) => {
                "load: pipelines of SET; list: SCAN and pipelines of GET, in no order; delete: SCAN and pipelines of \
                 UNLINK; WAIT 1 after each pipeline of writes; unencrypted"
            }
            (_, Mode::Bulk) => {
                "the commands import, export (in order) and del --prefix, which is not atomic; on two of three; encrypted"
            }
            (Self::Nats, Mode::Channels) => {
                "core NATS without JetStream, at most once; all clients at one server; unencrypted"
            }
            (Self::Redis | Self::RedisShared, Mode::Channels) => {
                "SPUBLISH and SSUBSCRIBE at the channel's master, at most once; unencrypted"
            }
            (Self::RoundtableRedis, Mode::Channels) => {
                "SPUBLISH at any node and SSUBSCRIBE at one, at most once; encrypted between nodes"
            }
            (_, Mode::Channels) => "at most once, and an overflow is reported; encrypted",
            (Self::Nats, Mode::Requests) => {
                "request: core NATS, to any of three responders in a queue group; all clients at one server; unencrypted"
            }
            (_, Mode::Requests) => {
                "request: to the one owner of the key's shard, among three clients; encrypted"
            }
            (Self::Etcd, Mode::Transactions) => "Txn over any keys, on the disk of two of three",
            (Self::Redis, Mode::Transactions) => {
                "MULTI and WAIT 1 over keys of one slot, in the memory of two of two; unencrypted"
            }
            (Self::Roundtable, Mode::Transactions) => {
                "over any keys, here of two partitions, in the memory of two of three; encrypted"
            }
            (Self::RoundtableDisk, Mode::Transactions) => {
                "over any keys, here of two partitions, on the disk of two of three; encrypted"
            }
            (
                Self::Etcd,
                Mode::Kv
                | Mode::RedisClients
                | Mode::Applications
                | Mode::Queues
                | Mode::Day
                | Mode::Failover
                | Mode::Idle,
            ) => "put: on the disk of two of three; get: linearizable; failover loses nothing",
            (
                Self::ZooKeeper,
                Mode::Kv
                | Mode::RedisClients
                | Mode::Applications
                | Mode::Queues
                | Mode::Day
                | Mode::Failover
                | Mode::Idle,
            ) => {
                "put: setData, in kv mode, or create, on the disk of two of three; get: getData without sync, from the \
                 leader alone: may be stale after a partition (from a follower, always); failover loses \
                 nothing; unencrypted"
            }
            (Self::Nats, _) => {
                "put: in the files of two of three, not flushed before the answer: a power failure may lose \
                 acknowledged writes; get: from the stream's leader alone, by STREAM.MSG.GET: may be stale after a \
                 partition (the bucket's own get, from any replica, always); a crash of one server loses nothing; \
                 unencrypted"
            }
            (Self::Redis | Self::RedisShared, _) => {
                "put: in the memory of two of two; get: from the master, may be stale after a partition; failover may \
                 lose acknowledged writes; unencrypted"
            }
            (Self::RedisDisk, _) => {
                "put: in the flushed append-only files of two of two; get: from the master, may be stale after a \
                 partition; failover may lose acknowledged writes; unencrypted"
            }
            (
                Self::Roundtable,
                Mode::Kv
                | Mode::RedisClients
                | Mode::Applications
                | Mode::Queues
                | Mode::Day
                | Mode::Failover
                | Mode::Idle,
            ) => {
                "put: in the memory of two of three; get: linearizable; failover loses nothing, a crash of all loses \
                 everything; encrypted"
            }
            (
                Self::RoundtableDisk,
                Mode::Kv
                | Mode::RedisClients
                | Mode::Applications
                | Mode::Queues
                | Mode::Day
                | Mode::Failover
                | Mode::Idle,
            ) => "put: on the disk of two of three; get: linearizable; failover loses nothing; encrypted",
            (Self::Etcd, Mode::Locks) => {
                "on the disk of two of three; waiters in order; a growing revision that the holder may use to fence"
            }
            (Self::ZooKeeper, Mode::Locks | Mode::Transactions) => {
                "on the disk of two of three; waiters in order; a growing number that the holder may use to fence"
            }
            (Self::RoundtableCached, _) => {
                "put: in the memory of two of three; get: linearizable, from the client's cache if it has the key"
            }
            (Self::RoundtableRedis, _) => {
                "SET: in the memory of two of three; GET: linearizable; each client talks to one node, which asks the \
                 key's leader or its own cache; encrypted between nodes"
            }
            (Self::RoundtableRedisDisk, _) => {
                "on the disk of two of three; failover loses nothing; encrypted between nodes"
            }
            (Self::Redlock, _) => {
                "in the memory of three of five; by clocks alone, no fencing token, no order among waiters"
            }
            (Self::Roundtable, Mode::Locks) => {
                "in the memory of two of three; waiters in order; a fencing token with every grant"
            }
            (Self::RoundtableDisk, Mode::Locks) => {
                "on the disk of two of three; waiters in order; a fencing token with every grant"
            }
        }
    }

    /// Whether `mode` measures this store.
    pub(crate) fn does(self, mode: Mode) -> bool {
        match self {
            _ if matches!(mode, Mode::Applications | Mode::Queues) => {
                matches!(self, Self::RedisDisk | Self::RoundtableRedisDisk)
            }
            _ if mode == Mode::Channels => {
                matches!(
                    self,
                    Self::Nats | Self::Redis | Self::RedisShared | Self::Roundtable | Self::RoundtableRedis
                )
            }
            _ if mode == Mode::Bulk => {
                matches!(
                    self,
                    Self::Etcd | Self::Redis | Self::RedisDisk | Self::Roundtable | Self::RoundtableDisk
                )
            }
            _ if mode == Mode::Requests => matches!(self, Self::Nats | Self::Roundtable),
            Self::RoundtableRedisDisk => false,
            Self::Etcd | Self::Roundtable | Self::RoundtableDisk => mode != Mode::RedisClients,
            Self::RoundtableRedis => matches!(mode, Mode::RedisClients | Mode::Day),
            Self::ZooKeeper => matches!(mode, Mode::Kv | Mode::Locks | Mode::Failover | Mode::Idle),
            Self::Redis => mode != Mode::Locks,
            Self::Nats | Self::RedisDisk => matches!(mode, Mode::Kv | Mode::Failover | Mode::Idle),
            // The other rows have the same servers.
            Self::RedisShared | Self::RoundtableCached => matches!(mode, Mode::Kv | Mode::Day),
            Self::Redlock => mode == Mode::Locks,
        }
    }

    /// The number of servers that hold each key.
    pub(crate) fn copies(self) -> usize {
        match self {
            Self::Redis | Self::RedisShared | Self::RedisDisk => 2,
            Self::Etcd
            | Self::ZooKeeper
            | Self::Nats
            | Self::Roundtable
            | Self::RoundtableCached
            | Self::RoundtableDisk
            | Self::RoundtableRedis
            | Self::RoundtableRedisDisk => 3,
            Self::Redlock => 5,
        }
    }

    /// Whether it writes to disk.
    pub(crate) fn durable(self) -> bool {
        matches!(
            self,
            Self::Etcd
                | Self::ZooKeeper
                | Self::Nats
                | Self::RedisDisk
                | Self::RoundtableDisk
                | Self::RoundtableRedisDisk
        )
    }

    /// Starts new servers. With `strace`, their fsyncs are counted, which slows them down.
    pub(crate) async fn start(self, setup: &Setup, strace: Option<&PathBuf>) -> Result<Running> {
        let redis = |durability, connections| RedisCluster::start(setup, durability, connections, strace);
        Ok(match self {
            Self::Etcd => Running::Etcd(Etcd::start(setup, strace).await?),
            Self::ZooKeeper => Running::ZooKeeper(ZooKeeper::start(setup, strace).await?),
            Self::Nats => Running::Nats(Nats::start(setup, strace).await?),
            Self::Redis => Running::Redis(redis(Durability::Memory, Connections::Own).await?),
            Self::RedisShared => Running::Redis(redis(Durability::Memory, Connections::Shared).await?),
            Self::RedisDisk => Running::Redis(redis(Durability::Flushed, Connections::Own).await?),
            Self::Redlock => Running::Redlock(Redlock::start(setup, strace).await?),
            Self::Roundtable => Running::Roundtable(Roundtable::start(setup, false, strace).await?),
            Self::RoundtableCached => {
                Running::Roundtable(Roundtable::start(setup, false, strace).await?.cached())
            }
            Self::RoundtableRedis | Self::RoundtableRedisDisk => {
                Running::Roundtable(Roundtable::start_for_redis(setup, self.durable()).await?)
            }
            Self::RoundtableDisk => Running::Roundtable(Roundtable::start(setup, true, strace).await?),
        })
    }
}

/// The cost of a peer without clients.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct Idle {
    /// Number of servers.
    pub(crate) nodes: usize,
    /// Duration of the measurement.
    pub(crate) seconds: f64,
    /// CPU seconds of all servers in that time.
    pub(crate) cpu: f64,
    /// Resident memory of all servers, in bytes, without keys.
    pub(crate) memory: u64,
    /// Number of keys that were then written.
    pub(crate) keys: usize,
    /// Resident memory of all servers, in bytes, with these keys.
    pub(crate) full: u64,
}

/// A running peer. Dropping it kills its servers and removes their data.
#[derive(Debug)]
pub(crate) enum Running {
    Etcd(Etcd),
    ZooKeeper(ZooKeeper),
    Nats(Nats),
    Redis(RedisCluster),
    Redlock(Redlock),
    Roundtable(Roundtable),
}

impl Running {
    /// Measures it without clients, and again when it holds `keys` keys, or as many as the time allows.
    pub(crate) async fn idle(&mut self, duration: Duration, keys: usize) -> Result<Idle> {
        tokio::time::sleep(SETTLE).await;
        let cpu = self.servers().cpu()?;
        tokio::time::sleep(duration).await;
        let cpu = self.servers().cpu()?.saturating_sub(cpu);
        let memory = self.servers().memory()?;
        let keys = match self {
            Self::Etcd(etcd) => etcd.fill(keys).await?,
            Self::ZooKeeper(zookeeper) => zookeeper.fill(keys).await?,
            Self::Nats(nats) => nats.fill(keys).await?,
            Self::Redis(redis) => redis.fill(keys).await?,
            Self::Redlock(_) => bail!("Redlock keeps no keys"),
            Self::Roundtable(roundtable) => roundtable.fill(keys).await?,
        };
        tokio::time::sleep(SETTLE).await;
        let nodes = self.servers().count();
        Ok(Idle {
            nodes,
            seconds: duration.as_secs_f64(),
            cpu: cpu.as_secs_f64(),
            memory,
            keys,
            full: self.servers().memory()?,
        })
    }

    /// Takes one measurement; counts fsyncs if the servers were started with `strace`.
    pub(crate) async fn measure(&mut self, task: Task) -> Result<Sample> {
        match self {
            Self::Etcd(etcd) => etcd.measure(task).await,
            Self::ZooKeeper(zookeeper) => zookeeper.measure(task).await,
            Self::Nats(nats) => nats.measure(task).await,
            Self::Redis(redis) => redis.measure(task).await,
            Self::Redlock(redlock) => redlock.measure(task).await,
            Self::Roundtable(roundtable) => roundtable.measure(task).await,
        }
    }

    /// Kills a leader and measures the outage. Afterwards only the other servers run.
    pub(crate) async fn fail(&mut self) -> Result<Outage> {
        match self {
            Self::Etcd(etcd) => etcd.fail().await,
            Self::ZooKeeper(zookeeper) => zookeeper.fail().await,
            Self::Nats(nats) => nats.fail().await,
            Self::Redis(redis) => redis.fail().await,
            Self::Redlock(_) => bail!("Redlock has no leader"),
            Self::Roundtable(roundtable) => roundtable.fail().await,
        }
    }

    fn servers(&self) -> &Servers {
        match self {
            Self::Etcd(etcd) => etcd.servers(),
            Self::ZooKeeper(zookeeper) => zookeeper.servers(),
            Self::Nats(nats) => nats.servers(),
            Self::Redis(redis) => redis.servers(),
            Self::Redlock(redlock) => redlock.servers(),
            Self::Roundtable(roundtable) => roundtable.servers(),
        }
    }
}
