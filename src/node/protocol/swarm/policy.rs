//! Follows the [`PlacementPolicy`], and spreads it: each member keeps it on its disk, and sends it before its facts.
//!
//! **A removal deletes nothing.** The node loses its place on the ring, and no group waits for it. Each group then takes
//! its vote away by an ordinary change, which needs a quorum. If the node returns, it serves the groups that still count
//! on it, and hands over what it has, as a leaving node does. It ends only when it holds nothing.

use super::{JoinedSwarm, LastCopies};
use crate::protocol::Output;
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::ring::{PlacementPolicy, PolicyChange};
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{Message, Refusal};

impl JoinedSwarm {
    pub(crate) fn policy(&self) -> &PlacementPolicy {
        &self.policy
    }

    /// Takes the decision of an operator.
    pub(crate) fn change_policy(&mut self, change: PolicyChange, now: Timestamp) -> Result<(), Refusal> {
        if self.level() < Level::THREE {
            return Err(Refusal::Unfinished);
        }
        if self.is_listening() {
            // The members don't know this node, so it could not tell them.
            return Err(Refusal::NotServing);
        }
        self.hear_policy(&self.policy.with(change), now);
        Ok(())
    }

    /// Takes over the decisions that are new to this node, and passes them on.
    pub(crate) fn hear_policy(&mut self, heard: &PlacementPolicy, now: Timestamp) {
        let policy = self.policy.merged(heard);
        if policy == self.policy {
            return;
        }
        let removed: Vec<NodeId> = self.staying().filter(|node| policy.has_removed(*node)).collect();
        self.absent.remembered.retain(|node, _| !policy.has_removed(*node));
        self.outputs.push_back(Output::SavePolicy(policy.clone()));
        self.policy = policy;
        self.placement.is_stale = true;
        self.reconcile_soon(now);
        self.repeat_facts();
        for node in removed {
            self.tell_link(node);
        }
        if self.policy.has_removed(self.me) {
            self.leave(LastCopies::Keep, now);
        }
    }

    pub(super) fn tell_policy(&mut self, to: NodeId) {
        if !self.policy.is_blank() {
            let message = Message::Policy { swarm: self.id, policy: self.policy.clone() };
            self.outputs.push_back(Output::Send { to, message });
        }
    }

    /// Whether views and the disk list a member. They list a removed one only while it hands over.
    pub(super) fn is_listed(&self, node: NodeId) -> bool {
        !self.policy.has_removed(node) || node == self.me || self.peers.is_linked(node)
    }
}
