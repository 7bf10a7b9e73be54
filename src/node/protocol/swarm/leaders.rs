//! Which node leads each partition, as far as this one knows: it forwards requests there.

use std::collections::BTreeSet;

use super::JoinedSwarm;
use super::peers::Peers;
use super::placement::STEP_INTERVAL;
use crate::protocol::Output;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::replication::Role;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::Message;

#[derive(Debug, Default)]
pub(super) struct KnownLeaders {
    /// By the id of each partition: its term and its leader. While the swarm grows, also for the children.
    terms: Vec<Option<(u64, NodeId)>>,
    /// The leaders that have said so themselves.
    // Invariant: all of them are linked.
    announced: VecMap<PartitionId, NodeId>,
    /// Partitions that this node has come to lead since its last announcement.
    unannounced: BTreeSet<PartitionId>,
    /// How often this node became the leader of a partition.
    pub(super) elections: u64,
}

impl KnownLeaders {
    pub(super) fn resize(&mut self, partitions: u32) {
        self.terms.resize(partitions as usize, None);
    }

    pub(super) fn all(&self) -> &[Option<(u64, NodeId)>] {
        &self.terms
    }

    /// The term and the leader of a partition.
    pub(super) fn get(&self, partition: PartitionId) -> Option<(u64, NodeId)> {
        *self.terms.get(partition.0 as usize)?
    }

    pub(super) fn of(&self, partition: PartitionId) -> Option<NodeId> {
        self.get(partition).map(|(_, leader)| leader)
    }

    pub(super) fn is_announced(&self, partition: PartitionId) -> bool {
        self.announced.contains_key(&partition)
    }

    pub(super) fn link_down(&mut self, node: NodeId) {
        self.announced.retain(|_, leader| *leader != node);
    }

    pub(super) fn check_invariants(&self, peers: &Peers) -> Checked {
        ensure!(self.announced.values().all(|leader| peers.is_linked(*leader)));
        Ok(())
    }
}

impl JoinedSwarm {
    /// A linked member says which partitions it leads.
    pub(super) fn leading(&mut self, from: NodeId, leads: &[(PartitionId, u64)]) {
        for (partition, term) in leads {
            self.heard_leader(*partition, *term, from);
            if self.leaders.get(*partition) == Some((*term, from)) && self.peers.is_linked(from) {
                self.leaders.announced.insert(*partition, from);
            }
        }
    }

    pub(super) fn leader_changed(&mut self, partition: PartitionId, leader: Option<NodeId>, now: Timestamp) {
        let (Some(leader), Some(group)) = (leader, self.driver.group(partition)) else { return };
        self.heard_leader(partition, group.term, leader);
        if leader == self.me {
            self.leaders.elections += 1;
            self.leaders.unannounced.insert(partition);
            self.transactions.changed(partition);
            self.reconcile_soon(now + STEP_INTERVAL);
        }
    }

    pub(super) fn heard_leader(&mut self, partition: PartitionId, term: u64, leader: NodeId) {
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

    /// Tells a linked member again which partitions this node leads, and its facts: a single message may be lost, and
    /// members without a replica learn of leaders in no other way.
    pub(crate) fn repeat_to(&mut self, to: NodeId) {
        if !self.peers.is_linked(to) {
            return;
        }
        self.tell_facts(to);
        let leads: Vec<_> = self.my_leads().collect();
        if !leads.is_empty() {
            self.outputs.push_back(Output::Send { to, message: Message::Leading { swarm: self.id, leads } });
        }
    }

    /// Announces to all linked members which partitions this node has come to lead.
    pub(super) fn tell_leads(&mut self) {
        if self.leaders.unannounced.is_empty() {
            return;
        }
        let told = std::mem::take(&mut self.leaders.unannounced);
        let leads: Vec<_> = self.my_leads().filter(|(partition, _)| told.contains(partition)).collect();
        for node in self.peers.linked() {
            let message = Message::Leading { swarm: self.id, leads: leads.clone() };
            self.outputs.push_back(Output::Send { to: node, message });
        }
    }

    pub(super) fn my_leads(&self) -> impl Iterator<Item = (PartitionId, u64)> {
        self.partition_ids().filter_map(|partition| {
            let group = self.driver.group(partition)?;
            (group.role == Role::Leader).then_some((partition, group.term))
        })
    }
}
