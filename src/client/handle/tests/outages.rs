//! Waits that meet an outage.

use std::io::Cursor;

use futures::FutureExt as _;
use futures::future::LocalBoxFuture;

use super::*;
use crate::admin::grow::GrowError;
use crate::admin::upgrade::UpgradeError;
use crate::backup::RestoreError;
use crate::jobs::{JobError, SortError, UploadError};
use crate::locks::LockError;
use crate::shards::Shard;
use roundtable_compute::sort::Order;

const OUTAGE: Duration = Duration::from_secs(20);

async fn outage(net: &Net, behaviour: NodeBehaviour) {
    (1..=3).for_each(|node| net.behaviour(node, behaviour.clone()));
    sleep(OUTAGE).await;
    net.world().behaviours.clear();
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn locks_registrations_and_pools_wait_through_it() {
    for behaviour in [NodeBehaviour::Refusing(Refusal::NoQuorum), NodeBehaviour::Silent] {
        let net = Net::new();
        let client = net.client();
        let (lock, hasty, pool) = (client.lock("a"), client.lock("b"), client.shards("pool"));
        let serve = |until| {
            let function = async |shard: Shard| {
                shard.closing().await;
                Ok(())
            };
            pool.serve(function).count(1).without_requests().wait(Duration::MAX).until(sleep(until))
        };
        let ((), guard, tried, key, served, called_off) = tokio::join!(
            outage(&net, behaviour),
            lock.acquire(),
            hasty.try_acquire(),
            client.register("k", "v").wait(2 * OUTAGE),
            serve(2 * OUTAGE),
            tokio::time::timeout(OUTAGE / 2, serve(OUTAGE / 4)),
        );
        assert!(guard.unwrap().is_held() && key.unwrap().is_held());
        assert!(matches!(tried, Err(LockError::Store(_))), "{tried:?}");
        assert_eq!((served, called_off, pool.owners().await.unwrap().len()), (Ok(()), Ok(Ok(())), 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_that_ends_in_it_names_it() {
    let net = Net::new();
    let client = net.client();
    let _holder = client.lock("a").acquire().await.unwrap();
    let wait = async || client.lock("a").wait(OUTAGE / 2).acquire().await.unwrap_err();
    let (queued, ((), later)) = tokio::join!(wait(), async {
        sleep(100 * MS).await;
        tokio::join!(outage(&net, NodeBehaviour::Refusing(Refusal::NoQuorum)), wait())
    });
    assert_eq!([queued, later], [Error::NoQuorum.into(), Error::NoQuorum.into()]);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_wait_ends_in_time() {
    let refusals = [Refusal::NoQuorum, Refusal::NotLeader { leader: None }, Refusal::Overloaded];
    for behaviour in refusals.map(NodeBehaviour::Refusing).into_iter().chain([NodeBehaviour::Silent]) {
        for wait in [200, 2_000, 5_300, 8_000].map(|ms| ms * MS) {
            let net = Net::new();
            let client = net.client();
            let _holder = client.lock("a").acquire().await.unwrap();
            let lock = async || client.lock("a").wait(wait).acquire().await.is_err();
            let timed = async |waiting: LocalBoxFuture<'_, bool>| {
                let began = Instant::now();
                assert!(waiting.await);
                began.elapsed()
            };
            let (queued, (later, key, pool)) = tokio::join!(timed(lock().boxed_local()), async {
                sleep(100 * MS).await;
                (1..=3).for_each(|node| net.behaviour(node, behaviour.clone()));
                let pool = client.shards("pool").serve(async |_| Ok(())).wait(wait);
                tokio::join!(
                    timed(lock().boxed_local()),
                    timed(
                        client
                            .register("k", "v")
                            .wait(wait)
                            .into_future()
                            .map(|it| it.is_err())
                            .boxed_local()
                    ),
                    timed(pool.into_future().map(|it| it.is_err()).boxed_local()),
                )
            });
            assert!(queued < wait + 1_050 * MS, "{behaviour:?}, {wait:?}: {queued:?}");
            // A first request has the time of a failover.
            let latest = wait.max(2_000 * MS) + 1_050 * MS;
            let (took, in_time) = ([queued, later, key, pool], wait.saturating_sub(100 * MS)..latest);
            assert!(took.iter().all(|it| in_time.contains(it)), "{behaviour:?}, {wait:?}: {took:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_wait_for_a_free_lock_outlasts_a_failover() {
    let net = Net::new();
    let lock = net.client().lock("a").wait(200 * MS);
    (1..=3)
        .for_each(|node| net.behaviour(node, NodeBehaviour::Refusing(Refusal::NotLeader { leader: None })));
    let (guard, ()) = tokio::join!(lock.acquire(), async {
        sleep(1_700 * MS).await;
        net.world().behaviours.clear();
    });
    assert!(guard.unwrap().is_held());
}

#[tokio::test(start_paused = true)]
async fn a_grant_whose_answer_was_lost_in_it_does_not_block_its_own_waiter() {
    let net = Net::new();
    net.script([Fault::LoseAnswer].into_iter().chain(vec![Fault::Silence; 12]));
    let lock = net.client().lock("a").lease(10 * MAX_DEADLINE).wait(MAX_DEADLINE);
    assert!(lock.acquire().await.unwrap().is_held());
}

#[tokio::test(start_paused = true)]
async fn each_error_says_whether_it_happened_and_whether_to_retry() {
    for (behaviour, expected) in [
        (NodeBehaviour::Refusing(Refusal::NoQuorum), (Outcome::NotApplied, true)),
        (NodeBehaviour::Refusing(Refusal::BadRequest(String::new())), (Outcome::NotApplied, false)),
        (NodeBehaviour::Silent, (Outcome::MayBeApplied, false)),
    ] {
        let net = Net::new();
        let client = net.client().with_quorum_wait(Duration::MAX);
        client.view().await.unwrap();
        (1..=3).for_each(|node| net.behaviour(node, behaviour.clone()));
        let said = [
            client.put("k", "v").await.err().map(|it| (it.outcome(), it.is_retryable())),
            client.list("l").push_back("v").await.err().map(|it| (it.outcome(), it.is_retryable())),
            client.lock("a").try_acquire().await.err().map(|it| (it.outcome(), it.is_retryable())),
            client.transaction().delete("k").commit().await.err().map(|it| (it.outcome(), it.is_retryable())),
        ];
        assert_eq!(said, [Some(expected); 4], "{behaviour:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn so_do_the_errors_of_jobs_backups_and_admin_calls() {
    let net = Net::new();
    let (client, mut file) = (net.client(), Vec::new());
    client.backup(&mut file, |_| {}).await.unwrap();
    let errors = async || {
        let (sort, job) =
            (client.sort("in", "out", Order::default()), client.job("distinct").input("in").output("out"));
        [
            sort.run(|_| {}).await.err().map(|it| (it.outcome(), it.is_retryable())),
            job.run(|_| {}).await.err().map(|it| (it.outcome(), it.is_retryable())),
            client.backup(&mut Vec::new(), |_| {}).await.err().map(|it| (it.outcome(), it.is_retryable())),
            client
                .restore(&mut Cursor::new(&file), |_| {})
                .await
                .err()
                .map(|it| (it.outcome(), it.is_retryable())),
            client.grow().await.err().map(|it| (it.outcome(), it.is_retryable())),
            client.finish_upgrade().await.err().map(|it| (it.outcome(), it.is_retryable())),
        ]
    };
    net.cut(true);
    assert_eq!(errors().await, [Some((Outcome::NotApplied, true)); 6]);
    client.internal().end_at_once();
    assert_eq!(errors().await, [Some((Outcome::NotApplied, false)); 6]);

    // Of the calls that may have been applied, only those that resume are safe to repeat.
    let (sort, job) = (SortError::from(Error::Unknown), JobError::from(Error::Unknown));
    let upload = UploadError::Dataset(Error::Unknown.into());
    let restore = RestoreError::Interrupted { keys: 1, of: 2, error: Box::new(Error::TimedOut.into()) };
    let (grow, finish) = (GrowError::Interrupted(Error::TimedOut), UpgradeError::Interrupted(Error::Unknown));
    let outcomes = [
        sort.outcome(),
        job.outcome(),
        upload.outcome(),
        grow.outcome(),
        restore.outcome(),
        finish.outcome(),
    ];
    assert_eq!(outcomes, [Outcome::MayBeApplied; 6]);
    assert!(!(sort.is_retryable() || job.is_retryable() || upload.is_retryable() || grow.is_retryable()));
    assert!(restore.is_retryable() && finish.is_retryable());
}

#[tokio::test(start_paused = true)]
async fn a_client_that_has_forgotten_a_leader_learns_it_again_although_nodes_forward_its_requests() {
    let net = Net::new();
    (1..=3).for_each(|node| net.behaviour(node, NodeBehaviour::Forwarding));
    let client = net.client();
    let partition = client.internal().known_view().await.unwrap().partition_of(b"k").span.id();
    let router = &client.shared.router;
    let leader = router.leader(partition).unwrap();
    router.forget_leader(partition, leader);
    for _ in 0..3 {
        sleep(OUTAGE).await;
        client.put("k", "v").await.unwrap();
    }
    assert_eq!(router.leader(partition), Some(leader));
}
