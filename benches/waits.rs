//! Prints how long requests had to wait, for `benches/room.sh`. It asks until its standard input ends.
//!
//! ```sh
//! some work | waits RUNTIME_DIRECTORY
//! ```

#![expect(clippy::print_stdout, reason = "it writes its result to standard output")]

use std::cell::Cell;
use std::error::Error;
use std::time::Duration;

use futures::future::try_join_all;
use roundtable::Connection;
use tokio::io::{copy, sink, stdin};
use tokio::time::{Instant, sleep};

/// Pause between two requests of a kind. A stall may be this much longer than it seems.
const PAUSE: Duration = Duration::from_millis(1);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().filter(|argument| argument != "--bench").collect();
    let [_, directory] = &arguments[..] else {
        println!("it is run by benches/room.sh");
        return Ok(());
    };
    let connection = Connection::builder().runtime_directory(directory).connect().await?;
    let client = connection.client();
    // A put or get does not notice a follower that stands still, but that node's other partitions would.
    let mut view = client.view().await?;
    let ask_all = async || {
        let all = try_join_all(view.members.iter().map(|member| client.view_of(member.node)));
        // Only `view` tells the client of new members.
        (view, _) = tokio::try_join!(client.view(), all)?;
        Ok(())
    };
    let (began, ended) = (Instant::now(), Cell::new(false));
    let (input, put, get, node) = tokio::join!(
        async {
            let copied = copy(&mut stdin(), &mut sink()).await;
            ended.set(true);
            copied
        },
        longest(&ended, async || client.put("watched", "value").await),
        longest(&ended, async || client.get("watched").await),
        longest(&ended, ask_all),
    );
    input?;
    let (took, put, get, node) = (began.elapsed().as_secs(), put?, get?, node?);
    println!("{took} s; longest put {put} ms, get {get} ms, answer of any node {node} ms");
    Ok(())
}

/// Repeats a request. Returns the longest time that it took, in milliseconds.
async fn longest<T>(
    ended: &Cell<bool>,
    mut request: impl AsyncFnMut() -> Result<T, roundtable::Error>,
) -> Result<u128, roundtable::Error> {
    let mut longest = Duration::ZERO;
    while !ended.get() {
        let began = Instant::now();
        request().await?;
        longest = longest.max(began.elapsed());
        sleep(PAUSE).await;
    }
    Ok(longest.as_millis())
}
