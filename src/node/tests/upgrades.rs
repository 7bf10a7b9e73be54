//! Swarms with old and new binaries.

use super::*;
use roundtable_core::level::{Level, UNFINISHED};
use roundtable_core::replication;
use roundtable_core::wire::Member as _;

const SOON: Duration = Duration::from_secs(20);
const RELEASED: [Level; 6] = [Level::ONE, Level::TWO, Level::THREE, Level::FOUR, Level::FIVE, Level::SIX];

impl Scenario {
    /// Three durable nodes with the binary of this level.
    fn old_swarm(&mut self, level: Level) -> Vec<NodeId> {
        self.world.binary = level;
        let nodes = (0..3).map(|_| self.start_durable()).collect();
        self.settle();
        nodes
    }

    fn replace(&mut self, node: NodeId, binary: Level) {
        self.world.replace(node, binary);
        self.run_until(SOON, "it is back", |scenario| scenario.world.core(node).is_some());
        self.settle();
    }

    fn level_of(&self, node: NodeId) -> Level {
        self.world.core(node).unwrap().level()
    }

    fn finished(&mut self) {
        self.run_until(SOON, "the upgrade is finished", |scenario| scenario.world.check_finished().is_ok());
    }

    /// The response of a leader to an operation of the latest level.
    fn new_operation(&mut self, node: NodeId) -> replication::Outcome {
        let mut outcome = None;
        let now = self.world.machines[&node].clock.show(self.world.now);
        let core = self.world.machines.get_mut(&node).unwrap().core.as_mut().unwrap();
        let driver = core.serving().unwrap().driver();
        let (partition, _) = driver.leading().next().unwrap();
        driver.propose(partition, 1, None, Operation::RaiseLevel { to: Level::LATEST }, now);
        while let Some(output) = driver.poll_output() {
            if let replication::Output::Outcome { result, .. } = output {
                outcome = Some(result);
            }
        }
        outcome.unwrap()
    }
}

#[test]
fn a_new_operation_is_refused_until_the_upgrade_is_finished() {
    let mut scenario = Scenario::new(0);
    let nodes = scenario.old_swarm(Level::ONE);
    for node in &nodes {
        scenario.replace(*node, Level::LATEST);
    }
    let replication::Outcome::Refused(refusal) = scenario.new_operation(nodes[0]) else { panic!("accepted") };
    assert_eq!(refusal.to_string(), UNFINISHED);
    assert!(nodes.iter().all(|node| scenario.level_of(*node) == Level::ONE));
}

#[test]
#[ignore = "slow"]
fn one_node_that_has_saved_the_level_completes_the_finish_after_its_crash() {
    for (seed, old) in seeds(RELEASED.len() as u64).zip(RELEASED.into_iter().cycle()) {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.old_swarm(old);
        scenario.put(&nodes, "key", "old");
        scenario.replace(nodes[0], Level::LATEST);
        let swarm = scenario.swarm_of(nodes[0]);
        scenario.world.with(nodes[0], |core, _| assert!(core.finish(swarm, Level::LATEST).is_err()));
        scenario.replace(nodes[1], Level::LATEST);
        scenario.replace(nodes[2], Level::LATEST);
        scenario.cut(&nodes[..1], &nodes[1..]);
        scenario.world.finish(nodes[0]);
        scenario.world.replace(nodes[0], Level::LATEST);
        assert_eq!(scenario.level_of(nodes[1]), old);
        scenario.world.heal();
        scenario.finished();
    }
}

#[test]
#[ignore = "slow"]
fn a_partition_waits_for_a_node_that_went_back_during_the_finish() {
    for (seed, old) in seeds(RELEASED.len() as u64).zip(RELEASED.into_iter().cycle()) {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.old_swarm(old);
        for node in &nodes {
            scenario.replace(*node, Level::LATEST);
        }
        scenario.world.replace(nodes[2], old);
        scenario.world.finish(nodes[0]);
        scenario
            .run_until(SOON, "it is shut out", |it| it.world.counts.contains_key("older members shut out"));
        assert!(matches!(scenario.put(&nodes[..2], "key", "value"), Reply::Written { .. }));
        let levels = scenario.world.core(nodes[0]).unwrap().describe(scenario.now()).unwrap().partitions;
        assert!(levels.iter().all(|(_, level)| *level == old), "{levels:?}");
        scenario.replace(nodes[2], Level::LATEST);
        scenario.finished();
    }
}

#[test]
fn a_new_swarm_needs_no_finish_and_takes_no_older_member() {
    let mut scenario = Scenario::new(0);
    scenario.swarm(3);
    scenario.finished();
    scenario.world.binary = Level::ONE;
    let old = scenario.world.start(true, true);
    scenario
        .run_until(SOON, "it is shut out", |it| it.world.counts.get("older members shut out") == Some(&3));
    assert_eq!(scenario.world.core(old).unwrap().swarm_id(), None);
}

#[test]
#[ignore = "slow"]
fn old_and_new_binaries_that_start_together_create_a_swarm_for_both() {
    for seed in seeds(4) {
        let mut scenario = Scenario::new(seed);
        let new = scenario.start_durable();
        scenario.old_swarm(Level::ONE);
        assert_eq!(scenario.level_of(new), Level::ONE);
    }
}
