//! Runs a program over a dataset or over keys: the coordinating side.
//!
//! **Guarantee.** Every record of the input is in exactly one task, and every task has exactly one result, however
//! often it was tried. The output becomes visible only after a check: as many records were mapped as the input has, and
//! the reduced pairs are the mapped ones, by number and checksum. If a node dies, its running tasks and stored runs are
//! repeated on other nodes.
//!
//! **Method.** The [`coordinator`](super::coordinator) assigns the tasks ([`map_reduce`](super::map_reduce)) to nodes.
//! [`programs`](roundtable_compute::programs) explains programs, and how pairs get from `map` to `reduce`.

use std::collections::BTreeSet;
use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use data_encoding::HEXLOWER;
use serde_bytes::ByteBuf;

use super::commands::{CommandInput, CommandJob, Journal};
use super::coordinator::{self, JobFailure, REST};
use super::key_snapshot;
use super::limits::MAX_COMMAND_TIME_MS;
use super::map_reduce::{JobSource, MapReduce, Reduced, Slicing, job_progress, summary};
use super::plan::{GivenUp, Plan};
use super::slices::records_per_task;
use crate::datasets::{BlockTransfer, DatasetError, LatestOutput, Temporary, give_up, keeping_alive};
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::handle::{Client, Error, Outcome};
use crate::kv::atomic_scan::ScanError;
use roundtable_compute::programs::{
    Limits, MAX_ARGUMENT_BYTES, MAX_ARGUMENTS, MAX_MEMORY_BYTES, MAX_TIME_MS, ProgramError, ProgramName,
    ProgramNameError, Shape, ready,
};
use roundtable_core::dataset::{DatasetSummary, Format, MAX_BLOCKS, MAX_DATASET_BYTES, Manifest};
use roundtable_core::id::{DatasetId, JobId, NodeId};
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::{ALL_AT_ONCE, Boxed, boxed, join_all};
use roundtable_state_machine::MAX_KEY_BYTES;
use roundtable_wire::{
    Capacity, Cut, MAX_RANGES, MAX_RUNS, MAX_TOLD_RANGE_BYTES, ProgramCall, ProgramRef, WorkError,
    WorkRequest, WorkResponse,
};

/// Approximate bytes of the input per range; each range is one task.
const RANGE_BYTES: u64 = 64 * 1024 * 1024;
/// Most ranges of a collected result: with [`MAX_TOLD_RANGE_BYTES`] of each, it fits into memory.
const MAX_TOLD_RANGES: usize = 16;
/// How often to ask all members for the program before the job fails with [`JobError::NoNode`].
const MAX_DESCRIBE_ROUNDS: u32 = 8;
/// How often to ask again if only members without a link may have the program.
const ROUNDS_FOR_LINKS: u32 = 2;
/// Most characters of a record in an error.
const MAX_SHOWN_CHARS: usize = 200;

/// The stage of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobStage {
    /// Mapping the input.
    Mapping,
    /// Reducing ranges and writing the output.
    Reducing,
}

/// The progress of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobProgress {
    /// The current stage.
    pub stage: JobStage,
    /// Bytes of the input that have passed this stage. For [live](Job::live) keys, the total is unknown: 0 of 0.
    pub bytes: u64,
    /// Bytes of the input.
    pub of: u64,
    /// Finished map tasks, and their total.
    pub tasks: (usize, usize),
    /// Finished map tasks that ran on a node that stores their input.
    pub local: usize,
    /// Reduced ranges, and their total. Empty ranges are never reduced.
    pub ranges: (usize, usize),
    /// Failed attempts and lost runs.
    pub again: u64,
    /// Second attempts, begun because the first took too long.
    pub second_attempts: u64,
    /// Records at which a command has failed so far, in a job that [keeps going](Job::keep_going).
    pub failed: usize,
    /// Whether the program is a command: each record is a task, and there are no ranges.
    pub is_command: bool,
}

/// The result of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobSummary {
    /// The output; `None` if it was [collected](Job::collect).
    pub output: Option<DatasetSummary>,
    /// Records of the input.
    pub input_records: u64,
    /// Records of the output.
    pub records: u64,
    /// Pairs produced by `map`.
    pub pairs: u64,
    /// Pairs left after `combine`, which went to ranges.
    pub combined_pairs: u64,
    /// Map tasks, and ranges.
    pub tasks: (usize, usize),
    /// Map tasks that ran on a node that stores their input.
    pub local: usize,
    /// Failed attempts and lost runs.
    pub again: u64,
    /// Second attempts, begun because the first took too long.
    pub second_attempts: u64,
    /// Blocks of the input that were fetched from another node to be mapped.
    pub fetched_blocks: u64,
    /// Bytes of runs moved between nodes.
    pub moved_bytes: u64,
    /// Members that did not take part because they lack the program.
    pub without: Vec<NodeId>,
    /// Members that mapped records, or ran the command.
    pub members: Vec<NodeId>,
    /// The records that failed in a job that [keeps going](Job::keep_going), in the order of the input.
    pub failed: Vec<FailedRecord>,
    /// Whether the program is a command: each record is a task, and there are no ranges.
    pub is_command: bool,
}

impl JobSummary {
    pub(super) fn empty() -> Self {
        Self {
            output: None,
            input_records: 0,
            records: 0,
            pairs: 0,
            combined_pairs: 0,
            tasks: (0, 0),
            local: 0,
            again: 0,
            second_attempts: 0,
            fetched_blocks: 0,
            moved_bytes: 0,
            without: Vec::new(),
            members: Vec::new(),
            failed: Vec::new(),
            is_command: false,
        }
    }
}

/// A record at which the program failed. The output has nothing of it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedRecord {
    /// The record, without its line end.
    pub record: Vec<u8>,
    /// The cause, for people.
    pub error: String,
}

impl FailedRecord {
    pub(super) fn new(record: &[u8], error: impl fmt::Display) -> Self {
        Self { record: record.to_vec(), error: error.to_string() }
    }
}

impl fmt::Display for FailedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let record = String::from_utf8_lossy(&self.record);
        let more = if record.chars().nth(MAX_SHOWN_CHARS).is_some() { "..." } else { "" };
        write!(f, "`{record:.MAX_SHOWN_CHARS$}{more}`: {}", self.error)
    }
}

/// Why a job failed. Unless stated otherwise, there is no output.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JobError {
    /// The program's name is not valid. Nothing was done.
    #[error(transparent)]
    Name(#[from] ProgramNameError),
    /// No input was set. Nothing was done.
    #[error("the job has no input")]
    NoInput,
    /// No output was set. Nothing was done.
    #[error("the job has no output")]
    NoOutput,
    /// The arguments, or the key prefix, are too long. Nothing was done.
    #[error(
        "{0}: at most {MAX_ARGUMENTS} arguments of {MAX_ARGUMENT_BYTES} bytes together, and prefixes of {MAX_KEY_BYTES} bytes"
    )]
    Limit(&'static str),
    /// The limits of a task exceed what a node allows. Nothing was done.
    #[error("a task can have at most {MAX_MEMORY_BYTES} bytes of memory and {MAX_TIME_MS} ms of time")]
    Limits,
    /// Reading the input or writing the output failed.
    #[error(transparent)]
    Dataset(#[from] DatasetError),
    /// The keys were not listed at one moment. Nothing was done.
    #[error(transparent)]
    Scan(ScanError),
    /// The keys of one moment were not copied for the job. Nothing was done.
    #[error("the keys were not copied for the job: {0}")]
    Snapshot(String),
    /// This key has a collection that is too large for a record. [`Job::live`] can't read it either. Nothing was done.
    #[error("the collection `{}` is too large for a record. Choose a prefix without it", .0.escape_ascii())]
    LargeCollection(Vec<u8>),
    /// No member is reachable.
    #[error("no member is reachable")]
    NoNode,
    /// No reachable member has the program.
    #[error("no reachable member has the program `{program}` (asked: {})", shown(nodes))]
    NoProgram {
        /// The program.
        program: String,
        /// The members that were asked.
        nodes: Vec<NodeId>,
    },
    /// The component is not a valid program. Nothing was done.
    #[error(transparent)]
    Program(ProgramError),
    /// Members have different programs of this name. Nothing was done.
    #[error("members have different versions of `{program}` ({one} and {other}): name the version to run")]
    Versions {
        /// The program.
        program: String,
        /// The newest version on one member.
        one: u32,
        /// The newest version on another.
        other: u32,
    },
    /// A task failed too often.
    #[error("a task failed {attempts} times; the last error: {error}")]
    Task {
        /// Failed attempts.
        attempts: u32,
        /// The last error.
        error: WorkError,
    },
    /// The result is wrong: a node or its memory is faulty, or the program is not deterministic. The result was
    /// discarded.
    #[error("the result is wrong and was discarded: {0}")]
    Wrong(&'static str),
    /// The options don't fit the program, the input or the members. Nothing was done.
    #[error("{0}")]
    Unsupported(&'static str),
    /// Tasks of [so few records](Job::records_per_task) would be too many. Nothing was done.
    #[error("a job has at most {MAX_RUNS} tasks: give each more records")]
    TooManyTasks,
    /// A command failed at a record. It may have run for other records.
    #[error("the record {0}")]
    Record(FailedRecord),
    /// The output of a command could not be kept in a temporary file. It may have run for any record.
    #[error("the command's output cannot be kept in the temporary directory: {0}")]
    Spool(String),
}

impl JobError {
    /// Whether the output may exist, or a command has failed halfway. Other errors can also end a job whose command has
    /// run for some records.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Dataset(error) => error.outcome(),
            Self::Record(_) | Self::Spool(_) => Outcome::MayBeApplied,
            _ => Outcome::NotApplied,
        }
    }

    /// As [`Error::is_retryable`]. Make a new [`Job`] for the next attempt. A command then runs again for all records.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Dataset(error) => error.is_retryable(),
            Self::Scan(error) => error.is_retryable(),
            Self::Task { error, .. } => coordinator::may_pass(error),
            other => matches!(other, Self::NoNode),
        }
    }

    pub(super) fn spool(error: impl fmt::Display) -> Self {
        Self::Spool(error.to_string())
    }
}

fn shown(nodes: &[NodeId]) -> String {
    let nodes: Vec<String> = nodes.iter().map(|node| format!("..{}", node.short())).collect();
    nodes.join(", ")
}

impl From<Error> for JobError {
    fn from(error: Error) -> Self {
        Self::Dataset(error.into())
    }
}

/// # Jobs, sorting and datasets
impl Client {
    /// A job that runs a program, by its name (`word-count`) or name and version (`word-count@1`), on the members that
    /// have it. `roundtable help job run` lists the built-in programs.
    ///
    /// The name may be that of a command that members offer (`roundtable up --program`). The command then runs for each
    /// record, and again if its member is lost or may be broken. Each line that it prints is a record of the output.
    pub fn job(&self, program: &str) -> Job {
        let named = |ProgramName { name, version }| ProgramRef::Named { name, version };
        self.new_job(program.parse().map(named))
    }

    /// As [`Client::job`], for an [uploaded](Client::upload) program.
    pub fn job_of(&self, program: ProgramRef) -> Job {
        self.new_job(Ok(program))
    }

    fn new_job(&self, program: Result<ProgramRef, ProgramNameError>) -> Job {
        let spec = JobSpec {
            client: self.clone(),
            program,
            arguments: Vec::new(),
            limits: Limits::default(),
            input: None,
            output: None,
            format: None,
            per_task: None,
            keeps_going: false,
            is_live: false,
            id: JobId(rand::random()),
            output_id: DatasetId(rand::random()),
        };
        Job { output: LatestOutput::new(spec.output_id), spec }
    }
}

/// The input of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Input {
    Dataset(Vec<u8>),
    Keys(Vec<u8>),
}

/// A job; created by [`Client::job`].
///
/// ```no_run
/// # use roundtable_client::{Client, Format};
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let mut text = client.dataset("text").create(Format::Lines).await?;
/// text.write(b"a rose is a rose\n").await?;
/// text.finish().await?;
/// client.job("word-count").input("text").output("counts").run(|_| {}).await?;
/// let (most, _) = client.job("top").argument("1").input("counts").collect(|_| {}).await?;
/// assert_eq!(most, [b"a\t2"]);
/// # Ok(())
/// # }
/// ```
///
/// To cancel it, drop the future of [`run`](Self::run) and call [`cancel`](Self::cancel). Otherwise the nodes delete
/// what they keep for it after some minutes.
#[must_use]
pub struct Job {
    spec: JobSpec,
    output: LatestOutput,
}

/// What to run, on what, and where to.
#[derive(Clone)]
struct JobSpec {
    client: Client,
    program: Result<ProgramRef, ProgramNameError>,
    arguments: Vec<ByteBuf>,
    limits: Limits,
    input: Option<Input>,
    output: Option<Vec<u8>>,
    format: Option<Format>,
    per_task: Option<NonZeroU32>,
    keeps_going: bool,
    is_live: bool,
    id: JobId,
    output_id: DatasetId,
}

impl Job {
    /// Adds an argument for the program: at most [`MAX_ARGUMENTS`], with [`MAX_ARGUMENT_BYTES`] in total.
    pub fn argument<A>(mut self, argument: impl IntoBytes<A>) -> Self {
        self.spec.arguments.push(ByteBuf::from(bytes_of(argument)));
        self
    }

    /// Sets a dataset as the input.
    pub fn input<D>(mut self, dataset: impl IntoBytes<D>) -> Self {
        self.spec.input = Some(Input::Dataset(bytes_of(dataset)));
        self
    }

    /// Sets all keys that begin with a prefix (empty: all) as the input. A record is the key, a tab, and the value, or
    /// a Redis collection as JSON. A record above 1 MiB fails the job.
    ///
    /// The job sees the keys as they were at one moment, like [`Client::scan_atomic`], but with no limit of size. They pass
    /// through this client, and a temporary file if they are many, into a temporary dataset.
    pub fn keys<P>(mut self, prefix: impl IntoBytes<P>) -> Self {
        self.spec.input = Some(Input::Keys(bytes_of(prefix)));
        self
    }

    /// Lets each task read the [keys](Self::keys) at their leader instead, which is faster. As with [`Client::scan`], the
    /// job may then see half of a transaction, and a retried task reads the current keys.
    pub fn live(mut self) -> Self {
        self.spec.is_live = true;
        self
    }

    /// Sets the dataset to create with [`run`](Self::run).
    pub fn output<D>(mut self, dataset: impl IntoBytes<D>) -> Self {
        self.spec.output = Some(bytes_of(dataset));
        self
    }

    /// Sets the format of the output's records. Default: that of the input; lines for reduced CSV and for keys.
    pub fn format(mut self, format: Format) -> Self {
        self.spec.format = Some(format);
        self
    }

    /// Sets the limits of each attempt at a task. Default: [`Limits::default`].
    pub fn limits(mut self, limits: Limits) -> Self {
        self.spec.limits = limits;
        self
    }

    /// Gives each task at most so many records of a dataset. By default, each processor of each member gets several
    /// tasks, and the tasks of built-in programs are cut by bytes. A command has one record per task.
    pub fn records_per_task(mut self, records: NonZeroU32) -> Self {
        self.spec.per_task = Some(records);
        self
    }

    /// Lets the job succeed although your program or command fails at some records of a dataset.
    /// [`JobSummary::failed`] lists them. A failure of `combine` or `reduce` still fails the job.
    pub fn keep_going(mut self) -> Self {
        self.spec.keeps_going = true;
        self
    }

    /// Runs the job. Returns when the output is verified and complete. `progress` is called after each task that ends.
    ///
    /// # Errors
    /// There is no output then, unless the error is [`DatasetError::Store`] with [`Error::Unknown`]: then the verified,
    /// complete output may exist.
    pub fn run<P: FnMut(JobProgress) + Send>(
        &self,
        mut progress: P,
    ) -> impl Future<Output = Result<JobSummary, JobError>> + Send + use<P> {
        let spec = JobSpec { output_id: self.output.renew(), ..self.spec.clone() };
        async move { spec.run(&mut progress).await }
    }

    /// Runs the job and returns the records of the result, in the order of the input, or of ranges and keys. Each range
    /// may have at most 2 MiB; larger results need an
    /// [output](Self::output).
    ///
    /// # Errors
    /// Nothing of the result remains then.
    pub fn collect<P: FnMut(JobProgress) + Send>(
        &self,
        mut progress: P,
    ) -> impl Future<Output = Result<(Vec<Vec<u8>>, JobSummary), JobError>> + Send + use<P> {
        let spec = self.spec.clone();
        async move {
            let result = spec.collect(&mut progress).await;
            coordinator::end(&spec.client, spec.id).await;
            result
        }
    }

    /// The job for a caller that keeps the journal itself; `None`: the program is no command.
    #[doc(hidden)]
    pub async fn command(&self) -> Result<Option<CommandJob>, JobError> {
        let spec = &self.spec;
        let program = self.spec.program.clone()?;
        if is_built_in(&program) || matches!(program, ProgramRef::Uploaded { .. }) {
            return Ok(None);
        }
        spec.check()?;
        let transfer = BlockTransfer::new(spec.client.clone()).await?;
        coordinator::check_rights(&spec.client).await?;
        match spec.describe(&transfer, program).await? {
            Found::Command(capacities) => spec.command(transfer, capacities).map(Some),
            Found::Program(_) => Ok(None),
        }
    }

    /// Tells the nodes to stop the job and delete what they keep for it.
    pub async fn cancel(&self) {
        JobSpec { output_id: self.output.get(), ..self.spec.clone() }.cancel().await;
        if matches!(self.spec.input, Some(Input::Keys(_))) && !self.spec.is_live {
            self.spec.temporary().remove(&self.spec.client).await;
        }
    }
}

type OnProgress<'a> = &'a mut (dyn FnMut(JobProgress) + Send);

/// The records that a job has made.
enum Made {
    /// The result of each range, in order.
    Ranges(Vec<Reduced>),
    /// What a command has printed.
    Printed(Journal),
}

/// The records, the summary, and the format of the output.
type Computed = (Made, JobSummary, Format);

impl JobSpec {
    async fn run(&self, progress: OnProgress<'_>) -> Result<JobSummary, JobError> {
        let result = keeping_alive(&self.client, self.output_id, boxed(self.try_run(progress))).await;
        let is_unknown = matches!(result, Err(JobError::Dataset(DatasetError::Store(Error::Unknown))));
        if result.is_err() && !is_unknown {
            self.cancel().await;
        } else {
            coordinator::end(&self.client, self.id).await;
        }
        result
    }

    async fn cancel(&self) {
        coordinator::end(&self.client, self.id).await;
        give_up(&self.client, self.output_id).await;
    }

    async fn try_run(&self, progress: OnProgress<'_>) -> Result<JobSummary, JobError> {
        let name = self.output.clone().ok_or(JobError::NoOutput)?;
        if self.client.dataset(name.clone()).info().await?.is_some() {
            return Err(DatasetError::Exists.into());
        }
        let (made, mut summary, format) = self.carry_out(Some(&name), progress).await?;
        let ranges = match made {
            Made::Ranges(ranges) => ranges,
            Made::Printed(journal) => {
                summary.output = Some(self.write(&journal, name, format).await?);
                return Ok(summary);
            }
        };
        let mut blocks = Vec::new();
        for range in ranges {
            let records: u64 = range.blocks.iter().map(|block| u64::from(block.records)).sum();
            if records != range.records {
                return Err(JobError::Wrong("the blocks do not hold the reduced records"));
            }
            blocks.extend(range.blocks);
        }
        let manifest = Manifest { id: self.output_id, format, blocks };
        if manifest.blocks.len() > MAX_BLOCKS || !manifest.is_sound() {
            return Err(DatasetError::TooLong.into());
        }
        summary.output = Some(manifest.summary());
        BlockTransfer::new(self.client.clone()).await?.seal(&name, manifest).await?;
        Ok(summary)
    }

    /// Writes the lines that a command has printed to a dataset.
    async fn write(
        &self,
        journal: &Journal,
        name: Vec<u8>,
        format: Format,
    ) -> Result<DatasetSummary, JobError> {
        let mut writer = self.client.dataset(name).create(format).await?;
        for number in 0.. {
            let Some(output) = journal.output(number).await.map_err(JobError::spool)? else { break };
            let mut records = Vec::with_capacity(output.len() + 1);
            Format::Lines.records(&output).for_each(|line| format.append(&mut records, line));
            writer.write(&records).await?;
        }
        Ok(writer.finish().await?)
    }

    async fn collect(&self, progress: OnProgress<'_>) -> Result<(Vec<Vec<u8>>, JobSummary), JobError> {
        let (made, summary, format) = self.carry_out(None, progress).await?;
        let mut records = Vec::new();
        match made {
            Made::Ranges(ranges) => records.extend(
                ranges
                    .iter()
                    .flat_map(|range| format.counted(&range.told, range.records))
                    .map(<[u8]>::to_vec),
            ),
            Made::Printed(journal) => {
                for number in 0.. {
                    let Some(output) = journal.output(number).await.map_err(JobError::spool)? else { break };
                    records.extend(Format::Lines.records(&output).map(<[u8]>::to_vec));
                }
            }
        }
        if records.len() as u64 != summary.records {
            return Err(JobError::Wrong("the nodes did not return all reduced records"));
        }
        Ok((records, summary))
    }

    /// Runs all tasks.
    fn carry_out<'a>(
        &'a self,
        output: Option<&'a [u8]>,
        progress: OnProgress<'a>,
    ) -> Boxed<'a, Result<Computed, JobError>> {
        boxed(async move {
            let mut named = self.program.clone()?;
            if let ProgramRef::Named { name, version: None | Some(1) } = &mut named
                && let Some(other) = ready::specialised(name, &self.arguments)
            {
                other.clone_into(name);
            }
            self.check()?;
            let source = self.source().await?;
            let transfer = BlockTransfer::new(self.client.clone()).await?;
            coordinator::check_rights(&self.client).await?;
            let computing = async {
                match (self.describe(&transfer, named).await?, source) {
                    (Found::Program(found), JobSource::Keys { prefix, .. }) if !self.is_live => {
                        let temporary = self.temporary();
                        let on_copy = boxed(async {
                            let copy = key_snapshot::copy(&self.client, &prefix, &temporary.input).await?;
                            self.map_reduce(&transfer, found, JobSource::Dataset(copy), output, progress)
                                .await
                        });
                        temporary.own_during(&self.client, on_copy).await
                    }
                    (Found::Program(found), source) => {
                        self.map_reduce(&transfer, found, source, output, progress).await
                    }
                    (Found::Command(capacities), source) => {
                        let job = self.command(Arc::clone(&transfer), capacities)?;
                        self.run_command(job, source, output.is_some(), progress).await
                    }
                }
            };
            tokio::select! {
                computed = computing => computed,
                never = coordinator::keep_alive(&self.client, self.id) => match never {},
            }
        })
    }

    /// The place for the copy of the keys.
    fn temporary(&self) -> Temporary {
        Temporary::new("run", (self.id.0 >> 64) as u64)
    }

    async fn map_reduce(
        &self,
        transfer: &BlockTransfer,
        described: Described,
        source: JobSource,
        output: Option<&[u8]>,
        progress: OnProgress<'_>,
    ) -> Result<Computed, JobError> {
        if !self.limits.are_possible() {
            return Err(JobError::Limits);
        }
        let slicing = self.slicing(&described, source.records())?;
        let Described { program, shape, without, slots, .. } = described;
        let placement = transfer.placement(false).await?;
        let of = source.bytes();
        let most = if output.is_some() { MAX_RANGES } else { MAX_TOLD_RANGES };
        let ranges = usize::try_from(of.div_ceil(RANGE_BYTES)).unwrap_or(most);
        let ranges = ranges.max(placement.members().len()).clamp(1, most);
        let format = self.format.unwrap_or(match self.input {
            // Values may have line ends.
            Some(Input::Keys(_)) if output.is_none() => Format::Records,
            Some(Input::Keys(_)) => Format::Lines,
            _ => source.output_format(shape),
        });
        let expected = source.records();
        let (parts, positions) = source.parts(&self.client, &placement, shape, slicing).await?;
        let work = MapReduce {
            job: self.id,
            call: ProgramCall { program, arguments: self.arguments.clone(), limits: self.limits },
            cut: if shape.reduce { Cut::Keys } else { Cut::Blocks(positions) },
            ranges: u32::try_from(ranges).unwrap_or(u32::MAX),
            format,
            output: output.map(|name| (self.output_id, name.to_vec())),
            slots,
        };
        let mut plan = Plan::new(parts, ranges).reducing_nothing(shape.reduce);
        let done = coordinator::carry_out(&self.client, transfer, &work, &mut plan, without.clone(), |now| {
            progress(job_progress(now, of));
        });
        done.await.map_err(|failure| self.error(failure))?;
        let mut summary = summary(&plan, expected)?;
        summary.without = without.into_iter().collect();
        Ok((Made::Ranges(plan.into_ranges()), summary, format))
    }

    /// How to cut an input of so many records; `None`: by its blocks or partitions.
    fn slicing(&self, described: &Described, records: Option<u64>) -> Result<Option<Slicing>, JobError> {
        let why_not = match records {
            _ if self.keeps_going && is_built_in(&described.program) => {
                "only your own programs and commands can keep going"
            }
            None => "a job over live keys has one task per partition, and cannot keep going",
            Some(_) if described.lacks_slots => {
                "a member has not said how many tasks it runs at once; try again"
            }
            Some(_) if self.per_task.is_none() && is_built_in(&described.program) => return Ok(None),
            Some(records) => {
                let slots = described.slots.values().copied().map(u64::from).sum();
                let per_task = self.per_task.unwrap_or_else(|| records_per_task(records, slots));
                return Ok(Some(Slicing { per_task, keeps_going: self.keeps_going }));
            }
        };
        if self.keeps_going || self.per_task.is_some() {
            Err(JobError::Unsupported(why_not))
        } else {
            Ok(None)
        }
    }

    fn command(
        &self,
        transfer: Arc<BlockTransfer>,
        capacities: VecMap<NodeId, Capacity>,
    ) -> Result<CommandJob, JobError> {
        let refuse = |why| Err(JobError::Unsupported(why));
        if !self.arguments.is_empty() {
            return refuse("a command takes no arguments from its callers: its offer has them all");
        } else if self.per_task.is_some_and(|records| records.get() > 1) {
            return refuse("a command has one record per task");
        } else if self.limits.time_ms > MAX_COMMAND_TIME_MS {
            return refuse("a command can have at most 24 h for a record");
        }
        let client = self.client.clone();
        let name = named_as(&self.program.clone()?);
        Ok(CommandJob {
            client,
            transfer,
            name,
            limits: self.limits,
            keeps_going: self.keeps_going,
            capacities,
        })
    }

    async fn run_command(
        &self,
        job: CommandJob,
        source: JobSource,
        has_output: bool,
        progress: OnProgress<'_>,
    ) -> Result<Computed, JobError> {
        let JobSource::Dataset(input) = source else {
            return Err(JobError::Unsupported("a command runs over a dataset or a file, not over keys"));
        };
        let format =
            self.format.unwrap_or(if input.format == Format::Csv { Format::Lines } else { input.format });
        let max_bytes =
            if has_output { MAX_DATASET_BYTES } else { (MAX_TOLD_RANGES * MAX_TOLD_RANGE_BYTES) as u64 };
        let journal = Journal::temporary(self.id, max_bytes).map_err(JobError::spool)?;
        let input = CommandInput::of_dataset(Arc::clone(&job.transfer), input);
        let summary = job.dispatch(input, &journal, None, progress).await?;
        Ok((Made::Printed(journal), summary, format))
    }

    fn check(&self) -> Result<(), JobError> {
        let bytes: usize = self.arguments.iter().map(|argument| argument.len()).sum();
        if self.arguments.len() > MAX_ARGUMENTS || bytes > MAX_ARGUMENT_BYTES {
            return Err(JobError::Limit("the arguments are too long"));
        }
        // Commands may take longer than other programs.
        if !(Limits { time_ms: 0, ..self.limits }).are_possible() {
            return Err(JobError::Limits);
        }
        match &self.input {
            Some(Input::Keys(prefix)) if prefix.len() > MAX_KEY_BYTES => {
                Err(JobError::Limit("the prefix is too long"))
            }
            _ => Ok(()),
        }
    }

    async fn source(&self) -> Result<JobSource, JobError> {
        match self.input.clone().ok_or(JobError::NoInput)? {
            Input::Dataset(name) => Ok(JobSource::Dataset(self.client.dataset(name).input().await?)),
            Input::Keys(prefix) => {
                Ok(JobSource::Keys { prefix, division: self.client.internal().map().await?.division() })
            }
        }
    }

    /// Asks the members for the program.
    async fn describe(&self, transfer: &BlockTransfer, named: ProgramRef) -> Result<Found, JobError> {
        for round in 0..MAX_DESCRIBE_ROUNDS {
            let placement = transfer.placement(round > 0).await?;
            let linked = coordinator::link_all(&self.client, &placement).await;
            // The work of a built-in program follows from its bytes.
            let needs_capacity = self.per_task.is_some() || !is_built_in(&named);
            let asked = linked.iter().map(|&node| {
                let client = &self.client;
                let placement = &placement;
                let program = named.clone();
                async move {
                    let request = WorkRequest::Describe { program: program.clone() };
                    let answer = coordinator::ask(client, placement, node, request).await;
                    let capacity = coordinator::capacity(client, placement, node, program);
                    (node, answer, if needs_capacity { capacity.await } else { None })
                }
            });
            let answers = join_all(ALL_AT_ONCE, asked).await;
            let capacities: VecMap<NodeId, Capacity> =
                answers.iter().filter_map(|(node, _, capacity)| Some((*node, (*capacity)?))).collect();
            if capacities.values().any(|capacity| capacity.offered_to.is_some()) {
                return Ok(Found::Command(capacities));
            }
            let mut found: Option<(u32, Shape)> = None;
            let mut without = BTreeSet::new();
            let mut slots = VecMap::new();
            let mut lacks_slots = false;
            // A member that has just started answers within a second.
            let is_one_silent =
                answers.iter().any(|(_, answer, _)| matches!(answer, Err(WorkError::Refused(_))));
            for (node, answer, capacity) in answers {
                match (&answer, capacity) {
                    (Ok(_), Some(capacity)) => drop(slots.insert(node, capacity.slots)),
                    (Ok(_), None) => lacks_slots = needs_capacity,
                    (Err(_), _) => {}
                }
                match answer {
                    Ok(WorkResponse::Described { version, shape }) => match found {
                        Some((one, other_shape)) if one != version || shape != other_shape => {
                            let program = named_as(&named);
                            return Err(JobError::Versions { program, one, other: version });
                        }
                        _ => found = Some((version, shape)),
                    },
                    Err(WorkError::NoProgram) => drop(without.insert(node)),
                    Err(WorkError::Program { error, .. }) => return Err(JobError::Program(error)),
                    // This member may still be able to run tasks.
                    Ok(_) | Err(_) => {}
                }
            }
            if let Some((version, shape)) = found {
                let program = match named {
                    ProgramRef::Named { name, .. } => ProgramRef::Named { name, version: Some(version) },
                    uploaded @ ProgramRef::Uploaded { .. } => uploaded,
                };
                return Ok(Found::Program(Described { program, shape, without, slots, lacks_slots }));
            }
            let may_be_elsewhere = round < ROUNDS_FOR_LINKS && linked.len() < placement.workers().len()
                || round + 1 < MAX_DESCRIBE_ROUNDS && is_one_silent;
            if !without.is_empty() && !may_be_elsewhere {
                let nodes = without.into_iter().collect();
                return Err(JobError::NoProgram { program: named_as(&named), nodes });
            }
            tokio::time::sleep(REST).await;
        }
        Err(JobError::NoNode)
    }

    fn error(&self, failure: JobFailure) -> JobError {
        match failure {
            JobFailure::Dataset(error) => error.into(),
            JobFailure::NoNode => JobError::NoNode,
            JobFailure::NoProgram(nodes) => {
                let program = self.program.as_ref().map_or_default(named_as);
                JobError::NoProgram { program, nodes }
            }
            JobFailure::GivenUp(GivenUp { attempts, error }) => JobError::Task { attempts, error },
        }
    }
}

/// What the name of a program means to the members.
enum Found {
    Program(Described),
    /// Some of these members offer a command.
    Command(VecMap<NodeId, Capacity>),
}

/// What members report of the program.
struct Described {
    /// The program, with its version.
    program: ProgramRef,
    shape: Shape,
    /// Members that do not have it.
    without: BTreeSet<NodeId>,
    /// Tasks that those who have it run at once.
    slots: VecMap<NodeId, u32>,
    /// Whether one who has it told no such number.
    lacks_slots: bool,
}

fn is_built_in(program: &ProgramRef) -> bool {
    matches!(program, ProgramRef::Named { name, .. } if ready::has(name))
}

fn named_as(program: &ProgramRef) -> String {
    match program {
        ProgramRef::Named { name, version } => {
            ProgramName { name: name.clone(), version: *version }.to_string()
        }
        ProgramRef::Uploaded { sha256 } => HEXLOWER.encode(sha256),
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job")
            .field("id", &self.spec.id)
            .field("program", &self.spec.program)
            .finish_non_exhaustive()
    }
}
