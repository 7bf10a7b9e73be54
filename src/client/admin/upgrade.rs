//! Shows how far an upgrade is, and finishes it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::handle::{Client, Error, InternalClient, Outcome};
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::level::Level;
use roundtable_net::future::join_all;
use roundtable_wire::{Describe, Description, Finish, NodeStatus, SwarmState, SwarmView};

/// How long a member has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// Members asked concurrently.
const ASKED_AT_ONCE: usize = 64;
/// Pause between two looks at a finish.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// How far an upgrade is.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpgradeStatus {
    /// The level that all partitions have reached.
    pub level: Level,
    /// The nodes that a finish needs: the members with data, and all that have a replica. `None`: the node didn't answer.
    pub nodes: BTreeMap<NodeId, Option<NodeProgram>>,
    /// The partitions below the level of this binary, or of which no replica answered.
    pub behind: Vec<PartitionId>,
    /// The partitions without a quorum: their replicas are not known for sure.
    pub without_quorum: Vec<PartitionId>,
    /// The number of partitions of which no replica told its level.
    #[doc(hidden)]
    pub unanswered: usize,
}

/// The binary of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeProgram {
    /// Its version.
    pub version: String,
    /// The highest level that it knows.
    pub level: Level,
    /// The lowest level of a binary that may replace it.
    pub needs: Level,
}

/// Why an upgrade is not finished.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UpgradeError {
    /// Nothing was changed: a node runs an older binary or is away, or a partition has no quorum.
    #[error(
        "not finished, nothing was changed: every node must run the new version, and every partition needs a quorum"
    )]
    NotReady(Box<UpgradeStatus>),
    /// The finish may have begun. Then the members complete it as soon as they can, and it can't be undone.
    #[error(
        "the finish may have begun, but is not complete ({0}); the members go on by themselves: run it again to see"
    )]
    Interrupted(Error),
    /// Nothing was changed.
    #[error(transparent)]
    Client(#[from] Error),
}

impl UpgradeError {
    /// Whether the finish may have begun.
    pub fn outcome(&self) -> Outcome {
        if let Self::Interrupted(_) = self { Outcome::MayBeApplied } else { Outcome::NotApplied }
    }

    /// Whether to finish again after a pause: the cause may pass. That is safe after any outcome.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::NotReady(status) => status.older().next().is_none(),
            Self::Interrupted(error) | Self::Client(error) => error.may_pass(),
        }
    }
}

impl UpgradeStatus {
    /// The nodes whose binary is older than this one.
    pub fn older(&self) -> impl Iterator<Item = NodeId> {
        let is_older =
            |program: &Option<NodeProgram>| program.as_ref().is_some_and(|it| it.level < Level::LATEST);
        self.nodes.iter().filter(move |(_, program)| is_older(program)).map(|(node, _)| *node)
    }

    /// The nodes that didn't answer.
    pub fn away(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().filter(|(_, program)| program.is_none()).map(|(node, _)| *node)
    }

    /// Whether a node has begun to finish, so that there is no way back.
    pub fn has_begun(&self) -> bool {
        self.nodes.values().flatten().any(|program| program.needs >= Level::LATEST)
    }

    /// Whether the swarm has the level of this binary.
    pub fn is_finished(&self) -> bool {
        self.level >= Level::LATEST
    }

    /// Whether the upgrade can be finished now.
    pub fn is_ready(&self) -> bool {
        self.older().chain(self.away()).next().is_none() && self.without_quorum.is_empty()
    }

    /// Combines the answers of the members.
    fn of(view: &SwarmView, answers: &[(&NodeStatus, Description)]) -> Self {
        let members = view.members.iter().filter(|member| member.on_ring).chain(view.holders());
        let mut nodes: BTreeMap<_, _> = members.map(|member| (member.node, None)).collect();
        let mut levels = BTreeMap::new();
        let mut serving = BTreeSet::new();
        for (status, description) in answers {
            let (level, needs) = (description.program, description.metadata.level);
            nodes.insert(status.node, Some(NodeProgram { version: status.version.clone(), level, needs }));
            for replica in status.replicas.iter().filter(|replica| replica.has_quorum) {
                serving.insert(replica.partition);
                for node in replica.voters.iter().chain(&replica.learners) {
                    nodes.entry(*node).or_default();
                }
            }
            for (partition, level) in &description.partitions {
                levels
                    .entry(*partition)
                    .and_modify(|known: &mut Level| *known = *level.max(known))
                    .or_insert(*level);
            }
        }
        let all = || (0..view.partitions).map(PartitionId);
        let held = NodeStatus::partitions(view.partitions, answers.iter().map(|(status, _)| *status));
        let level_of = |partition| levels.get(&partition).copied().unwrap_or_default();
        Self {
            level: all().map(level_of).min().unwrap_or_default(),
            nodes,
            behind: all().filter(|partition| level_of(*partition) < Level::LATEST).collect(),
            unanswered: all().filter(|partition| !levels.contains_key(partition)).count(),
            without_quorum: held.difference(&serving).copied().collect(),
        }
    }
}

impl Client {
    /// Each node's binary, and the level of the swarm.
    ///
    /// # Errors
    /// If no node answered before the deadline.
    pub async fn upgrade_status(&self) -> Result<UpgradeStatus, Error> {
        Ok(self.look_at_upgrade().await?.1)
    }

    /// Raises the swarm to the level of this binary, once all nodes run it, and waits until all partitions have it.
    /// **From then on, older binaries refuse the data directories.** Clients of the last release keep working.
    /// It can be repeated.
    ///
    /// # Errors
    /// Each says whether the finish has begun.
    pub async fn finish_upgrade(&self) -> Result<UpgradeStatus, UpgradeError> {
        self.raise_level().await
    }
}

impl Client {
    async fn raise_level(&self) -> Result<UpgradeStatus, UpgradeError> {
        let deadline = self.internal().now() + self.internal().deadline();
        let (swarm, mut status) = self.look_at_upgrade().await?;
        if !status.is_finished() && !status.has_begun() {
            let Some(first) = status.nodes.keys().next().filter(|_| status.is_ready()) else {
                return Err(UpgradeError::NotReady(Box::new(status)));
            };
            // This node tells the other members.
            self.internal().ask(*first, Finish { swarm, level: Level::LATEST }).await.map_err(|error| {
                match error {
                    Error::Unknown => UpgradeError::Interrupted(error),
                    error => error.into(),
                }
            })?;
        }
        while !status.is_finished() {
            if self.internal().now() >= deadline {
                return Err(UpgradeError::Interrupted(Error::TimedOut));
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
            status = self.upgrade_status().await.map_err(UpgradeError::Interrupted)?;
        }
        Ok(status)
    }

    async fn look_at_upgrade(&self) -> Result<(SwarmId, UpgradeStatus), Error> {
        let view = self.view().await?;
        let statuses = self.internal().statuses(&view, ANSWER_LIMIT).await;
        Ok((view.swarm, self.internal().upgrade_of(&view, &statuses).await))
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// The statuses of all present members with data that answer within `limit`.
    pub async fn statuses(self, view: &SwarmView, limit: Duration) -> Vec<NodeStatus> {
        let client = &self.client.with_deadline(limit);
        let statuses = join_all(ASKED_AT_ONCE, view.holders().map(|member| client.status(member.node)));
        statuses.await.into_iter().flatten().collect()
    }

    /// Asks the members that have given these statuses for their levels.
    pub async fn upgrade_of(self, view: &SwarmView, statuses: &[NodeStatus]) -> UpgradeStatus {
        let client = &self.client.with_deadline(ANSWER_LIMIT);
        let is_member = |at: &usize| matches!(statuses[*at].state, SwarmState::Created { swarm, .. } if swarm == view.swarm);
        let answers = (0..statuses.len()).filter(is_member).map(|at| async move {
            Some((&statuses[at], client.internal().ask(statuses[at].node, Describe).await.ok()?))
        });
        let answers: Vec<_> = join_all(ASKED_AT_ONCE, answers).await.into_iter().flatten().collect();
        UpgradeStatus::of(view, &answers)
    }
}
