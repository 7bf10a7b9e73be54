//! `stop`: stops a node that will restart, without moving its data.

use std::time::Duration;

use clap::Args;

use crate::commands::Command;
use crate::connect::select::{chosen, failure_of, no_answer};
use crate::connect::{Target, connect};
use crate::output::event::EventJson;
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_client::client::Error;
use roundtable_client::report::view::name;

/// Interval between checks of the node.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time limit of one check: a node that has stopped does not answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// Stop a node; its next start continues with its data
#[derive(Debug, Args)]
#[command(after_help = "\
Other nodes take over the partitions that the node leads, and its data stays on its disk. Ctrl-C in the node's \
terminal stops it in the same way. `roundtable up` starts it again, with --data-dir if it had one. To remove a node \
for good, use `leave`. A node that runs with --in-memory can't stop, only leave.")]
pub(crate) struct Stop {
    /// The node's name, or the end of its id; by default the only node on this machine
    node: Option<String>,
}

impl Command for Stop {
    /// Returns when the node has stopped, or has already restarted: a supervisor may restart it at once.
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = &session.client;
        let node = chosen(&session, self.node.as_deref(), "stop").await?;
        let before = client.status(node).await.map_err(|error| failure_of(&session, node, error))?;
        match client.stop(node).await {
            Err(Error::Unknown) => return Err(no_answer()),
            stopping => stopping?,
        }
        output.answer(
            || format!("{} is stopping: other nodes take over what it leads", name(node)),
            || EventJson::Stopping.json_about(node),
        )?;
        let soon = client.with_deadline(ANSWER_LIMIT);
        loop {
            match soon.status(node).await {
                Ok(status) if status.uptime_ms < before.uptime_ms => {
                    output.answer(
                        || format!("{} has restarted", name(node)),
                        || EventJson::Restarted.json_about(node),
                    )?;
                    return Ok(());
                }
                // No node can connect to it any more.
                Err(Error::Unreachable) => break,
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
        output.answer(
            || {
                format!(
                    "{} has stopped; `roundtable up` starts it again, with --data-dir if it had one",
                    name(node)
                )
            },
            || EventJson::Stopped.json_about(node),
        )?;
        if session.local_nodes().contains(&node) {
            super::service::note_restart(target, None);
        }
        Ok(())
    }
}
