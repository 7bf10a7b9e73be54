//! The queue of a member's worker, bounded in requests and, for those of peers, in bytes.

use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc};

use super::counts::TaskCounts;
use roundtable_core::id::SwarmId;
use roundtable_wire::{JobMetrics, Refusal, Response, WorkRequest};

/// Most requests that wait for the worker.
const MAX_WAITING: usize = 256;
/// Most encoded bytes of peers' requests that wait or are being handled, per node.
const MAX_BYTES: usize = 64 << 20;

/// A request for the worker, and the callback for its response.
pub(crate) struct Assignment {
    pub(super) swarm: SwarmId,
    pub(super) request: WorkRequest,
    pub(super) respond: Box<dyn FnOnce(Response) + Send>,
}

/// The worker's end of a [`WorkQueue`].
pub(crate) type Assignments = mpsc::Receiver<Assignment>;

/// Queues requests for a worker.
#[derive(Debug, Clone)]
pub(crate) struct WorkQueue {
    assignments: mpsc::Sender<Assignment>,
    bytes: Arc<Semaphore>,
    counts: TaskCounts,
}

impl WorkQueue {
    pub(crate) fn new() -> (Self, Assignments) {
        let (assignments, worker) = mpsc::channel(MAX_WAITING);
        (
            Self { assignments, bytes: Arc::new(Semaphore::new(MAX_BYTES)), counts: TaskCounts::default() },
            worker,
        )
    }

    /// Queues a request, or refuses it at once if the queue is full.
    pub(crate) fn push(
        &self,
        swarm: SwarmId,
        request: WorkRequest,
        respond: impl FnOnce(Response) + Send + 'static,
    ) {
        let ended = self.counts.begin(&request);
        let respond = Box::new(move |response| {
            ended();
            respond(response);
        });
        if let Err(full) = self.assignments.try_send(Assignment { swarm, request, respond }) {
            (full.into_inner().respond)(Response::Refused(Refusal::Overloaded));
        }
    }

    /// The jobs that the worker works for.
    pub(crate) fn jobs(&self) -> Vec<JobMetrics> {
        self.counts.report()
    }

    /// Queues a peer's request, which has `request_bytes` encoded bytes.
    pub(crate) fn push_from_peer(
        &self,
        swarm: SwarmId,
        request: WorkRequest,
        request_bytes: usize,
        respond: impl FnOnce(Response) + Send + 'static,
    ) {
        let request_bytes = u32::try_from(request_bytes).unwrap_or(u32::MAX);
        let Ok(held) = Arc::clone(&self.bytes).try_acquire_many_owned(request_bytes) else {
            return respond(Response::Refused(Refusal::Overloaded));
        };
        self.push(swarm, request, move |response| {
            drop(held);
            respond(response);
        });
    }
}
