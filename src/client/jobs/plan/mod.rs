//! Chooses the next task of a job and its node, and tracks which tasks are done and which must be repeated.
//!
//! A job has two kinds of tasks: the first make sorted *runs* from parts of the input; then the second merge one
//! *range* of all runs each. Everything else is up to the job. Each attempt at a task has its own number, and the first
//! that succeeds counts. So every task has exactly one result, and the leftovers of one attempt are never mistaken for
//! those of another.
//!
//! The plan is pure: the caller reports which attempts begin and end, and when.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::datasets::Placement;
use roundtable_compute::sort::RunPart;
use roundtable_core::dataset::MAX_BLOCK_BYTES;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{InputRef, MAX_RUNS, MAX_TASK_BLOCKS, RunRef, WorkError};

/// Bytes of memory that a sort task needs per record, beside the record itself.
const RECORD_BYTES: u64 = 40;
/// Most attempts at one task.
pub(in crate::jobs) const MAX_ATTEMPTS: u32 = 12;
/// Most attempts at a task whose program fails: it would fail again.
const MAX_PROGRAM_FAILURES: u32 = 2;
/// Most attempts at a task whose output finds no room. Each has moved all its data in vain.
const MAX_UNWRITTEN: u32 = 3;
/// Distinct attempt numbers per task; a power of two.
const ATTEMPTS: u32 = 16;
/// How long a task whose program failed on a node is reserved for other nodes.
const LEFT_TO_OTHERS: Duration = Duration::from_secs(2);
/// A task is a straggler only if it takes longer than this.
const STRAGGLER_AFTER: Duration = Duration::from_secs(3);
/// A straggler takes more than this multiple of the usual duration.
const STRAGGLER_TIMES: u32 = 2;

const _: () = assert!(MAX_ATTEMPTS < ATTEMPTS);

/// The size of tasks.
#[derive(Debug, Clone, Copy)]
pub(in crate::jobs) struct Sizes {
    /// Approximate bytes of the input per run.
    pub(in crate::jobs) task_bytes: u64,
    /// Most memory that a task needs beside its blocks, unless a single block needs more.
    pub(in crate::jobs) table_bytes: u64,
}

/// A task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::jobs) enum Next {
    /// Make the run of this part.
    Run(usize),
    /// Merge this range.
    Range(usize),
}

/// An attempt at a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::jobs) struct Attempt {
    /// The task.
    pub(in crate::jobs) task: Next,
    /// The number of this attempt within the task.
    pub(in crate::jobs) number: u32,
    /// The node that runs it.
    pub(in crate::jobs) node: NodeId,
}

/// A part of the input.
#[derive(Debug, Clone)]
pub(in crate::jobs) struct Part<I> {
    /// The input itself.
    pub(in crate::jobs) input: I,
    /// Its size, for progress.
    pub(in crate::jobs) bytes: u64,
    /// Nodes that store all of it.
    pub(in crate::jobs) holders: BTreeSet<NodeId>,
}

/// The report of a task that made a run.
pub(in crate::jobs) trait Parts {
    /// The size of each range in the run.
    fn parts(&self) -> &[RunPart];
}

/// The result of an attempt.
#[derive(Debug)]
pub(in crate::jobs) enum Made<F, S> {
    /// A run.
    Run(F),
    /// A range.
    Range(S),
}

/// The state of a task, and its result.
#[derive(Debug)]
struct TaskState<T> {
    running: Vec<Running>,
    begun: u32,
    failures: u32,
    /// Nodes on which its program failed, and the time of the last failure.
    failed_on: BTreeSet<NodeId>,
    failed_at: Timestamp,
    /// The attempts whose output has found no room.
    unwritten: u32,
    done: Option<Done<T>>,
}

#[derive(Debug)]
struct Running {
    number: u32,
    node: NodeId,
    since: Timestamp,
    /// For a range: the runs to merge.
    runs: Vec<RunRef>,
}

#[derive(Debug)]
struct Done<T> {
    number: u32,
    node: NodeId,
    made: T,
}

/// All tasks of a job. `I`: a part of the input; `F`: the report of a run; `S`: that of a range.
#[derive(Debug)]
pub(in crate::jobs) struct Plan<I, F, S> {
    parts: Vec<Part<I>>,
    runs: Vec<TaskState<F>>,
    ranges: Vec<TaskState<S>>,
    /// Bytes of each range in the finished runs.
    range_bytes: Vec<u64>,
    /// Reduce the first range even if all ranges are empty.
    reduces_nothing: bool,
    /// Whether tasks merge the ranges.
    merges: bool,
    /// Durations of successful tasks: first of runs, then of ranges.
    took: [Vec<Duration>; 2],
    again: u64,
    second_attempts: u64,
}

/// A task failed too often.
#[derive(Debug)]
pub(in crate::jobs) struct GivenUp {
    pub(in crate::jobs) attempts: u32,
    pub(in crate::jobs) error: WorkError,
}

impl<T> TaskState<T> {
    fn new() -> Self {
        Self {
            running: Vec::new(),
            begun: 0,
            failures: 0,
            failed_on: BTreeSet::new(),
            unwritten: 0,
            failed_at: Timestamp::default(),
            done: None,
        }
    }

    fn is_waiting(&self) -> bool {
        self.done.is_none() && self.running.is_empty()
    }

    /// Whether the task waits and may run on this node.
    fn is_for(&self, node: NodeId, now: Timestamp) -> bool {
        self.is_waiting() && (!self.failed_on.contains(&node) || now.since(self.failed_at) >= LEFT_TO_OTHERS)
    }

    fn begin(&mut self, node: NodeId, runs: Vec<RunRef>, now: Timestamp) -> u32 {
        let number = self.begun % ATTEMPTS;
        self.begun += 1;
        self.running.push(Running { number, node, since: now, runs });
        number
    }

    /// How long the only attempt has been running, if it is a straggler and this node could make a second one.
    fn straggles(&self, node: NodeId, now: Timestamp, usual: Duration) -> Option<Duration> {
        match &self.running[..] {
            [only] if self.done.is_none() && only.node != node && self.begun < MAX_ATTEMPTS => {
                Some(now.since(only.since))
                    .filter(|took| *took > STRAGGLER_AFTER.max(usual * STRAGGLER_TIMES))
            }
            _ => None,
        }
    }
}

impl<I, F: Parts, S> Plan<I, F, S> {
    /// A plan to make a run of each part, and to merge them in this number of ranges.
    pub(in crate::jobs) fn new(parts: Vec<Part<I>>, ranges: usize) -> Self {
        Self {
            runs: parts.iter().map(|_| TaskState::new()).collect(),
            parts,
            ranges: (0..ranges).map(|_| TaskState::new()).collect(),
            range_bytes: vec![0; ranges],
            reduces_nothing: false,
            merges: true,
            took: [Vec::new(), Vec::new()],
            again: 0,
            second_attempts: 0,
        }
    }

    /// Sets whether to reduce the first range even if all ranges are empty.
    pub(in crate::jobs) fn reducing_nothing(self, reduces_nothing: bool) -> Self {
        Self { reduces_nothing, ..self }
    }

    /// A plan to make a run of each part, with one range that no task merges.
    pub(in crate::jobs) fn of_runs(parts: Vec<Part<I>>) -> Self {
        Self { merges: false, ..Self::new(parts, 1) }
    }

    /// The next task for a node, if any.
    pub(in crate::jobs) fn next_for(&self, node: NodeId, now: Timestamp) -> Option<Next> {
        if self.has_all_runs() {
            let waiting = self.open_ranges().filter(|range| self.ranges[*range].is_for(node, now));
            let largest = waiting.max_by_key(|range| (self.range_bytes[*range], std::cmp::Reverse(*range)));
            let straggler = || straggler(&self.ranges, &self.took[1], node, now);
            return largest.or_else(straggler).map(Next::Range);
        }
        let waiting = (0..self.runs.len()).filter(|at| self.runs[*at].is_for(node, now));
        // Prefer a part that the node stores; otherwise take the last one, which its holders would reach last.
        let own = waiting.clone().find(|at| self.parts[*at].holders.contains(&node));
        let any = own.or_else(|| waiting.clone().next_back());
        any.or_else(|| straggler(&self.runs, &self.took[0], node, now)).map(Next::Run)
    }

    fn has_all_runs(&self) -> bool {
        self.runs.iter().all(|run| run.done.is_some())
    }

    /// Ranges that are still to be merged.
    fn open_ranges(&self) -> impl Iterator<Item = usize> {
        let of_nothing = self.reduces_nothing && self.range_bytes.iter().all(|bytes| *bytes == 0);
        (0..self.ranges.len()).filter(move |range| {
            let is_meant = self.range_bytes[*range] > 0 || (of_nothing && *range == 0);
            self.merges && is_meant && self.ranges[*range].done.is_none()
        })
    }

    /// Records that a node begins a task.
    pub(in crate::jobs) fn begin(&mut self, task: Next, node: NodeId, now: Timestamp) -> Attempt {
        let number = match task {
            Next::Run(at) => {
                self.second_attempts += u64::from(!self.runs[at].running.is_empty());
                self.runs[at].begin(node, Vec::new(), now)
            }
            Next::Range(at) => {
                self.second_attempts += u64::from(!self.ranges[at].running.is_empty());
                let runs = self.runs_of(at);
                self.ranges[at].begin(node, runs, now)
            }
        };
        Attempt { task, number, node }
    }

    /// The finished runs that have a part of this range.
    pub(in crate::jobs) fn runs_of(&self, range: usize) -> Vec<RunRef> {
        let runs = self.done_runs().filter_map(|(task, done)| {
            let bytes = done.made.parts().get(range)?.bytes;
            (bytes > 0).then(|| RunRef { node: done.node, task: run_name(task, done.number), bytes })
        });
        runs.collect()
    }

    fn done_runs(&self) -> impl Iterator<Item = (usize, &Done<F>)> {
        self.runs.iter().enumerate().filter_map(|(at, run)| Some((at, run.done.as_ref()?)))
    }

    /// A part of the input.
    pub(in crate::jobs) fn part(&self, at: usize) -> &Part<I> {
        &self.parts[at]
    }

    /// The runs that an attempt merges a range from.
    pub(in crate::jobs) fn sources(&self, attempt: Attempt) -> &[RunRef] {
        let Next::Range(at) = attempt.task else { return &[] };
        let running = self.ranges[at].running.iter().find(|running| running.number == attempt.number);
        running.map_or(&[], |running| &running.runs)
    }

    /// Records how an attempt ended.
    pub(in crate::jobs) fn ended(
        &mut self,
        attempt: Attempt,
        result: Result<Made<F, S>, WorkError>,
        now: Timestamp,
    ) -> Result<(), GivenUp> {
        let error = match (attempt.task, result) {
            (Next::Run(at), Ok(Made::Run(made))) if made.parts().len() == self.ranges.len() => {
                let parts: Vec<u64> = made.parts().iter().map(|part| part.bytes).collect();
                if let Some(took) = self.runs[at].succeed(attempt, made, now) {
                    self.took[0].push(took);
                    self.range_bytes.iter_mut().zip(parts).for_each(|(all, bytes)| *all += bytes);
                }
                return Ok(());
            }
            (Next::Range(at), Ok(Made::Range(made))) => {
                self.took[1].extend(self.ranges[at].succeed(attempt, made, now));
                return Ok(());
            }
            (_, Ok(_)) => WorkError::UnexpectedAnswer,
            (_, Err(error)) => error,
        };
        let matters = match attempt.task {
            Next::Run(at) => self.runs[at].fail(attempt, error, now)?,
            Next::Range(at) => {
                let lost = if let WorkError::RunLost { task } = error { Some(task) } else { None };
                let matters = self.ranges[at].fail(attempt, error, now)?;
                if let Some(lost) = lost.filter(|_| matters) {
                    self.lose(lost);
                }
                matters
            }
        };
        self.again += u64::from(matters);
        Ok(())
    }

    /// The node that stores the run of this name, if that run still counts.
    pub(in crate::jobs) fn keeper(&self, name: u32) -> Option<NodeId> {
        let done = self.runs.get((name / ATTEMPTS) as usize)?.done.as_ref()?;
        (done.number == name % ATTEMPTS).then_some(done.node)
    }

    /// Repeats a run that could not be fetched, unless that has already happened.
    fn lose(&mut self, name: u32) {
        if self.keeper(name).is_some() {
            self.forget((name / ATTEMPTS) as usize);
        }
    }

    fn forget(&mut self, at: usize) {
        let Some(done) = self.runs[at].done.take() else { return };
        for (all, part) in self.range_bytes.iter_mut().zip(done.made.parts()) {
            *all -= part.bytes;
        }
        self.again += 1;
    }

    /// Repeats all runs that a lost node stored, not only those already requested.
    pub(in crate::jobs) fn lose_node(&mut self, gone: NodeId) {
        for at in 0..self.runs.len() {
            if self.runs[at].done.as_ref().is_some_and(|done| done.node == gone) {
                self.forget(at);
            }
        }
    }

    /// Whether all tasks are done. Empty ranges need no task.
    pub(in crate::jobs) fn is_done(&self) -> bool {
        self.has_all_runs() && self.open_ranges().next().is_none()
    }

    /// The progress of the job.
    pub(in crate::jobs) fn progress(&self) -> Progress {
        let is_done = |at: &usize| self.runs[*at].done.is_some();
        let through: u64 = (0..self.runs.len()).filter(is_done).map(|at| self.parts[at].bytes).sum();
        let runs = self.done_runs().count();
        let local =
            self.done_runs().filter(|(at, done)| self.parts[*at].holders.contains(&done.node)).count();
        let merging = self.has_all_runs();
        let merged = |range: &usize| self.ranges[*range].done.is_some();
        let all: u64 = self.range_bytes.iter().sum();
        let done: u64 = (0..self.ranges.len()).filter(merged).map(|range| self.range_bytes[range]).sum();
        let scaled = u128::from(through) * u128::from(done) / u128::from(all.max(1));
        Progress {
            merging,
            bytes: if merging { u64::try_from(scaled).unwrap_or(through) } else { through },
            runs: (runs, self.runs.len()),
            local,
            ranges: ((0..self.ranges.len()).filter(merged).count(), self.ranges.len()),
            again: self.again,
            second_attempts: self.second_attempts,
        }
    }

    /// The reports of the runs, in the order of the input.
    pub(in crate::jobs) fn made_runs(&self) -> impl Iterator<Item = &F> {
        self.done_runs().map(|(_, done)| &done.made)
    }

    /// The nodes that made the runs.
    pub(in crate::jobs) fn makers(&self) -> BTreeSet<NodeId> {
        self.done_runs().map(|(_, done)| done.node).collect()
    }

    /// The results of the non-empty ranges, in order.
    pub(in crate::jobs) fn into_ranges(self) -> Vec<S> {
        self.ranges.into_iter().filter_map(|range| Some(range.done?.made)).collect()
    }

    /// The results of the non-empty ranges, in order.
    pub(in crate::jobs) fn made_ranges(&self) -> impl Iterator<Item = &S> {
        self.ranges.iter().filter_map(|range| range.done.as_ref().map(|done| &done.made))
    }
}

/// The progress of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::jobs) struct Progress {
    /// All runs are made.
    pub(in crate::jobs) merging: bool,
    /// Bytes of the input that have passed this stage.
    pub(in crate::jobs) bytes: u64,
    /// Finished runs, and their total.
    pub(in crate::jobs) runs: (usize, usize),
    /// Runs made on a node that stores their input.
    pub(in crate::jobs) local: usize,
    /// Finished ranges, and their total.
    pub(in crate::jobs) ranges: (usize, usize),
    /// Failed attempts and lost runs.
    pub(in crate::jobs) again: u64,
    /// Second attempts, begun because the first took too long.
    pub(in crate::jobs) second_attempts: u64,
}

impl<T> TaskState<T> {
    /// Records a success. Returns its duration if it is the first.
    fn succeed(&mut self, attempt: Attempt, made: T, now: Timestamp) -> Option<Duration> {
        let at = self.running.iter().position(|running| running.number == attempt.number)?;
        let running = self.running.swap_remove(at);
        if self.done.is_some() {
            return None;
        }
        self.done = Some(Done { number: attempt.number, node: attempt.node, made });
        Some(now.since(running.since))
    }

    /// Records a failure. Returns whether it matters: no attempt has succeeded yet.
    fn fail(&mut self, attempt: Attempt, error: WorkError, now: Timestamp) -> Result<bool, GivenUp> {
        self.running.retain(|running| running.number != attempt.number);
        if self.done.is_some() {
            return Ok(false);
        }
        let most = match error {
            // The attempt did not even begin.
            WorkError::NoProgram => return Ok(false),
            WorkError::Program { .. } | WorkError::TooLong => {
                self.failed_on.insert(attempt.node);
                self.failed_at = now;
                MAX_PROGRAM_FAILURES
            }
            WorkError::NoKeys => 1,
            _ if error.has_found_no_room() => {
                self.unwritten += 1;
                if self.unwritten < MAX_UNWRITTEN { MAX_ATTEMPTS } else { MAX_UNWRITTEN }
            }
            _ => MAX_ATTEMPTS,
        };
        self.failures += 1;
        if self.failures >= most { Err(GivenUp { attempts: self.failures, error }) } else { Ok(true) }
    }
}

/// The task whose only attempt has run much longer than usual, once half of the tasks are done.
fn straggler<T>(tasks: &[TaskState<T>], took: &[Duration], node: NodeId, now: Timestamp) -> Option<usize> {
    if took.len() * 2 < tasks.len() {
        return None;
    }
    let mut took = took.to_vec();
    let middle = took.len() / 2;
    let usual = if took.is_empty() { Duration::ZERO } else { *took.select_nth_unstable(middle).1 };
    let since = |at: usize| Some((tasks[at].straggles(node, now, usual)?, at));
    (0..tasks.len()).filter_map(since).max().map(|(_, at)| at)
}

/// The name of the run that an attempt makes.
fn run_name(task: usize, number: u32) -> u32 {
    u32::try_from(task).unwrap_or(u32::MAX / ATTEMPTS) * ATTEMPTS + number
}

impl Attempt {
    /// The name of the run that this attempt makes.
    pub(in crate::jobs) fn run_name(self) -> u32 {
        let (Next::Run(task) | Next::Range(task)) = self.task;
        run_name(task, self.number)
    }

    /// The number of the task.
    pub(in crate::jobs) fn task_number(self) -> u32 {
        let (Next::Run(task) | Next::Range(task)) = self.task;
        u32::try_from(task).unwrap_or(u32::MAX)
    }
}

/// Cuts the input into parts whose blocks are all on one node, with about equal bytes per node.
pub(in crate::jobs) fn cut_blocks(
    input: &[InputRef],
    placement: &Placement,
    sizes: Sizes,
) -> Vec<Part<Vec<InputRef>>> {
    // Keep the number of tasks low enough to merge all runs at once.
    let total: u64 = input.iter().map(|block| u64::from(block.info.length)).sum();
    let least = total / (MAX_RUNS as u64 / 2);
    let sizes = Sizes { task_bytes: sizes.task_bytes.max(least), ..sizes };
    let mut shares: VecMap<NodeId, (u64, Vec<InputRef>)> =
        placement.members().iter().map(|node| (*node, (0, Vec::new()))).collect();
    for block in input {
        let replicas = placement.replicas(block.block);
        let least = replicas.iter().min_by_key(|node| shares.get(node).map_or(0, |(bytes, _)| *bytes));
        let Some((bytes, blocks)) = least.and_then(|node| shares.get_mut(node)) else { continue };
        *bytes += u64::from(block.info.length);
        blocks.push(*block);
    }
    let shares = shares.into_values().flat_map(|(_, blocks)| cut(blocks, sizes));
    shares.map(|blocks| part(blocks, placement)).collect()
}

fn part(blocks: Vec<InputRef>, placement: &Placement) -> Part<Vec<InputRef>> {
    let mut holders: BTreeSet<NodeId> = placement.members().iter().copied().collect();
    for block in &blocks {
        holders.retain(|node| placement.replicas(block.block).contains(node));
    }
    let bytes = blocks.iter().map(|block| u64::from(block.info.length)).sum();
    Part { input: blocks, bytes, holders }
}

/// Cuts the blocks of one node into tasks.
fn cut(blocks: Vec<InputRef>, sizes: Sizes) -> Vec<Vec<InputRef>> {
    let mut tasks: Vec<Vec<InputRef>> = Vec::new();
    let mut bytes = 0;
    let mut table = 0;
    for block in blocks {
        let length = u64::from(block.info.length).min(MAX_BLOCK_BYTES as u64);
        let memory = u64::from(block.info.records) * RECORD_BYTES;
        match tasks.last_mut() {
            Some(task)
                if task.len() < MAX_TASK_BLOCKS
                    && bytes + length <= sizes.task_bytes
                    && table + memory <= sizes.table_bytes =>
            {
                task.push(block);
            }
            _ => {
                tasks.push(vec![block]);
                bytes = 0;
                table = 0;
            }
        }
        bytes += length;
        table += memory;
    }
    tasks
}

#[cfg(test)]
mod tests;
