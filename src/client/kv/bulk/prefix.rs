//! Deletes the keys with a prefix.
//!
//! Each partition lists a page of names, deletes them in batches, and lists the next page. So nothing is merged, and the
//! listing goes no faster than the deletes. A page with its deletes is one transfer on the job's link. All partitions must have sent their first page before any key is deleted: one
//! without a quorum then stops the call while all keys are still there.

use std::time::Duration;

use super::batches::{Batches, BulkJob as _};
use super::link::CONCURRENT_PARTITIONS;
use super::tally::{BulkError, KeyTally, KeyWrite};
use crate::handle::{Client, Error};
use crate::kv::listing::{FIRST_PAGES_BYTES, ListBudget, Lister, Rest};
use crate::routing::map::PartitionRef;
use roundtable_core::future::{Boxed, boxed, try_join_all};
use roundtable_core::state_machine::logged::Change;
use roundtable_core::state_machine::{Key, PageSize, Query};
use roundtable_core::wire::Consistency;

/// The most keys of a page. A leader remembers eight times as many for the clients that listen to events.
const PAGE_KEYS: usize = 512;
/// Room for as many keys of 32 bytes as a page may have, or for some of the longest keys.
const MAX_PAGE_BYTES: usize = 64 * 1024;

/// Keys of one partition that are to be deleted.
struct DeletePage {
    partition: PartitionRef,
    deletes: Vec<KeyWrite>,
    /// `None`: no keys follow.
    rest: Option<Rest>,
}

impl DeletePage {
    fn bytes(&self) -> usize {
        self.deletes.iter().map(|(key, _)| PageSize::of_entry(&key.name, 0)).sum()
    }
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
            try_join_all(CONCURRENT_PARTITIONS, lists).await?.into_iter().flatten().collect();
        first.retain(|page| !page.deletes.is_empty() || page.rest.is_some());
        let (count, mut each) = (first.len(), Vec::new());
        for page in first {
            each.push(boxed(self.delete_from(page, count)));
        }
        self.batches.link.share(each).await;
        Ok(())
    }

    /// Deletes the keys of a page, and of all that follow it in its partition, which is one of so many.
    async fn delete_from(&self, first: DeletePage, partitions: usize) {
        let link = &self.batches.link;
        link.room().await;
        let (transfer, partition) = (link.begin(first.bytes(), self.client.now()), first.partition);
        let mut open = Vec::from_iter(self.delete(first, partitions).await);
        // Without its listing, its bytes would make a link that is slow only towards the client look fast.
        transfer.finish(0, self.path(partition), self.client.now());
        while let Some((partition, rest)) = open.pop() {
            let room = link.room().await.min(MAX_PAGE_BYTES).max(rest.needed());
            if self.tally.has_failed() {
                return;
            }
            let transfer = link.begin(room, self.client.now());
            let pages = match self.list(partition, rest, room).await {
                Ok(pages) => pages,
                Err(error) => return self.tally.fail(error),
            };
            let bytes = pages.iter().map(DeletePage::bytes).sum();
            for page in pages {
                open.extend(self.delete(page, partitions).await);
            }
            transfer.finish(bytes, self.path(partition), self.client.now());
        }
    }

    /// The time of a page and its deletes without any queue, at most.
    fn path(&self, partition: PartitionRef) -> Duration {
        2 * self.batches.lone_time(partition)
    }

    /// Deletes the keys of a page. Returns where its list goes on.
    async fn delete(&self, page: DeletePage, partitions: usize) -> Option<(PartitionRef, Rest)> {
        let DeletePage { partition, deletes, rest } = page;
        self.batches.write_to(&self.tally, partition, deletes.iter().collect(), partitions, None).await;
        (self.progress)(self.tally.done());
        Some((partition, rest?))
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
            let page = self.lister.page(partition, rest, size).await?;
            let delete = |(key, _)| (Key::from(key), Change::Delete { token: None });
            Ok(DeletePage {
                partition,
                deletes: page.entries.into_iter().map(delete).collect(),
                rest: page.rest,
            })
        };
        partition.in_parts(list).await
    }
}
