//! Lists the databases other than the first, which have no pages with values: it lists the names in each partition, and
//! reads their keys.

use std::cmp::Reverse;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

use crate::handle::{Client, Error};
use crate::kv::atomic_scan::Wanted;
use crate::routing::call::unexpected;
use crate::routing::map::PartitionRef;
use roundtable_core::id::Version;
use roundtable_net::future::try_join_all;
use roundtable_state_machine::{Database, Entry, Key, Kind, Query, QueryResult};

/// Reads that are in flight at the same time.
const CONCURRENT_READS: usize = 64;

/// Where the names of a database in a partition continue.
struct Names {
    database: Database,
    partition: PartitionRef,
    after: Vec<u8>,
    /// The leader's number for the listing, if that has begun.
    listing: Option<u64>,
}

struct Reader {
    client: Client,
    prefix: Vec<u8>,
    names_only: bool,
    /// The last is next.
    pages: Vec<Names>,
    unread: std::vec::IntoIter<Key>,
}

/// Streams the keys with a prefix in one database or all, except for database 0, and in some partitions or all. Only the
/// keys of one partition are in order. If only names are wanted, each has a [`blank_entry`].
pub fn other_databases(
    client: &Client,
    wanted: &Wanted,
    partitions: Option<Vec<PartitionRef>>,
) -> BoxStream<'static, Result<(Key, Entry), Error>> {
    let Wanted { database, names_only, .. } = *wanted;
    if database == Some(Database::FIRST) {
        return stream::empty().boxed();
    }
    let reader = Reader {
        client: client.internal().of_all_kinds(),
        prefix: wanted.prefix.clone(),
        names_only,
        pages: Vec::new(),
        unread: Vec::new().into_iter(),
    };
    stream::once(reader.begin(database, partitions))
        .map_ok(|reader| stream::try_unfold(reader, Reader::next))
        .try_flatten()
        .map_ok(|entries| stream::iter(entries).map(Ok))
        .try_flatten()
        .boxed()
}

/// Stands for the entry of a key of which only the name counts.
pub fn blank_entry() -> Entry {
    Entry { value: Vec::new(), kind: Kind::String, version: Version(0), ttl_ms: None }
}

impl Reader {
    /// Finds out which partitions have keys in which databases.
    async fn begin(
        mut self,
        only: Option<Database>,
        partitions: Option<Vec<PartitionRef>>,
    ) -> Result<Self, Error> {
        let partitions = match partitions {
            Some(partitions) => partitions,
            None => self.client.internal().known_view().await?.partitions().collect(),
        };
        let client = &self.client;
        let in_use = |partition| async move {
            let sizes = match client.internal().read_at(partition, Query::Sizes).await {
                Ok(QueryResult::Sizes { sizes, .. }) => Some(sizes),
                Ok(_) => return Err(unexpected()),
                Err(Error::Split) => None,
                Err(error) => return Err(error),
            };
            let has_keys = |it: &Database| {
                sizes.as_ref().is_none_or(|sizes| sizes.get(it.index()).is_some_and(|it| it.keys > 0))
            };
            let used =
                Database::all().skip(1).filter(|it| only.is_none_or(|only| only == *it)).filter(has_keys);
            Ok(used
                .map(|database| Names { database, partition, after: Vec::new(), listing: None })
                .collect::<Vec<_>>())
        };
        let pages = try_join_all(CONCURRENT_READS, partitions.into_iter().map(in_use)).await?;
        self.pages = pages.into_iter().flatten().collect();
        self.pages.sort_by_key(|names| Reverse(names.database));
        Ok(self)
    }

    async fn next(mut self) -> Result<Option<(Vec<(Key, Entry)>, Self)>, Error> {
        while self.unread.len() == 0 {
            let Some(names) = self.pages.pop() else { return Ok(None) };
            self.fetch(names).await?;
        }
        if self.names_only {
            return Ok(Some((self.unread.by_ref().map(|key| (key, blank_entry())).collect(), self)));
        }
        let client = &self.client;
        let read = |key: Key| async move {
            match client.internal().read(Query::GetIn { key: key.clone() }).await? {
                QueryResult::Entry(entry) => Ok(entry.map(|entry| (key, entry))),
                _ => Err(unexpected()),
            }
        };
        let entries =
            try_join_all(CONCURRENT_READS, self.unread.by_ref().take(CONCURRENT_READS).map(read)).await?;
        Ok(Some((entries.into_iter().flatten().collect(), self)))
    }

    async fn fetch(&mut self, page: Names) -> Result<(), Error> {
        let Names { database, partition, listing, .. } = page;
        let query =
            Query::Names { database, prefix: self.prefix.clone(), after: page.after.clone(), listing };
        match self.client.internal().read_at(partition, query).await {
            Ok(QueryResult::Names { names, listing }) => {
                let last = listing.and(names.last());
                self.pages.extend(last.map(|last| Names {
                    database,
                    partition,
                    after: last.to_vec(),
                    listing,
                }));
                self.unread = names
                    .into_iter()
                    .map(|name| database.key(name.into_vec()))
                    .collect::<Vec<_>>()
                    .into_iter();
            }
            Ok(QueryResult::NoListing) if listing.is_some() => {
                self.pages.push(Names { listing: None, ..page });
            }
            Ok(_) => return Err(unexpected()),
            Err(Error::Split) => {
                let half =
                    |partition| Names { database, partition, after: page.after.clone(), listing: None };
                self.pages.extend(partition.halves()?.map(half));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
