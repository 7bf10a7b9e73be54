//! Where the members run, and what that means for placement.
//!
//! Each member tells its own [`Host`] with its facts. Members also pass on what they know and keep it on their disks,
//! so all compute the same ring, even with a member that is away. Hosts count only from level 2 on: a leader with an
//! older program would move the replicas back.
//!
//! **The death of one of three domains moves nothing.** With one replica in each, the dead domain may return and stand
//! in for either of the others. With its replicas rebuilt in those two, it could not. So a group waits for a durable
//! voter there, until a third domain has members again or the voter is expelled or removed.

use std::collections::BTreeSet;

use super::{JoinedSwarm, MemberNotes};
use crate::protocol::Output;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::level::Level;
use roundtable_core::ring::{Domain, Host, Hosts};
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::{MAX_SHOWN_MEMBERS, Message, NodeName, StartPhase};

/// Where the other members run, and their names.
#[derive(Debug, Default)]
pub(super) struct KnownHosts {
    pub(super) of: Hosts,
    pub(super) names: VecMap<NodeId, NodeName>,
    /// The member that this node last compared them with.
    told_to: Option<NodeId>,
}

impl JoinedSwarm {
    /// Continues with what this node knew about the members before it restarted.
    pub(crate) fn resume_hosts(&mut self, mut hosts: Hosts, notes: MemberNotes) {
        if let Some(before) = hosts.remove(&self.me) {
            self.facts.resume(before);
        }
        self.hosts.of = hosts;
        self.hosts.names = notes.names.into_iter().collect();
        self.start_phase = if notes.is_joining { StartPhase::Joining } else { StartPhase::Returning };
        self.placement.is_stale = true;
    }

    /// Notes where a member runs, and its name.
    pub(super) fn note_host(&mut self, node: NodeId, host: Host, name: Option<NodeName>) {
        let has_room = self.hosts.of.len() < MAX_SHOWN_MEMBERS || self.hosts.of.contains_key(&node);
        if node == self.me || !has_room {
            return;
        }
        self.profiles.note_run(node, host.start);
        if self.host_of(node) == Some((&host, name.as_ref())) {
            return;
        }
        self.placement.is_stale = true;
        self.hosts.of.insert(node, host);
        match name {
            Some(name) => self.hosts.names.insert(node, name),
            None => self.hosts.names.remove(&node),
        };
        self.pass_host_on(node);
    }

    pub(super) fn pass_host_on(&mut self, node: NodeId) {
        if self.is_sparse() && self.hosts.of.contains_key(&node) {
            self.news.hosts.insert(node);
        }
    }

    /// The host and the name of a member, this node included.
    pub(super) fn host_of(&self, node: NodeId) -> Option<(&Host, Option<&NodeName>)> {
        if node == self.me {
            return Some((&self.facts.own().host, self.facts.own().name.as_ref()));
        }
        Some((self.hosts.of.get(&node)?, self.hosts.names.get(&node)))
    }

    /// A member has passed on what it knows.
    pub(super) fn hear_hosts(&mut self, hosts: Vec<(NodeId, Host, Option<NodeName>)>) {
        for (node, host, name) in hosts {
            // An older program keeps no names on its disk.
            let is_newer = |(known, known_name): (&Host, Option<&NodeName>)| {
                (known.start, known_name.is_some()) < (host.start, name.is_some())
                    && !self.peers.is_linked(node)
            };
            if self.host_of(node).is_none_or(is_newer) {
                self.note_host(node, host, name);
            }
        }
    }

    /// The messages with the profiles and hosts of these members.
    pub(super) fn about_hosts(&self, nodes: impl Iterator<Item = NodeId>) -> Vec<Message> {
        let known = |node| self.host_of(node).map(|(host, name)| (node, host.clone(), name.cloned()));
        let nodes = nodes.filter(|node| *node != self.me || !self.members.is_listening());
        let hosts: Vec<_> = nodes.filter_map(known).take(MAX_SHOWN_MEMBERS).collect();
        let mut messages = self.profiles.about(self.id, hosts.iter().map(|(node, ..)| *node));
        messages.push(Message::Hosts { swarm: self.id, hosts });
        messages
    }

    pub(super) fn tell_hosts(&mut self, to: NodeId) {
        let messages = self.about_hosts(std::iter::once(self.me).chain(self.hosts.of.keys().copied()));
        self.outputs.extend(messages.into_iter().map(|message| Output::Send { to, message }));
    }

    /// Sends a member all known hosts. In a large swarm, it sends checksums first, and the hosts only if those differ.
    pub(super) fn compare_hosts(&mut self, to: NodeId) {
        if self.is_sparse() { self.tell_checksums(to, true) } else { self.tell_hosts(to) }
    }

    /// Forgets the hosts of nodes that are no members, and compares the rest with the next linked member in turn.
    pub(super) fn repeat_hosts(&mut self) {
        let members: BTreeSet<NodeId> = self.members.staying().collect();
        self.hosts.of.retain(|node, _| members.contains(node) || self.peers.is_linked(*node));
        self.hosts
            .names
            .retain(|node, _| self.hosts.of.contains_key(node) || self.members.get(*node).is_some());
        self.profiles.retain(|node| self.hosts.of.contains_key(&node) || self.members.get(node).is_some());
        let later = self.peers.linked().find(|node| *node > self.hosts.told_to.unwrap_or(self.me));
        let next = later.or(self.peers.linked().next());
        if let Some(to) = next {
            self.hosts.told_to = Some(to);
            self.compare_hosts(to);
        }
    }

    /// The hosts as the members have told them, this node's included.
    pub(super) fn told_hosts(&self) -> Hosts {
        let others =
            self.hosts.of.iter().take(MAX_SHOWN_MEMBERS - 1).map(|(node, host)| (*node, host.clone()));
        others.chain([(self.me, self.facts.own().host.clone())]).collect()
    }

    /// The hosts with the present names of their machines: members that are not back since a reboot have the old one.
    pub(super) fn current_hosts(&self) -> Hosts {
        let mut hosts = self.told_hosts();
        let here = hosts
            .iter()
            .filter(|(node, _)| self.links.is_here(**node, &self.members, &self.peers))
            .map(|(_, host)| host.clone());
        let renamed: VecMap<_, _> = here.filter_map(|host| host.previous_machine.zip(host.machine)).collect();
        for (_, host) in
            hosts.iter_mut().filter(|(node, _)| !self.links.is_here(**node, &self.members, &self.peers))
        {
            if let Some(name) = host.machine.as_ref().and_then(|name| renamed.get(name)) {
                host.machine = Some(name.clone());
            }
        }
        hosts
    }

    /// The hosts that count for placement; `None` below level 2.
    pub(super) fn placing_hosts(&self) -> Option<Hosts> {
        (self.level() >= Level::TWO).then(|| self.members.of_holders(self.current_hosts()))
    }

    /// The nodes that should hold a partition with these voters, the owner first.
    pub(super) fn targets(&self, partition: PartitionId, voters: &[NodeId]) -> Vec<NodeId> {
        let wanted = self.placed_for(partition);
        let waiting =
            Domain::ALL.into_iter().find_map(|kind| self.beside_absent_domain(kind, wanted, voters));
        waiting.unwrap_or_else(|| wanted.to_vec())
    }

    /// The targets of a group that waits for an absent voter in a third machine or zone: at most a minority of its
    /// replicas in each of the two others. `None`: that is not the case.
    fn beside_absent_domain(
        &self,
        kind: Domain,
        wanted: &[NodeId],
        voters: &[NodeId],
    ) -> Option<Vec<NodeId>> {
        let (hosts, members) = (&self.placement.hosts, self.placement.ring.members());
        let may_return = |node: &NodeId| {
            self.members.is_away(*node, &self.peers) && hosts.get(node).is_some_and(|host| host.durable)
        };
        // The nodes of a dead domain leave the ring one by one, so those still on it don't count.
        let is_dead = |domain: &_| {
            members.iter().all(|node| {
                kind.of(*node, hosts) != Some(*domain)
                    || !self.links.is_here(*node, &self.members, &self.peers)
            })
        };
        let unwanted = voters.iter().filter(|node| !wanted.contains(node) && may_return(node));
        let awaited = unwanted.filter_map(|node| kind.of(*node, hosts)).find(is_dead)?;
        let stays =
            |node: &&NodeId| members.binary_search(node).is_ok() && kind.of(**node, hosts) != Some(awaited);
        let replicas = self.members.policy().replicas();
        let mut domains = VecMap::new();
        let mut targets = Vec::new();
        for node in voters.iter().chain(wanted).chain(members).filter(stays) {
            let taken = domains.entry(kind.of(*node, hosts)?).or_insert(0);
            if *taken < replicas.minority() && !targets.contains(node) {
                *taken += 1;
                targets.push(*node);
            }
        }
        targets.sort_by_key(|node| (wanted.iter().position(|it| it == node).unwrap_or(usize::MAX), *node));
        if targets.len() > 2 {
            // Beside two targets, the voter stays anyway.
            targets.extend(voters.iter().filter(|node| !stays(node) && may_return(node)));
            targets.truncate(replicas.get());
        }
        (domains.len() == 2).then_some(targets)
    }

    /// Whether two nodes may fail together, while the rest of the swarm goes on.
    pub(super) fn fail_together(&self, one: NodeId, other: NodeId) -> bool {
        Domain::ALL.into_iter().any(|kind| {
            let domain = |node: &NodeId| kind.of(*node, &self.placement.hosts);
            let ours = domain(&one);
            ours.is_some()
                && ours == domain(&other)
                && self.placement.ring.members().iter().any(|node| domain(node) != ours)
        })
    }
}
