//! Finds out whether a member of this node's swarm runs version 0.2.0, while a restored copy of the swarm may be near.
//!
//! In that version, an original beats a copy of equal size, and such a member makes the copy's nodes of that version refuse
//! writes. If the original's newer nodes gave way to the copy meanwhile, both swarms would refuse.

use std::collections::BTreeMap;

use crate::{HELLO_INTERVAL, Output, Protocol};
use roundtable_core::id::NodeId;
use roundtable_wire::{NodeStatus, Request, Status};

/// For each linked member that has told its version, whether it ranks a copy like any other swarm.
#[derive(Debug, Default)]
pub(super) struct Versions(BTreeMap<NodeId, bool>);

impl Versions {
    /// A node with a new link may have been upgraded.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Whether the swarm must rank its copies like any other swarm, because one of its members does.
    pub(super) fn ranks_copies_by_age(&self) -> bool {
        self.0.values().any(|is_old| *is_old)
    }
}

impl Protocol {
    /// Asks the linked members whose version is unknown, unless no linked swarm can be a copy.
    pub(super) fn ask_for_versions(&mut self) {
        let is_needed = self.same_name.relations.keys().any(|theirs| self.may_be_copy(*theirs));
        let members = self.swarm_id().filter(|_| is_needed).map_or_default(|ours| self.linked_members(ours));
        self.same_name.versions.0.retain(|node, _| members.contains(node));
        for to in members.into_iter().filter(|node| !self.same_name.versions.0.contains_key(node)) {
            let (call_id, request) = (self.deliveries.new_call_id(), Request::from(Status).into());
            self.outputs.push_back(Output::Call { call_id, to, request, timeout: HELLO_INTERVAL });
        }
    }

    pub(crate) fn note_version(&mut self, status: &NodeStatus) {
        self.same_name.versions.0.insert(status.node, status.version.starts_with("0.2."));
    }
}
