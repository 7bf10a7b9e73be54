//! Notices that a member without data has missed a new secret.
//!
//! A rotation doesn't list an absent member without data, so that member can never link again. It has nothing to lose, so
//! it reports [`NodeEvent::LockedOut`], and its supervisor can restart it with the new ticket. A member with data only
//! warns: it may hold the last copy.

use std::time::Duration;

use crate::{HeldData, NodeEvent, Output, Protocol, Stage};
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;

/// How long the refusals must last. Meanwhile, the node dials the other members, one of which may still admit it.
const REFUSED_FOR: Duration = Duration::from_secs(3);

/// Whether the swarm refuses this node's secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lockout {
    Admitted,
    /// The node has had no link to a member with data since this refusal.
    RefusedSince(Timestamp),
    LockedOut,
}

impl Lockout {
    /// Why the node refuses all requests for its swarm, if it does.
    pub(crate) fn refusal(self) -> Option<String> {
        let why = "the swarm's secret has changed while this node was away. Start it again with a new ticket";
        (self == Self::LockedOut).then(|| why.to_owned())
    }
}

impl Protocol {
    /// A peer has called this node's secret outdated. That counts only if the peer is a known member: a restored copy of
    /// the swarm may have changed the secret that both began with.
    pub(crate) fn note_outdated(&mut self, peer: NodeId, now: Timestamp) {
        let Stage::Serving(swarm) = &self.stage else { return };
        let members = swarm.members();
        // A node that still listens may have been cut off before it has heard of any member.
        let is_own_swarm = members.knows(peer) || members.is_listening();
        let is_without_data = members.is_listening() || !members.takes_data();
        let has_data = |node: NodeId| members.get(node).is_some_and(|member| member.weight > 0);
        let is_served = self.linked_members(swarm.id()).into_iter().any(has_data);
        if !is_own_swarm || !is_without_data || swarm.holds() != HeldData::Nothing || is_served {
            return;
        }
        match self.lockout {
            Lockout::Admitted => self.lockout = Lockout::RefusedSince(now),
            Lockout::RefusedSince(first) if now.since(first) >= REFUSED_FOR => {
                self.lockout = Lockout::LockedOut;
                self.outputs.push_back(Output::Event(NodeEvent::LockedOut));
            }
            Lockout::RefusedSince(_) | Lockout::LockedOut => {}
        }
    }

    /// A member has admitted this node. One without data doesn't count, since it may have missed the same rotation.
    pub(super) fn end_lockout(&mut self, admitted_by: NodeId) {
        if self.serving().is_some_and(|swarm| !swarm.members().is_without_data(admitted_by)) {
            self.lockout = Lockout::Admitted;
        }
    }
}
