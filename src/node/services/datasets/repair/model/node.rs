//! A node of the model: the real index and repair state, on a disk in memory.

use std::collections::{BTreeMap, BTreeSet};

use super::super::peers::RepairContext;
use super::super::state::RepairState;
use super::super::task::{Outcome, Task};
use crate::services::datasets::given_up::GivenUp;
use roundtable_core::dataset::BlockId;
use roundtable_core::id::DatasetId;
use roundtable_core::time::Timestamp;
use roundtable_storage::{BlockIndex, Flaw, Header, StoredBlock, StoredDataset};
use roundtable_wire::{BlockCount, BlockRefusal, BlockState};

/// Every block has this header.
pub(super) const HEADER: Header = Header { length: 1, checksum: 7 };

pub(super) fn name_of(id: DatasetId) -> Vec<u8> {
    id.to_string().into_bytes()
}

/// What survives a crash.
#[derive(Debug, Default)]
pub(super) struct Disk {
    /// Whether each block's file is intact.
    pub(super) files: BTreeMap<BlockId, bool>,
    pub(super) seen_sealed: BTreeSet<DatasetId>,
    pub(super) is_full: bool,
    /// No file can be opened.
    pub(super) fails: bool,
}

/// A task, and its outcome so far.
#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) task: Task,
    pub(super) outcome: Option<Outcome>,
    pub(super) is_done: bool,
}

/// A running process.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) index: BlockIndex,
    pub(super) ledger: RepairState,
    /// What the node's `Protocol` knows. It may lag behind the swarm.
    pub(super) situation: RepairContext,
    pub(super) in_flight: Vec<InFlight>,
    pub(super) given_up: GivenUp,
    cursor: Option<u64>,
    has_refused: bool,
}

impl Process {
    pub(super) fn start(disk: &Disk, situation: RepairContext, random: u64, now: Timestamp) -> Self {
        let mut datasets: BTreeMap<DatasetId, StoredDataset> = BTreeMap::new();
        for block in disk.files.keys() {
            let dataset = datasets.entry(block.dataset).or_default();
            // Some names can't be read.
            dataset.name = (!random.is_multiple_of(4)).then(|| name_of(block.dataset));
            dataset.was_sealed = disk.seen_sealed.contains(&block.dataset);
            dataset
                .blocks
                .insert(block.number, StoredBlock { header: Some(HEADER), flaw: None, is_departing: false });
        }
        let mut index = BlockIndex::new(random);
        for (id, dataset) in datasets {
            index.insert_dataset(id, dataset);
        }
        Self {
            index,
            ledger: RepairState::new(situation.clone(), now),
            situation,
            in_flight: Vec::new(),
            given_up: GivenUp::new(random),
            cursor: None,
            has_refused: false,
        }
    }

    pub(super) fn look(&mut self, now: Timestamp) {
        self.ledger.note_situation(self.situation.clone());
        self.ledger.note_index(&self.index, now);
        let (notices, cursor) = self.given_up.since(self.cursor, now);
        self.cursor = Some(cursor);
        for (id, age) in notices {
            self.ledger.note_given_up(id, age, now);
        }
    }

    /// Begins the repair state's next tasks, and returns them.
    pub(super) fn begin_tasks(&mut self, now: Timestamp) -> Vec<Task> {
        let tasks = self.ledger.tasks(now);
        self.in_flight.extend(tasks.iter().cloned().map(|task| InFlight {
            task,
            outcome: None,
            is_done: false,
        }));
        tasks
    }

    pub(super) fn handle(&mut self, outcome: Outcome, now: Timestamp) {
        if outcome.changes_store() {
            self.ledger.note_index(&self.index, now);
        }
        self.ledger.handle(outcome, now);
    }

    pub(super) fn count(&mut self, now: Timestamp) -> BlockCount {
        self.ledger.end_count(now);
        let (peers, groups) = self.ledger.count();
        BlockCount { losses: self.index.stamp().losses, peers, groups, ..BlockCount::default() }
    }

    pub(super) fn state(&self, disk: &Disk, cursor: Option<u64>, now: Timestamp) -> BlockState {
        let (notices, cursor) = self.given_up.since(cursor, now);
        BlockState {
            stamp: self.index.stamp(),
            refusal: (self.has_refused && disk.is_full).then_some(BlockRefusal::Full { limit: 0 }),
            given_up: notices
                .into_iter()
                .map(|(id, age)| (id, age.as_millis().try_into().unwrap()))
                .collect(),
            cursor,
        }
    }

    /// Returns whether the block is intact.
    pub(super) fn read(&mut self, disk: &Disk, block: BlockId) -> bool {
        let result = match disk.files.get(&block) {
            Some(true) if !disk.fails => Ok(HEADER),
            Some(false) if !disk.fails => Err(Flaw::Damaged),
            _ => Err(Flaw::Unreadable),
        };
        self.index.note_read(block, result);
        result.is_ok()
    }

    pub(super) fn put(&mut self, disk: &mut Disk, block: BlockId) -> Result<(), BlockRefusal> {
        if self.situation.handover.is_some() {
            return Err(BlockRefusal::Leaving);
        }
        if self.index.get(block).is_some_and(|stored| stored.flaw.is_none()) {
            self.index.keep(block.dataset);
            return Ok(());
        }
        if disk.is_full {
            self.has_refused = true;
            return Err(BlockRefusal::Full { limit: 0 });
        }
        disk.files.insert(block, true);
        self.index.insert(block, &name_of(block.dataset), HEADER);
        Ok(())
    }
}
