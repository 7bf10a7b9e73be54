use std::collections::HashMap;
use std::time::Duration;

use roundtable::{Client, Connection, Shard, ShardResult};

/// Runs once for each shard that this process owns.
async fn keep_carts(client: Client, mut shard: Shard) -> ShardResult {
    let mut carts = HashMap::new();
    while let Some(request) = shard.next().await {
        let key = [b"carts/saved/", request.key()].concat();
        let mut cart = match carts.remove(&key) {
            Some(cart) => cart,
            None => client.get(&key).await?.map_or_default(|saved| saved.value),
        };
        cart.extend([request.body(), b"\n"].concat());
        shard.held().put(&key, &cart).await?;
        request.reply(&cart);
        carts.insert(key, cart);
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Connection::builder().connect().await?.client();
    let client = client.with_deadline(Duration::from_secs(30));
    let pool = client.shards("carts");
    match &std::env::args().collect::<Vec<_>>()[1..] {
        [verb, host, ..] if verb == "serve" => {
            let server = pool.serve(move |shard| keep_carts(client.clone(), shard));
            server.count(12).name(host).until(roundtable::shutdown_signal()).await?;
        }
        [verb, customer, item, ..] if verb == "add" => {
            let cart = pool.request(customer, item).await?;
            print!("{}", String::from_utf8(cart)?);
        }
        _ => return Err("usage: carts serve HOST, or carts add CUSTOMER ITEM".into()),
    }
    Ok(())
}
