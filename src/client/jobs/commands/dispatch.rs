//! Sends records to the members that the queue chooses, and puts their answers into the journal.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::journal::Entry;
use super::queue::{Queue, Step, Task};
use super::{CommandInput, CommandJob, CommandNotice, Journal, version};
use crate::datasets::{DatasetError, Placement};
use crate::handle::Error;
use crate::jobs::coordinator::{self, LOOK_INTERVAL, UNREACHABLE_LIMIT, linked_workers};
use crate::jobs::{FailedRecord, JobError, JobProgress, JobStage, JobSummary};
use crate::report::view;
use roundtable_core::access::Rights;
use roundtable_core::dataset::Format;
use roundtable_core::id::NodeId;
use roundtable_core::vec_map::VecMap;
use roundtable_net::Rpc;
use roundtable_net::future::boxed;
use roundtable_wire::{
    Callers, Capacity, CommandCall, CommandEnd, ProgramRef, Refusal, Request, Response, RpcError, WorkError,
    WorkRequest, WorkResponse,
};

/// Most bytes of a job's failed records, with their errors.
const MAX_FAILED_BYTES: usize = 64 * 1024 * 1024;
/// Timeout of a request. A lost member shows by its link.
const ANSWER_LIMIT: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// How long after the start of a job a failed record waits for members that have not answered yet.
const LATE_OFFER_LIMIT: Duration = Duration::from_secs(5);

enum Answer {
    Placement(Result<Arc<Placement>, DatasetError>),
    /// With the version of the command.
    Capacity(NodeId, Option<Capacity>, Option<u32>),
    Ran(NodeId, Task, Box<Result<Response, RpcError>>),
}

/// One run of a job.
pub(super) struct Dispatch<'a> {
    job: &'a CommandJob,
    input: CommandInput,
    journal: &'a Journal,
    notices: Option<mpsc::Sender<CommandNotice>>,
    queue: Queue,
    /// All questions to the swarm, so that a slow one delays no result.
    asked: JoinSet<Answer>,
    placement: Arc<Placement>,
    versions: VecMap<NodeId, u32>,
    last_errors: VecMap<NodeId, String>,
    /// The caller's rights, if they were too few for an offer.
    denied: Option<Rights>,
    results: Results,
}

/// What has become of the records so far.
#[derive(Default)]
struct Results {
    /// Records that were taken from the input.
    read: usize,
    /// Records that have ended, and their bytes.
    done: usize,
    done_bytes: u64,
    lines: u64,
    again: u64,
    failed: Vec<(usize, FailedRecord)>,
    failed_bytes: usize,
    members: BTreeSet<NodeId>,
    /// The first member that has made a result, with its version of the command; and whether another version has made one.
    first_version: Option<(NodeId, u32)>,
    is_mixed: bool,
}

impl Results {
    /// Notes the version that has made a result. Returns a notice if it is the second version.
    fn note_version(&mut self, node: NodeId, version: u32) -> Option<CommandNotice> {
        let (first, expected) = *self.first_version.get_or_insert((node, version));
        let is_news = version != expected && !std::mem::replace(&mut self.is_mixed, true);
        is_news.then_some(CommandNotice::Differs { node, first })
    }
}

impl<'a> Dispatch<'a> {
    pub(super) async fn new(
        job: &'a CommandJob,
        input: CommandInput,
        journal: &'a Journal,
        notices: Option<mpsc::Sender<CommandNotice>>,
    ) -> Result<Self, JobError> {
        let placement = job.transfer.placement(false).await?;
        let versions = job.versions(&placement).await.into_iter().collect();
        let mut queue = Queue::default();
        queue.await_offers(placement.workers());
        job.capacities.iter().for_each(|(node, capacity)| queue.told(*node, *capacity));
        let (asked, last_errors, denied, results) = Default::default();
        Ok(Self {
            job,
            input,
            journal,
            notices,
            queue,
            asked,
            placement,
            versions,
            last_errors,
            denied,
            results,
        })
    }

    pub(super) async fn run(
        mut self,
        progress: &mut (dyn FnMut(JobProgress) + Send),
    ) -> Result<JobSummary, JobError> {
        let client = &self.job.client;
        let start = client.internal().now();
        let mut offered_at = start;
        self.ask_for_placement();
        loop {
            let linked = linked_workers(client, &self.placement);
            let now = client.internal().now();
            if now.since(start) >= LATE_OFFER_LIMIT {
                self.queue.await_offers(&[]);
            }
            for node in &linked {
                if self.queue.should_ask(*node, now) {
                    self.ask_for_capacity(*node);
                }
            }
            while let Some(step) = self.queue.next(&linked, now) {
                match step {
                    Step::Run(node, caller, task) => self.attempt(node, caller, task),
                    Step::Fail(task) => self.fail(task).await?,
                }
            }
            if self.queue.can_go_on(&linked) {
                offered_at = now;
            } else if let Some(rights) = self.denied.clone().filter(|_| self.results.members.is_empty()) {
                return Err(Error::Denied(rights).into());
            } else if now.since(offered_at) >= UNREACHABLE_LIMIT {
                self.give_up(&linked)?;
            }
            progress(self.progress());
            if self.results.done as u64 == self.input.records {
                return Ok(self.into_summary());
            }
            tokio::select! {
                biased;
                Some(records) = self.input.blocks.next(), if self.queue.needs_records() => self.add(records?),
                // No task is ever cancelled, so an error is a panic in this program.
                Some(answer) = self.asked.join_next() => self.take(answer.map_err(|_| JobError::NoNode)?, &linked).await?,
                () = tokio::time::sleep(LOOK_INTERVAL) => {}
            }
        }
    }

    fn add(&mut self, records: Vec<Bytes>) {
        for record in records {
            if self.journal.has_result(self.results.read) {
                self.count(&record);
            } else {
                self.queue.add(self.results.read, record);
            }
            self.results.read += 1;
        }
    }

    fn ask_for_placement(&mut self) {
        let transfer = Arc::clone(&self.job.transfer);
        self.asked.spawn(boxed(async move {
            tokio::time::sleep(LOOK_INTERVAL).await;
            Answer::Placement(transfer.placement(false).await)
        }));
    }

    fn ask_for_capacity(&mut self, node: NodeId) {
        let client = self.job.client.clone();
        let placement = Arc::clone(&self.placement);
        let name = self.job.name.clone();
        self.asked.spawn(boxed(async move {
            let program = ProgramRef::Named { name: name.clone(), version: None };
            let capacity = coordinator::capacity(&client, &placement, node, program).await;
            Answer::Capacity(node, capacity, version(&client, &placement, node, &name).await)
        }));
    }

    fn attempt(&mut self, node: NodeId, caller: Callers, task: Task) {
        let client = self.job.client.clone();
        let swarm = self.placement.swarm();
        let name = self.job.name.clone();
        let record = task.record.clone();
        let cells = Some(self.input.cells);
        let call =
            CommandCall { job: self.journal.job, name, record, cells, limits: self.job.limits, caller };
        self.asked.spawn(boxed(async move {
            let request = Request::Work { swarm, request: WorkRequest::Execute(call) };
            Answer::Ran(node, task, client.internal().rpc().call(node, request, ANSWER_LIMIT).await.into())
        }));
    }

    async fn take(&mut self, answer: Answer, linked: &[NodeId]) -> Result<(), JobError> {
        let now = self.job.client.internal().now();
        match answer {
            Answer::Placement(placement) => {
                self.placement = placement?;
                self.ask_for_placement();
            }
            Answer::Capacity(node, Some(capacity), version) => {
                self.queue.told(node, capacity);
                self.versions.extend(version.map(|version| (node, version)));
            }
            // It may have just started.
            Answer::Capacity(node, None, _) => self.queue.pause(node, now),
            Answer::Ran(node, task, response) => match *response {
                Ok(Response::Work(response)) => match response {
                    WorkResponse::Executed(end) => self.settle(node, task, *end, linked).await?,
                    WorkResponse::Busy => self.queue.returned(node, task),
                    WorkResponse::Failed(error) => self.lose(node, task, &error),
                    _ => self.lose(node, task, &"the answer is for something else"),
                },
                Ok(Response::Refused(Refusal::Denied(rights))) => {
                    self.denied = Some(rights);
                    self.queue.returned(node, task);
                    self.queue.exclude(node);
                }
                Ok(_) | Err(RpcError::NotSent(_)) => {
                    self.queue.returned(node, task);
                    self.queue.pause(node, now);
                }
                Err(error) => self.lose(node, task, &error),
            },
        }
        Ok(())
    }

    /// Takes the end of a command.
    async fn settle(
        &mut self,
        node: NodeId,
        mut task: Task,
        end: CommandEnd,
        linked: &[NodeId],
    ) -> Result<(), JobError> {
        let CommandEnd { output, errors, exit_code, time_ms, failure } = end;
        let mut notices = Vec::new();
        if !errors.is_empty() {
            notices.push(CommandNotice::Said { node, record: task.record.clone(), text: errors });
        }
        let error = match failure {
            None => None,
            Some(WorkError::Program { error, .. }) => Some(error.to_string()),
            Some(WorkError::Refused(why)) if exit_code.is_none() => Some(why),
            Some(error) => {
                self.lose(node, task, &error);
                self.tell(notices).await;
                return Ok(());
            }
        };
        let entry = Entry { exit_code, time_ms, ..self.entry(node, &task) };
        self.results.members.insert(node);
        self.results.again += u64::from(task.attempts() > 0);
        if let Some(error) = error {
            *task.last = (Entry { error: Some(format!("on ..{}: {error}", node.short())), ..entry }, output);
            self.last_errors.insert(node, error);
            self.queue.failed(node, task, linked, self.job.client.internal().now());
        } else {
            notices.extend(entry.version.and_then(|version| self.results.note_version(node, version)));
            self.journal.append(entry, &output).await.map_err(JobError::spool)?;
            self.results.lines += Format::Lines.records(&output).count() as u64;
            self.count(&task.record);
            for node in self.queue.succeeded(node, &task) {
                notices.push(CommandNotice::Rests {
                    node,
                    error: self.last_errors.remove(&node).unwrap_or_default(),
                });
            }
        }
        self.tell(notices).await;
        Ok(())
    }

    fn tell(&self, notices: Vec<CommandNotice>) -> impl Future<Output = ()> + use<> {
        let user = self.notices.clone();
        async move {
            let Some(user) = user else { return };
            for notice in notices {
                // The job goes on without a listener.
                drop(user.send(notice).await);
            }
        }
    }

    /// Takes an attempt that has no result.
    fn lose(&mut self, node: NodeId, mut task: Task, why: &dyn std::fmt::Display) {
        tracing::debug!(peer = %node, record = task.number, %why, "a command gave no result");
        let error =
            format!("no result in {} attempts; the last on ..{}: {why}", task.attempts() + 1, node.short());
        *task.last = (Entry { error: Some(error), ..self.entry(node, &task) }, Bytes::new());
        self.results.again += u64::from(task.attempts() > 0);
        self.queue.lost(node, task);
        self.queue.pause(node, self.job.client.internal().now());
    }

    fn entry(&self, node: NodeId, task: &Task) -> Entry {
        let version = self.versions.get(&node).copied();
        Entry { record: task.number, machine: view::name(node), version, ..Entry::default() }
    }

    /// Fails the waiting records; or the job, if the caller has lost the whole swarm.
    fn give_up(&mut self, linked: &[NodeId]) -> Result<(), JobError> {
        if linked.is_empty() {
            return Err(JobError::NoNode);
        }
        while let Some(task) = self.queue.give_up() {
            self.leave_out(&task, "no reachable member offers the command any more")?;
        }
        Ok(())
    }

    async fn fail(&mut self, task: Task) -> Result<(), JobError> {
        let (entry, output) = &*task.last;
        self.journal.append(entry.clone(), output).await.map_err(JobError::spool)?;
        self.leave_out(&task, entry.error.as_deref().unwrap_or_default())
    }

    /// Notes a failed record if the job keeps going, and otherwise fails the job.
    fn leave_out(&mut self, task: &Task, why: &str) -> Result<(), JobError> {
        self.results.failed_bytes += task.record.len() + why.len();
        if !self.job.keeps_going {
            return Err(JobError::Record(FailedRecord::new(&task.record, why)));
        } else if self.results.failed_bytes > MAX_FAILED_BYTES {
            let most = MAX_FAILED_BYTES >> 20;
            let why = format!("{why}; too many records have failed: a job keeps at most {most} MiB");
            return Err(JobError::Record(FailedRecord::new(&task.record, why)));
        }
        self.results.failed.push((task.number, FailedRecord::new(&task.record, why)));
        self.journal.skip(task.number);
        self.count(&task.record);
        Ok(())
    }

    fn count(&mut self, record: &[u8]) {
        self.results.done += 1;
        self.results.done_bytes += self.input.format.encoded_len(record) as u64;
    }

    fn progress(&self) -> JobProgress {
        JobProgress {
            stage: JobStage::Mapping,
            bytes: self.results.done_bytes.min(self.input.bytes),
            of: self.input.bytes,
            tasks: (self.results.done, usize::try_from(self.input.records).unwrap_or(usize::MAX)),
            local: 0,
            ranges: (0, 0),
            again: self.results.again,
            second_attempts: 0,
            failed: self.results.failed.len(),
            is_command: true,
        }
    }

    fn into_summary(self) -> JobSummary {
        let Results { done, lines, again, mut failed, members, .. } = self.results;
        failed.sort_unstable_by_key(|(number, _)| *number);
        let without = self
            .job
            .capacities
            .iter()
            .filter(|(node, it)| it.offered_to.is_none() && !members.contains(node));
        JobSummary {
            input_records: done as u64,
            records: lines,
            tasks: (done, 0),
            again,
            without: without.map(|(node, _)| *node).collect(),
            members: members.into_iter().collect(),
            failed: failed.into_iter().map(|(_, failed)| failed).collect(),
            is_command: true,
            ..JobSummary::empty()
        }
    }
}
