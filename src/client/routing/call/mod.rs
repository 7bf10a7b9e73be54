//! Runs one operation, from its first attempt to its answer or its deadline.
//!
//! **Rules.** A refused request is retried, at another node at once or after a pause. So is a request without an
//! answer; a write keeps its sequence number, so it is applied once. Only the deadline ends the retries, or a partition
//! without quorum for longer than a failover takes. The error then says whether the write may have been applied: once
//! the answer to one attempt is lost, no later refusal can rule that out.
//!
//! Under load, a write first waits for a permit: see `admission`.
//!
//! Every attempt names its swarm, and nodes of other swarms refuse it. If the swarm has dissolved, a write that may
//! have been applied there ends as unknown; any other goes to the next swarm.
//!
//! A retry goes where the first attempt went, even after a split: only that partition knows its number. If it refuses
//! with [`Refusal::Split`], the write was not applied, and gets a new number in the half that has its key.

mod admission;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::Either;
use rand::RngExt;

use super::map::{Map, PartitionRef};
use super::renewal_outbox::RenewalOutbox;
use super::router::{Asked, NextNode};
use super::session::InFlight;
use crate::handle::error::Error;
use crate::handle::{CallOptions, Client, ClientState};
use crate::routing::burst::unconstrained_after_yield;
use admission::Lane;
pub(crate) use admission::Lanes;
use roundtable_core::backoff::Backoff;
use roundtable_core::future::{Boxed, boxed};
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::log::warn;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::overload::ATTEMPT_TIMEOUT;
use roundtable_core::state_machine::Entry;
use roundtable_core::state_machine::{
    Answer, MAX_DEADLINE, MAX_SESSIONS, Operation, Query, Reply, Transacted, Watch,
};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{Listed, MAX_WAIT_MS, Refusal, Request, Response, Rpc, RpcError};

/// Longest single wait for a change: a leader that fell silent costs no more.
const WAIT_SLICE: Duration = Duration::from_secs(5);
/// Longest wait for a change that only has to show that a leader answers again.
const RESUME_SLICE: Duration = Duration::from_millis(250);
/// First pause before a retry; doubles up to [`MAX_PAUSE`], less a random part.
const MIN_PAUSE: Duration = Duration::from_millis(5);
/// Longest pause before a retry.
const MAX_PAUSE: Duration = Duration::from_millis(200);
/// Nodes tried in one round, without a pause in between.
const MAX_HOPS: u32 = 4;

const _: () = assert!(WAIT_SLICE.as_millis() <= MAX_WAIT_MS as u128);

/// The operation to run.
pub(crate) enum Action {
    Write(Operation),
    /// A query about one key or lock.
    Ask {
        query: Query,
    },
    /// A query to a given partition.
    Scan {
        partition: PartitionRef,
        query: Query,
    },
    /// A change of a whole partition, which can safely be repeated. So the caller is told why it failed, not whether it
    /// may have been applied.
    WritePartition {
        partition: PartitionRef,
        operation: Operation,
    },
    /// The commit of a transaction over several partitions, by its home. It can safely be repeated, but the caller must
    /// know whether it may have arrived.
    Commit {
        partition: PartitionRef,
        operation: Operation,
    },
    Export {
        partition: PartitionRef,
        /// With all databases, which only nodes of level 2 know.
        is_whole: bool,
    },
    Wait(Watch),
    /// Waits for a change in a given partition.
    WaitAt {
        partition: PartitionRef,
        watch: Watch,
    },
    /// A request about a node, see [`ask`].
    AskNode {
        to: Option<NodeId>,
        request: Box<Request>,
        changes: bool,
        attempts: usize,
    },
}

impl Action {
    fn operation(&self) -> Option<&Operation> {
        match self {
            Self::Write(operation)
            | Self::WritePartition { operation, .. }
            | Self::Commit { operation, .. } => Some(operation),
            _ => None,
        }
    }

    fn is_write(&self) -> bool {
        self.operation().is_some()
    }
}

/// What a call is within a long transfer: see [`Client::for_bulk`].
///
/// A write of either kind is always queued, and its wait there doesn't count towards its deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bulk {
    /// A read. Its answer may take beyond the deadline, once it is on its way.
    Page,
    /// A write of keys. It yields to other clients, and waits longer before it is sent again.
    Batch,
    /// A write of a whole partition. It needn't yield: its swarm has no other writers.
    Restore,
}

impl Bulk {
    fn of(action: &Action) -> Self {
        match action {
            Action::Write(_) => Self::Batch,
            _ if action.is_write() => Self::Restore,
            _ => Self::Page,
        }
    }
}

/// The result of an operation.
pub(crate) enum CallOutcome {
    Reply(Reply),
    Answer(Answer),
    Exported { node: NodeId, export: u64 },
    Response(Box<Response>),
    Unchanged,
}

impl CallOutcome {
    pub(crate) fn answer(self) -> Result<Answer, Error> {
        match self {
            Self::Answer(answer) => Ok(answer),
            _ => Err(unexpected()),
        }
    }

    pub(crate) fn reply(self) -> Result<Reply, Error> {
        match self {
            Self::Reply(reply) => Ok(reply),
            _ => Err(unexpected()),
        }
    }

    pub(crate) fn entry(self) -> Result<Option<Entry>, Error> {
        match self {
            Self::Answer(Answer::Entry(entry)) => Ok(entry),
            Self::Unchanged => Ok(None),
            _ => Err(unexpected()),
        }
    }
}

/// A response that doesn't match the request: the node does not speak our protocol.
#[doc(hidden)]
pub fn unexpected() -> Error {
    Error::Refused("the node sent an unexpected answer".to_owned())
}

/// Logs a cause that [`Error::Overloaded`] doesn't name, and returns the text.
fn warn_of_sessions() -> String {
    let text = format!(
        "a partition refuses writes as overloaded, because its table of recent clients or transactions is full. It takes \
         {MAX_SESSIONS} clients in 3 minutes, so keep one client for many writes"
    );
    warn!("{text}");
    text
}

/// The next step after an attempt.
enum NextStep {
    Done(CallOutcome),
    Fail(Error),
    /// Ask another node at once.
    Hop,
    /// Retry at once, with another partition or another form of the request.
    Move,
    /// Retry after a pause.
    Pause,
}

/// A write that may have been applied, and whose call has failed or was cancelled.
pub(crate) struct UnansweredWrite {
    operation: Operation,
    in_flight: InFlight,
    began: Timestamp,
}

impl UnansweredWrite {
    /// Repeats the write with its number, for as long as its partition is sure to recognise that.
    pub(crate) async fn finish(self, client: &Client) -> Result<Reply, Error> {
        let mut call = Call::new(client, Action::Write(self.operation)).in_task();
        (call.in_flight, call.maybe_applied) = (Some(self.in_flight), true);
        (call.began, call.deadline) = (self.began, self.began + MAX_DEADLINE);
        call.run().await?.reply()
    }
}

/// The state of one operation.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Call<'a> {
    client: &'a Arc<ClientState>,
    options: &'a CallOptions,
    action: Action,
    /// `None`: the call is no part of a long transfer.
    bulk: Option<Bulk>,
    began: Timestamp,
    deadline: Timestamp,
    /// The partition that a write of several keys or claims is bound to. If it is split, the write fails.
    whole: Option<PartitionRef>,
    /// The swarm of the last attempt.
    swarm: Option<SwarmId>,
    asked: Asked,
    /// A silent node must not use up the whole deadline. Doubles with each lost attempt.
    attempt_timeout: Duration,
    backoff: Backoff,
    /// The cached view may have caused the failure.
    refresh_view: bool,
    /// Since when nodes have reported that there is no quorum.
    no_quorum_since: Option<Timestamp>,
    /// Since when no node could name a leader within reach.
    no_leader_since: Option<Timestamp>,
    /// When the call began, or last found its key held.
    held_at: Timestamp,
    /// The last definite failure, reported at the deadline.
    last: Error,
    in_flight: Option<InFlight>,
    lane: Lane<'a>,
    /// A task of the client polls the call, so other writes may wait for it.
    is_in_task: bool,
    /// A write was sent and not answered.
    maybe_applied: bool,
    /// A bulk write gets a new deadline with its next permit: with the first, and after each refusal as overloaded.
    may_renew_deadline: bool,
    /// An attempt is waiting for its answer.
    is_sending: bool,
    /// A leader answered that nothing changed yet.
    was_answered: bool,
    /// A wait ends after one slice of this length. `None`: at the deadline.
    only_slice: Option<Duration>,
    /// Sends the first attempt together with others; `None`: alone.
    outbox: Option<&'a RenewalOutbox>,
}

impl<'a> Call<'a> {
    pub(crate) fn new<R>(client: &'a Client<R>, action: Action) -> Self {
        let Client { shared: client, options, .. } = client;
        let now = client.now();
        let bulk = options.is_bulk.then(|| Bulk::of(&action));
        Self {
            client,
            options,
            action,
            bulk,
            began: now,
            deadline: now + options.deadline,
            whole: None,
            swarm: None,
            asked: Asked::default(),
            // Batches keep a slow link full, so one that is sent again too soon makes all others late too.
            attempt_timeout: if bulk == Some(Bulk::Batch) { 2 * ATTEMPT_TIMEOUT } else { ATTEMPT_TIMEOUT },
            backoff: Backoff::new(MIN_PAUSE, MAX_PAUSE),
            refresh_view: false,
            no_quorum_since: None,
            no_leader_since: None,
            held_at: now,
            last: Error::Unreachable,
            in_flight: None,
            lane: Lane::Undecided,
            is_in_task: false,
            maybe_applied: false,
            may_renew_deadline: true,
            is_sending: false,
            was_answered: false,
            only_slice: None,
            outbox: None,
        }
    }

    /// Sends the first attempt together with others, and waits for its answer for at most `attempt_timeout`.
    pub(crate) fn through(self, outbox: &'a RenewalOutbox, attempt_timeout: Duration) -> Self {
        Self { outbox: Some(outbox), attempt_timeout, ..self }
    }

    /// For a caller that polls the call until its end, as a task does.
    pub(crate) fn in_task(self) -> Self {
        Self { is_in_task: true, ..self }
    }

    /// Waits at most this long for the answer to the first attempt.
    pub(crate) fn retrying_after(self, limit: Duration) -> Self {
        Self { attempt_timeout: limit.min(ATTEMPT_TIMEOUT), ..self }
    }

    /// For a write that is about more than one name of this partition: fails with [`Error::Split`] if that is split.
    pub(crate) fn within(self, partition: PartitionRef) -> Self {
        Self { whole: Some(partition), ..self }
    }

    /// Takes the write out of a call [in a task](Self::in_task) that has no reply. `None`: it was not applied.
    pub(crate) fn take_unanswered(&mut self) -> Option<UnansweredWrite> {
        let Action::Write(operation) = &self.action else { return None };
        let in_flight = self.in_flight.take().filter(|_| self.maybe_applied || self.is_sending)?;
        Some(UnansweredWrite { operation: operation.clone(), in_flight, began: self.began })
    }

    /// By reference, because the future would otherwise hold the call twice.
    pub(crate) async fn run(&mut self) -> Result<CallOutcome, Error> {
        unconstrained_after_yield(pin!(self.run_rounds())).await
    }

    async fn run_rounds(&mut self) -> Result<CallOutcome, Error> {
        loop {
            let mut hops = 0;
            // One round: several nodes without a pause.
            loop {
                match self.attempt().await {
                    NextStep::Done(outcome) => return Ok(outcome),
                    NextStep::Fail(_) if self.maybe_applied => return Err(Error::Unknown),
                    NextStep::Fail(error) => return Err(error),
                    NextStep::Pause => break,
                    NextStep::Hop | NextStep::Move => hops += 1,
                }
                if hops >= MAX_HOPS || self.remaining().is_zero() {
                    break;
                }
            }
            if self.client.router.rpc.is_revoked() {
                return Err(if self.maybe_applied { Error::Unknown } else { Error::Revoked });
            }
            if self.is_without_quorum() || self.is_too_late() {
                return self.give_up();
            }
            self.rest().await;
        }
    }

    /// Runs one attempt of a wait. So a failure marks the start of an outage, and [`Call::resume`] has a whole deadline.
    pub(crate) async fn listen(&mut self) -> Result<CallOutcome, Error> {
        self.only_slice = Some(WAIT_SLICE);
        match self.attempt().await {
            NextStep::Done(outcome) => Ok(outcome),
            NextStep::Fail(error) => Err(error),
            NextStep::Hop | NextStep::Move | NextStep::Pause => Err(self.last.clone()),
        }
    }

    /// Runs a wait of this length, until a leader answers. Further waits have what is left of the deadline.
    pub(crate) async fn wait_once(&mut self, length: Duration) -> Result<CallOutcome, Error> {
        if self.remaining().is_zero() {
            return Err(Error::TimedOut);
        }
        (self.only_slice, self.last) = (Some(length), Error::TimedOut);
        self.asked.tried.clear();
        self.run().await
    }

    /// Repeats a wait that has failed, until a leader answers.
    pub(crate) async fn resume(&mut self) -> Result<CallOutcome, Error> {
        if planted(Mutation::OutageCountedFromWait) {
            return Err(Error::TimedOut);
        }
        (self.only_slice, self.refresh_view) = (Some(RESUME_SLICE), true);
        self.run().await
    }

    /// [`Call::run`] for operations that are not on the hot path.
    fn run_boxed(mut self) -> Boxed<'a, Result<CallOutcome, Error>> {
        boxed(async move { self.run().await })
    }

    fn remaining(&self) -> Duration {
        self.deadline.since(self.client.now())
    }

    fn is_too_late(&self) -> bool {
        match self.action {
            // A change sent too late to be answered would turn a definite refusal into an unknown outcome.
            Action::AskNode { changes: true, .. } => self.remaining() < self.backoff.pause() + MAX_PAUSE,
            _ => self.remaining().is_zero(),
        }
    }

    /// Whether the partition has been without quorum for longer than a failover takes. A node that knows no leader may
    /// only be late, so it gets twice the time of one that knows that there is no quorum.
    fn is_without_quorum(&self) -> bool {
        let now = self.client.now();
        let timeout = self.options.timeout;
        let is_over = |since: Option<Timestamp>, limit| since.is_some_and(|since| now.since(since) >= limit);
        !self.maybe_applied
            && (is_over(self.no_quorum_since, timeout)
                || is_over(self.no_leader_since, timeout.saturating_mul(2)))
    }

    /// A node that may serve the partition was reached.
    fn reset_no_quorum(&mut self) {
        self.no_quorum_since = None;
        self.no_leader_since = None;
    }

    fn give_up(&self) -> Result<CallOutcome, Error> {
        match self.action {
            _ if self.maybe_applied => Err(Error::Unknown),
            _ if let Some(error) = self.client.router.own.replacement_error() => Err(error),
            // The deadline is the expected end of a wait.
            Action::Wait(_) | Action::WaitAt { .. } if self.was_answered => Ok(CallOutcome::Unchanged),
            _ => Err(self.last.clone()),
        }
    }

    async fn rest(&mut self) {
        if self.no_quorum_since.or(self.no_leader_since).is_some() {
            self.client.router.dial_more();
        }
        let jitter = lock(&self.client.router.rng).random_range(0.5..1.0);
        let pause = self.backoff.advance().mul_f64(jitter).min(self.remaining());
        tokio::time::sleep(pause).await;
        self.asked.tried.clear();
        self.asked.has_rested = true;
    }

    /// Rare waits are boxed: every operation would otherwise copy their space.
    async fn attempt(&mut self) -> NextStep {
        if self.client.ending.has_ended() && !self.options.cleans_up {
            return NextStep::Fail(Error::Closed);
        }
        let router = &self.client.router;
        if let Action::AskNode { to, request, changes, attempts } = &mut self.action {
            *attempts += 1;
            let (to, request, changes, attempts) = (*to, request.clone(), *changes, *attempts);
            return self.attempt_at_node(to, request, changes, attempts).await;
        }
        let known = match router.trusted() {
            Some(view) if !self.refresh_view => Some(view),
            // Bounded by the deadline, however many calls request a view.
            _ => Box::pin(tokio::time::timeout(self.remaining(), self.client.refresh_view()))
                .await
                .ok()
                .flatten(),
        };
        self.refresh_view = false;
        let Some(view) = known else { return NextStep::Pause };
        let partition = match self.partition_in(&view) {
            Ok(partition) => partition,
            Err(error) => return NextStep::Fail(error),
        };
        if self.options.granted_by.is_some_and(|swarm| swarm.depth_in(view.swarm).is_none()) {
            return NextStep::Fail(Error::NotHeld);
        }
        if self.swarm.replace(view.swarm).is_some_and(|before| before != view.swarm) {
            // Earlier answers were about another swarm.
            self.asked = Asked::default();
            self.reset_no_quorum();
        }
        let node = match router.target(&view, partition.span.id(), &self.asked) {
            NextNode::Node(node) => node,
            NextNode::AllTried => return NextStep::Pause,
            NextNode::NoLink => {
                self.last = Error::Unreachable;
                return NextStep::Pause;
            }
        };
        if self.in_flight.as_ref().is_some_and(|number| number.partition() != partition) {
            if self.maybe_applied {
                // The swarm that would recognise the retry is gone.
                return NextStep::Fail(Error::Unknown);
            }
            self.in_flight = None;
        }
        let permit = if self.goes_direct(partition) {
            None
        } else if self.is_in_task {
            match Box::pin(self.await_admission(node, partition)).await {
                Ok(permit) => Some(permit),
                Err(next) => return next,
            }
        } else {
            return self.finish_in_task().await.map_or_else(NextStep::Fail, NextStep::Done);
        };
        let remaining = self.remaining();
        if remaining.is_zero() {
            return NextStep::Pause;
        }
        let answer = match self.send(node, partition, remaining) {
            Ok(answer) => answer,
            Err(error) => return NextStep::Fail(error),
        };
        self.is_sending = true;
        let answer = answer.await;
        self.is_sending = false;
        if let Some(permit) = permit {
            permit.finish(&answer);
        }
        if !matches!(self.action, Action::Wait(_) | Action::WaitAt { .. }) {
            router.note_answer(remaining.saturating_sub(self.remaining()));
        }
        let next = self.judge(node, partition, answer);
        if matches!(next, NextStep::Hop) {
            self.asked.tried.insert(node);
        }
        next
    }

    /// The partition to ask.
    fn partition_in(&self, view: &Map) -> Result<PartitionRef, Error> {
        Ok(match &self.action {
            Action::AskNode { .. } => unreachable!("a node is no partition"),
            Action::Write(operation) => {
                let Some(key) = operation.key() else {
                    return Err(Error::Refused("not a client's operation".to_owned()));
                };
                let before = self.in_flight.as_ref().map(InFlight::partition).or(self.whole);
                before
                    .filter(|partition| partition.swarm == view.swarm)
                    .unwrap_or_else(|| view.partition_of(key))
            }
            Action::Ask { query } => view.partition_of(query.key().unwrap_or_default()),
            Action::Wait(watch) => view.partition_of(watch.key().unwrap_or_default()),
            Action::Scan { partition, .. }
            | Action::WritePartition { partition, .. }
            | Action::Commit { partition, .. }
            | Action::Export { partition, .. }
            | Action::WaitAt { partition, .. } => {
                if partition.swarm != view.swarm {
                    return Err(Error::Dissolved);
                }
                if !self.action.is_write() && view.is_split(partition.span) {
                    return Err(Error::Split);
                }
                *partition
            }
        })
    }

    fn attempt_at_node(
        &mut self,
        to: Option<NodeId>,
        request: Box<Request>,
        changes: bool,
        attempts: usize,
    ) -> Boxed<'_, NextStep> {
        boxed(async move {
            if let Err(denied) = self.options.check_rights(&request) {
                return NextStep::Fail(denied);
            }
            let Some(node) = self.client.router.reach(to, attempts - 1).await else { return NextStep::Pause };
            let timeout = self.remaining().min(self.attempt_timeout);
            self.last = match self.client.router.rpc.call(node, *request, timeout).await {
                Ok(Response::Refused(Refusal::Overloaded)) => Error::Overloaded,
                Ok(Response::Refused(Refusal::NoQuorum)) => Error::NoQuorum,
                Ok(Response::Refused(Refusal::Denied(rights))) => {
                    return NextStep::Fail(Error::Denied(rights));
                }
                Ok(Response::Refused(Refusal::BadRequest(why))) => {
                    return NextStep::Fail(Error::Refused(why));
                }
                Ok(Response::Refused(Refusal::Unfinished)) => {
                    return NextStep::Fail(self.options.unfinished());
                }
                Ok(Response::Refused(_)) => Error::NotServing,
                Ok(response) => return NextStep::Done(CallOutcome::Response(Box::new(response))),
                Err(RpcError::NotSent(_)) => Error::Unreachable,
                Err(RpcError::Lost(_)) => {
                    self.maybe_applied |= changes;
                    if to.is_some() {
                        // No other node can answer, and this one may only be slow.
                        self.attempt_timeout = self.attempt_timeout.max(2 * timeout);
                    }
                    Error::TimedOut
                }
            };
            NextStep::Pause
        })
    }

    /// Not `async`, so that the request takes no space while the call waits.
    fn send(
        &mut self,
        node: NodeId,
        partition: PartitionRef,
        remaining: Duration,
    ) -> Result<impl Future<Output = Result<Response, RpcError>> + use<'a>, Error> {
        let (request, timeout) = self.request(partition, remaining);
        self.options.check_rights(&request)?;
        let limit = if self.bulk == Some(Bulk::Page) { MAX_DEADLINE } else { remaining.max(timeout) };
        // Only the first attempt is shared: a stuck one holds up the others' answers.
        Ok(match self.outbox.take() {
            Some(outbox) => Either::Left(Box::pin(outbox.call(node, request, timeout))),
            None => {
                Either::Right(self.client.router.rpc.call_with_soft_timeout(node, request, timeout, limit))
            }
        })
    }

    fn request(&self, target: PartitionRef, remaining: Duration) -> (Request, Duration) {
        let (swarm, partition) = target.named();
        let timeout = remaining.min(self.attempt_timeout);
        let forwarded = false;
        let consistency = self.options.consistency;
        // If an earlier attempt was applied, the leader knows the answer, even while another client has a lease on the
        // key.
        let turn = if self.maybe_applied { 0 } else { self.options.lease_holder };
        let read = |query| Request::Read { swarm, partition, consistency, query, forwarded };
        match (&self.action, &self.in_flight) {
            (Action::Write(operation), Some(in_flight)) => {
                let request = Request::Write {
                    swarm,
                    partition,
                    origin: in_flight.origin(),
                    turn,
                    operation: operation.clone(),
                    forwarded,
                };
                (request, timeout)
            }
            (Action::Write(_), None) => unreachable!("a write has a number before it is sent"),
            (Action::AskNode { request, .. }, _) => (Request::clone(request), timeout),
            (Action::WritePartition { operation, .. } | Action::Commit { operation, .. }, _) => {
                debug_assert!(operation.is_idempotent());
                let (origin, operation) = (self.client.session.unnumbered(), operation.clone());
                (Request::Write { swarm, partition, origin, turn, operation, forwarded }, timeout)
            }
            (Action::Ask { query } | Action::Scan { query, .. }, _) => (read(query.clone()), timeout),
            (Action::Export { is_whole: true, .. }, _) => {
                (Request::ExportAll { swarm, partition, forwarded }, timeout)
            }
            (Action::Export { .. }, _) => (Request::Export { swarm, partition, forwarded }, timeout),
            (Action::Wait(watch) | Action::WaitAt { watch, .. }, _) => {
                let slice = remaining.min(self.only_slice.unwrap_or(WAIT_SLICE));
                let request = Request::Wait {
                    swarm,
                    partition,
                    watch: watch.clone(),
                    timeout_ms: u32::try_from(slice.as_millis()).unwrap_or(MAX_WAIT_MS),
                    forwarded,
                };
                (request, slice + ATTEMPT_TIMEOUT)
            }
        }
    }

    fn judge(
        &mut self,
        node: NodeId,
        partition: PartitionRef,
        answer: Result<Response, RpcError>,
    ) -> NextStep {
        let id = partition.span.id();
        let write = self.action.is_write();
        let export = matches!(self.action, Action::Export { .. });
        match answer {
            Ok(Response::Reply(reply)) if write => self.judge_reply(reply),
            Ok(Response::Exported { node, export: name }) if export => {
                NextStep::Done(CallOutcome::Exported { node, export: name })
            }
            Ok(Response::Answer { answer, .. }) if !write && !export => {
                match answer.unreadable().filter(|_| !self.options.takes_envelopes) {
                    Some(why) => NextStep::Fail(Error::Refused(why)),
                    None => NextStep::Done(CallOutcome::Answer(answer)),
                }
            }
            Ok(Response::Unchanged) if self.only_slice.is_some() => NextStep::Done(CallOutcome::Unchanged),
            Ok(Response::Unchanged) if matches!(self.action, Action::Wait(_) | Action::WaitAt { .. }) => {
                // The leader works; ask again until the deadline.
                self.was_answered = true;
                self.asked = Asked::default();
                self.reset_no_quorum();
                self.backoff.reset();
                NextStep::Pause
            }
            Ok(Response::Unknown) if write => {
                self.lost(node, id);
                NextStep::Pause
            }
            Ok(Response::Refused(refusal)) => self.judge_refusal(node, partition, refusal),
            Ok(_) => NextStep::Fail(unexpected()),
            Err(RpcError::NotSent(_)) => {
                self.last = Error::Unreachable;
                self.silence(node, id);
                NextStep::Hop
            }
            Err(RpcError::Lost(_)) => {
                self.asked.silent.insert(node);
                self.attempt_timeout = (self.attempt_timeout * 2).min(MAX_DEADLINE);
                self.lost(node, id);
                NextStep::Hop
            }
        }
    }

    fn judge_reply(&mut self, reply: Reply) -> NextStep {
        match reply {
            Reply::Sealed { .. } | Reply::Dissolved { .. } => {
                self.last = Error::NotServing;
                self.refresh_view = true;
                NextStep::Pause
            }
            Reply::TooManySessions => {
                self.client.sessions_warning.get_or_init(warn_of_sessions);
                self.last = Error::Overloaded;
                self.reset_no_quorum();
                NextStep::Pause
            }
            Reply::Locked => self.held(),
            // An earlier attempt may have committed it.
            Reply::Transaction(Transacted::Forgotten) if self.maybe_applied => NextStep::Fail(Error::Unknown),
            // We settle a number only after its last attempt, so this should not happen; the write may have been
            // applied.
            Reply::Settled => {
                self.maybe_applied = true;
                NextStep::Fail(Error::Unknown)
            }
            reply => NextStep::Done(CallOutcome::Reply(reply)),
        }
    }

    fn judge_refusal(&mut self, node: NodeId, partition: PartitionRef, refusal: Refusal) -> NextStep {
        let (router, swarm, id) = (&self.client.router, partition.swarm, partition.span.id());
        match refusal {
            Refusal::Split => {
                router.note_split(partition);
                (self.in_flight, self.maybe_applied, self.asked) = (None, false, Asked::default());
                self.last = Error::NotServing;
                self.reset_no_quorum();
                let follows_key =
                    matches!(self.action, Action::Write(_) | Action::Ask { .. } | Action::Wait(_));
                if follows_key && self.whole.is_none() {
                    NextStep::Move
                } else {
                    NextStep::Fail(Error::Split)
                }
            }
            Refusal::NotLeader { leader: Some(leader) } if leader != node => {
                self.last = Error::NoQuorum;
                router.set_leader(id, leader);
                if router.rpc.is_linked(leader) {
                    self.no_leader_since = None;
                } else {
                    self.no_leader_since.get_or_insert(self.client.now());
                }
                NextStep::Hop
            }
            Refusal::NotLeader { .. } => {
                self.last = Error::NoQuorum;
                self.no_leader_since.get_or_insert(self.client.now());
                router.forget_leader(id, node);
                self.refresh_view = true;
                NextStep::Pause
            }
            Refusal::NoQuorum => {
                self.last = Error::NoQuorum;
                self.no_quorum_since.get_or_insert(self.client.now());
                router.forget_leader(id, node);
                self.refresh_view = true;
                NextStep::Hop
            }
            Refusal::Overloaded => {
                if matches!(self.action, Action::Wait(_) | Action::WaitAt { .. }) {
                    // Thousands of waits may have been refused, and none of them is urgent.
                    self.backoff.set_pause(ATTEMPT_TIMEOUT);
                }
                (self.last, self.may_renew_deadline) = (Error::Overloaded, true);
                self.reset_no_quorum();
                NextStep::Pause
            }
            // This attempt was not applied, and there was no other.
            Refusal::OthersTurn if !self.maybe_applied => NextStep::Fail(Error::Locked),
            Refusal::Locked | Refusal::OthersTurn => {
                self.asked = Asked::default();
                self.held()
            }
            Refusal::UnknownToken => {
                self.last = Error::UnknownToken;
                self.reset_no_quorum();
                NextStep::Pause
            }
            Refusal::Denied(rights) => NextStep::Fail(Error::Denied(rights)),
            Refusal::StorageFull => NextStep::Fail(Error::StorageFull),
            Refusal::MemoryFull => NextStep::Fail(Error::MemoryFull),
            Refusal::NotServing => {
                self.last = Error::NotServing;
                self.silence(node, id);
                NextStep::Hop
            }
            Refusal::OtherSwarm => {
                self.last = Error::NotServing;
                router.distrust(swarm);
                NextStep::Hop
            }
            // Only a request for a piece of an export gets this answer.
            Refusal::NoExport => NextStep::Fail(unexpected()),
            Refusal::Unfinished => {
                // The write keeps its sequence number: a newer leader may have applied an earlier attempt.
                if let Action::Write(operation) = &mut self.action
                    && operation.make_plain_put()
                {
                    return NextStep::Move;
                }
                router.distrust(swarm);
                NextStep::Fail(self.options.unfinished())
            }
            Refusal::BadRequest(reason) => {
                // The view may be the cause, so the next call requests a new one.
                router.distrust(swarm);
                NextStep::Fail(Error::Refused(reason))
            }
        }
    }

    /// Another client holds the key. A write gives up if one more round would end after the deadline: that would turn
    /// this definite refusal into an unknown outcome. A batch gives up at once, so that its other keys needn't wait.
    fn held(&mut self) -> NextStep {
        let now = self.client.now();
        let round =
            now.since(std::mem::replace(&mut self.held_at, now)).min(ATTEMPT_TIMEOUT) + self.backoff.pause();
        self.last = Error::Locked;
        self.reset_no_quorum();
        let has_other_keys = self.bulk == Some(Bulk::Batch) && self.whole.is_some();
        let gives_up =
            self.action.is_write() && !self.maybe_applied && (has_other_keys || self.remaining() < round);
        if gives_up { NextStep::Fail(Error::Locked) } else { NextStep::Pause }
    }

    /// An attempt was sent, and its outcome is not known.
    fn lost(&mut self, node: NodeId, partition: PartitionId) {
        self.last = Error::TimedOut;
        self.reset_no_quorum();
        self.maybe_applied |= matches!(self.action, Action::Write(_) | Action::Commit { .. });
        self.client.router.forget_leader(partition, node);
        self.refresh_view = true;
    }

    /// Notes that a node cannot serve the request: the call prefers other nodes, and requests a new view.
    fn silence(&mut self, node: NodeId, partition: PartitionId) {
        self.asked.silent.insert(node);
        self.client.router.forget_leader(partition, node);
        self.refresh_view = true;
    }
}

/// For the simulator, which scripts the steps of transactions and backups.
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
impl Client {
    /// Writes to the given partition, as the lease holder with the number `holder`.
    pub async fn write_at(
        &self,
        partition: PartitionRef,
        holder: u32,
        operation: Operation,
    ) -> Result<Reply, Error> {
        let client = self.with(|options| options.lease_holder = holder);
        if !operation.is_idempotent() {
            return client.write_within(partition, operation).await;
        }
        Call::new(&client, Action::Commit { partition, operation }).run().await?.reply()
    }

    /// Waits for a change in the given partition. `None`: there was none until the deadline.
    pub async fn wait_at(&self, partition: PartitionRef, watch: Watch) -> Result<Option<Answer>, Error> {
        Ok(Call::new(self, Action::WaitAt { partition, watch }).run().await?.answer().ok())
    }
}

/// Sends one node, which need not be linked yet, a request that can safely be repeated. `to` is `None`: the client's
/// own node, or any linked one.
pub(crate) async fn ask<R, A: Listed>(
    client: &Client<R>,
    to: Option<NodeId>,
    request: A,
) -> Result<A::Answer, Error> {
    let action = Action::AskNode { to, request: Box::new(request.into()), changes: A::CHANGES, attempts: 0 };
    match Call::new(client, action).run_boxed().await? {
        CallOutcome::Response(response) => A::answer_in(*response).ok_or_else(unexpected),
        _ => Err(unexpected()),
    }
}
