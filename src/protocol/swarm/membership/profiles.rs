//! Tracks each member's *profile*: its labels, and whether it has stopped rather than crashed.
//!
//! A [`Profile`] holds for one incarnation of a member, and is sent just before that member's host (its machine and
//! zone). So a node that knows the host knows the labels, and a restart ends the profile. A running member without
//! labels has no profile, and costs nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::Output;
use crate::swarm::JoinedMember;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::member::MemberState;
use roundtable_core::multiaddr::is_loopback;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_ring::Hosts;
use roundtable_wire::{
    Labels, MAX_PROFILES, MAX_SHOWN_MEMBERS, MemberInfo, MemberList, Message, Presence, Profile, Refusal,
};

/// The time that a node needs to hear of all members after its start, or to hear the host of a new member.
const LEARNING: Duration = Duration::from_secs(5);

/// The known profiles of the members, including this node's. A profile has a member's labels, and says whether the
/// member has announced a stop.
#[derive(Debug)]
pub(crate) struct Profiles {
    known: VecMap<NodeId, Profile>,
    /// The members whose labels may be outdated: they had a profile (labels, or an announced stop) when they died, and
    /// have not sent their metadata since. Gossip may report a member's return before its new profile arrives.
    doubted: BTreeSet<NodeId>,
}

impl Profiles {
    pub(crate) fn new(me: NodeId, start: u64, labels: &Labels) -> Self {
        let own = (!labels.is_empty()).then(|| (me, Profile { start, labels: labels.clone(), stops: false }));
        Self { known: own.into_iter().collect(), doubted: BTreeSet::new() }
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<&Profile> {
        self.known.get(&node)
    }

    pub(crate) fn stops(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|profile| profile.stops)
    }

    /// Merges a profile that another member has passed on. Returns whether it has changed the known one.
    fn merge(&mut self, node: NodeId, mut heard: Profile, hosts: &Hosts) -> bool {
        match self.get(node) {
            _ if hosts.get(&node).is_some_and(|host| heard.start < host.start) => return false,
            Some(known) if heard.start < known.start => return false,
            Some(known) if heard.start == known.start => {
                heard.stops |= known.stops;
                if !known.labels.is_empty() {
                    heard.labels = known.labels.clone();
                }
            }
            None if self.known.len() >= MAX_SHOWN_MEMBERS => return false,
            _ => {}
        }
        self.known.insert(node, heard.clone()) != Some(heard)
    }

    /// Notes whether a member `is_gone`, and so may return with other labels.
    pub(crate) fn set_doubt(&mut self, node: NodeId, is_gone: bool) {
        if is_gone && self.get(node).is_some() {
            self.doubted.insert(node);
        } else {
            self.doubted.remove(&node);
        }
    }

    /// Moves this node's profile to its new incarnation, so that it keeps its labels.
    pub(crate) fn set_run(&mut self, me: NodeId, start: u64) {
        if let Some(own) = self.known.get_mut(&me) {
            own.start = start;
        }
    }

    /// Notes the incarnation in a member's host, and drops a profile of another incarnation if the host `is_news`.
    /// Otherwise the profile stays, because it may belong to the next incarnation and have overtaken its host.
    pub(crate) fn note_run(&mut self, node: NodeId, start: u64, is_news: bool) {
        self.doubted.remove(&node);
        if is_news && self.get(node).is_some_and(|profile| profile.start != start) {
            self.known.remove(&node);
        }
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(NodeId) -> bool) {
        self.known.retain(|node, _| keep(*node));
        self.doubted.retain(|node| keep(*node));
    }

    /// The messages with the profiles of these members.
    pub(crate) fn about(&self, swarm: SwarmId, nodes: impl IntoIterator<Item = NodeId>) -> Vec<Message> {
        let known: Vec<_> =
            nodes.into_iter().filter_map(|node| Some((node, self.get(node)?.clone()))).collect();
        known.chunks(MAX_PROFILES).map(|part| Message::Profiles { swarm, profiles: part.to_vec() }).collect()
    }
}

impl JoinedMember {
    pub(crate) fn hear_profiles(&mut self, from: NodeId, profiles: Vec<(NodeId, Profile)>, now: Timestamp) {
        for (node, said) in profiles {
            let known = self.profiles.get(node);
            if node == self.me {
                let has_other_labels =
                    !said.labels.is_empty() && known.is_none_or(|own| own.labels != said.labels);
                if has_other_labels || said.stops && !self.stops.is_stopping() {
                    self.members.gossip_mut().outbid_earlier_run(said.start, now);
                }
                continue;
            }
            if node == from && known.is_some_and(|known| known.start >= said.start && *known != said) {
                // Only that member can refute it.
                let messages = self.profiles.about(self.id, [node]);
                self.outputs.extend(messages.into_iter().map(|message| Output::Send { to: node, message }));
            }
            self.note_profile(node, said);
        }
    }

    /// Gives this node other labels. They belong to an incarnation, so it takes a new one.
    pub(crate) fn set_labels(&mut self, labels: &Labels, now: Timestamp) -> Result<(), Refusal> {
        let me = self.members.get(self.me).filter(|me| me.state.is_present());
        let start = me.ok_or(Refusal::NotServing)?.incarnation;
        self.members.gossip_mut().outbid_earlier_run(start, now);
        self.profiles.known.remove(&self.me);
        self.profiles.known.extend(Profiles::new(self.me, start, labels).known);
        self.follow_incarnation();
        Ok(())
    }

    fn note_profile(&mut self, node: NodeId, profile: Profile) {
        if self.profiles.merge(node, profile, self.hosts.others()) {
            self.pass_host_on(node);
        }
    }

    /// Records that a linked member has announced its stop.
    pub(crate) fn hear_stop(&mut self, node: NodeId) {
        if let Some(start) = self.hosts.others().get(&node).map(|host| host.start) {
            self.note_profile(node, Profile { start, labels: Labels::default(), stops: true });
        }
    }

    /// Whether this node has just lost most of the members that it keeps links with, so that gossip may not reach it.
    fn has_lost_neighbours(&self, now: Timestamp) -> bool {
        let wanted = self.members.gossip().members().filter(|member| {
            let is_recent = member.state.is_present()
                || member.state == MemberState::Dead && now < member.since + LEARNING;
            is_recent && self.links.is_needed(member.node) && !self.profiles.stops(member.node)
        });
        let (reached, lost): (Vec<_>, Vec<_>) = wanted.partition(|member| member.state == MemberState::Alive);
        lost.len() > reached.len()
    }

    /// The list of members for applications. A new member is listed, and a dead one is listed as alive again, as soon
    /// as its name and labels are known.
    pub(crate) fn member_list(&self, now: Timestamp) -> MemberList {
        let is_new = |node| self.members.get(node).is_some_and(|it| now < it.since + LEARNING);
        let view = self.view(now);
        let is_learning = is_new(self.me) || self.has_lost_neighbours(now);
        let is_complete = !is_learning && !view.is_cut_off(|node| self.profiles.stops(node));
        let mut list = MemberList { members: Vec::new(), is_complete };
        for mut member in view.members {
            let node = member.node;
            let is_unheard = member.since_ms.is_none() && is_new(self.me);
            if is_unheard
                || member.state.is_present() && is_new(node) && self.hosts.get(node, &self.metadata).is_none()
            {
                list.is_complete = false;
                continue;
            }
            let presence = match member.state {
                MemberState::Left => Presence::Left,
                _ if self.profiles.stops(node) || node == self.me && self.stops.is_stopping() => {
                    Presence::Stopped
                }
                _ if self.profiles.doubted.contains(&node) && is_new(node) => Presence::Dead,
                MemberState::Dead => Presence::Dead,
                MemberState::Alive | MemberState::Suspect => Presence::Alive,
            };
            let machine = self.hosts.get(node, &self.metadata).and_then(|(host, _)| host.machine.as_ref());
            if machine
                .zip(self.metadata.own().host.machine.as_ref())
                .is_some_and(|(theirs, ours)| theirs != ours)
            {
                // A loopback address would lead to this machine instead of the member's.
                member.addresses.retain(|address| !is_loopback(address));
            }
            let name = if node == self.me {
                self.metadata.own().name.as_ref()
            } else {
                self.hosts.names().get(&node)
            };
            let labels = self.profiles.get(node).map_or_default(|profile| profile.labels.clone());
            list.members.push(MemberInfo::new(node, name.cloned(), member.addresses, labels, presence));
        }
        list
    }
}
