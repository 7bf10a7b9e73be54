//! Routes one operation to the leader of its partition, and retries it until it has a response or its deadline is over.
//!
//! Each *attempt* finds the partition in the client's view, takes the node that the router suggests, and sends the
//! request. `responses` decides what follows. A *round* makes up to [`MAX_HOPS`] attempts in a row, and the *call*,
//! which is the operation with all its attempts, backs off between rounds. Under load, a write first waits for a permit
//! (`admission`).
//!
//! **Rules.** A final refusal, such as for missing rights or a full disk, ends the call. After any other refusal or a
//! lost response, the call retries until its deadline, or until the partition has lacked a quorum for longer than a
//! failover takes. A write keeps its sequence number, so it is applied once.
//!
//! Every attempt names its swarm, and nodes of other swarms refuse it. An empty swarm *dissolves* when its members move
//! to another one of the same name. A write that may have been applied there fails with an unknown outcome; any other
//! request goes to the next swarm.
//!
//! A write is retried in the partition of its first attempt, which alone knows its sequence number. It moves to the
//! half that has its key only when that partition refuses it as split.

mod action;
mod admission;
mod outage;
mod responses;
mod wait;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::Either;

use super::burst::unconstrained_after_yield;
use super::map::{Map, PartitionRef};
use super::renewal_outbox::RenewalOutbox;
use super::retries::Retries;
use super::router::{NextNode, Tried};
use super::session::InFlight;
use crate::handle::{CallOptions, Client, ClientState, Error};
pub use action::unexpected;
pub(crate) use action::{Action, CallOutcome};
use action::{Bulk, Target};
use admission::Lane;
pub(crate) use admission::Lanes;
use outage::Outage;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc;
use roundtable_state_machine::{MAX_DEADLINE, Operation, Reply};
use roundtable_wire::overload::ATTEMPT_TIMEOUT;
use roundtable_wire::{Request, Response, RpcError};
pub(crate) use wait::Wait;

/// The most attempts in one round, without a backoff in between.
const MAX_HOPS: u32 = 4;

/// One client operation on a partition, with the state of its routing and retries.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Call<'a> {
    client: &'a Arc<ClientState>,
    options: &'a CallOptions,
    action: Action,
    /// The call's role within a bulk transfer, such as a listing or a restore, if it is part of one.
    bulk: Option<Bulk>,
    began: Timestamp,
    retries: Retries,

    // Where the next attempt goes.
    /// If the call writes several keys or lock claims at once, the partition that has them all. If that partition
    /// splits, the write fails, because the keys may then be in different halves.
    pinned_to: Option<PartitionRef>,
    /// The swarm to which the last attempt was sent.
    swarm: Option<SwarmId>,
    tried: Tried,
    /// Whether the next attempt must first fetch a new view of the swarm, because the cached view may have caused a
    /// failure.
    refresh_view: bool,
    outage: Outage,

    // What only a write has.
    /// If the call is a write, its sequence number, by which the partition recognises a retry. It is set from the first
    /// attempt on.
    in_flight: Option<InFlight>,
    lane: Lane<'a>,
    /// Whether a spawned task polls this call's future, rather than the application. Only then may the call hold
    /// anything that other writes wait for, because an application may stop polling a future.
    is_in_task: bool,
    /// Whether an attempt is in flight.
    is_sending: bool,
    /// Whether this call, if it is a write of a bulk transfer such as a restore, gets a new deadline when it next
    /// leaves the client's queue of writes. It gets one the first time, and again after each time that it is refused as
    /// overloaded.
    may_renew_deadline: bool,
    /// When the call last found its key locked by another client, or when the call began if that has not happened.
    key_locked_at: Timestamp,
    /// If the call renews a lock, the queue in which its first attempt waits, to be sent in one message with other
    /// renewals for the same node.
    outbox: Option<&'a RenewalOutbox>,
}

/// What a call does after an attempt.
enum NextStep {
    Done(CallOutcome),
    Fail(Error),
    /// Retry at once, at a node that the call has not tried since its last backoff.
    OtherNode,
    /// Retry at once, because the partition or its leader has changed.
    Reroute,
    /// Retry after a backoff.
    BackOff,
}

impl<'a> Call<'a> {
    pub(crate) fn new(client: &'a Client, action: Action) -> Self {
        let Client { shared: client, options, .. } = client;
        let now = client.now();
        let bulk = options.is_bulk.then(|| Bulk::of(&action));
        // Batches keep a slow link full, so one that is retried too soon makes all others late too.
        let attempt_timeout = if bulk == Some(Bulk::Batch) { 2 * ATTEMPT_TIMEOUT } else { ATTEMPT_TIMEOUT };
        Self {
            client,
            options,
            action,
            bulk,
            began: now,
            retries: Retries::new(now + options.deadline, attempt_timeout),
            pinned_to: None,
            swarm: None,
            tried: Tried::default(),
            refresh_view: false,
            outage: Outage::default(),
            in_flight: None,
            lane: Lane::Undecided,
            is_in_task: false,
            is_sending: false,
            may_renew_deadline: true,
            key_locked_at: now,
            outbox: None,
        }
    }

    /// Sends the first attempt together with others, and waits at most `attempt_timeout` for its response.
    pub(crate) fn through(mut self, outbox: &'a RenewalOutbox, attempt_timeout: Duration) -> Self {
        self.outbox = Some(outbox);
        self.retries.attempt_timeout = attempt_timeout;
        self
    }

    /// Promises that the caller polls the call until its end, as a task does.
    pub(crate) fn in_task(self) -> Self {
        Self { is_in_task: true, ..self }
    }

    /// Waits at most this long for the response to the first attempt.
    pub(crate) fn retrying_after(mut self, limit: Duration) -> Self {
        self.retries.attempt_timeout = limit.min(ATTEMPT_TIMEOUT);
        self
    }

    /// Pins a write of several keys or claims to their partition. It fails with [`Error::Split`] if that is split.
    pub(crate) fn within(self, partition: PartitionRef) -> Self {
        Self { pinned_to: Some(partition), ..self }
    }

    /// Runs the call to its end. It takes a reference, because the future would otherwise hold the call twice.
    pub(crate) async fn run(&mut self) -> Result<CallOutcome, Error> {
        unconstrained_after_yield(pin!(self.run_rounds())).await
    }

    async fn run_rounds(&mut self) -> Result<CallOutcome, Error> {
        loop {
            let mut hops = 0;
            loop {
                match self.attempt().await {
                    NextStep::Done(outcome) => return Ok(outcome),
                    NextStep::Fail(error) => return Err(self.retries.failure(error)),
                    NextStep::BackOff => break,
                    NextStep::OtherNode | NextStep::Reroute => hops += 1,
                }
                if hops >= MAX_HOPS || self.remaining().is_zero() {
                    break;
                }
            }
            if self.client.router.rpc.is_revoked() {
                return Err(self.retries.failure(Error::Revoked));
            }
            if self.is_without_quorum() || self.remaining().is_zero() {
                return match self.client.router.own.replacement_error() {
                    None if self.is_served_wait() => Ok(CallOutcome::Unchanged),
                    replacement_error => Err(self.retries.give_up(replacement_error)),
                };
            }
            self.back_off().await;
        }
    }

    /// The time until the deadline.
    fn remaining(&self) -> Duration {
        self.retries.deadline.since(self.client.now())
    }

    /// Whether the call should fail before its deadline, because a failover would be over by now. A write that may have
    /// been applied continues, to learn its outcome.
    fn is_without_quorum(&self) -> bool {
        let now = self.client.now();
        !self.retries.maybe_applied && self.outage.has_lasted(self.options.timeout, now)
    }

    /// Sleeps between two rounds.
    async fn back_off(&mut self) {
        if self.outage.has_begun() {
            self.client.router.dial_more();
        }
        let delay = self.retries.next_delay(&self.client.router, self.remaining());
        tokio::time::sleep(delay).await;
        self.tried.in_round.clear();
        self.tried.has_backed_off = true;
    }

    /// Routes the request, sends it once, and handles the response. The futures that are seldom needed are boxed: every
    /// operation would otherwise copy their space.
    async fn attempt(&mut self) -> NextStep {
        if self.client.ending.has_ended() && !self.options.cleans_up {
            return NextStep::Fail(Error::Closed);
        }
        let router = &self.client.router;
        let view = match router.current() {
            Some(view) if !self.refresh_view => Some(view),
            // Other calls may be requesting a view too, so this one needs its own time limit.
            _ => Box::pin(tokio::time::timeout(self.remaining(), self.client.refresh_view()))
                .await
                .ok()
                .flatten(),
        };
        self.refresh_view = false;
        let Some(view) = view else { return NextStep::BackOff };
        let (node, partition) = match self.route(&view) {
            Ok(route) => route,
            Err(next) => return next,
        };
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
            return NextStep::BackOff;
        }
        let response = match self.send(node, partition, remaining) {
            Ok(response) => response,
            Err(error) => return NextStep::Fail(error),
        };
        self.is_sending = true;
        let response = response.await;
        self.is_sending = false;
        if let Some(permit) = permit {
            permit.finish(&response);
        }
        if !self.action.is_wait() {
            router.note_latency(remaining.saturating_sub(self.remaining()));
        }
        let next = self.on_response(node, partition, response);
        if matches!(next, NextStep::OtherNode) {
            self.tried.in_round.insert(node);
        }
        next
    }

    /// Chooses the partition and the node for the next attempt. If there is none, returns what to do instead.
    fn route(&mut self, view: &Map) -> Result<(NodeId, PartitionRef), NextStep> {
        let partition = self.partition_in(view).map_err(NextStep::Fail)?;
        if self.options.granted_by.is_some_and(|swarm| swarm.depth_in(view.swarm).is_none()) {
            return Err(NextStep::Fail(Error::NotHeld));
        }
        if self.swarm.replace(view.swarm).is_some_and(|before| before != view.swarm) {
            // Earlier responses were about another swarm.
            self.tried = Tried::default();
            self.outage.clear();
        }
        let node = match self.client.router.target(view, partition.span.id(), &self.tried) {
            NextNode::Node(node) => node,
            NextNode::AllTried => return Err(NextStep::BackOff),
            NextNode::NoLink => {
                self.retries.last_error = Error::Unreachable;
                return Err(NextStep::BackOff);
            }
        };
        if self.in_flight.as_ref().is_some_and(|number| number.partition() != partition) {
            if self.retries.maybe_applied {
                // The swarm that would recognise the retry is gone.
                return Err(NextStep::Fail(Error::Unknown));
            }
            self.in_flight = None;
        }
        Ok((node, partition))
    }

    /// The partition that the request goes to.
    fn partition_in(&self, view: &Map) -> Result<PartitionRef, Error> {
        if let Target::Partition(partition) = self.action.target() {
            if partition.swarm != view.swarm {
                return Err(Error::Dissolved);
            }
            if !self.action.is_write() && view.is_split(partition.span) {
                return Err(Error::Split);
            }
            return Ok(partition);
        }
        let Some(key) = self.action.key() else {
            return Err(Error::Refused("not a client's operation".to_owned()));
        };
        let earlier = self.in_flight.as_ref().map(InFlight::partition).or(self.pinned_to);
        Ok(earlier
            .filter(|partition| partition.swarm == view.swarm)
            .unwrap_or_else(|| view.partition_of(key)))
    }

    /// Sends the request, and returns the future of its response. This function is not `async`, so that the request
    /// takes no space in the call's future.
    fn send(
        &mut self,
        node: NodeId,
        partition: PartitionRef,
        remaining: Duration,
    ) -> Result<impl Future<Output = Result<Response, RpcError>> + use<'a>, Error> {
        let (request, timeout) = self.request(partition, remaining);
        self.options.check_rights(&request)?;
        let limit = if self.bulk == Some(Bulk::Page) { MAX_DEADLINE } else { remaining.max(timeout) };
        // Only the first attempt goes through the outbox: there, a stuck request holds up the responses to others.
        Ok(match self.outbox.take() {
            Some(outbox) => Either::Left(Box::pin(outbox.call(node, request, timeout))),
            None => {
                Either::Right(self.client.router.rpc.call_with_soft_timeout(node, request, timeout, limit))
            }
        })
    }

    /// The request of the next attempt, and the timeout for its response.
    fn request(&self, target: PartitionRef, remaining: Duration) -> (Request, Duration) {
        let (swarm, partition) = target.named();
        let forwarded = false;
        // `turn` is this client's lease on the key. A retry after a lost response names none: if the earlier attempt
        // was applied, the leader knows its reply, even while another client has the lease.
        let turn = if self.retries.maybe_applied { 0 } else { self.options.lease_holder };
        let request = match &self.action {
            Action::Write(operation) => {
                let origin =
                    self.in_flight.as_ref().expect("a write has a number before it is sent").origin();
                Request::Write { swarm, partition, origin, turn, operation: operation.clone(), forwarded }
            }
            Action::WritePartition { operation, .. } | Action::Commit { operation, .. } => {
                debug_assert!(operation.is_idempotent());
                let origin = self.client.session.unnumbered();
                Request::Write { swarm, partition, origin, turn, operation: operation.clone(), forwarded }
            }
            Action::Read { query, .. } => {
                let consistency = self.options.consistency;
                Request::Read { swarm, partition, consistency, query: query.clone(), forwarded }
            }
            Action::Export { .. } => Request::ExportAll { swarm, partition, forwarded },
            Action::Wait { state, .. } => return state.request(target, remaining),
        };
        (request, remaining.min(self.retries.attempt_timeout))
    }

    /// Takes the write out of a call [in a task](Self::in_task) that has no reply. `None`: it was not applied.
    pub(crate) fn take_unanswered(&mut self) -> Option<UnansweredWrite> {
        let Action::Write(operation) = &self.action else { return None };
        let in_flight = self.in_flight.take().filter(|_| self.retries.maybe_applied || self.is_sending)?;
        Some(UnansweredWrite { operation: operation.clone(), in_flight, began: self.began })
    }
}

/// A write that may have been applied, and whose call has failed or was cancelled.
pub(crate) struct UnansweredWrite {
    operation: Operation,
    in_flight: InFlight,
    began: Timestamp,
}

impl UnansweredWrite {
    /// Retries the write with its sequence number, for as long as its partition is sure to remember that number.
    pub(crate) async fn finish(self, client: &Client) -> Result<Reply, Error> {
        let mut call = Call::new(client, Action::Write(self.operation)).in_task();
        call.in_flight = Some(self.in_flight);
        call.began = self.began;
        call.retries.maybe_applied = true;
        call.retries.deadline = self.began + MAX_DEADLINE;
        call.run().await?.reply()
    }
}

/// For the simulator, which scripts the steps of transactions and backups.
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
impl crate::handle::InternalClient<'_> {
    /// Writes to the given partition, as the lease holder with the number `holder`.
    pub async fn write_at(
        self,
        partition: PartitionRef,
        holder: u32,
        operation: Operation,
    ) -> Result<Reply, Error> {
        let client = self.client.with(|options| options.lease_holder = holder);
        if !operation.is_idempotent() {
            return client.internal().write_within(partition, operation).await;
        }
        Call::new(&client, Action::Commit { partition, operation }).run().await?.reply()
    }

    /// Waits for a change in the given partition. `None`: there was none until the deadline.
    pub async fn wait_at(
        self,
        partition: PartitionRef,
        watch: roundtable_state_machine::Watch,
    ) -> Result<Option<roundtable_state_machine::QueryResult>, Error> {
        Ok(Wait::at(self.client, partition, watch).run().await?.answer().ok())
    }
}
