//! Decides with which members a node keeps a link.
//!
//! In a small swarm, a node keeps links with all members. In a large swarm, it needs links with its neighbours in
//! gossip, and with the nodes that hold, or should hold, replicas of its partitions. Every other present member is
//! *spare*: it is dialled for a request, and the link closes when neither end has used it for a while. Raft's safety
//! doesn't depend on links.
//!
//! A member behind a firewall can dial, but not be dialled. So a node whose dial fails sends a request through a
//! neighbour of that member, which asks the member to *call back*: to dial this node.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IteratorRandom;

use super::peers::Peers;
use crate::Output;
use crate::swarm::{JoinedMember, KnownMembers};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::member::MemberState;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_gossip::{Member, neighbours};
use roundtable_wire::Message;

/// The most messages that may wait for links, for all receivers together.
const MAX_UNSENT: usize = 256;
/// The least time between two requests that a member which cannot be dialled should dial this node instead.
const CALL_BACK_INTERVAL: Duration = Duration::from_millis(250);
/// How long a dial for a call back counts as in flight: longer than all its retries.
const DIALLING: Duration = Duration::from_secs(15);

/// The members with which this node keeps a link, and the messages that wait for a link with any other member.
#[derive(Debug)]
pub(crate) struct NeededLinks {
    me: NodeId,
    swarm: SwarmId,
    /// The members with which this node keeps a link. `None`: the swarm is small, so it keeps links with all members.
    needed: Option<BTreeSet<NodeId>>,
    /// The gossip neighbours that this node would have if no member were absent. The node keeps dialling them, so that
    /// the swarm reconnects after a network partition.
    beside: BTreeSet<NodeId>,
    /// The messages for members with which this node has no link yet, by receiver. A message is sent when the link
    /// comes up, or dropped by a periodic cleanup a few seconds later.
    // Invariant: at most MAX_UNSENT, and none for a linked member.
    unsent: VecMap<NodeId, Vec<Message>>,
    next_call_back: Timestamp,
    /// The members that this node dials only for a *call back*, each with the time until which that applies. In a call
    /// back, a node that cannot dial a member asks it, through a third node, to dial in the opposite direction. If a
    /// dial of a member listed here fails, this node requests no further call back. Otherwise, two nodes that cannot
    /// dial each other would request call backs for ever.
    // Invariant: this node is not among them.
    calling: VecMap<NodeId, Timestamp>,
}

impl NeededLinks {
    pub(crate) fn new(me: NodeId, swarm: SwarmId) -> Self {
        Self {
            me,
            swarm,
            needed: None,
            beside: BTreeSet::new(),
            unsent: VecMap::new(),
            next_call_back: Timestamp::ZERO,
            calling: VecMap::new(),
        }
    }

    pub(crate) fn check_invariants(&self, peers: &Peers) -> Checked {
        ensure!(self.unsent.values().map(Vec::len).sum::<usize>() <= MAX_UNSENT);
        ensure!(self.unsent.keys().all(|node| !peers.is_linked(*node)), !self.calling.contains_key(&self.me));
        Ok(())
    }

    pub(crate) fn is_sparse(&self) -> bool {
        self.needed.is_some()
    }

    fn find_neighbours(&mut self, members: &KnownMembers) {
        if members.gossip().neighbours().is_some() {
            self.beside = neighbours(self.me, members.staying());
        }
    }

    pub(crate) fn is_needed(&self, node: NodeId) -> bool {
        self.needed.as_ref().is_none_or(|needed| needed.contains(&node))
    }

    pub(crate) fn is_spare(&self, node: NodeId, members: &KnownMembers) -> bool {
        !self.is_needed(node)
            && node != self.me
            && members.get(node).is_some_and(|member| member.state == MemberState::Alive)
    }

    /// Whether a member is linked, or will be for a request.
    pub(crate) fn reaches(&self, node: NodeId, members: &KnownMembers, peers: &Peers) -> bool {
        peers.is_linked(node) || self.is_spare(node, members)
    }

    /// Tells the network layer whether to keep a link with a member, and at which addresses.
    pub(crate) fn tell(&self, node: NodeId, members: &KnownMembers, outputs: &mut VecDeque<Output>) {
        let output = match members.whereabouts(node) {
            _ if node == self.me => return,
            // If that member is alive after all, it dials this node.
            Some((MemberState::Dead, _))
                if members.is_without_data(node) || members.policy().has_removed(node) =>
            {
                Output::Forget { node }
            }
            Some((state, addresses)) if state != MemberState::Left && self.is_needed(node) => {
                Output::Keep { node, addresses: addresses.clone() }
            }
            Some((state, addresses)) if state.is_present() => {
                Output::Spare { node, addresses: addresses.clone() }
            }
            None if let Some(addresses) = members.past.addresses(node) => {
                Output::Keep { node, addresses: addresses.clone() }
            }
            _ => Output::Forget { node },
        };
        outputs.push_back(output);
    }

    /// Keeps the links with the gossip neighbours and with `replica_peers`, and tells the network layer what has
    /// changed.
    fn choose(&mut self, replica_peers: Vec<NodeId>, members: &KnownMembers, outputs: &mut VecDeque<Output>) {
        let needed = members.gossip().neighbours().map(|near| {
            near.chain(self.beside.iter().copied()).chain(replica_peers).collect::<BTreeSet<_>>()
        });
        let changed: Vec<NodeId> = match (&self.needed, &needed) {
            (None, None) => return,
            (Some(before), Some(after)) => before.symmetric_difference(after).copied().collect(),
            _ => members.staying().collect(),
        };
        self.needed = needed;
        for node in changed {
            self.tell(node, members, outputs);
        }
    }

    /// Tells the network layer which links need heartbeats. In a large swarm all do, because gossip relies on them. So
    /// does the link with a member without data, which has no replica peers that would notice its death.
    pub(crate) fn watch(&self, members: &KnownMembers, peers: &mut Peers, outputs: &mut VecDeque<Output>) {
        let is_small = !self.is_sparse();
        let is_well = |member: &Member| is_small && member.state == MemberState::Alive && member.weight > 0;
        let changes = peers.watch(|node| members.get(node).is_some_and(is_well));
        outputs.extend(changes.map(|(node, is_watched)| Output::Watch { node, is_watched }));
    }

    /// Offers to close the links with spare members.
    pub(crate) fn offer(
        &mut self,
        members: &KnownMembers,
        peers: &Peers,
        outputs: &mut VecDeque<Output>,
        now: Timestamp,
    ) {
        self.calling.retain(|_, until| now < *until);
        self.unsent.clear();
        if members.has_neighbours(peers) {
            let spare: Vec<_> = peers.linked().filter(|node| self.is_spare(*node, members)).collect();
            let offer = |to| Output::SendIfUnused { to, message: Message::Spare { swarm: self.swarm } };
            outputs.extend(spare.into_iter().map(offer));
        }
    }

    /// Handles a member's message that it doesn't need its link with this node.
    pub(crate) fn hear_offer(
        &self,
        node: NodeId,
        members: &KnownMembers,
        peers: &Peers,
        outputs: &mut VecDeque<Output>,
    ) {
        if self.is_spare(node, members) && members.has_neighbours(peers) {
            outputs.push_back(Output::CloseIfUnused { node });
        }
    }

    /// Sends a message to a member that this node [`reaches`](Self::reaches), now or as soon as it is linked.
    pub(crate) fn send_or_dial(
        &mut self,
        to: NodeId,
        message: Message,
        members: &KnownMembers,
        peers: &Peers,
        outputs: &mut VecDeque<Output>,
    ) {
        if self.is_spare(to, members) {
            outputs.push_back(Output::Dial { node: to });
        }
        if peers.is_linked(to) {
            outputs.push_back(Output::Send { to, message });
        } else if self.unsent.values().map(Vec::len).sum::<usize>() < MAX_UNSENT {
            self.unsent.entry(to).or_default().push(message);
        }
    }

    /// Whether earlier messages still wait for the link with a member.
    pub(crate) fn has_unsent(&self, to: NodeId) -> bool {
        self.unsent.contains_key(&to)
    }

    /// Stops dialling the spare members, because the swarm has dissolved and they may turn up in another one.
    pub(crate) fn forget_spare(&self, members: &KnownMembers, outputs: &mut VecDeque<Output>) {
        let spare: Vec<_> = members.staying().filter(|node| !self.is_needed(*node)).collect();
        outputs.extend(spare.into_iter().map(|node| Output::Forget { node }));
    }

    pub(crate) fn send_unsent(&mut self, to: NodeId, outputs: &mut VecDeque<Output>) {
        let unsent = self.unsent.remove(&to).unwrap_or_default();
        outputs.extend(unsent.into_iter().map(|message| Output::Send { to, message }));
    }

    /// Asks a member that could not be dialled to call back, if a request needs it.
    fn ask_call_back(
        &mut self,
        node: NodeId,
        members: &KnownMembers,
        peers: &Peers,
        rng: &mut StdRng,
        outputs: &mut VecDeque<Output>,
        now: Timestamp,
    ) {
        let is_for_request = self.is_spare(node, members) && !self.calling.contains_key(&node);
        if !is_for_request || now < self.next_call_back || !members.has_neighbours(peers) {
            return;
        }
        self.next_call_back = now + CALL_BACK_INTERVAL;
        let present = members.gossip().members().filter(|member| member.state.is_present());
        let mut between = neighbours(node, present.map(|member| member.node));
        between.retain(|other| self.reaches(*other, members, peers));
        if let Some(between) = between.into_iter().choose(rng) {
            self.calling.insert(between, now + DIALLING);
            self.send_or_dial(
                between,
                Message::CallBack { swarm: self.swarm, caller: self.me, called: node },
                members,
                peers,
                outputs,
            );
        }
    }

    /// Handles the message that `caller` cannot dial `called`: dials `caller` if this node is `called`, and otherwise
    /// passes the message on.
    pub(crate) fn call_back(
        &mut self,
        from: NodeId,
        (caller, called): (NodeId, NodeId),
        members: &KnownMembers,
        peers: &Peers,
        outputs: &mut VecDeque<Output>,
        now: Timestamp,
    ) {
        if called == self.me && self.is_spare(caller, members) {
            self.calling.insert(caller, now + DIALLING);
            outputs.push_back(Output::Dial { node: caller });
        } else if from == caller && peers.is_linked(called) {
            let message = Message::CallBack { swarm: self.swarm, caller, called };
            outputs.push_back(Output::Send { to: called, message });
        }
    }

    /// Whether a member runs: by its link, or by gossip in a large swarm, where most members have no link.
    pub(crate) fn is_here(&self, node: NodeId, members: &KnownMembers, peers: &Peers) -> bool {
        match members.get(node) {
            Some(member) if self.is_sparse() => member.state.is_present(),
            _ => node == self.me || peers.is_linked(node),
        }
    }
}

impl JoinedMember {
    /// Whether the swarm is so large that a member keeps links only with the members that it needs.
    pub(crate) fn is_sparse(&self) -> bool {
        self.links.is_sparse()
    }

    /// Chooses the links again, because the members have changed.
    pub(crate) fn choose_links_again(&mut self) {
        self.links.find_neighbours(&self.members);
        self.choose_links();
        self.links.watch(&self.members, &mut self.peers, &mut self.outputs);
    }

    /// Chooses the links again, because the ring or a Raft group may have changed. In a large swarm, this node needs
    /// links with the nodes that hold, or should hold, replicas of its partitions.
    pub(crate) fn choose_links(&mut self) {
        let is_large = self.members.gossip().neighbours().is_some();
        let mut replica_peers = Vec::new();
        for partition in self.leaders.partition_ids().take_while(|_| is_large) {
            let wanted = self.placement.placed_for(partition, &self.layout);
            if let Some(group) = self.driver.group(partition) {
                replica_peers.extend(self.placement.with_room(
                    self.targets(partition, &group.voters),
                    &group,
                    &self.members,
                ));
                replica_peers.extend(group.voters.iter().chain(&group.outgoing).chain(&group.learners));
            } else if wanted.contains(&self.me) {
                replica_peers.extend(wanted);
            }
        }
        if self.members.gossip().needs_witnesses() {
            // Members with data must be able to dial each other, so this node can probably dial them too.
            let holders = self.placement.ring().members().iter().copied();
            replica_peers.extend(neighbours(self.me, holders));
        }
        self.links.choose(replica_peers, &self.members, &mut self.outputs);
    }

    /// Records the result of a test whether a linked member can be dialled.
    pub fn dialled_back(&mut self, node: NodeId, has_answered: bool, now: Timestamp) {
        self.peers.note_dial_back(node, has_answered, now);
    }

    /// Handles a failed dial of `node`, by asking that member to dial this node instead.
    pub(crate) fn not_linked(&mut self, node: NodeId, now: Timestamp) {
        self.links.ask_call_back(node, &self.members, &self.peers, &mut self.rng, &mut self.outputs, now);
    }
}
