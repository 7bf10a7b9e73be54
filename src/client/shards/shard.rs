//! What the function of a shard sees: the shard, and its requests.

use std::fmt;
use std::sync::{Arc, Weak};

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::error::FAILED;
use super::inbox::{Delivery, Inbox};
use super::{MAX_SHARD_BODY_BYTES, shortened};
use crate::handle::Clock;
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::kv::values::exact_json;
use crate::locks::{Held, LockGuard};
use roundtable_core::id::FencingToken;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_wire::CallResult;

/// The longest error that a caller gets.
const MAX_ERROR_BYTES: usize = 4096;

/// A shard that this process owns: the argument of the function of [`Shards::serve`](super::Shards::serve).
pub struct Shard {
    pub(super) number: u32,
    pub(super) token: FencingToken,
    pub(super) held: Held,
    /// Weak, like `inbox`: a shard or a request that outlives its function must not hold up the next owner.
    pub(super) lock: Weak<LockGuard>,
    pub(super) inbox: Weak<Inbox>,
    pub(super) news: Arc<Notify>,
    pub(super) closing: CancellationToken,
    pub(super) clock: Clock,
}

fn is_held(lock: &Weak<LockGuard>) -> bool {
    lock.upgrade().is_some_and(|lock| lock.is_held()) || planted(Mutation::ShardKeptAfterLease)
}

impl Shard {
    /// The number of the shard, from 0.
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Writes that commit only while this process owns the shard, so that the next owner reads all of them.
    pub fn held(&self) -> Held {
        self.held.clone()
    }

    /// The fencing token: higher than that of every earlier owner.
    pub fn token(&self) -> FencingToken {
        self.token
    }

    /// Waits for the next request. `None`: the shard moves to another member; answer the requests that you have, save, and
    /// return. Cancelling the future loses no request.
    pub async fn next(&mut self) -> Option<ShardRequest> {
        loop {
            let inbox = self.inbox.upgrade().filter(|_| is_held(&self.lock))?;
            if let Some(mut call) = inbox.take(self.number, self.token, (self.clock)()).ok()? {
                call.result = CallResult::Unanswered("the owner has failed, or dropped it".to_owned());
                return Some(ShardRequest { call, lock: Weak::clone(&self.lock) });
            }
            drop(inbox);
            self.news.notified().await;
        }
    }

    /// [`Shard::next`] for requests of [`Shards::request_json`](super::Shards::request_json). It refuses those that are not
    /// the JSON of a `T`, and tells their callers why.
    pub async fn next_json<T: DeserializeOwned>(&mut self) -> Option<(T, ShardRequest)> {
        loop {
            let request = self.next().await?;
            match serde_json::from_slice(request.body()) {
                Ok(value) => return Some((value, request)),
                Err(error) => {
                    let why = format!("the request is not the JSON that the owner takes: {error}");
                    // The error may quote the whole request.
                    request.call.end(CallResult::Invalid(why.chars().take(200).collect()));
                }
            }
        }
    }

    /// Waits until the shard moves to another member, for a function that reads no requests. Cancelling it has no effect.
    pub fn closing(&self) -> impl Future<Output = ()> + Send + use<> {
        self.closing.clone().cancelled_owned()
    }

    /// The shard's lock. The next owner begins only after it is dropped.
    #[doc(hidden)]
    pub fn lock(&self) -> Option<Arc<LockGuard>> {
        self.lock.upgrade()
    }
}

impl fmt::Debug for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shard")
            .field("number", &self.number)
            .field("token", &self.token)
            .finish_non_exhaustive()
    }
}

/// A request to a shard. If it is dropped without a reply, its caller learns that it may have been handled.
#[must_use = "its caller waits for a reply"]
pub struct ShardRequest {
    call: Delivery,
    lock: Weak<LockGuard>,
}

impl ShardRequest {
    /// The key that selected this shard.
    pub fn key(&self) -> &[u8] {
        &self.call.key
    }

    /// What the caller has sent.
    pub fn body(&self) -> &[u8] {
        &self.call.body
    }

    /// Answers with at most 1 MiB. The answer is withheld if the shard's lock is lost, since it could be outdated. The caller
    /// then learns that the request may have been handled, as it does if the answer is too long.
    pub fn reply<A>(self, answer: impl IntoBytes<A>) {
        let answer = bytes_of(answer);
        self.end(if answer.len() > MAX_SHARD_BODY_BYTES {
            let size = answer.len();
            CallResult::Unanswered(format!(
                "its answer has {size} bytes, at most {MAX_SHARD_BODY_BYTES} are allowed"
            ))
        } else {
            CallResult::Answered(answer.into())
        });
    }

    /// Answers with an error, which the caller gets as [`ShardError::Failed`](super::ShardError::Failed), cut to 4 KiB. The
    /// shard goes on, whereas an error that the function returns ends it for all its keys.
    pub fn fail(self, error: impl fmt::Display) {
        self.end(CallResult::Unanswered([FAILED, shortened(&error.to_string(), MAX_ERROR_BYTES)].concat()));
    }

    fn end(self, result: CallResult) {
        let lost = || CallResult::Unanswered("the owner lost the shard before it answered".to_owned());
        self.call.end(if is_held(&self.lock) { result } else { lost() });
    }

    /// [`ShardRequest::reply`] with the JSON of a value. If it has none, the caller is told so.
    pub fn reply_json(self, answer: &impl Serialize) {
        match exact_json(answer) {
            Ok(answer) => self.reply(answer),
            Err(error) => self.call.end(CallResult::Unanswered(format!("its answer has no JSON: {error}"))),
        }
    }
}

impl fmt::Debug for ShardRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardRequest")
            .field("key", &String::from_utf8_lossy(self.key()))
            .finish_non_exhaustive()
    }
}
