//! Sends one block to its replicas, or asks a member which blocks it has.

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
use roundtable_core::backoff::Backoff;
use roundtable_core::dataset::BlockId;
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
/// For how long the replicas of a block may fail to take it, unless the client's deadline is longer.
const PUT_LIMIT: Duration = Duration::from_secs(30);
/// The same for a block of a scratch dataset. No other node stands in for its only replica, so its writer begins anew.
const SCRATCH_PUT_LIMIT: Duration = Duration::from_secs(5);
/// The longest that a block may be on its way. Only a link that keeps delivering gets that time.
pub const BLOCK_LIMIT: Duration = Duration::from_hours(1);
/// For how long the nodes may refuse a block as busy, before that counts as a failure.
pub(super) const BUSY_LIMIT: Duration = Duration::from_mins(10);
/// The pauses between the rounds through the nodes, and between the requests to one that is busy.
pub(super) const RETRY_BACKOFF: Backoff = Backoff::new(PAUSE, Duration::from_millis(500));
/// Pause before a node is asked again.
const PAUSE: Duration = Duration::from_millis(20);
/// The first pause for a node that has no link yet. On a LAN, a link takes a few milliseconds.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
/// Longest time with one placement before it is refreshed.
pub(super) const ROUND_LIMIT: Duration = Duration::from_secs(10);
/// The least time for the replicas to take a block, also if its deadline has passed while it waited for its turn.
const MIN_ROUND: Duration = Duration::from_secs(1);
/// How long a node without a link has to confirm blocks.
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
        let (client, uploads) = (self.client.internal(), &self.client.shared.blocks.uploads);
        let least = if block.dataset.is_scratch() { SCRATCH_PUT_LIMIT } else { PUT_LIMIT };
        let (limit, asked_at) = (client.deadline().max(least), client.now());
        let (_permit, excused) = uploads.admit(bytes.len(), asked_at).await;
        let began = asked_at + excused;
        let mut deadline = began + limit;
        // Then no block has arrived for a whole deadline, and this one must not keep the next waiting as long.
        let is_late = client.now() >= deadline;
        let copy = BlockCopy { block, name: name.to_vec(), checksum, bytes: bytes.clone() };
        let (mut backoff, mut fresh) = (RETRY_BACKOFF, false);
        loop {
            let placement = self.placement(fresh).await?;
            let replicas = placement.replicas(block);
            let needed = Placement::majority(replicas.len());
            if !fresh && replicas.len() > 1 && placement.level.passes_blocks() {
                match self.pass(&placement, &copy, replicas, needed).await.len() {
                    stored if stored >= needed => break,
                    1.. if !is_late => deadline = client.now() + limit,
                    _ => {}
                }
            }
            let time = deadline.since(client.now()).clamp(MIN_ROUND, ROUND_LIMIT);
            let PutRound { stored, reason, is_busy } = self.put_to_each(&placement, &copy, time).await?;
            if stored >= needed {
                break;
            } else if is_busy && client.now().since(began) < BUSY_LIMIT {
                deadline = client.now() + limit;
            }
            // A node with a full disk won't have space a second later.
            if client.now() >= deadline || matches!(reason, Some(BlockRefusal::Full { .. })) {
                return Err(DatasetError::NotKept { stored, needed, reason });
            }
            fresh = true;
            tokio::time::sleep(backoff.advance()).await;
        }
        uploads.note_arrival(client.now());
        Ok(())
    }

    /// Sends a block to all its replicas at once. Each has `time` to take it.
    async fn put_to_each(
        &self,
        placement: &Placement,
        copy: &BlockCopy,
        time: Duration,
    ) -> Result<PutRound, Error> {
        let replicas = placement.replicas(copy.block);
        let needed = Placement::majority(replicas.len());
        let until = self.client.internal().now() + time;
        let put = |node: &NodeId| self.ask_until(placement, *node, copy.clone().into(), until);
        let mut puts: FuturesUnordered<_> = replicas.iter().map(put).collect();
        let mut round = PutRound::default();
        let linked = self.client.internal().rpc().linked();
        let linked = replicas.iter().filter(|node| linked.contains(node)).count();
        // Once a majority has it, don't wait for unlinked replicas.
        while round.stored < needed || round.stored < linked {
            // Each put ends by itself.
            let limit = if round.stored >= needed { LAGGARD_GRACE } else { Duration::MAX };
            match tokio::time::timeout(limit, puts.next()).await {
                Ok(Some(Answered::Yes(BlockResponse::Stored))) => round.stored += 1,
                Ok(Some(Answered::Yes(BlockResponse::Refused(refusal)))) => round.reason = Some(refusal),
                Ok(Some(Answered::Denied(rights))) => return Err(Error::Denied(rights)),
                Ok(Some(Answered::Busy)) => round.is_busy = true,
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => break,
            }
        }
        Ok(round)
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
        let now = || self.client.internal().now();
        let (mut unlinked, mut busy) = (Backoff::new(FIRST_PAUSE, PAUSE), RETRY_BACKOFF);
        loop {
            let answered = self.ask(placement, node, request.clone(), until.since(now())).await;
            let pause = match answered {
                Answered::NotNow | Answered::Silent => unlinked.advance(),
                Answered::Busy => busy.advance(),
                _ => return answered,
            };
            if now() + pause >= until {
                return answered;
            }
            tokio::time::sleep(pause).await;
        }
    }

    pub(super) async fn ask(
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
        // Storing or fetching a block twice does no harm. A node drops a call if its response finds no room. Congestion
        // breaks links too, perhaps after a long transfer; a node that is down has no link at the next try.
        Ok(Response::Refused(Refusal::Overloaded))
        | Err(
            RpcError::NotSent(RpcError::OVERLOADED | RpcError::QUEUE_FULL)
            | RpcError::Lost(RpcError::HUNG_UP | RpcError::BROKE),
        ) => Answered::Busy,
        Err(RpcError::Lost(RpcError::TIMED_OUT)) => Answered::Silent,
        Ok(Response::Refused(Refusal::NotServing)) | Err(RpcError::Lost(_)) => Answered::NotNow,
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

/// What the replicas of a block have answered.
#[derive(Default)]
struct PutRound {
    stored: usize,
    reason: Option<BlockRefusal>,
    is_busy: bool,
}

pub(super) enum Answered {
    Yes(BlockResponse),
    /// The node runs, but it or the link has too much to do.
    Busy,
    /// The node has a link, but has sent nothing in time.
    Silent,
    /// The node has no link, or doesn't serve yet.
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
