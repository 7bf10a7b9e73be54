//! Sends a request to a node rather than to a partition, such as a request for its status.
//!
//! No leader is involved, so there is no redirect to follow. A request that is refused for now, or gets no response, is
//! retried with backoff until the deadline.

use std::pin::pin;
use std::time::Duration;

use super::burst::unconstrained_after_yield;
use super::call::unexpected;
use super::retries::{MAX_BACKOFF, Retries};
use crate::handle::{CallOptions, Client, ClientState, Error};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_net::Rpc;
use roundtable_net::future::{Boxed, boxed};
use roundtable_wire::overload::ATTEMPT_TIMEOUT;
use roundtable_wire::{Listed, Refusal, Request, Response, RpcError};

/// Sends one node, which need not be linked yet, a request that can safely be repeated. If `to` is `None`, the request
/// goes to the client's own node, or to any linked one.
pub(crate) async fn ask<A: Listed>(
    client: &Client,
    to: Option<NodeId>,
    request: A,
) -> Result<A::Output, Error> {
    let Client { shared: client, options, .. } = client;
    let response = PendingCall {
        client,
        options,
        to,
        request: request.into(),
        changes: A::CHANGES,
        retries: Retries::new(client.now() + options.deadline, ATTEMPT_TIMEOUT),
    }
    .run();
    A::answer_in(response.await?).ok_or_else(unexpected)
}

/// The state of one request to a node, across its retries.
struct PendingCall<'a> {
    client: &'a ClientState,
    options: &'a CallOptions,
    to: Option<NodeId>,
    request: Request,
    /// Whether the request changes anything. If it does, a lost response leaves its outcome unknown.
    changes: bool,
    retries: Retries,
}

impl<'a> PendingCall<'a> {
    /// Sends the request, with retries. The future is boxed, so that it is compiled once for all types of requests.
    fn run(mut self) -> Boxed<'a, Result<Response, Error>> {
        boxed(async move { unconstrained_after_yield(pin!(self.run_attempts())).await })
    }

    async fn run_attempts(&mut self) -> Result<Response, Error> {
        let router = &self.client.router;
        let mut attempts = 0;
        loop {
            match self.attempt(attempts).await {
                Ok(Some(response)) => return Ok(response),
                Ok(None) => attempts += 1,
                Err(error) => return Err(self.retries.failure(error)),
            }
            if router.rpc.is_revoked() {
                return Err(self.retries.failure(Error::Revoked));
            }
            if self.is_too_late() {
                return Err(self.retries.give_up(router.own.replacement_error()));
            }
            let delay = self.retries.next_delay(router, self.remaining());
            tokio::time::sleep(delay).await;
        }
    }

    /// Sends the request once, after so many earlier `attempts`. `Ok(None)`: it has failed, and a retry may succeed.
    async fn attempt(&mut self, attempts: usize) -> Result<Option<Response>, Error> {
        if self.client.ending.has_ended() && !self.options.cleans_up {
            return Err(Error::Closed);
        }
        self.options.check_rights(&self.request)?;
        let router = &self.client.router;
        let Some(node) = router.node_for(self.to, attempts).await else { return Ok(None) };
        let timeout = self.remaining().min(self.retries.attempt_timeout);
        self.retries.last_error = match router.rpc.call(node, self.request.clone(), timeout).await {
            Ok(Response::Refused(Refusal::Denied(rights))) => return Err(Error::Denied(rights)),
            Ok(Response::Refused(Refusal::BadRequest(why))) => return Err(Error::Refused(why)),
            Ok(Response::Refused(Refusal::Unfinished)) if self.request.level() > Level::FLOOR => {
                return Err(Error::Unfinished);
            }
            Ok(Response::Refused(Refusal::Unfinished)) => Error::below_floor(),
            Ok(Response::Refused(Refusal::Overloaded)) => Error::Overloaded,
            Ok(Response::Refused(Refusal::NoQuorum)) => Error::NoQuorum,
            Ok(Response::Refused(_)) => Error::NotServing,
            Ok(response) => return Ok(Some(response)),
            Err(RpcError::NotSent(_)) => Error::Unreachable,
            Err(RpcError::Lost(_)) => {
                self.retries.maybe_applied |= self.changes;
                if self.to.is_some() {
                    // No other node can respond, and this one may only be slow.
                    self.retries.attempt_timeout = self.retries.attempt_timeout.max(2 * timeout);
                }
                Error::TimedOut
            }
        };
        Ok(None)
    }

    fn remaining(&self) -> Duration {
        self.retries.deadline.since(self.client.now())
    }

    /// Whether there is no time for a retry. A change needs time for its response too: without one, a definite refusal
    /// would turn into an unknown outcome.
    fn is_too_late(&self) -> bool {
        if self.changes {
            self.remaining() < self.retries.backoff.pause() + MAX_BACKOFF
        } else {
            self.remaining().is_zero()
        }
    }
}
