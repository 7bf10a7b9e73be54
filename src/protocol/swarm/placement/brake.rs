//! Delays moves of replicas while missing members are likely to return.
//!
//! The ring follows from gossip alone, so it drops a member `--replace-after` after its death. But when a switch has
//! rebooted, each member has missed the others, and they return one by one with all their data. So while the ring lacks
//! a missing member, a node copies no replica and no block to the members that it knew before. The *brake* is then on.
//! This applies:
//!
//! - while it [is cut off](roundtable_wire::SwarmView::is_cut_off), and for a while afterwards;
//! - for `--replace-after` from its restart, if gossip has not mentioned that member, as after a power cut.
//!
//! Waiting can't help a group that has too few voters, or has a voter that is leaving, has lost its data, or was
//! expelled or removed. The moves of that group continue. So do the copies to a member that joins.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::reconcile::PlacementStep;
use crate::swarm::JoinedMember;
use roundtable_core::id::NodeId;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_replication::GroupStatus;

/// The least time for which moves of replicas wait after a disturbance, such as the moment in which a restarted node is
/// alone.
const MIN_WAIT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct MoveBrake {
    /// The longest time for which this node delays moves of replicas while it waits for missing members. It is the
    /// value of the option `--replace-after`.
    limit: Duration,
    cut_off_since: Option<Timestamp>,
    /// Until when this node keeps delaying moves of replicas after it was last cut off from its swarm, so that the
    /// missing members have time to return.
    outage_wait_ends: Timestamp,
    /// Until when this node waits for the members that it knew before its restart.
    restart_wait_ends: Timestamp,
    /// The nodes that were members when this node began to delay moves of replicas, in order to wait for missing
    /// members. During the delay, only members that are not in this set get new replicas. `None`: moves are not
    /// delayed.
    earlier: Option<Arc<BTreeSet<NodeId>>>,
}

impl MoveBrake {
    pub(crate) fn new(limit: Duration) -> Self {
        Self {
            limit,
            cut_off_since: None,
            outage_wait_ends: Timestamp::ZERO,
            restart_wait_ends: Timestamp::ZERO,
            earlier: None,
        }
    }

    pub(crate) fn note_restart(&mut self, now: Timestamp) {
        if !planted(Mutation::RestartCountsOutage) {
            self.restart_wait_ends = now + self.limit;
        }
    }

    /// Whether a member has joined since moves of replicas began to be delayed.
    pub(crate) fn is_newcomer(&self, node: NodeId) -> bool {
        self.earlier.as_ref().is_some_and(|earlier| !earlier.contains(&node))
    }

    /// Ends all delays, because an operator has given up on the missing members.
    pub(crate) fn release(&mut self) {
        *self = Self::new(self.limit);
    }

    /// How long to wait after a disturbance of this length. The longer an outage was, the more rarely nodes redial.
    pub(crate) fn wait_after(&self, length: Duration) -> Duration {
        (4 * length).max(MIN_WAIT).min(self.limit)
    }

    /// Updates the state of the outage. Returns whether the node is cut off, or still waits after having been cut off.
    fn follow_outage(&mut self, is_cut_off: bool, now: Timestamp) -> bool {
        if is_cut_off {
            self.cut_off_since.get_or_insert(now);
        } else if let Some(since) = self.cut_off_since.take() {
            self.outage_wait_ends = self.outage_wait_ends.max(now + self.wait_after(now.since(since)));
        }
        is_cut_off || now < self.outage_wait_ends
    }
}

impl JoinedMember {
    /// Whether the replacement of missing members waits.
    pub(crate) fn delays_moves(&self) -> bool {
        self.brake.earlier.is_some()
    }

    /// The members that get no new replicas while moves are delayed. `None`: moves are not delayed.
    pub fn braked_members(&self) -> Option<&Arc<BTreeSet<NodeId>>> {
        self.brake.earlier.as_ref()
    }

    /// Decides whether moves of replicas are delayed. Call it after each change of the ring, and before groups move.
    pub(crate) fn update_brake(&mut self, now: Timestamp) {
        // Members that have stopped in order count too: they are the likeliest to return.
        let is_cut_off = self.members.missing().next().is_some() && self.view(now).is_cut_off(|_| false);
        let in_outage =
            self.brake.follow_outage(is_cut_off, now) && !planted(Mutation::OutageCountsAsAbsence);
        let may_return = |node: NodeId| {
            let has_successor = |it| self.successors.is_superseded(it, &self.members, &self.hosts);
            !self.members.is_given_up(node) && !self.members.get(node).is_some_and(has_successor)
        };
        let ring_lacks_one = self.members.missing().any(|node| !self.placement.has(node) && may_return(node));
        if in_outage && ring_lacks_one || self.awaited_since_restart(now).next().is_some() {
            self.brake.earlier.get_or_insert_with(|| Arc::new(self.members.staying().collect()));
        } else {
            self.brake.earlier = None;
        }
    }

    /// The members that this node knew before its restart, has not heard of since, and still waits for.
    pub(crate) fn awaited_since_restart(&self, now: Timestamp) -> impl Iterator<Item = NodeId> {
        let unheard = self.members.unknown().map(|member| member.node);
        unheard.filter(move |node| now < self.brake.restart_wait_ends && !self.members.is_given_up(*node))
    }

    /// Whether a group's replicas must move at once, because waiting for missing members can't help it.
    pub(crate) fn is_urgent(&self, group: &GroupStatus) -> bool {
        let wanted = self.members.policy().replicas().get().min(self.placement.members().len());
        group.voters.len() < wanted
            || group.progress.iter().any(|replica| replica.lost)
            || group
                .voters
                .iter()
                .any(|node| self.members.is_leaving(*node) || self.members.is_given_up(*node))
    }

    /// Whether a step must wait, because moves are delayed while missing members may return.
    pub(crate) fn is_braked(&self, step: &PlacementStep, group: &GroupStatus, now: Timestamp) -> bool {
        // A voter that leaves becomes a learner first.
        let mut replicas = group.voters.iter().chain(&group.learners);
        if !self.delays_moves() || replicas.any(|node| self.members.is_leaving(*node)) {
            return false;
        }
        let is_urgent = self.is_urgent(group);
        match step {
            PlacementStep::AddLearners(nodes) => {
                !is_urgent && !nodes.iter().all(|node| self.brake.is_newcomer(*node))
            }
            PlacementStep::Replace { promote, remove } if promote.is_empty() => {
                let loses_away = remove.iter().any(|node| self.members.is_away(*node, &self.peers));
                loses_away && !is_urgent || self.awaited_since_restart(now).any(|node| remove.contains(&node))
            }
            // These copy nothing, and give up no copy without another.
            PlacementStep::Replace { .. } | PlacementStep::Transfer(_) => false,
        }
    }
}
