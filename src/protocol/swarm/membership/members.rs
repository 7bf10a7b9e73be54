//! Tracks the members of the swarm, and which absent members the Raft groups wait for.
//!
//! Gossip forgets a dead member after an hour, and forgets all members when the node restarts. So a member with data
//! stays *missing* here until it is back or replaced. Meanwhile, the node dials the missing member, remembers it on
//! disk, and lists it for clients. A replaced member becomes a [past member](super::past).

use std::collections::BTreeSet;

use super::past::{PastMember, PastMembers};
use super::peers::Peers;
use crate::swarm::{JoinedMember, RememberedMember};
use crate::{MemberChange, NodeEvent};
use roundtable_core::id::NodeId;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::member::MemberState;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_gossip::{Change, Member, Membership};
use roundtable_ring::{Hosts, PlacementPolicy};
use roundtable_wire::MemberView;

/// The most members remembered across a restart.
const MAX_REMEMBERED: usize = 1024;

/// A member with data that is absent, and whose replicas have not been replaced yet.
#[derive(Debug)]
enum Missing {
    /// This node knew the member before this node restarted, and gossip has not mentioned the member since.
    Unheard(RememberedMember),
    /// Gossip has declared the member dead. This is its last record in gossip.
    Dead(Member),
}

/// The members that gossip knows, the absent members that may return, and the operators' placement policy.
#[derive(Debug)]
pub struct KnownMembers {
    me: NodeId,
    gossip: Membership,
    policy: PlacementPolicy,
    // Invariant: gossip knows none of them as present, or as having left.
    missing: VecMap<NodeId, Missing>,
    /// The nodes that were permanently expelled from the swarm.
    expelled: BTreeSet<NodeId>,
    pub(crate) past: PastMembers,
    /// The wall clock's time as the runtime last reported it, in milliseconds of Unix time.
    pub(crate) unix_ms: u64,
}

impl KnownMembers {
    pub(crate) fn new(me: NodeId, gossip: Membership) -> Self {
        Self {
            me,
            gossip,
            policy: PlacementPolicy::default(),
            missing: VecMap::new(),
            expelled: BTreeSet::new(),
            past: PastMembers::default(),
            unix_ms: 0,
        }
    }

    pub(crate) fn check_invariants(&self) -> Checked {
        ensure!(self.missing().all(|node| self.get(node).is_none_or(|it| it.state == MemberState::Dead)));
        Ok(())
    }

    pub(crate) fn me(&self) -> NodeId {
        self.me
    }

    pub(crate) fn gossip(&self) -> &Membership {
        &self.gossip
    }

    pub(crate) fn gossip_mut(&mut self) -> &mut Membership {
        &mut self.gossip
    }

    /// A member that gossip knows.
    pub(crate) fn get(&self, node: NodeId) -> Option<&Member> {
        self.gossip.member(node)
    }

    /// Continues with the members from before a restart.
    pub(crate) fn resume(&mut self, members: Vec<RememberedMember>) {
        self.missing = members.into_iter().map(|member| (member.node, Missing::Unheard(member))).collect();
    }

    pub(crate) fn is_remembered(&self, node: NodeId) -> bool {
        matches!(self.missing.get(&node), Some(Missing::Unheard(_)))
    }

    /// The members with data that are neither present nor replaced.
    pub(crate) fn missing(&self) -> impl Iterator<Item = NodeId> {
        self.missing.keys().copied()
    }

    /// Whether a node is a member, present or not.
    pub(crate) fn knows(&self, node: NodeId) -> bool {
        self.whereabouts(node).is_some()
    }

    /// The last known state and addresses of a member.
    pub(crate) fn whereabouts(&self, node: NodeId) -> Option<(MemberState, &Vec<String>)> {
        if let Some(member) = self.get(node) {
            return Some((member.state, &member.addresses));
        }
        let (Missing::Unheard(RememberedMember { addresses, .. }) | Missing::Dead(Member { addresses, .. })) =
            self.missing.get(&node)?;
        Some((MemberState::Dead, addresses))
    }

    pub(crate) fn set_policy(&mut self, policy: PlacementPolicy) {
        self.missing.retain(|node, it| matches!(it, Missing::Dead(_)) || !policy.has_removed(*node));
        self.past.retain(|node| !policy.has_removed(node));
        self.policy = policy;
    }

    /// The operators' decisions about the number of replicas and about removed nodes.
    pub fn policy(&self) -> &PlacementPolicy {
        &self.policy
    }

    fn forgotten(&self) -> impl Iterator<Item = &Member> {
        self.missing.values().filter_map(|missing| match missing {
            Missing::Dead(member) if self.get(member.node).is_none() => Some(member),
            _ => None,
        })
    }

    /// The members that gossip knows, and the dead voters that it has forgotten.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Member> {
        self.gossip.members().chain(self.forgotten())
    }

    /// Members that this node knew before it restarted and has not heard from since.
    pub(crate) fn unknown(&self) -> impl Iterator<Item = &RememberedMember> {
        self.missing.values().filter_map(|missing| match missing {
            Missing::Unheard(member) if self.get(member.node).is_none() => Some(member),
            _ => None,
        })
    }

    /// The members that have not left.
    pub(crate) fn staying(&self) -> impl Iterator<Item = NodeId> {
        let known = self.all().filter(|member| member.state != MemberState::Left);
        known.map(|member| member.node).chain(self.unknown().map(|member| member.node))
    }

    /// Whether gossip knows a member, and it has not left.
    pub(crate) fn stays(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|member| member.state != MemberState::Left)
    }

    /// Updates the missing and past members after gossip has reported a change of `member`.
    pub(crate) fn note_presence(&mut self, member: &Member) {
        if member.state == MemberState::Dead && member.weight > 0 {
            self.missing.insert(member.node, Missing::Dead(member.clone()));
        } else {
            self.missing.remove(&member.node);
            self.past.retain(|node| node != member.node);
        }
    }

    /// The past members that views list, although gossip doesn't know them.
    pub(crate) fn listed_past(&self) -> impl Iterator<Item = MemberView> {
        self.past.listed(self.unix_ms).filter(|member| !self.knows(member.node))
    }

    /// Whether an operator has expelled or removed a node, so that no group waits for it.
    pub(crate) fn is_given_up(&self, node: NodeId) -> bool {
        self.expelled.contains(&node)
            || self.policy.has_removed(node) && !planted(Mutation::RemovedNodeAwaited)
    }

    /// Whether a node cannot be reached now, and may return.
    pub(crate) fn is_away(&self, node: NodeId, peers: &Peers) -> bool {
        node != self.me
            && !peers.is_linked(node)
            && !self.is_given_up(node)
            && self.get(node).is_none_or(|member| member.state != MemberState::Left)
    }

    /// Whether gossip knows this node as a member of weight 0.
    pub(crate) fn is_without_data(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|member| member.weight == 0)
    }

    /// Whether this node may hold replicas.
    pub(crate) fn takes_data(&self) -> bool {
        !self.is_without_data(self.me)
    }

    /// Whether this node only listens to gossip, so that the members don't know it yet.
    pub(crate) fn is_listening(&self) -> bool {
        self.gossip.is_listening()
    }

    /// Whether a member is leaving, or an operator has removed it.
    pub(crate) fn is_leaving(&self, node: NodeId) -> bool {
        self.policy.has_removed(node) || self.get(node).is_some_and(|member| member.draining)
    }

    /// Whether another member could take over data.
    pub(crate) fn has_successor(&self, peers: &Peers) -> bool {
        self.gossip.members().any(|member| {
            member.weight > 0 && member.state.is_present() && !member.draining && peers.is_linked(member.node)
        })
    }

    /// Whether a member is included in views and in the list on disk. A removed member is included only while it hands
    /// over its data.
    pub(crate) fn is_listed(&self, node: NodeId, peers: &Peers) -> bool {
        !self.policy.has_removed(node) || node == self.me || peers.is_linked(node)
    }

    /// The members to look for after a restart: those with data that are present or missing.
    pub(crate) fn to_remember(&self, peers: &Peers) -> Vec<RememberedMember> {
        let others = self.all().filter(|member| member.node != self.me && member.weight > 0);
        let known = others
            .filter(|member| member.state.is_present() || self.missing.contains_key(&member.node))
            .filter(|member| self.is_listed(member.node, peers))
            .map(|member| RememberedMember {
                node: member.node,
                weight: member.weight,
                addresses: member.addresses.clone(),
            });
        known.chain(self.unknown().cloned()).take(MAX_REMEMBERED).collect()
    }

    pub(crate) fn event(&self, change: &Change) -> Option<NodeEvent> {
        let Change { member, before } = change;
        let change = match (before, member.state) {
            (Some(MemberState::Alive), MemberState::Alive) if member.draining => MemberChange::Draining,
            (Some(before), after) if *before == after => return None,
            (None, MemberState::Alive | MemberState::Suspect) => MemberChange::Joined,
            (None, MemberState::Dead | MemberState::Left) => return None,
            (Some(_), MemberState::Alive) => MemberChange::Recovered,
            (Some(_), MemberState::Suspect) => MemberChange::Suspected,
            (Some(_), MemberState::Dead) => MemberChange::Died,
            (Some(_), MemberState::Left) => MemberChange::Left,
        };
        Some(NodeEvent::Member {
            node: member.node,
            change,
            address: member.addresses.first().cloned(),
            alive: self.gossip.members().filter(|member| member.state.is_present()).count(),
        })
    }

    /// Whether this node is linked with most of its neighbours, so that gossip continues without the links to spare
    /// members.
    pub(crate) fn has_neighbours(&self, peers: &Peers) -> bool {
        let near = self.gossip.neighbours().into_iter().flatten();
        let (linked, unlinked): (Vec<_>, Vec<_>) = near.partition(|node| peers.is_linked(*node));
        linked.len() > unlinked.len()
    }

    /// Keeps only the hosts of members with data, and this node's. The other members come and go without changing the
    /// ring or the disk.
    pub(crate) fn of_holders(&self, mut hosts: Hosts) -> Hosts {
        let holders: BTreeSet<NodeId> = self.staying().filter(|node| !self.is_without_data(*node)).collect();
        hosts.retain(|node, _| holders.contains(node) || *node == self.me);
        hosts
    }
}

impl JoinedMember {
    /// Forgets the missing members that neither the ring nor a group of this node has.
    pub(crate) fn forget_replaced(&mut self, now: Timestamp) {
        let mut replaced: Vec<NodeId> =
            self.members.missing().filter(|node| !self.placement.has(*node)).collect();
        // While no member with data is present, a node without data can't tell which of them hold replicas.
        let knows_holders = !self.placement.ring().is_empty() || self.members.takes_data();
        if replaced.is_empty()
            || !knows_holders
            || self.delays_moves()
            || planted(Mutation::ReplacedMemberAwaited)
        {
            return;
        }
        for group in self.groups() {
            replaced.retain(|node| !group.voters.contains(node) && !group.learners.contains(node));
        }
        if self.view(now).leaders.contains(&None) {
            // A partition elsewhere may need them, so they stay for as long as gossip would keep them.
            replaced.retain(|node| self.members.forgotten().any(|member| member.node == *node));
        }
        for node in replaced {
            let dropped = self.move_to_past(node, now);
            for node in dropped.into_iter().chain([node]) {
                self.links.tell(node, &self.members, &mut self.outputs);
            }
            self.placement.mark_stale();
        }
    }

    /// Ends the wait for a missing member, and remembers it as a past member if it may return. Returns the past member
    /// that was dropped to make room, if any.
    fn move_to_past(&mut self, node: NodeId, now: Timestamp) -> Option<NodeId> {
        let (member, died) = match self.members.missing.remove(&node)? {
            Missing::Unheard(member) => (member, now),
            Missing::Dead(Member { weight, addresses, since, .. }) => {
                (RememberedMember { node, weight, addresses }, since)
            }
        };
        let was_in_memory = self.hosts.others().get(&node).is_some_and(|host| !host.durable);
        if was_in_memory || self.members.is_given_up(node) {
            return None;
        }
        let died_ms = self.members.unix_ms.saturating_sub(now.since(died).as_secs() * 1000);
        self.members.past.add(PastMember { member, name: self.hosts.names().get(&node).cloned(), died_ms })
    }

    /// The members of the swarm that this node knows, including the absent ones that may return.
    pub fn members(&self) -> &KnownMembers {
        &self.members
    }

    /// Notes the nodes that were permanently expelled, and stops dialling those that are past members.
    pub(crate) fn set_expelled(&mut self, expelled: BTreeSet<NodeId>) {
        let past: Vec<NodeId> = self.members.past.nodes().filter(|node| expelled.contains(node)).collect();
        self.members.past.retain(|node| !expelled.contains(&node));
        self.members.expelled = expelled;
        for node in past {
            self.links.tell(node, &self.members, &mut self.outputs);
        }
    }
}
