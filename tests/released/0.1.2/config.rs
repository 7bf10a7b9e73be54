//! Live configuration: a service reads its settings from memory, and follows each change.
//!
//! ```sh
//! cargo run --example config
//! ```
//!
//! It starts three nodes of its own, and crashes one. Your programs would use `Client::connect(ticket)`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;

use roundtable::{MAX_DEADLINE, TestSwarm};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct Settings {
    workers: u32,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut swarm = TestSwarm::start(3).await?;
    let [operator, service] = [0, 1].map(|node| swarm.node(node).client().with_deadline(MAX_DEADLINE));
    operator.json().put("config/web", &Settings { workers: 4 }).await?;

    let mut config = service.json::<Settings>().mirror("config/").await?;
    println!("the service starts with {:?}", config.get("config/web")?);

    swarm.crash(2);
    println!("a node has crashed, and the service still reads {:?}", config.get("config/web")?);

    // The values are plain JSON, so `roundtable put` can write them too. A mistake affects only its key.
    operator.put("config/web", r#"{"workers": "eight"}"#).await?;
    while config.get("config/web").is_ok() {
        config.changed().await?;
    }
    println!("{}", config.get("config/web").expect_err("it is no number"));

    operator.put("config/web", r#"{"workers": 8}"#).await?;
    while config.get("config/web").is_err() {
        config.changed().await?;
    }
    let settings = config.get("config/web")?.ok_or("the settings are missing")?;
    println!("the service goes on with {settings:?}");
    assert_eq!(settings.workers, 8);
    Ok(())
}
