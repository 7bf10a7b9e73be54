//! A deterministic simulator for drivers: latency, loss, duplication, reordering, network partitions, pauses, crashes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::history::{Before, History, Write};
use super::transcript::Recorder;
use crate::{
    GroupStatus, LargeSnapshot, MultiRaft, MultiRaftConfig, Outcome, Output, Role, Stored, StoredSnapshot,
    Write as DiskWrite,
};
use roundtable_core::id::{NodeId, PartitionId, Version};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{Operation, Query, QueryResult, Reply, Watch};
use roundtable_wire::raft::GroupMessage;

pub(super) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(super) fn node_id(number: u8) -> NodeId {
    NodeId::from_public_key([number; 32])
}

pub(super) enum Event {
    Deliver(NodeId, Vec<GroupMessage>),
    Link(NodeId, bool),
    /// The disk has written all batches up to this one, in this incarnation of the node.
    Stored(u32, u64),
    /// The disk has written this large snapshot, in this incarnation.
    Saved(u32, u64),
}

/// The disk of a node, which survives its crashes.
#[derive(Default)]
pub(super) struct Disk {
    pub(super) stored: Stored,
    /// Batches that are not written yet, with their numbers.
    in_flight: VecDeque<(u64, Vec<DiskWrite>)>,
    /// Large snapshots that are not written yet, and those that are but that no batch refers to.
    saving: BTreeMap<u64, StoredSnapshot>,
    saved: BTreeMap<u64, StoredSnapshot>,
    done_at: Timestamp,
    incarnation: u32,
    /// The disk writes nothing.
    is_stalled: bool,
}

pub(super) struct Node {
    pub(super) driver: MultiRaft,
    pub(super) paused_until: Timestamp,
}

#[derive(Clone)]
pub(super) struct Faults {
    pub(super) loss: f64,
    pub(super) duplication: f64,
    pub(super) latency_us: (u64, u64),
    pub(super) straggler: f64,
}

impl Faults {
    pub(super) fn none() -> Self {
        Self { loss: 0.0, duplication: 0.0, latency_us: (200, 1_000), straggler: 0.0 }
    }
}

/// A client's call that is not answered yet.
pub(super) enum Call {
    Put {
        partition: PartitionId,
        key: Vec<u8>,
        value: Vec<u8>,
        floor: u64,
    },
    /// One attempt of a write under a session, by the write's number in the history.
    Write(usize),
    Get {
        partition: PartitionId,
        key: Vec<u8>,
        before: Before,
    },
    Wait {
        partition: PartitionId,
        key: Vec<u8>,
        seen: Option<Version>,
        before: Before,
    },
}

pub(super) struct Sim {
    pub(super) seed: u64,
    pub(super) now: Timestamp,
    pub(super) rng: StdRng,
    pub(super) config: MultiRaftConfig,
    pub(super) partitions: u32,
    pub(super) nodes: BTreeMap<NodeId, Node>,
    pub(super) crashed: BTreeSet<NodeId>,
    /// Of durable nodes.
    pub(super) disks: BTreeMap<NodeId, Disk>,
    pub(super) disk_latency_us: (u64, u64),
    queue: BTreeMap<(Timestamp, u64), (NodeId, Event)>,
    sequence: u64,
    pub(super) faults: Faults,
    /// Directed: frames from the first to the second are lost.
    pub(super) blocked: BTreeSet<(NodeId, NodeId)>,
    pub(super) trace: DefaultHasher,
    pub(super) tracing: bool,
    leaders: BTreeMap<(PartitionId, u64), NodeId>,
    /// Applied entries by partition, generation (each recovery starts one, with a term that leaps) and index.
    log: BTreeMap<(PartitionId, u64, u64), Vec<u8>>,
    last_request: u64,
    pub(super) calls: BTreeMap<u64, Call>,
    /// The node of each call.
    called: BTreeMap<u64, NodeId>,
    /// Frames sent, by sender and receiver.
    pub(super) frames: BTreeMap<(NodeId, NodeId), Vec<Vec<GroupMessage>>>,
    pub(super) keep_frames: bool,
    /// Frames with such a message are lost.
    pub(super) lose: Option<fn(&GroupMessage) -> bool>,
    /// Off in tests with malicious members, which can break any vote guard.
    pub(super) checks: bool,
    pub(super) outcomes: BTreeMap<u64, Outcome>,
    pub(super) history: History,
    pub(super) counts: BTreeMap<&'static str, u64>,
    /// Writes a transcript of what the nodes do.
    pub(super) recorder: Option<Recorder>,
}

impl Disk {
    fn write(&mut self, writes: Vec<DiskWrite>) {
        for write in writes {
            self.stored.apply_soundly(write);
        }
    }

    fn written(&mut self, batch: u64) {
        while self.in_flight.front().is_some_and(|(first, _)| *first <= batch) {
            let (_, writes) = self.in_flight.pop_front().unwrap();
            self.write(writes);
        }
    }
}

impl Sim {
    pub(super) fn new(seed: u64, partitions: u32, config: MultiRaftConfig) -> Self {
        Self {
            seed,
            now: Timestamp::from_micros(1_000_000),
            rng: StdRng::seed_from_u64(seed),
            config,
            partitions,
            nodes: BTreeMap::new(),
            crashed: BTreeSet::new(),
            disks: BTreeMap::new(),
            disk_latency_us: (100, 2_000),
            queue: BTreeMap::new(),
            sequence: 0,
            faults: Faults::none(),
            blocked: BTreeSet::new(),
            trace: DefaultHasher::new(),
            tracing: false,
            leaders: BTreeMap::new(),
            log: BTreeMap::new(),
            last_request: 1,
            calls: BTreeMap::new(),
            called: BTreeMap::new(),
            frames: BTreeMap::new(),
            keep_frames: false,
            lose: None,
            checks: true,
            outcomes: BTreeMap::new(),
            history: History::default(),
            counts: BTreeMap::new(),
            recorder: None,
        }
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// Starts a new node; the first one creates all groups. All nodes are linked.
    pub(super) fn start(&mut self, number: u8) -> NodeId {
        let id = node_id(number);
        let rng = StdRng::seed_from_u64(self.seed ^ (u64::from(number) << 32));
        let mut driver = MultiRaft::new(id, self.config.clone(), rng, self.now);
        driver.observe();
        self.disks.insert(id, Disk::default());
        if self.nodes.is_empty() && self.crashed.is_empty() {
            driver.create(self.partitions, self.now);
        } else {
            driver.join(self.partitions);
        }
        for (peer, node) in &mut self.nodes {
            driver.link_up(*peer, self.now);
            node.driver.link_up(id, self.now);
        }
        self.enter(id, driver);
        id
    }

    /// Stalls the node's disk: it writes nothing for now.
    pub(super) fn stall(&mut self, id: NodeId) {
        self.disks.get_mut(&id).unwrap().is_stalled = true;
    }

    /// Fills the node's disk completely: it does not even write earlier batches.
    pub(super) fn fill(&mut self, id: NodeId) {
        self.stall(id);
        self.driver(id).set_full(true);
        self.settle(id);
    }

    /// Frees space on the node's disk, which then writes the waiting batches.
    pub(super) fn free_disk(&mut self, id: NodeId) {
        self.driver(id).set_full(false);
        self.unstall(id);
    }

    /// The disk writes again, starting with the waiting batches.
    pub(super) fn unstall(&mut self, id: NodeId) {
        let now = self.now;
        let disk = self.disks.get_mut(&id).unwrap();
        disk.is_stalled = false;
        disk.done_at = now;
        let incarnation = disk.incarnation;
        let last = disk.in_flight.back().map(|(batch, _)| *batch);
        let saving: Vec<u64> = disk.saving.keys().copied().collect();
        for number in saving {
            self.schedule(ms(1), id, Event::Saved(incarnation, number));
        }
        if let Some(batch) = last {
            self.schedule(ms(1), id, Event::Stored(incarnation, batch));
        }
        self.settle(id);
    }

    /// Restarts a durable node that crashed, with the data on its disk.
    pub(super) fn restart(&mut self, id: NodeId) {
        self.boot(id);
        let damaged = self.driver(id).damaged().count();
        assert_eq!(damaged, 0, "nothing was lost: {:?}", self.disks[&id].stored);
    }

    /// Restarts a node whose disk has lost data.
    pub(super) fn restart_damaged(&mut self, id: NodeId, damage: impl FnOnce(&mut Stored)) {
        damage(&mut self.disks.get_mut(&id).unwrap().stored);
        self.boot(id);
        assert_ne!(self.driver(id).damaged().count(), 0, "nothing was lost");
    }

    fn boot(&mut self, id: NodeId) {
        assert!(self.crashed.remove(&id), "it runs");
        let disk = self.disks.get_mut(&id).unwrap();
        disk.incarnation += 1;
        let stored = disk.stored.clone();
        let seed = self.rng.random();
        let mut driver = MultiRaft::new(id, self.config.clone(), StdRng::seed_from_u64(seed), self.now);
        driver.observe();
        driver.restore(self.partitions, stored, self.now);
        for peer in self.ids() {
            driver.link_up(peer, self.now);
            // After the report of the crash, in case the peer is paused.
            self.schedule(ms(6), peer, Event::Link(id, true));
        }
        self.enter(id, driver);
        self.count("restarts");
    }

    fn enter(&mut self, id: NodeId, driver: MultiRaft) {
        let node = Node { driver, paused_until: Timestamp::ZERO };
        self.nodes.insert(id, node);
        for peer in self.ids() {
            self.settle(peer);
        }
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    pub(super) fn driver(&mut self, id: NodeId) -> &mut MultiRaft {
        &mut self.nodes.get_mut(&id).unwrap().driver
    }

    pub(super) fn status(&self, id: NodeId, partition: PartitionId) -> Option<GroupStatus> {
        self.nodes.get(&id)?.driver.group(partition)
    }

    pub(super) fn schedule(&mut self, after: Duration, to: NodeId, event: Event) {
        self.sequence += 1;
        self.queue.insert((self.now + after, self.sequence), (to, event));
    }

    /// Both ends see the link go down or up, each after its own delay.
    pub(super) fn link(&mut self, a: NodeId, b: NodeId, up: bool, after: (u64, u64)) {
        for (to, peer) in [(a, b), (b, a)] {
            let delay = ms(self.rng.random_range(after.0..=after.1));
            self.schedule(delay, to, Event::Link(peer, up));
        }
    }

    pub(super) fn crash(&mut self, id: NodeId) {
        self.nodes.remove(&id);
        self.lose_unwritten(id);
        // Events of links that it has not seen yet must not reach its next incarnation.
        self.queue.retain(|_, (to, event)| *to != id || !matches!(event, Event::Link(..)));
        self.calls.retain(|request, _| self.called[request] != id);
        self.crashed.insert(id);
        for peer in self.ids() {
            let delay = ms(self.rng.random_range(0..=5));
            self.schedule(delay, peer, Event::Link(id, false));
        }
    }

    /// Of the unwritten batches, the first few may be on the disk after all.
    fn lose_unwritten(&mut self, id: NodeId) {
        let disk = self.disks.get_mut(&id).unwrap();
        let surviving = self.rng.random_range(0..=disk.in_flight.len());
        for (_, writes) in std::mem::take(&mut disk.in_flight).into_iter().take(surviving) {
            disk.write(writes);
        }
        disk.done_at = Timestamp::ZERO;
        disk.saving.clear();
        disk.saved.clear();
    }

    fn save(&mut self, id: NodeId, snapshot: LargeSnapshot) {
        let (_, batch) = self.disk_latency_us;
        let latency = Duration::from_micros(self.rng.random_range(batch..=100 * batch));
        let disk = self.disks.get_mut(&id).unwrap();
        let (incarnation, number) = (disk.incarnation, snapshot.id);
        disk.saving.insert(number, snapshot.stored());
        self.schedule(latency, id, Event::Saved(incarnation, number));
        self.count("saved snapshots");
    }

    fn persist(&mut self, id: NodeId, batch: u64, writes: Vec<DiskWrite>) {
        self.count("batches");
        let (low, high) = self.disk_latency_us;
        let latency = Duration::from_micros(self.rng.random_range(low..=high));
        let now = self.now;
        let disk = self.disks.get_mut(&id).unwrap();
        let writes = writes.into_iter().map(|write| write.resolve(&mut disk.saved)).collect();
        disk.in_flight.push_back((batch, writes));
        disk.done_at = disk.done_at.max(now + latency);
        let (after, incarnation) = (disk.done_at.since(now), disk.incarnation);
        self.schedule(after, id, Event::Stored(incarnation, batch));
    }

    /// Handles all outputs of a node.
    pub(super) fn settle(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let mut outputs = Vec::new();
        while let Some(output) = node.driver.poll_output() {
            outputs.push(output);
        }
        assert_eq!(node.driver.check_invariants(), Ok(()), "seed {}", self.seed);
        let applied = node.driver.take_observed().applied;
        let checked = if self.checks { self.partitions } else { 0 };
        for partition in (0..checked).map(PartitionId) {
            if let Some(status) = node.driver.group(partition)
                && status.role == Role::Leader
            {
                let other = *self.leaders.entry((partition, status.term)).or_insert(id);
                assert_eq!(other, id, "two leaders of {partition:?} in term {}", status.term);
            }
        }
        for (partition, index, what) in applied.into_iter().filter(|_| self.checks) {
            let term = u64::from_be_bytes(*what.last_chunk().unwrap());
            let first = self.log.entry((partition, term >> 32, index)).or_insert_with(|| what.clone());
            assert_eq!(*first, what, "{partition:?} differs at {index}");
        }
        if let Some(recorder) = &mut self.recorder {
            recorder.record(self.now, id, node.driver.group(PartitionId(0)).as_ref(), &outputs);
        }
        for output in outputs {
            if self.tracing {
                format!("{:?} {id:?} {output:?}", self.now).hash(&mut self.trace);
            }
            match output {
                Output::Frame { to, messages } => self.transmit(id, to, &messages),
                Output::Outcome { tag: request, result } => self.outcome(request, result),
                Output::ReplicaCreated { .. } => self.count("created"),
                Output::ReplicaRemoved { .. } => self.count("removed"),
                Output::LeaderChanged { .. } => self.count("leader changes"),
                Output::Superseded { .. } => self.count("superseded"),
                Output::Unreadable { .. } => self.count("unreadable"),
                Output::Transactions { .. } => self.count("transactions"),
                Output::MemoryFull(_) => self.count("memory full or not"),
                Output::TooLarge { .. } => self.count("too large"),
                Output::Grows { .. } => self.count("growths"),
                Output::Persist { batch, writes } => self.persist(id, batch, writes),
                Output::Save(snapshot) => self.save(id, snapshot),
                Output::Discard(number) => {
                    let disk = self.disks.get_mut(&id).unwrap();
                    disk.saving.remove(&number);
                    disk.saved.remove(&number);
                }
            }
        }
    }

    fn transmit(&mut self, from: NodeId, to: NodeId, messages: &[GroupMessage]) {
        if self.keep_frames {
            self.frames.entry((from, to)).or_default().push(messages.to_vec());
        }
        if self.blocked.contains(&(from, to)) || self.rng.random_bool(self.faults.loss) {
            return;
        }
        if self.lose.is_some_and(|is_lost| messages.iter().any(is_lost)) {
            return;
        }
        if messages
            .iter()
            .any(|message| matches!(message.body, roundtable_wire::raft::Body::SnapshotChunk(_)))
        {
            self.count("snapshot frames");
        }
        let copies = 1 + usize::from(self.rng.random_bool(self.faults.duplication));
        for _ in 0..copies {
            let (low, high) = self.faults.latency_us;
            let mut latency = self.rng.random_range(low..=high);
            if self.rng.random_bool(self.faults.straggler) {
                latency *= 30;
            }
            let event = Event::Deliver(from, messages.to_vec());
            self.schedule(Duration::from_micros(latency), to, event);
        }
    }

    fn outcome(&mut self, request: u64, result: Outcome) {
        self.outcomes.insert(request, result.clone());
        let Some(call) = self.calls.remove(&request) else { return };
        match (call, result) {
            (Call::Put { partition, key, value, floor }, Outcome::Reply(Reply::Written { version })) => {
                assert!(version.0 > floor, "a write of {partition:?} went back in time");
                self.history.record_version(&(partition, key), version.0, &value);
                self.count("writes");
            }
            (Call::Write(number), Outcome::Reply(reply)) => {
                self.count(match reply {
                    _ if self.history.writes[number].answer.is_some() => "answered again",
                    Reply::Settled => "settled",
                    Reply::Conflict { .. } => "conflicts",
                    Reply::Incremented { .. } => "increments",
                    Reply::Deleted { .. } => "deletes",
                    _ => "session writes",
                });
                self.history.answered(number, &reply);
            }
            (Call::Put { .. } | Call::Write(_), Outcome::Unknown) => self.count("unknown"),
            (
                call @ (Call::Get { .. } | Call::Wait { .. }),
                Outcome::Answer { answer: QueryResult::Entry(entry), stale: false },
            ) => {
                let (partition, key, before) = match call {
                    Call::Wait { partition, key, seen, before } => {
                        self.count("waits");
                        assert_ne!(seen, entry.as_ref().map(|entry| entry.version), "nothing changed");
                        (partition, key, before)
                    }
                    Call::Get { partition, key, before } => (partition, key, before),
                    _ => unreachable!(),
                };
                self.history.read(&(partition, key), before, entry.as_ref(), self.now);
                if entry.is_none() {
                    self.count("absent");
                }
                self.count("reads");
            }
            (_, Outcome::Refused(refusal)) => {
                self.count(match refusal {
                    crate::Refusal::NoQuorum => "no quorum",
                    _ => "refused",
                });
            }
            (_, other) => panic!("unexpected outcome {other:?}"),
        }
    }

    fn next_request(&mut self) -> u64 {
        self.last_request += 1;
        self.last_request
    }

    pub(super) fn put(&mut self, at: NodeId, partition: PartitionId, key: &[u8], value: &[u8]) -> u64 {
        let request = self.next_request();
        let (key, value) = (key.to_vec(), value.to_vec());
        let call = Call::Put {
            partition,
            key: key.clone(),
            value: value.clone(),
            floor: self.history.floor(partition, &key),
        };
        self.calls.insert(request, call);
        self.called.insert(request, at);
        let now = self.now;
        let operation = Operation::Put { key, value, ttl_ms: None };
        self.driver(at).propose(partition, request, None, operation, now);
        self.settle(at);
        request
    }

    /// Proposes an operation that the history does not track.
    pub(super) fn propose(&mut self, at: NodeId, partition: PartitionId, operation: Operation) -> u64 {
        let (request, now) = (self.next_request(), self.now);
        self.driver(at).propose(partition, request, None, operation, now);
        self.settle(at);
        request
    }

    /// Sends a write of the history, for the first time or again.
    pub(super) fn attempt(&mut self, at: NodeId, write: usize) {
        let request = self.next_request();
        self.calls.insert(request, Call::Write(write));
        self.called.insert(request, at);
        let now = self.now;
        let origin = self.history.origin(write);
        let Write { partition, ref operation, .. } = self.history.writes[write];
        let operation = operation.clone();
        self.driver(at).propose(partition, request, Some(origin), operation, now);
        self.settle(at);
    }

    pub(super) fn get(&mut self, at: NodeId, partition: PartitionId, key: &[u8]) -> u64 {
        let request = self.next_request();
        let before = self.history.before(partition, key);
        let call = Call::Get { partition, key: key.to_vec(), before };
        self.calls.insert(request, call);
        self.called.insert(request, at);
        let now = self.now;
        self.driver(at).read(partition, request, Query::Get { key: key.to_vec() }, now);
        self.settle(at);
        request
    }

    pub(super) fn wait(
        &mut self,
        at: NodeId,
        partition: PartitionId,
        key: &[u8],
        seen: Option<Version>,
    ) -> u64 {
        let request = self.next_request();
        let before = self.history.before(partition, key);
        let call = Call::Wait { partition, key: key.to_vec(), seen, before };
        self.calls.insert(request, call);
        self.called.insert(request, at);
        let now = self.now;
        let watch = Watch::Key { key: key.to_vec(), seen };
        self.driver(at).wait(partition, request, watch, now);
        self.settle(at);
        request
    }

    /// The time of the next event.
    fn next_at(&self) -> Timestamp {
        let event = self.queue.first_key_value().map_or(Timestamp::NEVER, |((at, _), _)| *at);
        self.nodes
            .values()
            .map(|node| node.driver.next_deadline().max(node.paused_until))
            .fold(event, Timestamp::min)
    }

    /// Runs the simulation until `until`.
    pub(super) fn run_until(&mut self, until: Timestamp) {
        loop {
            let at = self.next_at().max(self.now);
            if at > until {
                self.now = until;
                return;
            }
            self.now = at;
            while let Some(entry) = self.queue.first_entry()
                && entry.key().0 <= at
            {
                let (to, event) = entry.remove();
                let Some(node) = self.nodes.get_mut(&to) else { continue };
                if node.paused_until > at {
                    let until = node.paused_until;
                    self.sequence += 1;
                    self.queue.insert((until, self.sequence), (to, event));
                    continue;
                }
                match event {
                    Event::Deliver(from, messages) => node.driver.receive(from, messages, at),
                    Event::Link(peer, true) if !self.crashed.contains(&peer) => node.driver.link_up(peer, at),
                    Event::Link(_, true) => {}
                    Event::Link(peer, false) => node.driver.link_down(peer, at),
                    Event::Stored(incarnation, batch) => {
                        let disk = self.disks.get_mut(&to).unwrap();
                        if disk.incarnation == incarnation && !disk.is_stalled {
                            disk.written(batch);
                            node.driver.persisted(batch, at);
                        }
                    }
                    Event::Saved(incarnation, number) => {
                        let disk = self.disks.get_mut(&to).unwrap();
                        if disk.incarnation == incarnation
                            && !disk.is_stalled
                            && let Some(snapshot) = disk.saving.remove(&number)
                        {
                            disk.saved.insert(number, snapshot);
                            node.driver.saved(number, at);
                        }
                    }
                }
                self.settle(to);
            }
            for id in self.ids() {
                let node = self.nodes.get_mut(&id).unwrap();
                if node.paused_until <= at && node.driver.next_deadline() <= at {
                    node.driver.handle_deadline(at);
                    self.settle(id);
                }
            }
        }
    }

    pub(super) fn run(&mut self, duration: Duration) {
        self.run_until(self.now + duration);
    }

    /// Runs while `holds` returns true; returns how long that took.
    pub(super) fn run_while(
        &mut self,
        limit: Duration,
        mut holds: impl FnMut(&mut Self) -> bool,
    ) -> Duration {
        let start = self.now;
        while holds(self) {
            assert!(self.now.since(start) < limit, "still so after {limit:?}: {}", self.describe());
            self.run(ms(1));
        }
        self.now.since(start)
    }

    /// The node that believes it leads with a quorum, in the highest term.
    pub(super) fn leader(&self, partition: PartitionId) -> Option<NodeId> {
        self.nodes
            .iter()
            .filter_map(|(id, node)| Some((node.driver.group(partition)?, *id)))
            .filter(|(status, _)| status.role == Role::Leader && status.has_quorum)
            .max_by_key(|(status, _)| status.term)
            .map(|(_, id)| id)
    }

    pub(super) fn describe(&self) -> String {
        use std::fmt::Write;
        let mut text = format!("\nseed {} at {:?}\n", self.seed, self.now);
        for (id, node) in &self.nodes {
            for partition in (0..self.partitions).map(PartitionId) {
                if let Some(s) = node.driver.group(partition) {
                    writeln!(
                        text,
                        "{id:?} {partition:?} {:?} {:?} term {} leader {:?} config {} changing {} voters {:?} \
                         learners {:?} quorum {} applied {} committed {} progress {:?}",
                        s.replica,
                        s.role,
                        s.term,
                        s.leader,
                        s.config,
                        s.changing,
                        s.voters,
                        s.learners,
                        s.has_quorum,
                        s.applied,
                        s.committed,
                        s.progress
                    )
                    .unwrap();
                }
            }
        }
        text
    }
}
