//! Tracks the machine and zone of each member, and spreads that knowledge.
//!
//! Each member sends its own [`Host`] with its metadata. Members also pass on what they know and keep it on their
//! disks, so all compute the same ring, even with a member that is away. Hosts affect the ring only from level 2 on: a
//! leader with an older binary would move the replicas back.
//!
//! **What a member says about itself wins.** Its host and its profile (its labels, and whether it is stopping) carry
//! its incarnation in gossip, and the highest incarnation counts. A member may hear of an earlier run of itself with
//! the same incarnation or a higher one, for example after a rollback of its disk. It then takes a still higher
//! incarnation.

use std::collections::BTreeSet;

use super::metadata::KnownMetadata;
use super::peers::Peers;
use crate::Output;
use crate::swarm::{JoinedMember, KnownMembers, MemberNotes, NeededLinks, Profiles};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_ring::{Host, Hosts};
use roundtable_wire::{MAX_SHOWN_MEMBERS, Message, NodeName, StartPhase};

/// The machine, zone and name of each other member.
#[derive(Debug)]
pub(crate) struct KnownHosts {
    me: NodeId,
    swarm: SwarmId,
    // Invariant: this node is not among them, because its own metadata has its host.
    of: Hosts,
    names: VecMap<NodeId, NodeName>,
    /// The member with which this node last compared what they know about the members' machines and zones. The next
    /// comparison is with the next linked member, in the order of their ids.
    told_to: Option<NodeId>,
}

impl KnownHosts {
    pub(crate) fn new(me: NodeId, swarm: SwarmId) -> Self {
        Self { me, swarm, of: Hosts::new(), names: VecMap::new(), told_to: None }
    }

    fn resume(&mut self, others: Hosts, names: Vec<(NodeId, NodeName)>) {
        self.of = others;
        self.names = names.into_iter().collect();
    }

    pub(crate) fn check_invariants(&self) -> Checked {
        ensure!(!self.of.contains_key(&self.me));
        Ok(())
    }

    pub(crate) fn others(&self) -> &Hosts {
        &self.of
    }

    pub(crate) fn names(&self) -> &VecMap<NodeId, NodeName> {
        &self.names
    }

    /// The host and the name of a member, this node included.
    pub(crate) fn get<'a>(
        &'a self,
        node: NodeId,
        metadata: &'a KnownMetadata,
    ) -> Option<(&'a Host, Option<&'a NodeName>)> {
        if node == self.me {
            return Some((&metadata.own().host, metadata.own().name.as_ref()));
        }
        Some((self.of.get(&node)?, self.names.get(&node)))
    }

    /// Notes where a member runs, and its name. Returns whether that is news.
    fn note(&mut self, node: NodeId, host: Host, name: Option<NodeName>, profiles: &mut Profiles) -> bool {
        let has_room = self.of.len() < MAX_SHOWN_MEMBERS || self.of.contains_key(&node);
        if node == self.me || !has_room {
            return false;
        }
        profiles.note_run(node, host.start, self.of.get(&node).is_none_or(|known| known.start != host.start));
        if self.of.get(&node) == Some(&host) && self.names.get(&node) == name.as_ref() {
            return false;
        }
        self.of.insert(node, host);
        match name {
            Some(name) => self.names.insert(node, name),
            None => self.names.remove(&node),
        };
        true
    }

    pub(crate) fn is_durable(&self, node: NodeId, metadata: &KnownMetadata) -> bool {
        self.get(node, metadata).is_some_and(|(host, _)| host.durable)
    }

    /// The messages with the profiles and hosts of these members.
    pub(crate) fn about(
        &self,
        nodes: impl Iterator<Item = NodeId>,
        metadata: &KnownMetadata,
        members: &KnownMembers,
        profiles: &Profiles,
    ) -> Vec<Message> {
        let known = |node| self.get(node, metadata).map(|(host, name)| (node, host.clone(), name.cloned()));
        let nodes = nodes.filter(|node| *node != self.me || !members.is_listening());
        let hosts: Vec<_> = nodes.filter_map(known).take(MAX_SHOWN_MEMBERS).collect();
        let mut messages = profiles.about(self.swarm, hosts.iter().map(|(node, ..)| *node));
        messages.push(Message::Hosts { swarm: self.swarm, hosts });
        messages
    }

    /// The hosts as the members have reported them, including this node's.
    pub(crate) fn told(&self, metadata: &KnownMetadata) -> Hosts {
        let others = self.of.iter().take(MAX_SHOWN_MEMBERS - 1).map(|(node, host)| (*node, host.clone()));
        others.chain([(self.me, metadata.own().host.clone())]).collect()
    }

    /// The hosts of the members, with the current names of their machines. A reboot renames a machine, and members that
    /// are not back since the reboot still have the old name.
    pub(crate) fn current(
        &self,
        metadata: &KnownMetadata,
        links: &NeededLinks,
        members: &KnownMembers,
        peers: &Peers,
    ) -> Hosts {
        let mut hosts = self.told(metadata);
        let here = hosts
            .iter()
            .filter(|(node, _)| links.is_here(**node, members, peers))
            .map(|(_, host)| host.clone());
        let renamed: VecMap<_, _> = here.filter_map(|host| host.previous_machine.zip(host.machine)).collect();
        for (_, host) in hosts.iter_mut().filter(|(node, _)| !links.is_here(**node, members, peers)) {
            if let Some(name) = host.machine.as_ref().and_then(|name| renamed.get(name)) {
                host.machine = Some(name.clone());
            }
        }
        hosts
    }

    /// Forgets the hosts of nodes that are no members. Returns the linked member whose turn it is to compare the
    /// remaining hosts.
    pub(crate) fn tidy_up(
        &mut self,
        members: &KnownMembers,
        peers: &Peers,
        profiles: &mut Profiles,
    ) -> Option<NodeId> {
        let staying: BTreeSet<NodeId> = members.staying().collect();
        self.of.retain(|node, _| staying.contains(node) || peers.is_linked(*node));
        self.names.retain(|node, _| self.of.contains_key(node) || members.get(*node).is_some());
        profiles.retain(|node| self.of.contains_key(&node) || members.get(node).is_some());
        let later = peers.linked().find(|node| *node > self.told_to.unwrap_or(self.me));
        self.told_to = Some(later.or(peers.linked().next())?);
        self.told_to
    }

    /// The hosts that count for placement; `None` below level 2.
    pub(crate) fn placing(
        &self,
        metadata: &KnownMetadata,
        links: &NeededLinks,
        members: &KnownMembers,
        peers: &Peers,
    ) -> Option<Hosts> {
        metadata
            .own()
            .level
            .spreads_replicas()
            .then(|| members.of_holders(self.current(metadata, links, members, peers)))
    }
}

impl JoinedMember {
    /// This node and the others that have told a name.
    pub(crate) fn names(&self) -> Vec<(NodeId, NodeName)> {
        let own = self.metadata.own().name.iter().map(|name| (&self.me, name));
        let known = own.chain(self.hosts.names()).map(|(node, name)| (*node, name.clone()));
        known.chain(self.members.past.names().filter(|(node, _)| !self.members.knows(*node))).collect()
    }

    /// Continues with what this node knew about the members before it restarted.
    pub(crate) fn resume_hosts(&mut self, mut hosts: Hosts, notes: MemberNotes) {
        if let Some(before) = hosts.remove(&self.me) {
            self.metadata.resume(before);
        }
        self.hosts.resume(hosts, notes.names);
        self.members.past = notes.past;
        self.start_phase = if notes.is_joining { StartPhase::Joining } else { StartPhase::Returning };
        self.placement.mark_stale();
    }

    pub(crate) fn note_host(&mut self, node: NodeId, host: Host, name: Option<NodeName>) {
        if self.hosts.note(node, host, name, &mut self.profiles) {
            self.placement.mark_stale();
            self.pass_host_on(node);
        }
    }

    pub(crate) fn pass_host_on(&mut self, node: NodeId) {
        if self.is_sparse() && self.hosts.others().contains_key(&node) {
            self.news.hosts.insert(node);
        }
    }

    /// Merges the hosts and names that another member has passed on.
    pub(crate) fn hear_hosts(&mut self, hosts: Vec<(NodeId, Host, Option<NodeName>)>, now: Timestamp) {
        for (node, host, name) in hosts {
            if node == self.me {
                if host != self.metadata.own().host {
                    self.members.gossip_mut().outbid_earlier_run(host.start, now);
                }
                continue;
            }
            if self.peers.is_linked(node)
                && self.hosts.others().get(&node).is_some_and(|it| it.start < host.start)
            {
                self.ask_to_refute(node, host);
                continue;
            }
            // An older binary keeps no names on its disk.
            let is_newer = |(known, known_name): (&Host, Option<&NodeName>)| {
                (known.start, known_name.is_some()) < (host.start, name.is_some())
                    && !self.peers.is_linked(node)
            };
            if self.hosts.get(node, &self.metadata).is_none_or(is_newer) {
                self.note_host(node, host, name);
            }
        }
    }

    /// Tells a linked member what other members say about its host, so that it can refute that. Otherwise, their
    /// version would win over the member's own.
    pub(crate) fn ask_to_refute(&mut self, node: NodeId, said: Host) {
        let message = Message::Hosts { swarm: self.id, hosts: vec![(node, said, None)] };
        self.outputs.push_back(Output::Send { to: node, message });
    }

    /// Announces this node's host and profile again if gossip has given it another incarnation.
    pub(crate) fn follow_incarnation(&mut self) {
        let me =
            self.members.get(self.me).filter(|me| me.state.is_present() && !planted(Mutation::RunNotRefuted));
        if let Some(start) = me.map(|me| me.incarnation)
            && self.metadata.set_run(start)
        {
            self.profiles.set_run(self.me, start);
            self.repeat_metadata();
        }
    }

    pub(crate) fn tell_hosts(&mut self, to: NodeId) {
        let messages = self.hosts.about(
            std::iter::once(self.me).chain(self.hosts.others().keys().copied()),
            &self.metadata,
            &self.members,
            &self.profiles,
        );
        self.outputs.extend(messages.into_iter().map(|message| Output::Send { to, message }));
    }

    /// Sends a member all known hosts. In a large swarm, it sends checksums first, and the hosts only if those differ.
    pub(crate) fn compare_hosts(&mut self, to: NodeId) {
        if self.is_sparse() { self.tell_checksums(to, true) } else { self.tell_hosts(to) }
    }
}
