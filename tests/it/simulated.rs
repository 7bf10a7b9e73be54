//! Slow runs of the simulator. They are here because `.ci/run` optimises the library, but not its unit tests.

use roundtable::mutation::{Mutation, plant};
use roundtable::sim::{
    FIVE_REPLICAS, FROM_LEVEL_TWO, LARGE_SWARM, OPERATED, Options, PAIR, REGISTRY, STAGES, VISITED,
    growing_seed, seeds_for, simulate,
};

use crate::seeds::seeds;

#[test]
#[ignore = "slow"]
fn the_same_seed_gives_the_same_run() {
    let options = Options { operations: 40, full_digest: true, ..Options::default() };
    for seed in seeds(1) {
        let (first, second) = (simulate(seed, &options), simulate(seed, &options));
        assert_eq!(first.digest, second.digest, "seed {seed}");
        assert_eq!(first.counts, second.counts, "seed {seed}");
        assert_ne!(first.digest, simulate(seed + 100, &options).digest);
    }
}

#[test]
#[ignore = "slow"]
fn nothing_is_violated_while_the_swarm_grows() {
    let options = Options { operations: 400, ..Options::default() };
    for seed in seeds(1).map(growing_seed) {
        let report = simulate(seed, &options);
        assert_eq!(report.failure, None, "seed {seed} (ROUNDTABLE_SEED={seed})");
        assert!(report.counts.get("splits") > Some(&0), "{report:?}");
    }
}

#[test]
#[ignore = "long"]
fn nothing_is_violated_by_leases_and_transactions_in_pieces() {
    let options = Options { operations: 400, ..Options::default() };
    for seed in seeds(2).flat_map(|seed| [seed, growing_seed(seed)]).map(|seed| seed | STAGES) {
        let report = simulate(seed, &options);
        assert_eq!(report.failure, None, "seed {seed} (ROUNDTABLE_SEED={seed})");
        assert!(report.counts.contains_key("staged transactions"), "{report:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_queue_loses_no_job() {
    let options = Options { operations: 400, ..Options::default() };
    for seed in seeds(2).map(|seed| (seed & !2) | 32) {
        let report = simulate(seed, &options);
        assert_eq!(report.failure, None, "seed {seed} (ROUNDTABLE_SEED={seed})");
        assert!(report.counts.get("pops") > Some(&10), "{report:?}");
    }
}

#[test]
#[ignore = "slow"]
fn registered_keys_end_with_their_leases_and_mirrors_equal_the_swarm() {
    let options = Options { operations: 400, ..Options::default() };
    for seed in seeds(1).map(|seed| seed | REGISTRY) {
        let report = simulate(seed, &options);
        assert_eq!(report.failure, None, "seed {seed} (ROUNDTABLE_SEED={seed})");
        // An upgrade may finish too late for any.
        assert!(seed % 4 == 3 || report.counts["registrations lapsed"] > 0, "{report:?}");
    }
}

#[test]
#[ignore = "slow"]
fn nothing_is_violated_with_links_on_need() {
    let options = Options { operations: 400, ..Options::default() };
    for seed in seeds(1).map(|seed| seed | LARGE_SWARM) {
        let report = simulate(seed, &options);
        assert_eq!(report.failure, None, "seed {seed} (ROUNDTABLE_SEED={seed})");
    }
}

/// The seed to try first, as `sim --mutations` prints it. An outdated one only costs time.
fn likely_finder(mutation: Mutation) -> Option<u64> {
    Some(match mutation {
        Mutation::AbortNotRecorded => 2,
        Mutation::EntryBeforeFinish
        | Mutation::IdleTimeForgotten
        | Mutation::ReadsPassLocks
        | Mutation::RefusalNotRecorded
        | Mutation::WipedNodeVotes => 3,
        Mutation::CutIgnoresCauses | Mutation::ReleasedAfterCommit => 4,
        Mutation::VersionsRepeat => 5,
        Mutation::EachAtItsOwnMoment => 9,
        Mutation::WriteBehindSplit => 17,
        Mutation::ConditionsNotLocked => 72,
        _ => return None,
    })
}

/// Every planted fault is found within a few seeds. Otherwise, a run without violations would prove nothing.
/// `ROUNDTABLE_MUTATION` names one of them.
#[test]
fn planted_faults_are_found() {
    let only = std::env::var("ROUNDTABLE_MUTATION").ok();
    let is_wanted = |mutation: &Mutation| only.as_ref().is_none_or(|only| format!("{mutation:?}") == *only);
    let wanted = std::sync::Mutex::new(Mutation::ALL.into_iter().filter(is_wanted));
    let next = || wanted.lock().unwrap().next();
    let find_all = || {
        // A fault is planted on one thread.
        while let Some(mutation) = next() {
            let mut seeds: Vec<u64> = seeds_for(mutation, 20).collect();
            seeds.sort_by_key(|seed| Some(*seed) != likely_finder(mutation));
            let finder = seeds.into_iter().find_map(|seed| {
                plant(Some(mutation));
                let report = simulate(seed, &Options::default());
                plant(None);
                Some((seed, report.failure?.property))
            });
            assert!(finder.is_some(), "{mutation:?} was not found in 20 seeds");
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
fn nothing_is_violated_by_visitors_nor_in_a_swarm_of_two() {
    let options = Options { operations: 400, ..Options::default() };
    for (bits, count) in [(VISITED | FROM_LEVEL_TWO | 3, "visitors"), (PAIR, "stops")] {
        for seed in seeds(1).map(|seed| seed | bits) {
            let report = simulate(seed, &options);
            assert_eq!(report.failure, None, "seed {seed} (ROUNDTABLE_SEED={seed})");
            assert!(report.counts.contains_key(count), "{report:?}");
        }
    }
}

#[test]
#[ignore = "long"]
fn nothing_is_violated_by_removals_with_three_or_five_replicas() {
    let options = Options { operations: 400, ..Options::default() };
    let mut counts = std::collections::BTreeMap::new();
    for seed in seeds(2).flat_map(|seed| [seed | OPERATED, seed | OPERATED | FIVE_REPLICAS]) {
        let report = simulate(seed, &options);
        assert_eq!(report.failure, None, "seed {seed} (ROUNDTABLE_SEED={seed})");
        counts.extend(report.counts);
    }
    assert!(counts.contains_key("removals"), "{counts:?}");
}
