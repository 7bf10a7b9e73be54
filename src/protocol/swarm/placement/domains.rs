//! Keeps the replicas of a Raft group in different *failure domains*, which are machines or zones, while members are
//! away.
//!
//! **If one of three domains fails, no replica moves.** While each domain has one replica, the failed domain may return
//! and form a majority with either of the other two. If its replicas were rebuilt in those two domains, it could not.
//! So a group waits for a durable voter in the failed domain, until a third domain has members again or the voter is
//! expelled or removed.

use crate::swarm::membership::peers::Peers;
use crate::swarm::{JoinedMember, KnownMembers, NeededLinks, ReplicaPlacement};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::vec_map::VecMap;
use roundtable_ring::Domain;

impl ReplicaPlacement {
    /// The targets of a group that waits for an absent voter in a third machine or zone: at most a minority of its
    /// replicas in each of the two others. `None`: that is not the case.
    pub(crate) fn beside_absent_domain(
        &self,
        kind: Domain,
        wanted: &[NodeId],
        voters: &[NodeId],
        links: &NeededLinks,
        members: &KnownMembers,
        peers: &Peers,
    ) -> Option<Vec<NodeId>> {
        let hosts = self.hosts();
        let on_ring = self.ring().members();
        let may_return =
            |node: &NodeId| members.is_away(*node, peers) && hosts.get(node).is_some_and(|host| host.durable);
        // The nodes of a dead domain leave the ring one by one, so those still on it don't count.
        let is_dead = |domain: &_| {
            on_ring
                .iter()
                .all(|node| kind.of(*node, hosts) != Some(*domain) || !links.is_here(*node, members, peers))
        };
        let unwanted = voters.iter().filter(|node| !wanted.contains(node) && may_return(node));
        let awaited = unwanted.filter_map(|node| kind.of(*node, hosts)).find(is_dead)?;
        let stays =
            |node: &&NodeId| on_ring.binary_search(node).is_ok() && kind.of(**node, hosts) != Some(awaited);
        let replicas = members.policy().replicas();
        let mut domains = VecMap::new();
        let mut targets = Vec::new();
        for node in voters.iter().chain(wanted).chain(on_ring).filter(stays) {
            let taken = domains.entry(kind.of(*node, hosts)?).or_insert(0);
            if *taken < replicas.minority() && !targets.contains(node) {
                *taken += 1;
                targets.push(*node);
            }
        }
        targets.sort_by_key(|node| (wanted.iter().position(|it| it == node).unwrap_or(usize::MAX), *node));
        if targets.len() > 2 {
            // With only two targets, the absent voter stays anyway.
            targets.extend(voters.iter().filter(|node| !stays(node) && may_return(node)));
            targets.truncate(replicas.get());
        }
        (domains.len() == 2).then_some(targets)
    }

    /// Whether two nodes may fail together, while the rest of the swarm continues.
    pub(crate) fn fail_together(&self, one: NodeId, other: NodeId) -> bool {
        Domain::ALL.into_iter().any(|kind| {
            let domain = |node: &NodeId| kind.of(*node, self.hosts());
            let ours = domain(&one);
            ours.is_some()
                && ours == domain(&other)
                && self.ring().members().iter().any(|node| domain(node) != ours)
        })
    }
}

impl JoinedMember {
    /// The nodes that should hold a partition with these voters, the owner first.
    pub(crate) fn targets(&self, partition: PartitionId, voters: &[NodeId]) -> Vec<NodeId> {
        let wanted = self.placement.placed_for(partition, &self.layout);
        let waiting = Domain::ALL.into_iter().find_map(|kind| {
            self.placement.beside_absent_domain(kind, wanted, voters, &self.links, &self.members, &self.peers)
        });
        waiting.unwrap_or_else(|| wanted.to_vec())
    }
}
