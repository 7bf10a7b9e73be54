//! Scans all partitions for keys with a prefix, and merges their pages in key order.
//!
//! Keys are spread over the partitions by their hash, so each partition holds a part of any range. The scan holds one
//! page of each and returns the least key of all pages; it replaces a used-up page before it goes on. With more
//! partitions the pages are smaller: the scan holds at most about [`HELD_ENTRIES`] entries (or one of each partition,
//! if that is more), and at most one page's bytes of each partition.

use std::collections::{BTreeMap, VecDeque};

use futures::{StreamExt, TryStreamExt, stream};

use super::Entries;
use crate::handle::{Client, Error};
use crate::routing::map::PartitionRef;
use roundtable_core::future::try_join_all;
use roundtable_core::state_machine::Entry;
use roundtable_core::state_machine::{Answer, MAX_SCAN_ENTRIES, Query};

/// Entries that one scan holds.
const HELD_ENTRIES: u32 = 8192;
/// Partitions that one scan queries in parallel.
const CONCURRENT_PAGES: usize = 16;

/// The entries held of one partition.
struct HeldPage {
    place: PartitionRef,
    entries: VecDeque<(Vec<u8>, Entry)>,
    more: bool,
}

struct Scan {
    client: Client,
    prefix: Vec<u8>,
    limit: u32,
    /// Non-empty pages by their first key; a key is in one partition only.
    pages: BTreeMap<Vec<u8>, HeldPage>,
}

pub(crate) fn scan(client: Client, prefix: Vec<u8>, after: Vec<u8>) -> Entries {
    stream::once(Scan::begin(client, prefix, after))
        .map_ok(|scan| stream::try_unfold(scan, Scan::next))
        .try_flatten()
        .boxed()
}

impl Client {
    /// The next keys of one partition that begin with `prefix`, in order, and whether more follow. Passes over
    /// envelopes, unless the client takes them. Only the last page can be empty.
    #[doc(hidden)]
    pub async fn page_of(
        &self,
        place: PartitionRef,
        prefix: &[u8],
        after: &[u8],
        limit: u32,
    ) -> Result<crate::routing::map::Page<Entry>, Error> {
        let read =
            |answer| if let Answer::Page { entries, more } = answer { Some((entries, more)) } else { None };
        let (client, mut after) = (self.of_all_kinds(), after.to_vec());
        loop {
            let query = Query::Scan { prefix: prefix.to_vec(), after: after.clone(), limit };
            let (mut entries, more) = client.read_page(place, &after, &query, read).await?;
            after = entries.last().map(|(key, _)| key.clone()).unwrap_or_default();
            entries.retain(|(_, entry)| self.can_show(entry));
            if !entries.is_empty() || !more {
                return Ok((entries, more));
            }
        }
    }
}

impl Scan {
    async fn begin(client: Client, prefix: Vec<u8>, after: Vec<u8>) -> Result<Self, Error> {
        let query = Query::Scan { prefix: prefix.clone(), after: after.clone(), limit: 1 };
        query.check()?;
        let view = client.known_view().await?;
        let limit = (HELD_ENTRIES / view.partitions).clamp(1, MAX_SCAN_ENTRIES);
        let pages = view.places().map(|place| fetch(&client, place, &prefix, &after, limit));
        let pages = try_join_all(CONCURRENT_PAGES, pages).await?;
        let mut scan = Self { client, prefix, limit, pages: BTreeMap::new() };
        for page in pages {
            scan.hold(page);
        }
        Ok(scan)
    }

    fn hold(&mut self, page: HeldPage) {
        if let Some((first, _)) = page.entries.front() {
            self.pages.insert(first.clone(), page);
        }
    }

    async fn next(mut self) -> Result<Option<((Vec<u8>, Entry), Self)>, Error> {
        let Some((_, mut page)) = self.pages.pop_first() else {
            return Ok(None);
        };
        let Some((key, entry)) = page.entries.pop_front() else {
            return Ok(None);
        };
        if page.entries.is_empty() && page.more {
            page = fetch(&self.client, page.place, &self.prefix, &key, self.limit).await?;
        }
        self.hold(page);
        Ok(Some(((key, entry), self)))
    }
}

async fn fetch(
    client: &Client,
    place: PartitionRef,
    prefix: &[u8],
    after: &[u8],
    limit: u32,
) -> Result<HeldPage, Error> {
    let (entries, more) = client.page_of(place, prefix, after, limit).await?;
    Ok(HeldPage { place, entries: entries.into(), more })
}
