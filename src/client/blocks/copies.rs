//! Tells whether some nodes have a copy of every block, so that the swarm can do without the others.

use std::pin::pin;

use futures::TryStreamExt;

use super::DatasetError;
use super::transfer::BlockTransfer;
use crate::handle::Client;
use roundtable_core::batch::dataset::BlockId;
use roundtable_core::id::NodeId;
use roundtable_core::wire::MAX_ASKED_BLOCKS;

/// The name of a dataset with a block that none of these nodes has, if there is one. Scratch datasets don't count.
///
/// # Errors
/// If the datasets can't be listed, or a node can't be asked.
pub async fn incomplete_on(client: &Client, nodes: &[NodeId]) -> Result<Option<Vec<u8>>, DatasetError> {
    let transfer = BlockTransfer::new(client.clone()).await?;
    let mut datasets = pin!(client.datasets());
    while let Some((name, sealed)) = datasets.try_next().await? {
        if sealed.summary.id.is_scratch() {
            continue;
        }
        let Some(manifest) = client.dataset(name.clone()).manifest().await? else { continue };
        for blocks in manifest.blocks.chunks(MAX_ASKED_BLOCKS) {
            let mut missing: Vec<BlockId> =
                blocks.iter().map(|block| BlockId { dataset: manifest.id, number: block.number }).collect();
            let mut unasked = nodes.iter();
            while !missing.is_empty() {
                let Some(node) = unasked.next() else { return Ok(Some(name)) };
                missing = transfer.lacking(*node, missing).await?;
            }
        }
    }
    Ok(None)
}
