//! Gathers the facts of a swarm. All that follows from them is pure.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use super::blocks::BlockHealth;
use super::differences::Differences;
use super::inbound::{dials, elsewhere};
use super::lag;
use super::may_stop::statuses;
use super::missing::QuorumLoss;
use super::peers::PeerHealth;
use super::replicas::Replicas;
use super::rivals::diagnose;
use super::scope::{Asked, Fact, HealthScope};
use super::votes::SwarmVotes;
use crate::handle::Client;
use crate::layout::Layout;
use crate::report::rivals;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::{ALL_AT_ONCE, boxed, join_all};
use roundtable_wire::{Describe, Diagnosis, NodeStatus, PartitionStatus, SwarmView};

/// How long a member has to say whether its disk hangs.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);
/// How long a [`RepeatedCheckup`] keeps the rivals and the differences.
const KEPT_FOR: Duration = Duration::from_secs(5);

/// The facts of a swarm, as one node and the members that it knows tell them. It gives the [verdict](Self::health) and the
/// [problems](Self::problems). A fact that its [`HealthScope`] leaves out is empty.
#[derive(Debug)]
pub struct HealthReport {
    pub view: SwarmView,
    pub asked: Asked,
    /// Of the asked members that have answered.
    pub statuses: Vec<NodeStatus>,
    /// The statuses of this machine's members without data.
    pub without_data: Vec<NodeStatus>,
    pub layout: Layout,
    pub diagnosis: Diagnosis,
    pub differences: Differences,
    pub peers: PeerHealth,
    pub blocks: BlockHealth,
    /// This machine's nodes, and whether members elsewhere could dial them just now.
    pub dials: Vec<(NodeId, bool)>,
    /// Of the members whose disks refuse writes, those that have said why: whether the disk hangs.
    pub(super) hangs: VecMap<NodeId, bool>,
    /// The voters that are [behind](lag), each with the partition.
    behind: BTreeSet<(NodeId, PartitionId)>,
}

/// What a caller knows already, so that no member is asked twice.
#[derive(Debug, Default)]
pub struct Gathered {
    /// The nodes that run on this machine.
    pub here: Vec<NodeId>,
    pub statuses: Option<Vec<NodeStatus>>,
    pub diagnosis: Option<Diagnosis>,
    pub differences: Option<Differences>,
}

impl HealthReport {
    /// A health report without any request, from the responses of all members.
    pub fn of(view: SwarmView, statuses: Vec<NodeStatus>, layout: Layout, differences: Differences) -> Self {
        Self {
            view,
            asked: Asked::All,
            statuses,
            without_data: Vec::new(),
            layout,
            diagnosis: Diagnosis::default(),
            differences,
            peers: PeerHealth::default(),
            blocks: BlockHealth::default(),
            dials: Vec::new(),
            hangs: VecMap::new(),
            behind: BTreeSet::new(),
        }
    }

    /// Asks the node whose view this is, and the members in it.
    pub async fn look(client: &Client, view: SwarmView, purpose: HealthScope) -> Self {
        Self::complete(client, view, purpose, Gathered::default()).await
    }

    /// [`look`](Self::look), for a caller that has some of the facts.
    pub async fn complete(
        client: &Client,
        mut view: SwarmView,
        purpose: HealthScope,
        known: Gathered,
    ) -> Self {
        let Gathered { here, statuses, diagnosis, differences } = known;
        let asked = if statuses.is_some() { Asked::All } else { purpose.asks(&view) };
        let (mut statuses, without_data, layout, diagnosis) = tokio::join!(
            biased;
            unless_known(statuses, true, statuses_of(client, &view, asked)),
            unless_known(None, purpose.needs(Fact::WithoutData), without_data(client, &view, &here)),
            Layout::look(client, &view),
            unless_known(diagnosis, purpose.needs(Fact::Rivals), diagnose(client, view.node)),
        );
        if asked == Asked::All {
            statuses.retain(|status| view.holders().any(|member| member.node == status.node));
            confirm_leaders(&mut view, &statuses);
        }
        let all: Vec<_> = statuses.iter().chain(&without_data).collect();
        // A disk that refuses writes doesn't count anyway, and neither does a node that is to stop.
        let may_count = |status: &NodeStatus| {
            !refuses_writes(status) && (purpose != HealthScope::SafeStop || status.node != view.node)
        };
        let running: Vec<_> = statuses.iter().map(|status| status.node).collect();
        let needs_blocks = purpose.needs(Fact::Blocks) && asked == Asked::All;
        let (differences, mut peers, dials, mut hangs, behind, blocks) = tokio::join!(
            biased;
            unless_known(differences, purpose.needs(Fact::Differences), Differences::look(client, &statuses)),
            unless_known(None, purpose.needs(Fact::Peers), PeerHealth::look(client, &view, &statuses)),
            unless_known(None, purpose.needs(Fact::Dials), dials(client, &view, &all, &here)),
            unless_known(None, purpose.needs(Fact::Hangs), hangs(client, &view, &statuses)),
            unless_known(None, purpose.needs(Fact::Lag), lag::behind(client, &statuses, may_count)),
            unless_known(None, needs_blocks, boxed(BlockHealth::look(client, &running))),
        );
        peers.note_dials(&dials);
        hangs.insert(view.node, layout.disk_hangs);
        Self {
            view,
            asked,
            statuses,
            without_data,
            layout,
            diagnosis,
            differences,
            peers,
            blocks,
            dials,
            hangs,
            behind,
        }
    }

    /// Adds the verdict, the problems, the rivals and the differences to a JSON report.
    pub fn beside(&self, mut report: Value) -> Value {
        report["problems"] = json!(self.problems());
        rivals::beside(&self.diagnosis, self.differences.beside(self.health().beside(report)))
    }

    /// In how many partitions of the node with this status no asked member has a quorum or hears from a leader. Unlike
    /// the node's own count, that leaves out those whose leader only this node can't reach.
    pub fn partitions_without_leader(&self, own: &NodeStatus) -> usize {
        let held = Replicas::by_partition(&self.statuses);
        let is_served =
            |it: &&PartitionStatus| it.has_quorum || held.get(&it.partition).is_some_and(Replicas::is_served);
        own.replicas.iter().filter(|replica| !is_served(replica)).count()
    }

    /// How many partitions have no leader, and too few voters that answer to elect one.
    pub fn partitions_down(&self) -> usize {
        let held = Replicas::by_partition(&self.statuses);
        let answers = |node| self.statuses.iter().any(|status| status.node == node);
        let is_down = |(number, leader): &(u32, &Option<NodeId>)| match held.get(&PartitionId(*number)) {
            Some(replicas) => !replicas.is_served() && !replicas.quorum().is_met_by(answers),
            None => leader.is_none(),
        };
        if self.asked == Asked::All { (0..).zip(&self.view.leaders).filter(is_down).count() } else { 0 }
    }

    /// The voters that are far behind, although a partition needs them for each write.
    pub fn awaited_voters(&self) -> BTreeSet<NodeId> {
        let votes = self.votes();
        let led = (0..self.view.partitions).filter_map(|number| votes.of(PartitionId(number)));
        led.filter(|it| !it.quorum.is_met_by(|voter| it.counts(voter))).flat_map(|it| it.behind).collect()
    }

    /// What is known of partitions that have no quorum.
    pub fn quorum_loss(&self) -> QuorumLoss<'_> {
        let Self { view, statuses, layout, diagnosis, .. } = self;
        QuorumLoss { members: &view.members, statuses, layout, diagnosis }
    }

    pub(super) fn votes(&self) -> SwarmVotes<'_> {
        SwarmVotes::new(self.view.swarm, &self.statuses).with_behind(self.behind.clone())
    }

    /// Whether `node` holds data, and no member on another machine has tried to dial it, although there is one.
    pub fn lacks_dial(&self, node: NodeId) -> bool {
        self.view.members.iter().any(|member| member.node == node && member.holds_data())
            && elsewhere(&self.view, node).next().is_some()
            && self.dials.iter().all(|(dialled, _)| *dialled != node)
    }
}

/// Makes health reports for a display that is renewed each second. It asks only every few seconds for the facts that
/// change rarely.
#[derive(Debug)]
pub struct RepeatedCheckup {
    purpose: HealthScope,
    kept: Option<KeptFacts>,
}

#[derive(Debug)]
struct KeptFacts {
    swarm: SwarmId,
    until: Timestamp,
    diagnosis: Diagnosis,
    differences: Differences,
}

impl RepeatedCheckup {
    pub fn new(purpose: HealthScope) -> Self {
        Self { purpose, kept: None }
    }

    /// The next health report. The caller may have the statuses already.
    pub async fn look(
        &mut self,
        client: &Client,
        view: SwarmView,
        statuses: Option<Vec<NodeStatus>>,
    ) -> HealthReport {
        self.kept.take_if(|kept| kept.swarm != view.swarm || kept.until <= client.internal().now());
        let known = Gathered {
            here: Vec::new(),
            statuses,
            diagnosis: self.kept.as_ref().map(|kept| kept.diagnosis.clone()),
            differences: self.kept.as_ref().map(|kept| kept.differences.clone()),
        };
        let checkup = HealthReport::complete(client, view, self.purpose, known).await;
        self.kept.get_or_insert_with(|| KeptFacts {
            swarm: checkup.view.swarm,
            until: client.internal().now() + KEPT_FOR,
            diagnosis: checkup.diagnosis.clone(),
            differences: checkup.differences.clone(),
        });
        checkup
    }
}

/// A fact that is known, else one that is looked up if it is needed, else an empty one.
async fn unless_known<T: Default>(known: Option<T>, is_needed: bool, look: impl Future<Output = T>) -> T {
    match known {
        Some(known) => known,
        None if is_needed => look.await,
        None => T::default(),
    }
}

async fn statuses_of(client: &Client, view: &SwarmView, asked: Asked) -> Vec<NodeStatus> {
    if asked == Asked::All {
        return statuses(client, view).await;
    }
    let Ok(own) = client.status(view.node).await else { return Vec::new() };
    if asked == Asked::OwnNode {
        return vec![own];
    }
    let mut voters = view.clone();
    voters.members.retain(|member| own.replicas.iter().any(|replica| replica.voters.contains(&member.node)));
    let mut statuses = statuses(client, &voters).await;
    for status in &mut statuses {
        status.replicas.retain(|replica| own.replicas.iter().any(|ours| ours.partition == replica.partition));
    }
    statuses
}

async fn without_data(client: &Client, view: &SwarmView, here: &[NodeId]) -> Vec<NodeStatus> {
    let members = view.members.iter().filter(|member| here.contains(&member.node) && !member.holds_data());
    join_all(ALL_AT_ONCE, members.map(|member| client.status(member.node)))
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// Asks the other members whose disks refuse writes whether those hang.
async fn hangs(client: &Client, view: &SwarmView, statuses: &[NodeStatus]) -> VecMap<NodeId, bool> {
    let client = &client.with_deadline(ANSWER_LIMIT);
    let refusing = statuses.iter().filter(|status| status.node != view.node && refuses_writes(status));
    let ask =
        |node| async move { Some((node, client.internal().ask(node, Describe).await.ok()?.disk_hangs)) };
    join_all(ALL_AT_ONCE, refusing.map(|status| ask(status.node))).await.into_iter().flatten().collect()
}

/// Whether the disk of a node is full or hangs.
pub(super) fn refuses_writes(status: &NodeStatus) -> bool {
    status.storage.as_ref().is_some_and(|disk| disk.full)
}

/// Corrects the leaders of a view by what the nodes say of themselves: a leader tells no other node when it loses its
/// quorum.
fn confirm_leaders(view: &mut SwarmView, statuses: &[NodeStatus]) {
    let answered: BTreeSet<NodeId> = statuses.iter().map(|status| status.node).collect();
    for leader in &mut view.leaders {
        leader.take_if(|leader| answered.contains(leader));
    }
    for status in statuses {
        for replica in status.led() {
            if let Some(leader) = view.leaders.get_mut(replica.partition.0 as usize) {
                *leader = Some(status.node);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_without_a_quorum_leads_nothing() {
        use crate::report::testing::{node, replica, status, view};
        let mut view = SwarmView { leaders: [1, 2, 3].map(|number| Some(node(number))).to_vec(), ..view(3) };
        let led = |partition, has_quorum| PartitionStatus {
            leader: Some(node(1)),
            has_quorum,
            ..replica(partition, &[1, 2, 3], (9, 1))
        };
        confirm_leaders(&mut view, &[status(1, vec![led(0, false), led(1, true)]), status(2, Vec::new())]);
        assert_eq!(view.leaders, [None, Some(node(1)), Some(node(3))]);
    }
}
