//! The first line of the page: the gravest problem that keeps the swarm from being healthy, or else the verdict.

use std::collections::BTreeSet;

use roundtable_client::health::HealthReport;
use roundtable_client::health::may_stop::{MayStop, Obstacle, blocks_text, one_or_two};
use roundtable_client::health::problems::ProblemKind;
use roundtable_client::health::rivals::objection;
use roundtable_client::health::verdict::Health;
use roundtable_client::report::units::{self, partitions};
use roundtable_client::report::view::name;
use roundtable_core::id::NodeId;

/// A level (`good`, `care` or `bad`), and a sentence. `silent` are the voters that have not answered.
pub(super) fn headline(checkup: &HealthReport, silent: &BTreeSet<NodeId>) -> (&'static str, String) {
    let (level, sentence) = of_outage(checkup, silent).unwrap_or_else(|| of_verdict(checkup, silent));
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
        0 if let Some(sentence) = of_memory(checkup) => ("bad", sentence),
        // The verdict may warn against a stop.
        0 if level == "care" && problem.kind == ProblemKind::Blocks => {
            (level, format!("{sentence}. Also, {}", problem.text))
        }
        0 => ("care", format!("Working, but {}", problem.text)),
        count => ("bad", format!("No writes in {}: {}", partitions(count), checkup.causes_without_room())),
    }
}

/// The sentence if requests fail or hang, although gossip may not have declared any member dead.
fn of_outage(checkup: &HealthReport, silent: &BTreeSet<NodeId>) -> Option<(&'static str, String)> {
    let keys = |count: usize| if count < checkup.view.partitions as usize { "Some keys" } else { "Keys" };
    let (count, why) = match (checkup.health().node, checkup.partitions_down()) {
        (MayStop::Needed(Obstacle::NoQuorum(count)), _) => (count, checkup.quorum_loss().advice()),
        (_, count @ 1..) if silent.is_empty() => (count, "their nodes do not answer".to_owned()),
        (_, count @ 1..) => (count, said_of(silent, ["does not answer", "do not answer"])),
        (_, 0) => {
            let awaited = Some(checkup.awaited_voters()).filter(|nodes| !nodes.is_empty())?;
            let who = said_of(&awaited, ["has caught up", "have caught up"]);
            return Some(("bad", format!("Writes wait until {who}")));
        }
    };
    let verb = if count == 1 { "has" } else { "have" };
    let lost = format!("{} {verb} no quorum", partitions(count));
    Some(("bad", format!("{} can't be read or written. {lost}: {why}", keys(count))))
}

/// The sentence if partitions refuse new keys, because a node with a replica has reached its memory limit.
fn of_memory(checkup: &HealthReport) -> Option<String> {
    let full = || checkup.statuses.iter().filter(|status| status.memory.full);
    let held: BTreeSet<_> =
        full().flat_map(|status| &status.replicas).map(|replica| replica.partition).collect();
    let which = match held.len() {
        0 => return None,
        count if count < checkup.view.partitions as usize => format!(" in {}", partitions(count)),
        _ => String::new(),
    };
    Some(format!("No new keys{which}: the memory of {} is full", named(&full().map(|it| it.node).collect())))
}

/// The sentence that says whether a node may stop.
fn of_verdict(checkup: &HealthReport, silent: &BTreeSet<NodeId>) -> (&'static str, String) {
    let health = checkup.health();
    let of_silent = |verbs| (!silent.is_empty()).then(|| said_of(silent, verbs));
    match health.node.clone() {
        MayStop::Any(_) => healthy(&health),
        MayStop::OnlyOne(_) => ("care", format!("Working: {}", health.node.text())),
        MayStop::Needed(Obstacle::NoQuorum(_)) => ("bad", health.node.text()),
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
            let why = of_silent(["is missing", "are missing"]).unwrap_or_else(|| format!("see {nodes}"));
            ("care", format!("Working, but do not stop another node: {why}"))
        }
        MayStop::Needed(Obstacle::Differing(count)) => {
            ("bad", format!("The replicas of {} differ", partitions(count)))
        }
        MayStop::Unasked => ("care", MayStop::Unasked.text()),
        MayStop::Unknown(nodes) => {
            let why = of_silent(["does not answer", "do not answer"]);
            (
                "care",
                format!(
                    "Do not stop a node now: {}",
                    why.unwrap_or_else(|| format!("no answer from {nodes}"))
                ),
            )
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

/// Nodes by their names, and the form of a verb for one or for several.
fn said_of(nodes: &BTreeSet<NodeId>, [of_one, of_several]: [&str; 2]) -> String {
    format!("{} {}", named(nodes), if nodes.len() == 1 { of_one } else { of_several })
}

/// Nodes by their names. Their rows on the page say more.
fn named(nodes: &BTreeSet<NodeId>) -> String {
    let names = units::first_few(nodes.iter().copied().map(name));
    match names.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => names.concat(),
    }
}
