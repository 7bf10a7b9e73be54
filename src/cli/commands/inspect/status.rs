//! `status`: shows the state of one node; its exit code says whether the node serves.

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use serde_json::{Value, json};

use crate::commands::Command;
use crate::commands::locks::lock_delay;
use crate::connect::select::{failure_of, member_named, nearest};
use crate::connect::{Target, connect};
use crate::output::exit::{Code, Failure};
use crate::output::render::Output;
use roundtable_client::Client;
use roundtable_client::health::load::LoadReport;
use roundtable_client::health::may_stop::{MayStop, Obstacle};
use roundtable_client::health::problems::{Problem, ProblemKind};
use roundtable_client::health::ready::{Unready, readiness, status_after_elections};
use roundtable_client::health::rivals::{diagnose, objection};
use roundtable_client::health::space::{DatasetSpace, space_text};
use roundtable_client::health::{Gathered, HealthReport, HealthScope};
use roundtable_client::report::json::ids;
use roundtable_client::report::plural::counted;
use roundtable_client::report::view::{memory_text, missing_json, missing_text, name};
use roundtable_client::report::{names, rivals, units};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{BlockSpace, MemberView, MemoryStatus, NodeStatus, StorageStatus, SwarmState};

/// Show the state of a node
#[derive(Debug, Args)]
#[command(after_help = "\
Exit code 0: the node is serving. Exit code 5: one of the node's replicas has no quorum, the node can't reach any \
leader, its disk hangs, or it has just started and it is not yet safe to stop another node. Exit code 6: the node has \
no swarm or does not respond. Exit code 1: the node is in a second swarm, or runs on a copy of another node's data \
directory.")]
pub(crate) struct Status {
    /// The node's name, or the end of its id; by default the nearest node
    #[arg(env = "ROUNDTABLE_NODE", hide_env_values = true)]
    node: Option<String>,
}

impl Command for Status {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = &session.client;
        let node = if let Some(text) = &self.node {
            member_named(client, text).await?
        } else {
            names::learn(client).await;
            nearest(&session)?
        };
        let status =
            status_after_elections(client, node).await.map_err(|error| failure_of(&session, node, error))?;
        let StatusAnswer { text, json, served } = answer(client, &status).await;
        output.answer(|| text, || json)?;
        served
    }
}

/// What `status` prints, and how it ends.
pub(crate) struct StatusAnswer {
    pub(crate) text: String,
    pub(crate) json: Value,
    served: Result<(), Failure>,
}

/// Judges the node that has given this status, and its swarm.
pub(crate) async fn answer(client: &Client, status: &NodeStatus) -> StatusAnswer {
    let diagnosis = diagnose(client, status.node).await;
    let served = match objection(&diagnosis) {
        Some(why) => Err(Failure::other(why)),
        None => readiness(client, status).await.map_err(Failure::from),
    };
    let has_swarm = matches!(status.state, SwarmState::Created { .. });
    let view = if has_swarm { client.view_of(status.node).await.ok() } else { None };
    let Some(view) = view else {
        let problems = Problem::of_rivals(&diagnosis, None);
        let text = status_text(status, &served, &[], false, None) + &problems_text(&problems);
        let mut json = rivals::beside(&diagnosis, status_json(status, served.is_ok(), &[], false));
        json["problems"] = json!(problems);
        json["dataset_space"] = Value::Null;
        return StatusAnswer { text, json, served };
    };
    let known = Gathered { diagnosis: Some(diagnosis), ..Gathered::default() };
    let (checkup, load, space, delay) = tokio::join!(
        HealthReport::complete(client, view, HealthScope::Status, known),
        LoadReport::look(client, status.node),
        DatasetSpace::look(client, [status.node]),
        lock_delay::left(client)
    );
    let members = &checkup.view.members;
    let disk_hangs = checkup.layout.disk_hangs;
    let health = checkup.health();
    let is_out =
        totals(status).without_quorum > 0 || matches!(health.node, MayStop::Needed(Obstacle::NoQuorum(_)));
    let advice = if is_out { checkup.quorum_loss().advice() + "\n" } else { String::new() };
    let locks = delay.map(|left| format!("WARNING: {}\n{}\n", lock_delay::text(left), lock_delay::CURE));
    let text = format!(
        "{}{}{}{}\n{}{advice}{}",
        status_text(status, &served, members, disk_hangs, space.of(status.node)),
        problems_text(&checkup.problems()),
        load.warning(),
        load.memory_warning(&status.memory),
        locks.unwrap_or_default(),
        health.text()
    );
    let mut json = status_json(status, served.is_ok(), members, disk_hangs);
    json["dataset_space"] = json!(space.of(status.node));
    json["lock_delay_seconds"] = delay.unwrap_or_default().as_secs_f64().into();
    StatusAnswer { text, json: load.beside(checkup.beside(json)), served }
}

/// A line for each problem, each after a line break. The advice for a lost quorum has its own line, also in an election.
fn problems_text(problems: &[Problem]) -> String {
    let shown = problems.iter().filter(|problem| problem.kind != ProblemKind::NoQuorum);
    shown.map(|problem| "\n".to_owned() + &problem.to_string()).collect()
}

/// Sums over a node's replicas.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct Totals {
    #[serde(skip)]
    replicas: usize,
    leads: usize,
    without_quorum: usize,
    damaged: usize,
    keys: u64,
    bytes: u64,
    log_entries: u64,
}

fn totals(status: &NodeStatus) -> Totals {
    let mut totals = Totals { replicas: status.replicas.len(), ..Totals::default() };
    for replica in &status.replicas {
        totals.leads += usize::from(replica.leader == Some(status.node));
        totals.without_quorum += usize::from(!replica.has_quorum);
        totals.damaged += usize::from(replica.damaged);
        totals.keys += replica.keys;
        totals.bytes += replica.bytes;
        totals.log_entries += replica.log_entries;
    }
    totals
}

fn swarm_text(status: &NodeStatus) -> String {
    match status.state {
        SwarmState::Searching { joining: true } => {
            format!("`{}`: not joined yet, still trying", status.name)
        }
        SwarmState::Searching { joining: false } => format!("`{}`: looking for other nodes", status.name),
        SwarmState::Created { swarm, partitions } => {
            format!("`{}` {swarm}, {}", status.name, counted(partitions, "partition"))
        }
        SwarmState::Client => format!("`{}`: a client, not a member", status.name),
    }
}

/// Partitions without a quorum that have the same voters, and which of these are missing.
#[derive(Debug, PartialEq, Eq)]
struct WithoutQuorum {
    partitions: Vec<PartitionId>,
    voters: Vec<NodeId>,
    missing: Vec<NodeId>,
    damaged: bool,
}

fn without_quorum(status: &NodeStatus) -> Vec<WithoutQuorum> {
    let mut groups: VecMap<(bool, Vec<NodeId>), Vec<PartitionId>> = VecMap::new();
    for replica in status.replicas.iter().filter(|replica| !replica.has_quorum) {
        let mut voters = replica.voters.clone();
        voters.sort_unstable();
        groups.entry((replica.damaged, voters)).or_default().push(replica.partition);
    }
    let is_missing = |node: &NodeId| *node != status.node && !status.links.contains(node);
    groups
        .into_iter()
        .map(|((damaged, voters), partitions)| WithoutQuorum {
            partitions,
            missing: voters.iter().copied().filter(is_missing).collect(),
            voters,
            damaged,
        })
        .collect()
}

#[derive(Serialize)]
struct WithoutQuorumJson<'a> {
    partitions: &'a [PartitionId],
    damaged: bool,
    voters: Vec<String>,
    missing: Vec<Value>,
}

impl WithoutQuorum {
    fn text(&self, members: &[MemberView]) -> String {
        let partitions = units::ranges(&self.partitions);
        let names: Vec<String> = self.voters.iter().map(|node| name(*node)).collect();
        if self.damaged {
            return format!(
                "  partitions {partitions}: damaged on this node's disk; rebuilt from the other replicas if they are a majority, which `roundtable recover` checks"
            );
        }
        let missing: Vec<String> = self.missing.iter().map(|node| missing_text(*node, members)).collect();
        let missing = match missing.as_slice() {
            [] => "all are linked, a leader should be elected soon".to_owned(),
            missing => format!("missing {}", missing.join(", ")),
        };
        format!("  partitions {partitions}: voters {}; {missing}", names.join(", "))
    }

    fn json(&self, members: &[MemberView]) -> Value {
        let missing: Vec<Value> = self.missing.iter().map(|node| missing_json(*node, members)).collect();
        json!(WithoutQuorumJson {
            partitions: &self.partitions,
            damaged: self.damaged,
            voters: ids(&self.voters),
            missing
        })
    }
}

fn storage_text(storage: &StorageStatus, hangs: bool) -> String {
    let full = match storage.full {
        true if storage.displaced_from().is_some() => "; MISSING: refuses writes, serves reads",
        true if hangs => "; HANGS: refuses writes, serves reads",
        true => "; FULL: refuses writes, serves reads",
        false => "",
    };
    format!(
        "{}: log {}, snapshots {}, {}{full}",
        storage.path,
        units::bytes(storage.log_bytes),
        units::bytes(storage.snapshot_bytes),
        counted(storage.fsyncs, "sync"),
    )
}

#[derive(Serialize)]
struct StorageJson {
    #[serde(flatten)]
    storage: StorageStatus,
    hangs: bool,
    missing: bool,
}

/// A node reports a disk that hangs as full; JSON tells the two apart. A missing directory also counts as full, because
/// alerts rely on that field.
fn storage_json(storage: &StorageStatus, hangs: bool) -> StorageJson {
    let displaced_from = storage.displaced_from();
    let path = displaced_from.unwrap_or(&storage.path).to_owned();
    let storage = StorageStatus { path, full: storage.full && !hangs, ..storage.clone() };
    StorageJson { storage, hangs, missing: displaced_from.is_some() }
}

fn status_text(
    status: &NodeStatus,
    served: &Result<(), Failure>,
    members: &[MemberView],
    disk_hangs: bool,
    space: Option<BlockSpace>,
) -> String {
    let totals = totals(status);
    let serving = match served {
        Ok(()) if status.leaving => "leaving".to_owned(),
        Ok(()) => "serving".to_owned(),
        Err(failure) => failure.message.clone(),
    };
    let links: Vec<String> = status.links.iter().map(|node| name(*node)).collect();
    let lines = [
        (
            "node",
            names::of(status.node)
                .map_or_else(|| status.node.to_string(), |name| format!("{} ({name})", status.node)),
        ),
        ("state", serving),
        ("swarm", swarm_text(status)),
        ("addresses", status.addresses.join(" ")),
        ("links", format!("{} {}", links.len(), links.join(" "))),
        (
            "replicas",
            format!(
                "{} ({} led here, {} without quorum{})",
                totals.replicas,
                totals.leads,
                totals.without_quorum,
                if totals.damaged > 0 { format!(", {} damaged", totals.damaged) } else { String::new() }
            ),
        ),
        (
            "data",
            format!(
                "{}, {}, {}",
                counted(totals.keys, "key"),
                units::bytes(totals.bytes),
                counted(totals.log_entries, "log entry")
            ),
        ),
        (
            "disk",
            status.storage.as_ref().map_or_else(
                || "none: data is in memory only".to_owned(),
                |disk| storage_text(disk, disk_hangs),
            ),
        ),
        ("datasets", space.map_or_else(|| "unknown".to_owned(), space_text)),
        ("memory", memory_text(&status.memory)),
        ("up", units::duration(Duration::from_millis(status.uptime_ms))),
        ("version", status.version.clone()),
    ];
    let mut lines: Vec<String> =
        lines.iter().map(|(title, text)| format!("{title:<9}  {}", text.trim_end())).collect();
    let groups = without_quorum(status);
    if !groups.is_empty() {
        lines.push("without quorum:".to_owned());
        lines.extend(groups.iter().map(|group| group.text(members)));
    }
    lines.join("\n")
}

/// The answer of `status`, to which the health report is added.
#[derive(Serialize)]
struct StatusJson<'a> {
    node: String,
    node_name: Option<String>,
    version: &'a str,
    name: &'a str,
    swarm: Option<String>,
    serving: bool,
    leaving: bool,
    addresses: &'a [String],
    uptime_ms: u64,
    links: Vec<String>,
    without_quorum_groups: Vec<Value>,
    memory: MemoryStatus,
    storage: Option<StorageJson>,
    replicas: Vec<ReplicaJson>,
    #[serde(flatten)]
    totals: Totals,
}

#[derive(Serialize)]
struct ReplicaJson {
    partition: u32,
    leader: Option<String>,
    has_quorum: bool,
    voters: Vec<String>,
    learners: Vec<String>,
    keys: u64,
    bytes: u64,
    applied: u64,
    log_entries: u64,
    term: u64,
    last_index: u64,
    last_term: u64,
    damaged: bool,
}

fn status_json(status: &NodeStatus, serves: bool, members: &[MemberView], disk_hangs: bool) -> Value {
    let totals = totals(status);
    let swarm = match status.state {
        SwarmState::Created { swarm, .. } => Some(swarm.to_string()),
        SwarmState::Searching { .. } | SwarmState::Client => None,
    };
    let replicas = status
        .replicas
        .iter()
        .map(|replica| ReplicaJson {
            partition: replica.partition.0,
            leader: replica.leader.map(|leader| leader.to_string()),
            has_quorum: replica.has_quorum,
            voters: ids(&replica.voters),
            learners: ids(replica.quorum().learners()),
            keys: replica.keys,
            bytes: replica.bytes,
            applied: replica.applied,
            log_entries: replica.log_entries,
            term: replica.term,
            last_index: replica.last.0,
            last_term: replica.last.1,
            damaged: replica.damaged,
        })
        .collect();
    let groups: Vec<Value> = without_quorum(status).iter().map(|group| group.json(members)).collect();
    json!(StatusJson {
        node: status.node.to_string(),
        node_name: names::of(status.node),
        version: &status.version,
        name: &status.name,
        swarm,
        serving: serves,
        leaving: status.leaving,
        addresses: &status.addresses,
        uptime_ms: status.uptime_ms,
        links: ids(&status.links),
        without_quorum_groups: groups,
        memory: status.memory,
        storage: status.storage.as_ref().map(|disk| storage_json(disk, disk_hangs)),
        replicas,
        totals
    })
}

impl From<Unready> for Failure {
    fn from(why: Unready) -> Self {
        let is_reached = !matches!(why, Unready::NoSwarm | Unready::Silent(_));
        Self::new(if is_reached { Code::NoQuorum } else { Code::Unreachable }, why.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::{member, node, replica, status};
    use roundtable_core::id::SwarmId;
    use roundtable_core::member::MemberState;
    use roundtable_wire::{MemoryStatus, PartitionStatus};

    fn verdict(status: &NodeStatus) -> Result<(), Failure> {
        Ok(roundtable_client::health::ready::serves(status)?)
    }

    #[test]
    fn status_says_by_its_code_whether_the_node_serves() {
        let mut status =
            NodeStatus { state: SwarmState::Searching { joining: false }, ..status(1, Vec::new()) };
        assert_eq!(verdict(&status).expect_err("no swarm").code, Code::Unreachable);
        status.state = SwarmState::Created { swarm: SwarmId(7), partitions: 64 };
        assert_eq!(verdict(&status), Ok(()));
        let text = status_text(&status, &verdict(&status), &[], false, None);
        assert!(text.contains("serving") && text.contains("memory only"), "{text}");
        status.replicas.push(PartitionStatus { keys: 3, ..replica(0, &[1, 2], (9, 1)) });
        assert_eq!(verdict(&status).expect_err("no quorum").code, Code::NoQuorum);
        assert!(
            status_text(&status, &verdict(&status), &[], false, None)
                .contains("1 of 1 replica has no quorum")
        );
        assert_eq!(status_json(&status, false, &[], false)["keys"], 3);
    }

    #[test]
    fn status_names_the_missing_nodes() {
        let replicas = vec![
            replica(0, &[1, 2, 3], (9, 1)),
            replica(1, &[3, 2, 1], (9, 1)),
            replica(2, &[1, 2, 3], (9, 1)),
            PartitionStatus { damaged: true, ..replica(7, &[1, 2, 4], (9, 1)) },
            replica(9, &[1, 4], (9, 1)),
        ];
        let mut status = NodeStatus {
            links: vec![node(4)],
            memory: MemoryStatus { used: 3 << 20, limit: 3 << 20, full: true },
            storage: Some(StorageStatus {
                path: "/var/lib/roundtable".to_owned(),
                full: true,
                log_bytes: 2048,
                ..StorageStatus::default()
            }),
            ..status(1, replicas)
        };
        let mut members = [member(2), member(3)];
        members[0].state = MemberState::Dead;
        members[0].since_ms = Some(182_000);
        members[1].state = MemberState::Dead;
        members[1].since_ms = None;
        let text = status_text(&status, &verdict(&status), &members, false, None);
        let line = |start: &str| text.lines().find(|line| line.trim_start().starts_with(start)).expect(start);
        let both = line("partitions 0-2:");
        assert!(both.contains(&format!("{} at 10.0.0.2:7400 (down for 3m 2s)", name(node(2)))), "{both}");
        assert!(both.contains("10.0.0.3:7400 (not seen since this node started)"), "{both}");
        assert!(line("partitions 7:").contains("damaged"), "{text}");
        assert!(line("partitions 9:").contains("all are linked"), "{text}");
        assert!(line("disk").contains("/var/lib/roundtable: log 2.0 KiB") && line("disk").contains("FULL"));
        assert!(line("memory").contains("3.0 MiB of 3.0 MiB, FULL"), "{text}");
        assert!(line("replicas").contains("5 without quorum, 1 damaged"), "{text}");

        let json = status_json(&status, false, &members, false);
        assert_eq!(json["without_quorum_groups"].as_array().map(Vec::len), Some(3));
        let both = json["without_quorum_groups"].as_array().into_iter().flatten();
        let both = both.into_iter().find(|group| group["partitions"] == json!([0, 1, 2])).expect("a group");
        assert!(both["missing"][0]["node"].as_str().is_some());
        assert_eq!(both["missing"].as_array().map(Vec::len), Some(2));
        assert_eq!((&json["damaged"], &json["storage"]["full"]), (&json!(1), &json!(true)));

        status.replicas.clear();
        status.storage = None;
        let text = status_text(&status, &verdict(&status), &members, false, None);
        assert!(!text.contains("without quorum:"), "{text}");
        assert_eq!(status_json(&status, false, &members, false)["storage"], Value::Null);
    }
}
