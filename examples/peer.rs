//! A server with a node of its own, which a deployment can replace without losing data.
//!
//! ```sh
//! cargo run --example peer    # in several terminals
//! ```
//!
//! All processes share one count of the lines that you type. End any of them with Ctrl-C, Ctrl-D or SIGTERM, and start
//! others: the count goes on while one is left.

use std::error::Error;
use std::io::{self, BufRead as _, Write as _};

use roundtable::Node;
use tokio::sync::mpsc;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let node = Node::builder().swarm("peer-example").start().await?;
    tokio::select! {
        // Waits for Ctrl-C or SIGTERM, or an operator's command. Then it hands over to the other nodes.
        left = node.leave_on_signal() => left?,
        // The window of the terminal was closed.
        _ = roundtable::hangup_signal() => node.shutdown().await,
        _ = count_lines(&node) => node.shutdown().await,
    }
    Ok(())
}

/// The server's work. It ends with the input, or when its output is closed: `println!` would panic then.
async fn count_lines(node: &Node) -> io::Result<()> {
    // A thread reads: the runtime would not end while `tokio::io::stdin` waits.
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut typed = io::stdin().lock().split(b'\n').map_while(Result::ok);
        typed.try_for_each(|line| sender.blocking_send(line))
    });
    node.ready().await;
    writeln!(io::stdout(), "node ..{} is ready; type some lines", node.id().short())?;
    while lines.recv().await.is_some() {
        match node.client().increment("lines", 1).await {
            Ok(count) => writeln!(io::stdout(), "that was line {count}")?,
            Err(error) => writeln!(io::stdout(), "error: {error}")?,
        }
    }
    Ok(())
}
