//! A server with a node of its own, which a deployment can replace without losing data.
//!
//! ```sh
//! cargo run --example peer    # in several terminals
//! cargo run --example peer -- --lan --data-dir data    # for other machines: type /ticket,
//! cargo run --example peer -- --data-dir data rt1... 192.168.1.7:7400    # and give it there; the address is optional
//! ```
//!
//! All processes share one count of the lines that you type. End any of them with Ctrl-C, Ctrl-D or SIGTERM, and start
//! others: the count goes on while one is left. With a data directory, it also outlasts them all.
//!
//! These lines are commands instead: `/put KEY VALUE`, `/get KEY`, `/lock NAME`, `/unlock NAME` and `/ticket`.
//!
//! If most processes crash at once, the others stop serving. `/recover` then shows what is left. If the missing processes
//! are gone for good, `/recover force` continues with that, and may lose their last writes.

use std::collections::HashMap;
use std::error::Error;
use std::io::{self, BufRead as _, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use roundtable::{LockGuard, Node, NodeBuilder, Reach, StartError};
use tokio::sync::mpsc;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

/// How long a line waits for a quorum. A restarted node is ready at once, but still has to find the others and elect
/// leaders with them. On a busy machine, that takes longer than a client waits by default.
const PATIENCE: Duration = Duration::from_secs(30);

/// A server with a node of its own
#[derive(Parser)]
struct Options {
    /// The ticket of a swarm (rt1...), and further addresses of its nodes (192.168.1.7:7400)
    #[arg(value_name = "TICKET | ADDRESS")]
    join: Vec<String>,
    /// The name of the swarm [default: that in the ticket or the data directory, or peer-example]
    #[arg(long)]
    swarm: Option<String>,
    /// Keep the node's data in this directory, instead of in memory
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Let other machines join
    #[arg(long)]
    lan: bool,
    /// Listen at this port [default: the first free one from 7400 on]
    #[arg(long)]
    port: Option<u16>,
}

impl Options {
    async fn start(&self) -> Result<Node, StartError> {
        match self.builder().start().await {
            // The directory has the data of a swarm that a ticket has named before.
            Err(StartError::OtherSwarmKept { kept, .. }) if self.swarm.is_none() && !self.has_ticket() => {
                self.builder().swarm(kept).start().await
            }
            started => started,
        }
    }

    fn has_ticket(&self) -> bool {
        self.join.iter().any(|word| word.starts_with("rt1"))
    }

    fn builder(&self) -> NodeBuilder {
        let mut builder = Node::builder();
        if let Some(swarm) = self.swarm.as_deref().or((!self.has_ticket()).then_some("peer-example")) {
            builder = builder.swarm(swarm);
        }
        if self.lan || self.has_ticket() {
            builder = builder.reach(Reach::Lan);
        }
        if let Some(directory) = &self.data_dir {
            builder = builder.data_dir(directory);
        }
        if let Some(port) = self.port {
            builder = builder.port(port);
        }
        builder.join(&self.join)
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    let Err(error) = run().await else { return ExitCode::SUCCESS };
    let _ = writeln!(io::stderr(), "error: {error}");
    ExitCode::FAILURE
}

async fn run() -> Result<(), Box<dyn Error>> {
    // The library's warnings say what the node waits for.
    let warnings = Targets::new().with_target("roundtable", LevelFilter::WARN);
    // By default, a failed write is reported with `eprintln!`, which panics once the window is closed.
    let log = tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).log_internal_errors(false);
    log.finish().with(warnings).init();
    let node = Options::parse().start().await?;
    tokio::select! {
        // Waits for Ctrl-C or SIGTERM, or an operator's command. Then it hands over to the other nodes.
        left = node.leave_on_signal() => left?,
        // The window of the terminal was closed.
        _ = roundtable::hangup_signal() => node.shutdown().await,
        _ = answer_lines(&node) => node.shutdown().await,
    }
    Ok(())
}

/// The server's work. It ends with the input, or when its output is closed: `println!` would panic then.
async fn answer_lines(node: &Node) -> io::Result<()> {
    // A thread reads: the runtime would not end while `tokio::io::stdin` waits.
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut typed = io::stdin().lock().split(b'\n').map_while(Result::ok);
        typed.try_for_each(|line| sender.blocking_send(line))
    });
    node.ready().await;
    writeln!(io::stdout(), "node ..{} is ready; type some lines", node.id().short())?;
    let mut locks = HashMap::new();
    while let Some(line) = lines.recv().await {
        match answer(node, String::from_utf8_lossy(&line).trim(), &mut locks).await {
            Ok(answer) => writeln!(io::stdout(), "{answer}")?,
            Err(error) => writeln!(io::stdout(), "error: {error}")?,
        }
    }
    Ok(())
}

/// The client renews each of the `locks` for as long as its guard exists.
async fn answer(
    node: &Node,
    line: &str,
    locks: &mut HashMap<String, LockGuard>,
) -> Result<String, Box<dyn Error>> {
    let client = node.client().with_deadline(PATIENCE).with_quorum_wait(PATIENCE);
    Ok(match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["/put", key, value] => format!("version {}", client.put(key, value).await?),
        ["/get", key] => match client.get(key).await? {
            Some(entry) => String::from_utf8_lossy(&entry.value).escape_debug().to_string(),
            None => "no such key".to_owned(),
        },
        ["/lock", name] => {
            let guard = client.lock(name).try_acquire().await?;
            let token = guard.token();
            locks.insert(name.to_owned(), guard);
            format!("you hold {name} (token {token})")
        }
        ["/unlock", name] => {
            locks.remove(name).ok_or("you don't hold this lock")?.release().await?;
            format!("{name} is free")
        }
        ["/recover"] => client.recovery().examine().await?.to_string(),
        ["/recover", "force"] => {
            let report = client.recovery().force().await?;
            format!("{} partitions recovered, {} still down", report.recovered().len(), report.down().len())
        }
        ["/ticket"] => node.ticket(),
        _ => format!("that was line {}", client.increment("lines", 1).await?),
    })
}
