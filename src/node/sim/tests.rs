//! Short runs of the simulator's parts. Whole runs are in `tests/it/simulated.rs`.

use super::run::Simulation;
use super::{Feature, Options, Scenario};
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
fn a_swarm_comes_back_after_an_accident_during_any_change() {
    for seed in seeds(6) {
        let result = Simulation::new(Scenario::of(seed), &Options::default()).accident();
        assert_eq!(result, Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
    }
}

#[test]
fn clients_outlive_their_first_node_and_lose_nothing_by_cancelling() {
    for seed in seeds(2) {
        let result = Simulation::new(Scenario::of(seed), &Options::default()).early_clients();
        assert_eq!(result, Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
    }
}

#[test]
fn small_machines_stay_within_their_memory() {
    use roundtable_core::mutation::{Mutation, finds, planted};
    finds(Mutation::ReplicaIgnoresRoom, || {
        // About one seed in two finds it.
        for seed in if planted(Mutation::ReplicaIgnoresRoom) { 0..20 } else { seeds(2) } {
            let result = Simulation::new(Scenario::of(seed), &Options::default()).unequal_machines();
            assert_eq!(result, Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
        }
    });
}

#[test]
fn a_recovered_generation_wins_over_the_children_of_the_earlier_one() {
    use roundtable_core::mutation::{Mutation, finds, planted};
    finds(Mutation::OldChildrenStay, || {
        // About one seed in three finds it.
        for seed in if planted(Mutation::OldChildrenStay) { 0..20 } else { seeds(2) } {
            let scenario = Scenario::of(seed).without(&[Feature::FiveReplicas]);
            let result = Simulation::new(scenario, &Options::default()).recoveries();
            assert_eq!(result, Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
        }
    });
}
