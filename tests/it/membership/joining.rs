//! Real nodes in this process, linked over loopback: they create, join, refuse, dissolve and leave swarms.

use roundtable::{Connection, NodeEvent, Secret};

use crate::fixtures::swarm::{
    client_of, event, eventually, machine, on, settled, spare_port, start, start_settled, until, within,
};

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_on_one_machine_share_their_keys() {
    let machine = machine();
    let first = start(on(&machine)).await;
    let second = start(on(&machine)).await;
    assert_eq!(first.swarm(), second.swarm());
    within("put", client_of(&second).put("greeting", "hello")).await.unwrap();
    let entry = within("get", client_of(&first).get("greeting")).await.unwrap().unwrap();
    assert_eq!(entry.value, b"hello");
    // A node in a program keeps nothing unless it is told where.
    let status = client_of(&first).status(first.id()).await.unwrap();
    assert_eq!(status.storage, None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nodes_started_at_once_on_one_machine_make_one_swarm() {
    let machine = machine();
    let starts = (0..5).map(|_| start(on(&machine)));
    let nodes = within("five nodes", futures::future::join_all(starts)).await;
    settled(&nodes.iter().collect::<Vec<_>>(), 3).await;
    assert!(nodes.iter().all(|node| node.swarm() == nodes[0].swarm()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_is_all_that_another_machine_needs() {
    let (one, other) = (machine(), machine());
    let first = start(on(&one).swarm("party")).await;
    let second = start(on(&other).join([first.ticket()])).await;
    assert_eq!(second.swarm_name(), "party");
    assert_eq!(first.swarm(), second.swarm());
}

#[tokio::test(flavor = "multi_thread")]
async fn another_secret_is_refused_and_both_sides_say_so() {
    let (one, other) = (machine(), machine());
    let first = start(on(&one)).await;
    let mut first_events = first.events();
    let stranger = on(&other).secret(Secret::random()).join(first.addresses()).start().await.unwrap();
    let mut stranger_events = stranger.events();
    let refused = |event: &NodeEvent| matches!(event, NodeEvent::Refused { reason, .. } | NodeEvent::DialFailed { reason, .. } if reason.contains("secret"));
    event(&mut stranger_events, "the stranger is told", refused).await;
    event(&mut first_events, "the node is told", refused).await;
    assert_eq!(stranger.swarm(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_empty_swarms_that_meet_become_one() {
    let (one, other) = (machine(), machine());
    let secret = Secret::random();
    let first = start(on(&one).secret(secret.clone())).await;
    let second = start(on(&other).secret(secret.clone())).await;
    assert_ne!(first.swarm(), second.swarm());
    // A node that knows both swarms lets them meet.
    let matchmaker = on(&machine()).secret(secret).join([first.addresses(), second.addresses()].concat());
    let third = start(matchmaker).await;
    settled(&[&first, &second, &third], 3).await;
    assert_eq!(first.swarm(), second.swarm());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_empty_swarm_dissolves_into_one_with_data() {
    for _ in 0..2 {
        let (one, other) = (machine(), machine());
        let secret = Secret::random();
        let first = start(on(&one).secret(secret.clone())).await;
        client_of(&first).put("key", "value").await.unwrap();
        let second = start(on(&other).secret(secret.clone())).await;
        let matchmaker = on(&machine()).secret(secret).join([first.addresses(), second.addresses()].concat());
        let third = start(matchmaker).await;
        settled(&[&first, &second, &third], 3).await;
        let entry = client_of(&second).get("key").await.unwrap().unwrap();
        assert_eq!(entry.value, b"value");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_swarms_with_data_stay_apart_and_say_so() {
    let (one, other) = (machine(), machine());
    let secret = Secret::random();
    let first = start(on(&one).secret(secret.clone())).await;
    let second = start(on(&other).secret(secret.clone())).await;
    client_of(&first).put("key", "first").await.unwrap();
    client_of(&second).put("key", "second").await.unwrap();
    let (mut first_events, mut second_events) = (first.events(), second.events());
    let matchmaker = on(&machine()).secret(secret).join([first.addresses(), second.addresses()].concat());
    let _third = start(matchmaker).await;
    let apart = |event: &NodeEvent| matches!(event, NodeEvent::Apart { .. });
    // Only nodes that are linked with the other swarm can know; the third one is, and tells its own swarm.
    tokio::select! {
        () = event(&mut first_events, "the first says so", apart) => {}
        () = event(&mut second_events, "the second says so", apart) => {}
    }
    assert_eq!(client_of(&first).get("key").await.unwrap().unwrap().value, b"first");
    assert_eq!(client_of(&second).get("key").await.unwrap().unwrap().value, b"second");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn from_three_down_to_one_nothing_is_lost() {
    let machine = machine();
    let nodes = start_settled(3, |_| on(&machine)).await;
    let client = client_of(&nodes[0]);
    for index in 0..100 {
        client.put(format!("key{index}"), "value").await.unwrap();
    }
    within("the third leaves", nodes[2].leave()).await;
    within("the second leaves", nodes[1].leave()).await;
    for index in 0..100 {
        let entry = client.get(format!("key{index}")).await.unwrap();
        assert!(entry.is_some(), "key{index} is lost");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_reads_and_writes_and_is_no_member() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let connection = Connection::builder().runtime_directory(machine.path().join("run"));
    let connection = within("the connection is linked", connection.connect()).await.unwrap();
    client_of(&connection).put("key", "value").await.unwrap();
    assert_eq!(client_of(&node).get("key").await.unwrap().unwrap().value, b"value");
    assert_eq!(client_of(&connection).view().await.unwrap().members.len(), 1);
    connection.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_still_looking_stops_at_once() {
    let machine = machine();
    let joiner = on(&machine).join(["127.0.0.1:9"]).start().await.unwrap();
    within("it stops", joiner.leave()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_last_node_has_left_the_next_one_creates_a_swarm() {
    let machine = machine();
    let first = start(on(&machine)).await;
    let before = first.swarm();
    // The program keeps the node, though it has left.
    client_of(&first).leave_and_discard(first.id()).await.unwrap();
    within("it has left", first.left()).await;
    let second = start(on(&machine)).await;
    assert_ne!(second.swarm(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_node_is_gone_even_if_a_client_of_it_lives_on() {
    let machine = machine();
    let first = start(on(&machine)).await;
    let second = start(on(&machine)).await;
    settled(&[&first, &second], 2).await;
    let (gone, _client) = (second.id(), client_of(&second));
    drop(second);
    let unlinked = async || !client_of(&first).status(first.id()).await.unwrap().links.contains(&gone);
    eventually("the link is cut", unlinked).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_joiner_dials_the_address_again_after_the_node_there_was_replaced() {
    let (one, other) = (machine(), machine());
    let (secret, port) = (Secret::random(), spare_port());
    // This node creates no swarm during the test: a node that links with it has an address that worked, and no swarm.
    let waiting = on(&one).secret(secret.clone()).port(port).join(["127.0.0.1:9"]).start().await.unwrap();
    let address = waiting.addresses().into_iter().find(|address| address.contains("127.0.0.1")).unwrap();
    let joiner = on(&other).secret(secret.clone()).join([address]).start().await.unwrap();
    let linked =
        async || client_of(&joiner).status(joiner.id()).await.is_ok_and(|status| !status.links.is_empty());
    eventually("the joiner is linked", linked).await;
    drop(waiting);
    let again = start(on(&one).secret(secret).port(port)).await;
    within("the joiner is in its swarm", joiner.ready()).await;
    assert_eq!(joiner.swarm(), again.swarm());
}

/// Tasks of this test's own runtime.
fn tasks() -> usize {
    tokio::runtime::Handle::current().metrics().num_alive_tasks()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_left_or_was_dropped_leaves_no_task_behind() {
    let machine = machine();
    let before = tasks();
    let nodes = [start(on(&machine)).await, start(on(&machine)).await];
    client_of(&nodes[0]).put("key", "value").await.unwrap();
    assert!(tasks() > before);
    within("one leaves", nodes[0].leave()).await;
    drop(nodes);
    let ended = || tasks() <= before;
    until("all tasks have ended", ended).await;
}
