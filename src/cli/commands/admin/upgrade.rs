//! `upgrade`: shows each node's version and the swarm's level, and finishes an upgrade.

use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::{Value, json};

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::output::exit::{Code, Failure, unlisted};
use crate::output::render::{Output, Table};
use roundtable_client::report::units;
use roundtable_client::report::view::name;
use roundtable_client::{NodeProgram, UpgradeError, UpgradeStatus};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;

/// Show each node's version and the swarm's level; finish an upgrade
#[derive(Debug, Args)]
#[command(after_help = "\
To upgrade, restart the nodes one at a time with the new version. Until `roundtable upgrade finish`, each node can go \
back to the old version, and the swarm refuses features that need the new one.")]
pub(crate) struct Upgrade {
    #[command(subcommand)]
    command: Option<Sub>,
}

#[derive(Debug, Subcommand)]
enum Sub {
    /// Raise the swarm to the level of this version, once all nodes run it
    #[command(after_help = "\
Afterwards, the last release can't run a node on these data directories, but still works as a client. The only way \
back is to restore a backup from before the upgrade. If this command is interrupted, the members finish the upgrade \
automatically.")]
    Finish,
}

impl Command for Upgrade {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let client = connect(target).await?.client;
        roundtable_client::report::names::learn(&client).await;
        let status = match self.command {
            None => client.upgrade_status().await?,
            Some(Sub::Finish) => client.finish_upgrade().await.map_err(failure)?,
        };
        output.answer(|| text(&status, output), || status_json(&status))?;
        Ok(())
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
fn failure(error: UpgradeError) -> Failure {
    match error {
        UpgradeError::NotReady(status) => {
            Failure::other(format!("not finished, nothing was changed: {}", obstacles(&status)))
        }
        UpgradeError::Client(error) => error.into(),
        UpgradeError::Interrupted(_) => Failure::new(Code::Unknown, error.to_string()),
        _ => unlisted(),
    }
}

fn text(status: &UpgradeStatus, output: Output) -> String {
    let mut table = Table::new(&["NODE", "PROGRAM"]);
    for node in status.nodes.keys() {
        table.row([name(*node), version_text(status, *node)]);
    }
    format!("{}\n\n{}", table.render(output), level_text(status))
}

/// `0.1.0, level 2`.
pub(crate) fn version_text(status: &UpgradeStatus, node: NodeId) -> String {
    version_of(status, node).map_or_else(
        || "-".to_owned(),
        |binary| format!("{}, level {}", binary.version.escape_debug(), binary.level),
    )
}

#[derive(Serialize)]
struct VersionJson<'a> {
    version: &'a str,
    level: Level,
}

/// The version and level of a node as JSON; `null` if the node didn't answer.
pub(crate) fn version_json(status: &UpgradeStatus, node: NodeId) -> Value {
    version_of(status, node)
        .map_or(Value::Null, |binary| json!(VersionJson { version: &binary.version, level: binary.level }))
}

fn version_of(status: &UpgradeStatus, node: NodeId) -> Option<&NodeProgram> {
    status.nodes.get(&node)?.as_ref()
}

/// The level of the swarm, and the next step.
pub(crate) fn level_text(status: &UpgradeStatus) -> String {
    let level = status.level;
    if status.is_finished() {
        format!("the swarm is at level {level}")
    } else if status.has_begun()
        && status.older().next().is_none()
        && status.behind.len() == status.unanswered
    {
        let silent = units::partitions(status.unanswered);
        let verb = if status.unanswered == 1 { "doesn't" } else { "don't" };
        format!("the swarm is at level {}; {silent} {verb} answer", Level::LATEST)
    } else if status.has_begun() {
        let waits = if status.is_ready() { String::new() } else { format!("; {}", obstacles(status)) };
        let behind = units::partitions(status.behind.len());
        format!("the swarm is going to level {}, with {behind} left{waits}", Level::LATEST)
    } else if status.is_ready() {
        format!(
            "the swarm is at level {level}, and all nodes run the new version: run `roundtable upgrade finish`"
        )
    } else {
        format!("the swarm is at level {level}; before `roundtable upgrade finish`, {}", obstacles(status))
    }
}

/// What must happen before a finish.
fn obstacles(status: &UpgradeStatus) -> String {
    let named = |nodes: Vec<NodeId>| nodes.into_iter().map(name).collect::<Vec<_>>().join(", ");
    let older = named(status.older().collect());
    let away = named(status.away().collect());
    let leaderless = units::partitions(status.without_quorum.len());
    let steps = [
        (!older.is_empty()).then(|| format!("restart {older} with the new version")),
        (!away.is_empty()).then(|| format!("bring back {away}, or wait until other nodes have taken over")),
        (!status.without_quorum.is_empty()).then(|| format!("restore the quorum of {leaderless}")),
    ];
    steps.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

#[derive(Serialize)]
struct UpgradeJson {
    level: Level,
    finished: bool,
    begun: bool,
    ready: bool,
    partitions_behind: usize,
    nodes: Vec<NodeJson>,
}

#[derive(Serialize)]
struct NodeJson {
    node: String,
    program: Value,
}

fn status_json(status: &UpgradeStatus) -> Value {
    let node = |node: &NodeId| NodeJson { node: node.to_string(), program: version_json(status, *node) };
    json!(UpgradeJson {
        level: status.level,
        finished: status.is_finished(),
        begun: status.has_begun(),
        ready: status.is_ready(),
        partitions_behind: status.behind.len(),
        nodes: status.nodes.keys().map(node).collect(),
    })
}
