//! What a member reports: its view of the swarm, the status of its replicas, and its counters.

use std::collections::BTreeMap;

use crate::swarm::JoinedMember;
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_core::time::Timestamp;
use roundtable_ring::Span;
use roundtable_wire::{MemberView, PartitionStatus, SwarmView};

impl JoinedMember {
    /// This node's view of the swarm, by which clients route requests: the members, and the leader of each partition.
    pub fn view(&self, now: Timestamp) -> SwarmView {
        let on_ring = |node: NodeId| self.placement.ring().members().contains(&node);
        let known = self.members.all().filter(|member| self.members.is_listed(member.node, &self.peers)).map(
            |member| MemberView {
                node: member.node,
                addresses: member.addresses.clone(),
                weight: member.weight,
                state: member.state,
                since_ms: Some(u64::try_from(now.since(member.since).as_millis()).unwrap_or(u64::MAX)),
                draining: member.draining,
                on_ring: on_ring(member.node),
            },
        );
        let unknown = self.members.unknown().map(|member| MemberView {
            node: member.node,
            addresses: member.addresses.clone(),
            weight: member.weight,
            state: MemberState::Dead,
            since_ms: None,
            draining: false,
            on_ring: on_ring(member.node),
        });
        let members = known.chain(unknown).collect();
        // The driver knows best what this node leads.
        let may_lead = |node: &NodeId| {
            let is_present = || self.members.get(*node).is_some_and(|member| member.state.is_present());
            *node != self.me && (self.peers.is_linked(*node) || is_present())
        };
        let leaders = self
            .layout
            .division()
            .spans()
            .map(Span::id)
            .map(|partition| {
                let known = || self.leaders.of(partition).filter(may_lead);
                self.driver.leader(partition).or_else(known)
            })
            .collect();
        SwarmView {
            swarm: self.id,
            name: self.name.clone(),
            partitions: self.partitions(),
            node: self.me,
            members,
            leaders,
        }
    }

    /// How often this node became the leader of a partition.
    pub fn elections(&self) -> u64 {
        self.leaders.elections
    }

    /// Holders and waiters of locks, in the partitions that this node leads.
    pub(crate) fn claims(&self) -> u64 {
        let led =
            self.leaders.partition_ids().filter(|partition| self.driver.leader(*partition) == Some(self.me));
        led.filter_map(|partition| self.driver.state(partition)).map(|state| state.claims() as u64).sum()
    }

    /// Requests that wait for a change.
    pub(crate) fn watches(&self) -> u64 {
        self.waits.len() as u64
    }

    pub(crate) fn status(&self) -> Vec<PartitionStatus> {
        let mut groups: BTreeMap<_, _> = self
            .leaders
            .partition_ids()
            .filter_map(|id| {
                Some((self.layout.number_of(id), (self.driver.group(id)?, self.driver.quorum(id))))
            })
            .collect();
        groups.extend(self.kept_by_others().map(|(id, _, group)| (self.layout.number_of(id), (group, None))));
        let mut replicas: Vec<PartitionStatus> = groups
            .into_iter()
            .map(|(partition, (group, quorum))| {
                let (voters, learners) =
                    quorum.map_or((group.voters, group.learners), |quorum| quorum.to_lists());
                let refused = group.progress.iter().filter(|replica| replica.too_large);
                PartitionStatus {
                    partition,
                    leader: group.leader,
                    has_quorum: group.has_quorum,
                    voters,
                    learners,
                    keys: group.keys as u64,
                    bytes: group.bytes as u64,
                    applied: group.applied,
                    log_entries: group.log_entries as u64,
                    lag: group.progress.iter().map(|replica| replica.lag).max().unwrap_or_default(),
                    term: group.term,
                    last: group.last,
                    damaged: group.damaged,
                    too_large_for: refused.map(|replica| replica.node).collect(),
                }
            })
            .collect();
        replicas.extend(
            self.missed_children().map(|id| PartitionStatus::without_state(self.layout.number_of(id))),
        );
        replicas.sort_by_key(|replica| replica.partition);
        replicas
    }
}
