//! What `members` says about the whole swarm: whether it works, and whether it is being upgraded.

use std::collections::BTreeSet;

use crate::commands::admin::upgrade::version_text;
use roundtable_client::UpgradeStatus;
use roundtable_client::health::HealthReport;
use roundtable_client::health::may_stop::{MayStop, Obstacle};
use roundtable_client::health::rivals::objection;
use roundtable_client::report::plural::counted;
use roundtable_core::id::NodeId;
use roundtable_wire::NodeStatus;

/// One line on whether reads and writes work. The problems below the table have the causes and the advice.
pub(super) fn availability(checkup: &HealthReport) -> String {
    let all = checkup.view.partitions;
    let among = |count: usize| format!("{count} of {}", counted(all, "partition"));
    if objection(&checkup.diagnosis).is_some() {
        return "do not read or write through the node marked *: see the warning below".to_owned();
    }
    let down = match checkup.health().node {
        MayStop::Needed(Obstacle::NoQuorum(count)) => count,
        _ => checkup.partitions_down(),
    };
    if down > 0 {
        return format!("reads and writes fail in {}: there is no quorum", among(down));
    }
    let statuses = || checkup.statuses.iter();
    let led: BTreeSet<_> = statuses().flat_map(NodeStatus::led).map(|replica| replica.partition).collect();
    let on_full_nodes = statuses().filter(|status| status.memory.full).flat_map(|status| &status.replicas);
    let without_memory: BTreeSet<_> = on_full_nodes.map(|replica| replica.partition).collect();
    if let count @ 1.. = checkup.partitions_without_room() {
        format!("writes fail in {}: a disk is full or hangs", among(count))
    } else if let count @ 1.. = (all as usize).saturating_sub(led.len()) {
        format!("reads and writes may have to wait in {}: no leader has responded", among(count))
    } else if let count @ 1.. = without_memory.len() {
        format!("reads work, but writes that need more memory fail in {}", among(count))
    } else if !checkup.awaited_voters().is_empty() {
        "reads work, but some writes wait until a replica has caught up".to_owned()
    } else if all == 1 {
        "reads and writes work: the only partition has a leader".to_owned()
    } else {
        format!("reads and writes work: all {} have a leader", counted(all, "partition"))
    }
}

/// Whether a part of the swarm is known to be below this program's level. A partition that doesn't respond has no known
/// level, so it doesn't count.
pub(super) fn is_upgrading(status: &UpgradeStatus) -> bool {
    status.behind.len() > status.unanswered || status.older().next().is_some()
}

/// A member's version, with its level during an upgrade.
pub(super) fn program(status: &UpgradeStatus, node: NodeId) -> String {
    match status.nodes.get(&node) {
        Some(Some(program)) if !is_upgrading(status) => program.version.escape_debug().to_string(),
        _ => version_text(status, node),
    }
}
