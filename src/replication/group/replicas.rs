//! The replicas of a group: which of them vote, on which nodes they are, and which can be reached.

use std::collections::BTreeSet;

use super::{GroupContext, RawRaft};
use crate::ChangeError;
use crate::config::{Roster, VoterConfig};
use roundtable_core::id::{NodeId, PartitionId, ReplicaId};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::vec_map::VecMap;
use roundtable_wire::raft::ConfigStep;
use roundtable_wire::raft::{Body, GroupMessage};
use roundtable_wire::raft::{MAX_REPLICAS, Quorum};

/// Maximum number of replicas whose node is known only from their messages, because the roster does not have them
/// (yet).
const MAX_NODE_HINTS: usize = 32;

/// A group's replicas, as the one with this `id` knows them.
#[derive(Debug)]
pub(crate) struct Replicas {
    partition: PartitionId,
    id: ReplicaId,
    roster: Roster,
    voting: VoterConfig,
    /// Nodes of replicas, learned from their messages.
    // Invariant: at most MAX_NODE_HINTS, and the roster has none of them.
    node_hints: VecMap<ReplicaId, NodeId>,
    // Invariant: false until the voters are known.
    quorum_linked: bool,
}

impl Replicas {
    pub(super) fn new(partition: PartitionId, id: ReplicaId, roster: Roster, voting: VoterConfig) -> Self {
        Self { partition, id, roster, voting, node_hints: VecMap::new(), quorum_linked: false }
    }

    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.node_hints.len() <= MAX_NODE_HINTS, self.are_known() || !self.quorum_linked);
        ensure!(self.node_hints.keys().all(|id| !self.roster.replicas.contains_key(id)));
        Ok(())
    }

    pub(crate) fn partition(&self) -> PartitionId {
        self.partition
    }

    pub(super) fn id(&self) -> ReplicaId {
        self.id
    }

    pub(super) fn roster(&self) -> &Roster {
        &self.roster
    }

    pub(super) fn voting(&self) -> &VoterConfig {
        &self.voting
    }

    pub(super) fn quorum_linked(&self) -> bool {
        self.quorum_linked
    }

    /// A new replica learns of the others with its first snapshot.
    pub(super) fn are_known(&self) -> bool {
        !self.voting.voters.is_empty()
    }

    /// Notes the node of a replica that the roster does not have.
    pub(super) fn note_hint(&mut self, from: ReplicaId, node: NodeId) {
        if self.node_hints.len() >= MAX_NODE_HINTS && !self.node_hints.contains_key(&from) {
            self.node_hints.pop_first();
        }
        self.node_hints.insert(from, node);
    }

    /// Takes the configuration of a snapshot.
    pub(super) fn adopt(&mut self, roster: Roster, voting: VoterConfig, cx: &GroupContext) {
        self.node_hints.retain(|id, _| !roster.replicas.contains_key(id));
        self.roster = roster;
        self.voting = voting;
        self.relink(cx);
    }

    /// Applies the change at `index`, which leads to `voting`. Returns the replicas that it removes.
    pub(super) fn apply(
        &mut self,
        index: u64,
        steps: Vec<ConfigStep>,
        voting: VoterConfig,
        cx: &GroupContext,
    ) -> Vec<(ReplicaId, NodeId)> {
        for step in steps {
            if let ConfigStep::AddLearner(id, node) = step {
                self.roster.last_replica = self.roster.last_replica.max(id.0);
                self.roster.replicas.insert(id, node);
                self.node_hints.remove(&id);
            }
        }
        self.roster.config = index;
        let stays = |id: u64| voting.votes(id) || voting.learners.contains(&id);
        let removed = self.roster.replicas.extract_if(.., |id, _| !stays(id.0)).collect();
        self.voting = voting;
        self.relink(cx);
        removed
    }

    /// The leader's node, if it is known and linked.
    pub(super) fn leader(&self, raw: &RawRaft, cx: &GroupContext) -> Option<NodeId> {
        self.node_of(ReplicaId(raw.raft.leader_id)).filter(|node| *node == cx.me || cx.linked.contains(node))
    }

    pub(super) fn node_of(&self, id: ReplicaId) -> Option<NodeId> {
        self.roster.replicas.get(&id).or_else(|| self.node_hints.get(&id)).copied()
    }

    pub(super) fn nodes_of(&self, ids: &[u64]) -> Vec<NodeId> {
        ids.iter().filter_map(|id| self.node_of(ReplicaId(*id))).collect()
    }

    /// Whether the link to the node of another replica is up; false for this one.
    pub(super) fn is_linked(&self, id: ReplicaId, cx: &GroupContext) -> bool {
        self.node_of(id).is_some_and(|node| cx.linked.contains(&node))
    }

    pub(super) fn relink(&mut self, cx: &GroupContext) {
        let is_linked =
            |id| self.node_of(ReplicaId(id)).is_some_and(|node| node == cx.me || cx.linked.contains(&node));
        self.quorum_linked = self.are_known() && self.voting.has_quorum(is_linked);
    }

    pub(super) fn send(&self, node: NodeId, to: ReplicaId, body: Body, cx: &mut GroupContext) {
        cx.send(node, GroupMessage::new(self.partition, self.id, to, body));
    }

    pub(crate) fn has_removed(&self, id: ReplicaId) -> bool {
        self.are_known() && self.roster.has_removed(id)
    }

    pub(crate) fn quorum(&self) -> Quorum {
        let voting = &self.voting;
        Quorum::new(
            self.nodes_of(&voting.voters),
            self.nodes_of(&voting.outgoing),
            self.nodes_of(&voting.learners),
        )
    }

    pub(crate) fn voters(&self) -> Vec<ReplicaId> {
        self.voting.voters.iter().chain(&self.voting.outgoing).map(|id| ReplicaId(*id)).collect()
    }

    /// The order of the campaigns: by id among the linked voters; after all of them if the disk is full.
    pub(super) fn rank(&self, cx: &GroupContext) -> u32 {
        let before = self.voting.voters.iter().map(|id| ReplicaId(*id));
        let before = before.filter(|id| *id < self.id && self.is_linked(*id, cx));
        let last = if cx.is_disk_full() { self.voting.voters.len() } else { 0 };
        u32::try_from(before.count() + last).unwrap_or(u32::MAX)
    }

    /// The latest date that the clocks of a majority have reached, and the earliest date that those of a majority have
    /// not passed.
    pub(super) fn agreed_dates(&self, cx: &GroupContext) -> Option<(u64, u64)> {
        let date_of = |id: u64| Some(cx.wall_clocks.get(&self.node_of(ReplicaId(id))?)?.shows(cx.now));
        let voters = self.voting.voters.iter().chain(&self.voting.outgoing);
        let dates: Vec<(u64, u64)> = voters.filter_map(|id| Some((*id, date_of(*id)?))).collect();
        let shows = |id: u64| dates.iter().find(|(voter, _)| *voter == id).map(|(_, date)| *date);
        let all = || dates.iter().map(|(_, date)| *date);
        let reached =
            all().filter(|date| self.voting.has_quorum(|id| shows(id).is_some_and(|it| it >= *date)));
        let unpassed =
            all().filter(|date| self.voting.has_quorum(|id| shows(id).is_some_and(|it| it <= *date)));
        reached.max().zip(unpassed.min())
    }

    pub(super) fn learner_steps(&self, nodes: &[NodeId]) -> Result<Vec<ConfigStep>, ChangeError> {
        let unique: BTreeSet<_> = nodes.iter().collect();
        if nodes.is_empty()
            || unique.len() != nodes.len()
            || self.roster.replicas.len() + nodes.len() > MAX_REPLICAS
        {
            return Err(ChangeError::Size);
        }
        let mut next = self.roster.last_replica;
        nodes
            .iter()
            .map(|node| {
                if self.roster.replica_on(*node).is_some() {
                    return Err(ChangeError::AlreadyThere(*node));
                }
                next += 1;
                if planted(Mutation::ReplicaIdReused) {
                    next = (1..=next)
                        .find(|id| !self.roster.replicas.contains_key(&ReplicaId(*id)))
                        .unwrap_or(next);
                }
                Ok(ConfigStep::AddLearner(ReplicaId(next), *node))
            })
            .collect()
    }

    pub(super) fn replace_steps(
        &self,
        promote: &[NodeId],
        remove: &[NodeId],
        is_live: impl Fn(ReplicaId) -> bool,
        is_caught_up: impl Fn(ReplicaId) -> bool,
    ) -> Result<Vec<ConfigStep>, ChangeError> {
        let unique: BTreeSet<_> = promote.iter().chain(remove).collect();
        if unique.is_empty() || unique.len() != promote.len() + remove.len() {
            return Err(ChangeError::Size);
        }
        let mut steps = Vec::new();
        let mut voters: BTreeSet<u64> = self.voting.voters.iter().copied().collect();
        for node in promote {
            let id = self
                .roster
                .replica_on(*node)
                .filter(|id| self.voting.learners.contains(&id.0))
                .ok_or(ChangeError::NoSuchReplica(*node))?;
            if !is_caught_up(id) {
                return Err(ChangeError::NotCaughtUp(*node));
            }
            voters.insert(id.0);
            steps.push(ConfigStep::Promote(id));
        }
        for node in remove {
            let id = self.roster.replica_on(*node).ok_or(ChangeError::NoSuchReplica(*node))?;
            if id == self.id {
                return Err(ChangeError::RemovesLeader);
            }
            steps.push(if voters.remove(&id.0) { ConfigStep::Demote(id) } else { ConfigStep::Remove(id) });
        }
        // The new configuration must have a live quorum, or the joint configuration would never end. A link is not
        // enough: a damaged replica does not respond.
        let after = VoterConfig { voters: voters.into_iter().collect(), ..VoterConfig::default() };
        if !after.has_quorum(|id| id == self.id.0 || is_live(ReplicaId(id))) {
            return Err(ChangeError::NoQuorum);
        }
        Ok(steps)
    }

    /// Reports applied entries to the checks of a simulator.
    #[cfg(any(test, feature = "testing"))]
    pub(super) fn report_to_simulator(&self, entry: &raft::eraftpb::Entry, cx: &mut GroupContext) {
        if !cx.observed.on {
            return;
        }
        let is_config = entry.get_entry_type() != raft::eraftpb::EntryType::EntryNormal;
        let mut what = if is_config { entry.context.to_vec() } else { entry.data.to_vec() };
        what.extend_from_slice(&entry.term.to_be_bytes());
        cx.observed.applied.push((self.partition, entry.index, what));
        if is_config && self.roster.config == entry.index {
            let voters = self.voting.voters.clone();
            let outgoing = self.voting.outgoing.clone();
            let partition = self.partition;
            let term = entry.term;
            let index = entry.index;
            let config = crate::AppliedConfig { partition, term, index, voters, outgoing };
            cx.observed.configs.push(config);
        }
    }
}
