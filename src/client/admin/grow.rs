//! Doubles the partitions of the swarm.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::handle::{Client, Error, InternalClient, Outcome};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_ring::MAX_PARTITIONS;
use roundtable_wire::{Grow, NodeStatus, SwarmView};

/// How long a member has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Pause between two looks at the growth.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Why the partitions have not doubled.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GrowError {
    /// Nothing was changed: twice as many partitions would be too many.
    #[error("a swarm has at most {MAX_PARTITIONS} partitions")]
    TooMany,
    /// Nothing was changed: the swarm has stayed below level 7.
    #[error("{}", roundtable_core::level::BELOW_FLOOR)]
    Unfinished,
    /// Nothing was changed: these nodes are away, or a partition has no quorum.
    #[error("every member must answer, and every partition needs a quorum")]
    NotReady(Vec<NodeId>),
    /// Nothing was changed: these nodes have a full disk, or no memory for a partition. A split would wait for them.
    #[error("a member has no room for its partitions")]
    NoRoom(Vec<NodeId>),
    /// Never returned.
    #[error("older clients use the swarm")]
    OlderClients(Vec<NodeId>),
    /// The growth may have begun. Then the members complete it as soon as they can, and it can't be undone.
    #[error("the growth may have begun, but is not complete ({0}); the members go on by themselves")]
    Interrupted(Error),
    /// Nothing was changed.
    #[error(transparent)]
    Client(#[from] Error),
}

impl GrowError {
    /// Whether the growth may have begun.
    pub fn outcome(&self) -> Outcome {
        if let Self::Interrupted(_) = self { Outcome::MayBeApplied } else { Outcome::NotApplied }
    }

    /// As [`Error::is_retryable`]. After an interruption, another call could double the partitions twice.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Client(error) => error.is_retryable(),
            Self::NotReady(_) | Self::NoRoom(_) | Self::OlderClients(_) => true,
            Self::TooMany | Self::Unfinished | Self::Interrupted(_) => false,
        }
    }
}

impl Client {
    /// Doubles the partitions while the swarm serves, **for good**, and returns how many there are then. If the swarm is
    /// already growing, it only waits for that. The wait has no deadline: drop it if you must, and the members go on.
    ///
    /// # Errors
    /// Each says whether the growth has begun.
    pub async fn grow(&self) -> Result<u32, GrowError> {
        self.internal().grow_from(None).await
    }

    /// The same as [`Client::grow`].
    ///
    /// # Errors
    /// As [`Client::grow`].
    pub async fn grow_despite_older_clients(&self) -> Result<u32, GrowError> {
        self.grow().await
    }
}

impl Client {
    /// Returns the members, if all of them can split their partitions now.
    async fn ready_to_grow(&self, view: &SwarmView) -> Result<Vec<NodeId>, GrowError> {
        // After the last doubling, partitions move: each has no leader for a moment.
        let until = self.internal().now() + self.internal().deadline();
        loop {
            let statuses = self.internal().statuses(view, ANSWER_LIMIT).await;
            let status = self.internal().upgrade_of(view, &statuses).await;
            let cramped = without_room(&statuses);
            if !cramped.is_empty() {
                return Err(GrowError::NoRoom(cramped));
            }
            // A learner that has stopped holds up no split.
            let votes = |node: &NodeId| {
                statuses.iter().flat_map(|it| &it.replicas).any(|it| it.voters.contains(node))
            };
            let is_needed =
                |node: &NodeId| votes(node) || view.holders().any(|it| it.node == *node && it.on_ring);
            let away: Vec<NodeId> = status.away().filter(is_needed).collect();
            let is_ready = away.is_empty() && status.without_quorum.is_empty();
            if is_ready && status.level >= Level::FLOOR {
                return Ok(status
                    .nodes
                    .iter()
                    .filter_map(|(node, program)| program.as_ref().map(|_| *node))
                    .collect());
            }
            if self.internal().now() >= until {
                return Err(if is_ready { GrowError::Unfinished } else { GrowError::NotReady(away) });
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// Does nothing if the swarm already has more `partitions` than these: another client has doubled them.
    pub async fn grow_from(self, partitions: Option<u32>) -> Result<u32, GrowError> {
        let view = self.map().await?;
        if partitions.is_some_and(|partitions| partitions < view.partitions) {
            return Ok(view.partitions);
        }
        let depth = view.growth.depth() + 1;
        view.division().at(depth).ok_or(GrowError::TooMany)?;
        if !view.is_growing() {
            let nodes = self.client.ready_to_grow(&view).await?;
            let asked = nodes.iter().copied().min_by_key(|node| *node != view.node).unwrap_or(view.node);
            // The asked node tells the other members.
            self.ask(asked, Grow { swarm: view.swarm, depth }).await.map_err(|error| match error {
                Error::Unknown => GrowError::Interrupted(error),
                error => error.into(),
            })?;
        }
        loop {
            let view = self.map().await.map_err(GrowError::Interrupted)?;
            if view.growth.depth() >= depth {
                return Ok(view.partitions);
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }
}

/// The nodes that have a full disk, lack the memory for the half of a partition, or have refused a replica.
fn without_room(statuses: &[NodeStatus]) -> Vec<NodeId> {
    let is_full = |status: &&NodeStatus| {
        let largest = status.replicas.iter().map(|replica| replica.bytes).max().unwrap_or(0);
        status.memory.used.saturating_add(largest) > status.memory.limit && status.memory.used > 0
            || status.storage.as_ref().is_some_and(|disk| disk.full)
    };
    let full = statuses.iter().filter(is_full).map(|status| &status.node);
    let small =
        statuses.iter().flat_map(|status| &status.replicas).flat_map(|replica| &replica.too_large_for);
    full.chain(small).copied().collect::<BTreeSet<_>>().into_iter().collect()
}
