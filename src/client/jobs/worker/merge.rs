//! Merges one range of a sort: fetches it from the nodes that store its runs, and writes it as blocks of the output.

use bytes::Bytes;

use super::shuffle::{self, CutShort, Fetching, Filler, NotTaken};
use super::sort::Sorted;
use super::{Service, memory};
use roundtable_core::dataset::Format;
use roundtable_core::id::{DatasetId, JobId, SwarmId};
use roundtable_core::sort::{Fingerprint, Merge, MergeError, Order};
use roundtable_core::table::Restorer;
use roundtable_core::wire::{
    MAX_RANGES, MAX_RUNS, MAX_TOLD_KEY_BYTES, RANGE_BLOCKS, RunRef, WorkError, WorkResponse,
};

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

/// Checksums of a merged range.
pub(super) struct Summed {
    pub(super) output: Fingerprint,
    pub(super) dropped: Fingerprint,
    ends: Option<(Bytes, Bytes)>,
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
        let writing = shuffle::write(service, (self.output, &self.name), self.range * RANGE_BLOCKS, blocks);
        let (merged, written) = tokio::join!(merging, writing);
        // A write error is the cause of the merge error, so report it first.
        let blocks = written?;
        let Summed { output, dropped, ends } = merged?.map_err(|failed| failed.among(&self.runs))?;
        Ok(WorkResponse::Merged { blocks, output, dropped, ends, moved: fetching.moved() })
    }
}

/// `E`: the error of a source.
pub(super) enum Failed<E> {
    Merge(MergeError<E>),
    /// A record is no row with a key.
    NoRow,
    /// The receiver of the blocks is gone.
    NotTaken,
}

impl Failed<CutShort> {
    /// The error of a merge of these runs.
    pub(super) fn among(self, runs: &[RunRef]) -> WorkError {
        match self {
            Self::Merge(MergeError::Source { at, .. }) => WorkError::RunLost { task: runs[at].task },
            Self::Merge(_) | Self::NoRow => WorkError::UnexpectedAnswer,
            Self::NotTaken => WorkError::Ended,
        }
    }
}

impl<E> From<MergeError<E>> for Failed<E> {
    fn from(error: MergeError<E>) -> Self {
        Self::Merge(error)
    }
}

impl<E> From<NotTaken> for Failed<E> {
    fn from(_: NotTaken) -> Self {
        Self::NotTaken
    }
}

/// Merges sources into blocks. Blocks the thread.
pub(super) fn merge<E>(
    order: Order,
    format: Format,
    mut restorer: Option<Restorer>,
    sources: Vec<impl Iterator<Item = Result<Bytes, E>>>,
    mut filler: Filler,
) -> Result<Summed, Failed<E>> {
    let mut merge = Merge::new(order, format, sources)?;
    let (mut output, mut dropped) = (Fingerprint::default(), Fingerprint::default());
    let (mut first_key, mut row) = (None, Vec::new());
    let told = |key: &[u8]| Bytes::copy_from_slice(&key[..key.len().min(MAX_TOLD_KEY_BYTES)]);
    while let Some(merged) = merge.next_record()? {
        first_key.get_or_insert_with(|| told(merged.key));
        if let Some(restorer) = &mut restorer {
            row.clear();
            restorer.record(merged.record, &mut row).ok_or(Failed::NoRow)?;
            if row.is_empty() {
                dropped.add(merged.record);
                continue;
            }
            filler.push_row(&row)?;
        } else {
            filler.push(merged.record)?;
        }
        output.add(merged.record);
    }
    let ends = first_key.zip(merge.last_key().map(told));
    filler.finish()?;
    Ok(Summed { output, dropped: dropped.and(merge.dropped()), ends })
}
