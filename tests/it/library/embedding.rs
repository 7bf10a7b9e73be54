//! What a program that embeds nodes relies on: `ready`, a start after a drop, and a swarm for its tests.

use std::net::TcpListener;
use std::time::Duration;

use futures::future::try_join_all;
use roundtable::{Client, DataError, MAX_DEADLINE, Node, OpenError, StartError, TestSwarm};
use tokio::time::Instant;

use crate::fixtures::program::Machine;
use crate::fixtures::swarm::{
    client_of, durable, machine, on, port, private_swarm, spare_port, start, until, within,
};

/// How long `ready` waits for replicas.
const SHARE_LIMIT: Duration = Duration::from_secs(2);

/// Three nodes that were ready in time. On a busy machine, `ready` may reach its limit, and then promises nothing.
async fn three_ready_nodes() -> (Machine, Vec<Node>) {
    'swarms: for _ in 0..10 {
        let (machine, mut nodes) = (machine(), Vec::new());
        for _ in 0..3 {
            let node = on(&machine).partitions(8).start().await.unwrap();
            within("the node has a swarm", node.in_swarm()).await.unwrap();
            let began = Instant::now();
            within("the node is ready", node.ready()).await.unwrap();
            if began.elapsed() >= SHARE_LIMIT {
                continue 'swarms;
            }
            nodes.push(node);
        }
        return (machine, nodes);
    }
    panic!("`ready` reached its limit in each of ten swarms");
}

#[tokio::test]
async fn keys_written_after_three_nodes_are_ready_survive_a_crash_of_the_first() {
    let (_machine, mut nodes) = three_ready_nodes().await;
    let client = client_of(&nodes[2]);
    let status = client.status(nodes[2].id()).await.unwrap();
    assert_eq!(status.replicas.iter().filter(|replica| replica.voters.len() == 3).count(), 8);
    try_join_all((0..64).map(|key| client.put(format!("k{key}"), "v"))).await.unwrap();
    drop(nodes.remove(0));
    let read = try_join_all((0..64).map(|key| client.get(format!("k{key}")))).await.unwrap();
    assert_eq!(read.iter().flatten().count(), 64);
}

#[tokio::test(flavor = "multi_thread")]
async fn ready_needs_no_quorum_and_healthy_ends_with_its_node() {
    let mut swarm = private_swarm(2).await;
    swarm.crash(1);
    let survivor = swarm.node(0);
    // This one can't get any replica.
    let joiner = on(&machine()).join([survivor.ticket()]).weight(1).start().await.unwrap();
    for node in [survivor, &joiner] {
        assert_eq!(within("the node is ready", node.ready()).await, survivor.swarm());
    }
    let (is_healthy, ()) =
        within("the node ends", async { tokio::join!(joiner.healthy(), joiner.stop()) }).await;
    assert!(!is_healthy);
}

async fn drop_and_start_again() {
    let machine = machine();
    let mut node = start(durable(&machine, "data").partitions(1).port(spare_port())).await;
    let (id, first_port) = (node.id(), port(&node));
    for round in 1..=6 {
        assert_eq!(client_of(&node).increment("starts", 1).await, Ok(round));
        drop(node);
        let builder = Node::builder().runtime_directory(machine.path().join("run"));
        // Without a port, it takes that of its last start. Its directory has a second name.
        let builder = if round % 2 == 0 { builder } else { builder.port(first_port) };
        node = start(builder.data_dir(machine.path().join("run/../data"))).await;
        assert_eq!((node.id(), port(&node)), (id, first_port));
    }
    let refused = durable(&machine, "data").start().await.unwrap_err();
    assert!(matches!(refused, StartError::Data(DataError::Open(OpenError::Locked { .. }))), "{refused}");
    drop(node);
    assert_eq!(start(durable(&machine, "data")).await.id(), id, "only the directory is the same");
    drop(start(on(&machine).port(first_port)).await);
    start(on(&machine).port(first_port)).await;
}

#[tokio::test]
async fn a_dropped_node_frees_its_directory_and_port_on_one_thread() {
    Box::pin(drop_and_start_again()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_node_frees_its_directory_and_port_on_many_threads() {
    Box::pin(drop_and_start_again()).await;
}

#[tokio::test]
async fn a_node_keeps_its_port_although_a_child_still_has_a_copy_of_the_socket() {
    let machine = machine();
    let node = start(durable(&machine, "data").partitions(1).port(spare_port())).await;
    let first_port = port(&node);
    node.stop().await;
    // As a child has it between its fork and its start.
    let mut copy = None;
    until("the port is free", || {
        copy = TcpListener::bind(("127.0.0.1", first_port)).ok();
        copy.is_some()
    })
    .await;
    let child_starts = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        drop(copy);
    };
    let (node, ()) = tokio::join!(start(durable(&machine, "data").port(first_port)), child_starts);
    assert_eq!(port(&node), first_port);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_test_swarm_meets_no_other_and_survives_cuts_crashes_and_restarts() {
    let other = private_swarm(1).await;
    let starting = TestSwarm::start_with(3, Node::builder().partitions(2));
    let mut swarm = within("three nodes", starting).await.unwrap();
    assert_ne!(other.node(0).swarm(), swarm.node(0).swarm());

    swarm.cut_off(&[1, 2]).await;
    // The cut also holds for a node that starts behind it.
    swarm.restart(0).await.unwrap();
    client_of(swarm.node(1)).put("key", "majority").await.unwrap();
    let minority = swarm.node(0).client().with_deadline(Duration::from_secs(2));
    assert_eq!(minority.put("key", "minority").await.ok(), None);
    swarm.heal().await;
    assert!(within("the cut is healed", swarm.node(0).healthy()).await);

    swarm.stop(0).await;
    swarm.crash(1);
    swarm.crash(2);
    for number in 0..3 {
        swarm.restart(number).await.unwrap();
    }
    assert!(within("all are back", swarm.node(0).healthy()).await);
    let client = client_of(swarm.node(0));
    assert_eq!(client.get("key").await.unwrap().unwrap().value, b"majority");

    let status = client.status(swarm.node(0).id()).await.unwrap();
    let directory = std::path::Path::new(&status.storage.unwrap().path).parent().unwrap().to_owned();
    drop(swarm);
    assert!(!directory.exists() && !directory.with_extension("removed").exists());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_paused_server_returns_to_the_registry_and_a_restarted_node_to_its_address() {
    let starting = TestSwarm::start_with(1, Node::builder().partitions(1));
    let mut swarm = within("a node", starting).await.unwrap();
    let outside = Client::connect(swarm.node(0).ticket()).await.unwrap().with_deadline(MAX_DEADLINE);
    let (outside, addresses) = (outside.with_quorum_wait(MAX_DEADLINE), swarm.node(0).addresses());
    swarm.restart(0).await.unwrap();
    assert_eq!(swarm.node(0).addresses(), addresses);
    outside.put("key", "after the restart").await.unwrap();

    for number in 1..3 {
        assert_eq!(within("one more node", swarm.add_node()).await.unwrap(), number);
    }
    assert!(within("all have replicas", swarm.node(0).healthy()).await);
    let _me = client_of(swarm.node(2)).register("web/2", "").lease(Duration::from_secs(1)).await.unwrap();
    let mut web = outside.mirror("web/").await.unwrap();
    let mut has = async |servers| {
        while web.len() != servers {
            web.changed().await.unwrap();
        }
    };
    swarm.pause(2).await;
    within("the paused server is gone", has(0)).await;
    swarm.resume(2);
    within("the server is back", has(1)).await;
}

#[tokio::test]
async fn a_client_from_a_runtime_that_has_ended_renews_its_locks() {
    let swarm = private_swarm(1).await;
    let on_another_runtime = || {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let client = client_of(swarm.node(0));
            client.lock("leader").acquire().await.unwrap()
        })
    };
    let guard = std::thread::scope(|scope| scope.spawn(on_another_runtime).join().unwrap());
    // The rest of the lease grows only with a renewal.
    loop {
        let before = guard.remaining();
        tokio::time::sleep(Duration::from_millis(50)).await;
        assert!(guard.is_held());
        if guard.remaining() > before {
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_program_is_advised_a_ticket_and_a_command_a_login() {
    let (here, there) = (machine(), machine());
    let node = start(on(&there).partitions(1)).await;
    let alone = roundtable::Connection::builder().runtime_directory(here.path().join("run"));
    for builder in [alone.clone(), alone.join(node.addresses())] {
        let error = builder.connect().await.unwrap_err().to_string();
        assert!(error.contains("`roundtable ticket") && !error.contains("--secret-file"), "{error}");
    }
    assert!(!here.says("get key", 6, "no node").1.contains("Client::"));
    here.says(&format!("get key --timeout 5s --server {}", node.addresses()[0]), 6, "`roundtable login CODE");
}
