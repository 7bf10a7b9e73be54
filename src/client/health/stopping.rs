//! Whether one node may stop, and what the swarm loses if it does.

use super::may_stop::blocks_text;
use super::problems::refusal_text;
use super::{HealthReport, HealthScope};
use crate::handle::{Client, Error};
use crate::report::units::partitions;
use crate::report::view::name;
use roundtable_core::id::NodeId;

/// The answer for `stop --when-safe`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StopSafety {
    Safe,
    /// It may become safe by itself; the reason why it isn't.
    NotYet(String),
    /// Only an operator can make it safe.
    Never(&'static str),
}

/// Whether the swarm goes on without a node.
///
/// # Errors
/// If that node doesn't answer.
pub async fn stop_safety(client: &Client, node: NodeId) -> Result<StopSafety, Error> {
    let (view, own) = tokio::try_join!(client.view_of(node), client.status(node))?;
    if view.members.iter().all(|member| member.node == node || !member.holds_data()) {
        return Ok(StopSafety::Never("no other member holds data; start one, or leave out --when-safe"));
    }
    let mut checkup = HealthReport::look(client, view, HealthScope::SafeStop).await;
    if checkup.differences.count() > 0 {
        return Ok(StopSafety::Never("replicas differ; `roundtable verify` shows which, and what to do"));
    }
    let has_replicas = !own.replicas.is_empty();
    if let Some(other) = checkup.statuses.iter().find(|it| has_replicas && it.leaving && it.node != node) {
        return Ok(StopSafety::NotYet(format!("{} is leaving, and its replicas move", name(other.node))));
    }
    if checkup.statuses.iter().all(|status| status.node != node) {
        if checkup.view.holders().any(|member| member.node == node) {
            checkup.blocks.uncounted.insert(node);
        }
        checkup.statuses.push(own);
    }
    Ok(match checkup.votes().at_risk_without(node, checkup.hands_over()) {
        0 => checkup.blocks_needing(node).map_or(StopSafety::Safe, StopSafety::NotYet),
        count => StopSafety::NotYet(format!(
            "the swarm needs it in {}; `roundtable members` shows why",
            partitions(count)
        )),
    })
}

impl HealthReport {
    /// How many partitions lose their quorum if the node whose view this is gets a request to stop now.
    pub fn lost_by_stop(&self) -> usize {
        self.votes().lost_without(self.view.node, self.hands_over())
    }

    /// How many lose it if that node ends without handing over another vote.
    pub fn lost_by_end(&self) -> usize {
        self.votes().lost_without(self.view.node, false)
    }

    /// Why datasets need a node; `None`: each of its blocks has a copy on another running node.
    fn blocks_needing(&self, node: NodeId) -> Option<String> {
        if self.blocks.uncounted.contains(&node) {
            return Some("its blocks of datasets are not counted yet".to_owned());
        }
        let count = Some(self.blocks.only_on(node)).filter(|count| *count > 0)?;
        let mut why = format!("it has the only copy of {}", blocks_text(count));
        for (other, (_, refusal)) in self.blocks.refusing.iter().filter(|(other, _)| **other != node) {
            why = format!("{why}; {}", refusal_text(*other, refusal));
        }
        Some(why)
    }

    /// Whether the swarm lets one of two voters give up its vote when it stops.
    fn hands_over(&self) -> bool {
        self.layout.level.has_sole_voters()
    }
}

/// The warning for a stop that costs so many partitions their quorum.
pub fn loss_warning(node: NodeId, lost: usize) -> String {
    format!("the swarm needs {}: until it is back, there is no quorum in {}", name(node), partitions(lost))
}
