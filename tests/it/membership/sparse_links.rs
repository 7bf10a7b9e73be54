//! So many real nodes that they link on need: everything works between members without a link.

use std::time::Duration;

use roundtable::{Node, Order, Secret};

use crate::fixtures::datasets::{get, lines, put};
use crate::fixtures::redis::{Redis, serve};
use crate::fixtures::swarm::{client_of, machine, on, start, within};

const NODES: usize = 24;
/// Eight neighbours, and the other replicas of two partitions.
const MAX_LINKS: usize = 12;

/// Waits until the nodes know each other, and have closed the links that they don't need.
async fn at_rest(nodes: &[Node]) {
    for node in nodes {
        let client = client_of(node);
        let rests = async {
            while client.view().await.unwrap().members.iter().filter(|member| member.on_ring).count() < NODES
                || client.status(node.id()).await.unwrap().links.len() > MAX_LINKS
            {
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        };
        within("few links", rests).await;
    }
}

/// A node that this one has no link with.
async fn far_from<'a>(node: &Node, nodes: &'a [Node]) -> &'a Node {
    let links = client_of(node).status(node.id()).await.unwrap().links;
    nodes.iter().find(|other| other.id() != node.id() && !links.contains(&other.id())).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn members_without_a_link_share_keys_messages_secrets_and_jobs() {
    let (machine, secret) = (machine(), Secret::random());
    let mut nodes = Vec::new();
    for _ in 0..NODES {
        nodes.push(start(on(&machine).partitions(2).secret(secret.clone())).await);
    }
    at_rest(&nodes).await;

    let servers = [serve(&nodes[1]).await, serve(far_from(&nodes[1], &nodes).await).await];
    let mut listener = Redis::connect(&servers[0].address().to_string()).await;
    listener.send("SUBSCRIBE news\r\n").await;
    while listener.line().await.unwrap() != ":1" {}
    let mut publisher = Redis::connect(&servers[1].address().to_string()).await;
    // On a slow machine, the answer may come before every member knows of the listener.
    within("a listener", async {
        while publisher.ask(&["PUBLISH", "news", "hello"]).await.unwrap() != ":1" {}
    })
    .await;
    while listener.line().await.unwrap() != "hello" {}
    drop((listener, publisher, servers));

    assert_eq!(client_of(&nodes[2]).rotate_secret().await.unwrap().unconfirmed, [].into());

    for (count, node) in (1..).zip(&nodes) {
        let keys = ["a", "b", "c", "d"];
        let all = keys.iter().fold(client_of(node).transaction(), |all, key| all.increment(*key, 1));
        let committed = all.commit().await.unwrap();
        assert_eq!(keys.map(|key| committed.sum(key)), [Some(count); 4]);
    }

    let data = lines(3_000_000, 1);
    put(&client_of(&nodes[3]), "words", &data).await;
    let client = client_of(&nodes[4]);
    within("sort", client.sort("words", "sorted", Order::default()).run(|_| {})).await.unwrap();
    let mut expected: Vec<_> = data.split_inclusive(|byte| *byte == b'\n').collect();
    expected.sort_unstable();
    assert!(get(&client_of(&nodes[5]), "sorted").await.unwrap() == expected.concat());

    at_rest(&nodes).await;
}
