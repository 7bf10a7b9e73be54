//! Input and output of a range, the same for all jobs: fetches its part of each run from the node that stores it, and
//! cuts the result into blocks.
//!
//! One task per run reads ahead. A thread takes what they fetch ([`RunParts`]) and fills blocks ([`Filler`]). Each
//! stage waits for the next, so memory is bounded by a few parts per run and a few blocks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use crate::datasets::BLOCK_LIMIT;
use crate::handle::Client;
use crate::routing::any_rpc::AnyRpc;
use roundtable_core::dataset::{Block, Format, MAX_BLOCK_BYTES};
use roundtable_core::id::{JobId, NodeId, SwarmId};
use roundtable_net::Rpc;
use roundtable_net::future::boxed;
use roundtable_wire::{
    MAX_PART_BYTES, Refusal, Request, Response, RpcError, RunRef, WorkRequest, WorkResponse,
};

/// Parts of a run that wait to be merged, beside the one being merged and the one being fetched.
const READ_AHEAD: usize = 1;
/// Blocks that wait to be written.
const WAITING_BLOCKS: usize = 1;
/// Timeout of a request for a part of a run, unless the part is on its way through a slow link.
const PART_LIMIT: Duration = Duration::from_secs(10);
/// Bytes of runs that one range has in memory: with many runs the parts are shorter, down to [`MIN_PART_BYTES`].
const RANGE_BYTES: usize = 64 * 1024 * 1024;
/// Parts of one run in memory: one is being merged, some wait, and one has arrived but cannot be queued yet.
const PARTS_PER_RUN: usize = READ_AHEAD + 2;
/// Shortest part to request.
const MIN_PART_BYTES: usize = 16 * 1024;
/// Parts requested in parallel, for one range.
const MAX_ASKED_PARTS: usize = 32;
/// Bytes of these parts. A link whose queue is full refuses a response, and the node must read the part again.
const MAX_ASKED_BYTES: usize = 4 * 1024 * 1024;
/// How long a node may be overloaded before its run counts as lost.
const BUSY_LIMIT: Duration = Duration::from_secs(30);
/// Failed requests for a part before its run counts as lost.
const MAX_TRIES: u32 = 4;
/// Pause before a request is repeated.
const PAUSE: Duration = Duration::from_millis(100);

/// A range of all runs being fetched. Dropping it stops the fetch.
#[derive(Debug)]
pub struct Fetching {
    /// The parts of each run.
    pub sources: Vec<RunParts>,
    moved: Arc<AtomicU64>,
    _tasks: JoinSet<()>,
}

impl Fetching {
    /// Starts to fetch a range. `me`: the member that this process is, if any.
    pub fn begin(
        (client, me): (&Client, Option<NodeId>),
        swarm: SwarmId,
        job: JobId,
        range: u32,
        runs: &[RunRef],
    ) -> Self {
        let moved = Arc::new(AtomicU64::new(0));
        let mut tasks = JoinSet::new();
        let mut sources = Vec::with_capacity(runs.len());
        let limit = part_bytes(runs.len());
        let permits = Arc::new(Semaphore::new(MAX_ASKED_PARTS.min(MAX_ASKED_BYTES / limit as usize)));
        for run in runs {
            let (sender, receiver) = mpsc::channel(READ_AHEAD);
            let is_remote = Some(run.node) != me;
            let rpc = client.internal().rpc().clone();
            let permits = Arc::clone(&permits);
            let moved = is_remote.then(|| Arc::clone(&moved));
            tasks.spawn(boxed(
                RangeFetch { rpc, swarm, job, range, run: *run, limit, permits, moved }.run(sender),
            ));
            sources.push(RunParts { parts: receiver, left: run.bytes });
        }
        Self { sources, moved, _tasks: tasks }
    }

    /// Most bytes of these runs that are in memory at once.
    pub fn memory(runs: &[RunRef]) -> u64 {
        let at_once = u64::from(part_bytes(runs.len())) * PARTS_PER_RUN as u64;
        runs.iter().map(|run| run.bytes.min(at_once)).sum()
    }

    /// Bytes fetched from other nodes so far.
    pub fn moved(&self) -> u64 {
        self.moved.load(Ordering::Relaxed)
    }
}

/// The length of a part, for this number of runs.
fn part_bytes(runs: usize) -> u32 {
    let part = RANGE_BYTES / PARTS_PER_RUN / runs.max(1);
    u32::try_from(part.max(MIN_PART_BYTES)).unwrap_or(MAX_PART_BYTES).min(MAX_PART_BYTES)
}

/// Fetches one range of one run, part by part.
struct RangeFetch {
    rpc: AnyRpc,
    swarm: SwarmId,
    job: JobId,
    range: u32,
    run: RunRef,
    /// Bytes of a part.
    limit: u32,
    permits: Arc<Semaphore>,
    /// Counts bytes from another node; `None`: the run is on this node.
    moved: Option<Arc<AtomicU64>>,
}

impl RangeFetch {
    async fn run(self, parts: mpsc::Sender<Bytes>) {
        let mut offset = 0;
        while offset < self.run.bytes {
            // The source notices that it ends early.
            let Some(part) = self.part(offset).await else { return };
            offset += part.len() as u64;
            if let Some(moved) = &self.moved {
                moved.fetch_add(part.len() as u64, Ordering::Relaxed);
            }
            if part.is_empty() || parts.send(part).await.is_err() {
                return;
            }
        }
    }

    async fn part(&self, offset: u64) -> Option<Bytes> {
        let Self { job, range, run: RunRef { node, task, .. }, limit, .. } = *self;
        let mut tries = 0;
        let mut busy = Duration::ZERO;
        while tries < MAX_TRIES && busy < BUSY_LIMIT {
            let permit = self.permits.acquire().await.ok()?;
            let request = WorkRequest::Part { job, task, range, offset, limit };
            let request = Request::Work { swarm: self.swarm, request };
            match self.rpc.call_with_soft_timeout(node, request, PART_LIMIT, BLOCK_LIMIT).await {
                Ok(Response::Work(WorkResponse::Part(bytes))) => return Some(bytes),
                Ok(Response::Work(_)) => return None,
                Ok(Response::Refused(Refusal::Overloaded)) => busy += PAUSE,
                Err(RpcError::NotSent(_) | RpcError::Lost(_)) | Ok(_) => tries += 1,
            }
            drop(permit);
            tokio::time::sleep(PAUSE).await;
        }
        None
    }
}

/// The parts of a run, for the thread that merges them.
#[derive(Debug)]
pub struct RunParts {
    parts: mpsc::Receiver<Bytes>,
    /// Bytes still to come.
    left: u64,
}

/// A run ended early.
#[derive(Debug)]
pub struct CutShort;

impl Iterator for RunParts {
    type Item = Result<Bytes, CutShort>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            return None;
        }
        let part = self.parts.blocking_recv().filter(|part| part.len() as u64 <= self.left);
        let Some(part) = part else {
            self.left = 0;
            return Some(Err(CutShort));
        };
        self.left -= part.len() as u64;
        Some(Ok(part))
    }
}

/// Fills blocks with records. Blocks the thread while two of them wait to be written.
#[derive(Debug)]
pub struct Filler {
    format: Format,
    block: Vec<u8>,
    /// `None`: they are still to be counted.
    records: Option<u32>,
    full: mpsc::Sender<Block>,
}

/// The receiver of the blocks is gone.
#[derive(Debug)]
pub struct NotTaken;

impl Filler {
    /// A filler, and the receiver of its blocks.
    pub fn new(format: Format) -> (Self, mpsc::Receiver<Block>) {
        let (full, blocks) = mpsc::channel(WAITING_BLOCKS);
        (Self { format, block: Vec::with_capacity(MAX_BLOCK_BYTES), records: Some(0), full }, blocks)
    }

    /// Adds a record, which must be valid in the format and not longer than a block.
    ///
    /// # Errors
    /// If a full block is not taken.
    pub fn push(&mut self, record: &[u8]) -> Result<(), NotTaken> {
        self.make_room(self.format.encoded_len(record))?;
        self.format.append(&mut self.block, record);
        self.records = self.records.map(|records| records + 1);
        Ok(())
    }

    /// Adds a row with its line end. In this format it may be several records.
    pub(super) fn push_row(&mut self, row: &[u8]) -> Result<(), NotTaken> {
        self.make_room(row.len())?;
        self.block.extend_from_slice(row);
        self.records = None;
        Ok(())
    }

    fn make_room(&mut self, bytes: usize) -> Result<(), NotTaken> {
        if self.block.len() + bytes <= MAX_BLOCK_BYTES {
            return Ok(());
        }
        let bytes = std::mem::replace(&mut self.block, Vec::with_capacity(MAX_BLOCK_BYTES));
        self.send(bytes)
    }

    /// Sends the last block.
    ///
    /// # Errors
    /// If the block is not taken.
    pub fn finish(mut self) -> Result<(), NotTaken> {
        let bytes = std::mem::take(&mut self.block);
        if bytes.is_empty() { Ok(()) } else { self.send(bytes) }
    }

    fn send(&mut self, bytes: Vec<u8>) -> Result<(), NotTaken> {
        let count = || u32::try_from(self.format.records(&bytes).count()).unwrap_or(u32::MAX);
        let records = self.records.replace(0).unwrap_or_else(count);
        self.full.blocking_send(Block { bytes, records }).map_err(|_| NotTaken)
    }
}
