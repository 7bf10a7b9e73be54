//! Sends one block to its replicas, fetches it from one of them, or asks a member which blocks it has.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::chain::Pace;
use super::{DatasetError, Evidence, Placement};
use crate::handle::{Client, Error};
use crate::layout::Layout;
use roundtable_core::access::Rights;
use roundtable_core::dataset::{BlockId, BlockInfo};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc;
use roundtable_wire::{
    BlockCopy, BlockRefusal, BlockRequest, BlockResponse, MAX_ASKED_BLOCKS, MAX_VERIFIED_BLOCKS, Refusal,
    Request, Response, RpcError,
};

/// A placement older than this is refreshed before the next block.
const PLACEMENT_TTL: Duration = Duration::from_secs(2);
/// Timeout for storing a block, unless the client's deadline is longer: it is up to 1 MiB, and durable nodes sync it.
const PUT_LIMIT: Duration = Duration::from_secs(30);
/// The same for a block of a scratch dataset. No other node stands in for its only replica, so its writer begins anew.
const SCRATCH_PUT_LIMIT: Duration = Duration::from_secs(5);
/// The longest that a block may be on its way through a slow link.
pub const BLOCK_LIMIT: Duration = Duration::from_secs(120);
/// Pause before a node is asked again.
const PAUSE: Duration = Duration::from_millis(20);
/// The first pause for a node that has no link yet. On a LAN, a link takes a few milliseconds.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
/// Longest time with one placement before it is refreshed.
pub(super) const ROUND_LIMIT: Duration = Duration::from_secs(10);
/// How long to wait for one node to return a block before the next is asked.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// How long to wait for the last replicas once a majority has a block: otherwise they get it from the other replicas.
pub const LAGGARD_GRACE: Duration = Duration::from_millis(200);

/// The state that all blocks of one writer or reader share.
#[derive(Debug)]
pub struct BlockTransfer {
    pub(super) client: Client,
    placement: Mutex<(Arc<Placement>, Timestamp)>,
    pub(super) pace: Mutex<Pace>,
}

impl BlockTransfer {
    /// Fetches the placement of blocks.
    ///
    /// # Errors
    /// If no node sends a view of the swarm.
    pub async fn new(client: Client) -> Result<Arc<Self>, DatasetError> {
        let placement = fetch(&client).await?;
        let now = client.internal().now();
        Ok(Arc::new(Self { client, placement: Mutex::new((placement, now)), pace: Mutex::default() }))
    }

    /// Where blocks belong. With `fresh`, or if it is too old, requests a new view; keeps the old placement if that
    /// fails.
    ///
    /// # Errors
    /// [`DatasetError::Dissolved`] if the client is in another swarm by now.
    pub async fn placement(&self, fresh: bool) -> Result<Arc<Placement>, DatasetError> {
        let (known, at) = lock(&self.placement).clone();
        if !fresh && self.client.internal().now().since(at) < PLACEMENT_TTL {
            return Ok(known);
        }
        let Ok(found) = fetch(&self.client).await else { return Ok(known) };
        if found.swarm() != known.swarm() {
            return Err(DatasetError::Dissolved);
        }
        *lock(&self.placement) = (Arc::clone(&found), self.client.internal().now());
        Ok(found)
    }

    /// Sends a block to its replicas: along a chain, and if that fails, to each one. Returns when a majority of them has
    /// stored it.
    pub(crate) async fn put(
        &self,
        block: BlockId,
        name: &[u8],
        checksum: u32,
        bytes: &Bytes,
    ) -> Result<(), DatasetError> {
        let least = if block.dataset.is_scratch() { SCRATCH_PUT_LIMIT } else { PUT_LIMIT };
        let deadline = self.client.internal().now() + self.client.internal().deadline().max(least);
        let copy = BlockCopy { block, name: name.to_vec(), checksum, bytes: bytes.clone() };
        let mut fresh = false;
        loop {
            let placement = self.placement(fresh).await?;
            let replicas = placement.replicas(block);
            let needed = Placement::majority(replicas.len());
            let is_chained = !fresh && replicas.len() > 1 && placement.level.passes_blocks();
            if is_chained && self.pass(&placement, &copy, replicas, needed).await.len() >= needed {
                return Ok(());
            }
            let until = deadline.min(self.client.internal().now() + ROUND_LIMIT);
            let put = |node: &NodeId| self.ask_until(&placement, *node, copy.clone().into(), until);
            let mut puts: FuturesUnordered<_> = replicas.iter().map(put).collect();
            let mut stored = 0;
            let mut reason = None;
            let linked = self.client.internal().rpc().linked();
            let linked = replicas.iter().filter(|node| linked.contains(node)).count();
            // Once a majority has it, don't wait for unlinked replicas.
            while stored < needed || stored < linked {
                // Each put ends by itself.
                let limit = if stored >= needed { LAGGARD_GRACE } else { Duration::MAX };
                match tokio::time::timeout(limit, puts.next()).await {
                    Ok(Some(Answered::Yes(BlockResponse::Stored))) => stored += 1,
                    Ok(Some(Answered::Yes(BlockResponse::Refused(refusal)))) => reason = Some(refusal),
                    Ok(Some(Answered::Denied(rights))) => return Err(Error::Denied(rights).into()),
                    Ok(Some(_)) => {}
                    Ok(None) | Err(_) => break,
                }
            }
            if stored >= needed {
                return Ok(());
            }
            // A node with a full disk won't have space a second later.
            if self.client.internal().now() >= deadline || matches!(reason, Some(BlockRefusal::Full { .. })) {
                return Err(DatasetError::NotKept { stored, needed, reason });
            }
            fresh = true;
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Those of the blocks that a node holds. It has `limit` for each response.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if it doesn't tell.
    pub(super) async fn held_by(
        &self,
        node: NodeId,
        blocks: &[BlockId],
        evidence: Evidence,
        limit: Duration,
    ) -> Result<Vec<BlockId>, DatasetError> {
        let placement = self.placement(false).await?;
        let ask = |request| self.ask_until(&placement, node, request, self.client.internal().now() + limit);
        let mut held = Vec::new();
        match evidence {
            Evidence::Index => {
                for blocks in blocks.chunks(MAX_ASKED_BLOCKS) {
                    held.extend(ask(BlockRequest::Held { blocks: blocks.to_vec() }).await.held_of(blocks)?);
                }
            }
            Evidence::Read => {
                let checksums = verify(blocks, ask).await?;
                held.extend(
                    blocks.iter().zip(checksums).filter(|(_, it)| it.is_some()).map(|(block, _)| *block),
                );
            }
        }
        Ok(held)
    }

    /// Tells a node to keep an unfinished dataset, and returns those of its blocks that the node has confirmed.
    pub(super) async fn kept_by(
        &self,
        placement: &Placement,
        node: NodeId,
        blocks: &[BlockId],
    ) -> Vec<BlockId> {
        let limit = if self.client.internal().rpc().is_linked(node) { ROUND_LIMIT } else { ANSWER_LIMIT };
        let ask = |request| self.ask_until(placement, node, request, self.client.internal().now() + limit);
        let mut held = Vec::new();
        for blocks in blocks.chunks(MAX_ASKED_BLOCKS) {
            let numbers = blocks.iter().map(|block| block.number).collect();
            let answered = ask(BlockRequest::Keep { dataset: blocks[0].dataset, numbers }).await;
            let Ok(confirmed) = answered.held_of(blocks) else { break };
            held.extend(confirmed);
        }
        held
    }

    /// Asks one node until it answers or the time is over. A node that has just joined opens its blocks within a second.
    pub(super) async fn ask_until(
        &self,
        placement: &Placement,
        node: NodeId,
        request: BlockRequest,
        until: Timestamp,
    ) -> Answered {
        let mut pause = FIRST_PAUSE;
        loop {
            match self.ask(placement, node, request.clone(), until.since(self.client.internal().now())).await
            {
                Answered::NotNow if self.client.internal().now() + pause < until => {
                    tokio::time::sleep(pause).await;
                }
                answered => return answered,
            }
            pause = PAUSE.min(2 * pause);
        }
    }

    /// Fetches a block from any node that has it.
    ///
    /// # Errors
    /// [`DatasetError::BlockMissing`] if no node sends it before the deadline.
    pub async fn get(&self, block: BlockId, info: BlockInfo) -> Result<Bytes, DatasetError> {
        let deadline = self.client.internal().now() + self.client.internal().deadline();
        self.get_until(block, info, deadline, deadline).await
    }

    /// As [`get`](Self::get), but begins no further round through the nodes after `until`.
    pub(super) async fn get_until(
        &self,
        block: BlockId,
        info: BlockInfo,
        until: Timestamp,
        deadline: Timestamp,
    ) -> Result<Bytes, DatasetError> {
        let mut fresh = false;
        let mut search = Search::Nearby;
        let is_right =
            |bytes: &Bytes| bytes.len() == info.length as usize && crc32c::crc32c(bytes) == info.checksum;
        loop {
            let placement = self.placement(fresh).await?;
            if let Some((_, bytes)) = self.look_for(&placement, block, deadline, &mut search, is_right).await
            {
                return Ok(bytes);
            }
            if self.client.internal().now() >= until {
                return Err(DatasetError::BlockMissing { number: block.number });
            }
            fresh = true;
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Asks each node once, until one has the block. Returns its checksum and bytes.
    pub async fn look_for(
        &self,
        placement: &Placement,
        block: BlockId,
        deadline: Timestamp,
        search: &mut Search,
        is_right: impl Fn(&Bytes) -> bool,
    ) -> Option<(u32, Bytes)> {
        let mut nodes = self.holders(placement, block);
        if *search == Search::Everywhere {
            let mut seen: BTreeSet<_> = nodes.iter().copied().collect();
            nodes.extend(placement.keepers(block).filter(|node| seen.insert(*node)));
        }
        for node in nodes {
            let limit = deadline.since(self.client.internal().now()).min(ANSWER_LIMIT);
            match self.ask(placement, node, BlockRequest::Get { block }, limit).await {
                Answered::Yes(BlockResponse::Block { checksum, bytes }) if is_right(&bytes) => {
                    return Some((checksum, bytes));
                }
                Answered::Yes(_) if placement.replicas(block).contains(&node) => *search = Search::Everywhere,
                _ => {}
            }
        }
        None
    }

    /// Nodes that may have a block: this node, its replicas (starting with a different one for each block), then all
    /// other linked nodes.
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

    async fn ask(
        &self,
        placement: &Placement,
        node: NodeId,
        request: BlockRequest,
        limit: Duration,
    ) -> Answered {
        ask(&self.client, placement, node, request, limit).await
    }
}

async fn ask(
    client: &Client,
    placement: &Placement,
    node: NodeId,
    request: BlockRequest,
    limit: Duration,
) -> Answered {
    let rpc = client.internal().rpc();
    let request = Request::Blocks { swarm: placement.swarm(), request };
    match rpc.call_with_soft_timeout(node, request, limit, BLOCK_LIMIT).await {
        Ok(Response::Blocks(response)) => Answered::Yes(response),
        // Storing or fetching a block twice does no harm.
        Ok(Response::Refused(Refusal::Overloaded | Refusal::NotServing)) | Err(RpcError::Lost(_)) => {
            Answered::NotNow
        }
        Ok(Response::Refused(Refusal::Denied(rights))) => Answered::Denied(rights),
        Ok(_) => Answered::Never,
        Err(RpcError::NotSent(_)) => {
            rpc.request_link(node, placement.addresses(node));
            Answered::NotNow
        }
    }
}

/// Has a member read these blocks, and returns the checksum of each that it has intact.
///
/// # Errors
/// If it doesn't respond.
pub async fn verify_on(
    client: &Client,
    placement: &Placement,
    node: NodeId,
    blocks: &[BlockId],
) -> Result<Vec<Option<u32>>, Error> {
    verify(blocks, |request| ask(client, placement, node, request, ROUND_LIMIT)).await
}

async fn verify<F: Future<Output = Answered>>(
    blocks: &[BlockId],
    ask: impl Fn(BlockRequest) -> F,
) -> Result<Vec<Option<u32>>, Error> {
    let mut checksums = Vec::new();
    for blocks in blocks.chunks(MAX_VERIFIED_BLOCKS) {
        match ask(BlockRequest::Verify { blocks: blocks.to_vec() }).await {
            Answered::Yes(BlockResponse::Verified(each)) if each.len() == blocks.len() => {
                checksums.extend(each);
            }
            other => return Err(other.into_error()),
        }
    }
    Ok(checksums)
}

/// Where a reader looks for a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Search {
    /// At its replicas, and at the linked nodes.
    Nearby,
    /// At all members, because a replica lacks it: it may still be where an earlier ring put it.
    Everywhere,
}

pub(super) enum Answered {
    Yes(BlockResponse),
    /// Worth another try a little later.
    NotNow,
    /// The node will not do it.
    Never,
    /// No node will: the client has only these rights.
    Denied(Rights),
}

impl Answered {
    /// Those of the blocks that a [`BlockResponse::Held`] confirms.
    fn held_of(self, blocks: &[BlockId]) -> Result<impl Iterator<Item = BlockId>, Error> {
        match self {
            Self::Yes(BlockResponse::Held(held)) if held.len() == blocks.len() => {
                Ok(blocks.iter().zip(held).filter(|(_, is_held)| *is_held).map(|(block, _)| *block))
            }
            other => Err(other.into_error()),
        }
    }

    fn into_error(self) -> Error {
        if let Self::Denied(rights) = self { Error::Denied(rights) } else { Error::TimedOut }
    }
}

async fn fetch(client: &Client) -> Result<Arc<Placement>, Error> {
    let view = client.view().await?;
    // Without a layout, some blocks go to the wrong nodes, and repair moves them.
    let layout = Layout::look(client, &view).await;
    Ok(Arc::new(Placement::on(&view, &layout).ok_or(Error::Unreachable)?))
}
