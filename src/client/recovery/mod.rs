//! Lets partitions that lost their majority for good continue with the copies that are left.
//!
//! A [`Recovery`] asks every member that it can reach, and judges each partition by all answers together: see
//! [`Survey`]. A finding must hold for [`WATCHED`], so that a failover does not count as a loss. It never touches a
//! partition while there is a sign that a majority of it may be alive where this process cannot see it.

mod calls;
mod plan;
mod report;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use tokio::time::{Instant, sleep};

pub use calls::{RecoveryReport, SwarmRecovery};
pub use survey::{Findings, Outage, Remains, Survey};

use crate::handle::{Client, Error};
use crate::routing::map::Map;
use plan::Plan;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::vec_map::VecMap;
use roundtable_ring::Span;

/// How long a partition must have been without quorum: longer than any failover, and longer than a node refuses to
/// recover a replica after it heard from a leader.
pub const WATCHED: Duration = Duration::from_secs(6);
/// No survey begins after this time, even if partitions keep losing and finding their quorum.
const MAX_WATCHED: Duration = Duration::from_secs(20);
/// Interval between surveys.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Partitions recovered concurrently.
const RECOVERED_AT_ONCE: usize = 16;

/// Why a recovery has ended early.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// A chosen partition doesn't exist. Nothing was changed.
    #[error("no partition {wrong}: they are numbered 0 to {last}")]
    NoPartition {
        /// That partition.
        wrong: PartitionId,
        /// The highest number.
        last: u32,
    },
    /// The partitions have other numbers by now.
    #[error("the swarm has grown meanwhile; begin the recovery again")]
    HasGrown,
    /// The client is in another swarm by now.
    #[error("the swarm dissolved into another one meanwhile; begin the recovery again")]
    Dissolved,
    /// No node responded.
    #[error(transparent)]
    Client(#[from] Error),
}

/// A partition to recover, and the node that recovers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Action {
    pub partition: PartitionId,
    pub node: NodeId,
    /// No copy is left.
    pub empty: bool,
}

impl Action {
    /// The actions for these findings. With `abandon_lost`, partitions without a copy start empty.
    pub fn all_for(findings: &Findings, abandon_lost: bool) -> Vec<Self> {
        let action = |(partition, condition): (&PartitionId, &Outage)| match condition {
            Outage::NoMajority(rest) => {
                Some(Self { partition: *partition, node: rest.survivors.first()?.node, empty: false })
            }
            Outage::Lost { heir: Some(heir) } if abandon_lost => {
                Some(Self { partition: *partition, node: *heir, empty: true })
            }
            _ => None,
        };
        findings.iter().filter_map(action).collect()
    }
}

/// What a recovery is doing.
#[derive(Debug)]
pub enum Progress {
    /// It begins to watch so many partitions without a quorum.
    Watching(usize),
    /// It has found out what is left, and will recover so many partitions.
    Examined { survey: Box<Survey>, findings: Findings, asked: usize },
    /// The swarm has grown since the examination, so it will recover so many more partitions, which have the same keys.
    Grown { asked: usize },
    /// A node has answered the request to recover a partition.
    Answered(Action, Result<(), Error>),
}

/// One run of `recover`: first [`examine`](Self::examine), then perhaps [`carry_out`](Self::carry_out).
#[derive(Debug)]
pub struct Recovery {
    client: Client,
    /// The view by which partitions are numbered.
    map: Arc<Map>,
    /// Empty: all partitions.
    selected: BTreeSet<PartitionId>,
    /// The partitions that the examination has seen, selected or not.
    seen: BTreeSet<PartitionId>,
}

impl Recovery {
    /// A recovery of the `selected` partitions, or of all if none is.
    pub async fn new(client: Client, selected: BTreeSet<PartitionId>) -> Result<Self, RecoveryError> {
        let map = client.internal().map().await?;
        // While the swarm grows, children have the numbers after those of their parents.
        let last = if map.is_growing() { 2 * map.partitions } else { map.partitions } - 1;
        match selected.iter().find(|partition| partition.0 > last) {
            Some(&wrong) => Err(RecoveryError::NoPartition { wrong, last }),
            None => Ok(Self { client, map, selected, seen: BTreeSet::new() }),
        }
    }

    /// Finds the partitions that don't serve. Changes nothing.
    pub async fn examine(
        &mut self,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<(Survey, Findings), RecoveryError> {
        let (survey, findings) = self.watch(&self.selected, progress).await?;
        if self.selected.is_empty() && survey.view.partitions != self.map.partitions {
            self.map = self.client.internal().map().await?;
        }
        if (survey.view.swarm, survey.view.partitions) != (self.map.swarm, self.map.partitions) {
            return Err(RecoveryError::HasGrown);
        }
        self.seen = survey.partitions();
        Ok((survey, findings))
    }

    /// Asks the nodes to recover their partitions. Returns the findings of a new survey, because an answer may have been
    /// lost. If the swarm has grown meanwhile, the actions also apply to the new partitions with their keys.
    pub async fn carry_out(
        mut self,
        mut actions: Vec<Action>,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<Findings, RecoveryError> {
        let plan = Plan::new(self.map.division(), std::mem::take(&mut self.seen), &actions);
        // Each further pass needs another doubling of the partitions.
        loop {
            self.ask_nodes(actions, progress).await?;
            // A growth may have waited for this. Then the partitions have other numbers now.
            let selected = if self.map.is_growing() { &BTreeSet::new() } else { &self.selected };
            let (survey, left) = self.watch(selected, progress).await?;
            let is_complete = left.is_empty() && selected.is_empty();
            if is_complete || survey.view.partitions <= self.map.partitions {
                return Ok(left);
            }
            self.selected.clear();
            let left = match self.examine(progress).await {
                // Members still disagree about the partitions, so their numbers can't be trusted.
                Err(RecoveryError::HasGrown) => return Ok(left),
                examined => examined?.1,
            };
            actions = plan.continued(self.map.division(), &left);
            if actions.is_empty() {
                return Ok(left);
            }
            progress(Progress::Grown { asked: actions.len() });
        }
    }

    async fn ask_nodes(
        &self,
        actions: Vec<Action>,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<(), RecoveryError> {
        let mut earlier = BTreeSet::new();
        for round in self.children_first(actions) {
            if !earlier.is_empty() {
                // The survivors must first learn that the partitions of the earlier rounds serve again.
                self.watch(&earlier, progress).await?;
            }
            earlier.extend(round.iter().map(|action| action.partition));
            let ask = |action: Action| async move {
                let Action { partition, node, empty } = action;
                Progress::Answered(
                    action,
                    self.client.internal().recover_by(&self.map, node, partition, empty).await,
                )
            };
            let mut answers = futures::stream::iter(round).map(ask).buffer_unordered(RECOVERED_AT_ONCE);
            while let Some(answer) = answers.next().await {
                progress(answer);
            }
        }
        Ok(())
    }

    /// Groups the actions into rounds, children before their parents. A parent that has missed a split drops the child's
    /// keys when it is recovered.
    fn children_first(&self, actions: Vec<Action>) -> Vec<Vec<Action>> {
        let division = self.map.division();
        let mut by_birth: VecMap<u8, Vec<Action>> = VecMap::new();
        for action in actions {
            let born = division.numbered(action.partition).and_then(|span| division.newborn(span.id()));
            by_birth.entry(born.map_or(u8::MAX, Span::depth)).or_default().push(action);
        }
        by_birth.into_values().rev().collect()
    }

    /// Repeats the survey until each partition serves, or has been without a quorum for [`WATCHED`]. One that does neither
    /// within [`MAX_WATCHED`] is electing. If none is `selected`, all are.
    async fn watch(
        &self,
        selected: &BTreeSet<PartitionId>,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<(Survey, Findings), RecoveryError> {
        let begun = Instant::now();
        // Since when each partition has not served, by the number of all partitions and its own.
        let mut since: VecMap<(u32, PartitionId), Instant> = VecMap::new();
        let mut is_reported = false;
        loop {
            let now = Instant::now();
            let is_last = now >= begun + MAX_WATCHED;
            let survey = match Survey::take(&self.client, &self.map).await {
                // Members learn of the end of a growth one after the other.
                Err(RecoveryError::HasGrown) if !is_last => {
                    sleep(POLL_INTERVAL).await;
                    continue;
                }
                survey => survey?,
            };
            let selected = if selected.is_empty() { survey.partitions() } else { selected.clone() };
            let mut findings = survey.findings(&selected);
            let count = survey.view.partitions;
            let keys = findings.keys().map(|partition| (count, *partition));
            since = keys.map(|key| (key, since.get(&key).copied().unwrap_or(now))).collect();
            let mut is_open = now < begun + WATCHED && survey.has_unconfirmed(&selected);
            for (partition, condition) in &mut findings {
                if now < since[&(count, *partition)] + WATCHED {
                    *condition = Outage::Electing;
                    is_open = true;
                }
            }
            if !is_open || is_last {
                return Ok((survey, findings));
            }
            if !findings.is_empty() && !std::mem::replace(&mut is_reported, true) {
                progress(Progress::Watching(findings.len()));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
