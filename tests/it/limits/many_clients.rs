//! Many clients of one node, which only watch a key: they keep no member and no other client out.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use roundtable::{Connection, MAX_DEADLINE};
use tokio::task::JoinSet;

use crate::fixtures::swarm::{client_of, machine, on, settled, start, within};

/// More than the 512 links that a node once had for members and clients together.
const CLIENTS: usize = 600;
/// Clients that connect at the same time.
const AT_ONCE: usize = 16;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn six_hundred_clients_keep_neither_members_nor_clients_out() {
    let machine = machine();
    let first = start(on(&machine)).await;
    let second = start(on(&machine)).await;
    let connect = || async {
        let connection = Connection::builder().join([first.ticket()]).timeout(Duration::from_secs(300));
        connection.connect().await.unwrap()
    };
    let connections = stream::iter(0..CLIENTS).map(|_| connect()).buffer_unordered(AT_ONCE);
    let connections: Vec<Connection> = within("all clients are connected", connections.collect()).await;
    let mut watching = JoinSet::new();
    for connection in &connections {
        // On a slow machine, partitions without a leader may need long to get one.
        let client = client_of(connection).with_quorum_wait(MAX_DEADLINE);
        watching.spawn(async move {
            loop {
                // Until the deadline of one call.
                if let Some(entry) = client.wait_for_change("key", None).await.unwrap() {
                    return entry;
                }
            }
        });
    }

    within("a member leaves", second.leave()).await;
    let second = start(on(&machine)).await;
    settled(&[&first, &second], 2).await;
    let newcomer = within("one more client", connect()).await;
    client_of(&newcomer).put("key", "value").await.unwrap();
    let told = async {
        while let Some(seen) = watching.join_next().await {
            assert_eq!(seen.unwrap().value, b"value");
        }
    };
    within("all clients see the key", told).await;
}
