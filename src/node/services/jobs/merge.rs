//! Merges one range of a sort: fetches it from the nodes that store its runs, and writes it as blocks of the output.

use super::sort::Sorted;
use super::{Service, memory, output};
use roundtable_client::jobs::merge::{Summed, merge};
use roundtable_client::jobs::shuffle::{Fetching, Filler};
use roundtable_core::id::{DatasetId, JobId, SwarmId};
use roundtable_wire::{MAX_RANGES, MAX_RUNS, RANGE_BLOCKS, RunRef, WorkError, WorkResponse};

/// A range to merge.
#[derive(Debug)]
pub(super) struct MergeRange {
    pub(super) swarm: SwarmId,
    pub(super) job: JobId,
    pub(super) range: u32,
    pub(super) sorted: Sorted,
    pub(super) runs: Vec<RunRef>,
    pub(super) output: DatasetId,
    pub(super) name: Vec<u8>,
}

impl MergeRange {
    pub(super) async fn run(self, service: &Service) -> Result<WorkResponse, WorkError> {
        if !self.sorted.is_sound() || self.runs.len() > MAX_RUNS || self.range as usize >= MAX_RANGES {
            return Err(WorkError::Limit);
        }
        let opened = service.open(self.job)?;
        let merging = async {
            let _permit = service.merges.acquire().await.map_err(|_| WorkError::Ended)?;
            let _memory = service.memory(memory::of_merging(&self.runs)).await?;
            self.merge(service).await
        };
        opened.ended.run_until_cancelled(merging).await.unwrap_or(Err(WorkError::Ended))
    }

    async fn merge(self, service: &Service) -> Result<WorkResponse, WorkError> {
        let mut fetching = Fetching::begin(
            (&service.client, Some(service.me)),
            self.swarm,
            self.job,
            self.range,
            &self.runs,
        );
        let sources = std::mem::take(&mut fetching.sources);
        let (order, format, restorer) = match &self.sorted {
            Sorted::Records(order, format) => (*order, *format, None),
            Sorted::Rows(keying) => (keying.order(), keying.format, Some(keying.restorer())),
        };
        let (filler, blocks) = Filler::new(format);
        let merging = service.compute(move || merge(order, format, restorer, sources, filler));
        let writing = output::write(service, (self.output, &self.name), self.range * RANGE_BLOCKS, blocks);
        let (merged, written) = tokio::join!(merging, writing);
        // A write error is the cause of the merge error, so report it first.
        let blocks = written?;
        let Summed { output, dropped, ends } = merged?.map_err(|failed| failed.among(&self.runs))?;
        Ok(WorkResponse::Merged { blocks, output, dropped, ends, moved: fetching.moved() })
    }
}
