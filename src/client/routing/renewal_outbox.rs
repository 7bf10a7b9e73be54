//! Bundles a client's lock renewals for the same node into one message.
//!
//! Each renewal is a call of its own, with its own sequence number, retries and redirects; only the first attempt is
//! shared. The responses to that attempt arrive together, once the last is known. So a partition that has moved doesn't
//! delay the other renewals, and one that is stuck costs them only that attempt.

use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::any_rpc::AnyRpc;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::sync::lock;
use roundtable_core::vec_map::VecMap;
use roundtable_net::Rpc;
use roundtable_wire::{MAX_RENEWALS, Renewal, Request, Response, RpcError};

/// The lock renewals that wait to be bundled into one message for each node.
#[derive(Debug, Default)]
pub(crate) struct RenewalOutbox {
    waiting: Mutex<Vec<WaitingRequest>>,
    filled: Notify,
}

/// A request to renew one lock, which waits to be sent in one message with other renewals for the same node. It
/// includes the channel for its response.
#[derive(Debug)]
struct WaitingRequest {
    to: NodeId,
    request: Request,
    timeout: Duration,
    response: oneshot::Sender<Result<Response, RpcError>>,
}

/// The lock renewals that are sent to one node in one message.
#[derive(Debug)]
pub(crate) struct Bundle {
    to: NodeId,
    requests: Vec<WaitingRequest>,
}

impl RenewalOutbox {
    /// Like [`Rpc::call`]; the task that calls [`RenewalOutbox::take`] sends the request.
    pub(crate) async fn call(
        &self,
        to: NodeId,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, RpcError> {
        let (response, receiver) = oneshot::channel();
        lock(&self.waiting).push(WaitingRequest { to, request, timeout, response });
        self.filled.notify_one();
        match tokio::time::timeout(timeout, receiver).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) => Err(RpcError::Lost("the client is gone")),
            Err(_) => Err(RpcError::Lost("timed out")),
        }
    }

    /// Waits until there is a request to send.
    pub(crate) async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Takes all waiting requests, bundled by node as far as they fit into one message.
    pub(crate) fn take(&self) -> Vec<Bundle> {
        let mut by_node: VecMap<(NodeId, Option<SwarmId>), Vec<Bundle>> = VecMap::new();
        for waiting in std::mem::take(&mut *lock(&self.waiting)) {
            let to = waiting.to;
            let swarm = Renewal::of(&waiting.request).map(|(swarm, _)| swarm);
            let bundles = by_node.entry((to, swarm)).or_default();
            match bundles.last_mut() {
                Some(bundle) if swarm.is_some() && bundle.requests.len() < MAX_RENEWALS => {
                    bundle.requests.push(waiting);
                }
                _ => bundles.push(Bundle { to, requests: vec![waiting] }),
            }
        }
        by_node.into_values().flatten().collect()
    }
}

impl Bundle {
    /// Sends the bundle and distributes the responses.
    pub(crate) async fn deliver(self, rpc: AnyRpc) {
        let renewals: Vec<_> =
            self.requests.iter().filter_map(|waiting| Renewal::of(&waiting.request)).collect();
        // Each caller also enforces its own timeout.
        let timeout = self.requests.iter().map(|waiting| waiting.timeout).max().unwrap_or_default();
        let request = match (&self.requests[..], renewals.first()) {
            ([alone], _) => alone.request.clone(),
            (_, Some(&(swarm, _))) => {
                Request::Renew { swarm, renewals: renewals.into_iter().map(|(_, renewal)| renewal).collect() }
            }
            (_, None) => return,
        };
        let response = rpc.call(self.to, request, timeout).await;
        let responses = match response {
            Ok(Response::Renewals(responses)) if responses.len() == self.requests.len() => {
                responses.into_iter().map(|response| Ok(response.into())).collect()
            }
            response => vec![response; self.requests.len()],
        };
        for (waiting, response) in self.requests.into_iter().zip(responses) {
            // The caller may have timed out.
            drop(waiting.response.send(response));
        }
    }
}
