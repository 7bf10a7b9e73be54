//! What a member keeps of its calls: those that wait for the function of their shard, and the results to be sent.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};

use super::pool::shard_of;
use super::queues::{CALL_BYTES, take_room};
use roundtable_core::id::{FencingToken, NodeId};
use roundtable_core::ring::PartitionCount;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{CallResult, ShardCall};

/// The most requests that wait for the function of one shard. So a slow shard leaves room for the member's others.
pub(super) const MAX_WAITING_REQUESTS: usize = 1024;
/// A member's memory for requests without an answer. It has as much again for results that it has not sent.
const MAX_HELD_BYTES: usize = 64 * 1024 * 1024;

/// The calls of one member.
#[derive(Debug)]
pub(super) struct Inbox {
    count: PartitionCount,
    /// The shards that take calls.
    shards: Mutex<BTreeMap<u32, OpenShard>>,
    room: Arc<Semaphore>,
    outbox: Arc<Outbox>,
}

#[derive(Debug)]
struct OpenShard {
    token: FencingToken,
    waiting: VecDeque<Delivery>,
    news: Arc<Notify>,
}

#[derive(Debug)]
struct Outbox {
    results: mpsc::UnboundedSender<Unsent>,
    /// The size of the results that have not been sent. Above [`MAX_HELD_BYTES`], no function gets another call.
    bytes: AtomicUsize,
}

/// A result on its way to the node that has its caller.
#[derive(Debug)]
pub(super) struct Unsent {
    pub(super) node: NodeId,
    pub(super) id: u64,
    pub(super) result: CallResult,
    outbox: Arc<Outbox>,
}

/// A call that this member has fetched. Dropping it sends its result, so none is forgotten.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) key: Bytes,
    pub(super) body: Bytes,
    /// What the caller is told if the call is dropped now.
    pub(super) result: CallResult,
    deadline: Timestamp,
    node: NodeId,
    id: u64,
    outbox: Arc<Outbox>,
    room: Option<OwnedSemaphorePermit>,
}

/// The shard takes no more calls.
pub(super) struct Closed;

impl Inbox {
    /// An inbox, and the results of its calls. Those end when the inbox and all calls are dropped.
    #[expect(clippy::disallowed_methods, reason = "`Outbox::bytes` bounds the results")]
    pub(super) fn new(count: PartitionCount) -> (Self, mpsc::UnboundedReceiver<Unsent>) {
        let (results, unsent) = mpsc::unbounded_channel();
        let outbox = Arc::new(Outbox { results, bytes: AtomicUsize::new(0) });
        (
            Self { count, shards: Mutex::default(), room: Arc::new(Semaphore::new(MAX_HELD_BYTES)), outbox },
            unsent,
        )
    }

    /// Lets a shard take calls with this token. Returns what is notified when one arrives.
    pub(super) fn open(&self, shard: u32, token: FencingToken) -> Arc<Notify> {
        let news = Arc::new(Notify::new());
        lock(&self.shards)
            .insert(shard, OpenShard { token, waiting: VecDeque::new(), news: Arc::clone(&news) });
        news
    }

    /// Refuses the waiting calls of a shard, and all later ones.
    pub(super) fn close(&self, shard: u32) {
        lock(&self.shards).remove(&shard);
    }

    /// Queues a call that was fetched from `node`, or refuses it.
    pub(super) fn accept(&self, node: NodeId, call: ShardCall, deadline: Timestamp) {
        let ShardCall { id, token, key, body, .. } = call;
        // By this member's number of shards, whichever the caller believes in.
        let shard = shard_of(&key, self.count);
        let room = take_room(&self.room, CALL_BYTES + key.len() + body.len());
        let outbox = Arc::clone(&self.outbox);
        let call = Delivery { key, body, result: CallResult::NotOwner, deadline, node, id, outbox, room };
        match lock(&self.shards).get_mut(&shard).filter(|open| open.token.0 == token) {
            Some(open) if call.room.is_some() && open.waiting.len() < MAX_WAITING_REQUESTS => {
                open.waiting.push_back(call);
                open.news.notify_one();
            }
            Some(_) => call.end(CallResult::Busy),
            None => call.end(CallResult::NotOwner),
        }
    }

    /// The next call for the owner with this token, if its caller still waits.
    pub(super) fn take(
        &self,
        shard: u32,
        token: FencingToken,
        now: Timestamp,
    ) -> Result<Option<Delivery>, Closed> {
        let mut shards = lock(&self.shards);
        let open = shards.get_mut(&shard).filter(|open| open.token == token).ok_or(Closed)?;
        while let Some(call) = open.waiting.pop_front() {
            if now < call.deadline && self.outbox.bytes.load(Ordering::Relaxed) <= MAX_HELD_BYTES {
                return Ok(Some(call));
            }
            call.end(CallResult::Busy);
        }
        Ok(None)
    }

    /// Refuses the calls whose time is over, so that their callers learn that they were not handled. Returns whether
    /// others still wait.
    pub(super) fn expire(&self, now: Timestamp) -> bool {
        let mut is_waiting = false;
        for open in lock(&self.shards).values_mut() {
            open.waiting.retain_mut(|call| {
                if now >= call.deadline {
                    call.result = CallResult::Busy;
                }
                now < call.deadline
            });
            is_waiting |= !open.waiting.is_empty();
        }
        is_waiting
    }
}

impl Drop for OpenShard {
    fn drop(&mut self) {
        self.news.notify_one();
    }
}

impl Delivery {
    pub(super) fn end(mut self, result: CallResult) {
        self.result = result;
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        let result = std::mem::replace(&mut self.result, CallResult::NotOwner);
        let unsent = Unsent { node: self.node, id: self.id, result, outbox: Arc::clone(&self.outbox) };
        self.outbox.bytes.fetch_add(unsent.bytes(), Ordering::Relaxed);
        // The member may have ended.
        drop(self.outbox.results.send(unsent));
    }
}

impl Unsent {
    pub(super) fn bytes(&self) -> usize {
        CALL_BYTES + if let CallResult::Answered(answer) = &self.result { answer.len() } else { 0 }
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.outbox.bytes.fetch_sub(self.bytes(), Ordering::Relaxed);
    }
}
