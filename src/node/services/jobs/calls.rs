//! Calls a program with few records at a time, so that its limits don't add up over the records of a task, and a
//! record that fails costs no other.

use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::programs::Execution;
use roundtable_client::jobs::CALLS_PER_TASK;
use roundtable_compute::programs::{
    Groups, Instance, MAX_ERROR_BYTES, Pairs, ProgramError, Records, TaskError,
};
use roundtable_core::sync::lock;
use roundtable_wire::{MAX_TASK_FAILURES, WorkError};

/// Most bytes of the failed records of one task, with their errors. They are a part of its response.
const MAX_TASK_FAILED_BYTES: usize = 3 * 1024 * 1024;

const _: () =
    assert!(MAX_TASK_FAILED_BYTES > roundtable_core::dataset::MAX_RECORD_BYTES + 2 * MAX_ERROR_BYTES);

/// The records that have failed in a task.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// The position of the slice that is being mapped.
    pub(super) position: u32,
    pub(super) records: Vec<(u32, Bytes, ProgramError)>,
    bytes: usize,
    /// The program has less memory than it may use, so a lack of it is not the fault of a record.
    is_trial: bool,
}

impl Failures {
    pub(super) fn new(is_trial: bool) -> Self {
        Self { is_trial, ..Self::default() }
    }
}

/// An instance that passes its batches on in small calls.
pub(super) struct SmallCalls {
    program: Arc<Execution>,
    instance: Box<dyn Instance>,
    records_per_call: usize,
    /// `None`: a failure ends the task.
    failures: Option<Arc<Mutex<Failures>>>,
    /// Reused from call to call.
    records: Records,
    pairs: Pairs,
}

impl SmallCalls {
    /// Starts the program for a task of so many records.
    pub(super) fn start(
        program: Arc<Execution>,
        records: u64,
        failures: Option<Arc<Mutex<Failures>>>,
    ) -> Result<Self, WorkError> {
        let per_call = if failures.is_some() { 1 } else { records.div_ceil(CALLS_PER_TASK) };
        Ok(Self {
            instance: program.start()?,
            program,
            records_per_call: usize::try_from(per_call).unwrap_or(usize::MAX),
            failures,
            records: Records::default(),
            pairs: Pairs::default(),
        })
    }

    /// Maps the collected records into `pairs`.
    fn call(&mut self) -> Result<(), TaskError> {
        let go_on = self.program.go_on();
        self.pairs.clear();
        self.instance.renew_limits();
        self.instance.map(&self.records, &mut self.pairs)?;
        go_on()
    }

    /// Notes that the only collected record has failed, and starts the program anew.
    fn skip(&mut self, error: ProgramError) -> Result<(), ProgramError> {
        let Some(failures) = &self.failures else { return Err(error) };
        let mut failures = lock(failures);
        if failures.is_trial && matches!(error, ProgramError::OutOfMemory { .. }) {
            return Err(error);
        }
        failures.bytes += self.records.bytes().len() + error.to_string().len();
        if failures.records.len() >= MAX_TASK_FAILURES || failures.bytes > MAX_TASK_FAILED_BYTES {
            return Err(ProgramError::failed(format!(
                "too many records have failed: a task keeps at most {MAX_TASK_FAILURES}, or {} MiB; the last: {error}",
                MAX_TASK_FAILED_BYTES >> 20
            )));
        }
        let position = failures.position;
        failures.records.push((position, Bytes::copy_from_slice(self.records.bytes()), error));
        self.instance = self.program.start().map_err(ProgramError::failed)?;
        Ok(())
    }
}

impl Instance for SmallCalls {
    fn map(&mut self, records: &Records, out: &mut Pairs) -> Result<(), ProgramError> {
        let mut rest = records.iter();
        while rest.len() > 0 {
            self.records.clear();
            for record in rest.by_ref().take(self.records_per_call) {
                self.records.push(record).map_err(ProgramError::bad_output)?;
            }
            match self.call() {
                Ok(()) => out
                    .append(self.pairs.bytes(), self.pairs.ends().iter().copied())
                    .map_err(ProgramError::bad_output)?,
                Err(TaskError::Program(error)) => self.skip(error)?,
                Err(ended) => return Err(ProgramError::failed(ended)),
            }
        }
        Ok(())
    }

    fn combine(&mut self, groups: &Groups, out: &mut Pairs) -> Result<(), ProgramError> {
        self.instance.renew_limits();
        self.instance.combine(groups, out)
    }

    fn reduce(&mut self, groups: &Groups, out: &mut Records) -> Result<(), ProgramError> {
        self.instance.reduce(groups, out)
    }
}
