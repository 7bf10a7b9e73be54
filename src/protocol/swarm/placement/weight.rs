//! Decides whether this node holds data, that is, whether its weight is above 0.
//!
//! A member of weight 0 gossips, routes, serves ports and runs jobs, but is not on the ring. So it may vanish at any
//! time. An application that runs for seconds must have the weight 0: if it were a voter, its exit could cost a
//! partition its quorum.
//!
//! **The joining node decides, once, before any member knows it**, so no agreement is needed. It only listens to gossip
//! until it knows the members and which of them have disks. Without data it keeps listening until the swarm has level
//! 3, because older binaries take the weight 0 for 1.

use std::time::Duration;

use crate::swarm::JoinedMember;
use crate::{NodeEvent, Output};
use roundtable_core::id::NodeId;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;

/// How long a joining node waits to learn whether a member stores data on disk. It then decides by the other members'
/// responses, and asks again.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// In which swarms a joining node takes a share of the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TakesData {
    /// The node takes the share that its weight gives it, in any swarm.
    Always,
    /// The node takes its share unless at least half of the members with data store it on disk. This is the rule for a
    /// node in memory.
    UnlessOnDisks,
}

/// The state of a joining node that has not yet decided whether it will hold data.
#[derive(Debug)]
pub(crate) struct Undecided {
    /// The weight that the node takes if it decides to hold data.
    weight: u32,
    /// The members that this joining node has asked whether they store data on disk, each with its response if that has
    /// arrived. The node must ask because binaries of protocol level 1 don't announce whether they do.
    asked: VecMap<NodeId, Option<bool>>,
    /// When this joining node stops waiting for the members to say whether they store data on disk. `None`: it doesn't
    /// know the members yet.
    pub(crate) waits_until: Option<Timestamp>,
}

impl JoinedMember {
    /// Begins to choose this node's weight, when it joins the swarm or returns to it.
    pub(crate) fn choose_weight(&mut self, rule: TakesData, weight: u32, now: Timestamp) {
        if weight == 0 {
            self.outputs.push_back(Output::Event(NodeEvent::WithoutData));
        } else if rule == TakesData::Always {
            return;
        } else {
            self.undecided = Some(Undecided { weight, asked: VecMap::new(), waits_until: None });
        }
        self.members.gossip_mut().listen(now);
        self.place(now);
    }

    /// Whether this node has yet to choose its weight.
    pub(crate) fn is_undecided(&self) -> bool {
        self.undecided.is_some()
    }

    /// Handles the response to an [`Output::AskForDisk`].
    pub fn note_disk_of(&mut self, node: NodeId, is_durable: bool) {
        if let Some(answer) = self.undecided.as_mut().and_then(|undecided| undecided.asked.get_mut(&node)) {
            *answer = Some(is_durable);
        }
    }

    /// Becomes a member as soon as the weight is chosen and the swarm can take it.
    pub(crate) fn stop_listening(&mut self, now: Timestamp) {
        if !self.members.is_listening() {
            return;
        }
        let mut weight = 0;
        if let Some(mut undecided) = self.undecided.take() {
            match self.should_take_data(&mut undecided, now) {
                None => return self.undecided = Some(undecided),
                Some(true) => weight = undecided.weight,
                Some(false) => self.outputs.push_back(Output::Event(NodeEvent::WithoutData)),
            }
        }
        if weight > 0 || self.level().has_members_without_data() {
            self.members.gossip_mut().announce(weight, now);
            self.repeat_metadata();
            self.drain_membership(now);
        }
    }

    /// Whether this joining node should hold data. `None`: too little is known yet.
    fn should_take_data(&mut self, undecided: &mut Undecided, now: Timestamp) -> Option<bool> {
        if !self.members.gossip().has_heard_all() {
            undecided.waits_until = None;
            return None;
        }
        let is_late = *undecided.waits_until.get_or_insert(now + ANSWER_LIMIT) <= now;
        if is_late {
            undecided.waits_until = Some(now + ANSWER_LIMIT);
            undecided.asked.retain(|_, answer| answer.is_some());
        }
        // A leaving member counts: this node may be its only successor.
        let holders = self.members.gossip().members().filter(|member| {
            member.weight > 0
                && (member.state.is_present() || self.placement.ring().members().contains(&member.node))
        });
        let mut on_disks = 0;
        let mut in_memory = 0;
        let mut awaited = 0;
        for member in holders {
            let told = self.hosts.others().get(&member.node).map(|host| host.durable);
            match told.or_else(|| *undecided.asked.get(&member.node)?) {
                Some(true) => on_disks += 1,
                Some(false) => in_memory += 1,
                None if member.state.is_present() => {
                    awaited += 1;
                    if self.peers.is_linked(member.node)
                        && undecided.asked.insert(member.node, None).is_none()
                    {
                        self.outputs.push_back(Output::AskForDisk { node: member.node });
                    }
                }
                None => {}
            }
        }
        if awaited > 0 && (!is_late || on_disks + in_memory == 0) {
            return None;
        }
        if on_disks + in_memory == 0 {
            // The members with data are away, or have all left. In the second case, the node soon searches again.
            return (!self.is_deserted()).then_some(false);
        }
        Some(on_disks < in_memory || planted(Mutation::ProgramTakesData))
    }
}
