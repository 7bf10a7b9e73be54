//! Which links a node keeps.
//!
//! In a small swarm, all. In a large one, it needs those with its neighbours in gossip, and with the nodes that hold its
//! partitions or should. Every other present member is *spare*: it is dialled for a request, and the link closes when
//! neither end has used it for a while. Raft's safety doesn't depend on links.
//!
//! A member behind a firewall can dial, but not be dialled. So a node whose dial fails asks for a call back, through a
//! neighbour of that member.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::seq::IteratorRandom;

use super::JoinedSwarm;
use crate::protocol::Output;
use roundtable_core::gossip::{Member, MemberState, neighbours};
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::Message;

/// The most messages that wait for links, all together.
const MAX_UNSENT: usize = 256;
/// Least time between two requests for a call back.
const CALL_BACK_INTERVAL: Duration = Duration::from_millis(250);
/// How long a dial for a call back counts as under way: longer than all its retries.
const DIALLING: Duration = Duration::from_secs(15);

/// The links of a node in a large swarm.
#[derive(Debug, Default)]
pub(super) struct NeededLinks {
    /// The members that it keeps a link with; `None`: all.
    needed: Option<BTreeSet<NodeId>>,
    /// The neighbours that this node would have if no member were away. Dialling them heals a network partition.
    beside: BTreeSet<NodeId>,
    /// Messages that wait for a link, until the next hello.
    unsent: VecMap<NodeId, Vec<Message>>,
    next_call_back: Timestamp,
    /// Members that it dials only for a call back, and until when. If that fails, it asks for none: two that cannot dial
    /// each other would do so for ever.
    calling: VecMap<NodeId, Timestamp>,
}

impl JoinedSwarm {
    /// Whether the swarm is so large that a member keeps links only with the members that it needs.
    pub(crate) fn is_sparse(&self) -> bool {
        self.links.needed.is_some()
    }

    fn is_needed(&self, node: NodeId) -> bool {
        self.links.needed.as_ref().is_none_or(|needed| needed.contains(&node))
    }

    pub(super) fn is_spare(&self, node: NodeId) -> bool {
        !self.is_needed(node)
            && node != self.me
            && self.members.get(node).is_some_and(|member| member.state == MemberState::Alive)
    }

    /// Whether a member is linked, or will be for a request.
    pub(super) fn reaches(&self, node: NodeId) -> bool {
        self.peers.is_linked(node) || self.is_spare(node)
    }

    /// Says whether to keep a link with a member, and where it is.
    pub(super) fn tell_link(&mut self, node: NodeId) {
        let output = match self.members.whereabouts(node) {
            _ if node == self.me => return,
            // If that member is alive after all, it dials this node.
            Some((MemberState::Dead, _))
                if self.members.is_without_data(node) || self.members.policy().has_removed(node) =>
            {
                Output::Forget { node }
            }
            Some((state, addresses)) if state != MemberState::Left && self.is_needed(node) => {
                Output::Keep { node, addresses: addresses.clone() }
            }
            Some((state, addresses)) if state.is_present() => {
                Output::Spare { node, addresses: addresses.clone() }
            }
            _ => Output::Forget { node },
        };
        self.outputs.push_back(output);
    }

    /// Members have changed.
    pub(super) fn choose_links_again(&mut self) {
        if self.members.gossip().neighbours().is_some() {
            self.links.beside = neighbours(self.me, self.members.staying());
        }
        self.choose_links();
        self.watch_links();
    }

    /// The ring or a group may have changed.
    pub(super) fn choose_links(&mut self) {
        let needed = self.members.gossip().neighbours().map(|near| {
            near.chain(self.links.beside.iter().copied()).chain(self.fellows()).collect::<BTreeSet<_>>()
        });
        let changed: Vec<NodeId> = match (&self.links.needed, &needed) {
            (None, None) => return,
            (Some(before), Some(after)) => before.symmetric_difference(after).copied().collect(),
            _ => self.members.staying().collect(),
        };
        self.links.needed = needed;
        for node in changed {
            self.tell_link(node);
        }
    }

    /// Says which links need heartbeats. In a large swarm, gossip itself relies on them; and a member without data has no
    /// fellows that would notice its death.
    pub(super) fn watch_links(&mut self) {
        let is_small = !self.is_sparse();
        let is_well = |member: &Member| is_small && member.state == MemberState::Alive && member.weight > 0;
        let changes = self.peers.watch(|node| self.members.get(node).is_some_and(is_well));
        self.outputs.extend(changes.map(|(node, is_watched)| Output::Watch { node, is_watched }));
    }

    /// The nodes that hold the partitions of this one, or should.
    fn fellows(&self) -> Vec<NodeId> {
        let mut fellows = Vec::new();
        for partition in self.partition_ids() {
            let wanted = self.placed_for(partition);
            if let Some(group) = self.driver.group(partition) {
                fellows.extend(self.with_room(self.targets(partition, &group.voters), &group));
                fellows.extend(group.voters.iter().chain(&group.outgoing).chain(&group.learners));
            } else if wanted.contains(&self.me) {
                fellows.extend(wanted);
            }
        }
        fellows
    }

    /// Offers to close the links with spare members.
    pub(crate) fn offer_links(&mut self, now: Timestamp) {
        self.links.calling.retain(|_, until| now < *until);
        self.links.unsent.clear();
        if self.members.has_neighbours(&self.peers) {
            let spare: Vec<_> = self.peers.linked().filter(|node| self.is_spare(*node)).collect();
            let offer = |to| Output::SendIfUnused { to, message: Message::Spare { swarm: self.id } };
            self.outputs.extend(spare.into_iter().map(offer));
        }
    }

    /// A member doesn't need its link with this node.
    pub(crate) fn link_offered(&mut self, node: NodeId) {
        if self.is_spare(node) && self.members.has_neighbours(&self.peers) {
            self.outputs.push_back(Output::CloseIfUnused { node });
        }
    }

    /// Sends a message to a member that this node [`reaches`](Self::reaches), now or as soon as it is linked.
    pub(super) fn send_or_dial(&mut self, to: NodeId, message: Message) {
        if self.is_spare(to) {
            self.outputs.push_back(Output::Dial { node: to });
        }
        if self.peers.is_linked(to) {
            self.outputs.push_back(Output::Send { to, message });
        } else if self.links.unsent.values().map(Vec::len).sum::<usize>() < MAX_UNSENT {
            self.links.unsent.entry(to).or_default().push(message);
        }
    }

    /// Whether earlier messages still wait for the link with a member.
    pub(super) fn has_unsent(&self, to: NodeId) -> bool {
        self.links.unsent.contains_key(&to)
    }

    /// The swarm has dissolved: its members may turn up in another one.
    pub(super) fn forget_spare(&mut self) {
        let spare: Vec<_> = self.members.staying().filter(|node| !self.is_needed(*node)).collect();
        self.outputs.extend(spare.into_iter().map(|node| Output::Forget { node }));
    }

    pub(super) fn send_unsent(&mut self, to: NodeId) {
        let unsent = self.links.unsent.remove(&to).unwrap_or_default();
        self.outputs.extend(unsent.into_iter().map(|message| Output::Send { to, message }));
    }

    /// A dial has failed.
    pub(crate) fn not_linked(&mut self, node: NodeId, now: Timestamp) {
        let is_for_request = self.is_spare(node) && !self.links.calling.contains_key(&node);
        if !is_for_request || now < self.links.next_call_back || !self.members.has_neighbours(&self.peers) {
            return;
        }
        self.links.next_call_back = now + CALL_BACK_INTERVAL;
        let present = self.members.gossip().members().filter(|member| member.state.is_present());
        let mut between = neighbours(node, present.map(|member| member.node));
        between.retain(|other| self.reaches(*other));
        if let Some(between) = between.into_iter().choose(&mut self.rng) {
            self.links.calling.insert(between, now + DIALLING);
            self.send_or_dial(between, Message::CallBack { swarm: self.id, caller: self.me, called: node });
        }
    }

    /// This node has tried whether a linked member can be dialled.
    pub(crate) fn dialled_back(&mut self, node: NodeId, has_answered: bool, now: Timestamp) {
        self.peers.note_dial_back(node, has_answered, now);
    }

    /// `caller` cannot dial `called`.
    pub(crate) fn call_back(&mut self, from: NodeId, caller: NodeId, called: NodeId, now: Timestamp) {
        if called == self.me && self.is_spare(caller) {
            self.links.calling.insert(caller, now + DIALLING);
            self.outputs.push_back(Output::Dial { node: caller });
        } else if from == caller && self.peers.is_linked(called) {
            let message = Message::CallBack { swarm: self.id, caller, called };
            self.outputs.push_back(Output::Send { to: called, message });
        }
    }
}
