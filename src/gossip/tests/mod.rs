//! Simulates whole swarms in one thread, over a network that delays and loses messages and breaks links.

#![expect(clippy::print_stdout, reason = "measurements, shown by --nocapture")]

mod evidence;
mod hostile;

use std::collections::BTreeMap;
use std::time::Duration;

use hostile::forged;
use proptest::prelude::*;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::identity::{Entry, Gossip, Identity, SwimState};
use super::*;
use roundtable_core::codec;
use roundtable_core::member::SMALL_SWARM;

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// Seeds per scenario.
const SEEDS: u64 = 1;

/// Most gossip for each link in the first 10 s of a swarm, in bytes.
const MAX_BYTES_PER_LINK: u64 = 4000;

/// How long a broken link remains unnoticed.
const LINK_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
enum Event {
    Deliver { from: usize, to: usize, bytes: Vec<u8> },
    LinkUp(usize, usize),
    LinkDown(usize, usize),
}

struct Swarm {
    now: Timestamp,
    rng: StdRng,
    nodes: Vec<Option<Membership>>,
    ids: Vec<NodeId>,
    /// Nodes of different groups cannot reach each other.
    group: Vec<usize>,
    /// Two nodes that cannot reach each other, though each reaches all others.
    severed: Option<(usize, usize)>,
    loss: f64,
    events: BTreeMap<(Timestamp, u64), Event>,
    event_count: u64,
    /// All changes: time, observer, change.
    changes: Vec<(Timestamp, usize, Change)>,
    messages: u64,
    bytes: u64,
    /// Number of calls of `handle_deadline`.
    deadlines: u64,
}

impl Swarm {
    fn new(count: usize, seed: u64) -> Self {
        let mut swarm = Self {
            // The nodes' clocks don't start at zero.
            now: Timestamp::ZERO + secs(1000),
            rng: StdRng::seed_from_u64(seed),
            nodes: Vec::new(),
            ids: Vec::new(),
            group: Vec::new(),
            severed: None,
            loss: 0.0,
            events: BTreeMap::new(),
            event_count: 0,
            changes: Vec::new(),
            messages: 0,
            bytes: 0,
            deadlines: 0,
        };
        for _ in 0..count {
            swarm.start();
        }
        swarm
    }

    /// Starts another node, linked with its whole group.
    fn start(&mut self) -> usize {
        let index = self.nodes.len();
        self.ids.push(NodeId::from_public_key(self.rng.random()));
        self.nodes.push(None);
        self.group.push(0);
        self.restart(index, 1);
        index
    }

    /// Restarts a node with the same id.
    fn restart(&mut self, index: usize, incarnation: u64) {
        let id = self.ids[index];
        let me = Me { node: id, addresses: vec![format!("/ip4/10.0.0.{index}/tcp/4747")], weight: 1 };
        let rng = StdRng::seed_from_u64(self.rng.random());
        self.nodes[index] =
            Some(Membership::new(me, incarnation, MembershipConfig::default(), rng, self.now));
        for other in 0..self.nodes.len() {
            if other != index {
                self.link(index, other);
            }
        }
    }

    fn link(&mut self, a: usize, b: usize) {
        if self.nodes[a].is_some() && self.nodes[b].is_some() && self.group[a] == self.group[b] {
            let delay = Duration::from_millis(self.rng.random_range(1..100));
            self.at(delay, Event::LinkUp(a, b));
            self.at(delay, Event::LinkUp(b, a));
        }
    }

    fn at(&mut self, after: Duration, event: Event) {
        self.events.insert((self.now + after, self.event_count), event);
        self.event_count += 1;
    }

    fn kill(&mut self, index: usize) {
        self.nodes[index] = None;
        for other in self.running() {
            self.at(Duration::from_millis(50), Event::LinkDown(other, index));
        }
    }

    fn regroup(&mut self, group: impl Fn(usize) -> usize) {
        let before = std::mem::take(&mut self.group);
        self.group = (0..before.len()).map(group).collect();
        for a in self.running() {
            for b in self.running() {
                let (was, is) = (before[a] == before[b], self.group[a] == self.group[b]);
                if was && !is {
                    self.at(LINK_TIMEOUT, Event::LinkDown(a, b));
                } else if !was && is && a < b {
                    self.link(a, b);
                }
            }
        }
    }

    fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|index| self.nodes[*index].is_some()).collect()
    }

    fn node(&mut self, index: usize) -> &mut Membership {
        self.nodes[index].as_mut().expect("running")
    }

    fn drain(&mut self, index: usize) {
        while let Some(output) = self.nodes[index].as_mut().and_then(Membership::poll_output) {
            match output {
                Output::Changed(change) => self.changes.push((self.now, index, change)),
                Output::Forgotten { .. } => {}
                Output::Send { to, bytes } => {
                    self.messages += 1;
                    self.bytes += bytes.len() as u64;
                    let to = self.ids.iter().position(|id| *id == to).expect("a node of ours");
                    if self.rng.random_bool(1.0 - self.loss) {
                        let delay = Duration::from_millis(self.rng.random_range(1..20));
                        self.at(delay, Event::Deliver { from: index, to, bytes });
                    }
                }
            }
        }
    }

    fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        self.run_until(end, |_| false);
        self.now = end;
    }

    /// Runs until `done`, checked after each step, or until `end`. Returns whether `done` was reached.
    fn run_until(&mut self, end: Timestamp, done: impl Fn(&Self) -> bool) -> bool {
        for index in self.running() {
            self.drain(index);
        }
        loop {
            if done(self) {
                return true;
            }
            let event = self.events.first_key_value().map_or(Timestamp::NEVER, |((at, _), _)| *at);
            let deadlines = self
                .running()
                .into_iter()
                .map(|index| (self.nodes[index].as_ref().expect("running").next_deadline(), index));
            let (deadline, index) = deadlines.min().unwrap_or((Timestamp::NEVER, 0));
            if event.min(deadline) > end {
                return false;
            }
            self.now = self.now.max(event.min(deadline));
            let now = self.now;
            if deadline < event {
                self.deadlines += 1;
                self.node(index).handle_deadline(now);
                assert!(self.node(index).next_deadline() > now, "a deadline is not handled twice");
                self.drain(index);
                continue;
            }
            let Some((_, event)) = self.events.pop_first() else {
                return false;
            };
            match event {
                Event::Deliver { from, to, bytes } => {
                    let sender = self.ids[from];
                    let severed = self.severed == Some((from.min(to), from.max(to)));
                    if !severed
                        && self.group[from] == self.group[to]
                        && let Some(node) = &mut self.nodes[to]
                    {
                        node.handle_message(sender, &bytes, now).expect("honest members are understood");
                        self.drain(to);
                    }
                }
                Event::LinkUp(at, other) => {
                    let other_id = self.ids[other];
                    if self.group[at] == self.group[other]
                        && self.nodes[other].is_some()
                        && let Some(node) = &mut self.nodes[at]
                    {
                        node.link_up(other_id);
                        self.drain(at);
                    }
                }
                Event::LinkDown(at, other) => {
                    let other_id = self.ids[other];
                    if (self.group[at] != self.group[other] || self.nodes[other].is_none())
                        && let Some(node) = &mut self.nodes[at]
                    {
                        node.link_down(other_id, now);
                    }
                }
            }
        }
    }

    fn state(&self, at: usize, of: usize) -> Option<MemberState> {
        self.nodes[at].as_ref()?.member(self.ids[of]).map(|member| member.state)
    }

    /// Whether all running nodes see `of` as `state`.
    fn all_see(&self, of: usize, state: MemberState) -> bool {
        self.running().into_iter().filter(|at| *at != of).all(|at| self.state(at, of) == Some(state))
    }

    /// Whether all running nodes see exactly the running nodes as alive.
    fn agree(&self) -> bool {
        self.running().into_iter().all(|at| {
            let node = self.nodes[at].as_ref().expect("running");
            node.members().all(|member| {
                let runs = self
                    .ids
                    .iter()
                    .position(|id| *id == member.node)
                    .is_some_and(|of| self.nodes[of].is_some());
                if runs { member.state == MemberState::Alive } else { !member.state.is_present() }
            }) && self.running().into_iter().all(|of| self.state(at, of).is_some())
        })
    }

    /// Whether all running nodes know each other's current data.
    fn agree_on_data(&self) -> bool {
        let nodes = || self.running().into_iter().filter_map(|at| self.nodes[at].as_ref());
        nodes().all(|node| {
            let says = node.members().find(|member| member.node == node.me()).expect("knows itself");
            nodes().filter_map(|other| other.member(node.me())).all(|known| {
                (&known.addresses, known.weight, known.draining)
                    == (&says.addresses, says.weight, says.draining)
            })
        })
    }

    /// Runs until `done`, at most `limit`. Returns the time it took.
    fn time_until(&mut self, limit: Duration, what: &str, done: impl Fn(&Self) -> bool) -> Duration {
        let start = self.now;
        assert!(self.run_until(start + limit, done), "not within {limit:?}: {what}");
        self.now.since(start)
    }
}

/// A swarm in which all nodes know each other.
fn settled(count: usize, seed: u64) -> Swarm {
    let mut swarm = Swarm::new(count, seed);
    swarm.time_until(secs(2), "all see each other", Swarm::agree);
    swarm.run(Duration::from_millis(3000 + seed * 137 % 1000));
    swarm
}

fn worst(seeds: u64, run: impl Fn(u64) -> Duration) -> Duration {
    (0..seeds).map(run).max().unwrap_or_default()
}

#[test]
fn all_nodes_see_each_other_within_two_seconds() {
    for count in [3, 20] {
        let took = worst(SEEDS, |seed| {
            Swarm::new(count, seed).time_until(secs(2), "all see each other", Swarm::agree)
        });
        println!("{count} nodes: all see each other after at most {took:?}");
    }
}

#[test]
fn a_killed_node_is_dead_to_all_within_eight_seconds() {
    for count in [3, 20] {
        let took = worst(SEEDS, |seed| {
            let mut swarm = settled(count, seed);
            swarm.kill(1);
            swarm.time_until(secs(8), "dead for all", |swarm| swarm.all_see(1, MemberState::Dead))
        });
        println!("{count} nodes: a killed one is dead for all after at most {took:?}");
    }
}

#[test]
fn a_hanging_node_is_declared_dead() {
    let took = worst(SEEDS, |seed| {
        let mut swarm = settled(20, seed);
        swarm.nodes[1] = None;
        swarm.time_until(secs(15), "dead for all", |swarm| swarm.all_see(1, MemberState::Dead))
    });
    println!("20 nodes: one that hangs is dead for all after at most {took:?}");
}

#[test]
fn a_pair_without_a_link_stays_alive_to_each_other() {
    let mut swarm = settled(5, 3);
    let (now, a, b) = (swarm.now, swarm.ids[0], swarm.ids[1]);
    swarm.severed = Some((0, 1));
    swarm.node(0).link_down(b, now);
    swarm.node(1).link_down(a, now);
    swarm.changes.clear();
    swarm.run(secs(120));
    assert!(swarm.agree());
    assert!(swarm.changes.iter().all(|(_, _, change)| change.member.state != MemberState::Dead));
}

#[test]
fn suspicion_is_reported_before_death() {
    use MemberState::{Alive, Dead, Suspect};
    let expected = [(None, Alive), (Some(Alive), Suspect), (Some(Suspect), Dead)];
    let mut swarm = settled(3, 5);
    swarm.kill(1);
    swarm.run(secs(8));
    let of_killed: Vec<_> = swarm
        .changes
        .iter()
        .filter(|(_, at, change)| *at == 0 && change.member.node == swarm.ids[1])
        .map(|(_, _, change)| (change.before, change.member.state))
        .collect();
    assert_eq!(of_killed, expected);
}

#[test]
fn a_leaving_node_has_left_for_all_within_a_second() {
    for count in [3, 20] {
        let took = worst(SEEDS, |seed| {
            let mut swarm = settled(count, seed);
            let now = swarm.now;
            swarm.node(2).leave(now);
            let took = swarm.time_until(secs(1), "left for all", |swarm| swarm.all_see(2, MemberState::Left));
            // Its process keeps running for a while, with its links.
            swarm.run(secs(2));
            swarm.kill(2);
            swarm.run(secs(40));
            assert!(swarm.all_see(2, MemberState::Left));
            assert!(swarm.agree());
            took
        });
        println!("{count} nodes: one that leaves has left for all after at most {took:?}");
    }
}

#[test]
fn a_node_without_data_that_has_one_link_has_left_for_all() {
    for seed in 0..SEEDS {
        let mut swarm = settled(8, seed);
        let me = Me { node: swarm.ids[0], addresses: Vec::new(), weight: 0 };
        let rng = StdRng::seed_from_u64(seed);
        swarm.nodes[0] = Some(Membership::new(me, 2, MembershipConfig::default(), rng, swarm.now));
        swarm.link(0, 1);
        swarm.run(secs(2));
        let (now, ids) = (swarm.now, swarm.ids.clone());
        swarm.node(0).leave(now);
        while let Some(output) = swarm.node(0).poll_output() {
            if let Output::Send { to, bytes } = output
                && to == ids[1]
            {
                swarm.node(1).handle_message(ids[0], &bytes, now).unwrap();
            }
        }
        swarm.kill(0);
        swarm.time_until(secs(3), "left for all", |swarm| swarm.all_see(0, MemberState::Left));
        swarm.run(secs(30));
        assert!((1..8).all(|at| swarm.state(at, 0).is_none()), "it is forgotten");
    }
}

#[test]
fn a_leaving_node_has_left_even_if_messages_are_lost() {
    for seed in 0..SEEDS {
        let mut swarm = settled(20, seed);
        swarm.loss = 0.2;
        let now = swarm.now;
        swarm.node(2).leave(now);
        swarm.time_until(secs(3), "left for all", |swarm| swarm.all_see(2, MemberState::Left));
        swarm.kill(2);
    }
}

#[test]
#[ignore = "slow"]
fn all_views_agree_within_ten_seconds_after_a_partition() {
    for (count, minority) in [(3, 1), (5, 2), (20, 10)] {
        let took = worst(SEEDS, |seed| {
            let mut swarm = settled(count, seed);
            swarm.regroup(|index| usize::from(index < minority));
            swarm.run(secs(60));
            assert_eq!(swarm.state(0, count - 1), Some(MemberState::Dead));
            assert_eq!(swarm.state(count - 1, 0), Some(MemberState::Dead));
            swarm.regroup(|_| 0);
            let took = swarm.time_until(secs(10), "equal views", Swarm::agree);
            swarm.run(secs(60));
            assert!(swarm.agree(), "not for long");
            took
        });
        println!("{count} nodes: equal views at most {took:?} after the heal");
    }
}

#[test]
fn a_short_partition_declares_no_member_dead() {
    for seed in 0..SEEDS {
        let mut swarm = settled(5, seed);
        swarm.regroup(|index| usize::from(index < 2));
        swarm.run(Duration::from_millis(1500));
        swarm.regroup(|_| 0);
        swarm.time_until(secs(10), "equal views", Swarm::agree);
        let dead = swarm.changes.iter().filter(|(_, _, change)| change.member.state == MemberState::Dead);
        assert_eq!(dead.count(), 0, "seed {seed}");
    }
}

#[test]
fn a_node_that_restarts_with_a_new_id_joins() {
    for seed in 0..2 {
        let mut swarm = settled(5, seed);
        swarm.kill(1);
        swarm.run(secs(1));
        let restarted = swarm.start();
        swarm.time_until(secs(2), "joined", |swarm| swarm.all_see(restarted, MemberState::Alive));
        swarm.time_until(secs(8), "equal views", Swarm::agree);
        assert!(swarm.all_see(1, MemberState::Dead));
    }
}

#[test]
fn a_node_that_restarts_with_its_id_rejoins_with_any_incarnation() {
    for (away, incarnation) in [(1, 1), (1, 9), (20, 1), (20, 9)] {
        for left in [false, true] {
            let mut swarm = settled(5, 7);
            let now = swarm.now;
            swarm.node(1).update_me(Vec::new(), true, now);
            swarm.run(secs(1));
            if left {
                let now = swarm.now;
                swarm.node(1).leave(now);
                swarm.run(secs(1));
            }
            swarm.kill(1);
            swarm.run(secs(away));
            swarm.restart(1, incarnation);
            swarm.time_until(secs(3), "back", Swarm::agree);
            let id = swarm.ids[1];
            swarm.run(secs(40));
            assert!(swarm.agree());
            let member = swarm.node(0).member(id).expect("known").clone();
            assert!(!member.draining && !member.addresses.is_empty(), "its data is old");
        }
    }
}

#[test]
fn a_paused_node_comes_back() {
    for seed in 0..2 {
        let mut swarm = settled(5, seed);
        let paused = swarm.nodes[1].take();
        swarm.kill(1);
        swarm.run(secs(60));
        swarm.nodes[1] = paused;
        let now = swarm.now;
        for other in [0, 2, 3, 4] {
            let id = swarm.ids[other];
            swarm.node(1).link_down(id, now);
        }
        swarm.node(1).handle_deadline(now);
        for other in [0, 2, 3, 4] {
            swarm.link(1, other);
        }
        swarm.time_until(secs(3), "back", Swarm::agree);
        swarm.run(secs(40));
        assert!(swarm.agree());
    }
}

#[test]
#[ignore = "slow"]
fn under_loss_suspicions_are_refuted() {
    let mut suspicions = 0;
    let mut deaths = 0;
    for seed in 0..SEEDS {
        let mut swarm = settled(20, seed);
        swarm.changes.clear();
        swarm.loss = 0.2;
        swarm.run(secs(60));
        let count =
            |state| swarm.changes.iter().filter(|(_, _, change)| change.member.state == state).count();
        suspicions += count(MemberState::Suspect);
        deaths += count(MemberState::Dead);
        swarm.loss = 0.0;
        swarm.time_until(secs(10), "equal views", Swarm::agree);
    }
    println!(
        "20 % loss, {SEEDS} times 60 s of 20 nodes: {suspicions} suspicions, {deaths} deaths, none lasted"
    );
    assert!(suspicions > 0, "no message was lost");
    assert_eq!(deaths, 0);
}

#[test]
fn draining_and_new_addresses_spread() {
    for seed in 0..SEEDS {
        let mut swarm = settled(20, seed);
        let now = swarm.now;
        swarm.node(3).update_me(vec!["/ip4/10.9.9.9/tcp/1".to_owned()], true, now);
        let id = swarm.ids[3];
        swarm.time_until(secs(1), "draining for all", |swarm| {
            swarm.running().into_iter().all(|at| {
                let member = swarm.nodes[at].as_ref().and_then(|node| node.member(id));
                member.is_some_and(|m| m.draining && m.addresses == ["/ip4/10.9.9.9/tcp/1"])
            })
        });
        swarm.run(secs(30));
        assert!(swarm.agree());
        let of_it = |(_, at, change): &&(Timestamp, usize, Change)| *at == 0 && change.member.node == id;
        let last = swarm.changes.iter().rfind(of_it).map(|(_, _, change)| change.clone());
        let last = last.expect("it was reported");
        assert_eq!((last.before, last.member.state), (Some(MemberState::Alive), MemberState::Alive));
        assert!(last.member.draining);
    }
}

#[test]
#[ignore = "slow"]
fn departed_members_are_forgotten_for_good() {
    let mut swarm = settled(4, 1);
    for _ in 0..3 {
        let fleeting = swarm.start();
        swarm.run(secs(2));
        swarm.kill(fleeting);
        swarm.run(secs(20 * 60));
    }
    let newcomer = swarm.start();
    swarm.run(secs(70 * 60));
    for at in [0, 1, 2, 3, newcomer] {
        assert_eq!(swarm.node(at).members().count(), 5, "not only running nodes");
    }
}

#[test]
#[ignore = "slow"]
fn a_swarm_that_is_small_again_revives_no_forgotten_member() {
    let mut swarm = settled(SMALL_SWARM, 3);
    let others = [swarm.start(), swarm.start()];
    let now = swarm.now;
    swarm
        .running()
        .into_iter()
        .for_each(|index| swarm.node(index).set_level(roundtable_core::level::Level::LATEST, now));
    swarm.run(secs(2));
    swarm.kill(others[0]);
    swarm.run(MembershipConfig::default().remember_departed + secs(60));
    assert_eq!(swarm.state(0, others[0]), None);
    swarm.changes.clear();
    swarm.kill(others[1]);
    swarm.run(secs(60));
    let revived = swarm.changes.iter().find(|(_, _, change)| change.member.node == swarm.ids[others[0]]);
    assert!(revived.is_none(), "{revived:?}");
}

#[test]
fn remembered_departed_members_are_limited() {
    let mut swarm = settled(2, 1);
    let (now, from) = (swarm.now, swarm.ids[0]);
    let mut rng = StdRng::seed_from_u64(3);
    for _ in 0..8 {
        let entries = (0..256)
            .map(|_| Entry {
                identity: Identity::named(NodeId::from_public_key(rng.random()), 1),
                refutation: 0,
                swim_state: SwimState::Down,
                remember_ms: 1_000_000,
            })
            .collect();
        let gossip = forged(&Gossip::Exchange { entries, reply: false });
        swarm.node(1).handle_message(from, &gossip, now).expect("accepted");
    }
    swarm.node(1).handle_deadline(now + secs(1));
    assert_eq!(swarm.node(1).members().count(), 2 + MAX_DEPARTED);
}

#[test]
fn an_idle_swarm_is_quiet() {
    let mut swarm = settled(20, 1);
    swarm.run(secs(10));
    (swarm.messages, swarm.bytes, swarm.deadlines) = (0, 0, 0);
    swarm.run(secs(60));
    let per_node_second = |count: u64| count / (20 * 60);
    println!(
        "idle, 20 nodes: {} messages/s, {} bytes/s and {} deadlines/s per node",
        per_node_second(swarm.messages),
        per_node_second(swarm.bytes),
        per_node_second(swarm.deadlines)
    );
    assert!(per_node_second(swarm.messages) <= 5);
    assert!(per_node_second(swarm.bytes) <= 2000);
    // A probe, its timeout, and a regular check, but not five rounds of gossip without changes.
    assert!(per_node_second(swarm.deadlines) <= 4);
}

#[test]
#[ignore = "slow"]
fn the_gossip_of_a_start_grows_with_the_number_of_links() {
    for count in [10, 20, 50] {
        let mut swarm = Swarm::new(count, 1);
        swarm.run(secs(10));
        assert!(swarm.agree());
        let per_link = swarm.bytes / (count * (count - 1) / 2) as u64;
        println!("{count} nodes start: {} bytes, {per_link} per link", swarm.bytes);
        assert!(per_link <= MAX_BYTES_PER_LINK);
    }
}

#[test]
#[ignore = "slow"]
fn the_same_seed_gives_the_same_run() {
    let trace = |seed| {
        let mut swarm = Swarm::new(8, seed);
        swarm.loss = 0.1;
        swarm.run(secs(5));
        swarm.kill(1);
        swarm.regroup(|index| index % 2);
        swarm.run(secs(20));
        swarm.regroup(|_| 0);
        swarm.run(secs(20));
        (swarm.changes, swarm.messages, swarm.bytes)
    };
    assert_eq!(trace(4), trace(4));
    assert_ne!(trace(4), trace(5));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn well_formed_lies_do_not_last(
        lies in prop::collection::vec(
            (
                0..5usize,
                1..5usize,
                prop_oneof![1u64..4, 1u64..1000],
                any::<bool>(),
                prop_oneof![Just(0u16), any::<u16>(), Just(u16::MAX)],
                prop_oneof![Just(SwimState::Alive), Just(SwimState::Suspect), Just(SwimState::Down)],
                prop_oneof![Just(0u64), Just(u64::MAX), 0..3_600_000u64],
            ),
            1..20,
        ),
    ) {
        let mut swarm = settled(5, 3);
        for (of, to, incarnation, left, refutation, swim_state, remember_ms) in lies {
            let identity = Identity { left, ..Identity::named(swarm.ids[of], incarnation) };
            let entries = vec![Entry { identity, refutation, swim_state, remember_ms }];
            let (liar, now) = (swarm.ids[0], swarm.now);
            let lie = forged(&Gossip::Exchange { entries, reply: false });
            let _ = swarm.node(to).handle_message(liar, &lie, now);
            swarm.run(Duration::from_millis(70));
        }
        swarm.time_until(secs(20), "refuted", Swarm::agree);
        swarm.time_until(secs(120), "current data known", Swarm::agree_on_data);
    }

    #[test]
    fn hostile_bytes_do_no_harm(
        garbage in prop::collection::vec(any::<u8>(), 0..200),
        flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut swarm = settled(3, 2);
        let from = swarm.ids[0];
        let mut messages = vec![[&[1, 0][..], &garbage].concat(), [&[1, 1][..], &garbage].concat(), garbage];
        let to = swarm.ids[1];
        let now = swarm.now;
        swarm.node(0).link_up(to);
        swarm.node(0).handle_deadline(now + secs(1));
        while let Some(output) = swarm.node(0).poll_output() {
            if let Output::Send { mut bytes, .. } = output {
                messages.push(bytes[..cut.index(bytes.len())].to_vec());
                for (at, byte) in &flips {
                    let at = at.index(bytes.len());
                    bytes[at] ^= byte;
                }
                messages.push(bytes);
            }
        }
        for bytes in messages {
            let _ = swarm.node(1).handle_message(from, &bytes, now);
            while swarm.node(1).poll_output().is_some() {}
        }
        for step in 1..20 {
            let now = now + Duration::from_millis(500 * step);
            swarm.node(1).handle_deadline(now);
            while swarm.node(1).poll_output().is_some() {}
        }
    }
}
