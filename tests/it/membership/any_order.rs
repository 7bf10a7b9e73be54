//! The processes of one machine meet, in whichever order a boot starts them.

use futures::future::join_all;
use roundtable::{ConnectError, Connection};

use crate::fixtures::swarm::{client_of, machine, on, start, within};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Process {
    Durable,
    OnlyJoining,
    WithoutData,
    Client,
}

/// Starts the processes in this order. All must then count on from the key of an earlier day, if there was one.
async fn boot(order: [Process; 4], is_second_day: bool) {
    let machine = machine();
    let durable = || on(&machine).data_dir(machine.path().join("data")).partitions(1);
    if is_second_day {
        let node = start(durable()).await;
        within("a write", client_of(&node).increment("count", 1)).await.unwrap();
        node.shutdown().await;
    }
    let connect = || Connection::builder().runtime_directory(machine.path().join("run")).connect();
    let (mut nodes, mut connection) = (Vec::new(), None);
    for process in order {
        let builder = match process {
            Process::Durable => durable(),
            Process::OnlyJoining => on(&machine).only_joining(),
            Process::WithoutData => on(&machine).weight(0),
            Process::Client => {
                match connect().await {
                    Err(ConnectError::NoNode { .. }) if nodes.is_empty() => {}
                    connected => connection = Some(connected.unwrap()),
                }
                continue;
            }
        };
        let node = builder.start().await.unwrap();
        // The program takes its client, and tells others its address, before the node has a swarm.
        nodes.push((client_of(&node), node.addresses(), node));
    }
    let connection = match connection {
        Some(connection) => connection,
        None => connect().await.unwrap(),
    };
    let (what, mut count) = (format!("{order:?}, second day: {is_second_day}"), i64::from(is_second_day));
    for (client, addresses, node) in &nodes {
        within(&what, node.ready()).await;
        count += 1;
        assert_eq!(within(&what, client.increment("count", 1)).await, Ok(count), "{what}");
        assert!(node.addresses() == *addresses && !node.is_open(), "{what}");
    }
    assert_eq!(within(&what, client_of(&connection).increment("count", 1)).await, Ok(count + 1), "{what}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_nodes_and_their_client_follow_a_durable_node_that_starts_last() {
    boot([Process::OnlyJoining, Process::WithoutData, Process::Client, Process::Durable], true).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_order_gives_one_swarm_on_the_first_day_and_on_the_second() {
    let all = [Process::Durable, Process::OnlyJoining, Process::WithoutData, Process::Client];
    let orders = (0..256).map(|number| [0, 2, 4, 6].map(|shift| all[number >> shift & 3]));
    let orders: Vec<_> = orders.filter(|order| all.iter().all(|process| order.contains(process))).collect();
    assert_eq!(orders.len(), 24);
    for order in orders {
        join_all([false, true].map(|is_second_day| Box::pin(boot(order, is_second_day)))).await;
    }
}
