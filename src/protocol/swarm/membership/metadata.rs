//! Keeps the metadata that members send each other about themselves: the protocol level, name, Redis port and host, and
//! how far the partitions have doubled.

use std::net::SocketAddr;

use super::peers::Peers;
use crate::swarm::{JoinedMember, KnownMembers};
use crate::{Output, ProtocolConfig};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_replication::{GroupStatus, MultiRaft};
use roundtable_ring::{Growth, Host};
use roundtable_wire::{Description, MemberMetadata, Message};

#[derive(Debug)]
pub(crate) struct KnownMetadata {
    me: NodeId,
    /// The highest protocol level that this binary supports.
    binary: Level,
    /// The level to which this binary raises a swarm by itself.
    floor: Level,
    // Invariant: own.level <= binary. Neither the level nor the growth goes back.
    own: MemberMetadata,
    told: VecMap<NodeId, MemberMetadata>,
}

impl KnownMetadata {
    pub(crate) fn new(me: NodeId, level: Level, host: Host, config: &ProtocolConfig) -> Self {
        let own = MemberMetadata {
            level,
            name: config.node_name.clone(),
            redis: None,
            host,
            growth: Growth::default(),
        };
        Self { me, binary: config.binary, floor: config.floor, own, told: VecMap::new() }
    }

    pub(crate) fn check_invariants(&self) -> Checked {
        ensure!(self.own.level <= self.binary);
        Ok(())
    }

    pub(crate) fn binary(&self) -> Level {
        self.binary
    }

    pub(crate) fn floor(&self) -> Level {
        self.floor
    }

    pub(crate) fn own(&self) -> &MemberMetadata {
        &self.own
    }

    /// Returns whether the level is higher than before.
    pub(crate) fn raise_level(&mut self, level: Level) -> bool {
        let is_higher = self.own.level < level;
        self.own.level = self.own.level.max(level);
        is_higher
    }

    pub(crate) fn grow(&mut self, growth: Growth) {
        debug_assert!(self.own.growth < growth);
        self.own.growth = growth;
    }

    /// Sets the incarnation in this node's host. Returns whether it has changed.
    pub(crate) fn set_run(&mut self, start: u64) -> bool {
        std::mem::replace(&mut self.own.host.start, start) != start
    }

    /// Sets the address of this node's Redis port. Returns whether it has changed.
    pub(crate) fn set_redis(&mut self, port: SocketAddr) -> bool {
        self.own.redis.replace(port) != Some(port)
    }

    /// Notes where this node ran before it restarted.
    pub(crate) fn resume(&mut self, before: Host) {
        let host = &mut self.own.host;
        host.previous_machine =
            if before.machine == host.machine { before.previous_machine } else { before.machine };
    }

    /// Stores a member's metadata. Returns whether it has changed.
    pub(crate) fn hear(&mut self, from: NodeId, metadata: MemberMetadata) -> bool {
        let is_news = self.told.get(&from) != Some(&metadata);
        self.told.insert(from, metadata);
        is_news
    }

    pub(crate) fn redis_of(&self, node: NodeId) -> Option<SocketAddr> {
        self.told.get(&node)?.redis
    }

    /// Forgets the metadata of nodes that are no longer members.
    pub(crate) fn forget_former(&mut self, members: &KnownMembers, peers: &Peers) {
        self.told.retain(|node, _| peers.is_linked(*node) || members.get(*node).is_some());
    }

    /// Whether a member is known to have this node's level on its disk.
    pub(crate) fn has_level(&self, node: NodeId) -> bool {
        self.level_of(node) >= self.own.level
    }

    fn level_of(&self, node: NodeId) -> Level {
        if node == self.me {
            self.own.level
        } else {
            self.told.get(&node).map_or(Level::ONE, |metadata| metadata.level)
        }
    }

    /// Raises the level of a partition that this node leads, and whose replicas are not changing. Returns whether the
    /// raise is in progress.
    pub(crate) fn raise_partition(
        &self,
        partition: PartitionId,
        group: &GroupStatus,
        peers: &Peers,
        driver: &mut MultiRaft,
        now: Timestamp,
    ) -> bool {
        let replicas = || group.voters.iter().chain(&group.learners).copied();
        let has_floor = |node| self.level_of(node) >= self.floor || node != self.me && !peers.is_linked(node);
        let level = if replicas().all(|node| self.has_level(node)) {
            if planted(Mutation::EntryBeforeFinish) { self.binary } else { self.own.level }
        } else if replicas().all(has_floor) {
            self.floor
        } else {
            return false;
        };
        let is_due = driver.state(partition).is_some_and(|state| state.level() < level);
        if is_due {
            driver.raise_level(partition, level, now);
        }
        is_due
    }
}

impl JoinedMember {
    /// A member has told its facts.
    pub(crate) fn hear_metadata(&mut self, from: NodeId, metadata: MemberMetadata, now: Timestamp) {
        self.finish(metadata.level);
        self.hear_growth(metadata.growth, now);
        let would_win = |known: &&Host| known.start >= metadata.host.start && **known != metadata.host;
        if let Some(known) = self.hosts.others().get(&from).filter(would_win) {
            self.ask_to_refute(from, known.clone());
        }
        self.note_host(from, metadata.host.clone(), metadata.name.clone());
        if self.peers.is_stopping(from) {
            self.hear_stop(from);
        }
        if self.metadata.hear(from, metadata) {
            self.placement.reconcile_soon(now + crate::swarm::STEP_INTERVAL);
        }
    }

    /// Tells all linked members this node's facts.
    pub(crate) fn repeat_metadata(&mut self) {
        for node in self.peers.linked().collect::<Vec<_>>() {
            self.tell_metadata(node);
        }
    }

    /// Notes this node's Redis port, and returns those of the linked members.
    pub(crate) fn redis_ports(&mut self, own: SocketAddr) -> Vec<(NodeId, SocketAddr)> {
        if self.metadata.set_redis(own) {
            self.repeat_metadata();
        }
        self.peers.linked().filter_map(|node| Some((node, self.metadata.redis_of(node)?))).collect()
    }

    pub(crate) fn tell_metadata(&mut self, to: NodeId) {
        if !self.members.is_listening() {
            self.tell_policy(to);
            let profile = self.profiles.about(self.id, [self.me]);
            self.outputs.extend(profile.into_iter().map(|message| Output::Send { to, message }));
            let message = Message::Metadata { swarm: self.id, metadata: self.metadata.own().clone() };
            self.outputs.push_back(Output::Send { to, message });
        }
    }

    pub(crate) fn describe(&self) -> Description {
        let level_of =
            |partition| Some((self.layout.number_of(partition), self.driver.state(partition)?.level()));
        let partitions = self.driver.replicas().filter_map(level_of).collect();
        Description {
            program: self.metadata.binary(),
            metadata: self.metadata.own().clone(),
            partitions,
            hosts: self
                .hosts
                .current(&self.metadata, &self.links, &self.members, &self.peers)
                .into_iter()
                .collect(),
            disk_hangs: self.disk_hangs(),
            has_older_clients: false,
        }
    }
}
