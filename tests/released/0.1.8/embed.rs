//! Three nodes in one process: a program with its own replicated store.
//!
//! ```sh
//! cargo run --example embed
//! ```
//!
//! The first node creates a swarm; the others join it by its ticket, as they would from other machines. Every node
//! reads what another one wrote, also after that one has crashed. For a test, `TestSwarm::start(3)` starts such a swarm.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use futures::StreamExt as _;
use roundtable::{Node, NodeBuilder};

/// A node on this machine only, on any free port, separate from every other swarm of this user.
fn builder() -> NodeBuilder {
    Node::builder().swarm("embed-example").port(0).without_runtime_directory()
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // After Ctrl-C or SIGTERM, the nodes are dropped. Their swarm ends with this process, so they have nothing to hand over.
    tokio::select! {
        done = run() => done,
        _ = roundtable::shutdown_signal() => Err("interrupted".into()),
    }
}

async fn run() -> Result<(), Box<dyn Error>> {
    let first = builder().start().await?;
    let swarm = first.ready().await.ok_or("the node has ended")?;
    println!("node ..{} created the swarm {swarm}", first.id().short());

    let mut others = Vec::new();
    for _ in 0..2 {
        let node = builder().join([first.ticket()]).start().await?;
        node.ready().await;
        println!("node ..{} joined", node.id().short());
        others.push(node);
    }
    // `ready` waits a moment for a node's own replicas. This waits for all, however long they take.
    first.healthy().await;
    println!("any one node may stop now");

    // A client routes each operation to the node that leads the key's partition; any node's client will do.
    let writer = first.client();
    let version = writer.put("greeting", "hello").await?;
    println!("greeting is at version {version}");

    let reader = others[0].client();
    let entry = reader.get("greeting").await?.ok_or("greeting is missing")?;
    println!("the second node reads: {}", String::from_utf8_lossy(&entry.value));

    // If two clients change the same version, one of them wins.
    reader.compare_and_swap("greeting", Some(version), "good day").await?;
    let loser = writer.compare_and_swap("greeting", Some(version), "goodbye").await;
    println!("the slower client gets: {}", loser.expect_err("the version has changed"));

    // Counters, keys that expire, and lists.
    println!("visit number {}", writer.increment("visits", 1).await?);
    writer.put_with_ttl("session/ada", "open", Duration::from_secs(60)).await?;
    let mut keys = reader.scan("");
    while let Some(entry) = keys.next().await {
        let (key, entry) = entry?;
        println!("  {} is at version {}", String::from_utf8_lossy(&key), entry.version);
    }

    // A drop is like a crash. The other two nodes are a majority, and have every key.
    drop(first);
    let entry = reader.get("greeting").await?.ok_or("greeting is missing")?;
    println!("the first node has crashed, and greeting is still: {}", String::from_utf8_lossy(&entry.value));

    // The whole swarm ends here, so its nodes have nothing to hand over. In a swarm that goes on, a program ends with
    // `node.shutdown()`, as the example `peer` does.
    for node in others {
        node.stop().await;
    }
    Ok(())
}
