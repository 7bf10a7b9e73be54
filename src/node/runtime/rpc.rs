//! Requests from within a node: to itself through its queue, to other nodes through the network.

use std::sync::Arc;
use std::time::Duration;

use futures::future::Either;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use super::inbox::{Input, InputBudget, MAX_QUEUED_LOCAL_BYTES, Respond};
use crate::services::{Asked, Services};
use roundtable_core::access::AccessList;
use roundtable_core::codec::encoded_bytes;
use roundtable_core::congestion::allowance;
use roundtable_core::id::NodeId;
use roundtable_core::time::Clock;
use roundtable_net::Net;
use roundtable_net::{NodeEnd, Rpc};
use roundtable_wire::{Request, Response, RpcError};

/// How a client inside a node reaches the swarm.
#[derive(Debug, Clone)]
pub(crate) struct NodeRpc {
    pub(crate) me: NodeId,
    pub(crate) inputs: mpsc::Sender<Input>,
    /// The byte budget of requests from within, in the queue.
    pub(crate) bytes: Arc<Semaphore>,
    pub(crate) net: Net,
    pub(crate) services: Arc<Services>,
}

impl NodeRpc {
    /// Asks this node.
    async fn call_here(
        &self,
        request: Box<Request>,
        soft_timeout: Duration,
        limit: Duration,
    ) -> Result<Response, RpcError> {
        let bytes = encoded_bytes(&request);
        // This node may have to send it on.
        let timeout = soft_timeout.saturating_add(allowance(bytes)).min(limit);
        let request = match self.services.ask(request) {
            Asked::Protocol(request) => request,
            Asked::Service(answer) => {
                // Boxed, like the wait below: every request would otherwise copy their space.
                let answer = Box::pin(tokio::time::timeout(timeout, answer)).await;
                return answer.map_err(|_| RpcError::Lost(RpcError::TIMED_OUT))?;
            }
        };
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(MAX_QUEUED_LOCAL_BYTES);
        let mut held = Arc::clone(&self.bytes).try_acquire_many_owned(bytes).ok();
        if held.is_none() {
            // Requests beyond the budget wait for a permit.
            let share = Arc::clone(&self.bytes).acquire_many_owned(bytes);
            held = Box::pin(tokio::time::timeout(timeout, share)).await.ok().and_then(Result::ok);
        }
        let held = held.ok_or(RpcError::NotSent("the node's queue is full"))?;
        let (respond, response) = oneshot::channel();
        let respond = Respond::Here(respond);
        let arrived = Clock.now();
        let input = Input::Request { request, respond, arrived, held: Some(InputBudget::without_link(held)) };
        self.inputs.try_send(input).map_err(|_| RpcError::NotSent("the node's queue is full"))?;
        answered(timeout, response).await
    }
}

impl Rpc for NodeRpc {
    fn call(
        &self,
        to: NodeId,
        request: Request,
        timeout: Duration,
    ) -> impl Future<Output = Result<Response, RpcError>> {
        self.call_with_soft_timeout(to, request, timeout, timeout)
    }

    fn call_with_soft_timeout(
        &self,
        to: NodeId,
        request: Request,
        soft_timeout: Duration,
        limit: Duration,
    ) -> impl Future<Output = Result<Response, RpcError>> {
        if to == self.me {
            Either::Left(self.call_here(Box::new(request), soft_timeout, limit))
        } else {
            Either::Right(self.net.call_with_soft_timeout(to, request, soft_timeout, limit))
        }
    }

    fn linked(&self) -> Vec<NodeId> {
        let mut nodes = vec![self.me];
        nodes.extend(Rpc::linked(&self.net));
        nodes
    }

    /// A call dials a spare member, so that one is as good as linked.
    fn is_linked(&self, node: NodeId) -> bool {
        node == self.me || self.net.reaches(node)
    }

    fn is_sending_to(&self, node: NodeId) -> bool {
        self.net.is_sending_to(node)
    }

    fn home(&self) -> Option<NodeId> {
        Some(self.me)
    }

    fn access(&self) -> Option<watch::Receiver<Arc<AccessList>>> {
        self.net.watch_access()
    }

    fn node_end(&self) -> Option<NodeEnd> {
        Some(self.services.shards.node_end.clone())
    }

    fn runtime(&self) -> Option<tokio::runtime::Handle> {
        self.net.runtime()
    }

    fn request_link(&self, node: NodeId, addresses: &[String]) {
        Rpc::request_link(&self.net, node, addresses);
    }
}

async fn answered(timeout: Duration, response: oneshot::Receiver<Response>) -> Result<Response, RpcError> {
    match tokio::time::timeout(timeout, response).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(_)) => Err(RpcError::Lost("the node stopped")),
        Err(_) => Err(RpcError::Lost(RpcError::TIMED_OUT)),
    }
}
