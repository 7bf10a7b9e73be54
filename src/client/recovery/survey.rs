//! What is left of each partition, according to all members that can be reached.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;

use super::RecoveryError;
use crate::handle::Client;
use crate::health::replicas::Replicas;
use crate::layout::Layout;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::member::MemberState;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{MemberView, NodeStatus, SwarmState, SwarmView};

/// How long a member has to answer one survey.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// Members asked concurrently.
const ASKED_AT_ONCE: usize = 64;

/// Partitions that do not serve, and why.
pub type Findings = VecMap<PartitionId, Outage>;

/// Why a partition does not serve.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outage {
    /// Its majority is missing, and copies of it are left.
    NoMajority(Remains),
    /// No copy is left.
    Lost {
        /// The node that would start it empty.
        heir: Option<NodeId>,
    },
    /// A quorum answers: a leader will be elected, or they cannot reach each other.
    Electing,
    /// These nodes may hold more copies: other members are linked with them, this process is not.
    Doubtful(Vec<NodeId>),
}

/// What is left of a partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Remains {
    /// The freshest first.
    pub(super) survivors: Vec<Survivor>,
    pub(super) voters: Vec<NodeId>,
    pub(super) missing: Vec<NodeId>,
    /// Every acknowledged write has reached a survivor.
    pub lossless: bool,
}

/// A copy of a partition that it can continue with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Survivor {
    pub(super) node: NodeId,
    pub(super) damaged: bool,
}

/// The answers of all members that could be reached, at one time.
#[derive(Debug)]
pub struct Survey {
    pub(super) view: SwarmView,
    /// Every member with data that at least one of them knows.
    pub(super) members: Vec<MemberView>,
    pub(super) statuses: VecMap<NodeId, NodeStatus>,
}

impl Survey {
    /// Asks all members.
    pub(super) async fn take(client: &Client, first: &SwarmView) -> Result<Self, RecoveryError> {
        let client = &client.with_deadline(ANSWER_LIMIT);
        let view = client.view().await?;
        if view.swarm != first.swarm {
            return Err(RecoveryError::Dissolved);
        }
        let mut members: VecMap<NodeId, MemberView> = VecMap::new();
        let mut statuses = VecMap::new();
        let mut asked: BTreeSet<NodeId> = BTreeSet::new();
        let mut news = view.members.clone();
        // The members that answer may know others.
        while !news.is_empty() {
            news.retain(MemberView::holds_data);
            learn(&mut members, std::mem::take(&mut news));
            let is_new =
                |member: &&MemberView| member.state != MemberState::Left && !asked.contains(&member.node);
            let next: Vec<NodeId> = members.values().filter(is_new).map(|member| member.node).collect();
            asked.extend(&next);
            let mut answers = futures::stream::iter(next)
                .map(|node| futures::future::join(client.status(node), client.view_of(node)))
                .buffer_unordered(ASKED_AT_ONCE);
            while let Some((status, their_view)) = answers.next().await {
                let Ok(status) = status else { continue };
                match status.state {
                    SwarmState::Created { swarm, partitions }
                        if swarm == view.swarm && partitions == view.partitions => {}
                    SwarmState::Created { swarm, .. } if swarm == view.swarm => {
                        return Err(RecoveryError::HasGrown);
                    }
                    _ => continue,
                }
                statuses.insert(status.node, status);
                if let Ok(their_view) = their_view
                    && their_view.swarm == view.swarm
                {
                    news.extend(their_view.members);
                }
            }
        }
        Ok(Self { view, members: members.into_values().collect(), statuses })
    }

    /// All partitions. While the swarm grows, also the children that a member knows.
    pub(super) fn partitions(&self) -> BTreeSet<PartitionId> {
        NodeStatus::partitions(self.view.partitions, self.statuses.values())
    }

    /// Which of these partitions do not serve, and why.
    pub(super) fn findings(&self, selected: &BTreeSet<PartitionId>) -> Findings {
        let replicas = Replicas::by_partition(self.statuses.values());
        let none = Replicas::default();
        let condition = |partition: &PartitionId| {
            let replicas = replicas.get(partition).unwrap_or(&none);
            Some((*partition, self.condition(*partition, replicas)?))
        };
        selected.iter().filter_map(condition).collect()
    }

    /// Whether the nodes may not have noticed a loss or a recovery yet:
    /// - a partition claims to serve, although no quorum of it answers;
    /// - a partition serves, but a member still offers an ancestor's copy of its keys, and so refuses to recover that
    ///   ancestor. In a large swarm, the news of a leader takes a while;
    /// - they still have a link with a silent member, and a change of voters may come to depend on it.
    pub(super) fn has_unconfirmed(&self, selected: &BTreeSet<PartitionId>) -> bool {
        let replicas = Replicas::by_partition(self.statuses.values());
        let mut replicas = selected.iter().filter_map(|partition| replicas.get(partition));
        let unseen = self.linked_but_unseen();
        // A replica of the partition itself has applied something.
        let has_ancestors_copy = |it: &Replicas<'_>| it.copies().any(|(_, it)| it.damaged && it.applied == 0);
        replicas.any(|it| it.is_served() && (!it.can_elect() || has_ancestors_copy(it)))
            || self.missing().any(|node| unseen.contains(&node))
    }

    /// Why a partition with these replicas does not serve; `None`: it serves.
    fn condition(&self, partition: PartitionId, replicas: &Replicas<'_>) -> Option<Outage> {
        if replicas.is_served() {
            return None;
        }
        let unseen = self.linked_but_unseen();
        if replicas.copies().next().is_none() {
            // Only members hold data.
            let is_member = |node: &NodeId| self.members.iter().any(|member| member.node == *node);
            let holders: Vec<NodeId> = unseen.into_iter().filter(is_member).collect();
            return Some(if holders.is_empty() {
                Outage::Lost { heir: self.heir(partition) }
            } else {
                Outage::Doubtful(holders)
            });
        }
        if replicas.can_elect() {
            return Some(Outage::Electing);
        }
        let mut voters: Vec<NodeId> = replicas.quorum().voters().collect();
        voters.sort_unstable();
        let doubtful: Vec<NodeId> = voters.iter().copied().filter(|node| unseen.contains(node)).collect();
        if !doubtful.is_empty() {
            return Some(Outage::Doubtful(doubtful));
        }
        Some(Outage::NoMajority(Remains {
            survivors: replicas.copies().map(|(node, it)| Survivor { node, damaged: it.damaged }).collect(),
            missing: voters.iter().copied().filter(|node| !self.statuses.contains_key(node)).collect(),
            voters,
            lossless: replicas.have_every_write(),
        }))
    }

    /// Members that did not answer and have not left.
    pub(super) fn missing(&self) -> impl Iterator<Item = NodeId> {
        let is_missing = |member: &&MemberView| {
            member.state != MemberState::Left && !self.statuses.contains_key(&member.node)
        };
        self.members.iter().filter(is_missing).map(|member| member.node)
    }

    /// Nodes that other members are linked with, but that did not answer this process.
    fn linked_but_unseen(&self) -> BTreeSet<NodeId> {
        let linked = self.statuses.values().flat_map(|status| &status.links).copied();
        linked.filter(|node| !self.statuses.contains_key(node)).collect()
    }

    /// The node that starts a lost partition empty: the first one in ring order that answers.
    fn heir(&self, partition: PartitionId) -> Option<NodeId> {
        let ring = Layout::default().ring(&self.view);
        let placed = ring.as_ref().map_or(&[][..], |ring| ring.replicas(partition));
        let mut all = placed.iter().chain(self.statuses.keys());
        all.find(|node| self.statuses.contains_key(node)).copied()
    }
}

/// Keeps the best of several views of one member: from a node that sees it alive, otherwise from the node that has
/// missed it for longest.
pub(super) fn learn(members: &mut VecMap<NodeId, MemberView>, news: Vec<MemberView>) {
    let rank = |member: &MemberView| {
        (!member.state.is_present(), member.since_ms.is_none(), Reverse(member.since_ms))
    };
    for member in news {
        match members.get(&member.node) {
            Some(known) if rank(known) <= rank(&member) => {}
            _ => drop(members.insert(member.node, member)),
        }
    }
}
