//! Jobs that all members work on: sorting a dataset, and running a program over a dataset or over keys.
//!
//! The process that starts a job *coordinates* it and moves no data. [`Sort`] and [`Job`] define the tasks, `plan`
//! chooses the next task and its node, and `coordinator` assigns tasks until all are done. A command that
//! members offer runs record by record instead (`commands`).
//!
//! On each member, a worker (`node/services/jobs`) runs tasks: it sorts or maps blocks into sorted runs, and merges or
//! reduces one range of all runs. With `stream`, the caller of a sort merges the runs itself; with `alone`, it also
//! makes them. Workers and callers share `shuffle`, which fetches runs, and `merge`.
//!
//! The algorithms are in [`sort`](roundtable_compute::sort) and [`programs`](roundtable_compute::programs), which use
//! no network.

mod alone;
mod commands;
mod coordinator;
mod job;
mod key_snapshot;
mod limits;
mod map_reduce;
pub mod merge;
mod plan;
mod programs;
mod scratch;
pub mod shuffle;
mod slices;
mod sort;
mod stream;
mod upload;

pub use commands::{CommandInput, CommandJob, CommandNotice, Journal, offered_commands};
pub use job::{FailedRecord, Job, JobError, JobProgress, JobStage, JobSummary};
pub use limits::{CALLS_PER_TASK, DEFAULT_JOB_MEMORY, MAX_COMMAND_TIME_MS, MAX_SLOTS, MIN_JOB_MEMORY};
pub use programs::ProgramsError;
pub use sort::Rows;
pub use sort::{Sort, SortError, SortProgress, SortStage, SortSummary};
pub use stream::SortStream;
pub use upload::UploadError;
