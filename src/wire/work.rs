//! Requests about jobs: from the process that runs a job to nodes, and between nodes. Like requests about blocks, they
//! are answered outside the node's protocol task.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{CommandCall, CommandEnd, OfferedCommand};
use roundtable_compute::programs::{Limits, MAX_ARGUMENTS, ProgramError, Shape};
use roundtable_compute::sort::{Fingerprint, Order, RunPart, Sample, Splitter};
use roundtable_compute::table::{Keying, Tally};
use roundtable_core::codec::{Retired, at_most};
use roundtable_core::dataset::{BlockId, BlockInfo, Format};
use roundtable_core::id::{DatasetId, JobId, NodeId, PartitionId};

/// Maximum number of blocks that one task sorts or maps, or one request samples.
pub const MAX_TASK_BLOCKS: usize = 64;
/// Maximum number of a job's ranges.
pub const MAX_RANGES: usize = 1024;
/// Maximum number of a job's sorted runs: the tasks from which each range is merged.
pub const MAX_RUNS: usize = 4096;
/// Maximum number of samples from one block.
pub const MAX_BLOCK_SAMPLES: u32 = 256;
/// Maximum number of samples from all blocks of a request.
const MAX_SAMPLES: usize = MAX_TASK_BLOCKS * MAX_BLOCK_SAMPLES as usize;
/// Maximum number of bytes in a [`WorkResponse::Part`].
pub const MAX_PART_BYTES: u32 = 512 * 1024;
/// Length after which the first and last key of a range are cut in a response.
pub const MAX_TOLD_KEY_BYTES: usize = 1024;
/// Maximum length of a range that is returned in a response instead of being written.
pub const MAX_TOLD_RANGE_BYTES: usize = 2 * 1024 * 1024;
/// Maximum number of records that fail in one task of a job that keeps going.
pub const MAX_TASK_FAILURES: usize = 16 * 1024;
/// Maximum number of commands in a [`WorkResponse::Offers`].
pub const MAX_LISTED_OFFERS: usize = 1024;

/// A block of a job's input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputRef {
    /// Its position in the order of all blocks.
    pub position: u32,
    /// The block's id.
    pub block: BlockId,
    /// Its length, records and checksum.
    pub info: BlockInfo,
}

/// Consecutive records of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slice {
    /// The block, with the position of this slice among all slices.
    pub block: InputRef,
    /// Records of the block before the slice.
    pub skipped: u32,
    /// Records of the slice.
    pub records: u32,
}

/// What a member can do for a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capacity {
    /// Tasks that it runs at once.
    pub slots: u32,
    /// Who may run the command of this name; `None`: the member offers none.
    pub offered_to: Option<Callers>,
}

/// Who may run a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Callers {
    /// Admins and members.
    Admins,
    /// Also those who may write all keys.
    Writers,
}

/// A reference to a program.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ProgramRef {
    /// A program that is built into the node.
    Named {
        /// Its name.
        name: String,
        /// `None`: the newest; only in [`WorkRequest::Describe`].
        version: Option<u32>,
    },
    /// A WebAssembly program that was uploaded to the swarm.
    Uploaded {
        /// SHA-256 of its code.
        sha256: [u8; 32],
    },
}

/// The input of a map task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MapInput {
    /// Blocks of a dataset, in the order of their positions. At most [`MAX_TASK_BLOCKS`].
    Blocks {
        /// The blocks.
        #[serde(deserialize_with = "at_most::<_, _, MAX_TASK_BLOCKS>")]
        blocks: Vec<InputRef>,
        /// The format of their records.
        format: Format,
    },
    /// The keys of a partition that begin with a prefix, in order. A record is the key, a tab, and the value.
    Keys {
        /// The partition.
        partition: PartitionId,
        /// The prefix.
        #[serde(with = "roundtable_core::codec::bytes")]
        prefix: Vec<u8>,
    },
    /// [`Keys`](Self::Keys) in a swarm that has grown.
    KeysAt {
        /// The partition's depth.
        depth: u8,
        /// Its number at that depth.
        partition: PartitionId,
        /// The prefix.
        #[serde(with = "roundtable_core::codec::bytes")]
        prefix: Vec<u8>,
    },
    /// Parts of blocks, in the order of their positions. The limits of time and fuel apply to each call of the program.
    /// Answered by [`WorkResponse::MappedSlices`].
    Slices {
        /// At most [`MAX_TASK_BLOCKS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_TASK_BLOCKS>")]
        slices: Vec<Slice>,
        /// The format of their records.
        format: Format,
        /// Whether to report the records at which the program fails, and to go on.
        keeps_going: bool,
    },
}

/// How a sorted run is divided into ranges.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cut {
    /// By the hash of keys.
    Keys,
    /// By the position of blocks in the input, which has this many blocks.
    Blocks(u32),
}

/// Where a range is written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Destination {
    /// Blocks of a dataset.
    Dataset {
        /// The dataset.
        id: DatasetId,
        /// The name that the dataset will have.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
        /// The number of its first block. It may use the numbers up to the next multiple of [`RANGE_BLOCKS`].
        first: u32,
    },
    /// The response: at most [`MAX_TOLD_RANGE_BYTES`].
    Answer,
}

/// Number of blocks that one attempt at a range may write. Each attempt has its own numbers.
pub const RANGE_BLOCKS: u32 = 1 << 16;

/// The program call in each task of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramCall {
    /// The program.
    pub program: ProgramRef,
    /// The user's arguments.
    #[serde(deserialize_with = "at_most::<_, _, MAX_ARGUMENTS>")]
    pub arguments: Vec<serde_bytes::ByteBuf>,
    /// The limits for one attempt.
    pub limits: Limits,
}

/// Where a sorted run is stored, and the length of the requested range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRef {
    /// The node that stores it.
    pub node: NodeId,
    /// The task that wrote it.
    pub task: u32,
    /// Length of the range in this run.
    pub bytes: u64,
}

/// A request of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkRequest {
    /// Sample records of blocks. Answered by [`WorkResponse::Sampled`].
    Sample {
        /// The sort order.
        order: Order,
        /// The format of the records.
        format: Format,
        /// At most [`MAX_TASK_BLOCKS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_TASK_BLOCKS>")]
        blocks: Vec<InputRef>,
        /// Number of samples from each block; at most [`MAX_BLOCK_SAMPLES`].
        count: u32,
    },
    /// Sort blocks into a run, and store it for [`WorkRequest::Part`]. Answered by [`WorkResponse::Sorted`].
    Sort {
        /// The job.
        job: JobId,
        /// Identifies the run. A repeated task writes the same run again.
        task: u32,
        /// The sort order.
        order: Order,
        /// The format of the records.
        format: Format,
        /// The beginnings of the ranges after the first; fewer than [`MAX_RANGES`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_RANGES>")]
        splitters: Vec<Splitter>,
        /// At most [`MAX_TASK_BLOCKS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_TASK_BLOCKS>")]
        blocks: Vec<InputRef>,
    },
    /// Read the next bytes of one range of a run. Answered by [`WorkResponse::Part`].
    Part {
        /// The job.
        job: JobId,
        /// The task that wrote the run.
        task: u32,
        /// The range.
        range: u32,
        /// Number of bytes already fetched.
        offset: u64,
        /// Maximum number of bytes, bounded by [`MAX_PART_BYTES`].
        limit: u32,
    },
    /// Fetch one range of all runs, merge it, and write it to a dataset. Answered by [`WorkResponse::Merged`].
    Merge {
        /// The job.
        job: JobId,
        /// The range.
        range: u32,
        /// The sort order.
        order: Order,
        /// The format of the records.
        format: Format,
        /// At most [`MAX_RUNS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_RUNS>")]
        runs: Vec<RunRef>,
        /// The dataset to write to.
        output: DatasetId,
        /// The name that the dataset will have.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
    },
    /// The job is finished: delete all of its files. Answered by [`WorkResponse::Ended`].
    End {
        /// The job.
        job: JobId,
    },
    /// Ask whether the node has a program, and which functions it has. Answered by [`WorkResponse::Described`].
    Describe {
        /// The program.
        program: ProgramRef,
    },
    /// Map a part of the input into a sorted run, and store it for [`WorkRequest::Part`]. Answered by
    /// [`WorkResponse::Mapped`].
    Map {
        /// The job.
        job: JobId,
        /// Identifies the run. Each attempt has its own number.
        task: u32,
        /// The program and its arguments.
        call: ProgramCall,
        /// The input.
        input: MapInput,
        /// Number of ranges; at most [`MAX_RANGES`].
        ranges: u32,
        /// How pairs are assigned to ranges.
        cut: Cut,
    },
    /// Fetch one range of all runs, merge it, and reduce its groups. Answered by [`WorkResponse::Reduced`].
    Reduce {
        /// The job.
        job: JobId,
        /// The range.
        range: u32,
        /// The program and its arguments.
        call: ProgramCall,
        /// At most [`MAX_RUNS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_RUNS>")]
        runs: Vec<RunRef>,
        /// The format of the output.
        format: Format,
        /// Where to write the output.
        destination: Destination,
    },
    /// [`WorkRequest::Sample`] of rows, whose keys the node makes.
    SampleRows {
        /// How to make the keys.
        keying: Box<Keying>,
        /// The block.
        block: InputRef,
        /// Number of samples; at most [`MAX_BLOCK_SAMPLES`].
        count: u32,
    },
    /// [`WorkRequest::Sort`] of such rows. Answered by [`WorkResponse::SortedRows`].
    SortRows {
        /// The job.
        job: JobId,
        /// Identifies the run.
        task: u32,
        /// How to make the keys.
        keying: Box<Keying>,
        /// The beginnings of the ranges after the first; fewer than [`MAX_RANGES`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_RANGES>")]
        splitters: Vec<Splitter>,
        /// At most [`MAX_TASK_BLOCKS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_TASK_BLOCKS>")]
        blocks: Vec<InputRef>,
    },
    /// [`WorkRequest::Merge`] of such rows. The output has them without keys, the fingerprints with them.
    MergeRows {
        /// The job.
        job: JobId,
        /// The range.
        range: u32,
        /// How to remove the keys.
        keying: Box<Keying>,
        /// At most [`MAX_RUNS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_RUNS>")]
        runs: Vec<RunRef>,
        /// The dataset to write to.
        output: DatasetId,
        /// The name that the dataset will have.
        #[serde(with = "roundtable_core::codec::bytes")]
        name: Vec<u8>,
    },
    /// Ask what the node can do for a program. Answered by [`WorkResponse::Capacity`].
    Capacity {
        /// The program.
        program: ProgramRef,
    },
    /// A placeholder.
    Run(Retired),
    /// Run a command that the node offers, for one record. Answered by [`WorkResponse::Executed`], or soon by
    /// [`WorkResponse::Busy`].
    Execute(CommandCall),
    /// Ask which commands the node offers. Answered by [`WorkResponse::Offers`].
    Offers {
        /// Only the one with this name.
        name: Option<String>,
    },
}

/// The answer to a [`WorkRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkResponse {
    /// The samples of all blocks.
    Sampled(#[serde(deserialize_with = "at_most::<_, _, MAX_SAMPLES>")] Vec<Sample>),
    /// The run is stored.
    Sorted {
        /// The size of each range. At most [`MAX_RANGES`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_RANGES>")]
        parts: Vec<RunPart>,
        /// Fingerprint of the input.
        input: Fingerprint,
        /// Fingerprint of the records that were dropped as duplicates.
        dropped: Fingerprint,
        /// Number of blocks fetched from other nodes.
        fetched: u32,
    },
    /// The next bytes; empty at the end.
    Part(#[serde(with = "roundtable_core::codec::bytes")] Bytes),
    /// The range is written.
    Merged {
        /// Its blocks in order. A majority of each block's replicas has stored it.
        blocks: Vec<BlockInfo>,
        /// Fingerprint of the output.
        output: Fingerprint,
        /// Fingerprint of the records that were dropped as duplicates.
        dropped: Fingerprint,
        /// The keys of its first and last record, cut to [`MAX_TOLD_KEY_BYTES`]; `None`: the range is empty.
        ends: Option<(Bytes, Bytes)>,
        /// Number of bytes fetched from other nodes.
        moved: u64,
    },
    /// The job's files are deleted.
    Ended,
    /// The request failed.
    Failed(WorkError),
    /// The node has the program.
    Described {
        /// Its version; 0 for WebAssembly programs.
        version: u32,
        /// Its functions.
        shape: Shape,
    },
    /// The run is stored.
    Mapped {
        /// The size of each range. At most [`MAX_RANGES`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_RANGES>")]
        parts: Vec<RunPart>,
        /// Fingerprint of its pairs.
        pairs: Fingerprint,
        /// Number of input records.
        records: u64,
        /// Number of pairs that `map` returned, before `combine`.
        made: u64,
        /// Number of blocks fetched from other nodes.
        fetched: u32,
    },
    /// The range is written, or part of this response.
    Reduced {
        /// Its blocks in order. A majority of each block's replicas has stored it.
        blocks: Vec<BlockInfo>,
        /// The records with their terminators, if the destination is [`Destination::Answer`].
        told: Bytes,
        /// Fingerprint of the input pairs.
        pairs: Fingerprint,
        /// Number of output records.
        records: u64,
        /// Number of bytes fetched from other nodes.
        moved: u64,
    },
    /// The run of rows is stored.
    SortedRows {
        /// The size of each range. At most [`MAX_RANGES`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_RANGES>")]
        parts: Vec<RunPart>,
        /// Fingerprint of the rows with their keys.
        input: Fingerprint,
        /// What the blocks held.
        tally: Box<Tally>,
        /// Number of blocks fetched from other nodes.
        fetched: u32,
    },
    /// The run of slices is stored.
    MappedSlices {
        /// The size of each range. At most [`MAX_RANGES`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_RANGES>")]
        parts: Vec<RunPart>,
        /// Fingerprint of its pairs.
        pairs: Fingerprint,
        /// Number of input records, with the failed ones.
        records: u64,
        /// Number of pairs that `map` returned, before `combine`.
        made: u64,
        /// Number of blocks fetched from other nodes.
        fetched: u32,
        /// The records that failed, each with the position of its slice. At most [`MAX_TASK_FAILURES`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_TASK_FAILURES>")]
        failed: Vec<(u32, Bytes, ProgramError)>,
    },
    /// What the node can do for the program.
    Capacity(Capacity),
    /// A placeholder.
    Ran(Retired),
    /// The command has ended.
    Executed(Box<CommandEnd>),
    /// The command was not run: all slots are in use.
    Busy,
    /// The node's commands. At most [`MAX_LISTED_OFFERS`].
    Offers(#[serde(deserialize_with = "at_most::<_, _, MAX_LISTED_OFFERS>")] Vec<OfferedCommand>),
}

/// The position at which a program failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Site {
    /// At its start.
    Start,
    /// At this block of the input, by its number in the dataset.
    Block(u32),
    /// At the keys of a partition.
    Partition(PartitionId),
    /// At this range of keys.
    Range(u32),
}

impl std::fmt::Display for Site {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Start => f.write_str("at its start"),
            Self::Block(number) => write!(f, "at block {number} of the input"),
            Self::Partition(partition) => write!(f, "at the keys of partition {}", partition.0),
            Self::Range(range) => write!(f, "when range {range} was reduced"),
        }
    }
}

/// Why a node failed to do its part of a job. It has deleted the partial result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum WorkError {
    /// The node does not have this run, or no longer.
    #[error("the node no longer has the sorted run")]
    NoRun,
    /// A run could not be fetched.
    #[error("the run of task {task} could not be fetched")]
    RunLost {
        /// The task that wrote it.
        task: u32,
    },
    /// No node has a block of the input.
    #[error("block {number} of the input was not found on any node")]
    BlockMissing {
        /// Its number in its dataset.
        number: u32,
    },
    /// The node's disk is too full for the job's files.
    #[error("the node's disk is too full for the job's files")]
    DiskFull,
    /// The output could not be written.
    #[error("the output could not be written: {0}")]
    NotWritten(String),
    /// The request exceeds a limit or contradicts itself.
    #[error("the request exceeds a limit")]
    Limit,
    /// A sorted run is damaged or out of order.
    #[error("a sorted run is damaged or out of order")]
    UnexpectedAnswer,
    /// The node's disk failed.
    #[error("the node's disk failed: {0}")]
    Disk(String),
    /// The node could not be reached, or refused.
    #[error("the node refused the task: {0}")]
    Refused(String),
    /// The job has ended, or the node is stopping.
    #[error("the job has ended")]
    Ended,
    /// The node does not have the program.
    #[error("the node does not have the program")]
    NoProgram,
    /// The program failed, and would fail again.
    #[error("{site}: {error}")]
    Program {
        /// Where it failed.
        site: Site,
        /// The cause.
        error: ProgramError,
    },
    /// The keys of a partition could not be read.
    #[error("the keys of partition {} could not be read: {reason}", partition.0)]
    NotRead {
        /// The partition.
        partition: PartitionId,
        /// The cause.
        reason: String,
    },
    /// The result is too long for a response.
    #[error("the result is longer than {MAX_TOLD_RANGE_BYTES} bytes: it needs a dataset")]
    TooLong,
    /// The node cannot make the keys of a block by itself, and no other node could.
    #[error("the keys of these rows need a reader of the whole dataset")]
    NoKeys,
}

impl WorkError {
    /// Whether the output was not written because its nodes are full, and not because they are down.
    #[doc(hidden)]
    pub fn has_found_no_room(&self) -> bool {
        matches!(self, Self::NotWritten(why) if why.contains(crate::blocks::NO_ROOM))
    }
}
