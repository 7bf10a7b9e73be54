//! Pools as applications use them, on real nodes. The simulator has their faults and their times.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use roundtable::{Client, Error, LimitError, Outcome, Rights, Shard, ShardError};
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use crate::fixtures::shards::{LEASE, MIB, echo, spawn};
use crate::fixtures::swarm::{client_of, machine, on, private_swarm, start, within};

#[tokio::test(flavor = "multi_thread")]
async fn the_rights_of_a_prefix_let_a_client_serve_and_ask() {
    let (machine, elsewhere) = (machine(), machine());
    let node = start(on(&machine)).await;
    let connect = async |rights| {
        let ticket = client_of(&node).issue_ticket(rights, "test").await.unwrap().ticket;
        let builder = roundtable::Connection::builder().runtime_directory(elsewhere.path().join("run"));
        client_of(
            &builder.timeout(roundtable::MAX_DEADLINE).join([ticket.to_string()]).connect().await.unwrap(),
        )
    };
    let writer = connect(Rights::Write("carts/".into())).await;
    let _member = spawn(writer.shards("carts").serve(echo).count(2).name("ann's laptop"));
    assert_eq!(writer.shards("carts").request("key", vec![7; MIB]).await, Ok(vec![7; MIB]));
    let token = client_of(&node).shards("carts").request("key", "token").await.unwrap();

    let reader = connect(Rights::Read("carts/".into())).await;
    let owner = reader.shards("carts").owner("key").await.unwrap().unwrap();
    assert_eq!((owner.name(), owner.token().to_string().into_bytes()), ("ann's laptop", token));
    for (client, pool) in [(&reader, "carts"), (&writer, "other")] {
        let (asked, served) =
            (client.shards(pool).request("key", "").await, client.shards(pool).serve(echo).await);
        assert!(matches!(asked, Err(ShardError::Store(Error::Denied(_)))), "{asked:?}");
        assert!(matches!(served, Err(ShardError::Store(Error::Denied(_)))), "{served:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_member_decides_the_number_of_shards_and_limits_are_named() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let client = client_of(&node);
    let carts = client.shards("carts");
    for (member, named) in [
        (carts.serve(echo).count(0), "1 to 4096"),
        (carts.serve(echo).count(4097), "1 to 4096"),
        (carts.serve(echo).name("n".repeat(901)), "at most 900"),
        (carts.serve(echo).lease(Duration::ZERO), "100 ms"),
    ] {
        let error = member.await.unwrap_err().to_string();
        assert!(error.contains(named), "{error}");
    }
    assert_eq!(carts.owners().await, Err(ShardError::NoPool));
    let too_long = carts.request("key", vec![0; MIB + 1]).await;
    assert!(matches!(
        too_long,
        Err(ShardError::Store(Error::Limit(LimitError::TooLarge { limit: MIB, .. })))
    ));

    let first = spawn(carts.serve(echo).count(3).name("n".repeat(900)));
    carts.request("key", "").await.unwrap();
    for is_deleted in [false, true] {
        if is_deleted {
            assert!(client.delete("carts/.shards/count").await.unwrap());
        }
        let refused = carts.serve(echo).count(4).await;
        assert!(matches!(refused, Err(ShardError::OtherCount { pool: 3, named: 4, .. })), "{refused:?}");
        assert_eq!(carts.owners().await.unwrap().len(), 3);
    }

    // A caller that remembers three shards finds those of a new pool of that name.
    drop(first);
    let is_gone = async { while carts.owners().await != Err(ShardError::NoPool) {} };
    within("the member is gone", is_gone).await;
    let _second = spawn(carts.serve(echo).count(1));
    for key in 0..10 {
        assert_eq!(carts.request(key.to_string(), "new").await.unwrap(), b"new");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_that_fails_is_reported_and_starts_again() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let carts = client_of(&node).shards("carts");
    let (report, mut reports) = mpsc::channel(2);
    let _member =
        spawn(carts.serve(echo).count(1).on_error(move |_, error| drop(report.try_send(error.to_string()))));
    let mut token = carts.request_json::<u64>("key", &0).await.unwrap();
    for (body, reported) in [("fail", "as asked"), ("panic", "its function panicked")] {
        assert_eq!(carts.request("key", body).await.unwrap_err().outcome(), Outcome::MayBeApplied);
        assert_eq!(within("a report", reports.recv()).await.unwrap(), reported);
        let next = String::from_utf8(carts.request("key", "token").await.unwrap()).unwrap().parse().unwrap();
        assert!(std::mem::replace(&mut token, next) < next);
    }
    assert_eq!(carts.request("key", "error").await, Err(ShardError::Failed("no such cart".to_owned())));
    assert_eq!(
        carts.request("key", "token").await.unwrap(),
        token.to_string().as_bytes(),
        "the shard goes on"
    );
    let too_much = carts.request("key", "too much").await.unwrap_err();
    assert!(too_much.outcome() == Outcome::MayBeApplied && too_much.to_string().contains("1048576"));
    assert!(matches!(carts.request_json::<u64>("key", &"text").await, Err(ShardError::BadAnswer(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_of_another_type_is_refused_and_the_shard_goes_on() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let sums = client_of(&node).shards("sums");
    let add = async |mut shard: Shard| {
        let mut sum = 0;
        while let Some((number, request)) = shard.next_json::<i64>().await {
            sum += number;
            request.reply_json(&sum);
        }
        Ok(())
    };
    let _member = spawn(sums.serve(add).count(1));
    assert_eq!(sums.request_json("key", &2).await, Ok(2));
    let refused = sums.request_json::<i64>("key", &"three").await.unwrap_err();
    assert!(matches!(&refused, ShardError::Invalid(why) if why.contains("expected i64")), "{refused:?}");
    assert_eq!(sums.request_json("key", &3).await, Ok(5));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_function_gets_no_request_that_nobody_waits_for_and_is_cancelled_at_a_handover() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let client: Client = client_of(&node);
    let (turns, handled, leaves) =
        (Arc::new(Semaphore::new(1)), Arc::new(AtomicU32::new(0)), CancellationToken::new());
    let (given, counted) = (Arc::clone(&turns), Arc::clone(&handled));
    let one_for_each_turn = move |mut shard: Shard| {
        let (turns, handled) = (Arc::clone(&given), Arc::clone(&counted));
        async move {
            loop {
                turns.acquire().await?.forget();
                let request = shard.next().await.ok_or("closed")?;
                request.reply(handled.fetch_add(1, Ordering::Relaxed).to_string());
            }
        }
    };
    let member = client.shards("slow").serve(one_for_each_turn).count(1).handover(Duration::from_millis(10));
    let mut member = spawn(member.until(leaves.clone().cancelled_owned()));
    assert_eq!(client.shards("slow").request("key", "").await.unwrap(), b"0");
    client.with_deadline(Duration::from_millis(400)).shards("slow").request("key", "").await.unwrap_err();
    turns.add_permits(1);
    assert_eq!(client.shards("slow").request("key", "").await.unwrap(), b"1");

    leaves.cancel();
    let left = within("it leaves", member.join_next()).await.unwrap().unwrap();
    assert!(matches!(left, Err(ShardError::NotSaved { shard: 0, .. })), "{left:?}");
    assert_eq!(client.shards("slow").owners().await, Ok(vec![None]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_member_saves_before_its_own_node_ends() {
    let swarm = private_swarm(4).await;
    let outside = client_of(swarm.node(0));
    for (node, pool) in [(swarm.node(1), "is sent away"), (swarm.node(2), "leaves"), (swarm.node(3), "stops")]
    {
        let client: Client = client_of(node);
        let member = client.shards(pool).serve(move |shard| {
            let client = client.clone();
            async move {
                echo(shard).await?;
                client.put(pool, "saved").await?;
                Ok(())
            }
        });
        let member = spawn(member.count(1).handover(LEASE));
        outside.shards(pool).request("key", "").await.unwrap();
        let ends = async {
            match pool {
                "leaves" => node.leave().await,
                "stops" => node.stop().await,
                _ => {
                    outside.leave(node.id()).await.unwrap();
                    node.left().await;
                }
            }
        };
        within("the node ends", ends).await;
        assert!(outside.get(pool).await.unwrap().is_some(), "not saved when the node {pool}");
        assert_eq!(within("the member ends", member.join_all()).await, [Ok(())]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_can_ask_other_shards_but_not_its_own() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let rooms = client_of(&node).shards("rooms");
    let pool = rooms.clone();
    let member = rooms.serve(move |mut shard| {
        let pool = pool.clone();
        async move {
            while let Some(request) = shard.next().await {
                let asked = if request.body().is_empty() {
                    Ok(Vec::new())
                } else {
                    pool.request(request.body(), "").await
                };
                request.reply(format!("{:?}", asked.map(drop)));
            }
            Ok(())
        }
    });
    let _member = spawn(member.count(2));
    // The SHA-1 of `a` begins with 8, that of `b` with e, and that of `d` with 3.
    assert_eq!(rooms.request("a", "d").await.unwrap(), b"Ok(())");
    assert_eq!(rooms.request("a", "b").await.unwrap(), b"Err(OwnShard(1))");
}
