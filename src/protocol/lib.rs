//! The logic of a whole node, without I/O. It finds or creates a swarm, and then combines gossip, the ring and
//! replication to serve requests. Links, messages, requests and the time go in. Messages, responses, writes for the
//! disk and events come out.
//!
//! Start reading at [`Protocol`]. It knows the linked peers and the node's stage: searching for a swarm
//! (`SwarmSearch`, in `same_name`), serving in one ([`JoinedMember`], in `swarm`), or gone. The runtime of
//! `roundtable-node` and the simulator drive it in the same way: they call an input method, then
//! [`Protocol::poll_output`] until it returns `None`, and [`Protocol::handle_deadline`] at [`Protocol::next_deadline`].
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable`, `roundtable-node` or `roundtable-client`.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]

pub mod disk_stalls;
mod event;
mod member;
mod member_waits;
mod older;
mod same_name;
mod spreading;
mod swarm;
mod warnings;

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};

pub use event::{MemberChange, NodeEvent};
pub use same_name::{Creation, SealPurpose, Seeds};
pub use spreading::AccessUpdate;
pub use swarm::{
    Handover, JoinedMember, KnownMembers, Leaving, MemberNotes, PastMembers, RememberedMember, StoredBlocks,
    StrandedBlocks, TakesData, WriteAdmission,
};
pub use warnings::WarningLimiter;

use member_waits::MemberWaits;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, PartitionId, SwarmId, Version};
use roundtable_core::level::Level;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_replication::Stored;
use roundtable_ring::{
    DomainName, Growth, Hosts, PartitionCount, PlacementPolicy, PolicyChange, ReplicaCount,
};
use roundtable_wire::{
    Hello, JobMetrics, Labels, Lineage, ListMembers, Member as _, Message, NodeRequest, PartitionStatus,
    Refusal, Request, RequestMetrics, Response, StorageStatus, SwarmState,
};
use same_name::{NO_MEMBERS, SameName, SearchDecision, SwarmReport, SwarmSearch};
use spreading::{AccessState, Deliveries, Lockout};
use swarm::{LastCopies, LeaveProgress};

/// The interval between *hellos*, the messages in which a node tells each peer which swarm it is in. They are repeated
/// because one may be lost in a full queue, and a peer without a hello ignores this node's messages. Hellos also carry
/// the highest version that any partition has issued. At the same interval, the node checks for old seals, and whether
/// all other members have left.
pub const HELLO_INTERVAL: Duration = Duration::from_secs(5);
/// In a large swarm, a member passes on the highest version that any partition has issued at once, if that version has
/// risen by more than this.
const LEAP: u64 = 1 << 20;
/// The least time for which a node searches for a new swarm after its first one is gone, because other nodes know a
/// swarm or are searching too.
const SECOND_WINDOW: Duration = Duration::from_secs(5);
/// The most time for the handover after a client's request to stop. One of two voters needs about ten syncs in a row to
/// give up its vote, and a disk that doesn't count as hanging may take seconds for each.
pub const REQUESTED_STOP_LIMIT: Duration = Duration::from_secs(60);

/// The configuration of a [`Protocol`].
#[derive(Debug, Clone)]
pub struct ProtocolConfig {
    /// Name of the swarm.
    pub name: String,
    /// The node's own name, which is shown to people.
    pub node_name: Option<roundtable_wire::NodeName>,
    /// The node's labels, such as `role=web`, which it announces to the other members.
    pub labels: Labels,
    /// Which swarms the node may join.
    pub seeds: Seeds,
    /// Number of partitions, if this node creates the swarm.
    pub partitions: PartitionCount,
    /// Replicas of each partition, if this node creates the swarm.
    pub replicas: ReplicaCount,
    /// This node's share of the data, relative to the other members. A node of weight 0 holds no data, and creates no
    /// swarm.
    pub weight: u32,
    /// In which swarms this node takes a share of the data.
    pub takes_data: TakesData,
    /// The bytes of memory that the node's replicas may use.
    pub memory_limit: u64,
    /// The most bytes of replicas that fit into the memory of the node's container. This limit applies even if
    /// `memory_limit` is higher.
    pub container_limit: u64,
    /// Whether the node creates a swarm if it finds none.
    pub creation: Creation,
    /// How long to look for a swarm before creating one.
    pub discovery_window: Duration,
    /// How long a dead member keeps its position on the ring. `None`: 30 s, but a member that kept its data in memory
    /// loses its position as soon as another member joins.
    pub replace_after: Option<Duration>,
    /// Whether the times to live of keys pause while their partition is not running.
    pub ignores_time_off: bool,
    /// How the replicas divide a long computation into short steps, so that it doesn't delay requests.
    pub slice_config: roundtable_replication::SliceConfig,
    /// The multiaddresses at which this node listens.
    pub addresses: Vec<String>,
    /// The ticket with which other nodes join.
    pub ticket: Hidden<String>,
    /// Whether the node keeps its data across a restart.
    pub durable: bool,
    /// The size limit in bytes for a Raft snapshot that is written to disk in one batch with log entries. A larger
    /// snapshot is written separately, so that it doesn't delay them. See
    /// [`MultiRaftConfig::batch_snapshot_bytes`](roundtable_replication::MultiRaftConfig::batch_snapshot_bytes).
    pub batch_snapshot_bytes: usize,
    /// The node's incarnation in gossip. It must be higher than every incarnation from before a restart.
    pub incarnation: u64,
    /// The highest protocol level that this binary supports. That is the latest level, except in the simulator.
    pub binary: Level,
    /// The level to which this node raises its swarm by itself, and below which it has no link: [`Level::FLOOR`], except
    /// in the simulator.
    pub floor: Level,
    /// The protocol level of a swarm that this node creates alone. That is the latest level, except in the simulator.
    pub founding_level: Level,
    /// The boot id of the machine's kernel, if it has one.
    pub boot: Option<String>,
    /// The node's zone, if its operator has given it one.
    pub zone: Option<DomainName>,
}

/// The state that a node reads from its disk after a restart, in order to return to its swarm.
#[derive(Debug)]
pub struct Resume {
    /// The swarm that the node was a member of.
    pub swarm: SwarmId,
    /// The number of partitions that the swarm was created with.
    pub partitions: PartitionCount,
    /// How far the swarm had got in doubling its partitions.
    pub growth: Growth,
    /// The operators' decisions about the number of replicas and about removed nodes.
    pub policy: PlacementPolicy,
    /// The swarm's ancestors: the swarms that it was restored from, or that have dissolved into it.
    pub lineage: Lineage,
    /// The swarm's level: the version of the protocol and formats that it uses.
    pub level: Level,
    /// The node's new incarnation in gossip, which is higher than every incarnation from before the restart.
    pub incarnation: u64,
    /// The other members with data that the node knew, and now dials again.
    pub members: Vec<RememberedMember>,
    /// The machine and zone of each remembered member, including this node.
    pub hosts: Hosts,
    /// What the node saved about the members besides their addresses and hosts: their names, which members were
    /// replaced while they were away, and whether this node itself was still joining.
    pub notes: MemberNotes,
    /// The logs, snapshots and votes of the node's replicas.
    pub stored: Stored,
    /// Problems found on the disk, as text.
    pub findings: Vec<String>,
}

/// What would be lost if a node deleted everything that it stores for a swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HeldData {
    /// Nothing would be lost: the node has no replica.
    Nothing,
    /// The node has replicas that may vote, but they hold no data.
    EmptyReplicas,
    /// The node holds data, which may be the last copy.
    Data,
}

/// An action that [`Protocol`] asks its caller to carry out. The caller is the node's runtime or the simulator.
#[derive(Debug)]
pub enum Output {
    /// Send a message over the link to a peer; it may be lost.
    Send {
        /// The peer to send the message to.
        to: NodeId,
        /// The message to send.
        message: Message,
    },
    /// Persist that the node is in this swarm, before persisting anything else about the swarm.
    Begin {
        /// The swarm that the node has created or joined.
        swarm: SwarmId,
        /// The number of partitions that the swarm was created with.
        partitions: PartitionCount,
        /// The swarm's protocol level, as far as the node knows it yet.
        level: Level,
    },
    /// Persist the swarm's level; report with [`Protocol::level_saved`]. If the disk is full, this output comes again.
    SaveLevel(Level),
    /// From now on, link only with members that support at least this protocol level.
    Require(Level),
    /// Persist that the node is no longer in the swarm. If the node has `left`, delete its identity as well.
    Abandon {
        /// Whether the node has left permanently, rather than searching for another swarm.
        left: bool,
        /// What would be lost if the node's data of the swarm were deleted.
        holds: HeldData,
    },
    /// Persist these members, so that the node can look for them after a restart.
    Remember {
        /// The other members with data.
        members: Vec<RememberedMember>,
        /// The machine and zone of each member with data, and of this node.
        hosts: Hosts,
        /// What to save about the members besides their addresses and hosts: their names, which members were replaced
        /// while they were away, and whether this node itself is still joining.
        notes: MemberNotes,
    },
    /// Save this copy of a partition, which a recovery has replaced. It must be saved before any later
    /// [`Output::Persist`].
    SetAside(Box<roundtable_state_machine::LocalCopy>),
    /// Persist how far the swarm has got in doubling its partitions. The protocol doesn't wait for this write, because
    /// the replicas and the other members know the growth too.
    Grown(Growth),
    /// Persist the placement policy. The protocol doesn't wait for this write, because the other members know the
    /// policy too.
    SavePolicy(PlacementPolicy),
    /// Persist these writes; report with [`Protocol::persisted`].
    Persist {
        /// The number of this batch of writes, by which the caller reports it as persisted.
        batch: u64,
        /// The changes to the replicas' stored state, in order.
        writes: Vec<roundtable_replication::Write>,
    },
    /// Write this large snapshot without delaying the writes of [`Output::Persist`]; report with [`Protocol::saved`].
    Save(roundtable_replication::LargeSnapshot),
    /// The snapshot of the [`Output::Save`] with this id is no longer needed.
    Discard(u64),
    /// Send the response to a request.
    Respond {
        /// The id with which the request was passed to [`Protocol::request`].
        request_id: u64,
        /// The response to send to the caller.
        response: Response,
    },
    /// Forward a request to another member, and respond with that member's response. If the member is spare, and so has
    /// no link, dial it first.
    Forward {
        /// The id with which the request was passed to [`Protocol::request`].
        request_id: u64,
        /// The member to forward the request to.
        to: NodeId,
        /// The request to forward.
        request: Box<Request>,
    },
    /// Ask a linked member for its status, and report with [`JoinedMember::note_disk_of`] whether it has a data directory.
    AskForDisk {
        /// The member to ask whether it has a data directory.
        node: NodeId,
    },
    /// Ask a linked node whether its swarm was restored from a backup of ours; report with [`Protocol::note_origin`].
    AskForOrigin {
        /// The node to ask.
        node: NodeId,
        /// The other swarm, which is asked whether it was restored from a backup of this node's swarm.
        theirs: SwarmId,
        /// This node's swarm.
        ours: SwarmId,
    },
    /// Ask a linked node whether its swarm continues a swarm that this node's tickets name: either as a restored copy,
    /// or because the named swarm has dissolved into it. Report the response with [`Protocol::note_descent`].
    AskForDescent {
        /// The node to ask.
        node: NodeId,
        /// The other swarm, which is asked whether it continues a swarm that this node's tickets name.
        swarm: SwarmId,
        /// The swarms that this node's tickets name.
        wanted: BTreeSet<SwarmId>,
    },
    /// With `Some`, persist that this node has given way to a twin (a second process with the same node id), and link
    /// with no member. With `None`, persist that the node serves again.
    SaveTwin(Option<roundtable_wire::SwarmConflict>),
    /// Send a request of this node to a linked member; report with [`Protocol::call_ended`].
    Call {
        /// The id by which the caller reports the response.
        call_id: u64,
        /// The member to send the request to.
        to: NodeId,
        /// The request to send.
        request: Box<Request>,
        /// How long to wait for the response.
        timeout: Duration,
    },
    /// Use and persist this access list.
    ApplyAccess(AccessUpdate),
    /// Close the link with a node after its queued responses, unless the access list still allows that node.
    CloseIfShutOut {
        /// The node that has just changed the access list, and may have shut itself out.
        node: NodeId,
    },
    /// Persist the list of the swarm's ancestors, before the next output.
    SaveLineage {
        /// This node's swarm.
        swarm: SwarmId,
        /// The swarms that it was restored from, or that have dissolved into it.
        lineage: Lineage,
    },
    /// Keep a link to this member.
    Keep {
        /// The member to stay linked with.
        node: NodeId,
        /// The multiaddresses at which to dial the member.
        addresses: Vec<String>,
    },
    /// Keep no permanent link to this member, but dial it when a request needs it.
    Spare {
        /// The member that needs no permanent link.
        node: NodeId,
        /// The multiaddresses at which to dial the member.
        addresses: Vec<String>,
    },
    /// Link for a while with a member to which this node keeps no permanent link. If a link exists already, it counts
    /// as just used.
    Dial {
        /// The member to dial.
        node: NodeId,
    },
    /// Send a message to a peer, unless a request has recently used the link with that peer.
    SendIfUnused {
        /// The peer to send the message to.
        to: NodeId,
        /// The message to send.
        message: Message,
    },
    /// Close the link with a peer, unless a request has recently used it.
    CloseIfUnused {
        /// The peer whose link may be closed.
        node: NodeId,
    },
    /// Set whether the link with a peer is *watched*: a watched link is closed soon after the peer falls silent, even
    /// while no request uses it. A new link is watched.
    Watch {
        /// The peer at the other end of the link.
        node: NodeId,
        /// Whether to close the link soon after the peer falls silent.
        is_watched: bool,
    },
    /// Stop dialling this node, and keep no link to it.
    Forget {
        /// The node to stop dialling.
        node: NodeId,
    },
    /// Report an event to the application that runs the node.
    Event(NodeEvent),
    /// Seal all partitions of this swarm, so that they accept no writes. The `purpose` is either to dissolve the swarm
    /// into another one or, unless it has dissolved already, to remove the seals of an unfinished attempt. Report with
    /// [`Protocol::attempt_ended`].
    Seal {
        /// This node's swarm, whose partitions are to be sealed so that they accept no writes.
        from: SwarmId,
        /// The number of partitions of this node's swarm, which are all to be sealed against writes.
        partitions: u32,
        /// The other swarm, into which this node's empty swarm should dissolve. If the purpose is only to remove old
        /// seals (which block writes), it is the swarm into which the unfinished attempt would have dissolved.
        into: SwarmId,
        /// A random id for this attempt to seal the partitions against writes. It distinguishes this attempt's seals
        /// from those of other attempts.
        attempt: u128,
        /// Why the partitions are sealed against writes: to dissolve the swarm, or only to take over and remove the
        /// seals of an unfinished attempt to dissolve it.
        purpose: SealPurpose,
    },
    /// The node has left its swarm, or stops and keeps what is on its disk. This is the last output.
    Left,
}

/// Whether a node is searching for a swarm, serves in one, or has left.
#[derive(Debug)]
enum Stage {
    Searching(Box<SwarmSearch>),
    Serving(Box<JoinedMember>),
    Left,
}

/// The logic of one node, as a state machine without I/O. The caller passes in links, messages, requests and the time,
/// and carries out each [`Output`].
#[derive(Debug)]
pub struct Protocol {
    me: NodeId,
    config: ProtocolConfig,
    rng: StdRng,
    started: Timestamp,
    /// The linked nodes, each with its last hello: the message that says which swarm it is in. Clients are not listed,
    /// because a node may have thousands.
    peers: VecMap<NodeId, Option<Hello>>,
    /// The protocol level of the link with each linked node.
    link_levels: VecMap<NodeId, Level>,
    stage: Stage,
    /// Whether this node's swarm seems empty: the node knows of no key in the swarm. Only an empty swarm may dissolve
    /// into another one with the same name (see `same_name`).
    empty: bool,
    next_hello: Timestamp,
    /// The peers to which this node owes its periodic hello, the message that says which swarm it is in. The hello is
    /// held back so that it can share a packet with the next ping. See [`Protocol::repeat_hellos`].
    unrepeated: BTreeSet<NodeId>,
    /// Whether the last check found that this node's swarm no longer exists: all other members with data have left, and
    /// this node holds no replica.
    deserted: bool,
    same_name: SameName,
    /// The data directory of another, stopped node that belongs to a swarm with the same name. While this is set, this
    /// node stops if it finds no swarm, because creating its first swarm would make a second one with that name.
    namesake: Option<PathBuf>,
    member_waits: MemberWaits,
    /// After a client has asked the node to stop, the time at which it stops even if it has not handed over its
    /// leaderships and votes.
    stop_by: Option<Timestamp>,
    /// The wall clock's time as the caller last reported it, in milliseconds of Unix time.
    unix_ms: u64,
    /// The nodes that were permanently expelled from the swarm.
    expelled: BTreeSet<NodeId>,
    access: AccessState,
    lineage: Lineage,
    deliveries: Deliveries,
    lockout: Lockout,
    /// The status of the disk, as the caller last reported it.
    storage: Option<StorageStatus>,
    /// The metrics of the requests to this node, as the node's runtime last reported them. The next field, `jobs`, has
    /// the metrics of jobs.
    requests: Vec<RequestMetrics>,
    jobs: Vec<JobMetrics>,
    outputs: VecDeque<Output>,
}

impl Protocol {
    /// A node that looks for a swarm or, with `resume`, returns to its previous one.
    pub fn new(
        me: NodeId,
        mut config: ProtocolConfig,
        resume: Option<Resume>,
        seed: u64,
        now: Timestamp,
    ) -> Self {
        if config.weight == 0 {
            config.creation = Creation::Never;
        }
        let mut search = SwarmSearch::by_rule(me, config.creation, config.discovery_window, now);
        search.seeds = config.seeds.clone();
        let mut core = Self {
            me,
            config,
            rng: StdRng::seed_from_u64(seed),
            started: now,
            peers: VecMap::new(),
            link_levels: VecMap::new(),
            stage: Stage::Searching(Box::new(search)),
            empty: true,
            next_hello: now + HELLO_INTERVAL,
            unrepeated: BTreeSet::new(),
            deserted: false,
            same_name: SameName::new(now),
            namesake: None,
            member_waits: MemberWaits::default(),
            stop_by: None,
            unix_ms: 0,
            expelled: BTreeSet::new(),
            access: AccessState::default(),
            lineage: Lineage::default(),
            deliveries: Deliveries::default(),
            lockout: Lockout::Admitted,
            storage: None,
            requests: Vec::new(),
            jobs: Vec::new(),
            outputs: VecDeque::new(),
        };
        match resume {
            Some(resume) => core.resume(resume, now),
            None => core.outputs.push_back(Output::Event(NodeEvent::Looking)),
        }
        core
    }

    fn resume(&mut self, resume: Resume, now: Timestamp) {
        let Resume {
            swarm: id,
            partitions,
            growth,
            policy,
            lineage,
            level,
            incarnation,
            members,
            hosts,
            notes,
            stored,
            findings,
        } = resume;
        self.config.incarnation = incarnation;
        self.lineage = lineage;
        self.access.note_restart(now);
        let mut swarm = self.new_swarm(id, partitions, level, now);
        for finding in findings {
            self.outputs.push_back(Output::Event(NodeEvent::StorageFinding { finding }));
        }
        swarm.resume_hosts(hosts, notes);
        swarm.choose_weight(TakesData::Always, self.config.weight, now);
        swarm.resume(members, growth, stored, now);
        swarm.hear_policy(&policy, now);
        self.outputs.push_back(Output::Event(NodeEvent::Resumed(id)));
        self.serve(swarm, now);
    }

    /// Sets whether the node may create the swarm, which it may not while another node on this machine does. The
    /// setting holds until the node is in a swarm.
    pub fn set_may_create(&mut self, may_create: bool) {
        if let Stage::Searching(search) = &mut self.stage
            && self.config.creation == Creation::WhenAllowed
            && search.may_create() != may_create
        {
            search.set_may_create(may_create);
            self.say_hello();
        }
    }

    /// Notes the directory of a stopped node that has the data of a swarm with this name. This node then stops instead
    /// of creating a swarm.
    pub fn set_namesake(&mut self, directory: Option<PathBuf>) {
        self.namesake = directory;
    }

    /// Notes that a node has responded at an address that the user gave, so this node may join its swarm.
    pub fn reached(&mut self, node: NodeId) {
        self.config.seeds.add_node(node);
        if let Stage::Searching(search) = &mut self.stage {
            search.seeds.add_node(node);
        }
    }

    /// Whether the node has no swarm, and gets one only from a member.
    pub fn needs_member(&self) -> bool {
        matches!(self.stage, Stage::Searching(_)) && self.config.creation == Creation::Never
    }

    /// While the node has no swarm, asks whether discovery has found a node that was not dialled yet. `has_untried`
    /// gets the number of linked nodes.
    pub fn note_untried(&mut self, has_untried: impl FnOnce(usize) -> bool) {
        if let Stage::Searching(search) = &mut self.stage {
            search.has_untried = has_untried(self.peers.len());
        }
    }

    /// Notes that the machine of `node` has refused a connection. If that is evidence of a crash, the other members are
    /// told.
    pub fn port_closed(&mut self, node: NodeId, now: Timestamp) {
        let Stage::Serving(ours) = &mut self.stage else { return };
        if ours.port_closed(self.me, node, now) {
            let swarm = ours.id();
            for to in self.linked_members(swarm) {
                self.outputs.push_back(Output::Send { to, message: Message::PortClosed { swarm, node } });
            }
        }
    }

    /// Notes that `node` has accepted this node's connection. A link follows, or a call of
    /// [`not_linked`](Self::not_linked).
    pub fn answered(&mut self, node: NodeId, now: Timestamp) {
        if let Stage::Searching(search) = &mut self.stage {
            search.answered(node, now);
        }
    }

    /// Notes that the connection to `node` did not become a link.
    pub fn not_linked(&mut self, node: NodeId, now: Timestamp) {
        match &mut self.stage {
            Stage::Searching(search) => search.not_linked(node),
            Stage::Serving(swarm) => swarm.not_linked(node, now),
            Stage::Left => {}
        }
    }

    /// Notes that a node responded, but didn't let this node in. `report` is the event for the user. `is_proven`: the
    /// other node has proved that it has the swarm's name and secret.
    pub fn found_busy(&mut self, node: NodeId, is_proven: bool, now: Timestamp, report: NodeEvent) {
        if let Stage::Searching(search) = &mut self.stage
            && search.found_busy(node, is_proven, now)
        {
            self.outputs.push_back(Output::Event(report));
        }
    }

    /// Handles a new link to another node, and sends that node a hello.
    pub fn link_up(&mut self, node: NodeId, level: Level, now: Timestamp) {
        self.peers.insert(node, None);
        self.link_levels.insert(node, level);
        self.same_name.link_up(node);
        self.forget_link(node, now);
        if let Stage::Searching(search) = &mut self.stage {
            search.peer_up(node, now);
        }
        self.tell_stranger_of_outage(node, now);
        let hello = Message::Hello(self.hello());
        self.outputs.push_back(Output::Send { to: node, message: hello });
    }

    /// Handles the end of the link to another node.
    pub fn link_down(&mut self, node: NodeId, now: Timestamp) {
        self.link_levels.remove(&node);
        self.unrepeated.remove(&node);
        self.forget_link(node, now);
        if self.peers.remove(&node).is_none() {
            return;
        }
        match &mut self.stage {
            Stage::Searching(search) => search.peer_down(node),
            Stage::Serving(swarm) => swarm.link_down(node, now),
            Stage::Left => {}
        }
    }

    /// Handles a message from a linked node. Messages from clients and from other swarms are dropped.
    pub fn message(&mut self, from: NodeId, message: Message, now: Timestamp) {
        let Some(hello) = self.peers.get(&from) else { return };
        let their_swarm = hello.as_ref().and_then(Hello::swarm);
        let message = match message {
            Message::Hello(hello) => return self.hello_from(from, hello, now),
            Message::Dissolved { from: ours, into } if Some(ours) == self.swarm_id() => {
                return self.hear_of_dissolving(from, into, now);
            }
            // Before a hello, this message says that the peer is cut off from its swarm. That concerns only a new node.
            Message::OtherSwarm { size, .. } if hello.is_none() => {
                if let (NO_MEMBERS, Stage::Searching(search)) = (size, &mut self.stage) {
                    search.note_cut_off(from);
                }
                return;
            }
            Message::OtherSwarm { swarm, size, host } => {
                return self.hear_of_swarm(SwarmReport { from, swarm, size, host }, now);
            }
            message => message,
        };
        let Stage::Serving(swarm) = &mut self.stage else { return };
        if their_swarm == Some(swarm.id()) {
            swarm.receive(from, message, now);
        }
    }

    /// Handles a request. An [`Output::Respond`] or [`Output::Forward`] with the same request id follows.
    pub fn request(&mut self, request_id: u64, request: Box<Request>, now: Timestamp) {
        let response = match *request {
            Request::Node(NodeRequest::ListMembers(ListMembers { known: Some(known) })) => {
                let Err(refusal) = self.member_waits.add(request_id, known, now) else { return };
                Response::Refused(refusal)
            }
            Request::Node(request) => request.answer(self, now),
            _ if let Some(why) = self.refusal_of(&request, now).or_else(|| self.lockout.refusal()) => {
                Response::Refused(Refusal::BadRequest(why))
            }
            _ => match &mut self.stage {
                Stage::Serving(swarm) => return swarm.request(request_id, request, now),
                Stage::Searching(_) | Stage::Left => Response::Refused(Refusal::NotServing),
            },
        };
        self.outputs.push_back(Output::Respond { request_id, response });
    }

    /// Hands over everything and leaves, because the process is about to exit. [`Output::Left`] follows when that is
    /// done.
    pub fn leave(&mut self, now: Timestamp) {
        self.leave_with(LastCopies::End, now);
    }

    fn leave_with(&mut self, last_copies: LastCopies, now: Timestamp) {
        match &mut self.stage {
            Stage::Serving(swarm) => swarm.leave(last_copies, now),
            Stage::Searching(_) => self.left(HeldData::Nothing),
            Stage::Left => {}
        }
    }

    /// Notes that all batches of [`Output::Persist`] up to `batch` are on the disk. Each sync took at most
    /// `longest_sync`.
    pub fn persisted(&mut self, batch: u64, longest_sync: Option<Duration>, now: Timestamp) {
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.persisted(batch, longest_sync, now);
        }
    }

    /// Notes that the level of an [`Output::SaveLevel`] is on the disk. A node without a disk reports this too.
    pub fn level_saved(&mut self, level: Level, now: Timestamp) {
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.level_saved(level, now);
        }
        self.shut_out_older();
    }

    /// Notes that the snapshot of an [`Output::Save`] is on the disk.
    pub fn saved(&mut self, id: u64, now: Timestamp) {
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.saved(id, now);
        }
    }

    /// Sets whether the disk is full.
    pub fn set_full(&mut self, full: bool) {
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.set_full(full);
        }
        let event = if full { NodeEvent::StorageFull } else { NodeEvent::StorageNotFull };
        self.outputs.push_back(Output::Event(event));
    }

    /// Sets whether the disk has stalled.
    pub fn set_stalled(&mut self, stalled: bool) {
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.set_stalled(stalled);
        }
    }

    /// Whether the disk has stalled, and not because it is full.
    fn disk_hangs(&self) -> bool {
        matches!(&self.stage, Stage::Serving(swarm) if swarm.disk_hangs())
    }

    /// Sets the memory limit of the replicas.
    #[cfg(any(test, feature = "testing"))]
    pub fn set_memory_limit(&mut self, bytes: u64) {
        self.config.memory_limit = bytes;
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.set_memory_limit(bytes);
        }
    }

    /// Sets the wall clock's time, in milliseconds of Unix time. Needed at the start, before each deadline, and before a request to
    /// recover.
    pub fn note_date(&mut self, unix_ms: u64, now: Timestamp) {
        self.unix_ms = unix_ms;
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.note_date(unix_ms, now);
        }
    }

    /// Requests a snapshot of a partition, which the store needs in order to truncate its log.
    pub fn persist_snapshot(&mut self, partition: PartitionId) {
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.persist_snapshot(partition);
        }
    }

    /// Sets the status of the disk, for [`Status`](roundtable_wire::Status).
    pub fn note_storage(&mut self, status: StorageStatus) {
        self.storage = Some(status);
    }

    /// Sets the counts of requests and jobs, for [`Metrics`](roundtable_wire::Metrics).
    pub fn note_counts(&mut self, requests: Vec<RequestMetrics>, jobs: Vec<JobMetrics>) {
        self.requests = requests;
        self.jobs = jobs;
    }

    /// Hands over all leaderships, because this node is about to stop; [`Protocol::has_handed_over`] tells when that is
    /// done.
    pub fn hand_over(&mut self, now: Timestamp) {
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.hand_over(now);
        }
    }

    /// Makes the next outputs save which log entries the node knows to be committed, so that it can serve stale reads
    /// after a restart. Call it just before the node stops.
    pub fn save_commits(&mut self, now: Timestamp) {
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.save_commits(now);
        }
    }

    /// Whether this node has no leadership and no vote that another node could take over.
    pub fn has_handed_over(&self) -> bool {
        match &self.stage {
            Stage::Serving(swarm) => swarm.has_handed_over(),
            Stage::Searching(_) | Stage::Left => true,
        }
    }

    /// Whether a requested stop doesn't have to wait any longer. A full disk may never store the handover, and its
    /// operator may be stopping the node in order to enlarge it. The shutdown still makes its own short attempt.
    fn is_ready_to_stop(&self) -> bool {
        matches!(&self.stage, Stage::Serving(swarm) if swarm.is_disk_full()) || self.has_handed_over()
    }

    /// Whether this listening address is already known.
    pub fn listens_at(&self, address: &str) -> bool {
        self.config.addresses.iter().any(|known| known == address)
    }

    /// Notes the nodes that were permanently expelled. No Raft group waits for them.
    pub fn set_expelled(&mut self, expelled: &BTreeSet<NodeId>) {
        self.expelled.clone_from(expelled);
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.set_expelled(expelled.clone());
        }
    }

    /// Sets the ticket with which other nodes join, after it has changed.
    pub fn set_ticket(&mut self, ticket: Hidden<String>) {
        self.config.ticket = ticket;
    }

    /// Sets the node's listening addresses, and announces them if they have changed.
    pub fn set_addresses(&mut self, addresses: Vec<String>, now: Timestamp) {
        if self.config.addresses == addresses {
            return;
        }
        self.config.addresses.clone_from(&addresses);
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.set_addresses(addresses, now);
        }
        self.say_hello();
    }

    /// Runs the timers that are due. Call it at [`Protocol::next_deadline`].
    pub fn handle_deadline(&mut self, now: Timestamp) {
        if self.next_hello <= now {
            self.next_hello = now + HELLO_INTERVAL;
            if let Stage::Serving(swarm) = &mut self.stage {
                swarm.tidy_up(now);
            }
            self.repeat_hellos();
            self.look_at_other_swarms(now);
            self.look_for_desertion(now);
        }
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.handle_deadline(now);
        }
        if self.member_waits.next_deadline() <= now {
            let list = self.members(now);
            self.member_waits.look(&list, &mut self.outputs, now);
        }
    }

    /// When [`Protocol::handle_deadline`] is due.
    pub fn next_deadline(&self, now: Timestamp) -> Timestamp {
        let of_stage = match &self.stage {
            Stage::Searching(search) => match search.decide(now) {
                SearchDecision::Wait(until) => until.min(self.next_hello),
                SearchDecision::Create | SearchDecision::Join { .. } => now,
            },
            Stage::Serving(swarm) => swarm.next_deadline().min(self.dissolving_due()).min(self.next_hello),
            Stage::Left => Timestamp::NEVER,
        };
        let of_stage = of_stage.min(self.spreading_due());
        of_stage.min(self.member_waits.next_deadline()).min(self.stop_by.unwrap_or(Timestamp::NEVER))
    }

    /// The next output; `None`: wait for an input.
    pub fn poll_output(&mut self, now: Timestamp) -> Option<Output> {
        loop {
            if self.outputs.is_empty() {
                self.advance(now);
                self.spread(now);
            }
            if let Some(update) = self.take_access_update() {
                return Some(Output::ApplyAccess(update));
            }
            let mut output = self.outputs.pop_front()?;
            if let Output::Send { to, message } = &mut output
                && !self.fit(*to, message)
            {
                continue;
            }
            if let Output::Send { to, message: Message::Ping { .. } } = output
                && self.unrepeated.remove(&to)
            {
                self.repeat_hello(to);
            }
            return Some(output);
        }
    }

    /// The id of the node's swarm, if it has one.
    pub fn swarm_id(&self) -> Option<SwarmId> {
        match &self.stage {
            Stage::Serving(swarm) => Some(swarm.id()),
            Stage::Searching(_) | Stage::Left => None,
        }
    }

    /// The id of the node's swarm, once the node has also chosen its weight there.
    pub fn joined_swarm(&self) -> Option<SwarmId> {
        match &self.stage {
            Stage::Serving(swarm) if !swarm.is_undecided() => Some(swarm.id()),
            _ => None,
        }
    }

    /// The replicas that this node holds.
    pub fn replicas(&self) -> Vec<PartitionStatus> {
        match &self.stage {
            Stage::Serving(swarm) => swarm.status(),
            Stage::Searching(_) | Stage::Left => Vec::new(),
        }
    }

    /// The node's state as a member of a swarm. `None`: it is searching for one, or has left.
    pub fn serving(&mut self) -> Option<&mut JoinedMember> {
        match &mut self.stage {
            Stage::Serving(swarm) => Some(swarm),
            Stage::Searching(_) | Stage::Left => None,
        }
    }

    fn advance(&mut self, now: Timestamp) {
        if let Stage::Searching(search) = &mut self.stage
            && let Some((met, expected)) = search.count(now)
        {
            self.outputs.push_back(Output::Event(NodeEvent::Expecting { met, expected }));
            self.say_hello();
        }
        match &mut self.stage {
            Stage::Searching(_) if self.config.creation == Creation::AtOnce => self.create(now),
            Stage::Searching(search) => match search.decide(now) {
                SearchDecision::Wait(_) => {}
                SearchDecision::Create => self.create(now),
                SearchDecision::Join { swarm, partitions } => self.join(swarm, partitions, now),
            },
            Stage::Serving(swarm) => match swarm.poll(&mut self.outputs, now) {
                LeaveProgress::Member => self.consider_dissolving(now),
                LeaveProgress::Left => {
                    let holds = swarm.holds();
                    self.left(holds);
                }
                LeaveProgress::Ended => {
                    self.stage = Stage::Left;
                    self.end_spreading();
                    self.outputs.push_back(Output::Left);
                }
            },
            Stage::Left => {}
        }
        if self.stop_by.is_some_and(|limit| limit <= now || self.is_ready_to_stop()) {
            self.stop_by = None;
            self.outputs.push_back(Output::Event(NodeEvent::Stopping));
        }
    }

    fn create(&mut self, now: Timestamp) {
        if let Some(directory) = self.namesake.take() {
            self.stage = Stage::Left;
            return self.outputs.push_back(Output::Event(NodeEvent::NotCreated { directory }));
        }
        let id = if self.config.durable { SwarmId::new } else { SwarmId::in_memory }(self.rng.random());
        let id = id.dated(self.unix_ms);
        let level = self.common_level();
        let mut swarm = self.new_swarm(id, self.config.partitions, level, now);
        swarm.note_date(self.unix_ms, now);
        swarm.create(now);
        if self.config.replicas != ReplicaCount::default()
            && let Err(refusal) = swarm.change_policy(PolicyChange::Replicas(self.config.replicas), now)
        {
            tracing::warn!(%refusal, "the new swarm keeps 3 replicas");
        }
        self.begin(id, self.config.partitions, level);
        self.lineage.merge(&Lineage::of_new_swarm(level));
        self.save_lineage(id);
        self.outputs.push_back(Output::Event(NodeEvent::Created(id)));
        self.serve(swarm, now);
    }

    fn begin(&mut self, swarm: SwarmId, partitions: PartitionCount, level: Level) {
        if self.config.durable {
            self.outputs.push_back(Output::Begin { swarm, partitions, level });
        }
    }

    fn abandon(&mut self, left: bool, holds: HeldData) {
        if self.config.durable {
            self.outputs.push_back(Output::Abandon { left, holds });
        }
    }

    fn join(&mut self, id: SwarmId, partitions: PartitionCount, now: Timestamp) {
        // Begin at level 1; the members will report the swarm's real level.
        let mut swarm = self.new_swarm(id, partitions, Level::ONE, now);
        swarm.choose_weight(self.config.takes_data, self.config.weight, now);
        self.begin(id, partitions, Level::ONE);
        self.save_lineage(id);
        self.access.note_join(now);
        self.outputs.push_back(Output::Event(NodeEvent::Joined(id)));
        self.serve(swarm, now);
    }

    fn new_swarm(
        &mut self,
        id: SwarmId,
        partitions: PartitionCount,
        level: Level,
        now: Timestamp,
    ) -> Box<JoinedMember> {
        Box::new(JoinedMember::new(self.me, id, partitions, level, &self.config, self.rng.next_u64(), now))
    }

    fn serve(&mut self, mut swarm: Box<JoinedMember>, now: Timestamp) {
        swarm.set_expelled(self.expelled.clone());
        let id = swarm.id();
        if self.config.creation == Creation::AtOnce {
            self.config.creation = Creation::WhenAllowed;
        }
        self.stage = Stage::Serving(swarm);
        self.namesake = None;
        self.empty = true;
        self.say_hello();
        for node in self.linked_members(id) {
            if let Some(swarm) = self.serving() {
                swarm.link_up(node, now);
            }
            self.meet_member(node, now);
        }
        self.look_for_copies(now);
    }

    fn hello_from(&mut self, from: NodeId, mut hello: Hello, now: Timestamp) {
        self.same_name.note_hello();
        let is_older = self.is_older(from);
        // An older node's swarm can't dissolve into this one.
        hello.empty &= !is_older;
        let Some(last) = self.peers.get_mut(&from) else { return };
        let before = last.as_ref().and_then(Hello::swarm);
        let after = hello.swarm();
        if let Some((old, into)) = after.and_then(|old| Some((old, self.same_name.dissolved_into(old)?))) {
            let message = Message::Dissolved { from: old, into };
            self.outputs.push_back(Output::Send { to: from, message });
            return;
        }
        *last = Some(hello.clone());
        if before != after && after.is_some() && after != self.swarm_id() {
            self.ask_for_descents();
            self.look_for_copies(now);
        }
        if is_older {
            return self.shut_out_older();
        }
        if let Stage::Serving(swarm) = &mut self.stage
            && after == Some(swarm.id())
        {
            let has_leapt = swarm.is_sparse() && hello.issued.0.saturating_sub(swarm.issued().0) > LEAP;
            swarm.note_issued(hello.issued);
            if has_leapt {
                self.say_hello();
            }
        }
        match &mut self.stage {
            Stage::Searching(search) => search.hello(from, hello, now),
            Stage::Serving(swarm) if before != after => {
                if after == Some(swarm.id()) {
                    swarm.link_up(from, now);
                    self.meet_member(from, now);
                } else if before == Some(swarm.id()) {
                    swarm.link_down(from, now);
                }
            }
            Stage::Serving(_) | Stage::Left => {}
        }
    }

    /// Looks for a new swarm if all other members have left: a node that joined while the last one was leaving got no
    /// data.
    fn look_for_desertion(&mut self, now: Timestamp) {
        let Stage::Serving(swarm) = &self.stage else { return };
        let deserted = swarm.is_deserted();
        if std::mem::replace(&mut self.deserted, deserted) && deserted {
            if !swarm.members().takes_data() && !swarm.is_undecided() {
                // This node's application expects the data of others, not a new and empty swarm.
                self.config.creation = Creation::Never;
            }
            self.lineage = Lineage::default();
            self.search(HeldData::Nothing, now);
            self.outputs.push_back(Output::Event(NodeEvent::Looking));
        }
    }

    /// Starts a new search for a swarm.
    fn search(&mut self, holds: HeldData, now: Timestamp) {
        self.abandon(false, holds);
        self.outputs.push_back(Output::Require(self.config.floor));
        let window = self.config.discovery_window.max(SECOND_WINDOW);
        let mut search = SwarmSearch::by_rule(self.me, self.config.creation, window, now);
        search.seeds = self.config.seeds.clone();
        for (node, hello) in &self.peers {
            search.peer_up(*node, now);
            if let Some(hello) = hello {
                search.hello(*node, hello.clone(), now);
            }
        }
        self.stage = Stage::Searching(Box::new(search));
        self.empty = true;
        self.deserted = false;
        self.same_name.forget_own_swarm(now);
        self.say_hello();
    }

    fn left(&mut self, holds: HeldData) {
        self.stage = Stage::Left;
        self.end_spreading();
        self.abandon(true, holds);
        self.outputs.push_back(Output::Event(NodeEvent::Left));
        self.outputs.push_back(Output::Left);
    }

    fn hello(&self) -> Hello {
        let state = match &self.stage {
            Stage::Searching(_) if self.config.weight == 0 => SwarmState::Client,
            Stage::Searching(search) => SwarmState::Searching { joining: !search.may_create() },
            // Other nodes must not wait for this node to create a swarm.
            Stage::Left => SwarmState::Searching { joining: true },
            Stage::Serving(swarm) => SwarmState::Created { swarm: swarm.id(), partitions: swarm.base() },
        };
        let issued = match &self.stage {
            Stage::Serving(swarm) => swarm.issued(),
            Stage::Searching(_) | Stage::Left => Version(0),
        };
        Hello { state, empty: self.empty, issued }
    }

    fn say_hello(&mut self) {
        let hello = self.hello();
        for node in self.peers.keys() {
            self.outputs.push_back(Output::Send { to: *node, message: Message::Hello(hello.clone()) });
        }
    }

    /// Repeats the hello to all peers. If a ping will soon go to a peer, the hello waits to share that packet. If no
    /// ping has gone since the last round, the hello is sent alone.
    fn repeat_hellos(&mut self) {
        for node in self.peers.keys().copied().collect::<Vec<_>>() {
            let may_wait = self.serving().is_some_and(|swarm| swarm.exchanges_pings(node));
            if !(may_wait && self.unrepeated.insert(node)) {
                self.repeat_hello(node);
            }
        }
    }

    fn repeat_hello(&mut self, to: NodeId) {
        self.outputs.push_back(Output::Send { to, message: Message::Hello(self.hello()) });
        if let Some(swarm) = self.serving() {
            swarm.repeat_to(to);
        }
    }

    /// Whether a peer is in this node's swarm; `None`: it has no link, or has not said hello.
    pub fn shares_swarm_with(&self, node: NodeId) -> Option<bool> {
        let theirs = self.peers.get(&node)?.as_ref()?.swarm();
        Some(theirs.is_some() && theirs == self.swarm_id())
    }

    /// The linked members of a swarm.
    fn linked_members(&self, swarm: SwarmId) -> Vec<NodeId> {
        self.peers
            .iter()
            .filter(|(_, hello)| hello.as_ref().and_then(Hello::swarm) == Some(swarm))
            .map(|(node, _)| *node)
            .collect()
    }
}
