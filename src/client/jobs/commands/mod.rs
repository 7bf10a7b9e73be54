//! Runs a command that members offer, once for each record: the coordinating side.
//!
//! **Guarantee.** Each record has one result, and the output keeps the order of the input. A record runs again if its
//! member is lost before it answers.
//!
//! **Method.** Each record is a task. It travels in the request, and its output in the response. So a member that
//! vanishes takes only its running records with it, and one that joins gets the next ones.

mod queue;
mod spool;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

pub(super) use spool::Spool;

use super::coordinator::{self, LOOK_INTERVAL, UNREACHABLE_LIMIT, linked_workers};
use super::plan::MAX_ATTEMPTS;
use super::{FailedRecord, JobError, JobProgress, JobStage, JobSummary};
use crate::blocks::{BlockTransfer, Placement};
use crate::client::{Client, Error};
use queue::{Queue, Task};
use roundtable_core::access::Rights;
use roundtable_core::compute::Limits;
use roundtable_core::dataset::{BlockId, Format, Manifest};
use roundtable_core::future::boxed;
use roundtable_core::id::{JobId, NodeId};
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::{
    Callers, Capacity, ProgramRef, Refusal, Request, Response, Rpc, RpcError, WorkError, WorkRequest,
    WorkResponse,
};

/// Most records of a job that runs a command.
const MAX_COMMAND_RECORDS: u64 = 10_000_000;
/// Most bytes of its failed records, with their errors.
const MAX_FAILED_BYTES: usize = 64 * 1024 * 1024;
/// Timeout of a request. A record may wait for the commands of other jobs, and a lost member shows by its link.
const ANSWER_LIMIT: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// A job that runs a command.
pub(super) struct CommandJob<'a> {
    pub(super) client: &'a Client,
    pub(super) transfer: &'a BlockTransfer,
    pub(super) job: JobId,
    pub(super) name: String,
    pub(super) limits: Limits,
    pub(super) keeps_going: bool,
    pub(super) input: Manifest,
}

/// The answer of a member.
enum Answer {
    Capacity(Option<Capacity>),
    Ran(Task, Box<Result<Response, RpcError>>),
}

/// What has become of the records so far.
struct Results {
    summary: JobSummary,
    failed: Vec<(usize, FailedRecord)>,
    failed_bytes: usize,
    members: BTreeSet<NodeId>,
    /// Records with a result, and their bytes.
    done: usize,
    done_bytes: u64,
    /// The caller's rights, if they were too few for an offer.
    denied: Option<Rights>,
}

impl CommandJob<'_> {
    /// Runs all records, and puts their output into the spool. `capacities`: what members have told so far.
    pub(super) async fn run(
        &self,
        capacities: &VecMap<NodeId, Capacity>,
        spool: &mut Spool,
        progress: &mut (dyn FnMut(JobProgress) + Send),
    ) -> Result<JobSummary, JobError> {
        if self.input.records() > MAX_COMMAND_RECORDS {
            return Err(JobError::Unsupported("a command runs for at most 10,000,000 records"));
        }
        let (mut queue, mut results, mut running) = (Queue::default(), Results::new(), JoinSet::new());
        capacities.iter().for_each(|(node, capacity)| queue.told(*node, *capacity));
        let (mut blocks, mut offered_at, mut attempts) = (self.input.blocks.iter(), self.client.now(), 0);
        while (results.done as u64) < self.input.records() {
            progress(self.progress(&results));
            if queue.needs_records()
                && let Some(info) = blocks.next()
            {
                let id = BlockId { dataset: self.input.id, number: info.number };
                let block = self.transfer.get(id, *info).await?;
                let records = self.input.format.counted(&block, info.records);
                if records.map(|record| queue.add(block.slice_ref(record))).count() != info.records as usize {
                    return Err(JobError::Wrong("a block does not hold the records that its dataset lists"));
                }
                continue;
            }
            let placement = self.transfer.placement(false).await?;
            let (linked, now) = (linked_workers(self.client, &placement), self.client.now());
            for node in linked.iter().filter(|node| queue.should_ask(**node, now)) {
                running.spawn(boxed(self.ask(&placement, *node)));
            }
            while let Some((node, callers, task)) = queue.next(&linked) {
                attempts += 1;
                running.spawn(boxed(self.attempt(&placement, node, callers, task)));
            }
            if attempts > 0 || queue.has_offer(&linked) {
                offered_at = now;
            } else if let Some(rights) = results.denied.clone().filter(|_| results.members.is_empty()) {
                return Err(Error::Denied(rights).into());
            } else if now.since(offered_at) >= UNREACHABLE_LIMIT {
                while let Some(task) = queue.give_up() {
                    self.fail(&mut results, &task, "no reachable member offers the command any more")?;
                }
            }
            let answer = tokio::select! {
                Some(answer) = running.join_next(), if !running.is_empty() => answer,
                () = tokio::time::sleep(LOOK_INTERVAL) => continue,
            };
            // The task is never cancelled, so this is a panic in this program.
            match answer.map_err(|_| JobError::NoNode)? {
                (node, Answer::Capacity(Some(told))) => queue.told(node, told),
                // It may have just started.
                (node, Answer::Capacity(None)) => queue.rest(node, self.client.now()),
                (node, Answer::Ran(task, response)) => {
                    attempts -= 1;
                    queue.ended(node);
                    self.settle((node, task, *response), &mut queue, &mut results, spool).await?;
                }
            }
        }
        progress(self.progress(&results));
        Ok(results.into_summary())
    }

    fn ask(
        &self,
        placement: &Arc<Placement>,
        node: NodeId,
    ) -> impl Future<Output = (NodeId, Answer)> + use<> {
        let (client, placement) = (self.client.clone(), Arc::clone(placement));
        let program = ProgramRef::Named { name: self.name.clone(), version: None };
        async move { (node, Answer::Capacity(coordinator::capacity(&client, &placement, node, program).await)) }
    }

    fn attempt(
        &self,
        placement: &Placement,
        node: NodeId,
        caller: Callers,
        task: Task,
    ) -> impl Future<Output = (NodeId, Answer)> + use<> {
        let (client, name, record) = (self.client.clone(), self.name.clone(), task.record.clone());
        let request = WorkRequest::Run { job: self.job, name, record, limits: self.limits, caller };
        let request = Request::Work { swarm: placement.swarm(), request };
        async move { (node, Answer::Ran(task, client.rpc().call(node, request, ANSWER_LIMIT).await.into())) }
    }

    /// Takes the result of an attempt, or lets its record wait for another.
    async fn settle(
        &self,
        (node, mut task, response): (NodeId, Task, Result<Response, RpcError>),
        queue: &mut Queue,
        results: &mut Results,
        spool: &mut Spool,
    ) -> Result<(), JobError> {
        let why = match response {
            Ok(Response::Work(WorkResponse::Ran(output))) => {
                spool.put(task.number, &output).await.map_err(JobError::spool)?;
                results.summary.records += Format::Lines.records(&output).count() as u64;
                results.members.insert(node);
                results.count(&task, self.input.format);
                return Ok(());
            }
            Ok(Response::Work(WorkResponse::Failed(WorkError::Program { error, .. }))) => {
                results.members.insert(node);
                return self.fail(results, &task, &format!("on ..{}: {error}", node.short()));
            }
            Ok(Response::Refused(Refusal::Denied(rights))) => {
                results.denied = Some(rights);
                queue.exclude(node);
                queue.repeat(task);
                return Ok(());
            }
            Ok(Response::Work(WorkResponse::Failed(error))) => error.to_string(),
            Ok(Response::Refused(refusal)) => refusal.to_string(),
            Ok(_) => "the answer is for something else".to_owned(),
            Err(error) => error.to_string(),
        };
        roundtable_core::log::debug!(peer = %node, record = task.number, why, "a command gave no result");
        queue.rest(node, self.client.now());
        task.lost_on.push(node);
        if task.lost_on.len() >= MAX_ATTEMPTS as usize {
            let why = format!("no result in {MAX_ATTEMPTS} attempts; the last on ..{}: {why}", node.short());
            return self.fail(results, &task, &why);
        }
        results.summary.again += 1;
        queue.repeat(task);
        Ok(())
    }

    /// Notes a failed record if the job keeps going, and otherwise fails the job.
    fn fail(&self, results: &mut Results, task: &Task, why: &str) -> Result<(), JobError> {
        results.failed_bytes += task.record.len() + why.len();
        if !self.keeps_going {
            return Err(JobError::Record(FailedRecord::new(&task.record, why)));
        } else if results.failed_bytes > MAX_FAILED_BYTES {
            let why = format!(
                "{why}; too many records have failed: a job keeps at most {} MiB",
                MAX_FAILED_BYTES >> 20
            );
            return Err(JobError::Record(FailedRecord::new(&task.record, why)));
        }
        results.failed.push((task.number, FailedRecord::new(&task.record, why)));
        results.count(task, self.input.format);
        Ok(())
    }

    fn progress(&self, results: &Results) -> JobProgress {
        JobProgress {
            stage: JobStage::Mapping,
            bytes: results.done_bytes.min(self.input.bytes()),
            of: self.input.bytes(),
            tasks: (results.done, usize::try_from(self.input.records()).unwrap_or(usize::MAX)),
            local: 0,
            ranges: (0, 0),
            again: results.summary.again,
            second_attempts: 0,
            failed: results.failed.len(),
            is_command: true,
        }
    }
}

impl Results {
    fn new() -> Self {
        let (failed, members) = Default::default();
        let summary = JobSummary::empty();
        Self { summary, failed, failed_bytes: 0, members, done: 0, done_bytes: 0, denied: None }
    }

    fn count(&mut self, task: &Task, format: Format) {
        self.done += 1;
        self.done_bytes += format.encoded_len(&task.record) as u64;
    }

    fn into_summary(mut self) -> JobSummary {
        self.failed.sort_unstable_by_key(|(number, _)| *number);
        JobSummary {
            input_records: self.done as u64,
            tasks: (self.done, 0),
            members: self.members.into_iter().collect(),
            failed: self.failed.into_iter().map(|(_, failed)| failed).collect(),
            is_command: true,
            ..self.summary
        }
    }
}
