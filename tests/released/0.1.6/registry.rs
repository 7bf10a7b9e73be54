//! A service registry: each server registers its address, and a load balancer knows which are alive.
//!
//! ```sh
//! cargo run --example registry
//! ```
//!
//! It starts three nodes of its own, and crashes one. Your programs would use `Client::connect(ticket)`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use roundtable::{KeyError, MAX_DEADLINE, Mirror, TestSwarm};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // After Ctrl-C or SIGTERM, the nodes are dropped. Their swarm ends with this process, so they have nothing to hand over.
    tokio::select! {
        done = run() => done,
        _ = roundtable::shutdown_signal() => Err("interrupted".into()),
    }
}

async fn run() -> Result<(), Box<dyn Error>> {
    let mut swarm = TestSwarm::start(3).await?;
    let addresses = |node| swarm.node(node).client().with_deadline(MAX_DEADLINE).json::<SocketAddr>();

    // One server runs beside each node. Its key stays for as long as it has the guard.
    let mut servers = Vec::new();
    for node in 0..3 {
        let key = format!("web/{node}");
        let address = format!("10.0.0.1{node}:80").parse()?;
        let guard = addresses(node).register(key, &address).lease(Duration::from_secs(4)).await?;
        servers.push(guard);
    }
    let mut alive = addresses(0).mirror("web/").await?;
    wait_for(&mut alive, 3).await?;

    println!("the third machine crashes: its key goes after its lease");
    swarm.crash(2);
    wait_for(&mut alive, 2).await?;
    assert!(alive.get("web/2")?.is_none());

    println!("the second server stops: its key goes at once");
    servers.remove(1).release().await?;
    wait_for(&mut alive, 1).await?;
    assert!(servers[0].is_held() && alive.get("web/0")?.is_some());
    Ok(())
}

async fn wait_for(alive: &mut Mirror<SocketAddr>, servers: usize) -> Result<(), KeyError> {
    while alive.len() > servers {
        alive.changed().await?;
    }
    println!("alive: {:?}", alive.values());
    Ok(())
}
