//! The real `recover`, after accidents at the worst moments.

use super::*;
use crate::faults::operator;
use crate::world::network::SlowLink;
use roundtable_client::recovery::{Action, Findings, Outage, Recovery};
use roundtable_core::mutation::{Mutation, finds, finds_in_seeds};
use roundtable_ring::{Division, Growth, RingPosition};
use roundtable_wire::{Grow, Member as _, PartitionStatus};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

impl Scenario {
    fn recover(&mut self) -> Findings {
        let found = self.run_client(MINUTE, operator::recover);
        found.unwrap_or_else(|violation| panic!("seed {}: {violation}\n{}", self.seed, self.world.groups()))
    }

    fn has_replica(&self, node: NodeId, test: impl Fn(&PartitionStatus) -> bool) -> bool {
        self.protocol(node).replicas().iter().any(test)
    }

    /// One of three nodes misses a growth, the others crash, and it is recovered. Returns it, and then the others.
    fn recovered_before_a_growth(&mut self) -> (NodeId, [NodeId; 2]) {
        let [survivor, one, other] = self.on_disks(3)[..] else { unreachable!() };
        self.write_keys(&[one], "old");
        self.world.crash(survivor, false);
        self.call(one, Grow { swarm: self.swarm_of(one), depth: 1 });
        self.run_until(MINUTE, "it has grown", |it| it.world.growth() == Growth::at(1));
        self.run(SECOND);
        self.world.crash(one, false);
        self.world.crash(other, false);
        self.resume(survivor);
        self.recover();
        self.write_keys(&[survivor], "new");
        (survivor, [one, other])
    }

    /// Three nodes split their only partition. Others join, until `choose` names a founder or the last joiner.
    fn grown_until(choose: impl Fn(&Self, &[NodeId], NodeId) -> Option<NodeId>) -> (Self, NodeId) {
        let mut scenario = Self::new(1);
        scenario.world.setting.partitions = 1;
        let joiners: Vec<_> = (0..12).map(|_| scenario.world.new_machine(None, true)).collect();
        let founders: Vec<NodeId> = (0..3).map(|_| scenario.start_durable()).collect();
        scenario.run(10 * SECOND);
        scenario.call(founders[0], Grow { swarm: scenario.swarm_of(founders[0]), depth: 1 });
        scenario.run_until(MINUTE, "it has grown", |it| it.world.growth() == Growth::at(1));
        let chosen = joiners.into_iter().find_map(|(joiner, machine)| {
            scenario.world.add(joiner, machine, true);
            scenario.run(3 * SECOND);
            choose(&scenario, &founders, joiner)
        });
        (scenario, chosen.unwrap())
    }

    /// All nodes crash. One returns without the note of the growth, is recovered, and must accept every key.
    fn recover_without_the_growth(&mut self, survivor: NodeId, is_damaged: bool) {
        for node in self.world.up() {
            self.world.crash(node, false);
        }
        self.world.lose_growth(survivor, is_damaged);
        self.resume(survivor);
        self.recover();
        self.run_client(MINUTE, |client| async move {
            for key in keys(24) {
                client.put(key, "new").await.unwrap();
            }
        });
    }

    /// One of four nodes misses a growth, and the others crash. It hears of the growth only after `recover` has examined
    /// the selected partitions. Returns the survivor, the findings, and the partitions that don't serve in the end.
    fn recover_and_hear_of_a_growth(&mut self, selected: &[u32]) -> (NodeId, Findings, Findings) {
        let nodes = self.on_disks(4);
        let survivor = nodes[0];
        self.write_keys(&nodes, "old");
        self.run(SECOND);
        self.world.crash(survivor, false);
        self.call(nodes[1], Grow { swarm: self.swarm_of(nodes[1]), depth: 1 });
        self.run_until(MINUTE, "it has grown", |it| it.world.growth() == Growth::at(1));
        for node in self.world.up() {
            self.world.crash(node, false);
        }
        self.resume(survivor);
        let selected = selected.iter().copied().map(PartitionId).collect();
        let (recovery, found) = self.run_client(MINUTE, |client| async move {
            let mut recovery = Recovery::new(client, selected).await.unwrap();
            let (_, found) = recovery.examine(&mut drop).await.unwrap();
            (recovery, found)
        });
        // A member without data would tell it so.
        self.world
            .with(survivor, |protocol, now| protocol.serving().unwrap().hear_growth(Growth::at(1), now));
        let actions = Action::all_for(&found, true);
        let left =
            self.run_client(2 * MINUTE, |_| async move { recovery.carry_out(actions, &mut drop).await });
        (survivor, found, left.unwrap())
    }

    /// Reads a key once, as a client that takes its view from this node and asks it.
    fn read_through(&mut self, node: NodeId, key: &str) -> Option<String> {
        let depth = self.protocol(node).growth().depth();
        let span = Division::of(PARTITIONS << depth, depth)?.holding(RingPosition::of_key(key.as_bytes()));
        let (swarm, query) = (self.swarm_of(node).at_depth(depth), Query::Get { key: key.into() });
        let consistency = Consistency::Linearizable;
        match self
            .call(node, Request::Read { swarm, partition: span.id(), consistency, query, forwarded: false })
        {
            Some(Response::Answer { answer: QueryResult::Entry(entry), .. }) => {
                String::from_utf8(entry?.value).ok()
            }
            _ => None,
        }
    }
}

#[test]
#[ignore = "slow"]
fn one_of_two_nodes_is_lost_while_a_third_gains_its_vote() {
    finds_in_seeds(Mutation::JointTakenForSimple, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let [kept, lost] = scenario.on_disks(2)[..] else { unreachable!() };
        scenario.write_keys(&[kept], "value");
        scenario.world.network.conditions.latency_us = (20_000, 20_000);
        let new = scenario.start_durable();
        let is_changing = |it: &mut Scenario| {
            let driver = it
                .world
                .machines
                .get_mut(&kept)
                .unwrap()
                .protocol
                .as_mut()
                .unwrap()
                .serving()
                .unwrap()
                .driver();
            let mut groups = (0..PARTITIONS).filter_map(|partition| driver.group(PartitionId(partition)));
            groups.any(|group| group.changing && group.voters.len() > 2)
        };
        scenario.run_until(MINUTE, "the voters change", is_changing);
        scenario.kill(lost);
        scenario.recover();
        scenario.read_keys(&[new], "value");
    });
}

#[test]
#[ignore = "slow"]
fn a_learner_is_recovered_although_its_last_leader_is_linked() {
    finds_in_seeds(Mutation::LearnerAwaitsLeader, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let [one, other] = scenario.on_disks(2)[..] else { unreachable!() };
        scenario.write_keys(&[one], "value");
        // Of equal copies, `recover` keeps that of the smallest node.
        let machines = std::iter::repeat_with(|| scenario.world.new_machine(None, true));
        let (learner, machine) = { machines }.find(|(node, _)| *node < one.min(other)).unwrap();
        scenario.world.add(learner, machine, true);
        let follows = |replica: &PartitionStatus| replica.has_state() && replica.leader == Some(one);
        scenario.run_until(MINUTE, "it has a copy", |it| it.has_replica(learner, follows));
        assert!(
            !scenario.has_replica(learner, |replica| follows(replica) && replica.quorum().votes(learner))
        );
        scenario.kill(other);
        scenario.recover();
        scenario.read_keys(&[learner], "value");
    });
}

#[test]
fn a_recovery_right_after_a_power_cut_waits_until_the_loss_shows() {
    let mut scenario = Scenario::new(2);
    let [kept, lost] = scenario.on_disks(2)[..] else { unreachable!() };
    scenario.write_keys(&[kept], "value");
    scenario.run(SECOND);
    scenario.world.crash(lost, true);
    let found = scenario.recover();
    assert_eq!(found.len(), PARTITIONS as usize);
    assert!(found.values().all(|it| matches!(it, Outage::NoMajority(_))), "{found:?}");
    scenario.read_keys(&[kept], "value");
}

#[test]
#[ignore = "slow"]
fn a_recovery_waits_for_a_change_that_counts_on_a_lost_node() {
    // The node must have answered for a change to begin, and be lost before that is complete.
    let needs_recovery = |lost_after_ms| {
        let mut scenario = Scenario::new(2);
        let [kept, lost, leaving] = scenario.on_disks(3)[..] else { unreachable!() };
        scenario.write_keys(&[kept], "value");
        scenario.world.leave(leaving);
        scenario.run(Duration::from_millis(lost_after_ms));
        scenario.world.crash(lost, true);
        let found = scenario.recover();
        scenario.read_keys(&[kept], "value");
        !found.is_empty()
    };
    assert!(!needs_recovery(0));
    assert!((1..300).step_by(3).any(needs_recovery));
}

#[test]
#[ignore = "slow"]
fn old_nodes_that_have_grown_neither_stop_a_recovered_one_nor_answer_for_it() {
    finds_in_seeds(Mutation::OldGrowthBelieved, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let (survivor, old) = scenario.recovered_before_a_growth();
        // A restore holds up each split for 10 s.
        for partition in (0..PARTITIONS).map(PartitionId) {
            let origin = Origin { session: SessionId(8), sequence: 0, settled_below: 0 };
            let operation = Operation::Import { backup: 1, number: 0, items: Vec::new() };
            let swarm = scenario.swarm_of(survivor);
            scenario.call(
                survivor,
                Request::Write { swarm, partition, origin, turn: 0, operation, forwarded: false },
            );
        }
        for node in old {
            scenario.resume(node);
        }
        for key in keys(24).chain(keys(24)) {
            // A leadership may be on its way to another node.
            let value = (0..10).find_map(|_| {
                scenario.run(RETRY);
                scenario.read_through(survivor, &key)
            });
            assert_eq!(value.as_deref(), Some("new"), "{key}");
        }
        scenario.run_until(MINUTE, "it has grown", |it| it.protocol(survivor).growth() == Growth::at(1));
    });
}

#[test]
#[ignore = "slow"]
fn a_recovered_partition_catches_up_with_a_growth_while_it_fills_a_learner() {
    finds_in_seeds(Mutation::OldGrowthBelieved, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let (survivor, [old, _]) = scenario.recovered_before_a_growth();
        for partition in (0..PARTITIONS).map(PartitionId) {
            let key = String::from_utf8(scenario.world.key_in(partition, "large")).unwrap();
            scenario.put(&[survivor], &key, &"x".repeat(200_000));
        }
        // The new node needs more than 6 s for each copy.
        let new = scenario.start_durable();
        scenario.world.network.slow.insert(new, SlowLink::new(30_000));
        scenario.run(2 * SECOND);
        scenario.resume(old);
        scenario.run(3 * SECOND);
        for key in keys(24) {
            assert_eq!(scenario.read_through(old, &key).as_deref(), Some("new"), "{key}");
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_cache_returns_nothing_of_old_nodes_that_have_grown() {
    let mut scenario = Scenario::new(1);
    let (survivor, old) = scenario.recovered_before_a_growth();
    let cached = scenario.run_client(SECOND, |client| async move { client.cached(1 << 20) });
    let read_all = |scenario: &mut Scenario, value: &'static str| {
        let cached = cached.clone();
        scenario.run_client(MINUTE, |_| async move {
            for key in keys(24) {
                assert_eq!(cached.get(key.as_str()).await.unwrap().unwrap().value, value.as_bytes(), "{key}");
            }
        });
    };
    read_all(&mut scenario, "new");
    for node in old {
        scenario.resume(node);
    }
    for _ in 0..30 {
        scenario.run(SECOND / 10);
        read_all(&mut scenario, "new");
    }
    assert_eq!(scenario.protocol(survivor).growth(), Growth::at(1));
    scenario.run_client(MINUTE, |client| async move {
        for key in keys(24) {
            client.put(key, "newer").await.unwrap();
        }
    });
    read_all(&mut scenario, "newer");
}

#[test]
#[ignore = "slow"]
fn lost_children_start_again_while_the_survivor_believes_that_the_swarm_grows() {
    finds(Mutation::LostChildUnnamed, || {
        for is_damaged in [false, true] {
            // It holds the parent, and has never seen the keys of the child.
            let (mut scenario, survivor) = Scenario::grown_until(|it, _, joiner| {
                (it.replicas(joiner) == [PartitionId(0)].into()).then_some(joiner)
            });
            scenario.recover_without_the_growth(survivor, is_damaged);
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_survivor_without_a_replica_knows_the_growth_by_the_children_that_it_held() {
    finds(Mutation::GoneChildrenForgotten, || {
        let (mut scenario, survivor) = Scenario::grown_until(|it, founders, _| {
            founders.iter().copied().find(|founder| it.replicas(*founder).is_empty())
        });
        scenario.recover_without_the_growth(survivor, false);
    });
}

#[test]
#[ignore = "slow"]
fn one_recovery_also_brings_back_the_children_that_become_known_during_it() {
    let mut scenario = Scenario::new(1);
    let (survivor, found, left) = scenario.recover_and_hear_of_a_growth(&[]);
    assert_eq!(left, Findings::new());
    let had_copy = |key: &String| matches!(found[&partition_of(key)], Outage::NoMajority(_));
    let (kept, lost): (Vec<String>, Vec<String>) = keys(24).partition(had_copy);
    assert!(!kept.is_empty() && !lost.is_empty());
    for key in kept {
        assert_eq!(scenario.read_through(survivor, &key).as_deref(), Some("old"), "{key}");
    }
    scenario.run_client(MINUTE, |client| async move {
        for key in lost {
            client.put(key, "new").await.unwrap();
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_growth_during_a_recovery_does_not_extend_it_to_other_keys() {
    let (_, _, left) = Scenario::new(1).recover_and_hear_of_a_growth(&[0, 1, 2, 3]);
    assert!(left.keys().map(|partition| partition.0).eq(8..2 * PARTITIONS), "{left:?}");
}
