//! Passes new blocks on to their next replicas. `client/datasets/chain.rs` explains the method.

use std::sync::Arc;

use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;

use roundtable_client::Client;
use roundtable_client::datasets::BlockTransfer;
use roundtable_core::id::NodeId;
use roundtable_net::future::boxed;
use roundtable_wire::BlockCopy;

/// The most blocks that a node passes on at once. That is half of what it serves, so nodes can't all wait for each other.
const MAX_PASSED: usize = 32;

/// The blocks that a node is passing on.
#[derive(Debug)]
pub(super) struct ChainForwarder {
    permits: Arc<Semaphore>,
    sender: mpsc::Sender<Passing>,
    receiver: Mutex<mpsc::Receiver<Passing>>,
}

#[derive(Debug)]
struct Passing {
    copy: BlockCopy,
    nodes: Vec<NodeId>,
    needed: usize,
    respond: oneshot::Sender<Vec<NodeId>>,
    permit: OwnedSemaphorePermit,
}

impl ChainForwarder {
    pub(super) fn new() -> Self {
        let (sender, receiver) = mpsc::channel(MAX_PASSED);
        Self { permits: Arc::new(Semaphore::new(MAX_PASSED)), sender, receiver: Mutex::new(receiver) }
    }

    /// Begins to pass a block on, until the result is dropped. It tells which nodes have stored the block. If too many
    /// blocks are under way, it fails at once, and the sender goes on with the next node.
    pub(super) fn begin(
        &self,
        copy: BlockCopy,
        nodes: Vec<NodeId>,
        needed: usize,
    ) -> oneshot::Receiver<Vec<NodeId>> {
        let (respond, stored) = oneshot::channel();
        if !nodes.is_empty()
            && let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned()
        {
            drop(self.sender.try_send(Passing { copy, nodes, needed, respond, permit }));
        }
        stored
    }

    /// Sends the blocks through this client.
    pub(super) async fn run(&self, client: &Client) {
        let mut receiver = self.receiver.lock().await;
        let mut transfer: Option<Arc<BlockTransfer>> = None;
        let mut tasks = JoinSet::new();
        while let Some(Passing { copy, nodes, needed, mut respond, permit }) = receiver.recv().await {
            while tasks.try_join_next().is_some() {}
            transfer = match transfer {
                Some(known) if known.placement(false).await.is_ok() => Some(known),
                // The node may be in another swarm by now.
                _ => BlockTransfer::new(client.clone()).await.ok(),
            };
            let Some(transfer) = transfer.clone() else { continue };
            tasks.spawn(boxed(async move {
                tokio::select! {
                    biased;
                    stored = transfer.pass_on(&copy, &nodes, needed) => drop(respond.send(stored)),
                    () = respond.closed() => {}
                }
                drop(permit);
            }));
        }
    }
}
