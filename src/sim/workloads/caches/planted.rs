//! The simulator finds each mistake that a cache or its leader could make.

use std::time::Duration;

use super::handovers::Handover;
use crate::features::{Feature, Scenario};
use crate::run::{Failure, Options, Simulation};
use roundtable_core::mutation::{Mutation, search};

/// Without a fault, nothing is violated. With each of these, some seed has a stale read.
fn cause_stale_reads(mutations: &[Mutation], part: impl Fn(&mut Simulation) -> Result<(), Failure>) {
    let failure = |seed| {
        let mut run = Simulation::new(Scenario::of(seed).without(&Feature::ALL), &Options::default());
        run.create_small().and_then(|()| part(&mut run)).err()
    };
    assert_eq!(failure(0), None);
    for mutation in mutations {
        search(*mutation, 0..20, |seed| {
            let Some(failure) = failure(seed) else { return false };
            assert_eq!(failure.property, "cached reads are linearizable", "{mutation:?}");
            true
        });
    }
}

#[test]
#[ignore = "slow"]
fn the_checker_finds_each_mistake_of_a_cache() {
    let mutations = [
        Mutation::LateGrantKept,
        Mutation::LatePutRecallsNothing,
        Mutation::RecalledPutKept,
        Mutation::GrantBesideWrite,
        Mutation::OnlyPlainWritesRecall,
        Mutation::CachedBeyondTtl,
        Mutation::AbsenceNotRecalled,
        Mutation::LeaseCountedFromAnswer,
    ];
    cause_stale_reads(&mutations, |run| {
        for disk in run.world.machines.values_mut().filter_map(|machine| machine.disk.as_mut()) {
            disk.latency_us = (1_000, 30_000);
        }
        run.start_application("hits", super::read_and_write);
        run.run_for(Duration::from_secs(15))?;
        run.end_applications()
    });
}

#[test]
#[ignore = "slow"]
fn no_handover_gets_past_the_lease_of_a_cache() {
    for (mutation, handover) in [
        (Mutation::OnlyPlainWritesRecall, Handover::Flush),
        (Mutation::RefusalRenews, Handover::Revocation),
        (Mutation::HandOverUnderCaches, Handover::Transfer),
        (Mutation::HandOverUnderCaches, Handover::Split),
    ] {
        cause_stale_reads(&[mutation], |run| run.write_after(handover));
    }
}
