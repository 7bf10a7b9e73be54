//! Readers at different distances list a prefix whose keys keep changing. The near ones list it without a pause, as the
//! command of a watch does.
//!
//! **Property.** Every listing succeeds, and the writers are held back for at most a tenth of the time.

use std::time::Duration;

use futures::future::{join, join_all};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::time::{Instant, sleep};

use super::moments::small_swarm;
use crate::world::rpc::SimulatedRpc;
use roundtable_client::{Client, ScanError};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::seeds::seeds;
use roundtable_net::Rpc;
use roundtable_net::future::boxed;
use roundtable_wire::{Request, Response, RpcError};

/// How long the readers and writers run.
const RUN: Duration = Duration::from_secs(20);
const WRITERS: usize = 2;
/// The pause between two writes of a writer, which is shorter than any reader's round.
const PAUSE: Duration = Duration::from_millis(10);
/// A write that takes longer than this was held back.
const UNHELD: Duration = Duration::from_millis(15);

/// The links of a client whose requests and responses each take this much longer.
#[derive(Clone)]
struct DistantLinks {
    rpc: SimulatedRpc,
    delay: Duration,
}

impl Rpc for DistantLinks {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        sleep(self.delay).await;
        let response = self.rpc.call(to, request, limit).await;
        sleep(self.delay).await;
        response
    }

    fn linked(&self) -> Vec<NodeId> {
        self.rpc.linked()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}

/// Returns the time that the writes were held back in total.
async fn write(client: Client, key: String) -> Duration {
    let (end, mut held) = (Instant::now() + RUN, Duration::ZERO);
    while Instant::now() < end {
        let began = Instant::now();
        client.put(key.clone(), "").await.unwrap();
        held += began.elapsed().saturating_sub(UNHELD);
        sleep(PAUSE).await;
    }
    held
}

/// Returns the number of listings.
async fn list(client: Client) -> Result<usize, ScanError> {
    let (end, mut listings) = (Instant::now() + RUN, 0);
    while Instant::now() < end {
        client.scan_atomic("db/").await?;
        listings += 1;
    }
    Ok(listings)
}

/// Runs one reader for each of these round trips. Returns how many listings each has made.
fn take_turns(seed: u64, round_trips_ms: &[u64]) -> Vec<usize> {
    let mut simulation = small_swarm(seed, Level::LATEST);
    simulation.world.network.conditions.latency_us = (1000, 2000);
    let writer = simulation.library.client(&mut simulation.world);
    let writers = join_all((0..WRITERS).map(|number| write(writer.clone(), format!("db/{number}"))));
    let readers = join_all(round_trips_ms.iter().map(|round_trip| {
        let rpc = simulation.library.rpc();
        let (clock, rng) = (rpc.clock(0), StdRng::from_rng(&mut simulation.world.rng));
        let links = DistantLinks { rpc, delay: Duration::from_millis(round_trip / 2) };
        list(roundtable_client::internal::client_over(links, clock, rng))
    }));
    let (held, listings) = simulation.run_task(boxed(async { Ok(join(writers, readers).await) })).unwrap();

    let story = format!("round trips of {round_trips_ms:?} ms (ROUNDTABLE_SEED={seed})");
    // A leader begins with savings, and may end with a debt.
    assert!(held.iter().all(|held| *held < RUN / 10 + Duration::from_secs(1)), "{story}: {held:?}");
    listings.into_iter().map(|count| count.unwrap_or_else(|error| panic!("{story}: {error}"))).collect()
}

#[test]
#[ignore = "slow"]
fn a_distant_reader_gets_its_turn_despite_a_nearer_one() {
    for seed in seeds(1) {
        take_turns(seed, &[20, 80]);
    }
}

#[test]
#[ignore = "slow"]
fn readers_at_any_distances_take_turns() {
    let crowd: Vec<u64> = [20, 40].repeat(5).into_iter().chain([80, 140]).collect();
    for seed in seeds(1) {
        for round_trips_ms in [&[20, 240][..], &[20, 40, 80, 80, 120], &crowd] {
            take_turns(seed, round_trips_ms);
        }
    }
}
