//! Backpressure for writes: a client sends them to a node only as fast as that node responds. See
//! [`roundtable_wire::overload`].
//!
//! A *send window* limits the writes in flight to one node. The other writes wait in this process. While they wait,
//! they use no link, other callers can overtake them, and they are certainly not applied. A node queues the writes that
//! it forwards in the same way.
//!
//! Each `Node::client()` and each connection of a port has its own queue within the window; for the leader, they are
//! one client. Waits for a change need no room in a window: links and nodes count them separately.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::handle::{Clock, Error};
use roundtable_core::id::NodeId;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::overload::{Demand, Pass, QueueLimits, QueuePosition, WriteEnd, WriteQueue};
use roundtable_wire::{Response, RpcError};

/// The queueing delay that a window aims for: how long a write in flight waits behind others. It exceeds the target of
/// a node's own window, so that the node never runs out of work, and is far below the time after which the node refuses
/// a write.
const TARGET: Duration = Duration::from_millis(250);
/// The queueing delay that a window for bulk writes aims for. Other clients' writes wait behind those, so it is just
/// enough to keep a node busy.
const BULK_TARGET: Duration = Duration::from_millis(2);
/// A bulk window holds at most this many bytes times t³. Here t is the time in milliseconds of a *lone write*, one that
/// waits behind no other. The cube keeps the window at its minimum up to 6 ms, where two short batches keep a node
/// busy, and makes it hardly a limit from 12 ms on.
const BULK_BYTES_AT_ONE_MS: usize = 640;
/// The most writes in flight to one node: three quarters of the requests that a link takes.
const MAX_WRITES: usize = 3072;
/// Once there are this many queues, one for each node, the idle ones are dropped whenever a new one is added.
const MAX_IDLE_QUEUES: usize = 256;

/// The writes that this process has queued for one node or has in flight to it, and that node's recent response times.
struct NodeQueue {
    writes: WriteQueue<oneshot::Sender<Pass>>,
    latencies: ResponseTimes,
}

/// How long a node has recently taken to respond to writes. Time is divided into rounds of about one round trip: a
/// round ends with the first response to a write that was sent during it.
#[derive(Debug, Default, Clone, Copy)]
struct ResponseTimes {
    round_began: Timestamp,
    /// The response times of one node in the last three *rounds* that have ended, the latest first. A round is a period
    /// of about one round trip. Each entry has the round's start, and the longest response time of a write that was
    /// sent during the round.
    rounds: [(Timestamp, Duration); 3],
    /// Whether the last finished write to the node got a response. `None`: no write has finished yet.
    is_responding: Option<bool>,
}

impl ResponseTimes {
    fn note(&mut self, sent: Timestamp, now: Timestamp) {
        if sent >= self.round_began {
            self.rounds.rotate_right(1);
            self.rounds[0] = (self.round_began, Duration::ZERO);
            self.round_began = now;
        }
        if let Some((_, longest)) = self.rounds.iter_mut().find(|(began, _)| sent >= *began) {
            *longest = now.since(sent).max(*longest);
        }
    }

    /// The median of the rounds' longest response times, so that one pause doesn't count.
    fn usual(self) -> Duration {
        let mut times = self.rounds.map(|(_, longest)| longest);
        times.sort_unstable();
        times[1]
    }
}

/// Limits the writes that one sender has in flight to each node, and queues the others. The sender is a client, or a
/// node that forwards writes.
pub struct SendWindows {
    queues: Mutex<VecMap<NodeId, NodeQueue>>,
    limits: QueueLimits,
    clock: Clock,
    /// A callback that runs whenever this process fails a write as overloaded from its own queue, without sending the
    /// write to a node.
    pub(crate) on_refusal: Arc<OnceLock<Box<dyn Fn() + Send + Sync>>>,
}

/// A write's place in the send window of a node: the write is either still queued, or may be sent. Dropping the permit
/// lets the next queued write proceed.
#[derive(Debug)]
pub struct SendPermit<'a> {
    windows: &'a SendWindows,
    to: NodeId,
    waiting: Option<(QueuePosition, oneshot::Receiver<Pass>)>,
    pass: Option<Pass>,
    end: WriteEnd,
    /// Whether the write got a response. `None`: the write was not sent, or was cancelled.
    has_response: Option<bool>,
}

impl SendWindows {
    /// Empty windows. If more than `waiting_bytes` are queued for all nodes together, the last write of the longest
    /// queue is refused.
    pub fn new(clock: Clock, waiting_bytes: usize) -> Self {
        let limits = QueueLimits { target: TARGET, writes: MAX_WRITES, waiting_bytes, widest: None };
        Self { queues: Mutex::default(), limits, clock, on_refusal: Arc::default() }
    }

    /// Further windows of the same sender, for its bulk writes.
    pub(crate) fn for_bulk(&self) -> Self {
        let widest = |lone: Duration| {
            usize::try_from(lone.as_millis().pow(3)).unwrap_or(0).saturating_mul(BULK_BYTES_AT_ONE_MS)
        };
        Self {
            queues: Mutex::default(),
            limits: QueueLimits { target: BULK_TARGET, widest: Some(widest), ..self.limits },
            clock: Arc::clone(&self.clock),
            on_refusal: Arc::clone(&self.on_refusal),
        }
    }

    /// Waits at most for `limit` until a write may be sent.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if the node doesn't respond, and otherwise [`Error::Overloaded`].
    pub async fn enter(&self, to: NodeId, demand: Demand, limit: Duration) -> Result<SendPermit<'_>, Error> {
        let mut permit = self.join(to, demand);
        let Some((_, passed)) = &mut permit.waiting else { return Ok(permit) };
        let Ok(Ok(pass)) = tokio::time::timeout(limit, passed).await else { return Err(self.refuse(to)) };
        permit.pass = Some(pass);
        permit.waiting = None;
        Ok(permit)
    }

    /// The latency of a write to this node that waits behind no other. If there were no writes to the node, this is the
    /// latency of the fastest node.
    pub(crate) fn lone_time(&self, node: Option<NodeId>) -> Duration {
        let queues = lock(&self.queues);
        let fastest = || queues.values().map(|queue| queue.writes.lone_time()).min().unwrap_or_default();
        node.and_then(|node| queues.get(&node)).map_or_else(fastest, |queue| queue.writes.lone_time())
    }

    fn latencies(&self, of: NodeId) -> ResponseTimes {
        lock(&self.queues).get(&of).map_or_default(|queue| queue.latencies)
    }

    /// The error of a write that won't be sent.
    fn refuse(&self, to: NodeId) -> Error {
        if self.latencies(to).is_responding != Some(true) {
            return Error::Unreachable;
        }
        self.on_refusal.get().inspect(|note| note());
        Error::Overloaded
    }

    /// Lets a write pass if the window has room, and queues it otherwise.
    fn join(&self, to: NodeId, demand: Demand) -> SendPermit<'_> {
        let mut queues = lock(&self.queues);
        if queues.len() >= MAX_IDLE_QUEUES && !queues.contains_key(&to) {
            queues.retain(|_, queue| !queue.writes.is_idle());
        }
        let new = || NodeQueue { writes: WriteQueue::new(self.limits), latencies: ResponseTimes::default() };
        let NodeQueue { writes: queue, latencies } = queues.entry(to).or_insert_with(new);
        if queue.is_idle() {
            // The times of an earlier burst say nothing about this one.
            *latencies = ResponseTimes::default();
        }
        let pass = queue.try_pass(&demand, (self.clock)());
        let waiting = pass.is_none().then(|| {
            let (sender, passed) = oneshot::channel();
            (queue.push(demand, sender), passed)
        });
        while waiting.is_some()
            && queues.values().map(|queue| queue.writes.waiting_bytes()).sum::<usize>()
                > self.limits.waiting_bytes
            && let Some(longest) = queues.values_mut().max_by_key(|queue| queue.writes.waiting_bytes())
        {
            longest.writes.withdraw_last();
        }
        SendPermit { windows: self, to, waiting, pass, end: WriteEnd::Other, has_response: None }
    }
}

impl std::fmt::Debug for SendWindows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SendWindows").finish_non_exhaustive()
    }
}

impl SendPermit<'_> {
    /// Whether the last write to the node got no response.
    pub(crate) fn node_is_silent(&self) -> bool {
        self.windows.latencies(self.to).is_responding == Some(false)
    }

    /// Refuses the write, unless its node has lately responded well within the time that is `left`. The write may be
    /// larger than the earlier ones, so if those were slow, it is allowed up to `transfer` more.
    pub(crate) fn check_time(&self, left: Duration, transfer: Duration) -> Result<(), Error> {
        let usual = self.windows.latencies(self.to).usual();
        if left < usual * 3 / 2 + transfer.min(usual * 4) || planted(Mutation::QueuedWriteGivesUpEarly) {
            return Err(self.windows.refuse(self.to));
        }
        Ok(())
    }

    /// Ends the write with this response, and frees its room.
    pub fn finish(mut self, response: &Result<Response, RpcError>) {
        self.has_response = (!matches!(response, Err(RpcError::NotSent(_)))).then_some(response.is_ok());
        self.end = match response {
            Ok(response) => WriteEnd::of(response),
            Err(RpcError::Lost(_)) => WriteEnd::Overloaded,
            Err(RpcError::NotSent(_)) => WriteEnd::Other,
        };
    }
}

impl Drop for SendPermit<'_> {
    fn drop(&mut self) {
        let mut queues = lock(&self.windows.queues);
        let Some(NodeQueue { writes: queue, latencies }) = queues.get_mut(&self.to) else { return };
        if let Some((position, passed)) = &mut self.waiting {
            queue.withdraw(*position);
            self.pass = passed.try_recv().ok();
        }
        let now = (self.windows.clock)();
        if let Some(pass) = self.pass.take() {
            if self.end == WriteEnd::Applied {
                latencies.note(pass.since(), now);
            }
            latencies.is_responding = self.has_response.or(latencies.is_responding);
            queue.finish(pass, self.end, now);
        }
        while let Some((pass, sender)) = queue.pop(now) {
            sender.send(pass).expect("a permit leaves the queue before its receiver is dropped");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt as _;

    use super::*;
    use crate::report::testing::node;
    use roundtable_core::id::PartitionId;
    use roundtable_state_machine::{Operation, Reply};

    #[test]
    fn a_pause_counts_once_even_if_later_writes_overtake_its_answers() {
        let usual_ms = |writes: &[(u64, u64)]| {
            let at = |ms| Timestamp::ZERO + Duration::from_millis(ms);
            let mut latencies = ResponseTimes::default();
            for &(sent, answered) in writes {
                latencies.note(at(sent), at(answered));
            }
            latencies.usual().as_millis()
        };
        assert_eq!(usual_ms(&[(0, 480), (480, 482), (0, 483)]), 2);
        assert_eq!(usual_ms(&[(0, 480), (480, 482), (481, 990)]), 480, "the node stays slow");
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_bulk_window_of_a_near_node_stays_narrow() {
        for (is_bulk, response_ms, stays) in [(true, 3, true), (true, 50, false), (false, 3, false)] {
            let start = tokio::time::Instant::now();
            let windows = SendWindows::new(Arc::new(move || Timestamp::ZERO + start.elapsed()), usize::MAX);
            let windows = &if is_bulk { windows.for_bulk() } else { windows };
            let (in_flight, most) = (&Cell::new(0), &Cell::new(0));
            let batch = |partition| async move {
                let demand = Demand::new(0, PartitionId(partition), &Operation::Advance).with_keys(256);
                let permit = windows.enter(node(1), demand, Duration::from_secs(60)).await.unwrap();
                most.set(most.get().max(in_flight.replace(in_flight.get() + 1) + 1));
                tokio::time::sleep(Duration::from_millis(response_ms)).await;
                in_flight.update(|count| count - 1);
                permit.finish(&Ok(Response::Reply(Reply::Advanced)));
            };
            batch(0).await;
            futures::future::join_all((0..64).map(batch)).await;
            assert!(
                if stays { most.get() == 1 } else { most.get() >= 8 },
                "{is_bulk}, {response_ms}: {most:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_that_ends_in_any_way_leaves_the_window_to_others() {
        let windows = SendWindows::new(Arc::new(|| Timestamp::ZERO), 3 << 20);
        let put = Operation::Put { key: vec![1], value: vec![0; 1_000_000], ttl_ms: None };
        let enter = |to| {
            Box::pin(windows.enter(node(to), Demand::new(0, PartitionId(0), &put), TARGET).map(Result::ok))
        };
        let first = enter(1).await.unwrap();
        assert!(enter(2).await.is_some(), "each node has its own window");
        assert!(enter(1).await.is_none(), "the wait has a limit");
        let mut waits = [(); 3].map(|()| enter(1));
        assert!(waits.iter_mut().all(|wait| wait.now_or_never().is_none()));
        assert!(enter(1).now_or_never().unwrap().is_none(), "too much waits");
        let [passed, withdrawn, last] = waits;
        drop((first, withdrawn, passed));
        drop(last.now_or_never().unwrap().unwrap());
        assert!(lock(&windows.queues).values().all(|queue| queue.writes.is_idle()));
    }
}
