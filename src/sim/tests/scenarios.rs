//! Scenarios by themselves, without the rest of a run.

use crate::run::Simulation;
use crate::{Feature, Options, Scenario};
use roundtable_core::mutation::{Mutation, finds_in_seeds};
use roundtable_core::seeds::seeds;

#[test]
#[ignore = "slow"]
fn whatever_the_health_report_allows_to_stop_stops_nothing_else() {
    for seed in seeds(6) {
        let result = Simulation::new(Scenario::of(seed), &Options::default()).outages();
        assert_eq!(result, Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
    }
}

#[test]
#[ignore = "slow"]
fn a_swarm_comes_back_after_an_accident_during_any_change() {
    for seed in seeds(6) {
        let result = Simulation::new(Scenario::of(seed), &Options::default()).accident();
        assert_eq!(result, Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
    }
}

#[test]
#[ignore = "slow"]
fn clients_outlive_their_first_node_and_lose_nothing_by_cancelling() {
    for seed in seeds(2) {
        let result = Simulation::new(Scenario::of(seed), &Options::default()).early_clients();
        assert_eq!(result, Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
    }
}

#[test]
#[ignore = "slow"]
fn small_machines_stay_within_their_memory() {
    // About one seed in two finds it.
    finds_in_seeds(Mutation::ReplicaIgnoresRoom, seeds(2), |seed| {
        let result = Simulation::new(Scenario::of(seed), &Options::default()).unequal_machines();
        assert_eq!(result, Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
    });
}

#[test]
#[ignore = "slow"]
fn a_recovered_generation_wins_over_the_children_of_the_earlier_one() {
    // About one seed in three finds it.
    finds_in_seeds(Mutation::OldChildrenStay, seeds(2), |seed| {
        let scenario = Scenario::of(seed).without(&[Feature::FiveReplicas]);
        let result = Simulation::new(scenario, &Options::default()).recoveries();
        assert_eq!(result, Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
    });
}

#[test]
#[ignore = "slow"]
fn every_member_gets_a_new_secret_or_reports_that_it_is_locked_out() {
    finds_in_seeds(Mutation::RotationRightAfterStart, seeds(6), |seed| {
        let result = Simulation::new(Scenario::of(seed), &Options::default()).rotations();
        assert_eq!(result, Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
    });
}
