//! Spreads the partitions' leaders, and the members' machines and zones, through a large swarm.
//!
//! A member announces its own leaderships and host only to the nodes that it is linked with. So each node passes on to
//! its gossip neighbours what is new to it, once. A message may be lost, so on each new link, and every few seconds on
//! one existing link, two members compare checksums of what they know, and send all they know if the checksums differ.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::Output;
use crate::swarm::JoinedMember;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::member::MemberState;
use roundtable_core::time::Timestamp;
use roundtable_wire::{Checksums, Message};

/// The least time between two messages that pass on new leaders and hosts.
const NEWS_INTERVAL: Duration = Duration::from_millis(50);

/// The partitions with a new leader, and the members with a new host, that this node has yet to pass on to its gossip
/// neighbours.
#[derive(Debug, Default)]
pub(crate) struct PendingNews {
    pub(crate) leaders: BTreeSet<PartitionId>,
    pub(crate) hosts: BTreeSet<NodeId>,
    next: Timestamp,
}

impl PendingNews {
    pub(crate) fn next_due(&self) -> Timestamp {
        if self.leaders.is_empty() && self.hosts.is_empty() { Timestamp::NEVER } else { self.next }
    }
}

impl JoinedMember {
    /// Passes new leaders and hosts on to the gossip neighbours, unless this node has just done so.
    pub(crate) fn tell_news(&mut self, now: Timestamp) {
        if now < self.news.next_due() {
            return;
        }
        let next = PendingNews { next: now + NEWS_INTERVAL, ..PendingNews::default() };
        let PendingNews { leaders, mut hosts, .. } = std::mem::replace(&mut self.news, next);
        // Leave out nodes that are gone: members forget their hosts, and would keep teaching them to each other.
        hosts.retain(|node| self.members.stays(*node));
        let leaders = (!leaders.is_empty()).then(|| self.leaders.about(self.id, leaders.into_iter()));
        let hosts = (!hosts.is_empty())
            .then(|| self.hosts.about(hosts.into_iter(), &self.metadata, &self.members, &self.profiles));
        for to in self.members.gossip().listeners() {
            let messages = leaders.iter().chain(hosts.iter().flatten()).cloned();
            self.outputs.extend(messages.map(|message| Output::Send { to, message }));
        }
    }

    /// Merges the partitions' leaders that another member has passed on.
    pub fn hear_leaders(&mut self, leaders: Vec<(PartitionId, u64, NodeId)>) {
        for (partition, term, leader) in leaders {
            if self.leaders.get(partition).is_none_or(|(known, _)| known < term) {
                self.heard_leader(partition, term, leader);
            }
        }
    }

    fn checksums(&self) -> Checksums {
        let add = |sum, number: u64| crc32c::crc32c_append(sum, &number.to_be_bytes());
        let leaders = self.leaders.all().iter().map(|known| known.map_or(0, |(term, _)| term)).fold(0, add);
        let staying = self.members.gossip().members().filter(|member| member.state != MemberState::Left);
        let hosts =
            staying.filter_map(|member| Some((member.node, self.hosts.get(member.node, &self.metadata)?)));
        let hosts = hosts.fold(0, |sum, (node, (host, name))| {
            let sum = add(
                add(crc32c::crc32c_append(sum, &node.public_key()[..8]), host.start),
                name.is_some().into(),
            );
            // Below level 5, some members may know no profiles, and must still get the same sum.
            let profile = self.profiles.get(node).filter(|_| self.level().has_profiles());
            profile.map_or(sum, |it| add(add(sum, it.stops.into()), it.labels.is_empty().into()))
        });
        Checksums { leaders, hosts }
    }

    /// Sends a member the checksums of the known leaders and hosts, so that it can send what differs.
    pub(crate) fn tell_checksums(&mut self, to: NodeId, reply: bool) {
        let message = Message::Compare { swarm: self.id, checksums: self.checksums(), reply };
        self.outputs.push_back(Output::Send { to, message });
    }

    /// Compares a member's checksums with this node's, and sends the member the leaders or hosts if they differ.
    pub(crate) fn compare(&mut self, to: NodeId, theirs: Checksums, reply: bool) {
        let ours = self.checksums();
        if ours.leaders != theirs.leaders {
            let message = self.leaders.about(self.id, self.leaders.partition_ids());
            self.outputs.push_back(Output::Send { to, message });
        }
        if ours.hosts != theirs.hosts {
            self.tell_hosts(to);
        }
        if ours != theirs && reply {
            self.tell_checksums(to, false);
        }
    }
}
