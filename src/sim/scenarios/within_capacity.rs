//! Clients ask for half of what the swarm can carry, while delays, bandwidths and sync times change. This is the other side of
//! `overload`.
//!
//! **Properties.** No write is refused, also if its leader pauses or its caller stops polling it. Each listing completes, in
//! little more than its bytes and a few round trips need.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{sleep, timeout};

use crate::checks::invariants::Violation;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::world::library::Seen;
use crate::world::network::{PoorLink, SlowLink};
use crate::world::rpc::SimulatedRpc;
use roundtable_client::internal::ListOptions;
use roundtable_client::{Client, Error, KeyChange};
use roundtable_core::codec::encoded_bytes;
use roundtable_core::congestion::SMALL_BYTES;
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc;
use roundtable_net::future::boxed;
use roundtable_wire::{Request, Response, RpcError};

/// That of the Redis port, the shortest default.
const DEADLINE: Duration = Duration::from_millis(2500);
/// How long a steady load runs in all, and on its first path.
const LOAD_TIME: Duration = Duration::from_secs(7);
const FIRST_PATH_TIME: Duration = Duration::from_secs(1);
/// Keys that a steady load writes again and again.
const KEYS: u64 = 64;

/// What a commit has to pass.
#[derive(Debug, Clone, Copy)]
struct Path {
    round_trip_ms: u64,
    sync_ms: u64,
    /// Of each link.
    bytes_per_second: u64,
}

impl Path {
    /// Its latency is at most a tenth of [`DEADLINE`].
    fn draw(rng: &mut StdRng) -> Self {
        let mut up_to = |most| if rng.random() { 1 } else { rng.random_range(1..most) };
        Self {
            round_trip_ms: up_to(150),
            sync_ms: up_to(100),
            bytes_per_second: rng.random_range(1..12) * 1_000_000,
        }
    }
}

fn refused(error: impl std::fmt::Display) -> Violation {
    Violation::new("nothing is refused that the swarm can carry", error.to_string())
}

impl Simulation {
    pub(crate) fn within_capacity(&mut self) -> Result<(), Failure> {
        let rng = &mut self.world.rng;
        let (paths, value_bytes) = ([(); 2].map(|()| Path::draw(rng)), rng.random_range(8_000..100_000));
        let result = match rng.random_range(0..4) {
            0 => self.leave_writes_unpolled(value_bytes),
            1 => self.write_into_a_pause(value_bytes),
            2 => self.list_over(
                paths.map(|it| Path { bytes_per_second: it.bytes_per_second / 2, ..it }),
                value_bytes,
            ),
            _ => self.write_steadily(paths, value_bytes),
        };
        result.map_err(|it| Failure { what: format!("{value_bytes} bytes, {paths:?}: {}", it.what), ..it })
    }

    /// Starts three nodes, and returns a client that has used each of them.
    fn start_three(&mut self, partitions: u32) -> Result<Client, Failure> {
        self.world.setting.partitions = partitions;
        for _ in 0..3 {
            self.world.start(true, false);
        }
        self.await_owners(CONVERGED)?;
        let client = self.library.client(&mut self.world).with_deadline(DEADLINE);
        self.run_task(boxed(put_at_once(client.clone(), 32, 5000)))?;
        Ok(client)
    }

    fn set_path(&mut self, path: Path) {
        for (node, machine) in &mut self.world.machines {
            let delay = Duration::from_millis(path.round_trip_ms) / 2;
            self.world.network.poor.insert(*node, PoorLink { loss: 0.0, delay });
            self.world.network.slow.insert(*node, SlowLink::new(path.bytes_per_second));
            machine.disk.as_mut().expect("all are durable").latency_us =
                (path.sync_ms * 800, path.sync_ms * 1000);
        }
    }

    /// Writes at half the rate of the narrower path, and changes from one path to the other meanwhile.
    fn write_steadily(&mut self, [first, second]: [Path; 2], value_bytes: usize) -> Result<(), Failure> {
        let client = self.start_three(6)?;
        let rate = first.bytes_per_second.min(second.bytes_per_second) / 2;
        self.set_path(first);
        self.start_application("within capacity: writes", |_, _, _| async move {
            let interval_us = value_bytes as u64 * 1_000_000 / rate;
            let write = async |number: u64| {
                sleep(Duration::from_micros(number * interval_us)).await;
                client.put(format!("key{}", number % KEYS), vec![0; value_bytes]).await.map_err(refused)
            };
            let count = LOAD_TIME.as_secs() * 1_000_000 / interval_us;
            try_join_all((0..count).map(write)).await.map(|_| count)
        });
        self.run_for(FIRST_PATH_TIME)?;
        self.set_path(second);
        self.end_applications()
    }

    /// Three times, a burst arrives just as a node stops for two thirds of the deadline.
    fn write_into_a_pause(&mut self, value_bytes: usize) -> Result<(), Failure> {
        let client = self.start_three(6)?;
        let node = *self.world.up().choose(&mut self.world.rng).expect("there are three");
        for bytes in [1_000_000, 1_000_000, 2_000_000] {
            self.world.pause(node, DEADLINE * 2 / 3);
            self.run_task(boxed(put_at_once(client.clone(), bytes / value_bytes, value_bytes)))?;
            self.run_for(2 * DEADLINE)?;
        }
        Ok(())
    }

    /// A loop over `buffer_unordered` writes in its body, and once rests there for longer than the deadline.
    fn leave_writes_unpolled(&mut self, value_bytes: usize) -> Result<(), Failure> {
        let client = self.start_three(1)?;
        self.run_task(boxed(async move {
            let upload = |number: u8| client.put([number], vec![0; value_bytes]);
            let mut uploads = stream::iter(0..64).map(upload).buffer_unordered(32);
            while uploads.try_next().await.map_err(refused)?.is_some() {
                client.put("latest", vec![0; value_bytes]).await.map_err(refused)?;
                if client.increment("uploaded", 1).await.map_err(refused)? == 1 {
                    sleep(2 * DEADLINE).await;
                }
            }
            Ok(())
        }))
    }

    /// Exports and watches 4 MB over a client's link, which changes after the first quarter.
    fn list_over(&mut self, paths: [Path; 2], value_bytes: usize) -> Result<(), Failure> {
        const BYTES: usize = 4_000_000;
        let (writer, count) = (self.start_three(32)?, BYTES / value_bytes);
        self.run_task(boxed(put_at_once(writer, count, value_bytes)))?;
        let link =
            Downlink { rpc: self.library.rpc(), state: Arc::new(Mutex::new((paths[0], Timestamp::ZERO))) };
        let client = roundtable_client::internal::client_over(
            link.clone(),
            link.rpc.clock(0),
            StdRng::from_rng(&mut self.world.rng),
        );
        let client = client.with_deadline(DEADLINE);
        let needs_ms =
            paths.map(|it| 2000 * BYTES as u64 / it.bytes_per_second + 15 * (it.round_trip_ms + 10));
        let limit = Duration::from_millis(needs_ms[0].max(needs_ms[1]));
        self.run_task(boxed(async move {
            let export = client
                .internal()
                .list_keys(b"key", ListOptions { limit: Some(usize::MAX), ..ListOptions::default() });
            let watch =
                client.watch("key").try_take_while(|it| std::future::ready(Ok(*it != KeyChange::Listed)));
            for (name, keys) in
                [("an export", export.map_ok(drop).boxed()), ("a watch", watch.map_ok(drop).boxed())]
            {
                let listed = timeout(limit, link.count(keys, paths, count / 4)).await;
                if listed != Ok(Ok(count)) {
                    let what = format!("{name} of {count} keys within {limit:?}: {listed:?}");
                    return Err(Violation::new("each listing completes", what));
                }
            }
            Ok(())
        }))
    }
}

async fn put_at_once(client: Client, count: usize, value_bytes: usize) -> Seen {
    let puts = (0..count).map(|number| client.put(format!("key{number}"), vec![0; value_bytes]));
    try_join_all(puts).await.map(|_| count as u64).map_err(refused)
}

/// A client's links, with one queue for all that it receives.
#[derive(Clone)]
struct Downlink {
    rpc: SimulatedRpc,
    /// With the time at which the queue will be empty.
    state: Arc<Mutex<(Path, Timestamp)>>,
}

impl Downlink {
    /// Counts keys: so many on the first path, and the rest on the second.
    async fn count(
        &self,
        mut keys: stream::BoxStream<'_, Result<(), Error>>,
        paths: [Path; 2],
        on_first: usize,
    ) -> Result<usize, Error> {
        let mut count = 0;
        loop {
            lock(&self.state).0 = paths[usize::from(count >= on_first)];
            if keys.try_next().await?.is_none() {
                return Ok(count);
            }
            count += 1;
        }
    }

    /// Queues a response, and returns how long it takes.
    fn carry(&self, bytes: usize) -> Duration {
        let ((path, free_at), now) = (&mut *lock(&self.state), self.rpc.now());
        *free_at =
            now.max(*free_at) + Duration::from_micros(bytes as u64 * 1_000_000 / path.bytes_per_second);
        free_at.since(now) + Duration::from_millis(path.round_trip_ms)
    }
}

impl Rpc for Downlink {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        self.call_with_soft_timeout(to, request, limit, limit).await
    }

    /// As on a real link, a large response is announced, and its caller then waits until its `limit`.
    async fn call_with_soft_timeout(
        &self,
        to: NodeId,
        request: Request,
        soft_timeout: Duration,
        limit: Duration,
    ) -> Result<Response, RpcError> {
        let response = self.rpc.call(to, request, soft_timeout).await?;
        let bytes = encoded_bytes(&response);
        let arrival =
            timeout(if bytes > SMALL_BYTES { limit } else { soft_timeout }, sleep(self.carry(bytes)));
        arrival.await.map(|()| response).map_err(|_| RpcError::Lost("timed out"))
    }

    fn linked(&self) -> Vec<NodeId> {
        self.rpc.linked()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Feature, Options, Scenario};
    use roundtable_core::mutation::{Mutation, finds, finds_in_seeds};
    use roundtable_core::seeds::seeds;

    const LAN: Path = Path { round_trip_ms: 1, sync_ms: 1, bytes_per_second: 12_000_000 };

    fn simulation(seed: u64) -> Simulation {
        Simulation::new(Scenario::of(seed).without(&Feature::ALL), &Options::default())
    }

    #[test]
    #[ignore = "slow"]
    fn nothing_is_refused_on_any_path() {
        for seed in seeds(8) {
            assert_eq!(simulation(seed).within_capacity(), Ok(()), "ROUNDTABLE_SEED={seed}");
        }
    }

    #[test]
    #[ignore = "slow"]
    fn distance_and_slow_disks_are_no_queue() {
        for slower in [Path { round_trip_ms: 150, ..LAN }, Path { sync_ms: 150, ..LAN }] {
            finds(Mutation::LatencyTakenForQueue, || {
                simulation(0).write_steadily([LAN, slower], 50_000).unwrap();
            });
        }
    }

    #[test]
    #[ignore = "slow"]
    fn nothing_is_refused_when_nodes_with_slow_disks_become_far() {
        let far = Path { round_trip_ms: 133, sync_ms: 79, bytes_per_second: 9_000_000 };
        for seed in seeds(4) {
            let result = simulation(seed).write_steadily([Path { sync_ms: 55, ..LAN }, far], 57_000);
            assert_eq!(result, Ok(()), "ROUNDTABLE_SEED={seed}");
        }
    }

    #[test]
    fn a_write_that_is_not_polled_holds_up_no_other() {
        finds(Mutation::CallerDrivesQueuedWrite, || simulation(0).leave_writes_unpolled(10_000).unwrap());
    }

    #[test]
    #[ignore = "slow"]
    fn writes_outlast_a_short_pause() {
        finds_in_seeds(Mutation::QueuedWriteGivesUpEarly, seeds(2), |seed| {
            simulation(seed).write_into_a_pause(20_000).unwrap();
        });
    }

    #[test]
    #[ignore = "slow"]
    fn listings_complete_over_a_slow_link_and_soon_over_a_long_one() {
        let (slow, long) = (Path { bytes_per_second: 500_000, ..LAN }, Path { round_trip_ms: 100, ..LAN });
        finds(Mutation::ListingIgnoresTime, || simulation(0).list_over([slow; 2], 4000).unwrap());
        finds(Mutation::WatchListsPageByPage, || simulation(0).list_over([long; 2], 4000).unwrap());
    }
}
