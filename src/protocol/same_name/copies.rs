//! What a node does when it meets a *copy* of its swarm: another swarm that was restored from a backup of this one.
//!
//! A node without a quorum cannot tell whether its swarm is lost, or only has an outage while an operator rehearses a
//! restore. So the node never moves to the copy: it stays, and tells the operator. But its swarm may be lost
//! permanently, so the node lets new nodes look for a swarm with a quorum first.

use std::net::IpAddr;

use super::{NO_MEMBERS, Seeds, SwarmReport};
use crate::{HeldData, Output, Protocol, Stage};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{ConflictKind, Member as _, Message, SwarmConflict};
use tracing::warn;

/// Whether another swarm with the same name is a restored copy of this node's swarm. This node tracks that for each
/// swarm in which it has a linked node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    /// The other swarm has not yet said whether it is a restored copy of this node's swarm. The value is that swarm's
    /// last report of its size, which is held back because the warning for the operator depends on the response.
    Unknown(Option<SwarmReport>),
    /// The other swarm is not a copy of this swarm. It may still become one, by restoring a backup.
    Unrelated,
    Copy {
        host: Option<IpAddr>,
        /// Whether this node was cut off from its own swarm when it last warned the operator about this restored copy
        /// of the swarm.
        was_cut_off: bool,
    },
}

impl Protocol {
    pub(super) fn is_cut_off(&self, now: Timestamp) -> bool {
        self.view(now).is_ok_and(|view| view.is_cut_off(|_| false))
    }

    /// Warns of the linked copies, and asks the other linked swarms whether they have become one.
    pub(crate) fn look_for_copies(&mut self, now: Timestamp) {
        let Some(ours) = self.swarm_id() else { return };
        let linked = self.peers.iter().filter_map(|(node, hello)| Some((hello.as_ref()?.swarm()?, *node)));
        let others: VecMap<SwarmId, NodeId> = linked.filter(|(swarm, _)| *swarm != ours).collect();
        self.same_name.relations.retain(|swarm, _| others.contains_key(swarm));
        for (theirs, node) in others {
            match self.same_name.relations.entry(theirs).or_insert(Relation::Unknown(None)) {
                Relation::Copy { .. } => self.warn_of_copy(theirs, now),
                _ => self.outputs.push_back(Output::AskForOrigin { node, theirs, ours }),
            }
        }
        self.ask_for_versions();
    }

    /// Handles the response to [`Output::AskForOrigin`], from a node at `host`.
    pub fn note_origin(&mut self, theirs: SwarmId, is_copy: bool, host: Option<IpAddr>, now: Timestamp) {
        let Some(relation) = self.same_name.relations.get_mut(&theirs) else { return };
        let waiting = match *relation {
            Relation::Copy { .. } => return,
            Relation::Unknown(report) => report,
            Relation::Unrelated => None,
        };
        *relation = if is_copy { Relation::Copy { host, was_cut_off: false } } else { Relation::Unrelated };
        if let Some(report) = waiting {
            self.hear_of_swarm(report, now);
        }
        self.warn_of_copy(theirs, now);
    }

    /// Warns the operator about the swarm `theirs`, if it is a restored copy of this node's swarm.
    pub(super) fn warn_of_copy(&mut self, theirs: SwarmId, now: Timestamp) {
        let Some(&Relation::Copy { host, was_cut_off }) = self.same_name.relations.get(&theirs) else {
            return;
        };
        let is_cut_off = self.is_cut_off(now);
        self.same_name.relations.insert(theirs, Relation::Copy { host, was_cut_off: is_cut_off });
        self.same_name.rivals.forget(ConflictKind::Swarm(theirs));
        if is_cut_off && !was_cut_off {
            warn!(copy = %theirs, "this node's swarm has no quorum, and a restored copy of it runs. This node stays.");
            // The advice has changed, so the copy is news again.
            self.same_name.rivals.forget(ConflictKind::COPY);
        }
        if planted(Mutation::MemberMovesToCopy) && is_cut_off && was_cut_off && self.config.weight == 0 {
            self.config.seeds = Seeds::given([theirs].into(), false, now);
            return self.search(HeldData::Nothing, now);
        }
        let prevails = self.is_outranked_by(theirs, now);
        self.note_rival(SwarmConflict { kind: ConflictKind::COPY, host, prevails }, None, now);
    }

    /// Whether a linked swarm has said that it is a copy of this one.
    pub(super) fn is_copy(&self, theirs: SwarmId) -> bool {
        matches!(self.same_name.relations.get(&theirs), Some(Relation::Copy { .. }))
    }

    /// Whether a linked swarm is a copy of this one, or has not said yet.
    pub(super) fn may_be_copy(&self, theirs: SwarmId) -> bool {
        self.same_name.relations.get(&theirs) != Some(&Relation::Unrelated)
    }

    /// If this node is cut off from its swarm, tells that to a peer that is not a member, by reporting a swarm without
    /// members. The report must precede the first hello, at which a new node would join.
    pub(crate) fn tell_stranger_of_outage(&mut self, to: NodeId, now: Timestamp) {
        let Stage::Serving(swarm) = &self.stage else { return };
        if !swarm.members().knows(to) && self.is_cut_off(now) {
            let message = Message::OtherSwarm { swarm: swarm.id(), size: NO_MEMBERS, host: None };
            self.outputs.push_back(Output::Send { to, message });
        }
    }
}
