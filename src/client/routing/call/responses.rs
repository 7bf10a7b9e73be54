//! Decides what a client's call does after each response: return the result, fail, or retry at the same node or another
//! one.

use std::mem::replace;

use super::action::{Action, Bulk, CallOutcome, Target, unexpected};
use super::{Call, NextStep};
use crate::handle::Error;
use crate::routing::map::PartitionRef;
use crate::routing::router::Tried;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::level::Level;
use roundtable_net::Rpc;
use roundtable_state_machine::{MAX_DEADLINE, MAX_SESSIONS, Reply, Transacted};
use roundtable_wire::overload::ATTEMPT_TIMEOUT;
use roundtable_wire::{Refusal, Response, RpcError};
use tracing::warn;

impl Call<'_> {
    /// Handles the end of an attempt at `node`.
    pub(super) fn on_response(
        &mut self,
        node: NodeId,
        partition: PartitionRef,
        response: Result<Response, RpcError>,
    ) -> NextStep {
        let id = partition.span.id();
        let is_write = self.action.is_write();
        let is_export = matches!(self.action, Action::Export { .. });
        match response {
            Ok(Response::Reply(reply)) if is_write => self.on_reply(reply),
            Ok(Response::Exported { node, export }) if is_export => {
                NextStep::Done(CallOutcome::Exported { node, export })
            }
            Ok(Response::Answer { answer, .. }) if !is_write && !is_export => {
                match answer.unreadable().filter(|_| !self.options.takes_envelopes) {
                    Some(why) => NextStep::Fail(Error::Refused(why)),
                    None => NextStep::Done(CallOutcome::Answer(answer)),
                }
            }
            Ok(Response::Unchanged) => self.on_unchanged(),
            Ok(Response::Unknown) if is_write => {
                self.note_lost(node, id);
                NextStep::BackOff
            }
            Ok(Response::Refused(refusal)) => self.on_refusal(node, partition, refusal),
            Ok(_) => NextStep::Fail(unexpected()),
            Err(RpcError::NotSent(_)) => {
                self.retries.last_error = Error::Unreachable;
                self.avoid(node, id);
                NextStep::OtherNode
            }
            Err(RpcError::Lost(_)) => {
                self.tried.avoided.insert(node);
                self.retries.attempt_timeout = (self.retries.attempt_timeout * 2).min(MAX_DEADLINE);
                self.note_lost(node, id);
                NextStep::OtherNode
            }
        }
    }

    /// Handles what the partition's state machine has made of a write.
    fn on_reply(&mut self, reply: Reply) -> NextStep {
        match reply {
            Reply::Sealed { .. } | Reply::Dissolved { .. } => {
                self.retries.last_error = Error::NotServing;
                self.refresh_view = true;
                NextStep::BackOff
            }
            Reply::TooManySessions => {
                self.client.sessions_warning.get_or_init(warn_of_sessions);
                self.retries.last_error = Error::Overloaded;
                self.outage.clear();
                NextStep::BackOff
            }
            Reply::Locked => self.on_key_locked(),
            // An earlier attempt may have committed the transaction.
            Reply::Transaction(Transacted::Forgotten) if self.retries.maybe_applied => {
                NextStep::Fail(Error::Unknown)
            }
            // The session settles a sequence number only after its last attempt, so this should not happen. If it does,
            // the write may have been applied.
            Reply::Settled => {
                self.retries.maybe_applied = true;
                NextStep::Fail(Error::Unknown)
            }
            reply => NextStep::Done(CallOutcome::Reply(reply)),
        }
    }

    /// Handles a refusal, which means that this attempt was not applied.
    fn on_refusal(&mut self, node: NodeId, partition: PartitionRef, refusal: Refusal) -> NextStep {
        let router = &self.client.router;
        let id = partition.span.id();
        match refusal {
            Refusal::Split => self.on_split(partition),
            Refusal::NotLeader { leader: Some(leader) } if leader != node => {
                self.retries.last_error = Error::NoQuorum;
                router.set_leader(id, leader);
                if router.rpc.is_linked(leader) {
                    self.outage.no_leader_since = None;
                } else {
                    self.outage.no_leader_since.get_or_insert(self.client.now());
                }
                NextStep::OtherNode
            }
            Refusal::NotLeader { .. } => {
                self.retries.last_error = Error::NoQuorum;
                self.outage.no_leader_since.get_or_insert(self.client.now());
                router.forget_leader(id, node);
                self.refresh_view = true;
                NextStep::BackOff
            }
            Refusal::NoQuorum => {
                self.retries.last_error = Error::NoQuorum;
                self.outage.no_quorum_since.get_or_insert(self.client.now());
                router.forget_leader(id, node);
                self.refresh_view = true;
                NextStep::OtherNode
            }
            Refusal::Overloaded => {
                if self.action.is_wait() {
                    // Thousands of waits may have been refused, and none of them is urgent.
                    self.retries.backoff.set_pause(ATTEMPT_TIMEOUT);
                }
                self.retries.last_error = Error::Overloaded;
                self.may_renew_deadline = true;
                self.outage.clear();
                NextStep::BackOff
            }
            // No attempt was applied, so the caller may wait for the key's lease and write again.
            Refusal::OthersTurn if !self.retries.maybe_applied => NextStep::Fail(Error::Locked),
            Refusal::Locked | Refusal::OthersTurn => {
                self.tried = Tried::default();
                self.on_key_locked()
            }
            Refusal::UnknownToken => {
                self.retries.last_error = Error::UnknownToken;
                self.outage.clear();
                NextStep::BackOff
            }
            Refusal::Denied(rights) => NextStep::Fail(Error::Denied(rights)),
            Refusal::StorageFull => NextStep::Fail(Error::StorageFull),
            Refusal::MemoryFull => NextStep::Fail(Error::MemoryFull),
            Refusal::NotServing => {
                self.retries.last_error = Error::NotServing;
                self.avoid(node, id);
                NextStep::OtherNode
            }
            Refusal::OtherSwarm => {
                self.retries.last_error = Error::NotServing;
                router.mark_stale(partition.swarm);
                NextStep::OtherNode
            }
            // Only a request for a piece of an export gets this refusal.
            Refusal::NoExport => NextStep::Fail(unexpected()),
            Refusal::Unfinished => self.on_level_too_low(),
            Refusal::BadRequest(reason) => {
                // The view may be the cause, so the next call requests a new one.
                router.mark_stale(partition.swarm);
                NextStep::Fail(Error::Refused(reason))
            }
        }
    }

    /// Handles the refusal of a partition that has been split. No attempt was applied there, so a write gets a new
    /// sequence number in the half that has its key.
    fn on_split(&mut self, partition: PartitionRef) -> NextStep {
        self.client.router.note_split(partition);
        self.in_flight = None;
        self.tried = Tried::default();
        self.retries.maybe_applied = false;
        self.retries.last_error = Error::NotServing;
        self.outage.clear();
        let follows_key = matches!(self.action.target(), Target::Key) && self.pinned_to.is_none();
        if follows_key { NextStep::Reroute } else { NextStep::Fail(Error::Split) }
    }

    /// Handles a partition that is below the level of the request, and may be about to be raised. A write gives up while
    /// there is still time for a response: an attempt that the deadline cuts off would have an unknown outcome.
    fn on_level_too_low(&mut self) -> NextStep {
        let is_newer = matches!(&self.action, Action::Write(it) if it.level() > Level::FLOOR);
        self.retries.last_error = if is_newer { Error::Unfinished } else { Error::below_floor() };
        self.outage.clear();
        let next_round = self.retries.backoff.pause() + ATTEMPT_TIMEOUT.min(self.options.timeout / 2);
        let gives_up = self.action.is_write() && !self.retries.maybe_applied && self.remaining() < next_round;
        if gives_up { NextStep::Fail(self.retries.last_error.clone()) } else { NextStep::BackOff }
    }

    /// Handles a key that another client holds. A write gives up if one more round would end after the deadline: that
    /// would turn this definite refusal into an unknown outcome. A batch gives up at once, so that its other keys don't
    /// have to wait.
    fn on_key_locked(&mut self) -> NextStep {
        let now = self.client.now();
        let last_round = now.since(replace(&mut self.key_locked_at, now));
        let next_round = last_round.min(ATTEMPT_TIMEOUT) + self.retries.backoff.pause();
        self.retries.last_error = Error::Locked;
        self.outage.clear();
        let has_other_keys = self.bulk == Some(Bulk::Batch) && self.pinned_to.is_some();
        let gives_up = self.action.is_write()
            && !self.retries.maybe_applied
            && (has_other_keys || self.remaining() < next_round);
        if gives_up { NextStep::Fail(Error::Locked) } else { NextStep::BackOff }
    }

    /// Notes that an attempt was sent to `node`, and that its outcome is unknown.
    fn note_lost(&mut self, node: NodeId, partition: PartitionId) {
        self.retries.last_error = Error::TimedOut;
        self.retries.maybe_applied |= matches!(self.action, Action::Write(_) | Action::Commit { .. });
        self.outage.clear();
        self.client.router.forget_leader(partition, node);
        self.refresh_view = true;
    }

    /// Notes that `node` cannot serve the request. The call then prefers other nodes, and requests a new view.
    fn avoid(&mut self, node: NodeId, partition: PartitionId) {
        self.tried.avoided.insert(node);
        self.client.router.forget_leader(partition, node);
        self.refresh_view = true;
    }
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
