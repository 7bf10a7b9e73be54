//! Where the members run, as a node sees it, and the ring that follows from that.

use std::time::Duration;

use crate::handle::{Client, Error};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_ring::{Hosts, PartitionCount, ReplicaCount, Ring};
use roundtable_wire::{Describe, Description, GetPolicy, SwarmView};

/// How long the node has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// The hosts of the members: none, if the node does not answer.
#[derive(Debug, Clone, Default)]
pub struct Layout {
    pub hosts: Hosts,
    pub replicas: ReplicaCount,
    pub level: Level,
    /// Whether the disk of that node hangs.
    pub disk_hangs: bool,
}

/// How many replicas the swarm keeps, as far as a node knows.
pub async fn replica_count(client: &Client, node: NodeId) -> Result<ReplicaCount, Error> {
    Ok(client.internal().ask(node, GetPolicy).await?.replicas())
}

impl Layout {
    pub fn of(Description { hosts, metadata, disk_hangs, .. }: Description, replicas: ReplicaCount) -> Self {
        Self { hosts: hosts.into_iter().collect(), replicas, level: metadata.level, disk_hangs }
    }

    /// Asks the node whose view this is.
    pub async fn look(client: &Client, view: &SwarmView) -> Self {
        let client = client.with_deadline(ANSWER_LIMIT);
        let Ok(description) = client.internal().ask(view.node, Describe).await else {
            return Self::default();
        };
        Self::of(description, replica_count(&client, view.node).await.unwrap_or_default())
    }

    /// Whether the hosts count for placement.
    pub fn spreads(&self) -> bool {
        self.level.spreads_replicas()
    }

    /// Whether a node that is away can come back after a crash, as far as known.
    pub fn may_return(&self, node: NodeId) -> bool {
        self.hosts.get(&node).is_none_or(|host| host.durable)
    }

    /// The ring of a view; `None` if the view has an invalid number of partitions.
    pub fn ring(&self, view: &SwarmView) -> Option<Ring> {
        let partitions = PartitionCount::new(view.partitions).ok()?;
        let placed = view.members.iter().filter(|member| member.on_ring);
        let hosts = if self.spreads() { &self.hosts } else { &Hosts::new() };
        Some(Ring::spread(
            self.level,
            placed.map(|member| (member.node, member.weight)),
            hosts,
            partitions,
            self.replicas.get(),
        ))
    }
}
