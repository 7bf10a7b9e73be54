//! Writes the output of a range. Its blocks go to their replicas as those of any writer do.

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::Service;
use roundtable_client::DatasetError;
use roundtable_client::datasets::BlockTransfer;
use roundtable_core::dataset::{Block, BlockId, BlockInfo};
use roundtable_core::id::DatasetId;
use roundtable_net::future::boxed;
use roundtable_wire::{RANGE_BLOCKS, WorkError};

/// Blocks being sent to their replicas in parallel.
const MAX_UNDER_WAY: usize = 3;

/// Sends blocks to their replicas as they arrive, numbered from `first`.
pub(super) async fn write(
    service: &Service,
    (dataset, name): (DatasetId, &[u8]),
    first: u32,
    mut blocks: mpsc::Receiver<Block>,
) -> Result<Vec<BlockInfo>, WorkError> {
    let not_written = |error: DatasetError| WorkError::NotWritten(error.to_string());
    let transfer = BlockTransfer::new(service.client.clone()).await.map_err(not_written)?;
    let name: Arc<[u8]> = name.into();
    let mut under_way: JoinSet<Result<BlockInfo, DatasetError>> = JoinSet::new();
    let mut kept = Vec::new();
    let mut number = first;
    while let Some(block) = blocks.recv().await {
        let id = BlockId { dataset, number };
        number = number.wrapping_add(1);
        if number.is_multiple_of(RANGE_BLOCKS) {
            return Err(WorkError::Limit);
        }
        let transfer = Arc::clone(&transfer);
        let name = Arc::clone(&name);
        under_way.spawn(boxed(async move { transfer.write(id, &name, block).await }));
        while under_way.len() >= MAX_UNDER_WAY {
            kept.extend(take(&mut under_way).await.map_err(not_written)?);
        }
    }
    while let Some(block) = take(&mut under_way).await.map_err(not_written)? {
        kept.push(block);
    }
    kept.sort_unstable_by_key(|block| block.number);
    Ok(kept)
}

async fn take(
    under_way: &mut JoinSet<Result<BlockInfo, DatasetError>>,
) -> Result<Option<BlockInfo>, DatasetError> {
    match under_way.join_next().await {
        None => Ok(None),
        Some(Ok(kept)) => kept.map(Some),
        Some(Err(error)) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // These tasks are never cancelled.
            Err(_) => Ok(None),
        },
    }
}
