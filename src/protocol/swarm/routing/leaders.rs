//! Tracks which node leads each partition, as far as this node knows, so that it can forward requests to the leader.

use std::collections::{BTreeSet, VecDeque};

use crate::Output;
use crate::swarm::membership::peers::Peers;
use crate::swarm::placement::STEP_INTERVAL;
use crate::swarm::{JoinedMember, KnownMembers, NeededLinks};
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_replication::{MultiRaft, Role};
use roundtable_wire::Message;

#[derive(Debug, Default)]
pub(crate) struct KnownLeaders {
    /// The latest known Raft term and leader of each partition, indexed by the partition's id. While the swarm doubles
    /// its partitions, this includes the new ones.
    terms: Vec<Option<(u64, NodeId)>>,
    /// The partitions whose leader has itself told this node that it leads, each with that leader.
    // Invariant: all of them are linked.
    announced: VecMap<PartitionId, NodeId>,
    /// The partitions of which this node has become the leader, and which it has not announced to the other members
    /// yet.
    unannounced: BTreeSet<PartitionId>,
    /// How often this node became the leader of a partition.
    pub(crate) elections: u64,
}

impl KnownLeaders {
    pub(crate) fn resize(&mut self, partitions: u32) {
        self.terms.resize(partitions as usize, None);
    }

    pub(crate) fn all(&self) -> &[Option<(u64, NodeId)>] {
        &self.terms
    }

    /// The term and the leader of a partition.
    pub(crate) fn get(&self, partition: PartitionId) -> Option<(u64, NodeId)> {
        *self.terms.get(partition.0 as usize)?
    }

    pub(crate) fn of(&self, partition: PartitionId) -> Option<NodeId> {
        self.get(partition).map(|(_, leader)| leader)
    }

    pub(crate) fn is_announced(&self, partition: PartitionId) -> bool {
        self.announced.contains_key(&partition)
    }

    pub(crate) fn link_down(&mut self, node: NodeId) {
        self.announced.retain(|_, leader| *leader != node);
    }

    pub(crate) fn check_invariants(&self, peers: &Peers) -> Checked {
        ensure!(self.announced.values().all(|leader| peers.is_linked(*leader)));
        Ok(())
    }

    /// The ids of all partitions. While the swarm grows, this includes the children that don't exist yet.
    pub(crate) fn partition_ids(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..).map(PartitionId).take(self.all().len())
    }

    pub(crate) fn my_leads(&self, driver: &MultiRaft) -> impl Iterator<Item = (PartitionId, u64)> {
        self.partition_ids().filter_map(|partition| {
            let group = driver.group(partition)?;
            (group.role == Role::Leader).then_some((partition, group.term))
        })
    }

    /// Announces to all linked members which partitions this node has come to lead.
    pub(crate) fn announce(
        &mut self,
        swarm: SwarmId,
        driver: &MultiRaft,
        peers: &Peers,
        outputs: &mut VecDeque<Output>,
    ) {
        if self.unannounced.is_empty() {
            return;
        }
        let told = std::mem::take(&mut self.unannounced);
        let leads: Vec<_> = self.my_leads(driver).filter(|(partition, _)| told.contains(partition)).collect();
        for node in peers.linked() {
            let message = Message::Leading { swarm, leads: leads.clone() };
            outputs.push_back(Output::Send { to: node, message });
        }
    }

    pub(crate) fn about(&self, swarm: SwarmId, partitions: impl Iterator<Item = PartitionId>) -> Message {
        let known =
            |partition: PartitionId| self.get(partition).map(|(term, leader)| (partition, term, leader));
        Message::Leaders { swarm, leaders: partitions.filter_map(known).collect() }
    }

    /// Whether a partition without a replica on this node has a leader. One that is linked must say so itself: it may have
    /// come back without its replica.
    pub(crate) fn is_led_elsewhere(
        &self,
        id: PartitionId,
        links: &NeededLinks,
        members: &KnownMembers,
        peers: &Peers,
    ) -> bool {
        let is_unlinked_spare = |node: NodeId| !peers.is_linked(node) && links.is_spare(node, members);
        self.is_announced(id) || self.of(id).is_some_and(is_unlinked_spare)
    }
}

impl JoinedMember {
    /// Handles a linked member's announcement of the partitions that it leads.
    pub(crate) fn leading(&mut self, from: NodeId, leads: &[(PartitionId, u64)]) {
        for (partition, term) in leads {
            self.heard_leader(*partition, *term, from);
            if self.leaders.get(*partition) == Some((*term, from)) && self.peers.is_linked(from) {
                self.leaders.announced.insert(*partition, from);
            }
        }
    }

    pub(crate) fn leader_changed(&mut self, partition: PartitionId, leader: Option<NodeId>, now: Timestamp) {
        let (Some(leader), Some(group)) = (leader, self.driver.group(partition)) else { return };
        self.heard_leader(partition, group.term, leader);
        if leader == self.me {
            self.leaders.elections += 1;
            self.leaders.unannounced.insert(partition);
            self.transactions.changed(partition);
            self.placement.reconcile_soon(now + STEP_INTERVAL);
        }
    }

    pub(crate) fn heard_leader(&mut self, partition: PartitionId, term: u64, leader: NodeId) {
        let Some(known) = self.leaders.terms.get_mut(partition.0 as usize) else { return };
        self.driver.note_led(partition);
        let known_term = known.map(|(term, _)| term);
        if known_term <= Some(term) {
            *known = Some((term, leader));
        }
        if known_term < Some(term) && self.is_sparse() {
            self.news.leaders.insert(partition);
        }
    }

    /// Tells a linked member again which partitions this node leads, and its metadata: a single message may be lost,
    /// and members without a replica learn of leaders in no other way.
    pub(crate) fn repeat_to(&mut self, to: NodeId) {
        if !self.peers.is_linked(to) {
            return;
        }
        self.tell_metadata(to);
        let leads: Vec<_> = self.leaders.my_leads(&self.driver).collect();
        if !leads.is_empty() {
            self.outputs.push_back(Output::Send { to, message: Message::Leading { swarm: self.id, leads } });
        }
    }
}
