//! The planted faults that the pool's properties find, and its times and costs without faults.

use std::sync::atomic::AtomicU64;

use futures::FutureExt as _;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::*;
use crate::run::{Options, Simulation};
use crate::world::network::LinkConditions;
use crate::{Feature, Scenario};
use roundtable_client::DEFAULT_LEASE;
use roundtable_core::id::NodeId;
use roundtable_core::mutation::{Mutation, finds, finds_in_seeds, planted};
use roundtable_net::Rpc;
use roundtable_wire::{Request, Response, RpcError};

const SECOND: Duration = Duration::from_secs(1);

fn small_swarm(seed: u64) -> Simulation {
    let mut run = Simulation::new(Scenario::of(seed).without(&Feature::ALL), &Options::default());
    run.create_small().unwrap();
    run.world.network.conditions = LinkConditions::fair();
    run
}

/// Runs the pool while each node crashes once. It must violate nothing, and this property with the fault planted.
fn is_found_by(mutation: Mutation, property: &str) {
    finds_in_seeds(mutation, 0..1, |seed| {
        let mut simulation = small_swarm(seed);
        simulation.start_application("answered", run);
        for node in simulation.world.up() {
            simulation.run_for(5 * SECOND).unwrap();
            simulation.world.crash(node, false);
            simulation.world.restart_in(node, SECOND);
        }
        simulation.run_for(5 * SECOND).unwrap();
        // A panic counts as finding the planted fault, so a violation of another property must not cause one.
        match simulation.end_applications() {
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
fn every_shard_is_served_again() {
    is_found_by(Mutation::ShardNotTakenAgain, "every shard is served");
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
    fn new(rpc: SimulatedRpc, shards: u32) -> Self {
        let mut rng = StdRng::seed_from_u64(0);
        let (client, _) = rpc.client(&mut rng);
        Self { rpc, rng, ledger: Ledger::default(), shards, sent: Arc::default(), client }
    }

    fn test<F: Future<Output = ()> + Send + 'static>(shards: u32, test: impl FnOnce(Self) -> F) {
        let mut run = small_swarm(0);
        let pool = Self::new(run.library.rpc(), shards);
        let (ledger, test) = (pool.ledger.clone(), test(pool));
        let judged = async move {
            test.await;
            ledger.verdict()
        };
        run.run_task(boxed(judged)).unwrap();
    }

    fn start(&mut self) -> Member {
        self.start_failing_at(|_| false)
    }

    #[expect(clippy::disallowed_methods, reason = "the task ends with the simulation")]
    fn start_failing_at(&mut self, fails: fn(u32) -> bool) -> Member {
        let (leaves, killed) = (CancellationToken::new(), CancellationToken::new());
        let rpc = Watched { rpc: self.rpc.clone(), sent: Arc::clone(&self.sent), killed: killed.clone() };
        let client =
            roundtable_client::internal::client_over(rpc, self.rpc.clock(0), StdRng::from_rng(&mut self.rng));
        let member = self.ledger.member_failing_at(&client, fails).count(self.shards).lease(DEFAULT_LEASE);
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
#[ignore = "slow"]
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
#[ignore = "slow"]
fn a_slow_save_within_the_default_fails_no_request() {
    Pool::test(SHARDS, async |mut pool| {
        let members = [(); 2].map(|()| pool.start());
        sleep(SECOND).await;
        lock(&pool.ledger.0).save_delay = 9 * SECOND;
        members[0].leaves.cancel();
        assert!(pool.load(2 * SECOND).await > 8 * SECOND);
    });
}

#[test]
#[ignore = "slow"]
fn a_rolling_restart_of_the_nodes_fails_no_request() {
    finds_in_seeds(Mutation::ShardQueuesNotDrained, 0..1, |seed| {
        let mut run = small_swarm(seed);
        run.start_application("answered", async |rpc, _, closing| {
            let mut pool = Pool::new(rpc, SHARDS);
            let _members = [(); 2].map(|()| pool.start());
            while !closing.is_cancelled() {
                pool.load(SECOND).await;
            }
            pool.ledger.verdict()
        });
        for node in run.world.up() {
            run.run_for(SECOND).unwrap();
            run.run_task(boxed(run.library.rpc().drain(node).map(Ok))).unwrap();
            run.world.crash(node, false);
            run.world.restart_in(node, SECOND / 10);
        }
        run.end_applications().unwrap();
    });
}

#[test]
#[ignore = "slow"]
fn a_broken_member_steps_out_and_its_tries_fail_no_request() {
    finds(Mutation::FailingShardKept, || {
        Pool::test(12, async |mut pool| {
            let _members = [pool.start(), pool.start(), pool.start_failing_at(|_| true)];
            sleep(4 * SECOND).await;
            let members = pool.client.shards(POOL).members().await.unwrap();
            let out: Vec<_> = members.iter().filter(|member| member.is_out).collect();
            assert!(
                out.len() == 1 && out[0].error.as_ref().unwrap().ends_with("no price list"),
                "{members:?}"
            );
            assert_eq!(pool.shares().await.len(), 2);
            pool.starts();
            assert!(pool.load(4 * SECOND).await < 2 * SECOND);
            assert!(pool.starts() > 0, "it tries again");
        });
    });
}

#[test]
#[ignore = "slow"]
fn a_shard_that_fails_everywhere_moves_no_other() {
    Pool::test(SHARDS, async |mut pool| {
        let _members = [(); 3].map(|()| pool.start_failing_at(|shard| shard == 0));
        let carts = pool.client.shards(POOL);
        sleep(SECOND).await;
        let before = carts.owners().await.unwrap();
        sleep(20 * SECOND).await;
        assert_eq!(carts.owners().await.unwrap()[1..], before[1..]);
        let members = carts.members().await.unwrap();
        assert!(members.iter().all(|member| member.failing == [0] && !member.is_out), "{members:?}");
    });
}

#[test]
#[ignore = "slow"]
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
