//! Reports what is left of each partition, what is missing and what may be lost.

use serde::Serialize;
use serde_json::{Value, json};

use super::survey::{Findings, Outage, Survey, Survivor};
use crate::report::json::ids;
use crate::report::plural::counted;
use crate::report::units;
use crate::report::view::{missing_json, missing_text, name};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::vec_map::VecMap;
use roundtable_wire::PartitionStatus;

impl Survey {
    /// The survey and its findings as text.
    pub fn text(&self, findings: &Findings) -> String {
        let all = self.view.partitions;
        let swarm = format!("swarm `{}` {}", self.view.name, self.view.swarm);
        if findings.is_empty() {
            return format!(
                "{swarm}: nothing to recover: the partitions have a quorum ({} answered)",
                counted(self.statuses.len(), "member")
            );
        }
        let mut lines = vec![format!(
            "{swarm}: {} of {} cannot serve ({} answered)",
            findings.len(),
            counted(all, "partition"),
            counted(self.statuses.len(), "member")
        )];
        let groups = grouped(findings);
        for (condition, partitions) in &groups {
            lines.push(String::new());
            lines.extend(self.group_text(condition, partitions));
        }
        if groups.keys().any(|condition| matches!(condition, Outage::NoMajority(_) | Outage::Lost { .. })) {
            lines.push(String::new());
            lines.push(CONSEQUENCES.to_owned());
        }
        lines.join("\n")
    }

    fn group_text(&self, condition: &Outage, partitions: &[PartitionId]) -> Vec<String> {
        let which = match partitions {
            [partition] => format!("partition {partition}"),
            several => format!("partitions {} ({})", units::ranges(several), several.len()),
        };
        let names = |nodes: &[NodeId]| nodes.iter().map(|node| name(*node)).collect::<Vec<_>>().join(", ");
        match condition {
            Outage::NoMajority(rest) => {
                let mut lines = vec![format!("{which}: no quorum, voters {}", names(&rest.voters))];
                for node in &rest.missing {
                    lines.push(format!("  missing   {}", missing_text(*node, &self.members)));
                }
                let has_copy = |node: NodeId| rest.survivors.iter().any(|survivor| survivor.node == node);
                for node in
                    rest.voters.iter().filter(|node| !rest.missing.contains(node) && !has_copy(**node))
                {
                    lines.push(format!(
                        "  no copy   {}: it answers, but its replica is unreadable or absent",
                        name(*node)
                    ));
                }
                for (rank, survivor) in rest.survivors.iter().enumerate() {
                    let (keys, bytes) = self.holds(survivor.node, partitions);
                    let mut line = format!(
                        "  survives  {}: {}, {}",
                        name(survivor.node),
                        counted(keys, "key"),
                        units::bytes(bytes)
                    );
                    if let [partition] = partitions
                        && let Some(replica) = self.replica(survivor.node, *partition)
                    {
                        let (index, term) = replica.last;
                        line = format!("{line}, up to entry {index} of term {term}");
                    }
                    if survivor.damaged {
                        line += ", damaged: its disk has lost a part";
                    }
                    if !rest.voters.contains(&survivor.node) {
                        line += ", without a vote: the voters may have gone on without it";
                    }
                    line += if rank == 0 { "; the freshest: it would be kept" } else { "; would be rebuilt" };
                    lines.push(line);
                }
                lines.push(if rest.lossless {
                    "  lost      nothing that was acknowledged, unless a missing node was recovered without this copy".to_owned()
                } else {
                    "  lost      acknowledged writes that never reached the copy that is kept".to_owned()
                });
                lines
            }
            Outage::Lost { heir } => {
                let heir = heir.map_or_else(|| "no node".to_owned(), name);
                let mut lines = vec![format!("{which}: no member that answers has a copy")];
                for node in self.missing() {
                    let missing = missing_text(node, &self.members);
                    lines.push(format!(
                        "  missing   {missing}; it may have the last copy, unless it ran --in-memory"
                    ));
                }
                lines.push(format!(
                    "  lost      all of their keys and locks; with --abandon-lost they start empty on {heir}"
                ));
                lines
            }
            Outage::Electing => vec![format!(
                "{which}: not touched, because a majority of the voters answers: a leader is being elected, or the voters \
                 cannot reach each other"
            )],
            Outage::Doubtful(nodes) => vec![format!(
                "{which}: not touched, because {} does not answer here but is linked with other members: run this where it \
                 can be reached",
                names(nodes)
            )],
        }
    }

    /// Keys and bytes of a node's replicas of these partitions.
    fn holds(&self, node: NodeId, partitions: &[PartitionId]) -> (u64, u64) {
        let replicas = partitions.iter().filter_map(|partition| self.replica(node, *partition));
        replicas.fold((0, 0), |(keys, bytes), replica| (keys + replica.keys, bytes + replica.bytes))
    }

    fn replica(&self, node: NodeId, partition: PartitionId) -> Option<&PartitionStatus> {
        self.statuses.get(&node)?.replicas.iter().find(|replica| replica.partition == partition)
    }

    /// The survey and its findings as JSON.
    pub fn json(&self, findings: &Findings) -> Value {
        let answered: Vec<String> = self.statuses.keys().map(ToString::to_string).collect();
        let group = |(outage, partitions): (&Outage, Vec<PartitionId>)| GroupJson {
            outage: self.outage_json(outage, &partitions),
            partitions,
        };
        json!(FoundJson {
            event: "found",
            swarm: self.view.swarm.to_string(),
            name: &self.view.name,
            partitions: self.view.partitions,
            answered,
            not_serving: findings.len(),
            groups: grouped(findings).into_iter().map(group).collect(),
        })
    }

    fn outage_json(&self, outage: &Outage, partitions: &[PartitionId]) -> OutageJson {
        let missing = |node: NodeId| missing_json(node, &self.members);
        let survivor = |&Survivor { node, damaged }: &Survivor| {
            let (keys, bytes) = self.holds(node, partitions);
            SurvivorJson { node: node.to_string(), damaged, keys, bytes }
        };
        match outage {
            Outage::NoMajority(rest) => OutageJson::NoQuorum {
                voters: ids(&rest.voters),
                missing: rest.missing.iter().copied().map(missing).collect(),
                survivors: rest.survivors.iter().map(survivor).collect(),
                lossless: rest.lossless,
            },
            Outage::Lost { heir } => OutageJson::Lost {
                heir: heir.map(|heir| heir.to_string()),
                missing: self.missing().map(missing).collect(),
            },
            Outage::Electing => OutageJson::Electing,
            Outage::Doubtful(nodes) => OutageJson::Doubtful { unseen: ids(nodes) },
        }
    }
}

/// The first event of `recover`.
#[derive(Serialize)]
struct FoundJson<'a> {
    event: &'static str,
    swarm: String,
    name: &'a str,
    partitions: u32,
    answered: Vec<String>,
    not_serving: usize,
    groups: Vec<GroupJson>,
}

/// Partitions that have the same outage.
#[derive(Serialize)]
struct GroupJson {
    partitions: Vec<PartitionId>,
    #[serde(flatten)]
    outage: OutageJson,
}

#[derive(Serialize)]
#[serde(tag = "condition", rename_all = "snake_case")]
enum OutageJson {
    NoQuorum { voters: Vec<String>, missing: Vec<Value>, survivors: Vec<SurvivorJson>, lossless: bool },
    Lost { heir: Option<String>, missing: Vec<Value> },
    Electing,
    Doubtful { unseen: Vec<String> },
}

#[derive(Serialize)]
struct SurvivorJson {
    node: String,
    damaged: bool,
    keys: u64,
    bytes: u64,
}

/// What to know before using `--force`.
const CONSEQUENCES: &str = "\
First save what is left: `roundtable backup --stale FILE`
Then try to bring the missing members back, if any. A member returns as the same node, unless it ran --in-memory;
with a majority of the voters each partition continues by itself, with all its data.
If the other copies are gone for good, --force
  - continues each partition with the copy that is kept;
  - deletes all other copies, also those of members that come back later, and rebuilds them;
  - raises versions and fencing tokens far above all that were issued, so that none is issued twice;
  - ends the locks of these partitions, and grants new ones only when their holders' leases are over;
  - cannot be undone.";

/// Groups the partitions by their condition.
fn grouped(findings: &Findings) -> VecMap<&Outage, Vec<PartitionId>> {
    let mut groups: VecMap<&Outage, Vec<PartitionId>> = VecMap::new();
    for (partition, condition) in findings {
        groups.entry(condition).or_default().push(*partition);
    }
    groups
}
