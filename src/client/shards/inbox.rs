//! What a member keeps of its calls: those that wait for the function of their shard, and the results to be sent.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};

use super::pool::shard_of;
use super::rules::{CALL_BYTES, MAX_OPEN_CALLS, take_room};
use roundtable_core::id::{FencingToken, NodeId};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_ring::PartitionCount;
use roundtable_wire::{CallResult, ShardCall};

/// The most requests that wait for the function of one shard.
pub(super) const MAX_WAITING_REQUESTS: usize = 1024;
/// A member's memory for requests without an answer. It has as much again for results that it has not sent.
const MAX_HELD_BYTES: usize = 64 * 1024 * 1024;
/// A request counts with at least this much, so that a share of the memory is also a share of the node's open calls.
const MIN_REQUEST_BYTES: usize = MAX_HELD_BYTES / MAX_OPEN_CALLS;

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
    traffic: Arc<Traffic>,
}

/// The requests of one run of a shard's function.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// The memory of those without an answer.
    held_bytes: AtomicUsize,
    has_answered: AtomicBool,
}

impl Traffic {
    /// Whether the function has shown that it works.
    pub(super) fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Relaxed)
    }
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
    room: Option<(OwnedSemaphorePermit, Arc<Traffic>)>,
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
    pub(super) fn open(&self, shard: u32, token: FencingToken, traffic: Arc<Traffic>) -> Arc<Notify> {
        let news = Arc::new(Notify::new());
        lock(&self.shards)
            .insert(shard, OpenShard { token, waiting: VecDeque::new(), news: Arc::clone(&news), traffic });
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
        let bytes = (CALL_BYTES + key.len() + body.len()).max(MIN_REQUEST_BYTES);
        let outbox = Arc::clone(&self.outbox);
        let mut call =
            Delivery { key, body, result: CallResult::NotOwner, deadline, node, id, outbox, room: None };
        let mut shards = lock(&self.shards);
        let Some(open) = shards.get_mut(&shard).filter(|open| open.token.0 == token) else {
            return call.end(CallResult::NotOwner);
        };
        let Some(room) = self.room_for(open, bytes) else { return call.end(CallResult::Busy) };
        open.traffic.held_bytes.fetch_add(bytes, Ordering::Relaxed);
        call.room = Some((room, Arc::clone(&open.traffic)));
        open.waiting.push_back(call);
        open.news.notify_one();
    }

    /// A shard may hold half as much memory as is still free. So several slow shards, too, leave room for the others.
    fn room_for(&self, open: &OpenShard, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let held = open.traffic.held_bytes.load(Ordering::Relaxed);
        let is_fair = held <= self.room.available_permits() / 2 || self.count.get() == 1;
        if is_fair && open.waiting.len() < MAX_WAITING_REQUESTS { take_room(&self.room, bytes) } else { None }
    }

    /// The number of calls that no function has taken yet.
    pub(super) fn waiting(&self) -> usize {
        lock(&self.shards).values().map(|open| open.waiting.len()).sum()
    }

    /// Whether the function of this shard runs, and has answered a request.
    pub(super) fn is_served(&self, shard: u32) -> bool {
        lock(&self.shards).get(&shard).is_some_and(|open| open.traffic.has_answered())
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
        if let Some((room, traffic)) = &self.room {
            traffic.held_bytes.fetch_sub(room.num_permits(), Ordering::Relaxed);
            traffic.has_answered.fetch_or(matches!(result, CallResult::Answered(_)), Ordering::Relaxed);
        }
        let unsent = Unsent { node: self.node, id: self.id, result, outbox: Arc::clone(&self.outbox) };
        self.outbox.bytes.fetch_add(unsent.bytes(), Ordering::Relaxed);
        // The member may have ended.
        drop(self.outbox.results.send(unsent));
    }
}

impl Unsent {
    pub(super) fn bytes(&self) -> usize {
        CALL_BYTES
            + match &self.result {
                CallResult::Answered(answer) => answer.len(),
                CallResult::Invalid(why) | CallResult::Unanswered(why) => why.len(),
                CallResult::NotOwner | CallResult::Busy => 0,
            }
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.outbox.bytes.fetch_sub(self.bytes(), Ordering::Relaxed);
    }
}
