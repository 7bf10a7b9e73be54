//! A member's traffic with the node that queues its calls: it fetches them, and sends their results.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use futures::stream::{self, StreamExt as _};
use tokio::sync::{Notify, mpsc};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::inbox::{Inbox, Unsent};
use super::pool::Pool;
use super::rules::BATCH_BYTES;
use super::watched::Watched;
use super::{RETRY_PAUSE, millis};
use roundtable_core::backoff::Backoff;
use roundtable_core::id::NodeId;
use roundtable_net::Rpc as _;
use roundtable_net::future::boxed;
use roundtable_state_machine::MAX_DEADLINE;
use roundtable_wire::{MAX_SHARD_CALLS, Refusal, Response, ShardMessage, ShardResponse};
use tracing::warn;

/// A fetch waits this long for a call.
const FETCH_WAIT: Duration = Duration::from_secs(10);
/// How long a node may be silent when it has something to say.
const SOFT_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest pause between two searches for a node that queues calls.
const MAX_SEARCH_PAUSE: Duration = Duration::from_secs(5);
/// How often calls are checked for their deadlines, while some wait.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(25);
/// Batches of results that are on their way at a time.
const BATCHES_AT_ONCE: usize = 16;
/// How often a batch of results is sent to a node that doesn't confirm it.
const ANSWER_ATTEMPTS: usize = 3;

/// The link of one member.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) pool: Pool,
    pub(super) secret: u128,
    /// The node that has its queue; `None`: no node has taken it yet.
    pub(super) node: Arc<Watched<Option<NodeId>>>,
}

impl Link {
    /// `None`: the node did not answer, or refused.
    async fn ask(&self, node: NodeId, message: ShardMessage, wait: Duration) -> Option<ShardResponse> {
        let request = self.pool.request(message);
        match self
            .pool
            .client
            .internal()
            .rpc()
            .call_with_soft_timeout(node, request, wait + SOFT_TIMEOUT, MAX_DEADLINE)
            .await
        {
            Ok(Response::Shards(response)) => Some(response),
            Ok(Response::Refused(Refusal::BadRequest(why))) => {
                warn!(%node, why, "a node refuses to queue the requests of a pool's member");
                None
            }
            _ => None,
        }
    }

    /// Moves calls from a node's queue into the inbox. Returns whether the node has answered.
    async fn fetch(&self, node: NodeId, wait: Duration, inbox: &Inbox) -> bool {
        let fetch = ShardMessage::Fetch { secret: self.secret, timeout_ms: millis(wait) };
        let sent = self.pool.client.internal().now();
        let Some(ShardResponse::Calls(calls)) = self.ask(node, fetch, wait).await else { return false };
        for call in calls {
            // From before the fetch, so that a pause of this process counts.
            let deadline = sent + Duration::from_millis(call.timeout_ms.into());
            inbox.accept(node, call, deadline);
        }
        true
    }

    /// Opens a queue at a node: at the member's own, or else at one that stays in the swarm. Returns whether one took it.
    pub(super) async fn open(&self, inbox: &Inbox) -> bool {
        let rpc = self.pool.client.internal().rpc();
        let Ok(map) = self.pool.client.internal().map().await else { return false };
        let is_fit = |node| rpc.home() == Some(node) || rpc.is_linked(node);
        let mut members: Vec<_> = map.view.members.iter().filter(|member| is_fit(member.node)).collect();
        // Different members choose different nodes.
        let offset = usize::try_from(self.pool.random() % members.len().max(1) as u128).unwrap_or(0);
        members.rotate_left(offset);
        let last = *self.node.get();
        members.sort_by_key(|it| (Some(it.node) != rpc.home(), Some(it.node) != last, !it.holds_data()));
        for member in members {
            if self.fetch(member.node, Duration::ZERO, inbox).await {
                self.node.change(|node| *node = Some(member.node));
                return true;
            }
        }
        // The only linked node may be about to end.
        self.pool.client.shared.router.dial_members();
        false
    }

    /// Fetches calls until `closing`. Then it closes the queue, and refuses the calls that are on their way.
    pub(super) async fn receive(&self, inbox: &Inbox, closing: &CancellationToken) {
        let fetched = Notify::new();
        let fetching = async {
            let mut backoff = Backoff::new(RETRY_PAUSE, MAX_SEARCH_PAUSE);
            while !closing.is_cancelled() {
                let node = *self.node.get();
                let is_answered = match node {
                    Some(node) => self.fetch(node, FETCH_WAIT, inbox).await,
                    None => false,
                };
                if is_answered {
                    backoff.reset();
                } else if !closing.is_cancelled() && !self.open(inbox).await {
                    backoff.set_max(if node.is_some() { SOFT_TIMEOUT } else { MAX_SEARCH_PAUSE });
                    closing.run_until_cancelled(sleep(backoff.advance())).await;
                }
                fetched.notify_one();
            }
        };
        let expiring = async {
            loop {
                fetched.notified().await;
                sleep(EXPIRY_INTERVAL).await;
                if inbox.expire(self.pool.client.internal().now()) {
                    fetched.notify_one();
                }
            }
        };
        let close = async {
            closing.run_until_cancelled(expiring).await;
            let node = *self.node.get();
            if let Some(node) = node {
                self.ask(node, ShardMessage::Close { secret: self.secret }, Duration::ZERO).await;
            }
        };
        join(fetching, close).await;
    }

    /// Sends results to their nodes, until no call is left.
    pub(super) async fn answer(&self, results: mpsc::UnboundedReceiver<Unsent>) {
        let batches = stream::unfold((results, None), async |(mut results, kept): (_, Option<Unsent>)| {
            let first = if let Some(kept) = kept { kept } else { results.recv().await? };
            let node = first.node;
            let mut bytes = first.bytes();
            let mut batch = vec![first];
            loop {
                match results.try_recv().ok() {
                    Some(next)
                        if next.node == node && bytes < BATCH_BYTES && batch.len() < MAX_SHARD_CALLS =>
                    {
                        bytes += next.bytes();
                        batch.push(next);
                    }
                    kept => return Some(((node, batch), (results, kept))),
                }
            }
        });
        batches.for_each_concurrent(BATCHES_AT_ONCE, |(node, batch)| boxed(self.send(node, batch))).await;
    }

    async fn send(&self, node: NodeId, batch: Vec<Unsent>) {
        for _ in 0..ANSWER_ATTEMPTS {
            let results = batch.iter().map(|unsent| (unsent.id, unsent.result.clone())).collect();
            let answer = ShardMessage::Answer { secret: self.secret, results };
            if self.ask(node, answer, Duration::ZERO).await.is_some() {
                return;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}
