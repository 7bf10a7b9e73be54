//! No machine fails, but clients write many times more than the network or the disks can take.
//!
//! **Properties.** No holder loses its lock, a modest client is served within a bound, and leaders stay. The swarm goes on at
//! its full rate. If the writes reach it, it says that it is overloaded. When the load ends, it is soon as fast as before.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use tokio::time::sleep;

use crate::checks::invariants::Violation;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::world::library::Seen;
use crate::world::network::SlowLink;
use crate::world::rpc::SimulatedRpc;
use roundtable_client::Client;
use roundtable_client::internal::Map;
use roundtable_core::congestion::{SMALL_BYTES, allowance};
use roundtable_core::id::SessionId;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc as _;
use roundtable_state_machine::{Operation, Origin};
use roundtable_wire::{Member as _, Request, Response};

/// What each link or disk takes in a second.
const BYTES_PER_SECOND: u64 = 1_000_000;
/// The bytes of all writes that greedy clients have begun at any time.
const DEMANDED_BYTES: usize = 12_000_000;
/// How long they go on.
const LASTS: Duration = Duration::from_secs(8);
const LEASE: Duration = Duration::from_secs(4);
const LOCKS: usize = 4;
/// The longest that one commit of the modest client takes meanwhile.
const BOUND: Duration = Duration::from_millis(1200);
/// This long after the load, its writes are fast again.
const RECOVERED: Duration = Duration::from_secs(2);
const FAST: Duration = Duration::from_millis(50);

/// What is short.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shortage {
    Network,
    Disk,
}

/// Who writes too much.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Greed {
    /// One client of this binary.
    Library,
    /// The holder of the locks itself, or another client of the same port.
    Neighbour,
    /// A released client, which sends all its writes at once, and again when no answer comes.
    Released,
}

#[derive(Debug, Clone, Copy)]
struct Overload {
    shortage: Shortage,
    greed: Greed,
    value_bytes: usize,
}

impl Overload {
    /// The longest write of the modest client. Small writes of a neighbour use up the reserve of the client's send window,
    /// so a modest write waits for one of their commits, and then for its own. Each may take [`BOUND`], because the
    /// windows for all leaders fill the queue of every disk.
    fn bound(self) -> Duration {
        let waits_twice = (self.shortage, self.greed) == (Shortage::Disk, Greed::Neighbour)
            && self.value_bytes <= SMALL_BYTES;
        if waits_twice { 2 * BOUND } else { BOUND }
    }
}

impl Simulation {
    pub(crate) fn overload(&mut self) -> Result<(), Failure> {
        let rng = &mut self.world.rng;
        let overload = Overload {
            shortage: if rng.random() { Shortage::Network } else { Shortage::Disk },
            greed: *[Greed::Library, Greed::Neighbour, Greed::Released].choose(rng).expect("there are three"),
            value_bytes: rng.random_range(12_000..100_000),
        };
        self.bear(overload).map_err(|it| Failure { what: format!("{overload:?}: {}", it.what), ..it })
    }

    fn bear(&mut self, overload: Overload) -> Result<(), Failure> {
        self.world.setting.partitions = 6;
        let nodes = [(); 3].map(|()| self.world.start(overload.shortage == Shortage::Disk, false));
        self.await_owners(CONVERGED)?;
        for node in nodes {
            match self.world.machines.get_mut(&node).and_then(|machine| machine.disk.as_mut()) {
                Some(disk) => disk.bytes_per_second = Some(BYTES_PER_SECOND),
                None => drop(self.world.network.slow.insert(node, SlowLink::new(BYTES_PER_SECOND))),
            }
        }
        let elections = self.elections();
        self.start_application("overload: greedy writes", |rpc, rng, _| run_clients(overload, rpc, rng));
        self.run_for(LASTS / 2)?;
        // A client of this binary may hold back enough by itself.
        let is_told = overload.greed != Greed::Released || self.says_overloaded();
        self.end_applications()?;
        if self.elections() != elections {
            return Err(Violation::new("overload moves no leader", self.world.groups()).into());
        }
        self.run_for(2 * RECOVERED)?;
        if !is_told || self.says_overloaded() {
            return Err(Violation::new("nodes report their overload", format!("meanwhile: {is_told}")).into());
        }
        Ok(())
    }

    fn says_overloaded(&self) -> bool {
        self.world.machines.values().any(|machine| {
            machine
                .protocol
                .as_ref()
                .is_some_and(|protocol| protocol.load(machine.clock.show(self.world.now)).is_overloaded)
        })
    }
}

fn unserved(error: impl std::fmt::Display) -> Violation {
    Violation::new("a modest client is served", error.to_string())
}

/// Returns the number of greedy writes that succeeded.
async fn run_clients(overload: Overload, rpc: SimulatedRpc, mut rng: StdRng) -> Seen {
    let (modest, other) = (rpc.client(&mut rng).0, rpc.client(&mut rng).0);
    let mut guards = Vec::new();
    for number in 0..LOCKS {
        guards.push(modest.lock(format!("lock{number}")).lease(LEASE).acquire().await.map_err(unserved)?);
    }
    let writer = GreedyWriter {
        client: if overload.greed == Greed::Neighbour { modest.internal().for_new_caller() } else { other },
        map: Map::clone(&*modest.internal().map().await.map_err(unserved)?),
        until: rpc.now() + LASTS,
        overload,
        begun: AtomicU64::new(0),
        written: AtomicU64::new(0),
    };
    let writes = join_all((0..DEMANDED_BYTES / overload.value_bytes).map(|_| writer.run()));
    let (_, slowest) = futures::join!(writes, write_modestly(&modest, writer.until));
    let lost = guards.iter().filter(|guard| !guard.is_held()).count();
    if lost > 0 {
        return Err(Violation::new("overload costs no lock", format!("{lost} of {LOCKS} are lost")));
    }
    sleep(RECOVERED).await;
    let (slowest, afterwards) = (slowest?, write_modestly(&modest, rpc.now() + FAST * 10).await?);
    if slowest > overload.bound() || afterwards > FAST {
        return Err(unserved(format!("a write took {slowest:?} meanwhile, and {afterwards:?} afterwards")));
    }
    // Each disk takes every write. Each link takes those that another node leads, which are at most all.
    let written = writer.written.into_inner();
    if written * (overload.value_bytes as u64) < BYTES_PER_SECOND * LASTS.as_secs() * 8 / 10 {
        return Err(Violation::new("overload keeps the rate", format!("{written} writes")));
    }
    Ok(written)
}

/// Writes small values one after the other. Returns the longest time that one took.
async fn write_modestly(client: &Client, until: Timestamp) -> Result<Duration, Violation> {
    let mut slowest = Duration::ZERO;
    for number in (0..).take_while(|_| client.internal().now() < until) {
        let began = client.internal().now();
        // The smaller go direct, and the larger through the send window.
        let value = vec![0; [1, 5000][number % 2]];
        client.put(format!("modest{number}"), value).await.map_err(unserved)?;
        slowest = slowest.max(client.internal().now().since(began));
        sleep(FAST).await;
    }
    Ok(slowest)
}

struct GreedyWriter {
    client: Client,
    map: Map,
    until: Timestamp,
    overload: Overload,
    begun: AtomicU64,
    /// The writes that have succeeded in time.
    written: AtomicU64,
}

impl GreedyWriter {
    /// One of its loops.
    async fn run(&self) {
        while self.client.internal().now() < self.until {
            let number = self.begun.fetch_add(1, Ordering::Relaxed);
            let (key, value) =
                (format!("greedy{}", number % 64).into_bytes(), vec![0; self.overload.value_bytes]);
            let is_written = if self.overload.greed == Greed::Released {
                self.put_as_released(key, value, number).await
            } else {
                self.client.put(key, value).await.is_ok()
            };
            self.written.fetch_add(
                (is_written && self.client.internal().now() < self.until).into(),
                Ordering::Relaxed,
            );
        }
    }

    async fn put_as_released(&self, key: Vec<u8>, value: Vec<u8>, sequence: u64) -> bool {
        let target = self.map.partition_of(&key);
        let (swarm, partition) = (target.swarm, target.span.id());
        let timeout = Duration::from_secs(1) + allowance(value.len());
        let leader = self.map.leaders[partition.0 as usize].expect("the swarm has settled");
        let origin = Origin { session: SessionId(1), sequence, settled_below: 0 };
        let operation = Operation::Put { key, value, ttl_ms: None };
        let request = Request::Write { swarm, partition, origin, turn: 0, operation, forwarded: false };
        while self.client.internal().now() < self.until {
            match self.client.internal().rpc().call(leader, request.clone(), timeout).await {
                Ok(Response::Reply(_)) => return true,
                Ok(_) => sleep(Duration::from_millis(200)).await,
                Err(_) => {}
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Feature, Options, Scenario};
    use roundtable_core::mutation::{Mutation, finds};
    use roundtable_core::seeds::seeds;
    use roundtable_net::future::boxed;
    use roundtable_state_machine::Reply;

    fn simulation(seed: u64) -> Simulation {
        Simulation::new(Scenario::of(seed).without(&Feature::ALL), &Options::default())
    }

    fn holds(shortage: Shortage, greed: Greed, value_bytes: usize) {
        for seed in seeds(1) {
            let overload = Overload { shortage, greed, value_bytes };
            assert_eq!(simulation(seed).bear(overload), Ok(()), "{overload:?} (ROUNDTABLE_SEED={seed})");
        }
    }

    #[test]
    #[ignore = "slow"]
    fn a_greedy_client_takes_no_lock_away_on_a_slow_network() {
        finds(Mutation::WritesPassAtOnce, || holds(Shortage::Network, Greed::Library, 100_000));
    }

    #[test]
    #[ignore = "slow"]
    fn nodes_with_slow_disks_protect_themselves_from_a_released_client() {
        finds(Mutation::WritesPassAtOnce, || holds(Shortage::Disk, Greed::Released, 100_000));
    }

    #[test]
    #[ignore = "slow"]
    fn a_modest_client_overtakes_a_greedy_one_at_the_same_port() {
        finds(Mutation::WritesWaitInOneLine, || holds(Shortage::Network, Greed::Neighbour, 12_000));
    }

    #[test]
    #[ignore = "slow"]
    fn on_slow_disks_a_modest_write_waits_for_one_small_write_of_its_neighbour() {
        finds(Mutation::WritesWaitInOneLine, || holds(Shortage::Disk, Greed::Neighbour, 15_000));
    }

    #[test]
    #[ignore = "slow"]
    fn leaders_do_not_take_each_others_queues_for_distance() {
        for seed in seeds(2) {
            assert_eq!(simulation(seed).overload(), Ok(()), "ROUNDTABLE_SEED={seed}");
        }
    }

    #[test]
    #[ignore = "slow"]
    fn the_windows_of_one_client_do_not_drive_each_other_up_on_slow_disks() {
        assert_eq!(simulation(5160).overload(), Ok(()));
    }

    #[test]
    fn a_retry_joins_the_write_that_is_under_way() {
        finds(Mutation::RetryProposedAgain, || {
            let mut run = simulation(0);
            run.create_small().unwrap();
            run.await_owners(CONVERGED).unwrap();
            let client = run.library.client(&mut run.world);
            let versions = run.run_task(boxed(async move {
                let first = client.put("key", "first").await.unwrap();
                let map = client.internal().map().await.unwrap();
                let target = map.partition_of(b"key");
                let (swarm, partition) = (target.swarm, target.span.id());
                let origin = Origin { session: SessionId(1), sequence: 0, settled_below: 0 };
                let operation = Operation::Put { key: b"key".to_vec(), value: Vec::new(), ttl_ms: None };
                let request =
                    Request::Write { swarm, partition, origin, turn: 0, operation, forwarded: false };
                let leader = map.leaders[partition.0 as usize].unwrap();
                let answers =
                    join_all((0..20).map(|_| client.internal().rpc().call(leader, request.clone(), LASTS)))
                        .await;
                let Ok(Response::Reply(Reply::Written { version })) = answers[0] else {
                    panic!("{answers:?}")
                };
                assert!(answers.iter().all(|answer| *answer == answers[0]), "{answers:?}");
                Ok([first, version, client.put("key", "last").await.unwrap()])
            }));
            // Each entry of the log has a version. An attempt that arrives after the answer needs an entry again.
            let [first, joined, last] = versions.unwrap().map(|version| version.0);
            assert!(first < joined && last - joined < 10, "{first}, {joined}, {last}");
        });
    }

    #[test]
    #[ignore = "slow"]
    fn beside_many_keys_a_lock_stays_and_small_writes_are_fast() {
        const KEYS: u64 = 30_000;
        let mut run = simulation(0);
        run.create_small().unwrap();
        run.await_owners(CONVERGED).unwrap();
        for node in run.world.up() {
            run.world.network.slow.insert(node, SlowLink::new(10 * BYTES_PER_SECOND));
        }
        let [bulk, modest] = [(); 2].map(|()| run.library.client(&mut run.world));
        let seen = run.run_task(boxed(async move {
            let guard = modest.lock("lock").lease(Duration::from_millis(500)).acquire().await.unwrap();
            let pairs = (0..KEYS).map(|number| (format!("many/{number}"), vec![0; 1000]));
            let many = async { [bulk.put_many(pairs).await, bulk.delete_prefix("many/").await] };
            let until = modest.internal().now() + Duration::from_secs(4);
            let (counts, slowest) = futures::join!(many, write_modestly(&modest, until));
            Ok((counts, slowest.unwrap(), guard.is_held()))
        }));
        let (counts, slowest, is_held) = seen.unwrap();
        assert_eq!((counts, is_held), ([Ok(KEYS), Ok(KEYS)], true));
        assert!(slowest < 2 * FAST, "{slowest:?}");
    }

    #[test]
    #[ignore = "slow"]
    fn a_bulk_writer_slows_down_and_succeeds() {
        let mut run = simulation(0);
        run.create_small().unwrap();
        run.await_owners(CONVERGED).unwrap();
        for node in run.world.up() {
            run.world.network.slow.insert(node, SlowLink::new(BYTES_PER_SECOND));
        }
        let client = run.library.client(&mut run.world);
        let failures = run.run_task(boxed(async move {
            let mut failures = Vec::new();
            for client in [client.internal().for_bulk(), client] {
                let writes = join_all((0..200).map(|number| client.put([number], vec![0; 100_000]))).await;
                failures.push(writes.into_iter().filter_map(Result::err).collect::<Vec<_>>());
            }
            Ok(failures)
        }));
        assert!(
            matches!(failures.as_deref(), Ok([bulk, other]) if bulk.is_empty() && !other.is_empty()),
            "{failures:?}"
        );
    }
}
