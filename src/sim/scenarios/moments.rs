//! Listings of one moment next to transactions, through failovers, flushes and a growth; what they cost writers; and what
//! they say when they give up.

use std::time::Duration;

use futures::future::{Either, join_all, select};
use tokio::time::{Instant, sleep};

use crate::run::{Options, Simulation};
use crate::workloads::listings::Listings;
use crate::world::network::LinkConditions;
use crate::world::program::Upgrade;
use crate::{Feature, Scenario};
use roundtable_client::internal::{Item, Storage, Wanted};
use roundtable_client::{Client, ScanError};
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, finds_in_seeds};
use roundtable_core::seeds::seeds;
use roundtable_net::future::{Boxed, boxed};
use roundtable_state_machine::{Database, Operation, Part, logged};

const SECOND: Duration = Duration::from_secs(1);

pub(super) fn small_swarm(seed: u64, level: Level) -> Simulation {
    let mut simulation = Simulation::new(Scenario::of(seed).without(&Feature::ALL), &Options::default());
    if level < Level::FLOOR {
        simulation.world.begin_before(Upgrade::to_floor(level));
    }
    simulation.create_small().unwrap();
    simulation.world.network.conditions = LinkConditions::fair();
    simulation
}

/// Lists a prefix that keeps changing, through crashes and a growth.
fn list_a_busy_prefix(seed: u64) {
    let listings = Listings { jitter_ms: 20, stages: true, is_busy: true };
    let mut simulation = small_swarm(seed, Level::LATEST);
    simulation.world.network.conditions.latency_us = (2000, 8000);
    simulation.start_application("listings", |rpc, rng, closing| listings.run(rpc, rng, closing));
    for node in simulation.world.up() {
        simulation.run_for(10 * SECOND).unwrap();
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
fn a_round_with_a_prepared_key_is_not_quiet() {
    finds_in_seeds(Mutation::ListingIgnoresPrepared, seeds(2), list_a_busy_prefix);
}

#[test]
#[ignore = "slow"]
fn a_partition_whose_record_is_lost_is_listed_again() {
    finds_in_seeds(Mutation::ListingIgnoresLostRecord, seeds(1), list_a_busy_prefix);
}

#[test]
#[ignore = "slow"]
fn a_lease_proves_nothing() {
    finds_in_seeds(Mutation::ListingTrustsLease, seeds(2), list_a_busy_prefix);
}

/// Runs a reader's work while four tasks of another client repeat a step, each time with a higher number.
fn during_steps<T: Send + 'static>(
    level: Level,
    step: fn(Client, u64) -> Boxed<'static, ()>,
    work: impl FnOnce(Client) -> Boxed<'static, T>,
) -> T {
    let mut simulation = small_swarm(0, level);
    simulation.world.network.conditions.latency_us = (1000, 2000);
    let [reader, writer] = [(); 2].map(|()| simulation.library.client(&mut simulation.world));
    let repeat = move |first: u64| {
        let writer = writer.clone();
        async move {
            for number in (first..).step_by(4) {
                step(writer.clone(), number).await;
            }
        }
    };
    let work = work(reader);
    let later = async move {
        sleep(SECOND).await;
        work.await
    };
    let both = select(boxed(later), boxed(join_all((0..4).map(repeat))));
    let task = simulation.library.spawn(&mut simulation.world, boxed(both));
    while !task.is_finished() {
        simulation.run_for(SECOND).unwrap();
    }
    match futures::FutureExt::now_or_never(task) {
        Some(Ok(Either::Left((done, _)))) => done,
        _ => panic!("a client has failed"),
    }
}

struct Unlimited;

impl Storage for Unlimited {
    type Block = Vec<Item>;
    type Error = ScanError;

    fn keep(&mut self, items: Vec<Item>, _: usize) -> Result<Vec<Item>, ScanError> {
        Ok(items)
    }

    fn take(&mut self, items: Vec<Item>) -> Result<Vec<Item>, ScanError> {
        Ok(items)
    }
}

async fn count(client: &Client, wanted: Wanted) -> Result<usize, ScanError> {
    Ok(client.internal().list_at_one_moment(&wanted, || Unlimited).await?.count())
}

/// Writes one of 20 keys, and checks that it waits only briefly.
fn quick_put(client: Client, number: u64) -> Boxed<'static, ()> {
    boxed(async move {
        let began = Instant::now();
        client.put(format!("db/{}", number % 20), "").await.unwrap();
        assert!(number < 20 || began.elapsed() < SECOND / 10, "{:?}", began.elapsed());
    })
}

#[test]
fn each_listing_of_a_prefix_that_never_rests_succeeds_and_its_writers_wait_only_briefly() {
    during_steps(Level::LATEST, quick_put, |client| {
        boxed(async move {
            for _ in 0..30 {
                assert_eq!(client.scan_atomic("db/").await.map(|all| all.len()), Ok(20));
            }
        })
    });
}

#[test]
fn a_limit_is_reached_although_the_first_keys_keep_going() {
    let pass_through = |client: Client, number: u64| {
        boxed(async move {
            client.put(format!("db/{:08}", number + 40), "").await.unwrap();
            client.delete(format!("db/{number:08}")).await.unwrap();
        })
    };
    during_steps(Level::LATEST, pass_through, |client| {
        boxed(async move {
            for limit in [1, 2, 5, 10, 20] {
                let listed = count(&client, Wanted { limit: Some(limit), ..Wanted::prefix(b"db/") }).await;
                assert!(listed.as_ref().is_ok_and(|listed| *listed >= limit), "{limit}: {listed:?}");
            }
        })
    });
}

#[test]
fn a_swarm_below_the_floor_lists_a_busy_prefix_and_all_databases() {
    during_steps(Level::SIX, quick_put, |client| {
        boxed(async move {
            assert_eq!(count(&client, Wanted::prefix(b"db/")).await, Ok(20));
            let other = Database::all().nth(1).unwrap().key("db/other");
            let put = logged::Change::Put { value: Vec::new(), ttl_ms: None, token: None };
            let part = Part { conditions: Vec::new(), changes: vec![(other, put)] };
            client.internal().write(Operation::Transact { part }).await.unwrap();
            assert_eq!(count(&client, Wanted { database: None, ..Wanted::prefix(b"db/") }).await, Ok(21));
        })
    });
}

#[tokio::test(start_paused = true)]
async fn a_prefix_beyond_the_limit_gives_nothing() {
    let client = roundtable_client::internal::testing::Net::new().client();
    let megabytes = roundtable_client::internal::MAX_ATOMIC_SCAN_BYTES >> 20;
    for number in 0..megabytes {
        client.put(format!("db/{}{number}", u8::from(number == 0)), vec![0; 1 << 20]).await.unwrap();
    }
    assert_eq!(client.scan_atomic("db/0").await.map(|all| all.len()), Ok(megabytes - 1));
    assert_eq!(client.scan_atomic("db/").await, Err(ScanError::TooLarge));
}
