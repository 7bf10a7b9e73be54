//! The planted faults that the pool's properties find, and its times and costs without faults.

use std::sync::atomic::AtomicU64;

use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::*;
use crate::sim::network::LinkConditions;
use crate::sim::run::{Options, Simulation};
use crate::sim::{Feature, Scenario};
use roundtable_client::client::{DEFAULT_LEASE, MAX_DEADLINE};
use roundtable_core::id::NodeId;
use roundtable_core::mutation::{Mutation, finds, planted};
use roundtable_core::wire::{Request, Response, Rpc, RpcError};

const SECOND: Duration = Duration::from_secs(1);

fn small_swarm() -> Simulation {
    let mut run = Simulation::new(Scenario::of(0).without(&Feature::ALL), &Options::default());
    run.create_small().unwrap();
    run.world.network.conditions = LinkConditions::fair();
    run
}

/// Runs the pool while each node crashes once. It must violate nothing, and this property with the fault planted.
fn is_found_by(mutation: Mutation, property: &str) {
    finds(mutation, || {
        let mut simulation = small_swarm();
        simulation.start_program("answered", run);
        for node in simulation.world.up() {
            simulation.run_for(5 * SECOND).unwrap();
            simulation.world.crash(node, false);
            simulation.world.restart_in(node, SECOND);
        }
        simulation.run_for(5 * SECOND).unwrap();
        // A panic counts as finding the planted fault, so a violation of another property must not cause one.
        match simulation.end_programs() {
            Ok(()) => assert!(planted(mutation) || simulation.world.counts["answered"] > 50),
            Err(failure) => assert!(planted(mutation) && failure.property != property, "{failure:?}"),
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_shard_has_one_owner() {
    is_found_by(Mutation::ShardKeptAfterLease, "one owner");
}

#[test]
#[ignore = "slow"]
fn no_request_is_handled_twice() {
    is_found_by(Mutation::ShardRequestRepeated, "no request handled twice");
}

#[test]
#[ignore = "slow"]
fn every_shard_has_an_owner_again() {
    is_found_by(Mutation::ShardNotTakenAgain, "every shard has an owner again");
}

/// The links of a member: they count its requests, and can fall silent.
#[derive(Clone)]
struct Watched {
    rpc: SimulatedRpc,
    sent: Arc<AtomicU64>,
    killed: CancellationToken,
}

impl Rpc for Watched {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        if self.killed.is_cancelled() {
            return Err(RpcError::NotSent("killed"));
        }
        self.sent.fetch_add(1, Ordering::Relaxed);
        self.rpc.call(to, request, limit).await
    }

    fn linked(&self) -> Vec<NodeId> {
        self.rpc.linked()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}

/// A pool with the default lease, whose members a test starts and ends.
struct Pool {
    rpc: SimulatedRpc,
    rng: StdRng,
    ledger: Ledger,
    shards: u32,
    sent: Arc<AtomicU64>,
    client: Client,
}

struct Member {
    leaves: CancellationToken,
    killed: CancellationToken,
    task: JoinHandle<Result<(), ShardError>>,
}

impl Pool {
    fn test<F: Future<Output = ()> + Send + 'static>(shards: u32, test: impl FnOnce(Self) -> F) {
        let mut run = small_swarm();
        let (rpc, mut rng, ledger) = (run.library.rpc(), StdRng::seed_from_u64(0), Ledger::default());
        let client = rpc.client(&mut rng).0.with_deadline(MAX_DEADLINE);
        let test = test(Self { rpc, rng, ledger: ledger.clone(), shards, sent: Arc::default(), client });
        let judged = async move {
            test.await;
            ledger.verdict()
        };
        run.run_task(boxed(judged)).unwrap();
    }

    #[expect(clippy::disallowed_methods, reason = "the task ends with the simulation")]
    fn start(&mut self) -> Member {
        let (leaves, killed) = (CancellationToken::new(), CancellationToken::new());
        let rpc = Watched { rpc: self.rpc.clone(), sent: Arc::clone(&self.sent), killed: killed.clone() };
        let client = Client::new(rpc, self.rpc.clock(0), StdRng::from_rng(&mut self.rng)).erased();
        let member = self.ledger.member(&client).count(self.shards).lease(DEFAULT_LEASE);
        let task = tokio::spawn(member.until(leaves.clone().cancelled_owned()).into_future());
        Member { leaves, killed, task }
    }

    /// How many shards each member owns.
    async fn shares(&self) -> BTreeMap<String, u32> {
        let mut shares = BTreeMap::new();
        for owner in self.client.shards(POOL).owners().await.unwrap() {
            *shares.entry(owner.expect("an owner").name().to_owned()).or_default() += 1;
        }
        shares
    }

    /// How many functions have started since the last call.
    fn starts(&self) -> u64 {
        std::mem::take(&mut lock(&self.ledger.0).starts)
    }

    /// Lets eight callers send requests for some time. None may fail. Returns the longest that one took.
    async fn load(&self, time: Duration) -> Duration {
        let until = Instant::now() + time;
        let caller = async || {
            let mut longest = Duration::ZERO;
            while Instant::now() < until {
                let sent = Instant::now();
                self.ledger.request(&self.client).await.unwrap();
                longest = longest.max(sent.elapsed());
                sleep(Duration::from_millis(10)).await;
            }
            longest
        };
        join_all(ALL_AT_ONCE, (0..8).map(|_| caller())).await.into_iter().max().unwrap()
    }
}

#[test]
fn a_join_and_a_leave_move_one_share_and_only_delay_requests() {
    Pool::test(64, async |mut pool| {
        let mut members = Vec::new();
        for _ in 0..3 {
            members.push(pool.start());
            sleep(Duration::from_millis(100)).await;
        }
        sleep(2 * SECOND).await;
        assert_eq!(pool.starts(), 64, "members that start together move no shard");

        let fourth = pool.start();
        let joining = pool.load(2 * SECOND).await;
        assert_eq!(pool.shares().await.len(), 4);
        let moved_in = pool.starts();
        fourth.leaves.cancel();
        let leaving = pool.load(2 * SECOND).await;
        assert!(fourth.task.is_finished());
        assert_eq!((fourth.task.await.unwrap(), pool.shares().await.len()), (Ok(()), 3));
        assert!(joining.max(leaving) <= SAVE + Duration::from_millis(250), "{joining:?}, {leaving:?}");
        assert!((8..=24).contains(&moved_in) && pool.starts() == moved_in, "{moved_in} of 64 moved");
    });
}

#[test]
fn the_shards_of_a_killed_member_move_once_within_its_lease_and_a_second() {
    Pool::test(12, async |mut pool| {
        let members = [(); 3].map(|()| pool.start());
        sleep(2 * SECOND).await;
        // The worst moment: it has just renewed its locks.
        let before = pool.client.shards(POOL).owners().await.unwrap();
        sleep((DEFAULT_LEASE / 3).saturating_sub(SECOND)).await;
        pool.starts();
        members[0].killed.cancel();
        members[0].task.abort();
        sleep(DEFAULT_LEASE + SECOND).await;
        let after = pool.client.shards(POOL).owners().await.unwrap();
        let moved = before.iter().zip(&after).filter(|(before, after)| before != after).count() as u64;
        assert_eq!((pool.shares().await.len(), pool.starts()), (2, moved));
        assert!(pool.load(SECOND).await < SAVE);
        sleep(DEFAULT_LEASE).await;
        assert_eq!(pool.starts(), 0);
    });
}

#[test]
#[ignore = "slow"]
fn thirty_members_share_1024_shards_evenly_and_are_quiet() {
    Pool::test(1024, async |mut pool| {
        let _members = [(); 30].map(|()| pool.start());
        sleep(5 * SECOND).await;
        let shares = pool.shares().await;
        let most = (1024 * 5_u32).div_ceil(30 * 4);
        assert!(shares.len() == 30 && shares.values().all(|share| *share <= most), "{shares:?}");
        pool.sent.store(0, Ordering::Relaxed);
        sleep(DEFAULT_LEASE).await;
        // Three renewals at each of two leaders, two waits for the members, and one fetch.
        let sent = pool.sent.load(Ordering::Relaxed);
        assert!(sent <= 30 * 10, "{sent} requests of 30 members in a lease");
    });
}
