//! A member's part in jobs: sorts or maps blocks into sorted runs, serves parts of them, and merges or reduces ranges.
//!
//! Each kind of task has a file (`sort`, `map`, `merge`, `reduce`, `offers`). `runs` stores the runs and serves them to
//! other members, and `output` writes the result. The number of tasks that compute in parallel is limited by the
//! machine's processors and by `memory`. `client/jobs` has the coordinator.

mod calls;
mod counts;
mod map;
mod memory;
mod merge;
mod offers;
mod output;
mod programs;
mod queue;
mod reduce;
mod runs;
mod sort;
#[cfg(test)]
mod tests;
#[cfg_attr(not(feature = "wasm"), path = "not_uploaded.rs")]
mod uploaded;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

pub use offers::{Launcher, Offer, Offers};
pub(crate) use programs::Programs;
pub(crate) use queue::{Assignments, WorkQueue};

use super::Blocks;
use map::MapPart;
use memory::{Memory, MemoryShare};
use merge::MergeRange;
use queue::Assignment;
use reduce::ReduceRange;
use roundtable_client::datasets::BlockTransfer;
use roundtable_client::jobs::MAX_SLOTS;
use roundtable_client::{Client, DatasetError};
use roundtable_core::id::{JobId, NodeId, SwarmId};
use roundtable_net::future::{boxed, spawn_blocking};
use roundtable_wire::{
    Capacity, InputRef, MAX_PART_BYTES, ProgramRef, Refusal, Response, WorkError, WorkRequest, WorkResponse,
};
use runs::{Opened, RequestedPart, RunFile, Runs};
use sort::{SortBlocks, Sorted};

/// Requests that a worker handles in parallel, tasks and parts of runs. Further ones are refused.
const MAX_WORK: usize = 256;
/// Merges that read ahead beside one per processor. Further ones wait.
const READING_AHEAD: usize = 1;
/// Time between two checks for expired jobs.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// The task that does a member's part in jobs.
pub(crate) struct Worker {
    pub(crate) me: NodeId,
    pub(crate) client: Client,
    pub(crate) blocks: Arc<Blocks>,
    pub(crate) programs: Arc<Programs>,
    /// Bytes of memory for all tasks together.
    pub(crate) memory: u64,
    pub(crate) assignments: Assignments,
    pub(crate) stop: CancellationToken,
}

impl Worker {
    pub(crate) async fn run(self) {
        let Self { me, client, blocks, programs, memory, mut assignments, stop } = self;
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let slots = u32::try_from(processors).unwrap_or(MAX_SLOTS).min(MAX_SLOTS);
        let command_slots = programs.offers.slots.map_or(slots, |slots| slots.get().min(MAX_SLOTS));
        let service = Arc::new(Service {
            me,
            slots,
            command_slots,
            commands: Semaphore::new(command_slots as usize),
            stopping: CancellationToken::new(),
            runs: Arc::new(Runs::new(Arc::clone(blocks.store()))),
            client,
            blocks,
            programs,
            memory: Memory::new(memory),
            processors: Arc::new(Semaphore::new(processors)),
            merges: Semaphore::new(processors + READING_AHEAD),
        });
        let mut work = JoinSet::new();
        let mut looks = tokio::time::interval(LOOK_INTERVAL);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = stop.cancelled() => break,
                Some(_) = work.join_next(), if !work.is_empty() => {}
                _ = looks.tick() => service.runs.expire(service.client.internal().now()),
                assignment = assignments.recv() => {
                    let Some(Assignment { swarm, request, respond }) = assignment else { break };
                    if work.len() >= MAX_WORK {
                        respond(Response::Refused(Refusal::Overloaded));
                        continue;
                    }
                    let service = Arc::clone(&service);
                    work.spawn(boxed(async move { respond(service.answer(swarm, request).await) }));
                }
            }
        }
        drop(assignments);
        // Commands clean up now. They would die of a closed pipe if their tasks ended first.
        service.stopping.cancel();
        drop(service.commands.acquire_many(command_slots).await);
    }
}

/// State shared by all tasks of a member.
struct Service {
    me: NodeId,
    client: Client,
    blocks: Arc<Blocks>,
    programs: Arc<Programs>,
    runs: Arc<Runs>,
    memory: Memory,
    processors: Arc<Semaphore>,
    /// Limits concurrent merges: each reads thousands of runs.
    merges: Semaphore,
    /// Tasks that a job should run here at once.
    slots: u32,
    /// Commands that run at once, for all jobs together.
    command_slots: u32,
    commands: Semaphore,
    /// Ends all commands.
    stopping: CancellationToken,
}

impl Service {
    async fn answer(&self, swarm: SwarmId, request: WorkRequest) -> Response {
        if let Some(refusal) = self.blocks.refusal_of(swarm) {
            return Response::Refused(refusal);
        }
        let result = match request {
            WorkRequest::End { job } => {
                self.runs.end(job);
                Ok(WorkResponse::Ended)
            }
            WorkRequest::Sample { order, format, blocks, count } => {
                sort::pick(self, Sorted::Records(order, format), blocks, count).await
            }
            WorkRequest::SampleRows { keying, block, count } => {
                sort::pick(self, Sorted::Rows(keying), vec![block], count).await
            }
            WorkRequest::Sort { job, task, order, format, splitters, blocks } => {
                SortBlocks { job, task, sorted: Sorted::Records(order, format), splitters, blocks }
                    .run(self)
                    .await
            }
            WorkRequest::SortRows { job, task, keying, splitters, blocks } => {
                SortBlocks { job, task, sorted: Sorted::Rows(keying), splitters, blocks }.run(self).await
            }
            WorkRequest::Part { job, task, range, offset, limit } => {
                let limit = u64::from(limit.min(MAX_PART_BYTES));
                let requested = RequestedPart { job, task, range, offset, limit };
                self.runs.part(requested, self.client.internal().now()).await.map(WorkResponse::Part)
            }
            WorkRequest::Merge { job, range, order, format, runs, output, name } => {
                let sorted = Sorted::Records(order, format);
                MergeRange { swarm, job, range, sorted, runs, output, name }.run(self).await
            }
            WorkRequest::MergeRows { job, range, keying, runs, output, name } => {
                MergeRange { swarm, job, range, sorted: Sorted::Rows(keying), runs, output, name }
                    .run(self)
                    .await
            }
            WorkRequest::Describe { program } => {
                let found = self.programs.find(&program, self).await;
                found.map(|(version, found)| WorkResponse::Described { version, shape: found.shape() })
            }
            WorkRequest::Map { job, task, call, input, ranges, cut } => {
                MapPart { swarm, job, task, call, input, ranges, cut }.run(self).await
            }
            WorkRequest::Reduce { job, range, call, runs, format, destination } => {
                ReduceRange { swarm, job, range, call, runs, format, destination }.run(self).await
            }
            WorkRequest::Capacity { program } => Ok(WorkResponse::Capacity(self.capacity(&program))),
            WorkRequest::Execute(call) => offers::execute(self, call).await,
            WorkRequest::Offers { name } => offers::list(self, name).await,
        };
        Response::Work(result.unwrap_or_else(WorkResponse::Failed))
    }

    fn capacity(&self, program: &ProgramRef) -> Capacity {
        let offered_to = match program {
            ProgramRef::Named { name, version: None } => self.programs.offers.find(name).map(|it| it.callers),
            _ => None,
        };
        Capacity { slots: if offered_to.is_some() { self.command_slots } else { self.slots }, offered_to }
    }

    /// Registers a task with its job.
    fn open(&self, job: JobId) -> Result<Opened, WorkError> {
        self.runs.open(job, self.client.internal().now())
    }

    /// Stores the run that a task has made.
    fn keep(&self, job: JobId, task: u32, file: RunFile) -> Result<(), WorkError> {
        self.runs.keep(job, task, file, self.client.internal().now())
    }

    /// The blocks with their positions, from this node or, if it lacks them, from others; and the number of fetched
    /// ones.
    async fn fetch(&self, requested: &[InputRef]) -> Result<(Vec<(u32, Bytes)>, u32), WorkError> {
        let blocks = Arc::clone(&self.blocks);
        let local: Vec<InputRef> = requested.to_vec();
        let read = move || -> Vec<Option<Bytes>> {
            let read = |requested: &InputRef| {
                let (checksum, bytes) = blocks.get(requested.block).ok()?;
                (checksum == requested.info.checksum).then_some(bytes)
            };
            local.iter().map(read).collect()
        };
        let local = spawn_blocking(read).await.map_err(|_| WorkError::Ended)?;
        let mut transfer: Option<Arc<BlockTransfer>> = None;
        let mut found = Vec::with_capacity(requested.len());
        let mut fetched = 0;
        for (requested, local) in requested.iter().zip(local) {
            let bytes = if let Some(bytes) = local {
                bytes
            } else {
                let missing = |_: DatasetError| WorkError::BlockMissing { number: requested.block.number };
                let transfer = match &mut transfer {
                    Some(transfer) => transfer,
                    none => none.insert(BlockTransfer::new(self.client.clone()).await.map_err(missing)?),
                };
                fetched += 1;
                transfer.get(requested.block, requested.info).await.map_err(missing)?
            };
            found.push((requested.position, bytes));
        }
        Ok((found, fetched))
    }

    /// Waits until `bytes` of memory are free for a task.
    async fn memory(&self, bytes: u64) -> Result<MemoryShare, WorkError> {
        self.memory.take(bytes).await.ok_or(WorkError::Ended)
    }

    /// Runs `work` in a thread once a processor is free.
    async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, WorkError> {
        let processor = Arc::clone(&self.processors).acquire_owned().await.map_err(|_| WorkError::Ended)?;
        let work = move || {
            let result = work();
            // Held until the work ends, even if the caller no longer waits.
            drop(processor);
            result
        };
        spawn_blocking(work).await.map_err(|_| WorkError::Ended)
    }
}
