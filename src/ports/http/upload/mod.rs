//! Reads the bodies of requests, within a [`budget`] of memory that all of them share.
//!
//! The first [`OWN_BYTES`] of a body need no room, so small requests never wait. A client may give up while its body waits
//! for room, and then write the key again. Its FIN is behind the rest of the body, so a request that has waited reads
//! the whole body, and is dropped if a FIN follows.

mod budget;
#[cfg(test)]
mod tests;
mod wrapping;

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use hyper::body::{Body, Bytes, Incoming};
use tokio::time::{Instant, timeout_at};

use super::response::Problem;
use super::socket::ClientEnd;
use budget::Room;
pub(super) use budget::UploadBudget;
pub(super) use wrapping::check_plain;

/// Time in which a client must send the body of a request, without its waits for room.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes of each body that are read without room.
const OWN_BYTES: usize = 16 * 1024;

/// The body of a request. It keeps its room until it is dropped, because the bytes live on in the write that they make.
#[derive(Debug)]
pub(super) struct Upload<'a, B = Incoming> {
    body: B,
    budget: &'a UploadBudget,
    client: &'a ClientEnd,
    room: Option<Room<'a>>,
    has_ended: bool,
}

impl<'a, B: Body<Data = Bytes, Error: std::fmt::Display> + Unpin> Upload<'a, B> {
    pub(super) fn new(body: B, budget: &'a UploadBudget, client: &'a ClientEnd) -> Self {
        Self { body, budget, client, room: None, has_ended: false }
    }

    /// Whether the request has no body.
    pub(super) fn is_empty(&self) -> bool {
        self.body.is_end_stream()
    }

    /// Whether the client has nothing more to send.
    pub(super) fn is_read(&self) -> bool {
        self.has_ended || self.is_empty()
    }

    /// The length of the body. One in chunks doesn't say it.
    pub(super) fn announced(&self) -> Option<u64> {
        self.body.size_hint().exact()
    }

    /// The next bytes of a body that is streamed, and so needs no room. Only each pause has a limit.
    pub(super) async fn next_piece(&mut self) -> Result<Option<Bytes>, Problem> {
        self.next(Instant::now() + BODY_TIMEOUT).await
    }

    /// Fails if the client has given up a request that had to wait.
    pub(super) async fn check_client(&mut self) -> Result<(), Problem> {
        if self.client.has_closed().await {
            return Err(Problem::bad_request(
                "the client closed the connection while its body waited to be read",
            ));
        }
        Ok(())
    }

    /// Reads a body of at most `limit` bytes.
    pub(super) async fn read(&mut self, limit: usize) -> Result<Vec<u8>, Problem> {
        let announced = self.announced().map(|it| usize::try_from(it).unwrap_or(usize::MAX));
        let most = announced.unwrap_or(limit);
        if most > limit {
            return Err(Problem::too_large(limit));
        }
        let mut bytes = Vec::new();
        let mut length = 0;
        let mut deadline = Instant::now() + BODY_TIMEOUT;
        while let Some(data) = self.next(deadline).await? {
            length += data.len();
            if length > limit {
                return Err(Problem::too_large(limit));
            }
            if length > OWN_BYTES {
                let began = Instant::now();
                let room = self.room.get_or_insert_with(|| self.budget.room());
                room.grow_to(length - OWN_BYTES, most - OWN_BYTES).await;
                deadline += began.elapsed();
            }
            bytes.extend_from_slice(&data);
        }
        if self.room.as_ref().is_some_and(Room::has_waited) {
            self.check_client().await?;
        }
        Ok(bytes)
    }

    async fn next(&mut self, deadline: Instant) -> Result<Option<Bytes>, Problem> {
        let frame =
            timeout_at(deadline, poll_fn(|context| Pin::new(&mut self.body).poll_frame(context))).await;
        let frame = frame.map_err(|_| Problem::too_slow(BODY_TIMEOUT))?.transpose();
        let frame = frame.map_err(|error| Problem::bad_request(format!("the body broke off: {error}")))?;
        self.has_ended = frame.is_none();
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}
