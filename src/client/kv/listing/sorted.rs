//! Merges the pages of all partitions in key order.
//!
//! The listing returns the least key that it holds, unless a partition may have a lower one. Then it fetches a *round*:
//! that partition's next page, and those of all others that run low. The partitions share a *window*: the bytes that the
//! budget grants and the link carries in time, and twice the keys that the caller still wants.

use std::cmp::Ordering;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};
use std::mem::take;

use futures::{StreamExt, TryStreamExt, stream};

use super::{ListBudget, Lister, Rest, Room, bytes_of};
use crate::handle::{Client, Error};
use crate::kv::Entries;
use crate::routing::map::PartitionRef;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_net::future::try_join_all;
use roundtable_state_machine::{Entry, PageSize, Query};

/// What a partition may send in the first round if its share is less than one key. A small key then saves a round.
const SMALL_PAGE_BYTES: usize = 512;
/// Partitions that a round asks at the same time.
const CONCURRENT_PAGES: usize = 64;

/// What a caller wants of the keys with a prefix.
#[derive(Debug, Default)]
pub struct ListOptions {
    /// Only the keys after this one.
    pub after: Vec<u8>,
    /// It takes at most so many keys.
    pub limit: Option<usize>,
    /// It needs no values, and ignores those that come.
    pub names_only: bool,
    /// The memory that the listing may use.
    pub budget: ListBudget,
    /// Only the keys of these partitions.
    pub partitions: Option<Vec<PartitionRef>>,
}

/// Streams the keys that the client can show.
pub(crate) fn sorted(client: Client, prefix: Vec<u8>, options: ListOptions) -> Entries {
    stream::once(Merge::begin(client, prefix, options))
        .map_ok(|merge| stream::try_unfold(merge, Merge::next))
        .try_flatten()
        .boxed()
}

/// What is known of one partition.
// Invariant: it holds an entry, or has a rest.
struct Part {
    partition: PartitionRef,
    held: VecDeque<(Vec<u8>, Entry)>,
    rest: Option<Rest>,
}

impl Part {
    /// It has no lower key.
    fn least(&self) -> &[u8] {
        self.held
            .front()
            .map(|(key, _)| key)
            .or(self.rest.as_ref().map(|rest| &rest.next))
            .map_or(&[], |key| key)
    }

    fn held_bytes(&self) -> usize {
        self.held.iter().map(bytes_of).sum()
    }

    /// Drops its entries, to fetch them again.
    fn forget(&mut self) {
        if let Some(first) = take(&mut self.held).pop_front() {
            self.rest = Some(Rest { after: Vec::new(), next_bytes: bytes_of(&first), next: first.0 });
        }
    }
}

/// The part with the least key is the greatest.
impl Ord for Part {
    fn cmp(&self, other: &Self) -> Ordering {
        other.least().cmp(self.least())
    }
}

impl PartialOrd for Part {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Part {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Part {}

struct Merge {
    client: Client,
    lister: Lister,
    parts: BinaryHeap<Part>,
    /// The last key that was passed. A key that has appeared before it since is not fetched.
    last: Vec<u8>,
    /// Keys that the caller still wants.
    left: usize,
    room: Option<Room>,
    /// The partition that the last round was for.
    awaited: Option<PartitionRef>,
}

impl Merge {
    async fn begin(client: Client, prefix: Vec<u8>, options: ListOptions) -> Result<Self, Error> {
        let ListOptions { after, limit, names_only, budget, partitions } = options;
        Query::List {
            prefix: prefix.clone(),
            after: after.clone(),
            size: PageSize::new(0, 0),
            with_values: false,
        }
        .check()?;
        let part = |partition| Part { partition, held: VecDeque::new(), rest: Some(Rest::default()) };
        let partitions = match partitions {
            Some(partitions) => partitions,
            None => client.internal().known_view().await?.partitions().collect(),
        };
        Ok(Self {
            parts: partitions.into_iter().map(part).collect(),
            lister: Lister::new(&client, prefix, !names_only, budget),
            client,
            last: after,
            left: limit.unwrap_or(usize::MAX),
            room: None,
            awaited: None,
        })
    }

    async fn next(mut self) -> Result<Option<((Vec<u8>, Entry), Self)>, Error> {
        while self.left > 0 && !self.parts.is_empty() {
            match self.pop() {
                Some((key, entry)) if self.client.can_show(&entry) => {
                    self.left -= 1;
                    return Ok(Some(((key, entry), self)));
                }
                Some(_) => {}
                None => Box::pin(self.fetch_round()).await?,
            }
        }
        Ok(None)
    }

    /// The least key. `None`: it has yet to be fetched.
    fn pop(&mut self) -> Option<(Vec<u8>, Entry)> {
        let mut part = self.parts.peek_mut()?;
        let (key, entry) = part.held.pop_front()?;
        if let Some(room) = &mut self.room {
            room.release(PageSize::of_entry(&key, entry.value.len()));
        }
        if part.held.is_empty() && part.rest.is_none() {
            PeekMut::pop(part);
        }
        debug_assert!(self.last < key);
        self.last.clone_from(&key);
        Some((key, entry))
    }

    async fn fetch_round(&mut self) -> Result<(), Error> {
        let mut parts = take(&mut self.parts).into_sorted_vec();
        parts.reverse();
        let mut room = self.reserve(&mut parts).await;
        let sizes = self.sizes(&parts, room.bytes());
        let lister = &self.lister;
        let last = &self.last;
        let fetches = parts.into_iter().zip(sizes).map(|(part, size)| refill(lister, part, size, last));
        self.parts = try_join_all(CONCURRENT_PAGES, fetches).await?.into_iter().flatten().collect();
        let held = self.parts.iter().map(Part::held_bytes).sum();
        room.shrink(held);
        self.room = Some(room);
        Ok(())
    }

    /// Room for what is held and for the first part's next entry, and as much more as the budget gives.
    async fn reserve(&mut self, parts: &mut [Part]) -> Room {
        self.room = None;
        let needed = parts[0].rest.as_ref().map_or(0, Rest::needed);
        let held: usize = parts.iter().map(Part::held_bytes).sum();
        if let Some(room) =
            self.lister.budget.try_reserve(held + needed, self.lister.window().saturating_add(held))
        {
            return room;
        }
        parts.iter_mut().for_each(Part::forget);
        self.lister.budget.reserve(needed, self.lister.window()).await
    }

    /// The page that each part gets in this round. They are in the order of their least keys.
    fn sizes(&mut self, parts: &[Part], bytes: usize) -> Vec<Option<PageSize>> {
        let keys = (self.left - 1).saturating_mul(2).max(1);
        let open = parts.iter().filter(|part| part.rest.is_some()).count();
        // The last quarter is for a partition that has many keys in a row, as with a common tag.
        let key_share = keys / open;
        let byte_share = bytes / 4 * 3 / open;
        let mut free_keys = keys.saturating_sub(parts.iter().map(|part| part.held.len()).sum());
        let mut free_bytes = bytes.saturating_sub(parts.iter().map(Part::held_bytes).sum());
        let awaited = parts[0].rest.as_ref().is_some_and(Rest::is_asked).then_some(parts[0].partition);
        let is_in_a_row = awaited.is_some() && std::mem::replace(&mut self.awaited, awaited) == awaited;
        let size = |(rank, part): (usize, &Part)| {
            let rest = part.rest.as_ref()?;
            let held_bytes = part.held_bytes();
            let (entries, page) = if !rest.is_asked() {
                (key_share.max(1), if key_share == 0 { byte_share.min(SMALL_PAGE_BYTES) } else { byte_share })
            } else if rank == 0 && is_in_a_row {
                (self.left, byte_share.max(bytes / 4).min(free_bytes).max(rest.needed()))
            } else if 2 * part.held.len() <= key_share && 2 * held_bytes <= byte_share {
                ((key_share - part.held.len()).max(1), (byte_share - held_bytes).max(rest.needed()))
            } else {
                return None;
            };
            let fits = entries <= free_keys && page <= free_bytes;
            (fits || rank == 0 || !rest.is_asked()).then(|| {
                free_keys = free_keys.saturating_sub(entries);
                free_bytes = free_bytes.saturating_sub(page);
                PageSize::new(entries, page)
            })
        };
        parts.iter().enumerate().map(size).collect()
    }
}

/// Adds a page to a part, if it gets one. Returns what becomes of the part: nothing, itself or its halves.
async fn refill(
    lister: &Lister,
    mut part: Part,
    size: Option<PageSize>,
    last: &[u8],
) -> Result<Vec<Part>, Error> {
    let (Some(rest), Some(size)) = (&mut part.rest, size) else { return Ok(vec![part]) };
    if rest.after[..] < *last {
        rest.after = last.to_vec();
    }
    match lister.page(part.partition, rest, size).await {
        Ok(page) => {
            part.held.extend(page.entries);
            part.rest = page.rest;
            Ok(if part.held.is_empty() && part.rest.is_none() { Vec::new() } else { vec![part] })
        }
        Err(Error::Split) => {
            part.forget();
            let halves = part.partition.halves()?.into_iter().take(if planted(Mutation::UpperHalfSkipped) {
                1
            } else {
                2
            });
            Ok(halves
                .map(|partition| Part { partition, held: VecDeque::new(), rest: part.rest.clone() })
                .collect())
        }
        Err(error) => Err(error),
    }
}
