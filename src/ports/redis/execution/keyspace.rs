//! Commands about all keys of the swarm: they ask every partition.
//!
//! **`SCAN`.** Any member can continue a scan that another one began, so the cursor itself says where: the partition
//! and its depth, and the checksum of the next key within it. Each partition returns its keys in the order of their
//! checksums. So a key that is there throughout is returned, whatever else is written or deleted meanwhile, and it may
//! be returned twice. A partition looks only at the keys that begin as the pattern does.
//!
//! **`KEYS`** sees each partition at one moment: its leader keeps a listing until the last page is read. `keys_of_prefix`
//! does more for most patterns.

use std::mem::take;

use futures::{StreamExt as _, stream};
use rand::seq::IndexedRandom as _;

use super::store::PipelineStore;
use crate::redis::failure::{ExecFailure, all_deleted};
use crate::redis::reply::Reply;
use roundtable_client::Error;
use roundtable_client::channels::glob;
use roundtable_client::internal::{PartitionRef, unexpected};
use roundtable_core::id::PartitionId;
use roundtable_net::future::{join_all, try_join_all};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{
    Database, DatabaseSize, KeyBytes, MAX_KEY_BYTES, MAX_SCAN_ENTRIES, Operation, Query, QueryResult,
};

/// Partitions that one command asks at the same time.
pub(super) const PARALLEL_PARTITIONS: usize = 16;
/// Fewest keys that a scan asks a partition for, whatever the client wants: each page costs the partition a look at
/// each of its chunks.
const MIN_PAGE_KEYS: u32 = 500;

/// Where a scan continues. The number that clients see is below 2^53: some keep it as a floating-point number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct ScanCursor {
    /// The depth of all partitions when the scan began.
    depth: u8,
    // Invariant: at most 4096, as a ring has no more partitions.
    partition: u32,
    checksum: u32,
}

impl ScanCursor {
    fn of(number: u64) -> Option<Self> {
        let depth = u8::try_from(number >> 48).ok()?;
        let partition = u32::try_from(number >> 32 & u64::from(u16::MAX)).ok()?;
        let checksum = u32::try_from(number & u64::from(u32::MAX)).ok()?;
        Some(Self { depth, partition, checksum })
    }

    fn number(self) -> u64 {
        u64::from(self.depth) << 48 | u64::from(self.partition) << 32 | u64::from(self.checksum)
    }
}

/// The keys that a scan is about.
#[derive(Debug, Clone, Copy)]
pub(super) struct KeysWanted<'a> {
    pub(super) database: Database,
    pub(super) prefix: &'a [u8],
    pub(super) kind: Option<Kind>,
}

impl From<Database> for KeysWanted<'_> {
    fn from(database: Database) -> Self {
        Self { database, prefix: &[], kind: None }
    }
}

/// Some keys of a partition, and the checksum of the next one.
type Page = (Vec<Vec<u8>>, Option<u32>);

/// The size of each database in a partition.
type Sizes = (PartitionRef, Vec<DatabaseSize>);

/// How many keys a database has in these partitions, and how many of them expire.
pub(super) fn total(all: &[Sizes], database: Database) -> (u64, u64) {
    let sizes = all.iter().filter_map(|(_, sizes)| sizes.get(database.index()));
    sizes.fold((0, 0), |(keys, expiring), size| (keys + size.keys, expiring + size.expiring))
}

impl PipelineStore<'_> {
    async fn partitions(&self) -> Result<Vec<PartitionRef>, Error> {
        Ok(self.client()?.internal().known_view().await?.partitions().collect())
    }

    async fn page(
        &self,
        partition: PartitionRef,
        KeysWanted { database, prefix, kind }: KeysWanted<'_>,
        from: u32,
        limit: u32,
    ) -> Result<Page, Error> {
        let client = &self.client()?;
        // A query can't carry a prefix that is longer than any key, and the caller filters the keys anyway.
        let prefix = if prefix.len() <= MAX_KEY_BYTES { prefix } else { &[] };
        let read = |part| async move {
            let query = Query::KeysWith { database, prefix: prefix.to_vec(), from, limit, kind };
            client.internal().read_at(part, query).await
        };
        let mut all = Vec::new();
        let mut end = None;
        for answer in partition.in_parts(read).await? {
            match answer {
                QueryResult::Keys { keys, next } if next.is_none_or(|next| next > from) => {
                    all.extend(keys.into_iter().map(KeyBytes::into_vec));
                    end = end.into_iter().chain(next).min();
                }
                _ => return Err(unexpected()),
            }
        }
        // After a split, end the page at the lowest cursor that any part has returned. That may be between keys with
        // equal checksums.
        all.retain(|key| end.is_none_or(|end| crc32c::crc32c(key) <= end));
        self.count(all.iter().map(Vec::len).sum())?;
        Ok((all, end))
    }

    /// At least `count` keys, unless these are the last, and the next cursor.
    pub(super) async fn scan(
        &self,
        wanted: KeysWanted<'_>,
        cursor: u64,
        count: usize,
    ) -> Result<(Vec<Vec<u8>>, u64), Error> {
        let view = self.client()?.internal().known_view().await?;
        let begin = ScanCursor { depth: view.division().depth(), ..ScanCursor::default() };
        let mut keys = Vec::new();
        let at = if cursor == 0 { Some(begin) } else { ScanCursor::of(cursor) };
        let Some(mut at) = at else { return Ok((keys, 0)) };
        if at.depth > begin.depth && at.depth > self.client()?.internal().map().await?.growth.target() {
            // No member has issued this cursor.
            return Ok((keys, 0));
        }
        let limit = u32::try_from(count).unwrap_or(MAX_SCAN_ENTRIES).clamp(MIN_PAGE_KEYS, MAX_SCAN_ENTRIES);
        let partitions = (at.partition..).map_while(|number| view.numbered(at.depth, PartitionId(number)));
        let mut partitions = partitions.collect::<Vec<_>>().into_iter();
        let first = partitions.next().map(|partition| self.page(partition, wanted, at.checksum, limit));
        // Partitions with few keys: several in one answer.
        let others = stream::iter(partitions).map(|partition| self.page(partition, wanted, 0, limit));
        let mut pages = stream::iter(first).buffered(1).chain(others.buffered(PARALLEL_PARTITIONS));
        while let Some((more, next)) = pages.next().await.transpose()? {
            keys.extend(more);
            (at.partition, at.checksum) = next.map_or((at.partition + 1, 0), |next| (at.partition, next));
            if next.is_some() || keys.len() >= count {
                return Ok((keys, at.number()));
            }
        }
        Ok((keys, 0))
    }

    /// The names that fit a pattern, in order.
    pub(super) async fn keys(&self, database: Database, pattern: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
        let ask =
            |partition: PartitionRef| partition.in_parts(move |part| self.keys_of(part, database, pattern));
        let asked = try_join_all(PARALLEL_PARTITIONS, self.partitions().await?.into_iter().map(ask));
        let mut keys: Vec<_> = asked.await?.into_iter().flatten().flatten().collect();
        keys.sort();
        Ok(keys)
    }

    /// The names in a partition that fit a pattern, at one moment.
    async fn keys_of(
        &self,
        partition: PartitionRef,
        database: Database,
        pattern: &[u8],
    ) -> Result<Vec<Vec<u8>>, Error> {
        let prefix = glob::literal_prefix(pattern);
        let bytes = |name: &Vec<u8>| size_of::<Reply>() + name.len();
        let mut found = Vec::new();
        let mut after = Vec::new();
        let mut listing = None;
        loop {
            let query = Query::Names { database, prefix: prefix.to_vec(), after: after.clone(), listing };
            let names: Vec<_> = match self.client()?.internal().read_at(partition, query).await {
                Ok(QueryResult::Names { names, listing: next }) => {
                    listing = next;
                    names.into_iter().map(KeyBytes::into_vec).collect()
                }
                Ok(QueryResult::NoListing) => {
                    self.give_back(take(&mut found).iter().map(bytes).sum());
                    after = Vec::new();
                    listing = None;
                    continue;
                }
                Ok(_) => return Err(unexpected()),
                Err(error) => {
                    self.give_back(found.iter().map(bytes).sum());
                    return Err(error);
                }
            };
            after = names.last().cloned().unwrap_or_default();
            for name in names.into_iter().filter(|name| glob::matches(pattern, name)) {
                self.count(bytes(&name))?;
                found.push(name);
            }
            if listing.is_none() {
                return Ok(found);
            }
        }
    }

    /// The sizes of a partition's databases.
    async fn sizes_of(&self, partition: PartitionRef) -> Result<Vec<DatabaseSize>, Error> {
        match self.client()?.internal().read_at(partition, Query::Sizes).await? {
            QueryResult::Sizes { sizes, .. } => Ok(sizes),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn sizes(&self) -> Result<Vec<Sizes>, Error> {
        let ask = move |part| async move { self.sizes_of(part).await.map(|sizes| (part, sizes)) };
        let asked = self.partitions().await?.into_iter().map(|partition| partition.in_parts(ask));
        Ok(try_join_all(PARALLEL_PARTITIONS, asked).await?.into_iter().flatten().collect())
    }

    pub(super) async fn random_key(&self, database: Database) -> Result<Option<Vec<u8>>, Error> {
        let mut partitions = self.sizes().await?;
        let keys = |it: &Sizes| it.1.get(database.index()).map_or(0, |size| size.keys);
        // A partition may have lost its keys since.
        loop {
            let Ok(&(partition, _)) = partitions.choose_weighted(&mut rand::rng(), keys) else {
                return Ok(None);
            };
            for from in [rand::random(), 0] {
                if let Some(key) = self.page(partition, database.into(), from, 1).await?.0.pop() {
                    return Ok(Some(key));
                }
            }
            partitions.retain(|(other, _)| *other != partition);
        }
    }

    /// The name of any key that a partition has in a database; `None`: in any.
    async fn any_name(
        &self,
        partition: PartitionRef,
        only: Option<Database>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let mut database = only.unwrap_or_default();
        loop {
            let name = self.page(partition, database.into(), 0, 1).await?.0.pop();
            if name.is_some() || only.is_some() {
                return Ok(name);
            }
            let sizes = self.sizes_of(partition).await?;
            let Some((used, _)) = Database::all().zip(sizes).find(|(_, size)| size.keys > 0) else {
                return Ok(None);
            };
            database = used;
        }
    }

    /// Deletes the keys of each partition at once.
    pub(super) async fn flush(&self, database: Option<Database>) -> Result<Reply, ExecFailure> {
        let clear = |partition| async move {
            let Some(key) = self.any_name(partition, database).await? else { return Ok(Reply::Integer(0)) };
            let is_first = database == Some(Database::FIRST);
            let operation =
                if is_first { Operation::Clear { key } } else { Operation::Flush { key, database } };
            self.client()?.internal().write_within(partition, operation).await.map(|_| Reply::OK)
        };
        let in_parts = |partition: PartitionRef| async move {
            let replies = partition.in_parts(clear).await?;
            Ok(replies.into_iter().find(|reply| *reply == Reply::OK).unwrap_or(Reply::Integer(0)))
        };
        let partitions = self.partitions().await?;
        all_deleted(join_all(PARALLEL_PARTITIONS, partitions.into_iter().map(in_parts)).await)
            .map(|_| Reply::OK)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_are_small_numbers_and_only_the_end_is_zero() {
        let last = ScanCursor { depth: 12, partition: 4095, checksum: u32::MAX };
        assert!(last.number() < 1 << 53);
        assert_eq!(ScanCursor::of(last.number()), Some(last));
        assert_ne!(ScanCursor { depth: 0, partition: 1, checksum: 0 }.number(), 0);
    }
}
