//! Assigns a job's tasks to nodes and repeats them as needed, until all are done.
//!
//! The process that started the job coordinates it, and moves no data. [`Plan`] chooses the next task, and [`Work`]
//! defines what the tasks do. No node is special. If the coordinating process ends, the nodes delete what they keep for
//! the job after a while.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::limits::{CALLS_PER_TASK, MAX_SLOTS};
use super::plan::{Attempt, GivenUp, Made, Parts, Plan, Progress};
use crate::datasets::{BlockTransfer, DatasetError, Placement};
use crate::handle::{Client, Error};
use roundtable_core::dataset::{BlockId, Manifest};
use roundtable_core::id::{JobId, NodeId};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_net::Rpc;
use roundtable_net::future::boxed;
use roundtable_wire::{
    Capacity, InputRef, MapInput, ProgramRef, Refusal, Request, Response, RpcError, WorkError, WorkRequest,
    WorkResponse,
};

/// Tasks of one job that a node runs in parallel, unless it has told of more processors.
const TASKS_PER_NODE: usize = 2;
/// Timeout of one task.
const TASK_LIMIT: Duration = Duration::from_secs(600);
/// How long a node that failed gets no new task.
pub(super) const REST: Duration = Duration::from_millis(500);
/// Time between two checks for returned nodes and stragglers.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for links with all members before a job begins.
const LINK_LIMIT: Duration = Duration::from_millis(500);
/// Time between two looks at these links.
const LINK_PAUSE: Duration = Duration::from_millis(10);
/// How long to go on while no node is available.
pub(super) const UNREACHABLE_LIMIT: Duration = Duration::from_secs(30);
/// How long to wait for a node to note that the job is over. Nodes that miss it find out by themselves.
const END_LIMIT: Duration = Duration::from_millis(500);
/// Time between two signs of life of a job.
const ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// Defines the tasks of a job.
pub(super) trait Work {
    /// A part of the input.
    type Input;
    /// The report of a task that made a run.
    type Run: Parts;
    /// The report of a task that merged a range.
    type Range;

    /// The request for an attempt.
    fn request(&self, attempt: Attempt, plan: &Plan<Self::Input, Self::Run, Self::Range>) -> WorkRequest;

    /// The result in a response; `None` if the response is for something else.
    fn made(&self, response: WorkResponse) -> Option<Made<Self::Run, Self::Range>>;

    /// Tasks that a node can run at once, if it has said so.
    fn slots(&self, _node: NodeId) -> Option<u32> {
        None
    }
}

/// The plan of a job.
pub(super) type PlanOf<W> = Plan<<W as Work>::Input, <W as Work>::Run, <W as Work>::Range>;

/// Why a job failed.
#[derive(Debug)]
pub(super) enum JobFailure {
    /// The placement of blocks could not be determined.
    Dataset(DatasetError),
    /// No member is reachable.
    NoNode,
    /// No reachable member has the program.
    NoProgram(Vec<NodeId>),
    /// A task failed too often.
    GivenUp(GivenUp),
}

impl From<DatasetError> for JobFailure {
    fn from(error: DatasetError) -> Self {
        Self::Dataset(error)
    }
}

/// The blocks of a dataset as the input of a job.
pub(super) fn input_of(manifest: &Manifest) -> Vec<InputRef> {
    let block = |(position, info): (u32, &roundtable_core::dataset::BlockInfo)| InputRef {
        position,
        block: BlockId { dataset: manifest.id, number: info.number },
        info: *info,
    };
    (0..).zip(&manifest.blocks).map(block).collect()
}

/// Assigns tasks to nodes until all are done. `without`: members known not to have the program. `progress` is called
/// after each task that ends.
pub(super) async fn carry_out<W: Work>(
    client: &Client,
    transfer: &BlockTransfer,
    work: &W,
    plan: &mut PlanOf<W>,
    without: BTreeSet<NodeId>,
    mut progress: impl FnMut(Progress),
) -> Result<(), JobFailure> {
    let mut running = JoinSet::new();
    let mut workers = JobWorkers { without, ..JobWorkers::default() };
    while !plan.is_done() {
        let placement = transfer.placement(false).await?;
        let now = client.internal().now();
        for attempt in workers.assign(client, &placement, work, plan, now) {
            let request = work.request(attempt, plan);
            let client = client.clone();
            let placement = Arc::clone(&placement);
            running.spawn(boxed(async move {
                let result = ask(&client, &placement, attempt.node, request).await;
                (attempt, result)
            }));
        }
        if running.is_empty() {
            workers.check(now)?;
        }
        let ended = tokio::select! {
            Some(ended) = running.join_next(), if !running.is_empty() => ended,
            () = tokio::time::sleep(LOOK_INTERVAL) => continue,
        };
        // The task is never cancelled, so this is a panic in this program.
        let (attempt, result) = ended.map_err(|_| JobFailure::NoNode)?;
        let now = client.internal().now();
        workers.ended(attempt.node, result.as_ref().err(), now);
        if let Err(error) = &result {
            tracing::debug!(peer = %attempt.node, task = ?attempt.task, %error, "a task failed and will be retried");
        }
        if let Err(WorkError::RunLost { task }) = &result {
            let linked = client.internal().rpc().linked();
            if let Some(gone) = plan.keeper(*task).filter(|node| !linked.contains(node)) {
                plan.lose_node(gone);
            }
        }
        let result = result.and_then(|response| work.made(response).ok_or(WorkError::UnexpectedAnswer));
        plan.ended(attempt, result, now).map_err(JobFailure::GivenUp)?;
        progress(plan.progress());
    }
    Ok(())
}

/// Requests links with all members, and returns those that are linked: all of them, or those within a time limit.
pub(super) async fn link_all(client: &Client, placement: &Placement) -> Vec<NodeId> {
    let rpc = client.internal().rpc();
    for node in placement.workers() {
        rpc.request_link(*node, placement.addresses(*node));
    }
    let until = client.internal().now() + LINK_LIMIT;
    loop {
        let mut linked = rpc.linked();
        linked.retain(|node| placement.workers().contains(node));
        if linked.len() == placement.workers().len() || client.internal().now() >= until {
            return linked;
        }
        tokio::time::sleep(LINK_PAUSE).await;
    }
}

/// Fails at once if the client may run no jobs, instead of with each task. Ends a job that does not exist to find out.
pub(super) async fn check_rights(client: &Client) -> Result<(), Error> {
    let view = client.internal().known_view().await?;
    let request = Request::Work { swarm: view.swarm, request: WorkRequest::End { job: JobId(0) } };
    match client.internal().rpc().call(view.node, request, client.internal().deadline()).await {
        Ok(Response::Refused(Refusal::Denied(rights))) => Err(Error::Denied(rights)),
        _ => Ok(()),
    }
}

/// Tells the nodes that the job is over.
pub(super) async fn end(client: &Client, job: JobId) {
    let request = WorkRequest::End { job };
    client.tell_linked(END_LIMIT, |swarm| Request::Work { swarm, request }).await;
}

/// Tells the nodes again and again that the job goes on, so that they keep its runs and commands beside long tasks.
pub(super) async fn keep_alive(client: &Client, job: JobId) -> Infallible {
    loop {
        tokio::time::sleep(ALIVE_INTERVAL).await;
        // Nodes of any level count this as a use of the job.
        let request = WorkRequest::Part { job, task: u32::MAX, range: 0, offset: 0, limit: 0 };
        client.tell_linked(ALIVE_INTERVAL, |swarm| Request::Work { swarm, request }).await;
    }
}

/// The members that run tasks and have a link. Requests links with all, because a client closes those that it doesn't
/// use.
pub(super) fn linked_workers(client: &Client, placement: &Placement) -> Vec<NodeId> {
    let rpc = client.internal().rpc();
    let linked = rpc.linked();
    for node in placement.workers() {
        rpc.request_link(*node, placement.addresses(*node));
    }
    placement.workers().iter().copied().filter(|node| linked.contains(node)).collect()
}

/// The nodes that work for a job.
#[derive(Debug, Default)]
struct JobWorkers {
    /// Tasks assigned to each node.
    busy: VecMap<NodeId, usize>,
    /// Nodes that failed, and until when they get no new task.
    resting: VecMap<NodeId, Timestamp>,
    /// Nodes that do not have the program.
    without: BTreeSet<NodeId>,
    /// Since when no node is available.
    unreachable_since: Option<Timestamp>,
    /// Every reachable member lacks the program.
    all_without: bool,
}

impl JobWorkers {
    /// Assigns tasks to nodes with free capacity, in turn.
    fn assign<W: Work>(
        &mut self,
        client: &Client,
        placement: &Placement,
        work: &W,
        plan: &mut PlanOf<W>,
        now: Timestamp,
    ) -> Vec<Attempt> {
        let linked = linked_workers(client, placement);
        let slots =
            |node: &NodeId| TASKS_PER_NODE.max(work.slots(*node).unwrap_or(0).min(MAX_SLOTS) as usize);
        self.all_without = !linked.is_empty() && linked.iter().all(|node| self.without.contains(node));
        let mut given = Vec::new();
        let mut reached = false;
        for room in 1..=linked.iter().map(slots).max().unwrap_or(0) {
            for node in linked.iter().filter(|node| room <= slots(node) && !self.without.contains(node)) {
                if self.resting.get(node).is_some_and(|until| now < *until) {
                    continue;
                }
                reached = true;
                if self.busy.get(node).is_none_or(|busy| *busy < room)
                    && let Some(task) = plan.next_for(*node, now)
                {
                    *self.busy.entry(*node).or_default() += 1;
                    given.push(plan.begin(task, *node, now));
                }
            }
        }
        self.unreachable_since =
            if reached { None } else { Some(*self.unreachable_since.get_or_insert(now)) };
        given
    }

    /// Fails if every reachable member lacks the program, or no node has been available for too long.
    fn check(&self, now: Timestamp) -> Result<(), JobFailure> {
        if self.all_without {
            return Err(JobFailure::NoProgram(self.without.iter().copied().collect()));
        }
        let is_unreachable =
            self.unreachable_since.is_some_and(|since| now.since(since) >= UNREACHABLE_LIMIT);
        if is_unreachable { Err(JobFailure::NoNode) } else { Ok(()) }
    }

    fn ended(&mut self, node: NodeId, error: Option<&WorkError>, now: Timestamp) {
        if let Some(busy) = self.busy.get_mut(&node) {
            *busy -= 1;
        }
        match error {
            // A lost run or a bad program is not the node's fault.
            None | Some(WorkError::RunLost { .. } | WorkError::Program { .. } | WorkError::TooLong) => {}
            Some(WorkError::NoProgram) => drop(self.without.insert(node)),
            Some(_) => drop(self.resting.insert(node, now + REST)),
        }
    }
}

/// What a node can do for a program; `None`: it gives no answer, or is too old to tell.
pub(super) async fn capacity(
    client: &Client,
    placement: &Placement,
    node: NodeId,
    program: ProgramRef,
) -> Option<Capacity> {
    match ask(client, placement, node, WorkRequest::Capacity { program }).await {
        Ok(WorkResponse::Capacity(capacity)) => Some(capacity),
        _ => None,
    }
}

/// Sends a request to a node.
pub(super) async fn ask(
    client: &Client,
    placement: &Placement,
    node: NodeId,
    request: WorkRequest,
) -> Result<WorkResponse, WorkError> {
    let rpc = client.internal().rpc();
    // Each call of the program has the whole time limit.
    let calls_take = match &request {
        WorkRequest::Map { call, input: MapInput::Slices { slices, keeps_going, .. }, .. } => {
            let records: u64 = slices.iter().map(|slice| u64::from(slice.records)).sum();
            let calls = if *keeps_going { records } else { records.min(CALLS_PER_TASK) };
            Some(Duration::from_millis(call.limits.time_ms.saturating_mul(calls)))
        }
        _ => None,
    };
    let request = Request::Work { swarm: placement.swarm(), request };
    match rpc.call(node, request, TASK_LIMIT + calls_take.unwrap_or_default()).await {
        Ok(Response::Work(WorkResponse::Failed(error))) => Err(error),
        Ok(Response::Work(response)) => Ok(response),
        Ok(Response::Refused(refusal)) => Err(WorkError::Refused(refusal.to_string())),
        Ok(_) => Err(WorkError::UnexpectedAnswer),
        Err(error @ (RpcError::NotSent(_) | RpcError::Lost(_))) => Err(WorkError::Refused(error.to_string())),
    }
}

/// Whether a task that has failed with this error may succeed in a later job.
pub(super) fn may_pass(error: &WorkError) -> bool {
    matches!(
        error,
        WorkError::NoRun
            | WorkError::RunLost { .. }
            | WorkError::BlockMissing { .. }
            | WorkError::DiskFull
            | WorkError::NotWritten(_)
            | WorkError::Refused(_)
            | WorkError::Ended
            | WorkError::NotRead { .. }
    )
}
