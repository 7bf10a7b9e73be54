//! Cuts the input of a user's program by work instead of bytes: one short record may take minutes.
//!
//! How long a record takes is unknown, so each processor gets many small tasks. A node takes the next one when it is
//! free, and a slow node takes fewer.

use std::num::NonZeroU32;

use super::plan::Part;
use roundtable_wire::{InputRef, Slice};

/// Tasks for each processor: the last one adds at most a sixteenth to the job's time.
const TASKS_PER_SLOT: u64 = 16;
/// So many records are quick ones. Their tasks are larger, because each task sorts and sends each of its keys once.
const MANY_RECORDS: u64 = 1_000_000;
const LARGE_TASKS_PER_SLOT: u64 = 2;
/// Most tasks beside those that the input's bytes need.
const MAX_ADDED_TASKS: u64 = 1024;

/// The records of a task, if the members run `slots` tasks at once.
pub(super) fn records_per_task(records: u64, slots: u64) -> NonZeroU32 {
    let per_slot = if records < MANY_RECORDS { TASKS_PER_SLOT } else { LARGE_TASKS_PER_SLOT };
    let each = records.div_ceil((slots * per_slot).clamp(1, MAX_ADDED_TASKS));
    NonZeroU32::new(u32::try_from(each).unwrap_or(u32::MAX)).unwrap_or(NonZeroU32::MIN)
}

/// Cuts parts into tasks of at most so many records. The positions of all slices count up in the order of the input.
pub(super) fn cut(parts: Vec<Part<Vec<InputRef>>>, per_task: NonZeroU32) -> Vec<Part<Vec<Slice>>> {
    let mut tasks: Vec<Part<Vec<Slice>>> = Vec::new();
    for Part { input: blocks, holders, .. } in parts {
        let mut room = 0;
        for block in blocks {
            let bytes_of =
                |records| u64::from(block.info.length) * u64::from(records) / u64::from(block.info.records);
            let mut skipped = 0;
            while skipped < block.info.records {
                if room == 0 {
                    tasks.push(Part { input: Vec::new(), bytes: 0, holders: holders.clone() });
                    room = per_task.get();
                }
                let records = room.min(block.info.records - skipped);
                if let Some(task) = tasks.last_mut() {
                    task.input.push(Slice { block, skipped, records });
                    task.bytes += bytes_of(skipped + records) - bytes_of(skipped);
                }
                skipped += records;
                room -= records;
            }
        }
    }
    let mut slices: Vec<&mut Slice> = tasks.iter_mut().flat_map(|task| &mut task.input).collect();
    slices.sort_unstable_by_key(|slice| (slice.block.position, slice.skipped));
    (0..).zip(slices).for_each(|(position, slice)| slice.block.position = position);
    tasks
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use roundtable_core::dataset::{BlockId, BlockInfo};
    use roundtable_core::id::DatasetId;

    #[test]
    fn each_record_is_in_one_slice_and_positions_keep_the_order() {
        let block = |number| InputRef {
            position: number,
            block: BlockId { dataset: DatasetId(1), number },
            info: BlockInfo { number, length: 100, records: 3, checksum: 0 },
        };
        let part = |input| Part { input, bytes: 0, holders: BTreeSet::new() };
        let tasks = cut(vec![part(vec![block(0), block(2)]), part(vec![block(1)])], 2.try_into().unwrap());
        let shown = |it: &Slice| [it.block.position, it.block.info.number, it.skipped, it.records];
        let slices: Vec<Vec<_>> = tasks.iter().map(|task| task.input.iter().map(shown).collect()).collect();
        let expected: [&[_]; 5] = [
            &[[0, 0, 0, 2]],
            &[[1, 0, 2, 1], [4, 2, 0, 1]],
            &[[5, 2, 1, 2]],
            &[[2, 1, 0, 2]],
            &[[3, 1, 2, 1]],
        ];
        assert_eq!(slices, expected);
        assert_eq!(tasks.iter().map(|task| task.bytes).sum::<u64>(), 300);
    }

    #[test]
    fn each_slot_gets_several_tasks() {
        let each = |(records, slots)| records_per_task(records, slots).get();
        assert_eq!([(0, 6), (1000, 6), (1000, 96), (12_000_000, 6)].map(each), [1, 11, 1, 1_000_000]);
    }
}
