//! A reliable queue: each job stays in the swarm until a worker has done it.
//!
//! ```sh
//! cargo run --example queue
//! ```
//!
//! It starts three nodes of its own, and crashes one. Your programs would use `Client::connect(ticket)`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use roundtable::{Client, KeyError, MAX_DEADLINE, TestSwarm};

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
    let client: Client = swarm.node(0).client().with_deadline(MAX_DEADLINE);
    let jobs = client.list("jobs");

    // In an earlier run, Ada took a job and died.
    jobs.push_back("job 1").await?;
    jobs.move_to(&client.list("doing/ada")).await?;

    let produce = async {
        for number in 2..=10 {
            jobs.push_back(format!("job {number}")).await?;
            if number == 5 {
                println!("a node crashes");
                swarm.crash(2);
            }
        }
        for _ in 1..=10 {
            client.list("done").pop_front().wait(Duration::MAX).await?;
        }
        Ok::<_, KeyError>(())
    };
    tokio::select! {
        done = produce => done?,
        failed = work(&client, "ada") => failed?,
        failed = work(&client, "bob") => failed?,
    }
    for list in ["jobs", "doing/ada", "doing/bob", "done"] {
        assert!(client.list(list).is_empty().await?, "a job is left in {list}");
    }
    println!("all 10 jobs are done");
    Ok(())
}

async fn work(client: &Client, name: &str) -> Result<(), KeyError> {
    let jobs = client.list("jobs");
    let doing = client.list(format!("doing/{name}"));
    let done = client.list("done");
    // What this worker left unfinished goes back into the queue.
    while doing.move_to(&jobs).await?.is_some() {}
    while let Some(job) = jobs.move_to(&doing).wait(Duration::MAX).await? {
        println!("{name} does {}", job.escape_ascii());
        doing.move_to(&done).await?;
    }
    Ok(())
}
