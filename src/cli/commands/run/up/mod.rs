//! `up`: runs a node until it is told to end, and prints its events.
//!
//! Ctrl-C (or SIGTERM, SIGHUP) stops the node, which keeps its data: other nodes take over what it leads. A node in
//! memory leaves instead: it moves its data to other nodes, and a second Ctrl-C ends the process at once.

mod as_service;
pub(crate) mod background;
mod beside;
pub(crate) mod events;
pub(crate) mod help;
pub(crate) mod line;
pub(crate) mod nearby;
mod notify;
mod place;
pub(crate) mod quorum;
mod restore;
mod screen;
mod storage;
mod swarm;

use std::io;
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use futures::FutureExt as _;
use futures::future::{join, join3};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::commands::Command;
use crate::commands::operate::policy::{note_other_count, parse_count};
use crate::connect::code::{has_code, mistyped, redeemed};
use crate::connect::{Target, secret};
use crate::machine::directories::{Candidates, DirectoryRequest, LOCK_FILE};
use crate::machine::place::Place;
use crate::machine::signals::Signals;
use crate::machine::{host_name, parse_name, state};
use crate::options::cache::PortCache;
use crate::options::given::given;
use crate::options::http::{Http, introduce as introduce_http};
use crate::options::redis::{Redis, introduce as introduce_redis};
use crate::options::tls::Tls;
use crate::output::event::EventJson;
use crate::output::exit::{Code, Failure};
use crate::output::outlet::{Stream, draw};
use crate::output::progress::bar;
use crate::output::render::{Output, note};
use as_service::OwnService;
use events::EventPrinter;
use nearby::OtherSwarms;
use place::Ports;
use roundtable_client::connection::rendezvous::{running_here, swarms_here};
use roundtable_client::net::{AddressError, Interfaces, Secret, Ticket, canonical, is_loopback};
use roundtable_client::report::json::merged;
use roundtable_client::report::may_stop::{MayStop, Obstacle};
use roundtable_client::report::units::{parse_bytes, parse_duration};
use roundtable_client::report::view::plain_address;
use roundtable_core::hidden::Hidden;
use roundtable_core::ring::{DomainName, ReplicaCount, ZoneError};
use roundtable_core::storage::DataDir;
use roundtable_core::wire::Labels;
use roundtable_node::{
    DataError, KeptNode, MIN_JOB_MEMORY, MIN_MEMORY_LIMIT, Node, NodeBuilder, NodeEvent, Reach, StartError,
    machine_id,
};
use roundtable_ports::http::Server as HttpServer;
use roundtable_ports::redis::Server as RedisServer;
use screen::Screen;
use storage::Storage;

/// How long to wait for another node that is starting or stopping.
const CHANGING_LIMIT: Duration = Duration::from_secs(15);
/// Pause between two attempts to open its directory.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Pause between two checks whether this machine has an address.
const ADDRESS_INTERVAL: Duration = Duration::from_millis(500);

/// Run a node
#[derive(Debug, Args)]
#[command(mut_args = help::headed, after_help = "\
Who can join depends on where the node listens:
  roundtable up                          this user's processes on this machine
  roundtable up --lan                    machines with the secret
  roundtable up --join 4-violin-harbor   the same, with a code from `invite`
  roundtable up --lan --open             everyone who reaches it. No secret!

The node keeps its data in a directory of its own below $XDG_STATE_HOME/roundtable, or else \
~/.local/state/roundtable. Ctrl-C stops the node. The next `up` continues with that data, in the same swarm and on the \
same addresses and ports. If it has no options but --background, --swarm and --data-dir, the node also keeps its \
weight and zone. To remove a node for good, use `roundtable leave`. `roundtable service install` takes the same \
options, and starts the node at each boot. Beside that service, `up` holds no data unless you give --weight or \
--data-dir.

With --in-memory, Ctrl-C moves the node's data to other nodes, then ends it; a second Ctrl-C ends it at \
once (exit code 130).")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag that people type")]
pub(crate) struct Up {
    // First: clap takes the values of the other fields out of the matches.
    #[command(flatten)]
    given: line::Given,
    /// Join a swarm by a code from `roundtable invite`, by a ticket (@FILE, or - for standard input) or by a node's
    /// address (192.168.1.7:7400); repeatable
    #[arg(
        long,
        value_name = "ADDRESS",
        env = "ROUNDTABLE_JOIN",
        hide_env_values = true,
        value_delimiter = ','
    )]
    pub(super) join: Vec<Hidden<String>>,
    /// With --lan or --join: create a swarm only when N new nodes have found each other. Choose more than half of your
    /// nodes, so that they create only one swarm
    #[arg(long, value_name = "N", env = "ROUNDTABLE_EXPECT", hide_env_values = true)]
    expect: Option<NonZeroUsize>,
    /// The node's name, which commands show and accept; by default the host's name
    #[arg(long, value_name = "NAME", env = "ROUNDTABLE_NAME", hide_env_values = true, value_parser = parse_name)]
    name: Option<String>,
    /// Listen on all interfaces, and be found by multicast DNS
    #[arg(long, env = "ROUNDTABLE_LAN", hide_env_values = true)]
    lan: bool,
    /// Use no secret: everyone who reaches this machine may join, read and write
    #[arg(long, env = "ROUNDTABLE_OPEN", hide_env_values = true)]
    open: bool,
    /// Do not look for nodes by multicast DNS
    #[arg(long, env = "ROUNDTABLE_NO_MDNS", hide_env_values = true)]
    no_mdns: bool,
    /// Listen on this address only (repeatable), for example 10.0.0.5:7400; the node waits until the machine has the
    /// address
    #[arg(
        long,
        value_name = "ADDRESS",
        env = "ROUNDTABLE_LISTEN",
        hide_env_values = true,
        value_delimiter = ','
    )]
    listen: Vec<String>,
    /// Tell others to reach this node at this address (repeatable): a forwarded port, or a name
    #[arg(long, value_name = "ADDRESS", env = "ROUNDTABLE_ANNOUNCE", hide_env_values = true, value_delimiter = ',', value_parser = parse_announced)]
    announce: Vec<String>,
    /// Listen on this port; by default the first free one from 7400
    #[arg(long, value_name = "PORT", env = "ROUNDTABLE_PORT", hide_env_values = true)]
    port: Option<u16>,
    /// Keep the data in this directory instead of one below the user's state directory
    #[arg(long, value_name = "DIR", env = "ROUNDTABLE_DATA_DIR", hide_env_values = true)]
    pub(super) data_dir: Option<PathBuf>,
    /// Keep nothing on disk, for a cache or a test: data is lost when the last node stops
    #[arg(long, env = "ROUNDTABLE_IN_MEMORY", hide_env_values = true)]
    pub(super) in_memory: bool,
    /// Start without the data of earlier nodes: their directories are renamed, not deleted
    #[arg(long)]
    pub(super) new: bool,
    /// Run the node in the background, and return when it is in a swarm; `roundtable stop` ends it
    #[arg(long)]
    background: bool,
    /// Number of partitions if this node creates the swarm; the default, 32, suits up to 16 nodes. `roundtable grow`
    /// doubles the number later
    #[arg(long, value_name = "N", env = "ROUNDTABLE_PARTITIONS", hide_env_values = true)]
    partitions: Option<NonZeroU32>,
    /// Number of replicas if this node creates the swarm: 3, or 5 to survive two failures. `roundtable replicas`
    /// changes the number later
    #[arg(long, value_name = "N", env = "ROUNDTABLE_REPLICAS", hide_env_values = true, value_parser = parse_count)]
    replicas: Option<ReplicaCount>,
    /// Rebuild a crashed node's replicas on other nodes after this time; by default 30s
    #[arg(long, value_name = "TIME", env = "ROUNDTABLE_REPLACE_AFTER", hide_env_values = true, value_parser = parse_duration)]
    replace_after: Option<Duration>,
    /// Don't count the time in which the whole swarm was off against a key's time to live. Give this to all nodes if
    /// their clocks may be wrong at boot
    #[arg(long, env = "ROUNDTABLE_IGNORE_TIME_OFF", hide_env_values = true)]
    ignore_time_off: bool,
    /// Space for datasets on this node, for example 20GiB; by default 16GiB
    #[arg(long, value_name = "SIZE", env = "ROUNDTABLE_DATA_LIMIT", hide_env_values = true, value_parser = parse_bytes)]
    data_limit: Option<u64>,
    /// Memory for the data of this node, for example 2GiB. At this limit, the node refuses writes that need more. The
    /// default is a fifth of the machine's memory, or up to two fifths of a container in which the node is alone
    #[arg(long, value_name = "SIZE", env = "ROUNDTABLE_MEMORY_LIMIT", hide_env_values = true, value_parser = parse_memory_limit)]
    memory_limit: Option<u64>,
    /// Memory for jobs and sorts on this node, at least 128MiB; by default a twentieth of the memory of the machine or
    /// container, at most 1GiB
    #[arg(long, value_name = "SIZE", env = "ROUNDTABLE_JOB_MEMORY", hide_env_values = true, value_parser = parse_job_memory)]
    job_memory: Option<u64>,
    /// This node's share of the data, relative to other nodes; by default it follows from the memory limit. With 0, the
    /// node holds no data. That is the default with --in-memory if at least three members, and half of all with data,
    /// have disks
    #[arg(long, value_name = "N", env = "ROUNDTABLE_WEIGHT", hide_env_values = true)]
    weight: Option<u32>,
    /// The rack or availability zone of this machine: if all nodes name one, replicas go to different zones
    #[arg(long, value_name = "NAME", env = "ROUNDTABLE_ZONE", hide_env_values = true, value_parser = parse_zone)]
    zone: Option<DomainName>,
    /// A label by which `roundtable members` finds this node, such as role=web; repeatable, up to 512 bytes in all
    #[arg(long, value_name = "NAME=VALUE", env = "ROUNDTABLE_LABEL", hide_env_values = true, value_parser = Labels::of_user)]
    label: Vec<Labels>,
    /// Be a member of this pool of shards, and answer each request with its body. For `benches/peers`
    #[arg(long, env = "ROUNDTABLE_ECHO", hide = true)]
    echo: Option<String>,
    #[command(flatten)]
    backup: restore::FromBackup,
    #[command(flatten)]
    offers: super::offer::OfferOptions,
    #[command(flatten)]
    redis: Redis,
    #[command(flatten)]
    http: Http,
    #[command(flatten)]
    tls: Tls,
    #[command(flatten)]
    cache: PortCache,
    /// No other node can have this one's secret.
    #[arg(skip)]
    is_alone: bool,
    /// This machine has a swarm already, so the node must not create one.
    #[arg(skip)]
    pub(super) only_joins: bool,
    /// The service whose node this is.
    #[arg(skip)]
    service: Option<OwnService>,
    /// The data directory of the service beside this node.
    #[arg(skip)]
    directory_of_service: Option<PathBuf>,
    #[arg(skip)]
    meant: swarm::Meant,
}

fn parse_announced(text: &str) -> Result<String, AddressError> {
    canonical(text).map(|_| text.to_owned())
}

fn parse_memory_limit(text: &str) -> Result<u64, String> {
    let bytes = parse_bytes(text)?;
    if bytes < MIN_MEMORY_LIMIT {
        return Err(format!("a node needs at least {} MiB", MIN_MEMORY_LIMIT >> 20));
    }
    Ok(bytes)
}

fn parse_zone(text: &str) -> Result<DomainName, ZoneError> {
    text.to_owned().try_into()
}

fn parse_job_memory(text: &str) -> Result<u64, String> {
    let bytes = parse_bytes(text)?;
    if bytes < MIN_JOB_MEMORY {
        return Err(format!("jobs need at least {} MiB", MIN_JOB_MEMORY >> 20));
    }
    Ok(bytes)
}

const NEEDS_SECRET: &str = "joining by an address needs the swarm's secret: also give the code that `roundtable invite` shows there, \
     or --secret-file; if the swarm has no secret, give --open";
const CODE_HAS_SECRET: &str = "a code brings the swarm's secret with it: leave --secret-file and ROUNDTABLE_SECRET out, or join by an \
     address instead";
const EXPELLED: &str = "this node was expelled, and has ended; nothing on its disk was deleted: to come back as a new node, give \
     --join with a new code, and --new or an empty --data-dir";
const EXPECTS_STRANGERS: &str =
    "--expect waits for nodes with the same secret: give all of them --secret-file";
const NO_DIRECTORY: &str = "not started: no directory is free";
const REMOVED: &str = "this node was removed, and has ended: start it again to join as a new one";
const OPEN_TO_NOBODY: &str =
    "--open needs --lan, --listen or --join: without them only this machine can connect";

impl Command for Up {
    fn check(&self, matches: &ArgMatches) -> Result<(), String> {
        Labels::new(self.label.iter().flat_map(Labels::iter)).map_err(|error| error.to_string())?;
        // Exported, `--server` is for other commands. Typed here, it would create a second swarm.
        if matches.value_source("server") == Some(ValueSource::CommandLine) {
            return Err("--server is for clients: to join the swarm of a node, give --join".to_owned());
        }
        // A service or an image has --lan and a port by default, and its user may narrow that.
        let is_typed = |option| matches.value_source(option) == Some(ValueSource::CommandLine);
        if is_typed("lan") && is_typed("listen") {
            return Err("--lan listens everywhere, --listen on one address: give one of them".to_owned());
        }
        // An image or a service may set it for all its nodes: a directory is the exception then.
        if matches.value_source("in_memory") == Some(ValueSource::CommandLine) && self.data_dir.is_some() {
            return Err("--in-memory keeps nothing in a --data-dir: give one of them".to_owned());
        }
        if self.new && (self.in_memory || self.data_dir.is_some()) {
            return Err(
                "--new sets aside what a plain `up` continues with: leave --data-dir and --in-memory out"
                    .to_owned(),
            );
        }
        let has_multicast = self.lan && self.listen.is_empty() && !self.no_mdns;
        if self.expect.is_some() && self.join.is_empty() && !has_multicast {
            return Err("--expect needs --join, with addresses or a name at which the nodes meet, or --lan with multicast".to_owned());
        }
        if is_typed("port") && !self.listen.is_empty() {
            return Err("--listen already has the port: leave --port out".to_owned());
        }
        Ok(())
    }

    async fn run(mut self, target: &Target, output: Output) -> Result<(), Failure> {
        let target = &self.choose_swarm(target)?;
        self.check_owner()?;
        if self.background {
            return background::start(self, target, output).await;
        }
        let ended = Box::pin(self.run_node(target, output)).await;
        notify::status(ended.as_ref().map_or_else(|failure| &*failure.message, |()| "stopped"));
        ended
    }
}

impl Up {
    async fn run_node(mut self, target: &Target, output: Output) -> Result<(), Failure> {
        background::leave_terminal()?;
        let service = OwnService::wait(self.data_dir.as_deref()).await?;
        self.service = service.inspect(|service| service.restrict(&mut self));
        wait_for_addresses(&self.listen).await;
        // Open the ports first: that may fail, and an invitation's code can be used only once.
        let (mut ports, expected) = (self.open_ports().await?, self.home().map(Path::to_owned));
        let mut others = OtherSwarms::default();
        self.check_backup(target).await?;
        self.redeem(target).await?;
        if self.service.is_none()
            && let Some(text) = self.fit_in(target).await?
        {
            note(&text);
        }
        let reach = self.settle(target, &mut others, output).await?;
        output.detach()?;
        let mut signals = Signals::new()?;
        if self.service.is_some() {
            // A service has no terminal to lose, and systemd would not start it again.
            signals.ignore_hangup();
        }
        let (mut node, storage, mut place) = self.start(target, reach.clone(), &mut signals).await?;
        if let Some(home) = storage.path().filter(|home| expected.as_deref() != Some(home)) {
            ports = self.move_ports(ports, home, &place).await?;
        }
        // Clients wait at the ports meanwhile, so those must not move afterwards.
        self.restore(&node, target, &mut signals, output).await?;
        // If the node is removed, it joins again as a new one.
        self.backup.id = None;
        loop {
            let id = node.id();
            if self
                .serve((node, storage.clone(), place), ports, &mut others, &mut signals, target, output)
                .await?
                == Ending::Asked
            {
                return Ok(());
            }
            let directory = storage.path().ok_or_else(|| Failure::other(REMOVED))?;
            note("joining as a new node");
            place = Place::read(directory);
            ports = self.move_ports(self.open_ports().await?, directory, &place).await?;
            node =
                self.start_at(self.builder(target, reach.clone())?, Some(directory), reach.as_ref()).await?.0;
            if node.id() == id {
                return Err(Failure::other(
                    "not joined: the disk did not take the node's last writes; check it, then start the node again",
                ));
            }
        }
    }
}

/// Why a node has ended without an error.
#[derive(Debug, PartialEq, Eq)]
enum Ending {
    /// A signal or a client asked the node to end.
    Asked,
    /// An operator removed it while it was away.
    Removed,
}

impl Up {
    /// Begins to answer clients, says where the node is, and saves that.
    fn open(
        &self,
        node: &Node,
        storage: &Storage,
        place: Place,
        Ports { redis, http, tls }: Ports,
        output: Output,
    ) -> Result<(Option<RedisServer>, Option<HttpServer>), Failure> {
        if is_on_network(node) && node.is_open() {
            note(&output.warning(
                "WARNING: no secret: everyone who reaches this machine can join, read and write everything",
            ));
        }
        introduce(node, storage, output)?;
        if self.weight == Some(0) && node.swarm().is_none() && !self.only_joins {
            note("with --weight 0 this node creates no swarm: it waits for a node that holds data");
        }
        let of_ports = self.cache.client(&node.client());
        let redis = redis.map(|listener| listener.serve(&of_ports));
        if let Some(server) = &redis {
            introduce_redis(server, tls.is_some(), output)?;
        }
        let http = http.map(|listener| listener.serve(&of_ports));
        if let Some(server) = &http {
            introduce_http(server, self.http.guard.has_new_token(), output)?;
        }
        let serves = [redis.as_ref().map(RedisServer::address), http.as_ref().map(HttpServer::address)];
        self.keep_place(node, storage.path().or(self.home()), place, serves);
        Ok((redis, http))
    }

    /// Serves the ports and prints the events of a node, until it ends.
    async fn serve(
        &self,
        (node, storage, place): (Node, Storage, Place),
        ports: Ports,
        others: &mut OtherSwarms,
        signals: &mut Signals,
        target: &Target,
        output: Output,
    ) -> Result<Ending, Failure> {
        let mut events = node.events();
        // Its directory may have led the node into another swarm than the options name.
        self.aim(&node, target);
        let (mut redis, mut http) = self.open(&node, &storage, place, ports, output)?;
        let printer = EventPrinter::new(node.swarm_name(), is_on_network(&node));
        let mut screen = Screen::new(node.client().erased(), output);
        let notes = join(note_other_count(&node, self.replicas), warn_if_out_of_reach(&node));
        let mut notes = std::pin::pin!(notes.fuse());
        let arrival = async {
            if let Some(swarm) = node.in_swarm().await {
                self.arrive(&node, swarm, target).await;
            }
            background::report_ready(&node).await;
        };
        let ready =
            join3(as_service::register_outside_tmp(&node, target), arrival, notify::report_ready(&node));
        let mut ready = Box::pin(ready.fuse());
        let lender = self.data_dir.as_deref().and_then(|path| OwnService::lending(path, target));
        let echo = |pool| node.client().shards(pool).serve(crate::commands::look::bench::echo).into_future();
        let mut echo: JoinSet<_> = self.echo.iter().map(echo).collect();
        loop {
            tokio::select! {
                Some(Ok(Err(error))) = echo.join_next() => return Err(error.into()),
                _ = &mut ready => {}
                verdict = screen.next() => print_verdict(&verdict, &node, &storage, output).await?,
                ((), ()) = &mut notes => {}
                refusal = others.next() => others.print(refusal, &printer, output)?,
                event = events.recv() => match event {
                    Ok(event) if others.ask(&printer.swarm, &event) => {}
                    Ok(event) => {
                        if let Some(service) = self.service.as_ref().or(lender.as_ref()) {
                            service.note(&node, &event);
                        }
                        if let NodeEvent::Created(swarm) | NodeEvent::Joined(swarm) | NodeEvent::Resumed(swarm) = event {
                            self.arrive(&node, swarm, target).await;
                        }
                        printer.print(&event, output)?;
                        match event {
                            NodeEvent::Created(_)
                            | NodeEvent::Joined(_)
                            | NodeEvent::Resumed(_)
                            | NodeEvent::StorageFull
                            | NodeEvent::StorageNotFull
                            | NodeEvent::StorageHangs
                            | NodeEvent::StorageAnswers
                            | NodeEvent::Member { .. } => screen.note_change(),
                            NodeEvent::Left | NodeEvent::Stopping => {
                                drop(ready);
                                self.aim(&node, target);
                                stop(redis.take(), http.take()).await;
                                stop_node(&node, &storage).await;
                                return Ok(Ending::Asked);
                            }
                            NodeEvent::Removed => {
                                node.end().await;
                                stop(redis.take(), http.take()).await;
                                return Ok(Ending::Removed);
                            }
                            NodeEvent::Expelled => return Err(Failure::other(EXPELLED)),
                            NodeEvent::StorageFailed { .. } => {
                                return Err(Failure::other(format!(
                                    "the disk failed: the node acknowledged nothing more and ended; repair the disk, then {}",
                                    storage.how_to_continue()
                                )));
                            }
                            _ => {}
                        }
                    }
                    Err(RecvError::Lagged(missed)) => {
                        note(&format!("(events came too fast: {missed} not shown)"));
                    }
                    Err(RecvError::Closed) => return Err(Failure::other("the node ended unexpectedly")),
                },
                _ = signals.next() => break,
            }
        }
        drop((screen, ready));
        self.aim(&node, target);
        stop(redis, http).await;

        if storage == Storage::Memory {
            return leave(&node, events, &printer, signals, output).await.map(|()| Ending::Asked);
        }
        note(&match self.weight {
            Some(0) => "stopping: this node holds no data, so the swarm goes on as before".to_owned(),
            _ => format!("stopping: the data stays here; {}", storage.how_to_continue()),
        });
        stop_node(&node, &storage).await;
        Ok(Ending::Asked)
    }
}

/// Says whether a node may stop now, and without a quorum, what brings it back.
async fn print_verdict(
    verdict: &MayStop,
    node: &Node,
    storage: &Storage,
    output: Output,
) -> Result<(), Failure> {
    let cure = match verdict {
        MayStop::Needed(Obstacle::NoQuorum(_)) => quorum::cure(node).await,
        _ => quorum::Cure::default(),
    };
    let text = || storage.advice(&cure).unwrap_or_else(|| verdict.text());
    notify::status(&text());
    output.answer(text, || {
        merged(verdict.json(), EventJson::AnyOneNode { nodes_to_start: cure.to_start }.json())
    })?;
    Ok(())
}

/// Stops a node that keeps its data, and says so if the others can't go on without it.
async fn stop_node(node: &Node, storage: &Storage) {
    node.hand_over().await;
    if let Some(loss) = quorum::loss_without(node).await {
        note(&loss);
    }
    node.end().await;
    storage.note_stop();
}

/// Lets the clients of a port have the answers that they wait for, while the node can still give them.
async fn stop(redis: Option<RedisServer>, http: Option<HttpServer>) {
    if let Some(server) = redis {
        server.stop().await;
    }
    if let Some(server) = http {
        server.stop().await;
    }
}

/// Moves the data of a node in memory to other nodes, and then ends it.
async fn leave(
    node: &Node,
    mut events: Receiver<NodeEvent>,
    printer: &EventPrinter,
    signals: &mut Signals,
    output: Output,
) -> Result<(), Failure> {
    note("leaving: moving data to other nodes; press Ctrl-C again to end at once");
    let mut leaving = std::pin::pin!(node.leave());
    loop {
        tokio::select! {
            () = &mut leaving => {
                while let Ok(event) = events.try_recv() {
                    printer.print(&event, output)?;
                }
                return Ok(());
            }
            Ok(event) = events.recv() => printer.print(&event, output)?,
            _ = signals.next() => {
                return Err(Failure::new(
                    Code::Interrupted,
                    "ended at once: data without a copy on another node is lost",
                ));
            }
        }
    }
}

impl Up {
    /// Reads what `--join` names, and exchanges a code for its ticket.
    async fn redeem(&mut self, target: &Target) -> Result<(), Failure> {
        self.lan &= self.listen.is_empty();
        // No offer keeps a node from serving its data.
        if let Err(refusal) = self.offers.check()
            && self.is_new(target)?
        {
            return Err(refusal);
        }
        self.offers.warn();
        let typed = given(&self.join)?;
        let by_code = has_code(&typed);
        if by_code {
            self.check_for_code(target)?;
        }
        self.join = redeemed(typed).await?;
        // The other machine has shown the code of an open swarm: nobody has to confirm that.
        self.open |= by_code && !addresses(&self.join)?.1;
        Ok(())
    }

    /// Decides which swarm the node joins, if any, and where it listens; `None`: as at its last start.
    async fn settle(
        &mut self,
        target: &Target,
        others: &mut OtherSwarms,
        output: Output,
    ) -> Result<Option<Reach>, Failure> {
        if !self.only_joins && self.backup.restore.is_none() && self.begins_alone(target)? {
            if self.expect.is_some_and(|nodes| nodes.get() > 1) {
                return Err(Failure::new(Code::Usage, EXPECTS_STRANGERS));
            }
            self.join.extend(others.choose(&target.swarm, output).await?);
            self.is_alone = self.join.is_empty();
            self.open |= !self.is_alone && !addresses(&self.join)?.1;
        }
        let (addresses, with_secret) = addresses(&self.join)?;
        let reach = self.reach(&addresses);
        let on_network = reach.as_ref().is_some_and(|reach| *reach != Reach::ThisMachine);
        if on_network && !self.join.is_empty() && !self.open && !with_secret && secret(target)?.is_none() {
            return Err(mistyped(&self.join).unwrap_or_else(|| Failure::new(Code::Usage, NEEDS_SECRET)));
        }
        if self.open && !on_network {
            return Err(Failure::new(Code::Usage, OPEN_TO_NOBODY));
        }
        Ok(reach)
    }

    /// Does what needs the user, for a node that a service will run.
    pub(crate) async fn settle_for_service(
        &mut self,
        target: &Target,
        output: Output,
    ) -> Result<(), Failure> {
        self.offers.check_for_service()?;
        if self.backup.restore.is_some() {
            let message = "not installed: run `roundtable up --restore FILE` and stop it; then the service continues with its data";
            return Err(Failure::new(Code::Usage, message));
        }
        self.redeem(target).await?;
        self.settle(target, &mut OtherSwarms::default(), output).await.map(drop)
    }

    /// Refuses the data of another user.
    pub(crate) fn check_owner(&self) -> Result<(), Failure> {
        if self.in_memory && self.data_dir.is_none() {
            return Ok(());
        }
        state::check_owner(self.data_dir.as_deref())
    }

    /// Refuses to make a service of a node that runs: the service would be a second node beside it.
    pub(crate) async fn check_for_service(&self, target: &Target) -> Result<(), Failure> {
        drop(self.open_ports().await?);
        if let Some(path) = &self.data_dir {
            return check_directory(path);
        }
        if running_here(target.runtime_dir.as_deref(), &target.swarm).is_empty() {
            return Ok(());
        }
        Err(Failure::other(format!(
            "not installed: a node of the swarm `{}` runs on this machine; stop it first (`roundtable stop`), and the \
             service continues with its data; for a second node, give --data-dir",
            target.swarm
        )))
    }

    /// Chooses the data directory of a service, and creates it; `None`: the node runs in memory.
    pub(crate) fn reserve_directory(&self, target: &Target) -> Result<Option<PathBuf>, Failure> {
        if self.data_dir.is_some() || self.in_memory {
            self.data_dir
                .as_deref()
                .filter(|path| !path.join(LOCK_FILE).exists())
                .map(check_directory)
                .transpose()?;
            return Ok(self.data_dir.as_deref().map(std::path::absolute).transpose()?);
        }
        let request = self.request(target)?;
        let (mut candidates, _) =
            self.candidates(&request, !request.join.is_empty() && self.expect.is_none())?;
        let path = candidates.next().ok_or_else(|| Failure::other(NO_DIRECTORY))?;
        if candidates.missing_nodes(&request).is_some() {
            return Err(Failure::other(
                "not installed: the swarm here had several nodes on this machine, and one of them can't serve alone; \
                 --new sets their data aside; to keep it, start them all, and let all but one `roundtable leave`",
            ));
        }
        check_directory(&path).map(|()| Some(path))
    }

    /// Finds, before a code is used up, what would keep the node from starting with it.
    fn check_for_code(&self, target: &Target) -> Result<(), Failure> {
        if secret(target)?.is_some() {
            return Err(Failure::new(Code::Usage, CODE_HAS_SECRET));
        }
        self.data_dir.as_deref().map_or(Ok(()), check_directory)
    }

    /// Whether the node will be the first one of a new swarm with a secret that no other machine knows.
    fn begins_alone(&self, target: &Target) -> Result<bool, Failure> {
        if !self.lan || self.open || self.no_mdns || !self.join.is_empty() || secret(target)?.is_some() {
            return Ok(false);
        }
        let (directory, swarm) = (target.runtime_dir.as_deref(), &target.swarm);
        Ok(self.is_new(target)?
            && running_here(directory, swarm).is_empty()
            && swarms_here(directory, swarm).is_empty())
    }

    /// Whether the node begins without data.
    fn is_new(&self, target: &Target) -> Result<bool, Failure> {
        let has_nothing = |path: &Path| KeptNode::read(path).is_ok_and(|node| node.swarm.is_none());
        Ok(match &self.data_dir {
            Some(path) => !path.exists() || has_nothing(path),
            None if self.in_memory || self.new => true,
            None => Candidates::open(&self.request(target)?)?.is_new(),
        })
    }

    /// Where the node listens; `None`: as at its last start.
    fn reach(&self, join: &[String]) -> Option<Reach> {
        match self.listen.as_slice() {
            [] if !self.announce.is_empty() => Some(Reach::Lan),
            _ if self.lan => Some(Reach::Lan),
            [] if join.is_empty() => None,
            [] => Some(reach_of(join)),
            listen => Some(Reach::Exact(listen.to_vec())),
        }
    }

    /// Starts the node where it keeps its data. Also returns the place that it had.
    async fn start(
        &mut self,
        target: &Target,
        reach: Option<Reach>,
        signals: &mut Signals,
    ) -> Result<(Node, Storage, Place), Failure> {
        let (node, reach) = (self.builder(target, reach.clone())?, reach.as_ref());
        if let Some(directory) = &self.data_dir.clone() {
            self.wait_for_kept_addresses(directory, signals).await?;
            let storage = match &self.service {
                Some(service) => {
                    Storage::Service { path: directory.clone(), restart: service.record.command("restart") }
                }
                None => Storage::Directory(directory.clone()),
            };
            let (node, place) = self.start_at(node, Some(directory), reach).await?;
            return Ok((node, storage, place));
        }
        if self.in_memory {
            let (node, place) = self.start_at(node, None, reach).await?;
            return Ok((node, Storage::Memory, place));
        }
        self.start_in_default_directory(node, reach, target, signals).await
    }

    /// Waits for the addresses of the last start, if the node listens as it did then.
    async fn wait_for_kept_addresses(&self, directory: &Path, signals: &mut Signals) -> Result<(), Failure> {
        let kept =
            KeptNode::read(directory).ok().filter(|_| self.reach(&[]).is_none() && self.join.is_empty());
        let listen = kept.map(|node| node.listen).unwrap_or_default();
        tokio::select! {
            biased;
            () = wait_for_addresses(&listen) => Ok(()),
            _ = signals.next() => Err(Failure::new(Code::Interrupted, "not started")),
        }
    }

    /// The default directories, after `--new` has had its effect, and whether the node may create a swarm beside them.
    /// `can_join`: it could find a swarm elsewhere instead.
    fn candidates(&self, request: &DirectoryRequest, can_join: bool) -> Result<(Candidates, bool), Failure> {
        let runs_here = !(request.running.is_empty() && request.running_in.is_empty());
        if self.new && runs_here {
            return Err(Failure::other(format!(
                "not started: a node of the swarm `{}` runs on this machine; to begin with nothing, stop it first \
                 (`roundtable stop`); to add a node, leave --new out",
                request.swarm
            )));
        }
        let mut candidates = Candidates::open(request)?;
        if self.new {
            for path in candidates.set_aside()? {
                note(&format!("set aside: {}; delete it when you no longer need its data", path.display()));
            }
        }
        let Some(passed_over) = candidates.passed_over() else { return Ok((candidates, true)) };
        if self.new || runs_here {
            note(&passed_over);
        } else if can_join {
            note(&format!(
                "{passed_over}\nthis is a new node: it joins a swarm, and creates none without --new"
            ));
        } else {
            let new = request.command() + " --new";
            return Err(Failure::other(format!(
                "not started: {passed_over}\n--join adds a new node to that swarm, and `{new}` begins another swarm"
            )));
        }
        Ok((candidates, self.new))
    }

    /// Starts the node in the first of its own directories that no other node uses.
    async fn start_in_default_directory(
        &mut self,
        node: NodeBuilder,
        reach: Option<&Reach>,
        target: &Target,
        signals: &mut Signals,
    ) -> Result<(Node, Storage, Place), Failure> {
        let request = self.request(target)?;
        let has_secret = self.open || !request.join.is_empty() || secret(target)?.is_some();
        let (mut candidates, may_create) =
            self.candidates(&request, has_secret && (self.lan || !request.join.is_empty()))?;
        let node = if may_create { node } else { node.only_joining() };
        let running = |swarm: &str| !running_here(target.runtime_dir.as_deref(), swarm).is_empty();
        let until = Instant::now() + CHANGING_LIMIT;
        let mut waits = false;
        let mut next = candidates.next();
        loop {
            let directory = next.clone().ok_or_else(|| Failure::other(NO_DIRECTORY))?;
            let node = if has_secret || running(&target.swarm) {
                node.clone()
            } else {
                candidates.share_secret(node.clone(), &target.swarm)
            };
            self.wait_for_kept_addresses(&directory, signals).await?;
            match self.start_at(node, Some(&directory), reach).await {
                // A released program has left no sign whether its node had the weight 0.
                Err(StartError::HoldsData) => next = candidates.next(),
                Err(error) if crate::machine::directories::is_in_use(&error) => {
                    // The node has locked the directory but is not registered: it is starting or stopping. If this
                    // node did not wait, it would create another swarm.
                    let is_changing = candidates.swarm_in_last().is_some_and(|swarm| !running(swarm));
                    if !is_changing || !request.join.is_empty() || Instant::now() >= until {
                        next = candidates.next();
                        continue;
                    }
                    if !std::mem::replace(&mut waits, true) {
                        note(&format!(
                            "waiting for the node that uses {}: it is starting or stopping",
                            directory.display()
                        ));
                    }
                    sleep(POLL_INTERVAL).await;
                }
                Err(error) => return Err(crate::machine::directories::failure(error, &request)),
                Ok((node, place)) => {
                    if let Some(advice) = candidates.missing_nodes(&request) {
                        note(&advice);
                    }
                    return Ok((node, Storage::Default { path: directory, up: request.command() }, place));
                }
            }
        }
    }

    /// The tickets behind `--join`.
    pub(crate) fn tickets(&self) -> Result<Vec<Ticket>, StartError> {
        let tickets = self.join.iter().filter(|Hidden(text)| Ticket::looks_like(text));
        Ok(tickets.map(|Hidden(text)| text.parse::<Ticket>()).collect::<Result<_, _>>()?)
    }

    /// The secret that the options name, by itself or in a ticket.
    fn given_secret(&self, target: &Target) -> Result<Option<Secret>, Failure> {
        Ok(secret(target)?.or(self.tickets()?.into_iter().find_map(|ticket| ticket.secret)))
    }

    /// The latest secret of a service's swarm, for a node that has it on no disk.
    fn recorded_secret(&self, target: &Target) -> Result<Option<Secret>, Failure> {
        let Some(OwnService { record, .. }) = &self.service else { return Ok(None) };
        let is_needed = record.swarm_on_disk().is_none() && !self.leads_away_from(record, target)?;
        Ok(record.secret().filter(|_| is_needed))
    }

    fn request(&self, target: &Target) -> Result<DirectoryRequest, Failure> {
        let (join, tickets) = (self.join.clone(), self.tickets()?);
        let (directory, swarm) = (target.runtime_dir.as_deref(), &target.swarm);
        let (running, running_in) = if join.is_empty() {
            (running_here(directory, swarm), swarms_here(directory, swarm))
        } else {
            (Vec::new(), Vec::new())
        };
        Ok(DirectoryRequest {
            swarm: target.swarm.clone(),
            id: self.meant.id,
            invited_to: tickets.iter().filter_map(|ticket| ticket.swarm).collect(),
            join,
            running,
            running_in,
            open: self.open,
            lan: self.lan,
            is_weightless: self.weight == Some(0),
            machine: machine_id(),
            reserved: self.directory_of_service.clone(),
        })
    }

    fn builder(&self, target: &Target, reach: Option<Reach>) -> Result<NodeBuilder, Failure> {
        let join = self.join.iter().map(|Hidden(text)| text);
        let mut node = Node::builder().owning_the_process().swarm(&target.swarm).open(self.open).join(join);
        if let Some(reach) = reach {
            node = node.reach(reach);
        }
        node = node.announce(&self.announce).replicas(self.replicas.unwrap_or_default());
        if let Some(nodes) = self.expect {
            node = node.expect(nodes);
        }
        if self.no_mdns {
            node = node.mdns(false);
        }
        if self.is_alone {
            node = node.discovery_window(Duration::ZERO);
        }
        if self.only_joins {
            node = node.only_joining();
        }
        if let Some(backup) = self.backup.id {
            node = node.restoring(backup);
        }
        if let Some(secret) = self.recorded_secret(target)?.or(secret(target)?).or(self.meant.secret.clone())
        {
            node = node.secret(secret);
        }
        if let Some(port) = self.port {
            node = node.port(port);
        }
        if let Some(partitions) = self.partitions {
            node = node.partitions(partitions.get());
        }
        if let Some(name) = self.name.clone().or_else(host_name) {
            node = node.name(name);
        }
        if let Some(weight) = self.weight {
            node = node.weight(weight);
        }
        node = self
            .label
            .iter()
            .flat_map(Labels::iter)
            .fold(node, |node, (name, value)| node.label(name, value));
        if let Some(zone) = &self.zone {
            node = node.zone(zone.to_string());
        }
        if let Some(limit) = self.data_limit {
            node = node.block_budget(limit);
        }
        if let Some(limit) = self.memory_limit {
            node = node.memory_limit(limit);
        }
        if let Some(limit) = self.job_memory {
            node = node.job_memory(limit);
        }
        node = node.offering(self.offers.offers());
        if self.ignore_time_off {
            node = node.ignore_time_off();
        }
        if let Some(grace) = self.replace_after {
            node = node.replace_after(grace);
        }
        if let Some(directory) = &target.runtime_dir {
            node = node.runtime_directory(directory);
        }
        Ok(node)
    }
}

/// Checks that a node can have this data directory, and creates it if it is missing.
fn check_directory(path: &Path) -> Result<(), Failure> {
    Ok(DataDir::open(path).map(drop).map_err(|error| StartError::from(DataError::from(error)))?)
}

/// Waits until this machine has all these listen addresses: a tunnel may come up later.
async fn wait_for_addresses(listen: &[String]) {
    let mut told = None;
    while let Some(ip) = Interfaces::lacking(listen) {
        if told.replace(ip) != Some(ip) {
            let text = format!(
                "waiting for the address {ip}, which no interface of this machine has yet; --listen names another"
            );
            note(&text);
            notify::waiting(&text);
        }
        sleep(ADDRESS_INTERVAL).await;
    }
}

/// Starts a node with this data directory, and shows how far the reading is.
async fn start_in(node: NodeBuilder, directory: &Path) -> Result<Node, StartError> {
    let bar = bar("reading the data directory {wide_bar} {bytes}/{total_bytes}, {eta} left");
    let shown = bar.clone();
    let started = node
        .data_dir(directory)
        .on_loading(move |progress| {
            let shown = shown.clone();
            draw(Stream::Err, move || {
                shown.set_length(progress.total);
                shown.set_position(progress.read);
            });
        })
        .start()
        .await;
    draw(Stream::Err, move || bar.finish_and_clear());
    started
}

/// Whether other machines can reach a node.
fn is_on_network(node: &Node) -> bool {
    *node.reach() != Reach::ThisMachine
}

/// Warns if a node with data listens only on this machine, although several members of its swarm are on the network. Two
/// such nodes on different machines could not exchange data.
async fn warn_if_out_of_reach(node: &Node) {
    if is_on_network(node) {
        return;
    }
    // By then it has heard from the members.
    node.ready().await;
    let Ok(view) = node.client().view().await else { return };
    let on_network = view.holders().filter(|member| !member.addresses.iter().all(|it| is_loopback(it)));
    if on_network.count() > 1 && view.holders().any(|member| member.node == node.id()) {
        note(
            "WARNING: this node listens on this machine only, but its swarm is on the network, and other machines \
             can't reach it; stop it, and start it again with --lan",
        );
    }
}

/// Where a node listens that joins these addresses: on this machine if they are of this machine.
fn reach_of(join: &[String]) -> Reach {
    let near = |address: &String| {
        let parts = address.trim_start_matches('/').split('/').collect::<Vec<_>>();
        let host = match parts.as_slice() {
            ["ip4" | "ip6" | "dns" | "dns4" | "dns6", host, ..] => host,
            _ => address.as_str(),
        };
        ["127.", "::1", "[::1]", "localhost"].iter().any(|near| host.starts_with(near))
    };
    if join.iter().all(near) { Reach::ThisMachine } else { Reach::Lan }
}

/// The addresses behind `--join`, including those in tickets, and whether a ticket has a secret.
fn addresses(join: &[Hidden<String>]) -> Result<(Vec<String>, bool), Failure> {
    let mut addresses = Vec::new();
    let mut with_secret = false;
    for Hidden(text) in join {
        if Ticket::looks_like(text) {
            let ticket: Ticket = text.parse().map_err(StartError::from)?;
            addresses.extend(ticket.addresses);
            with_secret |= ticket.secret.is_some();
        } else {
            addresses.push(text.clone());
        }
    }
    Ok((addresses, with_secret))
}

/// Prints the node's id, its addresses and where its data is: they are set before anything can subscribe to events.
fn introduce(node: &Node, storage: &Storage, output: Output) -> io::Result<()> {
    let addresses = node.addresses();
    output.introduce(
        || {
            let plain: Vec<String> = addresses.iter().map(|address| plain_address(address)).collect();
            let kept = storage.path().map(|path| format!("\nits data is in {}", path.display()));
            format!("node {} listens on {}{}", node.id(), plain.join(", "), kept.unwrap_or_default())
        },
        || {
            let (node, data_dir) = (node.id().to_string(), storage.path());
            EventJson::Started { node, addresses: &addresses, data_dir }.json()
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;

    #[test]
    fn a_node_listens_where_its_flags_say() {
        let up = parsed::<Up>("").expect("valid");
        assert_eq!((up.reach(&[]), up.open), (None, false));
        assert_eq!(up.reach(&["127.0.0.1:7400".to_owned()]), Some(Reach::ThisMachine));
        let up = parsed::<Up>("--lan --open --port 4101 --replace-after 1m").expect("valid");
        assert_eq!((up.reach(&[]), up.open, up.port), (Some(Reach::Lan), true, Some(4101)));
        assert_eq!(up.replace_after, Some(Duration::from_secs(60)));
        let up = parsed::<Up>("--listen /ip4/1.2.3.4/tcp/1").expect("valid");
        assert_eq!(up.reach(&[]), Some(Reach::Exact(vec!["/ip4/1.2.3.4/tcp/1".to_owned()])));
    }

    #[test]
    fn contradictions_are_usage_errors_that_say_what_to_do() {
        for (line, hint) in [
            ("--lan --listen /ip4/1.2.3.4/tcp/1", "give one of them"),
            ("--listen /ip4/1.2.3.4/tcp/1 --port 1", "leave --port out"),
            ("--in-memory --data-dir /d", "give one of them"),
            ("--new --in-memory", "leave --data-dir and --in-memory out"),
            ("--expect 3", "needs --join"),
            ("--expect 3 --lan --no-mdns", "with multicast"),
            ("--announce 0.0.0.0:7400", "cannot be dialled"),
            ("--replicas 4", "3 or 5"),
            ("--zone a,b", "letters, digits"),
            ("--label web", "NAME=VALUE"),
            ("--label a=1 --label a=2", "two values"),
            ("--job-memory 64MiB", "128 MiB"),
            ("--server 10.0.0.5:7400", "--join"),
        ] {
            let error = parsed::<Up>(line).expect_err(line);
            assert!(error.contains(hint), "{line}: {error}");
        }
    }

    #[test]
    fn a_node_listens_on_this_machine_if_it_joins_one_there() {
        let reach = |address: &str| reach_of(&[address.to_owned()]);
        assert_eq!(reach_of(&[]), Reach::ThisMachine);
        for near in ["/ip4/127.0.0.1/tcp/7400", "127.0.0.1:7400", "/ip6/::1/tcp/7400", "localhost:7400"] {
            assert_eq!(reach(near), Reach::ThisMachine, "{near}");
        }
        for on_network in ["/ip4/192.168.1.7/tcp/7400", "192.168.1.7:7400", "/dns4/host/tcp/7400"] {
            assert_eq!(reach(on_network), Reach::Lan, "{on_network}");
        }
    }
}
