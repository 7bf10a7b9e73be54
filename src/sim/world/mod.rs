//! The simulated world: machines, the network between them, and one queue of events.
//!
//! It has one thread, one random number generator and its own clock, so the same seed gives the same world. Its
//! driver calls [`World::step`] and is told what concerns clients. The faults are methods (start, crash, pause,
//! block, ...). `library` runs the real client in it, over the links of `rpc`.

mod access;
pub(crate) mod clock;
pub(crate) mod disk;
pub(crate) mod library;
mod links;
pub(crate) mod machine;
pub(crate) mod network;
pub(crate) mod program;
pub(crate) mod rpc;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::checks::invariants::{Judge, Violation, within_level, within_memory, without_data};
use clock::MachineClock;
use disk::Disk;
use machine::{Forwarded, Machine, Spot};
use network::{Lane, Network, SILENCE_MS, Transmission};
use program::{Program, Upgrade};
use roundtable_client::health::HealthReport;
use roundtable_client::health::differences::Differences;
use roundtable_client::health::verdict::Health;
use roundtable_client::layout::Layout;
use roundtable_core::access::{AccessList, Secret};
use roundtable_core::codec::encoded_bytes;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::time::Timestamp;
use roundtable_protocol::disk_stalls::StallDetector;
use roundtable_protocol::{Creation, NodeEvent, Output, Protocol, ProtocolConfig};
use roundtable_replication::SliceConfig;
use roundtable_ring::{Host, PartitionCount, ReplicaCount, Ring, Span};
use roundtable_wire::{
    Member, Message, NodeResponse, NodeStatus, Refusal, Request, Response, StorageStatus, SwarmView,
};

/// How long a forwarded request may take, as in `node::runtime`; waits are bounded by their callers.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest wait that a simulated client requests.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// The most that clocks gain or lose, in millionths: fifty times as much as the worst quartz, and well below what the
/// leases allow for.
pub(crate) const MAX_GAIN_PPM: i64 = 50_000;

/// A line of a trace is cut off here: a large value would fill the memory.
const MAX_LINE_CHARS: usize = 8192;

/// What a wall clock shows at the start of a world, in milliseconds of Unix time: the start of 2026.
const WALL_CLOCK_BEGINS_MS: u64 = 1_767_225_600_000;

/// An event in the queue.
#[derive(Debug, Clone)]
pub(crate) enum Event {
    /// A link is gone, as `at` sees it.
    LinkDown { at: NodeId, peer: NodeId, epoch: u64 },
    /// `at` gives up the link if it still hears nothing.
    Silence { at: NodeId, peer: NodeId, epoch: u64 },
    /// The two nodes try to link.
    Connect { a: NodeId, b: NodeId },
    /// A node dials a spare member once, perhaps to forward a request with this request id.
    Dial { node: NodeId, life: u64, to: NodeId, forwards: Option<(u64, Request)> },
    /// Something may be due on a lane.
    Look { from: NodeId, to: NodeId, lane: Lane },
    /// A transmission arrives.
    Arrived { from: NodeId, to: NodeId, transmission: Transmission },
    /// A client's request arrives.
    Ask { node: NodeId, call: CallId, request: Request },
    /// A response arrives at a client; `None`: its connection broke.
    Answer { call: CallId, response: Option<Response> },
    /// The disk has written up to this batch.
    Persisted { node: NodeId, life: u64, batch: u64 },
    /// The disk has written a large snapshot.
    Saved { node: NodeId, life: u64, id: u64 },
    /// The disk has written the access list.
    AccessSaved { node: NodeId, life: u64 },
    /// A forwarded request has timed out.
    ForwardTimeout { node: NodeId, life: u64, request_id: u64 },
    /// Check whether a disk keeps up.
    LookAtDisk { node: NodeId, life: u64 },
    /// A machine's pause ends.
    Wake { node: NodeId },
    /// A machine starts again.
    Restart { node: NodeId },
    /// An alarm for the driver of the world.
    Alarm(Alarm),
}

/// Identifies a client's request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct CallId(pub(crate) u64);

/// The alarms that the driver of the world can set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Alarm {
    /// A client starts its next transaction.
    Transactor(usize),
    /// A client of the queue continues.
    Worker(usize),
    /// The tasks of the client library continue.
    Library,
    /// The next step of an upgrade.
    Upgrade,
    /// The operator lets the swarm grow.
    Grow,
    /// Members without data come or go.
    Visit,
    /// The next fault.
    Fault,
    /// A lasting fault ends.
    Over(u32),
}

/// The result of a step, as far as it concerns clients.
#[derive(Debug)]
pub(crate) enum StepOutcome {
    /// Nothing that concerns clients.
    Inside,
    /// A response to a request; `None`: its connection broke.
    Answer(CallId, Option<Response>),
    /// An alarm is due.
    Alarm(Alarm),
}

/// The caller that waits for a node's answer.
#[derive(Debug, Clone, Copy)]
enum Asker {
    Client(CallId),
    Node {
        node: NodeId,
        request_id: u64,
    },
    /// The node's own protocol, for an [`Output::Call`] with this id.
    Protocol(u64),
    /// An operator, who finds the response under this number.
    Operator(u64),
}

/// The configuration of all nodes in a world.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setting {
    pub(crate) partitions: u32,
    pub(crate) replace_after: Duration,
    /// The most that clocks gain or lose, in millionths.
    pub(crate) gain_ppm: i64,
    /// How long a new node needs for the link with each other one, least and most, in milliseconds.
    pub(crate) linking_ms: (u64, u64),
    /// Whether even small transactions wait for their slices, on some nodes.
    pub(crate) has_short_slices: bool,
}

/// A record of what happened, to read and to compare with other runs.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    digest: DefaultHasher,
    /// Whether every step goes into the digest and the lines.
    pub(crate) is_full: bool,
    /// Whether lines are kept.
    pub(crate) keeps_lines: bool,
    pub(crate) lines: Vec<String>,
}

impl Trace {
    fn note(&mut self, now: Timestamp, what: &dyn std::fmt::Debug) {
        if self.is_full {
            let line = format!("{now:?} {what:?}");
            line.hash(&mut self.digest);
            if self.keeps_lines {
                self.lines.push(line.chars().take(MAX_LINE_CHARS).collect());
            }
        }
    }

    /// The same for every run with the same seed.
    pub(crate) fn digest(&self) -> u64 {
        self.digest.finish()
    }
}

/// Gets the sender, the receiver and the message.
type Rewrite = Box<dyn Fn(NodeId, NodeId, Message) -> Option<Message> + Send + Sync>;

#[derive(Debug)]
pub(crate) struct World {
    pub(crate) rng: StdRng,
    pub(crate) now: Timestamp,
    pub(crate) setting: Setting,
    /// The partitions that clients know to be split.
    pub(crate) split: BTreeSet<Span>,
    /// The program of new machines.
    pub(crate) program: Program,
    /// The replicas of a new swarm.
    pub(crate) replicas: ReplicaCount,
    /// Whether new nodes run without `--replace-after`, and so replace a member in memory when its successor joins.
    pub(crate) expects_successors: bool,
    /// The programs before and after the upgrade, if the run has one.
    pub(crate) upgrade: Upgrade,
    /// New nodes are told the address of this one; `None`: they discover all others.
    pub(crate) joins: Option<NodeId>,
    /// The bytes of all messages between nodes, except those of Raft groups.
    pub(crate) gossip_bytes: u64,
    /// When each node last sent each other one a ping, or the answer to one.
    pinged: BTreeMap<(NodeId, NodeId), Timestamp>,
    /// New nodes start on one of this many physical machines.
    pub(crate) physical: u8,
    /// How often each of those has rebooted.
    pub(crate) reboots: BTreeMap<u8, u32>,
    /// For each swarm that counts as restored, the swarm whose backup that was.
    pub(crate) originals: BTreeMap<SwarmId, SwarmId>,
    /// Changes or drops each message. A test uses it to imitate another version.
    pub(crate) rewrite: Option<Hidden<Rewrite>>,
    /// The nodes whose status shows another version than this one.
    pub(crate) versions: BTreeMap<NodeId, &'static str>,
    /// The secret of new machines; `None`: their swarm is open.
    pub(crate) secret: Option<Secret>,
    /// The responses to an operator's requests.
    pub(crate) responses: BTreeMap<u64, Response>,
    /// The nodes that an operator has expelled from an open swarm.
    expelled: BTreeSet<NodeId>,
    queue: BTreeMap<(Timestamp, u64), Event>,
    sequence: u64,
    pub(crate) machines: BTreeMap<NodeId, Machine>,
    pub(crate) network: Network,
    asked: BTreeMap<(NodeId, u64), Asker>,
    next_request_id: u64,
    pub(crate) judge: Judge,
    pub(crate) violation: Option<Violation>,
    /// A leader that is currently cut off, and a key that it led.
    pub(crate) deposed: Option<(NodeId, &'static str)>,
    /// The machine whose wall clock is wrong, and by how many milliseconds.
    pub(crate) wrong_clock: Option<(NodeId, i64)>,
    pub(crate) trace: Trace,
    pub(crate) counts: BTreeMap<&'static str, u64>,
    pub(crate) events: BTreeMap<NodeId, Vec<NodeEvent>>,
}

impl World {
    pub(crate) fn new(seed: u64, setting: Setting) -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed),
            now: Timestamp::from_micros(1_000_000),
            setting,
            split: BTreeSet::new(),
            program: Program::CURRENT,
            replicas: ReplicaCount::Three,
            expects_successors: false,
            upgrade: Upgrade::NONE,
            joins: None,
            gossip_bytes: 0,
            pinged: BTreeMap::new(),
            physical: 1,
            reboots: BTreeMap::new(),
            originals: BTreeMap::new(),
            rewrite: None,
            versions: BTreeMap::new(),
            secret: None,
            responses: BTreeMap::new(),
            expelled: BTreeSet::new(),
            queue: BTreeMap::new(),
            sequence: 0,
            machines: BTreeMap::new(),
            network: Network::new(),
            asked: BTreeMap::new(),
            next_request_id: 0,
            judge: Judge::default(),
            violation: None,
            deposed: None,
            wrong_clock: None,
            trace: Trace::default(),
            counts: BTreeMap::new(),
            events: BTreeMap::new(),
        }
    }

    pub(crate) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub(crate) fn ms(&mut self, low: u64, high: u64) -> Duration {
        Duration::from_micros(self.rng.random_range(low * 1000..=high * 1000))
    }

    pub(crate) fn violate(&mut self, violation: Violation) {
        self.violation.get_or_insert(violation);
    }

    pub(crate) fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.span_of(key).id()
    }

    /// A key with this prefix that belongs to the partition.
    pub(crate) fn key_in(&self, partition: PartitionId, prefix: &str) -> Vec<u8> {
        let mut keys = (0..).map(|number: u64| format!("{prefix}{number}").into_bytes());
        keys.find(|key| self.partition_of(key) == partition).unwrap_or_default()
    }

    pub(crate) fn partition_count(&self) -> PartitionCount {
        PartitionCount::new(self.setting.partitions).expect("a world's number of partitions is possible")
    }

    // -- verbs --

    /// Starts a new machine with an empty node, which links to those it finds as fast as the setting allows.
    pub(crate) fn start(&mut self, durable: bool, joining: bool) -> NodeId {
        self.start_at(None, durable, joining)
    }

    /// Starts a new machine in a chosen spot.
    pub(crate) fn start_at(&mut self, spot: Option<Spot>, durable: bool, joining: bool) -> NodeId {
        let (node, machine) = self.new_machine(spot, durable);
        self.add(node, machine, joining)
    }

    /// A machine that has not started yet.
    pub(crate) fn new_machine(&mut self, spot: Option<Spot>, durable: bool) -> (NodeId, Machine) {
        let me = NodeId::from_public_key(self.rng.random());
        let spot = spot.unwrap_or(Spot { zone: None, machine: me.public_key()[0] % self.physical });
        let most = self.setting.gain_ppm;
        let clock = MachineClock::new(self.rng.random_range(0..1 << 36), self.rng.random_range(-most..=most));
        let access = self.secret.clone().map(|secret| Arc::new(AccessList::new(secret)));
        (
            me,
            Machine {
                spot,
                access,
                joins: self.joins,
                ..Machine::new(clock, durable.then(Disk::new), self.program)
            },
        )
    }

    /// Starts such a machine.
    pub(crate) fn add(&mut self, node: NodeId, machine: Machine, joining: bool) -> NodeId {
        self.machines.insert(node, machine);
        self.boot(node, joining);
        node
    }

    fn boot(&mut self, me: NodeId, joining: bool) {
        let seed: u64 = self.rng.random();
        let (now, partitions) = (self.now, self.partition_count());
        let Some(machine) = self.machines.get_mut(&me) else { return };
        let config = ProtocolConfig {
            name: "sim".to_owned(),
            node_name: None,
            labels: machine
                .spot
                .zone
                .and_then(|zone| format!("zone={zone}").parse().ok())
                .unwrap_or_default(),
            seeds: roundtable_protocol::Seeds::default(),
            partitions,
            replicas: self.replicas,
            weight: machine.size.weight,
            takes_data: machine.size.takes_data,
            memory_limit: machine.size.memory_limit,
            container_limit: u64::MAX,
            creation: if joining { Creation::Never } else { Creation::Free },
            discovery_window: Duration::from_secs(2),
            replace_after: (!self.expects_successors).then_some(self.setting.replace_after),
            ignores_time_off: false,
            slice_config: if self.setting.has_short_slices && seed.is_multiple_of(2) {
                SliceConfig { slice_us: 16, ..SliceConfig::default() }
            } else {
                SliceConfig::default()
            },
            addresses: vec![me.to_string()],
            ticket: String::new().into(),
            durable: machine.is_durable(),
            // Every other time, all of them count as large.
            batch_snapshot_bytes: if machine.life.is_multiple_of(2) { usize::MAX } else { 0 },
            incarnation: 1,
            binary: machine.program.binary,
            floor: machine.program.floor,
            founding_level: machine.program.binary.min(self.upgrade.first_level()),
            boot: Some(format!("{} {:?}", machine.spot.machine, self.reboots.get(&machine.spot.machine))),
            zone: machine.spot.zone.and_then(|zone| zone.to_string().try_into().ok()),
        };
        let resume = machine.disk.as_mut().and_then(Disk::open);
        if let Some(disk) = machine.disk.as_ref().filter(|_| resume.is_some()) {
            machine.access.clone_from(&disk.access);
        }
        // A node that was told to leave and crashed returns as a normal member.
        (machine.is_leaving, machine.is_stopping) = (false, false);
        machine.lowest = machine.program.floor;
        machine.life += 1;
        let protocol =
            machine.protocol.insert(Protocol::new(me, config, resume, seed, machine.clock.show(now)));
        match &machine.access {
            Some(list) => protocol.start_with_access(Arc::clone(list)),
            None => protocol.set_expelled(&self.expelled),
        }
        if machine.disk.is_some() {
            protocol.note_storage(StorageStatus::default());
        }
        for other in
            self.machines.keys().copied().filter(|other| self.either_dials(me, *other)).collect::<Vec<_>>()
        {
            self.link_soon(Event::Connect { a: me, b: other });
        }
        self.drain(me);
    }

    /// Stops a machine at once. The disk keeps only what was written. With `power`, peers and clients get no notice.
    pub(crate) fn crash(&mut self, node: NodeId, power: bool) {
        let Some(machine) = self.machines.get_mut(&node) else { return };
        if machine.protocol.take().is_none() {
            return;
        }
        machine.due = Timestamp::NEVER;
        machine.is_paused = false;
        machine.deferred.clear();
        machine.held.clear();
        (machine.stall_detector, machine.takes_in) = (StallDetector::default(), true);
        machine.forwarded.clear();
        machine.links.clear();
        machine.keeps.clear();
        if let Some(disk) = &mut machine.disk {
            // What a dying process has handed to the kernel is written; what it still held is not.
            disk.lose_unwritten(&mut self.rng);
        }
        let asked = std::mem::take(&mut self.asked).into_iter();
        let (of_it, others): (Vec<_>, Vec<_>) = asked.partition(|((at, _), _)| *at == node);
        self.asked = others.into_iter().collect();
        for (_, asker) in of_it {
            if let (Asker::Client(call), false) = (asker, power) {
                let soon = self.ms(1, 5);
                self.schedule(soon, Event::Answer { call, response: None });
            }
        }
        for peer in self.network.peers(node) {
            let Some(epoch) = self.network.disconnect(node, peer) else { continue };
            let unnoticed = power || self.network.is_blocked(node, peer);
            let after = if unnoticed { self.ms(SILENCE_MS.0, SILENCE_MS.1) } else { self.ms(0, 5) };
            self.schedule(after, Event::LinkDown { at: peer, peer: node, epoch });
        }
    }

    /// Lets the members that a node remembers survive its next crash.
    pub(crate) fn sync_members(&mut self, node: NodeId) {
        if let Some(Machine { disk: Some(disk), .. }) = self.machines.get_mut(&node) {
            disk.sync_members();
        }
    }

    /// Restarts a machine that is down, with what is on its disk.
    pub(crate) fn restart_in(&mut self, node: NodeId, after: Duration) {
        self.schedule(after, Event::Restart { node });
    }

    /// Pauses a machine, which keeps its links.
    pub(crate) fn pause(&mut self, node: NodeId, pause: Duration) {
        let Some(machine) = self.machines.get_mut(&node) else { return };
        if !machine.is_up() || machine.is_paused {
            return;
        }
        machine.is_paused = true;
        machine.due = Timestamp::NEVER;
        self.schedule(pause, Event::Wake { node });
        let is_long = pause >= Duration::from_millis(SILENCE_MS.0);
        for peer in self.network.peers(node).into_iter().filter(|_| is_long) {
            self.watch_silence(peer, node);
        }
    }

    /// Blocks everything from `from` to `to`.
    pub(crate) fn block(&mut self, from: NodeId, to: NodeId) {
        if from != to && self.network.block(from, to) {
            self.watch_silence(to, from);
        }
    }

    pub(crate) fn watch_silence(&mut self, at: NodeId, peer: NodeId) {
        if let Some(epoch) = self.network.link(at, peer) {
            let after = self.ms(SILENCE_MS.0, SILENCE_MS.1);
            self.schedule(after, Event::Silence { at, peer, epoch });
        }
    }

    /// Unblocks everything.
    pub(crate) fn heal(&mut self) {
        for (from, to, lane) in self.network.unblock_all(self.now, &mut self.rng) {
            self.schedule(Duration::ZERO, Event::Look { from, to, lane });
        }
    }

    /// Asks a node to leave, as `roundtable leave` does; it may refuse.
    pub(crate) fn leave(&mut self, node: NodeId) {
        let mut is_leaving = false;
        self.with(node, |protocol, now| is_leaving = protocol.ask_to_leave(false, now).is_ok());
        if let (true, Some(machine)) = (is_leaving, self.machines.get_mut(&node)) {
            machine.is_leaving = true;
        }
    }

    /// Expels the nodes that are gone for good, so that no group waits for them.
    pub(crate) fn expel_gone(&mut self) {
        self.expelled =
            self.machines.iter().filter(|(_, machine)| machine.is_gone).map(|(node, _)| *node).collect();
        for protocol in self.machines.values_mut().filter_map(|machine| machine.protocol.as_mut()) {
            protocol.set_expelled(&self.expelled);
        }
    }

    /// Calls a node's `Protocol`, then carries out its outputs.
    pub(crate) fn with(&mut self, node: NodeId, work: impl FnOnce(&mut Protocol, Timestamp)) {
        let (now, unix_ms) = (self.now, self.unix_ms(node));
        let Some(machine) = self.machines.get_mut(&node) else { return };
        let shown = machine.clock.show(now);
        if let Some(protocol) = &mut machine.protocol {
            protocol.note_date(unix_ms, shown);
            work(protocol, shown);
            self.drain(node);
            self.look_at_disk(node);
        }
    }

    // -- queries --

    /// What a machine's wall clock shows, in milliseconds of Unix time.
    fn unix_ms(&self, node: NodeId) -> u64 {
        let wrong_ms = self.wrong_clock.filter(|(wrong, _)| *wrong == node).map_or(0, |(_, ms)| ms);
        (WALL_CLOCK_BEGINS_MS + self.now.as_millis()).saturating_add_signed(wrong_ms)
    }

    pub(crate) fn protocol(&self, node: NodeId) -> Option<&Protocol> {
        self.machines.get(&node)?.protocol.as_ref()
    }

    /// The machines that are up, except visitors.
    pub(crate) fn up(&self) -> Vec<NodeId> {
        self.machines
            .iter()
            .filter(|(_, machine)| machine.is_up() && !machine.is_visitor)
            .map(|(node, _)| *node)
            .collect()
    }

    pub(crate) fn swarms(&self) -> BTreeSet<Option<SwarmId>> {
        self.machines.values().filter_map(|machine| Some(machine.protocol.as_ref()?.swarm_id())).collect()
    }

    pub(crate) fn swarm_of(&self, node: NodeId) -> SwarmId {
        self.protocol(node).and_then(Protocol::swarm_id).unwrap_or(SwarmId(0))
    }

    /// The ring of the nodes that are up, by where they really run.
    pub(crate) fn ring(&self) -> Ring {
        let name = |number: u8| number.to_string().try_into().ok();
        let host = |Spot { zone, machine }| Host {
            machine: name(machine),
            zone: zone.and_then(name),
            ..Host::default()
        };
        let up = self.up();
        let spreading = up
            .iter()
            .filter(|node| self.protocol(**node).is_some_and(|protocol| protocol.level().spreads_replicas()));
        let hosts = spreading.map(|node| (*node, host(self.machines[node].spot))).collect();
        Ring::spread(
            up.iter().filter_map(|node| Some(self.protocol(*node)?.level())).min().unwrap_or(Level::ONE),
            up.iter().map(|node| (*node, self.machines[node].size.weight)),
            &hosts,
            self.division().count(),
            self.policy().replicas().get(),
        )
    }

    /// What a client beside this node learns of the swarm: the node's view, and the statuses of all nodes that answer.
    pub(crate) fn reports(&self, node: NodeId) -> Option<(SwarmView, Vec<NodeStatus>)> {
        let ask = |node: &NodeId| {
            let machine = self.machines.get(node).filter(|machine| !machine.is_paused)?;
            Some((machine.protocol.as_ref()?, machine.clock.show(self.now)))
        };
        let (protocol, now) = ask(&node)?;
        let statuses = self.machines.keys().filter_map(ask).map(|(protocol, now)| protocol.status(now));
        Some((protocol.view(now).ok()?, statuses.collect()))
    }

    /// What `members` says beside this node.
    pub(crate) fn health(&self, node: NodeId) -> Option<Health> {
        let ((view, statuses), protocol) = (self.reports(node)?, self.protocol(node)?);
        let layout = Layout::of(protocol.describe().ok()?, protocol.policy().ok()?.replicas());
        Some(HealthReport::of(view, statuses, layout, Differences::of([protocol.verification()])).health())
    }

    /// Describes every replica of every group, one per line.
    pub(crate) fn groups(&mut self) -> String {
        let (mut lines, partitions) = (Vec::new(), self.ids());
        for (node, machine) in &mut self.machines {
            let leaving = if machine.is_leaving { ", leaving" } else { "" };
            let Some(swarm) = machine.protocol.as_mut().and_then(Protocol::serving) else { continue };
            for partition in partitions.iter().copied() {
                let Some(group) = swarm.driver().group(partition) else { continue };
                lines.push(format!(
                    "{partition:?} {node:?}{leaving}: {:?} {:?} in term {}, follows {:?}, applied {} of {:?}, voters {:?}, \
                     learners {:?}{}{}",
                    group.replica,
                    group.role,
                    group.term,
                    group.leader,
                    group.applied,
                    group.last,
                    group.voters,
                    group.learners,
                    if group.changing { ", changing" } else { "" },
                    if group.damaged { ", damaged" } else { "" },
                ));
            }
        }
        lines.sort();
        lines.join("\n")
    }

    // -- clients --

    /// Whether a client beside `anchor` reaches a node; `None`: the client reaches all nodes.
    pub(crate) fn reaches(&self, anchor: Option<NodeId>, node: NodeId) -> bool {
        anchor.is_none_or(|anchor| {
            anchor == node
                || !(self.network.is_blocked(anchor, node) || self.network.is_blocked(node, anchor))
        })
    }

    pub(crate) fn ask(&mut self, node: NodeId, call: CallId, request: Request) {
        let after = self.trip();
        self.schedule(after, Event::Ask { node, call, request });
    }

    fn trip(&mut self) -> Duration {
        let (low, high) = self.network.conditions.latency_us;
        let late = if self.rng.random_bool(self.network.conditions.straggling) { 300 } else { 1 };
        Duration::from_micros(self.rng.random_range(low..=high) * late)
    }

    pub(crate) fn alarm(&mut self, after: Duration, alarm: Alarm) {
        self.schedule(after, Event::Alarm(alarm));
    }

    // -- events --

    pub(crate) fn schedule(&mut self, after: Duration, event: Event) {
        self.sequence += 1;
        self.queue.insert((self.now + after, self.sequence), event);
    }

    /// Runs the next event, unless it is after `until` or a property has been violated.
    pub(crate) fn step(&mut self, until: Timestamp) -> Option<StepOutcome> {
        if self.violation.is_some() {
            return None;
        }
        let timer = self.machines.iter().map(|(node, machine)| (machine.due, *node)).min();
        let event = self.queue.first_key_value().map(|(at, _)| *at);
        match (timer, event) {
            (Some((due, node)), event) if due <= until && event.is_none_or(|(at, _)| due < at) => {
                self.now = self.now.max(due);
                self.trace.note(self.now, &("due", node));
                self.with(node, Protocol::handle_deadline);
                Some(StepOutcome::Inside)
            }
            (_, Some(at)) if at.0 <= until => {
                let (_, event) = self.queue.pop_first()?;
                self.now = self.now.max(at.0);
                self.trace.note(self.now, &event);
                Some(self.run_event(event))
            }
            _ => {
                self.now = self.now.max(until);
                None
            }
        }
    }

    fn run_event(&mut self, event: Event) -> StepOutcome {
        match event {
            Event::Alarm(alarm) => return StepOutcome::Alarm(alarm),
            Event::Answer { call, response } => return StepOutcome::Answer(call, response),
            Event::Look { from, to, lane } => self.look(from, to, lane),
            Event::Silence { at, peer, epoch } => self.silence(at, peer, epoch),
            Event::Connect { a, b } => self.connect(a, b),
            Event::Wake { node } => self.wake(node),
            Event::Restart { node } => {
                if self.machines.get(&node).is_some_and(|machine| !machine.is_up() && !machine.is_gone) {
                    self.count("restarts");
                    self.boot(node, true);
                }
            }
            Event::LinkDown { at, .. } => self.receive(at, event),
            Event::Arrived { to, .. } => self.receive(to, event),
            Event::Ask { node, .. }
            | Event::Persisted { node, .. }
            | Event::Saved { node, .. }
            | Event::AccessSaved { node, .. }
            | Event::LookAtDisk { node, .. }
            | Event::Dial { node, .. }
            | Event::ForwardTimeout { node, .. } => self.receive(node, event),
        }
        StepOutcome::Inside
    }

    /// Handles an event of a node: now, when the node wakes, or when its disk accepts more.
    pub(crate) fn receive(&mut self, node: NodeId, event: Event) {
        let now = self.now;
        match self.machines.get_mut(&node) {
            Some(machine) if machine.is_paused => machine.deferred.push_back(event),
            Some(machine) if machine.holds(&event) => machine.held.push_back((now, event)),
            _ => self.handle(event),
        }
    }

    /// Ends a pause early.
    pub(crate) fn wake_now(&mut self, node: NodeId) {
        self.schedule(Duration::ZERO, Event::Wake { node });
    }

    fn wake(&mut self, node: NodeId) {
        let Some(machine) = self.machines.get_mut(&node).filter(|machine| machine.is_paused) else { return };
        machine.is_paused = false;
        // A paused node does not wait for its disk.
        machine.held.iter_mut().for_each(|(since, _)| *since = self.now);
        machine.note_due(self.now);
        // The node handles either its timers or the deferred events first, at random.
        if self.rng.random() {
            self.with(node, Protocol::handle_deadline);
        }
        while let Some(event) = self.machines.get_mut(&node).and_then(|machine| machine.deferred.pop_front())
        {
            self.receive(node, event);
        }
    }

    pub(crate) fn handle(&mut self, event: Event) {
        match event {
            Event::LinkDown { at, peer, epoch } => self.link_down(at, peer, epoch),
            Event::Arrived { from, to, transmission } => self.deliver(from, to, transmission),
            Event::Ask { node, call, request } => {
                if self.protocol(node).is_none() {
                    let soon = self.ms(1, 2);
                    return self.schedule(soon, Event::Answer { call, response: None });
                }
                self.request(node, Asker::Client(call), request);
            }
            Event::Persisted { node, life, batch } if self.lives(node, life) => self.persisted(node, batch),
            Event::Saved { node, life, id } if self.lives(node, life) => self.saved(node, id),
            Event::AccessSaved { node, life } if self.lives(node, life) => self.access_saved(node),
            Event::LookAtDisk { node, life } if self.lives(node, life) => self.let_in(node),
            Event::Dial { node, life, to, forwards } if self.lives(node, life) => {
                self.dial_once(node, to);
                if let Some((request_id, request)) = forwards {
                    self.forward_if_linked(node, request_id, to, request);
                }
            }
            Event::ForwardTimeout { node, life, request_id } if self.lives(node, life) => {
                self.forward_lost(node, request_id);
            }
            _ => {}
        }
    }

    /// Whether a machine is still in this life, and up.
    fn lives(&self, node: NodeId, life: u64) -> bool {
        self.machines.get(&node).is_some_and(|machine| machine.life == life && machine.is_up())
    }

    fn deliver(&mut self, from: NodeId, to: NodeId, transmission: Transmission) {
        match transmission {
            Transmission::Message(message) => {
                let known = self.machines[&to].program.binary.max(Level::FLOOR);
                match within_level::check(to, "a message", message.level(), known) {
                    Ok(()) => self.with(to, |protocol, now| protocol.message(from, message, now)),
                    Err(violation) => self.violate(violation),
                }
            }
            Transmission::Request { request_id, request } => {
                self.request(to, Asker::Node { node: from, request_id }, request);
            }
            Transmission::Response { request_id, response } => {
                let Some(machine) = self.machines.get_mut(&to) else { return };
                if machine.forwarded.remove(&request_id).is_some() {
                    self.respond(to, request_id, response);
                }
            }
        }
    }

    /// Keeps the caller until there is a response, and returns the id for its request.
    fn add_asker(&mut self, node: NodeId, asker: Asker) -> u64 {
        let request_id = self.next_request_id;
        self.next_request_id += 1;
        self.asked.insert((node, request_id), asker);
        request_id
    }

    fn request(&mut self, node: NodeId, asker: Asker, request: Request) {
        let request_id = self.add_asker(node, asker);
        if let Request::Access(request) = request {
            let caller = if let Asker::Node { node, .. } = asker { node } else { access::CLIENT };
            let random = self.rng.random();
            return self.with(node, |it, now| it.access_request(request_id, caller, *request, random, now));
        }
        self.with(node, |protocol, now| protocol.request(request_id, Box::new(request), now));
    }

    /// A forwarded request will get no response.
    pub(crate) fn forward_lost(&mut self, node: NodeId, request_id: u64) {
        let Some(machine) = self.machines.get_mut(&node) else { return };
        if let Some(sent) = machine.forwarded.remove(&request_id) {
            let refused = Response::Refused(Refusal::NotLeader { leader: None });
            self.respond(node, request_id, if sent.is_write { Response::Unknown } else { refused });
        }
    }

    fn respond(&mut self, node: NodeId, request_id: u64, mut response: Response) {
        if let Response::Node(NodeResponse::Status(status)) = &mut response
            && let Some(version) = self.versions.get(&status.node)
        {
            (*version).clone_into(&mut status.version);
        }
        match self.asked.remove(&(node, request_id)) {
            Some(Asker::Client(call)) => {
                let after = self.trip();
                self.schedule(after, Event::Answer { call, response: Some(response) });
            }
            Some(Asker::Node { node: first, request_id }) => {
                self.send(node, first, Transmission::Response { request_id, response });
            }
            Some(Asker::Protocol(call_id)) => {
                self.with(node, |protocol, now| protocol.call_ended(call_id, Some(response), now));
            }
            Some(Asker::Operator(number)) => drop(self.responses.insert(number, response)),
            None => {}
        }
    }

    fn send(&mut self, from: NodeId, to: NodeId, transmission: Transmission) {
        if let Some((lane, due)) = self.network.send(from, to, transmission, self.now, &mut self.rng) {
            self.schedule(due.since(self.now), Event::Look { from, to, lane });
        }
        if self.network.is_stalled(from, to, self.now + Duration::from_millis(SILENCE_MS.1)) {
            self.watch_silence(to, from);
        }
    }

    fn forward(&mut self, node: NodeId, request_id: u64, to: NodeId, request: Request) {
        let Some(machine) = self.machines.get(&node) else { return };
        if machine.keeps.get(&to) == Some(&false) && !machine.links.contains_key(&to) {
            let life = machine.life;
            return self.link_soon(Event::Dial { node, life, to, forwards: Some((request_id, request)) });
        }
        self.forward_if_linked(node, request_id, to, request);
    }

    fn forward_if_linked(&mut self, node: NodeId, request_id: u64, to: NodeId, request: Request) {
        let Some(machine) = self.machines.get_mut(&node) else { return };
        let link =
            machine.links.get(&to).copied().filter(|epoch| self.network.link(node, to) == Some(*epoch));
        let life = machine.life;
        let is_write = matches!(request, Request::Write { .. });
        let Some(epoch) = link else {
            let refused = Response::Refused(Refusal::NotLeader { leader: None });
            return self.respond(node, request_id, refused);
        };
        machine.used.insert(to, self.now);
        machine.forwarded.insert(request_id, Forwarded { to, epoch, is_write });
        let wait = if matches!(request, Request::Wait { .. }) { MAX_WAIT } else { Duration::ZERO };
        self.send(node, to, Transmission::Request { request_id, request });
        self.schedule(FORWARD_TIMEOUT + wait, Event::ForwardTimeout { node, life, request_id });
    }

    /// Carries out the outputs of a node's `Protocol`, then checks the node.
    pub(crate) fn drain(&mut self, node: NodeId) {
        let now = self.now;
        loop {
            let Some(machine) = self.machines.get_mut(&node) else { return };
            let shown = machine.clock.show(now);
            let Some(output) = machine.protocol.as_mut().and_then(|protocol| protocol.poll_output(shown))
            else {
                break;
            };
            self.trace.note(now, &(node, &output));
            match output {
                Output::Send { to, message } => self.send_message(node, to, message),
                Output::Respond { request_id, response } => self.respond(node, request_id, response),
                Output::Forward { request_id, to, request } => self.forward(node, request_id, to, *request),
                Output::Event(event) => {
                    machine.is_leaving &= !matches!(event, NodeEvent::NotLeft { .. });
                    self.events.entry(node).or_default().push(event);
                }
                Output::Left => {
                    self.left(node);
                    return;
                }
                Output::Seal { from, into, .. } => {
                    // Every attempt fails here: real nodes test how swarms dissolve.
                    self.with(node, |protocol, now| protocol.attempt_ended(from, into, false, now));
                    return;
                }
                Output::Require(level) => self.require(node, level),
                Output::SaveLevel(level) => self.save_level(node, level),
                Output::AskForDisk { node: member } => {
                    let is_durable = self.machines[&member].is_durable();
                    let asking =
                        self.machines.get_mut(&node).and_then(|machine| machine.protocol.as_mut()?.serving());
                    if let Some(swarm) = asking {
                        swarm.note_disk_of(member, is_durable);
                    }
                }
                Output::AskForOrigin { theirs, ours, .. } => {
                    let is_copy = self.originals.get(&theirs) == Some(&ours);
                    self.with(node, |protocol, now| protocol.note_origin(theirs, is_copy, None, now));
                }
                Output::Call { call_id, to, request, .. } => {
                    let request_id = self.add_asker(node, Asker::Protocol(call_id));
                    self.forward_if_linked(node, request_id, to, *request);
                }
                Output::ApplyAccess(update) => self.apply_access(node, update),
                // Clients have no links here, nodes have no tickets, and none has a twin.
                Output::CloseIfShutOut { .. } | Output::AskForDescent { .. } | Output::SaveTwin(_) => {}
                Output::Keep { node: peer, .. } => self.keep_link(node, peer, Some(true)),
                Output::Spare { node: peer, .. } => self.keep_link(node, peer, Some(false)),
                Output::Forget { node: peer } => self.keep_link(node, peer, None),
                Output::Watch { node: peer, is_watched } => drop(machine.watches.insert(peer, is_watched)),
                Output::Dial { node: to } => self.dial(node, to),
                Output::SendIfUnused { to, message } => {
                    if self.is_unused(node, to) {
                        self.send_message(node, to, message);
                    }
                }
                Output::CloseIfUnused { node: peer } => self.close_if_unused(node, peer),
                Output::SetAside(_) => self.count("copies set aside"),
                Output::Begin { .. }
                | Output::Abandon { .. }
                | Output::Remember { .. }
                | Output::Grown(_)
                | Output::SavePolicy(_)
                | Output::SaveLineage { .. }
                | Output::Save(_)
                | Output::Discard(_)
                | Output::Persist { .. } => self.keep(node, output),
            }
        }
        let Some(machine) = self.machines.get_mut(&node) else { return };
        machine.note_due(now);
        let Some(protocol) = &mut machine.protocol else { return };
        let looked = self.judge.look(node, protocol, now);
        let looked = looked.and_then(|()| within_memory::check(node, protocol, machine.size.memory_limit));
        if let Err(violation) = looked.and_then(|()| without_data::check(node, &mut self.machines)) {
            self.violate(violation);
        }
    }

    fn send_message(&mut self, from: NodeId, to: NodeId, message: Message) {
        let message = match &self.rewrite {
            Some(Hidden(rewrite)) => rewrite(from, to, message),
            None => Some(message),
        };
        let Some(message) = message else { return };
        match message {
            Message::Ping { .. } => drop(self.pinged.insert((from, to), self.now)),
            Message::Hello(_) if self.pinged.get(&(from, to)) == Some(&self.now) => {
                self.count("hellos with a ping");
            }
            Message::Hello(_) => self.count("hellos alone"),
            _ => {}
        }
        if !matches!(message, Message::Groups { .. }) {
            self.gossip_bytes += encoded_bytes(&message) as u64;
        }
        if self.network.slow.contains_key(&to) {
            return message
                .into_flows()
                .for_each(|(_, part)| self.send(from, to, Transmission::Message(part)));
        }
        self.send(from, to, Transmission::Message(message));
    }

    /// The node has handed everything over, and its process ends.
    fn left(&mut self, node: NodeId) {
        self.count("leaves done");
        // Its last messages are delivered first.
        for peer in self.network.peers(node) {
            while let Ok(transmission) = self.network.receive(node, peer, Lane::Messages, Timestamp::NEVER) {
                self.receive(peer, Event::Arrived { from: node, to: peer, transmission });
            }
        }
        self.close_disk(node);
        self.crash(node, false);
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.is_gone = true;
        }
    }
}
