//! The names of a partition's keys at one moment, page by page.

use std::collections::VecDeque;
use std::sync::Arc;

use super::kv::Chunk;
use super::query::{KeyBytes, MAX_NAMES, MAX_SCAN_BYTES};
use super::{Database, PartitionTime, StateMachine, garbage};

/// Keys as they were at one moment. It shares them with the partition, and holds a copy of those that have changed since,
/// until their page is read.
#[derive(Debug)]
pub struct Listing {
    chunks: VecDeque<Arc<Chunk>>,
    /// The moment, by the time of keys.
    now: PartitionTime,
}

impl StateMachine {
    /// The keys of a database that have this prefix at `now`.
    pub fn listing(&self, database: Database, prefix: &[u8], now: PartitionTime) -> Listing {
        Listing { chunks: self.keys[database].share(prefix).into(), now: self.calendar.for_keys(now) }
    }
}

impl Listing {
    /// The names with a prefix after the name `after`, and whether more follow. Forgets the pages before this one.
    pub fn page(&mut self, prefix: &[u8], after: &[u8]) -> (Vec<KeyBytes>, bool) {
        while self.chunks.front().is_some_and(|chunk| chunk.iter().all(|(name, _)| name <= after)) {
            self.chunks.pop_front();
        }
        let mut rest = (self.chunks.iter().flat_map(|chunk| chunk.iter()))
            .skip_while(|(name, _)| *name <= after || *name < prefix)
            .take_while(|(name, _)| name.starts_with(prefix))
            .filter(|(_, slot)| slot.expiry.is_none_or(|expiry| self.now < expiry));
        let mut names = Vec::new();
        let mut bytes = 0;
        while names.len() < MAX_NAMES
            && bytes <= MAX_SCAN_BYTES
            && let Some((name, _)) = rest.next()
        {
            bytes += name.len();
            names.push(KeyBytes::from(name));
        }
        (names, rest.next().is_some())
    }

    /// The memory that it needs if all its keys change.
    pub fn bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.bytes()).sum()
    }
}

impl Drop for Listing {
    fn drop(&mut self) {
        garbage::release(self.chunks.drain(..));
    }
}
