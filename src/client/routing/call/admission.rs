//! Decides when a write may be sent, and gives it its sequence number.
//!
//! **Problem.** Under load, writes wait for each other: for room in a send window, which limits the writes in flight to
//! one node, and for sequence numbers. But a caller may stop polling a write that holds either, and a task for every
//! write would slow all of them down.
//!
//! **Method.** A write takes one of two lanes:
//!
//! - A small write goes *direct*, in its caller's future, if the lane has room and a number at once. Nothing ever waits for
//!   this lane, so a future that isn't polled can at most push other writes into the queued lane.
//! - Any other write is *queued* in the send window of its node. It runs in a task, which frees its room and its number as soon
//!   as the response arrives. A bulk write has a window of its own, with a far shorter queue at the node.
//!
//! Both lanes take their numbers from the client's session. So once a write is applied, the partition ignores a delayed
//! request of an earlier write that was cancelled. If that session has no free number, a queued write waits for a
//! number of a second, *spare* session, which no direct write uses. A delayed request of one session may then be
//! applied after a write of the other, as it may while an older write may still be retried.

use std::mem::{replace, take};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::action::{Action, Bulk, CallOutcome};
use super::{Call, NextStep};
use crate::handle::{Client, Clock, Error};
use crate::routing::driven::driven;
use crate::routing::map::PartitionRef;
use crate::routing::retries::Retries;
use crate::routing::send_windows::{SendPermit, SendWindows};
use crate::routing::session::Session;
use roundtable_core::congestion::allowance;
use roundtable_core::id::{NodeId, SessionId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_net::future::{Boxed, boxed};
use roundtable_state_machine::{MAX_DEADLINE, Query};
use roundtable_wire::overload::{ATTEMPT_TIMEOUT, Demand};

/// The highest cost in bytes of a write that may be sent without queueing.
const MAX_DIRECT_COST: usize = 4 * 1024;
/// The highest total cost of a client's writes in flight that were sent without queueing: about 170 small writes, or
/// 130 ms at 4 Mbit/s.
const DIRECT_BYTES: usize = 64 * 1024;

/// The two ways in which a client sends writes: small writes go out directly while few are in flight, and all others
/// queue in a window for their node. All writes of the client share this state.
#[derive(Debug)]
pub(crate) struct Lanes {
    // Invariant: the sum of the costs of all `DirectShare`s, at most DIRECT_BYTES.
    direct_bytes: AtomicUsize,
    spare_session: Arc<Session>,
    pub(crate) windows: SendWindows,
    pub(crate) bulk_windows: SendWindows,
}

impl Lanes {
    pub(crate) fn new(clock: Clock, spare_session: SessionId) -> Self {
        // The queued bytes need no limit: the caller holds each waiting write in memory anyway.
        let windows = SendWindows::new(clock, usize::MAX);
        Self {
            direct_bytes: AtomicUsize::new(0),
            spare_session: Arc::new(Session::new(spare_session)),
            bulk_windows: windows.for_bulk(),
            windows,
        }
    }

    fn try_direct(&self, cost: usize) -> Option<DirectShare<'_>> {
        let add = |used| Some(used + cost).filter(|sum| cost <= MAX_DIRECT_COST && *sum <= DIRECT_BYTES);
        self.direct_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        Some(DirectShare { used: &self.direct_bytes, cost })
    }
}

/// The bytes that one write has reserved from the client's limit on the writes that are sent without queueing. Dropping
/// this value frees them.
pub(super) struct DirectShare<'a> {
    used: &'a AtomicUsize,
    cost: usize,
}

impl Drop for DirectShare<'_> {
    fn drop(&mut self) {
        self.used.fetch_sub(self.cost, Ordering::Relaxed);
    }
}

/// Whether a write is sent directly from its caller's future, or is queued in the send window of its node.
pub(super) enum Lane<'a> {
    Undecided,
    Direct(#[expect(dead_code, reason = "given back when dropped")] DirectShare<'a>),
    Queued,
}

impl<'a> Call<'a> {
    /// Whether the request may be sent at once. If not, the call is queued from now on.
    pub(super) fn goes_direct(&mut self, partition: PartitionRef) -> bool {
        let Some(operation) = self.action.operation() else { return true };
        if let Lane::Undecided = self.lane {
            // Renewals share their messages, and never wait for room.
            let cost = if self.outbox.is_some() { 0 } else { Demand::cost_of(operation) };
            let share = self.client.lanes.try_direct(cost).filter(|_| self.bulk.is_none());
            self.lane = share.map_or(Lane::Queued, Lane::Direct);
        }
        if matches!(self.lane, Lane::Direct(_)) && self.try_number(partition) {
            return true;
        }
        self.lane = Lane::Queued;
        false
    }

    /// Moves a write that has no number yet to a task, and waits for its result.
    pub(super) fn finish_in_task(&mut self) -> Boxed<'static, Result<CallOutcome, Error>> {
        debug_assert!(self.in_flight.is_none() && !self.retries.maybe_applied);
        let client = Client { shared: Arc::clone(self.client), options: self.options.clone() };
        // This call is over, so any action can take the place of the one that moves.
        let action = replace(&mut self.action, Action::read(Query::HomeClock));
        let Self { began, pinned_to, retries: Retries { deadline, attempt_timeout, .. }, .. } = *self;
        let write = boxed(async move {
            let call = Call::new(&client, action).in_task();
            let retries = Retries::new(deadline, attempt_timeout);
            Call { began, retries, pinned_to, lane: Lane::Queued, ..call }.run().await
        });
        boxed(async { driven(write).await.unwrap_or(Err(Error::Unknown)) })
    }

    /// Waits until a queued write may be sent to a node.
    pub(super) async fn await_admission(
        &mut self,
        node: NodeId,
        partition: PartitionRef,
    ) -> Result<SendPermit<'a>, NextStep> {
        let router = &self.client.router;
        let id = partition.span.id();
        let leader = router.leader(id);
        let operation = self.action.operation().expect("only writes are queued");
        let mut demand = Demand::new(self.options.caller.into(), id, operation);
        // A retry goes first: later writes to its partition may be waiting for its number to be settled.
        demand.is_high_priority |= self.options.holds_keys || self.in_flight.is_some();
        let latest = self.began + MAX_DEADLINE;
        let transfer = allowance(demand.cost());
        let until = if self.bulk.is_some() { latest } else { self.retries.deadline };
        let limit = until.since(self.client.now());
        let lanes = &self.client.lanes;
        let (queue, demand) = if self.bulk == Some(Bulk::Batch) {
            (&lanes.bulk_windows, demand.with_keys(operation.keys().count()))
        } else {
            (&lanes.windows, demand)
        };
        let permit = queue.enter(node, demand, limit).await.map_err(NextStep::Fail)?;

        let has_moved = router.leader(id).is_some_and(|now| now != node && Some(now) != leader);
        if has_moved && !planted(Mutation::QueuedWriteKeepsLeader) {
            return Err(NextStep::Reroute);
        }
        // Sent too late for its response, the write would have an unknown outcome instead of a definite refusal.
        let left = until.since(self.client.now());
        let is_late = left < (until.since(self.began) / 2).min(ATTEMPT_TIMEOUT + transfer);
        if is_late && !self.retries.maybe_applied {
            if permit.node_is_silent() {
                // The node may wake up in time, or another may take over.
                self.retries.last_error = Error::Unreachable;
                self.refresh_view = true;
                return Err(NextStep::BackOff);
            }
            permit.check_time(left, transfer).map_err(NextStep::Fail)?;
        }
        if self.bulk.is_some() && take(&mut self.may_renew_deadline) {
            self.retries.deadline = latest.min(self.client.now() + self.options.deadline + transfer);
        }
        // A write takes its number only now, because a partition remembers few.
        if !self.try_number(partition) {
            let number = self.client.lanes.spare_session.begin(partition, self.remaining()).await;
            self.in_flight = Some(number.ok_or(NextStep::Fail(Error::Overloaded))?);
        }
        Ok(permit)
    }

    /// Gives a write its sequence number, unless it has one or needs none. `false`: the session has none free.
    fn try_number(&mut self, partition: PartitionRef) -> bool {
        if !matches!(self.action, Action::Write(_)) || self.in_flight.is_some() {
            return true;
        }
        self.in_flight = self.client.session.try_begin(partition);
        self.in_flight.is_some()
    }
}
