//! etcd: keys through its KV service, locks through its lock service, which is the recipe of its
//! `concurrency` package.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use etcd_client::{Channel, DeleteOptions, GetOptions, KvClient, LockClient, LockOptions, Txn, TxnOp};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::Endpoint;

use crate::bulk::{BulkStore, PREFIX, Pair};
use crate::failover::{self, Connect, Outage};
use crate::links::address;
use crate::load::{Client, FILLERS, Missing, Op, Sample, Step, Task, fill, key_name, measure};
use crate::overload::{self, DEADLINE, LEASE, Writes, Written};
use crate::servers::{Servers, ports_of};
use crate::setup::Setup;

/// Most clients that share one HTTP/2 connection: of 1, 4, 16, 64 and 256, the one with most puts and gets per second
/// over all numbers of clients.
const CLIENTS_PER_CONNECTION: usize = 64;
/// A lock's lease outlives the measurement by this much, so that no renewals are measured.
const LEASE_SPARE: Duration = Duration::from_secs(120);
/// The most operations of a transaction, by etcd's default.
const TRANSACTION_PUTS: usize = 128;
/// Transactions that load keys at the same time.
const LOADERS: usize = 16;
/// Keys in a page of a listing. etcd counts all later keys for each page, so large pages are faster.
const PAGE_KEYS: i64 = 100_000;
/// How often a request may time out while etcd deletes a range.
const MAX_TIMEOUTS: usize = 20;

fn name(number: usize) -> String {
    format!("etcd-{number}")
}

/// A running cluster.
#[derive(Debug)]
pub(crate) struct Etcd {
    servers: Servers,
    /// The client URLs of the members.
    urls: Vec<String>,
    /// The member that leads: a request to another one would only take one more hop.
    leader: usize,
}

impl Etcd {
    pub(crate) async fn start(setup: &Setup, strace: Option<&PathBuf>) -> Result<Self> {
        let mut servers = Servers::new(setup.scratch.join("etcd"), strace)?;
        let ports = ports_of(setup.nodes, 2)?;
        let (client_ports, peer_ports) = ports.split_at(setup.nodes);
        let url = |port: u16| format!("http://{}:{port}", address(port));
        let cluster = (0..setup.nodes)
            .map(|number| format!("{}={}", name(number), url(peer_ports[number])))
            .collect::<Vec<_>>()
            .join(",");
        for number in 0..setup.nodes {
            let (clients, peers) = (url(client_ports[number]), url(peer_ports[number]));
            let mut command = Command::new(&setup.etcd);
            command.args(["--name", &name(number), "--data-dir"]).arg(servers.make_dir(&name(number))?);
            command.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
            command.args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers]);
            command.args(["--initial-cluster", &cluster, "--initial-cluster-state", "new"]);
            command.args(["--logger", "zap", "--log-level", "error"]);
            servers.start(&name(number), &command)?;
        }
        let mut leader = None;
        servers
            .wait_until("etcd elects a leader that all know", async || {
                let mut leaders = Vec::new();
                for (number, port) in client_ports.iter().enumerate() {
                    let mut client = connect(&url(*port)).await?;
                    let status = client.status().await?;
                    if status.header().map(etcd_client::ResponseHeader::member_id) == Some(status.leader()) {
                        leader = Some(number);
                    }
                    leaders.push(status.leader());
                }
                Ok(leaders[0] != 0 && leaders.iter().all(|leader| *leader == leaders[0]))
            })
            .await?;
        let urls = client_ports.iter().map(|port| url(*port)).collect();
        Ok(Self { servers, urls, leader: leader.context("no member of etcd leads")? })
    }

    pub(crate) fn servers(&self) -> &Servers {
        &self.servers
    }

    /// Its command line client, which knows all members.
    pub(crate) fn command(&self, setup: &Setup) -> Command {
        let mut command = Command::new(&setup.etcdctl);
        command.args(["--endpoints", &self.urls.join(",")]);
        command
    }

    /// Kills the leader.
    pub(crate) async fn fail(&mut self) -> Result<Outage> {
        let servers = &mut self.servers;
        failover::measure(AnyMember { urls: self.urls.clone() }, || servers.kill(&name(self.leader))).await
    }

    pub(crate) async fn fill(&mut self, keys: usize) -> Result<usize> {
        let clients = self.clients(FILLERS, None).await?;
        fill(clients, keys).await
    }

    pub(crate) async fn measure(&mut self, task: Task) -> Result<Sample> {
        let lease = match task.op {
            Op::LockDistinct | Op::LockContended => Some(task.duration + LEASE_SPARE),
            _ => None,
        };
        let clients = self.clients(task.clients, lease).await?;
        measure(&mut self.servers, clients, task).await
    }

    /// Takes a lock, and returns a future that renews it as the `concurrency` package does, until it is lost.
    pub(crate) async fn hold(&self, name: String) -> Result<impl Future<Output = ()> + use<>> {
        let mut client = connect(&self.urls[self.leader]).await?;
        let lease = client.lease_grant(i64::try_from(LEASE.as_secs())?, None).await?.id();
        client.lock(name, Some(LockOptions::new().with_lease(lease))).await?;
        let (mut keeper, mut answers) = client.lease_keep_alive(lease).await?;
        Ok(async move {
            loop {
                let renewal = async {
                    sleep(LEASE / 3).await;
                    keeper.keep_alive().await?;
                    answers.message().await
                };
                if !matches!(timeout(LEASE, renewal).await, Ok(Ok(Some(answer))) if answer.ttl() > 0) {
                    return;
                }
            }
        })
    }

    pub(crate) async fn write(&self, writes: Writes) -> Result<Written> {
        let (clients, began, mut loops) =
            (self.clients(writes.clients, None).await?, Instant::now(), JoinSet::new());
        for mut client in clients {
            loops.spawn(async move {
                let (mut times, mut failed, mut value) = (Vec::new(), 0, vec![0; writes.value_bytes]);
                rand::fill(&mut value[..]);
                while began.elapsed().as_secs() < writes.seconds {
                    let (key, sent) = (key_name(rand::random_range(0..overload::KEYS)), Instant::now());
                    match timeout(DEADLINE, client.step(Step::Put { key: &key, value: &value })).await {
                        Ok(Ok(())) => times.push(sent.elapsed()),
                        _ => failed += 1,
                    }
                }
                (times, failed)
            });
        }
        let (times, failed): (Vec<_>, Vec<u32>) = loops.join_all().await.into_iter().unzip();
        let mut times = times.concat();
        times.sort_unstable();
        Ok(Written {
            per_second: f64::from(u32::try_from(times.len())?) / began.elapsed().as_secs_f64(),
            p99_ms: times.get(times.len() * 99 / 100).unwrap_or(&DEADLINE).as_secs_f64() * 1000.0,
            failed: failed.iter().sum(),
        })
    }

    async fn clients(&self, count: usize, lease: Option<Duration>) -> Result<Vec<EtcdClient>> {
        let mut connections = Vec::new();
        for _ in 0..count.div_ceil(CLIENTS_PER_CONNECTION) {
            connections.push(connect(&self.urls[self.leader]).await?);
        }
        let mut clients = Vec::with_capacity(count);
        for (_, connection) in (0..count).zip(connections.iter().cycle()) {
            let mut connection = connection.clone();
            let lease = match lease {
                None => 0,
                Some(lease) => connection.lease_grant(i64::try_from(lease.as_secs())?, None).await?.id(),
            };
            clients.push(EtcdClient { kv: connection.kv_client(), lock: connection.lock_client(), lease });
        }
        Ok(clients)
    }
}

impl BulkStore for Etcd {
    async fn load(&self, pairs: &[Pair]) -> Result<usize> {
        let kv = connect(&self.urls[self.leader]).await?.kv_client();
        let transactions = stream::iter(pairs.chunks(TRANSACTION_PUTS)).map(Ok);
        let write = async |pairs: &[Pair]| {
            let puts: Vec<_> =
                pairs.iter().map(|(key, value)| TxnOp::put(key.as_str(), value.as_str(), None)).collect();
            kv.clone().txn(Txn::new().and_then(puts)).await.map(drop)
        };
        transactions.try_for_each_concurrent(LOADERS, write).await?;
        Ok(pairs.len())
    }

    async fn list(&self) -> Result<usize> {
        let mut kv =
            connect(&self.urls[self.leader]).await?.kv_client().max_decoding_message_size(usize::MAX);
        let (mut from, mut count) = (PREFIX.as_bytes().to_vec(), 0);
        loop {
            let page = kv.get(from, Some(GetOptions::new().with_from_key().with_limit(PAGE_KEYS))).await?;
            count += page.kvs().len();
            match page.kvs().last().filter(|_| page.more()) {
                Some(last) => from = [last.key(), &[0]].concat(),
                None => return Ok(count),
            }
        }
    }

    /// After 7 s, etcd answers that the request has timed out, but goes on with it. A read then waits for its end.
    async fn delete(&self) -> Result<()> {
        let mut kv = connect(&self.urls[self.leader]).await?.kv_client();
        let mut answer = kv.delete(PREFIX, Some(DeleteOptions::new().with_prefix())).await.map(drop);
        for _ in 0..MAX_TIMEOUTS {
            match &answer {
                Err(error) if error.to_string().contains("request timed out") => {
                    answer = kv.get(PREFIX, None).await.map(drop);
                }
                _ => break,
            }
        }
        Ok(answer?)
    }
}

/// Connects to the first member that answers.
#[derive(Debug, Clone)]
struct AnyMember {
    urls: Vec<String>,
}

impl Connect for AnyMember {
    type Client = EtcdClient;

    async fn connect(&self) -> Result<EtcdClient> {
        for url in &self.urls {
            if let Ok(connection) = connect(url).await {
                return Ok(EtcdClient {
                    kv: connection.kv_client(),
                    lock: connection.lock_client(),
                    lease: 0,
                });
            }
        }
        bail!("no member of etcd answers")
    }
}

async fn connect(url: &str) -> Result<etcd_client::Client> {
    let channel = Endpoint::from_shared(url.to_owned())?.tcp_nodelay(true).connect().await?;
    Ok(etcd_client::Client::from_channel(Channel::Tonic(channel), None).await?)
}

/// A client on a shared connection.
struct EtcdClient {
    kv: KvClient,
    lock: LockClient,
    /// The lease of its locks, like that of a session in the `concurrency` package.
    lease: i64,
}

impl Client for EtcdClient {
    async fn step(&mut self, step: Step<'_>) -> Result<()> {
        match step {
            Step::Put { key, value } => {
                self.kv.put(key, value, None).await?;
            }
            Step::Get { key } => {
                ensure!(!self.kv.get(key, None).await?.kvs().is_empty(), Missing);
            }
            Step::Transaction { keys, value } => {
                let puts = keys.iter().map(|key| TxnOp::put(key.as_str(), value, None));
                let answer = self.kv.txn(Txn::new().and_then(puts.collect::<Vec<_>>())).await?;
                ensure!(answer.succeeded(), "etcd refused the transaction");
            }
            Step::Pipeline { .. } | Step::Queue { .. } | Step::Application { .. } => {
                bail!("pipelines and queues are not measured")
            }
            Step::Publish { .. } | Step::Request { .. } => bail!("etcd has no messages"),
            Step::Cycle { lock } => {
                let options = LockOptions::new().with_lease(self.lease);
                let held = self.lock.lock(lock, Some(options)).await?;
                self.lock.unlock(held.key()).await?;
            }
        }
        Ok(())
    }
}
