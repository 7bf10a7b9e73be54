//! The limits that the coordinator of a job shares with the workers.

/// Default memory for jobs, in bytes per node.
pub const DEFAULT_JOB_MEMORY: u64 = 1024 * 1024 * 1024;
/// Smallest memory for jobs that a node accepts: every ordinary task fits into it.
pub const MIN_JOB_MEMORY: u64 = 128 * 1024 * 1024;
/// Most tasks of one job that a node runs at once.
pub const MAX_SLOTS: u32 = 128;
/// Longest time that a job may allow a command for one record, in milliseconds.
pub const MAX_COMMAND_TIME_MS: u64 = 24 * 3_600_000;
/// A task with more records than this passes several in each call.
pub const CALLS_PER_TASK: u64 = 1024;
