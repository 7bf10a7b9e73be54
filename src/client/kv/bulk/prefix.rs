//! Deletes the keys with a prefix.
//!
//! A round lists a page of names in each partition, and meanwhile deletes a slice of those that it has. While more than a
//! further slice is left, it lists nothing. No key is deleted before all partitions have sent their first page: one without a
//! quorum stops the call while all keys are still there.

use futures::future::join;

use super::batches::{Batches, BulkJob as _, SLICE_LIMITS};
use super::tally::{BulkError, KeyTally};
use crate::handle::{Client, Error, InternalClient};
use crate::kv::listing::{ListBudget, Lister, Page, Rest};
use crate::routing::map::PartitionRef;
use roundtable_net::future::{Boxed, boxed, try_join_all};
use roundtable_state_machine::logged::Change;
use roundtable_state_machine::{Key, Query};
use roundtable_wire::Consistency;
use roundtable_wire::overload::BatchLimits;

/// The most keys of a page. A leader remembers eight times as many for the clients that listen to events.
const PAGE_KEYS: usize = 512;
/// Partitions that are asked at the same time. A round has no more pages, except the first, whose pages are small.
const CONCURRENT_PAGES: usize = 64;
/// The answers to deletes wait behind the pages, so these may never be far more than the link carries.
const PAGE_LIMITS: BatchLimits = BatchLimits { max_growth: 2, ..SLICE_LIMITS };

#[doc(hidden)]
impl InternalClient<'_> {
    /// [`Client::delete_prefix`], which tells `progress` from time to time how many keys it has deleted.
    pub fn delete_prefix_telling(
        self,
        prefix: Vec<u8>,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Boxed<'_, Result<u64, BulkError>> {
        // A stale list could lack a key that was written before the call.
        let client = self.client.with(|options| options.consistency = Consistency::Linearizable);
        boxed(async move {
            let tally = KeyTally::default();
            if let Err(error) = delete_in_rounds(&client, prefix, &tally, progress).await {
                tally.fail(error);
            }
            tally.finish()
        })
    }
}

async fn delete_in_rounds(
    client: &Client,
    prefix: Vec<u8>,
    tally: &KeyTally,
    progress: &(dyn Fn(u64) + Sync),
) -> Result<(), Error> {
    // A prefix has the limits of a key, so an empty one is refused.
    Query::Get { key: prefix.clone() }.check()?;
    let lister = Lister::new(client, prefix, false, ListBudget::default()).within(PAGE_LIMITS);
    let batches = Batches::new(client);
    let mut deletes = Vec::new();
    let mut open: Vec<_> =
        client.internal().known_view().await?.partitions().map(|it| (it, Rest::default())).collect();
    let mut count = open.len();
    while !(open.is_empty() && deletes.is_empty() || tally.has_failed()) {
        let lists = open.drain(..count).map(|(partition, rest)| next_pages(&lister, partition, rest, count));
        let mut waiting = deletes.iter().map(|(partition, delete)| (*partition, delete));
        // The lists are sent first: behind the deletes, they would time out on a slow link.
        let (pages, ()) =
            join(try_join_all(CONCURRENT_PAGES, lists), batches.write_slice(tally, &mut waiting)).await;
        progress(tally.done());
        let written = deletes.len() - waiting.len();
        let left = waiting.len();
        deletes.drain(..written);
        for (partition, page) in pages?.into_iter().flatten() {
            let delete = |(key, _)| (partition, (Key::from(key), Change::Delete { token: None }));
            deletes.extend(page.entries.into_iter().map(delete));
            open.extend(page.rest.map(|rest| (partition, rest)));
        }
        count = if left > written { 0 } else { open.len().min(CONCURRENT_PAGES) };
    }
    Ok(())
}

/// The next page of one of so many partitions, or one of each of its parts after a split.
async fn next_pages(
    lister: &Lister,
    partition: PartitionRef,
    rest: Rest,
    partitions: usize,
) -> Result<Vec<(PartitionRef, Page)>, Error> {
    let rest = &rest;
    let list = |part| async move {
        let page = lister.next_page(part, rest, partitions, PAGE_KEYS).await?;
        // The round's other pages may be waiting for its room.
        Ok((part, Page { room: None, ..page }))
    };
    partition.in_parts(list).await
}
