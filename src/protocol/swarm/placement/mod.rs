//! Places partitions on members: each change of the members produces a new ring, and the Raft groups that this node
//! leads move towards it.
//!
//! The ring follows from what gossip says, including how long each dead member has been dead, so all members compute
//! the same ring. What only this node has seen may delay a move, but doesn't change the ring.

pub(crate) mod brake;
pub(crate) mod domains;
pub(crate) mod growth;
pub(crate) mod layout;
pub(crate) mod policy;
pub(crate) mod reconcile;
pub(crate) mod room;
pub(crate) mod weight;

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::membership::past::PastMembers;
use super::membership::peers::Peers;
use super::placement::layout::PartitionLayout;
use super::placement::reconcile::{GroupView, PlacementStep, next_step};
use super::placement::room::{is_displaced, without_room};
use super::{JoinedMember, KnownMembers};
use crate::{NodeEvent, Output, ProtocolConfig};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::level::Level;
use roundtable_core::member::MemberState;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_gossip::{Change, Member};
use roundtable_replication::{GroupStatus, MultiRaft, Role};
use roundtable_ring::{Hosts, PartitionCount, ReplicaCount, Ring};
use roundtable_wire::{Message, NodeName, PeerView, StartPhase};

/// How long the Raft groups wait for another change of the ring before their replicas move.
const SETTLE: Duration = Duration::from_millis(200);
/// Interval between steps while a group differs from the ring.
pub(super) const STEP_INTERVAL: Duration = Duration::from_millis(50);
/// Interval between checks of the groups while all match the ring.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// If the ring has not changed for this long, it has all the members that gossip will report.
const STEADY_AFTER: Duration = Duration::from_secs(5);
/// Least time between attempts to transfer the leadership of one group.
const TRANSFER_INTERVAL: Duration = Duration::from_millis(500);
/// The most Raft groups that one leader fills new replicas for at the same time.
const MAX_MOVES: usize = 16;
/// In a large swarm, each member adds this to the least time between two rebuilds of the ring, because the work of a
/// rebuild grows with the number of members.
const RING_PAUSE: Duration = Duration::from_millis(2);

/// A member that this node saves on its disk, in order to dial it after a restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RememberedMember {
    /// The member's node id.
    pub node: NodeId,
    /// The member's share of the data, relative to the other members.
    pub weight: u32,
    /// The multiaddresses that the member last announced.
    pub addresses: Vec<String>,
}

/// What a node saves about the members in addition to their addresses and hosts: their names, the replaced members, and
/// whether the node itself is still joining.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberNotes {
    pub(super) names: Vec<(NodeId, NodeName)>,
    /// Whether this node is still joining its swarm: it has never been ready to serve there.
    pub is_joining: bool,
    /// The members whose replicas were replaced while they were away. They are saved in a separate file from the rest
    /// of this struct, because released versions of Roundtable must still be able to read that other file.
    #[serde(skip)]
    pub past: PastMembers,
}

/// An attempt to hand the leadership of a group to another voter.
#[derive(Debug, Clone, Copy)]
struct LeadTransfer {
    to: NodeId,
    term: u64,
    at: Timestamp,
}

/// The current ring, the inputs from which it was built, and when to rebuild it or to compare the Raft groups with it.
#[derive(Debug)]
pub(super) struct ReplicaPlacement {
    ring: Ring,
    // Invariant: the ring has exactly these members, and none has the weight 0.
    members: Vec<(NodeId, u32)>,
    hosts: Hosts,
    replicas: ReplicaCount,
    level: Level,
    /// Whether members or hosts may have changed since the ring was built.
    is_stale: bool,
    /// In a large swarm, the earliest time at which this node rebuilds the ring after the members have changed. This
    /// limits how often it does that work.
    next_build: Timestamp,
    /// When this node next compares the replicas of its Raft groups with the ring.
    reconcile_at: Timestamp,
    /// When the ring last changed.
    built_at: Timestamp,
    /// When the next dead member loses its position on the ring.
    next_expiry: Timestamp,
    /// For each partition, this node's last attempt to transfer its leadership to another voter. An entry is dropped
    /// when the link with that voter breaks.
    transferred: VecMap<PartitionId, LeadTransfer>,
    /// Whether this node has already warned that it stores data on disk while at least half of the members with data
    /// are in memory. Its partitions then need members in memory for a quorum.
    depends_on_memory: bool,
}

impl ReplicaPlacement {
    /// The placement before this node knows another member.
    pub(super) fn alone(
        me: NodeId,
        partitions: PartitionCount,
        config: &ProtocolConfig,
        now: Timestamp,
    ) -> Self {
        let members = Vec::from_iter((config.weight > 0).then_some((me, config.weight)));
        Self {
            ring: Ring::new(members.clone(), partitions, ReplicaCount::default().get()),
            members,
            hosts: Hosts::new(),
            replicas: ReplicaCount::default(),
            level: Level::ONE,
            is_stale: false,
            next_build: now,
            reconcile_at: now,
            built_at: now,
            next_expiry: Timestamp::NEVER,
            transferred: VecMap::new(),
            depends_on_memory: false,
        }
    }

    pub(super) fn check_invariants(&self) -> Checked {
        let holders = self.members.iter().filter(|(_, weight)| *weight > 0).map(|(node, _)| node);
        ensure!(holders.eq(self.ring.members()));
        Ok(())
    }

    pub(super) fn ring(&self) -> &Ring {
        &self.ring
    }

    pub(super) fn members(&self) -> &[(NodeId, u32)] {
        &self.members
    }

    pub(super) fn has(&self, node: NodeId) -> bool {
        self.ring.members().binary_search(&node).is_ok()
    }

    pub(super) fn link_down(&mut self, node: NodeId) {
        self.transferred.retain(|_, transfer| transfer.to != node);
    }

    pub(super) fn hosts(&self) -> &Hosts {
        &self.hosts
    }

    /// Notes that members or hosts may have changed, so that the ring is rebuilt.
    pub(super) fn mark_stale(&mut self) {
        self.is_stale = true;
    }

    /// Delays the next move of replicas for a moment, in case the ring changes again.
    pub(super) fn settle(&mut self, now: Timestamp) {
        self.reconcile_at = now + SETTLE;
    }

    /// Whether the ring has other members too, and no more of them are to be expected.
    pub(super) fn is_steady(&self, now: Timestamp) -> bool {
        self.members.len() > 1 && now.since(self.built_at) >= STEADY_AFTER
    }

    pub(super) fn is_due(&self, now: Timestamp) -> bool {
        self.reconcile_at <= now
    }

    pub(super) fn next_due(&self, is_sparse: bool) -> Timestamp {
        if self.is_stale && is_sparse { self.reconcile_at.min(self.next_build) } else { self.reconcile_at }
    }

    pub(super) fn reconcile_soon(&mut self, at: Timestamp) {
        self.reconcile_at = self.reconcile_at.min(at);
    }

    /// The members that the ring has for a group, the owner first.
    pub(super) fn placed_for(&self, id: PartitionId, layout: &PartitionLayout) -> &[NodeId] {
        layout.on_ring(id).map_or(&[], |span| self.ring.replicas(span.number()))
    }

    fn transfer(&mut self, partition: PartitionId, transfer: LeadTransfer, driver: &mut MultiRaft) {
        let is_due =
            self.transferred.get(&partition).is_none_or(|last| transfer.at >= last.at + TRANSFER_INTERVAL);
        if is_due && driver.transfer(partition, transfer.to, transfer.at) {
            self.transferred.insert(partition, transfer);
        }
    }

    /// Reports it when the data on this node's disk has come to need members that keep theirs in memory.
    fn report_dependence(&mut self, has_data_on_disk: bool, outputs: &mut VecDeque<Output>) {
        let members = self.ring.members();
        let is_in_memory = |node: &&NodeId| self.hosts.get(*node).is_some_and(|host| !host.durable);
        let in_memory: Vec<NodeId> = members.iter().filter(is_in_memory).copied().collect();
        let depends = has_data_on_disk && 2 * in_memory.len() >= members.len().max(1);
        if !std::mem::replace(&mut self.depends_on_memory, depends) && depends {
            outputs.push_back(Output::Event(NodeEvent::DependsOnMemory { nodes: in_memory }));
        }
    }

    fn group_view(
        &self,
        group: &GroupStatus,
        kept: Vec<NodeId>,
        members: &KnownMembers,
        peers: &Peers,
    ) -> GroupView {
        let caught_up =
            |node: NodeId| group.progress.iter().any(|replica| replica.node == node && replica.caught_up);
        GroupView {
            voters: group.voters.clone(),
            learners: group.learners.iter().map(|node| (*node, caught_up(*node))).collect(),
            beside: group
                .learners
                .iter()
                .copied()
                .filter(|node| self.fail_together(members.me(), *node))
                .collect(),
            away: group.voters.iter().copied().filter(|node| members.is_away(*node, peers)).collect(),
            lost: group.progress.iter().filter(|replica| replica.lost).map(|replica| replica.node).collect(),
            leaving: group.voters.iter().copied().filter(|node| members.is_leaving(*node)).collect(),
            kept,
        }
    }
}

impl JoinedMember {
    pub(super) fn drain_membership(&mut self, now: Timestamp) {
        let mut changed = Vec::new();
        while let Some(output) = self.members.gossip_mut().poll_output() {
            match output {
                roundtable_gossip::Output::Send { to, bytes } => {
                    let message = Message::Gossip { swarm: self.id, bytes };
                    self.outputs.push_back(Output::Send { to, message });
                }
                roundtable_gossip::Output::Changed(change) => {
                    self.member_changed(&change);
                    changed.push(change.member.node);
                }
                roundtable_gossip::Output::Forgotten { node } => {
                    self.links.tell(node, &self.members, &mut self.outputs);
                    self.placement.is_stale |= self.placement.has(node);
                }
            }
        }
        self.follow_incarnation();
        if !changed.is_empty() {
            self.choose_links_again();
        }
        for node in changed {
            self.links.tell(node, &self.members, &mut self.outputs);
        }
        if self.placement.is_stale && (!self.is_sparse() || self.placement.next_build <= now) {
            self.placement.is_stale = false;
            self.place(now);
            self.placement.next_build =
                now + RING_PAUSE * u32::try_from(self.placement.members.len()).unwrap_or(u32::MAX);
            self.choose_links_again();
            if self.durable {
                let members = self.members.to_remember(&self.peers);
                let name = |it: &RememberedMember| Some((it.node, self.hosts.names().get(&it.node)?.clone()));
                let notes = MemberNotes {
                    names: members.iter().filter_map(name).collect(),
                    is_joining: self.start_phase == StartPhase::Joining,
                    past: self.members.past.clone(),
                };
                self.outputs.push_back(Output::Remember {
                    members,
                    notes,
                    hosts: self.members.of_holders(self.hosts.told(&self.metadata)),
                });
            }
        }
    }

    fn member_changed(&mut self, change: &Change) {
        let member = &change.member;
        self.successors.note(change, &self.members);
        self.members.note_presence(member);
        if change.before != Some(MemberState::Dead) {
            let is_gone = member.state == MemberState::Dead && !self.peers.is_linked(member.node);
            self.profiles.set_doubt(member.node, is_gone);
        }
        if change.before.is_none() {
            // This node may have heard of the member's host before the member.
            self.pass_host_on(member.node);
        }
        if member.node != self.me
            && let Some(event) = self.members.event(change)
        {
            if matches!(member.state, MemberState::Suspect | MemberState::Dead)
                && self.profiles.stops(member.node)
            {
                self.outputs.push_back(Output::Event(NodeEvent::MemberStopped { node: member.node }));
            }
            self.outputs.push_back(Output::Event(event));
        }
        self.placement.mark_stale();
    }

    /// Rebuilds the ring if time or links may have changed it. In a large swarm, links don't.
    pub(super) fn place_again(&mut self, now: Timestamp) {
        if !self.is_sparse() || self.placement.next_expiry <= now {
            self.place(now);
        } else {
            self.update_brake(now);
        }
        self.placement.reconcile_soon(self.placement.next_expiry);
    }

    /// When a dead member loses its position on the ring.
    fn expiry_of(&self, member: &Member) -> Timestamp {
        match self.members.get(self.me) {
            Some(me) if planted(Mutation::RestartRenewsDeath) => {
                member.since.max(me.since) + self.replace_after
            }
            _ => member.since + self.replace_after,
        }
    }

    /// The dead members with data that gossip knows.
    fn dead_holders(&self) -> impl Iterator<Item = &Member> {
        self.members.gossip().members().filter(|it| it.state == MemberState::Dead && it.weight > 0)
    }

    /// Rebuilds the ring if its members have changed.
    pub(super) fn place(&mut self, now: Timestamp) {
        let mut members: Vec<(NodeId, u32)> = self
            .members
            .gossip()
            .members()
            .filter(|member| {
                let counts = match member.state {
                    _ if self.successors.is_superseded(member, &self.members, &self.hosts) => false,
                    MemberState::Alive | MemberState::Suspect => true,
                    MemberState::Dead => now < self.expiry_of(member),
                    MemberState::Left => false,
                };
                counts
                    && !member.draining
                    && member.weight > 0
                    && !self.members.policy().has_removed(member.node)
            })
            .map(|member| (member.node, member.weight))
            .collect();
        members.sort_unstable();
        if members.len() == 2 {
            // Leave a stopped partner off the ring, or storing a dataset's block would need both nodes.
            members.retain(|(node, _)| self.stops.partner() != Some(*node));
        }
        let hosts = self.hosts.placing(&self.metadata, &self.links, &self.members, &self.peers);
        // A member tells its host within moments. A guess would move replicas twice.
        members.retain(|(node, _)| hosts.as_ref().is_none_or(|hosts| hosts.contains_key(node)));
        let mut hosts = hosts.unwrap_or_default();
        // A member's new incarnation must not change the ring.
        for host in hosts.values_mut() {
            host.start = 0;
        }
        let expiries = self.dead_holders().map(|member| self.expiry_of(member));
        self.placement.next_expiry = expiries.filter(|at| now < *at).min().unwrap_or(Timestamp::NEVER);
        self.placement.reconcile_soon(self.placement.next_expiry);
        let partitions = self.layout.division().count();
        let replicas = self.members.policy().replicas();
        if self.placement.members != members
            || self.placement.hosts != hosts
            || (self.placement.replicas, self.placement.level) != (replicas, self.level())
            || self.placement.ring().partitions() != partitions
        {
            self.placement.ring =
                Ring::shared(self.level(), members.clone(), hosts.clone(), partitions, replicas.get());
            self.placement.replicas = replicas;
            self.placement.level = self.level();
            self.placement.members = members;
            self.placement.hosts = hosts;
            self.placement.built_at = now;
            self.placement.settle(now);
            let weight = self.members.get(self.me).map_or(0, |member| member.weight);
            self.driver.set_light(self.placement.members.iter().any(|(_, other)| *other > weight));
        }
        self.update_brake(now);
        if !self.delays_moves() {
            self.placement.report_dependence(self.durable && self.members.takes_data(), &mut self.outputs);
        }
    }

    /// Takes one step for each group that this node leads and that differs from the ring.
    pub(super) fn reconcile(&mut self, now: Timestamp) {
        if self.stops.is_stopping() {
            self.hand_over(now);
            self.placement.reconcile_at = now + STEP_INTERVAL;
            return;
        }
        let mut moving = 0;
        let mut unsettled = false;
        for partition in self.leaders.partition_ids() {
            let Some(group) = self.driver.group(partition).filter(|group| group.role == Role::Leader) else {
                continue;
            };
            if group.changing {
                unsettled = true;
                continue;
            }
            unsettled |= self.metadata.raise_partition(partition, &group, &self.peers, &mut self.driver, now);
            let (step, is_filling) = self.next_step(partition, &group);
            let step = step.filter(|step| {
                !self.is_braked(step, &group, now) && !self.is_disputed(partition, &group, now)
            });
            moving += usize::from(is_filling);
            unsettled |= step.is_some() || is_filling;
            let base = group.config;
            match step {
                Some(PlacementStep::AddLearners(nodes)) if moving < MAX_MOVES => {
                    moving += 1;
                    self.change(partition, &roundtable_replication::Change::AddLearners(nodes), base, now);
                }
                Some(PlacementStep::Replace { promote, remove }) => {
                    if self.confirm_remaining(&group, &promote, &remove, now) {
                        self.change(
                            partition,
                            &roundtable_replication::Change::Replace { promote, remove },
                            base,
                            now,
                        );
                    }
                }
                Some(PlacementStep::Transfer(to)) => {
                    let transfer = LeadTransfer { to, term: group.term, at: now };
                    self.placement.transfer(partition, transfer, &mut self.driver);
                }
                Some(PlacementStep::AddLearners(_)) | None => {}
            }
        }
        self.follow_stops();
        self.placement.reconcile_at = now + if unsettled { STEP_INTERVAL } else { LOOK_INTERVAL };
        self.place_again(now);
    }

    /// Whether a member has handed a group back, probably because a dead member is still on its ring. Version 0.1.5 keeps
    /// one longer after a restart, and so does a node with a longer `--replace-after`. This node then yields for a while.
    fn is_disputed(&self, partition: PartitionId, group: &GroupStatus, now: Timestamp) -> bool {
        let Some(&LeadTransfer { to, term, at }) = self.placement.transferred.get(&partition) else {
            return false;
        };
        let came_back = group.term >= term + 2 && !self.peers.is_stopping(to);
        came_back
            && self.placement.built_at < at
            && now < at + self.brake.wait_after(at.since(self.placement.built_at))
            && self.dead_holders().any(|member| !self.placement.has(member.node))
            && !self.is_leaving()
            && !planted(Mutation::LeadersDispute)
    }

    /// Before a group shrinks, each linked voter that remains must have responded to a ping since the ring changed: a
    /// node that hangs keeps its link for seconds. Returns whether all have, and pings the others.
    fn confirm_remaining(
        &mut self,
        group: &GroupStatus,
        promote: &[NodeId],
        remove: &[NodeId],
        now: Timestamp,
    ) -> bool {
        let (removed, remaining): (Vec<NodeId>, Vec<NodeId>) =
            group.voters.iter().partition(|node| remove.contains(node));
        if removed.len() <= promote.len() || planted(Mutation::HungVoterTrusted) {
            return true;
        }
        let mut have_answered = true;
        for node in remaining {
            have_answered &= !self.peers.awaits_answer(node, self.placement.built_at, now);
        }
        have_answered
    }

    /// The next step of a group that this node leads, and whether the group has a learner that is catching up in order
    /// to vote.
    fn next_step(&self, partition: PartitionId, group: &GroupStatus) -> (Option<PlacementStep>, bool) {
        if let Some(node) = self.stepping_down(group) {
            return (Some(PlacementStep::Replace { promote: Vec::new(), remove: vec![node] }), false);
        }
        let progress = |node: NodeId| group.progress.iter().find(|replica| replica.node == node);
        let wanted = self.targets(partition, &group.voters);
        let mut kept = self.stops.awaited_learners(group, &self.members, &self.hosts, &self.metadata);
        if is_displaced(&wanted, group) {
            kept.extend(without_room(group).filter(|node| self.placement.ring().members().contains(node)));
        }
        let mut targets = self.placement.with_room(wanted, group, &self.members);
        // A newcomer gets its vote without the other new replicas, which the brake holds back.
        let only_newcomers =
            targets.iter().any(|node| self.brake.is_newcomer(*node) && !group.voters.contains(node))
                && !self.is_urgent(group);
        let is_held_back =
            |node| only_newcomers && !self.brake.is_newcomer(node) && !group.voters.contains(&node);
        let stays = |node| {
            self.peers.is_linked(node)
                && !is_held_back(node)
                && !self.peers.is_stopping(node)
                // A node with a full disk can store nothing, and must not lead.
                && progress(node).is_none_or(|replica| !replica.full && !replica.too_large)
                && self.metadata.has_level(node)
        };
        targets.retain(|node| progress(*node).is_none_or(|replica| !replica.lost));
        self.peers.put_leader_first(&mut targets, &group.voters, stays);
        let is_filling = group.learners.iter().any(|node| stays(*node));
        (
            next_step(
                self.me,
                &self.placement.group_view(group, kept, &self.members, &self.peers),
                &targets,
                stays,
            ),
            is_filling,
        )
    }

    /// What this node has observed about its peers, and why it leads any partitions that they own.
    pub(crate) fn peer_report(&self, now: Timestamp) -> Vec<PeerView> {
        let led = |(id, _)| {
            Some((*self.placement.placed_for(id, &self.layout).first()?, self.driver.group(id)?.voters))
        };
        let leads: Vec<_> = self.leaders.my_leads(&self.driver).filter_map(led).collect();
        let mut report = self.peers.report(&leads, now);
        for node in self.members.past.nodes() {
            if report.iter().all(|peer| peer.node != node) {
                report.push(PeerView::unlinked(node));
            }
        }
        report
    }

    fn change(
        &mut self,
        partition: PartitionId,
        change: &roundtable_replication::Change,
        base: u64,
        now: Timestamp,
    ) {
        if let Err(error) = self.driver.change(partition, base, change, now) {
            tracing::debug!(%partition, %error, "change of replicas refused for now");
        }
    }
}
