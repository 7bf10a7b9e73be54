//! Doubles the partitions of the swarm.

use std::time::Duration;

use futures::StreamExt as _;

use super::{Client, Error};
use crate::id::NodeId;
use crate::ring::MAX_PARTITIONS;
use crate::wire::{Describe, Grow, Rpc};

/// How long a member has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Members asked concurrently.
const ASKED_AT_ONCE: usize = 64;
/// Pause between two looks at the growth.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Why the partitions have not doubled.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GrowError {
    /// Nothing was changed: twice as many partitions would be too many.
    #[error("a swarm has at most {MAX_PARTITIONS} partitions")]
    TooMany,
    /// Nothing was changed: the swarm lacks the level for it.
    #[error("{}", crate::level::UNFINISHED)]
    Unfinished,
    /// Nothing was changed: these nodes are away, or a partition has no quorum.
    #[error("every member must answer, and every partition needs a quorum")]
    NotReady(Vec<NodeId>),
    /// Nothing was changed: within the last minute, clients of level 1 have asked these nodes for a scan, a watch, a backup,
    /// a transaction, a dataset or a job. Those would fail once.
    #[error("older clients use scans, watches, backups, transactions, datasets or jobs")]
    OlderClients(Vec<NodeId>),
    /// The growth may have begun. Then the members complete it as soon as they can, and it can't be undone.
    #[error("the growth may have begun, but is not complete ({0}); the members go on by themselves")]
    Interrupted(Error),
    /// Nothing was changed.
    #[error(transparent)]
    Client(#[from] Error),
}

impl<R: Rpc> Client<R> {
    /// Doubles the partitions while the swarm serves, **for good**, and returns how many there are then. If the swarm is
    /// already growing, it only waits for that. The wait has no deadline: drop it if you must, and the members go on.
    ///
    /// # Errors
    /// Each says whether the growth has begun.
    pub async fn grow(&self) -> Result<u32, GrowError> {
        self.grow_if(true).await
    }

    /// [`Client::grow`], even if that ends what clients of level 1 are doing.
    ///
    /// # Errors
    /// As [`Client::grow`].
    pub async fn grow_despite_older_clients(&self) -> Result<u32, GrowError> {
        self.grow_if(false).await
    }

    async fn grow_if(&self, spares_older_clients: bool) -> Result<u32, GrowError> {
        let view = self.map().await?;
        let depth = view.growth.depth() + 1;
        let next = view.division().at(depth).ok_or(GrowError::TooMany)?;
        if !view.is_growing() {
            // After the last doubling, partitions move: each has no leader for a moment.
            let until = self.now() + self.deadline();
            let status = loop {
                let status = self.upgrade_of(&view, &self.statuses(&view, ANSWER_LIMIT).await).await;
                if status.away().next().is_none() && status.without_quorum.is_empty() {
                    break status;
                }
                if self.now() >= until {
                    return Err(GrowError::NotReady(status.away().collect()));
                }
                tokio::time::sleep(LOOK_INTERVAL).await;
            };
            if !status.is_finished() {
                return Err(GrowError::Unfinished);
            }
            let older = self.with_older_clients(status.nodes.into_keys().collect()).await;
            if spares_older_clients && !older.is_empty() {
                return Err(GrowError::OlderClients(older));
            }
            // It tells the others.
            self.ask(view.node, Grow { swarm: view.swarm, depth }).await.map_err(|error| match error {
                Error::Unknown => GrowError::Interrupted(error),
                error => error.into(),
            })?;
        }
        while self.map().await.map_err(GrowError::Interrupted)?.growth.depth() < depth {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        Ok(next.count().get())
    }

    async fn with_older_clients(&self, nodes: Vec<NodeId>) -> Vec<NodeId> {
        let client = &self.with_deadline(ANSWER_LIMIT);
        futures::stream::iter(nodes)
            .map(|node| async move { client.ask(node, Describe).await.ok()?.has_older_clients.then_some(node) })
            .buffered(ASKED_AT_ONCE)
            .filter_map(std::future::ready)
            .collect()
            .await
    }
}
