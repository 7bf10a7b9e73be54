//! Sorts blocks into a run, and samples them.

use std::sync::Arc;

use bytes::Bytes;

use super::{Service, memory};
use roundtable_compute::sort::{InputBlock, Order, Run, Splitter, sample, sort_into_run, sort_records};
use roundtable_compute::table::{Keying, Tally};
use roundtable_core::dataset::{Format, MAX_BLOCK_BYTES};
use roundtable_core::id::JobId;
use roundtable_wire::{InputRef, MAX_BLOCK_SAMPLES, MAX_RANGES, MAX_TASK_BLOCKS, WorkError, WorkResponse};

/// Most bytes that a run adds to each record.
const RECORD_OVERHEAD_BYTES: u64 = 12;

/// What a sort is about.
#[derive(Debug)]
pub(super) enum Sorted {
    /// Records as they are.
    Records(Order, Format),
    /// Rows, which have their keys before them while they are in runs.
    Rows(Box<Keying>),
}

impl Sorted {
    pub(super) fn is_sound(&self) -> bool {
        match self {
            Self::Records(order, _) => order.key.is_sound(),
            Self::Rows(keying) => keying.is_sound(),
        }
    }
}

/// Blocks to sort.
pub(super) struct SortBlocks {
    pub(super) job: JobId,
    pub(super) task: u32,
    pub(super) sorted: Sorted,
    pub(super) splitters: Vec<Splitter>,
    pub(super) blocks: Vec<InputRef>,
}

impl SortBlocks {
    pub(super) async fn run(self, service: &Service) -> Result<WorkResponse, WorkError> {
        if !is_possible(&self.sorted, &self.blocks)
            || self.splitters.len() >= MAX_RANGES
            || !self.splitters.iter().all(Splitter::is_sound)
        {
            return Err(WorkError::Limit);
        }
        let opened = service.open(self.job)?;
        let sorting = async {
            let needed = match &self.sorted {
                Sorted::Records(order, _) => memory::of_sorting(&self.blocks, !order.is_whole()),
                Sorted::Rows(_) => memory::of_blocks(&self.blocks) + memory::of_keyed(&self.blocks),
            };
            let _memory = service.memory(needed).await?;
            self.sort(service).await
        };
        opened.ended.run_until_cancelled(sorting).await.unwrap_or(Err(WorkError::Ended))
    }

    async fn sort(self, service: &Service) -> Result<WorkResponse, WorkError> {
        let (mut found, fetched) = service.fetch(&self.blocks).await?;
        let Self { job, task, sorted, splitters, blocks: stored } = self;
        let runs = Arc::clone(&service.runs);
        let sort = move || match sorted {
            Sorted::Records(order, format) => {
                let records: u64 = stored.iter().map(|block| u64::from(block.info.records)).sum();
                let (blocks, bytes) = input_of(&found);
                let most = bytes + records * RECORD_OVERHEAD_BYTES;
                // The number is the caller's claim.
                let count = usize::try_from(records.min(bytes)).unwrap_or(0);
                let records = blocks
                    .iter()
                    .zip(&stored)
                    .map(|(block, it)| format.counted(block.bytes, it.info.records));
                let (file, Run { parts, input, dropped }) = runs.write(most, |out| {
                    sort_records(order, format, &splitters, (&blocks, records, count), out)
                })?;
                Ok((file, WorkResponse::Sorted { parts, input, dropped, fetched }))
            }
            Sorted::Rows(keying) => {
                let mut room = memory::of_keyed(&stored);
                let mut tally = Box::<Tally>::default();
                for (position, bytes) in &mut found {
                    let records =
                        keying.convert((*position, bytes), (&mut room, memory::RECORD_BYTES), &mut tally);
                    *bytes = records.ok_or(WorkError::NoKeys)?.into();
                }
                let (blocks, bytes) = input_of(&found);
                let (file, Run { parts, input, .. }) = runs.write(bytes, |out| {
                    sort_into_run(keying.order(), Format::Records, &splitters, &blocks, out)
                })?;
                Ok::<_, WorkError>((file, WorkResponse::SortedRows { parts, input, tally, fetched }))
            }
        };
        let (file, response) = service.compute(sort).await??;
        service.keep(job, task, file)?;
        Ok(response)
    }
}

/// The blocks, and their bytes.
fn input_of(found: &[(u32, Bytes)]) -> (Vec<InputBlock<'_>>, u64) {
    let blocks = found.iter().map(|(position, bytes)| InputBlock { position: *position, bytes });
    (blocks.collect(), found.iter().map(|(_, bytes)| bytes.len() as u64).sum())
}

/// Samples `count` records of each block.
pub(super) async fn pick(
    service: &Service,
    sorted: Sorted,
    blocks: Vec<InputRef>,
    count: u32,
) -> Result<WorkResponse, WorkError> {
    if !is_possible(&sorted, &blocks) || count > MAX_BLOCK_SAMPLES {
        return Err(WorkError::Limit);
    }
    let _memory = service.memory(memory::of_blocks(&blocks)).await?;
    let (found, _) = service.fetch(&blocks).await?;
    let pick = move || {
        let mut picked = Vec::new();
        for (position, bytes) in &found {
            picked.extend(match &sorted {
                Sorted::Records(order, format) => sample(*order, *format, *position, bytes, count as usize),
                Sorted::Rows(keying) => {
                    keying.sample((*position, bytes), count as usize).ok_or(WorkError::NoKeys)?
                }
            });
        }
        Ok(WorkResponse::Sampled(picked))
    };
    service.compute(pick).await?
}

/// Whether blocks and order are within the limits.
fn is_possible(sorted: &Sorted, blocks: &[InputRef]) -> bool {
    sorted.is_sound()
        && blocks.len() <= MAX_TASK_BLOCKS
        && blocks.iter().all(|block| block.info.length as usize <= MAX_BLOCK_BYTES)
}
