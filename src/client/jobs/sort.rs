//! Sorts a dataset: the coordinating side.
//!
//! **Guarantee.** The output becomes visible only after a check: it has the records of the input (except those that
//! `unique` drops), by number and checksum, and in order. If a node dies, its running tasks and stored runs are
//! repeated on other nodes.
//!
//! **Method.** A sample of the input's records gives the splitters. Then the [`coordinator`](super::coordinator)
//! assigns tasks to nodes: the first sort blocks into a run, on a node that stores them; the second fetch one range of
//! all runs, merge it and write it. For a [`SortStream`], nodes only make the runs.
//!
//! A splitter includes a position in the input, so that many equal keys can span several ranges. Nodes compare only
//! bytes, or fields between spaces. For any other order, each row gets a temporary sort key in front.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::SortStream;
use super::coordinator::{self, JobFailure, PlanOf, REST, Work};
use super::plan::{Attempt, GivenUp, Made, Next, Parts, Plan, Sizes, cut_blocks};
use super::scratch::lost_member;
use super::stream::MadeRuns;
use crate::datasets::{BlockTransfer, DatasetError, LatestOutput, Placement, give_up, keeping_alive};
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::handle::{Client, Error, Outcome};
use roundtable_compute::sort::{Fingerprint, Order, RunPart, Sample, Splitter, splitters};
use roundtable_compute::table::{Keying, Tally};
use roundtable_core::dataset::{Block, BlockId, BlockInfo, DatasetSummary, Manifest};
use roundtable_core::id::{DatasetId, JobId, NodeId};
use roundtable_net::future::{Boxed, boxed, try_join_all};
use roundtable_wire::{InputRef, MAX_BLOCK_SAMPLES, MAX_RANGES, WorkError, WorkRequest, WorkResponse};

/// Most blocks of the input to sample.
const SAMPLED_BLOCKS: usize = 128;
/// Most blocks to sample per range. Each is read whole. In a sorted input, ranges differ by one in so many parts.
const BLOCKS_PER_RANGE: usize = 8;
/// Desired samples per range.
const SAMPLES_PER_RANGE: usize = 64;
/// Fewest samples per block.
const MIN_BLOCK_SAMPLES: u32 = 16;
/// Blocks sampled in parallel.
const SAMPLED_AT_ONCE: usize = 8;
/// How often to ask all possible holders of a block for samples.
const MAX_SAMPLE_ROUNDS: u32 = 8;
/// Approximate bytes per range; each range is one task.
const RANGE_BYTES: u64 = 32 * 1024 * 1024;
/// Approximate bytes of the input per sort task.
const TASK_BYTES: u64 = 16 * 1024 * 1024;
/// Most memory that one task needs beside its blocks: for inputs of very short records.
const TASK_TABLE_BYTES: u64 = 64 * 1024 * 1024;
const SIZES: Sizes = Sizes { task_bytes: TASK_BYTES, table_bytes: TASK_TABLE_BYTES };
/// The number of the block with the header of a table. No range uses it.
const TOP_BLOCK: u32 = u32::MAX;

/// The stage of a sort.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SortStage {
    /// Sampling records.
    Sampling,
    /// Sorting blocks into runs.
    Sorting,
    /// Merging ranges and writing the output.
    Merging,
}

/// The progress of a sort.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SortProgress {
    /// The current stage.
    pub stage: SortStage,
    /// Bytes of the input that have passed this stage.
    pub bytes: u64,
    /// Bytes of the input.
    pub of: u64,
    /// Repeated tasks.
    pub again: u64,
}

/// The result of a sort.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SortSummary {
    /// The sorted dataset.
    pub output: DatasetSummary,
    /// Records of the input.
    pub records: u64,
    /// Records dropped by `unique`.
    pub dropped: u64,
    /// Sort tasks, and merged ranges.
    pub tasks: (usize, usize),
    /// Repeated tasks.
    pub again: u64,
    /// Blocks of the input that were fetched from another node to be sorted.
    pub fetched_blocks: u64,
    /// Bytes of runs moved between nodes.
    pub moved_bytes: u64,
    /// What the nodes counted in a sort of [`Rows`].
    #[doc(hidden)]
    pub tally: Tally,
}

/// Why a sort failed. Unless stated otherwise, there is no output.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SortError {
    /// Reading the input or writing the output failed.
    #[error(transparent)]
    Dataset(#[from] DatasetError),
    /// A task failed too often.
    #[error("a task failed {attempts} times; the last error: {error}")]
    Task {
        /// Failed attempts.
        attempts: u32,
        /// The last error.
        error: WorkError,
    },
    /// No member is reachable.
    #[error("no member is reachable")]
    NoNode,
    /// The output differs from the input, or is not in order: a node or its memory is faulty. The output was discarded.
    #[error("the result is wrong and was discarded: {0}")]
    Wrong(&'static str),
    /// A member was lost, and with it a part of a scratch dataset.
    #[doc(hidden)]
    #[error("the node ..{} was lost", .0.short())]
    Lost(NodeId),
    /// A sort without nodes could not write or read its runs: the directory, and the cause.
    #[doc(hidden)]
    #[error("cannot use a temporary file ({variable}) in {0}", variable = roundtable_core::os::TEMPORARY_VARIABLE)]
    TemporaryFile(String),
}

impl SortError {
    /// Whether the output may exist.
    pub fn outcome(&self) -> Outcome {
        if let Self::Dataset(error) = self { error.outcome() } else { Outcome::NotApplied }
    }

    /// As [`Error::is_retryable`]. Make a new [`Sort`] for the next attempt.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Dataset(error) => error.is_retryable(),
            Self::Task { error, .. } => coordinator::may_pass(error),
            Self::NoNode | Self::Lost(_) => true,
            Self::Wrong(_) | Self::TemporaryFile(_) => false,
        }
    }
}

impl From<Error> for SortError {
    fn from(error: Error) -> Self {
        Self::Dataset(error.into())
    }
}

impl Client {
    /// A sort of the dataset `input` into a new one named `output`; start it with [`Sort::run`].
    pub fn sort<I, O>(&self, input: impl IntoBytes<I>, output: impl IntoBytes<O>, order: Order) -> Sort {
        let spec = SortSpec {
            client: self.clone(),
            input: bytes_of(input),
            output: bytes_of(output),
            order,
            rows: None,
            job: JobId(rand::random()),
            id: DatasetId(rand::random()),
        };
        Sort { output: LatestOutput::new(spec.id), spec }
    }
}

/// A sort; created by [`Client::sort`].
///
/// To cancel it, drop the future of [`run`](Self::run) and call [`cancel`](Self::cancel). Otherwise the nodes delete
/// what they keep for it after some minutes.
pub struct Sort {
    spec: SortSpec,
    output: LatestOutput,
}

/// What to sort, how, and where to.
#[derive(Clone)]
struct SortSpec {
    client: Client,
    input: Vec<u8>,
    output: Vec<u8>,
    order: Order,
    rows: Option<Rows>,
    job: JobId,
    /// The id of the output.
    id: DatasetId,
}

/// An input whose keys the nodes make.
#[derive(Debug, Clone)]
pub struct Rows {
    /// The id of the dataset whose first rows were examined for the other fields. The input must still have this id.
    pub dataset: DatasetId,
    /// How a node makes the key of a row.
    pub keying: Box<Keying>,
    /// What stands above the sorted rows.
    pub top: Vec<u8>,
}

impl Sort {
    /// Sorts rows instead of records. May fail with [`WorkError::NoKeys`].
    #[doc(hidden)]
    #[must_use]
    pub fn of_rows(mut self, rows: Rows) -> Self {
        self.spec.order = rows.keying.order();
        self.spec.rows = Some(rows);
        self
    }

    /// Sorts records, and returns them instead of writing the output. Call [`cancel`](Self::cancel) afterwards, whatever
    /// the result.
    #[doc(hidden)]
    pub async fn stream(
        &self,
        mut progress: impl FnMut(SortProgress) + Send,
    ) -> Result<SortStream, SortError> {
        self.spec.stream(&mut progress).await
    }

    /// Sorts the dataset. Returns when the output is verified and complete.
    ///
    /// # Errors
    /// There is no output then, unless the error is [`DatasetError::Store`] with [`Error::Unknown`]: then the verified,
    /// complete output may exist.
    pub fn run<P: FnMut(SortProgress) + Send>(
        &self,
        mut progress: P,
    ) -> impl Future<Output = Result<SortSummary, SortError>> + Send + use<P> {
        let spec = SortSpec { id: self.output.renew(), ..self.spec.clone() };
        async move { spec.run(&mut progress).await }
    }

    /// Tells the nodes to stop the sort and delete what they keep for it.
    pub async fn cancel(&self) {
        SortSpec { id: self.output.get(), ..self.spec.clone() }.cancel().await;
    }
}

impl SortSpec {
    fn run<'a>(
        &'a self,
        progress: &'a mut (dyn FnMut(SortProgress) + Send),
    ) -> Boxed<'a, Result<SortSummary, SortError>> {
        boxed(async move {
            let result = keeping_alive(&self.client, self.id, self.try_run(progress)).await;
            if result.as_ref().is_err_and(|error| error.outcome() == Outcome::NotApplied) {
                self.cancel().await;
            } else {
                self.end().await;
            }
            result
        })
    }

    async fn cancel(&self) {
        self.end().await;
        give_up(&self.client, self.id).await;
    }

    async fn end(&self) {
        coordinator::end(&self.client, self.job).await;
    }

    async fn try_run(
        &self,
        progress: &mut (dyn FnMut(SortProgress) + Send),
    ) -> Result<SortSummary, SortError> {
        let manifest = self.manifest().await?;
        if self.client.dataset(self.output.clone()).info().await?.is_some() {
            return Err(DatasetError::Exists.into());
        }
        let transfer = self.transfer().await?;
        progress(SortProgress { stage: SortStage::Sampling, bytes: 0, of: manifest.bytes(), again: 0 });
        let placement = transfer.placement(false).await?;
        let sorting = self.sort(&transfer, &manifest, progress);
        let (output, summary) = self.unless_lost(&manifest, &placement, sorting).await?;
        transfer.seal(&self.output, output).await?;
        Ok(summary)
    }

    fn stream<'a>(
        &'a self,
        progress: &'a mut (dyn FnMut(SortProgress) + Send),
    ) -> Boxed<'a, Result<SortStream, SortError>> {
        boxed(async move {
            let manifest = self.manifest().await?;
            let transfer = self.transfer().await?;
            let placement = transfer.placement(false).await?;
            let mut plan = Plan::of_runs(cut_blocks(&coordinator::input_of(&manifest), &placement, SIZES));
            let work = Sorting { sort: self, manifest: &manifest, splitters: Vec::new() };
            self.unless_lost(&manifest, &placement, work.carry_out(&transfer, &mut plan, progress)).await?;
            let (input, dropped) = self.check_runs(&plan, &manifest)?;
            let output = Manifest { id: self.id, format: manifest.format, blocks: Vec::new() };
            let summary = SortSummary { dropped: 0, ..summary(&plan, &output) };
            let made = MadeRuns { order: self.order, summary, bytes: manifest.bytes(), input, dropped };
            Ok(SortStream::from_nodes(&self.client, placement.swarm(), self.job, plan.runs_of(0), made))
        })
    }

    async fn manifest(&self) -> Result<Manifest, SortError> {
        let dataset = self.client.dataset(self.input.clone());
        let is_meant =
            |manifest: &Manifest| self.rows.as_ref().is_none_or(|rows| rows.dataset == manifest.id);
        Ok(Some(dataset.input().await?).filter(is_meant).ok_or(DatasetError::NotFound)?)
    }

    async fn transfer(&self) -> Result<Arc<BlockTransfer>, SortError> {
        let transfer = BlockTransfer::new(self.client.clone()).await?;
        coordinator::check_rights(&self.client).await?;
        Ok(transfer)
    }

    /// Ends the work early if a part of a scratch input is lost.
    async fn unless_lost<T>(
        &self,
        input: &Manifest,
        placement: &Placement,
        work: impl Future<Output = Result<T, SortError>>,
    ) -> Result<T, SortError> {
        tokio::select! {
            done = work => done,
            node = lost_member(&self.client, placement), if input.id.is_scratch() => Err(SortError::Lost(node)),
        }
    }

    /// Writes the blocks of the output, and checks them.
    async fn sort(
        &self,
        transfer: &BlockTransfer,
        manifest: &Manifest,
        progress: &mut (dyn FnMut(SortProgress) + Send),
    ) -> Result<(Manifest, SortSummary), SortError> {
        let input = coordinator::input_of(manifest);
        let of = manifest.bytes();
        let placement = transfer.placement(false).await?;
        let ranges = usize::try_from(of.div_ceil(RANGE_BYTES)).unwrap_or(MAX_RANGES);
        let ranges = ranges.max(placement.members().len()).clamp(1, MAX_RANGES);
        let samples = self.sample(transfer, manifest, &input, ranges).await?;
        let splitters = splitters(self.order, samples, ranges);
        let mut plan = Plan::new(cut_blocks(&input, &placement, SIZES), splitters.len() + 1);
        Sorting { sort: self, manifest, splitters }.carry_out(transfer, &mut plan, progress).await?;
        let mut blocks = self.check(&plan, manifest)?;
        let format = self.rows.as_ref().map_or(manifest.format, |rows| rows.keying.format);
        if let Some(Rows { top, .. }) = self.rows.as_ref().filter(|rows| !rows.top.is_empty()) {
            let records = u32::try_from(format.records(top).count()).unwrap_or(u32::MAX);
            let id = BlockId { dataset: self.id, number: TOP_BLOCK };
            blocks.insert(0, transfer.write(id, &self.output, Block { bytes: top.clone(), records }).await?);
        }
        let output = Manifest { id: self.id, format, blocks };
        let summary = summary(&plan, &output);
        if !output.is_sound() {
            return Err(DatasetError::TooLong.into());
        }
        Ok((output, summary))
    }
}

fn summary(plan: &PlanOf<Sorting<'_>>, output: &Manifest) -> SortSummary {
    let records: u64 = plan.made_runs().map(|sorted| sorted.input.records).sum();
    SortSummary {
        output: output.summary(),
        records,
        dropped: records - plan.made_ranges().map(|merged| merged.output.records).sum::<u64>(),
        tasks: (plan.progress().runs.1, plan.progress().ranges.1),
        again: plan.progress().again,
        fetched_blocks: plan.made_runs().map(|sorted| u64::from(sorted.fetched)).sum(),
        moved_bytes: plan.made_ranges().map(|merged| merged.moved).sum(),
        tally: tally(plan),
    }
}

fn tally(plan: &PlanOf<Sorting<'_>>) -> Tally {
    plan.made_runs().fold(Tally::default(), |tally, sorted| tally.and(sorted.tally))
}

/// Defines the tasks of a sort.
struct Sorting<'a> {
    sort: &'a SortSpec,
    manifest: &'a Manifest,
    splitters: Vec<Splitter>,
}

impl Sorting<'_> {
    async fn carry_out(
        &self,
        transfer: &BlockTransfer,
        plan: &mut PlanOf<Self>,
        progress: &mut (dyn FnMut(SortProgress) + Send),
    ) -> Result<(), SortError> {
        let of = self.manifest.bytes();
        let done = coordinator::carry_out(&self.sort.client, transfer, self, plan, BTreeSet::new(), |now| {
            let stage = if now.merging { SortStage::Merging } else { SortStage::Sorting };
            progress(SortProgress { stage, bytes: now.bytes, of, again: now.again });
        });
        Ok(done.await?)
    }
}

/// The report of a sort task.
struct Sorted {
    parts: Vec<RunPart>,
    input: Fingerprint,
    dropped: Fingerprint,
    tally: Tally,
    fetched: u32,
}

impl Parts for Sorted {
    fn parts(&self) -> &[RunPart] {
        &self.parts
    }
}

/// The report of a merge task.
struct Merged {
    blocks: Vec<BlockInfo>,
    output: Fingerprint,
    dropped: Fingerprint,
    ends: Option<(Bytes, Bytes)>,
    moved: u64,
}

impl Work for Sorting<'_> {
    type Input = Vec<InputRef>;
    type Run = Sorted;
    type Range = Merged;

    fn request(&self, attempt: Attempt, plan: &PlanOf<Self>) -> WorkRequest {
        let job = self.sort.job;
        let order = self.sort.order;
        let format = self.manifest.format;
        match (attempt.task, self.sort.rows.as_ref().map(|rows| rows.keying.clone())) {
            (Next::Run(at), Some(keying)) => WorkRequest::SortRows {
                job,
                task: attempt.run_name(),
                keying,
                splitters: self.splitters.clone(),
                blocks: plan.part(at).input.clone(),
            },
            (Next::Range(_), Some(keying)) => WorkRequest::MergeRows {
                job,
                range: attempt.task_number(),
                keying,
                runs: plan.sources(attempt).to_vec(),
                output: self.sort.id,
                name: self.sort.output.clone(),
            },
            (Next::Run(at), None) => WorkRequest::Sort {
                job,
                task: attempt.run_name(),
                order,
                format,
                splitters: self.splitters.clone(),
                blocks: plan.part(at).input.clone(),
            },
            (Next::Range(_), None) => WorkRequest::Merge {
                job,
                range: attempt.task_number(),
                order,
                format,
                runs: plan.sources(attempt).to_vec(),
                output: self.sort.id,
                name: self.sort.output.clone(),
            },
        }
    }

    fn made(&self, response: WorkResponse) -> Option<Made<Sorted, Merged>> {
        match response {
            WorkResponse::Sorted { parts, input, dropped, fetched } => {
                Some(Made::Run(Sorted { parts, input, dropped, tally: Tally::default(), fetched }))
            }
            WorkResponse::SortedRows { parts, input, tally, fetched } => Some(Made::Run(Sorted {
                parts,
                input,
                dropped: Fingerprint::default(),
                tally: *tally,
                fetched,
            })),
            WorkResponse::Merged { blocks, output, dropped, ends, moved } => {
                Some(Made::Range(Merged { blocks, output, dropped, ends, moved }))
            }
            _ => None,
        }
    }
}

impl From<JobFailure> for SortError {
    fn from(failure: JobFailure) -> Self {
        match failure {
            JobFailure::Dataset(error) => error.into(),
            JobFailure::GivenUp(GivenUp { attempts, error }) => Self::Task { attempts, error },
            // A sort needs no program, so `NoProgram` cannot occur.
            JobFailure::NoNode | JobFailure::NoProgram(_) => Self::NoNode,
        }
    }
}

impl SortSpec {
    /// Samples records from the whole input.
    async fn sample(
        &self,
        transfer: &BlockTransfer,
        manifest: &Manifest,
        input: &[InputRef],
        ranges: usize,
    ) -> Result<Vec<Sample>, SortError> {
        let step = input.len().div_ceil(SAMPLED_BLOCKS.min(ranges * BLOCKS_PER_RANGE)).max(1);
        let sampled: Vec<InputRef> = input.iter().copied().skip(step / 2).step_by(step).collect();
        let desired = ranges * SAMPLES_PER_RANGE / sampled.len().max(1);
        let count = u32::try_from(desired).unwrap_or(u32::MAX).clamp(MIN_BLOCK_SAMPLES, MAX_BLOCK_SAMPLES);
        let format = manifest.format;
        let samples = sampled.into_iter().map(|block| async move {
            let request = match &self.rows {
                Some(rows) => WorkRequest::SampleRows { keying: rows.keying.clone(), block, count },
                None => WorkRequest::Sample { order: self.order, format, blocks: vec![block], count },
            };
            let mut last = None;
            for _ in 0..MAX_SAMPLE_ROUNDS {
                let placement = transfer.placement(last.is_some()).await?;
                for node in transfer.holders(&placement, block.block) {
                    match coordinator::ask(&self.client, &placement, node, request.clone()).await {
                        Ok(WorkResponse::Sampled(samples)) => return Ok(samples),
                        Ok(_) => last = Some(WorkError::UnexpectedAnswer),
                        Err(error @ WorkError::NoKeys) => return Err(SortError::Task { attempts: 1, error }),
                        Err(error) => last = Some(error),
                    }
                }
                tokio::time::sleep(REST).await;
            }
            match last {
                Some(error) => Err(SortError::Task { attempts: MAX_SAMPLE_ROUNDS, error }),
                None => Err(SortError::NoNode),
            }
        });
        Ok(try_join_all(SAMPLED_AT_ONCE, samples).await?.into_iter().flatten().collect())
    }

    /// Checks the runs against the input. Returns its fingerprint, and that of the records which are in no run.
    fn check_runs(
        &self,
        plan: &PlanOf<Sorting<'_>>,
        manifest: &Manifest,
    ) -> Result<(Fingerprint, Fingerprint), SortError> {
        let none = (Fingerprint::default(), Fingerprint::default());
        let (input, dropped) = plan
            .made_runs()
            .fold(none, |(input, dropped), sorted| (input.and(sorted.input), dropped.and(sorted.dropped)));
        // A row may be several records, or none.
        let are_rows = self.rows.is_some();
        if if are_rows { tally(plan).bytes != manifest.bytes() } else { input.records != manifest.records() }
        {
            return Err(SortError::Wrong("the number of sorted records is not that of the input"));
        }
        Ok((input, dropped))
    }

    /// Checks the output against the input. Returns its blocks.
    fn check(&self, plan: &PlanOf<Sorting<'_>>, manifest: &Manifest) -> Result<Vec<BlockInfo>, SortError> {
        let (input, mut written) = self.check_runs(plan, manifest)?;
        let mut last: Option<&[u8]> = None;
        let mut blocks = Vec::new();
        for merged in plan.made_ranges() {
            written = written.and(merged.output).and(merged.dropped);
            if let Some((first, end)) = &merged.ends {
                if last.is_some_and(|last| self.order.keys(last, first) == Ordering::Greater) {
                    return Err(SortError::Wrong("the ranges are not in order"));
                }
                last = Some(end);
            }
            let records: u64 = merged.blocks.iter().map(|block| u64::from(block.records)).sum();
            if records != merged.output.records && self.rows.is_none() {
                return Err(SortError::Wrong("the blocks do not hold the merged records"));
            }
            blocks.extend_from_slice(&merged.blocks);
        }
        if written != input {
            return Err(SortError::Wrong("its records are not those of the input"));
        }
        Ok(blocks)
    }
}

impl fmt::Debug for Sort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sort")
            .field("job", &self.spec.job)
            .field("order", &self.spec.order)
            .finish_non_exhaustive()
    }
}
