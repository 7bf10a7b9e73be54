//! The first line of the page: the gravest problem that keeps the swarm from being healthy, or else the verdict.

use std::collections::BTreeSet;

use roundtable_client::health::Checkup;
use roundtable_client::health::may_stop::{MayStop, Obstacle, blocks_text, one_or_two};
use roundtable_client::health::problems::ProblemKind;
use roundtable_client::health::rivals::objection;
use roundtable_client::health::verdict::Health;
use roundtable_client::report::units::{self, partitions};
use roundtable_client::report::view::name;
use roundtable_core::id::NodeId;

/// A level (`good`, `care` or `bad`), and a sentence. `silent` are the voters that have not answered.
pub(super) fn headline(checkup: &Checkup, silent: &BTreeSet<NodeId>) -> (&'static str, String) {
    let (level, sentence) = of_verdict(checkup, silent);
    let is_grave = |kind| {
        matches!(
            kind,
            ProblemKind::Rival
                | ProblemKind::LostDataset
                | ProblemKind::Disk
                | ProblemKind::Memory
                | ProblemKind::Blocks
        )
    };
    let Some(problem) = checkup.problems().into_iter().find(|problem| is_grave(problem.kind)) else {
        return (level, sentence);
    };
    if let Some(why) = objection(&checkup.diagnosis) {
        return ("bad", format!("Do not use this node: {why}"));
    }
    match checkup.partitions_without_room() {
        _ if level == "bad" => (level, sentence),
        0 if problem.kind == ProblemKind::LostDataset => ("bad", problem.text),
        // The verdict may warn against a stop.
        0 if level == "care" && matches!(problem.kind, ProblemKind::Memory | ProblemKind::Blocks) => {
            (level, format!("{sentence}. Also, {}", problem.text))
        }
        0 => ("care", format!("Working, but {}", problem.text)),
        count => ("bad", format!("No writes in {}: {}", partitions(count), checkup.causes_without_room())),
    }
}

/// The sentence that says whether a node may stop.
fn of_verdict(checkup: &Checkup, silent: &BTreeSet<NodeId>) -> (&'static str, String) {
    let health = checkup.health();
    let missing = (!silent.is_empty()).then(|| named(silent));
    match health.node.clone() {
        MayStop::Any(_) => healthy(&health),
        MayStop::OnlyOne(_) => ("care", format!("Working: {}", health.node.text())),
        MayStop::Needed(Obstacle::NoQuorum(count)) => {
            let verb = if count == 1 { "has" } else { "have" };
            ("bad", format!("{} {verb} no quorum: {}", partitions(count), checkup.quorum_loss().advice()))
        }
        MayStop::Needed(Obstacle::Few(1, which)) => {
            ("care", format!("Working, but there is only one node{which}: with three, any one may stop"))
        }
        MayStop::Needed(Obstacle::Few(count, which)) => (
            "care",
            format!("Working, but there are only {count} nodes{which}: with three, any one may stop"),
        ),
        MayStop::Needed(Obstacle::Unlinked(nodes)) => {
            ("care", format!("Working, but do not stop a node: {nodes} have no link with each other"))
        }
        MayStop::Needed(Obstacle::Copying(count)) => {
            ("care", format!("Working, but do not stop a node yet: {} still to be copied", partitions(count)))
        }
        MayStop::Needed(Obstacle::Behind(nodes)) => {
            ("care", format!("Working, but do not stop a node yet: the replicas on {nodes} are far behind"))
        }
        MayStop::Needed(Obstacle::Blocks(count, _)) => (
            "care",
            format!("Working, but do not stop a node yet: {} still to be copied", blocks_text(count)),
        ),
        MayStop::Needed(Obstacle::Uncounted(nodes)) => {
            ("care", format!("Working, but do not stop a node yet: the blocks on {nodes} are not counted"))
        }
        MayStop::Needed(Obstacle::TooLarge(count, nodes)) => {
            ("care", format!("Working, but {nodes} has no room for a replica of {}", partitions(count)))
        }
        MayStop::Needed(Obstacle::OneDisk(nodes)) => {
            ("care", format!("Working, but writes are on one disk until {nodes} is back"))
        }
        MayStop::Needed(Obstacle::Disks(nodes)) => {
            ("care", format!("Working, but the disk is full or hangs on {nodes}"))
        }
        // Without a missing node, a replica is damaged or doesn't hear its leader.
        MayStop::Needed(Obstacle::Missing(_, nodes)) => {
            let why =
                missing.map_or_else(|| format!("see {nodes}"), |missing| format!("{missing} is missing"));
            ("care", format!("Working, but do not stop another node: {why}"))
        }
        MayStop::Needed(Obstacle::Differing(count)) => {
            ("bad", format!("The replicas of {} differ", partitions(count)))
        }
        MayStop::Unasked => ("care", MayStop::Unasked.text()),
        MayStop::Unknown(nodes) => {
            let missing = missing.unwrap_or(nodes);
            ("care", format!("Do not stop a node now: {missing} does not answer"))
        }
    }
}

/// The sentence if any one node may stop. On a single machine or in a single zone, nobody expects more.
fn healthy(health: &Health) -> (&'static str, String) {
    let domains = [("machine", Some(&health.machine)), ("zone", health.zone.as_ref())];
    let mut may_stop = one_or_two(health.node.at_once(), "node");
    for (word, verdict) in domains {
        match verdict.filter(|verdict| verdict.count > 1) {
            Some(verdict) if verdict.may_stop == Some(true) => {
                let domains =
                    if health.node.at_once() > 1 { &one_or_two(verdict.at_once, word) } else { word };
                may_stop = format!("{may_stop} or {domains}");
            }
            Some(verdict) => return ("care", format!("Any {may_stop} may stop, but {}", verdict.text)),
            None => {}
        }
    }
    match &health.no_room {
        Some(warning) => ("care", format!("Any {may_stop} may stop, but there is {warning}")),
        None => ("good", format!("Healthy: any {may_stop} may stop now")),
    }
}

/// Nodes by their names. Their rows on the page say more.
fn named(nodes: &BTreeSet<NodeId>) -> String {
    let names = units::first_few(nodes.iter().copied().map(name));
    match names.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => names.concat(),
    }
}
