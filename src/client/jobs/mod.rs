//! Jobs that all members work on: sorting a dataset, and running a program over a dataset or over keys.
//!
//! The process that starts a job *coordinates* it and moves no data. [`Sort`] and [`Job`] define the tasks, `plan`
//! chooses the next task and its node, and `coordinator` assigns tasks until all are done. A command that
//! members offer runs record by record instead (`commands`).
//!
//! On each member, a `worker` runs tasks: it sorts or maps blocks into sorted runs, and merges or reduces one range of
//! all runs, which it fetches from the workers that store them. It runs over any [`Rpc`](roundtable_core::wire::Rpc), so also
//! without a node.
//!
//! The algorithms are in [`sort`](roundtable_core::sort) and [`compute`](roundtable_core::compute), which use no network.

mod commands;
mod coordinator;
mod job;
mod map_reduce;
mod plan;
mod scratch;
mod slices;
mod sort;
#[cfg(test)]
mod tests;
mod upload;
mod worker;

pub use commands::{CommandInput, CommandJob, CommandNotice, Journal, offered_commands};
pub use job::{FailedRecord, Job, JobError, JobProgress, JobStage, JobSummary};
pub use sort::Rows;
pub use sort::{Sort, SortError, SortProgress, SortStage, SortSummary};
pub use upload::UploadError;
pub use worker::{Assignment, Assignments, Launcher, MAX_SLOTS, Offer, Offers, Programs, WorkQueue, Worker};
pub use worker::{DEFAULT_JOB_MEMORY, MIN_JOB_MEMORY, ProgramsError, SortStream};
