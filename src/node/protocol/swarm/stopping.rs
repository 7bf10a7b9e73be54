//! An orderly stop: the node keeps its replicas, and will return with them.
//!
//! It hands over its leaderships first. **Of two voters, it also gives up its vote**: two need each other, so the other one
//! would stop with it. The leader demotes it to a learner, and promotes it again when it is back. A crash gets no such
//! help, because the survivor can't tell it from a cut.
//!
//! Three voters stay three. If they shrank with each stop, only the node that stopped last could start the swarm again.

use std::collections::BTreeSet;
use std::time::Duration;

use super::JoinedSwarm;
use super::peers::Peers;
use super::placement::STEP_INTERVAL;
use crate::protocol::{NodeEvent, Output};
use roundtable_core::gossip::MemberState;
use roundtable_core::id::NodeId;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::replication::{GroupStatus, ReplicaProgress, Role};
use roundtable_core::time::Timestamp;
use roundtable_core::wire::Message;

/// How long a stopping node waits to hand over its leaderships. The others take the rest as after a crash. It waits longer
/// to give up a vote, since the other voter can't take that.
const LEADERSHIP_LIMIT: Duration = Duration::from_secs(2);

/// This node's stop, and that of the other one of two voters.
#[derive(Debug, Default)]
pub(super) struct Stops {
    /// Since when this node is about to stop: it hands over its leaderships, and takes no part in placement.
    pub(super) since: Option<Timestamp>,
    /// Whether it has waited long enough for others to take over its leaderships.
    is_overdue: bool,
    /// Members that have said that they go on without this node's vote.
    // Invariant: all of them are linked.
    released_by: BTreeSet<NodeId>,
    /// The member that stopped and left this node as the only voter.
    // Invariant: it is not linked.
    pub(super) partner: Option<NodeId>,
}

impl Stops {
    pub(super) fn check_invariants(&self, peers: &Peers) -> Checked {
        ensure!(self.released_by.iter().all(|node| peers.is_linked(*node)));
        ensure!(self.partner.is_none_or(|partner| !peers.is_linked(partner)));
        Ok(())
    }
}

impl JoinedSwarm {
    /// Hands over leaderships, because this node is about to stop.
    pub(crate) fn hand_over(&mut self, now: Timestamp) {
        if self.stops.since.is_none() {
            for node in self.peers.linked().collect::<Vec<_>>() {
                self.tell_stopping(node);
            }
        }
        self.stops.is_overdue = now.since(*self.stops.since.get_or_insert(now)) >= LEADERSHIP_LIMIT;
        self.driver.hand_over(&self.peers.stopping(), now);
        self.reconcile_soon(now + STEP_INTERVAL);
    }

    /// Whether this node has no leadership and no vote that another node could take over.
    pub(crate) fn has_handed_over(&self) -> bool {
        let could_lead = |replica: &ReplicaProgress| {
            !self.stops.is_overdue && replica.voter && replica.live && !self.peers.is_stopping(replica.node)
        };
        let goes_on = |node: NodeId| {
            self.peers.is_linked(node) && !self.peers.is_stopping(node) && self.may_go_on(node, self.me)
        };
        let is_held_up = |group: GroupStatus| match group.voters[..] {
            _ if group.role == Role::Leader && group.progress.iter().any(could_lead) => true,
            // The only voter may be promoting this node just now.
            [other] => goes_on(other) && !self.stops.released_by.contains(&other),
            _ => self.other_of_two(&group).is_some_and(goes_on),
        };
        !self.groups().filter(|group| !group.damaged).any(is_held_up)
    }

    fn tell_stopping(&mut self, to: NodeId) {
        let message = Message::Stopping { swarm: self.id };
        self.outputs.push_back(Output::Send { to, message });
    }

    /// A linked member goes on without this node's vote.
    pub(crate) fn released_by(&mut self, node: NodeId) {
        if self.peers.is_linked(node) {
            self.stops.released_by.insert(node);
        }
    }

    pub(super) fn stops_link_up(&mut self, node: NodeId) {
        if self.stops.since.is_some() {
            self.tell_stopping(node);
        }
        self.placement.is_stale |= self.stops.partner.take_if(|partner| *partner == node).is_some();
    }

    pub(super) fn stops_link_down(&mut self, node: NodeId, now: Timestamp) {
        self.stops.released_by.remove(&node);
        if self.peers.is_stopping(node) {
            self.reconcile_soon(now);
        }
    }

    /// The voter that the leader of this group should demote, because it is about to stop.
    pub(super) fn stepping_down(&self, group: &GroupStatus) -> Option<NodeId> {
        self.other_of_two(group)
            .filter(|node| self.peers.is_stopping(*node) && self.may_go_on(self.me, *node))
    }

    /// The other voter, if this node is one of exactly two.
    fn other_of_two(&self, group: &GroupStatus) -> Option<NodeId> {
        let [one, other] = group.voters[..] else { return None };
        [(one, other), (other, one)].into_iter().find_map(|(me, other)| (me == self.me).then_some(other))
    }

    /// Whether `staying` may be the only voter while `stopping` is away. Writes that were on a disk must stay on one.
    fn may_go_on(&self, staying: NodeId, stopping: NodeId) -> bool {
        self.level() >= Level::THREE
            && self.members.get(staying).is_some_and(|member| !member.draining)
            && (self.hosts.is_durable(staying, &self.facts) || !self.hosts.is_durable(stopping, &self.facts))
    }

    /// The learners that the only voter of a group keeps even if they are not on the ring: they have the second copy,
    /// and will return with it.
    pub(super) fn awaited_learners(&self, group: &GroupStatus) -> Vec<NodeId> {
        let may_return = |replica: &&ReplicaProgress| {
            let has_gone = self.members.all().any(|member| {
                member.node == replica.node
                    && (member.state == MemberState::Left || member.draining || member.weight == 0)
            });
            self.hosts.is_durable(replica.node, &self.facts)
                && !replica.lost
                && !has_gone
                && !self.members.is_given_up(replica.node)
        };
        let is_alone = group.voters == [self.me] && self.level() >= Level::THREE;
        group.progress.iter().filter(|_| is_alone).filter(may_return).map(|replica| replica.node).collect()
    }

    /// Lets a member stop once no group needs its vote, and reports it when this node is left as the only voter.
    pub(super) fn follow_stops(&mut self) {
        let groups: Vec<GroupStatus> = self.groups().filter(|group| group.voters.len() <= 2).collect();
        for node in &self.peers.stopping() {
            // A joint configuration needs its outgoing voters until it has ended.
            let is_outgoing =
                |group: &GroupStatus| group.outgoing.contains(node) && !planted(Mutation::OutgoingVoterStops);
            let mut shared = groups
                .iter()
                .filter(|it| it.voters.contains(node) || it.learners.contains(node) || is_outgoing(it));
            let is_settled = |group: &GroupStatus| !group.changing && !group.voters.contains(node);
            if shared.clone().next().is_some() && shared.all(is_settled) {
                self.outputs
                    .push_back(Output::Send { to: *node, message: Message::GoesOn { swarm: self.id } });
            }
        }
        let mut awaited = groups.iter().flat_map(|group| self.awaited_learners(group));
        let partner = awaited.find(|node| !self.peers.is_linked(*node));
        if std::mem::replace(&mut self.stops.partner, partner) != partner {
            self.placement.is_stale = true;
            self.outputs.extend(partner.map(|node| Output::Event(NodeEvent::OnOneDisk { until: node })));
        }
    }
}
