//! NATS JetStream, three servers: a key-value bucket with three replicas.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use async_nats::ConnectOptions;
use async_nats::jetstream::kv::Store;
use async_nats::jetstream::stream::{Config, DiscardPolicy, LastRawMessageErrorKind};
use bytes::Bytes;
use futures_util::StreamExt as _;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::failover::{self, Connect, Outage};
use crate::load::{Client, FILLERS, Missing, Op, Sample, Step, Task, fill, key_name, measure};
use crate::messages::{Arrivals, RESPONDERS};
use crate::servers::{Servers, free_ports};
use crate::setup::Setup;

const SERVERS: usize = 3;
const BUCKET: &str = "bench";
/// Most clients that share one connection.
const CLIENTS_PER_CONNECTION: usize = 64;
/// Time limit of a request while the servers start: before their election, they may leave it without an answer.
const STARTED_WITHIN: Duration = Duration::from_secs(2);

fn name(number: usize) -> String {
    format!("nats-{number}")
}

/// A running cluster with an empty bucket.
#[derive(Debug)]
pub(crate) struct Nats {
    servers: Servers,
    /// The client URLs of the servers.
    urls: Vec<String>,
    /// The server that leads the bucket's stream: a request to another one would only take one more hop.
    leader: usize,
}

impl Nats {
    pub(crate) async fn start(setup: &Setup, strace: Option<&PathBuf>) -> Result<Self> {
        let mut servers = Servers::new(setup.scratch.join("nats"), strace)?;
        let ports = free_ports(2 * SERVERS)?;
        let (client_ports, route_ports) = ports.split_at(SERVERS);
        let url = |port: &u16| format!("nats://127.0.0.1:{port}");
        let routes = route_ports.iter().map(url).collect::<Vec<_>>().join(",");
        for number in 0..SERVERS {
            let mut command = Command::new(&setup.nats_server);
            command.args(["--name", &name(number), "--addr", "127.0.0.1"]);
            command.args(["--port", &client_ports[number].to_string()]);
            command.args(["--cluster_name", "peers", "--cluster", &url(&route_ports[number])]);
            command.args(["--routes", &routes]);
            command.arg("--jetstream").arg("--store_dir").arg(servers.make_dir(&name(number))?);
            servers.start(&name(number), &command)?;
        }
        let urls: Vec<String> = client_ports.iter().map(url).collect();
        let mut leader = None;
        servers
            .wait_until("NATS has a bucket whose replicas are all there", async || {
                leader = timeout(STARTED_WITHIN, leader_of_bucket(&urls[0])).await??;
                Ok(leader.is_some())
            })
            .await?;
        let leader = leader.context("the bucket has no leader")?;
        let leader =
            (0..SERVERS).find(|number| name(*number) == leader).context("an unknown server leads")?;
        Ok(Self { servers, urls, leader })
    }

    pub(crate) fn servers(&self) -> &Servers {
        &self.servers
    }

    /// Kills the leader of the bucket's stream.
    pub(crate) async fn fail(&mut self) -> Result<Outage> {
        let servers = &mut self.servers;
        failover::measure(AnyServer { urls: self.urls.clone() }, || servers.kill(&name(self.leader))).await
    }

    pub(crate) async fn fill(&mut self, keys: usize) -> Result<usize> {
        fill(self.clients(FILLERS).await?, keys).await
    }

    pub(crate) async fn measure(&mut self, task: Task) -> Result<Sample> {
        let clients = self.clients(task.clients).await?;
        if task.op.channels().is_some() {
            let (arrivals, publishers) = Arrivals::of(clients);
            let _subscriber = self.subscribe(task.keys, arrivals).await?;
            return measure(&mut self.servers, publishers, task).await;
        }
        let _responders = if task.op == Op::Request { self.respond().await? } else { JoinSet::new() };
        measure(&mut self.servers, clients, task).await
    }

    /// Receives the messages of this many channels over one connection, until the tasks are dropped.
    async fn subscribe(&self, channels: usize, arrivals: Arrivals) -> Result<JoinSet<()>> {
        let (subscriber, mut tasks) = (NatsClient::open(&self.urls[self.leader]).await?, JoinSet::new());
        for channel in (0..channels).map(key_name) {
            let (mut messages, arrivals) = (subscriber.core.subscribe(channel).await?, arrivals.clone());
            tasks.spawn(async move {
                while let Some(message) = messages.next().await {
                    arrivals.note(&message.payload);
                }
            });
        }
        subscriber.confirm().await?;
        Ok(tasks)
    }

    /// Answers each request with its body, until the tasks are dropped.
    async fn respond(&self) -> Result<JoinSet<()>> {
        let mut tasks = JoinSet::new();
        for _ in 0..RESPONDERS {
            let responder = NatsClient::open(&self.urls[self.leader]).await?;
            let mut requests = responder.core.queue_subscribe("requests.*", BUCKET.to_owned()).await?;
            responder.confirm().await?;
            tasks.spawn(async move {
                while let Some(request) = requests.next().await
                    && let Some(caller) = request.reply
                    && responder.core.publish(caller, request.payload).await.is_ok()
                {}
            });
        }
        Ok(tasks)
    }

    async fn clients(&self, count: usize) -> Result<Vec<NatsClient>> {
        let mut connections = Vec::new();
        for _ in 0..count.div_ceil(CLIENTS_PER_CONNECTION) {
            connections.push(NatsClient::open(&self.urls[self.leader]).await?);
        }
        Ok(connections.iter().cycle().take(count).cloned().collect())
    }
}

/// Creates the bucket if it does not exist. Returns its leader, or `None` until all its replicas are up to date.
async fn leader_of_bucket(url: &str) -> Result<Option<String>> {
    // As `create_key_value` creates it; that function requires answers that came with NATS 2.10.
    let config = Config {
        name: format!("KV_{BUCKET}"),
        subjects: vec![format!("$KV.{BUCKET}.>")],
        num_replicas: SERVERS,
        max_messages_per_subject: 1,
        discard: DiscardPolicy::New,
        allow_rollup: true,
        deny_delete: true,
        allow_direct: true,
        ..Config::default()
    };
    let stream = async_nats::jetstream::new(connect(url).await?).create_stream(config).await?;
    let cluster = stream.get_info().await?.cluster.context("no cluster")?;
    let others = cluster.replicas.iter().filter(|replica| replica.current).count();
    Ok(cluster.leader.filter(|_| others == SERVERS - 1))
}

async fn connect(url: &str) -> Result<async_nats::Client> {
    // The caller handles the loss of a server.
    let options = ConnectOptions::new().ignore_discovered_servers();
    Ok(options.connect(url).await?)
}

/// Connects to the first server that answers.
#[derive(Debug, Clone)]
struct AnyServer {
    urls: Vec<String>,
}

impl Connect for AnyServer {
    type Client = NatsClient;

    async fn connect(&self) -> Result<NatsClient> {
        for url in &self.urls {
            if let Ok(client) = NatsClient::open(url).await {
                return Ok(client);
            }
        }
        bail!("no server of NATS answers")
    }
}

/// A client on a shared connection.
#[derive(Debug, Clone)]
struct NatsClient {
    core: async_nats::Client,
    bucket: Store,
}

impl NatsClient {
    async fn open(url: &str) -> Result<Self> {
        let core = connect(url).await?;
        Ok(Self { bucket: async_nats::jetstream::new(core.clone()).get_key_value(BUCKET).await?, core })
    }

    /// Waits until the server knows all subscriptions so far: it handles what a connection sends in order.
    async fn confirm(&self) -> Result<()> {
        self.bucket.stream.get_info().await?;
        Ok(())
    }
}

impl Client for NatsClient {
    async fn step(&mut self, step: Step<'_>) -> Result<()> {
        match step {
            Step::Put { key, value } => {
                self.bucket.put(key, Bytes::copy_from_slice(value)).await?;
            }
            Step::Get { key } => {
                // Any replica answers the bucket's own `get`, and may not have the acknowledged value yet.
                let subject = format!("{}{key}", self.bucket.prefix);
                let message = self.bucket.stream.get_last_raw_message_by_subject(&subject).await;
                if let Err(error) = message {
                    ensure!(error.kind() != LastRawMessageErrorKind::NoMessageFound, Missing);
                    return Err(error.into());
                }
            }
            Step::Publish { channel, message } => {
                self.core.publish(channel.to_owned(), Bytes::copy_from_slice(message)).await?;
            }
            Step::Request { key, body } => {
                self.core.request(format!("requests.{key}"), Bytes::copy_from_slice(body)).await?;
            }
            Step::Pipeline { .. } | Step::Queue { .. } | Step::Application { .. } => {
                bail!("pipelines and queues are not measured")
            }
            Step::Transaction { .. } | Step::Cycle { .. } => bail!("NATS has no transactions and no locks"),
        }
        Ok(())
    }
}
