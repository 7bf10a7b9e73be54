//! Remembers *past members*: members with a data directory whose replicas were replaced while they were away.
//!
//! A past member is not on the ring, and no move of a replica waits for it. But it may return at the only address in
//! the swarm that has not changed, so the node keeps dialling it, also after a restart. Views list a past member for as
//! long as gossip would. The lists of peers and of names include it for as long as it is dialled, so that an operator
//! can remove it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::swarm::RememberedMember;
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_wire::{MemberView, NodeName};

/// The most past members that a node remembers. Beyond it, the member that was replaced first is dropped.
const MAX_PAST_MEMBERS: usize = 64;
/// How long after its death a replaced member is still listed in views.
const LISTED_FOR: Duration = Duration::from_secs(60 * 60);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PastMember {
    pub(crate) member: RememberedMember,
    pub(crate) name: Option<NodeName>,
    /// When the member died, in milliseconds of Unix time.
    pub(crate) died_ms: u64,
}

/// The members with a data directory that were replaced while they were away, in the order of their replacement. The
/// node keeps dialling them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastMembers(Vec<PastMember>);

impl PastMembers {
    /// Adds a past member. Returns the oldest one if it was dropped to make room.
    pub(crate) fn add(&mut self, past: PastMember) -> Option<NodeId> {
        self.retain(|node| node != past.member.node);
        self.0.push(past);
        (self.0.len() > MAX_PAST_MEMBERS).then(|| self.0.remove(0).member.node)
    }

    pub(crate) fn retain(&mut self, stays: impl Fn(NodeId) -> bool) {
        self.0.retain(|past| stays(past.member.node));
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().map(|past| past.member.node)
    }

    pub(crate) fn addresses(&self, node: NodeId) -> Option<&Vec<String>> {
        self.0.iter().find(|past| past.member.node == node).map(|past| &past.member.addresses)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = (NodeId, NodeName)> {
        self.0.iter().filter_map(|past| Some((past.member.node, past.name.clone()?)))
    }

    /// The past members that views list at this time.
    pub(crate) fn listed(&self, unix_ms: u64) -> impl Iterator<Item = MemberView> {
        let is_recent =
            move |past: &&PastMember| Duration::from_millis(unix_ms.abs_diff(past.died_ms)) < LISTED_FOR;
        self.0.iter().filter(is_recent).map(move |PastMember { member, died_ms, .. }| MemberView {
            node: member.node,
            addresses: member.addresses.clone(),
            weight: member.weight,
            state: MemberState::Dead,
            since_ms: Some(unix_ms.saturating_sub(*died_ms)),
            draining: false,
            on_ring: false,
        })
    }
}

#[cfg(test)]
#[test]
fn the_latest_are_dialled_and_listed_for_an_hour() {
    let node = |number| NodeId::from_public_key([number; 32]);
    let mut past = PastMembers::default();
    let add = |number| {
        let member = RememberedMember { node: node(number), weight: 1, addresses: Vec::new() };
        past.add(PastMember { member, name: None, died_ms: 0 })
    };
    assert_eq!((0..=64).chain([64]).filter_map(add).collect::<Vec<_>>(), [node(0)]);
    assert_eq!([3_599_999, 3_600_000].map(|date| past.listed(date).count()), [64, 0]);
    assert!(past.addresses(node(1)).is_some());
}
