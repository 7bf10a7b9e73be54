//! Follows the [`PlacementPolicy`], and spreads it: each member keeps it on its disk, and sends it before its metadata.
//!
//! **A removal deletes nothing.** The removed node loses its place on the ring, and no group waits for it. Each group
//! then takes its vote away by an ordinary change, which needs a quorum. If the node returns, it serves the groups that
//! still count on it, and hands over what it has, as a leaving node does. It stops only when it holds nothing.

use crate::Output;
use crate::swarm::{JoinedMember, LastCopies};
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_ring::{PlacementPolicy, PolicyChange};
use roundtable_wire::{Message, Refusal};

impl JoinedMember {
    /// Applies an operator's decision to the placement policy, and spreads it.
    pub(crate) fn change_policy(&mut self, change: PolicyChange, now: Timestamp) -> Result<(), Refusal> {
        if !self.level().has_policy() {
            return Err(Refusal::Unfinished);
        }
        if self.members.is_listening() {
            // The members don't know this node, so it could not tell them.
            return Err(Refusal::NotServing);
        }
        self.hear_policy(&self.members.policy().with(change), now);
        Ok(())
    }

    /// Takes over the decisions that are new to this node, and passes them on.
    pub(crate) fn hear_policy(&mut self, heard: &PlacementPolicy, now: Timestamp) {
        let policy = self.members.policy().merged(heard);
        if policy == *self.members.policy() {
            return;
        }
        let removed: Vec<NodeId> = self
            .members
            .staying()
            .chain(self.members.past.nodes())
            .filter(|node| policy.has_removed(*node))
            .collect();
        self.outputs.push_back(Output::SavePolicy(policy.clone()));
        self.members.set_policy(policy);
        self.placement.mark_stale();
        self.placement.reconcile_soon(now);
        self.repeat_metadata();
        for node in removed {
            self.links.tell(node, &self.members, &mut self.outputs);
        }
        if self.members.policy().has_removed(self.me) {
            self.leave(LastCopies::Keep, now);
        }
    }

    pub(crate) fn tell_policy(&mut self, to: NodeId) {
        if !self.members.policy().is_blank() {
            let message = Message::Policy { swarm: self.id, policy: self.members.policy().clone() };
            self.outputs.push_back(Output::Send { to, message });
        }
    }
}
