//! Sorts blocks into a run, and samples them.

use std::sync::Arc;

use super::{Service, memory};
use crate::dataset::{Format, MAX_BLOCK_BYTES};
use crate::id::JobId;
use crate::sort::{InputBlock, Order, Run, Sample, Splitter, sample, sort_records};
use crate::wire::{InputRef, MAX_BLOCK_SAMPLES, MAX_RANGES, MAX_TASK_BLOCKS, Rpc, WorkError, WorkResponse};

/// Most bytes that a run adds to each record.
const RECORD_OVERHEAD_BYTES: u64 = 12;

/// Blocks to sort.
pub(super) struct SortBlocks {
    pub(super) job: JobId,
    pub(super) task: u32,
    pub(super) order: Order,
    pub(super) format: Format,
    pub(super) splitters: Vec<Splitter>,
    pub(super) blocks: Vec<InputRef>,
}

impl SortBlocks {
    pub(super) async fn run<R: Rpc>(self, service: &Service<R>) -> Result<WorkResponse, WorkError> {
        if !is_possible(self.order, &self.blocks)
            || self.splitters.len() >= MAX_RANGES
            || !self.splitters.iter().all(Splitter::is_sound)
        {
            return Err(WorkError::Limit);
        }
        let opened = service.open(self.job)?;
        let sorting = async {
            let needed = memory::of_sorting(&self.blocks, !self.order.is_whole());
            let _memory = service.memory(needed).await?;
            self.sort(service).await
        };
        opened.ended.run_until_cancelled(sorting).await.unwrap_or(Err(WorkError::Ended))
    }

    async fn sort<R: Rpc>(self, service: &Service<R>) -> Result<WorkResponse, WorkError> {
        let (found, fetched) = service.fetch(&self.blocks).await?;
        let records: u64 = self.blocks.iter().map(|block| u64::from(block.info.records)).sum();
        let most =
            found.iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>() + records * RECORD_OVERHEAD_BYTES;
        let Self { job, task, order, format, splitters, blocks: stored } = self;
        let runs = Arc::clone(&service.runs);
        let sorted = service.compute(move || {
            let blocks: Vec<_> =
                found.iter().map(|(position, bytes)| InputBlock { position: *position, bytes }).collect();
            let records =
                blocks.iter().zip(&stored).map(|(block, it)| format.counted(block.bytes, it.info.records));
            runs.write(most, |out| sort_records(order, format, &splitters, (&blocks, records), out))
        });
        let (file, run) = sorted.await??;
        service.keep(job, task, file)?;
        let Run { parts, input, dropped } = run;
        Ok(WorkResponse::Sorted { parts, input, dropped, fetched })
    }
}

/// Samples `count` records of each block.
pub(super) async fn pick<R: Rpc>(
    service: &Service<R>,
    order: Order,
    format: Format,
    blocks: Vec<InputRef>,
    count: u32,
) -> Result<WorkResponse, WorkError> {
    if !is_possible(order, &blocks) || count > MAX_BLOCK_SAMPLES {
        return Err(WorkError::Limit);
    }
    let _memory = service.memory(memory::of_blocks(&blocks)).await?;
    let (found, _) = service.fetch(&blocks).await?;
    let pick = move || -> Vec<Sample> {
        let picked = found
            .iter()
            .flat_map(|(position, bytes)| sample(order, format, *position, bytes, count as usize));
        picked.collect()
    };
    Ok(WorkResponse::Sampled(service.compute(pick).await?))
}

/// Whether blocks and order are within the limits.
fn is_possible(order: Order, blocks: &[InputRef]) -> bool {
    order.key.is_sound()
        && blocks.len() <= MAX_TASK_BLOCKS
        && blocks.iter().all(|block| block.info.length as usize <= MAX_BLOCK_BYTES)
}
