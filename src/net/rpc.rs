//! [`Rpc`], the interface through which a client reaches nodes: over links, within a node's process, or in the simulator.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::NodeEnd;
use roundtable_core::access::AccessList;
use roundtable_core::id::NodeId;
use roundtable_wire::{Request, Response, RpcError};

/// Sends a request to a node and returns its response. This is a client's whole interface to the network.
///
/// Use it as a bound. The methods that take the types of the wire are hidden.
pub trait Rpc: Clone + Send + Sync + 'static {
    /// Sends a request to `to` and waits at most `timeout` for the response.
    ///
    /// # Errors
    /// [`RpcError::NotSent`]: the request was not sent, so it was not applied. [`RpcError::Lost`]: it was sent, but
    /// there was no response; it may have been applied.
    #[doc(hidden)]
    fn call(
        &self,
        to: NodeId,
        request: Request,
        timeout: Duration,
    ) -> impl Future<Output = Result<Response, RpcError>> + Send;

    /// As [`call`](Self::call), but tells a node that hangs from a link that is slow. It waits beyond
    /// `soft_timeout` while a large request or response is on its way, but at most for `limit`.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    #[doc(hidden)]
    fn call_with_soft_timeout(
        &self,
        to: NodeId,
        request: Request,
        soft_timeout: Duration,
        limit: Duration,
    ) -> impl Future<Output = Result<Response, RpcError>> + Send {
        self.call(to, request, soft_timeout.min(limit))
    }

    /// The nodes with a link, including this node itself if it is one.
    fn linked(&self) -> Vec<NodeId>;

    /// Whether `node` has a link.
    fn is_linked(&self, node: NodeId) -> bool {
        self.linked().contains(&node)
    }

    /// Whether large requests for `node` are still leaving, because the link is slow.
    #[doc(hidden)]
    fn is_sending_to(&self, _node: NodeId) -> bool {
        false
    }

    /// The local node, if the caller is a member: requests go to its swarm. `None` for a client. This is not the home
    /// of a transaction.
    fn home(&self) -> Option<NodeId> {
        None
    }

    /// Who may use the swarm, if the calling node is a member and the swarm has a secret.
    #[doc(hidden)]
    fn access(&self) -> Option<watch::Receiver<Arc<AccessList>>> {
        None
    }

    /// The end of the calling node, if the caller is a member.
    #[doc(hidden)]
    fn node_end(&self) -> Option<NodeEnd> {
        None
    }

    /// Whether the swarm has refused the caller because its ticket was revoked.
    fn is_revoked(&self) -> bool {
        false
    }

    /// The runtime on which the network's own tasks run. A client runs its background tasks there.
    #[doc(hidden)]
    fn runtime(&self) -> Option<tokio::runtime::Handle> {
        None
    }

    /// Starts connecting to `node` at `addresses` and returns at once. Retries for a while.
    fn request_link(&self, node: NodeId, addresses: &[String]);

    /// As [`request_link`](Self::request_link), but with a new dial, whatever has failed before.
    #[doc(hidden)]
    fn redial(&self, node: NodeId, addresses: &[String]) {
        self.request_link(node, addresses);
    }

    /// What has come of the last [`redial`](Self::redial) of `node`.
    #[doc(hidden)]
    fn redial_state(&self, node: NodeId) -> RedialState {
        if self.is_linked(node) { RedialState::Answered } else { RedialState::Unanswered }
    }
}

/// What the dials of a node have found since [`Rpc::redial`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RedialState {
    /// The new dial waits for its turn.
    Queued,
    /// The new dial has begun, and the node has not responded.
    Unanswered,
    /// A process has accepted the connection, and may be the node.
    InHandshake,
    /// The node runs. It may be too busy for a link, or refuse this process.
    Answered,
}
