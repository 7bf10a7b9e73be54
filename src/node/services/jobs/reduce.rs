//! Reduces one range of all runs: fetches and merges them, and passes the groups to the program.

use bytes::Bytes;

use super::programs::{Execution, failed};
use super::{Service, memory, output};
use roundtable_client::jobs::shuffle::{Fetching, Filler};
use roundtable_compute::programs::{ProgramError, TaskError, reduce};
use roundtable_compute::sort::Fingerprint;
use roundtable_core::dataset::{Format, MAX_BLOCK_BYTES};
use roundtable_core::id::{JobId, SwarmId};
use roundtable_wire::{
    Destination, MAX_RANGES, MAX_RUNS, MAX_TOLD_RANGE_BYTES, ProgramCall, RunRef, Site, WorkError,
    WorkResponse,
};

/// A range to reduce.
pub(super) struct ReduceRange {
    pub(super) swarm: SwarmId,
    pub(super) job: JobId,
    pub(super) range: u32,
    pub(super) call: ProgramCall,
    pub(super) runs: Vec<RunRef>,
    pub(super) format: Format,
    pub(super) destination: Destination,
}

impl ReduceRange {
    pub(super) async fn run(self, service: &Service) -> Result<WorkResponse, WorkError> {
        if self.runs.len() > MAX_RUNS || self.range as usize >= MAX_RANGES {
            return Err(WorkError::Limit);
        }
        let opened = service.open(self.job)?;
        // Cancelled when this future is dropped.
        let stop = opened.ended.child_token();
        let _guard = stop.clone().drop_guard();
        let program = Execution::prepare(service, self.call.clone(), stop).await?;
        let reducing = async {
            let _permit = service.merges.acquire().await.map_err(|_| WorkError::Ended)?;
            let needed = memory::of_reducing(&self.runs, program.own_memory());
            let _memory = service.memory(needed).await?;
            self.reduce(service, program).await
        };
        opened.ended.run_until_cancelled(reducing).await.unwrap_or(Err(WorkError::Ended))
    }

    async fn reduce(self, service: &Service, program: Execution) -> Result<WorkResponse, WorkError> {
        let Self { swarm, job, range, runs, format, destination, .. } = self;
        let mut fetching = Fetching::begin((&service.client, Some(service.me)), swarm, job, range, &runs);
        let sources = std::mem::take(&mut fetching.sources);
        let tasks: Vec<u32> = runs.iter().map(|run| run.task).collect();
        // Shared by both destinations, which differ in where records go.
        let reducing = move |take: &mut dyn FnMut(&[u8]) -> Result<(), TaskError>| {
            let go_on = program.go_on();
            let about = program.about();
            let instance = program.start()?;
            let mut records = 0u64;
            let mut encoded = Vec::new();
            let pairs = reduce(instance, about, sources, &go_on, &mut |record| {
                check_record(format, record, &mut encoded)?;
                records += 1;
                take(record)
            });
            let pairs = pairs.map_err(|error| match error {
                TaskError::Source { at } => WorkError::RunLost { task: tasks[at] },
                error => failed(error, Site::Range(range)),
            })?;
            Ok::<(Fingerprint, u64), WorkError>((pairs, records))
        };
        let (blocks, told, (pairs, records)) = match destination {
            Destination::Dataset { id, name, first } => {
                let (mut filler, blocks) = Filler::new(format);
                let reducing = service.compute(move || {
                    let reduced = reducing(&mut |record| filler.push(record).map_err(|_| TaskError::Ended))?;
                    filler.finish().map_err(|_| WorkError::Ended)?;
                    Ok::<_, WorkError>(reduced)
                });
                let writing = output::write(service, (id, &name), first, blocks);
                let (reduced, written) = tokio::join!(reducing, writing);
                // A write error is the cause of the reduce error, so report it first.
                (written?, Bytes::new(), reduced??)
            }
            Destination::Answer => {
                let reducing = service.compute(move || {
                    let mut told = Vec::new();
                    let mut too_long = false;
                    let reduced = reducing(&mut |record| {
                        too_long = told.len() + format.encoded_len(record) > MAX_TOLD_RANGE_BYTES;
                        format.append(&mut told, record);
                        if too_long { Err(TaskError::Ended) } else { Ok(()) }
                    });
                    if too_long { Err(WorkError::TooLong) } else { Ok((told, reduced?)) }
                });
                let (told, reduced) = reducing.await??;
                (Vec::new(), told.into(), reduced)
            }
        };
        Ok(WorkResponse::Reduced { blocks, told, pairs, records, moved: fetching.moved() })
    }
}

/// Checks that a record is valid in the output's format.
fn check_record(format: Format, record: &[u8], encoded: &mut Vec<u8>) -> Result<(), ProgramError> {
    encoded.clear();
    format.append(encoded, record);
    if encoded.len() > MAX_BLOCK_BYTES {
        return Err(ProgramError::bad_output(format!("a record is longer than {MAX_BLOCK_BYTES} bytes")));
    }
    if !format.counted(encoded, 1_u32).eq([record]) {
        return Err(ProgramError::bad_output(format!(
            "a record that cannot be written in the format {format}"
        )));
    }
    Ok(())
}
