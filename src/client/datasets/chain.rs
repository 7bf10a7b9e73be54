//! Sends a new block along a chain of its replicas, so that it crosses each link once.
//!
//! **Method.** The sender gives the block to the head of the chain. That node stores it, and meanwhile does the same as
//! the sender with the rest of the chain. Its response names all nodes that have stored the block. If a head fails or is
//! overdue, the next node becomes the head. A node that has missed a block goes to the end of later chains, where nobody
//! waits long for it. So a slow or dead node costs at most the further copies that the sender would send without a chain.
//!
//! The sender's own link may be the slow one, and further copies would only slow it more. So until a block has shown how
//! fast the others are, a head is not overdue while its link is still taking data.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::transfer::{Answered, ROUND_LIMIT};
use super::{BlockTransfer, Placement};
use roundtable_core::dataset::MAX_BLOCK_BYTES;
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_net::Rpc as _;
use roundtable_wire::{BlockCopy, BlockRequest, BlockResponse};

/// A head has at least this time for each node of its chain. So a node goes round the next one before its own sender
/// goes round it.
const HOP_LIMIT: Duration = Duration::from_millis(400);
/// A head is overdue after so many times the duration of the last block.
const OVERDUE_FACTOR: u32 = 4;
/// Only a longer block shows how long others should take.
const MEASURED_BYTES: usize = MAX_BLOCK_BYTES / 2;
/// Time between two checks of whether a head is overdue.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// What a sender has learnt from its earlier blocks.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// How long the last large blocks took.
    last: Option<Duration>,
    /// The nodes that have missed their last block.
    laggards: BTreeSet<NodeId>,
}

impl Pace {
    /// Blocks that share a link take very different times, so one quick block counts only in part.
    fn note(&mut self, took: Duration) {
        self.last = Some(took.max(self.last.unwrap_or_default() / 2));
    }

    fn limit(&self, nodes: usize) -> Duration {
        let least = HOP_LIMIT * u32::try_from(nodes).unwrap_or(u32::MAX);
        self.last.map_or(2 * least, |last| least.max(OVERDUE_FACTOR * last))
    }
}

impl BlockTransfer {
    /// Does a member's part of a [`BlockRequest::Pass`]. Returns those of the nodes that have stored the block.
    pub async fn pass_on(&self, copy: &BlockCopy, nodes: &[NodeId], needed: usize) -> Vec<NodeId> {
        let knows_all = |placement: &Placement| nodes.iter().all(|node| placement.is_holder(*node));
        let placement = match self.placement(false).await {
            Ok(placement) if !knows_all(&placement) => self.placement(true).await,
            found => found,
        };
        let Ok(placement) = placement else { return Vec::new() };
        self.pass(&placement, copy, nodes, needed).await
    }

    /// Sends a block to those of the nodes that run, and returns the ones that have stored it. They may be fewer than
    /// `needed`.
    pub(super) async fn pass(
        &self,
        placement: &Placement,
        copy: &BlockCopy,
        nodes: &[NodeId],
        needed: usize,
    ) -> Vec<NodeId> {
        let chain = self.chain(placement, nodes, copy.block.number);
        let mut stored = Vec::new();
        let mut heads = chain.iter();
        let mut asked = FuturesUnordered::new();
        let mut latest = None;
        while stored.len() < needed.max(1) {
            if let Some(&head) = heads.find(|node| !stored.contains(*node)) {
                let onward = heads.clone().filter(|node| !stored.contains(*node)).copied().collect();
                let needed = u8::try_from(needed.saturating_sub(stored.len())).unwrap_or(u8::MAX);
                let request = BlockRequest::Pass { copy: copy.clone(), onward, needed };
                let began = self.client.internal().now();
                let until = began + ROUND_LIMIT;
                latest = Some(head);
                asked.push(
                    async move { (head, began, self.ask_until(placement, head, request, until).await) },
                );
            }
            let response = tokio::select! {
                biased;
                response = asked.next() => response,
                () = self.overdue(latest, chain.len()), if heads.len() > 0 => continue,
            };
            match response {
                Some((head, began, Answered::Yes(BlockResponse::Passed { is_stored, onward }))) => {
                    let has_it = |node: &NodeId| (*node == head && is_stored) || onward.contains(node);
                    stored = chain.iter().filter(|it| has_it(it) || stored.contains(*it)).copied().collect();
                    if copy.bytes.len() > MEASURED_BYTES {
                        lock(&self.pace).note(self.client.internal().now().since(began));
                    }
                }
                Some((.., Answered::Denied(_))) | None => break,
                Some(_) => {}
            }
        }
        let mut pace = lock(&self.pace);
        pace.laggards.extend(&chain);
        pace.laggards.retain(|node| !stored.contains(node));
        stored
    }

    /// The running nodes in the order in which they get a block: this node, linked ones, others, and then laggards.
    fn chain(&self, placement: &Placement, nodes: &[NodeId], number: u32) -> Vec<NodeId> {
        let rpc = self.client.internal().rpc();
        let mut chain: Vec<_> = nodes.iter().copied().filter(|node| placement.is_holder(*node)).collect();
        // With as many nodes as replicas, this gives each node the same load.
        let offset = number as usize % chain.len().max(1);
        chain.rotate_left(offset);
        for node in chain.iter().filter(|node| !rpc.is_linked(**node)) {
            rpc.request_link(*node, placement.addresses(*node));
        }
        let laggards = lock(&self.pace).laggards.clone();
        chain.sort_by_cached_key(|node| {
            (laggards.contains(node), rpc.home() != Some(*node), !rpc.is_linked(*node))
        });
        chain
    }

    /// Ends when a head that was asked now should have responded. Other blocks change that limit meanwhile.
    async fn overdue(&self, head: Option<NodeId>, nodes: usize) {
        let client = self.client.internal();
        let mut since = client.now();
        while client.now().since(since) < lock(&self.pace).limit(nodes) {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if lock(&self.pace).last.is_none() && head.is_some_and(|head| client.rpc().is_sending_to(head)) {
                since = client.now();
            }
        }
    }
}
