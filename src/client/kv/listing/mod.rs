//! Lists the keys with a prefix: for scans, pages, counts, deletes, exports, and the start of watches.
//!
//! **Problem.** Keys are spread by their hash, so each partition holds a part of any range. A full page of each would be
//! thousands of keys, also for a caller that wants ten.
//!
//! **Method.** The caller says how large a page may be, and the page names the key that follows it, with its size. So a
//! listing knows where each partition goes on without holding any of its keys. The memory for pages comes from a
//! [`ListBudget`], which all listings of a port share. `sorted` merges the pages; a watch takes them as they come.
//!
//! **Time.** The pages on their way fit a [`BatchWindow`], so a slow link gets small ones. The deadline counts from the
//! last page that has arrived, and a page that a node has announced may take up to a minute.

mod budget;
mod databases;
mod sorted;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex};

use tokio::sync::Semaphore;

pub use budget::ListBudget;
pub(crate) use budget::Room;
use budget::Tally;
pub use databases::{blank_entry, other_databases};
pub use sorted::ListOptions;
pub(crate) use sorted::sorted;

use crate::handle::{Client, Error, InternalClient};
use crate::routing::call::unexpected;
use crate::routing::map::{self, PartitionRef};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{Entry, MAX_SCAN_BYTES, PageSize, Query, QueryResult};
use roundtable_wire::overload::{BatchLimits, BatchWindow};

/// The first pages of all partitions together, for a caller that takes them as they come. They need no budget, and most
/// prefixes have no more.
const FIRST_PAGES_BYTES: usize = 64 * 1024;

/// Where the list of one partition goes on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Rest {
    /// The last key that was listed; empty: none.
    pub(crate) after: Vec<u8>,
    /// No key was between `after` and this one; empty: the partition was not asked yet.
    next: Vec<u8>,
    /// The size of the next entry, as far as it is known.
    next_bytes: usize,
}

impl Rest {
    pub(crate) fn is_asked(&self) -> bool {
        !self.next.is_empty()
    }

    /// The least size of the next page. With the margin, a value that keeps growing soon fits.
    fn needed(&self) -> usize {
        self.next_bytes + self.next_bytes / 4
    }
}

/// The next keys of one partition, of all kinds and in order.
#[derive(Debug, Default)]
pub(crate) struct Page {
    pub(crate) entries: Vec<(Vec<u8>, Entry)>,
    /// `None`: this was the last page.
    pub(crate) rest: Option<Rest>,
    /// The budget of its entries, unless the caller has reserved that.
    pub(crate) room: Option<Room>,
}

impl Page {
    /// The room that a caller keeps while it passes the entries on. The first is on its way at once.
    pub(crate) fn hand_over(&mut self) -> Option<Room> {
        let mut room = self.room.take()?;
        room.release(self.entries.first().map_or(0, bytes_of));
        Some(room)
    }
}

fn bytes_of((key, entry): &(Vec<u8>, Entry)) -> usize {
    PageSize::of_entry(key, entry.value.len())
}

/// How fast the pages of a listing arrive.
#[derive(Debug, Default)]
struct Progress {
    window: BatchWindow,
    last_page_at: Timestamp,
}

/// Reads the pages of one listing.
#[derive(Debug)]
pub(crate) struct Lister {
    client: Client,
    prefix: Vec<u8>,
    with_values: bool,
    budget: ListBudget,
    /// Held by the one page of [`Lister::next_page`] that may wait for the budget. Others only read ahead.
    waiting_page: Arc<Semaphore>,
    /// The bytes of those pages, on their way or held.
    tally: Tally,
    progress: Mutex<Progress>,
}

impl Lister {
    pub(crate) fn new(client: &Client, prefix: Vec<u8>, with_values: bool, budget: ListBudget) -> Self {
        Self {
            client: client.internal().of_all_kinds(),
            prefix,
            with_values,
            budget,
            waiting_page: Semaphore::new(1).into(),
            tally: Tally::default(),
            progress: Mutex::default(),
        }
    }

    /// The same with other limits of its window.
    pub(crate) fn within(self, limits: BatchLimits) -> Self {
        Self { progress: Progress { window: BatchWindow::new(limits), ..Progress::default() }.into(), ..self }
    }

    /// The bytes of pages that may be on their way.
    fn window(&self) -> usize {
        if planted(Mutation::ListingIgnoresTime) { usize::MAX } else { lock(&self.progress).window.bytes() }
    }

    /// The next page of one of so many partitions, as large as the budget, the window and `most_keys` allow.
    pub(crate) async fn next_page(
        &self,
        partition: PartitionRef,
        rest: &Rest,
        partitions: usize,
        most_keys: usize,
    ) -> Result<Page, Error> {
        if !rest.is_asked() {
            return self
                .page(partition, rest, PageSize::new(most_keys, FIRST_PAGES_BYTES / partitions))
                .await;
        }
        let mut room = self.reserve(rest.needed(), partitions).await.counted_in(&self.tally);
        let page = self.page(partition, rest, PageSize::new(most_keys, room.bytes())).await?;
        room.shrink(page.entries.iter().map(bytes_of).sum());
        Ok(Page { room: Some(room), ..page })
    }

    /// Room for a page of one of so many partitions, which share the window.
    async fn reserve(&self, needed: usize, partitions: usize) -> Room {
        let limit = || self.window().min(self.budget.spare());
        let wanted = || (limit() / partitions).min(MAX_SCAN_BYTES);
        let read_ahead = || {
            let fits = self.tally.bytes() + needed <= limit() && !planted(Mutation::WatchListsPageByPage);
            fits.then(|| self.budget.try_read_ahead(needed, wanted()))?
        };
        if let Some(room) = read_ahead() {
            return room;
        }
        let page_permit = Arc::clone(&self.waiting_page).acquire_owned().await.ok();
        match read_ahead() {
            Some(room) => room,
            None => self.budget.reserve(needed, wanted()).await.with_page_permit(page_permit),
        }
    }

    /// The next page of a partition. Fails with [`Error::Split`] if that is split.
    pub(crate) async fn page(
        &self,
        partition: PartitionRef,
        rest: &Rest,
        size: PageSize,
    ) -> Result<Page, Error> {
        if planted(Mutation::ListingIgnoresTime) {
            return self.request_page(&self.client, partition, rest, size).await;
        }
        let start = lock(&self.progress).window.begin(self.client.internal().now());
        let mut client = self.client.internal().for_bulk();
        loop {
            let result = self.request_page(&client, partition, rest, size).await;
            let mut progress = lock(&self.progress);
            let now = client.internal().now();
            let left = (progress.last_page_at + self.client.internal().deadline()).since(now);
            match result {
                Ok(page) => {
                    progress.window.finish(start, page.entries.iter().map(bytes_of).sum(), now);
                    progress.last_page_at = now;
                    return Ok(page);
                }
                // Other pages have had the link meanwhile.
                Err(Error::TimedOut) if left > self.client.internal().deadline() / 10 => {
                    client = client.with_deadline(left);
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn request_page(
        &self,
        client: &Client,
        partition: PartitionRef,
        rest: &Rest,
        size: PageSize,
    ) -> Result<Page, Error> {
        let prefix = self.prefix.clone();
        let after = rest.after.clone();
        let with_values = self.with_values;
        let query = Query::List { prefix, after, size, with_values };
        let QueryResult::Listed { entries, next } = client.internal().read_at(partition, query).await? else {
            return Err(unexpected());
        };
        // A page that makes no progress would be requested forever.
        let is_stuck = match (entries.first(), &next) {
            (Some((first, _)), _) => first[..] <= rest.after[..],
            (None, next) => size.entries > 0 && next.as_ref().is_some_and(|(_, bytes)| *bytes <= size.bytes),
        };
        if is_stuck {
            return Err(unexpected());
        }
        let entries: Vec<_> = entries.into_iter().map(|(key, entry)| (key.into_vec(), entry)).collect();
        let after = entries.last().map_or(&rest.after, |(key, _)| key);
        let rest = next.map(|(next, bytes)| Rest {
            after: after.clone(),
            next: next.into_vec(),
            next_bytes: bytes as usize,
        });
        Ok(Page { entries, rest, room: None })
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// The next keys of one partition that begin with `prefix`, in order, and whether more follow.
    /// Passes over envelopes, unless the client takes them. Only the last page can be empty.
    pub async fn page_of(
        self,
        partition: PartitionRef,
        prefix: &[u8],
        after: &[u8],
        limit: u32,
    ) -> Result<map::Page<Entry>, Error> {
        let read = |answer| {
            if let QueryResult::Listed { entries, next } = answer {
                Some((entries, next.is_some()))
            } else {
                None
            }
        };
        let client = self.of_all_kinds();
        let size = PageSize { entries: limit, bytes: u32::MAX };
        let mut after = after.to_vec();
        loop {
            let query =
                Query::List { prefix: prefix.to_vec(), after: after.clone(), size, with_values: true };
            let (mut entries, more) = client.read_page(partition, &after, &query, read).await?;
            after = entries.last().map_or_default(|(key, _)| key.clone());
            entries.retain(|(_, entry)| self.client.can_show(entry));
            if !entries.is_empty() || !more {
                return Ok((entries, more));
            }
        }
    }
}
