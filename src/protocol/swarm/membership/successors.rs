//! Replaces a missing member that kept its data in memory as soon as a new member, its *successor*, joins.
//!
//! A deployment restarts applications one after the other. A node in memory returns with a new id, so if the old member
//! kept its place on the ring, its partitions would have only two replicas when the next application exits. So a
//! missing member in memory loses its place when another member joins. The ring changes then anyway. If the member was
//! only cut off, it gets its place back, and the price is one move of its replicas.

use std::time::Duration;

use crate::ProtocolConfig;
use crate::swarm::{KnownHosts, KnownMembers};
use roundtable_core::member::MemberState;
use roundtable_core::time::Timestamp;
use roundtable_gossip::{Change, Member, MembershipConfig};
use roundtable_ring::ReplicaCount;

/// A new member counts as the successor of a missing one even if it joined this long before that member became suspect.
const OVERLAP: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Successors {
    /// Whether a new member replaces a missing member that kept its data in memory. If `false`, every dead member keeps
    /// its place on the ring for the time that the user has set.
    are_expected: bool,
    /// When the last new member with data joined.
    last_joined: Option<Timestamp>,
}

impl Successors {
    pub(crate) fn new(config: &ProtocolConfig) -> Self {
        Self { are_expected: config.replace_after.is_none(), last_joined: None }
    }

    /// Notes a new member. Call it while the members from before a restart are still remembered: those are not new.
    pub(crate) fn note(&mut self, Change { member, before }: &Change, members: &KnownMembers) {
        let is_new = before.is_none() && member.node != members.me() && !members.is_remembered(member.node);
        if self.are_expected && is_new && is_holder(member) {
            self.last_joined = Some(member.since);
        }
    }

    /// Whether a member is missing, had its data in memory, and has a successor.
    pub(crate) fn is_superseded(&self, member: &Member, members: &KnownMembers, hosts: &KnownHosts) -> bool {
        let suspected_before = match member.state {
            MemberState::Suspect => Duration::ZERO,
            MemberState::Dead => MembershipConfig::default().suspect_after,
            MemberState::Alive | MemberState::Left => return false,
        };
        self.last_joined.is_some_and(|joined| member.since <= joined + OVERLAP + suspected_before)
            && hosts.others().get(&member.node).is_some_and(|host| !host.durable)
            // Fewer members could not take over its votes.
            && members.gossip().members().filter(|it| is_holder(it)).nth(ReplicaCount::Three.get() - 1).is_some()
    }
}

fn is_holder(member: &Member) -> bool {
    member.state == MemberState::Alive && member.weight > 0
}
