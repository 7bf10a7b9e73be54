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
        let customer = String::from_utf8_lossy(request.key()).into_owned();
        let cart = carts.entry(customer).or_default();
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
    let client = |node| swarm.node(node).client().with_deadline(MAX_DEADLINE);

    let mut running = JoinSet::new();
    let mut stop_buttons = BTreeMap::new();
    for node in 0..3 {
        let client = client(node);
        let name = format!("server {node}");
        // A real server leaves at `roundtable::shutdown_signal()`.
        let (stop, stopped) = oneshot::channel();
        let server = client.shards("carts").serve(move |shard| keep_carts(client.clone(), shard));
        running.spawn(server.count(12).name(&name).until(stopped).into_future());
        stop_buttons.insert(name, stop);
    }

    let carts = client(0).shards("carts");
    let cart: Vec<String> = carts.request_json("ann", &"soup").await?;
    let owner = carts.owner("ann").await?.ok_or("no owner")?;
    println!("{} has shard {}, with the cart {cart:?}", owner.name(), owner.shard());

    let stop = stop_buttons.remove(owner.name()).ok_or("an unknown owner")?;
    stop.send(()).map_err(|()| "the server has ended")?;
    if let Some(served) = running.join_next().await {
        served??;
    }
    println!("{} has left", owner.name());

    let cart: Vec<String> = carts.request_json("ann", &"bread").await?;
    let owner = carts.owner("ann").await?.ok_or("no owner")?;
    println!("{} has shard {}, with the cart {cart:?}", owner.name(), owner.shard());
    assert_eq!(cart, ["soup", "bread"]);
    Ok(())
}
