//! Members that are away, and which of them the groups wait for.
//!
//! Gossip forgets a dead member after an hour. As long as that member has a replica in a group of this node, the node
//! keeps dialling it, remembers it across a restart, and names it to clients. No group waits for a member without data.

use std::collections::BTreeSet;

use super::{JoinedSwarm, RememberedMember};
use crate::protocol::Output;
use roundtable_core::gossip::{Member, MemberState};
use roundtable_core::id::NodeId;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;

/// The members that gossip doesn't know as present, and that may return.
#[derive(Debug, Default)]
pub(super) struct AbsentMembers {
    /// Members that this node knew before it restarted. Until it hears from them, they keep their positions on the
    /// ring, for as long as a dead member does.
    pub(super) remembered: VecMap<NodeId, RememberedMember>,
    pub(super) remembered_until: Timestamp,
    /// The dead members with data, including those that gossip has forgotten.
    // Invariant: none of them is in `remembered`.
    pub(super) dead: VecMap<NodeId, Member>,
    /// The nodes that are shut out for good.
    pub(super) expelled: BTreeSet<NodeId>,
}

impl AbsentMembers {
    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.remembered.keys().all(|node| !self.dead.contains_key(node)));
        Ok(())
    }
}

impl JoinedSwarm {
    /// The members that gossip knows, and the dead voters that it has forgotten.
    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.membership.members().chain(self.forgotten())
    }

    fn forgotten(&self) -> impl Iterator<Item = &Member> {
        self.absent.dead.values().filter(|member| self.membership.member(member.node).is_none())
    }

    /// Gossip has news of a member.
    pub(super) fn note_presence(&mut self, member: &Member) {
        self.absent.remembered.remove(&member.node);
        if member.state == MemberState::Dead && member.weight > 0 {
            self.absent.dead.insert(member.node, member.clone());
        } else {
            self.absent.dead.remove(&member.node);
        }
    }

    /// Gossip has forgotten a member.
    pub(super) fn note_forgotten(&mut self, node: NodeId) {
        if !self.absent.dead.contains_key(&node) {
            self.outputs.push_back(Output::Forget { node });
        }
    }

    /// Forgets the members that gossip has forgotten, unless they have a replica.
    pub(super) fn forget_replaced(&mut self) {
        let mut replaced: BTreeSet<NodeId> = self.forgotten().map(|member| member.node).collect();
        // While no member with data is present, a node without data can't tell which of them hold replicas.
        if replaced.is_empty() || self.placement.ring.is_empty() && !self.takes_data() {
            return;
        }
        for group in self.groups() {
            replaced.retain(|node| !group.voters.contains(node) && !group.learners.contains(node));
        }
        for node in replaced {
            self.absent.dead.remove(&node);
            self.outputs.push_back(Output::Forget { node });
            self.placement.is_stale = true;
        }
    }

    /// These nodes are shut out for good.
    pub(crate) fn set_expelled(&mut self, expelled: BTreeSet<NodeId>) {
        self.absent.expelled = expelled;
    }

    /// Whether an operator has expelled or removed a node, so that no group waits for it.
    pub(super) fn is_given_up(&self, node: NodeId) -> bool {
        self.absent.expelled.contains(&node)
            || self.policy.has_removed(node) && !planted(Mutation::RemovedNodeAwaited)
    }

    /// Whether a node cannot be reached now, and may return.
    pub(super) fn is_away(&self, node: NodeId) -> bool {
        node != self.me
            && !self.peers.is_linked(node)
            && !self.is_given_up(node)
            && self.membership.member(node).is_none_or(|member| member.state != MemberState::Left)
    }
}
