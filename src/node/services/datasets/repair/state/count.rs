//! What a node reports about its blocks.
//!
//! A count never overstates the copies: what the node has not found out counts as missing. So that it rarely understates
//! them, a request first lets the node look at what has changed, for a limited time.

use std::collections::BTreeMap;

use super::super::peers::Peer;
use super::super::plan::Lack;
use super::super::task::Lane;
use super::RepairState;
use roundtable_core::id::NodeId;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_protocol::StrandedBlocks;
use roundtable_wire::{BlockRefusal, CopyGroup, MAX_COPY_GROUPS, PeerBlocks};

impl RepairState {
    /// Begins to bring the count up to date. Note the index and the `RepairContext` first.
    pub(in super::super) fn begin_count(&mut self, afresh: bool, now: Timestamp) {
        for dataset in self.datasets.values_mut().filter(|_| !planted(Mutation::NewDatasetNotCounted)) {
            dataset.existence.doubt(now);
        }
        self.plan(now);
        for (node, lacks_blocks) in self.concerned() {
            if let Some(peer) = self.peers.get_mut(&node) {
                peer.is_doubted |= afresh || lacks_blocks;
            }
        }
    }

    /// Whether waiting would not improve the count. Call [`tasks`](Self::tasks) first.
    pub(in super::super) fn is_counted(&self, now: Timestamp) -> bool {
        let is_asked = |(node, peer): (&NodeId, &Peer)| {
            !peer.is_silent() && self.in_flight.contains(&Lane::Questions(*node))
        };
        self.awaited_polls.is_empty()
            && !self.peers.iter().any(is_asked)
            && !self.datasets.values().any(|dataset| dataset.existence.holds_up_count(now))
    }

    /// The time for a count is over. Members whose polls it has waited for in vain no longer count.
    pub(in super::super) fn end_count(&mut self, now: Timestamp) {
        for node in std::mem::take(&mut self.awaited_polls) {
            self.change_peer(node, |peer| peer.note_silence(now));
        }
        self.plan(now);
    }

    /// What the other members lack, and which of them hold the blocks.
    pub(in super::super) fn count(&self) -> (Vec<PeerBlocks>, Vec<CopyGroup>) {
        let mut groups: BTreeMap<&[NodeId], u64> = BTreeMap::new();
        let mut lacks: BTreeMap<NodeId, Lack> = BTreeMap::new();
        let mut unsure = 0;
        for (_, dataset) in self.datasets.iter().filter(|(id, dataset)| dataset.is_counted(**id)) {
            let Some(plan) = dataset.plan.as_ref().filter(|_| !dataset.existence.may_be_sealed()) else {
                unsure += dataset.stored.blocks.len() as u64;
                continue;
            };
            for (holders, blocks) in &plan.groups {
                let has_room = groups.len() < MAX_COPY_GROUPS - 1 || groups.contains_key(&holders[..]);
                *groups.entry(if has_room { holders } else { &[] }).or_default() += blocks;
            }
            for (node, lack) in &plan.peers {
                let sum = lacks.entry(*node).or_default();
                sum.blocks += lack.blocks;
                sum.awaited += lack.awaited;
            }
        }
        if unsure > 0 {
            *groups.entry(&[]).or_default() += unsure;
        }
        let nodes: Vec<NodeId> =
            self.peers.keys().copied().filter(|_| !groups.is_empty() || !lacks.is_empty()).collect();
        let peers = nodes.iter().zip(self.peers.values()).map(|(node, peer)| {
            let lack = lacks.get(node).copied().unwrap_or_default();
            PeerBlocks {
                node: *node,
                losses: peer.losses().filter(|_| lacks.contains_key(node)),
                awaited: lack.awaited + unsure,
                refused: peer.refusal.clone().filter(|_| lack.blocks > 0).map(|why| (lack.blocks, why)),
            }
        });
        let position = |node: &NodeId| u32::try_from(nodes.binary_search(node).ok()?).ok();
        let group = |(holders, blocks): (&[NodeId], u64)| CopyGroup {
            peers: holders.iter().filter_map(position).collect(),
            blocks,
        };
        (peers.collect(), groups.into_iter().map(group).collect())
    }

    /// The blocks that the node could not hand over.
    pub(in super::super) fn stranded(&self) -> StrandedBlocks {
        StrandedBlocks {
            all: self.plans().map(|plan| plan.stranded).sum(),
            unreadable: self.plans().map(|plan| plan.unreadable).sum(),
            unlisted: self.datasets.values().filter(|dataset| dataset.stored.is_unlisted).count(),
        }
    }

    /// The members that lack blocks of this node, and why each refuses them if it does.
    pub(in super::super) fn lacking(&self) -> impl Iterator<Item = (NodeId, Option<&BlockRefusal>)> {
        let lacking = self.concerned().into_iter().filter(|(_, lacks_blocks)| *lacks_blocks);
        lacking.map(|(node, _)| (node, self.peers.get(&node).and_then(|peer| peer.refusal.as_ref())))
    }
}
