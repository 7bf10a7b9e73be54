//! Stops a node in an orderly way. The node keeps its replicas, and will return with them.
//!
//! The node hands over its leaderships first. **If it is one of two voters, it also gives up its vote**, because two
//! voters need each other for a quorum, so the other voter could not serve without it. The leader demotes it to a
//! learner, and promotes it again when it is back. A crash gets no such help, because the survivor can't tell it from a
//! network partition.
//!
//! With slow disks this takes many seconds. So after a client's request, the node tells its application to shut down
//! only when the handover is complete. A signal leaves less time, because a supervisor may kill the process soon.
//!
//! Three voters stay three. If they shrank with each stop, only the node that stopped last could start the swarm again.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::swarm::membership::metadata::KnownMetadata;
use crate::swarm::membership::peers::Peers;
use crate::swarm::placement::STEP_INTERVAL;
use crate::swarm::{JoinedMember, KnownHosts, KnownMembers};
use crate::{NodeEvent, Output};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::member::MemberState;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_replication::{GroupStatus, ReplicaProgress, Role};
use roundtable_wire::Message;

/// How long a stopping node waits to hand over its leaderships. The other nodes take over the remaining ones as after a
/// crash. The node waits longer to give up a vote, because the other voter can't take a vote away by itself.
const LEADERSHIP_LIMIT: Duration = Duration::from_secs(2);

/// The state of orderly stops, in which a node hands over its leaderships before it exits. It covers this node's own
/// stop, and the stop of the other voter in a Raft group that has only two.
#[derive(Debug)]
pub(crate) struct Stops {
    me: NodeId,
    swarm: SwarmId,
    /// Since when this node has been preparing to stop. From then on, it hands over its leaderships, and moves no
    /// replicas.
    since: Option<Timestamp>,
    /// Whether this stopping node has waited long enough for other nodes to take over its leaderships.
    // Invariant: this is true only while the node is about to stop.
    is_overdue: bool,
    /// The members that have told this node, while it prepares to stop, that the Raft groups they share with it will
    /// continue without its vote.
    // Invariant: all of them are linked.
    released_by: BTreeSet<NodeId>,
    /// The other voter of this node's two-voter Raft groups, if it has stopped and so left this node as their only
    /// voter.
    // Invariant: it is not linked.
    partner: Option<NodeId>,
}

impl Stops {
    pub(crate) fn new(me: NodeId, swarm: SwarmId) -> Self {
        Self { me, swarm, since: None, is_overdue: false, released_by: BTreeSet::new(), partner: None }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.since.is_some()
    }

    pub(crate) fn partner(&self) -> Option<NodeId> {
        self.partner
    }

    pub(crate) fn check_invariants(&self, peers: &Peers) -> Checked {
        ensure!(self.released_by.iter().all(|node| peers.is_linked(*node)));
        ensure!(self.partner.is_none_or(|partner| !peers.is_linked(partner)));
        ensure!(self.is_stopping() || !self.is_overdue);
        Ok(())
    }

    /// Begins this node's stop, or continues it.
    fn pursue(&mut self, peers: &Peers, outputs: &mut VecDeque<Output>, now: Timestamp) {
        if !self.is_stopping() {
            peers.linked().for_each(|node| self.tell_stopping(node, outputs));
        }
        self.is_overdue = now.since(*self.since.get_or_insert(now)) >= LEADERSHIP_LIMIT;
    }

    fn tell_stopping(&self, to: NodeId, outputs: &mut VecDeque<Output>) {
        let message = Message::Stopping { swarm: self.swarm };
        outputs.push_back(Output::Send { to, message });
    }

    /// Notes that a linked member continues without this node's vote.
    pub(crate) fn note_release(&mut self, node: NodeId, peers: &Peers) {
        if peers.is_linked(node) {
            self.released_by.insert(node);
        }
    }

    /// The other voter, if this node is one of exactly two.
    fn other_of_two(&self, group: &GroupStatus) -> Option<NodeId> {
        let [one, other] = group.voters[..] else { return None };
        [(one, other), (other, one)].into_iter().find_map(|(me, other)| (me == self.me).then_some(other))
    }

    /// Handles a new link. Returns whether it is with the stopped member that left this node as the only voter.
    pub(crate) fn link_up(&mut self, node: NodeId, outputs: &mut VecDeque<Output>) -> bool {
        if self.is_stopping() {
            self.tell_stopping(node, outputs);
        }
        self.partner.take_if(|partner| *partner == node).is_some()
    }

    pub(crate) fn link_down(&mut self, node: NodeId) {
        self.released_by.remove(&node);
    }

    /// Whether this node has no leadership and no vote that another node could take over.
    fn has_handed_over(
        &self,
        groups: impl Iterator<Item = GroupStatus>,
        may_go_on: impl Fn(NodeId) -> bool,
        peers: &Peers,
    ) -> bool {
        let could_lead = |replica: &ReplicaProgress| {
            !self.is_overdue && replica.voter && replica.live && !peers.is_stopping(replica.node)
        };
        let goes_on = |node: NodeId| peers.is_linked(node) && !peers.is_stopping(node) && may_go_on(node);
        let is_held_up = |group: GroupStatus| match group.voters[..] {
            _ if group.role == Role::Leader && group.progress.iter().any(could_lead) => true,
            // The only voter may be promoting this node just now.
            [other] => goes_on(other) && !self.released_by.contains(&other),
            _ => self.other_of_two(&group).is_some_and(goes_on),
        };
        !groups.filter(|group| !group.damaged).any(is_held_up)
    }

    /// The learners that the only voter of a group keeps even if they are not on the ring: they have the second copy,
    /// and will return with it.
    pub(crate) fn awaited_learners(
        &self,
        group: &GroupStatus,
        members: &KnownMembers,
        hosts: &KnownHosts,
        metadata: &KnownMetadata,
    ) -> Vec<NodeId> {
        let may_return = |replica: &&ReplicaProgress| {
            let has_gone = members.all().any(|member| {
                member.node == replica.node
                    && (member.state == MemberState::Left || member.draining || member.weight == 0)
            });
            hosts.is_durable(replica.node, metadata)
                && !replica.lost
                && !has_gone
                && !members.is_given_up(replica.node)
        };
        let is_alone = group.voters == [self.me] && metadata.own().level.has_sole_voters();
        group.progress.iter().filter(|_| is_alone).filter(may_return).map(|replica| replica.node).collect()
    }

    /// Tells each stopping member that it may stop once no group needs its vote, and reports when this node is left as
    /// the only voter. Returns whether the stopped `partner` has changed.
    fn follow(
        &mut self,
        groups: &[GroupStatus],
        partner: Option<NodeId>,
        peers: &Peers,
        outputs: &mut VecDeque<Output>,
    ) -> bool {
        for node in &peers.stopping() {
            // A joint configuration needs its outgoing voters until it has ended.
            let is_outgoing =
                |group: &GroupStatus| group.outgoing.contains(node) && !planted(Mutation::OutgoingVoterStops);
            let mut shared = groups
                .iter()
                .filter(|it| it.voters.contains(node) || it.learners.contains(node) || is_outgoing(it));
            let is_settled = |group: &GroupStatus| !group.changing && !group.voters.contains(node);
            if shared.clone().next().is_some() && shared.all(is_settled) {
                outputs.push_back(Output::Send { to: *node, message: Message::GoesOn { swarm: self.swarm } });
            }
        }
        let is_news = std::mem::replace(&mut self.partner, partner) != partner;
        if is_news {
            outputs.extend(partner.map(|node| Output::Event(NodeEvent::OnOneDisk { until: node })));
        }
        is_news
    }
}

impl JoinedMember {
    /// Hands over leaderships, because this node is about to stop.
    pub(crate) fn hand_over(&mut self, now: Timestamp) {
        self.stops.pursue(&self.peers, &mut self.outputs, now);
        self.driver.hand_over(&self.peers.stopping(), now);
        self.placement.reconcile_soon(now + STEP_INTERVAL);
    }

    /// Saves which log entries this node knows to be committed, as its last write before it stops.
    pub(crate) fn save_commits(&mut self, now: Timestamp) {
        self.driver.save_commits();
        self.drain_driver(now);
    }

    /// The voter that the leader of this group should demote, because it is about to stop.
    pub(crate) fn stepping_down(&self, group: &GroupStatus) -> Option<NodeId> {
        self.stops
            .other_of_two(group)
            .filter(|node| self.peers.is_stopping(*node) && self.may_go_on(self.me, *node))
    }

    /// Whether `staying` may be the only voter while `stopping` is away. Writes that were on a disk must stay on one.
    fn may_go_on(&self, staying: NodeId, stopping: NodeId) -> bool {
        self.level().has_sole_voters()
            && self.members.get(staying).is_some_and(|member| !member.draining)
            && (self.hosts.is_durable(staying, &self.metadata)
                || !self.hosts.is_durable(stopping, &self.metadata))
    }

    /// See [`Stops::has_handed_over`].
    pub(crate) fn has_handed_over(&self) -> bool {
        self.stops.has_handed_over(self.groups(), |node| self.may_go_on(node, self.me), &self.peers)
    }

    pub(crate) fn follow_stops(&mut self) {
        let groups: Vec<GroupStatus> = self.groups().filter(|group| group.voters.len() <= 2).collect();
        let mut awaited = groups
            .iter()
            .flat_map(|group| self.stops.awaited_learners(group, &self.members, &self.hosts, &self.metadata));
        let partner = awaited.find(|node| !self.peers.is_linked(*node));
        if self.stops.follow(&groups, partner, &self.peers, &mut self.outputs) {
            self.placement.mark_stale();
        }
    }
}
