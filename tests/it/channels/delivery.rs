//! Channels over real links. The client's own tests break the links, and have the larger numbers.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use roundtable::{Client, KeyErrorKind, MAX_DEADLINE, Node, Subscription, TestSwarm};
use serde_json::Value;

use crate::fixtures::redis::{Redis, serve};
use crate::fixtures::swarm::{client_of, machine, on, start, within};

async fn connect(node: &Node) -> Client {
    let client = within("a client", Client::connect(node.ticket())).await.unwrap();
    client.with_deadline(MAX_DEADLINE)
}

async fn next(subscription: &mut Subscription) -> Vec<u8> {
    within("a message", subscription.next()).await.unwrap().unwrap().payload
}

#[tokio::test]
async fn a_subscription_for_each_reply_shuts_no_other_subscriber_out() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let (asker, publisher) = (connect(&node).await, client_of(&node));
    let ask = async |number: u32| {
        let channel = format!("reply/{number}");
        let mut reply = asker.subscribe(&channel).await.unwrap();
        publisher.publish(&channel, &channel).await.unwrap();
        assert_eq!(next(&mut reply).await, channel.as_bytes());
    };
    stream::iter(0..400).for_each_concurrent(8, ask).await;

    let (server, mut news) = (serve(&node).await, connect(&node).await.subscribe("news").await.unwrap());
    let mut redis = Redis::connect(&server.address().to_string()).await;
    redis.send("SUBSCRIBE news\r\n").await;
    while redis.line().await.unwrap() != ":1" {}
    // A port waits at most a second for the members. Another port counts a subscriber once its member knows it.
    let other = serve(&node).await;
    let mut counter = Redis::connect(&other.address().to_string()).await;
    within("both listen", async {
        while counter.ask(&["PUBLISH", "news", "hello"]).await.unwrap() != ":2" {}
    })
    .await;
    publisher.publish("news", "hello").await.unwrap();
    assert_eq!(next(&mut news).await, b"hello");
    while redis.line().await.unwrap() != "hello" {}
}

#[tokio::test]
async fn a_stalled_subscriber_of_a_quiet_channel_loses_nothing_to_a_busy_one() {
    let mut swarm =
        within("two nodes", TestSwarm::start_with(2, Node::builder().partitions(1))).await.unwrap();
    let (publisher, subscriber) = (client_of(swarm.node(0)), client_of(swarm.node(1)));
    let mut orders = subscriber.subscribe("orders").await.unwrap();
    publisher.publish("pictures", "").await.unwrap();
    swarm.pause(1).await;
    for number in 0..20 {
        publisher.publish("orders", [number]).await.unwrap();
        for _ in 0..2 {
            publisher.publish("pictures", vec![0; 900_000]).await.unwrap();
        }
    }
    swarm.resume(1);
    for number in 0..20 {
        assert_eq!(next(&mut orders).await, [number]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn only_the_crash_of_a_publishers_node_is_reported() {
    let mut swarm =
        within("five nodes", TestSwarm::start_with(5, Node::builder().partitions(1))).await.unwrap();
    let mut orderly = [
        client_of(swarm.node(0)).subscribe("orderly").await.unwrap(),
        connect(swarm.node(0)).await.subscribe("orderly").await.unwrap(),
    ];
    let mut crashing = connect(swarm.node(0)).await.subscribe("crashing").await.unwrap();
    client_of(swarm.node(1)).publish("orderly", [1]).await.unwrap();
    within("the leave", swarm.node(1).leave()).await;
    client_of(swarm.node(2)).publish("orderly", [2]).await.unwrap();
    swarm.stop(2).await;
    client_of(swarm.node(3)).publish("crashing", [3]).await.unwrap();
    assert_eq!(next(&mut crashing).await, [3]);
    swarm.crash(3);
    let report = within("the report", crashing.next()).await.unwrap();
    assert_eq!(report.unwrap_err().kind, KeyErrorKind::Missed(0));

    // A report of the earlier ends would have come by now.
    client_of(swarm.node(4)).publish("orderly", [4]).await.unwrap();
    for subscription in &mut orderly {
        for number in [1, 2, 4] {
            assert_eq!(next(subscription).await, [number]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn more_clients_listen_than_a_member_before_level_4_served() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let subscribe = async |number: u16| connect(&node).await.subscribe("all").and(number.to_string()).await;
    let mut all: Vec<_> = stream::iter(0..260).map(subscribe).buffered(4).try_collect().await.unwrap();
    for channel in ["7", "all"] {
        client_of(&node).publish(channel, channel).await.unwrap();
    }
    assert_eq!(next(&mut all[7]).await, b"7");
    for subscription in &mut all {
        assert_eq!(next(subscription).await, b"all");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn bench_measures_messages_and_requests_and_leaves_no_key() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    for op in ["publish", "request"] {
        let out = machine.out(&format!("bench --op {op} --clients 4 --keys 1000 --seconds 1 --format json"));
        let report: Value = serde_json::from_str(&out).unwrap();
        assert!(report["fewest_per_lane"].as_u64() > Some(0) && report["failed"] == 0, "{report}");
    }
    assert_eq!(client_of(&node).scan("").try_collect::<Vec<_>>().await.unwrap(), []);
}
