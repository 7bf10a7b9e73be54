//! A client that ends, and one whose runtime ends or blocks, against real nodes.

use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use roundtable::{Client, Connection, Error, LockError, LockGuard, MAX_DEADLINE, Registration, TestSwarm};
use tokio::runtime::Builder;
use tokio::task::{JoinSet, spawn_blocking};

use crate::fixtures::swarm::{client_of, private_swarm, within};

/// No test outlasts this lease.
const HOUR: Duration = Duration::from_secs(3600);

async fn guards(client: &Client, name: &str) -> (LockGuard, Registration) {
    let client = client.with_deadline(MAX_DEADLINE);
    (
        client.lock(name).lease(HOUR).acquire().await.unwrap(),
        client.register(name, "").lease(HOUR).await.unwrap(),
    )
}

/// Whether the lock of this name is taken, and whether the key exists.
async fn taken(swarm: &TestSwarm, name: &str) -> [bool; 2] {
    let client = client_of(swarm.node(0));
    [client.lock_state(name).await.unwrap().is_some(), client.get(name).await.unwrap().is_some()]
}

/// Checks what an orderly end does to the guards, waits and calls of a client.
async fn check_end(swarm: &TestSwarm, client: Client, end: impl Future<Output = ()>) {
    let client = client.with_deadline(MAX_DEADLINE);
    let (dropped, (kept, _key)) = (guards(&client, "dropped").await, guards(&client, "kept").await);
    let (mut news, mut mirror) = (client.subscribe("news").await.unwrap(), client.mirror("m").await.unwrap());
    let (lock, closed) = (client.lock("kept"), Error::Closed.into());
    let waits = async {
        tokio::join!(
            async { assert_eq!(lock.acquire().await.unwrap_err(), LockError::Store(Error::Closed)) },
            async { assert_eq!(client.watch("w").try_collect::<Vec<_>>().await, Err(Error::Closed)) },
            async { assert_eq!(client.list("l").pop_front().wait(HOUR).await.unwrap_err().kind, closed) },
            async {
                assert_eq!(news.by_ref().collect::<Vec<_>>().await.pop().unwrap().unwrap_err().kind, closed);
            },
            async { assert_eq!(mirror.changes().await.unwrap_err().kind, closed) },
            async {
                assert_eq!(
                    client.members().watch().collect::<Vec<_>>().await.pop(),
                    Some(Err(Error::Closed))
                );
            },
            kept.lost(),
            async {
                while client.lock_state("kept").await.unwrap().unwrap().waiters.is_empty() {}
                drop(dropped);
                end.await;
            },
        )
    };
    within("all waits have ended", Box::pin(waits)).await;
    assert_eq!(client.put("k", "v").now_or_never(), Some(Err(Error::Closed)));
    assert_eq!(client.publish("news", "").now_or_never().unwrap().unwrap_err().kind, closed);
    assert_eq!((taken(swarm, "dropped").await, taken(swarm, "kept").await), ([false; 2], [true; 2]));
}

#[tokio::test]
async fn closing_releases_only_dropped_guards_and_ends_all_waits() {
    let swarm = private_swarm(1).await;
    let connection = Connection::builder().join([swarm.node(0).ticket()]).connect().await.unwrap();
    check_end(&swarm, connection.client(), connection.close()).await;
    assert_eq!(client_of(swarm.node(0)).lock_state("kept").await.unwrap().unwrap().waiters, []);
}

#[tokio::test]
async fn leaving_releases_only_dropped_guards_and_ends_all_waits() {
    let swarm = private_swarm(2).await;
    check_end(&swarm, swarm.node(1).client(), swarm.node(1).leave()).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_client_ends_when_an_operator_makes_its_node_leave() {
    let swarm = private_swarm(2).await;
    let mut mirror = client_of(swarm.node(1)).mirror("m").await.unwrap();
    client_of(swarm.node(0)).leave(swarm.node(1).id()).await.unwrap();
    assert_eq!(within("the mirror stops", mirror.changes()).await.unwrap_err().kind, Error::Closed.into());
}

#[tokio::test]
async fn a_return_from_main_releases_dropped_guards() {
    let swarm = private_swarm(1).await;
    for mut runtime in [Builder::new_current_thread(), Builder::new_multi_thread()] {
        let ticket = swarm.node(0).ticket();
        let main = async { drop(guards(&Client::connect(ticket).await.unwrap(), "job").await) };
        spawn_blocking(move || runtime.enable_all().build().unwrap().block_on(main)).await.unwrap();
        within("both are free", async { while taken(&swarm, "job").await != [false; 2] {} }).await;
    }
}

#[tokio::test]
async fn the_end_of_a_runtime_releases_the_guards_of_its_tasks_and_closes_its_client() {
    const NAMES: [&str; 3] = ["a", "b", "c"];
    let swarm = private_swarm(1).await;
    for mut runtime in [Builder::new_current_thread(), Builder::new_multi_thread()] {
        let ticket = swarm.node(0).ticket();
        let main = async {
            let client: Client = Client::connect(ticket).await.unwrap();
            let mut tasks = JoinSet::new();
            for name in NAMES {
                let guards = guards(&client, name).await;
                tasks.spawn(std::future::pending().map(|()| drop(guards)));
            }
            tasks.detach_all();
            client
        };
        let client =
            spawn_blocking(move || runtime.enable_all().build().unwrap().block_on(main)).await.unwrap();
        for name in NAMES {
            within("both are free", async { while taken(&swarm, name).await != [false; 2] {} }).await;
        }
        let refused = within("the client refuses", client.lock("d").acquire()).await.unwrap_err();
        assert_eq!(refused, LockError::Store(Error::Closed));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow"]
async fn a_task_that_blocks_keeps_its_lock() {
    let swarm = private_swarm(1).await;
    let client = Client::connect(swarm.node(0).ticket()).await.unwrap();
    let work = async move {
        // The first round blocks right after the start of the renewals, and the second when all other workers sleep.
        for rest in [None, Some(Duration::from_millis(100))] {
            let guard = client.lock("report").acquire().await.unwrap();
            if let Some(rest) = rest {
                tokio::time::sleep(rest).await;
            }
            let mut before = guard.remaining();
            while guard.remaining() <= before {
                assert!(guard.is_held(), "no renewal came");
                before = guard.remaining();
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    };
    JoinSet::from_iter([work]).join_all().await;
}
