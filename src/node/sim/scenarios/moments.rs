//! Atomic scans beside transactions, through failovers and a growth; and what they say when they give up.

use std::time::Duration;

use futures::future::{Either, select};
use tokio::time::sleep;

use crate::sim::run::{Options, Simulation};
use crate::sim::workloads::listings::Listings;
use crate::sim::world::network::LinkConditions;
use crate::sim::{Feature, Scenario};
use roundtable_client::internal::ScanFailure;
use roundtable_client::{Client, ScanError};
use roundtable_core::future::{Boxed, boxed};
use roundtable_core::mutation::{Mutation, finds_in_seeds};
use roundtable_core::seeds::seeds;

const SECOND: Duration = Duration::from_secs(1);

fn small_swarm(seed: u64) -> Simulation {
    let mut simulation = Simulation::new(Scenario::of(seed).without(&Feature::ALL), &Options::default());
    simulation.create_small().unwrap();
    simulation.world.network.conditions = LinkConditions::fair();
    simulation
}

fn list_through_crashes_and_a_growth(seed: u64) {
    let mut simulation = small_swarm(seed);
    // A leader needs longer to confirm its lead than a check waits at first.
    simulation.world.network.conditions.latency_us = (2000, 8000);
    let listings = Listings { jitter_ms: 300, stages: true };
    simulation.start_application("listings", |rpc, rng, closing| listings.run(rpc, rng, closing));
    for node in simulation.world.up() {
        simulation.run_for(30 * SECOND).unwrap();
        simulation.world.crash(node, false);
        simulation.world.restart_in(node, SECOND);
    }
    simulation.run_for(5 * SECOND).unwrap();
    simulation.world.grow();
    simulation.end_growth().unwrap();
    simulation.run_for(10 * SECOND).unwrap();
    assert_eq!(simulation.end_applications(), Ok(()), "seed {seed}");
    assert!(simulation.world.counts["listings"] > 10, "seed {seed}: {:?}", simulation.world.counts);
}

#[test]
#[ignore = "slow"]
fn a_listing_begins_after_the_last_mark() {
    finds_in_seeds(Mutation::ListingBeforeLastMark, seeds(2), list_through_crashes_and_a_growth);
}

#[test]
#[ignore = "slow"]
fn a_wait_without_an_answer_proves_nothing() {
    finds_in_seeds(Mutation::UnchangedIsClean, seeds(1), list_through_crashes_and_a_growth);
}

/// Runs a client's work while another writes the key that `key` names, about every 20 ms.
fn beside_writes<T: Send + 'static>(
    key: fn(u64) -> String,
    work: impl FnOnce(Client) -> Boxed<'static, T>,
) -> T {
    let mut simulation = small_swarm(0);
    let [reader, writer] = [(); 2].map(|()| simulation.library.client(&mut simulation.world));
    let write = async move {
        for number in 0.. {
            writer.put(key(number), "").await.unwrap();
            sleep(Duration::from_millis(20)).await;
        }
    };
    let both = select(work(reader), boxed(write));
    let task = simulation.library.spawn(&mut simulation.world, boxed(both));
    while !task.is_finished() {
        simulation.run_for(SECOND).unwrap();
    }
    match futures::FutureExt::now_or_never(task) {
        Some(Ok(Either::Left((done, _)))) => done,
        _ => panic!("a client has failed"),
    }
}

/// The number of attempts of a listing that takes this long, and its result.
fn slow_listing(client: Client, takes: Duration) -> Boxed<'static, (u32, Result<(), String>)> {
    boxed(async move {
        let mut attempts = 0;
        let list = |_| {
            attempts += 1;
            async move {
                sleep(takes).await;
                Ok(())
            }
        };
        let result = client.at_one_moment(b"db/", list).await;
        (attempts, result.map_err(|failure: ScanFailure| failure.to_string()))
    })
}

#[test]
#[ignore = "slow"]
fn marks_outlive_a_leaders_patience_beside_thousands_of_other_writes() {
    let listed =
        beside_writes(|number| format!("other/{number}"), |client| slow_listing(client, 400 * SECOND));
    assert_eq!(listed, (1, Ok(())));
}

#[test]
fn a_long_listing_of_a_busy_prefix_gets_two_attempts() {
    let listed = beside_writes(
        |_| "db/counter".to_owned(),
        |client| slow_listing(client.with_deadline(SECOND), 400 * SECOND),
    );
    assert_eq!(listed, (2, Err(format!("{}, such as `db/counter`", ScanError::KeptChanging))));
}

#[tokio::test(start_paused = true)]
async fn only_a_named_key_counts_as_a_change() {
    // Its leaders keep no record.
    let net = roundtable_client::internal::testing::Net::new();
    assert_eq!(net.client().scan_atomic("db/").await, Err(ScanError::Unconfirmed));
}

#[tokio::test(start_paused = true)]
async fn a_prefix_beyond_the_limit_gives_nothing() {
    let client = roundtable_client::internal::testing::Net::new().recording().client();
    let megabytes = roundtable_client::internal::MAX_ATOMIC_SCAN_BYTES >> 20;
    for number in 0..megabytes {
        client.put(format!("db/{}{number}", u8::from(number == 0)), vec![0; 1 << 20]).await.unwrap();
    }
    assert_eq!(client.scan_atomic("db/0").await.map(|all| all.len()), Ok(megabytes - 1));
    assert_eq!(client.scan_atomic("db/").await, Err(ScanError::TooLarge));
}
