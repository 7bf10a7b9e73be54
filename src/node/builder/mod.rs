//! Configures and starts a node.

mod joining;
mod secret;

use std::collections::BTreeSet;
use std::fmt;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use tokio::sync::{broadcast, mpsc, watch};
use tokio_util::sync::CancellationToken;

use self::secret::ChosenSecret;
use super::data::{BLOCKS, Data, FormerSwarm, LastStart, OpenedData, PreviousSwarm};
use super::inbox::{Inlet, inlet};
use super::local_nodes::LocalNodes;
use super::machine::{self, MIN_MEMORY_LIMIT, Shares};
use super::reach::{Reach, listen};
use super::restoring::{Restoring, missing_backup};
use super::runtime::{NodeSignals, Runtime};
use super::services::{Offers, Programs, Services, WorkerSetup};
use super::{DEFAULT_SWARM, MAX_SWARM_NAME_BYTES, Node, Parts, StartError};
use crate::protocol::{Core, CoreConfig, Creation, Seeds, TakesData};
use roundtable_client::connection::rendezvous::{
    Registered, RegisteredStage, Registration, Rendezvous, UnixSession, may_create,
};
use roundtable_client::connection::{addresses_in, split};
use roundtable_client::jobs::MIN_JOB_MEMORY;
use roundtable_client::net::{
    DEFAULT_PORT, Guests, Identity, LinkBudget, Net, NetConfig, NetError, NetEvent, PortPolicy, Secret,
    Ticket, canonical, port_in,
};
use roundtable_core::access::Rights;
use roundtable_core::compute::Program;
use roundtable_core::future::spawn_blocking;
use roundtable_core::gossip::MAX_ADDRESSES;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::os::{self, Machine};
use roundtable_core::replication::DriverConfig;
use roundtable_core::ring::{DomainName, MAX_WEIGHT, PartitionCount, ReplicaCount, ZoneError};
use roundtable_core::storage::{BlockLocation, BlockStore, DEFAULT_BLOCK_BUDGET, Progress, StoreConfig};
use roundtable_core::time::Clock;
use roundtable_core::wire::{LabelError, Labels, NodeName};

/// The default number of partitions: few enough for simultaneous requests to share batches and disk writes, and
/// enough to balance ten members.
pub const DEFAULT_PARTITIONS: u32 = 32;
/// The default number of replicas of each partition, if there are as many members.
pub const REPLICAS: usize = 3;
/// Events queued for a slow listener; it misses older ones.
const EVENT_QUEUE: usize = 1024;
/// Ports that a node tries in a row.
const PORTS_TO_TRY: u16 = 1000;
/// How long to wait for the lock of the runtime directory. Other nodes hold it only for a moment.
const LOCK_TIMEOUT: Duration = Duration::from_secs(15);

/// The configuration of a node; everything has a default. See [`Node::builder`].
///
/// What keeps the node from its swarm is a warning in the log of [`tracing`](https://docs.rs/tracing), so install a
/// subscriber. [`Node::events`] has everything else, such as a full disk.
///
/// # Differences from `roundtable up`
///
/// | | a program's node | `up` |
/// |---|---|---|
/// | data | in memory, without a [`data_dir`](Self::data_dir) | in a default directory |
/// | swarm and secret | from the options, the directory or this machine's nodes | also from variables and the current swarm |
/// | node's name | none | the host name |
/// | weight and zone | given at each start | remembered |
/// | weight in memory | 0 if half of the members with data have disks | 0 only if those are three or more |
/// | default memory limit | leaves room for the program | takes more of a container |
/// | [`join`](Self::join) takes | tickets and addresses | codes too |
/// | `join` of another machine with the weight 0 | stays on loopback | listens on the network |
/// | `join` of another machine without a secret or [`open`](Self::open) | stays on loopback, and warns | refuses to start |
/// | `join` of this machine | keeps the last reach | listens on loopback |
/// | [`announce`](Self::announce) | changes no reach | implies `--lan` |
/// | `open` on loopback | starts | refuses to start |
/// | [`expect`](Self::expect) on the network with a new secret | waits, and warns | refuses to start |
/// | a missing address of [`Reach::Exact`] | fails to start | waits for it |
/// | the ports of stopped nodes | may take one | leaves them free |
/// | a swarm of its name nearby, with another secret | creates its own, and warns | looks first, and asks at a terminal |
/// | beside a service | knows nothing of it, and may create a swarm while it is down | holds no data, listens as the service does, and creates no swarm |
/// | after leaving a swarm on other machines | waits for that swarm | may create another, except as a service |
/// | after `remove` | serves no more, and joins at its next start | joins again at once, if it has a directory |
/// | signals, `stop` and `expel` | end it in [`Node::leave_on_signal`] | end it |
#[derive(Debug, Clone)]
#[must_use]
#[expect(clippy::struct_excessive_bools, reason = "each is an option of its own")]
pub struct NodeBuilder {
    swarm: String,
    name: Option<String>,
    labels: Vec<(String, String)>,
    reach: Option<Reach>,
    port: Option<u16>,
    usual_port: Option<u16>,
    ports_of_others: BTreeSet<u16>,
    open: bool,
    secret: Option<Secret>,
    join: Vec<Hidden<String>>,
    expect: Option<NonZeroUsize>,
    only_joins: bool,
    /// The note of a former swarm, if nothing else keeps the node from creating one.
    held_back_by: Option<PathBuf>,
    /// Its directory has left the swarm that it looks for.
    has_left: bool,
    backup: Option<u128>,
    announce: Vec<String>,
    mdns: Option<bool>,
    partitions: u32,
    replicas: ReplicaCount,
    weight: Option<u32>,
    zone: Option<String>,
    replace_after: Option<Duration>,
    ignores_time_off: bool,
    discovery_window: Duration,
    runtime_directory: RuntimeDirectory,
    data_dir: Option<PathBuf>,
    on_loading: Option<LoadProgressCallback>,
    memory_limit: Option<u64>,
    /// The process does nothing but run this node.
    owns_process: bool,
    started_in: Option<UnixSession>,
    block_budget: Option<u64>,
    job_memory: Option<u64>,
    programs: Vec<Program>,
    offers: Offers,
}

/// Receives the progress of loading the data directory.
#[derive(Clone)]
struct LoadProgressCallback(Arc<dyn Fn(Progress) + Send + Sync>);

impl fmt::Debug for LoadProgressCallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Loading")
    }
}

#[derive(Debug, Clone)]
enum RuntimeDirectory {
    None,
    Default,
    At(PathBuf),
}

impl Default for NodeBuilder {
    fn default() -> Self {
        Self {
            swarm: DEFAULT_SWARM.to_owned(),
            name: None,
            labels: Vec::new(),
            reach: None,
            port: None,
            usual_port: None,
            ports_of_others: BTreeSet::new(),
            open: false,
            secret: None,
            join: Vec::new(),
            expect: None,
            only_joins: false,
            held_back_by: None,
            has_left: false,
            backup: None,
            announce: Vec::new(),
            mdns: None,
            partitions: DEFAULT_PARTITIONS,
            replicas: ReplicaCount::default(),
            weight: None,
            zone: None,
            replace_after: None,
            ignores_time_off: false,
            discovery_window: Duration::from_secs(2),
            runtime_directory: RuntimeDirectory::Default,
            data_dir: None,
            on_loading: None,
            memory_limit: None,
            owns_process: false,
            started_in: None,
            block_budget: None,
            job_memory: None,
            programs: Vec::new(),
            offers: Offers::default(),
        }
    }
}

impl NodeBuilder {
    /// The swarm's name: nodes with different names ignore each other. Default [`DEFAULT_SWARM`]; 1 to
    /// [`MAX_SWARM_NAME_BYTES`] bytes.
    pub fn swarm(mut self, name: impl Into<String>) -> Self {
        self.swarm = name.into();
        self
    }

    /// The node's name, which commands and the live page show beside its id: up to 63 bytes of letters and digits, with
    /// `-`, `_` or `.` between them. By default it has none.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Adds a label, by which [`Client::members`](crate::Client::members) finds this node; repeatable. [`Labels`] says what
    /// is allowed. Labels hold until the node stops.
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.labels.push((name.into(), value.into()));
        self
    }

    /// Which processes can reach the node. Default: as at the last start, if a [`data_dir`](Self::data_dir) records it,
    /// else [`Reach::ThisMachine`]. A [`join`](Self::join) of another machine widens that default.
    pub fn reach(mut self, reach: Reach) -> Self {
        self.reach = Some(reach);
        self
    }

    /// The port to listen on; 0 picks any free port. Default: that of the last start, if a
    /// [`data_dir`](Self::data_dir) records it and it is free, else the first free port from 7400 on, so that several
    /// nodes start on one machine. Ignored with [`Reach::Exact`].
    pub fn port(mut self, port: u16) -> Self {
        self.port = Some(port);
        self
    }

    /// Without a [`port`](Self::port), the node prefers its `usual` one, and leaves free those that others keep.
    #[doc(hidden)]
    pub fn kept_ports(mut self, usual: Option<u16>, of_others: BTreeSet<u16>) -> Self {
        (self.usual_port, self.ports_of_others) = (usual, of_others);
        self
    }

    /// Uses no secret: any process that reaches the node may join, and read and write everything. Default `false`.
    pub fn open(mut self, open: bool) -> Self {
        self.open = open;
        self
    }

    /// The swarm's secret, without which the handshake fails. Default: that of a ticket, the data directory, or the
    /// swarm's other nodes on this machine; else a new random one.
    pub fn secret(mut self, secret: Secret) -> Self {
        self.secret = Some(secret);
        self
    }

    /// Joins through these addresses (`192.168.1.7:7400`, multiaddresses) or tickets (`rt1...`), and creates no
    /// swarm, except with [`expect`](Self::expect). A name stands for all its addresses.
    ///
    /// Without `expect`, the node waits for the swarm there, whatever else it discovers. If it has a secret, any swarm with
    /// that secret will do after about 10 s.
    ///
    /// A node that joins another machine opens a port to the network, as with [`Reach::Lan`]: the members must reach its
    /// data. It keeps its reach if you give [`reach`](Self::reach) or the weight 0, if its last start was on the network,
    /// or if it has neither a secret nor [`open`](Self::open).
    pub fn join(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.join = addresses.into_iter().map(|address| Hidden(address.into())).collect();
        self
    }

    /// Creates a swarm once this many nodes without one have met, this one included, and none of them finds one to join.
    /// So all nodes can have the same [`join`](Self::join). Choose more than half of all nodes: then two groups can't
    /// create one each. No effect beside a ticket of a swarm, which exists already.
    pub fn expect(mut self, nodes: NonZeroUsize) -> Self {
        self.expect = Some(nodes);
        self
    }

    /// The node creates no swarm, whatever else is configured: it waits until it finds one of its name and secret.
    ///
    /// Use it in programs that must never begin with empty data. Otherwise a new node that finds no member, for example
    /// because its cable is not in yet, creates a second swarm with its own keys and locks.
    ///
    /// Without [`secret`](Self::secret), [`join`](Self::join) or [`open`](Self::open), a new node takes the secret of a member
    /// on this machine, also of one that starts later. A [ticket](Node::ticket) from before that is void.
    pub fn only_joining(mut self) -> Self {
        self.only_joins = true;
        self
    }

    /// Founds a swarm for the backup with this id, and lets nobody in until [`Node::end_restore`].
    #[doc(hidden)]
    pub fn restoring(mut self, backup: u128) -> Self {
        self.backup = Some(backup);
        self
    }

    /// Tells others to reach the node at these addresses, before those that it listens on: a forwarded port, or a name.
    /// At most 8. Default: none, or those of the last start if [`reach`](Self::reach) is not configured either.
    pub fn announce(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.announce = addresses.into_iter().map(Into::into).collect();
        self
    }

    /// Whether to look for peers by multicast DNS. Default: only with [`Reach::Lan`].
    pub fn mdns(mut self, mdns: bool) -> Self {
        self.mdns = Some(mdns);
        self
    }

    /// The number of partitions if this node creates the swarm; [`Client::grow`](crate::Client::grow) doubles it. More
    /// partitions balance better, but make smaller batches. 1 to 4096, default [`DEFAULT_PARTITIONS`]; a swarm should
    /// have two for each member.
    pub fn partitions(mut self, partitions: u32) -> Self {
        self.partitions = partitions;
        self
    }

    /// The number of replicas of each partition and block if this node creates the swarm; `roundtable replicas` changes
    /// it. Five survive two failures, but need five members and two thirds more space. Default: three.
    pub fn replicas(mut self, replicas: ReplicaCount) -> Self {
        self.replicas = replicas;
        self
    }

    /// This node's share of the data relative to the others, 0 to [`MAX_WEIGHT`].
    ///
    /// With 0, the node holds no data. It still routes requests and runs jobs, and it may end at any time: no key and no
    /// quorum depends on it. It never creates a swarm.
    ///
    /// The default is 0 for a node without a [`data_dir`](Self::data_dir) that joins a swarm in which at least half of the
    /// members with data have one; [`NodeEvent::WithoutData`](super::NodeEvent::WithoutData) reports that. Otherwise the
    /// default follows the [`memory_limit`](Self::memory_limit): 1 for 16 MiB, twice that for twice the memory, rounded
    /// to powers of two.
    pub fn weight(mut self, weight: u32) -> Self {
        self.weight = Some(weight);
        self
    }

    /// The group of machines that may fail together with this one, such as a rack or an availability zone. If all
    /// members name one and there are three, each partition has its replicas in different zones; otherwise on different
    /// machines. 1 to [`MAX_ZONE_BYTES`](roundtable_core::ring::MAX_ZONE_BYTES) letters, digits and `-_./`. Default: none.
    pub fn zone(mut self, name: impl Into<String>) -> Self {
        self.zone = Some(name.into());
        self
    }

    /// How long a dead member keeps its position on the ring: long enough for a restart or a short network failure to
    /// move no data, short enough to replace the member before a second crash. By default that is 30 s, but a member
    /// in memory loses its position as soon as a new member joins. A time that you set holds for every member.
    pub fn replace_after(mut self, grace: Duration) -> Self {
        self.replace_after = Some(grace);
        self
    }

    /// Keys don't age while the swarm is off. By default they do, by the wall clocks of a majority. Set it on all nodes,
    /// if their clocks may be wrong when they start.
    pub fn ignore_time_off(mut self) -> Self {
        self.ignores_time_off = true;
        self
    }

    /// How long to look for a swarm before creating one, counted from the last node that was met. Default 2 s. With
    /// [`Reach::ThisMachine`], the first node doesn't wait: the runtime directory shows that there is no other.
    pub fn discovery_window(mut self, window: Duration) -> Self {
        self.discovery_window = window;
        self
    }

    /// Where nodes and commands of one user on one machine find each other. Default: the user's runtime directory.
    ///
    /// It has the swarm's secret. On Windows, the rights of a directory outside the user's profile are your job.
    pub fn runtime_directory(mut self, directory: impl Into<PathBuf>) -> Self {
        self.runtime_directory = RuntimeDirectory::At(directory.into());
        self
    }

    /// Uses no runtime directory: other processes find the node only over the network.
    pub fn without_runtime_directory(mut self) -> Self {
        self.runtime_directory = RuntimeDirectory::None;
        self
    }

    /// Stores everything in this directory, so that the node keeps its identity and data across restarts and crashes.
    /// Creates the directory if it is missing. A node whose directory belongs to a swarm returns to that swarm,
    /// whatever [`join`](Self::join) says, and never creates another. It listens as at its last start, unless configured
    /// otherwise. Only one process can use a directory. Default: the node keeps nothing across a restart.
    ///
    /// After the node has [left](Node::leave) a swarm with members on other machines, the directory keeps that swarm's name,
    /// secret and addresses in the file `left`. The next start waits for it as with
    /// [`only_joining`](Self::only_joining), unless its options have another name or secret. To begin anew, delete that file.
    ///
    /// On Windows, the directory must be on a local drive with NTFS. It has the swarm's secret, so put it below the user's
    /// profile, as in `%LOCALAPPDATA%`. Elsewhere, its rights are your job.
    pub fn data_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(directory.into());
        self
    }

    /// Reports the progress of loading the data directory from time to time, from another thread.
    pub fn on_loading(mut self, report: impl Fn(Progress) + Send + Sync + 'static) -> Self {
        self.on_loading = Some(LoadProgressCallback(Arc::new(report)));
        self
    }

    /// The memory, in bytes, that the node may use for its data: keys and values with their overhead, the log, and
    /// copies in transit to other nodes. At this limit, the node refuses writes that need more memory, and so do the
    /// leaders of all partitions that it has a replica of; everything else continues. A limit below
    /// [`MIN_MEMORY_LIMIT`] becomes that. The process itself needs about 30 MB more, and up to a quarter more under
    /// load.
    ///
    /// Default: a fifth of the memory of the machine or of its control group, so that three nodes fit on one machine.
    pub fn memory_limit(mut self, bytes: u64) -> Self {
        self.memory_limit = Some(bytes.max(MIN_MEMORY_LIMIT));
        self
    }

    /// The process does nothing but run this node, which may therefore use more of its container.
    #[doc(hidden)]
    pub fn owning_the_process(mut self) -> Self {
        self.owns_process = true;
        self
    }

    /// Tells the commands on this machine which session has started the node.
    #[doc(hidden)]
    pub fn started_in(mut self, session: Option<UnixSession>) -> Self {
        self.started_in = session;
        self
    }

    /// The most bytes of dataset blocks that the node stores, in its data directory or, without one, in the system's
    /// directory for temporary files. Default [`DEFAULT_BLOCK_BUDGET`], but at most a twentieth of the memory if
    /// temporary files are in memory.
    pub fn block_budget(mut self, bytes: u64) -> Self {
        self.block_budget = Some(bytes);
        self
    }

    /// The most bytes of memory that jobs and sorts use on this node, all tasks together; a task that needs more
    /// waits for others to end. The limit covers the node's own buffers and WebAssembly programs, but not what Rust
    /// functions allocate. A limit below [`MIN_JOB_MEMORY`] becomes that. Default: a twentieth of the memory, at most
    /// [`DEFAULT_JOB_MEMORY`](super::DEFAULT_JOB_MEMORY).
    pub fn job_memory(mut self, bytes: u64) -> Self {
        self.job_memory = Some(bytes.max(MIN_JOB_MEMORY));
        self
    }

    /// Registers a program for jobs, beside the built-in ones; repeatable. A job runs on
    /// the members that have its program.
    pub fn program(mut self, program: Program) -> Self {
        self.programs.push(program);
        self
    }

    /// Offers commands as programs. The node doesn't start if its swarm is open.
    #[doc(hidden)]
    pub fn offering(mut self, offers: Offers) -> Self {
        self.offers = offers;
        self
    }

    /// Starts the node. It listens when this returns; [`Node::ready`] waits until it has a swarm.
    ///
    /// Raises this process's soft limit of open files to the hard limit: each client of the node needs one.
    ///
    /// # Errors
    /// If the options contradict each other or the node cannot listen. The node is not running then.
    pub async fn start(mut self) -> Result<Node, StartError> {
        let node_name = self.name.take().map(NodeName::try_from).transpose().map_err(StartError::Name)?;
        self.check()?;
        let (tickets, joined) = self.joined()?;
        let machine = Machine::this();
        let shares = Shares::of(&machine);
        let (memory_limit, store) = self.memory(shares);
        let (data, identity, kept) = match self.open_data(store).await? {
            Some(OpenedData { data, identity, swarm }) => (Some(data), identity, swarm),
            None => (None, Identity::generate(), None),
        };
        self.backup = missing_backup(self.data_dir.as_deref(), self.backup)?;
        let kept_swarm = kept.as_ref().map(|kept| kept.resume.swarm);
        let former = data.as_ref().and_then(|data| self.await_former(data, &tickets));
        let swarm = self.swarm_name(&tickets, kept.as_ref(), former.as_ref())?;
        let before = data.as_ref().filter(|_| kept.is_some() || former.is_some());
        let before = before.and_then(|data| self.resume_options(data));
        let (me, seeds) = (identity.node_id(), self.seeds(&joined, before.as_ref(), former));
        let is_invited = !self.join.is_empty() || before.as_ref().is_some_and(|it| !it.join.is_empty());
        let choose = |others: &[Registration]| self.choose_secret(kept.as_ref(), &tickets, others);
        let (registered, secret) = if let Some(rendezvous) = self.rendezvous() {
            let stage = (kept_swarm.map(RegisteredStage::Member), is_invited);
            let (registered, secret) = self.register(&rendezvous, me, &swarm, stage, choose).await;
            (registered.map(|registered| (rendezvous, registered)), secret)
        } else {
            (None, choose(&[]).secret)
        };
        let takes_later_secret = kept.is_none() && secret.is_some() && self.leaves_secret_to_machine();
        let programs = self.all_programs(secret.is_none())?;
        let reach = self.choose_reach(before.as_ref(), &joined, secret.is_some());

        let (services, assignments) = Services::new(self.block_store(&machine, shares.blocks));
        let (inlet, inbox) = inlet(services, memory_limit);
        inlet.services.invitations.set_swarm(&swarm, kept_swarm);
        inlet.restoring.begin(self.backup, data.as_ref().map(Data::directory));
        let config = NetConfig {
            secret: secret.clone(),
            access: kept.as_ref().and_then(|kept| Some(kept.access.clone()?.resume(secret.as_ref()?))),
            guests: Some(Arc::clone(&inlet.services.invitations) as Arc<dyn Guests>),
            listen: listen(&reach, &seeds),
            ..self.net_config(identity, &swarm, &reach, memory_limit)
        };
        let (net, net_events) =
            self.start_net(config, before.as_ref().and_then(|it| it.port), &inlet).await?;
        self.reach_out(&net, &reach, &seeds)?;

        let (listening, addresses) = (net.listen_addresses(), net.announced_addresses());
        if let Some(data) = &data {
            self.keep_options(data, &self.this_start(before, &reach, &listening), kept.is_none())?;
        }
        let core_config = CoreConfig {
            name: swarm.clone(),
            node_name,
            labels: self.checked_labels()?,
            seeds: self.meant_swarms(&tickets, secret.is_some()),
            partitions: PartitionCount::new(self.partitions)?,
            replicas: self.replicas,
            // The weight ignores what else runs in the control group now, so that a restart moves no replicas.
            weight: self.weight.unwrap_or_else(|| machine::weight(self.memory_limit.unwrap_or(shares.kept))),
            takes_data: self.takes_data(),
            memory_limit,
            container_limit: shares.container,
            creation: self.creation(&tickets, registered.is_some()),
            discovery_window: self.window(&reach, registered.is_some()),
            replace_after: self.replace_after,
            ignores_time_off: self.ignores_time_off,
            slice_config: super::runtime::background::slice_config(),
            ticket: Ticket::of_node(&swarm, kept_swarm, secret.as_ref(), &addresses).to_string().into(),
            addresses,
            durable: data.is_some(),
            batch_snapshot_bytes: DriverConfig::default().batch_snapshot_bytes,
            incarnation: 1,
            binary: Level::LATEST,
            boot: os::boot_id(),
            zone: self.zone_name()?,
        };
        let mut core =
            Core::new(me, core_config, kept.map(|kept| kept.resume), rand::rng().random(), Clock.now());
        let local_nodes = registered.map(|(rendezvous, registered)| {
            core.set_may_create(registered.registration().stage == RegisteredStage::Creating);
            let (net, creates) = (net.clone(), self.creates());
            LocalNodes { rendezvous, registered, net, creates, takes_later_secret }.listening_at(listening)
        });
        let (rpc, signals) = (inlet.rpc(net), Arc::new(signals(&core)));
        let runtime = Runtime::new(core, swarm.clone(), inbox, rpc.clone(), net_events, Arc::clone(&signals))
            .with_data(data);
        let node = Node::assemble(Parts {
            rpc,
            signals,
            search: self.search(&swarm, &tickets, &seeds),
            swarm,
            has_mdns: self.has_mdns(&reach),
            owns_process: self.owns_process,
            restoring: Arc::clone(&inlet.restoring),
            reach,
            runtime,
            worker: WorkerSetup { assignments, programs, memory: self.job_memory.unwrap_or(shares.jobs) },
        });
        if let Some(local_nodes) = local_nodes {
            node.keep_registered(local_nodes);
        }
        Ok(node)
    }

    /// The tickets to join with, and all addresses to join, including theirs.
    fn joined(&self) -> Result<(Vec<Ticket>, Vec<String>), StartError> {
        let (tickets, mut addresses) = split(&self.join)?;
        self.check_tickets(&tickets)?;
        // It may be the name of a host too, so it is no error. The warning doesn't repeat it: a code is a secret.
        if addresses.iter().any(|address| roundtable_client::invite::Code::looks_like(address)) {
            roundtable_core::log::warn!(
                "`NodeBuilder::join` got what looks like an invitation code, and takes it for the name of a host. A \
                 program needs a ticket (rt1...) to join: `roundtable ticket` prints one."
            );
        }
        addresses.extend(addresses_in(&tickets));
        Ok((tickets, addresses))
    }

    fn takes_data(&self) -> TakesData {
        match self.owns_process {
            _ if self.weight.is_some() || self.data_dir.is_some() => TakesData::Always,
            true => TakesData::UnlessOnThreeDisks,
            false => TakesData::UnlessOnDisks,
        }
    }

    /// Whether the node may create the swarm.
    fn creation(&self, tickets: &[Ticket], is_registered: bool) -> Creation {
        if self.backup.is_some() {
            return Creation::AtOnce;
        }
        if self.only_joins {
            return Creation::Never;
        }
        if let Some(nodes) = self.expect.filter(|_| tickets.iter().all(|ticket| ticket.swarm.is_none())) {
            return Creation::Expecting(nodes.get());
        }
        match is_registered {
            _ if !self.join.is_empty() => Creation::Never,
            true => Creation::WhenAllowed,
            false => Creation::Free,
        }
    }

    /// Which swarms the node may join. One that expects others may have only its own address, so it takes any.
    fn meant_swarms(&self, tickets: &[Ticket], has_secret: bool) -> Seeds {
        if self.join.is_empty() || self.creation(tickets, false) != Creation::Never {
            return Seeds::default();
        }
        Seeds::given(tickets.iter().filter_map(|ticket| ticket.swarm).collect(), has_secret, Clock.now())
    }

    /// Whether the node creates the swarm if no other node of this machine does.
    fn creates(&self) -> bool {
        self.join.is_empty() && self.expect.is_none() && self.weight != Some(0) && !self.only_joins
    }

    /// The addresses to dial. Without any to join, those of a former swarm count, and the names of the last start: all
    /// members may have moved meanwhile.
    fn seeds(
        &self,
        joined: &[String],
        before: Option<&LastStart>,
        former: Option<FormerSwarm>,
    ) -> Vec<String> {
        if !self.join.is_empty() {
            return joined.to_vec();
        }
        let earlier = before.into_iter().flat_map(|before| &before.join);
        let earlier = earlier.filter_map(|Hidden(text)| canonical(text).ok());
        let names = earlier.filter(|address| address.starts_with("/dns"));
        names.chain(former.into_iter().flat_map(|former| former.addresses)).collect()
    }

    /// A ticket contains the swarm's name: it need not be given again, but must not differ.
    fn check_tickets(&self, tickets: &[Ticket]) -> Result<(), StartError> {
        if let Some(ticket) = tickets.iter().find(|ticket| ticket.rights != Rights::Member) {
            return Err(StartError::ClientTicket(ticket.rights.clone()));
        }
        match tickets.iter().find(|ticket| ticket.name != self.swarm) {
            Some(other) if self.swarm != DEFAULT_SWARM => {
                Err(StartError::OtherSwarm { ticket: other.name.clone(), swarm: self.swarm.clone() })
            }
            _ => Ok(()),
        }
    }

    /// The name of the swarm: that of the data directory, else of a ticket, else as configured.
    fn swarm_name(
        &self,
        tickets: &[Ticket],
        kept: Option<&PreviousSwarm>,
        former: Option<&FormerSwarm>,
    ) -> Result<String, StartError> {
        if let Some(former) = former {
            return Ok(former.name.clone());
        }
        let requested = tickets.first().map_or_else(|| self.swarm.clone(), |ticket| ticket.name.clone());
        match kept {
            Some(kept) if kept.name != requested && requested != DEFAULT_SWARM => {
                Err(StartError::OtherSwarmKept { kept: kept.name.clone(), swarm: requested })
            }
            Some(kept) => Ok(kept.name.clone()),
            // Refuse this only for a new swarm: earlier versions allowed such names, and those swarms must go on.
            None if self.join.is_empty() && requested.contains(char::is_control) => Err(StartError::Name(
                format!("the swarm's name {requested:?} has control characters. Choose another."),
            )),
            None => Ok(requested),
        }
    }

    /// How the node was last started in its swarm. Without a configured reach, it also takes over what belongs to that.
    fn resume_options(&mut self, data: &Data) -> Option<LastStart> {
        let before = data.last_start()?;
        if self.reach.is_none() {
            self.mdns = self.mdns.or(before.mdns);
            if self.announce.is_empty() {
                self.announce = data.last_announced();
            }
        }
        Some(before)
    }

    fn has_mdns(&self, reach: &Reach) -> bool {
        self.mdns.unwrap_or(*reach == Reach::Lan)
    }

    /// The configuration of the network, still without a secret.
    fn net_config(&self, identity: Identity, swarm: &str, reach: &Reach, memory_limit: u64) -> NetConfig {
        NetConfig {
            budget: LinkBudget::of_this_process(),
            client_queues: machine::client_queues(memory_limit),
            mdns: self.has_mdns(reach),
            ..NetConfig::new(identity, swarm)
        }
    }

    /// Listens on the configured port, else on the usual or the last one if it is free, else on the first one that no other
    /// node keeps.
    async fn start_net(
        &self,
        mut config: NetConfig,
        last_port: Option<u16>,
        inlet: &Inlet,
    ) -> Result<(Net, mpsc::Receiver<NetEvent>), NetError> {
        let start = |config| Net::start(config, Arc::new(inlet.clone()));
        for port in [self.port, self.usual_port, last_port].into_iter().flatten() {
            config.port = PortPolicy::Exact(port);
            match super::ending::outlasting_copies(port, || start(config.clone())).await {
                Err(NetError::PortInUse { .. }) if self.port.is_none() => {}
                started => return started,
            }
        }
        let mut base = DEFAULT_PORT;
        for &kept in self.ports_of_others.range(DEFAULT_PORT..DEFAULT_PORT + PORTS_TO_TRY) {
            if kept > base {
                config.port = PortPolicy::CountUp { base, tries: kept - base };
                match start(config.clone()).await {
                    Err(NetError::PortInUse { .. } | NetError::AllPortsInUse { .. }) => {}
                    started => return started,
                }
            }
            base = kept + 1;
        }
        config.port = PortPolicy::CountUp { base, tries: PORTS_TO_TRY };
        start(config).await
    }

    /// Announces the node's addresses, and dials the seeds.
    fn reach_out(&self, net: &Net, reach: &Reach, seeds: &[String]) -> Result<(), StartError> {
        if *reach == Reach::Lan {
            net.allow_ipv6();
        }
        let reached =
            net.announce(&self.announce).and_then(|()| seeds.iter().try_for_each(|it| net.dial(it)));
        reached.map_err(|error| StartError::Address(error.to_string()))
    }

    fn keep_options(&self, data: &Data, start: &LastStart, is_new: bool) -> Result<(), StartError> {
        if is_new {
            Restoring::record(data.directory(), self.backup)?;
        }
        data.keep_start(start)?;
        data.keep_announced(&self.announce)?;
        Ok(data.keep_weightless(self.weight == Some(0))?)
    }

    /// What the next start needs to know of this one.
    fn this_start(&self, before: Option<LastStart>, reach: &Reach, listening: &[String]) -> LastStart {
        LastStart {
            swarm: self.swarm.clone(),
            join: before
                .map(|before| before.join)
                .filter(|_| self.join.is_empty())
                .unwrap_or_else(|| self.join.clone()),
            reach: reach.clone(),
            mdns: self.mdns,
            port: listening
                .iter()
                .find_map(|address| port_in(address))
                .filter(|_| !matches!(reach, Reach::Exact(_))),
            machine: machine::id(),
        }
    }

    /// How long to look for a swarm before creating one.
    fn window(&self, reach: &Reach, is_registered: bool) -> Duration {
        // The runtime directory shows all nodes that this one can reach: don't wait for others.
        let sees_all = is_registered && *reach == Reach::ThisMachine && self.mdns != Some(true);
        if sees_all && self.expect.is_none() { Duration::ZERO } else { self.discovery_window }
    }

    /// Registers the node in the runtime directory and chooses its secret. `stage` is that of a node with a swarm. Nodes
    /// do this one after the other, so that those that start together have the same secret and one creates the swarm.
    async fn register(
        &self,
        rendezvous: &Rendezvous,
        me: NodeId,
        swarm: &str,
        (stage, is_invited): (Option<RegisteredStage>, bool),
        choose_secret: impl FnOnce(&[Registration]) -> ChosenSecret,
    ) -> (Option<Registered>, Option<Secret>) {
        let lock = rendezvous.lock(swarm, LOCK_TIMEOUT).await;
        let others = rendezvous.nodes(swarm);
        let ChosenSecret { secret, is_made_up } = choose_secret(&others);
        let mut registration = Registration {
            swarm: swarm.to_owned(),
            node: me.to_string(),
            addresses: Vec::new(),
            secret: secret.as_ref().map(|secret| Hidden(secret.to_text())),
            is_secret_made_up: is_made_up,
            stage: stage.unwrap_or(RegisteredStage::Looking),
            is_invited,
            is_transient: self.weight == Some(0) || self.data_dir.is_none() && !self.owns_process,
            has_data_on_disk: self.weight != Some(0) && self.data_dir.is_some(),
            started_in: self.started_in,
            client_ports: Vec::new(),
            reached: std::collections::BTreeMap::new(),
        };
        let beside: Vec<_> = others.into_iter().filter(|other| other.is_beside(&registration)).collect();
        if stage.is_none() && self.creates() && matches!(lock, Ok(Some(_))) && may_create(&beside) {
            registration.stage = RegisteredStage::Creating;
        }
        let registered = rendezvous.register(registration);
        let registered = registered
            .inspect_err(
                |error| roundtable_core::log::warn!(%error, "local commands will not find this node"),
            )
            .ok();
        (registered, secret)
    }

    /// `in_memory_budget` limits blocks in files that are in memory.
    fn block_store(&self, machine: &Machine, in_memory_budget: u64) -> BlockStore {
        let (location, in_memory) = if let Some(directory) = &self.data_dir {
            (BlockLocation::Kept(directory.join(BLOCKS)), false)
        } else {
            let (directory, in_memory) = machine.temporary_directory();
            (BlockLocation::Temporary(directory), in_memory)
        };
        let most = if in_memory { in_memory_budget } else { u64::MAX };
        BlockStore::new(location, self.block_budget.unwrap_or(DEFAULT_BLOCK_BUDGET.min(most)))
    }

    /// The memory limit, and a store that can be read within the memory that is left.
    fn memory(&self, Shares { kept, kept_alone, .. }: Shares) -> (u64, StoreConfig) {
        match self.memory_limit {
            None if self.owns_process && kept_alone > kept => {
                (kept_alone, StoreConfig::for_reading_with(kept_alone / 3 * 2))
            }
            limit => (limit.unwrap_or(kept), StoreConfig::default()),
        }
    }

    /// Opens the data directory, if there is one. First waits for a dropped node that still has it, or the port.
    async fn open_data(&self, store: StoreConfig) -> Result<Option<OpenedData>, StartError> {
        super::ending::released(self.data_dir.as_deref(), self.port).await;
        let Some(path) = self.data_dir.clone() else { return Ok(None) };
        if self.backup.is_some() {
            // To open a directory changes it.
            missing_backup(Some(&path), self.backup)?;
        }
        let on_loading = self.on_loading.clone();
        let open = move || {
            Data::open(&path, store, |progress| {
                if let Some(LoadProgressCallback(report)) = &on_loading {
                    report(progress);
                }
            })
        };
        match spawn_blocking(open).await {
            Ok(Ok(OpenedData { swarm: Some(kept), .. }))
                if self.weight == Some(0) && !kept.resume.stored.replicas.is_empty() =>
            {
                Err(StartError::HoldsData)
            }
            Ok(found) => {
                let mut found = found?;
                warn_unless_private(found.data.path());
                if !self.owns_process {
                    found.data.note_leave_of(found.identity.node_id());
                }
                Ok(Some(found))
            }
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        }
    }

    fn check(&self) -> Result<(), StartError> {
        if self.swarm.is_empty() || self.swarm.len() > MAX_SWARM_NAME_BYTES {
            return Err(StartError::SwarmName(self.swarm.len()));
        }
        if self.open && self.secret.is_some() {
            return Err(StartError::OpenWithSecret);
        }
        if let Some(weight) = self.weight.filter(|weight| *weight > MAX_WEIGHT) {
            return Err(StartError::Weight(weight));
        }
        PartitionCount::new(self.partitions)?;
        if self.announce.len() > MAX_ADDRESSES {
            return Err(StartError::Address(format!("a node announces at most {MAX_ADDRESSES} addresses")));
        }
        self.zone_name()?;
        self.checked_labels()?;
        Ok(())
    }

    fn all_programs(&self, is_open: bool) -> Result<Arc<Programs>, StartError> {
        Ok(Arc::new(Programs::new(&self.programs)?.offering(self.offers.clone(), is_open)?))
    }

    fn checked_labels(&self) -> Result<Labels, LabelError> {
        Labels::new(self.labels.iter().map(|(name, value)| (name.as_str(), value.as_str())))
    }

    fn zone_name(&self) -> Result<Option<DomainName>, ZoneError> {
        self.zone.clone().map(DomainName::try_from).transpose()
    }

    fn rendezvous(&self) -> Option<Rendezvous> {
        let directory = match &self.runtime_directory {
            RuntimeDirectory::None => return None,
            RuntimeDirectory::Default => None,
            RuntimeDirectory::At(directory) => Some(directory.clone()),
        };
        Rendezvous::open(directory)
            .inspect(|rendezvous| rendezvous.apart().into_iter().for_each(warn_unless_private))
            .inspect_err(|error| roundtable_core::log::warn!(%error, "no runtime directory: local commands will not find this node"))
            .ok()
    }
}

fn signals(core: &Core) -> NodeSignals {
    NodeSignals {
        events: broadcast::channel(EVENT_QUEUE).0,
        swarm: watch::channel(core.swarm_id()).0,
        entered: watch::channel(core.swarm_id()).0,
        without_data: false.into(),
        client_ports: watch::Sender::default(),
        asked_to_stop: CancellationToken::new(),
        expelled: CancellationToken::new(),
        left: CancellationToken::new(),
        stop: CancellationToken::new(),
    }
}

/// Warns if the system doesn't keep other users out of a directory with the secret.
fn warn_unless_private(directory: &std::path::Path) {
    if !os::keeps_private(directory) {
        roundtable_core::log::warn!(
            "{} is outside your profile, so its rights are your job. It has the swarm's secret: let no other user read \
             or change it, or choose a directory below %LOCALAPPDATA%.",
            directory.display()
        );
    }
}
