//! Whole nodes in simulated time, one scenario at a time.
//!
//! The [simulator](crate) provides the world, without its random faults: here the test decides what goes wrong.
//! A scenario needs few verbs: start, kill, cut, heal, leave, put, get, run. Each test runs with several seeds, and a
//! panic names the one that failed.

mod copies;
mod disks;
mod growth;
mod large;
mod machines;
mod members;
mod networks;
mod one_of_three;
mod peers;
mod policy;
mod recovery;
mod redeployment;
mod second_swarms;
mod stale_reads;
mod starts;
mod upgrades;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::FutureExt as _;
use rand::RngExt;

use crate::checks::invariants::no_removed_voter;
use crate::world::library::Library;
use crate::world::{Alarm, CallId, Setting, StepOutcome, World};
use roundtable_client::Client;
use roundtable_core::id::{NodeId, PartitionId, SessionId, SwarmId};
use roundtable_core::seeds::seeds;
use roundtable_core::time::Timestamp;
use roundtable_net::future::boxed;
use roundtable_protocol::{NodeEvent, Protocol};
use roundtable_ring::PartitionCount;
use roundtable_state_machine::{Operation, Origin, Query, QueryResult, Reply};
use roundtable_wire::{
    Consistency, Discard, Leave, Message, NodeResponse, Refusal, Request, Response, Status, View,
};

const PARTITIONS: u32 = 16;
/// Time between a client's attempts.
const RETRY: Duration = Duration::from_millis(20);
/// The test's own requests have this number and higher ones; those of real clients, lower ones.
const FIRST_CALL: u64 = 1 << 32;

struct Scenario {
    seed: u64,
    world: World,
    library: Library,
    /// Responses to the test's own requests.
    responses: BTreeMap<CallId, Option<Response>>,
    next_call: u64,
    writes: u64,
    /// The test has broken an assumption of Raft, so the simulator's checks fail.
    expects_violations: bool,
}

impl Scenario {
    fn new(seed: u64) -> Self {
        let setting = Setting {
            has_short_slices: false,
            partitions: PARTITIONS,
            replace_after: Duration::from_secs(30),
            gain_ppm: 0,
            linking_ms: (1, 10),
        };
        let world = World::new(seed, setting);
        let library = Library::new(world.now);
        Self {
            seed,
            world,
            library,
            responses: BTreeMap::new(),
            next_call: FIRST_CALL,
            writes: 0,
            expects_violations: false,
        }
    }

    // -- verbs --

    /// Starts a node, which links to all others within a few milliseconds.
    fn start(&mut self) -> NodeId {
        self.world.start(false, false)
    }

    /// Starts `size` nodes, and waits until they are in one swarm with all replicas in place.
    fn swarm(&mut self, size: usize) -> Vec<NodeId> {
        let nodes: Vec<NodeId> = (0..size).map(|_| self.start()).collect();
        self.settle();
        nodes
    }

    /// Starts a node with a data directory.
    fn start_durable(&mut self) -> NodeId {
        self.world.start(true, false)
    }

    /// A random number below `count`, drawn from the seed.
    fn index(&mut self, count: usize) -> usize {
        self.world.rng.random_range(0..count)
    }

    fn kill(&mut self, node: NodeId) {
        self.world.crash(node, false);
        self.world.machines.get_mut(&node).unwrap().is_gone = true;
    }

    /// Cuts the network between the two sides; the links notice it after a while.
    fn cut(&mut self, left: &[NodeId], right: &[NodeId]) {
        for a in left {
            for b in right {
                self.world.block(*a, *b);
                self.world.block(*b, *a);
            }
        }
    }

    fn leave(&mut self, node: NodeId) {
        self.run_until(Duration::from_secs(20), "it has left", |scenario| {
            if !scenario.world.machines[&node].is_leaving {
                // Refused while a partition elects its leader.
                scenario.world.leave(node);
            }
            scenario.world.machines[&node].is_gone
        });
    }

    /// The swarm id for a request to `node`.
    fn swarm_of(&self, node: NodeId) -> SwarmId {
        self.world.swarm_of(node)
    }

    /// Puts until the write is acknowledged, as a client does: same origin, next node after a refusal.
    fn put(&mut self, via: &[NodeId], key: &str, value: &str) -> Reply {
        let partition = partition_of(key);
        let operation = Operation::Put { key: key.into(), value: value.into(), ttl_ms: None };
        let origin = Origin { session: SessionId(7), sequence: self.writes, settled_below: self.writes };
        self.writes += 1;
        let deadline = self.now() + Duration::from_secs(5);
        for attempt in 0.. {
            let node = via[attempt % via.len()];
            let swarm = self.swarm_of(node);
            let operation = operation.clone();
            let request = Request::Write { swarm, partition, origin, turn: 0, operation, forwarded: false };
            if let Some(Response::Reply(reply)) = self.call(node, request) {
                return reply;
            }
            assert!(self.now() < deadline, "seed {}: put of {key} takes longer than 5 s", self.seed);
            self.run(RETRY);
        }
        unreachable!()
    }

    /// A linearizable get, retried as a client does.
    fn get(&mut self, via: &[NodeId], key: &str) -> Option<String> {
        let deadline = self.now() + Duration::from_secs(5);
        for attempt in 0.. {
            let node = via[attempt % via.len()];
            let request = read(self.swarm_of(node), key, Consistency::Linearizable);
            if let Some(Response::Answer { answer: QueryResult::Entry(entry), .. }) = self.call(node, request)
            {
                return entry.map(|entry| String::from_utf8(entry.value).unwrap());
            }
            assert!(self.now() < deadline, "seed {}: get of {key} takes longer than 5 s", self.seed);
            self.run(RETRY);
        }
        unreachable!()
    }

    /// Sends one request to one node; `None`: no response within a second.
    fn call(&mut self, node: NodeId, request: impl Into<Request>) -> Option<Response> {
        self.call_within(Duration::from_secs(1), node, request)
    }

    fn call_within(
        &mut self,
        limit: Duration,
        node: NodeId,
        request: impl Into<Request>,
    ) -> Option<Response> {
        let id = CallId(self.next_call);
        self.next_call += 1;
        self.world.ask(node, id, request.into());
        let deadline = self.now() + limit;
        while !self.responses.contains_key(&id) && self.step(deadline) {}
        self.responses.remove(&id).flatten()
    }

    /// Runs until a real client has done this work.
    fn run_client<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &mut self,
        limit: Duration,
        work: impl FnOnce(Client) -> F,
    ) -> T {
        let client = self.library.client(&mut self.world);
        let task = self.library.spawn(&mut self.world, boxed(work(client)));
        self.run_until(limit, "the client is done", |_| task.is_finished());
        task.now_or_never().unwrap().unwrap()
    }

    fn run(&mut self, duration: Duration) {
        let until = self.now() + duration;
        while self.step(until) {}
    }

    fn run_until(&mut self, limit: Duration, what: &str, done: impl Fn(&mut Self) -> bool) {
        let until = self.now() + limit;
        while !done(self) {
            assert!(self.step(until), "seed {}: not within {limit:?}: {what}", self.seed);
        }
    }

    /// Runs the next event, unless it is after `until`.
    fn step(&mut self, until: Timestamp) -> bool {
        let outcome = self.world.step(until);
        self.world.violation.take_if(|_| self.expects_violations);
        assert_eq!(self.world.violation, None, "seed {}", self.seed);
        match outcome {
            Some(StepOutcome::Answer(id, response)) if id.0 < FIRST_CALL => {
                self.library.answered(&mut self.world, id, response);
                self.library.run_ready(&mut self.world);
            }
            Some(StepOutcome::Alarm(Alarm::Library)) => self.library.tick(&mut self.world),
            Some(StepOutcome::Answer(id, response)) => drop(self.responses.insert(id, response)),
            Some(StepOutcome::Inside | StepOutcome::Alarm(_)) => {}
            None => return false,
        }
        true
    }

    /// Runs until all nodes are in one swarm, and every partition has its replicas and its leader where the ring
    /// wants them.
    fn settle(&mut self) {
        let until = self.now() + Duration::from_secs(15);
        while !self.in_place() {
            assert!(self.now() < until, "seed {}: not in place: {}", self.seed, self.world.groups());
            self.run(Duration::from_millis(10));
        }
    }

    // -- checks --

    fn now(&self) -> Timestamp {
        self.world.now
    }

    fn protocol(&self, node: NodeId) -> &Protocol {
        self.world.protocol(node).unwrap()
    }

    /// The replicas that a node says it holds.
    fn replicas(&self, node: NodeId) -> BTreeSet<PartitionId> {
        self.protocol(node).replicas().into_iter().map(|status| status.partition).collect()
    }

    fn in_place(&mut self) -> bool {
        let swarms = self.world.swarms();
        swarms.len() == 1
            && !swarms.contains(&None)
            && no_removed_voter::check(&mut self.world).is_ok()
            && no_removed_voter::owners_lead(&mut self.world)
    }

    fn put_all(&mut self, via: &[NodeId], keys: impl Iterator<Item = String>, value: &str) {
        for key in keys {
            self.put(via, &key, value);
        }
    }

    #[track_caller]
    fn assert_all(&mut self, via: &[NodeId], keys: impl Iterator<Item = String>, value: &str) {
        for key in keys {
            assert_eq!(self.get(via, &key).as_deref(), Some(value), "{key}, seed {}", self.seed);
        }
    }
}

fn partition_of(key: &str) -> PartitionId {
    let count = PartitionCount::new(PARTITIONS).unwrap();
    count.partition_of(roundtable_ring::RingPosition::of_key(key.as_bytes()))
}

fn read(swarm: SwarmId, key: &str, consistency: Consistency) -> Request {
    let query = Query::Get { key: key.into() };
    Request::Read { swarm, partition: partition_of(key), consistency, query, forwarded: false }
}

fn keys(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|index| format!("key{index}"))
}

fn for_seeds(test: impl Fn(&mut Scenario)) {
    for seed in seeds(2) {
        test(&mut Scenario::new(seed));
    }
}

#[test]
#[ignore = "slow"]
fn nodes_started_together_end_in_one_swarm() {
    for_seeds(|scenario| {
        for _ in 0..5 {
            scenario.start();
            let pause = Duration::from_millis(scenario.world.rng.random_range(0..100));
            scenario.run(pause);
        }
        scenario.settle();
        let created = |event: &&NodeEvent| matches!(event, NodeEvent::Created(_));
        assert_eq!(scenario.world.events.values().flatten().filter(created).count(), 1);
    });
}

#[test]
#[ignore = "slow"]
fn a_value_put_through_any_node_is_read_through_all() {
    for_seeds(|scenario| {
        let nodes = scenario.swarm(4);
        for (index, key) in keys(20).enumerate() {
            scenario.put(&[nodes[index % 4]], &key, "value");
            for node in &nodes {
                assert_eq!(scenario.get(&[*node], &key).as_deref(), Some("value"));
            }
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_crash_loses_nothing_and_recovery_is_fast() {
    for_seeds(|scenario| {
        let mut nodes = scenario.swarm(5);
        scenario.put_all(&nodes, keys(40), "before");
        let victim = nodes.remove(scenario.world.rng.random_range(0..5));
        scenario.kill(victim);
        let killed = scenario.now();
        for key in keys(40) {
            assert_eq!(scenario.get(&nodes, &key).as_deref(), Some("before"));
            scenario.put(&nodes, &key, "after");
        }
        let took = scenario.now().since(killed);
        assert!(took < Duration::from_millis(500), "seed {}: {took:?}", scenario.seed);
        // After a while, its replicas are rebuilt on other nodes.
        scenario.run(Duration::from_secs(40));
        scenario.settle();
        scenario.assert_all(&nodes, keys(40), "after");
    });
}

#[test]
#[ignore = "slow"]
fn a_minority_serves_only_stale_reads_and_the_majority_continues() {
    for_seeds(|scenario| {
        let nodes = scenario.swarm(3);
        scenario.put_all(&nodes, keys(10), "before");
        scenario.run(Duration::from_secs(1));
        let (minority, majority) = (nodes[0], &nodes[1..]);
        let swarm = scenario.swarm_of(minority);
        scenario.cut(&[minority], majority);
        scenario.run(Duration::from_secs(3));
        for key in keys(10) {
            scenario.put(majority, &key, "after");
            let refused = scenario.call(minority, read(swarm, &key, Consistency::Linearizable));
            assert_eq!(refused, Some(Response::Refused(Refusal::NoQuorum)), "seed {}", scenario.seed);
            let stale = scenario.call(minority, read(swarm, &key, Consistency::Stale));
            let Some(Response::Answer { answer: QueryResult::Entry(Some(entry)), stale: true }) = stale
            else {
                panic!("seed {}: {stale:?}", scenario.seed);
            };
            assert_eq!(entry.value, b"before");
        }
        scenario.world.heal();
        scenario.run(Duration::from_secs(10));
        scenario.settle();
        scenario.assert_all(&[minority], keys(10), "after");
    });
}

#[test]
#[ignore = "slow"]
fn nodes_join_and_leave_and_nothing_is_lost() {
    for_seeds(|scenario| {
        let mut nodes = scenario.swarm(1);
        scenario.put_all(&nodes, keys(30), "value");
        for _ in 0..4 {
            nodes.push(scenario.start());
            scenario.settle();
        }
        while nodes.len() > 1 {
            let leaver = nodes.remove(scenario.world.rng.random_range(0..nodes.len()));
            scenario.leave(leaver);
            assert!(scenario.world.events[&leaver].contains(&NodeEvent::Left));
            scenario.assert_all(&nodes, keys(30), "value");
        }
        assert_eq!(scenario.replicas(nodes[0]).len(), PARTITIONS as usize);
    });
}

#[test]
fn a_client_that_asks_the_last_node_to_leave_is_told_what_would_be_lost() {
    for_seeds(|scenario| {
        let last = scenario.swarm(1)[0];
        scenario.put(&[last], "key0", "value");
        scenario.put(&[last], "key1", "value");
        let Some(Response::Refused(Refusal::BadRequest(why))) = scenario.call(last, Leave) else {
            panic!("seed {}: not refused", scenario.seed);
        };
        assert_eq!(why, "this node has the only copy of 2 keys");
        scenario.run(Duration::from_secs(60));
        assert_eq!(scenario.get(&[last], "key0").as_deref(), Some("value"));
        scenario.call(last, Discard);
        scenario.run_until(Duration::from_secs(1), "it has left", |scenario| {
            scenario.world.machines[&last].is_gone
        });
        let lost = NodeEvent::Lost { what: "2 keys".to_owned() };
        assert!(scenario.world.events[&last].contains(&lost), "seed {}", scenario.seed);
    });
}

#[test]
fn the_last_node_leaves_if_it_holds_nothing() {
    let mut scenario = Scenario::new(1);
    let last = scenario.swarm(1)[0];
    assert_eq!(scenario.call(last, Leave), Some(Response::Node(NodeResponse::Leave(()))));
    scenario
        .run_until(Duration::from_secs(1), "it has left", |scenario| scenario.world.machines[&last].is_gone);
}

#[test]
#[ignore = "slow"]
fn a_node_does_not_leave_a_partition_without_quorum() {
    for_seeds(|scenario| {
        let nodes = scenario.swarm(2);
        scenario.put(&nodes, "key", "value");
        // A follower learns last that a write is committed.
        scenario.run(Duration::from_secs(1));
        scenario.kill(nodes[1]);
        scenario.run(Duration::from_secs(3));
        // While the other node keeps its position on the ring, and afterwards.
        for _ in 0..2 {
            let answer = scenario.call(nodes[0], Leave);
            assert_eq!(answer, Some(Response::Refused(Refusal::NoQuorum)), "seed {}", scenario.seed);
            scenario.run(Duration::from_secs(60));
        }
        assert_eq!(scenario.replicas(nodes[0]).len(), PARTITIONS as usize);
        // When its process ends, it leaves in any case, and reports the loss.
        scenario.world.with(nodes[0], Protocol::leave);
        scenario.run_until(Duration::from_secs(60), "it has ended", |scenario| {
            scenario.world.machines[&nodes[0]].is_gone
        });
        let lost = NodeEvent::Lost { what: "1 key".to_owned() };
        assert!(scenario.world.events[&nodes[0]].contains(&lost), "seed {}", scenario.seed);
    });
}

#[test]
fn a_leaving_node_stays_if_no_node_can_take_over() {
    for_seeds(|scenario| {
        let nodes = scenario.swarm(2);
        scenario.put_all(&nodes, keys(20), "value");
        assert_eq!(scenario.call(nodes[0], Leave), Some(Response::Node(NodeResponse::Leave(()))));
        scenario.kill(nodes[1]);
        scenario.run(Duration::from_secs(60));
        let Some(Response::Node(NodeResponse::Status(status))) = scenario.call(nodes[0], Status) else {
            panic!("seed {}: it has gone", scenario.seed);
        };
        assert!(!status.leaving && !status.replicas.is_empty(), "seed {}", scenario.seed);
        let not_left = |event: &NodeEvent| matches!(event, NodeEvent::NotLeft { .. });
        assert!(scenario.world.events[&nodes[0]].iter().any(not_left), "seed {}", scenario.seed);
    });
}

#[test]
#[ignore = "slow"]
fn of_two_nodes_told_to_leave_at_once_one_stays() {
    for_seeds(|scenario| {
        let nodes = scenario.swarm(2);
        scenario.put_all(&nodes, keys(20), "value");
        for node in &nodes {
            scenario.world.leave(*node);
        }
        scenario.run(Duration::from_secs(60));
        let up: Vec<NodeId> = scenario.world.up();
        scenario.assert_all(&up, keys(20), "value");
    });
}

#[test]
fn a_stopping_node_hands_over_its_leaderships_and_gets_none_back() {
    for_seeds(|scenario| {
        let nodes = scenario.swarm(3);
        let stopping = nodes[scenario.world.rng.random_range(0..3)];
        let leads = |scenario: &Scenario| {
            let replicas = scenario.protocol(stopping).replicas();
            replicas.iter().filter(|replica| replica.leader == Some(stopping)).count()
        };
        assert!(leads(scenario) > 0, "seed {}", scenario.seed);
        scenario.world.with(stopping, Protocol::hand_over);
        let handed_over = |scenario: &mut Scenario| scenario.protocol(stopping).has_handed_over();
        scenario.run_until(Duration::from_millis(200), "all is handed over", handed_over);
        // It still owns partitions and is linked, so their leaders know that it could lead them.
        for _ in 0..20 {
            scenario.run(Duration::from_millis(50));
            assert_eq!(leads(scenario), 0, "seed {}", scenario.seed);
        }
        let others: Vec<NodeId> = nodes.into_iter().filter(|node| *node != stopping).collect();
        scenario.put(&others, "key", "value");
    });
}

#[test]
fn a_node_told_to_join_waits_until_there_is_a_swarm() {
    let mut scenario = Scenario::new(1);
    scenario.world.start(false, true);
    scenario.run(Duration::from_secs(60));
    assert_eq!(scenario.world.swarms(), BTreeSet::from([None]));
    scenario.start();
    scenario.settle();
}

#[test]
fn a_lost_hello_is_repeated() {
    let mut scenario = Scenario::new(5);
    scenario.swarm(2);
    scenario.world.network.conditions.loss = 1.0;
    // If it were not told to join, it would create a swarm.
    let third = scenario.world.start(false, true);
    scenario.run(Duration::from_millis(50));
    assert_eq!(scenario.world.swarm_of(third), SwarmId(0), "nothing was lost");
    scenario.world.network.conditions.loss = 0.0;
    scenario.settle();
}

#[test]
fn a_node_that_has_left_does_not_delay_a_new_swarm() {
    let mut scenario = Scenario::new(3);
    let gone = scenario.start();
    scenario.settle();
    scenario.world.with(gone, Protocol::leave);
    // Start nodes until one would wait for it: only the smallest id without a swarm creates one.
    let newcomer = loop {
        let newcomer = scenario.start();
        if newcomer > gone {
            break newcomer;
        }
        scenario.kill(newcomer);
    };
    scenario.run(Duration::from_secs(5));
    assert!(scenario.protocol(newcomer).swarm_id().is_some());
}

#[test]
#[ignore = "slow"]
fn a_new_member_places_nothing_on_long_dead_members() {
    let mut scenario = Scenario::new(1);
    let mut nodes = scenario.swarm(4);
    let victim = nodes.remove(1);
    scenario.kill(victim);
    scenario.run(Duration::from_secs(60));
    scenario.settle();
    let joiner = scenario.start();
    for _ in 0..50 {
        scenario.run(Duration::from_millis(100));
        let Some(Response::Node(NodeResponse::View(view))) = scenario.call(joiner, View) else { continue };
        assert!(!view.members.iter().any(|member| member.node == victim && member.on_ring));
    }
    scenario.settle();
}

#[test]
#[ignore = "slow"]
fn a_crash_at_the_end_of_a_move_leaves_every_partition_a_quorum() {
    // The worst moment: a leader has just removed a voter, and dies before the others know.
    for seed in seeds(6) {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.swarm(4);
        scenario.kill(nodes[1]);
        scenario.run(Duration::from_secs(5));
        for partition in (0..PARTITIONS).map(PartitionId) {
            let up = scenario.world.up();
            let served = up.iter().map(|node| scenario.protocol(*node)).any(|protocol| {
                protocol.replicas().iter().any(|replica| replica.partition == partition && replica.has_quorum)
            });
            assert!(served, "seed {seed}: {partition} is down");
        }
    }
}

#[test]
fn a_node_that_joined_as_the_last_member_left_looks_again() {
    let mut scenario = Scenario::new(11);
    let last = scenario.start();
    scenario.settle();
    // It was told to leave, and has not started yet.
    let now = scenario.now();
    let machine = scenario.world.machines.get_mut(&last).unwrap();
    let shown = machine.clock.show(now);
    machine.protocol.as_mut().unwrap().leave(shown);
    let joiner = scenario.start();
    // The link comes up, and the hello is answered, before the leaving node has told any other.
    scenario.run(Duration::from_millis(50));
    scenario.world.with(last, |_, _| {});
    scenario.run(Duration::from_secs(30));
    assert_eq!(scenario.replicas(joiner).len(), PARTITIONS as usize);
}

#[test]
fn a_request_for_another_swarm_is_not_served() {
    let mut scenario = Scenario::new(1);
    let nodes = scenario.swarm(2);
    scenario.put(&nodes, "k", "v");
    let other = SwarmId(scenario.swarm_of(nodes[0]).0 ^ 1);
    for node in nodes {
        for consistency in [Consistency::Linearizable, Consistency::Stale] {
            let answer = scenario.call(node, read(other, "k", consistency));
            assert_eq!(answer, Some(Response::Refused(Refusal::OtherSwarm)));
        }
    }
}

/// Tells these nodes that their swarm has dissolved.
fn say_dissolved(scenario: &mut Scenario, nodes: &[NodeId]) {
    let from = scenario.swarm_of(nodes[0]);
    let message = Message::Dissolved { from, into: SwarmId(from.0 ^ 1) };
    for (at, node) in nodes.iter().enumerate() {
        let (peer, message) = (nodes[(at + 1) % nodes.len()], message.clone());
        scenario.world.with(*node, |protocol, now| protocol.message(peer, message, now));
    }
}

#[test]
fn a_message_does_not_dissolve_a_swarm_with_data() {
    for_seeds(|scenario| {
        let nodes: Vec<NodeId> = (0..3).map(|_| scenario.start_durable()).collect();
        scenario.settle();
        let swarm = scenario.swarm_of(nodes[0]);
        scenario.put(&nodes, "key0", "value");
        scenario.run(Duration::from_secs(1));
        say_dissolved(scenario, &nodes);
        for node in &nodes {
            assert_eq!(scenario.swarm_of(*node), swarm, "seed {}: it left its swarm", scenario.seed);
        }
        assert_eq!(scenario.get(&nodes, "key0").as_deref(), Some("value"));
    });
}

#[test]
fn an_empty_swarm_dissolves_when_told_so() {
    for_seeds(|scenario| {
        let nodes: Vec<NodeId> = (0..3).map(|_| scenario.start_durable()).collect();
        scenario.settle();
        let swarm = scenario.swarm_of(nodes[0]);
        say_dissolved(scenario, &nodes);
        for node in &nodes {
            assert_ne!(scenario.swarm_of(*node), swarm, "seed {}", scenario.seed);
        }
    });
}
