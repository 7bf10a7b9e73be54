//! Swarms so large that their members link on need.

use std::time::Duration;

use rand::seq::SliceRandom;

use super::{Scenario, keys};
use crate::checks::invariants::{leaders_known, nobody_suspected, rings_agree};
use crate::world::machine::Spot;
use roundtable_core::id::NodeId;
use roundtable_core::mutation::{Mutation, finds_in_seeds};
use roundtable_core::seeds::seeds;
use roundtable_net::UNUSED_AFTER;
use roundtable_protocol::{MemberChange, NodeEvent};
use roundtable_wire::{Consistency, Member};

/// The most links of a member.
const MAX_LINKS: usize = 30;
/// The most time until rings and groups are in place after a fault. Half a minute of it is the wait for dead members.
const LIMIT: Duration = Duration::from_secs(120);

impl Scenario {
    /// A durable node in one of four zones, which knows only the address of the first one.
    fn join(&mut self) -> NodeId {
        let zone = Some(u8::try_from(self.world.machines.len() % 4).unwrap());
        let machine = u8::try_from(self.world.machines.len() % 200).unwrap();
        let node = self.world.start_at(Some(Spot { zone, machine }), true, self.world.joins.is_some());
        self.world.joins.get_or_insert(node);
        node
    }

    /// A swarm whose members have joined within some seconds, and that has come to rest.
    fn large(seed: u64, size: usize) -> (Self, Vec<NodeId>) {
        let mut scenario = Self::new(seed);
        let mut nodes = Vec::new();
        for _ in 0..size {
            nodes.push(scenario.join());
            scenario.run(Duration::from_millis(10));
        }
        scenario.rest();
        assert_eq!(nobody_suspected::check(&scenario.world), Ok(()), "seed {seed}");
        nodes.shuffle(&mut scenario.world.rng);
        (scenario, nodes)
    }

    /// Runs until all agree and have closed the links that they don't need.
    fn rest(&mut self) {
        let until = self.now() + LIMIT;
        while rings_agree::check(&mut self.world).is_err() || !self.in_place() {
            assert!(self.now() < until, "seed {}: not in place: {}", self.seed, self.world.groups());
            self.run(Duration::from_secs(1));
        }
        self.run(2 * UNUSED_AFTER);
        assert_eq!(leaders_known::check(&mut self.world), Ok(()), "seed {}", self.seed);
        assert_eq!(nobody_suspected::any_more(&self.world), Ok(()), "seed {}", self.seed);
        let most = self.world.machines.values().map(|machine| machine.links.len()).max();
        assert!(most <= Some(MAX_LINKS), "seed {}: {most:?} links", self.seed);
    }

    /// Bytes of gossip per member and second, in this time.
    fn gossip_during(&mut self, seconds: u64, mut each_second: impl FnMut(&mut Self, u64)) -> u64 {
        let before = self.world.gossip_bytes;
        for second in 0..seconds {
            each_second(self, second);
            self.run(Duration::from_secs(1));
        }
        (self.world.gossip_bytes - before) / seconds / self.world.up().len() as u64
    }

    /// The members that any node has declared dead.
    fn declared_dead(&self) -> Vec<NodeId> {
        let died = |event: &NodeEvent| match event {
            NodeEvent::Member { node, change: MemberChange::Died, .. } => Some(*node),
            _ => None,
        };
        let mut dead: Vec<_> = self.world.events.values().flatten().filter_map(died).collect();
        dead.sort_unstable();
        dead.dedup();
        dead
    }

    /// Checks that the nodes of `side` take those for alive, and no others.
    fn assert_alive(&mut self, side: &[NodeId]) {
        let mut expected = side.to_vec();
        expected.sort_unstable();
        for node in side {
            let machine = &self.world.machines[node];
            let view = self.protocol(*node).view(machine.clock.show(self.now())).unwrap();
            let present = view.members.iter().filter(|member| member.state.is_present());
            assert!(present.map(|member| member.node).eq(expected.iter().copied()), "seed {}", self.seed);
        }
    }

    /// The leader of `key`, and a node that has no link with it.
    fn far_from_leader(&self, nodes: &[NodeId]) -> (NodeId, NodeId) {
        let leader = self.world.ring().owner(super::partition_of("key")).unwrap();
        let is_far =
            |node: &&NodeId| **node != leader && !self.world.machines[node].links.contains_key(&leader);
        (leader, *nodes.iter().find(is_far).unwrap())
    }

    /// Writes through some nodes, and reads through others.
    fn assert_serves(&mut self, nodes: &[NodeId], old: Option<&str>, new: &str) {
        for (key, via) in keys(32).zip(nodes.chunks(2).cycle()) {
            assert_eq!(self.get(&via[..1], &key).as_deref(), old, "seed {}: {key}", self.seed);
            self.put(&via[via.len() - 1..], &key, new);
        }
    }
}

/// Joins, crashes, a network partition into halves and a lost zone. Returns the links of a member, and its bytes of
/// gossip per second: when idle, and with a join and a crash in each 10 s.
fn weather(seed: u64, size: usize) -> (usize, [u64; 2]) {
    let (mut scenario, nodes) = Scenario::large(seed, size);
    let links = scenario.world.machines.values().map(|machine| machine.links.len()).sum::<usize>() / size;
    let idle = scenario.gossip_during(30, |_, _| {});
    scenario.assert_serves(&nodes, None, "calm");

    let first = scenario.world.joins;
    let mut crashed: Vec<_> = nodes.iter().copied().filter(|node| Some(*node) != first).take(2).collect();
    let churn = scenario.gossip_during(20, |scenario, second| match second {
        0 | 10 => drop(scenario.join()),
        2 | 12 => scenario.world.crash(crashed[usize::from(second > 10)], true),
        _ => {}
    });
    scenario.run(Duration::from_secs(2));
    crashed.sort_unstable();
    assert_eq!(scenario.declared_dead(), crashed, "seed {seed}");
    for node in crashed {
        scenario.world.restart_in(node, Duration::ZERO);
    }
    scenario.rest();
    let mut nodes = scenario.world.up();
    nodes.shuffle(&mut scenario.world.rng);
    scenario.assert_serves(&nodes, Some("calm"), "crashed");

    let (left, right) = nodes.split_at(size / 2);
    scenario.cut(left, right);
    scenario.run(Duration::from_secs(45));
    scenario.assert_alive(left);
    scenario.assert_alive(right);
    scenario.world.heal();
    scenario.rest();
    scenario.assert_serves(&nodes, Some("crashed"), "healed");

    let (lost, others): (Vec<_>, Vec<_>) =
        nodes.iter().partition(|node| scenario.world.machines[node].spot.zone == Some(1));
    for node in lost {
        scenario.world.crash(node, true);
    }
    scenario.run(Duration::from_secs(4));
    scenario.assert_serves(&others, Some("healed"), "zone lost");
    scenario.rest();
    scenario.assert_serves(&others, Some("zone lost"), "rebuilt");
    (links, [idle, churn])
}

#[test]
#[ignore = "slow"]
fn forty_members_outlast_crashes_a_network_partition_and_a_lost_zone() {
    for seed in seeds(1) {
        weather(seed, 40);
    }
}

/// Needs an optimised build, and 4 GiB.
#[test]
#[ignore = "by hand: a benchmark"]
#[expect(clippy::print_stdout, reason = "these are the figures of the manual")]
fn gossip_costs_a_member_among_a_thousand_at_most_twice_as_much_as_among_a_hundred() {
    let mut costs = Vec::new();
    for size in [100, 300, 1000] {
        let (links, [idle, churn]) = weather(1, size);
        println!(
            "{size} members: {links} links; bytes per member and second: {idle} idle, {churn} with changes"
        );
        costs.push([idle, churn]);
    }
    let (few, many) = (costs[0], costs[2]);
    assert!(many[0] <= 2 * few[0] && many[1] <= 2 * few[1]);
}

#[test]
#[ignore = "slow"]
fn a_member_that_was_stopped_for_a_while_accuses_nobody() {
    let (mut scenario, nodes) = Scenario::large(1, 24);
    // The others close their links meanwhile, and it takes long to restore them.
    scenario.world.pause(nodes[0], Duration::from_secs(3));
    scenario.cut(&nodes[..1], &nodes[1..]);
    scenario.run(Duration::from_secs(6));
    scenario.world.heal();
    scenario.rest();
    let is_about_others = |event: &&NodeEvent| matches!(event, NodeEvent::Member { node, change: MemberChange::Suspected, .. } if *node != nodes[0]);
    assert_eq!(scenario.world.events.values().flatten().find(is_about_others), None);
}

#[test]
#[ignore = "slow"]
fn leaders_that_cannot_be_dialled_call_back() {
    let (mut scenario, nodes) = Scenario::large(2, 30);
    let (leader, far) = scenario.far_from_leader(&nodes);
    scenario.world.machines.get_mut(&leader).unwrap().is_behind_firewall = true;
    scenario.put(&[far], "key", "value");
    assert!(scenario.world.machines[&far].links.contains_key(&leader));
    scenario.rest();
    assert!(!scenario.world.machines[&far].links.contains_key(&leader));
}

#[test]
#[ignore = "slow"]
fn a_member_that_was_cut_off_for_a_moment_learns_that_it_is_suspected() {
    let (mut scenario, nodes) = Scenario::large(1, 24);
    scenario.cut(&nodes[..1], &nodes[1..]);
    scenario.run(Duration::from_secs(5));
    assert!(nobody_suspected::any_more(&scenario.world).is_err());
    scenario.world.heal();
    scenario.run(Duration::from_secs(3));
    assert_eq!(nobody_suspected::any_more(&scenario.world), Ok(()));
    assert_eq!(scenario.declared_dead(), []);
}

#[test]
#[ignore = "slow"]
fn two_members_that_cannot_dial_each_other_give_up() {
    let (mut scenario, nodes) = Scenario::large(2, 30);
    let (leader, far) = scenario.far_from_leader(&nodes);
    for node in [leader, far] {
        scenario.world.machines.get_mut(&node).unwrap().is_behind_firewall = true;
    }
    scenario.call(far, super::read(scenario.swarm_of(far), "key", Consistency::Linearizable));
    scenario.run(Duration::from_secs(5));
    let dials = scenario.world.counts["dials on need"];
    assert!((2..=4).contains(&dials), "{dials}");
}

#[test]
#[ignore = "slow"]
fn labels_and_stops_reach_members_without_a_link() {
    let (mut scenario, nodes) = Scenario::large(1, 24);
    scenario.world.with(nodes[0], roundtable_protocol::Protocol::hand_over);
    scenario.run(Duration::from_secs(1));
    scenario.kill(nodes[0]);
    scenario.kill(nodes[1]);
    scenario.run(Duration::from_secs(10));
    scenario.world.joins = Some(nodes[2]);
    scenario.join();
    scenario.run(Duration::from_secs(2));
    for machine in scenario.world.machines.values() {
        let Some(protocol) = &machine.protocol else { continue };
        let members = protocol.members(machine.clock.show(scenario.now())).unwrap().members;
        assert_eq!(members.iter().filter(|member| member.labels.get("zone").is_some()).count(), 25);
        let presence = |at: usize| members.iter().find(|it| it.node == nodes[at]).unwrap().presence.name();
        assert_eq!([0, 1, 2].map(presence), ["stopped", "dead", "alive"]);
    }
}

#[test]
#[ignore = "slow"]
fn a_member_that_returns_makes_no_other_one_look_dead() {
    finds_in_seeds(Mutation::ReportedDeathBelieved, 1..2, |seed| {
        let (mut scenario, nodes) = Scenario::large(seed, 24);
        scenario.cut(&nodes[..1], &nodes[1..]);
        scenario.run(Duration::from_secs(12));
        scenario.world.heal();
        scenario.run(Duration::from_secs(20));
        scenario.world.events.remove(&nodes[0]);
        assert_eq!(scenario.declared_dead(), nodes[..1]);
    });
}
