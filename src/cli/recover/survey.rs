//! What is left of each partition, according to all members that can be reached.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;

use crate::connect::Client;
use crate::exit::Failure;
use roundtable_client::report::layout::Layout;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::membership::MemberState;
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::{MemberView, NodeStatus, PartitionStatus, SwarmState, SwarmView};

/// How long a member has to answer one survey.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// Members asked concurrently.
const ASKED_AT_ONCE: usize = 64;

/// Why the answers of a survey don't fit together.
pub(super) const HAS_GROWN: &str = "the swarm has grown meanwhile; run `roundtable recover` again";

/// Partitions that do not serve, and why.
pub(super) type Findings = VecMap<PartitionId, Outage>;

/// Why a partition does not serve.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outage {
    /// Its majority is missing, and copies of it are left.
    NoMajority(Remains),
    /// No copy is left.
    Lost {
        /// The node that would start it empty.
        heir: Option<NodeId>,
    },
    /// A majority answers: a leader will be elected, or they cannot reach each other.
    Electing,
    /// These nodes may hold more copies: other members are linked with them, this process is not.
    Doubtful(Vec<NodeId>),
}

/// What is left of a partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Remains {
    /// The freshest first.
    pub(super) survivors: Vec<Survivor>,
    pub(super) voters: Vec<NodeId>,
    pub(super) missing: Vec<NodeId>,
    /// Every acknowledged write has reached a survivor.
    pub(super) lossless: bool,
}

/// A copy of a partition that it can continue with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Survivor {
    pub(super) node: NodeId,
    pub(super) damaged: bool,
}

/// The answers of all members that could be reached, at one time.
#[derive(Debug)]
pub(super) struct Survey {
    pub(super) view: SwarmView,
    /// Every member with data that at least one of them knows.
    pub(super) members: Vec<MemberView>,
    pub(super) statuses: VecMap<NodeId, NodeStatus>,
}

impl Survey {
    /// Asks all members.
    pub(super) async fn take(client: &Client, first: &SwarmView) -> Result<Self, Failure> {
        let view = client.view().await?;
        if view.swarm != first.swarm {
            return Err(Failure::other(
                "the swarm dissolved into another one meanwhile; run `roundtable recover` again",
            ));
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
                .map(|node| async move { (client.status(node).await, client.view_of(node).await) })
                .buffer_unordered(ASKED_AT_ONCE);
            while let Some((status, their_view)) = answers.next().await {
                let Ok(status) = status else { continue };
                match status.state {
                    SwarmState::Created { swarm, partitions }
                        if swarm == view.swarm && partitions == view.partitions => {}
                    SwarmState::Created { swarm, .. } if swarm == view.swarm => {
                        return Err(Failure::other(HAS_GROWN));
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
        let mut replicas: VecMap<PartitionId, Vec<(NodeId, &PartitionStatus)>> = VecMap::new();
        for (node, status) in &self.statuses {
            for replica in &status.replicas {
                replicas.entry(replica.partition).or_default().push((*node, replica));
            }
        }
        let none = Vec::new();
        let condition = |partition: &PartitionId| {
            let replicas = replicas.get(partition).unwrap_or(&none);
            Some((*partition, self.condition(*partition, replicas)?))
        };
        selected.iter().filter_map(condition).collect()
    }

    /// Why a partition with these replicas does not serve; `None`: it serves.
    fn condition(&self, partition: PartitionId, replicas: &[(NodeId, &PartitionStatus)]) -> Option<Outage> {
        if replicas.iter().any(|(_, replica)| replica.has_quorum) {
            return None;
        }
        // A replica at term 0 has no data.
        let mut copies: Vec<_> = replicas.iter().filter(|(_, replica)| replica.last.1 > 0).collect();
        copies.sort_by_key(|(node, replica)| {
            let (index, term) = replica.last;
            (Reverse((term, index)), replica.damaged, *node)
        });
        let unseen = self.linked_but_unseen();
        let Some((_, freshest)) = copies.first() else {
            // Only members hold data.
            let is_member = |node: &NodeId| self.members.iter().any(|member| member.node == *node);
            let holders: Vec<NodeId> = unseen.into_iter().filter(is_member).collect();
            return Some(if holders.is_empty() {
                Outage::Lost { heir: self.heir(partition) }
            } else {
                Outage::Doubtful(holders)
            });
        };
        // The voters in a damaged copy may be outdated.
        let sound = copies.iter().find(|(_, replica)| !replica.damaged);
        let mut voters = sound.map_or(&freshest.voters, |(_, replica)| &replica.voters).clone();
        voters.sort_unstable();
        let has_sound_copy =
            |voter: &NodeId| copies.iter().any(|(node, replica)| node == voter && !replica.damaged);
        let present = voters.iter().filter(|voter| has_sound_copy(voter)).count();
        let majority = voters.len() / 2 + 1;
        if present >= majority {
            return Some(Outage::Electing);
        }
        let doubtful: Vec<NodeId> = voters.iter().copied().filter(|node| unseen.contains(node)).collect();
        if !doubtful.is_empty() {
            return Some(Outage::Doubtful(doubtful));
        }
        // Every majority contains a present voter; but entries that are not applied may change the voters.
        let lossless =
            present + majority > voters.len() && !freshest.damaged && freshest.applied == freshest.last.0;
        Some(Outage::NoMajority(Remains {
            survivors: copies
                .iter()
                .map(|(node, replica)| Survivor { node: *node, damaged: replica.damaged })
                .collect(),
            missing: voters.iter().copied().filter(|node| !self.statuses.contains_key(node)).collect(),
            voters,
            lossless,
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
