//! All keys with a prefix, or all elements of a large collection, as they were at one moment, in one answer.
//!
//! No byte may be sent before the listing is checked, so the whole answer is in memory until its client has read it. Large
//! answers share a budget, and are refused beyond it.

use std::sync::Arc;

use hyper::StatusCode;
use hyper::body::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::HttpState;
use super::response::{Answer, JSON, Problem, whole};
use roundtable_client::internal::{CollectionError, Item, Storage, Wanted};
use roundtable_client::report::json::{entry_json, readable};
use roundtable_client::{Client, Error, ScanError};
use roundtable_state_machine::collection::AnyEntry;

/// The longest answer.
const MAX_ANSWER_BYTES: usize = 8 * 1024 * 1024;
/// Bytes of each answer that the budget doesn't count.
const OWN_BYTES: usize = 64 * 1024;
/// The budget of a port.
pub(super) const BUDGET_BYTES: usize = 4 * MAX_ANSWER_BYTES;

/// Why there is no answer of one moment.
#[derive(Debug)]
pub(super) enum NoMoment {
    /// It exceeds this limit.
    TooLarge(String),
    /// Other answers have taken the budget.
    Busy,
    Failed(Problem),
}

/// A large collection as JSON, at the version of `entry`. `None`: it was deleted meanwhile.
pub(super) async fn collection(
    site: &HttpState,
    client: &Client,
    key: Vec<u8>,
    entry: AnyEntry,
) -> Result<Option<Answer>, Problem> {
    let too_large = || {
        let most = MAX_ANSWER_BYTES >> 20;
        Problem::bad_request(format!(
            "the collection has more than {most} MiB: use `roundtable get`, or a Redis client"
        ))
    };
    // Its size is not known yet, so it takes the room of the longest answer.
    let room =
        Arc::clone(&site.moments).acquire_many_owned(u32::try_from(MAX_ANSWER_BYTES).unwrap_or(u32::MAX));
    let room = tokio::time::timeout(client.internal().deadline(), room).await;
    let mut room = room.ok().and_then(Result::ok).ok_or(NoMoment::Busy)?;
    let entry = client.internal().whole(&key.into(), entry, MAX_ANSWER_BYTES, true).await;
    let entry = entry.map_err(|error| match error {
        CollectionError::Changed => Problem::new(StatusCode::CONFLICT, format!("{error}: try again")),
        CollectionError::TooLarge => too_large(),
        CollectionError::Store(error) => error.into(),
    })?;
    let Some(bytes) = entry.map(|entry| readable(&entry).into_owned()) else { return Ok(None) };
    let room = vec![room.split(bytes.len()).ok_or_else(too_large)?];
    Ok(Some(whole(StatusCode::OK, JSON, Bytes::from_owner(Text { bytes, room }))))
}

/// Fails unless the prefix has at most `limit` keys.
pub(super) async fn list(
    site: &HttpState,
    client: &Client,
    prefix: &[u8],
    limit: usize,
) -> Result<Answer, NoMoment> {
    let wanted = Wanted { limit: Some(limit + 1), budget: site.lists.clone(), ..Wanted::prefix(prefix) };
    let storage = || Entries { budget: &site.moments, bytes: 0 };
    let listing = client.internal().of_all_kinds().internal().list_at_one_moment(&wanted, storage).await?;
    let mut text = Text::default();
    text.add(r#"{"entries":["#, &site.moments)?;
    for (count, found) in listing.enumerate() {
        let (key, entry) = found?;
        if count == limit {
            return Err(NoMoment::TooLarge(format!("{limit} keys")));
        }
        let comma = if count == 0 { "" } else { "," };
        text.add(&format!("{comma}{}", entry_json(&key.name, &entry.into())), &site.moments)?;
    }
    text.add("],\"next\":null}\n", &site.moments)?;
    Ok(whole(StatusCode::OK, JSON, Bytes::from_owner(text)))
}

/// The share of the budget for something that grows from `before` to `after` bytes. It may reach `most`.
fn room_for(
    before: usize,
    after: usize,
    most: usize,
    budget: &Arc<Semaphore>,
) -> Result<OwnedSemaphorePermit, NoMoment> {
    if after > most {
        return Err(NoMoment::TooLarge(format!("{} MiB of JSON", MAX_ANSWER_BYTES >> 20)));
    }
    let counted = after.saturating_sub(before.max(OWN_BYTES));
    let room = Arc::clone(budget).try_acquire_many_owned(u32::try_from(counted).unwrap_or(u32::MAX));
    room.map_err(|_| NoMoment::Busy)
}

/// The entries of a listing that is not complete yet.
struct Entries<'a> {
    budget: &'a Arc<Semaphore>,
    bytes: usize,
}

impl Storage for Entries<'_> {
    type Block = (Vec<Item>, OwnedSemaphorePermit);
    type Error = NoMoment;

    fn keep(&mut self, items: Vec<Item>, bytes: usize) -> Result<Self::Block, NoMoment> {
        // The second half is for keys that are fetched again.
        let room = room_for(self.bytes, self.bytes + bytes, 2 * MAX_ANSWER_BYTES, self.budget)?;
        self.bytes += bytes;
        Ok((items, room))
    }

    fn take(&mut self, (items, _): Self::Block) -> Result<Vec<Item>, NoMoment> {
        Ok(items)
    }
}

/// An answer, with its share of the budget.
#[derive(Debug, Default)]
struct Text {
    bytes: Vec<u8>,
    room: Vec<OwnedSemaphorePermit>,
}

impl Text {
    fn add(&mut self, more: &str, budget: &Arc<Semaphore>) -> Result<(), NoMoment> {
        self.room.push(room_for(self.bytes.len(), self.bytes.len() + more.len(), MAX_ANSWER_BYTES, budget)?);
        self.bytes.extend_from_slice(more.as_bytes());
        Ok(())
    }
}

impl AsRef<[u8]> for Text {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl From<NoMoment> for Problem {
    fn from(why: NoMoment) -> Self {
        match why {
            NoMoment::TooLarge(limit) => Self::bad_request(format!(
                "an atomic listing must fit into one answer, and this prefix has more than {limit}: use a longer \
                 prefix, or `roundtable export`"
            )),
            NoMoment::Busy => {
                Self::new(StatusCode::SERVICE_UNAVAILABLE, "too many large answers are under way: try again")
            }
            NoMoment::Failed(problem) => problem,
        }
    }
}

impl From<Error> for NoMoment {
    fn from(error: Error) -> Self {
        Self::Failed(error.into())
    }
}

impl From<ScanError> for NoMoment {
    fn from(error: ScanError) -> Self {
        Self::Failed(match error {
            ScanError::Store(error) => error.into(),
            ScanError::KeptChanging => Problem::new(StatusCode::CONFLICT, error.to_string()),
            _ => Problem::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        })
    }
}

#[cfg(test)]
#[test]
fn large_answers_share_the_budget_until_they_are_dropped_and_small_ones_need_none() {
    let budget = Arc::new(Semaphore::new(BUDGET_BYTES));
    let answer = |bytes| {
        let mut text = Text::default();
        let added = text.add(&"x".repeat(bytes), &budget);
        added.map(|()| Bytes::from_owner(text)).map_err(|why| Problem::from(why).answer().status().as_u16())
    };
    assert_eq!(answer(MAX_ANSWER_BYTES + 1).err(), Some(400));
    let mut unread: Vec<_> = (0..4).map(|_| answer(MAX_ANSWER_BYTES).unwrap()).collect();
    assert_eq!([answer(MAX_ANSWER_BYTES).err(), answer(OWN_BYTES).err()], [Some(503), None]);
    unread.pop();
    assert!(answer(MAX_ANSWER_BYTES).is_ok());
}
