//! The work of a node that has joined a swarm. [`JoinedMember`] holds its state.
//!
//! [`Membership`] tracks the members, and each change produces a new ring. The leaders among this node's replicas then
//! move their Raft groups towards the ring's replica sets.
//!
//! - `membership` knows who the other members are and where they run, chooses the links to keep, and records how well
//!   each link works.
//! - `placement` builds the ring and moves replicas, in the steps that `reconcile` chooses. It also doubles the
//!   partitions, follows the operators' policy, and decides whether this node holds any data.
//! - `routing` serves requests or forwards them to a node that can, admits clients' writes to the logs, and completes
//!   transactions over several partitions.
//! - `lifecycle` hands over what the node holds when it stops or leaves, upgrades the swarm, handles a full or stalled
//!   disk, and compares replicas.

mod lifecycle;
mod membership;
mod placement;
mod routing;

use std::collections::VecDeque;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

pub use lifecycle::leaving::{Handover, Leaving, StoredBlocks, StrandedBlocks};
pub(super) use lifecycle::leaving::{LastCopies, LeaveProgress};
pub use membership::members::KnownMembers;
pub use membership::past::PastMembers;
pub use placement::weight::TakesData;
pub use placement::{MemberNotes, RememberedMember};
pub use routing::admission::WriteAdmission;

use super::{HeldData, NodeEvent, Output, ProtocolConfig, WarningLimiter};
use lifecycle::disk::DiskState;
use lifecycle::stopping::Stops;
use lifecycle::verify::Verifier;
use membership::hosts::KnownHosts;
use membership::links::NeededLinks;
use membership::metadata::KnownMetadata;
use membership::news::PendingNews;
use membership::peers::Peers;
use membership::profiles::Profiles;
use membership::successors::Successors;
use placement::brake::MoveBrake;
use placement::layout::PartitionLayout;
use placement::weight::Undecided;
use placement::{ReplicaPlacement, STEP_INTERVAL};
use roundtable_core::id::{NodeId, PartitionId, SwarmId, Version};
use roundtable_core::invariant::Checked;
use roundtable_core::level::Level;
use roundtable_core::member::MemberState;
use roundtable_core::time::Timestamp;
use roundtable_gossip::{Me, Membership, MembershipConfig};
use roundtable_replication::{GroupStatus, MemoryUse, MultiRaft, MultiRaftConfig, Stored};
use roundtable_ring::{DomainName, Growth, Host, PartitionCount};
use roundtable_state_machine::LocalCopy;
use roundtable_wire::raft::GroupMessage;
use roundtable_wire::{MemoryStatus, Message, NodeLoad, Refusal, Response, StartPhase};
use routing::WaitDeadlines;
use routing::export::Exports;
use routing::leaders::KnownLeaders;
use routing::transactions::Transactions;

/// Exports may use this fraction (1/16) of the node's memory limit.
const EXPORTS_SHARE: usize = 16;
/// How long a dead member keeps its position on the ring by default.
const REPLACE_AFTER: Duration = Duration::from_secs(30);

/// The state of a node that has joined a swarm: its list of members, its ring, its replicas and its pending requests.
#[derive(Debug)]
pub struct JoinedMember {
    me: NodeId,
    id: SwarmId,
    name: String,
    addresses: Vec<String>,
    layout: PartitionLayout,
    /// How long a dead member stays on the ring.
    replace_after: Duration,
    brake: MoveBrake,
    metadata: KnownMetadata,
    members: KnownMembers,
    placement: ReplicaPlacement,
    hosts: KnownHosts,
    profiles: Profiles,
    successors: Successors,
    /// Whether the node keeps its data across a restart.
    durable: bool,
    disk: DiskState,
    driver: MultiRaft,
    peers: Peers,
    links: NeededLinks,
    news: PendingNews,
    rng: StdRng,
    leaders: KnownLeaders,
    admission: WriteAdmission,
    waits: WaitDeadlines,
    exports: Exports,
    transactions: Transactions,
    stops: Stops,
    start_phase: StartPhase,
    verifier: Verifier,
    /// Set while this joining node has yet to decide whether it holds data. `None`: the node has chosen its weight.
    undecided: Option<Undecided>,
    /// How many dataset blocks this node stores, as far as it knows.
    blocks: StoredBlocks,
    warnings: WarningLimiter,
    leaving: Option<Leaving>,
    outputs: VecDeque<Output>,
}

impl JoinedMember {
    pub(crate) fn new(
        me: NodeId,
        id: SwarmId,
        partitions: PartitionCount,
        level: Level,
        config: &ProtocolConfig,
        seed: u64,
        now: Timestamp,
    ) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let identity = Me { node: me, addresses: config.addresses.clone(), weight: config.weight };
        let membership_rng = StdRng::seed_from_u64(rng.next_u64());
        let mut membership =
            Membership::new(identity, config.incarnation, MembershipConfig::default(), membership_rng, now);
        membership.set_level(level, now);
        let memory_limit = usize::try_from(config.memory_limit).unwrap_or(usize::MAX);
        let exports = Exports::new(rng.next_u64(), memory_limit / EXPORTS_SHARE);
        let driver_config = MultiRaftConfig {
            durable: config.durable,
            batch_snapshot_bytes: config.batch_snapshot_bytes,
            ..MultiRaftConfig::default()
        };
        let mut driver = MultiRaft::new(me, driver_config, rng, now);
        driver.join(partitions.get());
        driver.set_key_rule(id.key_rule());
        driver.set_memory_limit(memory_limit);
        driver.set_container_limit(usize::try_from(config.container_limit).unwrap_or(usize::MAX));
        driver.set_slice_config(config.slice_config);
        if config.ignores_time_off {
            driver.ignore_time_off();
        }
        let mut leaders = KnownLeaders::default();
        leaders.resize(partitions.get());
        let host = Host {
            machine: config.boot.as_ref().map(|boot| DomainName::of_machine(id, boot)),
            previous_machine: None,
            zone: config.zone.clone(),
            durable: config.durable,
            start: config.incarnation,
        };
        let replace_after = config.replace_after.unwrap_or(REPLACE_AFTER);
        Self {
            me,
            id,
            name: config.name.clone(),
            addresses: config.addresses.clone(),
            layout: PartitionLayout::new(id, partitions),
            replace_after,
            brake: MoveBrake::new(replace_after),
            metadata: KnownMetadata::new(me, level, host, config),
            members: KnownMembers::new(me, membership),
            placement: ReplicaPlacement::alone(me, partitions, config, now),
            hosts: KnownHosts::new(me, id),
            profiles: Profiles::new(me, config.incarnation, &config.labels),
            successors: Successors::new(config),
            durable: config.durable,
            disk: DiskState::default(),
            driver,
            peers: Peers::new(me),
            links: NeededLinks::new(me, id),
            news: PendingNews::default(),
            rng: StdRng::seed_from_u64(!seed),
            leaders,
            admission: WriteAdmission::default(),
            waits: WaitDeadlines::default(),
            exports,
            transactions: Transactions::default(),
            stops: Stops::new(me, id),
            start_phase: StartPhase::Joining,
            verifier: Verifier::new(me, id, now),
            undecided: None,
            blocks: StoredBlocks::NONE,
            warnings: WarningLimiter::default(),
            leaving: None,
            outputs: VecDeque::new(),
        }
    }

    /// Creates the swarm, with this node as its first member.
    pub(crate) fn create(&mut self, now: Timestamp) {
        self.driver.create_at(self.level(), self.base(), now);
        self.start_phase = StartPhase::Started;
    }

    pub(crate) fn start_phase(&self) -> StartPhase {
        self.start_phase
    }

    pub(crate) fn note_ready(&mut self) {
        // That a node has joined is saved with the members.
        if self.start_phase == StartPhase::Joining {
            self.placement.mark_stale();
        }
        self.start_phase = StartPhase::Started;
    }

    /// Resumes the swarm after a restart.
    pub(crate) fn resume(
        &mut self,
        members: Vec<RememberedMember>,
        growth: Growth,
        stored: Stored,
        now: Timestamp,
    ) {
        for member in &members {
            let node = member.node;
            let addresses = member.addresses.clone();
            self.outputs.push_back(Output::Keep { node, addresses });
        }
        self.brake.note_restart(now);
        self.members.resume(members);
        for node in self.members.past.nodes() {
            self.links.tell(node, &self.members, &mut self.outputs);
        }
        self.driver.restore(self.base(), stored, now);
        self.hear_growth(growth, now);
        let damaged: Vec<_> = self.driver.damaged().map(|id| self.layout.number_of(id)).collect();
        if !damaged.is_empty() {
            self.outputs.push_back(Output::Event(NodeEvent::Damaged { partitions: damaged }));
        }
        self.note_issued(self.issued());
        self.place(now);
        self.placement.settle(now);
        self.raise_to_floor(now);
    }

    /// Notes that all batches of writes up to this one are on the disk.
    pub(crate) fn persisted(&mut self, batch: u64, longest_sync: Option<Duration>, now: Timestamp) {
        if let Some(took) = longest_sync {
            self.peers.note_sync(took, self.level(), now);
        }
        self.driver.persisted(batch, now);
    }

    /// Notes that the large snapshot with this id is on the disk.
    pub(crate) fn saved(&mut self, id: u64, now: Timestamp) {
        self.driver.saved(id, now);
    }

    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn set_memory_limit(&mut self, bytes: u64) {
        self.driver.set_memory_limit(usize::try_from(bytes).unwrap_or(usize::MAX));
    }

    /// The memory use of the replicas.
    pub fn memory(&self) -> MemoryStatus {
        let MemoryUse { used, limit, full } = self.driver.memory();
        MemoryStatus { used: used as u64, limit: limit as u64, full }
    }

    /// Sets the wall clock's time.
    pub(crate) fn note_date(&mut self, unix_ms: u64, now: Timestamp) {
        self.members.unix_ms = unix_ms;
        self.driver.read_wall_clock(unix_ms, now);
    }

    /// The highest version or fencing token that this node knows from any partition.
    pub(crate) fn issued(&self) -> Version {
        self.driver.issued()
    }

    /// Notes a version or fencing token that another member knows a partition to have issued.
    pub(crate) fn note_issued(&mut self, highest: Version) {
        self.driver.note_issued(highest);
    }

    /// Requests a snapshot of a partition, which the store needs in order to truncate its log.
    pub(crate) fn persist_snapshot(&mut self, partition: PartitionId) {
        self.driver.persist_snapshot(partition);
    }

    pub(crate) fn link_up(&mut self, node: NodeId, now: Timestamp) {
        self.peers.link_up(node, now);
        self.members.gossip_mut().link_up(node);
        self.driver.link_up(node, now);
        self.tell_metadata(node);
        self.compare_hosts(node);
        self.links.send_unsent(node, &mut self.outputs);
        let leads: Vec<_> = self.leaders.my_leads(&self.driver).collect();
        if !leads.is_empty() {
            let message = Message::Leading { swarm: self.id, leads };
            self.outputs.push_back(Output::Send { to: node, message });
        }
        if self.stops.link_up(node, &mut self.outputs) {
            self.placement.mark_stale();
        }
        self.placement.reconcile_soon(now + STEP_INTERVAL);
    }

    pub(crate) fn link_down(&mut self, node: NodeId, now: Timestamp) {
        self.stops.link_down(node);
        if self.peers.is_stopping(node) {
            self.placement.reconcile_soon(now);
        }
        self.peers.link_down(node, now);
        self.links.watch(&self.members, &mut self.peers, &mut self.outputs);
        self.leaders.link_down(node);
        self.placement.link_down(node);
        self.members.gossip_mut().link_down(node, now);
        self.driver.link_down(node, now);
    }

    /// Whether a member has no lasting link with this node, but can be dialled for a request.
    pub(crate) fn is_spare(&self, node: NodeId) -> bool {
        self.links.is_spare(node, &self.members)
    }

    /// See [`Peers::exchanges_pings`].
    pub(crate) fn exchanges_pings(&self, node: NodeId) -> bool {
        self.peers.exchanges_pings(node)
    }

    /// Handles a message from a linked member. A message about another swarm is dropped.
    pub(crate) fn receive(&mut self, from: NodeId, message: Message, now: Timestamp) {
        match message {
            Message::Gossip { swarm, bytes } if swarm == self.id => self.gossip(from, &bytes, now),
            Message::Groups { swarm, messages } if swarm == self.id => {
                self.receive_groups(from, messages, now);
            }
            Message::Ping { swarm, ping } if swarm == self.id => self.peers.receive(from, ping, now),
            Message::Leading { swarm, leads } if swarm == self.id => self.leading(from, &leads),
            Message::Transactions { swarm, notices, forwarded } if swarm == self.id => {
                self.transaction_notices(notices, forwarded, now);
            }
            Message::Metadata { swarm, metadata } if swarm == self.id => {
                self.hear_metadata(from, metadata, now);
            }
            Message::Policy { swarm, policy } if swarm == self.id => self.hear_policy(&policy, now),
            Message::Profiles { swarm, profiles } if swarm == self.id => {
                self.hear_profiles(from, profiles, now);
            }
            Message::PortClosed { swarm, node } if swarm == self.id => {
                self.port_closed(from, node, now);
            }
            Message::Hosts { swarm, hosts } if swarm == self.id => self.hear_hosts(hosts, now),
            Message::Leaders { swarm, leaders } if swarm == self.id => self.hear_leaders(leaders),
            Message::Compare { swarm, checksums, reply } if swarm == self.id => {
                self.compare(from, checksums, reply);
            }
            Message::Spare { swarm } if swarm == self.id => {
                self.links.hear_offer(from, &self.members, &self.peers, &mut self.outputs);
            }
            Message::CallBack { swarm, caller, called } if swarm == self.id => {
                self.links.call_back(
                    from,
                    (caller, called),
                    &self.members,
                    &self.peers,
                    &mut self.outputs,
                    now,
                );
            }
            Message::Stopping { swarm } if swarm == self.id => {
                self.hear_stop(from);
                self.peers.note_stopping(from);
                self.placement.reconcile_soon(now + STEP_INTERVAL);
            }
            Message::Verify { swarm, partition, step } if swarm == self.id => {
                self.verifier.receive(from, partition, step, &mut self.driver);
            }
            Message::GoesOn { swarm } if swarm == self.id => self.stops.note_release(from, &self.peers),
            _ => {}
        }
    }

    fn gossip(&mut self, from: NodeId, bytes: &[u8], now: Timestamp) {
        if let Err(error) = self.members.gossip_mut().handle_message(from, bytes, now)
            && let Some(suppressed) = self.warnings.next(from, "gossip", now)
        {
            tracing::warn!(peer = %from, %error, suppressed, "gossip refused");
        }
    }

    /// See [`Membership::refused`].
    pub(crate) fn port_closed(&mut self, witness: NodeId, node: NodeId, now: Timestamp) -> bool {
        self.members.gossip_mut().refused(witness, node, now)
    }

    fn receive_groups(&mut self, from: NodeId, messages: Vec<GroupMessage>, now: Timestamp) {
        if !self.members.takes_data() {
            // A leader may know this node by the weight of an earlier start.
            return;
        }
        self.peers.note_load(&messages, now);
        self.driver.receive(from, messages, now);
        if let Some(reason) = self.driver.take_invalid()
            && let Some(suppressed) = self.warnings.next(from, "groups", now)
        {
            tracing::warn!(peer = %from, %reason, suppressed, "replication messages refused: no correct replica sends them");
        }
    }

    pub(crate) fn set_addresses(&mut self, addresses: Vec<String>, now: Timestamp) {
        self.addresses = addresses;
        self.members.gossip_mut().update_me(self.addresses.clone(), self.leaving.is_some(), now);
    }

    pub(crate) fn handle_deadline(&mut self, now: Timestamp) {
        self.members.gossip_mut().handle_deadline(now);
        self.driver.handle_deadline(now);
        if let Some(due) = self.driver.take_beat() {
            self.peers.beat(due, now);
        }
        while let Some(request_id) = self.waits.pop_due(now) {
            let answer =
                self.driver.end_wait(request_id).map(|answer| Response::Answer { answer, stale: false });
            self.respond(request_id, answer.unwrap_or(Response::Unchanged), now);
        }
        self.exports.expire(now);
        if self.verifier.is_round_due(now) {
            self.verify(now);
        }
        if self.placement.is_due(now) {
            self.raise_to_floor(now);
            self.place_again(now);
            self.forget_replaced(now);
            self.peers.set_groups(self.driver.replicas().filter_map(|id| self.driver.group(id)));
            self.admission.set_commit_time(self.peers.commit_time());
            self.reconcile(now);
            self.choose_links();
            self.links.watch(&self.members, &mut self.peers, &mut self.outputs);
        }
    }

    /// Drops outdated records and repeats messages. Call it with each round of hellos.
    pub(crate) fn tidy_up(&mut self, now: Timestamp) {
        self.note_issued(self.issued());
        self.metadata.forget_former(&self.members, &self.peers);
        if let Some(to) = self.hosts.tidy_up(&self.members, &self.peers, &mut self.profiles) {
            self.compare_hosts(to);
        }
        self.links.offer(&self.members, &self.peers, &mut self.outputs, now);
    }

    /// Drops all replicas, because the swarm has dissolved.
    pub(crate) fn dissolve(&mut self, outputs: &mut VecDeque<Output>, now: Timestamp) {
        self.driver.dissolve();
        self.links.forget_spare(&self.members, &mut self.outputs);
        self.drain_driver(now);
        outputs.append(&mut self.outputs);
    }

    pub(crate) fn next_deadline(&self) -> Timestamp {
        let driver = self.driver.next_deadline();
        let due =
            self.waits.next_due().min(self.exports.next_due()).min(self.verifier.next_due(&self.driver));
        let due =
            due.min(self.transactions.next_due()).min(self.news.next_due()).min(self.admission.next_due());
        let due = self.undecided.as_ref().and_then(|it| it.waits_until).map_or(due, |until| due.min(until));
        let due = due.min(self.placement.next_due(self.is_sparse()));
        self.members.gossip().next_deadline().min(driver).min(due)
    }

    /// Collects the outputs, and returns the progress of a leave.
    pub(crate) fn poll(&mut self, outputs: &mut VecDeque<Output>, now: Timestamp) -> LeaveProgress {
        self.drain_membership(now);
        self.stop_listening(now);
        // Pings go first, so that they share a packet with the heartbeats.
        self.drain_peers(now);
        self.drain_driver(now);
        while self.advance_transactions(now) {
            self.drain_driver(now);
        }
        self.verifier.poll(&mut self.driver, &mut self.outputs, now);
        self.finish_growth(now);
        self.leaders.announce(self.id, &self.driver, &self.peers, &mut self.outputs);
        self.tell_news(now);
        let progress = self.leaving.map_or(LeaveProgress::Member, |leaving| self.try_to_go(leaving, now));
        outputs.append(&mut self.outputs);
        debug_assert_eq!(self.check_invariants(), Ok(()));
        progress
    }

    fn check_invariants(&self) -> Checked {
        self.leaders.check_invariants(&self.peers)?;
        self.stops.check_invariants(&self.peers)?;
        self.metadata.check_invariants()?;
        self.links.check_invariants(&self.peers)?;
        self.hosts.check_invariants()?;
        self.layout.check_invariants(self.growth())?;
        self.exports.check_invariants()?;
        self.admission.check_invariants()?;
        self.placement.check_invariants()?;
        self.members.check_invariants()
    }

    /// The admission control for clients' writes to the partitions that this node leads.
    pub fn admission_mut(&mut self) -> &mut WriteAdmission {
        &mut self.admission
    }

    /// The id of the swarm that this node has joined.
    pub fn id(&self) -> SwarmId {
        self.id
    }

    pub(crate) fn load(&self, now: Timestamp) -> NodeLoad {
        NodeLoad {
            memory: self.driver.memory_parts(),
            slow_sync_ms: self.peers.slow_sync_ms(),
            ..self.admission.load(now)
        }
    }

    /// The Raft groups of this node, for the simulator's checks.
    #[cfg(any(test, feature = "testing"))]
    pub fn driver(&mut self) -> &mut MultiRaft {
        &mut self.driver
    }

    /// The members and weights that this node's ring was built from.
    #[cfg(any(test, feature = "testing"))]
    pub fn placed(&self) -> &[(NodeId, u32)] {
        self.placement.members()
    }

    /// See [`PartitionLayout::number_of`].
    #[cfg(any(test, feature = "testing"))]
    pub fn number_of(&self, id: PartitionId) -> PartitionId {
        self.layout.number_of(id)
    }

    /// The number of partitions, after the last doubling that all of them have completed.
    pub fn partitions(&self) -> u32 {
        self.layout.division().count().get()
    }

    /// The number of partitions that the swarm began with.
    pub fn base(&self) -> u32 {
        self.layout.division().base()
    }

    /// The swarm that this one was to dissolve into, if a partition on this node is sealed.
    pub(crate) fn sealed(&self) -> Option<SwarmId> {
        self.driver.replicas().find_map(|partition| self.driver.state(partition)?.sealed())
    }

    /// Whether all other members with data left without handing over data to this node: the swarm no longer exists.
    pub(crate) fn is_deserted(&self) -> bool {
        self.replicas_held() == 0
            && self.members.unknown().next().is_none()
            && self
                .members
                .all()
                .all(|it| it.node == self.me || it.state == MemberState::Left || it.weight == 0)
    }

    /// The number of datasets in this node's replica that has the most.
    pub(crate) fn most_datasets(&self) -> usize {
        self.driver.most_datasets()
    }

    /// Replicas on this node, including damaged ones: the rest of one may be the last copy.
    fn replicas_held(&self) -> usize {
        self.driver.replicas().count() + self.driver.damaged().count()
    }

    /// What would be lost with this node's data. A damaged replica counts as data, since its content is unknown. A
    /// client that discards the data knows what is lost.
    pub(crate) fn holds(&self) -> HeldData {
        if self.leaving.is_some_and(|leaving| leaving.last_copies == LastCopies::Discard) {
            HeldData::Nothing
        } else if self.driver.damaged().next().is_some() || self.driver.holding().is_some() {
            HeldData::Data
        } else if self.replicas_held() > 0 {
            HeldData::EmptyReplicas
        } else {
            HeldData::Nothing
        }
    }

    /// Whether a peer's claim that this swarm has dissolved can be true. A swarm dissolves only when every partition
    /// is sealed, and so holds nothing.
    pub(crate) fn may_have_dissolved(&mut self, peer: NodeId, into: SwarmId, now: Timestamp) -> bool {
        let Some(partition) = self.driver.holding() else { return into != self.id };
        if let Some(suppressed) = self.warnings.next(peer, "dissolved", now) {
            tracing::warn!(
                %peer, %partition, suppressed,
                "a peer says that this swarm has dissolved into {into}, but this node holds data of it. The node \
                 stays, and nothing is deleted. If you don't need that data, let the node leave and start it \
                 again.",
            );
        }
        false
    }

    fn drain_peers(&mut self, now: Timestamp) {
        for (to, ping) in self.peers.take_pings() {
            self.outputs.push_back(Output::Send { to, message: Message::Ping { swarm: self.id, ping } });
        }
        if self.peers.take_change() {
            self.placement.reconcile_soon(now + STEP_INTERVAL);
        }
    }

    /// The next output of the Raft groups. Their responses make room for waiting writes, which cause further outputs.
    fn next_of_driver(&mut self, now: Timestamp) -> Option<roundtable_replication::Output> {
        if let Some(output) = self.driver.poll_output() {
            return Some(output);
        }
        if self.admission.has_waiting() {
            self.peers.ping_replica_peers_soon();
            self.admission.set_commit_time(self.peers.commit_time());
        }
        let mut has_admitted = false;
        while let Some((request_id, request)) = self.admission.pop_admitted(now) {
            self.request(request_id, request, now);
            has_admitted = true;
        }
        while let Some(request_id) = self.admission.next_refused(now) {
            self.respond(request_id, Response::Refused(Refusal::Overloaded), now);
        }
        has_admitted.then(|| self.driver.poll_output())?
    }

    fn drain_driver(&mut self, now: Timestamp) {
        while let Some(output) = self.next_of_driver(now) {
            match output {
                roundtable_replication::Output::Frame { to, mut messages } => {
                    self.peers.note_load(&messages, now);
                    while !messages.is_empty() {
                        // Pieces that travel together are confirmed together, and the link is idle meanwhile.
                        let piece = messages.iter().position(GroupMessage::is_followed_by_piece);
                        let rest = messages.split_off(piece.map_or(messages.len(), |at| at + 1));
                        let message = Message::Groups { swarm: self.id, messages };
                        self.outputs.push_back(Output::Send { to, message });
                        messages = rest;
                    }
                }
                roundtable_replication::Output::Outcome { tag: request_id, result } => {
                    self.outcome(request_id, result, now);
                }
                roundtable_replication::Output::Transactions { partition } => {
                    self.transactions.changed(partition);
                }
                roundtable_replication::Output::Persist { batch, writes } => {
                    self.outputs.push_back(Output::Persist { batch, writes });
                }
                roundtable_replication::Output::Save(snapshot) => {
                    self.outputs.push_back(Output::Save(snapshot));
                }
                roundtable_replication::Output::Discard(id) => self.outputs.push_back(Output::Discard(id)),
                roundtable_replication::Output::LeaderChanged { partition, leader } => {
                    self.leader_changed(partition, leader, now);
                }
                roundtable_replication::Output::MemoryFull(full) => {
                    if full {
                        tracing::warn!("what fills the memory: {}", self.driver.memory_parts());
                    }
                    let event = if full { NodeEvent::MemoryFull } else { NodeEvent::MemoryNotFull };
                    self.outputs.push_back(Output::Event(event));
                }
                roundtable_replication::Output::TooLarge { partition, node, bytes } => {
                    let event = NodeEvent::TooLarge {
                        partition: self.layout.number_of(partition),
                        node,
                        bytes: bytes as u64,
                    };
                    self.outputs.push_back(Output::Event(event));
                }
                roundtable_replication::Output::Grows { depth } => {
                    self.hear_growth(Growth::towards(depth), now);
                }
                roundtable_replication::Output::Unreadable { partition, index } => {
                    tracing::error!(
                        %partition,
                        index,
                        "this replica needs a newer version of roundtable, because its log holds an entry that \
                         this version cannot read. It keeps its data and serves nothing. Upgrade this node."
                    );
                }
                roundtable_replication::Output::Superseded { partition, state } => {
                    let number = self.layout.number_of(partition);
                    self.outputs.push_back(Output::SetAside(Box::new(LocalCopy {
                        partition,
                        number,
                        state,
                    })));
                }
                roundtable_replication::Output::ReplicaCreated { partition }
                | roundtable_replication::Output::ReplicaRemoved { partition } => {
                    self.verifier.forget(partition);
                    self.placement.reconcile_soon(now + STEP_INTERVAL);
                }
            }
        }
    }

    /// The status of each Raft group in which this node has a replica.
    fn groups(&self) -> impl Iterator<Item = GroupStatus> {
        self.leaders.partition_ids().filter_map(|partition| self.driver.group(partition))
    }
}
