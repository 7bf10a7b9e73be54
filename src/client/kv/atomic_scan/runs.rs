//! The reader's copy of a listing: sorted runs, of which the latest decides about a key.
//!
//! The caller's [`Storage`] keeps the runs in blocks, so a listing can be larger than memory. The merge at the end holds
//! one block of each run.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::mem::take;

use super::ScanError;
use crate::handle::Error;
use crate::routing::map::PartitionRef;
use roundtable_state_machine::{Entry, Key, PageSize, Selection};

/// A block ends with the item that takes it over this many bytes.
const BLOCK_BYTES: usize = 64 * 1024;
/// Changes are collected up to this many bytes before they become a run.
const CHANGES_BYTES: usize = 1024 * 1024;

/// A key with its state. `None`: it was deleted.
pub type Item = (Key, Option<Entry>);

/// Where a listing is kept until it is complete.
pub trait Storage: Send {
    /// Stands for items that are kept.
    type Block: Send;
    /// Why a listing has failed.
    type Error: From<ScanError> + From<Error> + Send;

    /// Keeps items that take about so many bytes of memory.
    ///
    /// # Errors
    /// If there is no room for them.
    fn keep(&mut self, items: Vec<Item>, bytes: usize) -> Result<Self::Block, Self::Error>;

    /// Returns the items of a block. It may leave out keys that the caller doesn't want, if it always does so.
    ///
    /// # Errors
    /// If they can't be read.
    fn take(&mut self, block: Self::Block) -> Result<Vec<Item>, Self::Error>;
}

fn bytes_of(key: &Key, entry: Option<&Entry>) -> usize {
    PageSize::of_entry(&key.name, entry.map_or(0, |entry| entry.value.len()))
}

/// Items in the order of their keys.
struct Run<B> {
    /// The item of the higher generation is the later one.
    generation: u64,
    blocks: VecDeque<B>,
    /// During the merge: the rest of the block that was taken last.
    items: std::vec::IntoIter<Item>,
}

/// Cuts items into blocks. A key that is out of order begins another run.
pub(super) struct RunWriter {
    generation: u64,
    /// The number of the run, once it has a block.
    run: Option<usize>,
    last: Key,
    items: Vec<Item>,
    bytes: usize,
}

impl RunWriter {
    pub(super) fn new(generation: u64) -> Self {
        Self { generation, run: None, last: Key::default(), items: Vec::new(), bytes: 0 }
    }
}

/// All that a reader has fetched.
pub(super) struct Runs<S: Storage> {
    storage: S,
    all: Vec<Run<S::Block>>,
    generation: u64,
    /// Changes that are later than all runs.
    changes: BTreeMap<Key, Option<Entry>>,
    // Invariant: changes_bytes == sum over changes of bytes_of().
    changes_bytes: usize,
    /// Partitions that were listed again, each with the generation of that listing. Their earlier items don't count.
    listed_again: Vec<(PartitionRef, u64)>,
    has_large_collection: bool,
}

impl<S: Storage> Runs<S> {
    pub(super) fn new(storage: S) -> Self {
        Self {
            storage,
            all: Vec::new(),
            generation: 0,
            changes: BTreeMap::new(),
            changes_bytes: 0,
            listed_again: Vec::new(),
            has_large_collection: false,
        }
    }

    /// Returns the generation for the pages of these partitions. They replace all that is known of the partitions so far,
    /// and every change from now on replaces their item.
    pub(super) fn begin_listing(&mut self, partitions: &[PartitionRef]) -> Result<u64, S::Error> {
        self.write_changes()?;
        self.generation += 1;
        if !self.all.is_empty() {
            self.listed_again.extend(partitions.iter().map(|partition| (*partition, self.generation)));
        }
        Ok(self.generation)
    }

    pub(super) fn write(&mut self, writer: &mut RunWriter, (key, entry): Item) -> Result<(), S::Error> {
        if key <= writer.last {
            self.flush(writer)?;
            writer.run = None;
        }
        self.has_large_collection |= entry.as_ref().is_some_and(Entry::is_cut);
        writer.last.database = key.database;
        writer.last.name.clone_from(&key.name);
        writer.bytes += bytes_of(&key, entry.as_ref());
        writer.items.push((key, entry));
        if writer.bytes > BLOCK_BYTES { self.flush(writer) } else { Ok(()) }
    }

    pub(super) fn flush(&mut self, writer: &mut RunWriter) -> Result<(), S::Error> {
        if writer.items.is_empty() {
            return Ok(());
        }
        let block = self.storage.keep(take(&mut writer.items), take(&mut writer.bytes))?;
        let number = *writer.run.get_or_insert(self.all.len());
        if number == self.all.len() {
            let items = Vec::new().into_iter();
            self.all.push(Run { generation: writer.generation, blocks: VecDeque::new(), items });
        }
        self.all[number].blocks.push_back(block);
        Ok(())
    }

    /// Takes a key's latest state.
    pub(super) fn change(&mut self, (key, entry): Item) -> Result<(), S::Error> {
        self.changes_bytes += bytes_of(&key, entry.as_ref());
        if let Some(earlier) = self.changes.remove(&key) {
            self.changes_bytes -= bytes_of(&key, earlier.as_ref());
        }
        self.changes.insert(key, entry);
        if self.changes_bytes > CHANGES_BYTES { self.write_changes() } else { Ok(()) }
    }

    fn write_changes(&mut self) -> Result<(), S::Error> {
        self.generation += 1;
        self.changes_bytes = 0;
        let mut writer = RunWriter::new(self.generation);
        take(&mut self.changes).into_iter().try_for_each(|item| self.write(&mut writer, item))?;
        self.flush(&mut writer)
    }

    /// The keys of the selection that exist.
    pub(super) fn merge(mut self, selection: Selection) -> Result<Listing<S>, S::Error> {
        self.write_changes()?;
        let entries = self.all.iter().map(|_| None).collect();
        let mut listing = Listing { runs: self, selection, next: BinaryHeap::new(), entries };
        (0..listing.runs.all.len()).try_for_each(|run| listing.advance(run))?;
        Ok(listing)
    }
}

/// The keys of one moment, ordered by database and name.
pub struct Listing<S: Storage> {
    runs: Runs<S>,
    selection: Selection,
    /// The next key of each run, with the generation and the number of the run. The lowest key is on top, and of equal
    /// keys the latest.
    next: BinaryHeap<(Reverse<Key>, u64, usize)>,
    /// The state of each run's next key.
    entries: Vec<Option<Entry>>,
}

impl<S: Storage> std::fmt::Debug for Listing<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Listing").field("selection", &self.selection).finish_non_exhaustive()
    }
}

impl<S: Storage> Listing<S> {
    /// Whether an entry may have only the beginning of its collection.
    pub fn may_have_large_collection(&self) -> bool {
        self.runs.has_large_collection
    }

    fn advance(&mut self, number: usize) -> Result<(), S::Error> {
        let run = &mut self.runs.all[number];
        while run.items.len() == 0
            && let Some(block) = run.blocks.pop_front()
        {
            run.items = self.runs.storage.take(block)?.into_iter();
        }
        if let Some((key, entry)) = run.items.next() {
            self.next.push((Reverse(key), run.generation, number));
            self.entries[number] = entry;
        }
        Ok(())
    }

    fn next_key(&mut self) -> Result<Option<(Key, Entry)>, S::Error> {
        while let Some((Reverse(key), generation, run)) = self.next.pop() {
            let entry = self.entries[run].take();
            self.advance(run)?;
            while self.next.peek().is_some_and(|(Reverse(other), ..)| *other == key)
                && let Some((_, _, earlier)) = self.next.pop()
            {
                self.advance(earlier)?;
            }
            let replaces =
                |(partition, since): &(PartitionRef, u64)| generation < *since && partition.holds(&key.name);
            if let Some(entry) = entry
                && self.selection.contains(key.database, &key.name)
                && !self.runs.listed_again.iter().any(replaces)
            {
                return Ok(Some((key, entry)));
            }
        }
        Ok(None)
    }
}

impl<S: Storage> Iterator for Listing<S> {
    type Item = Result<(Key, Entry), S::Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_key().transpose()
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::super::InMemory;
    use super::*;
    use crate::handle::testing::Net;
    use roundtable_core::id::Version;
    use roundtable_state_machine::{Database, Kind};

    #[tokio::test(start_paused = true)]
    async fn the_merge_has_the_latest_state_of_each_key() {
        let partitions: Vec<_> =
            Net::new().client().internal().known_view().await.unwrap().partitions().collect();
        for seed in 0..20 {
            let rng = &mut StdRng::seed_from_u64(seed);
            let mut version = 0;
            let mut draw = |rng: &mut StdRng| {
                version += 1;
                let key = Database::try_from(rng.random_range(0..2))
                    .unwrap()
                    .key(rng.random_range(0..300).to_string());
                let value = vec![0; rng.random_range(0..20_000)];
                (key, Entry { value, kind: Kind::String, version: Version(version), ttl_ms: None })
            };
            let (mut runs, mut expected) = (Runs::new(InMemory::default()), BTreeMap::<Key, _>::new());
            for _ in 0..4 {
                let listed: Vec<_> = partitions.iter().copied().filter(|_| rng.random()).collect();
                let is_listed = |key: &Key| listed.iter().any(|partition| partition.holds(&key.name));
                let mut writer = RunWriter::new(runs.begin_listing(&listed).unwrap());
                expected.retain(|key, _| !is_listed(key));
                // Changes come before and after the page that has their key.
                for _ in 0..400 {
                    let (key, entry) = draw(rng);
                    if rng.random() {
                        let entry = rng.random::<bool>().then_some(entry);
                        expected.insert(key.clone(), entry.as_ref().map(|entry| entry.version));
                        runs.change((key, entry)).unwrap();
                    } else if is_listed(&key) {
                        // The pages have each key once: a repeated one is the same.
                        let entry = Entry { version: Version(0), ..entry };
                        expected.entry(key.clone()).or_insert(Some(entry.version));
                        runs.write(&mut writer, (key, Some(entry))).unwrap();
                    }
                }
                runs.flush(&mut writer).unwrap();
            }
            let merged = runs.merge(Selection { database: None, prefix: Vec::new(), last: None }).unwrap();
            let merged: Vec<_> =
                merged.map(Result::unwrap).map(|(key, entry)| (key, Some(entry.version))).collect();
            expected.retain(|_, version| version.is_some());
            assert_eq!(merged, Vec::from_iter(expected), "seed {seed}");
        }
    }
}
