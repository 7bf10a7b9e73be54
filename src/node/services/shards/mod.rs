//! What a node keeps for the members of pools: the calls that wait to be fetched, and those that wait for a result.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, OnceCell, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::task::TaskTracker;

use roundtable_client::DEFAULT_DEADLINE;
use roundtable_client::internal::MAX_SHARD_BODY_BYTES;
use roundtable_client::internal::shard_rules::{
    BATCH_BYTES, CALL_BYTES, MAX_OPEN_CALLS, member_of, millis, take_room,
};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_net::NodeEnd;
use roundtable_net::future::{Boxed, boxed};
use roundtable_state_machine::{MAX_DEADLINE, MAX_KEY_BYTES};
use roundtable_wire::{
    CallResult, MAX_SHARD_CALLS, MAX_WAIT_MS, Refusal, Response, ShardCall, ShardMessage, ShardResponse,
};

/// The most members, of all pools, that fetch their requests at one node.
const MAX_SHARD_QUEUES: usize = 4096;
/// Memory for the calls of all members.
const MAX_QUEUED_BYTES: usize = 64 * 1024 * 1024;
/// A call that was not fetched for this long is refused: its member may be gone, and the caller should look for another.
const FETCH_LIMIT: Duration = Duration::from_millis(500);
/// How long after its timeout a call still waits for its result. Longer than its caller waits.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);
/// A queue is removed when its member has not fetched for this long.
const QUEUE_TTL: Duration = Duration::from_secs(10);
/// Time between two checks whether the fetched calls of a node that ends are answered.
const DRAIN_INTERVAL: Duration = Duration::from_millis(100);
/// A node that ends stays until no call has come for the first of these times, but at most for the second.
const LINGER: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(1));

/// The pool and the number of a member. The pool is part of it, because rights are for a pool.
type Address = (Bytes, u128);

/// The queues of a node.
#[derive(Debug)]
pub struct ShardQueues {
    queues: Mutex<BTreeMap<Address, Arc<Mutex<Queue>>>>,
    room: Arc<Semaphore>,
    /// The queues bound the number of these tasks, and how long each waits.
    tasks: TaskTracker,
    /// Tells the members within this node that it ends.
    pub(crate) node_end: NodeEnd,
    /// The node ends: it takes no calls, and opens no queues. Set under the lock of `queues`.
    is_closed: AtomicBool,
    /// Notified when a call is refused for that reason.
    refused: Notify,
    drained: OnceCell<()>,
}

#[derive(Debug)]
struct Queue {
    /// In the order of their arrival.
    unfetched: VecDeque<Unfetched>,
    callers: HashMap<u64, oneshot::Sender<CallResult>>,
    /// The number of the last fetch. An earlier one may wait for a member that has given up on it.
    fetch: u64,
    news: Arc<Notify>,
    is_closed: bool,
    /// From then on it takes no calls, and may be removed.
    until: Instant,
}

#[derive(Debug)]
struct Unfetched {
    call: ShardCall,
    deadline: Instant,
    _room: OwnedSemaphorePermit,
}

/// A call in a queue. Dropping it withdraws the call.
struct OpenCall {
    queue: Arc<Mutex<Queue>>,
    id: u64,
    _room: OwnedSemaphorePermit,
}

impl Default for ShardQueues {
    fn default() -> Self {
        Self {
            queues: Mutex::default(),
            room: Arc::new(Semaphore::new(MAX_QUEUED_BYTES)),
            tasks: TaskTracker::new(),
            node_end: NodeEnd::default(),
            is_closed: AtomicBool::new(false),
            refused: Notify::new(),
            drained: OnceCell::new(),
        }
    }
}

impl ShardQueues {
    /// [`ShardQueues::ask`] for a peer, in the background. It drops `is_gone` before it calls `respond`.
    pub(crate) fn serve(
        &self,
        pool: &Bytes,
        message: ShardMessage,
        is_gone: impl Fn() -> bool + Send + 'static,
        respond: impl FnOnce(Response) + Send + 'static,
    ) {
        let asked = self.ask(pool, message, is_gone);
        self.tasks.spawn(boxed(async move {
            let response = asked.await;
            respond(response);
        }));
    }

    /// Takes or refuses a request at once, and returns the wait for its response. `is_gone` tells whether the link with the
    /// sender has ended.
    pub fn ask<'a>(
        &self,
        pool: &Bytes,
        message: ShardMessage,
        is_gone: impl Fn() -> bool + Send + 'a,
    ) -> Boxed<'a, Response> {
        let at_once = |response| boxed(std::future::ready(response));
        let queue = |member| lock(&self.queues).get(&(pool.clone(), member)).cloned();
        match message {
            ShardMessage::Call { .. } if self.is_closed.load(Ordering::Relaxed) => {
                self.refused.notify_waiters();
                at_once(Response::Refused(Refusal::NotServing))
            }
            ShardMessage::Call { member, call } => {
                match queue(member).ok_or(CallResult::NotOwner).and_then(|queue| self.call(queue, call)) {
                    Ok(result) => result,
                    Err(refusal) => at_once(ended(refusal)),
                }
            }
            ShardMessage::Fetch { secret, timeout_ms } => match self.open(pool, member_of(secret)) {
                Ok(queue) => fetch(queue, Duration::from_millis(timeout_ms.min(MAX_WAIT_MS).into()), is_gone),
                Err(refusal) => at_once(Response::Refused(refusal)),
            },
            ShardMessage::Answer { secret, results } => {
                if let Some(queue) = queue(member_of(secret)) {
                    let mut queue = lock(&queue);
                    for (id, result) in results {
                        queue.end(id, result);
                    }
                }
                at_once(Response::Shards(ShardResponse::Done))
            }
            ShardMessage::Close { secret } => {
                if let Some(queue) = queue(member_of(secret)) {
                    lock(&queue).close();
                }
                at_once(Response::Shards(ShardResponse::Done))
            }
        }
    }

    /// Prepares the end of the node, so that it fails no request. The members within it hand their shards over. The others
    /// move their queues to other nodes, and answer what they have fetched here.
    pub fn drain(&self) -> Boxed<'_, ()> {
        let drain = || async {
            // Members have limits of their own, but an application may no longer poll one.
            drop(timeout(MAX_DEADLINE, self.node_end.begin()).await);
            let queues = self.close();
            if queues.is_empty() || planted(Mutation::ShardQueuesNotDrained) {
                return;
            }
            let answered = async {
                while queues.iter().any(|queue| !lock(queue).callers.is_empty()) {
                    sleep(DRAIN_INTERVAL).await;
                }
            };
            drop(timeout(DEFAULT_DEADLINE, answered).await);
            // A call that meets the closing link has an unknown outcome, so callers must first learn of the move.
            let quiet = async { while timeout(LINGER.0, self.refused.notified()).await.is_ok() {} };
            drop(timeout(LINGER.1, quiet).await);
        };
        boxed(async move { *self.drained.get_or_init(drain).await })
    }

    /// Whether pools have used this node, and no [drain](Self::drain) has ended yet.
    pub(crate) fn needs_drain(&self) -> bool {
        !self.drained.initialized() && !lock(&self.queues).is_empty()
    }

    /// Closes all queues for good, and returns them.
    fn close(&self) -> Vec<Arc<Mutex<Queue>>> {
        let queues = lock(&self.queues);
        self.is_closed.store(true, Ordering::Relaxed);
        for queue in queues.values() {
            lock(queue).close();
        }
        queues.values().cloned().collect()
    }

    /// The queue of a member, which may be a new one.
    fn open(&self, pool: &[u8], member: u128) -> Result<Arc<Mutex<Queue>>, Refusal> {
        if pool.len() > MAX_KEY_BYTES {
            return Err(Refusal::BadRequest(format!("the name of a pool has at most {MAX_KEY_BYTES} bytes")));
        }
        // A copy, which keeps no received frame alive.
        let address = (Bytes::copy_from_slice(pool), member);
        let now = Instant::now();
        let mut queues = lock(&self.queues);
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(Refusal::NotServing);
        }
        if !queues.contains_key(&address) {
            queues.retain(|_, queue| lock(queue).is_used(now));
            if queues.len() >= MAX_SHARD_QUEUES {
                let why = format!("a node takes requests for at most {MAX_SHARD_QUEUES} members of pools");
                return Err(Refusal::BadRequest(why));
            }
        }
        Ok(Arc::clone(queues.entry(address).or_insert_with(|| Arc::new(Mutex::new(Queue::new(now))))))
    }

    fn call<'a>(&self, queue: Arc<Mutex<Queue>>, call: ShardCall) -> Result<Boxed<'a, Response>, CallResult> {
        if call.key.len() > MAX_KEY_BYTES || call.body.len() > MAX_SHARD_BODY_BYTES {
            return Err(CallResult::Invalid("the key or the body exceeds its limit".to_owned()));
        }
        let room = |bytes| take_room(&self.room, bytes).ok_or(CallResult::Busy);
        let until_answered = room(CALL_BYTES)?;
        let until_fetched = room(call.key.len() + call.body.len())?;
        let id = call.id;
        let now = Instant::now();
        let deadline = now + Duration::from_millis(call.timeout_ms.into()).min(MAX_DEADLINE);
        let mut result = lock(&queue).push(Unfetched { call, deadline, _room: until_fetched }, now)?;
        let open = OpenCall { queue, id, _room: until_answered };
        Ok(boxed(async move {
            let mut told = timeout_at(deadline.min(now + FETCH_LIMIT), &mut result).await;
            if told.is_err() {
                if lock(&open.queue).withdraw(open.id) {
                    return ended(CallResult::NotOwner);
                }
                told = timeout_at(deadline + ANSWER_LIMIT, result).await;
            }
            let silent = || CallResult::Unanswered("the owner did not answer in time".to_owned());
            ended(told.ok().and_then(Result::ok).unwrap_or_else(silent))
        }))
    }
}

fn ended(result: CallResult) -> Response {
    Response::Shards(ShardResponse::Ended(result))
}

fn fetch<'a>(
    queue: Arc<Mutex<Queue>>,
    limit: Duration,
    is_gone: impl Fn() -> bool + Send + 'a,
) -> Boxed<'a, Response> {
    let began = Instant::now();
    let (number, news) = lock(&queue).begin_fetch(began + limit);
    boxed(async move {
        let calls = loop {
            let arrived = news.notified();
            // Calls that went to a member that is gone would end as unknown.
            let taken = if is_gone() { None } else { lock(&queue).take(number, began) };
            match taken {
                Some(calls) if calls.is_empty() && timeout_at(began + limit, arrived).await.is_ok() => {}
                calls => break calls.unwrap_or_default(),
            }
        };
        Response::Shards(ShardResponse::Calls(calls))
    })
}

impl Queue {
    fn new(now: Instant) -> Self {
        let (unfetched, callers, news) = Default::default();
        Self { unfetched, callers, fetch: 0, news, is_closed: false, until: now + QUEUE_TTL }
    }

    fn is_used(&self, now: Instant) -> bool {
        (now < self.until && !self.is_closed) || !self.callers.is_empty()
    }

    fn push(&mut self, call: Unfetched, now: Instant) -> Result<oneshot::Receiver<CallResult>, CallResult> {
        if self.is_closed || now >= self.until {
            return Err(CallResult::NotOwner);
        }
        if self.callers.len() >= MAX_OPEN_CALLS || self.callers.contains_key(&call.call.id) {
            return Err(CallResult::Busy);
        }
        let (caller, result) = oneshot::channel();
        self.callers.insert(call.call.id, caller);
        self.unfetched.push_back(call);
        self.news.notify_waiters();
        Ok(result)
    }

    /// Ends the fetch before, and returns the number of a new one that waits until `until`.
    fn begin_fetch(&mut self, until: Instant) -> (u64, Arc<Notify>) {
        self.fetch += 1;
        self.until = until + QUEUE_TTL;
        self.news.notify_waiters();
        (self.fetch, Arc::clone(&self.news))
    }

    /// The next batch for the fetch that arrived at `began`. `None`: that fetch is over.
    fn take(&mut self, fetch: u64, began: Instant) -> Option<Vec<ShardCall>> {
        if self.is_closed || fetch != self.fetch {
            return None;
        }
        let mut calls = Vec::new();
        let mut bytes = 0;
        while calls.len() < MAX_SHARD_CALLS
            && bytes < BATCH_BYTES
            && let Some(Unfetched { call, deadline, .. }) = self.unfetched.pop_front()
        {
            bytes += call.key.len() + call.body.len();
            calls.push(ShardCall { timeout_ms: millis(deadline - began), ..call });
        }
        Some(calls)
    }

    /// Takes a call out of the queue. `false`: it was fetched already.
    fn withdraw(&mut self, id: u64) -> bool {
        let at = self.unfetched.iter().position(|it| it.call.id == id);
        at.and_then(|at| self.unfetched.remove(at)).is_some()
    }

    fn end(&mut self, id: u64, result: CallResult) {
        if let Some(caller) = self.callers.remove(&id) {
            // The caller may have given up.
            drop(caller.send(result));
        }
    }

    fn close(&mut self) {
        self.is_closed = true;
        for Unfetched { call, .. } in std::mem::take(&mut self.unfetched) {
            self.end(call.id, CallResult::NotOwner);
        }
        self.news.notify_waiters();
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        let mut queue = lock(&self.queue);
        if queue.callers.remove(&self.id).is_some() {
            queue.withdraw(self.id);
        }
    }
}
