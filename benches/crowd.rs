//! Many clients, each with its own connection, for `benches/room.sh`. They stay connected until the key `greeting`
//! exists, and then each reads it.
//!
//! ```sh
//! crowd RUNTIME_DIRECTORY CLIENTS
//! ```

#![expect(clippy::print_stdout, reason = "it writes its result to standard output")]

use std::error::Error;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use roundtable::{Connection, MAX_DEADLINE};

/// Clients that connect or read at the same time.
const AT_ONCE: usize = 8;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, directory, clients, ..] = &arguments[..] else {
        println!("it is run by benches/room.sh");
        return Ok(());
    };
    let connect = || Connection::builder().runtime_directory(directory).timeout(MAX_DEADLINE).connect();
    let connections = stream::iter(0..clients.parse::<usize>()?).map(|_| connect());
    let connections: Vec<_> = connections.buffer_unordered(AT_ONCE).try_collect().await?;
    println!("connected");
    let watcher = connect().await?.client().with_deadline(MAX_DEADLINE);
    while watcher.wait_for_change("greeting", None).await?.is_none() {}
    let linked = connections.iter().filter(|connection| connection.linked_node().is_some()).count();
    let reads =
        stream::iter(connections).map(|connection| async move { connection.client().get("greeting").await });
    let reads: Vec<_> = reads.buffer_unordered(AT_ONCE).collect().await;
    let found = reads.iter().filter(|read| matches!(read, Ok(Some(_)))).count();
    println!("of {clients} clients, {linked} had a link, and {found} read the key");
    Ok(())
}
