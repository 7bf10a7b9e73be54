//! ZooKeeper, three servers: keys are znodes; locks follow its recipe, an ephemeral sequential znode for each claim.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use zookeeper_client::{Acls, CreateMode, CreateOptions, Error};

use crate::failover::{self, Connect, Outage};
use crate::load::{self, Client, FILLERS, KEYS, Missing, Op, Sample, Step, Task, write_keys};
use crate::servers::{Servers, free_ports};
use crate::setup::{Java, Setup};

const SERVERS: usize = 3;
/// As in ZooKeeper's own scripts; otherwise Java takes up to a quarter of the machine.
const HEAP: &str = "-Xmx1000m";
const CLASS: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
const PERSISTENT: CreateOptions<'static> = CreateMode::Persistent.with_acls(Acls::anyone_all());
const CLAIM: CreateOptions<'static> = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());

fn name(number: usize) -> String {
    format!("zookeeper-{number}")
}

/// A running ensemble.
#[derive(Debug)]
pub(crate) struct ZooKeeper {
    servers: Servers,
    /// The client addresses of the servers.
    addresses: Vec<String>,
    /// The server that leads: a write to another one would only take one more hop.
    leader: usize,
    /// Whether the znodes of the load exist.
    filled: bool,
}

impl ZooKeeper {
    pub(crate) async fn start(setup: &Setup, strace: Option<&PathBuf>) -> Result<Self> {
        let java = setup.zookeeper()?;
        let mut servers = Servers::new(setup.scratch.join("zookeeper"), strace)?;
        let ports = free_ports(3 * SERVERS)?;
        let (client_ports, ports) = ports.split_at(SERVERS);
        let mut ensemble = String::new();
        for number in 0..SERVERS {
            writeln!(ensemble, "server.{number}=127.0.0.1:{}:{}", ports[number], ports[SERVERS + number])?;
        }
        for (number, port) in client_ports.iter().enumerate() {
            let dir = servers.make_dir(&name(number))?;
            std::fs::write(dir.join("myid"), number.to_string())?;
            let file = dir.join("zoo.cfg");
            // Ticks and limits as in ZooKeeper's sample, which would allow at most 60 connections from one address.
            let config = format!(
                "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={}\nclientPortAddress=127.0.0.1\nclientPort={port}\n\
                 maxClientCnxns=0\nadmin.enableServer=false\n{ensemble}",
                dir.display()
            );
            std::fs::write(&file, config)?;
            let mut command = command(java);
            command.args([HEAP, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", CLASS]).arg(file);
            servers.start(&name(number), &command)?;
        }
        let addresses: Vec<String> = client_ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let mut leader = None;
        servers
            .wait_until("ZooKeeper has a leader that all follow", async || {
                let mut followers = 0;
                for (number, address) in addresses.iter().enumerate() {
                    match mode(address).await?.as_deref() {
                        Some("leader") => leader = Some(number),
                        Some("follower") => followers += 1,
                        _ => {}
                    }
                }
                Ok(followers == SERVERS - 1)
            })
            .await?;
        let leader = leader.context("no server of ZooKeeper leads")?;
        Ok(Self { servers, addresses, leader, filled: false })
    }

    pub(crate) fn servers(&self) -> &Servers {
        &self.servers
    }

    /// Kills the leader.
    pub(crate) async fn fail(&mut self) -> Result<Outage> {
        let servers = &mut self.servers;
        let any = AnyServer { addresses: self.addresses.join(",") };
        failover::measure(any, || servers.kill(&name(self.leader))).await
    }

    pub(crate) async fn fill(&mut self, keys: usize) -> Result<usize> {
        load::fill(self.clients(FILLERS, Put::Create).await?, keys).await
    }

    pub(crate) async fn measure(&mut self, task: Task) -> Result<Sample> {
        if matches!(task.op, Op::Put | Op::Get) && !self.filled {
            write_keys(self.clients(FILLERS, Put::Create).await?, KEYS).await?;
            self.filled = true;
        }
        let clients = self.clients(task.clients, Put::Set).await?;
        load::measure(&mut self.servers, clients, task).await
    }

    async fn clients(&self, count: usize, put: Put) -> Result<Vec<ZooKeeperClient>> {
        let mut clients = Vec::with_capacity(count);
        for _ in 0..count {
            clients.push(ZooKeeperClient { session: connect(&self.addresses[self.leader]).await?, put });
        }
        Ok(clients)
    }
}

/// The Java command with all of ZooKeeper's classes.
fn command(java: Java<'_>) -> Command {
    let mut command = Command::new(java.program);
    command.arg("-cp").arg(java.classes);
    command
}

/// The version, for example `ZooKeeper 3.8.0`.
pub(crate) fn version(java: Java<'_>) -> Result<String> {
    let output = command(java).arg("org.apache.zookeeper.Version").output();
    let output = output.with_context(|| format!("cannot start {}", java.program.display()))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    Ok(format!("ZooKeeper {}", text.split(['-', ',']).next().unwrap_or_default()))
}

/// The mode that a server reports, if it serves.
async fn mode(address: &str) -> Result<Option<String>> {
    let mut connection = TcpStream::connect(address).await?;
    connection.write_all(b"srvr").await?;
    let mut answer = String::new();
    connection.read_to_string(&mut answer).await?;
    Ok(answer.lines().find_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned))
}

/// A new session with one of these servers.
async fn connect(addresses: &str) -> Result<zookeeper_client::Client> {
    Ok(zookeeper_client::Client::connector().with_fail_eagerly().connect(addresses).await?)
}

/// Connects to any server that answers.
#[derive(Debug, Clone)]
struct AnyServer {
    /// Separated by commas.
    addresses: String,
}

impl Connect for AnyServer {
    type Client = ZooKeeperClient;

    async fn connect(&self) -> Result<ZooKeeperClient> {
        Ok(ZooKeeperClient { session: connect(&self.addresses).await?, put: Put::Create })
    }
}

/// What a put does.
#[derive(Debug, Clone, Copy)]
enum Put {
    /// Creates a znode. To try `set` first would be a second write: failed writes go through the log, too.
    Create,
    /// Sets the data of an existing znode.
    Set,
}

/// A client with its own session, and so its own connection.
struct ZooKeeperClient {
    session: zookeeper_client::Client,
    put: Put,
}

impl ZooKeeperClient {
    /// Returns the claim that holds the lock now.
    async fn acquire(&self, dir: &str) -> Result<String> {
        let prefix = format!("{dir}/claim-");
        let (_, number) = match self.session.create(&prefix, b"", &CLAIM).await {
            Err(Error::NoNode) => {
                match self.session.create(dir, b"", &PERSISTENT).await {
                    Ok(_) | Err(Error::NodeExists) => {}
                    Err(error) => return Err(error.into()),
                }
                self.session.create(&prefix, b"", &CLAIM).await?
            }
            created => created?,
        };
        let claim = format!("{prefix}{number}");
        loop {
            // All claims have the same prefix, and numbers with the same number of digits.
            let mut claims = self.session.list_children(dir).await?;
            claims.sort_unstable();
            let position = claims.iter().position(|other| claim.ends_with(other.as_str()));
            let position = position.context("the claim is gone")?;
            let Some(before) = position.checked_sub(1) else { return Ok(claim) };
            let (there, gone) =
                self.session.check_and_watch_stat(&format!("{dir}/{}", claims[before])).await?;
            if there.is_some() {
                gone.changed().await;
            }
        }
    }
}

impl Client for ZooKeeperClient {
    async fn step(&mut self, step: Step<'_>) -> Result<()> {
        // Flat, because a znode needs its parent.
        let path = |key: &str| format!("/{}", key.replace('/', "-"));
        match (step, self.put) {
            (Step::Put { key, value }, Put::Create) => {
                self.session.create(&path(key), value, &PERSISTENT).await?;
            }
            (Step::Put { key, value }, Put::Set) => {
                self.session.set_data(&path(key), value, None).await?;
            }
            (Step::Get { key }, _) => {
                let data = self.session.get_data(&path(key)).await;
                ensure!(data != Err(Error::NoNode), Missing);
                data?;
            }
            (
                Step::Transaction { .. }
                | Step::Pipeline { .. }
                | Step::Queue { .. }
                | Step::Application { .. },
                _,
            ) => {
                bail!("transactions and pipelines are not measured")
            }
            (Step::Publish { .. } | Step::Request { .. }, _) => bail!("ZooKeeper has no messages"),
            (Step::Cycle { lock }, _) => {
                let claim = self.acquire(&path(lock)).await?;
                self.session.delete(&claim, None).await?;
            }
        }
        Ok(())
    }
}
