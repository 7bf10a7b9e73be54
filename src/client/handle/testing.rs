//! A network in memory: real state machines behind nodes that behave as a test tells them.

#![allow(
    missing_debug_implementations,
    clippy::new_without_default,
    clippy::return_self_not_must_use,
    clippy::unwrap_used,
    clippy::wildcard_imports,
    reason = "a test double"
)]
#![cfg_attr(not(test), allow(dead_code, reason = "this crate's tests use more of it"))]

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use rand::SeedableRng;
use tokio::time::{Instant, sleep};

use super::*;
use roundtable_core::id::PartitionId;
use roundtable_core::level::Level;
use roundtable_core::member::MemberState;
use roundtable_core::sync::lock;
use roundtable_replication::{BlockedClients, ClientWrite, LeaseTable};
use roundtable_ring::{Division, Growth, RingPosition};
use roundtable_state_machine::{
    Abort, Activity, ChangesPage, ChangesQuery, Command, Cut, Decision, Imported, Key, MAX_LISTED, Origin,
    PartitionTime, Position, StateMachine, Transacted, Verdict, Want, Watch,
};
use roundtable_wire::{
    ChannelRequest, MemberView, NodeRequest, NodeResponse, Recipient, Refusal, Response, RpcError,
};

pub(crate) const PARTITIONS: u32 = 8;
/// Bytes in each piece of an export.
const PIECE_BYTES: usize = 1000;
/// A participant asks for a decision after this many log entries.
const DECISION_TIMEOUT_ENTRIES: u64 = 100;
/// One millisecond.
pub const MS: Duration = Duration::from_millis(1);

/// The id of the node with this number.
pub fn node(number: u8) -> NodeId {
    NodeId::from_public_key([number; 32])
}

/// What happens to the next request for data.
#[derive(Debug, Clone)]
pub(crate) enum Fault {
    /// The request is applied, and its answer is lost.
    LoseAnswer,
    /// The request is lost on the way.
    LoseRequest,
    /// The request is applied later, and the sender gets no answer.
    Delay,
    /// The request cannot be sent.
    NotSent,
    /// No answer comes before the timeout.
    Silence,
    /// The request is applied, but the leader answers that it does not know.
    Unknown,
    Refuse(Refusal),
}

/// How a node answers requests for data.
#[derive(Debug, Clone)]
pub enum NodeBehaviour {
    /// It serves them.
    Sound,
    /// Forwards what it cannot answer.
    Forwarding,
    /// It never responds.
    Silent,
    /// It refuses them.
    Refusing(Refusal),
    /// Answers stale reads, and refuses all else.
    OnlyStale(Refusal),
}

/// Answers a request about channels, as the given node.
type ChannelService = dyn FnMut(NodeId, ChannelRequest) -> Boxed<'static, Response> + Send;

pub(crate) struct World {
    pub(crate) swarm: SwarmId,
    /// Leads all partitions but those in `leads`.
    pub(crate) leader: NodeId,
    pub(crate) leads: BTreeMap<PartitionId, NodeId>,
    /// Partitions that answer nothing.
    pub(crate) stuck: BTreeSet<PartitionId>,
    pub(crate) linked: Vec<NodeId>,
    /// The numbers of the members that views list.
    pub(crate) members: std::ops::RangeInclusive<u8>,
    /// The client's own node, if it has one.
    pub(crate) home: Option<NodeId>,
    /// Linked nodes of another swarm with the same name.
    pub(crate) others: BTreeMap<NodeId, SwarmId>,
    pub(crate) behaviours: BTreeMap<NodeId, NodeBehaviour>,
    /// By their ids.
    pub(crate) partitions: Vec<StateMachine>,
    /// All partitions have its target.
    growth: Growth,
    /// The encoded commands of each partition, with their indexes.
    logs: BTreeMap<PartitionId, Vec<(u64, Vec<u8>)>>,
    pub(crate) start: Instant,
    /// Since when the partitions' time stands still, as it does without a leader; and how long it has stood before.
    pub(crate) stopped: Option<Instant>,
    pub(crate) stood: Duration,
    pub(crate) index: u64,
    pub(crate) faults: VecDeque<Fault>,
    /// Once `faults` is used up, one request in `.0` meets one of these faults.
    pub(crate) chaos: Option<(u32, Vec<Fault>, StdRng)>,
    pub(crate) delayed: Vec<Request>,
    pub(crate) asked: Vec<NodeId>,
    pub(crate) views: u32,
    /// The encoded length of all responses to linearizable reads and batches of reads.
    pub(crate) read_bytes: usize,
    writes: usize,
    pub(crate) wanted: Vec<NodeId>,
    /// Renewals that arrived, and the messages that brought them.
    pub(crate) renewals: usize,
    pub(crate) renewal_messages: usize,
    pub(crate) exports: Vec<Vec<u8>>,
    /// The next N requests for a piece of an export are refused.
    pub(crate) gone: usize,
    channels: Option<Box<ChannelService>>,
    leases: BTreeMap<PartitionId, LeaseTable>,
    /// The index of the last change of each partition's contents.
    changed: BTreeMap<PartitionId, u64>,
    /// The responses to requests that have waited in a table of leases.
    served: BTreeMap<u64, Response>,
    held: BTreeMap<u64, Request>,
    blocked: BlockedClients,
    /// The number of the last request that may wait, and those that wait for elements.
    last_tag: u64,
    waiting: BTreeSet<u64>,
}

/// Three linked nodes. The first leads all partitions, and the others redirect to it.
#[derive(Clone)]
pub struct Net(Arc<Mutex<World>>);

impl Net {
    /// A swarm with the usual id and number of partitions.
    pub fn new() -> Self {
        Self::of(SwarmId(7), PARTITIONS)
    }

    /// A swarm with this id and so many partitions.
    pub fn of(swarm: SwarmId, partitions: u32) -> Self {
        Self(Arc::new(Mutex::new(World {
            swarm,
            leader: node(1),
            leads: BTreeMap::new(),
            stuck: BTreeSet::new(),
            linked: vec![node(1), node(2), node(3)],
            members: 1..=3,
            home: None,
            others: BTreeMap::new(),
            behaviours: BTreeMap::new(),
            partitions: vec![StateMachine::at(Level::LATEST); partitions as usize],
            growth: Growth::default(),
            logs: BTreeMap::new(),
            start: Instant::now(),
            stopped: None,
            stood: Duration::ZERO,
            index: 0,
            faults: VecDeque::new(),
            chaos: None,
            delayed: Vec::new(),
            asked: Vec::new(),
            leases: BTreeMap::new(),
            changed: BTreeMap::new(),
            served: BTreeMap::new(),
            held: BTreeMap::new(),
            blocked: BlockedClients::default(),
            last_tag: 0,
            waiting: BTreeSet::new(),
            views: 0,
            read_bytes: 0,
            writes: 0,
            wanted: Vec::new(),
            renewals: 0,
            renewal_messages: 0,
            exports: Vec::new(),
            gone: 0,
            channels: None,
        })))
    }

    /// Lets `service` answer requests about channels. The real mailboxes are in the node's crate.
    pub fn with_channels(
        self,
        service: impl FnMut(NodeId, ChannelRequest) -> Boxed<'static, Response> + Send + 'static,
    ) -> Self {
        self.world().channels = Some(Box::new(service));
        self
    }

    /// Leaves clients with links to only these nodes.
    pub fn link_only(&self, numbers: impl Iterator<Item = u8>) {
        self.world().linked = numbers.map(node).collect();
    }

    pub(crate) fn world(&self) -> MutexGuard<'_, World> {
        lock(&self.0)
    }

    /// Replaces all partitions with empty ones of this level.
    pub fn reset_to(&self, level: Level) {
        self.world().partitions.fill(StateMachine::at(level));
    }

    /// Refuses the next `pieces` requests for a piece of an export: the export is gone.
    pub(crate) fn lose_exports(&self, pieces: usize) {
        self.world().gone = pieces;
    }

    /// Splits all partitions. The views don't show that yet.
    ///
    /// # Panics
    /// If there would be too many partitions.
    pub fn split(&self) {
        let mut world = self.world();
        world.held.clear();
        for tag in std::mem::take(&mut world.leases).values_mut().flat_map(LeaseTable::close) {
            world.served.insert(tag, Response::Refused(Refusal::NotLeader { leader: None }));
        }
        world.growth = Growth::towards(world.growth.target() + 1);
        let before =
            Division::of(u32::try_from(world.partitions.len()).unwrap(), world.growth.depth()).unwrap();
        for parent in before.count().iter() {
            let [_, child] = before.with_id(parent).unwrap().halves().unwrap();
            let cut = Cut::before(child, world.swarm.key_rule());
            world.run(parent, None, Operation::Split { cut, term: 1 });
            let half = world.partitions[parent.0 as usize].half().unwrap().state.clone();
            world.partitions.push(half);
            world.run(parent, None, Operation::ForgetHalf { depth: child.depth() });
        }
    }

    /// Doubles the partitions.
    pub fn grow(&self) {
        self.split();
        let mut world = self.world();
        world.growth = Growth::at(world.growth.target());
    }

    /// Drops the logs of all partitions, as new leaders may have.
    pub(crate) fn lose_logs(&self) {
        self.world().logs.clear();
    }

    /// Whether no key is locked or leased.
    pub fn is_free(&self) -> bool {
        let world = self.world();
        world.leases.values().all(LeaseTable::is_empty)
            && world.partitions.iter().all(|state| state.undecided().next().is_none())
    }

    /// The states of all partitions.
    pub fn states(&self) -> Vec<StateMachine> {
        self.world().partitions.clone()
    }

    /// From now on, one request in `one_in` is lost on the way there or back, or refused.
    pub fn trouble(&self, one_in: u32) {
        let faults = vec![
            Fault::LoseAnswer,
            Fault::LoseRequest,
            Fault::Delay,
            Fault::NotSent,
            Fault::Refuse(Refusal::Overloaded),
        ];
        self.world().chaos = Some((one_in, faults, StdRng::seed_from_u64(1)));
    }

    /// From now on, one request in `one_in` is refused, so that its client sends it again later.
    pub fn hesitate(&self, one_in: u32) {
        self.world().chaos =
            Some((one_in, vec![Fault::Refuse(Refusal::Overloaded)], StdRng::seed_from_u64(1)));
    }

    pub(crate) fn script(&self, faults: impl IntoIterator<Item = Fault>) {
        self.world().faults.extend(faults);
    }

    /// Sets how the node with this number responds.
    pub fn behaviour(&self, number: u8, behaviour: NodeBehaviour) {
        self.world().behaviours.insert(node(number), behaviour);
    }

    /// A new client of this swarm.
    pub fn client(&self) -> Client {
        self.client_drawing(1)
    }

    /// A new client whose random numbers come from this seed.
    pub fn client_drawing(&self, seed: u64) -> Client {
        self.client_with(seed, Arc::default())
    }

    /// A client whose clock is `ahead` milliseconds ahead of the runtime's timers.
    pub(crate) fn client_with(&self, seed: u64, ahead: Arc<AtomicU64>) -> Client {
        client_over(self.clone(), seed, ahead)
    }

    pub(crate) fn renewals(&self) -> usize {
        self.world().renewals
    }

    pub(crate) fn renewal_messages(&self) -> usize {
        self.world().renewal_messages
    }

    /// Makes this node the leader of the partition.
    pub fn lead(&self, partition: u32, number: u8) {
        self.world().leads.insert(PartitionId(partition), node(number));
    }

    /// Locks in a partition that are held or waited for.
    pub(crate) fn claims(&self, partition: u32) -> usize {
        let query = Query::Locks { after: Vec::new(), limit: MAX_LISTED };
        match self.world().partitions[partition as usize].query(&query) {
            QueryResult::Locks { locks, .. } => locks.len(),
            other => panic!("no locks: {other:?}"),
        }
    }

    /// Makes the partition answer nothing.
    pub fn stuck(&self, partition: u32) {
        self.world().stuck.insert(PartitionId(partition));
    }

    /// Stops the partitions' time, or lets it go on.
    pub fn stop_time(&self, stop: bool) {
        let mut world = self.world();
        let stood = world.stopped.take().map_or(Duration::ZERO, |since| since.elapsed());
        world.stood += stood;
        world.stopped = stop.then(Instant::now);
    }

    /// Makes all nodes silent, or lets them answer again.
    pub fn cut(&self, cut: bool) {
        for number in 1..=3 {
            self.behaviour(number, if cut { NodeBehaviour::Silent } else { NodeBehaviour::Sound });
        }
    }

    /// The number of requests that the nodes have noted.
    pub fn asked(&self) -> usize {
        self.world().asked.len()
    }

    /// The writes that have reached a leader. Each costs a log entry.
    pub fn writes(&self) -> usize {
        self.world().writes
    }

    /// The bytes that linearizable reads and batches of reads have returned.
    pub fn read_bytes(&self) -> usize {
        self.world().read_bytes
    }
}

impl World {
    fn leader_of(&self, partition: PartitionId) -> NodeId {
        self.leads.get(&partition).copied().unwrap_or(self.leader)
    }

    fn leader_for(&self, request: &Request) -> NodeId {
        match request.recipient() {
            Recipient::Leader(_, partition) | Recipient::Replica(_, partition) => self.leader_of(partition),
            Recipient::ThisNode | Recipient::Exporter(_) => self.leader,
        }
    }

    /// The partitions as they are.
    fn division(&self) -> Division {
        Division::of(u32::try_from(self.partitions.len()).unwrap(), self.growth.target()).unwrap()
    }

    fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.division().holding(RingPosition::of_key(self.swarm.placed_by(key))).id()
    }

    /// The answer to a request from before a split.
    fn too_late(&mut self, request: &Request) -> Option<Response> {
        let (Recipient::Leader(swarm, partition) | Recipient::Replica(swarm, partition)) =
            request.recipient()
        else {
            return None;
        };
        self.swarm.depth_in(swarm).filter(|depth| *depth < self.growth.target())?;
        let (origin, transaction) = match request {
            Request::Write { operation: Operation::Commit { id, .. }, .. } => (None, Some(*id)),
            Request::Write { origin, operation, .. } => {
                ((!operation.is_idempotent()).then_some(*origin), None)
            }
            _ => (None, None),
        };
        Some(match self.run(partition, origin, Operation::Recall { transaction }) {
            Reply::Split => Response::Refused(Refusal::Split),
            reply => Response::Reply(reply),
        })
    }

    fn view(&self, from: NodeId) -> SwarmView {
        let division = self.division().at(self.growth.depth()).unwrap();
        let member = |number| MemberView {
            node: node(number),
            addresses: vec![format!("/memory/{number}")],
            weight: 1,
            state: MemberState::Alive,
            since_ms: Some(1_000),
            draining: false,
            on_ring: true,
        };
        let other = self.others.get(&from);
        SwarmView {
            swarm: other.copied().unwrap_or(self.swarm),
            name: "test".to_owned(),
            partitions: division.count().get(),
            node: from,
            members: other.map_or(self.members.clone(), |_| 9..=9).map(member).collect(),
            leaders: division.spans().map(|span| Some(self.leader_of(span.id()))).collect(),
        }
    }

    /// Expires what is due, as a leader would.
    fn advance(&mut self, partition: PartitionId) {
        self.run(partition, None, Operation::Advance);
    }

    fn run(&mut self, partition: PartitionId, origin: Option<Origin>, operation: Operation) -> Reply {
        self.index += 1;
        if operation.changes_contents() {
            self.changed.insert(partition, self.index);
        }
        let passed = self.stopped.unwrap_or_else(Instant::now).duration_since(self.start + self.stood);
        let elapsed = u64::try_from(passed.as_millis()).unwrap();
        let command = Command { time: PartitionTime(elapsed), origin, operation };
        // Only for backups.
        if let Some(log) = self.logs.get_mut(&partition) {
            log.push((self.index, roundtable_core::codec::encode(&command)));
        }
        self.partitions[partition.0 as usize].apply(self.index, command)
    }

    /// Ends transactions, as the leaders of their partitions do together.
    fn settle(&mut self) {
        for home in (0..u32::try_from(self.partitions.len()).unwrap()).map(PartitionId) {
            let open = self.partitions[home.0 as usize].unconfirmed(Version(0));
            let open: Vec<_> = open.map(|(_, id, open)| (id, open.to_vec())).collect();
            for (id, (participant, lock)) in
                open.iter().flat_map(|(id, open)| open.iter().map(move |to| (*id, *to)))
            {
                let decision = Decision { id, verdict: Verdict::Commit { lock } };
                self.run(participant, None, Operation::Decide { decisions: vec![decision] });
                self.run(home, None, Operation::Settle { confirmed: vec![(id, participant)] });
            }
            while let Some(operation) = self.partitions[home.0 as usize].next_piece() {
                self.run(home, None, operation);
            }
            let asked = self.partitions[home.0 as usize].undecided();
            let asked: Vec<_> =
                asked.filter(|(lock, _)| lock.0 + DECISION_TIMEOUT_ENTRIES < self.index).collect();
            for (lock, id) in asked {
                let inquiry = self.run(id.home, None, Operation::Inquire { id, from: home });
                let Reply::Transaction(Transacted::Decided(verdict)) = inquiry else {
                    panic!("{lock}: {inquiry:?}")
                };
                self.run(home, None, Operation::Decide { decisions: vec![Decision { id, verdict }] });
            }
        }
    }

    pub(crate) fn apply(&mut self, request: &Request) -> Response {
        if let Some(response) = self.too_late(request) {
            return response;
        }
        match request {
            Request::Write { partition, origin, turn, operation, .. } => {
                self.writes += 1;
                self.renewals += usize::from(matches!(operation, Operation::Renew { .. }));
                if let Operation::Import { items, .. } = operation {
                    for key in items.iter().filter_map(Imported::key) {
                        assert_eq!(self.partition_of(key), *partition);
                    }
                }
                assert_eq!(operation.check(), Ok(()));
                if operation.level() > self.partitions[partition.0 as usize].level() {
                    return Response::Refused(Refusal::Unfinished);
                }
                let origin = (!operation.is_idempotent()).then_some(*origin);
                let mut operation = operation.clone();
                if !self.leases.entry(*partition).or_default().admit(&operation, *turn) {
                    operation = match operation {
                        Operation::Commit { id, .. } => Operation::Refuse { id },
                        Operation::Prepare { .. } | Operation::Stage { .. } => {
                            return Response::Reply(Reply::Transaction(Transacted::Aborted(Abort::Locked)));
                        }
                        _ if *turn == 0 => return Response::Refused(Refusal::Locked),
                        _ => return Response::Refused(Refusal::OthersTurn),
                    };
                }
                let reply = self.run(*partition, origin, operation);
                self.settle();
                Response::Reply(reply)
            }
            Request::Read { partition, query: Query::Log { after, .. }, .. } => {
                let state = &self.partitions[partition.0 as usize];
                if !state.level().has_log_readers() {
                    return Response::Refused(Refusal::Unfinished);
                }
                if after.is_none() {
                    self.logs.entry(*partition).or_default();
                }
                let page = self.logs.get(partition).map(|log| {
                    let later = log.iter().filter(|(index, _)| *index > after.unwrap_or(self.index));
                    state.page_of(later.map(|(index, command)| (*index, &command[..])), self.index)
                });
                Response::Answer { answer: QueryResult::Log(page), stale: false }
            }
            Request::Read { partition, query: Query::Changed(query), .. } => self.changes(*partition, query),
            Request::Read { partition, consistency, query, .. } => {
                self.advance(*partition);
                let state = &self.partitions[partition.0 as usize];
                match consistency {
                    Consistency::Stale => Response::Answer { answer: state.query(query), stale: true },
                    Consistency::Linearizable => match state.read(query, state.time()) {
                        Some(answer) => {
                            self.read_bytes += roundtable_core::codec::encode(&answer).len();
                            Response::Answer { answer, stale: false }
                        }
                        None => Response::Refused(Refusal::Locked),
                    },
                }
            }
            Request::ExportAll { partition, .. } => {
                let export = self.partitions[partition.0 as usize].export().next_piece(usize::MAX);
                self.exports.push(export);
                Response::Exported { node: self.leader, export: self.exports.len() as u64 }
            }
            Request::Piece { .. } if self.gone > 0 => {
                self.gone -= 1;
                Response::Refused(Refusal::NoExport)
            }
            Request::Piece { export, offset, .. } => {
                let at = usize::try_from(*export).unwrap() - 1;
                let rest = &self.exports[at][usize::try_from(*offset).unwrap()..];
                Response::Piece(rest[..rest.len().min(PIECE_BYTES)].to_vec())
            }
            Request::ReadBatch { keys, with_values, .. } => {
                let read = |key: &Key| {
                    let (partition, key) = (self.partition_of(&key.name), key.clone());
                    self.advance(partition);
                    let query =
                        if *with_values { Query::GetIn { key } } else { Query::Stamps { keys: vec![key] } };
                    let state = &self.partitions[partition.0 as usize];
                    state.read(&query, state.time())
                };
                let answers: Vec<_> = keys.iter().map(read).collect();
                self.read_bytes += roundtable_core::codec::encode(&answers).len();
                Response::BatchResults(answers)
            }
            Request::Access(_) => {
                Response::Refused(Refusal::BadRequest("this swarm has no secret".to_owned()))
            }
            other => panic!("not about data: {other:?}"),
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp::ZERO + self.start.elapsed()
    }

    fn wake(&mut self, tags: Vec<u64>) {
        for tag in tags {
            self.waiting.remove(&tag);
        }
    }

    fn mark(&self, partition: PartitionId) -> roundtable_state_machine::PartitionMark {
        let changed = self.changed.get(&partition).copied().unwrap_or(0);
        self.partitions[partition.0 as usize].mark(1, self.index, changed)
    }

    /// No keys are recorded, so a listing reads a partition again after any change.
    fn changes(&self, partition: PartitionId, query: &ChangesQuery) -> Response {
        let index = self.changed.get(&partition).copied().unwrap_or(0);
        let mut page = ChangesPage::unknown(Position { term: 1, index });
        if query.after.as_ref() == Some(&page.bookmark) {
            let is_busy = self.partitions[partition.0 as usize].has_prepared(&query.selection);
            page.activity = if is_busy { Activity::Busy } else { Activity::Quiet };
        }
        Response::Answer { answer: QueryResult::Changed(page.into()), stale: false }
    }

    /// The request waits with this number.
    fn ask_lease(&mut self, partition: PartitionId, watch: &Watch) -> u64 {
        self.last_tag += 1;
        let (tag, now, mark) = (self.last_tag, self.now(), self.mark(partition));
        let table = self.leases.entry(partition).or_default();
        let answer = match watch {
            Watch::Lease(asked) => table.ask(tag, asked, now.as_micros(), now).map(|_| None).unwrap(),
            Watch::EndLease { holder } => {
                table.end(*holder);
                Some(QueryResult::Lease { rank: 0, mark })
            }
            other => panic!("not about leases: {other:?}"),
        };
        self.served.extend(answer.map(|answer| (tag, Response::Answer { answer, stale: false })));
        tag
    }

    /// The number with which a write waits for a lease, if it does.
    fn hold(&mut self, request: &Request) -> Option<(PartitionId, u64)> {
        let Request::Write { partition, turn, operation, .. } = request else { return None };
        self.serve_leases(*partition);
        self.last_tag += 1;
        let (tag, now) = (self.last_tag, self.now());
        let write = ClientWrite { request: tag, origin: None, holder: *turn, operation: operation.clone() };
        self.leases.get_mut(partition)?.hold(write, false, now).is_none().then(|| {
            self.held.insert(tag, request.clone());
            (*partition, tag)
        })
    }

    fn serve_leases(&mut self, partition: PartitionId) {
        let now = self.now();
        for write in self.leases.entry(partition).or_default().freed_writes(now) {
            let request = self.held.remove(&write.request).unwrap();
            let response = self.apply(&request);
            self.served.insert(write.request, response);
        }
        let (mark, state) = (self.mark(partition), &self.partitions[partition.0 as usize]);
        for (tag, answer) in self.leases.entry(partition).or_default().grants(state, mark, self.index, now) {
            self.served.insert(tag, Response::Answer { answer, stale: false });
        }
    }

    /// The request waits with this number.
    fn ask_for_elements(&mut self, partition: PartitionId, asked: (&Key, (u64, u32), Option<Want>)) -> u64 {
        self.last_tag += 1;
        let (tag, now) = (self.last_tag, self.now());
        self.waiting.insert(tag);
        let woken = self.blocked.ask(tag, asked, self.partitions[partition.0 as usize].outline(asked.0), now);
        self.wake(woken);
        tag
    }

    fn waits_for_elements(&mut self, partition: PartitionId, key: &Key, tag: u64) -> bool {
        let now = self.now();
        let woken = self.blocked.wake(key, self.partitions[partition.0 as usize].outline(key), now);
        self.wake(woken);
        self.waiting.contains(&tag)
    }

    fn is_for_another_swarm(&self, request: &Request) -> bool {
        match request.recipient() {
            Recipient::Leader(swarm, _) | Recipient::Replica(swarm, _) => {
                self.swarm.depth_in(swarm).is_none()
            }
            Recipient::ThisNode | Recipient::Exporter(_) => false,
        }
    }

    fn next_fault(&mut self) -> Option<Fault> {
        if let Some(fault) = self.faults.pop_front() {
            return Some(fault);
        }
        let (one_in, faults, rng) = self.chaos.as_mut()?;
        if rng.random_range(0..*one_in) > 0 {
            return None;
        }
        let fault = faults[rng.random_range(0..faults.len())].clone();
        Some(fault)
    }

    /// Delivers some delayed requests, so that they arrive out of order.
    fn deliver_some(&mut self) {
        while let Some((_, _, rng)) = &mut self.chaos
            && !self.delayed.is_empty()
            && rng.random_bool(0.5)
        {
            let at = rng.random_range(0..self.delayed.len());
            let request = self.delayed.swap_remove(at);
            self.apply(&request);
        }
    }
}

impl Rpc for Net {
    async fn call(&self, to: NodeId, request: Request, timeout: Duration) -> Result<Response, RpcError> {
        self.world().renewal_messages += usize::from(matches!(
            &request,
            Request::Renew { .. } | Request::Write { operation: Operation::Renew { .. }, .. }
        ));
        if let Request::Channels(request) = request {
            sleep(MS).await;
            let asked =
                self.world().channels.as_mut().expect("the test has set `with_channels`")(to, request);
            let answer = tokio::time::timeout(timeout, asked).await;
            return answer.map_err(|_| RpcError::Lost("timed out"));
        }
        let Request::Renew { swarm, renewals } = request else {
            return self.call_one(to, request, timeout).await;
        };
        let mut answers = Vec::new();
        for renewal in renewals {
            answers.push(self.call_one(to, renewal.alone(swarm), timeout).await?.into());
        }
        Ok(Response::Renewals(answers))
    }

    fn linked(&self) -> Vec<NodeId> {
        self.world().linked.clone()
    }

    fn home(&self) -> Option<NodeId> {
        self.world().home
    }

    fn request_link(&self, node: NodeId, addresses: &[String]) {
        assert_eq!(addresses.len(), 1);
        self.world().wanted.push(node);
    }
}

impl Net {
    /// The response to a question about the swarm, which meets no fault.
    fn facts(&self, request: &NodeRequest, to: NodeId) -> Option<NodeResponse> {
        let mut world = self.world();
        Some(match request {
            NodeRequest::View(_) => NodeResponse::View(world.view(to)),
            NodeRequest::Routes(_) => {
                world.views += 1;
                NodeResponse::Routes((world.view(to), world.growth))
            }
            NodeRequest::JoinTicket(_) => NodeResponse::JoinTicket("rt1".to_owned().into()),
            NodeRequest::GetLineage(_) => NodeResponse::GetLineage(None),
            NodeRequest::AddLineage(_) => NodeResponse::AddLineage(()),
            _ => return None,
        })
    }

    async fn call_one(&self, to: NodeId, request: Request, timeout: Duration) -> Result<Response, RpcError> {
        sleep(MS).await;
        let silence = async {
            sleep(timeout.saturating_sub(MS)).await;
            Err(RpcError::Lost("timed out"))
        };
        let (waits, behaviour) = {
            let mut world = self.world();
            if !world.linked.contains(&to) {
                return Err(RpcError::NotSent("no link"));
            }
            let behaviour = world.behaviours.get(&to).cloned().unwrap_or(NodeBehaviour::Sound);
            (matches!(request, Request::Wait { .. }), {
                if !matches!(
                    request,
                    Request::Node(NodeRequest::Routes(_) | NodeRequest::View(_) | NodeRequest::JoinTicket(_))
                ) {
                    world.asked.push(to);
                }
                behaviour
            })
        };
        if !matches!(behaviour, NodeBehaviour::Silent) && self.world().is_for_another_swarm(&request) {
            return Ok(Response::Refused(Refusal::OtherSwarm));
        }
        match (&request, &behaviour) {
            (_, NodeBehaviour::Silent) => return silence.await,
            (Request::Write { partition, .. }, _) if self.world().stuck.contains(partition) => {
                return silence.await;
            }
            (Request::Node(request), _) if let Some(facts) = self.facts(request, to) => {
                return Ok(Response::Node(facts));
            }
            (Request::Node(_), _) if timeout < 10 * MS => return silence.await,
            (Request::Node(request), _) => {
                return match self.world().next_fault() {
                    Some(Fault::LoseAnswer) => Err(RpcError::Lost("link broke")),
                    Some(Fault::NotSent) => Err(RpcError::NotSent("queue is full")),
                    Some(Fault::Refuse(refusal)) => Ok(Response::Refused(refusal)),
                    _ if matches!(request, NodeRequest::Stop(_)) => {
                        Ok(Response::Node(NodeResponse::Stop(())))
                    }
                    _ => Ok(Response::Node(NodeResponse::Leave(()))),
                };
            }
            (Request::Read { consistency: Consistency::Stale, .. }, NodeBehaviour::OnlyStale(_))
            | (_, NodeBehaviour::Forwarding) => {}
            (_, NodeBehaviour::Refusing(refusal) | NodeBehaviour::OnlyStale(refusal)) => {
                return Ok(Response::Refused(refusal.clone()));
            }
            (_, NodeBehaviour::Sound) => {
                let leader = self.world().leader_for(&request);
                if leader != to && !matches!(request.recipient(), Recipient::Replica(..)) {
                    return Ok(Response::Refused(Refusal::NotLeader { leader: Some(leader) }));
                }
            }
        }
        if waits {
            return self.wait(request).await;
        }
        let fault = {
            let mut world = self.world();
            world.deliver_some();
            world.next_fault()
        };
        match fault {
            None => {
                let held = self.world().hold(&request);
                match held {
                    Some((partition, tag)) => Ok(self.served(partition, tag, u32::MAX).await),
                    None => Ok(self.world().apply(&request)),
                }
            }
            Some(Fault::LoseAnswer) => {
                self.world().apply(&request);
                Err(RpcError::Lost("link broke"))
            }
            Some(Fault::LoseRequest) => Err(RpcError::Lost("link broke")),
            Some(Fault::Delay) => {
                self.world().delayed.push(request);
                Err(RpcError::Lost("link broke"))
            }
            Some(Fault::NotSent) => Err(RpcError::NotSent("queue is full")),
            Some(Fault::Silence) => silence.await,
            Some(Fault::Unknown) => {
                self.world().apply(&request);
                Ok(Response::Unknown)
            }
            Some(Fault::Refuse(refusal)) => Ok(Response::Refused(refusal)),
        }
    }

    /// Waits for the response to a request in a table of leases.
    async fn served(&self, partition: PartitionId, tag: u64, timeout_ms: u32) -> Response {
        for waited_ms in 0..=timeout_ms {
            // Participants count their timeout in entries.
            if waited_ms % 16 == 15 {
                self.world().advance(partition);
                self.world().settle();
            }
            self.world().serve_leases(partition);
            if let Some(response) = self.world().served.remove(&tag) {
                return response;
            }
            sleep(MS).await;
        }
        self.world().leases.entry(partition).or_default().cancel(tag);
        Response::Unchanged
    }

    async fn wait(&self, request: Request) -> Result<Response, RpcError> {
        let Request::Wait { partition, watch, timeout_ms, .. } = request.clone() else {
            panic!("no wait");
        };
        if matches!(watch, Watch::Lease(_) | Watch::EndLease { .. }) {
            if let Some(response) = self.world().too_late(&request) {
                return Ok(response);
            }
            let tag = self.world().ask_lease(partition, &watch);
            return Ok(self.served(partition, tag, timeout_ms).await);
        }
        if let Watch::Elements { key, want, place } = &watch {
            let tag = self.world().ask_for_elements(partition, (key, *place, *want));
            for _ in 0..timeout_ms {
                if !self.world().waits_for_elements(partition, key, tag) {
                    return Ok(Response::Answer { answer: QueryResult::ElementReady, stale: false });
                }
                sleep(MS).await;
            }
            self.world().blocked.cancel(tag);
            return Ok(Response::Unchanged);
        }
        if let Watch::Prefix { .. } = &watch {
            // No keys are recorded, so the watcher lists them again and again.
            sleep(100 * MS).await;
            let index = self.world().changed.get(&partition).copied().unwrap_or(0);
            let position = Position { term: 1, index };
            let answer = QueryResult::Changes { position, changes: None };
            return Ok(self.world().too_late(&request).unwrap_or(Response::Answer { answer, stale: false }));
        }
        for _ in 0..timeout_ms {
            sleep(MS).await;
            if let Some(response) = self.world().too_late(&request) {
                return Ok(response);
            }
            self.world().advance(partition);
            if let Some(answer) = self.world().partitions[partition.0 as usize].look(&watch) {
                return Ok(Response::Answer { answer, stale: false });
            }
        }
        Ok(Response::Unchanged)
    }
}

/// A client whose clock is `ahead` milliseconds ahead of the runtime's timers.
pub fn client_over(rpc: impl Rpc, seed: u64, ahead: Arc<AtomicU64>) -> Client {
    let start = Instant::now();
    let clock =
        move || Timestamp::ZERO + start.elapsed() + Duration::from_millis(ahead.load(Ordering::Relaxed));
    crate::handle::client_over(rpc, Arc::new(clock), StdRng::seed_from_u64(seed))
}
