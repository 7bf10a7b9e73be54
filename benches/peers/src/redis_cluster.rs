//! Redis Cluster: masters, a replica of each, and `WAIT 1` after every write.

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures_util::future::try_join_all;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::applications::Pipeline;
use crate::bulk::{BulkStore, PREFIX, Pair};
use crate::failover::{self, Connect, Outage};
use crate::links::address;
use crate::load::{Client, FILLERS, Missing, Sample, Step, Task, fill, key_name, measure, write_keys};
use crate::messages::Arrivals;
use crate::resp::{Connection, Reply, command};
use crate::servers::{Servers, ports_of};
use crate::setup::Setup;

/// Slots that a cluster's keys are spread over.
const SLOTS: u16 = 16_384;
/// How long `WAIT` waits for the replica before it gives up and the write counts as failed.
const WAIT_MILLIS: &str = "5000";
/// Time after which a silent master is replaced, as in Redis' own tutorial; the default is three times as long.
const NODE_TIMEOUT_MILLIS: &str = "5000";
/// Capacity of the queue of a shared connection.
const SHARED_QUEUE: usize = 1024;
/// Most commands that a shared connection sends at once.
const SHARED_BATCH: usize = 256;
/// Commands in a pipeline, and keys in a page of `SCAN`, when many keys are handled at once.
const BULK_PIPELINE: usize = 5000;

/// Where a write is stored before it is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Durability {
    /// In the memory of two servers.
    Memory,
    /// In the flushed append-only files of two servers.
    Flushed,
}

/// How clients use connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Connections {
    /// Each client has its own to each master, and sends `SET` and `WAIT` in one go.
    Own,
    /// All clients share one to each master; commands that queue up meanwhile are sent together, with one `WAIT` for
    /// all their writes.
    Shared,
}

/// A running cluster.
#[derive(Debug)]
pub(crate) struct RedisCluster {
    servers: Servers,
    connections: Connections,
    /// The ports of all servers.
    ports: Vec<u16>,
    slots: Arc<Slots>,
}

impl RedisCluster {
    pub(crate) async fn start(
        setup: &Setup,
        durability: Durability,
        connections: Connections,
        strace: Option<&PathBuf>,
    ) -> Result<Self> {
        let mut servers = Servers::new(setup.scratch.join("redis-cluster"), strace)?;
        let ports = ports_of(2 * setup.nodes, 2)?;
        let (ports, bus_ports) = ports.split_at(2 * setup.nodes);
        for (number, (port, bus_port)) in ports.iter().zip(bus_ports).enumerate() {
            let name = name(number);
            let mut command = server(setup, &servers, &name, *port)?;
            command.args(["--cluster-enabled", "yes", "--cluster-port", &bus_port.to_string()]);
            command.args(["--cluster-node-timeout", NODE_TIMEOUT_MILLIS]);
            if durability == Durability::Flushed {
                command.args(["--appendonly", "yes", "--appendfsync", "always"]);
            }
            servers.start(&name, &command)?;
        }
        servers.wait_until("every redis answers", async || all_answer(ports).await).await?;

        let mut create = Command::new(&setup.redis_cli);
        create.args(["--cluster", "create"]);
        create.args(ports.iter().map(|port| format!("{}:{port}", address(*port))));
        create.args(["--cluster-replicas", "1", "--cluster-yes"]);
        let outcome = create.output().context("cannot start redis-cli")?;
        ensure!(
            outcome.status.success(),
            "redis-cli --cluster create: {}",
            String::from_utf8_lossy(&outcome.stdout)
        );

        servers
            .wait_until("the redis cluster serves with its replicas", async || serves(ports).await)
            .await?;
        let slots = Slots::ask(ports[0]).await?;
        let cluster = Self { servers, connections, ports: ports.to_vec(), slots: Arc::new(slots) };
        // The first `WAIT` of a new replica may take a second.
        write_keys(cluster.own_clients(1).await?, 10 * ports.len()).await?;
        Ok(cluster)
    }

    pub(crate) fn servers(&self) -> &Servers {
        &self.servers
    }

    /// Kills a master.
    pub(crate) async fn fail(&mut self) -> Result<Outage> {
        let victim =
            self.slots.masters.first().and_then(|port| self.ports.iter().position(|other| other == port));
        let victim = name(victim.context("no master")?);
        let servers = &mut self.servers;
        failover::measure(AnyServer { ports: self.ports.clone() }, || servers.kill(&victim)).await
    }

    pub(crate) async fn fill(&mut self, keys: usize) -> Result<usize> {
        let clients = self.own_clients(FILLERS).await?;
        fill(clients, keys).await
    }

    /// Scans all masters at once, and runs a command on each key. Returns the number of keys.
    async fn for_each_key(&self, name: &[u8], writes: bool) -> Result<usize> {
        let (pattern, page_keys) = (format!("{PREFIX}*"), BULK_PIPELINE.to_string());
        let scans = self.slots.masters.iter().map(async |port| {
            let (mut connection, mut cursor, mut count) = (Connection::open(*port).await?, "0".to_owned(), 0);
            loop {
                let page =
                    connection.call(&["SCAN", &cursor, "MATCH", &pattern, "COUNT", &page_keys]).await?;
                let Ok([next, keys]) = <[Reply; 2]>::try_from(page.array()?) else {
                    bail!("no page of SCAN")
                };
                let keys = keys.array()?.into_iter().map(Reply::text).collect::<Result<Vec<_>>>()?;
                let commands: Vec<_> = keys.iter().map(|key| [name, key.as_bytes()]).collect();
                count += run_all(&mut connection, &commands, writes).await?;
                cursor = next.text()?;
                if cursor == "0" {
                    return Ok(count);
                }
            }
        });
        Ok(try_join_all(scans).await?.into_iter().sum())
    }

    async fn own_clients(&self, count: usize) -> Result<Vec<OwnClient>> {
        let mut clients = Vec::with_capacity(count);
        for _ in 0..count {
            clients.push(OwnClient::open(Arc::clone(&self.slots)).await?);
        }
        Ok(clients)
    }

    pub(crate) async fn measure(&mut self, task: Task) -> Result<Sample> {
        match self.connections {
            Connections::Own => {
                let clients = self.own_clients(task.clients).await?;
                self.drive(clients, task).await
            }
            Connections::Shared => {
                let mut masters = Vec::new();
                for port in &self.slots.masters {
                    masters.push(share(Connection::open(*port).await?));
                }
                let client = SharedClient { slots: Arc::clone(&self.slots), masters };
                let clients = (0..task.clients).map(|_| client.clone()).collect();
                self.drive(clients, task).await
            }
        }
    }

    async fn drive<C: Client>(&mut self, clients: Vec<C>, task: Task) -> Result<Sample> {
        if task.op.channels().is_none() {
            return measure(&mut self.servers, clients, task).await;
        }
        OwnClient::open(Arc::clone(&self.slots)).await?.listen_to(&mut self.servers, clients, task).await
    }
}

impl BulkStore for RedisCluster {
    async fn load(&self, pairs: &[Pair]) -> Result<usize> {
        let mut shares = vec![Vec::new(); self.slots.masters.len()];
        for (key, value) in pairs {
            shares[self.slots.master_of(key)].push([b"SET", key.as_bytes(), value.as_bytes()]);
        }
        let loads = self.slots.masters.iter().zip(&shares).map(async |(port, sets)| {
            let (mut connection, mut count) = (Connection::open(*port).await?, 0);
            for sets in sets.chunks(BULK_PIPELINE) {
                count += run_all(&mut connection, sets, true).await?;
            }
            anyhow::Ok(count)
        });
        Ok(try_join_all(loads).await?.into_iter().sum())
    }

    async fn list(&self) -> Result<usize> {
        self.for_each_key(b"GET", false).await
    }

    async fn delete(&self) -> Result<()> {
        self.for_each_key(b"UNLINK", true).await.map(drop)
    }
}

/// Sends commands as one pipeline, and returns their number. After writes, it waits for the replica.
async fn run_all<const N: usize>(
    connection: &mut Connection,
    commands: &[[&[u8]; N]],
    writes: bool,
) -> Result<usize> {
    let mut out = Vec::new();
    for words in commands {
        command(&mut out, words);
    }
    if writes {
        command(&mut out, &[b"WAIT", b"1", WAIT_MILLIS.as_bytes()]);
    }
    connection.send(&out).await?;
    for _ in commands {
        found(connection.reply().await?)?;
    }
    if writes {
        acknowledged(connection.reply().await?)?;
    }
    Ok(commands.len())
}

fn name(number: usize) -> String {
    format!("redis-{number}")
}

/// The command of a server that keeps nothing on disk unless told otherwise.
pub(crate) fn server(setup: &Setup, servers: &Servers, name: &str, port: u16) -> Result<Command> {
    let mut command = Command::new(&setup.redis_server);
    command.args(["--port", &port.to_string(), "--bind", &address(port).to_string()]);
    command.args(["--protected-mode", "no", "--save", "", "--dir"]);
    command.arg(servers.make_dir(name)?);
    Ok(command)
}

/// Whether a server on each of `ports` answers.
pub(crate) async fn all_answer(ports: &[u16]) -> Result<bool> {
    for port in ports {
        Connection::open(*port).await?.call(&["PING"]).await?.text()?;
    }
    Ok(true)
}

/// Whether every node sees the cluster whole, and every master has a replica that is up to date.
async fn serves(ports: &[u16]) -> Result<bool> {
    let mut replicas = 0;
    for port in ports {
        let mut connection = Connection::open(*port).await?;
        let cluster = connection.call(&["CLUSTER", "INFO"]).await?.text()?;
        let replication = connection.call(&["INFO", "replication"]).await?.text()?;
        if !cluster.contains("cluster_state:ok")
            || !cluster.contains(&format!("cluster_known_nodes:{}", ports.len()))
        {
            return Ok(false);
        }
        replicas += replication.matches("state=online").count();
    }
    Ok(replicas == ports.len() / 2)
}

/// The masters and their slots.
#[derive(Debug)]
struct Slots {
    /// The ports of the masters.
    masters: Vec<u16>,
    /// The index of each slot's master.
    owner: Vec<usize>,
}

impl Slots {
    /// Asks the server at `port`.
    async fn ask(port: u16) -> Result<Self> {
        Self::parse(Connection::open(port).await?.call(&["CLUSTER", "SLOTS"]).await?)
    }

    /// Reads a reply to `CLUSTER SLOTS`: of each range the first slot, the last slot, the master, its replicas.
    fn parse(reply: Reply) -> Result<Self> {
        let mut masters = Vec::new();
        let mut owner = vec![usize::MAX; usize::from(SLOTS)];
        for range in reply.array()? {
            let mut range = range.array()?.into_iter();
            let mut number = || range.next().context("short reply to CLUSTER SLOTS")?.integer();
            let (first, last) = (usize::try_from(number()?)?, usize::try_from(number()?)?);
            let master = range.next().context("a range without a master")?.array()?;
            let port =
                u16::try_from(master.into_iter().nth(1).context("a master without a port")?.integer()?)?;
            let index = masters.iter().position(|known| *known == port).unwrap_or_else(|| {
                masters.push(port);
                masters.len() - 1
            });
            owner.get_mut(first..=last).context("no such slot")?.fill(index);
        }
        ensure!(!owner.contains(&usize::MAX), "slots without a master");
        Ok(Self { masters, owner })
    }

    /// The master of `key`; of `{tag}1` only the tag counts.
    fn master_of(&self, key: &str) -> usize {
        let tag = key.strip_prefix('{').and_then(|key| key.split_once('}')).map_or(key, |(tag, _)| tag);
        self.owner[usize::from(crc16(tag.as_bytes()) % SLOTS)]
    }
}

/// CRC-16/XMODEM, by which Redis Cluster spreads keys.
fn crc16(bytes: &[u8]) -> u16 {
    bytes.iter().fold(0, |crc, byte| {
        (0..8).fold(crc ^ (u16::from(*byte) << 8), |crc, _| {
            if crc & 0x8000 != 0 { (crc << 1) ^ 0x1021 } else { crc << 1 }
        })
    })
}

/// A client with its own connections.
pub(crate) struct OwnClient {
    /// Whether the server acknowledges a write before a replica has it, so that `WAIT` must follow.
    waits: bool,
    slots: Arc<Slots>,
    connections: Vec<Connection>,
    out: Vec<u8>,
}

impl OwnClient {
    async fn open(slots: Arc<Slots>) -> Result<Self> {
        let mut connections = Vec::new();
        for port in &slots.masters {
            connections.push(Connection::open(*port).await?);
        }
        Ok(Self { waits: true, slots, connections, out: Vec::new() })
    }

    /// Clients that each talk to one of these servers, which answer for all keys and replicate before they answer.
    pub(crate) async fn spread_over(ports: &[u16], count: usize) -> Result<Vec<Self>> {
        let whole = |port: &u16| Arc::new(Slots { masters: vec![*port], owner: vec![0; usize::from(SLOTS)] });
        let servers: Vec<_> = ports.iter().map(whole).collect();
        let mut clients = Vec::with_capacity(count);
        for slots in servers.iter().cycle().take(count) {
            clients.push(Self { waits: false, ..Self::open(Arc::clone(slots)).await? });
        }
        Ok(clients)
    }

    /// Subscribes to all channels of `task`, and measures these publishers.
    pub(crate) async fn listen_to<C: Client>(
        mut self,
        servers: &mut Servers,
        publishers: Vec<C>,
        task: Task,
    ) -> Result<Sample> {
        for channel in (0..task.keys).map(key_name) {
            self.connections[self.slots.master_of(&channel)].call(&["SSUBSCRIBE", &channel]).await?.ok()?;
        }
        let ((arrivals, publishers), mut readers) = (Arrivals::of(publishers), JoinSet::new());
        for mut connection in self.connections {
            let arrivals = arrivals.clone();
            readers.spawn(async move {
                while let Ok(Reply::Array(parts)) = connection.reply().await {
                    if let Some(Reply::Bulk(Some(message))) = parts.last() {
                        arrivals.note(message);
                    }
                }
            });
        }
        measure(servers, publishers, task).await
    }

    async fn write(&mut self, key: &str, words: &[&[u8]]) -> Result<()> {
        command(&mut self.out, words);
        if self.waits {
            command(&mut self.out, &[b"WAIT", b"1", WAIT_MILLIS.as_bytes()]);
        }
        let connection = &mut self.connections[self.slots.master_of(key)];
        connection.send(&self.out).await?;
        found(connection.reply().await?)?;
        if self.waits { acknowledged(connection.reply().await?) } else { Ok(()) }
    }

    /// Sends pipelines to the master of a key, each when the one before has its replies.
    async fn in_turn(&mut self, key: &str, pipelines: &[Pipeline]) -> Result<()> {
        let connection = &mut self.connections[self.slots.master_of(key)];
        for pipeline in pipelines {
            let waits = self.waits && pipeline.writes;
            self.out.clone_from(&pipeline.encoded);
            if waits {
                command(&mut self.out, &[b"WAIT", b"1", WAIT_MILLIS.as_bytes()]);
            }
            connection.send(&self.out).await?;
            for _ in 0..pipeline.commands {
                found(connection.reply().await?)?;
            }
            if waits {
                acknowledged(connection.reply().await?)?;
            }
        }
        Ok(())
    }

    /// Sends each master its commands in one packet, with one `WAIT` for all writes, and then reads all replies.
    async fn pipeline(&mut self, keys: &[String], value: Option<&[u8]>) -> Result<()> {
        let waits = self.waits && value.is_some();
        let mut batches = vec![(0, Vec::new()); self.connections.len()];
        for key in keys {
            let (count, out) = &mut batches[self.slots.master_of(key)];
            *count += 1;
            match value {
                Some(value) => command(out, &[b"SET", key.as_bytes(), value]),
                None => command(out, &[b"GET", key.as_bytes()]),
            }
        }
        let used = self.connections.iter_mut().zip(batches).filter(|(_, (count, _))| *count > 0);
        let mut used: Vec<_> = used.collect();
        for (connection, (_, out)) in &mut used {
            if waits {
                command(out, &[b"WAIT", b"1", WAIT_MILLIS.as_bytes()]);
            }
            connection.send(out).await?;
        }
        for (connection, (count, _)) in used {
            for _ in 0..count {
                found(connection.reply().await?)?;
            }
            if waits {
                acknowledged(connection.reply().await?)?;
            }
        }
        Ok(())
    }
}

/// Connects to the masters that the first answering server knows.
#[derive(Debug, Clone)]
struct AnyServer {
    ports: Vec<u16>,
}

impl Connect for AnyServer {
    type Client = OwnClient;

    async fn connect(&self) -> Result<OwnClient> {
        for port in &self.ports {
            if let Ok(slots) = Slots::ask(*port).await
                && let Ok(client) = OwnClient::open(Arc::new(slots)).await
            {
                return Ok(client);
            }
        }
        bail!("no redis knows masters that answer")
    }
}

impl Client for OwnClient {
    async fn step(&mut self, step: Step<'_>) -> Result<()> {
        self.out.clear();
        match step {
            Step::Put { key, value } => self.write(key, &[b"SET", key.as_bytes(), value]).await,
            Step::Queue { key, value: Some(value) } => {
                self.write(key, &[b"LPUSH", key.as_bytes(), value]).await
            }
            Step::Queue { key, value: None } => self.write(key, &[b"RPOP", key.as_bytes()]).await,
            Step::Pipeline { keys, value } => self.pipeline(keys, value).await,
            Step::Application { key, pipelines } => self.in_turn(key, pipelines).await,
            Step::Publish { channel, message } => {
                command(&mut self.out, &[b"SPUBLISH", channel.as_bytes(), message]);
                let connection = &mut self.connections[self.slots.master_of(channel)];
                connection.send(&self.out).await?;
                found(connection.reply().await?)
            }
            Step::Get { key } => {
                command(&mut self.out, &[b"GET", key.as_bytes()]);
                let connection = &mut self.connections[self.slots.master_of(key)];
                connection.send(&self.out).await?;
                found(connection.reply().await?)
            }
            Step::Transaction { keys, value } => {
                command(&mut self.out, &[b"MULTI"]);
                for key in keys {
                    command(&mut self.out, &[b"SET", key.as_bytes(), value]);
                }
                command(&mut self.out, &[b"EXEC"]);
                command(&mut self.out, &[b"WAIT", b"1", WAIT_MILLIS.as_bytes()]);
                let first = keys.first().context("a transaction without keys")?;
                let connection = &mut self.connections[self.slots.master_of(first)];
                connection.send(&self.out).await?;
                for _ in 0..keys.len() + 2 {
                    connection.reply().await?.ok()?;
                }
                acknowledged(connection.reply().await?)
            }
            Step::Cycle { .. } => bail!("Redis Cluster has no locks; see Redlock"),
            Step::Request { .. } => bail!("Redis has no requests between clients"),
        }
    }
}

/// Checks the reply to `WAIT`: a replica must have the write.
fn acknowledged(reply: Reply) -> Result<()> {
    ensure!(reply.integer()? >= 1, "no replica acknowledged the write");
    Ok(())
}

fn found(reply: Reply) -> Result<()> {
    ensure!(!matches!(reply.ok()?, Reply::Bulk(None)), Missing);
    Ok(())
}

/// A command for a shared connection.
struct Shared {
    command: Vec<u8>,
    write: bool,
    answer: oneshot::Sender<Result<Reply>>,
}

/// An expected reply on a shared connection.
enum Awaited {
    /// The reply to a read.
    Read(oneshot::Sender<Result<Reply>>),
    /// The reply to a write, whose `WAIT` is still to come.
    Write(oneshot::Sender<Result<Reply>>),
    /// The reply to the `WAIT` for all writes before it.
    Wait,
}

/// Serves many clients through one connection, until all of them are dropped.
fn share(connection: Connection) -> mpsc::Sender<Shared> {
    let (sender, mut queue) = mpsc::channel::<Shared>(SHARED_QUEUE);
    let (awaited, mut expected) = mpsc::channel::<Awaited>(SHARED_QUEUE);
    let (mut out, mut replies) = connection.split();
    tokio::spawn(async move {
        let mut batch = Vec::with_capacity(SHARED_BATCH);
        let mut bytes = Vec::new();
        while queue.recv_many(&mut batch, SHARED_BATCH).await > 0 {
            bytes.clear();
            let mut waits = Vec::with_capacity(batch.len() + 1);
            for shared in batch.drain(..) {
                bytes.extend_from_slice(&shared.command);
                waits.push(if shared.write {
                    Awaited::Write(shared.answer)
                } else {
                    Awaited::Read(shared.answer)
                });
            }
            if waits.iter().any(|wait| matches!(wait, Awaited::Write(_))) {
                command(&mut bytes, &[b"WAIT", b"1", WAIT_MILLIS.as_bytes()]);
                waits.push(Awaited::Wait);
            }
            if out.write_all(&bytes).await.is_err() {
                return;
            }
            for wait in waits {
                if awaited.send(wait).await.is_err() {
                    return;
                }
            }
        }
    });
    tokio::spawn(async move {
        let mut written = Vec::new();
        while let Some(wait) = expected.recv().await {
            // Dropping the senders tells the waiting clients that no reply will come.
            let Ok(reply) = replies.next().await else { return };
            match wait {
                Awaited::Read(answer) => drop(answer.send(Ok(reply))),
                Awaited::Write(answer) => written.push((answer, reply)),
                Awaited::Wait => {
                    let outcome = acknowledged(reply).map_err(|error| error.to_string());
                    for (answer, reply) in written.drain(..) {
                        drop(answer.send(outcome.clone().map(|()| reply).map_err(|error| anyhow!(error))));
                    }
                }
            }
        }
    });
    sender
}

/// A client on shared connections.
#[derive(Clone)]
struct SharedClient {
    slots: Arc<Slots>,
    masters: Vec<mpsc::Sender<Shared>>,
}

impl SharedClient {
    async fn call(&self, key: &str, parts: &[&[u8]], write: bool) -> Result<Reply> {
        let mut bytes = Vec::new();
        command(&mut bytes, parts);
        let (answer, reply) = oneshot::channel();
        let shared = Shared { command: bytes, write, answer };
        if self.masters[self.slots.master_of(key)].send(shared).await.is_err() {
            bail!("redis closed the connection");
        }
        reply.await.context("redis closed the connection")?
    }
}

impl Client for SharedClient {
    async fn step(&mut self, step: Step<'_>) -> Result<()> {
        match step {
            Step::Put { key, value } => {
                self.call(key, &[b"SET", key.as_bytes(), value], true).await?.ok()?;
                Ok(())
            }
            Step::Get { key } => found(self.call(key, &[b"GET", key.as_bytes()], false).await?),
            Step::Publish { channel, message } => {
                found(self.call(channel, &[b"SPUBLISH", channel.as_bytes(), message], false).await?)
            }
            Step::Transaction { .. }
            | Step::Pipeline { .. }
            | Step::Queue { .. }
            | Step::Application { .. } => {
                bail!("this needs a connection of its own")
            }
            Step::Cycle { .. } => bail!("Redis Cluster has no locks; see Redlock"),
            Step::Request { .. } => bail!("Redis has no requests between clients"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_go_where_redis_puts_them() {
        // From the cluster specification.
        assert_eq!(crc16(b"123456789"), 0x31C3);
        // CLUSTER KEYSLOT foo
        assert_eq!(crc16(b"foo") % SLOTS, 12_182);
    }

    #[test]
    fn every_slot_has_the_master_of_its_range() {
        let node = |port| {
            Reply::Array(vec![
                Reply::Bulk(Some(b"127.0.0.1".to_vec())),
                Reply::Integer(port),
                Reply::Bulk(None),
            ])
        };
        let range = |first, last, port| {
            Reply::Array(vec![Reply::Integer(first), Reply::Integer(last), node(port), node(port + 1)])
        };
        let slots = Slots::parse(Reply::Array(vec![range(8192, 16_383, 7), range(0, 8191, 5)])).unwrap();
        assert_eq!(slots.masters, [7, 5]);
        assert_eq!(slots.masters[slots.master_of("foo")], 7);
        assert_eq!(slots.master_of("{foo}1"), slots.master_of("foo"));
        assert!(Slots::parse(Reply::Array(vec![range(0, 8191, 5)])).is_err());
    }
}
