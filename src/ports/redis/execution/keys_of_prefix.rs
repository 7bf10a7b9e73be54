//! `KEYS` for a pattern that begins with fixed text: the names of one moment, so no transaction is seen in part.
//!
//! That may hold the writers of the prefix back for a moment. Other patterns would hold back all writers, and a script may
//! hold keys itself, so those read each partition by itself (`keyspace`).

use tokio::time::timeout;

use super::store::PipelineStore;
use crate::redis::failure::ExecFailure;
use crate::redis::reply::Reply;
use roundtable_client::ScanError;
use roundtable_client::channels::glob;
use roundtable_client::internal::{Item, Storage, Wanted, blank_entry};
use roundtable_state_machine::{Database, Key, MAX_KEY_BYTES};

/// The listing gets so many times the timeout of a command, because it has more steps than one without a moment.
const TIMEOUTS: u32 = 4;

/// Whether a pattern has a prefix that can be listed.
pub(super) fn has_prefix(pattern: &[u8]) -> bool {
    (1..=MAX_KEY_BYTES).contains(&glob::literal_prefix(pattern).len())
}

impl PipelineStore<'_> {
    pub(super) async fn keys_of_prefix(
        &self,
        database: Database,
        pattern: &[u8],
    ) -> Result<Reply, ExecFailure> {
        let prefix = glob::literal_prefix(pattern);
        let budget = self.shared.lists.clone();
        let wanted = Wanted { database: Some(database), names_only: true, budget, ..Wanted::prefix(prefix) };
        let client = self.client()?;
        let listing =
            client.internal().list_at_one_moment(&wanted, || Matches { store: self, pattern, bytes: 0 });
        let listing = timeout(TIMEOUTS * self.client.internal().deadline(), listing).await;
        let too_slow = |_| try_again("the keys were not listed in time, so use SCAN if they are very many");
        let mut names = Vec::new();
        for found in listing.map_err(too_slow)?.map_err(failure)? {
            let (key, _) = found.map_err(failure)?;
            self.count(bytes_of(&key))?;
            names.push(Reply::Bulk(key.name));
        }
        Ok(Reply::Array(names))
    }
}

fn bytes_of(key: &Key) -> usize {
    size_of::<Reply>() + key.name.len()
}

fn try_again(why: impl std::fmt::Display) -> ExecFailure {
    ExecFailure::Refused(Reply::Error(format!("TRYAGAIN {why}")))
}

fn failure(error: ScanError) -> ExecFailure {
    if let ScanError::Store(error) = error { error.into() } else { try_again(error) }
}

/// Keeps the names of a listing that fit a pattern, in the memory of a pipeline.
struct Matches<'a> {
    store: &'a PipelineStore<'a>,
    pattern: &'a [u8],
    // Invariant: the store has counted these for the blocks that were not taken yet.
    bytes: usize,
}

impl Storage for Matches<'_> {
    /// Each key, and whether it exists.
    type Block = Vec<(Key, bool)>;
    type Error = ScanError;

    fn keep(&mut self, items: Vec<Item>, _: usize) -> Result<Self::Block, ScanError> {
        let matches = items.into_iter().filter(|(key, _)| glob::matches(self.pattern, &key.name));
        let mut block: Self::Block = matches.map(|(key, entry)| (key, entry.is_some())).collect();
        block.shrink_to_fit();
        let bytes = block.iter().map(|(key, _)| bytes_of(key)).sum();
        self.store.count(bytes)?;
        self.bytes += bytes;
        Ok(block)
    }

    fn take(&mut self, block: Self::Block) -> Result<Vec<Item>, ScanError> {
        let bytes = block.iter().map(|(key, _)| bytes_of(key)).sum();
        self.store.give_back(bytes);
        self.bytes -= bytes;
        Ok(block.into_iter().map(|(key, exists)| (key, exists.then(blank_entry))).collect())
    }
}

impl Drop for Matches<'_> {
    fn drop(&mut self) {
        self.store.give_back(self.bytes);
    }
}
