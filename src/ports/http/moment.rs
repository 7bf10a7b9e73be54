//! All keys with a prefix, as they were at one moment, in one answer.
//!
//! No byte may be sent before the listing is checked, so the whole answer is in memory until its client has read it. Large
//! answers share a budget, and are refused beyond it.

use std::sync::Arc;

use hyper::StatusCode;
use hyper::body::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::HttpState;
use super::response::{Answer, JSON, Problem, whole};
use roundtable_client::internal::{Item, Storage, Wanted};
use roundtable_client::report::json::entry_json;
use roundtable_client::{Client, ScanError};

/// The longest answer.
const MAX_ANSWER_BYTES: usize = 8 * 1024 * 1024;
/// Bytes of each answer that the budget doesn't count.
const OWN_BYTES: usize = 64 * 1024;
/// The budget of a port.
pub(super) const BUDGET_BYTES: usize = 4 * MAX_ANSWER_BYTES;

/// Fails unless the prefix has at most `limit` keys.
pub(super) async fn list(
    site: &HttpState,
    client: &Client,
    prefix: &[u8],
    limit: usize,
) -> Result<Answer, Problem> {
    let wanted = Wanted { limit: Some(limit + 1), budget: site.lists.clone(), ..Wanted::prefix(prefix) };
    let storage = || Entries { budget: &site.moments, bytes: 0 };
    let listing = client.internal().of_all_kinds().internal().list_at_one_moment(&wanted, storage).await?;
    let mut text = Text::default();
    text.add(r#"{"entries":["#, &site.moments)?;
    for (count, found) in listing.enumerate() {
        let (key, entry) = found?;
        if count == limit {
            return Err(too_large(&format!("more than {limit} keys")));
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
) -> Result<OwnedSemaphorePermit, Problem> {
    if after > most {
        return Err(too_large(&format!("more than {} MiB of JSON", MAX_ANSWER_BYTES >> 20)));
    }
    let counted = after.saturating_sub(before.max(OWN_BYTES));
    let room = Arc::clone(budget).try_acquire_many_owned(u32::try_from(counted).unwrap_or(u32::MAX));
    let busy = "too many large atomic listings are under way: try again";
    room.map_err(|_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, busy))
}

/// The entries of a listing that is not complete yet.
struct Entries<'a> {
    budget: &'a Arc<Semaphore>,
    bytes: usize,
}

impl Storage for Entries<'_> {
    type Block = (Vec<Item>, OwnedSemaphorePermit);
    type Error = Problem;

    fn keep(&mut self, items: Vec<Item>, bytes: usize) -> Result<Self::Block, Problem> {
        // The second half is for keys that are fetched again.
        let room = room_for(self.bytes, self.bytes + bytes, 2 * MAX_ANSWER_BYTES, self.budget)?;
        self.bytes += bytes;
        Ok((items, room))
    }

    fn take(&mut self, (items, _): Self::Block) -> Result<Vec<Item>, Problem> {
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
    fn add(&mut self, more: &str, budget: &Arc<Semaphore>) -> Result<(), Problem> {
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

fn too_large(what: &str) -> Problem {
    Problem::bad_request(format!(
        "an atomic listing must fit into one answer, and this prefix has {what}: use a longer prefix, or `roundtable \
         export`"
    ))
}

impl From<ScanError> for Problem {
    fn from(error: ScanError) -> Self {
        match error {
            ScanError::Store(error) => error.into(),
            ScanError::KeptChanging => Self::new(StatusCode::CONFLICT, error.to_string()),
            _ => Self::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        }
    }
}

#[cfg(test)]
#[test]
fn large_answers_share_the_budget_until_they_are_dropped_and_small_ones_need_none() {
    let budget = Arc::new(Semaphore::new(BUDGET_BYTES));
    let answer = |bytes| {
        let mut text = Text::default();
        let added = text.add(&"x".repeat(bytes), &budget);
        added.map(|()| Bytes::from_owner(text)).map_err(|problem| problem.answer().status().as_u16())
    };
    assert_eq!(answer(MAX_ANSWER_BYTES + 1).err(), Some(400));
    let mut unread: Vec<_> = (0..4).map(|_| answer(MAX_ANSWER_BYTES).unwrap()).collect();
    assert_eq!([answer(MAX_ANSWER_BYTES).err(), answer(OWN_BYTES).err()], [Some(503), None]);
    unread.pop();
    assert!(answer(MAX_ANSWER_BYTES).is_ok());
}
