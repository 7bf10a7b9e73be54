//! Keeps outdated gossip from reviving members that are forgotten.
//!
//! A laptop that wakes still considers every member alive. So a forgotten member leaves a *tombstone*: a record of its
//! last incarnation, which is neither listed nor gossiped. If a message says that the member is alive, and has no
//! higher incarnation, the node remembers the departure again for a moment. The sender then learns of the departure in
//! the usual way, and a member that really runs refutes it.

use std::collections::{BTreeMap, VecDeque};

use super::{Membership, REMEMBER_WITHOUT_DATA, log_refused};
use crate::Member;
use crate::identity::Identity;
use roundtable_core::id::NodeId;
use roundtable_core::member::{MAX_MEMBERS, MemberState};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;

/// The last [`MAX_MEMBERS`] members that this node has forgotten after they died or left. They are kept so that
/// outdated gossip cannot revive them.
#[derive(Debug, Default)]
pub(super) struct Tombstones {
    /// For each forgotten member, its last incarnation, and whether it left rather than died.
    of: BTreeMap<NodeId, (u64, bool)>,
    /// The ids of the forgotten members that have a tombstone (a record of their last incarnation), in the order in
    /// which they were forgotten. If there are too many tombstones, the oldest is dropped.
    order: VecDeque<NodeId>,
}

impl Tombstones {
    pub(super) fn add(&mut self, member: &Member) {
        if self.of.insert(member.node, (member.incarnation, member.state == MemberState::Left)).is_none() {
            self.order.push_back(member.node);
        }
        if self.order.len() > MAX_MEMBERS
            && let Some(oldest) = self.order.pop_front()
        {
            self.of.remove(&oldest);
        }
        debug_assert_eq!(self.of.len(), self.order.len());
    }
}

impl Membership {
    /// Marks those members as departed again that a message calls `living` although they have a tombstone. Call it
    /// before you apply the message.
    pub(super) fn restore_departures<'a>(
        &mut self,
        living: impl Iterator<Item = &'a Identity>,
        now: Timestamp,
    ) {
        let departed = |said: &Identity| {
            let (incarnation, left) = *self.tombstones.of.get(&said.node)?;
            (said.incarnation <= incarnation).then(|| Identity { incarnation, left, ..said.clone() })
        };
        let unknown = living.filter(|said| !self.records.contains_key(&said.node));
        let departed: Vec<Identity> = unknown.filter_map(departed).collect();
        if departed.is_empty() || planted(Mutation::NoTombstones) {
            return;
        }
        let forget_at =
            departed.iter().map(|identity| (identity.node, now + REMEMBER_WITHOUT_DATA)).collect();
        let updates = departed.into_iter().map(|identity| foca::Member::new(identity, 0, foca::State::Down));
        let result = self.foca.apply_many(updates, false, &mut self.effects);
        log_refused("tombstones", result);
        self.process_effects(&forget_at, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_tombstone_gives_way() {
        let node =
            |number: usize| NodeId::from_public_key(std::array::from_fn(|at| number.to_le_bytes()[at % 4]));
        let mut tombstones = Tombstones::default();
        for node in (0..=MAX_MEMBERS).map(node) {
            let (state, since) = (MemberState::Dead, Timestamp::ZERO);
            tombstones.add(&Member {
                node,
                incarnation: 1,
                addresses: Vec::new(),
                weight: 0,
                draining: false,
                state,
                since,
            });
        }
        assert_eq!([0, 1, MAX_MEMBERS].map(|it| tombstones.of.contains_key(&node(it))), [false, true, true]);
    }
}
