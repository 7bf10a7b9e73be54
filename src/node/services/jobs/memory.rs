//! Limits the memory that all tasks of a node use together.
//!
//! The most that a task can need is computed from its request. The task waits until that much is free, in order of
//! arrival; one that needs more than the limit begins when it is alone. This counts blocks of the input and output,
//! tables, parts of runs, and the memory that WebAssembly programs may grow to. It does not count what native functions
//! allocate themselves, nor data in the network's buffers.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use roundtable_client::jobs::shuffle::Fetching;
use roundtable_compute::programs::{MAX_GROUP_BYTES, TABLE_BYTES};
use roundtable_core::dataset::MAX_BLOCK_BYTES;
use roundtable_wire::{InputRef, RunRef};

/// The unit of the semaphore.
const UNIT_BYTES: u64 = 1024;
/// Bytes that sorting needs per record beside the record: its position and its key's prefix, in vectors that grow.
pub(super) const RECORD_BYTES: u64 = 64;
/// Bytes that sorting needs per record for the end of its key, if the key is not the whole record.
const KEY_END_BYTES: u64 = 8;
/// Bytes that a row grows by with a short key, and its position.
const ROW_BYTES: u64 = 32;
/// Output blocks that are being filled, wait, or are being sent; each of the latter counts once per replica.
const OUTPUT_BLOCKS: u64 = 12;
/// Factor for the memory of a table and its sort order over its counted bytes: vectors that grow.
const TABLE_TIMES: u64 = 2;
/// Least memory with which a program is tried.
const MIN_TRIAL_BYTES: u64 = 16 * 1024 * 1024;

/// The memory for jobs.
#[derive(Debug)]
pub(super) struct Memory {
    free: Arc<Semaphore>,
    units: u32,
}

/// A reserved amount, released on drop.
#[derive(Debug)]
pub(super) struct MemoryShare {
    _units: OwnedSemaphorePermit,
}

impl Memory {
    /// A limit of `bytes`.
    pub(super) fn new(bytes: u64) -> Self {
        let units = units(bytes);
        Self { free: Arc::new(Semaphore::new(units as usize)), units }
    }

    /// Waits until `bytes` are free; `None`: the node stops.
    pub(super) async fn take(&self, bytes: u64) -> Option<MemoryShare> {
        let requested = units(bytes).min(self.units);
        let units = Arc::clone(&self.free).acquire_many_owned(requested).await.ok()?;
        Some(MemoryShare { _units: units })
    }

    /// What a program may use itself, so that this many tasks map inputs of `input_bytes` at once.
    pub(super) fn for_each_of(&self, tasks: u32, input_bytes: u64) -> u64 {
        let share = u64::from(self.units / tasks.max(1)) * UNIT_BYTES;
        share.saturating_sub(of_mapping(input_bytes, 0)).max(MIN_TRIAL_BYTES)
    }
}

fn units(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX)
}

/// Memory for blocks of the input.
pub(super) fn of_blocks(blocks: &[InputRef]) -> u64 {
    blocks.iter().map(|block| u64::from(block.info.length)).sum()
}

/// Memory to sort blocks; `makes_keys`: keys are stored apart from the records.
pub(super) fn of_sorting(blocks: &[InputRef], makes_keys: bool) -> u64 {
    let records: u64 = blocks.iter().map(|block| u64::from(block.info.records)).sum();
    let bytes = of_blocks(blocks);
    // A key is at most about as long as its record, and the vector of keys grows.
    let keys = if makes_keys { 2 * bytes + records * KEY_END_BYTES } else { 0 };
    bytes + records * RECORD_BYTES + keys
}

/// Memory to sort rows with their keys, beside their blocks. A task whose keys need more gives up.
pub(super) fn of_keyed(blocks: &[InputRef]) -> u64 {
    let records: u64 = blocks.iter().map(|block| u64::from(block.info.records)).sum();
    3 * of_blocks(blocks) + records * (RECORD_BYTES + ROW_BYTES)
}

/// Memory to map input of `input_bytes` with a program that may use `own_bytes` itself.
pub(super) fn of_mapping(input_bytes: u64, own_bytes: u64) -> u64 {
    input_bytes + TABLE_TIMES * TABLE_BYTES as u64 + own_bytes
}

/// Memory to merge these runs and write the result.
pub(super) fn of_merging(runs: &[RunRef]) -> u64 {
    Fetching::memory(runs) + OUTPUT_BLOCKS * MAX_BLOCK_BYTES as u64
}

/// Memory to reduce these runs with a program that may use `own_bytes` itself: that of merging, one collected group,
/// and a copy of the group for the program.
pub(super) fn of_reducing(runs: &[RunRef], own_bytes: u64) -> u64 {
    let bytes: u64 = runs.iter().map(|run| run.bytes).sum();
    of_merging(runs) + 2 * bytes.min(MAX_GROUP_BYTES as u64) + own_bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use roundtable_client::{DEFAULT_JOB_MEMORY, MIN_JOB_MEMORY};

    #[tokio::test]
    async fn no_more_is_taken_than_there_is() {
        const MIB: u64 = 1024 * 1024;
        let memory = Memory::new(MIN_JOB_MEMORY);
        let (one, other) = (memory.take(100 * MIB).await.unwrap(), memory.take(28 * MIB).await.unwrap());
        assert!(memory.take(1).now_or_never().is_none());
        drop(other);
        let small = memory.take(20 * MIB).now_or_never().flatten().unwrap();
        // A request beyond the limit waits until it is alone, and later ones wait for it.
        let mut large = Box::pin(memory.take(500 * MIB));
        assert!(large.as_mut().now_or_never().is_none());
        assert!(memory.take(1).now_or_never().is_none());
        drop(one);
        assert!(large.as_mut().now_or_never().is_none());
        drop(small);
        let large = large.now_or_never().flatten().unwrap();
        assert!(memory.take(1).now_or_never().is_none());
        drop(large);
        assert!(memory.take(MIN_JOB_MEMORY).now_or_never().is_some());
    }

    #[tokio::test]
    async fn each_of_eight_processors_can_try_a_program() {
        let memory = Memory::new(DEFAULT_JOB_MEMORY);
        let needed = of_mapping(1000, memory.for_each_of(8, 1000));
        let taken: Vec<_> = (0..9).map_while(|_| memory.take(needed).now_or_never()).collect();
        assert_eq!((taken.len(), memory.for_each_of(128, 1000)), (8, MIN_TRIAL_BYTES));
    }

    #[test]
    fn the_least_is_enough_for_every_ordinary_task() {
        use roundtable_core::dataset::{BlockId, BlockInfo};
        use roundtable_core::id::{DatasetId, NodeId};
        // As many blocks and records as one sort task has: 16 MiB, and 64 MiB beside them at 40 bytes per record.
        let block = |number| InputRef {
            position: number,
            block: BlockId { dataset: DatasetId(1), number },
            info: BlockInfo { number, length: 1 << 20, records: 104_857, checksum: 0 },
        };
        let blocks: Vec<InputRef> = (0..16).map(block).collect();
        assert!(of_sorting(&blocks, false) <= MIN_JOB_MEMORY, "{}", of_sorting(&blocks, false));
        assert!(of_mapping(16 << 20, 0) <= MIN_JOB_MEMORY);
        let run = |task| RunRef { node: NodeId::from_public_key([1; 32]), task, bytes: 1 << 30 };
        let runs: Vec<RunRef> = (0..1000).map(run).collect();
        assert!(of_reducing(&runs, 0) <= MIN_JOB_MEMORY, "{}", of_reducing(&runs, 0));
    }
}
