//! The options of a node. `start` starts a node with them.

mod copies;
mod creation;
mod directory;
mod joining;
mod launch;
pub(crate) mod local_nodes;
pub(crate) mod obstacles;
mod plan;
mod secret;
mod steps;
pub(crate) mod twins;

use std::collections::BTreeSet;
use std::fmt;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use self::steps::Start;
use crate::Node;
use crate::machine::MIN_MEMORY_LIMIT;
use crate::machine::reach::Reach;
use crate::services::Offers;
use roundtable_client::connection::{DEFAULT_SWARM, MAX_SWARM_NAME_BYTES};
use roundtable_client::{MIN_JOB_MEMORY, StartError};
use roundtable_compute::programs::Program;
use roundtable_core::access::Secret;
use roundtable_core::data_dir::Progress;
use roundtable_core::hidden::Hidden;
use roundtable_core::member::MAX_ADDRESSES;
use roundtable_core::sandbox::Sandbox;
use roundtable_net::rendezvous::Rendezvous;
use roundtable_ring::{DomainName, MAX_WEIGHT, PartitionCount, ReplicaCount, ZoneError};
use roundtable_wire::{LabelError, Labels, NodeName};

/// The default number of partitions: few enough for simultaneous requests to share batches and disk writes, and
/// enough to balance ten members.
pub const DEFAULT_PARTITIONS: u32 = 32;
/// The default number of replicas of each partition, if there are as many members.
pub const REPLICAS: usize = 3;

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
/// | default memory limit | leaves room for the program | takes more of a container |
/// | a code, if the directory has its swarm | is ignored | must be valid |
/// | `join` of another machine with the weight 0 | stays on loopback | listens on the network |
/// | `join` of another machine without a secret or [`open`](Self::open) | stays on loopback, and warns | refuses to start |
/// | `join` of this machine | keeps the last reach | listens on loopback |
/// | [`announce`](Self::announce) | changes no reach | implies `--lan` |
/// | `open` on loopback | starts | refuses to start |
/// | [`expect`](Self::expect) on the network with a new secret | waits, and warns | refuses to start |
/// | a missing address of [`Reach::Exact`] | fails to start | waits for it |
/// | the ports of stopped nodes | may take one | leaves them free |
/// | a swarm of its name nearby, with another secret | creates its own, and warns | looks first, and asks at a terminal or fails |
/// | beside a service | knows only its data directory, and fails if it would create the swarm | holds no data, listens as the service does, and creates no swarm |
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
    /// The user wants a new swarm, whichever swarms of its name may exist.
    begins_anew: bool,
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

impl RuntimeDirectory {
    /// `None`: the node uses no runtime directory.
    fn open(&self) -> Option<std::io::Result<Rendezvous>> {
        match self {
            Self::None => None,
            Self::Default => Some(Rendezvous::open(None)),
            Self::At(directory) => Some(Rendezvous::open(Some(directory.clone()))),
        }
    }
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
            begins_anew: false,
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
    /// is allowed. [`Client::set_labels`](crate::Client::set_labels) changes them while the node runs.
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
        self.usual_port = usual;
        self.ports_of_others = of_others;
        self
    }

    /// Uses no secret: any process that reaches the node may join, and read and write everything. Default `false`.
    pub fn open(mut self, open: bool) -> Self {
        self.open = open;
        self
    }

    /// The swarm's secret, without which the handshake fails. Default: that of a ticket, the data directory, or the
    /// swarm's other nodes on this machine; else a new random one.
    ///
    /// Other machines may have a swarm with this secret. So on a network, a new node creates the swarm only when it has
    /// met another new node that would hold data. For a swarm of one, [`expect`](Self::expect) one node. A node with a
    /// [`data_dir`](Self::data_dir) needs that only at its first start, and a node in memory at every start.
    pub fn secret(mut self, secret: Secret) -> Self {
        self.secret = Some(secret);
        self
    }

    /// Joins through these addresses (`192.168.1.7:7400`, multiaddresses) or tickets (`rt1...`), and creates no
    /// swarm, except with [`expect`](Self::expect). A name stands for all its addresses.
    ///
    /// A code from `roundtable invite` or [`Client::invite`](roundtable_client::Client::invite) works too. [`start`](Self::start)
    /// exchanges it for a [ticket](Node::received_ticket), which takes up to 30 s for `4-violin-harbor`, and 9 s for
    /// `4-violin-harbor@192.168.1.7:7400`. A node whose directory has a swarm ignores the code, so it can keep its options.
    /// If the start fails after the exchange, the next one needs a new code.
    ///
    /// Without `expect`, the node waits for the swarm there, whatever else it discovers. With a ticket, that must be the
    /// ticket's swarm, a swarm into which that has dissolved, or a restored copy of it. With only addresses and a secret,
    /// any swarm with that secret will do after about 10 s.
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
    /// because its cable is not in yet, may create a second swarm with its own keys and locks.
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
    /// machines. 1 to [`MAX_ZONE_BYTES`](roundtable_ring::MAX_ZONE_BYTES) letters, digits and `-_./`. Default: none.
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

    /// The user wants a new swarm: the node may create it alone, and next to the data of another swarm with its name.
    #[doc(hidden)]
    pub fn beginning_anew(mut self) -> Self {
        self.begins_anew = true;
        self
    }

    /// The most bytes of dataset blocks that the node stores, in its data directory or, without one, in the system's
    /// directory for temporary files. Default [`DEFAULT_BLOCK_BUDGET`](roundtable_storage::DEFAULT_BLOCK_BUDGET), but at most a twentieth of the memory if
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
    /// If the options contradict each other, or the node cannot listen. Also if it would create a swarm, although a stopped
    /// node of `roundtable up` has the data of a swarm with that name. The node is not running then.
    pub async fn start(self) -> Result<Node, StartError> {
        // Boxed, so that the futures of callers stay small.
        Box::pin(Start::new(self.within_sandbox())?.run()).await
    }

    /// In a sandbox, a node of this machine leaves the usual port to the account's nodes. One that names no swarm and
    /// keeps no data joins the sandbox's swarm. A data directory would outlive that swarm, and never have a quorum again.
    fn within_sandbox(mut self) -> Self {
        let Some(sandbox) = Sandbox::current() else { return self };
        if self.reach.as_ref().is_some_and(|reach| *reach != Reach::ThisMachine) {
            return self;
        }
        if self.data_dir.as_deref().and_then(crate::data::DataDirInfo::last_port).is_none() {
            self.port.get_or_insert(0);
        }
        let names_swarm =
            self.swarm != DEFAULT_SWARM || !self.join.is_empty() || self.secret.is_some() || self.open;
        let is_plain = matches!(self.runtime_directory, RuntimeDirectory::Default) && !self.owns_process;
        if is_plain && !names_swarm && self.data_dir.is_none() {
            self.swarm = sandbox.swarm();
        }
        self
    }

    /// Checks each option, and that none contradicts another.
    fn check(&self) -> Result<(), StartError> {
        self.node_name()?;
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

    fn node_name(&self) -> Result<Option<NodeName>, StartError> {
        let name = self.name.clone().map(NodeName::try_from).transpose();
        name.map_err(|error| StartError::Name(error.to_string()))
    }

    fn checked_labels(&self) -> Result<Labels, LabelError> {
        Labels::new(self.labels.iter().map(|(name, value)| (name.as_str(), value.as_str())))
    }

    fn zone_name(&self) -> Result<Option<DomainName>, ZoneError> {
        self.zone.clone().map(DomainName::try_from).transpose()
    }
}
