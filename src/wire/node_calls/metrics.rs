//! What a node has counted since its start.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall, NodeStatus};
use crate::Refusal;
use roundtable_core::id::JobId;
use roundtable_core::time::Timestamp;

/// Upper bounds of the buckets of a [`Latency`], in microseconds. A last bucket has everything above.
pub const LATENCY_BOUNDS_US: [u64; 14] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    5_000_000,
];

/// Ask for the status of a node, and for what it has counted since its start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metrics;

impl NodeCall for Metrics {
    type Output = Box<NodeMetrics>;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<Box<NodeMetrics>, Refusal> {
        Ok(Box::new(member.metrics(now)))
    }
}

/// Ask how many reads the caches of the node's own clients have answered since its start, such as those of its ports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountCacheHits;

impl NodeCall for CountCacheHits {
    type Output = u64;

    /// Only a node's runtime knows its clients.
    fn answer(self, _: &mut impl Member, _: Timestamp) -> Result<u64, Refusal> {
        Ok(0)
    }
}

/// What a node has counted since its start, with its status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeMetrics {
    /// The status.
    pub status: NodeStatus,
    /// The requests about keys and locks that the node received, from its own clients and from others.
    pub requests: Vec<RequestMetrics>,
    /// How often the node became the leader of a partition.
    pub elections: u64,
    /// Holders and waiters of locks, in the partitions that the node leads.
    pub locks: u64,
    /// Requests that wait here for a change.
    pub watches: u64,
    /// The jobs that the node works for.
    pub jobs: Vec<JobMetrics>,
}

/// Requests of one kind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestMetrics {
    /// What was requested.
    pub kind: RequestKind,
    /// Number of requests by [`RequestOutcome`], in the order of [`RequestOutcome::ALL`].
    pub outcomes: [u64; RequestOutcome::ALL.len()],
    /// The time from the arrival of a request to its answer, of those that were answered here.
    pub latency: Latency,
}

/// What a request is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestKind {
    /// Reading a key.
    Get,
    /// Changing a key.
    Put,
    /// Deleting a key.
    Delete,
    /// Listing keys, locks or datasets.
    List,
    /// Taking, renewing or releasing a lock, or asking for its holders.
    Lock,
    /// Waiting for a change. Its latency is the time until the change.
    Watch,
    /// Anything else about a partition: backup, restore, datasets.
    Other,
}

impl RequestKind {
    /// All kinds.
    pub const ALL: [Self; 7] =
        [Self::Get, Self::Put, Self::Delete, Self::List, Self::Lock, Self::Watch, Self::Other];

    /// Its name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Put => "put",
            Self::Delete => "delete",
            Self::List => "list",
            Self::Lock => "lock",
            Self::Watch => "watch",
            Self::Other => "other",
        }
    }
}

/// How a request ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestOutcome {
    /// Done.
    Ok,
    /// Not done, for a reason that the client can know: the key has another version, or the lock is taken.
    Conflict,
    /// Not done: another node leads, there is no quorum, or a queue, the memory or the disk is full. Clients retry.
    Refused,
    /// Perhaps done: the node lost its leadership meanwhile. Clients retry.
    Unknown,
    /// Another node answered it.
    Forwarded,
}

impl RequestOutcome {
    /// All outcomes.
    pub const ALL: [Self; 5] = [Self::Ok, Self::Conflict, Self::Refused, Self::Unknown, Self::Forwarded];

    /// Its name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Conflict => "conflict",
            Self::Refused => "refused",
            Self::Unknown => "unknown",
            Self::Forwarded => "forwarded",
        }
    }
}

/// A histogram of times.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Latency {
    /// Number of requests by time: one bucket for each of [`LATENCY_BOUNDS_US`], and a last one.
    pub buckets: [u64; LATENCY_BOUNDS_US.len() + 1],
    /// Sum of all times, in microseconds.
    pub sum_us: u64,
}

impl Latency {
    /// Counts one time.
    pub fn add(&mut self, time: Duration) {
        let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.buckets[LATENCY_BOUNDS_US.partition_point(|bound| *bound < micros)] += 1;
        self.sum_us = self.sum_us.saturating_add(micros);
    }
}

/// A member's part in a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobMetrics {
    /// The job.
    pub job: JobId,
    /// Tasks that run or wait.
    pub running: u32,
    /// Tasks that have ended.
    pub done: u32,
}
