//! The list of a node's blocks, in memory. It does no I/O, so the model of repair runs it too.

use std::collections::BTreeMap;
use std::ops::Bound;

use roundtable_core::dataset::{BlockId, BlockStamp};
use roundtable_core::id::DatasetId;
use roundtable_core::mutation::{Mutation, planted};

/// The length and the checksum of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// In bytes.
    pub length: u32,
    /// CRC-32C of the bytes.
    pub checksum: u32,
}

impl Header {
    /// The header of a block with these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        Self { length: u32::try_from(bytes.len()).unwrap_or(u32::MAX), checksum: crc32c::crc32c(bytes) }
    }
}

/// Why the last read of a block failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    /// The system reported an error. The file may be intact.
    Unreadable,
    /// The file's contents are wrong.
    Damaged,
}

/// A block that has a file on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredBlock {
    /// `None`: it has not been readable since the node's start.
    pub header: Option<Header>,
    /// `None`: the last read or write succeeded.
    pub flaw: Option<Flaw>,
    /// The node is about to drop the block, so no other node may rely on this copy.
    pub is_departing: bool,
}

impl StoredBlock {
    fn is_held(self) -> bool {
        self.flaw.is_none() && !self.is_departing
    }

    pub(super) fn bytes(self) -> u64 {
        self.header.map_or(0, |header| header.length.into())
    }
}

/// A dataset that has a directory on this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredDataset {
    /// `None`: the file with its name is missing or unreadable.
    pub name: Option<Vec<u8>>,
    /// The node has seen it sealed. So if it doesn't exist, it was removed.
    pub was_sealed: bool,
    /// Its directory can't be listed, and may have any blocks.
    pub is_unlisted: bool,
    /// How often a writer has stored a block or asked to keep the blocks, since the node's start.
    pub uses: u64,
    /// Changes with any of the other fields.
    pub version: u64,
    /// The blocks by number.
    pub blocks: BTreeMap<u32, StoredBlock>,
}

/// The blocks of one node in one swarm.
#[derive(Debug)]
pub struct BlockIndex {
    datasets: BTreeMap<DatasetId, StoredDataset>,
    stamp: BlockStamp,
    /// Each change gives its dataset the next version.
    version: u64,
    // Invariant: `count` and `bytes` are the sums over all blocks of `datasets`.
    count: usize,
    bytes: u64,
}

impl BlockIndex {
    /// An empty index. `random` keeps its stamps and versions apart from those of every earlier index of the node.
    pub fn new(random: u64) -> Self {
        let stamp = BlockStamp { losses: random, gains: 0 };
        Self { datasets: BTreeMap::new(), stamp, version: random, count: 0, bytes: 0 }
    }

    /// Tells other nodes whether [`held`](Self::held) still gives the same results.
    pub fn stamp(&self) -> BlockStamp {
        self.stamp
    }

    /// Changes with anything in the index.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The number of blocks, including those with a flaw.
    pub fn count(&self) -> usize {
        self.count
    }

    /// The size of all blocks.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The datasets by id.
    pub fn datasets(&self) -> &BTreeMap<DatasetId, StoredDataset> {
        &self.datasets
    }

    /// A block, whatever its state.
    pub fn get(&self, block: BlockId) -> Option<StoredBlock> {
        self.datasets.get(&block.dataset)?.blocks.get(&block.number).copied()
    }

    /// Whether other nodes may count on this node's copy of a block.
    pub fn holds(&self, block: BlockId) -> bool {
        self.get(block).is_some_and(|stored| {
            stored.is_held() || planted(Mutation::DepartingBlockVouches) && stored.flaw.is_none()
        })
    }

    /// [`holds`](Self::holds) for each block.
    pub fn held(&self, blocks: &[BlockId]) -> Vec<bool> {
        blocks.iter().map(|block| self.holds(*block)).collect()
    }

    /// The next block after this one, by dataset and number; for `None`, the first.
    pub fn next_after(&self, block: Option<BlockId>) -> Option<BlockId> {
        let from = block.map_or(DatasetId(0), |block| block.dataset);
        self.datasets.range(from..).find_map(|(dataset, stored)| {
            let last = block.filter(|block| block.dataset == *dataset).map(|block| block.number);
            let first = last.map_or(Bound::Unbounded, Bound::Excluded);
            let (number, _) = stored.blocks.range((first, Bound::Unbounded)).next()?;
            Some(BlockId { dataset: *dataset, number: *number })
        })
    }

    /// Adds a dataset as it was found on the disk, in place of an earlier entry.
    pub fn insert_dataset(&mut self, id: DatasetId, dataset: StoredDataset) {
        self.remove_dataset(id);
        self.count += dataset.blocks.len();
        self.bytes += dataset.blocks.values().map(|block| block.bytes()).sum::<u64>();
        self.stamp.gains += 1;
        self.datasets.insert(id, dataset);
        self.change(id);
    }

    /// Notes that a block was written, possibly over a copy with a flaw.
    pub fn insert(&mut self, block: BlockId, name: &[u8], header: Header) {
        let dataset = self.datasets.entry(block.dataset).or_default();
        dataset.name = Some(name.to_vec());
        dataset.uses += 1;
        let is_departing = self.get(block).is_some_and(|stored| stored.is_departing);
        self.set(block, StoredBlock { header: Some(header), flaw: None, is_departing });
    }

    /// Notes the result of a read.
    pub fn note_read(&mut self, block: BlockId, result: Result<Header, Flaw>) {
        let Some(stored) = self.get(block) else { return };
        let read = StoredBlock { header: result.ok().or(stored.header), flaw: result.err(), ..stored };
        if read != stored {
            self.set(block, read);
        }
    }

    /// Notes that the writer of a dataset is alive.
    pub fn keep(&mut self, id: DatasetId) {
        if let Some(dataset) = self.change(id) {
            dataset.uses += 1;
        }
    }

    /// Whether another node may drop its copy of a block that this node has just read. The dataset then doesn't expire
    /// here, although this node may not have seen it sealed yet.
    pub fn vouch(&mut self, block: BlockId) -> bool {
        if self.datasets.get(&block.dataset).is_some_and(|dataset| !dataset.was_sealed) {
            self.keep(block.dataset);
        }
        self.holds(block)
    }

    /// Notes that a dataset is sealed under this name.
    pub fn note_sealed(&mut self, id: DatasetId, name: &[u8]) {
        if let Some(dataset) = self.change(id) {
            dataset.name = Some(name.to_vec());
            dataset.was_sealed = true;
        }
    }

    /// Sets whether the node is about to drop a block.
    pub fn set_departing(&mut self, block: BlockId, is_departing: bool) {
        if let Some(stored) = self.get(block) {
            self.set(block, StoredBlock { is_departing, ..stored });
        }
    }

    /// Removes a block that no dataset needs.
    pub fn remove_unused(&mut self, block: BlockId) {
        let Some(dataset) = self.change(block.dataset) else { return };
        let Some(stored) = dataset.blocks.remove(&block.number) else { return };
        if dataset.blocks.is_empty() && !dataset.is_unlisted {
            self.datasets.remove(&block.dataset);
        }
        self.count -= 1;
        self.bytes -= stored.bytes();
    }

    /// Removes a block that other nodes may have counted.
    pub fn remove(&mut self, block: BlockId) {
        self.remove_unused(block);
        self.note_loss();
    }

    /// Removes a dataset that no longer exists. No node counts its blocks, so the stamp stays.
    pub fn remove_dataset(&mut self, id: DatasetId) -> Option<StoredDataset> {
        self.change(id);
        let dataset = self.datasets.remove(&id)?;
        self.count -= dataset.blocks.len();
        self.bytes -= dataset.blocks.values().map(|block| block.bytes()).sum::<u64>();
        Some(dataset)
    }

    /// Removes an unfinished dataset, unless it has had more than these `uses`: then its writer is alive.
    pub fn expire(&mut self, id: DatasetId, uses: u64) -> Option<StoredDataset> {
        self.datasets.get(&id).filter(|dataset| dataset.uses == uses)?;
        self.note_loss();
        self.remove_dataset(id)
    }

    fn set(&mut self, block: BlockId, new: StoredBlock) {
        let Some(dataset) = self.change(block.dataset) else { return };
        let old = dataset.blocks.insert(block.number, new);
        self.count += usize::from(old.is_none());
        self.bytes = self.bytes + new.bytes() - old.map_or(0, StoredBlock::bytes);
        if new.is_held() {
            self.stamp.gains += 1;
        } else if new.flaw.is_some() && old.is_some_and(|old| old.flaw.is_none()) {
            self.note_loss();
        }
    }

    fn note_loss(&mut self) {
        self.stamp.losses = self.stamp.losses.wrapping_add(1);
    }

    /// A dataset that is about to change.
    fn change(&mut self, id: DatasetId) -> Option<&mut StoredDataset> {
        let dataset = self.datasets.get_mut(&id)?;
        self.version = self.version.wrapping_add(1);
        dataset.version = self.version;
        Some(dataset)
    }
}
