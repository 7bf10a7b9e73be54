//! Finishes an upgrade, without a central node.
//!
//! 1. A member is asked to finish, or hears that another member has a higher level. It saves that level, so that no older
//!    binary starts with its directory any more, and then tells the others.
//! 2. Each leader raises its partition once all its replicas are on members that have told it so. It adds no replica on
//!    another member. So no disk ever holds anything above its level.
//!
//! Members repeat their facts with every hello, so one that has saved the level is enough to complete a finish.
//!
//! **The floor.** A swarm below [`Level::FLOOR`] takes the same steps up to that level, without being asked. Its leaders
//! don't wait for absent replicas then, because one dead learner would keep clients from the partition for good. That
//! is safe, because every binary that can link with a member at the floor knows that level. A binary with a lower floor
//! follows the raise as it would follow a finish, and then refuses the members that are too old for it.

use std::collections::BTreeSet;

use crate::Output;
use crate::swarm::JoinedMember;
use roundtable_core::level::Level;
use roundtable_core::time::Timestamp;

impl JoinedMember {
    /// The level of the swarm, as it is on this node's disk.
    pub fn level(&self) -> Level {
        self.metadata.own().level
    }

    /// Starts to save a level, if it is higher and this binary knows it.
    pub(crate) fn finish(&mut self, level: Level) {
        if self.level() < level && level <= self.metadata.binary() {
            self.outputs.push_back(Output::SaveLevel(level));
        }
    }

    /// Starts to save the floor, once a majority of the members is linked, and so knows it. Until then, the directory
    /// keeps its format, and a binary that is too old for a link can take this node's place again.
    pub(crate) fn raise_to_floor(&mut self, now: Timestamp) {
        if self.level() >= self.metadata.floor() {
            return;
        }
        let mut members = BTreeSet::new();
        members.extend(self.groups().flat_map(|group| [group.voters, group.learners].concat()));
        // A joiner begins at level 1, whatever the swarm has, and may not know the members yet. A visitor changes nothing.
        if members.is_empty() && !(self.placement.has(self.me) && self.placement.is_steady(now)) {
            return;
        }
        // In a large swarm, a node has links only with a few members beyond those of its groups.
        if !self.is_sparse() {
            let present = self.members.all().filter(|it| it.state.is_present() && it.weight > 0);
            members.extend(present.map(|member| member.node).chain(self.members.missing()));
        }
        members.retain(|node| !self.members.is_given_up(*node));
        let linked = members.iter().filter(|node| **node == self.me || self.peers.is_linked(**node));
        if 2 * linked.count() > members.len() {
            self.finish(self.metadata.floor());
        }
    }

    /// The level is on the disk.
    pub(crate) fn level_saved(&mut self, level: Level, now: Timestamp) {
        if self.metadata.raise_level(level) {
            self.members.gossip_mut().set_level(level, now);
            self.placement.mark_stale();
            self.repeat_metadata();
            self.placement.reconcile_soon(now);
        }
    }
}
