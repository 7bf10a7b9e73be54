//! Whole runs of the simulator.

use crate::{Coverage, Feature, Options, Report, Scenario};
use roundtable_core::mutation::{Mutation, search};
use roundtable_core::seeds::seeds;

/// The most runs that may force features until every pair has occurred. Two for each upgrade do if every forced feature occurs.
const MAX_FORCED_RUNS: u64 = 24;

/// Runs a scenario with few operations, and checks that it violates nothing.
fn run(scenario: &Scenario) -> Report {
    let options = Options { operations: 400, ..Options::default() };
    let report = scenario.simulate(&options);
    assert_eq!(report.failure, None, "{}", scenario.replay_command(&options));
    report
}

/// A scenario that has only these features.
fn only(features: &[Feature], seed: u64) -> Scenario {
    Scenario::of(seed).without(&Feature::ALL).with(features)
}

/// A scenario without the features that take long.
fn quick(seed: u64) -> Scenario {
    Scenario::of(seed).without(&[Feature::LargeSwarm, Feature::Visitors, Feature::Stages, Feature::Rest])
}

#[test]
#[ignore = "slow"]
fn cached_reads_and_backups_occur_and_violate_nothing() {
    let mut backups = 0;
    for seed in seeds(8) {
        // Faults prevent most backups, so two seeds may have none to check.
        if backups > 0 && !seeds(2).contains(&seed) {
            break;
        }
        let report = run(&quick(seed));
        assert!(report.operations >= 400, "{report:?}");
        assert!(report.counts["cached reads"] > 0 && report.counts["atomic scans"] > 0, "{report:?}");
        backups += report.counts.get("backups of one moment").unwrap_or(&0);
    }
    assert!(backups > 0 || seeds(2).count() < 2, "no backup found its moment");
}

#[test]
#[ignore = "slow"]
fn nothing_is_violated_during_an_upgrade() {
    for seed in seeds(1) {
        let report = run(&quick(seed).with(&[Feature::UpgradeBelowFloor]));
        assert!(Feature::UpgradeBelowFloor.occurred_in(&report), "{report:?}");
    }
}

#[test]
#[ignore = "slow"]
fn the_same_seed_gives_the_same_whole_run() {
    let options = Options { operations: 40, full_digest: true, ..Options::default() };
    // All that run the library's tasks, which tokio may wake in a random order.
    let features = [Feature::Growth, Feature::Stages, Feature::Queue, Feature::Registry, Feature::Shards];
    let run = |seed| only(&features, seed).simulate(&options);
    for seed in seeds(1) {
        let (first, second) = (run(seed), run(seed));
        assert_eq!(first.digest, second.digest, "seed {seed}");
        assert_eq!(first.counts, second.counts, "seed {seed}");
        assert_ne!(first.digest, run(seed + 100).digest);
    }
}

#[test]
#[ignore = "slow"]
fn every_possible_pair_of_features_occurs_and_violates_nothing() {
    let (mut coverage, drawn) = (Coverage::default(), seeds(1));
    for seed in drawn.clone() {
        coverage.add(&run(&Scenario::of(seed)));
    }
    for seed in drawn.end..drawn.end + MAX_FORCED_RUNS {
        let Some(scenario) = coverage.next_scenario(seed) else { break };
        coverage.add(&run(&scenario));
    }
    assert!(coverage.missing_pairs().is_empty(), "{coverage}");
}

#[test]
#[ignore = "slow"]
fn a_queue_loses_no_job() {
    for seed in seeds(2) {
        let report = run(&only(&[Feature::Queue], seed));
        assert!(report.counts.get("pops") > Some(&10), "{report:?}");
    }
}

/// The seed to try first. `--nocapture` shows an outdated one.
fn likely_finder(mutation: Mutation) -> Option<u64> {
    Some(match mutation {
        Mutation::AbortNotRecorded
        | Mutation::CommitForgottenEarly
        | Mutation::EndedWaitReleases
        | Mutation::EntryBeforeFinish
        | Mutation::HomeIgnoresLocks
        | Mutation::LostHolderWrites
        | Mutation::ReleasedAfterCommit => 1,
        Mutation::CutIgnoresCauses | Mutation::ReadsPassLocks => 2,
        Mutation::StaleLease => 3,
        Mutation::RefusalNotRecorded => 4,
        Mutation::WipedNodeVotes => 7,
        Mutation::EachAtItsOwnMoment => 20,
        _ => return None,
    })
}

/// Every planted fault is found within a few seeds. Otherwise, a run without violations would prove nothing.
/// `ROUNDTABLE_MUTATION` names one of them.
#[test]
#[ignore = "slow"]
#[allow(clippy::print_stderr, reason = "the harness captures it")]
fn planted_faults_are_found() {
    let only = std::env::var("ROUNDTABLE_MUTATION").ok();
    let is_wanted = |mutation: &Mutation| only.as_ref().is_none_or(|only| format!("{mutation:?}") == *only);
    let wanted = std::sync::Mutex::new(Mutation::ALL.into_iter().filter(is_wanted));
    let next = || wanted.lock().unwrap().next();
    let find_all = || {
        // A fault is planted on one thread.
        while let Some(mutation) = next() {
            let likely = likely_finder(mutation);
            let seeds = likely.into_iter().chain((0..20).filter(|seed| Some(*seed) != likely));
            let seed = search(mutation, seeds, |seed| {
                Scenario::for_finding(mutation, seed).simulate(&Options::default()).failure.is_some()
            });
            if seed != likely.unwrap_or(0) {
                eprintln!("likely_finder is outdated: seed {seed} finds {mutation:?}");
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, std::num::NonZero::get) {
            scope.spawn(find_all);
        }
    });
}

#[test]
#[ignore = "slow"]
fn nothing_is_violated_by_removals_with_three_or_five_replicas() {
    let mut removed = Vec::new();
    for features in [&[Feature::Removals][..], &[Feature::Removals, Feature::FiveReplicas]] {
        removed.extend(seeds(2).map(|seed| Feature::Removals.occurred_in(&run(&only(features, seed)))));
    }
    assert!(removed.contains(&true), "no node was removed");
}
