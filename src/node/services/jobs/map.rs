//! Maps a part of the input with a program, into a run.
//!
//! [`programs`](roundtable_compute::programs) contains the pure part. The program runs in a thread for computing, once
//! a processor is free. Between batches that thread checks whether the caller still waits for the result.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use tokio::sync::mpsc::{self, error::SendError};

use super::calls::{Failures, SmallCalls};
use super::programs::{Execution, failed};
use super::runs::{Reserved, RunFile, Runs, WRITE_BYTES};
use super::{Service, memory};
use roundtable_client::Error;
use roundtable_client::report::json::{MAX_READABLE_TIMES, readable};
use roundtable_compute::programs::{
    Instance, MapTask, Mapped, Partitioning, ProgramError, Ranges, Spills, TABLE_BYTES, TaskError,
};
use roundtable_core::dataset::{Format, MAX_BLOCK_BYTES};
use roundtable_core::id::{JobId, PartitionId, SwarmId};
use roundtable_core::sync::lock;
use roundtable_state_machine::collection::AnyEntry;
use roundtable_state_machine::{MAX_SCAN_BYTES, MAX_SCAN_ENTRIES, MAX_VALUE_BYTES};
use roundtable_wire::{
    Cut, InputRef, MAX_RANGES, MAX_TASK_BLOCKS, MapInput, ProgramCall, ProgramRef, Site, Slice, WorkError,
    WorkResponse,
};

/// Pages of keys that wait to be mapped.
const WAITING_PAGES: usize = 1;
/// Bytes of a page of keys: as entries and as records. Each time, the last one may be as long as it can be.
const PAGE_BYTES: usize =
    MAX_SCAN_BYTES + MAX_VALUE_BYTES + MAX_SCAN_BYTES + MAX_READABLE_TIMES * MAX_VALUE_BYTES;
/// Bytes of the pages of keys in memory: one is being mapped, some wait, one has arrived.
const PAGES_BYTES: u64 = (WAITING_PAGES as u64 + 2) * PAGE_BYTES as u64;

/// A part of the input to map.
#[derive(Clone)]
pub(super) struct MapPart {
    pub(super) swarm: SwarmId,
    pub(super) job: JobId,
    pub(super) task: u32,
    pub(super) call: ProgramCall,
    pub(super) input: MapInput,
    pub(super) ranges: u32,
    pub(super) cut: Cut,
}

impl MapPart {
    /// Few programs need all the memory that they may use, and to reserve it would leave most processors idle. So a
    /// WebAssembly program first gets one processor's share, and begins anew only if that is too little.
    pub(super) async fn run(self, service: &Service) -> Result<WorkResponse, WorkError> {
        if let (ProgramRef::Uploaded { .. }, MapInput::Slices { slices, .. }) =
            (&self.call.program, &self.input)
        {
            let share = service.memory.for_each_of(service.slots, memory::of_blocks(&blocks_of(slices)));
            if share < self.call.limits.memory_bytes && self.call.limits.are_possible() {
                let mut trial = self.clone();
                trial.call.limits.memory_bytes = share;
                match trial.attempt(service, true).await {
                    Err(WorkError::Program { error: ProgramError::OutOfMemory { .. }, .. }) => {}
                    ended => return ended,
                }
            }
        }
        self.attempt(service, false).await
    }

    async fn attempt(self, service: &Service, is_trial: bool) -> Result<WorkResponse, WorkError> {
        let opened = service.open(self.job)?;
        // Cancelled when this future is dropped.
        let stop = opened.ended.child_token();
        let _guard = stop.clone().drop_guard();
        let program = Execution::prepare(service, self.call, stop).await?;
        if self.ranges == 0 || self.ranges as usize > MAX_RANGES {
            return Err(WorkError::Limit);
        }
        let by = match self.cut {
            Cut::Keys => Partitioning::Key,
            Cut::Blocks(blocks) => Partitioning::Position { blocks },
        };
        let ranges = Ranges { count: self.ranges, by };
        let failures = matches!(self.input, MapInput::Slices { .. })
            .then(|| Arc::new(Mutex::new(Failures::new(is_trial))));
        let mapping = async {
            let input_bytes = match &self.input {
                MapInput::Slices { slices, .. } => memory::of_blocks(&blocks_of(slices)),
                MapInput::Blocks { blocks, .. } => memory::of_blocks(blocks),
                MapInput::Keys { .. } | MapInput::KeysAt { .. } => PAGES_BYTES,
            };
            let needed = memory::of_mapping(input_bytes, program.own_memory());
            let _memory = service.memory(needed).await?;
            match self.input {
                MapInput::Blocks { blocks, format } => {
                    map_blocks(service, program, ranges, blocks, format).await
                }
                MapInput::Slices { slices, format, keeps_going } => {
                    let failures = failures.clone().filter(|_| keeps_going);
                    map_slices(service, program, ranges, (slices, format), failures).await
                }
                MapInput::Keys { partition, prefix } => {
                    // A released client names the depth with the swarm.
                    let depth = service.blocks.store().swarm().and_then(|ours| ours.depth_in(self.swarm));
                    map_keys(service, program, ranges, (depth.unwrap_or(0), partition), prefix).await
                }
                MapInput::KeysAt { depth, partition, prefix } => {
                    map_keys(service, program, ranges, (depth, partition), prefix).await
                }
            }
        };
        let mapped = opened.ended.run_until_cancelled(mapping).await.unwrap_or(Err(WorkError::Ended));
        let (file, Mapped { run, records, pairs: made }, fetched) = mapped?;
        service.keep(self.job, self.task, file)?;
        let parts = run.parts;
        let pairs = run.pairs;
        Ok(match failures.map(|failures| std::mem::take(&mut lock(&failures).records)) {
            Some(failed) => WorkResponse::MappedSlices { parts, pairs, records, made, fetched, failed },
            None => WorkResponse::Mapped { parts, pairs, records, made, fetched },
        })
    }
}

/// Maps blocks, from this node or fetched from others.
async fn map_blocks(
    service: &Service,
    program: Execution,
    ranges: Ranges,
    blocks: Vec<InputRef>,
    format: Format,
) -> Result<(RunFile, Mapped, u32), WorkError> {
    check(&blocks)?;
    let (found, fetched) = service.fetch(&blocks).await?;
    let runs = Arc::clone(&service.runs);
    let map = move || {
        let go_on = program.go_on();
        let mut task = begin(&runs, &program, program.start()?, ranges, &go_on)?;
        let mut site = Site::Start;
        for (block, (position, bytes)) in blocks.iter().zip(&found) {
            site = Site::Block(block.info.number);
            let records = format.counted(bytes, block.info.records);
            task.0.block(*position, records).map_err(|error| failed(error, site))?;
        }
        finish(task, site)
    };
    let (file, mapped) = service.compute(map).await??;
    Ok((file, mapped, fetched))
}

/// Maps parts of blocks. With `failures`, it notes the records that fail there, and goes on.
async fn map_slices(
    service: &Service,
    program: Execution,
    ranges: Ranges,
    (slices, format): (Vec<Slice>, Format),
    failures: Option<Arc<Mutex<Failures>>>,
) -> Result<(RunFile, Mapped, u32), WorkError> {
    let blocks = blocks_of(&slices);
    check(&blocks)?;
    let (found, fetched) = service.fetch(&blocks).await?;
    let runs = Arc::clone(&service.runs);
    let program = Arc::new(program);
    let map = move || {
        let records = slices.iter().map(|slice| u64::from(slice.records)).sum();
        let instance = Box::new(SmallCalls::start(Arc::clone(&program), records, failures.clone())?);
        let go_on = || program.is_wanted();
        let mut task = begin(&runs, &program, instance, ranges, &go_on)?;
        let mut site = Site::Start;
        for (Slice { block, skipped, records }, (position, bytes)) in slices.into_iter().zip(&found) {
            site = Site::Block(block.info.number);
            if let Some(failures) = &failures {
                lock(failures).position = *position;
            }
            let all = format.counted(bytes, block.info.records);
            let records = all.skip(skipped as usize).take(records as usize);
            task.0.block(*position, records).map_err(|error| failed(error, site))?;
        }
        finish(task, site)
    };
    let (file, mapped) = service.compute(map).await??;
    Ok((file, mapped, fetched))
}

fn blocks_of(slices: &[Slice]) -> Vec<InputRef> {
    slices.iter().map(|slice| slice.block).collect()
}

fn check(blocks: &[InputRef]) -> Result<(), WorkError> {
    let is_possible = blocks.len() <= MAX_TASK_BLOCKS
        && blocks.is_sorted_by_key(|block| block.position)
        && blocks.iter().all(|block| block.info.length as usize <= MAX_BLOCK_BYTES);
    if is_possible { Ok(()) } else { Err(WorkError::Limit) }
}

/// Sends entries as records. Those of collections can be much longer, so they may need several pages.
async fn send_records(
    entries: Vec<(Vec<u8>, AnyEntry)>,
    pages: &mpsc::Sender<Vec<Vec<u8>>>,
) -> Result<(), SendError<Vec<Vec<u8>>>> {
    let mut records = Vec::new();
    let mut bytes = 0;
    for (key, entry) in entries {
        let record = [&key, &b"\t"[..], &readable(&entry)].concat();
        bytes += record.len();
        records.push(record);
        if bytes > MAX_SCAN_BYTES {
            pages.send(std::mem::take(&mut records)).await?;
            bytes = 0;
        }
    }
    pages.send(records).await
}

/// Maps the keys of a partition, page by page.
async fn map_keys(
    service: &Service,
    program: Execution,
    ranges: Ranges,
    (depth, partition): (u8, PartitionId),
    prefix: Vec<u8>,
) -> Result<(RunFile, Mapped, u32), WorkError> {
    let not_read = |error: Error| WorkError::NotRead { partition, reason: error.to_string() };
    let source = service.client.internal().known_view().await.map_err(not_read)?.numbered(depth, partition);
    let source = source.ok_or(WorkError::Limit)?;
    let (sender, mut pages) = mpsc::channel(WAITING_PAGES);
    let runs = Arc::clone(&service.runs);
    let map = move || {
        let go_on = program.go_on();
        let mut task = begin(&runs, &program, program.start()?, ranges, &go_on)?;
        let site = Site::Partition(partition);
        while let Some(page) = pages.blocking_recv() {
            let page: Vec<Vec<u8>> = page;
            let records = page.iter().map(Vec::as_slice);
            task.0.block(partition.0, records).map_err(|error| failed(error, site))?;
        }
        finish(task, site)
    };
    let mapping = service.compute(map);
    let reading = async {
        let client = service.client.internal().of_all_kinds();
        let mut after = Vec::new();
        loop {
            let page = client.internal().page_of(source, &prefix, &after, MAX_SCAN_ENTRIES).await;
            let (entries, more) = page.map_err(not_read)?;
            let entries: Vec<(_, AnyEntry)> = entries.into_iter().map(|(key, it)| (key, it.into())).collect();
            if let Some((key, entry)) = entries.iter().find(|(_, entry)| entry.length.is_some()) {
                let reason = format!(
                    "the {} `{}` is too large for a record. Choose a prefix without it",
                    entry.kind.name(),
                    key.escape_ascii()
                );
                return Err(WorkError::NotRead { partition, reason });
            }
            after = entries.last().map_or_default(|(key, _)| key.clone());
            // The receiver is gone if the program has failed.
            if send_records(entries, &sender).await.is_err() || !more {
                drop(sender);
                return Ok(());
            }
        }
    };
    let (mapped, read) = tokio::join!(mapping, reading);
    read?;
    let (file, mapped) = mapped??;
    Ok((file, mapped, 0))
}

/// Creates a run file, and the task that maps into it. Blocks the thread.
fn begin<'a>(
    runs: &Runs,
    program: &Execution,
    instance: Box<dyn Instance>,
    ranges: Ranges,
    go_on: &'a dyn Fn() -> Result<(), TaskError>,
) -> Result<(FileTask<'a>, RunFile), WorkError> {
    let (file, out) = runs.create()?;
    let out = Metered { file: out, reserved: runs.reserve_nothing() };
    let spills = SpillFiles { directory: file.path().with_file_name(""), reserved: runs.reserve_nothing() };
    let about = program.about();
    let out = BufWriter::with_capacity(WRITE_BYTES, out);
    Ok((MapTask::new(instance, about, ranges, TABLE_BYTES, go_on, (out, spills)), file))
}

/// Ends a map task.
fn finish((task, mut file): (FileTask<'_>, RunFile), site: Site) -> Result<(RunFile, Mapped), WorkError> {
    let (mapped, out) = task.finish().map_err(|error| failed(error, site))?;
    let out = out.into_inner().map_err(|error| failed(error.into_error().into(), site))?;
    file.complete(mapped.run.parts.clone(), out.reserved);
    Ok((file, mapped))
}

/// A task that maps into a file.
type FileTask<'a> = MapTask<'a, BufWriter<Metered>, SpillFiles>;

/// A file whose bytes count towards the node's limit for blocks.
struct Metered {
    file: File,
    reserved: Reserved,
}

impl Write for Metered {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.reserved.take(bytes.len() as u64)?;
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Read for Metered {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.file.read(bytes)
    }
}

impl Seek for Metered {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

/// Unlinked files: the operating system deletes them when they are closed.
struct SpillFiles {
    directory: PathBuf,
    reserved: Reserved,
}

impl Spills for SpillFiles {
    type File = Metered;

    fn create(&mut self) -> io::Result<Metered> {
        let file = tempfile::tempfile_in(&self.directory)?;
        Ok(Metered { file, reserved: self.reserved.another() })
    }
}
