//! Shopping carts in the memory of three servers. Each cart has one owner, and requests find it.
//!
//! ```sh
//! cargo run --example shards
//! ```
//!
//! It starts three nodes of its own. Your programs would use `Client::connect(ticket)`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::collections::BTreeMap;
use std::error::Error;

use roundtable::{Client, MAX_DEADLINE, Shard, ShardResult, TestSwarm};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

type Carts = BTreeMap<String, Vec<String>>;

/// Runs once for each shard that a server owns.
async fn keep_carts(client: Client, mut shard: Shard) -> ShardResult {
    let saved = format!("carts/saved/{}", shard.number());
    let mut carts = client.json::<Carts>().get(&saved).await?.unwrap_or_default();
    while let Some((item, request)) = shard.next_json::<String>().await {
        let cart = carts.entry(String::from_utf8_lossy(request.key()).into_owned()).or_default();
        cart.push(item);
        // A crash loses what is not saved. To lose no item that was answered, also save here, before the reply.
        request.reply_json(cart);
    }
    // The shard moves. Its next owner begins after this, and a write that comes too late is refused.
    shard.held().put(saved, serde_json::to_vec(&carts)?).await?;
    Ok(())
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
    let swarm = TestSwarm::start(3).await?;
    let client = |node| Client::from(swarm.node(node).client().with_deadline(MAX_DEADLINE));

    let mut servers = BTreeMap::new();
    for node in 0..3 {
        // A real server leaves at `roundtable::shutdown_signal()`.
        let (client, name, (stop, stopped)) = (client(node), format!("server {node}"), oneshot::channel());
        let server = client.shards("carts").serve(move |shard| keep_carts(client.clone(), shard));
        let task = JoinSet::from_iter([server.count(12).name(&name).until(stopped).into_future()]);
        servers.insert(name, (stop, task));
    }

    let carts = client(0).shards("carts");
    let cart: Vec<String> = carts.request_json("ann", &"soup").await?;
    let owner = carts.owner("ann").await?.ok_or("no owner")?;
    println!("{} has shard {}, with the cart {cart:?}", owner.name(), owner.shard());

    let (stop, task) = servers.remove(owner.name()).ok_or("an unknown owner")?;
    stop.send(()).map_err(|()| "the server has ended")?;
    task.join_all().await.into_iter().collect::<Result<(), _>>()?;
    println!("{} has left", owner.name());

    let cart: Vec<String> = carts.request_json("ann", &"bread").await?;
    let owner = carts.owner("ann").await?.ok_or("no owner")?;
    println!("{} has shard {}, with the cart {cart:?}", owner.name(), owner.shard());
    assert_eq!(cart, ["soup", "bread"]);
    Ok(())
}
