//! One of three nodes ends while the disk of another takes seconds for each sync.
//!
//! **Property.** The two others elect a leader in every partition, and keep it.

use std::time::Duration;

use rand::RngExt as _;

use crate::checks::invariants::Violation;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::{Feature, Options, Scenario};
use roundtable_core::id::NodeId;
use roundtable_core::mutation::{Mutation, finds_in_seeds};
use roundtable_core::seeds::seeds;
use roundtable_wire::NodeStatus;

const PARTITIONS: u32 = 8;
/// Long enough for the slow node to give its leaderships away.
const NOTICED: Duration = Duration::from_secs(15);
/// The most time until all partitions have leaders again.
const ELECTED: Duration = Duration::from_secs(40);
/// Long enough for several transfers of leadership, each of which would cost an election.
const WATCHED_SECONDS: usize = 60;

impl Simulation {
    fn elect_beside_slow_disk(&mut self) -> Result<(), Failure> {
        self.world.setting.partitions = PARTITIONS;
        let [ending, other, slow] = [(); 3].map(|()| self.world.start(true, false));
        self.await_owners(CONVERGED)?;
        let sync_us = self.world.rng.random_range(1_000_000..2_400_000);
        let disk = self.world.machines.get_mut(&slow).and_then(|machine| machine.disk.as_mut());
        // A write may have to wait for the sync that is under way.
        disk.expect("it is durable").latency_us = (sync_us, 2 * sync_us);
        self.run_for(NOTICED)?;
        self.world.crash(ending, false);
        self.run_for(ELECTED)?;
        for second in 0..WATCHED_SECONDS {
            if self.led_by(other) + self.led_by(slow) < PARTITIONS as usize {
                let what = format!("syncs of {sync_us} us, in second {second}:\n{}", self.world.groups());
                return Err(Violation::new("a slow voter is enough for a lasting leader", what).into());
            }
            self.run_for(Duration::from_secs(1))?;
        }
        Ok(())
    }

    fn led_by(&self, node: NodeId) -> usize {
        let (_, statuses) = self.world.reports(node).expect("it runs");
        statuses.iter().filter(|status| status.node == node).flat_map(NodeStatus::led).count()
    }
}

fn elects(seed: u64) {
    let mut run = Simulation::new(Scenario::of(seed).without(&Feature::ALL), &Options::default());
    assert_eq!(run.elect_beside_slow_disk(), Ok(()), "ROUNDTABLE_SEED={seed}");
}

#[test]
#[ignore = "slow"]
fn partitions_elect_leaders_with_the_vote_of_a_very_slow_disk() {
    finds_in_seeds(Mutation::CandidateDoesNotWait, seeds(8), elects);
}

#[test]
#[ignore = "slow"]
fn a_leader_keeps_its_partition_from_an_owner_with_a_very_slow_disk() {
    finds_in_seeds(Mutation::SlowVoterGetsLeadership, seeds(2), elects);
}
