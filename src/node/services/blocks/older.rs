//! Fetches blocks for clients of level 1, which look for them on the ring of partitions.

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::Blocks;
use roundtable_client::Client;
use roundtable_client::blocks::{BlockTransfer, Search};
use roundtable_core::batch::dataset::BlockId;
use roundtable_core::future::boxed;
use roundtable_core::wire::{BlockRefusal, BlockResponse, Response};

/// The most blocks that a node fetches for such clients at once.
const MAX_FETCHES: usize = 16;

/// A block that a client has asked for, and this node lacks.
pub(super) struct Wanted {
    pub(super) block: BlockId,
    pub(super) respond: Box<dyn FnOnce(Response) + Send>,
}

/// The task that fetches them.
#[derive(Debug)]
pub(crate) struct Fetcher {
    pub(crate) client: Client,
    pub(crate) blocks: Arc<Blocks>,
    pub(crate) stop: CancellationToken,
}

impl Fetcher {
    pub(crate) async fn run(self) {
        let (sender, mut receiver) = mpsc::channel(MAX_FETCHES);
        self.blocks.fetch_by(sender);
        let mut fetches = JoinSet::new();
        while let Some(Some(Wanted { block, respond })) = self.stop.run_until_cancelled(receiver.recv()).await
        {
            while fetches.try_join_next().is_some() {}
            let client = self.client.clone();
            fetches.spawn(boxed(async move {
                let found = fetch(client, block).await;
                respond(Response::Blocks(found.unwrap_or(BlockResponse::Refused(BlockRefusal::NoBlock))));
            }));
            if fetches.len() >= MAX_FETCHES {
                self.stop.run_until_cancelled(fetches.join_next()).await;
            }
        }
    }
}

async fn fetch(client: Client, block: BlockId) -> Option<BlockResponse> {
    let deadline = client.now() + client.deadline();
    let transfer = BlockTransfer::new(client).await.ok()?;
    let placement = transfer.placement(false).await.ok().filter(|placement| placement.has_own_ring())?;
    let (checksum, bytes) =
        transfer.look_for(&placement, block, deadline, &mut Search::Everywhere, |_| true).await?;
    Some(BlockResponse::Block { checksum, bytes })
}
