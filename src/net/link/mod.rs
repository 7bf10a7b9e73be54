//! Links: two long-lived substreams to one node, for requests and for messages.
//!
//! A request needs neither a task nor a stream of its own. Callers append frames to a queue in memory. One writer per
//! substream takes the whole queue and sends it with one write and one flush, because each flush is a system call. One
//! reader per substream splits the input into frames and passes them to the handler, which must not block and can
//! respond later through a [`Responder`]. Large frames wait in a queue, and others overtake them: see `bulk`.
//!
//! A link is closed if it is silent for too long: TCP alone would take minutes to notice a broken connection. It is also
//! closed if the other end sends heartbeats, but doesn't read what it gets.

pub(crate) mod batching;
pub(crate) mod bulk;
pub(crate) mod connection;
pub(crate) mod frame;
pub(crate) mod frames_out;
pub(crate) mod heartbeat;
pub(crate) mod moves;
pub(crate) mod outbox;
pub(crate) mod patch;
pub(crate) mod registry;
pub(crate) mod relay;
pub(crate) mod spare;

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::auth::Peer;
use super::transport::behaviour::Channel;
use super::{CallError, Inbound, LinkInfo, Role, SendError};
use crate::future::boxed;
use batching::stand_back;
use bulk::Flow;
use frame::{Frame, FrameKind, FrameReader, MAX_BODY_BYTES};
use frames_out::{Body, FramesOut};
pub use heartbeat::Heartbeat;
use heartbeat::{HeartbeatConfig, Pulse, StallTimer, UNWATCHED};
use outbox::{Outbox, PushError, QueueBudget, Sink};
use patch::{KeptMessages, is_repetition};
use roundtable_core::access::{Rights, TicketId};
use roundtable_core::codec::{Encoded, decode_sharing};
use roundtable_core::congestion::{SMALL_BYTES, allowance};
use roundtable_core::id::NodeId;
use roundtable_core::request_map::RequestMap;
use roundtable_core::sync::lock;
use roundtable_core::time::Clock;
use roundtable_wire::{Response, RpcError};

/// Why [`Net::block`](crate::Net::block) ends a link.
pub(crate) const BLOCKED: &str = "a test has cut it off";
/// Why a link ends.
const UNREAD: &str = "the other side does not read what it asked for";
/// Maximum number of a peer's unanswered requests, per link. Further ones are refused as overloaded.
const MAX_UNANSWERED_REQUESTS: usize = 4096;
/// Maximum number of a peer's requests that only wait for a change, per link. They don't count as unanswered.
const MAX_WAITING_REQUESTS: usize = 8192;
/// Maximum number of a peer's requests and messages that the handler has not processed yet, per link. The reader pauses
/// at this limit, so that other peers wait for these at most, and not for everything that one peer sends.
const MAX_UNHANDLED: usize = 256;
/// A reader that needed at least this long for a frame pauses for the same time. So one peer takes at most half a
/// thread, however slow the machine is.
const BUSY: Duration = Duration::from_millis(1);
/// Maximum length of either pause: well below the silence after which a link is closed.
const MAX_PAUSE: Duration = Duration::from_millis(500);
/// Shorter frames are not timed: they take too little time.
const BUSY_BYTES: usize = 4 * 1024;
/// Maximum number of calls that wait for a response, per link.
const MAX_PENDING_CALLS: usize = 65_536;
/// The longest that a call waits, whatever its caller asks for.
const MAX_CALL: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// A caller checks this often whether its large request is still leaving, or a late response is on its way.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// Bytes in one read at first: enough for most clients, of which a node may have thousands.
const FIRST_READ_BYTES: usize = 4 * 1024;
/// Maximum number of bytes in one read.
const READ_BYTES: usize = 64 * 1024;
/// How long closing a link may take: flushing, and waiting until the other end closes.
const GOODBYE_LIMIT: Duration = Duration::from_millis(500);
/// Maximum length of the reason in a goodbye.
const MAX_REASON_CHARS: usize = 200;
/// See [`Link::last_taken`].
const SAID_GOODBYE: u64 = u64::MAX;

/// The reason for the end of a link if no other is known.
const CLOSED: &str = "connection closed";
/// The reason for the loss of a call, unless the other end has closed the link.
const BROKE: &str = RpcError::BROKE;

/// One link, shared by its callers, its responders and its task.
pub(crate) struct Link {
    pub(crate) node: NodeId,
    pub(crate) role: Role,
    pub(crate) peer: Peer,
    rights: Rights,
    pub(crate) address: String,
    pub(crate) inbound: bool,
    /// As [`Pulse::is_overdue`] at the last tick.
    is_overdue: AtomicBool,
    pub(crate) since: Instant,
    requests: Outbox,
    messages: Outbox,
    /// The latest messages that were sent; `None`: the other end takes no patches.
    sent: Option<Mutex<KeptMessages>>,
    pending: Mutex<Pending>,
    refuses_requests: AtomicBool,
    /// The highest id of a request that the handler has got; [`SAID_GOODBYE`] once it gets no more.
    last_taken: AtomicU64,
    unanswered: AtomicUsize,
    waiting: AtomicUsize,
    unhandled: Arc<Semaphore>,
    /// Number of successful reads on both substreams. It grows as long as the peer is alive.
    reads: AtomicU64,
    /// Whether this end watches the link even while it doesn't use it: see `heartbeat`.
    always_watches: AtomicBool,
    /// Whether the other end watches it.
    is_watched: AtomicBool,
    stop: Mutex<Option<Stop>>,
    stopping: CancellationToken,
    /// The link has ended, and the handler knows.
    pub(crate) ended: CancellationToken,
}

/// How to end a link.
#[derive(Debug, Clone)]
enum Stop {
    /// Flush the queues and send a goodbye.
    Gracefully(String),
    Immediately(String),
}

#[derive(Default)]
struct Pending {
    closed: bool,
    /// The last call or request for this link.
    last_used: Option<Instant>,
    last_id: u64,
    callers: RequestMap<Caller>,
}

impl Pending {
    fn is_unused(&self, since: Instant, limit: Duration) -> bool {
        self.callers.is_empty() && self.last_used.unwrap_or(since).elapsed() >= limit
    }
}

struct Caller {
    answer: oneshot::Sender<Result<Bytes, CallError>>,
    /// The other end has announced the response.
    is_coming: bool,
    /// The link and id of the request that this one forwards.
    forwards: Option<(Arc<Link>, u64)>,
}

impl Link {
    /// `budget` is that of all clients.
    pub(crate) fn new(
        peer: Peer,
        rights: Rights,
        address: String,
        inbound: bool,
        budget: &Arc<QueueBudget>,
    ) -> Arc<Self> {
        let node = peer.credentials.node;
        let role = peer.role;
        let outbox = || Outbox::new((role == Role::Client).then(|| Arc::clone(budget)));
        Arc::new(Self {
            sent: (role == Role::Member).then(Mutex::default),
            node,
            role,
            peer,
            rights,
            address,
            inbound,
            is_overdue: AtomicBool::new(false),
            since: Instant::now(),
            requests: outbox(),
            messages: outbox(),
            pending: Mutex::default(),
            refuses_requests: AtomicBool::new(false),
            last_taken: AtomicU64::new(0),
            unanswered: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            unhandled: Arc::new(Semaphore::new(MAX_UNHANDLED)),
            reads: AtomicU64::new(0),
            always_watches: AtomicBool::new(true),
            is_watched: AtomicBool::new(true),
            stop: Mutex::new(None),
            stopping: CancellationToken::new(),
            ended: CancellationToken::new(),
        })
    }

    pub(crate) fn info(&self) -> LinkInfo {
        LinkInfo {
            node: self.node,
            role: self.role,
            address: self.address.clone(),
            inbound: self.inbound,
            age: self.since.elapsed(),
            level: self.peer.level,
        }
    }

    /// Grows as long as the peer is alive.
    pub(crate) fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    /// Number of calls that wait for a response.
    #[cfg(test)]
    pub(crate) fn pending_calls(&self) -> usize {
        lock(&self.pending).callers.len()
    }

    /// Waits for `soft_timeout`, and longer for a large request or response; for `limit` at most. If the request
    /// `forwards` another one, its caller learns of a large response too.
    pub(crate) async fn call(
        &self,
        body: &Encoded,
        soft_timeout: Duration,
        limit: Duration,
        forwards: Option<&Responder>,
    ) -> Result<Bytes, CallError> {
        let body = Body::from(body);
        if body.len() > MAX_BODY_BYTES {
            return Err(CallError::NotSent("the request is too large"));
        }
        let (answer, mut answered) = oneshot::channel();
        let forwards = forwards.map(|first| (Arc::clone(&first.link), first.id));
        let now = Instant::now();
        let id = {
            let mut pending = lock(&self.pending);
            if pending.closed {
                return Err(CallError::NotSent("the link is down"));
            }
            if pending.callers.len() >= MAX_PENDING_CALLS {
                return Err(CallError::NotSent("too many calls are waiting"));
            }
            pending.last_used = Some(now);
            pending.last_id += 1;
            let id = pending.last_id;
            pending.callers.insert(id, Caller { answer, is_coming: false, forwards });
            id
        };
        let call = PendingCall { link: self, id, is_bulk: body.len() > SMALL_BYTES };
        self.requests
            .push(FrameKind::Request, id, body)
            .map_err(|error| CallError::NotSent(error.reason()))?;
        let end = now + limit.min(MAX_CALL);
        let soft_timeout = soft_timeout.min(MAX_CALL);
        let mut until = end.min(now + soft_timeout + allowance(body.len()));
        let mut is_leaving = call.is_bulk;
        loop {
            let look_at = if is_leaving { until.min(Instant::now() + LOOK_AGAIN) } else { until };
            match tokio::time::timeout_at(look_at, &mut answered).await {
                Ok(Ok(outcome)) => {
                    // The reader has removed it.
                    std::mem::forget(call);
                    return outcome;
                }
                Ok(Err(_)) => return Err(CallError::Lost(BROKE)),
                // The soft timeout counts from when the request has left.
                Err(_) if look_at < end && is_leaving => {
                    is_leaving = self.requests.with_bulk(|bulk, _| bulk.holds(id)) == Some(true);
                    until = end.min(until.max(look_at + soft_timeout.max(LOOK_AGAIN)));
                }
                Err(_) if until < end && self.is_coming(id) => until = end.min(until + LOOK_AGAIN),
                Err(_) => return Err(CallError::Lost(RpcError::TIMED_OUT)),
            }
        }
    }

    /// Whether large requests or responses wait to be sent.
    pub(crate) fn has_waiting_bulk(&self) -> bool {
        self.requests.with_bulk(|bulk, _| bulk.waiting_bytes() > 0) == Some(true)
    }

    fn is_coming(&self, id: u64) -> bool {
        lock(&self.pending).callers.get(&id).is_some_and(|caller| caller.is_coming)
    }

    fn note_coming(&self, id: u64) {
        let forwards = lock(&self.pending).callers.get_mut(&id).and_then(|caller| {
            caller.is_coming = true;
            caller.forwards.take()
        });
        if let Some((link, id)) = forwards {
            link.push_control(FrameKind::Coming, id);
        }
    }

    /// When the link was last used or asked for.
    pub(crate) fn last_used(&self) -> Instant {
        lock(&self.pending).last_used.unwrap_or(self.since)
    }

    /// Notes that a caller needs this link.
    pub(crate) fn note_use(&self) {
        lock(&self.pending).last_used = Some(Instant::now());
    }

    /// Whether this end has not used the link within `limit`.
    pub(crate) fn is_unused(&self, limit: Duration) -> bool {
        lock(&self.pending).is_unused(self.since, limit)
    }

    fn watches(&self) -> bool {
        self.always_watches.load(Ordering::Relaxed) || !self.is_unused(spare::UNUSED_AFTER)
    }

    /// Closes the link unless it was used within `limit`. Calls from now on are not sent, so none gets lost.
    pub(crate) fn close_unused(&self, limit: Duration) -> bool {
        let mut pending = lock(&self.pending);
        if !pending.is_unused(self.since, limit) {
            return false;
        }
        pending.closed = true;
        drop(pending);
        self.close("it is not used");
        true
    }

    pub(crate) fn send(&self, body: &[u8]) -> Result<(), SendError> {
        self.send_message(body, false)
    }

    /// If the message `is_followed` by others at once, it waits to share their packet.
    pub(crate) fn send_message(&self, body: &[u8], is_followed: bool) -> Result<(), SendError> {
        sent(body, || match &self.sent {
            Some(kept) => lock(kept).send(body, |kind, id, body| {
                // A member repeats several messages at a time, and nobody waits for them: they can share a packet.
                let shares = is_followed || is_repetition(kind, body);
                let push = if shares { Outbox::push_for_writer } else { Outbox::push };
                push(&self.messages, kind, id, body.into())
            }),
            None => self.messages.push(FrameKind::Message, 0, body.into()),
        })
    }

    pub(crate) fn send_bulk(&self, body: &[u8], flow: Option<Flow>) -> Result<(), SendError> {
        sent(body, || self.messages.push_bulk(FrameKind::Message, 0, body.into(), flow))
    }

    /// The bytes of bulk messages that would go at once now.
    pub(crate) fn room(&self) -> usize {
        self.messages.with_bulk(|bulk, _| bulk.room(Clock.now())).unwrap_or(usize::MAX)
    }

    /// Closes the link after writing the queues. The peer gets the reason.
    pub(crate) fn close(&self, why: &str) {
        self.stop(Stop::Gracefully(clean(why)));
    }

    /// Closes the link immediately, without a goodbye.
    pub(crate) fn abort(&self, why: &str) {
        self.stop(Stop::Immediately(why.to_owned()));
    }

    /// As [`abort`](Self::abort), and nothing that is sent from now on can reach the peer.
    pub(crate) fn cut(&self, why: &str) {
        self.refuse_requests();
        self.abort(why);
        self.fail_all(BROKE);
    }

    pub(crate) fn refuse_requests(&self) {
        self.refuses_requests.store(true, Ordering::Relaxed);
    }

    /// Ends the link in this way. `false`: it is already ending in this way or a faster one.
    fn stop(&self, how: Stop) -> bool {
        let mut stop = lock(&self.stop);
        let news = matches!((&*stop, &how), (None, _) | (Some(Stop::Gracefully(_)), Stop::Immediately(_)));
        if news {
            *stop = Some(how);
        }
        drop(stop);
        self.stopping.cancel();
        news
    }

    fn outbox(&self, channel: Channel) -> &Outbox {
        match channel {
            Channel::Requests => &self.requests,
            Channel::Messages => &self.messages,
        }
    }

    /// Queues a frame without a body, even above the normal limit.
    fn push_control(&self, kind: FrameKind, id: u64) {
        self.push_control_on(Channel::Requests, kind, id);
    }

    fn push_control_on(&self, channel: Channel, kind: FrameKind, id: u64) {
        if self.outbox(channel).push_control(kind, id, Body::EMPTY) == Err(PushError::Full) {
            self.stop_unread();
        }
    }

    /// Ends the link because the other end does not read.
    fn stop_unread(&self) {
        if self.stop(Stop::Immediately(UNREAD.to_owned())) {
            tracing::warn!(peer = %self.node, address = %self.address, "link closed: {UNREAD}");
        }
    }

    fn answer(&self, id: u64, outcome: Result<Bytes, CallError>) {
        let caller = lock(&self.pending).callers.remove(&id);
        if let Some(caller) = caller {
            // The caller may just have given up.
            let _ = caller.answer.send(outcome);
        }
    }

    /// The other end has taken no request from `first_refused` on, so their callers may safely repeat them. 0: it doesn't say.
    fn note_goodbye(&self, first_refused: u64) {
        let mut pending = lock(&self.pending);
        pending.closed = true;
        for (_, caller) in pending.callers.extract_if(|id, _| (1..=*id).contains(&first_refused)) {
            // The caller may just have given up.
            let _ = caller.answer.send(Err(CallError::NotSent("the link is down")));
        }
    }

    /// Refuses further calls, and fails the pending ones.
    fn fail_all(&self, why: &'static str) {
        self.requests.close();
        self.messages.close();
        let callers = {
            let mut pending = lock(&self.pending);
            pending.closed = true;
            std::mem::take(&mut pending.callers)
        };
        for (_, caller) in callers {
            // The caller may just have given up.
            let _ = caller.answer.send(Err(CallError::Lost(why)));
        }
    }
}

/// Queues a message by `push`, unless it is too large.
fn sent(body: &[u8], push: impl FnOnce() -> Result<(), PushError>) -> Result<(), SendError> {
    if body.len() > MAX_BODY_BYTES {
        return Err(SendError::TooLarge);
    }
    push().map_err(|error| match error {
        PushError::Full => SendError::Full,
        PushError::Closed => SendError::NoLink,
    })
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Link({:?} at {})", self.node, self.address)
    }
}

/// A call in progress. Dropping it, for any reason, removes it from the pending calls.
struct PendingCall<'a> {
    link: &'a Link,
    id: u64,
    is_bulk: bool,
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        lock(&self.link.pending).callers.remove(&self.id);
        if self.is_bulk {
            self.link.requests.with_bulk(|bulk, _| bulk.withdraw(self.id));
        }
    }
}

/// Responds to one request. If it is dropped without [`send`](Self::send), the caller learns that there is no response.
#[derive(Debug)]
pub struct Responder {
    link: Arc<Link>,
    id: u64,
    answered: bool,
    is_waiting: bool,
}

impl Responder {
    /// What the caller may do.
    pub fn rights(&self) -> &Rights {
        &self.link.rights
    }

    /// The caller's address, and the ticket that it has proved.
    pub fn origin(&self) -> (&str, TicketId) {
        (&self.link.address, self.link.peer.credentials.ticket)
    }

    /// The caller; `None`: its link has ended, perhaps because it was shut out.
    pub fn caller(&self) -> Option<NodeId> {
        let is_out = self.link.refuses_requests.load(Ordering::Relaxed) || lock(&self.link.pending).closed;
        (!is_out).then_some(self.link.node)
    }

    /// The request only waits for a change, so it leaves the link's room for work to others. `false`: too many wait.
    pub fn begin_wait(&mut self) -> bool {
        if !std::mem::replace(&mut self.is_waiting, true) {
            self.link.unanswered.fetch_sub(1, Ordering::Relaxed);
            self.link.waiting.fetch_add(1, Ordering::Relaxed);
        }
        self.link.waiting.load(Ordering::Relaxed) <= MAX_WAITING_REQUESTS
    }

    /// Sends the response; at most [`MAX_MESSAGE_BYTES`](roundtable_core::codec::MAX_MESSAGE_BYTES). If it is too large or the
    /// queue is full, the caller learns that there is no response.
    pub fn send(mut self, body: impl Into<Encoded>) {
        let encoded = body.into();
        let body = Body::from(&encoded);
        self.answered = body.len() <= MAX_BODY_BYTES
            && self.link.requests.push(FrameKind::Response, self.id, body) != Err(PushError::Full);
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        let count = if self.is_waiting { &self.link.waiting } else { &self.link.unanswered };
        count.fetch_sub(1, Ordering::Relaxed);
        if !self.answered {
            self.link.push_control(FrameKind::NotServed, self.id);
        }
    }
}

/// A request or message that its handler has not processed yet. The handler drops it when it has.
#[derive(Debug)]
pub struct Unhandled(#[expect(dead_code, reason = "given back when dropped")] OwnedSemaphorePermit);

impl Unhandled {
    /// Waits until the handler has processed enough earlier frames. `None`: the handler is stuck, and the reader won't
    /// wait for it again before the next read.
    async fn acquire(link: &Link, timeout: &mut Duration) -> Option<Self> {
        if let Ok(permit) = Arc::clone(&link.unhandled).try_acquire_owned() {
            return Some(Self(permit));
        }
        let handled = Arc::clone(&link.unhandled).acquire_owned();
        let permit = tokio::time::timeout(*timeout, handled).await.ok().and_then(Result::ok);
        // The delay was ours: don't count it as silence of the peer.
        link.reads.fetch_add(1, Ordering::Relaxed);
        if permit.is_none() {
            *timeout = Duration::ZERO;
        }
        permit.map(Self)
    }
}

/// Runs a link until it ends, and returns the reason. The handler gets nothing more from this link afterwards.
pub(crate) async fn run<S>(
    link: &Arc<Link>,
    requests: S,
    messages: S,
    inbound: &Arc<dyn Inbound>,
    rhythm: HeartbeatConfig,
) -> String
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let mut tasks = JoinSet::new();
    for (stream, channel) in [(requests, Channel::Requests), (messages, Channel::Messages)] {
        let (reader, writer) = stream.split();
        let writer: Arc<Sink> = Arc::new(Mutex::new(Box::new(writer)));
        let reading = Arc::clone(link);
        let writing = Arc::clone(link);
        let inbound = Arc::clone(inbound);
        tasks.spawn(boxed(async move { (channel, read(reader, reading, channel, inbound).await) }));
        tasks.spawn(boxed(async move { (channel, write(writer, writing.outbox(channel)).await) }));
    }
    let end = supervise(link, &mut tasks, rhythm).await;
    tasks.shutdown().await;
    link.fail_all(if matches!(end, End::Broken(_)) { BROKE } else { RpcError::HUNG_UP });
    match end {
        End::Goodbye(reason) | End::Broken(reason) => reason,
        End::Finished | End::Closed => CLOSED.to_owned(),
    }
}

/// How a link ended, or one of its readers or writers.
enum End {
    /// The other end closes the link, for this reason.
    Goodbye(String),
    /// The other end sends nothing more.
    Finished,
    /// The connection is gone.
    Closed,
    Broken(String),
}

type Tasks = JoinSet<(Channel, End)>;

async fn supervise(link: &Link, tasks: &mut Tasks, rhythm: HeartbeatConfig) -> End {
    let HeartbeatConfig { tick, first_tick, unread_limit, .. } = rhythm;
    let mut ticks = tokio::time::interval_at(Instant::now() + first_tick, tick);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut last_tick = Instant::now();
    let mut pulse = Pulse::new(rhythm);
    let mut unread = [StallTimer::default(); 2];
    // When the other end closes gracefully, its goodbye is on one substream and its last messages are on the other. So
    // when the first of the two ends, wait a moment for the second.
    let mut goodbye = None;
    let mut messages_finished = false;
    let mut grace: Option<Instant> = None;
    loop {
        tokio::select! {
            ended = tasks.join_next() => match ended {
                Some(Ok((Channel::Requests, End::Goodbye(reason)))) => goodbye = Some(reason),
                Some(Ok((Channel::Messages, End::Finished))) => messages_finished = true,
                Some(Ok((_, end))) => return goodbye.map_or(end, End::Goodbye),
                Some(Err(error)) if error.is_panic() => {
                    return End::Broken("the handler of its messages panicked".to_owned());
                }
                _ => return goodbye.map_or(End::Closed, End::Goodbye),
            },
            () = link.stopping.cancelled() => return End::Broken(say_goodbye(link, tasks).await),
            _ = ticks.tick() => {
                // If this process itself was delayed, the peer was not silent: count at most two ticks.
                let passed = last_tick.elapsed().min(tick * 2);
                last_tick = Instant::now();
                if let Some(limit) = pulse.exceeded_silence(link.reads(), passed) {
                    return End::Broken(format!("no heartbeat for {limit:?}"));
                }
                link.is_overdue.store(pulse.is_overdue(), Ordering::Relaxed);
                for (outbox, unread) in [&link.requests, &link.messages].into_iter().zip(&mut unread) {
                    if unread.pause(outbox.progress(), passed) >= unread_limit {
                        link.stop_unread();
                        return End::Broken(UNREAD.to_owned());
                    }
                }
                let written = link.requests.writes() + link.messages.writes();
                if let Some(id) = pulse.tick(written, link.watches(), link.is_watched.load(Ordering::Relaxed)) {
                    link.push_control(FrameKind::Heartbeat, id);
                }
            }
            () = tokio::time::sleep_until(grace.unwrap_or(last_tick)), if grace.is_some() => {
                return goodbye.map_or(End::Closed, End::Goodbye);
            }
        }
        if let Some(reason) = goodbye.take_if(|_| messages_finished) {
            return End::Goodbye(reason);
        }
        if goodbye.is_some() || messages_finished {
            grace.get_or_insert(Instant::now() + GOODBYE_LIMIT);
        }
    }
}

async fn say_goodbye(link: &Link, tasks: &mut Tasks) -> String {
    let how = lock(&link.stop).clone();
    match how {
        Some(Stop::Gracefully(why)) => {
            let first_refused = link.last_taken.swap(SAID_GOODBYE, Ordering::Relaxed).wrapping_add(1);
            link.requests.flush_bulk();
            link.messages.flush_bulk();
            // If the queue is full, the peer only sees that the connection closed.
            let _ = link.requests.push_control(FrameKind::Goodbye, first_refused, why.as_bytes().into());
            link.requests.close();
            link.messages.close();
            let all_ended = async { while tasks.join_next().await.is_some() {} };
            let _ = tokio::time::timeout(GOODBYE_LIMIT, all_ended).await;
            format!("closed here: {why}")
        }
        Some(Stop::Immediately(why)) => why,
        None => "closed here".to_owned(),
    }
}

async fn write(writer: Arc<Sink>, outbox: &Outbox) -> End {
    let mut batch = FramesOut::default();
    let written: io::Result<()> = async {
        while outbox.wait(&writer).await {
            // Other tasks that are ready may add frames to this batch.
            stand_back().await;
            outbox.take(&mut batch);
            for part in batch.parts() {
                write_part(&writer, outbox, part).await?;
            }
            batch.clear();
            poll_fn(|context| Pin::new(&mut *lock(&writer)).poll_flush(context)).await?;
        }
        poll_fn(|context| Pin::new(&mut *lock(&writer)).poll_close(context)).await
    }
    .await;
    match written {
        Ok(()) => End::Broken("closed here".to_owned()),
        Err(error) => broken(&error),
    }
}

async fn write_part(writer: &Sink, outbox: &Outbox, mut rest: &[u8]) -> io::Result<()> {
    while !rest.is_empty() {
        let written = poll_fn(|context| Pin::new(&mut *lock(writer)).poll_write(context, rest)).await?;
        outbox.note_written(written);
        rest = &rest[written..];
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    Ok(())
}

async fn read<R: AsyncRead + Unpin>(
    mut reader: R,
    link: Arc<Link>,
    channel: Channel,
    inbound: Arc<dyn Inbound>,
) -> End {
    let mut arrived = vec![0; FIRST_READ_BYTES];
    let mut frames = FrameReader::default();
    let mut kept = (channel == Channel::Messages && link.sent.is_some()).then(Box::<KeptMessages>::default);
    loop {
        match reader.read(&mut arrived).await {
            Ok(0) => return End::Finished,
            Ok(count) => {
                frames.feed(&arrived[..count]);
                if count == arrived.len() && count < READ_BYTES {
                    arrived.resize(count * 2, 0);
                }
            }
            Err(error) => return broken(&error),
        }
        link.reads.fetch_add(1, Ordering::Relaxed);
        let mut timeout = MAX_PAUSE;
        loop {
            let next = match (frames.next(), &mut kept) {
                (Ok(Some(frame)), Some(kept)) => kept.receive(frame).map(Some),
                (next, _) => next,
            };
            match next {
                Ok(Some(frame)) => {
                    let unhandled = match frame.kind {
                        FrameKind::Request | FrameKind::Message => {
                            Unhandled::acquire(&link, &mut timeout).await
                        }
                        _ => None,
                    };
                    let started = (frame.body.len() >= BUSY_BYTES).then(Instant::now);
                    if let Some(why) = handle(&link, channel, &inbound, frame, unhandled) {
                        return End::Goodbye(format!("closed by the other side: {why}"));
                    }
                    if let Some(took) = started.map(|started| started.elapsed()).filter(|took| *took >= BUSY)
                    {
                        tokio::time::sleep(took.min(MAX_PAUSE)).await;
                    }
                }
                Ok(None) => break,
                Err(error) => {
                    tracing::warn!(peer = %link.node, address = %link.address, %error, "link closed");
                    return End::Broken(error.to_string());
                }
            }
        }
    }
}

/// Passes a frame on. `Some`: the other end closes the link, for this reason.
fn handle(
    link: &Arc<Link>,
    channel: Channel,
    inbound: &Arc<dyn Inbound>,
    frame: Frame,
    unhandled: Option<Unhandled>,
) -> Option<String> {
    let Frame { kind, id, body } = frame;
    match kind {
        FrameKind::Request => {
            if let Some(unhandled) = unhandled
                && !link.refuses_requests.load(Ordering::Relaxed)
                && link.unanswered.load(Ordering::Relaxed) < MAX_UNANSWERED_REQUESTS
                && link.last_taken.fetch_max(id, Ordering::Relaxed) != SAID_GOODBYE
            {
                link.unanswered.fetch_add(1, Ordering::Relaxed);
                let responder = Responder { link: Arc::clone(link), id, answered: false, is_waiting: false };
                inbound.request(link.node, body, responder, unhandled);
            } else {
                link.push_control(FrameKind::Overloaded, id);
            }
        }
        FrameKind::Response => link.answer(id, Ok(body)),
        FrameKind::NotServed => link.answer(id, Err(CallError::Lost(RpcError::HUNG_UP))),
        FrameKind::Overloaded => link.answer(id, Err(CallError::NotSent(RpcError::OVERLOADED))),
        // Messages may be lost: their senders repeat the important ones.
        FrameKind::Message => {
            if let Some(unhandled) = unhandled
                && link.role == Role::Member
            {
                inbound.message(link.node, body, unhandled);
            }
        }
        FrameKind::Mark => link.push_control_on(channel, FrameKind::Confirmation, 0),
        FrameKind::Confirmation => {
            link.outbox(channel).with_bulk(|bulk, out| bulk.confirm(out, Clock.now()));
        }
        FrameKind::Coming => link.note_coming(id),
        FrameKind::Heartbeat => {
            if !link.is_watched.swap(id != UNWATCHED, Ordering::Relaxed) && id != UNWATCHED {
                // The other end begins to watch, and may have heard nothing for seconds. An empty piece shows life without
                // saying whether this end watches.
                link.push_control(FrameKind::Piece, 0);
            }
        }
        // The reader has joined the pieces, and applied the patches.
        FrameKind::Piece | FrameKind::Patch => {}
        FrameKind::Goodbye => {
            link.note_goodbye(id);
            return Some(clean(&String::from_utf8_lossy(&body)));
        }
    }
    None
}

fn broken(error: &io::Error) -> End {
    match error.kind() {
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::WriteZero
        | io::ErrorKind::BrokenPipe
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted => End::Closed,
        _ => End::Broken(format!("{CLOSED} ({error})")),
    }
}

/// Makes a peer's text safe for a terminal.
fn clean(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(MAX_REASON_CHARS).collect()
}

/// Sends an encoded request over a link, and decodes the response.
pub(crate) async fn exchange(
    link: &Link,
    body: &Encoded,
    (soft_timeout, limit): (Duration, Duration),
    forwards: Option<&Responder>,
) -> Result<Response, RpcError> {
    let response = link.call(body, soft_timeout, limit, forwards).await.map_err(|error| match error {
        CallError::NotSent(why) => RpcError::NotSent(why),
        CallError::Lost(why) => RpcError::Lost(why),
    })?;
    decode_sharing(&response).map_err(|_| RpcError::Lost("the response is malformed"))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio_util::compat::TokioAsyncReadCompatExt as _;

    use super::frame;
    use super::*;

    /// Expects nothing.
    struct Nothing;

    impl Inbound for Nothing {
        fn link_up(&self, _: &LinkInfo) {}
        fn link_down(&self, _: NodeId, _: &str) {}
        fn request(&self, _: NodeId, _: Bytes, _: Responder, _: Unhandled) {}
        fn message(&self, _: NodeId, _: Bytes, _: Unhandled) {}
    }

    fn link_with(role: Role) -> Arc<Link> {
        let node = NodeId::from_public_key([1; 32]);
        let ticket = TicketId([0; 32]);
        let credentials = roundtable_core::access::Credentials { node, ticket, knows: None, at_ms: 0 };
        let peer =
            Peer { role, instance: [0; 16], credentials, level: roundtable_core::level::Level::LATEST };
        Link::new(peer, Rights::Admin, String::new(), true, &QueueBudget::new(1 << 20))
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_outlasts_its_soft_timeout_only_while_bulk_is_on_its_way() {
        let (soft_timeout, limit) = (Duration::from_secs(1), Duration::from_secs(30));
        // Nothing confirms the pieces of the large request.
        for (bytes, is_announced, seconds) in [(10, false, 1), (10, true, 30), (100_000, false, 30)] {
            let (link, started) = (link_with(Role::Member), Instant::now());
            let first = Responder { link: link_with(Role::Client), id: 9, answered: true, is_waiting: false };
            let body = vec![0; bytes].into();
            let announce = async { is_announced.then(|| link.note_coming(1)) };
            let (outcome, _) = tokio::join!(link.call(&body, soft_timeout, limit, Some(&first)), announce);
            assert!(outcome.is_err());
            assert_eq!(started.elapsed().as_secs(), seconds);
            assert_eq!(first.link.requests.progress().is_some(), is_announced, "the first caller is told");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_link_is_closed_if_the_other_end_sends_but_does_not_read() {
        // The second has room for all but the bulk, which waits for confirmations.
        for (response, buffer) in [(4096, 1024), (100_000, 1 << 20)] {
            assert_eq!(end_without_reader(response, buffer).await, UNREAD);
        }
    }

    /// Keeps all requests unanswered.
    #[derive(Default)]
    struct Holding(Mutex<Vec<Responder>>);

    impl Inbound for Holding {
        fn link_up(&self, _: &LinkInfo) {}
        fn link_down(&self, _: NodeId, _: &str) {}
        fn request(&self, _: NodeId, _: Bytes, respond: Responder, _: Unhandled) {
            lock(&self.0).push(respond);
        }
        fn message(&self, _: NodeId, _: Bytes, _: Unhandled) {}
    }

    #[test]
    fn waits_have_their_own_limit_and_leave_the_room_for_work() {
        let (link, holding) = (link_with(Role::Member), Arc::new(Holding::default()));
        let inbound: Arc<dyn Inbound> = holding.clone();
        let ask = || {
            let unhandled = Arc::clone(&link.unhandled).try_acquire_owned().ok().map(Unhandled);
            let request = Frame { kind: FrameKind::Request, id: 1, body: Bytes::new() };
            handle(&link, Channel::Requests, &inbound, request, unhandled);
            lock(&holding.0).pop()
        };
        let wait = || ask().and_then(|mut responder| responder.begin_wait().then_some(responder));
        let waits: Vec<_> = std::iter::from_fn(wait).collect();
        let work: Vec<_> = std::iter::from_fn(ask).collect();
        assert_eq!((waits.len(), work.len()), (MAX_WAITING_REQUESTS, MAX_UNANSWERED_REQUESTS));
        drop((waits, work));
        assert!(wait().is_some());
    }

    /// Its ticks fall between the whole seconds at which the tests look, whatever today's date is.
    fn rhythm_with(them: Role) -> HeartbeatConfig {
        HeartbeatConfig::new(Heartbeat::default(), Role::Member, them, Duration::from_millis(250))
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_crosses_a_goodbye_is_not_sent() {
        let (ours, theirs) = (link_with(Role::Member), link_with(Role::Member));
        let (requests, messages) = (tokio::io::duplex(1024), tokio::io::duplex(1024));
        let (holding, limit) = (Arc::new(Holding::default()), Duration::from_secs(30));
        let inbound: Arc<dyn Inbound> = holding.clone();
        let rhythm = rhythm_with(Role::Member);
        let crossing = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            theirs.close("it is shutting down");
            ours.call(&b"crossing".to_vec().into(), limit, limit, None).await
        };
        let first = b"taken".to_vec().into();
        let (taken, crossing, ..) = tokio::join!(
            biased;
            ours.call(&first, limit, limit, None),
            crossing,
            run(&ours, requests.0.compat(), messages.0.compat(), &inbound, rhythm),
            run(&theirs, requests.1.compat(), messages.1.compat(), &inbound, rhythm),
        );
        assert!(
            matches!((&taken, &crossing), (Err(CallError::Lost(_)), Err(CallError::NotSent(_)))),
            "{taken:?}, {crossing:?}"
        );
        assert_eq!(lock(&holding.0).len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_is_no_hang_up() {
        for (is_closed, why) in [(true, RpcError::HUNG_UP), (false, BROKE)] {
            let (link, limit) = (link_with(Role::Member), Duration::from_secs(30));
            let (requests, messages) = (tokio::io::duplex(1024), tokio::io::duplex(1024));
            let _their_ends = (!is_closed).then_some((requests.1, messages.1));
            let inbound: Arc<dyn Inbound> = Arc::new(Nothing);
            let rhythm = rhythm_with(Role::Member);
            let body = b"waits".to_vec().into();
            let (outcome, _) = tokio::join!(
                biased;
                link.call(&body, limit, limit, None),
                run(&link, requests.0.compat(), messages.0.compat(), &inbound, rhythm),
            );
            assert_eq!(outcome, Err(CallError::Lost(why)));
        }
    }

    async fn end_without_reader(response: usize, buffer: usize) -> String {
        let link = link_with(Role::Client);
        let (requests, mut their_requests) = tokio::io::duplex(buffer);
        let (messages, _their_messages) = tokio::io::duplex(1024);
        link.requests.push(FrameKind::Response, 1, vec![0; response][..].into()).unwrap();
        let heartbeats = async {
            let mut heartbeat = Vec::new();
            frame::append(&mut heartbeat, FrameKind::Heartbeat, 0, &[]);
            while their_requests.write_all(&heartbeat).await.is_ok() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        let inbound: Arc<dyn Inbound> = Arc::new(Nothing);
        let rhythm = rhythm_with(Role::Client);
        tokio::select! {
            end = run(&link, requests.compat(), messages.compat(), &inbound, rhythm) => end,
            () = heartbeats => panic!("the link ends first"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_link_that_nobody_watches_is_quiet_until_it_is_used() {
        let (ours, theirs) = (link_with(Role::Member), link_with(Role::Member));
        let (requests, messages) = (tokio::io::duplex(1024), tokio::io::duplex(1024));
        let inbound: Arc<dyn Inbound> = Arc::new(Nothing);
        let rhythm = rhythm_with(Role::Member);
        let mut our_end = Box::pin(run(&ours, requests.0.compat(), messages.0.compat(), &inbound, rhythm));
        let mut their_end =
            Box::pin(run(&theirs, requests.1.compat(), messages.1.compat(), &inbound, rhythm));
        let mut heard_within = async |seconds| {
            let (before, either) = (ours.reads(), futures::future::select(&mut our_end, &mut their_end));
            assert!(
                tokio::time::timeout(Duration::from_secs(seconds), either).await.is_err(),
                "it has ended"
            );
            ours.reads() - before
        };
        theirs.always_watches.store(false, Ordering::Relaxed);
        assert!(heard_within(60).await >= 119);
        ours.always_watches.store(false, Ordering::Relaxed);
        assert!(heard_within(60).await <= 12);
        ours.note_use();
        assert!(heard_within(5).await >= 9);
        heard_within(60).await;

        // From here on, the other end sends no heartbeats.
        ours.note_use();
        let end = tokio::time::timeout(Duration::from_millis(3_100), our_end).await;
        assert_eq!(end.as_deref(), Ok("no heartbeat for 2s"));
    }

    #[test]
    fn all_links_tick_at_the_same_time() {
        let tick = Duration::from_millis(500);
        for passed in [0, 1, 499, 500, 501, 1234].map(Duration::from_millis) {
            let ahead =
                HeartbeatConfig::new(Heartbeat::default(), Role::Member, Role::Member, passed).first_tick;
            assert!(!ahead.is_zero() && ahead <= tick);
            assert_eq!((passed + ahead).as_nanos() % tick.as_nanos(), 0);
        }
    }
}
