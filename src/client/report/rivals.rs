//! Words for second swarms and twins of nodes, and for what ends them.

use std::time::Duration;

use serde_json::{Value, json};

use super::view::name;
use crate::client::Client;
use roundtable_core::id::NodeId;
use roundtable_core::wire::{Diagnose, Diagnosis, Rival, RivalKind};

/// How long the node has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// Asks a node. One that runs an older binary knows nothing.
pub async fn diagnose(client: &Client, node: NodeId) -> Diagnosis {
    client.with_deadline(ANSWER_LIMIT).ask(node, Diagnose).await.unwrap_or_default()
}

/// Why clients should not use this node, if so.
pub fn objection(diagnosis: &Diagnosis) -> Option<String> {
    diagnosis.rivals.iter().find(|rival| rival.prevails).map(cause)
}

pub fn cause(rival: &Rival) -> String {
    let at = rival.host.map(|host| format!(" at {host}")).unwrap_or_default();
    match rival.kind {
        RivalKind::Swarm(swarm) => {
            let which =
                if rival.prevails { "this is a second swarm. The main one" } else { "a second swarm" };
            format!("{which} of this name runs{at} ({swarm}), and each has its own keys and locks")
        }
        RivalKind::NewerSecret => format!("the swarm{at} has a newer secret, and refuses this node"),
        RivalKind::Twin(node) => {
            format!("another process{at} has the id of {}, because a data directory was copied", name(node))
        }
    }
}

/// What to do; the step that saves data comes first.
pub fn cure(rival: &Rival, has_swarm: bool) -> String {
    const NEW_SECRET: &str = "the file of `roundtable ticket --save FILE` from there as its --secret-file";
    let restart = match rival.kind {
        _ if !rival.prevails => return "`roundtable status` there says what to do.".to_owned(),
        RivalKind::NewerSecret if !has_swarm => {
            return format!("This node creates no second swarm. Start it again with {NEW_SECRET}.");
        }
        RivalKind::NewerSecret => format!("this node with an empty data directory and {NEW_SECRET}"),
        RivalKind::Swarm(_) => {
            "this swarm's nodes together, with empty data directories (or --new) and with --join to the main one".to_owned()
        }
        RivalKind::Twin(_) => "the copy with an empty data directory (or `up --new`)".to_owned(),
    };
    format!(
        "If keys were written here, save them with `roundtable export > FILE`. Then restart {restart}, and run \
         `roundtable import --if-absent FILE`. Without a quorum, first run `roundtable backup --stale BACKUP`, \
         and give `export` the option --from BACKUP."
    )
}

pub fn warning(rival: &Rival, has_swarm: bool) -> String {
    format!("{}. {}", cause(rival), cure(rival, has_swarm))
}

/// A line for each conflict, each after a line break.
pub fn lines(diagnosis: &Diagnosis, has_swarm: bool) -> String {
    diagnosis.rivals.iter().map(|rival| "\nWARNING: ".to_owned() + &warning(rival, has_swarm)).collect()
}

/// Adds the conflicts to a JSON report.
pub fn beside(diagnosis: &Diagnosis, mut report: Value) -> Value {
    let json =
        |rival: &Rival| json!({"reason": cause(rival), "host": rival.host, "prevails": rival.prevails});
    report["rivals"] = diagnosis.rivals.iter().map(json).collect();
    report
}
