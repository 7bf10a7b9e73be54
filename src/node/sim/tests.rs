//! Short runs of the simulator, and of its parts. The slow runs are in `tests/it/simulated.rs`.

use super::run::Simulation;
use super::{Feature, Options, Scenario};
use roundtable_core::seeds::seeds;

/// A scenario without the features that take long in a build without optimisation.
fn quick(seed: u64) -> Scenario {
    Scenario::of(seed).without(&[Feature::LargeSwarm, Feature::Visitors, Feature::Stages, Feature::Rest])
}

#[test]
fn nothing_is_violated() {
    let mut backups = 0;
    let options = Options { operations: 400, ..Options::default() };
    for seed in seeds(8) {
        // Faults prevent most backups, so two seeds may have none to check.
        if backups > 0 && !seeds(2).contains(&seed) {
            break;
        }
        let scenario = quick(seed);
        let report = scenario.simulate(&options);
        assert_eq!(report.failure, None, "{}", scenario.replay_command(&options));
        assert!(report.operations >= 400, "{report:?}");
        assert!(report.counts["cached reads"] > 0, "{report:?}");
        backups += report.counts.get("backups of one moment").unwrap_or(&0);
    }
    assert!(backups > 0 || seeds(2).count() < 2, "no backup found its moment");
}

#[test]
fn nothing_is_violated_during_an_upgrade() {
    let options = Options { operations: 400, ..Options::default() };
    for scenario in seeds(1).map(|seed| quick(seed).with(&[Feature::UpgradeFromOne])) {
        let report = scenario.simulate(&options);
        assert_eq!(report.failure, None, "{}", scenario.replay_command(&options));
        assert!(Feature::UpgradeFromOne.occurred_in(&report), "{report:?}");
    }
}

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
fn small_machines_stay_within_their_memory() {
    roundtable_core::mutation::finds(roundtable_core::mutation::Mutation::ReplicaIgnoresRoom, || {
        for seed in seeds(2) {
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
