//! Counts a member's tasks by job, for those who watch the swarm.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use roundtable_core::id::JobId;
use roundtable_core::sync::lock;
use roundtable_wire::{JobMetrics, WorkRequest};

/// Jobs that are counted at once. Further ones run uncounted.
const MAX_COUNTED: usize = 64;

#[derive(Debug, Default)]
struct Tasks {
    running: u32,
    done: u32,
}

/// The tasks of each job.
#[derive(Debug, Clone, Default)]
pub(super) struct TaskCounts(Arc<Mutex<BTreeMap<JobId, Tasks>>>);

impl TaskCounts {
    /// Counts a request, if it is a task. Call the returned function when it has ended.
    pub(super) fn begin(&self, request: &WorkRequest) -> impl FnOnce() + Send + 'static + use<> {
        let mut jobs = lock(&self.0);
        let job = match request {
            WorkRequest::Sort { job, .. }
            | WorkRequest::Merge { job, .. }
            | WorkRequest::Map { job, .. }
            | WorkRequest::Reduce { job, .. } => Some(*job),
            WorkRequest::Execute(call) => Some(call.job),
            WorkRequest::End { job } => {
                jobs.remove(job);
                None
            }
            _ => None,
        };
        if jobs.len() >= MAX_COUNTED {
            // The clients of these may have vanished.
            jobs.retain(|_, tasks| tasks.running > 0);
        }
        let job = job.filter(|job| jobs.len() < MAX_COUNTED || jobs.contains_key(job));
        if let Some(job) = job {
            jobs.entry(job).or_default().running += 1;
        }
        let counts = Arc::clone(&self.0);
        move || {
            let mut jobs = lock(&counts);
            if let Some(tasks) = job.and_then(|job| jobs.get_mut(&job)) {
                tasks.running = tasks.running.saturating_sub(1);
                tasks.done += 1;
            }
        }
    }

    /// The jobs that have not ended.
    pub(super) fn report(&self) -> Vec<JobMetrics> {
        let jobs = lock(&self.0);
        let metrics = |(job, tasks): (&JobId, &Tasks)| JobMetrics {
            job: *job,
            running: tasks.running,
            done: tasks.done,
        };
        jobs.iter().map(metrics).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_compute::programs::Limits;
    use roundtable_wire::{Destination, ProgramCall, ProgramRef};

    fn task(job: u128) -> WorkRequest {
        let program = ProgramRef::Named { name: "word-count".to_owned(), version: None };
        let limits = Limits { fuel: 1, memory_bytes: 1, time_ms: 1, output_bytes: 1 };
        WorkRequest::Reduce {
            job: JobId(job),
            range: 0,
            call: ProgramCall { program, arguments: Vec::new(), limits },
            runs: Vec::new(),
            format: roundtable_core::dataset::Format::Lines,
            destination: Destination::Answer,
        }
    }

    #[test]
    fn tasks_are_counted_until_their_job_ends() {
        let counts = TaskCounts::default();
        let (first, second) = (counts.begin(&task(1)), counts.begin(&task(1)));
        first();
        assert_eq!(counts.report(), [JobMetrics { job: JobId(1), running: 1, done: 1 }]);
        counts.begin(&WorkRequest::End { job: JobId(1) })();
        second();
        assert_eq!(counts.report(), []);
    }

    #[test]
    fn abandoned_jobs_make_space_for_new_ones() {
        let counts = TaskCounts::default();
        for job in 0..2 * MAX_COUNTED as u128 {
            counts.begin(&task(job))();
        }
        assert!(counts.report().len() <= MAX_COUNTED);
        assert!(counts.report().iter().any(|job| job.job.0 == 2 * MAX_COUNTED as u128 - 1));
    }
}
