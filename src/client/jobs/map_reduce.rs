//! The tasks of a job that runs a program. Map tasks turn a part of the input into a run, on a node that stores that
//! part; reduce tasks fetch one range of all runs and reduce it.
//!
//! Runs are cut into ranges by the hash of their keys. A frequent key takes longer to reduce, but no more memory. The
//! output is sealed only if all records were mapped, and the reduced pairs match the mapped ones in number and
//! checksum.

use std::num::NonZeroU32;

use bytes::Bytes;

use super::coordinator::{PlanOf, Work, input_of};
use super::plan::{Attempt, Made, Next, Part, Parts, Progress, Sizes, cut_blocks};
use super::{FailedRecord, JobError, JobProgress, JobStage, JobSummary, slices};
use crate::datasets::Placement;
use crate::handle::Client;
use roundtable_compute::programs::{ProgramError, Shape};
use roundtable_compute::sort::{Fingerprint, RunPart};
use roundtable_core::dataset::{BlockInfo, Format, Manifest};
use roundtable_core::id::{DatasetId, JobId, NodeId, PartitionId};
use roundtable_core::vec_map::VecMap;
use roundtable_ring::Division;
use roundtable_wire::{
    Cut, Destination, InputRef, MAX_RANGES, MAX_RUNS, MapInput, ProgramCall, RANGE_BLOCKS, WorkRequest,
    WorkResponse,
};

/// Approximate bytes of the input per map task.
const TASK_BYTES: u64 = 16 * 1024 * 1024;
/// Most bytes per map task, for a large input of a program that combines: each task sorts and sends each of its keys once.
const MAX_TASK_BYTES: u64 = 48 * 1024 * 1024;
/// Tasks grow only if each node still gets this many, so that a slow one can leave some to others.
const MIN_TASKS_PER_NODE: u64 = 4;
/// Mapping needs no memory per record beside the blocks.
const TASK_TABLE_BYTES: u64 = u64::MAX;
/// Ranges per attempt, for the numbers of output blocks.
const RANGES_PER_ATTEMPT: u32 = 1024;

const _: () = assert!(RANGES_PER_ATTEMPT as usize == MAX_RANGES);

/// How to cut a dataset by its records.
#[derive(Debug, Clone, Copy)]
pub(super) struct Slicing {
    pub(super) per_task: NonZeroU32,
    pub(super) keeps_going: bool,
}

/// The input of the job.
pub(super) enum JobSource {
    Dataset(Manifest),
    Keys { prefix: Vec<u8>, division: Division },
}

impl JobSource {
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Dataset(manifest) => manifest.bytes(),
            Self::Keys { .. } => 0,
        }
    }

    /// The number of records, if known.
    pub(super) fn records(&self) -> Option<u64> {
        match self {
            Self::Dataset(manifest) => Some(manifest.records()),
            Self::Keys { .. } => None,
        }
    }

    /// The number of positions in the input's order: blocks, or partitions.
    fn positions(&self) -> u32 {
        match self {
            Self::Dataset(manifest) => u32::try_from(manifest.blocks.len()).unwrap_or(u32::MAX),
            Self::Keys { division, .. } => division.count().get(),
        }
    }

    pub(super) fn output_format(&self, shape: Shape) -> Format {
        match self {
            Self::Dataset(Manifest { format: Format::Csv, .. }) if shape.reduce => Format::Lines,
            Self::Dataset(manifest) => manifest.format,
            Self::Keys { .. } => Format::Lines,
        }
    }

    /// The parts of the input, one per task, and the number of positions in its order.
    pub(super) async fn parts(
        self,
        client: &Client,
        placement: &Placement,
        shape: Shape,
        slicing: Option<Slicing>,
    ) -> Result<(Vec<Part<MapInput>>, u32), JobError> {
        let positions = self.positions();
        match self {
            Self::Dataset(manifest) => {
                let share = manifest.bytes() / (MIN_TASKS_PER_NODE * placement.members().len().max(1) as u64);
                let task_bytes =
                    if shape.combine { share.clamp(TASK_BYTES, MAX_TASK_BYTES) } else { TASK_BYTES };
                let sizes = Sizes { task_bytes, table_bytes: TASK_TABLE_BYTES };
                let parts = cut_blocks(&input_of(&manifest), placement, sizes);
                let format = manifest.format;
                let Some(Slicing { per_task, keeps_going }) = slicing else {
                    return Ok((as_input(parts, |blocks| MapInput::Blocks { blocks, format }), positions));
                };
                let tasks = |part: &Part<Vec<InputRef>>| {
                    let records: u64 = part.input.iter().map(|block| u64::from(block.info.records)).sum();
                    records.div_ceil(per_task.get().into())
                };
                if parts.iter().map(tasks).sum::<u64>() > MAX_RUNS as u64 {
                    return Err(JobError::TooManyTasks);
                }
                let parts = slices::cut(parts, per_task);
                let positions: usize = parts.iter().map(|part| part.input.len()).sum();
                let parts = as_input(parts, |slices| MapInput::Slices { slices, format, keeps_going });
                Ok((parts, u32::try_from(positions).unwrap_or(u32::MAX)))
            }
            Self::Keys { prefix, division } => {
                let leaders = client.view().await?.leaders;
                let part = |partition: u32| {
                    let leader = leaders.get(partition as usize).copied().flatten();
                    let partition = PartitionId(partition);
                    let prefix = prefix.clone();
                    let input = match division.depth() {
                        0 => MapInput::Keys { partition, prefix },
                        depth => MapInput::KeysAt { depth, partition, prefix },
                    };
                    Part { input, bytes: 0, holders: leader.into_iter().collect() }
                };
                Ok(((0..positions).map(part).collect(), positions))
            }
        }
    }
}

fn as_input<I>(parts: Vec<Part<I>>, of: impl Fn(I) -> MapInput) -> Vec<Part<MapInput>> {
    parts
        .into_iter()
        .map(|Part { input, bytes, holders }| Part { input: of(input), bytes, holders })
        .collect()
}

/// Defines the tasks of the job.
pub(super) struct MapReduce {
    pub(super) job: JobId,
    pub(super) call: ProgramCall,
    pub(super) cut: Cut,
    pub(super) ranges: u32,
    pub(super) format: Format,
    /// `None`: the records are returned to the client.
    pub(super) output: Option<(DatasetId, Vec<u8>)>,
    /// Tasks that members run at once, as far as they were asked.
    pub(super) slots: VecMap<NodeId, u32>,
}

/// The report of a map task.
pub(super) struct Mapped {
    parts: Vec<RunPart>,
    pairs: Fingerprint,
    records: u64,
    made: u64,
    fetched: u32,
    failed: Vec<(u32, Bytes, ProgramError)>,
}

impl Parts for Mapped {
    fn parts(&self) -> &[RunPart] {
        &self.parts
    }
}

/// The report of a reduce task.
pub(super) struct Reduced {
    pub(super) blocks: Vec<BlockInfo>,
    pub(super) told: Bytes,
    pub(super) pairs: Fingerprint,
    pub(super) records: u64,
    pub(super) moved: u64,
}

impl Work for MapReduce {
    type Input = MapInput;
    type Run = Mapped;
    type Range = Reduced;

    fn request(&self, attempt: Attempt, plan: &PlanOf<Self>) -> WorkRequest {
        let job = self.job;
        let call = self.call.clone();
        match attempt.task {
            Next::Run(at) => {
                let task = attempt.run_name();
                let input = plan.part(at).input.clone();
                WorkRequest::Map { job, task, call, input, ranges: self.ranges, cut: self.cut }
            }
            Next::Range(_) => {
                let range = attempt.task_number();
                let destination = match &self.output {
                    Some((id, name)) => {
                        // Each attempt uses its own block numbers.
                        let first = (attempt.number * RANGES_PER_ATTEMPT + range) * RANGE_BLOCKS;
                        Destination::Dataset { id: *id, name: name.clone(), first }
                    }
                    None => Destination::Answer,
                };
                let runs = plan.sources(attempt).to_vec();
                WorkRequest::Reduce { job, range, call, runs, format: self.format, destination }
            }
        }
    }

    fn made(&self, response: WorkResponse) -> Option<Made<Mapped, Reduced>> {
        match response {
            WorkResponse::Mapped { parts, pairs, records, made, fetched } => {
                Some(Made::Run(Mapped { parts, pairs, records, made, fetched, failed: Vec::new() }))
            }
            WorkResponse::MappedSlices { parts, pairs, records, made, fetched, failed } => {
                Some(Made::Run(Mapped { parts, pairs, records, made, fetched, failed }))
            }
            WorkResponse::Reduced { blocks, told, pairs, records, moved } => {
                Some(Made::Range(Reduced { blocks, told, pairs, records, moved }))
            }
            _ => None,
        }
    }

    fn slots(&self, node: NodeId) -> Option<u32> {
        self.slots.get(&node).copied()
    }
}

pub(super) fn job_progress(now: Progress, of: u64) -> JobProgress {
    let Progress { merging, bytes, runs, local, ranges, again, second_attempts } = now;
    let stage = if merging { JobStage::Reducing } else { JobStage::Mapping };
    JobProgress {
        stage,
        bytes,
        of,
        tasks: runs,
        local,
        ranges,
        again,
        second_attempts,
        failed: 0,
        is_command: false,
    }
}

/// Sums up the results, and checks them against each other and the input.
pub(super) fn summary(plan: &PlanOf<MapReduce>, expected: Option<u64>) -> Result<JobSummary, JobError> {
    let now = plan.progress();
    let mut failed: Vec<_> = plan.made_runs().flat_map(|run| &run.failed).collect();
    failed.sort_by_key(|(position, ..)| *position);
    let failed = failed.into_iter().map(|(_, record, error)| FailedRecord::new(record, error));
    let mut summary = JobSummary {
        tasks: (now.runs.1, now.ranges.1),
        local: now.local,
        again: now.again,
        second_attempts: now.second_attempts,
        members: plan.makers().into_iter().collect(),
        failed: failed.collect(),
        ..JobSummary::empty()
    };
    let mut made = Fingerprint::default();
    let mut reduced = Fingerprint::default();
    for run in plan.made_runs() {
        made = made.and(run.pairs);
        summary.input_records += run.records;
        summary.pairs += run.made;
        summary.fetched_blocks += u64::from(run.fetched);
    }
    for range in plan.made_ranges() {
        reduced = reduced.and(range.pairs);
        summary.records += range.records;
        summary.moved_bytes += range.moved;
    }
    summary.combined_pairs = made.records;
    if expected.is_some_and(|expected| expected != summary.input_records) {
        return Err(JobError::Wrong("the number of mapped records is not that of the input"));
    }
    if made != reduced {
        return Err(JobError::Wrong("the reduced pairs are not the mapped ones"));
    }
    Ok(summary)
}
