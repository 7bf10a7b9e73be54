//! `stop`: stops a node that will restart, without moving its data.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use tokio::time::Instant;

use crate::commands::Command;
use crate::commands::admin::maintenance::{MaintenanceLock, OTHER_MAINTENANCE};
use crate::connect::select::{chosen, failure_of, no_answer};
use crate::connect::{Target, connect};
use crate::local::settings::how_to_start;
use crate::output::event::EventJson;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::health::stopping::{StopSafety, loss_warning, stop_safety};
use roundtable_client::health::{HealthReport, HealthScope};
use roundtable_client::report::units::parse_duration;
use roundtable_client::report::view::name;
use roundtable_client::{Client, Error, LockError};
use roundtable_core::id::NodeId;
use roundtable_wire::SwarmState;

/// Interval between checks of the node.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The shortest time between two notes that differ only in a count.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// After this time, the command says why the node is still running.
const SLOW_STOP: Duration = Duration::from_secs(10);
/// Time limit of one check: a node that has stopped does not answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// Stop a node, and keep its data for its next start
#[derive(Debug, Args)]
#[command(after_help = "\
Other nodes take over the partitions that the node leads, and its data stays on its disk. Ctrl-C in the node's \
terminal stops it in the same way. `roundtable up` starts it again, with --data-dir if it had one. To remove a node \
permanently, use `leave`. A node that runs with --in-memory would lose its data, so it refuses `stop`; use `leave` for \
it too.")]
pub(crate) struct Stop {
    /// The node's name, or the end of its id; by default the only node on this machine
    node: Option<String>,
    /// Wait until the swarm can keep its quorums and all its datasets without the node; concurrent commands take turns.
    /// If that takes longer than TIME [default: 10m], exit with code 5 and leave the node running
    #[arg(long, value_name = "TIME", num_args = 0..=1, require_equals = true, default_missing_value = "10m", value_parser = parse_duration)]
    when_safe: Option<Duration>,
}

impl Command for Stop {
    /// Returns when the node has stopped, or has already restarted: a supervisor may restart it at once.
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = &session.client;
        let node = chosen(&session, self.node.as_deref(), "stop").await?;
        let before = client.status(node).await.map_err(|error| failure_of(&session, node, error))?;
        let (needed_in, maintenance) = match self.when_safe {
            // The node refuses to stop.
            _ if before.storage.is_none() => (None, MaintenanceLock::none()),
            Some(limit) => (Some(0), wait_until_safe(client, node, limit).await?),
            None if matches!(before.state, SwarmState::Created { .. }) => {
                (lost_without(client, node).await, MaintenanceLock::none())
            }
            None => (Some(0), MaintenanceLock::none()),
        };
        match client.stop(node).await {
            Err(Error::Unknown) => return Err(no_answer()),
            Err(Error::Refused(_)) if before.storage.is_none() => {
                let node = name(node);
                return Err(Failure::other(format!(
                    "not stopped: {node} keeps its data in memory, and would lose it. Use `roundtable leave {node}` \
                     to hand the data over."
                )));
            }
            stopping => stopping?,
        }
        output.answer(
            || format!("{} is stopping: other nodes take over the partitions that it leads", name(node)),
            || {
                let mut event = EventJson::Stopping.json_about(node);
                event["needed_in_partitions"] = needed_in.into();
                event
            },
        )?;
        if let Some(count @ 1..) = needed_in {
            note(&format!("{}; `stop --when-safe` would have waited", loss_warning(node, count)));
        }
        let soon = client.with_deadline(ANSWER_LIMIT);
        let mut explain_at = Some(Instant::now() + SLOW_STOP);
        let has_restarted = loop {
            if explain_at.take_if(|at| *at <= Instant::now()).is_some() {
                note(&format!(
                    "{} is still handing over. With a slow or full disk in the swarm, that can take about a minute.",
                    name(node)
                ));
            }
            match soon.status(node).await {
                Ok(status) if status.uptime_ms < before.uptime_ms => break true,
                // No node can connect to it any more.
                Err(Error::Unreachable) => break false,
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        };
        maintenance.release().await;
        if has_restarted {
            output.answer(
                || format!("{} has restarted", name(node)),
                || EventJson::Restarted.json_about(node),
            )?;
            return Ok(());
        }
        let again = match before.storage.filter(|_| session.local_nodes().contains(&node)) {
            Some(storage) if Path::new(&storage.path).is_absolute() && storage.displaced_from().is_none() => {
                format!("{} starts it again", how_to_start(Path::new(&storage.path)))
            }
            _ => "where it ran, `roundtable up` starts it again, with --data-dir if it had one".to_owned(),
        };
        output.answer(
            || format!("{} has stopped; {again}", name(node)),
            || EventJson::Stopped.json_about(node),
        )?;
        if session.local_nodes().contains(&node)
            && let Some(service) = target.service()
        {
            service.note_restart(None);
        }
        Ok(())
    }
}

/// How many partitions lose their quorum with the node; `None`: not known.
async fn lost_without(client: &Client, node: NodeId) -> Option<usize> {
    let view = client.view_of(node).await.ok()?;
    Some(HealthReport::look(client, view, HealthScope::Quorum).await.lost_by_stop())
}

fn refusal(node: NodeId, why: &str) -> Failure {
    Failure::new(Code::NoQuorum, format!("{} was not stopped: {why}", name(node)))
}

/// Why the node should not stop yet.
async fn obstacle(client: &Client, node: NodeId) -> Result<Option<String>, Failure> {
    match stop_safety(client, node).await? {
        StopSafety::Safe => Ok(None),
        StopSafety::NotYet(why) => Ok(Some(why)),
        StopSafety::Never(why) => Err(refusal(node, why)),
    }
}

/// Takes the maintenance lock if the node may stop. Otherwise says why not.
async fn lock_if_safe(client: &Client, node: NodeId) -> Result<Result<MaintenanceLock, String>, Failure> {
    // A command that has to wait must not hold up one whose node may stop.
    if let Some(why) = obstacle(client, node).await? {
        return Ok(Err(why));
    }
    let maintenance = match MaintenanceLock::try_take(client).await {
        Ok(maintenance) => maintenance,
        Err(LockError::NotAcquired { ahead: 1.. }) => return Ok(Err(OTHER_MAINTENANCE.to_owned())),
        Err(error) => {
            return Ok(Err(format!("it can't be ruled out that another node stops now (lock {error})")));
        }
    };
    let why = match obstacle(client, node).await? {
        None if maintenance.is_held() => return Ok(Ok(maintenance)),
        why => why.unwrap_or_else(|| OTHER_MAINTENANCE.to_owned()),
    };
    maintenance.release().await;
    Ok(Err(why))
}

async fn wait_until_safe(client: &Client, node: NodeId, limit: Duration) -> Result<MaintenanceLock, Failure> {
    let began = Instant::now();
    let mut told = (String::new(), began);
    loop {
        let why = match lock_if_safe(client, node).await? {
            Ok(maintenance) => return Ok(maintenance),
            Err(why) => why,
        };
        if began.elapsed() >= limit {
            return Err(refusal(node, &why));
        }
        let words = |why: &str| why.replace(|it: char| it.is_ascii_digit() || it == ',', "");
        if words(&why) != words(&told.0) || why != told.0 && told.1.elapsed() >= PROGRESS_INTERVAL {
            note(&format!("waiting to stop {}: {why}", name(node)));
            told = (why, Instant::now());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
