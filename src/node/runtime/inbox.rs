//! The queue into a node's *protocol task*, which owns its `Protocol`: requests, messages, and links that came up or
//! went down.
//!
//! Frames are decoded on the tasks of their links and queued here, bounded in number and bytes. Requests about blocks,
//! jobs, channels, shards and invitations don't enter the queue: [`Services`] answers them directly.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::dissolve::AttemptResult;
use super::relay::RelayedRequest;
use super::rpc::NodeRpc;
use crate::services::{Requester, Services};
use roundtable_core::access::Rights;
use roundtable_core::codec::{MAX_MESSAGE_BYTES, decode, decode_sharing};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::sync::lock;
use roundtable_core::time::{Clock, Timestamp};
use roundtable_core::vec_map::VecMap;
use roundtable_net::{Inbound, LinkInfo, Net, Responder, Role, Unhandled};
use roundtable_protocol::WarningLimiter;
use roundtable_state_machine::MAX_DEADLINE;
use roundtable_wire::{Message, Refusal, Renewed, Request, Response, SwarmConflict};

/// The most inputs queued for the protocol task, per node. Beyond it, requests are refused and messages dropped.
const MAX_QUEUED_INPUTS: usize = 16 * 1024;
/// The most bytes of peers' encoded requests queued for the protocol task, per node. Beyond it, requests are refused.
pub(crate) const MAX_QUEUED_REQUEST_BYTES: usize = 32 << 20;
/// The most bytes of queued messages, which are dropped beyond it. A separate limit, so that a flood of requests does not stop
/// consensus.
pub(crate) const MAX_QUEUED_MESSAGE_BYTES: usize = 32 << 20;
/// The most bytes of queued requests from within this process, which wait beyond it. With the two limits above, one iteration takes
/// less than one record of the log may hold.
pub(crate) const MAX_QUEUED_LOCAL_BYTES: u32 = 32 << 20;
/// Peers' requests and messages may each use this fraction (1/8) of the node's memory limit.
const QUEUED_SHARE: u64 = 8;
/// Least size of each of these two queues, so that the longest message always fits.
const MIN_QUEUED_BYTES: usize = 2 * MAX_MESSAGE_BYTES;
/// The most time that a request may have waited for the protocol task. Half of what the sessions allow, see
/// [`MAX_DEADLINE`].
pub(crate) const MAX_HELD: Duration = Duration::from_secs(MAX_DEADLINE.as_secs() / 2);

/// An input of the protocol task.
#[derive(Debug)]
pub(crate) enum Input {
    /// A message from a linked peer.
    Message { from: NodeId, message: Message, held: InputBudget },
    /// A request from a peer or from within this process, and when it arrived. Boxed, because it is passed on often
    /// before it is handled, and copying it each time would cost more than the allocation.
    Request { request: Box<Request>, respond: Respond, arrived: Timestamp, held: Option<InputBudget> },
    /// A request for another member.
    Relay { request: Box<RelayedRequest>, respond: Respond },
    /// The result of an attempt to dissolve this swarm.
    AttemptEnded { from: SwarmId, into: SwarmId, result: AttemptResult },
    /// Whether this node may create the swarm.
    MayCreate(bool),
    /// Take this secret, unless the node has had a swarm. The sender is dropped without an answer then.
    TakeSecret(roundtable_core::access::Secret, oneshot::Sender<()>),
    /// The access list of this version is on the disk.
    AccessSaved { version: u64 },
    /// A request of the protocol has ended. `None`: without a response.
    CallEnded { call_id: u64, response: Option<Box<Response>> },
    /// A member has said whether it has a data directory.
    HasDisk { node: NodeId, is_durable: bool },
    /// Another swarm has said whether it was restored from a backup of this one.
    Origin { theirs: SwarmId, is_copy: bool, host: Option<std::net::IpAddr> },
    /// Whether another swarm continues the swarm of the node's ticket.
    Ancestry { swarm: SwarmId, descent: roundtable_wire::Ancestry },
    /// Another process has the id of this node.
    Twin(SwarmConflict),
    /// Leave the swarm.
    Leave,
    /// Hand over leaderships, and report when that is done.
    HandOver(oneshot::Sender<()>),
}

/// An input's share of the byte budget and of its link's limit, returned once the input is handled.
#[derive(Debug)]
pub(crate) struct InputBudget {
    bytes: OwnedSemaphorePermit,
    _unhandled: Option<Unhandled>,
}

impl InputBudget {
    /// For a request from within this process, which came over no link.
    pub(crate) fn without_link(bytes: OwnedSemaphorePermit) -> Self {
        Self { bytes, _unhandled: None }
    }
}

/// Where a response goes.
#[derive(Debug)]
pub(crate) enum Respond {
    /// To a peer.
    There(Responder),
    /// To a caller in this process.
    Here(oneshot::Sender<Response>),
    /// To the sender of a batch of renewals, together with the other responses. The number is this renewal's index.
    RenewalBatch(Arc<RenewalBatch>, usize),
}

impl Respond {
    pub(crate) fn send(self, response: Response) {
        match self {
            Self::There(responder) => responder.send(response.encoded()),
            // The caller may have given up.
            Self::Here(caller) => drop(caller.send(response)),
            Self::RenewalBatch(others, at) => others.put(at, response.into()),
        }
    }
}

impl Requester for Respond {
    fn is_gone(&self) -> bool {
        matches!(self, Self::There(peer) if peer.caller().is_none())
    }

    fn respond(self, response: Response) {
        self.send(response);
    }
}

/// Counts the requests that a node refuses as overloaded outside its protocol task.
#[derive(Debug, Default)]
pub(crate) struct Refusals(AtomicU64);

impl Refusals {
    pub(crate) fn count(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn refuse(&self, respond: Respond) {
        self.count();
        respond.send(Response::Refused(Refusal::Overloaded));
    }

    /// Those since the last call.
    pub(crate) fn take(&self) -> u64 {
        self.0.swap(0, Ordering::Relaxed)
    }
}

/// The responses to a batch of renewals, sent together once the last one is known.
#[derive(Debug)]
pub(crate) struct RenewalBatch(Mutex<Answers>);

#[derive(Debug)]
struct Answers {
    /// One entry for each renewal of the request.
    known: Vec<Option<Renewed>>,
    /// Taken when all are known.
    respond: Option<Respond>,
}

impl RenewalBatch {
    pub(crate) fn new(count: usize, respond: Respond) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Answers { known: vec![None; count], respond: Some(respond) })))
    }

    fn put(&self, at: usize, answer: Renewed) {
        let mut answers = lock(&self.0);
        if let Some(entry) = answers.known.get_mut(at) {
            *entry = Some(answer);
        }
        if answers.known.iter().any(Option::is_none) {
            return;
        }
        let known = std::mem::take(&mut answers.known).into_iter().flatten().collect();
        if let Some(respond) = answers.respond.take() {
            respond.send(Response::Renewals(known));
        }
    }
}

/// Changes of the links with nodes since the protocol task last checked: at most one entry per node, however often its
/// link changed. The protocol task doesn't need to know the clients.
#[derive(Debug, Default)]
pub(crate) struct LinkChanges(Mutex<VecMap<NodeId, LinkChange>>);

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LinkChange {
    /// The link that the protocol task knows is gone.
    pub(crate) down: bool,
    /// There is a (new) link, of this level.
    pub(crate) up: Option<Level>,
}

impl LinkChanges {
    pub(crate) fn up(&self, node: NodeId, level: Level) {
        self.change(node, |change| change.up = Some(level));
    }

    fn down(&self, node: NodeId) {
        self.change(node, |change| *change = LinkChange { down: true, up: None });
    }

    fn change(&self, node: NodeId, change: impl FnOnce(&mut LinkChange)) {
        change(lock(&self.0).entry(node).or_default());
    }

    pub(crate) fn take(&self) -> VecMap<NodeId, LinkChange> {
        std::mem::take(&mut *lock(&self.0))
    }
}

/// Receives what links deliver, on the links' tasks.
#[derive(Debug, Clone)]
pub(crate) struct Inlet {
    inputs: mpsc::Sender<Input>,
    pub(crate) links: Arc<LinkChanges>,
    wake: Arc<Notify>,
    request_bytes: Arc<Semaphore>,
    message_bytes: Arc<Semaphore>,
    local_bytes: Arc<Semaphore>,
    relayed_bytes: Arc<Semaphore>,
    last_iteration: Arc<LastIteration>,
    pub(crate) services: Arc<Services>,
    pub(crate) restoring: Arc<crate::data::restoring::Restoring>,
    /// Whether the node has given way to a twin.
    pub(crate) has_given_way: Arc<AtomicBool>,
    warnings: Arc<Mutex<WarningLimiter>>,
    refusals: Arc<Refusals>,
}

/// The receiving end of an [`Inlet`].
#[derive(Debug)]
pub(crate) struct Inbox {
    pub(crate) inputs: mpsc::Receiver<Input>,
    pub(crate) links: Arc<LinkChanges>,
    pub(crate) wake: Arc<Notify>,
    pub(crate) last_iteration: Arc<LastIteration>,
    pub(crate) refusals: Arc<Refusals>,
    pub(crate) has_given_way: Arc<AtomicBool>,
    pub(crate) restoring: Arc<crate::data::restoring::Restoring>,
}

/// When the node's task last ran, in microseconds of a clock that counts suspended time.
#[derive(Debug)]
pub(crate) struct LastIteration(AtomicU64);

impl LastIteration {
    pub(crate) fn set(&self, now: Timestamp) {
        self.0.store(now.as_micros(), Ordering::Release);
    }

    /// Whether the machine was suspended and the task has not cut the links yet: new inputs may be old.
    pub(crate) fn is_long_ago(&self, now: Timestamp) -> bool {
        now.since(Timestamp::from_micros(self.0.load(Ordering::Acquire))) > MAX_HELD
    }
}

/// Creates the queue into the protocol task of a node with this memory limit.
pub(crate) fn inlet(services: Arc<Services>, memory_limit: u64) -> (Inlet, Inbox) {
    let share = usize::try_from(memory_limit / QUEUED_SHARE).unwrap_or(usize::MAX).max(MIN_QUEUED_BYTES);
    let (sender, receiver) = mpsc::channel(MAX_QUEUED_INPUTS);
    let links = Arc::new(LinkChanges::default());
    let wake = Arc::new(Notify::new());
    let last_iteration = Arc::new(LastIteration(AtomicU64::new(Clock.now().as_micros())));
    let refusals = Arc::default();
    let has_given_way = Arc::default();
    let restoring = Arc::default();
    let inlet = Inlet {
        inputs: sender,
        links: Arc::clone(&links),
        wake: Arc::clone(&wake),
        request_bytes: Arc::new(Semaphore::new(share.min(MAX_QUEUED_REQUEST_BYTES))),
        message_bytes: Arc::new(Semaphore::new(share.min(MAX_QUEUED_MESSAGE_BYTES))),
        relayed_bytes: Arc::new(Semaphore::new(share.min(MAX_QUEUED_REQUEST_BYTES))),
        local_bytes: Arc::new(Semaphore::new(MAX_QUEUED_LOCAL_BYTES as usize)),
        last_iteration: Arc::clone(&last_iteration),
        services,
        restoring: Arc::clone(&restoring),
        has_given_way: Arc::clone(&has_given_way),
        warnings: Arc::default(),
        refusals: Arc::clone(&refusals),
    };
    (inlet, Inbox { inputs: receiver, links, wake, last_iteration, refusals, has_given_way, restoring })
}

impl Inlet {
    /// How a client inside this node reaches it, and others through the network.
    pub(crate) fn rpc(&self, net: Net) -> NodeRpc {
        NodeRpc {
            me: net.node_id(),
            inputs: self.inputs.clone(),
            bytes: Arc::clone(&self.local_bytes),
            net,
            services: Arc::clone(&self.services),
        }
    }

    /// Whether to log that a peer sent something unreadable, and how many such warnings were suppressed.
    fn warning(&self, about: NodeId, what: &'static str, now: Timestamp) -> Option<u64> {
        lock(&self.warnings).next(about, what, now)
    }

    /// Queues a request, or refuses it.
    pub(crate) fn accept_request(
        &self,
        from: NodeId,
        rights: &Rights,
        body: &Bytes,
        respond: Respond,
        unhandled: Option<Unhandled>,
    ) {
        let arrived = Clock.now();
        let Some(mut bytes) =
            take_share(&self.request_bytes, body.len()).filter(|_| !self.last_iteration.is_long_ago(arrived))
        else {
            return self.refusals.refuse(respond);
        };
        // Boxed at once, because each move would copy it.
        let request: Box<Request> = match decode_sharing(body) {
            Ok(request) => request,
            Err(error) => {
                if let Some(suppressed) = self.warning(from, "request", arrived) {
                    tracing::warn!(peer = %from, %error, suppressed, "request refused");
                }
                return respond.send(Response::Refused(Refusal::BadRequest(error.to_string())));
            }
        };
        // Before it is served or forwarded: other members trust this one.
        if !request.is_allowed(rights) {
            return respond.send(Response::Refused(Refusal::Denied(rights.clone())));
        }
        let Some((request, mut respond)) = self.services.serve(request, body.len(), respond) else {
            return;
        };
        if let Request::Relay { to, timeout_ms, request } = *request {
            return match RelayedRequest::admit(to, timeout_ms, &request, rights, &self.relayed_bytes) {
                Ok(request) => self.queue(Input::Relay { request, respond }),
                Err(refusal) => respond.send(Response::Refused(refusal)),
            };
        }
        if let (Request::Wait { .. }, Respond::There(peer)) = (&*request, &mut respond)
            && !peer.begin_wait()
        {
            return self.refusals.refuse(respond);
        }
        let more = request.held_bytes().saturating_sub(body.len());
        if more > 0 {
            let Some(more) = take_share(&self.request_bytes, more) else {
                return self.refusals.refuse(respond);
            };
            bytes.merge(more);
        }
        let held = Some(InputBudget { bytes, _unhandled: unhandled });
        self.queue(Input::Request { request, respond, arrived, held });
    }

    fn queue(&self, input: Input) {
        if let Err(full) = self.inputs.try_send(input)
            && let Input::Request { respond, .. } | Input::Relay { respond, .. } = full.into_inner()
        {
            self.refusals.refuse(respond);
        }
    }

    /// Queues a message, or drops it: its sender repeats what matters.
    pub(crate) fn accept_message(&self, from: NodeId, body: &Bytes, unhandled: Option<Unhandled>) {
        let Some(bytes) = take_share(&self.message_bytes, body.len()) else { return };
        let mut held = InputBudget { bytes, _unhandled: unhandled };
        let message: Message = match decode(body) {
            Ok(message) => message,
            Err(error) => {
                if let Some(suppressed) = self.warning(from, "message", Clock.now()) {
                    tracing::warn!(peer = %from, %error, suppressed, "message refused");
                }
                return;
            }
        };
        let more = message.held_bytes().saturating_sub(body.len());
        let Some(more) = take_share(&self.message_bytes, more) else { return };
        held.bytes.merge(more);
        drop(self.inputs.try_send(Input::Message { from, message, held }));
    }
}

/// Takes a share of the budget for an encoded input; `None`: the budget is used up.
pub(crate) fn take_share(budget: &Arc<Semaphore>, bytes: usize) -> Option<OwnedSemaphorePermit> {
    let bytes = u32::try_from(bytes).ok()?;
    Arc::clone(budget).try_acquire_many_owned(bytes).ok()
}

impl Inbound for Inlet {
    fn is_restoring(&self) -> bool {
        self.restoring.is_under_way()
    }

    fn has_given_way(&self) -> bool {
        self.has_given_way.load(Ordering::Relaxed)
    }

    fn link_up(&self, link: &LinkInfo) {
        if link.role == Role::Member {
            self.links.up(link.node, link.level);
            self.wake.notify_one();
        }
    }

    fn link_down(&self, node: NodeId, _reason: &str) {
        self.links.down(node);
        self.wake.notify_one();
    }

    fn request(&self, from: NodeId, body: Bytes, respond: Responder, unhandled: Unhandled) {
        let rights = respond.rights().clone();
        self.accept_request(from, &rights, &body, Respond::There(respond), Some(unhandled));
    }

    fn message(&self, from: NodeId, body: Bytes, unhandled: Unhandled) {
        self.accept_message(from, &body, Some(unhandled));
    }
}
