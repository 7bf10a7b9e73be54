//! A server with a node of its own, which a deployment can replace without losing data.
//!
//! ```sh
//! cargo run --example peer    # in several terminals
//! ```
//!
//! All processes share one count of the lines that you type. End any of them with Ctrl-C, Ctrl-D or SIGTERM, and start
//! others: the count goes on while one is left.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;

use roundtable::Node;
use tokio::sync::mpsc;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let node = Node::builder().swarm("peer-example").start().await?;
    tokio::select! {
        // Waits for Ctrl-C or SIGTERM, then hands this node's data to the others.
        left = node.leave_on_signal() => left?,
        () = count_lines(&node) => node.leave().await,
    }
    Ok(())
}

/// The server's work. It ends with the input.
async fn count_lines(node: &Node) {
    // A thread reads: the runtime would not end while `tokio::io::stdin` waits.
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || std::io::stdin().lines().try_for_each(|line| sender.blocking_send(line)));
    node.ready().await;
    println!("node ..{} is ready; type some lines", node.id().short());
    while lines.recv().await.is_some() {
        match node.client().increment("lines", 1).await {
            Ok(count) => println!("that was line {count}"),
            Err(error) => println!("error: {error}"),
        }
    }
}
