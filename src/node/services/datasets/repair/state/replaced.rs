//! How long the blocks of a replaced dataset stay, for the reads that have begun.

use super::super::liveness::DatasetLiveness;
use super::RepairState;
use roundtable_core::dataset::REPLACED_TTL;
use roundtable_core::id::DatasetId;
use roundtable_core::time::Timestamp;

/// The most blocks of replaced datasets, besides those of the largest. The store deletes them earlier if it lacks room.
const MAX_REPLACED_BLOCKS: usize = 1024;

impl RepairState {
    /// Notes that a client has replaced a dataset.
    pub(in super::super) fn note_retired(&mut self, id: DatasetId, now: Timestamp) {
        if let Some(dataset) = self.datasets.get_mut(&id) {
            dataset.existence.note_retired(now);
        }
    }

    /// The replaced datasets that still have blocks, the oldest first.
    pub(in super::super) fn replaced(&self) -> Vec<DatasetId> {
        self.replaced_since().into_iter().map(|(_, id, _)| id).collect()
    }

    /// Gives up the replaced datasets that are too old or too many, or that would keep the node from leaving.
    pub(super) fn end_replaced(&mut self, now: Timestamp) {
        let (mut blocks, mut largest) = (0, 0);
        for (since, id, count) in self.replaced_since().into_iter().rev() {
            blocks += count;
            largest = largest.max(count);
            let is_over = now.since(since) >= REPLACED_TTL || blocks - largest > MAX_REPLACED_BLOCKS;
            if (is_over || self.situation.handover.is_some())
                && let Some(dataset) = self.datasets.get_mut(&id)
            {
                dataset.existence.fate = DatasetLiveness::Removed;
            }
        }
    }

    /// Each with its number of blocks.
    fn replaced_since(&self) -> Vec<(Timestamp, DatasetId, usize)> {
        let mut replaced = Vec::new();
        for (id, dataset) in &self.datasets {
            if let DatasetLiveness::Replaced(since) = dataset.existence.fate {
                replaced.push((since, *id, dataset.stored.blocks.len()));
            }
        }
        replaced.sort_unstable();
        replaced
    }
}
