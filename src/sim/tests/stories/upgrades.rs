//! Swarms with old and new binaries.

use super::*;
use crate::world::program::{Program, Upgrade};
use roundtable_core::level::{Level, UNFINISHED};
use roundtable_wire::Member as _;

const SECOND: Duration = Duration::from_secs(1);
const SOON: Duration = Duration::from_secs(20);
const BELOW_FLOOR: [Level; 6] = [Level::ONE, Level::TWO, Level::THREE, Level::FOUR, Level::FIVE, Level::SIX];
const OLD: Program = Upgrade::BETWEEN_LEVELS.old;
const NEW: Program = Upgrade::BETWEEN_LEVELS.new;

impl Scenario {
    /// Three durable nodes with the old program of this upgrade.
    fn old_swarm(&mut self, upgrade: Upgrade) -> Vec<NodeId> {
        self.world.begin_before(upgrade);
        let nodes = (0..3).map(|_| self.start_durable()).collect();
        self.settle();
        nodes
    }

    fn replace(&mut self, node: NodeId, program: Program) {
        self.world.replace(node, program);
        self.run_until(SOON, "it is back", |scenario| scenario.world.protocol(node).is_some());
        self.settle();
    }

    fn level_of(&self, node: NodeId) -> Level {
        self.world.protocol(node).unwrap().level()
    }

    fn finished(&mut self) {
        self.run_until(SOON, "the upgrade is finished", |scenario| scenario.world.check_finished().is_ok());
    }

    /// Waits until these nodes and their replicas are at the floor, and checks that they stay there.
    fn at_floor(&mut self, nodes: &[NodeId]) {
        let is_there = |it: &mut Self| {
            nodes.iter().all(|node| {
                let described = it.world.protocol(*node).and_then(|protocol| protocol.describe().ok());
                let levels = described.map(|it| (it.metadata.level, it.partitions));
                levels.is_some_and(|(own, all)| {
                    own == Level::FLOOR && all.iter().all(|(_, level)| *level == own)
                })
            })
        };
        self.run_until(SOON, "the swarm is at the floor", |it| is_there(it));
        self.run(10 * SECOND);
        assert!(is_there(self));
    }

    /// The response of a leader to an operation of the latest level.
    fn new_operation(&mut self, node: NodeId) -> roundtable_replication::Outcome {
        let mut outcome = None;
        let now = self.world.machines[&node].clock.show(self.world.now);
        let protocol = self.world.machines.get_mut(&node).unwrap().protocol.as_mut().unwrap();
        let driver = protocol.serving().unwrap().driver();
        let (partition, _) = driver.leading().next().unwrap();
        driver.propose(partition, 1, None, Operation::RaiseLevel { to: Level::LATEST }, now);
        while let Some(output) = driver.poll_output() {
            if let roundtable_replication::Output::Outcome { result, .. } = output {
                outcome = Some(result);
            }
        }
        outcome.unwrap()
    }
}

#[test]
fn a_new_operation_is_refused_until_the_upgrade_is_finished() {
    let mut scenario = Scenario::new(0);
    let nodes = scenario.old_swarm(Upgrade::BETWEEN_LEVELS);
    for node in &nodes {
        scenario.replace(*node, NEW);
    }
    let roundtable_replication::Outcome::Refused(refusal) = scenario.new_operation(nodes[0]) else {
        panic!("accepted")
    };
    assert_eq!(refusal.to_string(), UNFINISHED);
    assert!(nodes.iter().all(|node| scenario.level_of(*node) == Level::SIX));
}

#[test]
#[ignore = "slow"]
fn one_node_that_has_saved_the_level_completes_the_finish_after_its_crash() {
    for seed in seeds(3) {
        let old = Level::SIX;
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.old_swarm(Upgrade::BETWEEN_LEVELS);
        scenario.put(&nodes, "key", "old");
        scenario.replace(nodes[0], NEW);
        let swarm = scenario.swarm_of(nodes[0]);
        scenario.world.with(nodes[0], |protocol, _| assert!(protocol.finish(swarm, NEW.binary).is_err()));
        scenario.replace(nodes[1], NEW);
        scenario.replace(nodes[2], NEW);
        scenario.cut(&nodes[..1], &nodes[1..]);
        scenario.world.finish(nodes[0]);
        scenario.world.replace(nodes[0], NEW);
        assert_eq!(scenario.level_of(nodes[1]), old);
        scenario.world.heal();
        scenario.finished();
    }
}

#[test]
#[ignore = "slow"]
fn a_partition_waits_for_a_node_that_went_back_during_the_finish() {
    for seed in seeds(3) {
        let old = Level::SIX;
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.old_swarm(Upgrade::BETWEEN_LEVELS);
        for node in &nodes {
            scenario.replace(*node, NEW);
        }
        scenario.world.replace(nodes[2], OLD);
        scenario.world.finish(nodes[0]);
        scenario
            .run_until(SOON, "it is shut out", |it| it.world.counts.contains_key("older members shut out"));
        assert!(matches!(scenario.put(&nodes[..2], "key", "value"), Reply::Written { .. }));
        let levels = scenario.world.protocol(nodes[0]).unwrap().describe().unwrap().partitions;
        assert!(levels.iter().all(|(_, level)| *level == old), "{levels:?}");
        scenario.replace(nodes[2], NEW);
        scenario.finished();
    }
}

#[test]
fn a_new_swarm_needs_no_finish_and_takes_no_older_member() {
    let mut scenario = Scenario::new(0);
    scenario.world.program = NEW;
    scenario.swarm(3);
    scenario.finished();
    scenario.world.program = OLD;
    let old = scenario.world.start(true, true);
    scenario
        .run_until(SOON, "it is shut out", |it| it.world.counts.get("older members shut out") == Some(&3));
    assert_eq!(scenario.world.protocol(old).unwrap().swarm_id(), None);
}

#[test]
#[ignore = "slow"]
fn old_and_new_binaries_that_start_together_create_a_swarm_for_both() {
    for seed in seeds(4) {
        let mut scenario = Scenario::new(seed);
        scenario.world.program = NEW;
        let new = scenario.start_durable();
        scenario.old_swarm(Upgrade::BETWEEN_LEVELS);
        assert_eq!(scenario.level_of(new), Level::SIX);
    }
}

#[test]
fn the_floor_waits_for_a_majority_but_not_for_a_dead_member() {
    for (seed, old) in (0..).zip(BELOW_FLOOR) {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.old_swarm(Upgrade::to_floor(old));
        scenario.put(&nodes, "key", "old");
        scenario.world.crash(nodes[1], false);
        scenario.world.crash(nodes[2], false);
        scenario.world.replace(nodes[0], Program::CURRENT);
        scenario.run(90 * SECOND);
        assert_eq!(scenario.level_of(nodes[0]), old);
        scenario.world.replace(nodes[1], Program::CURRENT);
        scenario.at_floor(&nodes[..2]);
        scenario.world.restart_in(nodes[2], SECOND);
        scenario.at_floor(&nodes);
        assert_eq!(scenario.get(&nodes, "key").as_deref(), Some("old"));
    }
}

#[test]
fn a_member_that_does_not_know_the_floor_is_shut_out_and_gets_nothing_of_it() {
    for seed in seeds(3) {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.old_swarm(Upgrade::to_floor(Level::SIX));
        scenario.replace(nodes[2], OLD);
        scenario.put(&nodes, "key", "old");
        scenario.world.replace(nodes[0], Program::CURRENT);
        scenario
            .run_until(SOON, "it is shut out", |it| it.world.counts.contains_key("older members shut out"));
        scenario.world.replace(nodes[1], Program::CURRENT);
        scenario.at_floor(&nodes[..2]);
        scenario.put(&nodes[..2], "key", "new");
        assert_eq!(scenario.level_of(nodes[2]), Level::SIX);
        scenario.replace(nodes[2], Program::CURRENT);
        scenario.at_floor(&nodes);
        assert_eq!(scenario.get(&nodes[2..], "key").as_deref(), Some("new"));
    }
}

#[test]
fn members_that_do_not_know_the_floor_keep_it_away_while_they_are_the_majority() {
    let mut scenario = Scenario::new(0);
    let nodes = scenario.old_swarm(Upgrade::BETWEEN_LEVELS);
    scenario.world.replace(nodes[0], Program::CURRENT);
    scenario.run(SOON);
    assert_eq!(scenario.level_of(nodes[0]), Level::SIX);
    scenario.put(&nodes[1..], "key", "value");
    scenario.replace(nodes[0], OLD);
    assert_eq!(scenario.get(&nodes[..1], "key").as_deref(), Some("value"));
}

#[test]
#[ignore = "slow"]
fn the_floor_is_reached_despite_a_power_cut_at_any_moment() {
    for (seed, old) in seeds(40).zip(BELOW_FLOOR.into_iter().cycle()) {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.old_swarm(Upgrade::to_floor(old));
        scenario.put(&nodes, "key", "old");
        scenario.world.replace(nodes[0], Program::CURRENT);
        scenario.run_until(SOON, "it is back", |it| it.world.protocol(nodes[0]).is_some());
        scenario.run(Duration::from_millis(seed % 40 * 15));
        for node in &nodes {
            scenario.world.crash(*node, true);
            scenario.world.restart_in(*node, SECOND);
        }
        scenario.at_floor(&nodes);
        assert_eq!(scenario.get(&nodes, "key").as_deref(), Some("old"));
    }
}

#[test]
#[ignore = "slow"]
fn a_large_swarm_reaches_the_floor_although_few_members_are_linked() {
    let mut scenario = Scenario::new(0);
    scenario.world.begin_before(Upgrade::to_floor(Level::TWO));
    let nodes: Vec<_> = (0..30).map(|_| scenario.start_durable()).collect();
    scenario.settle();
    scenario.run(120 * SECOND);
    let holder = *nodes.iter().find(|node| !scenario.replicas(**node).is_empty()).unwrap();
    scenario.world.replace(holder, Program::CURRENT);
    scenario.at_floor(&nodes);
}

#[test]
#[ignore = "slow"]
fn a_member_that_holds_no_replica_raises_the_swarm_too() {
    let mut scenario = Scenario::new(0);
    scenario.world.begin_before(Upgrade::to_floor(Level::ONE));
    scenario.world.setting.partitions = 1;
    let nodes: Vec<_> = (0..5).map(|_| scenario.start_durable()).collect();
    scenario.settle();
    let idle = *nodes.iter().find(|node| scenario.replicas(**node).is_empty()).unwrap();
    scenario.world.replace(idle, Program::CURRENT);
    scenario.at_floor(&nodes);
}

#[test]
fn a_visitor_raises_no_swarm() {
    let mut scenario = Scenario::new(0);
    let nodes = scenario.old_swarm(Upgrade::to_floor(Level::THREE));
    scenario.world.start_visitor();
    scenario.run(SOON);
    assert!(nodes.iter().all(|node| scenario.level_of(*node) == Level::THREE));
}
