//! Fetches one block from any node that has it.
//!
//! A busy node or a slow link makes that take longer, and doesn't make it fail. It fails when the nodes have lacked the
//! block, or have sent nothing, for the client's deadline.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::transfer::{Answered, BUSY_LIMIT, RETRY_BACKOFF};
use super::{BlockTransfer, DatasetError, Placement};
use crate::handle::DEFAULT_DEADLINE;
use crate::routing::block_traffic::SMALL_BLOCK_BYTES;
use roundtable_core::dataset::{BlockId, BlockInfo};
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc as _;
use roundtable_wire::{BlockRequest, BlockResponse};

/// While a block is not found, the time between two checks that its dataset still exists.
const REMOVAL_INTERVAL: Duration = Duration::from_secs(1);
/// A silent node uses up the deadline. The links to the other replicas may be ready only for the next rounds.
const ROUNDS_AFTER_SILENCE: u32 = 2;

/// The dataset that a reader fetches blocks of.
#[derive(Debug)]
pub(super) struct Reading {
    pub(super) name: Vec<u8>,
    /// Whether it has so few blocks that a further link would cost more than it saves.
    pub(super) is_small: bool,
}

/// The search for one block.
struct Search {
    block: BlockId,
    info: BlockInfo,
    keeps_to_links: bool,
    /// A replica lacks the block, so it may still be where an earlier ring put it.
    goes_everywhere: bool,
    /// When the search fails. Waits for a busy node or for the client's budget postpone it.
    deadline: Timestamp,
}

/// Why a round through the nodes has not brought the block. Of several reasons, the greatest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Miss {
    /// The nodes lack it, or can't be reached.
    Lacking,
    Silent(NodeId),
    Busy(NodeId),
}

impl BlockTransfer {
    /// Fetches a block from any node that has it.
    ///
    /// # Errors
    /// [`DatasetError::BlockMissing`] or [`DatasetError::BlockStalled`].
    pub async fn get(&self, block: BlockId, info: BlockInfo) -> Result<Bytes, DatasetError> {
        self.get_of(None, block, info).await
    }

    /// As [`get`](Self::get). For a reader, it also finds out whether the dataset has been removed or replaced.
    pub(super) async fn get_of(
        &self,
        reading: Option<&Reading>,
        block: BlockId,
        info: BlockInfo,
    ) -> Result<Bytes, DatasetError> {
        let client = self.client.internal();
        let began = client.now();
        let keeps_to_links = reading.is_some_and(|reading| reading.is_small);
        let mut search = Search {
            block,
            info,
            keeps_to_links,
            goes_everywhere: false,
            deadline: began + client.deadline(),
        };
        let (mut backoff, mut fresh, mut checked_at) = (RETRY_BACKOFF, false, began);
        let (mut busy_since, mut silent_rounds) = (None, 0);
        loop {
            let placement = self.placement(fresh).await?;
            let miss = match self.look_for(&placement, &mut search).await {
                Ok(bytes) => return Ok(bytes),
                Err(miss) => miss,
            };
            let now = client.now();
            fresh = !matches!(miss, Miss::Busy(_));
            if !fresh && now.since(*busy_since.get_or_insert(now)) < BUSY_LIMIT {
                search.deadline = now + client.deadline();
            }
            let is_silent = matches!(miss, Miss::Silent(_));
            silent_rounds += u32::from(is_silent);
            let is_over = now >= search.deadline && (!is_silent || silent_rounds > ROUNDS_AFTER_SILENCE);
            if let Some(reading) = reading.filter(|_| is_over || now.since(checked_at) >= REMOVAL_INTERVAL) {
                self.check_exists(&reading.name, block).await?;
                checked_at = client.now();
            }
            let number = block.number;
            match miss {
                _ if !is_over => tokio::time::sleep(backoff.advance().min(search.deadline.since(now))).await,
                Miss::Lacking => return Err(DatasetError::BlockMissing { number }),
                Miss::Silent(node) | Miss::Busy(node) => {
                    return Err(DatasetError::BlockStalled { number, node });
                }
            }
        }
    }

    async fn check_exists(&self, name: &[u8], block: BlockId) -> Result<(), DatasetError> {
        match self.client.with_deadline(REMOVAL_INTERVAL).dataset(name).info().await {
            Ok(None) => Err(DatasetError::Removed),
            Ok(Some(found)) if found.summary.id != block.dataset => Err(DatasetError::Replaced),
            _ => Ok(()),
        }
    }

    /// Waits for the block's turn, and asks each node once, until one sends it.
    async fn look_for(&self, placement: &Placement, search: &mut Search) -> Result<Bytes, Miss> {
        let (client, traffic) = (self.client.internal(), &self.client.shared.blocks);
        let Search { block, info, .. } = *search;
        let length = info.length as usize;
        let (_permit, excused) = traffic.downloads.admit(length, client.now()).await;
        search.deadline = search.deadline + excused;
        let mut nodes = self.holders(placement, block);
        let replicas = placement.replicas(block);
        traffic.rank(&mut nodes[..replicas.len()], client.rpc().home(), client.now());
        if search.keeps_to_links {
            nodes[..replicas.len()]
                .sort_by_key(|node| !client.rpc().is_linked(*node) || traffic.is_slow(*node));
        }
        if search.goes_everywhere {
            let mut seen: BTreeSet<_> = nodes.iter().copied().collect();
            nodes.extend(placement.keepers(block).filter(|node| seen.insert(*node)));
        }
        let mut miss = Miss::Lacking;
        for node in nodes {
            let is_replica = replicas.contains(&node);
            if !is_replica && client.now() > search.deadline {
                break;
            }
            let fetching = traffic.fetching_from(node, client.now());
            // A long deadline is no reason to stay with a node that hangs.
            let limit = client.deadline().min(DEFAULT_DEADLINE);
            match self.ask(placement, node, BlockRequest::Get { block }, limit).await {
                Answered::Yes(BlockResponse::Block { bytes, .. })
                    if bytes.len() == length && crc32c::crc32c(&bytes) == info.checksum =>
                {
                    traffic.downloads.note_arrival(client.now());
                    if length > SMALL_BLOCK_BYTES {
                        fetching.note_speed(client.now());
                    }
                    return Ok(bytes);
                }
                Answered::Yes(_) => search.goes_everywhere |= is_replica,
                Answered::Busy if is_replica || search.goes_everywhere => miss = miss.max(Miss::Busy(node)),
                Answered::Silent => {
                    fetching.note_speed(client.now());
                    miss = miss.max(Miss::Silent(node));
                }
                Answered::Busy | Answered::NotNow | Answered::Never | Answered::Denied(_) => {}
            }
        }
        Err(miss)
    }

    /// Nodes that may have a block: its replicas, and then all other linked nodes. This node is the first if it is a
    /// replica. Otherwise each block has another first one.
    pub(crate) fn holders(&self, placement: &Placement, block: BlockId) -> Vec<NodeId> {
        let rpc = self.client.internal().rpc();
        let mut nodes = placement.replicas(block).to_vec();
        let offset = block.number as usize % nodes.len().max(1);
        nodes.rotate_left(offset);
        if let Some(at) = rpc.home().and_then(|local| nodes.iter().position(|node| *node == local)) {
            nodes.swap(0, at);
        }
        for node in rpc.linked() {
            if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        nodes
    }
}
