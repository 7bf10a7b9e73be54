//! Deletes the keys with a prefix.
//!
//! Each partition lists a page of names, deletes them in batches, and lists the next page. So nothing is merged, and the
//! listing goes no faster than the deletes. All partitions must have sent their first page before any key is deleted: one
//! without a quorum then stops the call while all keys are still there.

use std::time::Duration;

use super::batches::{Batches, BulkJob as _, CONCURRENT_SMALL_BATCHES};
use super::page_size::{FastestTime, MAX_PAGE_BYTES, next_page_bytes};
use super::tally::{BulkError, KeyTally, KeyWrite};
use crate::handle::{Client, Error};
use crate::kv::listing::{FIRST_PAGES_BYTES, ListBudget, Lister, Rest};
use crate::routing::map::PartitionRef;
use roundtable_core::future::{Boxed, boxed, join_all, try_join_all};
use roundtable_core::state_machine::logged::Change;
use roundtable_core::state_machine::{Key, PageSize, Query};
use roundtable_core::wire::Consistency;

/// The most keys of a page. A leader remembers eight times as many for the clients that listen to events.
const PAGE_KEYS: usize = 512;

/// Keys of one partition that are to be deleted.
struct DeletePage {
    partition: PartitionRef,
    deletes: Vec<KeyWrite>,
    /// `None`: no keys follow.
    rest: Option<Rest>,
    /// How much longer than the fastest page it took to list.
    delay: Duration,
}

impl Client {
    /// [`Client::delete_prefix`], which tells `progress` from time to time how many keys it has deleted.
    #[doc(hidden)]
    pub fn delete_prefix_telling<'a>(
        &self,
        prefix: Vec<u8>,
        progress: &'a (dyn Fn(u64) + Sync),
    ) -> Boxed<'a, Result<u64, BulkError>> {
        // A stale list could lack a key that was written before the call.
        let client = self.with(|options| options.consistency = Consistency::Linearizable);
        boxed(async move {
            let deletion = PrefixDeletion {
                client: &client,
                lister: Lister::new(&client, prefix.clone(), false, ListBudget::default()),
                batches: Batches::new(&client),
                tally: KeyTally::default(),
                fastest_list: FastestTime::default(),
                fastest_delete: FastestTime::default(),
                progress,
            };
            if let Err(error) = deletion.run(prefix).await {
                deletion.tally.fail(error);
            }
            deletion.tally.finish()
        })
    }
}

struct PrefixDeletion<'a> {
    client: &'a Client,
    batches: Batches,
    lister: Lister,
    tally: KeyTally,
    fastest_list: FastestTime,
    fastest_delete: FastestTime,
    progress: &'a (dyn Fn(u64) + Sync),
}

impl PrefixDeletion<'_> {
    async fn run(&self, prefix: Vec<u8>) -> Result<(), Error> {
        // A prefix has the limits of a key, so an empty one is refused.
        Query::Get { key: prefix }.check()?;
        let partitions: Vec<_> = self.client.known_view().await?.partitions().collect();
        let bytes = MAX_PAGE_BYTES.min(FIRST_PAGES_BYTES / partitions.len());
        let lists = partitions.into_iter().map(|partition| self.list(partition, Rest::default(), bytes));
        let mut first: Vec<_> =
            try_join_all(CONCURRENT_SMALL_BATCHES, lists).await?.into_iter().flatten().collect();
        first.retain(|page| !page.deletes.is_empty() || page.rest.is_some());
        let (count, mut each) = (first.len(), Vec::new());
        for page in first {
            each.push(self.delete_from(page, bytes, count));
        }
        join_all(CONCURRENT_SMALL_BATCHES, each).await;
        Ok(())
    }

    /// Deletes the keys of a page of so many bytes, and of all that follow it in its partition, which is one of so many.
    async fn delete_from(&self, first: DeletePage, mut bytes: usize, partitions: usize) {
        let mut open = vec![first];
        while let Some(DeletePage { partition, deletes, rest, mut delay }) = open.pop() {
            if !deletes.is_empty() {
                let began = self.client.now();
                self.batches.write_to(&self.tally, partition, deletes.iter().collect(), partitions).await;
                delay = delay.max(self.fastest_delete.delay_of(self.client.now().since(began)));
            }
            drop(deletes);
            (self.progress)(self.tally.done());
            if let Some(rest) = rest.filter(|_| !self.tally.has_failed()) {
                bytes = next_page_bytes(bytes, delay).max(rest.needed());
                match self.list(partition, rest, bytes).await {
                    Ok(pages) => open.extend(pages),
                    Err(error) => self.tally.fail(error),
                }
            }
        }
    }

    /// The next page of a partition, or one of each of its parts after a split.
    async fn list(
        &self,
        partition: PartitionRef,
        rest: Rest,
        bytes: usize,
    ) -> Result<Vec<DeletePage>, Error> {
        let (rest, size) = (&rest, PageSize::new(PAGE_KEYS, bytes));
        let list = |partition| async move {
            let began = self.client.now();
            let page = self.lister.page(partition, rest, size).await?;
            let delete = |(key, _)| (Key::from(key), Change::Delete { token: None });
            Ok(DeletePage {
                partition,
                deletes: page.entries.into_iter().map(delete).collect(),
                rest: page.rest,
                delay: self.fastest_list.delay_of(self.client.now().since(began)),
            })
        };
        partition.in_parts(list).await
    }
}
